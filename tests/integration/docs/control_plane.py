"""The real control plane of Kubernetes, and a substitute for its kubelet that runs the pods of rqlited as local processes.

Both need root, and a network namespace of their own."""
import base64
import contextlib
import http.client
import itertools
import json
import os
import shutil
import ssl
import subprocess
import threading
import time

from common import output_of
from harness import NETWORK_ERRORS, ROOT, Client, eventually, program, until

HOST = "10.9.0.1"  # the address of the test in the network of the pods
CORE = "/api/v1/namespaces/default"
TOKEN = "token-of-the-test"


class ControlPlane(contextlib.ExitStack):
    """folder: for its data and logs, and for the file `kubeconfig`."""

    def __init__(self, folder):
        super().__init__()
        self.folder = folder

    def spawn(self, *command):
        """The process ends with the control plane."""
        with open(self.folder / f"{command[0]}.log", "ab") as log:
            process = self.enter_context(subprocess.Popen(command, cwd=self.folder, stdout=log, stderr=log))
        self.callback(process.kill)

    def start(self):
        output_of("sh", "-ec", f"ip link add pods address 02:00:00:00:00:01 type bridge; ip address add {HOST}/24 dev pods; ip link set pods up")
        output_of("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=api", "-addext", f"subjectAltName=IP:{HOST}",
                  "-keyout", "api.key", "-out", "api.pem", cwd=self.folder)
        self.tls = ssl.create_default_context(cafile=self.folder / "api.pem")
        (self.folder / "tokens").write_text(f"{TOKEN},admin,1,system:masters\n")
        (self.folder / "kubeconfig").write_text(json.dumps({
            "clusters": [{"name": "test", "cluster": {"server": f"https://{HOST}:6443", "certificate-authority": "api.pem"}}],
            "users": [{"name": "admin", "user": {"token": TOKEN}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}], "current-context": "test"}))
        self.spawn("etcd")
        self.spawn("kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", f"--advertise-address={HOST}", "--token-auth-file=tokens",
                   "--tls-cert-file=api.pem", "--tls-private-key-file=api.key", "--service-account-key-file=api.key",
                   "--service-account-signing-key-file=api.key", "--service-account-issuer=https://test", "--allow-privileged",
                   "--service-cluster-ip-range=10.10.0.0/24", "--disable-admission-plugins=TaintNodesByCondition")
        eventually(lambda: self.call("GET", CORE)["kind"] == "Namespace", "the API server starts", 300)
        shared = ["--kubeconfig=kubeconfig", "--leader-elect=false", "--secure-port=0"]
        self.spawn("kube-scheduler", *shared)
        self.spawn("kube-controller-manager", *shared,
                   "--controllers=statefulset,disruption,endpointslice,serviceaccount,persistentvolume-binder,pvc-protection,garbagecollector")
        until(lambda: self.call("GET", f"{CORE}/serviceaccounts")["items"], "the controllers start", 300)

    def call(self, method, path, body=None):
        """Returns the object of the response. That of an error has the HTTP status in `code`."""
        kind = "application/strategic-merge-patch+json" if method == "PATCH" else "application/json"
        with contextlib.closing(http.client.HTTPSConnection(HOST, 6443, timeout=60, context=self.tls)) as connection:
            connection.request(method, path, body and json.dumps(body), {"Authorization": f"Bearer {TOKEN}", "Content-Type": kind})
            return json.load(connection.getresponse())

    def pods(self):
        time.sleep(0.2)  # all callers poll
        return self.call("GET", f"{CORE}/pods")["items"]

    def add_machine(self, name, zone):
        """A machine with two volumes. Only their objects exist."""
        labels = {"kubernetes.io/hostname": name, "topology.kubernetes.io/zone": zone}
        self.call("POST", "/api/v1/nodes", {"metadata": {"name": name, "labels": labels}, "status": {"capacity": {"cpu": "4", "memory": "8Gi", "pods": "9"}}})
        for number in range(2):
            self.call("POST", "/api/v1/persistentvolumes", {
                "metadata": {"name": f"{name}-{number}"},
                "spec": {"capacity": {"storage": "1Ti"}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": "/unused"}}})

    def endpoints(self, service):
        """The endpoints that DNS and kube-proxy would use for a Service."""
        slices = self.call("GET", f"/apis/discovery.k8s.io/v1/endpointslices?labelSelector=kubernetes.io/service-name={service}")["items"]
        return [endpoint for part in slices for endpoint in part["endpoints"] or [] if endpoint["conditions"]["ready"]]


class Pod(threading.Thread):
    """Runs the container of one pod, from its start until its deletion. A restart of the container fails the test."""

    def __init__(self, plane, description, number):
        super().__init__()
        self.plane, self.name, self.spec = plane, description["metadata"]["name"], description["spec"]
        self.container, = self.spec["containers"]
        self.number, self.address, self.root = number, f"10.9.0.{number}", plane.folder / f"pod-{number}"
        self.deleted, self.test_ended = threading.Event(), threading.Event()

    def volume(self, name):
        """Returns the directory of a volume."""
        source, = (volume for volume in self.spec["volumes"] if volume["name"] == name)
        folder = self.plane.folder / f"volume-{self.number}-{name}"
        if claim := source.get("persistentVolumeClaim"):
            folder = self.plane.folder / self.plane.call("GET", f"{CORE}/persistentvolumeclaims/{claim['claimName']}")["spec"]["volumeName"]
        folder.mkdir(exist_ok=True)
        os.chown(folder, 0, self.spec["securityContext"]["fsGroup"])
        folder.chmod(0o2755 if "secret" in source else 0o2775)
        if secret := source.get("secret"):
            for key, value in self.plane.call("GET", f"{CORE}/secrets/{secret['secretName']}")["data"].items():
                (folder / key).write_bytes(base64.b64decode(value))
                (folder / key).chmod(secret["defaultMode"])
        return folder

    def prepare(self, sandbox):
        """Gives the namespaces of that process their address and files, and sets `enter`, the prefix for commands in the container."""
        until(lambda: os.readlink(f"/proc/{sandbox}/exe").endswith("sleep"), "the namespaces exist")
        output_of("sh", "-ec", f"ip link add pod{self.number} type veth peer name eth0 netns {sandbox}; ip link set pod{self.number} master pods up")
        mounts = {path: path for path in ("/usr", "/bin", "/lib", "/lib64", "/dev", "/proc") if os.path.exists(path)}
        mounts |= {"/etc": self.plane.folder / "etc", "/image": self.plane.folder / "image"}
        mounts |= {mount["mountPath"]: self.volume(mount["name"]) for mount in self.container["volumeMounts"]}
        script = [f"hostname {self.name}", f"ip address add {self.address}/24 dev eth0", "ip link set eth0 up", "ip link set lo up"]
        script += [f"mkdir -p {self.root}{path}; mount --rbind {source} {self.root}{path}" for path, source in mounts.items()]
        namespaces = ["nsenter", f"--target={sandbox}", "--net", "--uts", "--mount"]
        output_of(*namespaces, "sh", "-ec", "\n".join(script))
        self.enter = [*namespaces, "chroot", "--userspec={runAsUser}:{runAsGroup}".format(**self.spec["securityContext"]), str(self.root),
                      "env", "-i", "PATH=/image:/bin", f"KUBERNETES_SERVICE_HOST={HOST}", *("{name}={value}".format(**v) for v in self.container["env"])]

    def probe(self, name):
        target = self.container[name]["httpGet"]
        with contextlib.suppress(*NETWORK_ERRORS), contextlib.closing(Client(target["port"], 30, self.address)) as client:
            return client.request("GET", target["path"]).status == 200
        return False

    def report(self, ready):
        self.plane.call("PATCH", f"{CORE}/pods/{self.name}/status", {"status": {
            "phase": "Running", "podIP": self.address, "podIPs": [{"ip": self.address}], "conditions": [{"type": "Ready", "status": str(ready)}]}})

    def watch(self, process):
        readiness = self.container["readinessProbe"]
        started, failures = False, readiness["failureThreshold"]
        while not self.deleted.wait(readiness["periodSeconds"]):
            assert process.poll() is None, f"{self.name} has exited: see {self.root}.log"
            started = started or self.probe("startupProbe")
            if started:
                assert self.probe("livenessProbe"), f"the liveness probe of {self.name}"
                failures = 0 if self.probe("readinessProbe") else failures + 1
                self.report(failures < readiness["failureThreshold"])

    def terminate(self, process):
        deadline = time.monotonic() + self.spec["terminationGracePeriodSeconds"]
        output_of(*self.enter, *self.container["lifecycle"]["preStop"]["exec"]["command"])
        process.terminate()
        assert process.wait(deadline - time.monotonic()) == 0, f"the exit status of {self.name}"
        self.plane.call("DELETE", f"{CORE}/pods/{self.name}?gracePeriodSeconds=0")

    def run(self):
        with contextlib.ExitStack() as stack, open(f"{self.root}.log", "wb") as log:
            sandbox = stack.enter_context(subprocess.Popen(["unshare", "--net", "--uts", "--mount", "sleep", "3600"]))
            stack.callback(sandbox.kill)
            self.prepare(sandbox.pid)
            self.report(False)
            until(lambda: f"{self.address} {self.name}." in (self.plane.folder / "etc/hosts").read_text(), "the pod has its name", 120)
            process = stack.enter_context(subprocess.Popen([*self.enter, "docker-entrypoint.sh", *self.container["args"]], stdout=log, stderr=log))
            stack.callback(process.kill)
            self.watch(process)
            if not self.test_ended.is_set():
                self.terminate(process)


class Kubelet(threading.Thread):
    """Starts and stops the scheduled pods of all machines. In place of DNS, it keeps the headless Services in their /etc/hosts."""

    def __init__(self, plane):
        super().__init__()
        self.plane, self.pods, self.stopping = plane, {}, threading.Event()  # pods: by uid, including the deleted ones
        for name in ("etc", "image"):
            (plane.folder / name).mkdir()
        for path in (program("rqlited"), program("rqlite"), f"{ROOT}/tools/deploy/docker-entrypoint.sh"):
            shutil.copy(path, plane.folder / "image")
        (plane.folder / "etc/nsswitch.conf").write_text("hosts: files\n")
        (plane.folder / "etc/host.conf").write_text("multi on\n")
        self.start()
        plane.callback(self.stop)

    def publish_names(self):
        lines = ["127.0.0.1 localhost"]
        for service in self.plane.call("GET", f"{CORE}/services?fieldSelector=spec.clusterIP=None")["items"]:
            name = service["metadata"]["name"]
            for endpoint in self.plane.endpoints(name):
                address, host = endpoint["addresses"][0], endpoint["hostname"]
                lines += [f"{address} {host}.{name}.default.svc.cluster.local {host}", f"{address} {name}"]
        (self.plane.folder / "hosts").write_text("\n".join(lines) + "\n")
        (self.plane.folder / "hosts").replace(self.plane.folder / "etc/hosts")

    def run(self):
        numbers = itertools.count(2)
        while not self.stopping.wait(0.3):
            self.publish_names()
            for description in self.plane.pods():
                uid = description["metadata"]["uid"]
                if uid not in self.pods and "nodeName" in description["spec"]:
                    self.pods[uid] = Pod(self.plane, description, next(numbers))
                    self.pods[uid].start()
                if uid in self.pods and "deletionTimestamp" in description["metadata"]:
                    self.pods[uid].deleted.set()

    def pod(self, name):
        return [pod for pod in self.pods.values() if pod.name == name][-1]

    def stop(self):
        self.stopping.set()
        self.join(120)
        for pod in self.pods.values():
            pod.test_ended.set()
            pod.deleted.set()
            pod.join(120)
