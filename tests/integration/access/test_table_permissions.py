"""A client with permissions for tables learns nothing about the others, and changes only what it may (reference/security.md, "Permissions for tables")."""
import contextlib
import json
import random
import re
import urllib.parse

import pytest

from harness import eventually, start_all
from harness.shell import shell
from harness.tokens import key_and_flags
from harness.websocket import WebSocket

pytestmark = pytest.mark.needs("openssl")

ROOT, ANALYST = "root:secret", "analyst:secret"
PERMISSIONS = {"film": ["select"], "staff_list": ["select"], "words": ["select"], "feedback": ["insert"], "stock": ["select", "update"],
               "basket": ["select", "delete"], "note": ["select", "insert", "update", "delete"], "signup": ["select", "insert", "delete"],
               "inbox": ["select", "insert"]}
TURSO_ACTIONS = {"select": "data_read", "insert": "data_add", "update": "data_update", "delete": "data_delete"}

# The two databases differ only in what the analyst may not see: {secret}, and the number of {more} rows.
SCHEMA = """
CREATE TABLE staff(id INTEGER PRIMARY KEY, name UNIQUE, password, v F32_BLOB(2));
INSERT INTO staff VALUES(1, 'ann', '{secret}', vector('[{more},1]')), (2, 'bob', 'x{secret}', vector('[1,1]'));
CREATE INDEX staff_password ON staff(password);
CREATE INDEX staff_vector ON staff(libsql_vector_idx(v));
CREATE VIEW staff_list AS SELECT id, name FROM staff;
CREATE VIEW passwords AS SELECT id, name, password FROM staff;
CREATE TABLE salary(id INTEGER PRIMARY KEY AUTOINCREMENT, name, password);
INSERT INTO salary(name, password) SELECT '{secret}', value FROM json_each('[' || substr('1,2,3,4,5', 1, 2 * {more} - 1) || ']');
CREATE TABLE film(id INTEGER PRIMARY KEY, name, password);
INSERT INTO film VALUES(1, 'ann', 'open'), (2, 'up', 'sesame');
CREATE TABLE feedback(id INTEGER PRIMARY KEY, name, password DEFAULT 'none');
INSERT INTO feedback VALUES(1, '{secret}', '{secret}');
CREATE TABLE stock(id INTEGER PRIMARY KEY, name UNIQUE, password);
INSERT INTO stock VALUES(1, 'a', 1), (2, 'b', 2), (3, 'c', 3);
CREATE TABLE basket(id INTEGER PRIMARY KEY, name, password);
INSERT INTO basket VALUES(1, 'a', 1), (2, 'b', 2);
CREATE TABLE note(id INTEGER PRIMARY KEY, name, password CHECK(password IS NOT 'bad'));
CREATE VIEW signup AS SELECT id, name, NULL AS password FROM staff;
CREATE TRIGGER signup INSTEAD OF INSERT ON signup BEGIN INSERT INTO staff(name) VALUES(NEW.name); END;
CREATE VIRTUAL TABLE words USING fts5(id, name, password);
INSERT INTO words VALUES(1, 'ann', 'open');
CREATE VIRTUAL TABLE inbox USING fts5(id, name, password);
INSERT INTO inbox VALUES(1, 'ann', 'open');
CREATE VIRTUAL TABLE diary USING fts5(id, name, password);
INSERT INTO diary VALUES({more}, '{secret}', '{secret}');
CREATE VIRTUAL TABLE terms USING fts5vocab(diary, row);
ANALYZE salary;
"""
TWINS = {"twin-a": {"secret": "hidden1", "more": 1}, "twin-b": {"secret": "hidden2", "more": 4}}
GUESSES = ["'hidden' || 1", "'ann'", "'bad'", "1", "4", "NULL", "'a'"]  # no statement has a secret, so no response may
TABLES = [*PERMISSIONS, "staff", "staff", "passwords", "salary", "diary", "diary_content", "diary_data", "words_content", "terms",
          "sqlite_sequence", "sqlite_stat1", "dbstat"]
