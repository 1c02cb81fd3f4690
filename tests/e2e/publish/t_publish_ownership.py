# SPDX-License-Identifier: Apache-2.0
"""No kind of destination loses another cluster's bundle, and each gets this cluster's bundle back."""
import base64
import json
import pathlib
import re
import shutil
import ssl

from backup_restores import lose, two_files
from clocks import set_clock
from configmap_publisher import place, plugin
from kube import CORE, Kube
from kube_webhooks import HOOKS, SERVICES, api_service, bundles, webhook
from lib import SERVER, check, same, test, tool, until
from pod_certificates import FAST, LOCAL, Mock, await_problem, block as pod_certificates
from problems import clears, shows
from publish_destinations import all_destinations, converge, prepare, settings, with_preconditions
from s3_mock import QUIET, STATIC
from s3_publisher import Store, block, published
from sites import authority
from spire import Host
from upstream_roots import root_on_disk, self_signed

REFUSAL = "refusing to replace another cluster's trust bundle"
REMEDY = "only if the other cluster is gone"
UNREAD = "refusing to write to a destination that cannot be read"
QUICK = dict(QUIET, TREFOIL_SET="job.speed=25,publish.retry_ms=100,publish.check_ms=1,publish.repeat_ms=1")
OBJECT = "/spire-bundles/o"


def to_store(store, form):
    return block(store, STATIC, 'object_key = "o" format = "%s"' % form)


def start(w, name, plugins="", **more):
    return w.server(name, home=name, plugins=plugins, **{"env": QUICK, **more}).start()


def refuses(server, phrase=REFUSAL):
    return shows(server, "publisher_failing", phrase)["text"]


def await_bundle(store, server):
    """The object has the server's authorities and no others, in any format."""
    def is_there():
        text = store.objects.get(OBJECT, ("",))[0]
        if not text.startswith('{"keys"'):
            return text == server.cli("bundle", "show")
        own = json.loads(server.cli("bundle", "show", "-format", "spiffe"))
        wanted = [key["x"] for key in own["keys"] if "kid" in key or '"use":"sig"' not in text]
        return [key["x"] for key in json.loads(text)["keys"]] == wanted
    until("the object has the bundle of " + server.name, is_there, 20)
    return store.objects[OBJECT]


def rotate(server, kind):
    prepared = json.loads(server.cli("localauthority", kind, "prepare", "-output", "json"))["prepared_authority"]
    server.cli("localauthority", kind, "activate", "-authorityID", prepared["authority_id"])


def revoke(server, kind):
    old = server.active_authority(kind)["authority_id"]
    rotate(server, kind)
    for verb in "taint", "revoke":
        server.cli("localauthority", kind, verb, "-authorityID", old)


@test("publish-other-cluster", slow=True)
def other_cluster(w):
    """Another cluster's bundle stays in each readable destination, whether it was there first or arrives later."""
    destinations, env = all_destinations(w, readable=True)
    destinations = with_preconditions(destinations)
    theirs = start(w, "other").cli("bundle", "show")
    options = settings(destinations, env, check_ms=1)
    options["env"]["TREFOIL_SET"] += ",job.speed=25"
    s = w.server(**options)
    for is_first in True, False:
        for d in destinations:
            with d.writes.lock:
                d.items[d.key] = d.pack(theirs)
        if is_first:
            s.start()
        for d in destinations:
            # At this speed, the problem can first say that the job is slow.
            until("%s is refused" % d.name, lambda d=d: REMEDY in refuses(s, "with %s: " % d.name), 20)
            same(d.name, d.unpack(d.items[d.key]), theirs)
        for d in destinations:
            d.delete()
        converge("after the remedy", destinations, s)
        clears(s, "publisher_failing")


