"""A Celery task that is queued once and runs once at a time. Install the extra `celery`."""

import contextlib
import hashlib
import inspect
import time
from annotationlib import Format
from contextvars import ContextVar
from typing import Any

import celery
from celery.signals import task_revoked
from celery.utils.time import maybe_iso8601, maybe_make_aware
from kombu.utils import json

import evermind
from evermind._errors import GRANT_ENDED
from evermind._misuse import finished
from evermind._outcome import Outcome
from evermind._telemetry import log
from evermind._time import DAY, Duration, seconds
from evermind.integrations._run import Run
from evermind.integrations.tasks import _formatter

__all__ = ["Duplicate", "LockedTask", "Skipped"]

# Celery sets one of these options when it sends a retry, a replacement, a callback, the next step
# of a chain, or a part of a group or a chord.
_WORKFLOW_OPTIONS = ("retries", "replaced_task_nesting", "parent_id", "group_id")
_SUCCESSOR_HEADER = "evermind_successor"

# The tasks that run in this thread or greenlet, with their locks. The innermost is the last.
_running: ContextVar[tuple[tuple[LockedTask, evermind.HeldLock], ...]] = ContextVar(
    "evermind_tasks", default=()
)


class Duplicate(Exception):
    """`delay` or `apply_async` sent nothing, because a task with this key is queued or running."""


class Skipped(Exception):
    """The result of a task that did not run, because another run held its lock."""


