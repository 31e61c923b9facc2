#!/usr/bin/env python3
"""faults — what clients notice of dead and slow parts of a cluster, beside etcd under the same faults. It needs root.

    tools/bench/faults.py PATH/TO/rqlited matrix [--only REGEX] [--rounds 5] [--parallel 9] [--etcd-results FILE]
    tools/bench/faults.py PATH/TO/rqlited overload [--seconds 3600] [--cores 0.1]

matrix: each trial starts three new nodes. Both systems have pre-vote and an election timeout of 1 s. Clients send 20 requests per
second to the nodes in turn, without waiting for responses, and give up after 5 s. The columns are medians of the rounds:

    outage     the longest time in which no request that was sent after the fault succeeded; ">" if it lasted to the end
    healthy    the median latency before the fault, and `late` that from 10 s after it, both on the nodes without the fault
    changes    how often a node became leader after the fault; the maximum of the rounds
    condition  the time until /health of a node without the fault names it; the maximum of the rounds

overload: clients keep equal nodes busy with large writes. The term must not change.
Exit status 1: a requirement was not met. FAULTS lists those of the matrix."""
import argparse
import base64
import collections
import concurrent.futures
import contextlib
import dataclasses
import itertools
import json
import math
import os
import pathlib
import random
import re
import signal
import statistics
import subprocess
import threading
import time
from collections.abc import Callable

from harness import NETWORK_ERRORS, Cluster, Node, eventually, free_ports, leader_of, start_all, wait_equal, wait_leader, wait_members
from harness.slowness import HANG, Cpu, Disk, Network

INTERVAL_S, TIMEOUT_S, LATE_S, CONDITION_MAX_S = 0.05, 5, 10, 10
RESOLUTION_S = 3 * INTERVAL_S  # each node gets one request in this time, so shorter outages count as equal
FAILURES = (*NETWORK_ERRORS, AssertionError, ValueError)
Request = collections.namedtuple("Request", "node sent answered")  # answered: infinite after a failure


# ---- the two systems

class Rqlited:
    ELECTED = ") is now Leader"
    leader = staticmethod(leader_of)

    @staticmethod
    def create(cluster):
        return cluster.expecting(3)

    @staticmethod
    def write(client, key, value):
        client.request("POST", "/db/execute", [["REPLACE INTO t VALUES(?, ?)", key, value]]).result()


class Etcd(Node):
    ELECTED = "became leader at term"

    def command(self):
        client, peer = (f"http://{self.host}:{port}" for port in (self.http, self.raft))
        return [*self.wrapper, self.binary, "--name", self.name, "--data-dir", self.folder, "--pre-vote", "--election-timeout=1000",
                "--listen-client-urls", client, "--advertise-client-urls", client, "--listen-peer-urls", peer,
                "--initial-advertise-peer-urls", peer, *self.flags]

    def settled(self):
        return "serving insecure client requests" in self.log() or "serving client traffic" in self.log()

    @staticmethod
    def create(cluster):
        cluster.nodes += [Etcd("etcd", cluster.root, name, free_ports(2)) for name in "123"]
        for node in cluster.nodes:
            node.flags = ["--initial-cluster", ",".join(f"{n.name}=http://localhost:{n.raft}" for n in cluster.nodes)]
        return cluster.nodes

    @staticmethod
    def leader(nodes):
        reports = {n: n.request("POST", "/v3/maintenance/status", {}).json() for n in nodes}
        return next((n for n, report in reports.items() if report["leader"] == report["header"]["member_id"]), None)

    @staticmethod
    def write(client, key, value):
        body = {name: base64.b64encode(str(text).encode()).decode() for name, text in (("key", key), ("value", value))}
        assert client.request("POST", "/v3/kv/put", body).status == 200


# ---- the faults; each function gets the trial and a node

def kill(_, node):
    node.kill()


def freeze(_, node):
    node.pause()


def disk(**delays):
    return lambda trial, node: trial.disks[node].delay(**delays)


def links(**limits):
    return lambda trial, node: trial.network.limit(node, **limits)


def starve(trial, node):
    Cpu(trial.cluster, node).starve()


