"""Packs the source and the programs. Order, owners and times of all files are fixed."""

import gzip
import hashlib
import io
import json
import os
import shutil
import tarfile
import time
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

from . import debian
from .common import ARCHITECTURES, PROGRAMS, ROOT, run

NFPM = "github.com/goreleaser/nfpm/v2/cmd/nfpm@v2.49.1"
USER_ID = 1000  # of the image, as in rqlite's


@dataclass
class Entry:
    """A member of an archive: a file, a symbolic link, or else a directory."""

    data: bytes = None
    link: str = None
    mode: int = 0o644
    owner: int = 0


def file_entry(path):
    return Entry(path.read_bytes(), mode=0o755 if path.stat().st_mode & 0o100 else 0o644)


def tar(entries, mtime):
    """entries: by relative path. Missing directories are added."""
    folders = {str(folder): Entry(mode=0o755) for name in entries for folder in PurePosixPath(name).parents[:-1]}
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w", format=tarfile.GNU_FORMAT) as archive:
        for name, entry in sorted({**folders, **entries}.items()):
            info = tarfile.TarInfo(name)
            if entry.link:
                info.type = tarfile.SYMTYPE
            elif entry.data is None:
                info.type = tarfile.DIRTYPE
            else:
                info.type = tarfile.REGTYPE
            info.size, info.linkname = len(entry.data or b""), entry.link or ""
            info.mode, info.mtime, info.uid, info.gid = entry.mode, mtime, entry.owner, entry.owner
            archive.addfile(info, io.BytesIO(entry.data or b""))
    return out.getvalue()


def compressed(data):
    return gzip.compress(data, mtime=0)


def sha256(data):
    return hashlib.sha256(data).hexdigest()


# ---- source ----


def source_archive(release):
    """The commit and the pinned SQLite. The programs are built from the same files."""
    before = {path: (path.read_bytes(), path.stat().st_mtime_ns) for path in release.source.rglob("*") if path.is_file()}
    shutil.rmtree(release.source, ignore_errors=True)
    release.source.mkdir()
    run("git", "archive", "-o", release.work / "commit.tar", "HEAD", cwd=ROOT)
    run("tar", "-x", "--touch", "-f", release.work / "commit.tar", "-C", release.source)
    sqlite = release.source / "tools" / "sqlite-source"
    sqlite.mkdir()
    for name in ("sqlite3.c", "sqlite3.h", "sqlite3ext.h"):
        shutil.copy(Path(run(ROOT / "tools" / "sqlite")) / name, sqlite)
    for path, (data, mtime) in before.items():  # so that ninja compiles only what has changed
        if path.is_file() and path.read_bytes() == data:
            os.utime(path, ns=(mtime, mtime))
    entries = {f"{release.name}/{path.relative_to(release.source)}": file_entry(path) for path in release.source.rglob("*") if path.is_file()}
    (release.out / f"{release.name}-source.tar.gz").write_bytes(compressed(tar(entries, release.time)))


# ---- what is installed ----


def components(release, root):
    """Returns the list of components, and their copyright files by name."""
    sqlite = next(line.split('"')[1] for line in (release.source / "tools/sqlite-source/sqlite3.h").read_text().splitlines()
                  if line.startswith("#define SQLITE_VERSION "))
    rows = [("rqlited", f"{release.version} ({release.commit[:12]})", "MIT", "programs"), ("sqlite", sqlite, "blessing", "programs")]
    notices = {}
    for place, packages in (("programs", {**debian.LIBRARIES, **debian.SOURCES}), ("image", debian.IMAGE)):
        for package, licence in packages.items():
            name, version, notice = root.component(package)
            rows.append((name, version, licence, place))
            notices[name] = notice.read_bytes()
    text = ("Except for the first two, the components are source packages of Debian 12, and are unchanged.\n"
            "`apt-get source NAME=VERSION` or snapshot.debian.org has their source; tools/package links the programs again.\n"
            "librqlite-node contains the components of the programs, except for libedit and ncurses.\n\n")
    text += "".join(f"{name:<18}{version:<32}{licence:<28}{place}\n" for name, version, licence, place in [("NAME", "VERSION", "LICENCE", "PART OF"), *rows])
    return text.encode(), notices


