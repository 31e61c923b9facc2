"""Valid SQL is accepted, and a change is reported only if it is kept."""
import threading

import pytest

from common import errors, restart_with


def names_transactions(found):
    """one error that names /db/transaction"""
    return len(found) == 1 and "/db/transaction" in found[0]


@pytest.mark.quick
def test_request_that_ends_inside_a_transaction(cluster):
    node = cluster.start()
    node.execute("CREATE TABLE t(x UNIQUE); INSERT INTO t VALUES(1)")
    for target in ("/db/execute", "/db/request", "/db/request?level=strong", "/db/query"):
        for sql in ("BEGIN", "SAVEPOINT a"):
            assert names_transactions(errors(node, target, [sql])), f"{sql} alone to {target}"
            assert "nothing was queued" in errors(node, "/db/execute?queue", [sql])[0]
    for target in ("/db/execute", "/db/request"):
        assert names_transactions(errors(node, target, ["BEGIN; UPDATE t SET x=2;"])), f"one text to {target}"
        assert names_transactions(errors(node, target, ["BEGIN", "UPDATE t SET x=2"])), f"two texts to {target}"
    found = errors(node, "/db/execute", ["BEGIN; INSERT INTO t VALUES(1); COMMIT", "INSERT INTO t VALUES(3)"])
    assert names_transactions(found), "a write after a COMMIT that was skipped"
    assert "UNIQUE constraint failed" in found[0], "the error also names the failure"
    assert errors(node, "/db/execute", ["BEGIN; INSERT INTO t VALUES(1); COMMIT"]) == ["UNIQUE constraint failed: t.x"], \
        "a failure that reports no change keeps its text"
    for end in ("COMMIT", "ROLLBACK"):
        assert len(errors(node, "/db/execute?transaction", ["INSERT INTO t VALUES(4)", end, "INSERT INTO t VALUES(5)"])) == 1, \
            f"{end} with the parameter transaction"
    assert node.rows("SELECT x FROM t") == [[1]], "rows"


def test_queued_transaction_does_not_roll_back_other_clients(cluster):
    node = cluster.start(flags=["-write-queue-timeout", "1s"])
    node.execute("CREATE TABLE t(x UNIQUE); INSERT INTO t VALUES(1)")
    node.request("POST", "/db/execute?queue", ["BEGIN; INSERT INTO t VALUES(1); COMMIT"])
    node.request("POST", "/db/execute?queue", ["BEGIN", "INSERT INTO t VALUES(2)", "COMMIT"])
    assert errors(node, "/db/execute?queue&wait", ["INSERT INTO t VALUES(3)"]) == [], "the next write"
    assert node.rows("SELECT x FROM t ORDER BY x") == [[1], [2], [3]], "rows"
    assert len(errors(node, "/db/execute?queue&wait", ["BEGIN", "INSERT INTO t VALUES(4)", "SELECT nothing; COMMIT"])) == 1, \
        "a client that waits learns of the rollback"


def test_statement_that_fails_at_a_later_row_keeps_no_row(cluster):
    node = cluster.start()
    node.execute("CREATE TABLE s(a INT) STRICT; CREATE TABLE t(id INTEGER PRIMARY KEY); CREATE TABLE u(a)")
    failing = ["INSERT INTO s VALUES(1), ('x')", "INSERT OR IGNORE INTO t VALUES(1), ('x')",
               "INSERT INTO u SELECT value FROM (VALUES('[1]'), ('[')), json_each(column1)"]
    assert len(errors(node, "/db/execute", failing * 10 + ["INSERT INTO s VALUES(5)"])) == 30, "errors"
    for sql in failing:
        errors(node, "/db/execute", [sql])
    for when in ("at once", "after the log was applied in one batch"):
        assert node.rows("SELECT * FROM s UNION ALL SELECT * FROM t UNION ALL SELECT * FROM u", "linearizable") == [[5]], f"rows {when}"
        restart_with(node, [], snapshot=False)


def test_add_column_with_a_check_or_on_a_strict_table(cluster):
    node = cluster.start()
    node.execute("CREATE TABLE t(a); CREATE TABLE s(a INT) STRICT; INSERT INTO t VALUES(1); CREATE TABLE pragma_log(x)")
    for sql in ("ALTER TABLE t ADD COLUMN qty INTEGER CHECK (qty >= 0)", "ALTER TABLE s ADD COLUMN b TEXT",
                "ALTER TABLE t ADD COLUMN g AS (a + 1) NOT NULL", "UPDATE pragma_log SET x=1 WHERE x"):
        assert errors(node, "/db/execute", [sql]) == [], sql
    assert errors(node, "/db/execute", ["ALTER TABLE t ADD COLUMN c DEFAULT 0 CHECK (c > 0)"]) == ["CHECK constraint failed"], \
        "a CHECK that an old row violates"


def test_tables_may_have_the_names_of_virtual_tables(cluster):
    node = cluster.start()
    for name in ("dbstat", "tables_used", "pragma_page_count"):
        assert errors(node, "/db/execute", [f"CREATE TABLE {name}(x CHECK (x))", f"UPDATE {name} SET x=x+1"]) == [], f"table {name}"
    assert errors(node, "/db/execute", ["CREATE VIEW pragma_v AS SELECT 1 x", "INSERT INTO dbstat SELECT x FROM pragma_v"]) == [], "view"
    for sql in ("INSERT INTO dbstat SELECT seq + 1 FROM pragma_database_list", "CREATE TABLE bytecode AS SELECT file FROM pragma_database_list",
                "INSERT INTO dbstat SELECT page_count FROM temp.pragma_page_count"):
        assert errors(node, "/db/execute", [sql]) == [], sql


