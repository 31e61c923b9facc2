"""The measurement of `auto_backup.py --before`. All programs store into a directory, and run one after the other."""
import contextlib
import os
import pathlib
import random
import shutil
import sqlite3
import statistics
import subprocess
import time

from compare import url_of
from harness import Cluster
from harness.wait import until

ROUNDS, RESTORES, LIMIT_S = 30, 3, 1800


def database_make(path, rows, row_bytes):
    """A row can be compressed to about a quarter."""
    with contextlib.closing(sqlite3.connect(path, isolation_level=None)) as db:
        db.executescript("PRAGMA page_size=4096; PRAGMA synchronous=OFF; PRAGMA journal_mode=OFF;"
                         "CREATE TABLE t(id INTEGER PRIMARY KEY, version, v)")
        db.execute("WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n LIMIT ?) "
                   "INSERT INTO t SELECT i, 2, hex(randomblob(?)) || ? FROM n", [rows, row_bytes // 5, "x" * (row_bytes * 3 // 5 - 12)])


def changes_of(rows):
    """Returns the statement of each round, and the value of fingerprint() after the last one."""
    rounds = [random.Random(seed).sample(range(1, rows + 1), rows // 1000) for seed in range(ROUNDS)]
    statements = [f"UPDATE t SET version = version + 1 WHERE id IN ({','.join(map(str, ids))})" for ids in rounds]
    return statements, (rows, sum(map(sum, rounds)))


def fingerprint(path):
    with contextlib.closing(sqlite3.connect(path)) as db:
        return db.execute("SELECT count(*), sum(id * (version - 2)) FROM t").fetchone()


def sizes(folder):
    found = {}
    for path in folder.rglob("*"):
        with contextlib.suppress(FileNotFoundError):
            if path.is_file():
                found[path] = path.stat().st_size
    return found


def cpu_seconds(node):
    """The clock of clock_getcpuclockid(3), because /proc counts in steps of 10 ms."""
    return time.clock_gettime(~node.process.pid << 3 | 2)


def loaded_node(cluster, name, build, path):
    node = cluster.node(name, flags=["-on-disk"])
    node.binary = os.path.abspath(os.path.join(build, "rqlited"))
    node.start().wait_ready()
    subprocess.run(["curl", "-sf", "-XPOST", url_of(node) + "/boot", "--upload-file", path], check=True)
    return node


def restart(cluster, node, name, **keys):
    """Returns the folder to which the node now backs up, and the configuration."""
    folder = pathlib.Path(cluster.root, name)
    config = cluster.write_json(name + ".json", {"version": 1, "type": "file", "sub": {"dir": str(folder), "name": "db"}, **keys})
    node.terminate(LIMIT_S)
    node.flags = ["-on-disk", "-auto-backup", config]
    node.start().wait_ready(LIMIT_S)
    return folder, config


def before_measure(cluster, build, path, statement):
    """Returns bytes and CPU seconds by kind of backup. Each uploads everything, so the first costs as much as later ones."""
    node, costs = loaded_node(cluster, "before", build, path), {}
    node.execute(statement, timeout_s=LIMIT_S)
    for kind, pattern, keys in (("periodic", "db", {"interval": "1s"}), ("archived", "*.snapshot", {"interval": "24h", "archive": True})):
        folder, _ = restart(cluster, node, kind, **keys)
        began = cpu_seconds(node)
        until(lambda folder=folder, pattern=pattern: any(folder.rglob(pattern)), f"the {kind} backup", LIMIT_S)
        costs[kind] = next(folder.rglob(pattern)).stat().st_size, cpu_seconds(node) - began
    node.kill()
    shutil.rmtree(node.folder)
    return costs


def increments_measure(cluster, build, path, statements):
    """Returns the configuration, the mean bytes and CPU seconds of a round, and the stored bytes at the start and at the end.
    The CPU time includes the node's own snapshot."""
    node = loaded_node(cluster, "after", build, path)
    folder, config = restart(cluster, node, "increments", interval="24h", export=False, archive_retention="168h")

    def back_up():
        response = node.request("POST", "/auto-backup", timeout_s=LIMIT_S)
        assert response.status == 200, node.tail()
        return sizes(folder)

    first = stored = back_up()
    uploaded = seconds = 0
    for statement in statements:
        node.execute(statement, timeout_s=LIMIT_S)
        began, known = cpu_seconds(node), stored
        stored = back_up()
        seconds += cpu_seconds(node) - began
        uploaded += sum(size for name, size in stored.items() if name not in known)
    node.kill()
    shutil.rmtree(node.folder)
    return config, (uploaded / ROUNDS, seconds / ROUNDS), (sum(first.values()), sum(stored.values()))


def litestream_replicate(cluster, program, path, statements):
    """Changes the file at path, and returns the URL of its backup."""
    folder = pathlib.Path(cluster.root, "litestream")
    config = cluster.write_json("litestream.yml", {"logging": {"level": "error"}, "dbs": [
        {"path": path, "monitor-interval": "200ms", "replica": {"path": str(folder), "sync-interval": "100ms"}}]})

    def newest():
        return max((name.stem.split("-")[1] for name in folder.rglob("*.ltx")), default="")

    with contextlib.closing(sqlite3.connect(path, isolation_level=None, timeout=LIMIT_S)) as db:
        db.executescript("PRAGMA journal_mode=WAL; PRAGMA wal_autocheckpoint=0")
        with subprocess.Popen([program, "replicate", "-config", config]) as process:
            try:
                until(newest, "the first backup of Litestream", LIMIT_S)
                # Changes during its snapshot can damage that snapshot.
                until(lambda: any(folder.glob("ltx/9/*.ltx")), "the snapshot of Litestream", LIMIT_S)
                for statement in statements:
                    known = newest()
                    db.execute(statement)
                    until(lambda known=known: newest() > known, "Litestream stores a change", LIMIT_S)
            finally:
                process.terminate()  # it stores the remaining changes first
    return folder.as_uri()


def run(*command):
    """Returns the seconds, the CPU seconds and the highest memory in MB. A direct child would inherit our own highest memory."""
    began = time.monotonic()
    done = subprocess.run(["time", "-f", "%U %S %M", *command], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    user, system, kilobytes = map(float, done.stderr.split()[-3:])
    return time.monotonic() - began, user + system, kilobytes / 1024


def restores_measure(commands, folder, expected):
    """Runs the commands in turns. Returns for each the median seconds and the highest memory."""
    runs, results = {name: [] for name in commands}, {}
    for _ in range(RESTORES):
        for name, command in commands.items():
            os.mkdir(folder)
            os.sync()
            runs[name].append(run(*command))
            assert fingerprint(f"{folder}/default.sqlite") == expected, f"{name} has restored other rows"
            shutil.rmtree(folder)
    for name, figures in runs.items():
        seconds, cpu, memory = zip(*figures, strict=True)
        results[name] = statistics.median(seconds), max(memory)
        print(f"restore by {name}: {results[name][0]:.2f} s ({min(seconds):.2f} to {max(seconds):.2f}), "
              f"{statistics.median(cpu):.2f} s of CPU, {max(memory):.0f} MB")
    return results


def measure(given):
    """Returns true if all limits are met."""
    rows = int(given.gigabytes * 1e9 / given.row_bytes)
    statements, expected = changes_of(rows)
    with Cluster(os.path.join(given.build, "rqlited")) as cluster:
        path, out = os.path.join(cluster.root, "big.db"), os.path.join(cluster.root, "out")
        database_make(path, rows, given.row_bytes)
        print(f"{os.path.getsize(path) / 1e6:.0f} MB, {rows:,} rows")
        config, cost, (full, stored) = increments_measure(cluster, given.build, path, statements)
        before = before_measure(cluster, given.before, path, statements[0])
        for kind, (size, seconds) in {**before, "incremental": cost}.items():
            print(f"{kind} backup: {size / 1e6:.2f} MB, {seconds:.3f} s of CPU", flush=True)
        memory = {tool: run(cluster.binary, "backup", tool, config)[2] for tool in ("list", "verify")}
        url = litestream_replicate(cluster, given.litestream, path, statements)
        os.remove(path)
        restores = restores_measure({"rqlited": [cluster.binary, "backup", "restore", config, out],
                                     "Litestream": [given.litestream, "restore", "-o", f"{out}/default.sqlite", url]}, out, expected)
    seconds, memory["restore"] = restores["rqlited"]
    checks = [*((f"bytes, against the {kind} backup", cost[0] / old[0], 0.03) for kind, old in before.items()),
              *((f"CPU, against the {kind} backup", cost[1] / old[1], 0.1) for kind, old in before.items()),
              ("stored bytes, against one full backup", stored / full, 2.5),
              ("time of a restore, against Litestream", seconds / restores["Litestream"][0], 1),
              *((f"MB of memory of backup {tool}", megabytes, 100) for tool, megabytes in memory.items())]
    for name, value, limit in checks:
        print(f"{name}: {value:.3f} (at most {limit}){'' if value <= limit else ' MISSED'}")
    return all(value <= limit for _, value, limit in checks)
