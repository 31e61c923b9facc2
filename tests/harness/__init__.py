"""The library for everything that starts real nodes: the tests, the benchmarks in tools/bench, and jepsen/run.

    with Cluster("build/dev/rqlited") as cluster:      # in a test: the fixture `cluster`
        nodes = cluster.three()
        nodes[0].execute("CREATE TABLE t(number)")
        with Writers(nodes) as writers:
            wait_leader(nodes).kill()
            ...

The names below are the core, which needs only the standard library. A failed check raises AssertionError. Further modules:

    browser       Chromium, through Selenium         packages     pinned packages that a test installs
    certificates  a certificate authority            random_sql   random schemas and statements
    discovery     DNS, Consul and etcd servers       restore      a cluster during an automatic restore
    documents     a shell for documented commands    stores       object stores
    fake_node     a server with scripted responses   streaming    clients that read slowly
    metrics       a strict parser of /metrics        terminal     a program at a terminal
    checksum      CRC-32C                            librqlite    connections through the VFS
    proxy         a load balancer                    websocket    a client for libSQL's WebSocket
    mount         `rqlite mount`, and programs in it transactions those over several requests
    applications  Gitea and other finished programs  increments   three languages count on mounts
    slowness      slow disks, links and CPUs         fixtures     the recorded data of each release
    hosts         namespaces with their own systemd  tokens       signed tokens
"""
from .client import NETWORK_ERRORS, Client, Response
from .cluster import Cluster, content, leader_of, start_all, wait_equal, wait_equal_bytes, wait_leader, wait_members
from .node import REPORTS, ROOT, Node, free_ports, program, sanitized
from .wait import eventually, in_time, until
from .writers import REFUSED, Writers, check_outcomes

__all__ = ["NETWORK_ERRORS", "REFUSED", "REPORTS", "ROOT", "Client", "Cluster", "Node", "Response", "Writers", "check_outcomes", "content",
           "eventually", "free_ports", "in_time", "leader_of", "program", "sanitized", "start_all", "until", "wait_equal",
           "wait_equal_bytes", "wait_leader", "wait_members"]
