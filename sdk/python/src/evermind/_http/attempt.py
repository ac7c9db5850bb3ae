"""One try of a call."""

import json
from collections.abc import Callable
from typing import Any, Protocol

from evermind._errors import (
    NOTHING_DONE,
    RATE_LIMITED,
    EvermindError,
    OutcomeUnknown,
    Unavailable,
    class_of,
    not_understood,
)
from evermind._http.node import Node
from evermind._http.spec import CallSpec
from evermind._runtime.causes import NAME_HINT, NotSent, hint
from evermind._runtime.parser import Response
from evermind._secrets import redact
from evermind._time import now

_EXPIRED = ("client_expired", "operation_stale", "idempotency_mismatch")
_CLUSTER_HINT = "; hint: check the endpoints, or restart the client if its cluster was replaced"

_decode = json.JSONDecoder().decode


class _Exchange(Protocol):
    ended: float
    late_at: float
    jitter: float

    def is_connected(self) -> bool: ...
    def may_arrive(self) -> bool: ...
    def lag(self) -> float: ...
    def mark_slow(self, closes_idle: bool = False) -> None: ...
    def retry_time(self, ceiling: float) -> float: ...


class Attempt:
    """A request to one endpoint, and later its outcome: `result` or `error`."""

    api_key = ""
    """The key of the request, which its error must not repeat."""
    client = ""
    operation = ""
    is_single = False
    """True if it must not be, or was not, part of a batch."""
    may_wait = False
    """True if the body has a window."""
    is_repeat = False
    """True for a hedge or a retry."""
    is_node_reachable = False
    """True if the node has answered the call's last attempt, so its idle connections work."""
    is_accepted = False
    """True once the cluster has ordered the release or queued the acquire. The outcome follows."""
    last_heartbeat = 0.0
    """The time of the head or the last heartbeat of a waiting acquire, if there was one."""
    part = 0
    """The number of the window, within a long wait."""
    is_charged = False
    """True if it needs a token of the retry throttle."""
    avoid: frozenset[Node] = frozenset()
    """The nodes that the call has tried."""
    exchange: _Exchange | None = None
    """The HTTP request, once the attempt has left the client's queue."""
    is_outdated = False
    """True if it has failed with an API key or a CA that may have been replaced since."""
    is_open = True
    is_done = False
    is_foreign = False
    """True if the response is not from Evermind, but for example from a proxy."""
    window_end: float | None = None
    """The earliest end of this attempt's window, if the wait is longer."""
    cancel: Callable[[], object] | None = None
    error: EvermindError | None = None

    def __init__(self, spec: CallSpec, body: str, node: Node, wake: Callable[[], None]) -> None:
        self.spec = spec
        self.body = body
        self.node = node
        self.sent = now()
        # A repeated release also succeeds if it finds the lock free, and then has no result.
        self.result: dict[str, Any] = {}
        self._wake = wake

    def stop(self) -> None:
        """Cancel the request, if it is still in progress."""
        if self.is_open:
            self.is_open = False
            if self.cancel:
                self.cancel()
                self.cancel = None
            self.spec.may_have_arrived |= bool(self.exchange and self.exchange.may_arrive())

    def prefers_async(self) -> bool:
        """Return `True` if the attempt asks the leader for an acceptance."""
        return self.spec.on_accept is not None and not self.is_repeat

    def accept(self) -> None:
        """Take an acceptance, which another member of the batch may have asked for."""
        self.is_accepted = self.may_wait
        if self.is_open and self.prefers_async():
            assert self.spec.on_accept
            self.is_accepted = True
            self.spec.on_accept()

    def record_heartbeat(self) -> None:
        """Take a heartbeat, which shows that the node still has the acquire in its queue."""
        self.last_heartbeat = now()
        self._wake()

    def receive(self, outcome: Response | Exception) -> None:
        """Take a whole response, or the reason why there is none."""
        if isinstance(outcome, Exception):
            message = f"no response from {self.node.name}: {outcome}{hint(outcome)}"
            error = Unavailable(message, "unreachable")
            error.__cause__ = outcome
            self._finish(error)
        else:
            body = {} if outcome.status == 204 else parse(outcome.body)
            if body is None and outcome.status < 300 and b"evermind-cluster" in outcome.headers:
                # If a response has no length, a broken connection looks like the end of its body. A
                # success from a node that is not valid JSON was therefore cut off.
                self.receive(ConnectionError("the response is incomplete"))
                return
            delay = outcome.headers.get(b"retry-after", b"")
            self.answer(outcome.status, body, int(delay[:9]) if delay.isdigit() else None)
            if self.error and self.is_foreign and b"This port uses TLS" in outcome.body:
                self.error.args = (f"{self.error}; hint: the port uses TLS, so use https://",)

    def answer(self, status: int, body: object, retry_after: float | None) -> None:
        """Take a parsed response."""
        if isinstance(body, dict) and not _is_from_gateway(status, body):
            if isinstance(body.get("code"), str):
                problem = redact(body, self.api_key)
                code = problem["code"]
                message = str(problem.get("message") or problem.get("detail") or code)
                # A line break could forge a log record.
                message = message if message.isprintable() else repr(message)
                if code == "wrong_cluster":
                    message += _CLUSTER_HINT
                self._finish(class_of(code)(message, code, status, problem, retry_after))
                return
            if 200 <= status < 300 and self.spec.is_confirmed_by(status, body):
                self.result = body
                self._finish(None)
                return
        self.is_foreign = True
        if status < 300:
            error = not_understood()
        elif status < 400:
            # Redirects are not followed, because another origin must not get the API key.
            message = f"{self.node.name} redirects: use its target as the endpoint"
            error = EvermindError(message, "redirected")
        else:
            message = f"HTTP {status} from {self.node.name}, without an Evermind error"
            error = class_of(f"http_{status}")(message, f"http_{status}")
        error.status, error.retry_after = status, retry_after
        self._finish(error)

    def overdue(self) -> EvermindError:
        """Create the error for a response that has not arrived in time."""
        message = f"no response from {self.node.name} in time"
        if not self.node.address:
            message = f"the name {self.node.resolver.host} was not resolved in time{NAME_HINT}"
        if self.spec.once and self.exchange:
            return OutcomeUnknown(message, "outcome_unknown")
        return Unavailable(message, "unreachable")

    def retry_after(self) -> float:
        """Return the seconds of a `Retry-After` that the client obeys, or 0."""
        error = self.error
        if error and (error.status == 429 or error.code == "restoring"):
            return error.retry_after or 0
        return 0

    def is_waiting(self) -> bool:
        """Return `True` if the attempt was sent as a request that may wait at its node."""
        return self.may_wait and self.is_single and self.exchange is not None

    def is_queued(self) -> bool:
        """Return `True` if a batch reports that the acquire has to wait."""
        if self.is_single or self.error or not self.is_done:
            return False
        return self.may_wait and bool(self.result.get("queued"))

    def is_final(self) -> bool:
        """Return `True` if the attempt has the outcome of its call."""
        if self.error:
            return not (self.is_temporary() or self._ends_only_window())
        return self.is_done and not self.is_queued()

    def is_temporary(self) -> bool:
        """Return `True` if the attempt has failed, and another may succeed."""
        if not self.error:
            return False
        status = self.error.status
        if status is None or self.is_outdated or self.is_foreign:
            return True
        # 410: another node may still have the events. 421: it may belong to the client's cluster.
        return status in (410, 421, 429, 503, 504) or self.is_expired()

    def is_expired(self) -> bool:
        """Return `True` if the cluster no longer accepts the operation's number."""
        return self.error is not None and self.error.code in _EXPIRED

    def _ends_only_window(self) -> bool:
        """Return `True` if a refusal only ends one window of a longer wait.

        If the process is paused, the server may end a window before the call has sent the next.
        """
        is_held = self.error is not None and self.error.code == "lock_held"
        return is_held and self.window_end is not None and self.window_end <= now()

    def has_arrived(self) -> bool:
        """Return `True` if the request may have reached the client's cluster."""
        error = self.error
        return not error or not (error.status == 421 or isinstance(error.__cause__, NotSent))

    def had_no_effect(self) -> bool:
        """Return `True` if the request was certainly not applied. A proxy's 503 is no proof."""
        error = self.error
        return error is not None and (
            error.status in (401, 429)
            or error.code in (*NOTHING_DONE, "internal", *_EXPIRED)
            or not self.has_arrived()
        )

    def _finish(self, error: EvermindError | None) -> None:
        if self.is_open:
            self.spec.may_have_arrived |= not (error and isinstance(error.__cause__, NotSent))
            self.is_open = False
            self.is_done = True
            self.error = error
            self.cancel = None
            self._wake()


def _is_from_gateway(status: int, body: dict[str, Any]) -> bool:
    """Return `True` for an error that no node sends, even if it has a `code`."""
    return status == 502 or (status == 429 and body.get("code") not in RATE_LIMITED)


def parse(body: bytes) -> object:
    """Return the JSON value of a body, or `None`."""
    try:
        return _decode(body.decode())
    except ValueError, RecursionError:
        return None


def numbers(result: dict[str, Any], *names: str) -> list[int]:
    """Return these integer fields of a response, or raise if one is missing."""
    values: list[Any] = list(map(result.get, names))
    if not all(map(is_number, values)):
        raise not_understood()
    return values


def is_number(value: object) -> bool:
    """Return `True` for an integer that a node may send."""
    return type(value) is int and 0 <= value < 2**64
