"""`.migrate` from a real PostgreSQL (docs/reference/from-postgresql.md)."""
import concurrent.futures
import contextlib
import itertools
import json
import os
import pathlib
import random
import re
import signal
import sqlite3
import subprocess
import uuid

import pytest

from harness import ROOT, free_ports, until
from harness.postgres import Server
from harness.shell import shell, shell_end, shell_start

pytestmark = pytest.mark.xdist_group("postgres")
NAMES = (f"d{n}" for n in itertools.count())


class Source:
    def __init__(self, server):
        self.server, self.name = server, next(NAMES)
        self.url = server.url(self.name)
        server.run("createdb", self.name)

    def execute(self, sql):
        return self.server.run("psql", "-XqAt", "-v", "ON_ERROR_STOP=1", self.name, input=sql).stdout

    @contextlib.contextmanager
    def transaction(self, sql):
        """Commits at the end of the block."""
        command = [os.path.join(self.server.programs, "psql"), "-XqAt", self.name]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, **self.server.how) as psql:
            print(f"BEGIN; {sql}; SELECT 'begun';", file=psql.stdin, flush=True)
            assert psql.stdout.readline() == "begun\n"
            yield
            psql.communicate("COMMIT;")

    def wait_blocked(self):
        until(lambda: self.execute("SELECT count(*) FROM pg_locks WHERE NOT granted") == "1\n", "the copy waits for a lock", 30)


@pytest.fixture(scope="module")
def server():
    with Server() as created:
        yield created.start_primary("-c", "fsync=off", "-c", "TimeZone=UTC")


@pytest.fixture
def source(server):
    return Source(server)


def exact(node, sql):
    return node.request("POST", "/db/query?exact_values", [sql]).rows()


def error_of(node, sql):
    return node.request("POST", "/db/execute", [sql]).json()["results"][0].get("error", "")


def is_empty(node):
    return not node.rows("SELECT name FROM sqlite_schema")


def migrate(node, source, options=""):
    status, output = shell(node, f".migrate {source.url} --forms plain {options}")
    assert status == 0, output
    return output


def losses_in(output):
    listed = output.partition("What cannot be carried over:\n")[2]
    return {kind: sorted(re.findall(r"^    ([^:\n]+)", names, re.M)) for kind, names in re.findall(r"^  ([a-z-]+): .*\n((?:    .*\n)+)", listed, re.M)}


FORMS = [
    ("boolean", "true", 1), ("boolean", "false", 0), ("smallint", "-3", -3), ("bigint", "-9223372036854775808", -2 ** 63),
    ("numeric(20,0)", "9223372036854775807", 2 ** 63 - 1), ("numeric(10,2)", "5", 5.0), ("numeric", "-0.000123456789012345", -0.000123456789012345),
    ("numeric", "1e40", 1e40), ("real", "0.1", 0.1), ("float8", "0.30000000000000004", 0.30000000000000004), ("float8", "5e-324", 5e-324),
    ("float8", "-0", 0.0), ("text", "", ""), ("text", "007", "007"), ("varchar(9)", "Grüße 😀\n\\", "Grüße 😀\n\\"), ("char(5)", "ab", "ab"),
    ("bytea", "\\x00ff27", [0, 255, 39]), ("bytea", "", []), ("uuid", "A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11", "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"),
    ("json", "1.50", "1.50"), ("jsonb", '{"b":1,"a":[null]}', '{"a": [null], "b": 1}'), ("mood", "it's", "it's"), ("mood[]", "{sad}", '["sad"]'),
    ("int[]", "{{1,NULL},{3,4}}", "[[1,null],[3,4]]"), ("text[]", "{}", "[]"), ("date", "0001-02-03", "0001-02-03"), ("time", "23:59:59.5", "23:59:59.500000"),
    ("timestamp", "2024-03-04 05:06:07.123456", "2024-03-04 05:06:07.123456"), ("timestamptz", "2024-03-04 00:30:00+02", "2024-03-03 22:30:00"),
    ("small", "7", 7)]
WITHOUT_DEFAULT = ("numeric(20,0)", "mood[]", "int[]")  # such a constant is a loss


