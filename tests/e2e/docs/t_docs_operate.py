# SPDX-License-Identifier: Apache-2.0
"""The pages about daily operation: membership, administration, and the service."""
from lib import check, has, same, until
from page_setups import VERIFY, fetches, first_agent, installed, is_served, new_node, service, three
from pages import Page, types

ADD, REMOVE = "Add a node", "Remove a node"


def join(membership, room, n):
    """Lets a new machine join with the latest cluster token."""
    host = new_node(room, n)
    membership.type(host, ADD, 1)
    return host


def setting(sample):
    """A sed script that adds the keys of a sample `server` block to a configuration file."""
    return r"s|^server \{|%s|" % " ".join(sample.split()).rstrip("}")


@types("docs-membership", "docs/operate/membership.md", "docs/incidents/replace-node.md", "docs/operate/autopilot.md",
       limit=600)
def members(room, membership, replace, autopilot):
    room.fill["cluster remove"] = "cluster remove -renewIn 2s"
    n1, n2, n3 = three(room)
    agent = first_agent(room, n1)
    for heading in "Transfer leadership", "Demote a voter or promote a signer", "Rotate a peer key":
        membership.type(n1, heading)

    n3.off()
    replace.type(n1, "Before you start")
    replace.type(n1, "Steps", 0, 1)
    n3 = new_node(room, 3)
    replace.type(n3, "Steps", 2)
    replace.type(n1, "Steps", 3)
    n1.type("trefoil status", "Voters : 3 (survives 1)")

    membership.type(n1, ADD, 0)
    n4 = installed(room.boot(4))
    n4.run("hostname n4")
    membership.type(n4, ADD, 1)
    membership.type(n1, ADD, 2)
    n4.type("ip addr add 10.0.0.14/24 dev eth0")
    membership.type(n4, "Change the address of a node")
    n1.type("trefoil status", "up 10.0.0.14:8082 10.0.0.14:8081")
    membership.type(n4, REMOVE, 0)
    membership.type(n1, REMOVE, 1)
    Page("docs/deploy/cluster.md").type(n1, VERIFY, 0)

    autopilot.type(n1, "Add a spare", 0)
    n4 = join(membership, room, 4)
    autopilot.type(n1, "Add a spare", 1)
    autopilot.type(n1, "Pause the autopilot for maintenance")
    autopilot.type(n1, "Swap a voter and a spare manually")

    # One of the first members leaves too, and the spare takes its vote.
    n2.type("trefoil cluster leave; systemctl disable --now trefoil", "Removed n2")
    n1.type("trefoil status", "Voters : 3 (survives 1)")
    is_served(agent, n4, "later")


@types("docs-settings", "docs/operate/settings.md")
def settings(room, page):
    """The restart keeps the process, and keeps what a reload has changed since systemd copied the file."""
    n1, n2, _ = three(room, '/^  agent_ttl/d; s/# (drain += )"5s"/\\1"1s"/')
    n1.type("editor /etc/trefoil/server.conf; trefoil reload", "server.admin_ids: added",
            edit="0,/# admin_ids/s/# (admin)/\\1/")
    pid = unit(n1, "MainPID")
    page.type(n2, "Change a setting")
    same("the process and its restarts", (unit(n1, "MainPID"), unit(n1, "NRestarts")), (pid, "0"))
    n1.type("trefoil reload", "Nothing has changed")
    page.type(n1, "Hand-written configuration files")
    n2.type("trefoil settings show", 'server.admin_ids = ["spiffe://example.org/admin"]')


@types("docs-administration", "docs/operate/access-control.md", "docs/operate/using-the-cli.md", limit=600)
def administration(room, access, cli):
    remote, from_agent = "Administer from another machine", "Get the admin SVID from an agent"
    n1, _, _ = three(room)
    agent = first_agent(room, n1)
    access.type(n1, remote, 0, 1)
    n1.carry("admin", agent)
    agent.type("install build/release/trefoil /usr/bin")
    access.type(agent, remote, 2)
    agent.type("trefoil login list")  # needs cluster.admin_ids
    for heading in cli.blocks:
        cli.type(agent, heading)

    room.fill["/host/web1"] = "/host"
    access.type(n1, from_agent, 0)
    agent.type("unset TREFOIL_SVID TREFOIL_SERVERS")
    room.fill["/run/trefoil-agent"] = "/tmp/spire-agent"
    room.fill["trefoil entry count -server"] = "setpriv --reuid 1500 trefoil entry count -server"
    until("the agent has the admin entry", lambda: "/deployer" in fetches(agent, 1500), 60)
    access.type(agent, from_agent, 1)


def unit(host, name):
    return host.run("systemctl show -P %s trefoil" % name).strip()


def process_file(host, name):
    return host.run("tr '\\0' ' ' < /proc/%s/%s" % (unit(host, "MainPID"), name))


