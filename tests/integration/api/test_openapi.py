"""Compares docs/reference/openapi.yaml with the tables of routes in the source and with a real node (internals/tools.md, "The OpenAPI description")."""

import collections
import gzip
import os
import pathlib
import random
import re
import subprocess
import sys
import urllib.parse

import pytest
import yaml

from harness import eventually, packages

ROOT = pathlib.Path(__file__).parents[3]
SUPPORT = pathlib.Path(__file__).with_name("openapi")
FILE = ROOT / "docs/reference/openapi.yaml"
METHODS = {"GET", "POST", "PUT", "PATCH", "DELETE"}

# The routes that are not operations.
UNDESCRIBED_ROUTES = {
    "",  # the same as /
    "/console", "/console/static/",  # a redirect to the console, and the files that its page loads
    "/console/access/", "/console/tickets", "/console/tickets/",  # only for that page, which is of the same release
    "/v3-protobuf", "/wal_log.ReplicationLog/", "/proxy.Proxy/", "/info", "/export/", "/pull-updates",  # they only say "not supported"
}

Route = collections.namedtuple("Route", "methods of_database")
Operation = collections.namedtuple("Operation", "method path parameters definition")


@pytest.fixture(scope="module")
def document():
    return yaml.load(FILE.read_bytes(), yaml.CSafeLoader)


def resolve(document, item):
    if "$ref" not in item:
        return item
    kind, name = item["$ref"].split("/")[-2:]
    return document["components"][kind][name]


@pytest.fixture(scope="module")
def operations(document):
    return [Operation(method.upper(), path, [resolve(document, p) for p in definition.get("parameters", [])], definition)
            for path, item in document["paths"].items() for method, definition in item.items()]


def is_of_database(operation):
    return any(p["name"] == "X-Namespace" for p in operation.parameters)


def example_request(document, operation):
    """Returns the method, target and body that the examples of an operation give."""
    path = operation.path.format(**{p["name"]: p.get("example", "0" * 16) for p in operation.parameters if p["in"] == "path"})
    query = urllib.parse.urlencode({p["name"]: p["example"] for p in operation.parameters if p["in"] == "query" and "example" in p})
    bodies = resolve(document, operation.definition.get("requestBody", {})).get("content", {}).values()
    return operation.method, f"{path}?{query}", next((body.get("example") for body in bodies), None)


def start_node(cluster, *flags):
    """Starts a node on which all endpoints work."""
    backup = cluster.write_json("backup.json", {"type": "file", "interval": "1h", "archive": True,
                                                "sub": {"dir": os.path.join(cluster.root, "backups"), "name": "db"}})
    return cluster.start(flags=["-auto-backup", backup, "-cdc-config", cluster.write_json("cdc.json", {"endpoint": "stream"}), "-http-pprof", *flags])


def create_pets(node, prefix=""):
    node.request("POST", prefix + "/db/execute",
                 ["CREATE TABLE pet(id INTEGER PRIMARY KEY, name TEXT, kg REAL); INSERT INTO pet VALUES(1, 'rex', 20)"]).result()


# ---- the source ----

def routes_in_source():
    """Returns {path: Route}. A * stands for a parameter in the path."""
    source = (ROOT / "src/api/api_route.c").read_text().replace("API_CONSOLE_STATIC", '"/console/static/"')
    table_prefixes = {"transaction_routes": "/db/transaction/*", "namespace_routes": "/v1/namespaces/*"}
    only_paths_below = {"/console": "/console/", "/debug/pprof": "/debug/pprof/cmdline"}
    routes = {}
    for table, rows in re.findall(r"struct api_route (\w+)(?:\[\])? = (\{.*?\});", source, re.S):
        for row in re.findall(r"\{([^{}]*)\}", rows):
            path, scope, match, _, methods = (field.strip().strip('"') for field in row.split(",")[:5])
            path = table_prefixes.get(table, "") + path.replace("NAME", "*")
            if match == "PREFIX":
                path = only_paths_below.get(path, path)
            if path in UNDESCRIBED_ROUTES:
                continue
            if match == "PREFIX" and path.endswith("/") and path not in only_paths_below.values():
                path += "*"
            # As in rqlite, some routes ignore the method. Only their GET is described.
            names = set(re.findall(r"\w+", methods.replace("ANY", "GET"))) & METHODS
            routes.setdefault(path, Route(set(), scope in ("DATABASE", "CREATES"))).methods.update(names)
    return routes


