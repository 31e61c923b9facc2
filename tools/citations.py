#!/usr/bin/env python3
"""citations — check that every citation of a document in this tree has an existing target.

usage: tools/citations.py

Comments and tests cite a document by its path and a heading, as in `reference/sql.md, "PRAGMAs"`. Checked are, in every text file:
  - such citations, paths that begin with `docs/`, and links of Markdown: the file and the heading exist;
  - no text cites a section of the manual by a number. A § belongs to an RFC, a web page or the Raft thesis;
  - numbered test cases (D1.2, O7.1, S4.75): tests/compat/facts.md defines them;
  - no page names a commit or the seed of a past run, which belong in commit messages. Pages for users name no test either.
Exit status 1, with file:line and the reason, if a citation is wrong.
"""
import os
import re
import sys
import tempfile

ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
FACTS = "tests/compat/facts.md"
NOT_TEXT = {".git", "build", "node_modules", "__pycache__"}
SUFFIXES = (".c", ".h", ".py", ".md", ".txt", ".cmake", ".inc", ".mjs", ".service", ".env", ".patch", ".sh", ".yml", ".yaml", ".1", ".3", "")
FOR_USERS = ("README.md", "docs/README.md", "docs/performance.md", "docs/man/", "docs/reference/", "docs/tutorial/", "docs/use/")
ABOUT_SIMULATOR = ("docs/man/rqsim.1",)
PAGE = re.compile(r"README\.md|docs/.*\.(?:md|1|3)")

NUMBERED = re.compile(r"\.md[\s,:;()\"'`*\]]*§|\b[Dd]ecisions?[ /]\d")
FACT = re.compile(r"(?<![\w.\\-])[DOS]\d+(?:\.\d+)+(?![\w-])")
PATH = re.compile(r"(?<![\w/.-])docs/[\w/-]+\.md(?:#[\w-]+)?")
LINK = re.compile(r"\]\(([^)\s]+)\)")
TITLE = re.compile(r"(?<![\w/-])((?:\w+/)*[\w-]+\.md),\s+(\"[^\"]+\"(?:\s+and\s+\"[^\"]+\")*)")
CODE = re.compile(r"^ *```.*?^ *```|`[^`\n]*`", re.M | re.S)
TEST = re.compile(r"\b(?:test_\w+|tools/pytest)")
# Examples of commands have small seeds, and their output has hashes and ids. So more is refused outside of code than within it.
SEED_OR_COMMIT = re.compile(r"\b(?:[Ss]eeds?[\s=`]+\d{5,}|[Cc]ommits?\s+`?[0-9a-f]{7,40}\b)")
SEED_OR_COMMIT_IN_PROSE = re.compile(r"\b(?:[Ss]eeds?\s+\d+\b(?!\.\.)|(?=\d*[a-f])(?=[a-f]*\d)(?:[0-9a-f]{40}|[0-9a-f]{8,12})\b)")
FOLDED = re.compile(r"\n[ \t]*(?:/?\*+(?!/)|//|#|[|+])?[ \t]*")  # the line's end, and what begins the next in a comment


def anchor(title):
    """As GitHub makes it of a heading."""
    text = re.sub(r"\[([^\]]*)\]\([^)]*\)", r"\1", title).replace("`", "").strip().lower()
    return re.sub(r"[^\w\- ]", "", text).replace(" ", "-")


class Document:
    def __init__(self, text):
        text = re.sub(r"^```.*?^```", "", text, flags=re.M | re.S)
        self.titles = {t.strip().replace("`", "") for t in re.findall(r"^#+ (.*)", text, re.M)}
        self.anchors = {anchor(t) for t in self.titles}
        self.facts = set(re.findall(r"^- \*\*([\w.-]+)\*\*", text, re.M))


