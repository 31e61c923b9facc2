#!/usr/bin/env python3
"""compare — rates of reads and writes, as ratios to the limits of the machine and to other servers.

    tools/bench/compare.py build/release                       all groups; about ten minutes
    tools/bench/compare.py build/release reads writes --other before=PATH/rqlited --other remote=http://127.0.0.1:4001

Servers get the same load from wrk in alternating rounds, so that other work on the machine affects all of them. Each line has the
median rate, and the median and range of the ratios of the rounds. Results are checked after the load. One line uses point_load
instead of wrk, because wrk needs more CPU time for a point read than P does.

    P   read_probe: one thread, one prepared SELECT
    L   limit_probe: three processes that do the minimum for a replicated, durable write
    S   insert_probe: SQLite alone, with a sync for each transaction

--other takes a program with the flags of rqlite, or the URL of a running server with its API. The table foo is replaced there.
"""
import argparse
import collections
import contextlib
import json
import os
import statistics
import subprocess
import threading
import time
import urllib.parse
import urllib.request

from harness import Cluster, free_ports, until

HERE = os.path.dirname(os.path.abspath(__file__))

ROWS = 10_000
TABLE = "CREATE TABLE foo (id INTEGER NOT NULL PRIMARY KEY, name TEXT, age INTEGER)"
POINT = '[["SELECT id, name, age FROM foo WHERE id=?", ID]]'
INSERT = ["INSERT INTO foo(name, age) VALUES(?, ?)", "fiona", 20]
SCAN = "/db/query?level=none&q=" + urllib.parse.quote("SELECT id, name, age FROM foo")
Run = collections.namedtuple("Run", "rate p99_us requests")


def fill_sql(rows):
    return (f"WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {rows}) "
            "INSERT INTO foo SELECT i, 'name of row ' || i, i % 100 FROM n")


def result(url, body=None):
    request = urllib.request.Request(url, body and body.encode(), {"Content-Type": "application/json"})
    with urllib.request.urlopen(request, timeout=300) as response:
        text = response.read()
    assert b'"error"' not in text, f"{url}: {text[:300]}"
    return json.loads(text)["results"][-1]


def row_count(url):
    return result(url + "/db/query?level=strong", '["SELECT count(*) FROM foo"]')["values"][0][0]


def wait_listening(port):
    """Does not connect: a follower of limit_probe takes its first connection for that of the leader."""
    for _ in range(1000):
        with open("/proc/net/tcp", encoding="ascii") as table:
            if f"0100007F:{port:04X} 00000000:0000 0A" in table.read():
                return
        time.sleep(0.03)
    raise AssertionError(f"no process listens at port {port}")


def memory_mb(node):
    return f"{node.memory_kb() / 1024:.1f} MB resident, {node.memory_kb('RssAnon') / 1024:.1f} MB of it not from files"


def url_of(node):
    return f"http://127.0.0.1:{node.http}"


def wrk(url, clients, seconds, body="", rows=0):
    out = subprocess.check_output(["wrk", "-t1", f"-c{clients}", f"-d{seconds}s", "-s", os.path.join(HERE, "compare.lua"),
                                   url, "--", body, str(rows)], text=True)
    requests, us, p99_us, errors = map(float, out.split("result")[-1].split())
    assert errors == 0, f"{url}:\n{out}"
    assert requests > 0, f"{url}:\n{out}"
    return Run(requests / us * 1e6, p99_us, int(requests))


