"""The web console in a browser, against three nodes. With --pictures, test_pictures writes the screenshots of docs/use/console/."""
import concurrent.futures
import hashlib
import json
import os
import pathlib
import random
import re
import subprocess
import tempfile
import time

import pytest

from harness import packages, until, wait_leader
from harness.browser import Browser
from integration.backup.test_manual_backup import everything
from integration.databases.test_databases_backup import ARCHIVE, archived, call, configure, populate, write
from integration.databases.test_databases_shell import shell

pytestmark = pytest.mark.needs("chromium", "chromedriver")


AXE = "axe-core@4.14.2"
AXE_SHA256 = "4f9b0b180ddb9182920e95d5ae9cf1c4d55b71b9ceacf1d1cf42b06b13de7e34"
AXE_SUMMARY = """(result) => result.violations.map((each) => `${each.id}: ` + each.nodes.slice(0, 3).map((node) =>
    `${node.html.slice(0, 160)} ${node.any.map((check) => check.message).join('; ')}`).join('\\n   '))"""
USERS = [{"username": "root", "password": "tiger", "perms": ["all"]}, {"username": "reader", "password": "mouse", "perms": ["query", "ui"]},
         {"username": "probe", "password": "mouse", "perms": ["query"]}, {"username": "*", "perms": ["ready"]}]
MARKUP = "<img src=x onerror=\"document.title='broken'\"><b>&amp;"
DISABLED = "return [...document.querySelectorAll('.object .bar button')].filter((e) => e.disabled && e.checkVisibility()).map((e) => e.innerText)"
SLOW = "SELECT count(*) FROM orders a, orders b, orders c WHERE a.total + b.total > c.total"
WORDS = "Notebook,Fountain pen,Ink bottle,Desk lamp,Slide rule,Punched cards,Teletype ribbon,Graph paper".split(",")
PEOPLE = [("Ada Lovelace", "London"), ("Grace Hopper", "Arlington"), ("Edsger Dijkstra", "Rotterdam"), ("Barbara Liskov", "Los Angeles"),
          ("Ken Thompson", "New Orleans"), ("Frances Allen", "Peru"), ("Donald Knuth", "Milwaukee"), ("Radia Perlman", "Portsmouth"),
          ("Leslie Lamport", "New York"), ("Margaret Hamilton", "Paoli"), ("Niklaus Wirth", "Winterthur"), ("Adele Goldberg", "Cleveland")]
PNG = ("89504e470d0a1a0a0000000d494844520000001000000010080200000090916836000000244944415478da63b8fff11d1cf197e5c1112e718641a881"
       "1845c8e28351c3683c0c0a0d007a6dd8903010e4be0000000049454e44ae426082")


def shop():
    """A small shop as statements: foreign keys, a view, a trigger, JSON, a picture, dates."""
    dice = random.Random(4)
    found = [
        "CREATE TABLE customers (id INTEGER PRIMARY KEY, name TEXT NOT NULL, city TEXT, email TEXT UNIQUE, settings JSON, joined DATE)",
        "CREATE TABLE products (sku TEXT PRIMARY KEY, title TEXT NOT NULL, price REAL CHECK (price >= 0), stock INTEGER DEFAULT 0, picture BLOB) WITHOUT ROWID",
        "CREATE TABLE orders (id INTEGER PRIMARY KEY, customer_id INTEGER NOT NULL REFERENCES customers(id), "
        "placed DATETIME, status TEXT DEFAULT 'new', total REAL)",
        "CREATE TABLE order_items (order_id INTEGER REFERENCES orders(id), sku TEXT REFERENCES products(sku), quantity INTEGER, PRIMARY KEY (order_id, sku))",
        "CREATE INDEX orders_by_customer ON orders(customer_id, placed)",
        "CREATE VIEW revenue AS SELECT date(placed) AS day, round(sum(total), 2) AS revenue FROM orders GROUP BY day",
        "CREATE TRIGGER stock_falls AFTER INSERT ON order_items BEGIN UPDATE products SET stock = stock - new.quantity WHERE sku = new.sku; END"]
    for n, (person, city) in enumerate(PEOPLE):
        settings = json.dumps({"theme": dice.choice(["dark", "light"]), "letters": dice.random() < .5})
        found.append(["INSERT INTO customers(name, city, email, settings, joined) VALUES(?, ?, ?, ?, ?)", person, city,
                      person.split()[0].lower() + "@example.org", settings, f"2026-0{1 + n % 9}-1{n % 10}"])
    for n, title in enumerate(WORDS):
        found.append(["INSERT INTO products VALUES(?, ?, ?, ?, ?)", f"SKU-{100 + n}", title, round(dice.uniform(2, 90), 2), dice.randrange(200, 900),
                      None if n % 3 else f"x'{PNG}'"])
    for n in range(1200):
        placed = f"2026-{9 + n // 400:02d}-{1 + n // 14 % 28:02d} {dice.randrange(8, 20):02d}:{dice.randrange(60):02d}:00"
        status = dice.choice(["new", "paid", "shipped", "shipped", "shipped", "returned"])
        found.append(["INSERT INTO orders(customer_id, placed, status, total) VALUES(?, ?, ?, ?)", dice.randrange(1, 13), placed, status,
                      round(dice.lognormvariate(3.6, .7), 2)])
    for order in range(1, 400):
        for n in dice.sample(range(8), dice.randrange(1, 3)):
            found.append(["INSERT INTO order_items VALUES(?, ?, ?)", order, f"SKU-{100 + n}", dice.randrange(1, 4)])
    return found


def axe():
    """The source of axe-core."""
    script = pathlib.Path(packages.npm("axe", [AXE]), "axe-core", "axe.min.js").read_bytes()
    assert hashlib.sha256(script).hexdigest() == AXE_SHA256
    return script.decode()


