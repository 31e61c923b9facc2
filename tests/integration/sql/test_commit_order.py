"""Interleaves random transactions of all modes on a node. Python's SQLite executes those that commit, one after the other in the
order of their commits, and must have the same results and the same content (internals/transactions.md, "Suspend and replay").

It generates its own ids, except for the unordered tables of a database with concurrent transactions. It gets the random values and
times that the client was told. One thread sends all requests, so the order is known."""
import collections
import contextlib
import random
import sqlite3

import pytest

from harness.transactions import Database, RolledBack

SCHEMA = """
CREATE TABLE users(id INTEGER PRIMARY KEY AUTOINCREMENT, name UNIQUE, credit DEFAULT 5 CHECK(credit >= 0));
CREATE TABLE posts(id INTEGER PRIMARY KEY, user REFERENCES users ON DELETE CASCADE, body);
CREATE TABLE likes(post REFERENCES posts DEFERRABLE INITIALLY DEFERRED);
CREATE TABLE tokens(id INTEGER PRIMARY KEY, secret, made);
CREATE TABLE totals(k PRIMARY KEY, n) WITHOUT ROWID;
CREATE TABLE audit(user, old, new);
CREATE TABLE ledger(id INTEGER PRIMARY KEY, amount, balance);
CREATE TABLE outbox(id INTEGER PRIMARY KEY AUTOINCREMENT, message);
CREATE TABLE rqlite_ordered_tables(name TEXT PRIMARY KEY);
INSERT INTO rqlite_ordered_tables VALUES('ledger'), ('outbox');
CREATE TRIGGER booked AFTER INSERT ON ledger BEGIN
    UPDATE ledger SET balance = (SELECT sum(amount) FROM ledger WHERE id <= new.id) WHERE id = new.id;
END;
CREATE VIRTUAL TABLE search USING fts5(body, content=posts, content_rowid=id);
CREATE TRIGGER posted AFTER INSERT ON posts BEGIN
    INSERT INTO search(rowid, body) VALUES(new.id, new.body);
    INSERT INTO totals VALUES(-1, 1) ON CONFLICT DO UPDATE SET n = n + 1;
END;
CREATE TRIGGER removed AFTER DELETE ON posts BEGIN INSERT INTO search(search, rowid, body) VALUES('delete', old.id, old.body); END;
CREATE TRIGGER paid AFTER UPDATE ON users BEGIN
    INSERT INTO audit VALUES(new.id, old.credit, new.credit);
    SELECT RAISE(ABORT, 'too much credit') WHERE new.credit > 12;
END"""
WORDS = "ash beech cedar elm fir larch maple oak pine yew".split()
CONTENT = ["SELECT * FROM users ORDER BY id", "SELECT * FROM posts", "SELECT * FROM likes ORDER BY 1", "SELECT * FROM tokens",
           "SELECT * FROM totals", "SELECT * FROM audit ORDER BY 1, 2, 3", "PRAGMA integrity_check", "PRAGMA foreign_key_check",
           "SELECT * FROM ledger", "SELECT * FROM outbox", *(f"SELECT rowid FROM search('{word}')" for word in WORDS)]
READS = ["SELECT * FROM users WHERE name = {name}",
         "SELECT credit > 2 FROM users WHERE id = {user}",
         "SELECT p.id, body, name FROM posts p JOIN users u ON u.id = user WHERE user = {user} ORDER BY 1",
         "SELECT rowid, highlight(search, 0, '<', '>') FROM search('{words}') ORDER BY 1",
         "SELECT n FROM totals WHERE k = {small}",
         "SELECT * FROM tokens ORDER BY id DESC LIMIT 1",
         "SELECT * FROM outbox ORDER BY id DESC LIMIT 1",
         "SELECT count(*), total(new) FROM audit WHERE user = {user}"]
