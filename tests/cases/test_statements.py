"""Cases 27, 28 and 37 to 40: changes that are reported but not kept, the flag -fk, and valid SQL that was refused."""
import signal
import threading

import pytest

from common import errors
from harness import start_all, until, wait_leader


def names_transactions(found):
    """one error that names /db/transaction"""
    return len(found) == 1 and "/db/transaction" in found[0]


@pytest.mark.case(27, "a request that ends inside a transaction")
@pytest.mark.quick
def test_27_open_transaction(cluster):
    node = cluster.start()
    node.execute("CREATE TABLE t(x UNIQUE); INSERT INTO t VALUES(1)")
    for target in ("/db/execute", "/db/request", "/db/request?level=strong", "/db/query", "/db/execute?queue"):
        for sql in ("BEGIN", "SAVEPOINT a"):
            assert names_transactions(errors(node, target, [sql])), f"{sql} alone to {target}"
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


@pytest.mark.case(27, "sibling: a queued transaction does not roll back the queued writes of other clients")
def test_27_queued_transaction(cluster):
    node = cluster.start(flags=["-write-queue-timeout", "1s"])
    node.execute("CREATE TABLE t(x UNIQUE); INSERT INTO t VALUES(1)")
    node.request("POST", "/db/execute?queue", ["BEGIN; INSERT INTO t VALUES(1); COMMIT"])
    node.request("POST", "/db/execute?queue", ["BEGIN", "INSERT INTO t VALUES(2)", "COMMIT"])
    assert errors(node, "/db/execute?queue&wait", ["INSERT INTO t VALUES(3)"]) == [], "the next write"
    assert node.rows("SELECT x FROM t ORDER BY x") == [[1], [2], [3]], "rows"
    assert len(errors(node, "/db/execute?queue&wait", ["BEGIN", "INSERT INTO t VALUES(4)", "SELECT nothing; COMMIT"])) == 1, \
        "a client that waits learns of the rollback"


@pytest.mark.case(27, "sibling: a statement that fails on the type of a later row keeps no row")
def test_27_half_statement(cluster):
    node = cluster.start()
    node.execute("CREATE TABLE s(a INT) STRICT; CREATE TABLE t(id INTEGER PRIMARY KEY); CREATE TABLE u(a)")
    failing = ["INSERT INTO s VALUES(1), ('x')", "INSERT OR IGNORE INTO t VALUES(1), ('x')",
               "INSERT INTO u SELECT value FROM (VALUES('[1]'), ('[')), json_each(column1)"]
    assert len(errors(node, "/db/execute", failing * 10 + ["INSERT INTO s VALUES(5)"])) == 30, "errors"
    for sql in failing:
        errors(node, "/db/execute", [sql])
    for when in ("at once", "after the log was applied in one batch"):
        assert node.rows("SELECT * FROM s UNION ALL SELECT * FROM t UNION ALL SELECT * FROM u", "linearizable") == [[5]], f"rows {when}"
        restart(node, [], snapshot=False)


FAMILY = "CREATE TABLE parent(id INTEGER PRIMARY KEY); CREATE TABLE child(id REFERENCES parent ON DELETE CASCADE)"
VIOLATION = ["FOREIGN KEY constraint failed"]


def restart(node, flags, snapshot):
    node.terminate() if snapshot else node.kill()
    node.flags = flags
    node.start().wait_ready()


def insert_orphan(node, value):
    return errors(node, "/db/execute", [f"INSERT INTO child VALUES({value})"])


@pytest.mark.case(28, "-fk holds for new writes, never for old ones")
@pytest.mark.quick
def test_28_flag_after_restart(cluster):
    for name, snapshot in (("log", False), ("snapshot", True)):
        node = cluster.start(name)
        node.execute(FAMILY)
        insert_orphan(node, 1)
        restart(node, ["-fk"], snapshot)
        assert node.rows("SELECT id FROM child", "linearizable") == [[1]], f"{name}: the old row"
        assert node.rows("PRAGMA foreign_keys") == [[1]], f"{name}: the setting"
        assert insert_orphan(node, 2) == VIOLATION, f"{name}: a new orphan"
        node.execute("INSERT INTO parent VALUES(3); INSERT INTO child VALUES(3); DELETE FROM parent")
        restart(node, [], snapshot)
        assert node.rows("SELECT id FROM child", "linearizable") == [[1]], f"{name}: without the flag, the old DELETE still cascades"
        assert insert_orphan(node, 4) == [], f"{name}: without the flag, a new orphan"


@pytest.mark.case(28, "a restart with -fk ends a client's PRAGMA foreign_keys=OFF; a change of leader does not")
def test_28_flag_after_pragma(cluster):
    nodes = cluster.three(flags=["-fk"])
    nodes[0].execute(FAMILY)
    nodes[0].execute("PRAGMA foreign_keys=OFF")
    first = wait_leader(nodes)
    first.terminate()
    others = [node for node in nodes if node is not first]
    assert insert_orphan(wait_leader(others), 1) == [], "an orphan on the next leader"
    for node in others:
        node.terminate()
    start_all(nodes)
    assert insert_orphan(wait_leader(nodes), 2) == VIOLATION, "an orphan after the restart"
    for node in nodes:
        assert node.rows("SELECT id FROM child", "linearizable") == [[1]], f"rows of node {node.name}"
        assert node.rows("PRAGMA foreign_keys", "linearizable") == [[1]], f"setting of node {node.name}"


