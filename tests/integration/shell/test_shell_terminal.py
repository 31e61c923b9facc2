"""The shell at a terminal: keys, history, completion, colours, Ctrl-C. The node is a fake one (fake_node.py).

S… are the facts of docs/reference/shell.md."""
import contextlib
import json
import os
import signal
import sqlite3
import subprocess
import time
import types

import pytest

from harness import program
from harness.fake_node import FakeNode, Reply, rows
from harness.terminal import Terminal

SHELL = program("rqlite")
ONE = rows(["one"], [1])
NAMES = rows(["name", "name"], ["pets", "id"], ["pets", "name"], ["people", "age"])
LEFT, UP, DOWN, HOME = "\x1b[D", "\x1b[A", "\x1b[B", "\x1b[H"


class Session(Terminal):
    """A shell at its first prompt, which is `> ` here."""

    def __init__(self, node, home, env=None, flags=(), **options):
        super().__init__([SHELL, "-p", str(node.port), *flags], {"HOME": home, **(env or {})}, folder=home, **options)
        self.prompt = f"127.0.0.1:{node.port}> "
        self.shows(self.prompt)

    def keys(self, keys, line):
        """Type, and wait until the last line of the screen is the prompt and this."""
        return self.type(keys).shows("\n" + self.prompt + line)

    def leave(self):
        self.type("\x15\x04")
        status = self.end()
        assert self.screen.text().endswith(self.prompt + "bye~\n") or self.screen.text().endswith(self.prompt + "bye~"), self.screen.text()[-200:]
        return status


@pytest.fixture
def home(tmp_path):
    return str(tmp_path)


def history_of(home):
    with open(os.path.join(home, ".rqlite_history"), encoding="utf-8") as f:
        return f.read().splitlines()


@pytest.mark.quick
def test_keys(home):
    with FakeNode({"POST /db/request": ONE}) as node:
        s = Session(node, home)
        s.keys("SELECT 12", "SELECT 12").keys(LEFT + "\x7f3", "SELECT 32")  # S1.9.1
        s.keys("\x01-- \x05 x", "-- SELECT 32 x").keys("\x17", "-- SELECT 32").keys(HOME + "\x0b", "").keys("\x19", "-- SELECT 32")  # S1.9.2
        s.keys("\x15日本語" + "\x02\x02x\x7f", "日本語")  # S1.9.4
        assert s.screen.column == len(s.prompt) + 2
        s.type("\x03").shows("^C\n" + s.prompt)  # S4.23
        assert s.leave() == 0  # S4.24
        assert node.asked() == []


def test_history(home):
    with FakeNode({"POST /db/request": ONE}) as node:
        s = Session(node, home)
        for line in ("SELECT 1", "SELECT 1", "  ", "DELETE FROM t WHERE a;", " SELECT 'secret'", ".connect x://me:secret@host",
                     ".migrate x://me:secret@host", "SELECT 2", ".mode"):
            s.type(line + "\n").until(lambda t: t.screen.text().rstrip().endswith("\n" + s.prompt.rstrip()))
            time.sleep(0.05)
        s.keys("SEL" + UP, "SELECT 2").keys(UP, "SELECT 1").keys(DOWN, "SELECT 2").keys(DOWN, "SEL")  # S4.25
        s.type("\x15\x12DEL").shows("bck:DEL")  # S1.9.3
        s.type("\x07")
        s.leave()
        assert history_of(home) == ["SELECT 1", "DELETE FROM t WHERE a;", "SELECT 2", ".mode"]  # S4.26 S1.10.1 S1.10.2
        assert os.stat(os.path.join(home, ".rqlite_history")).st_mode & 0o777 == 0o600
        s = Session(node, home, {"RQLITE_HISTFILESIZE": "2"})
        s.keys(UP + UP, "SELECT 2").leave()
        assert history_of(home) == ["SELECT 2", ".mode"]  # S1.10.3
        subprocess.run([SHELL, "-p", str(node.port)], input=b"SELECT 3\n", env={**os.environ, "HOME": home}, stdout=subprocess.DEVNULL, check=True)
        assert history_of(home) == ["SELECT 2", ".mode"]  # S1.10.4
        Session(node, home, {"RQLITE_HISTFILESIZE": "0"}).leave()
        assert os.path.exists(os.path.join(home, ".rqlite_history")) is False  # S4.27


