"""Accepted releases, at a node that sends each body only with its next grant."""

import asyncio
import contextlib
import gc
import itertools
import sys
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from io import BufferedIOBase
from typing import Any
from unittest.mock import Mock

import pytest

from evermind import Client, TelemetryEvent, aio
from evermind._blocking.runtime import ThreadRuntime
from evermind._time import now

from .support import TEST_TIMEOUT, eventually

GRANT = b'{"acquired":true,"config":{},"fencingToken":1,"waited":0,"expiresIn":600000}'
RELEASED = b'{"released":true}'
ACCEPTANCE = b"HTTP/1.1 202 \r\nPreference-Applied: respond-async\r\nContent-Length: 17\r\n\r\n"


class Leader(ThreadingHTTPServer):
    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.accepted: list[BufferedIOBase] = []

    def commit(self) -> None:
        while self.accepted:
            with contextlib.suppress(OSError):
                self.accepted.pop().write(RELEASED)


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: Leader

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        if "Prefer" in self.headers and self.path == "/lock/release":
            self.server.accepted.append(self.wfile)
            self.wfile.write(ACCEPTANCE)
        else:
            body = RELEASED if self.path == "/lock/release" else GRANT
            if self.path == "/lock/acquire":
                self.server.commit()
            self.wfile.write(b"HTTP/1.1 200 \r\nContent-Length: %d\r\n\r\n%b" % (len(body), body))


@pytest.fixture
def leader() -> Iterator[Leader]:
    with Leader() as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        yield server
        server.shutdown()
        thread.join()


def test_a_loop_wakes_no_thread(leader: Leader, monkeypatch: pytest.MonkeyPatch) -> None:
    with Client(leader.url, api_key="k") as client:
        runtime, core = client._engine.started()
        turn = Mock(wraps=runtime._turn)
        monkeypatch.setattr(runtime, "_turn", turn)

        def cycles_are_local() -> bool:
            turn.reset_mock()
            for number in range(5):
                with client.lock(f"k{number}"):
                    pass
            return list(core.accepted) == ["k4"] and not turn.called

        eventually(cycles_are_local)
        leader.commit()
        eventually(lambda: not core.accepted)


def test_an_interrupt_of_the_next_caller_loses_no_release(leader: Leader) -> None:
    countdown, is_reading = 0, False

    def interrupt(frame: Any, event: str, _: object) -> None:
        nonlocal countdown, is_reading
        if frame.f_code is ThreadRuntime._read_detached.__code__:
            is_reading = event != "return"
        elif is_reading and event == "call":
            countdown -= 1
            if not countdown:
                raise KeyboardInterrupt

    with Client(leader.url, api_key="k") as client, contextlib.ExitStack() as stack:
        runtime, core = client._engine.started()
        # A finalizer would swallow the exception.
        gc.disable()
        stack.callback(gc.enable)
        stack.callback(sys.setprofile, None)
        for calls in itertools.count(1):
            with client.lock("k"):
                countdown, is_reading = calls, False
            leader.commit()
            with contextlib.suppress(KeyboardInterrupt):
                sys.setprofile(interrupt)
                client.extend("other", "u", 1)
                sys.setprofile(None)
                assert countdown > 0, "the interrupt was swallowed"
            eventually(lambda: not (core.accepted or runtime.tasks or runtime._is_working))
            assert not runtime.failure
            if 0 < countdown < calls:
                break


@pytest.mark.parametrize(
    ("pause", "has_body"), [(2.2, True), (TEST_TIMEOUT, True), (TEST_TIMEOUT, False)]
)
def test_a_pause_after_the_block_is_no_failure(
    leader: Leader,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
    pause: float,
    has_body: bool,
) -> None:
    events: list[TelemetryEvent] = []
    if not has_body:
        # On a busy machine, the repetition could be hedged.
        monkeypatch.setattr("evermind._core.release.RELEASE_HEDGE", TEST_TIMEOUT)

    async def main() -> None:
        async with aio.Client(leader.url, api_key="k", telemetry=events.append) as client:
            async with client.lock("k") as held:
                pass
            events.clear()
            if has_body:
                leader.commit()
            for name, module in list(sys.modules.items()):
                if name.startswith("evermind.") and hasattr(module, "now"):
                    monkeypatch.setattr(module, "now", lambda: now() + pause)
            # Like the next call, this fires the timers before the loop reads its sockets.
            held._runtime.run(bool)

    asyncio.run(main())
    assert [event.outcome for event in events if event.type == "retry" or event.error] == []
    assert not caplog.text
