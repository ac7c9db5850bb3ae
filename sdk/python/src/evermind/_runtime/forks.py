"""The state that the child of a fork inherits, but must not use."""

import _socket
import contextlib
import os

# By descriptor: the socket, the process that has opened it, and its inode.
_sockets: dict[int, tuple[_socket.socket, int, int]] = {}
_inherited: list[object] = []


def track(sock: _socket.socket) -> None:
    """Record a new connection."""
    if hasattr(os, "fork"):
        _sockets[sock.fileno()] = sock, os.getpid(), os.fstat(sock.fileno()).st_ino


def disown(*state: object) -> None:
    """Drop a child's copies of the connections, or a node would not notice the parent's exit.

    `state` is never collected, because finalizers would run the clean-up of the parent's calls.
    """
    _inherited.extend(state)
    for descriptor, (sock, pid, inode) in _sockets.copy().items():
        if pid != os.getpid() and sock.fileno() == descriptor:
            _inherited.append(_sockets.pop(descriptor, None))
            # A daemon may have closed the descriptor, and reused its number.
            with contextlib.suppress(OSError):
                if os.fstat(descriptor).st_ino == inode:
                    with open(os.devnull, "rb") as null:
                        os.dup2(null.fileno(), descriptor, inheritable=False)


# For a child that never calls the client. Each call checks the process id without this hook.
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=disown)
