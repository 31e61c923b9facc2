"""Change capture and the change stream with real processes (docs/reference/changes.md)."""
import glob
import http.server
import json
import os
import socket
import ssl
import subprocess
import threading
import time
import urllib.request

import pytest

from harness import until, wait_leader

pytestmark = pytest.mark.quick


QUICK = {"max_batch_delay": "10ms", "transmit_min_backoff": 5000000, "high_watermark_interval": "50ms"}
LOAD_GAP = {"op": "GAP", "error": "a file has replaced the database"}
OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def serve(respond, context=None):
    """Returns the URL of a server. respond(body) gives (status, headers); status None closes the connection."""
    class Handler(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_POST(self):
            status, headers = respond(self.rfile.read(int(self.headers["Content-Length"])))
            self.close_connection = status is None
            if status:
                self.send_response_only(status)
                for name, value in {"Content-Length": "0", **headers}.items():
                    self.send_header(name, value)
                self.end_headers()

    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    server.handle_error = lambda *_: None  # nodes are killed within requests
    if context:
        server.socket = context.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"{'https' if context else 'http'}://127.0.0.1:{server.server_port}/"


class Receiver:
    """url: a redirecting proxy → a proxy that fails as `faults` and `down` say → the receiver."""

    def __init__(self):
        self.groups, self.faults, self.down, self.requests = [], [], False, 0
        self.direct = serve(self.store)
        self.failing = serve(self.forward)
        self.url = serve(lambda _: ((307, 308)[self.requests % 2], {"Location": self.failing}))

    has_schema = False  # otherwise it drops the groups that create tables

    def store(self, body):
        envelope = json.loads(body)
        self.groups += [{**envelope, **group} for group in envelope.pop("payload") if self.has_schema or "name" not in group["events"][0]]
        return 202, {}

    def forward(self, body):
        self.requests += 1
        if self.down:
            return 503, {}
        fault = self.faults.pop(0) if self.faults else None
        if isinstance(fault, int):
            return fault, {}
        with OPENER.open(self.direct, body) as reply:
            return None if fault == "lost reply" else reply.status, {}

    def rowids(self):
        return list(dict.fromkeys(e.get("new_row_id") for g in self.groups for e in g["events"] if e != LOAD_GAP))

    def wait(self, count):
        until(lambda: count in self.rowids(), f"row {count} at the receiver")
        assert self.rowids() == list(range(1, count + 1)), f"rows: {self.rowids()}"


def flags_of(cluster, name, config):
    if isinstance(config, str):
        return ["-cdc-config", config]
    return ["-cdc-config", cluster.write_json(name + ".json", {**QUICK, **config})]


@pytest.fixture(autouse=True)
def no_proxy(monkeypatch):
    monkeypatch.setenv("no_proxy", "*")


def launch(cluster, name, config, *flags):
    return cluster.node(name, flags=[*flags_of(cluster, name, config), *flags]).start()


def start(cluster, name, config, *flags):
    node = launch(cluster, name, config, *flags)
    node.wait_ready()
    node.execute("CREATE TABLE a(op); CREATE TABLE b(op)")
    return node


def insert(node, count=1):
    for _ in range(count):
        node.execute("INSERT INTO a VALUES('x')")


def status(node):
    return node.status()["cdc"]


def stop(node):
    node.terminate()
    assert node.process.returncode == 0, node.tail()


def changes(node, query):
    return [json.loads(line) for line in node.request("GET", "/db/changes?nofollow&" + query).body.splitlines()]


def test_delivery(cluster):
    r = Receiver()
    node = start(cluster, "one", {"endpoint": r.url.replace("//", "//u:secret@"), "service_id": "s"}, "-on-disk")
    assert "//xxxxx@" in status(node)["sink"], status(node)
    r.faults = [201, 204, 301, 400, 500]  # O3.12
    insert(node)
    r.wait(1)
    assert ([(g["service_id"], g["node_id"], g["events"]) for g in r.groups] ==
         [("s", "one", [{"op": "INSERT", "table": "a", "new_row_id": 1, "after": {"op": "x"}}])]), r.groups  # O3.1
    r.faults = [503, "lost reply", None] * 3
    insert(node, 49)
    r.wait(50)
    assert len({g["index"] for g in r.groups}) == 50, "one index for each insert"  # O3.2
    r.down = True  # O3.6, O3.7, O3.14
    insert(node)
    node.request("POST", "/snapshot")
    insert(node)
    node.kill()
    node.start().wait_ready()
    r.down = False
    r.wait(52)
    until(lambda: status(node)["highwater_mark"] >= max(g["index"] for g in r.groups), "the mark")
    stop(node)
    count, index = len(r.groups), r.groups[-1]["index"]
    node.start().wait_ready()
    for path in ("/db/load", "/boot"):  # O3.15
        assert node.send("POST", path, node.request("GET", "/db/backup").body, "application/octet-stream").status == 200, path
        insert(node)
    node.execute("VACUUM")
    transaction = "/db/transaction/" + node.request("POST", "/db/transaction").json()["transaction"]
    deleted = node.request("POST", transaction, ["DELETE FROM a"])
    assert b'"rows_affected":54' in deleted.body, deleted.body
    node.request("DELETE", transaction)
    insert(node)
    r.wait(55)
    assert len(r.groups) == count + 5, r.groups[count:]  # O3.8; each load is a GAP
    ops = [e["op"] for g in changes(node, f"after={index}") for e in g["events"]]
    assert ops == ["LOAD", "INSERT", "LOAD", "INSERT", "VACUUM", "INSERT"], ops
    stop(node)


def test_cluster(cluster):
    r = Receiver()
    nodes = cluster.three(flags=flags_of(cluster, "three", {"endpoint": r.url}))
    leader = wait_leader(nodes)
    leader.execute("CREATE TABLE a(op)")
    insert(leader, 20)
    r.wait(20)
    assert [g["node_id"] for g in r.groups] == [leader.name] * 20, r.groups  # O3.3
    until(lambda: all(s["highwater_mark"] >= r.groups[-1]["index"] and s["fifo"]["length"] == 0
                      for s in map(status, nodes)), "the mark on all nodes")  # O3.9
    until(lambda: changes(nodes[1], "after=0") == changes(nodes[2], "after=0"), "equal streams")
    r.down = True
    insert(leader, 5)
    until(lambda: status(leader)["fifo"]["has_next"], "a queue")
    leader.kill()  # O3.4
    r.down = False
    insert(wait_leader(nodes, 30), 5)
    r.wait(30)


def test_options(cluster):
    cert, key = (os.path.join(cluster.root, name) for name in ("cert.pem", "key.pem"))
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=hooks.test",
                    "-keyout", key, "-out", cert], check=True, capture_output=True)
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=cert)
    context.load_cert_chain(cert, key)
    context.verify_mode = ssl.CERT_REQUIRED
    r = Receiver()
    r.has_schema = True
    url = serve(r.forward, context)
    tls = {"ca_cert_file": cert, "cert_file": cert, "key_file": key}
    node = start(cluster, "options", {"endpoint": url, "row_ids_only": True, "table_filter": r"(?i)\A(?:A|\.[\pL\w\-]+?\d)$",
                                    "max_batch_size": 1, "transmit_max_retries": 2, "transmit_retry_policy": 1,
                                    "tls": {**tls, "server_name": "hooks.test"}})
    until(lambda: r.groups, "the event for the new table")
    r.groups.clear()
    r.has_schema = False
    r.faults = [500, 500]
    insert(node)
    node.execute("INSERT INTO b VALUES(1)")
    insert(node)
    until(lambda: r.groups, "a group")
    assert r.groups[0]["events"] == [{"op": "INSERT", "table": "a", "new_row_id": 2}], r.groups  # O3.10, O3.11
    assert node.request("GET", "/debug/vars").json()["cdc.service"]["dropped_failed_to_send"] == 1, "one dropped"  # O3.13
    stop(node)
    r.groups.clear()
    config = {"endpoint": url, "tls": {"cert_file": cert, "key_file": key, "server_name": "hooks.test"}}
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("SSL_CERT_FILE", cert)
        node = start(cluster, "variable", config)
    insert(node)
    until(lambda: r.groups, "a group for a server that SSL_CERT_FILE trusts")
    stop(node)
    for name, config, message in [("name", {"endpoint": url, "tls": tls}, "certificate"),
                                ("slow", {"endpoint": serve(lambda _: time.sleep(60)), "transmit_timeout": "50ms"}, "timed out"),
                                ("out", "stdout", '{"node_id":"out","payload":[{"index":')]:
        node = start(cluster, name, config)
        insert(node)
        until(lambda: message in node.log(), message)
        stop(node)


