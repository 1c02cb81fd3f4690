# SPDX-License-Identifier: Apache-2.0
"""What whole servers live through. A scenario gets a Sim; what it decides by chance it takes from sim.dice, so that seeds differ in it. Most end with
sim.judge: all faults healed, all nodes equal, what was acknowledged there once."""
import pathlib
import re
import shutil

from sim import *
import changes
import rogue_signer

SCENARIOS = {}
SOON = {"TREFOIL_SET": "log.trailing=20,state.checkpoint=8,log.segment=65536"}  # the log is cut after some twenty entries
AT_ONCE = {"TREFOIL_SET": "log.trailing=0,state.checkpoint=8,log.segment=16384"}  # as soon as the state has them on the disk


def scenario(function):
    SCENARIOS[function.__name__.replace("_", "-")] = function
    return function


@scenario
def election(sim):
    """A leader is killed, one paused, one cut off; each time the two others have another one within seconds, and the old one follows it."""
    c, slowest = sim.form(), 0
    for fault in sim.dice.sample([sim.kill, sim.pause, sim.cut_off], 3):
        old = sim.leader()
        others = [n for n in c.nodes if n is not old]
        began = time.monotonic()
        fault(old)
        sim.until("the others elect one of them", lambda: {n.status()["leader"] for n in others} < {n.name for n in others}, 10)
        slowest = max(slowest, time.monotonic() - began)
        same("a write", Call(others[0], "Entry.BatchCreateEntry", new_entry("/w/%s" % fault.__name__)).wait(20), OK)
        sim.recover()
    sim.judge()
    sim.note = "slowest %.1f s" % slowest


@scenario
def forwarded_write(sim):
    """A client without request ids writes at a follower, and the leader dies at some moment of it: the answer is OK, and it was done once, not twice."""
    c, under_way, changes = sim.form(), 0, 8
    made = Call(c.nodes[0], "Entry.BatchCreateEntry", new_entry("/w/1"))
    same("the entry", made.wait(20), OK)
    entry = made.answer["results"][0]["entry"]
    for n in range(changes):
        leader = sim.leader()
        call = Call(sim.dice.choice(sim.followers()), "Entry.BatchUpdateEntry",
                    {"entries": [{"id": entry["id"], "hint": "h%d" % n}], "input_mask": {"hint": True}})
        sim.run(sim.dice.uniform(0.0002, 0.004))
        under_way += not call.done()
        sim.kill(leader)
        same("the write: %s" % call.text, call.wait(30), OK)
        same("its status", call.answer["results"][0]["status"].get("code", 0), OK)
        sim.start(leader)
        sim.until("it is back", leader.listens, 40)
    check(under_way > 0, "no write was under way when its leader died")
    now = leader.call("Entry.GetEntry", {"id": entry["id"]})
    same("revisions of the entry", int(now["revision_number"]) - int(entry.get("revision_number", 0)), changes)
    sim.judge({"/w/1": [entry["id"], "h%d" % (changes - 1)]})
    sim.note = "%d of %d writes outlived their leader" % (under_way, changes)


@scenario
def restart_of_all(sim):
    """All three die at one moment, under writers, and start again in any order."""
    c = sim.form()
    load = Load(c.nodes, threads=4, patience=120)
    for _ in range(3):
        load.goes_on(30, 60)
        sim.run(sim.dice.uniform(0, 0.1))
        sim.kill(*c.nodes)
        for n in sim.dice.sample(c.nodes, 3):
            sim.start(n)
            sim.run(sim.dice.choice([0, 0, sim.dice.uniform(0, 3)]))
    load.goes_on(30, 60)
    want = load.stop()
    sim.judge(want)
    sim.note = "%d writes" % load.acknowledged


@scenario
def power_cut_of_all(sim):
    """The power of all three goes at one moment, under writers: what was not synced is lost, what was acknowledged is not."""
    c = sim.form(env=sim.dice.choice([SOON, AT_ONCE, {}]))
    load = Load(c.nodes, threads=4, patience=120)
    for _ in range(3):
        load.goes_on(sim.dice.choice([5, 40, 100]), 60)
        sim.run(sim.dice.uniform(0, 0.1))
        sim.power_cut(*c.nodes)
        for n in sim.dice.sample(c.nodes, 3):
            sim.start(n)
    load.goes_on(30, 60)
    want = load.stop()
    sim.judge(want)
    sim.note = "%d writes" % load.acknowledged


