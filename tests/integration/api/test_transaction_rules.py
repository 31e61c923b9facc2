"""Tests the rules of docs/reference/transactions.md at a follower: owners, repeated commits, the queue for the writer, and unusual SQL."""
import concurrent.futures
import http.client
import json
import socket
import time

import pytest

from harness import until, wait_equal, wait_leader

ANN, BOB, EVE = "ann:a", "0123456789abcdef", "fedcba9876543210"
USERS = [{"username": "ann", "password": "a", "perms": ["all"]},
         {"username": "bob", "token": BOB, "perms": ["query", "execute"]},
         {"username": "eve", "token": EVE, "perms": ["query", "execute"]},
         {"username": "*", "perms": ["ready", "status", "join", "query", "backup"]}]
LIMITS = ["-tx-max-open", "8", "-shutdown-timeout", "200ms", "-tx-lock-idle", "1m"]
NODES = []
ENDLESS = "WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i FROM c) SELECT count(*) FROM c"


def request(node, path, body=None, status=200, token=ANN, key=None, method="POST"):
    response = node.request(method, path, body, 30, headers={"Authorization": f"Bearer {token}", **({"Idempotency-Key": key} if key else {})})
    assert response.status == status, f"{path} {body!s:.200}: {response.text}"
    return response.text


def succeed(node, path, body=None, **more):
    text = request(node, path, body, **more)
    assert '"error"' not in text, f"{path} {body}: {text}"
    return text


def begin(node, *statements, mode="write", **more):
    path = "/db/transaction/" + json.loads(request(node, f"/db/transaction?mode={mode}", **more))["transaction"]
    for sql in statements:
        succeed(node, path, [sql], **more)
    return path


def pipeline(node, baton, *statements, **more):
    return request(node, "/v2/pipeline", {"baton": baton, "requests": [{"type": "execute", "stmt": {"sql": s}} for s in statements]}, **more)


def check_count(node, count, table="t"):
    found = node.rows(f"SELECT count(*) FROM {table}", "strong")
    assert found == [[count]], f"{table} has {found} rows, not {count}"


def others(node):
    return [n for n in NODES if n is not node]


def start_again(node):
    """Returns when the other nodes have dialled it again."""
    node.start().wait_ready()
    path = begin(node, mode="read")

    def relays(at):
        response = at.request("POST", path, ["SELECT 1"], 30, headers={"Authorization": f"Bearer {ANN}"})
        if response.status in (502, 503):  # its connection to the node is not established yet
            return False
        assert response.rows() == [[1]]
        return True

    until(lambda: all(relays(at) for at in others(node)), lambda: "the other nodes pass requests to the node")
    succeed(node, path + "/rollback")


def wait_waiting(count):
    leader = wait_leader(NODES)
    until(lambda: leader.status()["store"]["writers_waiting"] == count, lambda: f"{count} writes wait")


def starts_snapshots(node):
    """For some seconds after a conflict, it does not."""
    path = begin(node, "SELECT 1", mode="deferred")
    running = request(node, "/db/running", method="GET")
    succeed(node, path + "/rollback")
    return '"state":"reading"' in running


@pytest.fixture(scope="module")
def nodes(shared_cluster):
    NODES[:] = shared_cluster.three(["-fk", *shared_cluster.credentials("users.json", *USERS), *LIMITS])
    yield NODES
    wait_equal(NODES)


@pytest.fixture
def node(nodes):
    """A follower, and an empty table t."""
    follower = others(wait_leader(nodes))[0]
    succeed(follower, "/db/execute", ["DROP TABLE IF EXISTS t", "CREATE TABLE t(n)"])
    until(lambda: starts_snapshots(follower), "transactions no longer take turns")
    return follower


def test_tokens(node):
    succeed(node, "/db/execute", ["INSERT INTO t VALUES(1)"], token=BOB)  # the leader checks it too
    request(node, "/snapshot", status=401, token=BOB)
    for wrong in (BOB + "0", "bob:", "bob:" + BOB, "a"):
        request(node, "/db/execute", ["DELETE FROM t"], status=401, token=wrong)


