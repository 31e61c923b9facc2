#!/bin/sh
# pyrqlite returns normally from a write that the server reports as failed.
#
# Seen with  pyrqlite 2.2.3 (PyPI)
# Behaviour  In rqlite's API a request that fails as a whole, for example because the leader was lost, has status 200, no
#            results and a top-level "error". pyrqlite raises only errors within "results". The sole sign is the row count.
# Seen       in a result: raised; at the top level: rowcount 0
# Workaround docs/reference/http-api.md: `results` repeats the error
#
# Needs python3, pip and a package registry.
# Exit status 0: the behaviour is as above.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --target . pyrqlite

seen=$(python3 - 2>/dev/null <<'PY'
import http.server
import threading

import pyrqlite.dbapi2


def outcome(body):
    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            self.rfile.read(int(self.headers["Content-Length"]))
            self.send_response(200)
            self.end_headers()
            self.wfile.write(body)

    server = http.server.HTTPServer(("127.0.0.1", 0), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    cursor = pyrqlite.dbapi2.connect(host="127.0.0.1", port=server.server_port).cursor()
    try:
        cursor.execute("INSERT INTO t VALUES(1)")
    except pyrqlite.dbapi2.Error:
        return "raised"
    return f"rowcount {cursor.rowcount}"


inner, outer = outcome(b'{"results":[{"error":"failed"}]}'), outcome(b'{"results":[],"error":"failed"}')
print(f"in a result: {inner}; at the top level: {outer}")
PY
)
echo "$seen"
[ "$seen" = "in a result: raised; at the top level: rowcount 0" ]
