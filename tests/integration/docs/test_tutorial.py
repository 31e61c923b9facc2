"""Follows docs/tutorial in one terminal, as a reader does."""
import pathlib
import re

import pytest

from harness import ROOT, packages
from harness.documents import Terminal

pytestmark = [pytest.mark.needs("curl", "python3"), pytest.mark.xdist_group("port_4001")]


@pytest.fixture
def ntfy(with_ntfy):
    """It must come before own_network, which reaches no package registry."""
    return packages.conda("ntfy", ["ntfy=2.21.0"]) + "/ntfy" if with_ntfy else None


@pytest.mark.parametrize("with_ntfy", [False, pytest.param(True, marks=[pytest.mark.slow, pytest.mark.fuse])], ids=["without_part_3", "whole"])
def test_tutorial(ntfy, own_network, tmp_path, with_ntfy):
    docs = pathlib.Path(ROOT, "docs")
    with Terminal(tmp_path) as terminal:
        if with_ntfy:
            (tmp_path / "bin/ntfy").symlink_to(ntfy)
        for page in ("README.md", "cluster.md", *["failover.md"] * with_ntfy, "application.md", "backup.md"):
            text = (docs / "tutorial" / page).read_text(encoding="utf-8")
            for name, content in re.findall(r"Save \w+ as `([\w.]+)`:\n\n```\w+\n(.*?)^```", text, re.M | re.S):
                (tmp_path / "rqlited-tutorial" / name).write_text(content)
            terminal.follow(f"docs/tutorial/{page}")
