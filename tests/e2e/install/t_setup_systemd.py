# SPDX-License-Identifier: Apache-2.0
"""`init`, `join` and `restart` on machines with systemd and the Debian package."""
import contextlib
import json
import re

from lib import check, has, same, test, until
from machine import Machine, Switch
from packages import needs_packages, packages

NEEDS = "root systemd"


@contextlib.contextmanager
def machines(w, *numbers):
    """n1 is 10.0.0.1, and so on."""
    needs_packages()
    package, switch, all_machines = packages(w)[0], Switch(w), []
    try:
        for n in numbers:
            all_machines.append(Machine(w, "n%d" % n, switch.plug("10.0.0.%d" % n)).boot())
            all_machines[-1].run("dpkg -i " + package)
        yield all_machines
    finally:
        for machine in all_machines:
            machine.off()


def join_command(said):
    return re.search(r"(?m)^    (trefoil join join1\.\S+)$", said)[1]


def unit(machine):
    return machine.run("systemctl is-active trefoil; systemctl is-enabled trefoil", code=None).split()


def main_pid(machine):
    return machine.run("systemctl show -P MainPID trefoil")


def is_tidy(machine, *state):
    same("the files of " + machine.name, machine.run("ls /etc/trefoil").split(), ["server.conf"])
    check(unit(machine) in [list(state), ["failed" if state[0] == "inactive" else state[0], state[1]]],
          lambda: "the unit of %s is %s" % (machine.name, unit(machine)))


def check_doctor(n1, n2):
    """A new cluster has only the findings that the administrator has yet to deal with."""
    def findings():
        checks = json.loads(n1.run("trefoil doctor -output json"))["checks"]
        return {c["name"]: c["findings"] for c in checks if c["result"] != "ok"}
    n1.run("for n in 1 2 3; do curl -sf http://10.0.0.$n:9988/metrics > /dev/null || exit; done")
    until("all members report", lambda: "reports" not in findings(), 20)
    found = findings()
    check(set(found) == {"upstream-ca", "key-encryption", "audit-log", "backups"}, lambda: "doctor finds %s" % found)

    # The service cannot read this file, but must notice it.
    n2.run("umask 077; echo join1.left-over > /etc/trefoil/join")
    same("first-start", [(f["members"], f["text"]) for f in findings()["first-start"]],
         [(["n2"], "/etc/trefoil/join is left over from the first start")])
    n2.run("rm /etc/trefoil/join")


def killed_at(machine, command, condition, signal="KILL"):
    """Sends the signal to the command as soon as a shell condition holds."""
    return machine.run("env --default-signal %s & until %s || ! kill -0 $!; do sleep 0.02; done; kill -%s $!; wait $!"
                       % (command, condition, signal), code=None)


