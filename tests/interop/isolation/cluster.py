"""The cluster under attack, as its operator sees it."""

import re
from http.client import HTTPException
from pathlib import Path
from urllib.parse import urlsplit

from ..redis.servers import redis_address
from ..support.cluster import Cluster
from ..support.http_calls import call
from ..support.process import until
from .mix import CONNECTIONS_MAX
from .victim import PREFIX


class Target(Cluster):
    def __init__(self, stack, workers):
        super().__init__(stack, workers=str(workers))
        # `evermind dev` has no such options.
        self._logs = [Path(self._options["stderr"].name)]
        for node in self.nodes:
            self._logs.append(Path(f"{node['dataDir']}.audit"))
            node["command"] += ["--max-connections", str(CONNECTIONS_MAX), "--audit-log", str(self._logs[-1])]
            self.restart(node)
        log = self._logs[0].read_text()
        for name, value in [("worker_threads", workers), ("connections_max", CONNECTIONS_MAX)]:
            # An indented line is quoted from the log of a stopped node.
            logged = re.findall(rf"(?m)^\S.* {name}\W+(\d+)", log)
            assert logged == [str(value)] * len(self.nodes), f"the nodes logged {name} {logged}"
        self.addresses = [
            {"http": (url.hostname, url.port), "redis": redis_address(node)}
            for node, url in zip(self.nodes, map(urlsplit, self.urls))
        ]

    def create_licence(self, tenant):
        return self._ask("/admin/licences", {"name": tenant, "identity": tenant})

    def create_key(self, licence, *permissions, **terms):
        return self._ask(f"/admin/licences/{licence['id']}/keys", {"permissions": permissions, **terms})["apiKey"]

    def log_bytes(self):
        """Returns the size of the logs and the audit files of all nodes."""
        return sum(path.stat().st_size for path in self._logs)

    def term(self):
        """Returns the highest term. Fails if a node has stopped."""
        return max(self._ask("/admin/cluster", node=node)["term"] for node in range(len(self.nodes)))

    def victim_keys(self):
        return {lock["key"] for lock in self._ask(f"/admin/locks/victim?limit=1000&prefix={PREFIX}")["locks"]}

    def _ask(self, path, body=None, node=0):
        def attempt():
            try:
                status, response = call(self.urls[node] + path, self.admin_token, body)
            except (OSError, HTTPException):
                return None
            assert status in (200, 201, 429, 503, 504), f"{path} got {response}"
            return status < 300 and response

        return until(f"{self.urls[node]} serves {path}", attempt, interval_s=0.2)
