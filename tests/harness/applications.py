"""Finished applications that keep their data in SQLite, unchanged from their packages (docs/reference/clients.md).

An instance stands for one host: it has its own port and home directory, and its databases are in the directory `data`. Each class has:

    configure()   installs the package, writes the settings, and returns the command of the server
    migrate()     creates the schema and the first user, unless the server does that when it starts
    add(key)      stores an item through the application. It raises one of FAILURES unless that was acknowledged
    has(key)      asks the server for the item, and may raise one of FAILURES if it is missing
    stored        the name of a database, and a query for the keys of all items"""
import contextlib
import json
import os
import pathlib
import signal
import socket
import subprocess
import sys
import threading

from . import packages
from .client import NETWORK_ERRORS, Client
from .node import free_ports
from .wait import until

PASSWORD = "a long password"


class Failed(Exception):
    """The application has reported an error."""


FAILURES = (Failed, *NETWORK_ERRORS)


class Application:
    mount_options, user, headers, health = (), None, {}, "/"

    def __init__(self, cluster, name, data, address="127.0.0.1"):
        self.address = address  # only Gitea, Synapse and Ntfy can listen on another one
        self.home, self.data, self.port = pathlib.Path(cluster.root, name), pathlib.Path(data), free_ports(1)[0]
        self.home.mkdir()
        self.env, self.process = {**os.environ, "HOME": str(self.home), "USER": "root"}, None
        self.command = self.configure()
        cluster.callback(self.kill)

    def migrate(self):
        pass

    def serve(self):
        with open(self.home / "output", "ab") as log:
            self.process = subprocess.Popen(self.command, cwd=self.home, env=self.env, stdout=log, stderr=log, start_new_session=True)
        until(lambda: self.process.poll() is not None or self.request("GET", self.health), self.output, 300, FAILURES)
        assert self.process.poll() is None, self.output()

    def output(self):
        return (self.home / "output").read_text(errors="replace")[-3000:]

    def kill(self):
        if self.process and self.process.poll() is None:
            os.killpg(self.process.pid, signal.SIGKILL)
            self.process.wait(60)

    def run(self, *words, given=""):
        done = subprocess.run(words, cwd=self.home, env=self.env, input=given, capture_output=True, text=True, timeout=300, check=False)
        if done.returncode:
            raise Failed(f"{words}: {done.returncode} {done.stdout[-2000:]}{done.stderr[-2000:]}")
        return done.stdout

    def request(self, method, path, body=None):
        with contextlib.closing(Client(self.port, 60, self.address)) as client:
            response = client.request(method, path, body, self.headers, self.user)
        if response.status >= 400:
            raise Failed(f"{method} {path}: {response}")
        return response


class Gitea(Application):
    stored, user, health = ("gitea", "SELECT name FROM user WHERE type = 1"), f"root:{PASSWORD}", "/api/healthz"

    def configure(self):
        self.gitea = packages.conda("gitea", ["gitea=1.25.5"]) + "/gitea", "--work-path", self.home, "--config", self.home / "app.ini"
        (self.home / "app.ini").write_text(f"""I_AM_BEING_UNSAFE_RUNNING_AS_ROOT = true
            [server]
            HTTP_ADDR = {self.address}
            HTTP_PORT = {self.port}
            DISABLE_SSH = true
            [database]
            DB_TYPE = sqlite3
            PATH = {self.data}/gitea.db
            SQLITE_TIMEOUT = 30000
            [security]
            INSTALL_LOCK = true
            [cron.update_checker]
            ENABLED = false""")
        return *self.gitea, "web"

    def migrate(self):
        self.run(*self.gitea, "migrate")
        self.run(*self.gitea, "admin", "user", "create", "--admin", "--username=root", f"--password={PASSWORD}", "--email=root@example.com")

    def add(self, key):
        self.request("POST", "/api/v1/orgs", {"username": key})

    def has(self, key):
        return f"<title>{key}" in self.request("GET", f"/{key}").text


