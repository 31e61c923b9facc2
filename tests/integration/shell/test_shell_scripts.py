"""The shell never runs half of a statement, and never reports a change that it does not keep."""
import gzip
import os
import pty
import resource
import select
import shutil
import socket
import struct
import subprocess
import time

import pytest

from harness import REPORTS, content, until
from harness.fake_node import FakeNode, Reply

ROUTES = ("-f", ".read", "pipe", "-f -")
LIMIT_S = 300
ROWS = "CREATE TABLE t(id INTEGER PRIMARY KEY, x); INSERT INTO t VALUES(1, 'a'), (2, 'b'), (3, 'c')"
FAMILY = ("CREATE TABLE p(id INTEGER PRIMARY KEY); CREATE TABLE c(p REFERENCES p ON DELETE CASCADE);"
          "INSERT INTO p VALUES(1); INSERT INTO c VALUES(1)")


class Shell:
    """The shell beside the server's program, and one node."""

    def __init__(self, cluster, flags=()):
        self.node = cluster.start("1", flags=flags)
        self.folder = cluster.root
        self.command = [os.path.join(os.path.dirname(cluster.binary), "rqlite"), "-p", str(self.node.http), "--no-history"]

    def run(self, *flags, **given):
        """(exit status, all output)"""
        given = given if "stdin" in given else {"input": b"", **given}
        done = subprocess.run([*self.command, *flags], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, cwd=self.folder, timeout=LIMIT_S,
                              check=False, **given)
        text = done.stdout.decode(errors="replace")
        assert not any(report in text for report in REPORTS), text
        return done.returncode, text

    def script(self, route, text, *flags):
        text = text if isinstance(text, bytes) else text.encode()
        with open(os.path.join(self.folder, "script"), "wb") as f:
            f.write(text)
        if route in ("pipe", "-f -"):
            return self.run(*flags, *(route.split() if route != "pipe" else ()), input=text)
        return self.run(*flags, *{"-f": ("-f", "script"), "-e": ("-e", text)}.get(route, ("-e", f"{route} script")))

    def reset(self, sql):
        """Drops all tables and views, then runs sql."""
        for kind, name in self.node.rows("SELECT type, name FROM sqlite_schema WHERE type IN ('table', 'view') AND name NOT LIKE 'sqlite_%' "
                                         "ORDER BY name", "weak"):
            self.node.execute(f'DROP {kind} IF EXISTS "{name}"')
        self.node.execute(sql)

    def column(self, sql):
        return [row[0] for row in self.node.rows(sql, "weak")]

    def ids(self):
        return self.column("SELECT id FROM t ORDER BY id")

    def enforces(self):
        """Does another client get an error for a row without its parent?"""
        return b"FOREIGN KEY constraint failed" in self.node.request("POST", "/db/execute", ["INSERT INTO c VALUES(99)"]).body

    def terminal(self, keys):
        """Sends the keys at once to a shell at a terminal, and waits until they have ended it."""
        near, far = pty.openpty()
        process = subprocess.Popen(self.command, stdin=far, stdout=far, stderr=far, env=dict(os.environ, TERM="xterm"))
        os.close(far)
        screen, end = b"", time.monotonic() + 30
        try:
            while b"bye~" not in screen:
                assert select.select([near], [], [], max(0, end - time.monotonic()))[0], f"the shell waits after {screen[-300:]!r}"
                screen += os.read(near, 1 << 16)
                if keys and b"> " in screen:
                    os.write(near, keys.encode())
                    keys = ""
        finally:
            process.kill()
            process.wait()
            os.close(near)


def check_scripts(shell, scripts, routes=ROUTES):
    """scripts: (what, text, exit status, the ids that table t has afterwards)"""
    for what, text, status, ids in scripts:
        seen = {}
        for route in routes:
            shell.reset(ROWS)
            seen[route] = (shell.script(route, text)[0], shell.ids())
        assert seen == dict.fromkeys(routes, (status, ids)), f"{what}"


