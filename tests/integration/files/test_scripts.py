"""`.read`, `.restore` and /db/load take scripts, dumps and databases as people have them."""
import contextlib
import pathlib
import resource
import sqlite3
import subprocess

import pytest

from harness import program
from harness.one_database import Database
from harness.shell import PATIENT, shell

FAMILY = """CREATE TABLE child(id INTEGER PRIMARY KEY AUTOINCREMENT, code REFERENCES the_parent(code) ON DELETE CASCADE, next REFERENCES child);
INSERT INTO child VALUES(1, 'a', 2);
INSERT INTO child VALUES(2, 'b', NULL);
CREATE TABLE the_parent(code, replaced_by);
INSERT INTO the_parent VALUES('a', 'update');
INSERT INTO the_parent VALUES('b', NULL);
DELETE FROM sqlite_sequence;
INSERT INTO sqlite_sequence VALUES('child', 2);
CREATE TRIGGER g AFTER INSERT ON the_parent BEGIN SELECT 1; END;
CREATE UNIQUE INDEX codes ON the_parent(code);
"""
D1_DUMP = "PRAGMA defer_foreign_keys=TRUE;\n" + FAMILY
LARGE = "\n" + ("-- " + " " * (1 << 20) + "\n") * 65  # the node executes such a text on a copy of the database


@pytest.fixture(scope="module")
def node(shared_cluster):
    return shared_cluster.start()


