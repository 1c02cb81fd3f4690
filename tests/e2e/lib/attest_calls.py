# SPDX-License-Identifier: Apache-2.0
"""A client that answers the challenges of a repeat and of a return."""
import base64
import pathlib
import struct

import wire
from lib import PATIENCE, tool

PATH, REQUEST, RESPONSE = wire.METHODS["Agent.AttestAgent"]


class Attempt:
    """One AttestAgent call, step by step."""

    def __init__(self, server, payload, csr, kind="join_token", metadata=(("trefoil-repeat", "1"),)):
        self.link = server.link("tcp", 40 * PATIENCE)
        self.stream = self.link.begin(PATH, metadata)
        data = {"type": kind, "payload": base64.b64encode(payload.encode()).decode()}
        self.send({"params": {"data": data, "params": {"csr": csr}}})

    def send(self, request):
        raw = wire.encode(REQUEST, request)
        self.link.frame(0, 0, self.stream, struct.pack(">BI", 0, len(raw)) + raw)
        return self

    def next(self):
        """Returns the next response, or the status code and its message."""
        while True:
            head = self.link.receive(9)
            payload = self.link.receive(int.from_bytes(head[:3], "big"))
            if head[3] == 0:
                return wire.decode(RESPONSE, payload[5:])
            headers = dict(self.link.hpack.read(payload)) if head[3] == 1 else {}
            if "grpc-status" in headers:
                return int(headers["grpc-status"]), headers.get("grpc-message", "")

    def proof(self, key, suffix=""):
        """Signs the next challenge, followed by `suffix`."""
        uri = base64.b64decode(self.next()["challenge"]).decode() + suffix
        tool("openssl", "req", "-new", "-key", key, "-subj", "/O=test", "-addext", "subjectAltName=URI:" + uri,
             "-outform", "DER", "-out", key + ".proof")
        return pathlib.Path(key + ".proof").read_bytes()

    def respond(self, proof):
        return self.send({"challenge_response": base64.b64encode(proof).decode()}).next()
