"""Cases 41 to 44: messages name the real cause, and the real tools accept the files that we ship."""
import concurrent.futures
import contextlib
import glob
import http.client
import json
import os
import re
import resource
import shutil
import signal
import socket
import sqlite3
import subprocess
import time

from cases import case
from discovery import Resolver
from https import Certificates
from nodes import Client, until, want

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
# Without capabilities, the modes of files also restrict root.
UNPRIVILEGED = ["setpriv", "--bounding-set=-all", "--inh-caps=-all"] if os.geteuid() == 0 else []


def containing(*parts):
    def contains(text):
        return all(part in text for part in parts)
    contains.__doc__ = "a text with " + " and ".join(map(repr, parts))
    return contains


def run(*command, **options):
    """Returns the output of a command that must succeed."""
    want(shutil.which(command[0]), f"{command[0]} is not installed: run `tools/prepare tests`")
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=300, check=False, **options)
    want(done.returncode == 0, f"{command}: status {done.returncode}\n{done.stdout[-3000:]}")
    return done.stdout


def ready(field, name="1", **options):
    node = field.node(name, **options).start()
    node.wait_ready()
    return node


def shell_of(field):
    return os.path.join(os.path.dirname(field.binary), "rqlite")


# ---- 41 ----

def many_descriptors():
    """Returns a wrapper after which each new descriptor of the program is above 1023."""
    return ["bash", "-c", 'ulimit -Sn 2048 && for ((i = 3; i < 1100; i++)); do eval "exec $i</dev/null"; done; exec "$@"', "-"]


@case(41, "DNS discovery with more than 1,024 open descriptors", quick=True)
def dns_with_many_descriptors(check, field):
    for mode in ("dns", "dns-srv"):
        node = field.node(mode, wrapper=many_descriptors())
        with contextlib.closing(Resolver({"n.example": [("A", "127.0.0.1")],
                                          "_db._tcp.n.example": [("SRV", (node.raft, "n.example"))]})) as resolver:
            config = {"name": "n.example", "port": node.raft, "service": "db", "servers": f"127.0.0.1:{resolver.port}"}
            node.flags = ["-disco-mode", mode, "-bootstrap-expect", "2", "-disco-config", json.dumps(config)]
            node.start()
            found = f"[127.0.0.1:{node.raft}]"
            until(lambda: found in node.words() or node.process.poll() is not None, node.tail)
            check(f"{mode}: exit status", None, node.process.poll())


@case(41, "sibling: the shell with more than 1,024 open descriptors; no program calls select()", quick=True)
def shell_with_many_descriptors(check, field):
    node = ready(field)
    check("output", containing("42"), run(*many_descriptors(), shell_of(field), "-H", "localhost", "-p", str(node.http), "-e", "SELECT 6*7"))
    sources = glob.glob(os.path.join(ROOT, "src", "**", "*.[ch]"), recursive=True)
    check("files that use fd_set", [], [path for path in sources if re.search(r"\bfd_set\b", open(path, encoding="utf-8").read())])


# ---- 42 ----

def refusal(node):
    """Starts a node that must end with status 1. Returns the lines that follow its launch command."""
    node.start()
    until(lambda: node.process.poll() is not None, node.tail)
    want(node.process.returncode == 1, f"status {node.process.returncode}:\n{node.tail()}")
    text = re.split(r"launch command: .*\n", node.words()[node.words_from:])[-1]
    want("I/O error" not in text, text)
    return [line for line in text.splitlines() if line]


def check_refusal(check, what, node, path, reason):
    check(what, containing(path, reason), next((line for line in refusal(node)[::-1] if reason in line), node.tail()))


@case(42, "a data directory that cannot be used", quick=True)
def unusable_directory(check, field):
    closed, plain, loop = (os.path.join(field.root, name) for name in ("closed", "plain", "loop"))
    os.mkdir(closed, 0o555)
    open(plain, "wb").close()
    os.symlink(loop, loop)
    node = field.node("1", wrapper=UNPRIVILEGED)
    for node.folder, reason in ((closed, "permission denied"), (closed + "/missing/data", "permission denied"),
                                (plain, "not a directory"), (plain + "/data", "not a directory"),
                                (loop + "/data", "too many levels of symbolic links"),
                                (closed + "/" + "n" * 300, "file name too long")):
        check_refusal(check, node.folder[len(field.root):][:30], node, node.folder[:100], reason)
    node = field.node("2", wrapper=["unshare", "-rm", "sh", "-c", 'mount -t tmpfs -o ro none "$0" && exec "$@"', closed])
    node.folder = closed
    if subprocess.run([*node.wrapper, "true"], check=False).returncode == 0:
        check_refusal(check, "read-only", node, closed, "read-only file system")
    else:
        print("  skipped: this user cannot mount a read-only file system")


