"""Cases 48, 49 and 53 to 57: transactions over several requests follow the rules of SQLite, a libSQL stream is one connection,
and any node accepts any ID or baton."""
import concurrent.futures
import itertools

from cases import case
from nodes import until
from ownership import containing
from statements import errors
from write_path import series, three

SLOW = f"SELECT count(*) FROM {series(10**10)}"


class Transaction:
    """/db/transaction. Each request goes to the next of the nodes."""

    def __init__(self, *nodes, mode="write"):
        self.nodes = itertools.cycle(nodes)
        self.path = "/db/transaction/" + next(self.nodes).ask("POST", f"/db/transaction?mode={mode}").json()["transaction"]

    def post(self, suffix, *statements):
        return next(self.nodes).ask("POST", self.path + suffix, list(statements), 60)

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
        answer = next(self.nodes).ask("POST", "/v3/pipeline", {"baton": self.baton, "requests": [request]}, 60).json()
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
    until(lambda: leader.ask("GET", "/status").json()["store"]["writers_waiting"] > 0, lambda: "a write waits")


# ---- /db/transaction -----------------------------------------------------------------------------------------------------------

@case(48, "a read beside a failing statement counts as a read of the transaction", quick=True)
def read_beside_failure(check, field):
    leader, follower, other = three(field, ["-tx-lock-idle", "1m"])
    leader.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, n); INSERT INTO t VALUES(1, 0)")
    failing = ["SELECT n FROM t", "INSERT INTO t VALUES(1, 0)"]
    with concurrent.futures.ThreadPoolExecutor() as clients:
        for mode in ("write", "deferred"):
            t = Transaction(follower, mode=mode)
            check(f"{mode}: the request", containing("UNIQUE"), t.run(*failing))
            write = clients.submit(other.execute, "UPDATE t SET n = n + 1")
            wait_for_waiter(leader)
            check(f"{mode}: the transaction overwrites the row", ([], "committed"), (t.run("UPDATE t SET n = 10"), t.commit()))
            write.result()
            check(f"{mode}: the other write follows it", [[11]], stored(leader, "SELECT n FROM t"))
    for name, reads in (("a read beside a failing read", ["SELECT n FROM t", "SELECT x FROM t"]),
                        ("a read that fails because of the row", ["SELECT json(iif(n = 11, '{', 1)) FROM t"])):
        leader.execute("UPDATE t SET n = 11")
        t = Transaction(follower, mode="deferred")
        check(f"sibling: {name}", lambda found: isinstance(found, str), t.run(*reads))
        other.execute("UPDATE t SET n = 12")
        check("the write", containing("conflict:"), t.run("UPDATE t SET n = 0"))
        check("the commit, and the row", (409, [[12]]), (t.commit(), stored(leader, "SELECT n FROM t")))


@case(49, "RAISE(ROLLBACK) and OR ROLLBACK end the transaction", quick=True)
def statement_rolls_back(check, field):
    leader, follower, _ = three(field)
    leader.execute("CREATE TABLE t(v UNIQUE); CREATE TRIGGER no BEFORE INSERT ON t WHEN new.v < 0 BEGIN SELECT RAISE(ROLLBACK, 'negative'); END")
    for node, sql in itertools.product((leader, follower), ("INSERT INTO t VALUES(-1)", "INSERT OR ROLLBACK INTO t VALUES(1)")):
        t = Transaction(node)
        t.run("INSERT INTO t VALUES(1)")
        check(f"node {node.name}: {sql}", lambda text: "negative" in text or "UNIQUE" in text, t.run(sql, "INSERT INTO t VALUES(2)"))
        check("a further statement, and the commit", (409, 409), (t.post("", "INSERT INTO t VALUES(3)").status, t.commit()))
        s = Stream(node)
        check("sibling: a libSQL stream", "SQLITE_CONSTRAINT", s.run("BEGIN", "INSERT INTO t VALUES(1)", sql))
        check("it is in autocommit mode", (True, "SQLITE_ERROR"), (s.autocommit(), s.run("COMMIT")))
    check("rows", [], stored(leader, "SELECT * FROM t"))
    t = Transaction(follower)
    check("sibling: OR FAIL keeps earlier rows", containing("UNIQUE"), t.run("INSERT OR FAIL INTO t VALUES(1), (2), (1), (3)"))
    check("rows", ("committed", [[1], [2]]), (t.commit(), stored(leader, "SELECT * FROM t")))


