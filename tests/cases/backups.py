"""Cases 29 to 36: backups that could not be restored, and dumps and files of other programs."""
import contextlib
import gzip
import os
import resource
import socket
import sqlite3
import subprocess
import threading
import time

import cases
from nodes import content, until, wait_equal
from statements import errors, started


def load(node, body, target="/db/load"):
    """None, or the status and the error."""
    answer = node.send("POST", target, body.encode() if isinstance(body, str) else body, "application/octet-stream", 600)
    return None if answer.status == 200 and b'"error"' not in answer.body else f"{answer.status} {answer.body.decode().strip()}"


def backup(node, parameters="fmt=sql"):
    return node.ask("GET", f"/db/backup?{parameters}", timeout_s=600).body


def restored(check, field, statements, parameters="fmt=sql", flags=()):
    """Returns a node with the statements, and one with its backup."""
    source, target = started(field, "source", flags), started(field, "target", flags)
    check("errors of the source", [], errors(source, "/db/execute", statements))
    check("error of the load", None, load(target, backup(source, parameters)))
    return source, target


def containing(text):
    def accept(observed):
        return observed is not None and text in str(observed)
    accept.__doc__ = f"an error with {text!r}"
    return accept


def database_file(field, script, setup=lambda conn: None):
    path = os.path.join(field.root, f"{time.monotonic_ns()}.db")
    with contextlib.closing(sqlite3.connect(path)) as conn:
        setup(conn)
        conn.executescript(script)
    with open(path, "rb") as f:
        return f.read()


def cpu_seconds(node):
    with open(f"/proc/{node.process.pid}/stat", encoding="ascii") as f:
        fields = f.read().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


@cases.case(29, "definitions that end in a comment", quick=True)
def comments(check, field):
    _, target = restored(check, field, ["CREATE TABLE t(x INT) STRICT -- note", "INSERT INTO t VALUES(1)", "CREATE VIEW v AS SELECT x FROM t -- note",
                                        "CREATE INDEX i ON t(x) /* open", "CREATE VIEW w AS SELECT x FROM v"])
    check("rows", [[1]], target.rows("SELECT x FROM w"))


@cases.case(30, "sqlite_sequence without an AUTOINCREMENT table", quick=True)
def dropped_sequence(check, field):
    source, target = restored(check, field, ["CREATE TABLE t(i INTEGER PRIMARY KEY AUTOINCREMENT); DROP TABLE t"])
    check("content", content(source), content(target))
    check("such a dump of sqlite3 3.40", None, load(started(field, "third"), "BEGIN;\nDELETE FROM sqlite_sequence;\nCOMMIT;\n"))


@cases.case(30, "sibling: a dump keeps the AUTOINCREMENT counters of other tables in the target", quick=True)
def other_counters(check, field):
    source, target = started(field, "source"), started(field, "target")
    source.execute("CREATE TABLE a(i INTEGER PRIMARY KEY AUTOINCREMENT); INSERT INTO a VALUES(5)")
    target.execute("CREATE TABLE b(i INTEGER PRIMARY KEY AUTOINCREMENT); INSERT INTO b VALUES(9); DELETE FROM b")
    check("load", None, load(target, backup(source)))
    check("counters", [["a", 5], ["b", 9]], target.rows("SELECT * FROM sqlite_sequence ORDER BY name"))


@cases.case(31, "text that is invalid UTF-8, or has NUL or CR LF", quick=True)
def text_bytes(check, field):
    values = ["FF41", "410042", "610D0A62"]
    _, target = restored(check, field, ["CREATE TABLE t(x)"] + [f"INSERT INTO t VALUES(CAST(x'{v}' AS TEXT))" for v in values])
    check("invalid UTF-8 in a string, as sqlite3 dumps it", None, load(target, b"INSERT INTO t VALUES('\xfe')"))
    check("rows", [["text", v] for v in values + ["FE"]], target.rows("SELECT typeof(x), hex(x) FROM t"))


@cases.case(31, "sibling: rowids, user_version, and rows that violate a CHECK", quick=True)
def hidden_state(check, field):
    source, target = restored(check, field, [
        "CREATE TABLE t(x CHECK (x > 0))", "PRAGMA ignore_check_constraints=ON", "INSERT INTO t(rowid, x) VALUES(-3, 1), (7, 0), (8, 2)",
        "PRAGMA user_version=12", "PRAGMA application_id=34"])
    check("content", content(source), content(target))
    check("versions", [[12, 34]], target.rows("SELECT * FROM pragma_user_version, pragma_application_id"))
    check("the CHECK holds again", ["CHECK constraint failed: x > 0"], errors(target, "/db/execute", ["INSERT INTO t VALUES(0)"]))


