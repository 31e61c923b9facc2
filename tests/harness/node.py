"""One rqlited process, and the ports for it."""
import contextlib
import fcntl
import json
import os
import signal
import socket
import subprocess
import tempfile
import threading
import time

from .client import NETWORK_ERRORS, Client
from .wait import until

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.realpath(__file__))))
REPORTS = ("ERROR: AddressSanitizer", "ERROR: LeakSanitizer", "WARNING: ThreadSanitizer", "runtime error:", "ASSERT failed")

_ports_given, _ports_mutex = set(), threading.Lock()
_ports_file = open(os.path.join(tempfile.gettempdir(), "rqlited-test-ports"), "a", encoding="ascii")


def program(name):
    """The path of a file in the build directory under test (pytest --build)."""
    return os.path.join(os.environ.get("RQ_BUILD") or os.path.join(ROOT, "build", "dev"), name)


def sanitized(binary):
    with open(binary, "rb") as f:
        code = f.read()
    return b"__asan_init" in code or b"__tsan_init" in code


def free_ports(count):
    """Returns unused ports, and reserves them against other test processes until this one exits. They are below the ephemeral
    range, so an outgoing connection cannot take one while its node is down."""
    with open("/proc/sys/net/ipv4/ip_local_port_range", encoding="ascii") as f:
        first = int(f.read().split()[0])
    port, ports = first - 2 - (os.getpid() * 64) % (first - 11000), []
    while len(ports) < count:
        port = port - 1 if port > 10000 else first - 2
        with _ports_mutex, contextlib.suppress(OSError):
            if port not in _ports_given:
                fcntl.lockf(_ports_file, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, port)
                with socket.socket() as s:
                    s.bind(("127.0.0.1", port))
                ports.append(port)
                _ports_given.add(port)
    return ports