class Stage:
    """Three nodes with the shop, one browser, and what the tests have in common."""

    def __init__(self, cluster, browser):
        self.cluster, self.browser = cluster, browser
        self.nodes = cluster.three()
        for _ in range(5):  # on a busy machine the first leader may lose leadership
            self.leader = wait_leader(self.nodes)
            answer = self.leader.request("POST", "/db/execute?transaction", shop(), 60)
            if b'"error"' not in answer.body or b"already exists" in answer.body:
                return
        raise AssertionError(f"{answer.body[:500]}")

    def open(self, view, node=None, ready="main section"):
        self.browser.go("about:blank")
        self.browser.go(f"http://localhost:{(node or self.nodes[0]).http}/console/#{view}")
        self.browser.wait(ready)

    def sql(self, text, ready=".results .panel"):
        """Runs text in the editor and waits for its results."""
        self.browser.run("document.querySelector('.results').replaceChildren()")
        self.browser.type(".editor textarea", text)
        self.browser.keys("Control", "Enter")
        self.browser.wait(ready, 60)

    def sql_view(self, text):
        self.browser.click("=SQL")
        self.browser.wait(".editor textarea")
        self.sql(text)

    def begin(self, node, sql, query=""):
        """Opens a transaction with one statement, and returns its path."""
        path = "/db/transaction/" + node.request("POST", "/db/transaction" + query).json()["transaction"]
        assert node.request("POST", path, [sql]).status == 200, sql
        return path

    def catch_downloads(self):
        """The text of the next download is stored in window.saved."""
        self.browser.run("URL.createObjectURL = (blob) => { blob.text().then((text) => { window.saved = text; }); return 'blob:none'; };"
                         "HTMLAnchorElement.prototype.click = () => {}")

    def cells(self):
        return self.browser.run("""return [...document.querySelectorAll('.grid tbody tr')].map((row) =>
            [...row.querySelectorAll('td[data-column]')].map((cell) => cell.innerText.replace('↗', '').trim())).filter((row) => row.length)""")

    def quiet(self):
        """No script failed and the content security policy refused nothing."""
        bad = [m for m in self.browser.log() if "Failed to load resource" not in m]
        assert not bad, f"messages of the page: {bad}"


@pytest.fixture(scope="module")
def shared_stage(shared_cluster):
    with Browser() as browser:
        browser.size(1280, 800)
        browser.colours("light")
        yield Stage(shared_cluster, browser)


@pytest.fixture
def stage(shared_stage, request):
    """Leaves a screenshot beside the logs, which are kept after a failure."""
    yield shared_stage
    shared_stage.browser.picture(os.path.join(shared_stage.cluster.root, f"{request.node.name}.png"))
    shared_stage.quiet()


def test_sql(stage):
    """Statements run by keyboard; results have types, an order, a plan and a history."""
    page = stage.browser
    stage.open("sql", ready=".editor textarea")
    stage.sql("SELECT id, name FROM customers WHERE id < 4; SELECT 9223372036854775807 AS big, 1.5 AS r, NULL AS n, picture FROM products LIMIT 1")
    assert stage.cells() == [["9223372036854775807", "1.5", "NULL", "BLOB 93 B"]], stage.cells()
    page.click(".tabs button:first-child")
    assert [row[1] for row in stage.cells()] == ["Ada Lovelace", "Grace Hopper", "Edsger Dijkstra"], stage.cells()
    page.click(".grid thead th:nth-child(2) button")
    page.click(".grid thead th:nth-child(2) button")
    assert [row[0] for row in stage.cells()] == ["3", "2", "1"], f"sorted: {stage.cells()}"
    stage.sql("SELECT name FROM customers WHERE id = :id AND city = :city")
    page.type(".variables label:nth-child(1) input", "5")
    page.type(".variables label:nth-child(2) input", "New Orleans")
    page.click("=Run")
    page.wait_text(".results", "Ken Thompson")
    stage.sql("CREATE TABLE made (n INTEGER); INSERT INTO made VALUES(1),(2); SELECT sum(n) FROM made; DROP TABLE made")
    labels = page.run("return [...document.querySelectorAll('.tabs button')].map((e) => e.textContent)")
    assert [label.split()[:2] for label in labels] == [["1", "CREATE"], ["2", "INSERT"], ["3", "SELECT"], ["4", "DROP"]]
    page.click(".tabs button:nth-child(3)")
    assert stage.cells() == [["3"]]
    stage.sql("SELECT nowhere", ".results .error")
    assert "no such column: nowhere" in page.text(".results"), page.text(".results")
    page.type(".editor textarea", "SELECT * FROM orders o CROSS JOIN customers c ON c.id = o.customer_id")  # statistics cannot change this order
    page.click("=Plan")
    page.wait_text(".plan", "SEARCH c USING INTEGER PRIMARY KEY")
    page.click("=History")
    assert "no such" not in page.text("dialog"), page.text("dialog")
    assert "SELECT nowhere" in page.text("dialog"), page.text("dialog")
    page.click("=Close")


def notes_open(stage):
    """Opens the SQL view with a new table of three rows. Returns a function for the rows that other clients see."""
    stage.leader.execute("DROP TABLE IF EXISTS notes; CREATE TABLE notes (id INTEGER PRIMARY KEY); INSERT INTO notes VALUES(1), (2), (3)")
    stage.open("sql", ready=".editor textarea")
    return lambda: [row[0] for row in stage.leader.rows("SELECT id FROM notes", "strong")]


def test_transaction(stage):
    """BEGIN, COMMIT and ROLLBACK use a transaction of the node, and a bar shows that it is open."""
    page, ids = stage.browser, notes_open(stage)
    stage.sql("BEGIN")
    assert "changed" not in page.text(".results"), page.text("body")
    assert "A transaction is open" in page.text(".transaction"), page.text("body")
    stage.sql("DELETE FROM notes", "dialog")
    page.click("=Run anyway")
    page.wait_text(".results", "3 rows changed in the open transaction")
    stage.sql("SELECT count(*) FROM notes")
    assert stage.cells() == [["0"]], f"inside {stage.cells()}, outside {ids()}"
    assert ids() == [1, 2, 3], f"inside {stage.cells()}, outside {ids()}"
    stage.sql("ROLLBACK")
    assert ids() == [1, 2, 3], f"after ROLLBACK: {ids()}"
    assert not page.find(".transaction"), f"after ROLLBACK: {ids()}"
    for button, text, kept in (("Roll back", "Rolled back: this statement", [1, 2, 3]), ("Commit", "1 row changed", [2, 3])):
        stage.sql("BEGIN; DELETE FROM notes WHERE id = 1;")
        page.click(f"={button}")
        page.until(lambda: not page.find(".transaction"), "the end of the transaction")
        assert ids() == kept, f"{button}: {ids()}, {page.text('.panel')}"
        assert text in page.text(".panel"), f"{button}: {ids()}, {page.text('.panel')}"
        assert "open" not in page.text(".panel"), f"{button}: {ids()}, {page.text('.panel')}"
    stage.sql("BEGIN; SELECT nope; SAVEPOINT a", ".results .error")
    assert page.find(".transaction"), "a failed statement has ended a transaction that the script leaves open"
    stage.sql("ROLLBACK")
    stage.sql("BEGIN; SELECT nope; COMMIT", ".results .error")
    assert not page.find(".transaction"), "the script has ended, and its transaction has not"
    stage.sql("CREATE INDEX by_id ON notes(id)")
    assert "changed" not in page.text(".panel"), page.text(".panel")
    stage.sql("BEGIN")
    page.run("location.hash = '#data/notes'")
    page.click("=Add row")
    page.click("=Add")
    page.wait_text("dialog .error", "transaction is open")
    page.click("=Cancel")
    page.click("=Roll back")
    page.until(lambda: not page.find(".transaction"), "the end of the transaction")
    assert ids() == [2, 3], f"the form wrote beside the transaction: {ids()}"


