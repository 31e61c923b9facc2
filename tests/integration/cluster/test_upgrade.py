"""D7.16: a rolling upgrade of SQLite under writers, with kill -9 between. See former_program() for the older program.

Three nodes start with the former program. Writers insert rows with values that the versions compute differently, and update rows
whose price is in an index on an expression; each response contains the stored values. Then each node in turn is killed with
SIGKILL and started with the new program; between two of them another node is killed and started again as it was.

Required: each value that a client has received is unchanged on all nodes, all nodes have equal rows, PRAGMA integrity_check
finds nothing, and each killed node is ready again."""
import random
import time

import pytest

from common import BOTH_MODES, former_program
from harness import Writers, wait_equal, wait_leader

pytestmark = pytest.mark.slow


INSERT = ("INSERT INTO sales(price, rounded, day, label) VALUES(?, round(1.005,2), date('2024-02-30'), 'r' || (?2 / 3.0))"
          " RETURNING id, price, rounded, day, label")
UPDATE = "UPDATE sales SET price = price + 1 WHERE id = ? RETURNING id, price, rounded, day, label"


class Sales:
    """Inserts rows and updates them. One thread uses it, so the last acknowledged values of each row are known."""

    def __init__(self, seed):
        self.random, self.rows, self.unknown = random.Random(seed), {}, set()

    def send(self, client, _):
        if self.rows and self.random.random() < 0.3:
            statement = [UPDATE, self.random.choice(list(self.rows))]
            self.unknown.add(statement[1])
        else:
            statement = [INSERT, self.random.randrange(100000) / 1000, self.random.randrange(1000)]
        response = client.request("POST", "/db/execute", [statement])
        if b'"values"' in response.body:
            [values] = response.rows()
            self.rows[values[0]] = values
            self.unknown.discard(values[0])
        return response

    def check(self, held):
        for number, values in self.rows.items():
            first = 2 if number in self.unknown else 0  # its price may have been updated
            assert held[number][first:] == values[first:]


@BOTH_MODES
def test_rolling_upgrade(cluster, options, flags):
    choices, new, cluster.binary = random.Random(options.seed), cluster.binary, former_program()
    nodes = cluster.three(flags)
    nodes[0].execute("CREATE TABLE sales(id INTEGER PRIMARY KEY, price REAL, rounded REAL, day TEXT, label TEXT)")
    nodes[0].execute("CREATE INDEX sales_rounded ON sales(round(price, 2), date(day, '+1 day'))")
    sales = [Sales(options.seed * 100 + i) for i in range(6)]
    writers = [Writers([nodes[i % 3]], send=each.send) for i, each in enumerate(sales)]

    def restart(node, binary):
        node.kill()
        node.binary = binary
        node.start().wait_ready(60)
        time.sleep(2)

    time.sleep(2)
    for i, node in enumerate(choices.sample(nodes, 3)):
        restart(node, new)
        if i < 2:
            other = choices.choice([n for n in nodes if n is not node])
            restart(other, other.binary)
    for each in writers:
        assert each.stop()
    wait_leader(nodes)
    wait_equal(nodes)
    for node in nodes:
        held = {row[0]: row for row in node.rows("SELECT id, price, rounded, day, label FROM sales")}
        for each in sales:
            each.check(held)
        assert node.rows("PRAGMA integrity_check") == [["ok"]]
