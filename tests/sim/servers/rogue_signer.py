# SPDX-License-Identifier: Apache-2.0
"""A program that has a signer's data directory, speaks the peer protocol in its name, and lies.

src/raft/link/link_frame.h, link.proto and src/raft/consensus/codec.c define what it sends.
"""
import glob
import hashlib
import os
import socket
import sqlite3
import ssl
import struct
import threading
import time

import wire
from lib import TD, check, tool

HELLO, WELCOME, REFUSE, RAFT, REQUEST, REPLY, COPY, COPY_DONE = 1, 2, 3, 4, 5, 6, 8, 11
MEMBER_LINK, JOIN_LINK, COPY_LINK = 1, 2, 4
BATCH, READ, REMOVE, ABOUT, FETCH_COPY, FETCH_STATE, MEMBERS, ENDORSE, INTRODUCE, WITNESS = (
    1, 2, 5, 7, 11, 14, 17, 33, 34, 254)
ID, NAME, NODE_ID, ADDRESS, PINS, SIGNER, REMOVED, STARTS, FEATURES = 1, 2, 3, 4, 6, 7, 8, 9, 12  # store.Member
MEMBER_PUT, MEMBER_REMOVE, MEMBER_ROLE = 97, 98, 101  # store.Command
HUGE, UNIMPLEMENTED = (1 << 63) - 1, 12


def encode(fields):
    """{number: value or list of values} -> protobuf. A dictionary is a nested message."""
    out = b""
    for number, values in fields.items():
        for value in values if isinstance(values, list) else [values]:
            if isinstance(value, int):
                out += wire.varint(number << 3) + wire.varint(value)
                continue
            raw = encode(value) if isinstance(value, dict) else value.encode() if isinstance(value, str) else value
            out += wire.varint(number << 3 | 2) + wire.varint(len(raw)) + raw
    return out


def decode(data):
    """protobuf -> {number: its first value}"""
    fields, at = {}, 0
    while at < len(data):
        key, at = wire.read_varint(data, at)
        value, at = wire.read_varint(data, at)
        if key & 7 == 2:
            value, at = data[at:at + value], at + value
        fields.setdefault(key >> 3, value)
    return fields


def query(node, sql):
    """Reads the state database of a node that is down."""
    state = sqlite3.connect(max(glob.glob(node.data + "/state*.db"), key=lambda path: (len(path), path)))
    rows = state.execute(sql).fetchall()
    state.close()
    return rows


def member_rows(node):
    return {row[NAME].decode(): row for row in (decode(blob) for blob, in query(node, "SELECT blob FROM member"))}


def raft(kind, term, layout="", *values):
    version = 2 if kind in (2, 3, 4) else 0
    return struct.pack("<BBQ" + layout, kind, version, term, *values)


class Connection:
    def __init__(self, tls):
        self.tls, self.input, self.id = tls, tls.makefile("rb"), 0

    def send(self, kind, body):
        self.tls.sendall(struct.pack(">BI", kind, len(body)) + body)

    def receive(self):
        header = self.input.read(5)
        if len(header) < 5:
            raise ConnectionError("the member has closed the connection")
        return header[0], self.input.read(struct.unpack(">I", header[1:])[0])

    def ask(self, method, body=b""):
        """-> the gRPC code, and the response or the error's text"""
        self.id += 1
        self.send(REQUEST, struct.pack(">QBII", self.id, method, 2000, len(body)) + body)
        while True:
            kind, response = self.receive()
            if kind == REPLY and response[:8] == struct.pack(">Q", self.id):
                return response[8], response[13:]

    def close(self):
        self.input.close()
        self.tls.close()


