"""Records the fixtures of a release with real processes, for tools/fixtures. harness.fixtures reads them."""
import contextlib
import http.server
import json
import os
import socket
import struct
import tarfile
import threading

from . import fixtures, librqlite, pages
from .cluster import Cluster, start_all, wait_equal, wait_leader
from .mount import Mount
from .node import free_ports, program
from .wait import eventually

BINARY = "application/octet-stream"
ACQUIRE, RENEW, RELEASE = 1, 2, 3
FRAME_BYTES_MAX = 6000


def call(node, method, path, body=None):
    response = node.request(method, path, body, 60)
    assert response.status < 300, response
    assert b'"error"' not in response.body, response
    return response


def write(node, name, value):
    statements = ["CREATE TABLE IF NOT EXISTS t(v)", ["INSERT INTO t VALUES(?)", value]]
    return call(node, "POST", f"/databases/{name}/db/execute?raft_index", statements).json()["raft_index"]


def lease_request(operation, serial, token=0):
    return struct.pack("<BB4QIHH", 1, operation, 77, serial, token, 0, 0, 0, 4) + b"host"


def stored(cluster):
    """Leaves the directory of a killed node and its backup in cluster.root. Returns what they contain."""
    config = fixtures.backup_config(cluster, interval="1h", archive=True, archive_interval="50ms", archive_retention="1h",
                                    archive_snapshot_interval="1h")
    node = cluster.start("node", flags=[*fixtures.NODE_FLAGS, "-auto-backup", config])
    moments = {}

    def back_up(value):
        write(node, "default", value)
        eventually(lambda: node.request("POST", "/auto-backup", None, 60).status == 200, node.tail, 60)
        moments[call(node, "POST", "/auto-backup").json()["index"]] = fixtures.databases(node)

    for name in "idle", "busy", "before", "dropped":
        call(node, "PUT", f"/databases/{name}", {"limits": {"size": 1000000 + len(name)}})
        write(node, name, f"{name} 1")
    node.execute("CREATE TABLE unchanged AS SELECT zeroblob(200000)")  # so that an increment is worthwhile
    back_up("default 1")
    grant = node.send("POST", "/leases/app", lease_request(ACQUIRE, 1), BINARY)
    fixtures.keyed_write(node).result()
    back_up("in an increment")
    call(node, "POST", "/snapshot")

    call(node, "PATCH", "/databases/before", {"name": "renamed"})
    call(node, "DELETE", "/databases/dropped")
    call(node, "PUT", "/databases/fork", {"from": "busy"})
    write(node, "busy", "only in the log")
    index = write(node, "default", "only in the log")
    moments[index] = fixtures.databases(node)
    eventually(lambda: node.status("auto_backups.archive.lag_entries") == 0, node.tail, 60)
    content = {"databases": moments[index], "moments": moments, "changes": fixtures.changes(node), "leases": fixtures.leases(node),
               "token": struct.unpack_from("<Q", grant.body, 2)[0]}
    node.kill()
    return content


def exchanges(node, token):
    """Returns a line for each request of librqlite, and for the other operations: path, status, request, response."""
    lines = []

    def exchange(path, body):
        response = node.send("POST", path, body, BINARY, 60)
        lines.append(f"{path} {response.status} {body.hex()} {response.body.hex()}")
        return response

    class Proxy(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            body = self.rfile.read(int(self.headers["Content-Length"]))
            if body[1] != pages.HOLD:  # it has no reply
                response = exchange(self.path, body)
                self.send_response_only(response.status)
                self.send_header("Content-Length", len(response.body))
                self.end_headers()
                self.wfile.write(response.body)

    exchange("/leases/app", lease_request(RENEW, 2, token))
    path = "/databases/idle/db/pages/read"
    version = pages.reply(exchange(path, pages.request(pages.SYNC))).version
    exchange(path, pages.request(pages.WAIT, version, wait_ms=1))
    exchange(path, pages.request(pages.COMPARE, version, first_page=1))
    exchange("/databases/dropped/db/pages/read", pages.request(pages.SYNC))
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Proxy) as proxy:
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        with contextlib.closing(librqlite.connect(f"http://127.0.0.1:{proxy.server_port}/databases/idle")) as db:
            db.executescript("BEGIN IMMEDIATE; ROLLBACK; INSERT INTO t VALUES('from librqlite')")
        proxy.shutdown()
    exchange("/leases/app", lease_request(RELEASE, 3, token))
    return lines


