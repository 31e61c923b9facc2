"""The application's SQLite on an embedded node, and the examples of docs/use/library.md."""
import collections
import contextlib
import os
import pathlib
import random
import re
import signal
import subprocess
import sys
import time

import pytest

from common import executed_despite_election
from harness import ROOT, Client, eventually, free_ports, program, sanitized, until, wait_leader, wait_members

EXAMPLES = os.path.join(ROOT, "docs/use/examples/library")
# From 3.12 on, Python warns of a fork() beside threads.
PROGRAMS = [sys.executable, "-B", "-Wignore::DeprecationWarning", os.path.join(ROOT, "tests/integration/programs/node_programs.py")]


def need_plain_library():
    if sanitized(program("librqlite-node.so")):
        pytest.skip("only C can load a library with sanitizers; .ci/run repeats it with the preset check")
    os.environ.update(LD_LIBRARY_PATH=program(""), PYTHONPATH=EXAMPLES)


def embed(node, command, http=True):
    """Makes a program run this node in place of rqlited."""
    node.command = lambda: [*command, node.folder, "-node-id", node.name, "-raft-addr", f"localhost:{node.raft}", *node.flags,
                            *["-http-addr", f"localhost:{node.http}"] * http]
    return node


def example(language, folder):
    if language == "c":
        return [program("example_counter")]
    need_plain_library()
    if language == "python":
        return [sys.executable, f"{EXAMPLES}/counter.py"]
    os.environ.update(CGO_CFLAGS=f"-O0 -I{ROOT}/include", CGO_LDFLAGS=f"-L{program('')}")
    subprocess.run(["go", "build", "-buildvcs=false", "-o", f"{folder}/counter"], cwd=f"{EXAMPLES}/go", check=True)
    return [f"{folder}/counter"]


@pytest.mark.parametrize("language", ["c", "python", pytest.param("go", marks=[pytest.mark.slow, pytest.mark.needs("go")])])
def test_example(cluster, language):
    """Three processes, of which the first has the HTTP API; later a daemon joins them."""
    def ask(method, port):
        def attempt():
            with contextlib.closing(Client(port, 90)) as client:
                response = client.request(method, "/visits")
            return response.status != 503 and [int(response.text)]
        return until(attempt, f"an answer on port {port}", 90, [ConnectionRefusedError])[0]

    command, nodes, ports = example(language, cluster.root), cluster.expecting(3), free_ports(3)
    for node, port in zip(nodes, ports):
        embed(node, [*command, str(port)], http=node is nodes[0]).start()
    assert [ask("POST", port) for port in ports] == [1, 2, 3]
    nodes[0].execute("UPDATE counters SET n = n + 10")
    daemon = cluster.start("daemon", flags=["-join", f"localhost:{nodes[1].raft}"])
    daemon.execute("UPDATE counters SET n = n + 100")
    assert [ask("GET", port) for port in ports] == [113] * 3
    wait_members([nodes[0], daemon], 4)
    nodes[0].kill()
    assert ask("POST", ports[1]) == 114
    nodes[0].start()
    assert ask("GET", ports[0]) == 114
    assert daemon.rows("SELECT * FROM counters", "linearizable") == [["visits", 114]]
    for node in nodes:
        node.terminate()
        assert node.process.returncode == 0, node.tail()


def test_default_read_needs_a_quorum_even_on_the_leader(cluster):
    def read():
        print(file=process.stdin, flush=True)
        return process.stdout.readline().split()

    need_plain_library()
    app = embed(cluster.node("app"), [*PROGRAMS, "reads_without_quorum"])
    with subprocess.Popen(app.command(), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout.readline() == "ready\n"
        voter = cluster.start("voter", flags=["-join", f"localhost:{app.raft}"])
        until(lambda: voter.members()["voter"]["voter"], "the second voter")
        until(lambda: read() == ["OK", "OK"], "a confirmed read")
        voter.pause()
        try:
            assert read() == ["IOERR_LOCK", "OK"]
        finally:
            voter.resume()


@pytest.mark.parametrize("name", ["names", "locks", "attach", "lost_writer", "attached_reads", "size_limit", "refused_group",
                                  "few_places", "backup", "fork", "callback", "librqlite", "ended", "reasons", "no_descriptor"])
def test_vfs(cluster, tmp_path, name):
    need_plain_library()
    os.environ["SPARE_ADDRESS"] = f"localhost:{free_ports(1)[0]}"
    flags = {"lost_writer": ["-tx-lock-timeout=200ms"], "few_places": ["-db-max-open=2"]}.get(name, [])
    command = embed(cluster.node("1", flags=flags), [*PROGRAMS, f"check_{name}"]).command()
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=90, check=False)
    assert (done.returncode, done.stdout, done.stderr) == (0, "", ""), done.stderr


