# Every check of the project. `just` lists them, and `just fmt clippy` runs two of them. `just check`
# runs those that are due before a push.
#
# `.ci/run` installs their tools, and runs them by group. Its default run has the groups lints,
# server, client-lints and clients; `--full` and `--nightly` add the groups of those names. These
# checks are the gates of a release. The group `measurements` only reports figures.
#
# A check that leaves something out prints a line that starts with "not run: ". The release record
# keeps such lines, and those that start with "measured: " or "to replay: ".
#
# A long check has parts, which are the alternatives of its parameter's pattern. Each part has its own
# result in the record, and its own job in the workflow.

set shell := ["bash", "-euo", "pipefail", "-c"]
set script-interpreter := ["bash", "-euo", "pipefail"]
set ignore-comments

target := absolute_path(env("CARGO_TARGET_DIR", "target"))
with_debug := "EVERMIND_BIN=" + quote(target / "debug/evermind")
with_release := "EVERMIND_BIN=" + quote(target / "release/evermind")
with_packaged := "EVERMIND_BIN=" + quote(target / "pgo/evermind")
at_full_size := "EVERMIND_FULL_SIZE=1 EVERMIND_BIN=" + quote(target / "dist/evermind")
slow_tests := 'test(/::slow_\w+$/)'

# The first line of a script whose commands are independent. All of them run, and any can fail the check.
# Do not join them with `&&`, whose left side does not trigger the trap.
keep_going := """set +e; trap 'echo "failed: $BASH_COMMAND" >&2; status=1' ERR; trap 'exit ${status:-$?}' EXIT"""

# The end of a `cargo test` with a filter. Cargo succeeds if the filter selects no test, as after a rename.
needs_a_test := '''| perl -pe '$| = 1; $ran ||= /^test result: .* [1-9]\d* passed/; END { $ran or die "no test has passed\n" }' '''

_list:
    @just --list --unsorted

# Before a push: the lints and `cargo test`. Needs no root, and leaves out a linter that is not installed
[script]
check:
    {{ keep_going }}
    for check in fmt tidy isolation-mix:python3 new-files:python3 spelling:typos site:lychee shell:shellcheck clippy test; do
        if [[ $check == *:* ]] && ! command -v "${check#*:}" >/dev/null; then
            echo "not run: ${check%:*} (${check#*:} is not installed)"
        else
            {{ quote(just_executable()) }} "${check%:*}"
        fi
    done

_debug:
    cargo build --locked --quiet --bins --examples

_release:
    cargo build --locked --release -p evermind

_dist:
    cargo build --locked --profile dist -p evermind

# Each build of the packages trains another server, so the gates of one commit share the first build.
[script]
_packaged:
    built() { .ci/record.py commit && cat {{ quote(target) }}/{packages/SHA256SUMS,pgo/evermind} | sha256sum; }
    stamp={{ quote(target / "packages.stamp") }}
    if now=$(built 2>/dev/null) && [[ $now == "$(cat "$stamp" 2>/dev/null)" ]]; then exit; fi
    rm -f "$stamp"
    commit=$(.ci/record.py commit 2>/dev/null) || true
    cargo xtask dist
    if [[ -n $commit ]] && now=$(built 2>/dev/null) && [[ $now == "$commit"* ]]; then echo "$now" >"$stamp"; fi

# The format of the Rust code
[group("lints")]
fmt:
    cargo fmt --all --check

# The rules of ARCHITECTURE.md, and the files that pages and comments name
[group("lints")]
tidy:
    cargo xtask tidy

# Every route and Redis command is in the isolation test, or excused
[group("lints")]
isolation-mix:
    python3 -m tests.interop.isolation.completeness

# The spelling of all text
[group("lints")]
spelling:
    typos --format brief

# The manual's table of contents, links and anchors
[group("lints")]
site:
    cargo xtask site --check

# Every file whose first line names a shell
[group("lints"), script]
shell:
    mapfile -t scripts < <(git grep --no-color -nIE '^#!.*sh( -eu)?$' | awk -F: '$2 == 1 { print $1 }')
    [[ " ${scripts[*]} " == *" .ci/run "* ]] || { echo "the search did not find .ci/run" >&2; exit 1; }
    shellcheck "${scripts[@]}"