def test_each_type_has_its_form_whatever_the_settings_of_the_server(cluster, source):
    node = cluster.start()
    literals = ", ".join("'" + text.replace("'", "''") + "'" for _, text, _ in FORMS)
    source.execute(f"""CREATE TYPE mood AS ENUM ('sad', 'it''s'); CREATE DOMAIN positive AS int CHECK (VALUE > 0); CREATE DOMAIN small AS positive;
        CREATE TABLE t({", ".join(f"c{i} {form[0]}" for i, form in enumerate(FORMS))}); INSERT INTO t VALUES({literals}); INSERT INTO t DEFAULT VALUES;
        CREATE TABLE defaults({", ".join(f"c{i} {kind} DEFAULT '{text.replace("'", "''")}'"
                                         for i, (kind, text, _) in enumerate(FORMS) if kind not in WITHOUT_DEFAULT)});
        {"".join(f"ALTER DATABASE {source.name} SET {s};" for s in ("DateStyle='German'", "TimeZone='Asia/Tokyo'", "bytea_output=escape",
                                                                      "extra_float_digits=-5", "client_encoding=LATIN1", "quote_all_identifiers=on"))}""")
    assert "Nothing is left out" in migrate(node, source)
    assert json.dumps(exact(node, "SELECT * FROM t")) == json.dumps([[form[2] for form in FORMS], [None] * len(FORMS)])
    node.execute("INSERT INTO defaults DEFAULT VALUES")
    assert exact(node, "SELECT * FROM defaults") == [[value for kind, _, value in FORMS if kind not in WITHOUT_DEFAULT]]


@pytest.mark.parametrize(("forms", "hyphen", "zeros"), [("plain", "-", ""), ("django", "", ""), ("sqlalchemy", "", ".000000")])
def test_times_and_uuids_are_spelled_as_the_application_does(cluster, source, forms, hyphen, zeros):
    node, key = cluster.start(), "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"
    source.execute(f"""CREATE TABLE t(key uuid DEFAULT gen_random_uuid(), at timestamptz CHECK (at >= '2024-03-04Z') DEFAULT now(), t time);
        INSERT INTO t VALUES('{key}', '2024-03-04Z', '01:02:03.25')""")
    status, output = shell(node, f".migrate {source.url}")
    assert (status, "--forms django" in output, is_empty(node)) == (1, True, True)
    migrate(node, source, f"--forms {forms}")
    assert node.rows("SELECT * FROM t") == [[key.replace("-", hyphen), f"2024-03-04 00:00:00{zeros}", "01:02:03.250000"]]
    node.execute("DELETE FROM t; INSERT INTO t DEFAULT VALUES")
    [[drawn, now, _]] = node.rows("SELECT * FROM t")
    assert (len(drawn), len(now) in (26, 19 + len(zeros))) == (32 + 4 * len(hyphen), True)


@pytest.mark.parametrize("forms", ["plain", "sqlalchemy"])
def test_a_program_with_an_old_sqlite_computes_the_defaults(cluster, source, forms):
    """The module sqlite3 of the tests has Debian's SQLite."""
    node = cluster.start()
    source.execute("CREATE TABLE t(at timestamptz DEFAULT now(), key uuid DEFAULT gen_random_uuid())")
    migrate(node, source, f"--forms {forms}")
    with contextlib.closing(sqlite3.connect(":memory:")) as program:
        program.execute(node.rows("SELECT sql FROM sqlite_schema WHERE name = 't'")[0][0])
        program.execute("INSERT INTO t DEFAULT VALUES")
        at, age_s, key = program.execute("SELECT at, (julianday('now') - julianday(at)) * 86400, key FROM t").fetchone()
    assert re.fullmatch(r"[\d-]{10} [\d:]{8}(\.\d{6})?", at)
    assert (abs(age_s) < 60, uuid.UUID(key).version) == (True, 4)


