#!/bin/sh
# PRAGMA integrity_check reports damage of an intact FTS5 table, if another connection changed the table after this one searched it.
#
# Seen with  SQLite 3.54.1, in apsw 3.54.1.0
# Behaviour  The check uses the structure of the index that the connection read for its last search. A new search, a new connection
#            or PRAGMA writable_schema=RESET makes it report "ok" again. Pools of read connections are affected.
# Seen       ['fts5: checksum mismatch for table "f"', 'ok']
# Workaround src/storage/db/sql/db_query.c
#
# Needs python3 with pip. Exit status 0: the behaviour is as above.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --target . apsw

python3 - <<'PYTHON'
import apsw

writer, reader = apsw.Connection("a.db"), apsw.Connection("a.db")
writer.execute("CREATE VIRTUAL TABLE f USING fts5(a); INSERT INTO f VALUES('one')")
reader.execute("SELECT * FROM f('one')").fetchall()
writer.execute("INSERT INTO f VALUES('two')")
seen = [reader.execute(f"{before} PRAGMA integrity_check").get for before in ("", "PRAGMA writable_schema=RESET;")]
print(f"SQLite {apsw.sqlite_lib_version()}: {seen}")
raise SystemExit(seen != ['fts5: checksum mismatch for table "f"', "ok"])
PYTHON
