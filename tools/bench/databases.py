#!/usr/bin/env python3
"""databases — what many databases cost, on three nodes with -on-disk.

    tools/bench/databases.py --postgres --sqld SQLD --before OTHER/rqlited
    tools/bench/databases.py --only inserts --only open --spread 200

    idle          memory, descriptors and restart of a node with --idle closed databases, against an empty node
    catch_up      bytes that a follower receives when it has missed changes in 10 of them, and the log is compacted
    create        --spread databases with a schema, against sqld
    open          the first query on a closed database, against a further one
    inserts       one row each, 64 clients: --spread databases against one
    transactions  sign-ups, 32 clients, 2 ms from the cluster: 32 databases against one, and against PostgreSQL
    neighbour     p99 of writes beside a CREATE INDEX in another database, against that beside a busy process
    default       a short run of applications.py against --before

Needs the targets rqlited, rqbench and delay_relay of --build, and about 300 KB of disk for each of --idle."""
import argparse
import concurrent.futures
import contextlib
import json
import os
import re
import signal
import statistics
import subprocess
import sys
import time

import postgres
from application_workloads import WORKLOADS
from harness import Client, Cluster, eventually, free_ports, until, wait_leader

HERE = os.path.dirname(os.path.abspath(__file__))
LIMIT_S, CREATORS, CHANGED = 600, 8, 10
SCHEMA = ["CREATE TABLE person(id INTEGER PRIMARY KEY, mail TEXT UNIQUE)", "CREATE TABLE post(id INTEGER PRIMARY KEY, person, body TEXT)"]


def report(measure, value, reference=None):
    against = "" if reference is None else f"{reference:,.2f}"
    print(f"| {measure} | {value:,.2f} | {against} | {f'{value / reference:.2f}' if reference else ''} |", flush=True)


def send(client, method, path, body=None, **options):
    response = client.request(method, path, body, **options)
    assert response.status < 300, f"{path}: {response.status} {response.text}"
    assert '"error"' not in response.text, f"{path}: {response.status} {response.text}"
    return response


def seconds_of(function, *arguments):
    begun = time.perf_counter()
    function(*arguments)
    return time.perf_counter() - begun


def descriptors(node):
    folder, targets = f"/proc/{node.process.pid}/fd", []
    for name in os.listdir(folder):
        with contextlib.suppress(FileNotFoundError):
            targets.append(os.readlink(f"{folder}/{name}"))
    return targets


class Bench:
    def __init__(self, given, cluster, flags):
        self.given, self.cluster, self.nodes = given, cluster, cluster.three(["-on-disk", *flags])
        self.leader = wait_leader(self.nodes)
        self.follower = next(n for n in reversed(self.nodes) if n is not self.leader)

    def execute(self, name, *statements):
        send(self.leader, "POST", f"/databases/{name}/db/execute", list(statements), timeout_s=LIMIT_S)

    def settle(self):
        index = self.leader.status("store.raft")["commit_index"]
        until(lambda: all(n.status("store.raft")["applied_index"] >= index for n in self.nodes), lambda: "the log is applied", LIMIT_S)

    def wait_closed(self):
        self.settle()
        until(lambda: time.sleep(0.3) or not any("/databases/0" in path for n in self.nodes for path in descriptors(n)),
              lambda: "all databases are closed", LIMIT_S)

    def rqbench(self, workload, *flags, port=None):
        path = os.path.join(self.cluster.root, workload)
        with open(path, "w", encoding="ascii") as f:
            f.write(WORKLOADS[workload])
        done = subprocess.run([f"{self.given.build}/rqbench", "-a", f"127.0.0.1:{port or self.leader.http}", "-json", "-workload", path,
                               *map(str, flags)], capture_output=True, text=True, check=False)
        assert done.returncode == 0, f"rqbench, {workload}: {done.stdout}{done.stderr}"
        self.settle()
        return json.loads(done.stdout)["servers"][0]

    def rates(self, workload, clients, databases, port=None):
        """Medians of alternating runs: so many databases, and only `default`."""
        rounds = [[self.rqbench(workload, "-c", clients, "-w", "0.3s", "-d", f"{self.given.seconds}s", "-databases", count, port=port)
                   ["requests_per_second"] for count in (databases, 0)] for _ in range(self.given.rounds)]
        return [statistics.median(column) for column in zip(*rounds)]

    def spawn(self, *command, **options):
        process = self.cluster.enter_context(subprocess.Popen(list(map(str, command)), **options))
        self.cluster.callback(process.kill)
        return process

    def relay(self, target):
        port = free_ports(1)[0]
        assert self.spawn(f"{self.given.build}/delay_relay", 2000, port, target, stdout=subprocess.PIPE).stdout.readline()
        return port


