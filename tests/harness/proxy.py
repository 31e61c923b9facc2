"""A load balancer in front of nodes."""
import os
import shutil
import socket
import subprocess
import unittest


def round_robin(cluster, nodes):
    """HAProxy sends each request to the next node that accepts a connection. Returns its port."""
    return _start(cluster, nodes, "option redispatch 1")


def with_health_checks(cluster, nodes, interval):
    """HAProxy sends each request to the next node that is ready, and never tries another one. Returns its port."""
    return _start(cluster, nodes, "retries 0", "option httpchk GET /health", "timeout check 10s", f"default-server check inter {interval}")


def _start(cluster, nodes, *settings):
    if not shutil.which("haproxy"):
        raise unittest.SkipTest("the program haproxy is not installed")
    listener = cluster.enter_context(socket.create_server(("127.0.0.1", 0)))
    path = os.path.join(cluster.root, "haproxy.cfg")
    with open(path, "w", encoding="ascii") as f:
        print("global", "maxconn 400", "listen nodes", f"bind fd@{listener.fileno()}", "mode http", "balance roundrobin", *settings,
              "timeout connect 10s", "timeout client 2m", "timeout server 2m",
              *(f"server {n.name} 127.0.0.1:{n.http}" for n in nodes), sep="\n", file=f)
    haproxy = cluster.enter_context(subprocess.Popen(["haproxy", "-db", "-f", path], pass_fds=[listener.fileno()]))
    cluster.callback(haproxy.kill)
    return listener.getsockname()[1]
