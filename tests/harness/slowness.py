"""Makes the disk, the links or the CPU of a running node slow. It works for any program, so that others can be compared.

    nodes = cluster.expecting(3)
    disks = {n: Disk(cluster, n) for n in nodes}    # Disk and Network precede the start
    network = Network(cluster, nodes)
    start_all(nodes)
    disks[nodes[0]].delay(sync=0.5, read=HANG)
    network.limit(nodes[1], bytes_per_s=16000)
    Cpu(cluster, nodes[2]).starve()

Each class raises unittest.SkipTest if the machine does not allow it. Network and Cpu need root."""
import concurrent.futures
import contextlib
import ctypes
import dataclasses
import fcntl
import heapq
import ipaddress
import itertools
import math
import mmap
import os
import pathlib
import select
import shutil
import struct
import subprocess
import threading
import time
import unittest

from .node import ROOT

HANG = 1e6  # a delay, in seconds
CLONE_NEWNET, TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x40000000, 0x400454CA, 0x1, 0x1000


class Disk:
    """Starts the node through slow_disk.c. Each call of the `kinds` costs two context switches, even without a delay."""

    def __init__(self, cluster, node, kinds="sync,write,read"):
        program, control = os.path.join(cluster.root, "slow_disk"), node.folder + ".disk"
        with open(control, "w+b") as f:
            f.truncate(4096)
            self.control, self.folder = mmap.mmap(f.fileno(), 0), os.path.realpath(node.folder)
        if not os.path.exists(program):
            subprocess.run(["cc", "-o", program, f"{ROOT}/tests/harness/slow_disk.c"], check=True)
            if subprocess.run([program, control, kinds, "true"], check=False).returncode:
                raise unittest.SkipTest("the kernel has no seccomp notifications")
        node.wrapper += [program, control, kinds]
        self.delay()

    def delay(self, sync=0, write=0, read=0, files="*"):
        """Sets the seconds for each call, also for calls that wait already. Without arguments the disk is healthy again.
        `files` is a pattern for the path after the data directory, such as "*/db.sqlite*"."""
        struct.pack_into("4076s", self.control, 20, (self.folder + files).encode())
        self.control[:12] = struct.pack("3I", *(round(1000 * seconds) for seconds in (sync, write, read)))

    def exceed_quota(self, exceeded=True):
        """A pwrite(2) that needs more space fails, although the file system reports free space."""
        struct.pack_into("I", self.control, 16, exceeded)

    def waiting(self):
        """The number of calls that are delayed now."""
        return struct.unpack_from("I", self.control, 12)[0]


@dataclasses.dataclass
class Link:
    """One direction between two nodes."""
    delay_s: float = 0
    bytes_per_s: float = math.inf  # 0: all packets are lost
    queue_s: float = 1  # a packet is lost if it would wait longer for its turn
    busy_until: float = 0

    def arrival(self, now, size):
        """Returns when a packet arrives, or None if it is lost."""
        if not self.bytes_per_s or self.busy_until - now > self.queue_s:
            return None
        self.busy_until = max(self.busy_until, now) + size / self.bytes_per_s
        return self.busy_until + self.delay_s


