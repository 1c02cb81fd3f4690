# SPDX-License-Identifier: Apache-2.0
"""Printed advice is safe to follow: it rests on no guess, and a shell reads its commands as intended."""
import json
import os
import re
import shlex
import time

from cluster import Cluster
from history import recording
from lib import OUR_AGENT, OWN_UID, TD, check, has, same, test, tool, until
from workloads import DELEGATED, ask, field, served

ID = "spiffe://" + TD
SERVICE = 4711


class Host:
    """An agent with a delegate, which can ask for the identities of any selectors."""

    def __init__(self, w):
        self.server = recording(w.server().start())
        os.mkdir(w.dir + "/public")
        self.admin = w.dir + "/admin.sock"
        self.agent = w.agent(self.server, binary=OUR_AGENT, agent='admin_socket_path = "%s" '
                             'authorized_delegates = ["%s/delegate"]' % (self.admin, ID))
        self.agent.sock = w.dir + "/public/api.sock"
        self.agent.argv += ["-socketPath", self.agent.sock]
        self.agent.start(self.server.cli("token", "generate", "-spiffeID", ID + "/host").split()[1])
        self.create("delegate", OWN_UID)
        served(self.agent, "delegate")

    def create(self, name, selector, parent="/host"):
        self.server.cli("entry", "create", "-entryID", name, "-spiffeID", ID + "/" + name, "-parentID", ID + parent,
                        "-selector", selector)

    def fetch(self, selector):
        kind, value = selector.split(":", 1)
        return ask(self.agent, DELEGATED + "SubscribeToX509SVIDs", field(1, field(1, kind) + field(2, value)),
                   path=self.admin)

    def await_state(self, name, state):
        until("/%s is %s" % (name, state), lambda: state in self.server.cli("holders", "/" + name), 30)

    def unused(self, name, selector):
        self.create(name, selector)
        self.await_state(name, "unused")

    def used(self, name, selector):
        self.create(name, selector)
        until("the workload gets /" + name, lambda: self.fetch(selector), 30)
        self.await_state(name, "in use")

    def refusal(self, selector):
        def listed():
            all_refusals = json.loads(self.server.cli("agent", "refusals", "-output", "json"))["refusals"]
            return not self.fetch(selector) and [r for r in all_refusals if r["selectors"] == [selector]]
        return until("the refusal of " + selector, listed, 30)[0]


def gives_identity(text):
    return re.search(r"entry (edit|update|create) -|history undo \d", text)


@test("advice-nearest-entry", slow=True)
def nearest_entry(w):
    """Only an evident mistake in an unused entry gets a command, and that command harms no other workload."""
    host = Host(w)
    host.unused("search", "unix:uid:3020")
    host.used("checkout", "unix:uid:4777")
    for selector, nearest in ("unix:uid:3002", "search"), ("unix:uid:8", "search"), ("unix:uid:7477", "checkout"):
        refusal = host.refusal(selector)
        same("the entry nearest to " + selector, refusal["nearest"]["entry_id"], nearest)
        same(refusal["remedy"], bool(gives_identity(refusal["remedy"])), selector == "unix:uid:3002")
    command = re.search("`trefoil (entry edit .*?)`", host.refusal("unix:uid:3002")["remedy"])[1]
    host.server.cli(*shlex.split(command))
    until("the workload gets its identity", lambda: b"/search" in host.fetch("unix:uid:3002"), 30)
    check(b"/checkout" in host.fetch("unix:uid:4777"), "the other workload has lost its identity")


