"""Full-text indexes and R-trees that several versions of SQLite write (docs/reference/versions.md).

The faults need a system whose SQLite is older than 3.44, such as Debian 12. Elsewhere the tests only show that nothing else breaks."""
import contextlib
import random
import sqlite3

import pytest

from harness import librqlite
from harness.mount import Mount, Program, SqlError

pytestmark = pytest.mark.fuse

WORDS = [f"w{i}" for i in range(4)]
ROWS = 4
# With small leaves and a long row, the first segment is large. Later ones are then merged at once, and without it.
FTS5_SETTINGS = ["INSERT INTO f(f, rank) VALUES('pgsz', 64)", "INSERT INTO f(f, rank) VALUES('crisismerge', 2)"]
LONG_ROW = f"(100, '{' '.join(f'x{i}' for i in range(500))}')"
MODULES = ["fts5(body)", "fts5(body, detail=none)", "fts5(body, detail=column, prefix=1)"]


def table_create(sql, module):
    for statement in [f"CREATE VIRTUAL TABLE f USING {module}", *(FTS5_SETTINGS if "fts5" in module else []),
                      f"INSERT INTO f(rowid, body) VALUES{LONG_ROW}",
                      *(f"INSERT INTO f(rowid, body) VALUES({i}, 'w{i}')" for i in range(ROWS)), "INSERT INTO f(f) VALUES('optimize')"]:
        sql(statement)


def update(rng):
    return f"UPDATE f SET body = '{rng.choice(WORDS)}' WHERE rowid = {rng.randrange(ROWS)}"


def expect_right_results(node):
    matches = " UNION ALL ".join(f"SELECT '{word}', rowid FROM f WHERE f MATCH '{word}'" for word in WORDS)
    assert sorted(node.rows(matches)) == sorted(node.rows("SELECT body, rowid FROM f WHERE rowid < 100"))


def write_in_turns(node, writers, rng, count=60):
    for _ in range(count):
        rng.choice(writers)(update(rng))
        expect_right_results(node)


def remove_and_add_words(sql):
    """Each row gets its first word again. After a merge, that entry hides the one in the first segment."""
    sql("UPDATE f SET body = 'other' WHERE rowid < 100")
    sql("UPDATE f SET body = 'w' || rowid WHERE rowid < 100")


def is_old(sql):
    return sql("SELECT CAST(substr(sqlite_version(), 3) AS INTEGER)")[0][0] < 44


@pytest.mark.parametrize("module", [*MODULES, "fts4(body)"])
def test_a_node_and_an_old_program_write_in_turns(cluster, module):
    node = cluster.start()
    table_create(node.execute, module)
    write_in_turns(node, [node.execute, Mount(cluster, [node]).start().connect()], random.Random(1))


def test_a_node_and_librqlite_write_in_turns(cluster):
    node = cluster.start()
    program = cluster.enter_context(contextlib.closing(librqlite.connect(librqlite.urls([node]))))
    table_create(program.execute, MODULES[0])
    write_in_turns(node, [node.execute, program.execute], random.Random(1))


@pytest.mark.parametrize("module", MODULES)
def test_an_old_program_writes_a_file_of_a_new_one(cluster, tmp_path, module):
    node, rng = cluster.start(), random.Random(1)
    with contextlib.closing(Program(str(tmp_path / "new.db"), "older-apsw")) as new:
        table_create(new, module)
        remove_and_add_words(new)
    assert node.send("POST", "/db/load", (tmp_path / "new.db").read_bytes(), "application/octet-stream").status == 200
    write_in_turns(node, [Mount(cluster, [node]).start().connect()], rng, count=40)
    assert "the full-text index f had other values" in node.log()


@pytest.mark.parametrize("module", MODULES)
def test_a_file_of_an_old_program_or_of_a_node_needs_no_repair(cluster, tmp_path, module):
    node, rng = cluster.start(), random.Random(1)
    with contextlib.closing(sqlite3.connect(tmp_path / "old.db", isolation_level=None)) as old:
        table_create(old.execute, module)
        if sqlite3.sqlite_version_info < (3, 44):
            remove_and_add_words(old.execute)
    file = (tmp_path / "old.db").read_bytes()
    for _ in range(3):
        assert node.send("POST", "/db/load", file, "application/octet-stream").status == 200
        write_in_turns(node, [node.execute], rng, count=10)
        remove_and_add_words(node.execute)
        file = node.request("GET", "/db/backup").body
    assert "full-text index" not in node.log()


def test_an_old_program_is_refused_until_the_index_of_a_new_one_is_merged(cluster):
    node, rng = cluster.start(), random.Random(1)
    mount = Mount(cluster, [node]).start()
    old, new = mount.connect(), mount.connect(sqlite="older-apsw")
    if not is_old(old):
        pytest.skip("the SQLite of the system is 3.44 or later")
    table_create(new, MODULES[0])
    remove_and_add_words(new)
    with pytest.raises(SqlError):
        old("CREATE TABLE other(x)")
    assert "INSERT INTO f(f) VALUES('optimize')" in mount.log()
    new(update(rng))
    node.execute("INSERT INTO f(f) VALUES('optimize')")
    old("CREATE TABLE other(x)")
    write_in_turns(node, [old, node.execute], rng, count=40)


def test_a_node_and_an_old_program_write_an_r_tree_in_turns(cluster):
    node, rng = cluster.start(), random.Random(1)
    node.execute("CREATE VIRTUAL TABLE r USING rtree(id, low, high)")
    writers, lows = [node.execute, Mount(cluster, [node]).start().connect()], {}
    for _ in range(40):
        rows = {rng.randrange(600): rng.randrange(1000) for _ in range(40)}
        rng.choice(writers)("REPLACE INTO r VALUES" + ",".join(f"({key}, {low}, {low + 5})" for key, low in rows.items()))
        lows |= rows
    assert node.rows("SELECT rtreecheck('r')") == [["ok"]]
    assert node.rows("SELECT id FROM r WHERE low < 500 ORDER BY id") == [[key] for key in sorted(lows) if lows[key] < 500]
