"""A Celery task that is queued once and runs once at a time. Install the extra `celery`."""

import contextlib
import hashlib
import inspect
import time
from annotationlib import Format
from typing import Any

import celery
from celery.signals import task_revoked
from celery.utils.time import maybe_iso8601, maybe_make_aware
from kombu.utils import json

import evermind
from evermind._errors import GRANT_ENDED
from evermind._telemetry import log
from evermind._time import DAY, Duration, seconds
from evermind.integrations.tasks import _formatter, _retry_wait

__all__ = ["Duplicate", "LockedTask", "Skipped"]


class Duplicate(Exception):
    """`delay` or `apply_async` sent nothing, because a task with this key is queued or running."""


class Skipped(Exception):
    """The result of a task that did not run, because another run held its lock."""


class LockedTask(celery.Task):  # type: ignore[misc]
    """A base class: `@app.task(base=LockedTask, lock_client=client, lock_key="sync/{user}")`.

    A run holds the lock `lock_key`, and a queued task holds that key with the suffix `:queued`.
    `delay` raises `Duplicate` while either is held. A task that finds its lock held nevertheless
    fails with `Skipped`. A retry or a redelivery is never skipped: it waits for `lock_retry_wait`,
    and then fails with `LockNotAcquired`. The API key needs the permissions `acquire` and `read`.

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
    """The seconds for which a retry or a redelivery waits for the previous run.

    The default is `lock_lease` plus 30, which outlasts the lock of a worker that has died.
    """

    # Celery logs these at INFO, without a traceback.
    throws = (Skipped,)

    @property
    def held(self) -> evermind.HeldLock:
        """The lock of the current run, with its `fencing_token`."""
        held: evermind.HeldLock = self.request.evermind_held
        return held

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
        try:
            try:
                self._reserve(key, task_id, options)
            except Duplicate, evermind.EvermindError:
                # Refusing a retry would drop work that was accepted.
                if not options.get("retries"):
                    raise
            return super().apply_async(args, kwargs, task_id, *rest, **options)
        except BaseException:
            self._unreserve(key, task_id)
            raise

    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        """Run the task under its lock."""
        key, request = self._key(args, kwargs), self.request
        is_repeat = request.retries or (request.delivery_info or {}).get("redelivered")
        wait = self.lock_retry_wait if is_repeat else 0
        if wait is None:
            wait = _retry_wait(self.lock_lease)
        lock = self._client().lock(key, lease=self.lock_lease, wait=wait)
        with contextlib.ExitStack() as stack:
            try:
                held = stack.enter_context(lock)
            except evermind.LockNotAcquired as error:
                if is_repeat or error.freeze:
                    raise
                raise Skipped(str(error)) from None
            finally:
                # From now on, a worker that dies blocks duplicates only for the short lease.
                if request.id:
                    self._unreserve(key, request.id)
            if request.called_directly:
                self.push_request(args=args, kwargs=kwargs)
                stack.callback(self.pop_request)
            self.request.evermind_held = held
            return self.run(*args, **kwargs)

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

    def _unreserve(self, key: str, task_id: str) -> None:
        try:
            self._client().release(f"{key}:queued", _digest(task_id))
        except GRANT_ENDED:
            pass
        except evermind.EvermindError as error:
            log.warning("the key %r may refuse tasks for lock_queued_for: %s", key, error)


def _digest(text: str) -> str:
    return hashlib.sha256(str(text).encode()).hexdigest()[:32]


def _on_revoked(sender: object, request: Any, **_: object) -> None:
    if isinstance(sender, LockedTask):
        sender._unreserve(sender._key(request.args, request.kwargs), request.id)


task_revoked.connect(_on_revoked)
