"""Automatic backups and restores (reference/backups.md, "Restores"): directories, and the servers of
tests/harness/stores.py that are
compatible with S3 and Google Cloud Storage."""
import contextlib
import gzip
import http.server
import json
import os
import socket
import sqlite3
import threading
import time

import pytest

from harness import eventually, free_ports, in_time, stores, wait_equal, wait_leader
from harness.recovery import follow_plan
from harness.stores import KEY, SECRET, Tokens, config, fill, gcs, minio, moto, read, rows_of, s3_client

AWS_CLEAN = {name: "" for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN", "AWS_PROFILE", "AWS_ROLE_ARN")}


def started(cluster, name, *flags, env=None):
    node = cluster.node(name, flags=flags)
    node.env = env or {}
    return node.start()


def count(node, name, group="uploader"):
    return node.counter(f"{group}.{name}")


def wait_count(node, name, value, group="uploader", limit_s=20):
    eventually(lambda: count(node, name, group) >= value, lambda: f"{group}.{name} is not {value}:\n{node.tail()}", limit_s)


def leftovers(node):
    return [n for n in os.listdir(node.folder) if n.startswith("rqlite-")]


# ---- directories ------------------------------------------------------------------------------------------------------

@pytest.mark.quick
def test_files_backup(cluster):
    """O1.1 O1.4 O1.5 O1.8 O1.11"""
    folder = os.path.join(cluster.root, "new", "backups")
    os.environ["RQ_BACKUP_DIR"] = folder
    path = config(cluster, "b", type="file", interval="200ms", no_compress=True, sub={"dir": "$RQ_BACKUP_DIR", "name": "db"})
    node = started(cluster, "1", "-auto-backup", path)
    node.wait_ready()
    time.sleep(0.6)
    assert count(node, "num_uploads_ok") == 0, "an empty database was uploaded"
    for n in range(1, 4):
        fill(node, n)
        eventually(lambda: os.path.exists(f"{folder}/db") and rows_of(read(f"{folder}/db")) == list(range(1, n + 1)), "not uploaded")
    time.sleep(0.5)  # a copy that was started before the last INSERT may be followed by another one
    uploads, skipped = count(node, "num_uploads_ok"), count(node, "num_uploads_skipped")
    stored_metadata = json.loads(read(f"{folder}/METADATA.json"))
    applied = node.status("store.db_applied_index")
    assert stored_metadata["id"] == str(applied), f"{stored_metadata}, applied {applied}"
    assert stored_metadata["name"] == f"{folder}/db", f"{stored_metadata}, applied {applied}"
    assert abs(stored_metadata["timestamp"] / 1000 - time.time()) < 60, stored_metadata
    node.rows("SELECT * FROM t", "strong")
    wait_count(node, "num_uploads_skipped", skipped + 3)
    assert count(node, "num_uploads_ok") == uploads, "uploaded without a change"
    status = node.status("auto_backups")
    assert status["upload_destination"] == f"dir:{folder}, file:db", status
    assert status["upload_interval"] == "200ms", status
    assert status["last_index"] == stored_metadata["id"], status
    assert status["last_upload_time"] > "2020", status
    metrics = node.request("GET", "/metrics").body.decode()
    last = int(metrics.split("\nrqlited_auto_backup_last_success_seconds ")[1].split()[0])
    assert abs(last - time.time()) < 60, metrics
    assert f'rqlited_auto_backups_total{{result="ok"}} {uploads}\n' in metrics, metrics
    node.terminate()
    assert leftovers(node) == [], leftovers(node)
    node.start().wait_ready()
    wait_count(node, "num_uploads_skipped_id", 2)
    assert count(node, "num_uploads_ok") == 0, "uploaded again after a restart"
    fill(node, 4)
    wait_count(node, "num_uploads_ok", 1)
    assert rows_of(read(f"{folder}/db")) == [1, 2, 3, 4], "the backup is old"


def test_files_forms(cluster):
    """O1.2 O1.3 O1.7"""
    folder = os.path.join(cluster.root, "backups")
    path = config(cluster, "b", type="file", interval=200_000_000, timestamp=True, vacuum=True, sub={"dir": folder, "name": "db.gz"})
    node = started(cluster, "1", "-auto-backup", path)
    node.wait_ready()
    fill(node, 1)
    wait_count(node, "num_uploads_ok", 1)
    time.sleep(1.1)  # names have seconds
    fill(node, 2)
    eventually(lambda: len(os.listdir(folder)) >= 3 and
               rows_of(read(f"{folder}/{sorted(n for n in os.listdir(folder) if n.endswith('_db.gz'))[-1]}")) == [1, 2], "no second file")
    eventually(lambda: not any(".part-" in n for n in os.listdir(folder)), "a temporary file remains")
    names = sorted(n for n in os.listdir(folder) if n not in ("METADATA.json", "db.gz.archive") and ".part-" not in n)
    assert all(len(n) == len("20260131235959_db.gz") and n.endswith("_db.gz") for n in names), names
    data = read(f"{folder}/{names[0]}")
    assert data[:3] == b"\x1f\x8b\x08", "not a compressed database in DELETE mode"
    assert gzip.decompress(data)[18:20] == b"\1\1", "not a compressed database in DELETE mode"
    assert 2 not in rows_of(data), "the first file was replaced"


def test_files_refusals(cluster):
    """O1.9 O2.9"""
    sub = {"dir": cluster.root, "name": "db"}
    plain = os.path.join(cluster.root, "plain.json")
    with open(plain, "w", encoding="ascii") as f:
        f.write("{]")
    backups = [
        (config(cluster, "b1", version=2, type="file", interval="1s", sub=sub), "invalid version"),
        (config(cluster, "b2", type="ftp", interval="1s", sub=sub), "unsupported storage type"),
        (config(cluster, "b3", type="file", interval="-5m", sub=sub), "invalid interval"),
        (config(cluster, "b4", type="file", interval="1s", sub=dict(sub, dir="a")), "directory path must be absolute: a"),
        (config(cluster, "b5", type="file", interval="1s", sub=dict(sub, name="a/b")), "invalid file parameter: a/b"),
        (plain, f"failed to parse auto-backup file: {plain}: line 1, column 2: this is not valid JSON"),
    ]
    restores = [
        (config(cluster, "r1", version=2, type="file", continue_on_failure=True, sub=sub), "invalid version"),
        (config(cluster, "r2", type="ftp", continue_on_failure=True, sub=sub), "unsupported storage type"),
        (plain, f"failed to create storage client: {plain}: line 1, column 2: this is not valid JSON"),
        ("/nowhere/r.json", "failed to read auto-restore file: <the value of -auto-restore>: not found"),
    ]
    for i, (path, message) in enumerate(backups):
        started(cluster, f"b{i}", "-auto-backup", path).exits_with(1, message)
        assert "failed to start auto-backups: " in cluster.nodes[-1].log(), cluster.nodes[-1].tail()
        assert "node state detected" not in cluster.nodes[-1].log(), "it must fail before it can join a cluster"
    for i, (path, message) in enumerate(restores):
        started(cluster, f"r{i}", "-auto-restore", path).exits_with(1, message)
        assert "failed to download auto-restore file: " in cluster.nodes[-1].log(), cluster.nodes[-1].tail()


def test_files_cluster(cluster):
    """O1.6: only the leader uploads; another leader uploads when something has changed"""
    folder = os.path.join(cluster.root, "backups")
    path = config(cluster, "b", type="file", interval="200ms", sub={"dir": folder, "name": "db"})
    three = cluster.three(flags=["-auto-backup", path])
    leader = wait_leader(three)
    fill(leader, 1)
    wait_equal(three)
    eventually(lambda: rows_of(read(f"{folder}/db")) == [1], "not uploaded")
    time.sleep(0.5)
    others = [n for n in three if n is not leader]
    assert all(count(n, "num_uploads_ok") == 0 for n in others), "a follower has uploaded"
    leader.kill()
    second = wait_leader(others)
    wait_count(second, "num_uploads_skipped_id", 1)
    assert count(second, "num_uploads_ok") == 0, "uploaded without a change"
    second.execute("INSERT INTO t VALUES(2)")
    eventually(lambda: rows_of(read(f"{folder}/db")) == [1, 2], "not uploaded by the new leader")


def test_files_restore(cluster):
    """O2.1 O2.2 O2.6 O2.7 O2.8, and a damaged backup"""
    folder = os.path.join(cluster.root, "backups")
    for packed in (False, True):
        sub = {"dir": folder, "name": f"db{packed}"}
        source = started(cluster, f"from{packed}", "-auto-backup",
                         config(cluster, "b", type="file", interval="100ms", no_compress=not packed, sub=sub))
        source.wait_ready()
        fill(source, 1, "two", None)
        eventually(lambda: rows_of(read(f"{folder}/db{packed}")) == [1, "two", None], "not uploaded")
        source.terminate()
        path = config(cluster, f"r{packed}", type="file", sub=sub)
        node = started(cluster, f"to{packed}", "-auto-restore", path)
        node.wait_ready()
        assert node.rows("SELECT v FROM t ORDER BY rowid") == [[1], ["two"], [None]], "ready before the restore was done"
        eventually(lambda node=node: count(node, "num_auto_restores", "store") == 1 and not leftovers(node), "the end of the restore")
        assert count(node, "num_downloads_ok", "downloader") == 1, "counters"
        node.execute("DELETE FROM t")
        node.terminate()
        node.start().wait_ready()
        eventually(lambda: "data already exists in" in node.log(), "not skipped")
        assert node.rows("SELECT v FROM t") == [], "restored again"
    data = read(f"{folder}/dbTrue")
    for name, bad in (("cut", data[:-100]), ("text", b"no database"), ("empty", b"")):
        with open(f"{folder}/{name}", "wb") as f:
            f.write(bad)
        path = config(cluster, name, type="file", continue_on_failure=True, sub={"dir": folder, "name": name})
        started(cluster, name, "-auto-restore", path).exits_with(1, "failed to preload auto-restore data: ")


def test_files_restore_missing(cluster):
    """O2.3"""
    sub = {"dir": cluster.root, "name": "none"}
    started(cluster, "1", "-auto-restore", config(cluster, "r", type="file", sub=sub)).exits_with(1, "failed to download auto-restore file: ")
    node = started(cluster, "2", "-auto-restore", config(cluster, "s", type="file", continue_on_failure=True, sub=sub))
    node.wait_ready()
    assert "continuing with node startup anyway" in node.log(), node.tail()
    fill(node, 1)


@pytest.mark.quick
def test_files_restore_cluster(cluster):
    """O2.5, and a crash before the load: the next start restores"""
    folder = os.path.join(cluster.root, "backups")
    os.makedirs(folder)
    with contextlib.closing(sqlite3.connect(f"{folder}/db")) as db:
        db.execute("CREATE TABLE t(v)")
        db.execute("INSERT INTO t VALUES(7)")
        db.commit()
    path = config(cluster, "r", type="file", sub={"dir": folder, "name": "db"})
    ports = [free_ports(2) for _ in range(3)]
    flags = ["-bootstrap-expect", "3", "-join", ",".join(f"localhost:{raft}" for _, raft in ports), "-auto-restore", path]
    three = [cluster.node(str(i), ports[i], flags).start() for i in range(3)]
    for node in three:
        node.wait_ready()
    assert wait_equal(three)[1] == {"t": [[1, 7]]}, "not restored on all"

    def counts():
        return sorted((count(n, "num_auto_restores", "store"), count(n, "num_auto_restores_skipped", "store")) for n in three)

    eventually(lambda: counts() == [(0, 1), (0, 1), (1, 0)], counts)
    node = cluster.node("alone").start()  # has a log, but no data: as after a crash during the load
    node.wait_ready()
    node.kill()
    node.flags = ["-auto-restore", path]
    node.start().wait_ready()
    assert node.rows("SELECT v FROM t") == [[7]], "a log without data keeps the database empty"


class Hanging:
    """Accepts connections and never answers."""

    def __init__(self):
        self.port = free_ports(1)[0]
        self.socket = socket.create_server(("127.0.0.1", self.port))


def test_files_restore_timeout(cluster):
    """O2.4"""
    server = Hanging()
    path = config(cluster, "r", type="s3", timeout="1s", sub={
        "endpoint": f"http://127.0.0.1:{server.port}", "bucket": "b", "path": "p", "access_key_id": "k", "secret_access_key": "s"})
    began = time.monotonic()
    started(cluster, "1", "-auto-restore", path).exits_with(1, "failed to download auto-restore file: ")
    assert time.monotonic() - began >= 1
    assert in_time(time.monotonic() - began, 4), f"after {time.monotonic() - began:.1f} s"


def test_a_download_continues_after_a_stop_and_a_kill(cluster):
    body, starts, allowed = b"CREATE TABLE t(v); INSERT INTO t VALUES('restored');", [], [0]

    class Partial(Recorder):
        def do_GET(self):
            if "prefix=" in self.path:  # the search for other databases
                self.send_error(403)
                return
            start = int(self.headers.get("Range", "bytes=0-")[6:-1])
            starts.append(start)
            self.send_response(206 if start else 200)
            self.send_header("ETag", '"1"')
            self.send_header("Content-Length", str(len(body) - start))
            self.send_header("Content-Range", f"bytes {start}-{len(body) - 1}/{len(body)}")
            self.end_headers()
            self.wfile.write(body[start:allowed[0]])

    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Partial)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    path = config(cluster, "r", type="s3", sub={
        "endpoint": f"http://127.0.0.1:{server.server_address[1]}", "bucket": "b", "path": "p", "access_key_id": "k",
        "secret_access_key": "s"})
    allowed[0] = 10
    node = started(cluster, "1", "-auto-restore", path)
    for end, size in ((node.terminate, 20), (node.kill, len(body))):
        eventually(lambda: allowed[0] in starts, node.tail)
        end()
        allowed[0] = size
        node.start()
    node.wait_ready()
    assert starts.count(0) == 1, starts
    assert count(node, "num_downloads_ok", "downloader") == 1, starts
    server.shutdown()


