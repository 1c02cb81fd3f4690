# SPDX-License-Identifier: Apache-2.0
"""What users install: the Debian packages, and what `make install` leaves. Each does the main job, away from the sources."""
import glob

from dist import build
from machine import *
from packages import agent_conf, needs_packages, packages


@test("packages-installed", limit=120, agent=True)
def installed(w):
    """What `make install` leaves does the main job from there, and knows its manual."""
    build("sh", "-c", 'umask 077; exec make -s -C %s install DESTDIR=%s PREFIX=/opt/trefoil' % (ROOT, w.dir))
    there = w.dir + "/opt/trefoil/"
    for base, folders, files in os.walk(there):
        for path in (os.path.join(base, name) for name in folders + files):
            check(os.stat(path).st_mode & 0o444 == 0o444, path + " is for all to read")
    for name in ("bin/spire-server", "share/doc/trefoil/LICENSE", "share/doc/trefoil/THIRD-PARTY.md", "share/doc/trefoil/LICENSES/LGPL-3.0.txt", "share/trefoil/server.conf",
                 "share/bash-completion/completions/trefoil", "share/zsh/site-functions/_trefoil"):
        check(os.path.exists(there + name), name + " is installed")
    for name in "trefoil", "trefoil-agent":
        with open(there + "lib/systemd/system/%s.service" % name) as f:
            has("the unit", f.read(), "ExecStart=/opt/trefoil/bin/%s run " % name)
    manual = [path for pattern in ("*.md", "docs/**/*.*") for path in glob.glob(pattern, root_dir=ROOT, recursive=True)]
    same("not installed", [path for path in manual if not os.path.exists(there + "share/doc/trefoil/" + path)], [])
    for page, words in (("man1/trefoil.1", ["cluster recover", "-spiffeID string", "cluster remove n3"]),
                        ("man1/trefoil-agent.1", ["api fetch jwt", "-joinToken string", "agent.env"]),
                        ("man5/trefoil.conf.5", ["trust_domain (string)", "server.federation"])):
        status, text, err = run(["man", "--warnings", "-E", "UTF-8", "-l", there + "share/man/" + page], env=dict(os.environ, MANWIDTH="200", LC_ALL="C.UTF-8"))
        same("warnings of man", (status, err), (0, ""))
        has(page, text, *words)
    s = w.server(binary=there + "bin/trefoil").start()
    token = json.loads(s.cli("token", "generate", "-spiffeID", "spiffe://example.org/node", "-output", "json", binary=there + "bin/spire-server"))["value"]
    create_entry(s, "web", "spiffe://example.org/node", OWN_UID)
    w.agent(s, binary=there + "bin/spire-agent").start(token).wait_x509("web")


# --- Debian packages --------------------------------------------------------
SOCK = "/run/trefoil/api.sock"
MAIN_PID = "systemctl show -P MainPID trefoil"


