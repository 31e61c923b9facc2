"""Creates random databases, backs each one up in every form, restores it by every route, and compares every value, rowid and
definition.

Forms: binary, delete mode, vacuumed, SQL, SQL of some tables, each with or without gzip; automatic; archive. Routes: /db/load, /boot,
the shell (.restore, .boot, -f, a pipe), -auto-restore, and each sqlite3 program, whose own dump is loaded too. The seed decides
which form goes by which route. A failure prints its seed, which --seed repeats."""
import contextlib
import json
import os
import random
import re
import shutil
import sqlite3
import subprocess

import pytest

from harness import free_ports, until
from harness.random_sql import Generator, quoted

pytestmark = pytest.mark.timeout(900)


FORMS = {"binary": "", "delete": "fmt=delete", "vacuum": "vacuum", "sql": "fmt=sql"}


# ---- the content of a database

def content(query, rowids=True):
    """Definitions, and the rows of all tables that are stored. query returns the rows of a statement."""
    schema = query("SELECT type, name, tbl_name, sql, rootpage > 0 FROM sqlite_schema WHERE name NOT IN ('sqlite_stat3', 'sqlite_stat4')")
    found = {("header",): [query("PRAGMA user_version"), query("PRAGMA application_id")],
             ("order of triggers",): [name for kind, name, *_ in schema if kind == "trigger"]}
    for kind, name, table, sql, stored in schema:
        # SQLite stores a comment at the end of a definition, and a dump has to end that comment.
        found["definition", table, kind, name] = sql and sql.rstrip("\n").removesuffix("*/")
        if kind == "table" and stored:
            columns = [row[1] for row in query(f"PRAGMA table_xinfo({quoted(name)})")]
            values = [f"typeof({c}), iif(typeof({c}) IN ('text', 'blob'), hex({c}), {c})" for c in map(quoted, columns)]
            if rowids and "WITHOUT ROWID" not in sql.upper() and not name.startswith("sqlite_"):
                values += [rowid for rowid in ("rowid", "oid", "_rowid_") if rowid not in columns][:1]
            found["rows", name] = sorted(query(f"SELECT {', '.join(values)} FROM {quoted(name)}"), key=repr)
    return found


def file_content(path, rowids=True):
    with contextlib.closing(sqlite3.connect(f"file:{path}?immutable=1", uri=True)) as conn:
        return content(lambda sql: [list(row) for row in conn.execute(sql)], rowids)


def check_equal(found, expected, what):
    for key in sorted(set(found) | set(expected)):
        a, b = found.get(key, "nothing"), expected.get(key, "nothing")
        if repr(a) != repr(b):  # repr also distinguishes 0.0 from -0.0
            if key[0] == "rows" and "nothing" not in (a, b):
                a, b = [r for r in a if repr(r) not in map(repr, b)][:3], [r for r in b if repr(r) not in map(repr, a)][:3]
            raise AssertionError(f"{what}: {key}: {a!r:.700} instead of {b!r:.700}")


def vacuumed(expected):
    """VACUUM leaves out sqlite_sequence if no table needs it."""
    needed = any("AUTOINCREMENT" in (sql or "") for key, sql in expected.items() if key[0] == "definition")
    return {key: value for key, value in expected.items() if needed or "sqlite_sequence" not in key}


def part_of(expected, found, selected):
    """What a dump of the selected tables must restore. It may have further tables that hold the data of a virtual table."""
    virtual = [name for name in selected if (expected.get(("definition", name, "table", name)) or "").startswith("CREATE VIRTUAL")]
    tables = set(selected) | {key[1] for key in found if key[0] == "rows" and any(key[1].lower().startswith(f"{v.lower()}_") for v in virtual)}
    lower = {name.lower() for name in tables}
    part = {key: value for key, value in expected.items() if len(key) > 1 and key[1].lower() in lower}
    part["header",] = [[[0]], [[0]]]
    part["order of triggers",] = [name for name in expected["order of triggers",] if any(key[2:] == ("trigger", name) for key in part)]
    counted = any("AUTOINCREMENT" in (part.get(("definition", name, "table", name)) or "") for name in tables)
    for name in ["sqlite_stat1"] + ["sqlite_sequence"] * counted:
        if ("rows", name) in expected:
            part["definition", name, "table", name] = expected["definition", name, "table", name]
            part["rows", name] = [row for row in expected["rows", name] if bytes.fromhex(row[1]).decode().lower() in lower]
    return part


# ---- routes