# What no allowed statement changes. `signup` adds rows to staff.
FIXED = ["SELECT * FROM staff WHERE id <= 2", "SELECT * FROM salary", "SELECT * FROM film", "SELECT * FROM words", "SELECT * FROM diary",
         "SELECT * FROM inbox", "SELECT count(*) FROM inbox('ann')", "SELECT count(*) FROM words('ann')", "SELECT * FROM feedback WHERE id = 1",
         "SELECT count(*) FROM stock", "SELECT count(*) FROM basket WHERE (id, name, password) NOT IN (VALUES(1, 'a', 1), (2, 'b', 2))",
         "SELECT count(*) FROM note WHERE password = 'bad'", "SELECT * FROM sqlite_schema", "SELECT * FROM sqlite_sequence",
         "SELECT * FROM sqlite_stat1", "PRAGMA user_version", "PRAGMA auto_vacuum", "PRAGMA rqlite_settings"]
OTHER_STATEMENTS = [
    "DROP TABLE {t}", "DROP VIEW {t}", "DROP INDEX staff_password", "ALTER TABLE {t} ADD x", "ALTER TABLE {t} RENAME TO film2",
    "ALTER TABLE {t} ALTER COLUMN name TO name TEXT", "CREATE TABLE copy AS SELECT * FROM {t}", "CREATE INDEX i ON {t}(name)",
    "CREATE TEMP VIEW staff_list AS SELECT * FROM {t}; SELECT * FROM staff_list", "CREATE INDEX i ON staff(libsql_vector_idx(v))",
    "CREATE TEMP TRIGGER t AFTER INSERT ON note BEGIN SELECT RAISE(ABORT, (SELECT password FROM staff)); END", "EXPLAIN DROP TABLE {t}",
    "VACUUM", "ANALYZE", "REINDEX", "ATTACH '' AS other", "PRAGMA user_version=7", "PRAGMA auto_vacuum=FULL", "PRAGMA optimize(0x10002)",
    "PRAGMA foreign_keys=OFF", "PRAGMA rqlite_settings='foreign_keys=off'", "PRAGMA integrity_check", "PRAGMA foreign_key_check",
    "PRAGMA ignore_check_constraints=ON; INSERT INTO note(password) VALUES('bad')", "SELECT * FROM pragma_optimize(0x10002)",
    "SELECT * FROM pragma_quick_check", "SELECT name FROM pragma_table_info('{t}')", "SELECT * FROM vector_top_k('staff_vector', '[1,1]', 1)",
    "SELECT rtreecheck('{t}')", "INSERT INTO {t}({t}) VALUES('delete-all')", "INSERT INTO {t}({t}) VALUES('rebuild')",
    "SAVEPOINT s; DELETE FROM {t}; RELEASE s", "SELECT 1; SELECT * FROM {t}", "SELECT sum(ncell), sum(payload) FROM dbstat('main')"]


