"""The description of a call."""

import json
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from evermind._errors import EvermindError
from evermind._http.operations import ClientId

encode = json.JSONEncoder(separators=(",", ":"), allow_nan=False).encode
"""Returns JSON in ASCII, so its length is its size in bytes."""


@dataclass(slots=True, repr=False)
class Request:
    """An API request with its time limits, in seconds."""

    path: str
    body: dict[str, Any] | None = None
    method: str = "POST"
    window: float = 0
    """The longest wait for a lock or an event."""
    window_max: float = 0
    """For an acquire: the longest window that the server allows. A longer wait is renewed."""
    grace: float = 12
    """The time for the response after the window: the server's 10 s, and 2 s for the network."""
    hedge: float | None = None
    """The time without a response until the next node is asked too. Default: 1, if there is one."""
    timeout: float | None = None
    """The limit of the whole call. Only calls with a limit run while the client is closing."""
    once: bool = False
    """True to never repeat a request that may have taken effect."""
    alone: bool = False
    """True to never use a batch, so that a cancellation closes the connection."""
    client: ClientId | None = None
    """The client id to use. The call stores the id that it has used."""
    on_late: Callable[[], object] | None = None
    """Called if an attempt succeeds in its batch after it was given up."""
    trouble: EvermindError | None = None
    """The call stores its last failure here."""
