"""The outcomes that only Python has, as the history records them."""

import asyncio
from contextlib import suppress

import pytest

from evermind import Client, Event, Leader, create_api_key
from evermind._core.watcher import Leaders
from evermind.integrations.tasks import skip_if_locked
from evermind.testing import DevCluster

from .support import aio_twin, eventually, outcomes


@pytest.mark.parametrize(
    ("error", "outcome"),
    [
        (SystemExit(0), "success"),
        (SystemExit(1), "failure: SystemExit"),
        (KeyError("secret"), "failure: KeyError"),
    ],
)
def test_a_task_with_min_hold(evermind_client: Client, error: BaseException, outcome: str) -> None:
    @skip_if_locked(evermind_client, "k", min_hold=600)
    def task() -> None:
        raise error

    with pytest.raises(type(error)):
        task()
    eventually(lambda: outcomes(evermind_client, "k") == [outcome])


def test_a_cancelled_block(evermind_cluster: DevCluster, evermind_client: Client) -> None:
    @aio_twin(evermind_cluster, evermind_client).lock("k", lease=600)
    async def work() -> None:
        raise asyncio.CancelledError

    with suppress(asyncio.CancelledError):
        asyncio.run(work())
    eventually(lambda: outcomes(evermind_client, "k") == ["failure: CancelledError"])


def test_an_explicit_release_overrides_its_block(evermind_client: Client) -> None:
    lock = evermind_client.lock("k", lease=600)
    with lock:
        with pytest.raises(ValueError, match="outcome must be"):
            lock.release(message="alone")
        # `os.fsdecode` returns such surrogates.
        lock.release(outcome="failure", message="bad\udcff")
    eventually(lambda: outcomes(evermind_client, "k") == ["failure: bad?"])


def test_an_observer_ignores_an_outcome_that_frees_no_lock() -> None:
    leaders = Leaders()
    events = [Event(kind, "k", 7, "ann", None, {}) for kind in ("granted", "finished", "released")]
    assert [list(leaders.changes(event)) for event in events] == [[Leader(7, "ann")], [], [None]]


def test_only_the_event_of_a_forced_release_has_its_details(evermind_cluster: DevCluster) -> None:
    licence, endpoints = evermind_cluster.info["licenceKey"], evermind_cluster.endpoints
    key = create_api_key(licence, endpoints, permissions=["acquire", "read", "force"], timeout=60)
    with Client(endpoints, api_key=key, prefix="forced/", timeout=60) as client:
        token = client.acquire("k", lease=600).fencing_token
        events = client.events("k", snapshot=True)
        assert [next(events).type, next(events).type] == ["held", "progress"]
        client.force_release("k", token, reason="stuck")
        assert next(events).data["forced"]["reason"] == "stuck"
        held = next(client.events("k", snapshot=True)).data
        assert held["released"]
        assert "forced" not in held