@test("setup-systemd-cluster", limit=500, needs=NEEDS)
def cluster(w):
    """Three commands give a healthy cluster, also after the usual mistakes and interruptions."""
    with machines(w, 1, 2, 3) as (n1, n2, n3):
        init = "trefoil init -trustDomain example.org"
        has("another user", n1.run("setpriv --reuid 1000 " + init, code=1), "needs root")
        has("another path", n1.run(init + " -config /root/a.conf", code=1), "require -no-start")
        has("a masked unit", n1.run("systemctl mask trefoil; " + init, code=1), "systemctl unmask")
        n1.run("systemctl unmask trefoil; ip addr add 10.0.1.1/24 dev eth0")
        has("a dry run", n1.run(init + " -dry-run"), "Would run systemctl start", "also has 10.0.1.1 (eth0)")
        n1.run("cmp /etc/trefoil/server.conf /usr/share/trefoil/server.conf")
        is_tidy(n1, "inactive", "disabled")

        killed_at(n1, init, "[ -e /var/lib/trefoil/node ]")
        join = join_command(n1.run(init))
        is_tidy(n1, "active", "enabled")
        has("validate", n1.run("cd /; trefoil validate"), "Checking /etc/trefoil/server.conf", "is valid")
        has("SPIRE's name", n1.run("cd /; spire-server validate", code=1), "/conf/server/server.conf")

        # A leftover flag must not make n2 create a cluster of its own.
        n2.run("echo TREFOIL_FLAGS=-bootstrap > /etc/trefoil/first-start; hostname N1.example.org")
        has("a duplicate host name", n2.run(join, code=1), "a member named 'n1' already exists", "-name NAME")
        is_tidy(n2, "inactive", "disabled")
        has("the second node", n2.run(join + " -name n2"), "n2 has joined", "Voters       : 2")

        n3.run("ip route add unreachable 10.0.0.1")
        has("no route to the cluster", n3.run(join, code=1), "cannot connect to any member", "10.0.0.1:8082")
        n3.run("ip route del unreachable 10.0.0.1; cmp /etc/trefoil/server.conf /usr/share/trefoil/server.conf")
        wrong = join + " -address 10.0.0.33"
        said = killed_at(n3, wrong, "systemctl status trefoil | grep -q 'Waiting for a member'", "INT")
        has("Ctrl-C", said, "interrupted while waiting", "keeps trying")
        has("init on a joining node", n3.run(init, code=1), "this node is joining cluster")
        # In this state the command restarts the node, and so waits for the whole time again.
        until("n3 reports its address", lambda: "No member has" in n3.run("systemctl status trefoil", code=None), 20)
        has("a wrong address", n3.run(wrong, code=1), "no interface of this machine has the address",
            "Waiting for the node to join", "no member can connect to it at 10.0.0.33:8082")
        is_tidy(n3, "active", "enabled")
        has("the Status line", n3.run("systemctl status trefoil"), "No member has connected to this node at 10.0.0.33")
        has("the third node", n3.run(join + " -address 10.0.0.3"), "n3 has joined", "Voters       : 3 (survives 1)")
        until("the cluster is healthy", lambda: "Health       : healthy" in n3.run(join), 30)
        is_tidy(n3, "active", "enabled")
        check_doctor(n1, n2)

        before = main_pid(n1), main_pid(n2)
        check(join_command(n1.run("trefoil init")) != join, "init printed the used token again")
        has("a used token", n2.run(join), "n2 is already a member")
        same("the processes", (main_pid(n1), main_pid(n2)), before)

        n3.run("systemctl disable --now trefoil")
        until("n3 is down", lambda: '"unreachable"' in n1.run("trefoil cluster status -output json"), 20)
        has("a restart beside a stopped node", n1.run("trefoil init -healthPort 8090 -timeout 2s", code=1),
            "nothing was changed", "not all cluster members are up: n3")
        n1.run("! grep 8090 /etc/trefoil/server.conf")
        same("the process", main_pid(n1), before[0])
        n1.run("trefoil cluster remove n3 -revoke -renewIn 0s")
        n3.run("rm -r /var/lib/trefoil/*")
        has("a used token on a new node", n3.run(join, code=1), "the cluster token has already been used")
        is_tidy(n3, "inactive", "disabled")
        n3.run("! systemctl start trefoil; systemctl stop trefoil; journalctl --sync")
        has("no token", n3.run("journalctl -u trefoil -n 20"), "run `trefoil init`", "trefoil join TOKEN")


