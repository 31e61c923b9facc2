#!/usr/bin/env python3
"""programs — a Python program with librqlite, against one HTTP client of the same three nodes, and against a local file.

    tools/bench/programs.py build/release/rqlited

Both sides take turns, and use the leader. It prints medians, and the median, lowest and highest ratio. The HTTP client is a
bare socket, which costs Python about as much as a call of its module sqlite3."""
import argparse
import concurrent.futures
import contextlib
import json
import os
import random
import socket
import sqlite3
import statistics
import subprocess
import sys
import time

from harness import ROOT, Cluster, librqlite, packages, wait_leader

ACCOUNTS = """CREATE TABLE account(id INTEGER PRIMARY KEY, balance INTEGER); CREATE TABLE plain(id INTEGER PRIMARY KEY, name TEXT);
    INSERT INTO account WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM c LIMIT 50000) SELECT i, 0 FROM c"""
INSERT, SELECT = "INSERT INTO plain(name) VALUES(?)", "SELECT balance FROM account WHERE id = ?"
SCAN = """import resource, sqlite3, time
db = sqlite3.connect('scan.db'); began = time.monotonic(); db.execute('SELECT sum(length(b)) FROM large').fetchall()
print(time.monotonic() - began, resource.getrusage(resource.RUSAGE_SELF).ru_maxrss // 1024)"""
TRANSACTION = """import sqlite3, sys, time
db = sqlite3.connect('long.db', timeout=60, isolation_level=None); began = time.monotonic()
db.execute('BEGIN IMMEDIATE'); db.execute(sys.argv[1]); time.sleep(float(sys.argv[2])); db.execute('COMMIT')
print(time.monotonic() - began, open('/proc/self/status').read().split('VmHWM:')[1].split()[0])"""


def rate(seconds, action):
    began, count = time.monotonic(), 0
    while time.monotonic() - began < seconds:
        for _ in range(20):
            action(random.randint(1, 50000))
        count += 20
    return count / (time.monotonic() - began)


