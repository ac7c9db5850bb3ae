"""The calls of the Redis lock libraries."""

from collections.abc import Sequence

from tests.interop.redis.resp import encode

from .node import Node

UNLOCK = """if redis.call('get', KEYS[1]) == ARGV[1] then
    return redis.call('del', KEYS[1]) end
return 0"""


def send(node: Node, *commands: Sequence[object]) -> None:
    """Sends commands as a pipeline, and fails at an error, a null or a zero."""
    connection = node.redis()
    connection.send(b"".join(map(encode, commands)))
    for command in commands:
        reply = connection.read()
        assert reply.value and not reply.is_error, (command, reply)


def lock(key: str) -> Sequence[object]:
    return "SET", key, "owner", "NX", "PX", 60_000


def cycle(node: Node, _count: int) -> None:
    send(node, lock("redis/0"))
    send(node, ("DELEX", "redis/0", "IFEQ", "owner"))


def script(node: Node, _count: int) -> None:
    send(node, lock("redis/0"))
    send(node, ("EVAL", UNLOCK, 1, "redis/0", "owner"))


def transaction(node: Node, _count: int) -> None:
    send(node, lock("redis/0"))
    send(node, ("WATCH", "redis/0"), ("GET", "redis/0"))
    send(node, ["MULTI"], ("DEL", "redis/0"), ["EXEC"])


def pipeline(node: Node, count: int) -> None:
    keys = [f"redis/{n}" for n in range(count)]
    send(node, *map(lock, keys))
    send(node, *(("DELEX", key, "IFEQ", "owner") for key in keys))
