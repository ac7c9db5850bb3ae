import time
from collections.abc import Callable
from pathlib import Path

import pytest
from client.support import TEST_TIMEOUT, eventually

import evermind
from evermind.integrations.celery import Duplicate, Skipped

from .celery_tasks import create_app
from .conftest import Start


@pytest.mark.parametrize("pool", ["prefork", "threads", "gevent", "eventlet"])
def test_celery(pool: str, start: Start, evermind_client: evermind.Client, tmp_path: Path) -> None:
    client = evermind_client
    for name in ("outbox", "queue", "control"):
        (tmp_path / name).mkdir()

    def deliver_until(condition: Callable[[], object]) -> None:
        def deliver() -> object:
            # The transport does not write atomically, so the worker could read an empty message.
            for message in (tmp_path / "outbox").iterdir():
                if message.stat().st_size:
                    message.rename(tmp_path / "queue" / message.name)
            return condition()

        eventually(deliver)

    worker = start(f"celery --app celery_tasks worker --pool {pool} -c 4 --without-heartbeat")
    with create_app(client, tmp_path) as app:
        hold = app.tasks["hold"]
        first = hold.delay("a")
        with pytest.raises(Duplicate, match="queued"):
            hold.delay(name="a")
        deliver_until(lambda: not client.get("a:queued"))
        with pytest.raises(Duplicate, match="running"):
            hold.delay("a")

        skipped = app.send_task("hold", ["a"])
        deliver_until(skipped.ready)
        assert isinstance(skipped.result, Skipped)

        for name in ("flaky", "decorated"):
            retried = app.tasks[name].delay()
            deliver_until(retried.ready)
            assert retried.result == "done"

        # This broker does not mark a redelivery. Only prefork survives the death of a task.
        for name in ("crash", "decorated_crash") if pool == "prefork" else ():
            redelivered = app.tasks[name].delay()
            deliver_until(redelivered.ready)
            assert redelivered.result == "done"

        hold.apply_async(["expired"], expires=0.001)
        time.sleep(0.002)
        deliver_until(lambda: not client.get("expired:queued"))

        # A warm shutdown lets the task finish.
        info = client.get("a")
        assert info
        worker.terminate()
        (tmp_path / "a-done").touch()
        assert worker.wait(TEST_TIMEOUT) == 0
        assert first.result == info.fencing_token
        assert not client.lock(["a", "a:queued"]).locked()
