"""SQLAlchemy as its ORM tutorial uses it (https://docs.sqlalchemy.org/en/20/tutorial/). Started by test_libraries.py, which sets the
addresses of the nodes in RQ_TOLD."""
import datetime
import json
import logging
import os
import sys
import traceback
from typing import List, Optional

import sqlalchemy as sa
from sqlalchemy import orm
from sqlalchemy_rqlite.pyrqlite import SQLiteDialect_rqlite

CLUSTER = json.loads(os.environ["RQ_TOLD"])
logging.disable(logging.CRITICAL)  # pyrqlite logs each error
CALLS = 0


def sqlite_version(_dialect, connection):
    return tuple(int(n) for n in connection.exec_driver_sql("SELECT sqlite_version()").scalar().split("."))


# sqlalchemy-rqlite 2.0 lacks this method, and SQLAlchemy needs it to reflect columns, from any server (docs/reference/clients.md).
SQLiteDialect_rqlite._get_server_version_info = sqlite_version


class Base(orm.DeclarativeBase):
    pass


class User(Base):
    __tablename__ = "user_account"
    id: orm.Mapped[int] = orm.mapped_column(primary_key=True)
    name: orm.Mapped[str] = orm.mapped_column(sa.String(30))
    fullname: orm.Mapped[Optional[str]]
    joined: orm.Mapped[Optional[datetime.datetime]]
    photo: orm.Mapped[Optional[bytes]]
    addresses: orm.Mapped[List["Address"]] = orm.relationship(back_populates="user", cascade="all, delete-orphan")


class Address(Base):
    __tablename__ = "address"
    __table_args__ = (sa.Index("address_by_email", "email_address"),)
    id: orm.Mapped[int] = orm.mapped_column(primary_key=True)
    email_address: orm.Mapped[str]
    user_id: orm.Mapped[int] = orm.mapped_column(sa.ForeignKey("user_account.id"))
    user: orm.Mapped[User] = orm.relationship(back_populates="addresses")


def equal(got, want):
    assert got == want, f"got {got!r}, want {want!r}"


def engine_to(port, **more):
    engine = sa.create_engine(f"rqlite+pyrqlite://localhost:{port}/", **more)

    @sa.event.listens_for(engine, "before_cursor_execute")
    def count(*_arguments):
        global CALLS
        CALLS += 1

    return engine


def test_create(engine):
    Base.metadata.create_all(engine)
    Base.metadata.create_all(engine)  # looks for the tables first


def test_insert(engine):
    with orm.Session(engine) as session:
        sandy = User(name="sandy", fullname="Sandy Reef", photo=b"\0\xff", joined=datetime.datetime(2026, 2, 3, 4, 5, 6, 789000),
                     addresses=[Address(email_address="sandy@reef.example"), Address(email_address="s@sand.example")])
        tom = User(name="tom", addresses=[Address(email_address="tom@hill.example")])
        session.add_all([sandy, tom, User(name="ann")])
        session.commit()
        equal([sandy.id, tom.id, [a.user_id for a in sandy.addresses]], [1, 2, [1, 1]])
    with engine.begin() as connection:
        connection.execute(sa.insert(User), [{"name": "bulk1"}, {"name": "bulk2"}])


def test_select(engine):
    with orm.Session(engine) as session:
        equal(session.scalars(sa.select(User.name).where(User.name.in_(["tom", "sandy"])).order_by(User.id)).all(), ["sandy", "tom"])
        joined = sa.select(Address).join(Address.user).where(User.name == "sandy").where(Address.email_address.like("s@%"))
        equal(session.scalars(joined).one().email_address, "s@sand.example")
        counts = sa.select(User.name, sa.func.count(Address.id)).outerjoin(User.addresses).group_by(User.name).order_by(User.name)
        equal([tuple(r) for r in session.execute(counts)], [("ann", 0), ("bulk1", 0), ("bulk2", 0), ("sandy", 2), ("tom", 1)])
        eager = session.scalars(sa.select(User).options(orm.selectinload(User.addresses)).order_by(User.id)).first()
        equal([eager.joined, eager.photo, len(eager.addresses)], [datetime.datetime(2026, 2, 3, 4, 5, 6, 789000), b"\0\xff", 2])


def test_update(engine):
    with orm.Session(engine) as session:
        tom = session.get(User, 2)
        tom.fullname = "Tom Hill"
        tom.addresses.append(Address(email_address="tom@dale.example"))
        session.execute(sa.update(User).where(User.name.like("bulk%")).values(fullname="Bulk"))
        session.commit()
        equal(session.scalars(sa.select(User.fullname).order_by(User.id)).all(), ["Sandy Reef", "Tom Hill", None, "Bulk", "Bulk"])


def test_delete(engine):
    with orm.Session(engine) as session:
        session.delete(session.get(User, 1))  # its addresses too
        session.execute(sa.delete(User).where(User.fullname == "Bulk"))
        session.commit()
        equal(session.scalars(sa.select(User.name).order_by(User.id)).all(), ["tom", "ann"])
        equal(session.scalars(sa.select(Address.email_address).order_by(Address.id)).all(), ["tom@hill.example", "tom@dale.example"])


def test_reflection(engine):
    inspector = sa.inspect(engine)
    equal(sorted(inspector.get_table_names()), ["address", "user_account"])
    equal([i["column_names"] for i in inspector.get_indexes("address")], [["email_address"]])
    tables = sa.MetaData()
    tables.reflect(engine)
    address = tables.tables["address"]
    equal([c.name for c in address.columns], ["id", "email_address", "user_id"])
    equal([k.target_fullname for k in address.foreign_keys], ["user_account.id"])
    equal([c.name for c in address.primary_key], ["id"])
    with engine.connect() as connection:
        equal(connection.execute(sa.select(sa.func.count()).select_from(address)).scalar_one(), 2)


def test_refusals(engine):
    with engine.connect() as connection:
        try:
            connection.execute(sa.text("INSERT INTO address(id, email_address, user_id) VALUES(3, 'x', 1)"))
        except sa.exc.DBAPIError as why:
            assert "UNIQUE constraint failed: address.id" in str(why), why
        else:
            raise AssertionError("a second row with the same key was accepted")


def main():
    engine, follower = engine_to(CLUSTER["leader"]), engine_to(CLUSTER["followers"][0])
    tests = [(n, f) for n, f in globals().items() if n.startswith("test_")]
    failed = 0
    for i, (name, test) in enumerate(tests):
        try:
            test(follower if i % 2 else engine)
        except Exception:  # pylint: disable=broad-except
            failed += 1
            print(f"FAIL {name}\n{traceback.format_exc()}")
    print(f"{len(tests)} tests, {failed} failed, {CALLS} calls of SQLAlchemy {sa.__version__}")
    sys.exit(1 if failed else 0)


if __name__ == "__main__":
    main()
