# SPDX-License-Identifier: Apache-2.0
"""Agents whose background jobs a test observes."""
import json

from lib import OUR_AGENT
from problems import FAST, edit


def new_agent(w, server, name="agent", **more):
    agent = w.agent(server, name, binary=OUR_AGENT, **more)
    agent.env.update(FAST)
    edit(agent, "experimental.*", "")
    return agent


def join(agent, server):
    return agent.start(json.loads(server.cli("token", "generate", "-output", "json"))["value"])
