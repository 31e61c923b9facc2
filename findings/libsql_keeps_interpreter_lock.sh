#!/bin/sh
# libSQL's Python packages keep the interpreter lock while they wait for the response to a statement.
#
# Versions   libsql 0.1.11, and libsql-experimental 0.0.55, which sqlalchemy-libsql 0.2.0 uses (PyPI)
# Behaviour  No other thread runs during execute(). So while one thread waits for a lock of the database, the thread that has
#            the lock cannot send its COMMIT. urllib, for comparison, lets other threads run.
# Seen       other threads stop: urllib False, libsql True, libsql_experimental True
#
# The server is a stub in another process, which refuses each request after a second. Needs python3, pip and a package registry.
# Exit status 0: the behaviour is as above.
set -eu
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m pip install --quiet --disable-pip-version-check --root-user-action=ignore --target . libsql==0.1.11 libsql-experimental==0.0.55

seen=$(no_proxy=127.0.0.1 python3 - <<'PY'
import contextlib, http.server, multiprocessing, threading, time, urllib.request
import libsql, libsql_experimental

class Stub(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        time.sleep(1)
        self.wfile.write(b"HTTP/1.0 400 Bad Request\r\nContent-Length: 0\r\n\r\n")

server = http.server.HTTPServer(("127.0.0.1", 0), Stub)
multiprocessing.get_context("fork").Process(target=server.serve_forever, daemon=True).start()
url = f"http://127.0.0.1:{server.server_port}"

def stops_others(function, *arguments):
    def request():
        with contextlib.suppress(OSError, ValueError):
            function(*arguments)
    thread, times = threading.Thread(target=request), [time.monotonic()]
    thread.start()
    while thread.is_alive():
        thread.join(0.01)
        times.append(time.monotonic())
    return max(b - a for a, b in zip(times, [*times[1:], time.monotonic()])) > 0.9

print(f"other threads stop: urllib {stops_others(urllib.request.urlopen, url, b'x')}",
      *(f"{m.__name__} {stops_others(m.connect(url).cursor().execute, 'SELECT 1')}" for m in (libsql, libsql_experimental)), sep=", ")
PY
)
echo "$seen"
[ "$seen" = "other threads stop: urllib False, libsql True, libsql_experimental True" ]
