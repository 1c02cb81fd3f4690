# SPDX-License-Identifier: Apache-2.0
"""External plugins that are started by a wrapper script, or that listen on TCP."""
import os
import signal

from lib import has, has_exited, same, test, until
from plugins import PLUGIN, Plugin, attest


@test("plugin-wrapper")
def wrapper(w):
    """A plugin that a script starts without `exec` exits after kill -9 of the server."""
    plugin = Plugin(w)
    script = w.write("wrapper", '#!/bin/sh\n%s "$@"\necho done\n' % PLUGIN)
    os.chmod(script, 0o755)
    s = w.server(plugins=plugin.block.replace(PLUGIN, script), env={"TMPDIR": w.dir}).start()
    pid = plugin.pid
    try:
        same("an attestation", attest(w, s, "one")[1:], (0, ""))
        s.kill()
        until("the plugin exits", lambda: has_exited(pid), 10)
    finally:
        if not has_exited(pid):
            os.kill(pid, signal.SIGKILL)


@test("plugin-tcp", slow=True)
def tcp(w):
    """A plugin may announce a loopback TCP port, as go-plugin's guide for other languages does."""
    for host in "127.0.0.1", "localhost":
        plugin = Plugin(w, name="own")
        s = w.server(host, home=host, plugins=plugin.block, env={"LISTEN_ON_TCP": host}).start()
        same("an attestation", attest(w, s, "one")[1:], (0, ""))
        has("the log", s.log(), "Plugin listens on a TCP port, so every local user can call it")
        same("exit status", s.stop(), 0)
