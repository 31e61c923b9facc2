"""Tests what separates the tenants of a cluster: permissions, tokens, limits and shares (docs/reference/databases.md)."""
import concurrent.futures
import contextlib
import json
import pathlib
import re
import socket
import sqlite3

import pytest

from harness import ROOT, librqlite, until
from harness.tokens import key_and_flags
from harness.websocket import WebSocket
from integration.api.test_auth import HASH_OF_SECRET

GUIDE = pathlib.Path(ROOT, "docs/reference/security.md").read_text(encoding="utf-8")
USERS = [*json.loads(re.search(r"## Permissions for databases.*?```json(.*?)```", GUIDE, re.S)[1]),
         {"username": "root", "password": "secret", "perms": ["all"]},
         {"username": "plain", "password": "secret", "perms": ["query", "execute", "backup", "load", "pages", "status"]},
         {"username": "hashed", "password": HASH_OF_SECRET, "default_database": "acme", "databases": {"acme": ["query"]}},
         {"username": "*", "perms": ["ready", "join"]}]
NAMES = ["acme", "default", "other", "template"]
COUNT = "WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM c LIMIT {}) SELECT count(*) FROM c"
ENDLESS = COUNT.format(-1)


def ask(node, user, request, body=None):
    """user: a name, or a signed token."""
    return node.request(*request.split(), body, 30, headers={"Authorization": f"Bearer {user}" + ("" if "." in user else ":secret")})


def guarded(cluster, flags=(), users=()):
    """A node whose databases each have their name in the table t. `users` replace those of the same name."""
    by_name = {user["username"]: user for user in (*USERS, *users)}
    node = cluster.start(flags=[*cluster.credentials("users.json", *by_name.values()), *flags])
    for name in NAMES:
        assert name == "default" or ask(node, "root", f"PUT /databases/{name}").status == 201
        ask(node, "root", f"POST /databases/{name}/db/execute", [f"CREATE TABLE t AS SELECT '{name}' v"]).result()
    return node


def listed(node, user):
    return [d["name"] for d in ask(node, user, "GET /databases").json()["databases"]]


def usable(node, user, endpoint):
    return [n for n in NAMES if ask(node, user, f"POST /databases/{n}/db/{endpoint}", ["SELECT 1"]).status == 200]


def test_users(cluster):
    node = guarded(cluster)
    for user, reads, writes in (("acme", ["acme"], ["acme"]), ("hashed", ["acme"], []), ("reports", NAMES, []),
                                ("plain", ["default"], ["default"]), ("root", NAMES, NAMES)):
        assert listed(node, user) == reads, user
        assert usable(node, user, "query") == reads, user
        assert usable(node, user, "execute") == writes, user
    for user, name in (("acme", "acme"), ("hashed", "acme"), ("reports", "default")):
        assert ask(node, user, "POST /db/query", ["SELECT v FROM t"]).rows() == [[name]]
    assert ask(node, "acme", "GET /databases/acme").json()["name"] == "acme"
    assert "next" not in ask(node, "acme", "GET /databases?limit=1").json()
    for request in ("GET /status", "GET /metrics", "DELETE /databases/acme"):
        assert ask(node, "acme", request).status == 401, request
    assert ask(node, "nobody", "GET /databases").status == 401


def test_a_refusal_does_not_tell_whether_a_database_exists(cluster):
    node = guarded(cluster)
    for request in ("GET @", "PUT @", "PATCH @", "DELETE @", "GET @/dump", "POST @/v2/pipeline", "DELETE @/db/running/0",
                    *(f"GET @/db/{e}" for e in ("query", "backup", "changes", "history", "running", "sql")),
                    *(f"POST @/db/{e}" for e in ("execute", "execute?queue", "request", "load", "transaction", "pages/read", "pages/write"))):
        for user in ("acme", "plain", "ci"):
            there, missing = (ask(node, user, request.replace("@", f"/databases/{name}")) for name in ("other", "missing"))
            assert (there.status, missing.status, there.body) == (401, 401, missing.body), (user, request)


