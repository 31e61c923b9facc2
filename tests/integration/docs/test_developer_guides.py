"""Follows the guides for developers in docs/use, and compares the output that they show."""
import os
import pathlib
import re
import subprocess
import sys

import pytest

from harness import ROOT, librqlite, packages, program
from harness.documents import Terminal
from harness.node import sanitized
from harness.postgres import Server

pytestmark = [pytest.mark.needs("curl", "jq", "sqlite3", "openssl"), pytest.mark.xdist_group("port_4001")]

# The guides have no network here, so these packages replace their commands `npm install` and `pip install`.
PYTHON = os.path.realpath(sys.executable)  # as a user has it: outside of the virtual environment of the tests, and with its own SQLite
NPM = {"libsql": ["@libsql/client@0.18.0"],
       "drizzle": ["drizzle-orm@0.45.4", "drizzle-kit@0.31.11", "@libsql/client@0.18.0"],
       "prisma": ["prisma@7.10.1", "@prisma/client@7.10.1", "@prisma/adapter-libsql@7.10.1"]}
PIP = {"sqlalchemy": ["sqlalchemy==2.1.11", "alembic==1.21.0"], "django": ["django==6.1.4"],
       "Temporal": ["temporalio==1.39.0"], "DBOS": ["dbos==3.9.0"], "MLflow": ["mlflow==3.19.0"],
       "LangGraph": ["langgraph==1.3.7", "langgraph-checkpoint-sqlite==3.2.1"],
       "analysis": ["duckdb==2.0.0", "pandas==3.1.2", "toolbox-server==1.15.0", "mcp==2.4.1"]}
# A further migration adds the column `late`, and the leader is killed before its switch. Each has the commands that
# write it, that run the application, and that migrate.
ONLINE = "rqlite -D bank online run {} -- bash -c '{} && kill_leader'"
HAS_BEGUN = "until [ -s demo.log ]; do sleep 0.05; done"
MIGRATIONS = {
    "django": ("sed -i '/owner =/a\\    late = models.TextField(null=True)' bank/models.py; on_cluster python manage.py makemigrations; "
               "sed -i /late/d bank/models.py",
               "on_cluster python manage.py shell -v 0 < demo.py", ONLINE.format("--file db.sqlite3", "python manage.py migrate")),
    "sqlalchemy": ("sed -i '/owner:/a\\    late: Mapped[str | None]' models.py; on_cluster alembic revision --autogenerate -m late; sed -i /late:/d models.py",
                   "on_cluster python demo.py", ONLINE.format("--file bank.db", "alembic upgrade head")),
    "drizzle": ("sed -i '/owner:/a\\  late: text(),' schema.mjs; npx drizzle-kit generate --name late; sed -i /late:/d schema.mjs", "node demo.mjs",
                "DATABASE_TOKEN=$RQLITE_USER " + ONLINE.format("--url-variable DATABASE_URL", "npx drizzle-kit migrate")),
    "prisma": ("sed -i '/owner /a\\  late String?' prisma/schema.prisma; npx prisma migrate dev --name late", "node demo.mjs",
               "kill_leader; rqlite -e '.apply prisma/migrations bank --online'")}


