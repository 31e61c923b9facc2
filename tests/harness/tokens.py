"""Signed tokens (JWT), made with the openssl command."""
import base64
import json
import pathlib
import subprocess


def encode(data):
    return base64.urlsafe_b64encode(data).rstrip(b"=")


class Key:
    def __init__(self, cluster, name):
        self.path = f"{cluster.root}/{name}.key"
        subprocess.run(["openssl", "genpkey", "-algorithm", "ed25519", "-out", self.path], check=True)
        self.pem = subprocess.check_output(["openssl", "pkey", "-in", self.path, "-pubout"])
        self.raw = encode(base64.b64decode(self.pem.splitlines()[1])[-32:])

    def sign(self, **claims):
        text = pathlib.Path(self.path + ".text")
        text.write_bytes(encode(b'{"alg":"EdDSA","typ":"JWT"}') + b"." + encode(json.dumps(claims).encode()))
        signature = subprocess.check_output(["openssl", "pkeyutl", "-sign", "-rawin", "-inkey", self.path, "-in", text])
        return (text.read_bytes() + b"." + encode(signature)).decode()


def key_and_flags(cluster):
    """Returns a new key, and the flag with which a node accepts its tokens."""
    key, path = Key(cluster, "key"), pathlib.Path(cluster.root, "keys")
    path.write_bytes(key.pem)
    return key, ["-auth-jwt-key-file", str(path)]
