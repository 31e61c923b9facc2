"""Tests the requests of the shell and its handling of unusual responses, with a fake node (fake_node.py).

S… are the facts of docs/reference/shell.md."""
import base64
import gzip
import json
import os
import pty
import re
import select
import socket
import ssl
import subprocess
import tempfile
import time

import pytest

from harness import ROOT, free_ports, in_time, program
from harness.certificates import Certificates
from harness.fake_node import STATUS, FakeNode, Reply, conflict, rows

SHELL = program("rqlite")
LIMIT_S = 30
DONE = Reply(body={"results": [{"last_insert_id": 3, "rows_affected": 2, "time": 8e-05}]})
ONE = rows(["one"], [1])
FLAGS = "&timings=&blob_array=&exact_blobs=&exact_values="


class Played:
    def __init__(self, done):
        self.out, self.err, self.status = done.stdout, done.stderr, done.returncode

    def answers(self):
        """What followed each prompt"""
        return re.split(r"^(?:\S+:\d+\*?|\s+\.\.\.)> |(?<=> )(?:\S+:\d+\*?)> ", self.out, flags=re.M)[1:]


def environment(more=None):
    return {**{k: v for k, v in os.environ.items() if not k.startswith("RQLITE_") and not k.lower().endswith("_proxy")}, **(more or {})}


def play(node, *lines, flags=(), env=None, folder=None):
    """Pipes these lines to the shell, each SQL statement with a semicolon; node None: the flags supply the address.
    The shell continues after errors."""
    address = ["-p", str(node.port)] if node else []
    text = "\n".join(line + ";" if re.match(r"[A-Z].*[^;]$|X$", line) else line for line in lines)
    return Played(subprocess.run([SHELL, *address, "--bail=false", *flags], input=text.encode(), capture_output=True, timeout=LIMIT_S,
                                 env=environment(env), cwd=folder, check=False))


def type_in(node, *lines, flags=()):
    """Types each line at a terminal when the prompt is there, and then Ctrl-D. The output does not go to the terminal."""
    near, far = pty.openpty()
    keys, out = [line + "\n" for line in lines] + ["\x04"], b""
    with subprocess.Popen([SHELL, "-p", str(node.port), "--no-history", *flags], stdin=far, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL,
                          env=environment()) as shell:
        while select.select([shell.stdout], [], [], LIMIT_S)[0] and (more := os.read(shell.stdout.fileno(), 1 << 16)):
            out += more
            if keys and out.endswith(b"> "):
                os.write(near, keys.pop(0).encode())
        os.close(near)
        os.close(far)
    return Played(subprocess.CompletedProcess([], shell.returncode, out, b""))


def after_banner(played):
    return played.out.decode().split("\n", 3)[3]


# ---- start -----------------------------------------------------------------------------------------------------------


@pytest.mark.quick
def test_options():
    for flags in (["-v"], ["--version"]):
        done = play(None, flags=flags)  # S4.1
        assert re.fullmatch(rb"Version [\d.]+, commit \S+, built on .+\ncompatible with rqlite \S+\n", done.out), done.out
        assert done.status == 0, done.out
    assert b"Usage: rqlite" in play(None, flags=["-p=x", "-h"]).out  # S1.3.9
    names = re.findall(r"^  -(\w), --([\w-]+)(\[=.*\])?$", play(None, flags=["help", "options"]).out.decode(), re.M)[:13]
    assert [n[0] for n in names] == list("hasHpPicdkuvt")  # S4.2 S1.2.1
    assert [n[2] for n in names if n[2]] == ["[=http]", "[=127.0.0.1]", "[=4001]", "[=/]", "[=false]", "[=30s]"]
    for flags, text in ((["--nope"], "ERR! undefined option --nope\n"), (["-p", "70000"], "ERR! value overflow\n"),  # S1.3.7 S1.3.8
                        (["-"], "ERR! undefined option -\n"), (["-h", "--nope"], "ERR! undefined option --nope\n")):
        done = play(None, flags=flags)
        # S1.18.1
        assert done.out == b""
        assert done.err.decode() == text
        assert done.status == 1


@pytest.mark.quick
def test_documents():
    """Manual page and completion list every option."""
    names = re.findall(r"^  (?:-\w, )?--([\w-]+)", play(None, flags=["help", "options"]).out.decode(), re.M)
    assert len(names) > 20, names
    for path in ("docs/man/rqlite.1", "tools/completion/rqlite"):
        with open(os.path.join(ROOT, path), encoding="utf-8") as f:
            text = f.read().replace("\\", "")
        missing = [name for name in names if f"--{name}" not in text]
        assert not missing, f"{path}: {missing}"


def test_addresses():
    with FakeNode() as node, FakeNode(host="::1") as six:
        for flags in ([f"--port={node.port}"], ["--port", str(node.port)], [f"-p{node.port}"], [f"-p={node.port}"]):  # S4.4
            assert b"Connected to" in play(None, flags=flags).out
        done = play(node, flags=["-H", "localhost"])
        assert f"Connected to http://localhost:{node.port} running".encode() in done.out  # S1.7.1
        assert f"\nlocalhost:{node.port}> bye~\n".encode() in done.out  # S4.3 S4.14 S1.7.3
        done = play(six, flags=["-H", "::1"])
        assert f"http://[::1]:{six.port} running".encode() in done.out  # S4.5
        assert f"\n[::1]:{six.port}> bye~\n".encode() in done.out
        for url in (f"http://127.0.0.1:{node.port}", f"//127.0.0.1:{node.port}", f"127.0.0.1:{node.port}"):  # S1.4.1 S1.4.5
            assert f"http://127.0.0.1:{node.port} running".encode() in play(None, env={"RQLITE_HOST": url}).out
        assert b"Connected" in play(node, env={"RQLITE_HOST": "http://[bad"}).out  # S4.6
        assert b"Connected" in play(None, flags=[f"rqlite://a:b@127.0.0.1:{node.port}/rq"]).out
        assert node.requests[-1].path == "/rq/status"
        assert b"Connected" in play(node, env={"http_proxy": "http://127.0.0.1:1", "HTTP_PROXY": "http://127.0.0.1:1"}).out  # S1.4.6
    for url, text in (("", "RQLITE_HOST does not contain a hostname"),  # S4.7
                      ("ftp://localhost:4001", "unsupported protocol ftp"),  # S1.4.2
                      ("http://localhost:99999999", "port number 99999999 is outside of valid range [0, 65535]"),  # S1.4.3
                      ("http://localhost:port", "'http://localhost:port' is not an address: use http://host:port")):  # S1.4.4
        done = play(None, env={"RQLITE_HOST": url})
        assert done.out == b""
        assert done.err.decode() == text + "\n"
        assert done.status == 1


