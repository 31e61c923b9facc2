"""A namespace of the Kubernetes of up.sh, in which a test follows the guide, and clients for the cluster in it."""
import base64
import contextlib
import itertools
import json
import os
import pathlib
import re
import shutil
import socket
import ssl
import subprocess
import threading
import time

from harness import NETWORK_ERRORS, ROOT, Client, documents, until

DEPLOY = pathlib.Path(ROOT, "docs/use/deploy")
GUIDE = DEPLOY / "kubernetes.md"
LIMIT_S = 400
SMALL = "--set resources.requests.cpu=50m"  # several clusters share the processors


class Logs:
    """The logs of all containers of a namespace. A kubelet deletes each with its pod, so a thread opens them before that."""

    def __init__(self, namespace):
        self.pattern, self.files, self.closing = f"m*/log/pods/{namespace}_*/*/*.log", {}, threading.Event()
        self.thread = threading.Thread(target=self.run)
        self.thread.start()

    def run(self):
        while not self.closing.wait(1):
            with contextlib.suppress(FileNotFoundError):
                for path in set(pathlib.Path(os.environ["WORK"]).glob(self.pattern)) - self.files.keys():
                    self.files[path] = path.open(errors="replace")

    def close(self):
        """Returns all lines, in the order of time."""
        self.closing.set()
        self.thread.join()
        lines = []
        for path, file in self.files.items():
            with file:
                pod = path.parts[-3].split("_")[1]
                lines += [f"{when[:23]} {pod} {text}" for when, text in re.findall(r"^(\S+) \w+ F (\[.*)", file.read(), re.M)]
        return "\n".join(sorted(lines))