def test_constraints_defaults_and_sequences_keep_working(cluster, source):
    node = cluster.start()
    source.execute("""
        CREATE TYPE state AS ENUM ('new', 'paid'); CREATE DOMAIN code AS varchar(3) NOT NULL DEFAULT 'x' CHECK (VALUE <> 'bad');
        CREATE TABLE "index"(id int GENERATED ALWAYS AS IDENTITY (START 50) PRIMARY KEY, "a ""b" text UNIQUE, gone int);
        ALTER TABLE "index" DROP gone;
        CREATE TABLE orders(id serial PRIMARY KEY, "values" int REFERENCES "index" ON DELETE CASCADE, state state NOT NULL DEFAULT 'new', code code,
            kind varchar(5) CHECK (kind IN ('a', 'b')), price numeric(6,2) DEFAULT 0 CHECK (price >= 0),
            n int DEFAULT -1, twice int GENERATED ALWAYS AS (n * 2) STORED,
            ok boolean DEFAULT true, at timestamptz DEFAULT now(), day date DEFAULT CURRENT_DATE, key uuid DEFAULT gen_random_uuid(),
            tags text[] DEFAULT ARRAY[]::text[]);
        CREATE UNIQUE INDEX one_paid ON orders("values", n DESC) INCLUDE (price) WHERE state = 'paid';
        CREATE TABLE single(a int); CREATE UNIQUE INDEX ON single(('a'::text));
        CREATE TABLE plain(id bigint PRIMARY KEY, next bigint REFERENCES plain DEFERRABLE INITIALLY DEFERRED);
        CREATE TABLE events(day date, id int, PRIMARY KEY(day, id)) PARTITION BY RANGE(day);
        CREATE TABLE events_1 PARTITION OF events FOR VALUES FROM ('2020-01-01') TO ('2021-01-01'); CREATE TABLE events_2 PARTITION OF events DEFAULT;
        CREATE TABLE notes(day date, id int, FOREIGN KEY(day, id) REFERENCES events);
        INSERT INTO events VALUES('2020-05-05', 1), ('2022-05-05', 1); INSERT INTO notes TABLE events;
        INSERT INTO orders(n) VALUES(1), (2), (3); DELETE FROM orders WHERE n = 3;""")
    assert "Nothing is left out" in migrate(node, source)
    assert node.rows("SELECT name FROM sqlite_schema WHERE type = 'table' AND name NOT GLOB 'sqlite_*' ORDER BY 1") == [
        ["events"], ["index"], ["notes"], ["orders"], ["plain"], ["single"]]
    node.execute("""INSERT INTO "index"("a ""b") VALUES('x'); INSERT INTO orders("values") VALUES(50);
                    INSERT INTO orders("values", state) VALUES(50, 'paid')""")
    *row, key = exact(node, "SELECT id, state, code, price, twice, ok, abs(unixepoch(at) - unixepoch()) < 60, day = date(at), tags, key "
                            "FROM orders WHERE id = 4")[0]
    assert (row, uuid.UUID(key).version, str(uuid.UUID(key))) == ([4, "new", "x", 0.0, -2, 1, 1, 1, "[]"], 4, key)
    for statement, constraint in {
            "UPDATE orders SET state = 'lost'": "CHECK", "UPDATE orders SET state = NULL": "NOT NULL", "UPDATE orders SET code = NULL": "NOT NULL",
            "UPDATE orders SET code = 'bad'": "CHECK", "UPDATE orders SET code = 'long'": "CHECK", "UPDATE orders SET kind = 'c'": "CHECK",
            "UPDATE orders SET price = -0.01": "CHECK", "UPDATE orders SET ok = 't'": "CHECK", "UPDATE orders SET state = 'paid'": "UNIQUE",
            'UPDATE orders SET "values" = 1': "FOREIGN KEY", """INSERT INTO "index"("a ""b") VALUES('x')""": "UNIQUE",
            "INSERT INTO plain DEFAULT VALUES": "NOT NULL", "INSERT INTO events VALUES('2020-05-05', 1)": "UNIQUE",
            "DELETE FROM events": "FOREIGN KEY", "INSERT INTO single VALUES(1), (2)": "UNIQUE"}.items():
        assert error_of(node, statement).startswith(constraint), statement
    node.execute('BEGIN; INSERT INTO plain VALUES(1, 2); INSERT INTO plain VALUES(2, 1); COMMIT; DELETE FROM "index"')
    assert node.rows("SELECT (SELECT count(*) FROM orders), count(*) FROM events") == [[2, 2]]


