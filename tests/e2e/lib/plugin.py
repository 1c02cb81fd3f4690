#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""An external plugin for tests, without a package: SPIRE's plugin protocol by hand. usage, by a server: plugin.py TYPE FOLDER [LINE]

FOLDER gets `pid`, and `calls`: each call as a line of JSON. What it finds there goes wrong: `fault` is "KIND METHOD", `start` is "KIND".
KIND is die, fail, deny, invalid, cancel, unavailable, hang, noise or slowN (N seconds).
The METHOD Check is the health check.
LINE is printed in place of the handshake. With $LISTEN_ON_TCP, the plugin listens on a TCP port of that host.

NodeAttestor: the payload is the agent's name; the challenge is its name turned round, and the answer has to be the name again. It asks
AgentStore about the agent, and IdentityProvider who the server is. AgentNodeAttestor is the other side of it, for an agent named "one".
AgentWorkloadAttestor gives each process "uid:" and its user.
KeyManager and UpstreamAuthority keep P-256 keys in FOLDER. If FOLDER has `roots`, the UpstreamAuthority streams the PEM
files that `roots` names as its bundle.
CredentialComposer adds the extension in FOLDER/extension to a CA, if that file exists.
BundlePublisher and Notifier post each request to the HOST:PORT in FOLDER/destination, if that file exists.
"""
import base64, http.client, json, os, re, signal, socket, struct, subprocess, sys, threading, time

sys.dont_write_bytecode = True
HERE = os.path.dirname(os.path.abspath(__file__))
sys.path[:0] = [HERE, os.path.join(HERE, "..", "..", "golden")]
import h2, wire

SCHEMA = """
ConnInfo: 1 service_id int32; 2 network string; 3 address string
Init: 1 host_service_names []string
Inited: 1 plugin_service_names []string
Core: 1 trust_domain string
Configure: 1 core_configuration Core; 2 hcl_configuration string
Validated: 1 valid bool; 2 notes []string
Attest: 1 payload string; 2 challenge_response string
Challenge: 1 challenge string
Aided: 1 payload string; 2 challenge_response string
Attributes: 1 spiffe_id string; 2 selector_values []string; 3 can_reattest bool
Attested: 1 challenge string; 2 agent_attributes Attributes
Process: 1 pid int32
Values: 1 values []string
Stored: 1 spiffe_id string; 2 cert_chain []bytes; 3 private_key bytes; 4 bundle []bytes; 5 expires_at int64
Roots: 1 key string; 2 value bytes
Put: 1 svid Stored; 2 metadata []string; 3 federated_bundles []Roots
Count: 1 key []string
AgentInfo: 1 agent_id string
Identity: 1 cert_chain []bytes; 2 private_key bytes
Identities: 1 identity Identity; 2 bundle Bundle
Bundled: 1 bundle Bundle
Notified: 1 bundle_updated Bundled
Advised: 1 bundle_loaded Bundled
ExtraName: 1 oid string; 2 string_value string
Name: 1 country []string; 2 organization []string; 3 organizational_unit []string; 4 locality []string; 8 serial_number string; 9 common_name string; 10 extra_names []ExtraName
Extension: 1 oid string; 2 value bytes; 3 critical bool
X509: 1 subject Name; 2 names []string; 3 extra_extensions []Extension
ComposeX509: 1 attributes X509; 2 spiffe_id string; 3 public_key bytes
Value: 2 number_value double; 3 string_value string; 4 bool_value bool; 5 struct_value Struct; 6 list_value List
Field: 1 key string; 2 value Value
Struct: 1 fields []Field
List: 1 values []Value
Claims: 1 claims Struct
ComposeJWT: 1 attributes Claims; 2 spiffe_id string
PublicKey: 1 id string; 2 type int32; 3 pkix_data bytes; 4 fingerprint string
Generated: 1 public_key PublicKey
PublicKeys: 1 public_keys []PublicKey
Sign: 1 key_id string; 2 data bytes
Signed: 1 signature bytes; 2 key_fingerprint string
Mint: 1 csr bytes
Minted: 1 x509_ca_chain []X509Certificate; 2 upstream_x509_roots []X509Certificate
Listed: 1 upstream_x509_roots []X509Certificate
"""
for line in SCHEMA.split("\n"):
    name, _, fields = line.partition(":")
    if name:
        wire.MESSAGES[name] = [(int(n), f, t) for n, f, t in (x.split() for x in fields.split(";"))]
HOST = "spire.hostservice.server."
wire.METHODS["GetAgentInfo"] = (HOST + "agentstore.v1.AgentStore/GetAgentInfo", "AgentInfo", "Empty")
wire.METHODS["FetchX509Identity"] = (HOST + "identityprovider.v1.IdentityProvider/FetchX509Identity", "Empty", "Identities")
wire.METHODS["SetGauge"] = ("spire.hostservice.common.metrics.v1.Metrics/SetGauge", "Count", "Empty")

# method -> its request, its answer
METHODS = {"Init": ("Init", "Inited"), "Deinit": ("Empty", "Empty"), "Configure": ("Configure", "Empty"), "Validate": ("Configure", "Validated"),
           "Attest": ("Attest", "Attested"), "AidAttestation": ("Challenge", "Aided"),
           "AttestWorkload": ("Process", "Values"), "PutX509SVID": ("Put", "Empty"), "DeleteX509SVID": ("Values", "Empty"),
           "PublishBundle": ("Bundled", "Empty"), "Notify": ("Notified", "Empty"),
           "NotifyAndAdvise": ("Advised", "Empty"), "StartStream": ("ConnInfo", "ConnInfo"), "StreamStdio": ("Empty", "Empty"),
           "Shutdown": ("Empty", "Empty"), "ComposeServerX509CA": ("ComposeX509", "ComposeX509"),
           "ComposeWorkloadX509SVID": ("ComposeX509", "ComposeX509"),
           "ComposeWorkloadJWTSVID": ("ComposeJWT", "ComposeJWT"),
           "GenerateKey": ("PublicKey", "Generated"), "GetPublicKeys": ("Empty", "PublicKeys"),
           "SignData": ("Sign", "Signed"), "MintX509CAAndSubscribe": ("Mint", "Minted"),
           "SubscribeToLocalBundle": ("Empty", "Listed")}
SIDE, TYPE, FOLDER = "agent" if sys.argv[1].startswith("Agent") else "server", sys.argv[1].replace("Agent", ""), sys.argv[2]


class Refused(Exception):
    """code, text"""


def log(level, text, **more):
    print(json.dumps({"@level": level, "@message": text, "@timestamp": "2026-01-01T00:00:00Z", **more}), file=sys.stderr, flush=True)


def found(name):
    try:
        with open(os.path.join(FOLDER, name), encoding="utf-8") as f:
            return f.read().split()
    except FileNotFoundError:
        return []


def go_wrong(kind):
    if kind == "die":
        os.kill(os.getpid(), signal.SIGKILL)
    if kind == "hang":
        time.sleep(10000)
    while kind == "hold" and found("fault")[:1] == ["hold"]:
        time.sleep(0.02)
    if kind.startswith("slow"):
        time.sleep(float(kind[4:]))
    if kind == "unavailable":
        raise Refused(14, "it is told to be unavailable")
    if kind == "noise":
        os.write(2, b"[WARN] some text\n{\"@message\":7}\n{not json\n\xff\xfe\n" + b"x" * 100000 + b"\n[1,2]\n\n\n")
        os.write(1, b"y" * 200000 + b"\n")
    if kind == "cancel":
        raise Refused(1, "the plugin canceled the call")
    if kind == "invalid":
        raise Refused(3, "the service has failed")
    if kind == "deny":
        raise Refused(7, "it is told to deny")
    if kind == "fail":
        raise Refused(13, "it is told to fail")


def openssl(*args, data=""):
    """Runs in FOLDER. Input and output are in base64, like the bytes of messages."""
    done = subprocess.run(["openssl", *args], input=base64.b64decode(data), cwd=FOLDER, capture_output=True, check=True)
    return base64.b64encode(done.stdout).decode()


def public_key(name):
    der = openssl("pkey", "-in", name + ".key", "-pubout", "-outform", "DER")
    return {"id": name, "type": 1, "pkix_data": der, "fingerprint": name}


class Call:
    """One stream: its messages come by `recv`, each call in a thread of its own."""

    def __init__(self, link, stream, path):
        self.link, self.stream, self.method = link, stream, path.replace("WorkloadAttestor/Attest", "/AttestWorkload").rsplit("/", 1)[-1]
        self.raw, self.ended, self.answered, self.changed = b"", False, False, threading.Condition()

    def recv(self):
        with self.changed:
            while not self.ended and (len(self.raw) < 5 or len(self.raw) < 5 + struct.unpack(">I", self.raw[1:5])[0]):
                self.changed.wait()
            if len(self.raw) < 5:
                return None
            size = struct.unpack(">I", self.raw[1:5])[0]
            raw, self.raw = self.raw[5:5 + size], self.raw[5 + size:]
        value = wire.decode(METHODS[self.method][0], raw)
        fault = found("fault")  # first: a test that has seen the call may set the next fault
        with open(os.path.join(FOLDER, "calls"), "a", encoding="utf-8") as f:
            f.write(json.dumps([self.method, value]) + "\n")
        if self.method in fault[1:]:
            go_wrong(fault[0])
        return value

    def send(self, value):
        head = b""
        if not self.answered:
            head = h2.frame(h2.HEADERS, h2.END_HEADERS, self.stream, wire.hpack_write([(":status", "200"), ("content-type", "application/grpc")]))
        self.answered = True
        self.link.send(head + h2.frame(h2.DATA, 0, self.stream, h2.message(wire.encode(METHODS[self.method][1], value))))

    def finish(self, code=0, text=""):
        first = [] if self.answered else [(":status", "200"), ("content-type", "application/grpc")]
        block = wire.hpack_write(first + [("grpc-status", str(code)), ("grpc-message", text[:120])])
        self.link.send(h2.frame(h2.HEADERS, h2.END_HEADERS | h2.END_STREAM, self.stream, block))

    def run(self):
        try:
            if self.method == "Check" and "Check" in found("fault"):
                go_wrong("hang")
            if self.method not in METHODS or not hasattr(Plugin, self.method):
                raise Refused(12, "unknown method " + self.method)
            getattr(Plugin, self.method)(self)
            self.finish()
        except Refused as e:
            self.finish(*e.args)
        except OSError:
            pass  # the server has gone


class Plugin:
    host, config, has_host = None, None, threading.Event()

    def StreamStdio(call):
        call.recv()
        threading.Event().wait()

    def StartStream(call):
        Plugin.host = call.recv()["address"]
        Plugin.has_host.set()
        call.recv()

    def Init(call):
        call.recv()
        call.send({"plugin_service_names": ["spire.plugin.%s.%s.v1.%s" % (SIDE, TYPE.lower(), TYPE), "spire.service.common.config.v1.Config"]})

    def Configure(call):
        value = call.recv()
        if "refuse" in value.get("hcl_configuration", ""):
            raise Refused(3, "plugin_data says so")
        Plugin.config = value
        call.send({})

    def Validate(call):
        text = call.recv().get("hcl_configuration", "")
        for key, path in re.findall(r'(created|read)_(?:file|path)"?\s*[=:]\s*"(.*?)"', text):
            try:
                open(path, "a" if key == "created" else "r").close()
            except OSError as error:
                return call.send({"valid": False, "notes": ["open %s: %s" % (path, error.strerror.lower())]})
        refused = "refuse" in text
        call.send({"valid": not refused, "notes": ["plugin_data says so"] if refused else []})

    def Deinit(call):
        call.recv()
        call.send({})

    def Shutdown(call):
        call.recv()
        os._exit(0)

    def ask(method, value):
        Plugin.has_host.wait()  # each call has a thread, and the one that brings the address may be late
        link = wire.Connection(Plugin.host)
        try:
            return link.call(method, [value])
        finally:
            link.close()

    def Attest(call):
        name = call.recv()["payload"]
        call.send({"challenge": name[::-1]})
        if (call.recv() or {}).get("challenge_response") != name:
            raise Refused(7, "own: this is not " + name)
        agent = "spiffe://%s/spire/agent/own/%s" % (Plugin.config["core_configuration"]["trust_domain"], name)
        known = Plugin.ask("GetAgentInfo", {"agent_id": agent})[1] == 0
        once = "trust_on_first_use" in Plugin.config.get("hcl_configuration", "")
        if once and known:
            raise Refused(7, "attestation data has already been used to attest an agent")
        who = Plugin.ask("FetchX509Identity", {})[0]
        selectors = ["name:" + name, "known:%d" % known, "certificates:%d" % len(who[0]["identity"]["cert_chain"])]
        call.send({"agent_attributes": {"spiffe_id": agent, "selector_values": selectors, "can_reattest": not once}})

    def AidAttestation(call):
        call.send({"payload": "two" if "second_instance" in Plugin.config.get("hcl_configuration", "") else "one"})
        call.send({"challenge_response": call.recv()["challenge"][::-1]})
        call.recv()

    def AttestWorkload(call):
        uid = os.stat("/proc/%d" % call.recv()["pid"]).st_uid
        Plugin.ask("SetGauge", {"key": ["own", "asked"]})
        call.send({"values": ["uid:%d" % uid]})

    def PublishBundle(call):
        request = call.recv()
        for address in found("destination"):
            link = http.client.HTTPConnection(address)
            link.request("POST", "/", json.dumps(request))
            if link.getresponse().status != 200:
                raise Refused(4, "the destination has timed out")
        call.send({})

    Notify = NotifyAndAdvise = PutX509SVID = DeleteX509SVID = PublishBundle

    def GenerateKey(call):
        name = call.recv()["id"]
        openssl("genpkey", "-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-256", "-out", name + ".key")
        call.send({"public_key": public_key(name)})

    def GetPublicKeys(call):
        call.recv()
        call.send({"public_keys": [public_key(name[:-4]) for name in os.listdir(FOLDER) if name.endswith(".key")]})

    def SignData(call):
        request = call.recv()
        signature = openssl("pkeyutl", "-sign", "-inkey", request["key_id"] + ".key", data=request["data"])
        call.send({"signature": signature, "key_fingerprint": request["key_id"]})

    def MintX509CAAndSubscribe(call):
        csr = call.recv()["csr"]
        if not found("root.pem"):
            openssl("req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "9",
                    "-subj", "/CN=root", "-keyout", "root.key", "-out", "root.pem")
        ca = openssl("req", "-inform", "DER", "-in", "/dev/stdin", "-CA", "root.pem", "-CAkey", "root.key",
                     "-days", "2", "-copy_extensions", "copy", "-addext", "keyUsage=critical,keyCertSign,cRLSign",
                     "-outform", "DER", data=csr)
        root = openssl("x509", "-in", "root.pem", "-outform", "DER")
        call.send({"x509_ca_chain": [{"asn1": ca}], "upstream_x509_roots": [{"asn1": root}]})
        call.recv()
        threading.Event().wait()  # a subscription: it stays open and silent

    def SubscribeToLocalBundle(call):
        if not found("roots"):
            raise Refused(12, "unknown method " + call.method)
        sent = None
        while True:
            names = found("roots")
            if names != sent:
                roots = [{"asn1": openssl("x509", "-in", name, "-outform", "DER")} for name in names]
                call.send({"upstream_x509_roots": roots})
                sent = names
            time.sleep(0.05)

    def ComposeServerX509CA(call):
        attributes = call.recv()["attributes"]
        extra = [json.load(open(FOLDER + "/extension"))] if os.path.exists(FOLDER + "/extension") else []
        call.send({"attributes": dict(attributes, names=["1.2.3.7"], extra_extensions=extra)})

    def ComposeWorkloadX509SVID(call):
        attributes = call.recv()["attributes"]
        name = dict(attributes["subject"], organizational_unit=["composed"], extra_names=[{"oid": "1.2.3.5", "string_value": "more"}])
        hello = {"oid": "1.2.3.6", "value": "DAVoZWxsbw=="}  # a UTF8String
        call.send({"attributes": dict(attributes, subject=name, extra_extensions=[hello])})

    def ComposeWorkloadJWTSVID(call):
        claims = call.recv()["attributes"]["claims"]
        team = {"list_value": {"values": [{"string_value": "a"}, {"number_value": 1.5}, {"struct_value": {"fields": [{"key": "b", "value": {"bool_value": True}}]}}]}}
        call.send({"attributes": {"claims": {"fields": claims["fields"] + [{"key": "team", "value": team}]}}})


class Link:
    def __init__(self, sock):
        self.sock, self.lock, self.calls, self.hpack = sock, threading.Lock(), {}, wire.HpackReader()

    def send(self, raw):
        with self.lock:
            self.sock.sendall(raw)

    def receive(self, size):
        out = b""
        while len(out) < size:
            part = self.sock.recv(size - len(out))
            if not part:
                raise ConnectionError
            out += part
        return out

    def serve(self):
        self.receive(len(h2.PREFACE))
        self.send(h2.settings(window=1 << 24))
        while True:
            head = self.receive(9)
            kind, flags, stream = head[3], head[4], struct.unpack(">I", head[5:])[0]
            payload = self.receive(int.from_bytes(head[:3], "big"))
            if kind in (h2.SETTINGS, h2.PING) and not flags & h2.ACK:
                self.send(h2.frame(kind, h2.ACK, 0, payload if kind == h2.PING else b""))
            if kind == h2.HEADERS:
                call = self.calls[stream] = Call(self, stream, dict(self.hpack.read(payload))[":path"])
                threading.Thread(target=call.run, daemon=True).start()
            if kind == h2.DATA and payload:
                self.send(h2.frame(h2.WINDOW, 0, 0, struct.pack(">I", len(payload))))
            if kind in (h2.HEADERS, h2.DATA, h2.RST):
                call = self.calls[stream]
                with call.changed:
                    call.raw += payload if kind == h2.DATA else b""
                    call.ended = call.ended or kind == h2.RST or bool(flags & h2.END_STREAM)
                    call.changed.notify()


def serve(sock):
    with sock:
        try:
            Link(sock).serve()
        except OSError:
            pass  # the server has closed it


def main():
    if os.environ.get(TYPE) != TYPE:
        sys.exit("this is a plugin: a server starts it")
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    with open(os.path.join(FOLDER, "pid"), "w", encoding="utf-8") as f:
        f.write(str(os.getpid()))
    log("info", "begun", descriptors=sorted(int(n) for n in os.listdir("/proc/self/fd"))[:-1])
    go_wrong((found("start") or [""])[0])
    if len(sys.argv) > 3:
        print(sys.argv[3], flush=True)
        time.sleep(10000)
    path = os.path.join(os.environ.get("PLUGIN_UNIX_SOCKET_DIR", FOLDER), "own%d" % os.getpid())
    host = os.environ.get("LISTEN_ON_TCP")
    with socket.socket(socket.AF_INET if host else socket.AF_UNIX) as listener:
        listener.bind((host, 0) if host else path)
        listener.listen()
        address = "tcp|%s:%d" % (host, listener.getsockname()[1]) if host else "unix|" + path
        print("1|1|%s|grpc|" % address, flush=True)
        while True:
            threading.Thread(target=serve, args=[listener.accept()[0]], daemon=True).start()


if __name__ == "__main__":
    main()
