"""Three zones and two name servers. It needs network and mount namespaces of its own.

Each zone is a further network namespace. Packets between zones pass the relay. The clients and the
name servers stay in the outer namespace, which has a link without delay to each zone.
"""

import fcntl
import os
import signal
import socket
import struct
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

from testkit import eventually

ZONES = ["a", "b", "c"]
HOSTS = [f"copycat-{it}.test" for it in ZONES]
ADDRESSES = [f"10.83.0.{n}" for n in (1, 2, 3)]
NAME_SERVERS = ["10.83.9.1", "10.83.9.2"]
ROUND_TRIP = 0.030
TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x1, 0x1000


def inside(n):
    """Returns the prefix of a command line that runs in a zone."""
    return ["nsenter", f"--net=/run/netns/{ZONES[n]}"]


def do(script, prefix=()):
    subprocess.run([*prefix, "sh", "-ec", script], check=True)


def tunnel(name):
    device = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", name.encode(), IFF_TUN | IFF_NO_PI))
    return device


class Network:
    def __init__(self, directory):
        assert [name for _, name in socket.if_nameindex() if name.startswith("e")] == [], (
            "the zones need a network namespace of their own"
        )
        self.directory = directory
        do("ip link set lo up; mount -t tmpfs zones /run")
        devices = [self.add_zone(n) for n in range(3)]
        relay = [sys.executable, Path(__file__).with_name("relay.py"), ROUND_TRIP / 2, *devices]
        self.relay = subprocess.Popen(map(str, relay), pass_fds=devices)
        self.name_servers = [self.add_name_server(it) for it in NAME_SERVERS]
        self.cover("/etc/resolv.conf", "".join(f"nameserver {it}\n" for it in NAME_SERVERS))
        self.cover("/etc/nsswitch.conf", "passwd: files\nhosts: files dns\n")
        eventually(lambda: socket.gethostbyname(HOSTS[0]), "the name servers")

    def close(self):
        for process in (self.relay, *self.name_servers):
            process.kill()
            process.wait()

    def add_zone(self, n):
        zone, link, device = ZONES[n], f"10.83.{n + 1}", tunnel("zones")
        do(f"""
            ip netns add {zone}
            ip link set zones netns {zone}
            ip link add to-{zone} type veth peer name clients netns {zone}
            ip address add {link}.1/30 dev to-{zone}
            ip link set to-{zone} up
            ip route add {ADDRESSES[n]} via {link}.2
        """)
        do(f"""
            ip link set lo up
            ip address add {ADDRESSES[n]}/24 dev zones
            ip link set zones mtu 9000 up
            ip address add {link}.2/30 dev clients
            ip link set clients up
            ip route add default via {link}.1
        """, inside(n))
        return device

    def add_name_server(self, address):
        do(f"ip address add {address} dev lo")
        hosts = "\n".join(f"{it} {host}" for it, host in zip(ADDRESSES, HOSTS, strict=True))
        config = self.directory / f"{address}.conf"
        config.write_text(f".:53 {{\nbind {address}\nhosts /dev/null {{\n{hosts}\n}}\n}}\n")
        return subprocess.Popen(["coredns", "-quiet", "-conf", config])

    def cover(self, path, text):
        (own := self.directory / Path(path).name).write_text(text)
        subprocess.run(["mount", "--bind", own, path], check=True)

    @contextmanager
    def without_name_server(self):
        """The first one is silent, so each lookup takes the resolver's 5 s."""
        self.name_servers[0].send_signal(signal.SIGSTOP)
        yield
        self.name_servers[0].send_signal(signal.SIGCONT)

    @contextmanager
    def cut(self, n, other=None):
        """Drops the packets between a zone and another, or else all that enter or leave it."""
        if other is None:
            entering, leaving = "iifname != lo", "oifname != lo"
        else:
            entering, leaving = f"ip saddr {ADDRESSES[other]}", f"ip daddr {ADDRESSES[other]}"
        do(f"""nft 'table ip cut {{
            chain entering {{ type filter hook input priority 0; {entering} drop; }}
            chain leaving {{ type filter hook postrouting priority 0; {leaving} drop; }}
        }}'""", inside(n))
        yield
        do("nft delete table ip cut", inside(n))
