"""A replicated service: POST /NAME raises a counter, and GET /NAME reads it (docs/use/library.md).
usage: counter.py PORT DIRECTORY [flags of rqlited]"""
import _sqlite3
import contextlib
import ctypes
import http.server
import os
import signal
import sqlite3
import sys
import threading

LIBRARY = "librqlite-node.so.1"
library = ctypes.CDLL(LIBRARY)
library.rqlite_node_error.restype = ctypes.c_char_p


def register():
    """Adds the VFS to Python's SQLite. Some builds of Python, such as the default of pyenv, cannot load extensions."""
    if hasattr(sqlite3.Connection, "enable_load_extension"):
        with contextlib.closing(sqlite3.connect(":memory:")) as db:
            db.enable_load_extension(True)
            db.execute("SELECT load_extension(?, 'rqlite_node_sqlite_init')", [LIBRARY])
        return
    try:
        sqlite = ctypes.CDLL(getattr(_sqlite3, "__file__", None))
        sqlite.sqlite3_auto_extension(library.rqlite_node_sqlite_init)
        sqlite3.connect(":memory:").close()
        sqlite.sqlite3_cancel_auto_extension(library.rqlite_node_sqlite_init)
    except (AttributeError, sqlite3.Error):
        sys.exit("the SQLite of this Python accepts no extensions: use one that was built with --enable-loadable-sqlite-extensions")


@contextlib.contextmanager
def node(directory, flags):
    """Runs a node within a `with` block."""
    def check(code):
        if code:
            raise RuntimeError(library.rqlite_node_error().decode())

    register()
    handle = ctypes.c_uint64()
    options = (ctypes.c_char_p * (len(flags) + 1))(*map(os.fsencode, flags), None)
    check(library.rqlite_node_open(os.fsencode(directory), options, None, ctypes.byref(handle)))
    try:
        check(library.rqlite_node_wait_ready(handle, 60000))
        yield handle
    finally:
        check(library.rqlite_node_close(handle))


def connect(uri="file:default?vfs=rqlite-node"):
    try:
        return sqlite3.connect(uri, uri=True, timeout=30, isolation_level=None)
    except sqlite3.Error as error:
        error.add_note(library.rqlite_node_error().decode())  # SQLite has one text for all reasons
        raise


def execute(sql, *parameters):
    with contextlib.closing(connect()) as db:
        return db.execute(sql, parameters).fetchall()  # a write is on a quorum after its last row


class Handler(http.server.BaseHTTPRequestHandler):
    timeout = 5

    def do_GET(self):
        self.answer("SELECT n FROM counters WHERE name = ?")

    def do_POST(self):
        self.answer("INSERT INTO counters VALUES(?, 1) ON CONFLICT DO UPDATE SET n = n + 1 RETURNING n")

    def answer(self, sql):
        try:
            status, text = 200, sum(n for n, in execute(sql, self.path[1:]))
        except sqlite3.Error as error:
            unknown = error.sqlite_errorcode == sqlite3.SQLITE_IOERR_FSYNC
            status, text = (504, "the outcome is unknown") if unknown else (503, "nothing was changed")
        self.send_response_only(status)
        self.end_headers()
        self.wfile.write(f"{text}\n".encode())


if __name__ == "__main__":
    with node(sys.argv[2], sys.argv[3:]):
        execute("CREATE TABLE IF NOT EXISTS counters(name TEXT PRIMARY KEY, n INTEGER)")
        with http.server.ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Handler) as server:
            server.daemon_threads = False  # the requests end before the node closes
            signal.signal(signal.SIGTERM, lambda *_: threading.Thread(target=server.shutdown).start())
            server.serve_forever()
