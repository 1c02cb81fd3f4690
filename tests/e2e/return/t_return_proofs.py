# SPDX-License-Identifier: Apache-2.0
"""What the server requires of a return: the attestor, the record and the proof."""
import base64
import hashlib
import pathlib
import shutil
import subprocess
import time

from attest_calls import Attempt
from caller_rights import Clock
from clocks import DAY, HOUR
from enrollment import NO_LIMIT
from installation import RETURNED
from issuers import Issuer
from lib import OUR_AGENT, OWN_UID, SERVER, STOCK_AGENT, TD, check, create_entry, has, same, test, until
from offline_root import edit
from oidc_attestation import INSTANCE, attestor, await_keys, new_agent
from outages import JOIN_TOKEN
from plugins import Plugin
from released import LAST, Updated, check_digests
from workloads import joined

CAN_RETURN = ("trefoil-agent-version", "0.7.0"),
USED = 3, "failed to attest: join token does not exist or has already been used"
ROTATED, REATTESTED = "Successfully rotated agent SVID", "Successfully reattested node"


def listed(server):
    return {agent["id"]["path"]: agent for agent in server.agent_records()}


def restart_at(clock, seconds, servers, agents):
    for process in *agents, *servers:
        process.kill()
    clock.set(seconds)
    for server in servers:
        server.spawn()
    for server in servers:
        until(server.name + " listens", server.listens, 60)


def returns(agent):
    mark = agent.mark()
    agent.spawn().wait_log(REATTESTED, 60, mark)
    agent.wait_log("Creating X509-SVID", 60, mark)


def is_refused(agent, cause):
    mark = agent.mark() if agent.child else 0
    same("the exit status of " + agent.name, agent.spawn().exit_code(60), 1)
    has("its log", agent.log(mark), cause)


@test("return-proofs")
def proofs(w):
    """A proof needs the recorded key, the nonce and the new key. A ban or an eviction during the challenge wins."""
    clock = Clock(w)
    s = w.server(server=NO_LIMIT, env=clock.env).start()
    (csr, key), (new_csr, new_key), (other_csr, other_key) = (w.csr(name) for name in ("old", "new", "other"))
    tokens = {name: s.call("Agent.CreateJoinToken", {"ttl": 600})["value"] for name in ("good", "ban", "evict", "old")}
    for name, token in tokens.items():
        Attempt(s, token, csr, metadata=() if name == "old" else CAN_RETURN).next()
    restart_at(clock, 30 * DAY, [s], [])
    spki = subprocess.check_output(["openssl", "pkey", "-in", new_key, "-pubout", "-outform", "DER"])
    suffix = "/" + hashlib.sha256(spki).hexdigest()

    def attempt(name, request=new_csr):
        return Attempt(s, tokens[name], request, metadata=CAN_RETURN)

    same("a record of another program", attempt("old").next(), USED)
    same("SPIRE's protocol", Attempt(s, tokens["good"], new_csr, metadata=()).next(), USED)
    earlier = attempt("good").proof(key, suffix)
    for what, request, signer, alter in (("a replay", new_csr, key, lambda _: earlier),
                                         ("another key", new_csr, other_key, bytes),
                                         ("only the new key", new_csr, new_key, bytes),
                                         ("a proof for another new key", other_csr, key, bytes),
                                         ("the first CSR", new_csr, key, lambda _: base64.b64decode(csr)),
                                         ("no proof", new_csr, key, lambda _: b""),
                                         ("a wrong signature", new_csr, key, lambda p: p[:-1] + bytes([p[-1] ^ 1]))):
        wrong = attempt("good", request)
        same(what, wrong.respond(alter(wrong.proof(signer, suffix))), USED)
    for command in "ban", "evict":
        delayed = attempt(command)
        proof = delayed.proof(key, suffix)
        s.cli("agent", command, "-spiffeID", "/spire/agent/join_token/" + tokens[command])
        same("a proof after " + command, delayed.respond(proof), USED)
        same("an attempt after " + command, attempt(command).next(), USED)
    check(RETURNED not in s.log(), "an agent has returned")
    good = attempt("good")
    check("result" in good.respond(good.proof(key, suffix)), "the right proof is refused")


