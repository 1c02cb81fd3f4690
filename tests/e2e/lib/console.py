# SPDX-License-Identifier: Apache-2.0
"""A running `trefoil console`, and an HTTP client for it."""
import http.client
import json
import re
import urllib.parse

from lib import PATIENCE, SERVER, Process, same, until


class Console(Process):
    def __init__(self, world, *flags, env=None, name="console"):
        super().__init__(world, name, [SERVER, "console", *flags], env)
        world.servers.append(self)  # so that its log is searched for sanitizer reports
        self.spawn().wait_log("Press Ctrl-C", 30)
        found = re.search(r"http://127\.0\.0\.1:(\d+)/#token=(\w+)", self.log())
        self.url, self.port, self.token = found[0], int(found[1]), found[2]

    def request(self, path, method="GET", **headers):
        """Returns (status, headers, body). A header with the value None is omitted."""
        headers = {"Host": "127.0.0.1:%d" % self.port, "Authorization": "Bearer " + self.token, **headers}
        link = http.client.HTTPConnection("127.0.0.1", self.port, timeout=20 * PATIENCE)
        try:
            link.putrequest(method, path, skip_host=True)
            for name, value in headers.items():
                if value is not None:
                    link.putheader(name, value)
            link.endheaders()
            response = link.getresponse()
            return response.status, response.headers, response.read().decode()
        finally:
            link.close()

    def get(self, name, **query):
        status, _, body = self.request("/api/%s?%s" % (
            name, urllib.parse.urlencode(query, doseq=True, quote_via=urllib.parse.quote)))
        same("the status of /api/" + name, status, 200)
        return json.loads(body)

    def data(self, name, condition=lambda data: True, seconds=30, **query):
        """Waits until the data is current and meets the condition."""
        def current():
            reading = self.get(name, **query)
            return "error" not in reading and reading.get("data") is not None and condition(reading["data"]) and reading
        return until("the console's %s %s" % (name, query), current, seconds)["data"]

    def await_refresh(self, name):
        """Returns when the age of the data has been reset, so the console has asked the server about the data."""
        ages = [0]
        until("a refresh of " + name, lambda: ages.append(self.get(name)["age_ms"]) or ages[-1] < ages[-2], 30)


MARKUP = "<img src=x onerror=document.title='run'><script>document.title='run'</script>\"'&amp;"