class Routes:
    """Each method restores the file at self.input, and leaves the restored database at self.output."""

    def __init__(self, cluster, programs):
        self.cluster, self.programs = cluster, programs
        self.input, self.output = os.path.join(cluster.root, "input"), os.path.join(cluster.root, "output.db")
        self.rqlite = os.path.join(os.path.dirname(cluster.binary), "rqlite")
        self.target, self.ports, self.source_ports = cluster.start("target"), free_ports(2), free_ports(2)
        self.empty = self.target.request("GET", "/db/backup").body

    def post(self, path, body):
        answer = self.target.send("POST", path, body, "application/octet-stream", 600)
        assert answer.status == 200, f"{answer.status} {answer.body!r}"
        assert b'"error"' not in answer.body, f"{answer.status} {answer.body!r}"

    def save(self, node):
        with open(self.output, "wb") as f:
            f.write(node.request("GET", "/db/backup?fmt=delete", timeout_s=60).body)

    def run(self, command):
        with open(self.input, "rb") as f:
            done = subprocess.run(command, stdin=f, capture_output=True, timeout=600, check=False)
        assert done.returncode == 0, f"{command}: exit status {done.returncode}: {done.stderr!r:.600}"
        return done.stdout

    def restore(self, route, data, adds):
        """adds: the route executes SQL text on the existing database."""
        with open(self.input, "wb") as f:
            f.write(data)
        if adds:
            self.post("/db/load", self.empty)
        if route in ("/db/load", "/boot"):
            self.post(route, data)
        elif route in (".restore", ".boot", "-f", "pipe"):
            options = {"-f": ["-f", self.input], "pipe": []}.get(route, ["-e", f"{route} {self.input}"])
            self.run([self.rqlite, "-p", str(self.target.http), *options])
        elif route == "-auto-restore":
            return self.auto_restore(self.config("restore", self.cluster.root, "input"))
        else:
            with contextlib.suppress(FileNotFoundError):
                os.remove(self.output)
            self.run([route, "-bail", self.output])
            return open(self.output, "ab").close()  # it creates no file for an empty dump
        return self.save(self.target)

    def config(self, name, folder, file, **keys):
        path = os.path.join(self.cluster.root, f"{name}.json")
        with open(path, "w", encoding="ascii") as f:
            json.dump({"version": 1, "type": "file", "sub": {"dir": folder, "name": file}, **keys}, f)
        return path

    @contextlib.contextmanager
    def new_node(self, name, flags, ports):
        node = self.cluster.node(name, ports, flags).start()
        node.wait_ready(600)
        yield node
        node.kill()
        assert "Sanitizer" not in node.log(), node.tail()
        shutil.rmtree(node.folder)
        os.remove(node.log_path)
        self.cluster.nodes.remove(node)

    def auto_restore(self, config, *flags):
        with self.new_node("restored", ["-auto-restore", config, *flags], self.ports) as node:
            self.save(node)


# ---- one database

def check_virtual_tables(source, target, expected):
    for key, sql in expected.items():
        if key[0] == "definition" and (sql or "").startswith("CREATE VIRTUAL") and "dbstat" not in sql:  # dbstat shows pages
            query = [f"SELECT count(*) FROM {quoted(key[1])}", f"SELECT count(*) FROM {quoted(key[1])}('one')"]
            results = [node.request("POST", "/db/query", query).json()["results"] for node in (source, target)]
            assert results[0] == results[1], f"{query}: {results[1]} instead of {results[0]}"


def backup(source, parameters):
    answer = source.request("GET", f"/db/backup?{parameters}", timeout_s=600)
    assert answer.status == 200, f"/db/backup?{parameters}: {answer.status} {answer.body!r}"
    return answer.body


def check_backups(routes, source, choices):
    routes.save(source)
    expected = file_content(routes.output)
    assert len(expected) > 200 or content(source.rows).keys() == expected.keys(), "the backup lacks an object of the node"
    forms = list(FORMS) + ["sql"]
    choices.shuffle(forms)
    plan = list(zip(["/db/load", "/boot", ".restore", ".boot", "-auto-restore"], forms))
    for route, form in plan + [(route, "sql") for route in ["-f", "pipe", *routes.programs]]:
        parameters = FORMS[form] + ("&compress" if (route, form) in plan and choices.random() < 0.5 else "")
        what = f"{parameters or form} by {route}"
        try:
            routes.restore(route, backup(source, parameters), adds=form == "sql" and route in ("/db/load", ".restore", "-f", "pipe"))
        except AssertionError as failure:
            raise AssertionError(f"{what}: {failure}") from None
        check_equal(file_content(routes.output), vacuumed(expected) if form == "vacuum" else expected, what)
        if route in ("/db/load", "-f"):
            check_virtual_tables(source, routes.target, expected)
    names = [key[1] for key in expected if key[0] == "definition" and key[2] in ("table", "view") and not key[1].startswith("sqlite_")]
    selected = choices.sample(names, min(len(names), choices.randrange(1, 4)))
    if selected:
        route = choices.choice(["/db/load", ".restore", "-f", "pipe", *routes.programs])
        names = "".join(f"%{byte:02x}" for byte in ",".join(selected).encode().swapcase())
        routes.restore(route, backup(source, f"fmt=sql&tables={names}"), adds=True)
        found = file_content(routes.output)
        check_equal(found, part_of(expected, found, selected), f"tables={selected} by {route}")
    return expected


