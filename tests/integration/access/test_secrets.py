"""Logs and diagnostics contain no secret and no value of a user. Each input has a marker, and all outputs are searched for it."""
import json
import pathlib
import re

import pytest

from harness import eventually, until
from harness.fake_node import FakeNode, Reply
from harness.mount import Mount

MARKER = re.compile(r"hush\w*|7654321", re.I)
DIAGNOSTICS = ["/status", "/debug/vars", "/debug/pprof/cmdline", "/metrics", "/health", "/activity", "/metrics/samples", "/nodes?nonvoters", "/readyz",
               "/db/statements?all"]


@pytest.fixture
def server():
    """Stands for every other service, and refuses each request."""
    with FakeNode({"": Reply(403, b"")}) as fake:
        yield f"127.0.0.1:{fake.port}"


def leaks(node, user=None):
    """Returns the lines with a marker, from the log and the diagnostics."""
    texts = [node.request("GET", path + ("?timeout=100ms" if "?" not in path else ""), user=user).text for path in DIAGNOSTICS if node.running()]
    return [text[max(0, found.start() - 150):found.end()] for text in (*texts, node.log()) for found in MARKER.finditer(text)]


def test_a_working_node_shows_no_marker(cluster, server):
    store = {"type": "s3", "interval": "100ms", "sub": {"endpoint": f"http://{server}", "access_key_id": "id", "secret_access_key": "hush_store",
                                                        "region": "r", "bucket": "b", "path": "p", "force_path_style": True}}
    node = cluster.start_then_add("1", ["-log-slow", "1ms", "-log-level", "debug", "-tx-lock-idle", "50ms", "-http-pprof",
                                        f"-cdc-config=http://hush_user:hush_password@{server}/hooks/hush_path?token=hush_query",
                                        "-otlp-endpoint", f"hush_otlp@{server}", "-otlp-insecure", "-otlp-interval", "100ms",
                                        "-auto-backup", cluster.write_json("backup.json", store)])
    slow = "(WITH RECURSIVE c(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c LIMIT 50000) SELECT max(n) FROM c)"
    for sql in ["CREATE TABLE \"card\"(\"number\" UNIQUE DEFAULT 'hush_default', pin CHECK(pin <> 'hush_check')) /* hush_comment */",
                "CREATE TABLE IF NOT EXISTS \"copy\" AS SELECT 'hush_copy' AS a, \"hush_quoted\" AS b",
                "CREATE TRIGGER guard BEFORE DELETE ON card BEGIN SELECT RAISE(ABORT, 'hush_raise'); END",
                f"INSERT INTO \"card\"(\"number\", pin) VALUES('hush_slow', 7654321 + {slow})",
                f"UPDATE \"card\" SET \"pin\" = \"hush_string\" WHERE {slow} -- hush_comment",
                f"UPDATE \"card\" SET \"pin\" = 'hush_update' WHERE {slow}", 'DROP TABLE IF EXISTS "copy"']:
        node.execute(sql)
    node.rows(f"SELECT 'hush_read', x'7654321f', {slow}")
    for sql in ["INSERT INTO card VALUES('O'hush_misplaced', 1)", "INSERT INTO card VALUES(hush_column, 1)", "DELETE FROM card",
                "INSERT INTO card VALUES('hush_slow', 1)", "INSERT INTO card VALUES(json_extract('{}', 'hush_json'), 1)"]:
        node.request("POST", "/db/execute?queue", [sql])
    node.request("POST", "/db/execute?online", ["INSERT INTO nowhere VALUES('hush_migration')"], timeout_s=60)
    transaction = "/db/transaction/" + node.request("POST", "/db/transaction").json()["transaction"]
    node.request("POST", transaction, ["UPDATE card SET pin = 7654321 WHERE number = 'hush_idle'"]).result()
    found = leaks(node)
    node.execute("DELETE FROM card WHERE number = 'hush_waiting'")
    # The lines must exist, and must still identify their statements.
    lines = ['UPDATE "card" SET "pin" = ? WHERE', 'DROP TABLE IF EXISTS "copy"', "last statement: UPDATE card SET pin = ? WHERE number = ?",
             "UNIQUE constraint failed: card.number", "an attempt of the migration", "to send the changes", "error exporting metrics", "failed to upload",
             f"-cdc-config=http://xxxxx@{server}/xxxxx"]
    until(lambda: all(line in node.log() for line in lines) or found, lambda: f"{[line for line in lines if line not in node.log()]}:\n{node.log()}")
    assert found + leaks(node) == []


def test_a_value_without_quotes_is_not_shown(cluster):
    """Such a statement is invalid, and its value looks like a name."""
    node = cluster.start(flags=["-log-slow", "50ms", "-tx-lock-idle", "1s"])
    node.execute("CREATE TABLE card(number)")
    transaction = "/db/transaction/" + node.request("POST", "/db/transaction").json()["transaction"]
    node.request("POST", transaction, ["INSERT INTO card VALUES(1)", "UPDATE card SET number = hush_holder"])
    found = leaks(node)
    node.request("POST", "/db/execute", ["DELETE FROM card WHERE number = hush_waiting"])
    lines = ["last statement: UPDATE card ...", "for the writer: DELETE FROM card ..."]
    until(lambda: all(line in node.log() for line in lines) or leaks(node), node.tail)
    assert found + leaks(node) == []


