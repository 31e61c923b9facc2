"""What the console writes, in a browser: each write takes effect once, Cancel tells the truth, and forms change only what was touched."""
import gzip
import random
import sqlite3

import pytest
from selenium.webdriver import ActionChains
from selenium.webdriver.support.select import Select

from harness import proxy, until
from harness.bad_connection import BadConnection
from harness.browser import Browser

pytestmark = pytest.mark.needs("chromium", "chromedriver")

UNKNOWN = "unknown whether"
CANCELED = "Canceled. Nothing was changed."
PROBLEM = "dialog form > .error:not([hidden])"  # during an attempt, it is hidden but still has the text of the previous one


class Desk:
    """One node, and a browser that reaches it through a bad connection."""

    def __init__(self, cluster, page):
        self.cluster, self.page, self.node = cluster, page, cluster.start("desk")
        self.link = BadConnection(cluster, self.node)

    def open(self, view, ready, port=None):
        self.page.go("about:blank")
        self.page.go(f"http://localhost:{port or self.link.http}/console/#{view}")
        self.page.wait(ready)

    def table(self, definition, *rows):
        """Opens a new table t."""
        self.node.execute(f"DROP TABLE IF EXISTS t; CREATE TABLE t({definition})")
        for row in rows:
            self.node.execute(f"INSERT INTO t VALUES({row})")
        self.open("data/t", ".grid td[data-column]" if rows else "=Add row")

    def rows(self, columns="*"):
        return self.node.rows(f"SELECT {columns} FROM t", "strong")

    def run(self, sql, shown, place=".results"):
        self.page.run("document.querySelector('.results').replaceChildren()")
        self.page.type(".editor textarea", sql)
        self.page.keys("Control", "Enter")
        self.page.wait_text(place, shown)

    def edit_first_row(self):
        self.page.run("document.querySelector('.grid table').focus()")
        self.page.keys("Enter")
        self.page.wait("dialog .row")

    def choose(self, selector, value):
        Select(self.page.wait(selector)).select_by_value(value)

    def closed(self):
        self.page.until(lambda: not self.page.find("dialog"), "no dialog", 30)

    def choose_import(self, path, content):
        path.write_bytes(content)
        if not self.page.find("dialog"):
            self.page.click("=Import…")
        self.page.fill("dialog input[type=file]", str(path))
        self.previewed()

    def previewed(self):
        """The preview moves the buttons."""
        self.page.wait("dialog [aria-busy=false] :is(table, .error)")

    def choose_backup(self, path):
        self.page.click("=Restore…")
        self.page.fill("dialog input[type=file]", str(path))
        self.page.click("dialog input[type=checkbox]")

    def databases(self):
        return [each["name"] for each in self.node.request("GET", "/databases").json()["databases"]]


@pytest.fixture(scope="module")
def shared_desk(shared_cluster):
    with Browser() as page:
        page.size(1280, 800)
        yield Desk(shared_cluster, page)


@pytest.fixture
def desk(shared_desk):
    yield shared_desk
    assert [each for each in shared_desk.page.log() if "Failed to load resource" not in each] == []


def backup_file(path, size=0):
    """A database whose table t has the row 7."""
    with sqlite3.connect(path) as db:
        db.executescript(f"CREATE TABLE t(n); INSERT INTO t VALUES(7); CREATE TABLE filler AS SELECT zeroblob({size})")
    db.close()
    return path


# ---- once ----


@pytest.mark.slow
def test_sql_takes_effect_once_if_its_response_is_lost(desk):
    page, link, spend = desk.page, desk.link, "UPDATE t SET n = n - 10 WHERE n"
    desk.table("n", "100")
    page.click("=SQL")
    with link.losing_response("POST /db/execute"):
        desk.run(spend, "1 row changed")
    assert desk.rows() == [[90]]
    with link.losing_response("POST /db/request"):
        desk.run(f"{spend}; SELECT n * 2 FROM t", "160")
    with link.losing_response("POST /db/load"):
        desk.run(f"PRAGMA foreign_keys=OFF; {spend}", UNKNOWN)
    assert desk.rows() == [[70]]
    with link.losing_response("POST /db/transaction?"):
        desk.run(f"BEGIN; {spend}", "in the open transaction")
    with link.losing_response("POST /db/transaction/"):
        page.click("=Commit")
        page.wait_text("#toast", "Committed")
    assert desk.rows() == [[60]]
    with link.losing_response("POST /db/transaction/"):
        desk.run(f"BEGIN; {spend}; COMMIT", "connection broke")
    assert desk.rows() == [[60]]
    with link.losing_response("POST /db/execute", times=100):
        desk.run(spend, UNKNOWN)
    assert desk.rows() == [[50]]


