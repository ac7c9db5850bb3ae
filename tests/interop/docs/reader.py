"""Follows sections of several pages in one shell."""

import os
import random
import shutil
import textwrap
from dataclasses import replace

from ..support.cluster import clean_environment, worker_threads
from ..support.process import BINARY, ROOT, log_directory
from .page import Block, read
from .shell import Failure, Shell, matches

# The hosts of the rehearsal in docs/operate/deploy.md start like this.
REHEARSAL_SUBNET = "127.0.0."


class Reader:
    def __init__(self, stack, is_verbose):
        self._is_verbose = is_verbose
        # Another run on this machine gets other addresses.
        self._subnet = f"127.{random.randrange(64, 255)}.{random.randrange(256)}."
        binary = shutil.which(BINARY)
        assert binary, "the server was not found; hint: set EVERMIND_BIN"
        directory = log_directory(stack, "workflow")
        (directory / "project").mkdir()
        (directory / "bin").mkdir()
        (directory / "bin/evermind").symlink_to(os.path.abspath(binary))
        environment = clean_environment(directory) | {
            "PATH": f"{directory}/bin{os.pathsep}{os.environ['PATH']}",
            "EVERMIND": str(ROOT),
            "EVERMIND_WORKER_THREADS": worker_threads(0),
            "TMPDIR": str(directory),
        }
        self._shell = Shell(stack, directory, environment)

    def follow(self, page, *sections):
        """Runs the blocks directly under these headings, and compares their output with the page."""
        steps = [block for block in read(page).blocks if block.is_command or "save" in block.markers]
        for section in sections:
            blocks = [block for block in steps if block.section == section]
            assert blocks, f"{page} has nothing to run under the heading {section!r}"
            for block in blocks:
                self._run(f"{page}:{block.line}", block, block.output and block.output.text)

    def check(self, commands, expected=None):
        """Runs commands of the test itself. They must succeed, and print `expected` if that is given."""
        self._run(commands, Block(0, "", "sh", [commands], {}, None, None, ""), expected)

    def _run(self, name, block, expected):
        lines = [line.replace(REHEARSAL_SUBNET, self._subnet) for line in block.lines]
        block = replace(block, lines=lines, output=None, nightly=None)
        if not block.is_command:
            self._shell.save(block)
            return
        try:
            printed = self._shell.run(block, block.text).replace(self._subnet, REHEARSAL_SUBNET)
            if expected is not None and not matches(expected, printed):
                raise Failure(block.line, f"the output is not {expected!r}", printed)
        except Failure as failure:
            _, reason, printed = failure.args
            raise AssertionError(f"{name}: {reason}\n{textwrap.indent(printed, '    ')}") from None
        if self._is_verbose:
            print(f"--- {name}\n{printed}")
