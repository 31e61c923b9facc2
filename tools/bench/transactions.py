#!/usr/bin/env python3
"""transactions — transactions of clients that pause before each request, against an earlier build and PostgreSQL.

    tools/bench/transactions.py build/release --before OTHER/build/release        about five minutes
    tools/bench/transactions.py build/release --only 'sign_up|bank' --delay-ms 2

Three nodes with -on-disk and one database; the clients send to the leader. PostgreSQL syncs each commit on two of three
servers, and uses prepared statements. Both get the same requests and pauses (transaction_workloads.py). A transaction is
repeated at once after a conflict or a deadlock. The servers take turns, and after each run the data must satisfy the
workload's invariants and contain exactly the acknowledged transactions.

    sign_up, bank, orders   4, 6 and 20 requests
    ten_rows                read, then write one of ten rows
    tpcc                    after TPC-C's New-Order (48 requests) and Payment (9)
    long_pause              500 single writes per second, alone and beside three transactions that pause for 3 s

The table has the medians of the rounds. "concurrent / this" is the ratio of the rates. pgbench does not repeat a transaction
after the end of a run; such a transaction does not count as failed. The pauses of rqbench end at whole milliseconds; it shortens
the next one by up to 1 ms, so that they have the given length on average. Needs the targets rqlited, rqbench and delay_relay."""
import argparse
import collections
import concurrent.futures
import contextlib
import os
import pathlib
import re
import signal
import statistics
import sys
import time

import applications
import postgres
from transaction_workloads import WORKLOADS, for_sqlite

RETRIES, LONG_PAUSE_S = 1000, 3
CONCURRENT = ("concurrent", "before, concurrent")
COMPARED = (*CONCURRENT, "write", "before", "PostgreSQL")
ROWS = {"sign_up": COMPARED, "bank": COMPARED, "orders": COMPARED, "long_pause": (*CONCURRENT, "before"), "ten_rows": COMPARED,
        "tpcc": (*COMPARED, "SERIALIZABLE")}
Run = collections.namedtuple("Run", "rate commits conflicts retries_max client_min p99_ms failures")


class Rqlited:
    def __init__(self, given, servers, mode):
        self.given, self.servers, self.mode = given, servers, mode

    def value(self, expression):
        return self.servers.settle()[0].rows(f"SELECT {expression}")[0][0]

    def run(self, workload):
        flags = f"-c {self.given.clients} -d {self.given.seconds}s -pause {self.given.pause_ms}ms -retries {RETRIES}"
        r = self.servers.rqbench("transactions", *flags.split(), text="".join(t.for_rqbench(self.mode) for t in workload.transactions))
        return Run(r["requests_per_second"], r["requests"], r["retries"], r["retries_max"], r["connection_requests_min"],
                   r["latency_ns"]["p99"] / 1e6, r["failures"])

    def long_pause(self):
        """Returns the measures and the failures."""
        leader, seconds = self.servers.settle()[0], max(self.given.seconds, LONG_PAUSE_S)

        def client(number):
            time.sleep(0.1 * number)
            while time.monotonic() < end:
                path = "/db/transaction/" + leader.request("POST", f"/db/transaction?mode={self.mode}").json()["transaction"]
                leader.request("POST", path, ["INSERT INTO plain(name) VALUES('paused')"], 60)
                time.sleep(LONG_PAUSE_S)
                yield leader.request("POST", path + "/commit", timeout_s=60).status

        def single_writes():
            return self.servers.rqbench("insert", "-c", str(self.given.clients), "-r", "500", "-d", f"{seconds}s")

        alone = single_writes()
        leader.execute("DELETE FROM plain")
        end = time.monotonic() + seconds
        with concurrent.futures.ThreadPoolExecutor(3) as pool:
            clients = pool.map(list, map(client, (1, 2, 3)))
            beside = single_writes()
            statuses = [status for each in clients for status in each]
        assert self.value("count(*) FROM plain WHERE name='paused'") == statuses.count(200), "long_pause: rows and commits differ"
        failures = collections.Counter(f"status {status} after the pause" for status in statuses if status != 200)
        failures.update(alone["failures"])
        failures.update(beside["failures"])
        without, with_them = (r["latency_ns"]["p99"] / 1e6 for r in (alone, beside))
        return {"ms, p99 alone": without, "ms, p99 beside": with_them, "beside / alone": with_them / without}, failures


