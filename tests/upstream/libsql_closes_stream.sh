#!/bin/sh
# libSQL's native clients close their stream after SAVEPOINT and after a PRAGMA, so both are without effect on a server.
#
# Seen with  libsql 0.1.11 (PyPI), libsql 0.5.29 (npm)
# Behaviour  Outside of BEGIN, the request with the statement also closes the stream. The savepoint is then gone, and the next
#            statement has a new connection with the default settings. With a local file both keep their effect.
# Seen       SAVEPOINT: closed, BEGIN: kept, PRAGMA: closed
# Workaround docs/reference/clients.md, tests/applications
#
# The server is a stub that records requests. Needs python3, pip, node, npm and a package registry.
# Exit status 0: the behaviour is as above.
set -eu
# libSQL has no build for the newest Python.
python=$(cd "$(dirname "$0")/../.." && "python$(cat .python-version)" -c 'import sys; print(sys.executable)')
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
"$python" -m pip install --quiet --only-binary :all: --target . libsql
npm install --silent --ignore-scripts --prefix . libsql

seen=$("$python" - <<'PY'
import http.server, json, subprocess, sys, threading

RESULT = {"cols": [], "rows": [], "affected_row_count": 0, "last_insert_rowid": None, "params": [], "is_explain": False, "is_readonly": False}
seen = {}

class Stub(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        requests = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["requests"]
        if requests[0]["type"] == "batch":
            seen[requests[0]["batch"]["steps"][0]["stmt"]["sql"].split()[0].strip(";")] = "closed" if {"type": "close"} in requests else "kept"
        result = {**RESULT, "step_results": [RESULT], "step_errors": [None]}
        body = json.dumps({"baton": "b", "results": [
            {"type": "ok", "response": {"type": r["type"], "result": result, "is_autocommit": True}} for r in requests]}).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass

server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Stub)
threading.Thread(target=server.serve_forever, daemon=True).start()
url = f"http://127.0.0.1:{server.server_port}"
for sql in ("SAVEPOINT s", "BEGIN"):
    subprocess.run([sys.executable, "-c", f"import libsql, os; db = libsql.connect('{url}'); c = db.execute('{sql}'); os._exit(0)"], check=True)
subprocess.run(["node", "-e", f"new (require('libsql'))('{url}').prepare('PRAGMA foreign_keys=OFF').run()"], check=True)
print(", ".join(f"{word}: {state}" for word, state in seen.items()))
PY
)
echo "$seen"
[ "$seen" = "SAVEPOINT: closed, BEGIN: kept, PRAGMA: closed" ]
