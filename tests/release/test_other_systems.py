"""What the compiler of tools/package can show about other systems. It uses the files that tools/package has left in build/package."""
import json
import pathlib
import shlex
import sys

import pytest

from harness import ROOT

sys.path.insert(0, f"{ROOT}/tools")
from release.common import Failure, Release, run  # noqa: E402

from release import debian, programs  # noqa: E402

pytestmark = [pytest.mark.slow, pytest.mark.packaged]

WORK = pathlib.Path(ROOT, "build", "package")


def libraries(arch):
    root = debian.Root(WORK / arch / "debian", arch)
    return root if root.files.exists() else pytest.skip(f"tools/package has not run for {arch}")


@pytest.mark.parametrize("target", ["aarch64-macos", "x86_64-freebsd"])
def test_sources_compile(tmp_path, target):
    """With the system's own headers, and Debian's for the libraries. Nothing is linked."""
    include = libraries("amd64").files / "usr/include"
    commands = [c for c in json.loads((WORK / "amd64/build/compile_commands.json").read_text())
                if "/source/src/" in c["file"] and "/mount/fuse/" not in c["file"] and "/supervisor/" not in c["file"]]  # these are only for Linux
    assert len(commands) > 300
    failures = []
    for command in commands:
        words = shlex.split(command["command"].replace("-isystem ", "-isystem"))
        flags = [word.replace(f"-isystem{include}", f"-idirafter{include}") for word in words if word.startswith(("-I", "-D", "-W", "-std", "-isystem"))]
        if "<crypt.h>" in pathlib.Path(command["file"]).read_text():  # Debian's uses macros of glibc
            flags += ["-D__THROW=", "-U__nonnull", "-D__nonnull(x)=", "-Wno-macro-redefined", "-Wno-builtin-macro-redefined"]
        try:
            run(programs.zig(WORK), "cc", "-target", target, *flags, "-Werror", f"-idirafter{include}", f"-idirafter{include}/x86_64-linux-gnu",
                "-O0", "-g0", "-c", command["file"], "-o", tmp_path / "out.o", env={"ZIG_GLOBAL_CACHE_DIR": str(WORK / "zig-cache")})
        except Failure as failure:
            failures.append(str(failure).partition(" failed:")[2])
    assert not failures, "".join(failures)


@pytest.mark.needs("qemu-aarch64-static")
def test_arm64_unit_tests():
    root = libraries("arm64")
    if not (root.libraries / "libcmocka.so").exists():
        root.apt("download", "libcmocka-dev", "libcmocka0")
        for package in root.folder.glob("libcmocka*.deb"):
            run("dpkg-deb", "--extract", package, root.files)
    settings = {"BUILD_TESTING": "ON", "RQ_LTO": "OFF", "CMAKE_CROSSCOMPILING_EMULATOR": f"qemu-aarch64-static;-L;{root.files}"}
    folder = programs.build(Release(WORK), root, "tests", settings, ["unit_tests", "long_tests"])
    # One of the tests compiles an extension.
    env = {"CC": f"{WORK}/arm64/toolchain/cc -I{WORK}/source/tools/sqlite-source", "ZIG_GLOBAL_CACHE_DIR": str(WORK / "zig-cache")}
    searches = "test_(crash|safety|corpus|machine_failure|random_mix|bootstrap_loop)"  # too long under emulation
    print(run("ctest", "--test-dir", folder, "-j2", "-L", "unit", "-E", searches, "--output-on-failure", env=env)[-400:])
