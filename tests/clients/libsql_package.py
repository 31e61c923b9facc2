"""libSQL's Python package as an application uses it. Started by test_libraries.py, which sets the addresses of the nodes in RQ_TOLD."""
import json
import os
import sys
import time
import traceback

import libsql

CLUSTER = json.loads(os.environ["RQ_TOLD"])
PORTS = [CLUSTER["leader"], *CLUSTER["followers"]]
CALLS = 0


def connect(port, **more):
    return libsql.connect(f"http://127.0.0.1:{port}", **more)


def run(connection, sql, *parameters):
    global CALLS
    CALLS += 1
    return connection.execute(sql, *parameters)


def rows(connection, sql, *parameters):
    return run(connection, sql, *parameters).fetchall()


def equal(got, want):
    assert got == want, f"got {got!r}, want {want!r}"


def values_of_all_types(db):
    run(db, "CREATE TABLE given (i INTEGER, r REAL, t TEXT, b BLOB)")
    for i in (0, -1, 2**53, -(2**53)):  # the package sends larger ones as floats
        row = (i, 2.5, "it's \"quoted\" <&> 漢字 😀", bytes(range(256)))
        run(db, "INSERT INTO given VALUES(?,?,?,?)", row)
        db.commit()
        equal(rows(db, "SELECT * FROM given WHERE i = ?", (i,)), [row])
    equal(rows(db, "SELECT ?, 9223372036854775807, -9223372036854775808", (None,)), [(None, 2**63 - 1, -(2**63))])


def writes_are_transactions(_):
    for port in PORTS:
        one, other = connect(port), connect(PORTS[0])
        run(one, "CREATE TABLE IF NOT EXISTS pets (id INTEGER PRIMARY KEY, name TEXT UNIQUE)")
        run(one, "INSERT INTO pets(name) VALUES(?)", ("rex",))
        equal(rows(one, "SELECT name FROM pets"), [("rex",)])
        equal(rows(other, "SELECT name FROM pets"), [])
        one.rollback()
        equal(rows(one, "SELECT name FROM pets"), [])
        run(one, "INSERT INTO pets(name) VALUES(?)", ("tom",))
        run(one, "UPDATE pets SET name = name || '!'")
        one.commit()
        equal(rows(other, "SELECT name FROM pets"), [("tom!",)])
        run(one, "DELETE FROM pets")
        one.commit()


def errors(db):
    for sql, words in (("SELECT * FROM nowhere", "no such table"), ("INSERT INTO pets(id) VALUES('x')", "mismatch")):
        try:
            run(db, sql).fetchall()
        except Exception as why:  # the package raises ValueError
            assert words in str(why), why
        else:
            raise AssertionError(f"{sql} was not refused")
    db.rollback()


def many_rows(db):
    run(db, "CREATE TABLE many (n INTEGER)")
    db.executemany("INSERT INTO many VALUES(?)", [(n,) for n in range(50)])
    db.commit()
    equal(rows(db, "SELECT count(*), sum(n) FROM many"), [(50, 1225)])


def fails(action, words=""):
    try:
        action()
    except ValueError as why:
        assert words in str(why), why
    else:
        raise AssertionError("there was no error")


def no_pets():
    equal(rows(connect(PORTS[2]), "SELECT * FROM pets"), [])


def migrations(db):
    for end in (db.rollback, db.commit):
        for sql in ("BEGIN", "CREATE TABLE draft (n)", "INSERT INTO draft VALUES(1)", "ALTER TABLE draft RENAME TO final"):
            run(db, sql)
        equal(rows(db, "SELECT n FROM final"), [(1,)])
        fails(lambda: run(db, "SELECT n FROM draft"), "no such table")
        end()
    equal(rows(connect(PORTS[2]), "SELECT n FROM final"), [(1,)])


def table_rebuild(db):
    """As docs/reference/clients.md recommends. The package asks for the description of each single statement."""
    db.executescript("CREATE TABLE p(id INTEGER PRIMARY KEY); CREATE TABLE c(p REFERENCES p ON DELETE CASCADE);"
                     "INSERT INTO p VALUES(1); INSERT INTO c VALUES(1)")
    db.cursor().executescript("PRAGMA foreign_keys=OFF; BEGIN; CREATE TABLE q(id INTEGER PRIMARY KEY, x); INSERT INTO q(id) SELECT id FROM p;"
                              "DROP TABLE p; ALTER TABLE q RENAME TO p; COMMIT")
    run(db, "PRAGMA user_version=6")
    equal(rows(db, "SELECT * FROM c, pragma_user_version"), [(1, 6)])
    db.executescript("DROP TABLE c; DROP TABLE p; PRAGMA user_version=0")


def batch(db):
    fails(lambda: db.executemany("INSERT INTO pets(name) VALUES(?)", [("a",), ("a",)]), "UNIQUE")
    db.rollback()
    no_pets()


def idle_writer(db):
    """The second write waits until the node rolls the idle transaction back."""
    other = connect(PORTS[2])
    for connection in (db, other):
        run(connection, "DELETE FROM many")
    other.commit()
    fails(db.commit, "-tx-lock-idle")


def dropped_connection(db):
    run(db, "INSERT INTO pets(name) VALUES('a')")
    fails(lambda: run(db, "INSERT INTO pets(name) VALUES(?)", ("drop_connection",)))
    fails(db.commit)
    no_pets()


def long_pause(db):
    run(db, "INSERT INTO pets(name) VALUES('a')")
    time.sleep(12)
    run(db, "DELETE FROM pets")
    db.commit()
    no_pets()


def credentials(_):
    known = connect(CLUSTER["guarded"], auth_token=f"{CLUSTER['user']}:{CLUSTER['password']}")
    equal(rows(known, "SELECT 1"), [(1,)])


FAILED = 0
TESTS = [values_of_all_types, writes_are_transactions, errors, many_rows, migrations, table_rebuild, batch, idle_writer,
         dropped_connection, credentials]
TESTS += [long_pause] if CLUSTER["slow"] else []
for role, proxy in CLUSTER["proxies"].items():
    for table in ("given", "many", "final"):
        run(connect(proxy), f"DROP TABLE IF EXISTS {table}")
    for test in TESTS:
        try:
            test(connect(proxy))
        except Exception:
            FAILED += 1
            print(f"FAIL {test.__name__}, {role}: {traceback.format_exc()}")
print(f"{2 * len(TESTS) - FAILED} of {2 * len(TESTS)} tests passed, {CALLS} calls of the library")
sys.exit(1 if FAILED else 0)
