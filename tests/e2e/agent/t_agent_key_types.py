# SPDX-License-Identifier: Apache-2.0
"""The key types of the agent's own SVID and of workloads (docs/deploy/agent.md)."""
import base64
import json

from enrollment import replace_ca
from lib import OUR_AGENT, STOCK_AGENT, has, same, test, tool, until
from workloads import create, entry, joined, served, values

P256, P384, RSA_4096 = "(256 bit)", "(384 bit)", "(4096 bit)"


def stored(w, name):
    with open("%s/agent/%s" % (w.dir, name)) as f:
        return json.load(f)


def own_svid(w):
    return base64.b64decode(stored(w, "agent-data.json")["svid"][0])


def check_key(w, what, certificate, size):
    has(what, tool("openssl", "x509", "-in", w.write("checked.crt", certificate, "wb"), "-noout", "-text"),
        "Public-Key: " + size)


def check_keys(w, a, own, workload):
    check_key(w, "a workload's SVID", values(served(a, "web"), 1, 2)[0], workload)
    check_key(w, "the agent's SVID", own_svid(w), own)


def force_renewal(w, s):
    before = own_svid(w)
    replace_ca(s)
    until("the agent has a new SVID", lambda: own_svid(w) != before, 120)


def renew_with_p384(w, s):
    """Gives the stopped agent the files of SPIRE 1.17. Version 1.15 has the same formats, but only P-256 keys."""
    (slot, old_key), = stored(w, "keys.json")["keys"].items()
    tool("openssl", "pkey", "-inform", "DER", "-in", w.write("old.der", base64.b64decode(old_key), "wb"),
         "-out", w.dir + "/old.key")
    key, csr = w.dir + "/new.key", w.dir + "/new.csr"
    tool(*"openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-384 -nodes -subj /O=SPIRE -outform DER".split(),
         "-keyout", key, "-out", csr)
    with open(csr, "rb") as f:
        svid = s.call("Agent.RenewAgent", {"params": {"csr": base64.b64encode(f.read()).decode()}},
                      (w.write("old.pem", own_svid(w), "wb"), w.dir + "/old.key"))["svid"]
    with open(w.save_chain("new", svid["cert_chain"]), "rb") as f:
        data = {**stored(w, "agent-data.json"), "svid": [base64.b64encode(f.read()).decode()]}
    w.write("agent/agent-data.json", json.dumps(data))
    with open(key) as f:
        w.write("agent/keys.json", json.dumps({"keys": {slot: "".join(f.read().splitlines()[1:-1])}}))


@test("agent-key-types-from-spire", agent=True)
def from_spire(w):
    """A switch from spire-agent keeps P-384 through a renewal, and a rollback still works."""
    s = w.server().start()
    create(s, entry("web"))
    a = joined(w, s, binary=None)
    served(a, "web")
    a.stop()
    renew_with_p384(w, s)
    check_keys(w, a.start(), P384, P256)  # the stock agent accepts the edited files
    a.stop()

    a = w.agent(s, binary=OUR_AGENT).start()
    check_keys(w, a, P384, P384)
    has("the log", a.log(), "agent_svid_key_type=ec-p384", "workload_x509_svid_key_type=ec-p384")
    force_renewal(w, s)
    check_keys(w, a, P384, P384)
    same("exit status", a.stop(), 0)

    a.argv[0] = STOCK_AGENT
    check_keys(w, a.start(), P384, P256)


@test("agent-key-types-rsa", limit=300, slow=True)
def rsa(w):
    """Types in the file apply to the next keys of an agent that has P-256 keys."""
    s = w.server().start()
    create(s, entry("web"))
    a = joined(w, s)
    check_keys(w, a, P256, P256)
    a.stop()

    a = w.agent(s, binary=OUR_AGENT, agent='agent_svid_key_type = "rsa-4096" workload_x509_svid_key_type = "rsa-4096"')
    a.start()
    force_renewal(w, s)
    until("the workload has an RSA key", lambda: len(values(served(a, "web"), 1, 3)[0]) > 2000, 120)
    check_keys(w, a, RSA_4096, RSA_4096)

    a.stop()
    s.stop()
    check_keys(w, a.start(), RSA_4096, RSA_4096)  # from the stored cache
