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
import time

import cases
import nodes
import object_store as stores
import restore_kills
from cluster_start import until

FAST = restore_kills.FAST


def containing(*parts):
    def accepts(text):
        return all(part in text for part in parts)
    accepts.__doc__ = "a text with " + " and ".join(map(repr, parts))
    return accepts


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


def tree(folder):
    """A hash of all names, contents and times of modification below a folder."""
    found = [(path, os.stat(path).st_mtime_ns, os.path.isfile(path) and stores.read(path))
             for at, _, files in os.walk(folder) for path in [at, *(os.path.join(at, name) for name in files)]]
    return hashlib.sha256(repr(sorted(found)).encode()).hexdigest()


def outcome(node):
    """Starts a node. Returns "ready", or its exit status and its last log line."""
    node.start()
    until(lambda: node.process.poll() is not None or node.settled(), node.tail)
    return "ready" if node.process.poll() is None else f"status {node.process.returncode}: {node.words().splitlines()[-1]}"


def running(node):
    node.start().wait_ready()
    return node


# ---- data directories ---------------------------------------------------------------------------------------------------------

@cases.case(24, "a data directory of rqlite is refused and stays untouched", quick=True)
def directory_of_rqlite(check, field):
    common = {"db.sqlite": database(1), "extensions/x.so": b"x", "rqlite-backup-123": b"x", "raft/peers.json": b"[]"}
    layouts = {"v10": ["raft.db", "wsnapshots/2-5-1/meta.json"], "v8": ["raft.db", "rsnapshots/2-5-1.db"],
               "v7": ["raft.db", "snapshots/2-5-1/state.bin"], "no-log": ["wsnapshots/2-5-1/meta.json"]}
    file = stores.config(field, "b", type="file", interval="1s", continue_on_failure=True, sub={"dir": field.root, "name": "backup"})
    for name, files in layouts.items():
        node = field.node(name, flags=["-on-disk", "-auto-backup", file, "-auto-restore", file] if name == "v10" else [])
        write_files(node.folder, {**common, **dict.fromkeys(files, b"of rqlite")})
        before = tree(node.folder)
        check(name, containing("status 1", "data directory of rqlite", "/db/backup", "/boot"), outcome(node))
        check(f"files of {name}", before, tree(node.folder))


@cases.case(24, "sibling: databases and folders of other programs are refused and stay untouched", quick=True)
def files_of_others(check, field):
    write_files(field.root, {"x.so": b"x", "cdc.json": b'{"endpoint": "stdout"}'})
    rows = [("database", {"db.sqlite": database(1)}, ["-on-disk"], "is not the database of this node"),
            ("memory", {"db.sqlite": database(1)}, [], "is not the database of this node"),
            ("path", {"app.db": database(1)}, ["-on-disk", "-on-disk-path", f"{field.root}/path/app.db"], "is not the database of this node"),
            ("extensions", {"extensions/mine.so": b"x"}, ["-extensions-path", f"{field.root}/x.so"], "files that this node did not create"),
            ("cdc", {"cdc/fifo.db": b"x"}, ["-cdc-config", f"{field.root}/cdc.json"], "files that this node did not create"),
            ("peers", {"raft/peers.json": b"[]"}, [], "no state to recover"),
            ("consul", {"raft/raft.db": b"x"}, [], "another program"),
            ("dqlite", {"metadata1": b"x"}, [], "another program"),
            ("sqld", {"dbs/default/data": b"x"}, [], "another program")]
    for name, files, flags, text in rows:
        node = field.node(name, flags=flags)
        write_files(node.folder, files)
        before = tree(node.folder)
        check(name, containing("status 1", text), outcome(node))
        check(f"files of {name}", before, tree(node.folder))


