"""tools/publish: its checks in a small repository, and the upload of the files of tools/package to a real registry."""
import contextlib
import hashlib
import json
import os
import pathlib
import shutil
import socket
import subprocess
import tarfile

import pytest

from harness import ROOT, eventually, free_ports, packages

OUT = pathlib.Path(ROOT, "build/package/out")
VERSION = pathlib.Path(ROOT, "VERSION").read_text().strip()
CHART = "tools/deploy/chart/Chart.yaml"
READY = {"VERSION": "7.1.0\n", "CHANGELOG.md": "# Changelog\n\n## 7.1.0\n\n- New.\n\n## 7.0.0\n\n- Old.\n", CHART: "version: 7.1.0\nappVersion: 7.1.0\n",
         "src/main.c": "", **{f"tests/fixtures/7.1.0/{path.name}": "" for path in pathlib.Path(ROOT, "tests/fixtures", VERSION).glob("*.*")}}


def sh(*command, **options):
    return subprocess.run(list(map(str, command)), stdout=subprocess.PIPE, check=True, **options).stdout.decode()


def publish(repository, *arguments):
    """Returns the error; "" after a success."""
    done = subprocess.run([f"{ROOT}/tools/publish", *map(str, arguments)], env={**os.environ, "GIT_DIR": str(repository)},
                          capture_output=True, text=True, check=False)
    assert (done.returncode == 0) == (done.stderr == ""), done
    assert "Traceback" not in done.stderr, done.stderr
    return done.stderr


def commit(folder, files):
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        if text is None:
            (folder / name).unlink()
        else:
            (folder / name).write_text(text)
    sh("git", "-C", folder, "add", "-A")
    sh("git", "-C", folder, "-c", "user.name=test", "-c", "user.email=test@example.invalid", "commit", "-qm", "test")


@pytest.mark.parametrize("tag, change, error", [
    ("v7.1.0", {"README.md": ""}, None),
    ("v7.1.1", {"README.md": ""}, "the tag must be v7.1.0"),
    ("v7.1.0", {"CHANGELOG.md": "## Unreleased\n\n- New.\n\n## 7.1.0\n\n- Old.\n"}, "the first section of CHANGELOG.md"),
    ("v7.1.0", {"CHANGELOG.md": "## 7.1.0\n\n## 7.0.0\n\n- Old.\n"}, "the first section of CHANGELOG.md"),
    ("v7.1.0", {CHART: "version: 7.1.0\nappVersion: 7.0.0\n"}, "both versions in"),
    ("v7.1.0", {"tests/fixtures/7.1.0/frames.txt": None}, "lacks frames.txt"),
    ("v7.1.0", {"src/main.c": "\n"}, "src/main.c has changed since the fixtures were recorded"),
], ids=["ready", "tag", "unreleased", "empty section", "chart", "fixtures", "sources"])
def test_only_a_complete_release_passes_the_check(tmp_path, tag, change, error):
    sh("git", "init", "-q", tmp_path)
    commit(tmp_path, READY)
    commit(tmp_path, change)
    assert "does not exist" in publish(tmp_path / ".git", "check", tag)
    sh("git", "-C", tmp_path, "tag", tag)
    found = publish(tmp_path / ".git", "check", tag)
    assert error in found if error else found == ""


# ---- the upload ----


@pytest.fixture
def registry(tmp_path, monkeypatch):
    """The address of an empty registry that requires the user ci with the password secret."""
    host = f"127.0.0.1:{free_ports(1)[0]}"
    (tmp_path / "users").write_text("ci:" + sh("mkpasswd", "--method=bcrypt", "secret"))
    (tmp_path / "registry.json").write_text(json.dumps({
        "version": "0.1", "http": {"addr": host}, "storage": {"filesystem": {"rootdirectory": f"{tmp_path}/blobs"}},
        "auth": {"htpasswd": {"realm": "test", "path": f"{tmp_path}/users"}}}))
    monkeypatch.setenv("REGISTRY_AUTH_FILE", f"{tmp_path}/credentials.json")
    server = packages.debian("docker-registry", ["docker-registry"]) + "/usr/bin/docker-registry"
    with subprocess.Popen([server, "serve", tmp_path / "registry.json"], env={}) as process:  # it would take that variable for a setting
        try:
            eventually(lambda: socket.create_connection(tuple(host.split(":"))).close() or True, "the registry")
            yield host
        finally:
            process.kill()


