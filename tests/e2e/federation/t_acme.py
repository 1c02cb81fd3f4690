# SPDX-License-Identifier: Apache-2.0
"""The bundle endpoint's certificate by ACME, from a CA of the real kind (pebble): got, kept, renewed; what the CA refuses is told."""
import os, time

from lib import *
from pebble import Pebble, Site, fetch


@test("acme", limit=150, needs="pebble")
def acme(w):
    endpoint = free_port()
    pebble = Pebble(w, endpoint, 30)
    site = Site(w, endpoint, pebble.ca, pebble.url, accepted="false")
    s = site.server.start()
    s.wait_log("read them, then set tos_accepted = true", 20)
    s.stop()
    site.accept()
    mark, ordered = s.mark(), time.time()
    s.start()
    s.wait_log('msg="Bundle endpoint certificate obtained" domain=localhost expiration=', 60, mark)
    root = pebble.root(w)
    same("what it serves", [k["use"] for k in fetch(endpoint, root)["keys"]], ["x509-svid", "jwt-svid"])
    folder = s.data + "/bundle-acme"
    same("modes", [oct(os.stat(p).st_mode & 0o777) for p in (folder, folder + "/localhost.pem")], ["0o700", "0o600"])
    check("PRIVATE" not in open(folder + "/localhost.pem").read(), "no key beside the certificate")
    first = site.shown()
    # It is kept over kill -9: nobody is asked again.
    s.kill()
    mark = s.mark()
    s.start()
    check(site.shown() == first or time.time() > ordered + 19, "a restart has replaced a certificate that was not due")
    # And renewed in the last third of its life.
    s.wait_log("Bundle endpoint certificate obtained", 60, mark)
    check(site.shown() != first, "it shows the new one")
    fetch(endpoint, root)
    s.serves()


@test("acme-refused", limit=60, needs="pebble")
def acme_refused(w):
    """The CA does not reach the endpoint: its words, and another try; the server does all else."""
    endpoint = free_port()
    pebble = Pebble(w, free_port(), 3600)
    s = Site(w, endpoint, pebble.ca, pebble.url).server.start()
    s.wait_log('error="the CA could not validate localhost: ', 40)
    has("and when it tries again", s.log(), "Failed to obtain the bundle endpoint certificate with ACME; retrying",
        "seconds=60")
    s.serves()
    pebble.kill()
    s.stop()
    mark = s.mark()
    s.start()
    s.wait_log('error="directory: ', 20, mark)