# The node chooses the value of each $name. A statement with RETURNING returns them first, in this order.
CHOSEN = {"$id": "NULL", "$random": "random()", "$now": "strftime('%Y-%m-%d %H:%M:%f')"}
WRITES = ["INSERT INTO users(id, name) VALUES($id, {name})",
          "INSERT INTO users(id, name) VALUES($id, {name}) ON CONFLICT(name) DO UPDATE SET credit = credit + 1 RETURNING id",
          "INSERT INTO posts VALUES($id, {user}, '{words}')",
          "INSERT INTO posts SELECT $id, id, '{words}' FROM users WHERE name = {name} RETURNING id, user",
          "INSERT INTO posts VALUES({post} + 1, {user}, '{words}')",
          "INSERT INTO tokens VALUES($id, $random, $now) RETURNING *",
          "INSERT INTO totals VALUES({small}, 0.25) ON CONFLICT DO UPDATE SET n = (n * 3) % 101 + 0.5",
          "INSERT INTO likes VALUES({post})",
          "INSERT INTO ledger(amount) VALUES({small})",
          "INSERT INTO outbox(message) VALUES('{words}') RETURNING id",
          "UPDATE users SET credit = credit + {small} - 4 WHERE name % 8 = {small}",
          "UPDATE users SET credit = credit - 1.5 WHERE id = {user} RETURNING credit",
          "DELETE FROM posts WHERE id = {post}",
          "DELETE FROM users WHERE name = {name}"]
SAVEPOINTS = ["SAVEPOINT s", "SAVEPOINT s", "ROLLBACK TO s", "ROLLBACK TO s", "RELEASE s"]
REPAIR = "DELETE FROM likes WHERE post NOT IN (SELECT id FROM posts)"
NEWEST = ["INSERT INTO tokens VALUES($id, $random, $now) RETURNING *",
          "INSERT INTO totals VALUES(-2, (SELECT max(id) FROM tokens)) ON CONFLICT DO UPDATE SET n = excluded.n"]
DEFAULT_MODES = ["write", "write", "deferred", "deferred", "read", "exclusive", "none"]
ALL_MODES = ["concurrent"] * 6 + DEFAULT_MODES


def counts_rows(sql):
    return sql.startswith(("INSERT", "UPDATE", "DELETE")) and "RETURNING" not in sql


def filled(sql, values):
    for name, value in zip(CHOSEN, values):
        sql = sql.replace(name, value)
    return sql


def result_on(plain, sql):
    """An error, a number of changed rows, or rows."""
    try:
        cursor = plain.execute(sql)
        return cursor.rowcount if counts_rows(sql) else [list(row) for row in cursor]
    except sqlite3.Error as error:
        return str(error)


