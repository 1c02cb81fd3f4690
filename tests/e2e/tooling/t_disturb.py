# SPDX-License-Identifier: Apache-2.0
"""The disturbed mode of the test runner (tests/tools/disturb.py)."""
import os
import sys

from lib import ROOT, Process, check, same, test, thread_states, until


@test("disturb-pauses", needs="root")
def pauses(w):
    """A pause holds every thread of a server, ends with the pausing program, and does not undo a SIGSTOP."""
    s = w.server().start()
    pauser = Process(w, "pauser",
                     [sys.executable, "-B", os.path.join(ROOT, "tests/tools/disturb.py"), "name", str(s.pid)])

    def await_pause():
        pauser.spawn()
        until("all threads are paused", lambda: thread_states(s.pid) == {"t"}, 20)

    await_pause()
    pauser.kill()
    s.serves()
    check("paused for" in pauser.log(), "the pause is not reported")
    s.freeze()
    await_pause()
    pauser.kill()
    until("the server is stopped again", lambda: thread_states(s.pid) == {"T"}, 20)
    s.resume()
    same("exit status", s.stop(), 0)