def exceed_quota(trial, node):
    """Files cannot grow although the file system has space. One follower is down, so the node is needed for a quorum."""
    next(n for n in trial.nodes if n not in (node, trial.observer)).kill()
    trial.disks[node].exceed_quota()
    with contextlib.suppress(*FAILURES):
        for number in range(200):  # uses up the space that the log has already
            node.execute("REPLACE INTO t VALUES(0, ?)", f"{number:4}" * 65536, timeout_s=1)


def pipe_stderr(trial, node):
    pipe = node.folder + ".pipe"
    os.mkfifo(pipe)
    node.wrapper += ["sh", "-c", 'exec "$@" 2>"$0"', pipe]
    trial.log_readers[node] = trial.cluster.enter_context(subprocess.Popen(["sh", "-c", 'exec cat "$0" >>"$1"', pipe, node.log_path]))
    trial.cluster.callback(trial.log_readers[node].kill)


def fill_stderr(trial, node):
    trial.log_readers[node].send_signal(signal.SIGSTOP)
    with open(os.open(node.folder + ".pipe", os.O_WRONLY | os.O_NONBLOCK), "wb", buffering=0) as pipe:
        while pipe.write(b"\n" * 16):
            pass
    with contextlib.suppress(*FAILURES):
        node.execute("CREATE TABLE logged(x)", timeout_s=1)


def add_webhook(trial, node):
    """The URL refuses connections. Only the table of use_webhook() has events."""
    node.flags += ["-cdc-config", trial.cluster.write_json("cdc.json", {"endpoint": "http://127.0.0.1:9/", "table_filter": "^events$"})]


def use_webhook(_, node):
    node.execute("CREATE TABLE events(x)")
    node.execute("INSERT INTO events VALUES(1)")


@dataclasses.dataclass
class Fault:
    victims: str  # leader, follower, followers or all
    inject: Callable
    seconds: float = 6  # of a trial after the fault; it continues up to `limit_s` while there is an outage
    limit_s: float = 15
    prepare: Callable | None = None  # for each node before its start
    sync_s: float = 0  # of all nodes, even before the fault
    calls: str = "sync"  # the kinds that Disk intercepts
    value_bytes: int = 100
    timely_s: float = TIMEOUT_S  # a slower response does not end an outage
    reads: bool = False  # the clients only read, and the nodes have not cached those pages
    etcd: bool = True  # the fault can be injected into etcd
    # The requirements:
    outage_ratio: float | None = 1.2  # to etcd; None: there is no quorum
    late_ratio: float | None = None  # to the healthy latency
    leader_stays: bool = False
    condition: str = ""  # it must name a victim


FAULTS = {
    "none": Fault("follower", disk(), 14, leader_stays=True),
    "leader killed": Fault("leader", kill),
    "leader frozen": Fault("leader", freeze),
    "leader partitioned": Fault("leader", links(bytes_per_s=0)),
    "leader cannot send": Fault("leader", links(bytes_per_s=0, incoming=False)),
    "leader cannot receive": Fault("leader", links(bytes_per_s=0, outgoing=False)),
    "leader syncs 0.5 s": Fault("leader", disk(sync=0.5), 15, late_ratio=2, condition="disk_slow"),
    "leader syncs hang": Fault("leader", disk(sync=HANG), condition="disk_slow"),
    "leader reads hang": Fault("leader", disk(read=HANG), 14, calls="read", reads=True, etcd=False,  # etcd maps its file
                               condition="reads_stalled|disk_slow"),
    "leader links 16 kB/s": Fault("leader", links(bytes_per_s=16000), 15, 40, value_bytes=4000, timely_s=1, outage_ratio=1, condition="link_slow"),
    "leader sends 16 kB/s": Fault("leader", links(bytes_per_s=16000, queue_s=0.1, incoming=False), 15, 40, value_bytes=4000, timely_s=1, outage_ratio=1,
                                  condition="link_slow"),
    "leader links +0.1 s": Fault("leader", links(delay_s=0.1), 14),
    "leader CPU starved": Fault("leader", starve, 14),
    "leader killed, all syncs 0.6 s": Fault("leader", kill, 10, 60, sync_s=0.6, outage_ratio=1, condition="member_unreachable"),
    "follower killed": Fault("follower", kill, leader_stays=True),
    "follower frozen": Fault("follower", freeze, leader_stays=True),
    "follower partitioned": Fault("follower", links(bytes_per_s=0), leader_stays=True),
    "follower cannot receive": Fault("follower", links(bytes_per_s=0, outgoing=False), leader_stays=True),
    "follower syncs hang": Fault("follower", disk(sync=HANG), leader_stays=True, condition="disk_slow"),
    "all syncs 0.6 s": Fault("all", disk(sync=0.6), 15, leader_stays=True, condition="disk_slow"),
    "all links +0.1 s": Fault("all", links(delay_s=0.1), 15, leader_stays=True),
    "all CPUs starved": Fault("all", starve, 15, leader_stays=True),
    "both followers' syncs hang": Fault("followers", disk(sync=HANG), limit_s=6, outage_ratio=None, condition="disk_slow"),
    "leader over quota, one down": Fault("leader", exceed_quota, limit_s=6, calls="write", value_bytes=4000, etcd=False, outage_ratio=None,
                                         condition="disk_full"),
    "leader stderr full": Fault("leader", fill_stderr, prepare=pipe_stderr, etcd=False, leader_stays=True, condition="log_lines_dropped"),
    "webhook down": Fault("leader", use_webhook, prepare=add_webhook, etcd=False, leader_stays=True, condition="webhook_failing"),
}


