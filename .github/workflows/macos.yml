# macOS is untested and has no package, so this workflow is no part of a push or a release.
name: macOS

on:
  schedule:
    - cron: "17 3 * * *"

permissions:
  contents: read

jobs:
  # The supervisor of `lock run`. The comparisons with `env` and `flock` need Linux.
  macos:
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
