"""An export of the shell and its import give the same values, with the same storage classes."""
import itertools
import json
import math
import random
import sqlite3
import struct

import pytest

from harness.shell import shell

FORMATS = ["csv", "tsv", "json", "jsonl", "insert"]
TYPES = ["", "TEXT", "VARCHAR(9)", "INTEGER", "REAL", "NUMERIC", "DECIMAL(9,2)", "BOOLEAN", "DATE", "DATETIME", "TIME", "BLOB", "JSON"]
TEXTS = ["", " ", "NULL", "null", "true", "n/a", "007", "12", "-5", "1.0", "1e5", "1,50", " 12 ", "9e999", "12345678901234567890123", "x'00ff'", "X''",
         "2026-03-04", "2026-03-04 05:06:07.890", "2026-03-04T05:06:07Z", "04.03.2026", "=1+1", "+49 351 123", "@a", "-a", "'=a", "\u2035", "\u2035=a",
         "\ufeff", "\\.", '{"$blob":"AA=="}', '{"text":[77]}', "[1,2]", "sep=;", "#", "a\0b", "a\r\nb", "\r", "\n.quit\n", ";\n--", "\u202e\x9b"]
PIECES = [*TEXTS, *",;|\t\"'\\ \n\r\0", "a", "word", "Müller", "日本", "😀"]
NUMBERS = [0, 1, -1, 1600000000, 2**53 + 1, 2**63 - 1, -2**63, 0.0, -0.0, 1.0, 0.1, 0.1 + 0.2, 1e300, 1e21, 2.0**63, 5e-324, 1.7976931348623157e308,
           math.inf, -math.inf]


def real_of(r):
    real = struct.unpack("d", r.randbytes(8))[0]
    return r.random() if math.isnan(real) else real


def text_of(r):
    return "".join(r.choices(PIECES, k=r.randint(1, 4)))


def value_of(r):
    return r.choice([lambda: None, lambda: r.choice(TEXTS), lambda: text_of(r), lambda: r.choice(NUMBERS), lambda: real_of(r),
                     lambda: r.randint(-2**63, 2**63 - 1), lambda: r.randbytes(r.randint(0, 9)), lambda: r.choice(TEXTS).encode()])()


@pytest.fixture(scope="module")
def node(shared_cluster):
    return shared_cluster.start()


@pytest.fixture(autouse=True)
def in_own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def load(node, columns, rows):
    """A SQLite file brings the rows in, so that no code under test has converted them. The node applies the affinity of the
    columns, because versions of SQLite differ in that."""
    with sqlite3.connect("source.db") as db:
        db.execute(f"CREATE TABLE source({','.join(f'c{i}' for i in range(len(rows[0])))})")
        db.executemany(f"INSERT INTO source VALUES({','.join('?' * len(rows[0]))})", rows)
    db.close()
    assert shell(node, ".restore source.db", f"CREATE TABLE t({columns})", "INSERT INTO t SELECT * FROM source")[0] == 0


def values_of(node, table):
    """Returns the names and then all values, each as JSON, in which 1 differs from 1.0, and 0.0 from -0.0."""
    result = node.request("POST", "/db/query?exact_values", [f"SELECT * FROM {table} ORDER BY rowid"], 300).json()["results"][0]
    return [json.dumps(value) for row in [result["columns"], *result.get("values", [])] for value in row]


def assert_same(node, table, expected):
    differing = [pair for pair in itertools.zip_longest(expected, values_of(node, table)) if pair[0] != pair[1]]
    assert not differing, f"{len(differing)} differ, such as {differing[:5]}"


def round_trip(node, form):
    expected = values_of(node, "t")
    assert shell(node, f".export t.{form} {'insert t' if form == 'insert' else ''} SELECT * FROM t") == (0, "")
    node.execute("DELETE FROM t")
    status, output = shell(node, ".read t.insert", flags=["--transaction"]) if form == "insert" else shell(node, f".import t.{form} t")
    assert status == 0, output[-500:]
    assert_same(node, "t", expected)


