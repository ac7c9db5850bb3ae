"""The open attempts of a call, and the choice of their nodes."""

import math
from collections.abc import Callable

from evermind._http.attempt import Attempt
from evermind._http.node import Node
from evermind._http.operations import Operation
from evermind._http.router import Router
from evermind._http.schedule import Schedule
from evermind._http.spec import CallSpec
from evermind._time import now

# The open requests of a waiting acquire.
_WAITS_MAX = 3


class Attempts:
    """Sends the attempts of one call. The call decides when."""

    newest: Attempt
    total = 0
    _tried: frozenset[Node] = frozenset()

    def __init__(
        self,
        router: Router,
        spec: CallSpec,
        operation: Operation | None,
        schedule: Schedule,
        wake: Callable[[], None],
    ) -> None:
        self.open: list[Attempt] = []
        """Oldest first. An attempt that has ended stays until the call has handled it."""
        self.is_single = spec.alone
        self._router = router
        self._origin = router.nodes[0]
        self._spec = spec
        self._operation = operation
        self._schedule = schedule
        self._wake = wake
        self._throttled: dict[Node, float] = {}
        """The end of each proxy's `Retry-After`."""

    def send(self, is_repeat: bool, is_free: bool = False, node: Node | None = None) -> None:
        """Send the next attempt, to `node` or else to the best node that is untried."""
        if self.total:
            # A single request may be waiting at a node, which a batch cannot take over.
            self.is_single |= self.newest.is_waiting()
            if self._schedule.renew_body() and self._operation:
                self._operation.renew()
            self._close_oldest_wait()
            throttled = frozenset(node for node, end in self._throttled.items() if now() < end)
            self._tried |= throttled | {self.newest.node}
            if self._tried.issuperset(self._router.nodes):
                self._tried = throttled.union(each.node for each in self.open)
            if throttled and self._tried.issuperset(self._router.nodes):
                self._tried = throttled
        self._add(is_repeat, is_free, node)

    def throttle(self, node: Node, delay: float) -> int:
        """Skip an endpoint for `delay` seconds. Return the seconds until any endpoint is free."""
        self._throttled[node] = now() + delay
        end = min(self._throttled.get(each, 0) for each in self._router.nodes)
        return math.ceil(max(0, round(end - now(), 3)))

    def read_again(self, node: Node) -> None:
        """Repeat an acquire with the same body and number, to get the rest of its lease."""
        self._close_oldest_wait()
        self._add(is_repeat=False, is_free=True, node=node)

    def keep_only(self, attempt: Attempt) -> None:
        """Close the other attempts, and forget which nodes they have tried."""
        for other in self.open:
            if other is not attempt:
                other.stop()
        self.open, self.newest, self._tried = [attempt], attempt, frozenset()

    def _add(self, is_repeat: bool, is_free: bool, node: Node | None) -> None:
        spec, operation, schedule = self._spec, self._operation, self._schedule
        if not node or node not in self._router.nodes:
            node = self._router.choose(self._tried)
        attempt = self.newest = Attempt(spec, schedule.body, node, self._wake)
        attempt.avoid, attempt.part = self._tried, schedule.part
        attempt.may_wait, attempt.window_end = schedule.may_wait, schedule.window_end
        attempt.is_single = self.must_be_single()
        attempt.is_repeat = is_repeat
        attempt.needs_token = is_repeat and not is_free and spec.lane == "acquire"
        if operation:
            attempt.client, attempt.operation = operation.client.hex, operation.header()
        self.open.append(attempt)
        self.total += 1
        self._router.send(attempt)

    def must_be_single(self) -> bool:
        """Return `True` if the next attempt cannot be part of a batch."""
        return self._spec.alone or (self.is_single and self._schedule.may_wait)

    def may_be_queued(self) -> bool:
        """Return `True` if the acquire may have a position in its lock's queue."""
        is_waiting = any(map(Attempt.is_waiting, self.open))
        return self._schedule.may_wait and (is_waiting or now() < self._schedule.queued_until)

    def _close_oldest_wait(self) -> None:
        """Make room for another waiting request."""
        waits = list(filter(Attempt.is_waiting, self.open))
        if len(waits) >= _WAITS_MAX:
            self.open.remove(waits[0])
            waits[0].stop()

    def stay_at(self, attempt: Attempt) -> None:
        """Move new calls to a node that has responded, if the client's first node has not."""
        first = self._router.nodes[0]
        # A call that has begun before a move to the leader must not undo that move.
        if first.is_slow or (first in attempt.avoid and first is self._origin):
            self._router.prefer(attempt.node)
