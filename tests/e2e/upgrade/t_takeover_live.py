# SPDX-License-Identifier: Apache-2.0
"""Stock agents and their workloads go on while their trust domain moves here, and back."""
from cluster import one_cluster
from key_types import key_bits, key_types
from sites import Site, authority, follow, introduce, web_pair
from spire import *
from spire import refused, takes_over

SHORT = "50s"  # renewals come each 20 s


def ends(agent, *phrases):
    mark = agent.mark()
    agent.spawn().exit_code(60)
    has("why it has ended", agent.log(mark), *phrases)


@takes_over("03-agents-start", soak=True)
def agents_start(w):
    """Those that were down meanwhile."""
    s = Host(w, ttl=SHORT).start(60)
    expired, pending = w.agent(s, "expired").start(s.token()), w.agent(s, "pending")
    expired.stop()
    w.write("pending.conf", open(w.dir + "/pending.conf").read().replace('"1s"', '"1h"'))  # so it does not use its next SVID
    token = s.token()  # with an SVID to keep: an agent that has none syncs every 5 s all the same
    s.cli("entry", "create", "-parentID", ID + "/spire/agent/join_token/" + token, "-spiffeID", ID + "/kept", "-selector", OWN_UID, "-x509SVIDTTL", "3600")
    pending.start(token).wait_x509("kept")
    s.stop()
    s.edit('"%s"' % SHORT, '"1h"')
    mark = pending.mark()
    s.start(60)
    pending.wait_log("Successfully rotated agent SVID", 60, mark)
    all_served = [Served(w, s, "token"), Served(w, s, "pop", pop=True), Served(w, s, "banned")]
    for agent in [pending] + [served.agent for served in all_served]:
        agent.stop()
    banned = all_served.pop()
    s.cli("agent", "ban", "-spiffeID", ID + "/spire/agent/join_token/" + banned.token)
    until("one has expired", lambda: "1 expired" in s.command("import", "-check"), 60)
    has("the report", s.move(), "agents 5 (1 banned, 1 expired, 1 just renewed)")
    for served in all_served:
        served.agent.start()
        served.goes_on(s)
    pending.start()
    ends(banned.agent, "banned")
    ends(expired, "expired")


@takes_over("04-jwts")
def jwts(w):
    s = filled(w)
    s.move()
    agent = Served(w, s, "new").agent
    for token in s.minted + [s.jwt()]:
        agent.api("validate", "jwt", "-audience", "a", "-svid", token, code=0)


@takes_over("05-there-and-back", 600, soak=True)
def there_and_back(w):
    s = Host(w, ttl=SHORT).start(60)
    both = [Served(w, s, "token").fetch_on(), Served(w, s, "pop", pop=True).fetch_on()]
    for step in s.move, s.move_back:
        step()
        renew(both, 3 if os.environ.get("E2E_LONG") else 2)  # the second renewal uses the SVID of the first
        for served in both:
            served.goes_on(s)
    for served in both:
        served.wait("the workload's SVID is renewed", lambda: len(served.ends) > 3)
    w.note = "%d fetches, none failed" % sum(served.fetches for served in both)


def with_p384_keys(s):
    """As with SPIRE 1.17, the file names no type."""
    s.edit("server {", 'server { ca_key_type = "ec-p384"')
    s.start(60).edit(" ca_key_type = .*", "")
    return s


@takes_over("05-three-agents")
def three_agents(w):
    s = with_p384_keys(Host(w))
    all_served = [Served(w, s, name, pop=name == "pop").fetch_on() for name in ("one", "two", "pop")]
    s.move()
    for kind in "jwt", "x509":
        prepared = s.prepare(kind)
        for served in all_served:
            served.goes_on(s)  # that sync also brings the new key
        s.cli("localauthority", kind, "activate", "-authorityID", prepared)
    same("the keys after a rotation", key_types(s), (384, 384, "ES384"))
    s.move_back()
    for served in all_served:
        served.goes_on(s)
        served.agent.api("validate", "jwt", "-audience", "a", "-svid", s.jwt(), code=0)