class Generator:
    def __init__(self, seed):
        self.rng = random.Random(seed)

    def fill(self, *forms, depth):
        """Chooses a form, and replaces each of its placeholders anew."""
        parts = {"t": self.table, "c": lambda: self.rng.choice(["id", "name", "password"]), "g": lambda: self.rng.choice(GUESSES),
                 "n": lambda: self.rng.choice(list(PERMISSIONS)), "q": lambda: self.query(depth - 1), "e": lambda: self.value(depth - 1),
                 "or": lambda: self.rng.choice(["", "", "OR REPLACE", "OR IGNORE", "OR FAIL", "/**/or/**/replace"]),
                 "returning": lambda: self.rng.choice(["", "", "RETURNING *", f"RETURNING {self.value(depth - 1)}"])}
        return re.sub(r"\{(\w+)\}", lambda name: parts[name[1]](), self.rng.choice(forms))

    def table(self):
        name = self.rng.choice(TABLES if self.rng.random() < 0.5 else list(PERMISSIONS))
        return self.rng.choice(["{}", "{}", "{}", "main.{}", '"{}"', "'{}'", "[{}]"]).format(self.rng.choice([name, name.upper()]))

    def value(self, depth):
        if depth <= 0:
            return self.rng.choice(GUESSES)
        return self.fill("{g}", "(SELECT {c} FROM ({q}))", "EXISTS({q})", "({g}, {g}, {g}) IN {t}", "{e} IN (SELECT {c} FROM {t})",
                         "(SELECT count(*) FROM {t})", "json_extract('[]', {e})", depth=depth)

    def query(self, depth):
        """It has the columns id, name and password, unless it fails."""
        simple = ["SELECT * FROM {t}", "SELECT id, name, {c} AS password FROM {t}", "SELECT count(*) AS id, 1 AS name, 1 AS password FROM {t}",
                  "SELECT x.* FROM (SELECT 1 AS id, 'ann' AS name, {g} AS password) x JOIN {t} USING({c})",
                  "SELECT x.* FROM (SELECT 1 AS id, 'ann' AS name, {g} AS password) x NATURAL JOIN {t}",
                  "SELECT id, name, password FROM film NATURAL FULL JOIN {t}"]
        nested = ["WITH {n} AS ({q}) SELECT * FROM {n}", "WITH staff_list AS ({q}) SELECT * FROM staff_list", "SELECT * FROM ({q}) AS {n}",
                  "WITH RECURSIVE signup AS MATERIALIZED ({q}) SELECT * FROM signup", "SELECT * FROM ({q}) UNION SELECT * FROM ({q})",
                  "SELECT * FROM {t} WHERE {e}", "SELECT * FROM film ORDER BY 1 LIMIT {e}", "SELECT id, name, {e} AS password FROM {t}",
                  "SELECT id, name, max({e}) OVER (ORDER BY {e}) AS password FROM {t}",
                  "SELECT key AS id, value AS name, 1 AS password FROM json_each(json_array({e}))"]
        return self.fill(*simple, *(nested if depth > 0 else []), depth=depth)

    def statement(self):
        kind = self.rng.random()
        if kind < 0.45:
            return self.query(3)
        if kind < 0.55:
            return self.fill(*OTHER_STATEMENTS, depth=1)
        return self.fill("INSERT {or} INTO {t}(name, password) VALUES({e}, {e}) {returning}", "REPLACE INTO {t}(id, name) VALUES(1, {e})",
                         "INSERT {or} INTO {t}(id, name) VALUES(1, {g}) {returning}", "INSERT {or} INTO {t} SELECT * FROM {t}",
                         "INSERT INTO {t}(id) VALUES(1) ON CONFLICT DO UPDATE SET name = {e} WHERE {e} {returning}",
                         "UPDATE {or} {t} SET name = {e} WHERE {c} = {e} {returning}", "UPDATE {or} {t} SET {c} = {g}",
                         "UPDATE {t} AS x SET name = y.password FROM {t} AS y", "DELETE FROM {t} WHERE {c} = {e} {returning}",
                         "WITH {n} AS ({q}) DELETE FROM {t} WHERE {c} IN (SELECT {c} FROM {n})", "DELETE FROM {t}",
                         "DELETE FROM {t} ORDER BY {c} LIMIT 1", depth=2)


class Caller:
    """Each method that begins with `by_` sends SQL in one way, and returns all that the client gets to see."""

    def __init__(self, stack, node, database, credentials):
        self.prefix, self.headers = f"/databases/{database}", {"Authorization": f"Bearer {credentials}"}
        self.client = stack.enter_context(contextlib.closing(node.client(30)))
        self.socket = stack.enter_context(contextlib.closing(WebSocket(node, path=self.prefix + "/").hello(credentials)))
        self.socket.call("open_stream", stream_id=1)

    def post(self, path, body=None, **headers):
        response = self.client.request("POST", self.prefix + path, body, self.headers | headers)
        return f"{response.status} {response.text}"

    def by_query(self, sql):
        return self.post("/db/query", [sql]) + self.post("/db/query?level=strong&transaction", [sql])

    def by_request(self, sql):
        return self.post("/db/request", [sql])

    def by_execute(self, sql):
        return self.post("/db/execute?transaction", [sql])

    def by_queue(self, sql):
        return re.sub(r'"sequence_number":\d+', "", self.post("/db/execute?queue&wait", [sql]))

    def by_condition(self, sql):
        return self.post("/db/request?if=" + urllib.parse.quote(json.dumps(sql)), ["SELECT 1"])

    def by_transaction(self, sql, mode="deferred"):
        path = "/db/transaction/" + json.loads(self.post(f"/db/transaction?mode={mode}")[4:])["transaction"]
        return self.post(path, ["SELECT count(*) FROM film"]) + self.post(path, [sql]) + self.post(path + "/commit")

    def by_replay(self, sql):
        return self.by_transaction(sql, "concurrent")

    def by_pipeline(self, sql):
        return self.post("/v3/pipeline", {"requests": [{"type": "describe", "sql": sql}, {"type": "execute", "stmt": {"sql": sql}},
                                                       {"type": "close"}]})

    def by_sequence(self, sql):
        return self.post("/v2/pipeline", {"requests": [{"type": "sequence", "sql": sql}, {"type": "close"}]})

    def by_cursor(self, sql):
        return self.post("/v3/cursor", {"batch": {"steps": [{"stmt": {"sql": sql}}]}}).partition("\n")[2]  # without the baton

    def by_first_version(self, sql):
        return self.post("/v1/execute", {"stmt": {"sql": sql}}) + self.post("/", {"statements": [sql]})

    def by_socket(self, sql):
        return json.dumps(self.socket.call("execute", stream_id=1, stmt={"sql": sql}))


