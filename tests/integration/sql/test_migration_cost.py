"""The processor time of an online migration grows no faster than its schema and its changes."""
import pytest

from harness.migration import FILL, Database


def many_tables(count):
    names = [f"table_{number}" for number in range(count)]
    schema = [f"CREATE TABLE {name}(id INTEGER PRIMARY KEY AUTOINCREMENT, previous REFERENCES {previous}, owner REFERENCES owners, v)"
              for previous, name in zip(["owners", *names], names, strict=False)]
    return (["CREATE TABLE owners(id INTEGER PRIMARY KEY)", "INSERT INTO owners VALUES(1)", *schema], ["ALTER TABLE owners ADD name"],
            [f"INSERT INTO {name} VALUES(1, 1, 1, 0)" for name in names])


TREE = "CREATE TABLE t(id INTEGER PRIMARY KEY, parent REFERENCES t, v UNIQUE)"


def null_references(count):
    return ([TREE, f"{FILL.format(10 * count)} INSERT INTO t SELECT i, 1, i FROM c"], ["CREATE INDEX i ON t(v)"],
            [f"{FILL.format(count)} INSERT INTO t(v) SELECT -i FROM c"])


def deleted_parents(count):
    return ([TREE, f"{FILL.format(10 * count)} INSERT INTO t SELECT i, 1, i FROM c"], ["CREATE INDEX i ON t(v)"],
            [f"PRAGMA foreign_keys=OFF; DELETE FROM t WHERE id > {9 * count}"])


def counted_rows(count):
    return ([TREE, f"{FILL.format(count)} INSERT INTO t SELECT i, NULL, i FROM c"],
            ["ALTER TABLE t ADD children DEFAULT 0",
             "CREATE TRIGGER more AFTER INSERT ON t BEGIN UPDATE t SET children = children + 1 WHERE id = new.parent; END"],
            ["INSERT INTO t(parent) SELECT id FROM t"])


def corrected_rows(count):
    return ([TREE, f"{FILL.format(count)} INSERT INTO t SELECT i, NULL, i FROM c"], ["CREATE UNIQUE INDEX i ON t(parent)"],
            ["UPDATE t SET parent = 1", "UPDATE t SET parent = id"])


@pytest.mark.slow
@pytest.mark.parametrize(("job", "count"), [(many_tables, 200), (null_references, 1000), (deleted_parents, 1000), (counted_rows, 5000),
                                            (corrected_rows, 5000)], ids=lambda value: getattr(value, "__name__", ""))
def test_ten_times_the_job_costs_about_ten_times_as_much(cluster, job, count):
    def cpu_seconds(size):
        schema, migration, writes = job(size)
        d = Database(node, ";".join(["BEGIN", *schema, "COMMIT"]))
        d.begin(*migration)
        d.execute(*writes)
        began = node.cpu_seconds()
        response = d.switch()
        assert response.status == 200, response.text
        return node.cpu_seconds() - began

    node = cluster.start()
    small, large = cpu_seconds(count), cpu_seconds(10 * count)
    print(f"{job.__name__}: {small:.2f} s for {count}, {large:.2f} s for {10 * count}")
    assert large < 20 * (small + 0.01)  # the clock counts hundredths
