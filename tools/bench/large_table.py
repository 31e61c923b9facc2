#!/usr/bin/env python3
"""large_table — a table of 620 MB with two indexes on random keys, against an earlier build and PostgreSQL.

    tools/bench/large_table.py build/release --before OTHER/build/release                      about two hours
    tools/bench/large_table.py build/release --runs 1 --seconds 30 --only 'insert|delete' --no-postgres
    tools/bench/large_table.py build/release --rows 16000000 --memory-mb 512                   5 GB; needs root

Three nodes with -on-disk and default flags; the clients send to the leader. PostgreSQL is the one whose initdb is in PATH, or else
Debian's. It syncs each commit on two of three servers, uses prepared statements, and has 2 GB of buffers (a quarter of --memory-mb)
and 4 GB of WAL. The systems take turns, each run with new servers, and the table has the medians.

    load      of the table as a SQLite file: what the three nodes read by system calls, including their sockets
    insert, update, read     32 clients without a pause; a read returns ten rows through an index
    at_500    500 inserts per second; latency counts from the planned time
    restart   a follower is killed during `insert`, after 20 to 50 s; the time until it has applied what the leader has
    delete    a third of the rows, in one statement; the longest wait of an insert beside it
    vacuum    its time, also against that of SQLite on a local copy of the file, with the same rows deleted

Processor time, without that of the client, and bytes written are those of the whole machine, so nothing else may run. The rows use
one table, so the inserts enlarge it for the later rows, and what a system defers until its next checkpoint counts for the following
one. --only avoids both.
Linux writes changed pages back after vm.dirty_expire_centisecs, by default 30 s. If that is much longer on this machine,
--sync-s 30 shows what it costs; sync(2) disturbs more than the kernel's own write-back.
Needs the targets rqlited and rqbench."""
import argparse
import collections
import concurrent.futures
import contextlib
import json
import os
import pathlib
import re
import resource
import shutil
import signal
import sqlite3
import statistics
import subprocess
import sys
import tempfile
import threading
import time

import postgres
from harness import Cluster, start_all, until, wait_leader

CLIENTS, ACCOUNTS, LIMIT_S = 32, 100000, 3600
ROWS = ("load", "insert", "update", "read", "at_500", "restart", "delete", "vacuum")
TABLE = "CREATE TABLE event(id INTEGER PRIMARY KEY, uuid TEXT NOT NULL, account INTEGER, state INTEGER, note TEXT, body TEXT)"
INDEXES = "CREATE UNIQUE INDEX event_uuid ON event(uuid); CREATE INDEX event_account ON event(account)"
INSERT = "INSERT INTO event(uuid, account, state, body) VALUES({uuid}, {account}, 0, '" + "0123456789abcdef" * 10 + "')"
STATEMENTS = {"insert": INSERT, "at_500": INSERT, "update": "UPDATE event SET state={state} WHERE id={id}",
              "read": "SELECT id, uuid, state FROM event WHERE account={account} ORDER BY id DESC LIMIT 10"}


def number_in(path, name):
    return int(re.search(rf"^{name}:? +(\d+)", pathlib.Path(path).read_text(encoding="ascii"), re.M)[1])


def servers_cpu_s() -> float:
    """Returns the busy time of all processors, without that of this script and of its clients that have ended."""
    user, nice, system, _, _, interrupts, soft_interrupts = map(int, pathlib.Path("/proc/stat").read_text(encoding="ascii").split()[1:8])
    own = [resource.getrusage(who) for who in (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN)]
    return (user + nice + system + interrupts + soft_interrupts) / os.sysconf("SC_CLK_TCK") - sum(u.ru_utime + u.ru_stime for u in own)


def file_create(path, rows):
    with contextlib.closing(sqlite3.connect(path)) as db:
        db.executescript(f"""PRAGMA journal_mode=OFF; PRAGMA cache_size=-200000; {TABLE};
            INSERT INTO event WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM c WHERE i<{rows})
            SELECT i, lower(hex(randomblob(16))), abs(random()) % {ACCOUNTS}, 0, hex(randomblob(16)),
                   replace('xxxxx', 'x', hex(randomblob(16))) FROM c; {INDEXES}""")


