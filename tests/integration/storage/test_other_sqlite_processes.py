"""Tests access by other processes to the database file of a node with -on-disk. While the node runs, they can only read. If
they change the file after the node was killed, the node detects it."""
import concurrent.futures
import contextlib
import os
import random
import sqlite3
import subprocess
import sys
import threading
import time

import pytest

from common import row_writer
from harness import until

SMALL = ["-raft-snap", "40", "-raft-snap-int", "100ms"]
LOCKED = ["BEGIN IMMEDIATE", "BEGIN EXCLUSIVE", "VACUUM", "DELETE FROM t", "CREATE TABLE u(a)", "PRAGMA journal_mode=DELETE"]
CHECKPOINTS = ["PASSIVE", "FULL", "RESTART", "TRUNCATE"]
READ = "SELECT count(*), count(v), max(id) FROM t"


def run_external(path, *statements):
    """Runs the statements in another process, because locks are per process. Returns a line for each: the rows or the error."""
    code = ("import sqlite3, sys\n"
            "c = sqlite3.connect(sys.argv[1], timeout=0.3, isolation_level=None)\n"
            "for sql in sys.argv[2:]:\n"
            "    try:\n"
            "        print(c.execute(sql).fetchall())\n"
            "    except sqlite3.Error as e:\n"
            "        print('error', e)\n")
    done = subprocess.run([sys.executable, "-c", code, path, *statements], capture_output=True, text=True, timeout=60, check=True)
    return done.stdout.splitlines()


def path_of(node):
    return os.path.join(node.folder, "db.sqlite")


class ExternalAccess(threading.Thread):
    """Accesses the database from one external process after another, until stopped."""

    def __init__(self, node):
        super().__init__()
        self.node, self.path, self.ended, self.visits, self.wrong = node, path_of(node), False, 0, []

    def run(self):
        seen = 0
        while not self.ended and not self.node.abandoned:
            lines = run_external(self.path, READ, *LOCKED, *[f"PRAGMA wal_checkpoint({k})" for k in CHECKPOINTS], READ)
            self.visits += 1
            counts = [line for line in (lines[0], lines[-1]) if line.startswith("[(")]
            if len(counts) != 2:
                self.wrong.append(f"a read failed: {lines}")
                continue
            first, last = (int(c[2:].split(",")[0]) for c in counts)
            if not seen <= first <= last:
                self.wrong.append(f"counts went back: {seen}, {first}, {last}")
            seen = last
            for sql, line in zip(LOCKED, lines[1:]):
                if line != "error database is locked":
                    self.wrong.append(f"{sql}: {line}")
            for kind, line in zip(CHECKPOINTS, lines[1 + len(LOCKED):]):
                if line != "[(1, -1, -1)]":  # the result of a busy checkpoint
                    self.wrong.append(f"wal_checkpoint({kind}): {line}")

    def stop(self):
        self.ended = True
        self.join()


def check_rows(node, acked):
    held = [row[0] for row in node.rows("SELECT id FROM t ORDER BY id")]
    missing = sorted(set(acked) - set(held))
    assert not missing, f"{len(missing)} acknowledged rows are missing, first {missing[:3]}"
    assert len(held) == len(set(held)), "a row is there twice"
    assert node.rows("PRAGMA integrity_check") == [["ok"]], "integrity_check"


def while_running(node):
    """O7.1 O7.2: the writer is undisturbed, snapshots continue, other processes read what is committed."""
    writer, external = row_writer([node]), ExternalAccess(node)
    while len(writer.acknowledged()) < 5:
        time.sleep(0.02)
    external.start()
    while len(writer.acknowledged()) < 600 or external.visits < 3:
        time.sleep(0.05)
    before = node.status("store")["raft"]["last_snapshot_index"]
    external.stop()
    writer.stop()
    assert not external.wrong, f"{external.wrong[:3]}"
    assert before > 100, "no snapshots during external access"
    assert len(writer.failed()) <= 1, "writes failed during external access"
    assert os.stat(path_of(node)).st_mode & 0o222 == 0, "the file's mode lets others write"
    lines = run_external(path_of(node), READ)
    assert lines[0].startswith(f"[({len(writer.acknowledged())},"), f"{lines}, not {len(writer.acknowledged())} rows"
    check_rows(node, writer.acknowledged())
    return writer


