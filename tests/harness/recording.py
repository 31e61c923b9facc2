"""Records the fixtures of a release with real processes, for tools/fixtures. harness.fixtures reads them."""
import contextlib
import http.server
import json
import os
import pathlib
import shutil
import socket
import struct
import tarfile
import threading

from . import fixtures, librqlite, pages, recovery, restore
from .cluster import Cluster, start_all, wait_equal, wait_leader
from .mount import Mount
from .node import free_ports, program
from .wait import eventually

BINARY = "application/octet-stream"
ACQUIRE, RENEW, RELEASE = 1, 2, 3
CATALOG_COMMAND = bytes([2, 9])  # its version and its kind
FRAME_KINDS = fixtures.frame_kinds()
FRAME_BYTES_MAX = 9000  # for the two pages of a migration
# The recording may lack these kinds, which need damage, a failure or a feature that its cluster does not have.
RARE_FRAMES = {f"WIRE_{name}" for name in "CDC CHALLENGE ENTRIES_REQ ENTRIES_RES FORWARD_PART FORWARD_PULL HEALTH PAGE_REQ PAGE_RES WRITER_LOST".split()}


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


def back_up(node):
    """Returns the index that the store has reached."""
    eventually(lambda: node.request("POST", "/auto-backup", None, 60).status == 200, node.tail, 60)
    return call(node, "POST", "/auto-backup").json()["index"]


def remove_and_migrate(node, prefix):
    """Leaves a database in the trash, one whose migration has switched, and one with an open migration."""
    removed, migrated, migrating = names = [f"{prefix}-{name}" for name in ("removed", "migrated", "migrating")]
    for name in names:
        call(node, "PUT", f"/databases/{name}")
        write(node, name, name)
    call(node, "PATCH", f"/databases/{removed}", {"trash": True})
    call(node, "POST", f"/databases/{migrated}/db/execute?online", ["UPDATE t SET v = upper(v)"])
    base, fork = f"{prefix}-base", f"{prefix}-fork"
    for name, origin in (base, migrating), (fork, base):
        call(node, "PUT", f"/databases/{name}", {"from": origin, "exact": True})
    call(node, "PUT", f"/databases/{migrating}/db/migration?base={base}&fork={fork}")
    call(node, "POST", f"/databases/{fork}/db/execute", ["UPDATE t SET v = upper(v)"])


def stored(cluster):
    """Leaves the directory of a killed node and its backup in cluster.root. Returns what they contain."""
    config = fixtures.backup_config(cluster, interval="1h", archive=True, archive_interval="50ms", archive_retention="1h",
                                    archive_snapshot_interval="1h", archive_merge_count=2)
    node = cluster.start("node", flags=[*fixtures.NODE_FLAGS, "-auto-backup", config])
    has_version_2 = call(node, "GET", "/cluster-version").json()["version"] >= 2
    moments = {}

    def add_moment(value):
        write(node, "default", value)
        index = back_up(node)
        moments[index] = fixtures.databases(node)

    for name in "idle", "busy", "before", "dropped":
        call(node, "PUT", f"/databases/{name}", {"limits": {"size": 1000000 + len(name)}})
        write(node, name, f"{name} 1")
    node.execute("CREATE TABLE unchanged AS SELECT zeroblob(200000)")  # so that an increment is worthwhile
    if has_version_2:
        remove_and_migrate(node, "snapshot")
    add_moment("default 1")
    grant = node.send("POST", "/leases/app", lease_request(ACQUIRE, 1), BINARY)
    fixtures.keyed_write(node).result()
    add_moment("in an increment")
    call(node, "POST", "/snapshot")

    call(node, "PATCH", "/databases/before", {"name": "renamed"})
    call(node, "DELETE", "/databases/dropped")
    call(node, "PUT", "/databases/fork", {"from": "busy"})
    write(node, "busy", "only in the log")
    if has_version_2:
        remove_and_migrate(node, "log")
        eventually(lambda: fixtures.merged_segments(cluster.root) or not write(node, "busy", "for a merged segment"), node.tail, 60)
    index = write(node, "default", "only in the log")
    moments[index] = fixtures.databases(node)
    eventually(lambda: node.status("auto_backups.archive.lag_entries") == 0, node.tail, 60)
    content = {"databases": moments[index], "moments": moments, "changes": fixtures.changes(node), "leases": fixtures.leases(node),
               "token": struct.unpack_from("<Q", grant.body, 2)[0]}
    if has_version_2:
        content |= {"trash": fixtures.trash(node), "migrations": fixtures.migrations(node)}
    node.kill()
    return content