class Recorder(http.server.BaseHTTPRequestHandler):
    """Stores nothing, records requests. As for an account that was set up for rqlite, listings are denied."""
    seen = []

    def answer(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.seen.append((self.command, self.path, dict(self.headers)))
        self.send_response({"HEAD": 404, "GET": 403}.get(self.command, 200))
        self.send_header("Content-Length", "0")
        self.end_headers()

    do_PUT = do_HEAD = do_GET = answer

    def log_message(self, *_):
        pass


def test_files_requests(cluster):
    """O1.10: path and host of both styles, signature, identifier"""
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Recorder)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    port = server.server_address[1]
    for style, host, path in ((True, f"localhost:{port}", "/nightly/a%20b/db"), (False, f"nightly.localhost:{port}", "/a%20b/db")):
        Recorder.seen.clear()
        node = cluster.start_then_add(f"{style}", ["-auto-backup", config(cluster, "b", type="s3", interval="100ms", sub={
            "endpoint": f"http://localhost:{port}", "force_path_style": style, "region": "lab", "bucket": "nightly", "path": "a b/db",
            "access_key_id": KEY, "secret_access_key": SECRET})])
        fill(node, 1)
        wait_count(node, "num_uploads_ok", 1)
        command, at, headers = next(r for r in Recorder.seen if r[0] == "PUT" and ".marks/" not in r[1] and ".archive/" not in r[1])
        headers = {k.lower(): v for k, v in headers.items()}
        assert (command, at, headers["host"]) == ("PUT", path, host), f"{command} {at} {headers}"
        assert headers["x-amz-meta-x-rqlite-auto-backup-id"].isdigit(), headers
        assert headers["authorization"].startswith(f"AWS4-HMAC-SHA256 Credential={KEY}/"), headers
        assert "/lab/s3/aws4_request" in headers["authorization"], headers
        node.terminate()
    server.shutdown()