def test_completion(home):
    with FakeNode({"POST /db/request": ONE, "GET /db/query": NAMES}) as node:
        s = Session(node, home)
        s.keys(".tab\t", ".tables").keys("\x15.mo\tma\t", ".mode markdown")  # S4.28
        open(os.path.join(home, "some.sql"), "w", encoding="ascii").close()
        s.keys("\x15.read so\t", ".read some.sql").keys("\x15sel\t", "select").keys("\x15SELECT * FROM pet\t", "SELECT * FROM pets")
        s.keys("\x15select 1 from peo\t", "select 1 from people").keys("\x15SELECT * FROM p\t", "SELECT * FROM pe").keys("t\t", "SELECT * FROM pets")
        s.keys(" WHERE na\t", "SELECT * FROM pets  WHERE na").keys("m\t", "SELECT * FROM pets  WHERE name")
        s.type("\x15SELECT * FROM pe\t").until(lambda t: "pets    people" in t.screen.text())
        s.leave()


def test_colors(home):
    with FakeNode({"POST /db/request": Reply(500, b"x")}) as node:
        s = Session(node, home).keys("SELECT 'a', 1 -- x", "SELECT 'a', 1 -- x")
        colors = s.screen.colors[s.screen.row][len(s.prompt):]
        assert [colors[i] for i in (0, 7, 12, 14)] == ["1;34", "32", "36", "90"]
        s.type("\n").shows("500 Internal Server Error: x\n" + s.prompt)
        assert b"\x1b[31mERR!\x1b[0m" in s.raw, s.raw  # S1.8.2
        s.leave()
        for env, flags in (({"NO_COLOR": "1"}, []), ({}, ["--no-color"])):
            s = Session(node, home, env, flags).keys("SELECT 1", "SELECT 1").type("\n").shows("Error: x\n" + s.prompt)
            assert b"\x1b[3" not in s.raw, s.raw
            assert b"\x1b[1;3" not in s.raw, s.raw
            s.leave()


def test_interrupt(home):
    with FakeNode({"POST /db/request": Reply(hang=True)}) as node:
        s = Session(node, home).type("SELECT 1\n")
        node.wait_asked("request")
        s.type("\x03").shows("^C\nERR! interrupted\n" + s.prompt)  # S1.8.5
        node.replies["POST /db/request"] = ONE
        s.type("SELECT 1\n").until(lambda t: "| one |" in t.screen.text())
        assert s.leave() == 0
        node.replies["POST /db/request"] = Reply(hang=True)
        del node.requests[:]
        piped = subprocess.Popen([SHELL, "-p", str(node.port)], stdin=subprocess.PIPE, stdout=subprocess.DEVNULL)
        piped.stdin.write(b"SELECT 1;\nSELECT 2;\n")
        piped.stdin.flush()
        node.wait_asked("request")
        piped.send_signal(signal.SIGINT)
        # S1.8.4 S1.8.3
        assert piped.wait(10) == 130
        assert len(node.asked()) == 1
        piped.stdin.close()


def test_paste(home):
    """S1.9.5; tabs do not complete."""
    def paste(text):
        return "\x1b[200~" + text.replace("\n", "\r") + "\x1b[201~"
    with FakeNode({"POST /db/request": ONE}) as node:
        s = Session(node, home).type(paste("SELECT a,\n\tb\nFROM t;\nSELECT 2;")).until(lambda t: "SELECT 2;" in t.screen.text())
        assert node.asked() == []
        s.type("\n").until(lambda t: len(node.asked()) == 2)
        s.type(paste("SELECT 3;\nSELECT 4\n+ 1") + "\n").until(lambda t: len(node.asked()) == 4)
        assert [json.loads(r.body)[0] for r in node.asked()] == ["SELECT a,\n\tb\nFROM t;", "SELECT 2;", "SELECT 3;", "SELECT 4\n+ 1"]
        s.leave()
        assert history_of(home) == ["SELECT a, \tb FROM t; SELECT 2;", "SELECT 3; SELECT 4 + 1"]


