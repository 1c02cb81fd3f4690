# SPDX-License-Identifier: Apache-2.0
"""Lets a test delay a read or a write at the mock of a publisher's destination."""
import threading
import zlib


def version_of(text):
    """An opaque version that changes with the content, also if a test edits the mock's data directly."""
    return str(zlib.crc32(text.encode()) + 1)


class Gate:
    """A mock passes each request of one kind through `run`. count: the requests that it has carried out."""

    def __init__(self):
        self.lock, self.count = threading.Lock(), 0
        self.holds_next, self.held, self.follows_next = False, None, False
        self.done, self.response = threading.Event(), None  # `done` sends the response to the held request's client

    def hold(self):
        """Holds the next request."""
        self.holds_next = True

    def run(self, carry_out, timeout_response):
        with self.lock:
            if not self.holds_next:
                response = carry_out()
                self.count += 1
                if self.follows_next:
                    self.held()
                    self.held, self.follows_next = None, False
                return response
            self.holds_next, self.done, self.response = False, threading.Event(), timeout_response
            self.held = carry_out
        self.done.wait()
        return self.response

    def land_after_next(self):
        """Carries out the held request directly after the next one. Its client can get only the timeout response."""
        self.follows_next = True

    def release(self, answer=True):
        """Carries out the held request. answer: its client gets the response; otherwise call `done.set()` later."""
        with self.lock:
            self.response, self.held = self.held(), None
            self.count += 1
        if answer:
            self.done.set()