@pytest.mark.parametrize("count", [300, pytest.param(100_000, marks=pytest.mark.slow)])
@pytest.mark.parametrize("form", FORMATS)
def test_random_rows_come_back(node, form, count, options):
    r = random.Random(options.seed)
    rows = [[value] * len(TYPES) for value in TEXTS + NUMBERS] + [[value_of(r) for _ in TYPES] for _ in range(count)]
    load(node, ", ".join(f"c{i} {declared}" for i, declared in enumerate(TYPES)), rows)
    round_trip(node, form)


@pytest.mark.parametrize("form", FORMATS)
@pytest.mark.parametrize(("columns", "values"), [
    ("v TEXT", "(''), (NULL), (' '), ('')"),
    ("v", "(''), ('12')"),
    ("a, b", "('', ''), (NULL, NULL)"),
    ('"2026"', "(''), ('12')"),
    ("a, b", "('tab\tand\nline', 1)"),
    ("a, b", None),
    ("a, twice AS (a * 2), b, kept AS (b || 'x') STORED", "(1, 'b')"),
    ('"a ""b"", c", "=1+1", "x\ny", "select"', "(1, 2, 3, 4)")])
def test_unusual_tables_come_back(node, form, columns, values):
    node.execute(f"DROP TABLE IF EXISTS t; CREATE TABLE t({columns});" + (f"INSERT INTO t VALUES {values}" if values else ""))
    round_trip(node, form)


def test_a_row_that_equals_the_header_comes_back_with_the_named_option(node):
    node.execute("DROP TABLE IF EXISTS t; CREATE TABLE t(a, b); INSERT INTO t VALUES('a', 'b')")
    status, output = shell(node, ".export t.csv SELECT * FROM t", "DELETE FROM t", ".import t.csv t")
    assert (status, "--keep-text" in output, shell(node, ".import t.csv t --keep-text")[0]) == (1, True, 0), output
    assert node.rows("SELECT * FROM t") == [["a", "b"]]


@pytest.mark.parametrize("form", ["json", "jsonl", "insert"])
def test_text_that_is_not_utf8_comes_back(node, form):
    node.execute("DROP TABLE IF EXISTS t; CREATE TABLE t(v TEXT); INSERT INTO t VALUES(CAST(x'4dfc' AS TEXT))")
    round_trip(node, form)


@pytest.mark.parametrize(("form", "separator"), [("csv", ","), ("csv", ";"), ("csv", "|"), ("csv", "\\t"), ("tsv", ","), ("json", ","), ("jsonl", ",")])
def test_a_new_table_gets_the_values_of_columns_with_one_type(node, form, separator, options):
    r = random.Random(options.seed)
    rows = [[r.choice([None, value]) for value in (r.randint(-2**63, 2**63 - 1), r.choice([1.0, math.inf, real_of(r)]), text_of(r), r.randbytes(3),
                                                   "2026-03-04", r.randint(0, 1), str(r.randint(0, 99)))] for _ in range(200)]
    load(node, "i INTEGER, r REAL, s TEXT, b BLOB, d DATE, flag BOOLEAN, digits TEXT", rows)
    status, output = shell(node, f".separator {separator}", f".export t.{form} SELECT * FROM t", f".import t.{form} copy --create")
    assert status == 0, output
    assert_same(node, "copy", values_of(node, "t"))


@pytest.mark.parametrize("form", ["csv", "json"])
def test_columns_with_one_name_all_arrive(node, form):
    node.execute("DROP TABLE IF EXISTS copy")
    assert shell(node, f'.export t.{form} SELECT 1 id, 2 id, 3 "id:1", 4 ID', f".import t.{form} copy --create")[0] == 0
    assert node.rows("SELECT * FROM copy") == [[1, 2, 3, 4]]
