"""What the web console shows and gives out: stored values, downloads, the clipboard, charts, filters and the state of its node."""
import json
import random
import re
import struct
import time

import pytest

from harness import in_time, until, wait_leader
from harness.browser import Browser
from harness.console import Console
from harness.shell import shell

pytestmark = pytest.mark.needs("chromium", "chromedriver")

VIEWS = ("data", "sql", "statements", "history", "databases", "cluster", "connect")
TYPES = ("INTEGER", "REAL", "NUMERIC", "TEXT", "VARCHAR(9)", "BLOB", "", "BOOLEAN", "DATE", "DATETIME", "TIMESTAMP", "JSON", "POINT")
TEXTS = ("", " ", "NULL", "null", "007", "1", "1.0", "1e3", "-1e-3", "+1.", ".5", "-", "+49 (30) 1-2", "-5", " 5", "1,50", "true", "x'00ff'", "X''", "x'0'",
         "=1+1", " =A1", "\t@x", "-1+A1", "+a", "\u2035", "\u2035=1", "'", "2026-03-04", "2026-03-04 05:06:07.890", "2026-031", "4.3.2026", "n/a", "#",
         '{"$blob":"AP8="}', "[1]", "\\.", "sep=;", "\ufeffa", "\u00a0", "12345678901234567890")
LETTERS = "ab1 \"',;|\t\r\n\\=-.\0\x1b\vü€😀\u2028"
NUMBERS = (0, 1, -1, 1772582400, 2**53 + 1, 2**63 - 1, -2**63, 0.0, -0.0, 1.0, 0.1, 1e15, 1e20, 1e21, 1e-7, 5e-324, 1.7976931348623157e308)


@pytest.fixture(scope="module")
def shared_console(shared_cluster):
    with Browser() as page:
        page.size(1280, 800)
        yield Console(shared_cluster.start("views"), page)


@pytest.fixture
def console(shared_console):
    yield shared_console
    shared_console.assert_quiet()


def numbered(count, columns):
    """A SELECT of these columns for i from 1 to count."""
    return f"WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT {count}) SELECT {columns} FROM n"


# ---- values, files and the clipboard

def test_values_are_shown_as_they_are_stored(console):
    console.node.execute("CREATE TABLE stored(day DATE, at DATETIME, yes BOOLEAN, whole REAL, huge REAL, bytes TEXT, latin TEXT, nul TEXT, lines TEXT);"
                         "INSERT INTO stored VALUES('2026-03-04', 1772582400, 1, 1, 9e999, x'6869', CAST(x'4dfc' AS TEXT), 'a' || char(0) || 'b', 'a\nb')")
    expected = [["2026-03-04", "1772582400", "1", "1.0", "9e999", "BLOB 2 B", "M\\xfc", "a␀b", "a↵b"]]
    console.open("data/stored")
    assert console.cells() == expected
    console.sql("SELECT * FROM stored")
    assert console.cells() == expected
    console.page.click("=CSV")
    console.page.wait_text(".results .error", "Row 1, column latin has a text that is not valid UTF-8")
    assert json.loads(console.download("JSON"))[0]["latin"] == {"$text": "Tfw="}
    console.page.click("=Guard formulas")
    exact = console.download("CSV")
    console.page.click("=Guard formulas")
    assert exact.endswith(b"\n2026-03-04,1772582400,1,1.0,9e999,x'6869',M\xfc,a\0b,\"a\nb\"\n")


def random_value(dice):
    real = struct.unpack("d", dice.randbytes(8))[0]
    return dice.choice((None, dice.choice(TEXTS), dice.choice(TEXTS), "".join(dice.choices(LETTERS, k=dice.randrange(8))), dice.choice(NUMBERS),
                        dice.getrandbits(64) - 2**63, real if real - real == 0 else 0.5, list(dice.randbytes(dice.randrange(5)))))


