"""A pytest plugin that lets redis-py's own lock tests run against a server without a cache.

It changes only how the tests prepare their key, and nothing that `Lock` sends.
"""

import json
import os
from pathlib import Path

import redis
import redis.asyncio

# The only key of these tests.
KEY = "foo"
# The error of each test, or None if it passed.
outcomes = {}
# The tests that used a plain SET.
adapted = set()


def info(self):
    """Adds a field that the tests read at their start, and never use."""
    return {"arch_bits": 64, **self.execute_command("INFO")}


def flush(self):
    return self.delete(KEY)


def without_overwrite(original):
    """Replaces a plain SET, with which a test plays another holder, by DEL and SET NX."""

    def set_key(self, name, value, **options):
        if options:
            return original(self, name, value, **options)
        adapted.add(os.environ["PYTEST_CURRENT_TEST"])
        return self.pipeline(transaction=False).delete(name).setnx(name, value).execute()

    return set_key


redis.Redis.info = info
for client in (redis.Redis, redis.asyncio.Redis):
    client.flushdb = client.flushall = flush
    client.set = without_overwrite(client.set)


def pytest_runtest_logreport(report):
    if not report.passed:
        outcomes[report.nodeid] = report.longreprtext.strip()
    elif report.when == "call":
        outcomes[report.nodeid] = None


def pytest_sessionfinish():
    Path(os.environ["REPORT_FILE"]).write_text(json.dumps({"outcomes": outcomes, "adapted": len(adapted)}))
