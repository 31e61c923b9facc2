#!/bin/sh
# SQLite 3.55.0 writes the page of a WAL frame before its header. Earlier versions write the header first.
#
# Version    SQLite 3.55.0 and 3.54.1, in apsw 3.55.0.0 and 3.54.1.0
# Behaviour  The last write of a commit is now the 24 bytes of the frame header. A VFS or file system that takes the page after a
#            commit header as the end of a transaction sees no commit at that time.
# Seen       (offset, length) of the writes for one frame: 3.54.1 [(8272, 24), (8296, 4096)], 3.55.0 [(8296, 4096), (8272, 24)]
#
# Needs python3 with pip. Exit status 0: the behaviour is as above.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"

cat >writes.py <<'PYTHON'
import sys

import apsw

writes = []


class File(apsw.VFSFile):
    def xWrite(self, data, offset):
        writes.append((offset, len(data)))
        super().xWrite(data, offset)


class VFS(apsw.VFS):
    def xOpen(self, name, flags):
        return File("", name, flags)


vfs = VFS("recording", "")
db = apsw.Connection(f"{apsw.sqlite_lib_version()}.db", vfs="recording")
db.execute("PRAGMA journal_mode=WAL; CREATE TABLE t(a)").fetchall()
writes.clear()
db.execute("INSERT INTO t VALUES(1)")
print(f"SQLite {apsw.sqlite_lib_version()}: {writes}")
expected = [str(length) for _, length in writes] == sys.argv[1:]
db.close()
raise SystemExit(not expected)
PYTHON

python3 -m pip install --quiet --target old apsw==3.54.1.0 2>/dev/null
python3 -m pip install --quiet --target new apsw==3.55.0.0 2>/dev/null
PYTHONPATH=old python3 writes.py 24 4096
PYTHONPATH=new python3 writes.py 4096 24
