# SPDX-License-Identifier: Apache-2.0
"""The pages about issuing identities: workloads, naming, integrations, federation and plugins."""
import os
import re

from lib import check, has, peer_tool, until
from page_setups import AGENT_CONF, CONF, WEB, WEB_CERTIFICATE, add, fetches, service
from page_text import PageText
from pages import types

AGENT_SOCKET = "-socketPath /run/trefoil-agent/public/api.sock"


def is_valid(host, sample, block):
    host.type("sed s,/var/lib/trefoil,/root/other, deploy/server.conf > /root/other.conf")
    add(host, sample, block, "/root/other.conf")
    host.type("trefoil validate -config /root/other.conf", "file is valid")


@types("docs-workloads", "docs/use/workloads.md", "docs/use/integrations.md", "docs/use/holders.md")
def workloads(room, page, integrations, holders):
    host = service(room.boot(1))
    host.type("trefoil agent token -name web1 | trefoil-agent enroll -")

    def fetch():
        return host.run("runuser -u web -- trefoil-agent api fetch x509 -write /tmp %s 2>&1 && "
                        "openssl x509 -in /tmp/svid.0.pem -noout -subject" % AGENT_SOCKET, code=None)

    host.type("useradd --system web")
    page.type(host, "Register a workload", 0, 1)
    until("the agent has the entry", lambda: WEB in fetch(), 30)
    page.type(host, "Register a workload", 2)
    page.type(host, "Change an entry")
    until("the DNS name is the common name", lambda: "CN=web.example.org" in fetch().replace(" = ", "="), 30)
    until("the agent has reported", lambda: "in use" in host.run("trefoil holders /web"), 30)
    host.type("cp /tmp/svid.0.pem stolen.pem")
    for heading in "List the holders", "Find unused entries", "Handle a stolen workload key":
        holders.type(host, heading)
    page.type(host, "Delete an entry")
    until("the workload is denied", lambda: "no identity issued" in fetch(), 30)
    host.type("journalctl -u trefoil-agent", "No identity issued ... user:web")
    host.write("entries.json", PageText("docs/reference/file-formats.md").samples["Entries"][0])
    host.type("trefoil entry create -data entries.json; trefoil entry update -data entries.json", "Entry ID : db")
    host.type("""echo '{"ids": ["db"]}' | trefoil entry delete -file -""", "Deleted entry with ID: db")
    page.type(host, "Choose a parent ID")

    # curl stands in for the Web PKI and for the load balancer at port 443.
    host.type(WEB_CERTIFICATE)
    room.fill["curl"] = "curl --cacert /etc/trefoil/web.crt --connect-to :443:localhost:8444"
    integrations.type(host, "OpenID Connect")
    host.type("trefoil localauthority jwt prepare")
    host.type("curl -sS https://spire.example.org/keys", '"alg": "RS256"...')  # what Azure accepts


@types("docs-naming", "docs/use/naming.md")
def naming(room, page):
    heading, host = "Turn on the policy", room.boot(1)
    host.write("/root/naming", page.samples[heading][0])
    service(host, "s/example.org/prod.example.org/; $r /root/naming")
    page.type(host, heading)
    violation = ("trefoil entry create -entryID test -parentID spiffe://prod.example.org/host "
                 "-spiffeID spiffe://prod.example.org/test -selector unix:user:nobody")
    host.type(violation, "Warning: naming: path")
    host.type("trefoil entry delete -entryID test")
    host.type("journalctl -u trefoil", "Name violates the naming policy")
    host.type("editor %s; systemctl restart trefoil" % CONF, edit='s/"warn"/"enforce"/')
    host.type(violation, "InvalidArgument ... naming: path", fails=True)


