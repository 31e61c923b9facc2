"""Managing and choosing databases, and the endpoints that keep state between requests (docs/reference/databases.md)."""
import contextlib
import re
import struct

import pytest

from harness import pages as page_protocol
from harness import until, wait_leader
from harness.websocket import WebSocket


@pytest.fixture(scope="module")
def nodes(shared_cluster):
    """The leader comes first."""
    three = shared_cluster.three(["-database-domain", "db.test", "-http-allow-host", "a.xdb.test", "-tx-lock-idle", "60s", "-tx-lock-timeout", "60s"])
    leader = wait_leader(three)
    return [leader] + [node for node in three if node is not leader]


def create(node, *names):
    """Each database gets a table t, whose first row is its name."""
    for name in names:
        assert node.request("PUT", f"/databases/{name}").status == 201
        assert "error" not in node.request("POST", f"/databases/{name}/db/execute", ["CREATE TABLE t(v)", f"INSERT INTO t VALUES('{name}')"]).text


def values(node, name):
    return [row[0] for row in node.request("POST", f"/databases/{name}/db/query?level=linearizable", ["SELECT v FROM t"]).rows()]


def refused(response, status, text):
    assert response.status == status, response
    assert text in response.text, response


def test_drop_with_if_index_spares_later_changes(nodes):
    def write():
        return nodes[0].request("POST", "/databases/kept/db/execute?raft_index", ["INSERT INTO t VALUES(1)"]).json()["raft_index"]

    create(nodes[0], "older", "kept")
    outdated, current = write(), write()
    for node in nodes:
        refused(node.request("DELETE", f"/databases/kept?if_index={outdated}"), 412, "has changed")
    refused(nodes[1].request("DELETE", "/databases/kept?if_index=0"), 400, "if_index")
    assert nodes[1].request("DELETE", f"/databases/kept?if_index={current}").status == 200
    assert nodes[1].request("PATCH", "/databases/older", {"name": "kept"}).status == 200
    refused(nodes[1].request("DELETE", f"/databases/kept?if_index={current}"), 412, "has changed")
    assert nodes[1].request("DELETE", "/databases/kept").status == 200


def test_list(nodes):
    def listed(query):
        body = nodes[2].request("GET", "/databases?" + query).json()
        return [d["name"] for d in body["databases"]], body.get("next")

    create(nodes[1], "dz", "da", "db")
    assert listed("match=d*") == listed("match=d*&limit=4") == (["da", "db", "default", "dz"], None)
    assert listed("match=d*&limit=2") == (["da", "db"], "db")
    assert listed("match=d*&limit=1&after=db") == (["default"], "default")
    assert listed("match=d*&after=default") == (["dz"], None)
    assert listed("after=zzz") == ([], None)
    refused(nodes[0].request("GET", "/databases?limit=0"), 400, "limit")
    shown = nodes[0].request("GET", "/databases/da").json()
    assert shown["size"] == 8192
    assert shown["created"]
    assert shown["last_write"]
    assert nodes[0].request("GET", "/databases/default").json()["id"] == 0


def test_create_change_and_drop(nodes):
    _, a, b = nodes
    limits = {"size": 1 << 40, "statement_timeout": "1.5s", "transactions": 3, "requests": 4}
    assert a.request("PUT", "/databases/one", {"limits": limits}).status == 201
    before = b.request("GET", "/databases/one").json()
    assert before["limits"] == limits
    for name in "one", "default":
        refused(a.request("PUT", f"/databases/{name}"), 409, "exists already")
    refused(a.request("PATCH", "/databases/one", {"name": "default"}), 409, "exists already")
    assert a.request("PATCH", "/databases/one", {"name": "two", "limits": {"size": None, "statement_timeout": 0, "requests": 9}}).status == 200
    assert b.request("GET", "/databases/two").json() == {**before, "name": "two", "limits": {"transactions": 3, "requests": 9}}
    refused(b.request("GET", "/databases/one"), 404, "PUT /databases/one creates it")
    assert a.request("DELETE", "/databases/two").status == 200
    refused(a.request("DELETE", "/databases/two"), 404, "does not exist")
    refused(a.request("DELETE", "/databases/default"), 400, "cannot be dropped")


