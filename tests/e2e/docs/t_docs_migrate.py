# SPDX-License-Identifier: Apache-2.0
"""The pages for users of SPIRE, typed on machines where stock SPIRE runs as a service with its own user."""
from lib import STOCK_SERVER, same, until
from page_setups import AGENT_CONF, WEB, installed, is_served, new_node
from pages import Page, types
from spire import DISK, MEMORY

PAGE = "docs/deploy/migrate-from-spire.md"
SQLITE, DATABASE = "Migrate a server that uses SQLite", "Migrate servers that use PostgreSQL or MySQL"
CLUSTER, FINISH, PUBLISH = "Turn the server into a cluster", "Finish the migration", "Publish new keys first"
ROLL_BACK = "Roll back"
DATA, CONF = "/opt/spire/data/server", "/opt/spire/conf/server/server.conf"
FILE = """server { bind_address = "0.0.0.0" bind_port = "8081" trust_domain = "example.org" data_dir = "%s" }
plugins {
  DataStore "sql" { plugin_data { database_type = "%s" connection_string = "%s" } }
  %s
  NodeAttestor "join_token" { plugin_data {} }
}
"""
UNIT = """[Service]
User=daemon
WorkingDirectory=/opt/spire
ExecStart=/opt/spire/bin/spire-server run -config conf/server/server.conf
"""
SOURCES = {"sqlite3": DATA + "/datastore.sqlite3",
           "postgres": "postgres://spire@db.example.org/spire?sslmode=disable",
           "mysql": "spire@tcp(db.example.org)/spire?parseTime=true"}
POSTGRES = "/usr/lib/postgresql/15/bin"
REMOVE_CLUSTER = r"/^cluster \{/,/^\}/d"


def start_postgres(host):
    host.type("install -d -o nobody /srv/pg; cd /srv; "
              "setpriv --reuid nobody %s/initdb -N -U spire -E UTF8 pg; "
              "echo host all all all trust >> pg/pg_hba.conf" % POSTGRES)
    host.type("systemd-run --uid nobody %s/postgres -D /srv/pg -k /srv/pg -h 10.0.0.8 -F" % POSTGRES)
    host.type("until createdb -h 10.0.0.8 -U spire spire; do sleep 0.5; done")


def start_mysql(host):
    host.type("install -d -o nobody /srv/my; systemd-run --uid nobody /usr/sbin/mariadbd --no-defaults "
              "--datadir /srv/my --socket /srv/my/s --bind-address 10.0.0.8 --skip-grant-tables --skip-name-resolve")
    host.type("until mysql -h 10.0.0.8 -e 'create database spire'; do sleep 0.5; done")


def start_service(host):
    host.type("systemctl start spire-server")
    host.type("trefoil healthcheck")


def spire_server(room, n, kind, keys=DISK):
    host = room.boot(n)
    host.write(CONF, FILE % (DATA, kind, SOURCES[kind], keys % {"data": DATA}))
    host.write("/etc/systemd/system/spire-server.service", UNIT)
    host.type("echo 10.0.0.8 db.example.org >> /etc/hosts; install -d -o daemon " + DATA)
    host.type("install -D %s /opt/spire/bin/spire-server; cp /bin/true /usr/bin/spire-server" % STOCK_SERVER)
    installed(host).type("cmp /bin/true /usr/bin/spire-server")  # the installation keeps an existing program
    host.type("export TREFOIL_SOCKET=/tmp/spire-server/private/api.sock")  # its owner is no trusted account
    start_service(host)
    return host


def to_migrate(room, page, n, kind, keys=DISK):
    host = spire_server(room, n, kind, keys)
    page.type(host, "Before you start")
    return host


def stock_agent(room, server):
    host = room.boot(9)
    server.type("trefoil token generate -spiffeID spiffe://example.org/host; trefoil bundle show > bundle.pem")
    server.carry("bundle.pem", host)
    host.write("agent.conf", AGENT_CONF)
    host.type("spire-agent run -config agent.conf -joinToken TOKEN")
    is_served(host, server, "before")
    return host


def add_cluster_block(page, host, n):
    host.write("/root/block", page.samples[CLUSTER][0].replace("n1", "n%d" % n).replace("10.0.0.1", "10.0.0.%d" % n))
    page.type(host, CLUSTER, 0, edit="$r /root/block")


def count_cas(host):
    return host.type("trefoil bundle show").count("BEGIN")


@types("docs-migrate-sqlite")
def from_sqlite(room):
    """The shortest path, then a cluster with new machines, and a rollback from that cluster."""
    page = Page(PAGE)
    host = to_migrate(room, page, 1, "sqlite3")
    agent = stock_agent(room, host)
    page.type(host, SQLITE)
    page.type(host, FINISH)
    is_served(agent, host, "here")

    add_cluster_block(page, host, 1)
    others = [new_node(room, n) for n in (2, 3)]
    page.type(host, CLUSTER, 1)
    for other in others:
        other.type("trefoil join join1...", "has joined")
    page.type(host, CLUSTER, 3)
    is_served(agent, others[0], "cluster")

    for other in others:
        other.type("systemctl disable --now trefoil")
    page.type(host, ROLL_BACK, 0, 1, 4, 5, edit=REMOVE_CLUSTER)
    is_served(agent, host, "back")