def test_the_only_writer_sees_an_election_as_a_delay(cluster):
    need_plain_library()
    nodes = cluster.three()
    node = embed(cluster.node("4", flags=["-raft-non-voter", "-join", f"localhost:{nodes[0].raft}"]), [*PROGRAMS, "alone"]).start()
    until(lambda: "has begun" in node.log(), node.tail, 60)
    leader = wait_leader(nodes)
    leader.pause()
    pathlib.Path(f"{node.folder}.frozen").touch()
    node.process.wait(90)
    leader.resume()
    assert "results OK OK OK end" in node.log()


def test_python_without_extensions_and_ctrl_c(cluster):
    """The node waits for members that never start."""
    need_plain_library()
    script = ("import counter, signal, sqlite3, sys\nsqlite3.Connection = object\nsignal.signal(signal.SIGINT, signal.default_int_handler)\n"
              "counter.register()\ntry: counter.connect()\nexcept sqlite3.Error as error: print(error.__notes__, flush=True)\n"
              "with counter.node(sys.argv[1], sys.argv[2:]): pass")
    node = embed(cluster.expecting(3)[0], [sys.executable, "-B", "-c", script]).start()
    eventually(lambda: node.request("GET", "/status"), "the node listens")
    time.sleep(0.5)
    node.process.send_signal(signal.SIGINT)
    node.process.wait(30)
    assert "no node is open" in node.log()
    assert "KeyboardInterrupt" in node.log()


def test_a_single_node_at_a_new_address_names_its_former_id(cluster):
    node, (port, moved) = cluster.node("1"), free_ports(2)

    def start(*flags):
        node.command = lambda: [program("example_counter"), str(port), node.folder, "-http-addr", f"localhost:{node.http}", *flags]
        return node.start()

    start("-raft-addr", f"localhost:{node.raft}")
    eventually(node.ready, node.tail, 60)
    node.kill()
    start("-raft-addr", f"localhost:{moved}")
    until(lambda: f"Start it with -node-id localhost:{node.raft}" in node.log(), node.tail, 30)
    assert "was removed" not in node.log()
    node.kill()
    start("-raft-addr", f"localhost:{moved}", "-node-id", f"localhost:{node.raft}")
    eventually(node.ready, node.tail, 60)
    node.kill()


@pytest.mark.parametrize("kills", [3, pytest.param(10, marks=pytest.mark.slow)])
def test_each_acknowledged_increment_counts_once(cluster, options, kills):
    def progress(running):
        for node, offset in [(node, os.path.getsize(node.log_path)) for node in running]:
            until(lambda: node.log(offset).count("attempt OK") >= 30, node.tail, 90)

    need_plain_library()
    nodes, choice = cluster.expecting(3), random.Random(options.seed).choice
    for node in nodes:
        embed(node, [*PROGRAMS, "increments"]).start()
    for sql in ("CREATE TABLE IF NOT EXISTS attempts(key, n)",
                "CREATE TRIGGER IF NOT EXISTS raise_it AFTER INSERT ON attempts BEGIN UPDATE counter SET n = n + 1; END",
                "CREATE TABLE IF NOT EXISTS counter AS SELECT 0 AS n"):
        until(lambda: executed_despite_election(wait_leader(nodes, 60), sql), sql, 90)
    for kill in range(options.rounds or kills):
        progress(nodes)
        victim = choice(nodes) if kill % 2 else wait_leader(nodes, 60)
        victim.kill()
        progress(set(nodes) - {victim})
        victim.start()
    progress(nodes)
    reported = [found for node in nodes for found in re.findall(r"^attempt (\w+) (\w+) (\d+) end$", node.log(), re.M)]
    print(collections.Counter(result for result, _, _ in reported))
    for node in nodes:
        assert "Traceback" not in node.log()
        node.kill()
        del node.command  # rqlited reads the same directory
    for node in nodes:
        node.start()
    for node in nodes:
        node.wait_ready()
        (total,), = eventually(lambda: node.rows("SELECT n FROM counter", "linearizable"), "a leader")
        until(lambda: node.rows("SELECT n FROM counter") == [[total]], "the node applies all")
        rows = node.rows("SELECT key, n FROM attempts ORDER BY rowid")
        stored = dict(rows)
        assert [n for _, n in rows] == list(stored.values()) == list(range(1, total + 1))
        assert [(result, key, n) for result, key, n in reported if result != "IOERR_FSYNC" and stored.get(key, 0) != int(n)] == []
        assert node.rows("PRAGMA integrity_check") == [["ok"]]


@pytest.mark.timeout(600)
def test_threads(cluster, options):
    node, ports = cluster.node("threads"), free_ports(3)
    node.command = lambda: [program("node_threads"), cluster.root, *map(str, [options.rounds or 2, *ports])]
    assert node.start().process.wait() == 0, node.tail()
    print(node.log().splitlines()[-1])
