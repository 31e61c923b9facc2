"""No database is silently local under `rqlite run` (docs/reference/programs.md)."""
import signal
import subprocess
import sys

import pytest

from harness import program
from harness.librqlite import urls

TABLE = "CREATE TABLE t AS SELECT 7 AS n"


@pytest.fixture(scope="module")
def node(shared_cluster):
    return shared_cluster.start()


def run(folder, options, *words, given=""):
    return subprocess.run([program("rqlite"), "run", *options, "--", *words], cwd=folder, input=given, capture_output=True, text=True, timeout=60, check=False)


def own_sqlite(folder, options, file, before="true"):
    """plain_sqlite has SQLite compiled in. It reports a failed statement in its output, and exits with 0."""
    # AddressSanitizer would refuse to start after the library that `rqlite run` preloads.
    script = f'{before}; ASAN_OPTIONS=verify_asan_link_order=0 exec "$0" "$1"'
    return run(folder, options, "sh", "-c", script, program("plain_sqlite"), file, given=TABLE.encode().hex() + "\n")


@pytest.mark.parametrize("file", ["new.db", "below/new.data"])
def test_own_sqlite_cannot_write_a_new_file_of_the_directory(node, tmp_path, file):
    (tmp_path / "below").mkdir()
    done = own_sqlite(tmp_path, ["--dir", f".={urls([node])}"], file)
    assert b"permission denied".hex() in done.stdout
    assert "rqlite mount" in done.stderr
    assert (tmp_path / file).read_bytes() == b""


def test_own_sqlite_cannot_replace_a_placeholder(node, tmp_path):
    done = own_sqlite(tmp_path, ["--db", f"app.db={urls([node])}"], "app.db", before="rm app.db")
    assert "rqlite mount" in done.stderr
    assert (tmp_path / "app.db").read_bytes() == b""


def test_own_sqlite_can_write_local_files(node, tmp_path):
    (tmp_path / "data").mkdir()
    for file in "data/cache.db", "outside.db":
        done = own_sqlite(tmp_path, ["--dir", f"data={urls([node])}", "--local", "cache.*"], file)
        assert (done.returncode, done.stderr) == (0, "")
        assert (tmp_path / file).read_bytes().startswith(b"SQLite format 3")


@pytest.mark.parametrize("options", [[], ["--single", "app"]])
def test_database_that_the_library_could_not_prevent_fails_the_command(node, tmp_path, options):
    """Without the library, the program is like one that bypasses the C library."""
    (tmp_path / "below").mkdir()
    done = own_sqlite(tmp_path, ["--dir", f".={urls([node])}", *options], "below/new.db", before="unset LD_PRELOAD")
    assert done.returncode == 125
    assert "below/new.db as a local file" in done.stderr


def test_file_that_replaces_a_placeholder_is_not_ignored(node, tmp_path):
    script = f"import os, sqlite3; sqlite3.connect('new').execute('{TABLE}'); os.rename('new', 'app.db'); sqlite3.connect('app.db')"
    done = run(tmp_path, ["--db", f"app.db={urls([node])}"], sys.executable, "-c", script)
    assert done.returncode == 1
    assert "a local file has replaced the placeholder" in done.stderr


def test_status_of_the_program_is_kept(node, tmp_path):
    options = ["--dir", f".={urls([node])}"]
    assert [run(tmp_path, options, "sh", "-c", script).returncode for script in ("exit 3", "kill -USR1 $$")] == [3, -signal.SIGUSR1]
    assert run(tmp_path, options, "./missing").returncode == 127


@pytest.mark.parametrize(("number", "status"), [(signal.SIGTERM, 4), (signal.SIGINT, 4), (signal.SIGKILL, -signal.SIGKILL)])
def test_signals_reach_the_program(node, tmp_path, number, status):
    script = "import signal, sys, time; [signal.signal(n, lambda *_: sys.exit(4)) for n in (2, 15)]; print(flush=True); [time.sleep(0.05) for _ in range(2400)]"
    command = [program("rqlite"), "run", "--dir", f"{tmp_path}={urls([node])}", sys.executable, "-c", script]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
        process.stdout.readline()
        process.send_signal(number)
        process.communicate(timeout=60)  # the pipe ends only with the program
    assert process.returncode == status
