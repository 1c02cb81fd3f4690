# SPDX-License-Identifier: Apache-2.0
"""The agent while an attestor's service fails, and while a pod starts. The services and /proc are mocks."""
import os
import threading

from lib import OUR_AGENT, TD, check, has, run, same, test, until
from workload_attestors import Mock, configured, group, in_cgroup, pods, uid
from workloads import Caller, ask, create, entry, names, served

REFUSAL = b"HTTP/1.0 401 Unauthorized\r\n\r\n"
IN_POD = {"KUBERNETES_SERVICE_HOST": "127.0.0.1"}


def start_agent(w, server, plugin, data, **env):
    agent = configured(w, server, plugin, data)
    agent.argv[:0] = in_cgroup(w, "/")
    agent.env.update(HOST_PROC=w.dir + "/proc", **env)
    return agent.start(server.cli("token", "generate", "-spiffeID", f"spiffe://{TD}/host").split()[1])


def with_kubelet(w, server, kubelet, more="", **env):
    data = f'kubelet_read_only_port = {kubelet.port} poll_retry_interval = "50ms" {more}'
    return start_agent(w, server, "k8s", data, **env)


def enter(w, cgroup):
    """Makes the test's own process a workload in that cgroup."""
    folder = f"proc/{os.getpid()}"
    os.makedirs(f"{w.dir}/{folder}", exist_ok=True)
    w.write(folder + "/cgroup", f"0::{cgroup}\n")
    w.write(folder + "/status", "Name:\ttest\nUid:\t1\t1\t1\t1\nGid:\t1\t1\t1\t1\n")


def pod_entry(name, *selectors):
    return {**entry(name), "selectors": [{"type": "k8s", "value": value} for value in selectors]}


def only_pod(number):
    pod = pods(number + 1)["items"][-1]
    pod["metadata"]["annotations"] = {"kubernetes.io/config.source": "api"}
    return {"items": [pod]}


def is_ready(agent):
    return run([OUR_AGENT, "healthcheck", "-socketPath", agent.sock])[0] == 0


@test("agent-attestor-readiness")
def readiness(w):
    """In a pod, the agent is ready only if each attestor reaches its service."""
    server, service = w.server().start(), Mock({})
    bus = {"DBUS_SYSTEM_BUS_ADDRESS": f"unix:path={w.dir}/absent"}
    for plugin, data, path in (("k8s", f"kubelet_read_only_port = {service.port}", "/pods"),
                               ("docker", f'docker_socket_path = "tcp://127.0.0.1:{service.port}"', "/_ping"),
                               ("systemd", "", None)):
        on_host = start_agent(w, server, plugin, data, **bus)
        until("the agent on a host is ready", lambda: is_ready(on_host), 20)
        agent = start_agent(w, server, plugin, data, **bus, **IN_POD)
        agent.wait_log(f'workload attestor \\"{plugin}\\" failed', 20)
        check(not is_ready(agent), plugin + ": ready without its service")
        if path:
            service.answers[path] = pods(0)
            until("the agent is ready", lambda: is_ready(agent), 20)
        same("exit statuses", [agent.stop(), on_host.stop()], [0, 0])


@test("agent-kubelet-outage")
def outage(w):
    server, kubelet, release = w.server().start(), Mock({"/pods": only_pod(0)}), threading.Event()
    create(server, pod_entry("web", "ns:shop", "container-name:app"))
    enter(w, group(0))
    agent = with_kubelet(w, server, kubelet, TREFOIL_SET="attestor.probe_ms=100", **IN_POD)
    forgetful = with_kubelet(w, server, kubelet, TREFOIL_SET="attestor.probe_ms=100,attestor.max_age_ms=500", **IN_POD)
    served(agent, "web")
    served(forgetful, "web")

    def is_served():
        same("identities", names(ask(agent)), ["web"])
        return True
    kubelet.answers["/pods"] = REFUSAL
    until("the cause is logged", lambda: is_served() and "status code 401" in agent.log(), 20)
    until("an old list is not used", lambda: not is_ready(forgetful), 20)
    same("the status with an old list", ask(forgetful)[0], 14)
    same("exit status", forgetful.stop(), 0)
    check(is_ready(agent), "not ready with a cached list")
    enter(w, group(1))
    same("the status of an unknown container", ask(agent)[0], 14)
    enter(w, group(0))

    kubelet.answers["/pods"], before = pods(0), len(kubelet.asked)
    until("a restarted kubelet lists no pods", lambda: is_served() and len(kubelet.asked) > before + 2, 20)

    # Callers that waited for the timeout would each cause a request.
    kubelet.answers["/pods"], before = lambda: release.wait() and only_pod(2), len(kubelet.asked)
    until("the kubelet hangs", lambda: is_served() and len(kubelet.asked) > before, 20)
    for _ in range(30):
        is_served()
    check(len(kubelet.asked) < before + 10, "callers wait for the kubelet")
    release.set()
    agent.wait_log("with current data again", 20)
    same("the status of a deleted pod", ask(agent)[0], 14)
    same("exit status", agent.stop(), 0)


@test("agent-starting-pod")
def starting_pod(w):
    """The kubelet does not list a container while its postStart hook runs."""
    starting = pods(3)
    for pod in starting["items"]:
        pod["status"] = {}
    starting["items"][2]["spec"]["ephemeralContainers"] = [{"name": "debug"}]
    server, kubelet = w.server().start(), Mock({"/pods": starting})
    create(server, pod_entry("pod", "ns:shop"), pod_entry("app", "pod-uid:" + uid(1), "container-name:app"),
           pod_entry("no-init", "pod-uid:" + uid(1), "pod-init-image-count:0"))
    agent = with_kubelet(w, server, kubelet, "max_poll_attempts = 1000000")
    impatient = with_kubelet(w, server, kubelet, "max_poll_attempts = 3")
    enter(w, group(0))
    served(agent, "pod")
    check("Failed to collect" not in agent.log(), "a starting pod is logged as a failure")
    enter(w, group(2, "debug"))
    has("the response to an ephemeral container", str(ask(impatient)), "workload attestation failed")

    enter(w, group(1))
    with Caller(agent) as waiting, Caller(impatient) as early:
        waiting.begin()
        same("after the last attempt", names(early.begin().message()), ["pod"])
        agent.wait_log("pod_uid=" + uid(1), 20)
        kubelet.answers["/pods"] = pods(3)
        same("the first response", names(waiting.message()), ["app", "pod"])
        same("the update", names(early.message()), ["app", "pod"])
    same("exit statuses", [agent.stop(), impatient.stop()], [0, 0])
