"""Unchanged SQLite programs on three nodes, with librqlite (docs/reference/programs.md). Each test kills the leader while the program
works, and a program within a transaction."""
import json
import os
import pathlib
import re
import subprocess
import sys
import urllib.request

import pytest

from harness import applications, eventually, free_ports, librqlite, packages, wait_equal_bytes, wait_leader

HERE = pathlib.Path(__file__).parent
DJANGO = "django==6.1.4"
slow = pytest.mark.slow


class Programs:
    def __init__(self, cluster):
        self.cluster, self.nodes, self.env = cluster, cluster.three(), dict(os.environ)
        self.options = []

    def map(self, file, database):
        assert self.nodes[0].request("PUT", f"/databases/{database}").status == 201
        self.options += ["--db", f"{file}={librqlite.urls(self.nodes, database)}"]

    def rows_of(self, database, sql):
        path = f"/databases/{database}/db/query?level=linearizable"
        assert self.nodes[1].request("POST", path, ["PRAGMA integrity_check"]).rows() == [["ok"]]
        return self.nodes[2].request("POST", path, [sql]).rows()

    def install(self, name, wanted):
        self.env["PYTHONPATH"] = packages.pip(f"application_{name}", wanted, dependencies=True)

    def start(self, *words, first=0, preloaded=True):
        """It uses the node `first` until that fails."""
        urls = librqlite.urls(self.nodes[first:] + self.nodes[:first])
        command = librqlite.run_command("db.sqlite3", urls, *self.options, "--", *words) if preloaded else words
        process = self.cluster.enter_context(subprocess.Popen(command, cwd=self.cluster.root, env=self.env, stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                                              text=True, bufsize=1))
        self.cluster.callback(process.kill)
        return process

    def run(self, *words, given=None):
        output = (process := self.start(*words)).communicate(given)[0]
        assert process.returncode == 0, words
        return output

    def leader_kill(self):
        (leader := wait_leader(self.nodes)).kill()
        leader.start().wait_ready()

    def kill_at(self, process, line):
        assert process.stdout.readline().strip() == line
        process.kill()
        process.wait()

    def rows(self, sql):
        wait_equal_bytes(self.nodes)
        assert self.nodes[1].rows("PRAGMA integrity_check") == [["ok"]]
        return self.nodes[2].rows(sql, "linearizable")


@pytest.fixture(name="programs")
def programs_start(cluster):
    return Programs(cluster)


@pytest.mark.needs("sqlite3")
@pytest.mark.parametrize("preloaded", [True, False], ids=["preloaded", "extension"])
def test_sqlite3(programs, preloaded):
    def shell(sql):
        uri = f"file:app?vfs=rqlite&url={librqlite.urls(programs.nodes)}"
        process = programs.start("sqlite3", "-bail", "db.sqlite3" if preloaded else ":memory:", preloaded=preloaded)
        print("" if preloaded else f".load {librqlite.library()}\n.open {uri}", ".timeout 30000", sql, ".shell echo ready", sep="\n", file=process.stdin)
        return process

    programs.kill_at(shell("CREATE TABLE t(n); BEGIN; INSERT INTO t VALUES(100);"), "ready")
    process = shell("INSERT INTO t VALUES(1); BEGIN; INSERT INTO t VALUES(2);")
    assert process.stdout.readline() == "ready\n"
    programs.leader_kill()
    assert process.communicate("COMMIT;\n.backup copy.db\nATTACH 'copy.db' AS copy; INSERT INTO t SELECT n + 2 FROM copy.t; SELECT sum(n) FROM t;")[0] == "10\n"
    assert programs.rows("SELECT sum(n) FROM t") == [[10]]


