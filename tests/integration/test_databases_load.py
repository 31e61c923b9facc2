"""Loads, forks and VACUUM in databases other than `default` (docs/use/databases.md)."""
import base64
import concurrent.futures
import gzip
import hashlib
import socket

from common import BOTH_MODES, post_file
from test_load import follower_of, leftovers, make_file
from test_resumed_load import drain

SUMMARY = "SELECT count(*), min(marker), max(marker) FROM t"


def create(node, name, body=None):
    response = node.request("PUT", f"/databases/{name}", body, 120)
    assert response.status in (200, 201), response


def query(node, name, sql=SUMMARY):
    return node.request("POST", f"/databases/{name}/db/query?level=linearizable&linearizable_timeout=30s", [sql], 60)


def rows(node, name, sql=SUMMARY):
    return query(node, name, sql).json()["results"][0]["values"]


def begin(node, line, body, headers=""):
    """Returns a connection on which half of the body was sent."""
    s = socket.create_connection(("localhost", node.http), 60)
    s.sendall(f"{line} HTTP/1.1\r\nHost: n\r\n{headers}Content-Length: {len(body)}\r\n\r\n".encode() + body[:len(body) // 2])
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
    assert a > 0 and b > 0
    assert node.request("DELETE", "/databases/b").status == 200
    create(node, "b")
    assert post("b", body[b:], b).status == 409
    assert post("a", body[a:], a).status == 200
    assert rows(node, "a") == [[6000, "v", "v"]]
    assert rows(node, "b", "SELECT count(*) FROM sqlite_schema") == [[0]]