def test_first_request():
    with FakeNode(version=None) as node:
        done = play(node)
        assert [(r.method, r.path) for r in node.requests] == [("GET", "/status")]  # S4.13
        assert b"running version unknown\n" in done.out  # S4.11
    for status in (401, 503):
        with FakeNode({"GET /status": Reply(status, b"")}) as node:
            assert b"running version v10\n" in play(node).out  # S4.12 S1.1.2
    with FakeNode({"GET /status": Reply(headers={"x-rqlite-version": "v11"})}) as node:
        assert b"running version unknown\n" in play(node).out  # S1.1.3
    port = free_ports(1)[0]
    done = play(None, flags=["-p", str(port)])
    # S1.16.5
    assert done.out.decode() == f"ERR! Unable to connect to rqlited at http://127.0.0.1:{port} - is it running?\n"
    assert done.status == 1
    assert play(None, flags=["-p", str(port), "-e", "SELECT 1"]).status == 3


def test_credentials():
    with FakeNode() as node:
        play(node, "SELECT 1", flags=["-u", "me:a:b"])  # S1.5.5
        expected = "Basic " + base64.b64encode(b"me:a:b").decode()
        assert [r.headers["Authorization"] for r in node.requests] == [expected] * 2  # S1.5.4
        assert play(node, flags=["-u", "me"]).out == b"ERR! invalid Basic Auth credential format\n"  # S1.5.6
        assert play(node, flags=["-c", "nosuch.pem"]).out == b"ERR! open nosuch.pem: no such file or directory\n"  # S1.1.1
        assert play(node, flags=["-c", SHELL]).out.decode() == f'ERR! failed to load CA certificate(s) for verification in "{SHELL}"\n'  # S1.5.2
        assert len(node.requests) == 2
    refused = Reply(401, b"")
    with FakeNode({p: refused for p in ("GET /", "GET /status", "POST /", "DELETE /")}) as node, tempfile.TemporaryDirectory() as folder:
        commands = ["SELECT 1", ".tables", ".indexes", ".schema", ".status", ".expvar", ".nodes", ".leader", ".ready", ".extensions",
                    ".backup f", ".dump f", ".restore f", ".boot f", ".remove 1", ".snapshot", ".reap", ".stepdown", ".sysdump f"]
        done = play(node, *commands, folder=folder)
        assert done.out.count(b"> ERR! unauthorized\n") == len(commands)  # S1.16.2
        assert os.listdir(folder) == []
        assert done.status == 4
        assert play(node, flags=["-e", "SELECT 1"]).status == 4


# ---- SQL -------------------------------------------------------------------------------------------------------------


@pytest.mark.quick
def test_statements():
    with FakeNode({"POST /db/request": ONE, "POST /db/execute": DONE, "GET /db/query": ONE}) as node:
        hostile = "  SELECT '\"\\ \t é日 \x01' -- x "
        type_in(node, "", "   ", hostile, "SELECT 1; SELECT 2;", "-- c", "SELECT 1;")  # S4.16 S4.19
        asked = node.asked()
        assert [json.loads(r.body) for r in asked] == [[hostile.strip()], ["SELECT 1;"], ["SELECT 2;"], ["-- c"], ["SELECT 1;"]]  # S4.20 S4.21
        assert {(r.method, r.path.split("?")[0], r.headers["Content-Type"]) for r in asked} == \
            {("POST", "/db/request", None)}  # S1.5.10 S1.11.1 S1.11.2 S1.11.3
        del node.requests[:]
        long = "SELECT '" + "x" * 100000 + "';"
        play(node, long)
        assert [json.loads(r.body) for r in node.asked()] == [[long]]  # S4.22
        del node.requests[:]
        play(node, ".consistency strong", ".blobarray on", ".timer on", "SELECT 1", ".tables", ".forcewrites on", "SELECT 1")
        assert [re.sub("&q=[^&]*", "", r.path) for r in node.asked()] == [  # S4.65 S1.12.2 S1.13.1 S1.19.1
            f"/db/{endpoint}?level=strong{FLAGS}" for endpoint in ("request", "query", "execute")]
        for prefix in ("/rq/", "rq", "/rq"):  # S1.2.2
            play(node, flags=["-P", prefix])
            assert node.requests[-1].path == "/rq/status"


def test_read():
    """A file of any shape"""
    with FakeNode({"POST /db/request": ONE}) as node, tempfile.TemporaryDirectory() as folder:
        long = "SELECT '" + "x" * 200000 + "';"
        with open(os.path.join(folder, "a b"), "w", encoding="utf-8") as f:
            f.write(f"-- x\r\n\n.mode csv\r\n{long}\nSELECT\n  'a\n  b';\n.read c\nSELECT (1")
        with open(os.path.join(folder, "c"), "w", encoding="utf-8") as f:
            f.write(".read c\n")
        done = play(node, ".read a b", ".mode", folder=folder)  # S1.12.16
        assert [json.loads(r.body)[0] for r in node.asked()] == [long, "SELECT\n  'a\n  b';", "SELECT (1"]
        assert b"ERR! c: .read is nested more than 16 times\n" in done.out
        assert b"> csv\n" in done.out


