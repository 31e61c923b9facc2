#!/usr/bin/env python3
"""hostile_tenants — what a tenant notices of another one that takes as much of a shared resource as it can.

    tools/bench/hostile_tenants.py                       all rows, about eight minutes
    tools/bench/hostile_tenants.py --only threads --rounds 5 --in-memory

Each row has a new cluster of three nodes, with an automatic backup and a log archive. The neighbour sends point reads and
inserts to the leader at a fixed rate: by turns beside a process that only burns CPU, and beside the hostile tenant. The table
has the medians of the p99 in ms, and their ratio. "First read" is the longest time of the neighbour's first request during
an attack, when its database may be closed. "Backup age" is the highest at the end of an attack; the interval is 2 s.
At last a new node restores the backup, and must have all rows of the neighbour.

The exit status is 1 after a failed request of the neighbour, an election, or a backup that is late or incomplete.
Needs the targets rqlited and rqbench of --build."""
import argparse
import collections
import contextlib
import dataclasses
import datetime
import json
import os
import signal
import socket
import statistics
import subprocess
import sys
import threading
import time
import uuid

from application_workloads import WORKLOADS
from harness import NETWORK_ERRORS, Cluster, until, wait_leader

HERE = os.path.dirname(os.path.abspath(__file__))
RATE, BACKUP_AGE_MAX_S = 200, 6
PAUSE_S = 0.05  # between the requests of a hostile client, which would otherwise take the processors from the nodes


def numbers(count):
    return f"(WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM c LIMIT {count}) SELECT i FROM c)"


@dataclasses.dataclass
class Tenant:
    """What the clients of a hostile tenant send, again and again."""
    path: str
    body: list = None  # None: the method is GET
    clients: int = 8
    reads_response: bool = True
    has_keys: bool = False
    databases: int = 1
    limits: dict = None
    setup: tuple = ("CREATE TABLE t(v)",)
    flags: tuple = ()
    wrapper: tuple = ()


SMALL = {"size": 1_000_000}
FILLED = (f"CREATE TABLE t AS SELECT randomblob(10000) AS v FROM {numbers(2000)}",)
COSTLY = "length(hex(zeroblob(2000000 + i)))"
TENANTS = {
    "event_loop": Tenant("query?level=none", ["SELECT count(*) FROM t a JOIN t b USING (costly)"],
                         setup=(f"CREATE TABLE t AS {numbers(7)[1:-1]}", f"ALTER TABLE t ADD COLUMN costly AS ({COSTLY})")),
    "threads": Tenant("query", [f"SELECT count(*) FROM {numbers(10**9)}"], clients=64),
    "read_connections": Tenant("query", [f"SELECT sum({COSTLY}) FROM {numbers(1000)}"], clients=32, limits={"statement_timeout": "100ms"}),
    "memory": Tenant("query", [f"SELECT hex(zeroblob(10000000)) FROM {numbers(5)}"], clients=10, reads_response=False),
    "disk": Tenant("request", ["REPLACE INTO t(rowid, v) VALUES(1, 1) RETURNING hex(randomblob(20000))"], has_keys=True, limits=SMALL),
    "temporary_space": Tenant("execute", [f"CREATE TEMP TABLE x AS SELECT zeroblob(100000) FROM {numbers(100000)}"], limits=SMALL),
    "open_databases": Tenant("query", ["SELECT v FROM t"], clients=2, reads_response=False, databases=2, setup=FILLED,
                             flags=("-db-max-open", "2")),
    "connections": Tenant("execute", [f"INSERT INTO t SELECT count(*) FROM {numbers(10**9)}"], clients=900, reads_response=False,
                          wrapper=("prlimit", "--nofile=1024")),
    "log": Tenant("execute", ["REPLACE INTO t(rowid, v) VALUES(1, randomblob(4000000))"]),
    "backups": Tenant("backup?vacuum", clients=4, reads_response=False, setup=FILLED),
}


def send(node, method, path, body=None):
    response = node.request(method, f"/databases/{path}", body, timeout_s=60)
    assert response.status < 300, response
    assert '"error"' not in response.text, response
    return response


class Attack:
    """The clients of a hostile tenant, during a `with` block. `statuses` counts their responses."""

    def __init__(self, node, tenant, statuses):
        self.node, self.tenant, self.statuses = node, tenant, statuses
        self.ended, self.sockets = threading.Event(), set()
        self.threads = [threading.Thread(target=self.client, args=(i % tenant.databases,)) for i in range(tenant.clients)]

    def __enter__(self):
        for thread in self.threads:
            thread.start()

    def __exit__(self, *_):
        self.ended.set()
        for each in list(self.sockets):
            with contextlib.suppress(OSError):
                each.shutdown(socket.SHUT_RDWR)
        for thread in self.threads:
            thread.join()

    def client(self, database):
        while not self.ended.wait(PAUSE_S):
            with contextlib.suppress(*NETWORK_ERRORS), contextlib.closing(self.node.client(60)) as client:
                client.connect()
                self.sockets.add(client.connection.sock)
                if not self.ended.is_set():
                    self.request(client.connection, f"/databases/hostile{database}/db/{self.tenant.path}")

    def request(self, connection, path):
        headers = {"Idempotency-Key": uuid.uuid4().hex} if self.tenant.has_keys else {}
        if self.tenant.body:
            connection.request("POST", path, json.dumps(self.tenant.body), headers)
        else:
            connection.request("GET", path)
        if not self.tenant.reads_response:
            self.statuses["unread"] += 1
            self.ended.wait()
            return
        self.statuses["sent"] += 1
        response = connection.getresponse()
        self.statuses["refused" if b'"error"' in response.read() or response.status != 200 else "succeeded"] += 1


