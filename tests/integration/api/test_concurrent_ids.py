"""The ids of concurrent transactions: reservations, later rows and ordered tables (docs/reference/transactions.md)."""
import concurrent.futures

import pytest

from harness import until
from harness.transactions import Database, RolledBack

TABLES = ("CREATE TABLE outbox(id INTEGER PRIMARY KEY, v UNIQUE)", "CREATE TABLE other(v)")
LIST = "CREATE TABLE rqlite_ordered_tables(name TEXT PRIMARY KEY)"
INSERT, OTHER = "INSERT INTO outbox(v) VALUES(NULL)", "INSERT INTO other VALUES(1)"


@pytest.fixture(scope="module")
def node(shared_cluster):
    return shared_cluster.start("single", flags=["-tx-lock-idle=1m"])


@pytest.fixture
def db(node):
    return Database(node, *TABLES)


@pytest.fixture
def pool():
    with concurrent.futures.ThreadPoolExecutor() as created:
        yield created


def submitted(db, pool, send, *arguments, **options):
    """Returns the future of a request when it has ended, or waits for the writer."""
    def waiting():
        return len(db.node.request("GET", db.prefix + "/db/writers").json()["waiting"])
    before, future = waiting(), pool.submit(send, *arguments, **options)
    until(lambda: future.done() or waiting() > before, "the request has arrived")
    return future


# ---- reservations ----

def test_a_repeated_commit_does_not_give_the_id_away(db, pool):
    first, second, key = db.begin("concurrent", INSERT), db.begin("concurrent"), {"Idempotency-Key": "k"}
    holder = db.begin("exclusive", OTHER)
    insert = submitted(db, pool, second.insert, INSERT)
    commits = [submitted(db, pool, first.commit, headers=key) for _ in range(2)]
    holder.rollback()
    assert [commit.result() for commit in commits] == [None, None]
    assert insert.result() == 2
    second.commit()
    assert db("SELECT id FROM outbox") == [[1], [2]]


@pytest.mark.parametrize("removal", ["DELETE FROM outbox", "DELETE FROM outbox WHERE true", "UPDATE outbox SET id = -id",
                                     "REPLACE INTO outbox VALUES(1, 2), (0, 3)"])
def test_removed_rows_are_not_later_rows(db, removal):
    db("INSERT INTO outbox VALUES(1, 1), (2, 2), (3, 3)")
    t = db.begin("concurrent", "SELECT * FROM outbox", removal)
    assert t.insert(INSERT) == 4
    db(OTHER)
    t.commit()


# ---- later rows ----

@pytest.mark.parametrize("query", [
    "SELECT id + count(*) FILTER (WHERE 0) FROM outbox WHERE v IS NOT 'own'",
    "SELECT count(*) FROM outbox",
    "SELECT a.id FROM outbox a LEFT JOIN outbox b ON b.id > a.id WHERE a.v = 'own' AND b.id IS NULL"])
def test_a_statement_that_depends_on_a_later_row_has_a_conflict(db, query):
    t = db.begin("concurrent", "INSERT INTO outbox(v) VALUES('own')")
    db(INSERT)
    with pytest.raises(RolledBack, match="has inserted a row after"):
        t(f"INSERT INTO other VALUES(({query}))")


# ---- ordered tables ----

def expect_ordered(db, pool, insert):
    """No row can commit before one with a lower id, which a relay would then miss."""
    t = db.begin("concurrent")
    own = t.insert(insert)
    later = submitted(db, pool, db.insert, insert)
    assert not concurrent.futures.wait([later], 0.1).done
    t.commit()
    assert later.result() > own


def expect_unordered(db):
    t = db.begin("concurrent")
    assert t.insert(OTHER) < db.insert(OTHER)
    t.commit()


def declare(db, name):
    db(LIST)
    db("INSERT INTO rqlite_ordered_tables VALUES(?)", name)


def warnings(db):
    return [line for line in db.node.log().splitlines() if "all tables are ordered" in line and f"database {db.name} " in line]


@pytest.mark.parametrize("name", ["main.outbox", '"outbox"', "outbox ", "outbx", "outbox,other", "messages", None])
def test_a_name_that_is_no_table_still_takes_effect(db, pool, name):
    db("CREATE VIEW messages AS SELECT * FROM outbox")
    declare(db, name)
    expect_ordered(db, pool, INSERT)
    until(lambda: warnings(db), db.node.tail)
    [warning] = warnings(db)
    assert f"'{name or ''}'" in warning


def test_the_name_of_a_virtual_table_takes_effect(db, pool):
    db("CREATE VIRTUAL TABLE search USING fts5(body)")
    declare(db, "search")
    expect_ordered(db, pool, "INSERT INTO search VALUES('a')")


def test_a_renamed_table_stays_ordered(db, pool):
    declare(db, "OUTBOX")
    expect_unordered(db)
    db("ALTER TABLE outbox RENAME TO events")
    expect_ordered(db, pool, "INSERT INTO events(v) VALUES(NULL)")
    db("UPDATE rqlite_ordered_tables SET name = 'events'")
    expect_unordered(db)


def test_a_table_may_be_declared_while_it_does_not_exist(db, pool):
    declare(db, "ledger")
    for _ in range(2):
        db.begin("concurrent", OTHER).commit()
        db("CREATE TABLE ledger(amount)")
        expect_ordered(db, pool, "INSERT INTO ledger VALUES(1)")
        expect_unordered(db)
        db("DROP TABLE ledger")


@pytest.mark.parametrize(("sql", "error"), [("CREATE VIEW rqlite_ordered_tables AS SELECT 'outbox' AS name", "is a view"),
                                            ("CREATE TABLE rqlite_ordered_tables AS SELECT 'outbox' AS tbl", "column `name`")])
def test_a_list_of_another_form_is_refused(db, sql, error):
    db(sql)
    with pytest.raises(RolledBack, match=error):
        db.begin("concurrent", INSERT)
    assert db("SELECT * FROM outbox") == []
