#!/bin/sh
# With sqlalchemy-rqlite, a transaction is not sent to the server, so a rollback keeps all changes.
#
# Versions   sqlalchemy-rqlite 2.0 with pyrqlite 2.2.3 and SQLAlchemy 2.0.59
# Behaviour  begin(), an INSERT and rollback() raise no error and no warning. The server receives only the INSERT, at once.
# Seen       ['INSERT INTO t VALUES(1)']
#
# The server is a stub that records statements. Needs python3, pip and a package registry.
# Exit status 0: the behaviour is as above.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --root-user-action=ignore --no-deps --no-compile --target . \
    sqlalchemy==2.0.59 sqlalchemy-rqlite==2.0 pyrqlite==2.2.3 typing-extensions==4.16.0

seen=$(python3 - <<'PY'
import http.server, json, threading, warnings
import sqlalchemy as sa

received = []

class Stub(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        received.extend(json.loads(body) if body else [self.path])
        self.wfile.write(b'HTTP/1.0 200 OK\r\n\r\n{"results":[{"columns":["x"],"types":["integer"],"values":[[0]]}]}')
    do_GET = do_POST

server = http.server.HTTPServer(("127.0.0.1", 0), Stub)
threading.Thread(target=server.serve_forever, daemon=True).start()
with sa.create_engine(f"rqlite+pyrqlite://127.0.0.1:{server.server_port}/").connect() as connection:
    received.clear()
    warnings.simplefilter("error")
    transaction = connection.begin()
    connection.exec_driver_sql("INSERT INTO t VALUES(1)")
    transaction.rollback()
print(received)
PY
)
echo "$seen"
[ "$seen" = "['INSERT INTO t VALUES(1)']" ]
