"""A TCP relay that acts as a slow link. Unlike netem, it needs no module of the kernel."""

import queue
import socket
import threading
import time
from contextlib import suppress

from ..support.holders import sleep_until


def spawn(function, *arguments):
    threading.Thread(target=function, args=arguments, daemon=True).start()


class Relay:
    """Forwards TLS connections from its own `url`, which has the name `host`, to a server on this machine."""

    def __init__(self, stack, target_url, host):
        self.is_open = True
        self.round_trip_s = 0
        # Applies only after the handshake, as at a server that is slow.
        self.response_delay_s = 0
        self._target = ("127.0.0.1", int(target_url.rpartition(":")[2]))
        self._listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        self._connections = []
        self.url = f"https://{host}:{self._listener.getsockname()[1]}"
        # Closing alone does not wake `accept`.
        stack.callback(self._listener.shutdown, socket.SHUT_RDWR)
        spawn(self._accept)

    def close_connections(self):
        """Closes the open connections, and discards the data in flight."""
        for near in self._connections:
            with suppress(OSError):
                near.shutdown(socket.SHUT_RDWR)

    def _accept(self):
        with suppress(OSError):
            while True:
                spawn(self._serve, self._listener.accept()[0])

    def _serve(self, near):
        with suppress(OSError), near:
            if not self.is_open:
                return
            self._connections.append(near)
            # The kernel has completed the TCP handshake at once, so its round trip is spent here.
            time.sleep(self.round_trip_s)
            with socket.create_connection(self._target) as far:
                self._forward(near, far)

    def _forward(self, near, far):
        # In TLS 1.3, the client's reply to the server's first data ends the handshake.
        has_server_spoken = is_established = False

        def request_delay_s():
            nonlocal is_established
            is_established = has_server_spoken
            return self.round_trip_s / 2

        def response_delay_s():
            nonlocal has_server_spoken
            has_server_spoken = True
            return self.round_trip_s / 2 + self.response_delay_s * is_established

        spawn(copy, near, far, request_delay_s)
        copy(far, near, response_delay_s)


def copy(source, sink, delay_s):
    """Passes on the data of `source`, and then its end, each after `delay_s()`."""
    in_flight = queue.SimpleQueue()

    def receive():
        with suppress(OSError):
            while data := source.recv(65_536):
                in_flight.put((time.monotonic() + delay_s(), data))
        in_flight.put((time.monotonic() + delay_s(), b""))

    spawn(receive)
    with suppress(OSError):
        sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while True:
            due, data = in_flight.get()
            sleep_until(due)
            if not data:
                break
            sink.sendall(data)
    with suppress(OSError):
        sink.shutdown(socket.SHUT_RDWR)