class Node:
    """A process with its data directory (`folder`) and log. Attributes may be changed between starts. `wrapper` is a command that
    precedes the program, `env` has additional variables, and `tls` is the ssl.SSLContext for requests."""

    def __init__(self, binary, root, name, ports, flags=(), wrapper=(), host="localhost"):
        self.binary, self.name, self.flags, self.wrapper, self.host = binary, name, list(flags), list(wrapper), host
        self.http, self.raft = ports
        self.folder, self.log_path = os.path.join(root, name), os.path.join(root, name + ".log")
        self.process, self.log_offset, self.env, self.tls = None, 0, {}, None
        self.abandoned = False  # its cluster was closed

    # ---- the process

    def command(self):
        return [*self.wrapper, self.binary, "-node-id", self.name, "-http-addr", f"{self.host}:{self.http}",
                "-raft-addr", f"{self.host}:{self.raft}", *self.flags, self.folder]

    def preload(self, name, **variables):
        """Compiles tests/integration/preload/NAME.c. Later starts have it in LD_PRELOAD, and these variables."""
        library = f"{self.folder}-{name}.so"
        subprocess.run(["cc", "-shared", "-fPIC", "-D_GNU_SOURCE", "-o", library, f"{ROOT}/tests/integration/preload/{name}.c"], check=True)
        self.env = {"LD_PRELOAD": library, "ASAN_OPTIONS": os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0", **variables}
        return self

    def start(self):
        """Returns the node without waiting for it."""
        env = {"TSAN_OPTIONS": f"suppressions={ROOT}/tests/support/tsan.supp", **os.environ, **self.env}
        if self.wrapper:
            env["ASAN_OPTIONS"] = "detect_leaks=0"  # LeakSanitizer needs ptrace, which strace or missing capabilities prevent
        command = self.command()
        supervises = "--" in command  # tests send signals to the whole process group of a supervisor
        with open(self.log_path, "ab") as log:
            self.log_offset = log.tell()
            self.process = subprocess.Popen(command, stdout=log, stderr=log, env=env, start_new_session=supervises)
        return self

    def running(self):
        return self.process is not None and self.process.poll() is None

    def kill(self):
        self.process.kill()
        self.process.wait()

    def pause(self):
        """Returns when all threads have stopped. Until the one that takes the signal gets a core, the others answer requests."""
        self.process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, self.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)

    def resume(self):
        self.process.send_signal(signal.SIGCONT)

    def wait_exit(self, limit_s=30):
        """Returns the seconds until the exit. The status is in process.returncode."""
        began = time.monotonic()
        with contextlib.suppress(subprocess.TimeoutExpired):
            self.process.wait(limit_s)
        assert not self.running(), f"node {self.name} still runs after {limit_s} s:\n{self.tail()}"
        return time.monotonic() - began

    def terminate(self, limit_s=30):
        self.process.send_signal(signal.SIGTERM)
        return self.wait_exit(limit_s)

    def exits_with(self, status, message, limit_s=30):
        """Waits for an exit with this status, after this message. Returns the seconds."""
        seconds = self.wait_exit(limit_s)
        assert self.process.returncode == status, self.log_since_start()
        assert message in self.log_since_start()
        return seconds

    def stat(self):
        """The fields of /proc/PID/stat, from the state on."""
        with open(f"/proc/{self.process.pid}/stat", encoding="ascii") as f:
            return f.read().rsplit(")", 1)[1].split()

    def cpu_seconds(self):
        return sum(map(int, self.stat()[11:13])) / os.sysconf("SC_CLK_TCK")

    def memory_kb(self, kind="VmRSS"):
        """A value of /proc/PID/status."""
        with open(f"/proc/{self.process.pid}/status", encoding="ascii") as f:
            return next(int(line.split()[1]) for line in f if line.startswith(kind))

    # ---- its log

    def log(self, offset=0):
        """The output of all starts."""
        with contextlib.suppress(FileNotFoundError), open(self.log_path, "rb") as f:
            f.seek(offset)
            return f.read().decode(errors="replace")
        return ""

    def log_since_start(self):
        return self.log(self.log_offset)

    def tail(self):
        return self.log()[-3000:]

    # ---- requests

    def client(self, timeout_s=10):
        return Client(self.http, timeout_s, "127.0.0.1" if self.host == "localhost" and not self.tls else self.host, self.tls)

    def request(self, method, path, body=None, timeout_s=10, **options):
        """Client.request() on a new connection."""
        with contextlib.closing(self.client(timeout_s)) as client:
            return client.request(method, path, body, **options)

    def send(self, method, path, body, content_type, timeout_s=10):
        return self.request(method, path, body, timeout_s, headers={"Content-Type": content_type})

    def execute(self, sql, *parameters, timeout_s=30):
        """A write that must succeed. Returns its result."""
        return self.request("POST", "/db/execute", [[sql, *parameters]], timeout_s).result()

    def rows(self, sql, level="none"):
        return self.request("POST", f"/db/query?level={level}", [sql], 60).rows()

    def status(self, key=""):
        """/status, or the part with a path such as "store.raft"."""
        return self.request("GET", "/status" + (f"?key={key}" if key else "")).json()

    def counter(self, name):
        """A value of /debug/vars, such as "store.num_joins"."""
        module, key = name.rsplit(".", 1)
        return self.request("GET", f"/debug/vars?key={module}").json()[module][key]

    def conditions(self, query="?noleader"):
        """{(name, node at fault): condition} of GET /health"""
        return {(each["name"], each["node"]): each for each in json.loads(self.request("GET", "/health" + query).body)["conditions"]}

    def members(self, query="?nonvoters"):
        return self.request("GET", "/nodes" + query, timeout_s=30).json()

    def ready(self):
        with contextlib.suppress(*NETWORK_ERRORS):
            return self.request("GET", "/readyz", timeout_s=2).status == 200
        return False

    def settled(self):
        """Ready, and done with joining: a member is ready before its join request has ended."""
        return "node HTTP API available" in self.log_since_start() and self.ready()

    def wait_ready(self, limit_s=30):
        """Returns the seconds until the node has settled."""
        began = time.monotonic()
        until(lambda: not self.running() or self.settled(), lambda: f"node {self.name} is ready:\n{self.tail()}", limit_s)
        assert self.running(), f"node {self.name} exited with {self.process.returncode}:\n{self.tail()}"
        return time.monotonic() - began