@test("packages-deb", limit=400, agent=True, needs="root systemd dpkg")
def deb(w):
    """From its installation to its purge: the main job, an update under an agent, one that must not be, and when the data goes."""
    needs_packages()
    first, later = packages(w)
    lint = subprocess.Popen(["lintian", "--fail-on", "error,warning", first, *glob.glob(ROOT + "/build/deb/trefoil-agent_*.deb")],
                            stdout=open(w.dir + "/lint", "w"), stderr=subprocess.DEVNULL) if shutil.which("lintian") else None
    m = Machine(w, "n1", Network(w)).boot()
    try:
        out = m.run("dpkg -i %s" % first)
        check("rror" not in out, out)
        same("it waits for its trust domain", m.run("systemctl is-active trefoil; systemctl is-enabled trefoil", code=None), "inactive\ndisabled\n")
        recipient = json.loads(m.run("trefoil snapshot keygen /root/backup.key -output json"))["recipient"]
        m.run("""sed -i '/^# backup "local"/,/^# }/{s/^# //; s/age1.../%s/}' /etc/trefoil/server.conf""" % recipient)
        m.run("sed -i 's/example.org/prod.example.org/' /etc/trefoil/server.conf && systemctl enable --now trefoil")
        until("it answers", lambda: "Found 0" in m.run("spire-server entry show -socketPath " + SOCK, code=None), 20)
        monitor = m.run("systemctl show --property MainPID --value trefoil").strip()
        users = m.run("ps -o user= --pid %s --ppid %s" % (monitor, monitor)).split()
        check(len(users) > 1 and set(users) == {"trefoil"}, "the users of the monitor and its children: %s" % users)
        m.run("man -w trefoil spire-server trefoil.conf")
        same("completion", m.run("bash -c '. /usr/share/bash-completion/completions/trefoil; COMP_WORDS=(trefoil cluster st); COMP_CWORD=2; _trefoil; echo ${COMPREPLY[*]}'"), "status\n")

        token = json.loads(m.run("trefoil token generate -output json -spiffeID spiffe://prod.example.org/node -socketPath " + SOCK))["value"]
        m.run("trefoil entry create -parentID spiffe://prod.example.org/node -spiffeID spiffe://prod.example.org/web -selector unix:uid:0 -socketPath " + SOCK)
        conf = w.write("agent.conf", agent_conf(dir="/var/lib/agent", td="prod.example.org", sock="/run/agent.sock"))
        m.run("mkdir /var/lib/agent && systemd-run -u agent %s run -config %s -joinToken %s" % (STOCK_AGENT, conf, token))

        def workload():
            return "spiffe://prod.example.org/web" in m.run("%s api fetch x509 -socketPath /run/agent.sock" % STOCK_AGENT, code=None)
        until("a workload gets its SVID", workload, 40)

        backup = json.loads(m.run("trefoil snapshot backup -output json"))["backups"][0]["location"]
        same("the backup directory", m.run("stat -c '%U %a' /var/backups/trefoil"), "trefoil 700\n")

        def pid():
            return m.run("systemctl show -P MainPID trefoil").strip()
        before = pid()
        has("the update", m.run("dpkg -i " + later), "version 99999 is running")
        check(pid() not in (before, "0"), "the new program runs")
        has("entries after it", m.run("trefoil entry show -socketPath " + SOCK), "SPIFFE ID        : spiffe://prod.example.org/web")
        check(workload(), "the agent has gone on")

        before = pid()
        m.run("sed -i s/trust_domain/trust_domaim/ /etc/trefoil/server.conf")
        has("a version that does not take the configuration", m.run("dpkg -i " + first),
            "trust_domain must be configured", "the service was not restarted")
        same("the process", pid(), before)

        m.run("dpkg -r trefoil")
        same("removed", m.run("systemctl is-active trefoil; ls /etc/trefoil; ls /var/lib/trefoil/state.db /usr/bin/spire-server 2> /dev/null", code=None),
             "inactive\nserver.conf\n/var/lib/trefoil/state.db\n")
        m.run("dpkg -P trefoil")
        same("purged", m.run("ls -d /etc/trefoil /var/lib/trefoil /var/lib/private/trefoil 2> /dev/null", code=None), "")
        m.run("test -s " + backup)
        until("lintian exits", lambda: lint is None or lint.poll() is not None, 200)
        check(lint is None or lint.returncode == 0, lambda: "lintian: " + open(w.dir + "/lint").read())
    finally:
        m.off()


def on_all(w, machines, name, *argv):
    """The same command at the same moment on each -> what they said."""
    paths = ["%s/%s-%s" % (w.dir, name, m.name) for m in machines]
    running = [subprocess.Popen(m.inside(*argv), stdin=subprocess.DEVNULL, stdout=open(path, "w"), stderr=subprocess.STDOUT) for m, path in zip(machines, paths)]
    w.children.extend(running)
    said = []
    for m, process, path in zip(machines, running, paths):
        until("%s exits on %s" % (argv[0], m.name), lambda: process.poll() is not None, 200)
        said.append(open(path).read())
        same("%s on %s: %s" % (" ".join(argv), m.name, said[-1]), process.returncode, 0)
    return said


