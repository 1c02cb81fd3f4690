# SPDX-License-Identifier: Apache-2.0
"""The key process: the server's memory has no CA key, and the node survives the process's death or hang."""
import base64
import concurrent.futures
import json
import os
import random
import re
import signal
import socket
import threading

from cluster import Cluster
from encrypted_keys import authorities, keygen, read, with_key
from key_process import (RESTARTED, back_up, jwt_signer, key_process, replace_key_process, rotate, signs, upstream,
                         verify)
from lib import TD, Skip, check, create_entry, descendants, free_port, has, run, same, test, tool, until
from plugin_faults import HEALTH, METRICS, edit_config, page
from s3_mock import QUIET
from shared_settings import make_pki, refused

NEVER_RESTART = {"TREFOIL_SET": "keys.missed_pings=100000"}


# --- memory ---

def memory_of(pid):
    """All writable memory, without the huge shadow regions of a sanitizer."""
    with open("/proc/%d/mem" % pid, "rb", 0) as memory:
        for line in read("/proc/%d/maps" % pid).decode().splitlines():
            start, end = (int(address, 16) for address in line.split()[0].split("-"))
            if line.split()[1].startswith("rw") and end - start <= 256 << 20:
                try:
                    yield os.pread(memory.fileno(), end - start, start)
                except OSError:  # unmapped meanwhile
                    continue


def forms_of(text):
    """The private number of a base64 PKCS #8 EC key: as in the file, as DER, and as OpenSSL computes with it."""
    der = base64.b64decode(text)
    at = der.index(b"\x02\x01\x01\x04") + 5
    number = der[at:at + der[at - 1]]
    return [text[68:88].encode(), number[16:], number[:16][::-1]]  # free() overwrites the first 16 bytes


def secrets_of(server, pki, identity):
    stored = json.loads(tool("age", "-d", "-i", identity, server.data + "/keys.json"))["keys"]
    stored["upstream"] = "".join(read(pki + "/ca.key").decode().split("-----")[2].split())
    text = read(identity).split()[-1]
    bits = "".join("{:05b}".format(b"QPZRY9X8GF2TVDW0S3JN54KHCE6MUA7L".index(c)) for c in text[16:-6])
    raw = int(bits[:256], 2).to_bytes(32, "big")
    return {"encryption": [text[16:], raw[16:31]], **{name: forms_of(key) for name, key in stored.items()}}


def found_in(pid, secrets):
    return {name for region in memory_of(pid) for name, forms in secrets.items() if any(f in region for f in forms)}


@test("key-process-memory", needs="age")
def memory(w):
    """Only the key process has the keys. Without that process, the same search finds them in the server."""
    if os.geteuid() != 0:
        raise Skip("reading the memory of the processes needs root")
    pki, (identity, _), (backup_key, recipient) = make_pki(w), keygen(w, "keys.key"), keygen(w, "backup.key")
    backups = 'backup "local" { directory = "%s/backups" recipients = ["%s"] }' % (w.dir, recipient)
    with open(pki + "/root.crt", "ab") as roots:  # the server must not read even the certificates
        roots.write(read(pki + "/ca.key"))
    s = with_key(w.server(plugins=upstream(pki), top=backups), identity).start()
    for interrupt in lambda: None, lambda: replace_key_process(s), lambda: (s.kill(), s.start()):
        interrupt()
        signs(w, s)
        rotate(s)
        signs(w, s)
        check(re.search("Keys *: match", back_up(s, w.dir + "/backups", backup_key)), "the backup lacks the keys")
        secrets, holder = secrets_of(s, pki, identity), key_process(s)
        same("the number of secrets", len(secrets), 6)
        for pid in [s.child.pid] + descendants(s.child.pid):
            same("secrets in %s" % read("/proc/%d/comm" % pid), found_in(pid, secrets),
                 set(secrets) if pid == holder else set())
    locked = re.search(r"\[heap\].*?VmFlags:([^\n]*)", read("/proc/%d/smaps" % holder).decode(), re.S)[1]
    check("lo" in locked.split(), "the heap of the key process is not locked")
    check(re.search(rb"core file size +0 +0", read("/proc/%d/limits" % holder)), "the key process can dump core")
    s.stop()
    edit_config(s, "server {", "server { key_process = false ")
    signs(w, s.start())
    same("secrets in a server without a key process", found_in(s.pid, secrets), set(secrets))


# --- failures ---

def survives_kills(w, s):
    """Kills the key process at random moments while the server rotates and signs."""
    done, pauses = threading.Event(), random.Random(1)

    def keep_killing():
        while not done.wait(pauses.uniform(0, 0.03)):
            replace_key_process(s)
            progress.wait()
            progress.clear()

    progress, killer = threading.Event(), threading.Thread(target=keep_killing)
    killer.start()
    try:
        for _ in range(8):
            rotate(s)
            signs(w, s)
            progress.set()
    finally:
        done.set()
        progress.set()
        killer.join()
    before = authorities(s)
    replace_key_process(s)
    signs(w, s)
    same("the authorities", authorities(s), before)
    return before


