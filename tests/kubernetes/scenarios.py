"""Follows docs/use/deploy/kubernetes.md on a real Kubernetes. pytest does not collect this file by itself: use tests/kubernetes/run."""
import contextlib
import json
import pathlib
import subprocess

import pytest

from harness import ROOT, Client
from namespace import SMALL, Load, Logs, Namespace, Service

LOGS = pathlib.Path(ROOT, "build/kubernetes")
VOTERS = {f"rqlite-{number}": True for number in range(3)}


@pytest.fixture
def here(request, tmp_path):
    created = Namespace(request.node.name.removeprefix("test_").replace("_", "-"), tmp_path)
    logs = Logs(created.name)
    yield created
    LOGS.mkdir(parents=True, exist_ok=True)
    (LOGS / f"{created.name}.log").write_text(logs.close())
    created.sh(f"kubectl delete namespace {created.name} --wait=false")


def admin(here):
    return Service(here, user="rqlite-user-admin")


def generated_secrets(here):
    return {secret["metadata"]["name"]: secret["data"] for secret in here.get("secrets -l app.kubernetes.io/instance=rqlite")["items"]}


def addresses(here):
    return [pod["status"]["podIP"] for pod in here.pods().values()]


def lead_from(here, name):
    service = admin(here)
    if service.request("GET", "/leader").json()["id"] != name:
        assert service.request("POST", "/leader?wait", {"id": name}).status == 200


def test_renewal(here):
    here.follow("Install")
    service, first_pods, first = Service(here), here.pod_ids(), generated_secrets(here)
    assert len(first) == 6
    here.sh("change --set networkPolicy=false")
    assert generated_secrets(here) == first, "an upgrade keeps all secrets"

    with Load(service, "renewal of the certificate and a password"):
        here.follow("The certificate", "A password")
        renewed, second_user, old_user = here.secret("rqlite-tls")["tls.crt"], Service(here, user="rqlite-user-app2"), Service(here)
        assert generated_secrets(here)["rqlite-tls"]["tls.crt"] != first["rqlite-tls"]["tls.crt"]
        for address in addresses(here):
            here.wait(lambda: service.certificate(address) == renewed, "the pod has the new certificate")
            here.wait(lambda: second_user.request("GET", "/db/query?q=SELECT+1", address=address).status == 200, "the pod knows the new user")
        service.user = second_user.user
        here.sh("sed -i '/username: app,/d' users.yaml; change -f users.yaml")
        for address in addresses(here):
            here.wait(lambda: old_user.request("GET", "/db/query?q=SELECT+1", address=address).status == 401, "the pod refuses the old user")
    assert here.pod_ids() == first_pods, "no restart"

    for value in ("tls.authorities", "auth.nodeSecrets"):
        assert "Take three upgrades" in here.refusal(f"change --set '{value}={{second,first}}'")
    old_secret = here.secret("rqlite-auth")["node-secret"]
    with Load(service, "renewal of the CA and the secret of the nodes"):
        here.follow("Add the new keys")
        service.trust((here.folder / "ca.crt").read_text())
        here.follow("Use them, and remove the old ones")
    assert old_secret not in here.secret("rqlite-auth")["node-secret"]
    assert here.secret("rqlite-tls")["ca.crt"] == here.secret("rqlite-ca")["second.crt"]
    with pytest.raises(OSError, match="CERTIFICATE_VERIFY_FAILED"):
        old_user.certificate()


def test_manifest(here):
    """Without Helm, with the secrets of the guide."""
    here.sh(here.commands_of("Install").partition("helm install")[0])
    here.follow("Use your own secrets")
    assert admin(here).members() == VOTERS
    assert "Problems: 0" in here.follow("Check the backup")
    assert "violate PodSecurity" in here.sh("kubectl apply --dry-run=server --validate=strict -f mount-kubernetes.yaml"), "the level is in force"


