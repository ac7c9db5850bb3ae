"""The most expensive legal uses of the HTTP routes. docs/reference/limits.md is the source of the sizes.

A dialogue continues with a made-up id after a refusal, so that a read-only key reaches every route.
"""

import asyncio
import os
import re
from contextlib import suppress

from .attack import SANDBOX, dialogue, keys, pipeline
from .tenant import ADMITTED_KEYS, BUSY_KEYS, DAY_MS, EXTENDED, LABELS, POOL, RING_SIZE
from .wire import Http, http

ACQUIRE = "POST /lock/acquire"
ADMIT = "POST /v1/waiters/{ticket}/admit"
REASON = "r" * 256
# A node allows 20 forced changes a second. Without a pause, one route would use them all.
FORCED_PAUSE_S = 0.4


def wait(**body):
    """Returns an acquire whose 202 proves that it has joined the queue."""
    body = {"wait": 60_000, **LABELS, **body}
    return http(ACQUIRE, body=body, intended="202", tolerated="423", headers="Prefer: respond-async\r\n")


def batch(op, bodies, status):
    body = [{"op": op, "body": body} for body in bodies]
    return http("POST /v1/batch", body=body, intended=f"batch {status}( 429| 50[34])*$")


def cycle(number):
    lock = {"keys": keys(f"cycle{number}"), "uuid": "u"}
    outcome = {"outcome": "failure", "outcomeMessage": REASON}
    return [
        http(ACQUIRE, body={**lock, **LABELS, "lease": 60_000, "wait": 0}),
        http("POST /lock/release", body={**lock, **outcome}, tolerated="404"),
    ]


def short_freeze(number):
    freeze = {"key": f"k.idle.{number}", "reason": REASON, "expiresIn": 1}
    return [http("POST /v1/freezes", body=freeze)]


@dialogue(Http, RING_SIZE, ACQUIRE, credential="full_key")
async def deadlock(connection, tenant, number):
    await connection.send(wait(key=f"k.ring.{(number + 1) % RING_SIZE}", session=tenant.sessions[number]))


@dialogue(Http, 6, "POST /v1/sessions/keepalive", "POST /v1/batch")
async def keep_alives(connection, tenant, number):
    body = {"session": tenant.sessions[number]}
    await connection.send(batch("keepAlive", [body] * 256, 200), *[http("POST /v1/sessions/keepalive", body=body)] * 8)


async def fill_session(connection, tenant, acquires):
    """Returns a new session with many locks. A read-only key gets an existing one, which it cannot close."""
    session = await connection.fetch(http("POST /v1/sessions", body={"ttl": 60_000, **LABELS}))
    if tenant.is_read_only:
        return {"id": tenant.sessions[0], "name": "ses_1"}
    for part in range(acquires if session else 0):
        body = {"keys": keys(f"{session['name']}.{part}"), "session": session["id"]}
        await connection.send(http(ACQUIRE, body=body, tolerated="404"))
    return session


@dialogue(Http, 6, "POST /v1/sessions", "POST /v1/sessions/close")
async def large_sessions(connection, tenant, number):
    # From 64 to 65,536 locks. The largest sessions outlast their ttl, so the leader has to remove them.
    if session := await fill_session(connection, tenant, 4**number):
        await connection.send(http("POST /v1/sessions/close", body={"session": session["id"]}, tolerated="404"))


@dialogue(Http, 3, "DELETE /v1/sessions/{name}", pause_s=FORCED_PAUSE_S)
async def forced_closes(connection, tenant, number):
    if session := await fill_session(connection, tenant, 4**number):
        for query in ("immediate=false", "immediate=true"):
            await connection.send(http("DELETE /v1/sessions/{name}", query, parameter=session["name"], tolerated="404"))


@dialogue(Http, 3, "DELETE /v1/locks", pause_s=FORCED_PAUSE_S)
async def forced_releases(connection, *_):
    # The keys of an earlier round are still closed if its immediate release was shed.
    lock = {"keys": keys(f"forced{os.urandom(4).hex()}"), "uuid": "u", "lease": 60_000, **LABELS}
    grant = await connection.fetch(http(ACQUIRE, body=lock))
    query = f"key={lock['keys'][0]}&fencingToken={grant.get('fencingToken', 1)}&reason={REASON}"
    for immediate in ("false", "true"):
        await connection.send(http("DELETE /v1/locks", f"{query}&immediate={immediate}", tolerated="404|409"))


