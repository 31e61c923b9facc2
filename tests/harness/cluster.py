"""Several nodes: their temporary directory, their start, and waiting until they agree."""
import contextlib
import http.client
import json
import os
import shutil
import subprocess
import tempfile
import time

from .client import NETWORK_ERRORS, Canceled
from .node import REPORTS, Node, free_ports
from .wait import eventually, until


class Cluster(contextlib.ExitStack):
    """A temporary directory (`root`, below $RQ_TEST_FOLDER if that is set) and the nodes in it. At the end of its `with` block it
    kills the nodes and checks their logs for REPORTS. The directory is kept after a failure, or if `keep` is set."""

    def __init__(self, binary):
        super().__init__()
        self.binary, self.nodes, self.keep = os.path.abspath(binary), [], False
        self.root = tempfile.mkdtemp(prefix="rqlited-test.", dir=os.environ.get("RQ_TEST_FOLDER") or None)

    def __exit__(self, kind, *details):
        for node in self.nodes:
            node.abandoned = True
            if node.running():
                node.kill()
        super().__exit__(kind, *details)
        reports = [f"node {n.name}: {line}" for n in self.nodes for line in n.log().splitlines() if any(r in line for r in REPORTS)]
        if kind or reports or self.keep:
            print(f"folders and logs are kept in {self.root}", flush=True)
        else:
            shutil.rmtree(self.root, ignore_errors=True)
        assert not reports, "\n".join(reports)

    def node(self, name, ports=None, flags=(), wrapper=()):
        """Adds a node without starting it."""
        self.nodes.append(Node(self.binary, self.root, name, ports or free_ports(2), flags, wrapper))
        return self.nodes[-1]

    def start(self, name="1", ports=None, flags=(), wrapper=()):
        """Adds a node and waits until it is ready."""
        return start_all([self.node(name, ports, flags, wrapper)])[0]

    def start_then_add(self, name, flags):
        """Adds a node that gets these flags only after it has created its cluster, which it would not do beside their store."""
        node = self.start(name)
        node.terminate()
        node.flags = list(flags)
        return start_all([node])[0]

    def three(self, flags=(), prefix=""):
        """Three ready nodes, started together as in the README: the second and third join through the HTTP address of the first."""
        first = self.node(f"{prefix}1", flags=flags)
        return start_all([first, *(self.node(f"{prefix}{i}", flags=[*flags, "-join", f"http://localhost:{first.http}"]) for i in (2, 3))])

    def three_by_join(self):
        """Three ready nodes. The second and third join through the Raft address of the first when it is ready."""
        first = self.start("1")
        return [first, *start_all([self.node(name, flags=["-join", f"localhost:{first.raft}"]) for name in "23"])]

    def expecting(self, count, url=False, expect=None, more=()):
        """Adds nodes without starting them. All have -bootstrap-expect, and the addresses of the first `expect` of them."""
        nodes = [self.node(str(i + 1)) for i in range(count)]
        addresses = [f"http://localhost:{n.http}" if url else f"localhost:{n.raft}" for n in nodes[:expect]]
        for node in nodes:
            node.flags = ["-bootstrap-expect", str(len(addresses)), "-join", ",".join(addresses), *more]
        return nodes

    def write_json(self, name, value):
        """Writes a file into the directory and returns its path."""
        with open(os.path.join(self.root, name), "w", encoding="utf-8") as f:
            json.dump(value, f)
        return f.name

    def credentials(self, name, *users):
        """Writes a credentials file and returns the flag for it."""
        return ["-auth", self.write_json(name, users)]

    def secret(self):
        """Writes a secret for the nodes and returns the flag for it."""
        return ["-node-secret-file", self.write_json("secret", "a" * 32)]

    def run(self, *arguments, timeout_s=10):
        """Runs the program until it exits. Returns status, stdout and stderr."""
        done = subprocess.run([self.binary, *arguments], capture_output=True, text=True, timeout=timeout_s, check=False)
        return done.returncode, done.stdout, done.stderr


def start_all(nodes):
    """Starts the nodes together, waits until all are ready, and returns them."""
    for node in nodes:
        node.start()
    for node in nodes:
        node.wait_ready()
    return nodes


def leader_of(nodes):
    """Returns the node that reports itself as leader in /status, or None."""
    for node in nodes:
        with contextlib.suppress(*NETWORK_ERRORS, KeyError, ValueError):
            if node.request("GET", "/status", timeout_s=2).json()["store"]["raft"]["state"] == "Leader":
                return node
    return None


def wait_leader(nodes, limit_s=10):
    return until(lambda: leader_of(nodes), "a leader", limit_s)


def wait_members(nodes, count, query="?nonvoters"):
    """Waits until each node lists this many members, all reachable, and the same leader. Returns the list of the first node."""
    def agree():
        lists = [n.members(query) for n in nodes]
        leaders = [[name for name, m in each.items() if m["leader"]] for each in lists]
        return (all(len(each) == count and all(m["reachable"] for m in each.values()) for each in lists)
                and len(leaders[0]) == 1 and all(each == leaders[0] for each in leaders) and lists[0])
    return eventually(agree, lambda: f"{count} members: {[n.members(query) for n in nodes]}")


def content(node):
    """The schema and every row of every table, in order, as this node holds them."""
    schema = node.rows("SELECT type, name, tbl_name, sql FROM sqlite_schema ORDER BY name")
    tables = [name for kind, name, *_ in schema if kind == "table"]
    return schema, {t: node.rows(f'SELECT rowid, * FROM "{t}" ORDER BY rowid') for t in tables}


def wait_equal(nodes, limit_s=60):
    """Waits until all nodes have equal content, and returns it."""
    def equal():
        held = [content(n) for n in nodes]
        return held[0] if all(h == held[0] for h in held) else time.sleep(0.08)  # reading all rows is expensive
    canceled_by_load = [Canceled, http.client.IncompleteRead]  # before the response has begun, or within it
    return until(equal, lambda: f"equal rows: {[(n.name, t, len(r)) for n in nodes for t, r in content(n)[1].items()]}", limit_s, canceled_by_load)


def wait_equal_bytes(nodes, limit_s=30):
    """Waits until all nodes have applied the same entries. Their databases must then have equal checksums and bytes, without a
    repair. No client may write meanwhile."""
    def checksums():
        return [n.status("store.checksum") for n in nodes]

    until(lambda: len({c["index"] for c in checksums()}) == 1, lambda: f"equal applied indexes: {checksums()}", limit_s)
    assert len({c["value"] for c in checksums()}) == 1, f"the checksums differ: {checksums()}"
    files = [n.request("GET", "/db/backup?noleader", timeout_s=60) for n in nodes]
    assert all(f.status == 200 and f.body == files[0].body for f in files), f"the files differ: {[(f.status, len(f.body)) for f in files]}"
    for node in nodes:
        assert node.status("store.snapshot.repair.begun") == 0, f"node {node.name} needed a repair:\n{node.tail()}"
