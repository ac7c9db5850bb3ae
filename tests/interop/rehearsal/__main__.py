"""Operates a cluster for two hours around holders that must keep their locks: see README.md."""

import itertools
import sys
import time
from contextlib import ExitStack
from pathlib import Path

from ..redis.servers import python_with
from ..support.entry import start_suite, to_repeat
from ..support.process import ROOT, log_directory, output
from .applications import Applications
from .balancer import Balancer
from .deployment import Deployment
from .monitor import Monitor
from .operations import Operations
from .record import Record

HERE = Path(__file__).resolve().parent
# At most three leaders fail in 15 minutes. A fourth would rightly raise an alert.
STEP_S = 180
FAULTS = ["kill_leader", "pause_follower", "pause_leader", "kill_follower"]
# The first two restart every node. They come early, so that a leak has time to show.
PROCEDURES = {1: "rolling_restart", 4: "rotate_ca", 9: "back_up", 14: "replace_node", 19: "rotate_api_key", 30: "back_up"}
STEPS = 40


def schedule():
    faults = itertools.cycle(FAULTS)
    return [PROCEDURES.get(step) or next(faults) for step in range(STEPS)]


def rehearse(stack, record, only):
    deployment = Deployment(stack, log_directory(stack, "rehearsal"))
    balancer = Balancer(stack, deployment)
    applications = Applications(stack, deployment, balancer, record)
    monitor = Monitor(stack, deployment, applications.clients, record)
    operations = Operations(deployment, balancer)
    record.start_clock()
    record.say(f"started in {deployment.directory}")
    applications.start()
    monitor.start()
    stack.callback(record.stop)
    step_s = 0 if only else STEP_S
    for step, name in enumerate(only or schedule()):
        operations.burst()
        time.sleep(max(0, (step + 0.2) * step_s - record.now_s()))
        record.say(name)
        began_s = record.now_s()
        getattr(operations, name)()
        deployment.await_health()
        record.add("event", name=name, began_s=began_s, is_fault=name in FAULTS)
        time.sleep(max(0, (step + 1) * step_s - record.now_s()))
        monitor.await_scrapes()
        applications.check()
    record.stop()
    applications.finish()
    monitor.check_logs()
    if only:
        print("not run: the check for growth, which needs the whole schedule")
    else:
        monitor.check_growth(operations.survivor, since_s=5 * STEP_S)


def main():
    parser = start_suite(__doc__)
    steps = sorted(set(schedule()))
    parser.add_argument("--only", nargs="+", choices=steps, help="run these steps without pauses instead")
    parser.add_argument("--output", type=Path, default=ROOT / "target/rehearsal", help="default: %(default)s")
    arguments = parser.parse_args()
    arguments.output.mkdir(parents=True, exist_ok=True)
    python = python_with(HERE / "requirements.txt", ROOT / "target/rehearsal-venv")
    with ExitStack() as stack:
        record = Record(stack, arguments.output / "record.jsonl")
        rehearse(stack, record, arguments.only)
        print(output(python, HERE / "chart.py", record.path, arguments.output / "rehearsal.svg"), end="")
        if record.failures:
            sys.exit("\n".join([*record.failures, f"FAILED; {to_repeat(*sys.argv[1:])}"]))


if __name__ == "__main__":
    main()