def check_dumps(routes, path, choices):
    """A dump of the sqlite3 program gives the same database here as in that program. It has no rowids, and cuts text at a NUL.
    Returns the number of dumps that could be compared."""
    compared = 0
    for sqlite in routes.programs:
        dump = subprocess.run([sqlite, "-readonly", path, ".dump"], capture_output=True, check=True).stdout
        dump = re.sub(rb"(?<=\d)e([-+])3(\d\d)\b", rb"e\g<1>2\g<2>", dump)  # old versions misread reals at the ends of the range
        route = choices.choice(["/db/load", "/boot", "-f"])
        try:
            assert sqlite3.complete_statement(dump.decode("latin-1")), "a comment hides the rest of the dump"
            routes.restore(sqlite, re.sub(rb"([(,]-?)Inf(?=[,)])", rb"\g<1>9e999", dump), adds=False)
        except AssertionError:
            continue  # the program does not restore its own dump
        expected = rounded(file_content(routes.output))
        try:
            routes.restore(route, dump, adds=True)
        except AssertionError as failure:
            raise AssertionError(f"dump of {sqlite} by {route}: {failure}") from None
        found = rounded(file_content(routes.output))
        check_equal(found, expected, f"dump of {sqlite} by {route}")
        compared += 1
    return compared


def rounded(found):
    """Versions of SQLite differ in the last digit when they read a real."""
    def rounded_row(row):
        return [f"{v:.12g}" if isinstance(v, float) else v for v in row]

    return {key: sorted(map(rounded_row, value), key=repr) if key[0] == "rows" else value for key, value in found.items()}


def check_database(routes, seed, path):
    """Returns the number of dumps of the sqlite3 program that could be compared."""
    choices, store = random.Random(seed), os.path.join(routes.cluster.root, "store")
    shutil.rmtree(store, ignore_errors=True)
    vacuum = choices.random() < 0.5
    config = routes.config("backup", store, "db", interval="20ms", vacuum=vacuum, no_compress=choices.random() < 0.5,
                           archive=True, archive_interval="20ms", archive_retention="1h", archive_snapshot_interval="1h")
    flags = ["-auto-backup", config] + ["-on-disk"] * choices.randrange(2) + ["-fk"] * choices.randrange(2)
    with routes.new_node("source", flags, routes.source_ports) as source:
        if path:
            with open(path, "rb") as f:
                assert source.send("POST", "/db/load", f.read(), "application/octet-stream", 600).status == 200, source.tail()
        generator = Generator(seed, comparable=False)
        for _ in range(0 if path else choices.choice([0, 1, 3, 6, 10, 15])):
            source.request("POST", "/db/execute", [generator.statement(reads=0) for _ in range(10)], 60)
        # The backups are complete when they contain the last change. Only a write that changes a page causes an upload.
        version = source.rows("PRAGMA user_version")[0][0]
        source.execute(f"PRAGMA user_version={version ^ 1}")
        index = source.request("POST", "/db/execute?raft_index", [f"PRAGMA user_version={version}"], 60).json()["raft_index"]
        until(lambda: uploaded(source) >= index, source.tail, 60)
        expected = check_backups(routes, source, choices)
        original = os.path.join(routes.cluster.root, "original.db")
        routes.save(source)
        os.replace(routes.output, original)
    if path:
        check_equal(expected, file_content(path), "the loaded file")
    for what, flags in (("automatic", []), ("archive", ["-restore-index", str(index)])):
        routes.auto_restore(config, *flags)
        check_equal(file_content(routes.output), expected, what)
    return check_dumps(routes, path or original, choices)


def uploaded(source):
    status = source.status().get("auto_backups", {})
    return min(int(status.get("last_index") or 0), status.get("archive", {}).get("last_index", 0))


def test_random_databases(cluster, options):
    routes = Routes(cluster, options.sqlite3 or ["sqlite3"])
    compared_dumps = 0
    for seed in range(options.seed, options.seed + (options.rounds or 8)):
        print(f"--seed={seed}", flush=True)
        compared_dumps += check_database(routes, seed, None)
    print(f"{compared_dumps} dumps of sqlite3 were compared")
    if not options.rounds:  # a single round may have none
        assert compared_dumps > 0, "sqlite3 restored none of its own dumps"


@pytest.mark.slow
def test_real_database(cluster, options):
    check_database(Routes(cluster, options.sqlite3 or ["sqlite3"]), options.seed, options.database)
