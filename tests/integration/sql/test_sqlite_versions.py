"""Results that depend on the version of SQLite."""
import re

import pytest

from common import execute, former_program, query


@pytest.mark.quick
def test_literal_equals_parameter(cluster):
    node = cluster.start()
    numbers = [0.002877, 0.1, 1.005, 123456.789, 5e-324, 1.7976931348623157e308]
    execute(node, "CREATE TABLE m(v REAL)", *[["INSERT INTO m VALUES(?)", v] for v in numbers])
    for v in numbers:
        assert query(node, f"SELECT count(*) FROM m WHERE v={v!r}")[0].get("values") == [[1]], f"rows with v={v!r}"


def test_newer_functions_exist(cluster):
    node = cluster.start()
    for expression, value in {
            "(SELECT string_agg(x, ',' ORDER BY x DESC) FROM (SELECT 1 AS x UNION SELECT 2))": "2,1",
            "concat_ws('-',1,2)": "1-2", "concat('a',NULL,1)": "a1", "octet_length('é')": 2, "hex(unhex('41'))": "41",
            "iif(1,2)": 2, "'[1,2,3]' ->> -1": 3, "json(jsonb('[1, 2]'))": "[1,2]",
            "timediff('2024-03-01','2024-02-28')": "+0000-00-02 00:00:00.000",
            "datetime(0.25,'unixepoch','subsec')": "1970-01-01 00:00:00.250"}.items():
        assert query(node, f"SELECT {expression}")[0].get("values") == [[value]], expression
    v = query(node, "SELECT strftime('%F','now')")[0].get("values")
    assert v, "strftime('%F','now')"
    assert re.fullmatch(r"\d{4}-\d\d-\d\d", v[0][0] or ""), "strftime('%F','now')"


SOLD = "SELECT rounded, day FROM sold"


def sell(cluster, former):
    """A node of the former program with values that versions compute differently."""
    node, new = cluster.node("1"), cluster.binary
    node.binary = former
    node.start().wait_ready()
    execute(node, "CREATE TABLE sold(price REAL, rounded REAL, day TEXT)", "CREATE INDEX sold_day ON sold(date(day, price || ' days'))",
            "CREATE INDEX sold_price ON sold(round(price,2))",
            "INSERT INTO sold VALUES(1.005, round(1.005,2), date('2024-02-30')), (2.675, round(2.675,2), date('2023-02-31'))")
    return node, new, query(node, SOLD)[0]["values"]


@pytest.mark.slow
def test_values_survive_a_kill_and_an_upgrade(cluster):
    former = former_program()
    node, new, values = sell(cluster, former)
    node.kill()
    node.binary = new
    node.start().wait_ready()
    assert query(node, SOLD)[0]["values"] == values, "values"


@pytest.mark.slow
def test_indexes_on_expressions_survive_an_upgrade(cluster):
    former = former_program()
    node, new, _ = sell(cluster, former)
    node.terminate()
    node.binary = new
    node.start().wait_ready()
    assert execute(node, "UPDATE sold SET price=price+1").json()["results"][0].get("rows_affected") == 2, "rows that UPDATE changed"
    assert query(node, "PRAGMA integrity_check")[0]["values"] == [["ok"]], "integrity_check"
