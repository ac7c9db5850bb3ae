"""Background load through the Service, which checks what the cluster grants."""

import http.client
import json
import socket
import ssl
import threading
import time
import uuid

CLIENTS = 64
LOCKS = 32
# As in the client libraries: docs/reference/clients.md.
RETRY_FOR_S = 30


class Clients:
    """64 clients that take turns on 32 locks, for as long as a `with` block runs.

    Leaving the block fails if an operation failed, a lock had two holders, or a token went down.
    """

    def __init__(self, address, host, ca, api_key):
        self.address, self.host, self.api_key = address, host, api_key
        self.tls = ssl.create_default_context(cadata=ca)
        self.holders, self.tokens, self.failures = {}, {}, []
        self.cycles = self.retries = 0

    def __enter__(self):
        self.is_running, self.cycles_before = True, self.cycles
        self.threads = [threading.Thread(target=self._work, args=(n,), daemon=True) for n in range(CLIENTS)]
        for thread in self.threads:
            thread.start()

    def __exit__(self, error, *_):
        self.is_running = False
        if error is None:
            for thread in self.threads:
                thread.join()
            assert not self.failures, self.failures[:5]
            assert self.cycles > self.cycles_before, "the clients did nothing"

    def connect(self):
        """Returns a connection to the Service, which verifies the Service's name."""
        connection = http.client.HTTPConnection(self.host, 7600)
        stream = socket.create_connection((self.address, 7600), timeout=15)
        connection.sock = self.tls.wrap_socket(stream, server_hostname=self.host)
        connection.auto_open = False
        return connection

    def post(self, connection, path, body):
        """Sends one request, and returns the status and the body."""
        headers = {"Authorization": f"Bearer {self.api_key}", "Content-Type": "application/json"}
        connection.request("POST", path, json.dumps(body), {**headers, "Idempotency-Key": f"{path}{body['uuid']}"})
        response = connection.getresponse()
        return response.status, json.load(response)

    def _work(self, number):
        key, connection = f"lock-{number % LOCKS}", None

        def call(path, body):
            nonlocal connection
            deadline = time.monotonic() + RETRY_FOR_S
            while True:
                try:
                    connection = connection or self.connect()
                    status, response = self.post(connection, path, body)
                except (OSError, http.client.HTTPException) as error:
                    status, response = None, error
                if status == 200:
                    return response
                assert status in (None, 503, 504) and time.monotonic() < deadline, f"{path}: {status} {response}"
                connection = None
                self.retries += 1
                time.sleep(0.2)

        try:
            while self.is_running:
                lock = {"key": key, "uuid": uuid.uuid4().hex}
                token = call("/lock/acquire", {**lock, "lease": 60_000, "retryAttempts": 100})["fencingToken"]
                assert self.holders.setdefault(key, number) == number, f"{key} has two holders"
                assert token > self.tokens.get(key, 0), f"the token of {key} went down"
                self.tokens[key] = token
                time.sleep(0.5)
                del self.holders[key]
                call("/lock/release", lock)
                self.cycles += 1
        except Exception as failure:
            self.failures.append(repr(failure))
