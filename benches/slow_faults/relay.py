"""Delays the packets between machines, because not every kernel has netem.

Each machine routes the addresses of its peers to a tun device. A process of its own carries the
packets between these devices, so that the threads of a trial do not add to the delay.
"""

import collections
import fcntl
import itertools
import json
import os
import select
import socket
import struct
import subprocess
import sys
import time

# From linux/if_tun.h.
TUNSETIFF = 0x400454CA
IFF_TUN = 0x0001
IFF_NO_PI = 0x1000
MTU_BYTES = 1500
# The offset of the destination address in an IPv4 header.
DESTINATION = slice(16, 20)
# A longer run of reads would delay the packets that are due.
READS_MAX = 64
LATE_S = 0.01


class Relay:
    """All links start without a delay. A link is a pair of machines, and is the same in both directions."""

    # The process ends with its stdin, so a relay must outlive the function that applied the fault.
    _running = []

    def __init__(self, machines):
        self._running.append(self)
        devices = {machine.peer_ip: create_device(machine) for machine in machines}
        command = ["nice", "-n", "-15", sys.executable, "-B", __file__, json.dumps(devices)]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        self._process = subprocess.Popen(command, pass_fds=devices.values(), text=True, **pipes)
        # The routes must not change before the process runs.
        self._call([])
        for machine, peer in itertools.permutations(machines, 2):
            ip("-n", machine.name, "route", "add", peer.peer_ip, "dev", "relay", "src", machine.peer_ip)

    def delay(self, links, round_trip_ms):
        self._set(links, round_trip_ms / 2000)

    def cut(self, links):
        """Drops new packets until the next `delay`."""
        self._set(links, None)

    def late_share(self):
        """Returns the share of the packets since the last call that the relay delivered over 10 ms late."""
        return self._call([])

    def _set(self, links, delay_s):
        self._call([[one.peer_ip, other.peer_ip, delay_s] for link in links for one, other in itertools.permutations(link)])

    def _call(self, changes):
        print(json.dumps(changes), file=self._process.stdin, flush=True)
        return json.loads(self._process.stdout.readline())


def ip(*arguments):
    subprocess.run(["ip", *arguments], check=True)


def create_device(machine):
    device = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", b"relay", IFF_TUN | IFF_NO_PI))
    ip("link", "set", "relay", "netns", machine.name)
    # The default queue of 500 packets would drop a part of a burst.
    ip("-n", machine.name, "link", "set", "relay", "mtu", str(MTU_BYTES), "txqueuelen", "20000", "up")
    return device


class Direction:
    """One direction of a link. It keeps the order of its packets, and TCP's windows bound their number."""

    def __init__(self, device):
        self.device = device
        self.delay_s = 0
        self.packets = collections.deque()

    def deliver(self, counts):
        """Writes the packets that are due, and returns the time until the next packet is due."""
        while self.packets:
            due_at, packet = self.packets[0]
            late_s = time.monotonic() - due_at
            if late_s < 0:
                return -late_s
            os.write(self.device, packet)
            self.packets.popleft()
            counts["late" if late_s > LATE_S else "punctual"] += 1
        return 1


def receive(device, directions):
    for _ in range(READS_MAX):
        try:
            packet = os.read(device, MTU_BYTES)
        except BlockingIOError:
            return
        direction = directions.get((device, packet[DESTINATION]))
        if direction and direction.delay_s is not None:
            direction.packets.append((time.monotonic() + direction.delay_s, packet))


def carry(devices):
    """Runs until stdin is closed. Each line on stdin is a list of changes, and gets one line in response."""

    def key(source, destination):
        return devices[source], socket.inet_aton(destination)

    directions = {key(one, other): Direction(devices[other]) for one, other in itertools.permutations(devices, 2)}
    counts = collections.Counter()
    while True:
        wait_s = min(direction.deliver(counts) for direction in directions.values())
        for ready in select.select([*devices.values(), sys.stdin], [], [], wait_s)[0]:
            if ready is not sys.stdin:
                receive(ready, directions)
            elif line := sys.stdin.readline():
                for source, destination, delay_s in json.loads(line):
                    directions[key(source, destination)].delay_s = delay_s
                print(counts["late"] / max(1, counts.total()), flush=True)
                counts.clear()
            else:
                return


if __name__ == "__main__":
    carry(json.loads(sys.argv[1]))