@scenario
def joiner_by_copy(sim):
    """A third node joins when the log has been cut: it gets a copy of the state, under writers, and dies or loses who sends it on the way."""
    c = sim.form(2, env=SOON)
    load = Load(c.nodes, threads=3, patience=120)
    load.goes_on(80, 60)
    joiner, flags = Node(sim, "n3", env=SOON), ("-join", c.nodes[0].token())
    c.nodes.append(joiner)
    sim.start(joiner, *flags)
    for _ in range(2):
        sim.run(sim.dice.uniform(0.01, 0.8))
        victim = sim.dice.choice(c.nodes)
        sim.kill(victim)
        sim.run(sim.dice.uniform(0, 2))
        sim.start(victim, *(flags if victim is joiner else ()))
    sim.until("it serves", joiner.listens, 90)
    sim.until("it votes", lambda: joiner.member("n3")["voter"], 90)
    load.targets = [joiner]
    load.goes_on(20, 60)
    want = load.stop()
    sim.judge(want)
    check("Installed a Raft snapshot" in joiner.log(), "the joiner has taken no copy")


@scenario
def one_to_two(sim):
    """V18: one node becomes two. Either or both die at any step of it; in the end there are two voters and nothing is lost."""
    c = sim.form(1)
    n1 = c.nodes[0]
    load = Load([n1], threads=2, patience=120)
    load.goes_on(20, 20)
    n2, flags = Node(sim, "n2"), ("-join", n1.token())
    c.nodes.append(n2)
    sim.start(n2, *flags)
    for _ in range(2):
        sim.run(sim.dice.uniform(0, 0.4))
        victims = sim.dice.choice([[n1], [n2], [n1, n2]])
        sim.kill(*victims)
        sim.run(sim.dice.choice([0, sim.dice.uniform(0, 5)]))
        for n in victims:
            sim.start(n, *(flags if n is n2 else ()))
    for n in c.nodes:
        sim.until("%s serves" % n.name, n.listens, 90)
    sim.until("two voters", lambda: n1.status()["voters"] == 2, 90)
    load.targets = [n1, n2]
    load.goes_on(20, 60)
    sim.judge(load.stop())


@scenario
def same_request(sim):
    """V14: one request id, sent to all nodes at once while the leader dies, and again later: one entry, one answer. With another content it is refused."""
    c, want = sim.form(), {}
    for n in range(4):
        path, id = "/w/%d" % n, str(uuid.uuid4())
        victim = sim.leader()
        calls = [Call(node, "Entry.BatchCreateEntry", new_entry(path), id=id) for node in c.nodes]
        sim.run(sim.dice.uniform(0, 0.005))
        sim.kill(victim)
        codes = [call.wait(30) for call in calls]
        check(all(code == OK or call.node is victim for call, code in zip(calls, codes)), "codes %s" % codes)
        sim.start(victim)
        sim.until("it is back", victim.listens, 40)
        calls.append(Call(victim, "Entry.BatchCreateEntry", new_entry(path), id=id))
        same("later", calls[-1].wait(30), OK)
        entries_made = {(r["status"].get("code", 0), r["entry"]["id"]) for call in calls if call.code == OK for r in call.answer["results"]}
        check(len(entries_made) == 1, "one request has several answers: %s" % entries_made)
        want[path] = [entries_made.pop()[1], ""]
        other = Call(c.nodes[n % 3], "Entry.BatchCreateEntry", new_entry(path + "/other"), id=id)
        other.wait(30)
        code = other.answer["results"][0]["status"].get("code", 0) if other.answer else other.code
        same("the same id with another content", code, INVALID)
    sim.judge(want)


