#!/usr/bin/env python3
"""libsql — the requests of libSQL's clients, on three nodes of rqlited and on one sqld that syncs each commit.

    tools/bench/libsql.py build/release/rqlited SQLD

The servers take turns, and the clients send to the leader. It prints medians, and the median, lowest and highest ratio.
Needs wrk and Node.js."""
import argparse
import contextlib
import json
import os
import re
import statistics
import subprocess

from harness import Client, Cluster, eventually, free_ports, packages, wait_leader

SCHEMA = """CREATE TABLE account(id INTEGER PRIMARY KEY, balance INTEGER); CREATE TABLE plain(id INTEGER PRIMARY KEY, name TEXT);
    INSERT INTO account WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM c LIMIT 50000) SELECT i, 0 FROM c;
    CREATE TABLE person(id INTEGER PRIMARY KEY, mail TEXT); CREATE TABLE profile(id INTEGER PRIMARY KEY, person REFERENCES person, bio TEXT)"""
SCRIPT = """failed = 0
function request() return wrk.format("POST", nil, {["Content-Type"] = "application/json"}, string.format([[BODY]], math.random(50000))) end
function response(status, headers, body) if status ~= 200 or body:find('"error"') then print("failed: " .. body) os.exit(1) end end"""


def post(port, path, body):
    with contextlib.closing(Client(port, 30, "127.0.0.1", None)) as client:
        response = client.request("POST", path, body)
    assert response.status == 200, response
    assert '"error"' not in response.text, response
    return True


def sqld_start(cluster, program):
    port, admin = free_ports(2)
    sqld = cluster.enter_context(subprocess.Popen(
        [program, "-d", f"{cluster.root}/sqld", "--http-listen-addr", f"127.0.0.1:{port}", "--admin-listen-addr", f"127.0.0.1:{admin}"],
        stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, env={**os.environ, "RUST_LOG": "error"}))
    cluster.callback(sqld.kill)
    config = {"block_reads": False, "block_writes": False, "durability_mode": "strong"}  # by default it does not sync a commit
    eventually(lambda: post(admin, "/v1/namespaces/default/config", config), "sqld")
    return port


def statements(cluster, port, seconds, sql):
    body = {"requests": [{"type": "execute", "stmt": {"sql": sql, "args": [{"type": "integer", "value": "%d"}]}}, {"type": "close"}]}
    with open(f"{cluster.root}/wrk.lua", "w", encoding="ascii") as script:
        script.write(SCRIPT.replace("BODY", json.dumps(body)))
    done = subprocess.run(["wrk", "-t1", "-c64", f"-d{seconds}", "--timeout", "20", "-s", script.name, f"http://127.0.0.1:{port}/v2/pipeline"],
                          capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout
    return float(re.search(r"Requests/sec: *(\S+)", done.stdout)[1])


def sign_ups(_, port, seconds, clients):
    modules = packages.npm("bench_drizzle", ["@libsql/client@0.18.0", "drizzle-orm@0.45.4"])
    script = os.path.join(os.path.dirname(__file__), "libsql_sign_ups.mjs")
    return float(subprocess.check_output(["node", script, f"http://127.0.0.1:{port}", str(clients), str(seconds)], env={**os.environ, "RQ_MODULES": modules}))


ROWS = {"point reads, 64 clients": (statements, "SELECT balance FROM account WHERE id = ?"),
        "one-row writes, 64 clients": (statements, "INSERT INTO plain(name) VALUES(?)"),
        "Drizzle sign-ups, 16 clients": (sign_ups, 16)}


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rqlited")
    parser.add_argument("sqld")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=int, default=2)
    given = parser.parse_args()
    os.environ.setdefault("RQ_BUILD", os.path.dirname(os.path.abspath(given.rqlited)))
    with Cluster(given.rqlited) as cluster:
        ports = [wait_leader(cluster.three(["-on-disk"])).http, sqld_start(cluster, given.sqld)]
        for port in ports:
            post(port, "/v2/pipeline", {"requests": [{"type": "sequence", "sql": SCHEMA}, {"type": "close"}]})
        for name, (measure, argument) in ROWS.items():
            rounds = [[measure(cluster, port, given.seconds, argument) for port in ports] for _ in range(given.rounds)]
            ours, theirs = map(statistics.median, zip(*rounds))
            ratios = [a / b for a, b in rounds]
            print(f"{name}: rqlited {ours:,.0f}/s, sqld {theirs:,.0f}/s; "
                  f"{statistics.median(ratios):.2f} × ({min(ratios):.2f} to {max(ratios):.2f})", flush=True)


if __name__ == "__main__":
    main()
