# SPDX-License-Identifier: Apache-2.0
"""The commands as scripts for SPIRE 1.14 and later call them."""
import json, os

from lib import *


@test("commands-find-the-socket", limit=60)
def find_the_socket(w):
    """By -socketPath, by -instance and its template, by the variable, in this order."""
    s = w.server().start()
    link = w.dir + "/spire-server"
    os.symlink(SERVER, link)
    template = {"SPIRE_SERVER_PRIVATE_SOCKET_TEMPLATE": s.sock.replace("api", "%i")}
    # The default path is not dialed: a real server of this machine may listen there.
    has("the default", run([link, "healthcheck", "-h"])[2], '(default "/tmp/spire-server/private/api.sock")')
    for more, argv, want in (
            ({"SPIRE_SERVER_PRIVATE_SOCKET": s.sock}, [], 0),
            ({"SPIRE_SERVER_PRIVATE_SOCKET": w.dir + "/none"}, ["-socketPath", s.sock], 0),
            (template, ["-instance", "api"], 0),
            ({**template, "SPIRE_SERVER_PRIVATE_SOCKET": s.sock}, ["-instance", "other"], 1),
            ({**template, "TREFOIL_SERVERS": "127.0.0.1:%d" % free_port()}, ["-instance", "api"], 0)):
        status, out, err = run([link, "healthcheck"] + argv, env={**os.environ, **more})
        same("%s %s: %s" % (more, argv, err), status, want)
    for more, why in ({}, "you must define SPIRE_SERVER_PRIVATE_SOCKET_TEMPLATE to use the instance flag"), \
                     ({"SPIRE_SERVER_PRIVATE_SOCKET_TEMPLATE": "/x"}, "failed to find %i in SPIRE_SERVER_PRIVATE_SOCKET_TEMPLATE"):
        status, out, err = run([link, "entry", "count", "-instance", "a"], env={**os.environ, **more})
        same("exit status", status, 1)
        has("the error", err, why)


@test("commands-entry-attributes", limit=60)
def attributes(w):
    """Attributes of an entry by flags and by a file; an update by one flag keeps the other; `debug getinfo`."""
    s = w.server().start()
    link = w.dir + "/spire-server"
    os.symlink(SERVER, link)
    create_entry(s, "web", "spiffe://example.org/a", OWN_UID, more=["-disableX509SVIDPrefetch"])
    show = json.loads(s.cli("entry", "show", "-output", "json"))["entries"][0]
    same("attributes", show["additional_attributes"], {"disable_x509_svid_prefetch": True, "jwt_svid_include_jti": False})
    has("entry update", s.cli("entry", "update", "-entryID", show["id"], "-parentID", "spiffe://example.org/a", "-spiffeID", "spiffe://example.org/web",
                              "-selector", OWN_UID, "-jwtSVIDIncludeJTI"), "DisableX509SvidPrefetch: true", "JwtSvidIncludeJti: true")
    data = w.write("entries.json", json.dumps({"entries": [{"spiffe_id": "spiffe://example.org/db", "parent_id": "spiffe://example.org/a",
                                                            "selectors": [{"type": "unix", "value": "uid:1"}],
                                                            "additional_attributes": {"jwt_svid_include_jti": True}}]}))
    status, out, err = s.cli("entry", "create", "-data", data, code=None)
    same("what has no effect: " + err, (status, err), (0, ""))
    has("entry create", out, "JwtSvidIncludeJti: true")
    info = json.loads(s.cli("debug", "getinfo", "-output", "json", binary=link))
    same("counts", [info[k] for k in ("agents_count", "entries_count", "federated_bundles_count")], [0, 2, 1])  # its own is one of them, as at SPIRE
    has("getinfo", s.cli("debug", "getinfo"), "Server Debug Info:", "  Registration Entries:    2", "[0] SPIFFE ID:  spiffe://example.org/spire/server", "Expires At: 20")
