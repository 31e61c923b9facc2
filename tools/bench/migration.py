#!/usr/bin/env python3
"""migration — schema changes beside 500 writes per second: online, in place, and in PostgreSQL.

    tools/bench/migration.py build/release                                        620 MB
    tools/bench/migration.py build/release --rows 16000000 --only online          5 GB; needs 60 GB of disk

The table and the servers are those of large_table.py. Half of the writes insert a row, and half update a random one.
A wait counts from the time for which the write was planned. Afterwards each acknowledged write is looked up.
Each change starts from the result of the previous one, in both modes."""
import argparse
import concurrent.futures
import contextlib
import http.client
import json
import os
import pathlib
import random
import re
import signal
import sys
import tempfile
import threading
import time
import uuid

from large_table import ACCOUNTS, INDEXES, INSERT, LIMIT_S, TABLE, Postgres, Rqlited, file_create

RATE, CLIENTS = 500, 10
REBUILD = [TABLE.replace("event", "new").replace("note TEXT", "kind INTEGER"), "INSERT INTO new SELECT id, uuid, account, state, account % 7, body FROM event",
           "DROP TABLE event", "ALTER TABLE new RENAME TO event", INDEXES]
CHANGES = {"index": (["CREATE INDEX event_note ON event(account, id DESC)"], ""),
           "dropped column": (["ALTER TABLE event DROP note"], "&dropped=event.note"),
           "rebuild with a backfill": (REBUILD, ""), "VACUUM": (["VACUUM"], "")}
POSTGRES = {"index": "CREATE INDEX CONCURRENTLY event_note ON event(account, id DESC)", "type of a column": "ALTER TABLE event ALTER account TYPE bigint"}


def write(port, number, rows, ended):
    """Returns the waits in seconds, the inserted keys, and the last state of each updated row."""
    connection, planned = http.client.HTTPConnection("127.0.0.1", port, LIMIT_S), time.monotonic() + number / RATE
    waits, keys, states = [], [], {}
    while not ended.is_set() or planned < ended.at:
        time.sleep(max(0, planned - time.monotonic()))
        if len(waits) % 2:
            keys.append(uuid.uuid4().hex)
            sql = INSERT.format(uuid=f"'{keys[-1]}'", account=random.randrange(ACCOUNTS))
        else:
            row = random.randrange(1, rows // CLIENTS) * CLIENTS + number
            states[row] = random.randrange(1, 1 << 30)
            sql = f"UPDATE event SET state = {states[row]} WHERE id = {row}"
        connection.request("POST", "/db/execute?timeout=1h", json.dumps([sql]))
        body = connection.getresponse().read()
        assert b'"rows_affected":1' in body, body
        waits.append(time.monotonic() - planned)
        planned += CLIENTS / RATE
    return waits, keys, states


def change(system, statements, query):
    leader, ended = system.settle(), threading.Event()
    os.sync()
    with concurrent.futures.ThreadPoolExecutor(CLIENTS) as pool:
        clients = [pool.submit(write, leader.http, number, system.given.rows, ended) for number in range(CLIENTS)]
        try:
            time.sleep(1)
            begun = time.monotonic()
            response = leader.request("POST", f"/db/execute?timeout=1h{query}", statements, LIMIT_S)
            seconds = time.monotonic() - begun
            assert response.status == 200, response.text
            assert "error" not in response.text, response.text
            time.sleep(2)
        finally:
            ended.at = time.monotonic()
            ended.set()
    results = [client.result() for client in clients]
    for _, keys, states in results:
        queries = [["SELECT count(*) FROM json_each(?) j JOIN event ON uuid = j.value", json.dumps(keys)],
                   ["SELECT count(*) FROM json_each(?) j JOIN event e ON e.id = j.key + 0 AND state = j.value", json.dumps(states)]]
        found = leader.request("POST", "/db/query", queries, LIMIT_S)
        assert [result["values"] for result in found.json()["results"]] == [[[len(keys)]], [[len(states)]]], "writes are lost"
    waits = sorted(wait for result in results for wait in result[0])
    return f"{seconds:.1f} s; {len(waits):,} writes, none lost; p99 {waits[len(waits) * 99 // 100]:.3f} s, longest {waits[-1]:.2f} s"


def postgres_change(system, sql):
    """pgbench has no other end than its time."""
    script = pathlib.Path(system.root, "write.sql")
    script.write_text(f"\\set id random(1, {system.given.rows})\nUPDATE event SET state = 1 WHERE id = :id;\n", encoding="ascii")
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        bench = pool.submit(system.run, "pgbench", *f"-n -c {CLIENTS} -R {RATE} -T {system.given.rows // 150000 + 2} --log -f {script}".split())
        time.sleep(1)
        begun = time.monotonic()
        system.execute(sql)
        seconds = time.monotonic() - begun
        bench.result()
    log, = pathlib.Path(system.root).glob("pgbench_log.*")
    longest = max(int(line.split()[2]) for line in log.read_text(encoding="ascii").splitlines()) / 1e6
    log.unlink()
    system.settle()
    return f"{seconds:.1f} s; longest wait {longest:.2f} s"


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("build", help="the directory with the programs")
    parser.add_argument("--only", metavar="REGEX", default="", help="of online, in place and PostgreSQL")
    parser.add_argument("--changes", metavar="REGEX", default="", help=f"of {', '.join(CHANGES)}")
    parser.add_argument("--rows", type=int, default=2000000, help="of the table, with 310 bytes each")
    parser.add_argument("--file", help="keeps the table as a SQLite file, for further runs with the same --rows")
    given = parser.parse_args(namespace=argparse.Namespace(memory_mb=0))
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # so that the servers are stopped
    with tempfile.TemporaryDirectory(dir=os.environ.get("RQ_TEST_FOLDER") or None) as folder:
        path = given.file or os.path.join(folder, "event.db")
        if not os.path.exists(path):
            file_create(path, given.rows)
        for mode in (mode for mode in ("online", "in place") if re.search(given.only, mode)):
            with contextlib.ExitStack() as stack:
                system = Rqlited(stack, given, given.build, path)
                print(f"a load: {system.loaded['seconds']:.1f} s", flush=True)
                for name in (name for name in CHANGES if re.search(given.changes, name)):
                    statements, names = CHANGES[name]
                    print(f"{mode}, {name}: {change(system, statements, f'&online{names}' * (mode == 'online'))}", flush=True)
    if re.search(given.only, "PostgreSQL"):
        with Postgres() as system:
            system.prepare(given)
            for name, sql in POSTGRES.items():
                print(f"PostgreSQL, {name}: {postgres_change(system, sql)}", flush=True)


if __name__ == "__main__":
    main()
