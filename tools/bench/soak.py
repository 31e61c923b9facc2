#!/usr/bin/env python3
"""soak — three -on-disk nodes under a mixed load and faults: resources must stay flat, and the last backup must have all writes.

    tools/bench/soak.py build/release/rqlited [--minutes 60] [--size 100] [--rate 100] [--databases 300] [--database-rate 20]

The load never pauses: updates of a large table, overlapping read transactions, programs on two mounts, and tenants whose databases
are updated, dropped, created and forked. The leader writes automatic backups with the log archive, and verifies them.

Each cycle has the same faults. Node 2 is paused until it needs a snapshot, while the backup store is unavailable. Node 1 is paused
while it leads, node 3 is killed while it leads, and the second mount is killed. Nodes 1 and 2 and the first mount run for the whole
time, so that a leak can accumulate in them.

The first third of the cycles is the warm-up. The exit status is 1 if
- the median of a measure, or the lowest size of the backup store, is higher in the last third than in the second,
- a request has failed although neither its leader nor its mount had a fault, or
- a node or the restored backup differs from the model of the acknowledged writes."""
import argparse
import collections
import contextlib
import hashlib
import os
import pathlib
import random
import sqlite3
import statistics
import subprocess
import sys
import threading
import time
import types
import typing

import storage_lib as lib
from harness import NETWORK_ERRORS, Cluster, Writers, stores, until, wait_equal_bytes, wait_leader
from harness.mount import Mount, SqlError
from storage_lib import MB

# For each measure: the growth that counts as noise in addition to 5 %, and which sample stands for a cycle. The extremes of
# descriptors depend on how close a sample is to a restart, or to a catch-up that fetches many databases.
# Those of the disk depend on whether a sample meets the temporary files of a backup or a snapshot.
MEASURES = {"memory MB": (8, max), "descriptors": (3, statistics.median), "disk MB": (16, statistics.median)}
RECOVERY_S = 5  # requests may still fail for so long after a fault
PATIENCE_S = 120  # for a write with all its repetitions
SUCCESS = types.SimpleNamespace(status=200, body=b"")  # for Writers, which would keep every real response
SCHEMA = ["CREATE TABLE IF NOT EXISTS fill(id INTEGER PRIMARY KEY, v BLOB, n)", "INSERT OR IGNORE INTO fill VALUES(1, randomblob(4000), 0)"]
# A node keeps the last 32 MB of replaced pages for programs, until it closes their database. With one page for each commit that
# takes half an hour to fill, and looks like a leak. With these rows it takes less than a cycle.
BALLAST = ["CREATE TABLE IF NOT EXISTS ballast(id INTEGER PRIMARY KEY, v BLOB, n)",
           *(f"INSERT OR IGNORE INTO ballast VALUES({row}, zeroblob(4000), 0)" for row in range(20))]
COUNTS = "SELECT id, n FROM fill WHERE n>0"


class Span(typing.NamedTuple):
    """An outage of a part, or a failed attempt to use it. The part is "leader" or the name of a mount."""
    began: float
    ended: float
    part: str

    def explains(self, attempt):
        return self.part in (attempt.part, "leader") and attempt.began <= self.ended and self.began <= attempt.ended


class Model:
    """How often each row of each database was updated, which attempts have failed, and when they were allowed to."""

    def __init__(self):
        self.counts, self.failures, self.outages = {}, [], []

    def add(self, database):
        self.counts[database] = collections.Counter()

    def next_update(self, database, row):
        """The statement can be repeated safely. If an acknowledged update is lost, all later ones of its row have no effect."""
        self.counts[database][row] += 1
        count = self.counts[database][row]
        return f"UPDATE fill SET n={count}, v=randomblob(4000) WHERE id={row} AND n={count - 1}"

    def repeat(self, attempt, error_types, part="leader"):
        deadline = time.monotonic() + PATIENCE_S
        while True:
            began = time.monotonic()
            try:
                attempt()
                return SUCCESS
            except error_types as error:
                self.failures.append((Span(began, time.monotonic(), part), f"{time.strftime('%X')} {error!r}"))
                if time.monotonic() > deadline:
                    raise RuntimeError(f"a write has failed for {PATIENCE_S} s") from error
                time.sleep(0.2)

    def request(self, client, method, path, body=None, already_done=None):
        """already_done: the status with which a repetition learns that an earlier attempt has succeeded."""
        attempts = 0

        def attempt():
            nonlocal attempts
            attempts += 1
            response = client.request(method, path, body)
            if attempts > 1 and method == "PUT" and b"still being created" in response.body:
                client.request("DELETE", path)  # what an interrupted fork has left
            if attempts == 1 or response.status != already_done:
                assert response.status < 300, f"{method} {path}: {response}"
                assert b'"error"' not in response.body, f"{method} {path}: {response}"
        return self.repeat(attempt, (AssertionError, *NETWORK_ERRORS))

    @contextlib.contextmanager
    def outage(self, part):
        began = time.monotonic()
        yield
        self.outages.append(Span(began, time.monotonic() + RECOVERY_S, part))

    def unexcused_failures(self):
        return [text for attempt, text in self.failures if not any(outage.explains(attempt) for outage in self.outages)]


