# SPDX-License-Identifier: Apache-2.0
"""`status` names the entries that cannot work, and the last error of a service that is down."""
import json
import shutil

import metrics
from crowd import NO_LIMITS, at, load
from entry_mistakes import ID, create, plant_mistakes
from lib import OUR_AGENT, ROOT, SERVER, TD, Fail, Process, check, free_port, has, same, test, until
from machine import Machine, Network, needs_machines
from page_enroll import new_token
from registrar import TELEMETRY
from roles import role_caller


def audit_records(server):
    """Without the counts of entries, which show that the log is complete."""
    counts = server.log().count("CountEntries")
    server.cli("entry", "count")
    until("the record of the count", lambda: server.log().count("CountEntries") > counts, 10)
    return server.log().count("API accessed") - counts - 1


@test("status-entries", slow=True)
def entries(w):
    server = w.server().start()
    token = server.cli("token", "generate", "-spiffeID", ID + "/host/new").split()[1]
    check("Broken" not in server.cli("status"), "an unused token counts as a mistake")
    create(server, "/early", "/spire/agent/join_token/" + token, "unix:uid:1")
    plant_mistakes(w, server)
    create(server, "/shop/eu/pay", "/host/web01", "unix:uid:4244")
    until("all mistakes are counted", lambda: "Broken entries   : 6," in server.cli("status"), 20)
    text = server.cli("status")
    has("the text", text, "Health           : healthy", "Broken entries   : 6, see below",
        "Note: entry /shop/eu/cart and 1 more cannot work: the parent ID", "  Remedy: Did you mean /host/web1?",
        "Did you mean unix:user:www-data?", "Note: 2 more entries cannot work")
    check(token not in text, "the status shows an unused token")
    has("the first cause", text, "Note: entry /early cannot work: no agent is attested with the join token")
    server.cli("status", "-strict")

    for name, flags, expected in (("reader", ("-allow", "read"), "Broken entries   : 6, see below"),
                                  ("shop", ("-allow", "cluster:read,entries:read", "-path", "/shop/"),
                                   "entry /shop/api cannot work"),
                                  ("monitor", ("-allow", "cluster:read"), "Broken entries   : 6 (counted ")):
        caller = role_caller(w, server, name, *flags)
        text = until(name, lambda: expected in (text := caller.cli("status")) and text, 30)
        check(name == "reader" or "/early" not in text + caller.cli("status", "-output", "json"), text)
    broken = json.loads(server.cli("status", "-output", "json"))["broken_entries"]
    same("the JSON", (broken["count"], broken["complete"], broken["causes"][0]["path"]), (6, True, "/early"))


@test("status-entries-many", slow=True)
def many_entries(w):
    """The count covers any number of entries, also in the gauge, and causes no audit record."""
    port = free_port()
    server = w.server(server="audit_log_enabled = true", top=TELEMETRY % port).start()
    for first in range(0, 10500, 500):
        server.call("Entry.BatchCreateEntry", {"entries": [
            {"spiffe_id": {"trust_domain": TD, "path": "/w%d" % i}, "selectors": [{"type": "a", "value": "b"}],
             "parent_id": {"trust_domain": TD, "path": "/p%d" % (i % 700)}} for i in range(first, first + 500)]})
    before = audit_records(server)
    text = until("the count", lambda: "Broken entries   : 10500 (counted " in (text := server.cli("status")) and text,
                 60)
    has("the text", text, "Health           : healthy", "entry /w0 and 14 more cannot work", "10455 more entries")
    same("the JSON", json.loads(server.cli("status", "-output", "json"))["broken_entries"]["count"], 10500)
    same("the gauge", [n for (name, _), n in metrics.scrape(port).items() if name == "trefoil_entries_broken"], [10500])
    watch = Process(w, "watch", [SERVER, "status", "-watch", "-interval", "100ms", "-socketPath", server.sock]).spawn()
    until("two updates", lambda: watch.log().count("Broken entries   : 10500") >= 2, 20)
    watch.kill()
    server.cli("status", "-strict")
    same("audit records", audit_records(server), before)
    shop = role_caller(w, server, "shop", "-allow", "cluster:read,entries:read", "-path", "/shop/")
    create(server, "/shop/cart", "/host/web1", "unix:usr:www-data")
    has("a role with few entries", shop.cli("status"), "Broken entries   : 1, see", "entry /shop/cart cannot work")


