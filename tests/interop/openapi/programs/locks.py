"""Uses a lock through the client that openapi-python-client has generated."""

import os
import time
from concurrent.futures import ThreadPoolExecutor

from generated import AuthenticatedClient, models
from generated.api.locks import acquire_lock, extend_lock, release_lock
from generated.api.reads import list_locks

KEY = "report"
MINUTE_MS = 60_000

client = AuthenticatedClient(os.environ["EVERMIND_BASE_URL"], os.environ["EVERMIND_API_KEY"])


def expect(model, parsed):
    assert isinstance(parsed, model), f"expected {model.__name__}, got {parsed!r}"
    return parsed


def acquire(wait_ms):
    return acquire_lock.sync(client=client, body=models.AcquireRequest(key=KEY, lease=MINUTE_MS, wait=wait_ms))


def release(grant):
    body = models.ReleaseRequest(key=KEY, uuid=grant.config.uuid)
    expect(models.ReleaseResponse, release_lock.sync(client=client, body=body))


first = expect(models.AcquireResponse, acquire(0))
assert expect(models.Problem, acquire(0)).code == "lock_held"

with ThreadPoolExecutor() as pool:
    waiter = pool.submit(acquire, MINUTE_MS)
    while not waiter.done() and expect(models.LockView, list_locks.sync(client=client, key=KEY)).waiting == 0:
        time.sleep(0.05)
    release(first)
    second = expect(models.AcquireResponse, waiter.result())
assert second.fencing_token > first.fencing_token

extend = models.ExtendRequest(key=KEY, uuid=second.config.uuid, extend_by=10 * MINUTE_MS)
assert expect(models.ExtendResponse, extend_lock.sync(client=client, body=extend)).expires_in > MINUTE_MS
release(second)
assert expect(models.Problem, list_locks.sync(client=client, key=KEY)).code == "lock_not_found"
