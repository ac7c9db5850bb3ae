"""Interrupts the connections of holders with default settings: see README.md."""

import json
import os
import sys

from ..support.entry import start_suite, to_repeat
from ..support.process import run
from .check import SYMPTOMS, check
from .clients import OTHERS, OURS, build_driver
from .measure import measure

# Passes the commands of the drivers into the network namespace, where no build could download anything.
DRIVERS = "INTERRUPTIONS_DRIVERS"


def main():
    parser = start_suite(__doc__)
    parser.add_argument("--measure", action="store_true", help="print the limits of each client instead")
    parser.add_argument("--clients", nargs="+", choices=OURS + OTHERS, default=OURS, help="default: all of Evermind")
    parser.add_argument("--faults", nargs="+", choices=SYMPTOMS, default=list(SYMPTOMS), help="default: all")
    arguments = parser.parse_args()
    if not arguments.measure and set(arguments.clients) & set(OTHERS):
        parser.error(f"{' and '.join(OTHERS)} need --measure")
    if DRIVERS not in os.environ:
        if run("unshare", "--net", "nft", "list", "ruleset", check=False).returncode:
            print("not run: the interruptions (they need root, network namespaces and nftables)")
            return
        os.environ[DRIVERS] = json.dumps({name: build_driver(name) for name in arguments.clients}, default=str)
        os.execvp("unshare", ["unshare", "--net", sys.executable, "-B", "-m", __package__, *sys.argv[1:]])
    run("ip", "link", "set", "lo", "up")
    drivers = json.loads(os.environ[DRIVERS])
    if arguments.measure:
        measure(drivers)
    elif errors := check(drivers, arguments.faults):
        sys.exit("\n".join([*errors, f"FAILED; {to_repeat(*sys.argv[1:])}"]))


if __name__ == "__main__":
    main()
