"""A cluster with the chat, the notifier and the Alertmanager of the guide to messages."""

import json
import shlex
import shutil
import signal
import subprocess
from contextlib import ExitStack, suppress
from pathlib import Path
from urllib.parse import urlencode

from ..support.cluster import Cluster
from ..support.http_calls import call
from ..support.process import (
    BINARY,
    ROOT,
    free_port,
    log_directory,
    run,
    start,
    until,
)
from .chat import GUIDE, Chat
from .page import read


class Team:
    def __init__(self, stack: ExitStack) -> None:
        self._stack = stack
        self.directory = log_directory(stack, "notifications")
        self.cluster = Cluster(stack)
        self.chat = Chat(stack)
        self._log = stack.enter_context((self.directory / "stderr.log").open("ab"))
        (self.directory / "evermind").symlink_to(Path(shutil.which(BINARY)).resolve())
        self._environment = self.cluster.environment | {
            "EVERMIND": str(ROOT),
            "EVERMIND_ADMIN_TOKEN": self.cluster.admin_token,
            "PATH": f"{self.directory}:{self.cluster.environment['PATH']}",
        }
        self._prometheus = ""

    def run(self, line: str, *words: str, code: int = 0) -> str:
        """Runs `evermind` with the words of `line`, and then `words`. Returns its stdout."""
        command = [BINARY, *shlex.split(line), *words]
        done = run(*command, check=False, env=self._environment, cwd=self.directory)
        assert done.returncode == code, done
        return done.stdout

    def start(self, line: str, *words: str) -> subprocess.Popen:
        """Works like `run`, in the background."""
        return self._start(BINARY, *shlex.split(line), *words)

    def _start(self, *command: str, **variables: str) -> subprocess.Popen:
        options = {"cwd": self.directory, "stderr": self._log}
        environment = self._environment | variables
        return start(self._stack, command, signal.SIGKILL, env=environment, **options)

    def await_waiters(self, key: str, count: int = 1, waited_s: int = 0) -> None:
        def are_there() -> bool:
            waiters = json.loads(self.run("lock waiters --json --", key))["waiters"]
            return sum(one["waited"] >= 1000 * waited_s for one in waiters) == count

        until(f"{count} wait for {key}", are_there, interval_s=0.5)

    def start_notifier(self, **variables: str) -> subprocess.Popen:
        """Installs the notifier as the guide does, and starts it with a read-only key."""
        (install,) = (b for b in read(GUIDE).blocks if b.text.startswith("cp "))
        run("bash", "-ec", install.text, env=self._environment, cwd=self.directory)
        return self._start(
            "python3",
            "notifier.py",
            EVERMIND_API_KEY=self.run("keys create --allow read").strip(),
            EVERMIND_ADMIN_TOKEN="",
            WEBHOOK_URL=self.chat.url,
            **variables,
        )

    def start_alertmanager(self) -> None:
        """Monitors `cron/`, with the shipped alerts and the configuration of the guide."""
        for node in self.cluster.nodes:
            node["command"] += ["--monitor-jobs", "default:cron/"]
            self.cluster.restart(node)
        alertmanager, prometheus = (f"127.0.0.1:{free_port()}" for _ in range(2))
        targets = [url.removeprefix("http://") for url in self.cluster.urls]
        guide = read(GUIDE)
        scraping = read("docs/operate/monitoring.md").saved("prometheus.yml")
        files = {
            "webhook-url": self.chat.url,
            "alerts.yaml": (ROOT / "deploy/observe/alerts.yaml").read_text(),
            "notices.yaml": guide.saved("notices.yaml"),
            "alertmanager.yml": guide.saved("alertmanager.yml").replace(
                "/etc/prometheus", str(self.directory)
            ),
            # The manual's intervals, for nodes without TLS.
            "prometheus.yml": scraping.partition("    scheme:")[0]
            + f"    static_configs: [{{targets: {targets}}}]\n"
            + guide.saved("alerting.yml").replace("127.0.0.1:9093", alertmanager),
        }
        for name, text in files.items():
            (self.directory / name).write_text(text)
        self._start(
            "prometheus-alertmanager",
            "--config.file=alertmanager.yml",
            "--storage.path=alertmanager",
            "--cluster.listen-address=",
            f"--web.listen-address={alertmanager}",
        )
        self._start(
            "prometheus",
            "--config.file=prometheus.yml",
            "--storage.tsdb.path=metrics",
            f"--web.listen-address={prometheus}",
        )
        self._prometheus = f"http://{prometheus}"
        self.await_series(
            "count(evermind_grants_total) == 3 and count(evermind:freezes)"
        )

    def await_series(self, query: str) -> None:
        def exists() -> bool:
            with suppress(OSError, ValueError):
                url = f"{self._prometheus}/api/v1/query?{urlencode({'query': query})}"
                return bool(call(url, "")[1]["data"]["result"])
            return False

        until(f"Prometheus has {query}", exists, interval_s=1)
