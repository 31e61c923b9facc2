"""Cases 27, 28 and 37 to 40: changes that are reported but not kept, the flag -fk, and valid SQL that was refused."""
import signal
import threading

import cases
from nodes import Client, until, wait_leader


def started(field, name="1", flags=()):
    node = field.node(name, flags=flags).start()
    node.wait_ready()
    return node


def errors(node, target, statements):
    """The error of the request, or the errors of its results."""
    answer = node.ask("POST", target, statements).json()
    return [answer["error"]] if "error" in answer else [r["error"] for r in answer.get("results", []) if "error" in r]


def names_transactions(found):
    """one error that names /db/transaction"""
    return len(found) == 1 and "/db/transaction" in found[0]


@cases.case(27, "a request that ends inside a transaction", quick=True)
def open_transaction(check, field):
    node = started(field)
    node.execute("CREATE TABLE t(x UNIQUE); INSERT INTO t VALUES(1)")
    for target in ("/db/execute", "/db/request", "/db/request?level=strong", "/db/query", "/db/execute?queue"):
        for sql in ("BEGIN", "SAVEPOINT a"):
            check(f"{sql} alone to {target}", names_transactions, errors(node, target, [sql]))
    for target in ("/db/execute", "/db/request"):
        check(f"one text to {target}", names_transactions, errors(node, target, ["BEGIN; UPDATE t SET x=2;"]))
        check(f"two texts to {target}", names_transactions, errors(node, target, ["BEGIN", "UPDATE t SET x=2"]))
    found = errors(node, "/db/execute", ["BEGIN; INSERT INTO t VALUES(1); COMMIT", "INSERT INTO t VALUES(3)"])
    check("a write after a COMMIT that was skipped", names_transactions, found)
    check("the error also names the failure", True, "UNIQUE constraint failed" in found[0])
    check("a failure that reports no change keeps its text", ["UNIQUE constraint failed: t.x"],
          errors(node, "/db/execute", ["BEGIN; INSERT INTO t VALUES(1); COMMIT"]))
    for end in ("COMMIT", "ROLLBACK"):
        check(f"{end} with the parameter transaction", 1,
              len(errors(node, "/db/execute?transaction", ["INSERT INTO t VALUES(4)", end, "INSERT INTO t VALUES(5)"])))
    check("rows", [[1]], node.rows("SELECT x FROM t"))


@cases.case(27, "sibling: a queued transaction does not roll back the queued writes of other clients", quick=True)
def queued_transaction(check, field):
    node = started(field, flags=["-write-queue-timeout", "1s"])
    node.execute("CREATE TABLE t(x UNIQUE); INSERT INTO t VALUES(1)")
    node.ask("POST", "/db/execute?queue", ["BEGIN; INSERT INTO t VALUES(1); COMMIT"])
    node.ask("POST", "/db/execute?queue", ["BEGIN", "INSERT INTO t VALUES(2)", "COMMIT"])
    check("the next write", [], errors(node, "/db/execute?queue&wait", ["INSERT INTO t VALUES(3)"]))
    check("rows", [[1], [2], [3]], node.rows("SELECT x FROM t ORDER BY x"))
    check("a client that waits learns of the rollback", 1,
          len(errors(node, "/db/execute?queue&wait", ["BEGIN", "INSERT INTO t VALUES(4)", "SELECT nothing; COMMIT"])))


@cases.case(27, "sibling: a statement that fails on the type of a later row keeps no row", quick=True)
def half_statement(check, field):
    node = started(field)
    node.execute("CREATE TABLE s(a INT) STRICT; CREATE TABLE t(id INTEGER PRIMARY KEY); CREATE TABLE u(a)")
    failing = ["INSERT INTO s VALUES(1), ('x')", "INSERT OR IGNORE INTO t VALUES(1), ('x')",
               "INSERT INTO u SELECT value FROM (VALUES('[1]'), ('[')), json_each(column1)"]
    check("errors", 30, len(errors(node, "/db/execute", failing * 10 + ["INSERT INTO s VALUES(5)"])))
    for sql in failing:
        errors(node, "/db/execute", [sql])
    for when in ("at once", "after the log was applied in one batch"):
        check(f"rows {when}", [[5]], node.rows("SELECT * FROM s UNION ALL SELECT * FROM t UNION ALL SELECT * FROM u", "linearizable"))
        restart(node, [], snapshot=False)


