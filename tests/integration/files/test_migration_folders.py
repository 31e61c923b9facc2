"""`.apply` runs the folders of migration tools as those tools would, or refuses them untouched."""
import hashlib
import pathlib

import pytest

from harness.one_database import Database
from harness.shell import PATIENT

GOOSE = "-- +goose Up\n{}\n-- +goose Down\nDROP TABLE log;\n"
DBMATE = "-- migrate:up\n{}\n-- migrate:down\nDROP TABLE log;\n"
DROP = "DROP TABLE log;"


@pytest.fixture(scope="module")
def node(shared_cluster):
    return shared_cluster.start()


@pytest.fixture
def db(node, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    database = Database(node)
    database.execute("CREATE TABLE log(n)")
    return database


def step(n):
    return f"INSERT INTO log VALUES({n});"


def apply(db, files, path="m"):
    for name, text in files.items():
        file = pathlib.Path("m", name)
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(text if isinstance(text, bytes) else text.encode())
    return db.shell(f".apply {path} {db.name}", flags=PATIENT)


def log(db):
    return db.column("SELECT n FROM log ORDER BY rowid")


FOLDERS = {
    "goose": {
        "00001_a.sql": GOOSE.format(step(1)),
        "00002_b.sql": "-- about\n-- +goose NO TRANSACTION\n-- +goose up\n-- +goose StatementBegin\nCREATE TRIGGER g AFTER DELETE ON log BEGIN\n"
                       f"SELECT '\n-- +goose Down\n';\nEND\n-- +goose StatementEnd\n{step(2)}\n  --+goose DOWN\n-- +goose ENVSUB ON\n{DROP}",
        "00010_c.sql": GOOSE.format(f"PRAGMA foreign_keys=OFF; BEGIN; {step(3)} COMMIT; PRAGMA foreign_keys=ON;"),
        "00011_empty.sql": GOOSE.format(""), "embed.go": "", "00012_x_test.go": "", "seeds/1.sql": DROP},
    "dbmate": {
        "20240101000000_a.sql": DBMATE.format("INSERT INTO log VALUES(1)"),
        "20240102000000_b.sql": f"-- migrate:up transaction:false\n{step(2)}\n-- migrate:down\n{DROP}\n-- migrate:up\n{step(3)}\n-- migrate:down\n"},
    "golang-migrate": {"1_a.up.sql": step(1), "1_a.down.sql": DROP, "2_b.up.sql": step(2), "10_c.UP.SQL": step(3), "10_c.DOWN.SQL": DROP},
    "flyway": {"V1__a.sql": step(1), "U1__a.sql": DROP, "later/V1.9__b.sql": step(2), "V1_10__c.SQL": step(3), "V2.sql": step(4),
               "a/b/V10__d.sql": "-- ${about}\n" + step(5), "R__a.sql": step(6), "R__a_b.sql": step(7), "R__aB.sql": step(8)},
    "sql-migrate": {"1-a.sql": f"-- +migrate Up\n{step(1)}\n-- +migrate Down\n{DROP}"},
    "undo files": {"1_a.sql": step(1), "1_a.rollback.sql": DROP, "2.do.b.sql": step(2), "2.undo.b.sql": DROP, "3_scale_down.sql": step(3)},
    "dotted versions": {"1_2fa.sql": step(1), "1.9_a.sql": step(2), "1.10_a.sql": step(3), "1" + "0" * 30 + ".sql": step(4), "1_notes.md": ""},
    "dates": {"2024-9-30-a.sql": step(1), "2024-10-01-a.sql": step(2)},
    "a prefix": {"step9.sql": step(1), "Step10.sql": "-- migrate: more rows\n" + step(2)},
    "as editors save": {"1.sql": GOOSE.format(step(1)).replace("\n", "\r"), "2.sql": "\ufeff" + GOOSE.format(step(2)).replace("\n", "\r\n"),
                        "3.sql": f"-- +goose Up\r-- a\r{step(3)} -- b\r{step(4)}", ".#3.sql": DROP, "3.sql~": DROP},
}


@pytest.mark.parametrize("name", FOLDERS)
def test_a_folder_runs_forward_in_order_and_once(db, name):
    status, output = apply(db, FOLDERS[name])
    assert status == 0, output
    expected = list(range(1, 1 + sum(text.count("INSERT INTO log") for text in FOLDERS[name].values())))
    assert log(db) == expected
    assert "1 had it already" in apply(db, {})[1]
    assert log(db) == expected


def test_a_single_file_runs_without_its_undo_part(db):
    assert apply(db, {"a.sql": GOOSE.format(step(1))}, "m/a.sql")[0] == 0
    assert log(db) == [1]


def test_an_undo_file_is_no_migration_by_itself(db):
    status, output = apply(db, {"1_a.down.sql": DROP}, "m/1_a.down.sql")
    assert (status, ".read" in output, log(db)) == (1, True, [])


def test_a_repeatable_migration_runs_again_when_it_has_changed(db):
    assert apply(db, {"V1__a.sql": step(1), "R__a.sql": step(2)})[0] == 0
    assert apply(db, {"V2__a.sql": step(3), "R__a.sql": step(4)})[0] == 0
    assert "R__a.sql: line 1: no such table: nowhere" in apply(db, {"R__a.sql": "DELETE FROM nowhere"})[1]
    assert log(db) == [1, 2, 3, 4]


@pytest.mark.parametrize("first, name, text, message", [
    ("1_a.sql", "2_b.go", "", "only SQL"),
    ("V1__a.sql", "java/V2__b.java", "", "only SQL"),
    ("V1__a.sql", "V1.0__b.sql", "", "same version"),
    ("1_a_up.sql", "1_a_down.sql", DROP, "same version"),
    ("V1__a.sql", "B1__all.sql", "", "baseline"),
    ("V1__a.sql", "afterMigrate.sql", "", "when it runs"),
    ("1_a.sql", "V2__b.sql", "", "when it runs"),
    ("1_a.sql", "2_b.down.sql", DROP, "seems to undo"),
    ("1_a.sql", "more/2_b.sql", "", "subfolders"),
    ("V1__a.sql", "V1__a.sql.conf", "shouldExecute=false", ".conf"),
    ("V1__a.sql", "V2__b.sql", "\n" + step("'${name}'"), "line 2: placeholders"),
    ("V1__a.sql", "V2__b.sql", "DROP TABLE ${name}", "line 1: placeholders"),
    ("1_a.sql", "2_b.sql", GOOSE.format("-- +goose ENVSUB ON"), "line 2: ENVSUB"),
    ("1_a.sql", "2_b.sql", GOOSE.format("").replace("Down", "Donw"), "line 3: this annotation is unknown"),
    ("1_a.sql", "2_b.sql", DROP + "\n" + DBMATE.format(""), "line 2: a statement precedes"),
    ("1_a.sql", "2_b.sql", f"{step(2)}\n-- migrate:down\n{DROP}", "line 2: the down part"),
    ("1_a.sql", "2_b.sql", f"-- Up\n{step(2)}\n-- Down\n{DROP}", "line 3: this comment seems"),
    ("1_a.sql", "2_b.sql", f"{step(2)}\n/* Down */\n{DROP}", "line 2: this comment seems"),
    ("1_a.up.sql", "2_seed.sql", step(2), "would not run it"),
    ("1_a.up.sql", "2_old/migration.sql", DROP, "would not run it"),
    ("V1__a.sql", "V2_b.sql", step(2), "would not run it"),
    ("1_a.sql", "2_b.sql", "-- +goose NO TRANSACTION\n" + GOOSE.format("VACUUM;"), "line 3: a migration is one transaction"),
    ("1_a.sql", "2_b.sql", f"{step(2)}\n\nSELECT 'a;\n", "line 3: it ends inside"),
    ("1_a.sql", "2_b.sql", f"{step(2)}\n/* a\n", "line 2: it ends inside"),
    ("1_a.sql", "2_b.sql", step(2).encode("utf-16"), "UTF-16"),
    ("1_a.sql", "2_b.sql", b"\nSELECT 'M\xfcller'", "line 2: it is not valid UTF-8"),
])
def test_an_unclear_folder_is_refused_untouched(db, first, name, text, message):
    status, output = apply(db, {first: step(1), name: text})
    assert (status, log(db)) == (1, [])
    assert message in output
    assert name.removesuffix(".conf") in output


@pytest.mark.parametrize("names, form, history", [
    (["001_a.sql", "002_b.go", "003_c.sql"], GOOSE,
     "CREATE TABLE goose_db_version(id INTEGER PRIMARY KEY, version_id, is_applied);"
     "INSERT INTO goose_db_version VALUES(1, 0, 1), (2, 1, 1), (3, 2, 1), (4, 3, 1), (5, 3, 0)"),
    (["001_a.sql", "002_1_b.sql", "003_c.sql"], DBMATE, "CREATE TABLE schema_migrations(version); INSERT INTO schema_migrations VALUES('001'), ('002')"),
    (["1_a.up.sql", "2_b.up.sql", "10_c.up.sql"], "{}", "CREATE TABLE schema_migrations(version, dirty); INSERT INTO schema_migrations VALUES(2, 0)"),
    (["V1__a.sql", "V1_10__b.sql", "V2__c.sql"], "{}",
     "CREATE TABLE flyway_schema_history(installed_rank, version, type, success); INSERT INTO flyway_schema_history "
     "VALUES(1, '1.9', 'BASELINE', 1), (2, '1.10', 'SQL', 1), (3, NULL, 'SQL', 1), (4, '2', 'SQL', 1), (5, '2', 'UNDO_SQL', 1)"),
])
def test_what_the_tool_has_applied_does_not_run_again(db, names, form, history):
    db.execute(history)
    status, output = apply(db, {name: form.format(step(n)) for n, name in enumerate(names, 1)})
    assert (status, log(db)) == (0, [3]), output


def test_a_migration_that_the_tool_has_left_half_done_stops_all(db):
    db.execute("CREATE TABLE schema_migrations(version, dirty); INSERT INTO schema_migrations VALUES(1, 1)")
    assert "version 1 has failed" in apply(db, {"1_a.up.sql": step(1), "2_b.up.sql": step(2)})[1]
    assert log(db) == []


def test_a_failed_repeatable_migration_stops_all(db):
    db.execute("CREATE TABLE flyway_schema_history(installed_rank, version, type, success);"
               "INSERT INTO flyway_schema_history VALUES(1, '1', 'SQL', 1), (2, NULL, 'SQL', 0), (3, NULL, 'SQL', 1)")
    assert "a repeatable migration has failed" in apply(db, {"V1__a.sql": step(1), "V2__b.sql": step(2), "R__c.sql": step(3)})[1]
    assert log(db) == []


def test_an_archived_migration_of_the_same_tool_does_not_run(db):
    status, output = apply(db, {"1_a.sql": DBMATE.format(step(1)), "2_old/migration.sql": DBMATE.format(step(2))})
    assert (status, log(db)) == (1, []), output


@pytest.mark.parametrize("name, form, is_refused", [("V{}__a.sql", "{}", True), ("{}_a.up.sql", "{}", True), ("{}_a.sql", GOOSE, True),
                                                    ("{}_a.sql", DBMATE, False), ("{}_a/migration.sql", "{}", False)])
def test_an_earlier_version_runs_late_only_if_the_tool_allows_that(db, name, form, is_refused):
    assert apply(db, {name.format(2): form.format(step(2))})[0] == 0
    status, output = apply(db, {name.format(n): form.format(step(n)) for n in (1, 3)})
    if is_refused:
        assert (status, log(db)) == (1, [2])
        assert f"lacks m/{name.format(1)}, but has the later {name.format(2)}" in output
        assert [apply(db, {}, path)[0] for path in (f"m/{name.format(1)}", "m")] == [0, 0]
    assert log(db) == [2, 1, 3]


def test_recorded_migrations_are_neither_repeated_nor_refused(db):
    recorded = {"1_a.sql": GOOSE.format(step(1)), "1_a.rollback.sql": DROP, "1_b.sql": step(1), "seed.sql": step(1)}
    db.execute("CREATE TABLE rqlite_migrations(name TEXT PRIMARY KEY, sha256 TEXT, applied TEXT) WITHOUT ROWID")
    for name, text in recorded.items():
        db.execute(f"INSERT INTO rqlite_migrations VALUES('{name}', '{hashlib.sha256(text.encode()).hexdigest()}', datetime())")
    assert apply(db, {**recorded, "2_c.SQL": step(2), "3_d.sql": step(3)})[0] == 0
    assert "3_d.sql: a different file" in apply(db, {"0_new.sql": step(0), "3_d.sql": step(4)})[1]
    assert log(db) == [2, 3]


@pytest.mark.parametrize("setting", ["", "PRAGMA foreign_keys=OFF;"])
def test_an_error_names_its_line(db, setting):
    output = apply(db, {"1.sql": GOOSE.format(f"{setting} BEGIN;\n\nINSERT INTO log\nVALUES(1); {step(2)}\n{step('x')}\nCOMMIT;")})[1]
    assert f"{db.name}: line 6: no such column: x" in output
    assert log(db) == []


@pytest.mark.parametrize("count, padding", [(120_000, 0), pytest.param(20, 4 << 20, marks=pytest.mark.slow)])
def test_a_migration_can_have_any_size(db, count, padding):
    text = f"INSERT INTO log /* {' ' * padding} */ VALUES(1);\n" * count
    assert f"line {count + 1}: no such column" in apply(db, {"1.sql": text + step("x")})[1]
    assert apply(db, {"1.sql": text})[0] == 0
    assert db.column("SELECT count(*) FROM log") == [count]