# ---- moto ------------------------------------------------------------------------------------------------------------------

@pytest.mark.timeout(900)
def test_moto_credentials(cluster):
    """Keys from each place; the objects are restored with the same keys"""
    server = moto(cluster)
    url = f"http://127.0.0.1:{server.port}"
    client = s3_client(server)
    client.create_bucket(Bucket="backups", CreateBucketConfiguration={"LocationConstraint": "lab"})
    token, shared = os.path.join(cluster.root, "web-token"), os.path.join(cluster.root, "shared-keys")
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
        node = started(cluster, name, "-auto-backup", config(cluster, name, type="s3", interval="100ms", sub=sub), env=env)
        node.wait_ready()
        fill(node, name)
        eventually(lambda: count(node, "num_uploads_ok") and
                   rows_of(client.get_object(Bucket="backups", Key=f"x/{name}.gz")["Body"].read()) == [name], lambda: node.tail())
        node.terminate()
        again = started(cluster, name + "2", "-auto-restore", config(cluster, name + "2", type="s3", sub=sub), env=env)
        again.wait_ready()
        assert again.rows("SELECT v FROM t") == [[name]], again.tail()
        again.terminate()
    node = started(cluster, "none", "-auto-backup", config(cluster, "none", type="s3", interval="100ms", sub=sub),
                   env={**AWS_CLEAN, **nowhere, "AWS_EC2_METADATA_DISABLED": "true"})
    eventually(lambda: "no credentials for S3 were found" in node.log(), node.tail)


