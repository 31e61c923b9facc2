#!/usr/bin/env python3
"""Runs the examples of docs/use/operations.md unchanged in a shell. As root it uses a separate network namespace. Otherwise the
ports 4001 to 4006 must be free.

    examples.py PATH/TO/rqlited

Exit status 0: all passed; 77: curl, sqlite3 or openssl is missing."""
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time

from nodes import HERE, REPORTS, Failed, want
from quick_start import enter_own_network, ports_free

DOCUMENT = os.path.join(HERE, "..", "..", "docs", "use", "operations.md")


def blocks_of(heading):
    with open(DOCUMENT, encoding="utf-8") as f:
        section = f.read().split(f"\n## {heading}\n")[1].split("\n## ")[0]
    return re.findall(r"^```\n(.*?)^```$", section, re.M | re.S)


class Shell:
    """A home with rqlited and rqlite in its PATH. Every example runs there; the nodes end with it."""

    def __init__(self, binary):
        ports_free()
        self.home = tempfile.mkdtemp(prefix="rqlited-test.")
        self.group = None
        os.mkdir(os.path.join(self.home, "bin"))
        for name in ("rqlited", "rqlite"):
            program = os.path.join(os.path.dirname(os.path.abspath(binary)), name)
            os.symlink(program, os.path.join(self.home, "bin", name))

    def start(self, text):
        """Commands that leave nodes in the background."""
        script = text + "\ntrap '' TERM; wait"  # the shell ends after the nodes, when their ports are free
        with open(os.path.join(self.home, "log"), "ab") as log:
            self.group = subprocess.Popen(["bash", "-c", script], cwd=self.home, env=self.environment(), stdout=log,
                                          stderr=log, start_new_session=True)

    def environment(self):
        return dict(os.environ, HOME=self.home, PATH=os.path.join(self.home, "bin") + ":" + os.environ["PATH"])

    def run(self, text):
        done = subprocess.run(["bash", "-e", "-o", "pipefail", "-c", text], cwd=self.home, env=self.environment(), capture_output=True,
                              text=True, timeout=60, check=False)
        want(done.returncode == 0, f"{text}\nended with {done.returncode}: {done.stdout}{done.stderr}")
        return done.stdout

    def wait_for(self, text, expected, limit_s=40):
        end = time.monotonic() + limit_s
        while True:
            with_failure = subprocess.run(["bash", "-c", text], cwd=self.home, env=self.environment(), capture_output=True, text=True,
                                          timeout=60, check=False)
            if expected(with_failure.stdout):
                return
            want(time.monotonic() < end, f"{text}\nstill answers after {limit_s} s: {with_failure.stdout}{with_failure.stderr}")
            time.sleep(0.1)

    def __enter__(self):
        return self

    def __exit__(self, kind, failure, trace):
        if self.group:
            os.killpg(self.group.pid, signal.SIGTERM)
            self.group.wait(30)
            with open(os.path.join(self.home, "log"), encoding="utf-8", errors="replace") as f:
                log = f.read()
            if kind:
                print(log[-3000:])
            want(not any(r in log for r in REPORTS), log[-3000:])
        shutil.rmtree(self.home, ignore_errors=True)


def backup_and_load(binary):
    count = "curl -sG localhost:4001/db/query --data-urlencode 'q=SELECT count(*) FROM foo'"
    binary_copy, load, text_copy, other = blocks_of("Backup and load")
    with Shell(binary) as shell:
        shell.start("rqlited -node-id 1 -http-addr localhost:4001 -raft-addr localhost:4002 data &")
        shell.wait_for("curl -s localhost:4001/readyz", lambda seen: "[+]leader ok" in seen)
        shell.run("""curl -sf localhost:4001/db/execute -d '["CREATE TABLE foo(x)","INSERT INTO foo VALUES(1),(2)"]'""")
        want("ok" in shell.run(binary_copy), "the integrity check")
        shell.run("""curl -sf localhost:4001/db/execute -d '["DELETE FROM foo"]'""")
        shell.run(load)
        want('"values":[[2]]' in shell.run(count), "the rows are back")
        shell.run(text_copy)
        want('"values":[[2]]' in shell.run(count), "the rows are back from SQL text")
        shell.run("sqlite3 app.db 'PRAGMA journal_mode=WAL; CREATE TABLE foo(x); INSERT INTO foo VALUES(7),(8),(9)'")
        shell.run(other)
        want('"values":[[3]]' in shell.run(count), "the rows of the other program")


def certificates_and_passwords(binary):
    authority, users, start, ask = blocks_of("A cluster with certificates and passwords")
    with Shell(binary) as shell:
        shell.run(authority)
        shell.run(users)
        shell.start(start)
        shell.wait_for(ask.splitlines()[0], lambda seen: seen.count('"reachable": true') == 3 and seen.count('"voter": true') == 3)
        want("| 1 |" in shell.run(ask), "the shell's answer")


def main():
    missing = [name for name in ("curl", "sqlite3", "openssl") if not shutil.which(name)]
    if missing:
        print(f"skipped: {' '.join(missing)} missing")
        return 77
    enter_own_network()
    try:
        for example in (backup_and_load, certificates_and_passwords):
            example(sys.argv[1])
            print(f"ok {example.__name__}", flush=True)
    except Failed as why:
        print(f"FAIL {why}")
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