@pytest.mark.slow
def test_a_double_click_and_a_held_key_run_once(desk):
    desk.table("n", "100")
    desk.page.click("=SQL")
    desk.page.type(".editor textarea", "UPDATE t SET n = n - 10 WHERE n")
    desk.page.click("=Run")
    desk.page.wait_text(".results", "1 row changed")
    # How fast a double click must be depends on the machine, so these are the events that a browser sends for one.
    desk.page.run("""document.querySelector('.sql .primary').dispatchEvent(new MouseEvent('click', {bubbles: true, detail: 2}));
        document.querySelector('.editor textarea').dispatchEvent(new KeyboardEvent('keydown', {bubbles: true, key: 'Enter', ctrlKey: true, repeat: true}));""")
    desk.page.until(lambda: desk.page.find(".sql .primary:enabled"), "the button")
    assert desk.rows() == [[90]]
    ActionChains(desk.page.driver).double_click(desk.page.wait("=Run")).perform()
    until(lambda: desk.rows() != [[90]], "the write")
    desk.run("SELECT 'left: ' || n FROM t", "left: 80")


@pytest.mark.slow
def test_a_form_writes_once_if_its_response_is_lost(desk):
    page = desk.page
    desk.table("n")
    page.click("=Add row")
    with desk.link.losing_response("POST /db/execute", times=100):
        page.click("=Add")
        page.wait_text("dialog .error", UNKNOWN)
    page.click("=Add")
    desk.closed()
    assert desk.rows() == [[None]]
    page.wait(".grid td[data-column]")
    desk.edit_first_row()
    page.type("dialog textarea", "5")
    with desk.link.losing_response("POST /db/execute"):
        page.click("=Save")
        desk.closed()
    assert desk.rows() == [[5]]


def test_an_import_writes_once_if_its_response_is_lost(desk, tmp_path):
    page = desk.page
    desk.table("n")
    desk.choose_import(tmp_path / "a.csv", b"n\n1\n2\n")
    with desk.link.losing_response("POST /db/import"):
        page.click("=Import")
        page.wait_text("#toast", "2 rows imported")
    assert desk.rows() == [[1], [2]]
    desk.choose_import(tmp_path / "b.csv", b"n\n3\n")
    with desk.link.losing_response("POST /db/import", times=100):
        page.click("=Import")
        page.wait_text(PROBLEM, "unknown how many")
    page.click("=Import")
    desk.closed()
    assert desk.rows() == [[1], [2], [3]]


@pytest.mark.slow
def test_a_restore_is_not_repeated_and_names_its_target(desk, tmp_path):
    desk.table("n")
    (script := tmp_path / "rows.sql").write_text("INSERT INTO t VALUES(1);")
    desk.page.click("=Cluster")
    for path, rows in (script, [[1]]), (backup_file(tmp_path / "a.db"), [[7]]):
        desk.choose_backup(path)
        assert "database default" in desk.page.text("dialog h2")
        with desk.link.losing_response("POST /databases/default/db/load"):
            desk.page.click("=Restore")
            desk.page.wait_text("dialog .error", UNKNOWN)
        assert desk.rows() == rows
        desk.page.click("=Cancel")


@pytest.mark.slow
def test_a_lost_response_is_not_reported_as_a_refusal(desk):
    """A repetition would find that the new name exists, or that the old one does not."""
    page = desk.page
    desk.open("databases", "=New database…")
    for button, start, typed, names in (("=New database…", "PUT", "a", ["a"]), ("[aria-label='Fork a']", "PUT", "b", ["a", "b"]),
                                        ("[aria-label='Rename b']", "PATCH", "c", ["a", "c"]), ("[aria-label='Drop c']", "DELETE", "c", ["a"])):
        page.click(button)
        page.type("dialog input[name=name]", typed)
        with desk.link.losing_response(f"{start} /databases/"):
            page.keys("Enter")
            page.wait_text("dialog .error", UNKNOWN)
        assert desk.databases() == [*names, "default"]
        page.click("=Cancel")
    desk.node.request("DELETE", "/databases/a")


