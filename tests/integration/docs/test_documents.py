"""Runs the commands of quick_start/*.txt, the README and the guides in docs/use unchanged in a shell. As root the tests use a separate
network namespace. Otherwise the ports 4001 to 4006 must be free."""
import json
import os
import re

import pytest

from harness import ROOT
from harness.documents import Shell

pytestmark = [pytest.mark.needs("curl"), pytest.mark.xdist_group("port_4001")]


QUICK_START = os.path.join(os.path.dirname(__file__), "quick_start")


def blocks_of(path):
    """{title: text}: a line "nodes:" begins the commands that start nodes, one after the other in one shell; "terminals:" those
    that are typed into a terminal each, perhaps after its prompt; "requests:" the rest."""
    with open(path, encoding="utf-8") as f:
        parts = re.split(r"^(nodes|terminals|requests):\n", f.read(), flags=re.M)
    return dict(zip(parts[1::2], parts[2::2]))


def readme_block():
    with open(os.path.join(ROOT, "README.md"), encoding="utf-8") as f:
        found = [b for b in re.findall(r"^```\w*\n(.*?)^```", f.read(), re.M | re.S) if "-join http://localhost:4001" in b]
    assert len(found) == 1, f"{len(found)} blocks of the README start nodes that join"
    return {"nodes": found[0]}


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


@pytest.mark.parametrize("name", [*sorted(os.listdir(QUICK_START)), pytest.param("README.md", marks=pytest.mark.quick)])
def test_quick_start(shell, name):
    blocks = readme_block() if name == "README.md" else blocks_of(os.path.join(QUICK_START, name))
    shell.start(shell_of(blocks))
    shell.wait_for("curl -s -m 5 localhost:4001/nodes", three_voters)
    assert (shell.home / "node1").is_dir()
    assert (shell.home / "node3").is_dir()
    if "requests" in blocks:
        printed = shell.run(blocks["requests"])
        assert '"columns":["id","name"]' in printed
        assert '"error"' not in printed
        assert "INSERT" not in blocks["requests"] or blocks["requests"].count("SELECT * FROM foo") == printed.count('"values":[[1,"bar"]]')


@pytest.mark.needs("sqlite3")
def test_readme_survives_the_loss_of_a_node(shell):
    with open(os.path.join(ROOT, "README.md"), encoding="utf-8") as f:
        lines = re.search(r"^\$ rqlite -e .*?(?=^```)", f.read(), re.M | re.S)[0].splitlines(keepends=True)
    shell.start(readme_block()["nodes"] + "jobs -p %1 >first.pid\n")
    shell.wait_for("test -s first.pid && curl -s -m 5 localhost:4001/nodes", three_voters)
    for port in (4003, 4005):
        shell.wait_for(f"curl -sf -o /dev/null localhost:{port}/readyz && echo ready", lambda seen: "ready" in seen)
    printed = shell.run("".join(line[2:] for line in lines if line.startswith("$ ")).replace("%1", "$(cat first.pid)"))
    shown = "".join(line for line in lines if not line.startswith("$ "))
    assert re.sub(r"\(.* sec\)", "", printed) == re.sub(r"\(.* sec\)", "", shown)
