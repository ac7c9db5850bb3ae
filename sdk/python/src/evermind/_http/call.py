"""Retries, hedging and failover. The numbers refer to tests/conformance/README.md."""

import asyncio
import logging
import math
import ssl

from evermind._errors import EvermindError, OutcomeUnknown, Unavailable
from evermind._http.attempt import Attempt, is_plaintext
from evermind._http.backoff import Backoff
from evermind._http.batcher import Batcher
from evermind._http.cluster import Cluster
from evermind._http.operations import Operation
from evermind._http.request import Request, encode
from evermind._time import deadline, now

# The longest duration of one request, because proxies close idle connections.
_REQUEST_MAX = 25.0
# A waiting request gets a successor after this time, with several endpoints and with one. Both
# share a position in the queue, which therefore survives the failure of a node.
_OVERLAP_AFTER = 12.0
_OVERLAP_AFTER_ALONE = 24.0
# A replaced request stays open for this time, so that its successor is queued first.
_HANDOVER = 1.0
# A connection that breaks after this time may have hit a proxy's idle timeout.
_IDLE_CUT_MIN = 4.0
# A long wait is renewed this long before its window ends.
_RENEW_BEFORE = 40.0
# The longest pause in the hold-off after a restore, which an operator may end early.
_HOLD_OFF_POLL = 5.0
# The server's limit. Fewer retries use less quota.
_RETRY_DELAY_MAX_MS = 60_000

log = logging.getLogger("evermind")


