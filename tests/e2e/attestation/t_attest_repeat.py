# SPDX-License-Identifier: Apache-2.0
"""An agent whose response was lost repeats its attestation with the same key. Nobody else can."""
import base64
import json
import os
import pathlib
import re
import signal
import struct
import time

from attest_calls import Attempt
from cluster import Cluster
from enrollment import NO_LIMIT, WEB1, Host, new_token
from issuers import Issuer
from lib import OUR_AGENT, OWN_UID, TD, check, create_entry, descendants, has, same, test, tool, until
from oidc_attestation import INSTANCE, attestor, await_keys, await_svid, new_agent
from plugins import Plugin

REPEATED = "Agent repeated its attestation with the same key"
USED = (3, "failed to attest: join token does not exist or has already been used")
LOSE_RESPONSE = {"TREFOIL_FAULT": "attest.respond:1"}
KILL_AGENT = "agent.rename:2:kill"  # the first write is the probe before the request, and the second has the SVID


def join_token(server):
    return server.call("Agent.CreateJoinToken", {"ttl": 600})["value"]


def agent_id(token):
    return "spiffe://%s/spire/agent/join_token/%s" % (TD, token)


def identity(w, response, key):
    return w.save_chain("svid", response["result"]["svid"]["cert_chain"]), key


def kill_before_storing(agent, *flags):
    agent.env["TREFOIL_FAULT"] = KILL_AGENT
    same("the agent's exit status", agent.spawn(*flags).exit_code(), -9)
    del agent.env["TREFOIL_FAULT"]


def check_repeated(server, agent):
    create_entry(server, "web", agent.id(server), OWN_UID)
    await_svid(agent, "web")
    has("the server's log", server.log(), REPEATED)


def first_use_plugin(w):
    return Plugin(w, data="trust_on_first_use = true").block


def public_key(w):
    """Of the agent's stored SVID."""
    svid = json.loads(pathlib.Path(w.dir, "agent", "agent-data.json").read_text())["svid"][0]
    return tool("openssl", "x509", "-pubkey", "-noout", "-in", w.write("svid.pem", base64.b64decode(svid).decode()))


@test("attest-repeat-token")
def repeat_token(w):
    """One response is lost, and the agent is killed before it stores the next one. A banned key is not used again."""
    s = w.server(env=dict(LOSE_RESPONSE)).start()
    agent, token = w.agent(s, binary=OUR_AGENT), join_token(s)
    agent.env["TREFOIL_FAULT"] = "agent.rename:3:kill"
    same("the agent's exit status", agent.spawn("-joinToken", token).exit_code(), -9)
    del agent.env["TREFOIL_FAULT"]
    other = w.agent(s, "other", binary=OUR_AGENT).spawn("-joinToken", token)
    same("another agent's exit status", other.exit_code(), 1)
    has("its log", other.log(), USED[1])
    check_repeated(s, agent.start(token))
    same("repeats", s.log().count(REPEATED), 2)
    banned = public_key(w)
    s.cli("agent", "ban", "-spiffeID", agent_id(token))
    agent.exit_code()
    agent.start(join_token(s))
    check(public_key(w) != banned, "the agent has attested with the banned key")


@test("attest-repeat-oidc", slow=True)
def repeat_oidc(w):
    """The repeat may have a newer token of the same instance."""
    issuer = Issuer(w, "cloud")
    s = w.server(server=NO_LIMIT, plugins=attestor(issuer.block(INSTANCE))).start()
    await_keys(s, issuer, w.csr("probe")[0])
    agent = new_agent(w, s, token_path=w.write("jwt", issuer.token(instance=1)))
    kill_before_storing(agent)
    w.write("jwt", issuer.token(instance=1, jti="newer"))
    check_repeated(s, agent.start())


@test("attest-repeat-plugin")
def repeat_plugin(w):
    """An external plugin that trusts on first use refuses the repeat. The server admits only the same key."""
    s = w.server(server=NO_LIMIT, plugins=first_use_plugin(w), env=dict(LOSE_RESPONSE)).start()
    agent = w.agent(s, binary=OUR_AGENT)
    conf, block = pathlib.Path(agent.conf), Plugin(w, "AgentNodeAttestor", "aid").block.replace('"aid"', '"own"')
    conf.write_text(conf.read_text().replace('NodeAttestor "join_token" { plugin_data {  } }', block))
    check_repeated(s, agent.start())
    other = Attempt(s, "one", w.csr("other")[0], "own")
    other.next()
    has("the refusal", other.respond(b"one")[1], "attestation data has already been used")


@test("attest-repeat-refused")
def repeat_refused(w):
    """A repeat needs the key and a fresh signature. It fails after a renewal, a ban or an eviction."""
    s = w.server(server=NO_LIMIT).start()
    (csr, key), (other_csr, other_key), token = w.csr("agent"), w.csr("other"), join_token(s)
    Attempt(s, token, csr).next()
    same("another key", Attempt(s, token, other_csr).next(), USED)
    same("SPIRE's protocol", Attempt(s, token, csr, metadata=()).next(), USED)
    repeat = Attempt(s, token, csr)
    recorded = repeat.proof(key)
    working = identity(w, repeat.respond(recorded), key)
    for signer, alter in ((key, lambda _: recorded), (key, lambda _: base64.b64decode(csr)), (key, lambda _: b""),
                          (key, lambda proof: proof[:-1] + bytes([proof[-1] ^ 1])), (other_key, bytes)):
        replay = Attempt(s, token, csr)
        has("a wrong proof", replay.respond(alter(replay.proof(signer)))[1], "was not signed with the key")
    for end in "renew", "ban", "evict":
        delayed = Attempt(s, token, csr)
        proof = delayed.proof(key)
        if end == "renew":
            s.call("Agent.RenewAgent", {"params": {"csr": other_csr}}, working)
        else:
            s.cli("agent", end, "-spiffeID", agent_id(token))
        has("a proof after " + end, delayed.respond(proof)[1], "record has just changed")
        same("a repeat after " + end, Attempt(s, token, csr).next(), USED)
        token = join_token(s)
        Attempt(s, token, csr).next()