class LargeTable:
    def __init__(self, model, node, megabytes):
        self.model, self.rows = model, lib.fill(node, megabytes)
        self.locks = [threading.Lock() for _ in range(256)]
        node.execute("ALTER TABLE fill ADD COLUMN n DEFAULT 0")
        model.add("default")

    def send(self, client, _):
        row = random.randint(1, self.rows)
        with self.locks[row % len(self.locks)]:
            return self.model.request(client, "POST", "/db/execute", [self.model.next_update("default", row)])


class Tenants:
    """A constant number of databases of constant size. A dropped one is replaced by one with a new name."""
    REPLACED_EVERY = 20

    def __init__(self, model, node, count):
        self.model, self.names = model, [f"first{i}" for i in range(count)]
        self.locks = [threading.Lock() for _ in self.names]
        for name in ["template", *self.names]:
            self.create(node, name)

    def create(self, client, name, forks=False):
        self.model.request(client, "PUT", f"/databases/{name}", {"from": "template"} if forks else None, already_done=409)
        self.model.add(name)
        return SUCCESS if forks else self.model.request(client, "POST", f"/databases/{name}/db/execute", SCHEMA)

    def send(self, client, number):
        place = random.randrange(len(self.names))
        with self.locks[place]:
            name = self.names[place]
            if number % self.REPLACED_EVERY:
                return self.model.request(client, "POST", f"/databases/{name}/db/execute", [self.model.next_update(name, 1)])
            self.model.request(client, "DELETE", f"/databases/{name}", already_done=404)
            del self.model.counts[name]
            self.names[place] = f"later{number}"
            return self.create(client, self.names[place], forks=random.random() < 0.5)


class Application:
    """A program that updates the database with the name of its mount. It is started again after an error."""

    def __init__(self, model, mount):
        self.model, self.mount, self.program = model, mount, None

    def attempt(self, sql):
        try:
            # With mode=rw it creates no local file while the directory is not mounted.
            self.program = self.program or self.mount.connect(f"{self.mount.name}.db?mode=rw")
            self.program("BEGIN IMMEDIATE", sql, "UPDATE ballast SET n=1-n", "COMMIT")
        except (SqlError, BrokenPipeError):
            if self.program:
                self.program.close()
            self.program = None
            raise

    def send(self, *_):
        sql = self.model.next_update(self.mount.name, 1)
        return self.model.repeat(lambda: self.attempt(sql), (SqlError, BrokenPipeError), self.mount.name)


def folder_bytes(path):
    return lib.disk_bytes(types.SimpleNamespace(folder=path, process=None))


