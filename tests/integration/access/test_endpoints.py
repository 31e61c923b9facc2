"""What each endpoint does for a client without credentials, for one that may only read, and for the token of another database."""
import base64
import contextlib
import pathlib
import re

import pytest

from harness import ROOT, eventually
from harness.tokens import key_and_flags
from harness.websocket import WebSocket

pytestmark = pytest.mark.needs("openssl")

METHODS = ("GET", "HEAD", "POST", "PUT", "PATCH", "DELETE")
ROOT_USER = "root:secret"
OWN_VALUE, OTHER_NAME, OTHER_VALUE = "value-of-default", "rival", "value-of-another-tenant"

# One row for each route of api_route.c. A * stands for a name or an ID, and ANY for all methods. The statuses are those for a client
# without credentials, for a user with the permission `query`, and for the token {"a":"ro"}. Requests have the body of body_of().
TABLE = """
ANY     /                           302 302 302
POST    /                           401 200 200
ANY     /console                    301 301 301
GET     /console/static/*           404 404 404
HEAD    /console/static/*           404 404 404
GET     /console/access/*           401 401 401
POST    /console/tickets            401 401 401
DELETE  /console/tickets/*          401 401 401
GET     /console*                   401 401 401
HEAD    /console*                   401 401 401
POST    /db/execute                 401 401 401
GET     /db/query                   401 200 200
POST    /db/query                   401 200 200
POST    /db/request                 401 401 401
POST    /db/transaction             401 401 401
POST    /db/transaction/*           401 404 404
DELETE  /db/transaction/*           401 404 404
POST    /db/transaction/*/commit    401 404 404
POST    /db/transaction/*/rollback  401 404 404
POST    /db/pages/read              401 401 401
POST    /db/pages/write             401 401 401
GET     /db/backup                  401 401 401
GET     /db/changes                 401 200 401
POST    /db/restore                 401 401 401
GET     /db/history                 401 401 401
PUT     /db/migration               401 401 401
POST    /db/migration               401 401 401
DELETE  /db/migration               401 401 401
POST    /db/import                  401 401 401
DELETE  /db/import                  401 401 401
POST    /db/optimize                401 401 401
POST    /db/load                    401 401 401
GET     /db/sql                     401 200 200
POST    /db/sql                     401 200 200
GET     /db/statements              401 401 401
DELETE  /db/statements              401 401 401
GET     /db/running                 401 401 401
DELETE  /db/running/*               401 401 401
GET     /db/writers                 401 401 401
DELETE  /db/writers/*               401 401 401
POST    /v2/pipeline                401 200 200
POST    /v3/pipeline                401 200 200
POST    /v3/cursor                  401 200 200
POST    /v1/execute                 401 400 400
POST    /v1/batch                   401 200 200
GET     /v1                         200 200 200
GET     /v2                         200 200 200
GET     /v3                         200 200 200
ANY     /v3-protobuf*               404 404 404
ANY     /wal_log.ReplicationLog/*   200 200 200
ANY     /proxy.Proxy/*              200 200 200
ANY     /info                       404 404 404
ANY     /export/*                   404 404 404
ANY     /pull-updates               404 404 404
GET     /health                     200 200 200
GET     /version                    200 200 200
GET     /dump                       401 401 200
GET     /databases                  401 200 200
GET     /databases/*                401 200 200
PUT     /databases/*                401 401 401
PATCH   /databases/*                401 401 401
DELETE  /databases/*                401 401 401
DELETE  /v1/namespaces/*            401 401 401
POST    /v1/namespaces/*/create     401 401 401
GET     /v1/namespaces/*/config     401 401 401
POST    /v1/namespaces/*/config     401 401 401
GET     /v1/namespaces/*/stats      401 401 401
POST    /v1/namespaces/*/fork/*     401 401 401
GET     /trash                      401 401 401
POST    /trash                      401 401 401
DELETE  /trash                      401 401 401
GET     /migrations                 401 200 200
GET     /leases                     401 200 200
POST    /leases/*                   401 401 401
DELETE  /leases/*                   401 401 401
GET     /applications               401 200 200
POST    /applications               401 401 401
POST    /boot                       401 401 401
POST    /snapshot                   401 401 401
POST    /auto-backup                401 401 401
POST    /reap                       401 401 401
DELETE  /remove                     401 401 401
POST    /promote                    401 401 401
POST    /demote                     401 401 401
GET     /recover                    401 401 401
POST    /recover                    401 401 401
GET     /status                     401 401 401
GET     /nodes                      401 401 401
GET     /leader                     401 401 401
POST    /leader                     401 401 401
GET     /cluster-version            401 401 401
POST    /cluster-version            401 401 401
GET     /readyz                     401 401 401
GET     /licenses                   401 401 401
GET     /openapi.yaml               200 200 200
HEAD    /openapi.yaml               200 200 200
GET     /activity                   401 401 401
GET     /metrics                    401 401 401
GET     /metrics/samples            401 401 401
GET     /metrics/metadata           401 401 401
ANY     /debug/vars                 401 401 401
ANY     /debug/pprof*               401 401 401
"""
STATUSES = {(method, path): tuple(map(int, statuses))
            for methods, path, *statuses in map(str.split, TABLE.strip().splitlines())
            for method in (METHODS if methods == "ANY" else [methods])}


