# SPDX-License-Identifier: Apache-2.0
"""An offline root CA, and servers that use it."""
import json
import os
import shutil

from lib import SERVER, TD, has, run, same, tool

DISK = """UpstreamAuthority "disk" { plugin_data {
  cert_file_path = "%(dir)s/ca.crt" key_file_path = "%(dir)s/ca.key" bundle_file_path = "%(dir)s/root.crt" } }"""
NEW_KEY = "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"
CA_USAGE = "-addext", "keyUsage=critical,keyCertSign,cRLSign"


def command(*args, env=None, stdin=None):
    return run([SERVER, "upstreamauthority", *args], stdin=stdin, env={**os.environ, **(env or {})})


def succeed(*args, **more):
    status, out, err = command(*args, "-output", "json", **more)
    same("%s: %s: exit status" % (" ".join(args), err), status, 0)
    return json.loads(out)


class Pki:
    """A root from `init`. `plugin` is a block for servers, and refers to the files that were installed last."""

    def __init__(self, w, name="pki", *flags, env=None):
        self.dir, self.installed, self.renewals = "%s/%s" % (w.dir, name), w.dir + "/upstream", 0
        self.made = succeed("init", self.dir, "-trustDomain", TD, *flags, env=env)
        self.root_id, self.bundle = self.made["root"]["subject_key_id"], self.made["bootstrap_bundle_file"]
        self.plugin = DISK % {"dir": self.installed}
        self.install(self.dir)

    def install(self, directory):
        shutil.copytree(directory + "/node", self.installed, dirs_exist_ok=True)

    def renew(self, *flags):
        """Issues and installs a new intermediate CA. Returns its ID."""
        self.renewals += 1
        directory, root = "%s-%d" % (self.dir, self.renewals), self.made["root"]
        made = succeed("renew", directory, "-rootCert", root["cert_file"], "-rootKey", root["key_file"], *flags)
        self.install(directory)
        return made["intermediate"]["subject_key_id"]


def read(path):
    with open(path, encoding="utf-8") as f:
        return f.read()


def edit(process, old, new):
    has("the configuration", read(process.conf), old)
    process.world.write(process.conf, read(process.conf).replace(old, new))


def openssl_ca(w, name, *flags, subject=None, issuer=None):
    """Returns the certificate and key files. issuer: such a pair."""
    pair = "%s/%s.crt" % (w.dir, name), "%s/%s.key" % (w.dir, name)
    tool("openssl", "req", "-x509", *NEW_KEY, "-days", "1000", "-subj", "/CN=" + (subject or name), "-out", pair[0],
         "-keyout", pair[1], *(("-CA", issuer[0], "-CAkey", issuer[1]) if issuer else ()), *(flags or CA_USAGE))
    return pair


def rotate(server):
    prepared = json.loads(server.cli("localauthority", "x509", "prepare", "-output", "json"))["prepared_authority"]
    server.cli("localauthority", "x509", "activate", "-authorityID", prepared["authority_id"])
    return prepared["upstream_authority_subject_key_id"]


def lose_and_restore(server, snapshot, *flags):
    """The data directory is lost, with the keys in it."""
    server.kill()
    shutil.rmtree(server.data)
    tool(SERVER, "snapshot", "restore", snapshot, "-config", server.conf, *flags)


def bootstrapped(w, server, bundle, name, binary, **more):
    """An agent that verifies its server. It is not started."""
    agent = w.agent(server, name, binary=binary, **more)
    edit(agent, "insecure_bootstrap = true", 'trust_bundle_path = "%s"' % bundle)
    return agent
