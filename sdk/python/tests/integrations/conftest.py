import json
import urllib.request
from collections.abc import Callable

import pytest

import evermind
from evermind.testing import DevCluster


@pytest.fixture(scope="session")
def force_key(evermind_cluster: DevCluster) -> str:
    """Return an API key that may also break locks."""
    return evermind.create_api_key(
        evermind_cluster.info["licenceKey"],
        evermind_cluster.endpoints,
        permissions=["acquire", "read", "force"],
        timeout=60,
    )


@pytest.fixture
def freeze(evermind_cluster: DevCluster) -> Callable[..., str]:
    """Return a function that freezes a `key` or a `prefix`, and returns the id."""

    def add(**target: str) -> str:
        request = urllib.request.Request(
            f"{evermind_cluster.endpoints[0]}/admin/freezes/default",
            json.dumps({"reason": "the sale", "owner": "ann", **target}).encode(),
            {
                "Authorization": f"Bearer {evermind_cluster.info['adminToken']}",
                "Content-Type": "application/json",
            },
        )
        with urllib.request.urlopen(request, timeout=60) as response:
            return str(json.load(response)["id"])

    return add
