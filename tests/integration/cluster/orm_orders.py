"""SQLAlchemy for test_release_upgrade.py. It runs transactions, without repeating any, until its input ends. Argument: URL.

Prints "ready" after the first one, and at the end the seconds that each has taken, as JSON. An error ends the program."""
import json
import select
import sys
import time

import sqlalchemy as sa
from sqlalchemy import orm

Base = orm.declarative_base()


class Product(Base):
    __tablename__ = "product"
    id = sa.Column(sa.Integer, primary_key=True)
    sold = sa.Column(sa.Integer)


class Purchase(Base):
    __tablename__ = "purchase"
    id = sa.Column(sa.Integer, primary_key=True)
    serial = sa.Column(sa.Integer)


def buy():
    began = time.monotonic()
    with orm.Session(engine) as session, session.begin():
        session.execute(sa.update(Product).values(sold=Product.sold + 1))
        session.add(Purchase(serial=session.get(Product, 1).sold))
    return time.monotonic() - began


engine = sa.create_engine(sys.argv[1])
seconds = [buy()]
print("ready", flush=True)
while not select.select([sys.stdin], [], [], 0.02)[0]:
    seconds.append(buy())
print(json.dumps(seconds))
