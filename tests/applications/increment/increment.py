"""increment.py FILE: for each line of its input, increments the counter and stores the line with the new value, in one transaction.
It prints "ok VALUE", or "fail" for an error before COMMIT, or "unknown". After an error it exits. The other programs here do the same."""
import sqlite3
import sys

outcome = "fail"
try:
    db = sqlite3.connect(sys.argv[1], timeout=60, isolation_level=None)
    for line in sys.stdin:
        outcome = "fail"
        db.execute("BEGIN IMMEDIATE")
        (n,), = db.execute("SELECT n + 1 FROM counter")
        db.execute("UPDATE counter SET n = ?", [n])
        db.execute("INSERT INTO increments VALUES(?, ?)", [line.strip(), n])
        outcome = "unknown"
        db.execute("COMMIT")
        print("ok", n, flush=True)
except sqlite3.Error as error:
    print(outcome, error)
