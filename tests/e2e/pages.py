# SPDX-License-Identifier: Apache-2.0
"""The pages for operators, typed on machines with systemd.

An indented block is commands, unless it begins as HCL or YAML does; other text stands between ```. Each line has to end with status 0. In its comment
"-> TEXT" is what it prints ("..." stands for anything; "Error:" first: it fails), and "on NAME" the machine. `<!-- not run: WHY -->` before a block excuses
that block, `<!-- page not run: WHY -->` all. `join1...` and TOKEN are the last token of that kind that was printed. A server or an agent that is run stays in a shell of its own.
"""
import shlex

from machine import *

SAMPLE = re.compile(r'\w+( "[^"]*")? +\{|\w+:')
STAYS = re.compile(r"\b(trefoil|spire-agent|spire-server) run ")
UP = "network=tcp", "Starting Workload and SDS APIs"


class Page:
    def __init__(self, path):
        self.path, self.blocks, self.samples, self.typed = path, {}, {}, set()
        with open(os.path.join(ROOT, path)) as f:
            text = re.sub(r"(?ms)^```.*?^```", "", f.read())
        heading = before = ""
        for part in [] if "<!-- page not run: " in text else text.split("\n\n"):
            if part.startswith("#"):
                heading = part.lstrip("# ")
            elif part.startswith("    ") and SAMPLE.match(part[4:]):
                self.samples.setdefault(heading, []).append(part)
            elif part.startswith("    ") and not before.startswith("<!-- not run: "):
                self.blocks.setdefault(heading, []).append([line.strip() for line in part.replace("\\\n", "").splitlines()])
            before = part

    def type(self, host, heading, *numbers, **more):
        """Those blocks below a heading, counted from 0; without numbers all."""
        check(heading in self.blocks, "%s has no commands below %r" % (self.path, heading))
        for n in numbers or range(len(self.blocks[heading])):
            self.typed.add((heading, n))
            for line in self.blocks[heading][n]:
                command, _, comment = line.partition("  # ")
                where = re.match(r"on (n\d)\b", comment)
                try:
                    (host.room.hosts[where[1]] if where else host).type(command.strip(), comment.partition("-> ")[2], **more)
                except Fail as e:
                    raise Fail('%s, "%s": %s' % (self.path, heading, e)) from None

    def left(self):
        return [block[0] for heading, blocks in self.blocks.items() for n, block in enumerate(blocks) if (heading, n) not in self.typed]


def prints(out, promised):
    return re.search(".*".join(re.escape(" ".join(part.split())) for part in promised.split("...")), " ".join(out.split()))


class Host(Machine):
    """With root's shell in a clone of the sources, and SPIRE's agent."""

    def __init__(self, room, name, net):
        super().__init__(room.world, "%s-%d" % (name, len(room.all)), net)
        self.room, self.shells = room, []

    def prepare(self):
        self.run("touch /root/exported; ln -s %s /usr/local/bin/spire-agent; echo nameserver 127.0.0.1 > /etc/resolv.conf" % STOCK_AGENT)
        self.write("/etc/hosts", "127.0.0.1 localhost\n10.0.0.1 a.example.com\n10.0.0.2 b.example.com\n" + "".join("10.0.0.%d spire.example.org\n" % n for n in (1, 2, 3)))
        return self

    def write(self, path, text):
        self.run("cd %s; mkdir -p $(dirname %s); printf %%s %s > %s" % (ROOT, path, shlex.quote(text), path))

    def carry(self, path, to):
        self.run("cd %s; tar -cPf %s/carried %s" % (ROOT, self.world.dir, path))
        to.run("cd %s; tar -xPf %s/carried" % (ROOT, self.world.dir))

    def type(self, command, promised="", edit="", answer=None):
        """edit: what the person does in an `editor`, for sed. answer: what is typed at a question, on a terminal."""
        for word, value in self.room.fill.items():
            command = command.replace(word, value)
        shell = 'cd %s; . /root/exported; editor() { sed -i -E %s "$1"; }; exec 2>&1; set -e -o pipefail\n' % (ROOT, shlex.quote(edit))
        if STAYS.search(command):
            return self.leave_running(shell, command)
        typed = command if answer is None else "script -qec %s /dev/null <<< %s" % (shlex.quote(command), answer)
        status, out, _ = self.command("bash", "-c", shell + typed + "\nexport -p > /root/exported", seconds=200)
        check((status != 0) == promised.startswith("Error:"), lambda: "%s: exit status %d\n%s%s" % (command, status, out, self.run("journalctl -u trefoil -n 15 -o cat", code=None)))
        check(prints(out, promised), "%s does not print %r:\n%s" % (command, promised, out))
        for token in re.findall(r"^Token: (\S+)", out, re.M):
            self.room.fill["join1..." if token.startswith("join1") else "TOKEN"] = token
        return out

    def leave_running(self, shell, command):
        name = "%s-shell%d" % (self.name, len(self.shells))
        other = Process(self.world, name, self.inside("bash", "-c", "%secho $$ > /root/%s; exec env %s" % (shell, name, command))).spawn()
        self.shells.append(other)
        until(command, lambda: any(words in other.log() for words in UP), 90, (lambda: not other.alive(), other.log))

    def end_running(self):
        """Ctrl-C in the other shells."""
        for other in self.shells:
            if other.alive():
                self.run("kill -INT $(cat /root/%s)" % other.name, code=None)
                other.exit_code(60)


class Room:
    """Machines at one switch: n1 is 10.0.0.1, and so on."""

    def __init__(self, world):
        self.world, self.switch, self.hosts, self.all, self.nets, self.fill = world, Switch(world), {}, [], {}, {}

    def boot(self, n):
        """A new machine; one that had the address is gone for good."""
        name = "n%d" % n
        if name in self.hosts:
            self.hosts[name].off()
        else:
            self.nets[name] = self.switch.plug("10.0.0.%d" % n)
        self.hosts[name] = host = Host(self, name, self.nets[name])
        self.all.append(host)
        return host.boot().prepare()


TYPED = set()  # pages that have a test


def types(name, *paths, limit=400, needs=""):
    """Registers a test that gets a Room and these Pages, and has to type all of their blocks."""
    TYPED.update(paths)

    def mark(function):
        def typing(world):
            needs_machines()
            if SANITIZED:
                raise Skip("the pages install the release build")
            room, pages = Room(world), [Page(path) for path in paths]
            try:
                function(room, *pages)
            finally:
                for host in room.all:
                    host.off()
            for page in pages:
                same("blocks of %s that nobody has typed" % page.path, page.left(), [])
            world.note = "%d blocks" % sum(len(page.typed) for page in pages)
        typing.__module__ = function.__module__
        return test(name, limit=limit, agent=True, cli=True, needs="root systemd " + needs)(typing)
    return mark
