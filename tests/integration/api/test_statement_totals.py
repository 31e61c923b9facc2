"""/db/statements and `.statements` (reference/monitoring.md, "Statements"), the log of slow requests, and failed statements in the history."""
import concurrent.futures
import re
import time

import pytest

from harness import until, wait_leader
from integration.databases.test_databases_access import COUNT, ask, guarded
from integration.databases.test_databases_shell import shell

FILL = "CREATE TABLE big AS WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM c LIMIT 2000) SELECT i FROM c"


def by_text(response):
    return {each["sql"]: each for each in response.json()["statements"]}


class Database:
    def __init__(self, node, name):
        self.node, self.name = node, name
        assert node.request("PUT", f"/databases/{name}").status == 201
        self.post("/db/execute", ["CREATE TABLE t(id INTEGER PRIMARY KEY, v)", FILL])
        assert self.request("DELETE", "/db/statements").json() == {"unanswered": []}

    def request(self, method, path, body=None, **options):
        return self.node.request(method, f"/databases/{self.name}{path}", body, 60, **options)

    def post(self, path, body=None, **options):
        return self.request("POST", path, body, **options)

    def begin(self, mode, *statements):
        path = "/db/transaction/" + self.post(f"/db/transaction?mode={mode}").json()["transaction"]
        self.post(path, list(statements)).result()
        return path

    def totals(self, *keys):
        return {sql: [each[key] for key in keys] for sql, each in by_text(self.request("GET", "/db/statements?limit=512")).items()}


@pytest.fixture(scope="module")
def node(shared_cluster):
    return shared_cluster.start(flags=["-db-max-open=2"])


@pytest.fixture
def db(node, request):
    return Database(node, request.node.name)


def test_each_path_counts_once(db):
    db.post("/db/execute", ["INSERT INTO t(v) VALUES(1),(2)"])
    db.post("/db/execute?queue&wait", [["INSERT INTO t(v) VALUES(?)", 3]])
    db.post("/v1/execute", {"stmt": {"sql": "INSERT INTO t(v) VALUES('x')"}})
    for _ in range(2):
        db.post("/db/request", ["INSERT INTO t(v) VALUES(NULL)"], headers={"Idempotency-Key": "once"})
    read = 'SELECT "v" FROM t WHERE id=1'
    for path in ("query", "query", "query?transaction", "query?level=strong", "request"):
        db.post(f"/db/{path}", [read])
    db.post("/v1/execute", {"stmt": {"sql": read}})
    db.request("DELETE", db.begin("read", read))
    db.post("/db/query", [read, "SELECT i FROM big WHERE i=5"])  # the attempt as a short read fails
    db.post("/db/query", ["SELECT zeroblob(500) FROM big"])  # in parts
    db.post("/db/request", [read, "INSERT INTO t VALUES(100,0),('wrong type',0)"])  # the batch is executed twice
    assert db.totals("calls", "errors", "rows_returned", "rows_changed", "scan_steps") == {
        "INSERT INTO t(v) VALUES(?)": [4, 0, 0, 5, 0], 'SELECT "v" FROM t WHERE id=?': [9, 0, 9, 0, 0], "INSERT INTO t VALUES(?,?)": [1, 1, 0, 0, 0],
        "SELECT i FROM big WHERE i=?": [1, 0, 1, 0, 1999], "SELECT zeroblob(?) FROM big": [1, 0, 2000, 0, 1999]}


def test_replays_are_no_calls(db):
    for key, status in ((1, 200), (7, 409)):
        path = db.begin("concurrent", "SELECT v FROM t WHERE id=7", "DELETE FROM t WHERE id=9")
        db.post("/db/execute", [f"INSERT INTO t VALUES({key},0)"])
        assert db.post(path + "/commit").status == status
    assert db.totals("calls", "errors", "conflicts") == {
        "SELECT v FROM t WHERE id=?": [2, 0, 1], "DELETE FROM t WHERE id=?": [2, 0, 0], "INSERT INTO t VALUES(?,?)": [2, 0, 0], "COMMIT": [2, 1, 0]}


def test_no_values(db):
    for sql in ('SELECT "secret" FROM t WHERE "v"="secret" -- secret', 'UPDATE t SET "v"="secret"', "SELECT 'it's secret'", "SELECT secret",
                'CREATE VIEW w AS SELECT "secret"'):
        db.post("/db/request", [sql])
    assert db.totals("errors") == {'SELECT ? FROM t WHERE "v"=?': [0], 'UPDATE t SET "v"=?': [0], "CREATE VIEW w AS SELECT ?": [0],
                                   "-- statements that could not be prepared": [2]}


def test_lifetime_and_limit(db, node):
    db.post("/db/query", ["SELECT 1"])
    other, _ = Database(node, "other"), Database(node, "third")  # they close the first one
    other.post("/db/query", [f"SELECT 1 AS c{i}" for i in range(1500)])
    answer = other.request("GET", "/db/statements?limit=512").json()
    assert len(answer["statements"]) + answer["omitted_calls"] == 1500
    assert len(answer["statements"]) < 512
    assert db.totals("calls") == {"SELECT ?": [1]}
    for method in ("DELETE", "PUT"):
        db.request(method, "")
    assert db.totals() == {}
    assert db.name not in node.request("GET", "/db/statements?all&limit=512").text


