"""Follows docs/use/deploy/systemd.md on hosts that run the unit under a real systemd."""
import time

import pytest

from harness import REPORTS, packages, program, stores
from harness.documents import Step, Terminal
from harness.hosts import Hosts

pytestmark = [pytest.mark.root, pytest.mark.slow, pytest.mark.needs("systemctl", "unshare", "nsenter", "ip", "curl")]

GUIDE = "docs/use/deploy/systemd.md"
NAMES = ["db1", "db2", "db3", "db4"]


class Operator(Terminal):
    """Its programs know the names of the hosts, and its `ssh` enters them."""

    def __init__(self, home, hosts):
        super().__init__(home)
        self.hosts = hosts
        for name in ("rqlited", "rqlite"):
            self.install(name, f"""exec unshare --mount sh -c 'mount --bind {hosts.names} /etc/hosts && exec "$0" "$@"' {program(name)} "$@" """)
        self.install("ssh", "case $1 in\n" + "".join(f'root@{name}) exec {enter} "$2" ;;\n' for name, enter in hosts.enter.items()) + "esac")

    def install(self, name, script):
        path = self.home / "bin" / name
        path.unlink(missing_ok=True)
        path.write_text(f"#!/bin/sh\n{script}\n")
        path.chmod(0o755)

    def do(self, command, output=None, *options):
        return self.check(Step(command, set(options), output))


@pytest.fixture(scope="module")
def minio():
    """With this scope, it is installed before the test leaves the network."""
    return packages.conda("minio", [stores.MINIO])


@pytest.fixture
def operator(own_network, cluster, tmp_path):
    if not own_network:
        pytest.skip("namespaces cannot be created")
    with Operator(tmp_path, Hosts(cluster, NAMES)) as created:
        yield created
    for log in created.hosts.names.parent.glob("db?.log"):
        print(log.name, log.read_text()[-3000:])
        assert not any(report in log.read_text() for report in REPORTS)


def test_three_hosts_with_tls_users_and_a_verified_backup(minio, operator):
    hosts = operator.hosts
    operator.do("export AWS_ACCESS_KEY_ID=backup AWS_SECRET_ACCESS_KEY='pass$word'")
    operator.do(f"MINIO_ROOT_USER=backup MINIO_ROOT_PASSWORD=$AWS_SECRET_ACCESS_KEY {minio}/minio server minio-data &")
    operator.do("curl -fs --aws-sigv4 aws:amz:us-east-1:s3 -u backup:$AWS_SECRET_ACCESS_KEY -X PUT http://127.0.0.1:9000/backups", None, "retry")
    began = time.monotonic()
    operator.follow(GUIDE, "Create the keys and the flags", "Install each node", "Check the cluster and its backup")
    print(f"from nothing to a verified backup: {time.monotonic() - began:.1f} s")
    assert hosts.run("db2", "cd /etc/rqlited; stat -c '%n %U:%G %a' *").splitlines() == [
        f"{name} root:rqlite 640" for name in "backup.json backup.key backup.pub ca.pem installed jwt.pub node-db2.key node-db2.pem rqlited.env "
                                              "secret users.json".split()]
    assert hosts.run("db2", "systemctl is-enabled rqlited") == "enabled\n"

    pids = [hosts.run(name, "systemctl show -p MainPID rqlited") for name in NAMES[:3]]
    operator.follow(GUIDE, "Add a user")
    operator.do("rqlite -u app:$(cat cluster/app.password) -e 'CREATE TABLE t AS SELECT 7'", None, "retry")
    operator.do("rqlited cluster renew cluster; for h in db1 db2 db3; do rqlited cluster script cluster $h | ssh root@$h sh; done", "…files: node-db3.pem")
    operator.follow(GUIDE, "Add a node")
    operator.do("RQLITE_HOST=rqlites://db4:4001 rqlite -l none -m list -e 'SELECT * FROM t'", "7 7", "retry")
    assert all("reloading certificate" in hosts.log(name) for name in NAMES[:3])
    assert pids == [hosts.run(name, "systemctl show -p MainPID rqlited") for name in NAMES[:3]]

    hosts.run("db1", "systemctl stop rqlited; rm -r /var/lib/rqlited /etc/rqlited/*")  # a new host with the same name
    operator.do("rqlited cluster script cluster db1 | ssh root@db1 sh", "Node db1 has started.")
    operator.do("RQLITE_HOST=rqlites://db1:4001 rqlite -l none -m list -e 'SELECT * FROM t'", "7 7", "retry")


def test_the_script_changes_no_host_that_belongs_to_something_else(operator):
    hosts = operator.hosts

    def refused(host, script, message):
        listing = "cat /etc/rqlited/* | cksum; systemctl show -p MainPID rqlited"
        before = hosts.run(host, listing)
        status, printed = operator.type(f"{script} | ssh root@{host} sh")
        assert (status != 0, message in printed, hosts.run(host, listing)) == (True, True, before), printed

    operator.do("rqlited cluster init one db1 -backup /var/backups && rqlited cluster init other db1,db2")
    refused("db1", "rqlited cluster script one db1", "The user rqlite cannot write to /var/backups")
    hosts.run("db1", "install -d -o rqlite /var/backups")
    refused("db1", "rqlited cluster script one db1 | head -c -900", "")
    operator.do("rqlited cluster script one db1 | ssh root@db1 sh")
    operator.do(". one/admin.env && rqlite -e '.backup --now'", None, "retry")
    refused("db1", "rqlited cluster script other db1", "This host has node db1 of the folder")
    operator.do("echo -fk >> one/flags; rqlited cluster script one db1 | ssh root@db1 sh", "…The new flags need a restart…")

    hosts.run("db2", "systemctl start rqlited")  # with the flags of the package
    refused("db2", "rqlited cluster script other db2", "This host has the data of another node")
    hosts.run("db3", "echo mine > /etc/rqlited/secret")
    refused("db3", "rqlited cluster script other db2", "/etc/rqlited/secret exists")
