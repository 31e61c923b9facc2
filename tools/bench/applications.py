#!/usr/bin/env python3
"""applications — what applications send, on clusters of three nodes, with and without delay between the nodes.

    tools/bench/applications.py before=OTHER/rqlited now=build/release/rqlited --postgres       about ten minutes
    tools/bench/applications.py now=build/release/rqlited disk=build/release/rqlited,-on-disk --rows 'tx_.*/32$'
    tools/bench/applications.py now=build/release/rqlited --rows insert/64 --rate 5000
    tools/bench/applications.py before=OTHER/rqlited now=build/release/rqlited --rows 'point_read/(1|32)'      about a minute

A server is NAME=PROGRAM[,FLAG…]. Each round starts new clusters, and the servers take turns in each row. The table has the
medians of the rounds, and in parentheses the median, lowest and highest ratio to the first server. A row is named
WORKLOAD/CLIENTS, or WORKLOAD/CLIENTS/10ms with that round-trip time between the nodes. Clients send to the leader, unless
the name ends with /follower. They do not repeat a failed request or transaction. Reads have no `level`, so each server
uses its default.

    of the bound          the rate divided by that of one client times the number of clients
    log bytes per row     what a follower receives, including the headers of messages
    create_index          a follower's CPU time against the leader's; the largest growth of resident memory meanwhile

Needs the targets rqbench and delay_relay of --build."""
import argparse
import collections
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
from harness import Cluster, free_ports, until, wait_leader

HERE = os.path.dirname(os.path.abspath(__file__))
DELAY_MS, WARM_UP_S, LIMIT_S = 10, 0.2, 600


class Row(collections.namedtuple("Row", "workload clients delay_ms on_follower", defaults=(0, False))):
    def __str__(self):
        return (self.workload + (f"/{self.clients}" if self.clients else "") + (f"/{self.delay_ms}ms" if self.delay_ms else "")
                + ("/follower" if self.on_follower else ""))


TRANSACTIONS = ("tx_sign_up", "tx_bank")
PIPELINED = ("update_by_index", "mix_9_to_1", "insert", "bank_one_request", "insert_with_fts")
SHORT, LONG, INDEX = Row("tx_100_statements", 1), Row("tx_3000_statements", 1), Row("create_index", 0)
# The rows of a group share their clusters. A full-text index comes last, since it can affect other writes.
GROUPS = [
    [*(Row("insert", n) for n in (1, 16, 64, 256)), Row("point_read", 64), Row("insert_random_key", 32),
     *(Row(w, n) for w in TRANSACTIONS for n in (2, 4, 32)), SHORT, LONG],
    [*(Row(w, 64, DELAY_MS) for w in TRANSACTIONS), *(Row(w, n, DELAY_MS) for w in PIPELINED for n in (1, 64))],
    [Row("point_read", n, on_follower=on_follower) for n in (32, 1) for on_follower in (False, True)],
    [INDEX],
]
ON_REQUEST = [Row(w, 32) for w in ("upsert", "update_by_index", "mix_9_to_1", "claim_job", "bank_one_request", "insert_with_fts",
                                   "insert_beside_fts")]


def raft(node):
    return node.request("GET", "/status?key=store.raft", timeout_s=LIMIT_S).json()


def peak_mb(node, reset=False):
    if reset:
        with open(f"/proc/{node.process.pid}/clear_refs", "w", encoding="ascii") as f:
            f.write("5")
    return node.memory_kb("VmHWM") / 1024


def delay_relay(stack, build, delay_ms, target):
    """Returns a port that leads to the port `target`, with this round-trip time."""
    port, = free_ports(1)
    command = [os.path.join(build, "delay_relay"), str(round(delay_ms * 1000)), str(port), str(target)]
    relay = stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE))
    stack.callback(relay.kill)
    assert relay.stdout.readline(), "delay_relay did not start"
    return port


