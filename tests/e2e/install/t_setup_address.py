# SPDX-License-Identifier: Apache-2.0
"""The address that `init` and `join` advertise, and how `init -address` changes it."""
import json

from lib import check, has, same, test, until
from machine import Switch
from setup_commands import Site, first_node


def advertised(said):
    return json.loads(said)["peer_address"].rsplit(":", 1)[0]


@test("setup-address-follows-bind-address", slow=True)
def follows_bind_address(w):
    """The two addresses stay together, and a new address is no error on a joined node without quorum."""
    n1, n2 = first_node(w), Site(w, "n2")
    same("init", advertised(n2.command("init", "-trustDomain", "a.org", "-bindAddress", "127.0.0.2", "-output", "json",
                                       "-dry-run")), "127.0.0.2")
    token = n1.new_token()
    n2.start(n2.join(token, "-bindAddress", "127.0.0.2"))
    same("join", advertised(n2.join(token, "-output", "json", flags=False)), "127.0.0.2")
    same("a second run", advertised(n2.command("init", "-bindAddress", "127.0.0.3", "-output", "json", "-dry-run")),
         "127.0.0.3")

    n1.server.kill()
    n2.server.kill()
    printed = n2.command("init", "-address", "127.0.0.4", flags=False)
    check("127.0.0.2" not in n2.conf.read_text() and "-bootstrap" not in printed.split("Omit")[0], n2.conf.read_text)
    n2.start(printed)
    has("without quorum", n2.command("init", "-address", "127.0.0.4", "-timeout", "1s", flags=False),
        "The node runs at 127.0.0.4", "no quorum yet")
    n1.start(n1.init())
    until("n1 knows the address", lambda: "127.0.0.4" in n1.ask("cluster", "status"), 30)


def site_in(w, name, net):
    site = Site(w, name)
    site.prefix = ["nsenter", "--net=/proc/%d/ns/net" % net.holder.pid]
    site.flags[site.flags.index("-bindAddress") + 1] = "::"
    return site


@test("setup-address-lasts", needs="root")
def lasts(w):
    """Detection avoids the addresses that the kernel is going to remove."""
    switch = Switch(w)
    nets = [switch.plug("10.0.0.%d" % n) for n in (1, 2)]
    n1, n2 = (site_in(w, "n%d" % n, net) for n, net in enumerate(nets, 1))
    for net in nets:
        net.run("cd /proc/sys/net/ipv6/conf/eth0; echo 0 > accept_dad; echo 2 > use_tempaddr")

    def configure(net, *addresses):
        net.run("ip addr flush dev eth0 scope global" + "".join("; ip addr add dev eth0 " + a for a in addresses))

    lease, privacy = " valid_lft 900 preferred_lft 900", "/64 nodad mngtmpaddr valid_lft 90000 preferred_lft 90000"
    for addresses, expected, warns in [
        (["10.0.0.1/24" + lease, "10.0.0.9/24"], "10.0.0.1", False),
        (["10.0.1.1/24 preferred_lft 0", "10.0.0.1/24"], "10.0.0.1", False),
        (["fd00::1/64 nodad", "fd01::1/64 nodad" + lease], "[fd00::1]", False),
        (["fd00::1/64 nodad" + lease, "fd01::1/64 nodad preferred_lft 0"], "[fd00::1]", False),
        (["fd00::1/64 nodad preferred_lft 0"], "[fd00::1]", True),
        (["fd00::1" + privacy], "[fd00::1]", False),
    ]:
        configure(nets[0], *addresses)
        said = n1.command("init", "-trustDomain", "example.org", "-output", "json", "-dry-run")
        same(str(addresses), (advertised(said), "Warning" in n1.stderr), (expected, warns))

    n1.start(n1.command("init", "-trustDomain", "example.org"))
    token = json.loads(n1.command("init", "-output", "json"))["token"]
    configure(nets[1], "fd00::2" + privacy, "fd01::2/64 nodad")
    nets[1].run("until ip route get fd00::1 | grep -q 'src fd00::[0-9a-f]*:'; do sleep 0.1; done")
    same("join", advertised(n2.join(token, "-output", "json", "-dry-run")), "[fd00::2]")
    has("join", n2.stderr, "from the route to [fd00::1]")
