#!/usr/bin/env python3
"""change_stream: the write rate with consumers of /db/changes, and a consumer that is killed.

    tools/bench/change_stream.py BUILD_DIRECTORY [--consumers 100] [--seconds 4] [--rounds 3] [--kills 100] [--connections 16]

In each round rqbench inserts into one node: without consumers, and with consumers that each receive all changes. They run on this
machine and discard the bytes. Then, during writes, curl is killed with SIGKILL and continues after its last complete line.
Exit status 1: the median ratio is below 0.9, a consumer was disconnected or stayed behind, or a row is missing or repeated."""
import argparse
import json
import os
import random
import selectors
import socket
import statistics
import subprocess
import sys
import threading
import time

from harness import Cluster

RATIO_MIN, BEHIND_MAX_S = 0.9, 2


def rate(given, node, consumers):
    """(requests per second, bytes that all consumers received)"""
    selector, space, received = selectors.DefaultSelector(), bytearray(1 << 20), 0
    sockets = [socket.create_connection(("127.0.0.1", node.http)) for _ in range(consumers)]
    for s in sockets:
        s.sendall(b"GET /db/changes HTTP/1.0\r\n\r\n")
        assert b" 200 " in s.recv(4096), "a consumer was refused"
        selector.register(s, selectors.EVENT_READ)
    with subprocess.Popen([os.path.join(given.build, "rqbench"), "-a", f"localhost:{node.http}", "-c", str(given.connections), "-w", "500ms",
                           "-d", f"{given.seconds}s", "-workload", "insert", "-json"], stdout=subprocess.PIPE) as bench:
        writing = time.monotonic()
        while (ready := selector.select(0.2)) or bench.poll() is None:
            for key, _ in ready:
                count = key.fileobj.recv_into(space, 0, socket.MSG_TRUNC)  # Linux: without a copy
                assert count > 0, "a consumer was disconnected"
                received += count
            writing = time.monotonic() if bench.poll() is None else writing
        assert time.monotonic() - writing < BEHIND_MAX_S, "the consumers stayed behind"
        result = json.load(bench.stdout)["servers"][0]["requests_per_second"]
    for s in sockets:
        s.close()
    return result, received


def killed_consumer(node, kills):
    node.execute("CREATE TABLE numbers(v)")
    after, rows, over = node.request("GET", "/db/changes?nofollow").json()["index"], [], threading.Event()

    def write():
        while not over.wait(0.001):
            node.execute("INSERT INTO numbers VALUES(1)")

    writer = threading.Thread(target=write, daemon=True)
    writer.start()
    for last in [False] * kills + [True]:
        if last:
            over.set()
            writer.join()
        curl = subprocess.Popen(["curl", "-sN", "--noproxy", "*", f"127.0.0.1:{node.http}/db/changes?after={after}" + "&nofollow" * last],
                                stdout=subprocess.PIPE, bufsize=0)
        first = curl.stdout.read(1)
        if not last:
            time.sleep(random.uniform(0, 0.08))
            curl.kill()
        for group in map(json.loads, (first + curl.communicate()[0]).split(b"\n")[:-1]):
            rows += [e["new_row_id"] for e in group["events"]]
            after = group["index"]
    assert rows == [r for r, in node.rows("SELECT rowid FROM numbers")], "the consumer has other rows than the table"
    print(f"a consumer that was killed {kills} times has each of {len(rows)} rows once, in order")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("build")
    for name, default in {"consumers": 100, "seconds": 4, "rounds": 3, "kills": 100, "connections": 16}.items():
        parser.add_argument("--" + name, type=int, default=default)
    given = parser.parse_args()
    with Cluster(os.path.join(given.build, "rqlited")) as cluster:
        node = cluster.start("plain")
        print(f"without capture: {rate(given, node, 0)[0]:.0f} writes/s")
        node.kill()
        node = cluster.start("capturing", flags=["-cdc-config", "stream"])
        ratios = []
        for _ in range(given.rounds):
            (alone, _), (read, received) = rate(given, node, 0), rate(given, node, given.consumers)
            ratios.append(read / alone)
            print(f"no consumer: {alone:.0f} writes/s; {given.consumers} consumers: {read:.0f} writes/s, {received / 1e6:.0f} MB")
        print(f"median ratio {statistics.median(ratios):.2f}")
        killed_consumer(node, given.kills)
    return statistics.median(ratios) < RATIO_MIN


if __name__ == "__main__":
    sys.exit(main())
