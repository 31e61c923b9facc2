"""Automatic backups, the log archive and the history with several databases (reference/backups.md, "Snapshots of the databases")."""
import datetime
import glob
import os
import shutil

import pytest

from harness import eventually, stores, wait_leader

NOT_RESTORED = "not restored"
ARCHIVE = {"archive": True, "archive_interval": "50ms", "archive_retention": "1h", "archive_snapshot_interval": "1h"}


def configure(cluster, name="db", **keys):
    sub = {"dir": os.path.join(cluster.root, "store"), "name": name}
    return stores.config(cluster, name, **{"type": "file", "sub": sub, "interval": "50ms", **keys})


def objects(cluster, pattern):
    """The pattern lacks the cluster version, which ends each name."""
    return set(glob.glob(os.path.join(cluster.root, "store", "db.archive", pattern + ".v[0-9]")))


def databases_of(images):
    return {os.path.basename(path).split("-")[1] for path in images}


def call(node, method, path, body=None, status=200):
    answer = node.request(method, "/databases" + path, body)
    assert answer.status == status, answer.body
    return answer


def write(node, name, value):
    sql = ["CREATE TABLE IF NOT EXISTS t(v)", f"INSERT INTO t VALUES('{value}')"]
    return call(node, "POST", f"/{name}/db/execute?raft_index", sql).json()["raft_index"]


def state(node):
    def values(name):
        answer = call(node, "POST", f"/{name}/db/query", ["SELECT v FROM t"]).json()
        assert "error" not in answer, answer
        return [v for v, in answer["results"][0].get("values", [])]
    return {d["name"]: NOT_RESTORED if d.get("not_restored") else (values(d["name"]), d["limits"])
            for d in call(node, "GET", "").json()["databases"]}


def populate(node):
    call(node, "PUT", "/empty", status=201)
    for name in "abc":
        call(node, "PUT", f"/{name}", {"limits": {"requests": ord(name)}}, 201)
        index = write(node, name, f"of {name}")
    return index


def backed_up(node):
    now = datetime.datetime.now(datetime.timezone.utc).strftime("%Y-%m-%dT%H:%M:%SZ")
    eventually(lambda: node.status().get("auto_backups", {}).get("last_current_time", "") > now, node.tail, 60)


def archived(node):
    def done():
        archive = node.status().get("auto_backups", {}).get("archive", {})
        return archive.get("ranges") and archive["lag_entries"] == 0
    eventually(done, node.tail, 60)


def test_backup(cluster):
    path = configure(cluster, archive_grace_period="0s")
    node = cluster.start("n", flags=["-auto-backup", path])
    populate(node)  # `default` stays empty
    backed_up(node)
    before = objects(cluster, "*image")
    write(node, "a", "later")
    call(node, "DELETE", "/c")
    call(node, "PATCH", "/b", {"name": "c"})
    backed_up(node)
    assert len(databases_of(before)) == 3
    assert len(databases_of(objects(cluster, "*image") - before)) == 1
    assert len(databases_of(objects(cluster, "*image"))) == 2
    assert len(objects(cluster, "*") - objects(cluster, "*image")) == 2, "a manifest and the end marker"
    expected = state(node)
    node.kill()

    one = cluster.start("one", flags=["-auto-restore", path, "-restore-database", "c"])
    assert state(one) == {"default": (["of b"], {})}
    new = cluster.start("new", flags=["-auto-restore", path, "-auto-backup", path])
    assert state(new) == expected
    write(new, "c", "successor")
    backed_up(new)
    assert state(cluster.start("third", flags=["-auto-restore", path])) == state(new)
    new.kill()

    node.flags = ["-auto-restore", path]  # a cluster has data although `default` has none
    node.start()
    node.wait_ready()
    assert "data already exists" in node.log(), node.tail()
    assert state(node) == expected
    shutil.rmtree(os.path.join(cluster.root, "store", "db.archive"))
    failed = cluster.node("failed", flags=["-auto-restore", path]).start()
    assert failed.process.wait(60) == 1, failed.tail()
    assert "the backup has several databases" in failed.log(), failed.tail()


def test_a_failure_is_reported_and_default_is_still_uploaded(cluster):
    node = cluster.start("n", flags=["-auto-backup", configure(cluster)])
    write(node, "default", "first")
    eventually(lambda: node.status()["auto_backups"]["last_index"] != "0", node.tail, 60)  # it owns the store
    archive = os.path.join(cluster.root, "store", "db.archive")
    node.pause()
    os.rename(archive, archive + ".away")
    os.mknod(archive)
    node.resume()
    populate(node)
    index = write(node, "default", "x")
    eventually(lambda: node.status()["auto_backups"]["last_index"] == str(index), node.tail, 60)
    assert node.status()["auto_backups"]["last_error"]
    assert "failed to upload" in node.log()