def answer_to(reply, *lines, method="POST", path="/db/request"):
    with FakeNode({f"{method} {path}": reply}) as node:
        prompt = f"127.0.0.1:{node.port}> "
        return after_banner(play(node, *lines)).removeprefix(prompt).removesuffix(prompt + "bye~\n")


@pytest.mark.quick
def test_replies():
    def result(value):
        return Reply(body={"results": [value]})
    assert answer_to(DONE, "DELETE") == "2 rows affected (0.000080 sec)\n"  # S4.57 S4.58
    assert answer_to(DONE, "DROP") == "0 row affected (0.000080 sec)\n"
    assert answer_to(result({}), "X") == "0 row affected (0.000000 sec)\n"  # S1.13.6
    assert answer_to(result({"rows_affected": 1}), "DELETE") == "1 row affected (0.000000 sec)\n"
    assert answer_to(result({"error": "no such\x1b"}), "X") == "Error: no such\\x1b\n"  # S4.59
    assert answer_to(Reply(503, b"leader not found\n"), "X") == "ERR! server responded with 503 Service Unavailable: leader not found\n"  # S1.13.2
    assert answer_to(Reply(body={"error": "top"}), "X") == "ERR! top\n"  # S1.13.3
    assert answer_to(Reply(body={"results": []}), "X") == "ERR! unexpected results length: 0\n"  # S1.13.4
    assert answer_to(Reply(302, b"", {"Location": "/x"}), "X") == "ERR! server responded with 302 Found\n"  # S1.6.7
    assert answer_to(result({"types": ["a"]}), "X") == ""  # S1.13.5
    assert answer_to(result({"columns": ["a"], "values": [[1], []]}), "X") == "ERR! the response is not one of rqlite's: its rows do not fit its columns\n"
    for body in (b"", b"<html>", b"[]", b'{"results":{}}', b'{"results":[1]}', b"[" * 100000):
        text = answer_to(Reply(body=body), "X")
        assert text.startswith("ERR! ") or text == "0 row affected (0.000000 sec)\n", text
    packed = gzip.compress(json.dumps({"results": [{"error": "e"}]}).encode())
    assert answer_to(Reply(body=packed, headers={"Content-Encoding": "gzip"}), "X") == "Error: e\n"  # S1.5.9
    assert answer_to(result({"error": "e"}), ".tables", method="GET", path="/db/query") == "ERR! e\n"  # S4.59


# ---- commands --------------------------------------------------------------------------------------------------------


def test_refused_request_is_not_reported_as_not_ready():
    with FakeNode({"GET /readyz": Reply(400, b"use HTTPS")}) as node:
        done = play(node, flags=["-e", ".ready"])
    assert (done.status, done.out) == (1, b"")
    assert b"use HTTPS" in done.err


def test_doctor_explains_refusals():
    with FakeNode({"GET /health": Reply(body={})}) as node:
        assert b"password is wrong" in play(node, flags=["-e", ".doctor"]).err
    with FakeNode({"GET /health": Reply(body={"node": "1", "conditions": []}), "GET /db/writers": Reply(401, b"")}) as node:
        assert b"needs the permissions status and query" in play(node, flags=["-e", ".doctor"]).out


@pytest.mark.slow
def test_machine_that_is_down_gets_only_its_share_of_the_timeout():
    """A listener whose queue is full does not answer either."""
    with socket.create_server(("127.0.0.1", 0), backlog=0) as down, socket.create_connection(down.getsockname()), FakeNode() as node:
        others = ",".join([f"127.0.0.1:{node.port}", *(f"127.0.0.1:{port}" for port in free_ports(4))])
        done = play(None, flags=["-p", str(down.getsockname()[1]), "-a", others, "-t", "12s", "-e", ".print connected"])
    assert done.out == b"connected\n"
    assert int(re.search(rb"after (\d+) m", done.err)[1]) < 11_000


def test_a_slow_statement_is_repeated_only_if_its_node_is_unresponsive():
    """Each attempt of a long write would block the other writers for the whole time limit."""
    def run(replies):
        with FakeNode({"POST /db/request": Reply(hang=True), **replies}) as first, FakeNode({"POST /db/request": ONE}) as second:
            done = play(first, flags=["-a", f"127.0.0.1:{second.port}", "-t", "3s", "-e", "SELECT 1"])
            return done, len(second.asked("/db/request"))

    done, repetitions = run({})
    assert (done.status, repetitions) == (1, 0)
    assert b"raise it with -t or .timeout" in done.err
    done, repetitions = run({"GET /readyz": Reply(hang=True)})
    assert (done.status, repetitions) == (0, 1)


def test_a_long_time_limit_is_sent_to_the_node():
    with FakeNode({"POST /db/request": ONE}) as node:
        play(node, flags=["-t", "10m", "-e", "SELECT 1"])
        assert "&timeout=600000ms" in node.asked("/db/request")[0].path


def test_orders():
    quiet = Reply(204, b"")
    replies = {"POST /snapshot": quiet, "POST /leader": Reply(200, b""), "DELETE /remove": Reply(200, b""),
               "POST /reap": Reply(body={"snapshots_reaped": 1, "wals_checkpointed": 3}), "GET /readyz": Reply(503, b"no")}
    with FakeNode(replies) as node:
        done = play(node, ".snapshot 5", ".snapshot", ".stepdown", ".stepdown n2", ".remove n2", ".reap", ".ready", ".nodes all", ".remove")
        prompt = f"127.0.0.1:{node.port}> "
        assert (after_banner(done) == prompt * 6 + "snapshots reaped: 1, WALs checkpointed: 3\n" + prompt + "not ready\n" + prompt +  # S4.53 S4.42
                "ERR! server responded with 404 Not Found\n" + prompt + "ERR! please specify a node ID to remove\n" + prompt + "bye~\n")  # S1.12.14
        assert [(r.method, r.path, r.body) for r in node.asked()] == [
            ("POST", "/snapshot?trailing_logs=5", b""), ("POST", "/snapshot?trailing_logs=0", b""),  # S4.50
            ("POST", "/leader?wait=true", b""), ("POST", "/leader?wait=true", b'{"id":"n2"}'),  # S4.51
            ("DELETE", "/remove", b'{"id":"n2"}'), ("POST", "/reap", b""), ("GET", "/readyz", b""), ("GET", "/nodes?nonvoters", b"")]  # S4.52 S4.41
        assert node.asked("leader")[1].headers["Content-Type"] == "application/json"
    with FakeNode({p: Reply(500, b"why") for p in ("POST /", "DELETE /", "GET /db")}) as node:
        text = after_banner(play(node, ".snapshot", ".reap", ".stepdown", ".remove x", ".backup f", ".dump f"))
        assert (re.findall(r"> (ERR! .*)", text) == ["ERR! server responded with 500 Internal Server Error: why"] * 3 +  # S1.16.4
                ["ERR! server responded with: 500 Internal Server Error: why"] +  # S1.16.3
                ["ERR! server responded with: 500 Internal Server Error, why"] * 2)


