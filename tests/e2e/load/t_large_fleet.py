# SPDX-License-Identifier: Apache-2.0
"""The benchmark of a large fleet, at a small size and without its times."""
from large_fleet import ENTRIES, LargeFleet
from lib import check, same, test

AGENTS = 300


@test("large-fleet", needs="load", limit=300, soak=True)
def large_fleet(w):
    """Every agent gets its changes, returns after all nodes were killed, and follows a CA rotation."""
    fleet = LargeFleet(w, AGENTS)
    phases = [fleet.start(), fleet.change_entries(10), fleet.return_after_outage(), fleet.rotate_cas()]
    same("failed admin commands", [text for phase in phases for text in phase["admin_failures"]], [])
    totals = fleet.totals()
    same("SVIDs that expired or were revoked while in use", (totals["expired"], totals["revoked"]), (0, 0))
    same("denied calls", fleet.denials(), 0)
    before_rotation = totals["signed"] - phases[-1]["signed"]
    check(before_rotation >= AGENTS * (2 * ENTRIES + 1), "the return did not replace every SVID")
    check(phases[-1]["signed"] >= AGENTS * (ENTRIES + 1), "the rotation did not replace every SVID")
    fleet.poll(1, 0)
    fleet.await_agents("the agents poll like spire-agent", polls=3 * AGENTS)
    signed = fleet.totals()["signed"]
    same("failed admin commands", fleet.return_polling(2)["admin_failures"], [])
    check(fleet.totals()["signed"] - signed >= AGENTS * (ENTRIES + 1), "polling agents did not replace every SVID")
    same("denied calls of polling agents", fleet.denials(), 0)