def test_nothing_is_lost_unless_it_is_accepted(cluster, source):
    node = cluster.start()
    source.execute(f"""
        ALTER DATABASE {source.name} SET TimeZone = 'Europe/Berlin';
        CREATE SCHEMA other; CREATE TABLE other.t(id int PRIMARY KEY); CREATE SEQUENCE free; CREATE SEQUENCE shared; CREATE EXTENSION citext;
        CREATE FUNCTION lower(int) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT 1';
        CREATE TABLE t(id int PRIMARY KEY DEFAULT nextval('shared'), n serial, host inet, mail citext, name text CHECK (name ~ 'a'), r float8 DEFAULT random(),
            at timestamp DEFAULT now(), p numeric(5,2), total numeric GENERATED ALWAYS AS (p * 3) STORED, o int REFERENCES other.t, u int UNIQUE DEFERRABLE,
            doc jsonb, CONSTRAINT own CHECK (lower(u) = 1), CONSTRAINT ordered CHECK (name > 'B'));
        CREATE TABLE parent(id int PRIMARY KEY DEFAULT nextval('shared')); CREATE TABLE child() INHERITS (parent); INSERT INTO child VALUES(9);
        INSERT INTO t(host, name, p) VALUES('10.0.0.1', 'ca', 0.1); ALTER TABLE t ADD CONSTRAINT late CHECK (n > 5) NOT VALID;
        CREATE INDEX docs ON t USING gin(doc); CREATE UNIQUE INDEX folded ON t(lower(name)); CREATE VIEW v AS TABLE t;
        CREATE TABLE p(n int) PARTITION BY LIST(n); CREATE TABLE other.p1 PARTITION OF p DEFAULT; CREATE UNIQUE INDEX ON other.p1(n); INSERT INTO p VALUES(1);
        CREATE TRIGGER same BEFORE UPDATE ON t FOR EACH ROW EXECUTE FUNCTION suppress_redundant_updates_trigger();
        ALTER TABLE t ENABLE ROW LEVEL SECURITY; GRANT SELECT(id) ON t TO PUBLIC; COMMENT ON COLUMN t.id IS 'x'; SELECT lo_create(0);""")
    status, output = shell(node, f".migrate {source.url}")
    assert (status, is_empty(node), losses_in(output)) == (1, True, {
        "schema": ["other"], "large-object": ["all"], "type": ["t.host", "t.mail"], "inheritance": ["child", "parent"], "partition": ["p"],
        "sequence": ["child.id", "free", "parent.id", "t.id", "t.n"], "default": ["t.r"], "time-zone": ["t.at"], "generated": ["t.total"],
        "check": ["t.late", "t.ordered", "t.own", "t.t_name_check"], "index": ["docs"], "uniqueness": ["t_u_key"], "ascii": ["folded"],
        "foreign-key": ["t.t_o_fkey"], "view": ["v"], "trigger": ["t.same"], "function": ["lower"], "extension": ["citext"], "policy": ["t"],
        "privilege": ["t"], "comment": ["t"]}), output
    accept = re.search(r"--accept \S+$", output)[0]
    assert shell(node, f".migrate {source.url} --forms plain {accept.replace('type', 'type:t.host')}")[1].endswith("add --accept type\n")
    assert 'CREATE UNIQUE INDEX "folded"' in migrate(node, source, "--dry-run")
    assert is_empty(node)
    migrate(node, source, accept.replace("type", "type:t.host") + " --text t.mail")
    assert node.rows("SELECT host, total, (SELECT count(*) FROM parent), (SELECT id FROM child), (SELECT n FROM p) FROM t") == [["10.0.0.1", 0.3, 0, 9, 1]]
    documented = pathlib.Path(ROOT, "docs/reference/from-postgresql.md").read_text(encoding="utf-8")
    assert [kind for kind in losses_in(output) if f"`{kind}`" not in documented] == []


@pytest.mark.parametrize("change, lost", [("SET DEFAULT 2", {}), ("SET DEFAULT 1", {"partition": ["p"]}), ("DROP DEFAULT", {"partition": ["p"]})])
def test_the_default_of_a_partition_is_compared_with_that_of_its_column(cluster, source, change, lost):
    source.execute(f"""CREATE TABLE p(id int, gone int, a int DEFAULT 1, b int DEFAULT 2) PARTITION BY LIST(id); ALTER TABLE p DROP gone;
                       CREATE TABLE p1 PARTITION OF p DEFAULT; ALTER TABLE p1 ALTER b {change}""")
    assert losses_in(shell(cluster.start(), f".migrate {source.url} --dry-run")[1]) == lost


