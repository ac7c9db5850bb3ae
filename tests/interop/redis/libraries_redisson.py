"""Checks the features of Redisson's RLock that the other libraries lack: see README.md."""

import json
import sys
import time
import traceback
from contextlib import ExitStack

from ..support.entry import start_suite, to_repeat
from ..support.http_calls import call, held_keys
from ..support.process import BINARY, run, until
from .libraries_programs import REDISSON
from .libraries_scenario import FIRST, LONG_MS, RENEWED_MS, SECOND, SHORT_MS, Scenario, after, post
from .servers import Evermind, redis_address

# Since 3.44, one script renews up to 100 locks.
WATCHED_LOCKS = 200
# A waiter that gets no message sleeps for a minute.
HAND_OFF_MAX_S = 2
# Redisson's default, with which it must survive a failover.
DEFAULT_WATCHDOG_MS = 30_000
INCREMENTS = 30


class Redisson(Scenario):
    """Two clients. With Sentinel, they use database 3, and their API key allows only keys that start with `name`."""

    def __init__(self, stack, name, server, uses_sentinel, watchdog_ms=RENEWED_MS):
        database = 3 if uses_sentinel else 0
        api_key = create_api_key(server, f"db{database}:{name}:") if uses_sentinel else server.api_key
        # A client of a single server can survive only the loss of another node.
        leader = server.leader()
        host, port = redis_address(next(node for node in server.nodes if node != leader))
        variables = {
            "REDIS_URL": f"redis://default:{api_key}@{host}:{port}",
            "REDIS_DATABASE": str(database),
            "WATCHDOG_MS": str(watchdog_ms),
        }
        if uses_sentinel:
            variables["REDIS_SENTINELS"] = ",".join(f"{host}:{port}" for host, port in server.sentinels())
        super().__init__(stack, name, server, **variables)
        self.database = database
        self.has_prefix = uses_sentinel

    def re_enter(self):
        key, expect = f"{self.name}:re-enter", self.program.expect
        expect("false", "is-locked", SECOND, key)
        tokens = set()
        for count in "123":
            expect("true", "acquire", FIRST, key, LONG_MS)
            expect(count, "hold-count", FIRST, key)
            tokens.add(self.program.ask("token", FIRST, key))
        listed = self.listed(key)
        assert tokens == {str(listed["fencingToken"])}, f"the tokens are {tokens}"
        assert listed.get("owner") == "billing@web-3", f"the client's name is not the owner: {listed}"
        expect("null", "token", SECOND, key)
        expect("0", "hold-count", SECOND, key)
        expect("false", "is-held", SECOND, key)
        expect("false", "release", SECOND, key)
        for count in "210":
            expect("true", "is-locked", SECOND, key)
            expect("true", "is-held", FIRST, key)
            expect("false", "acquire", SECOND, key, LONG_MS)
            expect("true", "release", FIRST, key)
            expect(count, "hold-count", FIRST, key)
        expect("false", "is-locked", SECOND, key)
        expect("false", "release", FIRST, key)
        expect("false", "force", SECOND, key)

    def listed(self, key):
        _, lock = call(f"{self.server.leader()['http']}/v1/locks/{self.native_lock(key)['key']}", self.server.api_key)
        return lock

    def watch_many(self):
        prefix, expect = f"{self.name}:watched:", self.program.expect
        keys = [f"{prefix}{number}" for number in range(WATCHED_LOCKS)]

        def count_held():
            return len(held_keys(self.server.leader()["http"], self.server.api_key, self.native_lock(prefix)["key"]))

        for key in keys:
            expect("true", "keep", FIRST, key)
        # One script renews idle locks and busy ones, whose changes must not make it fail.
        expect("done", "start-churning", FIRST, f"{self.name}:busy")
        until("the first leases have ended", after(RENEWED_MS * 2))
        assert count_held() == WATCHED_LOCKS, f"the watchdog kept {count_held()} locks"
        expect("done", "finish-workers", FIRST, prefix)
        assert int(self.program.ask("increments", FIRST, prefix)) > 100, "the busy locks were not busy"
        for key in keys:
            expect("true", "release", FIRST, key)
        assert count_held() == 0, "a lock was not released"

    def hand_off(self):
        """Frees a lock in each possible way, while a waiter sleeps. Returns the longest hand-off."""
        expect, durations_s = self.program.expect, []

        def wake(key, free):
            expect("done", "start-waiting", SECOND, key, LONG_MS)
            started = time.monotonic()
            free()
            expect("true", "finish-waiting", SECOND, key)
            durations_s.append(time.monotonic() - started)
            assert durations_s[-1] < HAND_OFF_MAX_S, f"hand-off {len(durations_s)} took {durations_s[-1]:.1f} s"
            expect("true", "release", SECOND, key)

        def call_natively(action, body):
            assert post(self.server, action, body) == 200, f"the {action} over HTTP failed"

        # Redisson names the channel and the receipt differently if the key has braces.
        keys = [f"{self.name}:hand-off", f"{self.name}:{{tag}}:hand-off"]
        for key in keys if self.has_prefix else [*keys, f"{{{self.name}}}"]:
            for action in ["release", "force"]:
                expect("true", "acquire", FIRST, key, LONG_MS)
                wake(key, lambda: expect("true", action, FIRST, key))
            lock = self.native_lock(key)
            call_natively("acquire", {**lock, "lease": LONG_MS, "wait": 0})
            expect("true", "is-locked", FIRST, key)
            expect("false", "force", FIRST, key)
            wake(key, lambda: call_natively("release", lock))
        return max(durations_s)

    def refuse(self):
        """Other kinds of lock, and keys outside the prefix, must fail at their first call, and at later ones."""
        # The second call uses EVALSHA, whose errors Redisson interprets.
        for kind in ["fair", "read", "write"] * 2:
            key = f"{self.name}:{kind}"
            answer = self.program.ask(kind, FIRST, key)
            assert answer.startswith("error") and "Evermind" in answer, f"a {kind} lock was answered with: {answer}"
            assert self.remaining_ms(key) == -2, f"a {kind} lock left its key"
        if self.has_prefix:
            answer = self.program.ask("acquire", FIRST, "outside", SHORT_MS)
            assert "NOPERM" in answer, f"a key outside the prefix was answered with: {answer}"

    def count_through(self, fault):
        """Six threads increment a counter, and the watchdog keeps another lock, while the leader fails."""
        key, kept_key, program = f"{self.name}:counter-{fault.__name__}", f"{self.name}:kept", self.program

        def increments():
            return [int(program.ask("increments", holder, key)) for holder in (FIRST, SECOND)]

        def await_progress():
            before = increments()
            until("both clients count", lambda: all(new >= old + INCREMENTS for old, new in zip(before, increments())))

        program.expect("true", "keep", FIRST, kept_key)
        for holder in (FIRST, SECOND):
            program.expect("done", "start-counting", holder, key)
        await_progress()
        with fault():
            await_progress()
            for holder in (FIRST, SECOND):
                program.expect("done", "finish-workers", holder, key)
        program.expect(str(sum(increments())), "counter", FIRST, key)
        until("the lease runs down", lambda: self.remaining_ms(kept_key) < DEFAULT_WATCHDOG_MS * 0.8)
        until("the watchdog renews", lambda: self.remaining_ms(kept_key) > DEFAULT_WATCHDOG_MS * 0.8, 30)
        program.expect("true", "release", FIRST, kept_key)
        return sum(increments())


