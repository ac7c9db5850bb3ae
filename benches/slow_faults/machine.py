"""Machines as network namespaces, and the faults that can be applied to them."""

import random
import signal
import subprocess
import threading
import time
from pathlib import Path

from relay import Relay

# The nodes and TCP adapt to the first route for this long.
ROUTE_CHANGE_S = 5


def sh(script):
    subprocess.run(["sh", "-ec", script], check=True)


def create_networks():
    """Peers and clients have a network each, so that a fault affects only the peers."""
    sh("""
        mount -t tmpfs tmpfs /run
        ip link set lo up
        ip link add peers address 02:00:00:00:01:00 up type bridge
        ip link add clients address 02:00:00:00:02:00 up type bridge
        ip address add 10.1.0.100/24 dev peers
        ip address add 10.2.0.100/24 dev clients
        nft add table bridge faults
        nft add chain bridge faults forward '{ type filter hook forward priority 0; }'
    """)


class Machine:
    def __init__(self, number):
        self.name = name = f"n{number}"
        self.peer_ip = f"10.1.0.{number}"
        self.client_ip = f"10.2.0.{number}"
        self.process = None
        self.command = None
        self.peers = []
        # Jumbo frames, sent one by one, so that the bridge sees the packets that a cable would carry.
        sh(f"""
            ip netns add {name}
            ip link add {name} master peers mtu 9000 up type veth peer eth0 netns {name}
            ip link add {name}c master clients up type veth peer eth1 netns {name}
            ip -n {name} link set lo up
            ip -n {name} link set eth0 mtu 9000 gso_max_segs 1 up
            ip -n {name} link set eth1 up
            ip -n {name} address add {self.peer_ip}/24 dev eth0
            ip -n {name} address add {self.client_ip}/24 dev eth1
        """)

    def route_clients(self):
        """Lets clients that verify certificates reach the peer address through their own network."""
        sh(f"ip route add {self.peer_ip} via {self.client_ip}")

    def start(self, *command):
        self.command = command
        with open(f"{self.name}.log", "a") as log:
            enter = ["nsenter", f"--net=/run/netns/{self.name}"]
            self.process = subprocess.Popen([*enter, *command], stdout=log, stderr=log)

    def is_retransmitting(self):
        """Returns true while an open or opening TCP connection waits for a retransmission."""
        rows = [line.split() for line in Path(f"/proc/{self.process.pid}/net/tcp").read_text().splitlines()[1:]]
        # The states 1 and 2 are ESTABLISHED and SYN_SENT.
        return any(int(row[3], 16) in (1, 2) and int(row[6], 16) for row in rows)


def create_machines():
    machines = [Machine(number) for number in (1, 2, 3)]
    for machine in machines:
        machine.peers = [peer for peer in machines if peer is not machine]
    return machines


def slow_disk(machines, delay_ms):
    """Uses ptrace, because a Go program does not call the C library."""
    for machine in machines:
        inject = f"inject=fsync,fdatasync:delay_enter={delay_ms * 1000}"
        options = ["-qqf", "-o", "/dev/null", "-e", "trace=fsync,fdatasync", "-e", inject]
        subprocess.Popen(["strace", *options, "-p", str(machine.process.pid)], stderr=subprocess.DEVNULL)


def slow_link(machines, rate):
    queue = f"root tbf rate {rate} burst 10k latency 50ms"
    for machine in machines:
        sh(f"tc qdisc add dev {machine.name} {queue}; tc -n {machine.name} qdisc add dev eth0 {queue}")


def drop(machines, match):
    """Drops matching packets from or to the machines. Each packet meets one rule."""
    ports = "{ " + ", ".join(machine.name for machine in machines) + " }"
    for path in (f"iifname {ports}", f"iifname != {ports} oifname {ports}"):
        sh(f"nft 'add rule bridge faults forward {path} {match} drop'")


def starve(machines):
    """Lets each process run for 10 ms in 100 ms, as an exhausted CPU quota does."""

    def throttle(process):
        while process.poll() is None:
            process.send_signal(signal.SIGSTOP)
            time.sleep(0.09)
            process.send_signal(signal.SIGCONT)
            time.sleep(0.01)

    for machine in machines:
        threading.Thread(target=throttle, args=[machine.process], daemon=True).start()
        # The periods of different machines are not aligned.
        time.sleep(0.033)


def pause(machines):
    """Stops each process for up to 0.9 s after every 0.1 s, as an overcommitted host does."""

    def repeat(machine):
        # Both systems get the same pauses.
        lengths = random.Random(machine.name)
        while machine.process.poll() is None:
            machine.process.send_signal(signal.SIGSTOP)
            time.sleep(lengths.uniform(0, 0.9))
            machine.process.send_signal(signal.SIGCONT)
            time.sleep(0.1)

    for machine in machines:
        threading.Thread(target=repeat, args=[machine], daemon=True).start()


def links_of(machines):
    return [(machine, peer) for machine in machines for peer in machine.peers]


def delay(machines, round_trip_ms):
    relay = Relay([machines[0], *machines[0].peers])
    relay.delay(links_of(machines), round_trip_ms)
    return relay


def change_route(machines):
    """Replaces a route of 10 ms with a route of 150 ms. Packets are lost for 0.4 s in between."""
    relay = delay(machines, 10)

    def change():
        relay.cut(links_of(machines))
        time.sleep(0.4)
        relay.delay(links_of(machines), 150)

    threading.Timer(ROUTE_CHANGE_S, change).start()


NETWORK_ALERTS = {"EvermindSlowLink", "EvermindNodeBehind", "EvermindWritesStalled"}

# Each fault, and the alerts that point to its cause. `None` leaves the fault out of the mode `alerts`.
FAULTS = {
    "none": (lambda machines: None, set()),
    "disk-200ms": (lambda machines: slow_disk(machines, 200), {"EvermindVerySlowDisk"}),
    "disk-800ms": (lambda machines: slow_disk(machines, 800), {"EvermindVerySlowDisk"}),
    # The load needs about 150 kbit/s to each follower.
    "link-1mbit": (lambda machines: slow_link(machines, "1mbit"), set()),
    "link-128kbit": (lambda machines: slow_link(machines, "128kbit"), NETWORK_ALERTS),
    "loss-10%": (lambda machines: drop(machines, "ip protocol tcp numgen random mod 10 0"), {"EvermindSlowLink"}),
    "mtu": (lambda machines: drop(machines, "ip length > 1500"), NETWORK_ALERTS - {"EvermindSlowLink"}),
    "cpu": (starve, {"EvermindCpuStarved"}),
    # A cluster must serve through these faults, and no alert is specified for them.
    "pauses": (pause, None),
    "rtt-450ms": (lambda machines: delay(machines, 450), None),
    "route-change": (change_route, None),
}
