# SPDX-License-Identifier: Apache-2.0
"""The token exchange with a mock issuer: which tokens are valid, which identity they get, and the issuer's keys."""
import hashlib
import hmac
import json
import pathlib
import socket
import time

import history
from cluster import Cluster
from control_socket import RELOAD, as_service, ask
from issuers import (AUDIENCE, ID, OWNER, Issuer, b64url, certificate, endpoint, exchange_server, identity, post, ready,
                     rule, x509)
from lib import SERVER, check, create_entry, free_port, has, run, same, test, tool, until
from roles import role_caller


def explain(server, token, *flags):
    status, out, err = server.cli("explain", "-tokenFile", "-", *flags, stdin=token, code=None)
    return status, out + err


@test("exchange-invalid-tokens", slow=True)
def invalid_tokens(w):
    """The client learns no reason, but explain and the log have it."""
    issuer, other, now = Issuer(w), Issuer(w, "other"), int(time.time())
    s = exchange_server(w, issuer.block(), server="audit_log_enabled = true").start()
    entry_id = rule(s, "ci", "repository_id:99")
    good = issuer.token()
    ready(s, good)
    claims = good.split(".")[1]
    with_secret = "%s.%s" % (b64url({"alg": "HS256", "kid": issuer.kid}), claims)
    public_key = tool("openssl", "rsa", "-in", issuer.key, "-pubout").encode()
    for token, reason in (
            (issuer.token(repository_owner_id="4712"), 'the claim repository_owner_id is "4712"'),
            (issuer.token(repository_owner_id=None), "repository_owner_id is missing"),
            (issuer.token(repository_owner_id=["4712"]), "lacks such a value"),
            (issuer.token(repository_owner_id="4711\0x"), "lacks such a value"),
            (other.token(), "no configured issuer"),
            (issuer.token(iss=issuer.url + "/"), "no configured issuer"),
            (other.token({"jku": other.url + "/keys", "jwk": other.jwks["keys"][0]}, iss=issuer.url), "is invalid"),
            (issuer.token({"alg": "ES256"}), "signature is invalid"),
            (issuer.token(aud=None), "lacks the audience"),
            (issuer.token(aud=[AUDIENCE + "\0x", "b"]), "lacks the audience"),
            (issuer.token(exp=None), "lacks the claim exp"),
            (issuer.token(exp="never"), "lacks the claim exp"),
            (issuer.token(iat=None), "lacks the claim iat"),
            (issuer.token(exp=now - 1), "the token expired"),
            (issuer.token(iat=now - 3700), "exceeds max_token_age"),
            (issuer.token(iat=now + 2000), "not valid yet"),
            (issuer.token(nbf=now + 2000), "not valid yet"),
            ("%s.%s." % (b64url({"alg": "none"}), claims), "not a valid JWT"),
            (with_secret + "." + b64url(hmac.digest(public_key, with_secret.encode(), hashlib.sha256)), "algorithm"),
            ("text", "not a valid JWT")):
        status, text = explain(s, token)
        check(status == 1 and reason in text, "%s: %s" % (reason, text))
        status, body = x509(s, token)
        check(status == 401 and reason not in body, "%s: %d %s" % (reason, status, body))
    for token in issuer.token(aud=["a", AUDIENCE]), issuer.token(repository_id=99), issuer.token({"kid": None}):
        same("a valid variant", identity(s, token), "/ci")
    has("an expired token's entry", explain(s, issuer.token(exp=now - 1))[1], "entry %s matches" % entry_id)
    same("a bad CSR", post(s, "/x509", "text", {"Authorization": "Bearer " + good})[0], 400)
    same("requests to a URL from a token", other.web.hits, [])
    s.stop()
    has("the log", s.log(), "the claim repository_owner_id is")
    record = next(line for line in s.log().splitlines() if "ExchangeX509SVID" in line and "status=success" in line)
    check("status_code=Unauthenticated" not in s.log(), "an invalid token has an audit record")
    has("the audit record", record, "issuer=github", "jti=id-1", "entry_id=" + entry_id, "repo:acme/web", "serial_num")
    check(claims[:40] not in s.log() and good[-40:] not in s.log(), "the log has a token")