def restart_ms(node):
    node.terminate(LIMIT_S)
    begun = time.perf_counter()
    node.start()
    while not node.ready():  # wait_ready polls too rarely
        assert node.running(), node.tail()
        assert time.perf_counter() - begun < LIMIT_S, node.tail()
        time.sleep(0.001)
    return 1000 * (time.perf_counter() - begun)


def idle_measures(b):
    for node in b.nodes:
        send(node, "POST", "/snapshot", timeout_s=LIMIT_S)
    node, cpu = b.follower, b.follower.cpu_seconds()
    time.sleep(b.given.seconds)
    return {"% of a processor": 100 * (node.cpu_seconds() - cpu) / b.given.seconds, "MB, leader": b.leader.memory_kb() / 1024,
            "MB, follower": node.memory_kb() / 1024, "descriptors": min(time.sleep(0.2) or len(descriptors(node)) for _ in range(3)),
            "ms to restart": statistics.median(restart_ms(node) for _ in range(5)), "MB after the restart": node.memory_kb() / 1024}


def idle(b):
    empty = idle_measures(b)
    b.rqbench("insert", "-c", 32, "-n", 0, "-databases", b.given.idle)
    b.wait_closed()
    for measure, value in idle_measures(b).items():
        report(f"{b.given.idle} idle databases against none: {measure}", value, empty[measure])
    if "catch_up" in b.given.only:
        catch_up(b)


def catch_up(b):
    b.follower.terminate(LIMIT_S)
    for i in range(CHANGED):
        b.execute(f"rqbench-{i}", "INSERT INTO plain(name) VALUES(randomblob(20000))")
    for _ in range(3):  # the log is compacted only when the catalog has been stored
        b.leader.execute("PRAGMA user_version=1")
        send(b.leader, "POST", "/snapshot?trailing_logs=1", timeout_s=LIMIT_S)
        time.sleep(1)
    b.follower.start().wait_ready(LIMIT_S)
    b.settle()
    received = int(re.search(r'peer_bytes_total{direction="in"} (\d+)', b.follower.request("GET", "/metrics").text)[1])
    assert "installed the snapshot" in b.follower.log_since_start(), "the follower has caught up from the log"
    rows = [send(b.follower, "POST", f"/databases/rqbench-{i}/db/query?level=none", ["SELECT page_count FROM plain, pragma_page_count"])
            .json()["results"][0]["values"] for i in range(CHANGED)]
    report(f"catch-up: KB received, against the size of the {CHANGED} databases", received / 1024, sum(4 * r[0][0] for r in rows))


def creations_per_second(count, ports, create_one):
    def some(first):
        with contextlib.ExitStack() as stack:
            clients = [stack.enter_context(contextlib.closing(Client(port, LIMIT_S, "127.0.0.1", None))) for port in ports]
            for i in range(first, count, CREATORS):
                create_one(f"t{i}", *clients)
    with concurrent.futures.ThreadPoolExecutor(CREATORS) as pool:
        return count / seconds_of(lambda: list(pool.map(some, range(CREATORS))))


def create_here(name, client):
    send(client, "PUT", f"/databases/{name}")
    send(client, "POST", f"/databases/{name}/db/execute", SCHEMA)


def create_in_sqld(name, client, admin):
    send(admin, "POST", f"/v1/namespaces/{name}/create", {"durability_mode": "strong"})
    requests = [*({"type": "execute", "stmt": {"sql": sql}} for sql in SCHEMA), {"type": "close"}]
    for _ in range(1000):  # sqld 0.24.33 sometimes does not know a namespace right after its creation
        reply = client.request("POST", "/v2/pipeline", {"requests": requests}, headers={"x-namespace": name})
        if reply.status != 404:
            break
    assert reply.status == 200, reply.text
    assert all(result["type"] == "ok" for result in reply.json()["results"]), reply.text


def create(b):
    rate, reference = creations_per_second(b.given.spread, [b.leader.http], create_here), None
    b.settle()
    if b.given.sqld:
        for node in b.nodes:
            node.kill()
        ports = free_ports(2)
        b.spawn(b.given.sqld, "-d", f"{b.cluster.root}/sqld", "--enable-namespaces", "--http-listen-addr", f"127.0.0.1:{ports[0]}",
                "--admin-listen-addr", f"127.0.0.1:{ports[1]}", stdout=subprocess.DEVNULL, env={**os.environ, "RUST_LOG": "error"})
        for port in ports:
            eventually(lambda port=port: Client(port, 5, "127.0.0.1", None).request("GET", "/health").status, "sqld")
        reference = creations_per_second(b.given.spread, ports, create_in_sqld)
    report(f"databases created per second, {CREATORS} clients, against sqld", rate, reference)


