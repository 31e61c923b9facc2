"""Every backup can be restored, and so can the dumps and database files of other programs."""
import contextlib
import gzip
import os
import resource
import shutil
import socket
import sqlite3
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from common import errors, post_file
from harness import content, packages, until, wait_equal


def load(node, body, target="/db/load"):
    """None, or the status and the error."""
    answer = node.send("POST", target, body.encode() if isinstance(body, str) else body, "application/octet-stream", 600)
    return None if answer.status == 200 and b'"error"' not in answer.body else f"{answer.status} {answer.body.decode().strip()}"


def backup(node, parameters="fmt=sql"):
    return node.request("GET", f"/db/backup?{parameters}", timeout_s=600).body


def restored(cluster, statements, parameters="fmt=sql", flags=()):
    """Returns a node with the statements, and one with its backup."""
    source, target = cluster.start("source", flags=flags), cluster.start("target", flags=flags)
    assert errors(source, "/db/execute", statements) == [], "errors of the source"
    assert load(target, backup(source, parameters)) is None, "error of the load"
    return source, target


def database_file(cluster, script, setup=lambda conn: None):
    path = os.path.join(cluster.root, f"{time.monotonic_ns()}.db")
    with contextlib.closing(sqlite3.connect(path)) as conn:
        setup(conn)
        conn.executescript(script)
    with open(path, "rb") as f:
        return f.read()


@pytest.mark.quick
def test_definitions_may_end_in_a_comment(cluster):
    _, target = restored(cluster, ["CREATE TABLE t(x INT) STRICT -- note", "INSERT INTO t VALUES(1)", "CREATE VIEW v AS SELECT x FROM t -- note",
                                   "CREATE INDEX i ON t(x) /* open", "CREATE VIEW w AS SELECT x FROM v"])
    assert target.rows("SELECT x FROM w") == [[1]], "rows"


def test_sqlite_sequence_restores_without_an_autoincrement_table(cluster):
    source, target = restored(cluster, ["CREATE TABLE t(i INTEGER PRIMARY KEY AUTOINCREMENT); DROP TABLE t"])
    assert content(target) == content(source), "content"
    assert load(cluster.start("third"), "BEGIN;\nDELETE FROM sqlite_sequence;\nCOMMIT;\n") is None, "such a dump of sqlite3 3.40"


def test_dump_keeps_the_counters_of_other_tables(cluster):
    source, target = cluster.start("source"), cluster.start("target")
    source.execute("CREATE TABLE a(i INTEGER PRIMARY KEY AUTOINCREMENT); INSERT INTO a VALUES(5)")
    target.execute("CREATE TABLE b(i INTEGER PRIMARY KEY AUTOINCREMENT); INSERT INTO b VALUES(9); DELETE FROM b")
    assert load(target, backup(source)) is None, "load"
    assert target.rows("SELECT * FROM sqlite_sequence ORDER BY name") == [["a", 5], ["b", 9]], "counters"


def test_text_keeps_invalid_utf8_nul_and_line_ends(cluster):
    values = ["FF41", "410042", "610D0A62"]
    _, target = restored(cluster, ["CREATE TABLE t(x)"] + [f"INSERT INTO t VALUES(CAST(x'{v}' AS TEXT))" for v in values])
    assert load(target, b"INSERT INTO t VALUES('\xfe')") is None, "invalid UTF-8 in a string, as sqlite3 dumps it"
    assert target.rows("SELECT typeof(x), hex(x) FROM t") == [["text", v] for v in values + ["FE"]], "rows"


def test_dump_keeps_rowids_user_version_and_rows_that_violate_a_check(cluster):
    source, target = restored(cluster, [
        "CREATE TABLE t(x CHECK (x > 0))", "PRAGMA ignore_check_constraints=ON; INSERT INTO t(rowid, x) VALUES(-3, 1), (7, 0), (8, 2)",
        "PRAGMA user_version=12", "PRAGMA application_id=34"])
    assert content(target) == content(source), "content"
    assert target.rows("SELECT * FROM pragma_user_version, pragma_application_id") == [[12, 34]], "versions"
    assert errors(target, "/db/execute", ["INSERT INTO t VALUES(0)"]) == ["CHECK constraint failed: x > 0"], "the CHECK holds again"