def by_http(cluster, node, path, sql):
    connection = cluster.enter_context(socket.create_connection(("127.0.0.1", node.http)))
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def action(number):
        body = f'[["{sql}",{number}]]'
        connection.sendall(f"POST {path} HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
        assert "error" not in json.loads(connection.recv(4096).partition(b"\r\n\r\n")[2])["results"][0]
    return action


def by_sql(cluster, db, sql):
    cluster.enter_context(contextlib.closing(db)).execute("SELECT sum(balance) FROM account").fetchall()
    return lambda number: db.execute(sql, [number]).fetchall()


def compare(name, rounds, ours, theirs):
    pairs = [(ours(), theirs()) for _ in range(rounds)]
    ratios = [a / b for a, b in pairs]
    print(f"{name}: {statistics.median(a for a, _ in pairs):,.0f} and {statistics.median(b for _, b in pairs):,.0f}; "
          f"{statistics.median(ratios):.2f} × ({min(ratios):.2f} to {max(ratios):.2f})", flush=True)


def statements(cluster, leader, o):
    url, local = librqlite.urls([leader]), sqlite3.connect(f"{cluster.root}/local.db", isolation_level=None)
    leader.execute(ACCOUNTS)
    local.executescript(f"PRAGMA journal_mode=WAL; {ACCOUNTS}")
    for name, ours, theirs in [
        ("commits per second, against HTTP", by_sql(cluster, librqlite.connect(url), INSERT), by_http(cluster, leader, "/db/execute", INSERT)),
        ("linearizable reads per second, against HTTP", by_sql(cluster, librqlite.connect(url), SELECT),
         by_http(cluster, leader, "/db/query?level=linearizable", SELECT)),
        ("reads per second with staleness=1s, against a file", by_sql(cluster, librqlite.connect(url, staleness="1s"), SELECT), by_sql(cluster, local, SELECT)),
    ]:
        compare(name, o.rounds, lambda: rate(o.seconds, ours), lambda: rate(o.seconds, theirs))  # noqa: B023


def django(cluster, leader, o):
    env = {**os.environ, "PYTHONPATH": packages.pip("application_django_stock", ["django==6.1.4"], dependencies=True), "DJANGO_SUPERUSER_PASSWORD": "password"}

    def manage(folder, *words):
        os.makedirs(f"{cluster.root}/{folder}", exist_ok=True)
        words = [sys.executable, f"{ROOT}/tests/applications/django_site.py", *map(str, words)]
        return subprocess.check_output(librqlite.run_command("db.sqlite3", librqlite.urls([leader]), *words) if folder == "remote" else words,
                                       cwd=f"{cluster.root}/{folder}", env=env)

    for folder in ("remote", "local"):
        for words in ("migrate", "createsuperuser --no-input --username=root --email=root@example.com", "work a 20"):
            manage(folder, *words.split())
    compare("pages of Django's admin per second, against a file", o.rounds, lambda: float(manage("remote", "pages", o.seconds)),
            lambda: float(manage("local", "pages", o.seconds)))


def scan(cluster, leader, o):
    leader.execute("CREATE TABLE large(id INTEGER PRIMARY KEY, b)")
    for _ in range(o.mb // 20):
        leader.execute("INSERT INTO large(b) WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM c LIMIT 20000) SELECT zeroblob(1000) FROM c")
    time.sleep(3)  # the last snapshot
    memory = []

    def ours():
        command = librqlite.run_command("scan.db", librqlite.urls([leader]), sys.executable, "-c", SCAN)
        seconds, resident = subprocess.check_output(command, cwd=cluster.root).split()
        memory.append(int(resident))
        return o.mb / float(seconds)

    def theirs():
        began = time.monotonic()
        subprocess.run(["curl", "-sf", "-o", "/dev/null", f"http://127.0.0.1:{leader.http}/db/backup"], check=True)
        return o.mb / (time.monotonic() - began)

    compare(f"cold scan of {o.mb} MB in MB per second, against /db/backup", o.rounds, ours, theirs)
    print(f"memory of the program: {max(memory)} MB, with a cache of 32 MB")


def transactions(cluster, leader, o):
    def run(name, sql, pause_s=0):
        command = librqlite.run_command("long.db", librqlite.urls([leader]), sys.executable, "-c", TRANSACTION, sql, pause_s)
        seconds, peak_kb = subprocess.check_output(command, cwd=cluster.root).split()
        with open(f"/proc/{leader.process.pid}/status", encoding="ascii") as f:
            leader_kb = f.read().split("VmHWM:")[1].split()[0]
        print(f"{name}: committed after {float(seconds):.1f} s; peak memory of the program {int(peak_kb) // 1024} MB, "
              f"of the leader {int(leader_kb) // 1024} MB", flush=True)

    leader.execute("CREATE TABLE steady(n); CREATE TABLE bulk(b)")
    write, count = by_http(cluster, leader, "/db/execute", "INSERT INTO steady VALUES(?)"), 0
    with concurrent.futures.ThreadPoolExecutor(1) as threads:
        long = threads.submit(run, "a transaction of 20 s beside a steady writer", "INSERT INTO steady VALUES(0)", 20)
        while not long.done():
            write(count := count + 1)
            time.sleep(0.01)
        long.result()
    assert leader.rows("SELECT count(*) FROM steady") == [[count + 1]]
    rows = o.mb * 250
    run(f"a transaction of {o.mb} MB",
        f"INSERT INTO bulk WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM c LIMIT {rows}) SELECT randomblob(4000) FROM c")
    assert leader.rows("SELECT count(*) FROM bulk") == [[rows]]
    run("DROP TABLE of these rows", "DROP TABLE bulk")


def main():
    parts = {"statements": statements, "django": django, "scan": scan, "transactions": transactions}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rqlited")
    parser.add_argument("--only", choices=parts)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=1)
    parser.add_argument("--mb", type=int, default=1000)
    o = parser.parse_args()
    os.environ["RQ_BUILD"] = os.path.dirname(os.path.abspath(o.rqlited))
    with Cluster(os.path.abspath(o.rqlited)) as cluster:
        leader = wait_leader(cluster.three(["-on-disk"]))
        for name, part in parts.items():
            if o.only in (None, name):
                part(cluster, leader, o)


if __name__ == "__main__":
    main()
