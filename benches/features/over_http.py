"""The calls of the HTTP API that take more than one request."""

import selectors
from contextlib import ExitStack
from http.client import HTTPConnection, HTTPResponse
from typing import cast

from tests.interop.support.process import TIMEOUT_S

from .node import Node, checked

# Each watcher receives this many grants.
GRANTS = 2_000


def cycle(node: Node, terms: dict[str, object]) -> None:
    grant = node.call("POST /lock/acquire", {"uuid": "u", **terms})
    config = grant["config"]
    key = config.get("key") or config["keys"][0]
    node.call("POST /lock/release", {"key": key, "uuid": "u"})


def names(count: int) -> list[str]:
    return [f"work/{n}" for n in range(count)]


def batch(node: Node, count: int) -> None:
    node.batch("acquire", names(count), lease=60_000)
    node.batch("release", names(count))


def session(node: Node, _count: int) -> None:
    opened = {"session": node.call("POST /v1/sessions", {"ttl": 60_000})["id"]}
    node.call("POST /lock/acquire", {"key": "work/session", **opened})
    node.call("POST /v1/sessions/keepalive", opened)
    node.call("POST /v1/sessions/close", opened)


def freeze(node: Node, _count: int) -> None:
    path = "/admin/freezes/default"
    added = node.call(f"POST {path}", {"prefix": "held/", "reason": "benchmark"})
    node.call(f"DELETE {path}/{added['id']}")


def force_release(node: Node, _count: int) -> None:
    token = node.call("POST /lock/acquire", {"key": "work/forced"})["fencingToken"]
    query = f"key=work/forced&fencingToken={token}&immediate=true"
    node.call(f"DELETE /admin/locks/default?{query}")


def delete_key(node: Node, _count: int) -> None:
    """Deletes an API key, for which the node searches the locks that outlast it."""
    path = "/admin/licences/lic_1/keys"
    key = node.call(f"POST {path}", {"permissions": ["acquire", "long_lease"]})
    search = node.call(f"DELETE {path}/{key['id']}")
    # A complete search without a finding has no body.
    node.refusals += bool(search) and not search["complete"]


def all_pages(node: Node, _count: int) -> None:
    request = "GET /v1/locks?limit=1000"
    cursor = node.call(request)["cursor"]
    while cursor:
        cursor = node.call(f"{request}&cursor={cursor}")["cursor"]


def hand_off(node: Node, count: int) -> None:
    """Lets `count` requests wait for one lock, and releases each grant at once."""
    with ExitStack() as stack:
        granted = stack.enter_context(selectors.DefaultSelector())
        for n in range(count):
            waiter = node.connect(stack)
            terms = {"key": "work/busy", "uuid": str(n), "retryAttempts": 100}
            node.send(waiter, "POST /lock/acquire", terms)
            granted.register(waiter.sock, selectors.EVENT_READ, (str(n), waiter))
        for _ in range(count):
            [(ready, _)] = granted.select(TIMEOUT_S)
            granted.unregister(ready.fileobj)
            uuid, waiter = cast(tuple[str, HTTPConnection], ready.data)
            checked(waiter.getresponse()).read()
            node.call("POST /lock/release", {"key": "work/busy", "uuid": uuid})


def snapshot(node: Node, _count: int) -> None:
    with ExitStack() as stack:
        watcher = node.connect(stack)
        node.send(watcher, "GET /v1/events?prefix=listed/&snapshot=true")
        read_until(checked(watcher.getresponse()), b'"progress"')


def observe(node: Node, count: int) -> None:
    """Starts `count` watches of one key at once, as the observers of an election do."""
    with ExitStack() as stack:
        observers = [node.connect(stack) for _ in range(count)]
        for observer in observers:
            node.send(observer, "GET /v1/events?key=listed/0&snapshot=true")
        for observer in observers:
            response = observer.getresponse()
            if response.status == 429:
                node.refusals += 1
            else:
                read_until(checked(response), b'"progress"')


def watch(node: Node, count: int) -> None:
    """Grants locks, and waits until each of `count` watchers has seen the last."""
    keys = names(GRANTS)
    with ExitStack() as stack:
        streams = []
        for _ in range(count):
            watcher = node.connect(stack)
            node.send(watcher, "GET /v1/events?prefix=work/")
            streams.append(checked(watcher.getresponse()))
        node.batch("acquire", keys, lease=600_000)
        for stream in streams:
            read_until(stream, f'"{keys[-1]}"'.encode())
    node.batch("release", keys)


def read_until(stream: HTTPResponse, text: bytes) -> None:
    tail = b""
    while text not in tail:
        more = stream.read1(1 << 20)
        assert more, f"the stream has ended after {tail[-200:]!r}"
        tail = tail[-200:] + more
