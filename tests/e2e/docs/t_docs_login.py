# SPDX-License-Identifier: Apache-2.0
"""The page about logins, on machines with systemd."""
import re

from page_setups import installed
from pages import types


@types("docs-login", "docs/operate/login.md", limit=600)
def login(room, page):
    n1, n2, n3, laptop = (installed(room.boot(n)) for n in (1, 2, 3, 4))
    join = re.search(r"trefoil join join1\.\S+", n1.run("trefoil init -trustDomain example.org"))[0]
    n2.run(join)
    n3.run(join)
    page.type(n1, "1. Create a token")
    page.type(laptop, "2. Log in")
    page.type(laptop, "Use several clusters")
    page.type(n2, "List and revoke logins", 0)
    laptop.type("trefoil status", "the login 'alice' was revoked at", fails=True)
    page.type(laptop, "List and revoke logins", 1)
