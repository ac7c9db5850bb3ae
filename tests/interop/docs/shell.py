"""A shell that runs the commands of one page, and compares their output with the page."""

import os
import re
import shlex
import signal
import subprocess
import time
from contextlib import suppress
from pathlib import Path

from ..support.process import TIMEOUT_S, until

# Runs each file whose path arrives on stdin. Stdin is closed only if the test was killed.
LOOP = """
exec 3<&0 </dev/null
set -e
while read -r -u 3 __script; do
    source "$__script" 3<&-
    : >"$__script.done"
done
kill 0
"""
# The notice that bash prints when a signal has ended a job.
JOB_NOTICE = re.compile(r"^(.*: line \d+: +\d+ (Killed|Terminated) .*|Killed|Terminated)\n", re.MULTILINE)


class Failure(Exception):
    """A block failed. The arguments are its line, the reason and its output."""


class Shell:
    def __init__(self, stack, directory, environment):
        """Starts bash in the folder `project` of `directory`."""
        self._directory = directory
        with open(directory / "output", "ab") as output:
            self._process = subprocess.Popen(
                ["bash", "--norc", "-c", LOOP],
                cwd=directory / "project",
                env=environment,
                bufsize=0,
                stdin=subprocess.PIPE,
                stdout=output,
                stderr=output,
                start_new_session=True,
            )
        stack.callback(self._stop)
        self._output = stack.enter_context(open(directory / "output", errors="replace"))

    def save(self, block):
        """Writes a block to the file that its marker names, in the shell's current directory."""
        path = shlex.quote(block.markers["save"])
        self.run(block, f'mkdir -p "$(dirname {path})"; printf %s {shlex.quote(block.text)} >{path}')

    def run(self, block, commands):
        """Runs the commands of a block. Raises `Failure` unless they succeed with the block's output."""
        script = self._directory / f"block-{block.line}"
        # A block of another page may have had the same line.
        Path(f"{script}.done").unlink(missing_ok=True)
        # The messages of bash then have the line numbers of the page.
        script.write_text("\n" * block.line + commands)
        self._process.stdin.write(f"{script}\n".encode())
        deadline = time.monotonic() + TIMEOUT_S * (10 if block.nightly else 1)
        while not os.path.exists(f"{script}.done"):
            if (code := self._process.poll()) is not None:
                raise Failure(block.line, f"the shell exited with {code}", self._output.read())
            if time.monotonic() > deadline:
                raise Failure(block.line, "the block did not end in time", self._output.read())
            time.sleep(0.02)
        output = JOB_NOTICE.sub("", self._output.read())
        if block.output and not matches(block.output.text, output):
            raise Failure(block.output.line, "the output differs from the page", output)
        return output

    def _stop(self):
        until("the processes of the page have exited", lambda: not self._kill_session())
        self._process.wait()
        self._process.stdin.close()

    def _kill_session(self):
        """Kills all processes that the page started, in any process group. Returns their number."""
        count = 0
        for stat in Path("/proc").glob("[0-9]*/stat"):
            with suppress(OSError):
                state, _, _, session, *_ = stat.read_bytes().rpartition(b")")[2].split()
                if int(session) == self._process.pid and state != b"Z":
                    os.kill(int(stat.parent.name), signal.SIGKILL)
                    count += 1
        return count


def matches(expected, output):
    """Compares two texts without their white space. `…` in `expected` matches anything."""
    first, *parts = "".join(expected.split()).split("…")
    output = "".join(output.split())
    if not parts or not output.startswith(first):
        return output == first
    *parts, last = parts
    rest = output[len(first) :]
    for part in filter(None, parts):
        _, found, rest = rest.partition(part)
        if not found:
            return False
    return rest.endswith(last)
