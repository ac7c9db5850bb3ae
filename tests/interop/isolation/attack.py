"""The description of an attack."""

from functools import cache
from typing import Callable, NamedTuple

# Every lock of the attacker begins with this, so that a key with this prefix can send the same requests.
SANDBOX = "k"


class Attack(NamedTuple):
    name: str
    # `Http` or `Redis`.
    protocol: type
    # The total for all nodes.
    connections: int
    # The names of its requests. A run fails unless each has had its intended outcome.
    covers: frozenset
    # Each connection repeats `await step(connection, tenant, number)`.
    step: Callable
    pause_s: float = 0
    # The attribute of `Tenant` with which it logs in.
    credential: str | None = "hostile_key"
    # The number of the hostile key that all its connections use. By default each new connection takes the next key.
    key_number: int | None = None
    # True if its callers leave before half of their responses.
    abandons: bool = False


def pipeline(name, protocol, connections, requests, **options):
    """Returns an attack that repeats a list of requests, or the list `requests(number)` of each connection."""
    requests_of = cache(requests) if callable(requests) else lambda _: requests

    async def step(connection, _, number):
        await connection.send(*requests_of(number))

    return Attack(name, protocol, connections, names(requests_of(0)), step, **options)


def dialogue(protocol, connections, *covers, **options):
    """Makes an attack of a step whose requests depend on the tenant, or on earlier responses."""
    return lambda step: Attack(
        step.__name__.replace("_", "-"), protocol, connections, frozenset(covers), step, **options
    )


def names(requests):
    return frozenset(request.name for request in requests)


def keys(prefix, count=64, length=64):
    """Returns lock keys that differ only at their ends. The defaults are the limits of a multi-key request."""
    return [f"{prefix}.{number}".rjust(length, SANDBOX) for number in range(count)]
