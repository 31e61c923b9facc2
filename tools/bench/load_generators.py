#!/usr/bin/env python3
"""rqbench and wrk send the same read to the same node in alternating runs: the rates should agree.

    tools/bench/load_generators.py BUILD_FOLDER [--connections 16] [--seconds 5] [--rounds 5]

BUILD_FOLDER contains rqlited and rqbench; wrk comes from the distribution. The last line gives the median ratio and its range. Exit
status 1 if the median differs by more than 10 %."""
import argparse
import json
import os
import re
import shutil
import statistics
import subprocess
import sys
import urllib.parse

from harness import Cluster

SQL = "SELECT name FROM pets WHERE id = 7"


def run(command):
    return subprocess.run(command, check=True, capture_output=True, text=True, timeout=300).stdout


def main():
    p = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    p.add_argument("build")
    p.add_argument("--connections", type=int, default=16)
    p.add_argument("--seconds", type=int, default=5)
    p.add_argument("--rounds", type=int, default=5)
    a = p.parse_args()
    if not shutil.which("wrk"):
        sys.exit("load_generators.py: install the program wrk")
    ratios = []
    with Cluster(os.path.join(a.build, "rqlited")) as cluster:
        node = cluster.start("n1")
        node.execute("CREATE TABLE pets(id INTEGER PRIMARY KEY, name TEXT)")
        node.execute("INSERT INTO pets VALUES(7, 'rex')")
        path = "/db/query?level=none&q=" + urllib.parse.quote(SQL)
        workload = os.path.join(cluster.root, "read.txt")
        with open(workload, "w", encoding="ascii") as f:
            f.write(f"1 /db/query?level=none {SQL}\n")
        for number in range(a.rounds):
            out = run(["wrk", "-t1", f"-c{a.connections}", f"-d{a.seconds}s", f"http://localhost:{node.http}{path}"])
            wrk = float(re.search(r"Requests/sec: +([\d.]+)", out).group(1))
            out = run([os.path.join(a.build, "rqbench"), "-a", f"localhost:{node.http}", "-c", str(a.connections), "-d", f"{a.seconds}s",
                       "-workload", workload, "-json"])
            rqbench = json.loads(out)["servers"][0]["requests_per_second"]
            ratios.append(rqbench / wrk)
            print(f"round {number + 1}: wrk {wrk:,.0f}/s, rqbench {rqbench:,.0f}/s, ratio {ratios[-1]:.2f}", flush=True)
    median = statistics.median(ratios)
    print(f"rqbench / wrk: {median:.2f} ({min(ratios):.2f} to {max(ratios):.2f})")
    return abs(median - 1) > 0.1


if __name__ == "__main__":
    sys.exit(main())
