"""The confirmation of a lease above 24 h, which is too rare for the conformance suite."""

import math
from typing import Any

import pytest

from evermind import Client, LockOptions
from evermind._time import DAY, LEASE_MAX

from .support import TEST_TIMEOUT, eventually


@pytest.mark.parametrize(
    "options",
    [
        {"lease": DAY + 3600},
        {"lease": 2**32 / 1000},
        {"lease": LEASE_MAX},
        {"lease": math.inf},
        {"lease": 7 * DAY, "max_hold": 7 * DAY},
    ],
    ids=str,
)
def test_a_long_lock_is_confirmed(
    evermind_client: Client, monkeypatch: pytest.MonkeyPatch, options: LockOptions
) -> None:
    monkeypatch.setattr("evermind._core.renewal._CONFIRM_INTERVAL", 0.05)
    lock = evermind_client.lock("k", **options)
    lock.acquire()
    held = lock.held
    first = held._grant.deadline()
    eventually(lambda: held._grant.deadline() > first)
    assert 0.98 * DAY < held.remaining() <= 0.99 * DAY
    info = evermind_client.get("k")
    assert info
    assert info.expires_in == pytest.approx(options["lease"], abs=2 * TEST_TIMEOUT)
    evermind_client.release("k", held.uuid)
    assert held.lost.wait(TEST_TIMEOUT)


@pytest.mark.parametrize("times", [{}, {"by": 1, "lease": 1}])
def test_an_extend_takes_one_time(evermind_client: Client, times: dict[str, Any]) -> None:
    with pytest.raises(TypeError, match="either by"):
        evermind_client.extend("k", "u", **times)
