# SPDX-License-Identifier: Apache-2.0
"""What the measuring scripts share: parts by name, each in a World of its own, and stock SPIRE."""
import argparse, os, signal, subprocess, sys

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(HERE, "..", "e2e", "lib"))
import lib


def stock():
    """-> the stock server; lib has the agent."""
    done = subprocess.run([HERE + "/stock"], stdout=subprocess.PIPE, text=True)
    if done.returncode:
        sys.exit("no stock SPIRE")
    lib.STOCK_AGENT = done.stdout.strip() + "/spire-agent"
    return done.stdout.strip() + "/spire-server"


def arguments(doc, parts, *switches):
    parser = argparse.ArgumentParser(usage=doc.split("usage: ")[1])
    for switch in switches:
        parser.add_argument(switch, action="store_true")
    parser.add_argument("parts", nargs="*", default=list(parts))
    args = parser.parse_args()
    # The name A also selects the parts A.B.
    chosen = [[part for part in parts if word in (part, part.partition(".")[0])] for word in args.parts]
    if not all(chosen):
        parser.error("parts: " + " ".join(parts))
    args.parts = [part for group in chosen for part in group]
    if not os.access(lib.SERVER, os.X_OK):
        sys.exit("no server at %s: build it with make, or set SERVER" % lib.SERVER)
    return args


def each(parts, run):
    """run(part, world)"""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    before = os.getloadavg()[0]
    for part in parts:
        world = lib.World()
        try:
            run(part, world)
        except (lib.Fail, lib.Skip, subprocess.SubprocessError) as e:
            sys.exit("%s: %s: %s" % (os.path.basename(sys.argv[0]), part, e))
        finally:
            world.close()
    print("\n%d cores, load average %.1f before and %.1f after." % (os.cpu_count(), before, os.getloadavg()[0]))


def text(n):
    return format(round(n), ",") if n >= 100 else "%.3g" % n