@case(42, "sibling: a vacuumed backup in a directory that is not writable", quick=True)
def unwritable_copy(check, field):
    node = ready(field, wrapper=UNPRIVILEGED)
    os.chmod(node.folder, 0o555)
    check("the error", containing(node.folder, "permission denied"), node.ask("GET", "/db/backup?vacuum").body.decode())
    os.chmod(node.folder, 0o755)


@case(42, "sibling: each file of a data directory without permissions", quick=True)
def unusable_files(check, field):
    node = ready(field, flags=["-on-disk"], wrapper=UNPRIVILEGED)
    node.execute("CREATE TABLE t(a)")
    node.terminate()
    for pattern in ("lock", "raft", "raft/hard.a", "raft/*.seg", "image", "image/*.keys", "image/*.main.sums"):
        path = sorted(glob.glob(os.path.join(node.folder, pattern)))[0]
        mode = os.stat(path).st_mode
        os.chmod(path, 0)
        lines = refusal(node)
        os.chmod(path, mode)
        check(pattern, containing(path, "permission denied"), "\n".join(line for line in lines if "permission denied" in line))
        check("the last error", containing("permission denied"), [line for line in lines if "failed to" in line][-1])
    node.start().wait_ready()
    check("the table", [[0]], node.rows("SELECT count(*) FROM t"))


@case(42, "sibling: files and ports of flags that cannot be used", quick=True)
def unusable_flags(check, field):
    cert, key = Certificates(field.root).make("node")
    closed, secret = os.path.join(field.root, "closed"), os.path.join(field.root, "secret")
    os.mkdir(closed, 0o555)
    os.close(os.open(secret, os.O_CREAT, 0))
    os.mkdir(secret + "s", 0)
    for i, (path, flags) in enumerate((
            (closed, ["-on-disk", "-on-disk-path", closed + "/db.sqlite"]), (closed, ["-on-disk", "-on-disk-path", closed + "/a/db.sqlite"]),
            (secret, ["-auth", secret]), (secret, ["-http-cert", cert, "-http-key", secret]),
            (secret, ["-node-cert", secret, "-node-key", key]), (secret, ["-auto-backup", secret]), (secret, ["-auto-restore", secret]),
            (secret, ["-cdc-config", secret]), (secret, ["-extensions-path", secret]), (secret, ["-extensions-path", secret + "s/a.so"]),
            (secret, ["-disco-mode", "dns", "-bootstrap-expect", "3", "-disco-config", secret]))):
        check_refusal(check, flags[-2], field.node(str(i), flags=flags, wrapper=UNPRIVILEGED), path, "permission denied")
    with open("/proc/sys/net/ipv4/ip_unprivileged_port_start", encoding="ascii") as f:
        forbidden = int(f.read()) > 1
    with socket.create_server(("127.0.0.1", 0)) as taken:
        ports = [(taken.getsockname()[1], "address already in use")] + [(1, "permission denied")] * forbidden
        for flag in ("-http-addr", "-raft-addr"):
            for port, reason in ports:
                node = field.node(f"p{flag}{port}", flags=[flag, f"127.0.0.1:{port}"], wrapper=UNPRIVILEGED)
                check_refusal(check, flag, node, f"127.0.0.1:{port}", reason)


@case(42, "sibling: the shell names the reason why it cannot open a file", quick=True)
def shell_files(check, field):
    node, path = ready(field), os.path.join(field.root, "1.log", "x")
    for words in (["-f", path], ["-e", f".sysdump {path}"]):
        done = subprocess.run([shell_of(field), "-H", "localhost", "-p", str(node.http), *words], capture_output=True, text=True,
                              timeout=30, check=False)
        check(words[0], containing(f"open {path}: not a directory"), done.stdout + done.stderr)


