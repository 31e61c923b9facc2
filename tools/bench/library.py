#!/usr/bin/env python3
"""library — C programs with librqlite-node, against a local file in WAL mode and against dqlite.

    tools/bench/library.py build/release [--dqlite PREFIX]

A cluster is three processes, with their data below $RQ_TEST_FOLDER or /tmp. Both sides use the system's SQLite and prepared
statements, sync each commit on a quorum, and take turns. It prints medians, and the median, lowest and highest ratio.

dqlite is libdqlite-dev, or a build with PREFIX/include and PREFIX/lib. In each round the better of its ways counts: threads share
a connection, or wait in the leader (1.18); reads use TCP, or the Unix socket of a single node.
It needs a C compiler, and the target delay_relay."""
import argparse
import contextlib
import functools
import os
import pathlib
import subprocess
import tempfile
import time

from harness import ROOT, free_ports, until
from programs import compare

NODE = "file:default?vfs=rqlite-node"
INSERT = "INSERT INTO plain(name) VALUES('name ' || ?)"
ROW_BYTES, FILL_ROWS = 100, 10000


@functools.cache
def queues_writers(prefix):
    return "dqlite_node_set_busy_timeout" in pathlib.Path(prefix, "include/dqlite.h").read_text()


def compiled(o, side):
    source, *flags = {
        "file": ["rqlite", "-DWITHOUT_NODE"],
        "rqlite": ["rqlite", f"-I{ROOT}/include", f"-L{o.build}", f"-Wl,-rpath,{o.build}", "-lrqlite-node"],
        "dqlite": ["dqlite", f"-I{o.dqlite}/include", f"-L{o.dqlite}/lib", f"-Wl,-rpath,{o.dqlite}/lib", "-ldqlite"],
    }[side]
    if side == "dqlite" and queues_writers(o.dqlite):
        flags.append("-DHAS_BUSY_TIMEOUT")
    program, stem = f"{o.root}/{side}", f"{ROOT}/tools/bench/library_load"
    if not os.path.exists(program):
        subprocess.run(["cc", "-O2", "-Wall", "-Wextra", "-pthread", "-o", program, f"{stem}.c", f"{stem}_{source}.c", *flags, "-lsqlite3"], check=True)
    return program


def spawn(stack, *command):
    process = stack.enter_context(subprocess.Popen(list(map(str, command)), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))
    stack.callback(process.kill)
    return process


class Application:
    """A process of library_load.c. Its statements go to `target`."""

    def __init__(self, stack, o, side, target, *arguments):
        folder = stack.enter_context(tempfile.TemporaryDirectory(dir=o.root))
        self.process, self.seconds = spawn(stack, compiled(o, side), folder, *arguments), o.seconds
        self.target = target or f"{folder}/local.db"
        if side != "dqlite":
            self.sharing = [0]
        elif queues_writers(o.dqlite):
            self.sharing = [0, 1]
        else:
            self.sharing = [1]
        self.ask("start")
        if side == "file":
            self.once("PRAGMA journal_mode=WAL")

    def ask(self, *words):
        print(*words, file=self.process.stdin, flush=True)
        line = self.process.stdout.readline()
        assert line, f"{self.process.args} has failed at {words}"
        return [float(word) for word in line.split()]

    def once(self, sql):
        return self.ask("once", self.target, sql)[0]

    def fill(self, rows):
        self.once(f"CREATE TABLE t{rows}(id INTEGER PRIMARY KEY, v INTEGER, pad)")
        for first in range(1, rows, FILL_ROWS):
            self.once(f"INSERT INTO t{rows} WITH RECURSIVE c(i) AS (SELECT {first} UNION ALL SELECT i+1 FROM c LIMIT {FILL_ROWS}) "
                      f"SELECT i, i, randomblob({ROW_BYTES - 15}) FROM c")
        assert self.once(f"SELECT count(*) FROM t{rows}") == rows

    def reads(self, rows, options=""):
        count, seconds, *_ = self.ask("load", self.target + options, 1, 0, self.seconds, 0, rows, f"SELECT v FROM t{rows} WHERE id = ?")
        return count / seconds

    def inserts(self, threads, rate=0):
        """Yields commits per second, median latency and p99 for each way to run the threads."""
        self.once("CREATE TABLE IF NOT EXISTS plain(id INTEGER PRIMARY KEY, name TEXT)")
        for shared in self.sharing if threads > 1 else [0]:
            before = self.once("SELECT count(*) FROM plain")
            count, seconds, median, p99 = self.ask("load", self.target, threads, shared, self.seconds, rate, 1, INSERT)
            assert self.once("SELECT count(*) FROM plain") == before + count
            yield count / seconds, median, p99

    def commits(self, threads):
        return max(self.inserts(threads))[0]

    def latency(self, rate, column):
        return min(result[column] for result in self.inserts(16, rate))

    def usage(self):
        folder = pathlib.Path(f"/proc/{self.process.pid}")
        status = dict(line.split()[:2] for line in (folder / "status").read_text().splitlines() if line.startswith(("Vm", "Rss", "Threads")))
        return {"KB resident": int(status["VmRSS:"]), "KB of it not from files": int(status["VmRSS:"]) - int(status["RssFile:"]),
                "KB virtual": int(status["VmSize:"]), "threads": int(status["Threads:"]), "descriptors": len(os.listdir(folder / "fd"))}