def test_failed_commit(stage):
    """The transaction stays open, as the message says, even if the script has another one after it."""
    page = stage.browser
    notes_open(stage)
    stage.leader.execute("PRAGMA foreign_keys = ON")
    stage.leader.execute("CREATE TABLE links(id INTEGER PRIMARY KEY, next REFERENCES links DEFERRABLE INITIALLY DEFERRED)")
    try:
        stage.sql("BEGIN; INSERT INTO links VALUES(1, 2); COMMIT; BEGIN; COMMIT", ".results .error")
        assert "still open" in page.text(".results"), page.text("main")
        assert page.find(".transaction"), page.text("main")
        stage.sql("ROLLBACK")
    finally:
        stage.leader.execute("PRAGMA foreign_keys = OFF")
        stage.leader.execute("DROP TABLE links")


def test_transaction_ends(stage):
    """After a transaction has expired, no statement runs without it; closing the page rolls it back."""
    page, ids, node = stage.browser, notes_open(stage), stage.nodes[0]

    def listed():
        return node.request("GET", "/db/running").json().get("transactions", [])
    stage.sql("BEGIN; DELETE FROM notes WHERE id = 1")
    for each in listed():
        node.request("DELETE", f"/db/transaction/{each['id']}")
    for _ in range(2):
        stage.sql("DELETE FROM notes WHERE id = 2", ".results .error")
    assert ids() == [1, 2, 3], f"{ids()}, {page.text('.transaction')}"
    assert "nothing was changed" in page.text(".transaction.failed"), f"{ids()}, {page.text('.transaction')}"
    page.click("=Close")
    stage.sql("BEGIN; SELECT count(*) FROM notes")
    stage.leader.execute("INSERT INTO notes VALUES(4)")
    stage.sql("DELETE FROM notes WHERE id = 1", ".results .error")
    assert ids() == [1, 2, 3, 4], f"{ids()}, {page.text('.results')}"
    assert "conflict" in page.text(".results"), f"{ids()}, {page.text('.results')}"
    page.click("=Close")
    stage.sql("BEGIN; DELETE FROM notes WHERE id = 1")
    assert len(listed()) == 1, listed()
    page.go("about:blank")
    until(lambda: not listed(), lambda: "the transaction of the closed page is still open", 10)


def test_scripts(stage):
    """Several statements report only what is kept, and their PRAGMA settings do not reach other clients."""
    page, ids = stage.browser, notes_open(stage)
    first = "DELETE FROM notes WHERE id = 1"
    for text, tab in ((f"{first}; INSERT INTO notes VALUES(2)", 1), (f"BEGIN; {first}; INSERT INTO notes VALUES(2); COMMIT; {first}", 2),
                      (f"BEGIN; {first}; ROLLBACK", 2), (f"BEGIN; SAVEPOINT a; {first}; ROLLBACK TO a; COMMIT", 3)):
        stage.sql(text)
        page.click(f".tabs button:nth-child({tab})")
        assert ids() == [1, 2, 3], f"{text}: {ids()}, {page.text('main')}"
        assert "Rolled back" in page.text(".panel"), f"{text}: {ids()}, {page.text('main')}"
        assert not page.find(".transaction"), f"{text}: {ids()}, {page.text('main')}"
    for text in (f"{first}; ROLLBACK", f"BEGIN {first}; {first}", f"SAVEPOINT a; {first}"):
        stage.sql(text, ".results .error")
        assert ids() == [1, 2, 3], f"{text}: {ids()}"
    stage.sql("PRAGMA foreign_keys=ON; BEGIN; INSERT INTO notes VALUES(4); COMMIT;")
    stage.sql("PRAGMA foreign_keys=ON; INSERT INTO orders(customer_id) VALUES(999);", ".results .error")
    assert ids() == [1, 2, 3, 4], f"{ids()}, {page.text('.results')}"
    assert "FOREIGN KEY" in page.text(".results"), f"{ids()}, {page.text('.results')}"
    stage.leader.execute("INSERT INTO orders(customer_id) VALUES(999); DELETE FROM orders WHERE customer_id = 999")


def test_questions(stage):
    """The page asks before it changes every row, runs a part of a statement, or changes a setting for all clients."""
    page, ids = stage.browser, notes_open(stage)
    for text, title in (("SELECT 1; WITH n AS (SELECT 1 WHERE 1) UPDATE notes SET id = -id -- WHERE id = 1", "every row"),
                        ("PRAGMA foreign_keys=ON", "all clients")):
        stage.sql(text, "dialog")
        page.wait_text("dialog h2", title)
        page.click("=Cancel")
    page.type(".editor textarea", "DELETE FROM notes WHERE id > 0 AND id < 2;")
    page.run("document.querySelector('.editor textarea').setSelectionRange(0, 30)")
    page.keys("Control", "Enter")
    page.wait_text("dialog h2", "part of a statement")
    page.click("=Cancel")
    stage.sql("SELECT 1")
    assert ids() == [1, 2, 3], ids()


@pytest.mark.slow
def test_completion(stage):
    """Names of tables and columns are completed by keyboard."""
    page = stage.browser
    stage.open("sql", ready=".editor textarea")
    page.type(".editor textarea", "SELECT c.ci")
    page.wait(".completions li")
    page.keys("Tab")
    page.type_more(" FROM custo")
    page.wait(".completions li")
    page.keys("Tab")
    page.type_more(" c LIMIT 1")
    page.keys("Control", "Enter")
    page.wait_text(".results", "London")


