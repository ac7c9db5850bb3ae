import asyncio
import gc
import sys
import weakref

import pytest

import evermind
from evermind import aio
from evermind._time import now
from evermind.testing import DevCluster

from .support import TEST_TIMEOUT, aio_twin, eventually


@pytest.fixture
def client(evermind_cluster: DevCluster, evermind_client: evermind.Client) -> aio.Client:
    return aio_twin(evermind_cluster, evermind_client)


async def release_when_lost(held: aio.HeldLock) -> None:
    try:
        await held.lost.wait()
    finally:
        await held.release()


async def start_holder(client: aio.Client) -> asyncio.Task[None]:
    """Return a task that holds the lock `k` until it is cancelled or signalled."""
    lock = client.lock("k", lease=600)
    assert await lock.acquire(blocking=False)
    task = asyncio.create_task(release_when_lost(lock.held))
    await asyncio.sleep(0)
    return task


def test_a_loss_cancels_only_the_block(client: aio.Client) -> None:
    async def main() -> None:
        session = await client.session(600)
        with pytest.raises(evermind.LockLost, match="session has ended"):  # noqa: PT012
            async with session.lock("k") as held:
                closing = asyncio.create_task(session.aclose())
                await asyncio.sleep(TEST_TIMEOUT)
                pytest.fail("the block was not cancelled")
        assert held.lost.is_set()
        await closing
        task = asyncio.current_task()
        assert task
        assert not task.cancelling()

    asyncio.run(main())


def test_a_loss_that_the_block_causes_cancels_nothing_after_it(client: aio.Client) -> None:
    async def main() -> None:
        session = await client.session(600)
        with pytest.raises(evermind.LockLost):
            async with session.lock("k"):
                session._runtime.run(session._kept.discard)
        await asyncio.sleep(0.01)

    asyncio.run(main())


