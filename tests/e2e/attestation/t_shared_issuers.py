# SPDX-License-Identifier: Apache-2.0
"""Another customer of a shared issuer gets no SVID, and an issuer that Trefoil cannot judge is refused."""
import json
import re

from issuers import AUDIENCE, Issuer, endpoint, exchange_server, identity, ready, rule, x509
from lib import SERVER, check, free_port, has, peer_tool, run, same, test
from oidc_attestation import UNAUTHENTICATED, attest, attestor
from problems import clears, shows
from released import LONG_CA_TTL, unpack
from shared_settings import first_answer, refused

GITHUB, GOOGLE = "https://token.actions.githubusercontent.com", "https://accounts.google.com"
VERCEL, CODEFRESH = "https://oidc.vercel.com", "https://oidc.codefresh.io"
WORKFLOW = "job_workflow_ref:acme/automation/.github/workflows/deploy.yml@refs/heads/main"
CLIENT, UUID = "1234-abcd.apps.googleusercontent.com", "0191e7c2-55aa-4c3e-9d10-3b7f6a2c8e41"
UNSAFE, NOTICE = "has unsafe rules", "other customers may share this issuer"


def stand_in(w, url):
    """Returns an issuer with this URL, and the file of its keys. With that file, the server calls no issuer."""
    issuer = Issuer(w)
    issuer.url = url
    return issuer, w.write("jwks", json.dumps(issuer.jwks))


def require(claim, *values):
    return "require = { %s = %s }" % (json.dumps(claim), json.dumps(values))


def validate(server):
    status, out, err = run([SERVER, "validate", "-config", server.conf])
    same("the status of validate: " + out + err, status, 0)
    return out + err


def settings(node, *args):
    """Returns the warnings of a command that must succeed."""
    status, out, err = node.cli("settings", *args, code=None)
    same("the status of settings: " + out + err, status, 0)
    return err


def refuses_other_customer(w, url, common, customer, ours, theirs):
    """Both customers' tokens have the claim and value `common`. Only the claim `customer` differs."""
    issuer, keys = stand_in(w, url)
    block = issuer.block('%s path = "/ci/{project}" jwks_file = "%s"' % (require(*common), keys))
    s = exchange_server(w, block, plugins=attestor(block.replace(AUDIENCE, "agents"))).start()

    def token(value, **more):
        return issuer.token(**{common[0]: common[1], customer: value, "project": "web", **more})
    rule(s, "named", "%s:%s" % (customer, ours))
    ready(s, token(ours))
    same("the other customer, through path", x509(s, token(theirs))[0], 403)
    rule(s, "any", "%s:%s" % common)
    same("the other customer, through an entry", x509(s, token(theirs))[0], 403)
    same("our token", identity(s, token(ours)), "/named")
    status, _ = attest(s, token(theirs, aud="agents"), w.csr("agent")[0])
    same("the other customer's agent", status, UNAUTHENTICATED)
    shows(s, "issuer_rules", url)


@test("shared-issuer-vercel", slow=True)
def vercel(w):
    refuses_other_customer(w, VERCEL, ("environment", "production"), "owner_id", "team_1", "team_2")


@test("shared-issuer-codefresh", slow=True)
def codefresh(w):
    refuses_other_customer(w, CODEFRESH, ("scm_ref", "main"), "sub", "account:1:pipeline:2", "account:3:pipeline:4")


@test("shared-issuer-github-workflow", slow=True)
def github_workflow(w):
    refuses_other_customer(w, GITHUB, ("sub", WORKFLOW), "repository_owner_id", "4711", "1")


@test("shared-issuer-google-client", slow=True)
def google_client(w):
    refuses_other_customer(w, GOOGLE, ("azp", CLIENT), "hd", "example.org", "other.test")


