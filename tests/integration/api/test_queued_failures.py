"""A queued write is atomic if it asks for that, and its errors reach its own client, or else the log (reference/http-api.md, "Queued writes")."""
import concurrent.futures

import pytest

from harness import until, wait_leader
from integration.formats.test_other_release import previous

BATCH_SIZE = 4
FLAGS = ["-fk", "-write-queue-timeout=1h", f"-write-queue-batch-size={BATCH_SIZE}"]
SCHEMA = ["CREATE TABLE account(id INTEGER PRIMARY KEY, balance CHECK(balance >= 0))", "INSERT INTO account VALUES(1, 10), (2, 10)",
          "CREATE TABLE note(id INTEGER PRIMARY KEY, v UNIQUE)", "CREATE TABLE strict(v INTEGER) STRICT"]
OVERDRAFT = "CHECK constraint failed: balance >= 0"


def transfer(amount):
    return [["UPDATE account SET balance = balance + ? WHERE id = 2", amount], ["UPDATE account SET balance = balance - ? WHERE id = 1", amount]]


def note(value):
    return ["INSERT INTO note(v) VALUES(?)", value]


def batch(node, *requests):
    """Sends (flags, statements) concurrently, so that they fill one batch. Returns the results of each."""
    assert len(requests) == BATCH_SIZE
    with concurrent.futures.ThreadPoolExecutor(BATCH_SIZE) as pool:
        responses = list(pool.map(lambda each: node.request("POST", "/db/execute?queue&wait&errors=v1&" + each[0], each[1], 30), requests))
    assert all("sequence_number" in response.json() for response in responses), responses
    return [response.json()["results"] for response in responses]


def values(node, sql):
    return [value for value, in node.rows(sql, "linearizable")]


@pytest.fixture(scope="module")
def nodes(shared_cluster):
    return shared_cluster.three(flags=FLAGS)


@pytest.fixture
def follower(nodes):
    leader = wait_leader(nodes)
    leader.request("POST", "/db/execute", [f"DROP TABLE IF EXISTS {name}" for name in ("child", "account", "note", "strict")] + SCHEMA).result()
    return next(n for n in nodes if n is not leader)


@pytest.mark.quick
def test_each_request_of_a_batch_has_its_own_transaction_and_errors(follower):
    results = batch(follower, ("transaction", [*transfer(50), note("skipped")]), ("transaction", transfer(3)),
                    ("", [note("a"), note("a"), "-- nothing", "nonsense", "INSERT INTO note(v) VALUES('b') RETURNING *"]), ("", []))
    unique, syntax = {"error": "UNIQUE constraint failed: note.v"}, {"error": 'near "nonsense": syntax error'}
    assert results == [[{}, {"error": OVERDRAFT}], [], [{}, unique, {}, syntax, {}], []]
    assert values(follower, "SELECT balance FROM account") == [7, 13]
    assert values(follower, "SELECT v FROM note ORDER BY v") == ["a", "b"]


def test_errors_that_end_a_transaction_of_sqlite_stay_in_their_request(follower):
    results = batch(follower, ("transaction", [note("kept")]), ("transaction", [note("lost"), "INSERT OR ROLLBACK INTO account VALUES(1, 0)"]),
                    ("", ["INSERT INTO strict VALUES(1), ('text')", note("after")]), ("", [note("other")]))
    assert [["error" in result for result in each] for each in results] == [[], [False, True], [True, False], []]
    assert values(follower, "SELECT v FROM note UNION ALL SELECT v FROM strict ORDER BY v") == ["after", "kept", "other"]


def test_a_refused_commit_fails_only_its_request(follower):
    follower.execute("CREATE TABLE child(parent REFERENCES account DEFERRABLE INITIALLY DEFERRED)")
    results = batch(follower, *(("transaction", [note(parent), ["INSERT INTO child VALUES(?)", parent]]) for parent in (1, 8, 2, 9)))
    assert results == [[], [{}, {"error": "FOREIGN KEY constraint failed"}]] * 2
    assert values(follower, "SELECT v FROM note ORDER BY v") == [1, 2]


def test_a_request_does_not_see_the_id_of_another_one_in_its_batch(follower):
    results = batch(follower, ("", [note(1)]), ("", [note(2)]), *[("", ["INSERT INTO strict VALUES(last_insert_rowid())"])] * 2)
    assert [len(each) for each in results] == [0, 0, 1, 1]
    assert values(follower, "SELECT v FROM strict") == []


def test_a_failure_that_no_client_waits_for_is_logged_and_counted(follower):
    def failures():
        lines = follower.request("GET", "/metrics").text.splitlines()
        return sum(int(line.split()[1]) for line in lines if line.startswith("rqlited_queued_requests_failed_total"))

    before, batches = failures(), follower.counter("http.queued_executions_failed")
    numbers = [follower.request("POST", "/db/execute?queue&transaction", transfer(amount)).json()["sequence_number"] for amount in (1, 50, 2)]
    assert follower.request("POST", "/db/execute?queue&wait", []).json()["results"] == []
    assert values(follower, "SELECT balance FROM account") == [7, 13]
    assert (failures(), follower.counter("http.queued_executions_failed")) == (before + 1, batches + 1)
    until(lambda: f"queued write {numbers[1]} has an error: CHECK constraint failed\n" in follower.log(), "the failure is logged", 10)


@pytest.mark.slow
def test_a_leader_of_the_previous_release_keeps_the_promises_or_is_not_asked(cluster):
    current, cluster.binary = cluster.binary, previous("rqlited")
    nodes = cluster.three()
    leader = wait_leader(nodes)
    leader.request("POST", "/db/execute", SCHEMA).result()
    upgraded = next(n for n in nodes if n is not leader)
    upgraded.terminate()
    upgraded.binary = current
    upgraded.start().wait_ready()
    results = batch(upgraded, ("transaction", transfer(50)), ("transaction", transfer(3)), ("", [note("a"), note("a")]), ("", [note("b")]))
    assert results == [[{}, {"error": OVERDRAFT}], [], [{}, {"error": "UNIQUE constraint failed: note.v"}], []]
    assert values(upgraded, "SELECT balance FROM account") == [7, 13]
    assert upgraded.request("POST", "/db/query?exact_values&level=none", ["SELECT x'41'"]).rows() == [[[65]]]
    transaction = "/db/transaction/" + leader.request("POST", "/db/transaction?mode=read").json()["transaction"]
    for path in "/db/query", transaction:
        refused = upgraded.request("POST", path + "?exact_values&level=weak", ["SELECT x'41'"])
        assert (refused.status, "a release without exact_values" in refused.text) == (503, True), refused
