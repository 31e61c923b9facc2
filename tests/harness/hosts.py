"""Hosts for tests of the systemd unit: namespaces of this machine, each with its own files, address and system manager. They need root."""
import pathlib
import subprocess

from .node import ROOT, program
from .wait import until

# Runs the script $0 as the first process of a namespace, with a new control group as its root, and prints the pid of its parent.
# At the end of its input, it kills those processes and removes the group.
SUPERVISOR = """
mount -t tmpfs none /run
mkdir -p /run/systemd/system /run/groups
mount -t cgroup2 none /run/groups
own=/run/groups$(sed -n 's/^0:://p' /proc/self/cgroup)
group=$(mktemp -d "$own/rqlited-test.XXXXXX")
sh -ec 'echo 0 > "$0/cgroup.procs"; exec unshare --cgroup --pid --kill-child --mount-proc sh -ec "$1"' "$group" "$0" &
echo $!
read -r line || kill -9 $! || true
while grep -q 'populated 1' "$group/cgroup.events"; do sleep 0.05; done
find "$group" -depth -type d -exec rmdir {} +
"""

# The manager gets no other units, no devices and no settings of the kernel, so it cannot change the machine.
BOOT = """
for top in etc usr; do
    mkdir -p /run/$top/upper /run/$top/work
    mount -t overlay -o lowerdir=/$top,upperdir=/run/$top/upper,workdir=/run/$top/work none /$top
done
units=/usr/lib/systemd/system
for folder in $units /etc/systemd/system /sys; do mount -t tmpfs -o mode=755 none $folder; done
for target in default sysinit basic multi-user network-online; do echo '[Unit]' > $units/$target.target; done
mkdir $units/service.d /etc/rqlited /run/log
mount --bind "$LOGS" /run/log
printf '[Service]\\nStandardOutput=append:/run/log/%s.log\\n' "$NAME" > $units/service.d/log.conf
cp "$LOGS/hosts" /etc/hosts
cp "$PROGRAM" /usr/bin/rqlited
cp "$DEPLOY/rqlited.service" $units
cp "$DEPLOY/rqlited.env" /etc/rqlited
cp "$DEPLOY/../release/postinstall" /run
for folder in /var /tmp /dev; do mount -n -t tmpfs -o mode=755 none $folder; done
mkdir -p /var/lib /var/tmp /sys/fs/cgroup
mknod -m 666 /dev/null c 1 3
mknod -m 666 /dev/urandom c 1 9
mknod -m 666 /dev/ptmx c 5 2
mount -t cgroup2 none /sys/fs/cgroup
mount --bind -o ro /proc/sys /proc/sys
hostname "$NAME"
container=test SYSTEMD_GENERATOR_PATH=/none exec /lib/systemd/systemd --system --log-target=null >&2
"""


class Hosts:
    """Hosts with the files of the package, on a bridge in the network of the caller, which should be a namespace of its own.
    There, the address of the bridge has the name `store`. The file `names` is their /etc/hosts."""

    def __init__(self, cluster, names):
        self.cluster, self.names, self.enter = cluster, pathlib.Path(cluster.root, "hosts"), {}
        self.addresses = {name: f"10.0.0.{number}" for number, name in enumerate(["store", *names], 1)}
        self.names.write_text("127.0.0.1 localhost\n" + "".join(f"{address} {name}\n" for name, address in self.addresses.items()))
        subprocess.run("ip link add bridge0 up type bridge && ip address add 10.0.0.1/24 dev bridge0", shell=True, check=True)
        for name in names:
            self.boot(name)

    def boot(self, name):
        env = {"PATH": "/usr/sbin:/usr/bin", "NAME": name, "LOGS": self.cluster.root, "PROGRAM": program("rqlited"), "DEPLOY": f"{ROOT}/tools/deploy"}
        supervisor = self.cluster.enter_context(subprocess.Popen(["unshare", "--mount", "--net", "--uts", "--ipc", "sh", "-ec", SUPERVISOR, BOOT],
                                                                 env=env, text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        pid = supervisor.stdout.readline().strip()
        until(pathlib.Path(f"/proc/{pid}/root/run/systemd/private").exists, f"the manager of {name} listens")
        self.enter[name] = f"nsenter --target {pid} --mount --net --uts --pid=/proc/{pid}/ns/pid_for_children env -i PATH={env['PATH']}"
        subprocess.run(f"ip link add to-{name} up master bridge0 type veth peer name eth0 netns {pid}", shell=True, check=True)
        self.run(name, f"ip link set lo up; ip link set eth0 up; ip address add {self.addresses[name]}/24 dev eth0; /run/postinstall")

    def run(self, name, script):
        """Returns the output of a script that must succeed."""
        return subprocess.check_output([*self.enter[name].split(), "sh", "-ec", script], text=True, timeout=60)

    def log(self, name):
        return pathlib.Path(self.cluster.root, f"{name}.log").read_text(errors="replace")