class Network:
    """Gives each of up to five nodes a network namespace and an address, which replaces "localhost" in `host` and `flags`. A thread
    forwards the IP packets, because not every kernel has netem. Clients are never limited; the nodes reach them at `host`."""

    def __init__(self, cluster, nodes):
        if os.geteuid() or not os.path.exists("/dev/net/tun") or not shutil.which("ip"):
            raise unittest.SkipTest("slow links need root, /dev/net/tun and the program ip")
        self.cluster, self.nodes, self.devices, self.links, self.closed = cluster, list(nodes), {}, {}, False
        first = ipaddress.ip_address("198.18.0.1") + 8 * (nodes[0].raft % 16384)  # RFC 2544; no other test has this port
        self.host = str(first)
        for number, node in enumerate(nodes, 1):
            with concurrent.futures.ThreadPoolExecutor(1) as thread:
                thread.submit(self._add_namespace, node, first + number).result()
            for other, port in itertools.product(nodes, (node.http, node.raft)):
                other.flags = [flag.replace(f"localhost:{port}", f"{node.host}:{port}") for flag in other.flags]
        self._add_device(first)
        router = threading.Thread(target=self._route, daemon=True)
        router.start()
        cluster.callback(router.join)
        cluster.callback(setattr, self, "closed", True)

    def limit(self, node, outgoing=True, incoming=True, **link):
        """Sets the fields of Link between the node and each other one. Without any the links are healthy again."""
        for other in self.nodes:
            own, others = (ipaddress.ip_address(n.host).packed for n in (node, other))
            if outgoing:
                self.links[own + others] = Link(**link)
            if incoming:
                self.links[others + own] = Link(**link)

    def _open(self, path, mode):
        fd = os.open(path, mode)
        self.cluster.callback(os.close, fd)
        return fd

    def _add_namespace(self, node, address):
        """Leaves the calling thread in the new namespace."""
        if ctypes.CDLL(None).unshare(CLONE_NEWNET):
            raise unittest.SkipTest("network namespaces are not allowed")
        self._add_device(address)
        node.host = str(address)
        node.wrapper[:0] = ["nsenter", f"--net=/proc/{os.getpid()}/fd/{self._open('/proc/thread-self/ns/net', os.O_RDONLY)}"]

    def _add_device(self, address):
        fd = self.devices[address.packed] = self._open("/dev/net/tun", os.O_RDWR)
        name = f"rq{address.packed.hex()}"
        fcntl.ioctl(fd, TUNSETIFF, struct.pack("16sH22x", name.encode(), IFF_TUN | IFF_NO_PI))
        subprocess.run(["ip", "-batch", "-"], input=f"link set lo up\naddress add {address}/29 dev {name}\nlink set {name} up\n", text=True, check=True)

    def _route(self):
        in_flight, order, healthy, poll = [], itertools.count(), Link(), select.poll()
        for fd in self.devices.values():
            poll.register(fd, select.POLLIN)
        while not self.closed:
            wait_s = in_flight[0][0] - time.monotonic() if in_flight else math.inf
            for fd, _ in poll.poll(1000 * min(max(wait_s, 0), 0.2)):
                packet = os.read(fd, 2048)
                target = self.devices.get(packet[16:20])
                if target and (due := self.links.get(packet[12:20], healthy).arrival(time.monotonic(), len(packet))):
                    heapq.heappush(in_flight, (due, next(order), target, packet))
            while in_flight and in_flight[0][0] <= time.monotonic():
                os.write(*heapq.heappop(in_flight)[2:])


class Cpu:
    """Moves a running node into a control group of its own."""

    def __init__(self, cluster, node):
        top = pathlib.Path("/sys/fs/cgroup")
        self.cluster, self.version_1 = cluster, (top / "cpu").is_dir()
        self.folder = (top / "cpu" if self.version_1 else top) / f"rqlited-test.{node.process.pid}"
        with contextlib.suppress(OSError):
            self.folder.mkdir()
            cluster.callback(self.folder.rmdir)
        self.quota = self.folder / ("cpu.cfs_quota_us" if self.version_1 else "cpu.max")
        if not self.quota.exists():
            raise unittest.SkipTest("a control group with a CPU quota cannot be created")
        (self.folder / "cgroup.procs").write_text(str(node.process.pid))

    def limit(self, cores, period_s=0.1):
        """The node may run for cores × period_s in each period."""
        quota_us, period_us = round(1e6 * cores * period_s), round(1e6 * period_s)
        if self.version_1:
            (self.folder / "cpu.cfs_period_us").write_text(str(period_us))
        self.quota.write_text(str(quota_us) if self.version_1 else f"{quota_us} {period_us}")

    def starve(self, cores=0.04, period_s=0.25):
        """A busy process uses up the quota, so that even an idle node runs only at the start of each period. Returns that process."""
        self.limit(cores, period_s)
        busy = self.cluster.enter_context(subprocess.Popen(["sh", "-c", 'echo $$ >"$0"; while kill -0 $PPID; do :; done', self.folder / "cgroup.procs"]))
        self.cluster.callback(busy.kill)
        return busy
