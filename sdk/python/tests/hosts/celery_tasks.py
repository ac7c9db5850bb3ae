"""A Celery application with the current directory as its broker and backend."""

import os
import signal
import time
from pathlib import Path
from typing import Any

from celery import Celery

import evermind
from evermind.integrations.celery import LockedTask
from evermind.integrations.tasks import skip_if_locked


def flaky(self: Any) -> str:
    try:
        if not self.request.retries:
            raise self.retry(countdown=0)
        return "done"
    finally:
        # The retry starts while this run has the lock.
        time.sleep(1)


def hold(self: LockedTask, name: str) -> int:
    while not Path(f"{name}-done").exists():
        time.sleep(0.02)
    return self.held.fencing_token


def crash(self: Any) -> str:
    if not (mark := Path(self.request.id + "-crashed")).exists():
        mark.touch()
        os.kill(os.getpid(), signal.SIGKILL)
    return "done"


def create_app(client: evermind.Client, home: Path) -> Celery:
    app = Celery(broker="filesystem://", backend=f"file://{home}", set_as_current=False)
    app.conf.worker_enable_remote_control = False
    app.conf.worker_lost_wait = 0.1
    app.conf.broker_transport_options = {
        "data_folder_in": str(home / "queue"),
        "data_folder_out": str(home / "outbox"),
        "control_folder": str(home / "control"),
        "polling_interval": 0.02,
    }
    common = {"bind": True, "shared": False}
    locked = {**common, "base": LockedTask, "lock_client": client, "lock_lease": 600}
    app.task(name="decorated", **common)(skip_if_locked(client, "decorated", min_hold=600)(flaky))
    app.task(name="flaky", **locked)(flaky)
    app.task(name="hold", lock_key="{name}", **locked)(hold)
    late = {"acks_late": True, "reject_on_worker_lost": True}
    app.task(name="crash", **late, **locked | {"lock_lease": 10})(crash)
    decorated = skip_if_locked(client, "crash", lease=10, min_hold=15)(crash)
    app.task(name="decorated_crash", **late, **common)(decorated)
    return app


if __name__ == "celery_tasks":
    app = create_app(evermind.Client(prefix=os.environ["PREFIX"], timeout=30), Path.cwd())