@cases.case(24, "sibling: files of the user in the node's directory stay, and -on-disk-path cannot be changed to another database", quick=True)
def files_beside_own(check, field):
    files = {"auth.json": b"[]", "lost+found/1": b"x", "extensions/mine.so": b"x", "rqlite-backup-20260101.sqlite": database(1), "app.db": database(2)}
    node = field.node("1", flags=["-on-disk", "-on-disk-path", f"{field.root}/own.db"])
    write_files(node.folder, files)
    stores.fill(running(node), 3)
    node.kill()
    check("after kill -9", [[3]], running(node).rows("SELECT v FROM t", "strong"))
    write_files(node.folder, {"rqlite-restore-download": b"in use"})
    second = field.node("2")
    second.folder = node.folder
    check("a second process", containing("in use by another process"), outcome(second))
    check("temporary file of the first", True, os.path.exists(f"{node.folder}/rqlite-restore-download"))
    node.terminate()
    with contextlib.suppress(FileNotFoundError):
        os.remove(f"{node.folder}/owned")
    check("a directory of an earlier release", [[3]], running(node).rows("SELECT v FROM t", "strong"))
    node.terminate()
    node.flags[-1] = f"{node.folder}/app.db"
    check("another path", containing("status 1", "is not the database of this node"), outcome(node))
    check("changed files", [], [name for name, data in files.items()
                                if not os.path.exists(f"{node.folder}/{name}") or stores.read(f"{node.folder}/{name}") != data])


def replace_file(path, data):
    """Overwrites a file in place, as cp does."""
    with contextlib.suppress(FileNotFoundError):
        os.chmod(path, 0o644)
    write_files(os.path.dirname(path), {os.path.basename(path): data})


def kept_files(path):
    return [stores.read(name) for name in glob.glob(f"{path}.kept-*[0-9]")]


@cases.case(24, "sibling: a database that is copied to a path that the node has used is refused and stays untouched", quick=True)
def copied_database(check, field):
    mine = database("mine")
    for name in ("memory", "stopped", "killed", "removed", "to-memory"):
        node = field.node(name)
        path = f"{node.folder}/db.sqlite" if "memory" in name else f"{field.root}/{name}.db"
        on_disk = ["-on-disk"] if "memory" in name else ["-on-disk", "-on-disk-path", path]
        node.flags = [] if name == "memory" else on_disk
        stores.fill(running(node), 1)
        node.kill() if name == "killed" else node.terminate()
        own = stores.read(path) if name == "to-memory" else None
        for file in glob.glob(f"{path}*") if name == "removed" else []:
            os.remove(file)
        replace_file(path, mine)
        node.flags = [] if own else on_disk
        check(name, containing("status 1", "not as this node left it" if own else "is not the database of this node"), outcome(node))
        check("the file is unchanged", True, os.path.exists(path) and stores.read(path) == mine)
        if name == "stopped":
            with contextlib.closing(sqlite3.connect(path)) as db:
                check("no WAL of the node is applied to it", [("mine",)], db.execute("SELECT v FROM t").fetchall())
        node.kill()
        replace_file(path, own) if own else os.remove(path)
        check("without that file", [[1]], running(node).rows("SELECT v FROM t", "strong"))
        node.kill()


@cases.case(24, "sibling: a file that may be the node's or the user's is kept under another name", quick=True)
def unclear_database(check, field):
    def kept(what, node, path, data):
        replace_file(path, data)
        until(lambda: node.rows("SELECT v FROM t", "strong") == [[1]], running(node).tail)
        check(what, True, data in kept_files(path))
        check("log", True, f"is kept as {path}.kept-" in node.words().split("launch command")[-1])

    node = field.node("1", flags=["-on-disk"])
    stores.fill(running(node), 1)
    node.kill()
    kept("before the first snapshot", node, f"{node.folder}/db.sqlite", database("first"))
    node.terminate()
    node.flags = []
    running(node).terminate()
    node.flags = ["-on-disk"]
    kept("on disk, in memory, on disk", node, f"{node.folder}/db.sqlite", database("second"))
    node.terminate()
    path = f"{field.root}/own.db"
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
    check("after another program has read it", "ready", outcome(node))
    check("its last write", [[0]], node.rows("SELECT count(*) FROM u", "strong"))
    node.kill()
    three = field.three(flags=[*FAST, "-on-disk"], prefix="m")
    for node in three:
        node.wait_ready()
    stores.fill(nodes.wait_leader(three), 1)
    until(lambda: node.rows("SELECT 1 FROM sqlite_schema"), node.tail)
    node.ask("POST", "/snapshot")
    node.terminate()
    kept("a member that is repaired", node, f"{node.folder}/db.sqlite", database("third"))


