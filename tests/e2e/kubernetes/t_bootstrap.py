# SPDX-License-Identifier: Apache-2.0
"""Pods with the minimal cluster { kubernetes {} } block never bootstrap a second cluster. The API server is a small
imitation; t_pods.py uses a real one."""
from cluster import entries, one_cluster
from lib import TD, check, create_entry, same, test, until
from mock_configmaps import ApiServer


@test("bootstrap-config-map-emptied")
def config_map_emptied(w):
    """The only member is down when its ConfigMap is emptied and a new pod starts."""
    api = ApiServer(w)
    member = api.pod(0).start()
    cluster = one_cluster([member])
    create_entry(member, "kept", "spiffe://%s/node" % TD, "unix:uid:1")
    member.kill()
    api.empty_config_map()
    new = api.pod(1).spawn()
    reads = api.pod_reads.count("trefoil-0")
    until("the new pod has looked several times", lambda: api.pod_reads.count("trefoil-0") >= reads + 3, 20,
          (lambda: "cluster" in api.data, "it has bootstrapped a cluster"))
    new.wait_log("pod trefoil-0 has not written to the ConfigMap yet, and may hold a cluster's data", 10)
    member.start()
    same("the cluster", one_cluster([member, new]), cluster)
    check("/kept" in entries(new), "the new pod lacks the entry")


@test("bootstrap-pending-pod")
def pending_pod(w):
    """New pods wait for each other, but not for ever for one that cannot be scheduled."""
    api = ApiServer(w)
    pods = [api.pod(0), api.pod(1)]
    api.pod(2, "Pending")
    for pod in pods:
        pod.spawn()
    one_cluster(pods)
