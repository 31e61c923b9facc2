"""Object stores for automatic backups. moto (PyPI) has S3, the token service and instance metadata of AWS; it does not check
signatures. MinIO (conda-forge) checks signatures and hashes. gcp-storage-emulator (PyPI) has the JSON API of Google.
rclone and Garage (conda-forge) ignore the conditions of writes, and rclone loses metadata at a restart."""
import base64
import contextlib
import gzip
import http.client
import http.server
import json
import os
import socket
import sqlite3
import subprocess
import sys
import threading
import urllib.parse

from . import packages
from .node import free_ports
from .wait import eventually

PIP = {
    "moto": "moto==5.2.7 boto3==1.45.15 botocore==1.45.15 s3transfer==0.19.6 jmespath==1.1.0 python-dateutil==2.9.0.post0 six==1.17.0 "
            "flask==3.1.3 flask-cors==6.1.0 werkzeug==3.1.9 jinja2==3.1.6 markupsafe==3.0.4 itsdangerous==2.2.0 click==8.5.1 "
            "blinker==1.9.0 requests==2.34.2 urllib3==2.8.1 idna==3.22 certifi==2026.10.19.post1 charset-normalizer==3.5.3 "
            "responses==0.26.3 pyyaml==6.0.5 xmltodict==1.1.1 py-partiql-parser==0.6.3 cryptography==51.0.1 cffi==2.1.1 "
            "pycparser==3.13",
    "gcs": "gcp-storage-emulator==2026.7.19 google-crc32c==1.9.1",
}
MINIO = "minio-server=2025.01.20.14.49.07"
KEY, SECRET = "backup-user", "a secret/with+signs"
GARAGE_KEYS = "GK" + "1" * 24, "2" * 64


class Server:
    """A process that listens at a port. Its directory outlives a restart. It stops with the cluster."""

    def __init__(self, cluster, command, port, env):
        self.command, self.port, self.env = command, port, env
        self.log = os.path.join(cluster.root, f"server-{port}.log")
        self.process = None
        cluster.callback(self.stop)
        self.start()

    def start(self):
        with open(self.log, "ab") as log:
            self.process = subprocess.Popen(self.command, stdout=log, stderr=log, env=dict(os.environ, **self.env))
        eventually(self.answers, lambda: f"no server at {self.port}:\n{open(self.log, encoding='utf-8').read()[-2000:]}", 60)

    def answers(self):
        assert self.process.poll() is None, f"{self.command[0]} ended:\n{open(self.log, encoding='utf-8').read()[-2000:]}"
        with socket.create_connection(("127.0.0.1", self.port), 1):
            return True

    def stop(self):
        self.process.kill()
        self.process.wait()


def moto(cluster):
    port = free_ports(1)[0]
    return Server(cluster, [sys.executable, "-m", "moto.server", "-H", "127.0.0.1", "-p", str(port)], port,
                  {"PYTHONPATH": packages.pip("moto", PIP["moto"].split())})


class MinioServer(Server):
    def answers(self):
        """MinIO first listens for a moment, only to see whether the port is free."""
        super().answers()
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=5)) as connection:
            connection.request("GET", "/minio/health/cluster")
            return connection.getresponse().status == 200


def minio(cluster, port=0):
    port, console = port or free_ports(1)[0], free_ports(1)[0]
    command = [os.path.join(packages.conda("minio", [MINIO]), "minio"), "server", os.path.join(cluster.root, "minio"),
               "--address", f"127.0.0.1:{port}", "--console-address", f"127.0.0.1:{console}"]
    variables = {"MINIO_ROOT_USER": KEY, "MINIO_ROOT_PASSWORD": SECRET, "MINIO_DOMAIN": "localhost", "MINIO_REGION": "lab",
                 "HOME": cluster.root}
    return MinioServer(cluster, command, port, variables)


def rclone(cluster):
    port, folder = free_ports(1)[0], os.path.join(cluster.root, "rclone")
    os.makedirs(folder)
    return Server(cluster, [os.path.join(packages.conda("rclone", ["rclone=1.73.3"]), "rclone"), "serve", "s3", folder,
                            "--addr", f"127.0.0.1:{port}", "--auth-key", f"{KEY},{SECRET}"], port, {"HOME": cluster.root})


