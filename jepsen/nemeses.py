"""Injects faults. Each nemesis records its fault before the injection, verifies the effect, checks the status that the nodes
report (status_check.py), and removes the fault. The columns are name, fault and verified effect.

    kill        SIGKILL of the leader, another node, most nodes, or all       the process has exited
    pause       SIGSTOP longer than an election takes, then SIGCONT           the process was stopped and did not respond
    isolate     one node from all others, both directions                     packets were dropped
    oneway      one direction of one node's links                             packets were dropped
    partial     one link between two nodes; all others stay                   packets were dropped
    halves      a minority from a majority                                    packets were dropped
    transfer    leadership transferred while clients write                    another node leads
    churn       a member removed, wiped and joined again; or wiped only       it left the cluster (or lost its data), then
                                                                              it was a voter again
    mount       SIGKILL of a mount                                            the process has exited

A nemesis is a generator: it yields the seconds to wait, and returns whether it had an effect. Several nemeses can therefore run
at the same time without threads."""
import contextlib
import signal
import time

from cluster import RAFT_PORT
from harness import NETWORK_ERRORS

LINKS = {"isolate", "oneway", "partial", "halves"}  # a packet is dropped once: one of these at a time
LEADER_LOSS_S = 4.0  # two election timeouts and a margin: the longest time that a node may report an unreachable leader
AGAIN_S = 25.0


class Nemesis:
    def __init__(self, name, steps):
        self.name, self.steps = name, steps
        self.begun = self.effective = 0


class UnderWay:
    def __init__(self, nemesis, due):
        self.nemesis, self.due, self.steps, self.begun = nemesis, due, nemesis.steps(), False


