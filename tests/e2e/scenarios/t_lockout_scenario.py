# SPDX-License-Identifier: Apache-2.0
"""The promise itself: no sequence of ordinary events costs a machine its identity, or leaves access that was withdrawn.

A seed draws an installation and a sequence of events. Each event heals its own fault, and the operator follows the
manual. Nobody helps our agents or a partner: like systemd, the test only restarts an agent that has exited.

Some seeds have a Trefoil partner, and absences of hours, days or weeks. SPIRE's agents cannot return after those, and
they ignore the moved clock. So such a seed begins in the past, its last absence ends in the present, and the operator
then enrolls SPIRE's agents.

LOCKOUT_SEEDS=100-299 registers those seeds. LOCKOUT_EVENTS=a,b replaces the drawn events; an absence needs its hours,
as in everything_is_off:720. A failure prints the steps.
"""
import glob
import json
import os
import random
import re
import shutil
import time

from caller_rights import Clock
from cluster import Node
from fleet import Balancer
from lib import (OUR_AGENT, OWN_UID, SERVER, TD, Fail, Process, accepts, check, create_entry, free_port, same, test,
                 tool, until)
from offline_root import Pki, bootstrapped, read
from partners import states
from rotations import Rotation, bundle_keys
from sites import ENDPOINT, Address, Site as Partner
from spire import Host
from workloads import ask, names

CI_SEEDS = "1-6"  # these draw each kind and each length of absence
EVENTS_IN_A_RUN = 6
HOUR, DAY = 3600, 24 * 3600
ID = "spiffe://%s/" % TD
SHORT_AGENT_TTL_S, SHORT_CA_TTL_S = 60, 150
EXPOSURE_S = 3  # agents meet a faulty server for so long
ABSENCE_HOURS = 5, 3 * 24, 3 * 7 * 24  # all absences of a run together stay below max_absence
POP_DAYS = 365
OURS, STOCK = ("ours", "ours-spare", "ours-pop"), ("stock", "stock-spare")
QUICK_POLLS = {"TREFOIL_SET": "federation.poll_ms=2000"}
EVENTS, ABSENCES = [], []


def event(weight, applies=lambda site: True):
    def register(function):
        EVENTS.append((function, weight, applies))
        return function
    return register


def absence(function):
    ABSENCES.append(function)
    return function


def draw_plan(seed, may_be_absent):
    """Returns (function, hours) for each event. The function None stands for an event that is drawn at its turn."""
    named = {function.__name__: function for function in ABSENCES + [row[0] for row in EVENTS]}
    chosen = [name.partition(":") for name in os.environ.get("LOCKOUT_EVENTS", "").split(",") if name]
    if chosen:
        return [(named[name], int(hours or 0)) for name, _, hours in chosen if may_be_absent or not hours]
    dice, plan = random.Random("absences %d" % seed), [(None, 0)] * EVENTS_IN_A_RUN
    if may_be_absent and dice.random() < 0.6:
        for i, function in zip(dice.sample(range(EVENTS_IN_A_RUN), 2), dice.sample(ABSENCES, 2)):
            plan[i] = function, dice.choice(ABSENCE_HOURS)
    return plan


def replace_in(path, pattern, new):
    text = re.sub(pattern, new, read(path))
    with open(path, "w") as f:
        f.write(text)


def identities(agent):
    """None if the agent does not answer."""
    try:
        got = ask(agent) if accepts(agent.sock) else None
    except (OSError, Fail):
        return None
    return set(names(got)) if isinstance(got, bytes) else None


