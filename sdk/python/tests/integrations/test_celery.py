"""The decorator in real prefork workers of Celery, with directories as broker and backend."""

import itertools
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest
from billiard.exceptions import WorkerLostError
from celery import Celery

import evermind
from evermind.integrations.celery import LockedTask
from evermind.integrations.tasks import skip_if_locked
from evermind.testing import DevCluster

if TYPE_CHECKING:
    from decimal import Decimal

HERE = Path(__file__).parent
EXAMPLE = HERE.parents[1] / "examples" / "jobs"
CHILDREN = 3
TEST_TIMEOUT = 60


def until[T](condition: Callable[[], T | None]) -> T:
    deadline = time.monotonic() + TEST_TIMEOUT
    while not (value := condition()):
        assert time.monotonic() < deadline, "the condition never became true"
        time.sleep(0.02)
    return value


def outcome(result: Any) -> Any:
    return result.get(timeout=TEST_TIMEOUT, interval=0.02)


class Worker:
    def __init__(self, app: Celery, home: Path, client: evermind.Client) -> None:
        self.app, self.home, self.client = app, home, client

    def send(self, task: str, argument: str) -> Any:
        result = self.app.send_task(task, [argument])
        # The transport does not write atomically, so the worker could read an empty message.
        for message in (self.home / "outbox").iterdir():
            message.rename(self.home / "queue" / message.name)
        return result

    def hold(self, name: str) -> Any:
        return self.send("hold", name)

    def runs(self, name: str) -> list[int]:
        return [int(path.suffix[1:]) for path in self.home.glob(f"{name}.*")]

    def finish(self, name: str) -> None:
        (self.home / f"{name}-done").touch()

    def lock(self, name: str) -> evermind.LockInfo:
        info = self.client.get(f"celery/{name}")
        assert info is not None
        return info


@pytest.fixture(scope="module")
def worker(
    evermind_cluster: DevCluster, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Worker]:
    home = tmp_path_factory.mktemp("celery")
    for name in ("outbox", "queue", "control", "results"):
        (home / name).mkdir()
    config = {
        "broker_url": "filesystem://",
        "broker_transport_options": {
            "data_folder_in": str(home / "queue"),
            "data_folder_out": str(home / "outbox"),
            "control_folder": str(home / "control"),
            "polling_interval": 0.02,
        },
        "result_backend": f"file://{home / 'results'}",
        "worker_enable_remote_control": False,
        "worker_lost_wait": 0.1,
    }
    (home / "celeryconfig.py").write_text("".join(f"{k} = {v!r}\n" for k, v in config.items()))
    env = {k: v for k, v in os.environ.items() if not k.startswith(("CELERY_", "EVERMIND_"))}
    env |= {**evermind_cluster.env, "PYTHONPATH": f"{HERE}{os.pathsep}{EXAMPLE}"}
    command = [sys.executable, "-m", "celery", "--app=celery_app", "worker", "--pool=prefork"]
    command += [f"--concurrency={CHILDREN}", "--without-heartbeat"]
    with (
        subprocess.Popen(
            command, cwd=home, env=env, stdin=subprocess.PIPE, start_new_session=True
        ) as process,
        Celery(set_as_current=False, **config) as app,
        evermind_cluster.client() as client,
    ):
        try:
            yield Worker(app, home, client)
        finally:
            os.killpg(process.pid, signal.SIGKILL)


def test_one_of_many_runs_and_the_others_are_skipped(worker: Worker) -> None:
    results = [worker.hold("many") for _ in range(10)]
    until(lambda: sum(result.ready() for result in results) == 9 and worker.runs("many"))
    (pid,) = worker.runs("many")
    worker.finish("many")
    assert sorted(outcome(result) or 0 for result in results) == [0] * 9 + [pid]
    assert outcome(worker.hold("many"))


def test_each_child_holds_its_own_lock(worker: Worker) -> None:
    names = [f"own{index}" for index in range(CHILDREN)]
    results = [worker.hold(name) for name in names]
    for name in names:
        (pid,) = until(lambda: worker.runs(name))  # noqa: B023
        assert str(worker.lock(name).owner).endswith(f":{pid}")
    for name in names:
        worker.finish(name)
    assert len({outcome(result) for result in results}) == CHILDREN


