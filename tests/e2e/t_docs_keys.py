# SPDX-License-Identifier: Apache-2.0
"""The page on the storage of CA keys."""
from lib import check, same
from page_setups import service
from pages import types

CONF, ENCRYPT = "/etc/trefoil/server.conf", "Encrypt the key file"


@types("docs-key-storage", "docs/deploy/key-storage.md")
def key_storage(room, page):
    n1 = service(room.boot(1))
    show = "trefoil localauthority x509 show -output json | jq -r .active.authority_id"
    authority = n1.type(show)
    setting = next(line for line in page.samples[ENCRYPT][0].splitlines() if "encryption_key" in line)

    page.type(n1, ENCRYPT, 0)
    n1.type("editor " + CONF, edit="/^ *keys_path/a " + setting)
    page.type(n1, ENCRYPT, 1)
    page.type(n1, "Rotate the encryption key")
    n1.type("systemctl restart trefoil; cmp /run/credentials/trefoil.service/trefoil-keys /etc/credstore/trefoil-keys")

    page.type(n1, "Seal the encryption key to the machine")
    n1.type("systemctl stop trefoil")
    n1.type("trefoil validate -config " + CONF, "Skipped checking the encryption key")
    check("Skipped checking the encryption key" not in page.type(n1, "Commands outside the service"),
          "validate does not find the decrypted credential")
    n1.type("systemctl start trefoil")

    n1.type("editor " + CONF, edit="/^ *keys_path/a encrypt = false")
    page.type(n1, "Turn encryption off")
    n1.type("editor %s; rm /etc/systemd/system/trefoil.service.d/keys.conf" % CONF, edit="/^ *encrypt/d")
    n1.type("systemctl daemon-reload; systemctl restart trefoil")
    same("the active CA", n1.type(show), authority)