def test_scaling(here):
    here.follow("Install")
    service, first_pods = admin(here), here.pod_ids()
    with Load(Service(here), "from 3 to 5 voters and back"):
        here.follow("More voters")
        assert service.members() == VOTERS | {"rqlite-3": True, "rqlite-4": True}
        assert "no majority beside rqlite-1, rqlite-2, rqlite-3, rqlite-4" in here.refusal("change --set replicas=1")
        lead_from(here, "rqlite-4")
        here.follow("Fewer voters")
    assert service.members() == VOTERS

    with Load(Service(here), "from 0 to 2 read replicas and back, through the voters"):
        here.follow("Read replicas")
        assert service.members() == VOTERS | {"rqlite-read-0": False, "rqlite-read-1": False}
        with Load(Service(here, "rqlite-read-svc"), "restart of the read replicas, through them"):
            here.sh("kubectl rollout restart statefulset/rqlite-read; kubectl rollout status statefulset/rqlite-read")
        here.sh("change --set readReplicas=0")
        here.wait(lambda: service.members() == VOTERS, "the read replicas leave")
    assert here.pod_ids() == first_pods, "no restart"


def check_scraping(here):
    here.follow("Scrape the metrics")
    # This Prometheus is not in a pod.
    here.sh(rf"sed -i 's/- role: pod/&\n        kubeconfig_file: kubeconfig/; s/\[default\]/[{here.name}]/' prometheus.yaml")

    def targets():
        with contextlib.closing(Client(9090, 30)) as client:
            response = client.request("GET", "/api/v1/targets")
        return response.status == 200 and {target["labels"]["instance"]: target["health"] == "up" for target in response.json()["data"]["activeTargets"]}

    with subprocess.Popen(["prometheus", "--config.file=prometheus.yaml", "--log.level=error"], cwd=here.folder) as prometheus:
        try:
            here.wait(lambda: targets() == VOTERS, "Prometheus scrapes the pods")
        finally:
            prometheus.kill()


def eviction(name):
    body = json.dumps({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}})
    return f"echo '{body}' | kubectl create --raw \"/api/v1/namespaces/$(kubectl config view -o jsonpath={{..namespace}})/pods/{name}/eviction\" -f -"


def test_restarts(here):
    assert "has no such secret" in here.refusal("helm install rqlite tools/deploy/chart --set backup.existingSecret=missing")
    here.follow("Install")
    assert here.zones() == ["z1", "z2", "z3"]
    anonymous = Service(here)
    anonymous.user = None
    assert anonymous.request("GET", "/db/query?q=SELECT+1").status == 401
    check_scraping(here)

    before = here.pod_ids()
    with Load(Service(here), "rolling restart"):
        here.follow("Restart the nodes")
    assert not before & here.pod_ids()

    before = here.pod_ids()
    with Load(Service(here), "eviction of the leader"):
        lead_from(here, "rqlite-1")
        here.sh(eviction("rqlite-1"))
        assert "disruption budget" in here.refusal(eviction("rqlite-2"))
        here.wait(lambda: len(here.pod_ids() - before) == 1, "the pod is replaced")
        here.sh("kubectl wait --for=condition=Ready pod/rqlite-1 --timeout=5m")
    assert "Problems: 0" in here.follow("Check the backup")


def test_upgrade_with_tls(here):
    install = here.commands_of("Install").replace("helm install", "helm install --set image.tag=previous")
    here.sh(install)
    before = here.pod_ids()
    # When a node of release 1.3 stops, it closes a kept connection after a pause of 100 ms (docs/use/upgrade.md).
    with Load(Service(here), "upgrade from the previous release, with TLS", pause_s=0.02):
        here.follow("Upgrade the nodes")
        assert "is now 3" in here.sh("admin -e '.upgrade 3'")
    assert not before & here.pod_ids()
    assert "Problems: 0" in here.follow("Check the backup")
    assert "so that they name one of" in here.refusal("change --set tls.certManager.issuer=ours")


