"""Executes the same random DDL and DML on three nodes and on plain SQLite of the same version, and compares rows, counts and errors.

The statements go to any node: alone to /db/request, to /db/transaction, and to a libSQL stream with and without BEGIN. Each seed is
an empty database and 300 statements; a failure prints its seed, which --seed repeats. plain_sqlite must be beside rqlited."""
import base64
import collections
import contextlib
import decimal
import json
import random
import re
import subprocess

import pytest

from harness import program, wait_equal_bytes
from harness.random_sql import Generator, quoted

pytestmark = pytest.mark.timeout(900)


STATEMENTS_PER_SEED = 300
seen = collections.Counter()


class Reference:
    def __init__(self, path):
        self.process = subprocess.Popen([path], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def run(self, sql):
        print(sql.encode().hex(), file=self.process.stdin, flush=True)
        result = json.loads(self.process.stdout.readline())
        result["rows"] = [[self.value(v) for v in row] for row in result["rows"]]
        result["error"] = result["error"] and bytes.fromhex(result["error"]).decode()
        return result

    @staticmethod
    def value(v):
        if not isinstance(v, str):
            return v
        return float.fromhex(v[1:]) if v[0] == "r" else bytes.fromhex(v[1:])

    def close(self):
        self.process.stdin.close()
        self.process.wait()


class Requests:
    """/db/request, or a transaction."""

    def __init__(self, client, transaction):
        self.client = client
        self.path = "/db/transaction/" + client.request("POST", "/db/transaction").json()["transaction"] if transaction else "/db/request"

    def run(self, sql):
        end = {"COMMIT": "/commit", "ROLLBACK": "/rollback"}.get(sql)
        answer = (self.client.request("POST", self.path + end) if end else self.client.request("POST", self.path + "?blob_array", [sql])).json()
        result = (answer.get("results") or [{}])[0]
        rows = [[bytes(v) if isinstance(v, list) else v for v in row] for row in result.get("values", [])]
        return answer.get("error") or result.get("error"), rows, None if "columns" in result else result.get("rows_affected", 0)


class Stream:
    def __init__(self, client):
        self.client, self.baton = client, None

    def run(self, sql):
        answer = self.client.request("POST", "/v2/pipeline", {"baton": self.baton, "requests": [{"type": "execute", "stmt": {"sql": sql}}]}).json()
        assert "results" in answer, f"{sql}: {answer}"
        self.baton, result = answer["baton"], answer["results"][0]
        if result["type"] == "error":
            return re.sub(r"^(SQLite|SQL input) error: | \(at offset \d+\)$", "", result["error"]["message"]), [], None
        result = result["response"]["result"]
        return None, [[self.value(v) for v in row] for row in result["rows"]], result["affected_row_count"]

    @staticmethod
    def value(v):
        if v["type"] == "blob":
            return base64.b64decode(v["base64"] + "==")
        return int(v["value"]) if v["type"] == "integer" else v.get("value")


def shown(v):
    """rqlite's JSON shows a real without a fraction like an integer, and a blob like text; other statements use typeof() and hex()."""
    if isinstance(v, float) and v.is_integer():
        return int(decimal.Decimal(repr(v)))
    if isinstance(v, bytes):
        v = v.decode(errors="replace")
    return re.sub("\ufffd+", "\ufffd", v) if isinstance(v, str) else v


def unordered(rows):
    return sorted(repr([shown(v) for v in row]) for row in rows)


def compare(route, reference, sql):
    """Returns true if a transaction is open afterwards."""
    expected = reference.run(sql)
    error, rows, changes = route.run(sql)
    seen["statements"] += 1
    seen["errors"] += error is not None
    where = f"{type(route).__name__}: {sql[:600]}\n"
    assert error == expected["error"], f"{where}error {error!r} instead of {expected['error']!r}"
    if error is None:
        assert unordered(rows) == unordered(expected["rows"]), f"{where}rows {rows!r:.600} instead of {expected['rows']!r:.600}"
        if changes is not None and re.match("INSERT|UPDATE|DELETE", sql):
            assert changes == expected["changes"], f"{where}{changes} changes instead of {expected['changes']}"
    return not expected["autocommit"]


def tables_of(reference):
    return [quoted(name.decode()) for name, in reference.run("SELECT name FROM sqlite_schema WHERE type='table' AND rootpage")["rows"]]


def settings_end(reference):
    for name in ("ignore_check_constraints", "legacy_alter_table", "recursive_triggers"):
        reference.run(f"PRAGMA {name}=OFF")


def run_seed(clients, reference, seed):
    generator, choices = Generator(seed, comparable=True), random.Random(seed)
    end = seen["statements"] + STATEMENTS_PER_SEED
    while seen["statements"] < end:
        client, stream, transaction = choices.choice(clients), choices.random() < 0.5, choices.random() < 0.5
        route = Stream(client) if stream else Requests(client, transaction)
        if stream:  # a new stream enforces foreign keys, whatever the other requests have set
            route.run(f"PRAGMA foreign_keys={reference.run('PRAGMA foreign_keys')['rows'][0][0]}")
        if transaction:
            compare(route, reference, "BEGIN") if stream else reference.run("BEGIN")
        for _ in range(choices.randrange(1, 12)):
            sql = generator.statement(reads=30)
            if transaction and choices.random() < 0.1:
                sql = choices.choice(["SAVEPOINT s", "SAVEPOINT s", "RELEASE s", "ROLLBACK TO s"])
            if (stream or transaction) and re.match("PRAGMA foreign_keys=", sql):
                continue  # it would belong to that connection only; the reference has one for all
            transaction = compare(route, reference, sql)
            if not stream and not transaction:
                settings_end(reference)
        if transaction and compare(route, reference, "COMMIT" if choices.random() < 0.8 else "ROLLBACK"):
            compare(route, reference, "ROLLBACK")  # a deferred foreign key has failed
        settings_end(reference)
    for table in tables_of(reference):
        columns = [quoted(row[1].decode()) for row in reference.run(f"PRAGMA table_xinfo({table})")["rows"]]
        if not re.search("_(data|idx|segdir|segments|stat)\"$", table):  # the layout of a full-text index follows from the transactions
            compare(Stream(choices.choice(clients)), reference, f"SELECT {', '.join(f'typeof({c}), hex({c})' for c in columns)} FROM {table}")


def test_same_results(cluster, options):
    nodes = cluster.three()
    clients, empty = [node.client(60) for node in nodes], nodes[0].request("GET", "/db/backup").body
    for seed in range(options.seed, options.seed + (options.rounds or 10)):
        print(f"--seed={seed}", flush=True)
        assert nodes[0].send("POST", "/db/load", empty, "application/octet-stream", 60).status == 200, nodes[0].tail()
        nodes[0].execute("PRAGMA foreign_keys=OFF")
        with contextlib.closing(Reference(program("plain_sqlite"))) as reference:
            run_seed(clients, reference, seed)
        wait_equal_bytes(nodes)
    print(f"{seen['statements']} statements; {seen['errors']} of them are equal errors")
