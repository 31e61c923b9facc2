"""A build refuses exactly the optional features that were turned off. .ci/nightly also runs this with a build that has none."""
import pathlib
import subprocess

import pytest

from harness import free_ports, program, stores

REFUSAL = "not supported in this build"


def is_built(feature):
    return f"RQ_WITH_{feature.upper().replace('-', '_')}:STRING=OFF" not in pathlib.Path(program("CMakeCache.txt")).read_text()


def error_at_start(cluster, *flags):
    http, raft = free_ports(2)
    status, _, log = cluster.run(f"-http-addr=127.0.0.1:{http}", f"-raft-addr=127.0.0.1:{raft}", *flags, f"{cluster.root}/data")
    assert status == 1, log
    return log


def test_version_lists_the_features(cluster):
    features = [("+" if is_built(name) else "-") + name for name in ("mount", "object-stores", "extension-archives", "postgres")]
    assert f"features: {' '.join(features)}\n" in cluster.run("-version")[2]


def test_mount():
    done = subprocess.run([program("rqlite"), "mount"], capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode != 0
    assert (REFUSAL in done.stderr) != is_built("mount"), done.stderr


@pytest.mark.parametrize(("flag", "kind"), [("-auto-backup", "s3"), ("-auto-restore", "gcs"), ("-auto-backup", "file")])
def test_object_stores(cluster, flag, kind):
    """The file is incomplete, so that a node which supports the store exits too."""
    log = error_at_start(cluster, flag, stores.config(cluster, "store", type=kind, interval="1s", continue_on_failure=True))
    assert ("sub is missing" if kind == "file" or is_built("object-stores") else REFUSAL) in log


@pytest.mark.parametrize("beginning", [b"PK\3\4", b"\x1f\x8b"], ids=["zip", "tar.gz"])
def test_extension_archives(cluster, beginning):
    archive = pathlib.Path(cluster.root, "archive")
    archive.write_bytes(beginning)
    log = error_at_start(cluster, "-extensions-path", str(archive))
    assert ("damaged or incomplete" if is_built("extension-archives") else REFUSAL) in log
