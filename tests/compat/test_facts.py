"""Checks that a test cites every fact of facts.md, unless deviations.txt lists it, and that every cited
fact exists. With -s, pytest prints the citations.

A citation does not prove the fact. It helps a reader to find the check, for example after a change of the specification."""
import os
import re

HERE = os.path.dirname(os.path.abspath(__file__))
TESTS = os.path.dirname(HERE)
NUMBER = re.compile(r"(?<![\w.])[DOS]\d+(?:\.\d+)+\b")
NOT_TESTS = {"deviations.txt", "test_facts.py"}


def facts_read():
    """{number: first line of the statement}"""
    with open(os.path.join(HERE, "facts.md"), encoding="utf-8") as text:
        return dict(re.findall(r"^- \*\*([DOS]\d+(?:\.\d+)+)\*\* (.*)", text.read(), re.M))


def deviations_read():
    with open(os.path.join(HERE, "deviations.txt"), encoding="utf-8") as lines:
        return {line.split()[0].split("@")[0] for line in lines if NUMBER.match(line)}


def places():
    """{number: {file: [line, …]}}"""
    found = {}
    for folder, _, names in os.walk(TESTS):
        for name in names:
            if name in NOT_TESTS or not name.endswith((".py", ".c", ".h", ".txt")):
                continue
            path = os.path.join(folder, name)
            with open(path, encoding="utf-8", errors="replace") as lines:
                for at, line in enumerate(lines, 1):
                    for number in NUMBER.findall(line):
                        found.setdefault(number, {}).setdefault(os.path.relpath(path, TESTS), []).append(at)
    return found


def by_number(number):
    return number[0], [int(part) for part in number[1:].split(".")]


def test_every_fact_is_cited():
    facts, deviate, named = facts_read(), deviations_read(), places()
    for n in sorted(facts, key=by_number):
        where = [f"{path}:{','.join(map(str, lines))}" for path, lines in sorted(named.get(n, {}).items())]
        print(n, "; ".join(where + ["deviations.txt"] * (n in deviate)) or "NOT CHECKED")
    assert facts
    assert not {n: text for n, text in facts.items() if n not in named and n not in deviate}, "no test names these facts"
    assert not {n: named.get(n, "deviations.txt") for n in (*named, *deviate) if n not in facts}, "these are not in facts.md"
