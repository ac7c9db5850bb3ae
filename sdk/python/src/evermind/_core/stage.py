"""An adoption, whose work runs as a stage of the grant (docs/reference/spec.md#stages)."""

import logging
import math
from functools import partial
from typing import Any, Literal

from evermind._core.acquire import Acquire, Granted, name_lock
from evermind._core.grant import Grant
from evermind._core.leased import LeasedGrant, renewal_request
from evermind._core.release import Release, call_until
from evermind._errors import (
    GRANT_ENDED,
    EvermindError,
    LockLost,
    LockNotAcquired,
    LockNotFound,
    NotOwner,
)
from evermind._http.spec import CallSpec
from evermind._time import DAY_MS, now, trusted_deadline

# A stage has no queue, so a refused adoption is repeated at this interval.
_POLL_INTERVAL = 0.5
# The default wait exceeds the lease and the lock delay of a crashed stage by this much, because the
# cluster's time stands still during an election.
_WAIT_MARGIN = 5.0
# The longest time for which the end or the release of a stage is repeated beyond `timeout`.
_REPEAT_MAX = 60.0


class _Stage:
    """One try to run a stage. No later try has its id, which a delayed `end` may still name."""

    is_grant_released = False
    """True if the end has made the release of another process take effect."""
    _has_warned = False

    def __init__(self, acquire: Acquire, granted: Granted) -> None:
        self.outcome: dict[str, Any] = {}
        """The fields with which the end reports the outcome of the work."""
        self._core = acquire.core
        self._holder = acquire.keys[0], acquire.uuid, granted.token
        self._name = acquire.names[0]
        self.identity = {"number": granted.next_stage or 1, "id": self._core.runtime.random_id()}
        self.is_supported = granted.next_stage is not None
        """True once the cluster has stages. A plain renewal would then let the stage lapse."""
        self._terms: dict[str, Any] = {"lease": min(acquire.terms.at_least_ms, DAY_MS)}
        if owner := acquire.terms.body.get("owner", self._core.owner):
            self._terms["owner"] = owner
        if acquire.terms.ignore_freezes:
            self._terms["ignoreFreezes"] = True

    def request(self, step: Literal["start", "renew", "end"], at_least_ms: int) -> CallSpec:
        """Create the extend that takes this step."""
        stage = {**self.identity, "step": step, **(self.outcome if step == "end" else self._terms)}
        spec = renewal_request(*self._holder, at_least_ms, stage=stage)
        spec.may_drop_stage = not self.is_supported
        return spec

    async def end(self, at_least_ms: int, timeout: float | None = None) -> EvermindError | None:
        """End the stage, and return the error. Set `is_grant_released`."""
        spec = self.request("end", at_least_ms)
        spec.timeout = timeout
        # Like a release, it must get through while the client closes.
        spec.priority, spec.alone = "release", True
        try:
            attempt = await self._core.transport.call(spec)
        except EvermindError as error:
            return error
        self.is_grant_released = not attempt.result["expiresIn"]
        return None

    def discard(self, at_least_ms: int = 1) -> None:
        """Try once to end the stage, in the background. After a failure, the stage lapses."""

        async def end() -> None:
            await self.end(at_least_ms)

        if not self._core.runtime.is_stopped:
            self._core.runtime.spawn(end())

    def record_success(self, spec: CallSpec) -> None:
        """Record a start or a renewal. Warn once if it has succeeded only without its stage."""
        self.is_supported = spec.has_stage()
        if not self.is_supported and not self._has_warned:
            self._has_warned = True
            message = (
                "the lock %r is adopted without a stage, so other adopters are not excluded; "
                "hint: upgrade the cluster to version 6"
            )
            self._core.reporter.log(logging.WARNING, message, self._name)