def test_refused_credentials_are_not_logged(cluster):
    node = cluster.start(flags=cluster.credentials("users.json", {"username": "*", "perms": ["ready"]},
                                                   {"username": "al", "password": "hush_right", "token": "hush_token_of_al_0123", "perms": ["status"]}))
    for user in "al:hush_wrong", "al:hush_right", "hush_token_of_al_0123:":
        assert node.request("GET", "/db/query?q=SELECT+'hush_query'", user=user).status == 401
    assert node.request("GET", "/db/query", headers={"Authorization": "Bearer hush_token_of_al_0123"}).status == 401
    assert node.log().count("refused user") == 4
    assert leaks(node, "al:hush_right") == []


def stores(server):
    endpoint = f"http://hush_user:hush_password@{server}"
    return {"s3": {"endpoint": endpoint, "access_key_id": "id", "secret_access_key": "hush_key", "region": "r", "bucket": "b", "path": "p"},
            "gcs": {"endpoint": endpoint, "bucket": "b", "name": "n", "credentials_path": "absent"}}


def test_a_node_that_cannot_reach_a_service_or_refuses_a_flag_shows_no_marker(cluster, server):
    consul = {"address": server, "token": "hush_consul", "basic_auth": {"username": "al", "password": "hush_basic"}}
    cases = [["-join", f"http://al:hush_join@{server},http://al:hush/slash@{server}"],
             ["-join", f"al:hush_join@{server}"], ["-join", f"http://al:hush_one,hush_two@{server}"],
             ["-disco-mode", "consul-kv", "-disco-config", json.dumps(consul)],
             ["-disco-mode", "consul-kv", "-disco-config", json.dumps({"address": f"al:hush_address@{server}"})],
             ["-disco-mode", "consul-kv", "-disco-config", f"{{address: {server}, token: hush_invalid}}"],
             ["-disco-mode", "etcd-kv", "-disco-config=" + json.dumps({"endpoints": [f"http://al:hush_etcd@{server}"]})],
             ["-cdc-config", f"htp://al:hush_scheme@{server}"], ["-cdc-config", f"al:hush_file@{server}/hook"],
             ["-cdc-config", json.dumps({"endpoint": f"http://{server}/hush_inline"})],
             ["-auth", '[{"username": "al", "password": "hush_inline"}]'], ["-auto-backup", json.dumps({"type": "s3", "sub": stores(server)["s3"]})],
             ["data", "-cdc-config", f"http://al:hush_late@{server}"],
             *(["-auto-backup", cluster.write_json(f"{kind}.json", {"type": kind, "interval": "1h", "sub": sub})] for kind, sub in stores(server).items())]
    found = []
    for i, flags in enumerate(cases):
        node = cluster.node(str(i), flags=flags).start()
        until(lambda node=node: not node.running() or re.search(r"\[WARN\].*(failed|creating no cluster)", node.log()), node.tail)
        found += eventually(lambda node=node: [leaks(node)], node.tail)[0]
        node.kill()
    assert found == []


@pytest.mark.fuse
def test_a_mount_shows_no_password_of_its_url(cluster, server):
    node = cluster.start(flags=cluster.credentials("users.json", {"username": "*", "perms": ["ready"]},
                                                   {"username": "al", "password": "hush_mount", "perms": ["all"]}))
    mount = Mount(cluster, f"http://al:hush_mount@127.0.0.1:{node.http}", flags=["--single", "app", "--", "sleep", "600"]).start()
    mount.connect()("CREATE TABLE t(a DEFAULT 'hush_schema')")
    refused = Mount(cluster, f"http://al:hush_wrong@{server}", "refused").launch()
    until(lambda: not refused.running() or "[WARN]" in refused.log(), refused.tail)
    applications = node.request("GET", "/applications", user="al:hush_mount").text
    assert MARKER.findall(mount.log() + refused.log() + applications + pathlib.Path("/proc/self/mounts").read_text()) == []
    assert leaks(node, "al:hush_mount") == []


def test_a_secret_in_place_of_a_file_is_not_repeated(cluster):
    there = cluster.write_json("there.json", [])
    others = {"-auth": [], "-auth-jwt-key-file": [], "-node-secret-file": [], "-auto-backup": [], "-auto-restore": [], "-cdc-config": [],
              "-disco-config": ["-disco-mode=consul-kv"], "-http-key": ["-http-cert", there], "-node-key": ["-node-cert", there],
              "-otlp-key": ["-otlp-cert", there, "-otlp-endpoint=localhost:1"]}
    for flag, more in others.items():
        for given in [flag, "host/h?token=hush"], [f"-{flag}=hush{'0' * 300}"]:
            node = cluster.node(f"n{len(cluster.nodes)}", flags=[*more, *given]).start()
            node.exits_with(1, f"{flag}>: not found" if flag == "-auto-restore" else f"{flag}: no such file")
            assert "hush" not in node.log(), flag


def test_a_member_does_not_show_a_missing_file_of_restores(cluster):
    node = cluster.start()
    assert node.request("POST", "/db/execute", ["CREATE TABLE t(v)"]).status == 200
    node.terminate()
    node.flags = ["-auto-restore", "hush"]
    node.start().wait_ready()
    assert "hush" not in node.log() + node.request("GET", "/status").text + node.request("GET", "/debug/vars").text
