"""A server of PostgreSQL: the one whose initdb is in PATH, or else Debian's."""
import contextlib
import getpass
import glob
import os
import shutil
import signal
import subprocess
import tempfile
from typing import Any, Self

from harness import free_ports, until


class Server(contextlib.ExitStack):
    def start_primary(self, *arguments: str) -> Self:
        on_path = shutil.which("initdb")  # Debian does not put it there
        folders = [os.path.dirname(os.path.realpath(on_path))] if on_path else glob.glob("/usr/lib/postgresql/*/bin")
        assert folders, "PostgreSQL is not installed (Debian: package postgresql)"
        self.programs, self.ports = max(folders), free_ports(3)
        self.root = self.enter_context(tempfile.TemporaryDirectory(prefix="rqlited-postgres.", dir=os.environ.get("RQ_TEST_FOLDER") or None))
        self.how: dict[str, Any] = {"cwd": self.root, "env": dict(os.environ, PGHOST="127.0.0.1", PGPORT=str(self.ports[0]), PGDATABASE="postgres")}
        if os.getuid() == 0:  # the server refuses to run as root
            self.how["user"] = "postgres"
            shutil.chown(self.root, "postgres")
        self.run("initdb", "--auth=trust", "--no-sync", "--encoding=UTF8", "0")
        self.serve(0, *arguments)
        until(lambda: self.run("pg_isready", check=False).returncode == 0, lambda: "PostgreSQL starts")
        return self

    def url(self, database: str = "postgres") -> str:
        return f"postgres://{self.how.get('user') or getpass.getuser()}@127.0.0.1:{self.ports[0]}/{database}"

    def run(self, program, *arguments, check=True, **more):
        done = subprocess.run([os.path.join(self.programs, program), *arguments], capture_output=True, text=True, timeout=3600,
                              check=False, **self.how, **more)
        assert done.returncode == 0 or not check, f"{program}: {done.stderr}"
        return done

    def serve(self, number, *arguments):
        command = [os.path.join(self.programs, "postgres"), "-D", str(number), "-p", str(self.ports[number]), "-k", self.root]
        server = self.enter_context(subprocess.Popen([*command, *arguments], stderr=subprocess.DEVNULL, **self.how))
        self.callback(server.send_signal, signal.SIGQUIT)
        return server
