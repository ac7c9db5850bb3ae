"""The optional fields of a release (docs/reference/clients.md#outcomes)."""

from typing import Any, Literal

from evermind._config import CONTROL
from evermind._time import LEASE_MAX, Duration, millis

type Outcome = Literal["success", "failure"]

_MESSAGE_BYTES_MAX = 256


def release_fields(after: Duration, outcome: Outcome | None, message: str | None) -> dict[str, Any]:
    """Validate the arguments of a release, and return them as the API's fields."""
    fields: dict[str, Any] = {}
    if after_ms := millis("after", after, 0, LEASE_MAX):
        fields["after"] = after_ms
    if outcome is not None or message:
        if outcome not in ("success", "failure"):
            raise ValueError(f'outcome must be "success" or "failure", not {outcome!r}')
        fields["outcome"] = outcome
    if message:
        encoded = CONTROL.sub(" ", message).encode(errors="replace")
        fields["outcomeMessage"] = encoded[:_MESSAGE_BYTES_MAX].decode(errors="ignore")
    return fields


def block_outcome(error: BaseException | None) -> dict[str, Any]:
    """Return the fields for a block that has ended with `error`, whose text may have secrets."""
    if error is None or (isinstance(error, SystemExit) and error.code in (None, 0)):
        return {"outcome": "success"}
    return release_fields(0, "failure", type(error).__name__)