@case(42, "sibling: a running node reaches its limits of open files and of file size", quick=True)
def limits_while_running(check, field):
    node = ready(field, flags=["-on-disk"])
    node.execute("CREATE TABLE t(a)")
    client = Client(node.http, 30)
    backup = client.ask("GET", "/db/backup").body
    before = resource.prlimit(node.process.pid, resource.RLIMIT_NOFILE)
    resource.prlimit(node.process.pid, resource.RLIMIT_NOFILE, (3, before[1]))
    client.connection.request("POST", "/db/load", backup, {"Content-Type": "application/octet-stream"})
    check("load", containing(node.folder, "too many open files"), client.connection.getresponse().read().decode())
    resource.prlimit(node.process.pid, resource.RLIMIT_NOFILE, before)
    client.close()
    node.execute("INSERT INTO t VALUES(1)")
    resource.prlimit(node.process.pid, resource.RLIMIT_FSIZE, (50000, 50000))
    with contextlib.suppress(OSError, http.client.HTTPException):
        node.ask("POST", "/db/execute", [["INSERT INTO t VALUES(?)", "x" * 100000]])
    check("exit status", 1, node.process.wait(30))
    check("log", containing(node.folder, "file too large"), node.words().splitlines()[-2])


@case(42, "no signal ends the node without a log line", quick=True)
def signals(check, field):
    node = ready(field)
    for number, name in ((signal.SIGPIPE, None), (signal.SIGXFSZ, None), (signal.SIGHUP, "hangup"), (signal.SIGALRM, "alarm clock"),
                         (signal.SIGUSR1, "user defined signal 1"), (signal.SIGUSR2, "user defined signal 2")):
        node.process.send_signal(number)
        until(lambda: not name or f'received signal "{name}"' in node.words() or node.process.poll() is not None, node.tail)
        check(f"ready after {number.name}", True, node.ready())
    node.process.send_signal(signal.SIGQUIT)
    check("exit status after SIGQUIT", 0, node.process.wait(30))
    check("log", containing('received signal "quit"', "rqlite server stopped"), node.tail())
    node.start().wait_ready()
    resource.prlimit(node.process.pid, resource.RLIMIT_CORE, (0, 0))
    node.process.send_signal(signal.SIGSYS)
    check("exit status after SIGSYS", -signal.SIGSYS, node.process.wait(30))
    check("log", containing("ended by signal SIGSYS"), node.words().splitlines()[-1])


@case(42, "-version names the commit", quick=True)
def version(check, field):
    commit = ready(field).ask("GET", "/status").json()["build"]["commit"]
    if os.path.exists(os.path.join(ROOT, ".git")):
        check("kind of the object in /status", "commit\n", run("git", "-C", ROOT, "cat-file", "-t", commit.removesuffix("-dirty")))
    check("rqlited", containing(f"commit {commit},"), run(field.binary, "-version"))
    check("rqlite", containing(f"commit {commit},"), run(shell_of(field), "--version"))


@case(42, "sibling: the commit of a changed checkout, a worktree, an archive and a container's context", quick=True)
def commit_of_each_source(check, field):
    tree, linked, unpacked, context = (os.path.join(field.root, name) for name in ("tree", "linked", "tree/unpacked", "context"))
    script, header = "tools/cmake/commit.cmake", os.path.join(field.root, "commit.h")
    env = {name: value for name, value in os.environ.items() if not name.startswith(("GIT_", "RQ_COMMIT"))}

    def git(*words):
        return run("git", "-C", tree, "-c", "user.name=n", "-c", "user.email=n@example.com", *words, env=env).strip()

    def commit_of(source):
        run("cmake", f"-DSOURCE={source}", f"-DOUTPUT={header}", "-P", os.path.join(source, script), env=env)
        with open(header, encoding="ascii") as f:
            return f.read().split('"')[1]

    os.makedirs(os.path.join(tree, "tools/cmake"))
    shutil.copy(os.path.join(ROOT, ".gitattributes"), tree)
    with open(os.path.join(ROOT, script), encoding="utf-8") as f, open(os.path.join(tree, script), "w", encoding="utf-8") as copy:
        copy.write(re.sub(r'archived "\w+"', 'archived "$Format:%H$"', f.read()))  # this tree may itself be from an archive
    git("init")
    git("add", ".")
    for message in ("first", "second"):
        git("commit", "--allow-empty", "-m", message)
        check(message, git("rev-parse", "HEAD"), commit_of(tree))
    written = os.stat(header).st_mtime_ns
    head = commit_of(tree)
    check("time of the header for the same commit", written, os.stat(header).st_mtime_ns)
    git("worktree", "add", "--detach", linked, "HEAD~")
    check("worktree", git("rev-parse", "HEAD~"), commit_of(linked))
    git("archive", "--prefix=unpacked/", "-o", "a.tar", "HEAD~")
    run("tar", "xf", "a.tar", cwd=tree)
    check("archive", git("rev-parse", "HEAD~"), commit_of(unpacked))
    shutil.copytree(tree, context, ignore=lambda folder, names: set(names) - {"HEAD", "refs"} if folder.endswith(".git") else [])
    os.mkdir(os.path.join(context, ".git/objects"))
    check("what .dockerignore leaves", head, commit_of(context))
    with open(os.path.join(tree, script), "a", encoding="utf-8") as f:
        f.write("\n")
    check("changed", head + "-dirty", commit_of(tree))


