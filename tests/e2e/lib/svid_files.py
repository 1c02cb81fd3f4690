# SPDX-License-Identifier: Apache-2.0
"""An agent and a directory for `trefoil-agent files`."""
import os
from pathlib import Path

from lib import OUR_AGENT, OWN_UID, Process, create_entry, run, until

CREDENTIALS, BUNDLE = "credential-bundle.private-key.x509.pem", "%s.spiffe-trust-bundle.x509.pem"
WEB, PARENT = "spiffe://example.org/web", "spiffe://example.org/host"


class Setup:
    def __init__(self, w, *entry_flags):
        self.w, self.dir, self.count = w, Path(w.dir, "new/svid"), 0
        self.server = w.server().start()
        token = self.server.cli("token", "generate", "-spiffeID", PARENT).split()[1]
        self.entry = self.add("web", *entry_flags)
        self.agent = w.agent(self.server, binary=OUR_AGENT).start(token)
        self.argv = [OUR_AGENT, "files", "-socketPath", self.agent.sock, "-dir", str(self.dir)]
        self.counting = "-reload", "echo >> " + w.write("reloads", "")

    def add(self, name, *flags):
        return create_entry(self.server, name, PARENT, OWN_UID, more=flags)

    def update(self, *flags):
        self.server.cli("entry", "update", "-entryID", self.entry, "-parentID", PARENT, "-spiffeID", WEB,
                        "-selector", OWN_UID, *flags)

    def renew(self):
        self.count += 1
        self.update("-dns", "n%d.example.org" % self.count)

    def start(self, *flags, env=None):
        self.count += 1
        process = Process(self.w, "files%d" % self.count, self.argv + list(flags), env).spawn()
        self.w.servers.append(process)
        return process

    def read(self, name=CREDENTIALS):
        return (self.dir / name).read_text() if (self.dir / name).exists() else None

    def changed(self, old=None, name=CREDENTIALS):
        until(name + " changes", lambda: self.read(name) not in (old, None), 30)
        return self.read(name)

    def reloads(self):
        """The count, once no reload is pending."""
        until("no reload is pending", lambda: self.read(".lock") == "", 30)
        return os.path.getsize(self.w.dir + "/reloads")

    def inodes(self):
        return {path.name: (path.stat().st_ino, path.stat().st_ctime_ns) for path in self.dir.glob("[!.]*")}

    def fetch(self, *words):
        return run([OUR_AGENT, "api", "fetch", *words, "-socketPath", self.agent.sock])

    def wait_for_svids(self, count):
        until("the agent has %d SVIDs" % count, lambda: self.fetch("x509")[1].count("SPIFFE ID") == count, 30)
