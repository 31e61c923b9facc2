#!/bin/sh
# After a failed ALTER TABLE, a ROLLBACK leaves the objects of its transaction in the connection's copy of the schema.
#
# Seen with  SQLite 3.54.1, in apsw 3.54.1.0
# Behaviour  The failed statement makes SQLite read the schema again, within the transaction. The ROLLBACK does not discard that
#            copy. A migration that is repeated then fails with "already exists", until some statement reads the database.
# Seen       ['ALTER', 'trigger g already exists', 'trigger g already exists']
# Workaround src/storage/db/sql/db_stmt.c, sim/client/sim_model.c
#
# Needs python3 with pip. Exit status 0: the behaviour is as above.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --target . apsw

python3 - <<'PYTHON'
import apsw

CREATE = "CREATE TRIGGER g BEFORE UPDATE ON t BEGIN SELECT 1; END"
ALTER = "ALTER TABLE t ADD COLUMN x VARCHAR(20)"  # not a type of a STRICT table
READ = "SELECT * FROM t"
connection, seen = apsw.Connection("a.db", statementcachesize=0), []
for sql in ("CREATE TABLE t(a INT) STRICT", "BEGIN", CREATE, ALTER, READ, "ROLLBACK", CREATE, CREATE, READ, CREATE):
    try:
        connection.execute(sql).fetchall()
    except apsw.SQLError as error:
        seen.append("ALTER" if sql == ALTER else str(error))
print(f"SQLite {apsw.sqlite_lib_version()}: {seen}")
raise SystemExit(seen != ["ALTER", "trigger g already exists", "trigger g already exists"])
PYTHON
