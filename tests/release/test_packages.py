"""The files of tools/package in build/package/out. docs/internals/testing.md has the command."""
import contextlib
import glob
import os
import pathlib
import re
import shutil
import ssl
import subprocess
import sys

import pytest

from harness import ROOT, Client, Writers, eventually, free_ports, installed, packages, start_all, stores, wait_equal_bytes, wait_leader
from harness.certificates import Certificates
from harness.memory_store import MemoryStore

pytestmark = [pytest.mark.slow, pytest.mark.packaged, pytest.mark.root]

OUT = os.path.join(ROOT, "build", "package", "out")
QEMU = "qemu-aarch64-static"


def sh(*command, **options):
    done = subprocess.run([str(word) for word in command], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False, **options)
    assert done.returncode == 0, f"{command}: {done.stdout[-3000:]}"
    return done.stdout


def packaged(pattern):
    return (glob.glob(os.path.join(OUT, pattern)) or pytest.skip(f"tools/package has not made {pattern}"))[0]


def unpack_archive(arch, folder):
    os.makedirs(folder, exist_ok=True)
    sh("tar", "-xf", packaged(f"*-linux-{arch}.tar.gz"), "--strip-components=1", "-C", folder)
    return pathlib.Path(folder)


def unpack_image(arch, folder):
    os.makedirs(f"{folder}/layout")
    sh("tar", "-xf", packaged(f"*-linux-{arch}-image.tar"), "-C", f"{folder}/layout")
    sh("umoci", "unpack", "--image", f"{folder}/layout:{pathlib.Path(ROOT, 'VERSION').read_text().strip()}", f"{folder}/bundle")
    return pathlib.Path(folder, "bundle", "rootfs")


def add_devices(root):
    (root / "dev").mkdir(exist_ok=True)
    for name, minor in (("null", 3), ("urandom", 9)):
        sh("mknod", "-m", "666", root / "dev" / name, "c", 1, minor)


def check_quick_start(cluster, wrapper, folder):
    """Three nodes as in the README, the shell, and a stop of the leader. folder: of the programs, as the wrapper sees it."""
    first = cluster.node("1", wrapper=wrapper)
    nodes = [first, *(cluster.node(name, flags=["-join", f"http://localhost:{first.http}"], wrapper=wrapper) for name in "23")]
    for node in nodes:
        node.binary = f"{folder}/rqlited"
    start_all(nodes)
    sh(*wrapper, f"{folder}/rqlite", "-p", nodes[1].http, "-e", "CREATE TABLE t(x); INSERT INTO t VALUES('first')")
    assert wait_leader(nodes) is first
    first.terminate()
    nodes[1].execute("INSERT INTO t VALUES('second')")
    assert "first,second" in sh(*wrapper, f"{folder}/rqlite", "-p", nodes[2].http, "-e", "SELECT group_concat(x) FROM t")


def test_checksums():
    sh("sha256sum", "-c", packaged("SHA256SUMS"), cwd=OUT)


def test_another_clone_gives_the_same_files(tmp_path):
    """It shares no file with the first build, and has another path and umask."""
    sh("git", "clone", "-q", ROOT, tmp_path / "other")
    sh("git", "checkout", "-q", re.search(r"\((\w{12})\)", pathlib.Path(packaged("*-amd64-components.txt")).read_text())[1], cwd=tmp_path / "other")
    sh("tools/package", "--arch", "amd64", cwd=tmp_path / "other", umask=0o002)
    sh("sha256sum", "-c", tmp_path / "other/build/package/out/SHA256SUMS", cwd=OUT)


@pytest.mark.parametrize("arch", ["amd64", "arm64"])
def test_size_and_libraries(tmp_path, arch):
    installed.check_symbols(unpack_archive(arch, tmp_path))
    for path in [*sorted(tmp_path.glob("bin/*")), tmp_path / "lib/librqlite-node.so"]:
        print(f"{arch} {path.name}: {path.stat().st_size / 1e6:.2f} MB")
        assert path.stat().st_size <= 12_000_000
        assert all(re.match(r"lib(c|m|dl|pthread|rt|util|resolv)\.so|ld-linux", name) for name in re.findall(r"NEEDED.*\[(.*)\]", sh("readelf", "-d", path)))


@pytest.mark.needs("cc", "cmake", "ninja", "pkg-config")
def test_library(tmp_path):
    installed.check_programs(unpack_archive("amd64", tmp_path / "prefix"), tmp_path / "app", ["-DBUNDLED"])


@pytest.mark.needs(QEMU, "aarch64-linux-gnu-gcc")
@pytest.mark.parametrize("library", ["librqlite-node.so", "librqlite-node.a"])
def test_arm64_library(tmp_path, library):
    prefix, work = unpack_archive("arm64", tmp_path / "prefix"), pathlib.Path(OUT).parent
    sh("aarch64-linux-gnu-gcc", "-DBUNDLED", f"-I{prefix}/include", f"-I{work}/source/tools/sqlite-source", installed.PROJECT / "app.c",
       prefix / "lib" / library, work / "arm64/build/librq_sqlite.a", "-lm", f"-Wl,-rpath,{prefix}/lib", "-o", tmp_path / "app")
    installed.check_run([QEMU, "-L", "/usr/aarch64-linux-gnu", tmp_path / "app"], tmp_path / "data")


