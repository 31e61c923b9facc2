"""The node changes nothing that is not its own: data directories, backups and clusters of others, and newer backups."""
import contextlib
import glob
import hashlib
import http.server
import json
import os
import re
import shutil
import signal
import socket
import sqlite3
import struct
import threading

import pytest

from common import contains, outcome, tree
from harness import eventually, free_ports, leader_of, stores, until, wait_leader
from harness.restore import BEGUN, FAST, Restore
from harness.restore import database as restore_database


def database(*values):
    with contextlib.closing(sqlite3.connect(":memory:")) as db:
        db.execute("CREATE TABLE t(v)")
        db.executemany("INSERT INTO t VALUES(?)", [(v,) for v in values])
        db.commit()
        return db.serialize()


def write_files(folder, files):
    for name, data in files.items():
        os.makedirs(os.path.dirname(os.path.join(folder, name)), exist_ok=True)
        with open(os.path.join(folder, name), "wb") as f:
            f.write(data)


def running(node):
    node.start().wait_ready()
    return node


# ---- data directories ---------------------------------------------------------------------------------------------------------

@pytest.mark.quick
def test_directory_of_rqlite_is_refused_untouched(cluster):
    common = {"db.sqlite": database(1), "extensions/x.so": b"x", "rqlite-backup-123": b"x", "raft/peers.json": b"[]"}
    layouts = {"v10": ["raft.db", "wsnapshots/2-5-1/meta.json"], "v8": ["raft.db", "rsnapshots/2-5-1.db"],
               "v7": ["raft.db", "snapshots/2-5-1/state.bin"], "no-log": ["wsnapshots/2-5-1/meta.json"]}
    file = stores.config(cluster, "b", type="file", interval="1s", continue_on_failure=True, sub={"dir": cluster.root, "name": "backup"})
    for name, files in layouts.items():
        node = cluster.node(name, flags=["-on-disk", "-auto-backup", file, "-auto-restore", file] if name == "v10" else [])
        write_files(node.folder, {**common, **dict.fromkeys(files, b"of rqlite")})
        before = tree(node.folder)
        assert contains(outcome(node), "status 1", "data directory of rqlite", ".migrate"), name
        assert tree(node.folder) == before, f"files of {name}"


def test_files_of_other_programs_are_refused_untouched(cluster):
    write_files(cluster.root, {"x.so": b"x", "cdc.json": b'{"endpoint": "stdout"}'})
    rows = [("database", {"db.sqlite": database(1)}, ["-on-disk"], "is not the database of this node"),
            ("memory", {"db.sqlite": database(1)}, [], "is not the database of this node"),
            ("path", {"app.db": database(1)}, ["-on-disk", "-on-disk-path", f"{cluster.root}/path/app.db"], "is not the database of this node"),
            ("extensions", {"extensions/mine.so": b"x"}, ["-extensions-path", f"{cluster.root}/x.so"], "files that this node did not create"),
            ("cdc", {"cdc/fifo.db": b"x"}, ["-cdc-config", f"{cluster.root}/cdc.json"], "files that this node did not create"),
            ("peers", {"raft/peers.json": b"[]"}, [], "no state to recover"),
            ("catalog", {"databases/catalog.a": b"x"}, [], "belongs to a log that is missing"),
            ("consul", {"raft/raft.db": b"x"}, [], "another program"),
            ("dqlite", {"metadata1": b"x"}, [], "another program"),
            ("sqld", {"dbs/default/data": b"x"}, [], "another program")]
    for name, files, flags, text in rows:
        node = cluster.node(name, flags=flags)
        write_files(node.folder, files)
        before = tree(node.folder)
        assert contains(outcome(node), "status 1", text), name
        assert tree(node.folder) == before, f"files of {name}"


