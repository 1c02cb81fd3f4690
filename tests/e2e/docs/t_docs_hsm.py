# SPDX-License-Identifier: Apache-2.0
"""The page on KeyManager "pkcs11"."""
from page_setups import first_agent, installed, is_served, service
from pages import types

PREPARE, NEW, MOVE = "Prepare the token", "Start a new server", "Move a server to the HSM"
EDIT = "editor /etc/trefoil/server.conf"


def use_hsm(more=""):
    """A sed script for deploy/server.conf."""
    return ('s/KeyManager "disk"/KeyManager "pkcs11"/; s,^ *keys_path = .*,'
            'module_path = "/usr/lib/softhsm/libsofthsm2.so" token_label = "trefoil" pin_credential = "hsm-pin" %s,'
            % more)


@types("docs-hsm", "docs/deploy/hsm.md", needs="softhsm")
def hsm(room, page):
    new = installed(room.boot(5))
    new.type("cp deploy/server.conf /etc/trefoil")
    page.type(new, PREPARE)
    new.type(EDIT, edit=use_hsm())
    page.type(new, NEW)
    new.type("systemctl restart trefoil; trefoil x509 mint -spiffeID spiffe://example.org/web", "BEGIN CERTIFICATE")
    new.off()

    n1 = service(room.boot(1))
    agent = first_agent(room, n1)
    page.type(n1, PREPARE)
    n1.type(EDIT, edit=use_hsm('previous_keys_path = "/var/lib/trefoil/keys.json"'))
    page.type(n1, MOVE)
    n1.type("journalctl -u trefoil -o cat", "Using a key from a file until a key in the HSM replaces it")
    n1.type("trefoil localauthority x509 prepare")
    is_served(agent, n1, "moved")