@cases.case(32, "a vec0 table of sqlite-vec (installed with pip)")
def vectors(check, field):
    subprocess.run(["python3", "-m", "pip", "install", "--quiet", "--target", field.root, "sqlite-vec==0.1.9"], check=True, capture_output=True)
    flags = ["-extensions-path", os.path.join(field.root, "sqlite_vec", "vec0.so")]
    source, target = restored(check, field, ["CREATE VIRTUAL TABLE v USING vec0(e float[2], label text, +note text)",
                                             "INSERT INTO v VALUES(1, '[1, 2]', 'a', 'x'), (2, '[3, 4]', 'b', 'y')"], flags=flags)
    part = started(field, "part", flags)
    check("load of tables=v", None, load(part, backup(source, "fmt=sql&tables=v")))
    for node in (target, part):
        node.execute("INSERT INTO v VALUES(3, '[9, 9]', 'c', 'z')")
        check(f"nearest on {node.name}", [[2, "y"], [1, "x"]], node.rows("SELECT rowid, note FROM v WHERE e MATCH '[3, 3]' AND k = 2"))


@cases.case(32, "sibling: a virtual table whose module the node does not have", quick=True)
def unknown_module(check, field):
    source, target = started(field, "source"), started(field, "target")
    check("file", None, load(source, database_file(field, """CREATE TABLE v_chunks00(x); INSERT INTO v_chunks00 VALUES(1); PRAGMA writable_schema=ON;
        INSERT INTO sqlite_schema VALUES('table', 'v', 'v', 0, 'CREATE VIRTUAL TABLE v USING other(x)')""")))
    check("dump", None, load(target, backup(source, "fmt=sql&tables=v")))
    check("objects", [["v"], ["v_chunks00"]], target.rows("SELECT name FROM sqlite_schema ORDER BY name"))


@cases.case(32, "sibling: the tables of a full-text index in a dump give no change events", quick=True)
def shadow_events(check, field):
    _, target = restored(check, field, ["CREATE VIRTUAL TABLE f USING fts5(a); INSERT INTO f VALUES('word'); CREATE TABLE t AS SELECT 1"],
                         flags=["-cdc-config", "stdout"])
    until(lambda: '"table":"t"' in target.words(), target.tail)
    check("events of its tables", False, '"table":"f_' in target.words())


@cases.case(33, "tables= beside objects of other tables, with a counter, and in another letter case", quick=True)
def selected_tables(check, field):
    source, target = restored(check, field, [
        "CREATE TABLE Abc(i INTEGER PRIMARY KEY AUTOINCREMENT); INSERT INTO Abc VALUES(1), (9); DELETE FROM Abc WHERE i=9",
        "CREATE INDEX own ON Abc(i); CREATE TABLE b(i INTEGER PRIMARY KEY AUTOINCREMENT); INSERT INTO b VALUES(1); CREATE INDEX other ON b(i)",
        "CREATE TRIGGER g AFTER INSERT ON b BEGIN SELECT 1; END; CREATE VIEW v AS SELECT i FROM b; ANALYZE"], "fmt=sql&tables=abc")
    check("objects", [["Abc"], ["own"]], target.rows("SELECT name FROM sqlite_schema WHERE name NOT LIKE 'sqlite%' ORDER BY name"))
    check("counters", [["Abc", 9]], target.rows("SELECT * FROM sqlite_sequence"))
    check("statistics", [["Abc"]], target.rows("SELECT tbl FROM sqlite_stat1"))
    answer = source.ask("GET", "/db/backup?fmt=sql&tables=abc,typo")
    check("an unknown name", (500, b"no such table: typo\n"), (answer.status, answer.body))


@cases.case(34, "binary backups without tables, and with an FTS4 index that lacks a row", quick=True)
def undamaged_files(check, field):
    source, target = started(field, "source"), started(field, "target")
    for sql in ("SELECT 1", "CREATE TABLE t(a); CREATE VIRTUAL TABLE f USING fts4(a, content=t); INSERT INTO t VALUES('word')"):
        source.execute(sql)
        for parameters in ("", "fmt=delete", "vacuum"):
            target.execute("CREATE TABLE IF NOT EXISTS replaced(x)")
            check(f"backup?{parameters}", None, load(target, backup(source, parameters)))
            check("objects", *[node.rows("SELECT name FROM sqlite_schema ORDER BY name") for node in (source, target)])