def test_nested():
    nodes = {"2": {"id": "2", "leader": True, "x": None}, "10": {"id": "10", "leader": False, "a": [1, {"k": None}]}}
    with FakeNode({"GET /nodes": Reply(body=nodes), "GET /debug/vars": Reply(body={"a": {"b": {}}, "c": 1}),
                   "GET /status?key=extensions": Reply(body={"names": ["rot13.so", "x.so"]})}) as node:
        prompt = f"127.0.0.1:{node.port}> "
        assert after_banner(play(node, ".nodes", ".leader", ".expvar c", ".expvar nosuch", ".extensions")).split(prompt)[1:-1] == [
            "10:\n  a: [1 map[k:<nil>]]\n  id: 10\n  leader: false\n2:\n  id: 2\n  leader: true\n",  # S1.15.1
            "2:\n  id: 2\n  leader: true\n", "c: 1\n", "", "rot13.so\nx.so\n"]  # S1.12.6 S1.12.5 S1.12.7
    assert answer_to(Reply(body={"1": {"leader": False}}), ".leader", method="GET", path="/nodes") == "ERR! no leader found\n"
    assert answer_to(Reply(500, b"x"), ".nodes", method="GET", path="/nodes") == "ERR! server responded with 500 Internal Server Error: x\n"  # S1.15.2


@pytest.mark.quick
def test_downloads():
    database = b"SQLite format 3\0\2".ljust(512, b"\0")
    replies = {"GET /db/backup": Reply(body=database), "GET /db/backup?fmt=sql": Reply(body=b"BEGIN TRANSACTION;\nCOMMIT;\n")}
    with tempfile.TemporaryDirectory() as folder, FakeNode(replies) as node:
        path = os.path.join(folder, "f")
        with open(path, "wb") as f:
            f.write(b"old" * 1000)
        assert b"backup file written successfully" in play(node, ".backup f", folder=folder).out
        with open(path, "rb") as f:
            assert f.read() == database  # S4.45
        play(node, ".dump f a, b,,", '.dump "g h" c', ".dump f x", folder=folder)
        assert oct(os.stat(os.path.join(folder, "g h")).st_mode & 0o777) == "0o600"  # S1.12.8
        assert [r.path for r in node.asked()][1:] == ["/db/backup?fmt=sql&tables=a%2Cb", "/db/backup?fmt=sql&tables=c",  # S4.44 S1.12.9
                                                      "/db/backup?fmt=sql&tables=x"]
        node.replies["GET /db/backup"] = Reply(503, b"")
        play(node, ".backup f", ".backup new", folder=folder)
        # S4.46
        assert sorted(os.listdir(folder)) == ["f", "g h"]
        assert os.stat(path).st_size == 27
        node.replies["GET /db/backup"] = Reply(disconnect=True)
        assert b"ERR! no response from" in play(node, ".backup f", ".backup new", folder=folder).out
        assert sorted(os.listdir(folder)) == ["f", "g h"]
        assert os.stat(path).st_size == 27


@pytest.mark.quick
def test_uploads():
    loaded = Reply(body={"results": [{"last_insert_id": 4, "rows_affected": 1}]})
    with tempfile.TemporaryDirectory() as folder, FakeNode({"POST /db/load": loaded, "POST /boot": Reply(200, b"")}) as node:
        database, text = b"SQLite format 3\0" + bytes(range(256)) * 5000, b"CREATE TABLE t(a);\n" * 30000
        for name, content in (("d", database), ("t", text)):
            with open(os.path.join(folder, name), "wb") as f:
                f.write(content)
        done = play(node, ".restore d", ".restore t", ".boot d", ".boot t", folder=folder)
        prompt = f"127.0.0.1:{node.port}> "
        assert after_banner(done).split(prompt)[1:-1] == [
            "Database restored successfully.\n", "last inserted ID: 4\nrows affected: 1\nDatabase restored successfully.\n",  # S1.12.12
            "Node booted successfully.\n", "Node booted successfully.\n"]  # S4.49
        load, dump, boot, boot_text = [r for r in node.asked() if r.method == "POST"]
        assert (load.headers["Content-Type"], load.body) == ("application/octet-stream", database)  # S4.47
        assert (dump.headers["Content-Type"], dump.body) == ("text/plain", text + b"\nPRAGMA foreign_keys=ON;")  # S1.12.11
        assert (boot.headers["Content-Type"], boot.headers["Transfer-Encoding"], boot.body) == (None, "chunked", database)  # S1.12.13
        assert boot_text.body == text
        with open(os.path.join(folder, "z"), "wb") as f:
            f.write(packed := gzip.compress(text))
        play(node, ".restore z", folder=folder)
        assert node.requests[-1].body == packed
        node.replies["GET /status"] = Reply(body={**STATUS, "http": {"idempotency_keys": True}})
        play(node, ".restore t", folder=folder)
        assert node.requests[-1].body == text
        assert b"is not a regular file" in play(node, ".restore /dev/stdin").out
        node.replies["GET /status"] = Reply(body={})
        node.replies["POST /boot"] = Reply(400, b"no")
        assert b"ERR! unexpected server response: store status not found\n" in play(node, ".restore d", folder=folder).out  # S1.12.10
        node.replies["GET /status"] = Reply(body=STATUS)
        assert b"ERR! boot failed, status code: 400 Bad Request, no\n" in play(node, ".boot d", folder=folder).out


