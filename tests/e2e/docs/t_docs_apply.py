# SPDX-License-Identifier: Apache-2.0
"""The page about `diff` and `apply`, on a machine with systemd."""
from lib import has
from page_setups import service
from pages import types


@types("docs-apply", "docs/use/apply.md")
def apply(room, page):
    n1 = service(room.boot(1))
    n1.type("trefoil entry create -spiffeID spiffe://example.org/ns/payments/legacy/db "
            "-parentID spiffe://example.org/host -selector unix:user:db")
    n1.write("identities/web.yaml", page.samples["Apply files"][0])
    n1.type("trefoil diff -f identities -set payments || echo exit code $?", "Plan: create 1 ... exit code 3")
    page.type(n1, "Apply files")
    has("the adoption", page.type(n1, "Start from existing entries"), "Created 1, changed 0, deleted 1")
    has("the pruning", page.type(n1, "Delete entries"), "Created 0, changed 0, deleted 1")

    bundle = n1.run("trefoil bundle show -format spiffe").replace("\n", "")
    n1.write("identities/partner.yaml", page.samples["Federation"][0].replace("PARTNER_BUNDLE", bundle))
    n1.type("trefoil apply -f identities -set payments -yes", "+ bundle partner.example ... + relationship")
