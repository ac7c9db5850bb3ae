"""Run a task once at a time, whichever scheduler starts it: Celery, cron or another."""

import contextlib
import functools
import inspect
import logging
import re
import string
import sys
from annotationlib import Format
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, Protocol, overload

import evermind
from evermind import aio
from evermind._misuse import finished
from evermind._time import LEASE_MAX, Duration, seconds
from evermind.integrations._run import Run

__all__ = ["skip_if_locked"]

_log = logging.getLogger("evermind")


class _Decorator(Protocol):
    def __call__[**P, R](self, task: Callable[P, R], /) -> Callable[P, R | None]: ...


class _AsyncDecorator(Protocol):
    def __call__[**P, R](
        self, task: Callable[P, Awaitable[R]], /
    ) -> Callable[P, Coroutine[Any, Any, R | None]]: ...


@overload
def skip_if_locked(
    client: evermind.Client, key: str, *, min_hold: Duration = 0, lease: Duration | None = None
) -> _Decorator: ...
@overload
def skip_if_locked(
    client: aio.Client, key: str, *, min_hold: Duration = 0, lease: Duration | None = None
) -> _AsyncDecorator: ...
def skip_if_locked(
    client: evermind.Client | aio.Client,
    key: str,
    *,
    min_hold: Duration = 0,
    lease: Duration | None = None,
) -> Any:
    """Decorate a function so that it runs under a lock, and is skipped while the lock is held.

    A skipped call returns `None` at once, and is logged at INFO. If the lock is frozen or cannot
    be requested, the call raises an `EvermindError` and does not run. If the lock is lost, the call
    raises `LockLost`: an async function is cancelled, and any other runs to its end first. The
    lock's history records whether each run has succeeded.

    The retry of a Celery task is never skipped. It waits for up to `lease` or `min_hold`, whichever
    is longer, plus 30 s, and then raises `LockNotAcquired`. A redelivery that finds the lock of its
    earlier delivery waits for that outcome, and runs unless it is a success. The redelivery needs
    the permission `read`.

    Args:
        client: An `evermind.aio.Client` for an async function, otherwise an `evermind.Client`.
        key: The lock's key, as a format string over the function's parameters: `"sync/{user_id}"`.
            An argument must format the same in every process, as strings and numbers do.
        min_hold: Keep the lock for this many seconds after the start, even if the function
            returns or raises earlier, or the process dies. The call does not wait for that. It
            stops a machine whose clock is late from running a short job again. At most 366 days;
            more than 24 hours needs the permission `long_lease`, or the call raises after the
            function has run.
        lease: The seconds for which the lock stays held if the process dies after `min_hold`.
            The default is 30. It does not limit the run time.
    """
    hold = seconds("min_hold", min_hold, most=LEASE_MAX)
    if lease is not None:
        lease = seconds("lease", lease, 0.001, LEASE_MAX)

    def decorate(task: Callable[..., Any]) -> Callable[..., Any]:
        if inspect.isgeneratorfunction(task) or inspect.isasyncgenfunction(task):
            raise TypeError("a generator would run after the release: use a plain function")
        key_of = _formatter(key, inspect.signature(task, annotation_format=Format.FORWARDREF))
        is_async = inspect.iscoroutinefunction(task)

        if isinstance(client, evermind.Client) and not is_async:

            @functools.wraps(task)
            def run(*args: Any, **kwargs: Any) -> Any:
                name = key_of(*args, **kwargs)
                with Run(_celery_request(task)) as this_run:
                    try:
                        this_run.acquire(client, name, lease, hold)
                    except evermind.EvermindError as error:
                        if this_run.is_repeat:
                            raise
                        _skip_or_raise(error)
                        return None
                    return finished(task(*args, **kwargs))

            return run

        if isinstance(client, aio.Client) and is_async:

            @functools.wraps(task)
            async def run_async(*args: Any, **kwargs: Any) -> Any:
                name = key_of(*args, **kwargs)
                async with contextlib.AsyncExitStack() as stack:
                    try:
                        lock = client.lock(name, lease=lease, wait=0, min_hold=hold)
                        await stack.enter_async_context(lock)
                    except evermind.EvermindError as error:
                        _skip_or_raise(error)
                        return None
                    return finished(await task(*args, **kwargs))

            return run_async

        raise TypeError(
            "an async function needs an evermind.aio.Client, and any other an evermind.Client"
        )

    return decorate


def _celery_request(function: Callable[..., Any]) -> Any:
    """Return the current request of Celery, if the function is the body of its task."""
    task = getattr(sys.modules.get("celery"), "current_task", None)
    return task.request if task and inspect.unwrap(task.run) is inspect.unwrap(function) else None


def _skip_or_raise(error: evermind.EvermindError) -> None:
    # Under a freeze, no other process does the work.
    is_held = isinstance(error, evermind.LockNotAcquired) and not error.freeze
    # A run that the task itself has called is `reentrant`.
    if not is_held and error.code != "reentrant":
        raise error
    _log.info("skipped a run: %s", error)


def _formatter(key: str, signature: inspect.Signature) -> Callable[..., str]:
    if not isinstance(key, str) or not key:
        raise TypeError('key must be a non-empty str, such as "report" or "sync/{user_id}"')
    for _, field, _, _ in string.Formatter().parse(key):
        if field is not None and re.split(r"[.\[]", field)[0] not in signature.parameters:
            raise ValueError(f"the key has {{{field}}}, but the parameters are {signature}")

    def key_of(*args: Any, **kwargs: Any) -> str:
        # Binding gives f(1), f(x=1) and a default of 1 the same key.
        bound = signature.bind(*args, **kwargs)
        bound.apply_defaults()
        return key.format_map(bound.arguments)

    return key_of
