"""A session, and its locks."""

import asyncio
import contextlib
import math
from collections.abc import Callable
from typing import Any

from evermind._core.acquire import RELEASE_HEDGE, RELEASE_MAX, Granted, acquire
from evermind._core.core import Core
from evermind._core.grant import Grant
from evermind._core.leased import unique_uuid
from evermind._core.renewal import Renewal
from evermind._errors import EvermindError, LockLost, closed, not_understood
from evermind._http.attempt import Attempt, numbers
from evermind._http.request import Request
from evermind._options import Terms
from evermind._time import deadline, now


class KeptSession:
    """Sends keep-alives until it is closed or lost."""

    error: LockLost | None = None
    on_lost: Callable[[], None] | None = None

    def __init__(self, core: Core, attempt: Attempt) -> None:
        (ttl_ms,) = numbers(attempt.result, "expiresIn")
        if not isinstance(attempt.result.get("id"), str):
            raise not_understood()
        self.core = core
        self.name: str = attempt.result.get("name", "")
        self.grants: set[Grant] = set()
        self.forced: dict[int, str] = {}
        """The reasons of the forced releases, by fencing token."""
        self.unlisted = 0
        """The number of forced releases that keep-alives have counted, but not listed."""
        self._body: dict[str, object] = {"session": attempt.result["id"]}
        self._closing: asyncio.Task[None] | None = None
        end = deadline(attempt.sent, ttl_ms)
        self.renewal = Renewal(core, ttl_ms / 1000, end, self._keep_alive, self._lose)
        core.kept.add(self)
        self.review()

    @classmethod
    async def open(cls, core: Core, body: dict[str, Any]) -> "KeptSession":
        """Open a session."""
        body = {"owner": core.owner, **body}
        try:
            attempt = await core.transport.call(Request("/v1/sessions", body))
        except LockLost:
            # A response was lost, and its session has expired since.
            attempt = await core.transport.call(Request("/v1/sessions", body))
        if core.transport.closing.done():
            raise closed()
        return cls(core, attempt)

    def is_alive(self) -> bool:
        """Return `True` until the session is closed or lost."""
        return self.error is None

    def remaining(self) -> float:
        """Return the seconds until the deadline, or 0."""
        if self.error or self.core.is_inherited:
            return 0.0
        return max(0.0, self.renewal.deadline - now())

    def review(self) -> None:
        """Compare the deadline with the clock."""
        self.renewal.review()

    def abort(self, cause: EvermindError) -> None:
        """Report the loss, and leave the request to the closing client."""
        self._lose(cause)
        self.core.finally_run.append(self._send_close)

    async def take(self, core: Core, terms: Terms, wait: float, in_block: bool) -> Grant:
        """Acquire a lock of this session."""
        if self.error or core is not self.core:
            raise LockLost(str(self.error or "the session is from another process"), "lock_lost")
        uuid, start, unlisted = unique_uuid(core, terms), now(), self.unlisted
        fields = {**self._body, "uuid": uuid}
        granted = await acquire(core, terms, fields, wait, session=self.is_alive)
        grant = _SessionGrant(self, terms.keys, uuid, granted, start, unlisted)
        await grant.begin(in_block)
        return grant

    def discard(self) -> "asyncio.Task[None]":
        """Close the session in the background."""
        if not self._closing:
            self._lose(EvermindError("it was closed"))
            self._closing = self.core.spawn(self._send_close())
        return self._closing

    async def close(self) -> None:
        """Close the session within 2 s."""
        if not self.core.transport.closing.done():
            await asyncio.wait([self.discard()])

    async def _send_close(self) -> None:
        path = "/v1/sessions/close"
        with contextlib.suppress(EvermindError):
            request = Request(path, self._body, hedge=RELEASE_HEDGE, timeout=RELEASE_MAX)
            await self.core.transport.call(request)

    async def _keep_alive(self) -> float:
        request = self.renewal.request("/v1/sessions/keepalive", self._body)
        attempt = await self.core.transport.call(request)
        result = attempt.result
        (ttl_ms,) = numbers(result, "expiresIn")
        if result.get("preferOtherNode"):
            self.core.transport.move_on()
        known = len(self.forced) + self.unlisted
        for each in result.get("forceReleased", ()):
            self.forced[each["fencingToken"]] = each.get("reason", "")
        self.unlisted = max(self.unlisted, result.get("forceReleaseCount", 0) - len(self.forced))
        if len(self.forced) + self.unlisted > known:
            self._review_grants()
        return deadline(attempt.sent, ttl_ms)

    def _lose(self, cause: EvermindError | None) -> None:
        if not self.error:
            why = cause or "it was not kept alive in time"
            self.error = LockLost(f"the session has ended: {why}", "lock_lost")
            self.renewal.stop()
            self.core.kept.discard(self)
            self._review_grants()
            if self.on_lost:
                self.on_lost()

    def _review_grants(self) -> None:
        for grant in list(self.grants):
            grant.review()


class _SessionGrant(Grant):
    """Lasts until its session ends, its `maxHold` passes, or it is released by force."""

    _timer: asyncio.TimerHandle | None = None

    def __init__(
        self,
        session: KeptSession,
        keys: tuple[str, ...],
        uuid: str,
        granted: Granted,
        start: float,
        unlisted: int,
    ) -> None:
        super().__init__(session.core, keys, uuid, granted)
        self.session = session.is_alive
        self._kept = session
        self._unlisted = unlisted
        hold_ms = granted.config.get("maxHold")
        if hold_ms is None:
            self._end_at = math.inf
        elif granted.waited_ms:
            self._end_at = deadline(granted.sent, granted.waited_ms + hold_ms)
        else:
            # An earlier request may have got the grant. `expiresIn` never exceeds `maxHold`.
            self._end_at = max(granted.deadline, deadline(start, hold_ms))
        session.grants.add(self)

    def deadline(self) -> float:
        return min(self._kept.renewal.deadline, self._end_at)

    def review(self) -> None:
        session = self._kept
        if now() >= session.renewal.deadline:
            session.review()
        if not self.is_held:
            return
        if self._timer:
            self._timer.cancel()
        if session.error:
            self.lose(session.error)
        elif (reason := session.forced.get(self.granted.token)) is not None:
            self.lose(LockLost(f"it was released by force: {reason}", "force_released"))
        elif session.unlisted > self._unlisted:
            self.lose(LockLost("it may be among many forced releases", "force_released"))
        elif now() >= self._end_at:
            self.lose(LockLost("its max_hold has passed", "lock_lost"))
        elif self._end_at < math.inf:
            self._timer = self.core.loop.call_later(self._end_at - now(), self.review)

    def _stop(self) -> None:
        self._kept.grants.discard(self)
        if self._timer:
            self._timer.cancel()
