# SPDX-License-Identifier: Apache-2.0
"""A workload on py-spiffe. tests/e2e/lib/consumers.py describes the protocol. usage: consumer.py SOCKET"""
import base64
import contextlib
import sys

import spiffe
from cryptography import exceptions, x509
from cryptography.hazmat.primitives.serialization import Encoding

client = spiffe.WorkloadApiClient("unix://" + sys.argv[1])
x509_source, jwt_source = spiffe.X509Source(client), spiffe.JwtSource(client)


def svid():
    return base64.b64encode(x509_source.svid.leaf.public_bytes(Encoding.DER)).decode()


def verify(domain, *encoded):
    """The library supplies the bundle, and leaves the verification to its user."""
    chain = [x509.load_der_x509_certificate(base64.b64decode(text)) for text in encoded]
    for cert, issuer in zip(chain, chain[1:]):
        cert.verify_directly_issued_by(issuer)
    for root in x509_source.get_bundle_for_trust_domain(spiffe.TrustDomain(domain)).x509_authorities:
        with contextlib.suppress(ValueError, exceptions.InvalidSignature):
            return chain[-1].verify_directly_issued_by(root)
    raise ValueError("no CA of the bundle has signed the chain")


def token(audience):
    return jwt_source.fetch_svid({audience}).token


def validate(domain, audience, text):
    bundle = jwt_source.get_bundle_for_trust_domain(spiffe.TrustDomain(domain))
    spiffe.JwtSvid.parse_and_validate(text, bundle, {audience})


def fetch(times):
    for _ in range(int(times)):
        client.fetch_x509_svid()


COMMANDS = {command.__name__: command for command in (svid, verify, token, validate, fetch)}
for line in sys.stdin:
    name, *words = line.split()
    command = COMMANDS[name]
    try:
        print("ok", command(*words) or "", flush=True)
    except Exception as error:
        print("error", repr(error), flush=True)
