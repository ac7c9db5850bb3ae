"""One try of a call."""

import json
from collections.abc import Callable
from typing import Any

from evermind._errors import NOTHING_DONE, EvermindError, Unavailable, class_of, not_understood
from evermind._http.connection import Cancel, Response
from evermind._http.endpoint import Endpoint, NotSent
from evermind._http.request import Request
from evermind._http.secrets import redact
from evermind._time import now

_CLUSTER_HINT = "; hint: check the endpoints, or restart the client if its cluster was replaced"


def is_plaintext(failure: BaseException | None) -> bool:
    """Return `True` if the reply to a TLS handshake was not TLS."""
    # The reason depends on the version of OpenSSL.
    reasons = ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE")
    return isinstance(failure, NotSent) and getattr(failure.__cause__, "reason", None) in reasons


def _hint(failure: Exception) -> str:
    """Return the end of the message for a failure that a wrong endpoint usually causes."""
    if isinstance(failure.__cause__, ConnectionRefusedError):
        return "; hint: check that the cluster is running, and check EVERMIND_BASE_URL"
    if is_plaintext(failure):
        return "; hint: if the cluster does not use TLS, use http://"
    return ""


class Attempt:
    """A request to one endpoint, and later its outcome: `result` or `error`."""

    api_key = ""
    """The key of the request, which its error must not repeat."""
    client = ""
    operation = ""
    is_single = False
    """True if it must not be, or was not, part of a batch."""
    is_fresh = False
    """True if it needs a new connection."""
    is_open = True
    is_done = False
    is_foreign = False
    """True if the response is not from Evermind, but for example from a proxy."""
    is_broken = False
    """True if the connection broke or was refused."""
    window_end: float | None = None
    """The earliest end of this attempt's window, if the wait is longer."""
    cancel: Cancel | None = None
    error: EvermindError | None = None
    result: dict[str, Any]

    def __init__(
        self, request: Request, body: str, turn: int, endpoint: Endpoint, wake: Callable[[], None]
    ) -> None:
        self.request = request
        self.body = body
        self.turn = turn
        self.endpoint = endpoint
        self.sent = now()
        self._wake = wake

    def stop(self) -> None:
        """Cancel the request, if it is still in progress."""
        if self.is_open:
            self.is_open = False
            if self.cancel:
                self.cancel()
                self.cancel = None

    def receive(self, outcome: Response | Exception) -> None:
        """Take the response to a single request, or the reason why there is none."""
        if isinstance(outcome, Exception):
            self.is_broken = True
            message = f"no response from {self.endpoint.name}: {outcome}{_hint(outcome)}"
            error = Unavailable(message, "unreachable")
            error.__cause__ = outcome
            self._finish(error)
        else:
            body = {} if outcome.status == 204 else parse(outcome.body)
            delay = outcome.headers.get(b"retry-after", b"")[:9]
            self.answer(outcome.status, body, int(delay) if delay.isdigit() else None)

    def answer(self, status: int, body: object, retry_after: float | None) -> None:
        """Take a parsed response."""
        if isinstance(body, dict):
            if isinstance(body.get("code"), str):
                problem = redact(body, self.api_key)
                code = problem["code"]
                message = str(problem.get("message") or problem.get("detail") or code)
                if code == "wrong_cluster":
                    message += _CLUSTER_HINT
                self._finish(class_of(code)(message, code, status, problem, retry_after))
                return
            if 200 <= status < 300:
                self.result = body
                self._finish(None)
                return
        self.is_foreign = True
        if status < 300:
            error = not_understood()
        elif status < 400:
            # Another origin must not get the API key.
            message = f"{self.endpoint.name} redirects: use its target as the endpoint"
            error = EvermindError(message, "redirected")
        else:
            message = f"HTTP {status} from {self.endpoint.name}, without an Evermind error"
            error = class_of(f"http_{status}")(message, f"http_{status}")
        error.status, error.retry_after = status, retry_after
        self._finish(error)

    def expire(self) -> None:
        """Give up, if the request is still in progress."""
        if self.is_open:
            if self.cancel:
                self.cancel()
            self._finish(self.overdue())

    def overdue(self) -> Unavailable:
        """Create the error for a response that has not arrived in time."""
        return Unavailable(f"no response from {self.endpoint.name} in time", "unreachable")

    def is_temporary(self) -> bool:
        """Return `True` if the attempt has failed, and another may succeed."""
        if not self.error:
            return False
        status = self.error.status
        if status is None:
            return True
        if self.is_foreign:
            return status >= 500 or status in (408, 429)
        # 410: another node may still have the events. 421: it may belong to the client's cluster.
        return status in (410, 421, 429, 503, 504) or self.is_expired()

    def is_expired(self) -> bool:
        """Return `True` if the cluster no longer accepts the operation's number."""
        return self.error is not None and self.error.code in ("client_expired", "operation_stale")

    def is_lapsed(self) -> bool:
        """Return `True` if a refusal only ends one window of a longer wait, after a pause."""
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
            error.status == 429
            or error.code in (*NOTHING_DONE, "internal", "client_expired")
            or not self.has_arrived()
        )

    def _finish(self, error: EvermindError | None) -> None:
        if self.is_open:
            self.is_open = False
            self.is_done = True
            self.error = error
            self.cancel = None
            self._wake()


def parse(body: bytes) -> object:
    """Return the JSON value of a body, or `None`."""
    try:
        return json.loads(body.decode())
    except (ValueError, RecursionError):
        return None


def numbers(result: dict[str, Any], *names: str) -> list[int]:
    """Return these integer fields of a response, or raise if one is missing."""
    values: list[Any] = [result.get(name) for name in names]
    for value in values:
        if type(value) is not int:
            raise not_understood()
    return values