class Servers:
    def __init__(self, stack, given, server, delay_ms):
        program, *flags = server.split(",")
        self.given, self.cluster, self.nodes = given, stack.enter_context(Cluster(program)), []
        for name in "123":
            ports = free_ports(2)
            own = ["-join", f"localhost:{self.nodes[0].raft}"] if self.nodes else []
            if delay_ms:
                own += ["-raft-adv-addr", f"127.0.0.1:{delay_relay(stack, given.build, delay_ms, ports[1])}"]
            self.nodes.append(self.cluster.node(name, ports, flags + own).start())
            self.nodes[-1].wait_ready()

    def settle(self):
        """Waits until all nodes have applied the log. Returns the leader and the followers."""
        leader = wait_leader(self.nodes)
        index = raft(leader)["commit_index"]
        until(lambda: all(raft(n)["applied_index"] >= index for n in self.nodes), lambda: "the followers apply the log", LIMIT_S)
        return leader, [n for n in self.nodes if n is not leader]

    def rqbench(self, workload, *flags, text=None, on_follower=False):
        path = os.path.join(self.cluster.root, workload)
        with open(path, "w", encoding="ascii") as f:
            f.write(text or WORKLOADS[workload])
        leader, followers = self.settle()
        node = followers[0] if on_follower else leader
        done = subprocess.run([os.path.join(self.given.build, "rqbench"), "-a", f"127.0.0.1:{node.http}", "-json", "-k",
                               "-timeout", f"{LIMIT_S}s", "-workload", path, *flags], capture_output=True, text=True, check=False)
        assert done.stdout.startswith("{"), f"rqbench, {workload}: {done.stdout}{done.stderr}"
        self.settle()  # the other servers get an idle machine
        return json.loads(done.stdout)["servers"][0]

    def rows_and_bytes(self):
        leader, followers = self.settle()
        received = re.search(rb'peer_bytes_total{direction="in"} (\d+)', followers[0].request("GET", "/metrics").body)
        return leader.rows("SELECT count(*) FROM doc")[0][0], int(received[1])

    def load(self, row):
        """Returns the measures of a row, and the reasons of failures."""
        for_bound = row.delay_ms and row.clients == 1  # its rate hardly varies
        flags = ["-c", str(row.clients), "-d", f"{self.given.seconds / (3 if for_bound else 1):.3f}s", "-r", str(self.given.rate)]
        if row.clients > 1:
            flags += ["-w", f"{WARM_UP_S}s"]
        counted = row.workload == "insert_random_key"
        if counted:
            self.rqbench(row.workload, "-n", "0")
            before = self.rows_and_bytes()
        result = self.rqbench(row.workload, *flags, on_follower=row.on_follower)
        measures = {"per second": result["requests_per_second"]}
        if result["failed"] or row.workload in TRANSACTIONS:
            measures["% failed"] = 100 * result["failed"] / max(1, result["failed"] + result["requests"])
        if self.given.rate:
            measures.update({f"ms, {q}": result["latency_ns"][q] / 1e6 for q in ("p50", "p90", "p99", "p99.9", "max")})
        if counted:
            after = self.rows_and_bytes()
            measures["log bytes per row"] = (after[1] - before[1]) / max(1, after[0] - before[0])
        return measures, result["failures"]

    def create_index(self):
        leader, _ = self.settle()
        leader.execute("CREATE TABLE big(id INTEGER PRIMARY KEY, a)")
        for first in range(0, self.given.index_rows, 500000):
            leader.execute("INSERT INTO big(a) WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM c LIMIT ?) SELECT random() FROM c",
                           min(500000, self.given.index_rows - first), timeout_s=LIMIT_S)
        leader, followers = self.settle()
        members = [leader, *followers]
        for member in members:  # a snapshot of the table would count as work for the index
            member.request("POST", "/snapshot", timeout_s=LIMIT_S)
        term, before = raft(leader)["term"], [(m.cpu_seconds(), peak_mb(m, reset=True)) for m in members]
        begun = time.monotonic()
        leader.execute("CREATE INDEX big_a ON big(a)", timeout_s=LIMIT_S)
        seconds = time.monotonic() - begun
        self.settle()
        cpu, grown = zip(*((m.cpu_seconds() - c, peak_mb(m) - mb) for m, (c, mb) in zip(members, before)))
        return {"seconds": seconds, "CPU seconds, leader": cpu[0], "CPU time, follower / leader": max(cpu[1:]) / max(cpu[0], 0.01),
                "new terms": raft(leader)["term"] - term, "MB more at the peak, leader": grown[0],
                "MB more at the peak, follower": max(grown[1:]),
                "MB of the index": leader.rows("SELECT pgsize FROM dbstat('main', 1) WHERE name = 'big_a'")[0][0] / 2**20}, {}


def derived(row, measured):
    """Measures that compare the row with earlier ones of the same round and server."""
    rate, alone = measured[row].get("per second"), row._replace(clients=1)
    if row == LONG and SHORT in measured and rate:
        return {"time / that of 100 statements": measured[SHORT]["per second"] / rate}
    if row.delay_ms and row != alone and measured.get(alone, {}).get("per second"):
        return {"of the bound": rate / row.clients / measured[alone]["per second"]}
    return {}


