"""Locked tasks among Celery's chains, groups, retries and redeliveries, with a worker thread."""

import logging
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext
from typing import Any

import celery
import pytest
from celery.contrib.testing.worker import start_worker
from celery.signals import setup_logging
from client.support import TEST_TIMEOUT, eventually, outcomes

import evermind
from evermind.integrations.celery import Duplicate, LockedTask, Skipped
from evermind.integrations.tasks import skip_if_locked
from evermind.testing import DevCluster

type Define = Callable[..., Any]


def ignore(**_: object) -> None:
    pass


def work() -> str:
    return "done"


@pytest.fixture
def app(request: pytest.FixtureRequest) -> Iterator[celery.Celery]:
    with celery.Celery(broker="memory://", backend="cache+memory://", set_as_current=False) as app:
        app.conf.update(
            broker_transport_options={"polling_interval": 0.01},
            result_chord_retry_interval=0.01,
            task_default_queue=request.node.name,
        )
        # With a receiver, a worker leaves the logging of this process alone.
        setup_logging.connect(ignore)
        yield app
        setup_logging.disconnect(ignore)


@pytest.fixture
def locked(app: celery.Celery, evermind_client: evermind.Client) -> Define:
    """Return a decorator for a task with the lock `k`."""

    def define(function: Callable[..., object], **options: object) -> Any:
        defaults = {"base": LockedTask, "lock_client": evermind_client, "lock_key": "k"}
        return app.task(shared=False, **defaults | options)(function)

    return define


def worker(app: celery.Celery) -> Any:
    return start_worker(app, 4, "threads", perform_ping_check=False, shutdown_timeout=TEST_TIMEOUT)


def results(app: celery.Celery, *sent: Any) -> list[Any]:
    """Run a worker until these tasks have ended, and return their results or exceptions."""
    with worker(app):
        eventually(lambda: all(each.ready() for each in sent))
    return [each.result for each in sent]


@pytest.mark.parametrize("is_key_valid", [True, False])
def test_a_refused_step_does_not_fail_its_predecessor(
    app: celery.Celery,
    locked: Define,
    evermind_cluster: DevCluster,
    evermind_client: evermind.Client,
    is_key_valid: bool,
) -> None:
    charge = app.task(name="charge", shared=False)(work)
    with evermind.Client(evermind_cluster.endpoints, api_key="evk_deleted") as refused:
        client = evermind_client if is_key_valid else refused
        step = locked(work, name="step", lock_client=client)
        evermind_client.acquire("k", lease=600)
        chain = (charge.si() | step.si()).delay()
        callback = step.si()
        linked = callback.freeze()
        member = celery.group(charge.si(), step.si(), charge.si()).delay()
        chord = celery.chord([charge.si(), charge.si()], step.si()).delay()
        charges = [chain.parent, charge.apply_async(link=callback), member[0], member[2]]
        ends = results(app, *charges, chain, linked, member[1], chord)
    assert ends[:4] == ["done"] * 4
    assert [type(end) for end in ends[4:]] == [
        Skipped if is_key_valid else evermind.Unauthorized
    ] * 4


def test_the_first_step_of_a_chain_is_refused_to_its_caller(
    locked: Define, evermind_client: evermind.Client
) -> None:
    step = locked(work, name="step")
    evermind_client.acquire("k", lease=600)
    with pytest.raises(Duplicate):
        (step.si() | step.si()).delay()


@pytest.mark.parametrize("way", ["delay", "eager", "replace"])
def test_a_run_queues_its_successor(
    app: celery.Celery, locked: Define, evermind_client: evermind.Client, way: str
) -> None:
    app.conf.task_always_eager = way == "eager"
    pages = []

    def import_page(self: Any, page: int) -> None:
        pages.append(page)
        if page == 2:
            return
        with ThreadPoolExecutor() as other:
            assert isinstance(other.submit(self.delay, 9).exception(), Duplicate)
        try:
            self.replace(self.si(2)) if way == "replace" else self.delay(2)
        finally:
            eventually(
                lambda: way == "eager" or ((info := evermind_client.get("k")) and info.waiting)
            )

    first = locked(import_page, bind=True).delay(1)
    with nullcontext() if way == "eager" else worker(app):
        eventually(first.ready)
        assert first.successful()
        eventually(lambda: pages == [1, 2] and not evermind_client.get("k"))
    assert outcomes(evermind_client, "k") == ["success"] * (2 if way == "delay" else 1)