def test_drop_trigger_if_exists_is_always_a_write(cluster):
    node = cluster.start()
    node.execute("CREATE TABLE t(x)")
    create, drop = "CREATE TRIGGER IF NOT EXISTS g AFTER INSERT ON t BEGIN SELECT 1; END", "DROP TRIGGER IF EXISTS g"
    for sql, count in ((drop, 0), (create, 1), (drop, 0), (create, 1), (create, 1), (drop, 0), (create, 1)):
        assert errors(node, "/db/request", [sql]) == [], sql
        assert node.rows("SELECT count(*) FROM sqlite_schema WHERE name='g'") == [[count]], "triggers"


def test_integrity_check_passes_after_fts5_search_and_change(cluster):
    node = cluster.start(flags=["-db-max-ro-conns", "1"])
    node.execute("CREATE VIRTUAL TABLE f USING fts5(a); INSERT INTO f VALUES('one')")
    for sql in ("PRAGMA integrity_check", "PRAGMA quick_check", "SELECT * FROM pragma_integrity_check") * 2:
        node.rows("SELECT * FROM f('one')")
        node.execute("INSERT INTO f VALUES('two')")
        assert node.rows(sql) == [["ok"]], sql
    stop = threading.Event()

    def write():
        while not stop.is_set():
            node.execute("INSERT INTO f VALUES('three')")

    writer = threading.Thread(target=write)
    writer.start()
    try:
        results = node.request("POST", "/db/query", ["SELECT count(*) FROM f('one')", "PRAGMA integrity_check"] * 30, 60).json()["results"]
    finally:
        stop.set()
        writer.join()
    assert [r for r in results[1::2] if r.get("values") != [["ok"]]] == [], "in one request, beside a writer"


def test_legacy_alter_table_and_percentiles_work(cluster):
    node = cluster.start()
    node.execute("CREATE TABLE t(x); INSERT INTO t VALUES(1), (2), (9); CREATE VIEW v AS SELECT x FROM t")
    for sql in ("CREATE TABLE new_t(x NOT NULL)", "INSERT INTO new_t SELECT x FROM t", "DROP TABLE t"):
        assert errors(node, "/db/execute", [sql]) == [], sql
    restart_with(node, [], snapshot=True)
    assert errors(node, "/db/execute", ["PRAGMA legacy_alter_table=ON", "ALTER TABLE new_t RENAME TO t"]) == [], "the rename, after a restart"
    assert node.rows("SELECT median(x), percentile(x, 100) FROM v") == [[2, 9]], "median and percentile"


def test_a_rollback_after_a_failed_alter_table_removes_new_objects(cluster):
    """SQLite 3.54.1 by itself answers that the trigger already exists."""
    node = cluster.start()
    node.execute("CREATE TABLE t(a INT) STRICT")
    create = "CREATE TRIGGER g BEFORE UPDATE ON t BEGIN SELECT 1; END"
    found = errors(node, "/db/request", ["BEGIN", create, "ALTER TABLE t ADD x VARCHAR(20)", "ROLLBACK", create])
    assert len(found) == 1, found
    assert node.rows("SELECT name FROM sqlite_schema WHERE type='trigger'") == [["g"]]


def test_the_documented_pitfalls_of_sqlite(cluster):
    """The section "Pitfalls of SQLite" in docs/reference/sql.md, with its remedies."""
    node = cluster.start()
    node.execute("CREATE TABLE plain(a); CREATE TABLE named(a, oid); CREATE TABLE keyed(a PRIMARY KEY) WITHOUT ROWID")
    changes = ["ALTER TABLE plain ADD oid", "ALTER TABLE named RENAME oid TO b", "ALTER TABLE named DROP oid", "ALTER TABLE keyed ADD oid"]
    assert errors(node, "/db/execute", changes) == [f"cannot {verb} rowid alias: oid" for verb in ("add", "rename from", "drop")]

    node.execute("CREATE TABLE days(d); ALTER TABLE days ADD CONSTRAINT past CHECK(d <= date('now'))")
    inserts = ["INSERT INTO days VALUES('2020-01-01')", "INSERT INTO days VALUES('9999-01-01')"]
    assert errors(node, "/db/execute", inserts) == ["non-deterministic use of date() in a CHECK constraint"] * 2
    node.execute("ALTER TABLE days DROP CONSTRAINT past; ALTER TABLE days ADD CONSTRAINT past CHECK(d <= CURRENT_DATE)")
    assert errors(node, "/db/execute", inserts) == ["CHECK constraint failed: past"]

    node.execute(f"PRAGMA ignore_check_constraints=ON; {inserts[1]}")
    assert node.rows("PRAGMA integrity_check") == [["CHECK constraint failed in days"]]
    results = node.request("POST", "/db/request", ["BEGIN IMMEDIATE", "PRAGMA integrity_check", "ROLLBACK"]).json()["results"]
    assert results[1]["values"] == [["CHECK constraint failed in days"]]