@pytest.mark.quick
def test_statement_may_span_lines(cluster):
    check_scripts(Shell(cluster), [("WHERE on the next line", "DELETE FROM t\nWHERE id=1;\n", 0, [2, 3]),
                                   ("a script that fails", "DELETE FROM nosuch;\n", 1, [1, 2, 3])], (*ROUTES, "-e"))


def test_only_a_semicolon_or_the_end_of_input_ends_a_statement(cluster):
    trigger = "CREATE TRIGGER g AFTER INSERT ON t {}\n  SELECT 1;\n  DELETE FROM t;\n{}"
    check_scripts(Shell(cluster), [
        ("blank lines and comments", "DELETE FROM t\n\n-- not all;\n/* ;\n.exit\n*/\nWHERE id=1", 0, [2, 3]),
        ("lines like commands", "DELETE FROM t AS\nexit\nWHERE exit\n.id = 1 OR x = 'a;\n.quit\nquit\n';\n", 0, [2, 3]),
        ("a command after a comment", "/* a\nb */\n.bail on\nDELETE FROM t WHERE id=1; -- c\n.exit\nDELETE FROM t;\n", 0, [2, 3]),
        ("a statement that begins after another", "DELETE FROM t WHERE id=1; DELETE FROM t\nWHERE id=2;\n", 0, [3]),
        ("a byte order mark", "\ufeff" + trigger.format("BEGIN", "END;\n"), 0, [1, 2, 3]),
        ("a trigger without BEGIN", trigger.format("", "END;\n"), 1, [1, 2, 3]),
        ("a trigger without END", trigger.format("BEGIN", ""), 1, [1, 2, 3]),
        ("a string without its end", "UPDATE t SET x = 'a;\nDELETE FROM t;\n", 1, [1, 2, 3]),
        ("a comment without its end", "DELETE FROM t /* only the fir", 1, [1, 2, 3]),
        ("a NUL byte", "DELETE FROM t\0 WHERE id=1;\nDELETE FROM t;\n", 1, [1, 2, 3]),
    ], ("-f", "pipe"))


def test_failed_transaction_is_neither_kept_nor_reported(cluster):
    shell = Shell(cluster)
    shell.command.append("--bail=false")
    check_scripts(shell, [
        ("a failed statement", "BEGIN;\nDELETE FROM t WHERE id=1;\nINSERT INTO t VALUES(2, 0);\nDELETE FROM t WHERE id=3;\nCOMMIT;\n", 1, [1, 2, 3]),
        ("no COMMIT", "BEGIN; DELETE FROM t;\n", 1, [1, 2, 3]),
        ("a BEGIN without its semicolon", "BEGIN\nDELETE FROM t WHERE id=1;\nDELETE FROM t WHERE id=2;\nCOMMIT;\n", 1, [1, 2, 3]),
        ("a BEGIN after an error on its line", "SELEKT; BEGIN;\nDELETE FROM t;\nROLLBACK;\n", 1, [1, 2, 3]),
        ("a savepoint without BEGIN", "SAVEPOINT a;\nDELETE FROM t;\nROLLBACK TO a;\nDELETE FROM t WHERE id=1;\nRELEASE \"A\";\n", 0, [2, 3]),
    ], ("-f", "pipe", "-e"))
    check_scripts(shell, [
        ("a command that fails", "BEGIN;\nDELETE FROM t;\n.import nosuch t\nCOMMIT;\n", 1, [1, 2, 3]),
        ("a dump that sqlite3 could not finish", "BEGIN TRANSACTION;\nDELETE FROM t;\nROLLBACK; -- due to errors\n", 1, [1, 2, 3]),
    ], ("-f", "pipe"))
    assert shell.script("-f", "DELETE FROM t WHERE id=1;\nCOMMIT;\nDELETE FROM t;\nSELEKT;\n", "--transaction")[0] == 1, "a COMMIT inside --transaction"
    assert shell.ids() == [1, 2, 3], "a COMMIT inside --transaction"
    shell.script("-f", "BEGIN;\nDELETE FROM t WHERE id=1;\n")
    assert shell.run(input=b".read script\nDELETE FROM t;\nCOMMIT;\n")[0] == 1, "statements after a file that ends inside a transaction"
    assert shell.ids() == [1, 2, 3], "statements after a file that ends inside a transaction"
    assert shell.script("-f", "BEGIN;\nDELETE FROM t;\nSELEKT;\nCOMMIT;\n")[1].count("affected") == 0, "changes reported by a failed transaction"
    text = shell.script("-f", "DELETE FROM t;\nCREATE TABLE u(x);\nBEGIN;\nINSERT INTO u VALUES(1);\nDROP TABLE u;\nCOMMIT;\n")[1]
    assert [line.split()[0] for line in text.splitlines()] == ["3", "0", "1", "0"], "rows reported for DELETE, CREATE, INSERT, DROP"


