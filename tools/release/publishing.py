"""Checks a tagged commit and its packages, and uploads the image and the chart to a registry (OCI Distribution 1.0)."""

import json
import re
import shutil
import tarfile
import tempfile
from pathlib import Path

import yaml

from .archives import Entry, compressed, sha256, tar, write_checksums
from .common import ARCHITECTURES, ROOT, Failure, run

CHART = "tools/deploy/chart"
FIXTURES = ["content.json", "exchanges.txt", "files.tar.xz", "frames.txt", "numbers.json"]
PROGRAM_SOURCES = ["src", "include", "CMakeLists.txt", "tools/cmake", "tools/sqlite"]
MANIFEST, INDEX = "application/vnd.oci.image.manifest.v1+json", "application/vnd.oci.image.index.v1+json"


def git(*arguments):
    return run("git", *arguments, cwd=ROOT)


class Tag:
    """Everything is read from the commit of the tag, never from the working tree."""

    def __init__(self, name):
        if name not in git("tag", "--list").split():
            raise Failure(f"the tag {name} does not exist")
        self.commit = git("rev-parse", f"refs/tags/{name}^{{commit}}")
        self.time = int(git("show", "-s", "--format=%ct", self.commit))
        self.version = self.read("VERSION")
        if name != f"v{self.version}":
            raise Failure(f"the file VERSION of that commit has {self.version}, so the tag must be v{self.version}")

    def read(self, path):
        return git("show", f"{self.commit}:{path}")

    def changelog(self):
        """Returns the text of each section by its title, the newest first."""
        return {title: text.strip() for title, text in re.findall(r"^## (.*?)$(.*?)(?=^## |\Z)", self.read("CHANGELOG.md"), re.M | re.S)}


# ---- checks ----


def fixture_problems(tag):
    folder = f"tests/fixtures/{tag.version}"
    present = git("ls-tree", "--name-only", tag.commit, f"{folder}/").split()
    if missing := [name for name in FIXTURES if f"{folder}/{name}" not in present]:
        return [f"{folder} lacks {', '.join(missing)}: run tools/fixtures"]
    if git("rev-parse", "--is-shallow-repository") == "true":
        return ["this clone lacks the history of the fixtures: run git fetch --unshallow"]
    recorded = git("log", "-1", "--format=%H", tag.commit, "--", f"{folder}/files.tar.xz")
    if changed := git("diff", "--name-only", recorded, tag.commit, "--", *PROGRAM_SOURCES).split():
        return [f"{changed[0]} has changed since the fixtures were recorded: run tools/fixtures --replace"]
    return []


def check_commit(tag):
    problems = fixture_problems(tag)
    title, text = next(iter(tag.changelog().items()), ("", ""))
    if title != tag.version or not text:
        problems.append(f"the first section of CHANGELOG.md must have the title {tag.version}, and describe the release")
    chart = yaml.safe_load(tag.read(f"{CHART}/Chart.yaml"))
    if [chart["version"], chart["appVersion"]] != [tag.version] * 2:
        problems.append(f"both versions in {CHART}/Chart.yaml must be {tag.version}")
    if problems:
        raise Failure("\n  ".join([f"commit {tag.commit} is not ready for a release:", *problems]))


def check_packages(tag, folder, architectures):
    """The folder must have exactly the files of a release, with the checksums that tools/package has written."""
    name = f"rqlited-{tag.version}"
    expected = {"SHA256SUMS", f"{name}-source.tar.gz"}
    for arch in architectures:
        expected |= {f"{name}-linux-{arch}{ending}" for ending in (".tar.gz", "-image.tar", "-components.txt")}
        expected |= {f"rqlited_{tag.version}_{arch}.deb", f"{name}-1.{ARCHITECTURES[arch]}.rpm"}
    present = {path.name for path in folder.glob("*")}
    if missing := expected - present:
        raise Failure(f"{folder} lacks {', '.join(sorted(missing))}")
    if further := present - expected:
        raise Failure(f"{folder} has files that do not belong to the release: {', '.join(sorted(further))}")
    listed = set((folder / "SHA256SUMS").read_text().splitlines())
    for file in sorted(present - {"SHA256SUMS"}):
        if f"{sha256((folder / file).read_bytes())}  {file}" not in listed:
            raise Failure(f"SHA256SUMS does not have the checksum of {file}")


# ---- what is uploaded ----


class Layout:
    """A folder with an OCI image layout. It has one manifest or index, whose digest is known before the upload."""

    def __init__(self, folder):
        self.folder, self.digest = folder, None
        (folder / "blobs/sha256").mkdir(parents=True)

    def add(self, media_type, content):
        """content: bytes, or a value for JSON. Returns its descriptor."""
        data = content if isinstance(content, bytes) else json.dumps(content).encode()
        (self.folder / "blobs/sha256" / sha256(data)).write_bytes(data)
        return {"mediaType": media_type, "digest": f"sha256:{sha256(data)}", "size": len(data)}

    def finish(self, media_type, **fields):
        top = self.add(media_type, {"schemaVersion": 2, "mediaType": media_type, **fields})
        (self.folder / "oci-layout").write_text(json.dumps({"imageLayoutVersion": "1.0.0"}))
        (self.folder / "index.json").write_text(json.dumps({"schemaVersion": 2, "manifests": [top]}))
        self.digest = top["digest"]
        return self


