"""`rqlited backup list`, `verify` and `restore`, and the leader's own verification (use/backups.md, "Keep the private key off the nodes")."""
import datetime
import fnmatch
import json
import os
import pathlib
import random
import re
import shutil
import subprocess
import time

import pytest

from harness import eventually, program, stores


class Backup:
    """A node, its store, and a model of its databases after each index."""

    def __init__(self, cluster, server=None, encrypted=False, export=False, **keys):
        self.root = pathlib.Path(cluster.root)
        self.folder, self.output, self.s3, self.key = self.root / "store/db.archive", self.root / "out", None, []
        store = {"type": "file", "sub": {"dir": str(self.folder.parent), "name": "db"}}
        if server:
            server = getattr(stores, server)(cluster)
            self.s3 = stores.s3_client(server)
            self.s3.create_bucket(Bucket="nightly", CreateBucketConfiguration={"LocationConstraint": "lab"})
            store = {"type": "s3", "sub": {"endpoint": f"http://127.0.0.1:{server.port}", "region": "lab", "bucket": "nightly",
                                           "path": "db", "access_key_id": stores.KEY, "secret_access_key": stores.SECRET}}
        if encrypted:
            self.key, keys["age_recipients_file"] = ["-identity", self.new_key("key")], str(self.root / "key.pub")
        self.config = stores.config(cluster, "backup", interval="1h", export=export, archive_retention="1h", **store, **keys)
        self.node = cluster.start(flags=["-auto-backup", self.config])
        self.model = {1: {"default": None}}
        if "archive" in keys:
            self.archived()
        self.write("default")

    def new_key(self, name):
        subprocess.run(["age-keygen", "-o", self.root / name], check=True, capture_output=True)
        subprocess.run(["age-keygen", "-y", "-o", self.root / f"{name}.pub", self.root / name], check=True)
        return self.root / name

    def state(self, index=float("inf")):
        return self.model[max(i for i in self.model if i <= index)]

    def change(self, method, path, body, state):
        answer = self.node.request(method, path, body)
        assert answer.status < 300, answer.body
        self.model[self.node.status("store.raft")["commit_index"]] = state

    def write(self, name):
        if name not in self.state():
            self.change("PUT", f"/databases/{name}", {"limits": {"size": 10**8}}, {**self.state(), name: None})
        rows = self.state()[name] or []
        value = os.urandom(10 if rows else 100_000).hex()  # so that later images are increments
        self.change("POST", f"/databases/{name}/db/execute?transaction", ["CREATE TABLE IF NOT EXISTS t(v)", f"INSERT INTO t VALUES('{value}')"],
                    {**self.state(), name: [*rows, value]})

    def drop(self, name):
        self.change("DELETE", f"/databases/{name}", None, {n: rows for n, rows in self.state().items() if n != name})

    def snapshot(self, *names):
        for name in names:
            self.write(name)
        return self.node.request("POST", "/auto-backup", b"", timeout_s=60).json()["index"]

    def archived(self):
        eventually(lambda: self.node.status().get("auto_backups", {}).get("restorable_index", 0) >= max(self.model), self.node.tail, 60)

    def names(self):
        if self.s3:
            return [o["Key"].split("/")[1] for o in self.s3.list_objects_v2(Bucket="nightly", Prefix="db.archive/")["Contents"]
                    if not o["Key"].endswith(".note") and "/owner/" not in o["Key"]]
        return sorted(name for name in os.listdir(self.folder) if re.fullmatch(r"[-0-9a-f]+\.[a-z]+(\.age)?\.v\d", name))

    def get(self, name):
        return self.s3.get_object(Bucket="nightly", Key=f"db.archive/{name}")["Body"].read() if self.s3 else (self.folder / name).read_bytes()

    def put(self, name, content):
        """content None deletes the object."""
        if self.s3 and content is None:
            self.s3.delete_object(Bucket="nightly", Key=f"db.archive/{name}")
        elif self.s3:
            self.s3.put_object(Bucket="nightly", Key=f"db.archive/{name}", Body=content)
        elif content is None:
            (self.folder / name).unlink()
        else:
            (self.folder / name).write_bytes(content)

    def run(self, tool, *arguments):
        return subprocess.run([program("rqlited"), "backup", tool, self.config, *map(str, arguments)], capture_output=True, text=True,
                              check=False, timeout=120, env={**os.environ, "TMPDIR": str(self.root)})

    def tool(self, *arguments):
        done = self.run(*arguments, "--json")
        assert "Sanitizer" not in done.stderr, done.stderr
        result = json.loads(done.stdout)
        assert done.returncode == (0 if result["ok"] else 1), done.stderr
        return result

    def restore(self, *options):
        """Returns the result, and the rows in each file; None for a database without the table."""
        shutil.rmtree(self.output, ignore_errors=True)
        result = self.tool("restore", self.output, *self.key, *options)
        files = {path.stem: path.read_bytes() for path in self.output.iterdir() if path.name != "databases.json"}
        return result, {name: stores.rows_of(data) if b"CREATE TABLE t" in data else None for name, data in files.items()}


