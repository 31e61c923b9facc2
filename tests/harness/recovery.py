"""What an operator does to recover a cluster (docs/use/lost-quorum.md)."""
import shlex
import subprocess

from .wait import eventually


def recover(node, *options):
    """Runs `rqlited recover` for this node. Returns the exit status and all output."""
    done = subprocess.run([node.binary, "recover", *options, f"http://localhost:{node.http}"], capture_output=True, text=True,
                          timeout=120, check=False)
    return done.returncode, done.stdout + done.stderr


def plan(node):
    """Waits until the node offers a plan. Returns its text, and the options of the command that it prints."""
    outputs = []
    eventually(lambda: outputs.append(recover(node)[1]) or "To do that, run:" in outputs[-1], lambda: outputs[-1] + node.tail(), 60)
    return outputs[-1], shlex.split(outputs[-1].split("To do that, run:")[1])[2:-1]


def follow_plan(node, loses=False):
    """Runs the printed command. loses: whether that must accept a loss."""
    text, options = plan(node)
    assert ("-accept-loss" in options) == loses, text
    status, output = recover(node, *options)
    assert status == 0, output + node.tail()
    return options
