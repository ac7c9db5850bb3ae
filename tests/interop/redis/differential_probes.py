"""Fixed conversations on new connections: the commands that change or end a connection, and the deliberate
differences that the random commands avoid."""

import time

from .differential_commands import error_code
from .resp import Connection, Reply

OK = Reply("+", b"OK")
NULL = Reply("$", None)
ERROR = Reply("-", b"ERR")
LEASE_MS = 36_000_000


def stable_part(name, reply):
    """Returns the part of a reply that does not identify the server, the connection or the moment."""
    if reply.is_error:
        return error_code(reply)
    if name == "HELLO":
        fields = reply.fields()
        types = {name: fields[name].type for name in ("id", "modules")}
        return reply.type, {**fields, **types, "version": fields["version"].value[:2]}
    if name == "INFO":
        fields = (b"redis_mode:", b"role:", b"loading:", b"cluster_enabled:", b"maxmemory_policy:")
        return sorted(line for line in reply.value.split(b"\r\n") if line.startswith(fields))
    if name == "TIME":
        seconds, micros = (int(part.value) for part in reply.value)
        return [part.type for part in reply.value], abs(seconds - time.time()) < 600, 0 <= micros < 1_000_000
    return reply.type if name in ("CLIENT ID", "INFO server") else reply


def conversations(password):
    """Yields lists of commands that both servers must answer alike."""
    login = f"AUTH {password}"
    # A wrong password is not among the random commands: within a pipeline, Redis 8.8 omits its reply.
    yield ["GET a", "PING", "SET a 1 NX", "HELLO 3", "AUTH wrong", "GET a", login, "GET a", "QUIT"]
    yield [f"AUTH default {password}", "AUTH wrong", "GET a", "HELLO", "HELLO 4", "HELLO 1", "HELLO 3", "GET a"]
    yield ["HELLO 3 AUTH default wrong", "GET a", f"HELLO 3 AUTH default {password}", "GET a", "HELLO 2", "GET a"]
    for protocol in 2, 3:
        hello = f"HELLO {protocol} AUTH default {password} SETNAME worker"
        yield [hello, "CLIENT GETNAME", "CLIENT ID", "HELLO", "INFO", "TIME", "MULTI", "DISCARD", "QUIT"]
        yield [hello, "MULTI", "SET a", "EXEC", "EXEC"]
        yield [hello, "SUBSCRIBE +switch-master", "PING", "PING a", "PSUBSCRIBE *", "UNSUBSCRIBE", "PUNSUBSCRIBE *"]
        yield [hello, "UNSUBSCRIBE", "PUNSUBSCRIBE", "UNSUBSCRIBE +sdown", "PING"]


def differences(password, scripts):
    """Returns for each difference its commands, and the last reply of Redis and of Evermind."""

    def source(name):
        return next(script.sources[0] for script in scripts if script.name.startswith(name))

    obtain = ["EVAL", source("bsm/redislock 0.10: obtain"), 2, "own-1", "free-1", "token", 5, LEASE_MS]
    release = ["EVAL", source("bsm/redislock 0.10: release"), 2, "own-2", "lost-2", "token"]
    refresh = ["EVAL", source("bsm/redislock 0.10: refresh"), 2, "own-3", "lost-3", "token", 0]
    return {
        "SELECT takes 0 to 65,535": (["SELECT 16"], ERROR, OK),
        "the key k of database 1 is the key db1:k of database 0": (
            ["SET db1:k 1 NX", "SELECT 1", "SET k 2 NX"],
            OK,
            NULL,
        ),
        "the empty key is an error in database 0": ([["GET", ""]], NULL, Reply("-", b"LIMIT")),
        "DELIFEQ, from Valkey, exists; it is compared with DELEX IFEQ": (["DELIFEQ a 1"], ERROR, Reply(":", 0)),
        "EXEC fails even for an empty transaction": (["MULTI", "EXEC"], Reply("*", []), Reply("-", b"EXECABORT")),
        "the user name is ignored": ([f"AUTH anyone {password}"], Reply("-", b"WRONGPASS"), OK),
        "TIME, ROLE, MULTI, EXEC and DISCARD ignore surplus arguments": (["MULTI now"], ERROR, OK),
        "HELLO answers NOPROTO to a version that is no number": (["HELLO three"], ERROR, Reply("-", b"NOPROTO")),
        "INFO has few fields, and in RESP3 is no verbatim string": (["HELLO 3", "INFO server"], "=", "$"),
        "a client's name may have spaces": ([["CLIENT", "SETNAME", "two words"]], ERROR, OK),
        "an expiry that overflows is no error for a free key": ([["PEXPIRE", "a", 2**63 - 1]], ERROR, Reply(":", 0)),
        "a subscriber in RESP2 may send any command": (["SUBSCRIBE +sdown", "GET a"], ERROR, NULL),
        "bsm/redislock 0.10 obtains a mix of free keys and its own": (["SET own-1 token NX", obtain], NULL, OK),
        "bsm/redislock 0.10 releases its other keys if one was lost": (
            ["SET own-2 token NX", release, "EXISTS own-2"],
            Reply(":", 1),
            Reply(":", 0),
        ),
        "bsm/redislock 0.10 also does so in a refresh to 0 ms": (
            ["SET own-3 token NX", refresh, "EXISTS own-3"],
            Reply(":", 1),
            Reply(":", 0),
        ),
    }


def converse(connection, commands):
    for command in commands:
        words = command.split() if isinstance(command, str) else command
        yield stable_part(command if command in ("CLIENT ID", "INFO server") else words[0], connection.call(*words))
        if command == "QUIT":
            try:
                yield connection.read()
            except ConnectionError:
                yield "closed"


def run(redis, evermind, password, scripts):
    """Returns the number of equal replies, and the names of the deliberate differences that it has confirmed."""

    def replies(address, commands):
        with Connection(address) as connection:
            return list(converse(connection, commands))

    count = 0
    for commands in conversations(password):
        for nth, (expected, got) in enumerate(zip(replies(redis, commands), replies(evermind, commands), strict=True)):
            assert expected == got, f"after {commands[: nth + 1]}\n  Redis:    {expected}\n  Evermind: {got}"
            count += 1
    known = differences(password, scripts)
    for name, (commands, *expected) in known.items():
        got = [replies(address, [f"AUTH {password}", *commands])[-1] for address in (redis, evermind)]
        assert got == expected, f"{name}: expected {expected} from Redis and Evermind, but got {got}"
    return count, list(known)
