# SPDX-License-Identifier: Apache-2.0
"""Types the commands of the manual on machines with systemd. page_text.py describes the notation of the pages.

- A command must exit with 0, unless the page shows a line that begins with "Error:".
- A token or an ID that a page shows in output is replaced by its real value in later commands. So is TOKEN, by the
  latest join token.
- A command that only reads is repeated until it prints what the page shows, as an operator would repeat it.
- A server or an agent that runs in the foreground gets a shell of its own.

Each test writes what it typed, with the real output, to build/tests/transcripts. With RECORD=1 a test does not fail for
output that differs, so that one run collects all output for a new page.
"""
import contextlib
import shlex

from machine import *
from page_text import PageText, compare

STAYS = re.compile(r"^[^#\n]*\b(trefoil|trefoil agent|trefoil-agent|spire-agent|spire-server) run |/web-server ")
READS = re.compile(r"(trefoil|trefoil-agent|spire-agent|spire-server)( [a-z0-9]+)* "
                   r"(status|show|list|count|explain|healthcheck|fetch|refusals)\b|curl |journalctl |systemctl status ")
UP = "network=tcp", "Starting Workload and SDS APIs", "Starting agent APIs", "ACCEPT"
RECORD = os.environ.get("RECORD") == "1"


class Page(PageText):
    def __init__(self, path, partly=False):
        super().__init__(path, partly)
        self.typed = set()

    def type(self, host, heading, *numbers, **more):
        """Types these console blocks under a heading, counted from 0, or all of them. -> their output"""
        check(heading in self.blocks, "%s has no commands under %r" % (self.path, heading))
        output = ""
        for n in numbers or range(len(self.blocks[heading])):
            self.typed.add((heading, n))
            for command in self.blocks[heading][n]:
                try:
                    output += host.type(command.text, shown=command.output, **more)
                except Fail as e:
                    raise Fail('%s, "%s": %s' % (self.path, heading, e)) from None
        return output

    def left(self, covers=lambda heading: True):
        return [block[0].text for heading, blocks in self.blocks.items() for n, block in enumerate(blocks)
                if covers(heading) and (heading, n) not in self.typed]


def prints(out, expected):
    parts = (re.escape(" ".join(part.split())) for part in expected.split("..."))
    return re.search(".*".join(parts), " ".join(out.split()))


