"""A lock that the client keeps alive."""

import asyncio
from abc import ABC, abstractmethod
from collections.abc import Callable

from evermind._core.acquire import Granted, IsAlive, abandon, release
from evermind._core.core import Core
from evermind._errors import GRANT_ENDED, EvermindError, LockLost, closed, is_unsure
from evermind._http.call import log
from evermind._time import now


class Grant(ABC):
    """The life of a grant: held, then lost or released. Other threads may only read it."""

    error: LockLost | None = None
    on_lost: Callable[[LockLost], None] | None = None
    is_held = True
    is_released = False
    """True once the release has begun, which a closing client does by itself."""
    is_returned = False
    """True once the holder has asked for the release."""
    session: IsAlive | None = None
    _in_block = False

    def __init__(self, core: Core, keys: tuple[str, ...], uuid: str, granted: Granted) -> None:
        self.core = core
        self.keys = keys
        self.uuid = uuid
        self.granted = granted
        core.kept.add(self)

    @abstractmethod
    def deadline(self) -> float:
        """Return the time until which the lock is certain to be held."""

    @abstractmethod
    def review(self) -> None:
        """Report the loss if the grant has ended, and set the timer."""

    @abstractmethod
    def _stop(self) -> None:
        """Stop keeping the grant alive."""

    def _pending(self) -> "asyncio.Task[None] | None":
        """Return the renewal in progress."""
        return None

    def remaining(self) -> float:
        """Return the seconds until the deadline, or 0."""
        if not self.is_held or self.core.is_inherited:
            return 0.0
        return max(0.0, self.deadline() - now())

    def loss(self, why: object = None) -> LockLost:
        """Return the error that explains why the lock is not held."""
        if self.core.is_inherited:
            why = "it belongs to the parent of this forked process"
        why = why or ("it was released" if self.is_released else "it was not renewed in time")
        return self.error or LockLost(f"the lock {self.keys[0]!r} was lost: {why}", "lock_lost")

    async def begin(self, in_block: bool) -> None:
        """Start keeping the grant alive. Raise, and release it, if it cannot be used."""
        try:
            self.review()
            # A third of the lease has passed, so the grant may be too short for any work.
            if pending := self._pending():
                await asyncio.wait([pending])
            if self.core.transport.closing.done():
                raise closed()
            if not self.remaining():
                raise self.lose(None)
        except BaseException:
            self.discard()
            raise
        self._in_block = in_block
        self.core.blocks += in_block

    def lose(self, cause: EvermindError | None) -> LockLost:
        """Report the loss. Only the first cause counts."""
        if not self.error:
            self.error = self.loss(cause)
            self.error.__cause__ = cause
            log.info("%s", self.error)
            self._end()
            if self.on_lost:
                self.on_lost(self.error)
        return self.error

    def abort(self, cause: EvermindError) -> None:
        """Report the loss. A block may still use the resource, and releases when it ends."""
        self.lose(cause)
        if not self._in_block:
            self.discard()

    def discard(self) -> None:
        """Release in the background."""
        if not self.is_released:
            self.is_released = True
            self._end()
            self._leave_block()
            if not self.session or self.session():
                abandon(self.core, self.keys[0], self.uuid, self.session)

    async def release(self, after_ms: int) -> None:
        """Release within 2 s. Raise only if the lock was lost."""
        if not self.is_released:
            # After a pause of the process, this may run before the timer.
            if self.is_held and now() >= self.deadline():
                self.review()
            self.is_released = True
            self._end()
            try:
                if not self.session or self.session():
                    await self._send_release(after_ms)
            finally:
                self.on_lost = None
                self._leave_block()
        if self.error:
            raise self.error

    async def _send_release(self, after_ms: int) -> None:
        try:
            await release(self.core, self.keys[0], self.uuid, after_ms)
        except GRANT_ENDED as error:
            self.lose(error)
        except EvermindError as error:
            log.info("the release of %r is not confirmed: %s", self.keys[0], error)
            if self.session and is_unsure(error):
                abandon(self.core, self.keys[0], self.uuid, self.session, after_ms)
        except asyncio.CancelledError:
            abandon(self.core, self.keys[0], self.uuid, self.session, after_ms)
            raise

    def _end(self) -> None:
        if self.is_held:
            self.is_held = False
            self.core.kept.discard(self)
            self._stop()

    def _leave_block(self) -> None:
        self.core.blocks -= self._in_block
        self._in_block = False