def create_api_key(server, prefix):
    environment = {**server.environment, "EVERMIND_ADMIN_TOKEN": server.admin_token}
    return json.loads(run(BINARY, "keys", "create", "--prefix", prefix, "--json", env=environment).stdout)["apiKey"]


def check(name, server, uses_sentinel):
    title = f"{name}, {'Sentinel' if uses_sentinel else 'single server'}"
    with ExitStack() as stack:
        redisson = Redisson(stack, name, server, uses_sentinel)
        redisson.re_enter()
        hand_off_s = redisson.hand_off()
        redisson.refuse()
        redisson.watch_many()
    print(f"{title}: passed; the longest hand-off took {hand_off_s * 1000:.0f} ms")
    for state, fault in [("killed", server.without_leader), ("frozen", server.with_frozen_leader)]:
        with ExitStack() as stack:
            count = Redisson(stack, name, server, uses_sentinel, DEFAULT_WATCHDOG_MS).count_through(fault)
        print(f"{title}: counted to {count} while the leader was {state}")


def main():
    parser = start_suite(__doc__)
    parser.add_argument("names", nargs="*", metavar="VERSION", help=f"default: {' '.join(REDISSON)}")
    names = parser.parse_args().names or list(REDISSON)
    if not set(names) <= set(REDISSON):
        parser.error(f"the versions are {' '.join(REDISSON)}")
    try:
        with ExitStack() as stack:
            for name in names:
                REDISSON[name].install()
            server = Evermind(stack)
            for name in names:
                check(name, server, uses_sentinel=False)
                check(name, server, uses_sentinel=True)
    except Exception:
        traceback.print_exc()
        sys.exit(f"FAILED; {to_repeat(*sys.argv[1:])}")


if __name__ == "__main__":
    main()
