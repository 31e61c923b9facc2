"""The units of the mount under a user manager of systemd, which has its own processes, mounts and hierarchy of control groups."""
import os
import pathlib
import re
import subprocess

import pytest

from harness import ROOT, program, until
from harness.hosts import SUPERVISOR
from harness.librqlite import urls

pytestmark = [pytest.mark.fuse, pytest.mark.root, pytest.mark.slow, pytest.mark.needs("systemctl", "unshare", "nsenter", "setpriv", "sqlite3")]

INNER = "mount -t tmpfs none /sys/fs; mkdir /sys/fs/cgroup; mount -t cgroup2 none /sys/fs/cgroup; /lib/systemd/systemd --user >&2; exit"


class Manager:
    """One host. Its application inserts the name of the host and its user at each start."""

    def __init__(self, cluster, node, name):
        self.home = home = pathlib.Path(cluster.root, name)
        self.units = home / "units"
        for folder in ("units/service.d", "data", "run"):
            (home / folder).mkdir(parents=True)
        os.chown(home / "data", 65534, 65534)
        (home / "app").write_text(f"""sqlite3 -cmd '.timeout 30000' {home}/data/default.db "INSERT INTO starts VALUES('{name} $(id -u)')"; exec sleep 300""")
        for target in ("default", "basic"):
            (self.units / f"{target}.target").write_text("[Unit]\n")
        (self.units / "service.d/log.conf").write_text(f"[Service]\nStandardOutput=append:{home}/log\n")
        cluster.callback(subprocess.run, ["cat", home / "log"], check=False)
        for kind in ("mount", "single"):
            text = pathlib.Path(ROOT, f"tools/deploy/rqlite-{kind}@.service").read_text()
            (self.units / f"rqlite-{kind}@.service").write_text(text.replace("/usr/bin/rqlite", program("rqlite")).replace("/etc/rqlited", str(home)))
            (home / f"{kind}-gitea.env").write_text(f'RQLITE_MOUNT_DIR={home}/data\nRQLITE_MOUNT_FLAGS="--url {urls([node])}"\n'
                                                    f'RQLITE_PROGRAM="sh {home}/app"\nRQLITE_PROGRAM_USER=65534\nRQLITE_PROGRAM_GROUP=65534\n')
        self.env = {"PATH": os.environ["PATH"], "HOME": str(home), "XDG_RUNTIME_DIR": f"{home}/run", "ASAN_OPTIONS": "detect_leaks=0",
                    "SYSTEMD_UNIT_PATH": f"{home}/.config/systemd/user:{self.units}", "SYSTEMD_LOG_TARGET": "console"}
        outer = cluster.enter_context(subprocess.Popen(["unshare", "--mount", "sh", "-ec", SUPERVISOR, INNER], env=self.env, text=True,
                                                       stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        self.pid = outer.stdout.readline().strip()
        if not self.pid:
            pytest.skip("namespaces or control groups cannot be created")
        until((home / "run/systemd/private").exists, "the manager listens")
        cluster.callback(lambda: print(self("show --all -p Id,SubState,Result *gitea*")))

    def __call__(self, words):
        enter = ["nsenter", f"--mount=/proc/{self.pid}/ns/mnt", f"--pid=/proc/{self.pid}/ns/pid_for_children"]
        return subprocess.check_output([*enter, "systemctl", "--user", *words.split()], env=self.env, text=True, timeout=60)


@pytest.fixture
def node(cluster):
    os.chmod(cluster.root, 0o755)
    node = cluster.start()
    node.execute("CREATE TABLE starts(host)")
    return node


def starts_are(node, *expected):
    until(lambda: node.rows("SELECT host FROM starts") == [[each] for each in expected], lambda: node.rows("SELECT host FROM starts"))


def test_application_of_the_guide_returns_after_a_crash_of_its_mount(cluster, node):
    systemctl = Manager(cluster, node, "a")
    (systemctl.units / "gitea.service").write_text(f"[Service]\nExecStart=sh {systemctl.home}/app\nExecStop=sleep 1.5\n")
    (systemctl.units / "gitea.service.d").mkdir()
    override = re.search(r"```ini\n(.*?)```", pathlib.Path(ROOT, "docs/use/mount.md").read_text(), re.S)[1]
    (systemctl.units / "gitea.service.d/override.conf").write_text(override)
    systemctl("reenable gitea")
    systemctl("start gitea")
    for count in (1, 2):
        starts_are(node, *["a 0"] * count)
        systemctl("kill --kill-who=main -s KILL rqlite-mount@gitea")
    starts_are(node, *["a 0"] * 3)


def test_single_unit_fails_over_and_back(cluster, node):
    a, b, unit = Manager(cluster, node, "a"), Manager(cluster, node, "b"), "rqlite-single@gitea"
    a(f"start {unit}")
    starts_are(node, "a 65534")
    b(f"start {unit}")
    until(lambda: "standby" in b(f"show -p StatusText {unit}"), "b is a standby")
    a(f"kill --kill-who=main -s KILL {unit}")
    starts_are(node, "a 65534", "b 65534")
    until(lambda: "standby" in a(f"show -p StatusText {unit}"), "a is a standby")
    b(f"stop {unit}")
    starts_are(node, "a 65534", "b 65534", "a 65534")
    assert b(f"show -p Result {unit}") == "Result=success\n"
