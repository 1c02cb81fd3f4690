# SPDX-License-Identifier: Apache-2.0
"""Notifier "k8sbundle" against a real API server of Kubernetes."""
from kube import CORE, Kube
from lib import *
from kube_webhooks import HOOKS, SERVICES, api_service, bundles, webhook


@test("k8sbundle", limit=240, needs="kube")
def k8sbundle(w):
    """The authorities are in the ConfigMap, in webhooks and API services with the label, in new ones and after somebody has changed one; the role is enough."""
    kube = Kube(w)
    kube.account("spire", "spire-server")
    kube.apply(ROOT + "/deploy/kubernetes/more/webhooks.yaml")
    conf = kube.config("server", kube.token(account="spire-server", audience=None))
    maps = CORE + "namespaces/spire/configmaps"
    webhook(kube, "mutatingwebhookconfigurations", "m", True, "a.example.org", "b.example.org")
    webhook(kube, "validatingwebhookconfigurations", "other", False, "c.example.org")
    api_service(kube)
    s = w.server(plugins='Notifier "k8sbundle" { plugin_data { webhook_label = "spiffe.io/webhook" api_service_label = "spiffe.io/api" kube_config_file_path = "%s" } }' % conf)
    s.start()
    s.wait_log('configmaps \\"spire-bundle\\" not found', 30)
    kube.call("POST", maps, {"metadata": {"name": "spire-bundle"}, "data": {"kept": "x"}})
    s.stop()
    s.start()  # a failure is tried again after half a minute
    now = s.cli("bundle", "show")
    until("the ConfigMap has the authorities", lambda: kube.call("GET", maps + "/spire-bundle")["data"].get("bundle.crt") == now, 20)
    same("what others keep there", kube.call("GET", maps + "/spire-bundle")["data"]["kept"], "x")
    until("both webhooks have them", lambda: bundles(kube, HOOKS + "mutatingwebhookconfigurations/m") == [now, now], 10)
    until("so has the API service", lambda: bundles(kube, SERVICES + "/v1.example.org") == [now], 10)

    webhook(kube, "validatingwebhookconfigurations", "new", True, "d.example.org")
    until("one that comes later gets them", lambda: bundles(kube, HOOKS + "validatingwebhookconfigurations/new") == [now], 30)
    s.cli("localauthority", "x509", "prepare")
    then = s.cli("bundle", "show")
    check(then != now, "there is another authority")
    for path in HOOKS + "mutatingwebhookconfigurations/m", HOOKS + "validatingwebhookconfigurations/new", SERVICES + "/v1.example.org":
        until(path + " follows", lambda: set(bundles(kube, path)) == {then}, 30)
    same("without the label", bundles(kube, HOOKS + "validatingwebhookconfigurations/other"), [""])