def test_input_cut_off_by_a_read_error(cluster):
    shell = Shell(cluster)
    for flags in ((), ("-f", "-")):
        for cut in (b"DELETE FROM t", b"DELETE FROM t\n"):
            shell.reset(ROWS)
            with socket.create_server(("127.0.0.1", 0)) as server, socket.create_connection(server.getsockname()) as near:
                far = server.accept()[0]
                far.sendall(b"DELETE FROM t WHERE id=1;\n" + cut)
                far.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                far.close()  # the reader gets the bytes, and then ECONNRESET
                assert shell.run(*flags, stdin=near)[0] == 1, f"{flags} {cut}"
                assert shell.ids() == [2, 3], f"{flags} {cut}"


def test_lines_pasted_at_a_terminal(cluster):
    shell = Shell(cluster, ["-fk"])
    for what, keys in (("marked", "\x1b[200~{}\x1b[201~\r.exit\r"), ("not marked", "{}\r.exit\r")):
        shell.reset(f"{ROWS}; {FAMILY}")
        shell.terminal(keys.format("DELETE FROM t\rWHERE id=1;"))
        assert shell.ids() == [2, 3], f"rows after a paste that is {what}"
        shell.terminal(keys.format("PRAGMA foreign_keys=OFF;\rBEGIN;\rINSERT INTO c VALUES(7);\rCOMMIT;"))
        assert shell.column("SELECT p FROM c") == [1, 7], "a dump"
        assert shell.enforces(), "a dump"


def test_script_stops_at_its_first_error(cluster):
    shell = Shell(cluster)
    copy = "CREATE TABLE u AS SELECT * FROM t;\nCOMMIT;\nDELETE FROM t;\n"
    scripts = [("a statement that only SQLite accepts", "CREATE TEMP TABLE u AS SELECT * FROM t;\nDELETE FROM t;\n", 1, [1, 2, 3]),
               ("a transaction that is rolled back", "BEGIN;\nDROP TABLE u;\n" + copy, 1, [1, 2, 3]),
               ("an unknown command in a transaction", "BEGIN;\n.progress 1000\n" + copy, 1, [1, 2, 3]),
               ("an output file that cannot be opened", ".output no/such\nSELECT * FROM t;\nDELETE FROM t;\n", 1, [1, 2, 3])]
    check_scripts(shell, scripts)
    for what, text, _, ids in scripts:
        for form, keys in (("marked", "\x1b[200~{}\x1b[201~\rCOMMIT;\r.exit\r"), ("not marked", "{}.exit\r")):
            shell.reset(ROWS)
            shell.terminal(keys.format(text.replace("\n", "\r")))
            assert shell.ids() == ids, f"{what}, in a paste that is {form}: rows"
    shell.terminal("\x1b[200~BEGIN;\rDELETE FROM t;\rSELEKT;\rROLLBACK;\x1b[201~\rCOMMIT;\r.exit\r")
    assert shell.ids() == [1, 2, 3], "rows after the COMMIT of a paste that has stopped"
    shell.script("-f", "SELEKT;\n")
    assert shell.run("-e", ".read script", "-e", "DELETE FROM t")[0] == 1, "after a file of .read that fails"
    assert shell.ids() == [1, 2, 3], "after a file of .read that fails"
    assert shell.script("-f", "SELEKT;\nDELETE FROM t WHERE id=1;\n", "--bail=false")[0] == 1, "--bail=false"
    assert shell.ids() == [2, 3], "--bail=false"
    assert shell.script("pipe", ".bail off\nSELEKT;\nDELETE FROM t WHERE id=2;\n")[0] == 1, ".bail off"
    assert shell.ids() == [3], ".bail off"


