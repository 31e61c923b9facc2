"""Generates small changes of C files, for `tools/mutants --automatic`.

It works on text that clang-format has formatted: binary operators have spaces around them, and the braces of a function
are in the first column. Assertions, probes, log texts and the functions that check invariants are not changed.
"""

import difflib
import hashlib
import re
from collections import Counter
from dataclasses import dataclass

# Name of a group: patterns of its files below src/, and the folders of its unit tests.
GROUPS = {
    "raft": (["raft/*.c"], ["raft"]),
    "log_store": (["storage/log/*.c"], ["log_store"]),
    "node": (["node/*.c", *(f"node/{part}/*.c" for part in (
        "replication", "membership", "slot", "request", "forward", "read", "write", "apply", "dispatch", "snapshot", "load", "database"))], ["node"]),
    "delta": (["format/wire/wire_delta.c", "storage/db/*/db_delta_*.c"], ["wire", "db"]),
}
OPERATORS = {
    "<": "<=", "<=": "<", ">": ">=", ">=": ">", "==": "!=", "!=": "==", "&&": "||", "||": "&&",
    "+": "-", "-": "+", "+=": "-=", "-=": "+=",
}  # fmt: skip
NOT_CODE = re.compile(r"""/\*.*?\*/|"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'|^#(?:\\\n|[^\n])*""", re.S | re.M)
UNCHANGED_CALL = re.compile(r"\b(?:ASSERT|PROBE|UNREACHABLE|env_log)\(")
FUNCTION = re.compile(r"^(\w[^;{}]*?)\n\{\n(.*?)^\}", re.S | re.M)
CALL_STATEMENT = re.compile(r"(?:[;{})]|\belse)\s*\n +((?:\(void\))?(?!(?:if|for|while|switch|return)\b)[\w.>-]+\()")


@dataclass
class Mutation:
    name: str  # depends on the file and the changed lines, not on their position
    group: str
    path: str
    start: int
    end: int
    replacement: str

    def apply(self, text):
        return text[: self.start] + self.replacement + text[self.end :]

    def diff(self, text):
        lines = difflib.unified_diff(text.splitlines(), self.apply(text).splitlines(), f"a/{self.path}", f"b/{self.path}", lineterm="")
        return "\n".join(lines)


def closing(code, opening):
    """Returns the position of the parenthesis that closes the one at `opening`."""
    depth = 0
    for at in range(opening, len(code)):
        depth += {"(": 1, ")": -1}.get(code[at], 0)
        if depth == 0:
            return at
    raise ValueError("unbalanced parentheses")


def masked(text):
    """Returns the text with spaces in place of all that must not be changed."""
    code = NOT_CODE.sub(lambda m: re.sub(r".", " ", m[0]), text)
    for m in UNCHANGED_CALL.finditer(code):
        end = closing(code, m.end() - 1) + 1
        code = code[: m.start()] + re.sub(r".", " ", code[m.start() : end]) + code[end:]
    return code


def changes(text):
    """Yields (start, end, replacement)."""
    code = masked(text)
    for function in FUNCTION.finditer(code):
        if re.search(r"\bvoid \w*check\w*\(const ", function[1]):
            continue
        body = function.start(2) - 2, function.end(2)
        for m in re.compile(r"(?<= )[-+<>=!&|]{1,2}(?=\s)").finditer(code, *body):
            if m[0] in OPERATORS:
                yield m.start(), m.end(), OPERATORS[m[0]]
        for m in re.compile(r"\bif \(").finditer(code, *body):
            end = closing(code, m.end() - 1)
            for constant in ("&& 0", "|| 1"):  # the condition still has its side effects
                yield m.end(), end, f"({text[m.end() : end]}) {constant}"
        for m in CALL_STATEMENT.finditer(code, *body):
            end = closing(code, m.end() - 1) + 1
            if code[end] == ";":
                yield m.start(1), end, "(void)0"


def digest(*parts):
    return hashlib.sha256(repr(parts).encode()).hexdigest()


def mutations(root, group):
    for file in sorted(f for pattern in GROUPS[group][0] for f in (root / "src").glob(pattern)):
        if file.name == "raft_check.c":
            continue
        text, seen = file.read_text(), Counter()
        for start, end, replacement in changes(text):
            before, after = text[text.rfind("\n", 0, start) : start], text[end : text.find("\n", end)]
            key = (before.strip(), text[start:end], replacement, after)
            seen[key] += 1
            name = f"{file.stem}-{digest(key, seen[key])[:6]}"
            yield Mutation(name, group, str(file.relative_to(root)), start, end, replacement)


def sample(root, seed):
    """Yields mutations of the groups in turn. The order is random, and changes little when the code changes."""
    shuffled = [sorted(mutations(root, group), key=lambda m: digest(seed, m.name)) for group in GROUPS]
    for turn in zip(*shuffled):
        yield from turn
