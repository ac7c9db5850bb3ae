import asyncio
import logging
import math
import time
from collections.abc import Callable, Iterator
from datetime import timedelta
from typing import Any

import pytest

import evermind
from evermind import aio
from evermind.integrations.tasks import skip_if_locked
from evermind.testing import DevCluster

Body = Callable[..., Any]
Guard = Callable[..., Body]


@pytest.fixture
def client(
    evermind_cluster: DevCluster, force_key: str, request: pytest.FixtureRequest
) -> Iterator[evermind.Client]:
    with evermind.Client(
        evermind_cluster.endpoints, api_key=force_key, prefix=request.node.name, timeout=60
    ) as client:
        yield client


@pytest.fixture(params=["blocking", "async"])
def guard(
    client: evermind.Client,
    evermind_cluster: DevCluster,
    force_key: str,
    request: pytest.FixtureRequest,
) -> Guard:
    """Return a function that decorates `body` as a task with the parameters (user, day)."""

    def blocking(body: Body, key: str, **options: Any) -> Body:
        @skip_if_locked(client, key, **options)
        def task(user: object = "ann", day: int = 1) -> Any:
            return body()

        return task

    def asynchronous(body: Body, key: str, **options: Any) -> Body:
        async def main(*args: Any, **kwargs: Any) -> Any:
            async with aio.Client(
                evermind_cluster.endpoints,
                api_key=force_key,
                prefix=request.node.name,
                timeout=60,
            ) as async_client:

                @skip_if_locked(async_client, key, **options)
                async def task(user: object = "ann", day: int = 1) -> Any:
                    return await asyncio.to_thread(body)

                return await task(*args, **kwargs)

        return lambda *args, **kwargs: asyncio.run(main(*args, **kwargs))

    return blocking if request.param == "blocking" else asynchronous


def test_the_lock_is_held_only_during_the_run(client: evermind.Client, guard: Guard) -> None:
    assert guard(lambda: client.get("job"), "job")() is not None
    assert client.get("job") is None


def test_a_run_is_skipped_only_for_its_own_key(
    client: evermind.Client, guard: Guard, caplog: pytest.LogCaptureFixture
) -> None:
    task = guard(lambda: "ran", "job/{user}/{day}")
    client.acquire("job/ann/1", lease=600)
    with caplog.at_level(logging.INFO, "evermind"):
        assert [task(), task("ann", 1), task(day=1, user="ann")] == [None] * 3
    assert caplog.text.count("skipped a run") == 3
    assert [task("bob"), task(day=2)] == ["ran"] * 2
    assert guard(lambda: "ran", "job/{user[name]}/1")({"name": "ann"}) is None


@pytest.mark.parametrize("divisor", [1, 0], ids=["returns", "raises"])
def test_min_hold_outlasts_the_run(client: evermind.Client, guard: Guard, divisor: int) -> None:
    task = guard(lambda: 1 / divisor, "job", min_hold=timedelta(minutes=10), lease=60)
    if divisor:
        assert task() == 1
    else:
        with pytest.raises(ZeroDivisionError):
            task()
    assert task() is None
    info = client.get("job")
    assert info is not None
    assert info.released
    assert info.expires_in > 500


@pytest.mark.parametrize(("divisor", "error"), [(1, "long_lease"), (0, "by zero")])
def test_a_refused_min_hold_is_raised_or_logged(
    guard: Guard, divisor: int, error: str, caplog: pytest.LogCaptureFixture
) -> None:
    with pytest.raises((evermind.EvermindError, ZeroDivisionError), match=error):
        guard(lambda: 1 / divisor, "job", min_hold=timedelta(days=2))()
    deadline = time.monotonic() + 60
    while "the release of 'job' was refused" not in caplog.text:
        assert time.monotonic() < deadline
        time.sleep(0.01)


def test_a_freeze_is_not_a_skip(
    client: evermind.Client, guard: Guard, freeze: Callable[..., str]
) -> None:
    name = freeze(key=f"{client._prefix}job")
    with pytest.raises(evermind.LockNotAcquired) as caught:
        guard(lambda: "ran", "job")()
    assert caught.value.freeze == evermind.Freeze(name, "job", None, "the sale", "ann", math.inf)


