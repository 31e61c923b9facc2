"""Workloads: clients that send requests to any node and record the responses.

    register   read, write and compare-and-set of single rows          checked key by key: linearizable
    append     a row to one ledger and a key's value, in a transaction; reads at every level
                                                                       checked by the ledger's order
    set        unique members; a whole set read now and then            checked set by set: none lost, none invented, none twice

    floats     results of sin() that differ between processors         every acknowledged value is stored unchanged

transactions.py has the workloads with transactions over several requests; databases.py creates and drops databases.

The register and set workloads change to new keys regularly, so that a long run is checked in many small parts.

An operation is "fail" only if it certainly had no effect: nothing was sent, or the node rejected it before proposing it. Every
other unsuccessful operation is "info", and its client continues under a new name."""
import itertools
import json
import random
import threading

import checkers
from harness import NETWORK_ERRORS, REFUSED

ANSWER_LIMIT_S = 4.0
PAUSE_S = 0.01


class Refused(Exception):
    """Certainly without effect."""


class Unknown(Exception):
    """May have had an effect."""


def read_path(rng: random.Random, level: str) -> str:
    """Half of the linearizable reads rely on the default level."""
    return "/db/query" if level == "linearizable" and rng.random() < 0.5 else f"/db/query?level={level}"


class Requester:
    """A connection to one node. It reconnects after a failure and never repeats a request."""

    def __init__(self, node, prefix):
        self.node, self.prefix, self.client = node, prefix, node.client(ANSWER_LIMIT_S)

    def close(self):
        self.client.close()

    def post(self, path, statements=None, method="POST"):
        """Returns the status and the body of the response."""
        try:
            self.client.connect()
        except OSError as e:
            raise Refused(str(e)) from None
        try:
            response = self.client.request(method, self.prefix + path, statements)
        except NETWORK_ERRORS as e:
            raise Unknown(str(e)) from None
        return response.status, response.body

    def results(self, path, statements):
        """The results of a request, as the node gave them."""
        status, body = self.post(path, statements)
        if status == 200:
            decoded = json.loads(body)
            results = decoded.get("results")
            if "error" not in decoded and results and not any("error" in r for r in results):
                return results
        raise (Refused if any(word in body for word in (*REFUSED, b"not ready")) else Unknown)(f"{status} {body[:200]!r}")


class Workload:
    """Threads of clients over one history."""
    name, tables, rows = "", (), ()  # statements that create the tables, and their first rows
    check = None  # a function of checkers.py; None: `rqsim judge` checks the history

    def __init__(self, nodes, history, clients, seed, prefix):
        """prefix: of the paths of its database."""
        self.nodes, self.history, self.prefix = nodes, history, prefix
        self.processes, self.numbers = itertools.count(1), itertools.count(1)
        self.lock, self.stopping = threading.Lock(), threading.Event()
        self.strange, self.doubts = [], []  # violations; reasons why the run proves nothing
        self.threads = [threading.Thread(target=self.client, args=(f"{seed}/{self.name}/{i}",), daemon=True)
                        for i in range(clients)]

    def start(self):
        for t in self.threads:
            t.start()

    def stop(self):
        self.stopping.set()
        for t in self.threads:
            t.join(ANSWER_LIMIT_S + 30)
            if t.is_alive():
                self.strange.append("a client hangs")

    def number(self):
        with self.lock:
            return next(self.numbers)

    def process(self):
        with self.lock:
            return next(self.processes)

    def client(self, seed, requesters=None):
        rng, process = random.Random(seed), self.process()
        requesters = requesters or [Requester(n, self.prefix) for n in self.nodes]
        try:
            while not self.stopping.is_set():
                try:
                    ended = self.step(rng, process, rng.sample(requesters, len(requesters)))
                except (ValueError, KeyError, IndexError, TypeError) as e:
                    self.strange.append(f"malformed response: {e!r}")
                    ended = "info"
                if ended == "info":  # the operation can still take effect
                    process = self.process()
                self.stopping.wait(PAUSE_S if ended == "ok" else 5 * PAUSE_S)
        finally:
            for a in requesters:
                a.close()

    def do(self, requester, path, statements, took, **fields):
        """Sends one request. took(results) returns the fields of a success. Reads are never "info"."""
        reads = fields["f"] in ("read", "look", "members", "ledger", "final")
        named = {k: fields[k] for k in ("process", "f")}
        self.history.write(type="invoke", node=requester.node.number, **fields)
        try:
            results = requester.results(path, statements)
            self.history.write(type="ok", life=requester.node.life, **named, **took(results))
            return "ok"
        except Refused as e:
            self.history.write(type="fail", **named, words=str(e)[:120])
            return "fail"
        except Unknown as e:
            self.history.write(type="fail" if reads else "info", **named, words=str(e)[:120])
            return "info"

    def read_final(self, node, *queries):
        """Records the rows of each query, for a checker of checkers.py."""
        if self.do(Requester(node, self.prefix), "/db/query?level=strong", queries, lambda results: {"rows": [r.get("values", []) for r in results]},
                   process=0, f="final") != "ok":
            self.strange.append("the tables could not be read at the end")


