# SPDX-License-Identifier: Apache-2.0
"""A bundle endpoint that means harm."""
import gzip, http.server, json, ssl, threading, time


class Hostile:
    """An HTTPS server in this process: each path is one way to answer."""

    def __init__(self, w, pair, document):
        self.document, self.hits, self.half, hostile = document, [], threading.Event(), self

        class Handler(http.server.BaseHTTPRequestHandler):
            def log_message(self, *_):
                pass

            def do_GET(self):
                hostile.hits.append(self.path)
                try:
                    getattr(hostile, "answer_" + self.path.strip("/"))(self)
                except (OSError, ssl.SSLError):
                    pass

        class Server(http.server.ThreadingHTTPServer):
            daemon_threads = True

            def handle_error(self, *_):
                pass

        self.server = Server(("127.0.0.1", 0), Handler)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(*pair)
        self.server.socket = context.wrap_socket(self.server.socket, server_side=True)
        self.port = self.server.server_address[1]
        self.base = "https://localhost:%d" % self.port
        threading.Thread(target=self.server.serve_forever, daemon=True).start()

    def send(self, handler, body, status=200, **headers):
        handler.send_response(status)
        for name, value in headers.items():
            handler.send_header(name, value)
        handler.send_header("Content-Length", str(len(body)))
        handler.end_headers()
        handler.wfile.write(body)

    def json(self, handler, **changes):
        self.send(handler, json.dumps(dict(self.document, **changes)).encode())

    def answer_good(self, h):
        self.json(h)

    def answer_newer(self, h):
        self.json(h, spiffe_sequence=self.document["spiffe_sequence"] + 5, unknown=1,
                  keys=self.document["keys"] + [{"use": "new", "kty": "EC"}, {"use": "x509-svid", "kty": "LATTICE"}])

    def answer_older(self, h):
        self.json(h, spiffe_sequence=self.document["spiffe_sequence"] + 1)

    def answer_html(self, h):
        self.send(h, b"<!DOCTYPE html><html><body>Sign in</body></html>")

    def answer_nothing(self, h):
        self.send(h, b"")

    def answer_deep(self, h):
        self.send(h, b'{"keys":' + b"[" * 200000)

    def answer_error(self, h):
        self.send(h, b"x" * 100000, 503)

    def answer_huge(self, h):
        h.send_response(200)
        h.end_headers()
        for _ in range(1 << 14):
            h.wfile.write(b" " * 65536)

    def answer_slow(self, h):
        h.send_response(200)
        h.end_headers()
        while True:  # until the client disconnects
            h.wfile.write(b" ")
            time.sleep(0.5)

    def raw(self, handler, *pieces):
        for piece in pieces:
            handler.wfile.write(piece)
        handler.close_connection = True

    def answer_headers(self, h):
        """Without an end."""
        self.raw(h, b"HTTP/1.1 200 OK\r\n")
        for n in range(100000):
            self.raw(h, b"X-%d: %s\r\n" % (n, b"x" * 1000))

    def answer_cut(self, h):
        body = json.dumps(self.document).encode()
        self.raw(h, b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % (len(body) + 1), body)

    def answer_chunks(self, h):
        self.raw(h, b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n", b"fffffffffffffffff\r\n{}\r\n")

    def answer_packed(self, h):
        """Nobody asked for it: 1 MiB of it is 1 GiB."""
        self.send(h, gzip.compress(b" " * (8 << 20)), **{"Content-Encoding": "gzip"})

    def answer_noise(self, h):
        self.raw(h, b"\0\xff" * 1000)

    def answer_half(self, h):
        """The first who asks gets half of the document and no more, until he goes away; who comes after him gets it all."""
        if self.hits.count("/half") > 1:
            return self.json(h)
        body = json.dumps(self.document).encode()
        h.send_response(200)
        h.send_header("Content-Length", str(len(body)))
        h.end_headers()
        h.wfile.write(body[:len(body) // 2])
        self.half.set()
        h.connection.settimeout(None)
        h.connection.recv(1)

    def answer_here(self, h):
        self.send(h, b"", 302, Location="/good")

    def answer_loop(self, h):
        self.send(h, b"", 307, Location="/loop")

    def answer_plain(self, h):
        self.send(h, b"", 302, Location="http://localhost:%d/good" % self.port)

    def answer_elsewhere(self, h):
        self.send(h, b"", 301, Location=self.elsewhere)

    def answer_file(self, h):
        self.send(h, b"", 302, Location="file:///etc/passwd")
