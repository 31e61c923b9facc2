"""tools/pytest installs this in its Python, so that the module sqlite3 uses the system's SQLite.

That module stands for a program with an older SQLite than the nodes have. Some builds of Python bring their own, newer library.
The dynamic linker does not look for that one if a library with the same name is already loaded."""
import ctypes
import os

LIBRARY = f"/usr/lib/{os.uname().machine}-linux-gnu/libsqlite3.so.0"
if os.path.exists(LIBRARY):
    ctypes.CDLL(LIBRARY)