class Call:
    """Sends attempts until one has a final response. At most two are awaited at a time."""

    _body: str | None = None
    _window_end: float | None = None
    _older: Attempt | None = None
    _tries = 0
    _hedges = 0
    _overlap_after = math.inf
    _has_arrived = False
    """True if an attempt under this client id may have reached the cluster."""
    _is_uncertain = False
    """True if an attempt may have taken effect."""
    _is_forgotten = False
    """True if an attempt may have taken effect under a client id that has expired."""
    _gone: EvermindError | None = None
    _aborted: EvermindError | None = None
    _waiter: "asyncio.Future[None] | None" = None

    def __init__(
        self, cluster: Cluster, batcher: Batcher, request: Request, operation: Operation | None
    ) -> None:
        self.request = request
        self._cluster = cluster
        self._batcher = batcher
        self._operation = operation
        self._loop = asyncio.get_running_loop()
        self._start = now()
        self._waits_until = self._start + request.window
        self._expires = self._start + (request.timeout or math.inf)
        self._limit = min(request.window + request.grace, _REQUEST_MAX)
        self._turn = cluster.turn
        self._is_single = request.alone
        self._attempts: list[Attempt] = []
        self._backoff = Backoff()

    async def run(self) -> Attempt:
        """Return the attempt that has succeeded, or raise."""
        try:
            while True:
                newer = self._send()
                patience = self._patience()
                await self._sleep(newer.sent + min(patience, self._limit), newer)
                if patience >= self._limit and not self._decisive(newer):
                    newer.expire()
                first = self._decisive(newer)
                # A single request may be waiting at a node, which a batch cannot take over.
                self._is_single |= newer.is_single
                if not first:
                    await self._sleep(self._overlap(newer))
                elif first.is_temporary():
                    await self._sleep(self._retry(first))
                elif not first.error and first.result.get("queued") and not first.is_single:
                    # 29: the node keeps the position for a single request.
                    self._turn, self._is_single = first.turn, True
                    self._backoff.reset()
                    self._retire(newer)
                elif not first.is_lapsed():
                    return self._conclude(first)
        finally:
            for attempt in self._attempts:
                attempt.stop()
            self._attempts.clear()

    def abort(self, error: EvermindError) -> None:
        """Make the call raise `error`."""
        self._aborted = error
        self._wake()

    def _send(self) -> Attempt:
        request, operation = self.request, self._operation
        if self._body is None or (self._window_end or math.inf) - now() <= _RENEW_BEFORE:
            if operation and self._tries:
                operation.renew()
            self._body = self._encode()
        endpoint = self._cluster.endpoint(self._turn)
        attempt = Attempt(request, self._body, self._turn, endpoint, self._wake)
        attempt.api_key = self._cluster.api_key
        attempt.is_single = self._is_single
        attempt.is_fresh = request.trouble is not None or self._hedges > 0
        attempt.window_end = self._window_end
        if operation:
            attempt.client, attempt.operation = operation.client.hex, operation.header()
        if self._tries:
            self._attempts = [each for each in self._attempts if each.is_open]
        self._attempts.append(attempt)
        self._tries += 1
        self._batcher.send(attempt)
        return attempt

    def _encode(self) -> str:
        """Return the body, for an acquire with the next window of its wait."""
        request = self.request
        if request.body is None:
            return ""
        if not request.window_max:
            return encode(request.body)
        rest = max(0.0, self._waits_until - now()) if self._tries else request.window
        span_ms = math.ceil(min(rest, request.window_max) * 1000)
        self._window_end = deadline(now(), span_ms) if rest > request.window_max else None
        retries = math.ceil(span_ms / _RETRY_DELAY_MAX_MS)
        delay_ms = retries and math.ceil(span_ms / retries)
        return encode({**request.body, "retryAttempts": retries, "retryDelay": delay_ms})

    def _patience(self) -> float:
        """Return the time without a response until another request is sent (14, 15)."""
        request = self.request
        # Each request of a watcher counts against the server's limit on watchers.
        if request.once or (request.window and request.method == "GET"):
            return math.inf
        several = len(self._cluster.endpoints) > 1
        patience = math.inf
        if request.window + request.grace > _REQUEST_MAX:
            patience = min(self._overlap_after, _OVERLAP_AFTER if several else _OVERLAP_AFTER_ALONE)
        # One address can stand for several nodes, so urgent calls are hedged there too.
        if (several or request.hedge) and (not self._hedges or now() >= self._waits_until):
            patience = min(patience, (request.hedge or 1.0) * (1 << min(self._hedges, 8)))
        return patience

    def _decisive(self, newer: Attempt) -> Attempt | None:
        """Return the attempt that decides the next step. Failures of the older one do not."""
        older = self._older
        is_final = older and older.is_done and not (older.is_temporary() or older.is_lapsed())
        if newer.is_done and not (is_final and newer.is_temporary()):
            return newer
        return older if is_final else None

    def _retire(self, attempt: Attempt) -> None:
        """Keep awaiting an unanswered attempt beside its successor."""
        if self._older and self._older.is_open:
            self._loop.call_later(_HANDOVER, self._older.stop)
        self._older = attempt if attempt.is_open else None
        if self._older:
            self._loop.call_later(attempt.sent + self._limit - now(), attempt.stop)

    def _overlap(self, attempt: Attempt) -> float:
        """Handle a request that waits for its lock, or whose node hangs. Return the next start."""
        self._retire(attempt)
        self._hedges += 1
        self._is_uncertain = self._is_single = True
        self._turn = max(attempt.turn + 1, self._cluster.turn)
        if now() < self._waits_until:
            self._backoff.reset()
            return 0
        error = self.request.trouble = attempt.overdue()
        self._backoff.note(self._waits_until)
        if now() < self._waits_until + self.request.grace:
            return 0
        self._cluster.leave(attempt.turn)
        return self._after(error, attempt.sent, 0)

    def _retry(self, attempt: Attempt) -> float:
        """Handle a temporary failure. Return the start of the next attempt, or raise."""
        request, error, time = self.request, attempt.error, now()
        assert error
        request.trouble = error
        self._turn = max(attempt.turn + 1, self._cluster.turn)
        self._cluster.leave(attempt.turn)
        if error.status == 410:
            self._gone = error
        if self._tries >= len(self._cluster.endpoints) and (self._gone or _is_untrusted(error)):
            raise self._gone or error
        if request.once and not attempt.had_no_effect():
            message = f"the request may have taken effect: {error}"
            raise OutcomeUnknown(message, "outcome_unknown") from error
        self._is_uncertain |= not attempt.had_no_effect()
        if attempt.is_expired():
            self._restart(error)
        else:
            self._has_arrived |= attempt.has_arrived()

        # 13: only these two errors concern every node.
        since = attempt.sent
        least = (error.retry_after or 0) if error.status == 429 or error.code == "restoring" else 0
        if time < self._waits_until:
            age = time - attempt.sent
            if (attempt.is_foreign or attempt.is_broken) and age >= 1:
                # The request was probably queued. A proxy that has cut it will do so again.
                self._backoff.reset()
                since = time
                if attempt.is_foreign or age >= _IDLE_CUT_MIN:
                    self._overlap_after = max(1, min(self._overlap_after, age * 0.8))
            elif error.code == "restoring":
                # The hold-off counts as waiting. The next request waits only for the time left.
                self._backoff.reset()
                since, least = time, min(max(least, 1), _HOLD_OFF_POLL, self._waits_until - time)
                self._body = None
        return self._after(error, since, least)

    def _after(self, error: EvermindError, since: float, least: float) -> float:
        delay = self._backoff.next(since, now(), least)
        if delay is None:
            raise self._gone or error
        log.debug("retrying %s in %.2f s: %s", self.request.path.partition("?")[0], delay, error)
        return now() + delay

    def _restart(self, error: EvermindError) -> None:
        """Continue under a new client id (11). A uuid acquires and releases a lock only once."""
        if self._operation:
            self._operation.restart()
        if self.request.path == "/lock/extend" and (self._is_uncertain or self._has_arrived):
            message = "an earlier attempt may have extended the lease"
            raise OutcomeUnknown(message, "outcome_unknown") from error
        self._is_forgotten |= self._is_uncertain
        self._has_arrived = False
        self._older = None

    def _conclude(self, attempt: Attempt) -> Attempt:
        error = attempt.error
        if attempt.is_foreign:
            self._cluster.leave(attempt.turn)
        else:
            self._cluster.stay(attempt.turn)
            # Other refusals happen before the cluster records the client id.
            if self._operation and (not error or error.status in (404, 409, 423)):
                self._operation.answered()
                if error and self._is_forgotten and self.request.path == "/lock/release":
                    # The earlier attempt has probably released the lock. `error` stays set.
                    return attempt
        if error:
            raise error
        return attempt

    async def _sleep(self, until: float, newer: Attempt | None = None) -> None:
        """Wait until a time, or until `newer` or its predecessor is decisive."""
        while not self._aborted:
            if newer and self._decisive(newer):
                return
            time = now()
            if time >= self._expires:
                raise self.request.trouble or Unavailable("no response in time", "unreachable")
            if time >= until:
                return
            self._waiter = self._loop.create_future()
            timer = self._loop.call_later(min(until, self._expires) - time, self._wake)
            try:
                await self._waiter
            finally:
                timer.cancel()
        raise self._aborted

    def _wake(self) -> None:
        if self._waiter and not self._waiter.done():
            self._waiter.set_result(None)


def _is_untrusted(error: BaseException | None) -> bool:
    while error and not (isinstance(error, ssl.SSLCertVerificationError) or is_plaintext(error)):
        error = error.__cause__
    return error is not None