@test("exchange-rules")
def rules(w):
    issuer, other = Issuer(w), Issuer(w, "other")
    s = history.recording(exchange_server(
        w, issuer.block(OWNER + ' path = "/github/{repository_id}" claims = { ns = ["kubernetes.io", "namespace"] }'),
        other.block(OWNER + ' path = "/aws/{sha256:arn}"'), server='admin_ids = ["%s/github/boss"]' % ID).start())
    main = issuer.token()
    ready(s, main)
    same("the template", identity(s, main), "/github/99")
    rule(s, "deploy", "repository_id:99", "ref:refs/heads/main", more=("-dns", "deploy.test", "-x509SVIDTTL", "3h"))
    text = certificate(s, main)
    check("DNS:deploy.test, URI:%s/deploy" % ID in text and "ignored" not in text, text)
    has("the wait of a rotation", s.cli("ca", "rotate", "-dry-run"), "3h for clients of the token exchange")
    same("the template beside an entry", identity(s, main, "?spiffe_id=/github/99"), "/github/99")
    same("another repository's ID", x509(s, main, "?spiffe_id=/github/98")[0], 403)
    same("another branch", identity(s, issuer.token(ref="x")), "/github/99")
    has("the nearest entry", explain(s, issuer.token(ref="x"), "/deploy")[1], "lacks oidc:ref:refs/heads/main")
    until("another issuer's entries do not count", lambda: x509(s, other.token())[0] == 403, 20)
    arn = "arn:aws:ec2:eu-north-1:1:instance/i-1"
    same("a hashed claim", identity(s, other.token(arn=arn)), "/aws/" + hashlib.sha256(arn.encode()).hexdigest())

    rule(s, "deploy", "repository_id:99", "jti:id-1")
    rule(s, "expired", "repository_id:99", more=("-entryExpiry", "1"))
    same("two entries with one ID", identity(s, main), "/deploy")
    rule(s, "build", "repository_id:99")
    status, body = x509(s, main)
    check(status == 400 and ID + "/deploy" in body and ID + "/build" in body, body)
    same("the choice", identity(s, main, "?spiffe_id=" + ID + "/build"), "/build")
    s.cli("history", "undo", s.cli("history").splitlines()[1].split()[0])
    same("after an undo", identity(s, main), "/deploy")

    rule(s, "nested", "ns:a:b", "safe:true")
    for claims, want in (({"kubernetes.io": {"namespace": "a:b"}}, "/nested"), ({"ns": "a:b"}, "/github/1"),
                         ({"ns:a": "b"}, "/github/1")):
        same(str(claims), identity(s, issuer.token(repository_id="1", safe=True, **claims)), want)

    create_entry(s, "github/taken", ID + "/host", "unix:uid:1")
    s.cli("role", "set", "ci", "-allow", "read", "-member", "/github/member", "-member", "/deploy")
    for right in "admin", "downstream":
        create_entry(s, right, ID + "/host", "unix:uid:1", more=("-" + right,))
        rule(s, right, "repository_id:" + right)
    for value in "taken", "member", "boss", "admin", "downstream", "..", ".", "a/b", "a%2Fb", "", None, "x" * 3000:
        same("the repository %.20s" % value, x509(s, issuer.token(repository_id=value))[0], 403)
    same("an entry yields a role's member", identity(s, main), "/deploy")

    def warning(parent, selector, *flags):
        return s.cli("entry", "create", "-spiffeID", "/new", "-parentID", "/spire/exchange/" + parent, "-selector",
                     selector, *flags, code=None, entry_warnings=True)[2]
    same("a good entry", warning("github", "oidc:a:1"), "")
    has("a wrong issuer", warning("githb", "oidc:a:2"), "Did you mean /spire/exchange/github?")
    has("a wrong selector", warning("github", "repository_id:3"), "oidc:CLAIM:VALUE")
    has("an admin entry", warning("github", "oidc:a:4", "-admin"), "member of a role")
    team = role_caller(w, s, "team", "-allow", "entries:write", "-path", "/team/", "-parent", "/spire/exchange/github")
    rule(team, "team/ci", "repository_id:7")
    has("a role's own entry", team.cli("explain", "/team/ci"), "is issued")
    said = team.cli("explain", "-tokenFile", w.write("old", issuer.token(exp=1)), code=1)
    check("the token expired" in said and "/deploy" not in said, said)
    same("a role's rule", identity(s, issuer.token(repository_id="7")), "/team/ci")