def stop_federating_with_nginx(page, host, partner):
    """nginx admits the partner's client. After the steps, it refuses that client and still loads new SVIDs."""
    def answer():
        return partner.run("curl -sSk --cert /root/client/svid.pem --key /root/client/key.pem "
                           "https://a.example.com:8444 2>&1", code=None)

    def names():
        return host.run("openssl s_client -connect localhost:8444 < /dev/null 2> /dev/null | "
                        "openssl x509 -noout -ext subjectAltName", code=None)

    partner.type("mkdir /root/client; trefoil x509 mint -spiffeID /report -dns report.gcp.example.com "
                 "-write /root/client")
    host.type("trefoil entry create -parentID /host -spiffeID /nginx -selector unix:uid:0 -hint nginx "
              "-federatesWith gcp.example.com")
    host.type("systemctl enable --now trefoil-files@nginx")
    host.write("/etc/nginx/conf.d/partner.conf", page.samples["Admit a partner's clients in nginx"][0])
    host.type("systemctl restart nginx")
    until("nginx admits the partner", lambda: answer() == "Hello\n", 30)
    page.type(host, "Stop federating")
    until("nginx refuses the partner", lambda: "SSL certificate error" in answer(), 30)
    host.type("trefoil entry edit /nginx -dns renewed.example.com")
    until("nginx has a new SVID", lambda: "renewed.example.com" in names(), 30)
    host.type("systemctl restart trefoil-files@nginx nginx")
    until("nginx refuses the partner after a restart", lambda: "SSL certificate error" in answer(), 30)


@types("docs-federation", "docs/use/federation.md", needs="nginx")
def federation(room, page):
    names, hosts = ("aws", "gcp"), [room.boot(1), room.boot(2)]
    for name, host in zip(names, hosts):
        service(host, "s/example.org/%s.example.com/" % name)
        host.type("trefoil entry create -parentID /host -spiffeID /web -selector unix:uid:1000")

    def on_both_sides(heading, **more):
        page.type(hosts[0], heading, **more)
        exchanged = {"aws": "gcp", "gcp": "aws", "//a": "//b"}
        for command in page.blocks[heading][0]:
            hosts[1].type(re.sub("|".join(exchanged), lambda name: exchanged[name[0]], command.text), **more)

    on_both_sides("1. Enable the bundle endpoints")
    on_both_sides("2. Export your file")
    for side, host in enumerate(hosts):
        host.carry(names[side] + ".json", hosts[1 - side])
    on_both_sides("3. Add the partner's file", answer="yes")
    for side, host in enumerate(hosts):
        own, other = names[side] + ".example.com", names[1 - side] + ".example.com"
        host.type("trefoil bundle show > bundle.pem; trefoil token generate -spiffeID spiffe://%s/host" % own)
        host.write("agent.conf", AGENT_CONF.replace("spire.example.org", "localhost").replace("example.org", own))
        host.type("spire-agent run -config agent.conf -joinToken TOKEN")
        has("the workload", fetches(host, 1000), "spiffe://%s/web" % own, "[spiffe://%s] CA #1" % other)
    host = hosts[0]
    hosts[1].type("trefoil bundle show -format spiffe > bundle.json")
    hosts[1].carry("bundle.json", host)
    page.type(host, "Check a federation")
    stop_federating_with_nginx(page, host, hosts[1])
    for heading in "Federate with SPIRE", "Stop federating":
        page.type(host, heading)
    check("gcp.example.com" not in host.type("trefoil entry show; trefoil bundle list"), "B is no longer trusted")

    heading = "Use a Web PKI certificate"
    is_valid(host, "federation { bundle_endpoint { port = 8443\n%s } }" % page.samples[heading][0], "server")
    is_valid(host, page.samples["Publish the bundle to external storage"][0], "plugins")


@types("docs-plugins", "docs/use/plugins.md", needs="plugins")
def plugins(room, page):
    built = os.path.dirname(os.path.dirname(peer_tool("plugins")))
    host = service(room.boot(1))
    host.type("mkdir -p /usr/lib/trefoil/plugins; mount --bind %s /usr/lib/trefoil/plugins" % built)
    host.type("ssh-keygen -q -t ed25519 -N '' -f /etc/trefoil/ssh_ca")
    heading = "Use one of SPIRE's other plugins"
    add(host, page.samples[heading][0], "plugins")
    page.type(host, heading, 0)
    host.type("systemctl restart trefoil")
    page.type(host, heading, 1)
