# SPDX-License-Identifier: Apache-2.0
"""The promise itself: no sequence of ordinary events costs a machine its identity, or leaves access that was withdrawn.

A seed draws an installation and a sequence of events. Each event heals its own fault, and the operator follows the
manual. Nobody helps an agent: like systemd, the test only restarts one that has exited. All absences are shorter than
an SVID's lifetime.

LOCKOUT_SEEDS=100-299 registers those seeds. LOCKOUT_EVENTS=a,b replaces the drawn events. A failure prints the steps.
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
from lib import OUR_AGENT, OWN_UID, SERVER, TD, Fail, Process, accepts, check, create_entry, test, tool, until
from offline_root import Pki, bootstrapped, read
from rotations import Rotation, bundle_keys
from spire import Host
from workloads import ask, names

CI_SEEDS = "1-6"
EVENTS_IN_A_RUN = 6
HOUR, DAY = 3600, 24 * 3600
ID = "spiffe://%s/" % TD
SHORT_AGENT_TTL_S, SHORT_CA_TTL_S = 60, 150
EXPOSURE_S = 3  # agents meet a faulty server for so long
EVENTS = []


def event(weight, applies=lambda site: True):
    def register(function):
        EVENTS.append((function, weight, applies))
        return function
    return register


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
        self.plugins = Pki(w).plugin if self.dice.random() < 0.5 and not self.is_short else ""
        self.has_old_backup = self.shape in ("single", "cluster") and self.dice.random() < 0.3
        self.steps.append("%s%s" % (self.shape, " with an upstream CA" if self.plugins else ""))
        self.clock, self.agent_clock = Clock(w), Clock(w, "agent-clock")
        self.agents, self.agent_ids, self.started_at, self.away, self.withdrawn = {}, {}, {}, set(), {}
        self.entries, self.deleted, self.seen_gone = set(), set(), {}
        self.nodes, self.n_made, self.backup = [], 0, None
        self.began, self.checked_at, self.backup_expires_at = time.monotonic(), 0, 0

    # --- the installation ---

    def install(self):
        self.start_cluster() if self.is_cluster else self.start_single()
        self.balancer = Balancer(self.nodes)
        self.w.write("bootstrap.pem", self.server().cli("bundle", "show"))
        for name in "ours", "ours-spare", "ours-pop", "stock", "stock-spare":
            self.enroll(name)
        self.converge()
        if self.shape == "imported":
            self.server().move()
        if self.has_old_backup:  # its records expire soon, unlike the agents' later SVIDs
            self.take_backup()
            self.backup_expires_at = time.monotonic() + SHORT_AGENT_TTL_S
        if self.has_old_backup or self.is_cluster:
            self.use_defaults()

    def start_single(self):
        host = Host(self.w, "server", ttl="%ds" % SHORT_AGENT_TTL_S if self.has_old_backup else "1h",
                    plugins=self.plugins)
        replace_in(host.conf, "DEBUG", "INFO")
        replace_in(host.conf, r' default_x509_svid_ttl = ".*?"', "")
        if self.shape == "imported":
            host.start(60)
        host.env.update(self.clock.env)
        self.nodes.append(host if host.alive() else host.runs(SERVER))

    def start_cluster(self):
        self.plugins += '\nNodeAttestor "x509pop" { plugin_data { ca_bundle_path = "%s" } }' % self.w.pop_authority()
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
        return Node(self.w, "n%d" % self.n_made, server=self.settings, spread=self.spread, plugins=self.plugins,
                    env=self.clock.env, log="INFO")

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
            int(agent["x509svid_expires_at"]) > time.time() + HOUR / 2
            for agent in json.loads(self.operate("agent", "list", "-output", "json"))["agents"]), 60)

    def enroll(self, name):
        server, is_ours = self.server(), name.startswith("ours")
        pop = self.w.pop_certificate(name) if name.endswith("pop") else None
        agent = bootstrapped(self.w, self.balancer, self.w.dir + "/bootstrap.pem", name, OUR_AGENT if is_ours else None,
                             pop=pop)
        replace_in(agent.conf, "DEBUG", "INFO")
        replace_in(agent.conf, "experimental.*", "" if is_ours else 'experimental { sync_interval = "2s" }')
        agent.env.update(self.agent_clock.env if is_ours else {})
        if not is_ours:
            self.w.servers.append(agent)  # a failure shows its log
        self.agents[name] = agent.start(None if pop else server.cli("token", "generate").split()[1])
        listed = json.loads(server.cli("agent", "list", "-output", "json"))["agents"]
        self.agent_ids[name], = {ID + a["id"]["path"][1:] for a in listed} - set(self.agent_ids.values())
        create_entry(server, "all", self.agent_ids[name], "unix:uid:4242")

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

    def converge(self):
        """A new entry reaches every agent, unless it is banned or evicted. Then it serves nothing."""
        self.away.clear()
        self.create()
        for name, agent in self.agents.items():
            wanted, last = None if name in self.withdrawn else self.entries, []

            def is_right():
                self.check_deletions()
                last[:] = [identities(agent)]
                return last[0] == wanted
            try:
                self.wait("%s serves %s" % (name, wanted and sorted(wanted)), is_right, 90)
            except Fail as failure:
                raise Fail("%s; it serves %s\n%s" % (failure, last, agent.log()[-1500:])) from None

    def run(self):
        self.install()
        chosen = [name for name in os.environ.get("LOCKOUT_EVENTS", "").split(",") if name]
        for i in range(len(chosen) or EVENTS_IN_A_RUN):
            possible = [(f, weight) for f, weight, applies in EVENTS
                        if applies(self) and (not chosen or f.__name__ == chosen[i])]
            for function in self.dice.choices(*zip(*possible)) if possible else ():
                self.steps.append(function.__name__)
                function(self)
            if self.dice.random() < 0.4 and not chosen:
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


@event(1, has_default_lifetimes)
def power_cut(site):
    for process in *site.nodes, *site.agents.values():
        process.kill()
    for cache in site.w.agent_caches():
        shutil.rmtree(cache)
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
    site.clock.set(offset)
    site.boot(site.nodes)
    site.clock.set(0)
    site.start_nodes()


@event(2, has_default_lifetimes)
def step_a_clock(site):
    clock, offset = site.dice.choice([site.clock, site.agent_clock]), site.dice.choice([-6 * HOUR, 6 * HOUR, 2 * DAY])
    site.steps.append("(%s %+d s)" % ("servers" if clock is site.clock else "agents", offset))
    clock.set(offset)
    site.let_pass(EXPOSURE_S)
    clock.set(0)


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
    """The pauses for workloads are shortened. JWT keys would wait for their tokens, and concern no agent."""
    rotation, end = Rotation(site.w, site.server(), "x509", "-yes"), time.monotonic() + 8
    site.wait("the rotation waits", lambda: not rotation.alive() or not site.away or time.monotonic() > end, 30)
    site.away.clear()
    site.wait("the rotation exits", lambda: not rotation.alive(), 180)
    rotation.finishes()


@event(2)
def delete_an_entry(site):
    site.create()
    site.delete(site.dice.choice(sorted(site.entries)))


@event(2, lambda site: len(site.withdrawn) < 2)
def withdraw_an_agent(site):
    name = site.dice.choice(sorted({"ours-spare", "stock-spare"} - site.withdrawn.keys()))
    site.withdraw(name, site.dice.choice(["ban", "evict"]))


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
