"""A client continues a load whose connection has broken (reference/loads.md, "Loads")."""
import base64
import contextlib
import gzip
import hashlib
import select
import socket
import socketserver
import sqlite3
import subprocess
import threading

import pytest

from harness import free_ports, program

SIZE, CUT = 3_000_000, 1_000_000


@pytest.fixture
def node(cluster):
    return cluster.start("n", free_ports(2), [])


@pytest.fixture
def file(tmp_path):
    with contextlib.closing(sqlite3.connect(tmp_path / "f.db")) as conn:
        conn.execute(f"CREATE TABLE t AS SELECT randomblob({SIZE}) AS b")
    return tmp_path / "f.db"


def drain(connection):
    """The node closes the connection when it has read all bytes."""
    connection.shutdown(socket.SHUT_WR)
    while connection.recv(4096):
        pass


@pytest.mark.parametrize("encode", [bytes, gzip.compress])
def test_only_the_right_continuation_is_loaded(node, file, encode):
    body = encode(file.read_bytes())
    digest = f"sha-256=:{base64.b64encode(hashlib.sha256(body).digest()).decode()}:"

    def post(part, offset, value=digest):
        return node.request("POST", "/db/load", part, 60, headers={"Repr-Digest": value, "Upload-Offset": offset})

    def interrupt():
        with socket.create_connection(("localhost", node.http)) as s:
            s.sendall(f"POST /db/load HTTP/1.1\r\nHost: localhost\r\nRepr-Digest: {digest}\r\n"
                      f"Content-Length: {len(body)}\r\n\r\n".encode() + body[:CUT])
            drain(s)
        offset = int(post(b"", 0).headers["Upload-Offset"])
        assert 0 < offset <= CUT
        return offset

    at = interrupt()
    assert "does not match its Repr-Digest" in post(body[at:-1] + bytes([body[-1] ^ 1]), at).text
    assert node.rows("SELECT count(*) FROM sqlite_schema") == [[0]]
    at = interrupt()
    assert [post(b"x", at + 1).status, post(b"x", at).status, post(b"", at).status] == [409] * 3
    assert [post(b"x", "x").status, post(b"x", at, "md5=:AA==:").status, post(b"x", at, "sha-256=:AA==:").status] == [400] * 3
    assert post(body[at:], at).text == '{"results":[]}'
    assert node.rows("SELECT length(b) FROM t") == [[SIZE]]
    assert post(b"", 0).headers["Upload-Offset"] == "0"


def restore_through(handler, file):
    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), handler) as proxy:
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        done = subprocess.run([program("rqlite"), "-p", str(proxy.server_address[1]), "-e", f".restore {file}"],
                              capture_output=True, text=True, timeout=100, check=False)
        proxy.shutdown()
    return done


def test_the_shell_continues_by_itself(node, file):
    class Breaking(socketserver.BaseRequestHandler):
        """No connection carries the whole file."""

        def handle(self):
            with socket.create_connection(("localhost", node.http)) as far, contextlib.suppress(OSError):
                left = CUT * 7 // 5
                while left > 0:
                    source = select.select([self.request, far], [], [])[0][0]
                    if not (data := source.recv(min(left, 65536))):
                        return
                    (self.request if source is far else far).sendall(data)
                    left -= len(data)
                drain(far)

    done = restore_through(Breaking, file)
    assert done.returncode == 0, done
    assert done.stderr.count("continuing") >= 2, done
    assert node.rows("SELECT length(b) FROM t") == [[SIZE]]


@pytest.mark.parametrize("complete", [False, True])
def test_after_a_restart_the_shell_repeats_only_an_incomplete_upload(node, file, complete):
    if not complete:  # more than the buffers of the sockets hold
        with contextlib.closing(sqlite3.connect(file)) as conn:
            conn.execute("CREATE TABLE more AS SELECT zeroblob(64000000)")
    restarted, end = threading.Event(), file.read_bytes()[-8192:]

    class Restarting(socketserver.BaseRequestHandler):
        def handle(self):
            with socket.create_connection(("localhost", node.http)) as far, contextlib.suppress(OSError):
                sent = b""
                while not sent.endswith(end) if complete else len(sent) < CUT:
                    source = select.select([self.request, far], [], [])[0][0]
                    if not (data := source.recv(65536)):
                        return
                    (self.request if source is far else far).sendall(data)
                    if source is not far and not restarted.is_set():
                        sent += data
                restarted.set()
                node.kill()
                node.start().wait_ready()

    done = restore_through(Restarting, file)
    assert restarted.is_set(), done
    assert ("beginning again" in done.stderr) != complete, done
    if complete:
        assert done.returncode != 0, done
        assert "may or may not" in done.stdout + done.stderr, done
    else:
        assert done.returncode == 0, done
        assert node.rows("SELECT length(b) FROM t") == [[SIZE]], done