class Bench(contextlib.ExitStack):
    """The processes of one group. They end with it."""

    def __init__(self, args):
        super().__init__()
        self.args, self.program = args, os.path.join(args.build, "rqlited")

    def probe(self, name, port, *arguments):
        process = self.enter_context(subprocess.Popen([os.path.join(self.args.build, name), *map(str, arguments)]))
        self.callback(process.kill)
        wait_listening(port)
        return f"http://127.0.0.1:{port}"

    def read_probe(self):
        port, = free_ports(1)
        return self.probe("read_probe", port, port, TABLE + ";" + fill_sql(ROWS))

    def limit_probe(self):
        ports = free_ports(3)
        directories = [self.enter_context(Cluster(self.program)).root for _ in ports]
        for port, directory in zip(ports[1:], directories[1:]):
            self.probe("limit_probe", port, "follower", port, directory)
        return self.probe("limit_probe", ports[0], "leader", *ports, directories[0])

    def nodes(self, count, program=None, flags=()):
        cluster = self.enter_context(Cluster(program or self.program))
        for i in range(count):
            join = ["-join", f"localhost:{cluster.nodes[0].raft}"] if i else []
            cluster.node(str(i + 1), flags=[*flags, *join]).start().wait_ready()
        return cluster.nodes

    def filled(self, url, rows=ROWS):
        result(url + "/db/execute?db_timeout=5m", json.dumps(["DROP TABLE IF EXISTS foo", TABLE, fill_sql(rows)]))
        return url

    def settled(self, count, rows, program=None):
        """The URL of a cluster that has finished the work that a large table causes."""
        nodes = self.nodes(count, program)
        url = self.filled(url_of(nodes[0]), rows)
        for node in nodes:
            result(url_of(node) + "/db/query?level=linearizable&linearizable_timeout=5m", '["SELECT 1"]')
            until(lambda: node.request("POST", "/snapshot", timeout_s=300).status < 300, "a snapshot", 300)
        return url

    def servers(self, count, flags=()):
        """{name: URL} of this build, then of the others"""
        named = [("rqlited", self.program)] + [other.split("=", 1) for other in self.args.other]
        return {name: self.filled(where if "://" in where else url_of(self.nodes(count, where, flags)[0])) for name, where in named}

    def read(self, url, clients, level="none", rows=ROWS):
        url += "/db/query?level=" + level
        run = wrk(url, clients, self.args.seconds, POINT, rows)
        assert result(url, POINT.replace("ID", "1234"))["values"] == [[1234, "name of row 1234", 34]], f"{url}: wrong row"
        return run

    def read_without_wrk(self, url, clients):
        """The same requests from point_load, which also checks the id in each response."""
        address, body = urllib.parse.urlsplit(url), POINT.replace("ID", "#" * len(str(ROWS)))
        request = (f"POST /db/query?level=none HTTP/1.1\r\nHost: {address.netloc}\r\n"
                   f"Content-Type: application/json\r\nContent-Length: {len(body)}\r\n\r\n{body}")
        arguments = map(str, (address.port, clients, self.args.seconds, ROWS, request))
        requests, us = map(int, subprocess.check_output([os.path.join(self.args.build, "point_load"), *arguments]).split())
        return Run(requests / us * 1e6, 0, requests)

    def scan(self, url):
        run = wrk(url + SCAN, 1, self.args.seconds)
        assert len(result(url + SCAN)["values"]) == ROWS, f"{url}: wrong number of rows"
        return run

    def write(self, url, clients, batch=1, check=True):
        """The rate is in rows per second."""
        before = check and row_count(url)
        run = wrk(url + "/db/execute" + ("?transaction" if batch > 1 else ""), clients, self.args.seconds, json.dumps([INSERT] * batch))
        assert not check or row_count(url) - before >= run.requests * batch, f"{url}: acknowledged rows are missing"
        return run._replace(rate=run.rate * batch)

    def sqlite_alone(self, path, batch):
        arguments = map(str, (path, self.args.seconds, batch, "DROP TABLE IF EXISTS foo;" + TABLE))
        requests, us = map(int, subprocess.check_output([os.path.join(self.args.build, "insert_probe"), *arguments]).split())
        return Run(requests * batch / us * 1e6, 0, requests)

    def compare(self, title, targets, measure, figure="rate"):
        """Calls measure(target) for each in turn. The ratios are those of the first target to the others."""
        rounds = [[getattr(measure(t), figure) for t in targets.values()] for _ in range(self.args.rounds)]
        print(title)
        for i, name in enumerate(targets):
            ratios = [r[0] / r[i] for r in rounds]
            ratio = f"   ratio {statistics.median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})" if i else ""
            print(f"  {name:14} {statistics.median(r[i] for r in rounds):10,.0f} {'/s' if figure == 'rate' else 'µs'}{ratio}", flush=True)


