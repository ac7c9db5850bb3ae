"""Fixed conversations on new connections: the commands that change or end a connection, and the deliberate
differences that the random commands avoid."""

from .differential_commands import error_code
from .differential_lua import ALIKE, DIFFERENT
from .resp import Connection, Reply

OK = Reply("+", b"OK")
NULL = Reply("$", None)
ERROR = Reply("-", b"ERR")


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
        yield [hello, "CLIENT GETNAME", "CLIENT ID", "HELLO", "INFO", "MULTI", "DISCARD", "QUIT"]
        yield [hello, "MULTI", "SET a", "EXEC", "EXEC"]
        yield [hello, "SUBSCRIBE +switch-master", "PING", "PING a", "PSUBSCRIBE *", "UNSUBSCRIBE", "PUNSUBSCRIBE *"]
        yield [hello, "UNSUBSCRIBE", "PUNSUBSCRIBE", "UNSUBSCRIBE +sdown", "PING"]
        yield [hello, "MULTI", "EXEC", "MULTI", "LOCK a", "SET leaked 1 NX", "MULTI", "EXEC", "EXISTS leaked"]
        yield [hello, "MULTI", "MULTI", "WATCH a", "GET a", "EXEC", "MULTI", "SET leaked 1 NX", "QUIT"]
        yield [hello, "UNWATCH", "WAIT 0 0"]
        yield [hello, "EXISTS leaked", "SCRIPT EXISTS", ["SCRIPT", "LOAD", "return ("]]
        for renewal in "SET own a EX 900", "SETEX own 900 a", "PSETEX own 900000 a", "GETSET own a", "MSET own a":
            yield [hello, "SET own a NX EX 600", renewal, "EXPIRE own 800 GT", "PERSIST own", "GETDEL own"]
        enter = ["MULTI", "HSETNX own a 1", "EXPIRE own 600", "EXEC"]
        for renewal in "HSET own a 2", "HMSET own a 2", "HINCRBY own a 1", "HSETNX own a 2":
            yield [hello, *enter, renewal, "HGETALL own", "EXPIRE own 800 NX", "HDEL own a", "TYPE own"]
        for source in ALIKE:
            yield [hello, ["EVAL", source, 1, "scripted", 30_000], "DEL scripted"]


def differences(password):
    """Returns for each difference its commands, and the last reply of Redis and of Evermind."""
    fails_late = ["EVAL", "redis.call('set', 'late', 1, 'nx') error('boom')", 0]
    undoes = ["EVAL", "redis.call('setnx', 'undone', 1) redis.call('del', 'undone')", 0]
    undone = ["WATCH undone", undoes, "MULTI", "EXEC"]
    return {
        "SELECT takes 0 to 65,535": (["SELECT 16"], ERROR, OK),
        "the key k of database 1 is the key db1:k of database 0": (
            ["SET db1:k 1 NX", "SELECT 1", "SET k 2 NX"],
            OK,
            NULL,
        ),
        "the empty key is an error in database 0": ([["GET", ""]], NULL, Reply("-", b"LIMIT")),
        "DELIFEQ, from Valkey, exists; it is compared with DELEX IFEQ": (["DELIFEQ a 1"], ERROR, Reply(":", 0)),
        "the user name is ignored": ([f"AUTH anyone {password}"], Reply("-", b"WRONGPASS"), OK),
        "ROLE, MULTI, EXEC and DISCARD ignore surplus arguments": (["MULTI now"], ERROR, OK),
        "HELLO answers NOPROTO to a version that is no number": (["HELLO three"], ERROR, Reply("-", b"NOPROTO")),
        "INFO has few fields, and in RESP3 is no verbatim string": (["HELLO 3", "INFO server"], "=", "$"),
        "a client's name may have spaces": ([["CLIENT", "SETNAME", "two words"]], ERROR, OK),
        "an expiry that overflows is no error for a free key": ([["PEXPIRE", "a", 2**63 - 1]], ERROR, Reply(":", 0)),
        "a subscriber in RESP2 may send any command": (["SUBSCRIBE +sdown", "GET a"], ERROR, NULL),
        "WATCH does not notice a change that was undone": (undone, Reply("*", None), Reply("*", [])),
        "a script that ends with an error changes nothing": ([fails_late, "GET late"], Reply("$", b"1"), NULL),
        **{name: ([["EVAL", source, 0]], *replies) for name, (source, *replies) in DIFFERENT.items()},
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


def run(redis, evermind, password):
    """Returns the number of equal replies, and the names of the deliberate differences that it has confirmed."""

    def replies(address, commands):
        with Connection(address) as connection:
            return list(converse(connection, commands))

    count = 0
    failures = []
    for commands in conversations(password):
        for nth, (expected, got) in enumerate(zip(replies(redis, commands), replies(evermind, commands), strict=True)):
            count += 1
            if expected != got:
                failures.append(f"after {commands[: nth + 1]}\n  Redis:    {expected}\n  Evermind: {got}")
    known = differences(password)
    for name, (commands, *expected) in known.items():
        got = [replies(address, [f"AUTH {password}", *commands])[-1] for address in (redis, evermind)]
        if got != expected:
            failures.append(f"{name}: expected {expected} from Redis and Evermind, but got {got}")
    assert not failures, "\n".join(failures)
    return count, list(known)
