"""Compares the status that nodes report with the injected faults.

    a node is killed, paused or partitioned    /nodes of any other node reports it as unreachable
    a node has no contact with a majority      /readyz, /readyz?sync and /leader return 503; /status names no leader
    all faults are removed                     all nodes name the same leader; every member is reachable; /readyz?sync returns 200

During a fault, a missing response is not a violation: another nemesis may affect that node."""
import contextlib
import json
import time

from cluster import Broken
from harness import NETWORK_ERRORS

ASK_S = 1  # timeout of /nodes for contacting the other nodes
LIMIT_S, RECOVERY_LIMIT_S = 5.0, 40.0


class WrongStatus(Broken):
    """A node reported a wrong status."""


class StatusChecker:
    def __init__(self, cluster, history, rng):
        self.cluster, self.history, self.rng = cluster, history, rng
        self.held = {"unreachable": 0, "leaderless": 0, "mended": 0}
        self.slowest = (0.0, "")  # the longest recovery, and the last condition that it met

    @staticmethod
    def answer(node, path):
        """Returns (status, body), or None if the node does not respond."""
        with contextlib.suppress(*NETWORK_ERRORS):
            return node.call("GET", path, timeout_s=2.0 + 2 * ASK_S)
        return None

    def wait(self, name, what, limit_s):
        """Polls what(), which returns None (correct), False (cannot be checked) or a message (not correct yet). Returns the
        last message."""
        begin, last = time.monotonic(), ""
        while True:
            words = what()
            if words is None:
                self.held[name] += 1
                return last
            if words is False:
                return last
            last = words
            if time.monotonic() > begin + limit_s:
                self.history(type="nemesis", words="untrue", said=words)
                raise WrongStatus(f"{words}, after {limit_s:g} s")
            time.sleep(0.1)

    def unreachable(self, requesters, node):
        if not requesters:
            return
        requester = self.rng.choice(requesters)

        def what():
            given = self.answer(requester, f"/nodes?ver=2&nonvoters&timeout={ASK_S}s")
            if not given or given[0] != 200:
                return False
            reported = [m for m in json.loads(given[1])["nodes"] if m["id"] == node.name]
            if not reported:
                return False
            if reported[0]["reachable"] or reported[0]["leader"] or not reported[0].get("error"):
                return f"/nodes of {requester.name} reports for the unreachable node {node.name}: {reported[0]}"
            return None

        self.wait("unreachable", what, LIMIT_S)

    def leaderless(self, node):
        def what():
            responses = {path: self.answer(node, path) for path in ("/readyz", "/readyz?sync&timeout=1s", "/leader", "/status")}
            if not all(responses.values()) or responses["/status"][0] != 200:
                return False
            store = json.loads(responses["/status"][1])["store"]
            if "raft" not in store:
                return False
            good = [path for path in list(responses)[:3] if responses[path][0] != 503]
            if good:
                return f"{node.name}, which has no contact with a majority, answers {good[0]} with {responses[good[0]]}"
            if store["raft"]["state"] == "Leader" or store["leader"]["node_id"] or store["leader"]["addr"]:
                return f"{node.name}, which has no contact with a majority, is {store['raft']['state']} and its leader {store['leader']}"
            return None

        self.wait("leaderless", what, LIMIT_S)

    # ---- after all faults are removed

    def disagreement(self):
        """Returns None if all nodes are ready and report the same members and leader, else a message."""
        names = [n.name for n in self.cluster.nodes]
        leaders = set()
        for node in self.cluster.nodes:
            for path in ("/readyz?sync&timeout=2s", "/readyz"):
                given = self.answer(node, path)
                if not given or given[0] != 200:
                    return f"{node.name} answers {path} with {given}"
            members = node.json(f"/nodes?ver=2&nonvoters&timeout={ASK_S}s", 4.0)
            status = node.json("/status?key=store", 4.0)
            if not members or not status:
                return f"{node.name} does not report its members"
            reported = members["nodes"]
            if [m["id"] for m in reported] != names or not all(m["voter"] and m["reachable"] for m in reported):
                return f"/nodes of {node.name} reports {reported}"
            leaders |= {m["id"] for m in reported if m["leader"]} | {status["leader"]["node_id"]}
            if sum(m["leader"] for m in reported) != 1 or (status["raft"]["state"] == "Leader") != (status["leader"]["node_id"] == node.name):
                return f"{node.name} is {status['raft']['state']}, its leader {status['leader']}, its members {reported}"
        return None if len(leaders) == 1 else f"leaders are {sorted(leaders)}"

    def wait_recovered(self):
        """Waits until the cluster has recovered."""
        begin = time.monotonic()
        last = self.wait("mended", self.disagreement, RECOVERY_LIMIT_S)
        for node in self.cluster.nodes:
            node.join = None
        took_s = time.monotonic() - begin
        self.history(type="nemesis", words="mended", after_s=round(took_s, 2), last=last[:400])
        self.slowest = max(self.slowest, (took_s, last))
