"""The parts of pools that the conformance suite cannot see."""

import math
from concurrent.futures import ThreadPoolExecutor

import pytest

from evermind import AnyOf, Client, InvalidRequest
from evermind._core import acquire
from evermind._http import schedule
from evermind.testing import DevCluster

from .support import TEST_TIMEOUT, eventually, outcomes, waiting

POOL = AnyOf(["a", "b"])


def test_a_string_is_no_pool() -> None:
    with pytest.raises(TypeError, match="list of keys"):
        AnyOf("ab")


def test_nested_blocks_take_one_member_each(evermind_client: Client) -> None:
    lock = evermind_client.lock(POOL, lease=600)
    with lock as first:
        assert not lock.locked()
        with lock as second:
            assert sorted(first.keys + second.keys) == ["a", "b"]
            assert lock.locked()
            with pytest.raises(InvalidRequest, match="enclosing block"):
                lock.acquire(blocking=False)


def test_a_renewed_wait_gets_any_member(
    evermind_client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    # Each request is now renewed as soon as it is queued.
    monkeypatch.setattr(schedule, "_RENEW_BEFORE", acquire._WINDOW_MAX)
    with ThreadPoolExecutor() as threads, evermind_client as client:
        leases = {key: client.acquire(key, lease=600) for key in POOL.keys}
        member = threads.submit(client.acquire, POOL, lease=600, wait=math.inf)
        eventually(lambda: waiting(client, "a"))
        (client_id,) = client._engine.started()[1].transport._clients
        renewed = client_id.next + 2
        eventually(lambda: client_id.next >= renewed)
        client.release("b", leases["b"].uuid)
        assert member.result(TEST_TIMEOUT).key == "b"
        assert not waiting(client, "a")


def test_the_fixture_gives_each_test_a_member(
    evermind_cluster: DevCluster,
    evermind_client: Client,
    pytester: pytest.Pytester,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    for name, value in evermind_cluster.env.items():
        monkeypatch.setenv(name, value)
    evermind_client.acquire("a", lease=600)
    pytester.makepyfile(f"""
        import pytest, evermind, pytest_evermind
        client = evermind.Client(prefix={evermind_client._prefix!r}, timeout={TEST_TIMEOUT})
        account = pytest_evermind.pool_fixture(["a", "b"], client=client, lease=600)

        @pytest.mark.parametrize("expected", ["b", "a", "b"])
        def test_member(account, expected):
            assert account.key == expected
            assert "test_member" in client.get("b").metadata["test"]
    """)
    pytester.runpytest_subprocess(timeout=2 * TEST_TIMEOUT).assert_outcomes(passed=2, failed=1)
    expected = ["failure", "success", "success"]
    eventually(lambda: outcomes(evermind_client, "b") == expected)