@test("exchange-keys", slow=True)
def keys(w):
    issuer = Issuer(w)
    issuer.web.serve("/keys", b"", 500)
    s = exchange_server(w, issuer.block(), env={"TREFOIL_SET": "oidc.pause_ms=3600000"}).start()
    rule(s, "ci", "repository_id:99")
    old = issuer.token()
    same("no keys yet", x509(s, old)[0], 503)
    issuer.web.serve("/keys", issuer.jwks)
    ready(s, old)
    issuer.rotate("second")
    ready(s, issuer.token())
    hits = len(issuer.web.hits)
    same("an unknown key during the pause", {x509(s, old)[0] for _ in range(20)}, {503})
    same("fetches during the pause", len(issuer.web.hits), hits)


@test("exchange-issuer-failures", slow=True)
def issuer_failures(w):
    issuer, hung = Issuer(w), Issuer(w, "hung")
    silent, port = socket.create_server(("127.0.0.1", 0)), free_port()
    hung.url = "https://localhost:%d" % silent.getsockname()[1]
    quick = "oidc.pause_ms=100,oidc.refresh_ms=100"
    s = exchange_server(w, hung.block(), issuer.block(), env={"TREFOIL_SET": quick},
                        top='telemetry { Prometheus { host = "127.0.0.1" port = %d } }' % port).start()
    rule(s, "ci", "repository_id:99")
    token, discovery, answers = issuer.token(), "/.well-known/openid-configuration", dict(issuer.web.answers)
    ready(s, token)
    same("an issuer that hangs", x509(s, hung.token())[0], 503)
    for path, answer, problem, status in (
            ("/keys", b"<html>", "invalid character", 200),
            (discovery, {"issuer": hung.url, "jwks_uri": issuer.url + "/keys"}, "differs from url", 200),
            (discovery, {"issuer": issuer.url, "jwks_uri": "http://localhost:%d/" % port}, "http://localhost", 200),
            ("/keys", {"keys": [dict(issuer.jwks["keys"][0], use="enc")]}, "has no ECDSA or RSA-2048", 503)):
        issuer.web.answers = dict(answers)
        issuer.web.serve(path, answer)
        until(problem, lambda: problem in s.cli("status", "-output", "json"), 20)
        same("the cached keys after " + problem, x509(s, token)[0], status)
    has("the metric", tool("curl", "-s", "http://127.0.0.1:%d/metrics" % port), 'issuer="github",use="exchange"} 1')
    same("the exit status during a fetch", s.stop(), 0)

    issuer.web.answers = answers
    s.env["TREFOIL_SET"] = quick + ",oidc.keep_ms=2000"
    ready(s.start(), token)
    issuer.web.serve("/keys", b"", 500)
    until("the cached keys expire", lambda: x509(s, token)[0] == 503, 20)