@cases.case(24, "sibling: the node knows its own file after each stop, kill and change of mode", quick=True)
def own_database(check, field):
    node = field.node("1")
    modes = [[], ["-on-disk"], *(["-on-disk", "-on-disk-path", path] for path in (f"{field.root}/own.db", f"{node.folder}/db.sqlite"))]
    count = 0
    for stop in (node.kill, node.terminate):
        for mode in (1, 1, 0, 1, 2, 2, 3, 3, 1, 3, 0, 2):
            node.flags = modes[mode]
            stores.fill(running(node), count := count + 1)
            stop()
    check("rows", [[count]], running(node).rows("SELECT count(*) FROM t", "strong"))
    check("kept files", [], glob.glob(f"{field.root}/**/*.kept-*", recursive=True))


@cases.case(24, "sibling: a single node starts again after a kill at each sync of its first start (needs strace)")
def crash_of_first_start(check, field):
    for call in ("fsync", "fdatasync"):
        for number in range(1, 30):
            wrapper = ["strace", "-f", "-o", os.devnull, "-e", f"trace={call}", "-e", f"inject={call}:signal=KILL:when={number}"]
            node = field.node(f"{call}{number}", flags=["-on-disk"], wrapper=wrapper)
            if outcome(node) == "ready":
                os.kill(node.ask("GET", "/status?key=os.pid").json(), signal.SIGKILL)
                check(f"calls of {call} before it is ready", lambda n: n > 0, number - 1)
                break
            node.wrapper = []
            check(f"after {call} {number}", "ready", outcome(node))
            node.kill()


# ---- joins ----------------------------------------------------------------------------------------------------------------------

def rqlite_message(body):
    return struct.pack("<Q", len(body)) + body


