# SPDX-License-Identifier: Apache-2.0
"""The pages on where CAs come from and where nodes run: an upstream CA, signers and nested clusters."""
import json
import re

from lib import Fail, check, has, same, until
from page_setups import first_agent, init, installed, is_served, new_node, three
from pages import types

QUICK = 's/# (drain += )"5s"/\\1"1s"/; s/# (authority_spread = )"10m"/\\1"2s"/; '
CREATE, NEW = "1. Create the upstream CA", "In a new cluster"
SWITCH, CHECK, ROTATE = "Switch a running cluster", "4. Check the result", "Rotate the upstream CA"
RENEW, OWN = "Renew the intermediate CA", "Use your own CA"


def add_to_block(host, block, text):
    host.write("/root/addition", text)
    host.type("editor /etc/trefoil/server.conf", edit="/^%s \\{/r /root/addition" % block)


def hand_out(workstation, host, directory):
    """As scp does it: the copies keep their modes, but not their owners."""
    workstation.carry(directory + "/node", host)
    host.type("cp %s/node/* /var/lib/trefoil-upstream/; rm -r %s" % (directory, directory))


def await_active_cas(host):
    until("every member has an active CA",
          lambda: "No active" not in host.type("trefoil localauthority x509 show -cluster"), 90)


def chains_to(agent, root):
    """Whether the workload's SVID can be verified with only this root."""
    return "svid.0.pem: OK" in agent.run("cd /root; spire-agent api fetch x509 -write . && "
                                         "openssl verify -CAfile %s -untrusted svid.0.pem svid.0.pem" % root, code=None)


def new_cluster(room, page, workstation):
    nodes = [installed(room.boot(n)) for n in (1, 2, 3)]
    page.type(workstation, CREATE)
    for host in nodes:
        hand_out(workstation, host, "pki")
    join = re.search(r"trefoil join \S+", page.type(nodes[0], NEW))[0]
    nodes[0].type("trefoil settings set cluster.authority_spread=2s")
    for host in nodes[1:]:
        host.type(join, "has joined")
    await_active_cas(nodes[0])
    for host in nodes:
        page.type(host, CHECK)
    same("the trust bundle", nodes[0].type("trefoil bundle show"), workstation.type("cat pki/agent/bundle.pem"))
    has("another user", nodes[0].run("setpriv --reuid 1000 --regid 1000 --clear-groups "
                                     "cat /var/lib/trefoil-upstream/ca.key", code=1), "Permission denied")
    return nodes


def move_key(page, nodes):
    """It begins with the paths of release 0.4.0."""
    for host in nodes:
        host.type("install -d -g trefoil -m 2750 /etc/trefoil/upstream")
        host.type("cp /var/lib/trefoil-upstream/* /etc/trefoil/upstream/")
    nodes[0].type("trefoil upstreamauthority use /etc/trefoil/upstream")
    has("doctor", nodes[0].run("trefoil doctor"), "/etc/trefoil/upstream/ca.key")
    for host in nodes:
        host.type("rm /var/lib/trefoil-upstream/*")
        page.type(host, "Move the key", 0)
    page.type(nodes[0], "Move the key", 1)
    has("the old copy", nodes[0].run("trefoil doctor"), "earlier copy of the upstream key")
    for host in nodes:
        host.type("rm /etc/trefoil/upstream/ca.key")
    checks = json.loads(nodes[0].run("trefoil doctor -output json"))["checks"]
    same("doctor", [item["findings"] for item in checks if item["name"] == "confinement"], [[]])


def renew_intermediate(page, workstation, nodes):
    renewed = re.search(r"Intermediate CA *: (\w+)", page.type(workstation, RENEW, 0))[1]
    for host in nodes:
        hand_out(workstation, host, "renewed")
    same("members with the new intermediate CA", page.type(nodes[0], RENEW, 1).count(renewed), 3)
    same("the trust bundle", nodes[0].type("trefoil bundle show"), workstation.type("cat pki/agent/bundle.pem"))