FAMILY = "CREATE TABLE parent(id INTEGER PRIMARY KEY); CREATE TABLE child(id REFERENCES parent ON DELETE CASCADE)"
VIOLATION = ["FOREIGN KEY constraint failed"]


def restart(node, flags, snapshot):
    node.terminate() if snapshot else node.kill()
    node.flags = flags
    node.start().wait_ready()


def insert_orphan(node, value):
    return errors(node, "/db/execute", [f"INSERT INTO child VALUES({value})"])


@cases.case(28, "-fk holds for new writes, never for old ones", quick=True)
def flag_after_restart(check, field):
    for name, snapshot in (("log", False), ("snapshot", True)):
        node = started(field, name)
        node.execute(FAMILY)
        insert_orphan(node, 1)
        restart(node, ["-fk"], snapshot)
        check(f"{name}: the old row", [[1]], node.rows("SELECT id FROM child", "linearizable"))
        check(f"{name}: the setting", [[1]], node.rows("PRAGMA foreign_keys"))
        check(f"{name}: a new orphan", VIOLATION, insert_orphan(node, 2))
        node.execute("INSERT INTO parent VALUES(3); INSERT INTO child VALUES(3); DELETE FROM parent")
        restart(node, [], snapshot)
        check(f"{name}: without the flag, the old DELETE still cascades", [[1]], node.rows("SELECT id FROM child", "linearizable"))
        check(f"{name}: without the flag, a new orphan", [], insert_orphan(node, 4))


@cases.case(28, "a restart with -fk ends a client's PRAGMA foreign_keys=OFF; a change of leader does not", quick=True)
def flag_after_pragma(check, field):
    nodes = field.three(flags=["-fk"])
    for node in nodes:
        node.wait_ready()
    nodes[0].execute(FAMILY)
    nodes[0].execute("PRAGMA foreign_keys=OFF")
    first = wait_leader(nodes)
    first.terminate()
    others = [node for node in nodes if node is not first]
    check("an orphan on the next leader", [], insert_orphan(wait_leader(others), 1))
    for node in others:
        node.terminate()
    for node in nodes:
        node.start()
    for node in nodes:
        node.wait_ready()
    check("an orphan after the restart", VIOLATION, insert_orphan(wait_leader(nodes), 2))
    for node in nodes:
        check(f"rows of node {node.name}", [[1]], node.rows("SELECT id FROM child", "linearizable"))
        check(f"setting of node {node.name}", [[1]], node.rows("PRAGMA foreign_keys", "linearizable"))


@cases.case(28, "sibling: PRAGMA foreign_keys=OFF on a leader whose log was truncated after its start")
def flag_after_truncation(check, field):
    nodes = field.three(flags=["-fk"])
    for node in nodes:
        node.wait_ready()
    first = wait_leader(nodes)
    first.execute(FAMILY)
    first.execute("INSERT INTO parent DEFAULT VALUES")  # further ones are proposed at once
    others, clients = [node for node in nodes if node is not first], [Client(first.http, 5) for _ in range(40)]
    for client in clients:
        client.ask("GET", "/readyz")
    for node in others + [first]:
        node.process.send_signal(signal.SIGSTOP)
    for client in clients:  # only the leader appends these
        client.connection.request("POST", "/db/execute", '["INSERT INTO parent DEFAULT VALUES"]')
    first.process.send_signal(signal.SIGCONT)
    until(lambda: first.ask("GET", "/status").json()["store"]["raft"]["last_log_index"] > 30, first.tail)
    for node in nodes:
        node.kill()
    for node in others:
        node.start()
    wait_leader(others, 30).execute("INSERT INTO parent DEFAULT VALUES")
    first.start().wait_ready()
    wait_leader(others).ask("POST", "/leader?wait", {"id": first.name})
    until(lambda: wait_leader(nodes) is first, first.tail)
    first.execute("PRAGMA foreign_keys=OFF")
    check("the setting", [[0]], first.rows("PRAGMA foreign_keys"))
    check("an orphan", [], insert_orphan(first, 99))


@cases.case(28, "sibling: a member without -fk stores the rows of a leader with it", quick=True)
def flag_on_leader_only(check, field):
    leader = started(field, flags=["-fk"])
    follower = started(field, "2", ["-join", f"http://localhost:{leader.http}"])
    leader.execute(FAMILY)
    check("an orphan", VIOLATION, insert_orphan(follower, 1))
    check("rows of the follower", [], follower.rows("SELECT id FROM child", "linearizable"))


