# SPDX-License-Identifier: Apache-2.0
"""Runs `init` and `join` in temporary directories."""
import json
import os
import pathlib
import shlex

from lib import SERVER, Process, accepts, free_port, run, same, until


class Site:
    """The files of one node, and the server that the test starts for them."""

    def __init__(self, world, name):
        self.world, self.name, self.dir = world, name, os.path.join(world.dir, name + "'s files")
        self.conf, self.token_file = pathlib.Path(self.dir, "server.conf"), pathlib.Path(self.dir, "join")
        self.data, self.sock = self.dir + "/data", self.dir + "/api.sock"
        self.ports = {flag: free_port() for flag in ("-serverPort", "-peerPort", "-healthPort", "-metricsPort")}
        self.flags = ["-name", name, "-dataDir", self.data, "-socketPath", self.sock, "-bindAddress", "127.0.0.1"]
        self.flags += [str(word) for pair in self.ports.items() for word in pair]
        self.prefix = []  # of each command line
        self.peer = "127.0.0.1:%d" % self.ports["-peerPort"]

    def command(self, command, *words, code=0, env=None, flags=True):
        """-> standard output, or standard error if the command must fail"""
        return self.run(command, "-no-start", "-config", str(self.conf), *(self.flags if flags else []), *words,
                        code=code, env=env)

    def run(self, *words, code=0, env=None, stdin=None):
        status, self.stdout, self.stderr = run([*self.prefix, SERVER, *words], env=env, stdin=stdin)
        same("exit status of %s\n%s%s" % (words[0], self.stdout, self.stderr), status, code)
        return self.stderr if code else self.stdout

    def ask(self, *words, **more):
        return self.run(*words, "-socketPath", self.sock, **more)

    def reset(self, *words, **more):
        return self.run("reset", "-config", str(self.conf), *words, **more)

    def init(self, *words, **more):
        return self.command("init", "-trustDomain", "example.org", "-address", "127.0.0.1", *words, **more)

    def join(self, token, *words, **more):
        return self.command("join", *words, token, **more)

    def spawn(self, printed):
        """Runs the command that `init` or `join` has printed."""
        (line,) = [line for line in printed.splitlines() if line.startswith("    trefoil run ")]
        self.server = Process(self.world, self.name, [*self.prefix, SERVER] + shlex.split(line)[1:]).spawn()
        self.world.servers.append(self.server)
        return self.server

    def start(self, printed):
        self.spawn(printed)
        until("%s answers" % self.name, lambda: accepts(self.sock), 30,
              (lambda: not self.server.alive(), self.server.log))
        return self

    def new_token(self, *words):
        return json.loads(self.init("-output", "json", *words))["token"]


def first_node(world, name="n1"):
    site = Site(world, name)
    return site.start(site.init())