@test("setup-systemd-single-server", limit=300, needs=NEEDS)
def single_server(w):
    """A server that runs with the sample keeps its data. A flag changes one value of a generated file."""
    with machines(w, 1) as (n1,):
        n1.run("systemctl start trefoil")
        bundle = n1.run("trefoil bundle show")
        has("another trust domain", n1.run("trefoil init -trustDomain other.org", code=1), "already has the data")
        n1.run("systemd-run --unit busy python3 -m http.server 8082")
        n1.run("until curl -so /dev/null 127.0.0.1:8082; do :; done")
        has("a busy port", n1.run("trefoil init -trustDomain example.org", code=1), "previous configuration is back")
        n1.run("systemctl stop busy; cmp /etc/trefoil/server.conf /usr/share/trefoil/server.conf")
        until("the server is back", lambda: n1.run("trefoil bundle show", code=None) == bundle, 20)
        n1.run("mv /etc/trefoil/server.conf /root")
        has("data without a file", n1.run("trefoil init -trustDomain example.org", code=1), "put the file back")
        n1.run("mv /root/server.conf /etc/trefoil")
        made = json.loads(n1.run("trefoil init -trustDomain example.org -healthPort 8090 -output json 2> /dev/null"))
        same("the JSON", [made[key] for key in ("had_data", "peer_address", "role")], [True, "10.0.0.1:8082", "voter"])
        same("the trust bundle", n1.run("trefoil bundle show"), bundle)

        n1.run("ip addr add 10.0.0.11/24 dev eth0; trefoil init -address 10.0.0.11")
        until("the new address", lambda: "10.0.0.11:8082" in n1.run("trefoil cluster status -output json"), 20)
        has("the configuration", n1.run("cat /etc/trefoil/server.conf"), '"8090"', '["10.0.0.11:8082"]')
        n1.run("curl -sf http://10.0.0.11:8090/live; curl -sf http://10.0.0.11:9988/metrics")
        is_tidy(n1, "active", "enabled")

        n1.run("systemctl stop trefoil; mkdir /root/data; mv /var/lib/trefoil/* /root/data")
        has("lost data", n1.run("trefoil init", code=1), "this machine was a member of a cluster")
        has("lost data and a new name", n1.run("trefoil init -trustDomain other.org -dry-run"), "Would write")
        n1.run("mv /root/data/* /var/lib/trefoil")

        # Root can read this file, so only the service notices the mistake.
        n1.run("systemctl stop trefoil")
        n1.run("sed -i 's|^  log_level|  log_file = \"/root/log\"\\n&|' /etc/trefoil/server.conf")
        has("a start that fails", n1.run("trefoil init", code=1), "trefoil.service exited", "/root/log", "is stopped")
        is_tidy(n1, "inactive", "enabled")


@test("setup-systemd-restore", limit=400, needs=NEEDS)
def restore(w):
    """A cluster with an offline root is lost, and is restored on a machine where `init` was a mistake."""
    with machines(w, 1, 2) as (n1, n2):
        n1.run("cd /root; trefoil upstreamauthority init pki -trustDomain example.org; trefoil snapshot keygen key")
        init = "trefoil init -trustDomain example.org -upstream "
        has("files that only root can read", n1.run(init + "/root/pki/node", code=1), "trefoil.service exited",
            "/root/pki/node", "is stopped")
        install = "install -d -g trefoil -m 750 /etc/trefoil/upstream; " \
                  "install -g trefoil -m 640 %s/* /etc/trefoil/upstream"
        n1.run(install % "/root/pki/node")
        join = join_command(n1.run(init + "/etc/trefoil/upstream -serverPort 9081"))
        has("a join without the files", n2.run(join, code=1), "/etc/trefoil/upstream/ca.", "is stopped")
        n1.run("""echo 'backup "local" { recipients = ["'$(grep -o 'age1.*' /root/key)'"]
                  directory = "/var/backups/trefoil" }' >> /etc/trefoil/server.conf; systemctl restart trefoil""")
        n1.run("trefoil snapshot backup; cp -r /var/backups/trefoil /root/key /root/pki/node " + w.dir)
        bundle = n1.run("trefoil bundle show")
        n1.off()

        n2.run("trefoil init -trustDomain other.org; rmdir /var/backups/trefoil; cp -r %s/trefoil /var/backups" % w.dir)
        restore = "trefoil init -restore /var/backups/trefoil -identity %s/key" % w.dir
        has("other data", n2.run(restore, code=1), "`trefoil reset`")
        has("reset", n2.run("trefoil reset -yes"), "Other members  : none", "The files are now in")
        same("the service", unit(n2), ["inactive", "disabled"])
        has("no upstream CA", n2.run(restore, code=1), "/etc/trefoil/upstream/ca.", "the upstream CA needs")
        n2.run("! test -e /etc/trefoil/server.conf; ip addr add 10.0.0.1/24 dev eth0")
        n2.run(install % (w.dir + "/node"))
        killed_at(n2, restore, "[ -e /var/lib/trefoil/raft/vote ]")
        said = n2.run(restore)
        has("the restore", said, "API address  : 10.0.0.1:9081", "trefoil join join1.")
        check("Warning" not in said, said)
        same("the cluster", (n2.run("trefoil bundle show"), unit(n2)), (bundle, ["active", "enabled"]))
        n2.run("trefoil snapshot backup")
        same("the clusters with backups", n2.run("trefoil snapshot list").count("Cluster "), 2)
        has("inspect", n2.run("trefoil snapshot inspect latest -identity %s/key" % w.dir, code=1), "several clusters")
        n2.run("! setpriv --reuid trefoil ls /var/lib/trefoil/reset-*/")