@test("return-attestors", slow=True)
def attestors(w):
    """`oidc` and a plugin with the rule of aws_iid. A new instance from a used image gets an identity of its own."""
    clock, issuer = Clock(w), Issuer(w, "cloud")
    plugins = attestor(issuer.block(INSTANCE)) + "\n" + Plugin(w, data="trust_on_first_use = true").block
    s = w.server(plugins=plugins, env=clock.env).start()
    await_keys(s, issuer, w.csr("probe")[0])

    def write_token(name, instance):
        now_s = int(time.time()) + int(pathlib.Path(clock.path).read_text())
        return w.write(name + ".jwt", issuer.token(instance=instance, iat=now_s, exp=now_s + HOUR))

    def oidc_agent(name, instance):
        return new_agent(w, s, name, token_path=write_token(name, instance))

    def plugin_agent(name, instance):
        agent = w.agent(s, name, binary=OUR_AGENT)
        block = Plugin(w, "AgentNodeAttestor", name + "-aid", data="second_instance = true" * (instance == 2)).block
        edit(agent, JOIN_TOKEN, block.replace('"%s-aid"' % name, '"own"', 1))
        return agent

    kinds = {"oidc": oidc_agent, "plugin": plugin_agent}
    originals = [make(kind, 1) for kind, make in kinds.items()]
    for agent in originals:
        agent.env.update(clock.env)
        agent.start()
    before = listed(s)
    for path in before:
        create_entry(s, "web", "spiffe://" + TD + path, OWN_UID)
    restart_at(clock, 5 * HOUR, [s], originals)
    write_token("oidc", 1)
    for (kind, make), original in zip(kinds.items(), originals):
        image, keyless = make(kind + "-image", 2), make(kind + "-keyless", 1)
        shutil.copytree("%s/%s" % (w.dir, kind), "%s/%s" % (w.dir, image.name), dirs_exist_ok=True)
        for agent in image, keyless:
            agent.env.update(clock.env)
        is_refused(keyless, "already")
        image.spawn().wait_log(REATTESTED, 60)
        image.kill()
        returns(original)
    after = listed(s)
    same("the number of agents", len(after), 4)
    same("the selectors", [after[path]["selectors"] for path in before], [a["selectors"] for a in before.values()])
    same("returns", s.log().count(RETURNED), 2)
    restart_at(clock, 30 * DAY, [s], originals)
    returns(originals[1])


@test("return-not-after-spire-agent", agent=True)
def spire_agent(w):
    """The record follows the program that has last attested or renewed."""
    clock = Clock(w)
    s = w.server(server=NO_LIMIT + ' agent_ttl = "10s"', env=clock.env).start()
    create_entry(s, "web", "spiffe://%s/host" % TD, OWN_UID)
    stock, back, forth = joined(w, s, "stock", None), joined(w, s, "back"), joined(w, s, "forth", None)
    for agent, binary in (back, STOCK_AGENT), (forth, OUR_AGENT):
        agent.stop()
        agent.argv[0] = binary
        agent.start()
    for agent in back, forth:
        until(agent.name + " renews", lambda: ROTATED in agent.log().rpartition("Starting agent")[2], 60)
    edit(s, 'agent_ttl = "10s"', "")
    restart_at(clock, 5 * HOUR, [s], [stock, back, forth])
    for agent in stock, back, forth:
        agent.argv[0] = OUR_AGENT
        agent.env.update(clock.env)
    for agent in stock, back:
        is_refused(agent, "cannot return")
    returns(forth)


@test("return-after-upgrade", needs=LAST, limit=240)
def after_upgrade(w):
    """Only an agent that has renewed since the last member's upgrade can return."""
    clock, early = Clock(w), Clock(w, "agent-clock")
    cluster = Updated(w, env=clock.env)
    n1, n2, n3 = cluster.nodes
    create_entry(n1, "web", "spiffe://%s/host" % TD, OWN_UID)
    before, stays = joined(w, n1, "before"), joined(w, n1, "stays")
    before.kill()

    def upgrade(node):
        node.stop()
        node.argv[0] = SERVER
        node.start()
        cluster.settle()

    def versions():
        return [agent.get("agent_version") for agent in listed(n1).values() if agent.get("agent_version")]

    upgrade(n1)
    upgrade(n2)
    mixed = joined(w, n1, "mixed")
    mixed.kill()
    stays.kill()
    early.set(34 * 60)  # each new SVID is due at once
    stays.env.update(early.env)
    stays.start().wait_log(ROTATED, 60)
    check(pathlib.Path(w.dir, "stays", "former-keys.json").exists(), "the agent has not stored its first key")
    stays.kill()
    check_digests(cluster.nodes)
    same("the recorded versions", versions(), [])
    stays.start()
    upgrade(n3)
    until("a renewal records the version", versions, 60)
    restart_at(clock, 5 * HOUR, cluster.nodes, [stays])
    for agent in before, mixed, stays:
        agent.env.update(clock.env)
    returns(stays)
    for agent in before, mixed:
        is_refused(agent, "cannot return")
    check_digests(cluster.nodes)
