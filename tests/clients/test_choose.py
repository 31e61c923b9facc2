"""Runs each line of the table of drivers in docs/use/choose.md, with the command that the page gives for its way, and the lines of the
console's view Connect.

The function for a language installs the driver, puts the line into a program that runs SQL, and returns its command."""
import json
import os
import pathlib
import re
import shlex
import shutil
import subprocess
import sys

import pytest

from harness import ROOT, librqlite, packages, program
from harness.documents import examples_of

PAGE = pathlib.Path(ROOT, "docs/use/choose.md").read_text(encoding="utf-8")
ROWS = [row.strip("| `").replace("| `", "| ").split(" | ") for row in PAGE.split("| Way | Line |\n")[1].split("\n\n")[0].splitlines()[1:]]
SQL = '"INSERT INTO t SELECT n + 1 FROM t"'


def recommended(driver, language):
    """The program of such a line first rolls back the same statement."""
    return driver == next(row[1] for row in ROWS if row[0] == language)


def python(driver, line):
    if driver != "sqlite3":
        version = {"pyrqlite": "2.2.3", "libsql": "0.1.11", "apsw": "3.55.0.0"}[driver]
        os.environ["PYTHONPATH"] = packages.pip(f"driver_{driver}", [f"{driver}=={version}"])
    module = "pyrqlite.dbapi2" if driver == "pyrqlite" else driver
    undone = f"db.execute({SQL}); db.rollback();" if recommended(driver, "Python") else ""
    return sys.executable, "-c", f"import {module}; {line}; {undone} db.execute({SQL}); {'' if driver == 'apsw' else 'db.commit()'}"


def php(_driver, line):
    return "php", "-r", f"{line} $db->beginTransaction(); $db->exec({SQL}); $db->rollBack(); $db->exec({SQL});"


def ruby(_driver, line):
    return "ruby", "-rsqlite3", "-e", f"{line}; db.transaction; db.execute({SQL}); db.rollback; db.execute({SQL})"


def node_js(driver, line):
    os.environ["NODE_PATH"] = packages.npm("drivers", ["rqlite-js@2.5.7", "@babel/runtime@7.28.4", "@libsql/client@0.18.0", "better-sqlite3@13.3.0"])
    name, method = {"rqlite-js": ("{ DataApiClient }", "execute"), "@libsql/client": ("{ createClient }", "execute"),
                    "better-sqlite3": ("Database", "exec"), "node:sqlite": ("{ DatabaseSync }", "exec")}[driver]
    undone = f"const tx = await db.transaction(); await tx.execute({SQL}); await tx.rollback();" if recommended(driver, "Node.js") else ""
    return ("node", "-e", f"const {name} = require('{driver}'); {line}; (async () => {{ {undone} await db.{method}({SQL}) }})()")


def go(driver, line):
    module = {"stdlib": "clients/go", "libsql": "clients/libsql_go"}.get(driver.split("/")[-1], "applications/increment")  # for the versions
    for file in pathlib.Path(ROOT, "tests", module).glob("go.*"):
        shutil.copy(file, ".")
    if "mattn" in driver:
        subprocess.run(["go", "get", f"{driver}@v1.14.58"], check=True)
    undone = f"tx, _ := db.Begin(); if _, err = tx.Exec({SQL}); err == nil {{ err = tx.Rollback() }};" if recommended(driver, "Go") else ""
    pathlib.Path("main.go").write_text(f"""package main; import ("database/sql"; _ "{driver}")
        func main() {{ {line}; {undone} if err == nil {{ _, err = db.Exec({SQL}) }}; if err != nil {{ panic(err) }} }}""")
    subprocess.run(["env", f"CGO_ENABLED={'mattn' in driver:d}", "CGO_CFLAGS=-O0", "go", "build", "-o", "main", "main.go"], check=True)
    return ["./main"]


def rust(_driver, line):
    pathlib.Path("Cargo.toml").write_text("""package = {name = "main", version = "0.0.0", edition = "2024"}
        bin = [{name = "main", path = "main.rs"}]
        dependencies.rusqlite = {version = "=0.44.0", features = ["bundled"]}""")
    pathlib.Path("main.rs").write_text(f"""fn main() -> rusqlite::Result<()> {{
        {line} let tx = db.unchecked_transaction()?; tx.execute_batch({SQL})?; tx.rollback()?; db.execute_batch({SQL}) }}""")
    subprocess.run(["cargo", "build", "--quiet", "--target-dir", program("packages/rusqlite")], check=True)
    return [program("packages/rusqlite/debug/main")]