class Namespace:
    """folder: the working directory of its commands."""

    def __init__(self, name, folder):
        self.name, self.folder = name, folder
        shutil.copytree(DEPLOY, folder, dirs_exist_ok=True)
        (folder / "tools").symlink_to(f"{ROOT}/tools")
        self.environment = dict(os.environ, HOME=str(folder))
        self.sh("kubectl config view --flatten > kubeconfig; chmod 600 kubeconfig")
        self.environment["KUBECONFIG"] = str(folder / "kubeconfig")
        self.sh(f"kubectl config set-context --current --namespace={name}")
        self.create()

    def create(self):
        self.sh(f"kubectl create namespace {self.name}; kubectl label namespace {self.name} pod-security.kubernetes.io/{{enforce,warn}}=restricted")

    def attempt(self, commands):
        """Runs commands with the shorthands of the guide. Returns the exit status and the output."""
        script = documents.commands_of(GUIDE, "Define shorthands") + commands
        done = subprocess.run(["timeout", str(LIMIT_S), "bash", "-e", "-o", "pipefail", "-c", script], cwd=self.folder, env=self.environment,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
        return done.returncode, done.stdout

    def sh(self, commands):
        status, output = self.attempt(commands)
        assert status == 0, f"{commands}\nended with {status}:\n{output}\n{self.describe()}"
        return output

    def refusal(self, commands):
        status, output = self.attempt(commands)
        assert status != 0, f"{commands}\nhas succeeded:\n{output}"
        return output

    def describe(self):
        return self.attempt("kubectl get pods -o wide; kubectl get events --sort-by=lastTimestamp | tail -n 20")[1]

    def commands_of(self, heading, guide=GUIDE):
        """The commands of a section, with the store and the image of the test."""
        commands = documents.commands_of(guide, heading).replace("https://s3.example.com", os.environ["S3"])
        return commands.replace('"path": "', f'"path": "{self.name}/').replace("--set image.repository=registry.example.com/rqlited", SMALL)

    def follow(self, *headings):
        return self.sh("".join(map(self.commands_of, headings)))

    def get(self, what):
        return json.loads(self.sh(f"kubectl get {what} -o json"))

    def secret(self, name):
        return {key: base64.b64decode(value).decode() for key, value in self.get(f"secret {name}")["data"].items()}

    def pods(self, app="rqlite"):
        return {pod["metadata"]["name"]: pod for pod in self.get(f"pods -l app={app}")["items"]}

    def pod_ids(self):
        return {pod["metadata"]["uid"] for pod in self.pods().values()}

    def zones(self, app="rqlite"):
        zones = {node["metadata"]["name"]: node["metadata"]["labels"]["topology.kubernetes.io/zone"] for node in self.get("nodes")["items"]}
        return sorted(zones[pod["spec"]["nodeName"]] for pod in self.pods(app).values())

    def wait(self, condition, description):
        def slowly():
            time.sleep(1)
            return condition()
        return until(slowly, lambda: f"{description}\n{self.describe()}", LIMIT_S, NETWORK_ERRORS)


class Service:
    """The way of an application to the cluster. user, ca: the names of secrets; ca None: without TLS."""

    def __init__(self, namespace, name="rqlite-svc", user="rqlite-user-app", ca="rqlite-tls"):
        self.name, self.address = name, namespace.get(f"service {name}")["spec"]["clusterIP"]
        self.user, self.tls = namespace.secret(user)["user"], None
        if ca:
            self.trust(namespace.secret(ca)["ca.crt"])
        namespace.wait(self.is_routed, "kube-proxy knows the pods of the Service")

    def is_routed(self):
        with socket.socket() as connection:
            connection.settimeout(2)
            return connection.connect_ex((self.address, 4001)) == 0

    def trust(self, authorities):
        """New connections check the name of the Service against these CAs. The test itself has no DNS."""
        name = self.name

        class Context(ssl.SSLContext):
            def wrap_socket(self, sock, server_hostname):
                return super().wrap_socket(sock, server_hostname=name)

        context = Context(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(cadata=authorities)
        self.tls = context

    def client(self, address=None):
        return contextlib.closing(Client(4001, 30, address or self.address, self.tls))

    def request(self, method, path, body=None, address=None):
        with self.client(address) as client:
            return client.request(method, path, body, user=self.user)

    def sql(self, statement):
        return self.request("POST", "/db/request", [statement]).rows()

    def certificate(self, address=None):
        with self.client(address) as client:
            client.connect()
            return ssl.DER_cert_to_PEM_cert(client.connection.sock.getpeercert(binary_form=True))

    def members(self):
        """Whether each member is a voter, by its ID."""
        return {name: member["voter"] for name, member in self.request("GET", "/nodes?nonvoters").json().items()}


class Load:
    """Four clients send requests until the end of the block: writes and reads, on kept and on new connections. No request is repeated.
    None may fail, and the cluster must have all writes afterwards."""

    numbers = itertools.count()

    def __init__(self, service, title, pause_s=0.1):
        self.service, self.title, self.pause_s = service, title, pause_s
        self.written, self.failures, self.durations, self.stopping = [], [], [], threading.Event()
        self.threads = [threading.Thread(target=self.run, args=kind) for kind in itertools.product([True, False], repeat=2)]

    def __enter__(self):
        self.service.sql("CREATE TABLE IF NOT EXISTS t(number INTEGER PRIMARY KEY)")
        self.began = time.monotonic()
        for thread in self.threads:
            thread.start()
        return self

    def send(self, client, writes):
        number = next(self.numbers)
        path, sql = ("/db/execute", f"INSERT INTO t VALUES({number})") if writes else ("/db/query", "SELECT max(number) FROM t")
        response = client.request("POST", path, [sql], user=self.service.user)
        try:
            response.result()
        except AssertionError:
            raise AssertionError(f"release {response.headers['X-Rqlite-Version']}: {response.text}") from None
        if writes:
            self.written.append(number)

    def run(self, writes, keeps_connection):
        with self.service.client() as client:
            while not self.stopping.wait(self.pause_s):
                began, client.tls = time.monotonic(), self.service.tls
                try:
                    self.send(client, writes)
                except (*NETWORK_ERRORS, AssertionError) as error:
                    self.failures.append(f"{time.strftime('%T', time.gmtime())} {writes=} {keeps_connection=}: {error!r}")
                self.durations.append(time.monotonic() - began)
                if not keeps_connection:
                    client.close()

    def check_rows(self, service):
        assert self.written
        assert not set(self.written) - {number for number, in service.sql("SELECT number FROM t")}, "lost writes"

    def __exit__(self, error, *_):
        time.sleep(2)  # for the clients of a pod that has just gone
        self.stopping.set()
        for thread in self.threads:
            thread.join()
        print(f"{self.title}: {time.monotonic() - self.began:.0f} s, {len(self.durations)} requests, {len(self.failures)} failed, "
              f"the longest took {max(self.durations):.2f} s", *self.failures[:20], sep="\n")
        if not error:
            self.check_rows(self.service)  # first, so that a failed request does not hide a lost write
            assert not self.failures