@case(49, "a slow statement of a transaction does not make other writes fail", quick=True)
def slow_statement(check, field):
    leader, follower, other = three(field, ["-tx-lock-timeout", "1s"])
    leader.execute("CREATE TABLE t(v)")
    with concurrent.futures.ThreadPoolExecutor() as clients:
        t = Transaction(leader, mode="deferred")
        slow = clients.submit(t.post, "?db_timeout=1s", SLOW)
        check("a write beside a slow read of a snapshot", [], errors(other, "/db/execute", ["INSERT INTO t VALUES(1)"]))
        check("the read", containing("timeout"), slow.result().body.decode())
        t = Transaction(follower)
        t.run("INSERT INTO t VALUES(2)")
        slow = clients.submit(t.post, "", SLOW)
        check("a write behind a slow holder of the writer", [], errors(other, "/db/execute", ["INSERT INTO t VALUES(3)"]))
        check("the holder, and its commit", (409, 409), (slow.result().status, t.commit()))
    t = Transaction(follower)
    t.run("INSERT INTO t VALUES(4)")
    check("db_timeout of a statement", containing("timeout"), t.post("?db_timeout=100ms", SLOW).body.decode())
    t.post("/rollback")
    t = Transaction(follower)
    t.run("INSERT INTO t VALUES(5)")
    t.run(f"SELECT count(*) FROM {series(10**6)}")
    check("COMMIT does not execute the statements again", {"results": []}, t.post("/commit?db_timeout=10s").json())
    check("rows", [[1], [3], [5]], stored(leader, "SELECT v FROM t"))


# ---- libSQL streams ------------------------------------------------------------------------------------------------------------

@case(53, "last_insert_rowid() and changes() belong to the stream", quick=True)
def counters_of_a_stream(check, field):
    members = three(field)
    members[0].execute("CREATE TABLE orders(id INTEGER PRIMARY KEY, who); CREATE TABLE lines(of_order, who)")
    for node in members[:2]:
        a, b = Stream(node), Stream(node)
        order = a.run("INSERT INTO orders(who) VALUES('a') RETURNING id")[0][0]
        b.run("INSERT INTO orders(who) VALUES('b'), ('b')")
        members[2].execute("INSERT INTO orders(who) VALUES('c')")
        counters = "SELECT last_insert_rowid(), changes(), total_changes()"
        check(f"node {node.name}: A, B and a new stream", [[[order, 1, 1]], [[order + 2, 2, 2]], [[0, 0, 0]]],
              [s.run(counters) for s in (a, b, Stream(node))])
        check("the field in the response to a read", str(order),
              a.send({"type": "execute", "stmt": {"sql": "SELECT 1"}})["result"]["last_insert_rowid"])
        check("A's line", [[order]], a.run("INSERT INTO lines VALUES(last_insert_rowid(), 'a') RETURNING of_order"))
        check("sibling: in a transaction that reads first", [[order + 2]],
              b.run("BEGIN", counters, "INSERT INTO lines VALUES(last_insert_rowid(), 'b') RETURNING of_order"))
        check("sibling: after its commit", [[1, 3]], b.run("COMMIT", "SELECT changes(), total_changes()"))


