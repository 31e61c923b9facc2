"""When the operating system refuses something, the message names the real cause."""
import contextlib
import glob
import os
import re
import resource
import signal
import socket
import subprocess

import pytest

from common import contains
from harness import NETWORK_ERRORS, program, until
from harness.certificates import Certificates

# Without capabilities, the modes of files also restrict root.
UNPRIVILEGED = ["setpriv", "--bounding-set=-all", "--inh-caps=-all"] if os.geteuid() == 0 else []


def refusal(node):
    """Starts a node that must end with status 1. Returns the lines that follow its launch command."""
    node.start()
    until(lambda: node.process.poll() is not None, node.tail)
    assert node.process.returncode == 1, f"status {node.process.returncode}:\n{node.tail()}"
    text = re.split(r"launch command: .*\n", node.log_since_start())[-1]
    assert "I/O error" not in text, text
    return [line for line in text.splitlines() if line]


def check_refusal(what, node, path, reason):
    assert contains(next((line for line in refusal(node)[::-1] if reason in line), node.tail()), path, reason), what


def test_unusable_data_directory(cluster):
    closed, plain, loop = (os.path.join(cluster.root, name) for name in ("closed", "plain", "loop"))
    os.mkdir(closed, 0o555)
    open(plain, "wb").close()
    os.symlink(loop, loop)
    node = cluster.node("1", wrapper=UNPRIVILEGED)
    for node.folder, reason in ((closed, "permission denied"), (closed + "/missing/data", "permission denied"),
                                (plain, "not a directory"), (plain + "/data", "not a directory"),
                                (loop + "/data", "too many levels of symbolic links"),
                                (closed + "/" + "n" * 300, "file name too long")):
        check_refusal(node.folder[len(cluster.root):][:30], node, node.folder[:100], reason)


def test_directory_of_another_user(cluster):
    node = cluster.start(flags=["-on-disk"])
    node.terminate()
    os.chmod(os.path.join(node.folder, "owned"), 0)
    node.wrapper = UNPRIVILEGED
    check_refusal("owned", node, node.folder, "permission denied")
    assert "Move it away" not in node.log_since_start()


def test_data_directory_on_a_read_only_file_system(cluster):
    closed = os.path.join(cluster.root, "closed")
    os.mkdir(closed, 0o555)
    node = cluster.node("2", wrapper=["unshare", "-rm", "sh", "-c", 'mount -t tmpfs -o ro none "$0" && exec "$@"', closed])
    node.folder = closed
    if subprocess.run([*node.wrapper, "true"], check=False).returncode != 0:
        pytest.skip("this user cannot mount a read-only file system")
    check_refusal("read-only", node, closed, "read-only file system")


def test_vacuumed_backup_in_an_unwritable_directory(cluster):
    node = cluster.start(wrapper=UNPRIVILEGED)
    os.chmod(node.folder, 0o555)
    assert contains(node.request("GET", "/db/backup?vacuum").body.decode(), node.folder, "permission denied"), "the error"
    os.chmod(node.folder, 0o755)


def test_each_data_file_without_permissions(cluster):
    node = cluster.start(flags=["-on-disk"], wrapper=UNPRIVILEGED)
    node.execute("CREATE TABLE t(a)")
    node.terminate()
    for pattern in ("lock", "raft", "raft/hard.a", "raft/*.seg", "snapshot", "snapshot/*.keys", "snapshot/*.main.sums"):
        path = sorted(glob.glob(os.path.join(node.folder, pattern)))[0]
        mode = os.stat(path).st_mode
        os.chmod(path, 0)
        lines = refusal(node)
        os.chmod(path, mode)
        assert contains("\n".join(line for line in lines if "permission denied" in line), path, "permission denied"), pattern
        assert "permission denied" in [line for line in lines if "failed to" in line][-1], "the last error"
    node.start().wait_ready()
    assert node.rows("SELECT count(*) FROM t") == [[0]], "the table"