@test("shared-issuer-literal-values", slow=True)
def literal_values(w):
    """A subject that looks like a pattern matches no other subject."""
    issuer, keys = stand_in(w, GITHUB)
    s = exchange_server(w, issuer.block('%s path = "/ci/{repository_id}" jwks_file = "%s"' % (
        require("sub", "repo:acme/web:pull_request", "repo:*"), keys))).start()
    ready(s, issuer.token(sub="repo:acme/web:pull_request"))
    same("another repository", x509(s, issuer.token(sub="repo:other/web:pull_request"))[0], 401)


@test("shared-issuer-rules")
def rules(w):
    safe = [(GITHUB, require("sub", subject)) for subject in (
        "repo:acme/web:ref:refs/heads/main", "repo:acme@1/web@2:pull_request", "repository_owner_id:4711",
        "environment:a%3Ab:repository_owner:acme", "pull_request:repo:acme/web", "head_ref::repository_id:99",
        WORKFLOW + ":repo:acme/web")]
    safe += [(url, require("sub", subject)) for url, subject in (
        ("https://gitlab.com", "project_path:acme/web:ref_type:branch:ref:main"),
        ("https://gitlab.com", "job_project_id:20:ref_type:branch:ref:main"),
        ("https://agent.buildkite.com", "organization:acme:pipeline:web:ref:main:commit:1:step:a"),
        ("https://agent.buildkite.com", UUID),
        ("https://oidc.circleci.com", "org/{0}/project/{0}/user/{0}".format(UUID)),
        ("https://app.terraform.io", "organization:acme:project:a:workspace:b:run_phase:apply"),
        ("https://oidc.modal.com", "modal:workspace_id:ac-1:environment_name:main"),
        ("https://proidc.upbound.io", "mcp:acme/production:provider:provider-aws"),
        ("https://studio.datachain.ai/api", "credentials:acme/storage"),
        (VERCEL, "owner:acme:project:web:environment:production"), (GOOGLE, "1120104"))]
    safe += [(GOOGLE, require("azp", "1120104")), (CODEFRESH, require("account_id", "1")),
             (VERCEL, require("team", "team_1") + ' claims = { team = ["owner_id"] }')]
    unsafe = [(GITHUB, require("sub", *subjects)) for subjects in (
        [WORKFLOW], ["environment:enterprise:" + WORKFLOW], ["pull_request"], ["repository_visibility:private"],
        ["repo"], ["*"], ["repo:acme/web:pull_request", WORKFLOW])]
    unsafe += [(GITHUB, require("subject", WORKFLOW) + ' claims = { subject = ["sub"] }'),
               (GITHUB, require("ref", "main") + ' customer_claim = "ref"'),
               (GOOGLE, require("azp", "1120104", CLIENT)), (CODEFRESH, require("pipeline_name", "web/build")),
               (VERCEL, require("environment", "production") + ' path = "/vercel/{sha256:sub}"'),
               (VERCEL, "single_tenant = true"), ("https://oidc.modal.com", require("app_name", "web")),
               ("https://oidc.circleci.com", require("sub", "circleci/checkout")),
               ("https://proidc.upbound.io", "single_tenant = true")]
    blocks = ['issuer "case-%d-" { url = "%s" audience = "%d" %s }' % (i, url, i, text)
              for i, (url, text) in enumerate(safe + unsafe)]
    output = validate(exchange_server(w, *blocks))
    warnings = "\n".join(line for line in output.splitlines() if UNSAFE in line)
    same("the unsafe rules", [case for i, case in enumerate(safe + unsafe) if "case-%d-" % i in warnings], unsafe)
    check(NOTICE not in output, output)


