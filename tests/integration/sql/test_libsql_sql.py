"""The SQL that libSQL adds to SQLite (docs/reference/sql.md): ALTER COLUMN, REGEXP and vectors."""
import collections
import contextlib
import importlib
import random
import sqlite3
import struct

import pytest

from harness import content, packages, wait_equal_bytes


def error(node, sql):
    return node.request("POST", "/db/request", [sql]).json()["results"][0].get("error", "")


def test_alter_column_keeps_the_sequence_of_autoincrement_right(cluster):
    node, alter = cluster.start(), "ALTER TABLE t ALTER COLUMN a TO a INTEGER PRIMARY KEY"

    def next_id():
        return node.execute("DELETE FROM t; INSERT INTO t DEFAULT VALUES")["last_insert_id"]
    node.execute(f"CREATE TABLE T(a INTEGER PRIMARY KEY, b); INSERT INTO t(a) VALUES(5); {alter} AUTOINCREMENT")
    assert next_id() == 6
    node.execute(f"UPDATE t SET a = 2; {alter} AUTOINCREMENT NOT NULL; ALTER TABLE t ALTER COLUMN b TO b TEXT")
    assert next_id() == 7
    node.execute(f"{alter}; DROP TABLE t; CREATE TABLE T(a INTEGER PRIMARY KEY AUTOINCREMENT)")
    assert next_id() == 1


def test_alter_column(cluster):
    nodes = cluster.three(["-fk"])
    node = nodes[1]
    node.execute("""CREATE TABLE "a ""t" (id INTEGER PRIMARY KEY AUTOINCREMENT, [x, y] DECIMAL(9, 2) DEFAULT ',' /* ) */, z, CHECK("a ""t".z > 0));
        CREATE INDEX i ON "a ""t"([x, y]); CREATE TABLE c(p REFERENCES "a ""t" ON DELETE CASCADE);
        CREATE TRIGGER g AFTER UPDATE ON "a ""t" BEGIN DELETE FROM c; END;
        INSERT INTO "a ""t" VALUES(5, 10, 1), (6, 9, 1); INSERT INTO c VALUES(5); ALTER TABLE "a ""t" ADD COLUMN late DEFAULT 'old'""")
    assert error(node, 'ALTER TABLE "a ""t" ALTER COLUMN "x, y" TO `X, Y` TEXT NOT NULL DEFAULT \'a,b\';') == ""
    node.execute("""ALTER TABLE "a ""t" ALTER COLUMN late TO late DEFAULT 'new'; INSERT INTO "a ""t"(z) VALUES(1)""")
    assert node.rows('SELECT id, [x, y], late FROM "a ""t" ORDER BY 2', "linearizable") == [[5, "10", "old"], [6, "9", "old"], [7, "a,b", "new"]]
    assert node.rows("SELECT * FROM c") == [[5]]
    assert node.rows("PRAGMA integrity_check") == [["ok"]]
    wait_equal_bytes(nodes)


