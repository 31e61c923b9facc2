"""Large files reach the disk in small steps, so that a sync of the log never waits for much."""
import collections
import pathlib
import re
import subprocess

import pytest

from harness import until


@pytest.mark.needs("strace", "sqlite3")
def test_no_file_collects_much_unsynced_data(cluster):
    trace = pathlib.Path(cluster.root, "trace")
    node = cluster.start(flags=["-on-disk"],
                         wrapper=["strace", "-Dfy", "-s0", "--seccomp-bpf", "-o", trace, "-e", "trace=pwrite64,fsync,fdatasync,sync_file_range"])
    assert "invalid" in node.send("POST", "/db/load", b"SQLite format 3" + bytes(40 << 20), "application/octet-stream", 120).text
    node.execute(f"CREATE TABLE t AS SELECT zeroblob({20 << 20})", timeout_s=120)
    subprocess.run(["sqlite3", "-readonly", f"{node.folder}/db.sqlite", "SELECT count(*) FROM t"], check=True)  # so that the node writes its WAL
    node.kill()
    until(lambda: "killed" in trace.read_text()[-200:], "the end of the trace")
    unsynced, most = collections.Counter(), collections.Counter()
    for name, size in re.findall(r'\(\d+<[^>]*/([^>]*)>(?:, ""\.*, (\d+))?', trace.read_text()):
        unsynced[name] = unsynced[name] + int(size) if size else 0
        most[name] = max(most[name], unsynced[name])
    assert all(0 < most[name] < 20 << 20 for name in ("rqlite-load-body", "db.sqlite-wal")), most