def with_published_keys(room, page):
    host = to_migrate(room, page, 1, "sqlite3", MEMORY)
    agent = stock_agent(room, host)
    host.type("trefoil import spire -config $CONF -check", "no agent would trust this server's CA", fails=True)
    host.type("editor $CONF", edit="s,KeyManager.*,%s," % page.samples[PUBLISH][0].strip())
    page.type(host, PUBLISH)
    until("the agent has the new CA", lambda: "CA #2" in agent.run("spire-agent api fetch x509", code=None), 60)
    page.type(host, SQLITE)
    page.type(host, FINISH)
    is_served(agent, host, "here")
    page.type(host, ROLL_BACK, 0, 1, 5)
    is_served(agent, host, "back")
    agent.end_running()


def from_mysql(room, page):
    host = to_migrate(room, page, 1, "mysql")
    page.type(host, DATABASE, 1, 2, 3, 1, 4, 5, 6)
    host.type("trefoil token generate -spiffeID spiffe://example.org/host")
    page.type(host, ROLL_BACK, 0, 3, 5)
    host.type("trefoil entry count", "1 registration entry")


def from_postgres(room, page):
    first, *others = hosts = [to_migrate(room, page, n, "postgres") for n in (1, 2, 3)]
    until("the bundle has the CAs of all servers", lambda: count_cas(first) == 3, 30)
    agent = stock_agent(room, first)
    first.type("trefoil import spire -config $CONF -check", "must be imported from a dump ... pg_dump", fails=True)
    page.type(first, DATABASE, 0, 2)
    for host in hosts:
        page.type(host, DATABASE, 3)
    page.type(first, DATABASE, 0, 4)
    for host in hosts:
        page.type(host, DATABASE, 5)
    page.type(first, DATABASE, 6)

    for n, host in enumerate(hosts, 1):
        add_cluster_block(page, host, n)
    page.type(first, CLUSTER, 1)
    for host in others:
        page.type(host, CLUSTER, 2)
    page.type(first, CLUSTER, 3)
    until("each new node has published a CA", lambda: count_cas(first) == 5, 30)
    is_served(agent, others[0], "here")

    bundle = first.type("trefoil bundle show")
    for host in hosts:
        page.type(host, ROLL_BACK, 0)
    page.type(hosts[-1], ROLL_BACK, 2)
    for host in reversed(hosts):
        page.type(host, ROLL_BACK, 4, 5, edit=REMOVE_CLUSTER)
    is_served(agent, first, "back")
    same("the CAs of SPIRE's servers", first.type("trefoil bundle show"), bundle)


@types("docs-migrate", PAGE, limit=900)
def migrate(room, page):
    with_published_keys(room, page)
    database = room.boot(8)
    start_mysql(database)
    start_postgres(database)
    from_mysql(room, page)
    from_postgres(room, page)


@types("docs-compatibility", "docs/reference/spire-compatibility.md")
def compatibility(room, page):
    host, trial = spire_server(room, 1, "sqlite3"), "Try Trefoil without migrating"

    def contents():
        return host.type("trefoil entry show; trefoil bundle list; trefoil federation list")

    host.type("trefoil bundle show | trefoil bundle set -yes -id spiffe://b.example.com")
    federate = "trefoil federation create -bundleEndpointURL https://localhost:1 -trustDomain "
    host.type(federate + "b.example.com -bundleEndpointProfile https_spiffe -endpointSpiffeID spiffe://b.example.com/s")
    host.type(federate + "c.example.com -bundleEndpointProfile https_web")
    host.type("trefoil entry create -parentID spiffe://example.org/host -spiffeID %s -selector unix:uid:0 "
              "-federatesWith spiffe://b.example.com" % WEB)
    host.type("trefoil token generate -spiffeID spiffe://example.org/host")
    before, authority = contents(), host.type("trefoil bundle show | tee b.pem")
    page.type(host, "Check your configuration")
    page.type(host, trial, 0)

    host.type("systemctl stop spire-server")
    host.type("rm -r /tmp/spire-server")  # root does not listen in a directory of SPIRE's user
    host.type("trefoil run -config " + CONF)
    host.type("trefoil bundle set -yes -id spiffe://b.example.com < b.pem")
    page.type(host, trial, 1)
    same("the copied data", contents(), before)
    host.type("trefoil explain -spiffeID " + WEB, "not attested ... trefoil agent token", fails=True)
    host.end_running()
    host.type("rm -r /tmp/spire-server")
    start_service(host)
    same("SPIRE's CA after the trial", host.type("trefoil bundle show"), authority)
