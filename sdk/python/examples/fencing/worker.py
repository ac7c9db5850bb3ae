"""Runs the example for tests/interop/counter, whose README has the protocol."""

import sys

import psycopg
from counter import RejectedError, update

import evermind


def add_one(value: int) -> int:
    print("value", value, flush=True)
    sys.stdin.readline()
    return value + 1


with evermind.Client() as client, psycopg.connect(autocommit=True) as db:
    while sys.stdin.readline():
        try:
            update(client, db, "counter", add_one, lease=1)
            print("written", flush=True)
        except RejectedError:
            print("rejected", flush=True)
        except (evermind.EvermindError, TimeoutError) as error:
            print("failed", type(error).__name__, flush=True)
