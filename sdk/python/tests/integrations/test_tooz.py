"""The behaviour of the tooz driver that tooz's own suite does not cover."""

import contextlib
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
import tooz
from client.support import eventually, outcomes
from tooz import coordination

import evermind
from evermind.integrations.tooz import EvermindDriver
from evermind.testing import DevCluster

Start = Callable[..., EvermindDriver]


def hosts(cluster: DevCluster) -> str:
    return ",".join(url.partition("://")[2] for url in cluster.endpoints)


@pytest.fixture
def start(
    evermind_cluster: DevCluster, force_key: str, request: pytest.FixtureRequest
) -> Iterator[Start]:
    default = f"evermind://:{force_key}@{hosts(evermind_cluster)}"
    with contextlib.ExitStack() as stack:

        def start(url: str = default, **options: Any) -> EvermindDriver:
            options = {"prefix": request.node.name, "timeout": 60, **options}
            driver = coordination.get_coordinator(url, b"member", **options)
            assert isinstance(driver, EvermindDriver)
            driver.start(start_heart=True)
            stack.callback(lambda: driver.stop() if driver.is_started else None)
            return driver

        yield start


def test_names_of_any_content_are_distinct_locks(start: Start) -> None:
    driver = start(prefix="p" * 256)
    names = [b"\xff", b"%FF", b"\xfe", b"\0", b"..", b"a b", b"a+b", "é".encode()]
    names += [b"x" * 256, b"x" * 257, b"x" * 9999, b"x" * 9999 + b"y", bytes(range(256))]
    assert all(driver.get_lock(name).acquire(blocking=False) for name in names)
    for name in names:
        with pytest.raises(coordination.LockAcquireFailed), driver.get_lock(name)(False):
            pass


def test_keys_are_stable_and_visible_to_other_clients(
    start: Start, evermind_cluster: DevCluster
) -> None:
    driver = start(prefix="keys/")
    digest = "15eb95a462ee20bd91a415ae2d4aed341288186ddaa2b37908f7d592f0c3f85f"
    keys = {b"volume/1:a-b": "volume/1:a-b", b"a \xff": "a%20%FF", b"x" * 257: f"%sha256:{digest}"}
    with evermind_cluster.client() as client:
        for name, key in keys.items():
            with driver.get_lock(name) as lock:
                info = client.get(f"keys/{key}")
                assert info is not None
                assert info.fencing_token == lock.fencing_token


def test_break_ends_every_reader_and_they_notice(start: Start) -> None:
    driver = start(lock_timeout=600)
    *readers, writer = (driver.get_lock(b"lock") for _ in range(3))
    assert not writer.break_()
    assert not writer.is_still_owner()
    for reader in readers:
        assert reader.acquire(shared=True)
        assert reader.is_still_owner()
    assert writer.break_()
    assert writer.acquire(blocking=False)
    for reader in readers:
        assert not reader.is_still_owner()
        assert not reader.release()
    assert writer.is_still_owner()
    assert writer.release()


def test_a_thread_that_lost_the_lock_cannot_release_its_successor(start: Start) -> None:
    lock = start().get_lock(b"lock")
    assert lock.acquire()
    assert lock.break_()
    with ThreadPoolExecutor(1) as other:
        assert other.submit(lock.acquire).result()
        assert not lock.is_still_owner()
        assert not lock.release()
        assert other.submit(lock.is_still_owner).result()
    assert lock.release(), "any thread may release a lock for another"


def test_a_reader_re_enters_ahead_of_a_waiting_writer(
    start: Start, evermind_cluster: DevCluster
) -> None:
    driver = start(prefix="re-entry/")
    reader, writer = driver.get_lock(b"lock"), driver.get_lock(b"lock")
    assert reader.acquire(shared=True)
    with ThreadPoolExecutor(1) as pool, evermind_cluster.client() as client:
        written = pool.submit(writer.acquire, timeout=60)
        while not (((info := client.get("re-entry/lock")) and info.waiting) or written.done()):
            time.sleep(0.01)
        assert reader.acquire(blocking=False, shared=True)
        assert reader.release()
        assert reader.is_still_owner()
        assert reader.release()
        assert written.result()


@pytest.mark.parametrize("wait", [{"blocking": 0.1}, {"timeout": 0.1}])
def test_a_timed_wait_gives_up(start: Start, wait: dict[str, Any]) -> None:
    driver = start()
    with driver.get_lock(b"lock"):
        began = time.monotonic()
        assert not driver.get_lock(b"lock").acquire(**wait)
        assert time.monotonic() - began >= 0.09