def test_bad_input_creates_nothing(nodes):
    node = nodes[0]
    for body, text in (({"limit": {}}, '"limit" is unknown'), ({"name": "x"}, '"name" is unknown'), ({"limits": {"rows": 1}}, '"rows" is unknown'),
                       ({"limits": []}, "an object"), ({"limits": {"size": -1}}, "integer"), ({"limits": {"size": "1"}}, "integer"),
                       ({"limits": {"statement_timeout": 5}}, "duration"), ({"from": "../x"}, "lower case"), ({"at": 5}, "requires"), ("{", "JSON")):
        refused(node.request("PUT", "/databases/bad", body), 400, text)
    assert node.request("GET", "/databases/bad").status == 404
    for name in "A", "..", "%2e%2e%2fx", "a%00", "a%2Fdb%2Fquery", "a" * 64:
        refused(node.request("PUT", f"/databases/{name}"), 400, "lower case")
    refused(node.request("POST", "/databases/default/snapshot"), 404, "whole cluster")


def test_the_admin_routes_of_sqld(nodes):
    def admin(method, path, body=None):
        return nodes[1].request(method, "/v1/namespaces/" + path, body)

    assert admin("POST", "n1/create", {"max_db_size": "1.5 MiB", "dump_url": None, "allow_attach": False}).status == 200
    refused(admin("POST", "n1/create", {}), 400, "already exists")
    config = admin("GET", "n1/config").json()
    assert config["max_db_size"] == "1572864 B"
    assert admin("POST", "n1/config", config).status == 200
    assert admin("POST", "n1/config", {"max_db_size": "10mb"}).status == admin("POST", "n1/config", {"block_reads": False}).status == 200
    sizes = ("1x", "MB", -1, 0, "9999999PB", [], "1.2.3")
    for key, value in ("block_writes", True), ("jwt_key", "k"), ("dump_url", "file:///a"), *(("max_db_size", v) for v in sizes):
        for path in "n1/config", "n2/create":
            refused(admin("POST", path, {key: value}), 400, key)
    nodes[0].request("POST", "/databases/n1/db/execute", ["CREATE TABLE t AS SELECT 7 AS v"])
    assert admin("POST", "n1/fork/n2").status == 200
    assert values(nodes[0], "n2") == [7]
    assert nodes[0].request("GET", "/databases/n2").json()["limits"] == {"size": 10_000_000}
    assert nodes[0].request("GET", "/v1/namespaces/n1/stats").json() == {"storage_bytes_used": 8192}
    refused(admin("POST", "n1/fork/../x"), 400, "lower case")
    refused(admin("POST", "n1/checkpoint"), 404, "not supported")
    refused(admin("DELETE", "n1/stats/top"), 404, "not supported")
    refused(admin("DELETE", "n1", {"keep_backup": False}), 400, "keep_backup")
    assert admin("DELETE", "n1").status == 200
    assert admin("GET", "n1/config").status == 404
    assert admin("POST", "n1/fork/n3").status == 404


def test_the_admin_routes_check_permissions(cluster):
    node = cluster.start(flags=cluster.credentials("users.json", {"username": "*", "perms": ["ready", "status"], "databases": {
        "own*": ["databases", "load", "backup"], "closed": ["databases"], "other": ["load"]}}))
    for path, body, status in (("own/create", {}, 200), ("closed/create", {}, 200), ("other/create", {}, 401), ("own/config", {"max_db_size": "1GB"}, 401),
                               ("own/fork/other", {}, 401), ("closed/fork/own2", {}, 401), ("own/fork/own2", {}, 200)):
        assert node.request("POST", "/v1/namespaces/" + path, body).status == status, path


# ---- choosing ----

