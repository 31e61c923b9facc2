#!/usr/bin/env python3
"""growing_data — a purge, automatic statistics and a copy from PostgreSQL, at real size.

    tools/bench/growing_data.py build/release                 about ten minutes
    tools/bench/growing_data.py build/release --only purge

Three nodes with -on-disk and default flags. The table of `purge` and `copy` is that of large_table.py, of 620 MB.

    purge       a third of the rows, as one statement and with .stepwise, each on a new cluster beside 500 inserts per second
    statistics  20 queries on skewed data, 30 s after an import of a million rows, beside 500 inserts per second; then after ANALYZE
    copy        .migrate, against pg_dump piped into psql, whose target has two synchronous standbys

Needs the targets rqlited, rqlite and rqbench."""
import argparse
import contextlib
import json
import os
import pathlib
import random
import re
import subprocess
import tempfile
import time
from collections.abc import Iterator

import large_table
from harness import Cluster, Node, wait_leader

QUERIES = [f"SELECT count(*), max(note) FROM orders WHERE {condition}" for condition in (
    "state = 'done' AND customer = 7", "customer = 7 AND state = 'done'", "country = 1 AND customer = 7", "state = 'done' AND country = 1",
    "state = 'open' AND day = 400", "country = 1 AND day = 400", "customer = 7 AND day = 400", "day > 990 AND customer = 7", "state = 'done' AND day > 990",
    "state IN ('open', 'done') AND customer = 7", "customer IN (7, 8, 9) AND country = 1", "customer = 7 OR day = 400", "shop = 3 AND customer = 7",
    "shop = 3 AND country = 1", "shop = 3 AND state = 'done'", "state = 'done' AND id < 100")] + [
    "SELECT * FROM orders JOIN shops ON shops.id = shop WHERE name = 'shop 3' AND state = 'done'",
    "SELECT * FROM shops JOIN orders ON shops.id = shop WHERE customer = 7 AND country = 1",
    "SELECT name, count(*) FROM orders JOIN shops ON shops.id = shop GROUP BY name",
    "SELECT * FROM orders WHERE state = 'done' AND customer = 7 ORDER BY day"]


def shell(given: argparse.Namespace, node: Node, command: str) -> tuple[float, float]:
    """Returns the seconds, and the most memory of the shell in MB."""
    report = '.shell grep VmHWM /proc/$PPID/status'  # getrusage would count the memory of this script too
    begun = time.monotonic()
    output = subprocess.check_output([f"{given.build}/rqlite", "-p", str(node.http), "-t", "1h", "-e", command, "-e", report], text=True)
    return time.monotonic() - begun, int(output.split()[-2]) / 1024


@contextlib.contextmanager
def inserts(given: argparse.Namespace, node: Node, sql: str, seconds: int) -> Iterator[None]:
    """They begin before the block and end after it, because later work can delay them too. Latency counts from the planned time."""
    workload = pathlib.Path(given.folder, "workload")
    workload.write_text(f"1 /db/execute {sql}\n", encoding="ascii")
    flags = f"-a 127.0.0.1:{node.http} -json -timeout 1h -c 32 -d {seconds}s -r 500 -workload {workload}"
    with subprocess.Popen([f"{given.build}/rqbench", *flags.split()], stdout=subprocess.PIPE) as bench:
        time.sleep(1)
        yield
        time.sleep(3)
        assert bench.poll() is None, "the inserts have ended too early"
        result = json.loads(bench.communicate()[0])["servers"][0]
    assert not result["failed"], result["failures"]
    print(f"  an insert has waited up to {result['latency_ns']['max'] / 1e9:.3f} s; p99 {result['latency_ns']['p99'] / 1e9:.3f} s", flush=True)


