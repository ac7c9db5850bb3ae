"""The lock for asyncio."""

import asyncio
import functools
import inspect
import weakref
from collections.abc import Callable, Coroutine
from typing import Any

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
from evermind._errors import EvermindError, LockNotAcquired
from evermind._misuse import AsyncOnly, finished
from evermind._options import Terms
from evermind._outcome import Outcome, block_outcome, release_fields
from evermind._records import Lease
from evermind._time import Duration
from evermind.aio._engine import Engine
from evermind.aio._runtime import LoopRuntime


class HeldLock(Lease):
    """A lock that is held, and renewed on the event loop until it is released or lost."""

    def __init__(self, runtime: LoopRuntime, grant: Grant, block: asyncio.Task[Any] | None) -> None:
        """@private"""  # noqa: D415
        super().__init__(grant.names, grant.uuid, grant.granted.token, grant.granted.fence_from, 0)
        self.lost: asyncio.Event = asyncio.Event()
        """An event that is set when the lock may be lost. Work must stop then.

        It is set at the deadline without any network, when the cluster reports that the grant has
        ended, and when the client is closed.
        """
        self._runtime = runtime
        self._grant = grant
        self._block = block
        self._has_cancelled = False
        self._cancelling = block.cancelling() if block else 0
        grant.handle = weakref.ref(self)
        grant.signals.append(self.lost.set)
        if block:
            grant.signals.append(functools.partial(HeldLock._report, weakref.ref(self), block))

    def remaining(self) -> float:
        """Return the seconds for which the lock is certain to be held, or 0. Needs no network."""
        return self._grant.remaining()

    def check(self) -> None:
        """Raise `LockLost` unless the lock is still held, for example after blocking code."""
        if not self._grant.remaining():
            raise self._grant.loss()

    async def release(
        self, after: Duration = 0, *, outcome: Outcome | None = None, message: str | None = None
    ) -> None:
        """Release the lock, from any task or event loop. A second call sends nothing.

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
        await self._release(fields, is_scoped=False)

    async def _release(self, fields: dict[str, Any], is_scoped: bool) -> None:
        grant = self._grant
        refusal = None
        grant.is_returned = True
        if not self._has_cancelled:
            self._block = None
        try:
            traceparent = grant.core.config.telemetry.traceparent()
            refusal = await self._runtime.call(grant.release(fields, is_scoped), traceparent)
        except BaseException as error:
            self._runtime.post(functools.partial(grant.discard, fields))
            if not isinstance(error, EvermindError):
                raise
            # The client or its loop has stopped, or belongs to the parent process.
            if not grant.is_released:
                raise grant.loss(error) from None
        # The loop may end with the last block of a closed client, whose sockets are still open.
        is_last = is_scoped and grant.core.is_closed and not grant.core.has_block()
        if is_last and self._runtime.loop is asyncio.get_running_loop():
            await self._runtime.stopped()
        if grant.error:
            raise grant.error
        if refusal:
            raise refusal

    @staticmethod
    def _report(reference: weakref.ref[HeldLock], block: asyncio.Task[Any]) -> None:
        # The grant keeps the block's task alive, but not this object, whose end it must notice.
        if not (held := reference()):
            return
        if block is asyncio.current_task():
            # Cancelling the running task would hit an `await` that may lie beyond the block.
            held._runtime.loop.call_soon(held._cancel_block)
        else:
            held._cancel_block()

    def _cancel_block(self) -> None:
        if self._block:
            self._has_cancelled = self._block.cancel()

    def _leave_block(self) -> bool:
        """Return `True` if only the loss of the lock has cancelled the block."""
        block, self._block = self._block, None
        if not (block and self._has_cancelled):
            return False
        return block.uncancel() <= self._cancelling


class Lock(AsyncOnly):
    """A lock with its options: a context manager, a decorator, or `acquire` and `release`.

    `async with lock as held:` waits for the option `wait`, and then raises `LockNotAcquired`. If
    the lock is lost, the block is cancelled, as with `asyncio.timeout`, and raises `LockLost`,
    unless it has raised an exception of its own. A cancelled acquire leaves the queue. If an
    async generator yields within the block, the cancellation hits its consumer instead. The lock's
    history records whether the block has raised, and the name of the exception's class.

    Tasks may share the object: each acquires a grant of its own. The lock is not re-entrant, so an
    acquire within its own block raises `InvalidRequest`. A task that the block has started waits.
    """

    def __init__(self, engine: Engine, take: Take, terms: Terms) -> None:
        """@private"""  # noqa: D415
        self._engine = engine
        self._take = take
        self._terms = terms
        self._holds: Holds[HeldLock] = Holds()

    @property
    def held(self) -> HeldLock:
        """The calling task's grant. Raises `RuntimeError` if the task has none."""
        return self._holds.newest(asyncio.current_task())

    def acquire(
        self, blocking: bool = True, timeout: Duration | None = None
    ) -> Coroutine[Any, Any, bool]:
        """Acquire the lock. The result is `False` if it is still held or frozen after the wait.

        A loss does not cancel the task: watch `held.lost`.

        Args:
            blocking: `False` does not wait.
            timeout: The longest wait. Default: the option `wait` if it was given, else no limit.

        Raises:
            EvermindError: The cluster refused the call, or was unavailable for the whole wait.
        """
        # The grant belongs to the caller, even if `wait_for` runs the coroutine in another task.
        caller = asyncio.current_task()
        self._holds.note_acquire(caller)
        return self._try(caller, wait_of(self._terms, blocking, timeout))

    def release(
        self, after: Duration = 0, *, outcome: Outcome | None = None, message: str | None = None
    ) -> Coroutine[Any, Any, None]:
        """Release the calling task's grant, as `HeldLock.release` does.

        If the object has only one grant, which is from `acquire`, another task may release it,
        unless that task has itself called `acquire` on the object.

        Raises:
            RuntimeError: There is no such grant.
        """
        held = self._holds.to_release(asyncio.current_task())
        return held.release(after, outcome=outcome, message=message)

    async def locked(self) -> bool:
        """Ask the cluster whether any of the keys is held, or every member of a pool.

        Needs the permission `read`.
        """
        return await self._engine.call(plain.is_locked, self._terms)

    def owned(self) -> bool:
        """Return `True` if the calling task holds the lock through this object. Sends nothing."""
        return self._holds.is_owned(asyncio.current_task())

    async def __aenter__(self) -> HeldLock:
        return await self._acquire(asyncio.current_task(), self._terms.wait, calling_block())

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None = None, *_: object
    ) -> None:
        held = self._holds.of_block(asyncio.current_task(), calling_block())
        self._holds.forget(held)
        was_cancelled_by_loss = held._leave_block() and kind is asyncio.CancelledError
        try:
            await held._release(block_outcome(error), is_scoped=True)
        except EvermindError:
            if kind is None or was_cancelled_by_loss:
                raise

    def __call__[**P, T](
        self, function: Callable[P, Coroutine[Any, Any, T]]
    ) -> Callable[P, Coroutine[Any, Any, T]]:
        """Decorate a coroutine function, so that each call runs in `async with self`."""
        if not inspect.iscoroutinefunction(function):
            raise TypeError("this lock decorates `async def` functions: use evermind.Client")
        refuse_placeholders(self._terms, function)

        @functools.wraps(function)
        async def locked(*args: P.args, **kwargs: P.kwargs) -> T:
            async with self:
                result: T = finished(await function(*args, **kwargs))
            return result

        return locked

    async def _try(self, caller: asyncio.Task[Any] | None, wait: float) -> bool:
        try:
            await self._acquire(caller, wait, block=None)
        except LockNotAcquired as error:
            check_refusal(error)
            return False
        return True

    async def _acquire(
        self, caller: asyncio.Task[Any] | None, wait: float | None, block: int | None
    ) -> HeldLock:
        runtime, core = self._engine.started()
        refuse_reentry(core, self._terms, asyncio.current_task())
        call, held = Acquire(core, self._terms, wait), None
        call.in_block = block is not None
        try:
            grant = await runtime.call(self._take(call), core.config.telemetry.traceparent())
            call.succeed()
            # The hook, or other work of the process, may have outlasted the grant.
            if not grant.remaining():
                raise grant.loss()
            held = HeldLock(runtime, grant, None if block is None else caller)
            self._holds.add(caller, block, grant, held)
        except BaseException as error:
            call.fail(error)
            self._holds.forget(held)
            raise
        return held
