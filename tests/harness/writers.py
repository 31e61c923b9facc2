"""Write load: threads that send numbered writes and record each outcome."""
import collections
import itertools
import random
import threading
import time
import typing

from .client import NETWORK_ERRORS, Response

# Errors that a node reports before anything can be written. After any other error the write may be stored.
REFUSED = (b"leader not found", b"not leader", b"store not ready", b"too many requests")


class Write(typing.NamedTuple):
    """outcome: "ok" (acknowledged), "error" (any other response), "lost" (no response) or "unsent" (no connection)."""
    number: int
    thread: int
    node: str
    began: float
    ended: float
    outcome: str
    response: Response | None


def insert_number(number):
    return [["INSERT INTO t(number) VALUES(?)", number]]


class Writers:
    """Threads that write from the construction until stop() or the end of a `with` block. `writes` has a Write for each attempt.

    statements  a function of the number of a write that returns its body; each number is used once, from `first` upwards
    send        replaces the request: a function of the Client and the number that returns a Response
    count       of threads; by default each has one of the nodes, in turn
    roam        each write goes to a random node
    reconnect   a thread opens a new connection after this many writes
    rate        writes per second of all threads together; a delayed write counts as begun when it was due
    """

    def __init__(self, nodes, statements=insert_number, *, count=1, path="/db/execute", send=None, first=1, roam=False, reconnect=0,
                 rate=0, pause_s=0, timeout_s=10):
        self.nodes, self.roam, self.reconnect, self.pause_s, self.timeout_s = nodes, roam, reconnect, pause_s, timeout_s
        self.send = send or (lambda client, number: client.request("POST", path, statements(number)))
        self.interval_s = count / rate if rate else 0
        self.numbers, self.writes, self.crashes, self.stopping = itertools.count(first), [], [], threading.Event()
        self.threads = [threading.Thread(target=self.run, args=(i, i / count), daemon=True) for i in range(count)]
        for thread in self.threads:
            thread.start()

    def run(self, thread, phase):
        clients, choices = {n: n.client(self.timeout_s) for n in self.nodes}, random.Random(thread)
        start = time.monotonic() + phase * self.interval_s
        try:
            for turn in itertools.count():
                due = start + turn * self.interval_s if self.interval_s else None
                node = choices.choice(self.nodes) if self.roam else self.nodes[thread % len(self.nodes)]
                if self.stopping.wait(due - time.monotonic() if due else self.pause_s) or node.abandoned:
                    break
                if self.reconnect and turn % self.reconnect == 0:
                    clients[node].close()
                if self.write(node, clients[node], thread, due).outcome != "ok":
                    time.sleep(0.01)
        except Exception as crash:  # stop() reports it
            self.crashes.append(crash)
        for client in clients.values():
            client.close()

    def write(self, node, client, thread=-1, due=None):
        """Sends the next write and returns its record. A test may call it for a write of its own."""
        number, began, outcome, response = next(self.numbers), due or time.monotonic(), "unsent", None
        try:
            client.connect()
            outcome = "lost"
            response = self.send(client, number)
            outcome = "ok" if response.status == 200 and b'"error"' not in response.body else "error"
        except NETWORK_ERRORS:
            pass
        write = Write(number, thread, node.name, began, time.monotonic(), outcome, response)
        self.writes.append(write)
        return write

    def acknowledged(self):
        return [w.number for w in self.writes if w.outcome == "ok"]

    def failed(self):
        return [w for w in self.writes if w.outcome != "ok"]

    def latencies(self, start=0, end=float("inf")):
        """Seconds of the acknowledged writes that overlap this interval of time.monotonic()."""
        return [w.ended - w.began for w in self.writes if w.outcome == "ok" and w.ended >= start and w.began < end]

    def longest_gap(self, start, end):
        """The longest time in this interval without an acknowledged write."""
        times = sorted(w.ended for w in self.writes if w.outcome == "ok" and start <= w.ended <= end)
        return max(b - a for a, b in itertools.pairwise([start, *times, end]))

    def stop(self):
        """Waits for the writes in progress, and returns the numbers of all acknowledged writes."""
        self.stopping.set()
        for thread in self.threads:
            thread.join(self.timeout_s + 20)
            assert not thread.is_alive(), "a writer hangs"
        if self.crashes:
            raise self.crashes[0]
        return self.acknowledged()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.stop()


def check_outcomes(outcomes, stored):
    """Compares the stored numbers with what clients were told. outcomes: "ok", "refused" or "unknown" for each number."""
    seen = collections.Counter(stored)
    print(f"writes: {dict(collections.Counter(outcomes.values()))}; {len(seen)} are stored")
    assert not [n for n, outcome in outcomes.items() if outcome == "ok" and n not in seen], "acknowledged writes are missing"
    assert not [n for n, count in seen.items() if count > 1], "writes are stored twice"
    assert not [n for n in seen if outcomes.get(n) == "refused"], "refused writes are stored"
    assert not seen.keys() - outcomes.keys(), "rows that no client wrote"
