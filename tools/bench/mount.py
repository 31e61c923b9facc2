#!/usr/bin/env python3
"""mount — programs on `rqlite mount`, against LiteFS, a local file and one HTTP client of the same three nodes.

    tools/bench/mount.py build/release/rqlited --litefs PROGRAM

Both sides take turns. It prints medians, and the median, lowest and highest ratio. All files are in WAL mode.
LiteFS runs as a primary without replicas. It needs FUSE, Go, micromamba, and disk for 8 times --mb."""
import argparse
import concurrent.futures
import contextlib
import os
import sqlite3
import statistics
import subprocess
import threading
import time

from harness import Cluster, applications, free_ports, librqlite, until, wait_leader
from harness.increments import Increments
from harness.mount import Mount
from programs import ACCOUNTS, INSERT, SELECT, by_http, by_sql, compare, rate

LARGE = """CREATE TABLE IF NOT EXISTS large(id INTEGER PRIMARY KEY, b);
    INSERT INTO large(b) WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM c LIMIT 20000) SELECT randomblob(1000) FROM c"""
NAME_AND_PRICE = "hex(randomblob(8)), random() / 7.0"
GOODS = ["CREATE TABLE goods(id INTEGER PRIMARY KEY, name TEXT, price REAL)",
         f"INSERT INTO goods(name, price) WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM c LIMIT 200000) SELECT {NAME_AND_PRICE} FROM c"]
SINGLE = ["--single", "bench", "--", "sh", "-c", "echo started; exec sleep infinity"]  # any program on the holder's mount reads locally
GOODS_INDEXES = ["CREATE UNIQUE INDEX by_name ON goods(name)", "CREATE INDEX by_price ON goods(price)"]


def connect(cluster, folder, script=""):
    db = cluster.enter_context(contextlib.closing(sqlite3.connect(f"{folder}/default.db", timeout=30, isolation_level=None)))
    db.executescript(f"PRAGMA journal_mode=WAL; {script}")
    return db


def mounted(cluster, name="mount", flags=()):
    """Uses the program rqlite beside the cluster's rqlited."""
    mount = Mount(cluster, [wait_leader(cluster.nodes)], name, flags)
    mount.binary = os.path.join(os.path.dirname(cluster.binary), "rqlite")
    mount.start()
    until(lambda: "--single" not in flags or "started\n" in mount.log(), mount.tail)
    return mount.path


def litefs(cluster, program):
    folder, address = f"{cluster.root}/litefs", f"127.0.0.1:{free_ports(1)[0]}"
    settings = cluster.write_json("litefs.yml", {"fuse": {"dir": folder}, "data": {"dir": f"{folder}.data"}, "http": {"addr": address},
                                                 "lease": {"type": "static", "candidate": True, "advertise-url": f"http://{address}"}})
    with open(f"{folder}.log", "wb") as log:
        process = cluster.enter_context(subprocess.Popen([program, "mount", "-config", settings], stdout=log, stderr=log))
    cluster.callback(process.terminate)
    until(lambda: os.path.ismount(folder) and connect(cluster, folder), "LiteFS accepts writes", ignore=[sqlite3.Error])
    return folder


def counter(cluster, o):
    print(Increments(cluster, cluster.nodes).run(o.increments, 5), flush=True)


def reads(cluster, o):
    def reader(db):
        action = by_sql(cluster, db, SELECT)
        return lambda: rate(o.seconds, action)

    confirmed = reader(connect(cluster, mounted(cluster), ACCOUNTS))
    compare("point reads per second, against librqlite, which `rqlite run` preloads", o.rounds, confirmed,
            reader(librqlite.connect(librqlite.urls([wait_leader(cluster.nodes)]))))
    local = reader(connect(cluster, mounted(cluster, "single", SINGLE)))
    compare("point reads per second with --single, against a file", o.rounds, local, reader(connect(cluster, cluster.root, ACCOUNTS)))
    if o.litefs:
        compare("the same against LiteFS", o.rounds, local, reader(connect(cluster, litefs(cluster, o.litefs), ACCOUNTS)))
    else:
        print("point reads against LiteFS: skipped without --litefs")


