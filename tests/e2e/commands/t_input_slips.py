# SPDX-License-Identifier: Apache-2.0
"""A slip in a file or in a configuration never grants or deletes more without a word."""
import json
import os
import pathlib

from apply_files import ID, apply, converges, entries_file, entry, many, refused, related, relationship, stored
from config_samples import agent, plugin, server
from lib import SERVER, has, run, same, test

FUTURE = 4102444800
PARTNER = {"trustDomain": "a.test", "bundleEndpointURL": "https://127.0.0.1:1/", "bundleEndpointProfile": "https_web"}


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


def verdict(w, binary, config):
    status, out, err = run([binary, "validate", "-config", w.write("test.conf", config.replace("DIR", w.dir))])
    return status, out + err


def rejects(w, program, *says):
    """`validate` and `run` both refuse the configuration."""
    status, output = verdict(w, *program)
    same("the status of validate for %s\n%s" % (program[1], output), status, 1)
    status, out, err = run([program[0], "run", "-config", w.dir + "/test.conf"])
    same("the status of run", status, 1)
    for text in output, out + err:
        has("the error", text, *says)


def accepts(w, program):
    status, output = verdict(w, *program)
    same("the status of validate for %s\n%s" % (program[1], output), status, 0)


def both(keys="", node='NodeAttestor "join_token" {}', top=""):
    return server(keys, node, top), agent("insecure_bootstrap = true " + keys, node, top=top)


@test("slips-empty-restrictions")
def empty_restrictions(w):
    """Each key that restricts nothing if it is empty, in both programs."""
    external = 'NodeAttestor "other" { plugin_cmd = "DIR/plugin" plugin_checksum = "" }'
    for key, programs in (("min_tls_version", both('tls_config { min_tls_version = "" }')),
                          ("cipher_suites", both("tls_config { cipher_suites = [] }")),
                          ("curve_preferences", both("tls_config { curve_preferences = [] }")),
                          ("authorized_spiffe_ids", both(top=metrics("authorized_spiffe_ids = []"))),
                          ("client_ca_file", both(top=metrics('client_ca_file = ""'))),
                          ("plugin_checksum", both(node=external))):
        for program in programs:
            rejects(w, program, key + " (line", "is empty, so")
    x509pop = plugin("NodeAttestor", "x509pop", 'mode = "spiffe" spiffe_prefix = ""')
    rejects(w, server(plugins=x509pop), "spiffe_prefix (line", "every workload can attest")
    endpoint = 'federation { bundle_endpoint { address = "" port = 8443 profile "https_spiffe" {} } }'
    for key, (binary, config) in (
            ("bundle_endpoint.address", server(endpoint)), ("server.bind_address", server('bind_address = ""')),
            ("cluster.bind_address", server(top='cluster { name = "n" bind_address = "" advertise = "127.0.0.1:1" }'))):
        status, output = verdict(w, binary, config)  # not `run`, which must never listen on all interfaces here
        same("the status for " + key, status, 1)
        has("the error", output, key + " (line", "all interfaces")

    ids = 'authorized_spiffe_ids = ["%s/a"]' % ID
    for program in (server("admin_ids = []", x509pop.replace('""', '"/"')),
                    *both(top=metrics("authorized_spiffe_ids = [] " + ids)),
                    *both(top=metrics('client_ca_file = "" ' + ids)),
                    *both(node='NodeAttestor "join_token" { plugin_checksum = "" }')):
        accepts(w, program)


@test("slips-empty-shared-restriction", slow=True)
def empty_shared_restriction(w):
    """A new value is refused, and one that is already stored does not keep the server from starting."""
    s, data = w.server().start(), "plugins.NodeAttestor.x509pop.plugin_data."
    status, _, err = s.cli("settings", "set", data + "mode=spiffe", data + 'spiffe_prefix=""', code=None)
    same("the status of settings set", status, 1)
    has("the error", err, "spiffe_prefix is empty, so every workload can attest")
    s.cli("settings", "set", data + "mode=spiffe", data + "spiffe_prefix=/agents")
    s.stop()
    saved = pathlib.Path(s.data, "settings")
    saved.write_text(saved.read_text().replace('"/agents"', '""'))
    status, out, err = run([SERVER, "validate", "-config", s.conf])
    same("the status of validate: " + out + err, status, 0)
    has("the warning", out + err, "is empty and restricts nothing")


@test("slips-misspelled-keys")
def misspelled_keys(w):
    """SPIRE ignores unknown keys in these blocks, so the default would apply."""
    def disk(key):
        binary, config = server()
        keys = plugin("KeyManager", "disk", 'keys_path = "DIR/keys.json" %s = "DIR/key"' % key)
        return binary, config.replace('KeyManager "memory" {}', keys)

    x509pop = plugin("NodeAttestor", "x509pop", 'mode = "spiffe" verify_client_ips = true')
    for meant, programs in (
            ("encryption_key_file", [disk("encyption_key_file")]),
            ("verify_client_ip", [server(plugins=x509pop)]),
            ("min_tls_version", both('tls_config { min_tls_versoin = "VersionTLS13" }')),
            ("min_tls_version", both('tls_config { min_tls = "VersionTLS13" }')),
            ("cipher_suites", both('tls_config { cipherSuites = ["a"] }')),
            ("plugin_checksum", both(node='NodeAttestor "join_token" { plugin_chekcsum = "00" }')),
            ("auth_opa_policy_engine", [server("experimental { auth_opa_policy_engin {} }")]),
            ("admin_ids", [server('"admin_id" = []')])):
        for program in programs:
            rejects(w, program, "is unknown", "did you mean", meant)
    datastore = plugin("DataStore", "sql", 'database_type = "sqlite3" connection_string = "a" max_open_con = 1')
    for program in *both('tls_config { comment = "a" }'), server(plugins=datastore):
        accepts(w, program)
