"""The DNS server of the suite's namespaces."""

import socket
import struct
import threading

from ..support.process import run, temporary_directory

HEADER_BYTES = 12
TYPE_A = 1
# A response with authority, from a server that offers recursion.
FLAGS = 0x8580
# A record for the name of the question: type A, class IN, no caching, and 127.0.0.1.
LOOPBACK = struct.pack("!HHHIH4B", 0xC000 | HEADER_BYTES, TYPE_A, 1, 0, 4, 127, 0, 0, 1)
SETTINGS = {"resolv.conf": "nameserver 127.0.0.1\n", "nsswitch.conf": "hosts: files dns\n"}


class NameServer:
    """Resolves every name to 127.0.0.1, but leaves the queries for the names in `failed` unanswered."""

    def __init__(self, stack):
        self.failed = set()
        self._socket = socket.socket(type=socket.SOCK_DGRAM)
        self._socket.bind(("127.0.0.1", 53))
        directory = temporary_directory(stack, "dns")
        for name, content in SETTINGS.items():
            (directory / name).write_text(content)
            run("mount", "--bind", directory / name, f"/etc/{name}")
        threading.Thread(target=self._serve, daemon=True).start()

    def _serve(self):
        while True:
            query, client = self._socket.recvfrom(512)
            labels, at = [], HEADER_BYTES
            while length := query[at]:
                labels.append(query[at + 1 : at + 1 + length].decode())
                at += 1 + length
            if ".".join(labels) not in self.failed:
                answers = int(struct.unpack_from("!H", query, at + 1)[0] == TYPE_A)
                header = query[:2] + struct.pack("!5H", FLAGS, 1, answers, 0, 0)
                self._socket.sendto(header + query[HEADER_BYTES : at + 5] + LOOPBACK * answers, client)
