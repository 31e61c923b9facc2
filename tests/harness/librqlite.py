"""Uses a cluster through librqlite: as an extension in this process, or with `rqlite run`."""
import contextlib
import functools
import os
import sqlite3
import urllib.parse

from .node import program


def urls(nodes, database=None):
    return ",".join(f"http://127.0.0.1:{node.http}" + (f"/databases/{database}" if database else "") for node in nodes)


def library():
    return os.path.join(os.path.dirname(program("rqlite")), "librqlite.so")


@functools.cache
def load():
    with contextlib.closing(sqlite3.connect(":memory:")) as db:
        db.enable_load_extension(True)
        db.load_extension(library())


def connect(url, busy_s=30, **parameters):
    """Returns a connection in autocommit mode."""
    load()
    query = urllib.parse.urlencode({"vfs": "rqlite", "url": url, **parameters})
    return sqlite3.connect(f"file:app?{query}", timeout=busy_s, isolation_level=None, check_same_thread=False, uri=True)


def run_command(path, url, *words):
    """words: options, and the program."""
    return [program("rqlite"), "run", "--db", f"{path}={url}", *map(str, words)]