# ---- 43 ----

@case(43, "kubectl parses the manifest", quick=True)
def manifest(check, field):
    template = "{.kind} {..readinessProbe.httpGet.path} {..livenessProbe.httpGet.path};"
    found = run("kubectl", "label", "--local", "-f", os.path.join(ROOT, "docs/use/deploy/kubernetes.yaml"), "a=b", "-o",
                f"jsonpath={template}", env=dict(os.environ, HOME=field.root, KUBECONFIG=os.devnull))
    check("objects and probes", "Service  ;Service  ;PodDisruptionBudget  ;StatefulSet /readyz /readyz?noleader;", found)


@case(43, "sibling: alerts, systemd unit, manual pages and completion in their tools", quick=True)
def other_files(check, field):
    check("promtool", containing("SUCCESS"), run("promtool", "check", "rules", "docs/use/deploy/alerts.yaml", cwd=ROOT))
    check("mandoc", "", run("mandoc", "-Tlint", "-Wwarning", *glob.glob(os.path.join(ROOT, "docs/man/*.1"))))
    unit = os.path.join(field.root, "rqlited.service")
    with open(os.path.join(ROOT, "tools/deploy/rqlited.service"), encoding="utf-8") as f, open(unit, "w", encoding="utf-8") as copy:
        copy.write(f.read().replace("/usr/bin/rqlited", field.binary))
    check("systemd-analyze", [], [line for line in run("systemd-analyze", "verify", unit).splitlines() if "rqlited" in line])
    complete = '. tools/completion/rqlite && COMP_WORDS=(rqlite --level lin) COMP_CWORD=2 && _rqlite && echo "${COMPREPLY[@]}"'
    check("bash", "linearizable\n", run("bash", "-c", complete, cwd=ROOT))


@case(43, "the image installs CA certificates and the libraries of rqlited", quick=True)
def image_packages(check, field):
    with open(os.path.join(ROOT, "tools/deploy/Dockerfile"), encoding="utf-8") as f:
        last_stage = f.read().split("\nFROM ")[-1].replace("\\\n", " ")
    installed = "".join(re.findall(r"--no-install-recommends ([^&\n]*)", last_stage)).split()
    linked = re.findall(r"NEEDED.*\[(.*)\]", run("readelf", "-d", field.binary))
    needed = {"ca-certificates"}
    for library in linked:
        if not re.match(r"lib(c|m|gcc_s|[a-z]+san)\.|ld-", library):  # of the base image, or of a sanitizer
            package = run("dpkg-query", "-S", f"*/{run('gcc', '-print-multiarch').strip()}/{library}").split(":")[0]
            needed.add(package.removesuffix("t64").replace("libcares", "libc-ares"))  # the name in Debian 12
    check("missing packages", [], sorted(needed - set(installed)))


@case(43, "the release preset compiles for arm64", quick=True)
def arm64(check, field):
    """Builds the modules that need no library but the C library and zlib's header. util has the only code for one processor."""
    build = os.path.join(field.root, "arm64")
    run("cmake", "--preset", "release", "-B", build, "-DCMAKE_C_COMPILER=aarch64-linux-gnu-gcc", "-DCMAKE_SYSTEM_NAME=Linux",
        "-DCMAKE_SYSTEM_PROCESSOR=aarch64", "-DRQ_WERROR=ON", "-DBUILD_TESTING=OFF", cwd=ROOT)
    run("cmake", "--build", build, "--target", "rq_util", "rq_json", "rq_http", "rq_sql", "-j2")
    check("machine", {"AArch64"}, set(re.findall(r"Machine: +(.*)", run("readelf", "-h", os.path.join(build, "librq_util.a")))))


