# SPDX-License-Identifier: Apache-2.0
"""One destination of each kind of BundlePublisher."""
import json
import re

from configmap_publisher import OURS, Kubernetes, kubeconfig, place, plugin
from late_writes import Gate
from lib import Fail, until
from mock_api import MockApi
from mock_clouds import AWS, GOOGLE, Cloud, Google, gcs
from plugins import Plugin
from s3_mock import QUIET, STATIC
from s3_publisher import Store, block
from sites import authority

NEVER = 3600 * 1000


def certificates(pem):
    return {re.sub(r"\s", "", text) for text in re.findall("-----BEGIN CERTIFICATE-----([^-]*)", pem)}


class Destination:
    """A dictionary item in a mock. pack: makes the item from PEM text. unpack: the reverse."""

    def __init__(self, name, config, items, key, writes, reads=None, pack=lambda pem: (pem,),
                 unpack=lambda item: item[0]):
        self.name, self.config, self.items, self.key, self.writes, self.reads = name, config, items, key, writes, reads
        self.pack, self.unpack = pack, unpack

    def certificates(self):
        with self.writes.lock:
            item = self.items.get(self.key)
            return certificates(self.unpack(item)) if item else set()

    def delete(self):
        del self.items[self.key]

    def overwrite(self):
        self.items[self.key] = self.pack("other content")


def kubernetes(w, name, readable):
    kube = Kubernetes(w, "kube-ca")
    kube.tokens, kube.readable = {"t"}, readable
    path = kubeconfig(w, name + ".conf", ["server: " + kube.url, "certificate-authority: kube-ca.pem"], ["token: t"])
    if name == "k8s_configmap":
        return Destination(name, plugin(place("map", path, 'format = "pem"')), kube.maps, ("spire", "map"), kube.writes,
                           kube.reads, lambda pem: {"bundle": (pem, OURS)}, lambda item: item.get("bundle", [""])[0])
    # The Notifier does not create its ConfigMap, so a deletion removes only the key.
    data = kube.maps["spire", "spire-bundle"] = {}
    return Destination(name, 'Notifier "k8sbundle" { plugin_data { kube_config_file_path = "%s" } }' % path, data,
                       "bundle.crt", kube.writes, kube.reads, lambda pem: (pem, OURS))


def s3(store):
    return Destination("aws_s3", block(store, STATIC, 'object_key = "o" format = "pem"'), store.objects,
                       "/spire-bundles/o", store.writes, store.reads)


def write_only(name, config):
    """Returns the destination, and a function that writes PEM text to it and returns a response."""
    destination = Destination(name, config, {}, name, Gate())

    def write(pem):
        return destination.writes.run(lambda: destination.items.update({name: (pem,)}) or (200, {}), (504, {}))
    return destination, write


def external(w, kind):
    program = Plugin(w, kind, kind.lower())
    destination, write = write_only("external " + kind, program.block)

    def respond(request):
        event = request.json()
        bundle = event.get("bundle_loaded", event.get("bundle_updated", event))["bundle"]
        return write("".join("-----BEGIN CERTIFICATE-----" + ca["asn1"] for ca in bundle["x509_authorities"]))
    w.write(kind.lower() + "/destination", "127.0.0.1:%d" % MockApi(respond).port)
    return destination


def all_destinations(w, readable):
    """Returns one destination of each kind, and the server's environment. readable: the accounts may read."""
    authority(w, "kube-ca")
    store, google = Store(w), Google(w)
    store.readable = google.readable = readable
    anchor, write = write_only("anchor", 'BundlePublisher "aws_rolesanywhere_trustanchor" { plugin_data { '
                               'region = "eu-west-2" trust_anchor_id = "a" %s } }' % STATIC)

    def answer(method, host, path, headers, body):
        if host in AWS:
            return write(json.loads(body)["source"]["sourceData"]["x509CertificateData"])
        return google.answer(method, host, path, headers, body)
    env = dict(QUIET, **Cloud(w, GOOGLE + AWS, answer).env)
    config = gcs('object_name = "o" format = "pem" service_account_file = "%s"' % google.account())
    return [kubernetes(w, "k8sbundle", readable), kubernetes(w, "k8s_configmap", readable), s3(store),
            Destination("gcp_cloudstorage", config, google.objects, "spire-bundles/o", google.writes, google.reads),
            anchor, external(w, "BundlePublisher"), external(w, "Notifier")], env


def settings(destinations, env, **intervals):
    """Keyword arguments for a server or a cluster."""
    intervals = {"retry_ms": 200, "in_flight_ms": NEVER, "check_ms": NEVER, "repeat_ms": NEVER, **intervals}
    return dict(plugins="\n".join(d.config for d in destinations),
                env=dict(env, TREFOIL_SET=",".join("publish.%s=%d" % pair for pair in intervals.items())))


def with_preconditions(destinations):
    return [d for d in destinations if d.reads]


def differing(destinations, node):
    current = certificates(node.cli("bundle", "show"))
    return [d.name for d in destinations if d.certificates() != current]


def converge(when, destinations, node):
    try:
        until("all destinations have the bundle " + when, lambda: not differing(destinations, node), 20)
    except Fail as error:
        raise Fail("%s: %s" % (error, differing(destinations, node))) from None


def prepare(node):
    node.cli("localauthority", "x509", "prepare")