@case(54, "PRAGMA foreign_keys belongs to the stream", quick=True)
def settings_of_a_stream(check, field):
    members = three(field, ["-fk"])
    members[0].execute("CREATE TABLE p(id INTEGER PRIMARY KEY); CREATE TABLE c(p REFERENCES p ON DELETE CASCADE)")
    members[0].execute("INSERT INTO p VALUES(1); INSERT INTO c VALUES(1)")
    rebuild = ["CREATE TABLE q(id INTEGER PRIMARY KEY)", "INSERT INTO q SELECT * FROM p", "DROP TABLE p", "ALTER TABLE q RENAME TO p"]
    orphan = "INSERT INTO c VALUES(9)"
    for node, statements in itertools.product(members[:2], (rebuild, ["BEGIN", *rebuild, "COMMIT"])):
        a, b = Stream(node), Stream(node)
        a.run("PRAGMA foreign_keys=OFF")
        b.run("PRAGMA foreign_keys=ON")
        check(f"node {node.name}: the settings of A and B", [[[0]], [[1]]], [s.run("PRAGMA foreign_keys") for s in (a, b)])
        check(f"A rebuilds the parent table with {statements[0]}", ([], [[1]]), (a.run(*statements), stored(node, "SELECT * FROM c")))
        check("an orphan of other streams", ["SQLITE_CONSTRAINT"] * 2, [s.run(orphan) for s in (b, Stream(node))])
        a.send({"type": "close"})
        check("an orphan after A has ended", ["FOREIGN KEY constraint failed"], errors(node, "/db/execute", [orphan]))
    a = Stream(members[1])
    members[0].execute("CREATE TABLE positive(n CHECK(n > 0))")
    check("sibling: ignore_check_constraints", ([], "SQLITE_CONSTRAINT"),
          (a.run("PRAGMA ignore_check_constraints=ON", "INSERT INTO positive VALUES(0)"),
           Stream(members[1]).run("INSERT INTO positive VALUES(0)")))


@case(55, "BEGIN IMMEDIATE gets no conflict, and BEGIN reads one snapshot", quick=True)
def modes(check, field):
    leader, follower, other = three(field, ["-tx-lock-idle", "1m"])
    leader.execute("CREATE TABLE t(k TEXT PRIMARY KEY); CREATE TABLE u(v)")
    count = "SELECT count(*) FROM t"
    for node in (leader, follower):
        leader.execute("DELETE FROM t")
        s = Stream(node)
        s.run("BEGIN IMMEDIATE", "INSERT INTO t VALUES('a')")
        with concurrent.futures.ThreadPoolExecutor() as clients:
            write = clients.submit(other.execute, "INSERT INTO t VALUES('b')")
            wait_for_waiter(leader)
            check(f"node {node.name}: COMMIT", [], s.run("COMMIT"))
            write.result()
        check("BEGIN and a read", [[2]], s.run("BEGIN", count))
        other.execute("INSERT INTO t VALUES('c')")
        check("the next read, and COMMIT", ([[2]], []), (s.run(count), s.run("COMMIT")))
        s.run("BEGIN", count, "SELECT random(), datetime('now', 'subsec')")
        other.execute("INSERT INTO u VALUES(1)")
        check("sibling: a write after a change of other rows", [], s.run("INSERT INTO t VALUES('d')", "COMMIT"))
        s.run("BEGIN", count)
        other.execute("INSERT INTO t VALUES('e')")
        check("sibling: a write after a change of what was read", ["SQLITE_BUSY"] * 3,
              [s.run(sql) for sql in ("DELETE FROM t", "DELETE FROM t", "COMMIT")])
        check("after ROLLBACK", [[5]], s.run("ROLLBACK", count))
        s.run("BEGIN TRANSACTION READONLY", count)
        check("sibling: writes in mode read", ["SQLITE_READONLY"] * 2,
              [s.run(sql) for sql in ("DELETE FROM t", "WITH a AS (SELECT 1) DELETE FROM t")])
        check("it continues", [[5]], s.run(count, "COMMIT", count))