@takes_over("05-killed-in-renewals", soak=True)
def killed_in_renewals(w):
    """Agents that renew without a pause, so that the kill meets each step of it; and a stock one."""
    s = Host(w).start(60)
    served, held, done = Served(w, s, "stock").fetch_on(), [w.attest(s, "a%d" % n)[0] for n in range(8)], []

    def renew_on(n):
        csr, key = w.csr("next%d" % n)
        try:
            while s.accepts(held[n]):
                held[n] = w.save_chain("next%d" % n, s.call("Agent.RenewAgent", {"params": {"csr": csr}}, held[n])["svid"]["cert_chain"]), key
                done.append(n)
        except Exception:  # however its connection ends
            return
    threads = [threading.Thread(target=renew_on, args=(n,), daemon=True) for n in range(len(held))]
    for thread in threads:
        thread.start()
    until("renewals", lambda: len(done) > 100, 120)
    s.kill()
    for thread in threads:
        thread.join()
    s.move()
    same("agents that go on", [s.accepts(who) and s.accepts(s.renew(who, "later")) for who in held], [True] * len(held))
    served.goes_on(s)


@takes_over("06-early-dump", 400, soak=True)
def early_dump(w):
    """The later SVIDs are signed by the server whose keys move, and by another one."""
    db = Postgres(w)
    s, other = Host(w, db=db, ttl=SHORT).start(60), Host(w, "other", db=db).start(60)
    oldest = w.attest(other, "oldest")[0]
    known = other.renew(oldest, "known")
    check(other.accepts(known), "its first use")
    both = [Served(w, s, "token").fetch_on(), Served(w, s, "pop", pop=True).fetch_on()]
    dump = db.dump()
    renew(both, 2)
    later, rival = other.renew(known, "later"), other.renew(known, "rival")
    other.stop()
    s.move("-dump", dump)
    same("who is answered, in turn", [s.accepts(who) for who in (oldest, later, rival, known, later)], [False, True, False, False, True])
    for served in both:
        served.goes_on(s)


def published(w, keys):
    s = with_p384_keys(Host(w, keys=MEMORY))
    served, down = Served(w, s, "up").fetch_on(), Served(w, s, "down").agent
    down.stop()
    refused(s, ["-check"], 'KeyManager "memory"', "-publish")
    s.edit(re.escape(MEMORY), keys % {"data": s.data})
    made = json.loads(s.command("import", "-publish", "-output", "json"))
    served.wait("the new CA", lambda: "CA #2" in served.agent.api("fetch", "x509")[1])
    has("the report", s.move(), made["x509_authority_id"], made["jwt_authority_id"])
    same("the published keys", key_types(s), (384, 384, "ES384"))
    served.goes_on(s)
    served.agent.api("validate", "jwt", "-audience", "a", "-svid", s.jwt(), code=0)
    down.spawn().wait_log("unknown authority", 60)
    down.kill()
    check(json.load(open(w.dir + "/down/agent-data.json"))["svid"], "its SVID is gone")
    return s, served


@takes_over("08-publish")
def publish(w):
    s, _ = published(w, MEMORY)
    s.prepare("x509")
    # A worker thread deletes the file, and the response to `prepare` does not wait for that thread.
    until("the keys are gone from the disk", lambda: not glob.glob(s.data + "/takeover*"), 30)
    s.stop()
    has("the way back", s.command("export", "-to", w.dir + "/back", code=1), "-without-keys")


@takes_over("08-publish-to-disk")
def publish_to_disk(w):
    s, served = published(w, DISK)
    same("other keys on the disk", glob.glob(s.data + "/takeover*"), [])
    served.goes_on(s.move_back())


def program():
    """A KeyManager that keeps its keys to itself, as those of the clouds do."""
    return DISK.replace("{ plugin_data", '{ plugin_cmd = "%s/KeyManager/disk" plugin_data' % os.path.dirname(os.path.dirname(peer_tool("plugins"))))


@takes_over("08-publish-to-a-program")
def publish_to_program(w):
    published(w, program())


@takes_over("08-keys-in-a-program")
def keys_in_program(w):
    s = Host(w, keys=program()).start(60)
    served = Served(w, s, "up").fetch_on()
    has("the report", s.move(), 'keys: KeyManager "disk"')
    new = s.prepare("x509")
    served.wait("the new CA", lambda: "CA #2" in served.agent.api("fetch", "x509")[1])
    s.cli("localauthority", "x509", "activate", "-authorityID", new)
    served.goes_on(s.move_back())
    same("who signs", s.call("LocalAuthority.GetX509AuthorityState")["active"]["authority_id"], new)


