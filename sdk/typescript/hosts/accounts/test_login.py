import os
from urllib.request import ProxyHandler, build_opener

import pytest

from pytest_evermind import pool_fixture

account = pool_fixture(["ann", "bob", "cat"])


def get(path):
    build_opener(ProxyHandler({})).open(os.environ["SITE"] + path).close()


def setup_module():
    get("/ready")


@pytest.mark.parametrize("nth", range(16))
def test_login(account, nth):
    get(f"/login?account={account.key}&runner=pytest&pid={os.getpid()}")
