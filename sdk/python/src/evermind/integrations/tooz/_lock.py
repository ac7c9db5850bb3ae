"""The lock of the tooz driver."""

import contextlib
import hashlib
import math
import threading
import urllib.parse
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

import tooz
from tooz import coordination, locking, utils

import evermind
from evermind._errors import GRANT_ENDED
from evermind._outcome import block_outcome

# Half of the server's 512 bytes, so that the key of a name does not depend on the prefix.
_KEY_BYTES_MAX = 256


class _Hold(NamedTuple):
    held: evermind.HeldLock
    thread: threading.Thread
    shared: bool


class EvermindLock(locking.Lock):
    """A tooz lock, exclusive or shared. Threads may share it, and release it for each other.

    While the cluster is unavailable, a call retries for its wait plus `timeout`, and then raises
    `ToozConnectionError`. Other failures raise `ToozError`. The lock's history records whether a
    `with` block has raised, and the name of the exception's class.
    """

    def __init__(
        self, name: bytes, client: Callable[[], evermind.Client], lease: float | None
    ) -> None:
        super().__init__(name)
        self._client = client
        self._lease = lease
        self._key = _key(utils.to_binary(name, "utf-8"))
        self._mutex = threading.Lock()
        self._holds: list[_Hold] = []  # One for each acquire, oldest first.

    def acquire(
        self, blocking: bool | float = True, shared: bool = False, timeout: float | None = None
    ) -> bool:
        """Acquire the lock. Return `False` if it is still held or frozen after the wait.

        `blocking` is a bool, or the seconds to wait. If it is true, the wait is `timeout` seconds,
        or unlimited. Only a shared lock is re-entrant.
        """
        blocking, timeout = utils.convert_blocking(blocking, timeout)
        wait = 0 if not blocking else math.inf if timeout is None else max(timeout, 0)
        thread = threading.current_thread()
        with self._mutex:
            own = self._newest()
            # A second request would queue behind a writer, which waits for the first one.
            if shared and own and own.thread is thread and own.shared and own.held.remaining():
                self._holds.append(own)
                return True
        with tooz_errors():
            lock = self._client().lock(self._key, lease=self._lease, wait=wait, shared=shared)
            if not lock.acquire():
                return False
        with self._mutex:
            self._holds.append(_Hold(lock.held, thread, shared))
        return True

    def release(self) -> bool:
        """Release the lock. Return `False` if it was not held, or was lost or broken.

        Takes at most `timeout`. If no node responds, the release continues in the background.
        """
        return self._release({})

    def _release(self, outcome: dict[str, Any]) -> bool:
        with self._mutex:
            hold = self._newest()
            if hold is None:
                return False
            self._holds.remove(hold)
            if hold in self._holds:
                return hold.held.remaining() > 0
        if outcome == block_outcome(None) and not hold.held.remaining():
            outcome = block_outcome(hold.held._grant.loss())
        with tooz_errors():
            try:
                hold.held._release(outcome, is_scoped=False)
            except evermind.LockLost:
                return False
        return True

    def break_(self) -> bool:
        """Force-release the holders (the oldest 100). Return `False` if there were none.

        The lock is free at once, as tooz requires, although its holders may still be working.
        The API key needs the permissions `read` and `force`.
        """
        is_broken = False
        with tooz_errors():
            info = self._client().get(self._key)
            for holder in info.holders if info else ():
                try:
                    self._client().force_release(
                        self._key, holder.fencing_token, reason="tooz break_()", immediate=True
                    )
                    is_broken = True
                except evermind.EvermindError as error:
                    if error.code not in ("lock_not_found", "token_mismatch"):
                        raise
        return is_broken

    def is_still_owner(self) -> bool:
        """Ask the cluster whether the lock is still held. Detects `break_` at once."""
        held = self._held()
        if held is None:
            return False
        with tooz_errors():
            try:
                # Unlike a read, an extend finds any reader, and needs no further permission.
                self._client().extend(self._key, held.uuid, 0.001)
            except GRANT_ENDED:
                return False
        return held.remaining() > 0

    def heartbeat(self) -> bool:
        """Return `acquired`. The lock renews itself, whether or not this is called."""
        return self.acquired

    @property
    def acquired(self) -> bool:
        """True if the lock is held and no loss was detected. Sends no request."""
        return self._held() is not None

    @property
    def fencing_token(self) -> int | None:
        """The token to send with each write to the protected resource, or None if not held."""
        held = self._held()
        return held.fencing_token if held else None

    def __enter__(
        self, blocking: bool = True, shared: bool = False, timeout: int | None = None
    ) -> EvermindLock:
        # The base class decodes the name for its message, which fails unless it is UTF-8.
        if not self.acquire(blocking, shared, timeout):
            raise coordination.LockAcquireFailed(f"the lock {self._key} is held or frozen")
        if held := self._held():
            held._runtime.post(held._grant.begin_block)
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        self._release(block_outcome(error))

    def _newest(self) -> _Hold | None:
        # A thread that has lost its grant must not act on a grant that another thread got since.
        own = [hold for hold in self._holds if hold.thread is threading.current_thread()]
        return next(reversed(own or self._holds), None)

    def _held(self) -> evermind.HeldLock | None:
        with self._mutex:
            hold = self._newest()
        return hold.held if hold and hold.held.remaining() else None


@contextlib.contextmanager
def tooz_errors() -> Iterator[None]:
    """Raise the client's errors as the errors that callers of tooz catch."""
    try:
        yield
    except (evermind.Unavailable, evermind.OutcomeUnknown) as error:
        raise coordination.ToozConnectionError(str(error), error) from error
    except evermind.EvermindError as error:
        raise tooz.ToozError(str(error), error) from error


def _key(name: bytes) -> str:
    # Changing this mapping would let two versions of the driver hold the same lock.
    key = urllib.parse.quote(name, safe="/:")
    if len(key) <= _KEY_BYTES_MAX:
        return key
    # No short name has this key, because `quote` puts hexadecimal digits after each "%".
    return f"%sha256:{hashlib.sha256(name).hexdigest()}"