class Postgres:
    def __init__(self, given, servers, isolation):
        self.given, self.servers, self.isolation = given, servers, isolation

    def value(self, expression):
        return int(self.servers.run("psql", "-Atc", f"SELECT CAST({expression} AS int)").stdout)

    def run(self, workload):
        root = pathlib.Path(self.servers.root)
        seconds = self.given.seconds + 1  # they include the time to connect, which its rate does not
        flags = f"-n -M prepared -c {self.given.clients} -T {seconds} --max-tries {RETRIES + 1} --log".split()
        for number, transaction in enumerate(workload.transactions):
            (root / f"script{number}").write_text(transaction.for_pgbench(self.isolation, round(self.given.pause_ms * 1000)))
            flags += ["-f", f"script{number}"]
        rate = re.search(r"^tps = ([\d.]+)", self.servers.run("pgbench", *flags).stdout, re.M)
        assert rate, "pgbench completed no transaction; raise --seconds"
        log, = root.glob("pgbench_log.*")
        lines = [line.split() for line in log.read_text().splitlines()]  # client, number, microseconds or "failed", …, retries
        log.unlink()
        good, retries = [line for line in lines if line[2].isdigit()], [int(line[-1]) for line in lines]
        clients = collections.Counter(int(line[0]) for line in good)
        return Run(float(rate[1]), len(good), sum(retries) + len(lines) - len(good), max(retries),
                   min(clients[c] for c in range(self.given.clients)),
                   sorted(int(line[2]) for line in good)[len(good) * 99 // 100] / 1000,
                   collections.Counter("no retry left" for count in retries if count == RETRIES))


def measure(side, workload, title):
    """Returns the measures and the failures."""
    earlier = side.value(workload.commits)
    run = side.run(workload)
    stored = side.value(workload.commits) - earlier
    assert stored == run.commits > 0, f"{title}: {stored} transactions are stored after {run}"
    for invariant in workload.invariants:
        assert side.value(invariant) == 1, f"{title}: violated: {invariant}"
    return {"per second": run.rate, "% of attempts conflict": 100 * run.conflicts / (run.conflicts + run.commits),
            "most retries in a row": run.retries_max, "fewest commits of a client": run.client_min,
            "mean commits of a client": run.commits / side.given.clients, "ms, p99": run.p99_ms}, run.failures


class Table(applications.Table):
    def cell(self, servers, name):
        def text(value):
            return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"

        values = sorted(servers[name].values())
        if not values:
            return ""
        return text(statistics.median(values)) + (f" ({text(values[0])} to {text(values[-1])})" if values[0] != values[-1] else "")


def start(stack, given):
    """Returns the sides of the comparison by name."""
    schema = [sql for row in given.rows if row in WORKLOADS for sql in WORKLOADS[row].schema]

    def cluster(build):
        servers = applications.Servers(stack, given, os.path.join(build, "rqlited") + ",-on-disk", given.delay_ms)
        leader, _ = servers.settle()
        for sql in schema:
            leader.execute(for_sqlite(sql))
        return servers

    def relay(port):
        return applications.delay_relay(stack, given.build, given.delay_ms, port) if given.delay_ms else port

    now = cluster(given.build)
    sides = {mode: Rqlited(given, now, mode) for mode in ("concurrent", "write")}
    if given.before:
        before = cluster(given.before)
        sides["before"] = Rqlited(given, before, "write")
        if given.before_has_concurrent:
            sides["before, concurrent"] = Rqlited(given, before, "concurrent")
    if not given.no_postgres:
        # An empty table with statistics would get plans that scan it.
        analyze = [f"ANALYZE {sql.split()[2]}" for sql in schema if sql.startswith("INSERT")]
        reference = stack.enter_context(postgres.Postgres()).start(";".join(schema + analyze), relay)
        sides.update(PostgreSQL=Postgres(given, reference, "READ COMMITTED"), SERIALIZABLE=Postgres(given, reference, "SERIALIZABLE"))
    return sides


def arguments():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("build", help="the directory with the programs")
    parser.add_argument("--before", metavar="BUILD", help="an earlier build, which runs in mode write")
    parser.add_argument("--before-has-concurrent", action="store_true", help="it also runs in mode concurrent (since 1.2.0)")
    parser.add_argument("--only", metavar="REGEX", default="", help="rows whose names match")
    parser.add_argument("--seconds", type=int, default=2, help="of each row, server and round")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--clients", type=int, default=32)
    parser.add_argument("--pause-ms", type=float, default=5, help="before each request")
    parser.add_argument("--delay-ms", type=float, default=0, help="round-trip time between the nodes, and to PostgreSQL's standbys")
    parser.add_argument("--no-postgres", action="store_true")
    given = parser.parse_args()
    given.rows = [row for row in ROWS if re.search(given.only, row)]
    if not given.rows:
        parser.error(f"the rows are {', '.join(ROWS)}")
    return given


def main():
    given, begun = arguments(), time.monotonic()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # so that the servers are stopped
    with contextlib.ExitStack() as stack:
        sides = start(stack, given)
        table = Table([name for name in sides if any(name in ROWS[row] for row in given.rows)])
        for number in range(given.rounds):
            for row in given.rows:
                names, measured = [name for name in ROWS[row] if name in sides], {}
                for name in names[::-1] if number % 2 else names:
                    side, title = sides[name], f"{row}, {name}"
                    measured[name], failures = measure(side, WORKLOADS[row], title) if row in WORKLOADS else side.long_pause()
                    table.failures.update({(title, reason): count for reason, count in failures.items()})
                for name in names[1:] if row in WORKLOADS else ():
                    table.add(row, name, number, {"concurrent / this": measured["concurrent"]["per second"] / measured[name]["per second"]})
                for name in names:
                    table.add(row, name, number, measured[name])
            print(f"round {number + 1} of {given.rounds} ended after {time.monotonic() - begun:.0f} s", file=sys.stderr)
    table.print()
    print("All invariants held.")


if __name__ == "__main__":
    try:
        main()
    except AssertionError as failure:
        sys.exit(str(failure))
