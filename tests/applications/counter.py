"""counter.py PROCESSES COUNT: increments the counter in db.sqlite3 COUNT times. The processes are forked from one with an open
connection, and each has two threads. It prints a line for every 50 increments."""
import concurrent.futures
import multiprocessing
import sqlite3
import sys


def increment(count):
    db = sqlite3.connect("db.sqlite3", timeout=60, isolation_level=None)
    while count > 0:
        try:
            db.execute("BEGIN IMMEDIATE")
            (n,), = db.execute("SELECT n FROM counter")
            db.execute("UPDATE counter SET n = ?", [n + 1])
            db.execute("COMMIT")
        except sqlite3.OperationalError as error:  # the writer was lost in a change of leader
            conflict = error.sqlite_errorname == "SQLITE_ABORT_ROLLBACK"
            assert conflict or error.sqlite_errorname == "SQLITE_BUSY_SNAPSHOT", error
            db.rollback()
            continue
        count -= 1
        if n % 50 == 0:
            print(n, flush=True)


def work(count):
    assert inherited.execute("SELECT count(*) FROM counter").fetchall() == [(1,)]
    with concurrent.futures.ThreadPoolExecutor(2) as threads:
        list(threads.map(increment, [count // 2, count - count // 2]))


processes, total = map(int, sys.argv[1:])
inherited = sqlite3.connect("db.sqlite3")
inherited.execute("SELECT * FROM counter").fetchall()
with multiprocessing.get_context("fork").Pool(processes) as pool:
    pool.map(work, [total // processes] * processes, 1)
