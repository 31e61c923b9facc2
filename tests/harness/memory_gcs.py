"""Google Cloud Storage in memory, with the one bucket "b", and its token service. It follows
https://cloud.google.com/storage/docs/json_api/v1/objects for checksums, conditions, both kinds of uploads, and listings."""
import base64
import functools
import json
import re
import subprocess

from .memory_store import MemoryStore, Response

CRC_TABLE = [functools.reduce(lambda crc, _: crc >> 1 ^ (0x82F63B78 if crc & 1 else 0), range(8), byte) for byte in range(256)]


def crc32c(data):
    """As the JSON API writes it."""
    crc = 0xFFFFFFFF
    for byte in data:
        crc = CRC_TABLE[(crc ^ byte) & 255] ^ crc >> 8
    return base64.b64encode((crc ^ 0xFFFFFFFF).to_bytes(4)).decode()


@functools.cache
def account_key():
    return subprocess.check_output(["openssl", "genrsa", "1024"], stderr=subprocess.DEVNULL, text=True)


def answer(status, value):
    return Response(status, json.dumps(value).encode())


def error(status, reason):
    return answer(status, {"error": {"code": status, "errors": [{"reason": reason}]}})


def boundary_of(request):
    return re.search('boundary="?([^";]+)', request.headers["Content-Type"])[1].encode()


def parts_of(request):
    """The contents of a multipart body. As in RFC 2046 §5.1.1, it ends at the first closing boundary."""
    delimiter = b"\r\n--" + boundary_of(request)
    parts = (b"\r\n" + request.body).partition(delimiter + b"--")[0].split(delimiter)[1:]
    return [part.partition(b"\r\n\r\n")[2] for part in parts]


class MemoryGcs(MemoryStore):
    """`metadata` has the resource of each object. Only `token` is accepted."""

    def __init__(self, cluster):
        super().__init__(cluster)
        self.token, endpoint = "first", self.sub["endpoint"]
        account = cluster.write_json("account.json", {"client_email": "a@example.iam", "private_key": account_key(), "token_uri": f"{endpoint}/token"})
        self.sub = {"endpoint": endpoint, "bucket": "b", "name": "db", "credentials_path": account}

    def execute(self, request):
        key, query = request.path[len("/storage/v1/b/b/o/"):], request.query
        if request.path == "/token":
            return answer(200, {"access_token": self.token, "expires_in": 3599})
        if request.path == "/session":
            return self.session_continue(request)
        if request.headers["Authorization"] != f"Bearer {self.token}":
            return error(401, "authError")
        if query.get("uploadType") == "multipart":
            parts = parts_of(request)
            return self.insert(json.loads(parts[0]), query, parts[1]) if len(parts) == 2 else error(400, "invalid")
        if query.get("uploadType") == "resumable":
            upload = str(next(self.numbers))
            self.uploads[upload] = json.loads(request.body), query, bytearray()
            return Response(200, b"", {"Location": f"{self.sub['endpoint']}/session?upload_id={upload}"})
        if "prefix" in query:
            keys, last = self.page_keys(query["prefix"], query.get("pageToken", ""), int(query["maxResults"]))
            items = [{"name": key} for key in keys if key >= query.get("startOffset", "")]
            return answer(200, ({"items": items} if items else {}) | ({"nextPageToken": last} if last else {}))
        if key not in self.objects:
            return error(404, "notFound")
        if request.method == "DELETE":
            self.remove(key)
            return Response(204)
        if query.get("alt") == "media":
            return self.content(key, request, {"X-Goog-Hash": f"md5={'A' * 22}==, crc32c={self.metadata[key]['crc32c']}"})
        return answer(200, self.resource(key))

    def resource(self, key):
        return {**self.metadata[key], "generation": str(self.versions[key]), "size": str(len(self.objects[key]))}

    def insert(self, resource, query, body):
        """Google verifies a checksum if it gets one."""
        key, checksum = resource["name"], crc32c(body)
        if resource.get("crc32c", checksum) != checksum:
            return error(400, "invalid")
        if "ifGenerationMatch" in query and int(query["ifGenerationMatch"]) != self.versions.get(key, 0):
            return error(412, "conditionNotMet")
        self.put(key, body, {**resource, "crc32c": checksum, "kmsKeyName": query.get("kmsKeyName")})
        return answer(200, self.resource(key))

    def session_continue(self, request):
        resource, query, stored = self.uploads[request.query["upload_id"]]
        first, total = re.fullmatch(r"bytes (?:(\d+)-\d+|\*)/(\d+)", request.headers["Content-Range"]).groups()
        if first and int(first) == len(stored):
            stored += request.body
        if len(stored) == int(total):
            return self.insert(resource, query, bytes(stored))
        return Response(308, b"", {"Range": f"bytes=0-{len(stored) - 1}"} if stored else {})
