"""The acquire request, and the release of a grant that no caller uses."""

import contextlib
from collections.abc import Callable
from typing import Any, TypeAlias

from evermind._core.core import Core
from evermind._errors import (
    ClientClosed,
    EvermindError,
    LockNotAcquired,
    is_unsure,
    not_understood,
)
from evermind._http.attempt import Attempt, numbers
from evermind._http.operations import ClientId
from evermind._http.request import Request
from evermind._options import Terms
from evermind._time import deadline, now

IsAlive: TypeAlias = Callable[[], bool]
"""Returns `True` while the session of a lock lasts."""

# The longest windows that the server allows, for one key and for several.
_WINDOW_MAX = 600.0
_MULTI_KEY_WINDOW_MAX = 60.0
# The limit of a release, and a hedge delay that reaches three nodes within it.
RELEASE_MAX = 2.0
RELEASE_HEDGE = 0.4
_RELEASE_AGAIN = 0.5
# The intervals between the tries of an acquire that has no slot.
_POLL_FIRST = 0.25
_POLL_MAX = 30.0


class Granted:
    """The validated response to an acquire."""

    def __init__(self, attempt: Attempt) -> None:
        result = attempt.result
        config = result.get("config")
        if result.get("acquired") is not True or not isinstance(config, dict):
            raise not_understood()
        self.config = config
        self.sent = attempt.sent
        self.token, self.waited_ms, self.expires_ms = numbers(
            result, "fencingToken", "waited", "expiresIn"
        )
        self.fence_from: int = result.get("fenceFrom", 0 if config.get("limit") else self.token)
        self.deadline = deadline(self.sent, self.waited_ms + self.expires_ms)


async def acquire(
    core: Core,
    terms: Terms,
    fields: dict[str, Any],
    wait: float,
    is_ours: bool = True,
    session: IsAlive | None = None,
) -> Granted:
    """Acquire a lock. `fields` has its `uuid`, which `is_ours` if no other call has used it."""
    body = {**terms.body, **fields}
    # The locks of a session inherit its owner.
    if core.owner and not session:
        body.setdefault("owner", core.owner)
    window_max = _MULTI_KEY_WINDOW_MAX if terms.keys[1:] else _WINDOW_MAX
    # The caller's uuid may have held the lock before, so only the node can undo a cancelled call.
    # It does so if the connection closes.
    request = Request("/lock/acquire", body, window=wait, window_max=window_max, alone=not is_ours)
    claim = core.slots.take() if wait else None
    try:
        if claim:
            end, interval = now() + wait, _POLL_FIRST
            # The users of the slots may be waiting for this caller, so it must not depend on them.
            while not claim.done():
                request.window = 0
                try:
                    return Granted(await core.transport.call(request))
                except LockNotAcquired:
                    if now() >= end:
                        raise
                request.client = None
                await core.transport.pause(min(interval, end - now()), claim)
                interval = min(interval * 2, _POLL_MAX)
            request.window = max(0, end - now())
        return Granted(await core.transport.call(request))
    except BaseException as error:
        if isinstance(error, EvermindError) and not is_unsure(error):
            _name_holder(error, terms)
        elif is_ours and request.client and not isinstance(error, GeneratorExit):
            # Under the acquire's client id, the release also settles a delayed copy of the acquire.
            def undo() -> None:
                abandon(core, terms.keys[0], body["uuid"], session, 0, request.client)

            # A batch stays open for its other calls, so the node does not notice this one's end.
            request.on_late = undo
            undo()
        raise
    finally:
        if wait:
            core.slots.leave(claim)


async def release(
    core: Core, key: str, uuid: str, after_ms: int, client: ClientId | None = None
) -> Attempt:
    """Release a grant, or cancel a wait, within 2 s."""
    body = {"key": key, "uuid": uuid, "after": after_ms} if after_ms else {"key": key, "uuid": uuid}
    request = Request(
        "/lock/release", body, hedge=RELEASE_HEDGE, timeout=RELEASE_MAX, client=client
    )
    return await core.transport.call(request)


def abandon(
    core: Core,
    key: str,
    uuid: str,
    session: IsAlive | None,
    after_ms: int = 0,
    client: ClientId | None = None,
) -> None:
    """Release in the background. A session's lock has no lease, so its release is repeated."""

    async def run() -> None:
        with contextlib.suppress(ClientClosed):
            while True:
                try:
                    await release(core, key, uuid, after_ms, client)
                    return
                except EvermindError as error:
                    if not (session and session() and is_unsure(error)):
                        return
                await core.transport.pause(_RELEASE_AGAIN)

    if not core.transport.is_closed:
        core.spawn(run())


def _name_holder(error: EvermindError, terms: Terms) -> None:
    holder = error.body.get("holder")
    if isinstance(holder, dict):
        key, owner = holder.get("key", terms.keys[0]), holder.get("owner", "an unnamed client")
        error.args = (f"{error} (lock {key!r}, held by {owner})",)
