"""The sessions of tests/golden/shell with a real node: typed at a terminal, and through a pipe.

A file is what a screen would show: `$` lines are commands, the other lines their output. `$ rqlite` without -e is a
session; its lines with a prompt hold what is typed. Ports 4001 and 4002 stand for those of the node, <T> for a time."""
import os
import pty
import re
import select
import shlex
import subprocess
import time

import pytest

from harness import ROOT, program

GOLDEN = os.path.join(ROOT, "tests", "golden", "shell")
PROMPT = re.compile(r"^(127\.0\.0\.1:4001\*?> | +\.\.\.> )(.*)", re.S)
LIMIT_S = 30
TIMES = [(re.compile(r"(sequence number) \d+"), r"\1 <N>"), (re.compile(r"(, commit) \S+,"), r"\1 <C>,"),
         (re.compile(r"([Vv]ersion:?|shell|node) \d+\.\d+\.\d+"), r"\1 <R>"),
         (re.compile(r"(\|ok\|)[\d.]+"), r"\1<R>"), (re.compile(r"(rows imported in) .*"), r"\1 <T>"), (re.compile(r"\d+\.\d{6}( sec| seconds)\b"), r"<T>\1"),
         (re.compile(r"(time(?:_s)?): [0-9].*"), r"\1: <T>")]


def commands_read(name):
    """[(command, its lines)] of a file"""
    commands = []
    with open(os.path.join(GOLDEN, name + ".txt"), encoding="utf-8") as lines:
        for line in lines:
            if line.startswith("$ "):
                commands.append((line[2:].rstrip("\n"), []))
            elif commands:
                commands[-1][1].append(line)
    return commands


def normal(text, node):
    """Output with the ports and times of the golden files."""
    text = text.replace(" " * (len(str(node.http)) + 7) + "...> ", " " * 11 + "...> ")  # as wide as the other prompt
    text = text.replace(str(node.http), "4001").replace(str(node.raft), "4002")
    for pattern, replacement in TIMES:
        text = pattern.sub(replacement, text)
    return text


def typed(lines):
    """Returns the input lines of the session."""
    return [match.group(2).rstrip("\n") for match in map(PROMPT.match, lines) if match]


def through_pipe(command, lines, folder):
    """The output, and what it should be: nothing echoes what was typed. In a pipe each statement needs its semicolon,
    and an error would stop the shell."""
    text = ""
    for match in filter(None, map(PROMPT.match, lines)):
        text += ("\0" if "...>" not in match.group(1) else "") + match.group(2)
    text = "".join(each if re.match(r"\.|(quit|exit|)$|.*;$", each, re.S | re.I) else each[:-1] + ";\n" for each in text.split("\0"))
    flags = ["--bail=false"] if any(line.startswith(("ERR! ", "Error: ")) for line in lines) else []
    done = subprocess.run(command + flags, input=text, capture_output=True, text=True, timeout=LIMIT_S, cwd=folder, check=False)
    failed = "ERR! " in done.stdout or "Error: " in done.stdout
    assert done.returncode == failed, f"status {done.returncode}, standard error {done.stderr!r}"
    assert not done.stderr, f"status {done.returncode}, standard error {done.stderr!r}"
    return done.stdout.replace("  bail: off\n", ""), "".join(PROMPT.match(line).group(1) if PROMPT.match(line) else line for line in lines)


def at_terminal(command, lines, folder, node):
    """Typed line by line at a terminal that cannot edit: its screen is the file. As in a pipe, the shell asks no questions."""
    with open(os.path.join(folder, ".rqliterc"), "w", encoding="ascii") as f:
        f.write(".confirm off\n")
    pid, terminal = pty.fork()
    if pid == 0:
        os.chdir(folder)
        os.environ.update(TERM="dumb", NO_COLOR="1")
        os.execv(command[0], command)
    screen, to_type, typed_at, end = "", typed(lines), 0, time.monotonic() + LIMIT_S
    while True:
        new = normal(screen[typed_at:], node).rsplit("\n", 1)
        if to_type and PROMPT.fullmatch(new[-1]) and (typed_at == 0 or len(new) > 1):  # after the echo
            typed_at = len(screen)
            os.write(terminal, (to_type.pop(0) + "\n").encode())
        assert time.monotonic() < end, f"the shell hangs after {screen[-300:]!r}"
        if not select.select([terminal], [], [], 0.1)[0]:
            continue
        try:
            screen += os.read(terminal, 1 << 16).decode()
        except OSError:  # the program has ended
            break
    os.close(terminal)
    status = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
    assert status == 0, f"status {status}"
    return screen.replace("\r\n", "\n").replace("  confirm: off\n", ""), "".join(lines)


def run_command(command, lines, cluster, node, shell, way):
    """One command of a file, in the node's own directory."""
    arguments, folder = shlex.split(command), cluster.root
    if arguments[0] == "cat" and arguments[1] == ">":
        with open(os.path.join(folder, arguments[2]), "w", encoding="utf-8") as f:
            f.writelines(lines)
        return
    if arguments[0] == "rqlite":
        arguments = [shell, "-p", str(node.http), *arguments[1:]]
    if arguments[0] == shell and len(arguments) == 3:
        play = through_pipe(arguments, lines, folder) if way == "pipe" else at_terminal(arguments, lines, folder, node)
        assert normal(play[0], node) == play[1]
        return
    done = subprocess.run(arguments, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=LIMIT_S, cwd=folder, check=False)
    status = f"exit status {done.returncode}\n" if done.returncode else ""
    assert normal(done.stdout, node) + status == "".join(lines), command


def sessions():
    for name in sorted(n[:-4] for n in os.listdir(GOLDEN) if n.endswith(".txt")):
        commands = commands_read(name)
        if not any("4001*> " in line for _, lines in commands for line in lines):  # only a typed transaction shows each result at once
            yield name, "pipe"
        if any(command == "rqlite" for command, _ in commands):
            yield name, "terminal"


@pytest.mark.parametrize("name, way", list(sessions()))
def test_session(cluster, name, way):
    os.environ.update(HOME=cluster.root, VISUAL="sh editor")
    node = cluster.start()
    for command, lines in commands_read(name):
        run_command(command, lines, cluster, node, program("rqlite"), way)
    node.terminate()
