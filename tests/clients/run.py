#!/usr/bin/env python3
"""Tests client libraries for rqlite and libSQL against a cluster of rqlited.

    tests/clients/run.py build/dev/rqlited --library NAME [--slow] [--cache FOLDER]

The package manager installs an exact version of the library, once per cache directory. A program in this directory uses the
library as an application would. It receives the addresses of the nodes, can request a kill of the leader, and prints the number
of its library calls.

If the registry is unreachable, the test and its calls are reported as skipped (exit status 77). In continuous integration
(CI=true) it fails after a second attempt.
"""
import argparse
import contextlib
import json
import os
import shutil
import socket
import subprocess
import sys

import dropping_proxy

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(HERE, "..", "integration"))
import nodes  # noqa: E402  (from tests/integration)

SKIPPED = 77
INSTALL_LIMIT_S = 120
CLIENT_LIMIT_S = 120
CREDENTIALS = [{"username": "bob", "password": "s e/c:ret", "perms": ["all"]}, {"username": "*", "perms": ["ready"]}]

SQLALCHEMY = ["sqlalchemy-rqlite==2.0", "pyrqlite==2.2.3", "typing-extensions==4.16.0"]
# rqlite-js needs @babel/runtime but does not declare it in its package.json.
PACKAGES = {
    "python": ["pyrqlite==2.2.3"],
    "sqlalchemy20": ["sqlalchemy==2.0.59", *SQLALCHEMY],
    "sqlalchemy21": ["sqlalchemy==2.1.10", *SQLALCHEMY],
    "javascript": ["rqlite-js@2.5.7", "axios@1.21.1", "qs@6.17.1", "@babel/runtime@7.28.4"],
    "libsql_js": ["@libsql/client@0.18.0"],
    "libsql_python": ["libsql==0.1.11"],
    "libsql_orm": ["@libsql/client@0.18.0", "drizzle-orm@0.45.4", "kysely@0.28.21", "@libsql/kysely-libsql@0.4.1",
                   "@prisma/adapter-libsql@7.10.0", "@prisma/client@7.10.0", "prisma@7.10.0"],
    "libsql_go": ["libsql-client-go 9d5d30a29a60"],  # in libsql_go/go.mod
    "go": ["gorqlite 7224ce2bd419"],  # in go/go.mod
}
PROGRAMS = {"python": "python.py", "sqlalchemy20": "sqlalchemy_orm.py", "sqlalchemy21": "sqlalchemy_orm.py",
            "javascript": "javascript.mjs", "libsql_js": "libsql.mjs", "libsql_python": "libsql_package.py",
            "libsql_orm": "libsql_orm.mjs", "sign_ups": "sign_ups.mjs"}
INSTALLED_AS = {"sign_ups": "libsql_orm"}
IN_NODE_JS = ("javascript", "libsql_js", "libsql_orm", "sign_ups")
IN_GO = ("go", "libsql_go")


def install_command(library, folder):
    packages = PACKAGES[library]
    if library in IN_GO:
        return ["go", "build", "-C", os.path.join(HERE, library), "-o", os.path.join(folder, "client"), "."]
    if library in IN_NODE_JS:
        return ["npm", "install", "--silent", "--no-audit", "--no-fund", "--ignore-scripts", "--no-package-lock", "--prefix", folder,
                *packages]
    return [sys.executable, "-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--no-deps", "--target", folder, *packages]


def install(library, cache):
    """Returns the directory with the library, or None and the reason. A complete installation is reused; go has a separate
    cache."""
    packages = PACKAGES[library]
    folder = os.path.join(cache, library)
    stamp = os.path.join(folder, "installed")
    if library not in IN_GO and os.path.exists(stamp) and open(stamp, encoding="ascii").read() == " ".join(packages):
        return folder, ""
    shutil.rmtree(folder, ignore_errors=True)
    os.makedirs(folder)
    try:
        done = subprocess.run(install_command(library, folder), capture_output=True, text=True,
                              timeout=INSTALL_LIMIT_S * (5 if library == "libsql_orm" else 1), check=False)
    except (OSError, subprocess.TimeoutExpired) as why:
        return None, str(why)
    if done.returncode != 0:
        lines = (done.stderr or done.stdout).strip().splitlines() or ["no reason given"]
        return None, lines[-1]
    with open(stamp, "w", encoding="ascii") as f:
        f.write(" ".join(packages))
    return folder, ""


def library_folder(library, cache):
    library = INSTALLED_AS.get(library, library)
    strict = os.environ.get("CI") == "true"
    for _ in range(2 if strict else 1):
        folder, why = install(library, cache)
        if folder:
            return folder
    print(f"{'FAIL' if strict else 'skipped'}: {' '.join(PACKAGES[library])} could not be installed: {why}")
    raise SystemExit(1 if strict else SKIPPED)


