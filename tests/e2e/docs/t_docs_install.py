# SPDX-License-Identifier: Apache-2.0
"""The pages that install Trefoil and set up an agent."""
import json
import re

from dist import plugin_archive, released
from lib import STOCK_AGENT, has, peer_tool, same, until
from packages import agent_package, needs_packages, packages
from page_enroll import FETCH, enroll_by_page, new_token
from page_setups import fetches, service
from pages import Page, types

PACKAGES, SINGLE = "Install the Debian packages", "Run a single server"
BY_HAND = "docs/deploy/agent-by-hand.md"
CONFIGURE, TOKEN = "1. Install and configure the agent", "2. Save the trust bundle and create a join token"
START = "3. Start the agent"
STOCK, REPLACE, ROLL_BACK = "Use spire-agent instead", "Replace spire-agent", "Roll back to spire-agent"
TO_N1 = "s/spire.example.org/a.example.com/"
STOCK_CONF = "/opt/spire/conf/agent/agent.conf"
STOCK_UNIT = "[Service]\nExecStart=/opt/spire/bin/spire-agent run -config %s -joinToken %s\n"


def build_packages(room):
    """Before a machine boots, because another test may be rebuilding the packages in the machine's lower layer."""
    needs_packages()
    packages(room.world)
    room.fill["apt-get "] = "apt-get -y "


def is_not_started(host):
    state = host.run("for query in is-active is-enabled; do systemctl $query trefoil trefoil-agent; done", code=None)
    same("the units after the installation", state.split(), ["inactive", "inactive", "disabled", "disabled"])


def create_token(page, server, host):
    page.type(server, TOKEN)
    if host is not server:
        server.carry("bundle.pem", host)


def register_root(server):
    server.type("trefoil entry create -parentID spiffe://example.org/host -spiffeID spiffe://example.org/test "
                "-selector unix:uid:0")


def start_agent(page, server, host):
    page.type(host, CONFIGURE, 1, edit=TO_N1)
    create_token(page, server, host)
    page.type(host, START)
    host.type("trefoil-agent api fetch x509", "spiffe://example.org/test")


def cluster_from_archives(room, page):
    """Three nodes, an agent and a workload's SVID under systemd, with nothing but the archive."""
    # The room joins both streams in one pipe. A terminal shows all lines, and so does a second pipe.
    room.fill["trefoil --version"] = "trefoil --version | cat"
    nodes = n1, n2, n3 = [room.boot(n) for n in (1, 2, 3)]
    for host in nodes:
        host.type("rm /usr/local/bin/spire-agent; cp %s build/dist/SHA256SUMS ." % released("-linux-amd64.tar.gz"))
        page.type(host, "Install from an archive")
        host.type("rm -r trefoil-*-linux-amd64")
        is_not_started(host)
    n1.type("trefoil init -trustDomain example.org")
    for host in n2, n3:
        host.type("trefoil join " + n1.run("trefoil cluster token").split()[1])
    n3.type("trefoil-agent enroll " + new_token(n2))
    n1.type("trefoil entry create -parentID spiffe://example.org/host/web1 -spiffeID spiffe://example.org/web "
            "-selector unix:uid:0")
    n3.type(FETCH, "spiffe://example.org/web")
    n1.type("trefoil cluster wait -members 3 -leader")
    for host in nodes:
        host.off()


def verify_provenance(room, page):
    """Only GitHub can get the workflow's certificate, so a test key takes its place. The machine has no Internet."""
    host, archive = room.boot(1), released("-linux-amd64.tar.gz")
    host.type("cp %s .; cp %s /usr/local/bin; export COSIGN_PASSWORD=" % (archive, peer_tool("cosign")))
    sums = map(str.split, host.type("cat build/dist/SHA256SUMS").splitlines())
    host.write("statement.json", json.dumps({
        "_type": "https://in-toto.io/Statement/v1", "predicateType": "https://slsa.dev/provenance/v1", "predicate": {},
        "subject": [{"name": name, "digest": {"sha256": digest}} for digest, name in sums]}))
    host.type("cosign generate-key-pair; cosign signing-config create > none.json")
    host.type("cosign trusted-root create > root.json")
    host.type("cosign attest-blob --yes --key cosign.key --signing-config none.json --trusted-root root.json "
              "--statement statement.json --bundle provenance.sigstore.json " + archive)
    command = page.blocks["Verify the origin"][0][0].text
    identity = re.search(r'(?s)--certificate-oidc-issuer .*"', command)[0]
    room.fill[identity] = "--key cosign.pub --trusted-root root.json --insecure-ignore-tlog"
    page.type(host, "Verify the origin")
    host.type("echo >> trefoil-*-amd64.tar.gz; " + command, "does not match any digest", fails=True)
    host.type("cp %s .; rm cosign.*; cosign generate-key-pair" % archive)
    host.type(command, "failed to verify signature", fails=True)


