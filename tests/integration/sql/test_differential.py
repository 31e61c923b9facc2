"""Sends random requests, also with ordinary mistakes, through each API of three nodes, and compares each statement with plain SQLite
of the same version. A statement has the same result, or one of a list of refusals. After each request, the content is equal.

A round begins with an empty database. A failure names its seed, which `--seed=N --rounds=1` repeats. The parts, in differential/:

    shop, awkward     the two workloads               single_requests   /db/execute, /db/request, /db/query, the queue
    statement         one of their statements         transactions      /db/transaction
    refusals          the list of refusals            streams           libSQL's pipeline
    model, plain      what a client must see          scripts           /db/load and the shell
    trial             one round, and its checks       rqlite_format     values and results in rqlite's JSON
"""
import collections
import contextlib
import tempfile

import pytest

from harness import wait_equal_bytes
from integration.sql.differential import scripts, single_requests, streams, transactions
from integration.sql.differential.awkward import Awkward
from integration.sql.differential.refusals import Refusal
from integration.sql.differential.shop import Shop
from integration.sql.differential.trial import Trial

pytestmark = pytest.mark.timeout(900)

CLIENTS = [single_requests.execute, single_requests.request, single_requests.query, single_requests.queue, transactions.transaction, streams.stream]
# These need statements that can follow each other in a text, or that choose their own ids.
CLIENTS_OF_SHOP = [*CLIENTS, transactions.concurrent_transaction, scripts.load, scripts.shell]
TURNS_PER_CLIENT = 5


@pytest.fixture(scope="module")
def nodes(shared_cluster):
    return shared_cluster.three(flags=["-write-queue-timeout=5ms"])


@pytest.fixture(scope="module")
def empty_file(nodes):
    return nodes[0].request("GET", "/db/backup").body


@pytest.fixture
def run_rounds(shared_cluster, nodes, empty_file, options):
    def run(workload, clients, default_rounds):
        """Returns the number of comparisons of each kind."""
        seen, connections = collections.Counter(), [node.client(60) for node in nodes]
        for seed in range(options.seed, options.seed + (options.rounds or default_rounds)):
            assert nodes[0].send("POST", "/db/load", empty_file, "application/octet-stream", 60).status == 200, nodes[0].tail()
            with tempfile.TemporaryDirectory(dir=shared_cluster.root) as folder:
                with contextlib.closing(Trial(connections, f"{folder}/model.db", seed, workload, seen)) as trial:
                    run_round(trial, clients, seed)
            wait_equal_bytes(nodes)
        print(f"{seen['results']} results; {seen['errors of SQLite']} are errors of SQLite, and {sum(seen[each] for each in Refusal)} are refusals")
        return seen

    return run


def run_round(trial, clients, seed):
    try:
        for client in trial.random.sample(clients * TURNS_PER_CLIENT, len(clients) * TURNS_PER_CLIENT):
            trial.let_other_client_write()
            client(trial)
    except Exception as error:
        error.add_note("\n".join([f"--seed={seed} --rounds=1 repeats this. The last requests:", *trial.recent]))
        raise


def test_an_application_with_ordinary_mistakes(run_rounds, options):
    seen = run_rounds(Shop, CLIENTS_OF_SHOP, default_rounds=6)
    if options.seed == 1 and not options.rounds:
        assert [refusal for refusal in Refusal if not seen[refusal]] == [], "the default rounds must reach each refusal"


def test_awkward_schemas_and_names(run_rounds):
    run_rounds(Awkward, CLIENTS, default_rounds=4)
