#!/usr/bin/env bash
# Runs the README's two commands as a newcomer does: in a clean clone, without root, and with only
# Rust and the system's programs. Needs root, in order to become the user `nobody`.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

readonly RUN_CLUSTER='cargo run -- dev' RUN_TESTS='cargo test'
# The first build is part of the first command.
readonly START_TIMEOUT_S=3600

if ((EUID != 0)); then
    echo "not run: clean-clone (it needs root)"
    exit
fi
for command in "$RUN_CLUSTER" "$RUN_TESTS"; do
    grep -qE "^$command +#" README.md || { echo "README.md does not have the command: $command" >&2 && exit 1; }
done

home=$(mktemp -d)
cluster=
trap '[[ -z $cluster ]] || { kill "$cluster" && wait "$cluster"; } || true; rm -rf "$home"' EXIT
git clone --quiet --no-hardlinks . "$home/evermind"
# The user cannot read root's files, and may lack the settings that root needs to download anything.
mkdir "$home/.cargo"
cargo fetch --locked
cp -a "${CARGO_HOME:-$HOME/.cargo}/registry" "$home/.cargo"
cp -a "$(rustc --print sysroot)" "$home/rust"
chown -R nobody:nogroup "$home"
cd "$home/evermind"
newcomer=(setpriv --reuid nobody --regid nogroup --clear-groups
    env -i HOME="$home" PATH="$home/rust/bin:/usr/bin:/bin" CARGO_NET_OFFLINE=true)

# shellcheck disable=SC2086 # The words are the command's arguments.
"${newcomer[@]}" $RUN_CLUSTER >"$home/output" &
cluster=$!
until variables=$(grep -m 1 -o 'export .*' "$home/output"); do
    kill -0 "$cluster"
    ((SECONDS < START_TIMEOUT_S)) || { echo "the cluster was not ready after $START_TIMEOUT_S s" >&2 && exit 1; }
    sleep 1
done
"${newcomer[@]}" bash -ec "$variables; target/debug/evermind lock run report -- printenv EVERMIND_FENCING_TOKEN"
# shellcheck disable=SC2086
"${newcomer[@]}" timeout --foreground 60m $RUN_TESTS
kill "$cluster"
wait "$cluster"
cluster=
