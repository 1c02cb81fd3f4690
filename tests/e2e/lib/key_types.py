# SPDX-License-Identifier: Apache-2.0
"""The types of a server's keys, and ML-DSA keys.

ml-dsa.json is a bundle of b.test from Go 1.27 and go-jose 4.1.9, as SPIRE 1.17 writes it. It has a CA for each
parameter set, and a JWT key."""
import base64
import json
import pathlib
import re

from lib import TD, run
from tls_probes import handshake

*ML_DSA_CAS, ML_DSA_JWT_KEY = json.loads(pathlib.Path(__file__).with_name("ml-dsa.json").read_text())["keys"]
ML_DSA_44_HEADER = bytes.fromhex("30820532300b06096086480165030403110382052100")
ML_DSA_JWT_SPKI = ML_DSA_44_HEADER + base64.urlsafe_b64decode(ML_DSA_JWT_KEY["pub"] + "==")


def key_bits(pem):
    return int(re.search(r"Public-Key: \((\d+) bit", run(["openssl", "x509", "-noout", "-text"], stdin=pem)[1])[1])


def key_types(server):
    """Returns the sizes of the active CA's key and of the server SVID's key, and the algorithm of a new JWT-SVID."""
    active = server.active_authority()["authority_id"]
    server.active_authority("jwt")
    roots = re.findall(r"(?s)-----BEGIN.*?-----END CERTIFICATE-----\n", server.cli("bundle", "show"))
    ca = next(pem for pem in roots if active in run(["openssl", "x509", "-noout", "-ext", "subjectKeyIdentifier"],
                                                    stdin=pem)[1].replace(":", "").lower())
    token = server.cli("jwt", "mint", "-spiffeID", "spiffe://%s/w" % TD, "-audience", "a")
    header = json.loads(base64.urlsafe_b64decode(token.split(".")[0] + "=="))
    return key_bits(ca), key_bits(handshake(server.port, "", "openssl", None)), header["alg"]
