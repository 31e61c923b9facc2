"""Long and large transactions of librqlite (docs/reference/programs.md)."""
import concurrent.futures
import contextlib
import sqlite3
import subprocess
import sys
import time

import pytest

from harness import librqlite, proxy, wait_equal_bytes, wait_leader
from harness.librqlite import run_command, urls

INSERT = "INSERT INTO t WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM c LIMIT {}) SELECT i, randomblob({}) FROM c"


def connect(cluster, url):
    return cluster.enter_context(contextlib.closing(librqlite.connect(url)))


def program(cluster, url, script):
    script = f"import os, sqlite3, sys\ndb = sqlite3.connect('db', timeout=30, isolation_level=None)\nif True:{script}"
    process = cluster.enter_context(subprocess.Popen(run_command("db", url, sys.executable, "-uc", script), cwd=cluster.root, text=True,
                                                     stdin=subprocess.PIPE, stdout=subprocess.PIPE))
    cluster.callback(process.kill)
    return process


@pytest.mark.needs("haproxy")
def test_a_living_program_keeps_the_writer(cluster):
    nodes = cluster.three()
    db = connect(cluster, f"http://127.0.0.1:{proxy.round_robin(cluster, nodes[1:])}")
    db.executescript("CREATE TABLE t(n); BEGIN; INSERT INTO t VALUES(1)")
    with concurrent.futures.ThreadPoolExecutor(1) as threads:
        other = threads.submit(nodes[0].execute, "UPDATE t SET n = n * 10")
        time.sleep(3)
        db.execute("COMMIT")
        other.result()
    assert nodes[0].rows("SELECT n FROM t") == [[10]]


@pytest.mark.parametrize("proxied", [False, pytest.param(True, marks=pytest.mark.needs("haproxy"))])
def test_a_killed_program_frees_the_writer_although_its_child_lives(cluster, proxied):
    nodes = cluster.three(["-tx-lock-idle=1m"])
    process = program(cluster, f"http://127.0.0.1:{proxy.round_robin(cluster, nodes[1:])}" if proxied else urls(nodes[1:]), """
        db.executescript('CREATE TABLE t(n); BEGIN; INSERT INTO t VALUES(1)')
        if os.fork() == 0:
            print('locked')
        sys.stdin.read()""")
    assert process.stdout.readline() == "locked\n"
    process.kill()
    nodes[0].execute("INSERT INTO t VALUES(2)")
    assert nodes[0].rows("SELECT n FROM t") == [[2]]
    assert "rolling back a transaction" not in nodes[0].log()


def test_the_writer_is_freed_if_the_node_of_the_program_dies(cluster):
    nodes = cluster.three(["-tx-lock-idle=300ms"])
    connect(cluster, urls(nodes[1:])).executescript("CREATE TABLE t(n); BEGIN IMMEDIATE")
    nodes[1].kill()
    nodes[0].execute("INSERT INTO t VALUES(2)")
    assert "it was idle" in nodes[0].log()


def test_a_large_transaction_needs_little_memory(cluster):
    node = cluster.start(flags=["-on-disk"])
    process = program(cluster, urls([node]), f"""
        db.executescript('PRAGMA secure_delete=ON; CREATE TABLE first(n); CREATE TABLE t(n, b); {INSERT.format(17000, 4000)}')
        db.executescript('BEGIN; UPDATE t SET n = 1 WHERE n < 4000; SAVEPOINT s; DELETE FROM t; ROLLBACK TO s; DROP TABLE first; COMMIT; VACUUM')
        print(*db.execute('SELECT sum(n = 1), count(*) FROM t').fetchone())
        db.execute('DROP TABLE t')
        print(open('/proc/self/status').read().split('VmHWM:')[1].split()[0])""")
    ones, rows, peak_kb = map(int, process.stdout.read().split())
    assert (ones, rows) == (3999, 17000)
    assert peak_kb < 100_000
    assert node.rows("PRAGMA integrity_check") == [["ok"]]
    assert node.rows("PRAGMA freelist_count")[0][0] > 17000


def test_a_child_does_not_change_the_temporary_files_of_its_parent(cluster):
    node = cluster.start()
    process = program(cluster, urls([node]), f"""
        db.executescript('CREATE TABLE t(n, b); {INSERT.format(3000, 4000)}; BEGIN; UPDATE t SET n = 1')
        if os.fork() == 0:
            db.close()
        else:
            os.wait()
            db.execute('COMMIT')""")
    assert process.wait() == 0
    assert node.rows("SELECT sum(n) FROM t") == [[3000]]


def test_a_failed_temporary_file_changes_nothing(cluster, capfd):
    node = cluster.start()
    process = program(cluster, urls([node]), f"""
        import contextlib, resource
        resource.setrlimit(resource.RLIMIT_FSIZE, (100000, 100000))
        with contextlib.suppress(sqlite3.OperationalError):
            db.executescript('CREATE TABLE t(n, b); {INSERT.format(3000, 4000)}')
        db.execute('{INSERT.format(2, 10)}')""")
    assert process.wait() == 0
    assert node.rows("SELECT count(*) FROM t") == [[2]]
    assert "temporary file" in capfd.readouterr().err


def test_a_large_commit_starts_again_at_a_new_leader(cluster):
    nodes = cluster.three()
    db = connect(cluster, urls(nodes))
    db.executescript(f"CREATE TABLE t(n, b); BEGIN; {INSERT.format(800, 4000)}")
    nodes[0].kill()
    db.execute("COMMIT")
    assert wait_leader(nodes[1:]).rows("SELECT count(*) FROM t") == [[800]]
    wait_equal_bytes(nodes[1:])


@pytest.mark.parametrize("rows", [100_000, pytest.param(1_200_000, marks=pytest.mark.slow)])
def test_computed_indexes_are_verified_in_all_parts(cluster, rows):
    db = connect(cluster, urls([cluster.start()]))
    db.create_function("abs", 1, lambda n: n + (n == (5 if rows < 1_000_000 else rows)), deterministic=True)
    db.executescript("CREATE TABLE t(n, b); CREATE INDEX i ON t(abs(n))")
    with pytest.raises(sqlite3.OperationalError, match="I/O"):
        db.execute(INSERT.format(rows, 10))
