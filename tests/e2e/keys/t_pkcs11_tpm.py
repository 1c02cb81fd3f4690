# SPDX-License-Identifier: Apache-2.0
"""KeyManager "pkcs11" with tpm2-pkcs11 and a software TPM."""
import glob
import os
import shutil

from hsm import ALL_SLOTS, FIRST_SLOTS, PIN, Token, authorities, refusal, rotate, signs
from lib import Process, Skip, has, run, same, test, until

ABRMD = "/usr/sbin/tpm2-abrmd"


class Tpm(Token):
    def __init__(self, w):
        modules = glob.glob("/usr/lib/*/pkcs11/libtpm2_pkcs11.so*") + glob.glob("/usr/lib/*/libtpm2_pkcs11.so*")
        if not modules or not shutil.which("swtpm") or not os.path.exists(ABRMD):
            raise Skip("no swtpm, tpm2-abrmd or tpm2-pkcs11 (deploy/deps --interop)")
        self.module = modules[0]
        super().__init__(w)

    def add(self, label):
        sock = self.dir + "/tpm"
        self.env = {"TPM2_PKCS11_TCTI": "swtpm:path=" + sock, "TPM2_PKCS11_STORE": self.dir,
                    "TPM2_PKCS11_BACKEND": "esysdb"}
        Process(self.w, "swtpm", ["swtpm", "socket", "--tpm2", "--tpmstate", "dir=" + self.dir,
                                  "--server", "type=unixio,path=" + sock, "--ctrl", "type=unixio,path=%s.ctrl" % sock,
                                  "--flags", "not-need-init,startup-clear"]).spawn()
        until("the TPM listens", lambda: os.path.exists(sock) and os.path.exists(sock + ".ctrl"), 20)
        officer = "pkcs11-tool", "--module", self.module, "--slot-index", "0", "--so-pin", "officer"
        self.run(*officer, "--init-token", "--label", label)
        self.run(*officer, "--init-pin", "--login", "--pin", PIN)

    def start_resource_manager(self):
        """Runs tpm2-abrmd on a private bus."""
        bus, name = "unix:path=%s/bus" % self.dir, "com.intel.tss2.Tabrmd"
        Process(self.w, "dbus", ["dbus-daemon", "--session", "--nofork", "--address=" + bus]).spawn()
        ask = ["dbus-send", "--bus=" + bus, "--print-reply", "--dest=org.freedesktop.DBus", "/",
               "org.freedesktop.DBus.ListNames"]
        until("the bus responds", lambda: run(ask)[0] == 0, 20)
        argv = [ABRMD, "--session", "--allow-root", "--flush-all", "--tcti=" + self.env["TPM2_PKCS11_TCTI"]]
        self.env.update(DBUS_SESSION_BUS_ADDRESS=bus, TPM2_PKCS11_TCTI="tabrmd:bus_type=session")
        Process(self.w, "abrmd", argv, self.env).spawn()
        until("tpm2-abrmd is on the bus", lambda: name in run(ask)[1], 20)


@test("pkcs11-tpm", needs="swtpm")
def tpm(w):
    token = Tpm(w)
    s = token.use(w.server("direct", home="direct"), token.module).start()
    signs(s)  # the TPM cannot hold both keys, so the server must reconnect
    s.stop()
    token.start_resource_manager()
    for ca, jwt in ("ec-p256", "ec-p384"), ("rsa-2048", "rsa-2048"):
        s = w.server(ca, home=ca, server='ca_key_type = "%s" jwt_key_type = "%s"' % (ca, jwt))
        token.use(s, token.module).start()
        for _ in range(2):
            signs(s)
            rotate(s)
        active = authorities(s)
        s.kill()
        signs(s.start())
        same("authorities after a restart", authorities(s), active)
        same("exit status and reconnections", (s.stop(), s.log().count("Reconnected")), (0, 0))
    same("keys", token.slots(), sorted(FIRST_SLOTS + ALL_SLOTS * 2))
    s = token.use(w.server(server='ca_key_type = "rsa-4096"'), token.module)
    has("the log", refusal(s), "rsa-4096", "ca_key_type")