class Agent(threading.Thread):
    """Does what an agent does, at whichever node answers: asks for its entries, gets SVIDs signed, renews its own after half of its life. It may hear
    UNAVAILABLE at any time, but never a denial: it would delete its identity."""

    def __init__(self, sim, nodes, name, life):
        super().__init__(daemon=True)
        self.sim, self.nodes, self.name, self.life = sim, nodes, name, life
        self.who, self.id = sim.attest(sim.dice.choice(nodes), name)
        self.over, self.problem, self.links, self.renewed, self.signed, self.refused = False, None, {}, 0, 0, 0
        self.dice, self.born = random.Random(sim.dice.random()), time.monotonic()
        self.csr = sim.csr(name + "-workload")[0]

    def ask(self, method, request):
        """-> its answer; None: this node cannot give one now"""
        node = self.dice.choice(self.nodes)
        try:
            if node.name not in self.links:
                self.links[node.name] = node.link(self.who, timeout=20)
            answers, code, text, _ = self.links[node.name].call(method, [request])
        except (OSError, ValueError, IndexError):
            self.hang_up(node.name)
            self.refused += 1
            return None
        check(code in (OK, UNAVAILABLE), "%s: %s is told %s by %s: %s" % (method, self.name, code, node.name, text))
        self.refused += code != OK
        return answers[0] if code == OK else None

    def hang_up(self, *names):
        for name in names:
            if name in self.links:
                self.links.pop(name).close()

    def turn(self):
        got = self.ask("Entry.GetAuthorizedEntries", {})
        mine = got.get("entries", []) if got else []
        if mine:
            signed = self.ask("SVID.BatchNewX509SVID", {"params": [{"entry_id": mine[0]["id"], "csr": self.csr}]})
            item = signed["results"][0] if signed else {"status": {"code": UNAVAILABLE}}
            check(item["status"].get("code", 0) in (OK, UNAVAILABLE), "signing: %s" % item)
            self.signed += "svid" in item
        if time.monotonic() > self.born + self.life / 2:
            csr, key = self.sim.csr("%s-%d" % (self.name, self.renewed))
            began, got = time.monotonic(), self.ask("Agent.RenewAgent", {"params": {"csr": csr}})
            if got:
                self.who = self.sim.save_chain("%s-%d" % (self.name, self.renewed), got["svid"]["cert_chain"]), key
                self.born, self.renewed = began, self.renewed + 1
                self.hang_up(*list(self.links))

    def run(self):
        try:
            while not self.over:
                self.turn()
                time.sleep(self.dice.uniform(1, 5))
        except Exception as e:
            self.problem = "%s: %s" % (type(e).__name__, e)

    def end(self):
        self.over = True
        self.join(60)
        check(self.problem is None, self.problem)
        check(not self.is_alive(), "an agent does not end")


@scenario
def agents_in_a_partition(sim):
    """V3, V4: a node is cut off, then all are cut from each other, for longer than an agent's SVID lives from half of it on. Agents that can reach
    every node go on: SVIDs are signed and renewed, and nobody denies what another one has given out."""
    c = sim.form(server='agent_ttl = "120s"')
    agents = [Agent(sim, c.nodes, "agent%d" % n, 120) for n in range(3)]
    for n, agent in enumerate(agents):
        entry = new_entry("/w/%d" % n, agent.id[len("spiffe://" + TD):])
        same("an entry", Call(c.nodes[0], "Entry.BatchCreateEntry", entry).wait(20), OK)
        agent.start()
    for _ in range(2):
        sim.run(sim.dice.uniform(5, 60))
        sim.cut_off(sim.dice.choice(c.nodes))
        sim.run(sim.dice.uniform(5, 60))
        for n in c.nodes:
            sim.cut_off(n)
        sim.run(sim.dice.uniform(30, 90))
        sim.heal()
    sim.run(70)
    for agent in agents:
        agent.end()
        check(agent.renewed >= 2 and agent.signed > 10, "%s: %d renewals, %d SVIDs" % (agent.name, agent.renewed, agent.signed))
    sim.judge()
    sim.note = "%d renewals, %d SVIDs, %d calls unanswered" % tuple(sum(getattr(a, k) for a in agents) for k in ("renewed", "signed", "refused"))


@scenario
def ban_in_a_partition(sim):
    """V6: a ban is acknowledged though a node is cut off, which is named; from then on no node that hears a leader serves the agent, and the one
    that was cut off does not when it is back."""
    c = sim.form()
    who, id = sim.attest(sim.dice.choice(c.nodes), "agent")
    path = id[len("spiffe://" + TD):]
    cut = sim.dice.choice(c.nodes)
    others = [n for n in c.nodes if n is not cut]
    sim.cut_off(cut)
    sim.run(sim.dice.choice([0, sim.dice.uniform(0, 15)]))
    ban = Call(sim.dice.choice(others), "Agent.BanAgent", {"id": {"trust_domain": TD, "path": path}})
    same("the ban: %s" % ban.text, ban.wait(40), OK)
    same("who may not know it yet", ban.trailers.get(NAME + "-pending"), cut.name)
    for n in others:
        same("%s after the ban" % n.name, Call(n, "Entry.GetAuthorizedEntries", {}, who=who).wait(20), DENIED)
    sim.run(sim.dice.uniform(0, 20))
    sim.heal()
    sim.until("the one that was cut off has it", lambda: Call(cut, "Entry.GetAuthorizedEntries", {}, who=who).wait(20) == DENIED, 40)
    sim.judge()


