"""The anomalies that Kleppmann's Hermitage suite tries, with the names of Adya's thesis. Concurrent transactions have none.

A line of a schedule has a client, its statement, and after "->" the values that it must get, or "conflict". The client "-" has no
transaction. At first the shelf has 5 of item 1 and 8 of item 2."""
import pytest

from harness.transactions import Database, RolledBack

SCHEDULES = {
    "G0, write cycle": """
        a UPDATE shelf SET n=50 WHERE item=1
        b UPDATE shelf SET n=51 WHERE item=1
        b UPDATE shelf SET n=81 WHERE item=2
        a UPDATE shelf SET n=80 WHERE item=2
        b commit
        - SELECT n FROM shelf -> 51 81
        a commit
        - SELECT n FROM shelf -> 50 80""",
    "G1a, aborted read": """
        a UPDATE shelf SET n=0
        b SELECT n FROM shelf -> 5 8
        a rollback
        b SELECT n FROM shelf -> 5 8
        b commit""",
    "G1b, intermediate read": """
        a UPDATE shelf SET n=0
        b SELECT n FROM shelf -> 5 8
        a UPDATE shelf SET n=1
        a commit
        b SELECT n FROM shelf -> conflict""",
    "G1c, circular information flow": """
        a UPDATE shelf SET n=50 WHERE item=1
        b UPDATE shelf SET n=80 WHERE item=2
        a SELECT n FROM shelf WHERE item=2 -> 8
        b SELECT n FROM shelf WHERE item=1 -> 5
        a commit
        b commit -> conflict
        - SELECT n FROM shelf -> 50 8""",
    "OTV, observed transaction vanishes": """
        a UPDATE shelf SET n=n*10
        b UPDATE shelf SET n=51 WHERE item=1
        a commit
        c SELECT n FROM shelf WHERE item=1 -> 50
        b UPDATE shelf SET n=81 WHERE item=2
        c SELECT n FROM shelf WHERE item=2 -> 80
        b commit
        c SELECT n FROM shelf WHERE item=2 -> conflict""",
    "PMP, predicate of a read": """
        a SELECT item FROM shelf WHERE n=9 ->
        b INSERT INTO shelf VALUES(3, 9)
        b commit
        a SELECT item FROM shelf WHERE n>8 -> conflict""",
    "PMP, predicate of a write": """
        a UPDATE shelf SET n=n+3
        b DELETE FROM shelf WHERE n=8
        a commit
        b SELECT item FROM shelf WHERE n=8 ->
        b commit
        - SELECT item, n FROM shelf -> 2 11""",
    "P4, lost update": """
        a SELECT n FROM shelf WHERE item=1 -> 5
        b SELECT n FROM shelf WHERE item=1 -> 5
        a UPDATE shelf SET n=4 WHERE item=1
        b UPDATE shelf SET n=4 WHERE item=1
        a commit
        b commit -> conflict""",
    "P4, blind updates": """
        a UPDATE shelf SET n=n-1
        b UPDATE shelf SET n=n-1
        a commit
        b commit
        - SELECT n FROM shelf -> 3 6""",
    "G-single, read skew": """
        a SELECT n FROM shelf WHERE item=1 -> 5
        b UPDATE shelf SET n=13-n
        b commit
        a SELECT n FROM shelf WHERE item=2 -> conflict""",
    "G-single, predicate of a read": """
        a SELECT count(*) FROM shelf WHERE n>4 -> 2
        b UPDATE shelf SET n=0 WHERE n=5
        b commit
        a SELECT count(*) FROM shelf WHERE n<=4 -> conflict""",
    "G-single, predicate of a write": """
        a SELECT n FROM shelf WHERE item=1 -> 5
        b UPDATE shelf SET n=13-n
        b commit
        a DELETE FROM shelf WHERE n=8 -> conflict
        - SELECT n FROM shelf -> 8 5""",
    "G2-item, write skew": """
        a SELECT n FROM shelf -> 5 8
        b SELECT n FROM shelf -> 5 8
        a UPDATE shelf SET n=0 WHERE item=1
        b UPDATE shelf SET n=0 WHERE item=2
        a commit
        b commit -> conflict
        - SELECT n FROM shelf -> 0 8""",
    "G2, write skew with a predicate": """
        a SELECT item FROM shelf WHERE n>8 ->
        b SELECT item FROM shelf WHERE n>8 ->
        a INSERT INTO shelf VALUES(3, 9)
        b INSERT INTO shelf VALUES(4, 10)
        a commit
        b commit -> conflict
        - SELECT n FROM shelf -> 5 8 9""",
    "G2, a reader closes the cycle": """
        a SELECT n FROM shelf -> 5 8
        b UPDATE shelf SET n=80 WHERE item=2
        b commit
        c SELECT n FROM shelf -> 5 80
        c commit
        a UPDATE shelf SET n=0 WHERE item=1 -> conflict""",
    "orphaned row": """
        a INSERT INTO orders VALUES(1)
        b DELETE FROM shelf WHERE item=1
        b commit
        a commit -> conflict
        - SELECT item FROM orders ->""",
    "write skew with a refused commit": """
        a INSERT INTO wishes VALUES(3)
        a commit -> FOREIGN KEY constraint failed
        b SELECT item FROM orders ->
        b INSERT INTO shelf VALUES(3, 9)
        a DELETE FROM wishes
        a INSERT INTO orders VALUES(1)
        b commit
        a commit -> conflict
        - SELECT item FROM orders ->""",
}


@pytest.fixture(scope="module")
def node(shared_cluster):
    return shared_cluster.start(flags=["-fk", "-tx-lock-idle=1ms"])


def outcome(client, statement):
    try:
        if statement in ("commit", "rollback"):
            return (client.try_commit if statement == "commit" else client.rollback)() or ""
        return " ".join(str(value) for row in client(statement) for value in row)
    except RolledBack as error:
        return str(error).partition(":")[0]


@pytest.mark.parametrize("name", SCHEDULES)
def test_anomaly(node, name):
    db = Database(node, "CREATE TABLE shelf(item INTEGER PRIMARY KEY, n)", "INSERT INTO shelf VALUES(1, 5), (2, 8)",
                  "CREATE TABLE orders(item REFERENCES shelf)", "CREATE TABLE wishes(item REFERENCES shelf DEFERRABLE INITIALLY DEFERRED)")
    # Until its first write, a transaction would read a snapshot.
    clients = {"-": db, **{client: db.begin("concurrent", "DELETE FROM shelf WHERE 0") for client in "abc"}}
    for line in map(str.strip, SCHEDULES[name].strip().splitlines()):
        statement, _, expected = line[2:].partition(" ->")
        assert outcome(clients[line[0]], statement) == expected.strip(), line


def test_a_trigger_diverts_no_id_of_another_client(node):
    db = Database(node, "CREATE TABLE orders(id INTEGER PRIMARY KEY, who)", "CREATE TABLE lines(id, kind)",
                  "CREATE TABLE routed(id INTEGER PRIMARY KEY)",
                  "CREATE TRIGGER route BEFORE INSERT ON lines WHEN new.kind = 'route' BEGIN"
                  " INSERT INTO routed VALUES(new.id); SELECT raise(IGNORE); END")
    a = db.begin("concurrent", "INSERT INTO orders(who) VALUES('a')",
                 "INSERT INTO lines VALUES(0, 'keep'), ((SELECT max(id) FROM orders), 'route')")
    db("INSERT INTO orders(who) VALUES('b')")
    assert outcome(a, "commit") == "conflict"
