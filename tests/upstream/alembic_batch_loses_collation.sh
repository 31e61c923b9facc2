#!/bin/sh
# Alembic's batch mode silently removes COLLATE from the columns of a SQLite table, and DESC from its indexes.
#
# Seen with  Alembic 1.20.1, SQLAlchemy 2.1.10
# Behaviour  To drop a column, batch_alter_table() copies the table from its reflected definition, which has neither collations nor
#            the order of index columns. There is no warning, and a query that found a row before finds none afterwards.
#            op.drop_column() keeps both, and so does a batch that gets the complete table in copy_from.
# Seen       batch: 0 rows, no DESC; plain: 1 rows, DESC; copy_from: 1 rows, DESC
# Workaround docs/use/sqlalchemy.md
#
# No server takes part: the database is in memory. Needs python3 with pip. Exit status 0: the behaviour is as above.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --target . alembic sqlalchemy

python3 -W error - <<'PYTHON'
import sqlalchemy as sa
from alembic.migration import MigrationContext
from alembic.operations import Operations

seen = []
for way in ("batch", "plain", "copy_from"):
    table = sa.Table("t", sa.MetaData(), sa.Column("name", sa.Text(collation="NOCASE")), sa.Column("n", sa.Integer), sa.Column("old", sa.Integer))
    sa.Index("by_n", table.c.n.desc())
    with sa.create_engine("sqlite://").begin() as db:
        table.create(db)
        db.exec_driver_sql("INSERT INTO t(name) VALUES('Ann')")
        op = Operations(MigrationContext.configure(db))
        if way == "plain":
            op.drop_column("t", "old")
        else:
            with op.batch_alter_table("t", copy_from=table if way == "copy_from" else None) as batch:
                batch.drop_column("old")
        rows = db.exec_driver_sql("SELECT count(*) FROM t WHERE name = 'ann'").scalar()
        descending = db.exec_driver_sql("SELECT desc FROM pragma_index_xinfo('by_n')").scalar()
        seen.append(f"{way}: {rows} rows, {'DESC' if descending else 'no DESC'}")
print("; ".join(seen))
raise SystemExit(seen != ["batch: 0 rows, no DESC", "plain: 1 rows, DESC", "copy_from: 1 rows, DESC"])
PYTHON
