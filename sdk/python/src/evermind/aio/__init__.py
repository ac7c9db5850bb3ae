"""The client for asyncio. Its errors and values are in `evermind`."""

from evermind.aio._client import Client, create_api_key
from evermind.aio._lock import HeldLock, Lock
from evermind.aio._session import Session

__all__ = ["Client", "HeldLock", "Lock", "Session", "create_api_key"]
