"""kill -9 of nodes at random moments of an automatic restore (reference/backups.md, "Restores", facts O2.10 and O2.11).

Each round starts a new cluster with one object for -auto-restore and -auto-backup. The cluster is a single node, three nodes with
-bootstrap-expect, or a first node and two that join it without -auto-restore. Once or twice the leader, any node or all nodes are
killed and started again. Meanwhile a client writes. Required: no node is ready or accepts a write without the data, every
acknowledged write stays, and the backup is at all times unchanged or newer, and has all writes in the end.

--seed and the number of a round determine its choices."""
import random
import time

from harness import Cluster, leader_of, program, until
from harness.restore import BEGUN, Restore, database


def kill(restore, rng):
    """Kills nodes and starts them again. Returns the phase of the restore."""
    target = rng.choice(["leader", "leader", "any", "all"])
    if target == "all":
        victims = restore.nodes
    elif target == "leader" and (leader := leader_of(restore.nodes)):
        victims = [leader]
    else:
        victims = [rng.choice(restore.nodes)]
    for node in victims:
        node.kill()
    if restore.logged("auto-restored successfully"):
        phase = "after the load"
    elif restore.logged(BEGUN):
        phase = "during the load"
    else:
        phase = "before the load"
    restore.observe_for(rng.choice([0, 0.3, 2]))
    for node in victims:
        node.start()
    return phase


def run_round(cluster, rng, data, load_s):
    shape = rng.choice(["single", "bootstrap", "bootstrap", "join"])
    restore = Restore(cluster, shape, data, rng.choice([[], ["-on-disk"]]))
    for node in restore.nodes:
        node.start()
    phases = []
    for _ in range(rng.choice([1, 1, 2])):
        # Most kills are timed from the start of a load, because the time before it varies much.
        if rng.random() < 0.8:
            until(lambda: restore.observe() or restore.acknowledged or any(BEGUN in n.log_since_start() for n in restore.nodes),
                  lambda: "no load begins:\n" + "\n".join(n.tail() for n in restore.nodes), 90)
        restore.observe_for(rng.uniform(0, load_s[len(restore.nodes)]))
        phases.append(kill(restore, rng))
    restore.finish()
    return shape, phases


def measure_load(binary, shape, data):
    """Seconds of an undisturbed load."""
    with Cluster(binary) as cluster:
        restore = Restore(cluster, shape, data)
        for node in restore.nodes:
            node.start()
        until(lambda: restore.logged(BEGUN), lambda: "no load begins", 90)
        began = time.monotonic()
        until(lambda: restore.logged("auto-restored successfully"), lambda: "the load does not end", 90)
        return time.monotonic() - began


def test_kills_during_a_restore(options):
    binary, data = program("rqlited"), database(options.megabytes or 10)
    load_s = {1: measure_load(binary, "single", data), 3: measure_load(binary, "bootstrap", data)}
    for number in range(1, 1 + (options.rounds or 3)):
        with Cluster(binary) as cluster:
            shape, phases = run_round(cluster, random.Random(f"{options.seed} {number}"), data, load_s)
        print(f"round {number}: {shape}, killed {' and '.join(phases)}", flush=True)