@pytest.mark.slow
def test_table_of_sqlite_vec_restores(cluster):
    flags = ["-extensions-path", os.path.join(packages.pip("sqlite-vec", ["sqlite-vec==0.1.9"]), "sqlite_vec", "vec0.so")]
    source, target = restored(cluster, ["CREATE VIRTUAL TABLE v USING vec0(e float[2], label text, +note text)",
                                        "INSERT INTO v VALUES(1, '[1, 2]', 'a', 'x'), (2, '[3, 4]', 'b', 'y')"], flags=flags)
    part = cluster.start("part", flags=flags)
    assert load(part, backup(source, "fmt=sql&tables=v")) is None, "load of tables=v"
    for node in (target, part):
        node.execute("INSERT INTO v VALUES(3, '[9, 9]', 'c', 'z')")
        assert node.rows("SELECT rowid, note FROM v WHERE e MATCH '[3, 3]' AND k = 2") == [[2, "y"], [1, "x"]], f"nearest on {node.name}"


def test_virtual_table_with_an_unknown_module(cluster):
    source, target = cluster.start("source"), cluster.start("target")
    assert load(source, database_file(cluster, """CREATE TABLE v_chunks00(x); INSERT INTO v_chunks00 VALUES(1); PRAGMA writable_schema=ON;
        INSERT INTO sqlite_schema VALUES('table', 'v', 'v', 0, 'CREATE VIRTUAL TABLE v USING other(x)')""")) is None, "file"
    assert load(target, backup(source, "fmt=sql&tables=v")) is None, "dump"
    assert target.rows("SELECT name FROM sqlite_schema ORDER BY name") == [["v"], ["v_chunks00"]], "objects"


def test_shadow_tables_of_a_dump_cause_no_change_events(cluster):
    _, target = restored(cluster, ["CREATE VIRTUAL TABLE f USING fts5(a); INSERT INTO f VALUES('word'); CREATE TABLE t AS SELECT 1"],
                         flags=["-cdc-config", "stdout"])
    until(lambda: '"table":"t"' in target.log(), target.tail)
    assert '"table":"f_' not in target.log(), "events of its tables"


def test_dump_of_selected_tables_restores(cluster):
    source, target = restored(cluster, [
        "CREATE TABLE Abc(i INTEGER PRIMARY KEY AUTOINCREMENT); INSERT INTO Abc VALUES(1), (9); DELETE FROM Abc WHERE i=9",
        "CREATE INDEX own ON Abc(i); CREATE TABLE b(i INTEGER PRIMARY KEY AUTOINCREMENT); INSERT INTO b VALUES(1); CREATE INDEX other ON b(i)",
        "CREATE TRIGGER g AFTER INSERT ON b BEGIN SELECT 1; END; CREATE VIEW v AS SELECT i FROM b; ANALYZE"], "fmt=sql&tables=abc")
    assert target.rows("SELECT name FROM sqlite_schema WHERE name NOT LIKE 'sqlite%' ORDER BY name") == [["Abc"], ["own"]], "objects"
    assert target.rows("SELECT * FROM sqlite_sequence") == [["Abc", 9]], "counters"
    assert target.rows("SELECT tbl FROM sqlite_stat1") == [["Abc"]], "statistics"
    answer = source.request("GET", "/db/backup?fmt=sql&tables=abc,typo")
    assert (answer.status, answer.body) == (404, b"no such table: typo\n"), "an unknown name"


def test_empty_database_and_incomplete_fts_index_restore(cluster):
    source, target = cluster.start("source"), cluster.start("target")
    for sql in ("SELECT 1", "CREATE TABLE t(a); CREATE VIRTUAL TABLE f USING fts4(a, content=t); INSERT INTO t VALUES('word')"):
        source.execute(sql)
        for parameters in ("", "fmt=delete", "vacuum"):
            target.execute("CREATE TABLE IF NOT EXISTS replaced(x)")
            assert load(target, backup(source, parameters)) is None, f"backup?{parameters}"
            assert target.rows("SELECT name FROM sqlite_schema ORDER BY name") == source.rows("SELECT name FROM sqlite_schema ORDER BY name")