def test_another_user(node):
    for owner, other, at in ((ANN, EVE, node), (BOB, EVE, others(node)[0])):
        path = begin(node, "INSERT INTO t VALUES(1)", token=owner)
        for action in ("", "/commit", "/rollback"):
            request(at, path + action, [] if action else ["SELECT * FROM t"], status=404, token=other)
        with concurrent.futures.ThreadPoolExecutor() as clients:  # the writer looks up the key
            stolen = clients.submit(request, at, path + "/commit", status=409, token=other, key="stolen")
            wait_waiting(1)
            succeed(at, path + "/commit", token=owner)
            stolen.result()
        baton = json.loads(pipeline(node, None, "BEGIN", token=owner))["baton"]
        pipeline(at, baton, "COMMIT", status=400, token=other)
        succeed(at, "/db/transaction/" + baton, method="DELETE", token=other)  # an operator
        assert "ended by an operator" in pipeline(at, baton, "COMMIT", token=owner)
    check_count(node, 2)


@pytest.mark.quick
def test_repeated_commit(node):
    succeed(node, "/db/execute", ["INSERT INTO t VALUES(0)"])
    path = begin(node, "UPDATE t SET n = n + 1")
    succeed(node, path + "/commit", key="one")
    for action in ("/commit", "", "/rollback"):
        request(node, path + action, [] if action else ["SELECT 1"], status=404)
    for at in NODES:
        succeed(at, path + "/commit", key="one")
    path = begin(node, "UPDATE t SET n = n + 1")
    request(node, path + "/commit", status=422, key="one")
    succeed(node, path + "/rollback")
    check_count(node, 1, "t WHERE n = 1")


def test_repeated_commit_without_its_node(node):
    committed = begin(node, "INSERT INTO t VALUES(1)")
    succeed(node, committed + "/commit", key="before")
    unsent = begin(node, "INSERT INTO t VALUES(2)")
    node.kill()
    for at in others(node):
        succeed(at, committed + "/commit", key="before")
        request(at, unsent + "/commit", status=409, key="after")
    start_again(node)
    succeed(node, committed + "/commit", key="before")
    request(node, unsent + "/commit", status=409, key="after")
    check_count(node, 1)


@pytest.mark.quick
def test_conflict(node):
    path = begin(node, "SELECT * FROM t", mode="deferred")
    succeed(node, "/db/execute", ["INSERT INTO t VALUES(0)"])
    assert "conflict:" in request(node, path, ["INSERT INTO t VALUES(1)"], status=409)
    assert "conflict:" in request(node, path + "/commit", status=409, key="conflict")
    request(node, path + "/commit", status=409, key="conflict")
    check_count(node, 1)


def test_reads_commit_without_conflict(node):
    for mode, key in (("deferred", None), ("read", "read")):
        path = begin(node, "SELECT * FROM t", mode=mode)
        succeed(node, "/db/execute", ["INSERT INTO t VALUES(0)"])
        succeed(node, path + "/commit", key=key)


def test_an_invalid_read_is_no_write(node):
    path = begin(node, mode="read")
    assert "no such column" in request(node, path, ["SELECT x FROM t"])
    assert "read-only transaction" in request(node, path, ["SELECT 1; DELETE FROM t"])
    succeed(node, path + "/commit")


def test_parameter_transaction(node):
    for mode in ("write", "deferred"):
        path = begin(node, "SELECT * FROM t", mode=mode)
        assert "no such column" in request(node, path + "?transaction", ["INSERT INTO t VALUES(1)", "SELECT x", "INSERT INTO t VALUES(1)"])
        assert "no such column" in request(node, path, ["INSERT INTO t VALUES(2)", "SELECT x", "INSERT INTO t VALUES(2)"])
        succeed(node, path + "/commit")
    assert node.rows("SELECT n FROM t", "strong") == [[2]] * 4, node.rows("SELECT n FROM t", "strong")


