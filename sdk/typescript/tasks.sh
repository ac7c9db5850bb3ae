#!/usr/bin/env bash
# Usage: tasks.sh lint | test | slow | nightly | install. The tests take the server from EVERMIND_BIN.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"
# For the clusters of the tests, as in tests/harness/src/worker_threads.rs.
export EVERMIND_WORKER_THREADS=${EVERMIND_WORKER_THREADS:-4,1,2}

# These files take 20 s or more. They wait for real time limits, drive a browser through many
# screens, or install the packages.
slow_tests=(
  tests/console/{admit,conditions,forms,licences,load,lock,log-in,search,states,views}.test.ts
  tests/{failover,long-wait,packed,proxies}.test.ts
)

install_dependencies() {
  if [[ package-lock.json -nt node_modules/.package-lock.json ]]; then
    npm ci --prefer-offline --no-audit >&2
  fi
}

# Runs the tests that these arguments of vitest select.
run_tests() {
  install_dependencies
  npm run --silent build
  report=$(mktemp)
  trap 'rm "$report"' EXIT
  npm test --silent -- "$@" --reporter=default --reporter=json --outputFile.json="$report"
  # A skipped test looks like a passed one.
  if [[ $(jq '.numTotalTests > 0 and .numPassedTests == .numTotalTests' "$report") != true ]]; then
    echo "no test may be skipped, and at least one must run" >&2
    exit 1
  fi
}

case ${1:-} in
  lint)
    install_dependencies
    # The tests use the types of the built packages, so the build comes before the type check.
    for script in check:{format,generated} build check:{types,lint,console,size,publint,attw}; do
      npm run --silent "$script"
    done
    ;;
  test) run_tests "${slow_tests[@]/#/--exclude=}" ;;
  slow) run_tests "${slow_tests[@]}" ;;
  nightly) npm run test:hosts ;;
  install) install_dependencies ;;
  *)
    echo "usage: $0 lint | test | slow | nightly | install" >&2
    exit 2
    ;;
esac
