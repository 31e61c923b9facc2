"""tools/sqlite unpacks only what the pinned hash covers (internals/sql.md, "The pinned SQLite")."""
import hashlib
import importlib.machinery
import types

import pytest

from harness import ROOT

FILES = {"configure": b"true\n", "manifest": b"F configure %s x\n" % hashlib.sha3_256(b"true\n").hexdigest().encode()}


@pytest.fixture
def tool(tmp_path):
    module = types.ModuleType("sqlite")
    module.__file__ = f"{ROOT}/tools/sqlite"
    importlib.machinery.SourceFileLoader("sqlite", module.__file__).exec_module(module)
    module.CHECK_IN, module.FOLDER = hashlib.sha3_256(FILES["manifest"]).hexdigest(), tmp_path / "cached"
    return module


@pytest.mark.parametrize("name", FILES)
def test_changed_file_is_refused(tool, tmp_path, name):
    with pytest.raises(tool.Failure):
        tool.unpack_check_in({**FILES, name: FILES[name] + b"\n"}, tmp_path)


def test_added_file_is_not_unpacked(tool, tmp_path):
    tool.unpack_check_in({**FILES, "added": b""}, tmp_path)
    assert (tmp_path / "configure").exists()
    assert not (tmp_path / "added").exists()


def test_source_with_other_content_is_passed_over(tool):
    right = tool.CHECK_IN.encode()
    tool.SHA256 = {"sqlite3.c": hashlib.sha256(right).hexdigest()}
    packages = iter((right + b" changed", right))
    tool.run, tool.read_archive = lambda *_: "package", lambda _: {"deps/sqlite3/sqlite3.c": next(packages)}
    tool.obtain({"other version": lambda work: (work / "sqlite3.c").write_text("wrong"), "changed": tool.from_npm, "right": tool.from_npm})
    assert (tool.FOLDER / "sqlite3.c").read_bytes() == right