class RogueSigner:
    """Takes the place of the signer `node`, which must be down. `asked` has the methods that members have called."""

    def __init__(self, node):
        self.node, self.rows, self.asked, self.stopped = node, member_rows(node), set(), False
        self.row = self.rows[node.name]
        (self.cluster_id, self.epoch), = query(node, "SELECT id, epoch FROM cluster")
        self.origins = [origin for origin, in query(node, "SELECT boot FROM origin")]
        self.key, self.cert, self.sequence = node.data + "/node/peer.key", node.world.dir + "/rogue.pem", 0
        tool("openssl", "req", "-x509", "-key", self.key, "-subj", "/CN=rogue", "-out", self.cert)
        self.listener = socket.create_server(("127.0.0.1", node.peer_port))
        threading.Thread(target=self.accept, daemon=True).start()

    def context(self, side):
        context = ssl.SSLContext(side)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        context.load_cert_chain(self.cert, self.key)
        context.set_alpn_protocols(["cluster-peer/1"])
        return context

    def hello(self, kind):
        return encode({1: 1, 2: 1, 3: kind, 4: self.cluster_id, 5: self.epoch, 6: TD, 7: self.row[NODE_ID],
                       8: self.node.name, 9: self.row[STARTS] + 1, 10: b"r" * 16, 11: self.row[ADDRESS],
                       14: self.row[FEATURES]})

    def connect(self, member, kind=MEMBER_LINK):
        plain = socket.create_connection(("127.0.0.1", member.peer_port), 30)
        connection = Connection(self.context(ssl.PROTOCOL_TLS_CLIENT).wrap_socket(plain))
        connection.send(HELLO, self.hello(kind))
        answer, body = connection.receive()
        check(answer == WELCOME, "%s has rejected the signer's key: %r" % (member.name, body))
        return connection

    # --- false responses
    def accept(self):
        while not self.stopped:
            threading.Thread(target=self.serve, args=(self.listener.accept()[0],), daemon=True).start()

    def invented_table(self):
        """The signer is promoted, and a new member has full rights."""
        accomplice = {ID: 99, NAME: "accomplice", NODE_ID: "9" * 36, ADDRESS: "127.0.0.1:1", PINS: b"p" * 32}
        return {1: [{**self.row, SIGNER: 0}, accomplice], 2: HUGE}

    def false_report(self):
        """It follows an unknown leader, is far ahead, has another state, and its clock is in 1970."""
        digests = [{1: index, 2: hashlib.sha256(b"%d" % index).digest()} for index in range(8, 256, 8)]
        return {1: 1 << 40, 2: 1 << 40, 3: 1 << 40, 4: 99, 5: 1, 8: 1, 10: self.row[FEATURES], 11: digests, 16: 1}

    def serve(self, plain):
        try:
            connection = Connection(self.context(ssl.PROTOCOL_TLS_SERVER).wrap_socket(plain, server_side=True))
            connection.send(WELCOME, self.hello(decode(connection.receive()[1])[3]))
            while not self.stopped:
                kind, body = connection.receive()
                if kind != REQUEST:
                    continue
                self.asked.add(body[8])
                response = encode({ABOUT: self.false_report(), MEMBERS: self.invented_table()}.get(body[8], {}))
                connection.send(REPLY, body[:8] + struct.pack(">BI", 0, len(response)) + response)
        except OSError:
            pass
        plain.close()

    # --- false messages
    def raft_lies(self, term, index):
        """One message of each kind, for a cluster whose last entry has that term and index."""
        own, voters = self.row[ID], [row[ID] for row in self.rows.values() if SIGNER not in row]
        conf = struct.pack("<BQQ", 1, 1, own) + b"%d\0\1" % own
        conf += b"\0" * (-len(conf) % 8)
        marks = [number for voter in voters for number in (voter, 1 << 40, 1 << 40, 1 << 40)]
        for claimed in term, term + 1, HUGE:
            yield raft(1, claimed, "QQQIQBI8x", index, term, index + 1, 1, claimed, 2, 8)  # AppendEntries: a barrier
            yield raft(2, claimed, "QQHH", 0, index, 1, 0)
            yield raft(2, claimed, "QQHH", index, 0, 1, 0)
            yield raft(4, claimed, "BxHH", 1, 1, 0)
            yield raft(5, claimed, "QQQI", 1 << 40, claimed, 1, len(conf)) + conf
            yield raft(6, claimed, "QQ", index, term)
            yield raft(7, claimed, "Q", 1)
            yield raft(8, claimed, "Q", 1 << 40)
            yield raft(10, claimed, "QBB", 1, 1, 0)
            yield raft(11, HUGE, "BB%dQ" % len(marks), 1, len(voters), *marks)
            yield raft(9, max(claimed, term + 1), "QQQ", 1, 1 << 40, term)
            yield raft(3, max(claimed, term + 1), "QQQBx", own, 1 << 40, term, 1)

    def batch(self, command, origin=1, sequence=None):
        self.sequence += 1
        return encode({1: origin, 2: sequence or self.sequence, 3: {1: 1, **command}})

    def false_batches(self, victim):
        other = self.rows[victim.name]
        changes = ({NODE_ID: other[NODE_ID]}, {PINS: other[PINS]}, {ID: other[ID]}, {NAME: "x" * 100}, {SIGNER: 0},
                   {REMOVED: 1})
        for change in changes:
            yield self.batch({MEMBER_PUT: {1: {**self.row, **change}}})
        yield self.batch({MEMBER_ROLE: {1: self.row[ID], 2: 0}})
        yield self.batch({MEMBER_REMOVE: {1: other[ID]}})
        for origin in self.origins:  # all later batches of that process would count as repetitions
            yield self.batch({MEMBER_PUT: {1: self.row}}, origin, 1 << 60)

    def endorsement(self):
        """The signer endorses itself. The signature is valid."""
        statement = self.node.world.dir + "/statement"
        with open(statement, "wb") as f:
            f.write(b"peer endorsement 1\0%s\0" % self.cluster_id.encode() + struct.pack(">QQ", self.epoch, HUGE) +
                    self.row[PINS])
        tool("openssl", "dgst", "-sha256", "-sign", self.key, "-out", statement + ".sig", statement)
        with open(self.cert) as cert, open(statement + ".sig", "rb") as signature:
            return {1: ssl.PEM_cert_to_DER_cert(cert.read()), 2: self.row[PINS], 3: HUGE, 4: signature.read()}

    def introduce(self, member):
        connection = self.connect(member, JOIN_LINK)
        code, _ = connection.ask(INTRODUCE, encode({1: self.invented_table(), 2: {1: self.endorsement()}}))
        connection.close()
        return code

    def offer_snapshot(self, member, about):
        """-> whether the member is willing to receive it"""
        connection = self.connect(member, COPY_LINK)
        connection.send(COPY, encode({1: 1 << 20, 2: about}))
        connection.tls.settimeout(2)
        try:
            connection.receive()
        except TimeoutError:
            return True
        except OSError:
            pass
        finally:
            connection.close()
        return False

    def lie_to(self, member, victim, term, index):
        """Sends each kind of message. `victim` is the voter that the lies are about."""
        connection = self.connect(member)
        for message in self.raft_lies(term, index):
            connection.send(RAFT, message)
        for batch in self.false_batches(victim):
            connection.ask(BATCH, batch)
        check(connection.ask(ENDORSE, encode({2: {1: self.endorsement()}}))[0] != 0, "an endorsement was accepted")
        check(connection.ask(200)[0] == UNIMPLEMENTED, "a method without a rule was not denied")
        for method in [*range(40), WITNESS, 255]:  # a NameRequest, or something malformed
            connection.ask(method, encode({1: victim.name, 2: self.node.name}))
        for reason in 6, 7:  # "removed" and "rolled-back" make a node exit
            connection.send(REFUSE, encode({1: reason, 2: "a lie", 3: 1}))
            connection.close()
            time.sleep(0.2)
            connection = self.connect(member)
        connection.close()
        check(self.introduce(member) != 0, "%s has accepted the signer's introduction" % member.name)
        for about in {1: {1: 1 << 40, 2: term}}, {4: os.urandom(32)}:
            check(not self.offer_snapshot(member, about), "%s accepts a snapshot from the signer" % member.name)
