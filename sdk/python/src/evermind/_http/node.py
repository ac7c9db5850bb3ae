"""One address of the cluster."""

from urllib.parse import SplitResult

from evermind._runtime.resolver import Address, Resolver


class Node:
    """An address of an endpoint's name. `address` is `None` until the first look-up succeeds."""

    is_slow = False
    is_removed = False

    def __init__(self, url: SplitResult, resolver: Resolver, address: Address | None) -> None:
        self.url = url
        self.name = f"{url.scheme}://{url.netloc}"
        self.resolver = resolver
        self.address = address
