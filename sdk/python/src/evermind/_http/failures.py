"""The failures of a call (docs/internals/client-protocol.md#endpoints-that-fail)."""

from collections.abc import Iterable

from evermind._errors import NOTHING_DONE, EvermindError, OutcomeUnknown
from evermind._http.attempt import Attempt
from evermind._http.node import Node
from evermind._http.operations import Operation
from evermind._http.spec import CallSpec
from evermind._runtime.causes import tls_hint
from evermind._runtime.tunnel import TunnelRefused


class Failures:
    """Knows what the earlier attempts of a call may have done, and why they have failed."""

    gone: EvermindError | None = None
    """The 410 of a node that no longer has the requested events."""
    is_forgotten = False
    """True if an attempt may have taken effect under a client id that has expired."""
    _has_arrived = False
    """True if an attempt under this client id may have reached the cluster."""
    _has_mismatched = False

    def __init__(self, spec: CallSpec, operation: Operation | None) -> None:
        self.failed: dict[Node, Attempt] = {}
        """The last attempt that has failed or was late, by its node."""
        self._spec = spec
        self._operation = operation

    def record(self, attempt: Attempt, error: EvermindError) -> None:
        """Record a temporary failure of the newest attempt. Raise if no other may follow."""
        spec = self._spec
        # The code of a response explains more than a later network error.
        if error.status or not (spec.trouble and spec.trouble.status == 503):
            spec.trouble = None if attempt.is_expired() else error
        if error.status == 401:
            spec.refused_token = attempt.api_key
        if error.status == 410 and not attempt.is_foreign:
            self.gone = error
        if spec.once and not attempt.had_no_effect():
            if _looks_permanent(attempt):
                raise error
            message = f"the request may have taken effect: {error}"
            raise OutcomeUnknown(message, "outcome_unknown") from error
        spec.is_uncertain |= not attempt.had_no_effect()
        if attempt.is_expired():
            self._restart(error)
        else:
            self._has_arrived |= attempt.has_arrived()

    def looks_permanent(self, nodes: Iterable[Node]) -> bool:
        """Return `True` if every node is probably misconfigured."""
        return all(node in self.failed and _looks_permanent(self.failed[node]) for node in nodes)

    def with_doubt(self, error: EvermindError) -> EvermindError:
        """Return the error of a call that gives up. "Nothing was done" covers only one attempt."""
        is_refusal = error.code in NOTHING_DONE and (error.status or 0) >= 500
        if not (is_refusal and self._operation and self._spec.is_uncertain):
            return error
        message = f"an earlier attempt may have taken effect; the last one got {error.code}"
        return OutcomeUnknown(message, "outcome_unknown", 504)

    def explain(self, error: EvermindError) -> EvermindError:
        """Add the different causes at the other nodes to the message of `error`."""
        causes = (each.error or each.overdue() for each in self.failed.values())
        error.args = ("; ".join(dict.fromkeys(map(str, (error, *causes)))),)
        return error

    def _restart(self, error: EvermindError) -> None:
        """Continue under a new client id. A uuid acquires and releases a lock only once."""
        spec = self._spec
        if error.code == "idempotency_mismatch":
            # A clone of this process explains one mismatch, but cannot know the new id.
            if self._has_mismatched:
                raise error
            self._has_mismatched = True
        if self._operation:
            self._operation.restart()
        if spec.path == "/lock/extend" and (spec.is_uncertain or self._has_arrived):
            message = "an earlier attempt may have extended the lease"
            raise OutcomeUnknown(message, "outcome_unknown") from error
        self.is_forgotten |= spec.is_uncertain
        self._has_arrived = False


def _looks_permanent(attempt: Attempt) -> bool:
    """Return `True` for a refused certificate, a port without TLS, or a foreign refusal."""
    error = attempt.error
    if not error or attempt.is_outdated:
        return False
    cause = error.__cause__ and error.__cause__.__cause__
    if isinstance(cause, TunnelRefused):
        return _is_lasting(cause.status)
    if attempt.is_foreign and error.status:
        return _is_lasting(error.status)
    return bool(tls_hint(error.__cause__))


def _is_lasting(status: int) -> bool:
    return status < 500 and status not in (408, 429)
