"""An S3 server in memory, with the one bucket "b". It counts its requests, can delay them, and checks no signature.
It follows https://docs.aws.amazon.com/AmazonS3/latest/API/ for checksums, conditions, uploads in parts, ranges and listings.
Like a bucket of Amazon with Object Lock, it refuses an upload without the right Content-MD5."""
import base64
import bisect
import collections
import dataclasses
import hashlib
import http.client
import http.server
import itertools
import re
import threading
import time
import urllib.parse
from xml.sax.saxutils import escape

ENCRYPTION = "x-amz-server-side-encryption"


@dataclasses.dataclass
class Request:
    method: str
    path: str  # decoded
    query: dict
    headers: http.client.HTTPMessage
    body: bytes


@dataclasses.dataclass
class Response:
    status: int
    body: bytes = b""
    headers: dict = dataclasses.field(default_factory=dict)
    has_length: bool = True  # False: the body ends with the connection


def error(status, code):
    return Response(status, f"<Error><Code>{code}</Code></Error>".encode())


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    wbufsize = -1

    def serve(self):
        store, url = self.server, urllib.parse.urlsplit(self.path)
        request = Request(self.command, urllib.parse.unquote(url.path), dict(urllib.parse.parse_qsl(url.query, keep_blank_values=True)),
                          self.headers, self.rfile.read(int(self.headers["Content-Length"] or 0)))
        if store.delay_s:
            time.sleep(store.delay_s)
        with store.changed:
            store.counts["requests"] += 1
            response = store.intercept(request) or store.execute(request)
        self.send_response(response.status)
        length = {"Content-Length": len(response.body)} if response.has_length else {"Connection": "close"}
        for name, value in {**response.headers, **length}.items():
            self.send_header(name, value)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(response.body)

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = serve

    def handle_expect_100(self):
        super().handle_expect_100()
        self.wfile.flush()
        return True

    def log_message(self, *_):
        pass


