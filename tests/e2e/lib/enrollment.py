# SPDX-License-Identifier: Apache-2.0
"""Enrollment tokens, and hosts that enroll an agent with them."""
import json
import os
import pathlib

from lib import OUR_AGENT, TD, Process, check, run, until

NO_LIMIT = "ratelimit { attestation = false }"
WEB1 = "spiffe://%s/host/web1" % TD


def new_token(server, *flags):
    return json.loads(server.cli("agent", "token", "-name", "web1", "-output", "json", *flags))["token"]


def count_agents(server):
    return len(json.loads(server.cli("agent", "list", "-output", "json"))["agents"])


def replace_ca(server):
    def authority(*words):
        return json.loads(server.cli("localauthority", "x509", *words, "-output", "json"))
    old = authority("show")["active"]["authority_id"]
    authority("activate", "-authorityID", authority("prepare")["prepared_authority"]["authority_id"])
    authority("taint", "-authorityID", old)
    return old


class Host:
    """The files of one agent, in the test's directory."""

    def __init__(self, w, name="host"):
        self.w, self.name, self.dir = w, name, os.path.join(w.dir, name)
        self.conf, self.sock = pathlib.Path(self.dir, "agent.conf"), self.dir + "/api.sock"
        os.mkdir(self.dir)

    def enroll_command(self, token, *flags):
        return [OUR_AGENT, "enroll", token, "-no-start", "-config", str(self.conf), "-dataDir", self.dir + "/data",
                "-socketPath", self.sock, *flags]

    def enroll(self, token, *flags, code=0, fault=None):
        env = dict(os.environ, **({"TREFOIL_FAULT": fault} if fault else {}))
        status, out, err = run(self.enroll_command(token, *flags), env=env)
        check(status == code and "Sanitizer" not in err, "enroll: exit status %d\n%s%s" % (status, out, err))
        return out + err

    def files(self):
        return {str(path): path.read_bytes() for path in pathlib.Path(self.dir).rglob("*") if path.is_file()}

    def spawn(self, *flags, **env):
        self.agent = Process(self.w, self.name, [OUR_AGENT, "run", "-config", str(self.conf)],
                             env).spawn(*flags)
        self.w.servers.append(self.agent)
        return self.agent

    def await_output(self, words, text):
        until(text, lambda: text in run([OUR_AGENT, *words, "-socketPath", self.sock])[1], 40,
              (lambda: not self.agent.alive(), self.agent.log))

    def serves(self, name):
        self.await_output(["api", "fetch", "x509"], "spiffe://%s/%s" % (TD, name))