def one_at_a_time(w, net, machines, name, *argv):
    """Runs a command that restarts the service on all machines at once -> what they said."""
    log = w.write(name + "-away", "")
    watch = subprocess.Popen(["nsenter", "--net=/proc/%d/ns/net" % net.holder.pid, sys.executable, "-c", WATCH, log])
    w.children.append(watch)
    before = [m.run(MAIN_PID) for m in machines]
    said = on_all(w, machines, name, *argv)
    watch.kill()
    for m, pid, text in zip(machines, before, said):
        has(name, text, "version 99999 is running")
        check(m.run(MAIN_PID) not in (pid, "0\n"), m.name + " was not restarted")
    with open(log) as f:
        seen = f.read().split()
    check(len(seen) > 20 and "1" in seen, "the restarts were seen: %s" % seen[-50:])
    check(max(seen) == "1", "never two of them were away: %s" % seen)
    return said


def reload_all(machines):
    """Each node applies both admin_ids lists without a restart, each after a different command."""
    for m, command in zip(machines, ("systemctl reload trefoil", "kill -HUP $(%s)" % MAIN_PID, "trefoil reload")):
        pid = m.run(MAIN_PID)
        m.run("sed -i 's/# admin_ids/admin_ids/' /etc/trefoil/server.conf; " + command)
        log = until("%s has reloaded" % m.name,
                    lambda: "Configuration reloaded" in (text := m.run("journalctl -u trefoil")) and text, 30)
        has(command, log, "Admin IDs changed", "key=server.admin_ids", "key=cluster.admin_ids")
        same("the process after " + command, m.run(MAIN_PID), pid)


@test("packages-cluster-updated", limit=500, needs="root systemd")
def cluster_updated(w):
    """Three machines restart one after the other, for a new package and for `trefoil restart`. They also reload."""
    needs_packages()
    first, later = packages(w)
    net, machines = Network(w), []
    try:
        for n in (1, 2, 3):
            machines.append(Machine(w, "n%d" % n, net).boot())
        on_all(w, machines, "first", "dpkg", "-i", first)
        for n, m in enumerate(machines, 1):
            m.run("sed -e '/# NODE/s/10.0.0.1\\|n1/&-/; s/10.0.0.1-/127.0.0.%d/; s/n1-/n%d/; s/0.0.0.0/127.0.0.%d/; s/10.0.0/127.0.0/g; s/# \\(drain .*\\)5s/\\12s/' "
                  "/usr/share/trefoil/cluster.conf > /etc/trefoil/server.conf" % (n, n, n))
            if n == 1:
                m.run("echo TREFOIL_FLAGS=-bootstrap > /etc/trefoil/first-start")
            else:
                token = machines[0].run("trefoil cluster token -socketPath " + SOCK).split()[1]
                m.run("umask 077; echo %s > /etc/trefoil/join" % token)
            m.run("systemctl enable --now trefoil")
            until("%d members" % n, lambda: "Error" not in machines[0].run("trefoil cluster wait -members %d -leader -timeout 5s -socketPath %s" % (n, SOCK), code=None), 40)
        one_at_a_time(w, net, machines, "later", "dpkg", "-i", later)
        reload_all(machines)
        one_at_a_time(w, net, machines, "restart", "trefoil", "restart")
        machines[2].off()
        has("a restart beside a dead node", machines[0].run("/usr/share/trefoil/restart -t 4", code=1),
            "not all cluster members are up: n3; the service was not restarted")
    finally:
        for m in machines:
            m.off()


# How many of the three do not take connections of agents, ten times a second.
WATCH = """
import socket, sys, time
with open(sys.argv[1], "w", buffering=1) as log:
    while True:
        away = 0
        for n in (1, 2, 3):
            try:
                socket.create_connection(("127.0.0.%d" % n, 8081), 1).close()
            except TimeoutError:
                pass  # a busy machine; a node that is down refuses the connection
            except OSError:
                away += 1
        print(away, file=log)
        time.sleep(0.1)
"""
