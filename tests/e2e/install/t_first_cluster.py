# SPDX-License-Identifier: Apache-2.0
"""An operator's first day, on five machines with systemd and the Debian packages."""
import contextlib
import glob
import json
import re

from lib import ROOT, Process, check, has, same, test, until
from machine import Machine, Switch
from packages import needs_packages, packages

WEB = "spiffe://example.org/web"
ALICE = "runuser -u alice -- "
PACKAGES = {"n1": "trefoil", "n2": "trefoil", "n3": "trefoil", "web1": "trefoil-agent", "laptop": "trefoil"}


@contextlib.contextmanager
def fresh_machines(w):
    needs_packages()
    packages(w)
    switch, machines = Switch(w), []
    try:
        for number, (name, package) in enumerate(PACKAGES.items(), 1):
            path, = glob.glob("%s/build/deb/%s_*.deb" % (ROOT, package))
            machines.append(Machine(w, name, switch.plug("10.0.0.%d" % number)))
            machines[-1].boot().run("dpkg -i " + path)
        yield machines
    finally:
        for machine in machines:
            machine.off()


def printed_command(output):
    """The command that the operator copies to the next machine."""
    return re.search(r"(?m)^    (trefoil\S* \w+ \w+1\.\S+)$", output)[1]


def status(laptop):
    """Reads only standard output, because the CLI reports its retries during a failover on standard error."""
    code, out, err = laptop.command(*(ALICE + "trefoil status -output json").split())
    check(code == 0, "trefoil status has failed: " + err)
    return json.loads(out)


def wait_healthy(machine, user=""):
    def is_healthy():
        output = machine.run(user + "trefoil status", code=None)
        return re.search(r"Health +: healthy\n", output) and "3 (survives 1)" in output
    until("the cluster is healthy", is_healthy, 60)


def shorten_jwt_ttl(nodes):
    """After a node has restarted, a rotation waits for one JWT TTL, which is 5 minutes by default."""
    for node in nodes:
        node.run("""sed -i 's/^server {/&\\n  default_jwt_svid_ttl = "5s"/; s/# drain .*/drain = "0s"/' """
                 "/etc/trefoil/server.conf && trefoil restart")


def has_svid_of(web1, bundle):
    """Whether the workload gets an SVID that a CA of this trust bundle has signed."""
    script = "trefoil-agent api fetch x509 -write /root && openssl verify -CAfile %s /root/svid.0.pem" % bundle
    output = web1.run(script, code=None)
    return WEB in output and "svid.0.pem: OK" in output


def authorities(laptop):
    """-> the state of each CA and JWT key, by its ID"""
    rows = re.findall(r"(?m)^\S+ +(?:x509|jwt) +(\S+) +(\S+)", laptop.run(ALICE + "trefoil ca list"))
    return {authority: state for state, authority in rows}


def rotate_through_a_failover(w, nodes, web1, laptop):
    # The rotation cannot finish while the agent is unreachable, so the leader always dies in the middle.
    web1.run("ip link set eth0 down")
    command = ALICE + "trefoil ca rotate -bundleWait 1s -svidWait 1s"
    rotation = Process(w, "rotation", laptop.inside(*command.split())).spawn()
    rotation.wait_log("Waiting for 1 of 1 agent", 60)
    before = until("a leader", lambda: (now := status(laptop)).get("leader") and now, 30)
    leader, = [node for node in nodes if node.name == before["leader"]]
    leader.run("systemctl kill -s KILL trefoil")
    until("a new term", lambda: status(laptop)["term"] > before["term"], 30)
    check(rotation.alive(), lambda: "the rotation has ended without the agent\n" + rotation.log())
    web1.run("ip link set eth0 up")
    check(rotation.exit_code(120) == 0, lambda: "the rotation has failed\n" + rotation.log())
    has("the rotation", rotation.log(), "Rotated the CAs and JWT keys of n1, n2, n3")


@test("first-cluster", limit=600, needs="root systemd")
def first_cluster(w):
    """The printed commands give a cluster, an SVID and a login. All three survive a rotation with a killed leader."""
    with fresh_machines(w) as (n1, n2, n3, web1, laptop):
        nodes = n1, n2, n3
        join = printed_command(n1.run("trefoil init -trustDomain example.org"))
        n2.run(join)
        n3.run(join)
        wait_healthy(n3)
        shorten_jwt_ttl(nodes)

        web1.run(printed_command(n2.run("trefoil agent token -name web1")))
        n3.run("trefoil entry create -parentID spiffe://example.org/host/web1 -selector unix:uid:0 -spiffeID " + WEB)
        old_bundle = w.write("old.pem", n1.run("trefoil bundle show"))
        until("the workload gets its SVID", lambda: has_svid_of(web1, old_bundle), 40)

        laptop.run("useradd -m alice")
        laptop.run(ALICE + printed_command(n1.run("trefoil login token -name alice")))
        wait_healthy(laptop, ALICE)
        has("doctor", laptop.run(ALICE + "trefoil doctor"), "n1, n2, n3", "backups")

        old = authorities(laptop)
        same("the number of CAs and JWT keys", len(old), 6)
        rotate_through_a_failover(w, nodes, web1, laptop)

        wait_healthy(laptop, ALICE)
        new = authorities(laptop)
        same("the states after the rotation", list(new.values()), ["active"] * 6)
        same("the old keys that are left", old.keys() & new.keys(), set())
        new_bundle = w.write("new.pem", laptop.run(ALICE + "trefoil bundle show"))
        until("the workload gets an SVID from a new CA", lambda: has_svid_of(web1, new_bundle), 40)
        check(not has_svid_of(web1, old_bundle), "an old CA has signed the workload's SVID")
        until("the agent is healthy", lambda: web1.command("trefoil-agent", "status")[0] == 0, 40)