class RqlitePort:
    """Imitates the Raft port of rqlite: the first byte selects a service, and 2 is that for requests of other nodes."""

    def __init__(self):
        self.port = nodes.free_ports(1)[0]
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
    server = http.server.ThreadingHTTPServer(("127.0.0.1", nodes.free_ports(1)[0]), handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return server


@cases.case(24, "sibling: a join to rqlite names the cause, and sends nothing that rqlite would misread", quick=True)
def join_to_rqlite(check, field):
    raft, api = RqlitePort(), http_server(RqliteApi)
    for name, address in (("raft", f"127.0.0.1:{raft.port}"), ("http", f"http://127.0.0.1:{api.server_port}")):
        node = field.node(name, flags=["-join", address, "-join-attempts", "1"])
        outcome(node)
        check(f"through its {name} port", containing("that node is rqlite", "load a backup"), node.words()[-600:])
    with socket.create_server(("127.0.0.1", nodes.free_ports(1)[0])) as listener:  # the length of a first frame
        listener.settimeout(20)
        node = field.node("n", flags=["-join", f"127.0.0.1:{listener.getsockname()[1]}", "-join-attempts", "1"]).start()
        while (first := listener.accept()[0].recv(4096)).startswith(b"GET"):
            pass
    for low in (1, 2):
        node = field.node(f"low{low}", flags=["-join", f"127.0.0.1:{raft.port}", "-join-attempts", "1"])
        node.name = "n" * (1 + (low - first[0]) % 256)
        outcome(node)
    check("misread", [], raft.misread)


@cases.case(24, "sibling: a join of rqlite is refused with the cause, on both sides", quick=True)
def join_of_rqlite(check, field):
    node = running(field.node("1"))
    for name, command in (("join", b"\x08\x08\x4a\x05\x0a\x01r\x18\x01"), ("notify", b"\x08\x07\x42\x03\x0a\x01r")):
        with socket.create_connection(("127.0.0.1", node.raft), 10) as connection:
            for part in (b"\2", rqlite_message(command)[:8], command):
                connection.sendall(part)
            reply = b""
            with contextlib.suppress(ConnectionError):
                reply = connection.makefile("rb").read()
        check(f"reply to {name}", rqlite_message(b"\x0a" + bytes([len(reply[10:])]) + reply[10:]), reply)
        check("its text", containing("cannot be in one cluster"), reply[10:].decode())
    check("log", containing("refusing a node of rqlite"), node.words()[-400:])


# ---- backups --------------------------------------------------------------------------------------------------------------------

class Directory:
    """A store of type file."""

    def __init__(self, field):
        self.field, self.folder = field, os.path.join(field.root, "store")
        self.keys = {"type": "file", "sub": {"dir": self.folder, "name": "db"}}

    def put(self, data, identifier=None):
        write_files(self.folder, {"db": data})
        if identifier:
            write_files(self.folder, {"METADATA.json": json.dumps({**identifier, "name": f"{self.folder}/db"}).encode()})

    def get(self):
        return stores.read(f"{self.folder}/db")

    def config(self, name="b", **keys):
        return stores.config(self.field, name, interval="100ms", **self.keys, **keys)

    def wait_rows(self, *values):
        """The rows of the backup, as soon as they are these; otherwise after a timeout."""
        with contextlib.suppress(nodes.Failed):
            until(lambda: stores.rows_of(self.get()) == list(values), "", 10)
        return stores.rows_of(self.get())


class S3(Directory):
    """One object of an S3 server. conditions: "checked", "ignored", or "refused" with status 501."""

    def __init__(self, field, conditions="checked", readable=True):
        super().__init__(field)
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
                self.reply(403 if not readable else 404 if store.data is None else 200, store.data or b"")

            do_HEAD = do_GET

            def do_PUT(self):
                data = self.rfile.read(int(self.headers["Content-Length"]))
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
        counters = node.ask("GET", "/debug/vars?key=uploader").json()["uploader"]
        return sum(counters[f"num_uploads_{name}"] for name in ("ok", "fail", "skipped", "skipped_id"))
    before = attempts()
    until(lambda: attempts() >= before + 2, node.tail)
    return node.ask("GET", "/status?key=auto_backups").json().get("last_error", "")


@cases.case(24, "the backup of rqlite is replaced only after the operator has named it", quick=True)
def backup_of_rqlite(check, field):
    """O1.13"""
    for i, store in enumerate((Directory(field), S3(field))):
        store.put(database("old"), {"id": "4"})  # the index of the second write below
        node = running(field.node(str(i), flags=["-auto-backup", store.config()]))
        stores.fill(node, "new")
        error = refusal(node)
        check("error", containing("written by rqlite", '"replace": "'), error)
        check("log", True, error != "" and error in node.words())
        check("backup", ["old"], stores.rows_of(store.get()))
        node.terminate()
        store.config(**json.loads("{" + re.search(r'"replace": "\w+"', error)[0] + "}"))
        running(node)
        check("with the override", ["new"], store.wait_rows("new"))
        store.put(database("third"))
        stores.fill(node, "newer")
        check("the override is for one object", containing("is not replaced"), refusal(node))
        check("an unknown object", ["third"], stores.rows_of(store.get()))
        node.kill()


@cases.case(24, "sibling: the backup of another cluster stays, also after a failed download and after a later upload of the old cluster", quick=True)
def backup_of_another_cluster(check, field):
    store = Directory(field)
    old = running(field.node("old", flags=["-auto-backup", store.config()]))
    stores.fill(old, 1)
    store.wait_rows(1)
    missing = stores.config(field, "r", type="file", continue_on_failure=True, sub={"dir": store.folder, "name": "typo"})
    empty = running(field.node("empty", flags=["-auto-backup", store.config(), "-auto-restore", missing]))
    stores.fill(empty, "empty")
    check("after a failed download", containing("belongs to another cluster"), refusal(empty))
    empty.kill()
    restored = running(field.node("restored", flags=["-auto-restore", store.config()]))
    stores.fill(old, 2)
    check("the old cluster continues", [1, 2], store.wait_rows(1, 2))
    restored.terminate()
    restored.flags += ["-auto-backup", store.config()]
    stores.fill(running(restored), "restored")
    check("restored from an earlier backup", containing("belongs to another cluster"), refusal(restored))
    check("backup", [1, 2], stores.rows_of(store.get()))


@cases.case(24, "sibling: a restore drill leaves backup and archive to the running cluster", quick=True)
def drill(check, field):
    store = Directory(field)
    file = store.config(archive=True, archive_interval="50ms", archive_retention="1h", archive_snapshot_interval="1h")
    live = running(field.node("live", flags=["-auto-backup", file]))
    stores.fill(live, 1)
    store.wait_rows(1)
    until(lambda: live.ask("GET", "/status?key=auto_backups").json()["archive"]["lag_entries"] == 0, live.tail)
    live.terminate()

    def objects():
        return {os.path.join(at, name): stores.read(os.path.join(at, name)) for at, _, names in os.walk(store.folder) for name in names}
    before = objects()
    second = field.node("drill", flags=["-on-disk", "-auto-backup", file, "-auto-restore", file, "-auto-vacuum-int", "100ms", "-auto-optimize-int", "100ms"])
    running(second).execute("DELETE FROM t WHERE v = 'none'")
    until(lambda: "database vacuumed" in second.words(), second.tail)
    for start in ("first", "second"):
        until(lambda: second.ask("GET", "/status?key=auto_backups.archive").json().get("ranges_time"), second.tail)
        time.sleep(0.5)  # five intervals, in which nothing may happen
        check(f"changed objects after the {start} start", [], sorted(name for name, _ in before.items() ^ objects().items()))
        second.terminate()
        running(second)
    stores.fill(running(live), 2)
    check("the running cluster continues", [1, 2], store.wait_rows(1, 2))
    stores.fill(second, "drill")
    check("a later write of the drill", containing("belongs to another cluster"), refusal(second))
    check("backup", [1, 2], stores.rows_of(store.get()))


@cases.case(24, "sibling: a restored cluster replaces its backup, also through a node that joined later", quick=True)
def successor(check, field):
    """O1.15"""
    store = S3(field)
    store.put(database("old"), {"id": "900"})
    first = running(field.node("1", flags=[*FAST, "-auto-restore", store.config()]))
    stores.fill(first, "new")
    first.terminate()
    running(first).ask("POST", "/snapshot?trailing_logs=1")
    later = running(field.node("2", flags=[*FAST, "-join", f"localhost:{first.raft}", "-auto-backup", store.config()]))
    until(lambda: nodes.leader_of([later]) or first.ask("POST", "/leader?wait") is None, later.tail)
    check("backup", ["old", "new"], store.wait_rows("old", "new"))


@cases.case(24, "sibling: a backup of an earlier release, and a store that refuses conditions or reads, are still written", quick=True)
def own_backups(check, field):
    store = Directory(field)
    node = running(field.node("earlier", flags=["-auto-backup", store.config()]))
    stores.fill(node, 1)
    store.wait_rows(1)
    node.terminate()
    written = json.loads(stores.read(f"{store.folder}/METADATA.json"))
    data = store.get()
    shutil.rmtree(store.folder)
    store.put(data, {key: written[key] for key in ("id", "cluster")})
    stores.fill(running(node), 2)
    check("earlier release", [1, 2], store.wait_rows(1, 2))
    neighbour = stores.config(field, "n", type="file", interval="100ms", sub={"dir": store.folder, "name": "db.2"})
    stores.fill(running(field.node("neighbour", flags=["-auto-backup", neighbour])), "other")
    until(lambda: "db.2" in json.loads(stores.read(f"{store.folder}/METADATA.json"))["name"], "no upload of the neighbour")
    stores.fill(node, 3)
    check("another name in the same directory", [1, 2, 3], store.wait_rows(1, 2, 3))
    store = S3(field, conditions="refused")
    node = running(field.node("refused", flags=["-auto-backup", store.config("c")]))
    stores.fill(node, 1)
    check("conditions are refused", [1], store.wait_rows(1))
    check("log", containing("does not support conditional writes"), node.words())
    store = S3(field, readable=False)
    node = running(field.node("hidden", flags=["-auto-backup", store.config("h")]))
    node.execute("CREATE TABLE t AS SELECT 1 AS v")
    check("the account cannot read: a new object", [1], store.wait_rows(1))
    stores.fill(node, 2)
    check("the account cannot read: an existing object", containing("may not read"), refusal(node))


def leader_with_others(field, store, **keys):
    three = field.three(flags=[*FAST, "-auto-backup", store.config(**keys)])
    for node in three:
        node.wait_ready()
    leader = nodes.wait_leader(three)
    return leader, [n for n in three if n is not leader]


def write_to_next_leader(others):
    nodes.wait_leader(others).execute("INSERT INTO t VALUES('new')")


def pause_in_compression(leader):
    leader.execute("CREATE TABLE big(v)")
    leader.ask("POST", "/db/execute?transaction", ["CREATE TABLE t AS SELECT 'old' AS v", *["INSERT INTO big VALUES(randomblob(1000000))"] * 6], 30)
    until(lambda: any(os.path.getsize(path) > 500_000 for path in glob.glob(f"{leader.folder}/rqlite-backup-*upload.gz")), "no compression")
    leader.process.send_signal(signal.SIGSTOP)


def resume(leader):
    leader.process.send_signal(signal.SIGCONT)
    until(lambda: not glob.glob(f"{leader.folder}/rqlite-backup-*"), leader.tail)


@cases.case(26, "a leader that was paused while it compressed a backup does not replace a newer one", quick=True)
def paused_leader(check, field):
    """O1.14"""
    store = Directory(field)
    leader, others = leader_with_others(field, store)
    pause_in_compression(leader)
    write_to_next_leader(others)
    until(lambda: has_new(store.get()), others[0].tail)
    resume(leader)
    check("backup", ["old", "new"], stores.rows_of(store.get()))


def has_new(data):
    with contextlib.suppress(sqlite3.OperationalError):  # the first backup has no table t
        return "new" in stores.rows_of(data)
    return False


@cases.case(26, "sibling: with timestamps, the late backup of a paused leader is not the last one", quick=True)
def paused_leader_with_timestamps(check, field):
    store = Directory(field)
    leader, others = leader_with_others(field, store, timestamp=True)
    pause_in_compression(leader)
    write_to_next_leader(others)

    def last():
        return max(glob.glob(f"{store.folder}/*_db"))
    until(lambda: has_new(stores.read(last())), others[0].tail)
    resume(leader)
    check("last name", ["old", "new"], stores.rows_of(stores.read(last())))
    check("METADATA.json", last(), json.loads(stores.read(f"{store.folder}/METADATA.json"))["name"])


@cases.case(26, "sibling: an upload that reaches S3 late does not replace a newer one", quick=True)
def late_upload(check, field):
    store = S3(field)
    leader, others = leader_with_others(field, store)
    store.hold = True
    leader.execute("CREATE TABLE t AS SELECT 'old' AS v")
    nodes.want(store.held.wait(20), "no upload")
    leader.kill()
    write_to_next_leader(others)
    store.wait_rows("old", "new")
    refusal(nodes.wait_leader(others))
    puts = store.puts
    store.released.set()
    until(lambda: store.puts > puts, "the held upload does not end")
    check("backup", ["old", "new"], stores.rows_of(store.get()))


def copy_and_continue(node, store):
    """Returns a copy of the directory with the row 1. The node then stores 2 and 3, and stops."""
    stores.fill(running(node), 1)
    node.terminate()
    shutil.copytree(node.folder, node.folder + ".copy")
    stores.fill(running(node), 2, 3)
    store.wait_rows(1, 2, 3)
    return node.folder + ".copy"


@cases.case(26, "sibling: a node from an older copy of its directory changes neither backup nor archive, however far it advances", quick=True)
def older_copy(check, field):
    store = Directory(field)
    node = field.node("1", flags=["-auto-backup", store.config(archive=True, archive_interval="50ms", archive_retention="1h", archive_snapshot_interval="1h")])
    copy = copy_and_continue(node, store)

    def archive():
        return node.ask("GET", "/status?key=auto_backups").json()["archive"]
    until(lambda: archive()["lag_entries"] == 0, node.tail)
    node.terminate()
    before = tree(f"{store.folder}/db.archive")
    node.folder = copy
    for start in ("first", "second"):
        stores.fill(running(node), *range(10, 20))
        check(f"{start} start", containing("is newer"), refusal(node))
        failures = archive()["failures"]
        until(lambda: archive()["failures"] > failures or archive()["lag_entries"] == 0, node.tail)
        check("archive", containing("copy of its directories"), archive().get("error", ""))
        node.terminate()
    check("backup", [1, 2, 3], stores.rows_of(store.get()))
    check("objects of the archive", before, tree(f"{store.folder}/db.archive"))


@cases.case(26, "sibling: after a recovery with peers.json the backup is replaced, unless it has writes that were lost", quick=True)
def recovered(check, field):
    store = Directory(field)
    node = field.node("1", flags=["-auto-backup", store.config()])
    complete, behind = node.folder, copy_and_continue(node, store)
    node.terminate()
    for node.folder in (behind, complete):
        write_files(node.folder, {"raft/peers.json": json.dumps([{"id": "1", "address": f"localhost:{node.raft}"}]).encode()})
        stores.fill(running(node), 4)
        if node.folder == behind:
            check("from a node that was behind", containing("is newer"), refusal(node))
            node.terminate()
    check("from a node with all writes", [1, 2, 3, 4], store.wait_rows(1, 2, 3, 4))


# ---- restores -------------------------------------------------------------------------------------------------------------------

def loading(restore):
    """Starts the nodes, and returns the leader when it loads the backup."""
    for node in restore.nodes:
        node.start()
    nodes.until(lambda: restore.logged(restore_kills.BEGUN), restore.nodes[0].tail)
    return restore.logged(restore_kills.BEGUN)[0]


@cases.case(25, "the next leader repeats a restore; nothing is ready or uploaded before it ends", quick=True)
def killed_restore(check, field):
    restore = restore_kills.Restore(field, "bootstrap", restore_kills.database(10))
    leader = loading(restore)
    leader.kill()
    until(lambda: restore.observe() or restore.acknowledged, leader.tail)
    leader.start()
    restore.finish()
    check("rows", [[[100]]] * 3, [n.rows("SELECT count(*) FROM big") for n in restore.nodes])


@cases.case(25, "sibling: a paused leader does not restore over the writes after its successor's restore", quick=True)
def paused_restore(check, field):
    restore = restore_kills.Restore(field, "bootstrap", restore_kills.database(10))
    leader = loading(restore)
    leader.process.send_signal(signal.SIGSTOP)
    others = [n for n in restore.nodes if n is not leader]
    for node in others:
        until(node.ready, node.tail)
    write_to_next_leader(others)
    leader.process.send_signal(signal.SIGCONT)
    until(lambda: leader.ready() and not glob.glob(f"{leader.folder}/rqlite-[lr]*"), leader.tail)
    check("rows", [[100, "new"]], leader.rows("SELECT (SELECT count(*) FROM big), v FROM t", "strong"))


@cases.case(25, "sibling: after a failed restore, nodes without -auto-restore wait too, and pass leadership to a node that has the flag", quick=True)
def restore_without_flag(check, field):
    restore = restore_kills.Restore(field, "join", restore_kills.database(1))
    first, others = restore.nodes[0], restore.nodes[1:]
    obstacle = f"{first.folder}/rqlite-load-body"  # the load cannot create this file
    os.makedirs(f"{obstacle}/x")
    check("a load that fails", 1, first.start().process.wait(30))
    check("log", containing("failed to preload auto-restore data"), first.tail()[-300:])
    shutil.rmtree(obstacle)
    flags, first.flags = first.flags, first.flags[:-2]
    for node in restore.nodes:
        node.start()
    until(lambda: all("successfully joined" in n.words() for n in others), others[0].tail)
    check("/readyz", [503] * 3, [n.ask("GET", "/readyz").status for n in restore.nodes])
    check("a load of SQL text", containing("restore of a backup is not finished"), first.send("POST", "/db/load", b"CREATE TABLE x(v);", "text/plain").body.decode())
    check("a load of a file", 503, first.send("POST", "/db/load", database(1), "application/octet-stream").status)
    first.kill()
    nodes.wait_leader(others)
    first.flags = flags
    first.start()
    restore.finish()
    check("restored by", [first], restore.logged("auto-restored successfully"))
