# SPDX-License-Identifier: Apache-2.0
"""A cluster outlives all of its machines, with the commands of the manual on machines with systemd."""
import contextlib
import json
import os
import re

from lib import TD, check, has, same, until
from page_setups import installed
from pages import types
from problems import CODES

UPSTREAM, BACKUPS = "/var/lib/trefoil-upstream", "/var/backups/trefoil"
SVID_S = 120  # half of this lifetime outlasts the restore
# Verifies the workload's SVID once a second against the offline root alone.
WATCH = """cd /root; mkdir -p svid
while sleep 1; do
    if trefoil-agent api fetch x509 -write svid > out 2>&1 &&
        openssl verify -no-CApath -no-CAstore -CAfile root.crt -untrusted svid/svid.0.pem svid/svid.0.pem > out 2>&1
    then cksum < svid/svid.0.pem >> valid
    else (date; cat out) >> invalid
    fi
done
"""


class Operator:
    """Has a workstation, and counts the commands of each task. A copy to another machine is one command."""

    def __init__(self, room):
        self.room, self.commands = room, 0
        self.share = os.path.join(room.world.dir, "backup-share")
        os.mkdir(self.share)
        self.workstation = installed(room.boot(100))

    def machine(self, n):
        """A new machine with Trefoil installed, and with the network share for backups."""
        host = installed(self.room.boot(n))
        host.run("chown trefoil: %s; mount --bind %s %s" % (self.share, self.share, BACKUPS))
        # Hides the source, because the unit's RemoveIPC deletes its user's files below /dev/shm.
        host.run("mount --make-private %s; mount -t tmpfs none %s" % (BACKUPS, self.share))
        return host

    def type(self, host, command, expected="", **more):
        self.commands += 1
        return host.type(command, expected, **more)

    def copy(self, files, host, directory):
        """As scp does it: the copies keep their modes, but not their owners."""
        self.commands += 1
        self.workstation.carry(files, host)
        host.type("cp %s %s; rm -r %s" % (files, directory, files.split("/")[0]))

    @contextlib.contextmanager
    def task(self, name, goal):
        self.commands = 0
        yield
        check(self.commands <= goal, "%s took %d commands, and the goal is %d" % (name, self.commands, goal))

    def status(self, host=None):
        return json.loads((host or self.workstation).type("trefoil status -output json"))

    def add(self, n, *flags):
        host = self.machine(n)
        token = self.type(self.workstation, " ".join(["trefoil cluster token", *flags])).split()[1]
        self.copy("pki/node/*", host, UPSTREAM)
        self.type(host, "trefoil join " + token, "has joined")
        return host


def join_command(said):
    return re.search(r"(?m)^    (trefoil join \S+)$", said)[1]


def create(op):
    nodes = [op.machine(n) for n in (1, 2, 3)]
    with op.task("creating a cluster with an offline root", 8):
        op.type(op.workstation, "trefoil upstreamauthority init -trustDomain %s pki" % TD)
        op.copy("pki/node/*", nodes[0], UPSTREAM)
        join = join_command(op.type(nodes[0], "trefoil init -trustDomain %s -upstream %s" % (TD, UPSTREAM)))
        has("a join without the files", nodes[1].type(join, fails=True), UPSTREAM + "/ca.key", "has not joined")
        same("members", len(op.status(nodes[0])["members"]), 1)
        for host in nodes[1:]:
            op.copy("pki/node/*", host, UPSTREAM)
            op.type(host, join, "has joined")
    op.workstation.type("trefoil login " + nodes[0].type("trefoil login token").split()[1])
    with op.task("turning on backups", 1):
        op.type(op.workstation, "trefoil snapshot schedule %s -identity backup.key" % BACKUPS, "Applied on 3 nodes")
    return nodes


def enroll(op, n):
    host = installed(op.room.boot(n))
    host.type("trefoil-agent enroll " + op.workstation.type("trefoil agent token -name web%d" % n).split()[1])
    op.workstation.type("trefoil entry create -parentID spiffe://%s/host/web%d -spiffeID spiffe://%s/web "
                        "-selector unix:uid:0 -x509SVIDTTL %d" % (TD, n, TD, SVID_S))
    host.type("trefoil-agent api fetch x509", "/web")
    host.write("/root/root.crt", op.workstation.type("cat pki/agent/bundle.pem"))
    host.write("/root/watch", WATCH)
    host.run("systemd-run --unit watch sh /root/watch; cp /etc/trefoil/agent.conf /root")
    return host


