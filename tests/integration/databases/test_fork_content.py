"""A fork has the rows of its source, and none of its deleted content (docs/reference/databases.md)."""
import contextlib
import random
import sqlite3
import struct

import pytest

from integration.databases.test_databases_backup import ARCHIVE, archived, call, configure

TABLES = ["plain", "keyed", "f4", "f5"]
COORDINATE = struct.unpack(">i", b"QZQZ")[0]


def connect(path):
    db = sqlite3.connect(path, isolation_level=None)
    db.create_collation("NOCASE", lambda a, b: (a < b) - (a > b))  # the node would sort this index differently
    return contextlib.closing(db)


def template_make(path, auto_vacuum):
    rng = random.Random(auto_vacuum)
    with connect(path) as db:
        db.executescript(f"""PRAGMA auto_vacuum={auto_vacuum}; PRAGMA secure_delete=OFF; PRAGMA synchronous=OFF;
            CREATE TABLE plain(v); CREATE INDEX own ON plain(v COLLATE NOCASE); CREATE TABLE keyed(v PRIMARY KEY) WITHOUT ROWID;
            CREATE VIRTUAL TABLE f4 USING fts4(v); CREATE VIRTUAL TABLE f5 USING fts5(v);
            CREATE VIRTUAL TABLE r USING rtree_i32(id, a, b, +c); INSERT INTO r VALUES(1, 2, 3, 4), (2, 0, {COORDINATE}, 4);
            DELETE FROM r WHERE id = 2; CREATE TABLE secret(secret); DROP TABLE secret""")
        for table in TABLES * 2:
            db.execute("BEGIN")
            for _ in range(150):
                word = rng.choice(["secret", "public"])
                db.execute(f"INSERT INTO {table} VALUES(?)", [f"{rng.getrandbits(40)}{word} " * rng.choice([1, 3, 52, 53, 213, 214, 500])])
            db.execute("COMMIT")
            db.execute(f"DELETE FROM {table} WHERE v LIKE '%secret%'")


def content(path):
    with connect(path) as db:
        db.executescript("INSERT INTO f4(f4) VALUES('integrity-check'); INSERT INTO f5(f5) VALUES('integrity-check')")
        assert db.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
        return [db.execute(f"SELECT {'' if table == 'keyed' else 'rowid, '}* FROM {table}").fetchall() for table in [*TABLES, "r"]]


@pytest.mark.parametrize("auto_vacuum", ["NONE", "FULL", "INCREMENTAL"])
def test_a_fork_has_no_deleted_content(cluster, tmp_path, auto_vacuum):
    node = cluster.start("n", flags=["-auto-backup", configure(cluster, interval="1h", **ARCHIVE)])
    archived(node)
    template_make(tmp_path / "source", auto_vacuum)
    call(node, "PUT", "/source?no_integrity_check", (tmp_path / "source").read_bytes(), 201)
    index = call(node, "POST", "/source/db/execute?raft_index", ["PRAGMA user_version=1"]).json()["raft_index"]
    archived(node)
    assert b"secret" in call(node, "GET", "/source/db/backup").body
    for name, moment in ("now", {}), ("past", {"at": index}):
        call(node, "PUT", f"/{name}", {"from": "source", **moment}, 201)
        file = call(node, "GET", f"/{name}/db/backup").body
        assert file.count(b"secret") == 0
        assert file.count(b"QZQZ") == 0
        (tmp_path / name).write_bytes(file)
        assert content(tmp_path / name) == content(tmp_path / "source")


def test_a_merged_full_text_index_has_no_deleted_words(cluster):
    node = cluster.start()
    for table, rows in ("small", 1), ("large", 2000):
        node.execute(f"CREATE VIRTUAL TABLE {table} USING fts4(v, prefix=2)")
        node.execute(f"WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM c LIMIT {rows}) "
                     f"INSERT INTO {table} SELECT 'secret' UNION ALL SELECT 'public' || i FROM c")
        node.execute(f"DELETE FROM {table} WHERE rowid = 1")
        node.execute(f"INSERT INTO {table}({table}) VALUES('merge=100,2')")
    node.execute("CREATE VIRTUAL TABLE f USING fts5(v); INSERT INTO f(f, rank) VALUES('secure-delete', 1);"
                 "INSERT INTO f SELECT 'secret' || rowid FROM large UNION ALL VALUES('a'), ('z'); INSERT INTO f(f) VALUES('optimize')")
    node.execute("DELETE FROM f WHERE length(v) > 1")
    call(node, "PUT", "/fork", {"from": "default"}, 201)
    assert call(node, "GET", "/fork/db/backup").body.count(b"secret") == 0
    for sql, value in ("PRAGMA integrity_check", "ok"), ("SELECT count(*) FROM large WHERE v MATCH 'pu*'", 2000):
        assert call(node, "POST", "/fork/db/query", [sql]).result()["values"] == [[value]]


@pytest.mark.parametrize("option", ["content='f_content'", "CONTENT = ''"])
def test_a_full_text_index_without_its_own_content_keeps_its_matches(cluster, option):
    node = cluster.start()
    node.execute(f"CREATE TABLE f_content(v); CREATE VIRTUAL TABLE f USING fts5(v, {option});"
                 "INSERT INTO f(f, rank) VALUES('secure-delete', 1); INSERT INTO f(rowid, v) VALUES(1, 'x'), (2, 'x')")
    node.execute("INSERT INTO f(f, rowid, v) VALUES('delete', 2, 'x')")
    call(node, "PUT", "/fork", {"from": "default"}, 201)
    assert call(node, "POST", "/fork/db/query", ["SELECT rowid FROM f('x')"]).result()["values"] == [[1]]


def test_a_fork_has_neither_deleted_rows_nor_their_stored_results(cluster):
    node = cluster.start()
    node.execute("CREATE TABLE t(v); INSERT INTO t VALUES('secret'), ('public')")
    delete, key = ["DELETE FROM t WHERE rowid = 1 RETURNING v"], {"Idempotency-Key": "k"}
    assert "secret" in node.request("POST", "/db/request", delete, headers=key).text
    call(node, "PUT", "/fork", {"from": "default"}, 201)
    assert "secret" not in node.request("POST", "/databases/fork/db/request", delete, headers=key).text
    assert call(node, "GET", "/fork/db/backup").body.count(b"secret") == 0


def test_a_database_with_malformed_pages_can_be_forked(cluster, tmp_path):
    """Only the node's own code reads these pages."""
    node, rng = cluster.start(), random.Random(1)
    with connect(tmp_path / "f") as db:
        db.executescript("CREATE TABLE intact AS SELECT 'row' AS v;" + "".join(f"CREATE TABLE t{i}(v);" for i in range(40)))
    file = bytearray((tmp_path / "f").read_bytes())
    for at in range(2 * 4096, len(file), 4096):
        file[at:at + 4096] = bytes([rng.choice([0, 2, 5, 10, 13]), rng.randrange(17), 255, rng.randrange(9)]) + rng.randbytes(4092)
    file[32:40] = struct.pack(">II", 3, 1 << 31)  # the freelist
    call(node, "PUT", "/source?no_integrity_check", bytes(file), 201)
    call(node, "PUT", "/fork", {"from": "source"}, 201)
    assert call(node, "POST", "/fork/db/query", ["SELECT v FROM intact"]).json()["results"][0]["values"] == [["row"]]