def test_long_results(home):
    """What is taller than the terminal goes to a pager."""
    with FakeNode({"POST /db/request": rows(["n"], *[[i] for i in range(10000)])}) as node:
        s = Session(node, home, {"PAGER": "wc -l"})
        s.type("SELECT 1\n").until(lambda t: "10005" in t.screen.text())
        s.type(".pager off\nSELECT 1\n").until(lambda t: "| 9999 |" in t.screen.text())
        s.leave()
        s = Session(node, home, {"PAGER": "nosuchpager"}).type("SELECT 1\n").until(lambda t: "| 9999 |" in t.screen.text())
        s.leave()


def test_watch(home):
    with FakeNode({"POST /db/request": ONE}) as node:
        s = Session(node, home).type(".watch 0.01 SELECT 1\n")
        while len(node.asked("request")) < 4:
            s.read(0.05)
        s.type("\x03").shows("\n" + s.prompt)
        s.type(".show\n").until(lambda t: "  timer: off" in t.screen.text())
        assert s.leave() == 0


def test_pipes(home):
    """Only standard input or only standard output is a terminal."""
    with FakeNode({"POST /db/request": ONE}) as node:
        for term, prompts in (("xterm", 0), ("dumb", 2)):  # S4.15
            t = Terminal(["/bin/sh", "-c", f"echo 'SELECT 1;' | {SHELL} -p {node.port}"], {"TERM": term, "HOME": home})
            t.end()
            assert t.screen.text().count("127.0.0.1") == prompts + 1
            assert t.screen.text().count(f":{node.port}> ") == prompts
        path = os.path.join(home, "out")
        t = Terminal(["/bin/sh", "-c", f"{SHELL} -p {node.port} >{path}"], {"HOME": home}).type("SELECT 1\n\x04")
        t.end()
        with open(path, encoding="utf-8") as f:
            assert f.read().count(f"127.0.0.1:{node.port}> ") == 2  # S1.8.1


def test_programs(home):
    """Text of a server starts no program: not through completion, a paste or a pipe."""
    names = rows(["name", "name"], ["pets", "id"], [".shell touch bad", "id"], ["p\n.shell touch bad", "id"])
    with FakeNode({"GET /db/query": names}) as node:
        s = Session(node, home).keys("\t", "pets")
        s.type("\x15.shell expr 40 + 2\n").shows("42\n" + s.prompt)
        s.type(".history r 40\n").shows("1  .shell expr 40 + 2\n    2  .history r 40\n" + s.prompt)
        s.type("\x1b[200~.print\n.shell touch bad\x1b[201~\n").shows("or use -e\n" + s.prompt)
        s.leave()
        subprocess.run([SHELL, "-p", str(node.port)], input=b".shell touch bad\n", cwd=home, stdout=subprocess.DEVNULL, check=False)
        assert os.path.exists(os.path.join(home, "bad")) is False


def test_confirm(home):
    with FakeNode({"POST /db/request": ONE}) as node:
        s = Session(node, home)
        s.type(".prompt '%l%t%% '\n").shows("\nlinearizable%")
        for line in ("SELECT 1; drop TABLE t", "UPDATE t SET a = (SELECT 1 WHERE 1);", "WITH c AS (SELECT 1) DELETE FROM t;", ".remove 2",
                     ".restore file"):
            s.type(line + "\n").shows("[y/n]").type("n\n").shows("nothing was sent\nlinearizable%")
        s.type("DROP TABLE t;\n").shows("[y/n]").type("BEGIN;\n\nDELETE FROM u WHERE a;\nn\n").shows("nothing was sent\nlinearizable%")  # a slow paste
        s.type("DELETE FROM t WHERE a;\n").shows("+\nlinearizable%")
        s.type("DELETE FROM t;\n").shows("[y/n]").type("y\n").shows("+\nlinearizable%")
        s.type(".confirm off\n").shows("off\nlinearizable%").type("DROP TABLE t\n").shows("+\nlinearizable%")
        s.type(".prompt\n").shows(s.prompt).leave()
        assert [json.loads(r.body)[0] for r in node.asked("request")] == ["DELETE FROM t WHERE a;", "DELETE FROM t;", "DROP TABLE t"]