@case(56, "SAVEPOINT and a sequence begin a transaction; it continues after a failed COMMIT", quick=True)
def ways_to_begin(check, field):
    leader, follower, _ = three(field, ["-fk"])
    leader.execute("CREATE TABLE p(id INTEGER PRIMARY KEY); CREATE TABLE c(p REFERENCES p DEFERRABLE INITIALLY DEFERRED)")
    parents = "SELECT id FROM p"
    for node in (leader, follower):
        leader.execute("DELETE FROM c; DELETE FROM p")
        s = Stream(node)
        check(f"node {node.name}: savepoints", [], s.run("SAVEPOINT a", "SAVEPOINT b", parents, "ROLLBACK TO b", "INSERT INTO p VALUES(9)",
                                                        "ROLLBACK TO a", "INSERT INTO p VALUES(1)", "SAVEPOINT a", "RELEASE a"))
        check("nothing is committed yet", (False, []), (s.autocommit(), stored(leader, parents)))
        check("RELEASE commits", ([], True, [[1]]), (s.run("RELEASE a"), s.autocommit(), stored(leader, parents)))
        check("a sequence with BEGIN", ([], False), (s.sequence("BEGIN"), s.autocommit()))
        check("a sequence with ROLLBACK", ([], [[1]]), (s.sequence("DELETE FROM p; ROLLBACK"), stored(leader, parents)))
        for key, (begin, end) in enumerate((("BEGIN", "COMMIT"), ("SAVEPOINT a", "RELEASE a")), 2):
            check(f"{end} with a missing parent", "SQLITE_CONSTRAINT", s.run(begin, f"INSERT INTO c VALUES({key})", end))
            check("with the parent", ([], True), (s.run(f"INSERT INTO p VALUES({key})", end), s.autocommit()))
        t = Transaction(node)
        t.run("INSERT INTO c VALUES(4)")
        check("sibling: /db/transaction", containing("FOREIGN KEY"), t.commit())
        check("with the parent", ([], "committed"), (t.run("INSERT INTO p VALUES(4)"), t.commit()))
        check("rows", [[2], [3], [4]], stored(leader, "SELECT p FROM c"))


# ---- a load balancer -----------------------------------------------------------------------------------------------------------

@case(57, "each request of a transaction goes to another node", quick=True)
def round_robin(check, field):
    members = three(field)
    members[0].execute("CREATE TABLE t(n, large); INSERT INTO t VALUES(0, NULL)")
    increment, outcomes = "UPDATE t SET n = n + 1", []
    for i in range(20):
        nodes = members[i % 3:] + members[:i % 3]
        t = Transaction(*nodes, mode=("write", "deferred")[i % 2])
        outcomes.append((t.run("SELECT n FROM t"), t.run(increment), t.commit()) == ([[2 * i]], [], "committed"))
        outcomes.append(Stream(*nodes).run("BEGIN", "SELECT n FROM t", increment, "COMMIT", "SELECT n FROM t") == [[2 * i + 2]])
    check("successful transactions", 40, sum(outcomes))
    t, large = Transaction(members[1]), "x" * (12 << 20)
    t.nodes = itertools.repeat(members[2])
    check("sibling: a large request and response", True, t.run(["UPDATE t SET large = ? RETURNING large", large]) == [[large]])
    check("DELETE at a third node", (200, 404), (members[0].ask("DELETE", t.path).status, t.commit()))


@case(57, "sibling: the error is true if the node of an ID or baton is down or has restarted", quick=True)
def owner_is_gone(check, field):
    leader, owner, other = three(field)
    leader.execute("CREATE TABLE t(n)")
    t, s = Transaction(owner), Stream(owner)
    t.run("INSERT INTO t VALUES(1)")
    s.run("SELECT 1")
    t.nodes = s.nodes = itertools.repeat(other)
    owner.kill()
    until(lambda: t.post("", "SELECT 1").status == 503, other.tail)
    check("the ID", containing("cannot be reached"), t.post("/commit").body.decode())
    check("the baton", "NODE_UNREACHABLE", s.run("SELECT 1"))
    check("another write", [], errors(other, "/db/execute", ["INSERT INTO t VALUES(2)"]))
    owner.start().wait_ready()
    until(lambda: t.post("", "SELECT 1").status == 404, other.tail)
    check("the baton after the restart", "STREAM_EXPIRED", s.run("SELECT 1"))
    check("the texts", [True, True], ["restarted" in text for text in (t.post("/commit").body.decode(), s.error["message"])])
    check("rows", [[2]], stored(leader, "SELECT n FROM t"))
