"""The blocking lock."""

import functools
import inspect
import threading
from collections.abc import Callable
from typing import ParamSpec, TypeVar

from evermind._blocking.engine import Engine
from evermind._blocking.runner import Runner
from evermind._core.core import Core
from evermind._core.grant import Grant
from evermind._core.holds import Holds, Take, calling_block, refuse_reentry, wait_of
from evermind._errors import ClientClosed, LockLost, LockNotAcquired
from evermind._options import Terms
from evermind._records import Lease
from evermind._time import Duration, millis

P = ParamSpec("P")
T = TypeVar("T")


class HeldLock(Lease):
    """A lock that is held, and renewed in the background until it is released or lost."""

    def __init__(self, lock: "Lock", runner: Runner, grant: Grant) -> None:
        """@private"""  # noqa: D415
        super().__init__(grant.keys, grant.uuid, grant.granted.token, grant.granted.fence_from, 0)
        # The grant refers to this object, which keeps the client from being collected.
        self._engine = lock._engine
        self._on_lost = lock._on_lost
        self._runner = runner
        self._grant = grant
        self._events: dict[bool, threading.Event] = {}
        grant.on_lost = self._report

    @property
    def lost(self) -> threading.Event:
        """An event that is set when the lock may be lost. Work must stop then.

        It is set at the deadline without any network, when the cluster reports that the grant has
        ended, and when the client is closed. In the child of a fork it is always set.
        """
        # Created on first use. A child needs its own, because a fork may leave the event locked.
        is_inherited = self._grant.core.is_inherited
        event = self._events.get(is_inherited)
        event = event or self._events.setdefault(is_inherited, threading.Event())
        if is_inherited or self._grant.error:
            event.set()
        return event

    def remaining(self) -> float:
        """Return the seconds for which the lock is certain to be held, or 0. Needs no network."""
        return self._grant.remaining()

    def check(self) -> None:
        """Raise `LockLost` unless the lock is still held. Reads the clock, not the network."""
        if not self._grant.remaining():
            raise self._grant.loss()

    def release(self, after: Duration = 0) -> None:
        """Release the lock, from any thread. A second call sends nothing.

        Takes at most 2 s. If no node confirms the release, the lock expires with its lease.

        Args:
            after: The time for which the lock stays closed to everyone, so that a short job does
                not run twice. It ends early with the remaining lease. The call does not wait.

        Raises:
            LockLost: The lock was lost before its release.
        """
        after_ms = millis("after", after, 0)
        self._grant.is_returned = True
        try:
            self._runner.complete(self._grant.release, after_ms)
        except ClientClosed:
            if self._grant.error or not self._grant.is_released:
                raise self._grant.loss() from None

    def _report(self, error: LockLost) -> None:
        self.lost.set()
        if self._on_lost:
            self._runner.call_back(functools.partial(self._on_lost, error))


class Lock:
    """A lock with its options: a context manager, a decorator, or `acquire` and `release`.

    `with lock as held:` waits for the option `wait`, and then raises `LockNotAcquired`. At its end
    it releases the lock, and raises `LockLost` if the lock was lost meanwhile, unless the block
    has raised an exception of its own.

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
        """Acquire the lock. Return `False` if it is still held by others after the wait.

        An exception during the wait, such as `KeyboardInterrupt`, leaves the queue.

        Args:
            blocking: `False` does not wait.
            timeout: The longest wait. Default: the option `wait` if it was given, else no limit.

        Raises:
            EvermindError: The cluster refused the call, or was unavailable for 30 s.
        """
        try:
            self._acquire(wait_of(self._terms, blocking, timeout), block=None)
        except LockNotAcquired as error:
            if error.code == "evicted":
                raise
            return False
        return True

    def release(self, after: Duration = 0) -> None:
        """Release the calling thread's grant, as `HeldLock.release` does."""
        self.held.release(after)

    def __enter__(self) -> HeldLock:
        return self._acquire(self._terms.wait, calling_block())

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        try:
            self._holds.leave_block(threading.get_ident(), calling_block()).release()
        except LockLost:
            if kind is None:
                raise

    def __call__(self, function: Callable[P, T]) -> Callable[P, T]:
        """Decorate a function, so that each call runs in `with self`."""
        lazy = inspect.iscoroutinefunction, inspect.isgeneratorfunction, inspect.isasyncgenfunction
        if any(test(function) for test in lazy):
            raise TypeError("its body would run after the release: use `with`, or evermind.aio")

        @functools.wraps(function)
        def locked(*args: P.args, **kwargs: P.kwargs) -> T:
            with self:
                return finished(function(*args, **kwargs))

        return locked

    def _acquire(self, wait: float, block: int | None) -> HeldLock:
        runner, core = self._engine.started()
        refuse_reentry(core, self._terms)
        held = runner.call(self._hold, runner, core, wait, block is not None, undo=_discard)
        self._holds.add(threading.get_ident(), block, held._grant, held)
        return held

    async def _hold(self, runner: Runner, core: Core, wait: float, in_block: bool) -> HeldLock:
        return HeldLock(self, runner, await self._take(core, self._terms, wait, in_block))


def finished(result: T) -> T:
    """Return a decorated function's result. Another decorator may have hidden an `async def`."""
    if inspect.iscoroutine(result):
        result.close()
        raise TypeError("the returned coroutine would run after the release: use evermind.aio")
    return result


def _discard(held: HeldLock) -> None:
    held._grant.discard()
