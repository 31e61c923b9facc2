#!/usr/bin/env python3
"""scale — what operations cost three -on-disk nodes with a large database.

    tools/bench/scale.py before=OLD/rqlited now=build/release/rqlited [rqlite=PROGRAM] [--size 5120] [--only load,cold]

Each program gets a cluster and the same file, which does not compress. All figures are taken from outside the processes. Rows:

    load      /db/load and a snapshot: CPU time, bytes written and sent
    catch-up  a follower has missed 1 % of the pages, and the log is gone
    cold      point reads with 2 ms for each read of a leaf page (slow_reads.c), and cached reads beside them
    warm      point reads of the first GB: a follower with -on-disk against one in memory
    readers   writes beside 32 overlapping read transactions of 1 s
    vacuum    peak disk use
    damage    another damaged page on each node

The program with the name rqlite runs as one node, and only in the row cold. Bytes sent are those of the loopback interface, with all
headers and the requests of this script. Exit status 1: a row of the last program failed."""
import argparse
import contextlib
import ctypes
import glob
import json
import mmap
import os
import random
import shutil
import sqlite3
import statistics
import subprocess
import sys
import tempfile
import time

import storage_lib as lib
from harness import Cluster, Writers, wait_leader
from storage_lib import MB, PAGE, Watch

HOT_ROWS, HOT_PAGES = 900, 1024  # the first rows, and pages that include them
TABLE_LEAF = b"\x0d"
GROWTH_MAX = 3072 * MB  # of the WAL or of memory; then the row readers ends


def network_isolate():
    """Keeps the traffic of other programs out of sent()."""
    clone_newnet = 0x40000000
    if shutil.which("ip") and ctypes.CDLL(None).unshare(clone_newnet) == 0:
        subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    else:
        print("no network namespace: bytes sent include those of other programs")


def sent():
    with open("/proc/net/dev", encoding="ascii") as f:
        return next(int(line.split(":")[1].split()[0]) for line in f if line.strip().startswith("lo:"))


def database_make(path, rows):
    with contextlib.closing(sqlite3.connect(path, isolation_level=None)) as db:
        db.executescript("PRAGMA journal_mode=OFF; CREATE TABLE fill(id INTEGER PRIMARY KEY, n DEFAULT 2, v BLOB);"
                         "CREATE TABLE w(id INTEGER PRIMARY KEY, v)")
        db.execute(lib.FILL, [rows])


def ratios(values, base):
    return ", ".join(f"{value / base:.2f}" for value in values)


class Bench:
    def __init__(self, args, cluster, nodes, is_rqlite):
        self.args, self.root, self.nodes, self.cluster = args, cluster.root, nodes, cluster
        self.is_rqlite = is_rqlite
        self.size, self.rows, self.limit_s = os.path.getsize(args.file), args.size * MB // PAGE, 60 + args.size // 5

    def roles(self):
        """The leader, then the followers."""
        leader = wait_leader(self.nodes, 60)
        return [leader, *(n for n in self.nodes if n is not leader)]

    def settle(self):
        """Waits until all nodes have everything in their snapshots."""
        mark = lib.mark_write(self.roles()[0], self.limit_s)
        for node in self.nodes:
            lib.mark_wait(node, mark, self.limit_s)
            lib.snapshot(node, 1)

    @contextlib.contextmanager
    def restarted(self, node, flags, env):
        def restart(*settings):
            node.terminate(self.limit_s)
            node.flags, node.env = settings
            node.start().wait_ready(self.limit_s)
        before = node.flags, node.env
        try:
            restart(flags, env)
            yield
        finally:
            restart(*before)

    def spawn(self, *command):
        process = subprocess.Popen(list(map(str, command)), stdout=subprocess.PIPE)
        self.cluster.callback(process.kill)
        return process

    def point_load(self, node, rows, seconds, options=""):
        body = json.dumps([["SELECT id FROM fill WHERE id=?", 0]]).replace("0", "#" * len(str(rows)))
        return self.spawn(f"{self.args.tools}/point_load", node.http, 32, seconds, rows,
                          f"POST /db/query?level=none{options} HTTP/1.1\r\nHost: localhost\r\n"
                          f"Content-Type: application/json\r\nContent-Length: {len(body)}\r\n\r\n{body}")

    def rqbench(self, node, entry, seconds, *flags):
        with tempfile.NamedTemporaryFile("w", dir=self.root, delete=False) as f:
            f.write(f"1 {entry}\n")
        return self.spawn(f"{self.args.build}/rqbench", "-a", f"localhost:{node.http}", "-d", f"{seconds}s", "-workload", f.name, "-json",
                          "-k", *flags)

    def output(self, process):
        text = process.communicate(timeout=self.args.seconds + 120)[0]
        assert text, f"{process.args[0]} failed"
        return text

    def rate(self, point_load):
        responses, us = map(int, self.output(point_load).split())
        return responses / us * 1e6

    def result(self, rqbench):
        return json.loads(self.output(rqbench))["servers"][0]

    def send_file(self, path):
        with open(self.args.file, "rb") as f:
            status, _, body = lib.stream(self.roles()[0], "POST", path, f, self.size, self.limit_s)
        assert status == 200, f"{path}: {status} {body}"
        assert b"error" not in body, f"{path}: {status} {body}"


