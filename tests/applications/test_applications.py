"""Applications for libSQL run unchanged: on three nodes behind a round-robin proxy, with concurrent users and one kill of the
leader (docs/reference/clients.md). With --other-server=PORT they use that server instead, whose database must be empty."""
import os
import pathlib
import shutil
import subprocess
import sys

import pytest

from harness import packages, proxy, wait_equal_bytes, wait_leader

HERE = pathlib.Path(__file__).parent
CLIENT = "@libsql/client@0.18.0"
slow = pytest.mark.slow


def run(cluster, options, commands, env, flags=()):
    nodes = [] if options.other_server else cluster.three(list(flags))
    env = {**os.environ, **env, "DATABASE_URL": f"http://127.0.0.1:{options.other_server or proxy.round_robin(cluster, nodes)}"}
    kills = 0
    for command in commands:
        program = subprocess.Popen(command, cwd=cluster.root, env=env, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        cluster.callback(program.kill)
        for line in program.stdout:
            print(line, end="")
            if line == "kill the leader\n":
                kills += 1
                if nodes:
                    wait_leader(nodes).kill()
                print("killed", file=program.stdin, flush=True)
        assert program.wait() == 0
    assert kills == 1
    if nodes:
        wait_equal_bytes(alive := [node for node in nodes if node.running()])
        assert alive[0].rows("PRAGMA integrity_check") == [["ok"]]


# name: its packages and its commands
JAVASCRIPT = {
    "payload": (["payload@3.97.0", "@payloadcms/db-sqlite@3.97.0"], ["payload.mjs 1", "payload.mjs 2", "payload.mjs 3"]),
    "drizzle_kit": (["drizzle-kit@0.31.11", "drizzle-orm@0.45.4", CLIENT], ["drizzle_kit.mjs"]),
    "astro": (["astro@6.4.8", "@astrojs/db@0.21.3"], ["astro.mjs"]),  # Astro 7 has no command `db`
    "better_auth": (["better-auth@1.7.33", "@libsql/kysely-libsql@0.4.1", CLIENT], ["better_auth.mjs"]),
    "mastra": (["@mastra/libsql@1.31.1", "@mastra/core@1.90.0"], ["mastra.mjs"]),
    "langchain": (["--legacy-peer-deps", "@langchain/community@1.1.29", "@langchain/core@1.5.7", CLIENT], ["langchain.mjs"]),
    "serverless": (["@tursodatabase/serverless@1.4.1"], ["websocket.mjs serverless"]),
    "websocket": ([CLIENT], ["websocket.mjs"]),
    "mikro_orm": (["@mikro-orm/core@7.2.16", "@mikro-orm/libsql@7.2.16"], ["mikro_orm.mjs"]),
}
# further scripts, and the application whose packages they use
VARIANTS = {"payload_push": "payload", "drizzle_kit_sqlite": "drizzle_kit"}


@pytest.mark.needs("haproxy")
@pytest.mark.parametrize("name", [pytest.param(name, marks=[] if name == "websocket" else [slow]) for name in JAVASCRIPT | VARIANTS])
def test_javascript(cluster, options, name):
    wanted, commands = JAVASCRIPT[VARIANTS.get(name, name)]
    if name in VARIANTS:
        name, commands = VARIANTS[name], [f"{name}.mjs"]
    os.symlink(packages.npm(f"application_{name}", wanted), f"{cluster.root}/node_modules")
    pathlib.Path(cluster.root, "package.json").write_text('{"type": "module"}')
    for script in HERE.glob("*.mjs"):
        shutil.copy(script, cluster.root)
    run(cluster, options, [["node", *command.split()] for command in commands], {}, ["-fk-rebuild-prefix", "__new_"] if name == "payload" else [])


@pytest.mark.needs("haproxy")
@pytest.mark.parametrize("name, wanted", [
    ("django", ["django==6.1.4", "django-libsql-backend==0.1.3"]),
    pytest.param("libsql_client", ["libsql-client==0.3.1"], marks=slow),
    pytest.param("libsql", ["libsql==0.1.11"], marks=slow)], ids=["django", "libsql_client", "libsql"])
def test_python(cluster, options, name, wanted):
    run(cluster, options, [[sys.executable, HERE / f"{name}_app.py"]], {"PYTHONPATH": packages.pip(f"application_{name}", wanted, dependencies=True)})


@slow
@pytest.mark.needs("haproxy")
def test_go_migrations(cluster, options):
    folder = packages.install("application_migrations", ["see go.mod"], lambda to: [
        "env", "CGO_ENABLED=0", "go", "build", "-C", HERE / "migrations", "-o", f"{to}/migrations", "."], reuse=False)
    run(cluster, options, [[f"{folder}/migrations"]], {})
