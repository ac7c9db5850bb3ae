"""A lock that lasts as long as its lease is extended."""

import asyncio

from evermind._core.acquire import Granted, acquire
from evermind._core.core import Core
from evermind._core.grant import Grant
from evermind._core.renewal import Renewal
from evermind._errors import EvermindError, LockLost
from evermind._http.attempt import numbers
from evermind._options import Terms
from evermind._time import DAY, deadline, now

# The longest remaining lease to extend to: 1 min below the server's limit.
_FILL_MAX = DAY - 60


class LeasedGrant(Grant):
    """Extends its lease by the time used, so that at most one lease remains."""

    def __init__(self, core: Core, keys: tuple[str, ...], uuid: str, granted: Granted) -> None:
        super().__init__(core, keys, uuid, granted)
        self._lease = granted.config.get("lease", granted.expires_ms) / 1000
        # Counted from the response, which underestimates the time used.
        self._expires = now() + granted.expires_ms / 1000
        self._renewal = Renewal(core, self._lease, granted.deadline, self._extend, self.lose)

    def deadline(self) -> float:
        return self._renewal.deadline

    def review(self) -> None:
        self._renewal.review()

    def _stop(self) -> None:
        self._renewal.stop()

    def _pending(self) -> "asyncio.Task[None] | None":
        return self._renewal.task

    async def _extend(self, by_ms: int = 0) -> float:
        unused = max(0, self._expires - now())
        by_ms = by_ms or max(1, int((min(self._lease, _FILL_MAX) - unused) * 1000))
        body = {"key": self.keys[0], "uuid": self.uuid, "extendBy": by_ms}
        try:
            attempt = await self.core.transport.call(self._renewal.request("/lock/extend", body))
        except EvermindError as error:
            left_ms = error.body.get("maxHoldLeft")
            if isinstance(left_ms, int) and 0 < left_ms < by_ms:
                return await self._extend(left_ms)
            raise
        expires_ms, token = numbers(attempt.result, "expiresIn", "fencingToken")
        if token != self.granted.token:
            raise LockLost("its uuid has another grant", "lock_lost")
        self._expires = now() + expires_ms / 1000
        return deadline(attempt.sent, expires_ms)


async def take(core: Core, terms: Terms, wait: float, in_block: bool) -> Grant:
    """Acquire a lock that renews itself."""
    uuid = unique_uuid(core, terms)
    grant = LeasedGrant(core, terms.keys, uuid, await acquire(core, terms, {"uuid": uuid}, wait))
    await grant.begin(in_block)
    return grant


async def campaign(core: Core, terms: Terms, wait: float, in_block: bool) -> Grant:
    """Acquire like `take`. A wait without a time limit also outlasts every outage."""
    if wait < float("inf"):
        return await take(core, terms, wait, in_block)
    return await core.persist(lambda: take(core, terms, wait, in_block))


def unique_uuid(core: Core, terms: Terms) -> str:
    """Return a new uuid. Two callers with the same uuid would both be granted the lock."""
    return f"{terms.uuid}.{core.new_uuid()}" if terms.uuid else core.new_uuid()
