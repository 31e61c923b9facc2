"""What CMake and tools/prepare do on a machine that lacks something (use/install.md, "Build from source")."""
import os
import pathlib
import pty
import shutil
import sqlite3
import subprocess

import pytest

from common import output_of
from harness import ROOT, packages


@pytest.fixture
def libraries(tmp_path, monkeypatch):
    """Returns the only folder that pkg-config searches, with copies of the system's files. The cache of SQLite is empty."""
    folder = tmp_path / "pkgconfig"
    folder.mkdir()
    for path in output_of("pkg-config", "--variable=pc_path", "pkg-config").strip().split(":"):
        for file in filter(os.path.exists, pathlib.Path(path).glob("*.pc")):
            shutil.copy(file, folder)
    (folder / "sqlite3.pc").write_text("Name: SQLite\nDescription: with a known bug\nVersion: 3.53.4\nLibs: -lsqlite3\n")
    monkeypatch.setenv("PKG_CONFIG_LIBDIR", str(folder))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    return folder


def run(*command, **options):
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=300, check=False, **options)
    return done.returncode, done.stdout


def configure(folder, *options):
    return run("cmake", "-G", "Ninja", "-S", ROOT, "-B", folder / "build", *options)


def test_one_message_lists_all_that_is_missing(tmp_path, libraries):
    for name in "libuv", "libcjson", "fuse3":
        (libraries / f"{name}.pc").unlink()
    status, output = configure(tmp_path, "-DRQ_ALL_FEATURES=ON", "-DRQ_SQLITE=system")
    assert (status, output.count("CMake Error")) == (1, 1), output
    assert [line.split()[1] for line in output.splitlines() if line.strip().startswith("- ")] == ["libuv", "libcjson", "fuse3>=3.7", "SQLite"]


def test_optional_libraries_may_be_missing(tmp_path, libraries):
    for name in "fuse3", "expat", "libarchive", "libpq", "cmocka":
        (libraries / f"{name}.pc").unlink()
    status, output = configure(tmp_path, "-DRQ_SQLITE_ALLOW_KNOWN_BUGS=ON")
    assert status == 0, output
    assert "Features: -mount -object-stores -extension-archives -postgres" in output
    assert not (tmp_path / "rqlited").exists(), "it has tried to download SQLite"


def test_amalgamation_with_a_known_bug_is_refused(tmp_path):
    for name in "sqlite3.c", "sqlite3.h":
        (tmp_path / name).write_text('#define SQLITE_VERSION        "3.53.4"\n')
    status, output = configure(tmp_path, f"-DRQ_SQLITE_AMALGAMATION={tmp_path}")
    assert status == 1
    assert "SQLite 3.53.4 (compiled in) has a known bug" in output


def test_without_apt_prepare_names_what_is_missing(tmp_path, libraries):
    for name in "dirname grep sed cc make pkg-config python3 curl".split():
        (tmp_path / name).symlink_to(shutil.which(name))
    for name in "libuv", "liburing", "fuse3":
        (libraries / f"{name}.pc").unlink()
    status, output = run(f"{ROOT}/tools/prepare", env={**os.environ, "PATH": str(tmp_path), "CC": "cc"})
    assert status == 1
    assert [line.split()[2].rstrip(",") for line in output.splitlines()[1:]] == ["cmake", "ninja", "libuv", "liburing>=2.2"], output


def test_the_tests_have_the_sqlite_of_the_system():
    """With the SQLite of a newer Python, the tests of programs with an older SQLite would skip cases without failing."""
    assert sqlite3.sqlite_version == output_of(packages.DEBIAN_PYTHON, "-c", "import sqlite3; print(sqlite3.sqlite_version)").strip()


# In a mount namespace, the user nobody gets a password and may use sudo. apt-get only records its user and its arguments.
WITH_SUDO = r"""
mount -t tmpfs -o mode=755 tmpfs /run && mkdir /run/tools && cp tools/prepare tools/environment.sh /run/tools && cd /run
echo absent-package >tools/packages.txt
ln -s /bin/true tools/sqlite && ln -s /bin/true tools/toolchain && ln -s /bin/true tools/cc
printf '#!/bin/sh\necho "$(id -un) $*" >>/run/calls\n' >tools/apt-get && chmod -R 755 tools
echo "nobody:$(openssl passwd -6 secret):20000::::::" >shadow && mount --bind shadow /etc/shadow
printf 'Defaults !fqdn, secure_path="/run/tools:/usr/bin"\nnobody ALL=(ALL) ALL\n' >sudoers && mount --bind sudoers /etc/sudoers
setpriv --reuid=nobody --regid=nogroup --clear-groups --reset-env env PATH=/run/tools:/usr/bin tools/prepare
cat calls
"""


@pytest.mark.slow
@pytest.mark.root
@pytest.mark.needs("sudo")
def test_sudo_asks_for_the_password():
    keyboard, terminal = pty.openpty()
    command = ["timeout", "120", "setsid", "--ctty", "unshare", "--mount", "sh", "-ec", WITH_SUDO]
    with subprocess.Popen(command, cwd=ROOT, stdin=terminal, stdout=subprocess.PIPE, text=True) as process, open(keyboard, "r+b", 0) as screen:
        os.close(terminal)
        shown = b""
        while b"password for nobody" not in shown:
            shown += screen.read(1000)
        screen.write(b"secret\n")
        assert "root install -qy --no-install-recommends absent-package" in process.stdout.read()
