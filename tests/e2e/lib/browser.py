# SPDX-License-Identifier: Apache-2.0
"""Headless Chromium with one page, driven over the DevTools protocol on a pipe. It can reach only 127.0.0.1."""
import base64
import json
import os
import select
import shutil
import subprocess

from lib import PATIENCE, Fail, Skip, check, until

FLAGS = [
    "--headless", "--remote-debugging-pipe", "--disable-gpu", "--disable-dev-shm-usage", "--no-first-run",
    "--disable-background-networking", "--disable-component-update", "--disable-sync", "--disable-extensions",
    "--disable-breakpad", "--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
    "--hide-scrollbars",
]


class Browser:
    """Use it in a `with` statement. `errors` collects the page's exceptions and logged errors."""

    def __init__(self, world):
        if not shutil.which("chromium"):
            raise Skip("no chromium (deploy/deps --interop)")
        home = os.path.join(world.dir, "chromium")
        flags = FLAGS + ["--user-data-dir=" + home]
        if os.geteuid() == 0:  # Chromium's sandbox does not support root
            flags.append("--no-sandbox")
        # Chromium reads commands from descriptor 3, and writes to descriptor 4.
        with open(home + ".log", "wb") as log:
            self.child = subprocess.Popen(
                ["sh", "-c", 'exec chromium "$@" 3<&0 4>&1 </dev/null >&2', "sh", *flags], bufsize=0,
                stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, env={**os.environ, "HOME": home})
        world.children.append(self.child)
        self.received, self.last_id, self.session, self.errors, self.requests = b"", 0, None, [], []
        self.loads = 0
        target = self.call("Target.createTarget", url="about:blank")["targetId"]
        self.session = self.call("Target.attachToTarget", targetId=target, flatten=True)["sessionId"]
        for domain in "Page", "Runtime", "Log", "Network":
            self.call(domain + ".enable")
        self.resize(1280, 900)

    def __enter__(self):
        return self

    def __exit__(self, *exception):
        self.child.stdin.close()  # Chromium exits when the pipe closes
        self.child.stdout.close()
        self.child.wait(20 * PATIENCE)

    def receive(self):
        while b"\0" not in self.received:
            check(select.select([self.child.stdout], [], [], 30 * PATIENCE)[0], "Chromium does not answer")
            more = self.child.stdout.read(1 << 20)
            check(more, "Chromium has exited")
            self.received += more
        message, self.received = self.received.split(b"\0", 1)
        return json.loads(message)

    def note(self, event, params):
        if event == "Page.loadEventFired":
            self.loads += 1
        elif event == "Network.requestWillBeSent":
            self.requests.append(params["request"])
        elif (event == "Runtime.exceptionThrown" or event == "Runtime.consoleAPICalled"
              or event == "Log.entryAdded" and params["entry"]["level"] in ("error", "warning")):
            self.errors.append(params)

    def call(self, method, **params):
        self.last_id += 1
        command = {"id": self.last_id, "method": method, "params": params}
        if self.session:
            command["sessionId"] = self.session
        self.child.stdin.write(json.dumps(command).encode() + b"\0")
        while (message := self.receive()).get("id") != self.last_id:
            self.note(message.get("method"), message.get("params"))
        check("error" not in message, lambda: "%s: %s" % (method, message["error"]))
        return message["result"]

    def evaluate(self, expression):
        result = self.call("Runtime.evaluate", expression=expression, returnByValue=True)
        check("exceptionDetails" not in result, lambda: "%s: %s" % (expression, result))
        return result["result"].get("value")

    def open(self, url):
        loads = self.loads
        if "loaderId" in self.call("Page.navigate", url=url):  # otherwise only the fragment has changed
            self.await_load(loads)

    def await_load(self, loads):
        until("the page loads", lambda: self.call("Browser.getVersion") and self.loads > loads, 30)

    def reload(self):
        loads = self.loads
        self.call("Page.reload")
        self.await_load(loads)

    def text(self, selector="body"):
        return self.evaluate("[...document.querySelectorAll(%s)].map(e => e.innerText).join('\\n')"
                             % json.dumps(selector))

    def shows(self, *phrases, within="body", seconds=30):
        try:
            until("the page shows %r" % (phrases,), lambda: all(p in self.text(within) for p in phrases), seconds)
        except Fail as failure:
            raise Fail("%s\n%s\n%s" % (failure, self.text(), self.errors[:3])) from None

    def click(self, text):
        until("a link or button %r" % text, lambda: self.evaluate(
            "(e => (e?.click(), !!e))([...document.querySelectorAll('a, button')].findLast(e => e.innerText === %s))"
            % json.dumps(text)), 30)

    def type(self, name, text):
        """Replaces the text of the field with this name."""
        field = "document.querySelector('[name=%s]')" % name
        until("the field " + name, lambda: self.evaluate("(e => (e?.focus(), e?.select(), !!e))(%s)" % field), 30)
        self.call("Input.insertText", text=text)

    def resize(self, width, height, scale=1):
        self.call("Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=scale,
                  mobile=False)

    def prefer(self, scheme):
        self.call("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": scheme}])

    def screenshot(self, path):
        with open(path, "wb") as file:
            file.write(base64.b64decode(self.call("Page.captureScreenshot")["data"]))
