#!/bin/sh
# If two versions of SQLite write one FTS5 table, a row is found by a word that it no longer has.
#
# Version    SQLite 3.54.1, in apsw 3.54.1.0, and SQLite 3.40.1 of Debian 12
# Behaviour  Up to 3.43.2, fts5MultiIterDoCompare gives an entry the delete flag of the older entry that it hides, and a merge drops
#            a deletion without that flag. 3.44.0 no longer passes the flag on. So after its merge, an entry without the flag can hide
#            another one, which reappears when an old version deletes the first. Each version alone is right.
# Seen       [(1,)] for a word that no row has
#
# Needs python3 with pip, and a program sqlite3 before 3.44, as in Debian 12. Exit status 0: the behaviour is as above.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --target . apsw==3.54.1.0 2>/dev/null

python3 - <<'PYTHON'
import subprocess

import apsw

new = apsw.Connection("a.db")
new.execute("CREATE VIRTUAL TABLE f USING fts5(a); INSERT INTO f(f, rank) VALUES('pgsz', 64), ('crisismerge', 2)")
new.execute("INSERT INTO f(rowid, a) VALUES(100, ?)", [" ".join(f"x{i}" for i in range(500))])
for rowid in range(1, 5):
    new.execute("INSERT INTO f(rowid, a) VALUES(?, ?)", [rowid, f"w{rowid}"])
new.execute("INSERT INTO f(f) VALUES('optimize'); UPDATE f SET a = 'other' WHERE rowid = 1; UPDATE f SET a = 'w1' WHERE rowid = 1")
subprocess.run(["sqlite3", "a.db", "UPDATE f SET a = 'other' WHERE rowid = 1", "UPDATE f SET a = 'other' WHERE rowid = 2"], check=True)
seen = new.execute("SELECT rowid FROM f('w1')").fetchall()
print(f"SQLite {apsw.sqlite_lib_version()}: {seen}")
raise SystemExit(seen != [(1,)])
PYTHON