class _StagedGrant(LeasedGrant):
    """Renews the stage with the grant, and ends both, or with `keep` only the stage."""

    _request: CallSpec
    """The last renewal."""
    _must_end_stage = False

    def __init__(self, acquire: Acquire, granted: Granted, stage: _Stage) -> None:
        super().__init__(acquire, granted)
        self._stage = stage
        self._keep_ms = acquire.terms.keep_lease_ms or self._at_least_ms

    def renewed(self, result: dict[str, Any]) -> None:
        super().renewed(result)
        self._stage.record_success(self._request)

    async def release(self, fields: dict[str, Any], is_scoped: bool) -> EvermindError | None:
        is_first = not self.is_released
        try:
            refusal = await super().release(fields, is_scoped)
            if is_first and self._must_end_stage:
                refusal = await self._keep()
                self._must_end_stage = False
        finally:
            if is_first:
                self.core.end_block(self)
        return refusal

    def discard(self, fields: dict[str, Any] | None = None) -> None:
        super().discard(fields)
        self.core.end_block(self)
        if self._must_end_stage:
            self._must_end_stage = False
            self._stage.discard(self._keep_ms)

    async def _keep(self) -> EvermindError | None:
        name, end = self.names[0], partial(self._stage.end, self._keep_ms)
        is_repeated = self._stage.is_supported
        error = await (call_until(self._repeat_until(), end) if is_repeated else end())
        if self._stage.is_grant_released:
            message = "the lock %r is not kept, because another process has released it"
            self.core.reporter.log(logging.WARNING, message, name)
        elif isinstance(error, GRANT_ENDED):
            self.lose(self._renewal.explain(error))
        elif error:
            error.args = (f"the last renewal of {name!r} is not confirmed: {error}",)
            # The block may have an error of its own, which hides this error.
            self.core.reporter.log(logging.WARNING, "%s", error)
            return error
        return None

    def _repeat_until(self) -> float:
        return now() + max(self.core.config.timeout, min(self.deadline() - now(), _REPEAT_MAX))

    def _end_block(self) -> None:
        # A closed client must outlast the repetitions, so `release` and `discard` end the block.
        pass

    def _extend(self) -> CallSpec:
        self._request = self._stage.request("renew", max(self._at_least_ms, self._keep_ms))
        return self._request

    def _undo(self) -> None:
        # After a failed adoption, the grant still belongs to the process that has obtained it.
        self.keep, self._keep_ms = True, 1
        self.discard()

    def _begin_release(self, fields: dict[str, Any]) -> Release | None:
        if self.keep and self in self.core.in_use:
            self._must_end_stage, self._stage.outcome = True, fields
        # The uuid may hold a later grant by now, and the grant may have a later stage.
        named = {"fencingToken": self.granted.token, "stage": self._stage.identity}
        if release := super()._begin_release(fields | named):
            release.is_repeated = False
            # Without a confirmed stage, a late copy could end the grant under the next adopter.
            if self._stage.is_supported:
                release.wait_until = self._repeat_until()
            else:
                release.may_drop_stage = True
        return release

    def _expiry(self) -> float | None:
        # The next attempt of a task may adopt the same grant. So the release is skipped after a
        # loss, and is not repeated in the background.
        is_due = self in self.core.in_use and not self.keep
        return now() + self.core.config.timeout if is_due else None


async def adopt(acquire: Acquire) -> Grant:
    """Adopt a grant, and start a stage as soon as no other stage lives."""
    wait = acquire.own_wait
    if wait is None:
        terms = acquire.terms
        wait_ms = min(terms.at_least_ms, DAY_MS) + terms.body.get("lockDelay", 0)
        wait = wait_ms / 1000 + _WAIT_MARGIN
    end = acquire.start + wait
    while True:
        try:
            return await _start(acquire, await acquire.send())
        except LockNotAcquired as error:
            if now() >= end or (error.freeze and acquire.own_wait is None):
                raise
        await acquire.core.transport.pause(min(_POLL_INTERVAL, end - now()))
        acquire.wait_end = now()


async def _start(acquire: Acquire, granted: Granted) -> Grant:
    terms, stage = acquire.terms, _Stage(acquire, granted)
    min_hold_ms = min(math.ceil(terms.min_hold * 1000), DAY_MS)
    spec = stage.request("start", max(terms.at_least_ms, terms.keep_lease_ms, min_hold_ms))
    spec.timeout = acquire.limit() - now()
    acquire.undo = partial(_undo_start, stage, spec)
    try:
        attempt = await acquire.core.transport.call(spec)
    except EvermindError as error:
        if spec.had_no_effect(error):
            acquire.undo = None
            name_lock(error, terms)
        acquire.abandon()
        if isinstance(error, (NotOwner, LockNotFound)):
            # The grant has ended since its adoption.
            raise LockLost(str(error), "grant_ended", error.status, error.body) from None
        raise
    stage.record_success(spec)
    expires_ms = min(attempt.result["expiresIn"], terms.trusted_max_ms)
    granted.deadline = trusted_deadline(attempt.sent, expires_ms)
    return await _StagedGrant(acquire, granted, stage).begin(acquire)


def _undo_start(stage: _Stage, start: CallSpec) -> None:
    if start.may_have_arrived and start.has_stage():
        stage.discard()