def reads(b):
    servers = {**b.servers(1), "P": b.read_probe()}
    local = {name: url for name, url in servers.items() if url.startswith("http://127.0.0.1:")}
    b.compare("point read, level none, 64 clients of point_load", local, lambda url: b.read_without_wrk(url, 64))
    for clients in (64, 1):
        b.compare(f"point read, level none, {clients} clients", servers, lambda url: b.read(url, clients))
    b.compare(f"SELECT of {ROWS:,} rows, 1 client", servers, b.scan)


def disk(b):
    b.compare("point read, -on-disk, 64 clients", {**b.servers(1, ["-on-disk"]), "P": b.read_probe()}, lambda url: b.read(url, 64))


def levels(b):
    nodes = b.nodes(3)
    b.filled(url_of(nodes[0]))
    for role, node in (("leader", nodes[0]), ("follower", nodes[1])):
        b.compare(f"point read, {role}, 64 clients", {level: level for level in ("linearizable", "none")},
                  lambda level: b.read(url_of(node), 64, level))


def beside_scans(b, url, count):
    """With rqbench, which counts each request once. wrk weights a pause by its length: one pause of the machine would decide p99."""
    done, finished = threading.Event(), []

    def scan():
        while not done.is_set():
            finished.append(result(url + "/db/query?level=none", '["SELECT sum(length(name) * age) FROM foo"]'))

    threads = [threading.Thread(target=scan) for _ in range(count)]
    for thread in threads:
        thread.start()
    try:
        out = subprocess.check_output([os.path.join(b.args.build, "rqbench"), "-a", url.removeprefix("http://"), "-c", "16",
                                       "-d", f"{b.args.seconds}s", "-workload", "read-none", "-json"])
    finally:
        done.set()
        for thread in threads:
            thread.join()
    assert len(finished) >= count, "a scan has failed"
    server = json.loads(out)["servers"][0]
    return Run(server["requests_per_second"], server["latency_ns"]["p99"] / 1e3, 0)


def scans(b):
    for name, program in [("rqlited", None)] + [other.split("=", 1) for other in b.args.other if "://" not in other]:
        url = b.settled(1, 1_000_000, program)
        b.compare(f"p99 of point reads, 16 clients, {name}", {"two scans": 2, "alone": 0}, lambda count: beside_scans(b, url, count), "p99_us")


def writes(b):
    servers, probe = b.servers(3), b.limit_probe()
    for clients in (1, 16, 64, 256):
        b.compare(f"one-row writes, {clients} clients", {**servers, "L": probe}, lambda url: b.write(url, clients, check=url != probe))


def bulk(b):
    files = {"S": os.path.join(b.enter_context(Cluster(b.program)).root, "alone.db"), "S in memory": ":memory:"}
    b.compare("rows, 100 a request, 4 clients", {**b.servers(3), **files},
              lambda target: b.write(target, 4, 100) if "://" in target else b.sqlite_alone(target, 100))


def size(b):
    tables = {f"{rows:,}": (b.settled(3, rows), rows) for rows in (10_000_000, ROWS)}
    b.compare("point read by rows in the table, 64 clients", tables, lambda t: b.read(t[0], 64, rows=t[1]))
    b.compare("one-row writes by rows in the table, 64 clients", tables, lambda t: b.write(t[0], 64))


def memory(b):
    node, = b.nodes(1, flags=["-on-disk"])
    print(f"memory, -on-disk\n  idle: {memory_mb(node)}")
    url, written = b.filled(url_of(node), 1), 0
    while written < 1_000_000:
        written += b.write(url, 64, check=False).requests
    print(f"  after {written:,} writes: {memory_mb(node)}")
    assert row_count(url) > written, "acknowledged rows are missing"


def main():
    groups = {f.__name__: f for f in (reads, disk, levels, scans, writes, bulk, size, memory)}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("build", help="directory with rqlited, rqbench, point_load, and the three probes")
    parser.add_argument("groups", nargs="*", help=", ".join(groups))
    parser.add_argument("--other", action="append", default=[], metavar="NAME=PROGRAM|URL")
    parser.add_argument("--seconds", type=int, default=2)
    parser.add_argument("--rounds", type=int, default=5)
    args = parser.parse_args()
    if set(args.groups) - set(groups):
        parser.error("the groups are " + ", ".join(groups))
    for name in args.groups or groups:
        with Bench(args) as bench:
            groups[name](bench)


if __name__ == "__main__":
    main()