def test_rows_are_not_deleted_after_a_failed_export(cluster):
    shell, path = Shell(cluster), os.path.join(cluster.root, "out")
    query, setting, returning = "SELECT * FROM t;\n", "PRAGMA foreign_keys=ON;\n", ".output out\nDELETE FROM t RETURNING *;\n"
    for text, works in ((f".output out\nBEGIN;\n{query}DELETE FROM t;\nCOMMIT;\n", True),
                        (f"BEGIN;\n{returning}COMMIT;\n", True),
                        (f".queue on\n{returning}", True),
                        (f"{setting}.once out\n{query}DELETE FROM t;\n", True),
                        (f"BEGIN;\n.output out\n{query}.output\nDELETE FROM t;\nCOMMIT;\n", False),
                        (f"BEGIN;\n.once out\n{query}DELETE FROM t;\nCOMMIT;\n", False),
                        (f".output out\nBEGIN;\n{query}.mode line\nDELETE FROM t;\nCOMMIT;\n", False),
                        (f"{setting}.output out\nBEGIN;\n{query}DELETE FROM t;\nCOMMIT;\n", False),
                        (f"{setting}BEGIN;\nPRAGMA table_info(t);\nDELETE FROM t;\nCOMMIT;\n", False),
                        (f"{setting}BEGIN;\nPRAGMA foreign_key_check;\nDELETE FROM t;\nCOMMIT;\n", False),
                        (f".output out\nBEGIN;\n{query}DELETE FROM t WHERE x != '\xff';\nCOMMIT;\n", False),
                        (setting + returning, False)):
        shell.reset(ROWS)
        with open(path, "w+", encoding="utf-8") as f:
            status = shell.script("-f", text.encode("latin-1"), "-m", "csv")[0]
            assert (status, "1,a\n2,b\n3,c\n" in f.read(), shell.ids()) == ((0, True, []) if works else (1, False, [1, 2, 3])), \
                f"{text!r}: status, exported, rows"
    shell.reset(FAMILY)
    status, text = shell.script("-f", "PRAGMA foreign_keys=OFF;\nBEGIN;\nDELETE FROM p;\nPRAGMA foreign_key_check;\nCOMMIT;\n", "-m", "csv")
    assert status == 0, "foreign_key_check before COMMIT"
    assert text.splitlines()[-1] == "c,1,p,0", "foreign_key_check before COMMIT"


def test_queued_writes_keep_their_order(cluster):
    shell = Shell(cluster, ["-write-queue-timeout", "300ms"])
    insert = ".queue on\nINSERT INTO t VALUES(4, 'd');\n"
    check_scripts(shell, [("a transaction", insert + "BEGIN;\nDELETE FROM t;\nCOMMIT;\n.queue flush\n", 0, []),
                          ("a write after a setting", insert + "PRAGMA foreign_keys=ON;\nDELETE FROM t;\n.queue flush\n", 0, []),
                          ("a write after .queue off", insert + ".queue off\nDELETE FROM t;\n.queue flush\n", 0, []),
                          ("the end of the script", insert, 0, [1, 2, 3, 4])], ("-f", "pipe"))
    for read in ("SELECT * FROM t;", ".dump /dev/stdout"):
        shell.reset(ROWS)
        assert "4,'d'" in shell.script("-f", f"{insert}{read}\n", "-m", "insert")[1].replace(", ", ","), f"{read} shows the queued row"
    shell.reset(ROWS)
    shell.terminal(f"{insert}BEGIN;\nDELETE FROM t;\nCOMMIT;\n.queue flush\n.exit\n".replace("\n", "\r"))
    assert shell.ids() == [], "rows after a transaction at a terminal"