@test("publish-other-cluster-formats", slow=True)
def other_cluster_formats(w):
    """Each format is recognized, also if the two clusters use different ones, or share their upstream root."""
    root = root_on_disk(w)
    for number, (upstream, theirs, ours) in enumerate([("", "spiffe", "pem"), ("", "jwks", "spiffe"),
                                                       (root, "spiffe", "spiffe"), (root, "jwks", "jwks"),
                                                       ("", "oidc_jwks", "oidc_jwks"), ("", "pem", "oidc_jwks")]):
        store = Store(w)
        first = start(w, "first%d" % number, upstream + to_store(store, theirs))
        before = await_bundle(store, first)
        first.stop()
        second = start(w, "second%d" % number, upstream + to_store(store, ours))
        refuses(second)
        same("the object", store.objects[OBJECT], before)
        second.stop()

    # Without JWT keys, the same root makes the same bundle. But the other cluster's second root must stay.
    store = Store(w)
    s = start(w, "pem", root + to_store(store, "pem"))
    both = await_bundle(store, s)[0] + pathlib.Path(authority(w)).read_text()
    store.objects[OBJECT] = (both,)
    refuses(s)
    same("the object", store.objects[OBJECT], (both,))


@test("publish-own-old-bundle", slow=True)
def own_old_bundle(w):
    """The server repairs whatever is not another cluster's valid bundle, even if it remembers no earlier write."""
    store = Store(w)
    s = start(w, "server", to_store(store, "spiffe"))
    revoked, revoked_pem = await_bundle(store, s)[0], s.cli("bundle", "show")
    store.broken = "SlowDown"
    for kind in "x509", "jwt":
        revoke(s, kind)
        for _ in range(10):  # the journal forgets the revoked authority
            s.cli("localauthority", kind, "prepare")
    s.stop()
    store.broken = None
    await_bundle(store, s.start())

    unknown = pathlib.Path(authority(w)).read_text()
    expired = re.sub(rb"(\x17\x0d)\d\d(\d{10}Z)", rb"\g<1>20\2", ssl.PEM_cert_to_DER_cert(unknown))  # in 2020
    only_jwt = json.dumps({"keys": [key for key in json.loads(revoked)["keys"] if "x5c" not in key]}, indent=1)
    for text in (revoked_pem, only_jwt, s.cli("bundle", "show") + unknown, ssl.DER_cert_to_PEM_cert(expired), "", "{}",
                 '{ "keys": [null, 1, {"kty": "EC"}]}', "placeholder\0" * 10000, unknown[:200]):
        store.objects[OBJECT] = (text,)
        until("%r is replaced" % text[:40], lambda: store.objects[OBJECT] != (text,), 20)
        await_bundle(store, s)
    check(REFUSAL not in s.log(), "the server has refused a repair")


@test("publish-oidc-jwks", slow=True)
def oidc_jwks(w):
    """The document has only the JWT keys. A restarted server recognizes an old copy by them, and repairs it."""
    store = Store(w)
    s = start(w, "server", to_store(store, "oidc_jwks"))
    kid = s.active_authority("jwt")["authority_id"]
    until("the key is published", lambda: kid in store.objects.get(OBJECT, ("",))[0], 20)
    old = store.objects[OBJECT]
    keys = json.loads(old[0])["keys"]
    same("the keys", [(key["kid"], key["use"], key["alg"]) for key in keys], [(kid, "sig", "ES256")])
    revoke(s, "jwt")
    await_bundle(store, s)
    s.stop()
    store.objects[OBJECT] = old
    check(kid not in await_bundle(store, s.start())[0], "the revoked key is still published")
    theirs = (json.dumps({"keys": [{"kty": "AKP", "alg": "ML-DSA-44", "kid": "theirs", "use": "sig",
                                    "pub": base64.urlsafe_b64encode(bytes(1312)).decode().rstrip("=")}]}),)
    store.objects[OBJECT] = theirs
    refuses(s)
    same("the object with a key of another type", store.objects[OBJECT], theirs)
    del store.objects[OBJECT]
    await_bundle(store, s)