def scan(cluster, o):
    def speed(folder, cached=True):
        if not cached:
            with open(f"{folder}/default.db", "rb") as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        began = time.monotonic()
        with contextlib.closing(connect(cluster, folder)) as db:
            (size,), = db.execute("SELECT sum(length(b)) FROM large")
        assert size == o.mb // 20 * 20e6
        return size / 1e6 / (time.monotonic() - began)

    for _ in range(o.mb // 20):
        wait_leader(cluster.nodes).execute(LARGE)
        connect(cluster, cluster.root, LARGE).close()
    folder = mounted(cluster)
    print(f"first scan of {o.mb} MB, with the copy from the cluster: {speed(folder):,.0f} MB per second")
    os.sync()
    compare("scan in MB per second, against a file, both cached", o.rounds, lambda: speed(folder), lambda: speed(cluster.root))
    compare("the same if the kernel has cached only the replica, so that each page passes FUSE", o.rounds, lambda: speed(folder, cached=False),
            lambda: speed(cluster.root))


def page(cluster, o):
    def visitor(owner, name, folder):
        gitea = applications.Gitea(owner, name, folder)
        gitea.migrate()
        with contextlib.closing(sqlite3.connect(f"{folder}/gitea.db", timeout=30)) as db:
            db.execute("PRAGMA journal_mode=WAL")
        gitea.serve()
        gitea.request("POST", "/api/v1/user/repos", {"name": "project"})
        for i in range(20):
            gitea.request("POST", "/api/v1/repos/root/project/issues", {"title": f"issue {i}"})
        gitea.user = None  # checking a password would take most of the time
        assert "issue 19" in gitea.request("GET", "/root/project/issues").text
        return lambda: rate(o.seconds, lambda _: gitea.request("GET", "/root/project/issues"))

    def host(rqlited, flags):
        own = cluster.enter_context(Cluster(rqlited))
        own.three(["-on-disk"])
        return visitor(own, "gitea", mounted(own, flags=flags))

    title, file = "Gitea's list of 20 issues, pages per second", visitor(cluster, "file", cluster.root)
    single = host(o.rqlited, SINGLE)
    compare(f"{title} with --single, against a file", o.rounds, single, file)
    compare(f"{title} without --single, against a file", o.rounds, visitor(cluster, "gitea", mounted(cluster)), file)
    if o.before:
        compare(f"{title} with --single, against --before", o.rounds, single, host(o.before, SINGLE))


def commits(cluster, o):
    def writer(stack, rqlited, flags):
        own = stack.enter_context(Cluster(rqlited))
        own.three(["-on-disk"])
        action = by_sql(own, connect(own, mounted(own, flags=flags), ACCOUNTS), INSERT)
        return lambda: rate(o.seconds, action)

    ours = by_sql(cluster, connect(cluster, mounted(cluster), ACCOUNTS), INSERT)
    theirs = by_http(cluster, wait_leader(cluster.nodes), "/db/execute", INSERT)
    compare("commits per second, against HTTP", o.rounds, lambda: rate(o.seconds, ours), lambda: rate(o.seconds, theirs))
    for name, flags in [("without --single", []), ("with --single", SINGLE)] if o.before else []:
        with contextlib.ExitStack() as stack:
            compare(f"commits per second {name}, against --before", o.rounds, *(writer(stack, rqlited, flags) for rqlited in (o.rqlited, o.before)))


def library(cluster, o):
    """Each side has its own database, so that the mount does not follow the commits of librqlite."""
    leader = wait_leader(cluster.nodes)
    assert leader.request("PUT", "/databases/theirs").status == 201
    sides = [sqlite3.connect(f"{mounted(cluster)}/ours.db", timeout=30, isolation_level=None), librqlite.connect(librqlite.urls([leader], "theirs"))]
    for db in sides:
        db.executescript(ACCOUNTS)
    ours, theirs = (by_sql(cluster, db, INSERT) for db in sides)
    compare("commits per second, against librqlite", o.rounds, lambda: rate(o.seconds, ours), lambda: rate(o.seconds, theirs))


def derived(_, o):
    """What it costs that the leader derives rows from pages. Each side has its own three nodes, and its own mount."""
    def writer(stack, rqlited, indexes, sqlite, flags):
        cluster = stack.enter_context(Cluster(rqlited))
        cluster.three(["-on-disk", *flags])
        wait_leader(cluster.nodes).execute(*GOODS, *indexes)
        mount = Mount(cluster, [wait_leader(cluster.nodes)])
        mount.binary = os.path.join(os.path.dirname(cluster.binary), "rqlite")
        sql = mount.start().connect(sqlite=sqlite)
        return lambda: rate(o.seconds, lambda _: sql(f"INSERT INTO goods(name, price) VALUES({NAME_AND_PRICE})"))

    if not o.before:
        print("commits against an older release: skipped without --before")
        return
    for name, *case in [("no index, the node's SQLite", [], "pinned", []),
                        ("two indexes, the node's SQLite", GOODS_INDEXES, "pinned", []),
                        ("two indexes, another SQLite, and capture", GOODS_INDEXES, "system", ["-cdc-config", "stream"])]:
        with contextlib.ExitStack() as stack:
            compare(f"commits per second with {name}, against --before", o.rounds, *(writer(stack, binary, *case) for binary in (o.rqlited, o.before)))


def elections(cluster, o):
    """ntfy has its default settings. Each leader stays frozen for longer than ntfy's busy timeout of 5 s."""
    def publish(client):
        results = []
        while not done.wait(0.02):
            key, began = f"{client}-{len(results)}", time.monotonic()
            try:
                ntfy.add(key)
            except applications.FAILURES:
                key = None
            results.append((key, time.monotonic() - began))
        return results

    ntfy, done = applications.Ntfy(cluster, "ntfy", Mount(cluster, cluster.nodes).start().path), threading.Event()
    ntfy.serve()
    with concurrent.futures.ThreadPoolExecutor(o.clients) as pool, contextlib.ExitStack() as stack:
        stack.callback(done.set)
        clients = pool.map(publish, range(o.clients))
        for _ in range(o.freezes):
            time.sleep(2)
            leader = wait_leader(cluster.nodes, 60)
            leader.pause()
            time.sleep(6)
            leader.resume()
    results = [result for client in clients for result in client]
    stored = {key for key, in wait_leader(cluster.nodes, 60).request("POST", f"/databases/{ntfy.stored[0]}/db/request", [ntfy.stored[1]]).rows()}
    failed, lost = sum(not key for key, _ in results), sum(key not in stored for key, _ in results if key)
    print(f"ntfy with {o.clients} clients and {o.freezes} frozen leaders: {len(results):,} requests, {failed} failed, {lost} lost; "
          f"the slowest took {max(seconds for _, seconds in results):.1f} s", flush=True)
    assert failed == lost == 0, ntfy.output()


def visible(cluster, o):
    writer, reader, committed = connect(cluster, mounted(cluster), ACCOUNTS), connect(cluster, mounted(cluster, "other")), []

    def once():
        began = time.monotonic()
        row = writer.execute(INSERT, ["name"]).lastrowid
        committed.append(1e6 * (time.monotonic() - began))
        while not reader.execute("SELECT 1 FROM plain WHERE id = ?", [row]).fetchall():
            assert time.monotonic() < began + 30
        return 1e6 * (time.monotonic() - began)

    count = int(300 * o.seconds)
    compare("µs from the start of a one-row transaction until another mount shows it, against until it returns", o.rounds,
            lambda: statistics.median(once() for _ in range(count)), lambda: statistics.median(committed[-count:]))


def copy(cluster, o):
    def speed(*command):
        os.sync()
        began = time.monotonic()
        subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
        seconds = time.monotonic() - began
        assert leader.request("POST", "/databases/copy/db/query", ["SELECT max(id) FROM large"], timeout_s=60).rows() == [[o.mb // 20 * 20000]]
        assert leader.request("DELETE", "/databases/copy", timeout_s=60).status == 200
        return os.path.getsize(file) / 1e6 / seconds

    def load():
        assert leader.request("PUT", "/databases/copy", timeout_s=60).status == 201
        return speed("curl", "-sf", "-X", "POST", "-T", file, f"http://127.0.0.1:{leader.http}/databases/copy/db/load")

    for _ in range(o.mb // 20):
        connect(cluster, cluster.root, LARGE).close()
    file, folder, leader = f"{cluster.root}/default.db", mounted(cluster), wait_leader(cluster.nodes)
    rounds = min(o.rounds, max(1, 2000 // o.mb))  # a load of 1 GB can take half a minute
    compare(f"cp of {o.mb} MB in MB per second, against /db/load", rounds, lambda: speed("cp", file, f"{folder}/copy.db"), load)


def main():
    rows = {row.__name__: row for row in (counter, reads, page, commits, library, derived, elections, visible, scan, copy)}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rqlited")
    parser.add_argument("--only", choices=rows, action="append")
    parser.add_argument("--litefs", metavar="PROGRAM")
    parser.add_argument("--before", metavar="RQLITED", help="of an older release, with rqlite beside it")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=1)
    parser.add_argument("--mb", type=int, default=1000)
    parser.add_argument("--increments", type=int, default=10000)
    parser.add_argument("--clients", type=int, default=8)
    parser.add_argument("--freezes", type=int, default=10)
    o = parser.parse_args()
    os.environ["RQ_BUILD"] = os.path.dirname(os.path.abspath(o.rqlited))
    for name in o.only or rows:
        with Cluster(o.rqlited) as cluster:
            cluster.three(["-on-disk"])
            rows[name](cluster, o)


if __name__ == "__main__":
    main()
