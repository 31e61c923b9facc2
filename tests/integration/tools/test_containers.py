"""Tests D10.5 without a container runtime. Three sets of namespaces (network, host name, /etc/hosts) run the entry point of the
image with the same arguments. The nodes form a cluster by DNS discovery."""
import json
import os
import signal
import subprocess
import time

import pytest

from harness import REPORTS, ROOT

pytestmark = [pytest.mark.root, pytest.mark.needs("ip", "unshare", "curl")]


ENTRY = os.path.join(ROOT, "tools", "deploy", "docker-entrypoint.sh")
NAMES = ("rqlite-0", "rqlite-1", "rqlite-2")
ARGUMENTS = ["-disco-mode=dns", '-disco-config={"name":"rqlite-svc-internal"}', "-bootstrap-expect=3", "-join-interval=1s",
             "-join-attempts=120"]
LIMIT_S = 60


def sh(*arguments):
    subprocess.run(arguments, check=True, timeout=20)


def namespace(name):
    return f"{name}.{os.getpid()}"


def machines(root, cleanups):
    """A bridge, and for each name a network of its own at it."""
    sh("ip", "link", "add", "br0", "type", "bridge")
    sh("ip", "addr", "add", "10.99.0.254/24", "dev", "br0")
    sh("ip", "link", "set", "br0", "up")
    lines = ["127.0.0.1 localhost"]
    for i, name in enumerate(NAMES):
        address = f"10.99.0.{i + 1}"
        sh("ip", "netns", "add", namespace(name))
        cleanups.callback(sh, "ip", "netns", "delete", namespace(name))
        sh("ip", "link", "add", f"v{i}", "type", "veth", "peer", "name", "eth0", "netns", namespace(name))
        sh("ip", "link", "set", f"v{i}", "master", "br0", "up")
        for arguments in (["addr", "add", f"{address}/24", "dev", "eth0"], ["link", "set", "eth0", "up"], ["link", "set", "lo", "up"]):
            sh("ip", "-n", namespace(name), *arguments)
        lines += [f"{address} {name}", f"{address} rqlite-svc-internal"]
    with open(os.path.join(root, "hosts"), "w", encoding="ascii") as f:
        f.write("\n".join(lines) + "\n")


def run(root, name):
    env = dict(os.environ, DATA_DIR=os.path.join(root, name), PATH=os.path.join(root, "bin") + ":" + os.environ["PATH"])
    with open(os.path.join(root, name + ".log"), "wb") as log:
        return subprocess.Popen(["ip", "netns", "exec", namespace(name), "unshare", "-u", "-m", "sh", "-c",
                                 f'hostname {name} && mount --bind {root}/hosts /etc/hosts && exec "$0" "$@"', ENTRY, *ARGUMENTS],
                                stdout=log, stderr=log, env=env)


def members(address):
    done = subprocess.run(["curl", "-s", "-m", "3", f"http://{address}:4001/nodes"], capture_output=True, check=False)
    try:
        return json.loads(done.stdout)
    except ValueError:
        return {}


def log_of(root, name):
    with open(os.path.join(root, name + ".log"), encoding="utf-8", errors="replace") as f:
        return f.read()


def test_same_arguments_form_one_cluster(cluster, own_network):
    if not own_network:
        pytest.skip("it cannot create network namespaces")
    root = cluster.root
    os.mkdir(os.path.join(root, "bin"))
    os.symlink(cluster.binary, os.path.join(root, "bin", "rqlited"))
    machines(root, cluster)
    running = [run(root, name) for name in NAMES]
    try:
        end = time.monotonic() + LIMIT_S
        while True:
            seen = [members(f"10.99.0.{i + 1}") for i in range(3)]
            started = all("connect using the command-line tool" in log_of(root, name) for name in NAMES)
            if started and all(sorted(each) == sorted(NAMES) and all(m["reachable"] for m in each.values()) for each in seen):
                break
            assert time.monotonic() < end, f"no cluster after {LIMIT_S} s: {seen}\n" + log_of(root, NAMES[0])[-2000:]
            time.sleep(0.2)
        assert all(m["voter"] and m["addr"] == f"{name}:4002" for name, m in seen[0].items()), f"{seen[0]}"
        for p in running:
            p.send_signal(signal.SIGTERM)  # the entry point is the daemon by now
        for p in running:
            assert p.wait(30) == 0, f"status {p.returncode}"
        printed = "".join(log_of(root, name) for name in NAMES)
        assert not any(r in printed for r in REPORTS), printed[-3000:]
    finally:
        for p in running:
            if p.poll() is None:
                p.kill()