@pytest.mark.slow
def test_cancel(stage):
    """A query that does not end is canceled."""
    page = stage.browser
    stage.open("sql", ready=".editor textarea")
    page.type(".editor textarea", "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT count(*) FROM n")
    page.click("=Run")
    page.click("=Cancel")
    page.wait_text(".sql .state", "Canceled")
    stage.sql("SELECT 41 + 1")
    assert stage.cells() == [["42"]], stage.cells()


@pytest.mark.slow
def test_large_result(stage):
    """100,000 rows are shown, scrolled and sorted, with few elements."""
    page = stage.browser
    stage.open("sql", ready=".editor textarea")
    start = time.monotonic()
    stage.sql("WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 100000) SELECT i, 'row ' || i AS text, i * 1.5 AS half FROM n")
    page.wait_text(".panel .bar", "100,000 rows", 60)
    print(f"     100,000 rows: {time.monotonic() - start:.2f} s")
    assert page.run("return document.querySelectorAll('*').length") < 1500, "too many elements"
    page.run("document.querySelector('.grid').scrollTop = 1e9")
    page.wait_text(".grid", "row 100000")
    page.run("document.querySelector('.grid table').focus()")
    page.keys("Control", "Home")
    page.wait_text(".grid", "row 1\t1.5")
    stage.sql("WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 300000) SELECT i FROM n")
    page.wait_text(".sql .state", "more than 100,000 rows", 60)


@pytest.mark.slow
def test_chart(stage):
    """A result of two columns is a chart."""
    page = stage.browser
    stage.open("sql", ready=".editor textarea")
    stage.sql("SELECT day, revenue FROM revenue")
    page.click("=Chart")
    page.wait("svg.chart path")
    stage.sql("SELECT status, count(*) FROM orders GROUP BY status")
    page.click("=Chart")
    assert page.run("return document.querySelectorAll('svg.chart rect').length") == 4, "a bar for each status"
    for first, second in (("1", "2"), ("'a'", "'b'")):  # a line, and bars
        stage.sql(f"SELECT {first}, 9e999 UNION ALL SELECT {second}, 5")
        page.click("=Chart")
        page.wait("svg.chart")
        stage.quiet()  # the browser reports coordinates that are not numbers


def test_graphs_and_events_exist_before_the_page_is_opened(stage):
    page, leader = stage.browser, wait_leader(stage.nodes)
    follower = next(n for n in stage.nodes if n is not leader)
    until(lambda: all(len(each["samples"]["writes"]) > 1 for each in leader.request("GET", "/activity").json()["nodes"].values()), "two samples", 30)
    stage.open("cluster", follower, ".events li")
    lines = page.run("return [...document.querySelector('svg.chart').querySelectorAll('path')].map((each) => each.getAttribute('d'))")
    assert ["L" in each for each in lines] == [True] * 3
    assert f"Node {leader.name} is the leader of term" in page.text(".events")
    assert all(f"Node {each.name} has started" in page.text(".events") for each in stage.nodes)
    stage.quiet()


def test_connect(stage):
    stage.open("connect", ready=".connect .code")
    for node in stage.nodes:
        stage.browser.wait_text(".connect", f"http://localhost:{node.http}")
    assert f'libsql.connect("http://localhost:{stage.nodes[0].http}")' in stage.browser.text(".connect")
    stage.quiet()


def test_statements(stage):
    """A query that another node has executed is listed with its plan."""
    page = stage.browser
    stage.open("statements", ready=".statements td")
    assert page.find("=All databases")
    page.click("=Reset…")
    page.click("=Reset")
    page.wait_text(".statements", "No statement has run yet")
    stage.nodes[1].rows("SELECT id AS [<b>] FROM orders WHERE status = 'private'", "linearizable")
    page.click("=Refresh")
    page.wait_text(".statements tbody", "SCAN orders")
    shown = page.text(".statements tbody")
    assert all(part in shown for part in ("[<b>] FROM orders WHERE status = ?", "lacks an index", "1,199")), shown


def test_browse(stage):
    """Rows are filtered, sorted and paged; a foreign key leads to its row."""
    page = stage.browser
    stage.open("data/orders", ready=".grid td[data-column]")
    page.wait_text(".object .bar", "1 to 500 of 1,200")
    page.click("button[aria-label='Next page']")
    page.wait_text(".object .bar", "501 to 1,000")
    page.type("input[aria-label='Filter status']", "=returned")
    page.keys("Enter")
    count = stage.leader.rows("SELECT count(*) FROM orders WHERE status = 'returned'")[0][0]
    page.wait_text(".object .bar", f"{count} rows")
    customer = stage.cells()[0][1]
    page.click(".grid td a")
    page.wait_text(".object h1", "customers")
    page.until(lambda: [row[0] for row in stage.cells()] == [customer], "the customer of the order")
    page.click("=Structure")
    page.wait_text(".structure", "CREATE TABLE customers")
    stage.leader.execute("CREATE INDEX IF NOT EXISTS by_city ON customers(city)")
    page.click("[aria-label=Refresh]")
    page.wait_text(".structure", "by_city")


