"""The times and the body of a call's attempts (docs/reference/clients.md, rules 3 and 5)."""

import math

from evermind._http.attempt import Attempt
from evermind._http.backoff import ceiling, jitter
from evermind._http.request import Request, encode
from evermind._time import deadline, now

# A waiting request gets a successor after this time, with several endpoints and with one. Both
# share a position in the queue, which therefore survives the failure of a node.
_OVERLAP_AFTER = 12.0
_OVERLAP_AFTER_ALONE = 24.0
# A request that may wait, and was open for this long, has probably been queued.
_QUEUED_AFTER = 0.5
# A connection that breaks after this time may have hit a proxy's idle timeout.
_IDLE_CUT_MIN = 4.0
# The longest time by which a busy client postpones a hedge.
_LAG_MAX = 1.0
# A long wait is renewed this long before its window ends.
_RENEW_BEFORE = 40.0
# The longest pause in the hold-off after a restore, which an operator may end early.
_HOLD_OFF_POLL = 5.0
# The server's limit. Fewer retries use less quota.
_RETRY_DELAY_MAX_MS = 60_000
# A call gives up after this many prompt 401s in a row: a provider may never run out of tokens.
_REFUSALS_MAX = 3
_REFUSAL_LATE = 1.0


class Schedule:
    """Decides when a call sends its next attempt, and for how long that attempt may wait."""

    hedges = 0
    is_queued = False
    """True once the acquire probably has a position in its lock's queue."""
    window_end: float | None = None
    """The earliest end of the body's window, if the wait is longer."""
    _failures = 0
    _refusals = 0
    _was_cut = False
    _body_until = math.inf

    def __init__(self, request: Request, timeout: float) -> None:
        self._request = request
        self._first_hedge = request.hedge or min(1, timeout / 3)
        self._timeout = timeout if request.timeout is None else request.timeout
        self._overlap_after = request.overlap_after
        self.waits_until = now() + request.window
        self.expires = self.waits_until + self._timeout
        self._encode(request.window)

    def renew_body(self) -> bool:
        """Give the body the rest of the wait, if its window no longer fits. Return `True` then."""
        if now() < self._body_until:
            return False
        self._encode(max(0, self.waits_until - now()))
        return True

    def record_queued(self) -> None:
        """Record that a request has probably waited in the lock's queue, which ends the backoff."""
        self._failures, self._refusals, self.is_queued = 0, 0, True

    def hedge_time(self, attempt: Attempt, has_spare: bool, is_sole: bool) -> float:
        """Return the time at which an unanswered attempt gets a hedge or a successor."""
        request, delay = self._request, self._first_hedge
        # Each request of a watcher counts against the server's limit on watchers.
        if attempt.exchange and (request.once or request.grace):
            return math.inf
        if not has_spare:
            delay *= 2
        elif self.hedges and not request.hedge:
            delay /= 2
        if not attempt.is_waiting() or attempt.sent >= self.waits_until:
            # Hedges would add to the load of a busy client, and move it away from a healthy node.
            lag = attempt.exchange.lag() if attempt.exchange else 0
            return attempt.sent + delay + min(lag, _LAG_MAX)
        if self.hedges or is_sole:
            delay = _OVERLAP_AFTER_ALONE if is_sole else _OVERLAP_AFTER
        overdue = self.waits_until + self._first_hedge
        time = attempt.sent + min(delay, self._overlap_after)
        return time if time < self.waits_until else overdue

    def retry_time(self, attempt: Attempt, is_sole: bool) -> float:
        """Return the start of the attempt that follows a temporary failure, or raise its error."""
        error, time = attempt.error, now()
        assert error
        # Only these two errors concern every node.
        least = (error.retry_after or 0) if error.status == 429 or error.code == "restoring" else 0
        if time < self.waits_until:
            age = time - attempt.sent
            if error.code == "restoring":
                # The hold-off counts as waiting. The next request waits only for the time left.
                least = min(max(least, 1), _HOLD_OFF_POLL, self.waits_until - time)
                self._failures, self._body_until = 0, time
            elif attempt.is_waiting() and age >= _QUEUED_AFTER:
                self.record_queued()
                # A proxy that has cut the request will do so again. A node fails only once.
                is_cut = attempt.is_broken and age >= _IDLE_CUT_MIN
                if attempt.is_foreign or (is_cut and (is_sole or self._was_cut)):
                    self._overlap_after = max(1, min(self._overlap_after, age * 0.8))
                self._was_cut |= is_cut
        if error.status == 401:
            # A late 401 is due to an expiry or a deletion while the request was waiting.
            self._refusals = self._refusals + 1 if time - attempt.sent < _REFUSAL_LATE else 0
        if self._refusals >= _REFUSALS_MAX or (least and time + least >= self.expires):
            raise error
        longest = ceiling(self._failures)
        if time + longest > self.waits_until:
            # One delay must not use up the time limit.
            longest = min(longest, max(self._timeout / 4, ceiling(0)))
        self._failures += 1
        if attempt.exchange:
            return attempt.exchange.retry_time(longest) + least
        return time + jitter() * longest

    def _encode(self, rest: float) -> None:
        request = self._request
        self._body_until = math.inf
        if request.body is None or not request.window_max:
            self.body = "" if request.body is None else encode(request.body)
            self.may_wait = request.window > 0
            return
        span_ms = math.ceil(min(rest, request.window_max) * 1000)
        retries = math.ceil(span_ms / _RETRY_DELAY_MAX_MS)
        delay_ms = retries and math.ceil(span_ms / retries)
        self.body = encode({**request.body, "retryAttempts": retries, "retryDelay": delay_ms})
        self.may_wait = span_ms > 0
        self.window_end = deadline(now(), span_ms) if rest > request.window_max else None
        if self.window_end:
            self._body_until = self.window_end - _RENEW_BEFORE
        elif rest > self._first_hedge:
            # After an outage the window starts late, and would outlast the call.
            self._body_until = self.waits_until