@pytest.mark.slow
def test_a_member_is_removed_once(desk):
    replica = desk.cluster.start("replica", flags=["-raft-non-voter", "-join", f"127.0.0.1:{desk.node.raft}"])
    desk.open("cluster", ".members td")
    desk.page.click("[aria-label='Remove node replica']")
    with desk.link.losing_response("DELETE /remove"):
        desk.page.click("=Remove node replica")
        desk.page.wait_text("dialog .error", UNKNOWN)
    assert len(desk.node.members()) == 1
    replica.kill()


@pytest.mark.slow
def test_a_balancer_cannot_send_the_repetition_to_another_node(desk, cluster, tmp_path):
    nodes = cluster.three()
    link = BadConnection(cluster, type("Balancer", (), {"http": proxy.round_robin(cluster, nodes)}))
    nodes[0].execute("CREATE TABLE t(n); INSERT INTO t VALUES(100)")
    desk.open("sql", ".editor textarea", link.http)
    script = "PRAGMA foreign_keys=OFF; UPDATE t SET n = n - 10 WHERE n"
    desk.run(script, "has run to its end")
    with link.losing_response("POST /db/load", times=3):
        desk.run(script, "change")
    # The polls of the page move the balancer on, so all three attempts can reach nodes that only refuse the ticket.
    outcome = desk.page.text(".results")
    assert UNKNOWN in outcome or "it has changed nothing" in outcome
    assert nodes[0].rows("SELECT n FROM t", "strong") in ([[[80]], [[90]]] if UNKNOWN in outcome else [[[90]]])
    desk.page.click("=Cluster")
    desk.choose_backup(backup_file(tmp_path / "large.db", 8 << 20))
    desk.page.click("=Restore")
    desk.page.wait_text("#toast", "was restored", 60)
    assert nodes[0].rows("SELECT n FROM t", "strong") == [[7]]


def test_a_ticket_is_valid_once_and_only_at_its_node(desk):
    def snapshot(ticket):
        return desk.node.request("POST", "/snapshot", headers={"X-Rqlite-Ticket": ticket}).status

    used, withdrawn = (desk.node.request("POST", "/console/tickets").json()["ticket"] for _ in range(2))
    assert snapshot(used) < 300
    assert [desk.node.request("DELETE", f"/console/tickets/{each}").status for each in (used, withdrawn)] == [409, 200]
    assert [snapshot(each) for each in (used, withdrawn, "2-1", "0-0", "x")] == [409, 409, 421, 400, 400]


# ---- cancel ----


@pytest.mark.slow
def test_cancel_stops_a_restore_or_says_that_it_is_too_late(desk, tmp_path):
    page, link, path = desk.page, desk.link, backup_file(tmp_path / "large.db", 4 << 20)
    desk.table("n", "1")
    page.click("=Cluster")
    for holding, cancel in (link.holding_request, lambda: page.click("=Cancel")), (link.holding_upload, lambda: page.keys("Escape")):
        page.run("document.querySelector('#toast').textContent = ''")
        desk.choose_backup(path)
        with holding("POST /databases/default/db/load") as fault:
            page.click("=Restore")
            fault.wait()
            cancel()
            page.wait_text("#toast", CANCELED)
        desk.closed()
        assert desk.rows() == [[1]]
    desk.choose_backup(path)
    with link.holding_response("POST /databases/default/db/load") as fault:
        page.click("=Restore")
        fault.wait()
        for _ in range(3):
            page.keys("Escape")
            page.wait_text("dialog", "is too late")
    page.wait_text("dialog", "was too late")
    assert desk.rows() == [[7]]
    desk.node.execute("DROP TABLE filler")


def test_cancel_stops_an_import(desk, tmp_path):
    page = desk.page
    desk.table("n")
    desk.choose_import(tmp_path / "a.csv", b"n\n1\n")
    with desk.link.holding_request("POST /db/import") as fault:
        page.click("=Import")
        fault.wait()
        page.click("=Cancel")
        page.wait_text("#toast", CANCELED)
    page.run("document.querySelector('#toast').textContent = ''")
    holder = "/db/transaction/" + desk.node.request("POST", "/db/transaction").json()["transaction"]
    desk.choose_import(tmp_path / "a.csv", b"n\n1\n")
    desk.node.request("POST", holder, ["INSERT INTO t VALUES(0)"]).result()
    page.click("=Import")
    page.wait_text("dialog", "Inserting: ")
    page.keys("Escape")
    page.wait_text("#toast", CANCELED)
    desk.node.request("DELETE", holder)
    desk.node.execute("INSERT INTO t VALUES(2)")
    assert desk.rows() == [[2]]


