"""Real proxies with default settings. Each has one port for each node."""

import json
import signal
import socket

from ..support.process import TIMEOUT_S, free_port, start, until


def nginx(directory, routes, settings=""):
    kinds = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    paths = "".join(f"{kind}_temp_path {directory}/{kind};" for kind in kinds)
    servers = "".join(
        f"server {{ listen 127.0.0.1:{port}; location / {{ proxy_pass {url}; }} }}" for port, url in routes.items()
    )
    process = f"daemon off; pid {directory}/pid; events {{}}"
    (directory / "config").write_text(f"{process} http {{ access_log off; {paths} {settings} {servers} }}")
    return ["nginx", "-e", "stderr", "-c", directory / "config"]


def buffering_nginx(directory, routes):
    return nginx(directory, routes, "proxy_ignore_headers X-Accel-Buffering;")


def haproxy(directory, routes):
    # HAProxy has no default timeouts. These are from Debian's configuration file.
    lines = ["global", "maxconn 1000", "defaults", "mode http"]
    lines += ["timeout connect 5s", "timeout client 50s", "timeout server 50s"]
    for port, url in routes.items():
        lines += [f"listen node{port}", f"bind 127.0.0.1:{port}", f"server node {url.removeprefix('http://')}"]
    (directory / "config").write_text("\n".join(lines) + "\n")
    return ["haproxy", "-db", "-f", directory / "config"]


def traefik(directory, routes):
    names = {f"node{port}": url for port, url in routes.items()}
    routers = {name: {"entryPoints": [name], "rule": "PathPrefix(`/`)", "service": name} for name in names}
    services = {name: {"loadBalancer": {"servers": [{"url": url}]}} for name, url in names.items()}
    (directory / "routes.yml").write_text(json.dumps({"http": {"routers": routers, "services": services}}))
    entry_points = [f"--entryPoints.node{port}.address=127.0.0.1:{port}" for port in routes]
    flags = ["--global.checkNewVersion=false", f"--providers.file.filename={directory}/routes.yml"]
    return ["traefik", *flags, *entry_points]


KINDS = {"nginx": nginx, "buffering-nginx": buffering_nginx, "haproxy": haproxy, "traefik": traefik}


class Proxy:
    """One process in front of all nodes. It ends with `stack`."""

    def __init__(self, stack, kind, directory, node_urls):
        directory.mkdir()
        self._stack = stack
        self._log = stack.enter_context(open(directory / "log", "ab"))
        self._routes = {free_port(): url for url in node_urls}
        self._command = KINDS[kind](directory, self._routes)
        self.urls = [f"http://127.0.0.1:{port}" for port in self._routes]
        self._start()

    def restart(self):
        """Stops the proxy as a service manager does, which cuts every request, and starts it again."""
        self._process.terminate()
        self._process.wait(TIMEOUT_S)
        self._start()

    def _start(self):
        self._process = start(self._stack, self._command, signal.SIGTERM, stderr=self._log)
        until("the proxy listens", lambda: all(map(_is_listening, self._routes)))


def _is_listening(port):
    with socket.socket() as connection:
        return connection.connect_ex(("127.0.0.1", port)) == 0