class Register(Workload):
    name = "register"
    tables = ("CREATE TABLE register(k INTEGER PRIMARY KEY, v INTEGER)",)
    KEYS, OPS_PER_KEY = 4, 150

    def step(self, rng, process, requesters):
        number, requester = self.number(), requesters[0]
        key = number // (self.KEYS * self.OPS_PER_KEY) * self.KEYS + rng.randrange(self.KEYS)
        kind = rng.random()
        if kind < 0.5:
            level = rng.choice(["linearizable", "strong"])
            return self.do(requester, read_path(rng, level), [["SELECT v FROM register WHERE k=?", key]], self.seen,
                           process=process, f="read", key=key, level=level)
        if kind < 0.8:
            return self.do(requester, "/db/execute",
                           [["INSERT INTO register VALUES(?,?) ON CONFLICT(k) DO UPDATE SET v=excluded.v", key, number]],
                           lambda r: {}, process=process, f="write", key=key, value=number)
        expected = max(1, number - rng.randrange(1, 60))
        return self.do(requester, "/db/execute",
                       [["UPDATE register SET v=? WHERE k=? AND v=?", number, key, expected]],
                       lambda r: {"swapped": r[0].get("rows_affected", 0) == 1},
                       process=process, f="cas", key=key, value=number, expected=expected)

    @staticmethod
    def seen(results):
        values = results[0].get("values") or [[0]]
        return {"value": values[0][0]}

    def finish(self, node):
        """This workload needs no additional final reads."""


# Rows of the ledger: nothing is ever deleted, and a number that was rolled back is given again. Not counted: too slow.
LAST = "SELECT COALESCE(MAX(row),0) FROM ledger"


class Append(Workload):
    name = "append"
    tables = ("CREATE TABLE ledger(row INTEGER PRIMARY KEY AUTOINCREMENT, number INTEGER)",
              "CREATE TABLE kv(k INTEGER PRIMARY KEY, v INTEGER)")
    KEYS = 8

    def step(self, rng, process, requesters):
        key, requester = rng.randrange(self.KEYS), requesters[0]
        if rng.random() < 0.5:
            number = self.number()
            return self.do(requester, "/db/request?transaction",
                           [["INSERT INTO ledger(number) VALUES(?)", number],
                            ["INSERT INTO kv VALUES(?,?) ON CONFLICT(k) DO UPDATE SET v=excluded.v", key, number],
                            LAST],
                           lambda r: {"row": r[2]["values"][0][0]},
                           process=process, f="append", key=key, number=number, value=number)
        level = rng.choice(["none", "weak", "linearizable", "strong"])
        return self.do(requester, read_path(rng, level),
                       [[f"SELECT ({LAST}), COALESCE((SELECT v FROM kv WHERE k=?),0)", key]],
                       lambda r: {"row": r[0]["values"][0][0], "value": r[0]["values"][0][1]},
                       process=process, f="look", key=key, level=level)

    def finish(self, node):
        ended = self.do(Requester(node, self.prefix), "/db/query?level=strong", ["SELECT number FROM ledger ORDER BY row"],
                        lambda r: {"list": [v[0] for v in r[0].get("values") or []]}, process=0, f="ledger")
        if ended != "ok":
            self.strange.append("the ledger could not be read at the end")


class Set(Workload):
    name = "set"
    tables = ("CREATE TABLE members(s INTEGER, n INTEGER)", "CREATE INDEX members_of ON members(s)")
    SIZE = 500

    def step(self, rng, process, requesters):
        number, requester = self.number(), requesters[0]
        if rng.random() < 0.9:
            return self.do(requester, "/db/execute", [["INSERT INTO members VALUES(?,?)", number // self.SIZE, number]], lambda r: {},
                           process=process, f="add", key=number // self.SIZE, number=number)
        key = max(0, number // self.SIZE - rng.choice((0, 0, 0, 1, rng.randrange(1, 50))))
        return self.look(requester, process, rng.choice(["none", "linearizable", "strong"]), key)

    def look(self, requester, process, level, key):
        return self.do(requester, f"/db/query?level={level}", [["SELECT n FROM members WHERE s=?", key]],
                       lambda r: {"list": [v[0] for v in r[0].get("values") or []]},
                       process=process, f="members", key=key, level=level)

    def finish(self, node):
        requester = Requester(node, self.prefix)
        for key in range(self.number() // self.SIZE + 1):
            if self.look(requester, 0, "strong", key) != "ok":
                self.strange.append(f"set {key} could not be read at the end")


class Floats(Workload):
    name = "floats"
    tables = ("CREATE TABLE floats(number INTEGER PRIMARY KEY, v REAL)",)
    check = staticmethod(checkers.floats)
    EXACT = "printf('%!.20g', v)"
    arguments = [692]

    def start(self):
        """Selects the arguments for which the nodes compute different results."""
        sql = f"WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM c LIMIT 20000) SELECT {self.EXACT} FROM (SELECT sin(i) v FROM c)"
        computed = [json.loads(n.call("POST", "/db/query?level=none", [sql], 60)[1])["results"][0]["values"] for n in self.nodes]
        found = [i for i, values in enumerate(zip(*computed), 1) if any(v != values[0] for v in values)]
        if not found:
            self.doubts.append("all nodes compute the same values on this machine")
        self.arguments = found or self.arguments
        super().start()

    def step(self, rng, process, requesters):
        number = self.number()
        return self.do(requesters[0], "/db/request",
                       [[f"INSERT INTO floats VALUES(?, sin(?)) RETURNING {self.EXACT}", number, rng.choice(self.arguments)]],
                       lambda r: {"value": r[0]["values"][0][0]}, process=process, f="store", number=number)

    def finish(self, node):
        self.read_final(node, f"SELECT number, {self.EXACT} FROM floats")