class Soak:
    def __init__(self, cluster):
        self.cluster, self.model, self.store = cluster, Model(), pathlib.Path(cluster.root, "store")
        self.backups = stores.config(cluster, "b", type="file", sub={"dir": str(self.store), "name": "db"}, interval="5m", no_compress=True,
                                     archive=True, archive_interval="1s", archive_snapshot_interval="5m", archive_retention="5m",
                                     verify_interval="10m")
        self.nodes = cluster.three(["-on-disk", "-db-max-open", "32", "-auto-backup", self.backups])
        self.mounts = [Mount(cluster, self.nodes, name, ["--state", f"{cluster.root}/{name}.state"]).start() for name in ("mount1", "mount2")]

    # ---- measures

    def measure(self):
        """Yields the name of a measure, its owner and its value."""
        owners = [(f"node {node.name}", [node.process.pid], lib.disk_bytes(node)) for node in self.nodes]
        owners += [(mount.name, [mount.process.pid, *mount.children()], folder_bytes(f"{mount.folder}.state")) for mount in self.mounts]
        for owner, processes, disk_bytes in owners:
            yield "memory MB", owner, sum(lib.rss(pid)[0] for pid in processes) / MB
            yield "descriptors", owner, sum(len(os.listdir(f"/proc/{pid}/fd")) for pid in processes)
            yield "disk MB", owner, disk_bytes / MB
        yield "disk MB", "backup store", folder_bytes(self.store) / MB

    def sample(self, values, end):
        while True:
            for name, owner, value in self.measure():
                values[name, owner].append(value)
            if time.monotonic() > end:
                return
            time.sleep(3)

    # ---- faults

    def elect(self, node):
        def leads():
            leader = wait_leader(self.nodes, 60)
            if leader is not node:
                leader.request("POST", "/leader?wait=true", {"id": node.name}, 60)
                time.sleep(0.5)
            return leader is node
        until(leads, f"node {node.name} leads", 120)

    def wait_for_all(self):
        mark = lib.mark_write(wait_leader(self.nodes, 60), 60)
        for node in self.nodes:
            lib.mark_wait(node, mark, 120)

    @contextlib.contextmanager
    def store_unavailable(self):
        moved = self.store.rename(f"{self.store}.moved")
        yield
        moved.rename(self.store)

    def cycle(self, seconds):
        """Returns a value for each measure and owner."""
        first, second, third = self.nodes
        values, began = collections.defaultdict(list), time.monotonic()

        self.elect(first)
        self.wait_for_all()  # if node 2 was the leader, it must first answer the writes that were forwarded to it
        second.pause()
        with self.store_unavailable():
            self.sample(values, began + 0.1 * seconds)
        self.sample(values, began + 0.3 * seconds)
        for node in (first, third):
            lib.snapshot(node, 1)
        second.resume()
        self.wait_for_all()
        status, _, body = lib.stream(random.choice(self.nodes), "GET", "/db/backup", limit_s=120)
        assert status == 200, f"backup: {status} {body}"
        self.sample(values, began + 0.5 * seconds)

        with self.model.outage("leader"):
            first.pause()
            wait_leader([second, third], 60)
            first.resume()
        self.sample(values, began + 0.6 * seconds)

        self.elect(third)
        with self.model.outage("leader"):
            third.kill()
            wait_leader([first, second], 60)
        third.start().wait_ready(120)
        self.sample(values, began + 0.7 * seconds)

        with self.model.outage(self.mounts[1].name):
            self.mounts[1].kill()
            self.mounts[1].start()
        self.sample(values, began + seconds)
        return {(name, owner): MEASURES[name][1](samples) for (name, owner), samples in values.items()}

    # ---- checks at the end

    def node_problems(self):
        self.wait_for_all()
        wait_equal_bytes(self.nodes)
        for node in self.nodes:
            for name, counts in self.model.counts.items():
                if dict(node.request("POST", f"/databases/{name}/db/query?level=none", [COUNTS], 60).rows()) != counts:
                    yield f"node {node.name}: {name} differs from the model"
            until(lambda node=node: sum(entry.is_dir() for entry in os.scandir(f"{node.folder}/databases")) < len(self.model.counts),
                  f"node {node.name} has removed the dropped databases", 60)
        if not lib.installed(self.nodes[1]):
            yield "the paused follower never needed a snapshot"

    def backup_problems(self):
        """Kills the nodes, and restores what they have uploaded by themselves."""
        leader, restored = wait_leader(self.nodes), pathlib.Path(self.cluster.root, "restored")
        index = leader.status("store.raft.commit_index")
        until(lambda: leader.status("auto_backups").get("restorable_index", 0) >= index or time.sleep(1), "the last upload", 400)
        live = pathlib.Path(self.cluster.root, "live.sqlite")
        live.write_bytes(leader.request("GET", "/db/backup", timeout_s=120).body)
        for node in self.nodes:
            node.kill()
        subprocess.run([self.cluster.binary, "backup", "verify", "-no-restore", self.backups], check=True)
        subprocess.run([self.cluster.binary, "backup", "restore", self.backups, restored], check=True, stdout=subprocess.DEVNULL)
        files = {path.stem: path for path in restored.glob("*.sqlite")}
        for name in files.keys() ^ self.model.counts.keys():
            yield f"{name} is only in the backup, or only in the model"
        for name in files.keys() & self.model.counts.keys():
            if dict(rows_of(files[name], COUNTS)) != self.model.counts[name] or list(rows_of(files[name], "PRAGMA integrity_check")) != [("ok",)]:
                yield f"backup: {name} differs from the model"
        if digest_of(files["default"]) != digest_of(live):
            yield "backup: the large table differs from that of the nodes"
        print(f"{len(files)} databases restored and compared with the model")