def test_edit(stage):
    """A cell is changed, a row added and deleted; the SQL is shown before it is sent."""
    page = stage.browser
    stage.open("data/customers", ready=".grid td[data-column]")
    page.run("document.querySelector('.grid table').focus()")
    for _ in range(2):
        page.keys("Right")
    page.keys("Enter")
    page.wait("dialog textarea")
    page.type("dialog .row:nth-child(3) textarea", "O'Fallon")
    assert "UPDATE customers SET city = 'O''Fallon' WHERE id = 1 AND city IS 'London'" in page.text("dialog pre"), page.text("dialog pre")
    page.click("=Save")
    page.until(lambda: stage.cells()[0][2] == "O'Fallon", "the new city")
    assert stage.leader.rows("SELECT city FROM customers WHERE id = 1", "strong") == [["O'Fallon"]], "the database has the new city"

    page.click("=Add row")
    page.type("dialog .row:nth-child(2) textarea", MARKUP)
    assert "INSERT INTO customers (name) VALUES (" in page.text("dialog pre"), page.text("dialog pre")
    page.click("=Add")
    page.until(lambda: len(stage.cells()) == 13, "the new row")
    assert stage.cells()[12][1] == MARKUP, f"{stage.cells()[12]}"

    assert page.run(DISABLED) == [], "a row is selected after a change"
    page.click("=Structure")
    page.click("=Rows")
    page.wait(".grid td[data-column]")
    assert page.run(DISABLED) == ["Edit", "Delete"], "nothing is selected: nothing to edit or delete"

    # Another client is faster.
    page.run("document.querySelector('.grid table').focus()")
    page.keys("Control", "End")
    page.keys("Enter")
    stage.leader.execute("UPDATE customers SET name = 'faster' WHERE id = 13")
    page.type("dialog .row:nth-child(2) textarea", "slower")
    page.click("=Save")
    page.wait_text("dialog .error", "another client")
    page.click("=Cancel")
    page.until(lambda: stage.cells()[12][1] == "faster", "the row as it is now")
    page.keys("Enter")
    page.click("=Delete row")
    page.wait_text("dialog pre", "DELETE FROM customers WHERE id = 13")
    page.click("=Delete it")
    page.until(lambda: len(stage.cells()) == 12, "the row is gone")


def test_markup(stage):
    """Names and values that contain HTML are shown as text."""
    page = stage.browser
    table = '<b onclick="x">t"able'
    quoted = '"' + table.replace('"', '""') + '"'
    stage.leader.execute(f"CREATE TABLE {quoted} (\"<i>c</i>\" TEXT)")
    stage.leader.execute(f"INSERT INTO {quoted} VALUES(?)", MARKUP)
    stage.open("data", ready=".grid td[data-column]")
    page.click(f"={table}")
    page.until(lambda: stage.cells() == [[MARKUP]], "the value as text")
    page.run("document.querySelector('.grid table').focus()")
    page.keys("Enter")
    page.wait("dialog")
    assert page.run("return document.querySelectorAll('main b, main i, dialog img, main img').length") == 0, "markup became elements"
    assert page.run("return document.title") != "broken", "a script of a value ran"
    page.click("=Cancel")
    stage.sql_view(f"SELECT * FROM {quoted}")
    assert stage.cells() == [[MARKUP]], stage.cells()
    stage.leader.execute(f"DROP TABLE {quoted}")


def csv_import(stage, content, table, columns):
    """Imports a file into a new table, for which the dialog must propose these columns."""
    page = stage.browser
    stage.open("data/customers", ready=".grid td[data-column]")
    with tempfile.NamedTemporaryFile("w", suffix=".csv", prefix="import", encoding="utf-8") as file:
        file.write(content)
        file.flush()
        page.click("=Import…")
        page.fill("dialog input[type=file]", file.name)
        page.type("dialog input[list]", table)
        page.wait_text("dialog pre", f'CREATE TABLE "{table}" ({columns})')
        page.click("=Import")
        page.wait_text(".object h1", table, 180)


@pytest.mark.slow
def test_import(stage):
    """A CSV file becomes a new table."""
    page = stage.browser
    csv_import(stage, "code;name;score\r\n007;\"Bond; James\";1.5\r\n008;;2\r\n", "agents", '"code" TEXT, "name" TEXT, "score" REAL')
    assert stage.leader.rows("SELECT * FROM agents", "strong") == [["007", "Bond; James", 1.5], ["008", "", 2]], "the rows"
    stage.leader.execute("UPDATE agents SET name = printf('%.*c', 50000, 'x') WHERE code = '008'")
    stage.open("data/agents?code=%3D008", ready=".grid td[data-column]")
    page.run("document.querySelector('.grid table').focus()")
    page.keys("Enter")
    page.wait("dialog textarea")
    assert page.run("return document.querySelectorAll('dialog textarea')[1].value.length") == 50000, "the form has the whole value"
    page.click("=Cancel")
    page.click("=Structure")
    page.click("=Drop table…")
    page.click("=Drop table")
    page.until(lambda: not stage.leader.rows("SELECT 1 FROM sqlite_schema WHERE name = 'agents'", "strong"), "the table is gone")


def test_import_of_short_rows(stage):
    """Less than 8 MB can be more statements than the server accepts in one request."""
    csv_import(stage, "a\n" + "1\n" * 100001, "ones", '"a" INTEGER')
    assert stage.leader.rows("SELECT count(*) FROM ones", "strong") == [[100001]]
    stage.leader.execute("DROP TABLE ones")


@pytest.mark.slow
def test_download_all(stage):
    """The download of a result that is too large for the page has all rows, and repeats no write."""
    page = stage.browser
    stage.leader.execute("CREATE TABLE once (n)")
    stage.open("sql", ready=".editor textarea")
    stage.catch_downloads()
    stage.sql("INSERT INTO once VALUES(1); SELECT a.id FROM orders a, orders b LIMIT 120000")
    page.click("=CSV")
    lines = page.until(lambda: page.run("return window.saved?.match(/\\n/g).length"), "a file", 60)
    written = stage.leader.rows("SELECT count(*) FROM once", "strong")
    stage.leader.execute("DROP TABLE once")
    assert (lines, written) == (120001, [[1]]), f"{lines} lines, {written} writes"


@pytest.mark.slow
def test_values(stage):
    """JSON is indented with exact numbers, and a BLOB that is a picture is shown."""
    page = stage.browser
    stage.open("sql", ready=".editor textarea")
    stage.sql("SELECT json_object('n', 9007199254740993), picture FROM products LIMIT 1")
    page.run("document.querySelector('.grid table').focus()")
    page.keys("Enter")
    page.wait_text("dialog pre", '"n": 9007199254740993')
    page.click("=Copy")
    page.wait_text("#toast", "Copied")
    page.run("document.querySelector('.grid table').focus()")
    page.keys("Right")
    page.keys("Enter")
    page.wait("dialog img")


