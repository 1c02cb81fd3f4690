# SPDX-License-Identifier: Apache-2.0
"""An object that is deleted and created again between two pages of a list counts once."""
import json
import select
import socket
import threading

from apply_files import ID, apply, entries_file, entry, related, relationship, stored
from lib import SERVER, check, create_entry, run, same, test


def interrupted(w, s, marker, meanwhile, *args):
    """Runs a command, and calls `meanwhile` before the command receives the first response that has the marker."""
    path, called = "%s/%s.sock" % (w.dir, marker), []

    def relay(listener):
        with listener.accept()[0] as client, socket.socket(socket.AF_UNIX) as server:
            server.connect(s.sock)
            while data := (source := select.select([client, server], [], [])[0][0]).recv(1 << 16):
                if source is server and not called and marker.encode() in data:
                    called.append(meanwhile())
                (client if source is server else server).sendall(data)
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(path)
        listener.listen()
        threading.Thread(target=relay, args=(listener,), daemon=True).start()
        status, out, err = run([SERVER, *args, "-socketPath", path])
    check(called, "no response had " + marker)
    check(status == 0, "%s failed: %s%s" % (args[0], out, err))
    return out


@test("apply-listed-twice")
def listed_twice(w):
    s = w.server().start()
    names = ["kept", "also", "more", "exported", "pruned"]
    apply(s, entries_file(w, "all.json", [entry(name) for name in names]))

    def recreate(name):
        s.cli("entry", "delete", "-entryID", "set.a." + name)
        create_entry(s, name, ID + "/node", "unix:user:" + name, more=["-entryID", "set.a." + name])
    out = interrupted(w, s, "set.a.exported", lambda: recreate("exported"), "export", "entries", "-set", "a")
    same("the export", sorted(e["entry_id"] for e in json.loads(out)["entries"]), sorted(names))

    fewer = entries_file(w, "fewer.json", [entry(name) for name in names[:-1]])
    interrupted(w, s, "set.a.pruned", lambda: recreate("pruned"), "apply", "-set", "a", "-prune", "-f", fewer)
    same("the entries", sorted(stored(s)), sorted("set.a." + name for name in names[:-1]))

    domains = ["one.example", "two.example", "three.example", "gone.example"]
    apply(s, w.write("all.yaml", "".join(map(relationship, domains))))

    def federate_again():
        s.cli("federation", "delete", "-id", "gone.example")
        s.cli("federation", "create", "-trustDomain", "gone.example", "-bundleEndpointURL", "https://127.0.0.1:1/",
              "-bundleEndpointProfile", "https_web")
    interrupted(w, s, "gone.example", federate_again, "apply", "-set", "a", "-pruneFederation", "-f",
                w.write("fewer.yaml", "".join(map(relationship, domains[:-1]))))
    same("the relationships", sorted(related(s)), sorted(domains[:-1]))