def add_image(layout, path, tag):
    """Copies the image of one architecture. Returns its element of an index."""
    with tarfile.open(path) as archive:
        def read(descriptor):
            return archive.extractfile(f"blobs/{descriptor['digest'].replace(':', '/')}").read()

        [top] = json.load(archive.extractfile("index.json"))["manifests"]
        manifest = json.loads(read(top))
        config = json.loads(read(manifest["config"]))
        if (commit := config["config"]["Labels"]["org.opencontainers.image.revision"]) != tag.commit:
            raise Failure(f"{path.name} was built from commit {commit}, but the tag names {tag.commit}")
        for descriptor in manifest["config"], *manifest["layers"]:
            layout.add(descriptor["mediaType"], read(descriptor))
        return {**layout.add(MANIFEST, read(top)), "platform": {key: config[key] for key in ("architecture", "os")}}


def chart_archive(tag, source_archive, image):
    """Returns the packed chart, whose default image is the published one. Unlike `helm package`, it returns the same bytes each time."""
    prefix = f"rqlited-{tag.version}/{CHART}/"
    with tarfile.open(source_archive) as archive:
        files = {member.name.removeprefix(prefix): archive.extractfile(member).read()
                 for member in archive if member.isfile() and member.name.startswith(prefix)}
    files["values.yaml"], count = re.subn(rb"^  repository: rqlited\b.*", f"  repository: {image}".encode(), files["values.yaml"], flags=re.M)
    if count != 1:
        raise Failure(f"{CHART}/values.yaml must have one line with the default of image.repository")
    return compressed(tar({f"rqlited/{name}": Entry(data) for name, data in files.items()}, tag.time))


def chart_layout(folder, tag, packed):
    """Helm stores a chart with its description as the configuration, and its archive as the only layer."""
    layout = Layout(folder)
    config = layout.add("application/vnd.cncf.helm.config.v1+json", yaml.safe_load(tag.read(f"{CHART}/Chart.yaml")))
    return layout.finish(MANIFEST, config=config, layers=[layout.add("application/vnd.cncf.helm.chart.content.v1.tar+gzip", packed)])


# ---- the upload ----


class Registry:
    def __init__(self, name, is_plain_http):
        if not re.fullmatch(r"[a-z0-9.-]+(:\d+)?(/[a-z0-9._-]+)*", name):
            raise Failure(f'"{name}" is not a registry: write it like registry.example.com/team, in lower case')
        self.name, self.verify = name, f"tls-verify={str(not is_plain_http).lower()}"

    def digest_of(self, reference):
        """Returns None if the registry does not have it. Some deny the access to a repository until its first upload."""
        with tempfile.NamedTemporaryFile() as manifest:
            try:  # through a file, because run() strips the output
                run("sh", "-c", 'skopeo inspect --raw "$1" "$2" >"$0"', manifest.name, f"--{self.verify}", f"docker://{reference}")
            except Failure as failure:
                if re.search("(manifest|name) unknown|denied", str(failure)):
                    return None
                raise
            return f"sha256:{sha256(manifest.read())}"

    def upload(self, layouts):
        """layouts: by their reference. Nothing is uploaded if one of them would replace another content."""
        for reference, layout in layouts.items():
            if self.digest_of(reference) not in (None, layout.digest):
                raise Failure(f"{reference} is already published with another content: make a new release")
        for reference, layout in layouts.items():
            run("skopeo", "copy", "--all", "--preserve-digests", "--retry-times=3", f"--dest-{self.verify}", f"oci:{layout.folder}", f"docker://{reference}")
            if self.digest_of(reference) != layout.digest:
                raise Failure(f"the registry does not return {reference} as it was uploaded")
            print(f"published {reference}@{layout.digest}")


def push(tag, packages, architectures, registry, out):
    check_packages(tag, packages, architectures)
    name, image, chart = f"rqlited-{tag.version}", f"{registry.name}/rqlited", f"{registry.name}/charts/rqlited"
    packed_chart = chart_archive(tag, packages / f"{name}-source.tar.gz", image)
    with tempfile.TemporaryDirectory() as work:
        images = Layout(Path(work, "image"))
        images.finish(INDEX, manifests=[add_image(images, packages / f"{name}-linux-{arch}-image.tar", tag) for arch in architectures])
        layouts = {f"{image}:{tag.version}": images, f"{chart}:{tag.version}": chart_layout(Path(work, "chart"), tag, packed_chart)}
        registry.upload(layouts)

    files = out / "files"
    shutil.rmtree(files, ignore_errors=True)
    shutil.copytree(packages, files)
    (files / f"{name}.tgz").write_bytes(packed_chart)
    (files / f"{name}-digests.txt").write_text("".join(f"{reference}@{layout.digest}\n" for reference, layout in layouts.items()))
    write_checksums(files)
    (out / "notes.md").write_text(f"The image is `{image}:{tag.version}`, and the Helm chart is `oci://{chart}`. "
                                  f"`SHA256SUMS` has the checksums of all files.\n\n{tag.changelog().get(tag.version, '')}\n")
