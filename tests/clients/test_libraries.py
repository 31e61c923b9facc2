"""Tests client libraries for rqlite and libSQL against a cluster of rqlited.

The package manager installs an exact version of the library. A program in this directory uses the library as an application
would. It receives the addresses of the nodes, can request a kill of the leader, and prints the number of its library calls.
With --slow, libsql_python also lets a transaction pause for 12 s."""
import contextlib
import importlib
import json
import os
import subprocess
import sys
import time

import pytest

import dropping_proxy
from common import leader_first
from harness import packages, proxy, wait_leader

HERE = os.path.dirname(os.path.abspath(__file__))

CLIENT_LIMIT_S = 120
CREDENTIALS = [{"username": "bob", "password": "s e/c:ret", "perms": ["all"]}, {"username": "*", "perms": ["ready"]}]
# These libraries cannot name a database. gorqlite reads /status.
AS_TENANT = ("python", "go")
TENANT = {"username": "tenant", "password": "s e/c:ret", "perms": ["status"], "default_database": "own", "databases": {"own": ["all"]}}

SQLALCHEMY = ["sqlalchemy-rqlite==2.0", "pyrqlite==2.2.3", "typing-extensions==4.16.0"]
# rqlite-js needs @babel/runtime but does not declare it in its package.json.
PACKAGES = {
    "python": ["pyrqlite==2.2.3"],
    "sqlalchemy20": ["sqlalchemy==2.0.59", *SQLALCHEMY],
    "sqlalchemy21": ["sqlalchemy==2.1.11", *SQLALCHEMY],
    "javascript": ["rqlite-js@2.5.7", "axios@1.23.0", "qs@6.17.2", "@babel/runtime@7.28.4"],
    "libsql_js": ["@libsql/client@0.18.0"],
    "libsql_python": ["libsql==0.1.11"],
    "libsql_orm": ["@libsql/client@0.18.0", "drizzle-orm@0.45.4", "kysely@0.29.10", "@libsql/kysely-libsql@0.4.1",
                   "@prisma/adapter-libsql@7.10.1", "@prisma/client@7.10.1", "prisma@7.10.1"],
    "libsql_go": ["libsql-client-go 9d5d30a29a60"],  # in libsql_go/go.mod
    "go": ["gorqlite 7224ce2bd419"],  # in go/go.mod
}
PROGRAMS = {"python": "python.py", "sqlalchemy20": "sqlalchemy_orm.py", "sqlalchemy21": "sqlalchemy_orm.py",
            "javascript": "javascript.mjs", "libsql_js": "libsql.mjs", "libsql_python": "libsql_package.py",
            "libsql_orm": "libsql_orm.mjs", "sign_ups": "sign_ups.mjs"}
INSTALLED_AS = {"sign_ups": "libsql_orm"}
IN_NODE_JS = ("javascript", "libsql_js", "libsql_orm", "sign_ups")
IN_GO = ("go", "libsql_go")


def command(library):
    """Installs the library. Returns the command that starts its program, and the environment for it."""
    name = INSTALLED_AS.get(library, library)
    if library in IN_GO:  # go has a cache of its own
        folder = packages.install(name, PACKAGES[name], lambda to: ["go", "build", "-C", f"{HERE}/{name}", "-o", f"{to}/client", "."], reuse=False)
        return [os.path.join(folder, "client")], {}
    path = os.path.join(HERE, PROGRAMS[library])
    if library in IN_NODE_JS:
        return ["node", path], {"RQ_MODULES": packages.npm(name, PACKAGES[name])}
    return [sys.executable, path], {"PYTHONPATH": packages.pip(name, PACKAGES[name])}


def addresses(three, guarded):
    leader = wait_leader(three)
    followers = [n for n in three if n is not leader]
    return leader, {"leader": leader.http, "followers": [n.http for n in followers], "guarded": guarded.http,
                    "proxies": {"leader": dropping_proxy.start(leader.http), "follower": dropping_proxy.start(followers[0].http)},
                    "user": CREDENTIALS[0]["username"], "password": CREDENTIALS[0]["password"]}


def supervise_client(client, leader):
    """Prints the output of the client and kills the leader at its request. Returns whether the client reported its calls."""
    counted = False
    for line in client.stdout:
        if line == "kill the leader\n":
            leader.kill()
            client.stdin.write("killed\n")
            client.stdin.flush()
            continue
        counted = counted or " calls of " in line
        print(line, end="", flush=True)
    return counted


def run_with_other_server(start, environment, port, slow):
    """Another server takes the place of each node."""
    info = {"leader": port, "followers": [port, port], "guarded": port, "user": "none", "password": "none", "slow": slow,
            "proxies": {role: dropping_proxy.start(port) for role in ("leader", "follower")}}
    subprocess.run(start, env={**environment, "RQ_TOLD": json.dumps(info)}, timeout=3 * CLIENT_LIMIT_S, check=True)


