"""Workloads of transactions over several requests (/db/transaction). checkers.py checks their histories.

    bank    transfers that compute the new balances in the client; audits that read one account per request
    lists   one to four reads of lists and appends to lists

Half of the transactions send each request to a random node. A transaction is "info" only if its commit was sent and the response
does not tell the outcome. Each mount has one more client, a SQLite program that runs the same transactions."""
import contextlib
import json
import threading

import checkers
from mounts import Connection
from workloads import Refused, Unknown, Workload

WRITING_MODES = ("concurrent", "concurrent", "write", "exclusive", "deferred")


class Transaction:
    def __init__(self, rng, requesters):
        self.rng, self.requesters, self.path = rng, requesters, None

    def begin(self, mode):
        status, body = self.requesters[0].post(f"/db/transaction?mode={mode}")
        if status != 200:
            raise Refused(f"{status} {body[:200]!r}")
        self.path = "/db/transaction/" + json.loads(body)["transaction"]

    def rows(self, *statement):
        return self.rng.choice(self.requesters).results(self.path, [statement])[0].get("values", [])

    def commit(self):
        status, body = self.rng.choice(self.requesters).post(self.path + "/commit")
        if status != 200 or "error" in json.loads(body):
            raise (Refused if status == 409 else Unknown)(f"{status} {body[:200]!r}")

    def rollback(self):
        if self.path:
            with contextlib.suppress(Refused, Unknown):
                self.requesters[0].post(self.path + "/rollback")


class Transactions(Workload):
    ROLLED_BACK = 0.05  # share of the transactions that the client does not commit

    def add_program(self, mount, seed):
        """Adds a client on the mount, and returns its connection."""
        connection = Connection(mount, self.prefix)
        self.threads.append(threading.Thread(target=self.client, args=(f"{seed}/{self.name}/{mount.name}", [connection]), daemon=True))
        return connection

    def equal_on(self, connection):
        """Returns whether a mount shows the same rows as a node, in an intact file."""
        queries = ["PRAGMA integrity_check", *(f"SELECT * FROM {table.split('(')[0].split()[-1]}" for table in self.tables)]
        with contextlib.suppress(Refused):
            return all(connection.rows(sql) == self.nodes[0].request("POST", self.prefix + "/db/query?level=none", [sql]).rows() for sql in queries)
        return False

    def transact(self, rng, process, requesters, mode, body, **fields):
        """body(transaction) sends the statements, and returns what it has read as fields for the history."""
        named = {"process": process, "f": fields["f"]}
        if isinstance(requesters[0], Connection):
            transaction, fields["mount"] = requesters[0], requesters[0].name
            mode = {"concurrent": "deferred", "exclusive": "write"}.get(mode, mode)  # a program has only SQLite's locks
        else:
            transaction, fields["node"] = Transaction(rng, requesters if rng.random() < 0.5 else requesters[:1]), requesters[0].node.number
        self.history.write(type="invoke", process=process, mode=mode, **fields)
        ended, committing = "ok", False
        try:
            transaction.begin(mode)
            named.update(body(transaction))
            if rng.random() < self.ROLLED_BACK:
                raise Refused("rolled back by the client")
            committing = True
            transaction.commit()
        except (Refused, Unknown) as e:
            ended, named["words"] = "info" if committing and isinstance(e, Unknown) else "fail", str(e)[:120]
            if mode in ("exclusive", "read") and "conflict" in str(e):  # all others can be replayed
                self.strange.append(f"a conflict in mode {mode}: {e}")
            transaction.rollback()
        self.history.write(type=ended, **named)
        return ended


class Bank(Transactions):
    name = "bank"
    tables = ("CREATE TABLE accounts(id INTEGER PRIMARY KEY, balance INTEGER)", "CREATE TABLE transfers(number INTEGER)")
    rows = tuple(f"INSERT INTO accounts VALUES({i}, {b})" for i, b in enumerate(checkers.BALANCES))
    check = staticmethod(checkers.bank)
    ACCOUNTS = range(len(checkers.BALANCES))

    @staticmethod
    def balance(transaction, account):
        return transaction.rows("SELECT balance FROM accounts WHERE id=?", account)[0][0]

    def step(self, rng, process, requesters):
        if rng.random() < 0.25:
            return self.transact(rng, process, requesters, rng.choice((*WRITING_MODES, "read")),
                                 lambda t: {"balances": [self.balance(t, a) for a in self.ACCOUNTS]}, f="audit")
        number, accounts, amount = self.number(), rng.sample(self.ACCOUNTS, 2), rng.randrange(1, 20)

        def transfer(transaction):
            balances = [self.balance(transaction, a) for a in accounts]
            for account, balance in zip(accounts, (balances[0] - amount, balances[1] + amount)):
                transaction.rows("UPDATE accounts SET balance=? WHERE id=?", balance, account)
            transaction.rows("INSERT INTO transfers VALUES(?)", number)
            return {}

        return self.transact(rng, process, requesters, rng.choice(WRITING_MODES), transfer,
                             f="transfer", number=number, accounts=accounts, amount=amount)

    def finish(self, node):
        self.read_final(node, "SELECT number FROM transfers", "SELECT balance FROM accounts ORDER BY id")


class Lists(Transactions):
    name = "lists"
    tables = ("CREATE TABLE lists(k INTEGER PRIMARY KEY, v TEXT)",)
    check = staticmethod(checkers.lists)
    KEYS, NUMBERS_PER_KEY = 5, 60
    APPEND = "INSERT INTO lists VALUES(?1, json_array(?2)) ON CONFLICT(k) DO UPDATE SET v = json_insert(v, '$[#]', ?2)"

    def step(self, rng, process, requesters):
        first = self.number() // (self.KEYS * self.NUMBERS_PER_KEY) * self.KEYS
        steps = [[first + rng.randrange(self.KEYS), rng.choice((None, self.number()))] for _ in range(rng.randint(1, 4))]

        def run(transaction):
            reads = []
            for key, number in steps:
                if number is None:
                    found = transaction.rows("SELECT v FROM lists WHERE k=?", key)
                    reads.append(json.loads(found[0][0]) if found else [])
                else:
                    transaction.rows(self.APPEND, key, number)
            return {"reads": reads}

        return self.transact(rng, process, requesters, rng.choice(WRITING_MODES), run, f="steps", steps=steps)

    def finish(self, node):
        self.read_final(node, "SELECT k, v FROM lists")
