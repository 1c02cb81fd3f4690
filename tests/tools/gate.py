# SPDX-License-Identifier: Apache-2.0
"""Turns a change into steps, for `tests/run gate` and `tests/run -for`."""
import re

import affected
from sources import end_to_end_tests
from tiers import ASAN, CORES, E2E, FUZZ, RELEASE, TIERS, UNUSED, WITH_ASAN, WITH_RELEASE, end_to_end, unit

SECONDS = 14 * 60  # what has not finished by then is stopped, which takes up to a minute
# The map knows nothing about these steps, so the changed paths select them.
BY_PATH = {
    "membership": r"src/raft/membership/|tests/unit/test_membership_explore|tests/lib/membership",
    "sim-servers": r"src/(raft|store|availability|authority)/|tests/sim/servers/",
    "sim-asan": r"src/raft/consensus/|tests/sim/\w+\.[ch]",
    "crash": r"src/(raft/log|store|keys|monitor)/|src/base/file|tests/crash/",
    "e2e-asan": r"src/(net|grpc|keys)/",
    "unit-tsan": r"src/base/(task|loop|offload|log)|src/raft/(pipeline|disk_writes)",
    "jepsen-checkers": r"jepsen/.*\.go",
    "jepsen": r"src/(raft|store|availability)/|jepsen/.*\.go",
    "jepsen-trust": r"src/(authority/rotation|federation)/|jepsen/workload/(revoke|federate)",
    "jepsen-operator": r"src/raft/membership/|jepsen/workload/operator",
    "suites": r"src/(api/handlers|authority)/|tests/peer/(suites|docker)",
    "suites-our-agent": r"src/agent/(serve|sync)/",
    "platforms": r"deploy/(dist/|install|stage)|tests/platforms/",
}


def steps_by_path(change):
    steps = {step.name: step for tier in TIERS.values() for step in tier.steps}
    return [steps[name] for name, pattern in BY_PATH.items()
            if any(re.match(pattern, path) and not path.endswith(".md") for path in change.lines)]


def plan(change, is_gate):
    """Returns the steps to run, and the commands for those affected tests that need a long build first."""
    tests = end_to_end_tests()
    names = [name for name in affected.end_to_end(change) if not is_gate or tests[name].tier != "own"]
    with_dist = [name for name in names if tests[name].tier in ("kubelets", "vm") or "dist" in tests[name].needs]
    left = ["make dist && tests/e2e/run " + " ".join(with_dist)] if with_dist else []
    names = sorted((name for name in names if name not in with_dist), key=lambda name: tests[name].tier == "soak")
    steps = []
    if names:
        steps.append(end_to_end("e2e-affected", "%s -ordered -j %d" % (E2E, 3 * CORES), "e2e", WITH_RELEASE,
                                items=tuple(names)))
    if is_gate and any(re.match(r"src/.*\.[ch]$|tests/tools/unused", path) for path in change.lines):
        steps.append(UNUSED)
    if files := tuple(affected.programs(change, "tests/unit/test_")):
        steps.append(unit("unit-asan", "", after=WITH_ASAN, items=files) if is_gate else
                     unit("unit-affected", "-release", after=WITH_RELEASE, items=files))
    if targets := affected.programs(change, "tests/fuzz/fuzz_"):
        command = "tests/fuzz/run -n 1000 " + " ".join(targets)
        if is_gate:
            steps.append(FUZZ._replace(name="fuzz-affected", command=command, lane="cpu"))
        else:
            left.append(command)
    for step in steps_by_path(change):
        if is_gate and set(step.after) <= {RELEASE.name, ASAN.name}:
            steps.append(step._replace(lane="cpu"))
        else:
            left.append("tests/run " + step.name)
    return [build for build in (RELEASE, ASAN) if any(build.name in step.after for step in steps)] + steps, left
