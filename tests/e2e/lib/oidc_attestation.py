# SPDX-License-Identifier: Apache-2.0
"""Configures the NodeAttestor "oidc", and attests agents with it."""
import base64
import json
import pathlib

from lib import OUR_AGENT, PATIENCE, TD, run, same, until

OK, DENIED, UNAUTHENTICATED = 0, 7, 16
INSTANCE = 'require = { repository_owner_id = ["4711"] } customer_claim = "repository_owner_id" path = "/{instance}"'
UNLIMITED = "ratelimit { attestation = false }"


def attestor(*blocks):
    return 'NodeAttestor "oidc" { plugin_data {\n%s\n} }' % "\n".join(blocks)


def new_agent(w, server, name="agent", **keys):
    agent = w.agent(server, name, binary=OUR_AGENT)
    data = " ".join("%s = %s" % (key, json.dumps(value)) for key, value in keys.items())
    conf = pathlib.Path(agent.conf)
    conf.write_text(conf.read_text().replace('"join_token" { plugin_data {', '"oidc" { plugin_data { ' + data))
    return agent


def attest(server, token, csr, before=lambda: None):
    """Returns the status code and its message."""
    data = {"type": "oidc", "payload": base64.b64encode(token.encode()).decode()}
    link = server.link("tcp", 40 * PATIENCE)
    try:
        before()
        return tuple(link.call("Agent.AttestAgent", [{"params": {"data": data, "params": {"csr": csr}}}])[1:3])
    finally:
        link.close()


def await_keys(server, issuer, csr):
    token = issuer.token()
    until("the server has the keys", lambda: "claim instance is missing" in attest(server, token, csr)[1], 40)


def await_svid(agent, name):
    def fetched():
        lines = run([OUR_AGENT, "api", "fetch", "x509", "-socketPath", agent.sock])[1].splitlines()
        return [line.split()[-1] for line in lines if line.startswith("SPIFFE ID:")]
    same("the workload's SVIDs", until("the workload gets an SVID", fetched, 40), ["spiffe://%s/%s" % (TD, name)])
