"""A client gets only its own ids and counts (reference/http-api.md, "last_insert_id and rows_affected")."""
import subprocess

import pytest

from common import errors, leader_first
from harness import program

PEOPLE = "CREATE TABLE person(id INTEGER PRIMARY KEY, name UNIQUE); CREATE TABLE pet(owner, name)"


def results(node, *statements, path="/db/request"):
    return node.request("POST", path, list(statements)).json()["results"]


@pytest.mark.quick
def test_write_that_changes_no_row_reports_neither_id_nor_count(cluster):
    node = cluster.start()
    node.execute(PEOPLE)
    inserted, *others = results(node, "INSERT INTO person(name) VALUES('Ann')", "INSERT OR IGNORE INTO person(name) VALUES('Ann')",
                                "CREATE TABLE other(x)", "CREATE VIRTUAL TABLE words USING fts5(body)", "DELETE FROM pet", "SELECT 1",
                                path="/db/execute")
    assert inserted == {"last_insert_id": 1, "rows_affected": 1}
    assert others == [{}] * 5
    assert results(node, "INSERT INTO person(name) VALUES('Ann') ON CONFLICT DO UPDATE SET name = 'Ann'") == [{"rows_affected": 1}]
    assert results(node, "BEGIN; INSERT INTO person(name) VALUES('Bob'); COMMIT", path="/db/execute") == [{"last_insert_id": 2, "rows_affected": 1}]


def test_functions_fail_instead_of_showing_another_request(cluster):
    node = cluster.start()
    node.execute(PEOPLE + "; INSERT INTO person(name) VALUES('Ann')")
    for function in ("last_insert_rowid()", "changes()", "total_changes()"):
        for path, sql in (("/db/execute", f"INSERT INTO pet VALUES({function}, 'rex')"), ("/db/query", f"SELECT {function}"),
                          ("/db/query?level=strong", f"SELECT {function}")):
            assert "no value" in errors(node, path, [sql])[0], f"{path}: {sql}"
    assert node.rows("SELECT * FROM pet") == []
    own = results(node, "INSERT INTO person VALUES(0, 'Bob')", "SELECT last_insert_rowid(), changes(), total_changes()")
    assert own[1]["values"] == [[0, 1, 1]]


def test_trigger_does_not_count_the_rows_of_another_request(cluster):
    node = cluster.start()
    node.execute(PEOPLE + "; CREATE TRIGGER counting BEFORE INSERT ON person BEGIN INSERT INTO pet VALUES(changes(), 'count'); END")
    node.execute("INSERT INTO pet VALUES(1, 'a'), (2, 'b'), (3, 'c')")
    node.execute("INSERT INTO person(name) VALUES('Ann')")
    assert node.rows("SELECT owner FROM pet WHERE name = 'count'") == [[0]]
    assert "no value" in errors(node, "/db/execute", ["INSERT INTO person(name) VALUES(changes())"])[0]


@pytest.mark.parametrize("module", ["fts4", "fts5"])
def test_full_text_index_keeps_the_id_of_the_client(cluster, module):
    node = cluster.start()
    node.execute(PEOPLE + f"; CREATE VIRTUAL TABLE words USING {module}(body)")
    assert errors(node, "/db/execute?transaction", [
        "INSERT INTO words(rowid, body) VALUES(5, 'a'), (7, 'b')",
        "INSERT INTO person SELECT last_insert_rowid(), 'Ann'",
        "DELETE FROM words WHERE rowid = 5",
        "UPDATE person SET name = upper(name)",
        "INSERT INTO pet VALUES(last_insert_rowid(), 'rex')"]) == []
    assert node.rows("SELECT id, owner FROM person, pet") == [[7, 7]]


def test_parameters_continue_an_earlier_response(cluster):
    _, follower, _ = leader_first(cluster)
    follower.execute(PEOPLE)
    assert errors(follower, "/db/execute?last_insert_id=7&rows_affected=0", ["INSERT INTO pet VALUES(last_insert_rowid(), changes())"]) == []
    assert results(follower, "SELECT *, last_insert_rowid() FROM pet", path="/db/query?last_insert_id=-3")[0]["values"] == [[7, 0, -3]]
    assert "no value" in errors(follower, "/db/query?last_insert_id=3", ["SELECT changes()"])[0]
    for query in ("last_insert_id=x", "rows_affected=-1", "queue&last_insert_id=3"):
        assert follower.request("POST", "/db/execute?" + query, ["DELETE FROM pet"]).status == 400, query


@pytest.mark.parametrize("first", ["", "PRAGMA foreign_keys=ON;"])
def test_script_of_the_shell_gets_its_own_id(cluster, first):
    node = cluster.start()
    node.execute(PEOPLE)
    shell = subprocess.Popen([program("rqlite"), "-p", str(node.http)], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def run(sql, other):
        shell.stdin.write(sql + "\n")
        shell.stdin.flush()
        assert "ERR" not in shell.stdout.readline()
        node.execute(f"INSERT INTO person(name) VALUES('{other} 1'), ('{other} 2')")

    with shell:
        run(first + "INSERT INTO person(name) VALUES('Ann');", "Bob")
        run("INSERT INTO pet VALUES(last_insert_rowid(), changes());", "Cy")
        run("INSERT INTO person(name) VALUES('Dee');", "Eve")
        rest, _ = shell.communicate("UPDATE pet SET name = name WHERE 0; BEGIN; INSERT INTO pet VALUES(last_insert_rowid(), changes()); COMMIT;", 20)
    assert shell.returncode == 0, rest
    assert node.rows("SELECT person.name, pet.name FROM pet JOIN person ON id = owner") == [["Ann", 1], ["Dee", 0]]


@pytest.mark.parametrize("script", [
    "INSERT INTO person(name) VALUES('Bob') RETURNING name; INSERT INTO pet VALUES(last_insert_rowid(), 'rex');",
    "BEGIN; INSERT INTO person(name) VALUES('Bob'); INSERT INTO pet VALUES(total_changes(), 'rex'); COMMIT;",
    "PRAGMA foreign_keys=ON; BEGIN; CREATE TABLE other(x); COMMIT; INSERT INTO pet VALUES(changes(), 'rex');"])
def test_shell_fails_for_a_value_that_it_does_not_know(cluster, script):
    node = cluster.start()
    node.execute(PEOPLE)
    script = "INSERT INTO person(name) VALUES('Ann');" + script
    done = subprocess.run([program("rqlite"), "-p", str(node.http)], input=script, capture_output=True, text=True, timeout=20)
    assert done.returncode == 1
    assert "no value" in done.stdout + done.stderr
    assert node.rows("SELECT * FROM pet") == []
