#!/usr/bin/env python3
"""Clients increment one counter in transactions over several requests, while leaders are killed.

    transactions.py PATH/TO/rqlited [--increments 200] [--kills 2] [--clients 2]

Each transaction reads the counter and writes the next value, alternately in the modes write and deferred. Each request goes to
another node. A COMMIT has an idempotency key, and is repeated until its outcome is known. At the end the counter is exact, and all
nodes have equal data. Exit status 0: all passed."""
import argparse
import http.client
import itertools
import json
import threading
import time

from nodes import Field, wait_equal, wait_leader, want

ANSWER_LIMIT_S = 10


class Lost(Exception):
    """The transaction was not committed."""


class Incrementer(threading.Thread):
    def __init__(self, nodes, count):
        super().__init__(daemon=True)
        self.nodes, self.count = itertools.cycle(nodes), count
        self.done = self.conflicts = self.lost = 0
        self.strange = None

    def post(self, path, body=None, headers=()):
        """Returns status and body; the status of a lost response is 503."""
        connection = http.client.HTTPConnection("127.0.0.1", next(self.nodes).http, timeout=ANSWER_LIMIT_S)
        try:
            connection.request("POST", path, json.dumps(body), dict(headers))
            answer = connection.getresponse()
            return answer.status, answer.read()
        except (OSError, http.client.HTTPException):
            return 503, b""
        finally:
            connection.close()

    def ask(self, path, body=None):
        status, text = self.post(path, body)
        self.conflicts += b"conflict:" in text
        if status != 200:
            raise Lost()
        want(b'"error"' not in text, text)
        return json.loads(text)

    def increment(self):
        mode = ("write", "deferred")[(self.done + self.lost) % 2]
        path = "/db/transaction/" + self.ask(f"/db/transaction?mode={mode}")["transaction"]
        try:
            read = self.ask(path, ["SELECT n FROM counter"])["results"]
            self.ask(path, [["UPDATE counter SET n = ?", read[0]["values"][0][0] + 1]])
        except Lost:
            self.post(path + "/rollback")
            raise
        status, text = 503, b""
        while status == 503:
            status, text = self.post(path + "/commit", None, {"Idempotency-Key": path})
            time.sleep(0.01 if status == 503 else 0)
        if status == 409:
            raise Lost()
        want((status, text) == (200, b'{"results":[]}'), f"COMMIT: {status} {text}")

    def run(self):
        try:
            while self.done < self.count:
                try:
                    self.increment()
                    self.done += 1
                except Lost:
                    self.lost += 1
                    time.sleep(0.002)
        except Exception as why:  # reported by the main thread
            self.strange = why


def kill_leaders(nodes, threads, kills, increments):
    """At equal distances of the work."""
    for i in range(kills):
        while any(t.is_alive() for t in threads) and sum(t.done for t in threads) < increments * (i + 1) // (kills + 1):
            time.sleep(0.01)
        leader = wait_leader(nodes)
        leader.kill()
        time.sleep(1)
        leader.start()
        leader.wait_ready()


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rqlited")
    parser.add_argument("--increments", type=int, default=200)
    parser.add_argument("--kills", type=int, default=2)
    parser.add_argument("--clients", type=int, default=2)
    given = parser.parse_args()
    with Field(given.rqlited) as field:
        nodes = field.three()
        for node in nodes:
            node.wait_ready()
        nodes[0].execute("CREATE TABLE counter(n INTEGER)")
        nodes[0].execute("INSERT INTO counter VALUES(0)")
        began = time.monotonic()
        threads = [Incrementer(nodes, given.increments // given.clients) for _ in range(given.clients)]
        for t in threads:
            t.start()
        kill_leaders(nodes, threads, given.kills, given.increments)
        for t in threads:
            t.join()
        took = time.monotonic() - began
        want(not any(t.strange for t in threads), f"a client failed: {[t.strange for t in threads]}")
        count = sum(t.done for t in threads)
        found = nodes[0].rows("SELECT n FROM counter", "strong")
        want(found == [[count]], f"{count} increments; the counter is {found}")
        wait_equal(nodes)
        print(f"{count} increments in {took:.1f} s by {given.clients} clients, {given.kills} leaders killed: the counter is {found[0][0]}; "
              f"{sum(t.conflicts for t in threads)} conflicts, {sum(t.lost for t in threads)} attempts repeated")


if __name__ == "__main__":
    main()
