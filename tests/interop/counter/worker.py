"""Builds and drives the process of one language. README.md has the protocol."""

import json
import signal
import subprocess
import time
from collections import Counter
from contextlib import contextmanager
from pathlib import Path

from ..support.process import output, read_line, start

LANGUAGES = ("rust", "typescript", "python", "go", "java")
# The lease that every worker requests.
LEASE_S = 1
ROOT = Path(__file__).resolve().parents[3]


def build_example(name):
    """Builds an example of the Rust client, and returns its path."""
    cargo = f"cargo build --quiet --locked --example {name} --message-format json-render-diagnostics"
    messages = map(json.loads, output(*cargo.split(), cwd=ROOT).splitlines())
    return next(one["executable"] for one in messages if one.get("target", {}).get("name") == name)


def build_typescript():
    """Builds the TypeScript client, and returns the directory of its workspace."""
    directory = ROOT / "sdk/typescript"
    tools = directory / "node_modules/.bin"
    if not tools.exists():
        output("npm", "ci", "--silent", cwd=directory)
    output(tools / "tsdown", "--no-dts", "--no-clean", "--log-level", "error", cwd=directory / "packages/sdk")
    return directory


def build(language):
    """Builds the worker of a language, and returns its command."""
    if language == "rust":
        return [build_example("counter")]
    if language == "typescript":
        directory = build_typescript()
        tools, examples = directory / "node_modules/.bin", directory / "examples"
        # Node 20 does not run TypeScript. The package `evermind` only re-exports the client, and is not built here.
        flags = "--bundle --packages=external --format=esm --log-level=error --outfile=dist/worker.js"
        alias = "--alias:evermind=@evermind-sh/sdk"
        output(tools / "esbuild", "fencing/worker.ts", alias, *flags.split(), cwd=examples)
        return ["node", examples / "dist/worker.js"]
    return output(ROOT / "sdk" / language / "tasks.sh", "counter").splitlines()


class Worker:
    def __init__(self, stack, name, command, environment):
        self.name = name
        # The values that the worker has reported as written.
        self.acknowledged = []
        self.late_writes = 0
        self._rejections = 0
        self._failures = Counter()
        self._value = None
        self._process = start(stack, command, signal.SIGKILL, env=environment, stdin=subprocess.PIPE)

    def read(self):
        """Starts an increment. Returns whether the worker got the lock and read the counter."""
        word, _, rest = self._ask("read").partition(" ")
        if word == "value":
            self._value = int(rest)
        elif word == "rejected":
            self._rejections += 1
        else:
            assert word == "failed", f"{self.name} answered a read with: {word} {rest}"
            self._failures[rest] += 1
        return word == "value"

    def write(self):
        """Finishes the increment. Returns whether the database accepted it."""
        # This widens the gap in which a second holder would lose an update, and limits the CPU load.
        time.sleep(0.01)
        answer = self._ask("write")
        if answer == "written":
            self.acknowledged.append(self._value + 1)
        else:
            assert answer == "rejected", f"{self.name} answered a write with: {answer}"
            self._rejections += 1
        return answer == "written"

    @contextmanager
    def pause(self):
        self._process.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self._process.send_signal(signal.SIGCONT)

    def report(self):
        return (
            f"{self.name}: {len(self.acknowledged)} increments, {self.late_writes} arranged late writes and "
            f"{self._rejections - self.late_writes} other statements rejected, "
            f"{sum(self._failures.values())} failed acquires"
            + "".join(f"\n    {count} x {error}" for error, count in self._failures.most_common(3))
        )

    def _ask(self, command):
        self._process.stdin.write(f"{command}\n".encode())
        return read_line(self.name, self._process)
