"""The limit on acquires that wait at a node."""

import asyncio
import sys

_SLOTS_MAX = 1000


class WaitSlots:
    """A first-come semaphore that leaves file descriptors for renewals and for the application."""

    def __init__(self) -> None:
        self._free = _SLOTS_MAX
        if sys.platform != "win32":
            import resource

            files, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
            if files != resource.RLIM_INFINITY:
                # A wait has up to two connections, so waits take at most half of the descriptors.
                self._free = min(_SLOTS_MAX, files // 4)
        self._queue: dict[asyncio.Future[None], None] = {}

    def take(self) -> "asyncio.Future[None] | None":
        """Take a slot and return `None`, or return a future that is done when it has a slot."""
        if self._free:
            self._free -= 1
            return None
        claim = asyncio.get_running_loop().create_future()
        self._queue[claim] = None
        return claim

    def leave(self, claim: "asyncio.Future[None] | None") -> None:
        """Give up the result of `take`."""
        if claim and not claim.done():
            del self._queue[claim]
        elif self._queue:
            successor = next(iter(self._queue))
            del self._queue[successor]
            successor.set_result(None)
        else:
            self._free += 1
