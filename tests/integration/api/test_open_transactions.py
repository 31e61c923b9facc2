"""Transactions over several requests follow the rules of SQLite, a libSQL stream is one connection, and both work through any node."""
import concurrent.futures
import itertools

import pytest

from common import errors, leader_first, series
from harness import until

SLOW = f"SELECT count(*) FROM {series(10**10)}"


class Transaction:
    """/db/transaction. Each request goes to the next of the nodes."""

    def __init__(self, *nodes, mode="write"):
        self.nodes = itertools.cycle(nodes)
        self.path = "/db/transaction/" + next(self.nodes).request("POST", f"/db/transaction?mode={mode}").json()["transaction"]

    def post(self, suffix, *statements):
        return next(self.nodes).request("POST", self.path + suffix, list(statements), 60)

    def run(self, *statements):
        """The rows of the first statement, or the first error."""
        answer = self.post("", *statements).json()
        found = [each["error"] for each in (answer, *answer["results"]) if "error" in each]
        return found[0] if found else answer["results"][0].get("values", [])

    def commit(self):
        answer = self.post("/commit")
        return answer.json().get("error", "committed") if answer.status == 200 else answer.status


class Stream:
    """A libSQL stream. Each request goes to the next of the nodes."""

    def __init__(self, *nodes):
        self.nodes, self.baton, self.error = itertools.cycle(nodes), None, None

    def send(self, request):
        """The response, or the code of the error."""
        answer = next(self.nodes).request("POST", "/v3/pipeline", {"baton": self.baton, "requests": [request]}, 60).json()
        if "results" not in answer:
            self.error = answer
            return answer["code"]
        self.baton, result = answer["baton"], answer["results"][0]
        self.error = result.get("error")
        return self.error["code"] if self.error else result["response"]

    def run(self, *statements):
        """The rows of the last statement, or the code of the first error."""
        for sql in statements:
            response = self.send({"type": "execute", "stmt": {"sql": sql}})
            if self.error:
                return response
        return [[int(v["value"]) if v["type"] == "integer" else v.get("value") for v in row] for row in response["result"]["rows"]]

    def sequence(self, sql):
        response = self.send({"type": "sequence", "sql": sql})
        return response if self.error else []

    def autocommit(self):
        return self.send({"type": "get_autocommit"})["is_autocommit"]


def stored(node, sql):
    return node.rows(sql, "linearizable")


def wait_for_waiter(leader):
    until(lambda: leader.status()["store"]["writers_waiting"] > 0, lambda: "a write waits")


# ---- /db/transaction -----------------------------------------------------------------------------------------------------------

@pytest.mark.quick
def test_read_beside_a_failing_statement_counts_for_conflicts(cluster):
    leader, follower, other = leader_first(cluster, ["-tx-lock-idle", "1m"])
    leader.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, n); INSERT INTO t VALUES(1, 0)")
    failing = ["SELECT n FROM t", "INSERT INTO t VALUES(1, 0)"]
    with concurrent.futures.ThreadPoolExecutor() as clients:
        for mode in ("write", "deferred"):
            t = Transaction(follower, mode=mode)
            assert "UNIQUE" in t.run(*failing), f"{mode}: the request"
            write = clients.submit(other.execute, "UPDATE t SET n = n + 1")
            wait_for_waiter(leader)
            assert t.run("UPDATE t SET n = 10") == [], f"{mode}: the transaction overwrites the row"
            assert t.commit() == "committed", f"{mode}: the transaction overwrites the row"
            write.result()
            assert stored(leader, "SELECT n FROM t") == [[11]], f"{mode}: the other write follows it"
    # Each begins at another node, because a node starts no snapshot for some seconds after a conflict.
    for name, home, reads in (("a read beside a failing read", follower, ["SELECT n FROM t", "SELECT x FROM t"]),
                              ("a read that fails because of the row", other, ["SELECT json(iif(n = 11, '{', 1)) FROM t"])):
        leader.execute("UPDATE t SET n = 11")
        t = Transaction(home, mode="deferred")
        assert isinstance(t.run(*reads), str), f"{name}"
        other.execute("UPDATE t SET n = 12")
        assert "conflict:" in t.run("UPDATE t SET n = 0"), "the write"
        assert t.commit() == 409
        assert stored(leader, "SELECT n FROM t") == [[12]]


