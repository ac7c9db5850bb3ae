"""Runs processes, gives them ports and directories, and waits for conditions."""

import os
import select
import shutil
import socket
import subprocess
import tempfile
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
BINARY = os.environ.get("EVERMIND_BIN", "evermind")
# Only a run that hangs waits this long.
TIMEOUT_S = 90


def output(*command, **options):
    """Runs a command to its end, and returns its stdout."""
    return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True, timeout=1800, **options).stdout


def run(*command, check=True, **options):
    """Runs a command to its end, and returns the result. Its stderr is shown only if it fails."""
    done = subprocess.run(list(map(str, command)), capture_output=True, text=True, timeout=900, **options)
    if check and done.returncode:
        raise AssertionError(f"{done.args} exited with {done.returncode}:\n{done.stdout}{done.stderr}")
    return done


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


def until(what, condition, timeout_s=TIMEOUT_S, interval_s=0.05):
    """Returns the first true value of `condition()`. Fails if there is none in time."""
    deadline = time.monotonic() + timeout_s
    while not (value := condition()):
        assert time.monotonic() < deadline, f"waited {timeout_s} s until {what}"
        time.sleep(interval_s)
    return value


def has_exited(pid):
    """Returns True once every thread of a process has ended, even if its parent has not reaped it."""
    # Not every build of Python has `os.pidfd_open`.
    try:
        status = Path(f"/proc/{pid}/status").read_text()
    except (FileNotFoundError, ProcessLookupError):
        return True
    # The main thread becomes a zombie while the others still hold the ports and the file locks.
    return "\nState:\tZ" in status and "\nThreads:\t1\n" in status


def free_port():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return listener.getsockname()[1]


def temporary_directory(stack, name):
    """Returns a new directory, which is removed when `stack` is closed."""
    return Path(stack.enter_context(tempfile.TemporaryDirectory(prefix=f"evermind-{name}-")))


def log_directory(stack, name):
    """Returns a new directory, which is kept only if an error closes `stack`."""
    directory = Path(tempfile.mkdtemp(prefix=f"evermind-{name}-"))

    @stack.push
    def clean_up(error, *_):
        if error:
            print(f"the logs are in {directory}")
        else:
            shutil.rmtree(directory)

    return directory
