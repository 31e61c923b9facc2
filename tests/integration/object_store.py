#!/usr/bin/env python3
"""Automatic backups and restores (docs/spec/operations.md §1, §2): directories, and servers that are compatible with S3 and
Google Cloud Storage.

    object_store.py PATH/TO/rqlited --part files|moto|minio|gcs [--cache FOLDER] [TEST...]

moto (PyPI) has S3, the token service and instance metadata of AWS; it does not check signatures. MinIO (conda-forge, with
micromamba) checks signatures and hashes. gcp-storage-emulator (PyPI) has the JSON API of Google. Packages are installed by
name and version into the cache directory. Where they cannot be installed the part is skipped (exit status 77); in continuous
integration (CI=true) it fails, except where micromamba is missing. Exit status 0: all passed."""
import argparse
import base64
import contextlib
import gzip
import http.server
import json
import os
import shutil
import socket
import sqlite3
import subprocess
import sys
import threading
import time
import urllib.parse

from cluster_start import ends_with, until
from nodes import Field, free_ports, wait_equal, wait_leader, want

HERE = os.path.dirname(os.path.abspath(__file__))
SKIPPED = 77
INSTALL_LIMIT_S = 240
PIP = {
    "moto": "moto==5.2.5 boto3==1.44.5 botocore==1.44.5 s3transfer==0.19.3 jmespath==1.1.0 python-dateutil==2.9.0.post0 six==1.17.0 "
            "flask==3.1.3 flask-cors==6.0.5 werkzeug==3.1.9 jinja2==3.1.6 markupsafe==3.0.3 itsdangerous==2.2.0 click==8.3.1 "
            "blinker==1.9.0 requests==2.34.2 urllib3==2.6.3 idna==3.11 certifi==2026.1.4 charset-normalizer==3.4.4 "
            "responses==0.26.3 pyyaml==6.0.3 xmltodict==1.0.4 py-partiql-parser==0.6.3 cryptography==48.0.0 cffi==2.0.0 "
            "pycparser==2.23",
    "gcs": "gcp-storage-emulator==2026.7.19 google-crc32c==1.8.0",
}
MINIO = "minio-server=2025.01.20.14.49.07"
KEY, SECRET = "backup-user", "a secret/with+signs"
AWS_CLEAN = {name: "" for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN", "AWS_PROFILE", "AWS_ROLE_ARN")}


# ---- packages -----------------------------------------------------------------------------------------------

def skip(words):
    strict = os.environ.get("CI") == "true" and "micromamba" not in words
    print(f"{'FAIL' if strict else 'skipped'}: {words}")
    raise SystemExit(1 if strict else SKIPPED)


def installed(cache, name, packages, command):
    """Returns the directory with the packages. A complete installation is reused."""
    folder = os.path.join(cache, name)
    stamp = os.path.join(folder, "installed")
    if os.path.exists(stamp) and open(stamp, encoding="ascii").read() == packages:
        return folder
    words = ""
    for _ in range(2):
        shutil.rmtree(folder, ignore_errors=True)
        os.makedirs(cache, exist_ok=True)
        try:
            done = subprocess.run(command(folder), capture_output=True, text=True, timeout=INSTALL_LIMIT_S, check=False)
            words = (done.stderr or done.stdout).strip()[-300:]
        except (OSError, subprocess.TimeoutExpired) as why:
            words, done = str(why), None
        if done and done.returncode == 0:
            with open(stamp, "w", encoding="ascii") as f:
                f.write(packages)
            return folder
    return skip(f"{packages} could not be installed: {words}")


def pip_folder(cache, name):
    return installed(cache, name, PIP[name], lambda folder: [
        sys.executable, "-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--no-deps", "--target", folder,
        *PIP[name].split()])


def minio_folder(cache):
    if not shutil.which("micromamba"):
        skip("MinIO needs micromamba, which is not installed")
    return installed(cache, "minio", MINIO, lambda folder: ["micromamba", "create", "-y", "-p", folder, "-c", "conda-forge", MINIO])


# ---- servers --------------------------------------------------------------------------------------------------

class Server:
    """A process that listens at a port. Its directory outlives a restart."""

    def __init__(self, field, command, port, env):
        self.command, self.port, self.env = command, port, env
        self.log = os.path.join(field.root, f"server-{port}.log")
        self.process = None
        self.start()

    def start(self):
        with open(self.log, "ab") as log:
            self.process = subprocess.Popen(self.command, stdout=log, stderr=log, env=dict(os.environ, **self.env))
        until(self.answers, lambda: f"no server at {self.port}:\n{open(self.log, encoding='utf-8').read()[-2000:]}", 60)

    def answers(self):
        want(self.process.poll() is None, f"{self.command[0]} ended:\n{open(self.log, encoding='utf-8').read()[-2000:]}")
        with socket.create_connection(("127.0.0.1", self.port), 1):
            return True

    def stop(self):
        self.process.kill()
        self.process.wait()


@contextlib.contextmanager
def running(*servers):
    try:
        yield servers[0]
    finally:
        for server in servers:
            server.stop()


def moto(field, cache):
    port = free_ports(1)[0]
    return Server(field, [sys.executable, "-m", "moto.server", "-H", "127.0.0.1", "-p", str(port)], port,
                  {"PYTHONPATH": pip_folder(cache, "moto"), "PYTHONDONTWRITEBYTECODE": "1"})


def minio(field, cache, port=0):
    port, console = port or free_ports(1)[0], free_ports(1)[0]
    return Server(field, [os.path.join(minio_folder(cache), "bin", "minio"), "server", os.path.join(field.root, "minio"),
                          "--address", f"127.0.0.1:{port}", "--console-address", f"127.0.0.1:{console}"], port,
                  {"MINIO_ROOT_USER": KEY, "MINIO_ROOT_PASSWORD": SECRET, "MINIO_DOMAIN": "localhost", "MINIO_REGION": "lab",
                   "HOME": field.root})


def s3_client(server, cache, key=KEY, secret=SECRET):
    """AWS's own client, to read what the daemon has stored."""
    folder = pip_folder(cache, "moto")
    if folder not in sys.path:
        sys.path.insert(0, folder)
    import boto3  # pylint: disable=import-outside-toplevel
    from botocore.config import Config  # pylint: disable=import-outside-toplevel
    return boto3.client("s3", endpoint_url=f"http://127.0.0.1:{server.port}", region_name="lab", aws_access_key_id=key,
                        aws_secret_access_key=secret, config=Config(s3={"addressing_style": "path"}))


# ---- nodes ---------------------------------------------------------------------------------------------------------

def config(field, name, **keys):
    path = os.path.join(field.root, name + ".json")
    with open(path, "w", encoding="utf-8") as f:
        json.dump({"version": 1, **keys}, f)
    return path


def started(field, name, *flags, env=None):
    before = {key: os.environ.get(key) for key in env or {}}
    os.environ.update(env or {})
    try:
        return field.node(name, flags=flags).start()
    finally:
        for key, value in before.items():
            if value is None:
                del os.environ[key]
            else:
                os.environ[key] = value


def count(node, name, group="uploader"):
    return node.ask("GET", f"/debug/vars?key={group}").json()[group][name]


def wait_count(node, name, value, group="uploader", limit_s=20):
    until(lambda: count(node, name, group) >= value, lambda: f"{group}.{name} is not {value}:\n{node.tail()}", limit_s)


def rows_of(data):
    """Rows of table t in a backup."""
    if data[:3] == b"\x1f\x8b\x08":
        data = gzip.decompress(data)
    with sqlite3.connect(":memory:") as db:
        db.deserialize(data[:18] + b"\1\1" + data[20:])  # a copy in memory cannot be in WAL mode
        want(db.execute("PRAGMA integrity_check").fetchall() == [("ok",)], "the backup is damaged")
        return [row[0] for row in db.execute("SELECT v FROM t ORDER BY rowid")]


def read(path):
    with open(path, "rb") as f:
        return f.read()


def fill(node, *values):
    node.execute("CREATE TABLE IF NOT EXISTS t(v)")
    for v in values:
        node.execute("INSERT INTO t VALUES(?)", v)


def leftovers(node):
    return [n for n in os.listdir(node.folder) if n.startswith("rqlite-")]


# ---- directories ------------------------------------------------------------------------------------------------------

def test_files_backup(field):
    """O1.1 O1.4 O1.5 O1.8 O1.11"""
    folder = os.path.join(field.root, "new", "backups")
    os.environ["RQ_BACKUP_DIR"] = folder
    path = config(field, "b", type="file", interval="200ms", no_compress=True, sub={"dir": "$RQ_BACKUP_DIR", "name": "db"})
    node = started(field, "1", "-auto-backup", path)
    node.wait_ready()
    time.sleep(0.6)
    want(count(node, "num_uploads_ok") == 0, "an empty database was uploaded")
    for n in range(1, 4):
        fill(node, n)
        until(lambda: os.path.exists(f"{folder}/db") and rows_of(read(f"{folder}/db")) == list(range(1, n + 1)), "not uploaded")
    time.sleep(0.5)  # a copy that was started before the last INSERT may be followed by another one
    uploads, skipped = count(node, "num_uploads_ok"), count(node, "num_uploads_skipped")
    stored_metadata = json.loads(read(f"{folder}/METADATA.json"))
    applied = node.ask("GET", "/status?key=store.db_applied_index").json()
    want(stored_metadata["id"] == str(applied) and stored_metadata["name"] == f"{folder}/db", f"{stored_metadata}, applied {applied}")
    want(abs(stored_metadata["timestamp"] / 1000 - time.time()) < 60, f"{stored_metadata}")
    node.rows("SELECT * FROM t", "strong")
    wait_count(node, "num_uploads_skipped", skipped + 3)
    want(count(node, "num_uploads_ok") == uploads, "uploaded without a change")
    status = node.ask("GET", "/status?key=auto_backups").json()
    want(status["upload_destination"] == f"dir:{folder}, file:db" and status["upload_interval"] == "200ms" and
         status["last_index"] == stored_metadata["id"] and status["last_upload_time"] > "2020", f"{status}")
    metrics = node.ask("GET", "/metrics").body.decode()
    last = int(metrics.split("\nrqlited_auto_backup_last_success_seconds ")[1].split()[0])
    want(abs(last - time.time()) < 60 and f'rqlited_auto_backups_total{{result="ok"}} {uploads}\n' in metrics, metrics)
    node.terminate()
    want(leftovers(node) == [], f"{leftovers(node)}")
    node.start()
    node.wait_ready()
    wait_count(node, "num_uploads_skipped_id", 2)
    want(count(node, "num_uploads_ok") == 0, "uploaded again after a restart")
    fill(node, 4)
    wait_count(node, "num_uploads_ok", 1)
    want(rows_of(read(f"{folder}/db")) == [1, 2, 3, 4], "the backup is old")


def test_files_forms(field):
    """O1.2 O1.3 O1.7"""
    folder = os.path.join(field.root, "backups")
    path = config(field, "b", type="file", interval=200_000_000, timestamp=True, vacuum=True, sub={"dir": folder, "name": "db.gz"})
    node = started(field, "1", "-auto-backup", path)
    node.wait_ready()
    fill(node, 1)
    wait_count(node, "num_uploads_ok", 1)
    time.sleep(1.1)  # names have seconds
    fill(node, 2)
    until(lambda: len(os.listdir(folder)) >= 3 and
          rows_of(read(f"{folder}/{sorted(n for n in os.listdir(folder) if n.endswith('_db.gz'))[-1]}")) == [1, 2], "no second file")
    names = sorted(n for n in os.listdir(folder) if n != "METADATA.json")
    want(all(len(n) == len("20260131235959_db.gz") and n.endswith("_db.gz") for n in names), f"{names}")
    data = read(f"{folder}/{names[0]}")
    want(data[:3] == b"\x1f\x8b\x08" and gzip.decompress(data)[18:20] == b"\1\1", "not a compressed database in DELETE mode")
    want(2 not in rows_of(data), "the first file was replaced")


def test_files_refusals(field):
    """O1.9 O2.9"""
    sub = {"dir": field.root, "name": "db"}
    plain = os.path.join(field.root, "plain.json")
    with open(plain, "w", encoding="ascii") as f:
        f.write("{]")
    backups = [
        (config(field, "b1", version=2, type="file", interval="1s", sub=sub), "failed to parse auto-backup file: invalid version"),
        (config(field, "b2", type="ftp", interval="1s", sub=sub), "failed to parse auto-backup file: unsupported storage type"),
        (config(field, "b3", type="file", interval="-5m", sub=sub), "invalid interval"),
        (config(field, "b4", type="file", interval="1s", sub=dict(sub, dir="a")), "directory path must be absolute: a"),
        (config(field, "b5", type="file", interval="1s", sub=dict(sub, name="a/b")), "invalid file parameter: a/b"),
        (plain, "failed to parse auto-backup file: invalid JSON"),
        ("/nowhere/b.json", "failed to read auto-backup file: /nowhere/b.json: not found"),
    ]
    restores = [
        (config(field, "r1", version=2, type="file", continue_on_failure=True, sub=sub), "failed to create storage client: invalid version"),
        (config(field, "r2", type="ftp", continue_on_failure=True, sub=sub), "failed to create storage client: unsupported storage type"),
        (plain, "failed to create storage client: invalid JSON"),
        ("/nowhere/r.json", "failed to read auto-restore file: /nowhere/r.json: not found"),
    ]
    for i, (path, words) in enumerate(backups):
        ends_with(started(field, f"b{i}", "-auto-backup", path), 1, words)
        want("failed to start auto-backups: " in field.nodes[-1].words(), field.nodes[-1].tail())
    for i, (path, words) in enumerate(restores):
        ends_with(started(field, f"r{i}", "-auto-restore", path), 1, "failed to download auto-restore file: " + words)


def test_files_cluster(field):
    """O1.6: only the leader uploads; another leader uploads when something has changed"""
    folder = os.path.join(field.root, "backups")
    path = config(field, "b", type="file", interval="200ms", sub={"dir": folder, "name": "db"})
    three = field.three(flags=["-auto-backup", path])
    for node in three:
        node.wait_ready()
    leader = wait_leader(three)
    fill(leader, 1)
    wait_equal(three)
    until(lambda: rows_of(read(f"{folder}/db")) == [1], "not uploaded")
    time.sleep(0.5)
    others = [n for n in three if n is not leader]
    want(all(count(n, "num_uploads_ok") == 0 for n in others), "a follower has uploaded")
    leader.kill()
    second = wait_leader(others)
    wait_count(second, "num_uploads_skipped_id", 1)
    want(count(second, "num_uploads_ok") == 0, "uploaded without a change")
    second.execute("INSERT INTO t VALUES(2)")
    until(lambda: rows_of(read(f"{folder}/db")) == [1, 2], "not uploaded by the new leader")


def test_files_restore(field):
    """O2.1 O2.2 O2.6 O2.7 O2.8, and a damaged backup"""
    folder = os.path.join(field.root, "backups")
    for packed in (False, True):
        sub = {"dir": folder, "name": f"db{packed}"}
        source = started(field, f"from{packed}", "-auto-backup",
                         config(field, "b", type="file", interval="100ms", no_compress=not packed, sub=sub))
        source.wait_ready()
        fill(source, 1, "two", None)
        until(lambda: rows_of(read(f"{folder}/db{packed}")) == [1, "two", None], "not uploaded")
        source.terminate()
        path = config(field, f"r{packed}", type="file", sub=sub)
        node = started(field, f"to{packed}", "-auto-restore", path)
        node.wait_ready()
        want(node.rows("SELECT v FROM t ORDER BY rowid") == [[1], ["two"], [None]], "ready before the restore was done")
        want(count(node, "num_auto_restores", "store") == 1 and count(node, "num_downloads_ok", "downloader") == 1, "counters")
        want(leftovers(node) == [], f"{leftovers(node)}")
        node.execute("DELETE FROM t")
        node.terminate()
        node.start()
        node.wait_ready()
        until(lambda: "data already exists in" in node.words(), "not skipped")
        want(node.rows("SELECT v FROM t") == [], "restored again")
    data = read(f"{folder}/dbTrue")
    for name, bad in (("cut", data[:-100]), ("text", b"no database"), ("empty", b"")):
        with open(f"{folder}/{name}", "wb") as f:
            f.write(bad)
        path = config(field, name, type="file", continue_on_failure=True, sub={"dir": folder, "name": name})
        ends_with(started(field, name, "-auto-restore", path), 1, "failed to preload auto-restore data: ")


def test_files_restore_missing(field):
    """O2.3"""
    sub = {"dir": field.root, "name": "none"}
    ends_with(started(field, "1", "-auto-restore", config(field, "r", type="file", sub=sub)), 1, "failed to download auto-restore file: ")
    node = started(field, "2", "-auto-restore", config(field, "s", type="file", continue_on_failure=True, sub=sub))
    node.wait_ready()
    want("continuing with node startup anyway" in node.words(), node.tail())
    fill(node, 1)


def test_files_restore_cluster(field):
    """O2.5, and a crash before the load: the next start restores"""
    folder = os.path.join(field.root, "backups")
    os.makedirs(folder)
    with contextlib.closing(sqlite3.connect(f"{folder}/db")) as db:
        db.execute("CREATE TABLE t(v)")
        db.execute("INSERT INTO t VALUES(7)")
        db.commit()
    path = config(field, "r", type="file", sub={"dir": folder, "name": "db"})
    ports = [free_ports(2) for _ in range(3)]
    flags = ["-bootstrap-expect", "3", "-join", ",".join(f"localhost:{raft}" for _, raft in ports), "-auto-restore", path]
    three = [field.node(str(i), ports[i], flags).start() for i in range(3)]
    for node in three:
        node.wait_ready()
    want(wait_equal(three)[1] == {"t": [[1, 7]]}, "not restored on all")
    counts = sorted((count(n, "num_auto_restores", "store"), count(n, "num_auto_restores_skipped", "store")) for n in three)
    want(counts == [(0, 1), (0, 1), (1, 0)], f"{counts}")
    node = field.node("alone").start()  # has a log, but no data: as after a crash during the load
    node.wait_ready()
    node.kill()
    node.flags = ["-auto-restore", path]
    node.start()
    node.wait_ready()
    want(node.rows("SELECT v FROM t") == [[7]], "a log without data keeps the database empty")


class Hanging:
    """Accepts connections and never answers."""

    def __init__(self):
        self.port = free_ports(1)[0]
        self.socket = socket.create_server(("127.0.0.1", self.port))


def test_files_restore_timeout(field):
    """O2.4"""
    server = Hanging()
    path = config(field, "r", type="s3", timeout="1s", sub={
        "endpoint": f"http://127.0.0.1:{server.port}", "bucket": "b", "path": "p", "access_key_id": "k", "secret_access_key": "s"})
    began = time.monotonic()
    ends_with(started(field, "1", "-auto-restore", path), 1, "failed to download auto-restore file: ")
    want(1 <= time.monotonic() - began < 4, f"after {time.monotonic() - began:.1f} s")


class Recorder(http.server.BaseHTTPRequestHandler):
    """Stores nothing, records requests."""
    seen = []

    def answer(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.seen.append((self.command, self.path, dict(self.headers)))
        self.send_response(404 if self.command == "HEAD" else 200)
        self.send_header("Content-Length", "0")
        self.end_headers()

    do_PUT = do_HEAD = do_GET = answer

    def log_message(self, *_):
        pass


def test_files_requests(field):
    """O1.10: path and host of both styles, signature, identifier"""
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Recorder)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    port = server.server_address[1]
    for style, host, path in ((True, f"localhost:{port}", "/nightly/a%20b/db"), (False, f"nightly.localhost:{port}", "/a%20b/db")):
        Recorder.seen.clear()
        node = started(field, f"{style}", "-auto-backup", config(field, "b", type="s3", interval="100ms", sub={
            "endpoint": f"http://localhost:{port}", "force_path_style": style, "region": "lab", "bucket": "nightly", "path": "a b/db",
            "access_key_id": KEY, "secret_access_key": SECRET}))
        node.wait_ready()
        fill(node, 1)
        wait_count(node, "num_uploads_ok", 1)
        command, at, headers = next(r for r in Recorder.seen if r[0] == "PUT")
        headers = {k.lower(): v for k, v in headers.items()}
        want((command, at, headers["host"]) == ("PUT", path, host), f"{command} {at} {headers}")
        want(headers["x-amz-meta-x-rqlite-auto-backup-id"].isdigit(), f"{headers}")
        want(headers["authorization"].startswith(f"AWS4-HMAC-SHA256 Credential={KEY}/") and "/lab/s3/aws4_request" in
             headers["authorization"], f"{headers}")
        node.terminate()
    server.shutdown()


# ---- moto ------------------------------------------------------------------------------------------------------------------

def test_moto_credentials(field):
    """Keys from each place; the objects are restored with the same keys"""
    with running(moto(field, CACHE)) as server:
        url = f"http://127.0.0.1:{server.port}"
        client = s3_client(server, CACHE)
        client.create_bucket(Bucket="backups", CreateBucketConfiguration={"LocationConstraint": "lab"})
        token, shared = os.path.join(field.root, "web-token"), os.path.join(field.root, "shared-keys")
        with open(token, "w", encoding="ascii") as f:
            f.write("a.web.token\n")
        with open(shared, "w", encoding="ascii") as f:
            f.write("# keys\n[other]\naws_access_key_id=x\n[ops]\naws_access_key_id = shared-key\naws_secret_access_key = s=1\n")
        nowhere = {"AWS_SHARED_CREDENTIALS_FILE": "/nowhere", "AWS_CONFIG_FILE": "/nowhere"}
        places = {
            "environment": {"AWS_ACCESS_KEY_ID": "env-key", "AWS_SECRET_ACCESS_KEY": "s", "AWS_SESSION_TOKEN": "session"},
            "web": {"AWS_ROLE_ARN": "arn:aws:iam::123456789012:role/backup", "AWS_WEB_IDENTITY_TOKEN_FILE": token,
                    "AWS_ENDPOINT_URL_STS": url},
            "shared": {"AWS_SHARED_CREDENTIALS_FILE": shared, "AWS_PROFILE": "ops"},
            "container": {"AWS_CONTAINER_CREDENTIALS_FULL_URI": f"{url}/latest/meta-data/iam/security-credentials/default-role"},
            "instance": {"AWS_EC2_METADATA_SERVICE_ENDPOINT": url},
        }
        for name, env in places.items():
            env = {**AWS_CLEAN, **nowhere, **env}
            sub = {"endpoint": url, "force_path_style": True, "region": "lab", "bucket": "backups", "path": f"x/{name}.gz"}
            node = started(field, name, "-auto-backup", config(field, name, type="s3", interval="100ms", sub=sub), env=env)
            node.wait_ready()
            fill(node, name)
            until(lambda: count(node, "num_uploads_ok") and
                  rows_of(client.get_object(Bucket="backups", Key=f"x/{name}.gz")["Body"].read()) == [name], lambda: node.tail())
            node.terminate()
            again = started(field, name + "2", "-auto-restore", config(field, name + "2", type="s3", sub=sub), env=env)
            again.wait_ready()
            want(again.rows("SELECT v FROM t") == [[name]], again.tail())
            again.terminate()
        node = started(field, "none", "-auto-backup", config(field, "none", type="s3", interval="100ms", sub=sub),
                       env={**AWS_CLEAN, **nowhere, "AWS_EC2_METADATA_DISABLED": "true"})
        node.wait_ready()
        fill(node, 1)
        wait_count(node, "num_uploads_fail", 1)
        want("no credentials for S3 were found" in node.words(), node.tail())


# ---- MinIO -------------------------------------------------------------------------------------------------------------------

def random_rows(node, megabytes):
    node.execute("CREATE TABLE IF NOT EXISTS t(v)")
    for _ in range(megabytes * 4):
        node.execute("INSERT INTO t VALUES(randomblob(250000))")


def test_minio(field):
    """Signatures and hashes are checked: one request, an upload in parts, both styles of addresses, O1.12"""
    with running(minio(field, CACHE)) as server:
        client = s3_client(server, CACHE)
        client.create_bucket(Bucket="nightly", CreateBucketConfiguration={"LocationConstraint": "lab"})
        sub = {"endpoint": f"http://localhost:{server.port}", "region": "lab", "bucket": "nightly", "path": "a b/ä+(1).gz",
               "access_key_id": KEY, "secret_access_key": SECRET}
        node = started(field, "1", "-auto-backup", config(field, "b", type="s3", interval="200ms", sub=sub))
        node.wait_ready()
        fill(node, 1)
        wait_count(node, "num_uploads_ok", 1)
        want(rows_of(client.get_object(Bucket="nightly", Key=sub["path"])["Body"].read()) == [1], "another content")
        server.stop()
        fill(node, 2)
        until(lambda: "failed to upload to" in node.words(), "no failure", 60)
        began = time.monotonic()
        fill(node, 3)
        want(node.ready() and time.monotonic() - began < 2, "the failing server disturbs the node")
        server.start()
        until(lambda: rows_of(client.get_object(Bucket="nightly", Key=sub["path"])["Body"].read()) == [1, 2, 3], lambda: node.tail(), 30)
        random_rows(node, 20)
        last = node.ask("GET", "/status?key=store.db_applied_index").json()
        until(lambda: node.ask("GET", "/status?key=auto_backups").json()["last_index"] == str(last), lambda: node.tail(), 60)
        head = client.head_object(Bucket="nightly", Key=sub["path"])
        want(head["ContentLength"] > 16 * 1024 * 1024 and head["ETag"].endswith('-2"'), f"not in parts: {head}")
        want(head["Metadata"]["x-rqlite-auto-backup-id"] == str(last), f"{head}")
        want("does not support conditional writes" not in node.words(), node.tail())
        want(client.list_multipart_uploads(Bucket="nightly").get("Uploads", []) == [], "an unfinished upload is left")
        rows = node.rows("SELECT count(*), sum(length(v)) FROM t")
        node.terminate()
        again = started(field, "2", "-auto-restore", config(field, "r", type="s3", sub=dict(sub, force_path_style=True)))
        again.wait_ready(60)
        want(again.rows("SELECT count(*), sum(length(v)) FROM t") == rows, "restored something else")
        again.terminate()
        wrong = started(field, "3", "-auto-backup", config(field, "w", type="s3", interval="200ms", sub=dict(sub, secret_access_key="x")))
        wrong.wait_ready()
        fill(wrong, 1)
        wait_count(wrong, "num_uploads_fail", 1)
        want("SignatureDoesNotMatch" in wrong.words(), wrong.tail())


# ---- Google Cloud Storage ----------------------------------------------------------------------------------------------------

class Tokens(http.server.BaseHTTPRequestHandler):
    """Gives a token for a statement that is signed with the key of the account."""
    public_key, problems, given = None, [], 0

    def do_POST(self):
        form = urllib.parse.parse_qs(self.rfile.read(int(self.headers["Content-Length"])).decode())
        signed, _, signature = form["assertion"][0].rpartition(".")
        folder = os.path.dirname(self.public_key)
        for name, data in (("signed", signed.encode()), ("signature", decoded(signature))):
            with open(os.path.join(folder, name), "wb") as f:
                f.write(data)
        done = subprocess.run(["openssl", "dgst", "-sha256", "-verify", self.public_key, "-signature", f"{folder}/signature",
                               f"{folder}/signed"], capture_output=True, text=True, check=False)
        claims = json.loads(decoded(signed.split(".")[1]))
        if done.returncode or form["grant_type"] != ["urn:ietf:params:oauth:grant-type:jwt-bearer"] or \
                claims["iss"] != "backup@example.iam" or claims["exp"] - claims["iat"] != 3600 or "devstorage" not in claims["scope"]:
            self.problems.append(f"{done.stdout} {claims} {form}")
        Tokens.given += 1
        body = json.dumps({"access_token": "token-1", "expires_in": 3599, "token_type": "Bearer"}).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


def decoded(text):
    return base64.urlsafe_b64decode(text + "=" * (-len(text) % 4))


def gcs(field, cache):
    """Returns the emulator, and `sub` for it."""
    folder, port = pip_folder(cache, "gcs"), free_ports(1)[0]
    key, Tokens.public_key = os.path.join(field.root, "key.pem"), os.path.join(field.root, "public.pem")
    subprocess.run(["openssl", "genpkey", "-algorithm", "RSA", "-pkeyopt", "rsa_keygen_bits:2048", "-out", key], check=True, capture_output=True)
    subprocess.run(["openssl", "pkey", "-in", key, "-pubout", "-out", Tokens.public_key], check=True, capture_output=True)
    tokens = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Tokens)
    threading.Thread(target=tokens.serve_forever, daemon=True).start()
    account = os.path.join(field.root, "account.json")
    with open(account, "w", encoding="ascii") as f:
        json.dump({"type": "service_account", "client_email": "backup@example.iam", "private_key": open(key, encoding="ascii").read(),
                   "token_uri": f"http://127.0.0.1:{tokens.server_address[1]}/token"}, f)
    server = Server(field, [sys.executable, "-m", "gcp_storage_emulator", "start", "--host", "127.0.0.1", "--port", str(port),
                            "--in-memory", "--default-bucket", "nightly"], port, {"PYTHONPATH": folder, "PYTHONDONTWRITEBYTECODE": "1"})
    return server, {"endpoint": f"http://127.0.0.1:{port}", "bucket": "nightly", "name": "a/b c.gz", "project_id": "p", "credentials_path": account}