def test_a_condition_on_the_next_line_belongs_to_its_statement(home):
    statements = [("DELETE FROM t", "WHERE id = 1;"), ("DELETE FROM t WHERE a IN (1)", "AND b;"), ("UPDATE t SET a = 1", "WHERE b;"),
                  ("REPLACE INTO t SELECT * FROM u", "WHERE b;"), ("ALTER TABLE t ADD z CHECK(CASE WHEN a THEN 1 \\", "END);")]
    with FakeNode({"POST /db/request": ONE}) as node:
        s = Session(node, home)
        for first, second in statements:
            s.type(first + "\n").shows("...>").type(second + "\n").shows("+\n" + s.prompt)
        s.type("INSERT INTO t SELECT * FROM u\n").shows("...>")
        for line in ("ROLLBACK;", ".quit"):
            s.type(line + "\n").until(lambda t, line=line: f"{line}\nERR! the statement above has not run" in t.screen.text())
        s.type("\x03").shows(s.prompt).leave()
        assert [json.loads(r.body)[0] for r in node.asked()] == ["\n".join(each).replace("\\", "") for each in statements]
        assert s.screen.text().count("only after a semicolon") == 1


def test_stepwise_waits_for_its_semicolon_and_asks_like_sql(cluster, home):
    node = cluster.start()
    node.execute("CREATE TABLE t(a); INSERT INTO t VALUES(1), (2), (3)")
    s = Session(types.SimpleNamespace(port=node.http), home)
    s.type(".stepwise DELETE FROM t\n").shows("...>").type("WHERE a = 1;\n").shows("1 row affected\n" + s.prompt)
    s.type(".stepwise DELETE FROM t;\n").shows("[y/n]").type("n\n").shows("nothing was sent\n" + s.prompt).leave()
    assert node.rows("SELECT a FROM t") == [[2], [3]]


def test_first_session_with_a_node(cluster, home):
    """It begins with the examples of rqlite's first guides, which have no semicolons and no questions."""
    node = cluster.start()
    with open(os.path.join(home, ".rqliterc"), "w", encoding="ascii") as f:
        f.write(".use default\n")
    s = Session(types.SimpleNamespace(port=node.http), home, columns=60)

    def enter(line, *shown):
        s.type(line + "\n").shows("\n".join([*shown, s.prompt]))

    assert s.screen.text().startswith("Welcome to the shell of rqlited.")
    assert ".rqliterc cannot choose" in s.screen.text()
    with contextlib.closing(sqlite3.connect(os.path.join(home, "mydb.sqlite"))) as db:
        db.execute("CREATE TABLE owner (id INTEGER PRIMARY KEY)")
    enter(".restore mydb.sqlite", "Database restored successfully.")
    enter("CREATE TABLE foo (id INTEGER PRIMARY KEY, name UNIQUE, o REFERENCES owner ON DELETE CASCADE)", "sec)")
    enter('INSERT INTO foo(name) VALUES("fiona"), ("ann")', "sec)")
    enter("SELECT id, name FROM foo ORDER BY id", "+----+-------+", "| 1  | fiona |", "| 2  | ann   |", "+----+-------+")
    enter("SELECT nme FROM foo", "Error: no such column: nme", "  SELECT nme FROM foo", "         ^")
    enter(".schema foo", "+")
    assert max(len(line) for line in s.screen.text().splitlines()[-6:]) <= 60
    enter(".mode list")
    enter(".describe FOO", "type|definition", "foreign key|(o) REFERENCES owner ON DELETE CASCADE", "unique|(name)")
    enter(".describe bar", "ERR! there is no table or view 'bar': .describe lists them")
    s.type("BEGIN\n").shows("*>").type("DELETE FROM foo;\n").shows("sec)\n" + s.prompt.replace(">", "*>"))
    s.type("ROLLBACK; DELETE FROM foo;\n").shows("[y/n]").type("n\n").shows("*>")
    enter("ROLLBACK")
    enter("\\dt", "ERR! this shell has no \\dt: use .tables")
    s.type(".dump foo\n").until(lambda t: "foo is a table" in t.screen.text())
    assert not os.path.exists(os.path.join(home, "foo"))
    s.leave()


def test_password(home):
    with FakeNode() as node:
        t = Terminal([SHELL, "-p", str(node.port), "-u", "me"], {"HOME": home}).shows("Password of me:")
        t.type("s3cret\n").shows(f"127.0.0.1:{node.port}>")
        assert b"s3cret" not in t.raw, "the password is shown"
        assert node.requests[0].headers["Authorization"] == "Basic bWU6czNjcmV0"
        t.type("\x04").end()
