"""Sends requests at a fixed rate, and waits for conditions."""

import itertools
import threading
import time

# The bound of every loop that runs in the background.
TRIAL_S_MAX = 3600
# A cluster with a longer gap between two grants counts as stopped.
GAP_S_MAX = 15
# The delay that the guarantee covers for `lock run` with a lease of 10 s:
# 0.65 × the lease, less 2 s between two attempts and 2.5 s to stop the command.
SHORT_LEASE_DELAY_S = 2


def until(find, limit_s, interval_s=0.5):
    deadline = time.monotonic() + limit_s
    while not (found := find()) and time.monotonic() < deadline:
        time.sleep(interval_s)
    return found


def sample(machines, interval_s, attempt, is_done=lambda: False):
    """Tries the machines in turn, without waiting for responses. Returns the growing list of times of success."""
    successes = []

    def one(machine):
        if attempt(machine):
            successes.append(time.monotonic())

    def repeat():
        for machine in itertools.islice(itertools.cycle(machines), int(TRIAL_S_MAX / interval_s)):
            if is_done():
                return
            threading.Thread(target=one, args=[machine], daemon=True).start()
            time.sleep(interval_s)

    threading.Thread(target=repeat, daemon=True).start()
    return successes
