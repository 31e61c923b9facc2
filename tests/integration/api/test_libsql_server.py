"""The endpoints of libSQL's server (docs/reference/libsql.md). Expected codes and texts are those of sqld 0.24.33."""
import contextlib
import json
import pathlib
import signal
import ssl
import time

import pytest

from harness import eventually, until, wait_leader
from harness.certificates import Certificates
from harness.tokens import Key, key_and_flags
from harness.websocket import BINARY, PING, PONG, WebSocket, frame


def execute(node, sql, *args, token=None, **named):
    """Returns the values of the rows, or the error, through /v1/execute."""
    def typed(number):
        return {"type": "integer", "value": str(number)}

    statement = {"sql": sql, "args": [typed(n) for n in args], "named_args": [{"name": name, "value": typed(n)} for name, n in named.items()]}
    body = node.request("POST", "/v1/execute", {"stmt": statement}, headers={"Authorization": f"Bearer {token}"} if token else {}).json()
    return [[value.get("value") for value in row] for row in body["result"]["rows"]] if "result" in body else body


def pipeline(node, baton, *texts):
    return node.request("POST", "/v2/pipeline", {"baton": baton, "requests": [{"type": "execute", "stmt": {"sql": sql}} for sql in texts]}).json()


def connect(cluster, node, token=None, **options):
    """Returns a socket with the streams 1 and 2. It does not wait for hello_ok."""
    socket = cluster.enter_context(contextlib.closing(WebSocket(node, **options))).hello(token)
    socket.send("open_stream", stream_id=1)
    socket.send("open_stream", stream_id=2)
    return socket


FAMILY = "CREATE TABLE p(id INTEGER PRIMARY KEY); CREATE TABLE c(p REFERENCES p ON DELETE CASCADE); INSERT INTO p VALUES(1), (2); INSERT INTO c VALUES(1), (2)"


def test_foreign_keys(cluster):
    node = cluster.start()
    node.execute(FAMILY)
    assert execute(node, "INSERT INTO c VALUES(7)")["extended_code"] == "SQLITE_CONSTRAINT_FOREIGNKEY"
    execute(node, "DELETE FROM p WHERE id = 1")
    assert node.rows("SELECT * FROM c") == [[2]]
    assert node.rows("PRAGMA foreign_keys") == [[0]]


def test_the_name_of_another_table_does_not_change_drop_table(cluster):
    node = cluster.start()
    node.execute(FAMILY + "; CREATE TABLE r(p REFERENCES p ON DELETE RESTRICT); INSERT INTO r VALUES(1)")
    for name in ("new_p", "temp_p", "__new_p", "p_new", "_alembic_tmp_p"):
        node.execute(f"CREATE TABLE {name}(id)")
        assert "would delete rows of c" in str(execute(node, "DROP TABLE p")), name
    assert execute(node, "DROP TABLE c") == []
    assert "FOREIGN KEY constraint failed" in str(execute(node, "DROP TABLE p"))
    assert execute(node, "DROP TABLE r") == execute(node, "DROP TABLE p") == []


def test_a_declared_rebuild_keeps_child_rows_and_checks_their_parents(cluster):
    node = cluster.start(flags=["-fk-rebuild-prefix", "__new_"])
    node.execute(FAMILY + "; ALTER TABLE p ADD name; UPDATE p SET name = 'n' || id; CREATE UNIQUE INDEX i ON p(id, name);"
                 "CREATE TABLE d(a, b, FOREIGN KEY(a, b) REFERENCES P(id, name)); INSERT INTO d VALUES('1', 'n1'), (9, NULL)")
    create, copy, rename = "CREATE TABLE __new_p(id INTEGER PRIMARY KEY, name)", "REPLACE INTO __new_p SELECT * FROM p", "ALTER TABLE __new_p RENAME TO p"
    node.execute(create)
    for rows, child in (("(1, 'n1')", "c"), ("(1, 'other'), (2, 'n2')", "d")):
        node.execute(f"REPLACE INTO __new_p VALUES{rows}")
        assert f"a row of {child} would have no parent in __new_p" in execute(node, "DROP TABLE p")["message"]
    assert "error" in node.request("POST", "/db/query", ["DROP TABLE p"]).text
    for sql in (copy, "DROP TABLE `p`", rename):
        assert execute(node, sql) == []
    results = pipeline(node, None, "BEGIN", create, copy, ";DROP TABLE IF EXISTS [main].p;", rename, "INSERT INTO c VALUES(7)", "COMMIT")["results"]
    assert [result["type"] for result in results] == ["ok"] * 5 + ["error", "ok"]
    assert node.rows("SELECT * FROM c") == [[1], [2]]
    node.execute("DROP TABLE d; CREATE TABLE new_p(id)")
    assert "would delete rows of c" in execute(node, "DROP TABLE p")["message"]