class Tree:
    def __init__(self, root):
        self.root, self.failures, self.counted = root, [], 0
        self.texts = dict(self.read())
        self.documents = {path: Document(text) for path, text in self.texts.items() if path.endswith(".md")}
        self.facts = self.documents.get(FACTS, Document("")).facts

    def read(self):
        for folder, folders, names in os.walk(self.root):
            folders[:] = sorted(set(folders) - NOT_TEXT)
            for name in sorted(names):
                path = os.path.relpath(os.path.join(folder, name), self.root)
                if os.path.splitext(name)[1] not in SUFFIXES:
                    continue
                with open(os.path.join(self.root, path), "rb") as f:
                    data = f.read()
                if b"\0" not in data[:4096]:
                    yield path, data.decode("utf-8", "replace")

    def fail(self, path, at, why):
        self.failures.append(f"{path}:{self.texts[path].count(chr(10), 0, at) + 1}: {why}")

    def want(self, path, at, there, why):
        self.counted += 1
        if not there:
            self.fail(path, at, why)

    def numbers(self, path, text):
        for m in NUMBERED.finditer(text):
            self.fail(path, m.start(), "cite a heading of the manual, not a number")
        for m in FACT.finditer(text):
            self.want(path, m.start(), m[0] in self.facts, f"{FACTS} does not define {m[0]}")

    def titles(self, path, text):
        for m in TITLE.finditer(text):
            target = next((p for p in (m[1], os.path.join(os.path.dirname(path), m[1]), "docs/" + m[1]) if p in self.documents), None)
            for wanted in re.findall(r'"([^"]+)"', re.sub(r"\s+", " ", m[2])):
                there = target and any(t.startswith(wanted) for t in self.documents[target].titles)
                self.want(path, m.start(), there, f"{m[1]} has no heading \"{wanted}\"")

    def paths(self, path, text):
        for m in PATH.finditer(text):
            name, _, fragment = m[0].partition("#")
            there = name in self.documents and (not fragment or fragment in self.documents[name].anchors)
            self.want(path, m.start(), there, f"{m[0]} does not exist")

    def links(self, path, text):
        for m in LINK.finditer(text):
            if re.match(r"\w+:", m[1]):
                continue
            name, _, fragment = m[1].partition("#")
            target = os.path.normpath(os.path.join(os.path.dirname(path), name)) if name else path
            there = os.path.exists(os.path.join(self.root, target))
            if there and fragment and target in self.documents:
                there = fragment in self.documents[target].anchors
            self.want(path, m.start(), there, f"the link {m[1]} leads nowhere")

    def user_page(self, path, text):
        for m in TEST.finditer(text):
            self.fail(path, m.start(), f"\"{m[0]}\" does not belong on a page for users")

    def history(self, path, text):
        prose = CODE.sub(lambda m: " " * len(m[0]), text)
        found = {m.end(): m for m in [*SEED_OR_COMMIT_IN_PROSE.finditer(prose), *SEED_OR_COMMIT.finditer(text)]}  # each place once
        for m in found.values():
            self.fail(path, m.start(), f"\"{' '.join(m[0].split())}\" belongs in a commit message, not on a page")

    def check(self):
        for path, text in self.texts.items():
            if path == "tools/citations.py":  # its samples have no targets
                continue
            # Of the same length, so that positions stay.
            flat = FOLDED.sub(lambda m: " " * len(m[0]), text)
            self.numbers(path, flat)
            self.paths(path, text)
            self.titles(path, flat)
            if path.endswith(".md"):
                self.links(path, re.sub(r"`[^`\n]*`", lambda m: " " * len(m[0]), text))
            if PAGE.fullmatch(path):
                self.history(path, text)
            if path.startswith(FOR_USERS) and path not in ABOUT_SIMULATOR:
                self.user_page(path, flat)
        return self.failures


# ---- self-test -------

SAMPLE = {
    FACTS: "- **D1.1** A fact.\n",
    "src/good.c": "/* D1.1; RFC 9112 §6; docs/guide.md#use; guide.md,\n * \"Use\" and \"Guide\" */\n",
    "docs/guide.md": "# Guide\n\n## Use\n\n[Use](#use)\n\nRun test_a, and `rqsim run --seed 7`.\n",
    "docs/man/b.1": "The default is seeds 1..3. The key is of type ed25519, and has 10000000 bytes.\n",
}
BAD = {  # file: (text, expected message)
    "src/section.c": ("/* a\n * guide.md §1.2 */", "src/section.c:2: cite a heading of the manual, not a number"),
    "src/fact.c": ("/* D1.2 */", f"src/fact.c:1: {FACTS} does not define D1.2"),
    "src/path.c": ("/* docs/gone.md */", "src/path.c:1: docs/gone.md does not exist"),
    "src/title.c": ("/* docs/guide.md, \"Misuse\" */", "src/title.c:1: docs/guide.md has no heading \"Misuse\""),
    "docs/link.md": ("[x](guide.md#misuse)", "docs/link.md:1: the link guide.md#misuse leads nowhere"),
    "docs/internals/a.md": ("Seed 7 shows it.", "docs/internals/a.md:1: \"Seed 7\" belongs in a commit message, not on a page"),
    "docs/internals/b.md": ("`run --seed 9900403`", "docs/internals/b.md:1: \"seed 9900403\" belongs in a commit message, not on a page"),
    "docs/internals/c.md": ("| 0a1b2c3d | passed |", "docs/internals/c.md:1: \"0a1b2c3d\" belongs in a commit message, not on a page"),
    "docs/man/a.1": ("on commit\n0a1b2c3d", "docs/man/a.1:1: \"commit 0a1b2c3d\" belongs in a commit message, not on a page"),
    "README.md": ("See `test_a.py`.", "README.md:1: \"test_a\" does not belong on a page for users"),
}


def sample_check(files):
    with tempfile.TemporaryDirectory() as root:
        for path, text in files.items():
            os.makedirs(os.path.dirname(os.path.join(root, path)), exist_ok=True)
            with open(os.path.join(root, path), "w", encoding="utf-8") as f:
                f.write(text)
        return Tree(root).check()


def self_check():
    """What this program would overlook; empty if nothing."""
    wrong = [f"a good citation is refused: {f}" for f in sample_check(SAMPLE)]
    for path, (text, expected) in BAD.items():
        found = sample_check({**SAMPLE, path: text})
        if found != [expected]:
            wrong.append(f"expected \"{expected}\", got {found}")
    return wrong


def main():
    if len(sys.argv) > 1:
        print(__doc__)
        return 2
    tree = Tree(ROOT)
    failures = [f"self-check: {w}" for w in self_check()] + tree.check()
    print("\n".join(failures + [f"{tree.counted} citations, {len(failures)} are wrong"]))
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
