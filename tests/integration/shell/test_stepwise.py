"""`.stepwise` has the effect of its statement, whatever the key of the table, and whatever interrupts it."""
import concurrent.futures
import contextlib
import re
import signal
import sqlite3

import pytest

from harness import until, wait_leader
from harness.shell import shell, shell_end, shell_start

FAST_ELECTIONS = ["-raft-heartbeat-timeout", "500ms", "-raft-election-timeout", "500ms"]
ROWS = "WITH RECURSIVE c(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM c LIMIT {count}) INSERT INTO {table}(a, b, v) SELECT {values}, i FROM c"
# Each row takes about a millisecond.
SLOW = ("CREATE TRIGGER slow AFTER UPDATE ON t BEGIN SELECT count(*) FROM "
        "(WITH RECURSIVE c(i) AS (SELECT new.v UNION ALL SELECT i + 1 FROM c LIMIT {work}) SELECT i FROM c); END")
ADD = "UPDATE t SET b = b + 1"
TABLES = [
    ("(a INTEGER PRIMARY KEY, b, v)", "i - 1000, 0"),
    ("(a INTEGER PRIMARY KEY DESC, b, v)", "nullif(i, 7), 0"),
    ("(a, b, v, rowid, OID)", "1, 1"),
    ("(a TEXT PRIMARY KEY, b, v) STRICT".replace("b, v", "b ANY, v ANY"), "hex(i), 0"),
    ("(a, b, v, PRIMARY KEY(a, b)) WITHOUT ROWID", "i % 3, iif(i % 2, i + 0.5, CAST(i AS BLOB))"),
    ("(a TEXT, b, v, PRIMARY KEY(a COLLATE NOCASE, b DESC)) WITHOUT ROWID", "char(65 + i % 5 + 32 * (i % 2)), i"),
    ("(a TEXT COLLATE NOCASE, b, v, PRIMARY KEY(a COLLATE BINARY)) WITHOUT ROWID", "char(65 + 32 * (i % 2)) || (i / 2), 0"),
]
STATEMENTS = [
    'UPDATE "the ""t""" SET v = v + 10000 WHERE v % 3 = 0 -- a comment\n OR v IS DISTINCT FROM v',
    'update or abort main.[the "t"] AS x set (v) = (select x.v * 2);',
    'UPDATE `the "t"` AS x SET v = other.v + x.v FROM other WHERE other.n = x.v',
    'DELETE FROM "the ""t""" WHERE v > 900 AND v NOT IN (SELECT v FROM other)',
    'DELETE FROM "THE ""t"""',
]


def table_fill(node, count, work=0, columns="a INTEGER PRIMARY KEY, b, v"):
    node.execute(f"CREATE TABLE t({columns}); " + ROWS.format(count=count, table="t", values="i, 0"))
    if work:
        node.execute(SLOW.format(work=work))


def counts(node):
    return node.rows("SELECT b, count(*) FROM t GROUP BY b", "linearizable")


def tables(node):
    return [row[0] for row in node.rows("SELECT name FROM sqlite_schema WHERE type = 'table' AND name NOT GLOB 'sqlite_*'", "linearizable")]


def interrupted(node, statement):
    process = shell_start([node], f".stepwise {statement}")
    until(lambda: len(counts(node)) == 2, "the run has begun", 60)
    process.send_signal(signal.SIGINT)
    status, output = shell_end(process)
    assert (status, ".stepwise continue" in output) == (130, True), output


def test_the_effect_is_that_of_the_whole_statement(cluster):
    node = cluster.start()
    name = '"the ""t"""'
    everything = f"SELECT quote(a), quote(b), v FROM {name} ORDER BY 1, 2, 3"
    for columns, values in TABLES:
        script = (f"DROP TABLE IF EXISTS {name}; DROP TABLE IF EXISTS other; CREATE TABLE {name}{columns}; CREATE INDEX i ON {name}(v); "
                  f"{ROWS.format(count=2500, table=name, values=values)}; CREATE TABLE other AS SELECT v AS n, 7 AS v FROM {name} WHERE v % 4 = 0")
        node.execute(script)
        with contextlib.closing(sqlite3.connect(":memory:")) as model:
            model.executescript(script)
            for statement in STATEMENTS:
                changed = model.execute(statement).rowcount
                assert shell(node, f".stepwise {statement}") == (0, f"{changed} rows affected\n"), (columns, statement)
                assert node.rows(everything) == [list(row) for row in model.execute(everything)], (columns, statement)
    assert shell(node, f".stepwise DELETE FROM {name}") == (0, "0 rows affected\n")
    assert tables(node) == ['the "t"', "other"]