# The format, lints and types of the Python, JavaScript and Go files that were added after 0.4.0
[group("lints")]
new-files:
    .ci/lint/new_files.py

# docker-compose.yml and .dockerignore, without a Docker daemon
[group("lints"), script]
compose:
    services=$(docker-compose --file docker-compose.yml config --services)
    for service in init n1 n2 n3 bootstrap cli; do
        grep -qx "$service" <<<"$services" || { echo "docker-compose.yml has no service $service" >&2; exit 1; }
    done
    sed -n '/\*\*/p' .dockerignore | while read -r pattern; do
        dropped=$(git ls-files -- ":(glob)$pattern/**")
        [[ -z $dropped ]] || { echo "the pattern $pattern in .dockerignore drops $dropped" >&2; exit 1; }
    done

# The syntax of the systemd unit, and an exposure of at most 2.0 out of 10
[group("lints"), script]
systemd:
    # `verify` requires that the program exists, and only warns of an unknown setting.
    copy=$(mktemp -d)
    trap 'rm -r "$copy"' EXIT
    sed 's/=evermind serve/=true serve/' deploy/evermind.service >"$copy/evermind.service"
    systemd-analyze verify --man=no "$copy/evermind.service" 2>&1 | tee "$copy/warnings"
    [[ ! -s $copy/warnings ]]
    systemd-analyze security --offline=true --threshold=20 deploy/evermind.service | tail -n 1

# The alerting rules, and their unit tests
[group("lints")]
alerts:
    promtool check rules deploy/observe/alerts.yaml
    promtool test rules deploy/observe/alerts.test.yaml

