# SPDX-License-Identifier: Apache-2.0
"""An expired JWT key verifies nothing, although it is not pruned yet. t_withdrawal.py covers the SPIFFE libraries."""
import json
import time

from consumers import AUDIENCE, key_id
from issuers import endpoint, web_files
from lib import check, free_port, has, same, test, tool, until
from partners import Partner
from s3_mock import QUIET, STATIC
from s3_publisher import Store, block, published
from workloads import API, Caller, ask, field

GRACE_S = 300


def expiring(key, seconds):
    return dict(key, expires_at=int(time.time()) - GRACE_S + seconds)


def is_valid(agent, token):
    return isinstance(ask(agent, API + "ValidateJWTSVID", field(1, AUDIENCE) + field(2, token)), bytes)


def has_key(agent, token):
    return key_id(token).encode() in ask(agent, API + "FetchJWTBundles")


@test("expiry-own-jwt-keys", slow=True)
def own_keys(w):
    """Each way in which the server passes on its bundle drops a key, such as that of a former member."""
    store, port = Store(w), free_port()
    oidc = 'jwt_issuer = "https://localhost" ' + endpoint(w, port).replace("port =", "oidc_discovery = true port =")
    s = w.server(server=oidc, plugins=block(store, STATIC, 'object_key = "b"'), env=QUIET)
    s.start()
    key = s.call("Bundle.GetBundle")["jwt_authorities"][0]
    keys = [dict(expiring(key, seconds), key_id=name) for name, seconds in (("soon", 6), ("later", GRACE_S - 1))]
    s.call("Bundle.AppendBundle", {"jwt_authorities": keys})

    def fetch(path):
        url = "https://localhost:%d%s" % (port, path)
        return tool("curl", "-fsS", "--noproxy", "*", "--cacert", web_files(w)[0], url)

    def outlets():
        return [json.dumps(s.call("Bundle.GetBundle")), fetch("/"), fetch("/keys"),
                published(store, "/spire-bundles/b")]
    until("each outlet has the keys", lambda: all('"later"' in text for text in outlets()), 10)
    until("no outlet has the expired key", lambda: not any('"soon"' in text for text in outlets()), 15)
    for text in outlets():
        has("a key that has just expired", text, '"later"')


def agent_drops_keys(partner, agent, meanwhile=lambda: None):
    """First a key expires, and then the last CA of its bundle."""
    token = partner.peer.token

    def key_expires():
        partner.store("x509_authorities", jwt_authorities=[expiring(partner.keys["jwt_authorities"][0], 8)])

    for event in key_expires, lambda: partner.expires(seconds=8):
        partner.has_only_cas()
        until("the agent has no key", lambda: not has_key(agent, token), 20)
        event()
        until("the token is valid", lambda: is_valid(agent, token), 20)
        with Caller(agent) as stream:
            stream.begin(API + "FetchJWTBundles").message()
            resume = meanwhile()
            until("the token is refused", lambda: not is_valid(agent, token), 15)
            check(key_id(token).encode() not in stream.message(), "the open stream still has the key")
        same("a new call has the key", has_key(agent, token), False)
        if resume:
            resume()


@test("expiry-jwt-keys-stock-agent", agent=True)
def stock_agent(w):
    partner = Partner(w)
    token = partner.site.cli("token", "generate", "-spiffeID", "/host").split()[1]
    agent_drops_keys(partner, w.agent(partner.site, "stock").start(token))


@test("expiry-jwt-keys-agent-alone", slow=True)
def agent_alone(w):
    partner = Partner(w)

    def outage():
        partner.site.stop()
        return partner.site.start
    agent_drops_keys(partner, partner.agent, outage)