def installed_files(release, root, binaries):
    """Returns the files of all kinds of package, by their path below the prefix."""
    source = release.source
    listed, notices = components(release, root)
    (release.out / f"{release.name}-linux-{root.arch}-components.txt").write_bytes(listed)
    return {
        **{f"bin/{name}": file_entry(binaries / name) for name in PROGRAMS},
        **{f"lib/{name}": file_entry(binaries / name)
           for name in ("librqlite.so.1", "librqlite-preload.so", "librqlite-node.so.1", "librqlite-node.a")},
        **{f"lib/lib{name}.so": Entry(link=f"lib{name}.so.1") for name in ("rqlite", "rqlite-node")},
        **{f"lib/pkgconfig/{name}": file_entry(binaries / name) for name in ("rqlite.pc", "rqlite-node.pc")},
        **{f"lib/cmake/rqlite/{name}": file_entry(binaries / name) for name in ("rqlite-config.cmake", "rqlite-config-version.cmake")},
        **{f"include/{name}": file_entry(source / "include" / name) for name in ("rqlite.h", "rqlite_node.h")},
        "share/man/man3/rqlite_node.3.gz": Entry(compressed((source / "docs/man/rqlite_node.3").read_bytes())),
        **{f"share/man/man1/{name}.1.gz": Entry(compressed((source / f"docs/man/{name}.1").read_bytes()))
           for name in (*PROGRAMS, "rqlite-mount")},
        **{f"share/doc/rqlited/{name}": file_entry(source / name) for name in ("README.md", "CHANGELOG.md", "SECURITY.md")},
        **{f"share/doc/rqlited/licenses/{name}": Entry(text) for name, text in notices.items()},
        "share/doc/rqlited/copyright": file_entry(source / "LICENSE"),
        "share/doc/rqlited/components.txt": Entry(listed),
        "share/bash-completion/completions/rqlite": file_entry(source / "tools/completion/rqlite"),
    }


def binary_archive(release, arch, files):
    name = f"{release.name}-linux-{arch}"
    entries = {f"{name}/{path}": entry for path, entry in files.items()}
    (release.out / f"{name}.tar.gz").write_bytes(compressed(tar(entries, release.time)))


# ---- .deb and .rpm ----


def nfpm(work):
    folder = work / f"nfpm-{NFPM.split('@')[1]}"
    if not folder.exists():
        run("go", "install", NFPM, env={"GOBIN": str(folder), "CGO_ENABLED": "0"})
    return folder / "nfpm"


def system_packages(release, arch, files):
    folder = release.work / arch / "usr"
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir()
    contents = [
        *({"src": f"tools/deploy/{unit}", "dst": f"/usr/lib/systemd/system/{unit}", "file_info": {"mode": 0o644}}
          for unit in ("rqlited.service", "rqlite-mount@.service", "rqlite-single@.service")),
        {"src": "tools/deploy/rqlited.env", "dst": "/etc/rqlited/rqlited.env", "type": "config|noreplace", "file_info": {"mode": 0o644}},
    ]
    for number, (path, entry) in enumerate(files.items()):
        if entry.link:
            contents.append({"src": entry.link, "dst": f"/usr/{path}", "type": "symlink"})
            continue
        (folder / str(number)).write_bytes(entry.data)
        contents.append({"src": str(folder / str(number)), "dst": f"/usr/{path}", "file_info": {"mode": entry.mode}})
    config = {
        "name": "rqlited", "version": release.version, "arch": arch, "section": "database", "license": "MIT",
        "maintainer": "The rqlited authors <rqlited@example.invalid>",
        "description": "SQLite, replicated by Raft, with an HTTP and JSON API",
        "conflicts": ["rqlite"],  # its programs have the same names
        "contents": contents,
        "scripts": {"postinstall": "tools/release/postinstall", "preremove": "tools/release/preremove"},
        "overrides": {"deb": {"depends": ["libc6", "passwd"], "recommends": ["ca-certificates"], "suggests": ["fuse3", "libpq5"]},
                      "rpm": {"depends": ["glibc", "shadow-utils"], "suggests": ["fuse3", "fuse3-libs", "libpq"]}},
        "rpm": {"buildhost": "localhost"},
    }
    (folder / "nfpm.json").write_text(json.dumps(config))
    for kind in ("deb", "rpm"):
        run(nfpm(release.work), "package", "--config", folder / "nfpm.json", "--packager", kind, "--target", release.out,
            cwd=release.source, env={"SOURCE_DATE_EPOCH": str(release.time)})


# ---- the image ----

# What the entry point and rqlite's Helm chart call, and a few tools for an operator.
BUSYBOX_COMMANDS = ("ash awk cat chmod chown cp cut date df du echo env find grep gunzip gzip head hostname id kill less ln ls mkdir mv "
                    "nc nslookup ps rm sed sh sleep sort tail tar tee top touch tr uname vi wc wget").split()
