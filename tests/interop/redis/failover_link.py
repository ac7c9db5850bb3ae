"""A network link that can be cut or slowed, without root."""

import os
import select
import socket
import struct
import threading
import time
from contextlib import suppress
from pathlib import Path

NETLINK_SOCK_DIAG = 4
SOCK_DIAG_BY_FAMILY = 20
NLM_F_REQUEST = 1
# The field `idiag_inode` in a response, behind the netlink header.
INODE_OFFSET = 84


class Link:
    """Forwards the connections to its `address` to `target`. A cut drops data silently, as a network does."""

    def __init__(self, stack, target, address=("127.0.0.1", 0)):
        self._target = target
        self._listener = stack.enter_context(socket.create_server(address))
        self._is_cut = False
        self._cut_pid = None
        self._delay_s = 0
        self.address = self._listener.getsockname()
        # Closing alone does not wake `accept`.
        stack.callback(self._listener.shutdown, socket.SHUT_RDWR)
        threading.Thread(target=self._accept, daemon=True).start()

    def cut(self):
        self._is_cut = True

    def cut_from(self, pid):
        """Cuts only the connections that the process `pid` has opened, or opens later."""
        self._cut_pid = pid

    def delay_connections(self, delay_s):
        """Delays each new connection. Those that are open stay fast."""
        self._delay_s = delay_s

    def _accept(self):
        with suppress(OSError):
            while True:
                near, _ = self._listener.accept()
                threading.Thread(target=self._forward, args=[near], daemon=True).start()

    def _forward(self, near):
        time.sleep(self._delay_s)
        with suppress(OSError), near, socket.create_connection(self._target) as far:
            for side in near, far:
                side.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            origin = socket_name(near.getpeername(), self.address)
            while True:
                readable, _, _ = select.select([near, far], [], [])
                for side in readable:
                    data = side.recv(65_536)
                    if not data:
                        return
                    if not self._is_cut and not (self._cut_pid and may_own(self._cut_pid, origin)):
                        (far if side is near else near).sendall(data)


def socket_name(local, remote):
    """Returns the name that /proc/PID/fd has for a TCP socket; `None` if it is closed.

    It follows sock_diag(7). On a busy machine, reading /proc/net/tcp takes longer than a node waits for a peer.
    """
    hosts = (socket.inet_aton(host) for host, _ in (local, remote))
    identity = struct.pack("!HH16s16s4xq", local[1], remote[1], *hosts, -1)
    request = struct.pack("=BBxxi", socket.AF_INET, socket.IPPROTO_TCP, -1) + identity
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_SOCK_DIAG) as kernel:
        kernel.send(struct.pack("=IHH8x", 16 + len(request), SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST) + request)
        response = kernel.recv(4096)
    if struct.unpack_from("=H", response, 4)[0] != SOCK_DIAG_BY_FAMILY:
        return None
    (inode,) = struct.unpack_from("=I", response, INODE_OFFSET)
    return f"socket:[{inode}]" if inode else None


def may_own(pid, name):
    """Returns whether a process has the socket `name` open, or the socket is unknown."""
    names = {None}
    with suppress(OSError):
        for descriptor in Path(f"/proc/{pid}/fd").iterdir():
            with suppress(OSError):
                names.add(os.readlink(descriptor))
    return name in names