@pytest.mark.parametrize("library", [
    "python", "sqlalchemy20", "sqlalchemy21", "javascript", "libsql_js", "libsql_python",
    *(pytest.param(name, marks=pytest.mark.slow) for name in ("libsql_orm", "sign_ups", "go", "libsql_go"))])
def test_library(cluster, options, library):
    start, environment = command(library)
    environment = dict(os.environ, **environment, RQLITED_PATH=cluster.binary)
    if options.other_server:
        run_with_other_server(start, environment, options.other_server, options.slow)
        return
    three, guarded = cluster.three(), cluster.start("guarded", flags=cluster.credentials("credentials.json", *CREDENTIALS, TENANT))
    leader, info = addresses(three, guarded)
    info["slow"] = options.slow
    admin = "{username}:{password}".format(**CREDENTIALS[0])
    if library in AS_TENANT:
        assert guarded.request("PUT", "/databases/own", user=admin).status == 201
        info["user"] = TENANT["username"]
    if library == "sign_ups":
        info["balancer"] = proxy.round_robin(cluster, three)
    client = subprocess.Popen(start, env={**environment, "RQ_TOLD": json.dumps(info)}, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    cluster.callback(client.kill)
    counted = supervise_client(client, leader)
    assert client.wait(CLIENT_LIMIT_S) == 0
    assert counted, "the client did not say how many calls it made"
    if library in AS_TENANT:
        for name, tables in (("own", [["secret"]]), ("default", [])):
            assert guarded.request("POST", f"/databases/{name}/db/query", ["SELECT name FROM sqlite_schema"], user=admin).rows() == tables
    for node in [n for n in (*three, guarded) if n is not leader]:
        node.terminate()
        assert node.process.returncode == 0, node.tail()


@pytest.mark.parametrize(("library", "program"), [("libsql_js", "tenants.mjs"), ("libsql_python", "tenants.py")])
def test_a_database_for_each_tenant(cluster, library, program):
    (interpreter, _), environment = command(library)
    three = cluster.three()
    leader = wait_leader(three)
    follower = next(n for n in three if n is not leader)
    for name in "abcd":
        assert leader.request("POST", f"/v1/namespaces/{name}/create", {}).status == 200
    subprocess.run([interpreter, os.path.join(HERE, program), str(follower.http)], env={**os.environ, **environment}, timeout=CLIENT_LIMIT_S, check=True)
    for name in "abcd":
        assert leader.request("POST", f"/databases/{name}/db/query", ["SELECT v FROM t"]).rows() == [[name], [name.upper()]]
    assert leader.rows("SELECT name FROM sqlite_schema") == []


@pytest.mark.slow
@pytest.mark.parametrize("mode", ["default", "concurrent"])
def test_a_shop_survives_rolling_restarts(cluster, mode):
    _, environment = command("libsql_orm")
    nodes = cluster.three(["-on-disk", *(["-tx-concurrent"] if mode == "concurrent" else [])])
    url = f"http://127.0.0.1:{proxy.with_health_checks(cluster, nodes, '300ms')}"
    shop = subprocess.Popen(["node", f"{HERE}/shop.mjs", url, mode], env={**os.environ, **environment},
                            stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    cluster.callback(shop.kill)
    assert shop.stdout.readline() == "open\n"
    leaders, seconds = 0, []
    for node in nodes * 10:
        time.sleep(1)  # until the balancer uses the previous node again
        leaders += wait_leader(nodes) is node
        seconds.append(node.terminate())
        assert node.process.returncode == 0
        node.start().wait_ready()
    result = json.loads(shop.communicate(timeout=CLIENT_LIMIT_S)[0])
    print(f"{mode}: {result}; {leaders} of {len(seconds)} stops were of the leader; the longest took {max(seconds):.1f} s")
    assert result["failures"] == []
    assert min(result["Drizzle"], result["Prisma"]) >= len(seconds)
    for total in ("count(*) FROM Purchase", "sum(100000 - stock) FROM Product", "count(*) FROM Payment JOIN Purchase ON purchase = id AND shipped = 1"):
        assert nodes[0].rows("SELECT " + total, "strong") == [[result["Drizzle"] + result["Prisma"]]]


def test_pyrqlite_raises_if_the_leader_is_lost(cluster, monkeypatch):
    monkeypatch.syspath_prepend(packages.pip("python", PACKAGES["python"]))
    dbapi = importlib.import_module("pyrqlite.dbapi2")
    leader, *followers = leader_first(cluster)
    connection = cluster.enter_context(contextlib.closing(dbapi.connect(port=leader.http)))
    connection.execute("CREATE TABLE t(v)")
    for node in followers:
        node.kill()
    # On a slow machine the leader can step down before the request arrives.
    with pytest.raises(dbapi.Error, match="outcome unknown: leadership lost|not leader|503"):
        connection.execute("INSERT INTO t VALUES(1)")
