"""The command line of a suite."""

import argparse
import os
import shlex
import signal
import sys

from .process import BINARY


def start_suite(description):
    """Prepares this process to run a suite, and returns the parser for its arguments."""
    if not __debug__:
        sys.exit("the checks are assertions; hint: unset PYTHONOPTIMIZE")
    # The exception closes each ExitStack, which stops the processes of the suite.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    sys.stdout.reconfigure(line_buffering=True)
    return argparse.ArgumentParser(prog=_command(), description=description)


def to_repeat(*arguments):
    """Returns the hint for running this suite again, with these arguments and the same server."""
    binary = [f"EVERMIND_BIN={shlex.quote(BINARY)}"] if "EVERMIND_BIN" in os.environ else []
    return " ".join(["to repeat:", *binary, _command(), *(shlex.quote(str(one)) for one in arguments)])


def _command():
    return f"python3 -m {sys.modules['__main__'].__spec__.name.removesuffix('.__main__')}"
