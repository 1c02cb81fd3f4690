# SPDX-License-Identifier: Apache-2.0
"""The token exchange with real issuers, clients and relying parties, and the recipes of its manual page."""
import json
import os
import tarfile
import time
from pathlib import Path

from cluster import Cluster
from issuers import AUDIENCE, OWNER, b64url, csr_pem, endpoint, exchange_server, rule, web_files, x509
from jobs import JOB, ci_job, entry_file, give_role, web_url
from kube import Kube
from lib import SERVER, Process, check, claims, free_port, has, load_pyyaml, peer_tool, run, same, test, tool, until
from page_text import compare
from pages import TYPED, Page
from vault import Vault
from web import Web

PAGE = "docs/use/token-exchange.md"
TYPED.add(PAGE)
GITHUB = {"sub": "repo:acme/web:ref:refs/heads/main", "repository_owner_id": "4711", "repository_id": "99",
          "ref": "refs/heads/main", "event_name": "push"}
NGINX = """daemon off; master_process off; pid nginx.pid; events {}
http {
  access_log off;
  client_body_temp_path t; proxy_temp_path t; fastcgi_temp_path t; uwsgi_temp_path t; scgi_temp_path t;
  server {
    listen 127.0.0.1:%d ssl; ssl_certificate %s; ssl_certificate_key %s;
    ssl_client_certificate bundle.pem; ssl_verify_client on;
    location / { return 200 "$ssl_client_verify $ssl_client_s_dn"; }
  }
}"""


def curl(w, *args):
    return tool("curl", "-sS", "--fail-with-body", "--cacert", web_files(w)[0], *args)


def issuer_block(name, url, ca, more):
    return 'issuer "%s" { url = "%s" audience = "%s" ca_file = "%s"\n%s\n}' % (name, url, AUDIENCE, ca, more)


def attempt(server, token):
    """A node that is out of service closes its port, which counts as 503 here."""
    try:
        return x509(server, token)
    except OSError as e:
        return 503, str(e)


def await_exchange(server, token):
    """A server answers 503 until it has a CA and the issuer's keys."""
    answers = []
    until(server.name + " is available", lambda: answers.append(attempt(server, token)) or answers[-1][0] != 503, 20)
    check(answers[-1][0] == 200, answers[-1][1])


class Provider:
    """npm's oidc-provider. By default, its tokens have GitHub's claims."""

    def __init__(self, w, name="github"):
        port = free_port()
        self.w, self.url = w, "https://localhost:%d" % port
        self.process = Process(w, name, [peer_tool("oidc-provider"), str(port), *web_files(w)[1]]).spawn()
        self.process.wait_log("listening", 30)

    def block(self, more=""):
        return issuer_block("github", self.url, web_files(self.w)[0], OWNER + "\n" + more)

    def token(self, base=GITHUB, **changes):
        return json.loads(curl(self.w, self.url + "/token", "-u", "job:secret", "-d", "grant_type=client_credentials",
                               "-d", "resource=" + AUDIENCE, "-H", "X-Claims: " + json.dumps({**base, **changes})
                               ))["access_token"]


@test("exchange-kubernetes", needs="kube nginx exchange", limit=240)
def kubernetes(w):
    """curl exchanges a pod's token. go-spiffe verifies the X509-SVID, and nginx accepts it."""
    kube = Kube(w, discoverable=True)
    kube.call("POST", "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings", {
        "metadata": {"name": "discovery"}, "subjects": [{"kind": "Group", "name": "system:unauthenticated"}],
        "roleRef": {"kind": "ClusterRole", "name": "system:service-account-issuer-discovery"}})
    tokens = {}
    for namespace in "payments", "other":
        kube.pod("job", namespace=namespace)
        tokens[namespace] = kube.token("job", AUDIENCE, namespace=namespace)
    nested = 'single_tenant = true claims = { namespace = ["kubernetes.io", "namespace"] }'
    s = exchange_server(w, issuer_block("kube", kube.url, kube.ca, nested)).start()
    rule(s, "ci/payments", "namespace:payments", issuer="kube", more=("-dns", "job.test"))
    await_exchange(s, tokens["payments"])
    same("another namespace", x509(s, tokens["other"])[0], 403)
    same("another audience", x509(s, kube.token("job", namespace="payments"))[0], 401)

    svid = w.write("svid.pem", curl(w, "-H", "Authorization: Bearer " + tokens["payments"],
                                    "--data-binary", csr_pem(w), web_url(s) + "/x509"))
    bundle = w.write("bundle.pem", curl(w, web_url(s) + "/bundle.pem"))
    same("go-spiffe", tool(peer_tool("exchange"), "x509", svid, bundle).strip(), JOB)
    port = free_port()
    config = w.write("nginx.conf", NGINX % (port, *web_files(w)[1]))
    nginx = Process(w, "nginx", ["/usr/sbin/nginx", "-p", w.dir, "-e", "stderr", "-c", config]).spawn()
    until("nginx listens", lambda: os.path.exists(w.dir + "/nginx.pid"), 20, (lambda: not nginx.alive(), nginx.log))
    has("nginx", curl(w, "--cert", svid, "--key", w.dir + "/job.key", "https://localhost:%d" % port),
        "SUCCESS", "CN=job.test")


