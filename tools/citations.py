#!/usr/bin/env python3
"""citations — check that every citation of a document in this tree has an existing target.

usage: tools/citations.py

Comments, tests and documents cite the specifications as `http-api.md §5.6`, and other documents by title or
link. Checked are, in every text file:
  - `NAME.md §n`, with lists and ranges: the document in docs/reference has this section. A § without a document
    belongs to the specification that was named last in the same file; in docs/reference, to the file itself.
    After an RFC, a web page or the Raft thesis it refers to that text, and in the files about Raft always to the thesis;
  - facts (D1.2, O7.1, S4.75), flags and additions (P-1, Q-2): tests/compat/facts.md or a specification defines them;
  - numbers of exchanges ([6.5-f], [20.13-a]): http-api.md has this section, or this row of §20;
  - links of Markdown and `docs/NAME.md, "Title"`: file and heading exist;
  - the oracles of the simulator and the facts of simulation.md have the same names;
  - no page names a commit or the seed of a past run, which belong in commit messages. Pages for users name no test either.
Exit status 1, with file:line and the reason, if a citation is wrong.
"""
import os
import re
import sys
import tempfile

ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
SPEC = "docs/reference"
FACTS = "tests/compat/facts.md"
NOT_TEXT = {".git", "build", "node_modules", "__pycache__"}
SUFFIXES = (".c", ".h", ".py", ".md", ".txt", ".cmake", ".patch", ".sh", ".yml", ".yaml", ".1", ".3", "")
# Their bare § are those of the Raft thesis.
ABOUT_RAFT = ("src/raft/", "include/internal/rq/raft.h", "tests/golden/raft/", "tests/unit/raft/", "tests/contract/raft")
FOR_USERS = ("README.md", "docs/README.md", "docs/performance.md", "docs/man/", "docs/reference/", "docs/tutorial/", "docs/use/")
ABOUT_SIMULATOR = ("docs/man/rqsim.1", "docs/reference/simulation.md")
PAGE = re.compile(r"README\.md|docs/.*\.(?:md|1|3)")

NUMBER = r"\d+(?:\.\d+)*"
BETWEEN = r"[\s,:;()\"'`*\]]*"
OTHERS = r"RFC \d+|[Tt]hesis|[Dd]issertation|[Pp]aper|walformat"
CITATION = re.compile(
    rf"(?:(?:(?<![\w.-])(?P<file>[\w.-]+\.(?:md|html))(?:#[\w-]+)?|(?P<other>{OTHERS})|(?P<spec>\bspec)|(?P<unknown>\barchitecture))"
    rf"{BETWEEN})?§ ?(?P<list>{NUMBER}(?:\s*(?:,|;|and|to|or|–|-)\s*§ ?{NUMBER}|[–-]{NUMBER})*)")
NAMED = re.compile(r"[\w-]+\.md\b")
FACT = re.compile(r"(?<![\w.\\-])(?:[DOS]\d+(?:\.\d+)+|[PQ]-\d{1,2})(?![\w-])")
EXCHANGE = re.compile(r"^\[((?:\d+\.)*\d+)(-\w+)?\]", re.M)
LINK = re.compile(r"\]\(([^)\s]+)\)")
TITLE = re.compile(r"(?<![\w/-])((?:\w+/)*[\w-]+\.md),\s+\"([^\"]+)\"")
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
        self.titles = {t.strip() for t in re.findall(r"^#+ (.*)", text, re.M)}
        self.anchors = {anchor(t) for t in self.titles}
        self.sections = {m[1] for t in self.titles if (m := re.match(rf"({NUMBER})\.?(?: |$)", t))}
        self.facts = set(re.findall(r"^- \*\*([\w.-]+)\*\*", text, re.M)) | set(re.findall(r"^\| \*?\*?([PQ]-\d+)\b", text, re.M))
        self.rows = {m[2]: m[1] for m in re.finditer(r"^\| ((\d+)) \|", text, re.M)}


