"""`.migrate` (docs/use/from-rqlite.md). The directories are written here, in the formats of rqlite v10. The tests marked slow
use a real rqlite, whose path must be in RQ_RQLITE."""
import contextlib
import fcntl
import http.server
import json
import os
import pathlib
import sqlite3
import struct
import subprocess
import threading
import time

import pytest

from harness import Node, Writers, content, eventually, free_ports, program, wait_equal
from harness.checksum import crc32c

PAGE = 512
NOOP, WRITE, READ = (1, b""), (0, b"\x08\x02data"), (0, b"\x08\x01data")


def migrate(node, source):
    done = subprocess.run([program("rqlite"), "-p", str(node.http), "-e", f".migrate {source}"], capture_output=True, text=True, check=False, timeout=900)
    return done.returncode, done.stdout + done.stderr


def raft_db(entries):
    """A bbolt file: two meta pages, the root, a branch, and a leaf for each entry. entries: (type, data), from index 1."""
    def page(kind, count, body):
        return (struct.pack("<QHHI", 0, kind, count, 0) + body).ljust(PAGE, b"\0")

    def leaf(key, value):
        return page(2, 1, struct.pack("<IIII", 0, 16, len(key), len(value)) + key + value)

    def meta(root, transaction):
        body, checksum = struct.pack("<IIIIQQQQQ", 0xED0CDAED, 2, PAGE, 0, root, 0, 0, 0, transaction), 14695981039346656037
        for byte in body:
            checksum = (checksum ^ byte) * 1099511628211 % 2**64
        return page(4, 0, body + struct.pack("<Q", checksum))

    leaves = [leaf(struct.pack(">Q", index), b"\x83\xa4Data\xda" + struct.pack(">H", len(data)) + data + b"\xa5Index\xcd\0\1\xa4Type" + bytes([kind]))
              for index, (kind, data) in enumerate(entries, 1)]
    branch = page(1, len(leaves), b"".join(struct.pack("<IIQ", 0, 0, 4 + i) for i in range(len(leaves))))
    return b"".join([meta(0, 6), meta(2, 7), leaf(b"logs", struct.pack("<QQ", 3, 0)), branch, *leaves])


def stopped_rqlite(cluster, later=()):
    """A directory with a snapshot at index 2, and these entries after it."""
    folder = pathlib.Path(cluster.root, "rqlite")
    (folder / "wsnapshots" / "2-2-1700000000000").mkdir(parents=True)
    (folder / "wsnapshots" / "2-9-1700000000001.tmp").mkdir()
    with contextlib.closing(sqlite3.connect(folder / "db.sqlite")) as db:
        db.executescript("PRAGMA journal_mode=WAL; CREATE TABLE t(x); INSERT INTO t VALUES(1)")
    data = (folder / "db.sqlite").read_bytes()
    (folder / "clean_snapshot").write_text(json.dumps({"size": len(data), "crc32": crc32c(data)}))
    (folder / "raft.db").write_bytes(raft_db([NOOP, WRITE, *later]))
    return folder


def files_of(folder):
    """Without the time of the WAL index, which has no data. Each reader of SQLite writes to it."""
    return {path: (path.name.endswith("-shm") or path.stat().st_mtime_ns, path.stat().st_size) for path in pathlib.Path(folder).rglob("*")}


@pytest.mark.parametrize("leftovers", [{}, {"db.sqlite-wal": 0, "db.sqlite-shm": 32768}], ids=["10.3", "10.11"])
def test_directory(cluster, leftovers):
    node, folder = cluster.start(), stopped_rqlite(cluster, [NOOP, READ])
    for name, size in leftovers.items():
        (folder / name).write_bytes(bytes(size))
    before = files_of(folder)
    status, output = migrate(node, folder)
    assert status == 0, output
    assert "up to index 2." in output, output
    assert node.rows("SELECT * FROM t") == [[1]]
    assert files_of(folder) == before
    node.execute("INSERT INTO t VALUES(2)")
    status, output = migrate(node, folder)
    assert status != 0
    assert "is not empty" in output
    assert node.rows("SELECT count(*) FROM t") == [[2]]


