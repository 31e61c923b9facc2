#!/usr/bin/env python3
"""How long it takes to form a cluster: from the start of the first process to the first acknowledged write, and until
all nodes are members of it, for 3, 5 and 7 nodes by each method. Prints a table; medians of --rounds.

    tools/bench/cluster_start.py PATH/TO/rqlited [--rounds 3] [--nodes 3,5,7] [--methods NAME,…]

All processes of one cluster run on this machine, so that with more nodes the machine is a part of what is measured.
join: the first node alone, the others at the same time through it. expect: all at the same time, one list. The
discovery services are the stubs of tests/harness/discovery.py, etcd the real server."""
import argparse
import contextlib
import os
import shutil
import statistics
import time

from harness import NETWORK_ERRORS, Cluster, free_ports, wait_members
from harness.discovery import Consul, Etcd, Resolver


def join(cluster, pairs, url):
    first = cluster.node("1", pairs[0]).start()
    target = f"http://localhost:{first.http}" if url else f"localhost:{first.raft}"
    flags = ["-join", target, "-join-interval", "100ms", "-join-attempts", "100"]
    return [first] + [cluster.node(str(i + 1), p, flags).start() for i, p in enumerate(pairs) if i]


def with_flags(cluster, pairs, flags):
    return [cluster.node(str(i + 1), p, flags).start() for i, p in enumerate(pairs)]


def expect(cluster, pairs, url):
    addrs = [f"http://localhost:{h}" if url else f"localhost:{r}" for h, r in pairs]
    return with_flags(cluster, pairs, ["-bootstrap-expect", str(len(pairs)), "-join", ",".join(addrs)])


def dns_srv(cluster, pairs):
    resolver = Resolver({"_rqlite._tcp.rqlite": [("SRV", (r, "here.example")) for _, r in pairs],
                         "here.example": [("A", "127.0.0.1")]})
    return with_flags(cluster, pairs, ["-bootstrap-expect", str(len(pairs)), "-disco-mode", "dns-srv", "-disco-config",
                                       f'{{"servers":"127.0.0.1:{resolver.port}"}}'])


def dns_hosts(cluster, pairs):
    os.environ["RQLITE_DISCO_DNS_HOSTS"] = ",".join(f"localhost:{r}" for _, r in pairs)
    try:
        return with_flags(cluster, pairs, ["-bootstrap-expect", str(len(pairs)), "-disco-mode", "dns"])
    finally:
        del os.environ["RQLITE_DISCO_DNS_HOSTS"]


def store(cluster, pairs, service):
    return with_flags(cluster, pairs, ["-disco-mode", service.mode, "-disco-config", service.config()])


METHODS = {
    "join-raft": lambda cluster, pairs: join(cluster, pairs, False),
    "join-url": lambda cluster, pairs: join(cluster, pairs, True),
    "expect-raft": lambda cluster, pairs: expect(cluster, pairs, False),
    "expect-url": lambda cluster, pairs: expect(cluster, pairs, True),
    "dns": dns_hosts,
    "dns-srv": dns_srv,
    "consul-kv": None,
    "etcd-kv": None,
}


def first_write_s(nodes, began):
    while True:
        for node in nodes:
            with contextlib.suppress(*NETWORK_ERRORS):
                answer = node.request("POST", "/db/execute", ["CREATE TABLE IF NOT EXISTS t(i)"], 5)
                if answer.status == 200 and b"error" not in answer.body:
                    return time.monotonic() - began
        if time.monotonic() - began > 120:
            raise SystemExit("no write succeeded within two minutes")
        time.sleep(0.005)


def form(binary, method, count):
    with Cluster(binary) as cluster:
        service = {"consul-kv": Consul, "etcd-kv": lambda: Etcd(cluster)}.get(method, lambda: None)()
        ports = free_ports(2 * count)
        pairs = [ports[2 * i:2 * i + 2] for i in range(count)]
        began = time.monotonic()
        nodes = store(cluster, pairs, service) if service else METHODS[method](cluster, pairs)
        write_s = first_write_s(nodes, began)
        for node in nodes:
            node.wait_ready(120)
        wait_members(nodes, count)
        all_s = time.monotonic() - began
        if service:
            service.close()
    return write_s, all_s


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("rqlited")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--nodes", default="3,5,7")
    parser.add_argument("--methods", default=",".join(METHODS))
    given = parser.parse_args()
    counts = [int(n) for n in given.nodes.split(",")]
    print("method        " + "".join(f"{n} nodes: first write, all in   " for n in counts))
    for method in given.methods.split(","):
        if method == "etcd-kv" and not shutil.which("etcd"):
            print("etcd-kv       skipped: there is no etcd here")
            continue
        row = f"{method:<14}"
        for count in counts:
            times = [form(given.rqlited, method, count) for _ in range(given.rounds)]
            write_s, all_s = (statistics.median(t[i] for t in times) for i in (0, 1))
            row += f"{write_s:8.2f} s {all_s:10.2f} s          "
        print(row, flush=True)


if __name__ == "__main__":
    main()