class Tree:
    def __init__(self, root):
        self.root, self.failures, self.counted = root, [], 0
        self.texts = dict(self.read())
        self.documents = {path: Document(text) for path, text in self.texts.items() if path.endswith(".md")}
        self.specs = {os.path.basename(p): d for p, d in self.documents.items() if os.path.dirname(p) == SPEC}
        self.facts = set().union(*[d.facts for p, d in self.documents.items() if p == FACTS or os.path.dirname(p) == SPEC])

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

    # ---- sections ----

    def sections(self, path, text):
        if "§" not in text:
            return
        own = os.path.basename(path) if os.path.dirname(path) == SPEC and path in self.documents and self.documents[path].sections else None
        named, at = None, 0
        for m in CITATION.finditer(text):
            for name in NAMED.findall(text, at, m.end()):
                named = name if name in self.specs else named
            at = m.end()
            if m["unknown"]:
                self.want(path, m.start(), False, f"architecture §{m['list']}: cite a document of this tree")
                continue
            if m["other"] or (m["file"] and m["file"] not in self.specs):
                continue
            bare = not m["file"] and not m["spec"]
            if bare and (path.endswith(".patch") or path.startswith(ABOUT_RAFT)):
                continue
            target = m["file"] or (m["spec"] and "http-api.md") or own or named
            for number in re.findall(NUMBER, m["list"]):
                place = text.index("§", m.start())
                if not target:
                    self.want(path, place, False, f"§{number}: of which document?")
                else:
                    self.want(path, place, number in self.specs[target].sections, f"{target} has no §{number}")

    # ---- facts ----

    def numbers(self, path, text):
        for m in FACT.finditer(text):
            self.want(path, m.start(), m[0] in self.facts, f"no specification defines {m[0]}")
        if "/exchanges/" not in path:
            return
        api = self.specs.get("http-api.md", Document(""))
        for m in EXCHANGE.finditer(text):
            section, _, row = m[1].partition(".")
            if not row:  # a plain number cites nothing
                continue
            if section == "20":
                self.want(path, m.start(), row in api.rows, f"http-api.md §20 has no row {row}")
            else:
                self.want(path, m.start(), m[1] in api.sections, f"http-api.md has no §{m[1]}")

    # ---- titles and links ----

    def titles(self, path, text):
        if ".md," not in text:
            return
        for m in TITLE.finditer(text):
            target = next((p for p in (m[1], os.path.join(os.path.dirname(path), m[1]), "docs/" + m[1]) if p in self.documents), None)
            wanted = re.sub(r"\s+", " ", m[2])
            there = target and any(t.startswith(wanted) for t in self.documents[target].titles)
            self.want(path, m.start(), there, f"{m[1]} has no heading \"{wanted}\"")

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

    def oracles(self):
        path, spec = "sim/common/sim_oracle.h", self.specs.get("simulation.md")
        if path not in self.texts or not spec:
            return
        for m in re.finditer(r"^ *X\((\w+), \"", self.texts[path], re.M):
            self.want(path, m.start(), m[1] in spec.facts, f"simulation.md does not describe the oracle {m[1]}")

    def check(self):
        for path, text in self.texts.items():
            if path == "tools/citations.py":  # its samples have no targets
                continue
            # Of the same length, so that positions stay.
            flat = FOLDED.sub(lambda m: " " * len(m[0]), text)
            self.sections(path, flat)
            self.numbers(path, text)
            self.titles(path, flat)
            if path.endswith(".md"):
                self.links(path, re.sub(r"`[^`\n]*`", lambda m: " " * len(m[0]), text))
            if PAGE.fullmatch(path):
                self.history(path, text)
            if path.startswith(FOR_USERS) and path not in ABOUT_SIMULATOR:
                self.user_page(path, flat)
        self.oracles()
        return self.failures


# ---- self-test -------

SAMPLE = {
    SPEC + "/http-api.md": "# API\n\n## 1. One\n\n### 1.1 First\n\n- **D1.1** A fact.\n\n| 7 | row |\n\nSee §1.1 and [one](#1-one).\n",
    "src/good.c": "/* good (http-api.md\n * §1, §1.1), D1.1; RFC 9112 §6. */\n/* then §1.1; docs/guide.md, \"Use\" */\n",
    "docs/guide.md": "# Guide\n\n## Use\n\n[API](reference/http-api.md#11-first)\n\nRun test_a, and `rqsim run --seed 7`.\n",
    "docs/man/b.1": "The default is seeds 1..3. The key is of type ed25519, and has 10000000 bytes.\n",
    "tests/exchanges/a.txt": "[20.7-a] row\n[1.1-a] section\n",
}
BAD = {  # file: (text, expected message)
    "src/section.c": ("/* a\n * http-api.md §1.2 */", "src/section.c:2: http-api.md has no §1.2"),
    "src/range.c": ("/* http-api.md §1–§3 */", "src/range.c:1: http-api.md has no §3"),
    "src/later.c": ("/* http-api.md §1 */\n\n/* §9 */", "src/later.c:3: http-api.md has no §9"),
    "src/bare.c": ("/* §1 */", "src/bare.c:1: §1: of which document?"),
    "src/gone.c": ("/* architecture §1 */", "src/gone.c:1: architecture §1: cite a document of this tree"),
    "src/fact.c": ("/* D1.2 */", "src/fact.c:1: no specification defines D1.2"),
    "src/title.c": ("/* docs/guide.md, \"Misuse\" */", "src/title.c:1: docs/guide.md has no heading \"Misuse\""),
    "docs/link.md": ("[x](guide.md#misuse)", "docs/link.md:1: the link guide.md#misuse leads nowhere"),
    "tests/exchanges/b.txt": ("[20.8-a] row", "tests/exchanges/b.txt:1: http-api.md §20 has no row 8"),
    "docs/internals/a.md": ("Seed 7 shows it.", "docs/internals/a.md:1: \"Seed 7\" belongs in a commit message, not on a page"),
    "docs/internals/b.md": ("`run --seed 9900403`", "docs/internals/b.md:1: \"seed 9900403\" belongs in a commit message, not on a page"),
    "docs/decisions/c.md": ("| 0a1b2c3d | passed |", "docs/decisions/c.md:1: \"0a1b2c3d\" belongs in a commit message, not on a page"),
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
