#!/usr/bin/env python3
"""Import rate of the shell: `.import` of a CSV file, compared with single inserts and with `sqlite3 .import` into a local file.

    tools/bench/shell_import.py BUILD_FOLDER [--rows 1000000] [--rounds 3]

BUILD_FOLDER contains rqlited, rqlite and rqbench. One node stores its database in memory and its log on disk. In each round the three
ways run one after the other. The last lines give the median rates and their ratios. Exit status 1 if the import has less than 50 times
the rate of single inserts, or if a row is missing."""
import argparse
import json
import os
import random
import shutil
import statistics
import subprocess
import sys
import time

from harness import Cluster

TABLE = "CREATE TABLE pets(id INTEGER PRIMARY KEY, name TEXT, kind TEXT, age INTEGER, weight REAL)"
INSERT_S = 5


def write_csv(path, rows):
    values = random.Random(1)
    with open(path, "w", encoding="utf-8") as f:
        f.write("id,name,kind,age,weight\n")
        for i in range(rows):
            f.write(f"{i},name {values.randrange(10 ** 9)},kind {i % 20},{i % 17},{values.random() * 50:.3f}\n")


def run(command):
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, timeout=1800).stdout


def timed(command):
    begin = time.monotonic()
    run(command)
    return time.monotonic() - begin


def main():
    p = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    p.add_argument("build")
    p.add_argument("--rows", type=int, default=1000000)
    p.add_argument("--rounds", type=int, default=3)
    a = p.parse_args()
    if not shutil.which("sqlite3"):
        sys.exit("shell_import.py: install the program sqlite3")
    rates = {"import": [], "single inserts": [], "sqlite3": []}
    with Cluster(os.path.join(a.build, "rqlited")) as cluster:
        csv = os.path.join(cluster.root, "pets.csv")
        write_csv(csv, a.rows)
        print(f"{a.rows} rows, {os.path.getsize(csv) / 1e6:.0f} MB", flush=True)
        node = cluster.start("n1")
        for number in range(a.rounds):
            node.execute("DROP TABLE IF EXISTS pets", timeout_s=120)
            node.execute(TABLE)
            command = [os.path.join(a.build, "rqlite"), "-p", str(node.http), "-e", f".import {csv} pets"]
            rates["import"].append(a.rows / timed(command))
            assert node.rows("SELECT count(*) FROM pets") == [[a.rows]], "rows are missing"
            bench = run([os.path.join(a.build, "rqbench"), "-a", f"localhost:{node.http}", "-workload", "insert", "-d", f"{INSERT_S}s", "-json"])
            rates["single inserts"].append(json.loads(bench)["servers"][0]["requests_per_second"])
            local = os.path.join(cluster.root, f"local{number}.db")
            rates["sqlite3"].append(a.rows / timed(["sqlite3", local, TABLE, ".mode csv", f".import --skip 1 {csv} pets"]))
            os.unlink(local)
            print(f"round {number + 1}: " + ", ".join(f"{k} {v[-1]:,.0f}/s" for k, v in rates.items()), flush=True)
    median = {k: statistics.median(v) for k, v in rates.items()}
    print(f"import: {median['import'] / median['single inserts']:.0f} times the rate of single inserts on one connection, "
          f"{median['import'] / median['sqlite3']:.2f} times that of sqlite3 .import")
    return median["import"] < 50 * median["single inserts"]


if __name__ == "__main__":
    sys.exit(main())