def test_raise_rollback_and_or_rollback_end_the_transaction(cluster):
    leader, follower, _ = leader_first(cluster)
    leader.execute("CREATE TABLE t(v UNIQUE); CREATE TRIGGER no BEFORE INSERT ON t WHEN new.v < 0 BEGIN SELECT RAISE(ROLLBACK, 'negative'); END")
    for node, sql in itertools.product((leader, follower), ("INSERT INTO t VALUES(-1)", "INSERT OR ROLLBACK INTO t VALUES(1)")):
        t = Transaction(node)
        t.run("INSERT INTO t VALUES(1)")
        text = t.run(sql, "INSERT INTO t VALUES(2)")
        assert "negative" in text or "UNIQUE" in text, f"node {node.name}: {sql}"
        assert t.post("", "INSERT INTO t VALUES(3)").status == 409
        assert t.commit() == 409
        s = Stream(node)
        assert s.run("BEGIN", "INSERT INTO t VALUES(1)", sql) == "SQLITE_CONSTRAINT", "a libSQL stream"
        assert s.autocommit() is True, "it is in autocommit mode"
        assert s.run("COMMIT") == "SQLITE_UNKNOWN", "it is in autocommit mode"
    assert stored(leader, "SELECT * FROM t") == [], "rows"
    t = Transaction(follower)
    assert "UNIQUE" in t.run("INSERT OR FAIL INTO t VALUES(1), (2), (1), (3)"), "OR FAIL keeps earlier rows"
    assert t.commit() == "committed", "rows"
    assert stored(leader, "SELECT * FROM t") == [[1], [2]], "rows"


def test_slow_statement_fails_no_other_write(cluster):
    leader, follower, other = leader_first(cluster, ["-tx-lock-timeout", "1s"])
    leader.execute("CREATE TABLE t(v)")
    with concurrent.futures.ThreadPoolExecutor() as clients:
        t = Transaction(leader, mode="deferred")
        slow = clients.submit(t.post, "?db_timeout=1s", SLOW)
        assert errors(other, "/db/execute", ["INSERT INTO t VALUES(1)"]) == [], "a write beside a slow read of a snapshot"
        assert "timeout" in slow.result().body.decode(), "the read"
        t = Transaction(follower)
        t.run("INSERT INTO t VALUES(2)")
        slow = clients.submit(t.post, "", SLOW)
        assert errors(other, "/db/execute", ["INSERT INTO t VALUES(3)"]) == [], "a write behind a slow holder of the writer"
        assert slow.result().status == 409
        assert t.commit() == 409
    t = Transaction(follower)
    t.run("INSERT INTO t VALUES(4)")
    assert "timeout" in t.post("?db_timeout=100ms", SLOW).body.decode(), "db_timeout of a statement"
    t.post("/rollback")
    t = Transaction(follower)
    t.run("INSERT INTO t VALUES(5)")
    t.run(f"SELECT count(*) FROM {series(10**6)}")
    assert t.post("/commit?db_timeout=10s").json() == {"results": []}, "COMMIT does not execute the statements again"
    assert stored(leader, "SELECT v FROM t") == [[1], [3], [5]], "rows"


# ---- libSQL streams ------------------------------------------------------------------------------------------------------------

def test_last_insert_rowid_and_changes_belong_to_the_stream(cluster):
    members = leader_first(cluster)
    members[0].execute("CREATE TABLE orders(id INTEGER PRIMARY KEY, who); CREATE TABLE lines(of_order, who)")
    for node in members[:2]:
        a, b = Stream(node), Stream(node)
        order = a.run("INSERT INTO orders(who) VALUES('a') RETURNING id")[0][0]
        b.run("INSERT INTO orders(who) VALUES('b'), ('b')")
        members[2].execute("INSERT INTO orders(who) VALUES('c')")
        counters = "SELECT last_insert_rowid(), changes(), total_changes()"
        assert [s.run(counters) for s in (a, b, Stream(node))] == [[[order, 1, 1]], [[order + 2, 2, 2]], [[0, 0, 0]]], \
            f"node {node.name}: A, B and a new stream"
        assert a.send({"type": "execute", "stmt": {"sql": "SELECT 1"}})["result"]["last_insert_rowid"] is None, "as sqld responds to a read"
        assert a.run("INSERT INTO lines VALUES(last_insert_rowid(), 'a') RETURNING of_order") == [[order]], "A's line"
        assert b.run("BEGIN", counters, "INSERT INTO lines VALUES(last_insert_rowid(), 'b') RETURNING of_order") == [[order + 2]], \
            "in a transaction that reads first"
        assert b.run("COMMIT", "SELECT changes(), total_changes()") == [[1, 3]], "after its commit"


