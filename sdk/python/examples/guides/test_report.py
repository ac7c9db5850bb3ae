from collections.abc import Callable
from contextlib import suppress

import pytest

from evermind import Client, HeldLock, LockLost, LockNotAcquired, create_api_key
from evermind.testing import DevCluster


# The code under test.
def send_report(client: Client, customer: str, send: Callable[[int, HeldLock], None]) -> None:
    with suppress(LockNotAcquired), client.lock(f"report/{customer}", wait=0, lease=3) as held:
        for page in (1, 2, 3):
            held.check()
            send(page, held)


def test_skips_the_report_while_another_worker_sends_it(evermind_client: Client) -> None:
    sent: list[int] = []
    rival = evermind_client.acquire("report/acme", lease=60)
    send_report(evermind_client, "acme", lambda page, _: sent.append(page))
    assert sent == []

    evermind_client.release("report/acme", rival.uuid)
    send_report(evermind_client, "acme", lambda page, _: sent.append(page))
    assert sent == [1, 2, 3]


def test_stops_when_the_lock_is_lost(evermind_cluster: DevCluster) -> None:
    endpoints = evermind_cluster.endpoints
    api_key = create_api_key(evermind_cluster.info["licenceKey"], endpoints, permissions=["force"])
    sent: list[int] = []

    def send_and_lose_lock(page: int, held: HeldLock) -> None:
        sent.append(page)
        with Client(endpoints, api_key=api_key) as operator:
            operator.force_release(held.key, held.fencing_token, immediate=True)
        assert held.lost.wait(30)

    # Without a prefix, so that both clients have the same name for the lock.
    with evermind_cluster.client() as client, pytest.raises(LockLost):
        send_report(client, "globex", send_and_lose_lock)
    assert sent == [1]
