#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""siege.py PORT SECONDS: everything at once that a client without a certificate can hold on to, from two addresses of the loopback.

20,000 connections that say nothing or stop within the handshake, 21 with 1,000 calls each that say nothing, and 10 with halves of messages, as many as
the server reads. What the server closes is opened again. On standard output, once all stand: "all stand".
"""
import resource, selectors, socket, sys, threading, time
from types import SimpleNamespace

from h2 import *
from lib import wire

ATTEST = "/" + wire.METHODS["Agent.AttestAgent"][0]
SOURCES = ("127.0.0.2", "127.0.0.3")
HELLO = b"\x16\x03\x01\x02\x00\x01\x00"
IDLE, SILENT, HALVES = 20000, 21, 10
AT_ONCE = 200  # connections dialed again in a turn: the load has an end


def dial(port, n):
    c = socket.socket()
    c.setsockopt(socket.IPPROTO_IP, 24, 1)  # IP_BIND_ADDRESS_NO_PORT: the port is chosen by all four
    c.bind((SOURCES[n % len(SOURCES)], 0))
    c.settimeout(10)
    c.connect(("127.0.0.1", port))
    if n % 2:
        c.sendall(HELLO)
    c.setblocking(False)
    return c


def idle(port, over, stand):
    watched, n = selectors.DefaultSelector(), 0
    while not over.is_set():
        for _ in range(AT_ONCE):
            if len(watched.get_map()) >= IDLE or over.is_set():
                break
            try:
                watched.register(dial(port, n), selectors.EVENT_READ)
                n += 1
            except OSError:
                break
        stand["idle"] = n >= IDLE
        for key, _ in watched.select(0.1):  # the server has ended it
            watched.unregister(key.fileobj)
            key.fileobj.close()


def hold(port, number, over, stand, streams, pieces):
    server, name = SimpleNamespace(port=port), "%d/%d" % (streams, number)
    while not over.is_set():
        try:
            with Peer(server, True, source=SOURCES[number % len(SOURCES)], timeout=2) as p:
                fields = p.fields(ATTEST)
                for i in range(1, 2 * streams, 2):
                    p.send(frame(HEADERS, END_HEADERS, i, fields) + b"".join(frame(DATA, 0, i, piece) for piece in pieces))
                stand[name] = True
                while not over.is_set() and not p.drain(0.5):
                    pass
        except OSError:
            stand[name] = True  # it takes no more
        over.wait(0.2)


def main():
    port, seconds = int(sys.argv[1]), float(sys.argv[2])
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    over, stand = threading.Event(), {"idle": False}
    half = [message(bytes(16000), length=250 << 10)] + [bytes(16000)] * 10
    # The idle connections come first: beside the other threads, which keep this process busy, they take minutes.
    threading.Thread(target=idle, args=(port, over, stand), daemon=True).start()
    while not stand["idle"]:
        time.sleep(0.1)
    threads = []
    for n in range(SILENT):
        threads.append(threading.Thread(target=hold, args=(port, n, over, stand, 1000, ()), daemon=True))
    for n in range(HALVES):
        threads.append(threading.Thread(target=hold, args=(port, n, over, stand, 100, half), daemon=True))
    for t in threads:
        t.start()
    while not (len(stand) == 1 + SILENT + HALVES and all(stand.values())):
        time.sleep(0.1)
    print("all stand", flush=True)
    over.wait(seconds)
    over.set()


main()
