"""A cluster that is set up as in docs/operate/deploy.md."""

import os
import random
import secrets
import shutil
import signal
import ssl
from contextlib import ExitStack
from http.client import HTTPException

from ..docs.page import read
from ..docs.reader import REHEARSAL_SUBNET
from ..support.cluster import clean_environment
from ..support.http_calls import call
from ..support.process import BINARY, TIMEOUT_S, run, start, until

SETTINGS = """
metrics-token = "{token}"
worker-threads = 4
backup-every = "10m"
backup-keep = 2
"""


def random_subnet():
    """Returns the first three parts of a loopback address, such as `127.64.0.`."""
    return f"127.{random.randrange(64, 255)}.{random.randrange(256)}."


def replace_file(path, text):
    """Replaces a file atomically, as a configuration manager does."""
    path.with_suffix(".new").write_text(text)
    path.with_suffix(".new").rename(path)


class Deployment:
    """Three nodes on loopback addresses of their own. They end with `stack`."""

    def __init__(self, stack, directory):
        # With a stack of their own, nodes that were restarted still outlive their clients.
        self._stack = stack.enter_context(ExitStack())
        self.directory = directory
        self.subnet = random_subnet()
        self.hosts = [f"{self.subnet}{number}" for number in (2, 3, 4)]
        self.processes = {}
        self.ca_file = directory / "ca.crt"
        self.key_file = directory / "api.key"
        self._binary = os.path.abspath(shutil.which(BINARY) or BINARY)
        self._environment = clean_environment(directory)
        self.command("init", *self.hosts)
        token = secrets.token_hex(32)
        (directory / "metrics-token").write_text(token)
        with open(directory / "node.toml", "a") as config:
            config.write(SETTINGS.format(token=token))
        for host in self.hosts:
            self.start(host)
        self.command("cluster", "bootstrap")
        self.await_health()
        self.publish_ca()
        self.publish_new_key()

    @property
    def urls(self):
        return [f"https://{host}:7600" for host in self.hosts]

    @property
    def api_key(self):
        return self.key_file.read_text().strip()

    @property
    def tls(self):
        return ssl.create_default_context(cafile=self.ca_file)

    def command(self, *arguments):
        """Runs a command in the operator's context, and returns its stdout."""
        done = run(self._binary, *arguments, env=self._environment, cwd=self.directory)
        with open(self.directory / "commands.txt", "a") as transcript:
            print("$ evermind", *arguments, f"\n{done.stderr}{done.stdout}", file=transcript)
        return done.stdout

    def save_from_manual(self, page, name, subnet=None):
        """Saves the file `name` of a page, with addresses in `subnet` or else those of this deployment."""
        block = next(block for block in read(page).blocks if block.markers.get("save") == name)
        (self.directory / name).write_text(block.text.replace(REHEARSAL_SUBNET, subnet or self.subnet))

    def data_dir(self, host):
        return self.directory / f"data-{host}"

    def start(self, host):
        command = [self._binary, "serve", "--config", "node.toml", "--name", host]
        command += ["--data-dir", self.data_dir(host), "--backup-dir", f"backups-{host}"]
        command += ["--redis-listen", f"{host}:7800"]
        (self.directory / f"backups-{host}").mkdir(exist_ok=True)
        with open(self.directory / f"{host}.log", "ab") as log:
            options = {"env": self._environment, "cwd": self.directory, "stderr": log}
            self.processes[host] = start(self._stack, command, signal.SIGKILL, **options)

    def stop(self, host, stop_signal):
        process = self.processes[host]
        process.send_signal(stop_signal)
        code = process.wait(TIMEOUT_S)
        assert code == (0 if stop_signal == signal.SIGTERM else -stop_signal), f"{host} exited with {code}"

    def await_health(self):
        self.command("cluster", "wait")

    def publish_ca(self):
        replace_file(self.ca_file, self.command("context", "ca"))

    def publish_new_key(self):
        replace_file(self.key_file, self.command("keys", "create"))

    def leader(self):
        """Waits until there is a leader, and returns its host."""
        return until("there is a leader", lambda: next(filter(self._is_leader, self.hosts), None))

    def _is_leader(self, host):
        try:
            _, status = call(f"https://{host}:7600/v1/cluster", self.api_key, tls=self.tls)
        except (OSError, HTTPException):
            return False
        return status.get("role") == "leader"