# ---- rows: each returns its text, and a figure to compare between programs or None -------------------------


def load(b):
    nodes, began, first = b.roles(), time.monotonic(), sent()
    b.send_file(f"/db/load?timeout={b.limit_s}s")
    b.settle()
    cpu = sum(n.cpu_seconds() for n in nodes)
    return (f"CPU {cpu:.1f} s in {time.monotonic() - began:.1f} s; written {ratios([lib.written(n.process.pid) for n in nodes], b.size)} × "
            f"(leader first); sent between nodes {(sent() - first) / b.size - 1:.2f} ×"), cpu


def catch_up(b):
    leader, other, late = b.roles()
    late.terminate(b.limit_s)
    ids = random.Random(1).sample(range(1, b.rows + 1), b.rows // 100)
    for at in range(0, len(ids), 20):
        leader.execute("UPDATE fill SET v=randomblob(4000) WHERE id IN (SELECT value FROM json_each(?))", json.dumps(ids[at:at + 20]))
    mark = lib.mark_write(leader, b.limit_s)
    for node in leader, other:
        lib.mark_wait(node, mark, b.limit_s)
        lib.snapshot(node, 1)
    disk, first, began = lib.disk_bytes(late), sent(), time.monotonic()
    with Watch(late.start()) as watch:
        lib.mark_wait(late, mark, b.limit_s)
    count, took = sent() - first, time.monotonic() - began
    assert lib.installed(late), "the follower has caught up from the log"
    return f"sent {count / MB:.1f} MB, {count / b.size:.2%}; extra disk {(watch.disk_most - disk) / b.size:.3f} ×; {took:.1f} s", count


def cold(b):
    node, seconds = b.roles()[-1], b.args.seconds
    with open(f"{node.folder}/db.sqlite", "rb") as f:  # also fills the page cache, so that the real disk adds nothing
        leaves = bytes(i >= HOT_PAGES and page[:1] == TABLE_LEAF for i, page in enumerate(iter(lambda: f.read(PAGE), b"")))
    with open(f"{b.root}/cold", "w+b") as f:
        f.truncate(len(leaves))
        pages = mmap.mmap(f.fileno(), 0)

    def cold_rate(options=""):
        process, delayed = b.point_load(node, b.rows, seconds, options), False
        while process.poll() is None:  # otherwise a fast program would soon have cached a small database
            pages[:] = leaves
            time.sleep(0.25)
            delayed = delayed or pages[:] != leaves
        pages[:] = bytes(len(leaves))
        assert delayed, "no read was delayed: the program is linked statically, or does not call pread"
        return b.rate(process)

    def cached_reads(*flags):
        return b.rqbench(node, f"/db/query?level=none SELECT id FROM fill WHERE id=:rand(1,{HOT_ROWS})", seconds, *flags)

    def cached_p99(beside):
        process = cached_reads("-c", 1)
        beside()
        result = b.result(process)
        assert not result["failed"], result["failures"]
        return result["latency_ns"]["p99"] / 1e6

    with b.restarted(node, node.flags, {"LD_PRELOAD": f"{b.args.tools}/slow_reads", "SLOW_READS_MAP": f.name}):
        rate, alone, beside = cold_rate(), cached_p99(lambda: None), cached_p99(cold_rate)
        busy = cached_p99(lambda: b.result(cached_reads("-c", 32, "-r", round(rate))))  # what sharing the processors costs
        # A short timeout selects our path for larger queries and for reads in transactions. rqlite has only one path.
        pooled = rate if b.is_rqlite else cold_rate("&db_timeout=99ms")
    return (f"{rate:.0f} reads/s, {pooled:.0f} with a connection each; p99 of cached reads {beside:.2f} ms, alone {alone:.2f} ms: "
            f"{beside / alone:.1f} ×; beside as many cached reads {busy:.2f} ms"), rate


def warm(b):
    _, on_disk, in_memory = b.roles()
    rows = min(b.rows, 1024 * MB // PAGE)
    with b.restarted(in_memory, [flag for flag in in_memory.flags if flag != "-on-disk"], {}):
        for node in in_memory, on_disk:
            node.rows(f"SELECT sum(n) FROM fill WHERE id<={rows}")
        rounds = [[b.rate(b.point_load(node, rows, b.args.seconds / 5)) for node in (on_disk, in_memory)] for _ in range(5)]
    shares, rate = sorted(disk / memory for disk, memory in rounds), statistics.median(disk for disk, _ in rounds)
    return f"{rate:.0f} reads/s, {shares[2]:.2f} of in memory ({shares[0]:.2f} to {shares[-1]:.2f})", rate


def readers(b):
    leader, seconds = b.roles()[0], b.args.reader_seconds or b.args.seconds
    entry, wal = f"/db/execute UPDATE fill SET n=n+1 WHERE id=:rand(1,{b.rows})", []
    alone = b.result(b.rqbench(leader, entry, max(b.args.seconds, seconds // 10), "-c", 4))["requests_per_second"]
    b.settle()
    with lib.read_transactions([leader], 32) as transactions, Watch(leader) as watch:
        process, began = b.rqbench(leader, entry, seconds, "-c", 4), time.monotonic()
        while process.poll() is None:
            time.sleep(0.1)
            with contextlib.suppress(FileNotFoundError):
                wal.append(sum(os.stat(path).st_blocks * 512 for path in glob.glob(f"{leader.folder}/*wal*")))
            if max(*wal[-1:], 0, watch.memory_most) > GROWTH_MAX or time.monotonic() > began + seconds + 60:
                process.kill()
    peaks = ", ".join(f"{max(wal[len(wal) * i // 5:len(wal) * (i + 1) // 5]) / MB:.0f}" for i in range(5))
    text = (f"peak WAL in each fifth of the time {peaks} MB; extra disk {(watch.disk_most - watch.disk_first) / MB:.0f} MB; memory "
            f"{watch.memory_most / MB:.0f} MB; {len(transactions.failed())} of {len(transactions.writes)} readers ended")
    if process.returncode < 0:
        return f"{text}; stopped after {time.monotonic() - began:.0f} s", None
    result = b.result(process)
    rate = result["requests_per_second"]
    return f"{text}; {rate:.0f} writes/s, {rate / alone:.2f} of alone, {result['failed']} failed", rate


def vacuum(b):
    nodes = b.roles()
    nodes[0].execute("DELETE FROM fill WHERE id<=10")  # moves all later rows to other pages
    began = time.monotonic()
    with contextlib.ExitStack() as stack:
        watches = [stack.enter_context(Watch(node)) for node in nodes]
        nodes[0].request("POST", f"/db/execute?timeout={b.limit_s}s&db_timeout={b.limit_s}s", ["VACUUM"], b.limit_s).result()
        b.settle()
    peaks = [watch.disk_most for watch in watches]
    return f"peak disk {ratios(peaks, b.size)} × (leader first); {time.monotonic() - began:.1f} s", max(peaks[1:])


def page_damage(node, offset):
    """Inverts a byte in the first leaf page from this offset on. Returns a query for its row, and a test that the file is repaired."""
    path = f"{node.folder}/db.sqlite"
    os.chmod(path, 0o600)
    with open(path, "r+b") as f:
        while (page := os.pread(f.fileno(), PAGE, offset))[:1] != TABLE_LEAF:
            assert page, "no leaf page"
            offset += PAGE
        os.pwrite(f.fileno(), bytes([page[2000] ^ 255]), offset + 2000)
    row = 0
    for byte in page[int.from_bytes(page[8:10], "big") + 2:]:  # the cell begins with two varints: its size, and the rowid
        row = row << 7 | byte & 127
        if byte < 128:
            break

    def repaired():
        with contextlib.suppress(FileNotFoundError), open(path, "rb") as f:
            return os.pread(f.fileno(), PAGE, offset) == page
    return f"SELECT id FROM fill WHERE id={row} AND instr(v, x'{page[1990:2010].hex()}')", repaired


def damage(b):
    left = {node: page_damage(node, b.rows * (i + 1) // 4 * PAGE) for i, node in enumerate(b.nodes)}
    first, began = sent(), time.monotonic()
    with Writers(b.nodes, lambda _: ["INSERT INTO w(v) VALUES(0)"], roam=True, pause_s=0.05) as writers:
        while left and time.monotonic() < began + 30:
            left = {node: (sql, repaired) for node, (sql, repaired) in left.items() if not (lib.has_row(node, sql) and repaired())}
            took = time.monotonic() - began
            time.sleep(0.5)
        ended = time.monotonic()
    outcome = f"{len(left)} nodes not repaired" if left else "repaired"
    return (f"{outcome} after {took:.1f} s; sent {(sent() - first) / MB:.2f} MB; longest time without a write "
            f"{writers.longest_gap(began, ended):.2f} s (one each 0.05 s), {len(writers.failed())} failed"), None


ROWS = {"load": load, "catch-up": catch_up, "cold": cold, "warm": warm, "readers": readers, "vacuum": vacuum, "damage": damage}


def measure(args, name, binary, figures):
    """Prints the rows of one program. Returns true if all could be measured."""
    complete, is_rqlite = True, name == "rqlite"
    with Cluster(binary) as cluster:
        b = Bench(args, cluster, [cluster.start()] if is_rqlite else cluster.three(["-on-disk", *args.flags.split()]), is_rqlite)
        for row in ["cold"] if is_rqlite else [row for row in ROWS if row == "load" or row in args.only]:
            try:
                if is_rqlite:
                    b.send_file("/boot")
                elif row != "load":
                    b.settle()
                text, figure = ROWS[row](b)
            except Exception as failure:  # the other rows are still worth their load
                text, figure, complete = f"FAILED: {failure!r:.1000}", None, False
            if figure:
                text += "".join(f" [{figure / value:.3g} × {other}]" for other, value in figures[row].items())
                figures[row][name] = figure
            print(f"{row:9}{name:7} {text}", flush=True)
            if row == "load" and not complete:
                break
    return complete


def main():
    p = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    p.add_argument("programs", nargs="+", metavar="NAME=PROGRAM")
    p.add_argument("--size", type=int, default=5120, help="MB")
    p.add_argument("--seconds", type=int, default=10, help="of each measurement of a rate")
    p.add_argument("--reader-seconds", type=int, help="of the row readers, if not --seconds")
    p.add_argument("--only", type=lambda text: text.split(","), default=list(ROWS), help="rows, with commas; load always runs")
    p.add_argument("--flags", default="", help="further flags of all nodes")
    p.add_argument("--build", help="directory with rqbench; default: that of the last program")
    p.add_argument("--folder", help="where the nodes' folders are made")
    args = p.parse_args()
    if set(args.only) - set(ROWS) or not all("=" in program for program in args.programs):
        p.error(f"give NAME=PROGRAM, and rows from {','.join(ROWS)}")
    programs = sorted((program.split("=", 1) for program in args.programs), key=lambda pair: pair[0] != "rqlite")
    args.build = args.build or os.path.dirname(os.path.abspath(programs[-1][1]))
    tempfile.tempdir = args.folder
    network_isolate()
    with tempfile.TemporaryDirectory() as args.tools:
        for name, *flags in ["point_load"], ["slow_reads", "-shared", "-fPIC"]:
            subprocess.run(["cc", "-O2", *flags, f"{sys.path[0]}/{name}.c", "-o", f"{args.tools}/{name}"], check=True)
        args.file, figures = f"{args.tools}/source.sqlite", {row: {} for row in ROWS}
        database_make(args.file, args.size * MB // PAGE)
        return not [measure(args, name, binary, figures) for name, binary in programs][-1]


if __name__ == "__main__":
    sys.exit(main())
