# SPDX-License-Identifier: Apache-2.0
"""A proxy in front of a Kubernetes API server, and credential plugins."""
import gzip
import http.client
import json
import os
import time
import urllib.parse

from configmap_publisher import read
from kubeconfigs import GROUP
from mock_api import MockApi

# Counts its runs, fails while the file `broken` exists, and prints the file `token`.
LOGIN = """#!/bin/sh
cd "$(dirname "$0")"
echo >> runs
if test -e broken; then echo "the SSO session has expired" >&2; exit 255; fi
echo '{"apiVersion": "%s/v1beta1", "status": {"token": "'"$(cat token)"'"}}'
""" % GROUP


class Request:
    def __init__(self, handler):
        self.method, (self.path, _, query) = handler.command, handler.path.partition("?")
        self.query, self.time = dict(urllib.parse.parse_qsl(query)), time.monotonic()
        self.body = handler.body
        self.token = handler.headers.get("Authorization", "").removeprefix("Bearer ")
        self.gzip = "gzip" in handler.headers.get("Accept-Encoding", "")
        self.is_watch = "watch" in self.query


class Front:
    """Stands before another mock, whose kubeconfig it takes over. Compresses responses if the client allows it.

    intercept(request) returns None to pass the request on, or (status, headers, body), or "hang".
    """

    def __init__(self, w, config, user=None):
        self.requests, self.intercept, self.config = [], lambda request: None, config
        settings = json.loads(read(config))
        self.target = settings["clusters"][0]["cluster"]["server"].removeprefix("http://")
        w.write(os.path.basename(config), MockApi(self.handle, keep_alive=False).kubeconfig(**user or {"token": "t"}))

    def handle(self, handler):
        request = Request(handler)
        self.requests.append(request)
        own = self.intercept(request)
        if own == "hang":
            time.sleep(1000)
        if own:
            status, headers, body = own
            chunks = [body if isinstance(body, bytes) else json.dumps(body).encode()]
        else:
            link = http.client.HTTPConnection(self.target)
            link.request(request.method, handler.path, request.body or None)
            response = link.getresponse()
            status, headers, chunks = response.status, {}, iter(response.read1, b"")
            if request.gzip:
                headers, chunks = {"Content-Encoding": "gzip"}, [gzip.compress(response.read(), 1)]
        handler.send_response(status)
        for name, value in headers.items():
            handler.send_header(name, value)
        handler.end_headers()
        handler.wfile.flush()
        for chunk in chunks:
            handler.wfile.write(chunk)
            handler.wfile.flush()

    def reject(self, matches, *answers):
        """The next requests that match get these answers. Returns the list of the remaining ones."""
        left = list(answers)
        self.intercept = lambda request: left.pop(0) if left and matches(request) else None
        return left

    def pods(self, watch):
        return [r for r in self.requests if r.path == "/api/v1/pods" and r.is_watch == watch]

    def lists(self):
        return [r for r in self.pods(False) if "continue" not in r.query and r.query["limit"] != "1"]


def refusal(status, retry_after=None, message="rejected"):
    return status, {} if retry_after is None else {"Retry-After": retry_after}, {"kind": "Status", "message": message}


def exec_user(w, token):
    w.write("token", token)
    os.chmod(w.write("login", LOGIN), 0o755)
    return {"exec": {"apiVersion": GROUP + "/v1beta1", "command": "./login"}}


def runs(w):
    return len(read(w.dir + "/runs"))
