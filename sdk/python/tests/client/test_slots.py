"""The limit on waiting acquires, on small and large machines."""

import resource
from unittest.mock import Mock

import pytest

from evermind._core.slots import WaitSlots


@pytest.mark.parametrize(
    ("files", "expected"), [(256, 64), (1 << 20, 1000), (resource.RLIM_INFINITY, 1000)]
)
def test_the_slots_follow_the_open_file_limit(
    monkeypatch: pytest.MonkeyPatch, files: int, expected: int
) -> None:
    monkeypatch.setattr(resource, "getrlimit", lambda _: (files, files))
    slots = WaitSlots()
    assert sum(slots.take(Mock()) for _ in range(expected + 1)) == expected
