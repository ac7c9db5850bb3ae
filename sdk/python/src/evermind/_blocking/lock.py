"""The blocking lock."""

import functools
import inspect
import threading
import weakref
from collections.abc import Callable
from typing import Any

from evermind._blocking.engine import Engine
from evermind._blocking.runtime import Reentered, ThreadRuntime
from evermind._blocking.waiting import PolledEvent
from evermind._core import plain
from evermind._core.acquire import Acquire
from evermind._core.grant import Grant
from evermind._core.holds import (
    Holds,
    Take,
    calling_block,
    check_refusal,
    refuse_placeholders,
    refuse_reentry,
    wait_of,
)
from evermind._errors import EvermindError, LockLost, LockNotAcquired
from evermind._misuse import BlockingOnly, finished
from evermind._options import Terms
from evermind._outcome import Outcome, block_outcome, release_fields
from evermind._records import Lease
from evermind._time import Duration


class HeldLock(Lease):
    """A lock that is held, and renewed in the background until it is released or lost."""

    def __init__(self, runtime: ThreadRuntime, grant: Grant) -> None:
        """@private"""  # noqa: D415
        super().__init__(grant.names, grant.uuid, grant.granted.token, grant.granted.fence_from, 0)
        self._runtime = runtime
        self._grant = grant
        self._lost: PolledEvent | None = None
        grant.handle = weakref.ref(self)

    @property
    def lost(self) -> threading.Event:
        """An event that is set when the lock may be lost. Work must stop then.

        It is set at the deadline without any network, when the cluster reports that the grant has
        ended, and when the client is closed. In the child of a fork it is always set.
        """
        if not self._lost:
            event = self._lost = PolledEvent(self._grant.is_lost)
            self._grant.signals.append(event.set)
        return self._lost

    def remaining(self) -> float:
        """Return the seconds for which the lock is certain to be held, or 0. Needs no network."""
        return self._grant.remaining()

    def check(self) -> None:
        """Raise `LockLost` unless the lock is still held. Reads the clock, not the network."""
        if not self._grant.remaining():
            raise self._grant.loss()

    def release(
        self, after: Duration = 0, *, outcome: Outcome | None = None, message: str | None = None
    ) -> None:
        """Release the lock, from any thread. A second call sends nothing.

        Takes at most the client's `timeout`. An unconfirmed release is logged as a warning, and is
        repeated in the background until the lease has ended, unless the lock was adopted. With the
        option `keep`, the call only ends the stage, and takes no `after`. The call repeats the
        release or the end of a stage beyond `timeout`: until the stage's deadline, for up to 60 s.

        Args:
            after: The time for which the lock stays closed to everyone, so that a short job does
                not run twice. It ends early with `max_hold` or the session. More than 24 hours
                needs an exclusive lock without a session, and the permission `long_lease`.
            outcome: `"success"` or `"failure"`, for the lock's history.
            message: A text for the history, which needs an `outcome`. It is cut to 256 bytes.

        Raises:
            LockLost: The lock was lost before its release.
            EvermindError: The cluster refuses `after`. The lock then stays held until its lease or
                session ends.
        """
        fields = release_fields(after, outcome, message)
        if "after" in fields and self._grant.keep:
            raise ValueError("keep=True sends no release: pass after to client.release")
        self._release(fields, is_scoped=False)

    def _release(self, fields: dict[str, Any], is_scoped: bool) -> None:
        grant = self._grant
        refusal = None
        try:
            grant.is_returned = True
            traceparent = grant.core.config.telemetry.traceparent()
            refusal = self._runtime.call(grant.release(fields, is_scoped), traceparent)
        except EvermindError:
            # The client has stopped, or belongs to the parent process.
            if not grant.is_released:
                raise grant.loss() from None
        except BaseException as error:
            self._runtime.post(functools.partial(grant.discard, fields))
            if not isinstance(error, Reentered):
                raise
        if grant.error:
            raise grant.error
        if refusal:
            raise refusal


