# SPDX-License-Identifier: Apache-2.0
"""Who may make each call of Trefoil's own service, Cluster. The recorded SPIRE cases cover the other services."""
import os
import re

from cluster import Cluster
from lib import ROOT, same, test
from logins import Laptop

EVERYBODY = "socket login admin operator workload anonymous"
ALLOWED = {
    EVERYBODY: "Led LoginHello LoginRedeem",
    "socket login admin operator": "Status ApiAddresses AgentContacts ChangeCounts ListAuthorities Wait "
                                   "Federation Pods CallerRoles BrokenEntries",
    "socket login admin": "BeginRotation RetireAuthorities CompareAndSet HistoryChanges HistoryRecords RoleSet "
                          "RoleDelete RoleList RoleCheck ExplainToken CheckEntries Usage Holders Explain "
                          "CheckEndpoint FindEntries FindAgents RefusedWorkloads ResolveName",
    "socket login operator": "Diagnostics Token Remove Leave Promote Demote Replace PauseAutopilot Transfer Tasks "
                             "SnapshotSave SnapshotRestore SnapshotBackup RotateKey LoginList LoginRevoke Settings "
                             "SettingsChange Isolate",
    "socket": "LoginCreate",
}


def is_admitted(node, who, method):
    """An empty request is enough, because authorization comes before the handler."""
    link = node.link(who)
    try:
        _, code, text, _ = link.call("trefoil.cluster.v1.Cluster/" + method, [{}])
    finally:
        link.close()
    return not (code == 7 and text.startswith("authorization denied for method"))


@test("cluster-call-rights", slow=True)
def call_rights(w):
    expected = {method: callers for callers, methods in ALLOWED.items() for method in methods.split()}
    with open(os.path.join(ROOT, "src/api/route.c")) as f:
        same("the calls in ALLOWED", sorted(expected), sorted(re.findall(r'\(CLUSTER, "(\w+)"', f.read())))

    node = Cluster(w, 1, server='admin_ids = ["spiffe://example.org/admin"]',
                   cluster='admin_ids = ["spiffe://example.org/operator"]').nodes[0]
    callers = {"socket": None, "anonymous": "tcp", "login": Laptop(w).login(node).certificate()}
    for name in ("admin", "operator", "workload"):
        directory = os.path.join(w.dir, name)
        os.mkdir(directory)
        node.cli("x509", "mint", "-spiffeID", "spiffe://example.org/" + name, "-write", directory)
        callers[name] = (directory + "/svid.pem", directory + "/key.pem")
    for method, names in expected.items():
        admitted = [name for name in EVERYBODY.split() if is_admitted(node, callers[name], method)]
        same("who may call " + method, admitted, names.split())