def memory_limit(stack, name, megabytes):
    """Returns the words that start a command in a control group with this limit, which includes the kernel's cache."""
    if not megabytes:
        return []
    version_1 = os.path.isdir("/sys/fs/cgroup/memory")
    group = pathlib.Path("/sys/fs/cgroup/memory" if version_1 else "/sys/fs/cgroup", f"rqlited-bench.{os.getpid()}.{name}")
    group.mkdir()
    stack.callback(until, lambda: group.rmdir() or True, "the control group is empty", ignore=(OSError,))
    (group / ("memory.limit_in_bytes" if version_1 else "memory.max")).write_text(str(megabytes << 20))
    return ["sh", "-c", f'echo $$ > {group}/cgroup.procs && exec "$@"', "sh"]


class Rqlited:
    def __init__(self, stack, given, build, path):
        limits = [memory_limit(stack, name, given.memory_mb) for name in "123"]
        self.given, self.cluster = given, stack.enter_context(Cluster(os.path.join(build, "rqlited")))
        first = self.cluster.start("1", flags=["-on-disk"])
        joining = ["-on-disk", "-join", f"localhost:{first.raft}"]
        self.nodes = [first, *start_all([self.cluster.node(name, flags=joining) for name in "23"])]
        size, begun = os.path.getsize(path), time.monotonic()
        with open(path, "rb") as f:
            headers = {"Content-Type": "application/octet-stream", "Content-Length": str(size)}
            response = first.request("POST", "/db/load?timeout=1h", f, LIMIT_S, headers=headers)
        assert response.status == 200, response.body
        self.settle()
        reads = [number_in(f"/proc/{node.process.pid}/io", "rchar") / size for node in self.nodes]
        self.loaded = {"seconds": time.monotonic() - begun, "times its size read by the leader": reads[0], "by all nodes": sum(reads)}
        if given.memory_mb:
            self.restart_with(limits)

    def restart_with(self, limits):
        """Pages that the kernel has cached before would not count for the limit, so they are dropped."""
        for node in self.nodes:
            node.terminate(LIMIT_S)
        os.sync()
        for node, limit in zip(self.nodes, limits, strict=True):
            node.wrapper = limit
            for path in filter(pathlib.Path.is_file, pathlib.Path(node.folder).rglob("*")):
                with path.open("rb") as f:
                    os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        start_all(self.nodes)
        self.settle()

    @staticmethod
    def index(node, name):
        return node.request("GET", "/status?key=store.raft", timeout_s=LIMIT_S).json()[name]

    def settle(self):
        self.leader = leader = wait_leader(self.nodes, 60)
        index = self.index(leader, "commit_index")
        until(lambda: all(self.index(n, "applied_index") >= index for n in self.nodes), "the followers apply the log", LIMIT_S)
        return leader

    def bench_start(self, row, seconds):
        sql = STATEMENTS[row].format(uuid=":hex(32)", account=f":rand(0,{ACCOUNTS - 1})", state=":rand(0,999)", id=f":rand(1,{self.given.rows})")
        path = pathlib.Path(self.cluster.root, row)
        path.write_text(f"1 {'/db/query' if row == 'read' else '/db/execute'} {sql}\n", encoding="ascii")
        flags = f"-a 127.0.0.1:{self.settle().http} -json -timeout {LIMIT_S}s -c {CLIENTS} -d {seconds}s -r {500 if row == 'at_500' else 0}"
        return subprocess.Popen([os.path.join(self.given.build, "rqbench"), *flags.split(), "-workload", path], stdout=subprocess.PIPE)

    def steady(self, row):
        """Returns the number of requests, their rate, and p99 in milliseconds."""
        with self.bench_start(row, self.given.seconds) as bench:
            result = json.load(bench.stdout)["servers"][0]
        assert not result["failed"], result["failures"]
        self.settle()
        return result["requests"], result["requests_per_second"], result["latency_ns"]["p99"] / 1e6

    def restart(self):
        """Returns the longest of three times. The writes continue meanwhile."""
        def is_current(node):
            index = self.index(leader, "commit_index")
            time.sleep(0.1)
            return self.index(node, "applied_index") >= index

        leader, times = self.settle(), []
        with self.bench_start("insert", LIMIT_S) as bench:
            try:
                for wait_s, node in zip((20, 15, 15), [n for n in self.nodes if n is not leader] * 2, strict=False):
                    time.sleep(wait_s)
                    begun = time.monotonic()
                    node.kill()
                    node.start()
                    until(lambda n=node: is_current(n), "the node is current", LIMIT_S, ignore=(OSError, KeyError, AssertionError, ValueError))
                    times.append(time.monotonic() - begun)
            finally:
                bench.kill()
        self.settle()
        return {"seconds": max(times)}

    def execute(self, sql):
        self.leader.request("POST", "/db/execute?timeout=1h", [sql], LIMIT_S).result()