def test_compressed_backups_load_and_boot(cluster):
    source, target = restored(cluster, ["CREATE TABLE t(x); INSERT INTO t VALUES(1)"], "fmt=sql&compress")
    for parameters, route in (("compress", "/db/load"), ("compress", "/boot"), ("fmt=sql", "/boot"), ("fmt=sql&compress", "/boot")):
        target.execute("CREATE TABLE replaced(x)")
        assert load(target, backup(source, parameters), route) is None, f"{parameters} to {route}"
        assert content(target) == content(source), "content"
    dump = backup(source)
    for what, body, error in (("a cut file", backup(source, "compress")[:-9], "incomplete"), ("a cut dump", dump[:-8], "inside a transaction"),
                              ("a failed dump", dump[:-8] + b"ROLLBACK; -- due to errors\n", "ends with ROLLBACK"),
                              ("an error", dump.replace(b"VALUES", b"WRONG"), "line 4: near"),
                              ("no SQL", gzip.compress(b"-- a comment and nothing else"), "no SQL")):
        assert error in load(target, body, "/boot"), what
    assert content(target) == content(source), "content after the refusals"


def test_generated_column_may_fail_for_an_old_row(cluster):
    source, target = restored(cluster, ["CREATE TABLE t(j TEXT); INSERT INTO t VALUES('no JSON'); ALTER TABLE t ADD a TEXT AS (j->>'a')"], "")
    assert load(target, backup(source, "vacuum")) is None, "vacuumed"
    assert target.rows("SELECT j FROM t") == [["no JSON"]], "rows"
    assert "table t cannot be restored from SQL text: malformed JSON" in backup(source).decode(), "the SQL backup fails"


def test_sql_backup_fails_for_null_in_a_not_null_column(cluster):
    node = cluster.start()
    for key, clause in (("", ""), ("INTEGER PRIMARY KEY", "ON CONFLICT IGNORE")):
        assert load(node, database_file(cluster, f"""
            CREATE TABLE t(id {key}, g AS (1), optional, required); INSERT INTO t VALUES(1, NULL, 1), (2, 2, NULL);
            PRAGMA writable_schema=ON; UPDATE sqlite_schema SET sql = replace(sql, 'required', 'required NOT NULL {clause}')""")) is None
        assert b"table t cannot be restored from SQL text: a NOT NULL column contains NULL" in backup(node)
        node.execute("UPDATE t SET required = 2 WHERE id = 2")
        assert load(node, backup(node), "/boot") is None, "after the correction"


def test_backup_over_http_1_0_has_a_content_length(cluster):
    node = cluster.start()
    node.execute("CREATE TABLE t AS SELECT zeroblob(1000000) x")
    for parameters in ("", "vacuum"):
        with socket.create_connection(("127.0.0.1", node.http), 30) as s:
            s.sendall(f"GET /db/backup?{parameters} HTTP/1.0\r\n\r\n".encode())
            head, body = s.makefile("rb").read().split(b"\r\n\r\n", 1)
        assert f"Content-Length: {len(body)}".encode() in head.split(b"\r\n"), f"backup?{parameters}"


def test_output_of_recover_and_script_without_transaction_boot(cluster):
    node = cluster.start(flags=["-fk"])
    assert load(node, """.dbconfig defensive off
BEGIN;
PRAGMA writable_schema = on;
CREATE TABLE sqlite_sequence(name,seq);
CREATE TABLE child(id REFERENCES parent);
CREATE TABLE parent(id INTEGER PRIMARY KEY AUTOINCREMENT);
CREATE TABLE sqlite_stat1(tbl,idx,stat);
CREATE TABLE sqlite_stat4(tbl,idx,neq,nlt,ndlt,sample);
INSERT OR IGNORE INTO 'child'(_rowid_, 'id') VALUES (1, 1);
INSERT OR IGNORE INTO 'parent'('id') VALUES (1);
INSERT OR IGNORE INTO 'sqlite_stat1'(_rowid_, 'tbl', 'idx', 'stat') VALUES (1, 'child', NULL, '1');
INSERT OR IGNORE INTO 'sqlite_stat4'(_rowid_, 'tbl') VALUES (1, 'child');
PRAGMA writable_schema = off;
COMMIT;
""", "/boot") is None, ".recover"
    assert node.rows("SELECT id, tbl FROM child, sqlite_stat1") == [[1, "child"]], "rows"
    assert load(node, "/* schema */ DROP TABLE IF EXISTS t; CREATE TABLE t(x);", "/boot") is None, "a script"
    assert node.rows("SELECT name FROM sqlite_schema") == [["t"]], "objects"


