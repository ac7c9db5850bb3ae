"""A WSGI application that uses its client before the server forks."""

import os
import time
from pathlib import Path
from typing import Any

import evermind

client = evermind.Client(prefix=os.environ["PREFIX"], timeout=30)
kept = client.lock("kept", lease=600)
with client.lock("migrate", wait=60):
    pass


def application(environ: dict[str, Any], start_response: Any) -> list[bytes]:
    if environ["PATH_INFO"] == "/keep":
        kept.acquire()
    elif environ["PATH_INFO"] == "/slow":
        with client.lock("slow", lease=3):
            time.sleep(4)
    else:
        with client.lock("count", lease=600, wait=60):
            seen = Path("count").read_text()
            time.sleep(0.005)
            Path("count").write_text(seen + ".")
    start_response("200 OK", [("Content-Length", "0")])
    return []