def test_a_value_without_an_exact_form_changes_nothing(cluster, source):
    node = cluster.start()
    for kind, text in [("numeric", "NaN"), ("float8", "NaN"), ("numeric", "1234567890.1234567"), ("numeric", "1e-400"),
                       ("numeric(30,0)", "9223372036854775808"), ("date", "infinity"), ("date", "0044-03-15 BC"),
                       ("timestamptz", "10000-01-01"), ("timestamp", "-infinity"), ("int[]", "[0:1]={1,2}")]:
        source.execute(f"DROP TABLE IF EXISTS t; CREATE TABLE t(c {kind}); INSERT INTO t VALUES('{text}')")
        status, output = shell(node, f".migrate {source.url} --forms plain")
        assert (status, "without an exact form" in output, "--text t.c" in output, is_empty(node)) == (1, True, True, True), (kind, text, output)
    source.execute("ALTER TABLE t ADD third numeric DEFAULT 0; UPDATE t SET third = 1 / 3.0")
    migrate(node, source, "--text t.c --accept rounding:t.third")
    assert exact(node, "SELECT * FROM t") == [["[0:1]={1,2}", 1 / 3]]


def test_bad_requests_say_what_to_do(cluster, source, tmp_path):
    node = cluster.start()

    def refusal(command, message):
        status, output = shell(node, command, env={**os.environ, "TMPDIR": str(tmp_path)})
        assert (status, message in output, "secret" in output, list(tmp_path.glob("rqlite-*"))) == (1, True, False, []), output

    refusal(f".migrate {source.url}", "has no tables")
    source.execute(f"CREATE TABLE t(n int); CREATE USER {source.name}; GRANT SELECT ON t TO {source.name}; ALTER TABLE t ENABLE ROW LEVEL SECURITY")
    refusal(f".migrate postgres://ann:secret@127.0.0.1:{free_ports(1)[0]}/x", "Connection refused")
    refusal(".migrate postgres://ann:secret%zz@127.0.0.1/x", "does not accept this URL")
    refusal(f".migrate {source.url}?user={source.name} --accept policy,privilege", "row-level security")
    refusal(f".migrate {source.url} --accept everything", "no kind everything")
    refusal(f".migrate {source.url} --text t.m", "no column t.m")
    refusal(f".migrate {source.url} --accept", "usage")
    refusal(f".migrate --dry-run {source.url}", "first the URL")
    for form in "pc":
        subprocess.run([os.path.join(source.server.programs, "pg_dump"), "-F", form, "-f", tmp_path / "dump", source.url], check=True)
        refusal(f".restore {tmp_path}/dump", ".migrate postgres://")
    source.execute('CREATE TABLE "T"(n int)')
    refusal(f".migrate {source.url}", "already exists")
    assert is_empty(node)
    node.execute("CREATE TABLE mine(n)")
    refusal(f".migrate {source.url}", "is not empty")
    source.execute('DROP TABLE "T"')
    assert "CREATE TABLE" in migrate(node, source, "--dry-run")


def test_it_copies_one_state_and_replaces_no_write(cluster, source):
    node = cluster.start()
    source.execute("CREATE TABLE a(n int); CREATE TABLE b(n serial PRIMARY KEY); INSERT INTO a VALUES(1); INSERT INTO b VALUES(1)")
    with source.transaction("LOCK b"):
        process = shell_start([node], f".migrate {source.url}")
        source.wait_blocked()
        process.send_signal(signal.SIGINT)
        assert (shell_end(process)[0], is_empty(node)) == (130, True)
    with source.transaction("LOCK b"):
        process = shell_start([node], f".migrate {source.url}")
        source.wait_blocked()
        node.execute("CREATE TABLE mine(n)")
    assert (shell_end(process)[0], node.rows("SELECT name FROM sqlite_schema")) == (1, [["mine"]])
    node.execute("DROP TABLE mine")
    # The first change makes the copy wait before its snapshot, and the second between the two tables.
    for change in ("ALTER TABLE a ALTER n TYPE bigint",
                   "ALTER SEQUENCE b_n_seq RENAME TO s; ALTER SEQUENCE s RENAME TO b_n_seq; INSERT INTO a VALUES(2); INSERT INTO b VALUES(2)"):
        with concurrent.futures.ThreadPoolExecutor(1) as pool, source.transaction(change):
            copy = pool.submit(migrate, node, source)
            source.wait_blocked()
        copy.result()
        assert node.rows("SELECT a.n, b.n FROM a, b") == [[1, 1]]
        node.execute("DROP TABLE a; DROP TABLE b")


