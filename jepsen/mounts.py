"""Mounts of the cluster, and transactions of SQLite programs on them. The mounts reach all nodes, as the other clients do."""
import contextlib
import os

from harness import REPORTS
from harness.mount import Mount, Program, SqlError, unavailable
from workloads import ANSWER_LIMIT_S, Refused, Unknown


def missing(rqlite):
    """Returns why there can be no mounts, or None."""
    if not os.path.exists(rqlite):
        return f"{rqlite} does not exist"
    return unavailable() and f"FUSE is not available: {unavailable()}"


class Mounts(contextlib.ExitStack):
    """Takes the place of a harness.Cluster for the mounts in `all`. close() removes them."""

    def __init__(self, rqlite, root, nodes, count):
        super().__init__()
        self.root, self.keep = root, False
        urls = [f"http://{node.host}:{node.http}" for node in nodes]
        self.all = [Mount(self, ",".join(urls[i:] + urls[:i]), f"m{i}", ["--timeout", f"{ANSWER_LIMIT_S:.0f}s"]) for i in range(count)]
        for mount in self.all:
            mount.binary = rqlite

    def stop(self):
        """Stops the mounts and returns a list of problems."""
        problems = []
        for mount in self.all:
            mount.terminate(60)
            if mount.process.returncode or any(report in mount.log() for report in REPORTS):
                problems.append(f"{mount.name} ended with {mount.process.returncode}: {mount.tail()}")
        return problems


class Connection:
    """A program on a mount, with the methods of transactions.Transaction. It is started again after an I/O error."""

    def __init__(self, mount, prefix):
        self.name, self.program = mount.name, None
        self.uri = f"{mount.path}/{os.path.basename(prefix) or 'default'}.db?mode=rw"  # never create a file while nothing is mounted
        self.commits, self.damage = 0, []

    def run(self, sql, failure=Refused):
        try:
            if not self.program:
                self.program = Program(self.uri)
                self.program(f"PRAGMA busy_timeout={1000 * ANSWER_LIMIT_S:.0f}")
            return self.program(sql)
        except (SqlError, OSError) as e:
            if "malformed" in str(e):  # "not a database" is the placeholder, while nothing is mounted
                self.damage.append(f"{self.name}: {e}")
            if "database is locked" in str(e) or "abort due to ROLLBACK" in str(e):
                raise Refused(str(e)) from None
            self.close()
            raise failure(str(e)) from None

    def begin(self, mode):
        self.run("BEGIN IMMEDIATE" if mode == "write" else "BEGIN")

    def rows(self, sql, *numbers):
        for i, number in enumerate(numbers, 1):
            sql = sql.replace(f"?{i}", str(number)) if f"?{i}" in sql else sql.replace("?", str(number), 1)
        return self.run(sql)

    def commit(self):
        self.run("COMMIT", Unknown)
        self.commits += 1

    def rollback(self):
        if self.program:
            with contextlib.suppress(Refused):
                self.run("ROLLBACK")

    def close(self):
        if self.program:
            self.program.close()
        self.program = None
