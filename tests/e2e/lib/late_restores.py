# SPDX-License-Identifier: Apache-2.0
"""An installation that takes backups, loses its server, and is restored later."""
import json
import os
import re
import shutil

from backup_restores import block, keygen
from enrollment import Host
from installation import Installation
from lib import SERVER, Process, has, until


class BackedUp(Installation):
    def __init__(self, w, key_manager=None, **more):
        """key_manager: a block that replaces the default one."""
        self.identity, recipient = keygen(w)
        self.backup_block, self.key_manager = block(w, recipient), key_manager
        super().__init__(w, **more)
        self.node = self.nodes[0]

    def add(self, site, printed):
        text = site.conf.read_text()
        if self.key_manager:
            text = re.sub(r'(?s)KeyManager "disk" \{.*?\n  \}', lambda _: self.key_manager, text)
        site.conf.write_text(text + self.backup_block)
        return super().add(site, printed)

    def report(self, *words):
        return json.loads(self.cli(*words, "-output", "json"))

    def back_up(self):
        path = re.search(r"/\S+\.tar\.age", self.cli("snapshot", "backup"))[0]
        return shutil.copy(path, self.w.dir + "/backup.tar.age")

    def resume_at(self, seconds, *hosts):
        """Everything is off until then. The server and these agents start again."""
        self.cut_power()
        self.clock.set(seconds)
        self.start_servers()
        self.bring_back(*hosts)

    def resume_pruning_at(self, seconds):
        """The server alone starts again, and prunes without its usual delay."""
        self.cut_power()
        self.clock.set(seconds)
        self.node.server = Process(self.w, self.node.name, [SERVER, "run", "-config", str(self.node.conf)],
                                   dict(self.clock.env, FAULTCLOCK_SUSPENDS="1",
                                        TREFOIL_SET="rotate.prune_ms=200")).spawn()
        self.w.servers.append(self.node.server)
        self.await_health(self.node)
        self.clock.set(seconds + 11 * 60)  # until then, the server doubts its clock

    def bring_back(self, *hosts):
        for host in hosts:
            self.start_agent(host)
        for host in hosts:
            self.serves(host)

    def lose_server(self):
        self.node.server.kill()
        shutil.rmtree(self.node.data)

    def restore(self, backup, *words, **more):
        return self.node.command("init", "-restore", backup, "-identity", self.identity, *words, flags=False, **more)

    def restore_and_start(self, backup):
        """-> what the restore has printed on standard output and on standard error"""
        self.node.printed = self.restore(backup)
        said = self.node.printed + self.node.stderr
        self.start_servers()
        return said

    def image(self, host, name):
        """A copy of a stopped agent's disk."""
        copy = Host(self.w, name)
        shutil.copytree(host.dir + "/data", copy.dir + "/data")
        copy.conf.write_text(host.conf.read_text().replace(host.dir, copy.dir))
        return copy

    def is_refused(self, host):
        log = host.agent.log() if hasattr(host, "agent") else ""
        agent = self.start_agent(host)
        until(host.name + " exits", lambda: not agent.alive(), 60)
        has("the log of " + host.name, agent.log()[len(log):], "the agent cannot return")


def stored_bundle(host):
    with open(os.path.join(host.dir, "data", "agent-data.json")) as f:
        data = json.load(f)
    return data["sequence_number"], data["bundle"]