@pytest.fixture
def db(node, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return Database(node)


def python_dump():
    with contextlib.closing(sqlite3.connect(":memory:")) as conn:
        conn.executescript(FAMILY)
        return "\n".join(conn.iterdump()) + "\n"


def run(db, route, text):
    """(whether it has succeeded, all output)"""
    text = text if isinstance(text, bytes) else text.encode()
    if route in ("http", "large"):
        response = db.post("load", text + (LARGE.encode() if route == "large" else b""))
        return response.status == 200 and '"error"' not in response.text, response.text
    if route == "pipe":
        done = subprocess.run([program("rqlite"), "-p", str(db.node.http), "-D", db.name], input=text, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                              timeout=120, check=False)
        return done.returncode == 0, done.stdout.decode()
    pathlib.Path("s.sql").write_bytes(text)
    status, output = db.shell(f"{route} s.sql", flags=PATIENT)
    return status == 0, output


ROUTES = ["http", ".restore", ".read", "pipe", pytest.param("large", marks=pytest.mark.slow)]


@pytest.mark.parametrize("route", ROUTES)
@pytest.mark.parametrize("dump", [D1_DUMP, python_dump()], ids=["D1", "iterdump"])
def test_a_dump_with_the_child_first_loads_whole_or_not_at_all(db, route, dump):
    for broken, message in ((dump.replace("'b'", "'c'", 1), "rowid 2 of child has no parent in the_parent"),
                            (dump.replace("'update'", "x"), f"line {dump[:dump.index("'update'")].count('\n') + 1}"),
                            (dump[:dump.index("update")], "line")):
        succeeded, output = run(db, route, broken)
        assert (succeeded, db.tables()) == (False, []), output
        assert message in output
    succeeded, output = run(db, route, dump)
    assert succeeded, output
    db.execute("DELETE FROM the_parent WHERE code = 'a'")
    assert db.column("SELECT id FROM child") == [2]


@pytest.mark.parametrize("change", [
    "DELETE FROM p", "INSERT OR REPLACE INTO p VALUES(1, 0)", "INSERT INTO p VALUES(1, 0) ON CONFLICT DO UPDATE SET id = 2", "INSERT INTO p VALUES(2, 1)",
    "CREATE TABLE u(n); INSERT INTO u VALUES(1); CREATE TRIGGER g AFTER INSERT ON u BEGIN DELETE FROM p; END; INSERT INTO u VALUES(2)"])
def test_a_load_runs_the_actions_of_foreign_keys(db, change):
    resolution = "ON CONFLICT REPLACE" if change.endswith("(2, 1)") else ""
    succeeded, output = run(db, "http", "BEGIN; CREATE TABLE c(p REFERENCES p ON DELETE SET NULL ON UPDATE SET NULL);"
                                        f"CREATE TABLE p(id PRIMARY KEY, n UNIQUE {resolution}); INSERT INTO p VALUES(1, 1);"
                                        f"INSERT INTO c VALUES(1); {change}; COMMIT")
    assert succeeded, output
    assert db.column("SELECT p FROM c") == [None]


DEFERRED = "REFERENCES p DEFERRABLE INITIALLY DEFERRED"


@pytest.mark.parametrize("route, start, end", [
    (".restore", "BEGIN", "COMMIT"), ("http", "BEGIN", "; END TRANSACTION"), ("http", "SAVEPOINT a", "RELEASE 'A'"),
    ("http", "PRAGMA defer_foreign_keys=ON", "SELECT 1")])
def test_a_deferred_key_is_checked_at_the_commit(db, route, start, end):
    db.execute(f"CREATE TABLE p(id INTEGER PRIMARY KEY); CREATE TABLE old(p {DEFERRED})")
    script = (f"{start}; CREATE TABLE new(p {DEFERRED}); INSERT INTO new VALUES(1), (1);"
              f"INSERT INTO old VALUES(2); INSERT INTO p VALUES({{}}); {end};\n")
    if start != "PRAGMA defer_foreign_keys=ON":
        script = script.replace("INSERT INTO old VALUES(2);", "SAVEPOINT b; INSERT INTO old VALUES(2); RELEASE b;")
    # The parent of the one row of `new` cancels the row of `old` in SQLite's count of violations.
    for broken, table in (script.format(2), "new"), (script.replace("(1), (1)", "(1)").format(1), "old"):
        succeeded, output = run(db, route, broken)
        assert (succeeded, sorted(db.tables()), db.column("SELECT id FROM p")) == (False, ["old", "p"], []), output
        assert f"of {table} has no parent in p" in output
    succeeded, output = run(db, route, script.format("1), (2"))
    assert succeeded, output
    assert db.column("SELECT p FROM new UNION ALL SELECT p FROM old") == [1, 1, 2]


def test_a_dump_with_the_child_first_may_fill_a_parent_that_has_a_trigger(db):
    succeeded, output = run(db, "http", "BEGIN; CREATE TABLE c(p REFERENCES p); INSERT INTO c VALUES(1); CREATE TABLE p(id PRIMARY KEY);"
                                        "CREATE TRIGGER g AFTER INSERT ON p BEGIN SELECT 1; END; INSERT INTO p VALUES(1); COMMIT")
    assert succeeded, output
    assert db.column("SELECT p FROM c") == [1]


def test_foreign_keys_that_are_turned_off_within_a_transaction_excuse_no_earlier_row(db):
    succeeded, output = run(db, "http", "BEGIN; CREATE TABLE p(id PRIMARY KEY); CREATE TABLE c(p REFERENCES p); INSERT INTO c VALUES(1);"
                                        "PRAGMA foreign_keys=OFF; COMMIT")
    assert (succeeded, db.tables()) == (False, []), output
    assert "has no parent" in output


def test_a_first_migration_may_have_deferred_keys(db):
    db.execute("CREATE TABLE p(id INTEGER PRIMARY KEY)")
    pathlib.Path("1.sql").write_text(f"PRAGMA foreign_keys=ON; CREATE TABLE c(p {DEFERRED}); INSERT INTO c VALUES(1); INSERT INTO p VALUES(1);")
    status, output = db.shell(f".apply 1.sql {db.name}")
    assert status == 0, output
    assert db.column("SELECT p FROM c") == [1]


def test_a_load_checks_the_rows_of_existing_tables(db):
    db.execute("CREATE TABLE p(id PRIMARY KEY); CREATE TABLE c(p REFERENCES p)")
    assert "line 3: FOREIGN KEY" in run(db, "http", "BEGIN;\nCREATE TABLE IF NOT EXISTS c(p);\nINSERT INTO c VALUES(1);\nCOMMIT;")[1]
    assert run(db, "http", "PRAGMA defer_foreign_keys=TRUE;\nINSERT INTO c VALUES(1);\nINSERT INTO p VALUES(1) -- last")[0]
    assert db.column("SELECT p FROM c") == [1]


@pytest.mark.parametrize("route", ["http", ".read"])
@pytest.mark.parametrize("rest", ["BEGIN;\nDROP TABLE a;\nCOMMIT;\n", "VACUUM;\nDROP TABLE a;\n", "SELECT * FROM a;\nDROP TABLE a;\n"])
def test_the_implied_transaction_ends_before_what_cannot_be_part_of_it(db, route, rest):
    succeeded, output = run(db, route, "PRAGMA defer_foreign_keys=ON;\nCREATE TABLE a(n);\nCREATE TABLE b(n);\n" + rest)
    assert (succeeded, db.tables()) == (True, ["b"]), output


@pytest.mark.parametrize("route", ROUTES)
@pytest.mark.parametrize("end", ["\r", "\r\n"], ids=["CR", "CRLF"])
def test_no_line_is_lost_after_a_comment(db, route, end):
    script = "\ufeffCREATE TABLE t(s);\n-- rows\nINSERT INTO t VALUES('a\n-- b'), ('c');\nDELETE FROM t -- one\nWHERE s = 'c';\n"
    succeeded, output = run(db, route, script.replace("\n", end))
    if end == "\r" and route not in (".read", "pipe"):
        assert (succeeded, db.tables()) == (False, [])
        assert "save the text with LF" in output
    else:
        assert succeeded, output
        assert db.column("SELECT s FROM t") == [f"a{end}-- b"]


@pytest.mark.parametrize("route", ["http", ".read"])
def test_utf16_is_refused_with_the_remedy(db, route):
    succeeded, output = run(db, route, "\nCREATE TABLE t(n);\n".encode("utf-16"))
    assert (succeeded, db.tables()) == (False, [])
    assert "UTF-8" in output


@pytest.mark.parametrize("start, end", [("\n", "COMMIT;\n"), ("BEGIN;\n", "COMMIT;\n"), ("BEGIN;\n", "ROLLBACK;\n"), ("PRAGMA foreign_keys=OFF;\n", ""),
                                        ("PRAGMA foreign_keys=OFF; BEGIN;\n", "COMMIT;")])
def test_an_error_of_a_script_names_its_line(db, start, end):
    output = run(db, ".read", f"{start}CREATE TABLE t(n);\r\n\r/* a\nb */ INSERT INTO t\nVALUES('\n'); INSERT INTO t\nVALUES(x);\nDROP TABLE t;\n{end}")[1]
    assert "Error: no such column: x\n" in output
    assert output.endswith("s.sql: stopped at line 7\n")


def test_an_error_in_a_transaction_names_its_file(db):
    pathlib.Path("inner.sql").write_text("CREATE TABLE t(n);\nDROP TABLE u;\nDROP TABLE t")
    assert run(db, ".read", "BEGIN;\n.read inner.sql\nCOMMIT;\n")[1].endswith("inner.sql: stopped at line 2\n")
    assert db.shell(".read inner.sql", flags=["--transaction"])[1].endswith("inner.sql: stopped at line 2\n")


def test_a_transaction_can_have_any_size(db):
    script = "BEGIN;\nCREATE TABLE t(n);\n" + "INSERT INTO t VALUES(1);\n" * 120_000
    assert "stopped at line 120003" in run(db, ".read", script + "DROP TABLE u;\nCOMMIT;\n")[1]
    assert run(db, ".read", script + "COMMIT;\n") == (True, "120001 statements committed\n")
    assert db.column("SELECT count(*) FROM t") == [120_000]


@pytest.mark.parametrize("command", [".read s.sql", ".apply s.sql default"])
@pytest.mark.parametrize("start", ["CREATE TRIGGER g AFTER INSERT ON t BEGIN", "CREATE TRIGGER g", "SELECT '", "/*"])
def test_a_missing_end_is_found_in_linear_time(db, command, start):
    def seconds(count):
        pathlib.Path("s.sql").write_text(f"\n{start}\n" + "SELECT CASE 1 WHEN 1 THEN 1 END;\n" * count)
        before = sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])
        status, output = db.shell(command)
        assert status == 1
        assert "ends inside" in output
        assert "line 2" in output
        return sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]) - before

    assert seconds(20_000) < 30 * max(seconds(2_000), 0.03)


