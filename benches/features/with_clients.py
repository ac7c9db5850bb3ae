"""The calls of the client libraries, through their conformance drivers."""

import itertools
import json
import sys
from functools import cache
from pathlib import Path

from tests.interop.support.clients import build
from tests.interop.support.process import ROOT, run

from .node import Json, Node

BUILDS = ROOT / "target/bench/features"
THREADS = 8
THREADS_MS = 200

_ids = map(str, itertools.count())


class Driver:
    """A client in its driver. tests/conformance/README.md defines the protocol."""

    def __init__(self, node: Node, language: str):
        connect = json.dumps({"id": "connect", "op": "connect"})
        self._program = node.program(build(language, "driver"), connect)

    def start(self, *commands: Json) -> list[str]:
        """Starts the commands together, and returns their ids."""
        numbered = [{"id": next(_ids), **command} for command in commands]
        self._program.write(json.dumps(numbered))
        return [command["id"] for command in numbered]

    def read(self) -> Json:
        message: Json = self._program.read()
        is_cancelled = message.get("class") == "cancelled"
        assert is_cancelled or message["type"] != "error", message
        return message

    def call(self, *commands: Json) -> list[str]:
        """Runs the commands together, and returns their ids."""
        ids = self.start(*commands)
        self.wait(*ids)
        return ids

    def wait(self, *ids: str) -> None:
        pending = set(ids)
        while pending:
            message = self.read()
            if message["type"] in ("ok", "error"):
                pending.discard(message["id"])

    def end(self, ids: list[str]) -> None:
        self.call(*({"op": "end", "of": each} for each in ids))

    def cancel(self, command: str) -> None:
        self.wait(command, *self.start({"op": "cancel", "of": command}))


def cycle(driver: Driver, count: int) -> None:
    driver.end(driver.call(*({"op": "lock", "key": f"work/{n}"} for n in range(count))))


def read(driver: Driver, _count: int) -> None:
    driver.call({"op": "get", "key": "listed/0"})


def session(driver: Driver, _count: int) -> None:
    [opened] = driver.call({"op": "session"})
    driver.end(driver.call({"op": "lock", "key": "work/0", "session": opened}))
    driver.end([opened])


def hand_off(driver: Driver, count: int) -> None:
    wait = {"op": "lock", "key": "work/busy", "wait": 60_000}
    pending = set(waiters := driver.start(*[wait] * count))
    while pending:
        done = driver.read()["id"]
        pending.remove(done)
        if done in waiters:
            pending.update(driver.start({"op": "end", "of": done}))


def snapshot(driver: Driver, count: int) -> None:
    [watch] = driver.start({"op": "watch", "prefix": "listed/", "snapshot": True})
    while count:
        count -= driver.read().get("event") == "held"
    driver.cancel(watch)


def election(driver: Driver, _count: int) -> None:
    leader = driver.call({"op": "campaign", "key": "work/leader", "value": "a"})
    [observer] = driver.start({"op": "observe", "key": "work/leader"})
    assert driver.read()["value"] == "a"
    driver.cancel(observer)
    driver.end(leader)


def python_threads(node: Node, system: str) -> int:
    """Runs the Python program of benches/sdk, and returns the number of its cycles."""
    address = node.environment["EVERMIND_REDIS_URL"].removeprefix("redis://")
    client = str(ROOT / "benches/sdk/python/client.py")
    program = node.program([_python(), client, "threads", system, address])
    program.write(f"{THREADS} {THREADS_MS} 0 threads same")
    return len(program.read()[1])


def java_process(node: Node, system: str) -> None:
    run("java", "-cp", _java_class_path(), "OneLock", system, env=node.environment)


@cache
def _python() -> str:
    venv = BUILDS / "venv"
    run(sys.executable, "-m", "venv", venv)
    packages = "-r", ROOT / "benches/sdk/python/requirements.txt"
    run(venv / "bin/pip", "install", *packages, "-e", ROOT / "sdk/python")
    return str(venv / "bin/python")


@cache
def _java_class_path() -> str:
    driver = build("java", "driver")
    libraries = driver[driver.index("-cp") + 1]
    source = Path(__file__).with_name("OneLock.java")
    # Otherwise the program's own concatenations would add to the start of both systems.
    run("javac", "-XDstringConcat=inline", "-cp", libraries, "-d", BUILDS, source)
    return f"{BUILDS}:{libraries}"
