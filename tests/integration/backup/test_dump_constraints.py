"""A dump either loads, or fails with its cause (reference/loads.md, "SQL text"). SQLite judges each case."""
import contextlib
import sqlite3

from integration.backup.test_dumps import database_file, load

MANY = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 3000) SELECT i, i FROM n"
WIDE = f"CREATE TABLE t(a, b, {', '.join(f'c{i}' for i in range(1997))})"
# The definition; the rows, which are inserted without its constraints; the cause, or None if the dump must load.
CASES = [
    ("CREATE TABLE t(a UNIQUE, b)", "VALUES(1, 1), (1.0, 2)", "UNIQUE"),
    ("CREATE TABLE t(a UNIQUE, b)", "VALUES(1, 1), ('1', 2), (x'31', 3), (NULL, 4), (NULL, 5)", None),
    ("CREATE TABLE t(a UNIQUE ON CONFLICT IGNORE, b)", f"{MANY} UNION ALL SELECT 1, 0", "UNIQUE"),
    ("CREATE TABLE t(a UNIQUE, b UNIQUE)", MANY, None),
    ("CREATE TABLE t(a INT UNIQUE, b)", "VALUES(1, 1), ('1', 2)", "UNIQUE"),
    ("CREATE TABLE t(a INT UNIQUE, b)", "VALUES(1, 1), ('1x', 2), ('1', NULL)", "UNIQUE"),
    ("CREATE TABLE t(a TEXT PRIMARY KEY, b)", "VALUES(1, 1), ('1', 2)", "UNIQUE"),
    ("CREATE TABLE t(a COLLATE NOCASE, b, UNIQUE(b, a))", "VALUES('x', 1), ('X', 1)", "UNIQUE"),
    ("CREATE TABLE t(a COLLATE RTRIM UNIQUE, b)", "VALUES('x', 1), ('x  ', 1)", "UNIQUE"),
    ("CREATE TABLE t(a COLLATE RTRIM UNIQUE, b)", "VALUES('x', 1), ('X', 1)", None),
    ("CREATE TABLE t(a, b); CREATE UNIQUE INDEX i ON t(b ASC, substr(a, 1, 1) COLLATE NOCASE DESC)", "VALUES('xy', 1), ('Xz', 1)", "UNIQUE index i"),
    ("CREATE TABLE t(a, b); CREATE UNIQUE INDEX i ON t(a + b ASC /* ) */) WHERE b > 0 -- end", "VALUES(2, 1), (1, 2)", "UNIQUE index i"),
    ("CREATE TABLE t(a, b); CREATE UNIQUE INDEX i ON t(a) WHERE b", "VALUES(1, 0.5), (1, 0), (1, NULL)", None),
    ("CREATE TABLE t(a, b); CREATE UNIQUE INDEX i ON t(b ->> 'id') WHERE a", """VALUES(1, '{"id":1}'), (0, 'no JSON')""", None),
    ("CREATE TABLE t(a, b); CREATE UNIQUE INDEX i ON t(b ->> 0) WHERE json_valid(b)", "VALUES(1, 'no JSON'), (2, '[1]'), (3, '[1, 2]')", "UNIQUE index i"),
    ("CREATE TABLE t(a, b, c AS (a + b) UNIQUE)", "VALUES(2, 1), (1, 2)", "UNIQUE"),
    ("CREATE TABLE t(a, b, c AS (a + b) NOT NULL)", "VALUES(2, NULL)", "NULL: c"),
    ("CREATE TABLE t(a NOT NULL, b)", "VALUES(NULL, 1)", "NULL: a"),
    ("CREATE TABLE t(a ANY, b INT) STRICT", "VALUES('x', 'y')", "STRICT column contains a value of another type: b"),
    ("CREATE TABLE t(a ANY, b ANY, c INT AS (b)) STRICT", "VALUES(1, 'y')", "INT column t.c"),
    ("CREATE TABLE t(a ANY UNIQUE, b REAL) STRICT", "VALUES('1', 1), (1, NULL)", None),
    ("CREATE TABLE t(a INT, strict INT CHECK (a > 5))", "VALUES(1, 'y')", None),
    ("CREATE TABLE t(a, b); CREATE INDEX i ON t(a, b ->> 0)", "VALUES(1, '[1]'), (NULL, 'no JSON')", "malformed JSON"),
    ("CREATE TABLE t(a, b); CREATE INDEX i ON t(a) WHERE b ->> 0", "VALUES(1, 'no JSON')", "malformed JSON"),
    ("CREATE TABLE t(a, b); CREATE INDEX i ON t(b ->> 0 DESC) WHERE a", "VALUES(1, '[1]'), (1, '[1]'), (0, 'no JSON')", None),
    ("CREATE TABLE t(a, asc); CREATE UNIQUE INDEX i ON t(a + asc, a - asc ASC)", "VALUES(1, 2), (2, 1)", None),
    ("CREATE TABLE t(a, asc); CREATE UNIQUE INDEX i ON t(a + asc)", "VALUES(1, 2), (2, 1)", "UNIQUE index i"),
    (f"{WIDE}; CREATE UNIQUE INDEX i ON t(a + 1, b + 1) WHERE a", "VALUES(1, 1), (1, 2), (1, NULL), (1, NULL), (0, 0), (0, 0)", None),
    (f"{WIDE}; CREATE UNIQUE INDEX i ON t(a + 1, a + b)", "VALUES(1, 2), (1, 2)", "UNIQUE index i"),
    (f"{WIDE}; CREATE INDEX i ON t(a + 1, b ->> 0)", "VALUES(1, '[1]'), (1, '[1]')", None),
    (f"{WIDE}; CREATE INDEX i ON t(a + 1, b ->> 0)", "VALUES(1, '[1]'), (NULL, 'no JSON')", "malformed JSON"),
]