class Comparison:
    def __init__(self, node, seed, modes):
        self.modes = modes
        self.rng, self.db, self.counts = random.Random(seed), Database(node, SCHEMA), collections.Counter()
        self.plain = sqlite3.connect(":memory:", isolation_level=None)
        self.plain.executescript("PRAGMA foreign_keys=ON;" + SCHEMA)
        self.ids = collections.defaultdict(lambda: [1])  # by table; also those that were not committed
        self.commits = 0

    def send(self, to, templates):
        """Sends one request. Returns the SQL for plain SQLite and the result of each statement."""
        rng, seen = self.rng, []
        texts = [t.format(name=rng.randrange(24), small=rng.randrange(8), words=" ".join(rng.sample(WORDS, 2)),
                          user=rng.choice(self.ids["users"][-6:]), post=rng.choice(self.ids["posts"][-4:])) for t in templates]
        results = to.post([filled(sql, CHOSEN.values()) for sql in texts]).json()["results"]
        assert len(results) == len(texts)
        for sql, result in zip(texts, results):
            chosen = result.get("values", [[result.get("last_insert_id")]])[0]
            if "$id" in sql and chosen[0]:
                self.ids[sql.split()[2].partition("(")[0]].append(chosen[0])
            success = result.get("rows_affected", 0) if counts_rows(sql) else result.get("values", [])
            if "concurrent" not in self.modes:
                sql = sql.replace("$id", "NULL")
            seen.append((filled(sql, ("NULL" if v is None else repr(v) for v in chosen)), result.get("error", success)))
        return seen

    def compare(self, seen, plain=None):
        for sql, result in seen:
            assert result_on(plain or self.plain, sql) == result, f"{sql} in {seen}"
            if isinstance(result, str):
                self.counts[f"error of {sql.split()[0]}"] += 1

    def copy(self):
        copy = sqlite3.connect(":memory:", isolation_level=None)
        self.plain.backup(copy)
        copy.execute("PRAGMA foreign_keys=ON")
        return contextlib.closing(copy)

    def check_conflict(self, seen, error):
        """A result must really differ now. After an INSERT that could be the rowid, which the node has reserved."""
        if "has inserted a row after" in error:
            self.counts["later row"] += 1
        elif not any(sql.startswith("INSERT") for sql, _ in seen):
            with self.copy() as plain:
                assert any(result_on(plain, sql) != result for sql, result in seen), f"a needless conflict: {seen}"
            self.counts["verified conflict"] += 1

    def pause(self, mode):
        """Another write ends a transaction that has the writer, so most of those do not pause."""
        if mode == "concurrent" or self.rng.random() < 0.1:
            yield

    def snapshot_reads(self, t, seen):
        with self.copy() as snapshot:
            for _ in range(self.rng.randint(1, 2)):
                seen += self.send(t, [self.rng.choice(READS)])
                self.compare(seen[-1:], snapshot)
                yield

    def newest_row(self, t, mode, seen):
        """The highest id is that of the transaction's own row."""
        seen += self.send(t, NEWEST[:1])
        [[own, _, _]] = seen[-1][1]
        yield from self.pause(mode)
        seen += self.send(t, NEWEST[1:])
        yield from self.pause(mode)
        seen += self.send(t, ["SELECT n FROM totals WHERE k = -2"])
        assert seen[-1][1] == [[own]]

    def transaction(self, mode):
        """Yields between its requests."""
        rng, t, seen, commits_before = self.rng, self.db.begin(mode), [("BEGIN", [])], self.commits
        try:
            if mode in ("read", "deferred"):
                yield from self.snapshot_reads(t, seen)
            if mode == "read":
                t.commit()
                return
            if rng.random() < 0.2:
                yield from self.newest_row(t, mode, seen)
            for i in range(rng.randint(1, 5)):
                seen += self.send(t, rng.choices(WRITES if i == 0 else READS + WRITES + SAVEPOINTS, k=rng.randint(1, 2)))
                yield from self.pause(mode)
            if rng.random() < 0.05:
                t.rollback()
                return
            while error := t.try_commit():
                seen.append(("COMMIT", error))
                yield from self.pause(mode)
                seen += self.send(t, [REPAIR])
        except RolledBack as error:
            if "-tx-lock-idle" in str(error):
                assert mode not in ("concurrent", "read")
            else:
                assert str(error).startswith("conflict:")
                assert mode in ("concurrent", "deferred")
                assert self.commits > commits_before, f"a conflict without another commit: {error}: {seen}"
                self.check_conflict(seen, str(error))
            t.post(suffix="/rollback")
            return
        self.compare([*seen, ("COMMIT", [])])
        self.counts[f"{mode} after another commit" if self.commits > commits_before else mode] += 1
        self.commits += 1

    def client(self, count):
        for mode in self.rng.choices(self.modes, k=count):
            if mode == "none":
                self.compare(self.send(self.db, [self.rng.choice(WRITES)]))
                self.commits += 1
            else:
                yield from self.transaction(mode)

    def run(self):
        clients = [self.client(50) for _ in range(5)]
        while clients:
            client = self.rng.choice(clients)
            if next(client, "done"):
                clients.remove(client)
        self.compare(self.send(self.db, CONTENT))
        self.db("INSERT INTO search(search, rank) VALUES('integrity-check', 1)")
        if "concurrent" not in self.modes:
            assert self.db("SELECT * FROM tokens a, tokens b WHERE a.id < b.id AND a.made > b.made") == []
        self.plain.close()
        return self.counts


@pytest.mark.parametrize("rounds", [2, pytest.param(40, marks=pytest.mark.slow)])
def test_equal_to_serial_execution(cluster, options, rounds):
    node, counts = cluster.start(flags=["-fk", "-tx-lock-idle=1ms"]), collections.Counter()
    for seed in range(options.seed, options.seed + (options.rounds or rounds)):
        print(f"seed {seed}")
        for modes in (DEFAULT_MODES, ALL_MODES):
            counts += Comparison(node, seed, modes).run()
    print(dict(counts))
    assert counts.keys() >= {"concurrent after another commit", "deferred after another commit", "write", "exclusive",
                             "error of COMMIT", "error of INSERT", "verified conflict", "later row"}
