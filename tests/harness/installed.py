"""Checks of librqlite-node below a prefix, as `cmake --install` or a package has left it."""
import os
import pathlib
import re
import subprocess

from .node import ROOT, free_ports

PROJECT = pathlib.Path(ROOT, "tests/integration/programs/installed")


def output(*command, **options):
    return subprocess.run(command, stdout=subprocess.PIPE, text=True, timeout=300, check=True, **options).stdout


def functions(header):
    code = re.sub(r"/\*.*?\*/|^static inline.*?^}", "", pathlib.Path(header).read_text(), flags=re.S | re.M)
    return set(re.findall(r"\b(rqlite_\w+)\(", code))


def libdir(prefix):
    """It depends on the system: lib, lib64, or a folder below lib."""
    return next(prefix.rglob("librqlite-node.so")).parent


def check_symbols(prefix):
    declared, shared = functions(prefix / "include/rqlite_node.h"), libdir(prefix) / "librqlite-node.so"
    assert "rqlite_node_open" in declared
    for library in (["--dynamic", shared], ["--extern-only", libdir(prefix) / "librqlite-node.a"]):
        defined, undefined = (set(output("nm", "--just-symbols", kind, *library).split()) for kind in ("--defined-only", "--undefined-only"))
        assert defined == declared, (library, defined ^ declared)
        assert not [name for name in undefined if name.startswith("sqlite3")], library
    dynamic = output("readelf", "--dynamic", shared)
    assert "[librqlite-node.so.1]" in dynamic, dynamic
    assert "NODELETE" in dynamic, dynamic
    assert not re.search("STATIC_TLS|TEXTREL|libsqlite3", dynamic), dynamic  # dlopen can fail with static thread-local storage


def check_run(command, directory):
    """command: starts a build of app.c."""
    env = {name: value for name, value in os.environ.items() if not name.startswith("SSL_CERT_")}
    printed = output(*command, directory, f"-raft-addr=127.0.0.1:{free_ports(1)[0]}", env=env)
    assert printed == "kept " + pathlib.Path(ROOT, "VERSION").read_text(), printed


def check_programs(prefix, folder, flags):
    """Builds app.c in four ways, and runs it."""
    def pkg_config(*options):
        return output("pkg-config", *options, "--cflags", "--libs", "rqlite-node",
                      env={**os.environ, "PKG_CONFIG_PATH": f"{libdir(prefix)}/pkgconfig"}).split()

    output("cmake", "-G", "Ninja", "-S", PROJECT, "-B", folder, f"-DCMAKE_PREFIX_PATH={prefix};{libdir(prefix)}/cmake",  # Debian does not search lib64
           f"-DCMAKE_C_FLAGS={' '.join(flags)}")
    subprocess.run(["cmake", "--build", folder], check=True)
    cc = ["cc", *flags, PROJECT / "app.c"]
    output(*cc, "-o", folder / "pc-shared", *pkg_config(), "-lsqlite3", f"-Wl,-rpath,{libdir(prefix)}")
    output(*cc, "-o", folder / "pc-static", "-l:librqlite-node.a", "-Wl,--as-needed", "-lsqlite3", *pkg_config("--static"))
    for name in ("cmake-shared", "cmake-static", "pc-shared", "pc-static"):
        assert ("librqlite-node" in output("readelf", "--dynamic", folder / name)) == name.endswith("shared"), name
        check_run([folder / name], folder / f"{name}.data")
