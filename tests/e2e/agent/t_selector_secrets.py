# SPDX-License-Identifier: Apache-2.0
"""A workload's secrets stay in the agent."""
import os
import pathlib
import sys
import urllib.request

from lib import OUR_AGENT, OWN_UID, TD, free_port, has, run, same, test, tool, until
from support_bundles import unpack
from workload_attestors import CALLER, Mock, call, cid, group, groups, pods
from workloads import DELEGATED, SDS, ask, field, served

JWT = "eyJhbGciOiJFUzI1NiJ9PLANTED.eyJzdWIiOiJ4In0.c2ln"
ENV = ["POSTGRES_PASSWORD=PLANTED", "DB=PLANTED", "URL=pg://a:PLANTED@db/", "LONG=" + "PLANTED" * 400, "TWO=a\nPLANTED",
       "A:B=PLANTED", "KEY=-----BEGIN PRIVATE KEY-----\nPLANTED"]
NAMED = {name: "PLANTED" for name in ("db.Password", "db_pwd", "api-key", "Token", "client.secret", "basicauth.users",
                                      "credentials")}
LABELS = NAMED | {"app": "shop", "command": "serve --login PLANTED", "config": '{"login": "PLANTED"}', "jwt": JWT,
                  "database": "pg://a:PLANTED@db/", "hook": "https://a.test/?id=PLANTED", "dsn": "a:PLANTED@tcp(db)/x"}
OF_PLUGINS = ["own:env:DB=PLANTED", "env:DB=PLANTED", "own:cmdline:serve --login PLANTED", "own:password:PLANTED",
              "own:url:pg://a:PLANTED@db/", "own:jwt:" + JWT, "k8s:ns-label:token:PLANTED"]


@test("selector-secrets", needs="root", limit=240)
def secrets(w):
    """Secrets in each field that a container or a pod chooses, and in each kind of call, at both ends of log_level."""
    ports = free_port(), free_port()
    telemetry = 'telemetry { Prometheus { host = "127.0.0.1" port = %d } }'
    s = w.server(server="audit_log_enabled = true", top=telemetry % ports[0]).start()
    Mock({"/_ping": b"HTTP/1.0 200 OK\r\n\r\n", "/containers/%s/json" % cid(0): {"Config": {
        "Image": "https://a:PLANTED@registry.test/shop", "Labels": LABELS, "Env": ENV, "Cmd": ["PLANTED"]}}},
        w.dir + "/docker.sock")
    listed = pods(1)
    listed["items"][0]["metadata"].update(labels=NAMED | {"app": "shop"}, annotations={"note": "PLANTED"})
    listed["items"][0]["spec"]["containers"] = [{"name": "app", "env": [{"name": "DB", "value": "PLANTED"}]}]
    kubelet = Mock({"/pods": listed})
    os.mkdir(w.dir + "/public")
    outputs = {}
    for level, form in ("INFO", "text"), ("DEBUG", "json"):
        admin = w.dir + "/admin.sock"
        agent = w.agent(s, level, binary=OUR_AGENT, top=telemetry % ports[1],
                        agent='admin_socket_path = "%s" authorized_delegates = ["spiffe://%s/web"]' % (admin, TD),
                        plugins='WorkloadAttestor "docker" { plugin_data { docker_socket_path = "unix://%s/docker.sock"'
                        ' } }\nWorkloadAttestor "k8s" { plugin_data { kubelet_read_only_port = %d } }'
                        % (w.dir, kubelet.port))
        agent.sock = w.dir + "/public/api.sock"
        agent.argv += ["-socketPath", agent.sock, "-logLevel", level, "-logFormat", form]
        agent.start(s.cli("token", "generate", "-spiffeID", "/" + level).split()[1])
        with groups(w) as inside:
            children, w.children = w.children, []  # groups() would end them
            container = inside(group(0))
            for words in ("fetch", "x509"), ("fetch", "jwt", "-audience", "a"):
                has("the refusal", run([*container, OUR_AGENT, "api", *words, "-socketPath", agent.sock])[2],
                    "no identity issued")
            for method in SDS + "FetchSecrets", DELEGATED + "SubscribeToX509Bundles":
                tool(*container, sys.executable, "-Sc", CALLER, agent.sock if "Secrets" in method else admin,
                     call(w, method))
        w.children = children
        until("the refusal is reported", lambda: "docker:label:app:shop" in s.cli("agent", "refusals"), 20)
        has("the log", agent.log(), "No identity issued", "env:POSTGRES_PASSWORD=[redacted]", "pod-label:app:shop")
        outputs |= {(level, "container", name): text for name, text in collect(w, s, agent, ports).items()}

        s.cli("entry", "create", "-parentID", "/" + level, "-spiffeID", "/web", "-selector", OWN_UID)
        served(agent, "web")
        request = b"".join(field(1, field(1, kind) + field(2, value))
                           for kind, value in (selector.split(":", 1) for selector in OF_PLUGINS))
        same("no SVIDs", ask(agent, DELEGATED + "SubscribeToX509SVIDs", request, path=admin), b"")
        until("the refusal is reported", lambda: "own:cmdline:serve" in s.cli("agent", "refusals"), 20)
        outputs |= {(level, "delegate", name): text for name, text in collect(w, s, agent, ports).items()}
        agent.stop()
    same("outputs with a secret", {name: text[max(0, text.find("PLANTED") - 80):][:160]
                                   for name, text in outputs.items() if "PLANTED" in text}, {})


def collect(w, s, agent, ports):
    """Returns all that the agent and the server show, by name."""
    found = {"agent log": agent.log(), "server log": s.log()}
    for words in ("agent", "refusals"), ("status",), ("doctor",), ("holders",), ("explain", "/web"), ("history",):
        for form in (), ("-output", "json"):
            found[" ".join(words + form)] = str(s.cli(*words, *form, code=None))
    found["agent status"] = str(run([OUR_AGENT, "status", "-socketPath", agent.sock]))
    for port in ports:
        found["metrics at %d" % port] = urllib.request.urlopen("http://127.0.0.1:%d/metrics" % port).read().decode()
    for path in pathlib.Path(w.dir, agent.name).rglob("*.json"):
        found[str(path)] = path.read_text()
    return found | unpack(w, s)
