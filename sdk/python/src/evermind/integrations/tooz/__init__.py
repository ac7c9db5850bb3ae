"""A tooz driver for locks. Install the extra `tooz`, and use an `evermind://` URL."""

from evermind.integrations.tooz._driver import EvermindDriver
from evermind.integrations.tooz._lock import EvermindLock

__all__ = ["EvermindDriver", "EvermindLock"]