def test_files_of_the_user_in_the_data_directory_stay(cluster):
    files = {"auth.json": b"[]", "lost+found/1": b"x", "extensions/mine.so": b"x", "rqlite-backup-20260101.sqlite": database(1), "app.db": database(2)}
    node = cluster.node("1", flags=["-on-disk", "-on-disk-path", f"{cluster.root}/own.db"])
    write_files(node.folder, files)
    stores.fill(running(node), 3)
    node.kill()
    assert running(node).rows("SELECT v FROM t", "strong") == [[3]], "after kill -9"
    write_files(node.folder, {"rqlite-restore-download": b"in use"})
    second = cluster.node("2")
    second.folder = node.folder
    assert "in use by another process" in outcome(second), "a second process"
    assert os.path.exists(f"{node.folder}/rqlite-restore-download"), "temporary file of the first"
    node.terminate()
    os.rename(f"{node.folder}/owned", f"{node.folder}/moved")
    assert contains(outcome(node), "status 1", "nothing was changed"), "without the list of its own files"
    os.rename(f"{node.folder}/moved", f"{node.folder}/owned")
    node.flags[-1] = f"{node.folder}/app.db"
    assert contains(outcome(node), "status 1", "is not the database of this node"), "another path"
    assert [name for name, data in files.items() if not os.path.exists(f"{node.folder}/{name}") or stores.read(f"{node.folder}/{name}") != data] == [], \
        "changed files"


def test_two_nodes_cannot_share_an_on_disk_path(cluster):
    path = f"{cluster.root}/shared.db"
    first, second = (cluster.node(name, flags=["-on-disk", "-on-disk-path", path]) for name in "12")
    running(first)
    os.rename(path, f"{path}.moved")  # a node that starts at the same moment finds no database yet
    assert contains(outcome(second), "status 1", "is in use by another node")
    assert not os.path.exists(path)
    first.kill()
    running(second)


def test_copy_of_a_directory_leaves_the_on_disk_path_of_the_running_node(cluster):
    path = f"{cluster.root}/shared.db"
    original, copy = (cluster.node(name, flags=["-on-disk", "-on-disk-path", path, "-node-id", "1"]) for name in "12")
    running(original).execute("CREATE TABLE t(v)")
    original.pause()
    shutil.copytree(original.folder, copy.folder, dirs_exist_ok=True)
    original.process.send_signal(signal.SIGCONT)
    assert contains(outcome(copy), "status 1", "is in use by another node")
    assert os.path.exists(path)


def replace_file(path, data):
    """Overwrites a file in place, as cp does."""
    with contextlib.suppress(FileNotFoundError):
        os.chmod(path, 0o644)
    write_files(os.path.dirname(path), {os.path.basename(path): data})


def kept_files(path):
    return [stores.read(name) for name in glob.glob(f"{path}.kept-*[0-9]")]


def test_database_copied_to_a_used_path_is_refused_untouched(cluster):
    mine = database("mine")
    for name in ("memory", "stopped", "killed", "removed", "to-memory"):
        node = cluster.node(name)
        path = f"{node.folder}/db.sqlite" if "memory" in name else f"{cluster.root}/{name}.db"
        on_disk = ["-on-disk"] if "memory" in name else ["-on-disk", "-on-disk-path", path]
        node.flags = [] if name == "memory" else on_disk
        stores.fill(running(node), 1)
        node.kill() if name == "killed" else node.terminate()
        own = stores.read(path) if name == "to-memory" else None
        for file in glob.glob(f"{path}*") if name == "removed" else []:
            os.remove(file)
        replace_file(path, mine)
        node.flags = [] if own else on_disk
        assert contains(outcome(node), "status 1", "not as this node left it" if own else "is not the database of this node"), name
        assert os.path.exists(path), "the file is unchanged"
        assert stores.read(path) == mine, "the file is unchanged"
        if name == "stopped":
            with contextlib.closing(sqlite3.connect(path)) as db:
                assert db.execute("SELECT v FROM t").fetchall() == [("mine",)], "no WAL of the node is applied to it"
        node.kill()
        replace_file(path, own) if own else os.remove(path)
        assert running(node).rows("SELECT v FROM t", "strong") == [[1]], "without that file"
        node.kill()