@contextlib.contextmanager
def open_database(mode):
    """app.db has three committed rows, and a large transaction that is still open."""
    with contextlib.closing(sqlite3.connect("app.db", isolation_level=None)) as conn:
        conn.executescript(f"CREATE TABLE t(n); INSERT INTO t VALUES(1); PRAGMA journal_mode={mode}; INSERT INTO t VALUES(2), (3); PRAGMA cache_size=1;"
                           "BEGIN; UPDATE t SET n = 0; CREATE TABLE u(b);" + "INSERT INTO u VALUES(zeroblob(50000));" * 5)
        yield


def files_copy(*endings):
    for ending in endings:
        subprocess.run(["cp", f"app.db{ending}", f"copy.db{ending}"], check=True)  # closing the file here would end SQLite's locks


def test_a_database_is_restored_with_its_wal(db, cluster):
    with open_database("WAL"):
        files_copy("", "-wal")
        pathlib.Path("link.db").symlink_to("copy.db")
        before = pathlib.Path("copy.db").read_bytes()
        for file in ("app.db", "copy.db", "link.db"):
            assert db.shell(f".restore {file}") == (0, "Database restored successfully.\n")
            assert db.column("SELECT n FROM t") == [1, 2, 3]
            db.execute("DELETE FROM t")
    assert pathlib.Path("copy.db").read_bytes() == before
    single = cluster.start()
    assert shell(single, ".boot copy.db")[0] == 0
    assert single.rows("SELECT n FROM t") == [[1], [2], [3]]


def test_a_folder_is_restored_with_its_wal(db):
    db.execute("CREATE TABLE t(n)")
    assert db.shell(f".backup --all saved {db.name}")[0] == 0
    with contextlib.closing(sqlite3.connect(f"saved/{db.name}.sqlite")) as conn:
        conn.executescript("PRAGMA journal_mode=WAL; INSERT INTO t VALUES(1)")
        assert db.shell(".restore --all saved")[0] == 0
    assert db.column("SELECT n FROM t") == [1]


def test_a_database_with_a_hot_journal_is_refused(db):
    with open_database("PERSIST"):
        files_copy("", "-journal")
    status, output = db.shell(".restore copy.db")
    assert (status, db.tables()) == (1, [])
    assert "unfinished transaction" in output
    subprocess.run(["sqlite3", "copy.db", ".tables"], check=True, capture_output=True)
    for file in ("copy.db", "app.db"):  # the journal of app.db is still there, but is not hot
        assert db.shell(f".restore {file}")[0] == 0
        assert db.column("SELECT n FROM t") == [1, 2, 3]