def lose_files(node, names, flags):
    """Restarts the node without the files of these databases. Returns a function that puts them back."""
    folders = [os.path.join(node.folder, "databases", f"{int(call(node, 'GET', '/' + name).json()['id']):016x}") for name in names]

    def restart(source, target):
        node.kill()
        for folder in folders:
            shutil.rmtree(folder + target, ignore_errors=True)
            os.rename(folder + source, folder + target)
        node.start().wait_ready()

    assert node.request("POST", "/snapshot").status == 200
    node.flags = flags
    restart("", ".lost")
    return lambda: restart(".lost", "")


def rounds_fail(node, text):
    def count():
        return sum(text in line and not line.startswith("[health]") for line in node.log().splitlines())

    before = count()
    eventually(lambda: count() >= before + 2, node.tail, 60)


@pytest.mark.parametrize("timestamp", [False, True])
def test_a_damaged_database_does_not_stop_the_backup_of_others(cluster, timestamp):
    def restored(name):
        newest = max(glob.glob(os.path.join(cluster.root, "store", "*db")))
        return cluster.start(name, flags=["-auto-restore", configure(cluster, os.path.basename(newest))])

    flags = ["-auto-backup", configure(cluster, timestamp=timestamp)]
    node = cluster.start("n", flags=flags)
    populate(node)
    backed_up(node)
    node.kill()
    node.flags = []
    node.start().wait_ready()
    write(node, "c", "later")
    expected = state(node)
    expected["empty"] = NOT_RESTORED
    write(node, "a", "later")
    write(node, "empty", "first")
    put_back = lose_files(node, ["a", "empty"], flags)
    rounds_fail(node, "failed to upload")
    assert "the database" in node.status()["auto_backups"]["last_error"]
    node.kill()
    new = restored("new")
    assert state(new) == expected
    assert "the database a is restored from an older" in new.log()
    assert "the database empty is not restored" in new.log()
    put_back()
    backed_up(node)
    assert state(restored("complete")) == state(node)


def test_failed_rounds_of_the_archive_add_no_images(cluster):
    node = cluster.start("n")
    populate(node)
    lose_files(node, ["b"], ["-auto-backup", configure(cluster, interval="1h", **ARCHIVE)])
    rounds_fail(node, "the database b: cannot read")
    before = objects(cluster, "*.image")
    write(node, "a", "later")
    rounds_fail(node, "the database b: cannot read")
    assert objects(cluster, "*.image") == before
    call(node, "DELETE", "/b")
    archived(node)
    assert state(cluster.start("new", flags=["-auto-restore", node.flags[1], "-restore-to", "latest"])) == state(node)


def test_an_archive_that_begins_with_a_damaged_database_has_the_others(cluster):
    path = configure(cluster, interval="1h", **ARCHIVE)
    restore = ["-auto-restore", path, "-restore-to", "latest"]
    node = cluster.start("n")
    populate(node)
    expected = state(node)
    put_back = lose_files(node, ["b"], ["-auto-backup", path])
    rounds_fail(node, "the database b: cannot read")
    index = write(node, "c", "later")
    eventually(lambda: node.status()["auto_backups"]["archive"]["last_index"] >= index, node.tail, 60)
    expected["c"][0].append("later")
    expected["b"] = NOT_RESTORED
    new = cluster.start("new", flags=restore)
    assert state(new) == expected
    assert "the database b is not restored" in new.log()
    assert b"could not read" in call(node, "PUT", "/fork", {"from": "b", "at": index}, 400).body
    put_back()
    archived(node)
    assert state(cluster.start("complete", flags=restore)) == state(node)


def test_a_copy_of_only_the_backup_object_causes_a_warning(cluster):
    node = cluster.start("n", flags=["-auto-backup", configure(cluster)])
    populate(node)
    backed_up(node)
    shutil.copyfile(os.path.join(cluster.root, "store", "db"), os.path.join(cluster.root, "store", "copy"))
    new = cluster.start("new", flags=["-auto-restore", configure(cluster, "copy")])
    assert list(state(new)) == ["default"]
    assert 'only "default" is restored' in new.log()


def test_a_restore_uses_the_successor_of_a_removed_image(cluster):
    """A running cluster can replace an image after the restore has read the manifest."""
    path = configure(cluster)
    node = cluster.start("n", flags=["-auto-backup", path])
    populate(node)
    backed_up(node)
    manifest, = objects(cluster, "*manifest")
    saved = shutil.copy(manifest, cluster.root)
    write(node, "b", "later" * 10000)  # too much for an increment
    backed_up(node)
    expected = state(node)
    node.kill()
    for name in objects(cluster, "*manifest") | objects(cluster, "*.end"):
        os.remove(name)
    os.rename(saved, manifest)
    assert state(cluster.start("new", flags=["-auto-restore", path])) == expected