def manifest_of(image):
    """Returns the digest of the manifest in this file of tools/package, and the commit of its programs."""
    with tarfile.open(image) as archive:
        config = json.load(archive.extractfile(json.load(archive.extractfile("manifest.json"))[0]["Config"]))
        return json.load(archive.extractfile("index.json"))["manifests"][0]["digest"], config["config"]["Labels"]["org.opencontainers.image.revision"]


@contextlib.contextmanager
def replaced(path, content):
    """content None: the file is missing."""
    before = path.read_bytes() if path.exists() else None

    def write(data):
        path.unlink() if data is None else path.write_bytes(data)

    write(content)
    yield
    write(before)


@pytest.mark.slow
@pytest.mark.packaged
@pytest.mark.needs("skopeo")
def test_the_image_and_the_chart_reach_a_registry(tmp_path, registry):
    images = {path.name.split("-")[-2]: manifest_of(path) for path in OUT.glob("*-image.tar")} or pytest.skip("tools/package has made no image")
    [built] = {commit for _, commit in images.values()}
    repository, folder, out = tmp_path / "repository", pathlib.Path(shutil.copytree(OUT, tmp_path / "packages")), tmp_path / "out"
    image, chart = f"{registry}/team/rqlited:{VERSION}", f"{registry}/team/charts/rqlited"
    sh("git", "clone", "-q", "--bare", "--shared", ROOT, repository)

    def push(commit=built):
        sh("git", "-C", repository, "tag", "-f", f"v{VERSION}", commit)
        return publish(repository, "push", f"v{VERSION}", f"{registry}/team", "--plain-http", "--packages", folder, "--out", out,
                       *(f"--arch={arch}" for arch in images))

    assert "authentication required" in push()
    sh("skopeo", "login", "--tls-verify=false", "--username=ci", "--password-stdin", registry, input=b"secret")
    deb, sums = next(folder.glob("*.deb")), folder / "SHA256SUMS"
    for path, content, error in [(deb, None, f"lacks {deb.name}"), (deb, b"changed", f"checksum of {deb.name}"), (folder / "stray", b"", "stray"),
                                 (sums, sums.read_bytes().partition(b"\n")[2], "SHA256SUMS does not have")]:
        with replaced(path, content):
            assert error in push()
    other = sh("git", "-C", repository, "-c", "user.name=test", "-c", "user.email=test@example.invalid", "commit-tree", "-m", "other", f"{built}^{{tree}}")
    assert f"was built from commit {built}" in push(other.strip())
    assert not (tmp_path / "blobs/docker").exists()

    assert push() == ""
    files = {path.name: path.read_bytes() for path in (out / "files").iterdir()}
    assert files.keys() == {*os.listdir(OUT), f"rqlited-{VERSION}.tgz", f"rqlited-{VERSION}-digests.txt"}
    assert sh("sha256sum", "--check", "--strict", "SHA256SUMS", cwd=out / "files").count(": OK") == len(files) - 1
    assert image in (out / "notes.md").read_text()
    index = sh("skopeo", "inspect", "--raw", "--tls-verify=false", f"docker://{image}")
    assert f"{image}@sha256:{hashlib.sha256(index.encode()).hexdigest()}\n" in files[f"rqlited-{VERSION}-digests.txt"].decode()
    for arch, (digest, _) in images.items():
        sh("skopeo", f"--override-arch={arch}", "copy", "--src-tls-verify=false", f"docker://{image}", f"oci:{tmp_path}/{arch}")
        assert json.loads((tmp_path / arch / "index.json").read_text())["manifests"][0]["digest"] == digest

    helm = f"{packages.conda('helm', [packages.HELM])}/helm"
    source = [f"oci://{chart}", "--version", VERSION, "--plain-http", "--registry-config", os.environ["REGISTRY_AUTH_FILE"]]
    sh(helm, "pull", *source, "--destination", tmp_path)
    assert (tmp_path / f"rqlited-{VERSION}.tgz").read_bytes() == files[f"rqlited-{VERSION}.tgz"]
    assert f"image: {image}\n" in sh(helm, "template", "rqlite", *source, "--set=backup.enabled=false,auth.existingSecret=a,tls.existingSecret=t")

    assert push() == ""
    assert {path.name: path.read_bytes() for path in (out / "files").iterdir()} == files
    sh("skopeo", "copy", "--dest-tls-verify=false", f"oci:{tmp_path}/{min(images)}", f"docker://{image}")
    assert "already published with another content" in push()
