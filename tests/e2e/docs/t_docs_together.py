# SPDX-License-Identifier: Apache-2.0
"""One company follows the guides for a cluster, agents, federation, CI jobs and backups, and then loses a site."""
import json
import uuid

from issuers import Issuer
from lib import until
from page_enroll import CHECK, ENROLL, TOKEN
from page_setups import CONF, GUIDE, INIT, JOIN, VERIFY, add, installed, service
from pages import Page, types
from sites import web_pair

GITHUB, EXCHANGE = "token.actions.githubusercontent.com", "spire.example.org"
HOSTS = "127.0.0.1 localhost\n10.0.0.5 b.example.com %s\n" % GITHUB + "".join(
    "10.0.0.%d a.example.com %s\n" % (n, EXCHANGE) for n in (1, 2, 3))


class Company:
    """n1 and n2 are the larger site. The partner's machine also plays GitHub. Each guide adds a client."""

    def __init__(self, room):
        self.room, self.issuer, self.clients, self.has_quorum = room, Issuer(room.world), [], True
        *self.nodes, self.partner, self.machine = (installed(room.boot(n)) for n in (1, 2, 3, 5, 7))
        self.node = self.nodes[2]
        for host in room.all:
            host.write("/etc/hosts", HOSTS)
            host.run("cat %s >> /etc/ssl/certs/ca-certificates.crt" % self.issuer.ca)

    def cluster(self):
        page = Page(GUIDE, partly=True)
        page.type(self.nodes[0], INIT)
        for node in self.nodes[1:]:
            page.type(node, JOIN)
        page.type(self.node, VERIFY)
        self.node.type("trefoil settings set cluster.authority_spread=2s")  # as after the first ten minutes

    def agents(self):
        page = Page("docs/deploy/agent.md", partly=True)
        self.room.fill["agent1.AGsw0uQx7kC1..."] = page.type(self.node, TOKEN).split()[1]
        page.type(self.machine, ENROLL)
        page.type(self.node, CHECK, 0)
        page.type(self.machine, CHECK, 1)
        self.clients.append(self.workload)

    def workload(self):
        """A token for a new audience needs a server."""
        flags = "-spiffeID spiffe://example.org/hello -audience " + uuid.uuid4().hex
        return self.machine, "trefoil-agent api fetch jwt " + flags

    def federation(self):
        page = Page("docs/use/federation.md", partly=True)
        steps = "1. Enable the bundle endpoints", "2. Export your file"
        service(self.partner, "s/example.org/gcp.example.com/")
        self.node.type("trefoil entry create -parentID web1 -spiffeID /web -selector unix:uid:1000")
        for step in steps:
            page.type(self.node, step)
        page.type(self.partner, steps[0])
        self.partner.type("trefoil federation export -url https://b.example.com:8443 > gcp.json")
        self.partner.carry("gcp.json", self.node)
        self.node.carry("aws.json", self.partner)
        page.type(self.node, "3. Add the partner's file", answer="yes")
        self.partner.type("trefoil federation add example.org aws.json -yes")
        self.clients += [self.partner_verifies, lambda: (self.node, "trefoil federation status -check")]

    def partner_verifies(self):
        """A voter that cannot rule out a leader elsewhere refuses a refresh, and the partner keeps its bundle."""
        self.node.type("mkdir -p minted; trefoil x509 mint -spiffeID /web -write minted")
        self.node.carry("minted", self.partner)
        return self.partner, ("trefoil federation refresh -id example.org; " * self.has_quorum +
                              "trefoil bundle list -id example.org > company.pem; "
                              "openssl verify -CAfile company.pem -untrusted minted/svid.pem minted/svid.pem")

    def jobs(self):
        w, url = self.room.world, "https://" + GITHUB
        self.partner.write("/srv/keys", json.dumps(self.issuer.jwks))
        self.partner.write("/srv/.well-known/openid-configuration",
                           json.dumps({"issuer": url, "jwks_uri": url + "/keys"}))
        self.partner.run("systemd-run --working-directory /srv openssl s_server -quiet -WWW -port 443 -cert %s -key %s"
                         % web_pair(w, GITHUB, san="DNS:" + GITHUB))
        pair = web_pair(w, EXCHANGE, san="DNS:" + EXCHANGE)
        for node in self.nodes:
            node.run("install -m 644 %s /etc/trefoil/web.crt; install -m 644 %s /etc/trefoil/web.key" % pair)
        Page("docs/use/token-exchange.md", partly=True).type(self.node, "Set up the exchange")
        self.clients.append(self.job)

    def job(self):
        token = self.issuer.token(iss="https://" + GITHUB, aud="https://" + EXCHANGE, event_name="push")
        return self.machine, ("openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /O=job "
                              "-keyout job.key | curl -sS --fail-with-body --connect-timeout 15 --data-binary @- "
                              "-H 'Authorization: Bearer %s' https://%s:8444/x509 | openssl x509 -noout -text "
                              "| grep spiffe://example.org/ci/payments" % (token, EXCHANGE))

    def backups(self):
        Page("docs/operate/backup-restore.md", partly=True).type(self.node, "Schedule backups")
        self.clients.append(lambda: (self.node, "trefoil snapshot backup; "
                                                "trefoil drill restore /var/backups/trefoil -identity backup.key"))

    def all_clients_work(self):
        for client in self.clients:
            self.works(client)

    def works(self, client):
        """Clients reconnect after each restart of a node."""
        failures = []

        def attempt():
            host, command = client()
            output = host.type("(set +e; bash -e -o pipefail -c \"%s\"; echo exit $?)" % command)
            failures.append(output)
            return output.endswith("exit 0\n")
        until("a client works", attempt, 30, (lambda: len(failures) > 50, lambda: failures[-1]))

    def lose_the_larger_site(self):
        for node in self.nodes:
            until(node.name + " has its own keys",
                  lambda node=node: node.run("trefoil ca list").count(" active ") == 6, 60)
        for node in self.nodes[:2]:
            node.run("ip link set eth0 down; systemctl kill -s KILL trefoil; systemctl stop trefoil")
        self.node.type("trefoil status", "no quorum ... raise max_staleness")
        self.has_quorum = False
        self.all_clients_work()
        add(self.node, Page("docs/deploy/multi-site.md", partly=True).samples["If the larger site fails"][0], "cluster")
        self.node.type("systemctl restart trefoil")
        self.node.type("trefoil status", "Signing budget : 28")

    def regain_the_larger_site(self):
        for node in self.nodes[:2]:
            node.run("ip link set eth0 up; systemctl start --no-block trefoil")
        self.node.type("trefoil status", "Voters : 3 (survives 1)")
        self.node.type("editor %s; trefoil restart" % CONF, edit="/^ *max_staleness/d")
        self.node.type("trefoil status", "Health : healthy")
        self.has_quorum = True

    def follow(self, *guides):
        for step in self.cluster, *guides, self.lose_the_larger_site, self.regain_the_larger_site:
            step()
            self.all_clients_work()


@types("docs-together-partner-first", limit=900)
def partner_first(room):
    c = Company(room)
    c.follow(c.agents, c.federation, c.jobs, c.backups)


@types("docs-together-jobs-first", limit=900)
def jobs_first(room):
    c = Company(room)
    c.follow(c.backups, c.jobs, c.federation, c.agents)