@cases.case(34, "sibling: compressed backups and SQL text load and boot", quick=True)
def compressed(check, field):
    source, target = restored(check, field, ["CREATE TABLE t(x); INSERT INTO t VALUES(1)"], "fmt=sql&compress")
    for parameters, route in (("compress", "/db/load"), ("compress", "/boot"), ("fmt=sql", "/boot"), ("fmt=sql&compress", "/boot")):
        target.execute("CREATE TABLE replaced(x)")
        check(f"{parameters} to {route}", None, load(target, backup(source, parameters), route))
        check("content", content(source), content(target))
    dump = backup(source)
    for what, body, error in (("a cut file", backup(source, "compress")[:-9], "incomplete"), ("a cut dump", dump[:-8], "inside a transaction"),
                              ("a failed dump", dump[:-8] + b"ROLLBACK; -- due to errors\n", "ends with ROLLBACK"),
                              ("an error", dump.replace(b"VALUES", b"WRONG"), "line 4: near"), ("no SQL", gzip.compress(b"-- a comment and nothing else"), "no SQL")):
        check(what, containing(error), load(target, body, "/boot"))
    check("content after the refusals", content(source), content(target))


@cases.case(34, "sibling: a generated column that raises an error for an old row", quick=True)
def failing_column(check, field):
    source, target = restored(check, field, ["CREATE TABLE t(j TEXT); INSERT INTO t VALUES('no JSON'); ALTER TABLE t ADD a TEXT AS (j->>'a')"], "")
    check("vacuumed", None, load(target, backup(source, "vacuum")))
    check("rows", [["no JSON"]], target.rows("SELECT j FROM t"))
    check("the SQL backup fails", containing("table t cannot be restored from SQL text: malformed JSON"), backup(source))


@cases.case(34, "sibling: with HTTP/1.0, a database file has a Content-Length", quick=True)
def length_for_proxies(check, field):
    node = started(field)
    node.execute("CREATE TABLE t AS SELECT zeroblob(1000000) x")
    for parameters in ("", "vacuum"):
        with socket.create_connection(("127.0.0.1", node.http), 30) as s:
            s.sendall(f"GET /db/backup?{parameters} HTTP/1.0\r\n\r\n".encode())
            head, body = s.makefile("rb").read().split(b"\r\n\r\n", 1)
        check(f"backup?{parameters}", True, f"Content-Length: {len(body)}".encode() in head.split(b"\r\n"))


@cases.case(35, "sibling: the output of .recover, and a script without a transaction, boot", quick=True)
def recovered(check, field):
    node = started(field, flags=["-fk"])
    check(".recover", None, load(node, """.dbconfig defensive off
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
""", "/boot"))
    check("rows", [[1, "child"]], node.rows("SELECT id, tbl FROM child, sqlite_stat1"))
    check("a script", None, load(node, "/* schema */ DROP TABLE IF EXISTS t; CREATE TABLE t(x);", "/boot"))
    check("objects", [["t"]], node.rows("SELECT name FROM sqlite_schema"))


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


@cases.case(35, "dumps of sqlite3 with AUTOINCREMENT, sqlite_stat4, infinity, FTS and R-Tree", quick=True)
def foreign_dumps(check, field):
    nodes = field.three()
    for node in nodes:
        node.wait_ready()
    check("version 3.53", None, load(nodes[1], NEW_DUMP))
    check("rows", [["610D0A62", 0, 6], ["2D496E66", 1, 6]], nodes[0].rows("SELECT hex(x), x < -1e308, seq FROM t, sqlite_sequence ORDER BY i", "weak"))
    script = "CREATE VIRTUAL TABLE f USING fts5(a); INSERT INTO f VALUES('word'); CREATE VIRTUAL TABLE r USING rtree(id, a, b); INSERT INTO r VALUES(1, 2, 3); VACUUM"
    dump = subprocess.run(["sqlite3", ":memory:", script, ".dump"], capture_output=True, check=True).stdout
    check("the installed version", None, load(nodes[2], dump))
    nodes[0].execute("INSERT INTO f VALUES('word two')")
    for node in nodes:
        check(f"node {node.name}", [[2, 1]], node.rows("SELECT count(*), (SELECT id FROM r WHERE a < 3) FROM f('word')", "linearizable"))
    row = "PRAGMA writable_schema=ON; INSERT INTO sqlite_schema VALUES('table', '{0}', '{0}', {1}, '{2}')"
    for what, sql, error in (("a name twice", row.format("t", 0, "CREATE VIRTUAL TABLE t USING fts5(a)"), "already exists"),
                             ("a definition with a syntax error", row.format("n", 0, "CREATE VIRTUAL TABLE n USING"), "malformed"),
                             ("an ordinary table", row.format("n", 2, "CREATE TABLE n(a)"), "only virtual tables"),
                             ("another change of the schema", "PRAGMA writable_schema=ON; DELETE FROM sqlite_schema", "may not be modified")):
        check(what, containing(error), load(nodes[0], sql))
    for node in nodes:
        check(f"node {node.name} after the refusals", [["ok"]], node.rows("PRAGMA integrity_check", "linearizable"))