def test_file_of_unknown_origin_is_kept_under_another_name(cluster):
    def kept(what, node, path, data):
        replace_file(path, data)
        eventually(lambda: node.rows("SELECT v FROM t", "strong") == [[1]], running(node).tail)
        assert data in kept_files(path), what
        assert f"is kept as {path}.kept-" in node.log().split("launch command")[-1], "log"

    node = cluster.node("1", flags=["-on-disk"])
    stores.fill(running(node), 1)
    node.kill()
    kept("before the first snapshot", node, f"{node.folder}/db.sqlite", database("first"))
    node.terminate()
    node.flags = []
    running(node).terminate()
    node.flags = ["-on-disk"]
    kept("on disk, in memory, on disk", node, f"{node.folder}/db.sqlite", database("second"))
    node.terminate()
    path = f"{cluster.root}/own.db"
    node.flags += ["-on-disk-path", path]
    running(node).terminate()
    earlier = stores.read(path)
    running(node).kill()
    kept("a copy from an earlier start", node, path, earlier)
    node.kill()
    kept("a header that was not synced", node, path, bytes(4096) + earlier[4096:])
    node.execute("CREATE TABLE u(v)")
    node.kill()
    with contextlib.closing(sqlite3.connect(path)) as db:  # the last connection runs a checkpoint
        db.execute("SELECT * FROM sqlite_schema")  # it may lack u: SQLite cannot recover frames that came from the log
    assert outcome(node) == "ready", "after another program has read it"
    assert node.rows("SELECT count(*) FROM u", "strong") == [[0]], "its last write"
    node.kill()
    three = cluster.three(flags=[*FAST, "-on-disk"], prefix="m")
    node = three[2]
    stores.fill(wait_leader(three), 1)
    eventually(lambda: node.rows("SELECT 1 FROM sqlite_schema"), node.tail)
    node.request("POST", "/snapshot")
    node.terminate()
    kept("a member that is repaired", node, f"{node.folder}/db.sqlite", database("third"))


def test_node_recognizes_its_file_after_stops_kills_and_mode_changes(cluster):
    node = cluster.node("1")
    modes = [[], ["-on-disk"], *(["-on-disk", "-on-disk-path", path] for path in (f"{cluster.root}/own.db", f"{node.folder}/db.sqlite"))]
    count = 0
    for stop in (node.kill, node.terminate):
        for mode in (1, 1, 0, 1, 2, 2, 3, 3, 1, 3, 0, 2):
            node.flags = modes[mode]
            stores.fill(running(node), count := count + 1)
            stop()
    assert running(node).rows("SELECT count(*) FROM t", "strong") == [[count]], "rows"
    assert glob.glob(f"{cluster.root}/**/*.kept-*", recursive=True) == [], "kept files"


@pytest.mark.slow
def test_node_starts_after_a_kill_at_each_sync_of_its_first_start(cluster):
    for call in ("fsync", "fdatasync"):
        for number in range(1, 30):
            wrapper = ["strace", "-f", "-o", os.devnull, "-e", f"trace={call}", "-e", f"inject={call}:signal=KILL:when={number}"]
            node = cluster.node(f"{call}{number}", flags=["-on-disk"], wrapper=wrapper)
            if outcome(node) == "ready":
                os.kill(node.status("os.pid"), signal.SIGKILL)
                assert number - 1 > 0, f"calls of {call} before it is ready"
                break
            node.wrapper = []
            assert outcome(node) == "ready", f"after {call} {number}"
            node.kill()


# ---- joins ----------------------------------------------------------------------------------------------------------------------

def rqlite_message(body):
    return struct.pack("<Q", len(body)) + body


class RqlitePort:
    """Imitates the Raft port of rqlite: the first byte selects a service, and 2 is that for requests of other nodes."""

    def __init__(self):
        self.port = free_ports(1)[0]
        self.listener = socket.create_server(("127.0.0.1", self.port))
        self.misread = []  # what rqlite would have interpreted, although it is not in its protocol
        threading.Thread(target=self.serve, daemon=True).start()

    def serve(self):
        while True:
            with contextlib.suppress(OSError), self.listener.accept()[0] as connection:
                connection.settimeout(5)
                request = connection.recv(4096)
                if request == b"\2" + rqlite_message(b"\x08\x01"):
                    connection.sendall(rqlite_message(b"\x0a\x15http://localhost:4001"))
                elif request[:1] in (b"\1", b"\2"):
                    self.misread.append(request[:12])


class RqliteApi(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.send_header("X-RQLITE-VERSION", "v10.0.0")
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_):
        pass


