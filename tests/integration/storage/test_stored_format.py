"""Data directories that the rqlited of commit 18ffcfb2 has written must open with all their databases.

The archive has two directories of a single node: `memory`, and `disk` for -on-disk. Both got these requests, and then kill -9:

1. `default`, `idle`, `busy`, `before` and `dropped` get a table t with the row 'NAME 1'. `busy` has a size limit.
2. POST /snapshot.
3. `default` and `busy` get the row 'NAME 2'. `before` is renamed to `renamed`, and `dropped` is dropped.
4. `fork` is created from `busy`, and `late` with the row 'late 1'.

In two further ones, `default` has the rows 1 to 31, of which 30 are in an automatic snapshot. `single` has no catalog. In
`unsaved`, the database `other` has an earlier row that is only in the log."""
import pathlib
import tarfile

import pytest

ROWS = {
    "default": ["default 1", "default 2"],
    "idle": ["idle 1"],
    "busy": ["busy 1", "busy 2"],
    "renamed": ["before 1"],
    "fork": ["busy 1", "busy 2"],
    "late": ["late 1"],
}


def rows(node, database):
    return [v for v, in node.request("POST", f"/databases/{database}/db/query?level=strong", ["SELECT v FROM t"], 60).rows()]


def stored_node(cluster, directory, flags):
    with tarfile.open(pathlib.Path(__file__).with_name("directories_18ffcfb2.tar.xz")) as archive:
        archive.extractall(cluster.root)
    node = cluster.node("1", flags=flags)
    node.folder = f"{cluster.root}/{directory}"
    return node


@pytest.mark.parametrize("directory, others", [("single", {}), ("unsaved", {"other": ["other 1"]})])
def test_the_catalog_takes_over_the_members_from_the_snapshot_of_default(cluster, directory, others):
    node = stored_node(cluster, directory, ["-on-disk"])
    expected = {"default": list(range(1, 32)), **others}
    for end in (node.kill, node.terminate, node.kill):
        node.start().wait_ready()
        assert {name: rows(node, name) for name in expected} == expected
        end()


@pytest.mark.parametrize("directory, flags", [("memory", []), ("disk", ["-on-disk"])])
def test_all_databases_of_a_stored_directory_open(cluster, directory, flags):
    node = stored_node(cluster, directory, flags)
    node.start().wait_ready()
    assert {name: rows(node, name) for name in ROWS} == ROWS
    assert node.request("GET", "/databases/dropped").status == 404
    busy = node.request("GET", "/databases/busy").json()
    assert busy["settings"]["real_digits"] == 15, "that program had no settings, and always used 15"
    assert busy["limits"]["size"] == 1000000

    for name in ROWS:
        node.request("POST", f"/databases/{name}/db/execute", ["INSERT INTO t VALUES('new')"], 60).result()
    node.request("POST", "/snapshot", timeout_s=60)
    node.kill()
    node.start().wait_ready()
    assert {name: rows(node, name) for name in ROWS} == {name: [*old, "new"] for name, old in ROWS.items()}
