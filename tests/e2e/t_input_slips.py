# SPDX-License-Identifier: Apache-2.0
"""A slip in a file or in a configuration never grants or deletes more without a word."""
import json
import os
import re

from apply_files import ID, apply, converges, entries_file, entry, many, refused, related, relationship, stored
from lib import OUR_AGENT, SERVER, check, has, run, same, test
from t_config_current import agent, plugin, server

FUTURE = 4102444800
PARTNER = {"trustDomain": "a.test", "bundleEndpointURL": "https://127.0.0.1:1/", "bundleEndpointProfile": "https_web"}
EMPTY = r'is empty and restricts nothing.* key="?([\w.]+)'


def spire_name(w):
    os.symlink(os.path.abspath(SERVER), w.dir + "/spire-server")
    return w.dir + "/spire-server"


def fails(s, *args, says):
    before = stored(s), related(s)
    status, out, err = s.cli(*args, code=None)
    same("the result of %s: %s" % (args, err), (status, out, (stored(s), related(s))), (1, "", before))
    has("the error", err, "nothing was changed", says)


@test("slips-wrong-folder")
def wrong_folder(w):
    s = w.server().start()
    apply(s, entries_file(w, "a.json", many(3)))
    other = entries_file(w, "other.json", many(2, "other"))
    refused(s, other, "-prune", says=["3 of 3 entries", "the right files", "-allowDelete 3"])
    reused_name = entries_file(w, "reused.json", [dict(entry("other"), entry_id="w0")])
    refused(s, reused_name, "-prune", says="-allowDelete 2")
    converges(s, other, "-prune", "-allowDelete", "3", says="deleted 3")

    # A SPIFFE ID remains, or the workloads of the only entry keep an identity.
    moved = dict(entry("other0", ["unix:uid:7"]), entry_id="moved")
    apply(s, entries_file(w, "a.json", [moved]), "-prune", says="deleted 2")
    apply(s, entries_file(w, "a.json", [entry("renamed", ["unix:uid:7"])]), "-prune", says="deleted 1")
    apply(s, entries_file(w, "a.json", [dict(entry("changed"), entry_id="renamed")]), "-prune", says="changed 1")
    refused(s, entries_file(w, "a.json", [entry("unrelated")]), "-prune", says="1 of 1 entries")

    apply(s, w.write("a.yaml", relationship("a.test")))
    refused(s, w.write("b.yaml", relationship("b.test")), "-pruneFederation", says="1 of 1 relationships")


@test("slips-data-file")
def data_file(w):
    s = w.server().start()
    s.cli("entry", "create", "-data", entries_file(w, "old.json", [entry("old")]))
    s.cli("federation", "create", "-data", w.write("old.json", json.dumps({"federationRelationships": [PARTNER]})))
    twice = json.dumps({"entries": [entry("a")]}).replace(
        '"selectors"', '"selectors": [{"type": "unix", "value": "uid:1"}], "selectors"')
    misspelled = {"entries": [entry("a"), entry("b", entry_expiry=FUTURE)]}
    for command, content, says in (
            ("entry create -data", misspelled,
             'Mistake: unknown key "entry_expiry" (did you mean "entryExpiry"?): entry 2 (%s/b)' % ID),
            ("entry create -data", twice, 'key "selectors" is repeated'),
            ("entry create -data", {"entries": [entry("a", valid_until=FUTURE)]}, '"valid_until"'),
            ("entry create -data", {"entries": [entry("a", additional_attributes={"jti": True})]}, '"jti"'),
            ("entry create -data", entry("bare"), "the file must have the form"),
            ("entry update -data", {"entries": [entry("old", hint="new", ttl=60)]}, '"ttl"'),
            ("entry delete -file", '{"ids": ["x"], "ids": ["old"]}', 'key "ids" is repeated'),
            ("entry delete -file", '{"ids": ["old"], "ids": []}', 'key "ids" is repeated'),
            ("entry delete -file", {"ids": ["old"], "dry_run": True}, '"dry_run"'),
            ("federation create -data",
             {"federationRelationships": [dict(PARTNER, trustDomain="b.test", trust_domain_bundle="x")]},
             'did you mean "trustDomainBundle"'),
            ("federation update -data", {"federationRelationships": [dict(PARTNER, endpointSpiffe_ID="x")]},
             'did you mean "endpointSPIFFEID"')):
        path = w.write("file", content if isinstance(content, str) else json.dumps(content))
        fails(s, *command.split(), path, says=says)

    harmless = [entry("c", comment="a text", revision_number=3, created_at=1, createdAt=1, ttl=0, labels={})]
    text = json.dumps({"entries": harmless}).replace('"comment"', '"dns_names": ["a"], "dns_names": ["a"], "comment"')
    status, _, err = s.cli("entry", "create", "-data", w.write("file", text), code=None)
    same("keys that lose nothing: " + err, status, 0)
    has("the warnings", err, 'Warning: unknown key "comment" is ignored', 'Warning: key "dns_names" is repeated')
    s.cli("entry", "update", "-data", w.write("file", s.cli("entry", "show", "-output", "json")))
    status, _, err = s.cli("entry", "create", "-data", w.write("file", json.dumps(misspelled)), binary=spire_name(w),
                           code=None)
    same("under SPIRE's name", (status, sorted(stored(s))), (0, ["a", "b", "c", "old"]))
    has("the warning", err, 'Warning: unknown key "entry_expiry" is ignored')
    lists = '{"entries": [{}, %s], "ENTRIES": [%s]}' % (json.dumps(entry("first")), json.dumps(entry("last")))
    s.cli("entry", "create", "-data", w.write("file", lists), binary=w.dir + "/spire-server")
    same("the last list counts, as in SPIRE", sorted(stored(s)), ["a", "b", "c", "last", "old"])


