"""The ways to choose the mode of a transaction: the flag, the setting of a database, and SQL (docs/reference/transactions.md)."""
import re

from harness import program, wait_leader
from harness.terminal import Terminal
from integration.api.test_libsql_server import connect
from integration.databases.test_databases_shell import shell
from integration.sql.test_extensions import compiled

PATIENT = ["-tx-lock-idle=1m"]  # a transaction that wrongly keeps the writer makes the next write time out


def begin(node, mode, sql, prefix=""):
    """Returns the path of a transaction that has executed sql."""
    path = f"{prefix}/db/transaction/" + node.request("POST", f"{prefix}/db/transaction?mode={mode}").json()["transaction"]
    node.request("POST", path, [sql], 30).result()
    return path


def commit(node, path):
    return node.request("POST", path + "/commit", timeout_s=30).status


def listed(node, prefix=""):
    return [each["mode"] for each in node.request("GET", f"{prefix}/db/running").json()["transactions"]]


def test_the_setting_overrides_the_flag(cluster):
    node, a = cluster.start(flags=["-tx-concurrent"]), "/databases/a"
    assert node.request("PUT", a).status == 201
    for value, is_on in (None, True), (False, False), ("auto", True):
        if value is not None:
            assert node.request("PATCH", a, {"settings": {"concurrent_transactions": value}}).status == 200
        assert node.request("GET", a).json()["settings"]["concurrent_transactions"] is is_on
        for mode, sql, follows in (("write", "DROP TABLE IF EXISTS t", True), ("deferred", "DROP TABLE IF EXISTS t", True),
                                   ("deferred", "SELECT 1", False), ("exclusive", "SELECT 1", False), ("read", "SELECT 1", False)):
            path = begin(node, mode, sql, a)
            assert listed(node, a) == ["concurrent" if is_on and follows else mode]
            assert commit(node, path) == 200


def test_the_setting_applies_to_clients_of_a_follower_and_is_measured(cluster):
    nodes = cluster.three(PATIENT)
    leader = wait_leader(nodes)
    node = next(each for each in nodes if each is not leader)
    node.execute("CREATE TABLE t(v)")
    node.execute("PRAGMA rqlite_settings='concurrent_transactions=on'")
    paths = [begin(node, "write", "SELECT count(*) FROM t"), *(begin(node, mode, f"INSERT INTO t VALUES('{mode}')") for mode in ("write", "deferred"))]
    node.execute("PRAGMA rqlite_settings='concurrent_transactions=off'")  # open transactions stay concurrent
    assert [commit(node, path) for path in paths[:0:-1]] == [200, 200]
    assert node.request("POST", paths[0], ["DELETE FROM t"]).status == 409
    assert node.rows("SELECT rowid, v FROM t", "linearizable") == [[1, "write"], [2, "deferred"]]
    metrics = {name: float(value) for name, value in re.findall(r"(?m)^rqlited_transaction_(\w+)_total (.*)", leader.request("GET", "/metrics").text)}
    assert metrics.pop("replay_seconds") > 0
    assert metrics == {"suspensions": 2, "replays": 3, "conflicts": 1, "waits": 0}


def test_within_one_request_each_begin_is_a_plain_one(cluster):
    node = cluster.start()
    node.execute("CREATE TABLE t(v)")
    for endpoint in "execute", "request":
        for texts in (["BEGIN CONCURRENT; INSERT INTO t VALUES(1); COMMIT"], ["begin concurrent transaction", "DELETE FROM t", "ROLLBACK"],
                      ["BEGIN EXCLUSIVE", "INSERT INTO t VALUES(1)", "COMMIT"]):
            assert "error" not in node.request("POST", f"/db/{endpoint}", texts).text
    assert "syntax error" in node.request("POST", "/db/execute", ["BEGIN CONCURRENT DELETE FROM t"]).text
    assert node.rows("SELECT count(*) FROM t") == [[4]]


def test_each_request_of_libsql_accepts_the_modes(cluster):
    node, baton = cluster.start(), None
    node.execute("CREATE TABLE t(v)")
    socket, insert = connect(cluster, node), "INSERT INTO t VALUES(1)"

    def over_http(kind, **members):
        nonlocal baton
        body = node.request("POST", "/v3/pipeline", {"baton": baton, "requests": [{"type": kind, **members}]}).json()
        baton = body["baton"]
        return body["results"][0]["response"]

    for call in over_http, lambda kind, **members: socket.call(kind, stream_id=1, **members):
        for mode in "concurrent", "exclusive":
            sql = f"BEGIN {mode}"
            assert call("describe", sql=sql)["result"]["cols"] == []
            steps = [{"stmt": {"sql": text}, "condition": {"type": "ok", "step": i - 1} if i else None} for i, text in enumerate([sql, insert, "COMMIT"])]
            steps.append({"stmt": {"sql": "ROLLBACK"}, "condition": {"type": "not", "cond": {"type": "ok", "step": 2}}})
            assert not any(call("batch", batch={"steps": steps})["result"]["step_errors"])
            for kind, members in ("execute", {"stmt": {"sql": sql}}), ("sequence", {"sql": f"{sql}; {insert}"}), ("batch", {"batch": {"steps": steps[:2]}}):
                call(kind, **members)
                assert listed(node) == [mode]
                call("sequence", sql=f"{insert}; COMMIT")
    assert node.rows("SELECT count(*) FROM t") == [[24]]


def test_the_shell_passes_the_mode_on(cluster):
    node = cluster.start()
    shell(node, "BEGIN CONCURRENT; CREATE TABLE t(v); COMMIT", "SELECT * FROM t")
    t = Terminal([program("rqlite"), "-p", str(node.http), "--no-history"], {"HOME": cluster.root})
    t.shows(">")
    for word, mode in ("CONCURRENT", "concurrent"), ("EXCLUSIVE", "exclusive"), ("IMMEDIATE", "write"), ("", "deferred"):
        t.type(f"BEGIN {word}\r").shows("*>")
        assert listed(node) == [mode]
        t.type("COMMIT\r").shows(f"{node.http}>")
    assert t.type(".quit\r").end() == 0


def test_a_volatile_function_of_an_extension_is_never_replayed(cluster):
    node = cluster.start(flags=["-tx-lock-idle=30ms", "-extensions-path", compiled(cluster, "rot.so", 13, "sqlite3_extension_init")])
    node.execute("CREATE TABLE other(v); CREATE TABLE t(v DEFAULT (token())); CREATE VIEW w AS SELECT token(); CREATE TABLE c(v CHECK(token()));"
                 "CREATE TABLE u(v); CREATE VIRTUAL TABLE f USING fts5(v)")

    def survives_another_write(sql):
        path = begin(node, "concurrent", sql)
        node.execute("INSERT INTO other VALUES(1)")
        return commit(node, path) == 200

    for sql in "INSERT INTO u VALUES(1)", "; INSERT INTO t VALUES(rot13('token(0)') || random())", "SELECT bm25(f) FROM f('a')", "CREATE TABLE x(v)":
        assert survives_another_write(sql), sql
    node.execute("CREATE TRIGGER g AFTER INSERT ON u BEGIN SELECT token(); END")
    for sql in 2 * ["INSERT INTO u VALUES(1)", "INSERT INTO t VALUES(TOKEN())", "INSERT INTO t DEFAULT VALUES", "INSERT INTO t SELECT * FROM w",
                    "INSERT INTO c VALUES(1)", "CREATE TABLE y AS SELECT token()"]:
        assert not survives_another_write(sql), sql
    assert commit(node, begin(node, "concurrent", "INSERT INTO t DEFAULT VALUES")) == 200