def garage(cluster):
    """It accepts only GARAGE_KEYS."""
    (port, rpc), path = free_ports(2), os.path.join(cluster.root, "garage")
    with open(f"{path}.toml", "w", encoding="ascii") as f:
        f.write(f'metadata_dir = "{path}/meta"\ndata_dir = "{path}/data"\nreplication_factor = 1\nrpc_bind_addr = "127.0.0.1:{rpc}"\n'
                f'rpc_secret = "{"1" * 64}"\n[s3_api]\ns3_region = "lab"\napi_bind_addr = "127.0.0.1:{port}"\n')
    command = [os.path.join(packages.conda("garage", ["garage=2.2.0"]), "garage"), "-c", f"{path}.toml"]
    server = Server(cluster, [*command, "server"], port, {})
    node = subprocess.check_output([*command, "node", "id", "-q"], text=True)[:16]
    for step in (f"layout assign -z lab -c 1G {node}", "layout apply --version 1", f"key import --yes {' '.join(GARAGE_KEYS)}",
                 f"key allow --create-bucket {GARAGE_KEYS[0]}"):
        subprocess.run([*command, *step.split()], check=True)
    return server


def s3_client(server, key=KEY, secret=SECRET):
    """AWS's own client, to read what the daemon has stored."""
    folder = packages.pip("moto", PIP["moto"].split())
    if folder not in sys.path:
        sys.path.insert(0, folder)
    import boto3
    from botocore.config import Config
    return boto3.client("s3", endpoint_url=f"http://127.0.0.1:{server.port}", region_name="lab", aws_access_key_id=key,
                        aws_secret_access_key=secret, config=Config(s3={"addressing_style": "path"}))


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


def gcs(cluster):
    """Returns the emulator, and `sub` for it."""
    folder, port = packages.pip("gcs", PIP["gcs"].split()), free_ports(1)[0]
    Tokens.given, Tokens.problems = 0, []
    key, Tokens.public_key = os.path.join(cluster.root, "key.pem"), os.path.join(cluster.root, "public.pem")
    subprocess.run(["openssl", "genpkey", "-algorithm", "RSA", "-pkeyopt", "rsa_keygen_bits:2048", "-out", key], check=True, capture_output=True)
    subprocess.run(["openssl", "pkey", "-in", key, "-pubout", "-out", Tokens.public_key], check=True, capture_output=True)
    tokens = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Tokens)
    threading.Thread(target=tokens.serve_forever, daemon=True).start()
    account = os.path.join(cluster.root, "account.json")
    with open(account, "w", encoding="ascii") as f:
        json.dump({"type": "service_account", "client_email": "backup@example.iam", "private_key": open(key, encoding="ascii").read(),
                   "token_uri": f"http://127.0.0.1:{tokens.server_address[1]}/token"}, f)
    server = Server(cluster, [sys.executable, "-m", "gcp_storage_emulator", "start", "--host", "127.0.0.1", "--port", str(port),
                            "--in-memory", "--default-bucket", "nightly"], port, {"PYTHONPATH": folder})
    return server, {"endpoint": f"http://127.0.0.1:{port}", "bucket": "nightly", "name": "a/b c.gz", "project_id": "p", "credentials_path": account}


def config(cluster, name, **keys):
    return cluster.write_json(name + ".json", {"version": 1, **keys})


def rows_of(data):
    """Rows of table t in a backup."""
    if data[:3] == b"\x1f\x8b\x08":
        data = gzip.decompress(data)
    with sqlite3.connect(":memory:") as db:
        db.deserialize(data[:18] + b"\1\1" + data[20:])  # a copy in memory cannot be in WAL mode
        assert db.execute("PRAGMA integrity_check").fetchall() == [("ok",)], "the backup is damaged"
        return [row[0] for row in db.execute("SELECT v FROM t ORDER BY rowid")]


def read(path):
    with open(path, "rb") as f:
        return f.read()


def fill(node, *values):
    node.execute("CREATE TABLE IF NOT EXISTS t(v)")
    for v in values:
        node.execute("INSERT INTO t VALUES(?)", v)


def age_key(secret, public):
    """Writes the files of an X25519 key. New versions of age need an option for that, which old ones refuse."""
    if subprocess.run(["age-keygen", "-pq=false", "-o", secret], capture_output=True, check=False).returncode != 0:
        subprocess.run(["age-keygen", "-o", secret], capture_output=True, check=True)
    subprocess.run(["age-keygen", "-y", "-o", public, secret], check=True)