@pytest.mark.quick
def test_writers_wait_in_order(node):
    first = begin(node, "INSERT INTO t VALUES(0)")
    with concurrent.futures.ThreadPoolExecutor(3) as clients:
        waiting = []
        for number, at in enumerate(NODES, 1):
            waiting.append(clients.submit(lambda n=number, at=at: succeed(at, begin(at, f"INSERT INTO t VALUES({n})") + "/commit")))
            wait_waiting(number)
        succeed(node, first + "/commit")
        for each in waiting:
            each.result()
    assert node.rows("SELECT n FROM t", "strong") == [[0], [1], [2], [3]], node.rows("SELECT n FROM t", "strong")


def test_every_end_frees_the_writer(node):
    """With -tx-lock-idle of a minute, the write would otherwise exceed the time limit of request()."""
    for at in NODES:
        succeed(at, begin(node, "INSERT INTO t VALUES(1)") + "/rollback")
        succeed(at, begin(node, "INSERT INTO t VALUES(1)"), method="DELETE")
        baton = json.loads(pipeline(node, None, "BEGIN", "INSERT INTO t VALUES(1)"))["baton"]
        request(at, "/v2/pipeline", {"baton": baton, "requests": [{"type": "close"}]})
        holder, waiter = begin(node, "INSERT INTO t VALUES(1)"), begin(node)
        connection = http.client.HTTPConnection("127.0.0.1", at.http, timeout=30)
        connection.request("POST", waiter, '["INSERT INTO t VALUES(1)"]', {"Authorization": f"Bearer {ANN}"})
        wait_waiting(1)
        connection.close()
        wait_waiting(0)
        succeed(at, holder + "/rollback")
    begin(node, "INSERT INTO t VALUES(1)")
    node.terminate()
    succeed(others(node)[0], "/db/execute", ["INSERT INTO t VALUES(2)"])
    start_again(node)
    check_count(node, 1)


def test_schema_changes(node):
    path = begin(node, "CREATE TABLE a(n)", "INSERT INTO a VALUES(1)", "ALTER TABLE a RENAME TO b", "CREATE INDEX i ON b(n)",
                 "CREATE VIRTUAL TABLE f USING fts5(x)", "INSERT INTO f VALUES('y')", "SELECT * FROM f('y')", "ANALYZE")
    check_count(node, 0, "sqlite_schema WHERE name IN ('a', 'b', 'f')")
    for sql in ("VACUUM", "COMMIT", "SELECT 1; END", "ROLLBACK", "RELEASE nothing"):
        assert '"error"' in request(node, path, [sql])
    succeed(node, path + "/commit")
    check_count(node, 1, "b")
    path = begin(node, "SELECT * FROM b", mode="deferred")
    succeed(node, "/db/execute", ["DROP TABLE b", "DROP TABLE f"])
    request(node, path, ["INSERT INTO t VALUES(1)"], status=409)
    succeed(node, path + "/rollback")


def test_describe_accepts_changes_and_executes_nothing(node):
    texts = ["PRAGMA user_version=6", "VACUUM", "PRAGMA incremental_vacuum", "PRAGMA recursive_triggers=ON", "PRAGMA defer_foreign_keys=ON"]
    show = "SELECT user_version || recursive_triggers || defer_foreign_keys FROM pragma_user_version, pragma_recursive_triggers, " \
           "pragma_defer_foreign_keys"
    for first in ("SELECT 1", "BEGIN IMMEDIATE"):
        requests = [*({"type": "describe", "sql": sql} for sql in texts), {"type": "execute", "stmt": {"sql": show}}, {"type": "close"}]
        baton = json.loads(pipeline(node, None, first, "INSERT INTO t VALUES(NULL)"))["baton"]
        *described, shown, _ = json.loads(succeed(node, "/v2/pipeline", {"baton": baton, "requests": requests}))["results"]
        assert [d["response"]["result"]["is_readonly"] for d in described] == [False] * len(texts), described
        assert shown["response"]["result"]["rows"][0][0]["value"] == "000", first