def random_fault(sim):
    node, other = sim.dice.sample(sim.cluster.nodes, 2)
    fault = sim.dice.choice(["kill", "kill all", "power cut", "pause", "cut", "one way", "cut off", "clock"])
    if fault == "kill all":
        sim.kill(*sim.cluster.up())
    elif fault == "kill" and node.alive():
        sim.kill(node)
    elif fault == "power cut" and node.alive():
        sim.power_cut(node)
    elif fault == "pause" and node.alive():
        sim.pause(node)
    elif fault in ("cut", "one way"):
        sim.cut(node, other, one_way=fault == "one way")
    elif fault == "cut off":
        sim.cut_off(node)
    elif fault == "clock":
        sim.clock(node, sim.dice.choice([-3600, -5, 0.5, 5, 30, 3600]))


def lose_a_minority(sim, operator, load):
    """The leader is lost for good in the middle of a change. The others must commit, and catch up."""
    nodes, leader = sim.cluster.nodes, sim.leader()
    others = [n for n in operator.with_role("voter") if n is not leader]
    choices = [changes.Promote(operator, n) for n in operator.non_voters()]
    choices += [changes.Demote(operator, sim.dice.choice(others))] * (len(others) > 2)
    operator.begin(sim.dice.choice(choices or [changes.RotateKey(operator, sim.dice.choice(others))]))
    sim.run(sim.dice.choice([0.01, 0.1, 0.5]) * sim.dice.random())
    sim.cut(leader, operator.change.node)
    sim.run(sim.dice.uniform(0, 0.05))
    sim.power_cut(leader)
    nodes.remove(leader)
    sim.heal()
    load.targets = [n for n in load.targets if n is not leader]
    sim.run(1)
    load.goes_on(5, 60)


