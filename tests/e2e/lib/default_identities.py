# SPDX-License-Identifier: Apache-2.0
"""Checks which identity a workload gets by default."""
import os

from lib import check, until
from workloads import ask, names

OWN_GID = "unix:gid:%d" % os.getgid()
REPLACES = "as the default identity"


def gets(agent, *identities):
    until("the workload gets %s" % (identities,),
          lambda: isinstance(got := ask(agent), bytes) and names(got) == list(identities), 40)


def quiet(what, err):
    check(REPLACES not in err, "%s: %s" % (what, err))