def test_the_pragmas_of_an_application_start_succeed_without_effect(cluster):
    node = cluster.start()
    assert execute(node, "PRAGMA journal_mode=WAL") == [["wal"]] == execute(node, "pragma main.journal_mode('off')")
    settings = [f"PRAGMA {setting}" for setting in ("journal_mode=DELETE", "synchronous=NORMAL", "wal_autocheckpoint=1", "query_only=0", "busy_timeout=9")]
    show = [setting.split("=")[0] for setting in settings]
    for begin in ("SELECT 1", "BEGIN", "BEGIN IMMEDIATE"):
        results = pipeline(node, None, begin, *show, *settings[:3], *show, *settings[3:], "ROLLBACK")["results"][1:-1]
        assert {result["type"] for result in results} == {"ok"}
        assert results[:5] == results[8:13]
    assert "mode read" in execute(node, "PRAGMA query_only=ON")["message"]


def test_errors(cluster):
    node = cluster.start()
    for sql, code, message in [("SELECT * FROM t", "SQLITE_UNKNOWN", "SQLite error: no such table: t"),
                               ("SELECT a", "SQL_INPUT_ERROR", "SQL input error: no such column: a (at offset 7)"),
                               ("COMMIT", "SQLITE_UNKNOWN", "SQLite error: cannot commit - no transaction is active"),
                               ("SELECT 1; SELECT 2", "SQL_MANY_STATEMENTS", "SQL string contains more than one statement"),
                               ("SELECT :a", "ARGS_INVALID", "Arguments do not match SQL parameters: value for parameter :a not found")]:
        assert execute(node, sql) == {"code": code, "message": message}
    assert execute(node, "SELEC 1")["code"] == "SQL_PARSE_ERROR"


def test_other_endpoints(cluster):
    node = cluster.start()
    steps = [{"stmt": {"sql": sql}} for sql in ("CREATE TABLE t(a)", "INSERT INTO t VALUES(1)", "SELECT * FROM missing")]
    result = node.request("POST", "/v1/batch", {"batch": {"steps": steps}}).json()["result"]
    assert [r and r["last_insert_rowid"] for r in result["step_results"]] == [None, "1", None]
    assert result["step_errors"][2]
    assert [node.request("POST", "/v1/execute", {"stmt": {"sql": sql}}).status for sql in ("x", "SELECT * FROM missing")] == [400, 500]
    assert node.request("GET", "/health").status == 200
    assert node.request("GET", "/version").text.startswith("rqlited ")
    assert "CREATE TABLE t(a)" in node.request("GET", "/dump").text
    assert "use JSON" in node.request("GET", "/v3-protobuf").text
    assert "read replica" in node.request("GET", "/info").text