def parameters_in_source():
    """Returns the names of all query parameters that the modules api and import read."""
    api = ROOT / "src/api"
    flags = re.search(r"#define API_FLAG_TABLE.*?\n\n", (api / "api_int.h").read_text(), re.S)[0]
    common = (api / "server/api_params.c").read_text()
    names = re.findall(r'"(\w+)"', flags) + re.findall(r'param_find\(list, "(\w+)"', common) + re.findall(r'\{"(\w+)", &out->', common)
    for file in api.rglob("*.c"):
        if "query_raw" in (text := file.read_text()):  # it parses parameters of its own
            names += re.findall(r'(?:\bp->key|\'=\'\)), "(\w+)"', text) + re.findall(r'text_take\(&value, "(\w+)="', text)
    names += re.findall(r'\bp->key, "(\w+)"', (ROOT / "src/format/import/import_options.c").read_text())
    return set(names)


@pytest.mark.quick
def test_paths_and_methods_are_those_of_the_source(operations):
    described = {(o.method, re.sub(r"\{\w+\}", "*", o.path), is_of_database(o)) for o in operations}
    assert described == {(method, path, route.of_database) for path, route in routes_in_source().items() for method in route.methods}


@pytest.mark.quick
def test_query_parameters_are_those_of_the_source(operations):
    assert {p["name"] for o in operations for p in o.parameters if p["in"] == "query"} == parameters_in_source()


@pytest.mark.quick
def test_error_codes_are_those_of_the_source(document):
    source, page = (ROOT / "src/format/wire/wire_failure.c").read_text(), (ROOT / "docs/reference/errors.md").read_text()
    advice = {"TEMPORARY": "yes", "LASTING": "only by step 3", "FINAL": "no"}
    codes = {code: advice[prospect] for prospect, code in re.findall(r'\{ERR_\w+, (\w+), "(\w+)"\}', source)}
    assert dict(re.findall(r"^\| `([A-Z_]+)` \|.*\| ([a-z0-9 ]+) \|$", page, re.M)) == codes
    schemas = document["components"]["schemas"]
    assert sorted(schemas["ErrorCode"]["enum"]) == sorted(codes)
    assert sorted(schemas["Outcome"]["enum"]) == sorted(re.findall(r'\[WIRE_OUTCOME_\w+\] = "(.+)"', source))


# ---- a real node ----

def test_the_node_serves_the_description_without_credentials(cluster):
    node = cluster.start(flags=cluster.credentials("users.json", {"username": "*", "perms": ["ready"]}))
    plain = node.request("GET", "/openapi.yaml")
    assert plain.body == FILE.read_bytes()
    assert (plain.headers["Content-Type"], plain.headers["Cache-Control"]) == ("application/yaml", "no-cache")
    assert gzip.decompress(node.request("GET", "/openapi.yaml", headers={"Accept-Encoding": "gzip"}).body) == plain.body
    assert node.request("GET", "/openapi.yaml", headers={"If-None-Match": plain.headers["ETag"]}).status == 304


def test_the_listed_permissions_are_necessary_and_sufficient(cluster, document, operations):
    """This asks a node instead of reading the table, because some handlers check further permissions."""
    everything = {name for o in operations for name in o.definition["x-permissions"]} - {"any"}
    cases = []  # (operation, the permissions of the user, whether the request is allowed)
    for operation in operations:
        needed = set(operation.definition["x-permissions"])
        if needed == {"any"}:
            cases += [(operation, {"query"}, True), (operation, {"load"}, True), (operation, set(), False)]
        else:
            cases += [(operation, needed, True), *((operation, everything - {name}, False) for name in needed)]
    users = [{"username": f"user{i}", "password": "secret", "perms": sorted(case[1])} for i, case in enumerate(cases)]
    node = cluster.node("1", flags=cluster.credentials("users.json", {"username": "root", "password": "secret", "perms": ["all"]}, *users))
    node.start()
    eventually(lambda: node.request("GET", "/readyz", user="root:secret").status == 200, "the node is ready")
    wrong = []
    for i, (operation, permissions, is_allowed) in enumerate(cases):
        method, target, _ = example_request(document, operation)
        target = re.sub("shop|billing|trial", "default", target)  # `perms` gives access to the data of this database only
        status = node.request(method, target, user=f"user{i}:secret").status
        if (status != 401) != is_allowed:
            wrong.append((method, target, sorted(permissions), status))
    assert wrong == []