def test_sysdump():
    with tempfile.TemporaryDirectory() as folder, FakeNode({"GET /readyz": Reply(503, b"[+]node ok")}) as node:
        address = f"http://127.0.0.1:{node.port}"
        node.replies["GET /nodes"] = Reply(body={"1": {"api_addr": address}, "2": {"error": "gone"}})
        node.replies["GET /status?pretty"] = Reply(body=b"{\n}")
        node.replies["GET /debug/vars"] = Reply(body=b"{}\n")
        play(node, ".sysdump s", folder=folder)
        line = "\n=========================================\n"
        with open(os.path.join(folder, "s"), encoding="utf-8") as f:
            assert (f.read() == f"{line}URL: {address}/status?pretty\nStatus: 200 OK\n\n{{\n}}"  # S1.12.15
                    f"{line}URL: {address}/nodes?pretty\nStatus: 200 OK\n\n{node.replies['GET /nodes'].body.decode()}"
                    f"{line}URL: {address}/readyz\nStatus: 503 Service Unavailable\n\n"
                    f"{line}URL: {address}/debug/vars\nStatus: 200 OK\n\n{{}}\n")


SYNOPSES = """.backup FILE|.blobarray [on/off]|.boot FILE|.changes [on/off]|.consistency [none/weak/linearizable/strong]|
.dump FILE [TABLE,TABLE...]|.exit|.expvar|.extensions|.forcewrites [on/off]|.help|.indexes|.leader|.mode [column/csv/json/line]|
.nodes [all]|.output FILE|.quit|.read FILE|.ready|.reap|.remove NODEID|.restore FILE|.schema|.show|.snapshot [TRAILINGLOGS]|.status|
.stepdown [NODEID]|.sysdump FILE|.tables|.timer [on/off]"""


def test_request_settings():
    with FakeNode({"POST /db/request": ONE, "GET /licenses": Reply(body=b"MIT\x1b"), "GET /readyz": Reply(hang=True)}) as node:
        played = play(node, "SELECT 1", ".consistency none 1s strict", ".timeout 9", "SELECT 1", ".licenses", ".timeout 20ms", ".ready")
        assert [r.path for r in node.asked("/db/")] == \
            ["/db/request?level=linearizable" + FLAGS, "/db/request?level=none&freshness=1000ms&freshness_strict=&timeout=9000ms" + FLAGS]
        assert "MIT\\x1b\n" in after_banner(played)
        assert "ERR!" in after_banner(played)


def test_connect():
    with FakeNode() as first, FakeNode({"POST /db/request": ONE}) as second:
        played = play(first, f".connect 127.0.0.1:{second.port}", ".connect 127.0.0.1:1", "SELECT 1", ".echo on",
                      f".connect http://me:s3cret@127.0.0.1:{second.port}?level=strong", "SELECT 2", flags=["-u", "a:b"])
        assert "ERR! Unable to connect" in after_banner(played)
        assert b"s3cret" not in played.out, "the password is shown"
        assert [(r.path, r.headers.get("Authorization")) for r in second.asked()] == \
            [("/db/request?level=linearizable" + FLAGS, None), ("/db/request?level=strong" + FLAGS, "Basic bWU6czNjcmV0")]


def test_members():
    def status(index, checksum):
        return Reply(body={"build": {"version": "v10"}, "store": {"checksum": {"index": index, "value": checksum}, "sqlite3": {"db_size": 8, "wal_size": 0},
                                                                  "raft": {"state": "Follower", "applied_index": index, "commit_index": index}}})

    def run(command):
        played = play(a, flags=["-m", "list", "-e", command])
        return (played.out + played.err).decode(), played.status

    with FakeNode({"GET /status": status(7, "aa")}) as a, FakeNode({"GET /status": status(5, "bb")}) as b:
        nodes = {"a": {"api_addr": f"http://127.0.0.1:{a.port}"}, "b": {"api_addr": f"http://127.0.0.1:{b.port}"}}
        a.replies["GET /nodes"] = lambda request: Reply(body=nodes)
        assert run(".hosts 0 2") == (f"id|address|role|status|version|lag|db_bytes\na|{nodes['a']['api_addr']}|read replica|ok|v10|0|8\n"
                                     f"b|{nodes['b']['api_addr']}|read replica|ok|v10|2|8\n" * 2, 0)
        states = [status(7, "aa"), status(5, "bb")]
        b.replies["GET /status"] = lambda request: states.pop()
        assert run(".verify") == ("2 of 2 nodes have the checksum aa at index 7\n", 0)
        b.replies["GET /status"] = status(7, "bb")
        assert run(".verify") == ("ERR! the nodes a and b differ at index 7: see .status\n", 1)
        nodes["b"]["api_addr"] = "file:///etc"
        assert run(".verify") == ("ERR! node b cannot be compared: no usable address\n", 1)
        assert run(".use b")[1] == 1


def test_help():
    with FakeNode() as node:
        text = play(node, flags=["-e", ".help"]).out.decode()
        assert play(node, flags=["-e", ".help backup"]).out == play(None, flags=["help", "backup"]).out
    assert text.startswith("Look at the schema\n  .tables ")
    assert max(map(len, text.splitlines())) <= 80
    for synopsis in SYNOPSES.replace("\n", "").split("|"):
        assert re.search(rf"^  {re.escape(synopsis.replace('/', '|'))}\s", text, re.M), synopsis  # S4.29 S1.12.1