def test_what_steps_would_get_wrong_is_refused(cluster):
    node = cluster.start()
    table_fill(node, 300)
    node.execute("CREATE VIEW w AS SELECT * FROM t; CREATE INDEX i ON t(v); CREATE VIRTUAL TABLE f USING fts5(x)")
    before = tables(node)
    for statement, message in [
            ("DELETE FROM t WHERE", "it takes DELETE FROM table"),
            ("DELETE FROM t x WHERE 0", "it takes DELETE FROM table"),
            ("INSERT INTO t DEFAULT VALUES", "it takes DELETE FROM table"),
            ("--dry-run DELETE FROM t", "no option"),
            ("DELETE FROM t --dry-run", "no option"),
            ("DELETE FROM t --dry-run\n;", "no option"),
            ("DELETE FROM t --dry-run\nWHERE a > 0", "no option"),
            ("DELETE FROM t WHERE 0) OR (1", "balanced"),
            ("DELETE FROM t WHERE 0; DELETE FROM t", "one statement"),
            ("DELETE FROM t WHERE a < ?", "no parameters"),
            ("DELETE FROM t WHERE v = 'open", "unrecognized token"),
            ("DELETE FROM t LIMIT 5", "LIMIT"),
            ("DELETE FROM t WHERE 1 RETURNING a", "RETURNING"),
            ("DELETE FROM t WHERE nothing_here", "no such column"),
            ("UPDATE t SET nothing_here = 1", "no such column"),
            ("DELETE FROM nothing_here", "no such table"),
            ("DELETE FROM w", "ordinary table"),
            ("DELETE FROM f", "ordinary table"),
            ("UPDATE t SET A = a + 1000", "cannot change a"),
            ("UPDATE t SET (b, _rowid_) = (1, a + 1000)", "cannot change _rowid_"),
            ("DELETE FROM t WHERE v < (SELECT avg(v) FROM main.t)", "reads the table itself"),
            ("UPDATE t SET b = (SELECT max(v) FROM w)", "reads the table itself"),
            ("UPDATE t SET b = p.b FROM t AS p WHERE p.a = t.v + 1", "reads the table itself"),
            ("DELETE FROM t WHERE a IN (SELECT rowid FROM f LIMIT 150)", "virtual table that may"),
            ("UPDATE t SET b = row_number() OVER (ORDER BY a) FROM (SELECT 1)", "misuse of window function"),
            ("UPDATE t SET b = count(*) FROM (SELECT 1)", "misuse of aggregate"),
            ("continue DELETE FROM t", "no unfinished run")]:
        status, output = shell(node, f".stepwise {statement}")
        assert (status, message in output) == (1, True), (statement, output)
    assert (counts(node), tables(node)) == ([[0, 300]], before)


def test_a_statement_in_a_script_ends_with_its_semicolon(cluster, tmp_path):
    node = cluster.start()
    table_fill(node, 300)
    (tmp_path / "purge.sql").write_text("-- nightly\n.stepwise DELETE FROM t\n  WHERE a < 100 -- old\n  AND a > 89;\n.stepwise DELETE FROM t\nWHERE a = 0")
    assert shell(node, f".read {tmp_path}/purge.sql") == (0, "10 rows affected\n1 row affected\n")


def test_a_run_that_has_made_no_step_is_replaced(cluster):
    node = cluster.start()
    table_fill(node, 300, columns="a INTEGER PRIMARY KEY, b NOT NULL, v")
    assert shell(node, ".stepwise UPDATE t SET b = NULL")[0] == 1
    assert shell(node, f".stepwise {ADD}") == (0, "300 rows affected\n")


