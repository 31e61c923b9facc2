#!/bin/sh
# libSQL's Python packages keep the interpreter lock while they wait for the response to a statement.
#
# Seen with  libsql 0.1.11, and libsql-experimental 0.0.55, which sqlalchemy-libsql 0.2.0 uses (PyPI). That one has no build for
#            current versions of Python, so only libsql is tried.
# Behaviour  No other thread runs during execute(). So while one thread waits for a lock of the database, the thread that has
#            the lock cannot send its COMMIT. urllib, for comparison, lets other threads run.
# Seen       other threads stop: urllib False, libsql True
# Workaround docs/reference/clients.md
#
# The server is a stub in another process, which refuses each request after a second. Needs python3, pip and a package registry.
# Exit status 0: the behaviour is as above.
set -eu
# libSQL has no build for the newest Python.
python=$(cd "$(dirname "$0")/../.." && "python$(cat .python-version)" -c 'import sys; print(sys.executable)')
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
"$python" -m pip install --quiet --only-binary :all: --disable-pip-version-check --root-user-action=ignore --target . libsql

seen=$(no_proxy=127.0.0.1 "$python" - <<'PY'
import contextlib, http.server, multiprocessing, threading, time, urllib.request
import libsql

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
      f"libsql {stops_others(libsql.connect(url).cursor().execute, 'SELECT 1')}", sep=", ")
PY
)
echo "$seen"
[ "$seen" = "other threads stop: urllib False, libsql True" ]
