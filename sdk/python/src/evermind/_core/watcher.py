"""Events by long polling, which also works through proxies that buffer responses."""

from collections.abc import Iterable, Iterator
from typing import Any
from urllib.parse import urlencode

from evermind._core.core import Core
from evermind._core.plain import holders
from evermind._errors import EvermindError, not_understood
from evermind._http.node import Node
from evermind._http.spec import CallSpec
from evermind._options import full_key, without_prefix
from evermind._records import Event, Leader

# The duration of a poll, and the time for its response after that. Only a response shows that a
# node is alive, so both are short: two unanswered polls fit into the default lease.
_POLL_MS = 3000
_POLL_GRACE = 1.5
# The limit of one call, which is enough to ask each node for a cursor that another has dropped.
_READ_MAX = 30.0


class Watcher:
    """The position of one stream of events."""

    def __init__(
        self,
        client_prefix: str,
        key: str | None,
        prefix: str = "",
        types: Iterable[str] = (),
        snapshot: bool = True,
        after: str | None = None,
    ) -> None:
        if key is not None and prefix:
            raise ValueError("pass either key or prefix")
        if isinstance(types, str):
            raise TypeError("types must be a list of names, not a str")
        if key is None:
            self._locks: dict[str, Any] = {"prefix": client_prefix + prefix}
        else:
            self._locks = {"key": full_key(client_prefix, key)}
        names = ",".join(types)
        self._filter = {**self._locks, "types": names} if names else self._locks
        self._has_snapshot = snapshot
        self._cursor = after
        self._node: Node | None = None
        """Each node limits its watchers, so they must not all follow their client to the leader."""
        self._listed: dict[str, list[int]] = {}
        """The fencing tokens in the last snapshot, by key."""

    async def next_events(self, core: Core) -> list[Event]:
        """Return the next events, possibly none."""
        events = []
        if self._cursor is not None:
            query = {**self._filter, "after": self._cursor, "wait": _POLL_MS}
            page = await self._read(core, "/v1/events", query, "cursor_gone")
            if page is not None:
                self._cursor = _cursor(page)
                return [_event(core, each) for each in page["events"] if self._is_news(each)]
            events.append({"type": "lagged"})
        # The cursor comes first, so that no change after `lagged` or the snapshot is missed.
        cursor = _cursor(await self._read(core, "/v1/events", {**self._filter, "wait": 0}))
        self._listed = {}
        if self._has_snapshot:
            events += [*await self._snapshot(core), {"type": "progress", "cursor": cursor}]
        self._cursor = cursor
        return [_event(core, each) for each in events]

    async def _snapshot(self, core: Core) -> list[dict[str, Any]]:
        locks = []
        if "key" in self._locks:
            if lock := await self._read(core, "/v1/locks", self._locks, "lock_not_found"):
                locks.append(lock)
        else:
            query = self._locks | {"limit": 1000}
            while page := await self._read(core, "/v1/locks", query):
                locks += page["locks"]
                if not page.get("cursor"):
                    break
                query["cursor"] = page["cursor"]
        events: list[dict[str, Any]] = []
        for lock in locks:
            common: dict[str, Any] = {n: lock[n] for n in ("key", "mode", "limit") if n in lock}
            for holder in holders(lock):
                self._listed.setdefault(lock["key"], []).append(holder["fencingToken"])
                events.append({"type": "held", **common, **holder})
                # A read has only a flag, where an event has the caller and the reason.
                events[-1].pop("forced", None)
        return events

    async def _read(
        self, core: Core, path: str, query: dict[str, Any], absent: str | None = None
    ) -> dict[str, Any] | None:
        """Repeat a read until it succeeds. Return `None` after the error code `absent`."""

        async def attempt() -> dict[str, Any] | None:
            spec = CallSpec(f"{path}?{urlencode(query)}", method="GET", timeout=_READ_MAX)
            spec.node = self._node
            if "after" in query:
                spec.window, spec.grace = _POLL_MS / 1000, _POLL_GRACE
            try:
                response = await core.transport.call(spec)
            except EvermindError as error:
                if error.code == absent:
                    return None
                raise
            self._node = response.node
            return response.result

        return await core.persist(attempt)

    def _is_news(self, event: dict[str, Any]) -> bool:
        """Return `False` for an event that the snapshot, which is newer than the cursor, has."""
        listed, token = self._listed.get(event.get("key", "")), event.get("fencingToken")
        if not listed or token is None or token > max(listed):
            return True
        return event["type"] != "granted" and token in listed


class Leaders:
    """Turns the events of an election, with snapshots, into changes of its leader."""

    _newest = 0
    _has_leader: bool | None = None
    _is_listed = False

    def changes(self, event: Event) -> Iterator[Leader | None]:
        """Yield the new leader, or `None` for a vacancy, if the event changes that."""
        token = event.fencing_token or 0
        if event.type == "lagged":
            self._is_listed = False
        elif event.type == "granted" or (event.type == "held" and not event.data.get("released")):
            # After a gap the token may be lower, because the cluster may have been restored.
            is_first, self._is_listed = not self._is_listed, True
            is_known = self._has_leader and token == self._newest
            if token > self._newest or (is_first and not is_known):
                self._newest, self._has_leader = token, True
                yield Leader(token, event.owner)
        elif self._has_leader is not False:
            has_ended = event.type in ("released", "expired", "force_released")
            is_empty = event.type == "progress" and not self._is_listed
            if is_empty or (has_ended and token == self._newest):
                self._has_leader = False
                yield None


def _cursor(page: dict[str, Any] | None) -> str:
    if not page or not isinstance(page.get("events"), list) or not page.get("cursor"):
        raise not_understood()
    return str(page["cursor"])


def _event(core: Core, fields: dict[str, Any]) -> Event:
    data = without_prefix(core.prefix, fields)
    get = data.get
    return Event(data["type"], get("key"), get("fencingToken"), get("owner"), get("cursor"), data)
