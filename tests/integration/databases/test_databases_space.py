"""The disk space that a tenant causes besides its file (docs/reference/databases.md, "Limits")."""
import contextlib
import os
import pathlib
import sqlite3
import subprocess

import pytest

from harness import until
from integration.databases.test_databases_access import begin, blob, limit, limited, sql

MB = 1 << 20
WORKING = 12 * MB  # of a limit of 1 MB
REWRITE = "UPDATE t SET v = randomblob(length(v))"


def rows(megabytes):
    return f"WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM c LIMIT {megabytes * 16}) SELECT i, zeroblob(65536) || i b FROM c"


def stored(node, pattern):
    total = 0
    for path in pathlib.Path(node.folder, "databases").rglob(pattern):
        with contextlib.suppress(FileNotFoundError):
            total += path.stat().st_size
    return total


def test_temporary_files_are_bounded_by_the_size_limit(cluster):
    node = limited(cluster, size=MB)
    for text in ("CREATE TEMP TABLE x AS {}", "SELECT sum(length(b)) FROM ({} ORDER BY -i LIMIT -1)",
                 "WITH m AS MATERIALIZED ({}) SELECT sum(length(b)) FROM m"):
        answer = sql(node, "a", text.format(rows(32))).text
        assert "size limit allows 12 MB for sorts and temporary tables" in answer, text
        assert "database a " in answer
        assert stored(node, "rqlite-temp-*") == 0
        sql(node, "a", text.format(rows(9))).result()
    limit(node, size=None)
    sql(node, "a", f"CREATE TEMP TABLE x AS {rows(32)}").result()


def test_an_open_transaction_cannot_collect_savepoints(cluster):
    node = limited(cluster, ["-tx-idle-timeout=5m"], size=MB)
    sql(node, "a", blob(900000)).result()
    transaction = "transaction/" + begin(node, "a", "write").json()["transaction"]
    assert any("size limit allows" in sql(node, "a", f"SAVEPOINT s; {REWRITE}", transaction).text for _ in range(20))


def test_one_request_cannot_fill_the_wal(cluster):
    node = limited(cluster, ["-on-disk"], size=MB)
    sql(node, "a", blob(900000)).result()
    before = sql(node, "a", "SELECT substr(v, 1, 8) FROM t").rows()
    assert "the pages that one request writes" in sql(node, "a", f"BEGIN; {REWRITE}; COMMIT;" * 20).text
    assert sql(node, "a", "SELECT substr(v, 1, 8) FROM t").rows() == before


def test_wal_and_retained_pages_are_bounded_by_the_size_limit(cluster):
    node = limited(cluster, ["-on-disk", "-raft-snap-int=1h", "-tx-idle-timeout=5m"], size=MB)
    sql(node, "a", blob(900000)).result()
    readers = []
    for _ in range(48):
        readers.append("transaction/" + begin(node, "a", "read").json()["transaction"])
        sql(node, "a", "SELECT count(*) FROM t", readers[-1]).result()
        sql(node, "a", REWRITE).result()
        assert stored(node, "rqlite-temp-spill-*") + node.status("store.memory.changed_pages") < 3 * WORKING
    assert "error" in sql(node, "a", "SELECT length(hex(v)) FROM t", readers[0]).text
    sql(node, "a", "SELECT length(hex(v)) FROM t", readers[-1]).result()


def test_a_database_above_its_limit_can_be_vacuumed(cluster):
    node = limited(cluster)
    sql(node, "a", f"INSERT INTO t SELECT b FROM ({rows(10)})").result()
    limit(node, size=4096)
    sql(node, "a", "VACUUM").result()


def keyed(node, key, size):
    return node.request("POST", "/databases/a/db/request", [f"SELECT zeroblob({size})"], 60, headers={"Idempotency-Key": str(key)})


def test_large_outcomes_take_no_space_and_displace_no_key(cluster):
    node = limited(cluster, ["-on-disk"], size=MB)
    first = keyed(node, "first", 1000).rows()
    for key in range(60):
        keyed(node, key, 60000).result()
    assert node.request("POST", "/snapshot", timeout_s=60).status in (200, 204)
    assert stored(node, "*") < MB
    assert "too large to store" in keyed(node, 0, 60000).text
    assert keyed(node, "first", 1000).rows() == first


@pytest.mark.slow
@pytest.mark.parametrize("count, size", [(1200, 2900), (6200, 1)])
def test_the_oldest_keys_are_removed_beyond_the_working_space(cluster, count, size):
    node = limited(cluster, size=MB)
    for key in range(count):
        keyed(node, key, size).result()
    assert keyed(node, count - 1024, 0).status == 422
    assert keyed(node, 0, 0).status == 200


@pytest.mark.slow
def test_delivered_changes_are_bounded_by_the_size_limit(cluster):
    node = limited(cluster, ["-cdc-config=stream"], size=MB)
    sql(node, "a", blob(900000)).result()
    for _ in range(12):
        sql(node, "a", REWRITE).result()
    until(lambda: 0 < stored(node, "cdc/*") <= WORKING, "old changes are deleted")


@pytest.mark.root
def test_a_tenant_without_a_limit_leaves_temporary_space(cluster):
    node = cluster.node("1", flags=["-tx-idle-timeout=5m"])
    os.mkdir(node.folder)
    if subprocess.run(["mount", "-t", "tmpfs", "-o", "size=64m", "none", node.folder], check=False).returncode:
        pytest.skip("this user cannot mount a file system")
    cluster.callback(subprocess.run, ["umount", "-l", node.folder], check=True)
    node.start()
    node.wait_ready()
    for name in "ab":
        assert node.request("PUT", f"/databases/{name}").status == 201
    transaction = "transaction/" + begin(node, "a", "write").json()["transaction"]
    for i in range(20):
        answer = sql(node, "a", f"CREATE TEMP TABLE x{i} AS {rows(4)}", transaction).text
        if "error" in answer:
            break
        if i % 3 == 2:
            sql(node, "b", f"CREATE TEMP TABLE x AS {rows(6)}").result()
    assert "share of the free disk space" in answer


@pytest.mark.slow
def test_a_tenant_leaves_descriptors_for_temporary_files(cluster):
    node = limited(cluster)
    tables = ", ".join(f"m{i} AS MATERIALIZED ({rows(4)})" for i in range(40))
    text = f"WITH {tables} SELECT " + ", ".join(f"(SELECT sum(length(b)) FROM m{i})" for i in range(40))
    assert "share of the node's temporary files" in sql(node, "a", text).text


def test_a_vacuumed_copy_is_not_much_larger_than_its_database(cluster, tmp_path):
    with contextlib.closing(sqlite3.connect(tmp_path / "damaged.db")) as db:
        db.executescript("CREATE TABLE t AS SELECT zeroblob(900000) v; CREATE TABLE a(v); CREATE TABLE b(v); CREATE TABLE c(v);"
                         "PRAGMA writable_schema=ON; UPDATE sqlite_schema SET rootpage=2")
    node = limited(cluster)
    assert node.request("POST", "/databases/a/db/load?no_integrity_check", (tmp_path / "damaged.db").read_bytes()).status == 200
    assert "twice as large" in node.request("GET", "/databases/a/db/backup?vacuum").text[:500]
    assert node.request("GET", "/databases/a/db/backup").status == 200
