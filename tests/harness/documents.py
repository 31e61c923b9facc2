"""A shell for the commands that documents show."""
import contextlib
import os
import pathlib
import re
import signal
import socket
import subprocess
import textwrap

from .node import REPORTS, ROOT, program
from .wait import until


def examples_of(heading):
    """The blocks of commands in the one section of the guides that has this heading."""
    guides = "\n## \n".join(path.read_text(encoding="utf-8") for path in pathlib.Path(ROOT, "docs", "use").glob("*.md"))
    _, rest = guides.split(f"\n## {heading}\n")
    return examples_in(rest.split("\n## ")[0])


def examples_in(section):
    """The blocks of commands: those without a language."""
    return [textwrap.dedent(text) for language, text in re.findall(r"^ *```(\w*)\n(.*?)^ *```$", section, re.M | re.S) if not language]


def ports_are_free():
    with contextlib.suppress(OSError):
        for port in range(4001, 4007):
            socket.create_server(("127.0.0.1", port)).close()
        return True
    return False


class Shell:
    """Runs commands in a home directory, with rqlited and rqlite in PATH. Its nodes are stopped at the end of the `with` block."""

    def __init__(self, home):
        assert ports_are_free(), "one of the ports 4001 to 4006, which these commands name, is taken"
        self.home, self.group = home, None
        (home / "bin").mkdir()
        for name in ("rqlited", "rqlite"):
            (home / "bin" / name).symlink_to(program(name))
        self.options = {"cwd": home, "env": dict(os.environ, HOME=str(home), PATH=f"{home}/bin:{os.environ['PATH']}")}

    def start(self, commands):
        """Commands that leave nodes in the background."""
        script = commands + "\ntrap '' TERM; wait"  # the shell ends after the nodes, when their ports are free
        with open(self.home / "log", "ab") as log:
            self.group = subprocess.Popen(["bash", "-c", script], stdout=log, stderr=log, start_new_session=True, **self.options)

    def run(self, commands, check=True, limit_s=60):
        done = subprocess.run(["bash", "-e", "-o", "pipefail", "-c", commands], capture_output=True, text=True, timeout=limit_s, **self.options)
        assert done.returncode == 0 or not check, f"{commands}\nended with {done.returncode}: {done.stdout}{done.stderr}"
        return done.stdout

    def wait_for(self, commands, accept):
        until(lambda: accept(self.run(commands, check=False)), lambda: f"{commands}\nprints {self.run(commands, check=False)}", 40)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.stop()

    def stop(self):
        if self.group:
            os.killpg(self.group.pid, signal.SIGTERM)
            try:
                self.group.wait(30)
                until(ports_are_free, "the nodes exit")
            finally:
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(self.group.pid, signal.SIGKILL)
            self.group = None
            log = (self.home / "log").read_text(errors="replace")
            print(log[-3000:])
            assert not any(report in log for report in REPORTS)
