"""The workloads of transactions.py. Each is written once and translated for rqbench and pgbench, so both send the same requests.

In a statement, :name is a random integer of the transaction, or the first column of an earlier statement with `AS name`."""
import collections
import re

# schema: statements. commits: a query for the number of committed transactions. invariants: expressions that must be true.
Workload = collections.namedtuple("Workload", "schema transactions commits invariants")


class Transaction:
    def __init__(self, *statements, **ranges):
        self.statements, self.ranges = statements, ranges

    def for_rqbench(self, mode):
        known = {name: f":result({number})" for number, sql in enumerate(self.statements, 1) for name in re.findall(r" AS (\w+)", sql)}
        values = []

        def value(match):
            values.append(known.get(match[1]) or ":rand({},{})".format(*self.ranges[match[1]]))
            known.setdefault(match[1], f":same({len(values)})")
            return values[-1]

        return f"1 /db/transaction?mode={mode} " + re.sub(r":(\w+)", value, "\n+ ".join(map(for_sqlite, self.statements))) + "\n"

    def for_pgbench(self, isolation, pause_us):
        lines = [f"\\set {name} random({low}, {high})" for name, (low, high) in self.ranges.items()]
        for sql in (f"BEGIN ISOLATION LEVEL {isolation}", *self.statements, "COMMIT"):
            lines += [f"\\sleep {pause_us} us", re.sub(r":\w+", r"CAST(\g<0> AS int)", sql) + (" \\gset" if " AS " in sql else ";")]
        return "\n".join(lines) + "\n"


def for_sqlite(sql):
    """PostgreSQL needs FOR UPDATE, because READ COMMITTED would lose updates without it."""
    return sql.replace("serial PRIMARY KEY", "INTEGER PRIMARY KEY AUTOINCREMENT").removesuffix(" FOR UPDATE")


def table(name, columns, rows=0, values=""):
    """values: expressions of the row number i, from 0."""
    fill = f"INSERT INTO {name} WITH RECURSIVE c(i) AS (SELECT 0 UNION ALL SELECT i+1 FROM c WHERE i+1<{rows}) SELECT {values} FROM c"
    return [f"CREATE TABLE {name}({columns})", *([fill] if rows else [])]


def total(expression, source):
    return f"(SELECT coalesce(sum({expression}), 0) FROM {source})"


