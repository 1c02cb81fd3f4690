# SPDX-License-Identifier: Apache-2.0
"""The page about roles, on machines with systemd."""
from page_setups import installed
from pages import types


@types("docs-roles", "docs/operate/roles.md", limit=600)
def roles(room, page):
    n1, laptop = (installed(room.boot(n)) for n in (1, 4))
    n1.run("trefoil init -trustDomain example.org")
    page.type(n1, "1. Create a role")
    page.type(n1, "2. Check the role")
    page.type(n1, "3. Use the role in a program")
    page.type(n1, "4. Give a person a role", 0)
    page.type(laptop, "4. Give a person a role", 1)
    laptop.type("trefoil status", "Health")
    page.type(n1, "Change or delete a role")
    laptop.type("trefoil entry count", "by the deletion of role 'viewers'", fails=True)