def test_parameters(cluster):
    node = cluster.start()
    assert execute(node, "SELECT :_a, $1, @é, :_a", **{"_a": 1, "1": 2, "é": 3}) == [["1", "2", "3", "1"]]
    assert execute(node, "SELECT :a, $a, @a", **{":a": 1, "$a": 2, "a": 3}) == [["1", "2", "3"]]
    assert execute(node, "SELECT ?3, ?, '?' -- ?", 1, 2, 3, 4) == [["3", "4", "?"]]
    assert "too many parameters, expected 1 found 2" in execute(node, "SELECT ?", 1, 2)["message"]
    assert "parameter 2 not found" in execute(node, "SELECT ?, ?", 1)["message"]
    assert execute(node, "SELECT ?99999999999, :a", a=1)["code"] == "ARGS_INVALID"


def test_local_reads_need_no_leader(cluster):
    leader = cluster.start()
    replica = cluster.start("replica", flags=["-raft-non-voter", "-libsql-local-reads", "-join", f"localhost:{leader.raft}"])
    assert leader.request("PUT", "/databases/named").status == 201

    def rows(prefix, sql):
        requests = [{"type": "execute", "stmt": {"sql": sql}}]
        result = replica.request("POST", prefix + "/v2/pipeline", {"baton": None, "requests": requests}).json()["results"][0]
        return result["response"]["result"]["rows"] if result["type"] == "ok" else result

    for prefix in ("", "/databases/named"):
        assert rows(prefix, "CREATE TABLE t AS SELECT 'a' AS v") == []
        until(lambda prefix=prefix: rows(prefix, "SELECT 1 FROM t WHERE 0") == [], "the replica has the table")
    leader.kill()
    for prefix in ("", "/databases/named"):
        assert rows(prefix, "SELECT v FROM t") == [[{"type": "text", "value": "a"}]]


def test_a_stream_survives_its_node(cluster):
    nodes = cluster.three()
    nodes[0].execute("CREATE TABLE t(a)")
    follower = next(node for node in nodes if node is not wait_leader(nodes))
    baton = pipeline(follower, None, "PRAGMA foreign_keys=OFF", "INSERT INTO t(rowid) VALUES(7)")["baton"]
    follower.kill()
    results = pipeline(wait_leader(nodes), baton, "SELECT last_insert_rowid(), changes(), * FROM pragma_foreign_keys")["results"]
    assert [value["value"] for value in results[0]["response"]["result"]["rows"][0]] == ["7", "1", "0"]


def test_what_is_not_supported_is_refused_and_writes_nothing(cluster):
    node = cluster.start()
    node.execute("CREATE TABLE t(a)")
    sql = "INSERT INTO t VALUES(1)"
    write = {"stmt": {"sql": sql}}
    libsql = {"/v1/execute": write, "/v2/pipeline": {"requests": [{"type": "execute", **write}]}, "/v3/cursor": {"batch": {"steps": [write]}}}
    for name, value, status, text in (("x-namespace", "a", 404, "does not exist"), ("X-Namespace", "", 400, "lower case"),
                                      ("x-namespace-bin", "YQ", 404, "does not exist"), ("x-turso-encryption-key", "k", 400, "not supported")):
        for path, body in {**libsql, "/db/execute": [sql], "/db/load": sql, "/dump": None}.items():
            response = node.request("POST" if body else "GET", path, body, headers={name: value})
            assert response.status == status, (name, path)
            assert text in response.text, (name, path)
        with contextlib.closing(WebSocket(node, headers=f"x-namespace: default\r\n{name}: {value}\r\n")) as socket:
            assert " 400 " in socket.head
    for path, body in libsql.items():
        assert "namespaces" in node.request("POST", path, body, headers={"Host": "a.localhost:8080"}).text
        assert "does not exist" in node.request("POST", "/dev/a" + path, body).text
        assert node.request("POST", path, json.dumps(body) * 2).status == 400
    for path, body in {**libsql, "/db/load": sql}.items():
        assert node.request("POST", path + "?if_index=1", body).status == node.request("POST", path, body, headers={"Idempotency-Key": "k"}).status == 400
    for step in {"condition": {"type": "and"}, **write}, {"stmt": {"sql": sql, "want_rows": 0}}:
        assert node.request("POST", "/v1/batch", {"batch": {"steps": [step]}}).status == 400
    assert node.rows("SELECT * FROM t") == []
    for headers in {"x-namespace": "default"}, {"x-namespace-bin": "ZGVmYXVsdA"}, {"Host": "default.localhost"}, {"Host": "127.0.0.1"}:
        assert node.request("POST", "/v1/execute", write, headers=headers).status == 200
    endless = "WITH RECURSIVE c AS (SELECT 1 UNION ALL SELECT 1 FROM c) SELECT count(*) FROM c"
    assert "timeout" in node.request("POST", "/v1/execute?db_timeout=50ms", {"stmt": {"sql": endless}}).text


