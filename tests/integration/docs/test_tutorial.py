"""Follows docs/tutorial in one terminal, as a reader does."""
import pathlib
import re

import pytest

from harness import ROOT
from harness.documents import Terminal

pytestmark = [pytest.mark.needs("curl", "python3"), pytest.mark.xdist_group("port_4001")]


def test_tutorial(own_network, tmp_path):
    docs = pathlib.Path(ROOT, "docs")
    with Terminal(tmp_path) as terminal:
        for page in ("README.md", "cluster.md", "application.md", "backup.md"):
            text = (docs / "tutorial" / page).read_text(encoding="utf-8")
            for name, content in re.findall(r"Save \w+ as `([\w.]+)`:\n\n```\w+\n(.*?)^```", text, re.M | re.S):
                (tmp_path / "rqlite-tutorial" / name).write_text(content)
            terminal.follow(f"docs/tutorial/{page}")
