"""The phases of a run, and their attacks."""

from . import http_attacks as routes
from .attack import Attack
from .redis_attacks import COMMANDS, free
from .script_attacks import ENDLESS, SCRIPTS, TIMEOUTS, memory_limit
from .wire import Http, Redis, http, redis

# The `--max-connections` of each node. One process could not fill three nodes with the default.
CONNECTIONS_MAX = 2000
CROWD_SIZE = 3 * (CONNECTIONS_MAX + 100)


def crowd(name, protocol, requests, connections=CROWD_SIZE):
    """Returns an attack with more connections than the nodes have. Each repeats one of the requests."""

    async def step(connection, _, number):
        await connection.send(requests[number // 3 % len(requests)])

    return Attack(name, protocol, connections, frozenset([requests[0].name]), step, pause_s=10)


# A node cannot evict a connection that waits or streams.
WAITING_CROWD = crowd("waiting-crowd", Http, [routes.wait(key="k.queue")] * 7 + [routes.STREAM])
HTTP_CROWD = crowd(
    "http-crowd",
    Http,
    [
        http("GET /v1/cluster"),
        http("POST /v1/sessions", body={"ttl": 1000}),
        http("POST /console/ticket"),
        routes.batch("acquire", [{"key": "k.batched", "wait": 0}], 423),
        routes.EXTEND,
        routes.STREAM,
        *routes.cycle("crowd"),
        *routes.LIMIT_CHANGES,
        *routes.short_freeze("crowd"),
        *routes.LARGE_READS,
        *routes.PAGES,
    ],
    # After a page or a forbidden write, a node soon closes the connection. The other half must fill the nodes.
    connections=2 * CROWD_SIZE,
)
REDIS_CROWD = crowd("redis-crowd", Redis, [free("PING"), free("SUBSCRIBE", "+switch-master"), redis("GET", "k.own")])
CROWDS = [WAITING_CROWD, HTTP_CROWD, REDIS_CROWD]

# These attacks never stop, because a backlog of clean-up takes minutes to grow.
BACKGROUND = routes.QUEUES + routes.FREEZES
# The attacks of one licence compete for its shares, so each family also runs alone.
FAMILIES = {
    "locks": routes.LOCKS,
    "administration": routes.ADMINISTRATION,
    "reads": routes.READS,
    "commands": COMMANDS,
    "scripts": SCRIPTS,
    "endless-scripts": ENDLESS,
    "memory-limit": [memory_limit],
    "script-timeouts": TIMEOUTS,
    "renewals": routes.RENEWALS,
}
MIXED = [attack for family in FAMILIES.values() for attack in family]
ABANDONING = [
    attack._replace(name=f"abandoned-{attack.name}", connections=min(attack.connections, 60), abandons=True)
    for attack in routes.FREEZES + MIXED
]
PHASES = {
    **FAMILIES,
    # These would use the whole rate of forced changes in a mix.
    "refused-changes": routes.REFUSED_CHANGES,
    **{attack.name: [attack] for attack in CROWDS},
    "mixed": MIXED,
    "mixed-crowds": MIXED + [attack._replace(connections=CROWD_SIZE // 3) for attack in CROWDS],
    # Last, because its dialogues leave locks behind.
    "abandoning": ABANDONING,
}
ATTACKS = {attack.name: attack for attacks in [BACKGROUND, *PHASES.values()] for attack in attacks}

ATTACKERS = {
    "tenant": "another tenant",
    "read-only": "read-only keys of the victim's licence",
    "confined": "keys with a prefix, of another licence of the victim's tenant",
}
# The routes that a key with a prefix may not use.
WHOLE_TENANT = {"GET /v1/sessions", "DELETE /v1/sessions/{name}"}


def weight(phase):
    """Returns the relative length of a phase. The three phases with all families take half of a run."""
    return 4 if phase.startswith(("mixed", "abandoning")) else 1


def omitted_names(names, attacker):
    """Adds the attacks that need the licence key, which the owner of a restricted key does not have."""
    needs_licence = [name for name, attack in ATTACKS.items() if attack.credential == "licence_key"]
    return names if attacker == "tenant" else names + needs_licence