def test_each_way_to_choose(nodes):
    def query(path, headers):
        return nodes[1].request("POST", path + "/db/query", ["SELECT v FROM t"], headers=headers)

    create(nodes[0], "a", "b")
    for headers in {"X-Namespace": "a"}, {"x-namespace-bin": "YQ=="}, {"Host": "A.DB.test.:80"}:
        assert query("", headers).rows() == query("/databases/a", headers).rows() == query("/dev/a", headers).rows() == [["a"]]
        for other in "b", "default":
            refused(query(f"/databases/{other}", headers), 400, "two databases")
        assert nodes[1].request("GET", "/nodes", headers=headers).status == 200
        for prefix in "", "/databases/a":
            moved = nodes[1].request("POST", prefix + "/db/execute?redirect", ["DELETE FROM t"], headers=headers)
            assert moved.headers["Location"].endswith(f":{nodes[0].http}/databases/a/db/execute?redirect")
    for headers in {"x-namespace": ".."}, {"x-namespace-bin": "!"}, {"x-namespace-bin": "YWFh" * 22}, {"Host": "a.b.db.test"}, {"Host": "a" * 64 + ".db.test"}:
        refused(query("", headers), 400, "lower case")
    for host in "db.test", "a.xdb.test":
        refused(query("", {"Host": host}), 200, "no such table")
    refused(nodes[1].request("DELETE", "/databases/a", headers={"x-namespace": "b"}), 400, "two databases")
    refused(nodes[1].request("POST", "/databases/v2/pipeline", {"requests": []}), 404, "slash")
    refused(nodes[1].request("GET", "/databases/b/dump"), 200, "VALUES('b')")
    for name in "b", "'b'":
        refused(nodes[1].request("POST", "/databases/a/db/execute", [f"ATTACH {name} AS b"]), 200, "ATTACH is not supported")


def test_an_unknown_name(nodes):
    for node in nodes[:2]:
        for path, body in ("db/transaction", None), ("db/execute?queue", ["SELECT 1"]), ("v2/pipeline", {"requests": []}), ("db/request", ["SELECT 1"]):
            refused(node.request("POST", f"/databases/none/{path}", body), 404, "PUT /databases/none")
        with contextlib.closing(WebSocket(node, path="/databases/none")) as socket:
            assert socket.hello().response(None)["code"] == "NO_DATABASE"


def test_creation_at_first_use(cluster):
    node = cluster.start(flags=["-database-auto-create", *cluster.credentials(
        "users.json", {"username": "*", "perms": ["ready", "status"], "databases": {"new*": ["query", "execute", "databases"], "old*": ["query", "execute"]}})])
    for i, (path, body) in enumerate((("db/transaction", None), ("db/execute?queue&wait", ["CREATE TABLE t(v)"]), ("db/query", ["SELECT 1"]),
                                      ("v2/pipeline", {"requests": []}))):
        assert [node.request("POST", f"/databases/{name}{i}/{path}", body).status for name in ("new", "old", "other")] == [200, 404, 401]
    with contextlib.closing(WebSocket(node, path="/databases/new4")) as socket:
        assert socket.hello().response(None) is None
    assert node.request("GET", "/databases/new5").status == 404
    assert [d["name"] for d in node.request("GET", "/databases?after=default").json()["databases"]] == [f"new{i}" for i in range(5)]


# ---- state between requests ----

def begin(node, name, mode="write"):
    return "/db/transaction/" + node.request("POST", f"/databases/{name}/db/transaction?mode={mode}").json()["transaction"]


def pipeline(node, name, baton, *texts):
    return node.request("POST", f"/databases/{name}/v3/pipeline", {"baton": baton, "requests": [{"type": "execute", "stmt": {"sql": sql}} for sql in texts]})


def replace(node, name, how):
    method, body = ("DELETE", None) if how == "drop" else ("PATCH", {"name": name + "-old"})
    assert node.request(method, f"/databases/{name}", body).status == 200
    create(node, name)


INSERT = "INSERT INTO t VALUES(1)"


def test_transactions_are_independent_and_stay_in_their_database(nodes):
    create(nodes[0], "t1", "t2")
    paths = {name: begin(nodes[1], name) for name in ("t1", "t2")}
    for name, path in paths.items():
        assert "error" not in nodes[2].request("POST", path, [INSERT], headers={"Host": f"{name}.db.test"}).text
    key = {"Idempotency-Key": "k"}
    for node in nodes[1:]:
        for prefix in "", "/databases/t2":
            for method, end, body in ("POST", "", [INSERT]), ("POST", "/commit", None), ("DELETE", "", None):
                refused(node.request(method, prefix + paths["t1"] + end, body), 400, "another name")
    for name, path in paths.items():
        for _ in range(2):
            assert nodes[0].request("POST", f"/databases/{name}{path}/commit", headers=key).json() == {"results": []}
        assert values(nodes[0], name) == [name, 1]
    replace(nodes[0], "t1", "rename")
    for prefix in "", "/databases/t1", "/databases/t2":
        refused(nodes[0].request("POST", prefix + paths["t1"] + "/commit", headers=key), 410, "not known")