@test("exchange-rfc8693", needs="oidc-provider exchange vault", limit=240)
def rfc8693(w):
    """The client of zitadel/oidc exchanges a token, and Vault accepts the JWT-SVID."""
    provider, vault, port, ca = Provider(w), Vault(w), free_port(), web_files(w)[0]
    s = w.server(top="exchange { %s }" % provider.block(), server='jwt_issuer = "https://localhost:%d"\n' % port +
                 endpoint(w, port).replace("profile", "oidc_discovery = true profile", 1)).start()
    s.web_port = port
    rule(s, "ci/payments", "repository_id:99", more=("-jwtSVIDTTL", "900"))
    await_exchange(s, provider.token())

    def exchange(token):
        return run([peer_tool("exchange"), "token", web_url(s), "vault"], token, env={"SSL_CERT_FILE": ca})

    status, out, err = exchange(provider.token())
    check(status == 0, err)
    response = json.loads(out)
    same("the type", response["issued_token_type"], "urn:ietf:params:oauth:token-type:jwt")
    check(0 < response["expires_in"] <= 900, out)
    has("a refusal", exchange(provider.token(repository_owner_id="1"))[2], "ErrorType=invalid_request")
    vault.write("sys/auth/jwt", type="jwt")
    vault.write("auth/jwt/config", oidc_discovery_url=web_url(s), oidc_discovery_ca_pem=Path(ca).read_text())
    vault.write("auth/jwt/role/job", role_type="jwt", user_claim="sub", bound_audiences=["vault"], bound_subject=JOB)
    login = vault.write("auth/jwt/login", role="job", jwt=response["access_token"])
    same("Vault's role", login["auth"]["metadata"]["role"], "job")


