"""One round of the test: an empty database on the cluster and in the model, the random choices, and the comparisons."""
import collections
import json
import random
import re

from .model import Model
from .plain import text_of
from .refusals import Refusal
from .statement import Statement

# The second client leaves its table empty, so the model does not need its writes. Its id and count are unlike any of the workload.
OTHER_TABLE = "CREATE TABLE other_client(id INTEGER PRIMARY KEY)"
OTHER_WRITE = "INSERT INTO other_client SELECT 9000 + key FROM json_each(json_array(" + ", ".join("0" * 77) + ")); DELETE FROM other_client"
REQUESTS_SHOWN = 12


def same(what, actual, expected):
    """Compares representations, in which 1, 1.0 and True differ."""
    assert repr(actual) == repr(expected), f"{what}: {actual!r:.1500}\ninstead of {expected!r:.1500}"


def same_rows(what, actual, expected):
    """The order of rows depends on the query plan."""
    actual, expected = (collections.Counter(map(repr, rows)) for rows in (actual, expected))
    assert actual == expected, f"{what}: the node has {list(actual - expected)!r:.1500}\ninstead of {list(expected - actual)!r:.1500}"


class Trial:
    def __init__(self, clients, path, seed, workload, seen):
        """seen: a Counter for the comparisons of each kind."""
        self.clients, self.seen = clients, seen
        self.random = random.Random(seed)
        self.pick = self.random.choice
        self.workload = workload(self.random)
        self.model = Model(path)
        self.recent = collections.deque(maxlen=REQUESTS_SHOWN)
        self.model.foreign_keys = self.chance(0.7)
        for sql in OTHER_TABLE, *self.workload.setup, f"PRAGMA foreign_keys={int(self.model.foreign_keys)}":
            self.model.observer.rows(sql)
            clients[0].request("POST", "/db/execute", [sql]).result()

    def close(self):
        self.model.close()

    def chance(self, share):
        return self.random.random() < share

    # ---- statements

    def statements(self, groups, accepts=lambda statement: True):
        """Up to that many groups of the workload's statements, all of which are accepted."""
        count, chosen = self.random.randint(1, groups), []
        while count:
            group = self.workload.statements()
            if all(map(accepts, group)):
                chosen += group
                count -= 1
        return chosen

    def with_savepoint(self, statements):
        """Sometimes puts a savepoint around the first statements. Its name may be misspelled at the end."""
        if self.chance(0.7):
            return statements
        end = self.pick([["RELEASE s"], ["ROLLBACK TO s", "RELEASE s"], ["ROLLBACK TO s", "RELEASE s"], ["ROLLBACK TO s"], ["RELEASE z"]])
        count = self.random.randint(1, len(statements))
        return [Statement("SAVEPOINT s"), *statements[:count], *map(Statement, end), *statements[count:]]

    def script(self, accepts=lambda statement: True):
        """Statements inside and outside of transactions. Like most programs, it sends COMMIT whatever has failed."""
        script = []
        for _ in range(self.random.randint(1, 3)):
            statements = self.with_savepoint(self.statements(3, accepts))
            if self.chance(0.4):
                end = self.pick([["COMMIT"]] * 7 + [["ROLLBACK"], ["COMMIT", "ROLLBACK"], []])
                statements = [Statement(self.pick(["BEGIN", "BEGIN IMMEDIATE"])), *statements, *map(Statement, end)]
            script += filter(accepts, statements)
        return script

    # ---- requests

    def post(self, client, path, body=None):
        self.recent.append(f"POST {path} to port {client.port}: {body if isinstance(body, bytes) else json.dumps(body, ensure_ascii=False)}")
        response = client.request("POST", path, body)
        self.recent[-1] += f"\n  {response.status} {response.text:.2000}"
        return response

    def let_other_client_write(self):
        self.pick(self.clients).request("POST", "/db/execute", [OTHER_WRITE]).result()

    # ---- comparisons

    def check_error(self, expected, error, is_whole_text=True):
        """Returns true if both have succeeded."""
        what = expected.statement.sql if expected.statement else "the request"
        self.seen["results"] += 1
        if error is None:
            assert not expected.errors, f"{what}: success instead of {expected.errors}"
            return True
        for reason in expected.errors:
            if isinstance(reason, Refusal) and re.search(reason.value, error):
                self.seen[reason] += 1
                return False
            if isinstance(reason, str) and (reason == error if is_whole_text else reason in error):
                self.seen["errors of SQLite"] += 1
                return False
        raise AssertionError(f"{what}: {error!r} instead of {expected.errors or 'success'}")

    def check_counts(self, expected, changes, rowid):
        """rowid: None if the API reports none for this statement."""
        same(f"{expected.statement.sql}: the count", changes, expected.changes)
        if rowid is not None and self.workload.compares_ids:
            same(f"{expected.statement.sql}: the id", rowid, expected.rowid)

    def check_content(self):
        """Another client must see exactly what the model has committed."""
        query = self.model.content_query()
        rows = self.pick(self.clients).request("POST", "/db/query", [query]).rows()
        same_rows("the content", [[row if isinstance(row, str) else text_of(bytes(row))] for row, in rows], self.model.observer.rows(query))
