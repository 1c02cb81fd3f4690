# SPDX-License-Identifier: Apache-2.0
"""The server under the restrictions that deploy/trefoil.service has systemd put on it."""
import json, platform, struct, sys

from cluster import *
from lib import *
from configmap_publisher import read
from registrar import registrar
from s3_mock import S3Mock
from service_user import SERVICE, as_service
from small_kube import Pods

ALLOW, KILL, ERRNO, EPERM, EAFNOSUPPORT = 0x7fff0000, 0x80000000, 0x00050000, 1, 97
X86_64 = 0xc000003e
EXEC, WRITE = 4, 2  # PROT_
FAMILIES = {"AF_UNIX": 1, "AF_INET": 2, "AF_INET6": 10, "AF_NETLINK": 16}
LOGIN = """echo '{"apiVersion": "client.authentication.k8s.io/v1beta1", "status": {"token": "sandboxed"}}' | cat"""

# Becomes the service's user, installs the filter, and then the server.
LAUNCH = """
import ctypes, os, sys
raw, user = bytes.fromhex(sys.argv[1]), int(sys.argv[2])
os.setgroups([]); os.setgid(user); os.setuid(user)
class Program(ctypes.Structure):
    _fields_ = [("n", ctypes.c_ushort), ("code", ctypes.c_char_p)]
libc, program = ctypes.CDLL(None, use_errno=True), Program(len(raw) // 8, raw)
for words in (38, 1, 0, 0, 0), (22, 2, ctypes.byref(program), 0, 0):  # PR_SET_NO_NEW_PRIVS, PR_SET_SECCOMP
    if libc.prctl(*words):
        sys.exit("prctl: " + os.strerror(ctypes.get_errno()))
os.execv(sys.argv[3], sys.argv[3:])
"""


def members(word):
    """The system calls of a set of systemd's, with those of the sets in it."""
    if not word.startswith("@"):
        return {word}
    lines = [line.strip() for line in tool("systemd-analyze", "syscall-filter", word).splitlines()[1:]]
    return set().union(*(members(line) for line in lines if line and line[0] != "#"))


def program(text):
    """What the unit allows, as a filter of the kernel's."""
    allowed = set()
    for words in re.findall("^SystemCallFilter=(.*)", text, re.M):
        calls = set().union(*(members(word) for word in words.lstrip("~").split()))
        allowed = allowed - calls if words[0] == "~" else allowed | calls
    with open("/usr/include/x86_64-linux-gnu/asm/unistd_64.h") as f:
        numbers = {name: int(number) for name, number in re.findall(r"#define __NR_(\w+) (\d+)", f.read())}
    families = [FAMILIES[name] for name in re.search("^RestrictAddressFamilies=(.*)", text, re.M)[1].split()]
    check("MemoryDenyWriteExecute=yes" in text and {"socket", "mmap", "mprotect"} <= allowed, "the unit has changed: this test, too?")

    def load(at):
        return 0x20, 0, 0, at

    def equal(value, no, yes=0):
        return 0x15, yes, no, value

    def end(value):
        return 6, 0, 0, value

    def argument(n):
        return load(16 + 8 * n)
    refuse = end(ERRNO | EPERM)
    code = [load(4), equal(X86_64, 0, 1), end(KILL), load(0)]
    own = {"socket": [argument(0)] + [step for f in families for step in (equal(f, 1), end(ALLOW))] + [end(ERRNO | EAFNOSUPPORT)],
           "mmap": [argument(2), (0x54, 0, 0, EXEC | WRITE), equal(EXEC | WRITE, 1), refuse, end(ALLOW)],
           "mprotect": [argument(2), (0x45, 0, 1, EXEC), refuse, end(ALLOW)]}
    for name, steps in own.items():
        code += [equal(numbers[name], len(steps))] + steps
    for name in sorted(allowed & set(numbers) - set(own)):
        code += [equal(numbers[name], 1), end(ALLOW)]
    return b"".join(struct.pack("=HBBI", *step) for step in code + [refuse])


@test("unit-restrictions", limit=120, needs="root systemd")
def restrictions(w):
    """As the unit's user, with its system calls, address families and memory, a node does all of its work, and nobody gets at its memory."""
    if SANITIZED or os.getuid() != 0 or platform.machine() != "x86_64" or not shutil.which("systemd-analyze"):
        raise Skip("needs root, systemd-analyze and x86-64, and no sanitizer")
    with open(ROOT + "/deploy/trefoil.service") as f:
        raw = program(f.read()).hex()
    pods = Pods(w)  # its kubeconfig gets an exec plugin, which inherits the restrictions
    config = json.loads(read(pods.config))
    config["users"][0]["user"] = {"exec": {"apiVersion": "client.authentication.k8s.io/v1beta1", "command": "sh",
                                           "args": ["-c", LOGIN]}}
    os.chmod(w.write("exec.kubeconfig", json.dumps(config)), 0o644)
    recipient = json.loads(tool(SERVER, "snapshot", "keygen", w.dir + "/backup.key", "-output", "json"))["recipient"]
    os.mkdir(w.dir + "/backups")
    os.chown(w.dir + "/backups", SERVICE, SERVICE)
    destinations = {"local": 'directory = "%s/backups"' % w.dir, "offsite": S3Mock().block()}
    backups = "".join('\nbackup "%s" { recipients = ["%s"] %s }' % (name, recipient, destination)
                      for name, destination in destinations.items())
    n = Node(w, "n1", top=registrar(demo=w.dir + "/exec.kubeconfig") + backups)
    as_service(w, n)
    n.argv = [sys.executable, "-c", LAUNCH, raw, str(SERVICE)] + n.argv[n.argv.index("--") + 1:]
    n.start("-bootstrap")
    (who, agent_id) = w.attest(n, "a")
    create_entry(n, "web", agent_id, OWN_UID)
    n.serves()
    until("the exec plugin's token is used", lambda: any(a[2] == "Bearer sandboxed" for a in pods.asked), 20)
    n.cli("localauthority", "x509", "prepare")
    n.cli("snapshot", "save", w.dir + "/f.snap")
    has("backups", n.cli("snapshot", "backup"), "local, verified", "offsite, verified")
    with open("/proc/%d/status" % n.pid) as f:
        has("the filter", f.read(), "Seccomp:\t2", "NoNewPrivs:\t1")
    with open("/proc/%d/limits" % n.pid) as f:
        has("no core", f.read(), "Max core file size        0                    0 ")
    n.stop()
    n.start()
    n.serves()
    n.stop()
    for phrase in "ermission denied", "not permitted", "Failed to disable core dumps":
        check(phrase not in n.log(), lambda: "refused: " + next(line for line in n.log().splitlines() if phrase in line))