@test("exchange-configuration", slow=True)
def configuration(w):
    issuer = Issuer(w)
    good = issuer.block()
    issuer.rotate("weak", 1024)
    for blocks, says in (
            ("", 'issuer "NAME" { ... } is required'),
            (good.replace('"https://localhost', '"http://localhost'), "url must be an https:// URL"),
            (good.replace(AUDIENCE, ""), "audience is required"),
            (good.replace("require", "requires"), "requires"),
            (good.replace(issuer.ca, issuer.key), "has no PEM certificate"),
            (good + "\n" + good.replace("github", "second"), "the same url and audience"),
            (issuer.block(""), "set single_tenant = true"),
            (issuer.block("require = {}"), "set single_tenant = true"),
            (issuer.block('require = { aud = ["a"] }'), "set single_tenant = true"),
            (issuer.block("require = { owner = [] }"), "at least one value"),
            (issuer.block('require = { owner = [""] }'), "not empty"),
            (issuer.block(OWNER + ' path = "/ci/{a}-{b}"'), "a fixed name or one claim"),
            (issuer.block(OWNER + ' path = "/{a}/b"'), "must begin with a fixed segment"),
            (issuer.block(OWNER + ' path = "/spire/agent/{a}"'), "other than /spire"),
            (issuer.block(OWNER + ' path = "/ci/{a}"') + "\n" + Issuer(w, "b").block(OWNER + ' path = "/ci/b"'),
             "can produce the same path"),
            (issuer.block(OWNER + ' jwks_file = "%s"' % w.write("list", "[]")), "expected a JWKS document")):
        status, out, err = run([SERVER, "validate", "-config", exchange_server(w, blocks).conf])
        check(status == 1 and says in out + err, "%s: %s" % (says, out + err))
    weak = exchange_server(w, issuer.block(OWNER + ' jwks_file = "%s"' % w.write("weak", json.dumps(issuer.jwks))))
    weak.start().wait_log("has no ECDSA or RSA-2048 signing key", 20)
    weak.stop()
    plain = w.server(top="exchange { %s }" % good)
    has("without https_web", run([SERVER, "validate", "-config", plain.conf])[2], "with the profile https_web")


@test("exchange-shared-settings", slow=True)
def shared_settings(w):
    """One command configures all members. Without a leader, fail_closed applies."""
    issuer, ports = Issuer(w), {"n%d" % n: free_port() for n in (1, 2, 3)}
    cluster = Cluster(w, 3, server=lambda name: endpoint(w, ports[name]), cluster='fail_closed = ["/bank"]')
    s = cluster.leader()
    rule(s, "ci", "repository_id:99")
    rule(s, "bank", "repository_id:1")
    values = {"url": issuer.url, "audience": AUDIENCE, "require.repository_owner_id": "4711",
              "customer_claim": "repository_owner_id", "jwks_file": w.write("jwks.json", json.dumps(issuer.jwks))}
    s.cli("settings", "set", *("exchange.issuer.github.%s=%s" % pair for pair in values.items()))
    bank = issuer.token(repository_id="1")
    for node in cluster.nodes:
        node.web_port = ports[node.name]
        ready(node, bank)
        same("another owner", x509(node, issuer.token(repository_owner_id="1"))[0], 401)
    for node in cluster.nodes[1:]:
        node.kill()
    until("fail_closed", lambda: "fail_closed" in x509(cluster.nodes[0], bank)[1], 30)
    same("another path", identity(cluster.nodes[0], issuer.token()), "/ci")
    same("requests to an issuer with a jwks_file", issuer.web.hits, [])


@test("exchange-reload-ca-file")
def reload_ca_file(w):
    issuer = Issuer(w)
    s = exchange_server(w, issuer.block(), env=as_service(w.dir)).start()
    moved = w.write("moved.pem", pathlib.Path(issuer.ca).read_text())
    w.write(s.conf, pathlib.Path(s.conf).read_text().replace('ca_file = "%s"' % issuer.ca, 'ca_file = "%s"' % moved))
    has("the report", ask(s, RELOAD)[1], "an issuer has another ca_file or jwks_file")