def test_gcs(field):
    """Token, upload with identifier, skipped upload after a restart, restore; then only the restored cluster uploads"""
    server, sub = gcs(field, CACHE)
    with running(server):
        node = started(field, "1", "-auto-backup", config(field, "b", type="gcs", interval="200ms", sub=sub))
        node.wait_ready()
        fill(node, 1, 2)
        last = node.ask("GET", "/status?key=store.db_applied_index").json()
        until(lambda: node.ask("GET", "/status?key=auto_backups").json()["last_index"] == str(last), lambda: node.tail())
        want(Tokens.given == 1 and not Tokens.problems, f"{Tokens.given} tokens, {Tokens.problems}")
        node.terminate()
        node.start()
        node.wait_ready()
        wait_count(node, "num_uploads_skipped_id", 1)
        want(count(node, "num_uploads_ok") == 0, "uploaded again")
        again = started(field, "2", "-auto-restore", config(field, "r", type="gcs", sub=sub))
        again.wait_ready()
        want(again.rows("SELECT v FROM t ORDER BY v") == [[1], [2]], again.tail())
        again.terminate()
        again.flags += node.flags
        again.start().wait_ready()
        fill(again, 4)
        wait_count(again, "num_uploads_ok", 1)
        fill(node, 3)
        until(lambda: "belongs to another cluster" in node.words(), node.tail)


def main():
    global CACHE  # pylint: disable=global-statement
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rqlited")
    parser.add_argument("--part", required=True, choices=["files", "moto", "minio", "gcs"])
    parser.add_argument("--cache", default=os.path.join(HERE, "..", "..", "build", "object_store"))
    parser.add_argument("tests", nargs="*")
    given = parser.parse_intermixed_args()
    CACHE = os.path.abspath(given.cache)
    tests = {name: f for name, f in globals().items() if name.startswith("test_" + given.part)}
    want(all(name in tests for name in given.tests), f"no such test; there are: {' '.join(tests)}")
    for name in given.tests or tests:
        began = time.monotonic()
        with Field(given.rqlited) as field:
            tests[name](field)
        print(f"ok {name} {time.monotonic() - began:.1f} s", flush=True)


CACHE = ""

if __name__ == "__main__":
    main()