def drop_in(machine, *lines):
    machine.run("mkdir -p /etc/systemd/system/trefoil.service.d; cd /etc/systemd/system/trefoil.service.d;"
                "printf '%%s\\n' '[Service]' '%s' > test.conf; systemctl daemon-reload" % "' '".join(lines))


def check_policy(n1, first, later):
    n1.run("printf '#!/bin/sh\\necho $* > /root/asked; exit 101\\n' > /usr/sbin/policy-rc.d;"
           "chmod +x /usr/sbin/policy-rc.d")
    before = main_pid(n1)
    has("a denied upgrade", n1.run("dpkg -i " + later), "policy-rc.d denies the restart", "run trefoil restart")
    same("the question", n1.run("cat /root/asked"), "trefoil.service restart\n")
    same("the process", main_pid(n1), before)
    has("the operator's restart", n1.run("trefoil restart"), "version 99999 is running")
    before = main_pid(n1)
    n1.run("sed -i s/101/0/ /usr/sbin/policy-rc.d")
    has("an allowed downgrade", n1.run("dpkg -i " + first), " is running")
    check(main_pid(n1) != before, "the package has not restarted the service")


def check_runtime_directories(n1):
    """The unit has a second runtime directory, which sorts first."""
    has("a reload from another service", n1.run("RUNTIME_DIRECTORY=/run/other trefoil reload"), "Nothing has changed")
    n1.run("sed -i s/INFO/WARN/ /etc/trefoil/server.conf; kill -HUP " + main_pid(n1))
    until("SIGHUP applies the level", lambda: "Logger Level : warn" in n1.run("trefoil logger get"), 20)
    n1.run("echo '{{' >> /etc/trefoil/server.conf")
    until("the status shows the edit", lambda: "reload_failed" in n1.run("trefoil status -output json"), 40)
    n1.run("sed -i '$d' /etc/trefoil/server.conf; trefoil reload -check")


def check_variables(n1):
    """A configuration with variables is valid only with the flag and the variables."""
    n1.run("printf 'DOMAIN=example.org\\nTREFOIL_FLAGS=-expandEnv\\n' > /etc/trefoil/server.env; "
           "sed -i.plain 's/\"example.org\"/\"$DOMAIN\"/' /etc/trefoil/server.conf")
    has("without the flag", n1.run("DOMAIN=example.org trefoil restart", code=1), "rejects", "was not restarted")
    has("with the flag", n1.run("DOMAIN=example.org trefoil restart -expandEnv"), " is running")
    n1.run("cd /etc/trefoil; rm server.env; mv server.conf.plain server.conf")


@test("restart-systemd", limit=300, needs=NEEDS)
def restart(w):
    """Packages respect policy-rc.d, and the control socket has a fixed path."""
    with machines(w, 1) as (n1,):
        drop_in(n1, "RuntimeDirectory=spire")
        n1.run("systemctl start trefoil")
        check_runtime_directories(n1)
        check_policy(n1, w.dir + "/first.deb", w.dir + "/later.deb")
        check_variables(n1)