# ---- the matrix

class Trial:
    """One fault in one new cluster."""

    def __init__(self, cluster, system, fault):
        self.cluster, self.system, self.fault, self.nodes = cluster, system, fault, system.create(cluster)
        self.disks = {n: Disk(cluster, n, fault.calls) for n in self.nodes}
        self.network = Network(cluster, self.nodes)
        self.idle_clients = {n: [] for n in self.nodes}
        self.requests, self.log_readers, self.observer, self.ended = [], {}, None, threading.Event()
        for node in self.nodes:
            node.flags += ["-on-disk"] if fault.reads else []
            if fault.prepare:
                fault.prepare(self, node)
        start_all(self.nodes)
        if system is Rqlited:
            create_table(self.nodes)
        if fault.reads:
            self.nodes[0].execute("WITH RECURSIVE n(i) AS (VALUES(0) UNION ALL SELECT i + 1 FROM n LIMIT 5000) INSERT INTO t SELECT i, zeroblob(3000) FROM n")
            self.empty_caches()
        for each in self.disks.values():
            each.delay(sync=fault.sync_s)

    def empty_caches(self):
        """A node caches the pages that it has written, or has applied again after a restart."""
        wait_equal(self.nodes)
        for node in self.nodes:
            node.request("POST", "/snapshot")
        for node in self.nodes:
            node.terminate()
        start_all(self.nodes)

    def request(self, node, key):
        try:
            client = self.idle_clients[node].pop()
        except IndexError:
            client = node.client(TIMEOUT_S)
        value, sent, answered = random.randbytes(self.fault.value_bytes // 2).hex(), time.monotonic(), math.inf
        with contextlib.suppress(*FAILURES):
            if self.fault.reads:
                client.request("POST", "/db/query", [["SELECT length(value) FROM t WHERE id = ?", key * 1237 % 5000]]).result()
            else:
                self.system.write(client, key, value)
            answered = time.monotonic()
        self.requests.append(Request(node, sent, answered))
        self.idle_clients[node].append(client)

    def send_requests(self):
        began = time.monotonic()
        for key, node in enumerate(itertools.cycle(self.nodes)):
            if self.ended.wait(began + key * INTERVAL_S - time.monotonic()):
                return
            threading.Thread(target=self.request, args=(node, key), daemon=True).start()

    def elections(self):
        return sum(n.log().count(self.system.ELECTED) for n in self.nodes)

    def is_reported(self, victims):
        with contextlib.suppress(*FAILURES):
            conditions = self.observer.request("GET", "/health", timeout_s=3).json()["conditions"]
            return any(re.fullmatch(self.fault.condition, c["name"]) and c["node"] == n.name for c in conditions for n in victims)
        return False

    def condition_seconds(self, victims, began):
        while time.monotonic() < began + 1.5 * CONDITION_MAX_S:
            if self.is_reported(victims):
                return time.monotonic() - began
            time.sleep(0.25)
        return math.inf

    def successes(self, began):
        """The times of the fault and of each successful response to a later request."""
        return [began, *sorted(r.answered for r in self.requests if r.sent >= began and r.answered - r.sent <= self.fault.timely_s)]

    def latency(self, nodes, start, end):
        return statistics.median([r.answered - r.sent for r in self.requests if r.node in nodes and start <= r.sent < end] or [math.inf])

    def run(self, healthy_s):
        fault, result = self.fault, {}
        threading.Thread(target=self.send_requests, daemon=True).start()
        time.sleep(healthy_s + random.random())  # the fault must not depend on the phase of a timer
        leader = eventually(lambda: self.system.leader(self.nodes), "a leader")
        followers = [n for n in self.nodes if n is not leader]
        victims = {"leader": [leader], "follower": followers[:1], "followers": followers, "all": self.nodes}[fault.victims]
        others = [n for n in self.nodes if n not in victims] or self.nodes
        self.observer, elections = others[0], self.elections()
        for node in victims:
            fault.inject(self, node)
        began = time.monotonic()
        if fault.condition and self.system is Rqlited:
            result["condition"] = self.condition_seconds(victims, began)
        time.sleep(max(0, began + fault.seconds - time.monotonic()))
        while (down := time.monotonic() - self.successes(began)[-1] > 2) and time.monotonic() < began + fault.limit_s:
            time.sleep(0.25)
        if fault.seconds > LATE_S:
            result["late"] = self.latency(others, began + LATE_S, math.inf)
        return {**result, "outage": max(b - a for a, b in itertools.pairwise([*self.successes(began), time.monotonic()])), "down": down,
                "healthy": self.latency(others, 0, began), "changes": self.elections() - elections}


def create_table(nodes):
    wait_members(nodes, 3)
    nodes[0].execute("CREATE TABLE t(id INTEGER PRIMARY KEY, value)")


def run_trial(args, system, name):
    with Cluster(args.rqlited) as cluster:
        cluster.keep = args.keep
        trial = Trial(cluster, system, FAULTS[name])
        cluster.callback(trial.ended.set)
        result = trial.run(args.healthy_seconds)
        if args.keep:
            print(name, cluster.root, {key: round(value, 4) for key, value in result.items()})
        return result


def summary(results):
    return {key: (max if key in ("changes", "condition") else statistics.median)(r[key] for r in results) for key in results[0]}


def misses(fault, ours, etcd):
    if fault.outage_ratio and (ours["down"] or (etcd and ours["outage"] > max(fault.outage_ratio * etcd["outage"], RESOLUTION_S))):
        yield "outage"
    if fault.late_ratio and ours["late"] > fault.late_ratio * ours["healthy"]:
        yield "late"
    if fault.leader_stays and ours["changes"]:
        yield "changes"
    if ours.get("condition", 0) > CONDITION_MAX_S:
        yield "condition"


def columns(figures):
    if not figures:
        return ""
    outage = f"{'>' if figures['down'] else ''}{figures['outage']:.2f}"
    late = f"{1000 * figures['late']:.1f}" if "late" in figures else ""
    condition = f"{figures['condition']:.1f}" if "condition" in figures else ""
    return f"{outage:>8}{1000 * figures['healthy']:12.1f}{late:>9}{figures['changes']:9}{condition:>13}".rstrip()


def matrix(args):
    names, missed = [name for name in FAULTS if re.search(args.only, name)], False
    etcd = json.loads(args.etcd_results.read_text()) if args.etcd_results and args.etcd_results.exists() else {}
    heading = "outage s  healthy ms  late ms  changes"
    print(f"{'':31}{'rqlited':51} | etcd\n{'':31}{heading}  condition s | {heading}", flush=True)
    with concurrent.futures.ProcessPoolExecutor(args.parallel) as pool:
        trials = {(name, system): [pool.submit(run_trial, args, system, name) for _ in range(args.rounds)]
                  for name in names for system in (Rqlited, Etcd) if system is Rqlited or (FAULTS[name].etcd and name not in etcd)}
        for name in names:
            if (name, Etcd) in trials:
                etcd[name] = summary([t.result() for t in trials[name, Etcd]])
                if args.etcd_results:
                    args.etcd_results.write_text(json.dumps(etcd))
            ours = summary([t.result() for t in trials[name, Rqlited]])
            verdict = "".join(f"  MISS {what}" for what in misses(FAULTS[name], ours, etcd.get(name)))
            missed |= bool(verdict)
            print(f"{name:31}{columns(ours):51} | {columns(etcd.get(name))}{verdict}", flush=True)
    return missed


# ---- overload

def write_large_rows(node, key, ended, outcomes):
    """Replaces one row again and again, so that the database does not grow. Appends the size of each write, or 0 after a failure."""
    bodies = [json.dumps([["REPLACE INTO t VALUES(?, ?)", key, random.randbytes(size // 2).hex()]]).encode() for size in (1 << 18, 1 << 20, 1 << 22)]
    client = node.client(60)
    while not ended.is_set():
        body = random.choice(bodies)
        try:
            client.request("POST", "/db/execute", body, {"Content-Type": "application/json"}).result()
            outcomes.append(len(body))
        except FAILURES:
            outcomes.append(0)
            time.sleep(0.5)


def overload(args):
    with Cluster(args.rqlited) as cluster:
        nodes, ended, outcomes = start_all(cluster.expecting(3, more=args.flags.split())), threading.Event(), []
        cluster.callback(ended.set)
        create_table(nodes)
        first_term = term = int(wait_leader(nodes).status("store.raft.term"))
        for node in nodes if args.cores else ():
            Cpu(cluster, node).limit(args.cores)
        for key in range(args.clients):
            threading.Thread(target=write_large_rows, args=(nodes[key % 3], key, ended, outcomes), daemon=True).start()
        began = time.monotonic()
        while (left_s := began + args.seconds - time.monotonic()) > 0:
            time.sleep(min(left_s, 15))
            term = max(int(n.request("GET", "/status?key=store.raft.term", timeout_s=60).json()) for n in nodes)
            disk_mb = int(subprocess.run(["du", "-sm", cluster.root], capture_output=True, check=False).stdout.split()[0])
            memory_mb = sum(n.memory_kb() for n in nodes) // 1024
            print(f"{time.monotonic() - began:5.0f} s: {term - first_term} new terms, {len(outcomes)} writes ({outcomes.count(0)} failed), "
                  f"{sum(outcomes) >> 20} MB written; {disk_mb} MB of disk, {memory_mb} MB of memory", flush=True)
            assert max(disk_mb, memory_mb) <= args.max_mb, "the nodes use more than --max-mb"
        cluster.keep = term != first_term or not any(outcomes)
        return cluster.keep


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rqlited")
    modes = parser.add_subparsers(required=True)
    mode = modes.add_parser("matrix")
    mode.set_defaults(run=matrix)
    mode.add_argument("--only", default="", help="a regular expression for the names of faults")
    mode.add_argument("--rounds", type=int, default=5)
    mode.add_argument("--healthy-seconds", type=float, default=3, help="from the start of a cluster to its fault")
    mode.add_argument("--parallel", type=int, default=9, help="clusters at the same time")
    mode.add_argument("--etcd-results", type=pathlib.Path, help="a file that keeps the figures of etcd for later runs")
    mode.add_argument("--keep", action="store_true", help="print each trial, and keep its logs and data")
    mode = modes.add_parser("overload")
    mode.set_defaults(run=overload)
    mode.add_argument("--seconds", type=float, default=3600)
    mode.add_argument("--cores", type=float, help="the CPU quota of each node")
    mode.add_argument("--clients", type=int, default=12)
    mode.add_argument("--flags", default="", help="for the nodes")
    mode.add_argument("--max-mb", type=int, default=8000, help="of disk and of memory, for all nodes together")
    args = parser.parse_args()
    missed = args.run(args)
    print("a requirement was not met" if missed else "all requirements were met")
    raise SystemExit(int(missed))


if __name__ == "__main__":
    main()
