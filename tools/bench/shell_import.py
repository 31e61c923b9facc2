#!/usr/bin/env python3
"""shell_import — times `.import` into three -on-disk nodes, against `sqlite3` on a local file.

    tools/bench/shell_import.py build/release [--rows 500000] [--rounds 7] [--growth]

The two programs take turns, and each line has the medians. --growth also imports ten times the rows, columns and lines in a field, and a
file of 1 GB in batches."""
import argparse
import itertools
import json
import os
import pathlib
import random
import statistics
import subprocess
import time
from collections.abc import Iterable, Iterator

from harness import Cluster, Node, wait_leader

TABLE = "CREATE TABLE pets(id INTEGER PRIMARY KEY, name TEXT, kind TEXT, age INTEGER, weight REAL)"
NAMES = ("id", "name", "kind", "age", "weight")
SETTLE_S = 1


def pets(count: int) -> Iterator[tuple[int, str, str, int, float]]:
    chance = random.Random(1)
    for i in range(count):
        yield i, f"name {chance.randrange(10 ** 9)}", f"kind {i % 20}", i % 17, round(chance.random() * 50, 3)


def write(path: pathlib.Path, lines: Iterable[str]) -> pathlib.Path:
    with path.open("w", encoding="utf-8") as f:
        f.writelines(line + "\n" for line in lines)
    return path


def csv_lines(count: int) -> Iterator[str]:
    return (",".join(map(str, row)) for row in itertools.chain([NAMES], pets(count)))


def run(*command: object) -> tuple[float, int]:
    """The seconds, and the peak memory in MB. That includes the memory of this program, from before the exec."""
    os.sync()
    time.sleep(SETTLE_S)
    began = time.monotonic()
    process = subprocess.Popen([str(word) for word in command], stdout=subprocess.DEVNULL)
    _, status, usage = os.wait4(process.pid, 0)
    process.returncode = status
    assert status == 0, command
    return time.monotonic() - began, usage.ru_maxrss // 1000


def shell_import(build: pathlib.Path, node: Node, path: pathlib.Path, options: str = "") -> tuple[float, int]:
    node.execute("DROP TABLE IF EXISTS pets", timeout_s=600)
    if "--create" not in options:
        node.execute(TABLE)
    return run(build / "rqlite", "-p", node.http, "--batch", "-e", f".import {path} pets {options}")


def compare(build: pathlib.Path, nodes: list[Node], folder: pathlib.Path, rows: int, rounds: int) -> None:
    csv = write(folder / "pets.csv", csv_lines(rows))
    jsonl = write(folder / "pets.jsonl", (json.dumps(dict(zip(NAMES, row, strict=True))) for row in pets(rows)))
    leader = wait_leader(nodes)
    follower = next(node for node in nodes if node is not leader)
    ways = {"CSV, at the leader": (leader, csv, ""), "CSV, at a follower": (follower, csv, ""), "CSV, --create": (leader, csv, "--create"),
            "CSV, in batches": (leader, csv, "--batch 100000"), "JSON lines": (leader, jsonl, "")}
    seconds: dict[str, list[float]] = {name: [] for name in ("sqlite3", *ways)}
    for _ in range(rounds):
        seconds["sqlite3"].append(run("sqlite3", folder / "local.db", TABLE, f".import --csv --skip 1 {csv} pets")[0])
        (folder / "local.db").unlink()
        for name, way in ways.items():
            seconds[name].append(shell_import(build, *way)[0])
            assert leader.rows("SELECT count(*) FROM pets") == [[rows]], "rows are missing"
    print(f"{rows} rows, {csv.stat().st_size / 1e6:.0f} MB")
    for name, values in seconds.items():
        median = statistics.median(values)
        print(f"{name:20} {median:5.2f} s ({min(values):.2f} to {max(values):.2f}); {median / statistics.median(seconds['sqlite3']):.2f} ×", flush=True)


def shape_lines(rows: int, columns: int, lines: int) -> Iterator[str]:
    yield ",".join(f"c{i}" for i in range(columns))
    row = '"' + "a line\n" * lines + '"' + ",12345" * (columns - 1)
    yield from itertools.repeat(row, rows)


def growth(build: pathlib.Path, node: Node, folder: pathlib.Path) -> None:
    # These come first, while this program is still small.
    for rows in (500000, 5000000):
        path = write(folder / "shape.csv", shape_lines(rows, 10, 21))
        seconds, megabytes = shell_import(build, node, path, "--create --batch 100000")
        print(f"{path.stat().st_size / 1e6:.0f} MB in batches: {seconds:.1f} s, {megabytes} MB in the shell", flush=True)
    for name, small, large in [("rows", (200000, 5, 1), (2000000, 5, 1)), ("columns", (5000, 200, 1), (5000, 2000, 1)),
                               ("lines in a field", (4, 5, 400000), (4, 5, 4000000))]:
        times = [min(shell_import(build, node, write(folder / "shape.csv", shape_lines(*shape)), "--create")[0] for _ in range(3))
                 for shape in (small, large)]
        print(f"ten times the {name}: {times[0]:.2f} s and {times[1]:.2f} s; {times[1] / times[0]:.1f} ×", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("build", type=pathlib.Path)
    parser.add_argument("--rows", type=int, default=500000)
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--growth", action="store_true")
    given = parser.parse_args()
    with Cluster(str(given.build / "rqlited")) as cluster:
        nodes = cluster.three(["-on-disk"])
        compare(given.build, nodes, pathlib.Path(cluster.root), given.rows, given.rounds)
        if given.growth:
            growth(given.build, wait_leader(nodes), pathlib.Path(cluster.root))


if __name__ == "__main__":
    main()
