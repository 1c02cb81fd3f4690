# SPDX-License-Identifier: Apache-2.0
"""Controls resolver.c, a DNS resolver that can hang or change its answers."""
import os


def long_name(name):
    return ".".join([name, "m" * 63, "n" * 63, "s" * 63, "c" * 45, "svc", "test"])


class Resolver:
    def __init__(self, w):
        self.dir = w.dir + "/resolver"
        os.mkdir(self.dir)
        self.env = {"LD_PRELOAD": w.preload("resolver"), "RESOLVER_DIR": self.dir}

    def set(self, host, ip):
        with open(self.dir + "/new", "w") as f:
            f.write(ip)
        os.rename(self.dir + "/new", os.path.join(self.dir, host))

    def delete(self, host):
        os.unlink(os.path.join(self.dir, host))

    def gate(self, node, _, port):
        self.set(long_name(node.name), "127.0.0.1")
        return long_name(node.name), port

    def hung(self):
        """(pid, name) of each lookup that has blocked."""
        with open(self.dir + "/hung") as f:
            return [tuple(line.split()) for line in f]
