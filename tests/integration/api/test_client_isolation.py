"""Clients share SQLite connections, but cannot affect or predict each other through them (docs/reference/sql.md)."""
import struct

import pytest

SETTINGS = ["ignore_check_constraints", "recursive_triggers", "legacy_alter_table", "reverse_unordered_selects", "defer_foreign_keys"]
TEMPORARY = ["CREATE TEMP TABLE u(x)", "CREATE TABLE 'TEMP'.u(x)", "CREATE TABLE IF NOT EXISTS [temp] . u AS SELECT 1 x", "CREATE VIEW temp.u AS SELECT 1",
             "CREATE VIRTUAL TABLE temp.u USING fts5(x)", "CREATE TEMPORARY TRIGGER g AFTER INSERT ON t BEGIN DELETE FROM t; END",
             "CREATE TRIGGER temp.g AFTER INSERT ON main.t BEGIN DELETE FROM t; END"]
ENDLESS = "WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT 1 FROM c) SELECT count(*) FROM c"


def test_no_setting_but_foreign_keys_outlives_its_request(cluster):
    node = cluster.start()
    node.execute("CREATE TABLE t(x CHECK (x > 0))")
    ignored = ["automatic_index=0", "trusted_schema=0", "analysis_limit=1", "cell_size_check=1", "temp_store=2"]
    settings = [f"PRAGMA {setting}" for setting in (*ignored, *(f"{name}=1" for name in SETTINGS))]
    show = [setting.split("=")[0] for setting in reversed(settings)]

    def state():
        return [node.request("POST", path, [*show, "DELETE FROM t"]).json()["results"][:-1] for path in ("/db/request", "/db/query")]

    before = state()
    for path, more in [("/db/execute", []), ("/db/request?transaction", []), ("/db/execute?queue&wait", []), ("/db/query", []), ("/db/execute", ["BEGIN"]),
                       ("/db/execute?db_timeout=50ms", [ENDLESS])]:
        node.request("POST", path, settings + more)
        assert state() == before, (path, more)
    assert "error" not in node.request("POST", "/db/execute", [*settings, "INSERT INTO t VALUES(0)", "PRAGMA foreign_keys=ON"]).text
    assert "CHECK constraint failed" in node.request("POST", "/db/execute", ["INSERT INTO t VALUES(0)"]).text
    assert node.rows("PRAGMA foreign_keys") == [[1]]


@pytest.mark.parametrize("parameter", ["", "queue"])
def test_settings_and_temporary_objects_do_not_reach_the_next_request(cluster, parameter):
    node = cluster.start(flags=["-write-queue-timeout", "100ms"])
    node.execute("CREATE TABLE t(x CHECK (x > 0))")
    for n, sql in enumerate([*TEMPORARY, "PRAGMA ignore_check_constraints=ON; SELECT 1", "EXPLAIN PRAGMA ignore_check_constraints=ON; SELECT 1"], 1):
        assert "error" not in node.request("POST", f"/db/execute?{parameter}", [sql]).text
        node.request("POST", f"/db/execute?{parameter}&wait", ["INSERT INTO t VALUES(1)", "INSERT INTO t VALUES(0)"])
        assert node.rows("SELECT x FROM t") == [[1]] * n, sql
        assert "no such table" in node.request("POST", "/db/execute", ["DELETE FROM u"]).text, sql


@pytest.mark.parametrize("sql", ["CREATE TEMP TABLE T(x)", "CREATE VIEW temp.t AS SELECT 1", "CREATE TEMP TABLE u(x); CREATE TABLE u(x)"])
def test_a_temporary_object_cannot_hide_a_stored_one(cluster, sql):
    node = cluster.start()
    node.execute("CREATE TABLE t(x)")
    assert "give it another name" in node.request("POST", "/db/execute", [f"BEGIN; {sql}; COMMIT"]).text
    assert node.rows("SELECT name FROM sqlite_schema") == [["t"]]


def linear_rank(data):
    """Undoes the output function of xoshiro256**, our fast generator, and returns the rank over GF(2) of the pieces of 512 bits.
    If it is lower than 512, some values follow from the others."""
    basis = {}
    for piece in struct.iter_unpack("<8Q", data):
        vector = 0
        for word in piece:
            rotated = word * pow(9, -1, 2**64) % 2**64
            vector = vector << 64 | (rotated >> 7 | rotated << 57) * pow(5, -1, 2**64) % 2**64
        while vector.bit_length() in basis:
            vector ^= basis[vector.bit_length()]
        if vector:
            basis[vector.bit_length()] = vector
    return len(basis)


def test_random_values_do_not_follow_from_other_ones(cluster):
    node, seen = cluster.start(), []
    node.execute("CREATE TABLE t(token)")
    select = "WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT 1 FROM c) SELECT hex(randomblob(16)) FROM c LIMIT 2400"
    for _ in range(2):
        node.kill()
        node.start().wait_ready()
        transaction = "/db/transaction/" + node.request("POST", "/db/transaction?mode=deferred").json()["transaction"]
        for path, sql in [("/db/query", select), ("/db/request", f"INSERT INTO t {select} RETURNING token"), (transaction, select), (transaction, select),
                          (transaction, f"INSERT INTO t {select} RETURNING token")]:
            tokens = [token for token, in node.request("POST", path, [sql]).json()["results"][0]["values"]]
            assert linear_rank(bytes.fromhex("".join(tokens))) == 512, (path, sql)
            seen += tokens
    assert len(set(seen)) == len(seen)