@pytest.mark.parametrize("count", [300, pytest.param(100_000, marks=pytest.mark.slow)])
def test_a_download_and_its_import_give_the_same_values(console, options, count, tmp_path):
    node, dice = console.node, random.Random(options.seed)

    def create(table):
        node.execute(f"DROP TABLE IF EXISTS {table}; CREATE TABLE {table}({', '.join(f'c{i} {each}' for i, each in enumerate(TYPES))})")

    def stored(table):
        """Numbers stay as they were written, so that 1 differs from 1.0."""
        body = node.request("POST", "/db/query?exact_values", [f"SELECT * FROM {table} ORDER BY rowid"], 120).body
        return json.loads(body, parse_float=lambda text: ("real", text))["results"][0]["values"]

    create("original")
    for start in range(0, count, 2000):
        rows = [[f"INSERT INTO original VALUES({','.join('?' * len(TYPES))})", *(random_value(dice) for _ in TYPES)] for _ in range(min(2000, count - start))]
        assert b'"error"' not in node.request("POST", "/db/execute?transaction&exact_values", rows, 120).body
    expected = stored("original")
    console.sql("SELECT * FROM original")
    files = {kind: console.download(kind) for kind in ("CSV", "JSON")}
    for kind, content in files.items():
        create("copy")
        answer = node.send("POST", "/db/import?table=copy", content, "application/octet-stream", 120)
        assert answer.json().get("imported") == count, (kind, answer.text)
        assert [pair for pair in zip(expected, stored("copy"), strict=True) if pair[0] != pair[1]][:1] == [], kind
    status, output = shell(node, f".export {tmp_path}/shell.csv SELECT * FROM original")
    assert status == 0, output
    assert files["CSV"].split(b"\n") == (tmp_path / "shell.csv").read_bytes().split(b"\n")


def test_repeated_names_lose_no_column(console):
    console.sql("SELECT 1 AS id, 2 AS ID, 3 AS [id:1], 4 AS __proto__, 5 AS [=x]")
    assert json.loads(console.download("JSON")) == [{"id": 1, "ID:2": 2, "id:1": 3, "__proto__": 4, "=x": 5}]
    assert console.download("CSV").decode() == "id,ID:2,id:1,__proto__,\u2035=x\n1,2,3,4,5\n"


def test_the_clipboard_guards_formulas(console):
    console.sql("VALUES('=1+1', 'a\n=2', '\"=3\"', 'two\nlines', '+49 30', -5, NULL)")
    for expected in ("\u2035=1+1", '"a\n=2"', '"""=3"""', "two\nlines"):
        assert console.copy() == expected
        console.press_in_grid("ArrowRight")
    console.press_in_grid("a", control=True)
    assert console.copy() == '\u2035=1+1\t"a\n=2"\t"""=3"""\t"two\nlines"\t+49 30\t-5\t'
    console.page.click("=Guard formulas")
    exact = console.copy()
    console.page.click("=Guard formulas")
    assert exact.startswith("=1+1\t")


@pytest.mark.slow
def test_a_copy_has_the_whole_value(console):
    console.node.execute("CREATE TABLE long(t, b); CREATE VIEW of_long AS SELECT * FROM long;"
                         "INSERT INTO long VALUES(printf('%.*c', 30000, 'ü'), zeroblob(20000)), ('short', NULL)")
    for name in ("long", "of_long"):
        console.open(f"data/{name}")
        assert console.copy() == "ü" * 30000
        console.press_in_grid("a", control=True)
        assert console.copy() == f"{'ü' * 30000}\tx'{'00' * 20000}'\nshort\t"
    console.node.execute("DELETE FROM long WHERE b IS NOT NULL")
    console.press_in_grid("c", control=True)
    console.page.wait_text("#toast", "Nothing was copied")


@pytest.mark.slow
def test_a_failed_download_says_so(console):
    console.node.execute("CREATE TABLE fleeting AS SELECT 1")
    console.sql(numbered(150_000, "i") + ", fleeting")
    console.node.execute("DROP TABLE fleeting")
    console.page.click("=CSV")
    console.page.wait_text(".results .error", "No file was saved. no such table")


# ---- the SQL view

def test_charts_hide_nothing(console):
    page = console.page
    for peak in (700, 701):
        console.sql(numbered(1440, f"datetime('2026-03-04', i || ' minutes'), iif(i = {peak}, 100.0, 1.0)"))
        page.click("=Chart")
        assert re.search(r"L[\d.]+ 10\.0", page.wait("svg.chart path").get_attribute("d")), "the line does not reach the top"
    assert "2026-03-04 00:01:00" in page.wait("svg.chart").get_attribute("textContent")
    console.sql("SELECT 'a', 1, 2, 3, 4, 5, 'x' AS note UNION ALL SELECT 'b', 1, 2, 3, 4, NULL, 'y'")
    page.click("=Chart")
    assert page.run("return document.querySelectorAll('svg.chart rect').length") == 9
    assert "Not drawn: note" in page.text("figure")