# ---- WebSockets ----

def test_handshake(cluster):
    node = cluster.start(flags=["-http-allow-origin", "https://app.example"])

    def head(**options):
        with contextlib.closing(WebSocket(node, **options)) as socket:
            return socket.head

    assert "Sec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=" in head()  # RFC 6455 §1.3
    for offered, chosen in (("hrana1", "hrana1"), ("hrana2, hrana1", "hrana2"), ("hrana3-protobuf,hrana3,hrana2", "hrana3")):
        assert f"Protocol: {chosen}\r" in head(protocol=offered)
    assert " 400 " in head(protocol="hrana3-protobuf")
    origins = "https://app.example", "http://localhost", "https://other.example"
    assert [head(headers=f"Origin: {origin}\r\n").split()[1] for origin in origins] == ["101", "101", "403"]


@pytest.mark.quick
def test_streams_of_a_socket_are_independent(cluster):
    nodes = cluster.three(["-tx-lock-idle=1m", "-tx-busy-timeout=1m"])
    nodes[0].execute("CREATE TABLE t(a)")
    socket = connect(cluster, nodes[1])
    assert socket.run("BEGIN IMMEDIATE") == socket.run("INSERT INTO t VALUES(1)") == []
    waiting = socket.send("execute", stream_id=2, stmt={"sql": "INSERT INTO t SELECT count(*) + 1 FROM t"})
    socket.send("store_sql", sql_id=1, sql="SELECT sum(a) FROM t")
    behind = socket.send("execute", stream_id=2, stmt={"sql_id": 1})
    socket.call("close_sql", sql_id=1)
    assert socket.run("COMMIT") == []
    assert socket.response(waiting)["result"]["affected_row_count"] == 1
    assert socket.response(behind)["result"]["rows"][0][0]["value"] == "3"
    socket.call("close_stream", stream_id=2)
    assert socket.run("SELECT 1", stream=2) == "STREAM_NOT_OPEN"

    assert socket.run("BEGIN IMMEDIATE") == socket.run("DELETE FROM t") == []
    socket.close()
    nodes[2].execute("INSERT INTO t VALUES(3)", timeout_s=10)  # it does not wait for -tx-lock-idle
    assert nodes[2].rows("SELECT count(*) FROM t", "linearizable") == [[3]]


@pytest.mark.parametrize("mode", ["IMMEDIATE", "CONCURRENT"])
def test_a_commit_behind_many_waiting_requests_is_read(cluster, mode):
    node = cluster.start(flags=["-tx-lock-idle=5m", "-tx-lock-timeout=5m"])
    node.execute("CREATE TABLE t(n); INSERT INTO t VALUES(0)")
    socket, streams = connect(cluster, node), range(3, 43)
    update = {"sql": "UPDATE t SET n = n + length(?) RETURNING n", "args": [{"type": "text", "value": "x" * 400000}]}
    updates = []
    for stream in streams:
        socket.send("open_stream", stream_id=stream)
        socket.send("execute", stream_id=stream, stmt={"sql": f"BEGIN {mode}"})
        updates.append(socket.send("execute", stream_id=stream, stmt=update))
    commits = [socket.send("execute", stream_id=stream, stmt={"sql": "COMMIT"}) for stream in streams]
    assert {socket.response(request).get("message") for request in updates + commits} == {None}
    assert node.rows("SELECT n FROM t") == [[40 * 400000]]


