# SPDX-License-Identifier: Apache-2.0
"""A web server that requests a full TLS 1.2 renegotiation together with its response. Python's ssl module cannot."""
import ctypes
import socket
import threading

SET_MAX_VERSION, TLS_1_2, NO_RESUMPTION_ON_RENEGOTIATION, PEM = 124, 0x303, 1 << 16, 1


class RenegotiatingServer:
    """It continues the second handshake only after `proceed` is set, so that the client's transfer can end first."""

    def __init__(self, certificate, key, body):
        self.response = b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % len(body) + body
        self.proceed = threading.Event()
        self.second_handshakes = []  # for each ended connection: whether the client has accepted the request
        self.ssl = ssl = ctypes.CDLL("libssl.so.3")
        ssl.TLS_server_method.restype = ssl.SSL_CTX_new.restype = ssl.SSL_new.restype = ctypes.c_void_p
        self.context = ctypes.c_void_p(ssl.SSL_CTX_new(ctypes.c_void_p(ssl.TLS_server_method())))
        ssl.SSL_CTX_ctrl(self.context, SET_MAX_VERSION, ctypes.c_long(TLS_1_2), None)
        ssl.SSL_CTX_set_options(self.context, ctypes.c_uint64(NO_RESUMPTION_ON_RENEGOTIATION))
        ssl.SSL_CTX_use_certificate_chain_file(self.context, certificate.encode())
        ssl.SSL_CTX_use_PrivateKey_file(self.context, key.encode(), PEM)
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.url = "https://localhost:%d/" % self.listener.getsockname()[1]
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            threading.Thread(target=self.serve, args=(self.listener.accept()[0],), daemon=True).start()

    def client_random(self, session):
        value = ctypes.create_string_buffer(32)
        self.ssl.SSL_get_client_random(session, value, ctypes.c_size_t(len(value)))
        return value.raw

    def serve(self, connection):
        ssl, data = self.ssl, ctypes.create_string_buffer(8192)
        session = ctypes.c_void_p(ssl.SSL_new(self.context))
        ssl.SSL_set_fd(session, connection.fileno())
        if ssl.SSL_accept(session) == 1 and ssl.SSL_read(session, data, len(data)) > 0:
            first = self.client_random(session)
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 1)  # both records arrive together
            ssl.SSL_write(session, self.response, len(self.response))
            ssl.SSL_renegotiate(session)
            ssl.SSL_do_handshake(session)
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 0)
            self.proceed.wait()
            connection.shutdown(socket.SHUT_RD)  # a silent client must not block the next call
            ssl.SSL_read(session, data, len(data))
            self.second_handshakes.append(self.client_random(session) != first)
        ssl.SSL_free(session)
        connection.close()
