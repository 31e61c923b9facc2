"""What the shell shows and writes: the stored values, and text that stays text (reference/shell.md, "Output modes")."""
import csv
import json
import os
import pathlib
import shlex
import subprocess

import pytest

from harness import program
from harness.fake_node import FakeNode, Reply, rows
from harness.shell import shell
from harness.terminal import Terminal

GUARD = "\u2035"
STORED = "2026-03-04|1600000000|1|x'00ff10'|x'6869'|1.0"
HIDDEN = "\x1b[31m\x07\x9b\u202e\u2066"
HIDDEN_SQL = "char(" + ",".join(str(ord(c)) for c in HIDDEN) + ")"
MODES = "column box table markdown csv tsv list json jsonl line html insert".split()


@pytest.fixture(scope="module")
def node(shared_cluster):
    started = shared_cluster.start()
    started.execute("CREATE TABLE kinds(d DATE, at DATETIME, flag BOOLEAN, b BLOB, untyped, r REAL);"
                    "INSERT INTO kinds VALUES('2026-03-04', 1600000000, 1, x'00ff10', x'6869', 1);"
                    "CREATE TABLE cells(v TEXT);"
                    "INSERT INTO cells VALUES('=1+1'), ('@SUM(A1)'), ('-A1'), (' +f()'), ('-5'), ('+49 351 123-4'), ('plain')")
    return started


@pytest.fixture(autouse=True)
def in_own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def at_terminal(node, *commands):
    """Returns the bytes that a terminal gets."""
    terminal = Terminal([program("rqlite"), "-p", str(node.http), "--no-color", *(word for c in commands for word in ("-e", c))])
    terminal.end()
    return terminal.raw


def column_of(name):
    with open(name, newline="", encoding="utf-8") as file:
        return [field for field, in csv.reader(file)][1:]


# ---- stored values ---------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("commands", [
    ["SELECT * FROM kinds"], ["UPDATE kinds SET r = r RETURNING *"], ["BEGIN", "SELECT * FROM kinds", "COMMIT"], [".watch 0 1 SELECT * FROM kinds"],
    [".forcewrites on", "UPDATE kinds SET r = r RETURNING *"], [".once o", "SELECT * FROM kinds", ".shell cat o"]])
def test_values_are_shown_as_they_are_stored(node, commands):
    assert shell(node, ".mode list", ".headers off", *commands) == (0, STORED + "\n")


def test_a_typed_transaction_shows_the_stored_values(node):
    terminal = Terminal([program("rqlite"), "-p", str(node.http), "--no-history", "-m", "list"], {"HOME": os.getcwd()})
    terminal.shows("> ").type("BEGIN\n").shows("*> ").type("SELECT * FROM kinds\n").until(lambda t: STORED in t.screen.text())
    assert terminal.type("ROLLBACK\n").shows(f"{node.http}> ").type("\x04").end() == 0


def test_a_parameter_that_looks_like_a_blob_stays_text(node):
    assert shell(node, ".mode list", ".param set a 'x''41'''", ".param set b x'41'", "SELECT typeof(:a) a, typeof(:b) b") == (0, "a|b\ntext|blob\n")


def test_a_leader_of_the_previous_release_is_asked_without_exact_values():
    refusal = Reply(503, {"error": "the node that must execute this request runs a release without exact_values and errors=v2"},
                    {"X-Rqlite-Error": "NOT_READY", "X-Rqlite-Outcome": "not-executed"})
    with FakeNode({"POST /db/request": lambda r: refusal if "exact_values" in r.path else rows(["b"], [[255]])}) as fake:
        fake.http = fake.port
        assert (shell(fake, ".mode list", "SELECT b FROM t"), len(fake.asked())) == ((0, "b\nx'ff'\n"), 2)
        assert (shell(fake, ".export t.csv SELECT b FROM t")[0], os.listdir()) == (1, [])


def test_export_refuses_a_server_that_converts_values():
    with FakeNode({"POST /db/": rows(["d"], ["2026-03-04T00:00:00Z"])}) as fake:
        fake.http = fake.port
        status, output = shell(fake, ".export t.csv SELECT d FROM t")
        assert (status, "--raw" in output, os.listdir()) == (1, True, [])
        assert (shell(fake, ".export --raw t.csv SELECT d FROM t")[0], os.listdir()) == (0, ["t.csv"])


@pytest.mark.parametrize(("setting", "arguments", "remedy"), [
    (".headers off", "SELECT 1", ".headers on"), (".nullvalue ''", "SELECT 1", ".nullvalue NULL"), (".separator ::", "SELECT 1", ".separator"),
    (".blobarray on", "jsonl SELECT 1", ".blobarray off"), (".print", "SELECT 1; SELECT 2", "one query"), (".print", "-- SELECT 1", "a query"),
    (".print", "PRAGMA user_version = 1", "a query"), (".print", "SELECT 'a' AS v UNION ALL SELECT CAST(x'4dfc' AS TEXT)", "row 2, column v")])
def test_export_writes_no_file_that_an_import_would_misread(node, setting, arguments, remedy):
    pathlib.Path("t.csv").write_text("earlier")
    status, output = shell(node, setting, f".export t.csv {arguments}")
    assert (status, remedy in output, os.listdir(), pathlib.Path("t.csv").read_text()) == (1, True, ["t.csv"], "earlier"), output