class Host(Machine):
    """A machine with root's shell in a clone of the sources, and with SPIRE's agent."""

    def __init__(self, room, name, net):
        super().__init__(room.world, "%s-%d" % (name, len(room.all)), net)
        self.room, self.shells = room, []

    def prepare(self):
        self.run("touch /root/exported; ln -s %s /usr/local/bin/spire-agent" % STOCK_AGENT)
        self.run("echo nameserver 127.0.0.1 > /etc/resolv.conf")
        self.write("/etc/hosts", "127.0.0.1 localhost\n10.0.0.1 a.example.com\n10.0.0.2 b.example.com\n" +
                   "".join("10.0.0.%d spire.example.org\n" % n for n in (1, 2, 3)))
        return self

    def write(self, path, text):
        self.run("cd %s; mkdir -p $(dirname %s); printf %%s %s > %s" % (ROOT, path, shlex.quote(text), path))

    def carry(self, path, to):
        self.run("cd %s; tar -cPf %s/carried %s" % (ROOT, self.world.dir, path))
        to.run("cd %s; tar -xPf %s/carried" % (ROOT, self.world.dir))

    def type(self, command, expected="", edit="", answer=None, shown=(), fails=False):
        """Types a command, and returns its output. Exported variables last until the next command.

        expected: text that the output must have, digits included; "..." stands for any text
        edit: what the operator does in `editor`, as a sed script
        answer: what the operator types at a prompt; the command then runs on a terminal
        shown: the lines of output on the page
        fails: the command must exit with another status than 0
        """
        for word in sorted(self.room.fill, key=len, reverse=True):
            command = re.sub(r"(?<![\w$])" + re.escape(word), lambda _: self.room.fill[word], command)
        shell = 'cd %s; . /root/exported; editor() { sed -i -E %s "$1"; }; exec 2>&1; set -e -o pipefail\n' % (
            ROOT, shlex.quote(edit))
        fails = fails or any(line.startswith("Error:") for line in (expected, *shown))
        typed = command if answer is None else "script -qec %s /dev/null <<< %s" % (shlex.quote(command), answer)
        out = problem = ""

        def attempt():
            nonlocal out, problem
            if STAYS.search(command):
                status, out = 0, self.leave_running(shell, command.rstrip(" &"))
            else:
                status, out, _ = self.command("bash", "-c", shell + typed + "\nexport -p > /root/exported", seconds=200)
            missing, values = compare(shown, re.sub(r"\x1b\[[0-9;]*[A-Za-z]", "", out))
            self.room.fill.update(values)
            problem = ("exit status %d" % status if (status != 0) != fails else
                       "it does not print %r" % expected if not prints(out, expected) else
                       "it does not print %r" % missing if missing and not RECORD else "")
            return not problem

        if READS.match(command):
            with contextlib.suppress(Fail):  # the check below reports the last attempt
                until(command, attempt, 30)
        else:
            attempt()
        self.room.transcript.append("[%s] $ %s\n%s" % (self.name, command, out))
        check(not problem, lambda: "%s: %s\n%s%s" % (command, problem, out, self.server_log()))
        for token in re.findall(r"^Token: (\S+)", out, re.M):
            self.room.fill["join1..." if token.startswith("join1") else "TOKEN"] = token
        return out

    def server_log(self):
        return self.run("journalctl -u trefoil -n 15 -o cat", code=None)

    def leave_running(self, shell, command):
        name = "%s-shell%d" % (self.name, len(self.shells))
        script = "%secho $$ > /root/%s; exec env %s" % (shell, name, command)
        other = Process(self.world, name, self.inside("bash", "-c", script)).spawn()
        self.shells.append(other)
        until(command, lambda: any(words in other.log() for words in UP), 90, (lambda: not other.alive(), other.log))
        if command.startswith("trefoil-agent run "):
            # The agent opens its socket before its first sync, and until then the server calls it not connected.
            healthcheck = "bash", "-c", shell + "trefoil-agent healthcheck"
            until("the agent has synced", lambda: self.command(*healthcheck)[0] == 0, 30)
        return other.log()

    def end_running(self):
        """Presses Ctrl-C in the other shells."""
        for other in self.shells:
            if other.alive():
                self.run("kill -INT $(cat /root/%s)" % other.name, code=None)
                other.exit_code(60)


class Room:
    """Machines at one switch: n1 is 10.0.0.1, and so on."""

    def __init__(self, world):
        self.world, self.switch, self.hosts, self.all, self.nets = world, Switch(world), {}, [], {}
        self.fill = {}  # a text in commands -> what is typed in its place
        self.transcript = []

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


TYPED = set()  # the pages that have a test


def write_transcript(name, room):
    directory = os.path.join(ROOT, "build/tests/transcripts")
    os.makedirs(directory, exist_ok=True)
    with open(os.path.join(directory, name + ".txt"), "w") as f:
        f.write("\n".join(room.transcript))


def types(name, *paths, limit=400, needs="", soak=False, covers=lambda heading: True, room_type=Room):
    """Registers a test that gets a Room and these Pages, and must type all of their console blocks.

    covers: selects the headings, if several tests share a page
    """
    TYPED.update(paths)

    def mark(function):
        def typing(world):
            needs_machines()
            if SANITIZED:
                raise Skip("the pages install the release build")
            room, pages = room_type(world), [Page(path) for path in paths]
            try:
                function(room, *pages)
            finally:
                write_transcript(name, room)
                for host in room.all:
                    host.off()
            for page in pages:
                same("blocks of %s that the test has not typed" % page.path, page.left(covers), [])
            world.note = "%d blocks" % sum(len(page.typed) for page in pages)
        typing.__module__ = function.__module__
        return test(name, limit=limit, agent=True, cli=True, needs="root systemd " + needs, soak=soak)(typing)
    return mark
