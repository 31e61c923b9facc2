"""Renders the Helm chart, without Kubernetes. tests/kubernetes runs it, and checks the secrets that it generates."""
import os
import pathlib
import subprocess

import pytest
import yaml

from harness import ROOT, packages

CHART = "tools/deploy/chart"
MANIFEST = pathlib.Path(ROOT, "docs/use/deploy/kubernetes.yaml")
SECRETS = "auth.existingSecret=rqlite-auth,tls.existingSecret=rqlite-tls,backup.existingSecret=rqlite-backup"
HEADER = f"""# A cluster of three nodes in three zones. It needs the three secrets that kubernetes.md describes. This file is the output of:
#   helm template rqlite {CHART} --set {SECRETS}
"""


@pytest.fixture(scope="module")
def helm():
    program = f"{packages.conda('helm', [packages.HELM])}/helm"
    return lambda *arguments: subprocess.run([program, *arguments], cwd=ROOT, capture_output=True, text=True, check=False)


def render(helm, *values, release="rqlite"):
    return helm("template", release, CHART, *(f"--set={value}" for value in (SECRETS, *values)))


def objects(helm, *values, release="rqlite"):
    done = render(helm, *values, release=release)
    assert done.returncode == 0, done.stderr
    return {(found["kind"], found["metadata"]["name"]): found for found in yaml.safe_load_all(done.stdout)}


def pod_of(found, name="rqlite"):
    return found["StatefulSet", name]["spec"]["template"]["spec"]


def test_manifest_is_the_output_of_the_chart(helm):
    rendered = HEADER + render(helm).stdout
    if "RQ_RECORD" in os.environ:
        MANIFEST.write_text(rendered)
    assert MANIFEST.read_text() == rendered, "run this test with RQ_RECORD=1"
    assert "Secret" not in {found["kind"] for found in yaml.safe_load_all(rendered)}


def test_lint_and_version(helm):
    done = helm("lint", "--strict", CHART, "--set=backup.existingSecret=backup,readReplicas=1")
    assert done.returncode == 0, done.stdout
    chart, version = yaml.safe_load(pathlib.Path(ROOT, CHART, "Chart.yaml").read_text()), pathlib.Path(ROOT, "VERSION").read_text().strip()
    assert [chart["version"], chart["appVersion"]] == [version, version]


def test_two_releases_share_no_name(helm):
    values = "readReplicas=1,tls.existingSecret=,tls.certManager.issuer=ours"
    first, second = (objects(helm, values, release=name) for name in ("first", "second"))
    assert len(first) == 9
    assert not first.keys() & second.keys()
    assert "first" not in str(second)


def test_spread(helm):
    for spread, rules in {"zones": {"topologySpreadConstraints", "affinity"}, "machines": {"affinity"}, "none": set()}.items():
        assert pod_of(objects(helm, f"spread={spread}")).keys() & {"topologySpreadConstraints", "affinity"} == rules


def test_only_a_majority_creates_the_cluster(helm):
    for voters, expected in {1: 1, 3: 3, 5: 3, 7: 4}.items():
        assert f"-bootstrap-expect={expected}" in pod_of(objects(helm, f"replicas={voters}"))["containers"][0]["args"]


def test_a_drill_uploads_nothing(helm):
    arguments = pod_of(objects(helm, "backup.restoreOnly=true"))["containers"][0]["args"]
    assert [argument for argument in arguments if argument.startswith("-auto")] == ["-auto-restore=/rqlite/backup/backup.json"]


def test_grace_period_follows_the_shutdown_timeout(helm):
    for seconds, grace in {1: 90, 10: 90, 30: 190}.items():
        pod = pod_of(objects(helm, f"shutdownSeconds={seconds}"))
        assert f"-shutdown-timeout={seconds}s" in pod["containers"][0]["args"]
        assert pod["terminationGracePeriodSeconds"] == grace


def test_values_for_the_pod(helm):
    found = objects(helm, "extraArgs={-fk},extraEnv[0].name=A,extraEnv[0].value=b,serviceAccountName=account,tolerations[0].key=k,podAnnotations.a=b",
                    "image.repository=example.com/r,image.tag=t,image.pullSecrets={pull},storage.className=fast,storage.size=1Ti")
    pod, stateful = pod_of(found), found["StatefulSet", "rqlite"]["spec"]
    container, = pod["containers"]
    assert [container["args"][-1], container["env"][-1], container["image"]] == ["-fk", {"name": "A", "value": "b"}, "example.com/r:t"]
    assert [pod["serviceAccountName"], pod["tolerations"], pod["imagePullSecrets"]] == ["account", [{"key": "k"}], [{"name": "pull"}]]
    assert stateful["template"]["metadata"]["annotations"] == {"a": "b"}
    volume = stateful["volumeClaimTemplates"][0]["spec"]
    assert [volume["storageClassName"], volume["resources"]["requests"]["storage"]] == ["fast", "1Ti"]


REMEDIES = {
    "backup.existingSecret=": "To run without backups, set backup.enabled=false",
    "backup.enabled=false": "remove them, or set backup.enabled=true",
    "replicas=0": "set it to 1, 3, 5 or 7",
    "replicas=4": "set it to 1, 3, 5 or 7",
    "readReplicas=14": "from 0 to 13",
    "readReplicas=-1": "from 0 to 13",
    "spread=zone": "set it to zones",
    "storage.size=10GB": "such as 10Gi",
    "resources.limits.memory=512m": "as in 512Mi",
    "image.repository=example.com:5000/r:1": "move it to image.tag",
    "extraArgs={fk}": "write each as -NAME",
    "tls.enabled=false": "or set tls.enabled=true",
    "tls.certManager.issuer=ours": "only one source",
    "tls.certManager.kind=Other": "Issuer or ClusterIssuer",
    "tls.extraNames={db.example.com}": "put them into that certificate",
    "tls.days=0": "from 1 to 3650",
    "tls.authorities={a,a}": "one to four different names",
    "auth.nodeSecrets={a,b,c,d,e}": "one to four different names",
    "auth.anonymous={status}": "add ready to auth.anonymous",
    "auth.users[0].username=node": "give each user another name",
    "auth.users[0].username=ann,auth.users[0].password=p": "remove its password",
    "extraArgs={-join=a:4002}": "the chart gives each pod its name and addresses",
    "extraArgs={--node-no-verify}": "use the values of tls",
    "extraArgs={-shutdown-timeout=1m}": "use shutdownSeconds",
    "shutdownSeconds=0": "1 or more",
    "auth.existingSecret=": "add --dry-run=server",
    "tls.existingSecret=": "add --dry-run=server",
    "replica=5": "'replica' not allowed",
}


def test_impossible_values_are_refused_with_a_remedy(helm):
    for values, remedy in REMEDIES.items():
        done = render(helm, values)
        assert done.returncode != 0, values
        assert remedy in done.stderr, values
    assert "begin it with a letter" in render(helm, release="1st").stderr