C_LIBRARIES = ["libc.so.6", "libdl.so.2", "libm.so.6", "libpthread.so.0", "libresolv.so.2", "librt.so.1", "libutil.so.1"]
LOADERS = {"amd64": "lib64/ld-linux-x86-64.so.2", "arm64": "lib/ld-linux-aarch64.so.1"}


def image_files(release, root, files):
    libraries = f"lib/{ARCHITECTURES[root.arch]}-linux-gnu"
    loader = LOADERS[root.arch]
    authorities = sorted(root.files.glob("usr/share/ca-certificates/mozilla/*.crt"))
    return {
        **{path if path.startswith("bin/") else f"usr/{path}": entry for path, entry in files.items()
           if path.startswith(("bin/", "share/doc/", "lib/librqlite-node.so", "include/rqlite_node.h"))},
        **{f"bin/{name}": Entry(link="busybox", mode=0o777) for name in BUSYBOX_COMMANDS},
        **{f"{libraries}/{name}": file_entry(root.files / libraries / name) for name in C_LIBRARIES},
        **{str(path.relative_to(root.files)): file_entry(path) for path in root.files.glob("lib/terminfo/*/*") if path.is_file()},
        loader: file_entry(root.files / libraries / PurePosixPath(loader).name),
        "bin/busybox": file_entry(root.files / "bin/busybox"),
        "bin/docker-entrypoint.sh": file_entry(release.source / "tools/deploy/docker-entrypoint.sh"),
        "etc/group": Entry(f"root:x:0:\nrqlite:x:{USER_ID}:\n".encode()),
        "etc/nsswitch.conf": Entry(b"hosts: files dns\n"),
        "etc/passwd": Entry(f"root:x:0:0::/:/bin/sh\nrqlite:x:{USER_ID}:{USER_ID}::/rqlite:/bin/sh\n".encode()),
        "etc/ssl/certs/ca-certificates.crt": Entry(b"".join(path.read_bytes().rstrip() + b"\n" for path in authorities)),
        "rqlite": Entry(mode=0o755, owner=USER_ID),
        "rqlite/file": Entry(mode=0o755, owner=USER_ID),
        "tmp": Entry(mode=0o1777),
        "var/tmp": Entry(mode=0o1777),  # for `rqlited backup verify`
    }


def image(release, arch, entries):
    """An OCI image layout (OCI Image Format 1.0) with one layer of these entries. Its manifest.json is for `docker load`."""
    blobs = {}

    def blob(kind, data):
        blobs[f"blobs/sha256/{sha256(data)}"] = Entry(data)
        return {"mediaType": f"application/vnd.oci.image.{kind}", "digest": f"sha256:{sha256(data)}", "size": len(data)}

    def path_of(descriptor):
        return f"blobs/{descriptor['digest'].replace(':', '/')}"

    def encoded(value):
        return json.dumps(value).encode()

    content = tar(entries, release.time)
    layer = blob("layer.v1.tar+gzip", compressed(content))
    config = blob("config.v1+json", encoded({
        "created": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(release.time)), "architecture": arch, "os": "linux",
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{sha256(content)}"]},
        "config": {
            "User": f"{USER_ID}:{USER_ID}", "Env": ["PATH=/bin", "LANG=C.UTF-8"], "Entrypoint": ["/bin/docker-entrypoint.sh"], "Cmd": ["run"],
            "ExposedPorts": {"4001/tcp": {}, "4002/tcp": {}}, "Volumes": {"/rqlite/file": {}},
            "Labels": {"org.opencontainers.image.version": release.version, "org.opencontainers.image.revision": release.commit},
        },
    }))
    manifest = blob("manifest.v1+json", encoded(
        {"schemaVersion": 2, "mediaType": "application/vnd.oci.image.manifest.v1+json", "config": config, "layers": [layer]}))
    tag = f"rqlited:{release.version}"
    names = {"org.opencontainers.image.ref.name": release.version, "io.containerd.image.name": f"docker.io/library/{tag}"}
    (release.out / f"{release.name}-linux-{arch}-image.tar").write_bytes(tar({
        **blobs,
        "oci-layout": Entry(encoded({"imageLayoutVersion": "1.0.0"})),
        "index.json": Entry(encoded({"schemaVersion": 2, "manifests": [{**manifest, "annotations": names}]})),
        "manifest.json": Entry(encoded([{"Config": path_of(config), "RepoTags": [tag], "Layers": [path_of(layer)]}])),
    }, release.time))


def write_checksums(folder):
    lines = [f"{sha256(path.read_bytes())}  {path.name}\n" for path in sorted(folder.iterdir()) if path.name != "SHA256SUMS"]
    (folder / "SHA256SUMS").write_text("".join(lines))