class Site:
    """The servers, the agents, and what the operator expects of them."""

    def __init__(self, w, seed):
        self.w, self.dice, self.steps = w, random.Random(seed), []
        self.shape = self.dice.choice(["single"] * 2 + ["imported"] + ["cluster"] * 3 + ["short-ca"])
        self.is_cluster, self.is_short = self.shape in ("cluster", "short-ca"), self.shape == "short-ca"
        self.plan = draw_plan(seed, self.shape in ("single", "cluster"))  # an imported CA signs no handovers
        self.clock, self.agent_clock = Clock(w), Clock(w, "agent-clock")
        self.true_clock, self.offset = Clock(w, "true-clock"), 0
        self.advance(-HOUR * sum(hours for _, hours in self.plan))
        os.environ.update(self.true_clock.env)  # for commands and the partner
        self.partner = Partner(w, "partner", env=QUICK_POLLS) if self.offset else None
        self.endpoints, self.is_partner_withdrawn = Balancer([]), False
        self.server_env = self.clock.env | (QUICK_POLLS if self.partner else {})
        self.plugins = Pki(w).plugin if self.dice.random() < 0.5 and not self.is_short else ""
        self.has_old_backup = self.shape in ("single", "cluster") and self.dice.random() < 0.3
        self.steps.append("%s%s" % (self.shape, " with an upstream CA" if self.plugins else ""))
        self.agents, self.agent_ids, self.started_at, self.away, self.withdrawn = {}, {}, {}, set(), {}
        self.entries, self.deleted, self.seen_gone = set(), set(), {}
        self.nodes, self.n_made, self.backup = [], 0, None
        self.began, self.checked_at, self.backup_expires_at = time.monotonic(), 0, 0

    # --- the installation ---

    def install(self):
        self.w.pop_authority(POP_DAYS)
        self.start_cluster() if self.is_cluster else self.start_single()
        self.balancer = Balancer(self.nodes)
        for name in OURS:
            self.enroll(name)
        if self.partner:
            self.federate()
        self.converge()
        if self.shape == "imported":
            self.server().move()
        if self.has_old_backup:  # its records expire soon, unlike the agents' later SVIDs
            self.take_backup()
            self.backup_expires_at = time.monotonic() + SHORT_AGENT_TTL_S
        if self.has_old_backup or self.is_cluster:
            self.use_defaults()

    def advance(self, seconds):
        self.offset += seconds
        for clock in self.clock, self.agent_clock, self.true_clock:
            clock.set(self.offset)

    def new_endpoint(self):
        if not self.partner:
            return ""
        self.endpoints.servers.append(Address("127.0.0.1", free_port()))
        return "federation { %s }" % ENDPOINT % self.endpoints.servers[-1].port

    def federate(self):
        self.partner.start()
        url = "https://127.0.0.1:%d" % self.endpoints.port
        own_file = self.w.write("own.json", self.operate("federation", "export", "-url", url))
        partner_file = self.partner.cli("federation", "export", "-url", self.partner.url)
        self.operate("federation", "add", self.partner.td, self.w.write("partner.json", partner_file), "-yes")
        status, _, err = self.partner.cli("federation", "add", TD, own_file, "-yes", code=None)
        check(status == 0 or "the server keeps trying" in err, err)  # as during an election

    def start_single(self):
        host = Host(self.w, "server", ttl="%ds" % SHORT_AGENT_TTL_S if self.has_old_backup else "1h",
                    plugins=self.plugins)
        replace_in(host.conf, "DEBUG", "INFO")
        replace_in(host.conf, r' default_x509_svid_ttl = ".*?"', "")
        if self.shape == "imported":
            host.start(60)
        replace_in(host.conf, r"(?m)^server \{", "server {\n" + self.new_endpoint())
        host.env.update(self.server_env)
        self.nodes.append(host if host.alive() else host.runs(SERVER))

    def start_cluster(self):
        self.plugins += '\nNodeAttestor "x509pop" { plugin_data { ca_bundle_path = "%s/pop-ca.pem" } }' % self.w.dir
        self.settings = 'agent_ttl = "%ds"' % SHORT_AGENT_TTL_S if self.has_old_backup else ""
        if self.is_short:
            self.settings = 'ca_ttl = "%ds"' % SHORT_CA_TTL_S
        self.spread = "10m" if self.is_short or self.dice.random() < 0.3 else "1s"  # whether the cluster is young
        self.nodes.append(self.new_node().start("-bootstrap"))
        self.fill_cluster()
        for node in self.nodes if self.spread == "1s" else ():
            node.await_own_authorities()

    def new_node(self):
        self.n_made += 1
        return Node(self.w, "n%d" % self.n_made, server=self.settings + "\n" + self.new_endpoint(), spread=self.spread,
                    plugins=self.plugins, env=self.server_env, log="INFO")

    def fill_cluster(self):
        while len(self.nodes) < 3:
            node = self.new_node().start("-join", self.operate("cluster", "token").split(": ")[1].strip())
            self.nodes.append(node)
            self.wait("%s votes" % node.name, lambda: node.status()["voters"] == len(self.nodes), 60)
            if hasattr(self, "balancer"):
                self.balancer.servers.append(node)

    def use_defaults(self):
        if self.is_short:
            return
        self.settings, self.spread = "", "10m"
        for node in self.nodes:
            replace_in(node.conf, r'agent_ttl = ".*?"', "")
            replace_in(node.conf, r'authority_spread = ".*?"', "")
            node.stop()
            node.start()
        self.let_pass(SHORT_AGENT_TTL_S / 3 if self.has_old_backup else 0)
        self.wait("all agents have long SVIDs", lambda: all(
            int(agent["x509svid_expires_at"]) > time.time() + self.offset + HOUR / 2
            for agent in json.loads(self.operate("agent", "list", "-output", "json"))["agents"]), 60)

    def enroll(self, name):
        server, is_ours = self.server(), name.startswith("ours")
        pop = self.w.pop_certificate(name, POP_DAYS) if name.endswith("pop") else None
        bundle = self.w.write(name + "-bootstrap.pem", self.operate("bundle", "show"))
        agent = bootstrapped(self.w, self.balancer, bundle, name, OUR_AGENT if is_ours else None, pop=pop)
        replace_in(agent.conf, "DEBUG", "INFO")
        replace_in(agent.conf, "experimental.*", "" if is_ours else 'experimental { sync_interval = "2s" }')
        agent.env.update(self.agent_clock.env if is_ours else {})
        if not is_ours:
            self.w.servers.append(agent)  # a failure shows its log
        self.agents[name] = agent.start(None if pop else server.cli("token", "generate").split()[1])
        listed = json.loads(server.cli("agent", "list", "-output", "json"))["agents"]
        self.agent_ids[name], = {ID + a["id"]["path"][1:] for a in listed} - set(self.agent_ids.values())
        create_entry(server, "all", self.agent_ids[name], "unix:uid:4242")
        self.backup = None  # the manual asks for a new one

    # --- the operator and systemd ---

    def server(self):
        return next(node for node in self.nodes if node.alive())

    def operate(self, *words, also_fine=None):
        """Repeats a command until it succeeds, as during an election."""
        last = []

        def succeeds():
            last[:] = self.server().cli(*words, code=None, entry_warnings=True)
            return last[0] == 0 or also_fine is not None and re.search(also_fine, last[1] + last[2])
        try:
            self.wait(" ".join(words), succeeds, 60)
        except Fail as failure:
            raise Fail("%s\n%s" % (failure, last)) from None
        return last[1]

    def restart_agents(self):
        for name, agent in self.agents.items():
            if name not in self.away and not agent.alive() and time.monotonic() > self.started_at.get(name, 0) + 2:
                self.started_at[name] = time.monotonic() + (20 if name in self.withdrawn else 0)
                agent.spawn()

    def wait(self, what, condition, seconds):
        return until(what, lambda: self.restart_agents() or condition() or time.sleep(0.2), seconds)

    def let_pass(self, seconds):
        end = time.monotonic() + seconds
        self.wait("%d s pass" % seconds, lambda: self.check_deletions() or time.monotonic() > end, seconds + 30)

    def start_nodes(self):
        for node in self.nodes:
            if not node.alive():
                node.spawn()
        for node in self.nodes:
            self.wait(node.name + " listens", node.listens, 60)

    def boot(self, nodes):
        """A start beside a fault, which may be refused."""
        for node in nodes:
            node.spawn()
        end = time.monotonic() + 10
        self.wait("the start", lambda: all(n.listens() or not n.alive() for n in nodes) or time.monotonic() > end, 30)
        self.let_pass(EXPOSURE_S)

    def take_backup(self):
        self.n_made += 1
        node, folder = self.server(), "%s/backup-%d" % (self.w.dir, self.n_made)
        os.mkdir(folder, 0o700)
        self.operate("snapshot", "save", folder + "/state.snap")
        shutil.copy(node.data + "/keys.json", folder)
        self.backup = folder, node, bundle_keys(node), set(self.entries)

    def withdraw(self, name, verb):
        self.operate("agent", verb, "-spiffeID", self.agent_ids[name], also_fine="not found")
        self.withdrawn[name] = verb

    def withdraw_partner(self):
        self.operate("federation", "delete", "-id", self.partner.td, also_fine="(?i)not ?found")
        self.is_partner_withdrawn = True

    def create(self):
        self.n_made += 1
        name = "w%d" % self.n_made
        self.create_named(name)
        self.entries.add(name)

    def create_named(self, name):
        self.operate("entry", "create", "-entryID", name, "-spiffeID", ID + name, "-parentID", ID + "all", "-selector",
                     OWN_UID, also_fine="(?i)already ?exists")

    def delete(self, name):
        self.operate("entry", "delete", "-entryID", name, also_fine="(?i)not ?found")
        self.entries.discard(name)
        self.deleted.add(name)

    # --- the promise ---

    def check_deletions(self):
        """Our agent never serves again what it has dropped. SPIRE's may, but only while a fault lasts."""
        if not self.deleted or time.monotonic() < self.checked_at + 1:
            return
        self.checked_at = time.monotonic()
        for name, agent in self.agents.items():
            if name.startswith("ours") and (served := identities(agent)):
                gone = self.seen_gone.setdefault(name, set())
                check(not served & gone, "%s serves %s again" % (name, served & gone))
                gone |= self.deleted - served

    def check_agents(self):
        """A new entry reaches every running agent, unless it is banned or evicted. Then it serves nothing."""
        self.create()
        for name in sorted(self.agents.keys() - self.away):
            agent, wanted, last = self.agents[name], None if name in self.withdrawn else self.entries, []

            def is_right():
                self.check_deletions()
                last[:] = [identities(agent)]
                return last[0] == wanted
            try:
                self.wait("%s serves %s" % (name, wanted and sorted(wanted)), is_right, 90)
            except Fail as failure:
                raise Fail("%s; it serves %s\n%s" % (failure, last, agent.log()[-1500:])) from None

    def check_withdrawn_agent(self):
        """A check of a stopped agent proves nothing, so this one tries to return until it gives up."""
        agent = self.agents["ours-spare"]
        agent.kill()
        agent.spawn()
        until("the withdrawn agent exits", lambda: same("what the withdrawn agent serves", identities(agent), None) or
              not agent.alive() or time.sleep(0.2), 90)
        listed = json.loads(self.operate("agent", "list", "-output", "json"))["agents"]
        check(all(a["banned"] for a in listed if ID + a["id"]["path"][1:] == self.agent_ids["ours-spare"]),
              "the withdrawn agent has a record again")

    def check_partner(self):
        """Each side gets the other's current roots by its own polls, unless it has withdrawn from the other."""
        def roots(server, *words):
            status, out, _ = server.cli("bundle", *words, "-output", "json", code=None)
            return sorted(ca["asn1"] for ca in json.loads(out)["x509_authorities"]) if status == 0 else None

        def follows(side, other, td):
            return states(side) == {td: "ok"} and roots(side, "list", "-id", td) == roots(other, "show")

        def await_bundle(side, other, td):
            try:
                self.wait("the bundle of %s is current" % td, lambda: follows(side, other, td) or time.sleep(0.3), 90)
            except Fail as failure:
                raise Fail("%s\n%s" % (failure, side.cli("federation", "status", code=None)[1])) from None

        await_bundle(self.partner, self.server(), TD)
        if self.is_partner_withdrawn:
            same("the partner's state", states(self.server()), {self.partner.td: "withdrawn"})
        else:
            await_bundle(self.server(), self.partner, self.partner.td)

    def converge(self):
        self.away.clear()
        if self.offset == 0 and STOCK[0] not in self.agents:
            if self.partner:
                self.check_agents()  # the servers sign again
            for name in STOCK:
                self.enroll(name)
        self.check_agents()
        if self.partner:
            self.check_partner()
        if self.partner and "ours-spare" in self.withdrawn:
            self.check_withdrawn_agent()

    def run(self):
        self.install()
        for planned, hours in self.plan:
            possible = [(f, weight) for f, weight, applies in EVENTS if applies(self) and planned in (None, f)]
            if hours:
                self.steps.append("%s:%d" % (planned.__name__, hours))
                planned(self, hours * HOUR)
            for function in self.dice.choices(*zip(*possible)) if possible else ():
                self.steps.append(function.__name__)
                function(self)
            if self.dice.random() < 0.4 and "LOCKOUT_EVENTS" not in os.environ:
                self.steps.append("check")
                self.converge()
        if self.is_short:
            self.steps.append("the first CAs expire")
            self.let_pass(max(0, self.began + SHORT_CA_TTL_S + 15 - time.monotonic()))
        self.converge()


