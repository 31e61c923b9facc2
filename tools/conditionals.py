#!/usr/bin/env python3
"""conditionals — refuses a conditional expression within another one, in C and Python.

usage: tools/conditionals.py [FILE or FOLDER...]      default: the whole tree

clang-tidy has such a check, but it misses an inner expression in the arguments of a call, and reads no tests.
Exit status 1 if there is one.
"""
import ast
import dataclasses
import pathlib
import re
import subprocess
import sys

# Comments and literals are matched so that their content is skipped.
C_TOKEN = re.compile(r"""/\*.*?\*/|//[^\n]*|"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)+'|[?,;#()\[\]{}]""", re.S)


@dataclasses.dataclass
class Brackets:
    """What was seen since an opening bracket. Commas and semicolons divide that into expressions."""
    follows_keyword: bool = False  # as in `if (…)`, which is no part of the next expression
    has_any: bool = False  # a conditional, at any depth
    expression_has_any: bool = False  # the same for the current expression
    expression_is_conditional: bool = False

    def end_expression(self):
        self.expression_has_any = self.expression_is_conditional = False


def nested_in_c(text):
    """Yields line numbers."""
    stack = [Brackets()]
    for match in C_TOKEN.finditer(text):
        token, inner = match[0], stack[-1]
        if token == "?":
            if inner.expression_has_any or any(outer.expression_is_conditional for outer in stack):
                yield text.count("\n", 0, match.start()) + 1
            inner.has_any = inner.expression_has_any = inner.expression_is_conditional = True
        elif token in (",", ";", "#"):
            inner.end_expression()
        elif token in ("(", "[", "{"):
            stack.append(Brackets(follows_keyword=text.endswith((" if ", " for ", " while ", " switch "), 0, match.start())))
        elif token in (")", "]", "}") and len(stack) > 1:
            stack.pop()
            stack[-1].has_any |= inner.has_any
            if token != "}" and not inner.follows_keyword:
                stack[-1].expression_has_any |= inner.has_any


def nested_in_python(text):
    for outer in ast.walk(ast.parse(text)):
        if isinstance(outer, ast.IfExp):
            yield from (inner.lineno for inner in ast.walk(outer) if isinstance(inner, ast.IfExp) and inner is not outer)


def nested_in(path):
    content = path.read_bytes()
    if path.suffix in (".c", ".h"):
        return nested_in_c(content.decode())
    if path.suffix == ".py" or re.match(rb"#!.*python", content):
        return nested_in_python(content.decode())
    return []


def main():
    if any(argument.startswith("-") for argument in sys.argv[1:]):
        sys.exit(__doc__)
    names = subprocess.check_output(["git", "ls-files", "--cached", "--others", "--exclude-standard", "--", *sys.argv[1:]], text=True)
    paths = [pathlib.Path(name) for name in names.splitlines()]
    places = [f"{path}:{line}" for path in paths if path.is_file() for line in sorted(set(nested_in(path)))]
    for place in places:
        print(f"{place}: nested conditional expression; write if statements, or name the inner value")
    return 1 if places else 0


if __name__ == "__main__":
    sys.exit(main())
