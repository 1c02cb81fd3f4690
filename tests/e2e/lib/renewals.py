# SPDX-License-Identifier: Apache-2.0
"""Renews agents' SVIDs at the nodes of a partitioned cluster."""
import base64

from cluster import Cluster
from lib import tool, until
from node_probes import code_of


def cluster_of_three(w, **more):
    """Whose nodes sign by themselves: what is cut off before it may is of no use to anybody."""
    c = Cluster(w, steady=True, **more)
    for n in c.nodes:
        n.await_own_authorities()
    until("all know it", lambda: all(m["x509_authority"] for n in c.nodes for m in n.status()["members"]), 20)
    return c


def rotations(agent):
    return agent.log().count("Successfully rotated agent SVID")


def renew(w, n, name, who):
    """Our own client renews -> code, text, and the new (certificate file, key file)."""
    csr, key = w.csr(name)
    link = n.link(who)
    answers, code, text, _ = link.call("Agent.RenewAgent", [{"params": {"csr": csr}}])
    link.close()
    return code, text, (w.save_chain(name, answers[0]["svid"]["cert_chain"]), key) if code == 0 else None


def is_accepted(node, who):
    try:
        return code_of(node, "Entry.GetAuthorizedEntries", {}, who)[0] == 0
    except OSError:  # the handshake has failed
        return False


def renew_with_same_key(w, node, name, who):
    path = "%s/%s.csr" % (w.dir, name)
    tool("openssl", "req", "-new", "-key", who[1], "-subj", "/O=SPIRE", "-outform", "DER", "-out", path)
    with open(path, "rb") as f:
        reply = node.call("Agent.RenewAgent", {"params": {"csr": base64.b64encode(f.read()).decode()}}, who)
    return w.save_chain(name, reply["svid"]["cert_chain"]), who[1]