# ---- MinIO -------------------------------------------------------------------------------------------------------------------

def random_rows(node, megabytes):
    node.execute("CREATE TABLE IF NOT EXISTS t(v)")
    for _ in range(megabytes * 4):
        node.execute("INSERT INTO t VALUES(randomblob(250000))")


@pytest.mark.timeout(900)
def test_minio(cluster):
    """Signatures and hashes are checked: one request, an upload in parts, both styles of addresses, O1.12"""
    server = minio(cluster)
    client = s3_client(server)
    client.create_bucket(Bucket="nightly", CreateBucketConfiguration={"LocationConstraint": "lab"})
    sub = {"endpoint": f"http://localhost:{server.port}", "region": "lab", "bucket": "nightly", "path": "a b/ä+(1).gz",
           "access_key_id": KEY, "secret_access_key": SECRET}
    node = started(cluster, "1", "-auto-backup", config(cluster, "b", type="s3", interval="200ms", sub=sub))
    node.wait_ready()
    fill(node, 1)
    wait_count(node, "num_uploads_ok", 1)
    assert rows_of(client.get_object(Bucket="nightly", Key=sub["path"])["Body"].read()) == [1], "another content"
    server.stop()
    fill(node, 2)
    eventually(lambda: "failed to upload to" in node.log(), "no failure", 60)
    began = time.monotonic()
    fill(node, 3)
    assert node.ready(), "the failing server disturbs the node"
    assert in_time(time.monotonic() - began, 2), "the failing server disturbs the node"
    server.start()
    eventually(lambda: rows_of(client.get_object(Bucket="nightly", Key=sub["path"])["Body"].read()) == [1, 2, 3], lambda: node.tail(), 30)
    random_rows(node, 20)
    last = node.status("store.db_applied_index")
    eventually(lambda: node.status("auto_backups")["last_index"] == str(last), lambda: node.tail(), 60)
    head = client.head_object(Bucket="nightly", Key=sub["path"])
    assert head["ContentLength"] > 16 * 1024 * 1024, f"not in parts: {head}"
    assert head["ETag"].endswith('-2"'), f"not in parts: {head}"
    assert head["Metadata"]["x-rqlite-auto-backup-id"] == str(last), head
    assert "does not support conditional writes" not in node.log(), node.tail()
    assert client.list_multipart_uploads(Bucket="nightly").get("Uploads", []) == [], "an unfinished upload is left"
    rows = node.rows("SELECT count(*), sum(length(v)) FROM t")
    node.terminate()
    again = started(cluster, "2", "-auto-restore", config(cluster, "r", type="s3", sub=dict(sub, force_path_style=True)))
    again.wait_ready(60)
    assert again.rows("SELECT count(*), sum(length(v)) FROM t") == rows, "restored something else"
    again.terminate()
    wrong = cluster.start_then_add("3", ["-auto-backup", config(cluster, "w", type="s3", interval="200ms", sub=dict(sub, secret_access_key="x"))])
    fill(wrong, 1)
    wait_count(wrong, "num_uploads_fail", 1)
    assert "SignatureDoesNotMatch" in wrong.log(), wrong.tail()


