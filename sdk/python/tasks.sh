#!/usr/bin/env bash
# Usage: tasks.sh lint | test | nightly | hosts | docs | driver | overload | counter
# Needs Python 3.15 or later, with pip.
# The tests take the server from EVERMIND_BIN, or else from PATH.
set -euo pipefail
cd "$(dirname "$0")"
# For the clusters of the tests, as in tests/harness/src/worker_threads.rs.
export EVERMIND_WORKER_THREADS=${EVERMIND_WORKER_THREADS:-4,1,2}
# Without cached bytecode, every process of the tests would compile its modules again.
unset PYTHONDONTWRITEBYTECODE

# environment DIRECTORY PIP_ARGUMENT...: installs this package, unless nothing has changed.
environment() {
  local directory=$1 stamp
  shift
  stamp=$({ echo "$PWD $*"; python3 -VV; cat pyproject.toml requirements-*.txt; } | cksum)
  [[ $stamp == "$(cat "$directory/stamp" 2>/dev/null)" ]] && return
  python3 -m venv --clear --without-pip "$directory"
  python3 -m pip --python "$directory/bin/python" --disable-pip-version-check \
    install --quiet --no-compile -e . "$@" >&2
  echo "$stamp" >"$directory/stamp"
}

tools() { environment .venv -r requirements-dev.txt; }

# Prints the command of a program in conformance/.
driver() {
  environment .venv-driver
  # The drivers start concurrently, so each would compile the modules.
  .venv-driver/bin/python -c 'import evermind.aio'
  printf '%s\n' "$PWD/.venv-driver/bin/python" "$PWD/conformance/$1"
}

hosts() {
  environment .venv-hosts -r requirements-hosts.txt
  .venv-hosts/bin/pytest --quiet tests/hosts "$@"
}

case ${1:-} in
  lint)
    tools
    .venv/bin/ruff format --quiet --diff
    .venv/bin/ruff check --quiet
    .venv/bin/mypy
    ;;
  test)
    tools
    .venv/bin/pytest --quiet "${@:2}"
    ;;
  nightly)
    mapfile -t command < <(driver blocking_driver.py)
    server=$(command -v "${EVERMIND_BIN:-evermind}")
    "${EVERMIND_CONFORMANCE:-$(dirname "$server")/evermind-conformance}" -- "${command[@]}"
    hosts
    ;;
  hosts) hosts "${@:2}" ;;
  docs)
    tools
    .venv/bin/pdoc --docformat google --output-directory build/docs \
      evermind evermind.aio evermind.testing evermind.integrations
    ;;
  driver) driver driver.py ;;
  overload) driver overload.py ;;
  counter)
    tools
    printf '%s\n' "$PWD/.venv/bin/python" "$PWD/examples/fencing/worker.py"
    ;;
  *)
    echo "usage: $0 lint | test | nightly | hosts | docs | driver | overload | counter" >&2
    exit 2
    ;;
esac