def test_a_refused_alter_column_changes_nothing(cluster):
    node = cluster.start()
    node.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, a, u UNIQUE, g AS (a)); INSERT INTO t VALUES(1, NULL, 'x'), (2, 5, 'X');"
                 "CREATE VIEW v AS SELECT 1 a; CREATE VIRTUAL TABLE r USING fts4(a)")
    before = content(node)
    for change, text in [("a TO a NOT NULL", "NOT NULL constraint failed"), ("a TO a CHECK(a < 5)", "CHECK constraint failed"),
                         ("u TO u COLLATE NOCASE UNIQUE ON CONFLICT REPLACE", "UNIQUE constraint failed"), ("a TO a UNIQUE", "cannot be altered"),
                         ("u TO u", "cannot be altered"), ("a TO a CHECK(id > 1)", "CHECK constraint failed"),
                         ("a TO a DEFAULT 'open", "ALTER COLUMN: syntax error"), ("a TO a CHECK(1", "ALTER COLUMN: syntax error"),
                         ("id TO id INT PRIMARY KEY", "cannot be altered"), ("id TO id", "cannot be altered"), ("g TO g", "cannot be altered"),
                         ("a TO a AS (1)", "cannot be altered"), ("a TO b", "cannot rename"), ("b TO b", "no such column"), ("a TO a, b", "syntax error"),
                         ("a TO a DEFAULT", "syntax error"), ("a TO a) STRICT", "syntax error"), ("a TO a COLLATE x", "no such collation"), ("a TO", "rename")]:
        assert text in error(node, f"ALTER TABLE t ALTER COLUMN {change}"), change
    for table in ("v", "r", "r_content", "sqlite_schema", "missing"):
        assert "no such table" in error(node, f"ALTER TABLE {table} ALTER COLUMN a TO a TEXT")
    node.execute("BEGIN; ALTER TABLE t ALTER COLUMN a TO a INT; ROLLBACK")
    assert "query operation" in node.request("POST", "/db/query", ["ALTER TABLE t ALTER COLUMN a TO a TEXT"]).text
    assert content(node) == before
    node.execute("CREATE TABLE w(k TEXT PRIMARY KEY) WITHOUT ROWID")
    for change in ("k TEXT PRIMARY KEY COLLATE NOCASE", "k INT PRIMARY KEY"):
        assert "cannot be altered" in error(node, f"ALTER TABLE w ALTER COLUMN k TO {change}")


def test_alter_column_keeps_whole_real_numbers(cluster):
    node = cluster.start()
    node.execute("CREATE TABLE t(a REAL, b REAL, c INT); INSERT INTO t VALUES(5, 5, 5);"
                 "ALTER TABLE t ALTER COLUMN a TO a TEXT; ALTER TABLE t ALTER COLUMN b TO b; ALTER TABLE t ALTER COLUMN c TO c TEXT")
    assert node.rows("SELECT a, b / 2, c FROM t") == [["5.0", 2.5, "5"]]


def test_alter_column_loses_no_information(cluster):
    node = cluster.start()
    cases = [("TEXT", value, new) for value in ("'01234'", "'1.10'", "'12345678901234567890123'") for new in ("STRING", "JSON", "numeric", "UUID")]
    for old, value, new in [*cases, ("INT", 2**53 + 1, "REAL"), ("REAL", "9e999", "TEXT"), ("", 5, "TEXT")]:
        node.execute(f"DROP TABLE IF EXISTS t; CREATE TABLE t(c {old}); INSERT INTO t VALUES({value})")
        assert "irreversibly" in error(node, f"ALTER TABLE t ALTER COLUMN c TO c {new}"), (value, new)
        assert node.rows(f"SELECT quote(c) = quote({value}) FROM t") == [[1]]
        node.execute(f"UPDATE t SET c = CAST(c AS {new}); ALTER TABLE t ALTER COLUMN c TO c {new}")


