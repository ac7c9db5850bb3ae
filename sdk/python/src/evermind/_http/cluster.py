"""The choice of an endpoint, and the identity of the cluster (docs/reference/clients.md)."""

import random
import re

from evermind._config import Config
from evermind._http.connection import Cancel, Done, Response
from evermind._http.endpoint import Endpoint

_IDENTITY = re.compile(rb"(\w{1,64})/(\d{1,20})")


class Cluster:
    """The endpoints in round-robin order.

    A *turn* is a counter whose value modulo the number of endpoints selects one. Higher turns are
    more recent, so a slow call cannot move the client back to a node that it has left.
    """

    def __init__(self, config: Config, api_key: str | None) -> None:
        self.endpoints = [Endpoint(url, config.tls) for url in config.urls]
        # Clients with the same list must not all use its first node.
        self.turn = random.SystemRandom().randrange(len(self.endpoints))
        self.api_key = api_key or ""
        self._headers = [("Authorization", f"Bearer {api_key}")] if api_key else []
        self._id = ""

    def endpoint(self, turn: int) -> Endpoint:
        """Return the endpoint of a turn."""
        return self.endpoints[turn % len(self.endpoints)]

    def stay(self, turn: int) -> None:
        """Make later calls use an endpoint that has answered."""
        self.turn = max(self.turn, turn)

    def leave(self, turn: int) -> None:
        """Move later calls past an endpoint that has failed."""
        if self.turn == turn:
            self.turn += 1

    def send(
        self,
        endpoint: Endpoint,
        method: str,
        path: str,
        headers: list[tuple[str, str]],
        body: str,
        done: Done,
        fresh: bool = False,
    ) -> Cancel:
        """Send a request that names the known cluster, and discard responses of other clusters."""
        headers += self._headers
        if body:
            headers.append(("Content-Type", "application/json"))
        if self._id:
            headers.append(("Evermind-Cluster", self._id))

        def checked(outcome: Response | Exception) -> None:
            if isinstance(outcome, Response) and not self._accepts(outcome):
                outcome = ConnectionError("the response is from another cluster")
            done(outcome)

        return endpoint.send(method, path, headers, body.encode(), checked, fresh)

    def _accepts(self, response: Response) -> bool:
        identity = _IDENTITY.fullmatch(response.headers.get(b"evermind-cluster", b""))
        if not identity:
            return True
        name = identity[1].decode()
        # All ids have the same length, so only a whole id can match.
        ancestors = response.headers.get(b"evermind-ancestors", b"")
        if self._id not in ("", name) and self._id.encode() not in ancestors:
            return response.status == 421
        if response.status != 401 and (self._id or int(identity[2])):
            self._id = name
        return True
