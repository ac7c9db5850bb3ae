"""Increments a counter under a redis-py lock: `failover_client.py FILE MASTER PASSWORD HOST:PORT...`.

The program cannot tell Redis from Evermind. It prints each step, and pauses until it gets a line on stdin.
"""

import sys
import time
from pathlib import Path

from redis import RedisError, Sentinel
from redis.exceptions import LockNotOwnedError

file, master_name, password, *addresses = sys.argv[1:]
counter = Path(file)
options = {"password": password, "socket_timeout": 5}
sentinels = [(host, int(port)) for host, port in (address.split(":") for address in addresses)]
client = Sentinel(sentinels, sentinel_kwargs=options, **options).master_for(master_name)
lock = client.lock("counter", timeout=60)


def report(step, detail=""):
    _, port = client.connection_pool.master_address or (None, 0)
    print(step, port, detail, flush=True)


def acquire():
    while True:
        try:
            if lock.acquire(blocking=False):
                return
            report("refused")
        except RedisError as error:
            report("failed", type(error).__name__)
        time.sleep(0.2)


while sys.stdin.readline():
    acquire()
    value = int(counter.read_text())
    report("holds", value)
    # Slow work under the lock.
    sys.stdin.readline()
    counter.write_text(str(value + 1))
    try:
        lock.release()
        report("released", value + 1)
    except LockNotOwnedError:
        report("lost", value + 1)
