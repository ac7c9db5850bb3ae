"""A read-modify-write in PostgreSQL that stays correct if the holder is paused beyond its lease.

    CREATE TABLE counters (
        name text PRIMARY KEY, value bigint NOT NULL, fence bigint NOT NULL DEFAULT 0);

The fence is the highest token that the row has seen. Tokens outgrow `integer`.
"""

from collections.abc import Callable
from contextlib import suppress

import psycopg

import evermind

# The read raises the fence too. Otherwise an earlier holder could still write between this read
# and this write, and its update would be lost. `<=` lets one holder run several statements.
READ = """UPDATE counters SET fence = %(token)s
          WHERE name = %(name)s AND fence <= %(token)s RETURNING value"""
WRITE = """UPDATE counters SET fence = %(token)s, value = %(value)s
           WHERE name = %(name)s AND fence <= %(token)s"""


class RejectedError(Exception):
    """A later holder has used the row, or the row does not exist. The value was not changed."""


def update(
    client: evermind.Client,
    db: psycopg.Connection,
    name: str,
    change: Callable[[int], int],
    lease: float | None = None,
) -> None:
    """Replace the value of an existing counter with `change(value)`. `lease` is in seconds."""
    if not db.autocommit:
        # In a transaction, a paused holder would keep the row locked, and block its successors.
        raise ValueError("connect with autocommit=True")
    lock = client.lock(f"counters/{name}", lease=lease)
    if not lock.acquire(timeout=5):
        raise TimeoutError(f"the counter {name} is busy")
    try:
        params = {"name": name, "token": lock.held.fencing_token}
        row = db.execute(READ, params).fetchone()
        if row is None or db.execute(WRITE, {**params, "value": change(row[0])}).rowcount == 0:
            raise RejectedError(name)
    finally:
        # The database has decided. An error after an accepted write would make the caller repeat
        # the write, and `with lock` raises one if the lease has expired meanwhile.
        with suppress(evermind.LockLost):
            lock.release()