def test_requests_beyond_the_limit_of_streams_name_it(cluster):
    socket = connect(cluster, cluster.start())
    for stream in range(3, 258):
        socket.send("open_stream", stream_id=stream)
    assert socket.run("SELECT 1", stream=256) == [["1"]]
    assert socket.run("SELECT 1", stream=257) == "TOO_MANY_STREAMS"
    socket.send("close_stream", stream_id=257)
    assert socket.run("SELECT 1", stream=257) == "STREAM_NOT_OPEN"


def test_cursor(cluster):
    socket = connect(cluster, cluster.start())
    socket.send("open_cursor", stream_id=1, cursor_id=4, batch={"steps": [{"stmt": {"sql": "VALUES('a' || char(10)), (2)"}}, {"stmt": {"sql": "x"}}]})
    parts = [socket.call("fetch_cursor", cursor_id=4, max_count=3) for _ in range(2)]
    assert [([e["type"] for e in part["entries"]], part["done"]) for part in parts] == [
        (["step_begin", "row", "row"], False), (["step_end", "step_error"], True)]
    socket.call("close_cursor", cursor_id=4)
    assert socket.call("get_autocommit", stream_id=1)["is_autocommit"]


def test_frames_and_violations(cluster):
    node = cluster.start()
    socket = cluster.enter_context(contextlib.closing(WebSocket(node)))
    socket.socket.sendall(frame(b'{"type":', last=False) + frame(b"ping", PING) + frame(b'"hello"}', 0))
    assert socket.read() == (PONG, b"ping")
    assert socket.read() == (1, b'{"type":"hello_ok"}')
    for data, status in [(frame(b"{}", BINARY), 1003), (frame(b"\xff"), 1007), (frame(b""), 1008), (b"\x81\x00", 1002),
                         (b"\x81\xff" + (1 << 40).to_bytes(8, "big") + bytes(5), 1009)]:
        socket = connect(cluster, node)
        socket.socket.sendall(data)
        assert socket.close_status() == status
    socket = connect(cluster, node)
    assert socket.run("SELECT 1") == [["1"]]
    node.process.terminate()
    assert socket.close_status() == 1001
    assert node.process.wait(5) == 0


def test_a_client_that_does_not_read_is_slowed_down(cluster):
    node = cluster.start()
    node.execute("CREATE TABLE t(a)")
    socket = connect(cluster, node)
    requests = [socket.send("execute", stream_id=1, stmt={"sql": "INSERT INTO t VALUES(1) RETURNING zeroblob(500000)"}) for _ in range(100)]
    time.sleep(1)
    assert node.rows("SELECT count(*) FROM t")[0][0] < 50
    assert all(socket.response(request)["result"]["affected_row_count"] == 1 for request in requests)


def test_many_pending_requests(cluster):
    socket = connect(cluster, cluster.start())
    requests = [socket.send("execute", stream_id=1 + i % 2, stmt={"sql": f"SELECT {i} AS a -- {'x' * 20000}"}) for i in range(1000)]
    assert [socket.response(request)["result"]["rows"][0][0]["value"] for request in requests] == [str(i) for i in range(1000)]


def test_limits_of_sockets(cluster):
    node = cluster.start()
    socket = cluster.enter_context(contextlib.closing(WebSocket(node))).hello("x" * 40000)
    assert socket.close_status() == 1009
    store = {"sql_id": 1, "sql": "SELECT 1 -- " + "x" * 1000000}
    batch = {"steps": [{"stmt": {"sql_id": 1}}] * 20}
    requests = [{"type": "store_sql", **store}, {"type": "batch", "batch": batch}]
    results = node.request("POST", "/v2/pipeline", {"requests": requests}, 120).json()["results"]
    assert "16 MB" in results[1]["error"]["message"]
    socket = connect(cluster, node)
    socket.send("store_sql", **store)
    socket.send("batch", stream_id=1, batch=batch)
    assert socket.close_status() == 1009
    for _ in range(17):  # idle streams do not count against the limit of the node
        socket = connect(cluster, node)
        assert "code" not in socket.response([socket.send("open_stream", stream_id=i) for i in range(3, 257)][-1])
    assert socket.run("PRAGMA foreign_keys=OFF") == []
    assert socket.run("PRAGMA foreign_keys") == [["0"]]