def test_what_could_be_incomplete_is_refused(cluster):
    node, folder = cluster.start(), stopped_rqlite(cluster)

    def refused(message):
        status, output = migrate(node, folder)
        assert status != 0, output
        assert message in output, output

    database = (folder / "db.sqlite").read_bytes()
    for name, data, message in [("db.sqlite-wal", b"frames", "not stopped gracefully"), ("clean_snapshot", b"", "no complete snapshot"),
                                ("raft.db", raft_db([NOOP, WRITE, WRITE, READ]), "a write after the last snapshot"),
                                ("raft.db", raft_db([NOOP, WRITE, READ])[:-PAGE], "cannot be read"),
                                ("db.sqlite", database[:-1] + b"\2", "checksum")]:
        original = (folder / name).read_bytes() if (folder / name).exists() else b""
        (folder / name).write_bytes(data)
        refused(message)
        (folder / name).write_bytes(original)
    with open(folder / "raft.db", "rb") as log:
        fcntl.flock(log, fcntl.LOCK_EX)
        refused("rqlite is running")
    (folder / "raft.db").unlink()
    refused("not a data directory")
    assert node.rows("SELECT count(*) FROM sqlite_schema") == [[0]]


def test_running_cluster(cluster):
    """This program has the same API, so it can be the source."""
    sources, node = cluster.three(), cluster.start("target")
    sources[0].execute("CREATE TABLE t(number); CREATE TABLE large AS SELECT zeroblob(10000000)")
    with Writers(sources, count=3) as writers:
        eventually(writers.acknowledged, "a write")
        status, output = migrate(node, f"http://localhost:{sources[2].http}")
    assert status != 0, output
    assert "so nothing was loaded" in output, output
    assert node.rows("SELECT count(*) FROM sqlite_schema") == [[0]], output
    status, output = migrate(node, f"http://localhost:{sources[2].http}")
    assert status == 0, output
    assert "It has all writes" in output, output
    assert node.rows("SELECT count(*) FROM t") == [[len(writers.acknowledged())]]


