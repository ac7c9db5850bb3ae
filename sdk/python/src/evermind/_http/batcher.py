"""Batches: the attempts of one iteration of the event loop share a request."""

import asyncio
from typing import Any

from evermind._http.attempt import Attempt, parse
from evermind._http.cluster import Cluster
from evermind._http.connection import Response
from evermind._http.endpoint import Endpoint
from evermind._time import now

# The server's limits for one batch.
_OPERATIONS_MAX = 256
_BYTES_MAX = 65_536
# The bytes that an operation needs besides its body and its number.
_FRAMING = 100
# A batch never waits for a lock, so it has failed after this many seconds.
_STALLED_AFTER = 2.0
# The seconds for which an endpoint gets only single requests after a batch has failed.
_SINGLES_FOR = 10.0
# The most renewals and releases in progress that avoid batches. Each needs a connection, so after a
# node has failed, thousands of them would use up the descriptors and the time of their leases.
_SINGLES_MAX = 64
_OPERATIONS = {
    "/lock/acquire": "acquire",
    "/lock/extend": "extend",
    "/lock/release": "release",
    "/v1/sessions/keepalive": "keepAlive",
}


class Batcher:
    """Sends attempts, together if possible. Each still gets an outcome of its own.

    No attempt waits for a timer or for another response. A batch has one kind of operation, because
    it is answered with its slowest operation.
    """

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._loop = asyncio.get_running_loop()
        self._lanes: dict[tuple[Endpoint, str], list[Attempt]] = {}
        self._singles: list[Attempt] = []

    def send(self, attempt: Attempt) -> None:
        """Send an attempt now, or in the next iteration of the event loop."""
        kind = _OPERATIONS.get(attempt.request.path)
        avoids_batch = attempt.is_single or attempt.sent < attempt.endpoint.singles_until
        if not kind or (avoids_batch and (kind == "acquire" or self._admit_single(attempt))):
            _send_single(self._cluster, attempt)
            return
        if not self._lanes:
            self._loop.call_soon(self._flush)
        self._lanes.setdefault((attempt.endpoint, kind), []).append(attempt)

    def _admit_single(self, attempt: Attempt) -> bool:
        self._singles = [each for each in self._singles if each.is_open]
        if len(self._singles) == _SINGLES_MAX:
            return False
        self._singles.append(attempt)
        return True

    def _flush(self) -> None:
        lanes, self._lanes = self._lanes, {}
        for (_, kind), lane in lanes.items():
            attempts: list[Attempt] = []
            total = 0
            for attempt in lane:
                if not attempt.is_open:
                    continue
                size = len(attempt.body) + len(attempt.operation) + _FRAMING
                if len(attempts) == _OPERATIONS_MAX or total + size > _BYTES_MAX:
                    self._send_together(kind, attempts)
                    attempts, total = [], 0
                attempts.append(attempt)
                total += size
            self._send_together(kind, attempts)

    def _send_together(self, kind: str, attempts: list[Attempt]) -> None:
        if len(attempts) > 1:
            _Batch(self._cluster, kind, attempts)
        elif attempts:
            _send_single(self._cluster, attempts[0])


class _Batch:
    """A request to `/v1/batch` in progress."""

    def __init__(self, cluster: Cluster, kind: str, attempts: list[Attempt]) -> None:
        self._cluster = cluster
        self._attempts = attempts
        self._endpoint = attempts[0].endpoint
        self._wanted = len(attempts)
        self._timer = asyncio.get_running_loop().call_later(_STALLED_AFTER, self._stall)
        items = []
        for attempt in attempts:
            attempt.cancel = self._drop_one
            number = attempt.client and (
                f',"client":"{attempt.client}","operation":"{attempt.operation}"'
            )
            items.append(f'{{"op":"{kind}","body":{attempt.body}{number}}}')
        body = f"[{','.join(items)}]"
        self._cancel = cluster.send(self._endpoint, "POST", "/v1/batch", [], body, self._receive)

    def _drop_one(self) -> None:
        # A cancelled operation stays in the batch. The last cancellation closes the connection.
        self._wanted -= 1
        if not self._wanted:
            self._cancel()

    def _stall(self) -> None:
        # Also runs if hedged requests have replaced the batch, so that it is not tried again.
        self._cancel()
        self._receive(TimeoutError("a batch has stalled"))

    def _receive(self, outcome: Response | Exception) -> None:
        self._timer.cancel()
        status = outcome.status if isinstance(outcome, Response) else 0
        results = self._split(outcome)
        if results is None:
            self._endpoint.singles_until = now() + _SINGLES_FOR
            failure = outcome if isinstance(outcome, Exception) else OSError("a batch has failed")
            for attempt in self._attempts:
                if attempt.is_open and 400 <= status < 500:
                    # Nothing was applied, and the refusal may concern only batches.
                    _send_single(self._cluster, attempt)
                elif attempt.is_open:
                    attempt.receive(failure)
            return
        for attempt, result in zip(self._attempts, results, strict=True):
            if not attempt.is_open:
                if result["status"] == 200 and attempt.request.on_late:
                    attempt.request.on_late()
            elif result["status"] == 429:
                _send_single(self._cluster, attempt)
            else:
                delay = result.get("retryAfter")
                delay = delay if type(delay) is int else None
                attempt.answer(result["status"], result.get("body"), delay)

    def _split(self, outcome: Response | Exception) -> list[dict[str, Any]] | None:
        if not isinstance(outcome, Response) or outcome.status != 200:
            return None
        results = parse(outcome.body)
        if not isinstance(results, list) or len(results) != len(self._attempts):
            return None
        is_valid = all(type(each) is dict and type(each.get("status")) is int for each in results)
        return results if is_valid else None


def _send_single(cluster: Cluster, attempt: Attempt) -> None:
    request = attempt.request
    headers = []
    if attempt.client:
        headers = [("Evermind-Client", attempt.client), ("Evermind-Operation", attempt.operation)]
    attempt.is_single = True
    attempt.cancel = cluster.send(
        attempt.endpoint,
        request.method,
        request.path,
        headers,
        attempt.body,
        attempt.receive,
        attempt.is_fresh,
    )
