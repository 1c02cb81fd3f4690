# SPDX-License-Identifier: Apache-2.0
"""A SoftHSM token in a test's directory, and the controls of pkcs11_wrapper.c."""
import contextlib
import json
import os
import pathlib
import re
import shutil

from lib import HERE, TD, Skip, check, run, same, tool, until

SOFTHSM = "/usr/lib/softhsm/libsofthsm2.so"
PIN = 'a "PIN" #1'  # with characters that other readers of secrets drop


class Token:
    module = SOFTHSM

    def __init__(self, w, label="ca"):
        if not os.path.exists(SOFTHSM) or not shutil.which("pkcs11-tool"):
            raise Skip("no SoftHSM or pkcs11-tool (deploy/deps --interop)")
        self.w, self.label, self.pin, self.dir = w, label, PIN, w.dir + "/tokens"
        os.mkdir(self.dir)
        self.env = {"SOFTHSM2_CONF": w.write("softhsm2.conf", "directories.tokendir = %s\n" % self.dir)}
        self.pin_file = w.write("pin", PIN + "\n")
        os.chmod(self.pin_file, 0o600)
        self.add(label)

    def run(self, *argv):
        status, out, err = run(list(argv), env={**os.environ, **self.env})
        check(status == 0, "%s: %s%s" % (" ".join(argv), out, err))
        return out

    def add(self, label):
        """Creates another token in the same module."""
        self.run("softhsm2-util", "--init-token", "--free", "--label", label, "--pin", PIN, "--so-pin", "officer")

    def tool(self, *args):
        return self.run("pkcs11-tool", "--module", self.module, "--token-label", self.label, "--login",
                        "--pin", self.pin, *args)

    def change_pin(self, pin):
        self.tool("--change-pin", "--new-pin", pin)
        self.pin = pin

    def objects(self, kind="privkey"):
        """-> a dict of pkcs11-tool's fields for each object"""
        blocks = re.split(r"(?m)^(?=\w+ Key Object)", self.tool("--list-objects", "--type", kind))
        return [dict(re.findall(r"(?m)^  (\w+): +(.*)$", block)) for block in blocks if "label:" in block]

    def slots(self):
        """The slot of each private key, sorted."""
        return sorted(key["label"].split(":")[-1] for key in self.objects())

    def ids(self):
        return {key["ID"] for key in self.objects()}

    def use(self, server, module=SOFTHSM, **settings):
        """Replaces the server's KeyManager. A setting of None is left out. -> the server"""
        settings = {"module_path": module, "token_label": self.label, "pin_file": self.pin_file, **settings}
        data = " ".join("%s = %s" % (key, repr(value).replace("'", '"'))
                        for key, value in settings.items() if value is not None)
        conf = pathlib.Path(server.conf)
        conf.write_text(re.sub('KeyManager ".*', 'KeyManager "pkcs11" { plugin_data { %s } }' % data, conf.read_text()))
        server.env = {**server.env, **self.env}
        return server


class Wrapper:
    """Stands between one server and the token."""

    def __init__(self, token, server, **settings):
        w = token.w
        self.token, self.server, self.module = token, server, w.dir + "/pkcs11_wrapper.so"
        self.dir = pathlib.Path(w.dir, server.name + "-wrapper")
        self.dir.mkdir()
        (self.dir / "calls").touch()
        if not os.path.exists(self.module):
            tool("cc", "-shared", "-fPIC", "-Wall", "-Werror", *tool("pkg-config", "--cflags", "p11-kit-1").split(),
                 "-o", self.module, HERE + "/pkcs11_wrapper.c")
        server.env = {**server.env, "WRAPPER_DIR": str(self.dir), "WRAPPED_MODULE": SOFTHSM}
        self.configure(**settings)

    def configure(self, **settings):
        self.token.use(self.server, **{"module": self.module, **settings})

    def set(self, name, text=""):
        (self.dir / "new").write_text(str(text))
        (self.dir / "new").rename(self.dir / name)

    def clear(self, name):
        with contextlib.suppress(FileNotFoundError):
            (self.dir / name).unlink()

    def is_set(self, name):
        return (self.dir / name).exists()

    def calls(self):
        """-> (function, thread) for each call"""
        return [tuple(line.split(" ", 1)) for line in (self.dir / "calls").read_text().splitlines()]

    def count(self, function):
        return sum(call[0] == function for call in self.calls())


KINDS = "x509", "jwt"
MINT_JWT = {"id": {"trust_domain": TD, "path": "/web"}, "audience": ["x"]}
FIRST_SLOTS = ["JWT-Signer-A", "x509-CA-A"]
ALL_SLOTS = ["JWT-Signer-A", "JWT-Signer-B", "x509-CA-A", "x509-CA-B"]


def authorities(server, state="active"):
    """-> the X.509 and the JWT authority's ID"""
    calls = "LocalAuthority.GetX509AuthorityState", "LocalAuthority.GetJWTAuthorityState"
    return [server.call(call).get(state, {}).get("authority_id") for call in calls]


def await_authorities(node):
    """In a cluster, a node's first authorities become active only after they have propagated."""
    def are_active():
        return all(node.cli("localauthority", kind, "show", code=None)[0] == 0 for kind in KINDS)
    until("the node has its own authorities", lambda: are_active() and all(authorities(node)), 30)


def prepare(server, kind):
    out = server.cli("localauthority", kind, "prepare", "-output", "json")
    return json.loads(out)["prepared_authority"]["authority_id"]


def activate(server, kind, authority):
    until("the authority is activated",
          lambda: server.cli("localauthority", kind, "activate", "-authorityID", authority, code=None)[0] == 0, 20)


def rotate(server, kinds=KINDS):
    for kind in kinds:
        activate(server, kind, prepare(server, kind))


def signs(server):
    """Mints an SVID of each kind, and has openssl verify the certificate."""
    w = server.world
    certificate, _ = w.mint(server, "minted", "spiffe://%s/web" % TD)
    tool("openssl", "verify", "-CAfile", w.write("bundle.pem", server.cli("bundle", "show")), certificate)
    server.call("SVID.MintJWTSVID", MINT_JWT)


def refusal(server):
    """Starts a server that must exit. -> its log"""
    since = server.mark() if os.path.exists(server.path) else 0
    same("exit status", server.spawn().exit_code(), 1)
    log = server.log(since)
    check("CA prepared" not in log and "key prepared" not in log, "a new authority was created:\n" + log)
    return log