class Synapse(Application):
    stored, health = ("homeserver", "SELECT json ->> '$.content.body' FROM event_json"), "/health"
    room, mutex = None, threading.Lock()

    def configure(self):
        self.env["PYTHONPATH"] = packages.pip("application_synapse", ["matrix-synapse==1.167.1"], dependencies=True)
        (self.home / "settings.yaml").write_text(json.dumps({
            "server_name": "example.com", "report_stats": False, "trusted_key_servers": [], "media_store_path": f"{self.data}/media",
            "signing_key": "ed25519 a " + "A" * 43, "macaroon_secret_key": PASSWORD, "rc_message": {"per_second": 1000, "burst_count": 1000},
            "enable_registration": True, "enable_registration_without_verification": True,
            "database": {"name": "sqlite3", "args": {"database": f"{self.data}/homeserver.db", "timeout": 30}},
            "listeners": [{"port": self.port, "bind_addresses": [self.address], "type": "http", "resources": [{"names": ["client"]}]}]}))
        return sys.executable, "-m", "synapse.app.homeserver", "-c", self.home / "settings.yaml"

    def add(self, key):
        with self.mutex:
            if not self.room:
                user = self.request("POST", "/_matrix/client/v3/register", {"password": PASSWORD, "auth": {"type": "m.login.dummy"}}).json()
                self.headers, self.events = {"Authorization": f"Bearer {user['access_token']}"}, {}
                self.room = "/_matrix/client/v3/rooms/" + self.request("POST", "/_matrix/client/v3/createRoom", {"name": "room"}).json()["room_id"]
        self.events[key] = self.request("PUT", f"{self.room}/send/m.room.message/{key}", {"msgtype": "m.text", "body": key}).json()["event_id"]

    def has(self, key):
        """Only for the keys that this object has added."""
        return self.request("GET", f"{self.room}/event/{self.events[key]}").json()["content"]["body"] == key


class Ntfy(Application):
    stored, health = ("ntfy", "SELECT message FROM messages"), "/v1/health"

    def configure(self):
        return (packages.conda("ntfy", ["ntfy=2.21.0"]) + "/ntfy", "serve", f"--listen-http={self.address}:{self.port}",
                f"--cache-file={self.data}/ntfy.db", "--visitor-request-limit-burst=1000000", "--visitor-message-daily-limit=1000000")

    def add(self, key):
        self.request("POST", "/items", key)

    def has(self, key):
        return f'"message":"{key}"' in self.request("GET", "/items/json?poll=1").text


class PocketBase(Application):
    stored, health = ("data", "SELECT name FROM users"), "/api/health"

    def configure(self):
        wanted = "github.com/pocketbase/pocketbase/examples/base@v0.36.8"  # the program of its releases
        folder = packages.install("pocketbase", [wanted], lambda to: ["env", "CGO_ENABLED=0", f"GOBIN={to}", "go", "install", wanted])
        self.pocketbase = f"{folder}/base", "--dev=false", f"--dir={self.data}"
        return *self.pocketbase, "serve", f"--http=127.0.0.1:{self.port}"

    def migrate(self):
        self.run(*self.pocketbase, "migrate", "up")

    def add(self, key):
        self.request("POST", "/api/collections/users/records", {"name": key, "email": f"{key}@example.com", "password": PASSWORD, "passwordConfirm": PASSWORD})

    def has(self, key):
        response = self.request("POST", "/api/collections/users/auth-with-password", {"identity": f"{key}@example.com", "password": PASSWORD})
        return response.json()["record"]["name"] == key