def test_only_an_old_c_library(cluster):
    sysroot = pathlib.Path(packages.conda("glibc", ["sysroot_linux-64=2.17"])).parent / "x86_64-conda-linux-gnu/sysroot"
    root = unpack_archive("amd64", f"{cluster.root}/root")
    (root / "lib64").mkdir()
    for name in "ld-linux-x86-64.so.2 libc.so.6 libm.so.6 libdl.so.2 libpthread.so.0 librt.so.1 libutil.so.1 libresolv.so.2 libnss_files.so.2".split():
        shutil.copy(sysroot / "lib64" / name, root / "lib64")
    (root / "etc").mkdir()
    (root / "etc/hosts").write_text("127.0.0.1 localhost\n")
    add_devices(root)
    assert "version 2.17" in sh("chroot", root, "/lib64/libc.so.6")
    check_quick_start(cluster, ["chroot", str(root)], "/bin")
    (root / "etc/ld.so.preload").write_text("/lib/librqlite-node.so.1\n")  # the loader resolves all its symbols
    assert sh("chroot", root, "/bin/rqlited", "-version").startswith("rqlited ")


@pytest.mark.needs("cc")
def test_extension_and_idle_memory(cluster):
    cluster.binary = str(unpack_archive("amd64", f"{cluster.root}/programs") / "bin/rqlited")
    source = """#include <sqlite3ext.h>
        SQLITE_EXTENSION_INIT1
        static void answer(sqlite3_context *c, int n, sqlite3_value **v) { sqlite3_result_int(c, 42); }
        int sqlite3_extension_init(sqlite3 *db, char **error, const sqlite3_api_routines *api) {
            SQLITE_EXTENSION_INIT2(api);
            return sqlite3_create_function(db, "answer", 0, SQLITE_UTF8, 0, answer, 0, 0);
        }"""
    sh("cc", "-shared", "-fPIC", "-xc", "-", "-o", f"{cluster.root}/answer.so", input=source)
    assert cluster.start(flags=["-extensions-path", f"{cluster.root}/answer.so"]).rows("SELECT answer()") == [[42]]
    resident_kb = cluster.start("idle", flags=["-on-disk"]).memory_kb()
    print(f"idle: {resident_kb} kB")
    assert resident_kb <= 10 * 1024


@pytest.mark.needs("mmdebstrap", "cc")
@pytest.mark.parametrize("suite", ["bookworm", "trixie"])
def test_deb(cluster, suite):
    root = pathlib.Path(cluster.root, "root")
    mirror = sh("apt-get", "indextargets", "--format", "$(REPO_URI)", "Label: Debian").split()[0]
    sh("mmdebstrap", "--variant=essential", "--include=passwd,libsqlite3-0", suite, root, f"deb [trusted=yes] {mirror} {suite} main")
    shutil.copy(packaged("*_amd64.deb"), root / "tmp/package.deb")
    sh("chroot", root, "dpkg", "-i", "/tmp/package.deb")
    sh("chroot", root, "install", "-d", "-o", "rqlite", "/var/lib/rqlited", cluster.root)
    check_quick_start(cluster, ["chroot", "--userspec=rqlite:rqlite", str(root)], "/usr/bin")
    prefix = unpack_archive("amd64", f"{cluster.root}/prefix")
    sh("cc", f"-I{prefix}/include", installed.PROJECT / "app.c", f"-L{prefix}/lib", "-lrqlite-node", "-lsqlite3", "-o", root / "tmp/app")
    installed.check_run(["chroot", root, "/tmp/app"], "/tmp/data")
    sh("chroot", root, "dpkg", "-r", "rqlited")
    assert (root / "etc/rqlited/rqlited.env").exists()
    assert not (root / "usr/bin/rqlited").exists()


@pytest.mark.needs("rpm")
def test_rpm():
    files = sh("rpm", "-qlp", packaged("*.x86_64.rpm")).split()
    assert {"/usr/bin/rqlited", "/usr/lib/librqlite-node.so.1", "/usr/lib/systemd/system/rqlited.service", "/usr/share/man/man1/rqlited.1.gz"} <= set(files)