@pytest.mark.parametrize("forwarded", [False, True])
def test_managing(cluster, forwarded):
    """The follower permits everything, so only the leader can refuse."""
    node = guarded(cluster)
    if forwarded:
        node = cluster.start("2", flags=["-join", f"localhost:{node.raft}"])
    for request, body, status in (
            ("PUT /databases/test-1", {"limits": {"size": 100000}}, 201),
            ("PUT /databases/new", None, 401),
            ("PATCH /databases/test-1", {"limits": {"size": None}}, 401),
            ("PATCH /databases/test-1", {"name": "new"}, 401),
            ("PATCH /databases/other", {"name": "test-2"}, 401),
            ("PATCH /databases/test-1", {"name": "test-2"}, 200),
            ("POST /databases/test-2/db/execute", ["CREATE TABLE t(v)"], 200),
            ("POST /databases/other/db/execute", ["DROP TABLE t"], 401),
            ("GET /databases/other/db/backup", None, 401),
            ("DELETE /databases/other", None, 401),
            ("DELETE /databases/test-2", None, 200)):
        assert ask(node, "ci", request, body).status == status, (request, body)
    assert usable(node, "plain", "execute") == ["default"]
    assert listed(node, "root") == NAMES


@pytest.mark.needs("openssl")
def test_tokens(cluster):
    key, flags = key_and_flags(cluster)
    node = guarded(cluster, flags)
    both = {"rw": {"ns": ["acme", "*"]}, "ro": {"ns": ["other"]}}
    for claims, reads, writes in (({}, ["default"], ["default"]), ({"all_databases": True}, NAMES, NAMES),
                                  ({"id": "acme"}, ["acme"], ["acme"]), ({"id": "acme", "a": "ro"}, ["acme"], []),
                                  ({"p": both}, ["acme", "other"], ["acme"]), ({"id": "other", "p": both}, ["other"], [])):
        token = key.sign(**claims)
        assert listed(node, token) == reads, claims
        assert usable(node, token, "query") == reads, claims
        assert usable(node, token, "execute") == writes, claims
        assert ask(node, token, "DELETE /databases/acme").status == 401
    for claims in ({"id": "*"}, {"id": ""}, {"id": "acme", "exp": 1}):
        assert ask(node, key.sign(**claims), "GET /databases").status == 401


def test_a_fork_needs_backup_for_its_source(cluster):
    node = guarded(cluster, users=[{**USERS[2], "default_database": "template"}])
    for source, status in (("other", 401), ("missing", 401), ("default", 401), ("template", 201)):
        assert ask(node, "ci", "PUT /databases/test-1", {"from": source}).status == status, source


def test_a_websocket_uses_the_database_of_its_first_hello(cluster):
    node = guarded(cluster)
    with contextlib.closing(WebSocket(node)) as ws:
        ws.hello("acme:secret").send("open_stream", stream_id=1)
        assert ws.run("SELECT v FROM t") == [["acme"]] == ws.hello("root:secret").run("SELECT v FROM t")
        assert ws.hello("plain:secret").close_status() == 1008
    for name in ("other", "missing", "default"):
        with contextlib.closing(WebSocket(node, headers=f"x-namespace: {name}\r\n")) as ws:
            assert "Authentication failed" in ws.hello("acme:secret").response(None)["message"], name


# ---- limits ----

def limited(cluster, flags=(), **limits):
    """A node whose database a has the limits, and b has none."""
    node = cluster.start(flags=flags)
    for name in "ab":
        assert node.request("PUT", f"/databases/{name}").status == 201
        sql(node, name, "CREATE TABLE t(v)").result()
    limit(node, **limits)
    return node


def limit(node, **limits):
    assert node.request("PATCH", "/databases/a", {"limits": limits}).status == 200


def sql(node, name, text, endpoint="request"):
    return node.request("POST", f"/databases/{name}/db/{endpoint}", [text], 60)


def blob(size):
    return f"INSERT INTO t VALUES(randomblob({size}))"


