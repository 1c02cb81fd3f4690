# SPDX-License-Identifier: Apache-2.0
"""The page about roles, on machines with systemd."""
from page_setups import installed
from pages import types

ENTRY = "-spiffeID spiffe://example.org/ns/%s/web -parentID spiffe://example.org/spire/agent/k8s_psat/prod/a"


@types("docs-roles", "docs/operate/roles.md", limit=600)
def roles(room, page):
    n1, laptop = (installed(room.boot(n)) for n in (1, 4))
    n1.run("trefoil init -trustDomain example.org")
    page.type(n1, "1. Create a role")
    page.type(n1, "2. Check the role")
    n1.type("trefoil role check -name payments -allow entries:write " + ENTRY % "billing", "is outside its paths",
            fails=True)
    n1.type("mkdir -m 700 ci; trefoil x509 mint -spiffeID spiffe://example.org/ci/payments -write ci")
    n1.type("trefoil entry create -server 10.0.0.1:8081 -svid ci -selector k8s:ns:payments " + ENTRY % "payments")
    page.type(n1, "4. Give a person a role")
    laptop.type("trefoil login TOKEN", "as bob with the role 'viewers'")
    laptop.type("trefoil entry count", "1 registration entry")
    laptop.type("trefoil token generate", "the caller has no role with the permission 'tokens'", fails=True)
    laptop.type("trefoil status", "Health")
    page.type(n1, "Change or delete a role")
    laptop.type("trefoil entry count", "by the deletion of role 'viewers'", fails=True)
