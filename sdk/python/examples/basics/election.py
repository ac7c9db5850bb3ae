"""Run this several times: one process leads, and another takes over when it exits."""

import sys

import evermind

name, ticks = sys.argv[1], int(sys.argv[2])

with evermind.Client() as client, client.campaign("examples/scheduler", value=name) as term:
    for tick in range(ticks):
        # Unlike `time.sleep`, this wait ends as soon as leadership is lost.
        if term.lost.wait(0.05):
            break
        print(f"{name} schedules tick {tick} in term {term.fencing_token}")
