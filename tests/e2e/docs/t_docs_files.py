# SPDX-License-Identifier: Apache-2.0
"""The recipes of docs/use/files.md with Debian's nginx, PostgreSQL and cron, and with Vault and moto."""
import json
import os

from lib import claims, has, peer_tool, same, until
from page_setups import AGENT_CONF, WEB_CERTIFICATE, add, installed, service
from pages import Page, types

PAGE = "docs/use/files.md"
CRON, OWN_SERVICE = "A cron job or script", "Your own systemd service"
SHORT = 'default_x509_svid_ttl = "40s"\ndefault_jwt_svid_ttl = "12s"\n'
CREDENTIALS = "credential-bundle.private-key.x509.pem"
# One request of each kind, with the SVID in the current directory. The copy keeps key and certificate together.
CLIENT = r"""
cat %s > own; chmod 600 own
case $1 in
db) psql 'host=db.example.org user=report dbname=postgres sslmode=verify-full sslcert=own sslkey=own
          sslrootcert=bundle.pem' -Atc "select 'Hello'" ;;
web) curl -fsS --cert own --cacert bundle.pem https://web.example.org ;;
app) curl -fsS --cert own --cacert bundle.pem https://app.example.org:9443 ;;
esac 2>&1
""" % CREDENTIALS
PORTS = {"web": "443", "db": "5432 -starttls postgres", "app": "9443"}


def set_up_servers(room, host, page):
    version = max(os.listdir("/etc/postgresql"), key=float)
    room.fill.update({"15-main": version + "-main", "15/main": version + "/main"})
    host.run("useradd -r report; useradd -r app; useradd -r other; systemctl start nginx;"
             "echo 10.0.0.1 web.example.org db.example.org app.example.org >> /etc/hosts")
    host.write("/opt/client", CLIENT)
    page.type(host, "nginx")
    host.write("/etc/nginx/conf.d/web.conf", page.samples["nginx"][0])
    host.type("systemctl reload nginx")

    page.type(host, CRON, 0)
    host.write("/usr/local/bin/report", page.samples[CRON][0])
    host.run("chmod +x /usr/local/bin/report")
    until("nginx has reloaded", lambda: serial(host, "web"), 30)
    page.type(host, CRON, 1)

    page.type(host, "PostgreSQL", 0, 1)
    host.write("/etc/postgresql/%s/main/conf.d/svid.conf" % version,
               page.samples["PostgreSQL"][0].replace("15", version))
    page.type(host, "PostgreSQL", 2, 3)


def serial(host, name):
    return host.run("openssl s_client -connect 10.0.0.1:%s < /dev/null 2> /dev/null | openssl x509 -noout -serial"
                    % PORTS[name], code=None)


def start_clients(host, names):
    host.write("/opt/clients", "cd /dev/shm/clients; while sleep 0.5; do for name in %s; do sh /opt/client $name; done;"
               "done > /tmp/answers" % " ".join(names))
    host.run("systemd-run -u clients --uid report -p Type=notify "
             "trefoil-agent files -dir /dev/shm/clients -split -jwt vault.token=vault -- sh /opt/clients")


def see_renewals(host, names, count):
    seen = {name: set() for name in names}

    def enough():
        for name in names:
            seen[name].add(serial(host, name))
        return all(len(serials - {""}) > count for serials in seen.values())
    until("%d renewals" % count, enough, 150)


def no_request_failed(host):
    before = host.run("cat /tmp/answers").count("\n")
    until("further requests", lambda: host.run("cat /tmp/answers").count("\n") > before + 6, 60)
    same("the answers", set(host.run("cat /tmp/answers").splitlines()), {"Hello"})


def others_are_refused(host):
    host.type("trefoil entry create -parentID spiffe://example.org/host/web1 -spiffeID spiffe://example.org/other "
              "-selector unix:user:other -dns report.example.org.example.com")
    for name, refusal in ("web", "403"), ("db", "certificate authentication failed"), ("app", "curl: (5"):
        has(name, host.run("runuser -u other -- trefoil-agent files -dir /dev/shm/other -split -- "
                           "env -C /dev/shm/other sh /opt/client " + name, code=None), refusal)


def vault(host, page):
    host.run("ln -sf %s /usr/local/bin/vault; systemd-run -u vault -E HOME=/root "
             "-E SSL_CERT_FILE=/etc/trefoil/web.crt vault server -dev" % peer_tool("vault"))
    until("Vault runs", lambda: "Root Token" in host.run("journalctl -u vault"), 60)
    host.type("export HOME=/root VAULT_ADDR=http://127.0.0.1:8200")
    page.type(host, "Log in to Vault")
    tokens = set()
    until("three renewals", lambda: tokens.add(host.run("cat /dev/shm/clients/vault.token")) or len(tokens) > 3, 90)
    login = "vault write auth/jwt/login role=report jwt="
    host.type(login + "@/dev/shm/clients/vault.token", "token_meta_role report")
    host.type("trefoil-agent api fetch jwt -audience vault -hint nginx -raw | " + login + "-", "subject", fails=True)


