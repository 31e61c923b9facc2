#!/usr/bin/env python3
"""vectors — vector_top_k on 100,000 random vectors of 384 dimensions, against sqlite-vec and a reference in NumPy.

    tools/bench/vectors.py build/release/rqlited [FLAG…]

rqlited is asked over HTTP. sqlite-vec runs in this process, on a file. Exit status 1: a result differs from the reference."""
import importlib
import os
import sqlite3
import statistics
import sys
import time

from harness import Cluster, packages

COUNT, DIMENSIONS, K, QUERIES = 100_000, 384, 10, 25


def timed(search):
    begun = time.perf_counter()
    found = [row[0] for row in search()]
    return found, time.perf_counter() - begun


def main(program, *flags):
    os.environ.setdefault("RQ_BUILD", os.path.dirname(os.path.abspath(program)))
    sys.path.append(packages.pip("bench_vectors", ["sqlite-vec==0.1.9", "numpy==2.6.0"]))
    numpy, sqlite_vec = map(importlib.import_module, ("numpy", "sqlite_vec"))
    vectors = numpy.random.default_rng(1).standard_normal((COUNT + QUERIES, DIMENSIONS), dtype="float32")
    stored, queries = vectors[:COUNT], vectors[COUNT:]
    with Cluster(program) as cluster:
        node, other = cluster.start(flags=flags), sqlite3.connect(f"{cluster.root}/other.db")
        other.enable_load_extension(True)
        sqlite_vec.load(other)
        node.execute(f"CREATE TABLE t(id INTEGER PRIMARY KEY, e F32_BLOB({DIMENSIONS})); CREATE INDEX i ON t(libsql_vector_idx(e))")
        other.execute(f"CREATE VIRTUAL TABLE t USING vec0(e float[{DIMENSIONS}] distance_metric=cosine)")
        for first in range(0, COUNT, 1000):
            inserts = [["INSERT INTO t VALUES(?, ?)", n, f"x'{stored[n].tobytes().hex()}'"] for n in range(first, first + 1000)]
            node.request("POST", "/db/execute", inserts).result()
        with other:
            other.executemany("INSERT INTO t(rowid, e) VALUES(?, ?)", ((n, v.tobytes()) for n, v in enumerate(stored)))
        directions = stored.astype("float64") / numpy.linalg.norm(stored.astype("float64"), axis=1, keepdims=True)
        references = [numpy.argsort(-directions @ query)[:K].tolist() for query in queries]
        times = []
        for query, reference in zip(queries, references):
            found, ours = timed(lambda q=query: node.rows(f"SELECT id FROM vector_top_k('i', x'{q.tobytes().hex()}', {K})"))
            _, theirs = timed(lambda q=query: other.execute("SELECT rowid FROM t WHERE e MATCH ? AND k = ?", (q.tobytes(), K)))
            assert found == reference, f"{found}, but the reference has {reference}"
            times.append((ours, theirs))
    ours, theirs = map(statistics.median, zip(*times))
    print(f"{QUERIES} results equal the reference. One search: rqlited {ours * 1e3:.0f} ms, sqlite-vec {theirs * 1e3:.0f} ms; {theirs / ours:.2f} × its speed")


if __name__ == "__main__":
    if len(sys.argv) < 2 or sys.argv[1].startswith("-"):
        sys.exit(__doc__)
    main(*sys.argv[1:])
