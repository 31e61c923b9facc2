"""`rqlite mount`, and SQLite programs that use it. A test with it needs the marker `fuse`.

    mount = Mount(cluster, nodes).start()
    sql = mount.connect("app.db")
    assert sql("SELECT 1") == [[1]]
"""
import contextlib
import ctypes
import functools
import json
import os
import pathlib
import subprocess
import sys
import tempfile

from . import packages
from .librqlite import urls
from .node import REPORTS, Node, program
from .wait import until

MNT_DETACH = 2
APSW = "apsw==3.55.0.0"
PACKAGES = {"apsw": APSW, "older-apsw": "apsw==3.50.4.0"}


@functools.cache
def unavailable():
    """Returns why this machine cannot mount, or None. It does not use the program under test."""
    script = """
import ctypes as c, ctypes.util, os, sys
fuse = c.CDLL(ctypes.util.find_library("fuse3") or "libfuse3.so.3")
fuse.fuse_session_new.restype = c.c_void_p
words = (c.c_char_p * 2)(b"probe")
session = c.c_void_p(fuse.fuse_session_new((c.c_size_t * 3)(1, c.addressof(words)), bytes(8), c.c_size_t(8), None))
if fuse.fuse_session_mount(session, os.fsencode(sys.argv[1])):
    sys.exit(1)
fuse.fuse_session_unmount(session)
"""
    with tempfile.TemporaryDirectory() as folder:
        done = subprocess.run([sys.executable, "-c", script, folder], capture_output=True, text=True, check=False)
    return done.stderr.strip().rpartition("\n")[2] or "mounting fails" if done.returncode else None


class Mount(Node):
    """Has the methods of a node for its process and log. It ends with the cluster, and its log is checked like theirs.
    nodes: or their URLs as text. flags: may end with "--" and a program. `path` is the directory."""

    def __init__(self, cluster, nodes, name="mount", flags=(), wrapper=()):
        super().__init__(program("rqlite"), cluster.root, name, (None, None), flags, wrapper)
        self.cluster, self.urls, self.path = cluster, nodes if isinstance(nodes, str) else urls(nodes), pathlib.Path(self.folder)
        self.path.mkdir(exist_ok=True)
        cluster.callback(self.close)

    def command(self):
        return [*self.wrapper, self.binary, "mount", "--url", self.urls, self.folder, *map(str, self.flags)]

    def launch(self):
        """Starts it without waiting."""
        return super().start()

    def start(self):
        self.launch()
        until(lambda: " is mounted\n" in self.log_since_start() or not self.running(), self.tail, 60)
        assert " is mounted\n" in self.log_since_start(), self.tail()
        return self

    def mounted(self):
        """Also true for what a killed mount has left."""
        return f" {os.path.realpath(self.cluster.root)}/{self.name} " in pathlib.Path("/proc/self/mounts").read_text()

    def children(self):
        """The process ids of the program's keeper, if there is one, and of the cache process."""
        found = {}
        for path in pathlib.Path("/proc").glob("[0-9]*/stat"):
            with contextlib.suppress(OSError):
                name, _, rest = path.read_text().rpartition(")")
                if rest.split()[1:2] == [str(self.process.pid)]:
                    found[int(path.parent.name)] = name.endswith("rqlite-cache")
        return sorted(found, key=found.get)

    def close(self):
        try:
            if self.running():
                self.terminate(60)
        finally:
            if self.running():
                self.kill()
            if self.mounted() and ctypes.CDLL(None).umount2(os.fsencode(self.folder), MNT_DETACH):
                subprocess.run(["fusermount3", "-uz", self.folder], check=False)
        if self.cluster.keep:
            print(f"log of {self.name}:\n{self.tail()}")
        assert not any(report in self.log() for report in REPORTS), self.tail()

    def connect(self, file="default.db", sqlite="system", wrapper=()):
        return self.cluster.enter_context(contextlib.closing(Program(f"{self.path}/{file}", sqlite, wrapper)))


class SqlError(Exception):
    pass


# Reads and writes the lines of tests/integration/sql/plain_sqlite.c. After "!", a line has Python instead of SQL.
PYTHON_PROGRAM = """
import fcntl, json, os, sys
sqlite, uri, db = __import__(sys.argv[1]), "file:" + sys.argv[2], None
for line in sys.stdin:
    if bytes.fromhex(line).startswith(b"!"):
        exec(bytes.fromhex(line)[1:])
        print(json.dumps({"rows": [], "error": None}), flush=True)
        continue
    try:
        db = db or (sqlite.Connection(uri, 0x46) if sys.argv[1] == "apsw" else sqlite.connect(uri, isolation_level=None, uri=True))
        rows = [["t" + v.encode().hex() if isinstance(v, str) else v for v in row] for row in db.execute(bytes.fromhex(line).decode())]
        print(json.dumps({"rows": rows, "error": None}), flush=True)
    except sqlite.Error as error:
        print(json.dumps({"error": str(error).encode().hex()}), flush=True)
db and db.close()
"""
# The ways in which a process loses its POSIX locks of a file.
LOCK_LOSSES = {"open": "os.close(os.open(link, os.O_RDONLY))", "dup": "os.close(os.dup(fd))", "unlock": "fcntl.lockf(fd, fcntl.LOCK_UN)"}


class Program:
    """One connection in a process of its own, because a killed mount can end a process that maps its files.
    sqlite: "system", "pinned", or one of PACKAGES. Results can be integers, texts and NULL."""

    def __init__(self, path, sqlite="system", wrapper=()):
        python = [packages.DEBIAN_PYTHON if sqlite == "system" else sys.executable, "-S", "-c", PYTHON_PROGRAM]
        command = {"system": [*python, "sqlite3"], "pinned": [program("plain_sqlite")]}.get(sqlite, [*python, "apsw"])
        env = {**os.environ, "PYTHONPATH": packages.pip(sqlite, [PACKAGES[sqlite]]) if sqlite in PACKAGES else ""}
        self.process = subprocess.Popen([*wrapper, *command, path], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=env)
        self("PRAGMA busy_timeout=60000")

    def send(self, sql):
        print(sql.encode().hex(), file=self.process.stdin, flush=True)

    def receive(self):
        result = json.loads(self.process.stdout.readline() or json.dumps({"error": b"the program has ended".hex()}))
        if result["error"]:
            raise SqlError(bytes.fromhex(result["error"]).decode())
        return [[bytes.fromhex(v[1:]).decode() if isinstance(v, str) else v for v in row] for row in result["rows"]]

    def __call__(self, *statements):
        """Returns the rows of the last one."""
        for sql in statements:
            self.send(sql)
            try:
                rows = self.receive()
            except SqlError as error:
                raise SqlError(f"{sql}: {error}") from None
        return rows

    def reopen(self, path):
        """Replaces the connection. This and the next method are not for "pinned"."""
        self(f"!db.close(); db, uri = None, {f'file:{path}'!r}", "PRAGMA busy_timeout=60000")

    def lose_locks(self, how, endings=(".db", ".db-shm")):
        for link in list(pathlib.Path(f"/proc/{self.process.pid}/fd").iterdir()):
            if os.readlink(link).endswith(endings):
                self(f"!link, fd = '{link}', {link.name}; {LOCK_LOSSES[how]}")

    def close(self):
        with contextlib.suppress(subprocess.TimeoutExpired, ValueError):
            self.process.communicate(timeout=10)
        self.process.kill()
