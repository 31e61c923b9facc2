"""Cases 9 and 10: long or endless writes with concurrent writers."""
import http.client
import json
import threading
import time

import nodes
from cases import case

ENDLESS = "WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM c) "
SUMS = "SELECT (SELECT count(*) FROM other), count(*), sum(b), sum(a % 1000) FROM big INDEXED BY big_a"


class Writes:
    """Outcomes of writes: the number of responses, (seconds, response) of each failure, the longest wait."""

    def __init__(self):
        self.written, self.failed, self.slowest_s = 0, [], 0.0

    def add(self, good, took_s, text):
        self.written += good
        self.slowest_s = max(self.slowest_s, took_s)
        if not good:
            self.failed.append((round(took_s, 1), text))


class Writers:
    """Threads that each insert a row and wait for the answer, through one of the nodes, until the block ends."""

    def __init__(self, members, count):
        self.members, self.count, self.writes = members, count, Writes()
        self.stopping, self.lock = threading.Event(), threading.Lock()

    def take(self):
        """Returns the outcomes since the last call."""
        with self.lock:
            taken, self.writes = self.writes, Writes()
            return taken

    def write(self, node):
        client = nodes.Client(node.http, 600)
        while not self.stopping.is_set():
            start = time.monotonic()
            try:
                answer = client.ask("POST", "/db/execute", [["INSERT INTO other(v) VALUES(?)", 7]])
                good = answer.status == 200 and b"rows_affected" in answer.body
                text = answer.body
            except (OSError, http.client.HTTPException) as error:
                good, text = False, repr(error)
            took_s = time.monotonic() - start
            with self.lock:
                self.writes.add(good, took_s, text)
        client.close()

    def __enter__(self):
        self.threads = [threading.Thread(target=self.write, args=(self.members[i % len(self.members)],))
                        for i in range(self.count)]
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self.stopping.set()
        for thread in self.threads:
            thread.join()


def term(node):
    return node.ask("GET", "/status").json()["store"]["raft"]["term"]


def three_with_tables(field, flags=()):
    members = field.three(flags=flags)
    for member in members:
        member.wait_ready()
    leader = nodes.wait_leader(members)
    leader.execute("CREATE TABLE other(id INTEGER PRIMARY KEY, v)")
    leader.execute("CREATE TABLE big(id INTEGER PRIMARY KEY, a, b)")
    return members, leader


@case(9, "a write that computes for longer than its db_timeout", quick=True, timed=True)
def write_with_limit(check, field):
    members, leader = three_with_tables(field)
    follower = next(m for m in members if m is not leader)
    with Writers([leader, follower], 4) as writers:
        for name, node in (("leader", leader), ("follower", follower)):
            start = time.monotonic()
            answer = node.ask("POST", "/db/execute?db_timeout=1s",
                              [ENDLESS + "INSERT INTO big(a) SELECT i FROM c LIMIT 100000000000"], 60)
            took_s = time.monotonic() - start
            check(f"the answer of the {name}", True, "execute timeout" in str(answer.json().get("error")))
            check(f"seconds at the {name}", lambda s: 0.9 < s < 5, round(took_s, 2))
        failed = writers.take().failed
        time.sleep(0.5)
        check("rows written by others in the next half second", lambda n: n > 0, writers.writes.written)
    check("failed writes of others", [], (failed + writers.take().failed)[:3])
    for member in members:
        check(f"rows on node {member.name}", [[0]], member.rows("SELECT count(*) FROM big"))


@case(9, "the client of an endless write leaves, or its node stops", quick=True, timed=True)
def write_is_given_up(check, field):
    node = field.node("1").start()
    node.wait_ready()
    node.execute("CREATE TABLE t(x)")
    for what in ("the client leaves", "the node stops"):
        client = nodes.Client(node.http, 60)
        client.connect()
        client.connection.request("POST", "/db/execute", json.dumps([ENDLESS + "INSERT INTO t SELECT i FROM c"]))
        time.sleep(1)
        if what == "the client leaves":
            client.close()
            start = time.monotonic()
            node.execute("INSERT INTO t VALUES(1)")
            check("seconds until another write is answered", lambda s: s < 3, round(time.monotonic() - start, 2))
        else:
            # A stop waits 10 s for requests that are under way.
            check("seconds until the node has stopped", lambda s: s < 18, round(node.terminate(60), 2))
            client.close()


def fill(leader, first, rows, timeout_s):
    """Rows first … rows of the large table."""
    for at in range(first, rows, 1000000):
        leader.execute(ENDLESS + "INSERT INTO big(a,b) SELECT abs(random()), i FROM c LIMIT ?", min(rows - at, 1000000),
                       timeout_s=timeout_s)


def applied(node):
    return node.ask("GET", "/status").json()["store"]["raft"]["applied_index"]


def wait_applied(members, leader, timeout_s=1800):
    """Until every node has applied what the leader has; seconds."""
    start, index = time.monotonic(), applied(leader)
    while any(applied(m) < index for m in members):
        nodes.want(time.monotonic() - start < timeout_s, "a node does not apply what the leader has applied")
        time.sleep(0.5)
    return time.monotonic() - start


def create_index(check, members, leader, rows, timeout_s):
    fill(leader, 0, rows, timeout_s)
    before = term(leader)
    with Writers(members, 16) as writers:
        time.sleep(0.3)
        start = time.monotonic()
        leader.execute("CREATE INDEX big_a ON big(a, b)", timeout_s=timeout_s)
        took_s = time.monotonic() - start
        time.sleep(0.3)
    writes = writers.take()
    print(f"  CREATE INDEX on {rows} rows took {took_s:.1f} s; {writes.written} other writes, the slowest took "
          f"{writes.slowest_s:.1f} s", flush=True)
    check("term", before, term(leader))
    check("failed writes", [], writes.failed[:3])
    wait_applied(members, leader)  # followers execute it after the leader
    check("equal sums through the index", True,
          len({str(m.rows(SUMS, "linearizable")) for m in members}) == 1)


@case(10, "CREATE INDEX beside 16 writers, on a small table", quick=True, timed=True)
def index_on_small_table(check, field):
    members, leader = three_with_tables(field)
    create_index(check, members, leader, 300000, 120)


@case(10, "CREATE INDEX on 20 million rows beside 16 writers")
def index_on_large_table(check, field):
    members, leader = three_with_tables(field)
    create_index(check, members, leader, 20000000, 1800)
