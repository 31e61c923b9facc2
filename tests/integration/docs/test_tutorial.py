"""Follows docs/tutorial in one shell, as a reader does, and compares the output of each command with the document."""
import pathlib
import re

import pytest

from harness import ROOT, until
from harness.documents import Shell

pytestmark = [pytest.mark.needs("curl", "python3"), pytest.mark.xdist_group("port_4001")]

FILE_OR_SESSION = re.compile(r"Save \w+ as `([\w.]+)`:\n\n```\w+\n(.*?)^```|^```console\n(.*?)^```", re.M | re.S)
COMMAND_AND_OUTPUT = re.compile(r"^\$ ((?:.*\\\n)*.*\n)((?:(?!\$ ).*\n)*)", re.M)
VARYING = re.compile(r"\d\.\d+ sec|\d{4}-\d\d-\d\dT[\d:.]+Z|\b[0-9a-f]{16}\b|index \d+|Objects: \d+")


def steps():
    """(command, the output that the document shows), for the pages in the order of the navigation."""
    docs = pathlib.Path(ROOT, "docs")
    for page in re.findall(r"tutorial/\S+\.md", (docs / "navigation.yml").read_text(encoding="utf-8")):
        for name, content, session in FILE_OR_SESSION.findall((docs / page).read_text(encoding="utf-8")):
            if name:
                yield f"cat >{name} <<'END'\n{content}END\n", ""
            yield from COMMAND_AND_OUTPUT.findall(session)


def test_tutorial(own_network, tmp_path):
    commands, outputs = zip(*steps())
    with Shell(tmp_path) as shell:
        shell.start("".join(f"{{ {command}}} >~/{number}.out 2>&1; touch ~/{number}.done\n" for number, command in enumerate(commands)))
        for number, (command, shown) in enumerate(zip(commands, outputs)):
            until((tmp_path / f"{number}.done").exists, command, 120)
            printed = (tmp_path / f"{number}.out").read_text()
            assert VARYING.sub("…", printed).strip() == VARYING.sub("…", shown).strip(), command
