"""librqlite-node after `cmake --install`. tests/release makes the same checks with the packages."""
import pathlib
import re
import shutil

import pytest

from common import output_of
from harness import ROOT, installed, program


@pytest.fixture
def prefix(cluster):
    """The tree is moved, so no file may name the place of its installation."""
    output_of("cmake", "--install", program(""), "--component", "libraries", "--prefix", f"{cluster.root}/first")
    return pathlib.Path(cluster.root, "first").rename(f"{cluster.root}/moved")


def test_only_the_functions_of_the_header_are_exported(prefix):
    installed.check_symbols(prefix)


def test_programs_build_with_pkg_config_and_cmake(prefix):
    sanitizers = re.findall(r"^RQ_SANITIZE:\w+=(.+)", pathlib.Path(program("CMakeCache.txt")).read_text(), re.M)
    installed.check_programs(prefix, prefix.with_name("app"), [f"-fsanitize={names}" for names in sanitizers])


def test_rqlite_run_finds_its_library(cluster, prefix):
    (prefix / "bin").mkdir()
    shutil.copy(program("rqlite"), prefix / "bin")
    preloaded = output_of(prefix / "bin/rqlite", "run", "--db", f"{prefix}/app.db=http://localhost:{cluster.start().http}", "printenv", "LD_PRELOAD")
    assert (installed.libdir(prefix) / "librqlite-preload.so").samefile(preloaded.strip())


def test_manual_page_has_all_functions():
    described = set(re.findall(r"^\.BI (rqlite_\w+)", pathlib.Path(ROOT, "docs/man/rqlite_node.3").read_text(), re.M))
    assert described == installed.functions(f"{ROOT}/include/rqlite_node.h") | {"rqlite_node_register"}