def test_alter_column_keeps_other_tables_consistent(cluster):
    node = cluster.start()
    search = "CREATE VIEW v AS SELECT rowid, c FROM t; CREATE VIRTUAL TABLE f USING {}; INSERT INTO f(f) VALUES('rebuild')"
    for setup, change, text in [
            ("CREATE TABLE o(k TEXT PRIMARY KEY); INSERT INTO o VALUES('5')", "c INT REFERENCES o", ""),
            ("CREATE TABLE o(k TEXT PRIMARY KEY); INSERT INTO o VALUES('5')", "c REAL REFERENCES o", "t would have no parent in o"),
            ("SELECT 1", "c INT REFERENCES missing", "t would have no parent in missing"),
            ("CREATE TABLE o(k TEXT REFERENCES t(c)); INSERT INTO o VALUES('5')", "c TEXT", ""),
            ("CREATE TABLE o(k TEXT REFERENCES T(C)); INSERT INTO o VALUES('05')", "c TEXT", "o would have no parent"),
            ("CREATE TABLE o(k REFERENCES t(half)); INSERT INTO o VALUES(2)", "c REAL", "o would have no parent"),
            ("CREATE TABLE o(k REFERENCES t(c)); CREATE UNIQUE INDEX i ON t(c COLLATE BINARY)", "c INT COLLATE NOCASE", "foreign key mismatch"),
            (search.format("fts5(c, content=t)"), "c TEXT", ""),
            (search.format("fts5(c, content=t)"), "c REAL", "full-text index"),
            (search.format("fts5(c, content=v)"), "c REAL", "full-text index"),
            (search.format("fts4(c, content=t)"), "c REAL", "full-text index"),
            ("CREATE VIRTUAL TABLE f USING fts4(c, content='')", "c REAL", ""),
            ("CREATE TEMP TRIGGER g AFTER UPDATE ON t BEGIN DELETE FROM t; END", "c INT", "temporary trigger g")]:
        results = node.request("POST", "/db/request", [
            "BEGIN; CREATE TABLE t(c INT, half AS (c / 2)); INSERT INTO t VALUES(5)", setup, f"ALTER TABLE t ALTER COLUMN c TO {change}",
            "SELECT quote(c) FROM t", "ROLLBACK"]).json()["results"]
        assert ["error" in result for result in results] == [False, False, bool(text), False, False], (setup, change, results)
        if text:
            assert text in results[2]["error"], results
            assert results[3]["values"] == [["5"]], results


@pytest.fixture
def libsql(monkeypatch):
    monkeypatch.syspath_prepend(packages.pip("libsql_reference", ["libsql==0.1.11"]))
    return importlib.import_module("libsql")


def test_alter_column_does_not_convert_what_libsql_has_kept(cluster, libsql, tmp_path):
    node = cluster.start()
    libsql.connect(str(tmp_path / "db")).executescript(
        "CREATE TABLE t(zip TEXT, c); INSERT INTO t VALUES('01234', 1); ALTER TABLE t ALTER COLUMN zip TO zip STRING;")
    assert node.request("POST", "/db/load", (tmp_path / "db").read_bytes()).status == 200
    assert "t.zip would become a number" in error(node, "ALTER TABLE t ALTER COLUMN c TO c NOT NULL")
    assert node.rows("SELECT zip FROM t") == [["01234"]]


# No type has a comma: tests/upstream/libsql_alter_column_comma.sh
TYPES = ["", "TEXT", "VARCHAR(9)", "INTEGER", "BIGINT", "REAL", "DOUBLE", "BLOB", "NUMERIC", "STRING", "JSON", "UUID", "DECIMAL(9)", "ANY"]
STRICT_TYPES = ["TEXT", "INT", "REAL", "BLOB", "ANY"]


def generated_value(rng):
    number = rng.choice([rng.randint(-9, 99), rng.randint(-2**63, 2**63 - 1), rng.randint(-99, 99) / 4, 2**53 + 1])
    return rng.choice([number, number, f"'{number}'", f"'0{abs(number)}'", f"'{number}0'", f"' {number}'", "'1e3'", "'word'", "''", "x'3031'", "NULL"])