def test_socket_with_tls_and_a_password(cluster):
    made = Certificates(cluster.root)
    cert, key = made.make("node", made.ca)
    users = cluster.credentials("users.json", {"username": "bob", "password": "$2y$10$abcdefghijklmnopqrstuuqflPDzB6gcMhKa1rZqKiun2YGL5sa2u", "perms": ["all"]})
    node = cluster.node("1", flags=["-http-cert", cert, "-http-key", key, *users]).start()
    eventually(lambda: "is now Leader" in node.log(), "a leader")
    context = ssl.create_default_context(cafile=made.ca[0])
    assert connect(cluster, node, "bob:secret", context=context).run("CREATE TABLE t(a)") == []
    assert connect(cluster, node, "bob:wrong", context=context).response(None)["code"] == "AUTH_JWT_INVALID"


# ---- tokens ----

@pytest.mark.needs("openssl")
def test_each_claim_restricts_a_token(cluster):
    key, flags = key_and_flags(cluster)
    node = cluster.start(flags=flags)
    here = {"ns": ["default"]}
    actions = ["data_read", *(f"{what}_{how}" for what in ("data", "schema") for how in ("add", "update", "delete"))]
    expected = {
        "[]": [{"iat": 1, "sub": "x", "id": None}, {"a": "rw", "team": 7}, {"p": {"ro": None, "rw": here}}, {"perm": [{"t": None, "a": actions}]}],
        "BLOCKED": [{"a": "ro", "p": {"rw": here}}, {"a": "rw", "p": {"ro": here}}, {"a": "roa"}, {"a": "rw", "perm": [{"t": None, "a": ["data_read"]}]}],
        "unknown claim": [{"readonly": True}, {"A": "ro"}, {"a": None, "role": "reader"}],
        "SQLITE_AUTH": [{"a": "rw", "perm": [{"t": ["t"], "a": actions}]}, {"perm": [{"a": actions[:2]}]}],
        "not supported": [{"perm": [{"t": [""], "a": actions}]}, {"perm": [{"t": "t", "a": actions}]}, {"perm": []}, {"a": "rw", "scope": "read"},
                          {"gid": "g"}, {"p": {"rw": here, "deny": here}}, {"p": {"rw": {**here, "tables": ["t"]}}}, {"a": 1, "p": {"rw": here}}],
        "invalid": [{"id": "other", "p": {"rw": here}}, {"id": "default\0x"}, {"p": "rw"}],
    }
    results = [(text, claims, str(execute(node, "CREATE TABLE t(a)", token=key.sign(**claims))), execute(node, "DROP TABLE t", token=key.sign()))
               for text, tokens in expected.items() for claims in tokens]
    assert [(claims, result) for text, claims, result, dropped in results if text not in result or (dropped == []) != (text == "[]")] == []


@pytest.mark.needs("openssl")
def test_a_read_only_token_sees_no_deleted_data(cluster):
    key, flags = key_and_flags(cluster)
    node = cluster.start(flags=flags)

    def reached(token):
        paths = "/dump /db/query /db/history /db/backup /db/changes /db/execute /db/load /db/pages/read /db/running /snapshot /remove /leader"
        return [path for path in paths.split() if node.request("GET", path, headers={"Authorization": f"Bearer {token}"}).status != 401]

    assert reached(key.sign(a="ro")) == ["/dump", "/db/query"]
    assert reached(key.sign()) == ["/dump", "/db/query", "/db/history", "/db/backup", "/db/changes", "/db/execute"]