def has_default_lifetimes(site):
    return not site.is_short


# --- crashes and clocks ---

@event(2)
def crash_a_server(site):
    site.dice.choice(site.nodes).kill()
    site.let_pass(site.dice.choice([0, 2]))
    site.start_nodes()


@event(1)
def freeze_a_server(site):
    node = site.dice.choice(site.nodes)
    node.freeze()
    site.let_pass(EXPOSURE_S)
    node.resume()


def cut_power(site):
    for process in *site.nodes, *site.agents.values():
        process.kill()
    for cache in site.w.agent_caches():
        shutil.rmtree(cache)


@event(1, has_default_lifetimes)
def power_cut(site):
    cut_power(site)
    site.start_nodes()


@event(2, has_default_lifetimes)
def agents_go_away(site):
    """They return at the next check, or during a command that waits for them."""
    for name in site.dice.sample(sorted(site.agents), 2):
        site.away.add(name)
        site.agents[name].kill()


@event(3, has_default_lifetimes)
def boot_with_a_wrong_clock(site):
    offset = site.dice.choice([-6 * HOUR, -6 * HOUR, -600, -3 * DAY, 6 * HOUR, 2 * DAY])
    site.steps.append("(%+d s)" % offset)
    for node in site.nodes:
        node.kill()
    site.clock.set(site.offset + offset)
    site.boot(site.nodes)
    site.clock.set(site.offset)
    site.start_nodes()


