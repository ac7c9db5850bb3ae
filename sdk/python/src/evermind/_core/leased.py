"""A lock that lasts as long as its lease is extended."""

import logging
import math
from typing import Any
from weakref import WeakValueDictionary

from evermind._core.acquire import Acquire, Granted
from evermind._core.grant import Grant
from evermind._core.renewal import Renewal
from evermind._errors import GRANT_ENDED, EvermindError, LockLost, max_hold_passed
from evermind._http.attempt import is_number
from evermind._http.spec import CallSpec
from evermind._time import DAY, LEASE_MAX, now

# A shorter lease may not outlast a round trip or a pause.
_SHORT_LEASE = 1.0

renewed_grants: WeakValueDictionary[tuple[str, str], Grant] = WeakValueDictionary()
"""The grants that any client or event loop of this process renews, by key and uuid."""


class LeasedGrant(Grant):
    """Renews its lease with `atLeast`, which is idempotent."""

    _is_at_max_hold = False

    def __init__(self, acquire: Acquire, granted: Granted) -> None:
        super().__init__(acquire, granted)
        terms = acquire.terms.body
        if "noExpiry" in terms:
            self._at_least_ms = round(DAY * 1000)
            lease = LEASE_MAX
        else:
            self._at_least_ms = terms["lease"]
            lease = self._at_least_ms / 1000
        if lease < _SHORT_LEASE and terms["lease"] != terms.get("maxHold"):
            self._loss_hint = f"; hint: a lease of {lease:g} seconds may be too short"
        self._call_end = acquire.start + acquire.wait + self.core.config.timeout
        self._renewal = Renewal(self.core, self, granted.deadline, lease)

    def deadline(self) -> float:
        return self._renewal.deadline

    def tick(self) -> None:
        self._renewal.tick()

    async def release(self, fields: dict[str, Any], is_scoped: bool) -> EvermindError | None:
        """Release the lock or, with `keep`, renew it once more. Return the caller's error."""
        is_first = not self.is_released
        refusal = await super().release(fields, is_scoped)
        if self.keep and is_first and not self.error:
            return await self._renew_last()
        return refusal

    async def _renew_last(self) -> EvermindError | None:
        try:
            await self.core.transport.call(self._extend())
        except GRANT_ENDED as error:
            self.lose(self._renewal.explain(error))
        except EvermindError as error:
            error.args = (f"the last renewal of {self.names[0]!r} is not confirmed: {error}",)
            # The block may have an error of its own, which hides this error.
            self.core.reporter.log(logging.WARNING, "%s", error)
            return error
        return None

    async def _start(self) -> None:
        for key in self.keys:
            # A thread may adopt a grant that its own process renews, and end first.
            renewed_grants.setdefault((key, self.uuid), self)
        self.tick()
        # If a renewal is already due, the response was slow, and little of the lease may be left.
        # The caller gets the lock only when that renewal has ended.
        if self._renewal.is_running:
            await self._renewal.finish(self._call_end)

    def _stop(self) -> None:
        for key in self.keys:
            if renewed_grants.get((key, self.uuid)) is self:
                renewed_grants.pop((key, self.uuid), None)
        self._renewal.stop()

    def _expiry(self) -> float | None:
        if self._is_adopted:
            # The next attempt of a task may adopt the same grant, and a late release would end it.
            # So the release is skipped after a loss, and is not repeated in the background.
            return now() + self.core.config.timeout if self in self.core.in_use else None
        # The deadline is later if the application has extended the lease itself.
        return max(now() + self._renewal.lease, self.deadline())

    def _overdue(self) -> LockLost:
        return max_hold_passed() if self._is_at_max_hold else self._renewal.overdue()

    def request(self) -> CallSpec:
        """Create the extend. Raise if the lock has no holder any more."""
        self.check_holder()
        if self.error:
            raise self.error
        return self._extend()

    def _extend(self) -> CallSpec:
        body = {
            "key": self.keys[0],
            "uuid": self.uuid,
            "atLeast": self._at_least_ms,
            "fencingToken": self.granted.token,
        }
        return CallSpec("/lock/extend", body, is_renewed=self._is_renewed)

    def renewed(self, result: dict[str, Any]) -> None:
        """Note whether the lease has reached the end of `maxHold`."""
        is_short = result["expiresIn"] < self._at_least_ms
        self._is_at_max_hold = is_short and "maxHold" in self.granted.config

    def _is_renewed(self, body: dict[str, Any]) -> bool:
        return body.get("fencingToken") == self.granted.token and is_number(body.get("expiresIn"))


async def take(acquire: Acquire) -> Grant:
    """Acquire a lock that renews itself."""
    return await LeasedGrant(acquire, await acquire.send()).begin(acquire)


async def campaign(acquire: Acquire) -> Grant:
    """Acquire like `take`. A wait without a time limit also outlasts every outage."""
    if acquire.wait < math.inf:
        return await take(acquire)
    return await acquire.core.persist(lambda: take(acquire))