@pytest.mark.slow
def test_variables_reach_a_plan_and_a_single_statement(console):
    page = console.page
    console.write("SELECT ?;\nSELECT ? FROM sqlite_schema LIMIT 1")
    page.type(".variables label:nth-child(1) input", "1")
    page.type(".variables label:nth-child(2) input", "2")
    page.run("const area = document.querySelector('.editor textarea'); area.focus(); area.setSelectionRange(15, 15)")
    page.click("=Plan")
    page.wait_text(".plan", "SCAN sqlite_schema")
    console.write("SELECT ?;\nSELECT ? || $1 || :a || $1")
    page.type(".variables label:nth-child(3) input", "x")
    page.type(".variables label:nth-child(4) input", "y")
    page.run("document.querySelector('.editor textarea').focus()")
    page.keys("Control", "Shift", "Enter")
    console.wait_column(["2xyx"])


def test_rows_with_many_lines_can_be_scrolled(console):
    console.sql(numbered(200, "i, replace(printf('%.*c', 40, 'x'), 'x', 'x' || char(10))"))
    assert set(console.page.run("return [...document.querySelectorAll('.grid tbody tr:not(.space)')].map((row) => row.offsetHeight)")) == {30}
    console.page.run("document.querySelector('.grid').scrollTop = 1e9")
    console.page.until(lambda: console.cells()[-1][0] == "200", "the last row")


# ---- the Data view

@pytest.mark.slow
def test_an_arrow_leads_to_the_parent_row(console):
    console.node.execute("""CREATE TABLE Customers(Id INTEGER PRIMARY KEY); INSERT INTO Customers VALUES(1), (2);
        CREATE TABLE pairs(n, b, a, PRIMARY KEY(a, b)); INSERT INTO pairs VALUES('no', 1, '007'), ('yes', x'00', '007'), ('no', x'00', 7), ('blank', 1, ' a''');
        CREATE TABLE child(c REFERENCES customers, d REFERENCES CUSTOMERS(id), x, y, lost REFERENCES nowhere, FOREIGN KEY(x, y) REFERENCES pairs);
        INSERT INTO child VALUES(2, 1, '007', x'00', 1), (NULL, NULL, ' a''', 1, 1), (NULL, NULL, '007', NULL, 1)""")
    console.open("data/child")
    assert console.page.run("return document.querySelectorAll('.grid td a').length") == 6
    for row, column, table, first in ((0, 0, "Customers", "2"), (0, 1, "Customers", "1"), (0, 2, "pairs", "yes"), (1, 3, "pairs", "blank")):
        console.page.click(f"td[data-row='{row}'][data-column='{column}'] a")
        console.page.wait_text(".object h1", table)
        console.wait_column([first])
        console.page.driver.back()
        console.page.wait_text(".object h1", "child")
    console.open("data/nowhere", ".object .empty")


@pytest.mark.slow
def test_filters_compare_dates(console):
    console.node.execute("CREATE TABLE days(id INTEGER PRIMARY KEY, day DATE); CREATE VIEW of_days AS SELECT id, day || '' AS day FROM days;"
                         "INSERT INTO days(day) VALUES('2025-12-31'), ('2026-01-01'), ('2026-03-04 10:00'), ('2027-01-01')")
    for name in ("days", "of_days"):
        console.open(f"data/{name}")
        for typed, ids in (("<2026", "1"), ("<=2026", "123"), (">2026", "4"), (">=2026", "234"), ("2026", "23"), ("<=2026-03-04", "123"), (">2026-01", "34")):
            console.filter("day", typed)
            console.wait_column(list(ids))


@pytest.mark.slow
def test_typing_continues_while_rows_arrive(console):
    page = console.page
    console.node.execute("CREATE TABLE words(a TEXT, b TEXT); INSERT INTO words VALUES('x', 'hello'), ('x', 'help'), ('y', 'hello')")
    console.open("data/words")
    page.run("""const send = window.fetch, held = [];
      window.release = () => held.splice(0).forEach((resolve) => resolve());
      window.fetch = async (url, options) => { if (options.body) await new Promise((resolve) => held.push(resolve)); return send(url, options); };""")
    page.type("input[aria-label='Filter a']", "x")
    page.keys("Tab")
    page.type_more("he")
    page.run("release()")
    console.wait_column(["x", "x"])
    page.type_more("lp")
    assert page.wait("input[aria-label='Filter b']").get_attribute("value") == "help"
    page.keys("Enter")
    page.run("release()")
    console.wait_column(["help"], 1)


