#!/usr/bin/env python3
"""Posts failed jobs, long waits, forced releases and freezes to a chat's webhook.

Exits at any error. The next start continues after the last delivered message.
"""

import html
import json
import os
import re
import select
import subprocess
import sys
import time
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

type Json = dict[str, Any]

WEBHOOK = os.environ.get("WEBHOOK_URL", "").strip()
# The URL is a secret, and urllib's error would quote a malformed one.
if not re.fullmatch(r"(?ai)https?://[\w.:\[\]-]+([/?][!-~]*)?", WEBHOOK):
    sys.exit("error: WEBHOOK_URL is not set to a URL of the form https://HOST/PATH")
PREFIX = "--prefix=" + os.environ.get("LOCK_PREFIX", "")
MAX_WAIT_MS = 1000 * int(os.environ.get("MAX_WAIT_SECONDS", "").strip() or "180")
TYPES = "queued,granted,wait_ended,released,finished,expired,force_released,frozen"
FILE = Path("notifier.json")

# `waits` has the keys of each wait by its ticket, and no keys once it is reported.
# `failed` has the fencing tokens of the grants that have lately reported a failure.
state: Json = {"started": time.time(), "cursor": None, "clusterMs": 0}
state |= {"waits": {}, "failed": []}


def save(**changes: object) -> None:
    state.update(changes)
    state["waits"] = dict(list(state["waits"].items())[-10_000:])
    FILE.with_suffix(".new").write_text(json.dumps(state))
    FILE.with_suffix(".new").replace(FILE)


def post(message: str) -> None:
    # Clients choose the keys, owners and reasons, which must not mention or link.
    text = html.escape(message, quote=False).replace("`", "'")
    text = re.sub(r"([@:.])([A-Za-z/])", "\\1\u200b\\2", text)
    body = json.dumps({"text": f"```\n{text}\n```"}).encode()
    request = urllib.request.Request(WEBHOOK, body)
    request.add_header("Content-Type", "application/json")
    with urllib.request.urlopen(request, timeout=30) as response:
        if response.url != request.full_url:
            sys.exit("error: WEBHOOK_URL redirects, which drops the message")
    print(message, flush=True)


def pages(command: str, *arguments: str) -> Iterator[Json]:
    cursor: list[str] = []
    while True:
        line = ["evermind", "lock", command, "--json", *cursor, *arguments]
        done = subprocess.run(line, capture_output=True, text=True, check=False)
        page = sys.exit(done.stderr) if done.returncode else json.loads(done.stdout)
        yield page
        if not page.get("cursor"):
            return
        cursor = ["--cursor=" + page["cursor"]]


def check_wait(key: str, keys: list[str], wait: Json, waited_ms: int) -> None:
    """Reports a long wait for `key` once. A freeze of any of `keys` restarts it."""
    ticket = str(wait["ticket"])
    is_standby = wait.get("metadata", {}).get("election") is True
    if waited_ms < MAX_WAIT_MS or is_standby or state["waits"].get(ticket) == []:
        return
    for one in keys:
        history = next(pages("history", "--page-size=1", "--", one))
        end_ms = wait.get("clusterMs", history["clusterMs"])
        for freeze in history["freezes"]:
            if freeze["startedMs"] <= end_ms:
                waited_ms = min(waited_ms, end_ms - freeze.get("endedMs", end_ms))
    if waited_ms >= MAX_WAIT_MS:
        owner = wait.get("owner", "a client")
        post(f"Waiting too long: {key} ({owner}): {waited_ms // 1000} s")
        save(waits=state["waits"] | {ticket: []})


def check_queues() -> None:
    locks = (lock for page in pages("list", PREFIX) for lock in page["locks"])
    for key in [lock["key"] for lock in locks if lock["waiting"]]:
        for page in pages("waiters", "--", key):
            for waiter in page["waiters"]:
                check_wait(key, waiter.get("keys", [key]), waiter, waiter["waited"])


def handle(event: Json) -> None:
    lock = f"{event.get('key')} ({event.get('owner', 'a client')})"
    match event:
        case {"type": "released", "fencingToken": token} if token in state["failed"]:
            pass  # A cleanup repeats the failure of its stage.
        case {"outcome": "failure"}:
            post(f"Failed: {lock}: {event.get('outcomeMessage', 'no message')}")
            if event["type"] == "finished":
                state["failed"] = [*state["failed"][-1000:], event["fencingToken"]]
        case {"type": "expired"}:
            post(f"Failed: {lock}: the lease has expired")
        case {"type": "force_released"}:
            forced = event.get("forced", {})
            why = forced.get("reason", "no reason")
            post(f"Broken: {lock} by {forced.get('by', 'a client')}: {why}")
        case {"type": "frozen", "freeze": freeze}:
            keys = freeze.get("key") or freeze["prefix"] + "*"
            who = freeze.get("owner", "a client")
            post(f"Frozen: {keys} by {who}: {freeze['reason']}")
        case {"type": "queued", "ticket": ticket, "key": key}:
            # A request for several keys has one event for each.
            if state["waits"].get(str(ticket)) != []:
                state["waits"].setdefault(str(ticket), []).append(key)
        case {"waitedMs": waited_ms, "ticket": ticket} if waited_ms < MAX_WAIT_MS:
            state["waits"].pop(str(ticket), None)
        case {"waitedMs": waited_ms, "ticket": ticket, "key": key}:
            # The history does not say whether a cancelled wait was a standby's.
            if "cursor" in event or event.get("reason") in (None, "window_passed"):
                keys = state["waits"].get(str(ticket), [key])
                check_wait(key, keys, event, waited_ms)


def follow() -> None:
    """Handles events until the nodes report a gap. Without a cursor, replays first."""
    since = f"--since={int(time.time() - state['started']) + 1}s"
    start = "--after=" + state["cursor"] if state["cursor"] else since
    line = ["evermind", "lock", "watch", "--json", PREFIX, start]
    line.append(f"--types={TYPES},progress")
    check_at = 0.0
    with subprocess.Popen(line, stdout=subprocess.PIPE, bufsize=0) as watch:
        assert watch.stdout
        while True:
            if time.monotonic() >= check_at:
                check_queues()
                check_at = time.monotonic() + MAX_WAIT_MS / 6000
            if not select.select([watch.stdout], [], [], 1)[0]:
                continue
            event = json.loads(watch.stdout.readline() or sys.exit(watch.wait() or 1))
            if event["type"] == "lagged":
                post("Gap: the nodes have dropped events, so messages may be missing")
                save(cursor=None)
                return
            at_ms = event.get("clusterMs", state["clusterMs"])
            if "cursor" in event or at_ms >= state["clusterMs"]:
                handle(event)
                save(cursor=event.get("cursor"), clusterMs=at_ms)


save(**json.loads(FILE.read_bytes()) if FILE.exists() else {})
while True:
    follow()
