import sys
from contextlib import suppress

import psycopg

import evermind

WRITE = """UPDATE reports SET body = %(body)s, fence = %(token)s
           WHERE name = 'daily' AND fence <= %(token)s"""

with evermind.Client() as client, psycopg.connect(autocommit=True) as db:
    lock = client.lock("reports/daily", lease=3)
    lock.acquire()
    try:
        token = lock.held.fencing_token
        print(f"locked with token {token}", flush=True)
        body = sys.stdin.read().strip()
        rows = db.execute(WRITE, {"body": body, "token": token}).rowcount
        print("written" if rows == 1 else "rejected")
    finally:
        # The database has decided, so a lost lock is no longer an error.
        with suppress(evermind.LockLost):
            lock.release()
