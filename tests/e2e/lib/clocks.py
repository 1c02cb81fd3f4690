# SPDX-License-Identifier: Apache-2.0
# flake8: noqa: E501
"""Sets the clocks of servers, and checks what they issue meanwhile."""
import re

from lib import check, run

HOUR, DAY = 3600, 86400


def set_clock(w, name, seconds):
    with open(w.dir + "/clock-" + name, "r+") as f:
        f.write("%-15d" % seconds)


# How often a server checks its CA and its own certificate.
OFTEN, NEVER = {"TREFOIL_SET": "rotate.check_ms=200"}, {"TREFOIL_SET": "rotate.check_ms=3600000"}


def wrong_clocks(w):
    """-> what makes the environment of a process, whose clock set_clock moves, of its name."""
    shim = w.preload("faultclock")
    return lambda name, ahead=0: {"LD_PRELOAD": shim, "FAULTCLOCK": w.write("clock-" + name, "%-15d" % ahead)}


def jump(s, seconds):
    """Sets the server's clock, and waits until the server has noticed."""
    mark = s.mark()
    set_clock(s.world, s.name, seconds)
    s.wait_log("The clock jumped", 20, mark)


def problem(s):
    """What a client with a right clock has against the server's certificate; "" if it takes it."""
    bundle = s.world.write(s.name + "-bundle.pem", s.cli("bundle", "show"))
    _, out, err = run(["openssl", "s_client", "-connect", "%s:%d" % (s.host, s.port), "-CAfile", bundle, "-partial_chain"], stdin="")
    words = re.findall(r"Verify return code: (.*)", out)
    return (out + err)[-300:] if not words else "" if words[-1].startswith("0 ") else words[-1]


def minted_is_good(w, s, name):
    svid = w.mint(s, name, "spiffe://example.org/minted")
    bundle = w.write(name + "-bundle.pem", s.cli("bundle", "show"))
    status, out, err = run(["openssl", "verify", "-partial_chain", "-CAfile", bundle, svid[0]])
    check(status == 0, "an SVID of %s: %s%s" % (s.name, out, err))
