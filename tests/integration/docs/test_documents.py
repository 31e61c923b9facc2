"""Runs the commands of quick_start/*.txt and the README unchanged in a shell. As root the tests use a separate
network namespace. Otherwise the ports 4001 to 4006 must be free."""
import json
import os
import re
import shutil

import pytest

from common import output_of
from harness import ROOT, program
from harness.documents import Shell, as_on_a_terminal

pytestmark = [pytest.mark.needs("curl"), pytest.mark.xdist_group("port_4001")]


QUICK_START = os.path.join(os.path.dirname(__file__), "quick_start")


def blocks_of(path):
    """{title: text}: a line "nodes:" begins the commands that start nodes, one after the other in one shell; "terminals:" those
    that are typed into a terminal each, perhaps after its prompt; "requests:" the rest."""
    with open(path, encoding="utf-8") as f:
        parts = re.split(r"^(nodes|terminals|requests):\n", f.read(), flags=re.M)
    return dict(zip(parts[1::2], parts[2::2]))


def shell_of(blocks):
    if "nodes" in blocks:
        return blocks["nodes"]
    return "".join(re.sub(r"^\s*(\$ )?", "", line) + " &\n" for line in blocks["terminals"].splitlines() if line.strip())


@pytest.fixture
def shell(own_network, tmp_path):
    with Shell(tmp_path) as created:
        yield created


def three_voters(text):
    members = json.loads(text) if text.startswith("{") else {}
    return len(members) == 3 and all(m["voter"] and m["reachable"] for m in members.values())


@pytest.mark.parametrize("name", sorted(os.listdir(QUICK_START)))
def test_quick_start(shell, name):
    blocks = blocks_of(os.path.join(QUICK_START, name))
    shell.start(shell_of(blocks))
    shell.wait_for("curl -s -m 5 localhost:4001/nodes", three_voters)
    assert (shell.home / "node1").is_dir()
    assert (shell.home / "node3").is_dir()
    if "requests" in blocks:
        printed = shell.run(blocks["requests"])
        assert '"columns":["id","name"]' in printed
        assert '"error"' not in printed
        assert "INSERT" not in blocks["requests"] or blocks["requests"].count("SELECT * FROM foo") == printed.count('"values":[[1,"bar"]]')


@pytest.mark.quick
@pytest.mark.parametrize("signal", ["TERM", "KILL"])
def test_readme_survives_the_loss_of_a_node(shell, signal):
    """The first node is started as by tools/run, but without a build. That script turns Ctrl-C into SIGTERM."""
    def check(session):
        for command, shown in re.findall(r"^\$ (.*)\n([^$]*)", session, re.M):
            assert as_on_a_terminal(shell.run(command)).strip() == shown.strip(), command

    def wait_until_ready():
        for port in (4003, 4005):
            shell.wait_for(f"curl -sf -o /dev/null localhost:{port}/readyz && echo ready", lambda seen: "ready" in seen)

    with open(os.path.join(ROOT, "README.md"), encoding="utf-8") as f:
        first, others, before, after, with_sqlite = re.findall(r"^```\w+\n(.*?)^```", f.read(), re.M | re.S)
    shell.start(first.partition("#")[0].replace("tools/run", "rqlited -node-id node1") + " & echo $! >first.pid\n" + others)
    wait_until_ready()
    check(before)
    shell.run(f"kill -{signal} $(cat first.pid); tail --pid=$(cat first.pid) -s 0.1 -f /dev/null")
    wait_until_ready()
    check(after)
    if shutil.which("sqlite3"):  # the quick tests do not install it
        check(with_sqlite)


@pytest.mark.quick
def test_chart_of_the_readme_shows_the_measured_speed():
    output_of(os.path.join(ROOT, "tools/site/speed_chart.py"), "--check")


def test_generated_tables_are_current():
    output_of(os.path.join(ROOT, "tools/site/tables.py"), "--check", os.path.dirname(program("rqlited")))
