"""A standard error that nobody reads (reference/daemon.md, "The log")."""
import contextlib
import os
import signal

import pytest

from harness.wait import until


def start_with_full_pipe(cluster):
    """Returns the node and the pipe."""
    path = os.path.join(cluster.root, "pipe")
    os.mkfifo(path)
    pipe = os.open(path, os.O_RDWR | os.O_NONBLOCK)
    cluster.callback(os.close, pipe)
    with contextlib.suppress(BlockingIOError):
        while True:
            os.write(pipe, b"\n" * 4096)
    node = cluster.node("1", wrapper=["sh", "-c", 'ulimit -c 0; exec "$@" >"$0" 2>&1', path])
    until(node.start().ready, "the node is ready")
    return node, pipe


def test_lines_are_dropped_and_counted(cluster):
    node, pipe = start_with_full_pipe(cluster)
    node.execute("CREATE TABLE t(v)")
    received = bytearray()

    def drops_lines():
        with contextlib.closing(node.client()) as client:
            for _ in range(500):
                node.process.send_signal(signal.SIGUSR1)  # each one is logged
                client.request("GET", "/version")
            return "\nrqlited_log_lines_dropped_total 0\n" not in client.request("GET", "/metrics").text

    def has_received(text):
        with contextlib.suppress(BlockingIOError):
            received.extend(os.read(pipe, 1 << 20))
        return text in received

    until(drops_lines, "dropped lines", 60)
    until(lambda: ("log_lines_dropped", "1") in node.conditions(), "the condition")
    node.execute("INSERT INTO t VALUES(1)")
    until(lambda: has_received(b"CREATE TABLE t"), "the queued lines")
    node.process.terminate()
    until(lambda: has_received(b"rqlite server stopped"), "the last line")


@pytest.mark.parametrize("number, status", [(signal.SIGTERM, 0), pytest.param(signal.SIGABRT, -signal.SIGABRT, marks=pytest.mark.slow)])
def test_the_process_ends(cluster, number, status):
    node, _ = start_with_full_pipe(cluster)
    node.process.send_signal(number)
    node.wait_exit()
    assert node.process.returncode == status
