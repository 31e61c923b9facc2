"""Django's own test suite, with its two databases in local files and on two clusters (docs/reference/clients.md)."""
import os
import pathlib
import re
import subprocess
import sys

import pytest

from harness import librqlite, packages, wait_equal_bytes

PACKAGES = ["django==5.2.20", "asgiref==3.14.1", "sqlparse==0.6.1"]
SETTINGS = """from test_sqlite import *
for alias, database in DATABASES.items():
    database["TEST"] = {{"NAME": f"{folder}/{{alias}}.db"}}
"""


def suite_start(cluster, name, prefix=()):
    folder = pathlib.Path(cluster.root, name)
    folder.mkdir()
    (folder / "file_settings.py").write_text(SETTINGS.format(folder=folder))
    source = packages.pip_source("django_source", PACKAGES)
    # Without --keepdb, Django would first delete the placeholder.
    command = [*prefix, sys.executable, f"{source}/tests/runtests.py", "--settings=file_settings", "--keepdb", "--parallel=1"]
    with open(folder / "output", "wb") as output:
        process = subprocess.Popen(command, cwd=folder, env={**os.environ, "PYTHONPATH": f"{source}:{folder}"},
                                   stdin=subprocess.DEVNULL, stdout=output, stderr=output)
    cluster.callback(process.kill)
    return process, folder / "output"


def suite_result(process, path):
    """Returns the number of tests, the number of skipped tests, and the names of those that failed."""
    process.wait()
    output = path.read_text(errors="replace")
    summary = re.search(r"(?m)^Ran (\d+) tests in (.*)\n\n(.*)", output)
    assert summary, output[-5000:]
    failed = set(re.findall(r"(?m)^(?:FAIL|ERROR): \S+ \((\S+)\)", output))
    print(f"{path.parent.name}: {summary[1]} tests in {summary[2]}: {summary[3]}", *sorted(failed), sep="\n  ")
    timed = {name for name in failed if name.endswith("_performance")}  # these fail on a busy machine
    return int(summary[1]), re.search(r"skipped=(\d+)", summary[3])[1], failed - timed


@pytest.mark.slow
@pytest.mark.timeout(3600)
def test_same_results_as_with_local_files(cluster):
    nodes, other = cluster.three(), cluster.start("other")
    run = librqlite.run_command("default.db", librqlite.urls(nodes), "--db", f"other.db={librqlite.urls([other])}", "--")
    started = suite_start(cluster, "local"), suite_start(cluster, "cluster", run)
    local, replicated = (suite_result(*suite) for suite in started)
    assert replicated == local
    assert local[0] > 17000
    assert nodes[2].rows("SELECT count(*) > 1000 FROM sqlite_schema WHERE type = 'table'", "linearizable") == [[1]]
    wait_equal_bytes(nodes)
