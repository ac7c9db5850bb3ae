"""The application of the worker in test_celery.py: the example, and a task that can be held."""

import os
import signal
import threading
import time
from pathlib import Path

from celery import Task
from reports import app, client

from evermind.integrations.tasks import skip_if_locked

app.config_from_object("celeryconfig")

# The children inherit a client with a thread, connections, operation numbers and a held lock.
parent_lock = client.lock("celery/parent", lease=600)
assert parent_lock.acquire(blocking=False)


@app.task(name="hold", bind=True)  # type: ignore[untyped-decorator]
@skip_if_locked(client, "celery/{name}", lease=6)
def hold(self: Task, name: str) -> int:
    """Announce the run with the file NAME.PID, and return once the file NAME-done exists."""
    Path(f"{name}.{os.getpid()}").touch()
    while not Path(f"{name}-done").exists():
        time.sleep(0.02)
    return os.getpid()


def exit_with_the_test() -> None:
    os.read(0, 1)
    os.killpg(0, signal.SIGKILL)


threading.Thread(target=exit_with_the_test, daemon=True).start()