def test_the_lock_of_a_killed_child_expires(worker: Worker) -> None:
    result = worker.hold("killed")
    (pid,) = until(lambda: worker.runs("killed"))
    parent = worker.lock("parent")
    # Only a renewal in the child can make the remaining lease grow.
    left = (worker.lock("killed").expires_in for _ in itertools.count())
    grows = (after > before for before, after in itertools.pairwise(left))
    until(lambda: next(grows))

    os.kill(pid, signal.SIGKILL)
    with pytest.raises(WorkerLostError):
        outcome(result)
    until(lambda: worker.client.get("celery/killed") is None)
    worker.finish("killed")
    assert outcome(worker.hold("killed"))
    assert worker.lock("parent").fencing_token == parent.fencing_token


def test_the_example_runs_once_in_celery_and_cron(
    worker: Worker, evermind_cluster: DevCluster
) -> None:
    def task(customer: str) -> Any:
        return outcome(worker.send("reports.send_report", customer))

    def cron(customer: str) -> str:
        command = [sys.executable, str(EXAMPLE / "reports.py"), customer]
        env = {**os.environ, **evermind_cluster.env}
        return subprocess.check_output(command, env=env, text=True, timeout=TEST_TIMEOUT)

    assert cron("apex") == "sent the report to apex\n"
    assert task("apex") is None
    assert task("zenith") == "sent the report to zenith"
    assert cron("zenith") == "skipped\n"


def test_a_run_ends_the_reservation_of_a_tuple(evermind_client: evermind.Client) -> None:
    def sync(ids: list[int]) -> None:
        pass

    with Celery(set_as_current=False, broker="memory://") as app:
        options = {"lock_client": evermind_client, "lock_key": "{ids}", "shared": False}
        task = app.task(base=LockedTask, **options)(sync)
        for _ in range(2):
            task.apply([[1, 2]], task_id=task.delay((1, 2)).id, throw=True)


@pytest.mark.parametrize("decorator", ["lock", "skip_if_locked", "LockedTask"])
def test_an_annotation_may_exist_only_for_the_type_checker(
    evermind_client: evermind.Client, decorator: str
) -> None:
    def pay(account: int, amount: Decimal | None = None) -> int:
        return account

    with Celery(set_as_current=False, broker="memory://") as app:
        decorators: dict[str, Any] = {
            "lock": evermind_client.lock("{payments}"),
            "skip_if_locked": skip_if_locked(evermind_client, "{account}"),
            "LockedTask": app.task(base=LockedTask, lock_client=evermind_client, shared=False),
        }
        assert decorators[decorator](pay)(7) == 7


def test_a_freeze_is_neither_a_duplicate_nor_a_skip(
    evermind_client: evermind.Client, freeze: Callable[..., str]
) -> None:
    def sync() -> None:
        pytest.fail("ran under a freeze")

    with Celery(set_as_current=False, broker="memory://") as app:
        task = app.task(base=LockedTask, lock_client=evermind_client, shared=False)(sync)
        queued = task.delay()
        freeze(prefix=evermind_client._prefix)
        with pytest.raises(evermind.LockNotAcquired, match="the sale"):
            task.apply(task_id=queued.id, throw=True)
        with pytest.raises(evermind.LockNotAcquired, match="the sale"):
            task.delay()


@pytest.mark.parametrize(("lease", "wait"), [(None, 60), (600, 630)])
def test_a_repeated_task_outwaits_the_lease_of_a_dead_worker(
    evermind_client: evermind.Client, monkeypatch: pytest.MonkeyPatch, lease: int | None, wait: int
) -> None:
    def sync() -> None:
        pass

    evermind_client.acquire("held", lease=600)
    real, waits = evermind_client.lock, []

    def lock(key: str, **options: Any) -> evermind.Lock:
        if not options["wait"]:
            return real("held", **options)
        waits.append(options["wait"])
        return real(key, **options)

    monkeypatch.setattr(evermind_client, "lock", lock)
    with Celery(set_as_current=False, broker="memory://") as app:
        options = {"lock_client": evermind_client, "lock_lease": lease, "shared": False}
        app.task(base=LockedTask, **options)(sync).apply(retries=1, throw=True)
        decorated = skip_if_locked(evermind_client, "k", lease=lease)(sync)
        app.task(name="decorated", shared=False)(decorated).apply(retries=1, throw=True)
    assert waits == [wait, wait]