class Chroma(Application):
    stored, mount_options = ("chroma", "SELECT embedding_id FROM embeddings"), ("--suffix", ".sqlite3")
    health = "/api/v2/tenants/default_tenant/databases/default_database/collections"

    def configure(self):
        self.env["PYTHONPATH"] = packages.pip("application_chroma", ["chromadb==1.5.9"])
        main = "import sys, chromadb_rust_bindings; chromadb_rust_bindings.cli(sys.argv)"  # the command `chroma`, without the client's dependencies
        return sys.executable, "-c", main, "run", "--path", self.data, "--host", "127.0.0.1", "--port", str(self.port)

    def serve(self):
        super().serve()
        self.collection = self.health + "/" + self.request("POST", self.health, {"name": "items", "get_or_create": True}).json()["id"]

    def add(self, key):
        self.request("POST", f"{self.collection}/add", {"ids": [key], "embeddings": [[1, 2]], "documents": [f"text of {key}."]})

    def has(self, key):
        return self.request("POST", f"{self.collection}/get", {"where_document": {"$contains": f"text of {key}."}}).json()["ids"] == [key]


class Fossil(Application):
    stored, mount_options, health = ("project", "SELECT substr(tagname, 6) FROM tag WHERE tagname GLOB 'wiki-*'"), ("--suffix", ".fossil"), "/timeline"

    def configure(self):
        tree = packages.debian("fossil", ["fossil", "libfuse2"])
        self.env["LD_LIBRARY_PATH"] = libraries_of(tree)
        self.fossil, self.file = f"{tree}/usr/bin/fossil", self.data / "project.fossil"
        return self.fossil, "server", "--nojail", "--port", f"127.0.0.1:{self.port}", self.file

    def migrate(self):
        self.run(self.fossil, "init", self.file)
        self.run(self.fossil, "rebuild", self.file)
        # Its commands do not wait for the server's background job, which would also outlive the test.
        self.run(self.fossil, "settings", "backoffice-disable", "1", "-R", self.file)

    def serve(self):
        super().serve()  # the first request stores the URL, and a command would not wait for that transaction
        sql = f"SELECT 1 FROM config WHERE name = 'baseurl:http://127.0.0.1:{self.port}'"
        until(lambda: self.run(self.fossil, "sql", "--readonly", "-R", self.file, sql), "the URL is stored", ignore=FAILURES)

    def add(self, key):
        self.run(self.fossil, "wiki", "create", key, "-R", self.file, given=f"text of {key}.")

    def has(self, key):
        return f"text of {key}." in self.request("GET", f"/wiki?name={key}").text


class PowerDNS(Application):
    stored, headers, health = ("pdns", "SELECT name FROM domains"), {"X-API-Key": "key"}, "/api/v1/servers/localhost/zones"

    def configure(self):
        self.tree = pathlib.Path(packages.debian("powerdns", ["pdns-server", "pdns-backend-sqlite3", "libluajit-5.1-2", "libsodium23",
                                                              "^libboost-program-options1[0-9.]+$"]))
        self.env["LD_LIBRARY_PATH"], self.dns_port = libraries_of(self.tree), free_ports(1)[0]
        return (self.tree / "usr/sbin/pdns_server", "--no-config", f"--module-dir={next(self.tree.glob('usr/lib/*/pdns'))}", "--launch=gsqlite3",
                f"--gsqlite3-database={self.data}/pdns.db", f"--socket-dir={self.home}", f"--local-address=127.0.0.1:{self.dns_port}", "--api",
                "--api-key=key", f"--webserver-port={self.port}", "--security-poll-suffix=", "--zone-cache-refresh-interval=0")

    def migrate(self):
        self.run("sqlite3", "-bail", self.data / "pdns.db", given=(self.tree / "usr/share/pdns-backend-sqlite3/schema/schema.sqlite3.sql").read_text())

    def add(self, key):
        record = {"name": f"{key}.", "type": "TXT", "ttl": 60, "records": [{"content": f'"text of {key}."'}]}
        self.request("POST", self.health, {"name": f"{key}.", "kind": "Native", "nameservers": [], "rrsets": [record]})

    def has(self, key):
        with socket.socket(type=socket.SOCK_DGRAM) as s:  # a query for TXT (RFC 1035, section 4.1)
            s.settimeout(30)
            s.sendto(bytes.fromhex(f"0001 0000 0001 0000 0000 0000 {len(key):02x} {key.encode().hex()} 00 0010 0001"), ("127.0.0.1", self.dns_port))
            return f"text of {key}.".encode() in s.recv(512)


