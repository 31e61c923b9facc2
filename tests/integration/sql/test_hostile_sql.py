"""Unusual schemas and statements fail their request, and never the node. The scenario `hostile_sql` of the simulator and
fuzz/fuzz_schema.c generate many more."""
import contextlib
import sqlite3

import pytest

from harness import librqlite, wait_equal_bytes


def assert_healthy(node):
    node.execute("CREATE TABLE healthy(x); DROP TABLE healthy")
    assert node.status("store.snapshot.repair.begun") == 0


def test_dropping_a_view_without_its_table_as_a_table_is_an_sql_error(cluster):
    nodes = cluster.three()
    nodes[0].execute("CREATE TABLE b(a); CREATE VIEW items AS SELECT a FROM b; DROP TABLE b; CREATE TABLE items_new(a)")
    for node in nodes:
        response = node.request("POST", "/v2/pipeline", {"requests": [{"type": "execute", "stmt": {"sql": "DROP TABLE IF EXISTS items"}}]})
        assert response.json()["results"][0]["type"] == "error"
    assert_healthy(nodes[0])
    wait_equal_bytes(nodes)


def test_a_dump_of_tables_that_a_client_has_made_inconsistent_is_no_damage_of_the_node(cluster):
    node = cluster.start()
    node.execute("CREATE TABLE t(x); INSERT INTO t VALUES(1)")
    with contextlib.closing(librqlite.connect(librqlite.urls([node]))) as db:
        db.execute("PRAGMA writable_schema=ON")
        db.execute("UPDATE sqlite_schema SET sql='CREATE TABLE t(x PRIMARY KEY) WITHOUT ROWID'")
    assert "malformed" in node.request("GET", "/db/backup?fmt=sql").text
    assert_healthy(node)


def test_a_loaded_trigger_on_a_shadow_table_blocks_no_write(cluster):
    node = cluster.start()
    dump = "CREATE VIRTUAL TABLE f USING fts5(x); CREATE TRIGGER noted AFTER INSERT ON f_content BEGIN SELECT 1; END;"
    node.send("POST", "/db/load", dump, "text/plain").result()
    node.execute("BEGIN; CREATE TABLE t(x); ROLLBACK")
    assert_healthy(node)
    assert "may not be modified" in node.request("POST", "/db/execute", ["DELETE FROM f_content"]).text


def test_a_loaded_trigger_on_a_shadow_table_blocks_no_statement_of_libsql(cluster):
    node = cluster.start(flags=["-fk", "-fk-rebuild-prefix", "new_"])
    dump = "CREATE VIRTUAL TABLE f USING fts5(x); CREATE TRIGGER noted AFTER INSERT ON f_content BEGIN SELECT 1; END;"
    node.send("POST", "/db/load", dump + "CREATE TABLE t(v F32_BLOB(2));", "text/plain").result()
    for _ in range(2):  # the second INSERT is from the cache of statements
        node.execute("INSERT INTO t VALUES(NULL)")
        assert "NOT NULL" in node.request("POST", "/db/execute", ["ALTER TABLE t ALTER COLUMN v TO v NOT NULL"]).text
    for sql in ("CREATE INDEX i ON t(libsql_vector_idx(v))", "DROP TABLE t"):
        node.execute(f"BEGIN; CREATE TABLE u(x); ROLLBACK; {sql}")


def test_explain_shows_no_address_of_the_node(cluster):
    node = cluster.start()
    rows = node.request("POST", "/db/query", ["EXPLAIN SELECT 'vtab:text' FROM json_each('[]')"]).json()["results"][0]["values"]
    assert {row[5] for row in rows if "vtab" in str(row[5])} == {"vtab:text"}


def test_a_failed_replace_keeps_the_row_in_its_index(cluster):
    """SQLite 3.53.4 loses it."""
    node = cluster.start()
    node.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, n INT) STRICT; CREATE INDEX i ON t(n); INSERT INTO t VALUES(1, 5)")
    assert "cannot store" in node.request("POST", "/db/execute", ["BEGIN", "REPLACE INTO t VALUES(1, 'five')", "COMMIT"]).text
    assert node.rows("SELECT id FROM t WHERE n = 5") == [[1]]


