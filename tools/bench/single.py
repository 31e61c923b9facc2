#!/usr/bin/env python3
"""single — applications with `rqlite mount --single` on two hosts behind HAProxy, while the active host fails.

    tools/bench/single.py build/release/rqlited [--faults 30] [Synapse] [Gitea] [Ntfy]

Each host is a network namespace. The faults take turns, and three planned stops follow:

    kill        SIGKILL for all processes of the host
    pause       SIGSTOP for them. After the takeover, the keeper continues last, so the former holder has time to write
    partition   all packets between the host and the three nodes are dropped; HAProxy still reaches it

Two users add items all the time, and each acknowledged one must be stored. Beside each instance of the application, a probe commits
rows to a second database. Its first read must have all rows that earlier probes ever commit.
It prints the seconds from a fault until the standby's program is started, and until that serves a user, and fails if a check does.
It needs root, FUSE, ip, HAProxy and micromamba."""
import argparse
import collections
import concurrent.futures
import contextlib
import copy
import ctypes
import itertools
import os
import pathlib
import random
import re
import signal
import statistics
import subprocess
import sys
import threading
import time

from harness import ROOT, Cluster, applications, free_ports, start_all, until
from harness.mount import Mount
from harness.single import metric, state

CLONE_NEWNET, NODES = 0x40000000, "10.0.0.1"
START = 'now=$(date +%s.%N); echo "started at $now;"; "$0" -Sc "$1" "$2" $now & shift 2; exec "$@"'
PROBE = """
import sqlite3, sys, time
db = sqlite3.connect(sys.argv[1], timeout=30, isolation_level=None)
[seen] = db.execute("SELECT count(*) FROM probe").fetchone()
while True:
    try:
        db.execute("INSERT INTO probe VALUES(?, ?)", (float(sys.argv[2]), seen))
    except sqlite3.Error:
        pass
    time.sleep(0.03)
"""


def ip(*commands, wrapper=()):
    subprocess.run([*wrapper, "ip", "-batch", "-"], input="\n".join(commands), text=True, check=True)


