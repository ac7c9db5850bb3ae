"""One call of a task under its lock, which may be a delivery of Celery's broker."""

import contextlib
import sys
from functools import partial
from typing import Any
from urllib.parse import urlencode

import evermind
from evermind._core.core import Core
from evermind._http.spec import CallSpec
from evermind._options import full_key
from evermind._telemetry import log
from evermind._time import DEFAULT_RENEWED_LEASE, Duration, now, seconds

# Celery publishes a retry before the failed run has returned, and a failover prolongs a lease.
_RETRY_MARGIN = 30.0
_POLL_INTERVAL = 1.0
# Keeps the metadata below its limit of 1,024 bytes.
_TASK_ID_MAX = 128


class Run(contextlib.ExitStack):
    """Holds a task's lock until the end of its `with` block.

    Args:
        request: Celery's request, if Celery has started this task.
    """

    def __init__(self, request: Any) -> None:
        super().__init__()
        self.is_repeat = False
        """True if the run continues accepted work, and must not be skipped."""
        self._metadata: dict[str, Any] | None = None
        if not (request and request.id):
            return
        # A retry and a replacement have the id of their task, but are not copies of its message.
        attempt = [request.retries or 0, request.get("replaced_task_nesting") or 0]
        self.is_repeat = any(attempt)
        # A task that calls its own function shares its request with that call.
        if not request.get("evermind_started"):
            request.evermind_started = True
            self._metadata = {"celeryTask": str(request.id)[:_TASK_ID_MAX], "attempt": attempt}

    def acquire(
        self,
        client: evermind.Client,
        key: str,
        lease: Duration | None,
        min_hold: float = 0,
        repeat_wait: Duration | None = None,
    ) -> evermind.HeldLock:
        """Acquire the lock. Only a repeat waits, by default for as long as a dead worker has it.

        Raises:
            celery.exceptions.Ignore: Another delivery of the same message has succeeded.
        """
        lock = partial(client.lock, key, lease=lease, min_hold=min_hold, metadata=self._metadata)
        followed = None
        while True:
            try:
                return self._enter(lock(wait=0))
            except evermind.LockNotAcquired as error:
                token = self._earlier_delivery(error)
                if token in (None, followed):
                    if not self.is_repeat:
                        raise
                    break
            # A broker also repeats the message of a slow task, and of a late `eta`. So the holder
            # may be alive, and only its outcome shows whether the work is still to be done.
            self.is_repeat, followed = True, token
            log.info("waiting for an earlier delivery of the task, which holds the lock %r", key)
            if client._engine.call(_succeeds, key, token):
                log.info("skipped a run: an earlier delivery has succeeded with the lock %r", key)
                # Any other end would replace that delivery's result, or start its callbacks again.
                raise sys.modules["celery.exceptions"].Ignore("an earlier delivery has succeeded")
        if repeat_wait is None:
            lease = seconds("lease", DEFAULT_RENEWED_LEASE if lease is None else lease)
            repeat_wait = max(lease, min_hold) + _RETRY_MARGIN
        return self._enter(lock(wait=repeat_wait))

    def _earlier_delivery(self, error: evermind.LockNotAcquired) -> int | None:
        """Return the holder's token, if it has the same message. Few brokers mark a redelivery."""
        holder = error.body.get("holder") or {}
        is_same = self._metadata and holder.get("metadata") == self._metadata
        return holder.get("fencingToken") if is_same else None

    def _enter(self, lock: evermind.Lock) -> evermind.HeldLock:
        held = self.enter_context(lock)
        self.push(lambda _kind, error, _traceback: _before_release(held, error))
        if self._metadata:
            self.push(lambda _kind, error, _traceback: _fail_on_exit(held, error))
        return held


def _fail_on_exit(held: evermind.HeldLock, error: BaseException | None) -> None:
    """Record `sys.exit(0)` as Celery does: the task has lost its worker."""
    if isinstance(error, SystemExit):
        with contextlib.suppress(evermind.EvermindError):
            held.release(outcome="failure", message="SystemExit")


def _before_release(held: evermind.HeldLock, error: BaseException | None) -> None:
    """Apply the exceptions with which a task instructs Celery."""
    if not (celery := sys.modules.get("celery.exceptions")):
        return
    if isinstance(error, celery.Retry) or (isinstance(error, celery.Reject) and error.requeue):
        # `min_hold` would keep the next delivery out.
        held._grant.closed_until = now()
    elif not isinstance(error, celery.Ignore):
        return
    # The task has neither failed nor succeeded: it goes on, for example after `replace`.
    # The client logs a loss and a refusal.
    with contextlib.suppress(evermind.EvermindError):
        held.release()


async def _succeeds(core: Core, key: str, token: int) -> bool:
    """Wait until a grant has succeeded or ended. Return `False` if the history does not have it."""
    path = f"/v1/history?{urlencode({'key': full_key(core.prefix, key)})}"
    while True:
        page = await core.persist(lambda: core.transport.call(CallSpec(path, method="GET")))
        records = (each for each in page.result["records"] if each.get("fencingToken") == token)
        record = next(records, None)
        if record and record.get("outcome") == "success":
            return True
        if not record or "endedMs" in record:
            return False
        await core.transport.pause(_POLL_INTERVAL)