def test_turn_on_tls(here):
    here.sh(here.commands_of("Install").replace("helm install", "helm install --set tls.enabled=false"))
    with Load(Service(here, ca=None), "a restart without TLS") as load:
        here.sh("kubectl rollout restart statefulset rqlite && kubectl rollout status statefulset rqlite --timeout=10m")

    assert "stop all nodes first" in here.refusal("change --set tls.enabled=true")
    here.follow("Turn on TLS later")
    load.check_rows(Service(here))


def test_disasters(here):
    here.follow("Install", "Save the secrets")
    with Load(Service(here), "before the disasters") as load:
        lead_from(here, "rqlite-0")

    # The processes die together, so that neither can leave in order.
    before = here.pod_ids()
    here.sh("kubectl delete persistentvolumeclaim data-rqlite-1 data-rqlite-2 --wait=false; kubectl delete pod rqlite-1 rqlite-2 --grace-period=1")
    here.wait(lambda: len(here.pod_ids() - before) == 2, "two pods are replaced")
    here.sh("kubectl wait --for=jsonpath={.status.containerStatuses[0].started}=true pod/rqlite-1 pod/rqlite-2 --timeout=5m")
    assert "with these members: rqlite-0" in here.follow("Recover from a lost quorum")
    assert admin(here).members() == VOTERS
    load.check_rows(Service(here))
    assert "Problems: 0" in here.follow("Check the backup")

    old = Service(here)
    here.sh(f"kubectl delete pods --all --grace-period=1 --wait=false; kubectl delete namespace {here.name}")
    here.create()
    here.follow("Restore after the loss of all volumes")
    old.address = Service(here).address  # with the former password and CA
    load.check_rows(old)
    assert "Problems: 0" in here.follow("Check the backup")


def issue_certificate(here, name):
    """Does what cert-manager does with a Certificate and an issuer of the type CA."""
    wanted = here.get(f"certificate {name}")["spec"]
    usages = [{"server auth": "serverAuth", "client auth": "clientAuth"}[usage] for usage in wanted["usages"] if usage.endswith("auth")]
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 825"
    here.sh(f"""{request} -subj /CN=issuer -keyout ca.key -out ca.crt
        {request} -subj /CN={wanted["commonName"]} -keyout tls.key -out tls.crt -CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE \
            -addext 'subjectAltName=DNS:{",DNS:".join(wanted["dnsNames"])}' -addext extendedKeyUsage={",".join(usages)}
        kubectl create secret generic {wanted["secretName"]} --from-file={{tls.crt,tls.key,ca.crt}}""")


def test_two_releases(here):
    """One has a single node. The other is in one zone, and has a certificate of cert-manager."""
    here.sh('kubectl create -f "$CERTIFICATE_SCHEMA"; kubectl wait --for=condition=Established -f "$CERTIFICATE_SCHEMA"')
    install = f"helm install {SMALL} --set backup.enabled=false"
    here.sh(rf"""{install} other tools/deploy/chart --set tls.certManager.issuer=ours,spread=machines \
        --set 'nodeSelector.topology\.kubernetes\.io/zone=z1'""")
    issue_certificate(here, "other")
    single = f"{install} rqlite tools/deploy/chart --set replicas=1,spread=none --wait"
    here.sh(f"{single}; kubectl rollout status statefulset/other")
    first, other = admin(here), Service(here, "other-svc", "other-user-admin", "other-certificate")
    assert first.members() == {"rqlite-0": True}
    assert other.members() == {f"other-{number}": True for number in range(3)}
    assert here.zones("other") == ["z1"] * 3

    first.sql("CREATE TABLE kept AS SELECT 1")
    secrets = generated_secrets(here)
    here.sh(f"helm uninstall rqlite; kubectl wait --for=delete pod/rqlite-0 --timeout=2m; {single}")
    assert generated_secrets(here) == secrets
    assert admin(here).sql("SELECT * FROM kept") == [[1]]
    assert other.sql("SELECT name FROM sqlite_schema") == []
