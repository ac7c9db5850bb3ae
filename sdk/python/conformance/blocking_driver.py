"""The driver of the blocking API: a thread for each command, and Ctrl-C to cancel it."""

import contextvars
import ctypes
import json
import sys
import threading
import time
from concurrent.futures import Future
from functools import partial
from typing import Any

from protocol import (
    Command,
    RoutineError,
    describe,
    report_error,
    report_event,
    report_leader,
    seconds,
    terms,
    write,
)

import evermind

client: evermind.Client
endpoints: list[str]
threads: dict[str, threading.Thread] = {}
outcomes: dict[str, Future[None]] = {}
handles: dict[str, Any] = {}
ends: dict[str, threading.Event] = {}
contexts: dict[str, contextvars.Context] = {}


def when_set(event: threading.Event, action: Any) -> None:
    threading.Thread(target=lambda: event.wait() and action(), daemon=True).start()


def interrupt(name: str) -> None:
    ident = ctypes.c_ulong(threads[name].ident or 0)
    ctypes.pythonapi.PyThreadState_SetAsyncExc(ident, ctypes.py_object(KeyboardInterrupt))


def hold(command: Command, create: Any) -> None:
    name, end = command["id"], threading.Event()
    with create(on_lost=lambda _: end.set()) as held:
        handles[name], ends[name], contexts[name] = held, end, contextvars.copy_context()
        write(name, "ok", **describe(held))
        end.wait()
        if held.lost.is_set():
            write(name, "lost")
        if command.get("fail"):
            raise RoutineError


def run(command: Command) -> dict[str, Any] | None:
    global client, endpoints
    name, key, of = command["id"], command.get("key", ""), command.get("of", "")
    match command["op"]:
        case "connect":
            endpoints = command["endpoints"]
            client = evermind.Client(endpoints, api_key=command["apiKey"])
            return {"batches": True}
        case "acquire":
            return describe(client.acquire(**terms(command)))
        case "extend":
            return {"remaining": client.extend(key, command["uuid"], command["by"] / 1000) * 1000}
        case "release":
            client.release(key, command["uuid"])
        case "get":
            return {"held": client.get(key) is not None}
        case "lock":
            source = handles.get(command.get("session", ""), client)
            hold(command, partial(source.lock, **terms(command)))
        case "campaign":
            value, lease = command.get("value"), seconds(command, "lease")
            hold(command, partial(client.campaign, key, value=value, lease=lease))
        case "session":
            session = handles[name] = client.session(command["ttl"] / 1000)
            when_set(session.lost, partial(write, name, "lost"))
            return {"remaining": session.remaining() * 1000}
        case "remaining":
            return {"remaining": handles[of].remaining() * 1000}
        case "end" if of in ends:
            ends[of].set()
            outcomes[of].result()
        case "end":
            handles[of].close()
        case "watch":
            names = command.keys() & {"key", "prefix", "snapshot", "after"}
            for event in client.events(**{each: command[each] for each in names}):
                report_event(name, event)
        case "observe":
            for leader in client.observe(key):
                report_leader(name, leader)
        case "cancel":
            interrupt(of)
        case "createKey":
            evermind.create_api_key(command["licenceKey"], endpoints)
        case "close":
            client.close()
    return None


def report(command: Command) -> None:
    name = command["id"]
    try:
        result = run(command)
    except BaseException as error:
        outcomes[name].set_exception(error)
        # The outcome of a routine is the result of `end`.
        if name not in ends:
            report_error(name, error)
    else:
        outcomes[name].set_result(None)
        if name not in ends:
            write(name, "ok", **(result or {}))


def start(command: Command) -> threading.Thread:
    name = command["id"]
    context = contexts.get(command.get("inside", ""), contextvars.Context()).copy()
    outcomes[name] = Future()
    thread = threads[name] = threading.Thread(target=context.run, args=(report, command))
    thread.start()
    if "until" in command:
        when_set(handles[command["until"]].lost, partial(interrupt, name))
    return thread


def start_together(commands: list[Command]) -> None:
    """Threads cannot start at once, so the client's thread is paused until all calls wait."""
    runner, _ = client._engine.started()
    paused, resume = threading.Event(), threading.Event()
    runner._post(paused.set)
    runner._post(resume.wait)
    paused.wait()
    for command in commands:
        count = len(runner._inbox)
        thread = start(command)
        while thread.is_alive() and len(runner._inbox) == count:
            time.sleep(0.0001)
    resume.set()


for line in sys.stdin:
    commands = json.loads(line)
    if isinstance(commands, list):
        start_together(commands)
    else:
        start(commands)
for thread in threads.values():
    thread.join()
