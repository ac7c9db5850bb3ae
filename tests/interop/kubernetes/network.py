"""Stands in for the network plugin, kube-proxy and cluster DNS."""

import contextlib
import itertools
import random
import socket
import threading

from ..support.process import run
from .control_plane import ADDRESS


class Network:
    """A bridge with one network namespace for each pod, and a hosts file in `etc`."""

    def __init__(self, etc):
        self.hosts = etc / "hosts"
        self.numbers = itertools.count(2)
        self.backends = {}
        (etc / "host.conf").write_text("multi on\n")
        (etc / "nsswitch.conf").write_text("hosts: files\n")
        self.hosts.write_text("")
        # `ip netns` keeps its names here. The mount hides them from the rest of the machine.
        run("mount", "-t", "tmpfs", "tmpfs", "/run")
        run("ip", "link", "set", "lo", "up")
        run("ip", "link", "add", "pods", "address", "02:00:00:00:00:01", "type", "bridge")
        run("ip", "address", "add", f"{ADDRESS}/16", "dev", "pods")
        run("ip", "link", "set", "pods", "up")

    def attach(self):
        """Creates a network namespace with an IP address that was never used. Returns both."""
        number = next(self.numbers)
        name, address = f"pod{number}", f"10.77.{number // 256}.{number % 256}"
        run("ip", "netns", "add", name)
        run("ip", "link", "add", name, "master", "pods", "up", "type", "veth", "peer", "eth0", "netns", name)
        inside = f"link set lo up\nlink set eth0 up\naddress add {address}/16 dev eth0\nroute add default via {ADDRESS}\n"
        run("ip", "-n", name, "-batch", "-", input=inside)
        return name, address

    def detach(self, name):
        """Deletes a namespace. Packets to its address are dropped from now on."""
        run("ip", "link", "delete", name)
        run("ip", "netns", "delete", name)

    def publish(self, services, slices):
        """Updates DNS and the proxies from the Services and their EndpointSlices."""
        lines = ["127.0.0.1 localhost"]
        for service in services:
            name, address = service["metadata"]["name"], service["spec"]["clusterIP"]
            domain = f"{name}.{service['metadata']['namespace']}.svc"
            own = [s for s in slices if s["metadata"]["labels"]["kubernetes.io/service-name"] == name]
            ready = [e for s in own for e in s.get("endpoints") or [] if e["conditions"]["ready"]]
            if address == "None":
                for endpoint in ready:
                    host = f"{endpoint['hostname']}.{domain}"
                    lines.append(f"{endpoint['addresses'][0]} {host} {host}.cluster.local {domain}")
                continue
            lines.append(f"{address} {domain} {domain}.cluster.local")
            if address not in self.backends:
                run("ip", "address", "add", f"{address}/32", "dev", "pods")
                listener = socket.create_server((address, service["spec"]["ports"][0]["port"]))
                threading.Thread(target=self._accept, args=(listener, address), daemon=True).start()
            # The ports of an EndpointSlice have no fixed order.
            name = service["spec"]["ports"][0].get("name")
            targets = [port["port"] for one in own for port in one["ports"] or [] if port["name"] == name]
            self.backends[address] = [(e["addresses"][0], targets[0]) for e in ready]
        new = self.hosts.with_name("hosts.new")
        new.write_text("\n".join(lines) + "\n")
        new.replace(self.hosts)

    def _accept(self, listener, address):
        while True:
            client, _ = listener.accept()
            threading.Thread(target=self._forward, args=(client, address), daemon=True).start()

    def _forward(self, client, address):
        with client, contextlib.suppress(OSError, IndexError):
            with socket.create_connection(random.choice(self.backends[address])) as server:
                threading.Thread(target=copy, args=(client, server), daemon=True).start()
                copy(server, client)


def copy(source, target):
    with contextlib.suppress(OSError):
        while data := source.recv(65536):
            target.sendall(data)
        target.shutdown(socket.SHUT_WR)
