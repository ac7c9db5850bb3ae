"""The bound on requests in flight, and the queue behind it."""

import math
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from evermind._http import wire
from evermind._http.attempt import Attempt
from evermind._http.cluster import Cluster
from evermind._http.exchange import Exchange
from evermind._http.pool import Pool
from evermind._http.probe import Probe
from evermind._time import now

# The seconds for which a lane sends only single requests after a batch was refused.
_SINGLES_FOR = 10.0
# This many overlapping callers send their own requests. With more, batches cost less CPU time.
_DIRECT_MAX = 4
# An older request is waiting for its lock or has stalled, and is no sign of load.
_OVERLAP_MAX = 0.1
# The number of late renewals that stay open.
_LATE_MAX = 8
# A handshake is not repeated for this long, because its node may be busy with those of a fleet.
_HANDSHAKE_PATIENCE = 3.0


class _Kind(NamedTuple):
    """The attempts of one kind share a queue."""

    is_single: bool
    may_wait: bool
    needs_token: bool


class Lane:
    """Has at most `width` requests in flight to one node, besides those that may wait there."""

    def __init__(
        self, cluster: Cluster, pool: Pool, width: int, demote: Callable[[], None], probe: Probe
    ) -> None:
        self.cluster = cluster
        self.pool = pool
        self.demote = demote
        self.probe = probe
        self._node = pool.node
        self._width = width
        self._in_flight: set[Exchange] = set()
        self._late: set[Exchange] = set()
        self._recent: deque[Exchange] = deque(maxlen=_DIRECT_MAX)
        self._queues: dict[_Kind, dict[Attempt, None]] = {}
        self._singles_until = 0.0
        self._refill_at = 0.0

    def submit(self, attempt: Attempt) -> None:
        """Send an attempt now, or with the others of this turn, or when the lane has room."""
        runtime, provider = self.cluster.runtime, self.cluster.provider
        may_wait = attempt.is_single and attempt.may_wait
        is_ready = runtime.is_direct and self._node.address and not attempt.needs_token
        has_token = not provider or (provider.is_fresh() and not attempt.spec.refused_token)
        if is_ready and has_token and (may_wait or self._is_quiet()):
            self._send([attempt])
            return
        queue = self._queues.setdefault(_Kind(attempt.is_single, may_wait, attempt.needs_token), {})
        attempt.cancel = partial(queue.pop, attempt, None)
        queue[attempt] = None
        runtime.call_soon(self._flush)

    def take_queued(self) -> list[Attempt]:
        """Remove and return the attempts that have not been sent."""
        queues, self._queues = self._queues, {}
        return [attempt for queue in queues.values() for attempt in queue]

    def connecting_until(self) -> float:
        """Return the time until which the lane's handshakes in progress should not be repeated."""
        starts = (each.sent for each in self._in_flight if not each.is_connected())
        return max(starts, default=-math.inf) + _HANDSHAKE_PATIENCE

    def refuse_batches(self) -> None:
        """Send single requests for a while."""
        self._singles_until = now() + _SINGLES_FOR

    def finish(self, exchange: Exchange) -> None:
        """Free the place of a request."""
        self._in_flight.discard(exchange)
        self._late.discard(exchange)
        if self._queues:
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
        if self._queues or len(self._in_flight) >= self._width:
            return False
        overlapping = 0
        for exchange in self._recent:
            if exchange.open_count and now() - exchange.sent < _OVERLAP_MAX:
                overlapping += exchange.open_count
        return overlapping < _DIRECT_MAX

    def _flush(self) -> None:
        if self.cluster.provider and any(self._queues.values()):
            self.cluster.provider.when_ready(self._send_queued)
        else:
            self._send_queued()

    def _send_queued(self) -> None:
        if not self._node.address:
            self._node.resolver.refresh()
            return
        tokenless: list[Attempt] = []
        # The queues take turns, so that none starves.
        while kind := next(filter(self._admit, self._queues), None):
            queue = self._queues[kind] = self._queues.pop(kind)
            is_single = kind.is_single or now() < self._singles_until
            attempts = [next(iter(queue))] if is_single else wire.fill_batch(queue)
            for attempt in attempts:
                del queue[attempt]
            if attempts := [each for each in attempts if self._check_token(each, tokenless)]:
                self._send(attempts)
        self._queues = {kind: queue for kind, queue in self._queues.items() if queue}
        for attempt in tokenless:
            # The retry budget is charged only once.
            attempt.needs_token = False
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
            assert spec.trouble
            spec.abort(spec.trouble)
        return False

    def _admit(self, kind: _Kind) -> bool:
        """Return `True` if a queue may send a request now, and take its token."""
        if not self._queues[kind] or (len(self._in_flight) >= self._width and not kind.may_wait):
            return False
        if not kind.needs_token or self.cluster.budget.take():
            return True
        if now() >= self._refill_at:
            self._refill_at = self.cluster.budget.refilled()
            self.cluster.runtime.timers.call_at(self._refill_at, self._flush)
        return False

    def _send(self, attempts: list[Attempt]) -> None:
        exchange = Exchange(self, attempts)
        self._recent.append(exchange)
        if not exchange.may_wait:
            self._in_flight.add(exchange)
        exchange.start()