@test("status-entries-many-agents", needs="load", slow=True)
def many_agents(w):
    server = w.server(server=NO_LIMITS).start()
    load("attest", *at(server), "-n", 10000, "-c", 16)
    create(server, "/web", "/host/web01", "unix:uid:1")
    has("the text", server.cli("status"), "Broken entries   : 1, see below", "entry /web cannot work")


SERVER_CONF = """server {
  bind_address = "127.0.0.1" trust_domain = "%s" data_dir = "/var/lib/trefoil" socket_path = "/run/trefoil/api.sock"
}
plugins {
  KeyManager "disk" { plugin_data { keys_path = "/var/lib/trefoil/keys.json" } }
  NodeAttestor "join_token" { plugin_data {} }
}""" % TD


def reports(machine, program, *phrases):
    """Waits until `status` has the phrases, and checks that it advises no new setup."""
    seen = []

    def found():
        seen.append(machine.run(program + " status", code=None))
        return all(phrase in seen[-1] for phrase in phrases)
    try:
        until("`%s status` says %s" % (program, phrases), found, 15)
    except Fail as failure:
        raise Fail("%s:\n%s" % (failure, seen[-1])) from None
    has("the text", seen[-1], "journalctl -u ")
    check(not any(word in seen[-1] for word in ("trefoil init", "trefoil join", "To set up")), seen[-1])


@test("status-service-down", needs="root systemd", limit=300)
def service_down(w):
    needs_machines()
    shutil.copy(SERVER, w.dir + "/trefoil")
    shutil.copy(OUR_AGENT, w.dir + "/trefoil-agent")
    w.write("server.conf", SERVER_CONF)
    m = Machine(w, "host", Network(w)).boot()
    try:
        m.run("set -e; cd {0}; install trefoil trefoil-agent /usr/local/bin; install -D -t /etc/trefoil server.conf;"
              "cp {1}/deploy/trefoil.service {1}/deploy/trefoil-agent.service /etc/systemd/system;"
              "systemctl daemon-reload".format(w.dir, ROOT))
        has("before the setup", m.run("trefoil status", code=1), "trefoil init")
        has("before the enrollment", m.run("trefoil-agent status", code=1), "enroll TOKEN")
        m.run("set -e; mkdir -p /var/lib/private; mount -t tmpfs -o size=128m,mode=700 none /var/lib/private;"
              "systemctl enable --now trefoil")
        m.run("trefoil-agent enroll " + new_token(m))

        for program, name in ("trefoil-agent", "agent"), ("trefoil", "server"):
            m.run("systemctl stop " + program)
            reports(m, program, "is stopped", "systemctl start " + program)
            m.run("sed -i '1i }' /etc/trefoil/%s.conf; systemctl start --no-block %s" % (name, program))
            reports(m, program, "Its last error: ", "/etc/trefoil/%s.conf" % name)
            reports(m, "setpriv --reuid 1000 " + program, "has failed")
            m.run("sed -i 1d /etc/trefoil/%s.conf; systemctl restart %s" % (name, program))

        agent_id = json.loads(m.run("trefoil-agent status -output json", code=None).splitlines()[0])["agent_id"]
        m.run("trefoil agent ban -spiffeID " + agent_id)
        reports(m, "trefoil-agent", "Its last error: an administrator has banned the agent")

        m.run("systemctl stop trefoil-agent trefoil; cat /dev/zero > /var/lib/trefoil/filler;"
              "systemctl start --no-block trefoil")
        reports(m, "trefoil", "Its last error: ", "The disk of /var/lib/trefoil is full")
    finally:
        m.off()
