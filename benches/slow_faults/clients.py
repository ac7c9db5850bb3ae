"""Evermind's command line as a real client of all three nodes. Its processes end with the namespaces."""

import os
import sys
from contextlib import ExitStack
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path.append(str(ROOT))
from tests.interop.support.holders import LockRun, start_holders

# The longer default would hide an outage of up to 12 s.
LEASE_S = 10


def start_jobs(machines):
    """Starts four `lock run`, whose renewals are spread over the renewal interval."""
    for machine in machines:
        machine.route_clients()
    offsets_s = [LEASE_S / 3 * phase / 4 for phase in range(4)]
    return start_holders({"holder": LockRun(ExitStack(), os.environ, LEASE_S)}, offsets_s)