def test_refusals(cluster):
    for i, (config, message, *flags) in enumerate([
            ("stdout", "non-voting", "-raft-non-voter"),  # O3.16
            ("ftp://x", 'unsupported scheme "ftp"'), ("/none", "-cdc-config: no such file"),
            ("http://[::x]/", "not a valid URL"),
            ({}, "endpoint is required"), ({"endpoint": "stdout", "table_filter": "a\\"}, "table_filter"),
            ({"endpoint": "stdout", "max_batch_delay": "soon"}, "max_batch_delay must be a duration")]):
        node = launch(cluster, f"bad{i}", config, *flags)
        assert node.process.wait(30) == 1, node.tail()
        assert message in node.log(), node.tail()


def test_nofollow_has_acknowledged_writes(cluster):
    """The leader stores the rows of an entry after it has responded."""
    node = start(cluster, "acknowledged", {"endpoint": "stream"})
    insert(node)
    index = changes(node, "after=0")[-1]["index"]
    body = '["INSERT INTO a VALUES(12345)"]'
    with socket.create_connection(("127.0.0.1", node.http), 30) as s:  # pipelined, so the second request follows at once
        s.sendall(f"POST /db/execute HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(body)}\r\n\r\n{body}"
                  f"GET /db/changes?nofollow&after={index} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n".encode())
        responses = s.makefile("rb").read()
    assert b":12345" in responses, responses
    stop(node)