def test_a_baton_stays_in_its_database(nodes):
    create(nodes[0], "s1", "s2")
    for first in "SELECT 1", "BEGIN":
        for name, other in ("s1", "s2"), ("s1", "default"), ("default", "s1"):
            baton = pipeline(nodes[1], name, None, first).json()["baton"]
            refused(pipeline(nodes[2], other, baton, INSERT), 400, "another name")
            assert "error" not in pipeline(nodes[2], name, baton, "SELECT 1").text
    refused(nodes[1].request("POST", "/databases/s2/v3/cursor", {"batch": {"steps": [{"stmt": {"sql": "SELECT v FROM t"}}]}}), 200, '"value":"s2"')


@pytest.mark.parametrize("how", ["drop", "rename"])
@pytest.mark.parametrize("at", [0, 1])
def test_nothing_reaches_a_new_database_with_the_same_name(nodes, how, at):
    node, name = nodes[at], f"x-{how}{at}"
    create(nodes[0], name)
    new, reading, writing = (f"/databases/{name}" + begin(node, name, "deferred") for _ in range(3))
    assert node.request("POST", reading, ["SELECT v FROM t"]).rows() == [[name]]
    assert "error" not in node.request("POST", writing, [INSERT]).text
    batons = [pipeline(node, name, None, sql).json()["baton"] for sql in ("SELECT 1", "BEGIN")]
    with contextlib.closing(WebSocket(node, path=f"/databases/{name}/")) as socket:
        socket.hello().send("open_stream", stream_id=1)
        assert socket.run("SELECT v FROM t") == [[name]]
        replace(nodes[0], name, how)
        assert socket.hello().run(INSERT) == socket.run("SELECT v FROM t") == "NO_DATABASE"
    for path, body in (new, [INSERT]), (reading, ["SELECT v FROM t"]), (writing + "/commit", None):
        refused(node.request("POST", path, body), 409, "dropped or renamed")
    assert values(node, name) == [name]  # the node has the new catalog now
    for baton, status in zip(batons, (404, 200)):
        refused(pipeline(node, name, baton, INSERT, "COMMIT"), status, "dropped or renamed")
    assert values(node, name) == [name]
    if how == "rename":  # its writer is free
        assert "error" not in node.request("POST", f"/databases/{name}-old/db/execute", ["INSERT INTO t VALUES(2)"]).text
        assert values(node, name + "-old") == [name, 2]


@pytest.mark.parametrize("how", ["drop", "rename"])
def test_a_queue_delays_no_other_and_follows_its_database(nodes, how):
    def queue(name, flags, body):
        assert "sequence_number" in nodes[1].request("POST", f"/databases/{name}/db/execute?queue{flags}", body).json()

    slow, fast = f"slow-{how}", f"fast-{how}"
    create(nodes[0], slow, fast)
    holder = f"/databases/{slow}" + begin(nodes[0], slow)
    assert "error" not in nodes[0].request("POST", holder, ["DELETE FROM t"]).text
    for i in range(3):
        queue(slow, "", [["INSERT INTO t VALUES(?)", i]])
        queue(fast, "&wait", [INSERT])  # each time in a new queue, which must not repeat a key
    assert values(nodes[0], fast) == [fast, 1, 1, 1]
    assert values(nodes[0], slow) == [slow]
    replace(nodes[0], slow, how)
    nodes[0].request("DELETE", holder)
    if how == "rename":
        queue(slow + "-old", "&wait", [])
        assert values(nodes[0], slow + "-old") == [slow, 0, 1, 2]
    else:
        until(lambda: re.search(f"for the database {slow}: .*; dropped", nodes[1].log()), "the batch is discarded")
    queue(slow, "&wait", [])
    assert values(nodes[0], slow) == [slow]


@pytest.mark.parametrize("how", ["drop", "rename"])
def test_pages_do_not_reach_a_new_database_with_the_same_name(nodes, how):
    name, first = f"pages-{how}", struct.pack("<I", 1)

    def send(*arguments, **fields):
        return page_protocol.send(nodes[1], *arguments, database=name, **fields)

    nodes[0].request("PUT", f"/databases/{name}")
    version = page_protocol.reply(send(page_protocol.LOCK, transaction=1)).version
    assert send(page_protocol.READ, version, first).status == 200
    replace(nodes[0], name, how)
    assert send(page_protocol.SYNC, version).status == 200
    refused(send(page_protocol.READ, version, first), 404, "dropped or renamed")
