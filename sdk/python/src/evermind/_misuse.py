"""Errors for the wrong kind of `with` or function. Type checkers still object to such a `with`."""

import contextlib
import inspect
from collections.abc import AsyncGenerator, Generator
from typing import TYPE_CHECKING, NoReturn

_GENERATORS = (Generator, AsyncGenerator, contextlib._GeneratorContextManagerBase)


def finished[T](result: T) -> T:
    """Return a decorated function's result, or raise if its work has yet to run.

    Another decorator may have hidden an `async def` or a `yield`.
    """
    if inspect.iscoroutine(result):
        result.close()
        raise TypeError(
            "the returned coroutine would run after the release; hint: await it, with evermind.aio"
        )
    if isinstance(result, _GENERATORS):
        raise TypeError(
            "the returned generator would run after the release; "
            "hint: return a list, or take the lock inside the generator"
        )
    return result


class BlockingOnly:
    """A context manager that explains why it refuses `async with`."""

    if not TYPE_CHECKING:

        def __aenter__(self) -> NoReturn:
            raise TypeError(
                "`async with` needs the client for asyncio; "
                "hint: use evermind.aio.Client instead of evermind.Client, or use `with`"
            )

        # The interpreter looks both methods up before it calls either.
        __aexit__ = __aenter__


class AsyncOnly:
    """An asynchronous context manager that explains why it refuses `with`."""

    if not TYPE_CHECKING:

        def __enter__(self) -> NoReturn:
            raise TypeError(
                "`with` needs the blocking client; "
                "hint: use evermind.Client instead of evermind.aio.Client, or use `async with`"
            )

        __exit__ = __enter__