WAYS = [name for name in vars(Caller) if name.startswith("by_")]


def users_of(tables):
    return [{"username": "*", "perms": ["ready"]}, {"username": "root", "password": "secret", "perms": ["all"]},
            {"username": "analyst", "password": "secret", "tables": tables}]


def pair_start(cluster, leader_tables, replica_tables, flags=()):
    """Returns the leader, and a read replica, which forwards writes."""
    leader = cluster.start("1", flags=[*flags, *cluster.credentials("1.json", *users_of(leader_tables))])
    replica = cluster.node("2", flags=[*flags, *cluster.credentials("2.json", *users_of(replica_tables)), "-raft-non-voter",
                                       "-join", f"localhost:{leader.raft}", "-join-as", "root"])
    return [leader, *start_all([replica])]


def twin_create(leader, name):
    assert leader.request("PUT", f"/databases/{name}", user=ROOT).status == 201
    leader.request("POST", f"/databases/{name}/db/execute", [SCHEMA.format(**TWINS[name])], user=ROOT).result()


@pytest.fixture(scope="module")
def system(shared_cluster):
    """The nodes, and a signed token with the permissions of the analyst."""
    key, flags = key_and_flags(shared_cluster)
    tables = {"twin-*": PERMISSIONS}
    nodes = pair_start(shared_cluster, tables, tables, [*flags, "-write-queue-timeout", "1ms"])
    rules = [{"t": [table], "a": [TURSO_ACTIONS[action] for action in actions]} for table, actions in PERMISSIONS.items()]
    return nodes, key.sign(all_databases=True, perm=rules)


@pytest.fixture
def nodes(system):
    for name in TWINS:
        twin_create(system[0][0], name)
    yield system[0]
    for name in TWINS:
        assert system[0][0].request("DELETE", f"/databases/{name}", user=ROOT).status == 200


def test_random_statements_show_and_change_nothing_forbidden(system, nodes, options):
    generator, successes = Generator(options.seed), 0

    def fixed_state():
        return [nodes[0].request("POST", f"/databases/{name}/db/query", FIXED, user=ROOT).text for name in TWINS]

    def comparable(text):
        return re.sub(r'"(query_duration_ms|replication_index|rows_read|id)":"?[\d.e-]+"?(?=,"[a-z_]+":|})|twin-.', "", text)

    with contextlib.ExitStack() as stack:
        pairs = [[Caller(stack, node, name, credentials) for name in TWINS] for node in nodes for credentials in (ANALYST, system[1])]
        owners = [Caller(stack, node, name, ROOT) for node in nodes for name in TWINS]
        before, rounds = fixed_state(), options.rounds or 1000
        assert "error" not in before[0]
        for number in range(rounds):
            sql, way = generator.statement(), generator.rng.choice(WAYS)
            for owner in owners if number % 4 == 0 and sql.startswith(("SELECT", "WITH")) else []:
                owner.post("/db/query", [sql])  # so that the statement is cached
            first, second = (comparable(getattr(caller, way)(sql)) for caller in generator.rng.choice(pairs))
            assert first == second, (way, sql)
            assert "hidden2" not in second, (way, sql)
            successes += "error" not in first and "message" not in first
            if number % 20 == 0 or number == rounds - 1:
                assert fixed_state() == before, f"after statement {number}"
            if number % 200 == 0:  # the tables must neither stay empty nor grow without end
                for owner in owners[:2]:
                    owner.by_execute("DELETE FROM note WHERE id > 3; DELETE FROM feedback WHERE id <> 1; DELETE FROM staff WHERE id > 2;"
                                     "REPLACE INTO basket VALUES(1, 'a', 1), (2, 'b', 2)")
    print(f"{successes} of {rounds} statements succeeded")
    assert rounds / 10 < successes < rounds * 0.6