def test_shell_shows_a_missing_index(db, node):
    for plan in ("SCAN big", "SEARCH big"):
        db.post("/db/query", ["SELECT i FROM big WHERE i IN (5, 6)"])
        shown = shell(node, f".use {db.name}", ".statements --order scan_steps --limit 2")  # CREATE INDEX scans too
        assert "SELECT i FROM big WHERE i IN (?)\n  calls" in shown
        assert plan in shown
        assert ("lacks an index" in shown) == (plan == "SCAN big")
        db.post("/db/execute", ["CREATE INDEX by_i ON big(i)"])
    shell(node, ".statements --all --reset")
    assert db.totals() == {}


def test_slow_statements_and_waits(cluster):
    node = cluster.start(flags=["-log-slow=100ms", "-tx-lock-idle=60s", "-tx-busy-timeout=1s"])
    db = Database(node, "a")
    db.post("/db/query?db_timeout=500ms", ["SELECT 1", "SELECT 2;" + COUNT.format(-1)])
    until(lambda: re.search(r"a read with 3 statements took \d+ ms; statement 3 took \d+ ms: WITH", node.log()), node.tail)
    holder = db.begin("exclusive", "UPDATE t SET v=1")
    assert "locked" in db.post("/db/execute", ["UPDATE t SET v=2"]).text
    db.request("DELETE", holder)
    holder = db.begin("exclusive", "SELECT 1")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        waiter = pool.submit(db.post, "/db/execute", ["DELETE FROM t"])
        until(lambda: waiter.done() or "DELETE" in db.request("GET", "/db/running").text, "the write waits")
        time.sleep(0.1)
        db.request("DELETE", holder)
    for sql in (r"UPDATE t \.\.\.", "DELETE FROM t"):
        until(lambda sql=sql: re.search(rf"after waiting \d{{3,}} ms for the writer: {sql}", node.log()), node.tail)
    calls, errors, waited = db.totals("calls", "errors", "wait_time")["UPDATE t SET v=?"]
    assert (calls, errors) == (2, 1)
    assert waited >= 1


def test_a_tenant_sees_only_its_own(cluster):
    node = guarded(cluster)
    for user, request in (("acme", "GET /db/statements?all"), ("acme", "DELETE /db/statements?all"), ("acme", "GET /databases/other/db/statements"),
                          ("plain", "GET /db/statements?all"), ("reports", "GET /db/statements"), ("ci", "GET /databases/test-1/db/statements?all")):
        assert ask(node, user, request).status == 401, (user, request)
    assert ask(node, "acme", "GET /db/statements?raw=0").status == 404
    assert [each["database"] for each in ask(node, "acme", "GET /db/statements").json()["statements"]] == ["acme"]
    ask(node, "acme", "DELETE /db/statements")
    assert {each["database"] for each in ask(node, "root", "GET /db/statements?all").json()["statements"]} == {"default", "other", "template"}


def test_any_node_answers_for_all(cluster):
    a, b, c = nodes = cluster.three(cluster.credentials("users.json", {"username": "root", "password": "secret", "perms": ["all"]},
                                                        {"username": "*", "perms": ["ready", "status", "join"]}))
    wait_leader(nodes)
    for each in nodes:
        until(lambda each=each: not ask(each, "root", "GET /db/statements").json()["unanswered"], "the members are connected")
    ask(a, "root", "POST /db/query?level=none&db_timeout=500ms", [COUNT.format(-1)])
    ask(b, "root", "POST /db/query?level=none", [COUNT.format(1)] * 300)
    for each in nodes:
        [row] = ask(each, "root", "GET /db/statements?timeout=20s").json()["statements"]
        assert (row["calls"], row["errors"]) == (301, 1)
        assert 0 < row["p99_time"] < row["max_time"] < row["total_time"]
    c.pause()
    assert c.name in [each["node"] for each in ask(a, "root", "GET /db/statements?timeout=200ms").json()["unanswered"]]
    c.resume()
    ask(a, "root", "DELETE /db/statements?timeout=20s")
    assert by_text(ask(b, "root", "GET /db/statements?local")) == {}


def test_reports_lack_no_index(db):
    db.post("/db/execute", ["CREATE VIEW w AS SELECT i FROM big WHERE i=5"])
    db.request("DELETE", "/db/statements")
    expected = {"SELECT count(*) FROM big WHERE i>=?": [False], "SELECT i FROM big WHERE i LIKE ?": [False],
                "SELECT v FROM big LEFT JOIN t ON id=i GROUP BY v": [False], "SELECT count(*) FROM big WHERE i=?": [True],
                "SELECT * FROM w": [True], "SELECT max(i) FROM big": [True], "SELECT i FROM big ORDER BY i LIMIT ?": [True]}
    db.post("/db/query", [sql.replace("?", "1") for sql in expected])
    assert db.totals("lacks_index") == expected