# As sqlite3 3.53.4 writes it.
NEW_DUMP = """/* WARNING: Script requires that SQLITE_DBCONFIG_DEFENSIVE be disabled */
PRAGMA foreign_keys=OFF;
BEGIN TRANSACTION;
CREATE TABLE t(i INTEGER PRIMARY KEY AUTOINCREMENT, x);
INSERT INTO t VALUES(1,unistr('a\\u000d\\u000ab'));
INSERT INTO t VALUES(4,-Inf);
ANALYZE sqlite_schema;
INSERT INTO sqlite_stat1 VALUES('t','tx','2 1');
ANALYZE sqlite_schema;
INSERT INTO sqlite_stat4 VALUES('t','tx','1 1','0 0','0 0',x'031509610d0a62');
PRAGMA writable_schema=ON;
CREATE TABLE IF NOT EXISTS sqlite_sequence(name,seq);
DELETE FROM sqlite_sequence;
INSERT INTO sqlite_sequence VALUES('t',6);
CREATE INDEX tx ON t(x);
PRAGMA writable_schema=OFF;
COMMIT;
"""


def test_dumps_of_sqlite3_load(cluster):
    nodes = cluster.three()
    assert load(nodes[1], NEW_DUMP) is None, "version 3.53"
    assert nodes[0].rows("SELECT hex(x), x < -1e308, seq FROM t, sqlite_sequence ORDER BY i", "weak") == [["610D0A62", 0, 6], ["2D496E66", 1, 6]], "rows"
    script = "CREATE VIRTUAL TABLE f USING fts5(a); INSERT INTO f VALUES('word'); " \
        "CREATE VIRTUAL TABLE r USING rtree(id, a, b); INSERT INTO r VALUES(1, 2, 3); VACUUM"
    dump = subprocess.run(["sqlite3", ":memory:", script, ".dump"], capture_output=True, check=True).stdout
    assert load(nodes[2], dump) is None, "the installed version"
    nodes[0].execute("INSERT INTO f VALUES('word two')")
    for node in nodes:
        assert node.rows("SELECT count(*), (SELECT id FROM r WHERE a < 3) FROM f('word')", "linearizable") == [[2, 1]], f"node {node.name}"
    row = "PRAGMA writable_schema=ON; INSERT INTO sqlite_schema VALUES('table', '{0}', '{0}', {1}, '{2}')"
    for what, sql, error in (("a name twice", row.format("t", 0, "CREATE VIRTUAL TABLE t USING fts5(a)"), "already exists"),
                             ("a definition with a syntax error", row.format("n", 0, "CREATE VIRTUAL TABLE n USING"), "malformed"),
                             ("an ordinary table", row.format("n", 2, "CREATE TABLE n(a)"), "only virtual tables"),
                             ("another change of the schema", "PRAGMA writable_schema=ON; DELETE FROM sqlite_schema", "may not be modified")):
        assert error in load(nodes[0], sql), what
    for node in nodes:
        assert node.rows("PRAGMA integrity_check", "linearizable") == [["ok"]], f"node {node.name} after the refusals"


def test_file_with_collation_and_function_of_another_program(cluster):
    def setup(conn):
        conn.create_collation("backwards", lambda a, b: (a < b) - (a > b))
        conn.create_function("own", 1, bool, deterministic=True)

    node = cluster.start()
    assert load(node, database_file(cluster, """CREATE TABLE t(a TEXT CHECK (own(a))); CREATE INDEX i ON t(a COLLATE backwards);
        CREATE TABLE k(a TEXT COLLATE backwards PRIMARY KEY) WITHOUT ROWID; CREATE TABLE plain(a);
        INSERT INTO t VALUES('a'), ('b'); INSERT INTO k SELECT a FROM t""", setup)) is None, "load"
    assert node.rows("SELECT a FROM t NOT INDEXED") == [["a"], ["b"]], "rows"
    assert load(node, backup(node, "")) is None, "its binary backup"
    answer = node.request("GET", "/db/backup?fmt=sql")
    assert "500 b'table k cannot be restored" in f"{answer.status} {answer.body}", "an SQL backup that could not be restored"
    assert load(cluster.start("other"), backup(node, "fmt=sql&tables=plain")) is None, "an SQL backup of the other table"


