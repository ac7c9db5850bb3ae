"""The keys, values and times of one round of differential.py.

Timing cannot change a reply. A long lease outlasts the run. A key that may have got a short lease is left
alone until both servers' clocks have passed that lease.
"""

import itertools
import time
from dataclasses import dataclass
from typing import Callable

from .resp import to_bytes

DATABASES = [0, 1, 15]
SHORT_MS_MAX = 20
KEYS_PER_COMMAND_MAX = 128
# Long leases are multiples of this. A round takes less than half of it.
STEP_MS = 600_000


@dataclass
class Command:
    # The row of the report.
    label: str
    words: list
    # The unit in ms of the positive integers in the reply, if they are remaining times.
    time_unit_ms: int = 0
    # Returns the part of a reply that must be equal.
    view: Callable = lambda reply: reply
    # The deliberate difference for which Evermind must answer with an error. Redis does not get the command.
    refusal: str = ""
    # Commands that precede a refused one. Their replies are ignored.
    setup: tuple = ()
    # True if the second connection sends the command.
    is_rival: bool = False


class Round:
    def __init__(self, random, number):
        self.random = random
        odd_names = ["ключ 🔒", "two words", "{tag}", "a/b/../c", "%2F?#", "'\"\\", "db1:", "UPPER", "upper", "*"]
        self._singles = [f"{number}:{name}" for name in [*range(37), *odd_names]] + [f"{number}:".ljust(500, "k")]
        # Keys that are only used together, so that scripts often find all of them free, or all of them held.
        sizes = [2, 2, 3, 3, 5, KEYS_PER_COMMAND_MAX]
        self._groups = [[f"{number}:{nth}.{key}" for key in range(size)] for nth, size in enumerate(sizes)]
        self.all_keys = self._singles + [key for group in self._groups for key in group]
        # Few values for each key, or a comparison would hardly ever succeed.
        token = random.randbytes(8).hex().encode()
        self._values = [b"", b"1", b"0", b"NX", token, token + b"metadata", token.upper(), b"\r\n\0\xff", b"v" * 1024]
        self._values += [random.randbytes(20)]
        self._values_by_key = {key: random.sample(self._values, 2) for key in self.all_keys}
        self.expiring = set()
        self.serial = itertools.count(1).__next__

    def key(self):
        return self.singles(1)[0]

    def singles(self, count):
        return self.random.sample([key for key in self._singles if key not in self.expiring], count)

    def group(self):
        """Returns the keys of a group, in any order."""
        group = self.random.choice(self._groups)
        return [self.key()] if group[0] in self.expiring else self.random.sample(group, len(group))

    def some_keys(self):
        return self.singles(self.random.choice([1, 1, 1, 2, 2, 3, 8]))

    def value(self, *keys):
        return self.random.choice(self._values if self.chance(0.1) else self._values_by_key[min(keys)])

    def long_time(self, unit_ms=1):
        """Returns 2 to 20 h. The steps of 10 min are far larger than the tolerance for remaining times."""
        return self.random.randrange(12, 121) * STEP_MS // unit_ms

    def deadline(self, unit_ms=1):
        """Returns the Unix time at which a long lease ends."""
        return (int(time.time() * 1000) + self.long_time()) // unit_ms

    def lease(self, keys, unit_ms=1):
        if unit_ms == 1 and self.chance(0.04) and self.may_expire(keys):
            return self.random.randint(1, SHORT_MS_MAX)
        return self.long_time(unit_ms)

    def may_expire(self, keys):
        """Leaves `keys` alone for the rest of the pipeline, unless too few keys would remain."""
        if len(self.expiring) > 20:
            return False
        self.expiring.update(keys)
        return True

    def not_positive(self):
        return self.random.choice([0, -1, -86_400])

    def not_an_integer(self):
        return self.random.choice(["", "soon", "1.5", "+5", "05", " 5", "5 ", "-0", "1e3", "0x10", 2**63, b"\xff"])

    def chance(self, probability):
        return self.random.random() < probability

    def any_case(self, keyword):
        return self.random.choice([keyword.upper(), keyword.lower(), keyword.title()])

    def command(self, label, name, *args, **options):
        return Command(label, [to_bytes(word) for word in (self.any_case(name), *args)], **options)

    def reads(self, keys, label):
        """Returns the commands that show the whole state of `keys` in the current database."""
        values = [self.command(f"{label}: GET", "GET", key) for key in keys]
        return values + [self.command(f"{label}: PTTL", "PTTL", key, time_unit_ms=1) for key in keys]
