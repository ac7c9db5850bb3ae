"""One HTTP request in flight."""

import math
from collections.abc import Callable
from operator import attrgetter
from typing import Protocol

from evermind._http import wire
from evermind._http.attempt import Attempt
from evermind._http.backoff import jitter
from evermind._http.cluster import Cluster
from evermind._http.pool import Pool
from evermind._http.probe import Probe
from evermind._runtime.causes import tls_hint
from evermind._runtime.parser import Response
from evermind._runtime.timers import Timer
from evermind._time import now

# A request that cannot be waiting at its node is late after this many seconds.
_SILENCE_MAX = 5.0
# The age at which a late request is closed, even if its lane has kept it.
_LATE_AGE_MAX = 30.0

_is_repeat = attrgetter("is_repeat")


class _Lane(Protocol):
    cluster: Cluster
    pool: Pool
    probe: Probe
    demote: Callable[[], None]

    def submit(self, attempt: Attempt) -> None: ...
    def refuse_batches(self) -> None: ...
    def finish(self, exchange: "Exchange") -> None: ...
    def keep_late(self, exchange: "Exchange") -> bool: ...


class Exchange:
    """A single request or a batch. Each of its attempts gets an outcome of its own."""

    ended = math.inf
    spread = 0.0
    """The random part of a hedge delay, from 0 to 1. A batch shares it, and so stays a batch."""
    _is_marked = False
    _prefers_async = False
    _is_accepted = False
    _timer: Timer | None = None
    """`None` if a signal handler has raised in `__init__`. The timer may fire nevertheless."""
    _failure: tuple[float, float] | None = None

    def __init__(self, lane: _Lane, attempts: list[Attempt]) -> None:
        self.sent = now()
        self.open_count = len(attempts)
        """The number of attempts that still await the response."""
        self.may_wait = self.open_count == 1 and attempts[0].may_wait
        self._is_batch = self.open_count > 1
        self._lane = lane
        self._lag = lane.cluster.runtime.timers.lag
        self._attempts = attempts
        self._api_key = lane.cluster.api_key()
        self._is_repeat = any(map(_is_repeat, attempts))
        doubts_idle = self._is_repeat and not attempts[0].is_node_reachable
        self._connection = lane.pool.take(doubts_idle)
        spec, limit = attempts[0].spec, max(_SILENCE_MAX, lane.cluster.config.timeout)
        self._is_renewal = spec.lane == "renewal"
        if self.may_wait:
            limit = min(spec.window, spec.window_max or math.inf) + (spec.grace or limit)
        elif self._is_renewal:
            self.spread, limit = jitter(), _SILENCE_MAX
        self.late_at = self.sent + limit
        self._timer = lane.cluster.runtime.timers.call_at(self.late_at, self._expire)

    def start(self) -> None:
        """Send the request."""
        cluster = self._lane.cluster
        for attempt in self._attempts:
            attempt.sent = self.sent
            attempt.api_key = self._api_key
            if attempt.spec.refused_token:
                # The 401 says nothing about the new token.
                attempt.spec.refused_token, attempt.spec.trouble = "", None
            attempt.is_single = not self._is_batch
            attempt.cancel = self._drop_one
            attempt.exchange = self
        if self._is_repeat:
            cluster.reporter.emit("retry")
        headers, on_head = cluster.headers(self._api_key), None
        wants_heartbeats = self.may_wait and self._attempts[0].spec.path == "/lock/acquire"
        # Releases have their own lane, so their batches contain nothing else.
        if wants_heartbeats or any(map(Attempt.prefers_async, self._attempts)):
            self._prefers_async = True
            headers, on_head = headers + wire.PREFER_ASYNC, self._receive_head
        self._connection.send(wire.encode(self._attempts, headers), self._receive, on_head)

    def is_connected(self) -> bool:
        """Return `True` if the connection has been opened."""
        return self._connection.is_established

    def may_arrive(self) -> bool:
        """Return `False` if the request has ended, and its connection is not open yet."""
        return self._connection.is_established or self.open_count > 0

    def lag(self) -> float:
        """Return the part of the request's age that the client has caused, and not the node."""
        return self._lane.cluster.runtime.timers.lag - self._lag

    def mark_slow(self, closes_idle: bool = False) -> None:
        """Report, once, that the request is late or has failed."""
        if self._is_marked:
            return
        self._is_marked = True
        if closes_idle or self._connection.is_closed:
            # The other connections may be dead too, or lead to the same node of a load balancer.
            self._lane.pool.clear()
        self._lane.demote()

    def retry_time(self, ceiling: float) -> float:
        """Return a time with full jitter. The attempts share it, so that they stay a batch."""
        time, fraction = self._failure = self._failure or (now(), jitter())
        return time + fraction * ceiling

    def _drop_one(self) -> None:
        # A cancelled operation stays in the batch. The last cancellation ends the request.
        if self.open_count == 1:
            self._lane.pool.cancel(self._connection)
            self._finish()
        elif self.open_count:
            self.open_count -= 1

    def _expire(self) -> None:
        runtime = self._lane.cluster.runtime
        if runtime.catch_up and self.lag():
            self._timer = runtime.timers.call_at(now() + runtime.catch_up, self._time_out)
        else:
            self._time_out()

    def _time_out(self) -> None:
        if self._is_renewal and self._lane.keep_late(self):
            timers = self._lane.cluster.runtime.timers
            self._timer = timers.call_at(self.sent + _LATE_AGE_MAX, self._expire)
            return
        self._connection.close()
        self._receive(TimeoutError("timed out"))

    def _finish(self) -> list[Attempt]:
        attempts, self._attempts, self.open_count = self._attempts, [], 0
        self._lane.finish(self)
        if self._timer:
            self._timer.cancel()
        return attempts

    def _receive_head(self, head: Response) -> None:
        if not (wire.is_acceptance(head) and self._lane.cluster.accepts(head)):
            return
        if not self._is_accepted:
            self._is_accepted = True
            for attempt in self._attempts:
                attempt.accept()
        if self.may_wait and self._attempts and not head.body:
            self.spread = self.spread or jitter()
            self._lag = self._lane.cluster.runtime.timers.lag
            self._attempts[0].hear()

    def _receive(self, outcome: Response | Exception) -> None:
        self.ended = now()
        attempts = self._finish()
        self._lane.pool.put(self._connection)
        if isinstance(outcome, Response) and not self._lane.cluster.accepts(outcome):
            outcome = ConnectionError("the response is from another cluster")
        # A proxy may have dropped `Preference-Applied`.
        if self._prefers_async and isinstance(outcome, Response) and outcome.status == 202:
            outcome = wire.after_acceptance(outcome)
        if isinstance(outcome, Response):
            if attempts and attempts[0].spec.path == "/lock/acquire" and not self._is_accepted:
                self._lane.probe.count(outcome)
            if self._is_batch and self._split(attempts, outcome):
                return
        is_outdated = self._is_outdated(outcome)
        for attempt in attempts:
            attempt.is_outdated = is_outdated
            attempt.receive(outcome)

    def _split(self, attempts: list[Attempt], response: Response) -> bool:
        """Deliver the results of a batch. Return `False` if the response applies to all."""
        results = wire.split_batch(response, len(attempts))
        if results is None:
            if not wire.refuses_batch(response):
                return False
            self._lane.refuse_batches()
            for attempt in attempts:
                self._repeat_alone(attempt)
            return True
        for attempt, result in zip(attempts, results, strict=True):
            if not attempt.is_open:
                if result["status"] == 200 and attempt.spec.on_late:
                    attempt.spec.on_late()
            elif result["status"] == 429:
                self._repeat_alone(attempt)
            else:
                delay = result.get("retryAfter")
                delay = delay if type(delay) is int else None
                attempt.answer(result["status"], result.get("body"), delay)
        return True

    def _repeat_alone(self, attempt: Attempt) -> None:
        if attempt.is_open:
            attempt.is_single = attempt.is_repeat = attempt.spec.may_have_arrived = True
            attempt.needs_token = attempt.is_accepted = False
            attempt.exchange = None
            self._lane.submit(attempt)

    def _is_outdated(self, outcome: Response | Exception) -> bool:
        """Return `True` if the API key or a certificate was refused, and may have changed since."""
        cluster = self._lane.cluster
        if isinstance(outcome, Exception):
            is_refusal = bool(tls_hint(outcome))
        elif outcome.status == 401:
            return cluster.refuse(self._api_key)
        else:
            # A gateway such as nginx completes the handshake, and refuses each request.
            is_refusal = outcome.status in (400, 403) and b"evermind-cluster" not in outcome.headers
        used = self._connection.target.tls
        if not (is_refusal and used) or cluster.config.tls(refresh=True) is used:
            return False
        self._lane.pool.clear()
        return True
