"""Ctrl-C at each stage of a blocking call."""

import math
import signal
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from evermind import Client, Lock

from .support import PATIENCE, eventually, waiting


@contextmanager
def ctrl_c_when(condition: Callable[[], object]) -> Iterator[None]:
    main = threading.get_ident()

    def press() -> None:
        eventually(condition)
        signal.pthread_kill(main, signal.SIGINT)

    # A background job inherits an ignored SIGINT.
    previous = signal.signal(signal.SIGINT, signal.default_int_handler)
    thread = threading.Thread(target=press)
    thread.start()
    try:
        with pytest.raises(KeyboardInterrupt):
            yield
    finally:
        thread.join()
        signal.signal(signal.SIGINT, previous)


def test_a_wait_leaves_the_queue(evermind_client: Client) -> None:
    client = evermind_client
    lease = client.acquire("k", lease=600)
    with ctrl_c_when(lambda: waiting(client, "k")), client.lock("k", wait=math.inf):
        pass
    eventually(lambda: not waiting(client, "k"))
    client.release("k", lease.uuid)
    assert client.get("k") is None


def test_a_grant_that_the_caller_misses_is_released(
    evermind_client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    granted, interrupted, hold = threading.Event(), threading.Event(), Lock._hold

    async def slow_hold(*args: Any) -> object:
        held = await hold(*args)
        granted.set()
        interrupted.wait(PATIENCE)
        return held

    monkeypatch.setattr(Lock, "_hold", slow_hold)
    with ctrl_c_when(granted.is_set):
        evermind_client.lock("k", lease=600).acquire()
    interrupted.set()
    eventually(lambda: evermind_client.get("k") is None)


def test_a_release_that_has_not_begun_is_sent(evermind_client: Client) -> None:
    lock = evermind_client.lock("k", lease=600)
    lock.acquire()
    runner, paused, interrupted = lock.held._runner, threading.Event(), threading.Event()
    runner._post(paused.set)
    runner._post(interrupted.wait, PATIENCE)
    paused.wait()
    with ctrl_c_when(lambda: runner._inbox):
        lock.release()
    interrupted.set()
    eventually(lambda: evermind_client.get("k") is None)