def held_open(node):
    """D7.12 O7.5: an open external transaction reads one state and blocks only snapshots."""
    path = path_of(node)
    code = ("import sqlite3, sys\nc = sqlite3.connect(sys.argv[1], isolation_level=None)\nc.execute('BEGIN')\n"
            "n = c.execute('SELECT count(*) FROM t').fetchall()\nprint('open', flush=True)\nsys.stdin.readline()\n"
            "print(n == c.execute('SELECT count(*) FROM t').fetchall(), flush=True)\n")
    with subprocess.Popen([sys.executable, "-c", code, path], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as p:
        assert p.stdout.readline() == "open\n", "an external transaction"
        for i in range(60):
            node.execute("INSERT INTO t(id, v) VALUES(?, 'held')", 1000000 + i)
        index = node.status("store")["raft"]["applied_index"]
        assert node.status("store")["raft"]["last_snapshot_index"] < index - 20, "a snapshot passed a reader"
        p.stdin.write("\n")
        p.stdin.flush()
        assert p.stdout.readline() == "True\n", "an external transaction saw two states"
    until(lambda: node.status("store")["raft"]["last_snapshot_index"] >= index - 60, "no snapshot after the reader had gone", 20)


def refused(node, limit_s=20):
    """The start is refused with the file's name."""
    node.start()
    until(lambda: node.process.poll() is not None, "a start that should be refused was not", limit_s)
    assert path_of(node) in node.log().split("launch command")[-1], "the refusal does not name the file"


def after_kills(node, writer, count):
    """O7.3: a read is harmless; a write is detected. The node continues after the files are restored."""
    rng = random.Random(3)
    harmless = [[READ], ["PRAGMA integrity_check"], [f"PRAGMA wal_checkpoint({rng.choice(CHECKPOINTS)})"], ["BEGIN IMMEDIATE", "ROLLBACK"]]
    harmful = [["INSERT INTO t(id, v) VALUES(-1, 'stranger')"], ["VACUUM"], ["UPDATE t SET v='stranger' WHERE id=3"], ["DELETE FROM t"]]
    acked = list(writer.acknowledged())
    for turn in range(count):
        writer = row_writer([node], next(writer.numbers))
        time.sleep(rng.uniform(0.1, 0.5))
        node.kill()
        writer.stop()
        acked += writer.acknowledged()
        if turn % 2 == 0:
            for statements in harmless:
                run_external(path_of(node), *statements)
            node.start()
        else:
            with open(path_of(node), "rb") as f:
                before = f.read()
            lines = run_external(path_of(node), *harmful[turn // 2 % len(harmful)])
            # O7.7: the kill can interrupt the copy of a snapshot. Then the write fails, and the start completes the copy.
            if "malformed" not in lines[0] or not os.path.exists(os.path.join(node.folder, "snapshot", "journal")):
                assert "error" not in lines[0], f"external write after the kill: {lines}"
                refused(node)
            os.chmod(path_of(node), 0o644)
            with open(path_of(node), "wb") as f:
                f.write(before)
            for suffix in ("-wal", "-shm"):
                if os.path.exists(path_of(node) + suffix):
                    os.remove(path_of(node) + suffix)
            node.start()
        node.wait_ready()
        check_rows(node, acked)
    return f"{count} kills, {len(acked)} acknowledged rows, none missing or twice; {count // 2} external writes"


def stopped(node, rows):
    """O7.4: after a stop the file is an ordinary, self-contained database. Readers do not change it."""
    node.terminate()
    left = [s for s in ("-wal", "-shm", "-journal") if os.path.exists(path_of(node) + s)]
    assert not left, f"a stop leaves {left}"
    assert run_external(path_of(node), "PRAGMA integrity_check") == ["[('ok',)]"], "integrity_check in another process"
    run_external(path_of(node), READ)
    node.start().wait_ready()
    assert node.rows("SELECT count(*) FROM t") == rows, "rows after a stop and a reader"


def in_use(node):
    """The node refuses to start while another process uses the file."""
    node.terminate()
    conn = sqlite3.connect(path_of(node), isolation_level=None)
    conn.execute("BEGIN")
    conn.execute(READ).fetchall()
    refused(node)
    conn.close()
    node.start().wait_ready()


def test_access_by_other_processes(cluster, options):
    node = cluster.start("s", flags=SMALL + ["-on-disk"])
    node.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v)")
    writer = while_running(node)
    held_open(node)
    stopped(node, node.rows("SELECT count(*) FROM t"))
    in_use(node)
    print(after_kills(node, writer, options.rounds or 6))


def test_a_reader_sees_each_commit_while_checkpoints_and_snapshots_move_pages(cluster):
    node = cluster.start(flags=["-on-disk", "-raft-snap-wal-size=100000", "-raft-snap-int=20ms"])
    node.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, n, pad)")
    node.execute("INSERT INTO t WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM c LIMIT 2000) SELECT i, 0, zeroblob(3000) FROM c")
    rng, total = random.Random(1), 0
    with contextlib.closing(sqlite3.connect(path_of(node), isolation_level=None)) as connection:
        for _ in range(300):
            total += node.execute("UPDATE t SET n = n + 1 WHERE id % 37 = ?", rng.randrange(37))["rows_affected"]
            assert connection.execute("SELECT sum(n) FROM t").fetchall() == [(total,)]
    assert os.path.getsize(path_of(node) + "-wal") < 40_000_000, "300 commits have changed 67 MB of pages"


@contextlib.contextmanager
def external_reader(node):
    """Keeps a read transaction on the file of the node. Yields the text that names it as a cause."""
    path = os.path.join(node.folder, "db.sqlite")
    with contextlib.closing(sqlite3.connect(path, isolation_level=None)) as connection:
        connection.execute("BEGIN")
        connection.execute("SELECT * FROM t").fetchall()
        yield "another process has a read transaction open on " + path


def on_disk(cluster):
    node = cluster.start(flags=["-on-disk"])
    node.execute("CREATE TABLE t(a)")
    return node


def test_snapshot_vacuum_backup_and_stop_beside_a_reader(cluster):
    """O7.6"""
    node = on_disk(cluster)
    with external_reader(node) as cause:
        node.execute("INSERT INTO t VALUES(1)")
        for attempt in ("first", "second"):
            answer = node.request("POST", "/snapshot", timeout_s=15)
            assert answer.status == 500, f"{attempt} status"
            assert cause in answer.body.decode(), f"{attempt} error"
        assert cause in node.tail(), "log"
        node.execute("VACUUM")
        for query in ("", "?vacuum", "?fmt=sql"):
            assert node.request("GET", "/db/backup" + query).status == 200, f"backup{query}"
    node.execute("INSERT INTO t VALUES(2)")
    until(lambda: node.request("POST", "/snapshot").status == 200, node.tail)
    with external_reader(node):
        node.execute("INSERT INTO t VALUES(3)")
        node.terminate(limit_s=15)
        assert node.process.returncode == 0, "exit status"
    node.start().wait_ready()
    assert node.rows("SELECT a FROM t") == [[1], [2], [3]], "rows"


def test_a_snapshot_frees_the_changed_pages_beside_an_open_transaction(cluster):
    """No further write is needed. A full disk would refuse it."""
    node = on_disk(cluster)
    node.execute("CREATE TABLE large AS SELECT zeroblob(30000000)")
    assert node.status("store.memory.changed_pages") > 30e6
    begun = node.request("POST", "/db/transaction?mode=write").json()["transaction"]
    assert node.request("POST", f"/db/transaction/{begun}", ["DELETE FROM t WHERE 0"]).status == 200
    assert node.request("POST", "/snapshot").status == 200
    assert node.status("store.memory.changed_pages") < 1e6


def test_each_new_process_gets_all_earlier_commits(cluster):
    node = on_disk(cluster)
    for count in range(1, 6):
        node.execute("INSERT INTO t VALUES(1)")
        assert count > 1 or os.path.getsize(path_of(node) + "-wal") == 0, "nobody has asked for the pages yet"
        assert run_external(path_of(node), "SELECT count(*) FROM t") == [f"[({count},)]"]


def test_an_open_connection_gets_an_error_after_the_file_was_replaced(cluster):
    node = on_disk(cluster)
    node.execute("INSERT INTO t VALUES(1), (2)")
    two_rows = node.request("GET", "/db/backup").body
    node.execute("DELETE FROM t WHERE a = 2")
    with contextlib.closing(sqlite3.connect(path_of(node), isolation_level=None)) as connection:
        assert connection.execute("SELECT count(*) FROM t").fetchall() == [(1,)]
        assert node.send("POST", "/db/load", two_rows, "application/octet-stream").status == 200
        with pytest.raises(sqlite3.OperationalError, match="unable to open database file"):
            connection.execute("SELECT count(*) FROM t")
    assert run_external(path_of(node), "SELECT count(*) FROM t") == ["[(2,)]"]


def removed_files_of(node):
    folder = f"/proc/{node.process.pid}/fd"
    links = []
    for name in os.listdir(folder):
        with contextlib.suppress(FileNotFoundError):
            links.append(os.readlink(os.path.join(folder, name)))
    return [link for link in links if link.startswith(node.folder) and link.endswith("(deleted)")]


def test_a_connection_that_has_not_read_yet_gets_an_error_after_the_file_was_replaced(cluster):
    node = on_disk(cluster)
    node.execute("INSERT INTO t VALUES(1), (2)")
    two_rows = node.request("GET", "/db/backup").body
    node.execute("DELETE FROM t WHERE a = 2")
    with contextlib.closing(sqlite3.connect(path_of(node), timeout=0)) as connection:
        for _ in range(3):
            assert node.send("POST", "/db/load", two_rows, "application/octet-stream").status == 200
            time.sleep(0.2)
            with pytest.raises(sqlite3.OperationalError, match="database is locked"):
                connection.execute("SELECT count(*) FROM t")
        assert run_external(path_of(node), "SELECT count(*) FROM t") == ["[(2,)]"]
        held = len(removed_files_of(node))
    until(lambda: len(removed_files_of(node)) == held - 1, "the node frees the old file")


def test_a_reader_that_reconnects_at_once_neither_stops_a_load_nor_stays_in_the_past(cluster):
    def read():
        while not ended.is_set():
            with contextlib.suppress(sqlite3.OperationalError), \
                    contextlib.closing(sqlite3.connect(f"file:{path_of(node)}?mode=ro", uri=True, timeout=0)) as connection:
                while not ended.is_set():
                    seen.update(connection.execute("SELECT a FROM t").fetchall())

    node = on_disk(cluster)
    empty = node.request("GET", "/db/backup").body
    ended, seen = threading.Event(), set()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        reader = pool.submit(read)
        try:
            for number in range(15):
                assert node.send("POST", "/db/load", empty, "application/octet-stream").status == 200
                node.execute(f"INSERT INTO t VALUES({number})")
                until(lambda n=number: (n,) in seen, "the reader sees the new row", 10)
        finally:
            ended.set()
        reader.result()
    assert "is open in another process" not in node.tail()


def test_a_process_gets_the_commits_while_a_long_write_runs(cluster):
    node = on_disk(cluster)
    node.execute("INSERT INTO t VALUES(1)")
    endless = "WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM c) INSERT INTO t SELECT i FROM c WHERE i < 0"
    with concurrent.futures.ThreadPoolExecutor() as pool:
        write = pool.submit(node.request, "POST", "/db/execute?db_timeout=3s", [endless])
        until(lambda: node.request("GET", "/db/running").json()["requests"], "the write runs")
        assert run_external(path_of(node), "SELECT count(*) FROM t") == ["[(1,)]"]
        assert not write.done()


def test_load_and_boot_beside_a_reader(cluster):
    node = on_disk(cluster)
    empty = node.request("GET", "/db/backup").body
    for path in ("/db/load", "/boot"):
        with external_reader(node) as cause:
            node.execute("INSERT INTO t VALUES(1)")
            with concurrent.futures.ThreadPoolExecutor() as pool:
                load = pool.submit(node.send, "POST", path, empty, "application/octet-stream", timeout_s=15)
                time.sleep(1)
                assert bool(node.request("POST", "/db/execute", ["DELETE FROM t WHERE 0"], 15).body), "a write behind the load is answered"
                assert cause in load.result().body.decode(), path
            assert node.rows("SELECT a FROM t", level="weak") == [[1]], "a read"
            write = node.request("POST", "/db/execute", ["INSERT INTO t VALUES(2)"])
            assert write.status == 503, "status of a write"
            assert cause in write.body.decode(), "its error"
        until(lambda: node.rows("SELECT a FROM t") == [], node.tail)