# ---- differences between S3 servers ------------------------------------------------------------------------------------------

def bucket_of(cluster, kind, **keys):
    """Returns a new server, its client, and the configuration for the object db in the bucket nightly."""
    server = getattr(stores, kind)(cluster)
    key, secret = stores.GARAGE_KEYS if kind == "garage" else (KEY, SECRET)
    client = s3_client(server, key, secret)
    client.create_bucket(Bucket="nightly", CreateBucketConfiguration={"LocationConstraint": "lab"})
    return server, client, config(cluster, "b", type="s3", interval="200ms", **keys, sub={
        "endpoint": f"http://127.0.0.1:{server.port}", "region": "lab", "bucket": "nightly", "path": "db", "part_size": 5 << 20,
        "access_key_id": key, "secret_access_key": secret})


SERVERS = ["rclone", *(pytest.param(kind, marks=pytest.mark.slow) for kind in ("garage", "minio", "moto"))]


@pytest.mark.timeout(900)
@pytest.mark.parametrize("kind", SERVERS)
def test_conditional_writes_are_tested_at_the_start(cluster, kind):
    _, client, path = bucket_of(cluster, kind)
    node = started(cluster, "1", "-auto-backup", path)
    eventually(lambda: f"{'ignores' if kind in ('rclone', 'garage') else 'checks'} conditional writes" in node.log(), node.tail)
    assert "Contents" not in client.list_objects_v2(Bucket="nightly")


