"""The table of features. Reads come first, because writes add to the history."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass

from tests.interop.support.clients import LANGUAGES

from . import over_http, over_redis, with_clients
from .node import DAY_MS, Node
from .sizes import (
    CALLERS,
    FREEZES,
    KEYS,
    LICENCES,
    LOCKS,
    OBSERVERS,
    SESSIONS,
    SNAPSHOT,
    WATCHERS,
    Size,
)
from .with_clients import Driver

type Call = Callable[[Node, int], object]


@dataclass(frozen=True)
class Row:
    interface: str
    feature: str
    size: Size
    run: Callable[[Node, int], int]
    """Takes the size, and returns the number by which its times are divided."""


def once(call: Call) -> Callable[[Node, int], int]:
    """Counts a call as one, because its work should not depend on the size."""
    return lambda node, count: (call(node, count), 1)[1]


def each(call: Call) -> Callable[[Node, int], int]:
    """Counts each item of a call whose work is proportional to the size."""
    return lambda node, count: (call(node, count), count)[1]


def get(*paths: str) -> Call:
    return lambda node, _: [node.fetch(f"GET {path}") for path in paths]


def post(path: str, **body: object) -> Call:
    return lambda node, _: node.call(f"POST {path}", body)


def cycle(**terms: object) -> Call:
    return lambda node, _: over_http.cycle(node, terms)


def cycle_of(field: str) -> Call:
    """Takes several keys. A request needs at least two."""
    return lambda node, n: over_http.cycle(node, {field: over_http.names(max(2, n))})


def command(line: str) -> Call:
    return lambda node, _: node.command(*line.split())


def crash(node: Node, _count: int) -> None:
    with node.cluster.without_nodes():
        pass


def restart(node: Node, _count: int) -> None:
    node.cluster.restart(node.cluster.nodes[0])


ONE = "key=listed/0"
# The requests with which api/console/app opens each page.
OVERVIEW = (
    "/v1/cluster",
    "/v1/warnings",
    "/v1/deadlocks",
    "/v1/locks?waiters=true&limit=1000",
    "/v1/locks?closed=true&limit=1000",
    "/v1/freezes",
    "/v1/history?last=900000&limit=1000",
)
LOCK_PAGE = [
    f"/v1/{part}?{ONE}" for part in ("locks", "waiters", "blockers", "history")
]

# fmt: off
TABLE: dict[str, list[tuple[str, Size, Callable[[Node, int], int]]]] = {
    "console": [
        ("overview", LOCKS, once(get(*OVERVIEW))),
        ("one lock", LOCKS, once(get(*LOCK_PAGE))),
        ("search", LOCKS, once(get("/v1/locks?search=absent&limit=1000"))),
        ("failed jobs", LOCKS, once(get("/v1/history?latest=true&failing=true&limit=200"))),
        ("advice", LOCKS, once(get("/v1/stats/keys?limit=1000", "/v1/optimize?allNodes=true"))),
        ("licences, each", LICENCES, each(get("/admin/licences?limit=1000"))),
        ("audit search", LICENCES, once(get("/admin/audit?search=absent&limit=1000"))),
        ("session search", SESSIONS, once(get("/v1/sessions?search=absent&limit=1000"))),
    ],
    "http": [
        ("read", LOCKS, once(get(f"/v1/locks?{ONE}"))),
        ("page of one lock", LOCKS, once(get("/v1/locks?limit=1"))),
        ("prefix of one lock", LOCKS, once(get("/v1/locks?prefix=listed/0"))),
        ("empty tenant", LOCKS, once(get("/admin/locks/team-0"))),
        ("all pages, each lock", LOCKS, each(over_http.all_pages)),
        ("page of one session", SESSIONS, once(get("/v1/sessions?limit=1"))),
        ("page of one licence", LICENCES, once(get("/admin/licences?limit=1"))),
        ("page of one record", LOCKS, once(get("/v1/history?limit=1"))),
        ("freezes, each", FREEZES, each(get("/v1/freezes"))),
        ("metrics", LOCKS, once(get("/metrics"))),
        ("snapshot, each lock", SNAPSHOT, each(over_http.snapshot)),
        ("observers of one key, each", OBSERVERS, each(over_http.observe)),
        ("cycle", LOCKS, once(cycle(key="work/0"))),
        ("shared lock", LOCKS, once(cycle(key="work/0", mode="shared"))),
        ("semaphore", LOCKS, once(cycle(key="work/semaphore", limit=3))),
        ("extend", LOCKS, once(post("/lock/extend", key="listed/0", uuid="batch", lease=DAY_MS))),
        ("several keys, each", KEYS, each(cycle_of("keys"))),
        ("pool", KEYS, once(cycle_of("anyOf"))),
        ("batch, each cycle", CALLERS, each(over_http.batch)),
        ("hand-off, each", CALLERS, each(over_http.hand_off)),
        ("session", SESSIONS, once(over_http.session)),
        ("freeze a prefix", LOCKS, once(over_http.freeze)),
        ("forced release", LOCKS, once(over_http.force_release)),
        ("delete an API key", LOCKS, once(over_http.delete_key)),
    ],
    "redis": [
        ("read", LOCKS, once(lambda node, _: over_redis.send(node, ("GET", "listed/0")))),
        ("cycle", LOCKS, once(over_redis.cycle)),
        ("script", LOCKS, once(over_redis.script)),
        ("transaction", LOCKS, once(over_redis.transaction)),
        ("pipeline, each cycle", CALLERS, each(over_redis.pipeline)),
    ],
    "command": [
        ("lock acquire", LOCKS, once(command("lock acquire command --uuid u --lease 1h"))),
        ("lock acquire --json", LOCKS, once(command("lock acquire command --uuid u --lease 1h --json"))),
        ("lock run", LOCKS, once(command("lock run work/0 -- true"))),
        ("session run", SESSIONS, once(command("session run -- true"))),
        ("lock show", LOCKS, once(command("lock show listed/0"))),
        ("lock list", LOCKS, once(command("lock list --page-size 10"))),
        ("lock history", LOCKS, once(command("lock history listed/0"))),
        ("optimize", LOCKS, once(command("optimize"))),
        ("freeze list", FREEZES, once(command("freeze list"))),
        ("session list", SESSIONS, once(command("session list"))),
        ("licences list", LICENCES, once(command("licences list"))),
        ("keys list", LICENCES, once(command("keys list"))),
        ("keys apply", LICENCES, once(command("keys apply licences.toml"))),
        ("doctor", LICENCES, once(command("doctor"))),
        ("audit", LICENCES, once(command("audit"))),
        ("backup save, each lock", LOCKS, each(command("backup save backup"))),
    ],
    "python": [
        (f"{with_clients.THREADS} threads, each cycle", LOCKS, lambda node, _: with_clients.python_threads(node, "evermind")),
        (f"{with_clients.THREADS} threads of redis-py, each cycle", LOCKS, lambda node, _: with_clients.python_threads(node, "redis")),
    ],
    "java": [
        ("process with one lock", LOCKS, once(lambda node, _: with_clients.java_process(node, "evermind"))),
        ("process with HttpURLConnection", LOCKS, once(lambda node, _: with_clients.java_process(node, "jdk"))),
    ],
    "server": [
        ("start after a crash, each lock", LOCKS, each(crash)),
        ("restart, each lock", LOCKS, each(restart)),
    ],
}
# fmt: on


def client_rows(language: str) -> Iterator[Row]:
    def through(call: Callable[[Driver, int], None]) -> Call:
        return lambda node, count: call(Driver(node, language), count)

    for feature, size, run in [
        ("read", LOCKS, once(through(with_clients.read))),
        ("cycles, each", CALLERS, each(through(with_clients.cycle))),
        ("hand-off, each", CALLERS, each(through(with_clients.hand_off))),
        ("session", SESSIONS, once(through(with_clients.session))),
        ("election", LOCKS, once(through(with_clients.election))),
        ("snapshot, each lock", SNAPSHOT, each(through(with_clients.snapshot))),
    ]:
        yield Row(language, feature, size, run)


def all_rows() -> Iterator[Row]:
    for interface in ("console", "http", "redis", "command", *LANGUAGES, "server"):
        if interface in LANGUAGES:
            yield from client_rows(interface)
        yield from (Row(interface, *row) for row in TABLE.get(interface, []))
    # Its grants would fill the history and the statistics of the smallest node.
    feature = f"{over_http.GRANTS:,} grants, each watcher"
    yield Row("http", feature, WATCHERS, each(over_http.watch))
