# SPDX-License-Identifier: Apache-2.0
"""An operation on one object does at most twice the work in a state that is ten times as large.

The work is counted in SQLite's steps and in API calls. `tests/peer/bench shapes` measures the CPU time.
"""
import re

import history_api
import metrics
from data_shapes import SHAPES, Operation, Shape, nothing
from lib import World, check, free_port, test
from registrar import TELEMETRY
from sized_server import SizedServer, entry

GROWTH = 2
RUNS = 5
BLOCK = 256  # as in src/store/selector_index.h and history_index.h
COUNTERS = {"steps": re.compile(r"trefoil_store_steps_total"), "calls": re.compile(r"spire_server_rpc_(?!.*elapsed).*")}
# A smaller count is raised to these. A cache can save all steps, and background jobs add a few hundred each second.
FLOORS = {"steps": 500, "calls": 1}


def read_counters(port: int) -> dict[str, float]:
    page = metrics.scrape(port)
    return {unit: sum(value for (name, _), value in page.items() if pattern.fullmatch(name))
            for unit, pattern in COUNTERS.items()}


def count_once(port: int, operation: Operation) -> dict[str, float]:
    operation.before()
    began = read_counters(port)
    operation.run()
    counts = {unit: value - began[unit] for unit, value in read_counters(port).items()}
    operation.after()
    return counts


def complete_block(s: SizedServer) -> None:
    """A search by selectors reads all entries of the index's last, incomplete block. Their number is bounded, but
    would differ between the two sizes. So this uses up the block's sequence numbers."""
    ids = ["filler%d" % i for i in range(-s.call("Entry.CountEntries", {})["count"] % BLOCK)]
    if ids:
        s.create(entry("/" + name, "/filler", "unix:user:" + name, id=name) for name in ids)
        s.call("Entry.BatchDeleteEntry", {"ids": ids})


def complete_history_block(s: SizedServer) -> None:
    """The same for a search of the history. Each update adds one record."""
    s.create([entry("/marker", "/filler", "unix:user:marker", id="marker")])
    last = next(history_api.pages(s.server, "Changes", limit=1))["status"].get("last_record", 0)
    s.call("Entry.BatchUpdateEntry", {"entries": [{"id": "marker", "jwt_svid_ttl": 100 + i}
                                                  for i in range(-(last + 1) % BLOCK)],
                                      "input_mask": {"jwt_svid_ttl": True}})


def count(w: World, shape: Shape, n: int) -> dict[tuple[str, str], float]:
    """Returns the count for each operation and unit, divided by the size of the operation's job. Background jobs
    add to some runs, so the smallest count applies. What a scrape costs is subtracted."""
    port = free_port()
    s = SizedServer(w, "size-%d" % n, top=TELEMETRY % port)
    operations = {"scrape": Operation(nothing), **shape.fill(s, n).operations}
    complete_block(s)
    complete_history_block(s)
    runs = [{name: count_once(port, operation) for name, operation in operations.items()} for _ in range(RUNS)]
    check(all(read_counters(port).values()), "the metrics lack a counter")
    s.server.kill()

    def least(name: str, unit: str) -> float:
        return min(run[name][unit] for run in runs)
    return {(name, unit): max(FLOORS[unit], least(name, unit) - least("scrape", unit)) / operation.objects
            for name, operation in operations.items() for unit in COUNTERS}


def check_growth(w: World, shape: Shape) -> None:
    small, large = count(w, shape, shape.test_size), count(w, shape, 10 * shape.test_size)
    grown = ["%s: from %.4g to %.4g %s" % (name, small[name, unit], large[name, unit], unit)
             for name, unit in small
             if large[name, unit] > GROWTH * (10 if name in shape.linear else 1) * small[name, unit]]
    check(not grown, "with %d instead of %d %s, the work grows too much\n%s" % (
        10 * shape.test_size, shape.test_size, shape.unit, "\n".join(grown)))


for shape_name, each_shape in SHAPES.items():
    test("growth-" + shape_name, slow=True)(lambda w, shape=each_shape: check_growth(w, shape))