@pytest.mark.slow
def test_back_keeps_filters_order_and_page_and_an_empty_page_is_left(console):
    page = console.page
    console.node.execute(f"CREATE TABLE paged(id INTEGER PRIMARY KEY, [.page] TEXT); CREATE TABLE other AS SELECT 1;"
                         f"INSERT INTO paged {numbered(600, 'i, i > 99')}")
    console.open("data/paged")
    console.filter(".page", "=1")
    page.wait_text(".object .bar", "of 501")
    for _ in range(2):
        page.click(".grid thead th:nth-child(2) button")
    page.until(lambda: console.cells()[0][0] == "600", "the descending order")
    page.click("[aria-label='Next page']")
    console.wait_column(["100"])
    page.click("=other")
    console.wait_column(["1"])
    page.driver.back()
    console.wait_column(["100"])
    assert page.wait("input[aria-label='Filter .page']").get_attribute("value") == "=1"
    page.click("td[data-column='0']")
    page.click("=Delete")
    page.click("=Delete it")
    page.wait_text(".object .bar", "500 rows")
    assert console.cells()[0][0] == "600"


@pytest.mark.slow
def test_structure_and_all_views_fit_a_phone(console):
    page = console.page
    console.node.execute(f"CREATE TABLE wide({', '.join(f'column_{i} TEXT DEFAULT {i}' for i in range(40))})")
    console.open("data/wide", "=Structure")
    page.click("=Structure")
    try:
        for width in (1280, 760, 390):
            page.size(width, 800)
            assert page.run("return [...document.querySelector('.structure').children].filter((e) => e.scrollHeight > e.clientHeight + 2).length") == 0
            assert page.run("return [...document.querySelectorAll('header a, header button')].filter((e) => { const box = e.getBoundingClientRect();"
                            "return e.checkVisibility() && !e.contains(document.elementFromPoint(box.right - 3, box.top + box.height / 2)); })"
                            ".map((e) => e.innerText)") == []
    finally:
        page.size(1280, 800)


# ---- the other views

@pytest.mark.slow
def test_until_includes_its_second(console):
    page = console.page
    console.node.execute("CREATE TABLE on_time(x)")
    console.open("history", ".history td")
    page.run("document.querySelector('[type=datetime-local]').value = arguments[0]", page.text(".history td").replace(" ", "T"))
    page.click("=Search")
    page.wait_text(".history tbody", "on_time")


@pytest.mark.slow
def test_the_bar_of_a_transaction_names_the_default_limit(console):
    console.sql("BEGIN")
    text = console.page.text(".transaction")
    console.sql("ROLLBACK")
    assert "10 seconds if another write waits" in text


@pytest.mark.slow
def test_the_end_of_a_migration_is_shown(console):
    assert console.node.request("PUT", "/databases/migrated").status == 201
    assert console.node.request("POST", "/databases/migrated/db/execute?online", ["CREATE TABLE t(x)"], 60).status == 200
    console.open("cluster", ".members td")
    console.page.wait_text(".applications", "migrated\tswitched")


@pytest.mark.slow
def test_a_database_that_is_back_leaves_no_error(console):
    console.open("databases", "body > .error", "?database=back")
    assert console.node.request("PUT", "/databases/back").status == 201
    console.page.wait("=SQL")
    assert not console.page.find("body > .error")


@pytest.mark.slow
def test_each_view_notices_a_frozen_node(console):
    page = console.page
    for view in VIEWS:
        console.open(view, ".pill.good")
        console.node.pause()
        began = time.monotonic()
        try:
            page.until(lambda: "does not answer" in page.text("body > .error:not([hidden])") and page.find(".pill.bad"), "a warning")
            assert in_time(time.monotonic() - began, 5)
            assert "up to date" not in page.text(".summary") + page.text(".members")
        finally:
            console.node.resume()
        page.until(lambda: not page.find(".pill.bad, body > .error"), "the end of the warning")


@pytest.mark.slow
def test_a_node_that_returns_keeps_its_past(shared_console, cluster):
    leader = wait_leader(nodes := cluster.three())
    console, restarted = Console(leader, shared_console.page), next(n for n in nodes if n is not leader)
    page = console.page

    def wait_for_samples():
        until(lambda: len(restarted.request("GET", "/activity?local").json()["samples"]["writes"]) > 1, "two samples", 30)

    wait_for_samples()
    console.open("cluster", "svg.chart")
    restarted.kill()
    restarted.start().wait_ready()
    wait_for_samples()
    page.until(lambda: page.text(".events").count(f"Node {restarted.name} has started") == 2, "both starts")
    paths = "return [...document.querySelector('svg.chart').querySelectorAll('path')].map((e) => e.getAttribute('d'))"
    page.until(lambda: sorted(path.count("M") for path in page.run(paths)) == [1, 1, 2], "a line with a gap")
    page.go("about:blank")