def check_supervision(host):
    def restarted(times):
        return unit(host, "NRestarts") == str(times) and unit(host, "ActiveState") == "active"

    fed = unit(host, "WatchdogTimestampMonotonic")
    until("the watchdog is fed", lambda: unit(host, "WatchdogTimestampMonotonic") != fed, 30)
    same("restarts", unit(host, "NRestarts"), "0")
    host.run("kill -STOP " + unit(host, "MainPID"))
    until("a server that hangs is restarted", lambda: restarted(1), 60)


def check_reload(host, page):
    """The server runs as its own user, which cannot read the original file."""
    def edit(script):
        host.type("editor /etc/trefoil/server.conf", edit=script)

    def has_level(level):
        return "Logger Level : " + level in host.run("trefoil logger get")

    heading, pid = "Reload the configuration", unit(host, "MainPID")
    host.run("chmod 600 /etc/trefoil/server.conf; cp /etc/trefoil/server.conf /root/original.conf")
    edit(setting('server { admin_ids = ["spiffe://example.org/deployer"] }'))
    page.type(host, heading)
    host.type("systemctl reload trefoil")
    host.type("journalctl -u trefoil", 'msg="Configuration reloaded"')

    edit('s/(ca_ttl += )"24h"/\\1"oops"/')
    host.run("systemctl reload trefoil", code=1)
    has("an invalid file", host.run("trefoil reload", code=1), "cannot reload the configuration", "oops")
    edit("s/oops/48h/")
    has("another key", host.run("trefoil reload"), "server.ca_ttl: changed, but needs a restart")

    for level in "debug", "warn", "info":
        edit('s/(log_level += )"[A-Za-z]+"/\\1"%s"/' % level)
        host.run("kill -HUP " + pid)
        until("SIGHUP applies the level " + level, lambda: has_level(level), 30)
    host.run("cp /root/original.conf /etc/trefoil/server.conf; systemctl reload trefoil")
    same("the process", unit(host, "MainPID"), pid)


def check_log_files(host, page, audit):
    page.type(host, "Log to a file")
    host.type("editor /etc/trefoil/server.conf", edit=setting(page.samples["Log to a file"][0]))
    page.type(host, "Restart a node")
    host.type("trefoil entry count")
    page.type(host, "Rotate the log file")
    until("the server has opened a new file", lambda: "server.log\n" in host.run("ls /var/log/trefoil/"), 30)
    host.type("trefoil entry count")
    host.type("trefoil logger verify /var/log/trefoil/server.log.1 /var/log/trefoil/server.log", "Records")
    audit.type(host, "Detect a truncated or rewritten log")
    host.type("trefoil logger verify -dataDir /var/lib/trefoil /var/log/trefoil/server.log.1",
              "the last record that the server wrote is missing", fails=True)


@types("docs-service", "docs/operate/service.md", "docs/operate/audit-log.md")
def single_server(room, page, audit):
    host = room.boot(1)
    host.write("/etc/systemd/system/trefoil.service.d/soon.conf", "[Service]\nWatchdogSec=10\nWatchdogSignal=KILL\n")
    service(host)
    page.type(host, "Check the service")
    audit.type(host, "Enable the audit log")
    selectors = "$(seq -f '-selector unix:user:%0200g' 600)"  # journald splits this record into three lines
    host.run("trefoil entry create -parentID spiffe://example.org/a -spiffeID spiffe://example.org/b " + selectors)
    audit.type(host, "Verify the hash chain")
    check_supervision(host)
    check_reload(host, page)
    page.type(host, "Logs")  # a reload has logged a warning
    check("level=info" not in host.type("journalctl -u trefoil -p warning"), "the journal does not know the levels")
    check_log_files(host, page, audit)

    page.type(host, "Take a core dump")
    has("the limits", " ".join(process_file(host, "limits").split()), "Max core file size unlimited")
    page.type(host, "Listen on port 443")
    host.type("editor /etc/trefoil/server.conf",
              edit=r"s|^server \{|& federation { bundle_endpoint { port = 443 } }|")
    page.type(host, "Use an HTTP proxy")  # restarts the server
    host.type("curl -ksS https://127.0.0.1:443", '"keys"')
    has("the environment", process_file(host, "environ"), "HTTPS_PROXY=http://proxy.example.org:3128")

    has("another user", host.run("setpriv --reuid 1000 trefoil status", code=1),
        "The current user cannot open /run/trefoil/api.sock")
    host.type("trefoil status -socketPath /tmp/spire-server/private/api.sock", "Error: ... no such file")
    host.type("systemctl stop trefoil; rm /etc/trefoil/server.conf")
    host.type("systemctl start trefoil", "Assertion failed on job for trefoil.service", fails=True)
    host.type("trefoil status",
              "Error: ... No server is listening at /tmp/spire-server/private/api.sock or /run/trefoil/api.sock")