def insert_dump(count, padding=""):
    rows = "".join(f"INSERT INTO t VALUES({i},'name {i}{padding}',{i}.5);\n" for i in range(count))
    return f"PRAGMA foreign_keys=OFF;\nBEGIN TRANSACTION;\nCREATE TABLE t(id INTEGER PRIMARY KEY, name, x);\n{rows}COMMIT;\n".encode()


def load_seconds(node, count):
    before = node.cpu_seconds()
    assert load(node, insert_dump(count)) is None, f"load of {count} rows"
    seconds = node.cpu_seconds() - before
    assert node.rows("SELECT count(*) FROM t") == [[count]], "rows"
    node.kill()
    return seconds


def test_load_takes_linear_time(cluster):
    small, large = load_seconds(cluster.start("small"), 10_000), load_seconds(cluster.start("large"), 80_000)
    assert large < 24 * max(small, 0.05), f"{large:.2f} s against {small:.2f} s"


@pytest.mark.slow
def test_load_takes_at_most_three_times_as_long_as_in_sqlite3(cluster):
    before = sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])
    subprocess.run(["sqlite3", os.path.join(cluster.root, "plain.db")], input=insert_dump(1_000_000), check=True)
    plain = sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]) - before

    # The speed of a virtual core can halve within seconds, so the loads that are compared share one core and run at the same time.
    cores = os.sched_getaffinity(0)
    cluster.callback(os.sched_setaffinity, 0, cores)
    os.sched_setaffinity(0, {min(cores)})
    large, *small = (cluster.start(name) for name in ("whole", "first", "second"))
    with ThreadPoolExecutor() as pool:
        running = pool.submit(load_seconds, large, 1_000_000)
        half = sum(load_seconds(node, 500_000) for node in small) / 2
    whole = running.result()
    print(f"sqlite3 {plain:.2f} s, all rows {whole:.2f} s, half of them {half:.2f} s")
    assert whole <= 3 * plain, f"{whole:.2f} s against {plain:.2f} s of sqlite3: {whole / plain:.2f} times"
    assert whole <= 2.6 * half, f"{whole:.2f} s against {half:.2f} s for half of them"


@pytest.mark.slow
def test_dump_and_row_may_exceed_a_log_entry(cluster):
    source, nodes = cluster.start("source"), cluster.three()
    for node in nodes:
        node.wait_ready()
    source.execute("CREATE TABLE big(x); INSERT INTO big VALUES(randomblob(40000000))", timeout_s=120)
    nodes[0].execute("CREATE TABLE kept(x); INSERT INTO kept VALUES(1)")
    wait_equal(nodes)
    dump, stop, written = backup(source), threading.Event(), []

    def write():
        while not stop.wait(0.02):
            written.append(nodes[0].execute("INSERT INTO kept VALUES(2)"))

    writer = threading.Thread(target=write)
    writer.start()
    error = load(nodes[1], dump)
    stop.set()
    writer.join()
    assert "nothing was loaded" in error, "beside a writer"
    assert load(nodes[1], dump) is None, "alone"
    query = "SELECT length(x), hex(substr(x, -8)), (SELECT count(*) FROM kept) FROM big"
    expected = [source.rows("SELECT length(x), hex(substr(x, -8)) FROM big")[0] + [1 + len(written)]]
    for node in nodes:
        assert node.rows(query, "linearizable") == expected, f"node {node.name}"


# Two indexes of which each gives another row first. Without statistics SQLite takes the one created last, with them the
# selective one.
SKEWED = ("CREATE TABLE t(id INTEGER PRIMARY KEY, a, b, x, y, mark)",
          "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n WHERE i<400) "
          "INSERT INTO t(a, b, x, y) SELECT i%2, i%50, i, -i FROM n",
          "CREATE INDEX t_b ON t(b, y)", "CREATE INDEX t_a ON t(a, x)", "ANALYZE")
FIRST = "SELECT id FROM t WHERE a=1 AND b=3 LIMIT 1"


def skewed_dump(node):
    for sql in SKEWED:
        node.execute(sql)
    return node.request("GET", "/db/backup?fmt=sql").body.decode()