@cases.case(37, "ADD COLUMN with a CHECK or on a STRICT table; a table named pragma_log", quick=True)
def add_column(check, field):
    node = started(field)
    node.execute("CREATE TABLE t(a); CREATE TABLE s(a INT) STRICT; INSERT INTO t VALUES(1); CREATE TABLE pragma_log(x)")
    for sql in ("ALTER TABLE t ADD COLUMN qty INTEGER CHECK (qty >= 0)", "ALTER TABLE s ADD COLUMN b TEXT",
                "ALTER TABLE t ADD COLUMN g AS (a + 1) NOT NULL", "UPDATE pragma_log SET x=1 WHERE x"):
        check(sql, [], errors(node, "/db/execute", [sql]))
    check("a CHECK that an old row violates", ["CHECK constraint failed"],
          errors(node, "/db/execute", ["ALTER TABLE t ADD COLUMN c DEFAULT 0 CHECK (c > 0)"]))


@cases.case(37, "sibling: tables and views with the names of SQLite's virtual tables", quick=True)
def reserved_names(check, field):
    node = started(field)
    for name in ("dbstat", "tables_used", "pragma_page_count"):
        check(f"table {name}", [], errors(node, "/db/execute", [f"CREATE TABLE {name}(x CHECK (x))", f"UPDATE {name} SET x=x+1"]))
    check("view", [], errors(node, "/db/execute", ["CREATE VIEW pragma_v AS SELECT 1 x", "INSERT INTO dbstat SELECT x FROM pragma_v"]))
    for sql in ("INSERT INTO dbstat SELECT seq + 1 FROM pragma_database_list", "CREATE TABLE bytecode AS SELECT file FROM pragma_database_list",
                "INSERT INTO dbstat SELECT page_count FROM temp.pragma_page_count"):
        check(sql, [], errors(node, "/db/execute", [sql]))


@cases.case(38, "DROP TRIGGER IF EXISTS is a write, whatever the schema was", quick=True)
def drop_trigger(check, field):
    node = started(field)
    node.execute("CREATE TABLE t(x)")
    create, drop = "CREATE TRIGGER IF NOT EXISTS g AFTER INSERT ON t BEGIN SELECT 1; END", "DROP TRIGGER IF EXISTS g"
    for sql, count in ((drop, 0), (create, 1), (drop, 0), (create, 1), (create, 1), (drop, 0), (create, 1)):
        check(sql, [], errors(node, "/db/request", [sql]))
        check("triggers", [[count]], node.rows("SELECT count(*) FROM sqlite_schema WHERE name='g'"))


@cases.case(39, "integrity_check after a search and a change of an FTS5 table", quick=True)
def fts_integrity(check, field):
    node = started(field, flags=["-db-max-ro-conns", "1"])
    node.execute("CREATE VIRTUAL TABLE f USING fts5(a); INSERT INTO f VALUES('one')")
    for sql in ("PRAGMA integrity_check", "PRAGMA quick_check", "SELECT * FROM pragma_integrity_check") * 2:
        node.rows("SELECT * FROM f('one')")
        node.execute("INSERT INTO f VALUES('two')")
        check(sql, [["ok"]], node.rows(sql))
    stop = threading.Event()

    def write():
        while not stop.is_set():
            node.execute("INSERT INTO f VALUES('three')")

    writer = threading.Thread(target=write)
    writer.start()
    try:
        results = node.ask("POST", "/db/query", ["SELECT count(*) FROM f('one')", "PRAGMA integrity_check"] * 30, 60).json()["results"]
    finally:
        stop.set()
        writer.join()
    check("in one request, beside a writer", [], [r for r in results[1::2] if r.get("values") != [["ok"]]])


@cases.case(40, "a table rebuild beside a view with legacy_alter_table; median and percentile", quick=True)
def legacy_rebuild(check, field):
    node = started(field)
    node.execute("CREATE TABLE t(x); INSERT INTO t VALUES(1), (2), (9); CREATE VIEW v AS SELECT x FROM t")
    for sql in ("PRAGMA legacy_alter_table=ON", "CREATE TABLE new_t(x NOT NULL)", "INSERT INTO new_t SELECT x FROM t", "DROP TABLE t"):
        check(sql, [], errors(node, "/db/execute", [sql]))
    restart(node, [], snapshot=True)
    check("the rename, after a restart", [], errors(node, "/db/execute", ["ALTER TABLE new_t RENAME TO t", "PRAGMA legacy_alter_table=OFF"]))
    check("median and percentile", [[2, 9]], node.rows("SELECT median(x), percentile(x, 100) FROM v"))