def test_describe_sees_the_schema_of_the_transaction(node):
    baton = json.loads(pipeline(node, None, "BEGIN", "CREATE TABLE d(only_here)"))["baton"]
    requests = [{"type": "describe", "sql": "INSERT INTO d VALUES(1) RETURNING only_here"},
                {"type": "execute", "stmt": {"sql": "SELECT * FROM d"}}, {"type": "close"}]
    described, selected, _ = json.loads(succeed(node, "/v2/pipeline", {"baton": baton, "requests": requests}))["results"]
    assert described["response"]["result"]["cols"][0]["name"] == "only_here", described
    assert selected["response"]["result"]["rows"] == [], selected


def test_reserved_savepoints(node):
    """The node uses savepoints with these names around the statements of a client."""
    path = begin(node, "INSERT INTO t VALUES(1)")
    for sql in ("RELEASE rq_entry", 'ROLLBACK TO "RQ_entry"', "SAVEPOINT [rq_entry]"):
        assert "reserved" in request(node, path, [sql])
    succeed(node, path + "/commit")
    check_count(node, 1)


def test_qualified_columns(node):
    path = begin(node)
    assert '"t.n"' in request(node, path + "?qualify_columns", ["SELECT n FROM t"])
    succeed(node, path + "/commit")


def test_deferred_foreign_keys(node):
    for clause, first in (("", ["PRAGMA defer_foreign_keys=ON"]), ("DEFERRABLE INITIALLY DEFERRED", [])):
        succeed(node, "/db/execute", ["CREATE TABLE p(id INTEGER PRIMARY KEY)", f"CREATE TABLE c(p REFERENCES p {clause})"])
        succeed(node, begin(node, *first, "INSERT INTO c VALUES(1)", "INSERT INTO p VALUES(1)") + "/commit")
        path = begin(node, *first, "INSERT INTO c VALUES(2)")
        assert "FOREIGN KEY" in request(node, path + "/commit", key=f"deferred-{len(first)}")
        succeed(node, path, ["DELETE FROM c WHERE p = 2"])
        succeed(node, path + "/commit", key=f"deferred-{len(first)}")
        results = json.loads(pipeline(node, None, "BEGIN", *first, "INSERT INTO c VALUES(2)", "COMMIT", "ROLLBACK"))["results"]
        assert [r["type"] for r in results[-3:]] == ["ok", "error", "ok"], results
        check_count(node, 1, "c")
        succeed(node, "/db/execute", ["DROP TABLE c", "DROP TABLE p"])


def test_committed_is_not_open(node):
    for i in range(10):
        path = begin(node, "INSERT INTO t VALUES(1)")
        succeed(node, path + "/commit", key=f"many-{i}")
    other = begin(node)
    assert path[-40:] not in request(node, "/status", method="GET"), "/status lists a committed transaction"
    succeed(node, other + "/rollback")


def test_an_id_is_no_baton(node):
    path = begin(node)
    pipeline(node, path[-40:], "ROLLBACK", status=400)
    succeed(node, path + "/commit")


def test_clock_and_random_numbers(node):
    seen = []
    for mode in ("write", "deferred", "read") * 2:
        path = begin(node, mode=mode)
        now, number = json.loads(succeed(node, path, ["SELECT unixepoch(), random()"]))["results"][0]["values"][0]
        assert abs(now - time.time()) < 600, f"mode {mode}: the time is {now}"
        seen.append(number)
        if mode != "read":
            succeed(node, path, ["INSERT INTO t VALUES(1)"])
        succeed(node, path + "/commit")
    assert len(set(seen)) == len(seen), seen


