#!/bin/sh
# After ROLLBACK TO, SQLite 3.40 can commit WAL frames without salt and checksum. Recovery of that WAL drops the transaction.
#
# Version    SQLite 3.40.1, in apsw 3.40.1.0 (3.55.0 writes valid frames)
# Behaviour  A transaction that spills a page twice overwrites its frame, leaves the checksums of further frames empty, and computes
#            them at COMMIT from the first overwritten frame on. ROLLBACK TO does not reset that position, so new frames before it stay
#            empty. Open connections see the commit through the WAL index; a copy of the database and its WAL does not have it.
# Seen       commit frames without salt and checksum 1, rows 1, rows in the copy 0
#
# Needs python3 with pip. Exit status 0: the behaviour is as above.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"

cat >frames.py <<'PYTHON'
import pathlib
import shutil
import sys

import apsw

name, count = apsw.sqlitelibversion(), "SELECT count(*) FROM t"
db = apsw.Connection(name)
db.execute("""PRAGMA journal_mode=WAL; PRAGMA synchronous=FULL; PRAGMA cache_size=10; CREATE TABLE t(a);
    BEGIN; SAVEPOINT s;
    INSERT INTO t WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM c LIMIT 100) SELECT zeroblob(3000) FROM c;
    UPDATE t SET a = randomblob(3000) WHERE rowid > 50;
    ROLLBACK TO s; INSERT INTO t VALUES(1); COMMIT""").fetchall()
wal = pathlib.Path(f"{name}-wal").read_bytes()
empty = sum(wal[at + 4:at + 8] != bytes(4) and wal[at + 8:at + 24] == bytes(16) for at in range(32, len(wal), 24 + 4096))
for suffix in ("", "-wal"):
    shutil.copy(name + suffix, f"{name}.copy{suffix}")
rows, copied = (c.execute(count).fetchall()[0][0] for c in (db, apsw.Connection(f"{name}.copy")))
print(f"SQLite {name}: commit frames without salt and checksum {empty}, rows {rows}, rows in the copy {copied}")
raise SystemExit(f"{empty} {rows} {copied}" != sys.argv[1])
PYTHON

python3 -m pip install --quiet --target old apsw==3.40.1.0 2>/dev/null
python3 -m pip install --quiet --target new apsw==3.55.0.0 2>/dev/null
PYTHONPATH=old python3 frames.py "1 1 0"
PYTHONPATH=new python3 frames.py "0 1 1"
