"""Fixtures for pytest.

Every test run of the environment loads this module, so only the fixtures import the client.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from evermind import Client
    from evermind.testing import DevCluster


@pytest.fixture(scope="session")
def evermind_cluster() -> Iterator[DevCluster]:
    """A cluster of one node for the whole run. Needs `evermind` in PATH, or `EVERMIND_BIN`."""
    from evermind.testing import DevCluster

    with DevCluster() as cluster:
        yield cluster


@pytest.fixture
def evermind_client(evermind_cluster: DevCluster) -> Iterator[Client]:
    """A blocking client with a key prefix of its own, so that tests share no locks."""
    with evermind_cluster.client(prefix=f"{os.urandom(6).hex()}/") as client:
        yield client