@scenario
def course(sim):
    """Membership changes and faults of all kinds, one upon the other, under writers. One member misses all of them."""
    world.sim_restless(sim.dice.choice([0, 200, 2000]))
    world.sim_network(*sim.dice.choice([(MS // 5, MS // 5), (2 * MS, MS), (20 * MS, 20 * MS)]))
    env = sim.dice.choice([SOON, {}, {}])
    c, operator = sim.form(env=env), changes.Operator(sim, env)
    absent = operator.new_node(sim.dice.choice(["signer", "voter"]))
    operator.perform(changes.Join(operator, absent))
    sim.until("it serves", absent.listens, 30)
    sim.kill(absent)
    c.nodes.remove(absent)
    known = list(c.nodes)
    load = operator.load = Load(c.nodes, threads=3, pause=0.3, patience=600)
    for _ in range(6):
        operator.begin()
        sim.run(sim.dice.choice([0.01, 0.1, 1]) * sim.dice.random())
        for _ in range(sim.dice.randint(1, 4)):
            random_fault(sim)
            sim.run(sim.dice.choice([0.05, 0.5, 3, 12]) * sim.dice.random())
        operator.recover()
        load.goes_on(5, 60)
    if sim.dice.random() < 0.3:  # the absent member will know no voter
        for old in [n for n in operator.with_role("voter") if n in known]:
            operator.replace(old)
    c.nodes.append(absent)
    operator.recover()
    lose_a_minority(sim, operator, load)
    sim.judge(load.stop())
    sim.note = "%d writes" % load.acknowledged


@scenario
def away_while_signers_take_over(sim, loses_state=False):
    """The returning member knows the only running members as signers, and they need its vote."""
    c, operator = sim.form(), changes.Operator(sim, {})
    away, *old = sim.dice.sample(c.nodes, 3)
    signers = [operator.new_node("signer") for _ in range(2)]
    for signer in signers:
        operator.perform(changes.Join(operator, signer))
    operator.perform(changes.Join(operator, operator.new_node("voter")))
    old.append(c.nodes[-1])
    c.settle()
    state = {path: path.read_bytes() for path in pathlib.Path(signers[0].data).glob("state.*")}
    sim.kill(away)
    c.nodes.remove(away)
    for signer in signers:
        operator.perform(changes.Promote(operator, signer))
    for node in old:
        operator.perform(changes.Remove(operator, node))
    sim.power_cut(*signers)
    if loses_state:
        check(state, "found no state database")
        for path, content in state.items():
            path.write_bytes(content)
    c.nodes[:] = signers[0], away
    sim.recover()
    same("a write", Call(away, "Entry.BatchCreateEntry", new_entry("/w/1")).wait(20), OK)
    sim.judge()


@scenario
def away_while_a_promotion_is_lost(sim):
    """The same, but after the power cut the promotion is only in the new voter's log, and not in its state."""
    away_while_signers_take_over(sim, loses_state=True)


@scenario
def away_while_the_leader_moves(sim):
    """The returning member replays an address that the leader has left again."""
    world.sim_network(20 * MS, 20 * MS)
    c, operator = sim.form(), changes.Operator(sim, {})
    away, mover = operator.new_node("signer"), sim.dice.choice(c.nodes)
    operator.perform(changes.Join(operator, away))
    sim.kill(away)
    c.nodes.remove(away)
    load = Load(c.nodes, threads=3, pause=0.05, patience=120)
    for _ in range(2):
        operator.perform(changes.Move(operator, mover))
        load.goes_on(200, 60)
    if sim.leader() is not mover:
        mover.call("Cluster.Transfer", {"name": mover.name})
    c.nodes.append(away)
    sim.judge(load.stop())


@scenario
def snapshot_under_writes(sim):
    """The log is compacted many times during the transfer of a snapshot. One snapshot is enough even so."""
    c = sim.form(env={"TREFOIL_SET": "log.trailing=2,state.checkpoint=8"})
    away = sim.dice.choice(sim.followers())
    sim.kill(away)
    load = Load(c.up(), threads=8, pause=0.01, patience=120)
    load.goes_on(200, 60)
    world.sim_network(20 * MS, 5 * MS)
    mark = away.mark()
    sim.start(away)
    sim.until("it serves", away.listens, 30)
    load.goes_on(100, 60)
    same("snapshots", away.log(mark).count("Installed a Raft snapshot"), 1)
    sim.judge(load.stop())


def members_at(node):
    return [[m[key] for key in ("id", "name", "voter", "peer_key", "peer_address")] +
            [m["role"] in ("signer", "removed") and m["role"]] for m in node.status()["members"]]


@scenario
def lying_signer(sim):
    """A thief has a signer's disk, and sends each kind of message with false contents. The voters keep their leader,
    their state and their members, and can remove the signer."""
    c = sim.form()
    signer = c.add("-join", sim.leader().token("-signer"))
    load = Load(c.nodes[:3], threads=2, pause=0.3, patience=60)
    load.goes_on(30, 30)
    sim.kill(signer)
    c.nodes.remove(signer)
    leader, members, rogue = sim.leader(), members_at(c.nodes[0]), rogue_signer.RogueSigner(signer)
    first_term = leader.status()["term"]

    def lie(nodes):
        for node in nodes:
            status = node.status()
            rogue.lie_to(node, sim.dice.choice(c.nodes), status["term"], status["revision"])
            same("the members at %s" % node.name, members_at(node), members)
    for _ in range(3):  # for longer than the leader ignores a later term
        lie(sim.dice.sample(c.nodes, 3))
        load.goes_on(20, 30)
        same("the leader", sim.leader(), leader)
        sim.run(8)
    same("the nodes that have led", {name for term, name in sim.leaders.items() if term >= first_term}, {leader.name})
    check(first_term < leader.status()["term"] < first_term + 5000, "the term is %d" % leader.status()["term"])

    survivor, *others = sim.dice.sample(c.nodes, 3)  # a node without a leader is the most willing to listen
    sim.kill(*others)
    sim.run(5)
    lie([survivor])
    same("the leader without a quorum", survivor.status()["leader"], "")
    sim.recover()
    trusting = {rogue_signer.BATCH, rogue_signer.READ, rogue_signer.MEMBERS, rogue_signer.WITNESS}
    same("what the signer was asked", rogue.asked & trusting, set())
    check(rogue_signer.ABOUT in rogue.asked, "no member has connected to the signer")

    same("the removal", Call(survivor, "Cluster.Remove", {"name": signer.name}).wait(30), OK)
    sim.judge(load.stop())
    node_ids = [{name: row[rogue_signer.NODE_ID] for name, row in rows.items()}
                for rows in (rogue_signer.member_rows(survivor), rogue.rows)]
    same("the node IDs", *node_ids)


@scenario
def away_while_one_joins(sim):
    """A node is down while a fifth one joins and takes the lead: it has never heard of the leader whom it meets when it is back."""
    c = sim.form(4)
    away = sim.dice.choice(c.nodes)
    sim.kill(away)
    joiner = c.add("-join", sim.leader().token())
    sim.until("it votes", lambda: joiner.member(joiner.name)["voter"], 30)
    joiner.call("Cluster.Transfer", {"name": joiner.name})
    same("leader", sim.leader(), joiner)
    sim.start(away)
    sim.until("%s hears %s" % (away.name, joiner.name), lambda: away.listens() and away.status()["leader"] == joiner.name, 60)
    sim.judge()


def remove_unnoticed(sim):
    """Removes a member of five while another member is cut off. Returns those two, and a third member."""
    away, gone, *rest = sim.dice.sample(sim.form(5).nodes, 5)
    sim.cut_off(away)
    sim.leader(among=[gone, *rest])
    rest[0].cli("cluster", "remove", gone.name, "-renewIn", "0s")
    sim.kill(gone)
    sim.leader(among=rest)
    return away, gone, rest[0]


def return_under(sim, away, leader):
    sim.until("%s votes" % leader.name, lambda: leader.member(leader.name)["voter"], 90)
    sim.run(3)
    leader.call("Cluster.Transfer", {"name": leader.name})
    sim.heal()
    same("leader", sim.leader(), leader)
    sim.until("%s has caught up" % away.name, lambda: away.status()["revision"] >= leader.status()["revision"], 30)
    sim.run(3)  # for the writes that waited for that node
    sim.judge()


@scenario
def away_while_one_rejoins(sim):
    """The leader is a new member with the name of a member whose removal the returning node has missed."""
    away, gone, other = remove_unnoticed(sim)
    shutil.rmtree(gone.data)
    gone.start("-join", other.token())
    return_under(sim, away, gone)


@scenario
def away_while_one_is_renamed(sim):
    """The leader has taken the name of a member whose removal the returning node has missed."""
    away, gone, renamed = remove_unnoticed(sim)
    sim.cluster.nodes.remove(gone)
    sim.kill(renamed)
    config = pathlib.Path(renamed.conf)
    config.write_text(config.read_text().replace('name = "%s"' % renamed.name, 'name = "%s"' % gone.name))
    renamed.name = gone.name
    renamed.start()
    sim.until("its row has the name", lambda: [m["name"] for m in renamed.status()["members"]].count(gone.name) == 2,
              30)
    return_under(sim, away, renamed)


@scenario
def unknown_candidate(sim):
    """Only the newest member can win an election, and it needs the vote of a node that has missed its join."""
    c = sim.form(4)
    away, behind, *lost = sim.dice.sample(c.nodes, 4)
    sim.kill(away)
    joiner = c.add("-join", sim.leader().token())
    sim.until("it votes", lambda: behind.status()["voters"] == 5, 30)
    sim.cut_off(behind)
    sim.leader(among=[joiner, *lost]).token()  # an entry that `behind` lacks
    sim.kill(*lost)
    sim.run(5)
    sim.heal()
    sim.start(away)
    same("leader", sim.leader(), joiner)
    sim.judge()


@scenario
def first_use_while_cut(sim):
    """An agent has renewed its SVID at a follower, which is cut off as the new one is used for the first time there. The leader cannot be told; the agent
    is answered all the same, soon: what its workloads have would end meanwhile."""
    sim.form()
    node = sim.dice.choice(sim.followers())
    who, _ = sim.attest(node, "agent")
    csr, key = sim.csr("new")
    renewal = Call(node, "Agent.RenewAgent", {"params": {"csr": csr}}, who=who)
    same("the renewal: %s" % renewal.text, renewal.wait(20), OK)
    new = sim.save_chain("new", renewal.answer["svid"]["cert_chain"]), key
    sim.run(1)
    began, calls = time.monotonic(), [Call(node, "Entry.GetAuthorizedEntries", {}, who=new)]
    sim.run(sim.dice.uniform(0, 0.01))
    sim.cut_off(node)
    calls.append(Call(node, "Entry.GetAuthorizedEntries", {}, who=new))
    for call in calls:
        same("an answer: %s" % call.text, call.wait(30), OK)
    check(time.monotonic() < began + 8, "it took %.1f s" % (time.monotonic() - began))
    sim.heal()
    sim.judge()


@scenario
def clock_ahead_for_minutes(sim):
    """The clock of a server is a year ahead for minutes, at any time of its life: entries that end within that year stay. One that has ended goes."""
    c, now = sim.form(1), int(time.time())
    node = c.nodes[0]

    def paths():
        return {e["spiffe_id"]["path"] for e in answer(node.link().call("Entry.ListEntries", [{}])).get("entries", [])}
    for path, ends in (("/month", now + 30 * 86400), ("/minute", now + 60)):
        entry = new_entry(path)
        entry["entries"][0]["expires_at"] = ends
        same("the entry", Call(node, "Entry.BatchCreateEntry", entry).wait(20), OK)
    sim.run(sim.dice.uniform(0, 1500))
    if sim.dice.random() < 0.5:
        sim.clock(node, 365 * 86400)
        sim.kill(node)
        sim.start(node)
    sim.clock(node, 365 * 86400)
    sim.run(sim.dice.uniform(10, 560))
    sim.clock(node, 0)
    sim.run(4500)  # an hour after a time that was set back, and the next round
    same("what is left", paths(), {"/month"})


@scenario
def one_wrong_clock(sim):
    """V13: one clock of three is off by hours, either way. That node serves on, and its tokens and SVIDs live as long as those of the others."""
    c = sim.form()
    sim.run(3)
    for n, off in enumerate(sim.dice.sample([-6 * 3600, 6 * 3600], 2)):
        node = sim.dice.choice(c.nodes)
        sim.clock(node, off)
        sim.run(sim.dice.choice([0, 3, 20]))
        who, _ = sim.attest(node, "agent%d" % n)
        renewal = Call(node, "Agent.RenewAgent", {"params": {"csr": sim.csr("new%d" % n)[0]}}, who=who)
        same("the renewal", (renewal.wait(20), renewal.text), (OK, ""))
        for what, answered, life in ("an SVID", renewal.answer["svid"], 3600), ("a node's token", node.call("Cluster.Token"), 600):
            left = int(answered["expires_at"]) - time.time()
            check(abs(left - life) < 60, "%s ends in %d s, by a clock that is off by %d s" % (what, left, off))
        kept = node.link().call("Agent.CreateJoinToken", [{"ttl": 60}], metadata=[(NAME + "-request-id", "id%016d" % n), (NAME + "-request-keep", "30")])
        answer(kept, "a change whose request id is kept for a while")
        sim.clock(node, 0)
        sim.run(3)
    sim.judge()


@scenario
def bundle_after_a_power_cut(sim):
    """V8: a node that has lost power, and hears no leader since, serves no bundle that lacks an authority which it had before."""
    c = sim.form()
    sim.run(5)
    node = sim.dice.choice(c.nodes)
    sim.leader().call("LocalAuthority.PrepareX509Authority")
    sim.run(sim.dice.uniform(1, 3))
    before = node.call("Bundle.GetBundle")["x509_authorities"]
    sim.power_cut(*c.nodes)
    sim.start(node)
    sim.until("it goes on alone", node.listens, 60)
    same("authorities", len(node.call("Bundle.GetBundle", {}, "tcp")["x509_authorities"]), len(before))
    sim.judge()


AUTOPILOT = 'autopilot { voters = 3 replace_after = "%ds" stable_for = "1s" }'
SWAP_STEPS = {"planned": "Autopilot is reassigning a vote", "demoted": "change=demoted", "promoted": "change=promoted"}


def voters_at(node):
    return {m["name"] for m in node.status()["members"] if m["voter"]}


def await_three_voters(sim, nodes):
    """The nodes agree on three voters among themselves, and every other member is a spare."""
    def settled():
        try:
            seen = [{m["name"]: "voter" if m["voter"] else m["role"] for m in n.status()["members"]} for n in nodes]
        except (OSError, Fail):
            return False
        voters = {name for name, role in seen[0].items() if role == "voter"}
        return (all(roles == seen[0] for roles in seen) and set(seen[0].values()) == {"voter", "spare"}
                and len(voters) == 3 and voters <= {n.name for n in nodes})
    sim.until("three live voters among %s" % [n.name for n in nodes], settled, 60, every=0.5)


def interrupt_swap(sim, step, victim_role):
    """Fails a voter, and hits the leader or the candidate when the swap reaches `step`. -> whether it did"""
    nodes, leader = sim.cluster.nodes, sim.leader()
    old = sim.dice.choice([n for n in nodes if n.name in voters_at(leader) and n is not leader])
    mark = leader.mark()
    sim.dice.choice([sim.kill, sim.cut_off])(old)
    sim.run(1.9)
    end = time.monotonic() + 5
    while SWAP_STEPS[step] not in leader.log(mark) and time.monotonic() < end:
        sim.run(0.004)
    planned = re.search(r"is reassigning a vote.* to=(\S+)", leader.log(mark))
    if planned:
        victim = next(n for n in nodes if n.name == planned[1]) if victim_role == "candidate" else leader
        sim.run(sim.dice.choice([0, sim.dice.uniform(0, 0.02)]))
        if victim_role == "transfer":
            Call(leader, "Cluster.Transfer", {}).wait(20)
        else:
            sim.dice.choice([sim.kill, sim.power_cut])(victim)
        if victim_role == "leader":  # two of the three voters are down, so one must return
            sim.run(sim.dice.uniform(0, 3))
            sim.start(victim)
    await_three_voters(sim, [n for n in sim.cluster.up() if n is not old])
    sim.recover()
    await_three_voters(sim, nodes)
    sim.run(1.5)  # the spares become stable
    return bool(planned)


@scenario
def autopilot_swap(sim):
    """A voter is killed or cut off. At a step of its replacement, the leader or the candidate dies, or leadership
    moves. The cluster always ends with three live voters, and loses no write."""
    c = sim.form(5, cluster=AUTOPILOT % 2, log="INFO")
    await_three_voters(sim, c.nodes)
    world.sim_network(3 * MS, 8 * MS)  # each step of a swap lasts long enough to be hit
    load = Load(c.nodes, threads=1, pause=0.5, patience=120)
    sim.run(2)
    cases = zip(sim.dice.sample(list(SWAP_STEPS), 3), ("leader", "candidate", "transfer"))
    hit = ["%s/%s" % case for case in cases if interrupt_swap(sim, *case)]
    check(hit, "no swap was interrupted")
    sim.judge(load.stop())
    sim.note = " ".join(hit)


@scenario
def autopilot_old_voter_returns(sim):
    """The only candidate freezes between the two steps of a swap. The old voter gets its vote back when it
    returns, and the candidate's pending promotion delays that by one catch-up round at most."""
    c = sim.form(4, cluster=AUTOPILOT % 2, log="INFO")
    await_three_voters(sim, c.nodes)
    world.sim_network(3 * MS, 8 * MS)
    leader, spare = sim.leader(), c.nodes[3]
    old, mark = next(n for n in c.nodes if n is not leader), leader.mark()
    sim.cut_off(old)
    sim.until("the swap begins", lambda: SWAP_STEPS["planned"] in leader.log(mark), 20, every=0.004)
    sim.pause(spare)  # unlike a dead process, it keeps its connections, so its promotion begins
    sim.until("two voters are left", lambda: len(voters_at(leader)) == 2, 10)
    leader.cli("cluster", "autopilot", "pause")  # a swap that has begun is completed even so
    sim.heal()
    sim.until("the old voter votes again", lambda: old.name in voters_at(leader), 8, every=0.25)
    await_three_voters(sim, [n for n in c.nodes if n is not spare])
    sim.kill(spare)
    sim.judge()


@scenario
def autopilot_calm(sim):
    """A link that flaps every second, a rolling restart, and clocks that jump by a day cause no swap."""
    c = sim.form(4, cluster=AUTOPILOT % 10, log="INFO")
    await_three_voters(sim, c.nodes)
    leader, voters = sim.leader(), voters_at(c.nodes[0])
    other = sim.dice.choice([n for n in c.nodes if n.name in voters and n is not leader])
    for _ in range(12):
        sim.cut(leader, other)
        sim.run(1)
        sim.heal()
        sim.run(1)
    for node in c.nodes:
        same("exit status", node.stop(), 0)
        sim.run(sim.dice.uniform(0, 3))
        sim.recover()
        sim.run(2)
    sim.kill(other)
    sim.run(3)
    for node in c.nodes:
        sim.clock(node, 24 * 3600)
    sim.run(2)
    sim.recover()
    sim.run(3)
    same("voters", voters_at(c.nodes[0]), voters)
    check(not any(SWAP_STEPS["planned"] in n.log() for n in c.nodes), "a swap has begun")
    sim.judge()
