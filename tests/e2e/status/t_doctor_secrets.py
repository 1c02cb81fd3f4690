# SPDX-License-Identifier: Apache-2.0
"""Secrets that reach a support bundle indirectly: escaped, shortened, outdated, or through another member."""
import json
import pathlib
import re
import signal

from cluster import Cluster
from lib import has, same, test, until
from plugins import Plugin
from s3_mock import QUIET, TOKEN, S3Mock
from support_bundles import unpack


def leaks(files, *secrets):
    return [(path, secret) for path, text in files.items() for secret in secrets if secret in text]


@test("doctor-bundle-log-secrets")
def log_secrets(world):
    password, long_key = 'tick<tock&"tack"', "".join("Key%03d" % i for i in range(300))
    path, plugin = world.write("own.conf", 'token = "first-PLANTED"'), Plugin(world)
    block = re.sub("plugin_data {.*?}", 'plugin_data_file = "%s"' % path, plugin.block, flags=re.S)
    inline = Plugin(world, name="inline", data='password = %s key = "%s"' % (json.dumps(password), long_key))
    server = world.server(
        server='log_format = "json" audit_log_enabled = true',
        plugins=block + inline.block, env={"VAULT_TOKEN": "hvs.PLANTED-variable"}).start()

    def log(text):
        """The server logs an unknown entry ID."""
        server.cli("entry", "show", "-entryID", text, code=None)
    for text in (password, json.dumps(password), long_key[:60] + "..." + long_key[-60:], "first-PLANTED",
                 "hvs.PLANTED-variable"):
        log(text)
    world.write("own.conf", 'token = "second-PLANTED"')
    server.child.send_signal(signal.SIGUSR1)
    server.wait_log("Plugin reconfigured", 10)
    log("second-PLANTED")
    pathlib.Path(path).unlink()
    world.write("server.conf", "server { password = 1PLANTED_without_quotes }")
    server.child.send_signal(signal.SIGHUP)
    has("the server's own log", server.log(), "PLANTED_without_quotes", "first-PLANTED", "hvs.PLANTED", "tock")

    files = until("the bundle has the failed reload",
                  lambda: "Failed to reload" in (got := unpack(world, server))["server/warnings.txt"] and got, 10)
    same("secrets", leaks(files, "PLANTED", "tock", "Key00", "Key29"), [])


class EchoingProxy(S3Mock):
    """Its error page quotes the request's credentials."""

    def respond(self, http, body):
        if http.path.startswith("/credentials"):
            return super().respond(http, body)
        credential = re.search(r"Credential=([^/]*)", http.headers["Authorization"])[1]
        return 403, "blocked: %s %s" % (credential, http.headers.get("x-amz-security-token", "")), {}


@test("doctor-bundle-backup-secrets")
def backup_secrets(world):
    """A backup's error reaches the status of the other members, which do not know its credentials."""
    proxy = EchoingProxy()
    keys = {"n1": 'access_key_id = "PLANTED-id" secret_access_key = "PLANTED-key"', "n2": ""}
    c = Cluster(world, n=2, env=lambda name: QUIET if keys[name] else proxy.credentials_env(),
                top=lambda name: 'backup "b" { encrypt = false %s }' % proxy.block(credentials=keys[name]))
    for node in c.nodes:
        until("both backups fail", lambda: sum("blocked" in p["text"] for p in node.status()["problems"]) == 2, 30)
    files = unpack(world, c.nodes[0])
    has("the findings", files["doctor.txt"], "blocked:")
    same("secrets", leaks(files, "PLANTED", TOKEN), [])