@takes_over("09-upstream")
def upstream(w):
    root = w.pop_authority()
    block = 'UpstreamAuthority "disk" { plugin_data { cert_file_path = "%s" key_file_path = "%s" } }' % (root, root.replace(".pem", ".key"))
    for name, keys, words in ("memory", MEMORY, "a new CA from the UpstreamAuthority"), ("disk", DISK, "keys.json"):
        s = with_p384_keys(Host(w, name, keys=keys, plugins=block))
        served = Served(w, s, "at-" + name)
        has("the report", s.move(), words)
        chain = s.cli("x509", "mint", "-spiffeID", ID + "/w")
        same("the CA's key", key_bits(chain.split("-----END CERTIFICATE-----\n", 1)[1]), 384)
        served.goes_on(s)
        served.goes_on(s.move_back())
    s = Host(w, keys=MEMORY).start(60)
    s.edit("plugins {", "plugins { " + block)
    refused(s, ["-check"], "no agent would trust")


@takes_over("10-three-servers", 400)
def three_servers(w):
    """And back, from the node that is stopped last: it has renewed without a leader."""
    db = Postgres(w)
    first, *others = hosts = [Host(w, "s%d" % n, db=db).start(60) for n in range(3)]
    all_served = [Served(w, s, "at-" + s.name).fetch_on() for s in hosts]
    old = [(w.attest(s, "of-" + s.name)[0], s.jwt()) for s in hosts]
    for s, served in zip(hosts, all_served):
        served.wait("all CAs", lambda: "CA #3" in served.agent.api("fetch", "x509")[1])
        s.stop()
        s.in_cluster()
    first.edit('agent_ttl = "1h"', 'agent_ttl = "%s"' % SHORT)
    has("the report", first.move(), "2 CA journals of other keys")
    for s in others:
        s.env["TREFOIL_JOIN_TOKEN"] = first.cli("cluster", "token").split()[1]
        s.runs(SERVER)
    one_cluster(hosts)
    for s, served in zip(hosts, all_served):
        served.goes_on(s)
        for who, token in old:
            check(s.accepts(who), "an SVID of an old CA is refused")
            served.agent.api("validate", "jwt", "-audience", "a", "-svid", token, code=0)

    who, due = w.attest(first, "last")[0], time.time() + 32
    others[0].stop()
    has("too early", others[0].command("export", "-sql", "postgres", code=1), "stop all nodes")
    mark = first.mark()
    others[1].stop()
    first.wait_log("state=alone", 60, mark)
    until("its SVID is due", lambda: time.time() > due, 40)
    renewed = first.renew(who, "alone")
    check(first.move_back().accepts(renewed), "SPIRE does not know the last renewal")
    all_served[0].goes_on(first)


@takes_over("10-keys-beside")
def keys_beside(w):
    """The way back from a node that found another server's keys at keys_path."""
    s = Host(w).start(60)
    s.stop()
    theirs = tree(s.data)["keys.json"]
    served = Served(w, s.runs(SERVER), "ours")
    served.goes_on(s.move_back())
    same("the keys of before", tree(s.data)["keys.json.spire"], theirs)


class MovingSite(Moves, Site):
    pass


@takes_over("11-federation", 400, soak=True)
def federation(w):
    roots = {"SSL_CERT_FILE": authority(w)}
    for profile in "https_spiffe", "https_web":
        pair = web_pair(w, "web") if profile == "https_web" else None
        ours, theirs = (MovingSite(w, name + profile[6:], binary=STOCK_SERVER, web=pair, env=roots).start(60) for name in ("a", "b"))
        introduce(ours, theirs)
        follow(ours, theirs, profile, profile)
        ours.refresh(theirs.td)  # a bundle that was set by hand does not say how soon to look again
        ours.move()
        for side in ours, theirs:
            side.new_root()
        ours.knows(theirs, 90)
        until("the other side has our new root", lambda: theirs.refresh(ours.td) and theirs.roots(ours.td) == ours.own_roots(), 30)


@takes_over("demo", 400, soak=True)
def demo(w):
    status, out, err = run([ROOT + "/deploy/demo", "-server", SERVER, "takeover"], seconds=300)
    same(out + err, status, 0)
    has("its summary", out, " 0 failed", "All steps succeeded")