def is_served(admin, agents, name):
    """A new entry reaches each agent, which has both kinds of SVID signed for it."""
    for host in agents:
        admin.type("trefoil entry create -parentID spiffe://%s/host/web%s -spiffeID spiffe://%s/%s -selector "
                   "unix:uid:1000" % (TD, host.name[1:].split("-")[0], TD, name))
        fetch = "setpriv --reuid 1000 trefoil-agent api fetch %s"
        until("%s gets /%s" % (host.name, name), lambda: "/" + name in host.run(fetch % "x509", code=None), 30)
        has("a JWT-SVID", host.run(fetch % "jwt -audience " + name), "/" + name)
        same("invalid SVIDs on " + host.name, host.run("cat /root/invalid 2> /dev/null", code=None), "")
        same("problems of " + host.name, json.loads(host.run("trefoil-agent status -output json"))["problems"], [])
    problems = json.loads(admin.run("trefoil status -output json"))["problems"]
    same("problems of jobs", [p for p in problems if p["code"] in CODES], [])


def move_by_hand(op, old):
    """With the default settings, so that no new member's CA has had its ten minutes to spread."""
    new = []
    with op.task("moving all three servers", 12):
        for n, host in enumerate(old, 11):
            new.append(op.add(n))
            op.type(op.workstation, "trefoil cluster remove %s -revoke -renewIn 2s" % host.name, "3 voters left")
            host.off()
    return new


def move_by_autopilot(op, old):
    op.workstation.type("trefoil settings set cluster.autopilot.replace_after=3s cluster.autopilot.stable_for=1s "
                        "cluster.autopilot.remove_after=10s cluster.authority_spread=3s "
                        "server.default_jwt_svid_ttl=5s")  # the rotation waits that long
    new = []
    for n, host in enumerate(old, 21):
        new.append(op.add(n, "-spare"))
        host.off()

        def replaced():
            members = [m for m in op.status(new[-1])["members"] if m["state"] != "removed"]
            return len(members) == 3 and all(m["voter"] and m["state"] == "up" for m in members)
        until("the autopilot has replaced " + host.name, replaced, 60)
    return new


def lose_address(op, host):
    """As after a new DHCP lease."""
    host.run("ip addr del 10.0.0.23/24 dev eth0; ip addr add 10.0.0.33/24 dev eth0")
    said = host.type("trefoil status", "advertises 10.0.0.23:8082, but its machine has only 10.0.0.33")
    host.type(re.search(r"`(trefoil init -address \S+)`", said)[1])
    op.workstation.type("trefoil status", "up 10.0.0.33:8082")


def restore(op, lost):
    nodes = []
    for host in lost:
        host.off()
    with op.task("restoring three nodes", 4 + 3):  # and a copy of the upstream CA for each
        for n in 21, 22, 23:
            nodes.append(op.machine(n))
            op.copy("pki/node/*", nodes[-1], UPSTREAM)
            if n == 21:
                op.copy("backup.key", nodes[0], "/root")
                command = "trefoil init -restore %s -identity /root/backup.key" % BACKUPS
                join = join_command(op.type(nodes[0], command))
            else:
                op.type(nodes[-1], join, "has joined")
    return nodes


@types("cluster-life", limit=900)
def life(room):
    op = Operator(room)
    nodes = create(op)
    agents = [enroll(op, n) for n in (101, 102)]

    nodes = move_by_hand(op, nodes)
    is_served(op.workstation, agents, "moved")
    nodes = move_by_autopilot(op, nodes)
    agents[1].run("systemctl kill -s KILL trefoil-agent; systemctl stop watch")  # it must find the new members alone
    agents[1].type("trefoil-agent api fetch x509", "/web")
    agents[1].run("rm -f /root/invalid; systemd-run --unit watch-again sh /root/watch")
    is_served(op.workstation, agents, "replaced")
    lose_address(op, nodes[2])

    op.workstation.type("trefoil ca rotate -yes -bundleWait 1s -svidWait 1s", "Rotated")
    is_served(op.workstation, agents, "rotated")
    nodes[0].type("trefoil snapshot backup")

    nodes = restore(op, nodes)
    is_served(nodes[2], agents, "restored")
    nodes[2].type("trefoil snapshot backup", "verified")
    nodes[1].type("trefoil status", "Health : healthy ... Voters : 3 (survives 1)")
    same("the trust bundle", nodes[1].type("trefoil bundle show"), op.workstation.type("cat pki/agent/bundle.pem"))
    same("agents", nodes[1].type("trefoil agent count").split()[0], "2")
    for host in agents:
        host.run("cmp /root/agent.conf /etc/trefoil/agent.conf")
        until("the workload's SVID has been renewed twice",
              lambda: int(host.run("sort -u /root/valid | wc -l")) >= 3, SVID_S)
        same("invalid SVIDs on " + host.name, host.run("cat /root/invalid 2> /dev/null", code=None), "")