@pytest.mark.quick
def test_each_command_has_its_own_help():
    for flags in (["-h"], ["help"]):
        lines = play(None, flags=flags).out.decode().splitlines()
        assert 10 < len(lines) < 24
        assert max(map(len, lines)) <= 80
    for name in ("doctor", "online", "run", "mount"):
        text = play(None, flags=[name, "-h"]).out.decode()
        assert re.search(rf"^Usage: rqlite (\[OPTIONS\] )?{name} ", text, re.M), text
        assert play(None, flags=["help", name]).out.decode() == text
    assert play(None, flags=["help", "nonsense"]).status == 2


def test_boot_with_an_empty_file_sends_a_complete_request(tmp_path):
    (tmp_path / "empty").touch()
    with FakeNode({"POST /boot": Reply(status=503, body=b"invalid SQLite data")}) as node:
        assert b"invalid SQLite data" in play(node, ".boot empty", folder=tmp_path).out


# ---- TLS -------------------------------------------------------------------------------------------------------------


def test_tls():
    def openssl(*arguments):
        subprocess.run(["openssl", *arguments], check=True, capture_output=True, cwd=folder)
    with tempfile.TemporaryDirectory() as folder, FakeNode({"POST /db/request": ONE}) as node:
        new = ["req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2"]
        openssl(*new, "-keyout", "k", "-out", "c", "-subj", "/CN=localhost", "-addext", "subjectAltName=DNS:localhost,IP:127.0.0.1")
        openssl(*new, "-keyout", "uk", "-out", "uc", "-subj", "/CN=user")
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(os.path.join(folder, "c"), os.path.join(folder, "k"))
        node.server.socket = context.wrap_socket(node.server.socket, server_side=True)
        https = ["-s", "https"]
        assert b"| one |" in play(node, "SELECT 1", flags=[*https, "-c", "c"], folder=folder).out  # S1.5.1
        assert b"| one |" in play(node, "SELECT 1", flags=https, env={"RQLITE_CA_CERT": "c"}, folder=folder).out
        refused = play(node, flags=https, folder=folder)
        assert b"ERR! Unable to connect to rqlited at https://" in refused.out
        assert b"certificate" in refused.err
        assert b"a certificate was not accepted" in refused.out
        assert b"Connected to https://" in play(node, flags=[*https, "-i"], folder=folder).out
        context.load_verify_locations(os.path.join(folder, "uc"))
        context.verify_mode = ssl.CERT_REQUIRED
        assert play(node, flags=[*https, "-i", "-d", "uc"], folder=folder).status == 1, "a client without its key was let in"
        assert b"Connected" in play(node, flags=[*https, "-i", "-d", "uc", "-k", "uk"], folder=folder).out  # S1.5.3


@pytest.mark.parametrize("system", ["export SSL_CERT_FILE=node.pem", "export SSL_CERT_DIR=.", "mount --bind . /etc/ssl/certs"])
def test_ca_cert_replaces_the_authorities_of_the_system(tmp_path, system):
    """libcurl would also use the directory that it was built with. Only a private mount can put a certificate there."""
    def run(*command):
        return subprocess.run(command, capture_output=True, cwd=tmp_path, env=environment(), timeout=LIMIT_S, check=False)
    private = ["unshare", "-rm"] if "mount" in system else []
    wrapper = ["env", "-u", "SSL_CERT_FILE", "-u", "SSL_CERT_DIR", *private, "sh", "-c", f'{system} && exec "$@"', "sh"]
    if run(*wrapper, "true").returncode != 0:
        pytest.skip("needs a mount namespace")
    for name in ("node", "other"):
        run("openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-keyout", f"{name}.key", "-out", f"{name}.pem",
            "-subj", f"/CN={name}", "-addext", "subjectAltName=DNS:localhost,IP:127.0.0.1").check_returncode()
    run("openssl", "rehash", ".").check_returncode()
    (tmp_path / "ca-certificates.crt").symlink_to("node.pem")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "node.pem", tmp_path / "node.key")
    with FakeNode({"POST /db/request": ONE}) as node:
        node.server.socket = context.wrap_socket(node.server.socket, server_side=True)
        shell = [*wrapper, SHELL, "-s", "https", "-p", str(node.port), "-e", "SELECT 1"]
        assert run(*shell).returncode == 0
        refused = run(*shell, "--ca-cert", "other.pem")
        assert refused.returncode != 0
        assert b"certificate" in refused.stderr


# ---- several nodes ---------------------------------------------------------------------------------------------------


@pytest.mark.quick
def test_failover():
    down = free_ports(1)[0]
    with FakeNode({"POST /db/request": ONE, "GET /readyz": Reply(200)}) as first, \
            FakeNode({"POST /db/request": ONE, "GET /readyz": Reply(200)}) as second:
        others = ["-a", f",localhost:{first.port}, ,127.0.0.1:{second.port},"]
        done = play(None, "SELECT 1", flags=["-p", str(down), *others])  # S4.9 S4.71
        assert f"\nlocalhost:{first.port}> ".encode() in done.out
        assert f"host '127.0.0.1:{down}' is unavailable, retrying with the next available host\n".encode() in done.err  # S1.6.3
        assert re.search(rb"^\[client\] \d{4}/\d\d/\d\d \d\d:\d\d:\d\d host", done.err, re.M), done.err
        # S1.6.10
        assert len(first.asked()) == 1
        assert len(second.requests) == 0
        first.replies["POST /db/request"] = Reply(500, b"")
        first.replies["GET /readyz"] = Reply(disconnect=True)
        done = play(None, "SELECT 1", ".ready", "SELECT 1", ".timer", flags=["-p", str(first.port), *others])
        text = after_banner(done)
        assert f"127.0.0.1:{first.port}> ERR! server responded with 500" in text  # S1.6.1
        assert f"127.0.0.1:{first.port}> ready\n127.0.0.1:{second.port}> +-----+" in text  # S1.6.8 S4.72
        assert [r.method for r in second.requests] == ["GET", "POST"]
        first.replies["POST /db/request"] = Reply(503, b"")  # S4.73
        done = play(None, "DELETE FROM t", "SELECT 1", flags=["-p", str(first.port), *others])
        assert b"ERR! server responded with 503" in done.out
        assert [r.body for r in second.requests[2:]] == [b'["SELECT 1;"]']
    done = play(None, flags=["-p", str(down), "-a", f"127.0.0.1:{down}"])
    assert done.err.count(b"is unavailable") == 2  # S1.6.2
    assert b"none of the available hosts are responsive\n" in done.err