@pytest.mark.needs("umoci", "openssl")
def test_image(cluster):
    """It is started as rqlite's Helm chart does it, and uploads a backup over HTTPS."""
    root, made = unpack_image("amd64", cluster.root), Certificates(cluster.root)
    add_devices(root)
    (root / "etc/hosts").write_text("127.0.0.1 localhost\n")
    (root / "rqlite/lost+found").mkdir(mode=0o700)
    with open(root / "etc/ssl/certs/ca-certificates.crt", "a+", encoding="ascii") as trusted:
        trusted.write(pathlib.Path(made.ca[0]).read_text())
        trusted.seek(0)
        assert trusted.read().count("BEGIN CERTIFICATE") > 100
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*made.make("store", made.ca))
    store = MemoryStore(cluster, tls=context)
    shutil.copy(stores.config(cluster, "backup", type="s3", interval="200ms", sub={**store.sub, "force_path_style": True, "region": "lab"}), root / "tmp")
    http_port, raft_port = free_ports(2)
    env = {"PATH": "/bin:/usr/sbin", "DATA_DIR": "/rqlite", "HTTP_ADDR": f"127.0.0.1:{http_port}", "HTTP_ADV_ADDR": f"localhost:{http_port}",
           "RAFT_ADDR": f"127.0.0.1:{raft_port}", "RAFT_ADV_ADDR": f"localhost:{raft_port}"}
    inside = ["chroot", "--userspec=1000:1000", root]
    node = subprocess.Popen([*inside, "/bin/sh", "-c", 'rm -f /rqlite/raft/peers.info; exec /bin/docker-entrypoint.sh "$0" "$@"',
                             "-auto-backup=/tmp/backup.json", "-join-interval=1s", "-raft-shutdown-stepdown"], env=env)
    cluster.callback(node.kill)
    with contextlib.closing(Client(http_port, 10, "127.0.0.1", None)) as client:
        eventually(lambda: client.request("GET", "/readyz").status == 200, "the node is ready")
    sh(*inside, "rqlite", "-p", http_port, "-e", "CREATE TABLE t AS SELECT 'kept' AS v", env=env)
    assert stores.rows_of(eventually(lambda: store.objects.get("db"), "an upload")) == ["kept"]
    node.terminate()
    assert node.wait(30) == 0


@pytest.mark.needs("cmake", "ninja", "unshare")
def test_source_without_network(tmp_path):
    sh("tar", "-xf", packaged("*-source.tar.gz"), "--strip-components=1", "-C", tmp_path)
    env = {name: value for name, value in os.environ.items() if not name.startswith("RQ_")}
    sh("unshare", "--net", "sh", "-c", "cmake -G Ninja -B b -DBUILD_TESTING=OFF -DCMAKE_BUILD_TYPE=None && ninja -C b rqlited rqlite", cwd=tmp_path, env=env)


@pytest.mark.needs(QEMU, "umoci")
def test_arm64_quick_start(cluster):
    root = unpack_image("arm64", cluster.root)
    check_quick_start(cluster, [QEMU, "-L", str(root)], root / "bin")


@pytest.mark.needs(QEMU, "umoci")
def test_mixed_architectures(cluster):
    root = unpack_image("arm64", cluster.root)
    cluster.binary = str(unpack_archive("amd64", f"{cluster.root}/amd64") / "bin/rqlited")
    nodes = cluster.expecting(3, more=["-on-disk"])
    for node in nodes[1:]:
        node.binary, node.wrapper = str(root / "bin/rqlited"), [QEMU, "-L", str(root)]
    start_all(nodes)[0].execute("CREATE TABLE t(number, day, real); CREATE INDEX days ON t(datetime(day, 'subsec'), round(real, 2))")
    days = "WITH RECURSIVE c(i) AS (SELECT 0 UNION ALL SELECT i+1 FROM c WHERE i < 20000) SELECT datetime(2460000.5 + i - 0.0005 / 86400, 'subsec') FROM c"
    assert nodes[0].rows(days) == nodes[1].rows(days)
    with Writers(nodes, lambda n: [["INSERT INTO t VALUES(?, julianday('now'), exp(random() % 100 / 7.0))", n]], count=6, rate=300) as writers:
        for target in nodes * 2:
            leader, before = wait_leader(nodes), len(writers.acknowledged())
            assert leader is target or leader.request("POST", "/leader?wait", {"id": target.name}).status == 200
            eventually(lambda before=before: len(writers.acknowledged()) > before + 100, "more writes")
    wait_equal_bytes(nodes)
    assert [n.rows("PRAGMA integrity_check") for n in nodes] == [[["ok"]]] * 3


def test_manifest_has_the_schema_of_kubernetes():
    folder = packages.pip("kubernetes", "kubernetes-validate==1.37.0 attrs==26.2.0 importlib_resources==7.1.0 jsonschema==4.26.0 packaging==26.4 pyyaml==6.0.5 "
                          "jsonschema_specifications==2025.9.1 referencing==0.37.0 rpds_py==2026.12.2 typing_extensions==4.16.0".split())
    for name in ("kubernetes.yaml", "mount-kubernetes.yaml"):
        sh(sys.executable, "-m", "kubernetes_validate", "--strict", f"{ROOT}/docs/use/deploy/{name}", env={**os.environ, "PYTHONPATH": folder})


def test_compose_accepts_the_example():
    folder = pathlib.Path(packages.conda("compose", ["docker-compose=5.5.1"])).parent
    sh(next(path for path in folder.rglob("docker-compose") if path.is_file()), "-f", f"{ROOT}/docs/use/deploy/mount-compose.yaml", "config")
