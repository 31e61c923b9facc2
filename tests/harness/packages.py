"""Pinned packages that a test installs by name, once for each build directory.

If the installation fails, the test is skipped. In continuous integration (CI=true) it fails after a second attempt."""
import fcntl
import os
import pathlib
import shutil
import subprocess
import sys
import unittest

from .node import program

LIMIT_S = 600
DEBIAN_PYTHON = "/usr/bin/python3"  # all users may run it, and it has the system's SQLite
HELM = "kubernetes-helm=4.2.0"  # for conda()


def install(name, packages, command, reuse=True):
    """Returns the directory that command(directory) has filled."""
    folder = program(f"packages/{name}")
    stamp, wanted = pathlib.Path(folder, "installed"), f"{packages} {sys.version_info[:2]}"
    os.makedirs(os.path.dirname(folder), exist_ok=True)
    with open(folder + ".lock", "w", encoding="ascii") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # concurrent tests can need the same packages
        if reuse and stamp.exists() and stamp.read_text() == wanted:
            return folder
        for _ in range(2):
            shutil.rmtree(folder, ignore_errors=True)
            try:
                subprocess.run(command(folder), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=LIMIT_S, check=True)
                stamp.write_text(wanted)
                return folder
            except (OSError, subprocess.SubprocessError) as error:
                reason = " ".join(str(getattr(error, "output", None) or error).split())[-300:]
    raise (AssertionError if os.environ.get("CI") == "true" else unittest.SkipTest)(f"{name} could not be installed: {reason}")


def pip(name, packages, dependencies=False, python=sys.executable):
    """Returns the directory for PYTHONPATH."""
    return install(name, [python, *packages], lambda folder: [
        python, "-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--no-compile", "--target", folder,
        *([] if dependencies else ["--no-deps"]), *packages])


def pip_source(name, packages):
    """Returns a directory with the unpacked source distribution of the first package, in which the others are installed."""
    script = ('folder=$1 source=$2; shift 2; "$0" -m pip download --quiet --no-deps --no-binary "${source%%=*}" --dest "$folder" "$source" && '
              'tar -xf "$folder"/*.tar.gz -C "$folder" --strip-components=1 && "$0" -m pip install --quiet --no-deps --target "$folder" "$@"')
    return install(name, packages, lambda folder: ["sh", "-c", script, sys.executable, folder, *packages])


def npm(name, packages):
    """Returns the directory node_modules."""
    return install(name, packages, lambda folder: [
        "npm", "install", "--silent", "--no-audit", "--no-fund", "--ignore-scripts", "--no-package-lock", "--prefix", folder, *packages]) + "/node_modules"


def debian(name, packages):
    """Unpacks packages of the system's distribution, without their dependencies. Returns the directory that stands for /."""
    script = ('mkdir "$0" && cd "$0" && apt-get download "$@" && for file in *.deb; do dpkg-deb -x "$file" . && rm "$file" || exit; done && '
              'find . -lname "/*" | while read -r link; do ln -sfn "$0$(readlink "$link")" "$link"; done')
    return install(name, packages, lambda folder: ["sh", "-c", script, folder, *packages])


def conda(name, packages):
    """Packages of conda-forge. Returns the directory with their programs."""
    if not shutil.which("micromamba"):
        raise unittest.SkipTest(f"{name} needs micromamba, which is not installed")
    return install(name, packages, lambda folder: ["micromamba", "create", "-y", "-p", folder, "-c", "conda-forge", *packages]) + "/bin"
