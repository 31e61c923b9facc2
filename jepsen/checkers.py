"""Checks the histories of the workloads bank, lists, floats and databases. Each checker takes the results of load(), and returns a
summary or raises Violation. tests/integration/tools/test_history_checkers.py has correct and incorrect histories."""
import collections
import graphlib
import json

BALANCES = (100,) * 6  # at the start


class Violation(Exception):
    pass


def require(condition, words):
    if not condition:
        raise Violation(words)


def load(path):
    """Returns the operations and the rows of the final read. An operation has the fields of both of its lines, and their times
    as `begin` and `end`. One without a result is "info"."""
    operations, pending = [], {}
    with open(path, encoding="ascii") as f:
        for line in map(json.loads, f):
            if line["type"] == "invoke":
                pending[line["process"]] = {**line, "type": "info", "begin": line["t"]}
                operations.append(pending[line["process"]])
            elif line["type"] != "nemesis":
                pending.pop(line["process"]).update(line, end=line["t"])
    require(operations and "rows" in operations[-1], "the final read is missing")
    return operations[:-1], operations[-1]["rows"]


def applied(operations, numbers_of, stored):
    """Returns the operations that took effect. numbers_of(operation): the unique numbers that it writes. stored: all numbers in
    the database at the end."""
    counts, found = collections.Counter(stored), []
    for operation in operations:
        times = {counts.pop(number, 0) for number in numbers_of(operation)}
        require(times <= {0, 1}, f"applied twice: {operation}")
        require(len(times) <= 1, f"applied in part: {operation}")
        require(operation["type"] != "ok" or 0 not in times, f"acknowledged, but lost: {operation}")
        require(operation["type"] != "fail" or 1 not in times, f"failed, but applied: {operation}")
        if operation["type"] == "ok" or 1 in times:
            found.append(operation)
    require(not counts, f"stored, but never written: {list(counts)[:10]}")
    return found


def databases(operations, final):
    """The operations of a name are sequential, and no change follows one with an unknown outcome. final: [name, tables]."""
    possible = collections.defaultdict(lambda: [None])  # the states of a name: its tables, or None if it does not exist
    for o in [*operations, *({"type": "ok", "f": "read", "name": name, "tables": tables} for name, tables in final)]:
        states = possible[o["name"]]
        if o["f"] == "read" and o["type"] == "ok":
            if o["tables"] is None:
                reason = "a database is missing"
            elif states == [None]:
                reason = "a database must not exist"
            else:
                reason = "wrong tables"
            require(o["tables"] in states, f"{reason}: {o}, expected one of {states}")
            del states[:states.index(o["tables"])]  # a change that was seen stays
        elif o["f"] != "read" and o["type"] != "fail":
            if o["f"] == "create":
                after = []
            elif o["f"] == "drop":
                after = None
            else:
                after = [*states[0], o["table"]]
            states[:] = [after] if o["type"] == "ok" else [*states, after]
    done = collections.Counter(o["f"] for o in operations if o["type"] == "ok")
    return f"{done['create']} creations and {done['drop']} drops of {len(possible)} names"


def floats(operations, final):
    stored = dict(final[0])
    done = applied(operations, lambda o: [o["number"]], list(stored))
    for o in done:
        require(o["type"] != "ok" or o["value"] == stored[o["number"]], f"another value is stored, {stored[o['number']]}: {o}")
    return f"{len(done)} values, {len(set(stored.values()))} different ones"


def bank(operations, final):
    """Each audit finds the initial total, also in a transaction that fails later. The final balances are the result of exactly
    the transfers that took effect."""
    audits = [o for o in operations if "balances" in o]
    for audit in audits:
        require(sum(audit["balances"]) == sum(BALANCES), f"wrong total: {audit}")
    transfers = applied([o for o in operations if o["f"] == "transfer"], lambda o: [o["number"]], [n for n, in final[0]])
    expected, found = list(BALANCES), [balance for balance, in final[1]]
    for transfer in transfers:
        source, target = transfer["accounts"]
        expected[source] -= transfer["amount"]
        expected[target] += transfer["amount"]
    require(found == expected, f"wrong balances: {found}; the transfers give {expected}")
    return f"{len(transfers)} transfers, {len(audits)} audits"


def data_order(transactions, final):
    """Yields (a, b) if a must precede b because of the lists. Elements are unique, so a final list gives the order of its
    appends, and the length of a read gives its place among them (Kingsbury and Alvaro, "Elle", VLDB 2020)."""
    writer = {(key, n): at for at, t in enumerate(transactions) for key, n in t["steps"] if n is not None}
    require(writer.keys() == {(key, n) for key, numbers in final.items() for n in numbers}, "an element is in the wrong list")
    writers = {key: [writer[key, n] for n in numbers] for key, numbers in final.items()}
    for order in writers.values():
        yield from zip(order, order[1:])
    for at, transaction in enumerate(transactions):
        reads, own = iter(transaction["reads"]), collections.defaultdict(list)
        for key, number in transaction["steps"]:
            if number is not None:
                own[key].append(number)
                continue
            read, order = next(reads), writers.get(key, [])
            require(read == final.get(key, [])[:len(read)], f"a read is no prefix of the final list {final.get(key)}: {transaction}")
            require([n for n in read if writer[key, n] == at] == own[key], f"a read has the wrong own appends: {transaction}")
            if read:
                yield order[len(read) - 1], at
            if len(read) < len(order):
                yield at, order[len(read)]
        for key, numbers in own.items():
            require([n for n in final.get(key, []) if writer[key, n] == at] == numbers, f"appends in the wrong order: {transaction}")


def time_order(transactions):
    """Yields pairs that lead from a to b if a was acknowledged before b began. A chain of the times of all
    acknowledgments keeps their number linear."""
    events = [(t["begin"], False, at) for at, t in enumerate(transactions)]
    events += [(t["end"], True, at) for at, t in enumerate(transactions) if t["type"] == "ok"]
    latest = "start"
    for _, is_end, at in sorted(events):
        if is_end:
            yield at, f"end of {at}"
            yield latest, f"end of {at}"
            latest = f"end of {at}"
        else:
            yield latest, at


def lists(operations, final):
    """Strict serializability: one order of the transactions that took effect explains all reads and respects real time."""
    final = {key: json.loads(text) for key, text in final[0]}
    transactions = applied(operations, lambda o: [n for _, n in o["steps"] if n is not None], [n for v in final.values() for n in v])
    graph = graphlib.TopologicalSorter()
    for before, after in (*data_order(transactions, final), *time_order(transactions)):
        if before != after:
            graph.add(after, before)
    try:
        graph.prepare()
    except graphlib.CycleError as e:
        cycle = [transactions[at] for at in e.args[1][1:] if isinstance(at, int)]
        raise Violation(f"no serial order; a cycle of {len(cycle)} transactions: {cycle[:8]}") from None
    return f"{len(transactions)} transactions on {len(final)} lists are strictly serializable"