@test("key-process-killed", slow=True)
def killed(w):
    port = free_port()
    s = w.server(plugins=upstream(make_pki(w)), top=METRICS % port).start()
    before = survives_kills(w, s)
    restarts = re.search(r"^trefoil_key_process_restarts_total\S* (\d+)", page(port, "/metrics")[1], re.M)[1]
    same("the metric", int(restarts), s.log().count(RESTARTED))
    s.kill()
    same("the authorities after a kill of the server", authorities(s.start()), before)
    rotate(s)  # after a kill, a new key can keep its temporary ID until the next write of the file
    same("the stored keys", sorted(json.loads(read(s.data + "/keys.json"))["keys"]),
         ["JWT-Signer-A", "JWT-Signer-B", "x509-CA-A", "x509-CA-B"])


@test("key-process-killed-memory", slow=True)
def killed_memory(w):
    s = w.server()
    edit_config(s, 'KeyManager "disk".*', 'KeyManager "memory" { plugin_data {} }')
    survives_kills(w, s.start())


@test("key-process-hung")
def hung(w):
    """A single server restarts the process, and the waiting call succeeds. A hung process does not delay a stop."""
    s = w.server(env={"TREFOIL_SET": "keys.missed_pings=3"}).start()
    os.kill(key_process(s), signal.SIGSTOP)
    signs(w, s)
    has("the log", s.log(), "the key process does not respond")
    os.kill(key_process(s), signal.SIGSTOP)
    has("a call without a signature", s.cli("entry", "count"), "0")
    same("exit status", s.stop(), 0)


@test("key-process-lost-file")
def lost_file(w):
    """A replacement cannot load the keys. The server says so, creates no new CA, and recovers with the file."""
    port = free_port()
    s = w.server(top=HEALTH % port).start()
    before = authorities(s)
    os.rename(s.data + "/keys.json", w.dir + "/moved")
    os.kill(key_process(s), signal.SIGKILL)
    until("/ready names the cause", lambda: "put the file back" in page(port, "/ready")[1], 20)
    until("status names the cause", lambda: "key process cannot restart" in s.cli("status", code=None)[1], 20)
    os.rename(w.dir + "/moved", s.data + "/keys.json")
    until("the server is ready", lambda: page(port, "/ready")[0] == 200, 20)
    signs(w, s)
    same("the authorities", authorities(s), before)


@test("key-process-other-inputs")
def other_inputs(w):
    """A replacement does not need a piped encryption key again, and reports a lost upstream key at once."""
    pki, (identity, _) = make_pki(w), keygen(w, "keys.key")
    s = with_key(w.server(plugins=upstream(pki)), "/dev/stdin")
    s.argv[:0] = ["bash", "-c", 'exec "$@" < <(cat "$0")', identity]
    s.start()
    os.rename(pki + "/ca.key", pki + "/moved")
    replace_key_process(s)
    signs(w, s)
    until("status names the file", lambda: pki + "/ca.key" in s.cli("status"), 20)
    s.cli("status", "-check", code=3)
    os.rename(pki + "/moved", pki + "/ca.key")
    rotate(s)
    s.cli("status", "-check")


def batch_signer(w, server):
    """-> a function that checks a batch which exceeds one request to the key process, and has refused items"""
    agent, agent_id = w.attest(server, "agent")
    ids = [create_entry(server, "%d" % n, agent_id, "unix:uid:1") for n in range(3)]
    csr, refused = w.csr("workload")[0], (0, 2, 70, 74)
    params = [{"entry_id": ids[i % 3], "csr": "AAAA" if i in refused else csr} for i in range(75)]

    def sign():
        results = server.call("SVID.BatchNewX509SVID", {"params": params}, agent)["results"]
        same("the results", [r["svid"]["id"]["path"] if "svid" in r else r["status"]["message"][:13] for r in results],
             ["malformed CSR" if i in refused else "/%d" % (i % 3) for i in range(75)])
        for i in 1, 3, 66, 67, 73:
            chain = w.save_chain("item", results[i]["svid"]["cert_chain"])
            verify(w, server, chain)
            has("the certificate", tool("openssl", "x509", "-text", "-in", chain), "spiffe://%s/%d" % (TD, i % 3))
    return sign


@test("key-process-cluster", slow=True)
def cluster(w):
    """Other members sign for a node whose key process hangs, and `status` names the process."""
    c = Cluster(w, env=NEVER_RESTART, steady=True)
    sick, other = c.nodes[:2]
    until("another member signs", lambda: other.cli("localauthority", "jwt", "show", code=None)[0] == 0 and
          jwt_signer(other) != jwt_signer(sick), 30)
    sign_batch, own = batch_signer(w, sick), jwt_signer(sick)
    sign_batch()
    os.kill(key_process(sick), signal.SIGSTOP)
    until("status names the process",
          lambda: "n1 has been waiting for its key process" in other.cli("status", code=None)[1], 20)
    sign_batch()
    check(jwt_signer(sick) != own, "the sick node has signed")
    replace_key_process(sick)
    until("the node signs again", lambda: jwt_signer(sick) == own, 20)