ARCHIVE = {"archive": True, "archive_interval": "100ms", "archive_snapshot_interval": "1h"}


def test_list_and_restore(cluster):
    b = Backup(cluster, encrypted=True, **ARCHIVE)
    b.snapshot("shop")
    b.write("gone")
    time.sleep(0.01)
    moment, then = datetime.datetime.now(datetime.timezone.utc).isoformat(), b.state()
    time.sleep(0.01)
    b.write("gone")
    index = max(b.model)
    b.drop("gone")
    b.write("shop")
    b.archived()
    b.node.terminate()
    stored = {name: b.get(name) for name in b.names()}

    listed = b.run("list", *b.key).stdout
    assert f" to {max(b.model)}, time " in listed
    assert f"  gone, dropped after index {index}\n  default\n  shop\n" in listed
    result, rows = b.restore()
    assert rows == b.state(), result
    assert json.loads((b.output / "databases.json").read_text())["databases"] == result["databases"]
    assert result["databases"][1] == {"name": "shop", "size": (b.output / "shop.sqlite").stat().st_size, "limits": {"size": 10**8}}
    assert "has files" in b.tool("restore", b.output, *b.key)["error"]
    assert b.restore("-restore-to", moment)[1] == then
    assert b.restore("-database", "gone")[1] == {"gone": b.state(index)["gone"]}
    assert "no database" in b.restore("-database", "gone", "-restore-to", "latest")[0]["error"]
    assert "ends before the target" in b.restore("-restore-index", 1000)[0]["error"]
    assert ".age.v3: it is encrypted for another key" in b.tool("verify", "-identity", b.new_key("other"))["error"]
    assert stored == {name: b.get(name) for name in b.names()}


def test_an_export_with_a_time_selects_its_snapshot(cluster):
    sub = {"dir": cluster.root, "name": "db"}
    node = cluster.start(flags=["-auto-backup", stores.config(cluster, "b", type="file", sub=sub, interval="1h", timestamp=True)])
    stores.fill(node, 1)
    assert node.request("POST", "/auto-backup", b"", timeout_s=60).status == 200
    sub["name"] = max(pathlib.Path(cluster.root).glob("2*_db")).name
    time.sleep(1.1)
    stores.fill(node, 2)
    assert node.request("POST", "/auto-backup", b"", timeout_s=60).status == 200
    subprocess.run([program("rqlited"), "backup", "restore", stores.config(cluster, "r", type="file", sub=sub), f"{cluster.root}/out"], check=True)
    assert stores.rows_of(stores.read(f"{cluster.root}/out/default.sqlite")) == [1]


def spoiled(content, how, other):
    at = random.randrange(len(content))
    return {"delete": None, "truncate": content[:at], "extend": content + b"\0", "exchange": other,
            "flip": content[:at] + bytes([content[at] ^ 1 << random.randrange(8)]) + content[at + 1:]}[how]


def trial(b, name, how):
    reports = [b.tool("verify", *key)["clusters"][0] for key in ([b.key, []] if b.key else [[]])]
    for report in reports:
        assert report["problems"], report
        assert report["ranges"] == reports[0]["ranges"]
    assert any(fnmatch.fnmatch(name, text.split(":")[0] + "*") for text in reports[0]["problems"]), reports[0]
    moments = [i for r in reports[0]["ranges"] for i in range(r["first_index"], r["last_index"] + 1)]
    for index in (None, random.choice([int(name.split("-")[2]), random.choice(moments or [1])])):
        result, rows = b.restore(*(["-restore-index", index] if index else []))
        expected = b.state(index or max(b.model))
        assert all(rows[n] == expected[n] for n in rows), result
        assert result["ok"] == (rows.keys() == expected.keys()), result
        assert result["ok"] or (index not in moments if index else reports[0]["lacks_newest"]), result


@pytest.mark.parametrize(("server", "encrypted", "keys", "trials"), [
    (None, True, ARCHIVE, 5), *(pytest.param("minio", encrypted, keys, 50, marks=pytest.mark.slow)
                                for encrypted in (False, True) for keys in ({}, ARCHIVE))])
