# SPDX-License-Identifier: Apache-2.0
"""The pages with which a user begins: the README, the quick start, and the cluster guide."""
import glob

from defaults import EARLY_FETCH
from lib import ROOT, check_quiet, same, test, until
from page_setups import BY_HAND, GUIDE, INIT, JOIN, VERIFY, first_agent, installed, is_served, new_node, three
from page_text import PageText, commands, compare
from pages import TYPED, types


@test("docs-all-typed")
def all_typed(w):
    pages = ["README.md"] + glob.glob("docs/**/*.md", root_dir=ROOT, recursive=True)
    untested = [path for path in pages if PageText(path).blocks and path not in TYPED]
    same("pages that have commands and no test", untested, [])


@test("docs-notation")
def notation(w):
    found = commands("$ a \\\n    b\nout\n$ cat <<'EOF'\n$ text\nEOF\n$ c")
    same("commands", [tuple(c) for c in found], [("a b", ["out"]), ("cat <<'EOF'\n$ text\nEOF", []), ("c", [])])
    real = "Token: join1.abcdefgh9XYZ\nn2   follower up\nVoters : 3 (survives 1)\n"
    shown = ["Voters  : 5 (...)", "...", "n1 leader up", "Token: join1.Cg0xMC4w..."]
    same("a match", compare(shown, real), ([], {"join1.Cg0xMC4w...": "join1.abcdefgh9XYZ"}))
    for wrong in ["n1 leader down"], ["Voters : 3"], ["Members : 3 (survives 1)"]:
        same("a line that differs", compare(wrong, real)[0], wrong)
    same("a line that occurs too seldom", compare(["n1 leader up"] * 2, real)[0], ["n1 leader up"])


def check_outlives_svid(host, readme):
    """The example's server must present each renewed certificate."""
    def serial(command):
        return host.run(command + " | openssl x509 -noout -serial", code=None)

    def presents_renewed():
        written = serial("cat /dev/shm/web/svid.pem")
        return written != first and written == serial("openssl s_client -connect localhost:8443 < /dev/null 2>&1")
    for ttl in "50m", "40m":
        first = serial("cat /dev/shm/web/svid.pem")
        host.type("build/release/trefoil entry edit /web -x509SVIDTTL " + ttl)
        until("the server presents the renewed SVID", presents_renewed, 30)
    readme.type(host, "Quick start", len(readme.blocks["Quick start"]) - 1)


@types("docs-quickstart", "README.md", "docs/quickstart.md")
def quickstart(room, readme, page):
    first = room.boot(1)
    readme.type(first, "Quick start")
    check_outlives_svid(first, readme)
    host = room.boot(2)
    *steps, clean_up = page.blocks
    for heading in steps:
        page.type(host, heading)
    check_quiet("the commands' output", "\n".join(room.transcript))
    for shell in (shell for machine in room.all for shell in machine.shells):
        check_quiet(shell.name, shell.log(), EARLY_FETCH)
    host.end_running()
    page.type(host, clean_up)


@types("docs-cluster", GUIDE, limit=600)
def cluster(room, page):
    n1, n2, n3 = (installed(room.boot(n)) for n in (1, 2, 3))
    page.type(n1, INIT)
    page.type(n2, JOIN)
    page.type(n3, JOIN)
    page.type(n3, VERIFY)
    n1.type("trefoil status", "Voters : 3 (survives 1)")
    agent = first_agent(room, n1)
    n1.off()
    is_served(agent, n2, "later")


@types("docs-cluster-by-hand", BY_HAND, limit=600)
def cluster_by_hand(room, page):
    n1, n2, _ = three(room, page=page)
    n1.type("trefoil status", "Voters : 3 (survives 1)")

    # The operator forgets to edit the addresses, and then corrects them.
    page.type(n2, JOIN, 0)
    n4 = new_node(room, 4, 's/10.0.0.4/10.0.0.2/')
    n4.type("echo join1... > /etc/trefoil/join; ! systemctl start trefoil; systemctl stop trefoil; journalctl --sync")
    n4.type("journalctl -u trefoil -p err", "member 'n2' ... 10.0.0.2:8082")
    n4.type("editor /etc/trefoil/server.conf; systemctl restart trefoil", edit="/# NODE/s/10.0.0.2/10.0.0.4/")
    n2.type("trefoil status", "n4 ... up")
