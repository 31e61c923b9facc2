"""DROP TABLE changes no rows of other tables (docs/reference/sql.md, "Foreign keys")."""
import pytest

from common import errors
from harness.libsql import Stream

SHOP = ("CREATE TABLE customers(id INTEGER PRIMARY KEY); CREATE TABLE orders(customer REFERENCES customers ON DELETE {});"
        "INSERT INTO customers VALUES(1), (2); INSERT INTO orders VALUES(1), (2), (NULL)")
ORDERS = [[1], [2], [None]]


def rebuild(table):
    return ["CREATE TABLE new(id INTEGER PRIMARY KEY, more)", f"INSERT INTO new(id) SELECT id FROM {table}", f"DROP TABLE {table}",
            f"ALTER TABLE new RENAME TO {table}"]


@pytest.mark.quick
def test_drop_that_would_change_child_rows_is_refused(cluster):
    node = cluster.start(flags=["-fk"])
    for action in ("CASCADE", "SET NULL", "SET DEFAULT"):
        node.execute(SHOP.format(action))
        for drop in ("DROP TABLE customers", "; /* a comment */ drop table if exists main.[CUSTOMERS]; SELECT 1", "DROP TABLE 'customers'"):
            for error in (errors(node, "/db/execute", [drop])[0], node.send("POST", "/db/load", drop.encode(), "text/plain").text):
                assert f"rows of orders (ON DELETE {action})" in error
                assert "PRAGMA foreign_keys=OFF" in error
                assert "DELETE FROM customers" in error
        assert node.rows("SELECT * FROM orders") == ORDERS
        node.execute("DELETE FROM customers; DROP TABLE customers; DROP TABLE orders")


def test_unusual_tables(cluster):
    node = cluster.start(flags=["-fk"])
    node.execute('''CREATE TABLE "p"" %s'"(a, b, PRIMARY KEY(a, b)) WITHOUT ROWID; INSERT INTO "p"" %s'" VALUES(1, 2);
                    CREATE TABLE "c"" %d'"("x""", y, FOREIGN KEY("x""", y) REFERENCES "P"" %s'" ON DELETE CASCADE);
                    INSERT INTO "c"" %d'" VALUES(1, 2), (1, NULL)''')
    assert "would delete rows of c\" %d'" in errors(node, "/db/execute", ['''DROP TABLE "p"" %s'"'''])[0]
    node.execute('''DELETE FROM "c"" %d'" WHERE y NOT NULL; DROP TABLE "p"" %s'"''')
    node.execute("CREATE TABLE tree(id PRIMARY KEY, up REFERENCES tree ON DELETE CASCADE); INSERT INTO tree VALUES(1, 1), (2, 1); DROP TABLE tree")
    temporary = SHOP.format("CASCADE").replace("CREATE", "CREATE TEMP")
    assert "would delete" in errors(node, "/db/execute", [temporary + "; DROP TABLE customers"])[0]


def test_pragma_on_another_stream_does_not_cost_the_child_rows(cluster):
    node = cluster.start()
    node.execute(SHOP.format("CASCADE"))
    Stream(node).execute("PRAGMA foreign_keys=OFF")
    assert "would delete rows of orders" in Stream(node).error("DROP TABLE customers")
    assert node.rows("SELECT * FROM orders") == ORDERS


@pytest.mark.parametrize("begin", ["BEGIN", "BEGIN IMMEDIATE", "BEGIN CONCURRENT"])
def test_pragma_after_begin_applies_until_the_transaction_ends(cluster, begin):
    node = cluster.start(flags=["-fk"])
    node.execute(SHOP.format("CASCADE"))
    statements = [begin, "PRAGMA foreign_keys=OFF", "PRAGMA recursive_triggers=OFF", *rebuild("customers")]
    stream = Stream(node)
    for end in ("ROLLBACK", "COMMIT"):
        stream.execute(*statements, end)
        assert "FOREIGN KEY" in stream.error("INSERT INTO orders VALUES(9)")
        assert errors(node, "/db/execute", [*statements, end, "INSERT INTO orders VALUES(9)"]) == ["FOREIGN KEY constraint failed"]
        assert node.rows("SELECT * FROM orders") == ORDERS
    assert node.rows("PRAGMA foreign_keys") == [[1]]


def test_migration_of_drizzle_switches_foreign_keys_on_before_its_second_table(cluster):
    node = cluster.start()
    node.execute(SHOP.format("CASCADE") + "; CREATE TABLE first(id INTEGER PRIMARY KEY)")
    Stream(node).execute("PRAGMA foreign_keys=OFF", "BEGIN", "PRAGMA foreign_keys=OFF", *rebuild("first"), "PRAGMA foreign_keys=ON",
                         *rebuild("customers"), "COMMIT", "PRAGMA foreign_keys=ON")
    assert node.rows("SELECT * FROM orders") == ORDERS