def file_with(cluster, definition, rows):
    """The table gets the pages of one without constraints, so its indexes are empty."""
    return database_file(cluster, f"""{definition}\n; CREATE TABLE rows(a, b); INSERT INTO rows {rows};
        CREATE TEMP TABLE roots AS SELECT name, rootpage FROM sqlite_schema WHERE type = 'table';
        PRAGMA writable_schema = ON;
        UPDATE sqlite_schema SET rootpage = (SELECT sum(rootpage) FROM roots) - rootpage WHERE type = 'table';""")


def sqlite_keeps_all(definition, rows):
    with contextlib.closing(sqlite3.connect(":memory:")) as db:
        db.executescript(f"{definition}\n; PRAGMA ignore_check_constraints = ON;")
        try:
            db.execute(f"INSERT OR ABORT INTO t{'(a, b)' if WIDE in definition else ''} {rows}")
        except (sqlite3.IntegrityError, sqlite3.OperationalError):
            return False
        return True


def test_a_dump_loads_or_names_the_violated_constraint(cluster):
    node = cluster.start()
    for definition, rows, cause in CASES:
        if "c INT AS" not in definition:  # older versions of SQLite do not check such a column
            assert sqlite_keeps_all(definition, rows) == (cause is None), definition
        assert load(node, file_with(cluster, definition, rows), "/db/load?no_integrity_check") is None, definition
        dump = node.request("GET", "/db/backup?fmt=sql&tables=t")
        if cause:
            assert dump.status == 500, definition
            assert all(part in dump.text for part in (cause, "table t ", "binary backup")), (definition, dump.text)
        else:
            assert dump.status == 200, (definition, dump.text)
            count = node.rows("SELECT count(rowid) FROM t NOT INDEXED")
            assert load(node, database_file(cluster, "CREATE TABLE other(v)")) is None
            assert load(node, dump.body) is None, definition
            assert node.rows("SELECT count(*) FROM t") == count, definition


def test_a_table_without_rowid_is_not_read_from_an_index(cluster):
    node = cluster.start()
    content = database_file(cluster, """CREATE TABLE t(a PRIMARY KEY, b) WITHOUT ROWID; INSERT INTO t VALUES(1, 2), (3, 4);
        CREATE INDEX i ON t(b) WHERE b > 2; PRAGMA writable_schema = ON;
        UPDATE sqlite_schema SET sql = 'CREATE INDEX i ON t(b)' WHERE name = 'i';""")
    assert load(node, content, "/db/load?no_integrity_check") is None
    assert node.request("GET", "/db/backup?fmt=sql").text.count("INSERT INTO") == 2
