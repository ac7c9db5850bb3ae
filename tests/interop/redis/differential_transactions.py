"""Random transactions, whose watched keys a second connection may change."""

from dataclasses import replace

from .differential_round import DATABASES, STEP_MS
from .resp import Reply


def in_steps(reply):
    """Rounds the remaining times in the reply to `EXEC`."""
    if reply.type == "*" and reply.value:
        return Reply("*", [in_steps(item) for item in reply.value])
    if reply.type == ":" and reply.value > STEP_MS:
        return Reply(":", round(reply.value / STEP_MS))
    return reply


def interference(r, key):
    """Returns commands that change `key` for good, or not at all: Evermind does not notice a change that is undone."""
    value = r.value(key)
    unique_ms = r.long_time() + r.serial()
    take = ["SET", key, value, "NX", "PX", r.long_time()]
    choices = [[take], [["DEL", key]], [["DEL", key], take], [["DELEX", key, "IFEQ", value]], [["GET", key]]]
    choices += [[["PEXPIRE", key, unique_ms]], [["SET", key, unique_ms, "XX", "KEEPTTL"]]]
    return [r.command("between WATCH and EXEC", *words) for words in r.random.choice(choices)]


def queued(r, key, is_watched):
    value = r.value(key)
    choices = [[name, key] for name in ("GET", "EXISTS", "PTTL", "DEL", "DEL", "PERSIST")]
    choices += [["SET", key, value, "NX", "PX", r.long_time()], ["SET", key, value, "XX", "KEEPTTL"]]
    choices += [["PEXPIRE", key, r.long_time()], ["DELEX", key, "IFEQ", value], ["HEXISTS", key, "owner"]]
    if is_watched:
        choices += [["SET", key, value, "PX", r.long_time()], ["SETEX", key, r.long_time(1000), value]]
    if r.chance(0.04):
        # Redis finds the first error when it queues the command, and the others when it runs it.
        choices = [["GET"], ["PEXPIRE", key, "soon"], ["SET", key, value, "NX", "XX"]]
    return r.command("queued", *r.random.choice(choices))


def transaction(r):
    select = r.command("SELECT", "SELECT", r.random.choices(DATABASES, [6, 2, 1])[0])
    keys = r.singles(r.random.choice([1, 1, 2, 3]))
    watched = keys[: r.random.randint(r.chance(0.8), len(keys))]
    before = [select, replace(select, is_rival=True)]
    if watched:
        before.append(r.command("WATCH", "WATCH", *watched))
    before += [r.command("GET", "GET", key) for key in watched if r.chance(0.5)]
    inside = [r.command("MULTI", "MULTI")]
    if r.chance(0.6):
        # A connection's own change also aborts its transaction.
        is_rival = r.chance(0.85)
        changes = [replace(command, is_rival=is_rival) for command in interference(r, r.random.choice(keys))]
        (inside if is_rival and r.chance(0.3) else before).extend(changes)
    if r.chance(0.15):
        # Only UNWATCH forgets an earlier change.
        words = r.random.choice([["UNWATCH"], ["WATCH", keys[0]], ["EXEC"], ["DISCARD"]])
        before.append(r.command("between WATCH and EXEC", *words))
        watched = [] if words == ["UNWATCH"] else watched
    inside += [queued(r, key, key in watched) for key in r.random.choices(keys, k=r.random.choice([0, 1, 1, 2, 5]))]
    end = r.command("DISCARD", "DISCARD") if r.chance(0.1) else r.command("transaction", "EXEC", view=in_steps)
    return [*before, *inside, end, *r.reads(keys, "after a transaction")]