def test_a_read_beyond_its_time_is_not_repeated(node):
    path = begin(node, mode="deferred")
    assert "timeout" in request(node, path + "?db_timeout=50ms", [ENDLESS])
    succeed(node, path, ["SELECT 1"])
    assert "mode write" in request(node, path, ["INSERT INTO t VALUES(1)"], status=409)
    succeed(node, path + "/rollback")


def test_parameter_transaction_after_a_savepoint(node):
    path = begin(node, "SAVEPOINT a", mode="deferred")
    succeed(node, path + "?transaction", ["INSERT INTO t VALUES(1)"])
    succeed(node, path + "/commit")


def test_nothing_is_ignored(node):
    request(node, "/db/transaction", ["INSERT INTO t VALUES(1)"], status=400)
    path = begin(node)
    request(node, path, ["INSERT INTO t VALUES(1)"], status=400, key="step")
    for action in ("", "/commit"):
        request(node, path + action + "?if_index=1", ["INSERT INTO t VALUES(1)"], status=400)
    succeed(node, path + "/commit")
    check_count(node, 0)
    assert "/db/execute" in request(node, "/db/query", ["PRAGMA foreign_keys=OFF"])
    succeed(node, "/db/query", ["PRAGMA foreign_keys=ON"])


def test_settings_and_typos_do_not_wait(node):
    path = begin(node, "INSERT INTO t VALUES(1)")
    answer = json.loads(pipeline(node, None, "PRAGMA foreign_keys=OFF", "PRAGMA recursive_triggers=ON", "selec 1"))
    assert [r["type"] for r in answer["results"]] == ["ok", "ok", "error"], answer
    show = "SELECT foreign_keys || recursive_triggers FROM pragma_foreign_keys, pragma_recursive_triggers"
    assert '"01"' in pipeline(node, answer["baton"], show)
    assert '"10"' in pipeline(node, None, show)
    succeed(node, path + "/commit")


def test_temporary_objects_of_a_stream(node):
    def sequence(sql):
        return request(node, "/v2/pipeline", {"requests": [{"type": "sequence", "sql": sql}]})

    rebuild = "CREATE TEMP TABLE old AS SELECT * FROM t; DROP TABLE t; CREATE TABLE t(n); INSERT INTO t SELECT * FROM old"
    for sql in ("INSERT INTO t VALUES(1); " + rebuild, f"BEGIN; {rebuild}; COMMIT"):
        assert '"error"' not in sequence(sql), sql
    assert "after BEGIN" in sequence(rebuild.replace("DROP", "BEGIN; DROP") + "; COMMIT")
    for sql in ("CREATE TEMPORARY VIEW v AS SELECT 1", 'CREATE TABLE IF NOT EXISTS "temp" . t(n)'):
        assert "after BEGIN" in pipeline(node, None, sql)
    check_count(node, 1)


def test_streams_do_not_displace_a_transaction(node):
    path = begin(node, "INSERT INTO t VALUES(1)")
    connection = http.client.HTTPConnection("127.0.0.1", node.http, timeout=30)
    for _ in range(4100):
        connection.request("POST", "/v2/pipeline", '{"requests":[]}', {"Authorization": f"Bearer {BOB}"})
        assert '"baton":"' in connection.getresponse().read().decode()
    connection.close()
    succeed(node, path + "/commit")


def test_a_client_closes_during_a_statement(node):
    body = json.dumps({"requests": [{"type": "execute", "stmt": {"sql": s}} for s in ("BEGIN", ENDLESS)]})
    with socket.create_connection(("127.0.0.1", node.http), 30) as s:
        s.sendall(f"POST /v2/pipeline HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {ANN}\r\n"
                  f"Content-Length: {len(body)}\r\n\r\n{body}".encode())
        until(lambda: "count(*)" in request(node, "/db/running", method="GET"), lambda: "the statement runs")
        s.shutdown(socket.SHUT_WR)
        assert "rolled back" in s.makefile("rb").read().decode()
