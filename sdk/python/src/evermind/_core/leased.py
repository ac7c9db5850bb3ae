"""A lock that lasts as long as its lease is extended."""

import math

from evermind._core.acquire import Acquire, Granted
from evermind._core.grant import Grant
from evermind._core.renewal import Renewal
from evermind._errors import EvermindError, LockLost
from evermind._http.attempt import numbers
from evermind._time import DAY, LEASE_MAX, deadline, now, trusted_deadline

# An extension stays this far below the server's limit on the remaining lease.
_FILL_MARGIN = 60.0
# A shorter lease may not outlast a round trip or a pause.
_SHORT_LEASE = 1.0


class LeasedGrant(Grant):
    """Extends its lease by the time used, so that at most one lease remains."""

    def __init__(self, acquire: Acquire, granted: Granted) -> None:
        super().__init__(acquire, granted)
        self._lease = granted.config.get("lease", granted.expires_ms) / 1000
        self._expires = now() + granted.expires_ms / 1000
        """The latest time at which the lease ends."""
        self._estimated_end = self._expires
        """Determines the next extension, never the deadline."""
        self._earliest_end = deadline(granted.sent, granted.waited_ms + granted.expires_ms)
        """The deadline without its limit of 24 h."""
        if self._lease < _SHORT_LEASE:
            self._loss_hint = f"; hint: a lease of {self._lease:g} seconds may be too short"
        self._call_end = acquire.start + acquire.wait + self.core.config.timeout
        self._renewal = Renewal(self.core, self._lease, granted.deadline, self)

    def deadline(self) -> float:
        return self._renewal.deadline

    def review(self) -> None:
        self._renewal.review()

    async def _start(self) -> None:
        self.review()
        # A third of the lease has passed, so the grant may be too short for any work.
        if self._renewal.is_running:
            await self._renewal.finish(self._call_end)

    def _stop(self) -> None:
        self._renewal.stop()

    def _expiry(self) -> float:
        # An unanswered renewal may have been applied.
        return now() + self._lease if self._renewal.is_running else self._expires

    async def renew(self, by_ms: int = 0) -> float:
        """Extend the lease, and return the new deadline."""
        self.check_holder()
        if self.error:
            raise self.error
        start, is_long = now(), self._lease > DAY
        unused = max(0, self._estimated_end - start)
        fill_max = (LEASE_MAX if is_long else DAY) - _FILL_MARGIN
        by_ms = by_ms or max(1, int((min(self._lease, fill_max) - unused) * 1000))
        body = {"key": self.keys[0], "uuid": self.uuid, "extendBy": by_ms}
        try:
            attempt = await self.core.transport.call(self._renewal.spec("/lock/extend", body))
        except EvermindError as error:
            left_ms = error.body.get("maxHoldLeft")
            if isinstance(left_ms, int) and 0 < left_ms < by_ms:
                return await self.renew(left_ms)
            if left_ms == 0 and is_long:
                # The lease cannot grow, but the refusal confirms the grant.
                return min(self._earliest_end, deadline(start, DAY * 1000))
            raise
        expires_ms, token = numbers(attempt.result, "expiresIn", "fencingToken")
        if token != self.granted.token:
            raise LockLost("its uuid has another grant", "lock_lost")
        self._expires = now() + expires_ms / 1000
        # Counting from the arrival of the response would shorten the next lease by its delay.
        earliest = attempt.sent + expires_ms / 1000
        self._estimated_end = min(max(self._estimated_end + by_ms / 1000, earliest), self._expires)
        self._earliest_end = deadline(attempt.sent, expires_ms)
        return trusted_deadline(attempt.sent, expires_ms)


async def take(acquire: Acquire) -> Grant:
    """Acquire a lock that renews itself."""
    return await LeasedGrant(acquire, await acquire.send()).begin(acquire)


async def campaign(acquire: Acquire) -> Grant:
    """Acquire like `take`. A wait without a time limit also outlasts every outage."""
    if acquire.wait < math.inf:
        return await take(acquire)
    return await acquire.core.persist(lambda: take(acquire))
