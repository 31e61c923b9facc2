"""Tests what separates the tenants of a cluster: permissions, tokens, limits and shares (docs/use/databases.md)."""
import json
import pathlib
import re

import pytest

from harness import ROOT
from test_auth import HASH_OF_SECRET
from test_libsql_server import key_and_flags

GUIDE = pathlib.Path(ROOT, "docs/use/databases.md").read_text(encoding="utf-8")
USERS = [*json.loads(re.search(r"## Permissions.*?```json(.*?)```", GUIDE, re.S)[1]),
         {"username": "root", "password": "secret", "perms": ["all"]},
         {"username": "plain", "password": "secret", "perms": ["query", "execute", "backup", "load", "pages", "status"]},
         {"username": "hashed", "password": HASH_OF_SECRET, "default_database": "acme", "databases": {"acme": ["query"]}},
         {"username": "*", "perms": ["ready", "join"]}]
NAMES = ["acme", "default", "other", "template"]


def ask(node, user, request, body=None):
    """user: a name, or a signed token."""
    return node.request(*request.split(), body, 30, headers={"Authorization": f"Bearer {user}" + ("" if "." in user else ":secret")})


def guarded(cluster, flags=(), users=()):
    """A node whose databases each have their name in the table t."""
    node = cluster.start(flags=[*cluster.credentials("users.json", *USERS, *users), *flags])
    for name in NAMES:
        assert name == "default" or ask(node, "root", f"PUT /databases/{name}").status == 201
        ask(node, "root", f"POST /databases/{name}/db/execute", [f"CREATE TABLE t AS SELECT '{name}' v"]).result()
    return node


def listed(node, user):
    return [d["name"] for d in ask(node, user, "GET /databases").json()["databases"]]


def usable(node, user, endpoint):
    return [n for n in NAMES if ask(node, user, f"POST /databases/{n}/db/{endpoint}", ["SELECT 1"]).status == 200]


def test_users(cluster):
    node = guarded(cluster)
    for user, reads, writes in (("acme", ["acme"], ["acme"]), ("hashed", ["acme"], []), ("reports", NAMES, []),
                                ("plain", ["default"], ["default"]), ("root", NAMES, NAMES)):
        assert (listed(node, user), usable(node, user, "query"), usable(node, user, "execute")) == (reads, reads, writes), user
    for user, name in (("acme", "acme"), ("hashed", "acme"), ("reports", "default")):
        assert ask(node, user, "POST /db/query", ["SELECT v FROM t"]).rows() == [[name]]
    assert ask(node, "acme", "GET /databases/acme").json()["name"] == "acme"
    assert "next" not in ask(node, "acme", "GET /databases?limit=1").json()
    for request in ("GET /status", "GET /metrics", "DELETE /databases/acme"):
        assert ask(node, "acme", request).status == 401, request
    assert ask(node, "nobody", "GET /databases").status == 401


def test_a_refusal_does_not_tell_whether_a_database_exists(cluster):
    node = guarded(cluster)
    for request in ("GET @", "PUT @", "PATCH @", "DELETE @", "GET @/dump", "POST @/v2/pipeline", "DELETE @/db/running/0",
                    *(f"GET @/db/{e}" for e in ("query", "backup", "changes", "history", "running", "sql")),
                    *(f"POST @/db/{e}" for e in ("execute", "execute?queue", "request", "load", "transaction", "pages/read", "pages/write"))):
        for user in ("acme", "plain", "ci"):
            there, missing = (ask(node, user, request.replace("@", f"/databases/{name}")) for name in ("other", "missing"))
            assert (there.status, missing.status, there.body) == (401, 401, missing.body), (user, request)


@pytest.mark.parametrize("forwarded", [False, True])
def test_managing(cluster, forwarded):
    """The follower permits everything, so only the leader can refuse."""
    node = guarded(cluster)
    if forwarded:
        node = cluster.start("2", flags=["-join", f"localhost:{node.raft}"])
    for request, body, status in (
            ("PUT /databases/test-1", {"limits": {"size": 100000}}, 201),
            ("PUT /databases/new", None, 401),
            ("PATCH /databases/test-1", {"limits": {"size": None}}, 401),
            ("PATCH /databases/test-1", {"name": "new"}, 401),
            ("PATCH /databases/other", {"name": "test-2"}, 401),
            ("PATCH /databases/test-1", {"name": "test-2"}, 200),
            ("POST /databases/test-2/db/execute", ["CREATE TABLE t(v)"], 200),
            ("POST /databases/other/db/execute", ["DROP TABLE t"], 401),
            ("GET /databases/other/db/backup", None, 401),
            ("DELETE /databases/other", None, 401),
            ("DELETE /databases/test-2", None, 200)):
        assert ask(node, "ci", request, body).status == status, (request, body)
    assert usable(node, "plain", "execute") == ["default"]
    assert listed(node, "root") == NAMES


@pytest.mark.needs("openssl")
def test_tokens(cluster):
    key, flags = key_and_flags(cluster)
    node = guarded(cluster, flags)
    both = {"rw": {"ns": ["acme", "*"]}, "ro": {"ns": ["other"]}}
    for claims, reads, writes in (({}, NAMES, NAMES), ({"id": "acme"}, ["acme"], ["acme"]), ({"id": "acme", "a": "ro"}, ["acme"], []),
                                  ({"p": both}, ["acme", "other"], ["acme"]), ({"id": "other", "p": both}, ["other"], [])):
        token = key.sign(**claims)
        assert (listed(node, token), usable(node, token, "query"), usable(node, token, "execute")) == (reads, reads, writes), claims
        assert ask(node, token, "DELETE /databases/acme").status == 401
    for claims in ({"id": "*"}, {"id": ""}, {"id": "acme", "exp": 1}):
        assert ask(node, key.sign(**claims), "GET /databases").status == 401