def unread(cluster, node, request, *statements):
    """Sends a request, and returns its socket."""
    body = json.dumps(statements) if statements else ""
    s = cluster.enter_context(socket.create_connection(("127.0.0.1", node.http), 30))
    s.sendall(f"{request} HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
    return s


def running(node, name):
    return node.request("GET", f"/databases/{name}/db/running").json()["requests"]


def begin(node, name, mode="deferred"):
    return node.request("POST", f"/databases/{name}/db/transaction?mode={mode}")


@pytest.mark.parametrize("flags", [[], ["-on-disk"]])
def test_size(cluster, flags):
    node = limited(cluster, flags, size=50 * 4096)
    for text in (blob(300000), blob(20000000), f"BEGIN; {blob(1)}; {blob(300000)}; COMMIT", "CREATE TABLE u AS SELECT randomblob(300000)"):
        assert "size limit" in sql(node, "a", text).text, text
    transaction = "transaction/" + begin(node, "a", "write").json()["transaction"]
    sql(node, "a", blob(300000), transaction).result()
    assert "size limit" in node.request("POST", f"/databases/a/db/{transaction}/commit").text
    sql(node, "b", blob(300000)).result()
    assert node.request("POST", "/databases/a/db/load", node.request("GET", "/databases/b/db/backup").body).status == 413
    assert "size limit" in node.request("POST", "/databases/a/db/load", blob(300000)).text
    assert node.request("PUT", "/databases/c", {"from": "b", "limits": {"size": 8192}}).status == 413

    with concurrent.futures.ThreadPoolExecutor(16) as pool:
        refused = sum(pool.map(lambda _: "size limit" in sql(node, "a", blob(3000), "execute").text, range(100)))
    assert refused == 52
    assert sql(node, "a", "SELECT count(*), page_count FROM t, pragma_page_count").rows() == [[48, 50]]
    limit(node, size=4096)
    for text in ("DELETE FROM t", blob(100000), "DELETE FROM t", "VACUUM"):
        sql(node, "a", text).result()
    limit(node, size=None)
    sql(node, "a", blob(300000)).result()


def test_a_deletion_may_extend_a_full_database_a_little(cluster):
    node = limited(cluster, size=8192)
    sql(node, "a", "INSERT INTO t VALUES(100000), (2000000);"
                   "CREATE TRIGGER g AFTER DELETE ON t BEGIN INSERT INTO t VALUES(zeroblob(old.v)); END").result()
    sql(node, "a", "DELETE FROM t WHERE rowid = 1").result()
    assert "size limit" in sql(node, "a", "DELETE FROM t WHERE rowid = 2").text


def test_size_for_librqlite(cluster):
    node = guarded(cluster)
    assert ask(node, "root", "PATCH /databases/acme", {"limits": {"size": 100000}}).status == 200
    with contextlib.closing(librqlite.connect(f"http://acme:secret@localhost:{node.http}")) as db:
        with pytest.raises(sqlite3.Error):
            db.execute(blob(200000))
        db.execute(blob(50000))
    assert ask(node, "acme", "POST /db/query", ["SELECT length(v) FROM t"]).rows() == [[4], [50000]]


def test_statement_timeout(cluster):
    node = limited(cluster, statement_timeout="50ms")
    for parameter in ("", "?db_timeout=1h"):
        for text in (ENDLESS, f"INSERT INTO t {ENDLESS}"):
            assert "statement_timeout" in sql(node, "a", text, "request" + parameter).text
    limit(node, statement_timeout="1h")
    assert "query timeout" in sql(node, "a", ENDLESS, "query?db_timeout=1s").text


def test_pending_requests_and_their_list(cluster):
    node = limited(cluster, requests=2)
    for _ in range(2):
        unread(cluster, node, "POST /databases/a/db/execute?db_timeout=1h", f"INSERT INTO t {ENDLESS}")
    until(lambda: len(running(node, "a")) == 2, "two requests")
    refused = sql(node, "a", "SELECT 1")
    assert refused.status == 503
    assert "limit of pending requests" in refused.text
    sql(node, "b", blob(1)).result()
    assert node.request("PATCH", "/databases/a", {"name": "renamed"}).status == 200
    assert node.request("PUT", "/databases/a").status == 201
    first = running(node, "renamed")[0]["id"]
    for name in ("a", "b", "default"):
        assert running(node, name) == []
        assert node.request("DELETE", f"/databases/{name}/db/running/{first}").status == 404
    until(lambda: not [node.request("DELETE", f"/databases/renamed/db/running/{r['id']}") for r in running(node, "renamed")], "their end")
    sql(node, "renamed", blob(1)).result()


def test_transactions_and_their_list(cluster):
    node = limited(cluster, ["-tx-max-open=10", "-tx-idle-timeout=1m"], transactions=2)
    assert [sum(begin(node, name).status == 200 for _ in range(10)) for name in "ab"] == [2, 6]
    assert begin(node, "default").status == 200
    shown = [node.request("GET", f"/databases/{name}/db/running").json()["transactions"] for name in ("a", "b", "default")]
    assert [len(s) for s in shown] == [2, 6, 1]
    assert len(node.status("http.transactions")) == 1
    assert node.request("POST", f"/databases/a/db/transaction/{shown[0][0]['id']}/rollback").status == 200
    assert begin(node, "a").status == 200


def test_streams(cluster):
    """A node has 4096. One with a transaction is not replaced by a new one."""
    node = limited(cluster, ["-tx-max-open=10000", "-tx-idle-timeout=5m", "-tx-timeout=5m"], transactions=1)

    def begun(name):
        ws = cluster.enter_context(contextlib.closing(WebSocket(node, headers=f"x-namespace: {name}\r\n"))).hello()
        sent = [ws.send("open_stream", stream_id=i) and ws.send("execute", stream_id=i, stmt={"sql": "BEGIN"}) for i in range(256)]
        return sum("code" not in ws.response(i) for i in sent)

    assert sum(begun("b") for _ in range(13)) == 3072
    assert begun("a") == 1


@pytest.mark.parametrize("request_line", ["GET @/backup?fmt=sql", "GET @/query?q=SELECT+a.v+FROM+t+a,t,t+c"])
def test_slow_clients_of_one_database_leave_places(cluster, request_line):
    node = limited(cluster, ["-db-max-ro-conns=48"])
    for name in "ab":
        sql(node, name, ";".join([blob(100000)] * 100)).result()

    def begins(name):
        return unread(cluster, node, request_line.replace("@", f"/databases/{name}/db")).recv(12) == b"HTTP/1.1 200"

    assert not all(begins("a") for _ in range(48))
    assert begins("b")


def test_long_reads_of_one_database_leave_a_place(cluster):
    node = limited(cluster)
    for name in "a" * 10 + "b" + "a" * 10:
        count = len(running(node, name)) + 1
        unread(cluster, node, f"POST /databases/{name}/db/query?db_timeout=1h&timeout=1h", ENDLESS)
        until(lambda: len(running(node, name)) == count, "the read")
    sql(node, "default", COUNT.format(10000)).result()  # it follows them in the queue for short reads
    until(lambda: running(node, "b")[0]["state"] == "running", "a place for b")


def test_totals_have_no_names_and_log_lines_do(cluster):
    node = guarded(cluster, ["-log-slow=1ns"])
    status, metrics, variables = (ask(node, "plain", f"GET /{path}") for path in ("status", "metrics", "debug/vars"))
    assert "acme" not in status.text + metrics.text + variables.text
    assert status.json()["databases"]["count"] == 3
    assert "\nrqlited_databases 3\n" in metrics.text
    assert variables.json()["db"]["executions"] == 4
    log = pathlib.Path(node.log_path).read_text(encoding="utf-8")
    assert all(re.search(rf"database acme \(id \d+\): {line}.*CREATE TABLE", log) for line in ("index", "a write"))
