"""Options, markers and fixtures of the tests with real processes. docs/internals/testing.md explains how to run and write them."""
import ctypes
import os
import pathlib
import shutil
import signal
import subprocess
import sys

import pytest

pytest.register_assert_rewrite("harness")
import harness  # noqa: E402
import harness.mount  # noqa: E402

CLONE_NEWNET = 0x40000000
NIGHTLY_TESTS = set(pathlib.Path(harness.ROOT, "tests/nightly.txt").read_text(encoding="utf-8").splitlines())


def pytest_addoption(parser):
    add = parser.getgroup("rqlited").addoption
    add("--build", metavar="DIR", help="directory with the programs to test (default: build/dev)")
    add("--slow", action="store_true", help="also run the tests with the marker slow, and check limits on elapsed time")
    add("--rounds", type=int, help="for a long campaign: the number of kills, databases, seeds or restores; removes the time limit")
    add("--seed", type=int, default=1, help="of the tests that make random choices (default: 1)")
    add("--megabytes", type=int, help="size of the database in the tests of backups, loads and restores")
    add("--database", default="/usr/share/proj/proj.db", metavar="FILE", help="test_round_trip.py: a real database")
    add("--sqlite3", action="append", metavar="PROGRAM", help="test_round_trip.py: versions of the sqlite3 program")
    add("--pictures", metavar="DIR", help="test_console.py: write the screenshots of docs/use/console")
    add("--other-server", type=int, metavar="PORT", help="test_libraries.py: use this empty libSQL server, for comparison")


def keep_paused_processes_paused(config):
    """When a process group loses its last member whose parent is in another group of the session, the kernel sends SIGHUP and SIGCONT
    to its stopped processes. The program of `--single` is such a member, and CI has no other. So this adds one that stays."""
    parent = "import subprocess, sys; subprocess.run('cat', process_group=int(sys.argv[1]))"
    process = subprocess.Popen([sys.executable, "-c", parent, str(os.getpgrp())], stdin=subprocess.PIPE, process_group=0)
    config.add_cleanup(process.stdin.close)


def pytest_configure(config):
    # A shell starts a background job with SIGINT ignored, and the nodes would inherit that. The workers of pytest-xdist
    # start later and inherit the correction. They could not make it, because they do not always run on their main thread.
    if not hasattr(config, "workerinput"):
        signal.signal(signal.SIGINT, signal.default_int_handler)
        keep_paused_processes_paused(config)
    if config.option.build:
        os.environ["RQ_BUILD"] = os.path.abspath(config.option.build)
    if config.option.slow:
        os.environ["RQ_TIME_LIMITS"] = "1"


def pytest_itemcollected(item):
    if item.nodeid in NIGHTLY_TESTS:
        item.add_marker(pytest.mark.nightly)


@pytest.hookimpl(tryfirst=True)  # pytest-xdist reads the groups in its own hook
def pytest_collection_modifyitems(config, items):
    def selected(item):
        return config.option.slow or not item.get_closest_marker("slow")

    config.hook.pytest_deselected(items=[item for item in items if not selected(item)])
    # Tests with a limit of their own take longest. They begin first, so that no worker is left with one at the end.
    items[:] = sorted(filter(selected, items), key=lambda item: not item.get_closest_marker("timeout"))
    for item in items:
        if config.option.rounds or item.get_closest_marker("slow"):
            item.add_marker(pytest.mark.timeout(0), append=False)
        if "shared_cluster" in item.fixturenames:
            item.add_marker(pytest.mark.xdist_group(item.path.stem))


def pytest_runtest_setup(item):
    if item.get_closest_marker("root") and os.geteuid() != 0:
        pytest.skip("it needs root")
    if item.get_closest_marker("fuse") and (reason := harness.mount.unavailable()):
        pytest.skip(f"FUSE is not available: {reason}")
    for name in (name for marker in item.iter_markers("needs") for name in marker.args):
        if not shutil.which(name):
            pytest.skip(f"the program {name} is not installed")


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item):
    """Keeps the files of a failed test, and shows the end of each log."""
    report = (yield).get_result()
    for cluster in filter(None, map(item.funcargs.get, ("cluster", "shared_cluster"))) if report.failed else ():
        cluster.keep = True
        report.sections += [(f"log of node {node.name}", node.log()[-1000:]) for node in cluster.nodes[-5:]]
        report.sections.append(("kept files", cluster.root))


def pytest_terminal_summary(terminalreporter):
    """Appends each skipped test to the file $RQ_SKIPPED, for the summary of tools/test and .ci/run."""
    with open(os.environ.get("RQ_SKIPPED", os.devnull), "a", encoding="utf-8") as f:
        for report in terminalreporter.stats.get("skipped", []):
            print(f"{report.nodeid}: {report.longrepr[2].removeprefix('Skipped: ').splitlines()[0]}", file=f)


@pytest.fixture(autouse=True)
def restore_environment(request):
    """A test may set variables in os.environ for the programs that it starts."""
    before = dict(os.environ)
    if request.node.get_closest_marker("real_disk"):
        os.environ.pop("RQ_TEST_FOLDER", None)
    yield
    os.environ.clear()
    os.environ.update(before)


@pytest.fixture
def options(pytestconfig):
    """The options of the command line: options.rounds, options.seed and so on."""
    return pytestconfig.option


@pytest.fixture
def cluster():
    """A harness.Cluster without nodes. The test fails if a node logs a sanitizer report or a failed assertion."""
    with harness.Cluster(harness.program("rqlited")) as created:
        yield created


@pytest.fixture(scope="module")
def shared_cluster():
    """Like `cluster`, for a fixture that all tests of a file share."""
    with harness.Cluster(harness.program("rqlited")) as created:
        yield created


@pytest.fixture
def own_network():
    """Moves the test and the programs that it starts to a new network namespace. Its value is False if that is not permitted."""
    libc = ctypes.CDLL(None)
    with open("/proc/thread-self/ns/net", "rb") as original:
        entered = bool(shutil.which("ip")) and libc.unshare(CLONE_NEWNET) == 0
        if entered:
            subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
        yield entered
        assert not entered or libc.setns(original.fileno(), CLONE_NEWNET) == 0
