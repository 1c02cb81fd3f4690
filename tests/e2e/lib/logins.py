# SPDX-License-Identifier: Apache-2.0
"""An administrator's own machine: a home directory for contexts, and no server.

    laptop = Laptop(w).login(node)
    laptop.cli("entry", "count")
"""
import json
import os

from lib import SERVER, Process, check, run, tool


def login_token(node, *flags):
    return json.loads(node.cli("login", "token", "-output", "json", *flags))["token"]


def certificate(w, name, login_id, key=None):
    """What a client with this login presents in TLS -> (certificate file, key file)."""
    path = w.write(name + ".key", key or tool("openssl", "ecparam", "-name", "prime256v1", "-genkey", "-noout"))
    tool("openssl", "req", "-x509", "-new", "-key", path, "-subj", "/O=test", "-out", "%s/%s.pem" % (w.dir, name),
         "-addext", "subjectAltName=DNS:%s.login.invalid" % login_id)
    return "%s/%s.pem" % (w.dir, name), path


class Laptop:
    def __init__(self, world, name="laptop", env=None):
        self.world, self.name = world, name
        self.home = os.path.join(world.dir, name)
        self.contexts = os.path.join(self.home, "trefoil", "contexts")
        self.env = {"XDG_CONFIG_HOME": self.home, **(env or {})}

    def login(self, node, *flags):
        """Logs in under this machine's name. The flags are those of `login token`."""
        self.cli("login", login_token(node, "-name", self.name, *flags))
        return self

    def cli(self, *args, code=0, stdin=None, seconds=60, env=None):
        """Returns the standard output, or with code=None (status, stdout, stderr)."""
        done = run([SERVER, *args], stdin, seconds, {**os.environ, **self.env, **(env or {})})
        if code is None:
            return done
        check(done[0] == code, lambda: "%s: exit status %d, want %d\n%s%s" % (" ".join(args), done[0], code, *done[1:]))
        return done[1]

    def error(self, *args, **more):
        """The command must fail. Returns its standard error."""
        status, out, err = self.cli(*args, code=None, **more)
        check(status == 1, lambda: "%s: exit status %d, want 1\n%s%s" % (" ".join(args), status, out, err))
        return err

    def spawn(self, name, *args):
        return Process(self.world, name, [SERVER, *args], self.env).spawn()

    def context(self, name="example.org"):
        with open(os.path.join(self.contexts, name + ".json")) as f:
            return json.load(f)

    def certificate(self):
        """The login's identity for `Server.link`."""
        context = self.context()
        return certificate(self.world, self.name + "-login", context["login_id"], context["key"])

    def edit_context(self, name="example.org", **fields):
        changed = {**self.context(name), **fields}
        with open(os.path.join(self.contexts, name + ".json"), "w") as f:
            json.dump(changed, f)