def test_a_raw_export_follows_the_settings(node):
    assert shell(node, ".headers off", ".nullvalue ''", ".separator ::", ".export --raw t.csv SELECT NULL, '=1', CAST(x'4dfc' AS TEXT)") == (0, "")
    assert pathlib.Path("t.csv").read_bytes() == b"::=1::M\xfc\n"


def test_a_full_disk_fails_a_large_result(node):
    status, output = shell(node, ".mode list", ".headers off", ".output /dev/full", "SELECT printf('%.*c', 65535, 'x')")
    assert (status, "no space left" in output) == (1, True), output


# ---- the guard -------------------------------------------------------------------------------------------------------

CELLS = ["=1+1", "@SUM(A1)", "-A1", " +f()", "-5", "+49 351 123-4", "plain"]
GUARDED = [GUARD + cell for cell in CELLS[:4]] + CELLS[4:]
QUERY = "SELECT * FROM cells"


@pytest.mark.parametrize(("commands", "flags", "expected"), [
    ([f".export o csv {QUERY}"], [], GUARDED), ([f".export o tsv {QUERY}"], [], GUARDED), ([".output o", QUERY], [], GUARDED),
    ([".once --raw other", QUERY, ".once o", QUERY], [], GUARDED), ([QUERY], ["-o", "o"], GUARDED),
    ([f".export --raw o csv {QUERY}"], [], CELLS), ([f".export o csv --raw {QUERY}"], [], CELLS), ([".output o --raw", QUERY], [], CELLS),
    ([".once --raw o", QUERY], [], CELLS), ([QUERY], ["--raw", "-o", "o"], CELLS)])
def test_files_guard_formulas_unless_they_are_raw(node, commands, flags, expected):
    assert shell(node, *commands, flags=["-m", "csv", *flags]) == (0, "")
    assert column_of("o") == expected


def test_standard_output_has_guards_only_if_it_is_a_file(node):
    command = shlex.join([program("rqlite"), "-p", str(node.http), "-m", "csv", "-e", QUERY])
    subprocess.run(f"{command} > file && {command} | cat > piped", shell=True, check=True)
    assert (column_of("file"), column_of("piped")) == (GUARDED, CELLS)
    assert GUARD.encode() not in at_terminal(node, ".mode csv", QUERY)


def test_names_are_guarded_and_the_text_of_an_expression_is_not(node):
    assert shell(node, ".export o.csv SELECT 1 AS \"=1+1\" UNION ALL SELECT 'total'") == (0, "")
    assert pathlib.Path("o.csv").read_text() == f"{GUARD}=1+1\n1\ntotal\n"


# ---- terminals and commands ------------------------------------------------------------------------------------------


def assert_harmless(raw, count):
    text = raw.decode()  # invalid bytes fail here
    assert (set(text) & set("\x1b\x07\x9b\u202e\u2066"), text.count("31m") >= count) == (set(), True), text


def test_no_mode_passes_control_characters_to_a_terminal(node):
    query = f"SELECT {HIDDEN_SQL} || CAST(x'9b' AS TEXT) AS \"{HIDDEN}\", {HIDDEN_SQL} AS b"
    assert_harmless(at_terminal(node, *(command for mode in MODES for command in (f".mode {mode}", query))), len(MODES))


@pytest.mark.parametrize("command", [".commits 31m", ".schema", ".tables", ".describe", f'.explain SELECT * FROM "{HIDDEN}"', f'SELECT * FROM "x{HIDDEN}"'])
def test_no_command_passes_control_characters_to_a_terminal(node, command):
    node.execute(f'CREATE TABLE IF NOT EXISTS "{HIDDEN}"(a)')
    assert_harmless(at_terminal(node, command), 1)


@pytest.mark.parametrize("command", [".status", ".nodes", ".extensions", ".remove 1"])
def test_no_text_of_a_server_controls_a_terminal(command):
    body = Reply(body=json.dumps({"names": [HIDDEN], HIDDEN: HIDDEN}, ensure_ascii=False).encode())
    with FakeNode({"GET /status": body, "GET /nodes": body, "DELETE /remove": body}) as fake:
        fake.http = fake.port
        assert_harmless(at_terminal(fake, command), 1)


def test_a_file_gets_the_exact_text_although_the_shell_is_at_a_terminal(node):
    at_terminal(node, ".mode csv", ".once o", f"SELECT {HIDDEN_SQL} AS v")
    assert column_of("o") == [HIDDEN]


def test_markdown_keeps_its_cells(node):
    assert shell(node, ".mode markdown", "SELECT 'a|<b>`' AS v")[1].splitlines()[2] == "| a\\|&lt;b&gt;\\` |"


def test_a_printed_command_has_the_names_as_they_are():
    name = "it's $HOME"
    output = subprocess.run([program("rqlited"), "cluster", "init", name, "db1"], capture_output=True, text=True, check=True).stdout
    words = [word for line in output.splitlines() if line.startswith("  ") for word in shlex.split(line)]
    assert {name, f"{name}/admin.env"} <= set(words), output
