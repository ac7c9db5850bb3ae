"""A RESP client that keeps the type of every reply, which libraries hide."""

import socket
from typing import NamedTuple

from ..support.process import TIMEOUT_S


class Reply(NamedTuple):
    # The first byte, such as "+" or "%".
    type: str
    # A list for an aggregate, an integer for ":", None for a null of RESP2, and otherwise bytes.
    value: object

    def __repr__(self):
        return f"{self.type}{self.value!r}"

    @property
    def is_error(self):
        return self.type == "-"

    def fields(self):
        """Returns a map, or an array of names and values, as a dictionary."""
        return {name.value.decode(): value for name, value in zip(self.value[::2], self.value[1::2])}


def to_bytes(word):
    return word if isinstance(word, bytes) else str(word).encode()


def encode(words):
    return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%b\r\n" % (len(word), word) for word in map(to_bytes, words))


class Connection:
    def __init__(self, address, password=None):
        self._socket = socket.create_connection(address, TIMEOUT_S)
        self._input = self._socket.makefile("rb")
        if password:
            reply = self.call("AUTH", password)
            assert not reply.is_error, reply

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self._input.close()
        self._socket.close()

    def call(self, *words):
        self.send(encode(words))
        return self.read()

    def send(self, data):
        self._socket.sendall(data)

    def read(self):
        line = self._input.readline()
        if not line:
            raise ConnectionError("the server closed the connection")
        assert line.endswith(b"\r\n"), line
        kind = chr(line[0])
        text = line[1:-2]
        if kind in "+-_#,(":
            return Reply(kind, text)
        number = int(text)
        if kind == ":":
            return Reply(kind, number)
        if number == -1:
            return Reply(kind, None)
        if kind in "$=":
            data = self._input.read(number)
            assert self._input.read(2) == b"\r\n", data
            return Reply(kind, data)
        assert kind in "*%>~", line
        return Reply(kind, [self.read() for _ in range(number * 2 if kind == "%" else number)])
