# SPDX-License-Identifier: Apache-2.0
"""An agent with its server, and callers at its sockets."""
import calendar, urllib.parse

import h2
from crowd import NO_LIMITS
from lib import *

API, SDS = "/SpiffeWorkloadAPI/", "/envoy.service.secret.v3.SecretDiscoveryService/"
DELEGATED, X509 = "/spire.api.agent.delegatedidentity.v1.DelegatedIdentity/", API + "FetchX509SVID"


def field(number, value):
    if isinstance(value, int):
        return wire.varint(number << 3) + wire.varint(value)
    raw = value.encode() if isinstance(value, str) else value
    return wire.varint(number << 3 | 2) + wire.varint(len(raw)) + raw


def values(raw, number, *deeper):
    """Those of a field of a message, or of a field within it."""
    found, at = [], 0
    while at < len(raw):
        key, at = wire.read_varint(raw, at)
        value, at = wire.read_varint(raw, at)
        if key & 7 == 2:
            value, at = raw[at:at + value], at + value
        if key >> 3 == number:
            found += values(value, *deeper) if deeper else [value]
    return found


def names(response):
    return [id.decode().split("/", 3)[3] for id in values(response, 1, 1)]


def end_of(response):
    """Of its first X509-SVID."""
    return calendar.timegm(time.strptime(re.findall(rb"\x17\x0d(\d{12})Z", values(response, 1, 2)[0])[1].decode(), "%y%m%d%H%M%S"))


class Caller(h2.Peer):
    """A connection to an agent. uid: a process of that user has made it, and sleeps; else this one."""

    def __init__(self, agent, uid=None, path=None):
        self.agent, self.uid, self.path, self.last = agent, uid, path, -1
        super().__init__(agent, timeout=60 * PATIENCE, window=1 << 30)
        self.send(h2.frame(h2.WINDOW, payload=(1 << 30).to_bytes(4, "big")))

    def connect(self, path):
        if self.uid is None:
            # The socket file exists a moment before the agent listens on it.
            return until("the agent listens", lambda: self.sock.connect_ex(self.path or path) == 0, 20,
                         (lambda: not self.agent.alive(), self.agent.log))
        if os.getuid() != 0:
            raise Skip("only root starts processes of other users")
        os.chmod(self.agent.world.dir, 0o755)
        self.process = subprocess.Popen(["sleep", "900"], user=self.uid, preexec_fn=lambda: self.sock.connect(path))
        self.agent.world.children.append(self.process)

    def begin(self, call=X509, request=b"", end=True, header="true"):
        self.last += 2
        self.open(self.last, call, **{"workload.spiffe.io": header})
        self.send_message(self.last, h2.message(request), end)
        return self

    def next(self):
        """The next message of the last call; at its end (status, text)."""
        while True:
            body = self.bodies.get(self.last, b"")
            size = 5 + int.from_bytes(body[1:5], "big")
            if len(body) >= size:
                self.bodies[self.last] = body[size:]
                return body[5:size]
            if self.last in self.ended or self.last in self.reset:
                status, text = self.status(self.last)
                return status, urllib.parse.unquote(str(text))
            self.read()

    def message(self):
        got = self.next()
        check(isinstance(got, bytes), "the call has ended: %r" % (got,))
        return got


def ask(agent, *call, path=None, **more):
    with Caller(agent, path=path) as caller:
        return caller.begin(*call, **more).next()


def served(agent, *want):
    return until("the workload gets %s" % (want,), lambda: isinstance(got := ask(agent), bytes) and sorted(names(got)) == sorted(want) and got, 40,
                 (lambda: not agent.alive(), agent.log))


def joined(w, server, name="agent", binary=OUR_AGENT, **more):
    """An agent that is /host, too."""
    return w.agent(server, name, binary=binary, **more).start(server.cli("token", "generate", "-spiffeID", "spiffe://%s/host" % TD).split()[1])


def entry(name, uid=os.getuid(), **more):
    return dict(id=name, spiffe_id={"trust_domain": TD, "path": "/" + name}, parent_id={"trust_domain": TD, "path": "/host"},
                selectors=[{"type": "unix", "value": "uid:%d" % uid}], **more)


def create(server, *entries):
    for at in range(0, len(entries), 500):
        results = server.call("Entry.BatchCreateEntry", {"entries": entries[at:at + 500], "output_mask": {}})["results"]
        same("entries that are refused", [r for r in results if r["status"].get("code")], [])


SECRET = field(4, "type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.Secret")


def secrets(*wanted, node=b""):
    return field(2, node) + b"".join(field(3, name) for name in wanted) + SECRET


def admin_of(w, name):
    """Not below the folder of the public socket."""
    folder = tempfile.TemporaryDirectory(prefix="e2e-")
    setattr(w, name + "_admin", folder)
    return folder.name + "/admin.sock"
