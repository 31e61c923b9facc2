"""The flags -log-…, the lines that clients can cause, and the messages to systemd (reference/daemon.md, "The log" and "Start")."""
import datetime
import json
import os
import re
import socket

import pytest

from harness import eventually

SLOW = "WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM c WHERE i < 1000000) "


def test_json(cluster):
    node = cluster.start(flags=["-log-format=json", "-log-timezone=Asia/Kathmandu"])
    node.execute('CREATE TABLE "a\\\nb é"(x)')
    node.execute(f"CREATE TABLE long({','.join(f'é{i}' for i in range(500))})")
    node.terminate()
    lines = [json.loads(line) for line in node.log().splitlines()]
    assert {tuple(line) for line in lines} == {("time", "level", "component", "message")}
    assert [line["message"] for line in lines if line["component"] == "schema"][0].endswith('CREATE TABLE "a\\ b é"(x)')
    time = datetime.datetime.fromisoformat(lines[-1]["time"])
    assert time.utcoffset() == datetime.timedelta(hours=5, minutes=45)
    assert abs(time - datetime.datetime.now(datetime.timezone.utc)) < datetime.timedelta(seconds=30)


def test_local_time_zone_does_not_change_sql(cluster):
    node = cluster.node("1", flags=["-log-timezone=local"])
    node.env = {"TZ": "XYZ+03:30"}
    node.start().wait_ready()
    assert re.search(r"^\[store\] \d{4}/\d\d/\d\d \d\d:\d\d:\d\d-03:30 opening store", node.log(), re.M)
    assert node.rows("SELECT datetime(0, 'unixepoch', 'localtime')") == [["1970-01-01 00:00:00"]]


@pytest.mark.parametrize("flag", ["-log-level=loud", "-log-format=xml", "-log-timezone=Europe/Atlantis", "-log-timezone=Europe"])
def test_invalid_values(cluster, flag):
    status, _, errors = cluster.run(flag, os.path.join(cluster.root, "data"))
    assert status == 1, errors
    assert errors.startswith("fatal: " + flag.split("=")[0]), errors


def test_slow_requests(cluster):
    node = cluster.node("1", flags=["-log-slow=20ms", "-log-level=warn"]).start()
    eventually(node.ready, "the node is ready")
    node.execute("CREATE TABLE t(x)")
    node.execute(SLOW + "INSERT INTO t SELECT count(*) || ? FROM c", "a private value")
    node.rows(SLOW + "SELECT count(*) FROM c")
    assert re.search(r"\[WARN\] a write with 1 statement took \d+ ms[\w ]*: WITH .* INSERT INTO t", node.log())
    assert re.search(r"\[WARN\] a read with 1 statement took \d+ ms: WITH .* SELECT count", node.log())
    assert "private" not in node.log()
    assert "opening store" not in node.log()


def test_schema_changes(cluster):
    """Each node logs a change once, and not again after a restart. A failed statement changes nothing."""
    nodes = cluster.three(cluster.credentials("users.json", {"username": "ann", "password": "x", "perms": ["all"]},
                                              {"username": "*", "perms": ["ready", "status", "join"]}))
    for sql in ("CREATE TABLE t(x)", "DROP TABLE missing", "INSERT INTO t VALUES(1); drop table t"):
        nodes[1].request("POST", "/db/execute", [sql], user="ann:x")
    eventually(lambda: all("drop table t" in n.log() for n in nodes), "the change is logged")
    nodes[2].kill()
    nodes[2].start().wait_ready()
    for n in nodes:
        assert re.findall(r"^\[schema\] .* index \d+, user ann: *(.*)", n.log(), re.M) == ["CREATE TABLE t(x)", "drop table t"]


def test_refused_logins_are_limited(cluster):
    node = cluster.start(flags=cluster.credentials("users.json", {"username": "*", "perms": ["ready", "status"]}))
    node.request("GET", "/db/query?q=SELECT+1")
    assert "refused user" not in node.log(), "a client may send its credentials only after the first 401"
    for i in range(50):
        node.request("GET", "/db/query?q=SELECT+1", user=f"guess{i}:x")
    assert node.log().count("refused user") == 10
    assert 'rqlited_http_responses_total{status="401"} 51\n' in node.request("GET", "/metrics").text


def test_service_manager(cluster):
    """A node that waits for others is started, or `systemctl start` on the first machine would never return."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(name := f"\0rqlited-test-{os.getpid()}")
        manager.settimeout(20)
        node = cluster.expecting(3)[0]
        node.env = {"NOTIFY_SOCKET": "@" + name[1:]}
        node.start()
        assert manager.recv(100) == b"READY=1"
        assert node.request("GET", "/readyz?noleader").status == 200
        node.process.terminate()
        assert manager.recv(100) == b"STOPPING=1"