def cluster(stack, o, side, flags=(), delay_us=0, count=3):
    """Returns the members; the first one is the leader."""
    members, leader = [], None
    for number in range(1, count + 1):
        port, relayed = free_ports(2)
        if delay_us:
            assert spawn(stack, f"{o.build}/delay_relay", delay_us, relayed, port).stdout.readline()
        bound, address = f"127.0.0.1:{port}", f"127.0.0.1:{relayed if delay_us else port}"
        if side == "dqlite":
            members.append(Application(stack, o, side, leader or bound, number, address, bound, *([leader] if leader else [])))
        else:
            members.append(Application(stack, o, side, NODE, f"-node-id={number}", f"-raft-addr={bound}", f"-raft-adv-addr={address}", *flags,
                                       *([f"-join={leader}"] if leader else [])))
        leader = leader or address
        until(lambda: members[0].ask("leads")[0], "the first node leads")
    return members


def reads(stack, o):
    name = f"@bench{os.getpid()}"
    file, theirs = Application(stack, o, "file", None), [cluster(stack, o, "dqlite")[0], Application(stack, o, "dqlite", name, 1, name, name)]
    ours = {"in memory": cluster(stack, o, "rqlite")[0], "-on-disk": cluster(stack, o, "rqlite", ["-on-disk"])[0]}
    for mb in 1, o.mb:  # SQLite caches 2 MB
        rows = mb * 10**6 // ROW_BYTES
        for application in file, *theirs, *ours.values():
            application.fill(rows)
        os.sync()
        for mode, leader in ours.items():
            for level in "none", "weak":
                title, ours_rate = f"point reads per second, {mb} MB, {mode}, {level}", functools.partial(leader.reads, rows, f"&level={level}")
                compare(f"{title}, against a file", o.rounds, ours_rate, functools.partial(file.reads, rows))
                compare(f"{title}, against dqlite", o.rounds, ours_rate, lambda rows=rows: max(t.reads(rows) for t in theirs))
            assert leader.ask("leads")[0]


def commits(stack, o, delay_us=0):
    sides = [cluster(stack, o, side, delay_us=delay_us) for side in ("rqlite", "dqlite")]
    for at, role in enumerate(["the leader", "a follower"]):
        for threads in 1, 16:
            compare(f"commits per second on {role}, threads: {threads}, added round trip: {delay_us} µs, against dqlite", o.rounds,
                    *(functools.partial(members[at].commits, threads) for members in sides))
    assert all(members[0].ask("leads")[0] for members in sides)


def distant(stack, o):
    commits(stack, o, o.delay_us)


def latency(stack, o):
    leaders = [cluster(stack, o, side)[0] for side in ("rqlite", "dqlite")]
    for column, name in (1, "median"), (2, "p99"):
        compare(f"µs for a commit at {o.rate} per second, {name}, against dqlite", o.rounds,
                *(functools.partial(leader.latency, o.rate, column) for leader in leaders))


def growth(title, before, after):
    print(f"{title}: " + ", ".join(f"{after[name] - before[name]:+,} {name}" for name in before), flush=True)


def idle(stack, o):
    file, sides = Application(stack, o, "file", None), {side: cluster(stack, o, side) for side in ("rqlite", "dqlite")}
    for application in file, *sides["rqlite"], *sides["dqlite"]:
        application.once("CREATE TABLE IF NOT EXISTS plain(name)")
        application.once(INSERT)
    time.sleep(o.rounds * o.seconds)
    for side, members in sides.items():
        for role, member in zip(["leader", "follower"], members, strict=False):
            growth(f"an idle {role} of {side}, against the program with only SQLite", file.usage(), member.usage())


def cycles(stack, o):
    (application,), usages, began = cluster(stack, o, "rqlite", count=1), [], time.monotonic()
    application.once("CREATE TABLE counter AS SELECT 0 AS n")
    for _ in range(o.cycles):
        application.once("UPDATE counter SET n = n + 1")
        usages.append({"bytes allocated": int(application.ask("stop")[0]), **application.usage()})
        application.ask("start")
    assert application.once("SELECT n FROM counter") == o.cycles
    print(f"open, commit and close: {1000 * (time.monotonic() - began) / o.cycles:.0f} ms")
    for first, last in (1, o.cycles // 10), (o.cycles // 10, o.cycles // 2), (o.cycles // 2, o.cycles):
        growth(f"from cycle {first} to {last}", usages[first - 1], usages[last - 1])


def main():
    rows = {row.__name__: row for row in (reads, commits, distant, latency, idle, cycles)}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("build", type=os.path.abspath)
    parser.add_argument("--only", choices=rows, action="append")
    parser.add_argument("--dqlite", metavar="PREFIX", type=os.path.abspath, default="/usr")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=1)
    parser.add_argument("--mb", type=int, default=50, help="of the larger table")
    parser.add_argument("--delay-us", type=int, default=2000, help="round trip between the nodes of `distant`")
    parser.add_argument("--rate", type=int, default=500, help="commits per second of `latency`")
    parser.add_argument("--cycles", type=int, default=1000)
    o = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="rqlited-test.", dir=os.environ.get("RQ_TEST_FOLDER") or None) as o.root:
        for name in o.only or rows:
            with contextlib.ExitStack() as stack:
                rows[name](stack, o)


if __name__ == "__main__":
    main()
