# SPDX-License-Identifier: Apache-2.0
"""Runs moto on 127.0.0.1, corrected where SPIRE's plugins depend on what AWS does. aws.py starts it.

usage: PYTHON_OF_MOTO moto_aws.py PORT
"""
import datetime
import sys
import threading

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, padding
from cryptography.hazmat.primitives.asymmetric.utils import Prehashed
from moto.acmpca.models import CertificateAuthority
from moto.acmpca.responses import ACMPCAResponse
from moto.kms import models, utils
from moto.server import main

request = threading.local()  # moto serves each request on its own thread


def replaces(owner, name):
    """Replaces a method. The new one gets the original as its first argument."""
    original = getattr(owner, name)

    def install(function):
        setattr(owner, name, lambda *args, **more: function(original, *args, **more))
    return install


# The plugin sends digests, which moto would hash again.
def digest_of(algorithm):
    return Prehashed(getattr(hashes, "SHA" + algorithm[-3:])())


@replaces(utils.ECDSAPrivateKey, "sign")
def sign_with_ec(_, key, digest, algorithm, *args, **more):
    return key.private_key.sign(digest, ec.ECDSA(digest_of(algorithm)))


@replaces(utils.RSAPrivateKey, "sign")
def sign_with_rsa(_, key, digest, algorithm, *args, **more):
    return key.private_key.sign(digest, padding.PKCS1v15(), digest_of(algorithm))


@replaces(models.KmsBackend, "_get_enabled_key")
def refuse_deleted_key(original, backend, key_id):
    key = original(backend, key_id)
    if key.key_state == "PendingDeletion":
        raise models.DisabledException(key.arn)
    return key


@replaces(CertificateAuthority, "_x509_extensions")
def allow_subordinate_ca(original, authority, csr, template):
    if "Subordinate" not in (template or ""):
        return original(authority, csr, template)
    usage = x509.KeyUsage(digital_signature=True, key_cert_sign=True, crl_sign=True, content_commitment=False,
                          key_encipherment=False, data_encipherment=False, key_agreement=False, encipher_only=False,
                          decipher_only=False)
    names = [(e.value, False) for e in csr.extensions if isinstance(e.value, x509.SubjectAlternativeName)]
    return [(x509.BasicConstraints(ca=True, path_length=0), True), (usage, True),
            (x509.SubjectKeyIdentifier.from_public_key(csr.public_key()), False),
            (x509.AuthorityKeyIdentifier.from_issuer_public_key(authority.key.public_key()), False), *names]


# moto ignores the requested lifetime.
@replaces(ACMPCAResponse, "issue_certificate")
def note_lifetime(original, response):
    validity = response._get_param("Validity")
    if validity["Type"] == "ABSOLUTE":
        request.not_after = datetime.datetime.fromtimestamp(validity["Value"], datetime.timezone.utc)
    try:
        return original(response)
    finally:
        request.not_after = None


@replaces(x509.CertificateBuilder, "not_valid_after")
def apply_lifetime(original, builder, time):
    return original(builder, getattr(request, "not_after", None) or time)


main(["-H", "127.0.0.1", "-p", sys.argv[1]])
