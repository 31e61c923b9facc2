"""Follows docs/use/deploy/kubernetes.md with the real control plane of Kubernetes. The guide lists what is not real."""
import concurrent.futures
import contextlib
import os
import pathlib
import shlex
import shutil
import time

import pytest
from control_plane import CORE, HOST, ControlPlane, Kubelet

from common import output_of
from harness import ROOT, Client, documents, eventually, packages, until

pytestmark = [pytest.mark.slow, pytest.mark.root, pytest.mark.needs("ip", "nsenter", "openssl", "promtool")]

# Debian's Prometheus is built without the discovery of pods.
PACKAGES = ["kubernetes-server=1.34.3", "kubernetes-client=1.34.3", "etcd=3.4.16", "prometheus=2.34.0", "rclone=1.73.3"]
DEPLOY = pathlib.Path(ROOT, "docs/use/deploy")
PROXY_DELAY_S = 2  # kube-proxy learns late that a pod is being deleted


@pytest.fixture
def plane(request, tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", packages.conda("kubernetes-programs", PACKAGES), prepend=os.pathsep)
    if not request.getfixturevalue("own_network"):  # after the downloads
        pytest.skip("it needs a network namespace")
    for name, value in {"HOME": tmp_path, "KUBECONFIG": tmp_path / "kubeconfig", "NO_PROXY": "*"}.items():
        monkeypatch.setenv(name, str(value))
    monkeypatch.chdir(tmp_path)
    shutil.copytree(DEPLOY, tmp_path, dirs_exist_ok=True)
    with ControlPlane(tmp_path) as created:
        created.start()
        (tmp_path / "s3/backups").mkdir(parents=True)
        created.spawn("rclone", "serve", "s3", "s3", "--addr", f"{HOST}:9000", "--auth-key", "YOUR_KEY,YOUR_SECRET")
        yield created


def commands_of(heading):
    return documents.commands_of(DEPLOY / "kubernetes.md", heading).replace("https://s3.example.com", f"http://{HOST}:9000")


def sh(commands):
    return output_of("bash", "-e", "-o", "pipefail", "-c", commands)


def sql(endpoint, statement, user="app"):
    credentials = user and f"{user}:{pathlib.Path(f'{user}.password').read_text().strip()}"
    with contextlib.closing(Client(4001, 60, endpoint["addresses"][0])) as client:
        return client.request("POST", "/db/request", [statement], user=credentials)


def check_validation():
    strict = "kubectl apply --dry-run=server --validate=strict --warnings-as-errors -f"
    sh(f"{strict} mount-kubernetes.yaml")
    sh("kubectl label namespace default pod-security.kubernetes.io/{enforce,warn}=restricted")
    until(lambda: "violate PodSecurity" in sh(f"{strict} mount-kubernetes.yaml || true"), "the privileged mount shows that the level is in force")
    sh(f"{strict} kubernetes.yaml")


def check_zones(plane):
    def zones():
        return sorted(pod["spec"].get("nodeName", "-")[0] for pod in plane.pods())

    for name in ("a1", "a2", "b1", "b2"):
        plane.add_machine(name, zone=name[0])
    sh("kubectl apply -f kubernetes.yaml")
    until(lambda: "topology spread constraints" in str(plane.pods()) and zones() == ["-", "a", "b"], zones, 120)
    plane.add_machine("c1", zone="c")
    until(lambda: zones() == ["a", "b", "c"], zones, 120)


def check_scraping(plane):
    sh("promtool check rules alerts.yaml")
    sh("sed -i 's/- role: pod/&\\n        kubeconfig_file: kubeconfig/' prometheus.yaml")  # this Prometheus is not in a pod
    plane.spawn("prometheus", "--config.file=prometheus.yaml", "--storage.tsdb.path=metrics")

    def targets():
        time.sleep(0.5)
        with contextlib.closing(Client(9090, 30)) as client:
            found = client.request("GET", "/api/v1/targets").json()["data"]["activeTargets"]
        return sorted((target["labels"]["instance"], target["health"]) for target in found)

    eventually(lambda: targets() == [(f"rqlite-{number}", "up") for number in range(3)], targets, 120)


def write_during(plane, commands):
    """Writes through all pods of the Service without repeating a request. Returns the number of rows."""
    count = 0
    with concurrent.futures.ThreadPoolExecutor() as pool:
        running = pool.submit(sh, commands)
        while not running.done():
            refresh, endpoints = time.monotonic() + PROXY_DELAY_S, plane.endpoints("rqlite-svc")
            assert len(endpoints) >= 2
            while time.monotonic() < refresh:
                assert sql(endpoints[count % len(endpoints)], f"INSERT INTO t VALUES({count})").result()["rows_affected"] == 1
                count += 1
                time.sleep(0.02)
        running.result()
    return count


def check_disruption_budget(plane):
    def evict(name):
        return plane.call("POST", f"{CORE}/pods/{name}/eviction", {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}})["code"]

    until(lambda: evict("rqlite-1") == 201, "the first eviction")
    assert evict("rqlite-2") == 429


def test_guide(plane):
    check_validation()
    sh(commands_of("Create the secrets"))
    check_zones(plane)
    kubelet = Kubelet(plane)
    sh(commands_of("Start the cluster"))
    check_scraping(plane)

    endpoint = plane.endpoints("rqlite-svc")[0]
    assert sql(endpoint, "CREATE TABLE t(number)", user=None).status == 401
    sql(endpoint, "CREATE TABLE t(number)").result()
    count = write_during(plane, commands_of("Restart the nodes"))
    assert len(kubelet.pods) == 6
    print(f"{count} writes during the rolling restart")

    assert "Problems: 0" in sh(commands_of("Check the backup").replace("kubectl exec rqlite-0 --", shlex.join(kubelet.pod("rqlite-0").enter)))
    check_disruption_budget(plane)

    sh("kubectl delete --cascade=foreground statefulset/rqlite; kubectl delete persistentvolumeclaims --all")
    sh(commands_of("Restore after the loss of all volumes"))
    assert sql(plane.endpoints("rqlite-svc")[0], "SELECT count(*) FROM t").rows() == [[count]]