class Table:
    def __init__(self, names):
        self.names, self.failures = names, collections.Counter()
        self.values = collections.defaultdict(dict)  # [row][measure][server][round]

    def add(self, row, name, number, measures):
        for measure, value in measures.items():
            self.values[row].setdefault(measure, collections.defaultdict(dict))[name][number] = value

    def cell(self, servers, name):
        values, first = servers[name], servers[self.names[0]]
        if not values:
            return ""
        median = statistics.median(values.values())
        text = f"{median:,.0f}" if median >= 100 else f"{median:.3g}"
        ratios = [value / first[number] for number, value in values.items() if first.get(number)]
        if name == self.names[0] or not ratios or not median:
            return text
        return f"{text} ({statistics.median(ratios):.2f} ×, {min(ratios):.2f} to {max(ratios):.2f})"

    def print(self):
        lines = [["Row", "Measure", *self.names]]
        lines += [[str(row), measure, *(self.cell(servers, name) for name in self.names)]
                  for row, measures in self.values.items() for measure, servers in measures.items()]
        widths = [max(map(len, column)) for column in zip(*lines)]
        lines.insert(1, ["-" * width for width in widths])
        for line in lines:
            print("| " + " | ".join(text.ljust(width) for text, width in zip(line, widths)) + " |")
        print("\nFailures of all rounds:" + ("" if self.failures else " none"))
        for (name, reason), count in sorted(self.failures.items()):
            print(f"  {name}: {count} × {reason}")


def run_group(given, rows, number, table, reference):
    with contextlib.ExitStack() as stack:
        names = table.names[::-1] if number % 2 else table.names
        clusters = {name: Servers(stack, given, given.servers[name], rows[0].delay_ms) for name in names}
        measured = {name: {} for name in names}
        for row in rows:
            compared = (reference and row.workload in postgres.SCRIPTS and row.clients in (32, 64) and not row.delay_ms
                        and not row.on_follower)
            rate = reference.rate(row.workload, row.clients, given.seconds) if compared else 0
            for name, cluster in clusters.items():
                measures, failures = cluster.create_index() if row == INDEX else cluster.load(row)
                measured[name][row] = measures
                if not given.rate:
                    measures.update(derived(row, measured[name]))
                if compared:
                    measures["of PostgreSQL"] = measures["per second"] / rate
                table.add(row, name, number, measures)
                table.failures.update({(name, reason): count for reason, count in failures.items()})
            if compared:
                table.add(row, table.names[0], number, {"per second of PostgreSQL": rate})


def arguments():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("servers", nargs="*", metavar="NAME=PROGRAM[,FLAG…]")
    parser.add_argument("--build", default=os.path.join(HERE, "../../build/release"))
    parser.add_argument("--rows", metavar="REGEX", help="rows whose names match; `.` includes those that do not run by default")
    parser.add_argument("--list", action="store_true", help="print the names of the selected rows")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=1.5, help="of each row, server and round")
    parser.add_argument("--rate", type=int, default=0, help="send this many requests per second, and print latencies")
    parser.add_argument("--index-rows", type=int, default=5000000)
    parser.add_argument("--postgres", action="store_true", help="compare inserts, point reads and transactions with PostgreSQL")
    given = parser.parse_args()
    if not (given.servers or given.list) or not all("=" in s for s in given.servers):
        parser.error("name each server as NAME=PROGRAM")
    if given.rate and given.postgres:
        parser.error("--postgres compares the highest rates; omit --rate")
    given.servers = dict(s.split("=", 1) for s in given.servers)
    groups = [[r for r in rows if re.search(given.rows, str(r))] for rows in (*GROUPS, ON_REQUEST)] if given.rows else GROUPS
    given.groups = [rows for rows in groups if rows]
    if not given.groups:
        parser.error("no row has such a name; `--list --rows .` shows all")
    return given


def main():
    given = arguments()
    if given.list:
        print(*(row for rows in given.groups for row in rows), sep="\n")
        return
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # so that the servers are stopped
    table, begun = Table(list(given.servers)), time.monotonic()
    with postgres.Postgres() as stack:
        reference = stack.start() if given.postgres else None
        for number in range(given.rounds):
            for rows in given.groups:
                run_group(given, rows, number, table, reference)
            print(f"round {number + 1} of {given.rounds} ended after {time.monotonic() - begun:.0f} s", file=sys.stderr)
    table.print()


if __name__ == "__main__":
    try:
        main()
    except AssertionError as failure:
        sys.exit(str(failure))