def item_ranges(lines):
    """The items of an order ascend, so that PostgreSQL has no deadlocks."""
    return {f"item{n}": (n * ITEMS // lines, (n + 1) * ITEMS // lines - 1) for n in range(lines)}


ITEMS, WAREHOUSES, DISTRICTS, CUSTOMERS = 10000, 8, 10, 300

SIGN_UP = Workload(
    table("person", "id serial PRIMARY KEY, mail text") + table("profile", "id serial PRIMARY KEY, person int, bio text"),
    [Transaction("INSERT INTO person(mail) VALUES('user' || :number) RETURNING id AS person",
                 "INSERT INTO profile(person, bio) VALUES(:person, 'user' || :number)", number=(0, 10**9))],
    total(1, "person"),
    [f"{total(1, 'person')} = {total(1, source)}" for source in ("profile", "profile JOIN person p ON p.id=profile.person AND mail=bio")])

BANK = Workload(
    table("account", "id integer PRIMARY KEY, balance bigint", 50000, "i, 0") +
    table("branch", "id integer PRIMARY KEY, balance bigint", 10, "i, 0") + table("history", "account int, delta int, at timestamp"),
    [Transaction("UPDATE account SET balance=balance+:delta WHERE id=:account",
                 "SELECT balance FROM account WHERE id=:account",
                 "UPDATE branch SET balance=balance+:delta WHERE id=:branch",
                 "INSERT INTO history VALUES(:account, :delta, CURRENT_TIMESTAMP)", delta=(0, 999), account=(0, 49999), branch=(0, 9))],
    total(1, "history"),
    [f"{total('delta', 'history')} = {total('balance', source)}" for source in ("account", "branch")])

ORDERS = Workload(  # 20 requests with BEGIN and COMMIT
    table("product", "id integer PRIMARY KEY, sold int", ITEMS, "i, 0") + table("purchase", "id serial PRIMARY KEY, units int") +
    table("line", "id serial PRIMARY KEY, purchase int, product int, units int"),
    [Transaction("INSERT INTO purchase(units) VALUES(0) RETURNING id AS purchase",
                 *(sql for item in item_ranges(8) for sql in (
                     f"UPDATE product SET sold=sold+:units WHERE id=:{item}",
                     f"INSERT INTO line(purchase, product, units) VALUES(:purchase, :{item}, :units) RETURNING id")),
                 "UPDATE purchase SET units=8*:units WHERE id=:purchase", units=(1, 10), **item_ranges(8))],
    total(1, "purchase"),
    [f"{total('units', 'purchase')} = {other}" for other in (
        total("sold", "product"), total("l.units", "line l JOIN purchase p ON p.id=l.purchase AND p.units=8*l.units"))])

TEN_ROWS = Workload(
    table("counter", "id integer PRIMARY KEY, n int", 10, "i, 0"),
    [Transaction("SELECT n AS seen FROM counter WHERE id=:id FOR UPDATE", "UPDATE counter SET n=:seen+1 WHERE id=:id", id=(0, 9))],
    total("n", "counter"), [])

# After TPC-C, but no result of that benchmark: fewer rows and columns, uniform choices, always ten lines, no remote warehouse, no
# search by name, no rollback, and both transactions equally often.
PLACE = {"w": (0, WAREHOUSES - 1), "d": (0, DISTRICTS - 1), "c": (0, CUSTOMERS - 1)}
NEW_ORDER = Transaction(
    "SELECT tax FROM warehouse WHERE w=:w",
    "SELECT next_order AS o, tax FROM district WHERE w=:w AND d=:d FOR UPDATE",
    "UPDATE district SET next_order=:o+1 WHERE w=:w AND d=:d",
    "SELECT name FROM customer WHERE w=:w AND d=:d AND c=:c",
    "INSERT INTO orders VALUES(:w, :d, :o, :c, CURRENT_TIMESTAMP)",
    "INSERT INTO new_order VALUES(:w, :d, :o)",
    *(sql for n in range(10) for sql in (
        f"SELECT price AS price{n}, name FROM item WHERE i=:item{n}",
        f"SELECT quantity AS quantity{n} FROM stock WHERE w=:w AND i=:item{n} FOR UPDATE",
        f"UPDATE stock SET quantity=(:quantity{n}-:units+81)%91+10, sold=sold+:units WHERE w=:w AND i=:item{n}",
        f"INSERT INTO order_line VALUES(:w, :d, :o, {n}, :item{n}, :units, :units*:price{n})")),
    units=(1, 10), **PLACE, **item_ranges(10))
PAYMENT = Transaction(
    "UPDATE warehouse SET paid=paid+:amount WHERE w=:w",
    "SELECT name FROM warehouse WHERE w=:w",
    "UPDATE district SET paid=paid+:amount WHERE w=:w AND d=:d",
    "SELECT name FROM district WHERE w=:w AND d=:d",
    "SELECT paid AS earlier, name FROM customer WHERE w=:w AND d=:d AND c=:c FOR UPDATE",
    "UPDATE customer SET paid=:earlier+:amount WHERE w=:w AND d=:d AND c=:c",
    "INSERT INTO payment VALUES(:w, :d, :c, :amount, CURRENT_TIMESTAMP)", amount=(1, 5000), **PLACE)
TPCC = Workload(
    table("warehouse", "w integer PRIMARY KEY, name text, tax int, paid bigint", WAREHOUSES, "i, 'warehouse ' || i, 7, 0") +
    table("district", "w int, d int, name text, tax int, paid bigint, next_order int, PRIMARY KEY(w, d)", WAREHOUSES * DISTRICTS,
          f"i/{DISTRICTS}, i%{DISTRICTS}, 'district ' || i, 3, 0, 0") +
    table("customer", "w int, d int, c int, name text, paid int, PRIMARY KEY(w, d, c)", WAREHOUSES * DISTRICTS * CUSTOMERS,
          f"i/{DISTRICTS * CUSTOMERS}, i/{CUSTOMERS}%{DISTRICTS}, i%{CUSTOMERS}, 'customer ' || i, 0") +
    table("item", "i integer PRIMARY KEY, name text, price int", ITEMS, "i, 'item ' || i, 1+i%100") +
    table("stock", "w int, i int, quantity int, sold int, PRIMARY KEY(w, i)", WAREHOUSES * ITEMS, f"i/{ITEMS}, i%{ITEMS}, 91, 0") +
    table("orders", "w int, d int, o int, c int, at timestamp, PRIMARY KEY(w, d, o)") +
    table("new_order", "w int, d int, o int, PRIMARY KEY(w, d, o)") +
    table("order_line", "w int, d int, o int, n int, i int, units int, amount int, PRIMARY KEY(w, d, o, n)") +
    table("payment", "w int, d int, c int, amount int, at timestamp"),
    [NEW_ORDER, PAYMENT],
    f"{total(1, 'orders')} + {total(1, 'payment')}",
    [*(f"{total('amount', 'payment')} = {total('paid', source)}" for source in ("warehouse", "district", "customer")),
     *(f"{total('next_order', 'district')} = {total(1, source)}" for source in ("orders", "new_order", "order_line WHERE n=9")),
     f"{total('sold', 'stock')} = {total('units', 'order_line')}", f"{total('(quantity+sold)%91', 'stock')} = 0"])

WORKLOADS = {"sign_up": SIGN_UP, "bank": BANK, "orders": ORDERS, "ten_rows": TEN_ROWS, "tpcc": TPCC}