@cases.case(35, "a file with a collation and a CHECK function of another program", quick=True)
def foreign_collation(check, field):
    def setup(conn):
        conn.create_collation("backwards", lambda a, b: (a < b) - (a > b))
        conn.create_function("own", 1, bool, deterministic=True)

    node = started(field)
    check("load", None, load(node, database_file(field, """CREATE TABLE t(a TEXT CHECK (own(a))); CREATE INDEX i ON t(a COLLATE backwards);
        CREATE TABLE k(a TEXT COLLATE backwards PRIMARY KEY) WITHOUT ROWID; CREATE TABLE plain(a);
        INSERT INTO t VALUES('a'), ('b'); INSERT INTO k SELECT a FROM t""", setup)))
    check("rows", [["a"], ["b"]], node.rows("SELECT a FROM t NOT INDEXED"))
    check("its binary backup", None, load(node, backup(node, "")))
    answer = node.ask("GET", "/db/backup?fmt=sql")
    check("an SQL backup that could not be restored", containing("500 b'table k cannot be restored"), f"{answer.status} {answer.body}")
    check("an SQL backup of the other table", None, load(started(field, "other"), backup(node, "fmt=sql&tables=plain")))


def insert_dump(count, padding=""):
    rows = "".join(f"INSERT INTO t VALUES({i},'name {i}{padding}',{i}.5);\n" for i in range(count))
    return f"PRAGMA foreign_keys=OFF;\nBEGIN TRANSACTION;\nCREATE TABLE t(id INTEGER PRIMARY KEY, name, x);\n{rows}COMMIT;\n".encode()


def load_seconds(check, field, count):
    node = started(field, str(count))
    before = cpu_seconds(node)
    check(f"load of {count} rows", None, load(node, insert_dump(count)))
    seconds = cpu_seconds(node) - before
    check("rows", [[count]], node.rows("SELECT count(*) FROM t"))
    node.kill()
    return seconds


@cases.case(36, "eight times the INSERTs take less than 24 times the CPU time", quick=True)
def linear_time(check, field):
    small, large = load_seconds(check, field, 10_000), load_seconds(check, field, 80_000)
    check(f"{large:.2f} s against {small:.2f} s", True, large < 24 * max(small, 0.05))


@cases.case(36, "1,000,000 INSERTs take at most three times the CPU time of the sqlite3 program (release build)")
def million_rows(check, field):
    before = sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])
    subprocess.run(["sqlite3", os.path.join(field.root, "plain.db")], input=insert_dump(1_000_000), check=True)
    plain = sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]) - before
    half, whole = load_seconds(check, field, 500_000), load_seconds(check, field, 1_000_000)
    check(f"{whole:.2f} s against {plain:.2f} s of sqlite3: {whole / plain:.2f} times", True, whole <= 3 * plain)
    check(f"{whole:.2f} s against {half:.2f} s for half of them", True, whole <= 2.6 * half)


@cases.case(36, "sibling: a dump and a single row that are larger than a log entry")
def large_dump(check, field):
    source, nodes = started(field, "source"), field.three()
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
    check("beside a writer", containing("nothing was loaded"), error)
    check("alone", None, load(nodes[1], dump))
    query = "SELECT length(x), hex(substr(x, -8)), (SELECT count(*) FROM kept) FROM big"
    expected = [source.rows("SELECT length(x), hex(substr(x, -8)) FROM big")[0] + [1 + len(written)]]
    for node in nodes:
        check(f"node {node.name}", expected, node.rows(query, "linearizable"))
