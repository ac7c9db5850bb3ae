"""Releases between acceptance and outcome (docs/reference/clients.md#accepted-releases)."""

from evermind._runtime.task import Waiter

type Accepted = dict[str, set[Acceptance]]
"""The pending acceptances of a client, by key."""


class Acceptance:
    """An accepted release, as the later acquires of its keys see it."""

    is_pending = True
    is_ordered = False
    """True if its own response has confirmed it. A repetition may follow a later acquire."""

    def __init__(self, accepted: Accepted, keys: tuple[str, ...]) -> None:
        self.waiters: set[Waiter] = set()
        self._accepted = accepted
        self._keys = keys

    def begin(self) -> None:
        """Make it known to later acquires."""
        for key in self._keys:
            self._accepted.setdefault(key, set()).add(self)

    def end(self) -> None:
        """Record that the release is confirmed or given up. May be called again."""
        self.is_pending = False
        for key in self._keys:
            pending = self._accepted.get(key, set())
            pending.discard(self)
            if not pending:
                self._accepted.pop(key, None)
        for waiter in self.waiters:
            waiter.wake()
