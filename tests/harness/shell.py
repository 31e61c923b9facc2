"""Runs the shell."""
import subprocess

from harness import REPORTS
from harness.node import program

LIMIT_S = 300
PATIENT = ["-t", f"{LIMIT_S}s"]  # with sanitizers, a busy machine needs more than the default for a large script


def shell_start(nodes, *commands, flags=(), **options):
    others = ["-a", ",".join(f"127.0.0.1:{node.http}" for node in nodes[1:])] if nodes[1:] else []
    return subprocess.Popen([program("rqlite"), "-p", str(nodes[0].http), *others, "--no-history", *flags, *(word for c in commands for word in ("-e", c))],
                            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace", **options)


def shell_end(process):
    """(exit status, all output)"""
    output = process.communicate(timeout=LIMIT_S)[0]
    assert not any(report in output for report in REPORTS), output
    return process.returncode, output


def shell(node, *commands, **options):
    return shell_end(shell_start([node], *commands, **options))
