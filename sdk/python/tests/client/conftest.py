from collections.abc import Iterator
from pathlib import Path

import pytest

from evermind.testing import DevCluster

from .support import issue


@pytest.fixture(scope="package")
def secure() -> Iterator[DevCluster]:
    with DevCluster(tls=True) as cluster:
        yield cluster


@pytest.fixture(scope="package")
def pem(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A file with a self-signed certificate for `locks.test`, and its key."""
    certificate, key = issue(tmp_path_factory.mktemp("tls"), "a")
    path = certificate.with_name("both.pem")
    path.write_text(certificate.read_text() + key.read_text())
    return path