def test_unusable_files_and_ports_in_flags(cluster):
    cert, key = Certificates(cluster.root).make("node")
    closed, secret = os.path.join(cluster.root, "closed"), os.path.join(cluster.root, "secret")
    os.mkdir(closed, 0o555)
    os.close(os.open(secret, os.O_CREAT, 0))
    os.mkdir(secret + "s", 0)
    for i, (path, flags) in enumerate((
            (closed, ["-on-disk", "-on-disk-path", closed + "/db.sqlite"]), (closed, ["-on-disk", "-on-disk-path", closed + "/a/db.sqlite"]),
            (secret, ["-auth", secret]), (secret, ["-http-cert", cert, "-http-key", secret]),
            (secret, ["-node-cert", secret, "-node-key", key]), (secret, ["-auto-backup", secret]), (secret, ["-auto-restore", secret]),
            (secret, ["-cdc-config", secret]), (secret, ["-extensions-path", secret]), (secret, ["-extensions-path", secret + "s/a.so"]),
            (secret, ["-disco-mode", "dns", "-bootstrap-expect", "3", "-disco-config", secret]))):
        check_refusal(flags[-2], cluster.node(str(i), flags=flags, wrapper=UNPRIVILEGED), path, "permission denied")
    with open("/proc/sys/net/ipv4/ip_unprivileged_port_start", encoding="ascii") as f:
        forbidden = int(f.read()) > 1
    with socket.create_server(("127.0.0.1", 0)) as taken:
        ports = [(taken.getsockname()[1], "address already in use")] + [(1, "permission denied")] * forbidden
        for flag in ("-http-addr", "-raft-addr"):
            for port, reason in ports:
                node = cluster.node(f"p{flag}{port}", flags=[flag, f"127.0.0.1:{port}"], wrapper=UNPRIVILEGED)
                check_refusal(flag, node, f"127.0.0.1:{port}", reason)


def test_shell_says_why_it_cannot_open_a_file(cluster):
    node, path = cluster.start(), os.path.join(cluster.root, "1.log", "x")
    for arguments in (["-f", path], ["-e", f".sysdump {path}"]):
        done = subprocess.run([program("rqlite"), "-H", "localhost", "-p", str(node.http), *arguments], capture_output=True, text=True,
                              timeout=30, check=False)
        assert f"open {path}: not a directory" in done.stdout + done.stderr, arguments[0]


def test_running_node_reaches_limits_of_open_files_and_file_size(cluster):
    node = cluster.start(flags=["-on-disk"])
    node.execute("CREATE TABLE t(a)")
    client = node.client(30)
    backup = client.request("GET", "/db/backup").body
    before = resource.prlimit(node.process.pid, resource.RLIMIT_NOFILE)
    resource.prlimit(node.process.pid, resource.RLIMIT_NOFILE, (3, before[1]))
    client.connection.request("POST", "/db/load", backup, {"Content-Type": "application/octet-stream"})
    assert contains(client.connection.getresponse().read().decode(), node.folder, "too many open files"), "load"
    resource.prlimit(node.process.pid, resource.RLIMIT_NOFILE, before)
    client.close()
    node.execute("INSERT INTO t VALUES(1)")
    resource.prlimit(node.process.pid, resource.RLIMIT_FSIZE, (50000, 50000))
    with contextlib.suppress(*NETWORK_ERRORS):
        node.request("POST", "/db/execute", [["INSERT INTO t VALUES(?)", "x" * 100000]])
    assert node.process.wait(30) == 1, "exit status"
    assert contains(node.log().splitlines()[-2], node.folder, "file too large"), "log"


def test_no_signal_stops_the_node_without_a_log_line(cluster):
    node = cluster.start()
    for number, name in ((signal.SIGPIPE, None), (signal.SIGXFSZ, None), (signal.SIGHUP, "hangup"), (signal.SIGALRM, "alarm clock"),
                         (signal.SIGUSR1, "user defined signal 1"), (signal.SIGUSR2, "user defined signal 2")):
        node.process.send_signal(number)
        until(lambda: not name or f'received signal "{name}"' in node.log() or node.process.poll() is not None, node.tail)
        assert node.ready(), f"ready after {number.name}"
    node.process.send_signal(signal.SIGQUIT)
    assert node.process.wait(30) == 0, "exit status after SIGQUIT"
    assert contains(node.tail(), 'received signal "quit"', "rqlite server stopped"), "log"
    node.start().wait_ready()
    resource.prlimit(node.process.pid, resource.RLIMIT_CORE, (0, 0))
    node.process.send_signal(signal.SIGSYS)
    assert node.process.wait(30) == -signal.SIGSYS, "exit status after SIGSYS"
    assert "ended by signal SIGSYS" in node.log().splitlines()[-1], "log"


@pytest.mark.needs("mkpasswd")
@pytest.mark.parametrize("method", ["yescrypt", "gost-yescrypt", "scrypt", "sha512crypt", "sha256crypt", "md5crypt"])
def test_hash_that_is_not_bcrypt(cluster, method):
    hashed = subprocess.check_output(["mkpasswd", "-m", method, "secret"], text=True, timeout=30).strip()
    plain = "$5$kQ7!vR2#mZ9$wX4&nB8*tL1^pD6@hF3%"  # as a password manager generates it
    users = cluster.write_json("users", [{"username": "a", "password": plain}, {"username": "b", "password": hashed}])
    cluster.node("1", flags=["-auth", users]).start().exits_with(1, "password is a hash, but not bcrypt")
