"""SQLAlchemy as a client of test_repeating.py, which describes the dialogue and writes the module `guide`. Arguments: URL [THREADS].

With THREADS there is no dialogue. Each thread increments the counter three times, and rolls a fourth increment back."""
import concurrent.futures
import contextlib
import sys
import time

import sqlalchemy as sa
from guide import transact
from sqlalchemy import orm


class Seen(orm.declarative_base()):
    __tablename__ = "seen"
    id = sa.Column(sa.Integer, primary_key=True)
    n = sa.Column(sa.Integer)


def report(event):
    print(event, flush=True)
    if not sys.stdin.readline():
        sys.exit(0)


def work(session):
    n = session.scalar(sa.text("SELECT n FROM counter"))
    for event in ("first", "second"):
        session.add(Seen(n=n))
        session.flush()
        report(event)
    return "committed"


def increment(session):
    n = session.scalar(sa.text("SELECT n FROM counter"))
    session.add(Seen(n=n))
    session.flush()
    time.sleep(0.005)
    session.execute(sa.text("UPDATE counter SET n = :n"), {"n": n + 1})


def abandon(session):
    increment(session)
    raise InterruptedError


def thread(_):
    for each in (increment, abandon, increment, increment):
        with contextlib.suppress(InterruptedError):
            transact(engine, each)


# The default pool of sqlalchemy-rqlite closes connections that other threads use, and pyrqlite then sends a write again.
engine = sa.create_engine(sys.argv[1], **({"poolclass": sa.NullPool} if "pyrqlite" in sys.argv[1] else {}))
if len(sys.argv) > 2:
    with concurrent.futures.ThreadPoolExecutor(int(sys.argv[2])) as pool:
        list(pool.map(thread, range(int(sys.argv[2]))))
else:
    report("ready")
    while True:
        try:
            report(transact(engine, work))
        except (sa.exc.SQLAlchemyError, ValueError) as error:
            report(f"failed: {error!r}")
