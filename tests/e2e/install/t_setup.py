# SPDX-License-Identifier: Apache-2.0
"""`init` and `join` with -no-start, in temporary directories. t_setup_systemd.py covers the service."""
import json
import os
import pathlib
import shlex
import shutil
import socket

from lib import ROOT, SERVER, check, has, same, test, tool, until
from setup_commands import Site, first_node


@test("setup-three-nodes")
def three_nodes(w):
    """The printed commands give a healthy cluster. A second run changes nothing."""
    n1, n2, n3 = first_node(w), Site(w, "n2"), Site(w, "n3")
    written = n1.conf.stat()
    said = n1.init(env=dict(os.environ, TREFOIL_SERVERS="127.0.0.1:1", TREFOIL_SOCKET="/nowhere"))
    has("the second init", said, "n1 is a member of cluster", "admits 2 nodes and expires in 10 minutes")
    (token,) = [line.split()[2] for line in said.splitlines() if line.startswith("    trefoil join ")]
    same("the configuration", (n1.conf.stat().st_ino, written.st_mode & 0o777), (written.st_ino, 0o640))

    has("join on the first node", n1.join(token), "only one voter")

    printed = n2.join(token)
    has("join", printed, "%s (from the bind address)" % n2.peer)
    same("the mode of the token file", n2.token_file.stat().st_mode & 0o777, 0o600)
    check(token not in printed + n2.conf.read_text(), "the token is in the output or in the configuration")
    has("known_members", n2.conf.read_text(), '["%s", "%s"]' % (n1.peer, n2.peer))
    has("join on n2", n2.start(printed).join(token), "as a voter")
    until("the cluster of two is healthy", lambda: "Next, join a third node" in n2.join(token), 30)
    n3.start(n3.join(w.write("token", "Token: %s\n" % token)))
    joined = json.loads(n3.join(token, "-output", "json", flags=False))
    same("n3", [joined[key] for key in ("node", "role", "voters", "config_changed")], ["n3", "voter", 3, False])
    check(not n2.token_file.exists() and not n3.token_file.exists(), "a token file is left")
    until("the cluster is healthy", lambda: "Health       : healthy" in n2.join(token), 30)
    has("a used token", n2.join(token), "n2 is already a member of cluster")
    check(n1.new_token() != token, "init printed the used token again")

    other = first_node(w, "other")
    has("a token of another cluster", n2.join(other.new_token(), code=1), "already has the data of cluster", n2.data,
        "trefoil reset -config")
    has("another name", n2.join(token, "-name", "x", code=1), 'already a member as "n2"')
    has("another trust domain", n1.init("-trustDomain", "other.org", code=1), 'names trust domain "example.org"')

    # known_members survives the loss of the data, so the node cannot create a second cluster.
    n3.server.kill()
    shutil.rmtree(n3.data)
    server = n3.spawn(n3.init())
    same("exit status", server.exit_code(), 1)
    has("its log", server.log(), "cannot bootstrap a cluster")


@test("setup-rejected-input")
def rejected_input(w):
    """Each mistake has a message, and leaves no file."""
    site = Site(w, "n1")
    with socket.create_server(("127.0.0.1", 0)) as taken:
        for words, message in [
            (["-trustDomain", ""], "-trustDomain is required"),
            (["-trustDomain", "Example.org"], '-trustDomain "Example.org"'),
            (["-trustDomain", "example.org."], "extra dot"),
            (["-name", 'a"\nb'], "cluster.name: expected"),
            (["-address", "127.0.0.1:8082"], "is not an IP address or a DNS name"),
            (["-address", "0.0.0.0"], "an address that other machines can connect to"),
            (["-peerPort", "70000"], "-peerPort must be between"),
            (["-peerPort", str(site.ports["-serverPort"])], "must differ from server.bind_port"),
            (["-healthPort", str(taken.getsockname()[1])], "is in use"),
            (["-knownMembers", "n2"], "expected HOST:PORT"),
            (["-dataDir", "/proc/data"], "data_dir"),
            (["-uses", "0"], "-uses must be"),
            (["stray", "-dry-run"], "unexpected argument"),
        ]:
            has(" ".join(words), site.init(*words, code=1), message)
    has("a truncated token", site.join("join1.Cg0xMC4wLjAuMTo4", code=1), "cluster token")
    same("the files", os.listdir(site.dir), [])

    shutil.rmtree(site.dir)
    has("a dry run", site.init("-dry-run"), "Would write", '"%s"' % site.peer, "Nothing was changed")
    check(not os.path.exists(site.dir), "the dry run created the directory")

    n2 = first_node(w, "n2")
    token = n2.new_token()
    check(token not in site.join(token, "-dry-run"), "the dry run shows the token")
    n2.server.kill()
    has("no member runs", site.join(token, code=1), "cannot connect to any member", n2.peer, "connection refused")
    same("the files", os.listdir(site.dir), [])


@test("setup-existing-configuration")
def existing_configuration(w):
    """A generated file without data is replaced. The operator's own file never is."""
    site = Site(w, "n1")
    for fault in "setup.sync:1:kill", "setup.rename:1:kill":
        site.init(env=dict(os.environ, TREFOIL_FAULT=fault), code=-9)
        check(not site.conf.exists(), "a killed command left a configuration")
    site.init("-name", "typo")
    site.init()
    same("the files", (sorted(os.listdir(site.dir)), os.listdir(site.data)), (["data", "server.conf"], ["settings"]))
    has("the second run", site.conf.read_text(), '"n1"')
    has("validate", tool(SERVER, "validate", "-config", str(site.conf)), "is valid")

    edited = site.conf.read_text().replace('"4h"', '"2h"')
    site.conf.write_text(edited)
    has("an edited file", site.command("init", flags=False), "Using your configuration")
    has("a flag that differs", site.init("-name", "n9", code=1), "has your own settings, and -name differs")
    has("a trust domain that differs", site.init("-trustDomain", "other.org", code=1), 'is "example.org", not')
    same("the file", site.conf.read_text(), edited)
    site.conf.write_text("server {")
    has("an invalid file", site.init(code=1), "cannot use", "move it away")

    # A single server keeps its data, and becomes the first member with the block that the error shows.
    single = pathlib.Path(ROOT, "deploy/server.conf").read_text().split("health_checks {")[0]
    for old, new in [("/var/lib/trefoil", site.data), ("/run/trefoil/api.sock", site.sock), ("0.0.0.0", "127.0.0.1"),
                     ("8081", str(site.ports["-serverPort"]))]:
        single = single.replace(old, new)
    site.conf.write_text(single)
    site.start("    trefoil run -config " + shlex.quote(str(site.conf)))
    bundle = tool(SERVER, "bundle", "show", "-socketPath", site.sock)
    said = site.init(code=1)
    has("no cluster block", said, "no cluster block", "add this block")
    same("the file", site.conf.read_text(), single)
    site.conf.write_text(single + said[said.index("cluster {"):])
    has("before the restart", site.command("init", flags=False, code=1), "restart it")
    site.server.stop()
    site.start(site.command("init", flags=False))
    has("after the restart", site.command("init", flags=False), "trefoil join join1.", "settings import")
    same("the trust bundle", tool(SERVER, "bundle", "show", "-socketPath", site.sock), bundle)