@pytest.mark.slow
def test_cancel_in_the_other_dialogs(desk):
    page = desk.page
    desk.table("n")
    page.click("=Add row")
    with desk.link.holding_request("POST /db/execute") as fault:
        page.click("=Add")
        fault.wait()
        page.click("=Cancel")
        page.wait_text("dialog", "is too late")
    page.wait_text("dialog", "was too late")
    page.click("=Close")
    for view, button, start in (("cluster", "=Take snapshot…", "POST /snapshot"), ("cluster", "=Back up now…", "POST /auto-backup"),
                                ("cluster", "=Download backup…", "GET /databases/default/db/backup"),
                                ("databases", "[aria-label='Fork default']", "PUT"), ("databases", "=Restore a dropped one…", "POST /databases/")):
        page.run("document.querySelector('#toast').textContent = ''")
        page.click(f"nav [href='#{view}']")
        page.click(button)
        if page.wait("dialog") and page.find("dialog input[name=name]"):
            page.type("dialog input[name=name]", "copy")
        with desk.link.holding_request(start) as fault:
            page.click("dialog [type=submit]")
            fault.wait()
            page.click("=Cancel")
            page.wait_text("#toast", CANCELED)
    assert desk.databases() == ["default"]


@pytest.mark.slow
def test_a_frozen_node_fails_requests_but_a_slow_response_does_not(desk):
    desk.open("sql", ".editor textarea")
    with desk.link.holding_response("POST /db/query") as fault:
        desk.run("SELECT 6 * 7", "Running", ".sql .state")
        assert not fault.released.wait(6)
    desk.page.wait_text(".results", "42")
    desk.node.pause()
    try:
        desk.run("SELECT 1", "does not answer")
        desk.page.wait(".silent")
    finally:
        desk.node.resume()
    desk.page.until(lambda: not desk.page.find(".silent"), "no banner")


# ---- import ----


@pytest.mark.slow
def test_an_import_has_the_rules_and_options_of_the_node(desk, tmp_path):
    page = desk.page
    desk.table("name TEXT, amount REAL")
    desk.choose_import(tmp_path / "excel.csv", "sep=;\r\nName;Amount\r\nMüller, Hans;1,50\r\nx'00ff';\r\n".encode("cp1252"))
    page.wait_text("dialog .error", "--encoding")
    page.type("dialog [name=encoding]", "windows-1252")
    page.wait_text("dialog .error", "--decimal")
    desk.choose("dialog [name=decimal]", "comma")
    page.wait_text("dialog table", "Müller, Hans")
    page.click("=Import")
    desk.closed()
    assert desk.rows() == [["Müller, Hans", 1.5], ["x'00ff'", None]]
    desk.choose_import(tmp_path / "pets.json.gz", gzip.compress(b'[{"name": "Rex", "age": 3}]'))
    page.type("dialog input[list]", "pets")
    page.wait_text("dialog pre", 'CREATE TABLE "pets"')
    page.click("=Import")
    page.wait_text(".object h1", "pets")
    assert desk.node.rows("SELECT * FROM pets", "strong") == [["Rex", 3]]


@pytest.mark.slow
def test_a_failed_import_leaves_no_rows_and_batches_are_continued(desk, tmp_path):
    page = desk.page
    desk.table("n CHECK (n > 0)")
    desk.choose_import(tmp_path / "bad.csv", b"n\n1\n2\n3\n-4\n5\n")
    page.click("=Import")
    page.wait_text(PROBLEM, "Nothing was imported")
    assert desk.rows() == []
    page.run("document.querySelector('dialog details').open = true")
    page.type("dialog [name=batch]", "2")
    desk.previewed()
    for _ in range(2):
        page.click("=Import")
        page.wait_text(PROBLEM, "The first 2 rows")
    desk.choose_import(tmp_path / "good.csv", b"n\n1\n2\n3\n4\n5\n")
    page.click("=Import")
    page.wait_text(PROBLEM, "This file is not bad.csv")
    assert desk.rows() == [[1], [2]]
    page.click("=Import")
    page.wait_text("#toast", "3 rows imported")
    assert desk.rows() == [[1], [2], [3], [4], [5]]