class Nemeses:
    def __init__(self, cluster, hosts, history, rng, status_checker, mounts):
        self.cluster, self.hosts, self.history, self.rng, self.status_checker = cluster, hosts, history, rng, status_checker
        self.all = {name: Nemesis(name, getattr(self, name))
                    for name in ("kill", "pause", "isolate", "oneway", "partial", "halves", "transfer", "churn", *(["mount"] if mounts else []))}
        self.mounts = mounts
        self.touched = set()  # nodes that an active nemesis has reserved
        self.hit = set()  # nodes that a fault affected in this round

    def record_event(self, words, **fields):
        self.history(type="nemesis", words=words, **fields)

    def draw(self, names):
        """One, two or three of those that wait for their turn, at most one of them about links."""
        some = self.rng.choice((1, 1, 2, 2, 3))
        drawn = []
        for name in list(names):
            if len(drawn) < some and name not in drawn and not (name in LINKS and LINKS & set(drawn)):
                drawn.append(name)
                names.remove(name)
        return drawn

    def run(self, names):
        """Starts the nemeses with short delays and runs each to its end. No fault remains afterwards."""
        begin = time.monotonic()
        self.hit.clear()
        under_way = [UnderWay(self.all[name], begin + i * self.rng.uniform(0, 1.5)) for i, name in enumerate(names)]
        try:
            while under_way:
                u = min(under_way, key=lambda u: u.due)
                time.sleep(max(0.0, u.due - time.monotonic()))
                if not self.step(u):
                    under_way.remove(u)
        finally:
            for u in under_way:
                u.steps.close()
            self.touched.clear()
            self.remove_faults()

    def step(self, u):
        """False: it has ended."""
        n = u.nemesis
        if not u.begun:
            u.begun = True
            n.begun += 1
            self.record_event("begin", nemesis=n.name)
        try:
            u.due = time.monotonic() + next(u.steps)
            return True
        except StopIteration as end:
            n.effective += bool(end.value)
            self.record_event("end", nemesis=n.name, effective=bool(end.value))
            return False

    def remove_faults(self):
        """Removes all faults, if there are any."""
        self.hosts.heal()
        for node in self.cluster.nodes:
            if node.running():
                node.signal(signal.SIGCONT)
            else:
                if node.ended_by_itself():
                    self.cluster.strange.append(f"{node.name} ended by itself with {node.process.returncode}")
                node.start()

    def left_quorum(self):
        """Returns whether a majority of the nodes was unaffected during this round."""
        return 2 * len(self.hit) < len(self.cluster.nodes)

    def available(self):
        """Returns the running nodes that are neither paused nor reserved by a nemesis."""
        return [n for n in self.cluster.nodes if n.running() and not n.paused() and n not in self.touched]

    def target(self):
        """Chooses an available node, and prefers the leader half of the time. Returns None if no node is available."""
        leader = self.cluster.leader() if self.rng.random() < 0.5 else None
        nodes = self.available()
        if not nodes:
            return None
        if leader in nodes:
            return leader
        return self.rng.choice(nodes)

    def others(self, node):
        return [n for n in self.cluster.nodes if n is not node]

    # ---- processes

    def kill(self):
        nodes = self.available()
        some = min(len(nodes), self.rng.choice([1, 1, 1, len(self.cluster.nodes) // 2 + 1, len(self.cluster.nodes)]))
        first = self.target()
        if not first:
            return False
        targets = [first] + self.rng.sample([n for n in nodes if n is not first], some - 1)
        self.touched.update(targets)
        self.hit.update(targets)
        self.record_event("kill", targets=[n.name for n in targets])
        for node in targets:
            node.kill()
        long = self.rng.random() < 0.5
        yield LEADER_LOSS_S if long else self.rng.uniform(0.1, 2.0)
        gone = all(not n.running() for n in targets)
        if long and 2 * some > len(self.cluster.nodes):
            for node in self.available():
                self.status_checker.leaderless(node)
        for node in targets:
            self.status_checker.unreachable(self.available(), node)
        for node in targets:
            node.start()
        self.touched.difference_update(targets)
        return gone

    def pause(self):
        node = self.target()
        if not node:
            return False
        self.touched.add(node)
        self.hit.add(node)
        self.record_event("pause", targets=[node.name])
        node.signal(signal.SIGSTOP)
        try:
            yield self.rng.uniform(0.3, 4.0)
            stopped = node.paused() and not node.ready()
            self.status_checker.unreachable(self.available(), node)
        finally:
            node.signal(signal.SIGCONT)
        self.touched.discard(node)
        return stopped

    def mount(self):
        mount = self.rng.choice(self.mounts)
        self.record_event("kill", targets=[mount.name])
        if not mount.running():
            self.cluster.strange.append(f"{mount.name} ended by itself with {mount.process.returncode}")
        mount.kill()
        try:
            yield self.rng.uniform(0.1, 2.0)
            return not mount.running()
        finally:
            mount.launch()

    # ---- links

    def partition(self, links, few=()):
        """Blocks the links for a while. few: a minority that is partitioned from all other nodes in both directions."""
        self.record_event("cut", links=[[a.name, b.name] for a, b in links])
        rules = [self.hosts.block(source.number, target.number) for source, target in links]
        try:
            yield (LEADER_LOSS_S if few else 1.0) + self.rng.uniform(0.0, 3.0)
            for node in few:
                self.status_checker.leaderless(node)
                self.status_checker.unreachable([n for n in self.available() if n not in few], node)
        finally:
            dropped = sum(self.hosts.unblock(r) for r in rules)
        return dropped > 0

    def isolate(self):
        node = self.target()
        if not node:
            return False
        self.hit.add(node)
        return (yield from self.partition([p for other in self.others(node) for p in ((node, other), (other, node))], [node]))

    def oneway(self):
        node = self.target()
        if not node:
            return False
        self.hit.add(node)
        if self.rng.random() < 0.5:
            return (yield from self.partition([(node, other) for other in self.others(node)]))
        return (yield from self.partition([(other, node) for other in self.others(node)]))

    def partial(self):
        a, b = self.rng.sample(self.cluster.nodes, 2)
        return (yield from self.partition([(a, b), (b, a)]))

    def halves(self):
        nodes = self.rng.sample(self.cluster.nodes, len(self.cluster.nodes))
        few, most = nodes[:len(nodes) // 2], nodes[len(nodes) // 2:]
        self.hit.update(few)
        return (yield from self.partition([p for a in few for b in most for p in ((a, b), (b, a))], few))

    # ---- the cluster itself

    def leader_within(self, seconds, but=None):
        """Waits for a leader. Other nemeses can delay the election beyond the limit."""
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            leader = self.cluster.leader()
            if leader and leader is not but:
                return leader
            yield 0.1
        return None

    def transfer(self):
        before = yield from self.leader_within(3.0)
        if not before:
            return False
        target = self.rng.choice(self.others(before))
        self.record_event("transfer", targets=[before.name, target.name])
        with contextlib.suppress(*NETWORK_ERRORS):
            before.call("POST", "/leader", {"id": target.name}, 10)
        return (yield from self.leader_within(1.0, before)) is not None

    def removed(self, node):
        """Requests the removal through other nodes for some seconds. Returns whether the node was removed."""
        end = time.monotonic() + 5.0
        while time.monotonic() < end:
            through = self.rng.choice([n for n in self.available() if n is not node] or self.others(node))
            with contextlib.suppress(*NETWORK_ERRORS):
                status, body = through.call("DELETE", "/remove", {"id": node.name}, 5)
                self.record_event("removed" if status == 200 else "not removed", status=status, body=body.decode(errors="replace")[:200])
            leader = yield from self.leader_within(2.0, node)
            if leader and node.name not in (self.cluster.voters(leader) or [node.name]):
                return True
            yield 0.2
        return False

    def churn(self):
        yield from self.leader_within(3.0)
        node = self.target()
        if not node:
            return False
        self.touched.add(node)
        self.hit.add(node)
        first_removed = self.rng.random() < 0.6
        self.record_event("churn", targets=[node.name], removed=first_removed)
        gone = (yield from self.removed(node)) if first_removed else True
        node.kill()
        node.wipe()
        node.join = ",".join(f"{n.host}:{RAFT_PORT}" for n in self.others(node))
        node.start()
        end = time.monotonic() + AGAIN_S
        while time.monotonic() < end:
            leader = self.cluster.leader()
            if leader and leader is not node and node.ready() and node.name in self.cluster.voters(leader):
                self.touched.discard(node)
                return gone
            yield 0.2
        self.touched.discard(node)
        return False