def test_the_writes_of_triggers_are_not_repeated(cluster):
    node = cluster.start()
    table_fill(node, 300)
    node.execute("CREATE TABLE seen(a); CREATE TABLE stop(a); INSERT INTO stop VALUES(250);"
                 "CREATE TRIGGER instead BEFORE DELETE ON t BEGIN SELECT RAISE(ABORT, 'stopped') FROM stop WHERE a = old.a;"
                 " INSERT INTO seen VALUES(old.a); SELECT RAISE(IGNORE); END")
    assert "stopped" in shell(node, ".stepwise DELETE FROM t")[1]
    node.execute("DELETE FROM stop")
    assert "has an unfinished run" in shell(node, ".stepwise DELETE FROM t")[1]
    assert shell(node, ".stepwise continue DELETE FROM t")[0] == 0
    assert node.rows("SELECT count(*), count(DISTINCT a) FROM seen") == [[300, 300]]


@pytest.mark.parametrize("victim", ["leader", "own node"])
def test_it_outlasts_a_node(cluster, victim):
    nodes = cluster.three(FAST_ELECTIONS)
    leader = wait_leader(nodes)
    table_fill(leader, 3000, 3000)
    own, other = (n for n in nodes if n is not leader)
    process = shell_start([own, other, leader], f".stepwise {ADD}")
    until(lambda: len(counts(other)) == 2, "the run has begun", 60)
    (leader if victim == "leader" else own).kill()
    status, output = shell_end(process)
    assert (status, output.splitlines()[-1], counts(other), tables(other)) == (0, "3000 rows affected", [[1, 3000]], ["t"])


def test_an_interrupted_run_is_continued_only_on_request(cluster):
    node = cluster.start()
    table_fill(node, 3000, 3000)
    interrupted(node, ADD)
    assert "use .stepwise continue" in shell(node, f".stepwise {ADD}")[1]
    assert "another statement" in shell(node, f".stepwise continue {ADD} WHERE 1")[1]
    node.execute("INSERT INTO t VALUES(5000, 0, 0); VACUUM")
    helper = shell_start([node], f".stepwise continue {ADD}")
    results = [shell(node, f".stepwise continue {ADD}"), shell_end(helper)]
    assert (0, "3000 rows affected\n") in results
    assert (counts(node), tables(node)) == ([[0, 1], [1, 3000]], ["t"])


@pytest.mark.parametrize("change", ["DELETE FROM t WHERE a < 50; VACUUM", "ALTER TABLE t RENAME a TO c"])
def test_a_position_that_may_have_moved_is_not_used(cluster, change):
    node = cluster.start()
    table_fill(node, 3000, 3000, "a, b, v")
    interrupted(node, ADD)
    node.execute(change)
    before = counts(node)
    status, output = shell(node, f".stepwise continue {ADD}")
    assert (status, "no longer valid" in output, counts(node)) == (1, True, before), output


def test_a_failed_step_can_be_repaired_and_slow_rows_get_through(cluster):
    node = cluster.start()
    table_fill(node, 1000, columns="a INTEGER PRIMARY KEY, b CHECK (b < 5), v")
    node.execute("UPDATE t SET b = 4 WHERE a = 900; " + SLOW.format(work=1000000).replace(" BEGIN", " WHEN new.a = 500 BEGIN"))
    status, output = shell(node, f".stepwise {ADD}")
    assert (status, "CHECK constraint failed" in output) == (1, True), output
    assert counts(node)[1] == [1, int(re.search(r"at least (\d+) rows", output)[1])]
    node.execute("UPDATE t SET b = 0 WHERE a = 900")
    assert shell(node, f".stepwise continue {ADD}") == (0, "1000 rows affected\n")
    assert counts(node) == [[1, 1000]]


def test_a_write_that_has_stopped_others_is_logged_with_the_command(cluster):
    node = cluster.start()
    table_fill(node, 1, 10 ** 12)
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        pool.submit(node.request, "POST", "/db/execute?db_timeout=2s", [ADD])
        until(lambda: ADD in node.request("GET", "/db/writers").text.replace("?", "1"), "it has the writer")
        node.execute("DELETE FROM t")
    until(lambda: re.search(r"stopped the others .* \.stepwise .*UPDATE t", node.log()), node.tail)
