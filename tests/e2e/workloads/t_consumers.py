# SPDX-License-Identifier: Apache-2.0
"""Each real consumer of consumers.py follows the events in the life of an identity."""
import json

from consumers import (CONSUMERS, Library, awaits, awaits_current_identity, awaits_name, host_agent, key_id, mint_peer,
                       verdicts)
from lib import check, has, run, same, test
from partners import add
from rotations import Rotation
from sites import Site


def renewal(consumer, site):
    svid, token = awaits_current_identity(consumer, site)
    awaits(consumer, "has a renewed SVID", lambda: consumer.svid() not in (svid, None))
    awaits(consumer, "has a renewed token", lambda: consumer.token() not in (token, None))
    # From here on, no renewal can hide a lost update.
    site.cli("entry", "edit", "/web", "-x509SVIDTTL", "3600", "-jwtSVIDTTL", "3600")
    awaits_name(consumer, site, "long-lived.test")


def planned(site):
    """`ca rotate` would wait an hour for the old tokens to expire, so single steps replace the JWT key."""
    Rotation(site.world, site, "-kind", "x509", "-yes").finishes()
    old = site.active_authority("jwt")["authority_id"]
    new = json.loads(site.cli("localauthority", "jwt", "prepare", "-output", "json"))["prepared_authority"]
    for verb, authority in ("activate", new["authority_id"]), ("taint", old), ("revoke", old):
        site.cli("localauthority", "jwt", verb, "-authorityID", authority)


def emergency(site):
    Rotation(site.world, site, "-emergency", "-yes").finishes()


def rotation(consumer, site, rotate):
    old = mint_peer(site, "before-" + rotate.__name__)
    awaits(consumer, "accepts a peer", lambda: verdicts(consumer, old) == {True})
    rotate(site)
    _, token = awaits_current_identity(consumer, site)
    check(key_id(token) != key_id(old.token), "the JWT key has not changed")
    new = mint_peer(site, "after-" + rotate.__name__)
    awaits(consumer, "accepts only the new authorities",
           lambda: (verdicts(consumer, old), verdicts(consumer, new)) == ({False}, {True}))


def restarts(consumer, site, agent):
    peer = mint_peer(site, "restart")
    for end in agent.stop, agent.kill:
        end()
        check(consumer.svid(), "no SVID while the agent is down: %s" % consumer.error)
        same("the verdicts while the agent is down", verdicts(consumer, peer), {True})
        agent.start()
        awaits_name(consumer, site, "after-%s.test" % end.__name__)
        awaits_current_identity(consumer, site)


def new_partner(consumer, site):
    partner = Site(site.world, "b").start()
    peer = mint_peer(partner, "partner")
    same("the verdicts on an unknown partner", verdicts(consumer, peer), {False})
    add(site, partner, "-entry", "/web")
    consumer.add_partner(partner.td)
    awaits(consumer, "accepts the partner", lambda: verdicts(consumer, peer) == {True})
    awaits_current_identity(consumer, site)


def register(name, start, needs):
    @test("consumers-" + name, needs=needs, limit=240)
    def follows(w):
        site = Site(w, "a")
        site.here = []  # with a bundle endpoint, a rotation would wait ten minutes for its clients
        site.configure()
        agent = host_agent(site.start(), "-x509SVIDTTL", "10", "-jwtSVIDTTL", "10")
        # Consumers must ignore this rare extension. The tests with Envoy and SPIRE use such a Site too.
        has("the CA", run(["openssl", "x509", "-noout", "-text"], stdin=site.cli("bundle", "show"))[1],
            "Private Key Usage Period")
        consumer = start(w, agent, site.td)
        renewal(consumer, site)
        if isinstance(consumer, Library):
            consumer.fetch(3000)  # each call ends with a reset of its stream
        rotation(consumer, site, planned)
        rotation(consumer, site, emergency)
        restarts(consumer, site, agent)
        new_partner(consumer, site)
        check("A limit has closed" not in agent.log(), "the agent has closed a connection")


for row in CONSUMERS:
    register(*row)
