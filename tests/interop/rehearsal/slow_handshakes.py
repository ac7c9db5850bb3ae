"""Checks that a holder behind the HAProxy of the manual keeps its lock while every health check times out."""

import socket
import ssl
import sys
import time
from contextlib import ExitStack

from ..redis.failover_link import Link
from ..support.cluster import clean_environment
from ..support.entry import start_suite, to_repeat
from ..support.holders import LEASE_S, LockRun
from ..support.process import TIMEOUT_S, log_directory, until
from .balancer import Balancer
from .deployment import Deployment, random_subnet

REDIS_PORT = 7800
PORTS = (7600, REDIS_PORT)
# Longer than a health check may take.
HANDSHAKE_S = 1.5


def accepts_redis_login(balancer, api_key):
    tls = ssl.create_default_context(cafile=balancer.ca_file)
    with socket.create_connection((balancer.host, REDIS_PORT), TIMEOUT_S) as plain:
        with tls.wrap_socket(plain, server_hostname=balancer.host) as connection:
            connection.sendall(f"*2\r\n$4\r\nAUTH\r\n${len(api_key)}\r\n{api_key}\r\n".encode())
            return connection.recv(64) == b"+OK\r\n"


def run(stack):
    deployment = Deployment(stack, log_directory(stack, "slow-handshakes"))
    subnet = random_subnet()
    links = [
        Link(stack, (host, port), address=(host.replace(deployment.subnet, subnet), port))
        for host in deployment.hosts
        for port in PORTS
    ]
    balancer = Balancer(stack, deployment, subnet)
    environment = clean_environment(deployment.directory) | {
        "EVERMIND_BASE_URL": f"https://{balancer.host}:7600",
        "EVERMIND_CA_FILE": str(balancer.ca_file),
        "EVERMIND_API_KEY": deployment.api_key,
    }
    holder = LockRun(stack, environment).hold("job")
    holder.await_grant()

    for link in links:
        link.delay_connections(HANDSHAKE_S)
    until("every health check has failed", lambda: balancer.log().count(" is DOWN") == len(links))
    time.sleep(LEASE_S)
    assert not holder.loss(), holder.loss()
    assert accepts_redis_login(balancer, deployment.api_key), "a Redis client cannot log in"
    print(f"the holder kept its lock for {LEASE_S} s without a successful health check")


def main():
    start_suite(__doc__).parse_args()
    try:
        with ExitStack() as stack:
            run(stack)
    except (AssertionError, OSError) as error:
        sys.exit(f"FAILED: {error}\n{to_repeat()}")


if __name__ == "__main__":
    main()