def java(_driver, line):
    wanted = "org.xerial:sqlite-jdbc:3.55.0.0"
    folder = packages.install("sqlite_jdbc", [wanted], lambda to: ["mvn", "-q", "dependency:copy", f"-Dartifact={wanted}", f"-DoutputDirectory={to}"])
    pathlib.Path("Main.java").write_text(f"""import java.sql.*;
        class Main {{ public static void main(String[] a) throws Exception {{ {line} db.setAutoCommit(false);
            db.createStatement().execute({SQL}); db.rollback(); db.createStatement().execute({SQL}); db.setAutoCommit(true); }} }}""")
    return "java", "-cp", f"{folder}/*", "Main.java"


LANGUAGES = {"Python": (python,), "PHP": (php, "php"), "Ruby": (ruby, "ruby"), "Node.js": (node_js, "npm"), "Go": (go, "go"), "Rust": (rust, "cargo"),
             "Java": (java, "mvn", "javac")}  # with the programs that they need


@pytest.mark.slow
@pytest.mark.parametrize("language, driver, way, line", [
    pytest.param(*row, id="-".join(row[:3]), marks=[pytest.mark.needs(*LANGUAGES[row[0]][1:]), *[pytest.mark.fuse] * (row[2] == "mount")]) for row in ROWS])
def test_driver(cluster, monkeypatch, language, driver, way, line):
    def here(text):
        return re.sub("4001|/data", lambda found: str(node.http) if found[0] == "4001" else f"{cluster.root}/data", text)

    node = cluster.start()
    node.execute("CREATE TABLE t(n); INSERT INTO t VALUES(1)")
    monkeypatch.chdir(cluster.root)
    os.mkdir("data")
    command = LANGUAGES[language][0](driver, here(line))
    for _, *words, _ in map(str.split, examples_of("A line for each driver")[0].splitlines()):
        if words[0] == way:
            command = program("rqlite"), *map(here, words), *command
    subprocess.run(command, env={**os.environ, "LD_LIBRARY_PATH": os.path.dirname(librqlite.library())}, timeout=120, check=True)
    assert node.rows("SELECT n FROM t", "linearizable") == [[1], [2]]


def connection(**given):
    """What the console shows."""
    script = f"import {{ connection }} from '{ROOT}/src/api/console/web/drivers.mjs'; console.log(JSON.stringify(connection({json.dumps(given)})))"
    return json.loads(subprocess.run(["node", "--input-type=module", "-e", script], capture_output=True, check=True).stdout)


@pytest.mark.needs("node")
def test_the_console_has_the_lines_of_the_page():
    shown = connection(origins=["http://localhost:4001"], database=None, user="")
    assert [list(each.values()) for each in shown["drivers"]] == [row for row in ROWS if row[2] != "extension"]
    assert [shown["commands"][way] for way in ("run", "mount")] == examples_of("A line for each driver")[0].splitlines()


@pytest.mark.slow
@pytest.mark.fuse
@pytest.mark.needs("node", "npm", "go", "curl")
@pytest.mark.parametrize("database", [None, "shop"])
def test_lines_of_the_console_with_a_user(cluster, monkeypatch, database):
    """On a mount or with `rqlite run`, only the command differs from the page, so one language stands for all."""
    node, prefix = cluster.start(flags=cluster.credentials("users.json", {"username": "ann", "password": "secret", "perms": ["all"]},
                                                           {"username": "*", "perms": ["ready"]})), ""
    if database:
        prefix = f"/databases/{database}"
        node.request("PUT", prefix, user="ann:secret")
    monkeypatch.chdir(cluster.root)
    os.mkdir("data")
    shown = json.loads(json.dumps(connection(origins=[f"http://localhost:{node.http}"], database=database, user="ann"))
                       .replace("PASSWORD", "secret").replace("-u ann", "-u ann:secret")
                       .replace("/data/", f"{cluster.root}/data/").replace(" /data ", f" {cluster.root}/data "))

    def run(command):
        env = {**os.environ, "PATH": f"{os.path.dirname(program('rqlite'))}:{os.environ['PATH']}"}
        return subprocess.run(command, shell=True, env=env, stdout=subprocess.PIPE, text=True, timeout=120, check=True).stdout

    assert '"values":[[1]]' in run(shown["commands"]["curl"])
    run(shown["commands"]["shell"] + " -e 'CREATE TABLE t(n)'")
    for each in shown["drivers"]:
        if each["way"] in ("HTTP", "libSQL") or each["language"] == "Python":
            node.request("POST", f"{prefix}/db/execute", ["DELETE FROM t", "INSERT INTO t VALUES(1)"], user="ann:secret")
            command = shlex.join(LANGUAGES[each["language"]][0](each["driver"], each["line"]))
            run(shown["commands"].get(each["way"], "PROGRAM").replace("PROGRAM", command))
            assert node.request("POST", f"{prefix}/db/query", ["SELECT n FROM t"], user="ann:secret").rows() == [[1], [2]], each
