"""A PRAGMA that changes results takes effect or fails (docs/reference/sql.md, "PRAGMAs")."""
import subprocess

import pytest

from common import begin_transaction, errors
from harness import program
from harness.libsql import Stream

FAMILY = "CREATE TABLE parent(id INTEGER PRIMARY KEY); CREATE TABLE child(id REFERENCES parent)"
ON, ORPHAN, VIOLATION = "PRAGMA foreign_keys=ON", "INSERT INTO child VALUES(1)", ["FOREIGN KEY constraint failed"]


@pytest.mark.quick
def test_foreign_keys_are_switched_on_within_a_transaction(cluster):
    """gorqlite sends each write with the parameter transaction."""
    node = cluster.start()
    node.execute(FAMILY)
    for path, statements in (("/db/execute?transaction", [ON]), ("/db/request?transaction", [ON]), ("/db/execute", ["BEGIN", ON, "COMMIT"])):
        assert errors(node, path, statements) == []
        assert errors(node, "/db/execute?transaction", [ORPHAN]) == VIOLATION
        node.execute("PRAGMA foreign_keys=OFF")
    path = begin_transaction(node)
    assert errors(node, path, [ON]) == []
    assert errors(node, path, [ORPHAN]) == VIOLATION
    node.request("POST", path + "/rollback")
    stream = Stream(node)
    stream.execute("PRAGMA foreign_keys=OFF", "BEGIN", ON)
    assert "FOREIGN KEY" in stream.error(ORPHAN)
    stream.execute("COMMIT")
    assert "FOREIGN KEY" in stream.error(ORPHAN)
    assert node.rows("PRAGMA foreign_keys") == [[0]], "the setting of other clients"


def test_query_cannot_switch_foreign_keys_on(cluster):
    """pyrqlite sends each PRAGMA as a query."""
    node = cluster.start()
    assert errors(node, "/db/query", [ON]) == [], "the schema has no foreign keys"
    node.execute(FAMILY)
    assert "/db/execute" in errors(node, "/db/query", [ON])[0]
    assert node.rows("PRAGMA foreign_keys") == [[0]]
    node.execute(ON)
    assert errors(node, "/db/query", [ON]) == []


def test_setting_in_the_transaction_of_a_script_ends_with_the_script(cluster):
    node = cluster.start()
    node.execute(FAMILY)
    done = subprocess.run([program("rqlite"), "-p", str(node.http), "-e", f"BEGIN; {ON}; INSERT INTO parent VALUES(2); COMMIT; {ORPHAN}"],
                          capture_output=True, text=True, timeout=20)
    assert VIOLATION[0] in done.stdout + done.stderr
    assert node.rows("SELECT id, foreign_keys FROM parent, pragma_foreign_keys") == [[2, 0]]


def test_settings_without_effect_fail(cluster):
    node = cluster.start(flags=["-fk"])
    refused = ["foreign_keys=enabled", "foreign_key=ON", "key='secret'", "user_version=4294967296", "user_version=v2", "application_id=1.5",
               "recursive_triggers=ON", "ignore_check_constraints=1", "case_sensitive_like=ON", "count_changes=1", "short_column_names=OFF",
               "full_column_names=ON", "encoding='UTF-16'", "secure_delete=ON"]
    accepted = ["foreign_keys='on'", "recursive_triggers=OFF", "defer_foreign_keys=ON", "case_sensitive_like=false", "encoding='UTF-8'",
                "short_column_names=1", "locking_mode=NORMAL", "cache_size=-64000", "busy_timeout=5000", "temp_store=MEMORY", "mmap_size=1",
                "trusted_schema=OFF", "analysis_limit=400", "cipher_version"]
    for path in ("/db/execute", "/db/request", "/db/query"):
        for pragma in refused:
            assert len(errors(node, path, ["PRAGMA " + pragma])) == 1, f"{path}: {pragma}"
        assert errors(node, path, ["PRAGMA " + pragma for pragma in accepted]) == [], path
    assert errors(node, "/db/execute", ["PRAGMA user_version=-2147483648", "PRAGMA application_id=0x0F055112"]) == []
    assert node.rows("SELECT * FROM pragma_foreign_keys, pragma_user_version, pragma_application_id") == [[1, -2**31, 0x0F055112]]
    node.execute("CREATE TABLE t(n CHECK(n > 0))")
    assert errors(node, "/db/execute", ["PRAGMA ignore_check_constraints=ON", "INSERT INTO t VALUES(0)", "PRAGMA ignore_check_constraints=OFF"]) == []


def test_integrity_check_of_a_read_finds_a_violated_check(cluster):
    node = cluster.start()
    node.execute("CREATE TABLE t(n CHECK(n > 0)); PRAGMA ignore_check_constraints=ON; INSERT INTO t VALUES(0)")
    found = [["CHECK constraint failed in t"]]
    for sql in ("PRAGMA integrity_check", "PRAGMA quick_check", "SELECT * FROM pragma_integrity_check"):
        assert node.rows("SELECT * FROM t") == [[0]]
        assert node.rows(sql) == found
    assert "attempt to change" in errors(node, "/db/query", ["PRAGMA quick_check", "DELETE FROM t"])[0]
    stream = Stream(node)
    stream.execute("BEGIN", "SELECT * FROM t")
    for sql in ("PRAGMA integrity_check", "SELECT * FROM pragma_quick_check"):
        assert "cannot be checked" in stream.error(sql)
    assert stream.execute("ROLLBACK", "BEGIN", "PRAGMA integrity_check") == found
