"""The options of an adoption that only Python has, and the stage in results."""

import asyncio
import contextlib
import time

import pytest

import evermind
import evermind.aio
from evermind import Client, LockOptions
from evermind._core import stage
from evermind._http.attempt import Attempt
from evermind._http.spec import CallSpec
from evermind.testing import DevCluster

from .support import TEST_TIMEOUT, aio_twin, eventually, outcomes


def middle_task(client: Client) -> LockOptions:
    lease = client.acquire("k", lease=3000)
    return LockOptions(
        uuid=lease.uuid, fencing_token=lease.fencing_token, adopt=True, keep=True, lease=3600
    )


@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize("fails", [False, True])
def test_keep_leaves_a_full_lease(
    evermind_cluster: DevCluster, evermind_client: Client, is_async: bool, fails: bool
) -> None:
    options = middle_task(evermind_client)

    def work() -> None:
        if fails:
            raise KeyError

    async def work_async() -> None:
        async with aio_twin(evermind_cluster, evermind_client).lock("k", **options):
            work()

    with pytest.raises(KeyError) if fails else contextlib.nullcontext():
        if is_async:
            asyncio.run(work_async())
        else:
            evermind_client.lock("k", **options)(work)()
    evermind_client.close()
    with evermind_cluster.client() as other:
        info = other.get(evermind_client._prefix + "k")
    assert info
    assert info.fencing_token == options["fencing_token"]
    assert info.expires_in > 3300
    assert not info.stage


def test_keep_reports_a_failure_until_a_stage_succeeds(evermind_client: Client) -> None:
    options = middle_task(evermind_client)
    with pytest.raises(KeyError), evermind_client.lock("k", **options):
        raise KeyError("secret")
    assert outcomes(evermind_client, "k") == ["failure: KeyError"]
    with evermind_client.lock("k", **options):
        pass
    assert outcomes(evermind_client, "k") == []


def test_keep_lease_is_for_the_grant_and_lease_for_the_stage(evermind_client: Client) -> None:
    options = middle_task(evermind_client) | LockOptions(lease=60, keep_lease=7200, owner="ann")
    with evermind_client.lock("k", **options) as held:
        info = evermind_client.get("k")
        assert info
        assert info.stage
        assert info.stage.owner == "ann"
        assert info.holders[0].stage == info.stage
        assert max(held.remaining(), info.stage.expires_in) <= 60
        assert info.expires_in > 7000
    info = evermind_client.get("k")
    assert info
    assert not info.stage
    assert info.expires_in > 7000


def test_a_release_during_a_stage_takes_effect_at_its_end(
    evermind_client: Client, caplog: pytest.LogCaptureFixture
) -> None:
    with evermind_client.lock("k", **middle_task(evermind_client)) as held:
        released = evermind_client.release("k", held.uuid)
        assert released > 0
        assert released.stage
        assert released.stage.release_pending
    assert evermind_client.get("k") is None
    eventually(lambda: "another process has released it" in caplog.text)


def test_the_default_wait_covers_the_lock_delay(
    evermind_client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(stage, "_WAIT_MARGIN", 0)
    lease = evermind_client.acquire("k", lease=600, lock_delay=2)
    options = LockOptions(uuid=lease.uuid, adopt=True, lock_delay=2)
    rival = evermind_client.lock("k", **options | LockOptions(lease=0.001))
    first = evermind_client.lock("k", **options)
    assert first.acquire()
    start = time.monotonic()
    with pytest.raises(evermind.LockNotAcquired), rival:
        pass
    assert time.monotonic() - start >= 2
    first.release()


def test_keep_fails_if_the_grant_has_ended(evermind_cluster: DevCluster) -> None:
    endpoints, licence = evermind_cluster.endpoints, evermind_cluster.info["licenceKey"]
    api_key = evermind.create_api_key(
        licence, endpoints, permissions=["acquire", "force"], timeout=TEST_TIMEOUT
    )
    with Client(endpoints, api_key=api_key, prefix="forced-stage/", timeout=TEST_TIMEOUT) as client:
        lock = client.lock("k", **middle_task(client))
        with pytest.raises(evermind.LockLost), lock as held:
            client.force_release("k", held.fencing_token, immediate=True)


def test_a_closing_client_ends_its_stage(
    evermind_cluster: DevCluster, evermind_client: Client
) -> None:
    async def work(client: evermind.aio.Client) -> None:
        async with client.lock("k", **options):
            client._engine.started()[1].close()
            await asyncio.Event().wait()

    options = middle_task(evermind_client)
    with pytest.raises(evermind.LockLost):
        asyncio.run(work(aio_twin(evermind_cluster, evermind_client)))
    info = evermind_client.get("k")
    assert info
    assert not info.stage


def test_keep_fails_without_a_confirmation(
    evermind_client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    lock = evermind_client.lock("k", **middle_task(evermind_client))
    with pytest.raises(evermind.EvermindError, match="last renewal of 'k' is not confirmed"), lock:
        monkeypatch.setattr(stage, "renewal_request", lambda *_, **__: CallSpec("/lock/extend", {}))
    assert evermind_client.get("k")


@pytest.mark.parametrize("keep", [False, True])
def test_the_last_request_of_a_stage_is_repeated_for_a_minute(
    evermind_client: Client, monkeypatch: pytest.MonkeyPatch, keep: bool
) -> None:
    _, core = evermind_client._engine.started()
    call, limits = core.transport.call, list[float]()

    async def refuse_once(spec: CallSpec) -> Attempt:
        limits.append(spec.timeout or 0)
        if len(limits) == 1:
            raise evermind.EvermindError("a gateway is faulty", "unauthorized", 401)
        return await call(spec)

    lock = evermind_client.lock("k", **middle_task(evermind_client) | LockOptions(keep=keep))
    with monkeypatch.context() as patch, lock:
        patch.setattr(core.config, "timeout", 1)
        patch.setattr(core.transport, "call", refuse_once)
    assert 50 < limits[0] <= 60
    info = evermind_client.get("k")
    assert (info and not info.stage) if keep else not info


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"adopt": True}, "adopt needs the uuid"),
        ({"uuid": "u", "fencing_token": 1}, "fencing_token needs adopt"),
        ({"keep": True}, "keep needs adopt"),
        ({"ignore_freezes": True}, "ignore_freezes needs adopt"),
        ({"uuid": "u", "adopt": True, "keep_lease": 60}, "keep_lease needs keep"),
        ({"uuid": "u", "adopt": True, "keep": True, "min_hold": 1}, "min_hold applies"),
    ],
)
def test_incomplete_options(evermind_client: Client, options: LockOptions, message: str) -> None:
    with pytest.raises(ValueError, match=message):
        evermind_client.lock("k", **options)
