#!/bin/sh
# In WAL mode, an UPDATE can fail with SQLITE_PROTOCOL after it has changed some rows. They stay changed, and COMMIT succeeds.
#
# Seen with  SQLite 3.54.1, in apsw 3.54.1.0
# Behaviour  A transaction that began with an empty WAL takes another read lock before it writes its first frame. With a full cache,
#            that is in the middle of a statement. SQLite reports "locking protocol" if it does not get the lock. Unlike an I/O error,
#            this error does not roll the transaction back. So a file system or a VFS that refuses the lock must refuse the commit too.
# Seen       error: locking protocol; COMMIT succeeded with 56 of 2000 rows changed
# Workaround docs/internals/mount.md
#
# Needs python3 with pip, on Linux. Exit status 0: the behaviour is as above.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --target . apsw

python3 - <<'PYTHON'
import fcntl
import struct

import apsw

ROWS = 2000
db = apsw.Connection("test.db")
db.execute(f"""CREATE TABLE t AS WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM c WHERE i < {ROWS})
               SELECT 0 AS n, zeroblob(500) AS filler FROM c;
               PRAGMA journal_mode=WAL; PRAGMA cache_size=10; BEGIN IMMEDIATE""").fetchall()
index = open("test.db-shm", "r+b")


def set_read_locks(kind):
    """Locks of an open file description conflict with those of SQLite, even in the same process."""
    fcntl.fcntl(index, fcntl.F_OFD_SETLK, struct.pack("hhqqi4x", kind, 0, 124, 4, 0))


set_read_locks(fcntl.F_WRLCK)
try:
    db.execute("UPDATE t SET n = 1")
    raise SystemExit("the UPDATE has succeeded")
except apsw.ProtocolError as error:
    print(f"SQLite {apsw.sqlite_lib_version()}: error: {error}")
set_read_locks(fcntl.F_UNLCK)
db.execute("COMMIT")
changed = db.execute("SELECT sum(n) FROM t").get
print(f"COMMIT succeeded with {changed} of {ROWS} rows changed")
raise SystemExit(not 0 < changed < ROWS)
PYTHON
