# SPDX-License-Identifier: Apache-2.0
"""A CI job whose commands authenticate with an OIDC token."""
import json

from issuers import web_files
from lib import TD
from logins import Laptop
from roles import set_role

JOB = "spiffe://%s/ci/payments" % TD


def web_url(server):
    return "https://localhost:%d" % server.web_port


def ci_job(server, token):
    return Laptop(server.world, "runner", {
        "TREFOIL_SERVERS": "127.0.0.1:%d" % server.port, "TREFOIL_EXCHANGE_URL": web_url(server),
        "TREFOIL_EXCHANGE_CA": web_files(server.world)[0], "TREFOIL_OIDC_TOKEN": token})


def give_role(server):
    set_role(server, "payments", "-member", JOB, "-allow", "entries:write", "-path", "/ns/payments/",
             "-parent", "/host/")


def entry_file(path):
    return json.dumps({"entries": [{"spiffe_id": path, "parent_id": "/host/web1",
                                    "selectors": [{"type": "unix", "value": "uid:1"}]}]})
