"""Runs commands, and waits for conditions."""

import subprocess
import time


def run(*command, check=True, **options):
    """Runs a command to its end, and returns the result with its output as text."""
    done = subprocess.run(list(map(str, command)), capture_output=True, text=True, timeout=900, **options)
    if check and done.returncode:
        raise AssertionError(f"{done.args} exited with {done.returncode}:\n{done.stdout}{done.stderr}")
    return done


def until(what, condition, timeout_s=300):
    """Returns the first true value of `condition()`. Fails if there is none in time."""
    deadline = time.monotonic() + timeout_s
    while not (value := condition()):
        assert time.monotonic() < deadline, f"waited {timeout_s} s until {what}"
        time.sleep(0.3)
    return value