@pytest.mark.quick
def test_nodes_change_the_same_rows_after_loading_statistics(cluster):
    source = cluster.start("source")
    dump = skewed_dump(source)
    nodes = cluster.three()
    assert text_load(nodes[0], dump)[0] == 200, "load"
    wait_equal(nodes)
    nodes[1].terminate()  # it starts again from a snapshot, not from the log
    nodes[1].start().wait_ready()
    late = cluster.start("4", flags=["-join", f"http://localhost:{nodes[0].http}"])
    nodes[0].execute(f"UPDATE t SET mark=1 WHERE id IN ({FIRST})")
    wait_equal(nodes + [late], 10)
    for node in nodes + [late]:
        assert node.rows("SELECT id FROM t WHERE mark=1") == [[353]], f"marked row on node {node.name}"
    assert sum("differs from the others" in n.log() for n in nodes + [late]) == 0, "nodes that found a difference"


def test_sqlite_reads_the_statistics_of_a_dump(cluster):
    node = cluster.start("1")
    dump = skewed_dump(node)
    conn = sqlite3.connect(":memory:")
    conn.executescript(dump)
    assert conn.execute(FIRST).fetchone()[0] == 353, "first row by the selective index"
    assert "t_b" in conn.execute("EXPLAIN QUERY PLAN " + FIRST).fetchone()[3], "plan"


def open_wal_database(path, rows):
    """A database in WAL mode whose rows are in the -wal file while the connection is open."""
    conn = sqlite3.connect(path, isolation_level=None)
    conn.execute("PRAGMA journal_mode=WAL")
    conn.execute("PRAGMA wal_autocheckpoint=0")
    conn.execute("CREATE TABLE app(id INTEGER PRIMARY KEY, v)")
    conn.executemany("INSERT INTO app(v) VALUES(?)", ((i,) for i in range(rows)))
    return conn


def text_load(node, text):
    path = os.path.join(os.path.dirname(node.folder), "text.sql")
    with open(path, "wb") as f:
        f.write(text.encode())
    return post_file(node, path)


def test_load_of_a_database_in_wal_mode_without_its_wal_file(cluster):
    node = cluster.start("1")
    node.execute("CREATE TABLE kept(v)")
    path, copy = (os.path.join(cluster.root, name) for name in ("a.db", "copy.db"))
    conn = open_wal_database(path, 100)
    shutil.copy(path, copy)
    status, body = post_file(node, copy)
    assert status == 500, "status of the main file alone"
    assert "VACUUM INTO" in body, "the answer says how to copy it"
    assert node.rows("SELECT name FROM sqlite_schema") == [["kept"]], "old table"
    conn.execute("PRAGMA wal_checkpoint(TRUNCATE)")
    shutil.copy(path, copy)
    assert post_file(node, copy)[0] == 200, "status after a checkpoint"
    assert node.rows("SELECT count(*) FROM app") == [[100]], "rows after a checkpoint"
    assert "was in WAL mode" in node.log(), "warning in the log"
    os.remove(copy)
    conn.execute("VACUUM INTO ?", (copy,))
    conn.close()
    assert post_file(node, copy)[0] == 200, "status of a copy by VACUUM INTO"


def test_load_without_content(cluster):
    node = cluster.start("1")
    node.execute("CREATE TABLE kept(v)")
    assert node.request("POST", "/db/load").status == 400, "no body"
    assert text_load(node, "-- nothing\n")[0] == 400, "only a comment"
    assert text_load(node, "\0" * 4096)[0] == 400, "zeros"
    status, body = text_load(node, "BEGIN;CREATE TABLE lost(v);INSERT INTO lost VALUES(1);")
    assert status == 200, "a dump without its end"
    assert "ends inside a transaction" in body, "a dump without its end"
    assert node.rows("SELECT name FROM sqlite_schema") == [["kept"]], "old table"


def test_dump_does_not_leave_foreign_keys_off(cluster):
    node = cluster.start("1", flags=["-fk"])
    status, body = text_load(node, "PRAGMA foreign_keys=OFF;\nBEGIN TRANSACTION;\n"
                             "CREATE TABLE child(p REFERENCES parent(id));\nINSERT INTO child VALUES(1);\n"
                             "CREATE TABLE parent(id INTEGER PRIMARY KEY);\nINSERT INTO parent VALUES(1);\nCOMMIT;\n")
    assert status == 200, "load"
    assert "error" not in body, "load"
    answer = node.request("POST", "/db/execute", [["INSERT INTO child VALUES(99)"]]).json()
    assert answer["results"][0].get("error") == "FOREIGN KEY constraint failed", "orphan row"
    assert node.rows("PRAGMA foreign_keys", "strong") == [[1]], "PRAGMA foreign_keys"
