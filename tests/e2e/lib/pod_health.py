# SPDX-License-Identifier: Apache-2.0
"""Checks the readiness and status of server pods."""
import re
import urllib.error
import urllib.request

from lib import same

NOT_FOR_PODS = re.compile(r"cluster (?:remove|token|recover)|trefoil (?:restart|init|join)|settings (?:set|import)|"
                          r"snapshot schedule|systemd|encryption_key_credential|/usr/share|advertise ")


def check_alignment(status):
    header = re.search(r"(?m)^NAME .*", status)[0]
    starts = {row.rindex(" trefoil-") + 1 for row in re.findall(r"(?m)^trefoil-\d .*", status)}
    same("where the API addresses begin", starts, {header.index("API ADDRESS")})


OWNER = {"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "trefoil", "uid": "set", "controller": True}
DELAYS = "Delaying the shutdown to protect the quorum"
HEALTH = 'health_checks { listener_enabled = true bind_address = "127.0.0.1" bind_port = "%d" }'


def is_ready(pod):
    """Returns whether /ready succeeds, and its body."""
    try:
        with urllib.request.urlopen("http://127.0.0.1:%d/ready" % pod.health_port, timeout=30) as page:
            return True, page.read().decode()
    except urllib.error.HTTPError as error:
        return False, error.read().decode()
    except OSError as error:
        return False, str(error)
