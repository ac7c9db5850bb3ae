"""Errors for the wrong kind of `with`. Type checkers do not see them, and so still object."""

from typing import TYPE_CHECKING, NoReturn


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