def undescribed_fields(document, schema, value, path=""):
    """The schemas allow further fields, so that clients accept those of a later release. This release must describe all of its own."""
    schema = resolve(document, schema)
    if "oneOf" in schema:
        fitting = [option for option in schema["oneOf"] if resolve(document, option)["type"] == {dict: "object", list: "array"}.get(type(value))]
        yield from min((list(undescribed_fields(document, option, value, path)) for option in fitting), key=len, default=[])
    elif isinstance(value, list):
        for element in value:
            yield from undescribed_fields(document, schema.get("items", {}), element, path)
    elif isinstance(value, dict) and schema.keys() & {"properties", "additionalProperties"}:
        for name, member in value.items():
            if described := schema.get("properties", {}).get(name, schema.get("additionalProperties")):
                yield from undescribed_fields(document, described, member, f"{path}.{name}")
            else:
                yield f"{path}.{name}"


def test_the_examples_work_and_their_responses_are_described(cluster, document, operations):
    node = start_node(cluster)
    create_pets(node)
    # These need an ID, a moment, a binary message or a running import, which no example can give.
    # A transfer and a role need a second node.
    without_example = re.compile(r".*\{id\}.*|(POST|DELETE) /trash|.* /db/migration|DELETE /db/import"
                                 r"|POST /(leader|promote|demote|recover|db/restore|db/pages/.*|leases/.*)")
    wrong = []
    for operation in operations:
        if without_example.fullmatch(f"{operation.method} {operation.path}"):
            continue
        method, target, body = example_request(document, operation)
        response = node.request(method, target, body)
        assert response.status < 400, (method, target, response)
        content = resolve(document, operation.definition["responses"][str(response.status)]).get("content", {})
        for kind, described in content.items():
            if kind == "application/json":
                assert '"error":' not in response.text, (method, target, response)
                wrong += undescribed_fields(document, described["schema"], response.json(), f"{method} {operation.path} ")
            if "example" in described:
                assert described["example"] == (response.json() if kind == "application/json" else response.text)
        if operation.path == "/boot":
            create_pets(node)
    assert wrong == []


# ---- outside tools ----

def run_tool(module, *arguments, folder):
    pinned = [line for line in (SUPPORT / "requirements.txt").read_text().splitlines() if not line.startswith("#")]
    # In a folder with another name, Hypothesis takes the packages for our code, and parses all of them in search of constants.
    installed = packages.pip("openapi/site-packages", pinned)
    variables = {"PYTHONPATH": f"{installed}:{SUPPORT}", "PYTHONHASHSEED": "0", "SCHEMATHESIS_HOOKS": "schemathesis_hooks"}
    variables["PYTHONDONTWRITEBYTECODE"] = ""  # compiling the packages at each start would take seconds
    # -S keeps the system's packages out, so that only the pinned versions are used.
    done = subprocess.run([sys.executable, "-S", "-m", module, *arguments], cwd=folder, env={**os.environ, **variables},
                          timeout=3600, check=False)
    assert done.returncode == 0, f"{module} has failed; its report is in the captured output"


def run_schemathesis(cluster, prefix, *options):
    # A transaction that schemathesis leaves open must not delay the following writes.
    node = start_node(cluster, "-tx-lock-idle", "10ms")
    assert node.request("PUT", "/databases/shop").status == 201
    create_pets(node, prefix)
    run_tool("schemathesis.cli", "run", FILE, f"--url=http://127.0.0.1:{node.http}{prefix}", "--checks=all", "--max-redirects=0",
             "--request-timeout=120", "--suppress-health-check=all", "--continue-on-failure", "--no-color", *options, folder=cluster.root)
    node.wait_ready()


def test_the_description_is_valid(tmp_path):
    run_tool("openapi_spec_validator", FILE, folder=tmp_path)


def test_schemathesis_short(cluster):
    """Tries the limits of each parameter and field of the most used endpoints. The long run has all of them, and random values."""
    run_schemathesis(cluster, "", "--phases=coverage", "--include-tag-regex=^(SQL|Cluster|Node)$", "--generation-deterministic")


@pytest.mark.slow
@pytest.mark.parametrize("prefix", ["", "/databases/shop"], ids=["default", "named"])
def test_schemathesis_long(cluster, operations, prefix):
    """The report ends with the seed. Set RQ_OPENAPI_SEED to use it again."""
    chosen = [f"--include-operation-id={o.definition['operationId']}" for o in operations if prefix and is_of_database(o)]
    run_schemathesis(cluster, prefix, "--max-examples=15", f"--seed={os.environ.get('RQ_OPENAPI_SEED', random.getrandbits(32))}", *chosen)