def test_settings_belong_to_the_stream(cluster):
    members = leader_first(cluster, ["-fk"])
    members[0].execute("CREATE TABLE p(id INTEGER PRIMARY KEY); CREATE TABLE c(p REFERENCES p ON DELETE CASCADE)")
    members[0].execute("INSERT INTO p VALUES(1); INSERT INTO c VALUES(1)")
    rebuild = ["CREATE TABLE q(id INTEGER PRIMARY KEY)", "INSERT INTO q SELECT * FROM p", "DROP TABLE p", "ALTER TABLE q RENAME TO p"]
    orphan = "INSERT INTO c VALUES(9)"
    for node, statements in itertools.product(members[:2], (rebuild, ["BEGIN", *rebuild, "COMMIT"])):
        a, b = Stream(node), Stream(node)
        a.run("PRAGMA foreign_keys=OFF")
        b.run("PRAGMA foreign_keys=ON")
        assert [s.run("PRAGMA foreign_keys") for s in (a, b)] == [[[0]], [[1]]], f"node {node.name}: the settings of A and B"
        assert a.run(*statements) == [], f"A rebuilds the parent table with {statements[0]}"
        assert stored(node, "SELECT * FROM c") == [[1]], f"A rebuilds the parent table with {statements[0]}"
        assert [s.run(orphan) for s in (b, Stream(node))] == ["SQLITE_CONSTRAINT"] * 2, "an orphan of other streams"
        a.send({"type": "close"})
        assert errors(node, "/db/execute", [orphan]) == ["FOREIGN KEY constraint failed"], "an orphan after A has ended"
    a = Stream(members[1])
    members[0].execute("CREATE TABLE positive(n CHECK(n > 0))")
    assert a.run("PRAGMA ignore_check_constraints=ON", "INSERT INTO positive VALUES(0)") == [], "ignore_check_constraints"
    assert Stream(members[1]).run("INSERT INTO positive VALUES(0)") == "SQLITE_CONSTRAINT", "ignore_check_constraints"


@pytest.mark.quick
def test_begin_immediate_gets_no_conflict_and_begin_reads_one_snapshot(cluster):
    leader, follower, other = leader_first(cluster, ["-tx-lock-idle", "1m"])
    leader.execute("CREATE TABLE t(k TEXT PRIMARY KEY); CREATE TABLE u(v)")
    count = "SELECT count(*) FROM t"
    for node in (leader, follower):
        leader.execute("DELETE FROM t")
        s = Stream(node)
        s.run("BEGIN IMMEDIATE", "INSERT INTO t VALUES('a')")
        with concurrent.futures.ThreadPoolExecutor() as clients:
            write = clients.submit(other.execute, "INSERT INTO t VALUES('b')")
            wait_for_waiter(leader)
            assert s.run("COMMIT") == [], f"node {node.name}: COMMIT"
            write.result()
        assert s.run("BEGIN", count) == [[2]], "BEGIN and a read"
        other.execute("INSERT INTO t VALUES('c')")
        assert s.run(count) == [[2]]
        assert s.run("COMMIT") == []
        s.run("BEGIN", count, "SELECT random()")
        other.execute("INSERT INTO u VALUES(1)")
        assert s.run("INSERT INTO t VALUES('d')", "COMMIT") == [], "a write after a change of other rows"
        s.run("BEGIN", count)
        other.execute("INSERT INTO t VALUES('e')")
        assert [s.run(sql) for sql in ("DELETE FROM t", "DELETE FROM t", "COMMIT")] == ["SQLITE_BUSY"] * 3, "a write after a change of what was read"
        assert s.run("ROLLBACK", count) == [[5]], "after ROLLBACK"
        s.run("BEGIN TRANSACTION READONLY", count)
        assert [s.run(sql) for sql in ("DELETE FROM t", "WITH a AS (SELECT 1) DELETE FROM t")] == ["SQLITE_READONLY"] * 2, "writes in mode read"
        assert s.run(count, "COMMIT", count) == [[5]], "it continues"


