#!/usr/bin/env bash
# Usage: tasks.sh lint|test|nightly|hosts|driver|counter|overload. The tests take the server from EVERMIND_BIN, or PATH.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"
# For the clusters of the tests, as in tests/harness/src/worker_threads.rs.
export EVERMIND_WORKER_THREADS=${EVERMIND_WORKER_THREADS:-4,1,2}

# The modules of `lint` and `test`, and the modules that take too long to compile for them.
modules=(. tests integrations/evermindcron)
nightly_modules=(examples/fencing integrations/evermindotel)
# Kubernetes compiles much faster without optimisation.
unoptimised='-gcflags=k8s.io/...=-N -l -dwarf=false'

# Runs the tests of modules with the race detector, and prints the counts last.
run_tests() {
  local log module status=0
  log=$(mktemp)
  for module in "$@"; do
    GORACE=atexit_sleep_ms=0 go -C "$module" test -race -count=1 -v ./... >>"$log" 2>&1 || status=1
  done
  if ((status)); then cat "$log"; fi
  count() { grep -c "^ *--- $1" "$log" || true; }
  echo "go: $(count PASS) passed, $(count FAIL) failed, $(count SKIP) skipped"
  # Go succeeds if a filter selects no test.
  (($(count PASS) > 0)) || status=1
  rm "$log"
  return "$status"
}

# Runs `go test ARGUMENTS` in an integration, with a further requirement in a copy of its go.mod.
# Usage: test_with INTEGRATION MODULE@VERSION ARGUMENTS...
test_with() (
  cd "integrations/$1"
  echo "$1 with $2"
  copy=$(mktemp -d)
  trap 'rm -r "$copy"' EXIT
  cp go.mod go.sum "$copy"
  go get -modfile="$copy/go.mod" "$2"
  go test -modfile="$copy/go.mod" -mod=mod -vet=off -count=1 "${@:3}"
)

# Each go.mod has the oldest supported versions, because `go get` imposes them on the application.
# The newest supported versions are named here.
hosts() {
  local runtime=sigs.k8s.io/controller-runtime
  go -C integrations/evermindk8s vet -race "$unoptimised" .
  # This version has the dependencies of our go.mod. If they were raised, it would not compile.
  test_with evermindk8s $runtime@v0.15.0 -race "$unoptimised" . ./testdata/manager
  test_with evermindk8s $runtime@v0.25.3 "$unoptimised" . ./testdata/manager
  test_with evermindk8s k8s.io/client-go@v0.38.0 "$unoptimised" -tags recovery .
  run_tests integrations/evermindcron
  test_with evermindcron github.com/go-co-op/gocron/v2@v2.23.2 -race .
  test_with evermindotel go.opentelemetry.io/otel/sdk@v1.48.0 -race .
}

case "${1:-}" in
  lint)
    unformatted=$(gofmt -l .)
    if [[ $unformatted ]]; then
      printf 'not formatted:\n%s\nhint: gofmt -w %s\n' "$unformatted" "$PWD" >&2
      exit 1
    fi
    # With -race, the tests reuse the packages that vet has compiled.
    for module in "${modules[@]}"; do go -C "$module" vet -race ./...; done
    ;;
  test)
    echo "not run: ${nightly_modules[*]} integrations/evermindk8s (slow to compile); run .ci/run go-nightly"
    run_tests "${modules[@]}"
    ;;
  nightly)
    for system in darwin windows; do GOOS=$system go vet . ./evermindtest; done
    for module in "${nightly_modules[@]}"; do go -C "$module" vet -race ./...; done
    hosts
    run_tests . "${nightly_modules[@]}"
    ;;
  hosts) hosts ;;
  driver)
    # A data race ends the driver, and so fails its case.
    go build -race -o internal/conformance/driver ./internal/conformance
    printf '%s\n' env 'GORACE=halt_on_error=1 atexit_sleep_ms=0' "$PWD/internal/conformance/driver"
    ;;
  overload)
    go build -o internal/overload/worker ./internal/overload
    echo "$PWD/internal/overload/worker"
    ;;
  counter)
    go -C examples/fencing build -o worker/worker ./worker
    echo "$PWD/examples/fencing/worker/worker"
    ;;
  *)
    echo "usage: $0 lint|test|nightly|hosts|driver|counter|overload" >&2
    exit 2
    ;;
esac