@test("shared-issuer-unknown", slow=True)
def unknown(w):
    """A new issuer needs one of two keys, in the exchange and in the attestor."""
    issuer = Issuer(w)
    s = w.server(server=endpoint(w, port := free_port())).start()
    s.web_port = port
    exchange, agents = "exchange.issuer.github", "plugins.NodeAttestor.oidc.plugin_data.issuer.cloud"

    def share(key, audience, *more):
        values = "url=" + issuer.url, "audience=" + audience, "ca_file=" + issuer.ca, "path=/ci/{repository_id}"
        return "set", *("%s.%s" % (key, value) for value in (*values, "require.tenant=acme", *more))

    for key, audience, remedy in (exchange, AUDIENCE, "customer_claim=tenant"), (agents, "a", "single_tenant=true"):
        has("the error", refused(s, "settings", *share(key, audience)), NOTICE, "customer_claim", "single_tenant")
        check(UNSAFE not in settings(s, *share(key, audience, remedy)) + validate(s), "a warning remains")
    ready(s, issuer.token(tenant="acme"))
    has("a typo", refused(s, "settings", "set", exchange + ".customer_claim=tenat"), "require must list")
    has("a removal", refused(s, "settings", "unset", exchange + ".require.tenant"), "require must list")
    same("the tokens", [x509(s, issuer.token(tenant=tenant))[0] for tenant in ("acme", "other")], [200, 401])
    has("without the key", settings(s, "unset", exchange + ".customer_claim"), UNSAFE, NOTICE)
    same("a token without the key", x509(s, issuer.token(tenant="acme"))[0], 403)


@test("shared-issuer-unknown-in-file", slow=True)
def unknown_in_file(w):
    block = Issuer(w).block(require("ref", "main") + ' path = "/ci/{repository_id}"')
    for s in exchange_server(w, block), w.server("attestor", plugins=attestor(block)):
        status, out, err = run([SERVER, "validate", "-config", s.conf])
        same("the status of validate", status, 1)
        same("the status of run", s.spawn().exit_code(), 1)
        for text in out + err, s.log():
            has("the error", text, NOTICE)


@test("shared-issuer-unknown-stored", needs="0.6.0")
def unknown_stored(w):
    """`validate` stops the upgrade. A server that starts anyway refuses the issuer's tokens, and says why."""
    issuer, key = Issuer(w), "exchange.issuer.github."
    s = w.server(server=endpoint(w, port := free_port()), binary=peer_tool("0.6.0")).start()
    s.web_port, token = port, issuer.token()
    settings(s, "set", *(key + value for value in ("url=" + issuer.url, "audience=" + AUDIENCE, "ca_file=" + issuer.ca,
                                                   "path=/ci/{repository_id}", "require.repository_owner_id=4711")))
    ready(s, token)
    status, out, err = run([SERVER, "validate", "-config", s.conf])
    same("the status of validate", status, 1)
    has("the error", out + err, NOTICE, "trefoil settings set")
    s.stop()
    s.argv[0] = SERVER
    same("the token", first_answer(s.start(), token), 403)
    shows(s, "issuer_rules", NOTICE)
    settings(s, "set", key + "customer_claim=repository_owner_id")
    clears(s, "issuer_rules")
    ready(s, token)
    validate(s)


@test("shared-issuer-upgrade", slow=True)
def upgrade(w):
    """Release 0.5.0 has stored two issuers with the only rule environment=production. It names no customer."""
    unpack(w, "0.5.0-unsafe-issuer")
    issuer, _ = stand_in(w, VERCEL)
    s = w.server(server=LONG_CA_TTL + "\n" + endpoint(w, port := free_port())).start()
    s.web_port = port
    vercel, other = "exchange.issuer.github.", "exchange.issuer.other."
    ours, theirs = (issuer.token(environment="production", project="web", owner_id=team) for team in ("ours", "theirs"))
    same("the other customer", first_answer(s, theirs), 403)
    shows(s, "issuer_rules", "require must name your owner_id")
    has("another change", settings(s, "set", other + "max_token_age=2h"), UNSAFE, NOTICE)
    warnings = settings(s, "set", vercel + "require.owner_id=ours")
    same("the unsafe issuers", re.findall(r"\(issuer (\w+)\)", warnings), ["other"])
    same("the tokens", [first_answer(s, token) for token in (ours, theirs)], [200, 401])
    settings(s, "set", other + "customer_claim=environment")
    same("the warnings", settings(s, "show"), "")
    clears(s, "issuer_rules")
