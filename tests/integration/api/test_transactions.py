"""Clients increment one counter in transactions over several requests, while leaders are killed.

Each transaction reads the counter and writes the next value, alternately in the modes write and deferred. Each request goes to
another node. A COMMIT has an idempotency key, and is repeated until its outcome is known. At the end the counter is exact, and all
nodes have equal data."""
import itertools
import json
import threading
import time

from harness import NETWORK_ERRORS, wait_equal, wait_leader

ANSWER_LIMIT_S = 10


class Lost(Exception):
    """The transaction was not committed."""


class Incrementer(threading.Thread):
    def __init__(self, nodes, count):
        super().__init__(daemon=True)
        self.nodes, self.first, self.count = itertools.cycle(nodes), nodes[0], count
        self.done = self.conflicts = self.lost = 0
        self.strange = None

    def post(self, path, body=None, headers=()):
        """Returns status and body; the status of a lost response is 503."""
        try:
            response = next(self.nodes).request("POST", path, json.dumps(body), ANSWER_LIMIT_S, headers=headers)
            return response.status, response.body
        except NETWORK_ERRORS:
            return 503, b""

    def request(self, path, body=None):
        status, text = self.post(path, body)
        self.conflicts += b"conflict:" in text
        if status != 200:
            raise Lost()
        assert b'"error"' not in text, text
        return json.loads(text)

    def increment(self):
        mode = ("write", "deferred")[(self.done + self.lost) % 2]
        path = "/db/transaction/" + self.request(f"/db/transaction?mode={mode}")["transaction"]
        try:
            read = self.request(path, ["SELECT n FROM counter"])["results"]
            self.request(path, [["UPDATE counter SET n = ?", read[0]["values"][0][0] + 1]])
        except Lost:
            self.post(path + "/rollback")
            raise
        status, text = 503, b""
        while status == 503 and not self.first.abandoned:
            status, text = self.post(path + "/commit", None, {"Idempotency-Key": path})
            time.sleep(0.01 if status == 503 else 0)
        if status == 409:
            raise Lost()
        assert (status, text) == (200, b'{"results":[]}'), f"COMMIT: {status} {text}"

    def run(self):
        try:
            while self.done < self.count and not self.first.abandoned:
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
        leader.start().wait_ready()


def test_increments(cluster, options):
    kills, clients = options.rounds or 2, 2
    increments = 100 * kills
    nodes = cluster.three()
    nodes[0].execute("CREATE TABLE counter(n INTEGER)")
    nodes[0].execute("INSERT INTO counter VALUES(0)")
    began = time.monotonic()
    threads = [Incrementer(nodes, increments // clients) for _ in range(clients)]
    for t in threads:
        t.start()
    kill_leaders(nodes, threads, kills, increments)
    for t in threads:
        t.join()
    took = time.monotonic() - began
    assert not any(t.strange for t in threads), f"a client failed: {[t.strange for t in threads]}"
    count = sum(t.done for t in threads)
    found = nodes[0].rows("SELECT n FROM counter", "strong")
    assert found == [[count]], f"{count} increments; the counter is {found}"
    wait_equal(nodes)
    print(f"{count} increments in {took:.1f} s by {clients} clients, {kills} leaders killed: the counter is {found[0][0]}; "
          f"{sum(t.conflicts for t in threads)} conflicts, {sum(t.lost for t in threads)} attempts repeated")
