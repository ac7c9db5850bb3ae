"""The blocking client."""

from __future__ import annotations

import math
from collections.abc import Callable, Coroutine, Generator, Iterable, Mapping
from typing import TYPE_CHECKING, Any, TypeVar

from evermind._blocking.engine import Engine
from evermind._blocking.lock import Lock
from evermind._blocking.runner import Runner
from evermind._blocking.session import Session
from evermind._config import CaFile, ClientConfig, Config, Endpoints
from evermind._core import leased, plain
from evermind._core.acquire import abandon
from evermind._core.session import KeptSession
from evermind._core.watcher import Leaders, Watcher
from evermind._errors import LockLost
from evermind._options import Keys, LockOptions, Terms, session_body
from evermind._records import Event, Leader, Lease, LockInfo
from evermind._time import Duration

if TYPE_CHECKING:
    from typing_extensions import Unpack

T = TypeVar("T")


class Client:
    """A client of one Evermind cluster, for threads. As a context manager, it closes at the end.

    It starts one private thread on first use. Threads may share it, and it may be used after a
    fork. Calls are retried for 30 s on all endpoints, take effect once, and then raise an
    `EvermindError`. All times are seconds or a `timedelta`.

    Args:
        endpoints: The URLs of some or all nodes, as a list or separated by commas. Default:
            `EVERMIND_BASE_URL`, or else the nodes of `evermind dev`.
        api_key: Default: `EVERMIND_API_KEY`.
        ca_file: A PEM file with the CA for `https`. Default: `EVERMIND_CA_FILE`, or else the
            system's CAs.
        prefix: Added to every key.
        owner: The label that other clients see, 1 to 128 bytes. Default: `user@host:pid`.

    Raises:
        ValueError: The API key is missing, or an argument is invalid.
    """

    def __init__(
        self,
        endpoints: Endpoints = None,
        *,
        api_key: str | None = None,
        ca_file: CaFile = None,
        prefix: str = "",
        owner: str | None = None,
    ) -> None:
        self._engine = Engine(ClientConfig(endpoints, ca_file, api_key, prefix, owner))
        self._prefix = prefix

    def lock(
        self,
        key: Keys,
        *,
        on_lost: Callable[[LockLost], object] | None = None,
        **options: Unpack[LockOptions],
    ) -> Lock:
        """Create a lock that renews itself while it is held. Sends nothing yet.

        Args:
            key: 1 to 512 bytes without control characters, or up to 64 such keys, which are
                granted together or not at all.
            on_lost: Called once, on a thread of its own, if a grant is lost. Errors are logged.
            **options: `lease` (10 s), `wait` (5 s), `shared`, `limit` and the other `LockOptions`.
        """
        return Lock(self._engine, leased.take, Terms(self._prefix, key, options), on_lost)

    def campaign(
        self,
        name: str,
        *,
        value: str | None = None,
        lease: Duration | None = None,
        on_lost: Callable[[LockLost], object] | None = None,
    ) -> Lock:
        """Create a candidate: a lock whose holder leads, and whose wait outlasts any outage.

        Args:
            name: The election's key.
            value: Shown to observers, such as an address: 1 to 128 bytes. Default: the owner.
            lease: The longest time until another candidate replaces a failed leader. Default: 10 s.
            on_lost: Called once, on a thread of its own, if leadership is lost.
        """
        terms = Terms(self._prefix, name, {"owner": value, "lease": lease, "wait": math.inf})
        return Lock(self._engine, leased.campaign, terms, on_lost)

    def session(
        self,
        ttl: Duration = 15,
        *,
        owner: str | None = None,
        metadata: Mapping[str, Any] | None = None,
    ) -> Session:
        """Open a session, and keep it alive until it is closed.

        Args:
            ttl: The time after which it expires without a keep-alive: 1 s to 24 h.
            owner: The default label of its locks. Default: the client's owner.
            metadata: The default metadata of its locks.
        """
        body = session_body(ttl, owner, metadata)
        runner, core = self._engine.started()

        async def open_session() -> Session:
            return Session(self._engine, runner, await KeptSession.open(core, body))

        return runner.call(open_session, undo=lambda session: session._kept.discard())

    def events(
        self,
        key: str | None = None,
        *,
        prefix: str = "",
        types: Iterable[str] = (),
        snapshot: bool = False,
        after: str | None = None,
    ) -> Generator[Event, None, None]:
        """Yield the changes of locks in order, from the first `next` on. Outlasts any outage.

        An event of the type `lagged` marks a gap. No change after it is missed.

        Args:
            key: Watch only this lock.
            prefix: Watch only the locks whose keys start with this.
            types: Yield only these types. Default: all except `extended` and `session_ended`.
            snapshot: Begin with a `held` event for each holder and one `progress`, also after
                `lagged`.
            after: Resume after the `cursor` of an earlier event.
        """
        return self._watch(Watcher(self._prefix, key, prefix, types, snapshot, after))

    def observe(self, name: str) -> Generator[Leader | None, None, None]:
        """Yield an election's leader and then each change, with `None` while there is no leader."""
        leaders = Leaders()
        events = self.events(name, snapshot=True)
        return (leader for event in events for leader in leaders.changes(event))

    def acquire(self, key: Keys, **options: Unpack[LockOptions]) -> Lease:
        """Acquire a lock for one lease, which is not renewed. See `lock` for the arguments.

        Raises:
            LockNotAcquired: The lock is still held after the wait.
        """
        terms = Terms(self._prefix, key, options, uuid_max=128)
        runner, core = self._engine.started()

        def undo(lease: Lease) -> None:
            if not terms.uuid:
                abandon(core, lease.key, lease.uuid, None)

        return runner.call(plain.acquire, core, terms, undo=undo)

    def extend(self, key: str, uuid: str, by: Duration) -> float:
        """Add `by` to a lease, up to 24 h. Return the seconds for which it is certain to last.

        Raises:
            LockNotFound: The lock is free.
            NotOwner: Another uuid holds the lock.
        """
        return self._call(plain.extend, key, uuid, by)

    def release(self, key: str, uuid: str, *, after: Duration = 0) -> None:
        """Release a lock. It stays closed for `after`, but not beyond its lease.

        Raises:
            LockNotFound: The lock is free.
            NotOwner: Another uuid holds the lock.
        """
        self._call(plain.release, key, uuid, after)

    def get(self, key: str) -> LockInfo | None:
        """Return the state of a lock, or `None` if it is free. The read is linearizable."""
        return self._call(plain.get, key)

    def force_release(self, key: str, fencing_token: int, *, reason: str | None = None) -> None:
        """Release the grant with this token, never a later grant. Needs the permission `force`.

        The holder learns of it only at its next renewal.

        Raises:
            LockNotFound: The lock is free.
        """
        self._call(plain.force_release, key, fencing_token, reason)

    def close(self) -> None:
        """Fail all calls, release all renewed locks and sessions, and end the thread.

        Every lock is reported as lost first. A `with` block gets 2 s to end; after that, its lock
        and all sessions are left to expire. Takes at most 4 s, plus up to 10 s for each running
        `on_lost` callback, and never fails. The interpreter's exit closes the client too.
        """
        self._engine.stop()
        self._engine.join()

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _call(self, function: Callable[..., Coroutine[Any, Any, T]], *args: object) -> T:
        runner, core = self._engine.started()
        return runner.call(function, core, *args)

    def _watch(self, watcher: Watcher) -> Generator[Event, None, None]:
        while True:
            for event in self._call(watcher.next_events):
                # Raises if the client was closed meanwhile.
                self._engine.started()
                yield event


def create_api_key(
    licence_key: str,
    endpoints: Endpoints = None,
    *,
    ca_file: CaFile = None,
    name: str | None = None,
    permissions: Iterable[str] | None = None,
) -> str:
    """Create an API key, and return its secret, which cannot be read again.

    Args:
        licence_key: The licence (`evl_…`) from the cluster's operator.
        endpoints: As for `Client`.
        ca_file: As for `Client`.
        name: A display name.
        permissions: Some of `acquire`, `read` and `force`. Default: the first two.

    Raises:
        OutcomeUnknown: A key may have been created. The request is not repeated then.
    """
    config = Config(endpoints, ca_file)
    runner = Runner()
    try:
        return runner.call(plain.create_api_key, config, licence_key, name, permissions)
    finally:
        runner.stop()
        runner.join()
