"""The quantities that grow, each in three steps."""

from dataclasses import dataclass

# The largest size is divided by each of these.
DIVISORS = (100, 10, 1)


@dataclass(frozen=True)
class Size:
    noun: str
    largest: int
    """The largest of the three sizes at a scale of 1."""
    limit: int
    """The bound at any scale, which is within docs/reference/limits.md."""

    def at(self, scale: float, divisor: int) -> int:
        return max(1, round(min(self.largest * scale, self.limit) / divisor))


# The state of a node.
LOCKS = Size("locks", 100_000, 2_000_000)
SNAPSHOT = Size("listed locks", 10_000, 10_000)
LICENCES = Size("licences", 1_000, 10_000)
SESSIONS = Size("sessions", 10_000, 10_000)
FREEZES = Size("freezes", 500, 500)

# The work of one call.
KEYS = Size("keys", 64, 64)
CALLERS = Size("callers", 200, 200)
WATCHERS = Size("watchers", 250, 250)
OBSERVERS = Size("observers", 50, 200)