@test("key-process-concurrent", slow=True)
def concurrent_calls(w):
    """Calls that share a request to the key process each get their own signature."""
    s = w.server(env=NEVER_RESTART).start()
    requests = [{"csr": w.csr("w%d" % n, "spiffe://%s/%d" % (TD, n))[0]} for n in range(12)]
    os.kill(key_process(s), signal.SIGSTOP)
    with concurrent.futures.ThreadPoolExecutor(len(requests)) as pool:
        answers = pool.map(lambda request: s.call("SVID.MintX509SVID", request), requests)
        until("signing has stalled", lambda: "does not sign" in s.log(), 10)
        os.kill(key_process(s), signal.SIGCONT)
        for answer in answers:
            verify(w, s, w.save_chain("minted", answer["svid"]["cert_chain"]))


# --- shared settings ---

def follow_advice(text):
    status, _, err = run(["sh", "-c", re.search(r"echo \S+ >> \S+", text)[0]])
    same("the advice: " + err, status, 0)


@test("key-process-ca-ttl")
def ca_ttl(w):
    """The shared settings alone cannot make the upstream CA sign for longer than a week."""
    def days_of_new_ca():
        rotate(s)
        return round((int(s.active_authority()["expires_at"]) - first_end) / 86400) + 1

    s = w.server(plugins=upstream(make_pki(w))).start()
    first_end = int(s.active_authority()["expires_at"])
    _, out, err = s.cli("settings", "set", "server.ca_ttl=2400h", code=None)
    same("days", days_of_new_ca(), 7)
    follow_advice(out + err)
    same("days after the approval", days_of_new_ca(), 100)


@test("key-process-check-is-confined")
def check_is_confined(w):
    """The check of new settings connects to a proposed S3 endpoint, so it has the limits of a server."""
    s = w.server(env=dict(QUIET, AWS_ACCESS_KEY_ID="a", AWS_SECRET_ACCESS_KEY="b")).start()
    with socket.create_server(("127.0.0.1", 0)) as endpoint, concurrent.futures.ThreadPoolExecutor(1) as pool:
        endpoint.settimeout(60)
        done = pool.submit(refused, s, "snapshot", "schedule", "s3://backups", "-region", "r", "-identity",
                           w.dir + "/key", "-endpoint", "http://127.0.0.1:%d" % endpoint.getsockname()[1])
        with endpoint.accept()[0]:
            limits = [re.findall(rb"(?:NoNewPrivs|Seccomp).*", read("/proc/%d/status" % pid))
                      for pid in descendants(s.child.pid, "trefoil-server")]
            same("the limits of the check", limits[1:], limits[:1])
            same("key processes", len(descendants(s.child.pid, "trefoil-keys")), 2)
        has("the error", done.result(), "nothing was changed")


ENDPOINT = "server.federation.bundle_endpoint.profile.https_web.serving_cert_file."
FEDERATED = "server.federation.federates_with.other.test."
UPSTREAM = "plugins.UpstreamAuthority.disk.plugin_data."
X509POP = "plugins.NodeAttestor.x509pop.plugin_data."


@test("key-process-check-quotes-no-key", slow=True)
def check_quotes_no_key(w):
    """A compromised server can name a key file in each setting that takes a path, and reads the check's errors."""
    pki, (identity, _) = make_pki(w), keygen(w, "keys.key")
    s = w.server().start()
    pair = {"cert_file_path": pki + "/ca.crt", "key_file_path": pki + "/ca.key"}
    blocks = {
        ENDPOINT: pair,
        UPSTREAM: dict(pair, bundle_file_path=pki + "/root.crt"),
        X509POP: {"ca_bundle_path": pki + "/root.crt"},
        FEDERATED: {"bootstrap_bundle_path": pki + "/root.crt", "bundle_endpoint_url": "https://127.0.0.1:1",
                    "bundle_endpoint_profile.https_spiffe.endpoint_spiffe_id": "spiffe://other.test/server"},
    }
    cases = [(block, key) for block, keys in blocks.items() for key in keys if key.endswith("_path")]
    bare_identity = w.write("bare.key", read(identity).split()[-1].decode())
    for path in s.data + "/keys.json", bare_identity, make_pki(w, "other") + "/ca.key":
        secret = re.search(r"[\w+/]{40,}", read(path).decode())[0]
        for block, key in cases:
            settings = ["%s%s=%s" % (block, *item) for item in {**blocks[block], key: path}.items()]
            text = "".join(s.cli("settings", "set", *settings, code=None)[1:])
            check(re.search("(unable to|failed to|Cannot) load", text), "the check did not read the file: " + text)
            check(not any(secret[at:at + 6] in text for at in range(len(secret) - 5)), "a key is quoted: " + text)