def routes_in_source():
    """Returns {(method, path): True if the route concerns one database}."""
    source = pathlib.Path(ROOT, "src/api/api_route.c").read_text().replace("API_CONSOLE_STATIC", '"/console/static/"')
    prefixes = {"transaction_routes": "/db/transaction/*", "namespace_routes": "/v1/namespaces/*"}
    routes = {}
    for table, rows in re.findall(r"struct api_route (\w+)(?:\[\])? =\s+(\{.*?\});", source, re.S):
        for row in re.findall(r"\{([^{}]*)\}", rows):
            path, scope, match, _, methods = (field.strip().strip('"') for field in row.split(",")[:5])
            path = prefixes.get(table, "") + path.replace("NAME", "*") + "*" * (match == "PREFIX")
            for method in METHODS if methods == "ANY" else re.findall(r"\w+", methods):
                routes[method, path or "/"] = scope not in ("CLUSTER", "NEUTRAL")
    return routes


def target_of(method, path, database="default"):
    path = re.sub(r"^(/databases|/leases|/v1/namespaces)/\*", rf"\1/{database}", path)
    path = {"/console*": "/console/", "/debug/pprof*": "/debug/pprof/cmdline"}.get(path, path).replace("*", "0" * 16)
    queries = {"/db/changes": "?nofollow&after=0", "/db/query": "?q=SELECT+v+FROM+t", "/db/sql": "?q=SELECT+1"}
    return path + (queries.get(path, "") if method == "GET" else "")


def body_of(method, path):
    """Each request that can have statements tries to read and to write."""
    statements = ["SELECT v FROM t", "DELETE FROM t"]
    if method != "POST":
        return None
    if path.endswith("/pipeline"):
        return {"requests": [{"type": "execute", "stmt": {"sql": sql}} for sql in statements]}
    if path in ("/v3/cursor", "/v1/batch"):
        return {"batch": {"steps": [{"stmt": {"sql": sql}} for sql in statements]}}
    if path == "/applications":
        return {"id": "1", "host": "h", "state": "active", "directory": "/srv", "database": "default"}
    if path == "/":
        return {"statements": statements}
    if path == "/v1/execute":
        return {"stmt": {"sql": statements[1]}}
    return statements if path in ("/db/execute", "/db/query", "/db/request", "/db/sql", "/db/transaction/*") else None


def bearer(token):
    return {"Authorization": f"Bearer {token}"}


@pytest.fixture(scope="module")
def site(shared_cluster):
    """A node with two databases, and the key for its tokens."""
    key, flags = key_and_flags(shared_cluster)
    users = shared_cluster.credentials("users.json", {"username": "root", "password": "secret", "perms": ["all"]},
                                       {"username": "reader", "password": "secret", "perms": ["query"]},
                                       {"username": "monitor", "password": "secret", "perms": ["status", "ready"]},
                                       {"username": "tenant", "password": "secret", "default_database": OTHER_NAME, "databases": {OTHER_NAME: ["all"]}})
    node = shared_cluster.node("1", flags=[*flags, *users, "-http-pprof", "-database-domain", "db.test",
                                           "-cdc-config", shared_cluster.write_json("cdc.json", {"endpoint": "stream"})]).start()
    eventually(lambda: node.request("PUT", f"/databases/{OTHER_NAME}", user=ROOT_USER).status == 201, "a second database")
    for name, value in ("default", OWN_VALUE), (OTHER_NAME, OTHER_VALUE):
        script = f"CREATE TABLE t(v); INSERT INTO t VALUES('{value}')"
        node.request("POST", f"/databases/{name}/db/execute", [script], user=ROOT_USER).result()
    return node, key


@contextlib.contextmanager
def nothing_is_written(node):
    def last_index():
        return node.request("GET", "/status?key=store.raft.last_log_index", user=ROOT_USER).text

    before = last_index()
    yield
    assert last_index() == before


@pytest.mark.quick
def test_each_route_has_a_row():
    assert STATUSES.keys() == routes_in_source().keys()