@test("slips-data-file-in-batches", slow=True)
def data_file_in_batches(w):
    """The last entry of a long file stops the first batch."""
    s = w.server().start()
    limited = many(5001, entryExpiry=FUTURE)
    fails(s, "entry", "create", "-data", entries_file(w, "a.json", limited + [entry("last", entry_expiry=FUTURE)]),
          says="entry 5002")
    fails(s, "entry", "create", "-data", entries_file(w, "a.json", limited + [entry("last")]), "-entryExpiry",
          str(FUTURE), says="entry 5002")


@test("slips-flags-with-data")
def flags_with_data(w):
    s = w.server().start()
    path = entries_file(w, "a.json", [entry("a", admin=True, downstream=True, x509_svid_ttl=600)])
    for flag in ("-entryExpiry=%d" % FUTURE, "-x509SVIDTTL=60", "-jwtSVIDTTL=60", "-selector=unix:uid:1",
                 "-spiffeID=/b", "-parentID=/other", "-admin=false", "-downstream=false", "-storeSVID"):
        fails(s, "entry", "create", "-data", path, flag, says=flag.split("=")[0] + " has no effect with -data")
    flags = "-x509SVIDTTL=600", "-selector=unix:user:a", "-spiffeID=/a", "-parentID=/node", "-admin", "-hint=h"
    status, _, err = s.cli("entry", "create", "-data", path, *flags, code=None)
    same("flags that allow no less: " + err, status, 0)
    has("the warnings", err, *("so %s is ignored" % flag.split("=")[0] for flag in flags))
    fails(s, "entry", "update", "-data", path, "-entryID", "b", says="-entryID has no effect")
    status, _, err = s.cli("entry", "update", "-data", path, "-x509SVIDTTL=60", binary=spire_name(w), code=None)
    same("under SPIRE's name", (status, err), (0, ""))


def metrics(keys):
    return 'telemetry { Prometheus { host = "127.0.0.1" port = 0 tls { use_spire_svid = true %s } } }' % keys


@test("slips-empty-restrictions")
def empty_restrictions(w):
    """Each key that restricts nothing if it is empty, in both programs."""
    def warned(binary, config):
        path = w.write("test.conf", config.replace("DIR", w.dir))
        status, out, err = run([binary, "validate", "-config", path])
        same("the status: " + out + err, status, 0)
        return sorted(re.findall(EMPTY, out + err))

    tls = 'tls_config { min_tls_version = "" cipher_suites = [] curve_preferences = [] }'
    telemetry = metrics('authorized_spiffe_ids = [] client_ca_file = ""')
    x509pop = plugin("NodeAttestor", "x509pop", 'mode = "spiffe" spiffe_prefix = ""')
    checksum = 'NodeAttestor "join_token" { plugin_checksum = "" }'

    def shared(block):
        return (["%s.tls_config.%s" % (block, key) for key in ("min_tls_version", "cipher_suites", "curve_preferences")]
                + ["telemetry.Prometheus.tls.authorized_spiffe_ids", "telemetry.Prometheus.tls.client_ca_file",
                   "plugins.NodeAttestor.join_token.plugin_checksum"])

    prefix = "plugins.NodeAttestor.x509pop.plugin_data.spiffe_prefix"
    endpoint = 'federation { bundle_endpoint { address = "" port = 8443 profile "https_spiffe" {} } }'
    binary, config = server(tls + endpoint, x509pop + checksum,
                            telemetry + ' cluster { name = "n1" bind_address = "" advertise = "127.0.0.1:8082" }')
    same("the server's keys", warned(binary, config.replace('bind_address = "127.0.0.1"', 'bind_address = ""')),
         sorted(shared("server") + [prefix, "server.bind_address", "cluster.bind_address",
                                    "server.federation.bundle_endpoint.address"]))
    same("the agent's keys", warned(*agent("insecure_bootstrap = true " + tls, checksum, top=telemetry)),
         sorted(shared("agent")))
    later = metrics('authorized_spiffe_ids = [] authorized_spiffe_ids = ["%s/a"]' % ID)
    same("keys with a value, and lists that allow nobody",
         warned(*server("admin_ids = []", x509pop.replace('""', '"/"'), later)), [])

    s = w.server(server=tls, plugins=x509pop).start()
    check(prefix in re.findall(EMPTY, s.log()), s.log())
    a = w.agent(s, binary=OUR_AGENT, agent=tls).start(s.cli("token", "generate", "-spiffeID", ID + "/host").split()[1])
    check("agent.tls_config.cipher_suites" in re.findall(EMPTY, a.log()), a.log())
