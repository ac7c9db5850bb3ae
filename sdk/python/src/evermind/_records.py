"""The values that calls return."""

import math
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from evermind._time import now


class Lease:
    """A grant of a lock, with its fencing token and its deadline."""

    def __init__(
        self, keys: tuple[str, ...], uuid: str, fencing_token: int, fence_from: int, deadline: float
    ) -> None:
        """@private"""  # noqa: D415
        self.key: str = keys[0]
        """The lock's key, without the client's prefix: a pool's member, or the first of several."""
        self.keys = keys
        """All keys of the grant, without the client's prefix."""
        self.uuid = uuid
        """The holder's id. Keep it secret: it authorizes extending and releasing the lock."""
        self.fencing_token = fencing_token
        """A number above the token of every earlier grant. Send it with each write.

        The resource should reject tokens below the highest `fence_from` that it has seen. That
        stops a paused process whose lease has expired.
        """
        self.fence_from = fence_from
        """The lowest fencing token that the resource should still accept.

        It is `fencing_token` for an exclusive lock, the first reader's token for a shared lock,
        and 0 for a semaphore.
        """
        self._deadline = deadline

    def remaining(self) -> float:
        """Return the seconds for which the lock is certain to be held, or 0. Needs no network."""
        return max(0.0, self._deadline - now())

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.key!r} fencing_token={self.fencing_token}>"


@dataclass(frozen=True)
class Stage:
    """The work of a process that has adopted a grant."""

    number: int
    """The stage's number, which is higher than that of every earlier stage of the grant."""
    owner: str | None
    """The label of the process."""
    running_for: float
    """The seconds since the stage's start."""
    expires_in: float
    """The seconds until the stage lapses, unless it is renewed."""
    release_pending: bool
    """True if another process has released the grant, which then ends with this stage."""


def stage_of(fields: Mapping[str, Any]) -> Stage | None:
    """Return the stage in a read or in the response to a release."""
    if not isinstance(stage := fields.get("stage"), dict):
        return None
    return Stage(
        number=stage.get("number", 0),
        owner=stage.get("owner"),
        running_for=stage.get("runningFor", 0) / 1000,
        expires_in=stage.get("expiresIn", 0) / 1000,
        release_pending=stage.get("releasePending", False),
    )


class Released(float):
    """The result of a release: the seconds for which the lock stays closed, or 0 if it is free."""

    stage: Stage | None = None
    """The stage that still runs, if any. The lock stays held for as long as it is renewed."""


@dataclass(frozen=True)
class Holder:
    """A holder of a lock, as other clients see it."""

    fencing_token: int
    """The token of the holder's grant."""
    expires_in: float
    """The remaining lease in seconds, or `math.inf` if it never expires."""
    owner: str | None
    """The holder's label."""
    metadata: Mapping[str, Any] | None
    """The metadata of the holder's acquire."""
    released: bool
    """True if the lock only stays closed, after a forced release or a release with `after`."""
    stage: Stage | None = field(default=None, kw_only=True)
    """The stage that runs, if any. A grant without one can still be in use."""


@dataclass(frozen=True)
class LockInfo(Holder):
    """The state of a lock that is held. The inherited fields describe its oldest holder."""

    key: str
    """The lock's key, without the client's prefix."""
    waiting: int
    """The length of the lock's queue."""
    shared: bool
    """True for a shared lock."""
    limit: int | None
    """The number of permits, if the key is a semaphore."""
    holders: tuple[Holder, ...]
    """The 100 oldest holders. Empty if only the `lock_delay` of an expired lease is left."""


@dataclass(frozen=True)
class Leader:
    """The leader of an election."""

    fencing_token: int
    """A number above the token of every earlier leader."""
    value: str | None
    """The value of the leader's campaign."""


@dataclass(frozen=True)
class Freeze:
    """A freeze, which stops new grants on one key or on every key with a prefix."""

    id: str
    """The id, by which an operator changes or removes the freeze."""
    key: str | None
    """The frozen key, without the client's prefix, or `None` for a frozen prefix."""
    prefix: str | None
    """The frozen prefix, without the client's prefix, or `None`. If empty, it covers all keys."""
    reason: str
    """The explanation that the operator has given."""
    owner: str | None
    """The label of the operator."""
    expires_in: float
    """The seconds until the freeze ends, or `math.inf` if it lasts until it is removed."""


def freeze_of(fields: Mapping[str, Any]) -> Freeze | None:
    """Return the freeze in an event or an error of the API."""
    if not isinstance(freeze := fields.get("freeze"), dict):
        return None
    return Freeze(
        id=freeze.get("id", ""),
        key=freeze.get("key"),
        prefix=freeze.get("prefix"),
        reason=freeze.get("reason", ""),
        owner=freeze.get("owner"),
        expires_in=freeze.get("expiresIn", math.inf) / 1000,
    )


@dataclass(frozen=True)
class Event:
    """A change of a lock, or a marker in the stream of changes."""

    type: str
    """`granted`, `released`, `expired`, `force_released`, `queued` or another type of the API.

    After `finished` the lock is not free: the holder has only reported its outcome.

    A snapshot consists of `held` events and one `progress`. `lagged` marks a gap in the stream.
    """
    key: str | None
    """The lock's key, without the client's prefix.

    `None` for `frozen` and `unfrozen`, whose target is in `freeze`.
    """
    fencing_token: int | None
    """The token of the grant that the event is about."""
    owner: str | None
    """The label of the holder or waiter."""
    cursor: str | None
    """The event's position. Pass it as `after` to resume."""
    data: Mapping[str, Any] = field(repr=False)
    """The whole event as the API sent it, with times in milliseconds.

    It may have `outcome` and `outcomeMessage` after a run, `waitedMs` after a wait, and `forced`
    with `by` and `reason` after a forced release.
    """

    @property
    def freeze(self) -> Freeze | None:
        """The freeze of a `frozen` or `unfrozen` event."""
        return freeze_of(self.data)