def test_lost_response():
    """A write is never repeated, except with a key that the server honours."""
    def keyed(node):
        node.replies["GET /status"] = Reply(body={**STATUS, "http": {"idempotency_keys": True}})
    for lost in (Reply(disconnect=True), Reply(hang=True)):
        with FakeNode({"POST /db/request": lost, "GET /readyz": lost}) as first, FakeNode({"POST /db/request": DONE}) as second:
            flags = ["-t", "1", "-a", f"127.0.0.1:{second.port}"]
            done = play(first, "INSERT INTO t VALUES(1)", ".timer", flags=flags)  # S4.74 S1.5.7
            assert f"> ERR! no response from 127.0.0.1:{first.port}, the statement may or may not have been applied".encode() in done.out
            assert len(first.asked("request")) == 1
            assert len(second.requests) == 0
            keyed(first)
            assert b"2 rows affected" in play(first, "INSERT INTO t VALUES(1)", flags=flags).out
            sent, again = first.asked("request")[-1], second.requests[-1]
            assert re.fullmatch(r"rqlite-[0-9a-f]{32}", sent.headers["Idempotency-Key"]), sent.headers
            assert (again.headers["Idempotency-Key"], again.body) == (sent.headers["Idempotency-Key"], sent.body)  # S1.6.9
            del second.requests[:]
            play(first, "SELECT 1", flags=flags)
            assert (second.requests[0].headers["Idempotency-Key"], second.requests[0].body) == (None, b'["SELECT 1;"]')
    with FakeNode({"POST /db/request": Reply(disconnect=True)}) as node:
        keyed(node)
        assert b"ERR! no response from" in play(node, "DELETE FROM t", flags=["-t", "2"]).out
        assert len(node.asked("request")) >= 2
        assert len({r.headers["Idempotency-Key"] for r in node.asked("request")}) == 1
        node.replies["POST /db/request"] = lambda _: node.stop() or Reply(disconnect=True)
        done = play(node, "SELECT 1", ".ready", ".timer", flags=["-t", "2"])
        assert done.out.count(b"> ERR! no host available to perform the request\n") == 2  # S1.6.4
        assert b"> off\n" in done.out


def test_redirects():
    with FakeNode({"POST /db/request": ONE}) as target, FakeNode() as node:
        node.replies["POST /db/request"] = Reply(301, b"", {"Location": f"http://127.0.0.1:{target.port}/db/request?x"})
        assert b"| one |" in play(node, "SELECT 1").out
        assert (target.requests[0].path, target.requests[0].body) == ("/db/request?x", b'["SELECT 1;"]')  # S1.6.5
        node.replies["POST /db/request"] = Reply(301, b"", {"Location": f"http://127.0.0.1:{node.port}/db/request"})
        done = play(node, "SELECT 1", flags=["-t", "1"])
        assert f"too many redirects from host: '127.0.0.1:{node.port}'".encode() in done.err  # S1.6.6
        assert b"ERR! no host available to perform the request" in done.out


@pytest.mark.parametrize("listed", [False, True])
def test_credentials_follow_a_redirect_only_to_a_listed_host(listed):
    with FakeNode({"POST /db/request": ONE}) as target, FakeNode() as node:
        node.replies["POST /db/request"] = Reply(301, b"", {"Location": f"http://127.0.0.1:{target.port}/db/request"})
        done = play(node, "SELECT 1", flags=["-u", "me:secret", *(["-a", f"127.0.0.1:{target.port}"] if listed else [])])
        assert ["Authorization" in r.headers for r in target.requests] == [listed]
        assert (b"without credentials" in done.err) != listed


def test_a_redirect_never_leads_from_https_to_http(tmp_path):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*Certificates(tmp_path).ca)
    with FakeNode({"POST /db/request": ONE}) as target, FakeNode() as node:
        node.server.socket = context.wrap_socket(node.server.socket, server_side=True)
        node.replies["POST /db/request"] = Reply(301, b"", {"Location": f"http://127.0.0.1:{target.port}/db/request"})
        assert b"would be sent without TLS" in play(node, "SELECT 1", flags=["-s", "https", "--insecure"]).out
        assert not target.requests


def test_a_redirect_to_a_listed_host_may_spell_it_differently():
    moved = Reply(301, b"", {"Location": "http://db.example/moved"})
    with FakeNode({f"GET {origin}/status": moved for origin in ("", "http://DB.example", "http://DB.example:80")}) as proxy:
        play(None, flags=["-H", "DB.example", "-p", "80", "-u", "me:secret"], env={"http_proxy": f"http://127.0.0.1:{proxy.port}"})
        assert ["Authorization" in r.headers for r in proxy.requests if r.path.endswith("/moved")] == [True]


@pytest.mark.parametrize("scheme", ["https", "rqlites"])
def test_another_address_keeps_the_https_of_the_variable(tmp_path, scheme):  # S4.6
    env = {"RQLITE_HOST": f"{scheme}://elsewhere:1/prefix", "RQLITE_USER": "me:secret"}
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*Certificates(tmp_path).ca)
    with FakeNode() as plain, FakeNode() as secured:
        secured.server.socket = context.wrap_socket(secured.server.socket, server_side=True)
        for flags in (["-H", "127.0.0.1", f"-p{secured.port}"], [f"//127.0.0.1:{secured.port}"]):
            assert b"Connected to https://" in play(None, flags=["--insecure", *flags], env=env).out
            assert secured.requests[-1].path == "/status"
        for flags in (["-s", "http", f"-p{plain.port}"], [f"http://127.0.0.1:{plain.port}"]):
            assert b"Connected to http://" in play(None, flags=flags, env=env).out


