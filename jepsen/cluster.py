"""Starts and controls rqlited processes, each in a separate network namespace."""
import contextlib
import shutil
import signal
import subprocess

import harness
from harness import NETWORK_ERRORS, until

HTTP_PORT, RAFT_PORT = 4001, 4002
BAD_MESSAGES = ("AddressSanitizer", "LeakSanitizer", "ThreadSanitizer", "runtime error:", "ASSERT failed",
             "is damaged", "checksum")


class Broken(Exception):
    """The cluster violates a requirement. The message names it."""


class Node(harness.Node):
    """A node in the network namespace with its number."""

    def __init__(self, binary, hosts, root, number, flags):
        super().__init__(binary, root, f"n{number}", (HTTP_PORT, RAFT_PORT), flags, host=hosts.addr(number))
        self.hosts, self.number, self.life = hosts, number, 0
        self.killed = False  # by the test
        self.join = None  # addresses, as long as it is no member

    def command(self):
        *command, folder = super().command()
        join = ["-join", self.join, "-join-attempts", "1000", "-join-interval", "500ms"] if self.join else []
        return ["ip", "netns", "exec", self.hosts.name(self.number), *command, *join, folder]

    def start(self):
        self.life, self.killed = self.life + 1, False
        return super().start()

    def paused(self):
        return self.stat()[0] == "T"

    def signal(self, number):
        self.process.send_signal(number)

    def kill(self):
        self.killed = True
        super().kill()

    def ended_by_itself(self):
        return not self.running() and not self.killed

    def wipe(self):
        shutil.rmtree(self.folder, ignore_errors=True)

    def call(self, method, path, body=None, timeout_s=2.0):
        """Returns the status and the body."""
        response = self.request(method, path, body, timeout_s)
        return response.status, response.body

    def json(self, path, timeout_s=2.0):
        """Returns None if the response is missing or cannot be parsed."""
        with contextlib.suppress(*NETWORK_ERRORS, ValueError):
            response = self.request("GET", path, timeout_s=timeout_s)
            return response.json() if response.status == 200 else None
        return None


class Cluster:
    def __init__(self, binary, hosts, root, flags_of):
        """flags_of: for each node."""
        self.nodes = [Node(binary, hosts, root, i, flags_of[i]) for i in range(hosts.count)]
        self.strange = []

    def start(self):
        self.nodes[0].start()
        self.wait_ready([self.nodes[0]])
        for node in self.nodes[1:]:
            node.join = f"{self.nodes[0].host}:{RAFT_PORT}"
            node.start()
        self.wait_ready(self.nodes)
        self.wait_members(len(self.nodes))
        for node in self.nodes:  # a restarted node must find the others through its stored configuration
            node.join = None

    def leader(self):
        """Returns the node with the highest term among those that report the state Leader."""
        found, term = None, -1
        for node in self.nodes:
            raft = node.json("/status?key=store.raft", 1.0) if node.running() and not node.paused() else None
            if raft and raft.get("state") == "Leader" and raft["term"] > term:
                found, term = node, raft["term"]
        return found

    def wait(self, condition, problem, limit_s):
        try:
            return until(condition, problem, limit_s)
        except AssertionError:
            raise Broken(f"{problem} within {limit_s} s") from None

    def wait_ready(self, nodes, limit_s=30):
        for node in nodes:
            self.wait(node.ready, f"{node.name} is not ready", limit_s)

    def wait_leader(self, limit_s=30):
        return self.wait(self.leader, "no leader", limit_s)

    def voters(self, node):
        members = node.json("/nodes?ver=2") or {}
        return [m["id"] for m in members.get("nodes", []) if m.get("voter")]

    def wait_members(self, count, limit_s=30):
        def all_voters():
            leader = self.leader()
            return leader and len(self.voters(leader)) == count
        self.wait(all_voters, f"not {count} voters", limit_s)

    def stop(self):
        """Stops the nodes and returns a list of problems."""
        strange = list(self.strange)
        for node in self.nodes:
            if node.running():
                node.signal(signal.SIGCONT)
                node.signal(signal.SIGTERM)
        for node in self.nodes:
            if node.process is None:
                continue
            try:
                if node.process.wait(20) != 0:
                    strange.append(f"{node.name} ended with {node.process.returncode}")
            except subprocess.TimeoutExpired:
                strange.append(f"{node.name} still runs 20 s after SIGTERM")
                node.kill()
            strange += [f"{node.name}: {line}" for line in node.log().splitlines()
                        if any(text in line for text in BAD_MESSAGES)]
        return strange

    def kill(self):
        for node in self.nodes:
            if node.running():
                node.kill()