@pytest.fixture
def setup_commands(guide):
    """Installs what the guide needs. Returns the commands that make it available."""
    if guide in NPM:
        # With install scripts, because one of them fetches Prisma's engine for migrations.
        folder = packages.install(f"guide_{guide}", NPM[guide], lambda to: ["npm", "install", "--no-audit", "--prefix", to, *NPM[guide]])
        return f"mkdir project && cd project && ln -s {folder}/node_modules && npm init -y"
    if guide in PIP:
        folder = packages.pip(f"guide_{guide.lower()}", PIP[guide], dependencies=True, python=PYTHON)
        programs = f":{packages.conda('temporal', ['temporalio-cli=1.7.0'])}" if guide == "Temporal" else ""
        return f"mkdir project && cd project && export PYTHONPATH={folder} PATH=$PATH:{folder}/bin{programs}"
    if guide == "single":
        return f"export PATH=$PATH:{packages.conda('gitea', ['gitea=1.25.5'])} GITEA_I_AM_BEING_UNSAFE_RUNNING_AS_ROOT=true"
    if guide == "go":
        module = f"{ROOT}/tests/clients/libsql_go"
        folder = packages.install("guide_go", [pathlib.Path(module, "go.mod").read_text(encoding="ascii")],
                                  lambda to: ["sh", "-c", f"mkdir {to} && GOMODCACHE={to}/modules GOFLAGS=-modcacherw go -C {module} mod download"])
        return f"mkdir bank-go && cp {module}/go.* bank-go && export GOMODCACHE={folder}/modules GOCACHE={folder}/cache GOFLAGS=-buildvcs=false"
    if guide == "java":
        libraries = re.search(r"for library in (.*);", pathlib.Path(ROOT, "docs/use/java.md").read_text(encoding="utf-8"))[1].split()
        script = 'for library; do mvn -q dependency:copy -Dartifact=$library -DoutputDirectory="$0" || exit; done'
        return f"mkdir bank-java && ln -s {packages.install('guide_java', libraries, lambda to: ['sh', '-c', script, to, *libraries])} bank-java/lib"
    return f"export LD_LIBRARY_PATH={os.path.dirname(librqlite.library())}"


@pytest.fixture
def terminal(own_network, tmp_path):
    with Terminal(tmp_path) as created:
        for name, target in {"python": PYTHON, "python3": PYTHON, "rqbench": program("rqbench")}.items():
            (tmp_path / "bin" / name).symlink_to(target)
        yield created
    for killed_mount in tmp_path.glob("*/host[12]"):  # a guide that has failed leaves them behind
        subprocess.run(["fusermount3", "-uzq", killed_mount / "db"], check=False)


def typed(terminal, commands):
    status, output = terminal.type(commands)
    assert status == 0, output
    return output


def start_node(terminal):
    terminal.type("rqlited data > node.log 2>&1 &")
    terminal.wait_for("curl -s localhost:4001/readyz", lambda seen: "[+]leader ok" in seen)


def prepare_cluster(terminal):
    terminal.follow("docs/use/security.md", "Create the keys and the flags", "Start the nodes", "Connect")
    terminal.follow("docs/use/app-cluster.md")


@pytest.mark.parametrize("guide", [
    "api", "sql", "transactions", "shell", "import", "purge", "programs",
    pytest.param("mount", marks=pytest.mark.fuse),
    pytest.param("rqbench", marks=pytest.mark.slow),
    pytest.param("libsql", marks=[pytest.mark.slow, pytest.mark.needs("npm")])])
def test_guide_with_one_node(guide, setup_commands, terminal):
    start_node(terminal)
    assert terminal.type(setup_commands)[0] == 0
    terminal.follow(f"docs/use/{guide}.md")


def test_from_postgresql(terminal):
    start_node(terminal)
    with Server() as source:
        typed(terminal, f"SOURCE={source.start_primary().url()} PATH=$PATH:{source.programs}")
        terminal.follow("docs/use/from-postgresql.md")


def test_row_changes(terminal):
    terminal.follow("docs/use/changes.md")


@pytest.mark.slow
@pytest.mark.needs("cc", "pkg-config")
def test_an_embedded_node(terminal):
    build = os.path.dirname(program("rqlited"))
    if sanitized(program("librqlite-node.so")):
        pytest.skip("the guide compiles its program without sanitizers")
    terminal.run(f"cmake --install {build} --component libraries --prefix usr; cp {ROOT}/docs/use/examples/library/counter.c .")
    terminal.type("export PKG_CONFIG_PATH=$PWD/usr/lib/pkgconfig LD_LIBRARY_PATH=$PWD/usr/lib")
    terminal.follow("docs/use/library.md")


