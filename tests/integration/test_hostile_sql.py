"""Unusual schemas and statements fail their request, and never the node. The scenario `hostile_sql` of the simulator and
fuzz/fuzz_schema.c generate many more."""
import contextlib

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
    """SQLite 3.53.4 loses it (findings/sqlite_strict_replace_index.sh)."""
    node = cluster.start()
    node.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, n INT) STRICT; CREATE INDEX i ON t(n); INSERT INTO t VALUES(1, 5)")
    assert "cannot store" in node.request("POST", "/db/execute", ["BEGIN", "REPLACE INTO t VALUES(1, 'five')", "COMMIT"]).text
    assert node.rows("SELECT id FROM t WHERE n = 5") == [[1]]