@pytest.mark.slow
def test_accessible(stage):
    """axe-core finds no violation in any view, light and dark."""
    page = stage.browser
    script = axe()
    problems = []
    for colours in ("light", "dark"):
        page.colours(colours)
        for view, ready in (("data/orders", ".grid td[data-column]"), ("sql", ".editor textarea"), ("cluster", "svg.chart"), ("connect", ".code")):
            stage.open(view, ready=ready)
            if view == "cluster":
                transaction = stage.begin(stage.nodes[0], "SELECT 1")
                page.wait(".running li")
            if view == "sql":
                stage.sql("SELECT * FROM customers; SELECT 1")
            for step in (None, *{"data/orders": ["=Add row"], "sql": ["=History"], "cluster": ["=Restore…"], "connect": []}[view]):
                if step:
                    page.click(step)
                    page.wait("dialog")
                found = page.run(f"{script}; return axe.run(document, {{resultTypes: ['violations']}}).then({AXE_SUMMARY})")
                problems += [f"{view} {step or ''} {colours}: {each}" for each in found]
        stage.nodes[0].request("DELETE", transaction)
    page.colours("light")
    assert not problems, "\n".join(problems)


@pytest.mark.slow
def test_phone(stage):
    """On a phone nothing is wider than the screen."""
    page = stage.browser
    page.size(390, 800)
    for view, ready in (("data/orders", ".grid td[data-column]"), ("sql", ".editor textarea"), ("cluster", ".members td"),
                        ("statements", ".statements td"), ("connect", ".code")):
        stage.open(view, ready=ready)
        assert page.run("return document.documentElement.scrollWidth") <= 390, \
            f"{view} is {page.run('return document.documentElement.scrollWidth')} pixels wide"
    page.size(1280, 800)


@pytest.mark.slow
def test_speed(stage):
    """The first view with data: ten visits with an empty cache of the browser, then ten more."""
    page = stage.browser
    for cache in ("empty", "filled"):
        times = []
        for _ in range(10):
            page.go("about:blank")
            if cache == "empty":
                page.clear_cache()
            page.go(f"http://localhost:{stage.nodes[0].http}/console/")
            page.wait(".grid td[data-column]")
            times.append(page.run("return performance.getEntriesByName('data')[0].startTime"))
        print(f"     first view with data, {cache} cache: best {min(times):.0f} ms, median {sorted(times)[5]:.0f} ms")


def test_foreign_keys_that_are_not_enforced(stage):
    page, node = stage.browser, stage.cluster.start("unenforced")
    node.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, parent REFERENCES t)")

    def wait_hidden():
        page.until(lambda: page.run("return document.querySelector('.unenforced').hidden"), "no warning", 30)

    stage.open("sql", node, ".editor textarea")
    page.click("=Dismiss")
    wait_hidden()
    page.run("localStorage.clear()")
    stage.open("sql", node, ".editor textarea")
    page.wait_text(".unenforced", "Foreign keys are not enforced")
    page.click("=Cluster")
    wait_hidden()
    page.click("=SQL")
    page.click("=Enforce them…")
    page.click("=Enforce")
    wait_hidden()
    assert node.rows("PRAGMA foreign_keys") == [[1]]


def test_databases(stage):
    """An operator manages them; a tenant sees only its own."""
    def sign_in(user):
        page.type("dialog input[name=username]", user)
        page.type("dialog input[name=password]", "tiger")
        page.keys("Enter")
        page.wait("=Sign out")

    def submit(button, name):
        page.click(button)
        page.type("dialog input[name=name]", name)
        page.keys("Enter")

    def wait_listed(names):
        page.until(lambda: page.run("return [...document.querySelectorAll('.databases tbody a')].map((e) => e.innerText)") == names, names, 30)

    def count(name, table):
        return node.request("POST", f"/databases/{name}/db/query", [f"SELECT count(*) FROM {table}"], user="root:tiger").rows()[0][0]

    page, many = stage.browser, [f"t{i:03}" for i in range(120)]
    tenant = {"username": "tenant", "password": "tiger", "perms": ["ui"], "databases": {"zeta": ["query", "execute"]}}
    node = stage.cluster.start("tenants", flags=["-auth", stage.cluster.write_json("tenants.json", [*USERS, tenant])])
    assert all(node.request("PUT", f"/databases/{name}", user="root:tiger").status == 201 for name in many)
    stage.open("databases", node, "dialog")
    sign_in("root")
    wait_listed(["default", *many[:99]])
    page.click("=Show more")
    wait_listed(["default", *many])
    page.type(".databases input", "t11")
    wait_listed(many[110:])
    submit("=New database…", "acme")
    page.click("=acme")
    page.wait_text(".chosen", "acme")
    stage.sql_view("CREATE TABLE pets AS SELECT 'rex' AS name")
    page.click("=Databases")
    submit("[aria-label='Fork acme']", "copy")
    submit("[aria-label='Rename copy']", "zeta")
    wait_listed(["zeta"])
    assert page.run(f"{axe()}; return axe.run(document, {{resultTypes: ['violations']}}).then({AXE_SUMMARY})") == []
    page.type(".databases input", "c")
    wait_listed(["acme"])
    submit("[aria-label='Drop acme']", "acm")
    page.wait_text("dialog .error", "This is not")
    assert count("acme", "pets") == 1
    assert count("default", "sqlite_schema") == 0
    submit("dialog input", "acme")
    page.wait_text("body > .error", "does not exist")
    page.go(f"http://localhost:{node.http}/console/?database=..#sql")
    page.wait_text("body > .error", "lower case")
    stage.open("", node)
    page.click("=Sign out")
    sign_in("tenant")
    wait_listed(["zeta"])
    assert not page.find(".actions button")
    assert not page.find("=New database…")
    page.click("=zeta")
    page.wait_text(".grid", "rex")
    page.run("sessionStorage.clear()")
    node.kill()


def test_permissions(stage):
    """A user signs in by a form, and is offered only what is permitted."""
    page = stage.browser
    with tempfile.NamedTemporaryFile("w", suffix=".json", encoding="utf-8") as file:
        json.dump(USERS, file)
        file.flush()
        node = stage.cluster.start("guarded", flags=["-auth", file.name])
        page.go(f"http://localhost:{node.http}/console/")
        for user, password in (("reader", "wrong"), ("probe", "mouse")):
            page.type("dialog input[name=username]", user)
            page.type("dialog input[name=password]", password)
            page.click("=Sign in")
            page.wait_text("dialog .error", "wrong")
        page.type("dialog input[name=username]", "reader")
        page.type("dialog input[name=password]", "mouse")
        page.keys("Enter")
        page.wait("=Sign out")
        views = page.run("return [...document.querySelectorAll('header nav a')].map((e) => e.innerText)")
        assert views == ["Data", "SQL", "Connect"], f"offered to a reader: {views}"
        assert "Import" not in page.text("main"), "import is offered to a reader"
        stage.sql_view("BEGIN; SELECT 'in a ' || 'transaction'")
        assert "in a transaction" in page.text(".results"), page.text(".results")
        stage.sql("COMMIT")
        stage.sql("PRAGMA user_version = 1", ".results .error")
        page.click("=Sign out")
        page.type("dialog input[name=username]", "root")
        page.type("dialog input[name=password]", "tiger")
        page.keys("Enter")
        page.wait("=Cluster")
        page.click("=Cluster")
        page.wait_text(".summary", "The node is up to date")
        page.size(390, 800)
        width = page.run("return document.documentElement.scrollWidth")
        page.size(1280, 800)
        assert width <= 390, f"on a phone the page of a user is {width} pixels wide"
        node.kill()
    page.run("sessionStorage.clear()")


