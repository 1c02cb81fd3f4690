# SPDX-License-Identifier: Apache-2.0
"""Each member's UpstreamAuthority plugin streams the upstream roots, and one member's stream lags."""
import base64
import pathlib
import shutil
import ssl

from cluster import Node, next_second
from lib import same, test, tool, until
from plugins import Plugin

REFUSED, KEPT = "lists a revoked authority", "does not list an authority"


class Upstream:
    """The root "A" signs all CAs. Each further letter is a younger root."""

    def __init__(self, w, letters):
        self.world, self.nodes, self.plugins, self.letters = w, [], {}, {}
        for letter in letters:
            next_second()
            path = "%s/%s" % (w.dir, letter)
            tool("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
                 "-days", "9", "-subj", "/CN=" + letter, "-keyout", path + ".key", "-out", path + ".pem")
            self.letters[ssl.PEM_cert_to_DER_cert(pathlib.Path(path + ".pem").read_text())] = letter

    def add_member(self, letters):
        name = "n%d" % (len(self.nodes) + 1)
        plugin = self.plugins[name] = Plugin(self.world, "UpstreamAuthority", "plugin-" + name)
        for suffix in ".pem", ".key":
            shutil.copy(self.world.dir + "/A" + suffix, plugin.folder + "/root" + suffix)
        node = Node(self.world, name, plugins=plugin.block)
        self.send(letters, node)
        node.start(*(["-join", self.nodes[0].token()] if self.nodes else ["-bootstrap"]))
        node.await_own_authorities()
        self.nodes.append(node)
        return node

    def send(self, letters, *nodes):
        for node in nodes:
            self.plugins[node.name].go_wrong(" ".join("../%s.pem" % letter for letter in letters), "roots")

    def trusted(self, node=None):
        """The letters of the bundle's roots. A tainted root has a lowercase letter."""
        roots = (node or self.nodes[0]).call("Bundle.GetBundle")["x509_authorities"]
        found = [(self.letters[base64.b64decode(root["asn1"])], root.get("tainted")) for root in roots]
        return "".join(letter.lower() if is_tainted else letter for letter, is_tainted in sorted(found))

    def await_trusted(self, letters):
        until("the bundle has the roots " + letters, lambda: {*map(self.trusted, self.nodes)} == {letters}, 30)

    def stays(self, letters, node, warning, since=0):
        """The node logs the warning after it has acted on its list."""
        until("%s acts on its list" % node.name, lambda: warning in node.log(since) or self.trusted() != letters, 30)
        same("the roots", self.trusted(), letters)


@test("upstream-list-late", slow=True)
def late(w):
    """A late list does not undo a revocation. A root that really returns is trusted again."""
    upstream = Upstream(w, "ABCD")
    n1, n2, n3 = (upstream.add_member("A") for _ in range(3))
    upstream.send("ABC", n1, n2)
    upstream.await_trusted("ABC")
    upstream.send("ACD", n1, n2)
    upstream.await_trusted("ACD")
    mark = n3.mark()
    upstream.send("ABC", n3)
    upstream.stays("ACD", n3, REFUSED, mark)
    upstream.send("ABCD", n1, n2)
    upstream.await_trusted("ABCD")


@test("upstream-list-old-at-start", slow=True)
def old_at_start(w):
    """A member joins and restarts with an old list. It neither removes a new root nor restores a revoked one."""
    upstream = Upstream(w, "ABC")
    n1, n2 = upstream.add_member("ABC"), upstream.add_member("ABC")
    upstream.await_trusted("ABC")
    n3 = upstream.add_member("AB")
    upstream.stays("ABC", n3, KEPT)
    upstream.send("AC", n1, n2)
    upstream.await_trusted("AC")
    n3.stop()
    mark = n3.mark()
    n3.start()
    upstream.stays("AC", n3, REFUSED, mark)


@test("upstream-list-changes-during-outage", slow=True)
def outage(w):
    """A root that was replaced while all members were down is revoked."""
    upstream = Upstream(w, "ABC")
    nodes = [upstream.add_member("AB") for _ in range(2)]
    upstream.await_trusted("AB")
    for node in nodes:
        node.stop()
    upstream.send("AC", *nodes)
    for node in nodes:
        node.spawn()
    for node in nodes:
        until("%s listens" % node.name, node.listens, 30)
    upstream.await_trusted("AC")


@test("upstream-list-single", slow=True)
def single(w):
    """A single server has only one stream, so even its first list removes the newest root, or restores it."""
    upstream = Upstream(w, "AB")
    node = upstream.add_member("AB")
    upstream.await_trusted("AB")
    for letters in "A", "AB":
        node.stop()
        upstream.send(letters, node)
        node.start()
        upstream.await_trusted(letters)
