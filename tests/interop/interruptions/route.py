"""Ports that lead to a server, and that the kernel can cut without affecting the server's other clients."""

import itertools
from contextlib import contextmanager

from ..support.process import run

# In the input hook, the sender does not learn of a dropped packet.
DROP = "drop"
REFUSE = "ct direction original reject with tcp reset"

# The suite has its own network namespace, so these ports are free.
_ports = itertools.count(2100)


class Route:
    """Has one URL for each of `urls`."""

    def __init__(self, urls):
        self.urls = []
        self._ports = []
        rules = ""
        for url in urls:
            host, _, target = url.rpartition(":")
            port = str(next(_ports))
            self.urls.append(f"{host}:{port}")
            self._ports.append(port)
            rules += f"tcp dport {port} redirect to :{target};"
        self._table = f"ip route{self._ports[0]}"
        run("nft", f"table ip routes {{ chain output {{ type nat hook output priority 0; {rules} }}; }}")

    @contextmanager
    def cut(self, action):
        """Applies `DROP` or `REFUSE` to new and existing connections during the block."""
        rule = f"meta l4proto tcp ct original proto-dst {{ {','.join(self._ports)} }} {action}"
        run("nft", f"table {self._table} {{ chain input {{ type filter hook input priority 0; {rule}; }}; }}")
        try:
            yield
        finally:
            run("nft", f"delete table {self._table}")
