"""Short runs of the commands that test real clusters: jepsen/run and tools/bench/idle.py."""
import subprocess
import sys

import pytest

from harness import ROOT, program

NOT_POSSIBLE = 77  # exit status


def run(*command):
    done = subprocess.run([sys.executable, *command], cwd=ROOT, stdout=subprocess.PIPE, text=True, check=False)
    if done.returncode == NOT_POSSIBLE:
        pytest.skip(done.stdout)
    assert done.returncode == 0, done.stdout


@pytest.mark.slow
@pytest.mark.root
def test_chaos():
    run("jepsen/run", "--seconds", "15", "--mounts", "0", "--binary", program("rqlited"), "--rqsim", program("rqsim"))


@pytest.mark.slow
@pytest.mark.root
@pytest.mark.fuse
def test_chaos_with_mounts():
    run("jepsen/run", "--seconds", "90", "--binary", program("rqlited"), "--rqsim", program("rqsim"))


@pytest.mark.slow
@pytest.mark.real_disk
def test_idle():
    """Sanitizers double the CPU time."""
    run("tools/bench/idle.py", program("rqlited"), "--minutes", "0.5", "--percent", "1")
