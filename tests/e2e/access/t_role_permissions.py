# SPDX-License-Identifier: Apache-2.0
"""Each permission works through each command that docs/operate/roles.md names for it, and through no other."""
import itertools
import json
import re

from apply_files import ID, PARTNER, bundle_of, entries_file, entry, relationship
from cluster import Cluster
from lib import ROOT, check, has, same, test
from logins import Laptop
from roles import RoleCaller, set_role
from terminal import Terminal

NARROW = {"-path": "/team/", "-parent": "/node", "-agent": "/spire/agent/join_token/", "-federatesWith": PARTNER,
          "-dns": "*.team.example"}
WIDE = {**NARROW, "-path": "/", "-parent": "/", "-agent": "/spire/agent/"}
ENTRY = "-spiffeID %s/team/web -parentID %s/node -selector unix:uid:{n}" % (ID, ID)
ENDPOINT = "-trustDomain %s -bundleEndpointURL https://127.0.0.1:1/{n} -bundleEndpointProfile https_web" % PARTNER
TABLES = {"entry show", "agent list", "federation list", "localauthority x509 show", "localauthority jwt show"}

# Command -> its arguments, and a text of its result in every format. Objects provides each {name}.
CASES = {
    "entry show": ("", "/team/web"),
    "entry count": ("", ""),
    "export entries": ("", "/team/web"),
    "holders": ("", "/team/web"),
    "explain": ("-spiffeID %s/team/web" % ID, "/team/web"),
    "entry create": (ENTRY, "/team/web"),
    "entry edit": ("-entryID {entry} -hint edited", "/team/web"),
    "entry update": ("-entryID {entry} " + ENTRY, "/team/web"),
    "entry delete": ("-entryID {entry}", ""),
    "diff": ("-set a -f {file}", "create"),
    "apply": ("-set a -f {file} -yes", "revision"),
    "history": ("", "on n1"),
    "history show": ("{change}", "on n1"),
    "history diff": ("-from {change}", "created"),
    "history undo": ("{change} -yes", "revision"),
    "agent list": ("{enrolled}", "join_token"),
    "agent count": ("", ""),
    "agent show": ("-spiffeID {agent}", "join_token"),
    "agent ban": ("-spiffeID {agent}", ""),
    "agent evict": ("-spiffeID {agent}", ""),
    "token generate": ("-spiffeID %s/team/host{n}" % ID, "-"),
    "agent token": ("-spiffeID %s/team/host{n}" % ID, "agent1."),
    "x509 mint": ("-spiffeID %s/team/minted" % ID, "MII"),
    "jwt mint": ("-spiffeID %s/team/minted -audience a" % ID, "eyJ"),
    "federation status": ("{related}", PARTNER),
    "federation export": ("-url https://a.test", "no bundle endpoint"),
    "federation add": ("%s {exported} -yes" % PARTNER, "the relationship is stored"),
    "federation list": ("{related}", PARTNER),
    "federation show": ("{related} -trustDomain " + PARTNER, PARTNER),
    "federation create": ("{unrelated} " + ENDPOINT, PARTNER),
    "federation update": ("{related} " + ENDPOINT, PARTNER),
    "federation refresh": ("{related} -id " + PARTNER, "failed to refresh bundle"),
    "federation delete": ("{related} -id " + PARTNER, ""),
    "bundle list": ("{trusted}", PARTNER),
    "bundle count": ("{trusted}", ""),
    "bundle set": ("-yes -format spiffe -path {bundle} -id spiffe://" + PARTNER, ""),
    "bundle delete": ("{trusted} -id spiffe://" + PARTNER, ""),
    "status": ("", "n1"),
    "cluster status": ("", "n1"),
    "cluster wait": ("-members 1", ""),
    "ca list": ("", "active"),
    "localauthority x509 show": ("", ""),
    "localauthority jwt show": ("", ""),
}
# The files differ from the server, the entry's parent is no agent, and nothing listens at the partner's URL.
EXIT_CODES = {"diff": 3, "explain": 1, "federation refresh": 1, "federation export": 1, "federation add": 2}


def manual():
    """Permission -> (its commands with the implied ones, required flags, optional flags)."""
    with open(ROOT + "/docs/operate/roles.md") as page:
        rows = re.search(r"^\| `-allow`.*?\n.*?\n(.*?)\n\n", page.read(), re.S | re.M)[1].splitlines()
    cells = [[re.findall("`([^`:][^`]*)`", cell) for cell in row.split("|")[1:5]] for row in rows]
    table = {name: rest for (name,), *rest in cells}
    for name, (commands, _, _) in table.items():
        if name.endswith(":read"):
            for wider in {"read", name.replace(":read", ":write")} & set(table):
                table[wider][0] += [command for command in commands if command not in table[wider][0]]
    return table


