"""Redisson as a holder."""

import re
import signal
import time
from pathlib import Path

from ..interruptions.clients import REDISSON_VERSION
from ..redis.libraries_programs import maven
from ..support.holders import Holder
from ..support.http_calls import call
from ..support.process import run, start


def build_redisson(directory):
    """Returns the command of the holder."""
    *java, classpath, _ = maven("redisson", REDISSON_VERSION)
    run("javac", "-proc:none", "-cp", classpath, "-d", directory, Path(__file__).with_name("RedissonHolder.java"))
    return [*java, f"{directory}:{classpath}", "RedissonHolder"]


def write_trust_store(ca_file):
    """Converts a PEM file for Java, and returns the new path. Redisson reads it for each connection."""
    new = ca_file.with_suffix(".p12.new")
    for alias, pem in enumerate(re.findall(r"-----BEGIN.*?END CERTIFICATE-----", ca_file.read_text(), re.DOTALL)):
        run("keytool", "-importcert", "-noprompt", "-alias", alias, "-keystore", new, "-storepass", "changeit", input=pem)
    return new.rename(ca_file.with_suffix(".p12"))


class Redisson:
    """Uses several hosts as Sentinels, and one host as a single server."""

    def __init__(self, stack, command, environment, hosts, deployment):
        self._stack = stack
        self._command = command
        self._environment = environment
        self._addresses = ",".join(f"rediss://{host}:7800" for host in hosts)
        self._deployment = deployment
        self.pid = None

    def hold_each_kind(self, key):
        deployment = self._deployment
        trust_store = write_trust_store(Path(self._environment["EVERMIND_CA_FILE"]))
        command = [*self._command, key, trust_store, self._addresses]
        process = start(self._stack, command, signal.SIGKILL, env=self._environment)
        self.pid = process.pid

        def follow(holder):
            # An RLock has no fencing token, and does not signal a loss.
            if process.stdout.readline():
                _, lock = call(f"{deployment.urls[0]}/v1/locks/{key}", deployment.api_key, tls=deployment.tls)
                holder.token = lock["fencingToken"]
                holder.granted_at = time.monotonic()
            return f"Redisson exited with {process.wait()}"

        return [Holder(key, follow)]
