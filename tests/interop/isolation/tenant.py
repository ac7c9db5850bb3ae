"""The hostile tenant's credentials, and the locks that make its requests expensive."""

import asyncio
import itertools
import json
from dataclasses import dataclass, field
from functools import cached_property

from .attack import keys
from .wire import Http, Redis, http, redis

DAY_MS = 86_400_000
# The largest owner and metadata.
LABELS = {"owner": "o" * 128, "metadata": {"text": "m" * 1000}}
ADMITTED_KEYS = keys("admitted")
BUSY_KEYS = keys("busy")
EXTENDED = {"keys": keys("extended"), "uuid": "u"}
POOL = {"key": "k.pool", "limit": 4}
RING_SIZE = 60


@dataclass
class Tenant:
    # The addresses of each node, by protocol.
    nodes: list
    licence_key: str
    # An API key with all permissions.
    full_key: str
    hostile_keys: list
    # A key of `mix.ATTACKERS`.
    attacker: str
    # The ids of the sessions that hold the locks `k.ring.0`, `k.ring.1` and so on.
    sessions: list = field(default_factory=list)
    # The arguments with which a script just fits into its memory.
    memory_arguments: tuple = (0, 0)

    @property
    def is_read_only(self):
        return self.attacker == "read-only"

    @cached_property
    def _next_keys(self):
        return itertools.cycle(self.hostile_keys)

    def api_keys(self, attack):
        """Returns the credentials for the successive connections of one of an attack's callers."""
        if attack.credential != "hostile_key":
            return itertools.repeat(attack.credential and getattr(self, attack.credential))
        return self._next_keys if attack.key_number is None else itertools.repeat(self.hostile_keys[attack.key_number])

    async def fill(self):
        """Creates a full page of locks and of sessions, a shared lock with many holders, and freezes."""
        locks = [{"key": key, **LABELS} for key in keys("listed", 1000, 512)]
        locks += [{"key": "k.shared", "mode": "shared", **LABELS}] * 1024
        locks += [{"key": key} for key in [BUSY_KEYS[0], "k.queue", "k.evicted", "k.batched"]]
        locks += [EXTENDED, {**POOL, "permits": 3}]
        await self._create([http("POST /lock/acquire", body={**lock, "lease": DAY_MS // 2}) for lock in locks])
        sessions = await self._create([http("POST /v1/sessions", body={"ttl": DAY_MS, **LABELS})] * 1000)
        self.sessions = [session["id"] for session in sessions[:RING_SIZE]]
        ring = [{"key": f"k.ring.{number}", "session": session} for number, session in enumerate(self.sessions)]
        await self._create([http("POST /lock/acquire", body=lock) for lock in ring])
        freezes = [{"prefix": prefix, "reason": "r" * 256} for prefix in keys("frozen", 45, 512)]
        freezes.append({"id": "gate", "key": ADMITTED_KEYS[-1], "reason": "r"})
        await self._create([http("POST /v1/freezes", body=freeze) for freeze in freezes])
        connection = self.connect(Redis)
        assert await connection.send(redis("SET", "k.own", 1, "NX", "PX", DAY_MS)) == "ok"
        connection.close()

    def connect(self, protocol, number=0):
        """Returns a connection with all permissions, whose outcomes are not counted."""
        return protocol(self.nodes[number % len(self.nodes)], itertools.repeat(self.full_key), lambda *_: None)

    async def _create(self, requests, connections=45):
        responses = []

        async def send_part(number):
            connection = self.connect(Http, number)
            for request in requests[number::connections]:
                outcome = await connection.send(request)
                assert outcome == "200", f"{request.name} of the set-up got {outcome}"
                responses.append(json.loads(connection.body))
            connection.close()

        await asyncio.gather(*map(send_part, range(connections)))
        return responses
