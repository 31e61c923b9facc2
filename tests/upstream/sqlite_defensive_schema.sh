#!/bin/sh
# A connection in defensive mode can use no table of a file that has a trigger on a shadow table.
#
# Seen with  SQLite 3.54.1, in apsw 3.54.1.0
# Behaviour  The rule against creating such a trigger also applies while SQLite reads the stored schema. So a file that passes
#            PRAGMA integrity_check is "malformed" for that connection, even for tables that have nothing to do with the trigger.
# Seen       ['ok', 'malformed database schema (noted) - cannot create triggers on shadow tables']
# Workaround src/storage/db/sql/db_run.c
#
# Needs python3 with pip. Exit status 0: the behaviour is as above.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --target . apsw

python3 - <<'PYTHON'
import apsw

seen = [apsw.Connection("a.db").execute("CREATE TABLE other(x); CREATE VIRTUAL TABLE f USING fts5(a);"
                                        "CREATE TRIGGER noted AFTER INSERT ON f_content BEGIN SELECT 1; END; PRAGMA integrity_check").get]
defensive = apsw.Connection("a.db")
defensive.config(apsw.SQLITE_DBCONFIG_DEFENSIVE, 1)
try:
    defensive.execute("SELECT * FROM other")
except apsw.CorruptError as error:
    seen.append(str(error))
print(f"SQLite {apsw.sqlite_lib_version()}: {seen}")
raise SystemExit(seen != ["ok", "malformed database schema (noted) - cannot create triggers on shadow tables"])
PYTHON
