"""Blocks in generators, which may end in any order and on any thread."""

import asyncio
import contextlib
import gc
from collections.abc import AsyncGenerator, Callable, Generator
from typing import Any

import pytest

import evermind
from evermind import aio
from evermind.integrations.tasks import skip_if_locked
from evermind.testing import DevCluster

from .support import aio_twin, eventually, outcomes


def hold(lock: evermind.Lock) -> Generator[evermind.HeldLock]:
    with lock as held:
        yield held


def test_each_generator_releases_its_own_grant(evermind_client: evermind.Client) -> None:
    lock = evermind_client.lock("k", lease=600, limit=3)
    first, second = hold(lock), hold(lock)
    with lock as outer:
        grants = [outer, next(first), next(second)]
    first.close()
    assert [each.remaining() > 0 for each in grants] == [False, False, True]
    second.close()


def test_each_async_generator_releases_its_own_grant(
    evermind_cluster: DevCluster, evermind_client: evermind.Client
) -> None:
    lock = aio_twin(evermind_cluster, evermind_client).lock("k", lease=600, shared=True)

    async def stream() -> AsyncGenerator[aio.HeldLock]:
        async with lock as held:
            yield held

    async def main() -> None:
        first, second = stream(), stream()
        grants = [await anext(first), await anext(second)]
        # asyncio closes a forgotten generator in a task of its own.
        await asyncio.ensure_future(first.aclose())
        assert [each.remaining() > 0 for each in grants] == [False, True]
        await second.aclose()

    asyncio.run(main())


def test_a_generator_is_collected_on_the_private_thread(evermind_client: evermind.Client) -> None:
    cycle: list[object] = [generator := hold(evermind_client.lock("k", lease=600))]
    held = next(generator)
    cycle.append(cycle)
    gc.disable()
    try:
        del cycle, generator
        held._runtime.post(gc.collect)
        eventually(lambda: not held.remaining())
    finally:
        gc.enable()
    eventually(lambda: evermind_client.get("k") is None)


def rows() -> Generator[int]:
    yield 1


async def async_rows() -> AsyncGenerator[int]:
    yield 1


@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize("guard", ["lock", "skip_if_locked"])
@pytest.mark.parametrize("lazy", [rows, async_rows, contextlib.contextmanager(rows)])
def test_a_decorated_function_that_returns_a_generator_fails(
    evermind_cluster: DevCluster,
    evermind_client: evermind.Client,
    lazy: Callable[[], object],
    guard: str,
    is_async: bool,
) -> None:
    async def work() -> object:
        return lazy()

    client: Any = aio_twin(evermind_cluster, evermind_client) if is_async else evermind_client
    decorate = client.lock("k") if guard == "lock" else skip_if_locked(client, "k")
    with pytest.raises(TypeError, match="generator would run after the release"):
        asyncio.run(decorate(work)()) if is_async else decorate(lambda: lazy())()
    eventually(lambda: outcomes(evermind_client, "k") == ["failure: TypeError"])