@pytest.mark.timeout(900)
@pytest.mark.parametrize("kind", SERVERS)
def test_backup_without_metadata_is_recognized_by_its_content(cluster, kind):
    server, client, path = bucket_of(cluster, kind, no_compress=True)

    def stored():
        return client.get_object(Bucket="nightly", Key="db")["Body"].read()

    def replace(data):
        client.delete_object(Bucket="nightly", Key="db")
        client.put_object(Bucket="nightly", Key="db", Body=data)

    def back_up(node, value):
        fill(node, value)
        eventually(lambda: node.status("auto_backups")["last_index"] == str(node.status("store.db_applied_index")), node.tail, 30)
        assert rows_of(stored())[-1] == value

    def lose_metadata():
        if kind == "rclone":
            server.stop()
            server.start()
        else:
            replace(stored())
        assert "x-rqlite-auto-backup-id" not in client.head_object(Bucket="nightly", Key="db")["Metadata"]

    node = cluster.start("1", flags=["-auto-backup", path])
    back_up(node, 1)
    lose_metadata()
    node.execute("INSERT INTO t VALUES(randomblob(6000000))")  # several parts and ranges
    back_up(node, 2)
    node.kill()
    lose_metadata()
    restored = cluster.start("restored", flags=["-auto-restore", path, "-auto-backup", path])
    other = cluster.start_then_add("other", ["-auto-backup", path])
    fill(other, 0)
    eventually(lambda: "belongs to the cluster" in other.log(), other.tail)
    other.kill()
    back_up(restored, 3)
    assert len(client.list_objects_v2(Bucket="nightly", Prefix="db.marks/")["Contents"]) == 1, "old marks remain"
    replace(foreign := stored()[:-4] + b"else")
    fill(restored, 4)
    eventually(lambda: "written by rqlite or another program" in restored.log(), restored.tail)
    assert stored() == foreign


# ---- Google Cloud Storage ----------------------------------------------------------------------------------------------------


def test_gcs_in_parts(cluster):
    sub, value = dict(gcs(cluster)[1], part_size=256 << 10), os.urandom(700_000).hex()
    path = config(cluster, "b", type="gcs", interval="100ms", sub=sub)
    node = cluster.start(flags=["-auto-backup", path])
    node.execute("CREATE TABLE t AS SELECT ? AS v", value)
    wait_count(node, "num_uploads_ok", 1)
    node.terminate()
    node.start().wait_ready()
    wait_count(node, "num_uploads_skipped_id", 1)
    again = started(cluster, "2", "-auto-restore", path)
    again.wait_ready()
    assert again.rows("SELECT v FROM t") == [[value]]


def test_gcs(cluster):
    """Token, upload with identifier, skipped upload after a restart, restore; then only the restored cluster uploads"""
    _, sub = gcs(cluster)
    node = started(cluster, "1", "-auto-backup", config(cluster, "b", type="gcs", interval="200ms", sub=sub), *cluster.secret())
    node.wait_ready()
    fill(node, 1, 2)
    last = node.status("store.db_applied_index")
    eventually(lambda: node.status("auto_backups")["last_index"] == str(last), lambda: node.tail())
    eventually(lambda: Tokens.given >= 4, lambda: node.tail())  # the archive can begin after the export
    assert Tokens.given == 4, f"{Tokens.given} tokens for the start, the export, the rounds and the snapshots, {Tokens.problems}"
    assert not Tokens.problems, f"{Tokens.given} tokens, {Tokens.problems}"
    node.terminate()
    node.start().wait_ready()
    wait_count(node, "num_uploads_skipped_id", 1)
    assert count(node, "num_uploads_ok") == 0, "uploaded again"
    again = started(cluster, "2", "-auto-restore", config(cluster, "r", type="gcs", sub=sub))
    again.wait_ready()
    assert again.rows("SELECT v FROM t ORDER BY v") == [[1], [2]], again.tail()
    again.terminate()
    again.flags += node.flags
    again.start().wait_ready()
    fill(again, 4)
    follow_plan(again, loses=True)
    wait_count(again, "num_uploads_ok", 1)
    eventually(lambda: "this node serves no data" in node.log(), node.tail)