@test("publish-expired-jwt-keys", slow=True)
def expired_jwt_keys(w):
    """An old copy with a valid upstream root is recognized by JWT keys that have long left the bundle."""
    store, clock = Store(w), w.write("clock-server", "%-15d" % 0)
    env = dict(QUICK, LD_PRELOAD=w.preload("faultclock"), FAULTCLOCK=clock, FAULTCLOCK_SUSPENDS="1")
    env["TREFOIL_SET"] += ",rotate.check_ms=200,rotate.prune_ms=1000"
    s = start(w, "server", root_on_disk(w) + to_store(store, "spiffe"), env=env)
    old, kid = await_bundle(store, s), s.active_authority("jwt")["authority_id"]
    set_clock(w, "server", 4 * 24 * 3600)
    until("the key is pruned", lambda: kid not in await_bundle(store, s)[0], 20)
    store.objects[OBJECT] = old
    await_bundle(store, s)


@test("publish-read-fails", slow=True)
def read_fails(w):
    """A transient error of the read does not lead to a blind write."""
    destinations, env = all_destinations(w, readable=True)
    destinations = with_preconditions(destinations)
    theirs = start(w, "other").cli("bundle", "show")
    for d in destinations:
        d.items[d.key] = d.pack(theirs)
        d.reads.hold()
    s = w.server(**settings(destinations, env)).start()
    until("each destination holds a read", lambda: all(d.reads.held for d in destinations), 20)
    for d in destinations:
        d.reads.done.set()  # responds with 504
    until("the next reads", lambda: all(d.reads.count >= 2 or d.writes.count for d in destinations), 20)
    same("written", [d.name for d in destinations if d.writes.count], [])
    s.wait_log("cannot read the destination: status 504", 10)


@test("publish-trial-unreadable", slow=True)
def trial_unreadable(w):
    """A trial that finds another server's keys in keys_path writes to no destination that it cannot read."""
    destinations, env = all_destinations(w, readable=False)
    production = start(w, "production")
    production.active_authority("jwt")
    options = settings(destinations, env)
    options["env"]["TREFOIL_SET"] += ",job.speed=25"
    s = w.server(**options)
    pathlib.Path(s.data).mkdir(mode=0o700)
    keys = shutil.copy(production.data + "/keys.json", s.data)
    s.start()
    until("all have refused", lambda: s.cli("status", "-output", "json").count(UNREAD) >= len(destinations), 20)
    same("written", [d.name for d in destinations if d.writes.count], [])
    shutil.move(keys, w.dir + "/retired.json")
    converge("after the remedy", destinations, s)


@test("publish-after-restore", slow=True)
def after_restore(w):
    """A restored server replaces a bundle whose authorities are all newer than the backup, but only once."""
    other = start(w, "other").cli("bundle", "show")
    for name, upstream, new_ca in ("keys", self_signed, False), ("new", self_signed, True), ("up", root_on_disk, False):
        store = Store(w)
        s = start(w, name, upstream(w) + to_store(store, "spiffe"))
        await_bundle(store, s)
        snapshot, keys = two_files(w, s, name)
        for kind in ("jwt",) if upstream is root_on_disk else ("x509", "jwt"):
            revoke(s, kind)
        await_bundle(store, s)
        lose(s)
        tool(SERVER, "snapshot", "restore", snapshot, "-config", s.conf, *(["-newCA"] if new_ca else ["-keys", keys]))
        await_bundle(store, s.start())
        s.wait_log("Bundle published", 10)
        store.objects[OBJECT] = (other,)
        refuses(s)
        s.stop()

    # Even at the start, it leaves the bundle of another trust domain alone.
    tool("openssl", "req", "-x509", "-key", w.dir + "/root.key", "-subj", "/CN=b", "-out", w.dir + "/b.pem",
         "-addext", "subjectAltName=URI:spiffe://b.org")
    store.objects[OBJECT] = (pathlib.Path(w.dir, "b.pem").read_text(),)
    refuses(s.start())