def test_a_cancelled_block_stays_cancelled_and_releases(
    client: aio.Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    # Without an idle connection, the release is still unsent when it is cancelled.
    monkeypatch.setattr("evermind._http.pool._IDLE_MAX", 0)

    async def main() -> None:
        started = asyncio.Event()

        @client.lock("k", lease=600)
        async def work() -> None:
            started.set()
            await asyncio.sleep(TEST_TIMEOUT)

        task = asyncio.create_task(work())
        await started.wait()
        # The second cancellation hits the release.
        for _ in range(2):
            task.cancel()
            await asyncio.sleep(0)
        await asyncio.wait([task])
        assert task.cancelled()
        await client.acquire("k", wait=TEST_TIMEOUT)

    asyncio.run(main())


def test_an_acquire_in_another_task_belongs_to_its_caller(client: aio.Client) -> None:
    async def main() -> None:
        lock = client.lock("k", lease=600)
        assert await asyncio.create_task(lock.acquire())
        assert not await client.lock("k").acquire(blocking=False)
        await lock.release()

    asyncio.run(main())


def test_no_task_outlives_a_closed_client(client: aio.Client) -> None:
    async def main() -> None:
        async with client:
            lock = client.lock("a", lease=600)
            await lock.acquire()
            holder = asyncio.create_task(release_when_lost(lock.held))
            await (await client.session(600)).lock("b").acquire()
            wait = asyncio.create_task(client.lock("a").acquire())
            while (info := await client.get("a")) and not info.waiting:
                pass
        assert asyncio.all_tasks() == {asyncio.current_task()}
        with pytest.raises(evermind.ClientClosed):
            await wait
        with pytest.raises(evermind.LockLost, match="closed"):
            await holder

    asyncio.run(main())


def test_each_run_cleans_up(client: aio.Client, evermind_client: evermind.Client) -> None:
    async def main() -> None:
        await start_holder(client)

    for _ in range(2):
        asyncio.run(main())
        eventually(lambda: evermind_client.get("k") is None)


def test_eager_tasks(client: aio.Client, evermind_client: evermind.Client) -> None:
    async def main() -> None:
        asyncio.get_running_loop().set_task_factory(asyncio.eager_task_factory)
        async with client:
            holder = await start_holder(client)
        with pytest.raises(evermind.LockLost, match="closed"):
            await holder

    asyncio.run(main())
    eventually(lambda: evermind_client.get("k") is None)


def test_another_loop_can_release_and_close(client: aio.Client) -> None:
    async def main() -> None:
        session, lock = await client.session(600), client.lock("k", lease=600)
        await lock.acquire()
        other = client.lock("other", lease=600)
        await other.acquire()
        for call in (other.held.release, session.aclose):
            await asyncio.to_thread(asyncio.run, call())
        assert session.lost.is_set()
        assert not await asyncio.to_thread(asyncio.run, other.locked())
        assert lock.held.remaining()
        await asyncio.to_thread(asyncio.run, client.aclose())
        with pytest.raises(evermind.LockLost, match="closed"):
            await asyncio.wait_for(release_when_lost(lock.held), TEST_TIMEOUT)

    asyncio.run(main())


def test_a_forgotten_client_stops_unless_it_holds_a_lock(
    evermind_cluster: DevCluster, evermind_client: evermind.Client
) -> None:
    async def main() -> None:
        lock = aio_twin(evermind_cluster, evermind_client).lock("k", lease=600)
        await lock.acquire()
        held, before = lock.held, asyncio.all_tasks()
        del lock
        await aio_twin(evermind_cluster, evermind_client).get("k")
        gc.collect()
        assert not (await asyncio.wait(asyncio.all_tasks() - before, timeout=TEST_TIMEOUT))[1]
        assert held.remaining()
        await held.release()

    asyncio.run(main())


def test_a_loop_keeps_a_core_without_connections(client: aio.Client) -> None:
    async def main() -> None:
        core = weakref.ref(client._engine.started()[1])
        client._engine.started()[0].run(bool)
        await asyncio.sleep(0)
        gc.collect()
        assert core()

    asyncio.run(main())


def test_a_release_after_a_timeout_ends_no_other_grant(client: aio.Client) -> None:
    lock = client.lock("k", lease=600)

    async def rival() -> None:
        with pytest.raises(asyncio.TimeoutError):
            await asyncio.wait_for(lock.acquire(), 0)
        await asyncio.gather(*(client.lock(f"k{number}").acquire() for number in range(20)))
        await lock.release()

    async def main() -> None:
        await lock.acquire()
        with pytest.raises(RuntimeError, match="does not hold"):
            await asyncio.create_task(rival())
        assert lock.owned()
        await lock.release()

    asyncio.run(main())


def test_cancelling_all_tasks_twice_still_releases(
    client: aio.Client, evermind_client: evermind.Client
) -> None:
    async def main() -> None:
        await start_holder(client)
        for task in asyncio.all_tasks() - {asyncio.current_task()}:
            task.cancel()

    asyncio.run(main())
    eventually(lambda: evermind_client.get("k") is None)


def test_the_end_of_a_run_frees_no_lock(
    client: aio.Client, evermind_client: evermind.Client, caplog: pytest.LogCaptureFixture
) -> None:
    async def main() -> None:
        await client.lock("k", lease=600).acquire()

    asyncio.run(main())
    assert evermind_client.get("k")
    assert "to expire: 'k'" in caplog.text


def test_responses_count_after_the_loop_was_blocked(monkeypatch: pytest.MonkeyPatch) -> None:
    keys = "abc"
    writers: list[asyncio.StreamWriter] = []

    def respond_and_block() -> None:
        for writer in writers:
            writer.write(b'HTTP/1.1 404 \r\nContent-Length: 25\r\n\r\n{"code":"lock_not_found"}')
            writer.close()
        for name, module in list(sys.modules.items()):
            if name.startswith("evermind.") and hasattr(module, "now"):
                monkeypatch.setattr(module, "now", lambda: now() + TEST_TIMEOUT)

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writers.append(writer)
        if len(writers) == len(keys):
            respond_and_block()

    async def main() -> None:
        async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
            url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
            async with aio.Client([url], api_key="k", timeout=TEST_TIMEOUT) as client:
                assert not any(await asyncio.gather(*map(client.get, keys)))

    asyncio.run(main())