@pytest.mark.parametrize("min_hold", [None, 0, 600])
def test_a_second_delivery_keeps_the_success_of_the_first(
    app: celery.Celery,
    locked: Define,
    evermind_client: evermind.Client,
    caplog: pytest.LogCaptureFixture,
    min_hold: int | None,
) -> None:
    caplog.set_level(logging.INFO, "evermind")
    has_started = threading.Event()

    def sync() -> str:
        assert not has_started.is_set()
        has_started.set()
        eventually(lambda: "waiting for an earlier delivery" in caplog.text)
        return "done"

    if min_hold is None:
        task = locked(sync)
    else:
        task = app.task(shared=False)(skip_if_locked(evermind_client, "k", min_hold=min_hold)(sync))
    with ThreadPoolExecutor() as pool:
        first = pool.submit(task.apply, task_id="same")
        assert has_started.wait(TEST_TIMEOUT)
        assert task.apply(task_id="same").state == "IGNORED"
        assert first.result().result == "done"
    if min_hold:
        assert task.apply(task_id="same").state == "IGNORED"
        assert task.apply(task_id="other").get() is None


def test_a_second_delivery_runs_after_the_failure_of_the_first(
    locked: Define, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO, "evermind")
    has_started = threading.Event()

    def sync() -> str:
        if has_started.is_set():
            return "done"
        has_started.set()
        eventually(lambda: "waiting for an earlier delivery" in caplog.text)
        raise ConnectionError

    task = locked(sync)
    with ThreadPoolExecutor() as pool:
        pool.submit(task.apply, task_id="same")
        assert has_started.wait(TEST_TIMEOUT)
        assert task.apply(task_id="same").get() == "done"


@pytest.mark.parametrize("commits", [True, False])
def test_the_outcome_includes_the_transaction_of_another_base_class(
    locked: Define, evermind_client: evermind.Client, commits: bool
) -> None:
    class Transactional(celery.Task):  # type: ignore[misc]
        def __call__(self, *args: object, **kwargs: object) -> str:
            result = super().__call__(*args, **kwargs)
            if not commits:
                raise ConnectionError
            return f"committed {result}"

    class Base(LockedTask, Transactional):
        pass

    def sync(self: LockedTask) -> str:
        return self.held.key

    result = locked(sync, base=Base, bind=True).apply()
    assert result.result == "committed k" if commits else result.failed()
    expected = ["success" if commits else "failure: ConnectionError"]
    eventually(lambda: outcomes(evermind_client, "k") == expected)


def test_a_skip_inside_a_task_is_its_failure(
    locked: Define, evermind_client: evermind.Client
) -> None:
    inner = locked(work, name="inner", lock_key="inner")
    evermind_client.acquire("inner", lease=600)

    def outer() -> None:
        inner()

    assert isinstance(locked(outer).apply().result, evermind.LockNotAcquired)


def test_a_generator_is_no_success(locked: Define, evermind_client: evermind.Client) -> None:
    def rows() -> Iterator[int]:
        yield 1

    assert isinstance(locked(rows).apply().result, TypeError)
    eventually(lambda: outcomes(evermind_client, "k") == ["failure: TypeError"])


def test_a_retry_is_no_failure_and_a_reservation_ends_with_a_success(
    app: celery.Celery, locked: Define, evermind_client: evermind.Client
) -> None:
    def flaky(self: Any) -> str:
        if not self.request.retries:
            raise self.retry(countdown=0)
        return "done"

    assert results(app, locked(flaky, bind=True).delay()) == ["done"]
    assert outcomes(evermind_client, "k") == ["success"]
    assert set(outcomes(evermind_client, "k:queued")) == {"success"}


def test_an_exit_of_the_worker_is_a_failure(
    locked: Define, evermind_client: evermind.Client
) -> None:
    def leave() -> None:
        raise SystemExit(0)

    with pytest.raises(SystemExit):
        locked(leave).apply()
    assert outcomes(evermind_client, "k") == ["failure: SystemExit"]
