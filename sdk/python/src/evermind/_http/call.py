"""Retries, hedging and failover (docs/reference/clients.md)."""

import logging
from itertools import filterfalse
from operator import attrgetter

from evermind._errors import EvermindError, OutcomeUnknown, Unavailable
from evermind._http.attempt import Attempt
from evermind._http.cluster import Cluster
from evermind._http.node import Node
from evermind._http.operations import Operation
from evermind._http.request import Request
from evermind._http.router import Router
from evermind._http.schedule import Schedule
from evermind._runtime.task import Waiter
from evermind._time import now

# A replaced waiting request stays open for this time, so that its successor is queued first.
_HANDOVER = 1.0

_is_open = attrgetter("is_open")


class Call:
    """Sends attempts until one has a final response, or the time limit has passed."""

    _newest: Attempt
    _tried: frozenset[Node] = frozenset()
    _tries = 0
    _retry_at = 0.0
    _has_arrived = False
    """True if an attempt under this client id may have reached the cluster."""
    _is_forgotten = False
    """True if an attempt may have taken effect under a client id that has expired."""
    _has_mismatched = False
    _has_caught_up = False
    _gone: EvermindError | None = None

    def __init__(
        self, cluster: Cluster, router: Router, request: Request, operation: Operation | None
    ) -> None:
        self._cluster = cluster
        self._router = router
        self._origin = router.nodes[0]
        self._request = request
        self._operation = operation
        self._schedule = Schedule(request, cluster.config.timeout)
        self._is_single = request.alone
        self._attempts: list[Attempt] = []
        self._waiter = request.waiter = Waiter()

    async def run(self) -> Attempt:
        """Return the attempt that has succeeded, or raise."""
        request, schedule = self._request, self._schedule
        if request.timeout is not None and request.window + request.timeout <= 0:
            raise Unavailable("the call has expired in the client's queue", "unreachable")
        try:
            node = request.node
            self._send(is_repeat=False, node=node if node and not node.is_slow else None)
            while not request.aborted:
                if final := self._collect():
                    return self._conclude(final)
                time, due = now(), self._due()
                is_hopeless = due >= schedule.expires and not self._attempts
                end = schedule.waits_until if is_hopeless else schedule.expires
                if time >= end:
                    if await self._catch_up():
                        continue
                    raise (
                        self._gone or self._no_token() or request.trouble or self._newest.overdue()
                    )
                if time < due:
                    await self._waiter.until(min(due, end))
                elif self._newest.is_accepted and await self._catch_up():
                    # No caller has awaited the body, so the loop may not have run since the head.
                    continue
                elif self._newest.is_open:
                    self._hedge(self._newest)
                else:
                    self._send(is_repeat=True, is_free=schedule.is_queued)
            raise request.aborted
        finally:
            for attempt in self._attempts:
                attempt.stop()

    def _no_token(self) -> EvermindError | None:
        provider = self._cluster.provider
        return provider.error() if provider and not self._newest.exchange else None

    async def _catch_up(self) -> bool:
        """Wait once for responses that may be unread. Return `False` if there can be none."""
        delay = self._cluster.runtime.catch_up
        is_behind = any(each.exchange and each.exchange.lag() for each in self._attempts)
        if self._has_caught_up or not (delay and is_behind):
            return False
        self._has_caught_up = True
        for attempt in self._attempts:
            if not attempt.exchange:
                attempt.stop()
        await self._waiter.until(now() + delay)
        return True

    def _send(self, is_repeat: bool, is_free: bool = False, node: Node | None = None) -> None:
        request, operation, schedule = self._request, self._operation, self._schedule
        if self._tries:
            # A single request may be waiting at a node, which a batch cannot take over.
            self._is_single |= self._newest.is_waiting()
            if schedule.renew_body() and operation:
                operation.renew()
            self._tried |= {self._newest.node}
            if self._tried.issuperset(self._router.nodes):
                self._tried = self._busy_nodes()
            self._retire_waits()
        if not node or node not in self._router.nodes:
            node = self._router.choose(self._tried)
        attempt = self._newest = Attempt(request, schedule.body, node, self._waiter.wake)
        attempt.avoid = self._tried
        attempt.may_wait, attempt.window_end = schedule.may_wait, schedule.window_end
        attempt.is_single = self._must_be_single()
        attempt.is_repeat = is_repeat
        attempt.needs_token = is_repeat and not is_free and request.lane == "acquire"
        if operation:
            attempt.client, attempt.operation = operation.client.hex, operation.header()
        self._attempts.append(attempt)
        self._tries += 1
        self._router.send(attempt)

    def _must_be_single(self) -> bool:
        return self._request.alone or (self._is_single and self._schedule.may_wait)

    def _busy_nodes(self) -> frozenset[Node]:
        """Return the nodes to avoid after all have been tried."""
        waits = [each for each in self._attempts if each.is_open and each.is_waiting()]
        if len(waits) > 1 and not self._newest.is_open:
            # The only node without a request may be dead, and the oldest wait is about to end.
            return frozenset((self._newest.node, waits[-1].node))
        return frozenset(each.node for each in self._attempts)

    def _retire_waits(self) -> None:
        """Keep one waiting request beside the next, and a second one during the handover."""
        waits = [each for each in self._attempts if each.is_open and each.is_waiting()]
        for attempt in waits[:-2]:
            attempt.stop()
        for attempt in waits[-2:-1]:
            self._cluster.runtime.timers.call_at(now() + _HANDOVER, attempt.stop)

    def _due(self) -> float:
        if not self._newest.is_open:
            return self._retry_at
        nodes = len(self._router.nodes)
        return self._schedule.hedge_time(self._newest, len(self._attempts) < nodes, nodes == 1)

    def _collect(self) -> Attempt | None:
        """Handle the attempts that have ended. Return the one with a final response, if any."""
        ended = list(filterfalse(_is_open, self._attempts))
        for attempt in ended:
            self._attempts.remove(attempt)
            if attempt.is_final():
                return attempt
        for attempt in ended:
            if attempt.is_queued() and not self._must_be_single():
                # The node keeps the position for a single request. Version 0.2.0 may do so even
                # for an acquire that does not wait.
                self._request.alone = not self._schedule.may_wait
                self._is_single = self._schedule.is_queued = self._request.is_uncertain = True
                self._newest.stop()
                self._send(is_repeat=False, node=attempt.node)
            elif attempt is self._newest and attempt.is_temporary():
                self._retry(attempt)
        return None

    def _hedge(self, attempt: Attempt) -> None:
        """Handle an attempt that has no response yet."""
        schedule = self._schedule
        if not attempt.exchange:
            # It is still in the client's queue. Another node may have room.
            attempt.sent = now()
            if len(self._attempts) < len(self._router.nodes):
                self._attempts.pop().stop()
                self._send(attempt.is_repeat, is_free=not attempt.needs_token)
            return
        self._request.is_uncertain = True
        schedule.hedges += 1
        if not attempt.is_waiting() or now() >= schedule.waits_until:
            self._request.trouble = self._request.trouble or attempt.overdue()
            attempt.exchange.mark_slow(is_sole=len(self._router.nodes) == 1)
            self._send(is_repeat=True)
            return
        schedule.record_queued()
        is_successor = schedule.hedges > 1 or len(self._router.nodes) == 1
        self._send(is_repeat=not is_successor, is_free=True)

    def _retry(self, attempt: Attempt) -> None:
        """Handle a temporary failure: set the time of the next attempt, or raise."""
        request, error = self._request, attempt.error
        assert error
        # The code of a response explains more than a later network error.
        if error.status or not (request.trouble and request.trouble.status == 503):
            request.trouble = None if attempt.is_expired() else error
        if attempt.exchange:
            attempt.exchange.mark_slow()
        if error.status == 401:
            request.refused_token = attempt.api_key
        if error.status == 410:
            self._gone = error
        if self._tries >= len(self._router.nodes) and (self._gone or attempt.is_untrusted()):
            raise self._gone or error
        if request.once and not attempt.had_no_effect():
            message = f"the request may have taken effect: {error}"
            raise OutcomeUnknown(message, "outcome_unknown") from error
        self._request.is_uncertain |= not attempt.had_no_effect()
        if attempt.is_expired():
            self._restart(error)
        else:
            self._has_arrived |= attempt.has_arrived()
        self._retry_at = self._schedule.retry_time(attempt, len(self._router.nodes) == 1)
        path = request.path.partition("?")[0]
        self._cluster.reporter.log(logging.DEBUG, "retrying %s: %s", path, error)

    def _restart(self, error: EvermindError) -> None:
        """Continue under a new client id. A uuid acquires and releases a lock only once."""
        if error.code == "idempotency_mismatch":
            # A clone of this process explains one mismatch, but cannot know the new id.
            if self._has_mismatched:
                raise error
            self._has_mismatched = True
        if self._operation:
            self._operation.restart()
        if self._request.path == "/lock/extend" and (
            self._request.is_uncertain or self._has_arrived
        ):
            message = "an earlier attempt may have extended the lease"
            raise OutcomeUnknown(message, "outcome_unknown") from error
        self._is_forgotten |= self._request.is_uncertain
        self._has_arrived = False

    def _conclude(self, attempt: Attempt) -> Attempt:
        error = attempt.error
        if attempt.is_foreign:
            self._router.demote(attempt.node)
        else:
            first = self._router.nodes[0]
            # A call that has begun before a move to the leader must not undo that move.
            if first.is_slow or (first in attempt.avoid and first is self._origin):
                self._router.prefer(attempt.node)
            # Other refusals happen before the cluster records the client id.
            if self._operation and (not error or error.status in (404, 409, 423)):
                self._operation.answered()
                if error and self._is_forgotten and self._request.path == "/lock/release":
                    # The earlier attempt has probably released the lock. `error` stays set.
                    return attempt
        if error:
            raise error
        self._cluster.budget.reward()
        return attempt
