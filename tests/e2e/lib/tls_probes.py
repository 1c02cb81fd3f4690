# SPDX-License-Identifier: Apache-2.0
"""Checks which TLS settings a listener accepts."""
from lib import run


def handshake(port, options, openssl, env):
    return run([openssl, "s_client", "-no-CAfile", "-connect", "127.0.0.1:%d" % port, *options.split()], stdin="",
               env=env)[1]


def connects(port, options, openssl="openssl", env=None):
    out = handshake(port, options, openssl, env)
    return "New, TLS" in out and "Cipher is (NONE)" not in out
