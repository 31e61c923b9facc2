"""A restore continues a download whose connection breaks (reference/backups.md, "Restores")."""
import http.server
import threading
import time

import pytest

from harness import stores

CUT = 1000


def dump(value):
    return f"CREATE TABLE t AS SELECT '{value}' AS v;".encode()


class Store(http.server.BaseHTTPRequestHandler):
    """Each GET takes the next of server.responses, which are arguments of respond()."""

    def do_HEAD(self):
        self.send_error(404)

    def do_GET(self):
        if "prefix=" in self.path:  # the search for other databases
            self.send_error(403)
            return
        self.server.offsets.append(int(self.headers.get("Range", "0").strip("bytes=-")))
        self.respond(**self.server.responses.pop(0))

    def respond(self, value="a" * 6000, etag='"1"', sent=None, start=None, pause_s=0, length=None):
        body, start = dump(value), self.server.offsets[-1] if start is None else start
        if start >= len(body):
            self.send_error(416)
            return
        self.send_response(206 if start else 200)
        self.send_header("ETag", etag)
        self.send_header("Content-Length", length or len(body) - start)
        if start:
            self.send_header("Content-Range", f"bytes {start}-{len(body) - 1}/{len(body)}")
        self.end_headers()
        for at in range(start, start + (sent or len(body) - start), 50):
            self.wfile.write(body[at:at + 50])
            time.sleep(pause_s)


def restoring(cluster, responses, timeout="30s"):
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Store)
    server.responses, server.offsets = list(responses), []
    threading.Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
    cluster.callback(server.shutdown)
    path = stores.config(cluster, "r", type="s3", timeout=timeout, sub={
        "endpoint": f"http://127.0.0.1:{server.server_port}", "bucket": "b", "path": "p", "access_key_id": "k", "secret_access_key": "s"})
    return cluster.node("1", flags=["-auto-restore", path]).start(), server.offsets


BROKEN, OTHER, SHORT = {"sent": CUT}, {"value": "b" * 6000, "etag": '"2"'}, {"value": "b", "etag": '"2"'}


@pytest.mark.parametrize("responses, expected", [
    pytest.param([BROKEN] * 4 + [{}], [0, CUT, 2 * CUT, 3 * CUT, 4 * CUT], id="many breaks"),
    pytest.param([BROKEN, OTHER, OTHER], [0, CUT, 0], id="replaced"),
    pytest.param([BROKEN, {"start": 0, **SHORT}], [0, CUT], id="range ignored"),
    pytest.param([BROKEN, SHORT, SHORT], [0, CUT, 0], id="shorter", marks=pytest.mark.slow),
    pytest.param([BROKEN, {"start": 7}, {}], [0, CUT, 0], id="wrong range", marks=pytest.mark.slow),
    pytest.param([{"etag": 'W/"1"', **BROKEN}, {}], [0, 0], id="weak ETag", marks=pytest.mark.slow)])
def test_the_file_is_one_version_of_the_object(cluster, responses, expected):
    node, offsets = restoring(cluster, responses)
    node.wait_ready()
    assert node.rows("SELECT v FROM t") == [[responses[-1].get("value", "a" * 6000)]]
    assert offsets == expected


@pytest.mark.slow
def test_a_slow_download_outlasts_the_timeout_and_logs_its_progress(cluster):
    node, offsets = restoring(cluster, [{"pause_s": 0.1}], "5s")
    node.wait_ready(60)
    assert offsets == [0]
    assert "downloaded 0 of 0 MiB" in node.log()


@pytest.mark.slow
def test_a_download_without_progress_fails(cluster):
    restoring(cluster, [{"start": 0, **BROKEN}] * 100, "2s")[0].exits_with(1, "failed to download auto-restore file")


def test_a_backup_that_does_not_fit_is_refused_at_once(cluster):
    restoring(cluster, [{"length": 1 << 60}])[0].exits_with(1, f"no space: the object has {1 << 60} bytes")
