#!/usr/bin/env python3
"""The sessions of tests/golden/shell with a real node: typed at a terminal, and through a pipe.

    shell_sessions.py PATH/TO/rqlited PATH/TO/rqlite [SESSION…]

A file is what a screen would show: `$` lines are commands, the other lines their output. `$ rqlite` without -e is a
session; its lines with a prompt hold what is typed. Ports 4001 and 4002 stand for those of the node, <T> for a time.
Exit status 0: all sessions are as their files."""
import difflib
import os
import pty
import re
import select
import shlex
import subprocess
import sys
import time

from nodes import Field, Failed, want

GOLDEN = os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "golden", "shell")
PROMPT = re.compile(r"^(127\.0\.0\.1:4001\*?> | +\.\.\.> )(.*)", re.S)
LIMIT_S = 30
TIMES = [(re.compile(r"(sequence number) \d+"), r"\1 <N>"), (re.compile(r"(, commit) \S+,"), r"\1 <C>,"),
         (re.compile(r"(rows imported in) .*"), r"\1 <T>"), (re.compile(r"\d+\.\d{6}( sec| seconds)\b"), r"<T>\1"), (re.compile(r"(time(?:_s)?): [0-9].*"), r"\1: <T>")]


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
    want(done.returncode == failed and not done.stderr, f"status {done.returncode}, standard error {done.stderr!r}")
    return done.stdout.replace("  bail: off\n", ""), "".join(PROMPT.match(line).group(1) if PROMPT.match(line) else line for line in lines)


def at_terminal(command, lines, folder, node):
    """Typed line by line at a terminal that cannot edit: its screen is the file."""
    pid, terminal = pty.fork()
    if pid == 0:
        os.chdir(folder)
        os.environ.update(TERM="dumb", NO_COLOR="1")
        os.execv(command[0], command)
    screen, to_type, typed_at, until = "", typed(lines), 0, time.monotonic() + LIMIT_S
    while True:
        new = normal(screen[typed_at:], node).rsplit("\n", 1)
        if to_type and PROMPT.fullmatch(new[-1]) and (typed_at == 0 or len(new) > 1):  # after the echo
            typed_at = len(screen)
            os.write(terminal, (to_type.pop(0) + "\n").encode())
        want(time.monotonic() < until, f"the shell hangs after {screen[-300:]!r}")
        if not select.select([terminal], [], [], 0.1)[0]:
            continue
        try:
            screen += os.read(terminal, 1 << 16).decode()
        except OSError:  # the program has ended
            break
    os.close(terminal)
    status = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
    want(status == 0, f"status {status}")
    return screen.replace("\r\n", "\n"), "".join(lines)


def compare(name, way, seen, expected):
    if seen == expected:
        return
    text = "\n".join(difflib.unified_diff(expected.splitlines(), seen.splitlines(), "expected", "seen", lineterm="", n=2))
    raise Failed(f"{name}, {way}:\n{text}")


def run_command(name, command, lines, field, node, shell, way):
    """One command of a file, in the node's own directory."""
    words, folder = shlex.split(command), field.root
    if words[0] == "cat" and words[1] == ">":
        with open(os.path.join(folder, words[2]), "w", encoding="utf-8") as f:
            f.writelines(lines)
        return
    if words[0] == "rqlite":
        words = [shell, "-p", str(node.http), *words[1:]]
    if words[0] == shell and len(words) == 3:
        play = through_pipe(words, lines, folder) if way == "pipe" else at_terminal(words, lines, folder, node)
        compare(name, way, normal(play[0], node), play[1])
        return
    done = subprocess.run(words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=LIMIT_S, cwd=folder, check=False)
    status = f"exit status {done.returncode}\n" if done.returncode else ""
    compare(name, command, normal(done.stdout, node) + status, "".join(lines))


def main():
    daemon, shell = map(os.path.abspath, sys.argv[1:3])
    names = sys.argv[3:] or sorted(n[:-4] for n in os.listdir(GOLDEN) if n.endswith(".txt"))
    failed = 0
    for name in names:
        commands = commands_read(name)
        ways = ["pipe", "terminal"] if any(c == "rqlite" for c, _ in commands) else ["pipe"]
        if any("4001*> " in line for _, lines in commands for line in lines):
            ways.remove("pipe")  # only a typed transaction shows each result at once
        for way in ways:
            with Field(daemon) as field:
                os.environ.update(HOME=field.root, VISUAL="sh editor")
                node = field.node("1").start()
                node.wait_ready()
                try:
                    for command, lines in commands:
                        run_command(name, command, lines, field, node, shell, way)
                    print(f"ok {name}, {way}")
                except Failed as why:
                    print(f"FAIL {why}")
                    failed += 1
                node.terminate()
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
