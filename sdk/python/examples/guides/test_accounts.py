import pytest

from evermind import HeldLock
from pytest_evermind import pool_fixture

# In a real project, this line belongs in conftest.py.
account = pool_fixture(["accounts/ann", "accounts/bob", "accounts/cat"])


@pytest.mark.parametrize("page", ["cart", "orders", "profile", "settings"])
def test_page(account: HeldLock, page: str) -> None:
    print(f"opening {page} as {account.key}")  # No other test uses this account now.
