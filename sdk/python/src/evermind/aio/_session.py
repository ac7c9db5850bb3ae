"""The session for asyncio."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import TYPE_CHECKING

from evermind._core.core import Core
from evermind._core.session import KeptSession
from evermind._options import Keys, LockOptions, session_terms
from evermind.aio._lock import Lock

if TYPE_CHECKING:
    from typing_extensions import Unpack


class Session:
    """Keeps many locks alive with one request. As a context manager, it closes at the end."""

    def __init__(self, core: Callable[[], Core], kept: KeptSession) -> None:
        """@private"""  # noqa: D415
        self.name: str = kept.name
        """The public name, such as `ses_7`, under which `evermind session list` shows it."""
        self.lost: asyncio.Event = asyncio.Event()
        """An event that is set when the session is closed or may have expired."""
        self._core = core
        self._kept = kept
        kept.on_lost = self.lost.set
        if kept.error:
            self.lost.set()

    def remaining(self) -> float:
        """Return the seconds for which the session is certain to last, or 0."""
        return self._kept.remaining()

    def lock(self, key: Keys, **options: Unpack[LockOptions]) -> Lock:
        """Create a lock of this session, like `Client.lock` but without `lease`.

        It is lost when the session ends, at its `max_hold`, and when a keep-alive reports a forced
        release, up to a third of the `ttl` later. A failed release is repeated in the background.
        """
        terms = session_terms(self._kept.core.prefix, key, options)
        return Lock(self._core, self._kept.take, terms)

    async def aclose(self) -> None:
        """Close the session, which releases all its locks. Takes at most 2 s, and never fails."""
        if not self._kept.core.is_inherited:
            self._kept.core.check_loop()
            await self._kept.close()

    async def __aenter__(self) -> Session:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()