@pytest.mark.needs("openssl")
def test_long_tokens_work_on_every_route(cluster):
    key, flags = key_and_flags(cluster)
    nodes = cluster.three([*flags, *cluster.secret()])
    leader = wait_leader(nodes)
    node, other = (node for node in nodes if node is not leader)
    token = key.sign(sub="x" * 6040)
    headers, insert = {"Authorization": f"Bearer {token}"}, "INSERT INTO t VALUES(1)"
    assert len(token) == 8192
    assert execute(node, "CREATE TABLE t(a)", token=token) == [] == connect(cluster, node, token).run(insert)
    transaction = "/db/transaction/" + other.request("POST", "/db/transaction", headers=headers).json()["transaction"]
    for path in transaction, transaction + "/commit", "/db/execute", "/db/request", "/db/execute?queue&wait":
        assert node.request("POST", path, None if "commit" in path else [insert], headers=headers).status == 200
    assert node.request("GET", "/dump", headers={"Authorization": f"Bearer {key.sign(a='ro', sub='x' * 6000)}"}).text.count("INSERT") == 5
    assert "longer than 8192" in execute(node, "SELECT 1", token=key.sign(sub="x" * 6041))["error"]


@pytest.mark.needs("openssl")
def test_tokens(cluster):
    old, new, path = Key(cluster, "old"), Key(cluster, "new"), pathlib.Path(cluster.root, "keys")
    path.write_bytes(old.raw + b"\n")
    nodes = cluster.three(["-auth-jwt-key-file", str(path), *cluster.secret()])
    node = next(node for node in nodes if node is not wait_leader(nodes))
    now = int(time.time())
    assert execute(node, "CREATE TABLE t(a)", token=old.sign(exp=now + 600)) == []
    assert execute(node, "SELECT 1", token=old.sign(exp=now - 1)) == {"error": "Unauthorized: `The JWT has expired`"}
    assert execute(node, "SELECT 1", token=old.sign(nbf=now + 30)) == [["1"]], "the clock of the issuer may be ahead"
    socket = connect(cluster, node, old.sign())
    assert socket.run("BEGIN IMMEDIATE") == []
    assert socket.hello(old.sign(a="ro")).run("INSERT INTO t VALUES(1)") == "SQLITE_BUSY"
    for token in (None, new.sign(), old.sign(nbf=now + 600), old.sign(exp="never"), old.sign(a="x"), old.sign(id="other"), old.sign(aud="other"),
                  old.sign(p={"rw": {"ns": ["other"]}}), old.sign().rpartition(".")[0] + "."):
        assert "Unauthorized" in execute(node, "SELECT 1", token=token)["error"]

    for token in (old.sign(a="ro"), old.sign(p={"ro": {"ns": ["default"]}})):
        socket = connect(cluster, node, token)
        writes = ["INSERT INTO t VALUES(1)", "WITH x AS (SELECT 1) DELETE FROM t", "CREATE TEMP TABLE u(a)", "ALTER TABLE t ALTER COLUMN a TO a TEXT", "VACUUM"]
        assert [socket.run(sql) for sql in writes] == ["BLOCKED"] * len(writes)
        assert [socket.run(sql) for sql in ("BEGIN IMMEDIATE", "SELECT count(*) FROM t", writes[0], "COMMIT")] == [[], [["0"]], "BLOCKED", []]
        assert "code" in execute(node, "PRAGMA user_version=1", token=token)
        assert execute(node, "PRAGMA user_version", token=token) == [["0"]]

    def keys_become(text):
        before = node.log().count("reloaded")
        path.write_bytes(text)
        node.process.send_signal(signal.SIGHUP)
        eventually(lambda: node.log().count("reloaded") > before, "the reload")

    keys_become(new.pem + old.pem)
    assert socket.run("SELECT 1") == execute(node, "SELECT 1", token=new.sign()) == [["1"]]
    keys_become(new.pem)
    socket.send("get_autocommit", stream_id=1)
    assert socket.close_status() == 1008
    cluster.node("private", flags=["-auth-jwt-key-file", new.path]).start().exits_with(1, "public Ed25519 keys")
