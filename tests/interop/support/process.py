"""Runs processes, and waits for conditions."""

import select
import subprocess
import time

# Only a run that hangs waits this long.
TIMEOUT_S = 90


def output(*command, **options):
    """Runs a command to its end, and returns its stdout."""
    return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True, timeout=1800, **options).stdout


def start(stack, command, stop_signal, **options):
    """Starts a process, which gets `stop_signal` when `stack` is closed or this process is killed."""
    process = subprocess.Popen(
        ["setpriv", "--pdeathsig", stop_signal.name, *command], bufsize=0, stdout=subprocess.PIPE, **options
    )
    stack.callback(process.wait, TIMEOUT_S)
    stack.callback(process.send_signal, stop_signal)
    return process


def read_line(name, process):
    """Returns the next line of a process whose stdout is unbuffered."""
    assert select.select([process.stdout], [], [], TIMEOUT_S)[0], f"{name} was silent for {TIMEOUT_S} s"
    line = process.stdout.readline()
    assert line, f"{name} exited with {process.wait(TIMEOUT_S)}"
    return line.decode().strip()


def until(what, condition):
    """Returns the first true value of `condition()`. Fails if there is none in time."""
    deadline = time.monotonic() + TIMEOUT_S
    while not (value := condition()):
        assert time.monotonic() < deadline, f"waited {TIMEOUT_S} s until {what}"
        time.sleep(0.05)
    return value