def test_savepoint_and_sequence_begin_a_transaction_that_survives_a_failed_commit(cluster):
    leader, follower, _ = leader_first(cluster, ["-fk"])
    leader.execute("CREATE TABLE p(id INTEGER PRIMARY KEY); CREATE TABLE c(p REFERENCES p DEFERRABLE INITIALLY DEFERRED)")
    parents = "SELECT id FROM p"
    for node in (leader, follower):
        leader.execute("DELETE FROM c; DELETE FROM p")
        s = Stream(node)
        assert s.run("SAVEPOINT a", "SAVEPOINT b", parents, "ROLLBACK TO b", "INSERT INTO p VALUES(9)",
                     "ROLLBACK TO a", "INSERT INTO p VALUES(1)", "SAVEPOINT a", "RELEASE a") == [], \
            f"node {node.name}: savepoints"
        assert s.autocommit() is False, "nothing is committed yet"
        assert stored(leader, parents) == [], "nothing is committed yet"
        assert s.run("RELEASE a") == [], "RELEASE commits"
        assert s.autocommit() is True, "RELEASE commits"
        assert stored(leader, parents) == [[1]], "RELEASE commits"
        assert s.sequence("BEGIN") == [], "a sequence with BEGIN"
        assert s.autocommit() is False, "a sequence with BEGIN"
        assert s.sequence("DELETE FROM p; ROLLBACK") == [], "a sequence with ROLLBACK"
        assert stored(leader, parents) == [[1]], "a sequence with ROLLBACK"
        for key, (begin, end) in enumerate((("BEGIN", "COMMIT"), ("SAVEPOINT a", "RELEASE a")), 2):
            assert s.run(begin, f"INSERT INTO c VALUES({key})", end) == "SQLITE_CONSTRAINT", f"{end} with a missing parent"
            assert s.run(f"INSERT INTO p VALUES({key})", end) == [], "with the parent"
            assert s.autocommit() is True, "with the parent"
        t = Transaction(node)
        t.run("INSERT INTO c VALUES(4)")
        assert "FOREIGN KEY" in t.commit(), "/db/transaction"
        assert t.run("INSERT INTO p VALUES(4)") == [], "with the parent"
        assert t.commit() == "committed", "with the parent"
        assert stored(leader, "SELECT p FROM c") == [[2], [3], [4]], "rows"


# ---- a load balancer -----------------------------------------------------------------------------------------------------------

def test_each_request_may_go_to_another_node(cluster):
    members = leader_first(cluster)
    members[0].execute("CREATE TABLE t(n, large); INSERT INTO t VALUES(0, NULL)")
    increment, outcomes = "UPDATE t SET n = n + 1", []
    for i in range(20):
        nodes = members[i % 3:] + members[:i % 3]
        t = Transaction(*nodes, mode=("write", "deferred")[i % 2])
        outcomes.append((t.run("SELECT n FROM t"), t.run(increment), t.commit()) == ([[2 * i]], [], "committed"))
        outcomes.append(Stream(*nodes).run("BEGIN", "SELECT n FROM t", increment, "COMMIT", "SELECT n FROM t") == [[2 * i + 2]])
    assert sum(outcomes) == 40, "successful transactions"
    t, large = Transaction(members[1]), "x" * (12 << 20)
    t.nodes = itertools.repeat(members[2])
    assert t.run(["UPDATE t SET large = ? RETURNING large", large]) == [[large]], "a large request and response"
    assert members[0].request("DELETE", t.path).status == 200, "DELETE at a third node"
    assert t.commit() == 404, "DELETE at a third node"


def test_error_tells_whether_the_owner_is_down_or_has_restarted(cluster):
    leader, owner, other = leader_first(cluster)
    leader.execute("CREATE TABLE t(n)")
    t, s = Transaction(owner), Stream(owner)
    t.run("INSERT INTO t VALUES(1)")
    s.run("BEGIN")
    t.nodes = s.nodes = itertools.repeat(other)
    owner.kill()
    until(lambda: t.post("", "SELECT 1").status == 503, other.tail)
    assert "cannot be reached" in t.post("/commit").body.decode(), "the ID"
    assert s.run("SELECT 1") == "NODE_UNREACHABLE", "the baton"
    assert errors(other, "/db/execute", ["INSERT INTO t VALUES(2)"]) == [], "another write"
    owner.start().wait_ready()
    until(lambda: t.post("", "SELECT 1").status == 404, other.tail)
    assert s.run("SELECT 1") == "STREAM_EXPIRED", "the baton after the restart"
    assert ["restarted" in text for text in (t.post("/commit").body.decode(), s.error["message"])] == [True, True], "the texts"
    assert stored(leader, "SELECT n FROM t") == [[2]], "rows"