# ---- forms ----


def test_save_keeps_what_was_not_touched(desk):
    desk.table("a TEXT, b TEXT, c, d, e", "'x' || char(13, 10) || 'y' || char(13), 'p' || char(13, 10) || 'q', 1.0, CAST(x'e9' AS TEXT), zeroblob(20000)")
    desk.edit_first_row()
    desk.page.wait("dialog .row:nth-child(2) textarea").send_keys("!")
    desk.page.click("=Save")
    desk.closed()
    assert desk.rows("a, b, quote(c), hex(d), length(e)") == [["x\r\ny\r", "p\r\nq!", "1.0", "E9", 20000]]


@pytest.mark.slow
def test_forms_enter_null_empty_text_defaults_and_blobs(desk, tmp_path):
    page, quoted = desk.page, "quote(a), quote(b), quote(c), quote(d), quote(e)"
    (path := tmp_path / "bytes").write_bytes(b"\x00\x01")
    desk.table("a TEXT DEFAULT b, b TEXT DEFAULT 'x', c DEFAULT (1 + 1), d BLOB, e BLOB")
    page.click("=Add row")
    for column, kind in ("a", "null"), ("b", "text"), ("d", "hex"), ("e", "file"):
        desk.choose(f"[aria-label='Kind of {column}']", kind)
    page.type("dialog .row:nth-child(4) textarea", "00 ff")
    page.fill("[aria-label='New content of e']", str(path))
    page.wait_text("dialog .sql-preview", "x'0001'")
    page.click("=Add")
    desk.closed()
    assert desk.rows(quoted) == [["NULL", "''", "2", "X'00FF'", "X'0001'"]]
    page.wait(".grid td[data-column]")
    desk.edit_first_row()
    for column, kind in ("a", "default"), ("b", "null"), ("c", "text"), ("d", "hex"):
        desk.choose(f"[aria-label='Kind of {column}']", kind)
    page.click("=Save")
    desk.closed()
    assert desk.rows(quoted) == [["'b'", "NULL", "'2'", "X''", "X'0001'"]]


def test_a_row_that_has_taken_the_key_is_neither_deleted_nor_changed(desk):
    page = desk.page
    desk.table("id INTEGER PRIMARY KEY, name, note", "1, 'old', NULL")
    desk.edit_first_row()
    desk.node.execute("DELETE FROM t; INSERT INTO t(name) VALUES('new')")
    page.click("=Delete row")
    page.click("=Delete it")
    page.until(lambda: not page.find("dialog") or page.find("dialog .error"), "the outcome")
    assert desk.rows() == [[1, "new", None]]
    page.click("=Cancel")
    page.wait_text(".grid", "new")
    desk.edit_first_row()
    desk.node.execute("UPDATE t SET name = 'newer'")
    page.type("dialog .row:nth-child(3) textarea", "mine")
    page.click("=Save")
    page.wait_text("dialog .error", "has changed name")
    assert desk.rows() == [[1, "newer", None]]
    page.click("=Save")
    desk.closed()
    assert desk.rows() == [[1, "newer", "mine"]]


@pytest.mark.slow
def test_delete_finds_rows_with_any_values(desk):
    dice = random.Random(1)
    desk.table("r REAL, other, date DATE")
    others = ["printf('%.*c', 20000, 'ä')", "randomblob(20000)", "'a' || char(0, 13) || 'b'", "CAST(x'e9' AS TEXT)",
              "9e999", "9223372036854775807", "NULL", "x''"]
    reals = [dice.random() * 10.0 ** dice.randrange(-300, 300) for _ in range(500)]
    inserts = [[f"INSERT INTO t VALUES(?, {others[i % len(others)]}, '2026-01-02')", real] for i, real in enumerate(reals)]
    desk.node.request("POST", "/db/execute", inserts).result()
    desk.open("data/t", ".grid td[data-column]")
    desk.page.run("document.querySelector('.grid table').focus()")
    desk.page.keys("Control", "Shift", "End")
    desk.page.keys("Delete")
    desk.page.click("=Delete 500")
    desk.closed()
    assert desk.rows() == []
