# SPDX-License-Identifier: Apache-2.0
"""What the agent logs when it refuses a workload."""
import json
import os
import tempfile

from lib import TD, check, has, same, test, until
from workloads import API, DELEGATED, SDS, ask, create, entry, field, joined, served

UID = "uid:%d" % os.getuid()


def start(w, options=""):
    """Returns a server, an agent, and the agent's admin socket, which may not be below the public socket's folder."""
    w.admin_folder = tempfile.TemporaryDirectory(prefix="e2e-")
    admin, server = w.admin_folder.name + "/admin.sock", w.server().start()
    options += ' admin_socket_path = "%s" authorized_delegates = ["spiffe://%s/delegate"]' % (admin, TD)
    return server, joined(w, server, agent=options), admin


def refused(agent, message, *call, **more):
    """Makes a call that must fail, and returns the one line that it adds to the log with that message."""
    before = len(agent.log())
    answer = ask(agent, *call, **more)
    check(isinstance(answer, tuple), "the call %r is not refused" % (call[:1],))
    until("the log thread writes the line", lambda: "\n" in agent.log()[before:].partition(message)[2], 10)
    lines = [line for line in agent.log()[before:].splitlines() if message in line]
    same("lines with %r after the call %r" % (message, call[:1]), len(lines), 1)
    return lines[0]


def jwt_request(*values):
    return field(1, "x") + b"".join(field(2, field(1, "k8s") + field(2, value)) for value in values)


@test("agent-log-selectors")
def selectors(w):
    """Every refusal for lack of an identity names the selectors, in SPIRE's text format."""
    server, agent, admin = start(w)
    own = r'type:\"unix\" value:\"%s\"' % UID
    for method in "FetchX509SVID", "FetchX509Bundles", "FetchJWTBundles", "FetchJWTSVID":
        line = refused(agent, 'msg="No identity issued"', API + method, field(1, "x"))
        has(method, line, "level=error", "method=" + method, ' registered=false selectors="[', own)
    for method, kind in ("StreamSecrets", "stream"), ("FetchSecrets", "fetch"):
        line = refused(agent, "Error building %s secrets response" % kind, SDS + method, field(3, "default"))
        has(method, line, "not authorized for the requested identities", ' selectors="[', own)
    for method in "SubscribeToX509SVIDs", "SubscribeToX509Bundles", "SubscribeToJWTBundles", "FetchJWTSVIDs":
        request = jwt_request("a") if method == "FetchJWTSVIDs" else b""
        line = refused(agent, 'msg="no identity issued"', DELEGATED + method, request, path=admin)
        has(method, line, ' delegate_selectors="[', own)

    create(server, entry("other"))
    served(agent, "other")
    line = refused(agent, "not configured as an authorized delegate", DELEGATED + "SubscribeToJWTBundles", path=admin)
    has("not a delegate", line, own, 'default_id="spiffe://%s/other"' % TD, "num_registered_entries=1")

    create(server, entry("delegate"))
    served(agent, "other", "delegate")
    request = jwt_request('a" b\nlevel=info \x1b', "z", "z")
    line = refused(agent, "No identity issued", DELEGATED + "FetchJWTSVIDs", request, path=admin)
    has("quoting", line, r' selectors="[type:\"k8s\" value:\"a\\\" b\\nlevel=info \\x1b\" type:\"k8s\" value:\"z\"]" ')


@test("agent-log-selectors-json")
def selectors_json(w):
    """In JSON the selectors are a list of objects. The list has a maximum size, and never holds part of a selector."""
    server, agent, admin = start(w, 'log_format = "json"')
    record = json.loads(refused(agent, "No identity issued"))
    check({"type": "unix", "value": UID} in record["selectors"] and "selectors_omitted" not in record, str(record))

    create(server, entry("delegate"))
    served(agent, "delegate")
    values = ["a" * 100000, 'b:"\n'] + ["c%04d" % i + "\x01" * 50 for i in range(2000)]
    line = refused(agent, "No identity issued", DELEGATED + "FetchJWTSVIDs", jwt_request(*values), path=admin)
    record = json.loads(line)
    shown = [selector["value"] for selector in record["selectors"]]
    check(len(line) < 9000 and len(shown) > 10, "%d selectors in a line of %d bytes" % (len(shown), len(line)))
    same("the selectors that fit", shown, values[1:1 + len(shown)])
    same("the omitted ones", record["selectors_omitted"], len(values) - len(shown))