@pytest.mark.parametrize("count", [100, pytest.param(2000, marks=pytest.mark.slow)])
def test_alter_column_has_the_values_of_libsql_or_changes_nothing(cluster, libsql, count):
    """libSQL keeps each value as it is. If its file then passes the integrity check with the same values, we must have that result.
    Otherwise we may fail, or convert so that the way back gives libSQL's values."""
    node, outcomes = cluster.start(), collections.Counter()
    select = "SELECT id, other, typeof(c), iif(typeof(c) = 'blob', hex(c), c) FROM t ORDER BY id"
    columns = "SELECT name, upper(type), `notnull`, dflt_value FROM pragma_table_xinfo('t')"

    def rows(db, sql):
        return [list(row) for row in db.execute(sql).fetchall()]

    def ours():
        return [[*row[:3], float(row[3]) if row[2] == "real" else row[3]] for row in node.rows(select)]

    for seed in range(count):
        rng, db = random.Random(seed), libsql.connect(":memory:", isolation_level=None)
        option = rng.choice(["", "", "WITHOUT ROWID", "STRICT"])
        old, new = rng.choices(STRICT_TYPES if option == "STRICT" else TYPES, k=2)
        unique, extra = rng.choice(["", "", "UNIQUE"]), rng.choice(["", "", "NOT NULL", "DEFAULT '7'", "CHECK(c <> 'word')", "COLLATE RTRIM"])
        setup = ["DROP TABLE IF EXISTS t", f"CREATE TABLE t(id INTEGER PRIMARY KEY, c {old} {unique}, other TEXT, g ANY AS (length(other))) {option}",
                 "CREATE INDEX i ON t" + rng.choice(["(other)", "(c DESC, other)", "(c > 5)", "(other) WHERE c > 5"]),
                 *(f"INSERT INTO t VALUES({n}, {generated_value(rng)}, '0{n}')" for n in range(rng.randint(1, 3)))]
        node.request("POST", "/db/execute", setup)
        for sql in setup:
            with contextlib.suppress(ValueError):
                db.execute(sql)
        values, before, alter = rows(db, select), node.rows(columns), f"ALTER TABLE t ALTER COLUMN c TO c {new} {unique} {extra}"
        assert ours() == values, seed
        db.execute(alter)
        definition, refusal = rows(db, columns), error(node, alter)
        try:
            db.execute("REINDEX")
            db.execute("UPDATE t SET c = c")
            kept = rows(db, select) == values and rows(db, "PRAGMA integrity_check") == [["ok"]]
        except ValueError:
            kept = False
        assert not (kept and refusal), (seed, refusal)
        assert node.rows(columns) == (before if refusal else definition), seed
        assert node.rows("PRAGMA integrity_check") == [["ok"]], seed
        if not kept and not refusal:
            assert error(node, f"ALTER TABLE t ALTER COLUMN c TO c {old} {unique}") == "" or new in ("", "BLOB", "ANY"), seed
        assert ours() == values, seed
        if kept:
            outcomes["kept"] += 1
        elif refusal:
            outcomes["refused"] += 1
        else:
            outcomes["converted"] += 1
    print(outcomes)
    assert min(outcomes[name] for name in ("kept", "refused", "converted")) > count / 20


def test_regexp(cluster):
    node = cluster.start()
    assert node.rows(r"SELECT 'abc' REGEXP 'b+', 'É' REGEXP '(?i)^é$', 12 REGEXP '^\d$', NULL REGEXP 'a',"
                     " printf('%.5000000c', 'a') REGEXP '^a+$'") == [[1, 1, 0, 0, 1]]
    assert "missing closing parenthesis" in error(node, "SELECT 'a' REGEXP '('")
    for pattern in (r"\w*\d", r"\w{20001}", r"(a{9999}!?)\1\d"):
        assert "too much work" in error(node, f"SELECT printf('%.20000c!%.20000c', 'a', 'a') REGEXP '{pattern}'"), pattern