def test_writers(stage):
    """A follower shows and ends a holder that began at a third node."""
    page, leader = stage.browser, wait_leader(stage.nodes)
    home, other = (n for n in stage.nodes if n is not leader)
    path = stage.begin(home, "UPDATE customers SET city = '<b>held'")
    stage.open("cluster", other, ".writers li")
    for words in ("Transaction holds the writer", "'<b>held'", f"at node {home.name}"):
        page.wait_text(".writers", words)
    page.click("=End it…")
    page.click("=End transaction")
    page.wait_text(".writers", "No writer is held")
    assert "ended by an operator" in home.request("POST", f"{path}/commit").text


@pytest.mark.slow
def test_running(stage):
    """A follower lists and ends a read, a write and a transaction of the clients of other nodes."""
    page, leader = stage.browser, wait_leader(stage.nodes)
    follower, watched = (n for n in stage.nodes if n is not leader)
    stage.open("cluster", watched, ".running p")
    with concurrent.futures.ThreadPoolExecutor() as clients:
        for node, endpoint, sql in ((leader, "query", f"{SLOW} -- <b>"), (follower, "execute", f"UPDATE customers SET city = 'ended' || ({SLOW})")):
            answer = clients.submit(node.request, "POST", f"/db/{endpoint}?db_timeout=30s", [sql], 60)
            page.wait_text(".running", sql)
            page.click("=End…")
            page.click("=End request")
            assert b"ended by an operator" in answer.result().body, answer.result().body
    path = stage.begin(leader, "UPDATE customers SET city = 'ended'")
    page.click("=Roll back…")
    page.click("=Roll back transaction")
    page.wait_text(".running", "None.")
    assert leader.request("POST", f"{path}/commit").status == 404, "the transaction is still open"
    assert leader.rows("SELECT id FROM customers WHERE city LIKE 'ended%'", "strong") == [], "an ended write has changed rows"


@pytest.mark.slow
def test_backup(stage):
    """A backup is downloaded and restored; a restore that fails shows its error."""
    page = stage.browser
    stage.open("cluster", ready=".members td")
    page.run("URL.createObjectURL = (blob) => { window.saved = blob; return 'blob:none'; }; HTMLAnchorElement.prototype.click = () => {};")
    page.click("=Download backup…")
    page.click("=Download")
    backup = bytes(page.until(lambda: page.run("return window.saved?.arrayBuffer().then((all) => [...new Uint8Array(all)])"), "a download"))
    stage.leader.execute("DELETE FROM order_items")
    for content, place, text in ((backup, "#toast", "was restored"), (b"INSERT INTO nowhere VALUES(1);", "dialog .error", "no such table")):
        with tempfile.NamedTemporaryFile() as file:
            file.write(content)
            file.flush()
            page.click("=Restore…")
            page.fill("dialog input[type=file]", file.name)
            page.click("dialog input[type=checkbox]")
            page.click("=Restore")
            page.wait_text(place, text)
    assert stage.leader.rows("SELECT 1 FROM order_items LIMIT 1", "strong"), "the rows were not restored"


def test_backup_of_all_databases(stage, tmp_path):
    """The download has all databases unless the user chooses one. The console and the shell restore it."""
    def spoil():
        call(node, "DELETE", "/a")
        call(node, "PATCH", "/b", {"settings": {"maintenance": False}})
        write(node, "c", "later")

    page, node = stage.browser, stage.cluster.start("all", flags=["-auto-backup", configure(stage.cluster, interval="1h", verify_interval="5s", **ARCHIVE)])
    archived(node)
    populate(node)
    call(node, "PATCH", "/c", {"limits": {"size": 1}})
    call(node, "PATCH", "/a?path=x/%C3%84%2B", {})
    expected = everything(node)
    stage.open("cluster", node, ".members td")
    page.run("URL.createObjectURL = (blob) => { window.saved = blob; return 'blob:none'; }; HTMLAnchorElement.prototype.click = () => {};")
    page.click("=Download backup…")
    page.click("=Download")
    data = bytes(page.until(lambda: page.run("return window.saved?.arrayBuffer().then((all) => [...new Uint8Array(all)])"), "a download", 60))
    spoil()
    page.click("=Restore all…")
    page.click("dialog input[type=checkbox]")
    for size, place, text in ((20000, "dialog .error", "not a complete backup"), (len(data), "#toast", "5 databases were restored")):
        (path := tmp_path / f"{size}.tar").write_bytes(data[:size])
        page.fill("dialog input[type=file]", str(path))
        page.click("=Restore")
        page.wait_text(place, text, 60)
    assert everything(node) == expected
    assert call(node, "GET", "/a").json()["path"] == "x/Ä+"
    spoil()
    subprocess.run(["tar", "-xf", path, "--strip-components=1"], cwd=tmp_path, check=True)
    shell(node, f".restore --all {tmp_path}")
    assert everything(node) == expected

    replica = stage.cluster.start("of-all", flags=["-raft-non-voter", "-join", f"127.0.0.1:{node.raft}"])
    stage.open("cluster", replica, ".members td")
    page.click("=Back up now…")
    page.click("=Back up")
    page.wait_text("#toast", "up to index", 60)
    stage.open("cluster", node, ".members td")
    replica.kill()
    page.wait_text(".facts", "Backup verified")
    page.until(lambda: "never" not in page.text(".facts").split("Newest restorable moment")[1], "a verification", 60)
    call(node, "DELETE", "/a")
    call(node, "PUT", "/my-data-0123456789ab?path=My.data", status=201)
    page.click("=Databases")
    page.wait_text(".databases tbody", "My.data")
    call(node, "DELETE", "/my-data-0123456789ab")
    page.click("=Restore a dropped one…")
    page.type("dialog input[name=name]", "a")
    page.keys("Enter")
    page.wait("[aria-label='Drop a']", 60)
    assert everything(node) == expected
    node.kill()


