"""The workload `databases`: clients create a database, add tables, drop it, and create it again under the same name.

Each name has one client, which reads it after each change. A change with an unknown outcome can take effect at any later
time, so it is the last one of its name. Other names are left at random, existing or dropped. All are read again at the end."""
import json

import checkers
from workloads import Refused, Requester, Unknown, Workload

TABLES = "SELECT name FROM sqlite_schema ORDER BY rowid"


def tables_of(requester, name):
    """None: there is no such database."""
    status, body = requester.post(f"/databases/{name}/db/query?level=linearizable", [TABLES])
    if status == 404:
        return None
    if status != 200 or b'"error"' in body:
        raise Refused(f"{status} {body[:200]!r}")
    return [table for table, in json.loads(body)["results"][0].get("values", [])]


def change(requester, name, f, table):
    if f == "fill":
        status, body = requester.post(f"/databases/{name}/db/execute", [f"CREATE TABLE {table}(v)"])
    else:
        status, body = requester.post(f"/databases/{name}", method="PUT" if f == "create" else "DELETE")
    if status // 100 != 2 or b'"error"' in body:
        raise (Refused if status in (404, 409, 503) else Unknown)(f"{status} {body[:200]!r}")


class Databases(Workload):
    name = "databases"
    check = staticmethod(checkers.databases)
    PAUSE_S = 0.1  # a creation costs much more than the operations of other workloads

    def __init__(self, nodes, history, clients, seed, _prefix):
        super().__init__(nodes, history, clients, seed, "")
        self.names, self.current = [], {}  # for each process: its name, and whether that exists

    def record(self, requester, run, **fields):
        self.history.write(type="invoke", node=requester.node.number, **fields)
        try:
            ended = {"type": "ok", "tables": run()}
        except (Refused, Unknown) as e:
            ended = {"type": "info" if isinstance(e, Unknown) and fields["f"] != "read" else "fail", "words": str(e)[:120]}
        self.history.write(**fields, **ended)
        return ended["type"]

    def step(self, rng, process, requesters):
        if process not in self.current or rng.random() < 0.05:
            self.current[process] = f"n{self.number()}", False
            self.names.append(self.current[process][0])
        (name, exists), table = self.current[process], f"t{self.number()}"
        f, writer, reader = rng.choice(("fill", "fill", "drop")) if exists else "create", requesters[0], rng.choice(requesters)
        ended = self.record(writer, lambda: change(writer, name, f, table), process=process, f=f, name=name, table=table)
        if ended == "ok":
            self.current[process] = name, f != "drop"
            self.record(reader, lambda: tables_of(reader, name), process=process, f="read", name=name)
        self.stopping.wait(self.PAUSE_S)
        return ended

    def finish(self, _node):
        self.history.write(type="invoke", process=0, f="final")
        try:
            rows = [[name, tables_of(r, name)] for r in (Requester(n, "") for n in self.nodes) for name in self.names]
            self.history.write(type="ok", process=0, f="final", rows=rows)
        except (Refused, Unknown) as e:
            self.strange.append(f"the databases could not be read at the end: {e}")