def purge(given: argparse.Namespace) -> None:
    path = os.path.join(given.folder, "events.db")
    large_table.file_create(path, given.rows)
    for condition in (f"id <= {given.rows // 3}", "account % 3 = 0"):
        for prefix in ("", ".stepwise "):
            with contextlib.ExitStack() as stack:
                leader = large_table.Rqlited(stack, given, given.build, path).leader
                os.sync()
                with inserts(given, leader, large_table.INSERT.format(uuid=":hex(32)", account=":rand(0,99999)"), 80 if prefix else 25):
                    command = f"{prefix}DELETE FROM event WHERE {condition}"
                    print(f"{command}: {shell(given, leader, command)[0]:.1f} s", flush=True)
    os.unlink(path)


def statistics(given: argparse.Namespace) -> None:
    def plans() -> list[list[str]]:
        return [[row[-1] for row in leader.rows(f"EXPLAIN QUERY PLAN {query}")] for query in QUERIES]

    draw, path = random.Random(1), pathlib.Path(given.folder, "orders.csv")
    with path.open("w", encoding="ascii") as f:
        f.write("state,country,shop,customer,day,note\n")
        f.writelines(f"{'done' if draw.random() < 0.98 else 'open'},{int(draw.paretovariate(3))},{int(draw.paretovariate(1)) % 200},"
                     f"{draw.randrange(20000)},{n // 1000},note {n}\n" for n in range(1000000))
    with Cluster(f"{given.build}/rqlited") as cluster:
        leader = wait_leader(cluster.three(["-on-disk"]))
        leader.execute("CREATE TABLE orders(id INTEGER PRIMARY KEY, state TEXT, country INTEGER, shop INTEGER, customer INTEGER, day INTEGER, note TEXT);"
                       "CREATE TABLE shops(id INTEGER PRIMARY KEY, name TEXT); CREATE TABLE log(n);"
                       "WITH RECURSIVE c(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM c LIMIT 200) INSERT INTO shops SELECT i, 'shop ' || i FROM c;"
                       + "".join(f"CREATE INDEX by_{column} ON orders({column});" for column in ("customer", "day", "shop", "country", "state")))
        without = plans()
        shell(given, leader, f".import {path} orders")
        with inserts(given, leader, "INSERT INTO log VALUES(:rand(0,9))", 35):
            time.sleep(29)
            automatic = plans()
            print("statistics:", flush=True)
        leader.execute("ANALYZE")
        for label, earlier in (("without statistics", without), ("30 s after the import", automatic)):
            print(f"  plans as after ANALYZE, {label}: {sum(a == b for a, b in zip(earlier, plans(), strict=True))} of {len(QUERIES)}")


def copy(given: argparse.Namespace) -> None:
    with large_table.Postgres() as postgres:
        postgres.prepare(given).run("createdb", "target")
        begun = time.monotonic()
        subprocess.run(["bash", "-o", "pipefail", "-c", f"{postgres.programs}/pg_dump | {postgres.programs}/psql -q -v ON_ERROR_STOP=1 target"],
                       stdout=subprocess.DEVNULL, check=True, **postgres.how)
        print(f"pg_dump | psql: {time.monotonic() - begun:.1f} s", flush=True)
        postgres.settle()
        os.sync()
        with Cluster(f"{given.build}/rqlited") as cluster:
            seconds, megabytes = shell(given, wait_leader(cluster.three(["-on-disk"])), f".migrate {postgres.url()}")
        print(f".migrate: {seconds:.1f} s, {megabytes:.0f} MB", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("build", type=os.path.abspath)
    parser.add_argument("--only", default="", help="a regular expression for the names")
    parser.add_argument("--rows", type=int, default=2000000)
    given = parser.parse_args()
    given.memory_mb = 0
    with tempfile.TemporaryDirectory(prefix="rqlited-bench.", dir=os.environ.get("RQ_TEST_FOLDER") or None) as given.folder:
        for measure in (purge, statistics, copy):
            if re.search(given.only, measure.__name__):
                measure(given)


if __name__ == "__main__":
    main()