class Lock(BlockingOnly):
    """A lock with its options: a context manager, a decorator, or `acquire` and `release`.

    `with lock as held:` waits for the option `wait`, and then raises `LockNotAcquired`. At its end
    it releases the lock, and raises `LockLost` if the lock was lost meanwhile, unless the block
    has raised an exception of its own. The lock's history records whether the block has raised,
    and the name of the exception's class.

    Threads may share the object: each acquires a grant of its own. The lock is not re-entrant, so
    an acquire within its own block raises `InvalidRequest` instead of waiting.
    """

    def __init__(
        self,
        engine: Engine,
        take: Take,
        terms: Terms,
        on_lost: Callable[[LockLost], object] | None,
    ) -> None:
        """@private"""  # noqa: D415
        if on_lost is not None and not callable(on_lost):
            raise TypeError(f"on_lost must be callable, not {type(on_lost).__name__}")
        self._engine = engine
        self._take = take
        self._terms = terms
        self._on_lost = on_lost
        self._holds: Holds[HeldLock] = Holds()

    @property
    def held(self) -> HeldLock:
        """The calling thread's grant. Raises `RuntimeError` if the thread has none."""
        return self._holds.newest(threading.get_ident())

    def acquire(self, blocking: bool = True, timeout: Duration | None = None) -> bool:
        """Acquire the lock. Return `False` if it is still held or frozen after the wait.

        An exception during the wait, such as `KeyboardInterrupt`, leaves the queue.

        Args:
            blocking: `False` does not wait.
            timeout: The longest wait. Default: the option `wait` if it was given, else no limit.

        Raises:
            EvermindError: The cluster refused the call, or was unavailable for the whole wait.
        """
        self._holds.note_acquire(threading.get_ident())
        try:
            self._acquire(wait_of(self._terms, blocking, timeout), block=None)
        except LockNotAcquired as error:
            check_refusal(error)
            return False
        return True

    def release(
        self, after: Duration = 0, *, outcome: Outcome | None = None, message: str | None = None
    ) -> None:
        """Release the calling thread's grant, as `HeldLock.release` does.

        If the object has only one grant, which is from `acquire`, another thread may release it,
        unless that thread has itself called `acquire` on the object.

        Raises:
            RuntimeError: There is no such grant.
        """
        held = self._holds.to_release(threading.get_ident())
        held.release(after, outcome=outcome, message=message)

    def locked(self) -> bool:
        """Ask the cluster whether any of the keys is held, or every member of a pool.

        Needs the permission `read`.
        """
        return self._engine.call(plain.is_locked, self._terms)

    def owned(self) -> bool:
        """Return `True` if the calling thread holds the lock through this object. Sends nothing."""
        return self._holds.is_owned(threading.get_ident())

    def __enter__(self) -> HeldLock:
        return self._acquire(self._terms.wait, calling_block())

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None = None, *_: object
    ) -> None:
        held = None
        try:
            held = self._holds.of_block(threading.get_ident(), calling_block())
            held._release(block_outcome(error), is_scoped=True)
        except EvermindError:
            if kind is None:
                raise
        except BaseException:
            # A signal handler may have raised before the release has begun.
            held = held or self._holds.of_block(threading.get_ident(), calling_block())
            held._runtime.post(held._grant.discard)
            raise
        finally:
            self._holds.forget(held)

    def __call__[**P, T](self, function: Callable[P, T]) -> Callable[P, T]:
        """Decorate a function, so that each call runs in `with self`."""
        lazy = inspect.iscoroutinefunction, inspect.isgeneratorfunction, inspect.isasyncgenfunction
        if any(test(function) for test in lazy):
            raise TypeError("its body would run after the release: use `with`, or evermind.aio")
        refuse_placeholders(self._terms, function)

        @functools.wraps(function)
        def locked(*args: P.args, **kwargs: P.kwargs) -> T:
            with self:
                return finished(function(*args, **kwargs))

        return locked

    def _acquire(self, wait: float | None, block: int | None) -> HeldLock:
        runtime, core = self._engine.started()
        caller = threading.get_ident()
        refuse_reentry(core, self._terms, caller)
        call, held = Acquire(core, self._terms, wait), None
        call.in_block, call.on_lost = block is not None, self._on_lost
        try:
            grant = runtime.call(self._take(call), core.config.telemetry.traceparent())
            call.succeed()
            # The hook, or other work of the process, may have outlasted the grant.
            if not grant.remaining():
                raise grant.loss()
            held = HeldLock(runtime, grant)
            self._holds.add(caller, block, grant, held)
        except BaseException as error:
            call.fail(error)
            self._holds.forget(held)
            raise
        return held