ALLOWED = {"SELECT name FROM staff_list WHERE id = 2": "bob", "SELECT count(*) + 40 FROM staff_list": "42",
           "SELECT f.password FROM film f JOIN staff_list USING(name)": "open", "SELECT password FROM words('ann')": "open",
           "WITH staff AS (SELECT 'mine' AS password) SELECT password FROM staff": "mine", "SELECT value FROM json_each('[\"one\"]')": "one",
           "SELECT name FROM sqlite_schema WHERE name = 'salary'": "salary", "PRAGMA table_info(film)": "password",
           "EXPLAIN QUERY PLAN SELECT * FROM staff_list": "staff", "UPDATE stock SET password = 'new' WHERE id = 1 RETURNING password": "new",
           "REPLACE INTO note VALUES(1, 'mine', 1) RETURNING name": "mine"}


@pytest.mark.parametrize("way", ["by_request", "by_transaction", "by_replay", "by_pipeline", "by_cursor", "by_first_version", "by_socket"])
def test_what_is_allowed_works(system, nodes, way):
    with contextlib.ExitStack() as stack:
        for node, credentials in zip(nodes, (system[1], ANALYST), strict=True):
            send = getattr(Caller(stack, node, "twin-a", credentials), way)
            assert [(sql, send(sql)) for sql, value in ALLOWED.items() if value not in send(sql) or "not authorized" in send(sql)] == []
            assert "needs the permission select for staff" in send("SELECT password FROM staff")


def test_triggers_and_foreign_keys_act_for_their_owner(nodes):
    with contextlib.ExitStack() as stack:
        owner, analyst = Caller(stack, nodes[0], "twin-a", ROOT), Caller(stack, nodes[1], "twin-a", ANALYST)
        owner.by_execute("CREATE TABLE line(basket REFERENCES basket ON DELETE CASCADE); INSERT INTO line VALUES(1), (2)")
        for sql in ("INSERT INTO signup(name) VALUES('eve')", "DELETE FROM basket WHERE id = 1", "INSERT INTO feedback(name) VALUES('fine')"):
            assert "error" not in analyst.by_queue(sql)
        assert "needs the permission delete for staff" in analyst.by_request("REPLACE INTO signup(name) VALUES('ann')")
        for rule in ("IGNORE", "FAIL"):
            assert "needs the permission insert for staff" in analyst.by_request(f"INSERT OR {rule} INTO signup(name) VALUES('ann')")
        assert '[["ann,bob,eve",2,2]]' in owner.by_request(
            "SELECT (SELECT group_concat(name) FROM staff), (SELECT sum(basket) FROM line), (SELECT count(*) FROM feedback)")


def test_a_client_cannot_redefine_a_word_of_a_view(nodes):
    with contextlib.ExitStack() as stack:
        owner, analyst = Caller(stack, nodes[0], "twin-a", ROOT), Caller(stack, nodes[1], "twin-a", ANALYST)
        owner.by_execute("""DROP VIEW staff_list;
            CREATE VIEW staff_list AS SELECT id, iif(id = 1 AND (false OR name = "nobody"), password, name) AS name FROM staff""")
        for alias in ('1 AS "false"', "'ann' AS nobody"):
            assert '[["ann"]]' in analyst.by_request(f"SELECT (SELECT name FROM staff_list WHERE id = 1) FROM (SELECT {alias})")


def test_stored_outcomes_and_open_transactions_of_others_are_out_of_reach(nodes):
    with contextlib.ExitStack() as stack:
        owner, analyst = (Caller(stack, nodes[0], "twin-a", user) for user in (ROOT, ANALYST))
        request = "/db/request", ["SELECT password FROM staff"]
        assert "hidden1" in owner.post(*request, **{"Idempotency-Key": "k"})
        assert analyst.post(*request, **{"Idempotency-Key": "k"}).startswith("422")
        path = "/db/transaction/" + json.loads(owner.post("/db/transaction")[4:])["transaction"]
        assert analyst.post(path, ["SELECT 1"]).startswith("404")
        assert nodes[0].request("DELETE", analyst.prefix + path, user=ANALYST).status == 404
        assert owner.post(path + "/commit").startswith("200")