class Objects:
    """As an administrator, creates what a case needs. Files and changes are of the kind that `permission` covers."""

    def __init__(self, node):
        self.node, self.world, self.numbers = node, node.world, itertools.count(1)
        self.permission, self.attested = "read", None
        self.change()
        self.agent()

    def __getitem__(self, name):
        return getattr(self, name)() or ""

    def run(self, line, **more):
        return self.node.cli(*line.format_map(self).split(), **more)

    def n(self):
        return next(self.numbers)

    def entry(self):
        return json.loads(self.run("entry create -output json " + ENTRY))["results"][0]["entry"]["id"]

    def agent(self):
        if not self.attested or self.run("agent show -spiffeID " + self.attested, code=None)[0] != 0:
            self.attested = self.world.attest(self.node, "agent")[1]
        return self.attested

    def enrolled(self):
        self.agent()

    def related(self):
        self.run("federation create " + ENDPOINT, code=None)

    def unrelated(self):
        self.run("federation delete -id " + PARTNER, code=None)

    def bundle(self):
        return self.world.write("bundle.json", bundle_of(self.node))

    def exported(self):
        keys = [key for key in json.loads(bundle_of(self.node))["keys"] if key["use"] == "jwt-svid"]
        return self.world.write("exported.yaml", relationship(bundle=json.dumps({"keys": keys})))

    def trusted(self):
        self.run("bundle set " + CASES["bundle set"][0])

    def file(self):
        if self.permission.startswith("federation"):
            self.unrelated()
            return self.world.write("partner.yaml", relationship(bundle=bundle_of(self.node)))
        return entries_file(self.world, "a.json", [entry("e%d" % self.n(), spiffe_id=ID + "/team/applied")])

    def change(self):
        if self.permission.startswith("federation"):
            self.run("federation update " + CASES["federation update"][0])
        elif self.permission.startswith("agents"):
            self.run("agent evict -spiffeID {agent}")
            self.agent()
        else:
            self.entry()
        return max(map(int, re.findall(r"(?m)^ *(\d+) ", self.run("history"))))


def check_allowed(caller, objects, command, form):
    arguments, result = CASES[command]
    words = (command + " " + arguments.format_map(objects)).split()
    what, code = "%s with %s as %s" % (" ".join(words), objects.permission, form), EXIT_CODES.get(command, 0)
    if command == "federation export" and form == "pretty":
        form = "yaml"
    if form == "terminal":
        shown = Terminal(caller, *words, *(["-output", "table"] if command in TABLES else [])).ends(code)
    else:
        status, out, err = caller.cli(*words, "-output", form, code=None)
        shown = out + err
        same(what + "\n" + shown, status, code)
    has(what, shown, result)
    check(not re.search("(?i)denied", re.sub(".*names are unknown.*", "", shown)), what + "\n" + shown)


@test("role-permissions", slow=True, limit=300)
def permissions(w):
    table = manual()
    with open(ROOT + "/src/store/role.c") as source:
        same("the permissions", set(table), set(re.findall(r'\{ "([^"]+)", PERMIT_', source.read())))
    same("the commands", {command for row in table.values() for command in row[0]}, set(CASES))
    node = Cluster(w, 1, server="ratelimit { attestation = false }").nodes[0]
    objects, member = Objects(node), RoleCaller(w, node, "member")
    set_role(node, "only", "-allow", "read")
    callers = member, Laptop(w).login(node, "-role", "only")
    turns = itertools.cycle(callers)

    for permission, (commands, required, optional) in table.items():
        check(commands, permission + " has no command")
        objects.permission = permission
        objects.change()
        for scope, flags, forms in (WIDE, required, ["pretty"]), (NARROW, required + optional, ["json", "terminal"]):
            set_role(node, "only", "-member", member.id, "-allow", permission, *(f + "=" + scope[f] for f in flags))
            for command, caller, form in itertools.product(commands, callers, forms):
                check_allowed(caller, objects, command, form)
        for command, caller in zip(sorted(set(CASES) - set(commands)), turns):
            if command in ("history", "history show", "history diff") and permission not in ("tokens", "mint"):
                continue  # for a role that reads anything, the history is filtered and not refused
            words = (command + " " + CASES[command][0].format_map(objects)).split()
            status, out, err = caller.cli(*words, code=None)
            check(status == 1 and re.search("role|can be undone|is not in the history", out + err),
                  "%s with %s: exit status %d\n%s%s" % (command, permission, status, out, err))
