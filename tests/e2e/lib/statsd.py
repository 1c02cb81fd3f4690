# SPDX-License-Identifier: Apache-2.0
"""A StatsD collector."""
import re
import socket
import threading

from lib import until

HOST = socket.gethostname()


class Collector:
    def __init__(self, path=None, port=0, reads=True):
        self.sock = socket.socket(socket.AF_UNIX if path else socket.AF_INET, socket.SOCK_DGRAM)
        self.sock.bind(path or ("127.0.0.1", port))
        self.port = None if path else self.sock.getsockname()[1]
        self.address = "unix://" + path if path else "127.0.0.1:%d" % self.port
        self.datagrams = []
        if reads:
            threading.Thread(target=self.read, daemon=True).start()

    def read(self):
        while True:
            self.datagrams.append(self.sock.recv(65536).decode())

    def lines(self):
        return [line for datagram in list(self.datagrams) for line in datagram.splitlines()]

    def shapes(self):
        """The lines without their values."""
        return {re.sub(r":-?[0-9.]+\|", "|", line, count=1) for line in self.lines()}

    def last(self, pattern):
        """The last value of each gauge that matches, which is what a StatsD server keeps."""
        gauges = (re.fullmatch(r"(.*?):([0-9.]+)\|g(.*)", line) for line in self.lines() if re.match(pattern, line))
        return {gauge[1] + gauge[3]: float(gauge[2]) for gauge in gauges}

    def wait(self, *shapes):
        until("the collector gets %s" % (shapes,), lambda: set(shapes) <= self.shapes(), 20)
