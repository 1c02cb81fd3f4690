# SPDX-License-Identifier: Apache-2.0
# flake8: noqa: E501
"""Runs `explain`, and sets up agents for it."""
import json

from lib import check, same


def explain(server, spiffe_id, *more, issued=False):
    """-> (the texts of the links, the last first; standard error)"""
    status, out, err = server.cli("explain", "-spiffeID", "spiffe://example.org" + spiffe_id, *more, "-output", "json", code=None)
    check(out.startswith("{"), lambda: "no answer: " + err)
    answer = json.loads(out)
    if issued is not None:
        same("exit status, and what it says of %s" % spiffe_id, (status, answer["issued"]), (0, True) if issued else (1, False))
    steps = [s for e in answer["entries"] for s in e["steps"]
             if not s["text"].startswith(("the entry's use", "the entry is unused", "the entry is in use"))]
    return [(s["link"], s["text"]) for s in reversed(steps)], err


ID = "spiffe://example.org"


def agent_with_alias(w, server, path):
    token = json.loads(server.cli("token", "generate", "-spiffeID", ID + path, "-output", "json"))["value"]
    return w.attest(server, "agent", token)[1]
