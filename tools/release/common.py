"""What all steps share: the description of the release, and running commands."""

import contextlib
import os
import subprocess
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
ARCHITECTURES = {"amd64": "x86_64", "arm64": "aarch64"}  # Debian's name: that of the compiler
PROGRAMS = ["rqlited", "rqlite", "rqbench"]


class Failure(Exception):
    pass


def run(*command, env=None, **options):
    """Returns the output of a command. env: variables to add."""
    words = [str(word) for word in command]
    try:
        done = subprocess.run(words, capture_output=True, text=True, check=False, env={**os.environ, **(env or {})}, **options)
    except FileNotFoundError:
        raise Failure(f"the program {words[0]} is missing") from None
    if done.returncode != 0:
        raise Failure(f"{' '.join(words)} failed:\n{done.stdout[-4000:]}{done.stderr[-4000:]}")
    return done.stdout.strip()


@contextlib.contextmanager
def step(name):
    began = time.monotonic()
    print(f"{name} …", end="", flush=True)
    yield
    print(f" {time.monotonic() - began:.0f} s")


class Release:
    def __init__(self, work):
        self.version = run("git", "show", "HEAD:VERSION", cwd=ROOT)
        self.commit = run("git", "rev-parse", "HEAD", cwd=ROOT)
        self.time = int(run("git", "show", "-s", "--format=%ct", "HEAD", cwd=ROOT))  # of every file that is packed
        self.name = f"rqlited-{self.version}"
        self.work = work
        self.out = work / "out"
        self.source = work / "source"  # the unpacked source archive
