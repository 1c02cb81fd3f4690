# SPDX-License-Identifier: Apache-2.0
# flake8: noqa: E501
"""Builds and installs the Debian packages."""
import fcntl
import glob
import os
import re
import shutil

from dist import build
from lib import AGENT, OUR_AGENT, ROOT, SANITIZED, SERVER, TD, Skip, check, has, same, tool, until
from machine import needs_machines


def agent_conf(**values):
    return AGENT % {**dict(td=TD, address="127.0.0.1", port=8081, attestor="join_token", attestor_data="", agent="", plugins="", top=""), **values}


def needs_packages():
    needs_machines()
    if SANITIZED or not shutil.which("dh"):
        raise Skip("needs debhelper, and no sanitizer")


def packages(w):
    """-> the package as `make deb` makes it, and the same as a later version."""
    made = ROOT + "/build/deb"
    with open(made + ".lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # one folder for all tests, and the first makes it
        sources = [SERVER, OUR_AGENT, ROOT + "/Makefile"] + [os.path.join(base, f) for base, _, files in os.walk(ROOT + "/deploy") for f in files]
        if not glob.glob(made + "/trefoil_*.deb") or os.path.getmtime(made) < max(map(os.path.getmtime, sources)):
            build("make", "-s", "-C", ROOT, "deb")
        (path,) = glob.glob(made + "/trefoil_*.deb")
        first = shutil.copy(path, w.dir + "/first.deb")
    tool("dpkg-deb", "-R", first, w.dir + "/later")
    path = w.dir + "/later/DEBIAN/control"
    with open(path) as f:
        text = f.read()
    with open(path, "w") as f:
        f.write(re.sub("Version: .*", "Version: 99", text))
    # The program says it is another version: what a cluster sees of it.
    version = re.search("Version: ([^+]*)", text)[1].encode()
    with open(w.dir + "/later/usr/bin/trefoil", "r+b") as f:
        program = f.read()
        check(version + b"\0" in program, "the version is a text in the program")
        f.seek(0)
        f.write(program.replace(version + b"\0", b"9" * len(version) + b"\0"))
    tool("dpkg-deb", "--root-owner-group", "-Znone", "-b", w.dir + "/later", w.dir + "/later.deb")
    return first, w.dir + "/later.deb"


def agent_package(m, td):
    """The later days of a machine on which both packages run as docs/install.md leaves them."""
    update, pid = "dpkg -i %s/build/deb/trefoil-agent_*.deb" % ROOT, "systemctl show -P MainPID trefoil-agent"

    def served(flags=""):
        fetch = "setpriv --reuid=1000 --regid=1000 --clear-groups spire-agent api fetch x509 " + flags
        until("a workload gets its SVID", lambda: "spiffe://%s/web" % td in m.run(fetch, code=None), 40)
    has("OpenSSL's updates reach it", m.run("dpkg-query -W -f '${Depends}' trefoil-agent"), "libssl3")
    create = "trefoil entry create -parentID spiffe://{0}/host -spiffeID spiffe://{0}/web -selector unix:uid:1000 -selector unix:path:/usr/bin/trefoil-agent"
    m.run(create.format(td) + """ && sed -i '/"unix"/s/{}/{ discover_workload_path = true }/' /etc/trefoil/agent.conf && systemctl restart trefoil-agent""")
    served("-socketPath /run/trefoil-agent/public/api.sock")

    # A file as SPIRE's users have it: variables, a relative folder that is another user's, the socket in /tmp.
    m.run("set -e; systemctl stop trefoil-agent; mkdir -p /opt/spire; mv /var/lib/trefoil-agent /opt/spire/data; chown -R 1234 /opt/spire/data; cd /etc/trefoil;"
          "sed -i '/socket_path/d; s,/var/lib/trefoil-agent,./data,; s/8081/$PORT/' agent.conf; (echo TREFOIL_FLAGS=-expandEnv; echo PORT=8081) > agent.env;"
          "systemctl start trefoil-agent")
    served()

    before = m.run(pid)
    m.run("dpkg -P trefoil && " + update)
    check(m.run(pid) not in (before, "0\n"), "the new program runs, without a server")
    served()
    before = m.run(pid)
    has("a version that does not take the configuration", m.run("sed -i /trust_domain/d /etc/trefoil/agent.conf; " + update),
        "trust_domain must be configured", "the service was not restarted because the configuration is invalid")
    same("the process", m.run(pid), before)
    m.run("dpkg -P trefoil-agent")
    same("purged", m.run("systemctl is-active trefoil-agent; ls -d /etc/trefoil/agent.* /run/trefoil-agent /usr/bin/spire-agent 2> /dev/null", code=None), "inactive\n")