def aws(room, host, page):
    moto, policy = peer_tool("moto"), page.samples["Log in to AWS"][0]
    python = os.path.dirname(moto) + "/python3"
    host.run("chmod o+x /root /root/.cache; systemd-run -u moto %s -H 127.0.0.1 -p 5000" % moto, code=None)
    until("moto runs", lambda: host.run("curl -s http://127.0.0.1:5000/moto-api/", code=None), 60)
    host.type("export AWS_ENDPOINT_URL=http://127.0.0.1:5000 AWS_EC2_METADATA_DISABLED=true "
              "AWS_DEFAULT_REGION=us-east-1")
    host.write("/root/policy", policy)
    host.type("""AWS_ACCESS_KEY_ID=x AWS_SECRET_ACCESS_KEY=x %s -c 'import boto3; boto3.client("iam").create_role("""
              """RoleName="report", AssumeRolePolicyDocument=open("/root/policy").read())'""" % python)
    room.fill["python3 -c"] = python + " -c"
    page.type(host, "Log in to AWS")
    token = claims(host.run("cat /dev/shm/aws/token"))
    same("the policy's conditions", json.loads(policy)["Statement"][0]["Condition"]["StringEquals"],
         {"spire.example.org:aud": token["aud"][0], "spire.example.org:sub": token["sub"]})


def starts_after_the_files(host):
    """As after a reboot at which the agent is late."""
    host.run("systemctl stop clients nginx trefoil-files@nginx trefoil-agent; rm -r /run/trefoil-files/nginx;"
             "systemctl start --no-block nginx")
    until("the unit waits", lambda: "Waiting for the agent" in
          host.run("systemctl show -p StatusText trefoil-files@nginx"), 30)
    has("nginx", host.run("systemctl list-jobs nginx.service"), "start waiting")
    host.run("systemctl start trefoil-agent")
    until("nginx serves", lambda: serial(host, "web"), 60)


OIDC = """jwt_issuer = "%s" jwt_key_type = "rsa-2048"
federation { bundle_endpoint { port = 8443 oidc_discovery = true profile "https_web" {
  serving_cert_file { cert_file_path = "/etc/trefoil/web.crt" key_file_path = "/etc/trefoil/web.key" } } } }
"""


@types("docs-files", PAGE, needs="nginx postgresql vault moto", limit=700)
def recipes(room, page):
    host = installed(room.boot(1))
    host.type("trefoil init -trustDomain example.org -address 10.0.0.1;" + WEB_CERTIFICATE)
    # nginx has port 443 of this machine.
    issuer = room.fill["https://spire.example.org"] = "https://spire.example.org:8443"
    add(host, SHORT, "server")
    host.run("cp /etc/trefoil/server.conf /root/without-oidc")
    add(host, OIDC % issuer, "server")
    host.type("systemctl restart trefoil; trefoil agent token -name web1 | trefoil-agent enroll -")
    set_up_servers(room, host, page)
    host.write("/etc/cron.d/report", page.samples[CRON][1])
    page.type(host, OWN_SERVICE)
    host.write("/etc/systemd/system/app.service", page.samples[OWN_SERVICE][0])
    host.write("/opt/app.py", page.samples[OWN_SERVICE][1])
    host.type("systemctl start cron app")
    until("the service listens", lambda: serial(host, "app"), 30)
    others_are_refused(host)

    start_clients(host, PORTS)
    host.run("systemctl kill -s KILL --kill-who main trefoil-files@nginx")
    see_renewals(host, PORTS, 5)
    vault(host, page)
    aws(room, host, page)
    # A rotation would give the clients of the bundle endpoint ten minutes.
    host.type("cat /root/without-oidc > /etc/trefoil/server.conf; systemctl restart trefoil")
    no_request_failed(host)
    host.type("trefoil ca rotate -kind x509 -svidWait 20s -yes")
    no_request_failed(host)
    host.type("trefoil upstreamauthority init -trustDomain example.org pki; cp pki/node/* /var/lib/trefoil-upstream;"
              "trefoil upstreamauthority use /var/lib/trefoil-upstream")
    host.type("trefoil ca rotate -kind x509 -svidWait 20s -yes")
    same("the chain", host.run("grep -c 'BEGIN CERT' /dev/shm/clients/svid.pem"), "3\n")
    no_request_failed(host)
    until("cron has run the job", lambda: "Hello" in host.run("journalctl -t report"), 90)
    starts_after_the_files(host)

    host.type("/usr/share/trefoil/uninstall")
    same("units after the removal", host.run("systemctl list-units -q --state active 'trefoil-files@*'"), "")
    host.run("test ! -e /run/trefoil-files")


@types("docs-files-stock-agent", needs="nginx postgresql")
def stock_agent(room):
    host = service(room.boot(1), "/default_x509_svid_ttl/s/1h/40s/")
    host.type("trefoil bundle show > bundle.pem; trefoil token generate -spiffeID spiffe://example.org/host/web1")
    host.write("agent.conf", AGENT_CONF.replace('"spire.example.org"',
                                                '"127.0.0.1" experimental { sync_interval = "1s" }'))
    host.type("spire-agent run -config agent.conf -joinToken TOKEN")
    set_up_servers(room, host, Page(PAGE))
    start_clients(host, ("web", "db"))
    see_renewals(host, ("web", "db"), 5)
    no_request_failed(host)
