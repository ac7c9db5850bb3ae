from collections.abc import Iterator

import pytest

from evermind.testing import DevCluster


@pytest.fixture(scope="package")
def secure() -> Iterator[DevCluster]:
    with DevCluster(tls=True) as cluster:
        yield cluster
