# SPDX-License-Identifier: Apache-2.0
"""Commands that authenticate with an OIDC token (cmd/login/token_exchange.c)."""
import os
import socket

from console import Console
from issuers import Issuer, exchange_server, rule, web_files
from jobs import JOB, ci_job, entry_file, give_role, web_url
from lib import SERVER, Process, check, free_port, has, run, same, test, until
from web import Web

URL, CA, ID = ("TREFOIL_EXCHANGE_" + name for name in ("URL", "CA", "ID"))
TOKEN, FILE = "TREFOIL_OIDC_TOKEN", "TREFOIL_OIDC_TOKEN_FILE"


def start(w):
    issuer = Issuer(w)
    s = exchange_server(w, issuer.block()).start()
    rule(s, "ci/payments", "repository_id:99")
    give_role(s)
    return issuer, s, ci_job(s, issuer.token())


def answering(w, status, **headers):
    web = Web(w, web_files(w)[1])
    web.serve("/x509", b"<html>", status, **headers)
    return web


@test("exchange-cli", slow=True)
def commands(w):
    issuer, s, job = start(w)
    token, stdin = job.env[TOKEN], {TOKEN: "", FILE: "-"}
    for env in {}, {TOKEN: token + "\n"}, {TOKEN: "", FILE: w.write("token", token)}, stdin, {"TREFOIL_SVID": "/none"}:
        has("whoami", job.cli("whoami", env=env, stdin=token), JOB, "payments")
    has("GitHub's response", job.cli("whoami", env=stdin, stdin='{"count": 1, "value": "%s"}' % token), JOB)
    same("with closed streams", run(["sh", "-c", '"$0" whoami <&- 2>&-', SERVER], env=job.env)[0], 0)
    apply = "apply", "-f", "-", "-set", "payments", "-yes", "-prune"
    job.cli(*apply, stdin=entry_file("/ns/payments/web"))
    has("the history", s.cli("history").split("\n")[1], JOB)
    check(token[-20:] not in job.error(*apply, env=stdin, stdin=token), "the error quotes the token")
    has("the entries", job.cli("entry", "show"), "/ns/payments/web")
    console = Console(w, env=job.env)  # exchanges the token on several threads
    until("the console has the entry", lambda: "/ns/payments/web" in console.request("/api/entries")[2], 10)
    console.stop()
    check(not os.path.exists(job.home), "the job has left files")

    s.cli("ca", "rotate", "-kind", "x509", "-emergency", "-yes")
    has("after a rotation", job.cli("whoami"), JOB)

    rule(s, "ci/other", "repository_id:99")
    has("several IDs", job.error("whoami"), JOB, "/ci/other", ID)
    has("a chosen ID", job.cli("whoami", env={ID: JOB}), JOB)
    has("an ID without a role", job.error("entry", "show", env={ID: "/ci/other"}), "has no role", "role set")

    job.login(s)
    has("beside a login", job.cli("whoami", env={ID: JOB}), JOB)
    has("no fallback to the login", job.error("whoami", env={"TREFOIL_SERVERS": ""}), "TREFOIL_SERVERS")
    for flags in ("-socketPath", s.sock), ("-context", "example.org"):
        check(JOB not in job.cli("whoami", *flags), "%s does not override the exchange" % flags[0])


@test("exchange-cli-errors", slow=True)
def errors(w):
    issuer, s, job = start(w)
    token, elsewhere, other = job.env[TOKEN], answering(w, 200), w.server("other", home="other").start()
    system_cas = w.write("system.pem", other.cli("bundle", "show"))  # a minimal system has none
    for env, *phrases in (
        ({TOKEN: ""}, "set either"),
        ({FILE: "token"}, "set either"),
        ({TOKEN: "", FILE: token}, "set either"),
        ({TOKEN: "", FILE: w.dir + "/none"}, FILE, "no such file"),
        ({TOKEN: "", FILE: "-"}, FILE, "empty"),
        ({TOKEN: "", FILE: w.write("denial", '{"message": "denied"}')}, FILE, "is JSON"),
        ({TOKEN: "null"}, "holds no JWT"),
        ({TOKEN: token + "\r\nHost: a"}, "holds no JWT"),
        ({TOKEN: issuer.token(aud="other")}, "401", "audience"),
        ({TOKEN: issuer.token(repository_id="1")}, "403", "no entry matches"),
        ({ID: "/ci/a&b c"}, "403", ID),
        ({URL: elsewhere.base + ",http://localhost:%d" % elsewhere.port}, "https://HOST"),
        ({URL: ","}, "https://HOST"),
        ({URL: elsewhere.base, CA: "", "SSL_CERT_FILE": system_cas}, "x509", CA),
        ({CA: w.write("empty", "")}, CA),
        ({URL: answering(w, 307, Location=elsewhere.base + "/x509").base}, "307", "must not redirect"),
        ({URL: answering(w, 404).base}, "404", "bundle endpoint"),
        ({URL: answering(w, 200).base}, "not from a token exchange"),
        ({"TREFOIL_SERVERS": "127.0.0.1:%d" % other.port}, "check the address"),
    ):
        error = job.error("whoami", env=env)
        has("with %s" % list(env), error, *phrases)
        check("eyJ" not in error and "retrying" not in error, error)
    same("requests at another server", elsewhere.hits, [])


@test("exchange-cli-failover")
def failover(w):
    issuer, s, job = start(w)
    busy, down = answering(w, 503, **{"Retry-After": "1"}), "https://localhost:%d" % free_port()
    with socket.create_server(("127.0.0.1", 0)) as hung:
        urls = down, busy.base, answering(w, 404).base, "https://localhost:%d" % hung.getsockname()[1], web_url(s)
        has("the last URL", job.cli("whoami", env={URL: ", ".join(urls)}), JOB)
    has("no node", job.error("whoami", "-timeout", "1s", env={URL: down}), down, "trefoil status")

    s.stop()
    waiting = Process(w, "job", [SERVER, "whoami", "-timeout", "5m"], job.env).spawn()
    waiting.wait_log("retrying", 20)
    s.start()
    same("the exit code after the server's start", waiting.exit_code(), 0)