# The workflows, the record of `.ci/run --release`, and the check `new-files`
[group("lints")]
release-tools:
    actionlint .github/workflows/*.yml
    python3 -m unittest --quiet tests/release/test_{new_files,record}.py

# The licences, sources and duplicates of the dependencies
[group("lints")]
deny:
    cargo deny --workspace --all-features --locked check --hide-inclusion-graph bans licenses sources

# The lints of the Rust code
[group("lints")]
clippy:
    cargo clippy --workspace --locked --all-targets -- -D warnings
    # `--all-targets` leaves out the tests with `test = false`, and cargo ignores named targets beside it.
    cargo clippy --workspace --locked --test={alerts,advice,e2e,limits,s3,scenarios,seeds} -- -D warnings

# The README's `cargo test`, with twice as many cases of each property
[group("server")]
test:
    # An ignored test would look like a passed one, and no test has a time limit here.
    PROPTEST_CASES=32 timeout --foreground 30m cargo test --locked --quiet --no-fail-fast -- --include-ignored

# Lock tables that are filled to their limits, and three more simulated seeds
[group("full")]
test-slow:
    timeout --foreground 30m cargo test --locked --quiet --no-fail-fast --test limits --test seeds -- --include-ignored

# The end-to-end tests, except for the slow ones
[group("server")]
e2e:
    cargo nextest run --locked --test e2e --run-ignored all -E 'not {{ slow_tests }}'

# Four real faults: a killed leader, a one-way partition, a power cut and a frozen disk (root)
[group("server")]
faults-sample:
    cargo xtask faults --ci --row={2,13,25,43}

# The format, types, lints and packages of the TypeScript client, and the console's lints
[group("client-lints")]
typescript-lint:
    sdk/typescript/tasks.sh lint

# The format, types and lints of the Python client
[group("client-lints")]
python-lint:
    sdk/python/tasks.sh lint

# The format and lints of the Go client
[group("client-lints")]
go-lint:
    sdk/go/tasks.sh lint

# The format and lints of the Java client
[group("client-lints")]
java-lint:
    sdk/java/tasks.sh lint

# The tests of the TypeScript client and the console, except for the slow ones
[group("clients")]
typescript: _debug
    {{ with_debug }} sdk/typescript/tasks.sh test

# The tests of the Python client
[group("clients")]
python: _debug
    {{ with_debug }} sdk/python/tasks.sh test

# The tests of the Go client
[group("clients")]
go: _debug
    {{ with_debug }} sdk/go/tasks.sh test

# The tests of the Java client
[group("clients")]
java: _debug
    {{ with_debug }} sdk/java/tasks.sh test

# A quarter of the conformance suite, with every client
[group("clients")]
conformance-sample:
    cargo xtask conformance --every 4

# The Redis lock libraries for Python and Node.js
[group("clients")]
redis-sample: _debug
    {{ with_debug }} python3 -m tests.interop.redis.libraries --quick

# The code blocks of the README, and the markers and included files of every page
[group("clients")]
readme: _debug
    {{ with_debug }} python3 -m tests.interop.docs --static
    {{ with_debug }} python3 -m tests.interop.docs README.md

# 256 cases of each property of the lock rules
[group("full")]
properties:
    PROPTEST_CASES=256 cargo nextest run --locked -E 'package(evermind-lock) | package(evermind-checker)'

# The slow end-to-end tests
[group("full")]
e2e-slow:
    cargo nextest run --locked --test e2e --run-ignored all -E '{{ slow_tests }}'

# The alerts in a real Prometheus
[group("full")]
prometheus:
    cargo test --locked --test alerts

# Backups in a real S3 server
[group("full")]
s3:
    cargo test --locked --test s3 -- --skip nightly_

# 17 real faults (root)
[group("full")]
faults:
    cargo xtask faults --ci

# The slow tests of the TypeScript client and the console
[group("full")]
typescript-slow: _debug
    {{ with_debug }} sdk/typescript/tasks.sh slow

# The whole conformance suite, with every client
[group("full")]
conformance:
    cargo xtask conformance

# One fenced counter that all clients increment under faults
[group("full")]
counter: _debug
    {{ with_debug }} python3 -m tests.interop.counter --seconds 25

# Every client keeps its lock through an interruption of 10 s, and through a fault on a slow link (root)
[group("full")]
interruptions: _debug
    {{ with_debug }} python3 -m tests.interop.interruptions

# The documentation of the crates
[group("full")]
rustdoc:
    # No crate is published, so the readers are contributors, who need the private items.
    RUSTDOCFLAGS='-D warnings -A rustdoc::private_intra_doc_links' \
        cargo doc --workspace --no-deps --document-private-items --locked

# The code blocks of the tutorial and the guides
[group("full"), script]
guides: _debug
    {{ keep_going }}
    go -C sdk/go/examples/guides vet ./...
    {{ with_debug }} python3 -m tests.interop.docs

# An incident and a restore, each across several pages of the manual
[group("full")]
workflows: _debug
    {{ with_debug }} python3 -m tests.interop.docs.workflows

# The chat messages of the manual, from a real Alertmanager and from the notifier
[group("full")]
notifications: _debug
    {{ with_debug }} python3 -m tests.interop.docs.notifications

# The manual's pipelines for GitHub Actions and GitLab CI, with failed and cancelled jobs
[group("full")]
pipelines: _debug
    {{ with_debug }} python3 -m tests.interop.docs.pipelines

# The interleavings of threads in raft/loom
[group("full")]
loom:
    cargo test --locked --manifest-path raft/loom/Cargo.toml --target-dir {{ quote(target / "loom") }}

# Every state of the models of time and of stages, and a counterexample for each precaution
[group("full")]
model:
    tests/model/run.sh

# The statistics of the advice
[group("full")]
advice:
    cargo xtask advice

# The upgrade from the last release: its nodes, clients, command line and guides
[group("full")]
upgrade:
    cargo xtask upgrade

# 100 replaced nodes and 100 fresh seeds in the optimised simulator
[group("nightly"), script]
sim:
    {{ keep_going }}
    cargo xtask sim --replacements 100
    # From 100 seeds on, a run also fails if an action, a refusal or a kind of fault never occurred.
    cargo xtask sim --seeds 100

# The seeded bugs in the server
[group("nightly")]
mutants:
    cargo xtask mutants --server

# The corpus of every fuzz target, with sanitizers
[group("nightly")]
fuzz-corpus:
    cargo xtask fuzz --replay

# Known vulnerabilities of the dependencies, if their database can be reached
[group("nightly"), script]
advisories:
    status=0
    output=$(cargo deny --workspace --all-features --locked check advisories 2>&1) || status=$?
    echo "$output" >&2
    [[ $output == *"failed to fetch advisory database"* ]] || exit "$status"
    echo "not run: advisories (the database could not be reached)"

# The instruction counts of the hot paths
[group("nightly")]
counts:
    cargo xtask counts

# A type check of the fuzz targets and of the comparison with other systems
[group("nightly")]
other-workspaces:
    cargo check --locked --all-targets --manifest-path tests/fuzz/Cargo.toml --target-dir {{ quote(target) }}
    cargo check --locked --all-targets --manifest-path benches/compare/Cargo.toml --target-dir {{ quote(target) }}

# One fuzz target, for its minimum of executions and at least ten minutes
[arg("target", pattern="peer_frames|log_records|snapshots|request_bodies|nested_bodies|lock_table|handshakes|certificates|redis_commands|redis_scripts|tokens")]
[group("nightly")]
fuzz target:
    cargo xtask fuzz --minutes 10 {{ target }}

# 1,000 fresh seeds, in five ranges
[arg("range", pattern="1|2|3|4|5")]
[group("nightly")]
sim-nightly range:
    cargo xtask sim --seeds 200

# 200 fresh seeds with regions
[group("nightly")]
sim-regions:
    cargo xtask sim --regions --seeds 200

# The statistics of the advice, with 1,000 seeds
[group("nightly")]
advice-nightly:
    EVERMIND_ADVICE_SEEDS=1000 cargo xtask advice

# The most expensive log entries, and the memory of a tenant
[group("nightly"), script]
bounds:
    {{ keep_going }}
    cargo xtask bounds
    cargo xtask bounds in_full_cluster

# The test of S3 that takes minutes
[group("nightly")]
s3-nightly:
    cargo test --locked --test s3 nightly_ {{ needs_a_test }}

# Operating procedures, accidents and membership changes, under load
[group("nightly"), script]
scenarios: _release
    {{ keep_going }}
    cargo test --locked --test scenarios -- --nocapture --test-threads=1 \
        --skip=upgrade:: --skip=members::grow --skip=file_accidents:: --skip=procedures::a_rolling_upgrade
    cargo xtask upgrade procedure
    {{ with_release }} cargo test --locked --test scenarios members::grow -- --nocapture {{ needs_a_test }}

# Every file of a node, lost or damaged, on every kind of faulty disk (root)
[group("nightly")]
accidents: _release
    {{ with_release }} cargo test --locked --test scenarios file_accidents:: -- --nocapture {{ needs_a_test }}

# A hostile tenant and a flood of tokens, at full size, with the packaged server
[group("nightly"), script]
hostile-tenant: _packaged
    {{ keep_going }}
    # Some attacks cost far more with musl than with glibc.
    # The kernel shares the cores among threads, so a node with fewer workers than its peers would fall behind.
    for workers in 1 4; do
        EVERMIND_WORKER_THREADS=$workers EVERMIND_FULL_SIZE=1 {{ with_packaged }} \
            cargo test --locked --test e2e hostile_tenant:: -- --nocapture {{ needs_a_test }}
    done
    EVERMIND_FULL_SIZE=1 {{ with_packaged }} cargo test --locked --test e2e tokens::flood:: -- --nocapture {{ needs_a_test }}

# Real holders beside a hostile tenant, and beside read-only and confined keys of their own, for ten minutes each
[group("nightly"), script]
isolation: _release
    {{ keep_going }}
    {{ with_release }} python3 -m tests.interop.isolation --workers 1 --keys 2
    {{ with_release }} python3 -m tests.interop.isolation --workers 4 --keys 1000
    {{ with_release }} python3 -m tests.interop.isolation --workers 1 --keys 1000 --attacker read-only
    {{ with_release }} python3 -m tests.interop.isolation --workers 4 --keys 2 --attacker read-only
    {{ with_release }} python3 -m tests.interop.isolation --workers 1 --keys 1000 --attacker confined
    {{ with_release }} python3 -m tests.interop.isolation --workers 4 --keys 2 --attacker confined

# The disk use, the history, the order of operations and the console, at full size
[group("nightly"), script]
load: _dist
    {{ keep_going }}
    {{ at_full_size }} cargo test --locked --test e2e disk_use:: -- --nocapture {{ needs_a_test }}
    {{ at_full_size }} cargo test --locked --test e2e load::history:: -- --nocapture {{ needs_a_test }}
    # With 5,000 waiters in one process, an unoptimised client reconnects seconds too late.
    {{ at_full_size }} cargo test --locked --config profile.dev.package.evermind-client.opt-level=2 \
        --test e2e at_the_leader:: -- --nocapture --test-threads 1 {{ needs_a_test }}
    {{ at_full_size }} cargo test --locked --test e2e concurrent_order:: -- --test-threads 1 {{ needs_a_test }}
    {{ at_full_size }} npm --prefix sdk/typescript run test:console

# 20 minutes of load, without growth of the memory or the disk use
[group("nightly")]
soak: _dist
    {{ at_full_size }} cargo test --locked --test e2e soak:: -- --nocapture {{ needs_a_test }}

# Slow disks, links and CPUs, failovers and regions, and the first alert (root)
[group("nightly"), script]
slow-faults: _release
    {{ keep_going }}
    {{ with_release }} benches/slow_faults/main.py gaps --systems evermind
    {{ with_release }} benches/slow_faults/main.py recovery --systems evermind --faults link-128kbit
    {{ with_release }} benches/slow_faults/main.py alerts
    {{ with_release }} benches/slow_faults/main.py failovers --systems evermind
    {{ with_release }} benches/slow_faults/main.py regions

# The Rust client with OpenTelemetry
[group("nightly")]
rust-opentelemetry: _debug
    {{ with_debug }} cargo test --locked -p evermind-client --features opentelemetry otel {{ needs_a_test }}

# The TypeScript client in real frameworks
[group("nightly")]
typescript-nightly: _debug
    {{ with_debug }} sdk/typescript/tasks.sh nightly

# The Python client in real frameworks
[group("nightly")]
python-nightly: _debug
    {{ with_debug }} sdk/python/tasks.sh nightly

# The Go client in real frameworks
[group("nightly")]
go-nightly: _debug
    {{ with_debug }} sdk/go/tasks.sh nightly

# The Java client in real frameworks, and its slow tests
[group("nightly")]
java-nightly: _debug
    {{ with_debug }} sdk/java/tasks.sh nightly

# Every client under overload
[group("nightly")]
overload: _debug _release
    {{ with_release }} python3 -m tests.interop.overload --runs 5

# Five minutes of the fenced counter
[group("nightly")]
counter-nightly: _debug
    {{ with_debug }} python3 -m tests.interop.counter --seconds 300

# The slow code blocks of the guides
[group("nightly")]
guides-nightly: _debug
    {{ with_debug }} python3 -m tests.interop.docs --nightly

# An hour of healthy work without a chat message
[group("nightly")]
notifications-nightly: _debug
    {{ with_debug }} python3 -m tests.interop.docs.notifications healthy --seconds 3600

# The manual's DAG in a real Airflow
[group("nightly")]
airflow: _debug
    {{ with_debug }} python3 -m tests.interop.docs.airflow

# The clients from two OpenAPI generators
[group("nightly")]
openapi: _debug
    {{ with_debug }} python3 -m tests.interop.openapi

# Every row of the real faults, with all clients (root)
[group("nightly")]
faults-nightly:
    # Row 40 measures latencies, so the server is optimised. It keeps its assertions.
    env CARGO_PROFILE_RELEASE_{DEBUG_ASSERTIONS,OVERFLOW_CHECKS}=true cargo xtask faults --minutes 60 --clients --release

# The seeded bugs in the lock rules, the log and the clients
[group("nightly"), script]
mutants-nightly: _debug
    {{ keep_going }}
    RUSTFLAGS='--cfg evermind_mutants' cargo test --locked -p evermind-lock --test mutants
    RUSTFLAGS='--cfg evermind_mutants' cargo test --locked -p evermind-storage --test on_disk log::mutants {{ needs_a_test }}
    sdk/typescript/tasks.sh install
    {{ with_debug }} cargo xtask mutants --clients

# Thousands of separate clients through faults (root)
[group("nightly"), script]
fleet: _release
    {{ keep_going }}
    {{ with_release }} python3 -m tests.interop.fleet --clients 5000 --fault kill stop restart
    {{ with_release }} python3 -m tests.interop.fleet --clients 2000 --lease 10 --fault kill stop restart
    {{ with_release }} python3 -m tests.interop.fleet --clients 4000 --lease 10 --max-connections 1500 --fault kill
    {{ with_release }} python3 -m tests.interop.fleet --clients 8000 --lease 10 --node-cores 0.15 --rate 100 --fault kill

# Slow health checks, and waits of ten minutes, behind real proxies
[group("nightly"), script]
proxies: _release
    {{ keep_going }}
    {{ with_release }} python3 -m tests.interop.rehearsal.slow_handshakes
    {{ with_release }} python3 -m tests.interop.proxies

# All Redis lock libraries, also in a failover
[group("nightly"), script]
redis-libraries: _debug
    {{ keep_going }}
    {{ with_debug }} python3 -m tests.interop.redis.libraries --control
    {{ with_debug }} python3 -m tests.interop.redis.libraries --failover
    {{ with_debug }} python3 -m tests.interop.redis.libraries_redisson
    {{ with_debug }} python3 -m tests.interop.redis.libraries_redis_py

# The replies and a failover, beside a real Redis
[group("nightly"), script]
redis-comparison: _debug
    {{ keep_going }}
    {{ with_debug }} python3 -m tests.interop.redis.differential
    {{ with_debug }} python3 -m tests.interop.redis.failover

# Every package, built, installed and run, and a type check for macOS (root)
[group("nightly"), script]
packages: _packaged
    {{ keep_going }}
    bash deploy/packages/smoke.sh {{ quote(target / "packages") }}
    cargo-zigbuild check --locked --package evermind --target aarch64-apple-darwin

# The installation page, from Git and from packages, in projects that have left their clone behind
[group("nightly")]
installation: _debug
    {{ with_debug }} python3 -m tests.interop.docs.installation

# The README's two commands in a clean clone, as an ordinary user (root)
[group("nightly")]
clean-clone:
    tests/release/clean-clone.sh

# Two hours of operations and faults around holders, with the packaged server
[group("nightly")]
rehearsal: _debug _packaged
    {{ with_packaged }} python3 -m tests.interop.rehearsal

# The Helm chart on a real API server (root)
[group("nightly"), script]
kubernetes: _debug
    {{ keep_going }}
    helm lint --strict deploy/helm/evermind \
        --set metrics.serviceMonitor=true,metrics.prometheusRule=true,tls.certManagerIssuer.name=ca,redis.enabled=true
    python3 -m tests.interop.kubernetes {{ quote(target / "debug/evermind") }}

# The clients with the tokens of real issuers (root)
[group("nightly")]
tokens: _debug
    {{ with_debug }} python3 -m tests.interop.tokens

# The figures and charts of docs/concepts/performance.md, written to that page (root, an idle machine)
[group("measurements")]
figures:
    python3 -m benches.figures

# Each feature through each interface, at three sizes (an idle machine)
[group("measurements")]
features: _release
    python3 -m benches.features {{ quote(target / "release/evermind") }}

# A fleet of more than 5,000 clients
[group("measurements")]
large-fleet: _release
    {{ with_release }} python3 -m tests.interop.fleet --clients 8000 --lease 10

# The gaps with slow disks, links and CPUs, beside those of etcd (root)
[group("measurements")]
gaps: _release
    {{ with_release }} benches/slow_faults/main.py gaps