def test_a_freeze_behind_a_false_is_logged_once(
    client: evermind.Client, freeze: Callable[..., str], caplog: pytest.LogCaptureFixture
) -> None:
    name = freeze(prefix=client._prefix)
    assert not any(client.lock("job").acquire(blocking=False) for _ in range(2))
    assert caplog.text.count(name) == 1


def test_min_hold_counts_from_the_start(client: evermind.Client, guard: Guard) -> None:
    guard(lambda: time.sleep(0.3), "job", min_hold=0.3, lease=600)()
    assert client.get("job") is None


def test_a_refusal_inside_the_task_is_not_a_skip(client: evermind.Client, guard: Guard) -> None:
    client.acquire("other", lease=600)
    with pytest.raises(evermind.LockNotAcquired):
        guard(lambda: client.acquire("other", wait=0), "job")()


@pytest.mark.parametrize(("divisor", "error"), [(1, evermind.LockLost), (0, ZeroDivisionError)])
def test_a_loss_is_raised_unless_the_task_has_its_own_error(
    client: evermind.Client, guard: Guard, divisor: int, error: type[Exception]
) -> None:
    def body() -> float:
        info = client.get("job")
        assert info is not None
        client.force_release("job", info.fencing_token, immediate=True)
        return 1 / divisor

    with pytest.raises(error):
        guard(body, "job", lease=600)()


def test_a_loss_cancels_an_async_task(evermind_cluster: DevCluster, force_key: str) -> None:
    client = aio.Client(evermind_cluster.endpoints, api_key=force_key, timeout=60)

    @skip_if_locked(client, "cancelled", lease=6)
    async def task() -> None:
        info = await client.get("cancelled")
        assert info is not None
        await client.force_release("cancelled", info.fencing_token, immediate=True)
        await asyncio.sleep(60)
        pytest.fail("ran on without the lock")

    with pytest.raises(evermind.LockLost):
        asyncio.run(task())


def test_a_failed_request_is_not_a_skip(evermind_cluster: DevCluster) -> None:
    with evermind.Client(evermind_cluster.endpoints, api_key="evk_wrong") as client:
        task = skip_if_locked(client, "job")(lambda: pytest.fail("ran without the lock"))
        with pytest.raises(evermind.Unauthorized):
            task()


def test_wrong_arguments_fail_before_the_first_run(client: evermind.Client) -> None:
    async def coroutine() -> None: ...

    def generator() -> Iterator[None]:
        yield

    with pytest.raises(ValueError, match=r"lease must be from 0\.001"):
        skip_if_locked(client, "job", lease=0)
    with pytest.raises(ValueError, match=r"the key has \{name\}"):
        skip_if_locked(client, "job/{name}")(lambda user: None)
    with pytest.raises(TypeError, match="async function needs"):
        skip_if_locked(client, "job")(coroutine)
    with pytest.raises(TypeError, match="generator"):
        skip_if_locked(client, "job")(generator)


def test_a_run_that_the_task_starts_is_skipped(client: evermind.Client) -> None:
    @skip_if_locked(client, "k")
    def task() -> list[object]:
        return [task()]

    assert task() == [None]


def test_a_run_that_the_async_task_starts_is_skipped(evermind_cluster: DevCluster) -> None:
    @skip_if_locked(aio.Client(evermind_cluster.endpoints, api_key=evermind_cluster.api_key), "k")
    async def task() -> list[object]:
        return [await asyncio.create_task(task())]

    assert asyncio.run(task()) == [None]


def test_a_hidden_coroutine_function_is_refused(client: evermind.Client) -> None:
    with pytest.raises(TypeError, match="after the release"):
        skip_if_locked(client, "k")(lambda: asyncio.sleep(0))()


@pytest.mark.parametrize("requeue", [True, False])
def test_only_a_requeued_rejection_ends_min_hold(client: evermind.Client, requeue: bool) -> None:
    reject = pytest.importorskip("celery.exceptions").Reject

    @skip_if_locked(client, "k", min_hold=600)
    def task(is_first: bool) -> str:
        if is_first:
            raise reject(requeue=requeue)
        return "ran"

    with pytest.raises(reject):
        task(is_first=True)
    assert task(is_first=False) == ("ran" if requeue else None)