@test("advice-no-guess", slow=True)
def no_guess(w):
    host = Host(w)
    s, advice = host.server, {}
    host.unused("neighbor", "unix:user:web-a")
    advice["a similar name"] = host.refusal("unix:user:web-b")["remedy"]

    host.unused("left", "unix:gid:2134")
    host.unused("right", "unix:gid:1243")
    advice["two entries"] = host.refusal("unix:gid:1234")["remedy"]

    host.unused("wanted", "unix:uid:5678")
    host.refusal("unix:uid:6578")
    advice["two workloads"] = host.refusal("unix:uid:5687")["remedy"]

    for name in "old", "older":
        host.create(name, "unix:uid:9000")
        s.cli("entry", "delete", "-entryID", name)
    advice["two deleted entries"] = host.refusal("unix:uid:9000")["remedy"]

    # This agent reports no workloads, like SPIRE's.
    link = s.link(w.attest(s, "other", s.cli("token", "generate", "-spiffeID", ID + "/other").split()[1])[0])
    host.create("elsewhere", "unix:group:db", "/other")
    link.call("Entry.GetAuthorizedEntries", [{}])
    advice["another agent's entry"] = host.refusal("unix:group:db")["remedy"]

    def explained(name):
        return s.cli("explain", "/" + name, "-selector", "unix:uid:1", code=1)
    host.await_state("delegate", "in use")
    advice["explain, in use"], advice["explain, unknown use"] = explained("delegate"), explained("elsewhere")
    has("explain, unused", explained("neighbor"), "entry edit -entryID neighbor -selector TYPE:VALUE`")

    host.unused("monthly", "unix:supplementary_gid:3020")
    check(gives_identity(host.refusal("unix:supplementary_gid:3002")["remedy"]), "no command before the restart")
    created = time.time()
    until("the entry is older than the next server", lambda: time.time() > created + 3, 10)
    s.stop()
    s.start()
    host.await_state("monthly", "unused")
    advice["a restart may have erased a use"] = host.refusal("unix:supplementary_gid:3002")["remedy"]
    same("advice that grants access", {case: text for case, text in advice.items() if gives_identity(text)}, {})


@test("advice-parents")
def parents(w):
    """A tie between agents gets no suggestion, and the advice for a banned agent says what it risks."""
    s = w.server().start()
    for name in "web1", "web2":
        w.attest(s, name, s.cli("token", "generate", "-spiffeID", ID + "/host/" + name).split()[1])

    def warning(parent):
        return s.cli("entry", "create", "-spiffeID", ID + "/app", "-parentID", ID + "/host/" + parent, "-selector",
                     "unix:uid:1", code=None, entry_warnings=True)[2]
    has("one near agent", warning("web01"), "Did you mean /host/web1?")
    check("Did you mean" not in warning("web3"), "a tie gets a suggestion")
    s.cli("agent", "ban", "-name", "web2")
    has("a banned agent", warning("web2"), "Only if you trust the machine again, run `trefoil agent evict")


@test("advice-quoted-paths", needs="root")
def quoted_paths(w):
    """The commands for root work in a shell, with a path that needs quotes."""
    def follow(text, beginning):
        command = re.search("`(%s .*?)`" % beginning, text)[1]
        check(all(word.startswith(odd) for word in shlex.split(command.replace("--reference=", "")) if "/" in word),
              "the shell splits a path in: " + command)
        tool("sh", "-c", command)

    odd, s = w.dir + "/a b;c", Cluster(w, 1).leader()
    s.stop()
    os.mkdir(odd)
    os.rename(s.data, odd + "/data")
    with open(s.conf, encoding="ascii") as file:
        w.write(s.conf, file.read().replace(s.data, odd + "/data"))
    for path in w.dir, s.conf, os.path.dirname(s.sock), odd, odd + "/data":
        os.chown(path, SERVICE, SERVICE)
    s.argv = ["setpriv", "--reuid=%d" % SERVICE, "--regid=%d" % SERVICE, "--clear-groups", "--", *s.argv]
    for command in "chown %d" % SERVICE, "chown -R":  # first for the keys, and then for the rest
        mark = s.mark()
        check(s.spawn().exit_code() != 0, "the server starts with root's files")
        follow(s.log(mark), command)
    s.start()

    os.mkdir(odd + "/upstream", 0o700)
    text = s.cli("upstreamauthority", "use", odd + "/upstream", code=None)[2]
    has("the advice", text, "`chgrp -R trefoil '%s/upstream'`" % odd)
    follow(text, "chmod")