class FrameRecorder:
    """Relays the connections between nodes, and keeps the first frame of each form."""

    def __init__(self, cluster):
        self.cluster, self.frames = cluster, {}

    def node(self, name):
        """Returns a node that is not started, and the address of its relay."""
        listener = self.cluster.enter_context(socket.create_server(("127.0.0.1", free_ports(1)[0])))
        address = f"127.0.0.1:{listener.getsockname()[1]}"
        node = self.cluster.node(name, flags=["-raft-adv-addr", address, "-raft-snap=4"])
        threading.Thread(target=self.accept, args=[listener, node], daemon=True).start()
        return node, address

    def accept(self, listener, node):
        while not node.abandoned:
            with contextlib.suppress(OSError):
                ends = listener.accept()[0], socket.create_connection(("127.0.0.1", node.raft))
                for pair in ends, ends[::-1]:
                    threading.Thread(target=self.relay, args=pair, daemon=True).start()

    def relay(self, source, target):
        with contextlib.suppress(OSError), source.makefile("rb") as stream:
            while len(head := stream.read(16)) == 16 and head[10:12] == bytes(2):  # a joining node also tries HTTP
                frame = head + stream.read(int.from_bytes(head[:4], "little"))
                target.sendall(frame)
                if len(frame) <= FRAME_BYTES_MAX:
                    self.frames.setdefault(self.form(frame), frame)
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_WR)

    @staticmethod
    def form(frame):
        raft, forward_request = 2, 5
        kind, body = frame[9], frame[16:]
        if kind == raft:  # the type of the message, and the kinds of its first entry and command
            return kind, body[:1], body[88:89], body[96:98]
        return kind, body[:1] if kind == forward_request else b"", len(body).bit_length()


def frames(cluster):
    """Returns frames of a cluster that forms, works and changes its members."""
    recorder = FrameRecorder(cluster)
    (*nodes, late), addresses = zip(*map(recorder.node, "123"))
    for node in nodes:
        node.flags += ["-bootstrap-expect=2", "-join", ",".join(addresses[:2])]
    leader = wait_leader(start_all(nodes), 60)
    follower = next(node for node in nodes if node is not leader)
    call(follower, "PUT", "/databases/other")
    for value in range(20):
        write(follower, "default", value)
    for level in "weak", "linearizable", "strong":
        follower.rows("SELECT * FROM t", level)
    follower.send("POST", "/leases/app", lease_request(ACQUIRE, 1), BINARY)
    with contextlib.closing(librqlite.connect(librqlite.urls([follower]))) as db:
        db.execute("INSERT INTO t VALUES('pages')")
    follower.send("POST", "/databases/other/db/load", call(follower, "GET", "/databases/other/db/backup").body, BINARY, 60)
    for node in nodes:
        node.request("POST", "/snapshot?trailing_logs=1", None, 60)
    late.flags += ["-join", addresses[0], "-compress-snap-transport"]
    wait_equal([*nodes, *start_all([late])])
    late.members()
    call(late, "POST", "/cluster-version", {"version": call(late, "GET", "/cluster-version").json()["version"]})
    transaction = "/db/transaction/" + call(late, "POST", "/db/transaction?mode=concurrent").json()["transaction"]
    call(late, "POST", transaction, ["INSERT INTO t VALUES('replayed')"])
    call(late, "POST", "/leader?wait")
    call(late, "POST", f"{transaction}/commit")
    leader = wait_leader([*nodes, late], 60)
    follower, removed = (node for node in (*nodes, late) if node is not leader)
    call(follower, "DELETE", "/remove", {"id": removed.name})
    return [frame for _, frame in sorted(recorder.frames.copy().items())]


def _without_owner(member):
    member.uid = member.gid = member.mtime = 0
    member.uname = member.gname = ""
    return member


def record(folder):
    """Writes all files of a release, with the programs under test."""
    folder.mkdir(parents=True, exist_ok=True)
    with Cluster(program("rqlited")) as cluster, tarfile.open(folder / "files.tar.xz", "w:xz") as archive:
        content = stored(cluster)
        for name in "node", "store":
            archive.add(os.path.join(cluster.root, name), name, filter=_without_owner)
        node = cluster.start("node", flags=fixtures.NODE_FLAGS)
        lines = exchanges(node, content["token"])
        mount = Mount(cluster, [node], flags=["--state", f"{cluster.root}/replicas"]).start()
        with contextlib.closing(mount.connect("busy.db")) as db:
            db("SELECT * FROM t")
        mount.terminate()
        for name in "mount", "replicas":
            archive.add(os.path.join(cluster.root, name), name, filter=_without_owner)
    (folder / "exchanges.txt").write_text("\n".join(lines) + "\n")
    (folder / "content.json").write_text(json.dumps(content, indent=1) + "\n")
    (folder / "numbers.json").write_text(json.dumps(fixtures.numbers(), indent=1) + "\n")
    with Cluster(program("rqlited")) as cluster:
        (folder / "frames.txt").write_text("".join(f"{frame.hex()}\n" for frame in frames(cluster)))
