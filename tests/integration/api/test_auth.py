"""Tests authentication in real processes: heartbeats during bcrypt checks, a leader with fewer users than its follower, and
invalid credentials files. tests/compat covers endpoints and headers."""
import contextlib
import os
import threading
import time

import pytest

from common import request_as
from harness import NETWORK_ERRORS, in_time, until

HASH_OF_SECRET = "$2y$10$abcdefghijklmnopqrstuuqflPDzB6gcMhKa1rZqKiun2YGL5sa2u"
BOB = {"username": "bob", "password": "s", "perms": ["all"]}
MARY = {"username": "mary", "password": "s", "perms": ["all"]}
ANN = {"username": "ann", "password": HASH_OF_SECRET, "perms": ["status", "query"]}
ALL_USERS = {"username": "*", "perms": ["ready"]}


def check_response(answer, status, body=None):
    assert answer.status == status, f"got {answer.status} {answer.body!r}, want {status} {body!r}"
    assert body is None or answer.body == body.encode(), f"got {answer.status} {answer.body!r}, want {status} {body!r}"


def state(node):
    return request_as(node, "GET", "/status", "bob:s").json()["store"]["raft"]


def test_hashed(cluster):
    """bcrypt checks a password once, however many requests contain it."""
    node = cluster.start("hashed", flags=cluster.credentials("hashed.json", ANN, BOB, ALL_USERS))
    before = state(node)["term"]
    check_response(request_as(node, "GET", "/status", "ann:secret"), 200)
    check_response(request_as(node, "GET", "/status", "ann:Secret"), 401, "")
    check_response(request_as(node, "GET", "/status", "nobody:secret"), 401, "")
    check_response(request_as(node, "POST", "/db/execute", "ann:secret", '["SELECT 1"]'), 401, "")
    begun = time.monotonic()
    for _ in range(100):
        check_response(request_as(node, "GET", "/db/query?q=SELECT+1", "ann:secret"), 200)
    assert in_time(time.monotonic() - begun, 4), "100 requests cost as if bcrypt checked each"

    answers = []

    def guess(i):
        answers.append(request_as(node, "GET", "/status", f"ann:guess{i}").status)

    threads = [threading.Thread(target=guess, args=(i,)) for i in range(12)]
    for t in threads:
        t.start()
    slowest = 0.0
    while any(t.is_alive() for t in threads):
        begun = time.monotonic()
        check_response(request_as(node, "GET", "/db/query?q=SELECT+1", "ann:secret"), 200)
        slowest = max(slowest, time.monotonic() - begun)
    assert set(answers) <= {401, 503}, f"answers to guesses: {sorted(set(answers))}"
    assert 401 in answers, f"answers to guesses: {sorted(set(answers))}"
    assert slowest < 1.5, f"a known client waited {slowest:.2f} s while others guessed"
    assert state(node)["term"] == before, "an election happened meanwhile"
    node.terminate()
    print(f"hashed: {answers.count(401)} guesses refused, {answers.count(503)} sent away; slowest known request "
          f"{slowest * 1000:.0f} ms")


def test_with_a_fips_configuration(cluster):
    """Such a configuration of OpenSSL offers no SipHash."""
    path = f"{cluster.root}/openssl.cnf"
    with open(path, "w") as file:
        file.write("openssl_conf = init\n[init]\nalg_section = algorithms\n[algorithms]\ndefault_properties = fips=yes\n")
    node = cluster.node("fips", flags=cluster.credentials("fips.json", BOB, ALL_USERS))
    node.env["OPENSSL_CONF"] = path
    node.start().wait_ready()
    check_response(request_as(node, "GET", "/status", "bob:s"), 200)
    check_response(request_as(node, "GET", "/status", "bob:t"), 401)


def test_stop_during_bcrypt(cluster):
    node = cluster.start("stopped", flags=cluster.credentials("stopped.json", ANN, ALL_USERS))

    def guess(i):
        with contextlib.suppress(*NETWORK_ERRORS):
            request_as(node, "GET", "/status", f"ann:guess{i}")

    threads = [threading.Thread(target=guess, args=(i,)) for i in range(20)]
    for t in threads:
        t.start()
    time.sleep(0.05)
    seconds = node.terminate()
    for t in threads:
        t.join(20)
    assert node.process.returncode == 0, f"exit status {node.process.returncode}"
    assert in_time(seconds, 11), f"the stop took {seconds:.1f} s"


