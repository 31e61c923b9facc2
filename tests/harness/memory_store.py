"""An S3 server in memory, with the one bucket "b". It counts its requests, can delay them, and checks no signature.
Like a bucket of Amazon with Object Lock, it refuses an upload without the right Content-MD5."""
import base64
import bisect
import collections
import hashlib
import http.server
import threading
import time
import urllib.parse


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    wbufsize = -1

    def serve(self):
        store, url = self.server, urllib.parse.urlsplit(self.path)
        key, query = urllib.parse.unquote(url.path)[len("/b/"):], dict(urllib.parse.parse_qsl(url.query, keep_blank_values=True))
        body = self.rfile.read(int(self.headers["Content-Length"] or 0))
        if store.delay_s:
            time.sleep(store.delay_s)
        with store.changed:
            store.counts["requests"] += 1
            status, answer = self.execute(store, key, query, body)
        self.send_response(status)
        self.send_header("Content-Length", str(len(answer)))
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(answer)

    do_GET = do_HEAD = do_PUT = do_DELETE = serve

    def handle_expect_100(self):
        super().handle_expect_100()
        self.wfile.flush()
        return True

    def execute(self, store, key, query, body):
        if store.key_id and f"Credential={store.key_id}/" not in self.headers["Authorization"]:
            return 400, b"<Error><Code>ExpiredToken</Code></Error>"
        if "versions" in query:
            return 501, b"<Error><Code>NotImplemented</Code></Error>"
        if "list-type" in query:
            return 200, store.page(query)
        if self.command == "PUT":
            if store.needs_md5 and self.headers["Content-MD5"] != base64.b64encode(hashlib.md5(body).digest()).decode():
                return 400, b"<Error><Code>InvalidRequest</Code></Error>"
            store.put(key, body)
            return 200, b""
        if key not in store.objects:
            return 404, b"<Error><Code>NoSuchKey</Code></Error>"
        if self.command == "DELETE":
            store.remove(key)
            return 204, b""
        return 200, store.objects[key]

    def log_message(self, *_):
        pass


class MemoryStore(http.server.ThreadingHTTPServer):
    """`key_id` is the only access key that has not expired; "": all are valid. `changed` guards the objects, and is notified after
    each upload. With the context `tls` it serves HTTPS for localhost. It stops with the cluster."""
    request_queue_size = 128

    def __init__(self, cluster, needs_md5=True, tls=None):
        super().__init__(("127.0.0.1", 0), Handler)
        self.objects, self.keys, self.counts, self.changed = {}, [], collections.Counter(), threading.Condition()
        self.delay_s, self.key_id, self.needs_md5 = 0, "", needs_md5
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        origin = "https://localhost" if tls else "http://127.0.0.1"
        self.sub = {"endpoint": f"{origin}:{self.server_address[1]}", "bucket": "b", "path": "db", "access_key_id": "k", "secret_access_key": "s"}
        threading.Thread(target=self.serve_forever, args=[0.02], daemon=True).start()
        cluster.callback(self.server_close)
        cluster.callback(self.shutdown)

    def handle_error(self, *_):
        """Nodes are killed during their requests."""

    def put(self, key, body):
        if key not in self.objects:
            bisect.insort(self.keys, key)
        self.objects[key] = body
        self.counts["segments"] += ".log" in key
        self.changed.notify_all()

    def remove(self, key):
        del self.objects[key], self.keys[bisect.bisect_left(self.keys, key)]

    def names(self, part):
        with self.changed:
            return [key for key in self.keys if part in key]

    def page(self, query):
        """ListObjectsV2 with the delimiter "/". Each object has the fields that Amazon sends."""
        prefix, after = query["prefix"], query.get("continuation-token") or query.get("start-after", "")
        first = max(bisect.bisect_left(self.keys, prefix), bisect.bisect_right(self.keys, after))
        end = bisect.bisect_left(self.keys, prefix + "\x7f")
        page = self.keys[first:min(end, first + int(query["max-keys"]))]
        rest = (f"<LastModified>2027-01-01T00:00:00.000Z</LastModified><ETag>&quot;{'0' * 32}&quot;</ETag><Size>1000</Size>"
                "<StorageClass>STANDARD</StorageClass>")
        contents = "".join(f"<Contents><Key>{key}</Key>{rest}</Contents>" for key in page if "/" not in key[len(prefix):])
        more = f"true</IsTruncated><NextContinuationToken>{page[-1]}</NextContinuationToken>" if first + len(page) < end else "false</IsTruncated>"
        answer = f"<ListBucketResult><IsTruncated>{more}{contents}</ListBucketResult>".encode()
        self.counts["listed bytes"] += len(answer)
        return answer
