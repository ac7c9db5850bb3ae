"""Sends commands to Evermind and to Redis, and compares the replies."""

import itertools
import time
from collections import Counter, defaultdict, deque

from ..support.process import TIMEOUT_S
from .differential_round import SHORT_MS_MAX
from .resp import Connection, encode

# Covers the rounding of `TTL`, and the milliseconds that Redis loses whenever a script adds to a lease.
ROUNDING_MS = 2_000


class Comparison:
    def __init__(self, redis, evermind, password, control):
        self._addresses = (redis, evermind)
        self._password = password
        # A second Redis, which gets the commands that Evermind must refuse.
        self._control = control
        self.cases = defaultdict(Counter)
        self.refusals = defaultdict(Counter)
        self.modes = Counter()
        self.expiries = 0

    def connect(self, stack, protocol):
        """Begins a round. The keys of a round are new, so no remaining time is older than this."""
        # The usual connections to both servers, and their rivals.
        self._pairs = [[stack.enter_context(Connection(at, self._password)) for at in self._addresses] for _ in "ab"]
        for connection in itertools.chain(*self._pairs):
            assert connection.call("HELLO", protocol).fields()["proto"].value == protocol
        self._protocol = protocol
        self._began = time.monotonic()
        self._history = deque(maxlen=10_000)

    def send(self, commands, is_pipelined):
        pipelines = (list(run) for _, run in itertools.groupby(commands, lambda command: command.is_rival))
        for batch in pipelines if is_pipelined else ([command] for command in commands):
            redis, evermind = self._pairs[batch[0].is_rival]
            evermind.send(b"".join(encode(words) for command in batch for words in (*command.setup, command.words)))
            redis.send(b"".join(encode(for_redis(command.words)) for command in batch if not command.refusal))
            for command in batch:
                self._check(command, redis, evermind)
        self.modes[f"RESP{self._protocol}, {'pipelined' if is_pipelined else 'single'}"] += len(commands)

    def await_short_leases(self):
        """Waits until each server's own clock has passed the short leases, without touching their keys."""
        connections = self._pairs[0]
        for connection in connections:
            assert connection.call("SET", "clock", "", "NX", "PX", SHORT_MS_MAX + 1).value == b"OK"
        deadline = time.monotonic() + TIMEOUT_S
        while any(connection.call("EXISTS", "clock").value for connection in connections):
            assert time.monotonic() < deadline, f"a lease of {SHORT_MS_MAX + 1} ms has lasted {TIMEOUT_S} s"
            time.sleep(SHORT_MS_MAX / 2_000)
        self.expiries += 1

    def _check(self, command, redis, evermind):
        *_, got = (evermind.read() for _ in range(len(command.setup) + 1))
        if command.refusal:
            expected = "an error that starts with ERR, LIMIT or EXECABORT"
            is_right = got.is_error and got.value.startswith((b"ERR ", b"LIMIT ", b"EXECABORT "))
            with Connection(self._control) as control:
                *_, reply = (control.call(*words) for words in (*command.setup, command.words))
            self.refusals[command.refusal][not reply.is_error] += 1
        else:
            expected = redis.read()
            is_right = self._are_equal(command.view(expected), command.view(got), command.time_unit_ms)
            self.cases[command.label][case_of(expected, command.time_unit_ms)] += 1
        self._history.append((command, got))
        if not is_right:
            related = self._related_commands(command)
            raise AssertionError(f"{command.label}\n{related}\n  expected: {expected}\n  Evermind: {got}")

    def _are_equal(self, expected, got, time_unit_ms):
        if expected.type != got.type or not time_unit_ms:
            return expected == got
        if expected.type == "*" and len(expected.value) == len(got.value):
            return all(self._are_equal(*pair, time_unit_ms) for pair in zip(expected.value, got.value))
        if expected.type == ":" and min(expected.value, got.value) > 0:
            # Both servers have set and read the lease during this round.
            tolerance_ms = (time.monotonic() - self._began) * 1_000 + ROUNDING_MS
            return abs(expected.value - got.value) * time_unit_ms <= tolerance_ms
        return expected == got

    def _related_commands(self, last):
        """Returns the latest commands that share a key with `last`, and Evermind's replies."""
        keys = {word for word in last.words if word.split(b":")[0].isdigit() and b":" in word}
        related = [(command, reply) for command, reply in self._history if command is last or keys & set(command.words)]
        lines = [f"  {command.label}: {command.words!s:.300} -> {reply!s:.100}" for command, reply in related]
        is_script = last.words[0].upper().startswith(b"EVAL")
        sent = [command.words for command, _ in self._history][-2:]
        source = sent[-1][1] if sent[-1][0].upper() == b"EVAL" else sent[0][-1]
        return "\n".join(lines[-8:] + [source.decode(errors="replace"), f"  {last.words[2:]!s:.700}"] * is_script)


def for_redis(words):
    return [b"DELEX", words[1], b"IFEQ", words[2]] if words[0].upper() == b"DELIFEQ" else words


def case_of(reply, time_unit_ms):
    """Returns the column of the report under which a reply is counted."""
    match reply:
        case ("_", _) | (_, None):
            return "null"
        case ("-", _):
            return "error"
        case ("+", text):
            return text.decode()
        case (":", number) if number > 0 and time_unit_ms:
            return "time"
        case (":", number):
            return str(number) if number < 2 else "2+"
        case ("*", [first, *_]) if time_unit_ms:
            return case_of(first, time_unit_ms)
    return "string" if reply.type == "$" else "array"