def expression(draw, kind, depth):
    """Some of its operations differ in SQLite."""
    leaves = {"int": ["i", "j", "3", "-2", "NULL::int"], "text": ["s", "v", "c", "'b'", "'B '", "e::text"],
              "number": ["i", "w / abs(w + w)", "w", "d", "f", "0.1", "0.3"],
              "bool": ["b", "true", "e = 'z'", "e < 'a'", "day < '2024-02-01'", "at >= '2024-01-31 23:00:00.5+00'", "at > day", "c = 'b '", "c = v"]}
    forms = {"int": ["{int} + {int}", "{int} - {int}", "{int} * {int}", "{int} / 2", "{int} % 3", "-({int})", "abs({int})", "length({text})", "({bool})::int",
                     "coalesce({int}, {int})", "nullif({int}, {int})", "({number})::int"],
             "text": ["{text} || {text}", "trim({text})", "lower({text})", "coalesce({text}, {text})", "({int})::text", "({text})::varchar(1)"],
             "number": ["{number} + {number}", "{number} * {number}", "{number} / 2", "abs({number})", "coalesce({number}, {number})", "({int})::numeric"],
             "bool": ["{bool} AND {bool}", "{bool} OR {bool}", "NOT {bool}", "{bool} IS NOT TRUE", "{int} IS NULL", "{int} IN (1, 3, NULL)",
                      "{text} IN ('b', 'B')", "{number} <= {number}", "{number} = {number}", "{text} = {text}", "{text} < {text}", "{text} LIKE 'b'",
                      "{int} NOT IN (0, 3)", "{int} IS DISTINCT FROM {int}", "{int} BETWEEN {int} AND 5"]}
    if depth == 0 or draw.random() < 0.2:
        return f"({draw.choice(leaves[kind])})"
    return "(" + re.sub(r"\{(\w+)\}", lambda part: expression(draw, part[1], depth - 1), draw.choice(forms[kind])) + ")"


def test_translated_expressions_have_the_results_of_postgresql(cluster, source):
    """The copy compares the values that SQLite generates with those of PostgreSQL."""
    node, draw = cluster.start(), random.Random(1)
    kinds = draw.choices(["int", "text", "bool", "bool"], k=600)
    added = "".join(f"""DO $$ BEGIN ALTER TABLE t ADD g{n} {kind} GENERATED ALWAYS AS ({expression(draw, kind, 2)}) STORED;
                        EXCEPTION WHEN invalid_object_definition OR indeterminate_collation THEN END $$;""" for n, kind in enumerate(kinds))
    values = ["-7, 0, 3, NULL", "1, 3, NULL", "'b', 'B', 'Ä ', ' b', '', NULL", "'b', 'b ', NULL", "'b', 'B', NULL", "0.1, 0.2, 3, NULL", "0.1, 0.3, -2, NULL",
              "true, false, NULL", "'a', 'z', NULL", "'2024-01-31', '2024-02-01'",
              "'2024-01-31 23:00:00+00', '2024-01-31 23:00:00.5+00', '2024-02-01 00:00:00+00'", "2, 3"]
    rows = ", ".join("(" + ", ".join(draw.choice(column.split(", ")) for column in values) + ")" for _ in range(200))
    source.execute(f"""CREATE TYPE e AS ENUM ('z', 'a');
        CREATE TABLE t(i int, j bigint, s text, v varchar(3), c char(3), d numeric(4,1), f float8, b bool, e e, day date, at timestamptz, w numeric(3));
        {added} INSERT INTO t VALUES {rows}""")
    migrate(node, source, "--accept generated")
    assert node.rows("SELECT count(*) FROM pragma_table_xinfo('t') WHERE hidden")[0][0] > 250


def test_the_page_of_differences_is_true(cluster, source):
    node = cluster.start()
    page = pathlib.Path(ROOT, "docs/reference/from-postgresql.md").read_text(encoding="utf-8")
    rows = re.findall(r"^\| `(.*?)` \| `(.*?)` \| `(.*?)` \| (?:`(.*?)`)?", page.partition("## Queries that give other results")[2].replace("\\|", "|"), re.M)
    assert len(rows) > 10

    def here(sql):
        return str(exact(node, f"SELECT {sql}")[0][0]).replace("None", "NULL")

    for query, there, other, remedy in rows:
        done = source.server.run("psql", "-XqAt", "-P", "null=NULL", "-c", f"SELECT {query}", source.name, check=False)
        assert (done.stdout.strip() or "error", here(query)) == (there, other), query
        assert not remedy or here(remedy) == {"t": "1", "f": "0"}.get(there, there), remedy
