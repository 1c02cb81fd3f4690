# SPDX-License-Identifier: Apache-2.0
"""An HTTPS server in this process that serves what the test says."""
import http.server, json, ssl, threading


class Web:
    def __init__(self, w, pair, name="localhost", port=0):
        self.answers, self.hits, web = {}, [], self

        class Handler(http.server.BaseHTTPRequestHandler):
            def log_message(self, *_):
                pass

            def do_GET(self):
                web.hits.append(self.path)
                web.last_headers = self.headers
                status, body, headers = web.answers.get(self.path, (404, b"", {}))
                self.send_response(status)
                for key, value in dict(headers, **{"Content-Length": str(len(body))}).items():
                    self.send_header(key, value)
                self.end_headers()
                self.wfile.write(body)

            def do_POST(self):
                self.rfile.read(int(self.headers["Content-Length"]))
                self.do_GET()

        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", port), Handler)
        self.server.daemon_threads = True
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(*pair)
        self.server.socket = context.wrap_socket(self.server.socket, server_side=True)
        self.port = self.server.server_address[1]
        self.base = "https://%s:%d" % (name, self.port)
        threading.Thread(target=self.server.serve_forever, daemon=True).start()

    def serve(self, path, what, status=200, **headers):
        """what: bytes, or what becomes a JSON document."""
        self.answers[path] = (status, what if isinstance(what, bytes) else json.dumps(what).encode(), headers)

    def redirect(self, path, to, status=302):
        self.serve(path, b"", status, Location=to)
