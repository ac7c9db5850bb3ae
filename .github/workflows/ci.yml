name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 3 * * *"
  workflow_call:
    inputs:
      release:
        description: Also run the nightly checks, except for `packages`, which the release runs itself.
        type: boolean
        default: false

permissions:
  contents: read

concurrency:
  group: ci-${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  # One job for each group of the default run, and one for each further check of the justfile.
  plan:
    runs-on: ubuntu-latest
    timeout-minutes: 10
    outputs:
      checks: ${{ steps.list.outputs.checks }}
    steps:
      - uses: actions/checkout@v5
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - id: list
        shell: bash
        env:
          FURTHER: ${{ (github.event_name == 'schedule' || inputs.release) && 'nightly' || 'counts' }}
          EXCLUDED: ${{ inputs.release && 'packages' || '' }}
        run: |
          checks=$(.ci/run --list full "$FURTHER" |
            jq -Rcn '["lints", "server", "client-lints", "clients", inputs] - [env.EXCLUDED]')
          echo "checks=$checks" >> "$GITHUB_OUTPUT"

  ci:
    name: ${{ matrix.check }}
    needs: plan
    runs-on: ubuntu-latest
    timeout-minutes: ${{ (github.event_name == 'schedule' || inputs.release) && 240 || 60 }}
    strategy:
      fail-fast: false
      matrix:
        check: ${{ fromJSON(needs.plan.outputs.checks) }}
    container:
      image: rust:1.95-bookworm
      # Faults need network namespaces, TUN and loop devices.
      options: --privileged
    env:
      EVERMIND_CI_CACHE: /var/cache/evermind-ci
      CACHED_PATHS: |
        /var/cache/evermind-ci
        /usr/local/cargo/registry
    steps:
      - uses: actions/checkout@v5
        with:
          # The upgrade test builds the last release from the history.
          fetch-depth: 0
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      # Every job starts with the dependencies that `server` has compiled. A cache for each job
      # would exceed the repository's quota.
      - id: cache
        uses: actions/cache/restore@v4
        with:
          path: ${{ env.CACHED_PATHS }}
          key: ci-${{ hashFiles('.ci/run', 'rust-toolchain.toml', '**/Cargo.lock', 'Cargo.toml') }}
          restore-keys: ci-
      # For the programs that .ci/run installs from conda-forge.
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: .ci/run ${{ matrix.check }}
      - if: matrix.check == 'server' && steps.cache.outputs.cache-hit != 'true'
        uses: actions/cache/save@v4
        with:
          path: ${{ env.CACHED_PATHS }}
          key: ${{ steps.cache.outputs.cache-primary-key }}

  # The commands at the top of docker-compose.yml, with a real engine.
  compose:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
      - run: docker compose up --build --wait
      - name: Take a lock from the host
        run: |
          variables=$(docker compose exec -T cli evermind context env)
          eval "$variables"
          docker compose exec -T cli evermind context ca > ca.crt
          for url in ${EVERMIND_BASE_URL//,/ }; do
            curl --fail-with-body --cacert ca.crt "$url/lock/acquire" \
              -H "Authorization: Bearer $EVERMIND_API_KEY" --json "{\"key\":\"$url\",\"lease\":1000}"
          done
          curl --fail --cacert ca.crt --output /dev/null "$(docker compose exec -T cli evermind console --print)"
      - name: Start the same cluster again
        run: |
          docker compose stop
          if docker compose ps --all | grep --fixed-strings 'Exited (137)'; then exit 1; fi
          docker compose down
          docker compose up --wait
          docker compose logs bootstrap | grep 'is already running'
      - name: Lose the volume of one node
        run: |
          docker compose down
          docker volume rm "$(docker compose config --format json | jq -r .name)_n1"
          docker compose up --wait
      - name: Lose the volumes of all nodes
        run: |
          docker compose down
          project=$(docker compose config --format json | jq -r .name)
          docker volume rm "$project"_n{1,2,3}
          if docker compose up --wait; then exit 1; fi
          docker compose logs bootstrap | grep 'ran here before'
      - if: failure()
        run: docker compose logs

  # The supervisor of `lock run`. The comparisons with `env` and `flock` need Linux.
  macos:
    # macOS is untested and has no package, so this job must not fail a push or a release.
    if: github.event_name == 'schedule'
    runs-on: macos-latest
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
      # One test needs the milliseconds of GNU date.
      - run: |
          brew install coreutils
          echo "$(brew --prefix coreutils)/libexec/gnubin" >> "$GITHUB_PATH"
      - run: rustup toolchain install
      - run: cargo test --locked -p evermind --bin evermind --test e2e --test smoke -- --test-threads 1 'commands::the_command_is_terminated' 'lock::run' 'cli::lock_run' 'cli::session_run'
