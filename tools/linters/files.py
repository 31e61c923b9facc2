#!/usr/bin/env python3
"""Prints the files that one check of tools/lint covers, including those that git does not know yet.

A check covers all files of its language, except for those that exempt.txt lists for it.
"""
import argparse
import hashlib
import re
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

EXEMPT = Path("tools/linters/exempt.txt")
# Of all entries, whether or not they are commented out. So no entry can be added, and the check needs no history of git.
EXEMPT_SHA256 = "beb070641b2cdb500420fb5ecc313973424f9615f5cbc13034d923c3c6703e23"


def first_line_matches(path: Path, pattern: bytes) -> bool:
    with path.open("rb") as file:
        return re.match(pattern, file.readline(200)) is not None


def is_c(path: Path) -> bool:
    return path.suffix in (".c", ".h")


def is_python(path: Path) -> bool:
    return path.suffix == ".py" or first_line_matches(path, rb"#!.*\bpython")


def is_javascript(path: Path) -> bool:
    return path.suffix in (".js", ".mjs", ".cjs")


def is_shell(path: Path) -> bool:
    return path.suffix == ".sh" or first_line_matches(path, rb"#!.*\b(ba)?sh\b|# shellcheck shell=")


def is_test(path: Path) -> bool:
    return path.is_relative_to("tests")


def is_header_of_a_module(path: Path) -> bool:
    """clang-tidy checks these with the files that include them (HeaderFilterRegex). Other headers are compiled by themselves."""
    return path.suffix == ".h" and any(path.is_relative_to(folder) for folder in ("include/internal/rq", "src", "sim"))


COVERS: dict[str, Callable[[Path], bool]] = {
    "actionlint": lambda path: path.parent == Path(".github/workflows"),
    "clang-format": is_c,
    "clang-tidy": lambda path: is_c(path) and not is_header_of_a_module(path),
    "eslint": is_javascript,
    "mypy": lambda path: is_python(path) and not is_test(path),
    "ruff": is_python,
    "shellcheck": is_shell,
    "tsc": lambda path: is_javascript(path) and not is_test(path),
}


def exempt_from(check: str) -> set[Path]:
    entries = re.findall(r"^(# )?(\S+) (\S+)$", EXEMPT.read_text(encoding="utf-8"), re.M)
    listing = "".join(f"{name} {path}\n" for _, name, path in entries)
    if hashlib.sha256(listing.encode()).hexdigest() != EXEMPT_SHA256:
        sys.exit(f'{EXEMPT}: an entry was added, changed or deleted. A new file must pass all checks. To end an exemption, put "# " before it.')
    paths = {Path(path) for has_ended, name, path in entries if name == check and not has_ended}
    # Otherwise a new file with the same name would be exempt.
    if missing := sorted(str(path) for path in paths if not path.exists()):
        sys.exit(f'{EXEMPT}: put "# " before the entries of the files that no longer exist: {", ".join(missing)}')
    return paths


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("check", choices=COVERS)
    parser.add_argument("paths", nargs="*", metavar="PATH", help="a file or folder, from the top of the tree (default: the whole tree)")
    options = parser.parse_args()
    names = subprocess.check_output(["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", "--", *options.paths], text=True)
    if not names:
        sys.exit(f"the tree has no such file: {' '.join(options.paths)}")
    for path in sorted({Path(name) for name in names.split("\0")} - exempt_from(options.check)):
        if path.is_file() and COVERS[options.check](path):
            print(path)


if __name__ == "__main__":
    main()
