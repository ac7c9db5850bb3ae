"""Checks several faults at once, because a check spends most of its time waiting."""

import threading
import traceback
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

# The clients of all faults would overload a debug build if they started at once.
STARTING = threading.Lock()


def failures(check, faults):
    """Runs `check(stack, fault)`, which returns errors, for each fault. Returns the errors and exceptions."""

    def run(fault):
        with ExitStack() as stack:
            errors = check(stack, fault)
            # The exception keeps the logs.
            assert not errors, "\n".join(errors)

    with ThreadPoolExecutor(len(faults) or 1) as pool:
        tasks = [pool.submit(run, fault) for fault in faults]
    return ["".join(traceback.format_exception(task.exception())) for task in tasks if task.exception()]
