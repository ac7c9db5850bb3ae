"""Watches what an operator watches: the alerts, the logs and the use of resources."""

import os
import re
import shutil
import signal
from contextlib import suppress
from pathlib import Path
from statistics import median, quantiles

from ..support.http_calls import call
from ..support.process import ROOT, run, start, until

INTERVAL_S = 5
# These two are the limits of tests/e2e/load/soak.rs.
DISK_MIB_MAX = 256
MEMORY_GROWTH_MAX = 1.05
# Idle connections come and go.
FILES_GROWTH_MAX = 10


class Monitor:
    """Runs the Prometheus of docs/operate/monitoring.md, and samples the nodes and the holders."""

    def __init__(self, stack, deployment, clients, record):
        self._deployment = deployment
        self._clients = clients
        self._record = record
        self._firing = set()
        self._address = f"{deployment.subnet}11:9090"
        directory = deployment.directory
        deployment.save_from_manual("docs/operate/monitoring.md", "prometheus.yml")
        shutil.copy(ROOT / "deploy/helm/evermind/alerts.yaml", directory)
        command = ["prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=metrics"]
        log = stack.enter_context(open(directory / "prometheus.txt", "ab"))
        start(stack, [*command, f"--web.listen-address={self._address}"], signal.SIGTERM, cwd=directory, stderr=log)
        self.await_scrapes()
        _, rules = call(f"http://{self._address}/api/v1/rules", "")
        assert rules["data"]["groups"], "Prometheus has no rules"

    def start(self):
        self._record.repeat(INTERVAL_S, self._sample)
        self._record.repeat(INTERVAL_S, self._check_alerts)

    def await_scrapes(self):
        """The absence of alerts means nothing unless Prometheus reaches every node."""
        query = ["promtool", "query", "instant", f"http://{self._address}", "sum(up) == 3"]
        until("Prometheus scrapes every node", lambda: "=>" in run(*query, check=False).stdout, interval_s=2)

    def check_logs(self):
        for log in self._deployment.directory.glob("*.log"):
            for line in re.findall(r".*\b(?:ERROR|panicked)\b.*", log.read_text()):
                self._record.fail(f"{log.name}: {line}")

    def check_growth(self, survivor, since_s):
        """Compares two windows in the second half of the time since `since_s`. The first half fills the caches."""
        samples = self._record.read("resources")
        length_s = self._record.now_s() - since_s

        def windows(name, field):
            rows = [row for row in samples if row["name"] == name]
            for first, last in [(0.5, 0.65), (0.85, 1)]:
                yield [row[field] for row in rows if first <= (row["at_s"] - since_s) / length_s <= last]

        for name in [survivor, *self._clients]:
            memory_mib = list(map(median, windows(name, "memory_mib")))
            # A leader has twice the connections of a follower. A leak raises the first decile too.
            files = [quantiles(window, n=10)[0] for window in windows(name, "files")]
            text = "{}: {:.1f} to {:.1f} MiB, {:.0f} to {:.0f} open files".format(name, *memory_mib, *files)
            print(text)
            # In the other clients, a tracing garbage collector decides when the heap grows.
            frees_at_once = name.startswith((survivor, "rust", "lock-run", "python"))
            leaks_memory = frees_at_once and memory_mib[1] > memory_mib[0] * MEMORY_GROWTH_MAX
            if leaks_memory or files[1] > files[0] + FILES_GROWTH_MAX:
                self._record.fail(f"growth of {text}")
        disk_mib = max(row.get("disk_mib", 0) for row in samples)
        snapshots = (self._deployment.directory / f"{survivor}.log").read_text().count("committed a snapshot")
        print(f"a data directory took at most {disk_mib:.0f} MiB, with {snapshots} snapshots")
        if snapshots < 2:
            self._record.fail("the load was too light to show that the log is compacted")
        if disk_mib > DISK_MIB_MAX:
            self._record.fail(f"a data directory took {disk_mib:.0f} MiB")

    def _sample(self):
        for name, process in (self._deployment.processes | self._clients).items():
            # A node may be down, or may delete a file meanwhile.
            with suppress(FileNotFoundError, ProcessLookupError):
                # Only anonymous memory counts. The kernel reclaims the pages of files, which would hide a leak.
                resident, shared = map(int, Path(f"/proc/{process.pid}/statm").read_text().split()[1:3])
                pages = resident - shared
                sample = {"memory_mib": pages * os.sysconf("SC_PAGE_SIZE") / 2**20}
                sample["files"] = len(os.listdir(f"/proc/{process.pid}/fd"))
                if name not in self._clients:
                    files = self._deployment.data_dir(name).rglob("*")
                    sample["disk_mib"] = sum(file.stat().st_blocks for file in files) * 512 / 2**20
                if pages:
                    self._record.add("resources", name=name, pid=process.pid, **sample)

    def _check_alerts(self):
        _, response = call(f"http://{self._address}/api/v1/alerts", "")
        firing = {str(alert["labels"]) for alert in response["data"]["alerts"] if alert["state"] == "firing"}
        for alert in firing - self._firing:
            self._record.fail(f"alert: {alert}")
        self._firing = firing