@pytest.mark.parametrize("total, kills", [(800, 1), pytest.param(10000, 5, marks=slow)])
def test_python_counts_exactly(programs, total, kills):
    programs.nodes[0].execute("CREATE TABLE counter(n); INSERT INTO counter VALUES(0)")
    script = "import sqlite3; db = sqlite3.connect('db.sqlite3'); db.execute('UPDATE counter SET n = -1'); print('ready', flush=True); input()"
    programs.kill_at(programs.start(sys.executable, "-c", script), "ready")
    workers = [programs.start(sys.executable, HERE / "counter.py", processes, total * processes // 8, first=i) for i, processes in enumerate((3, 3, 2))]
    for kill in range(kills):
        eventually(lambda: programs.nodes[1].rows("SELECT n FROM counter")[0][0] > total * (kill + 0.3) / (kills + 1), "progress", 120)  # noqa: B023
        assert any(worker.poll() is None for worker in workers)
        programs.leader_kill()
    assert [worker.wait() for worker in workers] == [0, 0, 0]
    assert programs.rows("SELECT n FROM counter") == [[total]]


def test_django(programs):
    programs.install("django_stock", [DJANGO])
    programs.env["DJANGO_SUPERUSER_PASSWORD"] = "password"
    manage = sys.executable, HERE / "django_site.py"
    programs.run(*manage, "migrate")
    programs.run(*manage, "createsuperuser", "--no-input", "--username=root", "--email=root@example.com")
    script = "from django.db import transaction; transaction.atomic().__enter__(); User.objects.all().delete(); print('ready', flush=True); input()"
    programs.kill_at(programs.start(*manage, "shell", "-v0", "-c", f"from django.contrib.auth.models import User; {script}"), "ready")
    workers = [programs.start(*manage, "work", name, 40, first=i) for i, name in enumerate("ab")]
    assert all(worker.stdout.readline() for worker in workers)
    programs.leader_kill()
    assert [worker.wait() for worker in workers] == [0, 0]
    assert programs.rows("SELECT count(*), (SELECT count(*) FROM django_admin_log) FROM auth_group") == [[80, 80]]


def test_django_with_two_databases(programs):
    programs.install("django_stock", [DJANGO])
    programs.map("other.sqlite3", "other")
    script = """from django.contrib.auth.models import Group
from django.core.management import call_command
from django.db.transaction import atomic
for name in ("default", "other"):
    call_command("migrate", database=name, verbosity=0)
with atomic(), atomic("other"):
    for name in ("default", "other"):
        Group.objects.using(name).create(name=name)
    print("ready", flush=True)
    input()"""
    command = sys.executable, HERE / "django_site.py", "shell", "-v0", "-c", script
    programs.kill_at(programs.start(*command), "ready")
    process = programs.start(*command)
    assert process.stdout.readline() == "ready\n"
    programs.leader_kill()
    process.communicate("\n")
    assert process.returncode == 0
    assert all(programs.rows_of(name, "SELECT name FROM auth_group") == [[name]] for name in ("default", "other"))


@slow
@pytest.mark.needs("php", "apt-get")
def test_mediawiki(programs):
    """No program is killed."""
    (php, wiki), root, port = applications.mediawiki(), pathlib.Path(programs.cluster.root), free_ports(1)[0]
    files = {"wiki": "page", "wikicache": "objectcache", "wiki_l10n_cache": "l10n_cache", "wiki_jobqueue": "job"}
    for name in files:
        programs.map(f"{name}.sqlite", name)
    programs.run(*php, wiki / "maintenance/install.php", "--dbtype=sqlite", f"--dbpath={root}", "--dbname=wiki", f"--confpath={root}", "--scriptpath=",
                 f"--server=http://127.0.0.1:{port}", "--pass=a long password", "Wiki", "root")
    programs.env["MW_CONFIG_FILE"] = str(root / "LocalSettings.php")
    with open(root / "LocalSettings.php", "a", encoding="utf-8") as settings:
        print("$wgJobRunRate = 0; $wgCacheDirectory = false; $wgLocalisationCacheConf['store'] = 'db';", file=settings)
    programs.start(*php, "-S", f"127.0.0.1:{port}", "-t", wiki)
    for text in ("first [[text]]", "second [[text]]"):
        programs.run(*php, wiki / "maintenance/edit.php", "Pets", given=text)
        programs.leader_kill()
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/index.php?title=Pets") as response:
            assert f"<p>{text.split()[0]} <a" in response.read().decode()
    for name, table in files.items():
        assert programs.rows_of(name, f"SELECT count(*) > 0 FROM {table}") == [[1]], name
    programs.run(*php, wiki / "maintenance/runJobs.php")
    assert programs.rows_of("wiki_jobqueue", "SELECT * FROM job") == []
    assert all(b"placeholder" in file.read_bytes() for file in root.glob("*.sqlite"))


@slow
def test_alembic(programs):
    programs.install("alembic", ["alembic==1.21.0", "sqlalchemy==2.0.59"])
    root, alembic = pathlib.Path(programs.cluster.root), (sys.executable, "-m", "alembic")
    programs.run(*alembic, "init", "migrations")
    settings = root / "alembic.ini"
    settings.write_text(re.sub(r"(?m)^sqlalchemy.url = .*", "sqlalchemy.url = sqlite:///db.sqlite3?timeout=30", settings.read_text()))
    steps = ["op.create_table('t', sa.Column('id', sa.Integer, primary_key=True), sa.Column('n', sa.Integer))",
             "op.execute('INSERT INTO t(n) VALUES(7)')\n    print('ready', flush=True)\n    input()",
             "with op.batch_alter_table('t') as t:\n        t.alter_column('n', type_=sa.Text, nullable=False)"]
    for i, step in enumerate(steps):
        (root / f"migrations/versions/{i}.py").write_text(
            f"from alembic import op\nimport sqlalchemy as sa\nrevision, down_revision = 'r{i}', {f'r{i - 1}' if i else None!r}\ndef upgrade():\n    {step}\n")
    programs.kill_at(programs.start(*alembic, "upgrade", "head"), "ready")
    process = programs.start(*alembic, "upgrade", "head")
    assert process.stdout.readline() == "ready\n"
    programs.leader_kill()
    process.communicate("\n")
    assert process.returncode == 0
    assert programs.rows("SELECT n, version_num FROM t, alembic_version") == [["7", "r2"]]


@slow
def test_sqlite_utils_and_datasette(programs):
    programs.install("datasette", ["datasette==0.65.8", "sqlite-utils==4.4"])
    utils, port = (sys.executable, "-m", "sqlite_utils"), free_ports(1)[0]
    programs.run(*utils, "insert", "db.sqlite3", "pets", "-", "--pk=id", given=json.dumps([{"id": i, "name": f"pet {i}"} for i in range(500)]))
    for words in ("enable-wal db.sqlite3", "enable-fts db.sqlite3 pets name --create-triggers", "add-column db.sqlite3 pets age integer", "vacuum db.sqlite3"):
        programs.run(*utils, *words.split())
    convert = "import time\nif value == 'pet 9':\n print('ready', flush=True); time.sleep(60)\nreturn 'lost'"
    programs.kill_at(programs.start(*utils, "convert", "db.sqlite3", "pets", "name", convert, "--silent"), "ready")
    programs.start(sys.executable, "-m", "datasette", "db.sqlite3", "-p", port)

    def found(word):
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/db/pets.json?_search={word}&_shape=array") as response:
            return [row["id"] for row in json.load(response)]

    eventually(lambda: found("7") == [7], "Datasette")
    programs.leader_kill()
    programs.run(*utils, "db.sqlite3", "UPDATE pets SET name = 'rex' WHERE id = 3")
    assert found("rex") == [3]
    assert programs.rows("SELECT count(*) FROM pets WHERE name LIKE 'pet%'") == [[499]]


@pytest.mark.needs("php")
def test_php(programs):
    script = """$db = new PDO('sqlite:db.sqlite3'); $db->exec('PRAGMA journal_mode=WAL; CREATE TABLE IF NOT EXISTS t(n)');
        $db->beginTransaction(); $db->prepare('INSERT INTO t VALUES(?)')->execute([$argv[1]]); echo "ready\\n"; fgets(STDIN); $db->commit();"""
    programs.kill_at(programs.start("php", "-r", script, "lost"), "ready")
    process = programs.start("php", "-r", script, "kept")
    assert process.stdout.readline() == "ready\n"
    programs.leader_kill()
    process.communicate("\n")
    assert process.returncode == 0
    assert programs.rows("SELECT n FROM t") == [["kept"]]