def first_query(b):
    count = min(200, b.given.spread)
    creations_per_second(count, [b.leader.http], create_here)
    b.wait_closed()
    with contextlib.closing(b.leader.client()) as client:
        times = [[seconds_of(send, client, "POST", f"/databases/t{i}/db/query", ["SELECT mail FROM person WHERE id = 1"]) for _ in range(2)]
                 for i in range(count)]
    report("µs for a query: closed against open", *(1e6 * statistics.median(column) for column in zip(*times)))


def inserts(b):
    report(f"inserts per second: {b.given.spread} databases against one", *b.rates("insert", 64, b.given.spread))
    report("… MB of the leader", b.leader.memory_kb() / 1024)
    report("… its descriptors", len(descriptors(b.leader)))


def transactions(b):
    many, one = b.rates("tx_sign_up", 32, 32, b.relay(b.leader.http))
    report("sign-ups per second, 2 ms: 32 databases against one", many, one)
    if b.given.postgres:
        with postgres.Postgres() as reference:
            port = b.relay(reference.start().ports[0])
            report("… against PostgreSQL", many,
                   statistics.median(reference.rate("tx_sign_up", 32, b.given.seconds, port) for _ in range(b.given.rounds)))


def neighbour(b):
    """An expensive expression makes the statement long without a large table."""
    def p99_ms(seconds):
        return b.rqbench("insert", "-databases", 1, "-c", 4, "-d", f"{seconds:.2f}s")["latency_ns"]["p99"] / 1e6
    fill = "INSERT INTO big WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM c LIMIT ?) SELECT random() FROM c"
    index = "CREATE INDEX big_a ON big(a, length(hex(zeroblob(5000 + a % 2))))"
    send(b.leader, "PUT", "/databases/big")
    b.execute("big", "CREATE TABLE big(a)", [fill, 50000])
    rows = int(50000 * b.given.index_seconds / seconds_of(b.execute, "big", index))
    b.execute("big", "DROP INDEX big_a", "DELETE FROM big", [fill, rows])
    burner = b.spawn("sh", "-c", "while :; do :; done")
    reference = p99_ms(b.given.index_seconds / 3)
    burner.kill()
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        indexing = pool.submit(seconds_of, b.execute, "big", index)
        beside = p99_ms(b.given.index_seconds)
        report(f"p99 of writes in ms: beside a CREATE INDEX of {indexing.result():.0f} s against a busy process", beside, reference)


CLOSING = ["-db-idle-timeout", "1s"]
ROWS = {"create": (create, []), "open": (first_query, CLOSING), "inserts": (inserts, []), "transactions": (transactions, []),
        "neighbour": (neighbour, ["-db-write-timeout", "0"]), "idle": (idle, CLOSING)}


def main():
    names = [*ROWS, "catch_up", "default"]
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--build", type=os.path.abspath, default=os.path.join(HERE, "../../build/release"))
    parser.add_argument("--only", action="append", choices=names, metavar="ROW", help="may be repeated; catch_up includes idle")
    parser.add_argument("--idle", type=int, default=10000)
    parser.add_argument("--spread", type=int, default=1000)
    parser.add_argument("--seconds", type=float, default=2, help="of each run of rqbench")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--index-seconds", type=float, default=30)
    parser.add_argument("--postgres", action="store_true")
    parser.add_argument("--sqld", metavar="PROGRAM")
    parser.add_argument("--before", metavar="PROGRAM")
    given = parser.parse_args()
    given.only = given.only or names
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # so that the servers are stopped
    print("| Measure | Value | Reference | Ratio |\n|---|---|---|---|", flush=True)
    for name, (row, flags) in ROWS.items():
        if name in given.only or (name == "idle" and "catch_up" in given.only):
            with Cluster(f"{given.build}/rqlited") as cluster:
                row(Bench(given, cluster, flags))
    if given.before and "default" in given.only:
        subprocess.run([f"{HERE}/applications.py", f"before={given.before},-on-disk", f"now={given.build}/rqlited,-on-disk", "--build",
                        given.build, "--rounds", "1", "--seconds", str(given.seconds / 2), "--index-rows", "1000000"], check=True)


if __name__ == "__main__":
    try:
        main()
    except AssertionError as failure:
        sys.exit(str(failure))