def test_a_lock_lasts_without_heartbeats_until_stop(start: Start) -> None:
    driver = start(lock_timeout=6)
    lock, rival = driver.get_lock(b"lock"), start().get_lock(b"lock")
    assert not driver.requires_beating
    assert lock.acquire()
    assert not rival.acquire(blocking=6.5)
    assert lock.heartbeat()
    with ThreadPoolExecutor(1) as pool:
        pool.submit(driver.stop)
        assert lock._holds[0].held.lost.wait(60)
        assert not rival.acquire(blocking=False)
        assert [lock.heartbeat(), lock.is_still_owner(), lock.release()] == [False] * 3
    assert rival.acquire(blocking=False)
    assert rival.release()
    with pytest.raises(tooz.ToozError, match="not started"):
        lock.acquire()


def test_tls_and_a_node_that_is_down(start: Start) -> None:
    with DevCluster(tls=True) as cluster:
        url = f"evermind+https://:{cluster.api_key}@127.0.0.1:1,{hosts(cluster)},127.0.0.1:2"
        driver = start(f"{url}?ca_file={cluster.ca_file}")
        assert driver.get_lock(b"lock").acquire()
        driver.stop()
        with pytest.raises(coordination.ToozConnectionError):
            start(url, timeout=0.5)


def test_a_block_keeps_its_lock_after_stop(start: Start) -> None:
    driver, rival = start(lock_timeout=4), start().get_lock(b"lock")
    config = driver._started_client()._engine.config
    with driver.get_lock(b"lock"):
        config.timeout = 0.01
        driver.stop()
        config.timeout = 60
        assert not rival.acquire(blocking=5)
    assert rival.acquire(blocking=False)
    # `stop` would wait a minute for it.
    rival.release()


def test_the_environment_is_the_default(
    start: Start, evermind_cluster: DevCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name, value in evermind_cluster.env.items():
        monkeypatch.setenv(name, value)
    assert start("evermind://").get_lock(b"lock").acquire()


def test_only_break_needs_more_than_the_permission_acquire(
    start: Start, evermind_cluster: DevCluster
) -> None:
    licence_key, endpoints = evermind_cluster.info["licenceKey"], evermind_cluster.endpoints
    key = evermind.create_api_key(licence_key, endpoints, permissions=["acquire"], timeout=60)
    with start(f"evermind://:{key}@{hosts(evermind_cluster)}").get_lock(b"lock") as lock:
        assert lock.is_still_owner()
        with pytest.raises(tooz.ToozError, match="permission"):
            lock.break_()


def test_start_reports_a_wrong_api_key(start: Start, evermind_cluster: DevCluster) -> None:
    with pytest.raises(tooz.ToozError) as raised:
        start(f"evermind://:evk_secret@{hosts(evermind_cluster)}")
    assert isinstance(raised.value.cause, evermind.Unauthorized)
    assert "evk_secret" not in str(raised.value)


@pytest.mark.parametrize(
    ("url", "message"),
    [
        ("evermind://host:7601?ssl=true", "unknown option 'ssl'"),
        ("evermind://host:7601?ca_file=ca.pem", "needs TLS"),
        ("evermind+https://", "names no node"),
        ("evermind://?lock_timeout=0", "lock_timeout"),
        ("evermind://?timeout=soon", "timeout"),
    ],
)
def test_a_wrong_url_fails_at_once(url: str, message: str) -> None:
    with pytest.raises(ValueError, match=message):
        coordination.get_coordinator(url, b"member")


@pytest.mark.parametrize("fails", [False, True])
def test_a_block_records_its_outcome(
    start: Start, evermind_client: evermind.Client, fails: bool
) -> None:
    with contextlib.suppress(KeyError), start(prefix=evermind_client._prefix).get_lock(b"k"):
        if fails:
            raise KeyError("secret")
    assert outcomes(evermind_client, "k") == ["failure: KeyError" if fails else "success"]


def test_a_block_that_is_told_to_stop_records_no_success(
    start: Start, evermind_client: evermind.Client
) -> None:
    driver = start(prefix=evermind_client._prefix)
    with ThreadPoolExecutor() as pool, driver.get_lock(b"k") as lock:
        pool.submit(driver.stop)
        eventually(lambda: not lock.acquired)
    eventually(lambda: outcomes(evermind_client, "k") == ["failure: LockLost"])