class MediaWiki(Application):
    stored, mount_options = ("wiki", "SELECT lower(page_title) FROM page WHERE page_title LIKE 'key%'"), ("--suffix", ".sqlite")

    def configure(self):
        self.php, self.wiki = mediawiki()
        self.settings = self.home.parent / "LocalSettings.php"  # the installer writes it for all hosts
        return "env", f"MW_CONFIG_FILE={self.settings}", *self.php, "-S", f"127.0.0.1:{self.port}", "-t", self.wiki

    def migrate(self):
        self.run(*self.php, self.wiki / "maintenance/install.php", "--dbtype=sqlite", f"--dbpath={self.data}", "--dbname=wiki",
                 f"--confpath={self.settings.parent}", "--scriptpath=", "--server=http://127.0.0.1", f"--pass={PASSWORD}", "Wiki", "root")
        text = self.settings.read_text().replace(f'"{self.data}"', "getenv('DATA')")
        self.settings.write_text(text + "$wgCacheDirectory = false; $wgLocalisationCacheConf['store'] = 'db';\n"
                                 "$wgGroupPermissions['*']['noratelimit'] = true;\n")

    def serve(self):
        self.env["DATA"], self.headers = str(self.data), {"Content-Type": "application/x-www-form-urlencoded"}
        super().serve()

    def add(self, key):
        response = self.request("POST", "/api.php", f"action=edit&format=json&title={key}&text=text+of+{key}.&token=%2B%5C")
        if '"result":"Success"' not in response.text:
            raise Failed(response)

    def has(self, key):
        return f"text of {key}." in self.request("GET", f"/index.php?title={key.title()}").text


class Trac(Application):
    stored, health = ("trac", "SELECT name FROM milestone WHERE name GLOB 'key*'"), "/roadmap"

    def configure(self):
        python = packages.DEBIAN_PYTHON  # Trac reads sqlite3.version_info, which Python 3.14 has removed
        self.env["PYTHONPATH"] = packages.pip("application_trac", ["trac==1.6", "jinja2==3.1.6", "markupsafe==3.0.4", "setuptools==80.9.0"], python=python)
        self.admin = python, "-m", "trac.admin.console", self.home / "project"
        return python, "-m", "trac.web.standalone", "-s", "-b", "127.0.0.1", "-p", str(self.port), self.home / "project"

    def migrate(self):
        self.run(*self.admin, "initenv", "Project", f"sqlite:{self.data}/trac.db")

    def serve(self):
        if not (self.home / "project").exists():  # a further host
            self.run(*self.admin, "initenv", "Project", "sqlite:db/unused.db")
            self.run(*self.admin, "config", "set", "trac", "database", f"sqlite:{self.data}/trac.db")
        super().serve()

    def add(self, key):
        self.run(*self.admin, "milestone", "add", key)

    def has(self, key):
        return f'/milestone/{key}"' in self.request("GET", "/roadmap").text


def libraries_of(tree):
    return ":".join(map(str, pathlib.Path(tree).glob("**/lib/*-linux-gnu")))


def mediawiki():
    """Installs Debian's package. Returns the command of PHP with the extensions that it needs, and its directory."""
    version = subprocess.check_output(["php", "-r", "echo PHP_MAJOR_VERSION, '.', PHP_MINOR_VERSION;"], text=True)
    tree = pathlib.Path(packages.debian("mediawiki", ["mediawiki", "mediawiki-classes", *(f"php{version}-{name}" for name in ("intl", "mbstring", "xml"))]))
    extensions = (next(tree.glob(f"usr/lib/php/*/{name}.so")) for name in ("intl", "mbstring", "xml", "dom", "xmlreader"))
    return ["php", *(f"-dextension={file}" for file in extensions)], tree / "usr/share/mediawiki"