@test("publish-other-cluster-trust-bundle", slow=True)
def cluster_trust_bundle(w):
    """A second cluster with the same signer name neither changes nor deletes the ClusterTrustBundles of the first."""
    mock, env = Mock(w), {"TREFOIL_SET": FAST + ",job.speed=25"}
    mock.versions = ["v1"]
    first = start(w, "first", top=pod_certificates(mock.kubeconfig, 'federated_bundles = ["b.org"]'), env=env)
    until("both objects exist", lambda: len(mock.objects) == 2, 20)
    first.stop()
    mock.written.clear()
    second = start(w, "second", top=pod_certificates(mock.kubeconfig), env=env)
    await_problem(second, "ClusterTrustBundle %s: %s" % (LOCAL, REFUSAL))
    same("writes", mock.written, [])
    mock.objects.clear()
    until("the remedy works", lambda: LOCAL in mock.objects, 20)


@test("publish-kubernetes-ownership", limit=240, needs="kube")
def kubernetes_ownership(w):
    """With a real API server, patched objects get the bundle back, unless they have another cluster's."""
    kube = Kube(w)
    kube.account("spire", "spire-server")
    maps, config = CORE + "namespaces/spire/configmaps", kube.config("admin", kube.admin)
    kube.call("POST", maps, {"metadata": {"name": "spire-bundle"}})
    webhook(kube, "mutatingwebhookconfigurations", "w", True, "a.example.org")
    api_service(kube)
    hook, service = HOOKS + "mutatingwebhookconfigurations/w", SERVICES + "/v1.example.org"
    notifier = ('Notifier "k8sbundle" { plugin_data { webhook_label = "spiffe.io/webhook" '
                'api_service_label = "spiffe.io/api" kube_config_file_path = "%s" } }' % config)
    s = start(w, "server", plugin(place("map", config, 'format = "pem"')) + notifier)

    def content(path):
        if path.startswith(maps):
            return (kube.call("GET", path, None, 404) or {}).get("data", {}).get("bundle")
        return bundles(kube, path)[0]

    def patch(path, pem):
        found, packed = kube.call("GET", path), base64.b64encode(pem.encode()).decode()
        if path == hook:
            found["webhooks"][0]["clientConfig"]["caBundle"] = packed
        kube.call("PATCH", path, {"webhooks": found["webhooks"]} if path == hook else
                  {"spec": {"caBundle": packed}} if path == service else {"data": {"bundle": pem}})

    def await_all():
        until("all objects have the bundle", lambda: {content(path) for path in paths} == {s.cli("bundle", "show")}, 40)

    paths, old, theirs = (maps + "/map", hook, service), s.cli("bundle", "show"), start(w, "b").cli("bundle", "show")
    revoke(s, "x509")
    await_all()
    for path in paths:
        patch(path, old)
    await_all()
    kube.call("DELETE", paths[0])
    kube.call("POST", maps, {"metadata": {"name": "map"}, "data": {"bundle": old}})
    await_all()
    for path, name in zip(paths, ('cluster "map"', hook, service)):
        patch(path, theirs)
        prepare(s)
        refuses(s, name + ": " + REFUSAL)
        same(path, content(path), theirs)
        patch(path, old)
        await_all()


@test("publish-beside-spire", limit=240, cli=True)
def beside_spire(w):
    """Trials leave stock SPIRE's object alone. A migration takes it over, and SPIRE does after a rollback."""
    store = Store(w)
    spire = Host(w, plugins=to_store(store, "spiffe"))
    spire.env = dict(spire.env, **QUICK)
    spire.start(60)
    published(store, OBJECT, 60)
    before = await_bundle(store, spire)
    for name, store.readable, phrase in ("elsewhere", True, REFUSAL), ("beside", False, UNREAD):
        trial = w.server(name, home=name, plugins=to_store(store, "spiffe"), env=QUICK)
        if name == "beside":
            config = pathlib.Path(trial.conf).read_text()
            w.write(trial.conf, config.replace(trial.data + "/keys", spire.data + "/keys"))
        refuses(trial.start(), phrase)
        trial.stop()
        same("the object", store.objects[OBJECT], before)
    spire.move()
    for store.readable in False, True:
        prepare(spire)
        await_bundle(store, spire)
    spire.move_back()
    spire.prepare("x509")
    await_bundle(store, spire)
