# SPDX-License-Identifier: Apache-2.0
"""Who gets an identity: shared issuers, their keys and claims, and the hints, names and parents of roles."""
import json
import urllib.parse

from cluster import next_second
from helm import Helm, objects
from issuers import AUDIENCE, OWNER, Issuer, exchange_server, identity, post, ready, rule, x509
from lib import OWN_UID, SERVER, check, claims, create_entry, has, run, same, test, tool, until
from oidc_attestation import INSTANCE, UNAUTHENTICATED, UNLIMITED, attest, attestor
from problems import clears, shows
from roles import role_caller
from svid_files import Setup

GITHUB = "https://token.actions.githubusercontent.com"


def github(w):
    """The keys are in a file, so the server calls no issuer."""
    issuer = Issuer(w)
    issuer.url = GITHUB
    return issuer, w.write("jwks", json.dumps(issuer.jwks))


@test("guards-shared-issuer", slow=True)
def shared_issuer(w):
    issuer, keys = github(w)
    rules = 'require = { ref = ["refs/heads/main"] } path = "/ci/{repository_id}" jwks_file = "%s"' % keys
    s = exchange_server(w, issuer.block(rules), plugins=attestor(issuer.block(rules).replace(AUDIENCE, "agents")))
    status, out, err = run([SERVER, "validate", "-config", s.conf])
    check(status == 0 and "repository_owner_id" in out + err, out + err)
    s.start()
    shows(s, "issuer_rules", "require must name your repository_owner_id")
    rule(s, "named", "repository_id:99")
    rule(s, "any", "ref:refs/heads/main")
    ready(s, issuer.token())
    outsider = issuer.token(repository_id="1", repository_owner_id="2")
    same("an outsider", [x509(s, outsider, query)[0] for query in ("", "?spiffe_id=/any")], [403, 403])
    same("an agent", attest(s, issuer.token(aud="agents"), w.csr("agent")[0])[0], UNAUTHENTICATED)
    settings = "url=" + GITHUB, "audience=a", "single_tenant=true", "jwks_file=" + keys
    status, _, err = s.cli("settings", "set", *("exchange.issuer.new." + each for each in settings), code=None)
    check(status == 1 and "repository_owner_id" in err, err)
    with open(s.conf) as file:
        text = file.read().replace("require = {", 'require = { repository_owner_id = ["4711"], ')
    with open(s.conf, "w") as file:
        file.write(text)
    s.stop()
    clears(s.start(), "issuer_rules")


@test("guards-instance-paths", slow=True)
def instance_paths(w):
    issuer, paths = Issuer(w), ("{sha256:iat}", "{sha256:exp}", "{sha256:aud}", "{time}")
    blocks = [issuer.block('%s path = "/%s" claims = { time = ["iat"] }' % (OWNER, path))
              .replace(AUDIENCE, path).replace("github", "i%d" % i) for i, path in enumerate(paths)]
    s = w.server(server=UNLIMITED, plugins=attestor(*blocks)).start()
    for i, path in enumerate(paths):
        shows(s, "issuer_rules", '"i%d"' % i)
        until(path + " is refused", lambda: attest(s, issuer.token(aud=path), w.csr("a")[0])[0] == UNAUTHENTICATED, 5)


@test("guards-issuer-keys", slow=True)
def issuer_keys(w):
    issuer = Issuer(w)
    other = issuer.jwks["keys"][0]
    issuer.rotate("first")
    key = issuer.jwks["keys"][0]
    limits = {"ops": {"key_ops": ["encrypt"]}, "alg": {"alg": "RSA-OAEP"}, "tenant": {"issuer": "https://a.test/7/v2"}}
    issuer.web.serve("/keys", {"keys": [dict(key, n=key["n"] + "==")]})
    s = exchange_server(w, issuer.block(), env={"TREFOIL_SET": "oidc.pause_ms=1"}).start()
    shows(s, "issuer_keys", 'key "first": ')
    issuer.web.serve("/keys", {"keys": [other, dict(key, issuer="https://a.test/{tenantid}/v2"),
                                        *(dict(key, kid=kid, **limit) for kid, limit in limits.items())]})
    rule(s, "ci", "repository_id:99")
    ready(s, issuer.token())
    same("without a key ID", identity(s, issuer.token({"kid": None})), "/ci")
    for kid in limits:
        until(kid + " is refused", lambda: x509(s, issuer.token({"kid": kid}))[0] == 401, 5)


@test("guards-exchange", slow=True)
def exchange(w):
    issuer = Issuer(w)
    rules = 'require = { roles = ["ci"] } customer_claim = "roles" path = "/ci/{repository_id}"'
    s = exchange_server(w, issuer.block(rules),
                        server="audit_log_enabled = true").start()
    rule(s, "deployer", "roles:deploy")
    token = issuer.token(roles=["deploy", "ci"])
    ready(s, token)
    same("a list", (identity(s, token), x509(s, issuer.token(roles=["deploy", ["ci"]]))[0]), ("/deployer", 401))
    same("another ID", x509(s, token, "?spiffe_id=/wanted")[0], 403)
    s.wait_log("example.org/wanted", 10)
    weak = tool("openssl", "req", "-new", "-newkey", "rsa:1024", "-nodes", "-subj", "/", "-keyout", w.dir + "/weak")
    has("a weak key", post(s, "/x509", weak, {"Authorization": "Bearer " + token})[1], "at least 2048 bits")
    form = {"grant_type": "urn:ietf:params:oauth:grant-type:token-exchange", "subject_token": token,
            "subject_token_type": "urn:ietf:params:oauth:token-type:jwt", "resource": "https://a.test"}
    svid = json.loads(post(s, "/token", urllib.parse.urlencode(form), {})[1])["access_token"]
    same("the resource", claims(svid)["aud"], ["https://a.test"])

    for command in ("create -entryID e -spiffeID /ci/99 -parentID /spire/exchange/github -selector oidc:ref:main",
                    "delete -entryID e"):
        has(command, s.cli("entry", *command.split(), code=None, entry_warnings=True)[2], "while /ci/99 has no entry")


