# SPDX-License-Identifier: Apache-2.0
"""Probes a node's ports and health pages."""
import http.client
import json
import socket


def tcp_open(n, port=None):
    try:
        socket.create_connection(("127.0.0.1", port or n.port), 1).close()
        return True
    except OSError:
        return False


def page(port, path):
    try:
        link = http.client.HTTPConnection("127.0.0.1", port, timeout=60)
        link.request("GET", path)
        got = link.getresponse()
        return got.status, json.loads(got.read())
    except OSError:
        return None


def code_of(n, method, request, who=None):
    """-> code, text, trailers"""
    link = n.link(who)
    _, code, text, _ = link.call(method, [request])
    link.close()
    return code, text, link.headers