# ---- 44 ----

def listed(response, name):
    return {word.strip().lower() for word in response.getheader(name, "").split(",")}


def exchange(node, method, path, headers, body=None):
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", node.http, timeout=30)) as connection:
        connection.request(method, path, body, {"Origin": "https://app.example", **headers})
        return connection.getresponse()


@case(44, "CORS allows the headers and methods of the API", quick=True)
def cors(check, field):
    for name, flags in (("behind-proxy", []), ("with-flag", ["-http-allow-origin", "https://app.example"])):
        node = ready(field, name, flags=flags)
        preflight = exchange(node, "OPTIONS", "/db/transaction", {"Access-Control-Request-Method": "DELETE"})
        check("methods that are not allowed", set(), {"get", "post", "delete"} - listed(preflight, "Access-Control-Allow-Methods"))
        check("headers that are not allowed", set(), {"content-type", "authorization", "idempotency-key", "last-event-id",
                                                      "x-libsql-client-version"} - listed(preflight, "Access-Control-Allow-Headers"))
    for _ in range(2):
        write = exchange(node, "POST", "/db/execute", {"Content-Type": "application/json", "Idempotency-Key": "k"}, '["CREATE TABLE t(a)"]')
    check("replayed", "true", write.getheader("Idempotency-Replayed"))
    sent = {name.lower() for name, _ in write.getheaders() if not re.match("Access-Control-|Content-|Date", name)}
    check("headers that a page cannot read", set(), sent - listed(write, "Access-Control-Expose-Headers"))


@contextlib.contextmanager
def external_reader(node):
    """Keeps a read transaction on the file of the node. Yields the text that names it as a cause."""
    path = os.path.join(node.folder, "db.sqlite")
    with contextlib.closing(sqlite3.connect(path, isolation_level=None)) as connection:
        connection.execute("BEGIN")
        connection.execute("SELECT * FROM t").fetchall()
        yield containing("another process has a read transaction open on " + path)


def on_disk(field):
    node = ready(field, flags=["-on-disk"])
    node.execute("CREATE TABLE t(a)")
    return node


@case(44, "POST /snapshot, VACUUM, backups and a stop beside a read transaction of another process", quick=True)
def snapshot_beside_reader(check, field):
    """O7.6"""
    node = on_disk(field)
    with external_reader(node) as cause:
        node.execute("INSERT INTO t VALUES(1)")
        for attempt in ("first", "second"):
            answer = node.ask("POST", "/snapshot", timeout_s=15)
            check(f"{attempt} status", 500, answer.status)
            check(f"{attempt} error", cause, answer.body.decode())
        check("log", cause, node.tail())
        node.execute("VACUUM")
        for query in ("", "?vacuum", "?fmt=sql"):
            check(f"backup{query}", 200, node.ask("GET", "/db/backup" + query).status)
    node.execute("INSERT INTO t VALUES(2)")
    until(lambda: node.ask("POST", "/snapshot").status == 200, node.tail)
    with external_reader(node):
        node.execute("INSERT INTO t VALUES(3)")
        node.terminate(limit_s=15)
        check("exit status", 0, node.process.returncode)
    node.start().wait_ready()
    check("rows", [[1], [2], [3]], node.rows("SELECT a FROM t"))


@case(44, "sibling: /db/load and /boot beside a read transaction of another process", quick=True)
def load_beside_reader(check, field):
    node = on_disk(field)
    empty = node.ask("GET", "/db/backup").body
    for path in ("/db/load", "/boot"):
        with external_reader(node) as cause:
            node.execute("INSERT INTO t VALUES(1)")
            with concurrent.futures.ThreadPoolExecutor() as pool:
                load = pool.submit(node.send, "POST", path, empty, "application/octet-stream", timeout_s=15)
                time.sleep(1)
                check("a write behind the load is answered", True, bool(node.ask("POST", "/db/execute", ["DELETE FROM t WHERE 0"], 15).body))
                check(path, cause, load.result().body.decode())
            check("a read", [[1]], node.rows("SELECT a FROM t", level="weak"))
            write = node.ask("POST", "/db/execute", ["INSERT INTO t VALUES(2)"])
            check("status of a write", 503, write.status)
            check("its error", cause, write.body.decode())
        until(lambda: node.rows("SELECT a FROM t") == [], node.tail)