def rows_of(path, sql):
    with contextlib.closing(sqlite3.connect(path)) as db:
        yield from db.execute(sql)


def digest_of(path):
    digest = hashlib.sha256()
    for (value,) in rows_of(path, "SELECT v FROM fill ORDER BY id"):
        digest.update(value)
    return digest.digest()


def growth(cycles):
    third = len(cycles) // 3
    for name, owner in cycles[0]:
        # The store grows for several cycles and then shrinks at once, so only its lowest size shows a leak.
        typical = min if owner == "backup store" else statistics.median
        early, late = (typical(values[name, owner] for values in part) for part in (cycles[third:-third], cycles[-third:]))
        print(f"{owner}, {name}: {early:.0f}, then {late:.0f}")
        if late > 1.05 * early + MEASURES[name][0]:
            yield f"growth of {name} of {owner}"


def run(soak, args):
    """Returns the problems."""
    model, serving = soak.model, soak.nodes[:1]
    table, tenants = LargeTable(model, serving[0], args.size), Tenants(model, serving[0], args.databases)
    senders = {"updates": (table.send, 4, args.rate), "writes of tenants": (tenants.send, 4, args.database_rate)}
    for mount in soak.mounts:
        tenants.create(serving[0], mount.name)
        model.request(serving[0], "POST", f"/databases/{mount.name}/db/execute", BALLAST)
        senders[f"commits on {mount.name}"] = (Application(model, mount).send, 1, args.mount_rate)
    count, cycles = max(3, round(args.minutes / 2)), []
    with contextlib.ExitStack() as stack:
        clients = {name: stack.enter_context(Writers(serving, send=send, count=threads, rate=rate, timeout_s=60))
                   for name, (send, threads, rate) in senders.items()}
        clients["read transactions"] = stack.enter_context(lib.read_transactions(serving, 8))
        for number in range(count):
            values = soak.cycle(args.minutes * 60 / count)
            cycles.append(values)
            columns = (measure + "".join(f" {value:.0f}" for (name, _), value in values.items() if name == measure) for measure in MEASURES)
            print(f"cycle {number + 1}:", "; ".join(columns), flush=True)
    model.failures += [(Span(write.began, write.ended, "leader"), f"{name}: {write.response}")
                       for name, each in clients.items() for write in each.failed()]
    print(", ".join(f"{len(each.writes)} {name}" for name, each in clients.items()))
    print(f"{len(model.failures)} failed attempts, {lib.installed(soak.nodes[1])} snapshots installed")
    problems = [f"without a fault: {text}" for text in model.unexcused_failures()[:10]]
    return [*problems, *growth(cycles), *soak.node_problems(), *soak.backup_problems()]


def main():
    p = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    p.add_argument("program", help="rqlited; rqlite must be beside it")
    p.add_argument("--minutes", type=float, default=60, help="the backup store needs 20 minutes to reach its size")
    p.add_argument("--size", type=int, default=100, help="MB")
    p.add_argument("--rate", type=int, default=100, help="writes per second")
    p.add_argument("--databases", type=int, default=300, help="of tenants; 32 can be open")
    p.add_argument("--database-rate", type=int, default=20, help="their writes per second")
    p.add_argument("--mount-rate", type=int, default=5, help="commits per second on each mount")
    args = p.parse_args()
    os.environ["RQ_BUILD"] = os.path.dirname(os.path.abspath(args.program))
    with Cluster(args.program) as cluster:
        problems = run(Soak(cluster), args)
        cluster.keep = bool(problems)
    return "\n".join(problems) or None


if __name__ == "__main__":
    sys.exit(main())
