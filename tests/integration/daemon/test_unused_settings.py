"""A flag, or a key of a configuration file, takes effect, is refused, or is named in a warning (daemon.md §1.4)."""
import os
import pathlib
import re

import pytest

from harness import eventually


def warned_flags(node):
    return sorted(re.findall(r"\[WARN\] (-[a-z-]+) ", node.log()))


def unused_keys(node):
    return dict(re.findall(r"\[WARN\] (\S+): these keys .* no effect: (.*)", node.log()))


def test_flags_without_effect_are_named(cluster):
    flags = ["-on-disk-startup", "-raft-no-freelist-sync", f"-cpu-profile={cluster.root}/profile", "-http-ca-cert=ca.pem", "-http-no-verify",
             "-node-verify-server-name=n", "-join-as=ann", "-join-attempts=9", "-join-interval=1s", "-bootstrap-expect=3",
             "-bootstrap-expect-timeout=1h", "-disco-key=k", "-disco-config={}", "-otlp-interval=1s", "-raft-snap-wal-size=99999",
             "-raft-log-level=LOUD", "-db-max-ro-conns=9999", "-tx-max-open=0", "-tx-timeout=0", "-db-read-timeout=-1s"]
    node = cluster.start(flags=["-on-disk", "-raft-snap-int=0", *flags])
    assert warned_flags(node) == sorted(flag.split("=")[0] for flag in flags)
    replica = cluster.start("2", flags=["-raft-non-voter", f"-join=localhost:{node.raft}", "-join-attempts=9", "-auto-vacuum-int=1h"])
    assert warned_flags(replica) == ["-auto-vacuum-int"]


@pytest.mark.parametrize("port", ["http", "node"])
def test_client_certificates_need_tls(cluster, port):
    cluster.node("1", flags=[f"-{port}-verify-client"]).start().exits_with(1, f"-{port}-verify-client needs -{port}-cert", 10)


def test_misspelled_password_key_is_refused(cluster):
    flags = cluster.credentials("users.json", {"username": "ann", "pasword": "tiger", "perms": ["all"]})
    cluster.node("1", flags=flags).start().exits_with(1, 'entry 1 has an unknown key, and no "password"', 10)


def test_keys_without_effect_are_named(cluster):
    store = cluster.write_json("store.json", {"type": "file", "interval": "1h", "archiv": True, "archive_interval": "1h", "continue_on_failure": True,
                                              "sub": {"dir": f"{cluster.root}/store", "name": "db", "bucket": "b"}})
    capture = cluster.write_json("cdc.json", {"Endpoint": "stream", "tables": ["t"], "tls": {"server_name": "n", "ca": "c"}})
    users = cluster.credentials("users.json", {"Username": "*", "perms": ["all", "Query"], "expires": 1})
    node = cluster.node("1", flags=["-auto-backup", store, "-auto-restore", store, "-cdc-config", capture, *users, "-bootstrap-expect=1",
                                    "-disco-mode=dns", '-disco-config={"name":"n","service":"s"}'])
    node.env = {"RQLITE_DISCO_DNS_HOSTS": f"localhost:{node.raft}"}
    os.mkdir(f"{cluster.root}/store")
    node.start().wait_ready()
    eventually(lambda: "-auto-backup" in unused_keys(node), node.tail)
    of_store = '"archiv", "archive_interval", "sub.bucket"'
    assert unused_keys(node) == {"-auto-backup": of_store, "-auto-restore": of_store, "-cdc-config": '"tables", "tls.ca"',
                                 "-auth": '"perms.Query", "expires"', "-disco-config": '"service"'}
    node.terminate()
    pathlib.Path(node.folder, "raft", "peers.json").write_text(f'[{{"id": "1", "address": "localhost:{node.raft}", "voter": true}}]')
    node.start().wait_ready()
    assert unused_keys(node)["peers.json"] == '"voter"'


def test_another_id_for_a_directory_is_explained(cluster):
    node = cluster.start("first")
    node.terminate()
    node.name = "second"
    node.start()
    eventually(lambda: "this data directory needs -node-id first" in node.log(), node.tail)