def test_vector_functions(cluster):
    """The values are those of sqld 0.24.33."""
    node = cluster.start()
    assert node.rows("SELECT hex(vector('[1, -.5]')), hex(vector64(vector32('[+2e0]'))), vector_extract(vector('[0.1,123456789]')), length(vector('[]'))") == [
        ["0000803F000000BF", "000000000000004002", "[0.1,1.23457e+08]", 0]]
    assert node.rows("SELECT vector_distance_cos(a, b), vector_distance_l2(a, b), vector_distance_cos(vector64(a), vector64(b)),"
                     " vector_distance_cos('[0]', '[1]')"
                     " FROM (SELECT '[1,2,3.3]' a, '[3,2.1,1]' b)") == [[0.3061024248600006, 3.0495901107788086, 0.306102454662323, None]]
    for call, text in [("vector('[1,]')", "invalid float at position 1"), ("vector('[')", "must end"), ("vector(NULL)", "got NULL"),
                       ("vector(x'0000')", "divisible by 4"),
                       ("vector(x'000005')", "only vectors of 32 and 64 bits"), ("vector_distance_l2('[1]', '[1,2]')", "same length")]:
        assert text in error(node, f"SELECT {call}")


@pytest.mark.parametrize("metric, function", [("cosine", "cos"), ("l2", "l2")])
def test_top_k_equals_a_sort(cluster, metric, function):
    node, rng = cluster.start(), random.Random(1)
    node.execute(f"CREATE TABLE t(k TEXT PRIMARY KEY, e FLOAT32(21), shown) WITHOUT ROWID;"
                 f"CREATE INDEX i ON t(libsql_vector_idx(e, 'metric={metric}', 'alpha=1.2')) WHERE shown")
    vectors = [[1 + rng.random() * rng.choice([1, 1e-3, 1e-6]) for _ in range(21)] for _ in range(600)]
    node.request("POST", "/db/execute", [["INSERT INTO t VALUES(?, vector(?), ?)", f"{n:04}", str(v), n % 7] for n, v in enumerate(vectors)]).result()
    node.execute("INSERT INTO t VALUES('none', NULL, 1); ALTER TABLE t RENAME COLUMN e TO \"e 2\"; ALTER TABLE t RENAME TO u")
    for wanted, k in zip(vectors, (0, 1, 2, 10, 100, 10000)):
        assert node.rows(f"SELECT id FROM vector_top_k('I', '{wanted}', {k})") == node.rows(
            f"SELECT k FROM u WHERE shown AND k <> 'none' ORDER BY vector_distance_{function}('{wanted}', \"e 2\"), k LIMIT {k}")
    for arguments, text in [("'x', '[1]', 1", "index not found"), ("'i', '[1]', 1", "dimensions are different"), ("'i', '[1]', -1", "non-negative"),
                            ("'i'", "expected 3")]:
        assert text in error(node, f"SELECT * FROM vector_top_k({arguments})")


def test_a_vector_index_works_in_plain_sqlite(cluster, tmp_path):
    node = cluster.start()
    node.execute("CREATE TABLE t(e F32_BLOB(2), n); CREATE INDEX i ON t(libsql_vector_idx(e)); INSERT INTO t(e) VALUES(vector('[1,0]')), ('[0,1]')")
    assert error(node, "INSERT INTO t(e) VALUES(vector('[1]'))").startswith("vector index(insert): dimensions are different")
    assert "first drop the vector index i" in error(node, "ALTER TABLE t ALTER COLUMN e TO e F32_BLOB(3)")
    assert "unexpected vector column type" in error(node, "CREATE INDEX j ON t(libsql_vector_idx(n))")
    (tmp_path / "db").write_bytes(node.request("GET", "/db/backup").body)
    with contextlib.closing(sqlite3.connect(tmp_path / "db")) as db, contextlib.closing(sqlite3.connect(":memory:")) as other:
        db.execute("INSERT INTO t(e) VALUES(?)", [struct.pack("<2f", 1, 1)])
        db.executescript("REINDEX; VACUUM")
        assert db.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
        other.executescript(node.request("GET", "/dump").text)
    assert node.request("POST", "/db/load", (tmp_path / "db").read_bytes()).status == 200
    assert node.rows("SELECT id FROM vector_top_k('i', '[1,0.9]', 2)") == [[3], [1]]