def test_truncated_backup_does_not_replace_the_file(cluster):
    shell, path = Shell(cluster), os.path.join(cluster.root, "out")
    for command in (".backup", ".dump"):
        assert shell.run("-e", f"{command} out")[0] == 0, f"{command} of an empty database: status"
    assert shell.run("-f", "out") == (0, ""), "the dump of an empty database"
    shell.reset(ROWS)
    for command, query in ((".backup", ""), (".dump", "?fmt=sql")):
        whole = shell.node.request("GET", "/db/backup" + query).body
        for size in (len(whole), 0, 50, len(whole) // 2, len(whole) - 2):
            with FakeNode({"GET /db/backup": Reply(body=whole[:size])}) as proxy:
                status = shell.run("-p", str(proxy.port), "-e", f"{command} out")[0]
            with open(path, "rb") as f:
                assert status == int(size < len(whole)), f"{command}, {size} of {len(whole)} bytes"
                assert f.read() == whole, f"{command}, {size} of {len(whole)} bytes"


def test_foreign_keys_off_holds_for_one_script(cluster):
    shell = Shell(cluster, ["-fk"])
    rebuild = "CREATE TABLE n(id INTEGER PRIMARY KEY);\nINSERT INTO n SELECT * FROM p;\nDROP TABLE p;\nALTER TABLE n RENAME TO p;\n"
    for route in (*ROUTES, "-e"):
        for what, text in (("in a transaction", f"BEGIN TRANSACTION;\n{rebuild}COMMIT;\n"), ("without one", rebuild)):
            shell.reset(FAMILY)
            status = shell.script(route, "PRAGMA foreign_keys=OFF;\n" + text)[0]
            assert status == 0, f"{route}, a table is rebuilt {what}"
            assert shell.column("SELECT p FROM c") == [1], f"{route}, a table is rebuilt {what}"
            assert shell.enforces(), f"{route}, a table is rebuilt {what}"
    shell.reset(FAMILY)
    with subprocess.Popen(shell.command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL) as process:
        process.stdin.write(b"PRAGMA foreign_keys=OFF;\nINSERT INTO c VALUES(7);\n")
        process.stdin.flush()
        until(lambda: 7 in shell.column("SELECT p FROM c"), lambda: "the row of the script")
        assert shell.enforces(), "enforcement while the script runs"
        process.kill()
    assert shell.enforces(), "enforcement after the shell was killed"


def test_other_settings_hold_for_one_script(cluster):
    shell = Shell(cluster)
    shell.reset(f"{FAMILY}; CREATE TABLE k(x CHECK (x > 0)); CREATE TABLE r(x);"
                "CREATE TRIGGER g AFTER INSERT ON r WHEN new.x % 10 < 3 BEGIN INSERT INTO r VALUES(new.x + 1); END")
    status, text = shell.script("-f", ".bail off\nPRAGMA main.\"Foreign_Keys\"('yes');\nINSERT INTO c VALUES(7);\n.mode list\nPRAGMA foreign_keys;\n")
    assert status == 1, "foreign_keys=ON"
    assert "FOREIGN KEY constraint failed" in text, "foreign_keys=ON"
    assert text.endswith("foreign_keys\n1\n"), "foreign_keys=ON"
    assert not shell.enforces(), "foreign_keys=ON"
    status = shell.script(
        "-f", "PRAGMA foreign_keys=ON;\nPRAGMA defer_foreign_keys=ON;\nBEGIN;\nINSERT INTO c VALUES(8);\nINSERT INTO p VALUES(8);\nCOMMIT;\n")[0]
    assert status == 0, "defer_foreign_keys"
    assert shell.column("SELECT id FROM p") == [1, 8], "defer_foreign_keys"
    shell.script("-f", "BEGIN;\nPRAGMA foreign_keys=ON;\nPRAGMA defer_foreign_keys=ON;\nDELETE FROM k;\nCOMMIT;\nEXPLAIN PRAGMA foreign_keys=ON;\n")
    assert not shell.enforces(), "enforcement for others after foreign_keys=ON inside a transaction, and behind EXPLAIN"
    for n, text in enumerate(("{};\n{};\n", "BEGIN;\n{};\n{};\nCOMMIT;\n", "BEGIN;\n{};\nCOMMIT;\n{};\n")):
        shell.node.execute("DELETE FROM k; DELETE FROM r")
        shell.script("pipe", text.format("PRAGMA ignore_check_constraints=1;\nPRAGMA recursive_triggers=1",
                                         "INSERT INTO k VALUES(-1);\nINSERT INTO r VALUES(0)"))
        shell.node.request("POST", "/db/execute", ["INSERT INTO k VALUES(-2)", "INSERT INTO r VALUES(10)"])
        assert shell.column("SELECT x FROM k") == [-1], f"CHECK and triggers, script {n + 1}"
        assert shell.column("SELECT x FROM r ORDER BY x") == [0, 1, 2, 3, 10, 11], f"CHECK and triggers, script {n + 1}"


def test_strings_keep_line_ends_and_backslashes(cluster):
    shell = Shell(cluster)
    value = b"a\r\nb\\\n\n  -- c  \r\r\n"
    for route in (*ROUTES, "-e"):
        shell.reset("CREATE TABLE t(x)")
        insert = b"INSERT INTO t VALUES('" + value + b"');\r\n"
        shell.script(route, insert + b"BEGIN;\r\n" + insert + b"COMMIT;\r\n")
        assert shell.column("SELECT hex(x) FROM t") == [value.hex().upper()] * 2, route


def test_strings_keep_invalid_utf8(cluster):
    shell = Shell(cluster)
    insert = b"INSERT INTO t VALUES('\xffA');\n"
    for route in (*ROUTES, "-e"):
        shell.reset("CREATE TABLE t(x)")
        shell.script(route, insert + b"BEGIN;\n" + insert + b"COMMIT;\n")
        assert shell.column("SELECT hex(x) FROM t") == ["FF41"] * 2, route
    assert shell.script("-f", b"SELECT * FROM t WHERE x = '\xffA';")[0] == 1, "status of a query whose text JSON would change"


def dump_of(shell):
    return shell.node.request("GET", "/db/backup?fmt=sql").body


def test_dump_with_a_multiline_view_restores(cluster):
    shell = Shell(cluster, ["-fk"])
    shell.reset(f"{FAMILY}; {ROWS}; CREATE VIEW v AS SELECT id FROM t\nWHERE id > 1\n\nORDER BY id;"
                "CREATE TRIGGER g AFTER INSERT ON t BEGIN\nDELETE FROM c;\nEND")
    dump, before = dump_of(shell), content(shell.node)
    for route in (*ROUTES, ".restore"):
        shell.reset("SELECT 1")
        assert shell.script(route, dump)[0] == 0, route
        assert content(shell.node) == before, route
        assert shell.enforces(), route
        shell.reset("SELECT 1")
        assert shell.script(route, dump[:dump.rindex(b"COMMIT")])[0] == 1, f"{route}, without its COMMIT"
        assert shell.column("SELECT name FROM sqlite_schema") == [], f"{route}, without its COMMIT"


def test_dumps_of_sqlite3_and_compressed_files_restore(cluster):
    assert shutil.which("sqlite3"), "the program sqlite3 is not installed"
    dump = subprocess.run(["sqlite3", ":memory:", "CREATE TABLE t(id INTEGER PRIMARY KEY AUTOINCREMENT, x); INSERT INTO t(x) VALUES(CAST(x'ff0d0a' AS TEXT));"
                           "CREATE VIRTUAL TABLE f USING fts5(a); INSERT INTO f VALUES('one two'); ANALYZE", ".dump"],
                          capture_output=True, check=True, timeout=LIMIT_S).stdout
    shell = Shell(cluster)
    for route, text in (*((route, dump) for route in (*ROUTES, ".restore")), (".restore", gzip.compress(dump)),
                        (".boot", dump), (".boot", gzip.compress(dump))):
        shell.reset("SELECT 1")
        status, output = shell.script(route, text)
        assert status == 0, f"{route}: {output}"
        assert shell.column("SELECT hex(x) FROM t UNION ALL SELECT a FROM f('two')") == ["FF0D0A", "one two"], "content"


@pytest.mark.slow
def test_large_dump_restores_in_linear_time(cluster):
    shell = Shell(cluster)
    for route in ("-f", "pipe"):
        seconds = []
        for count in (100_000, 1_000_000):
            shell.reset("SELECT 1")
            rows = "".join(f"INSERT INTO t VALUES({i},'the text; of row number {i}');\n" for i in range(count))
            before = resource.getrusage(resource.RUSAGE_CHILDREN).ru_utime
            status, text = shell.script(route, f"PRAGMA foreign_keys=OFF;\nBEGIN TRANSACTION;\nCREATE TABLE t(id INTEGER PRIMARY KEY, x);\n{rows}COMMIT;\n")
            seconds.append(resource.getrusage(resource.RUSAGE_CHILDREN).ru_utime - before)
            assert status == 0, route
            assert len(text) < 1000, route
            assert shell.column("SELECT count(*) FROM t") == [count], route
        assert seconds[1] < 20 * seconds[0], f"CPU seconds of the shell, {seconds[0]:.2f} and {seconds[1]:.2f}: less than 20 times"


def test_import_keeps_every_value(cluster):
    """Only the last record shows that most columns are no numbers."""
    shell = Shell(cluster)
    last = ["007", "-01", "+4930", "12345678901234567891", "9007199254740993", "12e999", "1.0000000000000001", "-9223372036854775808", "2.500000000000000000"]
    text = "a,b,c,d,e,f,g,whole,real\n" + "1,1,1,1,1.5,1,1,9007199254740993,1\n" * 3 + ",".join(last) + "\n"
    with open(os.path.join(shell.folder, "in.csv"), "w") as f:
        f.write(text)
    for table, path in (("file", "in.csv"), ("pipe", "/dev/stdin")):
        assert shell.run("-e", f".import {path} {table} --create --batch 2", input=text.encode())[0] == 0
        assert shell.node.rows(f"SELECT * FROM {table} WHERE rowid = 4") == [[*last[:4], 2**53 + 1, *last[5:7], -2**63, 2.5]]
        assert shell.node.rows(f"SELECT count(*), max(whole) FROM {table}") == [[4, 9007199254740993]]
    lines = b'{"a":0.12345678901234567,"b":0.12345678901234566}\n{"a":12345678901234567891,"b":1}\n'
    assert shell.run("-e", ".import --jsonl /dev/stdin lines --create", input=lines)[0] == 0
    assert shell.node.rows("SELECT * FROM lines") == [["0.12345678901234567", 0.12345678901234566], ["12345678901234567891", 1]]
    assert shell.run("-e", ".import --jsonl /dev/stdin lines", input=lines)[0] == 0
    assert shell.node.rows("SELECT count(*) FROM lines GROUP BY a") == [[2], [2]], "into a table that exists"