@pytest.mark.slow
def test_remove(stage):
    """Each member has its contact, disk and memory; a removed one leaves the table."""
    page = stage.browser
    node = stage.cluster.start("4", flags=["-raft-non-voter", "-join", f"http://localhost:{stage.leader.http}"])
    stage.open("cluster", ready=".members td")
    page.until(lambda: re.search(r"Read replica\sup to date\s.* ago\s[\d.]+ .B\s[\d.]+ .B", page.text(".members")), "the values of node 4")
    page.click("[aria-label='Remove node 4']")
    page.click("=Remove node 4")
    page.until(lambda: "Read replica" not in page.text(".members"), "the table without node 4")
    node.kill()


def test_history(stage):
    page, leader = stage.browser, wait_leader(stage.nodes)
    leader.execute("CREATE TABLE forgotten(x)")
    leader.execute("DROP TABLE forgotten")
    stage.open("history", leader, ".history td")
    page.type(".history input", "drop table forgotten")
    page.keys("Enter")
    page.until(lambda: "DROP TABLE forgotten" in (shown := page.text(".history tbody")) and "CREATE" not in shown, "only the match")


@pytest.mark.slow
def test_cluster(stage):
    """Members, leader change, snapshot; a crashed leader is reported with what to do, and the page keeps working."""
    page, nodes = stage.browser, stage.nodes
    stage.leader = wait_leader(nodes)
    follower = next(n for n in nodes if n is not stage.leader)
    stage.open("cluster", follower, ".members td")
    page.wait_text(".summary", "All 3 nodes are up to date")
    page.wait("svg.chart", 15)

    def shows_writes():
        stage.leader.execute("UPDATE customers SET name = name WHERE id = 1")
        return re.search(rf"\b{stage.leader.name}: [1-9]", page.text(".graphs figure"))
    page.until(shows_writes, "the writes of the leader at a follower", 20)
    page.click(f"button[aria-label='Make leader: node {follower.name}']")
    page.click("=Make leader")
    page.until(lambda: wait_leader(nodes) is follower, "the new leader")
    page.click("=Take snapshot…")
    page.click("=Take snapshot")
    page.wait_text("#toast", "snapshot is complete")

    watched = next(n for n in nodes if n is not follower)
    stage.open("cluster", watched, ".members td")
    follower.kill()
    page.wait_text(".summary", f"Member unreachable: node {follower.name}", 20)
    page.wait_text(".summary", "a quorum needs 2 of 3 voters, and 2 are connected")
    page.wait_text(".events", f"member_unreachable of node {follower.name} has begun")
    stage.leader = wait_leader([n for n in nodes if n is not follower])
    stage.sql_view("INSERT INTO customers(name) VALUES('meanwhile')")
    page.wait_text(".results", "1 row changed")

    stage.open("cluster", watched, ".members td")
    watched.kill()
    page.wait_text(".summary", "This node does not answer", 20)
    assert "up to date" not in page.text(".members"), "the table has an old state"
    for node in (watched, follower):
        node.start()
    page.wait_text(".summary", "All 3 nodes are up to date", 40)
    stage.leader = wait_leader(nodes)


@pytest.mark.slow
def test_pictures(stage, options, tmp_path):
    """What docs/use/console.md shows."""
    page, folder = stage.browser, options.pictures or tmp_path
    os.makedirs(folder, exist_ok=True)
    page.size(1100, 700)
    for colours in ("light", "dark"):
        page.colours(colours)
        stage.open("data/orders", ready=".grid td[data-column]")
        page.wait_text(".object .bar", "of 1,200")
        page.picture(f"{folder}/data-{colours}.png")
        stage.open("data/products", ready=".grid td[data-column]")
        page.run("document.querySelector('.grid table').focus()")
        page.keys("Enter")
        page.type("dialog .row:nth-child(2) textarea", "Notebook, squared")
        page.picture(f"{folder}/edit-{colours}.png")
        stage.open("sql", ready=".editor textarea")
        stage.sql("SELECT c.name, count(*) AS orders, round(sum(o.total), 2) AS revenue\nFROM orders o JOIN customers c ON c.id = o.customer_id\n"
                  "WHERE o.status <> 'returned' -- sent back\nGROUP BY c.id\nORDER BY revenue DESC;")
        page.picture(f"{folder}/sql-{colours}.png")
        stage.sql("SELECT day, revenue FROM revenue")
        page.click("=Chart")
        page.picture(f"{folder}/chart-{colours}.png")
    page.colours("light")
    stage.open("connect", ready=".connect .code")
    page.picture(f"{folder}/connect-light.png")
    page.size(1100, 1650)
    node = stage.nodes[0]
    stage.open("cluster", ready=".members td")
    for step in range(3000):
        some = stage.nodes[step % 7 % 3]
        some.execute("UPDATE orders SET total = 20 WHERE id = 1")
        stage.nodes[step % 5 % 3].rows("SELECT count(*) FROM orders")
        time.sleep(0.002 + step % 1000 / 100000)
    stage.begin(node, "UPDATE products SET stock = stock - 1 WHERE sku = 'SKU-101'", "?mode=concurrent")
    with concurrent.futures.ThreadPoolExecutor() as clients:
        answer = clients.submit(node.request, "POST", "/db/query?level=none&db_timeout=6s", [SLOW], 60)
        while not answer.done() and not page.find("=End…"):
            node.execute("UPDATE orders SET total = 20 WHERE id = 1")
            node.rows("SELECT count(*) FROM orders")
            time.sleep(0.15)
        for colours in ("dark", "light"):
            page.colours(colours)
            page.picture(f"{folder}/cluster-{colours}.png")
    page.size(390, 800)
    for view, ready in (("data/orders", ".grid td[data-column]"), ("sql", ".editor textarea"), ("cluster", ".running li")):
        stage.open(view, ready=ready)
        if view == "sql":
            stage.sql("SELECT name, city\nFROM customers;")
        page.picture(f"{folder}/phone-{view.split('/', maxsplit=1)[0]}.png")
