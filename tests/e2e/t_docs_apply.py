# SPDX-License-Identifier: Apache-2.0
"""The page about `diff` and `apply`, on a machine with systemd."""
from page_setups import service
from pages import types


@types("docs-apply", "docs/use/apply.md")
def apply(room, page):
    n1 = service(room.boot(1))
    n1.type("trefoil entry create -spiffeID spiffe://example.org/ns/payments/legacy/db "
            "-parentID spiffe://example.org/host -selector unix:user:db")
    n1.type("trefoil bundle show -format spiffe > partner.json")
    for heading in ("1. Write the files", "2. Review the plan", "3. Apply the files", "Start from existing entries",
                    "Delete entries", "Federation", "Run it in a CI job", "Errors"):
        page.type(n1, heading)