# The content of `middle` comes from a full-text table. Each case adds a full-text table whose content comes from `middle`.
MIDDLE = "CREATE VIRTUAL TABLE first USING fts5(x); CREATE VIRTUAL TABLE middle USING fts5(x, content=first);"
CHAINS = [
    "CREATE VIRTUAL TABLE last USING fts5(x, content=middle)",
    "CREATE VIRTUAL TABLE last USING 'FTS5'(x, Cont = 'Middle')",
    "CREATE VIRTUAL TABLE last USING fts4(x VARCHAR(1,2), content=[middle])",
    "CREATE VIRTUAL TABLE last USING fts5(x, content=v); CREATE VIEW v AS SELECT x FROM middle",
    "CREATE VIRTUAL TABLE last USING fts5(x, content=v); CREATE VIEW v AS SELECT 1 AS x FROM t, middle; CREATE TABLE t(y)",
    "CREATE VIRTUAL TABLE last USING fts5(x, content=v); CREATE VIEW v AS SELECT t.x FROM t JOIN main.middle USING(x)",
    "CREATE VIEW w AS SELECT 1 FROM (SELECT 1 WHERE 2), (t, 'middle'); CREATE VIEW v AS SELECT 1 IN w AS x;"
    "CREATE VIRTUAL TABLE last USING fts5(x, content=v)",
    "CREATE VIRTUAL TABLE last USING fts5(x, content=other); ALTER TABLE middle RENAME TO other",
]
CHAIN_REFUSAL = "the content of a full-text table comes from a full-text table"


@pytest.mark.parametrize("chain", CHAINS)
def test_a_chain_of_full_text_tables_is_refused_on_every_route(cluster, tmp_path, chain):
    node = cluster.start()
    with contextlib.closing(sqlite3.connect(tmp_path / "chain.db")) as db:
        db.executescript(MIDDLE + chain)
    assert CHAIN_REFUSAL in node.send("POST", "/db/load", (tmp_path / "chain.db").read_bytes(), "application/octet-stream").text
    assert CHAIN_REFUSAL in node.send("POST", "/db/load", MIDDLE + chain, "text/plain").text
    node.execute(MIDDLE)
    schema = node.rows("SELECT sql FROM sqlite_schema")
    assert CHAIN_REFUSAL in node.request("POST", "/db/execute", [chain]).text
    assert CHAIN_REFUSAL in node.request("POST", "/v2/pipeline", {"requests": [{"type": "sequence", "sql": f"BEGIN; {chain}; COMMIT"}]}).text
    with contextlib.closing(librqlite.connect(librqlite.urls([node]))) as db, pytest.raises(sqlite3.DatabaseError):
        db.executescript(f"BEGIN; {chain}; COMMIT")
    assert node.rows("SELECT sql FROM sqlite_schema") == schema
    assert_healthy(node)


def test_a_chain_of_full_text_tables_is_refused_in_the_schema_temp_and_in_a_dump(cluster):
    node = cluster.start()
    assert CHAIN_REFUSAL in node.request("POST", "/db/execute", [(MIDDLE + CHAINS[0]).replace("TABLE ", "TABLE temp.")]).text
    node.execute(MIDDLE)
    dump = f"INSERT INTO sqlite_schema VALUES('table','last','last',0,'{CHAINS[0]}');"
    assert CHAIN_REFUSAL in node.send("POST", "/db/load", dump, "text/plain").text
    assert_healthy(node)


def test_full_text_tables_may_get_their_content_from_views_and_virtual_tables(cluster):
    node = cluster.start()
    node.execute(
        "CREATE TABLE docs(id INTEGER PRIMARY KEY, tags); INSERT INTO docs VALUES(1, '[\"red\"]');"
        "CREATE VIEW tags AS SELECT docs.id, value AS x FROM docs, json_each(tags);"
        "CREATE VIRTUAL TABLE by_tag USING fts5(x, content=tags, content_rowid=id);"
        "INSERT INTO by_tag(rowid, x) SELECT * FROM tags;"
        "CREATE VIRTUAL TABLE words USING fts5(tags, content=docs); CREATE VIRTUAL TABLE parts USING fts5(tags, content=words)"
    )
    node.execute(
        "CREATE VIEW v AS SELECT id, id IS DISTINCT FROM 1, 'search', d.search, (search)"
        " FROM (SELECT id, 1 AS search FROM docs) d WHERE id IN ('search', 1);"
        "CREATE VIRTUAL TABLE search USING fts5(id, content=v)"
    )
    assert node.rows("SELECT rowid, x FROM by_tag('red')") == [[1, "red"]]