@pytest.mark.quick
def test_leader_authorizes(cluster):
    """Only the follower has the user mary. Both nodes have kim, with a hashed password."""
    kim = dict(ANN, username="kim", perms=["all"])
    leader = cluster.start("a1", flags=cluster.credentials("a1.json", BOB, kim, ALL_USERS))
    follower = cluster.node("a2", flags=cluster.credentials("a2.json", BOB, MARY, kim, ALL_USERS) +
                          ["-join", f"localhost:{leader.raft}", "-join-as", "bob"]).start()
    follower.wait_ready()
    create = '["CREATE TABLE IF NOT EXISTS t(i)"]'
    check_response(request_as(follower, "POST", "/db/execute", "bob:s", create), 200)
    check_response(request_as(follower, "POST", "/db/execute", "mary:s", create), 401, "remote Execute not authorized\n")
    check_response(request_as(follower, "GET", "/db/query?level=weak&q=SELECT+1", "mary:s"), 401, "remote query not authorized\n")
    check_response(request_as(follower, "POST", "/db/request", "mary:s", create), 401, "remote Request not authorized\n")
    transaction = request_as(follower, "POST", "/db/transaction", "mary:s").json()["transaction"]
    denied = request_as(follower, "POST", f"/db/transaction/{transaction}", "mary:s", create)
    assert (denied.status, denied.headers["X-Rqlite-Outcome"]) == (401, "rolled-back")
    check_response(request_as(follower, "DELETE", "/remove", "mary:s", '{"id":"nobody"}'), 401, '{"error":"remote remove node not authorized"}')
    check_response(request_as(follower, "POST", "/leader?wait", "mary:s"), 401, '{"error":"remote stepdown not authorized"}')
    check_response(request_as(follower, "GET", "/db/query?level=none&q=SELECT+1", "mary:s"), 200)
    check_response(request_as(follower, "POST", "/db/execute", None, create), 401, "")
    check_response(request_as(follower, "POST", "/db/execute?queue", None, create), 401, "")
    check_response(request_as(follower, "POST", "/db/execute?queue&wait&timeout=10s", "bob:s", '["INSERT INTO t VALUES(1)"]'), 200)
    answer = request_as(follower, "POST", "/db/execute?queue&wait&timeout=10s", "mary:s", '["INSERT INTO t VALUES(3)"]')
    assert b"error" in answer.body, f"the leader wrote for an unknown user: {answer.body}"
    check_response(request_as(follower, "POST", "/db/execute?queue&wait&timeout=10s", "bob:s", "[]"), 200)
    check_response(request_as(follower, "POST", "/db/execute", "kim:secret", '["INSERT INTO t VALUES(2)"]'), 200)
    check_response(request_as(leader, "GET", "/db/query?level=strong&q=SELECT+i+FROM+t+ORDER+BY+i", "bob:s"), 200,
                '{"results":[{"columns":["i"],"types":["integer"],"values":[[1],[2]]}]}')
    check_response(request_as(follower, "DELETE", "/remove", "bob:s", '{"id":"nobody"}'), 200)
    assert state(leader)["state"] == "Leader", "the leader has already changed"
    check_response(request_as(follower, "POST", "/leader?wait", "bob:s"), 200)
    until(lambda: state(leader)["state"] != "Leader", "the leader still leads", 10)
    follower.terminate()
    leader.terminate()


def test_bad_files(cluster):
    """D9.11"""
    broken = cluster.credentials("broken.json", {"username": "bob", "perms": "all"})
    missing = ["-auth", os.path.join(cluster.root, "none.json")]
    for name, flags, message in [("broken", broken, "broken.json: line 1, column 22: perms must be an array"),
                               ("missing", missing, "-auth: no such file")]:
        node = cluster.node(name, flags=flags).start()
        assert node.process.wait(20) == 1, f"exit status {node.process.returncode}"
        assert message in node.log(), f"the log does not contain {message!r}: {node.tail()}"


# bcrypt with cost 10 of `secret`.
SECRET_HASH = "$2y$10$abcdefghijklmnopqrstuuqflPDzB6gcMhKa1rZqKiun2YGL5sa2u"


def login(node, user):
    """Returns the status and the response time in seconds."""
    begun = time.monotonic()
    status = node.request("GET", "/status", timeout_s=30, user=f"{user}:secret").status
    return status, time.monotonic() - begun


def log_in_during_guesses(cluster, name, patience_s):
    """40 clients send wrong passwords without pause and wait patience_s for each answer. Meanwhile ten users log in for the
    first time."""
    users = [{"username": f"user{i}", "password": SECRET_HASH, "perms": ["status"]} for i in range(11)]
    node = cluster.start(name, flags=cluster.credentials(name + ".json", *users, {"username": "*", "perms": ["ready"]}))
    _, alone = login(node, "user10")
    over = threading.Event()

    def guess(client):
        for number in range(1000000):
            if over.is_set() or node.abandoned:
                return
            with contextlib.suppress(*NETWORK_ERRORS):
                node.request("GET", "/status", timeout_s=patience_s, user=f"user{number % 10}:wrong-{client}-{number}")

    clients = [threading.Thread(target=guess, args=(i,)) for i in range(40)]
    for client in clients:
        client.start()
    time.sleep(1)
    logins = []
    for i in range(10):
        logins.append(login(node, f"user{i}"))
        time.sleep(0.2)
    over.set()
    node.kill()
    for client in clients:
        client.join()
    limit = max(1, 10 * alone)  # a machine that is busy with other tests
    assert [status for status, _ in logins] == [200] * 10, "answers to the right password"
    assert round(max(seconds for _, seconds in logins), 3) < limit, "longest wait"


@pytest.mark.slow
def test_login_succeeds_beside_password_guesses(cluster):
    log_in_during_guesses(cluster, "patient", 30)


@pytest.mark.slow
def test_login_succeeds_beside_guessers_that_reconnect(cluster):
    log_in_during_guesses(cluster, "impatient", 0.2)