@pytest.mark.parametrize("rest", ["host:port", "host?timeout=5", ":4001"])
def test_the_error_of_an_address_omits_its_password(rest):
    done = play(None, env={"RQLITE_HOST": f"https://me:secret@{rest}"})
    assert rest.encode() in done.err
    assert b"secret" not in done.err


def transaction_node(step=DONE, commits=()):
    replies = iter(commits)
    return FakeNode({"POST /db/transaction": Reply(body={"transaction": "ab"}), "POST /db/transaction/ab": step,
                     "POST /db/transaction/ab/commit": lambda _: next(replies), "POST /db/request": DONE})


def test_commit_is_repeated_with_its_key():
    with transaction_node(commits=[Reply(disconnect=True), Reply(body={"results": []})]) as node:
        assert type_in(node, "BEGIN", "DELETE FROM t;", "COMMIT", flags=["--bail"]).status == 0
        first, second = [r.headers["Idempotency-Key"] for r in node.asked("/commit")]
        assert first, (first, second)
        assert first == second, (first, second)
    with transaction_node(commits=[Reply(disconnect=True), Reply(503, b"the outcome is not known"), Reply(410, b"", {"X-Rqlite-Error": "KEY_LOST"})]) as node:
        assert b"may or may not have been committed" in type_in(node, "BEGIN", "DELETE FROM t;", "COMMIT").out
        assert len(node.asked("/commit")) == 3
    with transaction_node(commits=[conflict()]) as node:
        assert b"ERR! conflict: x\n" in type_in(node, "BEGIN", "COMMIT").out


def test_transaction_follows_sqlite():
    for begin, path in (("BEGIN", "/db/transaction?mode=deferred"), ("BEGIN IMMEDIATE", "/db/transaction?mode=write")):
        with transaction_node(commits=[Reply(body={"error": "FOREIGN KEY constraint failed"}), Reply(body={"results": []})]) as node:
            assert b"ERR! FOREIGN KEY" in type_in(node, begin, "COMMIT", "DELETE FROM t;", "COMMIT").out
            assert node.asked()[0].path == path
            assert [r.path.split("?")[0][18:] for r in node.asked()[1:]] == ["/commit", "", "/commit"]


def test_failed_transaction_sends_nothing_more():
    for step in (conflict(), Reply(404, b""), Reply(disconnect=True)):
        with transaction_node(step) as node:
            assert b"!> ERR! the transaction was rolled back" in type_in(node, "BEGIN", "DELETE FROM t;", "DELETE FROM u;", "COMMIT").out
            assert [r.method for r in node.asked()] == ["POST", "POST", "DELETE"]
    with FakeNode({"POST /db/transaction": Reply(500, b"")}) as node:
        type_in(node, "BEGIN", "DELETE FROM t;", "COMMIT")
        assert len(node.asked()) == 1
    with transaction_node() as node:
        assert b"ERR! no COMMIT" in type_in(node, "BEGIN").out
        assert node.asked()[-1].method == "DELETE"


def test_statements_are_collected():
    """With a server that has no /db/transaction, and in scripts."""
    lines = ("BEGIN;", "DELETE FROM s;", "ROLLBACK;", "BEGIN;", "DELETE FROM t;", "DELETE FROM u;", "COMMIT;")
    dry_run = b'["SAVEPOINT rqlite_script","DELETE FROM s;","ROLLBACK TO rqlite_script"]'
    for fake, send, undone in ((FakeNode({"POST /db/request": DONE}), type_in, []), (transaction_node(), play, [dry_run])):
        with fake as node:
            send(node, *lines)
            assert [r.body for r in node.asked("&transaction=")] == [*undone, b'["DELETE FROM t;","DELETE FROM u;"]']


def test_piped_dump_is_one_request():
    """S1.13.7. The fake node has no idempotency keys, so it is taken for rqlite, which does not restore its settings."""
    with FakeNode({"POST /db/load": DONE}) as node:
        rows_of = b"INSERT INTO t VALUES('\xff\r\n%s');\n" % (b"x" * 1000)
        for count in (2, 20000):  # the second text is kept in a temporary file
            del node.requests[:]
            done = subprocess.run([SHELL, "-p", str(node.port)], capture_output=True, timeout=10 * LIMIT_S, check=False,
                                  input=b"/* a note */\n.dbconfig defensive off\nPRAGMA foreign_keys=OFF;\nBEGIN TRANSACTION;\n"
                                  + rows_of * count + b"COMMIT;\n")
            assert done.returncode == 0
            assert [r.body for r in node.asked()] == [b"PRAGMA foreign_keys=OFF;\nBEGIN;\n" + rows_of * count + b"COMMIT;\nPRAGMA foreign_keys=ON;"]
            assert b"%d statements committed\n" % count in done.stdout
        assert b"ERR! values of .param cannot be sent" in play(node, "PRAGMA foreign_keys=OFF", ".param set a 1", "DELETE FROM t WHERE x = :a").out
        assert len(node.asked()) == 1


def test_typed_setting():
    with FakeNode({"POST /db/request": DONE}) as node:
        assert b"for all clients" in type_in(node, "PRAGMA foreign_keys=ON").out
        assert [r.body for r in node.asked()] == [b'["PRAGMA foreign_keys=ON"]']
        for name in ("recursive_triggers", "reverse_unordered_selects"):
            assert b"type it after BEGIN" in type_in(node, f"PRAGMA {name}=ON").out
        assert b"have ended with it" in play(node, "PRAGMA foreign_keys=ON").err
        assert len(node.asked()) == 1


def test_slow_download():
    """The time limit counts from the last byte."""
    with tempfile.TemporaryDirectory() as folder, FakeNode() as node:
        def slowly(_):
            return Reply(hang=True)
        node.replies["GET /db/backup"] = slowly
        begun = time.monotonic()
        assert b"ERR! no response from" in play(node, ".backup f", flags=["-t", "1"], folder=folder).out  # S1.5.8
        assert in_time(time.monotonic() - begun, 5), "a download without any byte was not ended"
        assert os.listdir(folder) == []
