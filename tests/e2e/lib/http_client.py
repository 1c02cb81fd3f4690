# SPDX-License-Identifier: Apache-2.0
"""An HTTP client for tests of the default tier, which may not need curl."""
import http.client
import ssl
import urllib.parse


def http_get(url, ca=None, certificate=None):
    """Returns (status, body), or (0, reason) if no response arrives.

    ca: the file with the server's CA; without it the server is not verified. certificate: (certificate file, key file).
    """
    parts = urllib.parse.urlsplit(url)
    if parts.scheme == "https":
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        if ca:
            context.load_verify_locations(ca)
        else:
            context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        if certificate:
            context.load_cert_chain(*certificate[:2])
        connection = http.client.HTTPSConnection(parts.netloc, timeout=20, context=context)
    else:
        connection = http.client.HTTPConnection(parts.netloc, timeout=20)
    try:
        connection.request("GET", parts.path)
        response = connection.getresponse()
        return response.status, response.read().decode("utf-8", "replace")
    except (OSError, http.client.HTTPException) as error:
        return 0, str(error)
    finally:
        connection.close()
