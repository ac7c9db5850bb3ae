"""The request queues, and the HTTP requests that they have in flight."""

import math
from collections import deque
from collections.abc import Callable
from functools import partial
from operator import attrgetter
from typing import NamedTuple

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

# The seconds for which a queue sends only single requests after a batch was refused.
_SINGLES_FOR = 10.0
# Up to this many concurrent callers each send their own request at once. With more callers, batches
# cost less CPU time.
_DIRECT_MAX = 4
# Only a request that is younger than this counts as concurrent. An older one is waiting for its
# lock or has stalled, and is no sign of load.
_OVERLAP_MAX = 0.1
# The number of late renewals that stay open.
_LATE_MAX = 8
# A handshake is not repeated for this long, because its node may be busy with those of a fleet.
_HANDSHAKE_GRACE = 3.0
# A request that cannot be waiting at its node is late after this many seconds.
_ATTEMPT_TIMEOUT = 5.0
# The age at which a late renewal is closed.
_LATE_AGE_MAX = 30.0

_is_repeat = attrgetter("is_repeat")


class _Kind(NamedTuple):
    """The attempts of one kind share a backlog, and can share a batch unless they are single."""

    is_single: bool
    may_wait: bool
    is_charged: bool


class RequestQueue:
    """Sends the attempts of one priority to one node, with at most `capacity` requests in flight.

    Further attempts wait in a backlog, and share the next batch. Requests that may wait for a lock
    do not count. Each priority has its own queue, so 1,000 slow acquires cannot delay a renewal.
    """

    def __init__(
        self, cluster: Cluster, pool: Pool, capacity: int, demote: Callable[[], None], probe: Probe
    ) -> None:
        self.cluster = cluster
        self.pool = pool
        self.demote = demote
        self.probe = probe
        self._node = pool.node
        self._capacity = capacity
        self._in_flight: set[Exchange] = set()
        self._late: set[Exchange] = set()
        self._recent: deque[Exchange] = deque(maxlen=_DIRECT_MAX)
        self._backlogs: dict[_Kind, dict[Attempt, None]] = {}
        self._singles_until = 0.0
        self._refill_at = 0.0

    def submit(self, attempt: Attempt) -> None:
        """Send an attempt now, or with the others of this turn, or when there is room."""
        runtime, provider = self.cluster.runtime, self.cluster.provider
        may_wait = attempt.is_single and attempt.may_wait
        is_ready = runtime.is_direct and self._node.address and not attempt.is_charged
        has_token = not provider or (provider.is_fresh() and not attempt.spec.refused_token)
        if is_ready and has_token and (may_wait or self._is_quiet()):
            self._send([attempt])
            return
        kind = _Kind(attempt.is_single, may_wait, attempt.is_charged)
        backlog = self._backlogs.setdefault(kind, {})
        attempt.cancel = partial(backlog.pop, attempt, None)
        backlog[attempt] = None
        runtime.call_soon(self._flush)

    def take_queued(self) -> list[Attempt]:
        """Remove and return the attempts that have not been sent."""
        backlogs, self._backlogs = self._backlogs, {}
        return [attempt for backlog in backlogs.values() for attempt in backlog]

    def connecting_until(self) -> float:
        """Return the time until which the handshakes in progress should not be repeated."""
        starts = (each.sent for each in self._in_flight if not each.is_connected())
        return max(starts, default=-math.inf) + _HANDSHAKE_GRACE

    def refuse_batches(self) -> None:
        """Send single requests for a while."""
        self._singles_until = now() + _SINGLES_FOR

    def finish(self, exchange: Exchange) -> None:
        """Free the place of a request."""
        self._in_flight.discard(exchange)
        self._late.discard(exchange)
        if self._backlogs:
            self.cluster.runtime.call_soon(self._flush)

    def keep_late(self, exchange: Exchange) -> bool:
        """Free the place of a late request, and return `True`, unless too many are kept.

        On a slow link every request is late, and looks like one whose connection is dead.
        """
        if len(self._late) >= _LATE_MAX:
            return False
        self.finish(exchange)
        self._late.add(exchange)
        return True

    def _is_quiet(self) -> bool:
        if self._backlogs or len(self._in_flight) >= self._capacity:
            return False
        overlapping = 0
        for exchange in self._recent:
            if exchange.open_count and now() - exchange.sent < _OVERLAP_MAX:
                overlapping += exchange.open_count
        return overlapping < _DIRECT_MAX

    def _flush(self) -> None:
        if self.cluster.provider and any(self._backlogs.values()):
            self.cluster.provider.when_ready(self._send_queued)
        else:
            self._send_queued()

    def _send_queued(self) -> None:
        if not self._node.address:
            self._node.resolver.refresh()
            return
        tokenless: list[Attempt] = []
        # A backlog that has sent a request moves to the end, so that none starves.
        while kind := next(filter(self._may_send, self._backlogs), None):
            backlog = self._backlogs[kind] = self._backlogs.pop(kind)
            is_single = kind.is_single or now() < self._singles_until
            attempts = [next(iter(backlog))] if is_single else wire.fill_batch(backlog)
            for attempt in attempts:
                del backlog[attempt]
            if attempts := [each for each in attempts if self._check_token(each, tokenless)]:
                self._send(attempts)
        self._backlogs = {kind: backlog for kind, backlog in self._backlogs.items() if backlog}
        for attempt in tokenless:
            # The attempt has already paid the retry throttle.
            attempt.is_charged = False
            self.submit(attempt)

    def _check_token(self, attempt: Attempt, tokenless: list[Attempt]) -> bool:
        """Return `True` if the call has a token to send.

        Otherwise add it to `tokenless` if the provider has failed, or else end it with its 401.
        """
        provider, spec = self.cluster.provider, attempt.spec
        if not provider or provider.token != spec.refused_token:
            return True
        if provider.error():
            tokenless.append(attempt)
        else:
            assert spec.last_error
            spec.abort(spec.last_error)
        return False

    def _may_send(self, kind: _Kind) -> bool:
        """Return `True` if a backlog may send a request now, and charge the retry throttle."""
        is_full = len(self._in_flight) >= self._capacity
        if not self._backlogs[kind] or (is_full and not kind.may_wait):
            return False
        if not kind.is_charged or self.cluster.throttle.take():
            return True
        if now() >= self._refill_at:
            self._refill_at = self.cluster.throttle.refilled()
            self.cluster.runtime.timers.call_at(self._refill_at, self._flush)
        return False

    def _send(self, attempts: list[Attempt]) -> None:
        exchange = Exchange(self, attempts)
        self._recent.append(exchange)
        if not exchange.may_wait:
            self._in_flight.add(exchange)
        exchange.start()