@event(2, has_default_lifetimes)
def step_a_clock(site):
    clock, offset = site.dice.choice([site.clock, site.agent_clock]), site.dice.choice([-6 * HOUR, 6 * HOUR, 2 * DAY])
    site.steps.append("(%s %+d s)" % ("servers" if clock is site.clock else "agents", offset))
    clock.set(site.offset + offset)
    site.let_pass(EXPOSURE_S)
    clock.set(site.offset)


# --- absences ---

def withdraw_unnoticed(site):
    """Sometimes, an agent is banned or evicted while it is off."""
    if "ours-spare" not in site.withdrawn and site.dice.random() < 0.5:
        site.agents["ours-spare"].kill()
        site.away.add("ours-spare")
        site.withdraw("ours-spare", site.dice.choice(["ban", "evict"]))
        site.steps.append("(%s)" % site.withdrawn["ours-spare"])


def run_for(site, seconds):
    """Days pass in two steps, so that the servers replace the keys of both CA slots."""
    n_steps = 2 if seconds > DAY else 1
    for _ in range(n_steps):
        site.advance(seconds // n_steps)
        site.check_agents()


@absence
def an_agent_is_off(site, seconds):
    """It returns at the next check."""
    name = site.dice.choice(["ours", "ours-pop"])
    site.agents[name].kill()
    site.away.add(name)
    withdraw_unnoticed(site)
    run_for(site, seconds)


@absence
def the_partner_is_off(site, seconds):
    site.partner.kill()
    run_for(site, seconds)
    site.partner.start()


@absence
def all_servers_are_off(site, seconds):
    withdraw_unnoticed(site)
    for node in site.nodes:
        node.kill()
    site.advance(seconds)
    site.let_pass(EXPOSURE_S)
    site.start_nodes()


@absence
def everything_is_off(site, seconds):
    withdraw_unnoticed(site)
    cut_power(site)
    site.partner.kill()
    site.advance(seconds)
    site.start_nodes()
    site.partner.start()


# --- data that is missing ---

@event(3, has_default_lifetimes)
def start_without_the_volume(site):
    node = site.dice.choice(site.nodes)
    node.kill()
    os.rename(node.data, node.data + ".volume")
    os.mkdir(node.data, 0o700)
    site.boot([node])
    node.kill()
    shutil.rmtree(node.data)
    os.rename(node.data + ".volume", node.data)
    site.start_nodes()


@event(2, has_default_lifetimes)
def start_without_the_state_file(site):
    """If the server refuses to start, the operator puts the file back."""
    node, aside = site.dice.choice(site.nodes), "%s/aside-%d" % (site.w.dir, len(site.steps))
    node.stop()
    os.mkdir(aside)
    for path in glob.glob(node.data + "/state.db*"):
        shutil.move(path, aside)
    site.boot([node])
    if not node.alive():
        for path in glob.glob(node.data + "/state.db*"):
            os.unlink(path)
        for path in glob.glob(aside + "/*"):
            shutil.move(path, node.data)
    site.start_nodes()


def restore(site):
    """The manual asks for a backup from after the last change of a CA, and for the later changes to be repeated."""
    if site.backup is None or site.backup[1] not in site.nodes or site.backup[2] != bundle_keys(site.server()):
        site.converge()
        site.take_backup()
    folder, node, _, saved = site.backup
    for lost in site.nodes:
        lost.kill()
        shutil.rmtree(lost.data)
    site.nodes[:] = [node]
    tool(SERVER, "snapshot", "restore", folder + "/state.snap", "-keys", folder + "/keys.json", "-config", node.conf)
    site.seen_gone.clear()
    deleted, site.deleted = site.deleted, set()
    site.start_nodes()
    for name, verb in site.withdrawn.items():
        site.withdraw(name, verb)
    if site.is_partner_withdrawn:
        site.withdraw_partner()
    for name in sorted(saved & deleted):
        site.delete(name)
    for name in sorted(site.entries - saved):
        site.create_named(name)
    site.deleted = deleted


def grow_again(site):
    if site.is_cluster:
        site.converge()
        site.fill_cluster()


@event(1, has_default_lifetimes)
def take_a_backup(site):
    site.take_backup()


@event(1, has_default_lifetimes)
def lose_all_servers(site):
    restore(site)
    grow_again(site)


@event(2, has_default_lifetimes)
def lose_all_servers_and_rotate(site):
    site.let_pass(max(0, site.backup_expires_at - time.monotonic()))
    site.converge()
    agents_go_away(site)
    away = set(site.away)
    restore(site)
    site.away |= away
    rotate_the_cas(site)
    grow_again(site)


@event(3, lambda site: site.shape == "cluster")
def lose_a_site(site):
    """The lost members are out of reach, and boot later."""
    site.converge()
    survivor = site.dice.choice(site.nodes)
    lost = [node for node in site.nodes if node is not survivor]
    survivor.cli("cluster", "wait", "-revision", str(max(node.status()["revision"] for node in site.nodes)))
    for node in *lost, survivor:
        node.kill()
    tool(SERVER, "cluster", "recover", "-dataDir", survivor.data, "-yes")
    site.nodes[:] = [survivor]
    site.start_nodes()
    site.delete(site.dice.choice(sorted(site.entries)))
    site.converge()
    site.boot(lost)
    survivor.kill()
    site.let_pass(EXPOSURE_S)
    site.start_nodes()
    site.converge()
    for node in lost:
        node.kill()
    site.backup = None
    site.fill_cluster()


# --- the operator's commands ---

@event(3, has_default_lifetimes)
def rotate_the_cas(site):
    """The pauses for workloads are shortened. JWT keys would wait for their tokens, and concern no agent. With a bundle
    endpoint, a planned rotation would wait ten minutes for its clients."""
    flags = ("-emergency", "-agentWait", "150s") if site.partner else ("x509",)
    rotation, end = Rotation(site.w, site.server(), *flags, "-yes"), time.monotonic() + 8
    site.wait("the rotation waits", lambda: not rotation.alive() or not site.away or time.monotonic() > end, 30)
    site.away.clear()
    site.wait("the rotation exits", lambda: not rotation.alive(), 180)
    rotation.finishes()


@event(2)
def delete_an_entry(site):
    site.create()
    site.delete(site.dice.choice(sorted(site.entries)))


def spare_agents(site):
    return sorted(name for name in site.agents if name.endswith("spare") and name not in site.withdrawn)


@event(2, spare_agents)
def withdraw_an_agent(site):
    site.withdraw(site.dice.choice(spare_agents(site)), site.dice.choice(["ban", "evict"]))


@event(2, lambda site: site.partner and not site.is_partner_withdrawn)
def withdraw_the_partner(site):
    site.withdraw_partner()


@event(1, lambda site: site.is_cluster)
def run_a_drill(site):
    """It may refuse to start, or fail. The partitions are shortened."""
    flags = site.dice.choice([("transfer",), ("isolate", "-duration", "15s"), ("no-quorum", "-duration", "15s")])
    drill = Process(site.w, "drill", [SERVER, "drill", "failover", *flags, "-rounds", "1", "-yes", "-socketPath",
                                      site.server().sock]).spawn()
    site.wait("the drill exits", lambda: not drill.alive(), 180)


@event(1)
def purge_agents(site):
    site.operate("agent", "purge")


@event(1, lambda site: site.shape == "cluster")
def replace_a_node(site):
    node = site.dice.choice(site.nodes)
    node.kill()
    site.nodes.remove(node)
    site.away.clear()
    site.operate("cluster", "remove", node.name, "-yes", also_fine="not a member")
    site.fill_cluster()


def scenario(w, seed):
    site = Site(w, seed)
    try:
        site.run()
    except Fail as failure:
        raise Fail("after %s: %s" % (", ".join(site.steps), failure)) from None
    w.note = ", ".join(site.steps)


FIRST, LAST = map(int, os.environ.get("LOCKOUT_SEEDS", CI_SEEDS).split("-"))
for number in range(FIRST, LAST + 1):
    test("lockout-seed-%d" % number, agent=True, cli=True, limit=600)(lambda w, seed=number: scenario(w, seed))