def install_plugins(room, page):
    """The server finds the plugins of the archive below /usr/local, and those of the package below /usr."""
    host, archive, heading = room.boot(1), plugin_archive(room.world), "Install the plugins"
    host.write("/root/server.conf", 'server { trust_domain = "example.org" data_dir = "/root/data" }\n'
               'plugins { KeyManager "memory" {} NodeAttestor "http_challenge" { plugin_data {} } }\n')
    validate = "/bin/trefoil validate -config /root/server.conf"
    host.type("cp %s .; make install" % archive)
    page.type(host, heading, 0)
    host.type("/usr/local" + validate, "/usr/local/lib/trefoil/plugins/NodeAttestor/http_challenge")
    host.type("make uninstall; make deb PLUGINS=%s; cp build/deb/*.deb ." % archive)
    page.type(host, PACKAGES, 0)
    page.type(host, heading, 1)
    host.type("/usr" + validate, "/usr/lib/trefoil/plugins/NodeAttestor/http_challenge")
    host.type("ls /usr/lib/trefoil/plugins/third-party.txt /usr/share/doc/trefoil-plugins/sbom.cdx.json")
    host.off()


@types("docs-install", "docs/install.md", limit=900, needs="dist cosign plugins")
def install(room, page):
    build_packages(room)
    verify_provenance(room, page)
    cluster_from_archives(room, page)
    install_plugins(room, page)
    agent_page = Page(BY_HAND)

    host = room.boot(1)
    host.run("rm /usr/local/bin/spire-agent")
    page.type(host, "Build the packages")
    host.type("cp build/deb/*.deb .")
    page.type(host, PACKAGES)
    is_not_started(host)
    page.type(host, "The install script")
    page.type(host, SINGLE, 1, 2)
    register_root(host)
    start_agent(agent_page, host, host)
    agent_package(host, "example.org")  # purges both packages

    page.type(host, PACKAGES)
    page.type(host, SINGLE, 2)
    has("beside the packages", host.type("make install", fails=True), "the Debian package trefoil is installed")
    host.run("test ! -e /usr/local/share/trefoil")
    page.type(host, "Remove the packages", 0)
    host.run("ls /etc/trefoil/server.conf /var/lib/trefoil/keys.json")
    page.type(host, "Remove the packages", 1)
    same("after the purge", host.run("ls -d /etc/trefoil/*.conf /var/lib/trefoil* 2> /dev/null", code=None), "")

    host = room.boot(1)
    host.run("rm /usr/local/bin/spire-agent")
    files = "find /usr/local/bin /usr/local/lib/sys* /usr/local/share ! -type d 2> /dev/null | sort"
    before = host.run(files)
    page.type(host, "Install from source")
    is_not_started(host)
    page.type(host, SINGLE, edit="s/example.org/prod.example.org/")
    host.type("PATH=/usr/sbin:/usr/bin make install", "/usr/local/bin/trefoil restart")  # the PATH of sudo on RHEL
    host.type("trefoil status", "prod.example.org")
    host.type("useradd -G trefoil alice; runuser -u alice trefoil entry count", "0 registration entries")
    same("the backup directory", host.run("stat -c '%U %a' /var/backups/trefoil"), "trefoil 700\n")
    page.type(host, "Remove an installation from an archive or from source", expected="backups were kept")
    same("the server's processes", host.run("ps -o pid= -C trefoil", code=None), "")
    same("the files in /usr/local", host.run(files), before)
    host.run("ls /etc/trefoil/server.conf /var/lib/private/trefoil/keys.json")


@types("docs-agent", "docs/deploy/agent.md", BY_HAND, needs="dist")
def agent(room, guide, page):
    build_packages(room)
    server = service(room.boot(1), 's/# (agent_ttl *= )"1h"/\\1"40s"/')
    enroll_by_page(room, guide, server)
    from_source = room.boot(8)
    from_source.type("make install")
    page.type(from_source, CONFIGURE, 0)
    register_root(server)
    start_agent(page, server, from_source)
    from_source.off()

    host = room.boot(9)
    host.type("cp build/deb/trefoil-agent_*.deb .")
    host.type("apt-get install ./trefoil-agent_*.deb")
    start_agent(page, server, host)
    host.type("systemctl stop trefoil-agent")

    def is_served():
        until("the workload gets its SVID", lambda: "example.org/test" in fetches(host), 60)

    host.write(STOCK_CONF, page.samples[STOCK][0].replace("spire.example.org", "a.example.com"))
    create_token(page, server, host)
    page.type(host, STOCK)
    is_served()
    host.end_running()

    # The stock agent starts again with a new token, because its SVID is too short-lived to rely on.
    page.type(server, TOKEN)
    host.write("/etc/systemd/system/spire-agent.service", STOCK_UNIT % (STOCK_CONF, room.fill["TOKEN"]))
    host.type("rm -r /opt/spire/data; install -D %s /opt/spire/bin/spire-agent" % STOCK_AGENT)
    host.type("systemctl start spire-agent")
    is_served()
    guide.type(host, REPLACE)
    is_served()
    main_pid = "$(systemctl show -P MainPID spire-agent)"
    has("the running program", host.run("readlink /proc/%s/exe" % main_pid), "trefoil-agent")
    until("trefoil-agent has stored a key of its own",
          lambda: "Successfully rotated agent SVID" in host.run("journalctl _PID=" + main_pid), 60)
    guide.type(host, ROLL_BACK)
    is_served()