class Host(Mount):
    """It reaches the nodes over 10.1.NUMBER.0, and HAProxy over 10.2.NUMBER.0."""

    def __init__(self, cluster, kind, number):
        self.number, self.anchor = number, cluster.enter_context(subprocess.Popen(["unshare", "--net", "sh", "-c", "echo; read x"],
                                                                                  stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        self.anchor.stdout.readline()
        self.namespace = f"/proc/{self.anchor.pid}/ns/net"
        super().__init__(cluster, ",".join(f"http://{NODES}:{node.http}" for node in cluster.nodes), f"mount{number}",
                         wrapper=["nsenter", f"--net={self.namespace}"])
        cluster.callback(self.signal_all, signal.SIGKILL)
        for net in (1, 2):
            link = f"net{net}-{number}"
            ip(f"link add {link} type veth peer name net{net} netns {self.anchor.pid}", f"addr add 10.{net}.{number}.1/24 dev {link}", f"link set {link} up")
            ip(f"addr add 10.{net}.{number}.2/24 dev net{net}", f"link set net{net} up", wrapper=self.wrapper)
        ip("link set lo up", f"route add {NODES} via 10.1.{number}.1", wrapper=self.wrapper)
        self.host, self.http = f"10.2.{number}.2", 4010
        self.application = kind(cluster, f"host{number}", self.path, self.host)
        self.env = self.application.env

    def compete(self):
        self.flags = ["--single", "app", "--health-addr", f"{self.host}:{self.http}", "--",
                      "sh", "-c", START, sys.executable, PROBE, self.path / "default.db", *self.application.command]
        self.start()

    def starts(self):
        return [float(each) for each in re.findall(r"started at ([\d.]+);", self.log())]

    def signal_all(self, number, keeper=True):
        found = []
        for path in pathlib.Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                if (path / "ns/net").samefile(self.namespace) and (keeper or (path / "comm").read_text() != "rq-keeper\n"):
                    found.append(int(path.name))
        began = time.time()
        for pid in set(found) - {self.anchor.pid}:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)
        return began

    def wrong_neighbours(self, verb):
        """With a wrong Ethernet address, packets are lost without an error."""
        ip(f"neigh {verb} 10.1.{self.number}.1 lladdr 02:00:00:00:00:01 dev net1", wrapper=self.wrapper)
        ip(f"neigh {verb} 10.1.{self.number}.2 lladdr 02:00:00:00:00:01 dev net1-{self.number}")

    def fail(self, fault):
        """Returns the time of the fault."""
        if fault in ("kill", "pause"):
            return self.signal_all(signal.SIGKILL if fault == "kill" else signal.SIGSTOP)
        began = time.time()
        if fault == "partition":
            self.wrong_neighbours("replace")
        else:
            self.process.terminate()
        return began

    def recover(self, fault):
        if fault == "pause":
            self.signal_all(signal.SIGCONT, keeper=False)
            time.sleep(0.5)
            self.signal_all(signal.SIGCONT)
        elif fault == "partition":
            self.wrong_neighbours("del")
        else:
            self.wait_exit()
            self.compete()


def haproxy(cluster, hosts):
    """With the settings of the guide. Returns its port."""
    backend = re.search(r"\n(backend application\n.*?)END", pathlib.Path(ROOT, "docs/use/single.md").read_text(), re.S)[1]
    for host in hosts:
        backend = backend.replace(f"127.0.1.{host.number}:8080", f"{host.host}:{host.application.port}")
    path, [port] = pathlib.Path(cluster.root, "haproxy.cfg"), free_ports(1)
    path.write_text("global\nmaxconn 100\ndefaults\nmode http\ntimeout connect 1s\ntimeout client 1m\ntimeout server 1m\n"
                    f"frontend users\nbind 127.0.0.1:{port}\ndefault_backend application\n{backend}")
    with open(path.with_suffix(".log"), "wb") as log:
        cluster.callback(cluster.enter_context(subprocess.Popen(["haproxy", "-db", "-f", path], stderr=log)).kill)
    return port


class Users:
    def __init__(self, cluster, application):
        self.application, self.numbers, self.stopping = application, itertools.count(), threading.Event()
        self.acknowledged, self.error = [], None  # (key, sent, answered)
        pool = cluster.enter_context(concurrent.futures.ThreadPoolExecutor())
        cluster.callback(self.stopping.set)
        self.threads = [pool.submit(self.use) for _ in range(2)]

    def use(self):
        while not self.stopping.wait(0.05):
            key, sent = f"key{next(self.numbers)}", time.time()
            try:
                self.application.add(key)
                self.acknowledged.append((key, sent, time.time()))
            except applications.FAILURES as error:
                self.error = error

    def served_after(self, moment):
        return until(lambda: next((answered for _, sent, answered in self.acknowledged if sent > moment), None), lambda: self.error, 180)

    def stop(self):
        self.stopping.set()
        for thread in self.threads:
            thread.result()
        return [key for key, *_ in self.acknowledged]


def fail_over(node, active, standby, users, fault):
    """Returns the seconds until the program is started, and until it has served a user."""
    until(lambda: state(standby) == "standby" and metric(standby, 'rqlite_mount_replica_bytes{database="default"}'), standby.tail, 90)
    time.sleep(random.uniform(0.5, 1))
    count, began = len(standby.starts()), active.fail(fault)
    [started] = until(lambda: standby.starts()[count:], standby.tail, 60)
    until(lambda: node.rows(f"SELECT 1 FROM probe WHERE started > {began} LIMIT 1"), standby.tail, 60)
    active.recover(fault)
    return started - began, users.served_after(started) - began


def deploy(cluster, kind):
    """Starts three nodes, the application on two hosts, HAProxy and the users. Returns the first node, the hosts and the users."""
    assert ctypes.CDLL(None).unshare(CLONE_NEWNET) == 0, "this needs root"
    ip("link set lo up", f"addr add {NODES} dev lo")
    node, *others = (cluster.node(name) for name in "123")
    node.host = NODES
    for other in others:
        other.host, other.flags = NODES, ["-join", f"{NODES}:{node.raft}"]
    start_all([node])
    start_all(others)
    node.execute("CREATE TABLE probe(started, seen)")
    hosts = [Host(cluster, kind, number) for number in (1, 2)]
    hosts[0].start().application.migrate()
    hosts[0].terminate()
    hosts[0].compete()
    balanced = copy.copy(hosts[0].application)
    balanced.address, balanced.port = "127.0.0.1", haproxy(cluster, hosts)
    users = Users(cluster, balanced)
    users.served_after(0)
    hosts[1].compete()
    return node, hosts, users


def measure(cluster, kind, count):
    """Returns true if all checks pass."""
    node, hosts, users = deploy(cluster, kind)
    times = collections.defaultdict(list)
    faults = [*itertools.islice(itertools.cycle(["kill", "pause", "partition"]), count), *["stop"] * 3]
    for fault in faults:
        times[fault].append(fail_over(node, *hosts, users, fault))
        hosts.reverse()

    keys, (database, sql) = users.stop(), kind.stored
    stored, [[integrity]] = (node.request("POST", f"/databases/{database}/db/query", [query]).rows() for query in (sql, "PRAGMA integrity_check(1)"))
    lost = len(set(keys) - {key for [key] in stored})
    [[late]] = node.rows("SELECT count(*) FROM probe p WHERE EXISTS (SELECT 1 FROM (SELECT DISTINCT started, seen FROM probe) next "
                         "WHERE next.started > p.started AND p.rowid > next.seen)", "strong")
    extra = sum(len(host.starts()) for host in hosts) - 1 - len(faults)
    print(f"{kind.__name__}: {len(keys)} acknowledged, {lost} lost; {late} commits of a former holder; {extra} needless starts; integrity {integrity}")
    for fault, pairs in times.items():
        started, served = (f"{statistics.median(each):.2f} s (at most {max(each):.2f})" for each in zip(*pairs, strict=True))
        print(f"  {len(pairs):2} x {fault:9}  started after {started}, served after {served}", flush=True)
    return (lost, late, extra, integrity) == (0, 0, 0, "ok") and users.application.has(keys[0])


def run(binary, name, count):
    kind = getattr(applications, name)
    with Cluster(binary) as cluster:
        kind(cluster, "installation", cluster.root)  # while this process still has the network
        cluster.keep = not measure(cluster, kind, count)
    return not cluster.keep


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary")
    parser.add_argument("applications", nargs="*", default=["Synapse", "Gitea", "Ntfy"])
    parser.add_argument("--faults", type=int, default=30)
    o = parser.parse_intermixed_args()
    os.environ["RQ_BUILD"], passed = os.path.dirname(os.path.abspath(o.binary)), True
    for name in o.applications:
        with concurrent.futures.ProcessPoolExecutor(1) as process:
            passed &= process.submit(run, o.binary, name, o.faults).result()
    return 0 if passed else 1


if __name__ == "__main__":
    sys.exit(main())