def test_a_database_for_each_tenant(terminal):
    start_node(terminal)
    terminal.type('set -o pipefail; curl() { command curl --fail-with-body "$@"; }')
    assert '"error"' not in terminal.follow("docs/use/databases.md")
    terminal.follow("docs/use/migrations.md")
    assert "lamp|NULL" in terminal.run("rqlite -m list -D shop-bob -e 'SELECT item, price FROM orders'")


@pytest.mark.slow
@pytest.mark.needs("haproxy", "npm", "git")
@pytest.mark.parametrize("guide", ["drizzle", "prisma", "sqlalchemy", "django", pytest.param("single", marks=pytest.mark.fuse),
                                   pytest.param("go", marks=pytest.mark.needs("go")),
                                   pytest.param("java", marks=[pytest.mark.fuse, pytest.mark.needs("mvn", "java")])])
def test_application_survives_a_failure(guide, setup_commands, terminal):
    prepare_cluster(terminal)
    terminal.follow("docs/use/balancer.md")
    assert terminal.type(setup_commands)[0] == 0
    terminal.follow(f"docs/use/{guide}.md")
    if guide in MIGRATIONS:
        prepare, application, migrate = MIGRATIONS[guide]
        typed(terminal, f"{prepare}; export -f kill_leader")
        assert "The database is migrated" in typed(terminal, f"{application} > demo.log 2>&1 & pid=$!; {HAS_BEGUN}; {migrate}")
        typed(terminal, "wait $pid || { cat demo.log; false; }")
        table = {"django": "bank_transfer", "prisma": "Transfer"}.get(guide, "transfers")
        counts = f"SELECT count(*), (SELECT count(*) FROM sqlite_schema WHERE sql LIKE '%late%') FROM {table}"
        assert "300|1" in typed(terminal, f'rqlite -D bank -m list -e "{counts}"')


@pytest.mark.slow
@pytest.mark.parametrize("guide", ["sqlalchemy"])
def test_alembic_keeps_collations_when_it_drops_a_column(guide, setup_commands, terminal):
    prepare_cluster(terminal)
    typed(terminal, setup_commands)
    terminal.follow(f"docs/use/{guide}.md", "Create the project", "Create the tables")
    typed(terminal, "rqlite -D bank -e 'ALTER TABLE accounts ADD owner VARCHAR COLLATE NOCASE; ALTER TABLE accounts ADD obsolete INTEGER'")
    terminal.follow(f"docs/use/{guide}.md", "Change the schema")
    schema = typed(terminal, "rqlite -D bank -m list -e '.schema accounts'")
    assert "COLLATE NOCASE" in schema
    assert "obsolete" not in schema


@pytest.mark.slow
@pytest.mark.fuse
@pytest.mark.needs("fusermount3")
@pytest.mark.parametrize("guide", ["Temporal", "DBOS", "LangGraph", "MLflow"])
def test_work_continues_on_another_host(guide, setup_commands, terminal):
    prepare_cluster(terminal)
    typed(terminal, setup_commands)
    terminal.follow("docs/use/workflows.md", "Prepare two hosts", guide)


@pytest.fixture
def duckdb_extension():
    """DuckDB cannot download its extension here, so a package supplies the file. DuckDB verifies its signature."""
    return packages.pip("duckdb_extension", ["duckdb-extension-sqlite-scanner==2.0.0"]) + "/duckdb_extension_sqlite_scanner/extensions/v2.0.0"


@pytest.mark.slow
@pytest.mark.fuse
@pytest.mark.parametrize("guide", ["analysis"])
def test_a_read_only_user_gets_data_out(guide, setup_commands, duckdb_extension, terminal):
    prepare_cluster(terminal)
    typed(terminal, setup_commands)
    # The MCP client does not pass PYTHONPATH to its server.
    typed(terminal, 'site=$(python -m site --user-site) && mkdir -p "$site" && echo "$PYTHONPATH" > "$site/guide.pth"')
    typed(terminal, f"""python -c 'import duckdb; duckdb.install_extension("{duckdb_extension}/sqlite_scanner.duckdb_extension")'""")
    terminal.follow(f"docs/use/{guide}.md")