def test_a_query_is_refused_before_its_statement_is_translated(cluster):
    node = cluster.start()
    for sql in ("CREATE INDEX i ON missing(libsql_vector_idx(e))", "CREATE INDEX i ON t(libsql_vector_idx(e, 'x'))", "ALTER TABLE t ALTER COLUMN e TO f"):
        assert "attempt to change database" in node.request("POST", "/db/query", [sql]).text, sql
        result = node.request("POST", "/v2/pipeline", {"requests": [{"type": "describe", "sql": sql}]}).json()["results"][0]
        assert result["response"]["result"] == {"params": [], "cols": [], "is_explain": False, "is_readonly": False}


def test_a_vector_index_is_only_for_a_column_of_an_ordinary_table(cluster):
    node = cluster.start()
    node.execute("CREATE TABLE t(e F32_BLOB(2), odd F32_BLOB(2, 3), _rowid_); CREATE VIEW v AS SELECT e FROM t;"
                 "CREATE TABLE w(a, b, e F32_BLOB(2), PRIMARY KEY(a, b)) WITHOUT ROWID")
    for table, rest, text in [("v", "e))", "not an ordinary table"), ("missing", "e))", "not an ordinary table"), ("w", "e))", "composite primary key"),
                              ("t", "x))", "no such column"), ("t", "1))", "expected the names"), ("t", "odd))", "unexpected vector column type"),
                              ("t", "e, 'metric=l2 x'))", "invalid vector index parameter"), ("t", "e)) WHERE e <> '", "syntax error in the WHERE")]:
        assert text in error(node, f"CREATE INDEX i ON {table}(libsql_vector_idx({rest}"), (table, rest)
    assert "not an ordinary table" in error(node, "CREATE TEMP TABLE u(e F32_BLOB(3)); CREATE INDEX main.i ON u(libsql_vector_idx(e))")
    node.execute("CREATE INDEX plain ON t(e) WHERE (e <> '/* libsql_vector_idx metric='); CREATE INDEX i ON t(libsql_vector_idx(e));"
                 "INSERT INTO t VALUES(vector('[1,2]'), NULL, 'not the rowid')")
    assert "not a vector index" in error(node, "SELECT * FROM vector_top_k('plain', '[1,2]', 1)")
    assert node.rows("SELECT id FROM vector_top_k('i', '[1,2]', 1)") == [[1]]


def test_vectors_have_the_results_and_refusals_of_libsql(cluster, libsql):
    node, db, rng = cluster.start(), libsql.connect(":memory:", isolation_level=None), random.Random(1)
    values = ["'[]'", "' [ 1 ,\n2 ] '", "'[1,2,]'", "'[null,1]'", """'["1",1]'""", "'[[1],2]'", "'[0x1,1]'", "'[1e]'", "'[1,2]x'", "'[-0,1e-50]'", "5", "NULL",
              "x''", "x'0000803f0000803f01'", "zeroblob(9)", "zeroblob(16)", "zeroblob(17)", "vector64('[1,2]')", "vector('[1,3]')",
              *(f"'{[rng.uniform(-9, 9) * 10**rng.randint(-9, 9) for _ in range(2)]}'" for _ in range(20))]
    statements = [f"SELECT {call}".format(value) for value in values
                  for call in ("hex(vector({}))", "vector_extract({})", "vector_distance_cos({}, '[1,2]')", "vector_distance_l2({}, '[1,2]')")]
    for bits in (32, 64):
        statements += [f"CREATE TABLE t{bits}(e F{bits}_BLOB(2))", f"CREATE INDEX i{bits} ON t{bits}(libsql_vector_idx(e))",
                       *(f"INSERT INTO t{bits} VALUES({value})" for value in values if bits == 32 or value[0] != "'")]
    for sql, result in zip(statements, node.request("POST", "/db/request", statements).json()["results"], strict=True):
        try:
            expected = [list(row) for row in db.execute(sql).fetchall() or []]
        except ValueError:
            expected = None
        assert (None if "error" in result else result.get("values", [])) == expected, sql