@pytest.mark.case(28, "sibling: PRAGMA foreign_keys=OFF on a leader whose log was truncated after its start")
@pytest.mark.slow
def test_28_flag_after_truncation(cluster):
    nodes = cluster.three(flags=["-fk"])
    first = wait_leader(nodes)
    first.execute(FAMILY)
    first.execute("INSERT INTO parent DEFAULT VALUES")  # further ones are proposed at once
    others, clients = [node for node in nodes if node is not first], [first.client(5) for _ in range(40)]
    for client in clients:
        client.request("GET", "/readyz")
    for node in others + [first]:
        node.process.send_signal(signal.SIGSTOP)
    for client in clients:  # only the leader appends these
        client.connection.request("POST", "/db/execute", '["INSERT INTO parent DEFAULT VALUES"]')
    first.process.send_signal(signal.SIGCONT)
    until(lambda: first.status()["store"]["raft"]["last_log_index"] > 30, first.tail)
    for node in nodes:
        node.kill()
    for node in others:
        node.start()
    wait_leader(others, 30).execute("INSERT INTO parent DEFAULT VALUES")
    first.start().wait_ready()
    wait_leader(others).request("POST", "/leader?wait", {"id": first.name})
    until(lambda: wait_leader(nodes) is first, first.tail)
    first.execute("PRAGMA foreign_keys=OFF")
    assert first.rows("PRAGMA foreign_keys") == [[0]], "the setting"
    assert insert_orphan(first, 99) == [], "an orphan"


@pytest.mark.case(28, "sibling: a member without -fk stores the rows of a leader with it")
def test_28_flag_on_leader_only(cluster):
    leader = cluster.start(flags=["-fk"])
    follower = cluster.start("2", flags=["-join", f"http://localhost:{leader.http}"])
    leader.execute(FAMILY)
    assert insert_orphan(follower, 1) == VIOLATION, "an orphan"
    assert follower.rows("SELECT id FROM child", "linearizable") == [], "rows of the follower"


@pytest.mark.case(37, "ADD COLUMN with a CHECK or on a STRICT table; a table named pragma_log")
def test_37_add_column(cluster):
    node = cluster.start()
    node.execute("CREATE TABLE t(a); CREATE TABLE s(a INT) STRICT; INSERT INTO t VALUES(1); CREATE TABLE pragma_log(x)")
    for sql in ("ALTER TABLE t ADD COLUMN qty INTEGER CHECK (qty >= 0)", "ALTER TABLE s ADD COLUMN b TEXT",
                "ALTER TABLE t ADD COLUMN g AS (a + 1) NOT NULL", "UPDATE pragma_log SET x=1 WHERE x"):
        assert errors(node, "/db/execute", [sql]) == [], sql
    assert errors(node, "/db/execute", ["ALTER TABLE t ADD COLUMN c DEFAULT 0 CHECK (c > 0)"]) == ["CHECK constraint failed"], \
        "a CHECK that an old row violates"


@pytest.mark.case(37, "sibling: tables and views with the names of SQLite's virtual tables")
def test_37_reserved_names(cluster):
    node = cluster.start()
    for name in ("dbstat", "tables_used", "pragma_page_count"):
        assert errors(node, "/db/execute", [f"CREATE TABLE {name}(x CHECK (x))", f"UPDATE {name} SET x=x+1"]) == [], f"table {name}"
    assert errors(node, "/db/execute", ["CREATE VIEW pragma_v AS SELECT 1 x", "INSERT INTO dbstat SELECT x FROM pragma_v"]) == [], "view"
    for sql in ("INSERT INTO dbstat SELECT seq + 1 FROM pragma_database_list", "CREATE TABLE bytecode AS SELECT file FROM pragma_database_list",
                "INSERT INTO dbstat SELECT page_count FROM temp.pragma_page_count"):
        assert errors(node, "/db/execute", [sql]) == [], sql


@pytest.mark.case(38, "DROP TRIGGER IF EXISTS is a write, whatever the schema was")
def test_38_drop_trigger(cluster):
    node = cluster.start()
    node.execute("CREATE TABLE t(x)")
    create, drop = "CREATE TRIGGER IF NOT EXISTS g AFTER INSERT ON t BEGIN SELECT 1; END", "DROP TRIGGER IF EXISTS g"
    for sql, count in ((drop, 0), (create, 1), (drop, 0), (create, 1), (create, 1), (drop, 0), (create, 1)):
        assert errors(node, "/db/request", [sql]) == [], sql
        assert node.rows("SELECT count(*) FROM sqlite_schema WHERE name='g'") == [[count]], "triggers"


@pytest.mark.case(39, "integrity_check after a search and a change of an FTS5 table")
def test_39_fts_integrity(cluster):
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


@pytest.mark.case(40, "a table rebuild beside a view with legacy_alter_table; median and percentile")
def test_40_legacy_rebuild(cluster):
    node = cluster.start()
    node.execute("CREATE TABLE t(x); INSERT INTO t VALUES(1), (2), (9); CREATE VIEW v AS SELECT x FROM t")
    for sql in ("CREATE TABLE new_t(x NOT NULL)", "INSERT INTO new_t SELECT x FROM t", "DROP TABLE t"):
        assert errors(node, "/db/execute", [sql]) == [], sql
    restart(node, [], snapshot=True)
    assert errors(node, "/db/execute", ["PRAGMA legacy_alter_table=ON", "ALTER TABLE new_t RENAME TO t"]) == [], "the rename, after a restart"
    assert node.rows("SELECT median(x), percentile(x, 100) FROM v") == [[2, 9]], "median and percentile"
