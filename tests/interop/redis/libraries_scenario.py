"""The checks that every lock library must pass."""

import os
import time
import uuid

from ..support.http_calls import call
from ..support.process import until
from .libraries_programs import LIBRARIES, Program
from .resp import Connection

# Only SHORT_MS runs out during a test.
SHORT_MS, LONG_MS, LONGER_MS = 1_000, 600_000, 3_600_000
# The lease of a job that is renewed. redlock-universal must renew between 80 % and 90 % of it.
RENEWED_MS = 5_000
FIRST, SECOND = 0, 1


class Scenario:
    """The checks of one library. Each uses a key of its own, and two holders in one process."""

    def __init__(self, stack, name, server, **variables):
        self.name = name
        self.library = LIBRARIES[name]
        self.server = server
        self.database = self.library.database
        self.program = Program(stack, name, {**os.environ, "REDIS_URL": server.url, **variables})

    def remaining_ms(self, key):
        with Connection(self.server.addresses[0], self.server.password) as connection:
            connection.call("SELECT", self.database)
            return connection.call("PTTL", self.library.prefix + key).value

    def native_lock(self, key):
        """Returns the body with which an HTTP client acquires or releases the lock of `key`."""
        database = f"db{self.database}:" if self.database else ""
        return {"key": database + self.library.prefix + key, "uuid": str(uuid.uuid4())}

    def hold(self):
        key, expect, extra_ms = f"{self.name}:hold", self.program.expect, self.library.extra_ms
        expect("true", "acquire", FIRST, key, LONG_MS)
        expect("false", "acquire", SECOND, key, LONGER_MS)
        assert LONG_MS / 2 < self.remaining_ms(key) - extra_ms <= LONG_MS, "the lock lacks its expiry"
        if self.library.can_extend:
            expect("true", "extend", FIRST, key, LONGER_MS)
            assert LONG_MS < self.remaining_ms(key) - extra_ms <= LONGER_MS, "the lock was not extended"
        expect("true done", "release", FIRST, key)
        expect("true", "acquire", SECOND, key, LONG_MS)
        expect("true done", "release", SECOND, key)
        assert self.remaining_ms(key) == -2 or self.library.is_counter, "the lock was not released"

    def outlast(self):
        """Runs a job for longer than its first lease, while the second holder polls."""
        key, expect = f"{self.name}:outlast", self.program.expect
        expect("true", "keep" if self.library.renews_itself else "acquire", FIRST, key, RENEWED_MS)
        has_ended = after(RENEWED_MS * 1.4)

        def work():
            if not self.library.renews_itself:
                expect("true", "extend", FIRST, key, RENEWED_MS)
            expect("false", "acquire", SECOND, key, LONG_MS)
            return has_ended()

        until("the job ends", work, interval_s=0.2)
        assert 0 < self.remaining_ms(key) - self.library.extra_ms <= RENEWED_MS, "the lock has another lease"
        expect("true done", "release", FIRST, key)
        expect("true", "acquire", SECOND, key, LONG_MS)

    def expire(self, late_action):
        """Lets a lock expire while the second holder polls. The first then extends or releases it."""
        key, expect = f"{self.name}:late-{late_action}", self.program.expect

        def acquire(holder, lease_ms):
            return expect("true false", "acquire", holder, key, lease_ms) == "true"

        started = time.monotonic()
        # On a slow machine, a Redlock client gives up a lock that has too little time left.
        until("the first holder has the lock", lambda: acquire(FIRST, SHORT_MS))
        until("the lock expires", lambda: acquire(SECOND, LONG_MS))
        # Both servers count whole milliseconds.
        assert (time.monotonic() - started) * 1000 >= SHORT_MS - 2, "the lock expired early"
        expect("false done" if self.library.is_safe else "true done", late_action, FIRST, key, LONGER_MS)
        is_untouched = 0 < self.remaining_ms(key) <= LONG_MS + self.library.extra_ms
        assert is_untouched == self.library.is_safe, f"after a late {late_action}, {is_untouched=}"

    def exclude_native(self):
        key, expect = f"{self.name}:native", self.program.expect
        lock = self.native_lock(key)
        acquire = {**lock, "lease": LONG_MS, "wait": 0}
        expect("true", "acquire", FIRST, key, LONG_MS)
        assert post(self.server, "acquire", acquire) == 423, "an HTTP client was not refused"
        expect("true done", "release", FIRST, key)
        assert post(self.server, "acquire", acquire) == 200, "an HTTP client did not get the free lock"
        expect("false", "acquire", FIRST, key, LONG_MS)
        assert post(self.server, "release", lock) == 200, "the HTTP client lost its lock"
        expect("true", "acquire", FIRST, key, LONG_MS)

    def fail_over(self, fault):
        """Takes the master away with `fault`. The program must find the next one, where it still has its lock."""
        key, program = f"{self.name}:{fault.__name__}", self.program

        def answer(*command):
            """Repeats a command after errors, as an application would."""
            return until(f"{command} is answered", lambda: {program.ask(*command)} & {"true", "false", "done"}).pop()

        program.expect("true", "acquire", FIRST, key, LONG_MS)
        with fault():
            assert answer("extend", FIRST, key, LONGER_MS) == "true", "the lock was lost"
            assert answer("acquire", SECOND, key, LONG_MS) == "false", "the lock has two holders"
            assert answer("release", FIRST, key) != "false", "the lock was lost"
            assert answer("acquire", SECOND, key, LONG_MS) == "true", "the lock was not released"


def after(duration_ms):
    """Returns a condition that becomes true after this time."""
    end = time.monotonic() + duration_ms / 1000
    return lambda: time.monotonic() > end


def post(cluster, action, body):
    """Sends a request to the HTTP API, and returns its status."""
    return call(f"{cluster.urls[0]}/lock/{action}", cluster.api_key, body)[0]