def rotate_root(page, workstation, nodes, agent):
    n1 = nodes[0]
    page.type(n1, ROTATE, 0)
    page.type(workstation, ROTATE, 1)
    for host in nodes:
        hand_out(workstation, host, "new-pki")
    page.type(n1, ROTATE, 2)
    is_served(agent, n1, "prepared")  # the agent has synced, which the 10 minutes of the page ensure
    page.type(n1, ROTATE, 3)
    show = "trefoil localauthority x509 show -cluster"
    try:
        until("the agent has renewed", lambda: n1.type(show).count("no agent has an SVID") == 3, 90)
    except Fail as failure:
        raise Fail("\n".join((str(failure), n1.run(show), n1.run("trefoil agent list"),
                              agent.run("trefoil-agent status; journalctl -u trefoil-agent | tail -40")))) from None
    page.type(n1, ROTATE, 4)
    same("the trust bundle", n1.type("trefoil bundle show"), workstation.type("cat new-pki/agent/bundle.pem"))
    is_served(agent, n1, "rotated")
    agent.write("/root/root.crt", workstation.type("cat new-pki/agent/bundle.pem"))
    until("the workload's SVID chains to the new root", lambda: chains_to(agent, "root.crt"), 60)


def switch_to_own_root(room, page, workstation):
    n1 = new_node(room, 1, QUICK)
    init(n1)
    agent = first_agent(room, n1)
    workstation.type("openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -days 3650 -subj /CN=own "
                     "-addext keyUsage=critical,keyCertSign,cRLSign -keyout root.key -out root.crt")
    page.type(workstation, OWN)
    hand_out(workstation, n1, "own-pki")
    room.fill["ca rotate"] = "ca rotate -bundleWait 1s -svidWait 1s"
    page.type(n1, SWITCH)
    same("the trust bundle", n1.type("trefoil bundle show"), workstation.type("cat root.crt"))
    is_served(agent, n1, "switched")
    page.type(n1, CHECK)
    n1.type("openssl s_client -connect 10.0.0.1:8081 -alpn h2 -CAfile /var/lib/trefoil-upstream/root.crt < /dev/null | "
            "tr -d '\\200-\\377'", "Verification: OK")

    # With an upstream CA, a restore needs no keys.
    n1.type("trefoil snapshot save /root/state.snap; systemctl stop trefoil; rm -r /var/lib/trefoil/*")
    n1.type("trefoil snapshot restore /root/state.snap -dataDir /var/lib/trefoil; systemctl start trefoil")
    is_served(agent, n1, "restored")


@types("docs-upstream-ca", "docs/deploy/upstream-ca.md", limit=600)
def upstream_ca(room, page):
    workstation = installed(room.boot(8))
    nodes = new_cluster(room, page, workstation)
    move_key(page, nodes)
    renew_intermediate(page, workstation, nodes)
    rotate_root(page, workstation, nodes, first_agent(room, nodes[0]))
    for host in nodes[1:]:
        host.off()
    switch_to_own_root(room, page, workstation)


@types("docs-multi-site", "docs/deploy/multi-site.md", limit=600)
def multi_site(room, page):
    n1, _, _ = three(room, QUICK)
    n4 = new_node(room, 4, QUICK)
    page.type(n1, "Add a signer", 0)
    page.type(n4, "Add a signer", 1)
    n4.type("trefoil token generate", "Error: ... 'n4' is a signer and has restricted admin rights")
    add_to_block(n4, "cluster", page.samples["Permit administration at signers"][0])
    n4.type("trefoil validate -config /etc/trefoil/server.conf")
    room.fill["-revoke"] = "-revoke -renewIn 1s"
    page.type(n1, "Remove a compromised signer")
    n4.off()

    nested, retire = "Set up a nested cluster", "Retire a nested cluster"
    east = new_node(room, 5, QUICK + 's/(known_members = ).*/\\1["10.0.0.5:8082"]/')
    page.type(n1, nested, 0)
    east.type("trefoil-agent enroll TOKEN")
    add_to_block(east, "plugins", page.samples[nested][0])
    init(east)
    page.type(east, nested, 1)

    page.type(east, retire, 0)
    key = room.fill["Xk3v9QaB7tLm2RzYw5HcN8dFe1JpU4sG"]
    n1.type("trefoil bundle show -format spiffe", key)
    east.off()
    page.type(n1, retire, 1)
    check(key not in n1.type("trefoil bundle show -format spiffe"), "the revoked key is still in the trust bundle")
