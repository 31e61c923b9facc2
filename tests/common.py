"""Small helpers and markers that several test files share."""
import contextlib
import hashlib
import http.client
import os
import re
import shutil
import subprocess

import pytest

from harness import ROOT, Writers, eventually, start_all, stores, until, wait_leader

BOTH_MODES = pytest.mark.parametrize("flags", [[], ["-on-disk"]], ids=["memory", "disk"])


def request_as(node, method, path, user=None, body=None):
    return node.request(method, path, body, 20, user=user)


def contains(text, *parts):
    return all(part in text for part in parts)


def small_quarantine():
    """With AddressSanitizer, freed memory stays resident. Limits that for the nodes that start after this call."""
    os.environ["ASAN_OPTIONS"] = ":".join(filter(None, (os.environ.get("ASAN_OPTIONS"), "quarantine_size_mb=4")))


def post_file(node, path, target="/db/load", chunked=False):
    """Sends the file as it is read. Returns status and text."""
    with open(path, "rb") as body:
        response = node.request("POST", target, body, 300, headers={} if chunked else {"Content-Length": str(os.path.getsize(path))})
    return response.status, response.text


def row_writer(nodes, first=0):
    """One writer for the table t(id, v). Each write has a new connection to one of the nodes."""
    return Writers(nodes, lambda n: [["INSERT INTO t(id, v) VALUES(?, hex(randomblob(200)))", n]], first=first, roam=True, reconnect=1, timeout_s=5)


def former_program():
    """An rqlited with the operating system's SQLite. Skips the test if there is none."""
    path = os.environ.get("RQ_FORMER", os.path.join(ROOT, "build", "system", "rqlited"))
    if not os.access(path, os.X_OK):
        pytest.skip("it needs $RQ_FORMER, or: cmake -B build/system -G Ninja -DRQ_SQLITE=system -DRQ_SQLITE_ALLOW_KNOWN_BUGS=ON "
                    "&& ninja -C build/system rqlited")
    return path


def errors(node, target, statements):
    """The error of the request, or the errors of its results."""
    answer = node.request("POST", target, statements).json()
    return [answer["error"]] if "error" in answer else [r["error"] for r in answer.get("results", []) if "error" in r]


def query(node, *sql):
    return node.request("POST", "/db/query", list(sql)).json()["results"]


def execute(node, *statements):
    return node.request("POST", "/db/execute", list(statements))


def series(count):
    return f"(WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM c LIMIT {count}) SELECT i FROM c)"


def leader_first(cluster, flags=(), prefix=""):
    """Returns the leader and both followers."""
    members = cluster.three(flags=flags, prefix=prefix)
    leader = wait_leader(members)
    return [leader, *(m for m in members if m is not leader)]


def tree(folder):
    """A hash of all names, contents and times of modification below a folder."""
    found = [(path, os.stat(path).st_mtime_ns, os.path.isfile(path) and stores.read(path))
             for at, _, files in os.walk(folder) for path in [at, *(os.path.join(at, name) for name in files)]]
    return hashlib.sha256(repr(sorted(found)).encode()).hexdigest()


def outcome(node):
    """Starts a node. Returns "ready", or its exit status and its last log line."""
    node.start()
    eventually(lambda: node.process.poll() is not None or node.settled(), node.tail)
    return "ready" if node.process.poll() is None else f"status {node.process.returncode}: {node.log().splitlines()[-1]}"


def with_memory(cluster, name, megabytes):
    """Command in front of a node that limits its memory, page cache included; skips the test if that is not possible."""
    root = "/sys/fs/cgroup/memory" if os.path.isdir("/sys/fs/cgroup/memory") else "/sys/fs/cgroup"
    group = os.path.join(root, f"rqlited-test-{os.getpid()}-{name}")
    limit = os.path.join(group, "memory.limit_in_bytes" if root.endswith("memory") else "memory.max")
    try:
        os.mkdir(group)
        cluster.callback(os.rmdir, group)
        with open(limit, "w", encoding="ascii") as f:
            f.write(str(megabytes << 20))
    except OSError:
        pytest.skip("it cannot create a control group to limit memory")
    return ["sh", "-c", f'echo $$ > {group}/cgroup.procs && exec "$@"', "sh"]


def restart_with(node, flags, snapshot):
    node.terminate() if snapshot else node.kill()
    node.flags = flags
    node.start().wait_ready()


def store_status(node):
    return node.status()["store"]


def repairs(node):
    snapshot = store_status(node)["snapshot"]
    return snapshot["repair"]["begun"] + snapshot["repaired_pages"]


def wait_applied(members):
    index = max(store_status(m)["raft"]["commit_index"] for m in members)
    until(lambda: all(store_status(m)["raft"]["applied_index"] >= index for m in members), lambda: f"index {index} is applied")


def check_everywhere(members, sql, expected):
    """Each node has these rows in its own database, and none needed a repair for that."""
    wait_applied(members)
    for member in members:
        assert member.rows(sql) == expected, f"node {member.name}: {sql}"
    assert [repairs(m) for m in members] == [0] * len(members), "repairs"


def kill_and_start(*members):
    for member in members:
        member.kill()
    start_all(members)


def begin_transaction(node):
    return "/db/transaction/" + node.request("POST", "/db/transaction").json()["transaction"]


def failure_text(node, path, body):
    """The text of a response that reports a failure; None if the request succeeded."""
    if isinstance(body, bytes):
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", node.http, timeout=60)) as connection:
            with contextlib.suppress(ConnectionError):  # the node may respond before it has read the body
                connection.request("POST", path, body, {"Content-Type": "application/octet-stream"})
            answer = connection.getresponse()
            status, text = answer.status, answer.read().decode()
    else:
        answer = node.request("POST", path, body, 60)
        status, text = answer.status, answer.body.decode()
    found = re.search(r'"error":"[^"]*"', text)
    if found:
        return found[0]
    if status != 200:
        return text
    return None


def executed_despite_election(node, sql):
    """One attempt of a write that is safe to repeat. Returns False for status 503 and for the errors of a change of leader
    (docs/reference/errors.md). Any other error fails the test."""
    leader_errors = ("NOT_LEADER", "NOT_READY", "LEADERSHIP_LOST", "REFUSED", "RESET", "TIMEOUT", "CANCELED")
    response = node.request("POST", "/db/execute", [sql], 30)
    if response.status == 503 or response.headers.get("X-Rqlite-Error") in leader_errors:
        print(f"repeating {sql}: {response}")
        return False
    response.result()
    return True


def output_of(*command, **options):
    """Returns the output of a command that must succeed."""
    assert shutil.which(command[0]), f"{command[0]} is not installed: run `tools/prepare tests`"
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=300, check=False, **options)
    assert done.returncode == 0, f"{command}: status {done.returncode}\n{done.stdout[-3000:]}"
    return done.stdout