class Exchange:
    """A single request or a batch. Each of its attempts gets an outcome of its own."""

    ended = math.inf
    jitter = 0.0
    """The random part of a hedge delay, from 0 to 1. A batch shares it, and so stays a batch."""
    _is_marked = False
    _prefers_async = False
    _is_accepted = False
    _timer: Timer | None = None
    """`None` if a signal handler has raised in `__init__`. The timer may fire nevertheless."""
    _failure: tuple[float, float] | None = None

    def __init__(self, queue: RequestQueue, attempts: list[Attempt]) -> None:
        self.sent = now()
        self.open_count = len(attempts)
        """The number of attempts that still await the response."""
        self.may_wait = self.open_count == 1 and attempts[0].may_wait
        self._is_batch = self.open_count > 1
        self._queue = queue
        self._lag = queue.cluster.runtime.timers.lag
        self._attempts = attempts
        self._api_key = queue.cluster.api_key()
        self._is_repeat = any(map(_is_repeat, attempts))
        needs_recent = self._is_repeat and not attempts[0].is_node_reachable
        self._connection = queue.pool.take(needs_recent)
        spec, limit = attempts[0].spec, max(_ATTEMPT_TIMEOUT, queue.cluster.config.timeout)
        self._is_renewal = spec.priority == "renewal"
        if self.may_wait:
            limit = min(spec.window, spec.window_max or math.inf) + (spec.grace or limit)
        elif self._is_renewal:
            self.jitter, limit = jitter(), _ATTEMPT_TIMEOUT
        self.late_at = self.sent + limit
        self._timer = queue.cluster.runtime.timers.call_at(self.late_at, self._expire)

    def start(self) -> None:
        """Send the request."""
        cluster = self._queue.cluster
        for attempt in self._attempts:
            attempt.sent = self.sent
            attempt.api_key = self._api_key
            if attempt.spec.refused_token:
                # The attempt has a new token, so the earlier 401 no longer explains a failure.
                attempt.spec.refused_token, attempt.spec.last_error = "", None
            attempt.is_single = not self._is_batch
            attempt.cancel = self._drop_one
            attempt.exchange = self
        if self._is_repeat:
            cluster.reporter.emit("retry")
        headers, on_head = cluster.headers(self._api_key), None
        wants_heartbeats = self.may_wait and self._attempts[0].spec.path == "/lock/acquire"
        # Releases have their own queue, so their batches contain nothing else.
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
        return self._queue.cluster.runtime.timers.lag - self._lag

    def mark_slow(self, closes_idle: bool = False) -> None:
        """Report, once, that the request is late or has failed."""
        if self._is_marked:
            return
        self._is_marked = True
        if closes_idle or self._connection.is_closed:
            # If one connection has failed, the idle ones may be dead too, or lead to the same
            # broken node behind a load balancer.
            self._queue.pool.clear()
        self._queue.demote()

    def retry_time(self, ceiling: float) -> float:
        """Return a time with full jitter. The attempts share it, so that they stay a batch."""
        time, fraction = self._failure = self._failure or (now(), jitter())
        return time + fraction * ceiling

    def _drop_one(self) -> None:
        # A cancelled operation stays in the batch. The last cancellation ends the request.
        if self.open_count == 1:
            self._queue.pool.cancel(self._connection)
            self._finish()
        elif self.open_count:
            self.open_count -= 1

    def _expire(self) -> None:
        """Time out, but first read the responses that a blocked event loop may have left unread."""
        runtime = self._queue.cluster.runtime
        if runtime.catch_up and self.lag():
            self._timer = runtime.timers.call_at(now() + runtime.catch_up, self._time_out)
        else:
            self._time_out()

    def _time_out(self) -> None:
        if self._is_renewal and self._queue.keep_late(self):
            timers = self._queue.cluster.runtime.timers
            self._timer = timers.call_at(self.sent + _LATE_AGE_MAX, self._expire)
            return
        self._connection.close()
        self._receive(TimeoutError("timed out"))

    def _finish(self) -> list[Attempt]:
        attempts, self._attempts, self.open_count = self._attempts, [], 0
        self._queue.finish(self)
        if self._timer:
            self._timer.cancel()
        return attempts

    def _receive_head(self, head: Response) -> None:
        if not (wire.is_acceptance(head) and self._queue.cluster.accepts(head)):
            return
        if not self._is_accepted:
            self._is_accepted = True
            for attempt in self._attempts:
                attempt.accept()
        if self.may_wait and self._attempts and not head.body:
            self.jitter = self.jitter or jitter()
            self._lag = self._queue.cluster.runtime.timers.lag
            self._attempts[0].record_heartbeat()

    def _receive(self, outcome: Response | Exception) -> None:
        self.ended = now()
        attempts = self._finish()
        self._queue.pool.put(self._connection)
        if isinstance(outcome, Response) and not self._queue.cluster.accepts(outcome):
            outcome = ConnectionError("the response is from another cluster")
        # The body of a 202 has the outcome, even if a proxy has dropped `Preference-Applied`.
        if self._prefers_async and isinstance(outcome, Response) and outcome.status == 202:
            outcome = wire.after_acceptance(outcome)
        if isinstance(outcome, Response):
            if attempts and attempts[0].spec.path == "/lock/acquire" and not self._is_accepted:
                self._queue.probe.count(outcome)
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
            self._queue.refuse_batches()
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
            attempt.is_charged = attempt.is_accepted = False
            attempt.exchange = None
            self._queue.submit(attempt)

    def _is_outdated(self, outcome: Response | Exception) -> bool:
        """Return `True` if the API key or a certificate was refused, and may have changed since."""
        cluster = self._queue.cluster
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
        self._queue.pool.clear()
        return True
