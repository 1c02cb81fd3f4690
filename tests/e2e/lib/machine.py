# SPDX-License-Identifier: Apache-2.0
"""Machines with systemd, in namespaces: each sees this one's files as they are, writes into memory, and is gone with its first process.

    net = Network(w)                     one network, with nothing but its own 127.0.0.0/8
    Switch(w).plug("10.0.0.1")           or one for each machine, with that address, and a cable to the others
    m = Machine(w, "n1", net).boot()
    m.run("systemctl is-active trefoil")  -> standard output; fails the test unless the exit status is `code`
"""
import signal

from lib import *

BOOT = r"""
set -e
hostname "$NAME"
mount -t tmpfs -o mode=755 none "$D"
mkdir "$D/new" "$D/work" "$D/root" "$D/new-sources" "$D/work-sources"
mount -t overlay overlay -o "lowerdir=/,upperdir=$D/new,workdir=$D/work" "$D/root"
cd "$D/root"
mount -t proc proc proc
mount -t sysfs -o ro sysfs sys
mount -t cgroup2 none sys/fs/cgroup
mount -t tmpfs -o mode=755 none dev
for f in null zero full random urandom tty; do touch dev/$f; mount --bind /dev/$f dev/$f; done
mkdir dev/pts dev/shm
mount -t tmpfs -o mode=1777 none dev/shm           # else systemd does, over what is shared there
mount -t devpts -o newinstance,ptmxmode=0666,mode=620 devpts dev/pts
ln -s pts/ptmx dev/ptmx
ln -s /proc/self/fd dev/fd
mount -t tmpfs -o mode=755 none run
mount -t tmpfs -o mode=1777 none tmp
mkdir -p "./$SOURCES"                           # they may be on another file system, or below /tmp
mount -t overlay overlay -o "lowerdir=$SOURCES,upperdir=$D/new-sources,workdir=$D/work-sources" "./$SOURCES"
mkdir -p "./$PEERS"                             # the same holds for the cache of foreign programs
mount --bind -o ro "$PEERS" "./$PEERS"
mkdir -p "./$SHARE"
mount --bind "$SHARE" "./$SHARE"
rm -rf etc/systemd/system/*.wants/* etc/machine-id var/log/journal
rm -f var/lib/man-db/auto-update                # an index that nobody reads
rm -rf var/lib/apt/lists/*_*                    # apt would parse them for seconds, and has no network anyway
rm -f lib/systemd/system-generators/*           # each daemon-reload would run them all, and no test needs one
rm -f usr/sbin/policy-rc.d                      # images of containers have it, so that no package starts anything; this is a machine
tr -d - < /proc/sys/kernel/random/uuid > etc/machine-id
echo "$NAME" > etc/hostname
ln -sf /lib/systemd/system/multi-user.target etc/systemd/system/default.target
mkdir -p oldroot
pivot_root . oldroot
umount -l /oldroot
mount --make-rshared /                          # as systemd has it; else it hands over no credentials
exec env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin container=test /lib/systemd/systemd --system --log-target=console
"""


def cgroups():
    """Where the kernel shows them, v2; None if nowhere."""
    with open("/proc/mounts") as f:
        return next((line.split()[1] for line in f if line.split()[2] == "cgroup2" and os.access(line.split()[1], os.W_OK)), None)


def needs_machines():
    if os.getuid() != 0 or not cgroups() or not os.path.exists("/lib/systemd/systemd"):
        raise Skip("needs root, systemd and cgroup v2")


class Network:
    def __init__(self, world, name="network"):
        self.holder = Process(world, name, ["unshare", "-n", "sh", "-c", "ip link set lo up && echo up && exec sleep infinity"]).spawn()
        self.holder.wait_log("up", 10)

    def run(self, script):
        tool("nsenter", "--net=/proc/%d/ns/net" % self.holder.pid, "sh", "-e", "-c", script)


class Switch(Network):
    """It leads nowhere but to those that are plugged in."""

    def __init__(self, world):
        super().__init__(world, "switch")
        self.run("ip link add hub type bridge; ip link set hub up")

    def plug(self, address):
        port = "port" + address.split(".")[-1]
        net = Network(self.holder.world, port)
        self.run("ip link add %s type veth peer name eth0 netns %d; ip link set %s master hub up" % (port, net.holder.pid, port))
        net.run("ip addr add %s/24 dev eth0; ip link set eth0 up" % address)
        return net


class Machine(Process):
    def __init__(self, world, name, net):
        self.folder, self.group = os.path.join(world.dir, name + ".root"), "%s/e2e-%d-%s" % (cgroups(), os.getpid(), name)
        os.mkdir(self.folder)
        super().__init__(world, name, ["sh", "-c", 'echo $$ > "$0/cgroup.procs" && exec "$@"', self.group, "nsenter", "--net=/proc/%d/ns/net" % net.holder.pid,
                                       "unshare", "-m", "-p", "-u", "-i", "-C", "--fork", "--kill-child", "--propagation", "private", "sh", "-c", BOOT],
                         {"NAME": name, "D": self.folder, "SHARE": world.dir, "SOURCES": ROOT,
                          "PEERS": tool(ROOT + "/tests/peer/tool", "-folder").strip()})

    def boot(self):
        os.mkdir(self.group)
        self.spawn()
        until("%s is up" % self.name, lambda: self.command("systemctl", "is-system-running")[1].strip() in ("running", "degraded"), 30,
              (lambda: not self.alive(), lambda: "it ended\n" + self.log()[-2000:]))
        return self

    def init(self):
        """The first process of it, as seen from here."""
        with open("/proc/%d/task/%d/children" % (self.pid, self.pid)) as f:
            return f.read().strip()

    def inside(self, *argv):
        """The command line that runs a command in it."""
        return ["nsenter", "-t", self.init(), "-m", "-p", "-u", "-i", "-n", "-C", "--root", "--wd", "env", "-i", "HOME=/root", "DEBIAN_FRONTEND=noninteractive",
                "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"] + list(argv)

    def command(self, *argv, seconds=100):
        return run(self.inside(*argv), seconds=seconds) if self.init() else (1, "", "not up")

    def run(self, script, code=0, seconds=100):
        """A shell's lines -> what they print; standard error, too."""
        status, out, err = self.command("sh", "-c", "exec 2>&1\n" + script, seconds=seconds)
        check(code is None or status == code, lambda: "%s: %s: exit status %d\n%s%s" % (self.name, script, status, out, err))
        return out

    def off(self):
        """Its plug is pulled."""
        if self.alive():
            self.kill()
        for folder, _, _ in os.walk(self.group, topdown=False):
            until("the processes are gone", lambda: remove(folder), 10)


def remove(folder):
    try:
        os.rmdir(folder)
    except FileNotFoundError:
        pass
    except OSError:
        return False
    return True