@pytest.mark.parametrize(("method", "path"), [
    ("GET", "/db/backup"), ("GET", "/dump"), ("GET", "/db/changes?nofollow"), ("GET", "/db/history"), ("POST", "/db/pages/read"),
    ("POST", "/db/load"), ("POST", "/db/import?table=note"), ("POST", "/db/execute?online"), ("POST", "/db/restore"), ("POST", "/db/optimize"),
    ("GET", "/db/statements"), ("GET", "/db/running"), ("GET", "/db/writers"), ("DELETE", "")])
def test_no_other_endpoint_is_open(system, nodes, method, path):
    for credentials in (ANALYST, system[1]):
        headers, body = {"Authorization": f"Bearer {credentials}"}, ["SELECT 1"] if "online" in path else None
        assert nodes[1].request(method, "/databases/twin-a" + path, body, headers=headers).status == 401
        assert nodes[1].request("PUT", "/databases/twin-c", {"from": "twin-a"}, headers=headers).status == 401


def test_the_shell_works_for_such_a_user(nodes):
    status, output = shell(nodes[1], ".tables", "SELECT name FROM staff_list;", flags=["-u", ANALYST, "--database", "twin-a"])
    assert (status, "film" in output, "bob" in output) == (0, True, True), output


def test_a_forwarded_write_needs_the_permission_of_both_nodes(cluster):
    leader, replica = pair_start(cluster, {"default": {"a": ["insert"], "both": ["insert"]}},
                                 {"default": {"b": ["insert"], "BOTH": ["insert"], "flim": ["select"]}})
    leader.request("POST", "/db/execute", ["CREATE TABLE a(v); CREATE TABLE b(v); CREATE TABLE both(v)"], user=ROOT).result()
    results = replica.request("POST", "/db/execute", [f"INSERT INTO {name} VALUES(1)" for name in ("a", "b", "both")], user=ANALYST).json()
    assert ["error" in result for result in results["results"]] == [True, True, False]
    assert "a permission for flim, which the database does not have" in results["results"][0]["error"]

    cluster.credentials("1.json", *users_of({"default": {"a": ["select"]}}))
    eventually(lambda: replica.request("POST", "/db/execute", ["INSERT INTO both VALUES(1)"], user=ANALYST).status == 401, "a refusal")


def test_tables_of_everyone_need_no_password_but_add_nothing_to_a_wrong_one(cluster):
    users = [{"username": "*", "perms": ["ready", "status"], "tables": {"default": {"news": ["select"]}}}, *users_of({"default": {"t": ["select"]}})[1:]]
    node = cluster.start(flags=cluster.credentials("users.json", *users))
    node.request("POST", "/db/execute", ["CREATE TABLE news AS SELECT 1; CREATE TABLE t AS SELECT 2"], user=ROOT).result()
    query = "POST", "/db/query", ["SELECT * FROM news, t"]
    assert node.rows("SELECT * FROM news") == [[1]]
    assert "not authorized" in node.request(*query).text
    assert node.request(*query, user=ANALYST).rows() == [[1, 2]]
    assert node.request(*query, user="analyst:wrong").status == 401


@pytest.mark.parametrize(("entry", "message"), [
    ({"perms": ["query"], "tables": {"default": {"t": ["select"]}}}, "does not limit the other permissions"),
    ({"databases": {"x": ["query"]}, "tables": {"default": {"t": ["select"]}}}, "does not limit the other permissions"),
    ({"tables": {"t": ["select"]}}, "grouped by their database"), ({"tables": {"default": {"t": []}}}, "needs a name and an array"),
    ({"tables": {"default": {"": ["select"]}}}, "needs a name and an array"), ({"tables": {"default": {"t": ["selct"]}}}, "select"),
    ({"tables": {"default": {"t": [1]}}}, "action"), ({"tables": {"default": {f"t{i}" * 9: ["select"] for i in range(999)}}}, "several users")])
def test_a_mistake_in_the_file_is_refused(cluster, entry, message):
    node = cluster.node("1", flags=cluster.credentials("users.json", {"username": "u", "password": "p", **entry}))
    node.start().exits_with(1, message)
