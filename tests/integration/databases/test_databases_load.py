"""Loads and forks of databases other than `default` (docs/reference/databases.md)."""
import base64
import concurrent.futures
import gzip
import hashlib
import socket

from common import BOTH_MODES, post_file
from harness import until
from integration.backup.test_load import follower_of, leftovers, make_file
from integration.backup.test_resumed_load import drain
from integration.databases.test_databases_shell import shell

SUMMARY = "SELECT count(*), min(marker), max(marker) FROM t"


def create(node, name, body=None):
    response = node.request("PUT", f"/databases/{name}", body, 120)
    assert response.status == 201, response


def query(node, name, sql=SUMMARY):
    return node.request("POST", f"/databases/{name}/db/query?level=linearizable&linearizable_timeout=30s", [sql], 60)


def rows(node, name, sql=SUMMARY):
    return query(node, name, sql).json()["results"][0]["values"]


def begin(node, line, body, headers=""):
    """Returns a connection on which half of the body was sent."""
    s = socket.create_connection(("localhost", node.http), 60)
    s.sendall(f"{line} HTTP/1.1\r\nHost: localhost\r\n{headers}Content-Length: {len(body)}\r\n\r\n".encode() + body[:len(body) // 2])
    return s


@BOTH_MODES
def test_several_databases_load_at_once(cluster, tmp_path, flags):
    nodes = cluster.three(flags)
    leader, follower = follower_of(nodes)
    names = ["default", "a", "b", "c", "d", "e"]

    def load(name):
        if name != "default":
            create(leader, name)
        path = make_file(tmp_path / name, 3000, page=512 if name == "b" else 4096, marker=name)
        return post_file(leader if name == "a" else follower, path, f"/databases/{name}/db/load")

    with concurrent.futures.ThreadPoolExecutor(len(names)) as pool:
        assert set(pool.map(load, names)) == {(200, '{"results":[]}')}
    assert post_file(follower, tmp_path / "a", "/databases/unknown/db/load")[0] == 404
    for node in nodes:
        assert [rows(node, name) for name in names] == [[[3000, name, name]] for name in names]
        assert not leftovers(node)
    assert follower.request("POST", "/databases/a/db/load", gzip.compress(b"DELETE FROM t WHERE id > 1;")).status == 200
    assert [rows(leader, name)[0][0] for name in ("a", "default")] == [1, 3000]


def test_a_suspended_load_belongs_to_its_database(cluster, tmp_path):
    node = cluster.start()
    body = make_file(tmp_path / "f", 6000).read_bytes()
    digest = f"sha-256=:{base64.b64encode(hashlib.sha256(body).digest()).decode()}:"

    def post(name, part, offset):
        return node.request("POST", f"/databases/{name}/db/load", part, 60, headers={"Repr-Digest": digest, "Upload-Offset": offset})

    def offset_of(name):
        return int(post(name, b"", 0).headers["Upload-Offset"])

    for name in "ab":
        create(node, name)
        assert offset_of(name) == offset_of("default") == 0
        with begin(node, f"POST /databases/{name}/db/load", body, f"Repr-Digest: {digest}\r\n") as s:
            drain(s)
    a, b = offset_of("a"), offset_of("b")
    assert a > 0
    assert b > 0
    assert node.request("DELETE", "/databases/b").status == 200
    create(node, "b")
    assert post("b", body[b:], b).status == 409
    assert post("a", body[a:], a).status == 200
    assert rows(node, "a") == [[6000, "v", "v"]]
    assert rows(node, "b", "SELECT count(*) FROM sqlite_schema") == [[0]]


@BOTH_MODES
def test_files_and_forks_become_new_databases(cluster, tmp_path, flags):
    nodes = cluster.three(flags)
    leader, follower = follower_of(nodes)
    body = make_file(tmp_path / "f", 6000).read_bytes()
    for bad, status in (body[:-4096], 400), (gzip.compress(b"CREATE nothing;"), 400), ({"from": "unknown"}, 404):
        assert follower.request("PUT", "/databases/a", bad, 60).status == status
        assert leader.request("GET", "/databases/a").status == 404
    create(follower, "a", body)
    create(follower, "b", {"from": "a", "limits": {"transactions": 7}})
    assert leader.request("POST", "/databases/b/db/execute", ["DELETE FROM t WHERE id > 2"]).status == 200
    create(leader, "c", {"from": "b"})
    create(leader, "empty", {"from": "default"})
    create(leader, "text", gzip.compress(b"CREATE TABLE t AS SELECT 1 AS marker;"))
    assert [follower.request("PUT", f"/databases/{name}", {"from": "c"}).status for name in ("a", "default")] == [409, 409]
    assert leader.request("GET", "/databases/b").json()["limits"] == {"transactions": 7}
    follower.kill()
    follower.start().wait_ready()
    for node in nodes:
        assert [rows(node, name)[0][0] for name in ("a", "b", "c", "text")] == [6000, 2, 2, 1]
        assert rows(node, "empty", "SELECT count(*) FROM sqlite_schema") == [[0]]


def test_an_interrupted_creation_frees_its_name(cluster, tmp_path):
    node = cluster.start()
    body = make_file(tmp_path / "f", 100).read_bytes()
    with begin(node, "PUT /databases/a", body):
        until(lambda: node.request("GET", "/databases/a").status == 200, "the incomplete database")
        for path, content in ("query", ["SELECT 1"]), ("load", b"CREATE TABLE t(x);"), ("load", body), ("restore", None):
            assert "still being created" in node.request("POST", f"/databases/a/db/{path}", content).text
        assert "being created" in shell(node, ".databases")
        for content in None, {"from": "default"}:  # 409 would tell a client that its earlier attempt has succeeded
            response = node.request("PUT", "/databases/a", content)
            assert (response.status, "still being created" in response.text) == (503, True), response
    until(lambda: node.request("GET", "/databases/a").status == 404, "its removal")


def test_a_start_removes_the_file_of_a_crashed_creation(cluster, tmp_path):
    node = cluster.start()
    with begin(node, "PUT /databases/lost", make_file(tmp_path / "f", 100).read_bytes()):
        until(lambda: leftovers(node), "the file")
        node.kill()
    node.start().wait_ready()
    assert not leftovers(node)


def test_a_size_limit_also_limits_the_received_file(cluster):
    node = cluster.start()
    create(node, "a", {"limits": {"size": 100000}})
    assert "larger than the limit" in node.request("POST", "/databases/a/db/load", gzip.compress(bytes(1 << 20)) * 100, 60).text


def test_a_fork_needs_the_permission_to_read_its_source(cluster):
    users = [{"username": "*", "perms": ["ready", "status"]},
             {"username": "u", "password": "p", "perms": ["databases"], "databases": {"u-*": ["load", "backup"]}}]
    node = cluster.start(flags=["-auth", cluster.write_json("users.json", users)])

    def put(name, body=None):
        return node.request("PUT", f"/databases/{name}", body, headers={"Authorization": "Basic dTpw"}).status

    assert put("u-1") == 201
    assert put("other") == 201
    assert [put("u-2", {"from": source}) for source in ("other", "default", "unknown", "u-1")] == [401, 401, 401, 201]
    assert put("another", {"from": "u-1"}) == 401