def command(library, folder):
    """How to start the program that uses the library, and with which environment."""
    if library in IN_GO:
        return [os.path.join(folder, "client")], {}
    program = os.path.join(HERE, PROGRAMS[library])
    if library in IN_NODE_JS:
        return ["node", program], {"RQ_MODULES": os.path.join(folder, "node_modules")}
    return [sys.executable, program], {"PYTHONPATH": folder, "PYTHONDONTWRITEBYTECODE": "1"}


def addresses(three, guarded):
    leader = nodes.wait_leader(three)
    followers = [n for n in three if n is not leader]
    return leader, {"leader": leader.http, "followers": [n.http for n in followers], "guarded": guarded.http,
                    "proxies": {"leader": dropping_proxy.start(leader.http), "follower": dropping_proxy.start(followers[0].http)},
                    "user": CREDENTIALS[0]["username"], "password": CREDENTIALS[0]["password"]}


def guarded_node(field):
    path = os.path.join(field.root, "credentials.json")
    with open(path, "w", encoding="ascii") as f:
        json.dump(CREDENTIALS, f)
    return field.node("guarded", flags=["-auth", path]).start()


def start_balancer(stack, field, three):
    """HAProxy sends each request to the next node. Returns its port."""
    nodes.want(shutil.which("haproxy"), "HAProxy is not installed (Debian: package haproxy)")
    listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
    path = os.path.join(field.root, "haproxy.cfg")
    with open(path, "w", encoding="ascii") as f:
        print("global", "maxconn 400", "listen nodes", f"bind fd@{listener.fileno()}", "mode http", "balance roundrobin",
              "timeout connect 10s", "timeout client 2m", "timeout server 2m",
              *(f"server {n.name} 127.0.0.1:{n.http}" for n in three), sep="\n", file=f)
    haproxy = stack.enter_context(subprocess.Popen(["haproxy", "-db", "-f", path], pass_fds=[listener.fileno()]))
    stack.callback(haproxy.kill)
    return listener.getsockname()[1]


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


def run_other(given):
    """Another server takes the place of each node. Returns the exit status of the client."""
    start, environment = command(given.library, library_folder(given.library, given.cache))
    port = given.other_server
    info = {"leader": port, "followers": [port, port], "guarded": port, "user": "none", "password": "none", "slow": given.slow,
            "proxies": {role: dropping_proxy.start(port) for role in ("leader", "follower")}}
    environment = dict(os.environ, **environment, RQ_TOLD=json.dumps(info), RQLITED_PATH=os.path.abspath(given.rqlited))
    return subprocess.run(start, env=environment, timeout=3 * CLIENT_LIMIT_S, check=False).returncode


def run(given):
    folder = library_folder(given.library, given.cache)
    start, environment = command(given.library, folder)
    with nodes.Field(given.rqlited) as field, contextlib.ExitStack() as stack:
        three = field.three()
        for node in three:
            node.wait_ready()
        guarded = guarded_node(field)
        guarded.wait_ready()
        leader, cluster_info = addresses(three, guarded)
        cluster_info["slow"] = given.slow
        if given.library == "sign_ups":
            cluster_info["balancer"] = start_balancer(stack, field, three)
        environment = dict(os.environ, **environment, RQ_TOLD=json.dumps(cluster_info), RQLITED_PATH=field.binary)
        client = subprocess.Popen(start, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        try:
            counted = supervise_client(client, leader)
            nodes.want(client.wait(CLIENT_LIMIT_S) == 0, f"{given.library}: the client ended with {client.returncode}")
            nodes.want(counted, f"{given.library}: the client did not say how many calls it made")
        finally:
            client.kill()
            client.wait()
        for node in [n for n in (*three, guarded) if n is not leader]:
            node.terminate()
            nodes.want(node.process.returncode == 0, f"node {node.name} ended with {node.process.returncode}\n{node.tail()}")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rqlited")
    parser.add_argument("--library", required=True, choices=sorted({*PACKAGES, *INSTALLED_AS}))
    parser.add_argument("--cache", default=os.path.join(HERE, "..", "..", "build", "clients"))
    parser.add_argument("--slow", action="store_true", help="libsql_python: also wait until transactions expire")
    parser.add_argument("--other-server", type=int, metavar="PORT", help="for comparison: use this empty libSQL server instead")
    given = parser.parse_args()
    given.cache = os.path.abspath(given.cache)
    sys.exit(run_other(given) if given.other_server else run(given))


if __name__ == "__main__":
    main()