@dialogue(Http, 3, "DELETE /v1/waiters/{ticket}", pause_s=FORCED_PAUSE_S)
async def evictions(connection, *_):
    page = await connection.fetch(http("GET /v1/waiters", "key=k.evicted&limit=1"))
    ticket = page["waiters"][0]["ticket"] if page.get("waiters") else 1
    await connection.send(http("DELETE /v1/waiters/{ticket}", "key=k.evicted", parameter=ticket, tolerated="404"))


@dialogue(Http, 3, "POST /v1/freezes", "PATCH /v1/freezes/{id}", "DELETE /v1/freezes/{id}", pause_s=FORCED_PAUSE_S)
async def freezes_of_waiters(connection, *_):
    # The freeze expires, because its removal may exceed the rate limit.
    terms = {"reason": REASON, "expiresIn": 2000}
    freeze = await connection.fetch(http("POST /v1/freezes", body={"prefix": BUSY_KEYS[-1][:-2], **terms}))
    named = {"parameter": freeze.get("id", "none"), "tolerated": "404|409"}
    await connection.send(http("PATCH /v1/freezes/{id}", body=terms, **named), http("DELETE /v1/freezes/{id}", **named))


@dialogue(Http, 3, ADMIT, pause_s=FORCED_PAUSE_S)
async def admissions(connection, *_):
    query = f"key={ADMITTED_KEYS[0]}"
    page = await connection.fetch(http("GET /v1/waiters", f"{query}&limit=1"))
    ticket = page["waiters"][0]["ticket"] if page.get("waiters") else 1
    await connection.send(http(ADMIT, query, {"freezes": ["gate"] * 128}, parameter=ticket, tolerated="404|409"))


@dialogue(Http, 3, "POST /api-key", "GET /api-key", "DELETE /api-key", pause_s=0.15, credential="licence_key")
async def api_keys(connection, tenant, _):
    licence = {"licenceKey": tenant.licence_key}
    if created := await connection.fetch(
        http("POST /api-key", body={**licence, "name": "n" * 128, "prefix": "p" * 512})
    ):
        await connection.send(
            http("GET /api-key"), http("DELETE /api-key", body={**licence, "apiKey": created["apiKey"]})
        )


@dialogue(Http, 30, "POST /console/ticket", "POST /console/session", "DELETE /console/session")
async def console_logins(connection, *_):
    """A used ticket and a logout each write a log entry, even for a read-only key."""
    headers = "X-Evermind-Console: 1\r\n"
    if not (ticket := (await connection.fetch(http("POST /console/ticket"))).get("ticket")):
        return
    # 32 newer logouts end a ticket.
    if await connection.fetch(http("POST /console/session", body={"ticket": ticket}, headers=headers, tolerated="401")):
        cookie = re.search(rb"set-cookie: ([^;]+)", connection.head)[1].decode()
        # A busy node answers 202, and commits the logout later.
        await connection.send(http("DELETE /console/session", headers=f"{headers}Cookie: {cookie}\r\n", tolerated="202"))


def large_reads(number):
    first = number // 3 % len(LARGE_READS)
    return LARGE_READS[first:] + LARGE_READS[:first]


@dialogue(Http, 6, "GET /v1/events")
async def snapshots(connection, _, number):
    # A stream never ends. The longer times are for a node that is slow to begin it.
    with suppress(TimeoutError):
        async with asyncio.timeout(2**number / 4):
            await connection.send(http("GET /v1/events", "prefix=k.shared&snapshot=true"))
    connection.close()


@dialogue(Http, 6, "GET /v1/locks")
async def unread_responses(connection, *_):
    if await connection.send(LISTING) == "200":
        connection.write([LISTING] * 32)
        await asyncio.sleep(15)
        connection.close()


# The tenant's own queues, which a read-only key cannot create, but can read.
QUEUES = [pipeline("queue", Http, 120, [wait(key="k.queue")], credential="full_key"), deadlock]

FREEZES = [
    pipeline("multi-key-waiters", Http, 200, [wait(keys=BUSY_KEYS)]),
    pipeline("short-freezes", Http, 9, short_freeze, pause_s=FORCED_PAUSE_S),
]