class MemoryStore(http.server.ThreadingHTTPServer):
    """`key_id` is the only access key that has not expired; "": all are valid. `changed` guards the objects, and is notified after
    each upload. `intercept(request)` may return a response instead of `execute(request)`. With the context `tls` it serves HTTPS
    for localhost. It stops with the cluster."""
    request_queue_size = 128

    def __init__(self, cluster, needs_md5=True, tls=None):
        super().__init__(("127.0.0.1", 0), Handler)
        self.objects, self.keys, self.counts, self.changed = {}, [], collections.Counter(), threading.Condition()
        self.metadata, self.versions, self.uploads, self.numbers = {}, {}, {}, itertools.count(1)
        self.delay_s, self.key_id, self.needs_md5, self.intercept = 0, "", needs_md5, lambda request: None
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        origin = "https://localhost" if tls else "http://127.0.0.1"
        self.sub = {"endpoint": f"{origin}:{self.server_address[1]}", "bucket": "b", "path": "db", "access_key_id": "k", "secret_access_key": "s"}
        threading.Thread(target=self.serve_forever, args=[0.02], daemon=True).start()
        cluster.callback(self.server_close)
        cluster.callback(self.shutdown)

    def handle_error(self, *_):
        """Nodes are killed during their requests."""

    def put(self, key, body, metadata=None):
        if key not in self.objects:
            bisect.insort(self.keys, key)
        self.objects[key], self.metadata[key], self.versions[key] = body, metadata or {}, next(self.numbers)
        self.counts["segments"] += ".log" in key
        self.changed.notify_all()

    def remove(self, key):
        del self.objects[key], self.metadata[key], self.versions[key], self.keys[bisect.bisect_left(self.keys, key)]

    def names(self, part):
        with self.changed:
            return [key for key in self.keys if part in key]

    def etag(self, key):
        return f'"{self.versions[key]}"'

    def content(self, key, request, headers):
        body, headers = self.objects[key], {"ETag": self.etag(key), **headers}
        if not (asked := re.fullmatch(r"bytes=(\d+)-(\d*)", request.headers["Range"] or "")):
            return Response(200, body, headers)
        first, last = int(asked[1]), min(int(asked[2] or len(body)), len(body) - 1)
        if first > last:
            return Response(416)
        return Response(206, body[first:last + 1], {"Content-Range": f"bytes {first}-{last}/{len(body)}", **headers})

    def page_keys(self, prefix, after, count):
        """Returns the keys of one page with the delimiter "/", and the key after which the next page begins, if there is one."""
        first = max(bisect.bisect_left(self.keys, prefix), bisect.bisect_right(self.keys, after))
        end = bisect.bisect_left(self.keys, prefix + "\U0010ffff")
        page = self.keys[first:min(end, first + count)]
        return [key for key in page if "/" not in key[len(prefix):]], page[-1] if first + len(page) < end else None

    # ---- the protocol of S3 -------------------------------------------------------------------------------------------

    def execute(self, request):
        key, query = request.path[len("/b/"):], request.query
        creates = "uploads" in query or (request.method == "PUT" and "uploadId" not in query)
        if self.key_id and f"Credential={self.key_id}/" not in request.headers["Authorization"]:
            return error(400, "ExpiredToken")
        if ENCRYPTION in request.headers and not creates:
            return error(400, "InvalidArgument")
        if request.method == "PUT" and self.needs_md5 and (refusal := self.checksums_check(request)):
            return refusal
        if "versions" in query:
            return error(501, "NotImplemented")
        if "list-type" in query:
            return Response(200, self.page(query))
        metadata = {name.lower(): value for name, value in request.headers.items() if name.lower().startswith(("x-amz-meta-", ENCRYPTION))}
        if "uploads" in query:
            upload = str(next(self.numbers))
            self.uploads[upload] = metadata, {}
            return Response(200, f"<InitiateMultipartUploadResult><UploadId>{upload}</UploadId></InitiateMultipartUploadResult>".encode())
        if "uploadId" in query:
            return self.upload_continue(key, request)
        if request.method == "PUT":
            return self.write(key, request, request.body, metadata) or Response(200, b"", {"ETag": self.etag(key)})
        if request.method == "DELETE":
            if key in self.objects:
                self.remove(key)
            return Response(204)
        return self.content(key, request, self.metadata[key]) if key in self.objects else error(404, "NoSuchKey")

    @staticmethod
    def checksums_check(request):
        if request.headers["Content-MD5"] != base64.b64encode(hashlib.md5(request.body).digest()).decode():
            return error(400, "BadDigest" if "Content-MD5" in request.headers else "InvalidRequest")
        if request.headers["x-amz-content-sha256"] != hashlib.sha256(request.body).hexdigest():
            return error(400, "XAmzContentSHA256Mismatch")
        return None

    def write(self, key, request, body, metadata):
        """Returns the refusal if a condition is not met."""
        match = request.headers["If-Match"]
        if match and key not in self.objects:
            return error(404, "NoSuchKey")
        if (match and match != self.etag(key)) or (request.headers["If-None-Match"] and key in self.objects):
            return error(412, "PreconditionFailed")
        self.put(key, body, metadata)
        return None

    def upload_continue(self, key, request):
        upload = request.query["uploadId"]
        if upload not in self.uploads:
            return error(404, "NoSuchUpload")
        metadata, parts = self.uploads[upload]
        if request.method == "PUT":
            part = request.query["partNumber"], f'"{next(self.numbers)}"'
            parts[part] = request.body
            return Response(200, b"", {"ETag": part[1]})
        del self.uploads[upload]
        if request.method == "DELETE":
            return Response(204)
        listed = re.findall("<PartNumber>(.*?)</PartNumber><ETag>(.*?)</ETag>", request.body.decode())
        if not all(part in parts for part in listed):
            return error(400, "InvalidPart")
        return self.write(key, request, b"".join(parts[part] for part in listed), metadata) or Response(
            200, f"  <CompleteMultipartUploadResult><ETag>{self.etag(key)}</ETag></CompleteMultipartUploadResult>".encode())

    def page(self, query):
        """ListObjectsV2. Each object has the fields that Amazon sends."""
        after = bytes.fromhex(query.get("continuation-token", "")).decode() or query.get("start-after", "")
        keys, last = self.page_keys(query["prefix"], after, int(query["max-keys"]))
        encodes = query.get("encoding-type") == "url"
        rest = (f"<LastModified>2027-01-01T00:00:00.000Z</LastModified><ETag>&quot;{'0' * 32}&quot;</ETag><Size>1000</Size>"
                "<StorageClass>STANDARD</StorageClass>")
        contents = "".join(f"<Contents><Key>{urllib.parse.quote_plus(key, '/') if encodes else escape(key)}</Key>{rest}</Contents>" for key in keys)
        more = f"true</IsTruncated><NextContinuationToken>{last.encode().hex()}</NextContinuationToken>" if last else "false</IsTruncated>"
        answer = f"<ListBucketResult><IsTruncated>{more}{contents}{'<EncodingType>url</EncodingType>' if encodes else ''}</ListBucketResult>".encode()
        self.counts["listed bytes"] += len(answer)
        return answer
