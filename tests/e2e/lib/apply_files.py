# SPDX-License-Identifier: Apache-2.0
"""Input files for `diff` and `apply`, and what the tests read back from a server."""
import json
import os

from lib import TD, answer, check, has, same

ID = "spiffe://" + TD
PARTNER = "partner.example"


def entry(name, selectors=None, **more):
    """An entry in SPIRE's JSON."""
    return {"entry_id": name, "spiffe_id": "%s/%s" % (ID, name), "parent_id": ID + "/node",
            "selectors": [dict(zip(("type", "value"), s.split(":", 1))) for s in selectors or ["unix:user:" + name]],
            **more}


def many(n, prefix="w", **more):
    return [entry("%s%d" % (prefix, i), **more) for i in range(n)]


def entries_file(world, name, entries):
    os.makedirs(os.path.dirname(os.path.join(world.dir, name)), exist_ok=True)
    return world.write(name, json.dumps({"entries": entries}, indent=1))


def resource(kind, name, **spec):
    """A YAML document of spire-controller-manager."""
    fields = "".join("  %s: %s\n" % (key, json.dumps(value)) for key, value in spec.items())
    return "---\napiVersion: spire.spiffe.io/v1alpha1\nkind: %s\nmetadata:\n  name: %s\nspec:\n%s" % (
        kind, name, fields)


def static_entry(name, **more):
    return resource("ClusterStaticEntry", name, **{
        "spiffeID": "%s/%s" % (ID, name), "parentID": ID + "/node", "selectors": ["unix:user:" + name], **more})


def relationship(td=PARTNER, url="https://127.0.0.1:1/", bundle=None):
    """Nothing listens at the default URL."""
    profile = {"type": "https_spiffe", "endpointSPIFFEID": "spiffe://%s/spire/server" % td}
    return resource("ClusterFederatedTrustDomain", td.replace(".", "-"), trustDomain=td, bundleEndpointURL=url,
                    bundleEndpointProfile=profile, **({"trustDomainBundle": bundle} if bundle else {}))


def bundle_of(server):
    return server.cli("bundle", "show", "-format", "spiffe")


def stored(server):
    """The server's entries by ID."""
    found, token, link = {}, "", server.link()
    while True:
        page = answer(link.call("Entry.ListEntries", [{"page_size": 500, "page_token": token}]))
        found.update((e["id"], e) for e in page.get("entries", []))
        token = page.get("next_page_token", "")
        if not token:
            link.close()
            return found


def related(server):
    listed = server.call("TrustDomain.ListFederationRelationships").get("federation_relationships", [])
    return {r["trust_domain"]: r["bundle_endpoint_url"] for r in listed}


def command(server, verb, path, *flags, name="a", code=0, says=()):
    """Runs diff or apply, and returns its standard output and standard error."""
    status, out, err = server.cli(verb, "-f", path, "-set", name, *flags, code=None)
    check(status == code, lambda: "%s %s: exit status %d, want %d\n%s%s" % (
        verb, " ".join(flags), status, code, out[-2000:], err[-2000:]))
    has(verb, out + err, *([says] if isinstance(says, str) else says))
    return out + err


def apply(server, path, *flags, **more):
    return command(server, "apply", path, *flags, **more)


def diff(server, path, *flags, **more):
    return command(server, "diff", path, *flags, **more)


def refused(server, path, *flags, **more):
    """Both commands exit with 1, and nothing changes."""
    before = stored(server), related(server)
    diff(server, path, *flags, code=1, **more)
    said = apply(server, path, "-yes", *flags, code=1, **more)
    same("the state after a refusal", (stored(server), related(server)), before)
    return said


def converges(server, path, *flags, name="a", says=()):
    """After one apply, diff finds nothing and a second apply writes nothing."""
    said = apply(server, path, "-yes", *flags, name=name, says=says)
    before = stored(server)
    diff(server, path, *flags, name=name, says="No differences")
    apply(server, path, *flags, name=name, says="Created 0, changed 0, deleted 0")
    same("the entries after a second apply", stored(server), before)
    return said