def migrate_while(cluster, old, new, action, refuses_strong_reads=False):
    """Calls action() between the download and the load. rqlite refuses strong reads of a user who may not write."""
    class Proxy(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            is_refused = refuses_strong_reads and "level=strong" in self.path
            body = b"" if is_refused else old.request("GET", self.path).body
            if "backup" in self.path:
                action()
            self.send_response(401 if is_refused else 200)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

    proxy = cluster.enter_context(http.server.ThreadingHTTPServer(("127.0.0.1", 0), Proxy))
    threading.Thread(target=proxy.serve_forever, daemon=True).start()
    cluster.callback(proxy.shutdown)
    return migrate(new, f"http://127.0.0.1:{proxy.server_address[1]}")


def test_a_write_at_the_target_is_kept(cluster):
    old, new = cluster.start("old"), cluster.start("new")
    old.execute("CREATE TABLE t(x)")
    status, output = migrate_while(cluster, old, new, lambda: new.execute("CREATE TABLE mine AS SELECT 1"))
    assert status != 0
    assert "is not empty" in output
    assert new.rows("SELECT * FROM mine") == [[1]]
    assert "secret" not in migrate(new, "ann:secret@localhost:4001")[1]


def test_without_strong_reads_the_leader_shows_whether_the_copy_is_complete(cluster):
    leader, new = cluster.start("old"), cluster.start("new")
    replica = cluster.start("replica", flags=["-raft-non-voter", "-join", f"localhost:{leader.raft}"])
    leader.execute("CREATE TABLE t(x)")
    status, output = migrate_while(cluster, leader, new, lambda: leader.execute("INSERT INTO t VALUES(7)"), refuses_strong_reads=True)
    assert status != 0, output
    assert "so nothing was loaded" in output, output
    status, output = migrate_while(cluster, replica, new, lambda: None, refuses_strong_reads=True)
    assert status == 0, output
    assert new.rows("SELECT * FROM t") == [[7]]


def test_the_permissions_of_the_guide_suffice(cluster):
    def start(name, *permissions):
        users = {"username": name, "password": "x", "perms": permissions}, {"username": "root", "password": "x", "perms": ["all"]}
        return cluster.start(name, flags=cluster.credentials(f"{name}.json", *users, {"username": "*", "perms": ["ready"]}))

    old, new = start("old", "query", "status", "backup"), start("new", "query", "status", "load")
    old.request("POST", "/db/execute", ["CREATE TABLE t AS SELECT 7"], user="root:x").result()
    url = f"http://localhost:{old.http}"
    assert f":{new.http} without credentials: the new cluster needs a user with the permissions query, status and load" in migrate(new, url)[1]
    os.environ.update(RQLITE_USER="new:x", RQLITE_MIGRATE_USER="old:x")
    status, output = migrate(new, url.replace("//", "//ann:secret@"))
    assert status != 0
    assert f"{url} as user ann: the old cluster" in output
    assert "backup" in output
    assert "secret" not in output
    assert migrate(new, url)[0] == 0
    assert new.request("POST", "/db/query", ["SELECT * FROM t"], user="new:x").rows() == [[7]]


# ---- with rqlite itself ----

def rqlite_start(cluster, count):
    if not os.environ.get("RQ_RQLITE"):
        pytest.skip("RQ_RQLITE does not name rqlite's rqlited")
    nodes = [Node(os.environ["RQ_RQLITE"], cluster.root, f"old{i}", free_ports(2)) for i in range(count)]
    for node in nodes:
        node.flags = [] if node is nodes[0] else ["-join", f"localhost:{nodes[0].raft}"]
        cluster.callback(lambda node=node: node.running() and node.kill())
        eventually(node.start().ready, node.tail, 60)
    return nodes


@pytest.mark.slow
def test_real_directory(cluster):
    [old], new = rqlite_start(cluster, 1), cluster.start()
    old.execute("CREATE TABLE t(x)")
    for i in range(300):
        old.execute("INSERT INTO t VALUES(?)", i)
    assert "rqlite is running" in migrate(new, old.folder)[1]
    old.request("POST", "/snapshot")
    old.execute("INSERT INTO t VALUES('last')")
    old.kill()
    assert "not stopped gracefully" in migrate(new, old.folder)[1]
    os.remove(os.path.join(old.folder, "db.sqlite-wal"))
    assert "a write after the last snapshot" in migrate(new, old.folder)[1]
    eventually(old.start().ready, old.tail)
    old.rows("SELECT 1", "strong")
    old.request("POST", "/snapshot")
    old.rows("SELECT 1", "strong")
    expected = content(old)
    old.terminate()
    before = files_of(old.folder)
    status, output = migrate(new, old.folder)
    assert status == 0, output
    assert content(new) == expected
    assert files_of(old.folder) == before
    eventually(old.start().ready, old.tail)
    old.rows("SELECT 1", "strong")
    assert content(old) == expected


@pytest.mark.slow
def test_real_write_with_returning(cluster):
    [old], new = rqlite_start(cluster, 1), cluster.start()
    old.execute("CREATE TABLE t(x)")
    status, output = migrate_while(cluster, old, new, lambda: old.request("POST", "/db/request", ["INSERT INTO t VALUES(1) RETURNING x"]))
    assert status != 0
    assert "so nothing was loaded" in output


@pytest.mark.slow
def test_real_cluster(cluster, options):
    """--rounds: the size in units of 10 MB. It prints the time without writes, and goes back to rqlite."""
    old, new = rqlite_start(cluster, 3), cluster.three(["-on-disk", "-auto-optimize-int=0"])  # statistics could arrive after the backup
    old[0].execute("CREATE TABLE t(id INTEGER PRIMARY KEY, a, b)")
    for _ in range(options.rounds or 3):
        old[0].execute("WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM c WHERE i < 10000) "
                       "INSERT INTO t(a, b) SELECT (SELECT count(*) FROM sqlite_schema) * i, printf('%.1000c', char(65 + i % 26)) FROM c")
    summary = "SELECT count(*), sum(id * a), sum(id * unicode(b)), sum(length(b)) FROM t"
    expected = old[0].rows(summary, "strong")
    began = time.monotonic()
    status, output = migrate(new[1], f"http://localhost:{old[2].http}")
    assert status == 0, output
    new[0].execute("CREATE TABLE later(x)", timeout_s=300)
    print(f"\n{expected[0][3] // 10**6} MB: {time.monotonic() - began:.1f} s without writes")
    for node in new:
        eventually(lambda node=node: node.request("GET", "/db/query?level=none&q=SELECT+*+FROM+later").text.count("error") == 0, "the copy", 300)
        assert node.rows(summary) == expected
    if not options.rounds:
        assert old[0].request("POST", "/db/load", new[0].request("GET", "/db/backup").body, timeout_s=120).status == 200
        assert content(old[0]) == wait_equal(new)
