# SPDX-License-Identifier: Apache-2.0
"""A SoftHSM token in a test's directory, and the controls of pkcs11_wrapper.c."""
import contextlib
import os
import pathlib
import re
import shutil

from lib import HERE, Skip, check, run, tool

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
