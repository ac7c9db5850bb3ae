"""Interrupts the connections of holders with default settings: see README.md."""

import json
import os
import sys

from ..support.entry import start_suite, to_repeat
from ..support.process import run
from . import check, pairs
from .clients import OTHERS, OURS, build_driver
from .measure import measure

# Passes the commands of the drivers into the network namespace, where no build could download anything.
DRIVERS = "INTERRUPTIONS_DRIVERS"


def main():
    clients, faults = (*OURS, "etcd"), (*check.FAULTS, *pairs.FAULTS)
    parser = start_suite(__doc__)
    parser.add_argument("--measure", action="store_true", help="print the limits of each client instead")
    parser.add_argument("--clients", nargs="+", choices=OURS + OTHERS, default=clients, help="default: all but redisson")
    parser.add_argument("--faults", nargs="+", choices=faults, default=faults, help="default: all")
    arguments = parser.parse_args()
    if not arguments.measure and "redisson" in arguments.clients:
        parser.error("redisson needs --measure")
    if DRIVERS not in os.environ:
        if run("unshare", "--net", "nft", "list", "ruleset", check=False).returncode:
            print("not run: interruptions (they need root, network namespaces and nftables)")
            return
        os.environ[DRIVERS] = json.dumps({name: build_driver(name) for name in arguments.clients}, default=str)
        os.execvp("unshare", ["unshare", "--net", "--mount", sys.executable, "-B", "-m", __package__, *sys.argv[1:]])
    run("ip", "link", "set", "lo", "up")
    drivers = json.loads(os.environ[DRIVERS])
    if arguments.measure:
        measure(drivers)
        return
    ours = {name: driver for name, driver in drivers.items() if name in OURS}
    errors = check.check(ours, [fault for fault in arguments.faults if fault in check.FAULTS])
    if paired := [fault for fault in arguments.faults if fault in pairs.FAULTS]:
        errors += pairs.check_pairs(drivers, paired)
    if errors:
        sys.exit("\n".join([*errors, f"FAILED; {to_repeat(*sys.argv[1:])}"]))


if __name__ == "__main__":
    main()