@test("attest-repeat-expired")
def repeat_expired(w):
    """An expired SVID cannot be repeated. An agent that replaces such an SVID can repeat with its new token."""
    s = w.server(server='agent_ttl = "3s" ' + NO_LIMIT).start()
    csr, token, host = w.csr("agent")[0], join_token(s), Host(w)
    host.enroll(new_token(s))
    expires = int(Attempt(s, token, csr).next()["result"]["svid"]["expires_at"])
    until("the SVIDs have expired", lambda: time.time() > expires + 1, 10)
    same("a repeat", Attempt(s, token, csr).next(), USED)
    s.stop()
    conf = pathlib.Path(s.conf)
    conf.write_text(conf.read_text().replace('"3s"', '"1h"'))
    token_file = re.search(r'join_token_file *= "(.*)"', host.conf.read_text())[1]
    check(token_file.startswith(host.dir), "the token file is outside of the test's directory")
    w.write(token_file, new_token(s.start()))
    create_entry(s, "web", WEB1, OWN_UID)
    same("the agent's exit status", host.spawn(TREFOIL_FAULT=KILL_AGENT).exit_code(), -9)
    host.spawn()
    host.serves("web")
    has("the server's log", s.log(), REPEATED)


@test("attest-repeat-race", slow=True)
def repeat_race(w):
    """Attempts with one key race at three nodes. The losers get the challenge, and leave without harm."""
    nodes = Cluster(w, server=NO_LIMIT, plugins=first_use_plugin(w), steady=True).nodes
    csr, key = w.csr("agent")
    for i, kind in enumerate(["join_token", "own"] * 4):
        payload = join_token(nodes[0])
        attempts = [Attempt(node, payload, csr, kind) for node in nodes]
        if kind == "own":
            for attempt in [attempt for attempt in attempts if "challenge" in attempt.next()]:
                attempt.send({"challenge_response": base64.b64encode(payload.encode()).decode()})
        responses = sorted((attempt.next() for attempt in attempts), key=str)
        same("the responses", [list(response) for response in responses], [["challenge"], ["challenge"], ["result"]])
        for attempt in attempts:
            attempt.link.close()
        nodes[i % 3].call("Entry.GetAuthorizedEntries", {}, identity(w, responses[2], key))


@test("attest-repeat-leader-killed", slow=True)
def repeat_leader_killed(w):
    """The leader is killed between the commit and the response. The agent repeats at another node."""
    cluster = Cluster(w, server=NO_LIMIT, env={"TREFOIL_FAULT": "attest.respond:1:kill"})
    first = cluster.leader()
    others = [node for node in cluster.nodes if node is not first]
    for node in others:
        node.stop()
        node.env = {name: value for name, value in node.env.items() if name != "TREFOIL_FAULT"}
        node.start()
    agent, token = w.agent(first, binary=OUR_AGENT), join_token(first)
    agent.spawn("-joinToken", token)
    same("the leader's exit status", first.exit_code(), -9)
    agent.kill()
    check_repeated(others[0], w.agent(others[0], binary=OUR_AGENT).start(token))


@test("attest-repeat-enroll")
def repeat_enroll(w):
    """`enroll` keeps its key after a timeout and after kill -9."""
    s, host = w.server(server=NO_LIMIT, env={"TREFOIL_FAULT": "attest.respond:2:kill"}).start(), Host(w)
    token = new_token(s)
    create_entry(s, "web", WEB1, OWN_UID)
    host.enroll(token, fault=KILL_AGENT, code=-9)
    until("enroll times out", lambda: "with the same token" in host.enroll(token, "-timeout", "1s", code=1), 30)
    same("the server's exit status", s.exit_code(), -9)
    s.env.update(LOSE_RESPONSE)
    s.start()
    host.enroll(token)
    host.spawn()
    host.serves("web")


@test("attest-caller-left")
def caller_left(w):
    """A caller that leaves while its SVID waits for a signature keeps its token."""
    s = w.server(server=NO_LIMIT + " audit_log_enabled = true").start()
    token, keys = join_token(s), descendants(s.child.pid, "trefoil-keys")[0]
    os.kill(keys, signal.SIGSTOP)
    try:
        attempt = Attempt(s, token, w.csr("first")[0])
        attempt.link.call("Bundle.GetBundle", [{}])  # the server has read the request
        attempt.link.frame(3, 0, attempt.stream, struct.pack(">I", 8))
        attempt.link.call("Bundle.GetBundle", [{}])  # and the cancellation
    finally:
        os.kill(keys, signal.SIGCONT)
    s.wait_log("node_attestor_type=join_token", 20)
    w.attest(s, "second", token)