class Postgres(postgres.Postgres):
    def prepare(self, given):
        self.given = given
        self.limits = [memory_limit(self, number, given.memory_mb) for number in range(3)]
        self.start(f"""{TABLE.replace('INTEGER PRIMARY KEY', 'serial PRIMARY KEY')};
            INSERT INTO event(uuid, account, state, note, body) SELECT md5(i::text), random() * {ACCOUNTS - 1}, 0, md5((-i)::text),
                repeat(md5(random()::text), 5) FROM generate_series(1, {given.rows}) i; {INDEXES}""")
        self.execute("VACUUM ANALYZE")
        self.execute("CHECKPOINT")
        self.settle()
        return self

    def serve(self, number, *arguments):
        buffers_mb = self.given.memory_mb // 4 or 2048
        server = super().serve(number, "-c", f"shared_buffers={buffers_mb}MB", "-c", "max_wal_size=4GB", "-c", "wal_keep_size=8GB", *arguments)
        if self.limits[number]:  # before it has allocated its buffers
            subprocess.run(["sh", "-c", self.limits[number][2].replace("$$", str(server.pid)), "sh", "true"], check=True)

    def settle(self):
        behind = "SELECT count(*) FROM pg_stat_replication WHERE pg_current_wal_lsn() - replay_lsn > 65536"
        until(lambda: self.run("psql", "-Atc", behind).stdout == "0\n", "the standbys replay the log", LIMIT_S)

    def steady(self, row):
        ranges = {"account": (0, ACCOUNTS - 1), "state": (0, 999), "id": (1, self.given.rows), "uuid": (0, 2 ** 62)}
        script = "".join(f"\\set {name} random{limits}\n" for name, limits in ranges.items() if f"{{{name}}}" in STATEMENTS[row])
        script += STATEMENTS[row].format(uuid="md5(:uuid)", account=":account", state=":state", id=":id") + ";\n"
        flags = f"-n -M prepared -c {CLIENTS} -T {self.given.seconds} --log -f -" + (" -R 500" if row == "at_500" else "")
        rate = re.search(r"^tps = ([\d.]+)", self.run("pgbench", *flags.split(), input=script).stdout, re.M)
        log, = pathlib.Path(self.root).glob("pgbench_log.*")
        with log.open(encoding="ascii") as lines:
            times = sorted(int(line.split()[2]) for line in lines)
        log.unlink()
        self.settle()
        return len(times), float(rate[1]), times[len(times) * 99 // 100] / 1000

    def execute(self, sql):
        self.run("psql", "-c", sql)


def seconds_of(system: Rqlited | Postgres, sql: str) -> float:
    begun = time.monotonic()
    system.execute(sql)
    return time.monotonic() - begun


def deletion(given: argparse.Namespace) -> str:
    return f"DELETE FROM event WHERE id <= {given.deleted or given.rows // 3}"


def delete_measure(system: Rqlited | Postgres, given: argparse.Namespace) -> dict[str, float]:
    """The inserts continue for three seconds, because the work that follows a large write can delay them too."""
    def insert_until_ended() -> float:
        longest = 0.0
        while not ended.wait(0.01):
            longest = max(longest, seconds_of(system, INSERT.format(uuid=f"'{os.urandom(16).hex()}'", account=1)))
        return longest

    ended = threading.Event()
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        inserts = pool.submit(insert_until_ended)
        try:
            seconds = seconds_of(system, deletion(given))
            time.sleep(3)
        finally:
            ended.set()
    return {"seconds": seconds, "seconds that an insert has waited": inserts.result()}


def vacuum_measure(system: Rqlited, given: argparse.Namespace) -> dict[str, float]:
    seconds = seconds_of(system, "VACUUM")
    system.settle()
    with contextlib.closing(sqlite3.connect(shutil.copy(given.file, system.cluster.root), isolation_level=None)) as db:
        if re.search(given.only, "delete"):
            db.execute(deletion(given))
        os.sync()
        begun = time.monotonic()
        db.execute("VACUUM")
        return {"seconds": seconds, "times those of a local file": seconds / (time.monotonic() - begun)}


def steady_measure(system: Rqlited | Postgres, row: str) -> dict[str, float]:
    written_kb, cpu_s = number_in("/proc/vmstat", "pgpgout"), servers_cpu_s()
    count, rate, p99_ms = system.steady(row)
    os.sync()
    return {"per second": rate, "ms, p99": p99_ms, "µs of processor for each": (servers_cpu_s() - cpu_s) / count * 1e6,
            "kB written for each": (number_in("/proc/vmstat", "pgpgout") - written_kb) / count}


def measure(system, row, given):
    """Returns the measures of a row by name."""
    if row in ("load", "restart", "vacuum") and not isinstance(system, Rqlited):
        return {}
    os.sync()
    match row:
        case "load":
            return system.loaded
        case "restart":
            return system.restart()
        case "delete":
            return delete_measure(system, given)
        case "vacuum":
            return vacuum_measure(system, given)
    return steady_measure(system, row)


def sync_at_intervals(stack, seconds):
    def run():
        while not ended.wait(seconds):
            os.sync()

    ended = threading.Event()
    stack.enter_context(concurrent.futures.ThreadPoolExecutor(1)).submit(run)
    stack.callback(ended.set)


def text_of(value):
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def table_print(results):
    """results: {system: {(row, measure): value}}"""
    names = list(results)
    print("\n| | " + " | ".join([*names, *(f"now / {name}" for name in names[1:])]) + " |\n" + "|---" * (2 * len(names)) + "|")
    for key, ours in results["now"].items():
        values = [results[name].get(key) for name in names]
        cells = ["" if v is None else text_of(v) for v in values]
        print("| " + " | ".join([": ".join(key), *cells, *(f"{ours / v:.2f}" if v else "" for v in values[1:])]) + " |")


def arguments():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("build", help="the directory with the programs")
    parser.add_argument("--before", metavar="BUILD", help="an earlier build")
    parser.add_argument("--only", metavar="REGEX", default="", help=f"rows whose names match, of {', '.join(ROWS)}")
    parser.add_argument("--rows", type=int, default=2000000, help="of the table, with 310 bytes each")
    parser.add_argument("--deleted", type=int, metavar="ROWS", help="instead of a third")
    parser.add_argument("--file", help="keeps the table as a SQLite file, for further runs with the same --rows")
    parser.add_argument("--seconds", type=int, default=120, help="of each steady row")
    parser.add_argument("--runs", type=int, default=3)
    parser.add_argument("--memory-mb", type=int, default=0, help="limit of each server, including the kernel's cache; a node gets it after the load")
    parser.add_argument("--sync-s", type=int, default=0, help="call sync(2) at this interval")
    parser.add_argument("--no-postgres", action="store_true")
    return parser.parse_args()


def system_run(name: str, build: str | None, given: argparse.Namespace) -> dict[tuple[str, str], float]:
    """build: None for PostgreSQL."""
    values = {}
    with contextlib.ExitStack() as stack:
        system = Rqlited(stack, given, build, given.file) if build else stack.enter_context(Postgres()).prepare(given)
        for row in (row for row in ROWS if re.search(given.only, row)):
            measures = measure(system, row, given)
            print(name, row, {what: round(value, 2) for what, value in measures.items()}, flush=True)
            values |= {(row, what): value for what, value in measures.items()}
    return values


def main():
    given = arguments()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # so that the servers are stopped
    systems = {"now": given.build} | ({"before": given.before} if given.before else {}) | ({} if given.no_postgres else {"PostgreSQL": None})
    runs = collections.defaultdict(list)
    with contextlib.ExitStack() as stack:
        given.file = given.file or os.path.join(stack.enter_context(tempfile.TemporaryDirectory(dir=os.environ.get("RQ_TEST_FOLDER") or None)), "event.db")
        if not os.path.exists(given.file):
            file_create(given.file, given.rows)
        print("vm.dirty_expire_centisecs:", pathlib.Path("/proc/sys/vm/dirty_expire_centisecs").read_text(encoding="ascii").strip())
        if given.sync_s:
            sync_at_intervals(stack, given.sync_s)
        for _ in range(given.runs):
            for name, build in systems.items():
                runs[name].append(system_run(name, build, given))
    table_print({name: {key: statistics.median(run[key] for run in its_runs) for key in its_runs[0]} for name, its_runs in runs.items()})


if __name__ == "__main__":
    main()