EXTEND = http("POST /lock/extend", body={**EXTENDED, "atLeast": DAY_MS // 2})
QUEUED_BATCH = batch("acquire", [{"key": "k.batched", "wait": 60_000}] * 256, 202)
ANY_OF = http(ACQUIRE, body={"anyOf": keys("any"), "lease": 100, "wait": 1000, **LABELS}, tolerated="423")
LOCKS = [
    pipeline("multi-key-cycles", Http, 30, cycle),
    pipeline("multi-key-extends", Http, 12, [EXTEND] * 4),
    pipeline("expiring-pool", Http, 12, [ANY_OF]),
    pipeline("expiring-waits", Http, 12, [wait(keys=BUSY_KEYS, wait=1000)]),
    pipeline("queued-batches", Http, 3, [QUEUED_BATCH]),
    keep_alives,
    large_sessions,
]

# The shortest keys put the most work into a batch. A missing lock takes the same way to the log as a held one.
MISSING = {"keys": keys("", length=4), "uuid": "u"}
RENEWALS = [pipeline("batched-extends", Http, 180, [batch("extend", [{**MISSING, "atLeast": 1000}] * 100, 404)])]

# The audit log quotes this key, and then escapes it again for JSON.
QUOTES = f"key={SANDBOX}{'%22' * 511}"
INVENTED_IDS = {"freezes": [f"{number:064}" for number in range(128)]}
REFUSED_CHANGES = [
    pipeline("refused-admissions", Http, 12, [http(ADMIT, QUOTES, INVENTED_IDS, "404", parameter=1)]),
    pipeline("refused-releases", Http, 6, [http("DELETE /v1/locks", f"{QUOTES}&fencingToken=1", intended="404")]),
]

LIMIT_CHANGES = [http("PATCH /v1/locks", "key=k.pool", {"limit": limit}) for limit in (3, 4)]
ADMINISTRATION = [
    pipeline("semaphore-waiters", Http, 90, [wait(**POOL, permits=2)._replace(tolerated="409|423")]),
    pipeline("limit-changes", Http, 3, LIMIT_CHANGES, pause_s=FORCED_PAUSE_S),
    freezes_of_waiters,
    pipeline("admitted-waiters", Http, 6, [wait(keys=ADMITTED_KEYS, lease=1)]),
    admissions,
    pipeline("evicted-waiters", Http, 6, [wait(keys=["k.evicted", *keys("evicted", 63)])]),
    evictions,
    forced_releases,
    forced_closes,
    api_keys,
    console_logins,
]

ALL = f"prefix={SANDBOX}"
LISTING = http("GET /v1/locks", f"{ALL}&limit=1000")
STREAM = http("GET /v1/events", ALL)
LARGE_READS = [
    LISTING,
    http("GET /v1/locks/{key}", parameter="k.shared"),
    http("GET /v1/freezes"),
    http("GET /v1/waiters", "key=k.queue&limit=1000"),
    http("GET /v1/blockers", "key=k.ring.0"),
    http("GET /v1/deadlocks"),
    http("GET /v1/warnings"),
    http("GET /v1/sessions", "limit=1000"),
    http("GET /v1/events", f"{ALL}&wait=1"),
    http("GET /v1/history", f"{ALL}&limit=1000"),
    # The text almost matches at every position of every key.
    http("GET /v1/history", f"{ALL}&limit=1000&contains={'k' * 50}x"),
    http("GET /v1/cluster", "probe=true&commit=true"),
    http("GET /v1/optimize", ALL),
    http("GET /v1/stats/keys", f"{ALL}&limit=1000&sort=busy"),
    http("GET /v1/stats/arrivals", "key=k.queue", tolerated="404"),
    http("GET /console/session"),
]
PAGES = [
    *(http(f"GET {path}") for path in ["/livez", "/readyz", "/openapi.json", "/console/", "/docs/"]),
    *(http(f"GET {path}", intended="30[28]") for path in ["/", "/console", "/docs"]),
    http("GET /console/{*file}", parameter="vendor/uplot.js"),
    http("GET /docs/{file}", parameter="swagger-ui-bundle.js"),
]
READS = [
    # With the two dialogues, these use the 16 list responses that a tenant may have at each node.
    pipeline("large-reads", Http, 36, large_reads),
    snapshots,
    pipeline("streams", Http, 150, [STREAM]),
    pipeline("pages", Http, 6, PAGES * 4, credential=None),
    unread_responses,
]