def succession(cluster):
    """Leaves three folders in cluster.root: the directory `survivor` of a node after a recovery, the directory `replaced` of a node that has
    stopped for that reason, and their backup `disputed`, which a clone of the survivor has taken over. Returns what they contain."""
    flags = ["-auto-backup", fixtures.backup_config(cluster, "disputed", interval="1h", archive=True)]
    survivor = cluster.start("survivor", flags=flags)
    replaced = cluster.start("replaced", flags=[*flags, "-join", f"localhost:{survivor.raft}"])
    write(survivor, "default", "before")
    index, former_id = back_up(survivor), survivor.status("store.cluster_id")
    replaced.kill()
    recovery.follow_plan(survivor)
    write(survivor, "default", "recovered")
    back_up(survivor)
    cluster_id = survivor.status("store.cluster_id")
    eventually(pathlib.Path(replaced.start().folder, "raft/stopped").exists, replaced.tail, 60)
    for node in replaced, survivor:
        node.kill()

    original, survivor.folder = survivor.folder, shutil.copytree(survivor.folder, f"{cluster.root}/clone")
    write(start_all([survivor])[0], "default", "from the clone")
    back_up(survivor)
    survivor.kill()
    survivor.folder = original
    survivor.start()
    eventually(lambda: list(pathlib.Path(cluster.root).glob("disputed/db.archive/owner/[!.]*.rival")), survivor.tail, 60)
    survivor.kill()
    return {"cluster_id": cluster_id, "former_id": former_id, "former_index": index, "replaced_address": f"localhost:{replaced.raft}"}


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
        raft, forward_request, notify_request = (FRAME_KINDS[f"WIRE_{name}"] for name in ("RAFT", "FORWARD_REQ", "NOTIFY_REQ"))
        kind, body = frame[9], frame[16:]
        if kind == raft:  # the type of the message; of its first entry the kind, and the kind and the flags of the command
            change = body[128:129] + bytes([len(body) % 256]) if body[96:98] == CATALOG_COMMAND else b""  # the length shows optional fields
            return kind, body[:1], body[88:89], body[96:100] + change
        variant = {forward_request: body[:1], notify_request: body[8:9]}.get(kind, b"")
        return kind, variant, len(body).bit_length()


def frames(cluster):
    """Returns frames of a cluster that forms, works, changes its members, and is recovered."""
    recorder = FrameRecorder(cluster)
    (*nodes, late, last), addresses = zip(*map(recorder.node, "1234"))
    for node in nodes:
        node.flags += ["-bootstrap-expect=2", "-join", ",".join(addresses[:2])]
    os.mkdir(f"{cluster.root}/store")
    pathlib.Path(cluster.root, "store/db").write_bytes(restore.database(0))
    nodes[0].flags += ["-auto-restore", fixtures.backup_config(cluster)]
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
    remove_and_migrate(follower, "frames")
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
    leader.kill()
    recovery.follow_plan(follower)
    eventually(pathlib.Path(leader.start().folder, "raft/stopped").exists, leader.tail, 60)
    last.flags += ["-join", f"http://localhost:{follower.http}"]
    start_all([last])
    found = [frame for _, frame in sorted(recorder.frames.copy().items())]
    missing = {name for name, kind in FRAME_KINDS.items() if all(frame[9] != kind for frame in found)}
    assert missing <= RARE_FRAMES, f"the recording lacks {missing - RARE_FRAMES}"
    return found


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
        content["succession"] = succession(cluster)
        for name in "mount", "replicas", "survivor", "replaced", "disputed":
            archive.add(os.path.join(cluster.root, name), name, filter=_without_owner)
    (folder / "exchanges.txt").write_text("\n".join(lines) + "\n")
    (folder / "content.json").write_text(json.dumps(content, indent=1) + "\n")
    (folder / "numbers.json").write_text(json.dumps(fixtures.numbers(), indent=1) + "\n")
    with Cluster(program("rqlited")) as cluster:
        (folder / "frames.txt").write_text("".join(f"{frame.hex()}\n" for frame in frames(cluster)))