@test("exchange-vault-rotates", needs="vault", limit=300)
def vault_rotates(w):
    """Exchanges continue when Vault rotates its key. Vault's audit log counts the fetches for unknown key IDs."""
    vault, audit = Vault(w), Path(w.dir, "vault-audit")
    url = "https://127.0.0.1:%d/v1/identity/oidc" % vault.port
    vault.write("sys/audit/file", type="file", options={"file_path": str(audit)})
    vault.write("identity/oidc/key/jobs", algorithm="ES384", allowed_client_ids=["*"])
    vault.write("identity/oidc/role/job", key="jobs", client_id=AUDIENCE, ttl="1h")
    vault.write("sys/policies/acl/job", policy='path "identity/oidc/token/job" { capabilities = ["read"] }')
    vault.write("auth/token/roles/job", allowed_entity_aliases=["job"], allowed_policies=["job"])
    login = vault.write("auth/token/create/job", entity_alias="job")["auth"]["client_token"]

    def token():
        return json.loads(tool("curl", "-fsS", "--cacert", vault.ca, "-H", "X-Vault-Token: " + login,
                               url + "/token/job"))["data"]["token"]

    def fetches():
        return sum(".well-known/keys" in line and '"type":"request"' in line for line in audit.read_text().split("\n"))

    first = token()
    s = exchange_server(w, issuer_block("vault", url, vault.ca, "single_tenant = true")).start()
    rule(s, "ci/payments", "sub:" + claims(first)["sub"], issuer="vault")
    await_exchange(s, first)
    before, began = fetches(), time.monotonic()
    for _ in range(2):  # Vault publishes one key in advance, so only the second rotation needs a fetch.
        vault.write("identity/oidc/key/jobs/rotate", verification_ttl="1h")
        rotated = token()
        await_exchange(s, rotated)
    check(fetches() > before, "the audit log shows no fetch")
    for n in range(1000):
        unknown = b64url({"alg": "ES384", "kid": "unknown-%d" % n}) + first[first.index("."):]
        # 503: the node will fetch the keys again, and cannot know yet that the token is invalid.
        until("an unknown key ID is refused", lambda: x509(s, unknown)[0] in (401, 503), 10)
    count, seconds = fetches() - before, time.monotonic() - began
    w.note = "%d fetches in %d s" % (count, seconds)
    check(count <= 1 + seconds // 30, w.note)
    for valid in first, rotated:
        await_exchange(s, valid)


@test("exchange-owner", needs="oidc-provider")
def owner(w):
    """Another customer of the issuer is refused, and `explain` names the claim."""
    provider = Provider(w)
    s = exchange_server(w, provider.block()).start()
    rule(s, "ci/payments", "repository_id:99")
    ours, theirs = provider.token(), provider.token(repository_owner_id="4712")
    await_exchange(s, ours)
    status, body = x509(s, theirs)
    check(status == 401 and "owner" not in body, "%d %s" % (status, body))
    has("our token", s.cli("explain", "-tokenFile", w.write("ours", ours)), JOB)
    has("their token", "".join(s.cli("explain", "-tokenFile", w.write("theirs", theirs), code=None)[1:]),
        "repository_owner_id", "4712")


def exchange_cluster(w, provider, token, **more):
    """Returns three nodes that have each exchanged the token, and the ID of the token's entry."""
    ports = {"n%d" % n: free_port() for n in (1, 2, 3)}
    c = Cluster(w, server=lambda name: "audit_log_enabled = true\n" + endpoint(w, ports[name]),
                top="exchange { %s }" % provider.block(), **more)
    entry = rule(c.leader(), "ci/payments", "repository_id:99")
    for node in c.nodes:
        node.web_port = ports[node.name]
        await_exchange(node, token)
    return c, entry


@test("exchange-outage", needs="oidc-provider", limit=240)
def outage(w):
    """One node of three answers without the issuer, until max_staleness."""
    provider = Provider(w)
    token, unused = provider.token(), provider.token()
    c, _ = exchange_cluster(w, provider, token, cluster='max_staleness = "20s"')
    last, *others = c.nodes
    since = last.mark()
    for process in provider.process, *others:
        process.kill()
    last.wait_log("state=alone", 20, since)
    same("without quorum", x509(last, unused)[0], 200)
    last.wait_log("state=out", 40, since)
    same("after max_staleness", attempt(last, unused)[0], 503)
    others[0].start()
    await_exchange(last, unused)


@test("exchange-job", needs="oidc-provider")
def job_with_role(w):
    """A job applies files within its role. Admin entries and bad template values are refused."""
    provider = Provider(w)
    s = exchange_server(w, provider.block('path = "/github/{repository_id}"')).start()
    rule(s, "ci/payments", "repository_id:99")
    rule(s, "admin", "repository_id:1", more=("-admin",))
    give_role(s)
    job, apply = ci_job(s, provider.token()), ("apply", "-f", "-", "-set", "payments", "-yes")
    job.cli(*apply, stdin=entry_file("/ns/payments/web"))
    has("the history", s.cli("history").split("\n")[1], JOB)
    job.error(*apply, stdin=entry_file("/ns/billing/web"))
    entries = s.cli("entry", "show")
    check("/ns/payments/web" in entries and "/ns/billing" not in entries, entries)
    for value, status in ("7", 200), ("1", 403), ("..", 403), ("a/b", 403):
        same("the repository " + value, x509(s, provider.token(repository_id=value))[0], status)


@test("exchange-delete", needs="oidc-provider")
def delete(w):
    """Deleting the entry stops every node. No log or support bundle contains a token."""
    provider = Provider(w)
    token, foreign = provider.token(), provider.token(repository_owner_id="1")
    c, entry = exchange_cluster(w, provider, token)
    give_role(c.leader())
    c.settle()
    has("one node's SVID at another",
        ci_job(c.nodes[2], token).cli("whoami", "-server", "127.0.0.1:%d" % c.nodes[1].port), JOB)
    c.follower().cli("entry", "delete", "-entryID", entry)
    c.settle()
    for node in c.nodes:
        same(node.name, (x509(node, token)[0], x509(node, foreign)[0]), (403, 401))
        has("the audit records", node.log(), claims(token)["jti"], GITHUB["sub"], entry)
        path = "%s/%s.tar.gz" % (w.dir, node.name)
        node.cli("doctor", "-supportBundle", path, code=None)
        with tarfile.open(path) as archive:
            text = node.log() + "".join(archive.extractfile(file).read().decode() for file in archive if file.isfile())
        for part in token.split(".")[1:] + foreign.split(".")[1:]:
            check(part[:40] not in text, "the log or the support bundle of %s has a token" % node.name)


class Shell:
    """Runs the page's commands with the test's addresses in place of the real ones."""

    def __init__(self, server, addresses):
        self.dir, self.addresses, ca = server.world.dir, addresses, web_files(server.world)[0]
        self.env = {"PATH": os.path.dirname(SERVER) + ":" + os.environ["PATH"], "HOME": self.dir, "CURL_CA_BUNDLE": ca,
                    "SSL_CERT_FILE": ca}
        self.admin = {"TREFOIL_SOCKET": server.sock}

    def local(self, text):
        for real, ours in self.addresses.items():
            text = text.replace(real, ours)
        return text

    def type(self, command, shown=(), env=None):
        env = {**self.env, **{name: self.local(value) for name, value in (env or self.admin).items()}}
        status, out, err = run(["env", "-C", self.dir, "bash", "-eo", "pipefail", "-c", self.local(command)], env=env)
        check(status == 0 and not compare(shown, out)[0], "%s: exit status %d\n%s%s" % (command, status, out, err))
        return out


@test("docs-token-exchange", needs="oidc-provider actionlint", limit=240)
def manual(w):
    yaml = load_pyyaml()
    page, github, gitlab, port = Page(PAGE), Provider(w), Provider(w, "gitlab"), free_port()
    s = w.server(env={"SSL_CERT_FILE": web_files(w)[0]}).start()
    s.web_port = port
    audience, (certificate, key) = web_url(s), web_files(w)[1]
    # The server knows the real issuers' customer claims by their URLs.
    shell = Shell(s, {"https://token.actions.githubusercontent.com":
                      github.url + " exchange.issuer.github.customer_claim=repository_owner_id",
                      "https://gitlab.com": gitlab.url + " exchange.issuer.gitlab.customer_claim=namespace_id",
                      "/etc/trefoil/web.crt": certificate, "/etc/trefoil/web.key": key, "=8444": "=%d" % port,
                      AUDIENCE: audience, "spire.example.org:8081": "127.0.0.1:%d" % s.port})
    token = github.token(aud=audience)
    os.chmod(w.write("token", token + "\n"), 0o600)
    for heading in page.blocks:
        page.type(shell, heading)
    os.mkdir(w.dir + "/identities")

    def run_job(commit, script, env):
        w.write("identities/web.json", entry_file("/ns/payments/" + commit))
        shell.type("\n".join(script), env=env)
        has("the history", s.cli("history").split("\n")[1], JOB, "commit " + commit)

    workflow = page.samples["GitHub Actions"][0]
    tool(peer_tool("actionlint"), w.write("workflow.yml", workflow))
    job, tokens = yaml.safe_load(workflow)["jobs"]["apply"], Web(w, web_files(w)[1])
    same("the permission", job["permissions"]["id-token"], "write")
    tokens.serve("/token?api-version=2.0&audience=" + audience, {"value": token})
    run_job("aaa", [step["run"] for step in job["steps"] if "run" in step], {
        **job["env"], "GITHUB_SHA": "aaa", "ACTIONS_ID_TOKEN_REQUEST_TOKEN": "request",
        "ACTIONS_ID_TOKEN_REQUEST_URL": tokens.base + "/token?api-version=2.0"})
    same("the token request", tokens.last_headers["Authorization"], "Bearer request")

    job = yaml.safe_load(page.samples["GitLab"][0])["apply"]
    pipeline = {"namespace_id": "72", "project_id": "20", "ref_path": "refs/heads/main", "pipeline_source": "push"}
    run_job("bbb", job["script"], {**job["variables"], "CI_COMMIT_SHA": "bbb", **{
        name: gitlab.token(pipeline, aud=shell.local(wanted["aud"])) for name, wanted in job["id_tokens"].items()}})