def test_long_list_of_tables(cluster):
    """Each event was compared with each name on the event loop, so one request could stop the node for minutes."""
    node = start(cluster, "tables", {"endpoint": "stream"})
    insert(node)
    node.execute("INSERT INTO b VALUES(1)")
    names = [f"{letter}{number}" for number in range(333) for letter in "aBc"]
    groups = changes(node, "after=0&tables=" + ",".join([*names[:500], "B", *names[500:]]))
    assert {event["table"] for group in groups for event in group["events"] if "table" in event} == {"b"}
    refused = node.request("GET", "/db/changes?nofollow&tables=" + ",".join([*names, "a", "b"]))
    assert refused.status == 400, refused
    assert b"more than 1000 names" in refused.body, refused
    stop(node)


def test_stream(cluster):
    node = start(cluster, "stream", {"endpoint": "stream", "retention_bytes": 65536})
    url = f"http://127.0.0.1:{node.http}/db/changes"
    live = OPENER.open(url + "?tables=c,B", timeout=30)  # O3.19
    index = json.loads(live.readline())["index"]
    insert(node)
    text = '\n,{"op":"x","table":"a"'
    node.execute("INSERT INTO a VALUES(1); INSERT INTO b VALUES(?); INSERT INTO a VALUES(2)", text)
    group = next(g for g in map(json.loads, live) if g["events"])
    assert [e["after"] for e in group["events"]] == [{"op": text}], group
    headers = {"Accept": "text/event-stream", "Last-Event-ID": str(index + 1)}
    body = OPENER.open(urllib.request.Request(url + "?after=0&nofollow", headers=headers)).read().decode()
    assert body.startswith(f"id: {index + 2}\ndata: {{"), body
    assert body.endswith("}\n\n"), body
    for query in ("after=-1", "after=", "after=" + "9" * 20, "fmt=x"):
        assert node.request("GET", "/db/changes?" + query).status == 400, query
    with urllib.request.urlopen(url + "?nofollow") as response:
        cluster = response.headers["X-Rqlite-Cluster"]
    assert cluster == node.status()["store"]["cluster_id"], cluster
    for given, status in ((cluster, 200), ("0" * 16, 409)):
        assert node.request("GET", "/db/changes?nofollow&cluster=" + given).status == status, given
    for _ in range(8):
        node.execute("INSERT INTO a VALUES(zeroblob(15000))")
    changes(node, f"after={index + 9}")  # returns when the last rows are stored
    files = os.path.join(node.folder, "cdc", "*.changes")
    until(lambda: len(glob.glob(files)) == 4, "old changes are deleted")
    gone = node.request("GET", "/db/changes?after=0")  # O3.20
    assert gone.status == 410, gone.body
    rest = f"after={gone.json()['available_after']}"
    assert [g["index"] - index for g in changes(node, rest)] == [8, 9, 10], "the remaining history"
    with open(sorted(glob.glob(files))[1], "r+b") as f:
        f.seek(100)
        f.write(b"damage")
    assert changes(node, rest)[1]["available_after"] == index + 9, "damage is reported"
    stop(node)  # with an open stream
    node.flags = []
    node.start().wait_ready()
    assert node.request("GET", "/db/changes").status == 404, "no stream without the flag"
