# SPDX-License-Identifier: Apache-2.0
"""The keys that SPIRE 1.16 added to x509pop, with real agents."""
import json
import os

from config_samples import plugin
from lib import OUR_AGENT, SERVER, TD, check, has, run, same, test, tool, until
from workloads import served

OID = "1.3.6.1.4.1.32473.1."
CURVE = ("ec", "-pkeyopt", "ec_paramgen_curve:P-256")


def certificate(w, name, *extensions, key=CURVE):
    files = "%s/%s.pem" % (w.dir, name), "%s/%s.key" % (w.dir, name)
    tool("openssl", "req", "-x509", "-newkey", *key, "-nodes", "-days", "2", "-subj", "/CN=" + name, "-out", files[0],
         "-keyout", files[1], "-CA", w.dir + "/pop-ca.pem", "-CAkey", w.dir + "/pop-ca.key",
         *(word for text in ("keyUsage=critical,digitalSignature", "basicConstraints=CA:FALSE", *extensions)
           for word in ("-addext", text)))
    return files


def pop_server(w, data, **more):
    keys = 'ca_bundle_path = "%s" agent_path_template = "/x509pop/{{ .Subject.CommonName }}" ' % w.pop_authority()
    return w.server(plugins=plugin("NodeAttestor", "x509pop", keys + data), **more).start()


def selectors(s, name):
    agent = "spiffe://%s/spire/agent/x509pop/%s" % (TD, name)
    found = json.loads(s.cli("agent", "show", "-spiffeID", agent, "-output", "json"))["selectors"]
    return sorted(one["value"] for one in found if one["value"].startswith(("group:", "ext:")))


def is_refused(agent, phrase):
    agent.spawn()
    until("the agent is refused", lambda: phrase in agent.log(), 30)
    agent.kill()


@test("x509pop-group-as-in-chart")
def group_as_in_chart(w):
    """The identity exchange of SPIRE's Helm chart: an alias selects the group, also after a new attestation."""
    s = w.server(server='agent_ttl = "6s" ratelimit { attestation = false }', plugins=plugin(
        "NodeAttestor", "x509pop", """mode = "spiffe" spiffe_prefix = "/exchange/k8s"
        group_template = "exchange/k8s/{{ dir .SVIDPathTrimmed }}" allowed_groups = ["exchange/k8s/web"]""")).start()
    s.cli("entry", "create", "-node", "-spiffeID", "spiffe://%s/web" % TD,
          "-selector", "x509pop:group:exchange/k8s/web")
    s.cli("entry", "create", "-parentID", "spiffe://%s/web" % TD, "-spiffeID", "spiffe://%s/app" % TD,
          "-selector", "unix:uid:%d" % os.getuid())
    agents = {}
    for group in "web", "db":
        folder = w.dir + "/svid-" + group
        os.mkdir(folder)
        s.cli("x509", "mint", "-spiffeID", "spiffe://%s/exchange/k8s/%s/pod" % (TD, group), "-write", folder)
        agents[group] = w.agent(s, group, pop=(folder + "/svid.pem", folder + "/key.pem"), binary=OUR_AGENT).start()
    mark = s.mark()
    until("the agent attests again",
          lambda: any("attestation request completed" in line and "web/pod" in line
                      for line in s.log(mark).splitlines()), 30)
    same("the listed group", selectors(s, "web/pod"), ["group:exchange/k8s/web"])
    same("another group", selectors(s, "db/pod"), [])
    served(agents["web"], "app")