def http_server(handler):
    server = http.server.ThreadingHTTPServer(("127.0.0.1", free_ports(1)[0]), handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return server


def test_join_to_rqlite_names_the_cause_and_sends_nothing_harmful(cluster):
    raft, api = RqlitePort(), http_server(RqliteApi)
    for name, address in (("raft", f"127.0.0.1:{raft.port}"), ("http", f"http://127.0.0.1:{api.server_port}")):
        node = cluster.node(name, flags=["-join", address, "-join-attempts", "1"])
        outcome(node)
        assert contains(node.log()[-600:], "that node is rqlite", "load a backup"), f"through its {name} port"
    with socket.create_server(("127.0.0.1", free_ports(1)[0])) as listener:  # the length of a first frame
        listener.settimeout(20)
        node = cluster.node("n", flags=["-join", f"127.0.0.1:{listener.getsockname()[1]}", "-join-attempts", "1"]).start()
        while (first := listener.accept()[0].recv(4096)).startswith(b"GET"):
            pass
    for low in (1, 2):
        node = cluster.node(f"low{low}", flags=["-join", f"127.0.0.1:{raft.port}", "-join-attempts", "1"])
        node.name = "n" * (1 + (low - first[0]) % 256)
        outcome(node)
    assert raft.misread == [], "misread"


def test_join_of_rqlite_is_refused_with_the_cause(cluster):
    node = running(cluster.node("1"))
    for name, command in (("join", b"\x08\x08\x4a\x05\x0a\x01r\x18\x01"), ("notify", b"\x08\x07\x42\x03\x0a\x01r")):
        with socket.create_connection(("127.0.0.1", node.raft), 10) as connection:
            for part in (b"\2", rqlite_message(command)[:8], command):
                connection.sendall(part)
            reply = b""
            with contextlib.suppress(ConnectionError):
                reply = connection.makefile("rb").read()
        assert reply == rqlite_message(b"\x0a" + bytes([len(reply[10:])]) + reply[10:]), f"reply to {name}"
        assert "cannot be in one cluster" in reply[10:].decode(), "its text"
    assert "refusing a node of rqlite" in node.log()[-400:], "log"


# ---- backups --------------------------------------------------------------------------------------------------------------------

class Directory:
    """A store of type file."""

    def __init__(self, cluster):
        self.cluster, self.folder = cluster, os.path.join(cluster.root, "store")
        self.keys = {"type": "file", "sub": {"dir": self.folder, "name": "db"}}

    def put(self, data, identifier=None):
        write_files(self.folder, {"db": data})
        if identifier:
            write_files(self.folder, {"METADATA.json": json.dumps({**identifier, "name": f"{self.folder}/db"}).encode()})

    def get(self):
        return stores.read(f"{self.folder}/db")

    def config(self, name="b", **keys):
        return stores.config(self.cluster, name, interval="100ms", **self.keys, **keys)

    def wait_rows(self, *values):
        """The rows of the backup, as soon as they are these; otherwise after a timeout."""
        with contextlib.suppress(AssertionError):
            eventually(lambda: stores.rows_of(self.get()) == list(values), "", 10)
        return stores.rows_of(self.get())


class S3(Directory):
    """One object of an S3 server. conditions: "checked", "ignored", or "refused" with status 501."""

    def __init__(self, cluster, conditions="checked", readable=True):
        super().__init__(cluster)
        self.data, self.metadata, self.puts = None, {}, 0
        self.hold, self.held, self.released = False, threading.Event(), threading.Event()
        store = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def reply(self, status, data=b""):
                self.send_response(status)
                for name, value in {"Content-Length": len(data), "ETag": store.etag(), **store.metadata}.items():
                    self.send_header(name, value)
                with contextlib.suppress(ConnectionError):  # the node may have been killed
                    self.end_headers()
                    self.wfile.write(data if self.command == "GET" else b"")

            def do_GET(self):
                if not readable or self.path != "/b/db":
                    status = 403
                elif store.data is None:
                    status = 404
                else:
                    status = 200
                self.reply(status, store.data or b"")

            do_HEAD = do_GET

            def do_PUT(self):
                data = self.rfile.read(int(self.headers["Content-Length"]))
                if self.path != "/b/db":
                    self.reply(403)
                    return
                if store.hold:
                    store.hold = False
                    store.held.set()
                    store.released.wait(30)
                match, none_match = self.headers["If-Match"], self.headers["If-None-Match"]
                status = 200
                if conditions == "refused" and (match or none_match):
                    status = 501
                elif conditions == "checked" and (match not in (None, store.etag()) or (none_match and store.data is not None)):
                    status = 412
                else:
                    store.data, store.metadata = data, {k: v for k, v in self.headers.items() if k.startswith("x-amz-meta-")}
                store.puts += 1
                self.reply(status)

            def log_message(self, *_):
                pass

        self.keys = {"type": "s3", "sub": {"endpoint": f"http://127.0.0.1:{http_server(Handler).server_port}", "bucket": "b", "path": "db",
                                           "access_key_id": "k", "secret_access_key": "s"}}

    def etag(self):
        return f'"{hashlib.sha256(self.data or b"").hexdigest()}"'

    def put(self, data, identifier=None):
        self.data, self.metadata = data, {f"x-amz-meta-x-rqlite-auto-backup-{k}": v for k, v in (identifier or {}).items()}

    def get(self):
        if self.data is None:
            raise FileNotFoundError
        return self.data


def refusal(node):
    """Waits for the next attempt to upload that begins after this call, and returns its error."""
    def attempts():
        counters = node.request("GET", "/debug/vars?key=uploader").json()["uploader"]
        return sum(counters[f"num_uploads_{name}"] for name in ("ok", "fail", "skipped", "skipped_id"))
    before = attempts()
    # The running attempt counts twice if its export succeeds and its archive fails.
    eventually(lambda: attempts() >= before + 3, node.tail)
    return node.status("auto_backups").get("last_error", "")


def test_backup_of_rqlite_is_replaced_only_if_the_operator_names_it(cluster):
    """O1.13"""
    for i, store in enumerate((Directory(cluster), S3(cluster))):
        store.put(database("old"), {"id": "4"})  # the index of the second write below
        cluster.node(f"empty{i}", flags=["-auto-backup", store.config()]).start().exits_with(1, "has a backup")
        node = cluster.start_then_add(str(i), ["-auto-backup", store.config()])
        stores.fill(node, "new")
        error = refusal(node)
        assert contains(error, "written by rqlite", '"replace": "'), "error"
        assert error != "", "log"
        assert error in node.log(), "log"
        assert stores.rows_of(store.get()) == ["old"], "backup"
        node.terminate()
        store.config(**json.loads("{" + re.search(r'"replace": "\w+"', error)[0] + "}"))
        running(node)
        assert store.wait_rows("new") == ["new"], "with the override"
        store.put(database("third"))
        stores.fill(node, "newer")
        assert "is not replaced" in refusal(node), "the override is for one object"
        assert stores.rows_of(store.get()) == ["third"], "an unknown object"
        node.kill()


def test_backup_of_another_cluster_stays(cluster):
    store = Directory(cluster)
    old = running(cluster.node("old", flags=["-auto-backup", store.config()]))
    stores.fill(old, 1)
    store.wait_rows(1)
    empty = cluster.start_then_add("empty", ["-auto-backup", store.config()])
    stores.fill(empty, "empty")
    assert "belongs to the cluster" in refusal(empty), "a new cluster"
    empty.kill()
    restored = running(cluster.node("restored", flags=["-auto-restore", store.config()]))
    stores.fill(old, 2)
    assert store.wait_rows(1, 2) == [1, 2], "the old cluster continues"
    restored.terminate()
    restored.flags += ["-auto-backup", store.config()]
    stores.fill(running(restored), "restored")
    assert "belongs to the cluster" in refusal(restored), "restored from an earlier backup"
    assert stores.rows_of(store.get()) == [1, 2], "backup"


def test_restored_cluster_replaces_its_backup(cluster):
    """O1.15"""
    store = S3(cluster)
    store.put(database("old"), {"id": "900"})
    first = running(cluster.node("1", flags=[*FAST, "-auto-restore", store.config()]))
    stores.fill(first, "new")
    first.terminate()
    running(first).request("POST", "/snapshot?trailing_logs=1")
    later = running(cluster.node("2", flags=[*FAST, "-join", f"localhost:{first.raft}", "-auto-backup", store.config()]))
    eventually(lambda: leader_of([later]) or first.request("POST", "/leader?wait") is None, later.tail)
    assert store.wait_rows("old", "new") == ["old", "new"], "backup"


def test_own_backup_is_replaced_in_old_formats_and_limited_stores(cluster):
    store = Directory(cluster)
    node = running(cluster.node("earlier", flags=["-auto-backup", store.config()]))
    stores.fill(node, 1)
    store.wait_rows(1)
    node.terminate()
    written = json.loads(stores.read(f"{store.folder}/METADATA.json"))
    data = store.get()
    shutil.rmtree(store.folder)
    store.put(data, {key: written[key] for key in ("id", "cluster")})
    stores.fill(running(node), 2)
    assert store.wait_rows(1, 2) == [1, 2], "earlier release"
    neighbour = stores.config(cluster, "n", type="file", interval="100ms", sub={"dir": store.folder, "name": "db.2"})
    stores.fill(running(cluster.node("neighbour", flags=["-auto-backup", neighbour])), "other")
    eventually(lambda: "db.2" in json.loads(stores.read(f"{store.folder}/METADATA.json"))["name"], "no upload of the neighbour")
    stores.fill(node, 3)
    assert store.wait_rows(1, 2, 3) == [1, 2, 3], "another name in the same directory"
    store = S3(cluster, conditions="refused")
    node = running(cluster.node("refused", flags=["-auto-backup", store.config("c")]))
    stores.fill(node, 1)
    assert store.wait_rows(1) == [1], "conditions are refused"
    assert "does not support conditional writes" in node.log(), "log"
    store = S3(cluster, readable=False)
    node = cluster.start_then_add("hidden", ["-auto-backup", store.config("h")])
    node.execute("CREATE TABLE t AS SELECT 1 AS v")
    assert store.wait_rows(1) == [1], "the account cannot read: a new object"
    stores.fill(node, 2)
    # The first attempt counts twice, because its export succeeds and its archive fails.
    eventually(lambda: "may not read" in refusal(node), "the account cannot read: an existing object")


def leader_with_others(cluster, store, **keys):
    three = cluster.three(flags=[*FAST, "-auto-backup", store.config(**keys)])
    leader = wait_leader(three)
    return leader, [n for n in three if n is not leader]


def write_to_next_leader(others):
    wait_leader(others).execute("INSERT INTO t VALUES('new')")


def pause_in_compression(leader):
    leader.execute("CREATE TABLE big(v)")
    leader.request("POST", "/db/execute?transaction", ["CREATE TABLE t AS SELECT 'old' AS v", *["INSERT INTO big VALUES(randomblob(1000000))"] * 6], 30)
    eventually(lambda: any(os.path.getsize(path) > 500_000 for path in glob.glob(f"{leader.folder}/rqlite-backup-*upload.gz")), "no compression")
    leader.pause()


def resume(leader):
    leader.resume()
    eventually(lambda: not glob.glob(f"{leader.folder}/rqlite-backup-*"), leader.tail)


def test_paused_leader_does_not_replace_a_newer_backup(cluster):
    """O1.14"""
    store = Directory(cluster)
    leader, others = leader_with_others(cluster, store)
    pause_in_compression(leader)
    write_to_next_leader(others)
    eventually(lambda: has_new(store.get()), others[0].tail)
    resume(leader)
    assert stores.rows_of(store.get()) == ["old", "new"], "backup"


def has_new(data):
    with contextlib.suppress(sqlite3.OperationalError):  # the first backup has no table t
        return "new" in stores.rows_of(data)
    return False


def test_late_backup_does_not_get_the_last_timestamp(cluster):
    store = Directory(cluster)
    leader, others = leader_with_others(cluster, store, timestamp=True)
    pause_in_compression(leader)
    write_to_next_leader(others)

    def last():
        return max(glob.glob(f"{store.folder}/*_db"))
    eventually(lambda: has_new(stores.read(last())), others[0].tail)
    resume(leader)
    assert stores.rows_of(stores.read(last())) == ["old", "new"], "last name"
    assert json.loads(stores.read(f"{store.folder}/METADATA.json"))["name"] == last(), "METADATA.json"


@pytest.mark.quick
def test_late_upload_does_not_replace_a_newer_backup(cluster):
    store = S3(cluster)
    leader, others = leader_with_others(cluster, store)
    store.hold = True
    leader.execute("CREATE TABLE t AS SELECT 'old' AS v")
    assert store.held.wait(20), "no upload"
    leader.kill()
    write_to_next_leader(others)
    store.wait_rows("old", "new")
    refusal(wait_leader(others))
    puts = store.puts
    store.released.set()
    eventually(lambda: store.puts > puts, "the held upload does not end")
    assert stores.rows_of(store.get()) == ["old", "new"], "backup"


def copy_and_continue(node, store):
    """Returns a copy of the directory with the row 1. The node then stores 2 and 3, and stops."""
    stores.fill(running(node), 1)
    node.terminate()
    shutil.copytree(node.folder, node.folder + ".copy")
    stores.fill(running(node), 2, 3)
    # An export can have rows beyond its index. Only the next one then has the index of the last row.
    assert refusal(node) == ""
    assert stores.rows_of(store.get()) == [1, 2, 3], "backup"
    return node.folder + ".copy"


def test_node_from_an_older_copy_leaves_the_export_and_the_objects_of_the_archive(cluster):
    store = Directory(cluster)
    node = cluster.node("1", flags=["-auto-backup", store.config(
        archive=True, archive_interval="50ms", archive_retention="1h", archive_snapshot_interval="1h")])
    copy = copy_and_continue(node, store)

    def archive():
        return node.status("auto_backups")["archive"]
    eventually(lambda: archive()["lag_entries"] == 0, node.tail)
    node.terminate()
    before = {path: stores.read(path) for path in glob.glob(f"{store.folder}/db.archive/????????????????-0-*") if not path.endswith(".part")}
    node.folder = copy
    for start in ("first", "second"):
        stores.fill(running(node), *range(10, 20))
        assert "belongs to another history" in refusal(node), f"{start} start"
        node.terminate()
    assert stores.rows_of(store.get()) == [1, 2, 3], "backup"
    assert {path: stores.read(path) for path in before} == before, "objects of the archive"


# ---- restores -------------------------------------------------------------------------------------------------------------------

def loading(restore):
    """Starts the nodes, and returns the leader when it loads the backup."""
    for node in restore.nodes:
        node.start()
    until(lambda: restore.logged(BEGUN), restore.nodes[0].tail)
    return restore.logged(BEGUN)[0]


@pytest.mark.quick
def test_next_leader_repeats_an_interrupted_restore(cluster):
    restore = Restore(cluster, "bootstrap", restore_database(10))
    leader = loading(restore)
    leader.kill()
    eventually(lambda: restore.observe() or restore.acknowledged, leader.tail)
    leader.start()
    restore.finish()
    assert [n.rows("SELECT count(*) FROM big") for n in restore.nodes] == [[[100]]] * 3, "rows"


def test_paused_leader_does_not_restore_over_later_writes(cluster):
    restore = Restore(cluster, "bootstrap", restore_database(10))
    leader = loading(restore)
    leader.pause()
    others = [n for n in restore.nodes if n is not leader]
    for node in others:
        eventually(node.ready, node.tail)
    write_to_next_leader(others)
    leader.resume()
    eventually(lambda: leader.ready() and not glob.glob(f"{leader.folder}/rqlite-[lr]*"), leader.tail)
    assert leader.rows("SELECT (SELECT count(*) FROM big), v FROM t", "strong") == [[100, "new"]], "rows"


def test_nodes_without_auto_restore_pass_leadership_after_a_failed_restore(cluster):
    restore = Restore(cluster, "join", restore_database(1))
    first, others = restore.nodes[0], restore.nodes[1:]
    obstacle = f"{first.folder}/rqlite-load-body"  # the load cannot create this file
    os.makedirs(f"{obstacle}/x")
    assert first.start().process.wait(30) == 1, "a load that fails"
    assert "failed to preload auto-restore data" in first.tail()[-300:], "log"
    shutil.rmtree(obstacle)
    flags, first.flags = first.flags, first.flags[:-2]
    for node in restore.nodes:
        node.start()
    eventually(lambda: all("successfully joined" in n.log() for n in others), others[0].tail)
    assert [n.request("GET", "/readyz").status for n in restore.nodes] == [503] * 3, "/readyz"
    assert "restore of a backup is not finished" in first.send("POST", "/db/load", b"CREATE TABLE x(v);", "text/plain").body.decode(), "a load of SQL text"
    assert first.send("POST", "/db/load", database(1), "application/octet-stream").status == 503, "a load of a file"
    first.kill()
    wait_leader(others)
    first.flags = flags
    first.start()
    restore.finish()
    assert restore.logged("auto-restored successfully") == [first], "restored by"
