#!/usr/bin/env python3
"""transactions — transactions over several requests: their rate, and what they cost other writers.

    tools/bench/transactions.py build/release [--seconds 1] [--rounds 5]

Three nodes; the clients are wrk. One client sends three statements in one request, then as a transaction in five requests (begin,
three statements, commit). Then clients write rows alone, and beside eight clients that repeat such transactions without a pause.
Clients and nodes share the cores of this machine: eight more plain writers show what any further load costs."""
import argparse
import json
import os
import signal
import subprocess
import time

from compare import HERE, INSERT, Bench, Run, result, url_of, want, wrk

ROUND_TRIPS, SESSIONS = 5, 8
STATEMENTS = [["SELECT n FROM t WHERE id=?", 0], ["UPDATE t SET n=n+1 WHERE id=?", 0], ["SELECT n FROM t WHERE id=?", 0]]


def during(action, clients, script, url, *arguments):
    """Calls action() while wrk runs. Returns its result, and the run of wrk."""
    with subprocess.Popen(["wrk", f"-t{clients}", f"-c{clients}", "-d1h", "-s", os.path.join(HERE, script), url, "--", *arguments],
                          stdout=subprocess.PIPE, text=True) as process:
        try:
            time.sleep(0.1)
            value = action()
        finally:
            process.send_signal(signal.SIGINT)
        count, us, *_, errors = map(float, process.communicate()[0].split("result")[-1].split())
    want(errors == 0 and count > 0, f"{script}: {errors} errors")
    return value, Run(count / us * 1e6, 0, int(count))


def with_sessions(action, count, url):
    def total():
        return result(url + "/db/query?level=strong", '["SELECT sum(n) FROM t"]')["values"][0][0]

    before = total()
    value, run = during(action, count, "transactions.lua", url)
    want(total() - before >= run.requests, "acknowledged transactions are missing")
    return value, run


def rates(b, url):
    def whole():
        run = wrk(url + "/db/request?transaction", 1, b.args.seconds, json.dumps(STATEMENTS))
        return run._replace(rate=run.rate / ROUND_TRIPS)

    b.compare("three statements, 1 client", {"transaction": lambda: with_sessions(lambda: time.sleep(b.args.seconds), 1, url)[1],
                                             f"1 request / {ROUND_TRIPS}": whole}, lambda measure: measure())


def other_writers(b, url, clients):
    session_rates = []

    def alone():
        return b.write(url, clients, check=False)

    def beside_sessions():
        run, sessions = with_sessions(alone, SESSIONS, url)
        session_rates.append(sessions.rate)
        return run

    def beside_writers():
        return during(alone, SESSIONS, "compare.lua", url + "/db/execute", json.dumps([INSERT]), "0")[0]

    b.compare(f"one-row writes of {clients} clients beside", {f"{SESSIONS} sessions": beside_sessions, "nothing": alone,
                                                             f"{SESSIONS} writers": beside_writers}, lambda measure: measure())
    print(f"  the sessions committed {sum(session_rates) / len(session_rates):,.0f} transactions per second")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("build")
    parser.add_argument("--seconds", type=int, default=1)
    parser.add_argument("--rounds", type=int, default=5)
    with Bench(parser.parse_args()) as b:
        url = b.filled(url_of(b.nodes(3)[0]))
        result(url + "/db/execute", json.dumps(["CREATE TABLE t(id INTEGER PRIMARY KEY, n INTEGER)"] +
                                               [["INSERT INTO t VALUES(?, 0)", row] for row in range(SESSIONS)]))
        rates(b, url)
        for clients in (4, 16, 64, 256):
            other_writers(b, url, clients)


if __name__ == "__main__":
    main()
