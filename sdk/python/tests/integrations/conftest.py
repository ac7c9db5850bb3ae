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
