"""No database delays the backups, forks and restores of the others (docs/reference/databases.md)."""
import concurrent.futures
import contextlib
import socket

import pytest

from common import BOTH_MODES
from harness import eventually, librqlite
from integration.databases.test_databases_backup import ARCHIVE, archived, backed_up, call, configure, populate, state, write
from integration.databases.test_databases_load import rows


def send(node, line, body=""):
    """Returns a connection whose response is not read."""
    s = socket.socket()
    s.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
    s.settimeout(60)
    s.connect(("127.0.0.1", node.http))
    s.sendall(f"{line} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
    return s


def statuses(node, requests):
    with concurrent.futures.ThreadPoolExecutor(len(requests)) as pool:
        return set(pool.map(lambda r: node.request(r[0], f"/databases{r[1]}?timeout=100s", r[2], 120).status, requests))


def test_unread_backups_delay_neither_the_automatic_backup_nor_forks(cluster):
    node = cluster.start("n", flags=["-auto-backup", configure(cluster, vacuum=True)])
    populate(node)
    for name in "ab":
        call(node, "POST", f"/{name}/db/execute", ["INSERT INTO t VALUES(zeroblob(8e6))"])
    with contextlib.ExitStack() as stack:
        for name, query in ("a", "?vacuum"), ("a", ""), ("a", ""), ("b", "?vacuum"):
            assert stack.enter_context(send(node, f"GET /databases/{name}/db/backup{query}")).recv(12) == b"HTTP/1.1 200"
        call(node, "GET", "/c/db/backup", status=503)
        call(node, "PUT", "/fork", {"from": "c"}, 201)
        write(node, "default", "x")
        backed_up(node)
    assert "failed to upload" not in node.log()


def test_forks_restores_and_searches_take_turns(cluster):
    node = cluster.start("n", flags=["-auto-backup", configure(cluster, interval="1h", **ARCHIVE)])
    archived(node)
    index = populate(node)
    call(node, "PATCH", "/a", {"limits": {"requests": 1}})
    archived(node)
    assert statuses(node, [("PUT", f"/f{i}", {"from": "a", **({"at": index} if i < 3 else {})}) for i in range(30)]) == {201}
    assert [rows(node, f"f{i}", "SELECT v FROM t") for i in range(30)] == [[["of a"]]] * 30
    assert statuses(node, [("POST", f"/{name}/db/restore", {"at": index}) for name in "abc"]) == {200}
    assert statuses(node, [("GET", f"/{name}/db/history", None) for name in "abc" * 4]) == {200}


@BOTH_MODES
@pytest.mark.parametrize("name", ["default", "a"])
def test_a_long_write_delays_neither_backups_nor_snapshots(cluster, flags, name):
    path = configure(cluster, interval="1s")
    node = cluster.start("n", flags=["-auto-backup", path, *flags])
    populate(node)
    write(node, name, "before")
    endless = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) INSERT INTO t SELECT i FROM n WHERE i < 9"
    with send(node, f"POST /databases/{name}/db/execute", f'["{endless}"]'):
        eventually(lambda: "RECURSIVE" in call(node, "GET", f"/{name}/db/running").text, node.tail, 60)
        write(node, "b", "during")
        assert node.request("POST", "/snapshot", None, 30).status == 200
        call(node, "PUT", "/fork", {"from": name}, 201)
        backed_up(node)
        assert "RECURSIVE" in call(node, "GET", f"/{name}/db/running").text
    assert state(cluster.start("new", flags=["-auto-restore", path])) == state(node)


def test_an_open_transaction_delays_neither_backups_nor_snapshots(cluster):
    node = cluster.start("n", flags=["-auto-backup", configure(cluster, interval="1s")])
    populate(node)
    with contextlib.closing(librqlite.connect(librqlite.urls([node], "a"))) as db:
        db.executescript("INSERT INTO t VALUES('before'); BEGIN IMMEDIATE; INSERT INTO t VALUES('open')")
        assert node.request("POST", "/snapshot", None, 30).status == 200
        backed_up(node)
        db.execute("COMMIT")