class LockedTask(celery.Task):  # type: ignore[misc]
    """A base class: `@app.task(base=LockedTask, lock_client=client, lock_key="sync/{user}")`.

    A run holds the lock `lock_key`, and a queued task holds that key with the suffix `:queued`.
    `delay` raises `Duplicate` while either is held. A task that finds its lock held nevertheless
    fails with `Skipped`, such as a later step of a chain or a member of a group, which is always
    sent. The API key needs the permissions `acquire` and `read`.

    A retry, and a successor that a run has queued for its own key, are never refused or skipped.
    They wait for `lock_retry_wait`, and then fail with `LockNotAcquired`. A redelivery that finds
    the lock of its earlier delivery waits for that outcome, and runs unless it is a success.

    A freeze is neither a duplicate nor a skip: `delay` or the task raises `LockNotAcquired`.
    """

    lock_client: evermind.Client | None = None
    """The client. Required."""
    lock_key: str | None = None
    """A format string over the task's parameters. Default: its name and a hash of its arguments."""
    lock_lease: Duration | None = None
    """The seconds for which the lock stays held if the worker dies. Default: 30."""
    lock_queued_for: Duration = 3600
    """The seconds for which a task that is due, but does not start, refuses duplicates.

    The limit is 24 h, including the task's `countdown` or `eta`.
    """
    lock_retry_wait: Duration | None = None
    """The seconds for which a retry, a successor or a redelivery waits for another run.

    The default is `lock_lease` plus 30, which outlasts the lock of a worker that has died.
    """

    # Celery logs these at INFO, without a traceback.
    throws = (Skipped,)

    @property
    def held(self) -> evermind.HeldLock:
        """The lock of the current run, with its `fencing_token`."""
        for task, held in reversed(_running.get()):
            if task is self:
                return held
        raise AttributeError(f"{self.name} is not running in this thread, so it holds no lock")

    def apply_async(
        self,
        args: Any = None,
        kwargs: Any = None,
        task_id: str | None = None,
        *rest: Any,
        **options: Any,
    ) -> Any:
        """Send the task, or raise `Duplicate`. An outage or a freeze is an `EvermindError`."""
        key, task_id = self._key(args, kwargs), task_id or celery.uuid()
        if is_successor := _enclosing_lock(key) is not None:
            options["headers"] = {**(options.get("headers") or {}), _SUCCESSOR_HEADER: True}
        # A refusal would drop work that was accepted, or fail the task that has just succeeded.
        must_send = is_successor or any(options.get(name) for name in _WORKFLOW_OPTIONS)
        try:
            try:
                self._reserve(key, task_id, options)
            except (Duplicate, evermind.EvermindError) as error:
                if not must_send:
                    raise
                if not isinstance(error, Duplicate):
                    log.warning("the key %r does not refuse duplicates of a task: %s", key, error)
            return super().apply_async(args, kwargs, task_id, *rest, **options)
        except BaseException:
            self._unreserve(key, task_id)
            raise

    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        """Run the task under its lock."""
        key, request = self._key(args, kwargs), self.request
        is_successor = (request.headers or {}).get(_SUCCESSOR_HEADER)
        with Run(request) as run:
            if is_successor or (request.delivery_info or {}).get("redelivered"):
                run.is_repeat = True
            try:
                # With `task_always_eager`, a successor runs inside its predecessor.
                held = (is_successor and request.is_eager and _enclosing_lock(key)) or run.acquire(
                    self._client(), key, self.lock_lease, repeat_wait=self.lock_retry_wait
                )
            except evermind.LockNotAcquired as error:
                if run.is_repeat or error.freeze:
                    raise
                raise Skipped(str(error)) from error
            finally:
                # From now on, a worker that dies blocks duplicates only for the short lease.
                if request.id:
                    # A monitored prefix covers the reservation too, and expects its success.
                    self._unreserve(key, request.id, "success")
            run.callback(_running.reset, _running.set((*_running.get(), (self, held))))
            try:
                # Another base class may add a transaction or an application context.
                return finished(super().__call__(*args, **kwargs))
            except Skipped as error:
                # This task has run, and has failed because a task that it has called was skipped.
                if isinstance(error.__cause__, evermind.LockNotAcquired):
                    raise error.__cause__ from None
                raise

    def _client(self) -> evermind.Client:
        if not isinstance(self.lock_client, evermind.Client):
            raise TypeError(f"{self.name} has no client: pass lock_client=evermind.Client()")
        return self.lock_client

    def _key(self, args: Any, kwargs: Any) -> str:
        signature = inspect.signature(self.run, annotation_format=Format.FORWARDREF)
        args, kwargs = args or (), kwargs or {}
        if self.lock_key is not None:
            if self.serializer == "json":
                # The worker must get the same key, although it gets a tuple as a list.
                # The arguments of a direct call need not be serializable.
                with contextlib.suppress(TypeError):
                    args, kwargs = json.loads(json.dumps([args, kwargs]))
            return _formatter(self.lock_key, signature)(*args, **kwargs)
        bound = signature.bind(*args, **kwargs)
        bound.apply_defaults()
        # The worker gets the arguments through JSON, which turns the keys of a dict into strings.
        arguments = json.loads(json.dumps(bound.arguments))
        return f"{self.name}/{_digest(json.dumps(arguments, sort_keys=True))}"

    def _reserve(self, key: str, task_id: str, options: dict[str, Any]) -> None:
        delay = options.get("countdown") or 0
        if eta := options.get("eta"):
            delay = maybe_make_aware(maybe_iso8601(eta)).timestamp() - time.time()
        lease = min(seconds("lock_queued_for", self.lock_queued_for) + max(delay, 0), DAY)
        try:
            self._client().acquire(f"{key}:queued", uuid=_digest(task_id), lease=lease, wait=0)
        except evermind.LockNotAcquired as error:
            if error.freeze:
                raise
            raise Duplicate(f"a task with the key {key!r} is queued") from None
        # A run takes its lock before it ends its reservation, so this order misses neither.
        if self._client().get(key):
            raise Duplicate(f"a task with the key {key!r} is running")

    def _unreserve(self, key: str, task_id: str, outcome: Outcome | None = None) -> None:
        try:
            self._client().release(f"{key}:queued", _digest(task_id), outcome=outcome)
        except GRANT_ENDED:
            pass
        except evermind.EvermindError as error:
            log.warning("the key %r may refuse tasks for lock_queued_for: %s", key, error)


def _enclosing_lock(key: str) -> evermind.HeldLock | None:
    return next((held for _, held in _running.get() if held.key == key), None)


def _digest(text: str) -> str:
    return hashlib.sha256(str(text).encode()).hexdigest()[:32]


def _on_revoked(sender: object, request: Any, **_: object) -> None:
    if isinstance(sender, LockedTask):
        sender._unreserve(sender._key(request.args, request.kwargs), request.id)


task_revoked.connect(_on_revoked)