@pytest.mark.parametrize("column, client", [(0, "anonymous"), (1, "reader"), (2, "token")])
def test_each_endpoint_gives_a_client_only_what_it_may_read(site, column, client):
    node, key = site
    headers = [{}, bearer("reader:secret"), bearer(key.sign(a="ro"))][column]
    hidden = [OTHER_NAME, OTHER_VALUE, *([OWN_VALUE] if client == "anonymous" else [])]
    wrong = []
    with nothing_is_written(node):
        for path in sorted({path for _, path in STATUSES}):
            for method in METHODS:
                response = node.request(method, target_of(method, path), body_of(method, path), headers=headers)
                expected = [STATUSES[method, path][column]] if (method, path) in STATUSES else [401, 405]
                if response.status not in expected or any(text in response.text for text in hidden):
                    wrong.append((method, path, response))
    assert wrong == []


def test_the_permission_status_shows_no_data_and_no_names(site):
    node, _ = site
    transaction = "/db/transaction/" + node.request("POST", "/db/transaction?mode=read", user=ROOT_USER).json()["transaction"]
    node.request("POST", transaction, [f"SELECT '{OWN_VALUE}'"], user=ROOT_USER).result()
    texts = {path: node.request("GET", target_of(method, path), user="monitor:secret").text for method, path in STATUSES if method == "GET"}
    node.request("DELETE", transaction, user=ROOT_USER)
    assert "rqlited_databases 1" in texts["/metrics"]
    assert [path for path, text in texts.items() if any(hidden in text for hidden in (OWN_VALUE, OTHER_NAME, OTHER_VALUE))] == []


def test_a_tenant_reaches_nothing_of_the_whole_cluster(site):
    node, key = site
    routes = [route for route, is_of_database in routes_in_source().items() if not is_of_database and STATUSES[route][0] == 401]
    for token in "tenant:secret", key.sign(id=OTHER_NAME, a="rw"):
        reached = [path for method, path in routes if node.request(method, target_of(method, path), body_of(method, path), headers=bearer(token)).status != 401]
        assert reached == ["/databases", "/migrations", "/leases", "/applications"], "these lists have only what the client may see"


WAYS_TO_CHOOSE = [(f"/databases/{OTHER_NAME}", {}), (f"/dev/{OTHER_NAME}", {}), ("", {"X-Namespace": OTHER_NAME}),
                  ("", {"X-Namespace-Bin": base64.b64encode(OTHER_NAME.encode()).decode()}), ("", {"Host": f"{OTHER_NAME}.db.test"})]


def rows_by_socket(node, token, path):
    with contextlib.closing(WebSocket(node, path=path)) as socket:
        socket.hello(token).send("open_stream", stream_id=1)
        return (socket.response(None) or {}).get("code") or socket.run("SELECT v FROM t")


@pytest.mark.parametrize("claims", [{}, {"a": "ro"}, {"id": None, "p": None, "all_databases": False}, {"id": "default", "all_databases": True},
                                    {"perm": [{"t": None, "a": ["data_read"]}]}], ids=str)
def test_a_token_reaches_no_database_that_it_does_not_name(site, claims):
    node, key = site
    token = key.sign(**claims)
    requests = [(method, prefix + target_of(method, path), body_of(method, path), headers)
                for (method, path), is_of_database in routes_in_source().items() if is_of_database and STATUSES[method, path][0] == 401
                for prefix, headers in WAYS_TO_CHOOSE]
    requests += [(method, target_of(method, path, OTHER_NAME), None, {}) for method, path in STATUSES if OTHER_NAME in target_of(method, path, OTHER_NAME)]
    requests.append(("PUT", f"/databases/copy?from={OTHER_NAME}", None, {}))
    with nothing_is_written(node), contextlib.closing(node.client()) as client:
        assert [(method, target, headers) for method, target, body, headers in requests
                if client.request(method, target, body, {**headers, **bearer(token)}).status != 401] == []
        assert [each["name"] for each in client.request("GET", "/databases", headers=bearer(token)).json()["databases"]] == ["default"]
    assert rows_by_socket(node, token, f"/databases/{OTHER_NAME}/") == "AUTH_JWT_INVALID"
    assert rows_by_socket(node, token, "/") == [[OWN_VALUE]]


@pytest.mark.parametrize("claims, names", [({"a": "ro", "all_databases": True}, ["default", OTHER_NAME]), ({"id": OTHER_NAME}, [OTHER_NAME])], ids=str)
def test_a_token_reaches_the_databases_that_it_names(site, claims, names):
    node, key = site
    token = key.sign(**claims)
    for prefix, headers in WAYS_TO_CHOOSE:
        assert node.request("POST", prefix + "/db/query", ["SELECT v FROM t"], headers={**headers, **bearer(token)}).rows() == [[OTHER_VALUE]]
    assert rows_by_socket(node, token, f"/databases/{OTHER_NAME}/") == [[OTHER_VALUE]]
    assert [each["name"] for each in node.request("GET", "/databases", headers=bearer(token)).json()["databases"]] == names