def extensions(w, binary):
    s = pop_server(w, "extension_oids = %s " % json.dumps([OID + str(n) for n in (1, *range(1, 9))]) + r"""
        group_template = "{{ if hasKey .URISanSelectors \"dc\" }} {{ .URISanSelectors.dc }}{{ else }}none{{ end }}"
        allowed_groups = ["east", "none"]""", server="ratelimit { attestation = false }")
    longest = "x" * (255 - len("ext:oid:%s4:" % OID))
    values = ["critical,ASN1:UTF8String:web", "ASN1:PRINTABLESTRING:prod", "ASN1:IA5STRING:a@b", "ASN1:UTF8:" + longest,
              "ASN1:UTF8:x" + longest, "ASN1:INTEGER:5", "DER:0c00", "DER:0c03610062", "ASN1:UTF8:unlisted"]
    pop = certificate(w, "a", "subjectAltName=URI:x509pop://%s/dc/east" % TD,
                      *("%s%d=%s" % (OID, n, value) for n, value in enumerate(values, 1)))
    w.agent(s, "a", pop=pop, binary=binary).start()
    same("the selectors", selectors(s, "a"), ["ext:oid:%s%d:%s" % (OID, n, value) for n, value in
                                              enumerate(["web", "prod", "a@b", longest], 1)] + ["group:east"])
    w.agent(s, "b", pop=certificate(w, "b"), binary=binary).start()
    same("without the URI", selectors(s, "b"), ["group:none"])
    for name, other in ("unlisted", "9=critical,ASN1:UTF8:x"), ("number", "6=critical,ASN1:INTEGER:5"):
        pop = certificate(w, name, OID + "1=critical,ASN1:UTF8:web", OID + other)
        is_refused(w.agent(s, name, pop=pop, binary=binary), "unhandled critical extension")


@test("x509pop-extensions")
def extensions_with_our_agent(w):
    extensions(w, OUR_AGENT)


@test("x509pop-extensions-stock", agent=True)
def extensions_with_stock_agent(w):
    extensions(w, None)


@test("x509pop-sha384")
def sha384(w):
    s = pop_server(w, 'hash_algorithm = "sha384"', server="ratelimit { attestation = false }")
    for name, key in ("ec", CURVE), ("rsa", ("rsa:2048",)):
        w.agent(s, name, pop=certificate(w, name, key=key), binary=OUR_AGENT).start()
        same("the agent's record", selectors(s, name), [])


@test("x509pop-sha384-stock", agent=True)
def sha384_with_stock_agent(w):
    """The test peer knows only SHA-256, and the server does not fall back to it."""
    s = pop_server(w, 'hash_algorithm = "sha384"')
    is_refused(w.agent(s, pop=certificate(w, "old")), "ECDSA signature verify failed")


@test("x509pop-mistakes")
def mistakes(w):
    for data, phrase in (('group_template = "a"', "must be set together"),
                         ('allowed_groups = ["a"]', "must be set together"),
                         ('group_template = "{{ base .X }}" allowed_groups = ["a"]', '"base" is not supported'),
                         ('extension_oids = ["subjectAltName"]', "write the OID as numbers and dots"),
                         ('extension_oids = ["1.3.06"]', "write the OID as numbers and dots"),
                         ('hash_algorithm = "SHA-384"', 'must be "sha256" or "sha384"')):
        s = w.server(plugins=plugin("NodeAttestor", "x509pop", 'mode = "spiffe" ' + data))
        status, out, err = run([SERVER, "validate", "-config", s.conf])
        same(data, status, 1)
        has(data, out + err, phrase)


@test("nonconforming-agent-ids")
def nonconforming_ids(w):
    keys = 'ca_bundle_path = "%s" agent_path_template = "/{{ .Subject.CommonName }}/1"' % w.pop_authority()
    for name, setting in ("default", ""), ("strict", "experimental { allow_nonconforming_agent_ids = false }"):
        s = w.server(name, home=name, server=setting + " ratelimit { attestation = false }",
                     plugins=plugin("NodeAttestor", "x509pop", keys)).start()
        w.agent(s, name + "-inside", pop=certificate(w, "x509pop"), binary=OUR_AGENT).start()
        outside = w.agent(s, name + "-outside", pop=certificate(w, "other"), binary=OUR_AGENT)
        if setting:
            is_refused(outside, "is not below /spire/agent/x509pop/")
        else:
            check(outside.start().alive(), "the agent has exited")