@test("guards-role-hint")
def role_hint(w):
    s = Setup(w, "-entryID", "z")
    team = role_caller(w, s.server, "team", "-allow", "entries:write", "-path", "/team/", "-parent", "/host")
    for name, selector, hint in ("a", OWN_UID, "own"), ("b", "unix:uid:4711", "db"), ("c", OWN_UID, "db"):
        team.cli("entry", "create", "-entryID", name, "-spiffeID", "/team/" + name, "-parentID", "/host",
                 "-selector", selector, "-hint", hint)
    team.cli("entry", "delete", "-entryID", "c")
    deletion = team.cli("history").splitlines()[1].split()[0]
    next_second(1)
    s.add("db", "-hint", "db")
    next_second(1)
    team.cli("entry", "update", "-entryID", "a", "-spiffeID", "/team/a", "-parentID", "/host", "-selector", OWN_UID,
             "-hint", "db")
    team.cli("entry", "edit", "-entryID", "b", "-selector", OWN_UID)
    team.cli("history", "undo", deletion, "-yes")
    s.add("last")
    until("the agent has all changes", lambda: "/last" in s.fetch("x509")[1], 30)
    has("the hint", s.fetch("x509", "-hint", "db")[1], "example.org/db")


@test("guards-agent-names", slow=True)
def agent_names(w):
    issuer = Issuer(w)
    s = w.server(server=UNLIMITED, plugins=attestor(issuer.block(INSTANCE))).start()
    token = issuer.token(instance="i1", hostname="db2", subject="cn:db9")
    until("the agent attests", lambda: attest(s, token, w.csr("a")[0])[0] == 0, 10)
    s.cli("token", "generate", "-spiffeID", "/host/db2")
    status, _, err = s.cli("entry", "create", "-parentID", "db2", "-spiffeID", "/db", "-selector", OWN_UID, code=None)
    check(status != 0 and "ambiguous" in err and "/oidc/github/i1" in err, err)
    create_entry(s, "db", "/host/db2", OWN_UID)


@test("guards-role-parents")
def role_parents(w):
    s = w.server().start()
    w.attest(s, "web1", s.cli("token", "generate", "-spiffeID", "/host/web1").split()[1])
    s.cli("token", "generate", "-spiffeID", "/host/later")
    job = role_caller(w, s, "job", "-allow", "entries:write", "-path", "/ns/", "-parent", "/host/")
    for name, verdict in ("web1", "is issued"), ("wbe1", "not the SPIFFE ID of any"), ("later", "leads to no agent"):
        job.cli("entry", "create", "-spiffeID", "/ns/" + name, "-parentID", "/host/" + name, "-selector", OWN_UID)
        has(name, "".join(job.cli("explain", "-spiffeID", "/ns/" + name, code=None)[1:]), verdict)


@test("helm-openshift", needs="helm")
def openshift(w):
    """The constraints allow what the pods request."""
    chart = objects(Helm(w, namespace="spire").template("openshift=true", "csiDriver.selinuxImage=tools"))
    for name in "spire-agent", "spiffe-csi-driver":
        pod = chart["DaemonSet", name]["spec"]["template"]["spec"]
        allowed = chart["SecurityContextConstraints", "spire-" + name]
        check(("ServiceAccount", pod["serviceAccountName"]) in chart, "no account for " + name)
        same("users", allowed["users"], ["system:serviceaccount:spire:" + pod["serviceAccountName"]])
        same("rights", (allowed["allowHostPID"], allowed["allowPrivilegedContainer"]),
             (pod.get("hostPID", False), pod["containers"][0]["securityContext"].get("privileged", False)))
        same("other volumes", {key for volume in pod["volumes"] for key in volume} - set(allowed["volumes"]), {"name"})
    same("the relabeling", pod["initContainers"][0]["command"][0], "chcon")

    def kubelet_addresses(*values):
        pod = objects(Helm(w).template("csiDriver.selinuxImage=tools", *values))["DaemonSet", "spire-agent"]
        return [variable.get("value") or variable["valueFrom"]["fieldRef"]["fieldPath"]
                for variable in pod["spec"]["template"]["spec"]["containers"][0]["env"]
                if variable["name"] == "MY_NODE_NAME"]
    own = "agent.extraEnv[0].name=MY_NODE_NAME", "agent.extraEnv[0].value=own"
    same("the kubelet's address", [kubelet_addresses(), kubelet_addresses("openshift=true"),
                                   kubelet_addresses("openshift=true", *own)], [[], ["status.hostIP"], ["own"]])
