#!/usr/bin/env python3
"""Clients increment one counter in transactions over several requests, while leaders are killed.

    transactions.py PATH/TO/rqlited [--increments 200] [--kills 2] [--clients 2]

Each transaction notes its number, reads the counter, and writes the next value. If its outcome is unknown it is repeated, and finds
the number if it was committed. At the end the counter is exact, and all nodes have equal data. Exit status 0: all passed."""
import argparse
import http.client
import threading
import time

from nodes import Client, Field, wait_equal, wait_leader, want

ANSWER_LIMIT_S = 10


class Lost(Exception):
    """The outcome of the transaction is unknown, or it must be repeated."""


class Incrementer(threading.Thread):
    def __init__(self, nodes, number, count):
        super().__init__(daemon=True)
        self.nodes, self.number, self.count = nodes, number, count
        self.done = self.conflicts = self.lost = 0
        self.strange = None

    def ask(self, client, path, body=None):
        try:
            answer = client.ask("POST", path, body)
        except (OSError, http.client.HTTPException) as why:
            raise Lost(str(why)) from why
        if answer.status == 409:
            self.conflicts += 1
        if answer.status != 200:
            raise Lost(answer.body)
        return answer.json()

    def increment(self, client, mark):
        path = "/db/transaction/" + self.ask(client, "/db/transaction")["transaction"]
        noted = self.ask(client, path, [["INSERT INTO done VALUES(?)", mark]])
        if "UNIQUE" in str(noted):
            return  # an earlier attempt was committed
        if "error" in str(noted):
            raise Lost(noted)
        read = self.ask(client, path, ["SELECT n FROM counter"])["results"]
        if not read or "values" not in read[0]:
            raise Lost(read)
        written = self.ask(client, path, [["UPDATE counter SET n = ?", read[0]["values"][0][0] + 1]])
        if "error" in str(written) or "error" in self.ask(client, path + "/commit"):
            raise Lost("it was not committed")

    def run(self):
        clients = [Client(n.http, ANSWER_LIMIT_S) for n in self.nodes]
        at = self.number
        try:
            while self.done < self.count:
                try:
                    self.increment(clients[at % len(clients)], self.number * 1_000_000 + self.done)
                    self.done += 1
                except Lost:
                    self.lost += 1
                    at += 1  # another node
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
        nodes[0].execute("CREATE TABLE done(mark INTEGER PRIMARY KEY)")
        nodes[0].execute("INSERT INTO counter VALUES(0)")
        began = time.monotonic()
        threads = [Incrementer(nodes, i, given.increments // given.clients) for i in range(given.clients)]
        for t in threads:
            t.start()
        kill_leaders(nodes, threads, given.kills, given.increments)
        for t in threads:
            t.join()
        took = time.monotonic() - began
        want(not any(t.strange for t in threads), f"a client failed: {[t.strange for t in threads]}")
        count = sum(t.done for t in threads)
        found = nodes[0].rows("SELECT n, (SELECT count(*) FROM done) FROM counter", "strong")
        want(found == [[count, count]], f"{count} increments; counter and marks are {found}")
        wait_equal(nodes)
        print(f"{count} increments in {took:.1f} s by {given.clients} clients, {given.kills} leaders killed: the counter is {found[0][0]}; "
              f"{sum(t.conflicts for t in threads)} conflicts, {sum(t.lost for t in threads)} attempts repeated")


if __name__ == "__main__":
    main()