@contextlib.contextmanager
def busy_process():
    with subprocess.Popen(["sh", "-c", "while :; do :; done"]) as process:
        try:
            yield
        finally:
            process.kill()


class Bench:
    def __init__(self, given, cluster, tenant):
        self.given, self.cluster, self.failures = given, cluster, []
        self.backup = cluster.write_json("backup.json", {"version": 1, "type": "file", "interval": "2s", "archive": True,
                                                         "sub": {"dir": f"{cluster.root}/store", "name": "db"}})
        flags = ["-auto-backup", self.backup, *tenant.flags, *([] if given.in_memory else ["-on-disk"])]
        first = cluster.start("1", flags=flags, wrapper=tenant.wrapper)
        for name in "23":
            cluster.start(name, flags=[*flags, "-join", f"localhost:{first.raft}"], wrapper=tenant.wrapper)
        self.leader = wait_leader(cluster.nodes)
        send(self.leader, "PUT", "neighbour")
        for i in range(tenant.databases):
            send(self.leader, "PUT", f"hostile{i}")
            send(self.leader, "POST", f"hostile{i}/db/execute", tenant.setup)
            if tenant.limits:
                send(self.leader, "PATCH", f"hostile{i}", {"limits": tenant.limits})
        self.neighbour(1)
        self.wait_for_backup()

    def rqbench(self, workload, seconds):
        path = os.path.join(self.cluster.root, workload)
        with open(path, "w", encoding="ascii") as f:
            f.write(WORKLOADS[workload])
        return subprocess.Popen([f"{self.given.build}/rqbench", "-a", f"127.0.0.1:{self.leader.http}", "-database", "neighbour", "-json", "-k",
                                 "-workload", path, "-c", "8", "-r", str(RATE), "-d", f"{seconds}s"], stdout=subprocess.PIPE, text=True)

    def neighbour(self, seconds):
        """Returns the p99 of reads and of writes, in ms."""
        p99 = []
        for process in [self.rqbench(workload, seconds) for workload in ("point_read", "insert")]:
            output = process.communicate()[0]
            if process.returncode != 0:
                self.failures.append(f"requests of the neighbour failed: {output}")
            p99.append(json.loads(output)["servers"][0]["latency_ns"]["p99"] / 1e6 if output else float("inf"))
        return p99

    def first_read_ms(self):
        began = time.monotonic()
        send(self.leader, "POST", "neighbour/db/query", ["SELECT 1"])
        return (time.monotonic() - began) * 1000

    def backup_time(self):
        """When the backup last had all data, rounded down to a second."""
        text = self.leader.status().get("auto_backups", {}).get("last_current_time")
        return datetime.datetime.fromisoformat(text).timestamp() if text else 0

    def wait_for_backup(self):
        now = time.time()
        until(lambda: self.backup_time() > now, lambda: f"a current backup:\n{self.leader.tail()}", 60)

    def restores(self):
        self.wait_for_backup()
        restored = self.cluster.start("restored", flags=["-auto-restore", self.backup])
        counts = [send(node, "POST", "neighbour/db/query", ["SELECT count(*) FROM plain"]).rows() for node in (self.leader, restored)]
        return counts[0] == counts[1]


def comparison(values, references):
    value, reference = statistics.median(values), statistics.median(references)
    return f"{value:.1f} / {reference:.1f} = {value / reference:.2f}"


def measure(given, cluster, name):
    """Prints a row of the table. Returns what has failed."""
    bench = Bench(given, cluster, TENANTS[name])
    term = bench.leader.status("store.raft.term")
    references, values, first_reads, ages, statuses = [], [], [], [], collections.Counter()
    for _ in range(given.rounds):
        with busy_process():
            references.append(bench.neighbour(given.seconds))
        with Attack(bench.leader, TENANTS[name], statuses):
            time.sleep(0.5)
            first_reads.append(bench.first_read_ms())
            values.append(bench.neighbour(given.seconds))
            ages.append(time.time() - bench.backup_time())
        bench.wait_for_backup()
    if bench.leader.status("store.raft.term") != term:
        bench.failures.append("there was an election")
    if max(ages) > BACKUP_AGE_MAX_S:
        bench.failures.append("the backup was late")
    if not bench.restores():
        bench.failures.append("the restored database lacks rows")
    reads, writes = map(comparison, zip(*values), zip(*references), strict=True)
    requests = ", ".join(f"{count} {status}" for status, count in statuses.items())
    print(f"| {name} | {reads} | {writes} | {max(first_reads):.0f} ms | {max(ages):.0f} s | {requests} | {len(bench.failures)} |", flush=True)
    return [f"{name}: {failure}" for failure in bench.failures]


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--build", type=os.path.abspath, default=os.path.join(HERE, "../../build/release"))
    parser.add_argument("--only", action="append", choices=TENANTS, help="may be repeated")
    parser.add_argument("--seconds", type=float, default=6, help="of each measurement")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--in-memory", action="store_true", help="without -on-disk")
    given = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # so that the servers are stopped
    print("| Resource | p99 of reads | p99 of writes | First read | Backup age | Hostile requests | Failures |")
    print("|---|---|---|---|---|---|---|", flush=True)
    failures = []
    for name in given.only or TENANTS:
        try:
            with Cluster(f"{given.build}/rqlited") as cluster:
                failures += measure(given, cluster, name)
        except AssertionError as failure:
            failures.append(f"{name}: {failure}")
    sys.exit("\n".join(failures) or 0)


if __name__ == "__main__":
    main()
