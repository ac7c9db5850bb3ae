"""Retries, hedging and failover (docs/reference/clients.md)."""

import logging
from itertools import filterfalse
from operator import attrgetter

from evermind._errors import EvermindError, Unavailable
from evermind._http.attempt import Attempt
from evermind._http.attempts import Attempts
from evermind._http.cluster import Cluster
from evermind._http.failures import Failures
from evermind._http.operations import Operation
from evermind._http.router import Router
from evermind._http.schedule import Schedule
from evermind._http.spec import CallSpec
from evermind._runtime.task import Waiter
from evermind._time import now

# The least time between new connections to nodes that keep failing.
_RECONNECT_INTERVAL = 2.0

_is_open = attrgetter("is_open")


class Call:
    """Sends attempts until one has a final response, or the time limit has passed."""

    _retry_at = 0.0
    _heard = 0.0
    _queued: Attempt | None = None
    """The attempt that was heard last."""
    _has_caught_up = False

    def __init__(
        self, cluster: Cluster, router: Router, spec: CallSpec, operation: Operation | None
    ) -> None:
        self._cluster = cluster
        self._router = router
        self._spec = spec
        self._operation = operation
        self._schedule = Schedule(spec, cluster.config.timeout)
        self._began = now()
        self._failures = Failures(spec, operation)
        self._waiter = spec.waiter = Waiter()
        self._attempts = Attempts(router, spec, operation, self._schedule, self._waiter.wake)

    async def run(self) -> Attempt:
        """Return the attempt that has succeeded, or raise."""
        spec, schedule, attempts = self._spec, self._schedule, self._attempts
        if spec.timeout is not None and spec.window + spec.timeout <= 0:
            raise Unavailable("the call has expired in the client's queue", "unreachable")
        try:
            node = spec.node
            attempts.send(is_repeat=False, node=node if node and not node.is_slow else None)
            while not spec.aborted:
                if final := self._collect():
                    return self._conclude(final)
                time, due = now(), self._due()
                is_hopeless = due >= schedule.expires and not attempts.open
                end = schedule.waits_until if is_hopeless else schedule.expires
                if time >= end:
                    if await self._catch_up():
                        continue
                    raise self._timed_out()
                if time < due:
                    await self._waiter.until(min(due, end))
                elif attempts.newest.is_accepted and await self._catch_up():
                    # No caller has awaited the body, so the loop may not have run since the head.
                    continue
                elif attempts.newest.is_open:
                    self._hedge(attempts.newest)
                else:
                    attempts.send(is_repeat=True, is_free=attempts.may_be_queued())
            raise spec.aborted
        finally:
            for attempt in attempts.open:
                attempt.stop()

    def _timed_out(self) -> EvermindError:
        provider, failures = self._cluster.provider, self._failures
        no_token = provider.error() if provider and not self._attempts.newest.exchange else None
        trouble = self._spec.trouble or self._attempts.newest.overdue()
        return failures.gone or no_token or failures.explain(failures.with_doubt(trouble))

    async def _catch_up(self) -> bool:
        """Wait once for responses that may be unread. Return `False` if there can be none."""
        delay = self._cluster.runtime.catch_up
        is_behind = any(each.exchange and each.exchange.lag() for each in self._attempts.open)
        if self._has_caught_up or not (delay and is_behind):
            return False
        self._has_caught_up = True
        for attempt in self._attempts.open:
            if not attempt.exchange:
                attempt.stop()
        await self._waiter.until(now() + delay)
        return True

    def _due(self) -> float:
        newest, nodes = self._attempts.newest, len(self._router.nodes)
        if not newest.is_open:
            return self._retry_at
        return self._schedule.hedge_time(newest, nodes, len(self._attempts.open) < nodes)

    def _collect(self) -> Attempt | None:
        """Handle what has happened to the attempts. Return the one with the outcome, if any."""
        ended, stale = list(filterfalse(_is_open, self._attempts.open)), None
        for attempt in ended:
            self._attempts.open.remove(attempt)
            if attempt.error and attempt.is_foreign and (delay := attempt.retry_after()):
                # A proxy speaks only for its endpoint, so the call waits only if all are throttled.
                attempt.error.retry_after = self._attempts.throttle(attempt.node, delay) or None
            if self._is_stale(attempt):
                stale = attempt
            elif attempt.is_final() and not self._is_unseen(attempt):
                return attempt
            elif attempt.is_temporary() and not attempt.is_expired():
                self._failures.failed[attempt.node] = attempt
        if stale:
            self._spec.is_uncertain, self._schedule.hedges = True, 0
            self._attempts.read_again(stale.node)
            return None
        for attempt in self._attempts.open[::-1]:
            # The request of an earlier window stays open until that of the next is heard.
            if attempt.heard > self._heard and attempt.part == self._schedule.part:
                self._hear(attempt)
                break
        for attempt in ended:
            if attempt.is_queued() and not self._attempts.must_be_single():
                # The node keeps the position for a single request.
                self._attempts.is_single = self._spec.is_uncertain = True
                self._schedule.record_queued(attempt)
                self._attempts.newest.stop()
                self._attempts.send(is_repeat=False, node=attempt.node)
            elif attempt is self._attempts.newest and attempt.is_temporary():
                self._retry(attempt)
            elif attempt is self._attempts.newest and self._is_unseen(attempt):
                self._retry_at = self._schedule.retry_time(attempt)
        return None

    def _is_stale(self, attempt: Attempt) -> bool:
        """Return `True` for a grant that was waited for, and has too little time left."""
        is_stale = self._spec.is_stale
        has_waited = attempt.is_accepted or attempt is not self._attempts.newest
        if not (is_stale and has_waited and attempt.is_final()) or attempt.error:
            return False
        return now() < self._schedule.expires and is_stale(attempt.result, attempt.sent)

    def _is_unseen(self, attempt: Attempt) -> bool:
        """Return `True` if the grant of an earlier request has expired, and the wait has not."""
        has_ended = attempt.error is not None and attempt.error.code == "grant_ended"
        return has_ended and self._attempts.total > 1 and now() < self._schedule.waits_until

    def _hear(self, attempt: Attempt) -> None:
        """Continue with the request that is in the lock's queue, and close the others."""
        if attempt is not self._queued:
            self._attempts.stay_at(attempt)
        self._attempts.keep_only(attempt)
        self._queued = attempt
        self._heard, self._has_caught_up = attempt.heard, False
        self._spec.is_uncertain, self._spec.trouble = True, None
        self._failures.failed.clear()
        self._schedule.hedges = 0
        self._schedule.record_queued(attempt)
        if self._schedule.needs_next_window():
            self._attempts.send(is_repeat=False, node=attempt.node)

    def _hedge(self, attempt: Attempt) -> None:
        """Handle an attempt that has no response yet."""
        if not attempt.exchange:
            # It is still in the client's queue. Another node may have room.
            attempt.sent = now()
            if not attempt.node.address:
                self._failures.failed[attempt.node] = attempt
            if len(self._attempts.open) < len(self._router.nodes):
                self._attempts.open.pop().stop()
                self._attempts.send(attempt.is_repeat, is_free=not attempt.needs_token)
            return
        self._spec.is_uncertain = True
        self._schedule.hedges += 1
        is_wait = attempt.is_waiting() and now() < self._schedule.waits_until
        # A wait that was never heard says nothing about its node, because a proxy may buffer it.
        if not is_wait or attempt.heard or not attempt.exchange.is_connected():
            self._spec.trouble = self._spec.trouble or attempt.overdue()
            self._failures.failed[attempt.node] = attempt
            attempt.exchange.mark_slow(closes_idle=len(self._router.nodes) == 1)
        self._attempts.send(is_repeat=True, is_free=is_wait)

    def _retry(self, attempt: Attempt) -> None:
        """Handle a temporary failure: set the time of the next attempt, or raise."""
        spec, error = self._spec, attempt.error
        assert error
        if attempt.exchange:
            attempt.exchange.mark_slow()
        if error.status and error.status >= 500:
            self._router.reconnect(attempt, _RECONNECT_INTERVAL)
        self._failures.record(attempt, error)
        if self._failures.gone and self._attempts.total >= len(self._router.nodes):
            raise self._failures.gone
        if self._is_misconfigured():
            raise self._failures.explain(error)
        try:
            self._retry_at = self._schedule.retry_time(attempt)
        except EvermindError:
            raise self._failures.with_doubt(error) from error.__cause__
        path = spec.path.partition("?")[0]
        self._cluster.reporter.log(logging.DEBUG, "retrying %s: %s", path, error)

    def _is_misconfigured(self) -> bool:
        # An older call, or one that has been queued, more likely meets a proxy that restarts.
        if self._schedule.queued_until or now() >= self._began + self._cluster.config.timeout:
            return False
        return not self._attempts.open and self._failures.looks_permanent(self._router.nodes)

    def _conclude(self, attempt: Attempt) -> Attempt:
        error = attempt.error
        if attempt is not self._queued:
            self._attempts.stay_at(attempt)
        # Other refusals happen before the cluster records the client id.
        if self._operation and (not error or error.status in (404, 409, 423)):
            self._operation.answered()
            if error and self._failures.is_forgotten and self._spec.path == "/lock/release":
                # The earlier attempt has probably released the lock. `error` stays set.
                return attempt
        if error:
            raise error
        self._cluster.budget.reward()
        return attempt