def test_backups_with_times(cluster):
    node = cluster.start("n", flags=["-auto-backup", configure(cluster, timestamp=True)])
    populate(node)
    backed_up(node)
    backed_up(node)  # the next one has another second in its name
    name, expected = os.path.basename(max(glob.glob(os.path.join(cluster.root, "store", "2*_db")))), state(node)
    write(node, "a", "later")
    backed_up(node)
    assert state(cluster.start("new", flags=["-auto-restore", configure(cluster, name)])) == expected
    assert "1 of 5 databases had changed" in node.log()

    # What only the removed backups need is removed too.
    backed_up(node)
    write(node, "default", "x")
    backed_up(node)
    backed_up(node)
    (*old, kept), expected = sorted(glob.glob(os.path.join(cluster.root, "store", "2*_db"))), state(node)
    for path in old:
        os.rename(path, path + "2")  # the backups of another name do not count
    write(node, "a", "last")
    backed_up(node)
    assert len(objects(cluster, "*manifest")) in (2, 3), "the name of a backup has only seconds"
    assert state(cluster.start("kept", flags=["-auto-restore", configure(cluster, os.path.basename(kept))])) == expected


def test_an_interrupted_restore_is_repeated(cluster):
    path = configure(cluster)
    node = cluster.start("n", flags=["-auto-backup", path])
    for i in range(20):
        call(node, "PUT", f"/t{i}", status=201)
        write(node, f"t{i}", i)
    backed_up(node)
    new = cluster.node("new", flags=["-auto-restore", path]).start()
    eventually(lambda: glob.glob(os.path.join(new.folder, "databases", "0*")), new.tail, 60)
    new.kill()
    new.start().wait_ready()
    assert state(new) == state(node)


def test_an_encrypted_archive_of_an_existing_cluster(cluster):
    key = os.path.join(cluster.root, "key")
    stores.age_key(key, key + ".pub")
    path = configure(cluster, **ARCHIVE, age_recipients_file=key + ".pub", age_identity_file=key)
    node = cluster.start("n")
    populate(node)
    node.kill()
    node.flags = ["-auto-backup", path]
    node.start().wait_ready()
    archived(node)
    write(node, "default", "x")
    index, expected = write(node, "a", "later"), state(node)
    call(node, "DELETE", "/a")
    archived(node)
    backed_up(node)
    assert len(databases_of(objects(cluster, "*.image.age"))) == 3
    assert not objects(cluster, "*image") | objects(cluster, "*manifest")
    assert state(cluster.start("past", flags=["-auto-restore", path, "-restore-index", str(index)])) == expected
    assert state(cluster.start("new", flags=["-auto-restore", path])) == state(node)
    call(node, "POST", "/a/db/restore", {"at": index})
    assert state(node) == expected


def test_history_and_past_moments(cluster):
    path = configure(cluster, interval="1h", **ARCHIVE)
    nodes = cluster.three(flags=["-auto-backup", path])
    leader = wait_leader(nodes)
    node = next(n for n in nodes if n is not leader)
    archived(leader)
    early = write(node, "default", "of default")
    index, before = populate(node), state(node)
    moment = datetime.datetime.now(datetime.timezone.utc).isoformat()
    for name in ("default", "a"):
        commands = call(leader, "GET", f"/{name}/db/history?match=INSERT").json()["commands"]
        assert [c["sql"] for c in commands] == [f"INSERT INTO t VALUES('of {name}')"]
    call(node, "GET", "/unknown/db/history", status=404)
    for name in ("default", "a", "b", "empty"):
        write(node, name, "later")
    call(node, "PATCH", "/b", {"name": "renamed"})
    call(node, "DELETE", "/c")
    after = state(node)
    archived(leader)

    for body in ({}, {"at": None}, {"at": "yesterday"}, {"at": -1}, {"at": index, "to": "b"}, {"at": 10 ** 9}):
        call(node, "POST", "/a/db/restore", body, 400)
    call(node, "POST", "/a/db/restore", {"at": early}, 404)
    call(node, "PUT", "/a", {"from": "b", "at": index}, 409)
    call(node, "POST", "/c/db/restore", {"at": moment})
    assert state(node) == {**after, "c": before["c"]}
    for name in ("default", "a", "renamed", "empty"):
        call(node, "POST", f"/{name}/db/restore", {"at": index})
    call(node, "PUT", "/b", {"from": "b", "at": moment}, 201)
    assert node.request("POST", "/v1/namespaces/renamed/fork/f", {"timestamp": moment.removesuffix("+00:00")}).status == 200
    expected = {**before, "f": before["b"], "renamed": before["b"]}
    assert state(node) == expected
    archived(leader)
    assert state(cluster.start("new", flags=["-auto-restore", path, "-restore-to", "latest"])) == expected