def test_one_object_is_deleted_or_damaged(cluster, server, encrypted, keys, trials):
    b = Backup(cluster, server, encrypted, archive_piece_size=100_000, **keys)
    for names in (["shop"], ["default", "shop"], ["default"], ["shop", "default"]):
        b.snapshot(*names)
    b.node.terminate()
    for name in [name for name in b.names() if ".end" in name][:-1]:  # the node has stopped while it replaced the marker
        b.put(name, None)
    intact = b.tool("verify", *b.key)["clusters"][0]
    assert intact["problems"] == intact["warnings"] == []
    stored = {name: b.get(name) for name in b.names()}
    manifests = sorted((name for name in stored if ".manifest" in name), key=lambda name: name.split("-")[2])
    for name in (manifests[0], manifests[1], manifests[-1], next(name for name in stored if ".end" in name)):
        b.put(name, None)
        assert not b.tool("verify")["ok"], name
        b.put(name, stored[name])
    for _ in range(trials):
        name, other = random.sample(sorted(stored), 2)
        how = random.choice(["delete", "delete", "delete", "flip", "flip", "truncate", "extend", "exchange"])
        print(how, name)
        b.put(name, spoiled(stored[name], how, stored[other]))
        trial(b, name, how)
        b.put(name, stored[name])


@pytest.mark.parametrize("server", [None, pytest.param("minio", marks=pytest.mark.slow)])
def test_a_leader_without_the_private_key_replaces_lost_objects(cluster, server):
    b = Backup(cluster, server, encrypted=True, verify_interval="300ms", **ARCHIVE)

    def is_verified():
        status = b.node.status("auto_backups.verification")
        return status.get("index", 0) >= max(b.model) and not status["lacks_newest"]

    for kind, how, message in ((".log", "flip", "{}: it is damaged"), (".image", "delete", "one of its images is missing"),
                               (".image", "flip", "{}: it is damaged")):
        b.snapshot("default", "shop")
        b.write("shop")
        eventually(is_verified, b.node.tail, 60)
        name = [name for name in b.names() if kind in name][-1]
        b.put(name, spoiled(b.get(name), how, None))
        eventually(lambda: message.format(name) in b.node.log(), b.node.tail, 60)
        eventually(is_verified, b.node.tail, 60)
        assert b.restore()[1] == b.state()
    status = b.node.status("auto_backups.verification")
    assert status["objects_not_decrypted"] > 0
    assert status["runs_with_problems"] >= 3
    assert f"\nrqlited_backup_verified_index {max(b.model)}\n" in b.node.request("GET", "/metrics").body.decode()


@pytest.mark.parametrize("server", [None, pytest.param("minio", marks=pytest.mark.slow)])
def test_the_traffic_is_limited(cluster, server):
    began = time.monotonic()
    b = Backup(cluster, server, verify_interval="100ms", verify_bytes_per_second=100_000)
    index = b.snapshot("shop")
    eventually(lambda: b.node.status("auto_backups.verification").get("index") == index, b.node.tail, 60)
    assert time.monotonic() - began > 1.9  # each database has 100,000 random bytes
    b.node.terminate()


def test_verify_names_the_database_of_a_damaged_image_and_the_repair(cluster):
    backup = Backup(cluster)
    backup.snapshot("a")
    image = max(name for name in backup.names() if ".image" in name)
    for content in (backup.get(image)[:-1], None):
        backup.put(image, content)
        output = backup.run("verify").stdout
        assert re.findall(r"Affected database: (\w+)", output) == ["a"]
        assert ".backup --now" in output
    backup.snapshot()
    assert "All databases were restored" in backup.run("verify").stdout


def test_configuration_of_the_nodes_on_another_machine(cluster):
    b = Backup(cluster, encrypted=True)
    subprocess.run([program("rqlite"), "-p", str(b.node.http), "-e", ".backup --now"], check=True, timeout=60)
    settings = json.loads(pathlib.Path(b.config).read_text())
    b.config = b.root / "copy.json"
    b.config.write_text(json.dumps({"age_identity_file": "/absent/$NOT_SET", **settings}, indent=1))
    refused = b.run("verify")
    assert refused.returncode == 1
    assert "line 2, column 32: this variable is not set" in refused.stderr
    assert "NOT_SET" not in refused.stderr, "it could be part of a password"
    b.config.write_text(json.dumps({"age_identity_file": "/absent/key", **settings}))
    assert b.run("verify").returncode == 1
    assert b.restore()[0]["ok"]
