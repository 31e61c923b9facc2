"""Correct and incorrect histories for jepsen/checkers.py. Each incorrect one must be refused for the expected reason."""
import contextlib
import json

import pytest

from jepsen import checkers

pytestmark = pytest.mark.quick

X, Y = 1, 2
MOVED = [[95], [105], [100], [100], [100], [100]]
UNMOVED = [[100]] * 6


def steps(*parts, ended="ok", during=(0, 9)):
    """parts: (key, number) appends, (key, list) reads."""
    return {"type": ended, "begin": during[0], "end": during[1], "reads": [v for _, v in parts if isinstance(v, list)],
            "steps": [[key, None if isinstance(v, list) else v] for key, v in parts]}


def lists(final, *transactions):
    return checkers.lists, transactions, [[[key, json.dumps(numbers)] for key, numbers in final.items()]]


def bank(ended, numbers, balances, *more):
    transfer = {"type": ended, "f": "transfer", "number": 1, "accounts": [0, 1], "amount": 5}
    return checkers.bank, [transfer, *more], [[[n] for n in numbers], balances]


def floats(told, stored):
    return checkers.floats, [{"type": "ok", "number": 1, "value": told}], [[[1, stored]]]


def databases(changes, *final):
    """A change that ends with ? has an unknown outcome, and one with ! has failed."""
    return checkers.databases, [{"type": {"?": "info", "!": "fail"}.get(c[-1], "ok"), "f": c.rstrip("?!"), "name": "a", "table": "t"}
                                for c in changes.split()], [["a", tables] for tables in final]


# name, the start of the reason (None: correct), history
HISTORIES = [
    ("serial", None, lists({X: [1, 2]}, steps((X, 1), (X, [1]), during=(0, 1)), steps((X, [1]), (X, 2), during=(2, 3)))),
    ("concurrent read of the older state", None, lists({X: [1]}, steps((X, 1)), steps((X, [])))),
    ("unknown outcomes", None, lists({X: [1]}, steps((X, 1), ended="info", during=(0, 1)), steps((X, 2), ended="info"),
                                     steps((X, []), during=(2, 3)))),
    ("stale read", "no serial order", lists({X: [1]}, steps((X, 1), during=(0, 1)), steps((Y, []), during=(0, 2)),
                                            steps((X, []), during=(3, 4)))),
    ("stale read on a mount", "no serial order",
     lists({X: [1]}, steps((X, 1), during=(0, 1)), {**steps((X, []), during=(3, 4)), "mount": "m0", "mode": "deferred"})),
    ("write skew", "no serial order", lists({X: [1], Y: [2]}, steps((Y, []), (X, 1)), steps((X, []), (Y, 2)))),
    ("write skew with an unknown outcome", "no serial order",
     lists({X: [1], Y: [2]}, steps((Y, []), (X, 1)), steps((X, []), (Y, 2), ended="info"))),
    ("lost update", "no serial order", lists({X: [1, 2]}, steps((X, []), (X, 1)), steps((X, []), (X, 2)))),
    ("read skew", "no serial order", lists({X: [1], Y: [2]}, steps((X, 1), (Y, 2)), steps((X, []), (Y, [2])))),
    ("intermediate read", "no serial order", lists({X: [1, 2]}, steps((X, 1), (X, 2)), steps((X, [1])))),
    ("write cycle", "no serial order", lists({X: [1, 3], Y: [4, 2]}, steps((X, 1), (Y, 2)), steps((X, 3), (Y, 4)))),
    ("aborted read", "a read is no prefix", lists({}, steps((X, 1), ended="fail"), steps((X, [1])))),
    ("own append is missing", "a read has the wrong own", lists({X: [1]}, steps((X, 1), (X, [])))),
    ("own appends are swapped", "appends in the wrong order", lists({X: [2, 1]}, steps((X, 1), (X, 2)))),
    ("other list", "an element is in the wrong list", lists({Y: [1]}, steps((X, 1)))),
    ("half a transaction", "applied in part", lists({X: [1]}, steps((X, 1), (Y, 2), ended="info"))),
    ("invented element", "stored, but never written", lists({X: [1]})),
    ("transfer", None, bank("ok", [1], MOVED, {"type": "ok", "f": "audit", "balances": [b for b, in MOVED]})),
    ("unknown transfer", None, bank("info", [], UNMOVED)),
    ("lost transfer", "acknowledged, but lost", bank("ok", [], UNMOVED)),
    ("refused transfer", "failed, but applied", bank("fail", [1], MOVED)),
    ("repeated transfer", "applied twice", bank("ok", [1, 1], MOVED)),
    ("overwritten balances", "wrong balances", bank("ok", [1], UNMOVED)),
    ("audit of two states", "wrong total", bank("ok", [1], MOVED, {"type": "ok", "f": "audit", "balances": [100, 105] + [100] * 4})),
    ("name used again", None, databases("create fill drop create", [])),
    ("late drop", None, databases("create fill drop?", ["t"], None)),
    ("lost creation", "a database is missing", databases("create", None)),
    ("lost drop", "a database must not exist", databases("create drop", [])),
    ("drop taken back", "a database must not exist", databases("create drop?", None, [])),
    ("refused creation", "a database must not exist", databases("create!", [])),
    ("tables of the predecessor", "wrong tables", databases("create fill drop create", ["t"])),
    ("equal value", None, floats("0.5", "0.5")),
    ("changed value", "another value", floats("0.5", "0.6")),
]


@pytest.mark.parametrize("reason, history", [pytest.param(*rest, id=name) for name, *rest in HISTORIES])
def test_history(reason, history):
    checker, operations, final = history
    with pytest.raises(checkers.Violation, match="^" + reason) if reason else contextlib.nullcontext():
        checker(operations, final)
