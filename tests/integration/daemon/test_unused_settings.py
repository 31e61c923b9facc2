"""A flag takes effect, is refused, or is named in a warning (docs/reference/flags.md)."""
import re

import pytest

from harness import eventually


def warned_flags(node):
    return sorted(re.findall(r"\[WARN\] (-[a-z-]+) ", node.log()))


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


def test_another_id_for_a_directory_is_explained(cluster):
    node = cluster.start("first")
    node.terminate()
    node.name = "second"
    node.start()
    eventually(lambda: "this data directory needs -node-id first" in node.log(), node.tail)
