#!/bin/sh
# The errno of a failed read decides whether SQLite rolls back. After EIO it does not, and half of an UPDATE can be committed.
#
# Seen with  SQLite 3.54.1, in apsw 3.54.1.0
# Behaviour  SQLite reports EIO of pread as SQLITE_CORRUPT, and keeps the rows that the statement has changed so far. It refuses a later
#            COMMIT, but not the automatic commit at the end of another statement, here an INSERT with RETURNING whose rows were still being
#            read. With EBADMSG the error is SQLITE_IOERR, and everything is rolled back. So a file system should avoid EIO for reads.
# Seen       EIO: CorruptError, 776 of 2000 rows changed; EBADMSG: IOError, 0 of 2000 rows changed
# Workaround docs/internals/mount.md
#
# Needs python3 with pip, on 64-bit Linux. Exit status 0: the behaviour is as above.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --target . apsw

python3 - <<'PYTHON'
import contextlib
import ctypes
import errno

import apsw

ROWS, BAD_OFFSET = 2000, 100 * 4096
Read = ctypes.CFUNCTYPE(ctypes.c_ssize_t, ctypes.c_int, ctypes.c_void_p, ctypes.c_size_t, ctypes.c_int64, use_errno=True)
real_read = Read(("pread64", ctypes.CDLL(None)))
failure = 0


@Read
def read(fd, buffer, size, offset):
    if failure and offset == BAD_OFFSET:
        ctypes.set_errno(failure)
        return -1
    return real_read(fd, buffer, size, offset)


vfs = apsw.VFS("with_failures", "unix")
for name in ("pread", "pread64"):
    if vfs.xGetSystemCall(name):
        vfs.xSetSystemCall(name, ctypes.cast(read, ctypes.c_void_p).value)

results = {}
for code in (errno.EIO, errno.EBADMSG):
    path = f"{code}.db"
    apsw.Connection(path).execute(f"""CREATE TABLE log(x);
        CREATE TABLE t AS WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM c WHERE i < {ROWS})
        SELECT 0 AS n, zeroblob(500) AS filler FROM c""")
    db = apsw.Connection(path)
    unfinished = db.execute("INSERT INTO log VALUES (1), (2) RETURNING x")
    failure = code
    try:
        db.execute("UPDATE t SET n = 1")
        raise SystemExit("the UPDATE has succeeded")
    except apsw.Error as error:
        kind = type(error).__name__
    failure = 0
    with contextlib.suppress(apsw.Error):
        unfinished.fetchall()
    db.close()
    changed = apsw.Connection(path).execute("SELECT sum(n) FROM t").get
    print(f"SQLite {apsw.sqlite_lib_version()}, {errno.errorcode[code]}: {kind}, {changed} of {ROWS} rows changed")
    results[code] = (kind, 0 < changed < ROWS)
raise SystemExit(results != {errno.EIO: ("CorruptError", True), errno.EBADMSG: ("IOError", False)})
PYTHON
