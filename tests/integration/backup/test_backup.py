"""Tests backups of real nodes, in every format and through every node. A backup shows one point in time despite concurrent
writes and uses bounded memory. A client that does not read blocks no other client.

With a sanitized build the database is smaller, and memory may grow more."""
import contextlib
import gzip
import http.client
import os
import random
import shutil
import socket
import sqlite3
import subprocess
import time

import pytest

from common import BOTH_MODES, small_quarantine, wait_applied
from harness import Writers, in_time, sanitized, until, wait_leader
from harness.streaming import Growth, other_clients_latency

pytestmark = pytest.mark.timeout(900)


FORMS = ["", "fmt=delete", "vacuum", "fmt=sql", "compress", "fmt=delete&compress", "vacuum&compress", "fmt=sql&compress"]
ACCOUNTS, SUM = 200, 200_000
AT_ONCE = 4  # LIMIT_BACKUPS


def fetch(node, form):
    """The response and its body, uncompressed."""
    response = node.request("GET", f"/db/backup?{form}", timeout_s=120)
    if response.status == 200 and "compress" in form:
        assert response.body[:2] == b"\x1f\x8b"
        return response, gzip.decompress(response.body)  # fails if bytes are missing or left over
    return response, response.body


class Raw:
    """A client that reads only when the test requests it."""

    def __init__(self, node, form=""):
        self.socket = socket.socket()
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 65536)
        self.socket.settimeout(60)
        self.socket.connect(("127.0.0.1", node.http))
        self.socket.sendall(f"GET /db/backup?{form} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())

        self.response = http.client.HTTPResponse(self.socket)

    def answer(self):
        self.response.begin()
        return self.response

    def close(self):
        self.response.close()  # or it would hold the connection
        self.socket.close()


# ---- reading them -------------------------------------------------------------------------------------------------

def opened(folder, form, body):
    """A backup as a database of SQLite's own."""
    path = os.path.join(folder, "backup.sqlite")
    for suffix in ("", "-wal", "-shm"):
        with contextlib.suppress(FileNotFoundError):
            os.unlink(path + suffix)
    if "fmt=sql" in form:
        db = sqlite3.connect(path, isolation_level=None)
        db.executescript(body.decode())
        return db
    assert body[:16] == b"SQLite format 3\0", f"{form}: begins with {body[:16]!r}"
    versions = b"\1\1" if "delete" in form or "vacuum" in form else b"\2\2"
    assert body[18:20] == versions, f"{form}: versions {body[18:20]!r}"
    with open(path, "wb") as f:
        f.write(body)
    return sqlite3.connect(path, isolation_level=None)


def content(db):
    check = db.execute("PRAGMA integrity_check").fetchall()
    assert check == [("ok",)], f"integrity_check: {check[:5]}"
    schema = db.execute("SELECT type, name, sql FROM sqlite_schema WHERE sql NOT NULL ORDER BY name").fetchall()
    tables = [name for kind, name, _ in schema if kind == "table"]
    return schema, {t: db.execute(f'SELECT * FROM "{t}" ORDER BY 1').fetchall() for t in tables}


# ---- point in time -------------------------------------------------------------------------------------------------


def transfer(_):
    """Moves money between two tables; the sum stays."""
    amount = random.randrange(10)
    return [["UPDATE a SET money=money-?, filler=randomblob(300) WHERE id=?", amount, random.randrange(ACCOUNTS)],
            ["UPDATE b SET money=money+?, filler=randomblob(300) WHERE id=?", amount, random.randrange(ACCOUNTS)],
            ["INSERT INTO rounds(note) VALUES(?)", "x" * random.randrange(2000)]]


def make_tables(leader):
    for sql in ("CREATE TABLE a(id INTEGER PRIMARY KEY, money, filler)", "CREATE TABLE b(id INTEGER PRIMARY KEY, money, filler)",
                "CREATE TABLE rounds(n INTEGER PRIMARY KEY AUTOINCREMENT, note)", "CREATE INDEX rn ON rounds(note)",
                "CREATE VIRTUAL TABLE words USING fts5(w)", "INSERT INTO words VALUES('hello world')",
                "CREATE VIEW total AS SELECT (SELECT sum(money) FROM a)+(SELECT sum(money) FROM b)"):
        leader.execute(sql)
    for t in "ab":
        leader.execute(f"WITH RECURSIVE n(i) AS (SELECT 0 UNION ALL SELECT i+1 FROM n WHERE i<{ACCOUNTS - 1}) "
                       f"INSERT INTO {t} SELECT i, {SUM // 2 // ACCOUNTS}, randomblob(300) FROM n")


def check_point_in_time(cluster, leader, nodes, rounds):
    """O10.5. Without a fixed rate, each check would let the database grow by a factor for the next one."""
    writers = Writers(nodes[:2], transfer, count=2, rate=1000, path="/db/execute?transaction", timeout_s=30)
    taken = 0
    for _ in range(rounds):
        for node in nodes:
            for form in FORMS:
                before = len(writers.acknowledged())
                response, body = fetch(node, form)
                assert response.status == 200, f"{form}: {response.status} {body[:200]!r}"
                kind = "application/sql" if "fmt=sql" in form else "application/octet-stream"
                assert response.headers.get("Content-Type") == kind, response.headers.get("Content-Type")
                assert response.headers.get("Content-Encoding") is None, "Content-Encoding"
                db = opened(cluster.root, form, body)
                _, tables = content(db)
                assert db.execute("SELECT * FROM total").fetchone() == (SUM,), f"{form}: the sum is {db.execute('SELECT * FROM total').fetchone()}"
                assert len(tables["rounds"]) >= before, f"{form}: {len(tables['rounds'])} rounds, {before} were acknowledged before"
                got = db.execute("SELECT count(*), coalesce(max(n), 0) FROM rounds").fetchone()
                assert got == (len(tables["rounds"]),) * 2, f"{form}: rounds have gaps: {got} {len(tables['rounds'])}"
                assert db.execute("SELECT w FROM words WHERE words MATCH 'hello'").fetchall() == [("hello world",)], "full text"
                db.close()
                taken += 1
    writers.stop()
    assert not writers.failed()
    return f"{taken} backups during {len(writers.acknowledged())} transactions: each of one moment"


def dumped(path):
    """As the sqlite3 tool sees a database. Tables may come in another order."""
    text = subprocess.run(["sqlite3", path, ".dump"], capture_output=True, check=True).stdout
    return sorted(text.split(b"\n"))


def wait_same(nodes, table):
    until(lambda: len({str(n.rows(f"SELECT count(*) FROM {table}")) for n in nodes}) <= 1, "nodes differ after 60 s", 60)


def check_all_equal(cluster, nodes):
    """O10.1"""
    wait_same(nodes, "rounds")
    held, texts, dumps = [], set(), []
    for node in nodes:
        for form in FORMS + ["noleader", "noleader&fmt=sql"]:
            _, body = fetch(node, form)
            db = opened(cluster.root, form, body)
            held.append(content(db))
            db.close()
            if "fmt=sql" in form:
                texts.add(body)
            if shutil.which("sqlite3"):
                dumps.append(dumped(os.path.join(cluster.root, "backup.sqlite")))
    assert all(h == held[0] for h in held), "backups of equal nodes differ"
    assert len(texts) == 1, f"{len(texts)} different texts"
    assert all(d == dumps[0] for d in dumps), "the sqlite3 tool finds a difference"
    return f"{len(held)} backups of three equal nodes are equal, {len(dumps)} of them by the sqlite3 tool's .dump too"


def check_redirect_and_counters(leader, follower):
    response, body = fetch(follower, "redirect&fmt=sql")
    assert response.status == 301, f"redirect: {response.status}"
    assert body == b"", f"redirect: {response.status}"
    assert response.headers.get("Location") == f"http://localhost:{leader.http}/db/backup?redirect&fmt=sql", response.headers.get("Location")
    counts = follower.request("GET", "/debug/vars").json()
    assert counts["proxy"]["remote_backups"] > 0, "counters of the follower"
    assert counts["http"]["backups"] > 0, "counters of the follower"
    counts = leader.request("GET", "/debug/vars").json()
    assert counts["store"]["num_backups"] > 0, "counters of the leader"
    assert counts["cluster"]["num_backup_req"] > 0, "counters of the leader"
    assert "last_backup_time" in follower.status(), "last_backup_time"


# ---- large ones ----------------------------------------------------------------------------------------------------

def fill(nodes, megabytes):
    leader = nodes[0]
    leader.execute("CREATE TABLE big(i INTEGER PRIMARY KEY, x)")
    for _ in range(0, megabytes, 5):
        leader.execute("WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n WHERE i<5000) "
                       "INSERT INTO big(x) SELECT randomblob(500)||zeroblob(500) FROM n", timeout_s=60)
    wait_same(nodes, "big")


def read_all(response, growth, pause_s=0.0):
    total = 0
    while part := response.read(256 * 1024):
        total += len(part)
        if total % (2 << 20) < len(part):
            growth.look()
        time.sleep(pause_s)
    return total


def check_memory(nodes, megabytes, limit_mb):
    lines = []
    for form in ("", "compress", "fmt=sql", "vacuum", "noleader"):
        growth, start_backup, total = Growth(nodes, limit_mb), time.monotonic(), 0
        for node in nodes[:2]:
            raw = Raw(node, form)
            response = raw.answer()
            assert response.status == 200, f"{form}: {response.status}"
            assert response.headers.get("Transfer-Encoding") == "chunked", f"{form}: {response.status}"
            total += read_all(response, growth)
            raw.close()
        assert total > (megabytes << 20) / 2, f"{form}: {total} bytes"
        seconds = time.monotonic() - start_backup
        lines.append(growth.check_limit(f"{form or 'binary'}: {total >> 20} MB in {seconds:.1f} s"))
    return "\n".join(lines)


def free_again(node, limit_s=10):
    """Until that many backups can be made at once; then there are none."""
    end = time.monotonic() + limit_s
    while True:
        raws = [Raw(node, "noleader") for _ in range(AT_ONCE)]
        states = [r.answer().status for r in raws]
        for r in raws:
            r.close()
        if states == [200] * AT_ONCE:
            return
        assert time.monotonic() < end, f"backups of clients that left are still there: {states}"
        time.sleep(0.1)


def check_slow_clients(nodes, limit_mb):
    leader, follower = nodes[:2]
    leader.execute("CREATE TABLE small(x)")
    wait_applied(nodes)  # a backup with noleader has only what its node has applied
    growth = Growth(nodes, limit_mb)
    stalled = [Raw([leader, follower][i % 2]) for i in range(AT_ONCE)]
    answers = [r.answer() for r in stalled]
    assert [a.status for a in answers] == [200] * AT_ONCE, "as many as are allowed"
    for node in (leader, follower):
        response, body = fetch(node, "")
        assert response.status == 503, f"one more: {response.status}"
        assert response.headers.get("Retry-After") == "1", f"one more: {response.status}"
        assert b"too many backups" in body, body
    assert fetch(follower, "noleader&fmt=sql&tables=small")[0].status == 200, "the follower itself makes none"
    longest = other_clients_latency(nodes, 8)
    assert in_time(longest, 10), f"others waited for clients that do not read: {longest:.1f} s"
    total = read_all(answers[0], growth)
    assert total > 0, "the first of them gets all"
    for r in stalled:
        r.close()
    free_again(leader)
    return f"{growth.check_limit(f'{AT_ONCE} clients that do not read')}; others took {longest * 1000:.0f} ms at most"


def start_backup(node, form, limit_s=10):
    """Starts a backup. Retries on 503 until the node has released the slots of disconnected clients."""
    end = time.monotonic() + limit_s
    while True:
        raw = Raw(node, form)
        status = raw.answer().status
        if status == 200:
            return raw
        raw.close()
        assert status == 503, f"{form}: {status}"
        assert time.monotonic() < end, f"{form}: {status}"
        time.sleep(0.05)


def check_one_vacuum(leader):
    raw = start_backup(leader, "vacuum")
    copies = [f for f in os.listdir(leader.folder) if f.startswith("rqlite-backup-")]
    assert len(copies) == 1, f"copies: {copies}"
    assert fetch(leader, "vacuum")[0].status == 503, "a second vacuumed one"
    assert fetch(leader, "fmt=sql&tables=small")[0].status == 200, "another kind"
    raw.close()
    until(lambda: not any(f.startswith("rqlite-backup-") for f in os.listdir(leader.folder)), "the copy stays although its client left", 10)


def check_leader_crash(leader, follower):
    raw = start_backup(follower, "")
    response = raw.response
    response.read(1 << 20)
    copy = start_backup(leader, "vacuum")
    leader.kill()
    with contextlib.suppress(http.client.IncompleteRead, ConnectionError):
        while response.read(1 << 20):
            pass
        raise AssertionError("half a backup has an end")
    raw.close()
    copy.close()
    assert "closing in the middle of a response" in follower.log(), "the follower's log says nothing"
    assert any(f.startswith("rqlite-backup-") for f in os.listdir(leader.folder)), "the copy is gone already"
    leader.start().wait_ready()
    assert not any(f.startswith("rqlite-backup-") for f in os.listdir(leader.folder)), "a copy is left after a start"


@BOTH_MODES
def test_backups(cluster, options, flags):
    is_short = sanitized(cluster.binary) or not options.slow
    megabytes = options.megabytes or (40 if is_short else 250)
    limit_mb = 96 if sanitized(cluster.binary) else 40
    small_quarantine()
    patience = ["heartbeat", "election", "leader-lease"]
    nodes = cluster.three([*(f"-raft-{p}-timeout=4s" for p in patience), "-raft-snap=200", *flags])
    make_tables(nodes[0])
    leader = wait_leader(nodes)
    nodes.sort(key=lambda n: n is not leader)
    print(check_point_in_time(cluster, leader, nodes, 1 if is_short else 4), flush=True)
    print(check_all_equal(cluster, nodes), flush=True)
    check_redirect_and_counters(leader, nodes[1])
    fill(nodes, megabytes)
    print(check_memory(nodes, megabytes, limit_mb), flush=True)
    print(check_slow_clients(nodes, 2 * limit_mb), flush=True)
    check_one_vacuum(leader)
    check_leader_crash(leader, nodes[1])
    for node in nodes[1:]:
        node.terminate()
        assert node.process.returncode == 0, f"node {node.name} ended with {node.process.returncode}"


def test_a_partial_dump_has_only_the_shadow_tables_of_the_module(cluster):
    node = cluster.start()
    node.execute("""CREATE VIRTUAL TABLE f USING "FTS5"(rtree); CREATE VIRTUAL TABLE v using fts5vocab(f, row);
                    CREATE TABLE f_parent(private); CREATE TABLE f_stat(private); CREATE TABLE v_data(private)""")
    dump = node.request("GET", "/db/backup?fmt=sql&tables=f,v").text
    assert "private" not in dump, dump
    assert all(f"f_{name}" in dump for name in ("data", "idx", "config", "content", "docsize")), dump
