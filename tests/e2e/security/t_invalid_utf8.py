# SPDX-License-Identifier: Apache-2.0
"""One byte that is not UTF-8, from a machine's certificate, a partner or a command line, disables no command."""
import json
import subprocess

from cluster import Cluster
from lib import OUR_AGENT, SERVER, TD, check, has, peer_tool, same, test, tool, until
from partners import WebPartner, said, states, status


def zurich(w, **more):
    """Returns a server with x509pop, and an agent whose certificate has a site in Latin-1."""
    ca, pair = w.pop_authority(), (w.dir + "/zurich.pem", w.dir + "/zurich.key")
    tool("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2",
         "-subj", "/CN=zurich", "-out", pair[0], "-keyout", pair[1], "-CA", ca, "-CAkey", w.dir + "/pop-ca.key",
         "-addext", "keyUsage=critical,digitalSignature", "-addext", "basicConstraints=CA:FALSE",
         "-addext", "subjectAltName=URI:x509pop://%s/site/Z%%FCrich" % TD)
    s = w.server(plugins='NodeAttestor "x509pop" { plugin_data { ca_bundle_path = "%s" } }' % ca, **more).start()
    return s, w.agent(s, pop=pair, binary=OUR_AGENT)


@test("utf8-attestation")
def attestation(w):
    s, agent = zurich(w)
    has("the agent's log", agent.spawn().log(), "x509pop:san:site:Z", "xfcrich", "is not valid UTF-8")
    same("the agents", json.loads(s.cli("agent", "list", "-output", "json"))["agents"], [])


@test("utf8-stored-selector", needs="0.6.0")
def stored_selector(w):
    s, agent = zurich(w, binary=peer_tool("0.6.0"))
    agent_id = "spiffe://%s%s" % (TD, until("the agent has attested", lambda: agent.start() and s.call(
        "Agent.ListAgents", {"output_mask": {}})["agents"], 20)[0]["id"]["path"])
    agent.kill()
    s.stop()
    s.argv[0] = SERVER
    s.start()
    for words in ("agent", "list", "-output", "json"), ("agent", "show", "-spiffeID", agent_id):
        has(words[1], s.cli(*words), "san:site:Z?rich")
    s.cli("ca", "rotate", "-emergency", "-yes", "-bundleWait", "0s", "-svidWait", "0s")
    s.cli("agent", "evict", "-spiffeID", agent_id)
    for words in ("status",), ("history",), ("history", "-output", "json"), ("doctor",):
        check("UTF-8" not in str(s.cli(*words, code=None)), "%s fails" % (words,))


@test("utf8-error-page", slow=True)
def error_page(w):
    """A partner's proxy answers in Latin-1. The leader and a follower both report it."""
    b = WebPartner(w)
    c = Cluster(w, 2, env=b.env, steady=True)
    b.add(c.leader())
    c.leader().cli("entry", "create", "-parentID", "/host", "-spiffeID", "/web", "-selector", "unix:uid:1",
                   "-federatesWith", b.td)
    b.web.serve("/", "Dienst nicht verfügbar".encode("latin-1"), 503)
    c.leader().cli("federation", "refresh", "-id", b.td, code=1)
    for node in c.nodes:
        same("the states", states(node), {b.td: "failing"})
        has("the problem", status(node, b.td)["problem"], "Dienst nicht verf?gbar")
        check("older version" not in said(node, "federation", "status", "-check", code=3), "a member is silent")
        check("UTF-8" not in str(node.cli("explain", "/web", code=None)), "explain fails")


@test("utf8-request")
def request(w):
    """A request is refused, and not repaired: it would name another user."""
    s = w.server().start()
    done = subprocess.run([SERVER, "entry", "create", "-socketPath", s.sock, "-parentID", "/host", "-spiffeID", "/web",
                           "-selector", b"unix:user:j\xfcrg"], capture_output=True, text=True, errors="replace")
    check(done.returncode == 1 and "UTF-8" in done.stderr and "unknown" not in done.stderr, done)
    same("the entries", s.cli("entry", "count").split()[0], "0")
    check("unmarshal" not in s.log(), "the request was sent")
