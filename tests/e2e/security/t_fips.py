# SPDX-License-Identifier: Apache-2.0
"""The programs on a system whose OpenSSL is in FIPS mode. The provider is Debian 13's."""
import glob
import json
import os

from cluster import Cluster
from consumers import host_agent
from dist import sysroot
from lib import OUR_AGENT, SERVER, check, has, run, same, test, tool
from tls_probes import connects

CONFIG = """openssl_conf = init
.include %s
[init]
providers = providers
alg_section = algorithms
[algorithms]
default_properties = fips=yes
[providers]
fips = fips_sect
%s = other
[other]
activate = 1
"""


def fips_environment(w, other):
    """`other` is the provider that reads and writes keys: base, or default."""
    module, = glob.glob(sysroot() + "/usr/lib/*/ossl-modules/fips.so")
    tool("openssl", "fipsinstall", "-quiet", "-module", module, "-out", w.dir + "/fipsmodule.cnf")
    return {"OPENSSL_CONF": w.write("openssl.cnf", CONFIG % (w.dir + "/fipsmodule.cnf", other)),
            "OPENSSL_MODULES": os.path.dirname(module)}


@test("fips-cluster", needs="shipped", limit=900)
def cluster(w):
    os.environ.update(fips_environment(w, "base"))  # for the servers, the agent and the commands
    first, second = Cluster(w, 2).nodes
    agent = host_agent(second)
    tool(OUR_AGENT, "files", "-socketPath", agent.sock, "-dir", w.dir + "/files", "-jwt", "token=a", "-once")
    first.cli("ca", "rotate", "-emergency", "-yes")
    first.cli("snapshot", "save", w.dir + "/plain.snap")
    has("doctor", " ".join(first.cli("doctor", code=None)[1].split()), "OpenSSL is in FIPS mode")
    check("encryption_key" not in json.dumps(first.cli("doctor", "-output", "json", code=None)), "unusable advice")

    recipient = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p"
    for words in ("keygen", w.dir + "/key"), ("save", "-socketPath", first.sock, "-recipient", recipient, w.dir + "/s"):
        status, _, err = run([SERVER, "snapshot", *words])
        check(status != 0 and "OpenSSL is in FIPS mode" in err, "snapshot %s: %s" % (words[0], err))


@test("fips-with-default-provider", needs="shipped", limit=900)
def with_default_provider(w):
    """TLS follows the system's choice, although the default provider is available too."""
    for name, env in ("usual", {}), ("fips", fips_environment(w, "default")):
        port = w.server(name, home=name, env=env).start().port
        same(name, [connects(port, "-ciphersuites " + suite)
                    for suite in ("TLS_AES_128_GCM_SHA256", "TLS_CHACHA20_POLY1305_SHA256")], [True, not env])
