"""Each check of tools/lint refuses a bad new file, and ignores an exempt one. The tests run it in a tree of their own."""
import json
import os
import pathlib
import re
import shutil
import subprocess

import pytest

from harness import ROOT

pytestmark = pytest.mark.needs("clang-format-22", "clang-tidy-22", "git", "npm", "shellcheck")

COPIED = [".clang-format", ".clang-tidy", ".gitignore", ".python-version", ".ruff.toml", "tools/conditionals.py", "tools/environment.sh",
          "tools/lint"]
EXEMPT = "tools/linters/exempt.txt"
CONSOLE = "src/api/console/web"

REDUNDANT_C = "static inline int is_same(int a)\n{\n    return a == a;\n}\n"
UNTYPED_PYTHON = "def double(number):\n    return 2 * number\n\n\nSIZE = len(1)\n"
UNTYPED_JAVASCRIPT = "export function double(number) {\n  return 2 * number * nowhere;\n}\n"
UNSAFE_SHELL = "#!/bin/sh\ncd somewhere\n"


class Tree:
    """The linters and their configuration. The other exempt files exist, but are empty."""

    def __init__(self, root):
        self.root = root
        shutil.copytree(f"{ROOT}/tools/linters", root / "tools/linters", ignore=shutil.ignore_patterns("node_modules"))
        for name in re.findall(r"^\w\S* (\S+)$", (root / EXEMPT).read_text(), re.M):
            self.write({name: ""})
        for name in COPIED:
            shutil.copy(f"{ROOT}/{name}", root / name)
        command = {"directory": str(root), "file": "tests/unit/test_any.c", "command": "cc -std=c23 -c tests/unit/test_any.c"}
        self.write({"build/dev/compile_commands.json": json.dumps([command])})
        subprocess.run(["git", "init", "--quiet", root], check=True)

    def write(self, files):
        for name, text in files.items():
            (self.root / name).parent.mkdir(parents=True, exist_ok=True)
            (self.root / name).write_text(text)

    def lint(self, *arguments):
        return subprocess.run([self.root / "tools/lint", *arguments], env={**os.environ, "RQ_BUILD": ""}, stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, text=True, check=False)

    def files(self, check):
        return subprocess.run([self.root / "tools/linters/files.py", check], cwd=self.root, capture_output=True, text=True, check=False)

    def first_exempt(self, check, pattern):
        return re.search(rf"^{check} ({pattern})$", (self.root / EXEMPT).read_text(), re.M)[1]

    def replace_in_the_list(self, old, new):
        self.write({EXEMPT: (self.root / EXEMPT).read_text().replace(old, new)})


@pytest.fixture
def tree(tmp_path):
    return Tree(tmp_path)


def failed_checks(done):
    checks = re.findall(r"^tools/lint: (\S+) has failed$", done.stdout, re.M)
    assert done.returncode == (1 if checks else 0), done.stdout
    return checks


def test_clang_tidy_refuses_new_files_and_headers_everywhere(tree):
    names = ["src/new.c", "tests/unit/test_new.c", "tests/support/new.h", "fuzz/fuzz_new.c", "tools/bench/new.c", "docs/use/examples/new.c"]
    tree.write(dict.fromkeys(names, REDUNDANT_C))
    done = tree.lint("--tidy", *names)
    assert failed_checks(done) == ["clang-tidy"]
    for name in names:
        assert re.search(rf"{name}:3:.*misc-redundant-expression", done.stdout)


def test_bad_new_scripts_are_refused(tree):
    expected = {  # name: (content, a part of the message)
        "tests/new/script": ("#!/usr/bin/env python3\nimport os\n", "imported but unused"),
        "tools/new": ("#!/usr/bin/env python3\n" + UNTYPED_PYTHON, "tools/new:2: error: Function is missing a type annotation"),
        "tools/new_module.py": ('SIZE: int = ""\n', "tools/new_module.py:1: error: Incompatible types"),
        "tests/clients/new.cjs": ("document.write(require);\n", "'document' is not defined"),
        f"{CONSOLE}/new.mjs": ("document.title = process.title;\n", "Cannot find name 'process'"),
        "tools/bench/new.mjs": ("export const double = (number) => 2 * number;\n", "Parameter 'number' implicitly has an 'any' type"),
        "tests/upstream/new": (UNSAFE_SHELL, "SC2164"),
    }
    tree.write({name: content for name, (content, _) in expected.items()})
    done = tree.lint(*expected)
    assert failed_checks(done) == ["ruff", "mypy", "eslint", "tsc", "shellcheck"], done.stdout
    for _, message in expected.values():
        assert message in done.stdout


def test_good_new_files_may_use_bad_exempt_ones(tree):
    header = tree.first_exempt("clang-tidy", r"tests/support/\w+\.h")
    python = pathlib.Path(tree.first_exempt("mypy", r"tools/bench/\w+\.py"))
    javascript = pathlib.Path(tree.first_exempt("tsc", rf"{CONSOLE}/\w+\.mjs"))
    files = {
        header: REDUNDANT_C,
        tree.first_exempt("clang-tidy", r"fuzz/\w+\.c"): REDUNDANT_C,
        str(python): UNTYPED_PYTHON,
        str(javascript): UNTYPED_JAVASCRIPT,
        "tests/new_untyped.py": UNTYPED_PYTHON,
        "tests/support/new.c": f'#include "{os.path.basename(header)}"\n',
        "tools/bench/new.py": f"import new_untyped\nfrom {python.stem} import double\n\nSIZE: int = double(new_untyped.double(1))\n",
        f"{CONSOLE}/new.mjs": f"import {{ double }} from './{javascript.name}';\n\ndocument.title = String(double(1));\n",
    }
    tree.write(files)
    for options in ([], ["--tidy"]):
        done = tree.lint(*options, *files)
        assert failed_checks(done) == [], done.stdout


def test_an_exemption_can_end(tree):
    name = tree.first_exempt("mypy", r"\S+\.py")
    assert name not in tree.files("mypy").stdout.split()
    tree.replace_in_the_list(f"mypy {name}\n", f"# mypy {name}\n")
    assert name in tree.files("mypy").stdout.split()


def test_no_exemption_can_be_added_even_in_exchange_for_another(tree):
    tree.write({"tools/new.py": UNTYPED_PYTHON})
    tree.replace_in_the_list("mypy " + tree.first_exempt("mypy", r"\S+\.py"), "mypy tools/new.py")
    done = tree.lint("tools/new.py")
    assert done.returncode == 1
    assert "A new file must pass all checks" in done.stdout


def test_an_exemption_ends_with_its_file(tree):
    name = tree.first_exempt("eslint", r"\S+")
    (tree.root / name).unlink()
    done = tree.files("eslint")
    assert done.returncode == 1
    assert f"no longer exist: {name}" in done.stderr
