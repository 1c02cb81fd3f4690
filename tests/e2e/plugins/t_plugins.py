# SPDX-License-Identifier: Apache-2.0
"""External plugins: started, asked, killed, and what they do wrong. The plugin is plugin.py."""
import hashlib, json, os, re, signal, threading, time, urllib.request

from lib import *
from plugins import PLUGIN, Plugin, alive, attest


@test("plugin-attests")
def attests(w):
    """An agent attests by a plugin, which asks the server in between; it inherits nothing, and nothing of it is left."""
    plugin, folder = Plugin(w), w.dir + "/tmp"
    os.mkdir(folder)
    s = w.server(plugins=plugin.block, env={"TMPDIR": folder}).start()
    answers, code, text = attest(w, s, "one")
    same("the code, " + text, code, 0)
    same("the agent", answers[-1]["result"]["svid"]["id"]["path"], "/spire/agent/own/one")
    for known in "01":
        selectors = {x["value"] for a in s.call("Agent.ListAgents")["agents"] for x in a["selectors"]}
        same("selectors", selectors, {"name:one", "known:" + known, "certificates:1"})
        same("again", attest(w, s, "one")[1], 0)
    same("a wrong answer", attest(w, s, "two", "three")[1:], (7, "nodeattestor(own): this is not two"))
    configured = plugin.calls("Configure")
    same("plugin_data", configured, [{"core_configuration": {"trust_domain": TD}, "hcl_configuration": " # a comment\n  anything = true "}])
    has("the log", s.log(), 'msg=begun descriptors="[0,1,2]" external=true plugin_name=own plugin_type=NodeAttestor subsystem_name=own.plugin.py')
    pid = plugin.pid
    same("exit status", s.stop(), 0)
    check(not alive(pid), "the plugin outlives the server")
    same("it was told to end", len(plugin.calls("Deinit")), 1)
    same("what is left in $TMPDIR", os.listdir(folder), [])


@test("plugin-stock-agent", agent=True)
def stock_agent(w):
    """A stock agent with a plugin of the same protocol on its side, and a composer at its workloads' SVIDs."""
    composer = Plugin(w, "CredentialComposer", "composer")
    s = w.server(plugins=Plugin(w).block + composer.block).start()
    agent, aid = w.agent(s), Plugin(w, "AgentNodeAttestor", "aid")
    with open(w.dir + "/agent.conf", encoding="utf-8") as f:
        config = f.read()
    w.write("agent.conf", re.sub('NodeAttestor "join_token" .*', lambda _: aid.block.replace('"aid"', '"own"'),
                                 config))
    agent.start()
    s.cli("entry", "create", "-parentID", agent.id(s), "-spiffeID", "spiffe://example.org/web", "-selector", "unix:uid:%d" % os.getuid())
    agent.wait_x509("web")
    same("a token's claim", claims(agent.jwt("x", "web"))["team"][0], "a")
    check("spiffe://example.org/web" in [c["spiffe_id"] for c in composer.calls("ComposeWorkloadX509SVID")], "its X509-SVID was composed")


@test("plugin-killed", limit=180)
def killed(w):
    """A plugin that dies, of a call or by hand, is started again, and who comes meanwhile waits for it."""
    plugin = Plugin(w)
    s = w.server(plugins=plugin.block, env={"TMPDIR": w.dir}).start()
    first = plugin.pid
    os.kill(first, signal.SIGKILL)
    s.wait_log("plugin process exited", 5)  # before that, a call could still reach the dying process
    same("right after the kill", attest(w, s, "one")[1:], (0, ""))
    check(plugin.pid != first, "it is another process")

    plugin.go_wrong("die Attest")
    code, text = attest(w, s, "two")[1:]
    same("a plugin that dies of it", code, 14)
    has("the text", text, "nodeattestor(own): ")
    plugin.go_wrong(None)
    until("it attests again", lambda: attest(w, s, "two")[1] == 0, 20)

    pid, folder = plugin.pid, plugin.folder_of_sockets()
    s.kill()
    until("it ends with its server", lambda: not alive(pid), 5)
    check(os.path.exists(folder), "a server that is killed leaves its sockets")
    s.start()
    check(not os.path.exists(folder), "the next one removes them")


@test("plugin-down", slow=True)
def down(w):
    """One that cannot be started again: who needs it hears at once why, and so does who looks."""
    plugin, port, metrics = Plugin(w), free_port(), free_port()
    s = w.server(plugins=plugin.block, top='health_checks { listener_enabled = true bind_port = "%d" }\n'
                                            "telemetry { Prometheus { port = %d } }" % (port, metrics)).start()

    def page(port, path):
        with urllib.request.urlopen("http://localhost:%d%s" % (port, path), timeout=10) as answer:  # anything but 200 fails
            return answer.read().decode()

    def state():
        return json.loads(s.cli("debug", "tasks", "-output", "json"))["plugins"][0]

    same("it runs", (state()["runs"], state()["pid"], state()["restarts"]), (True, plugin.pid, 0))
    check("plugins" not in page(port, "/ready"), "the page is SPIRE's as long as all is well")
    plugin.go_wrong("die", "start")
    os.kill(plugin.pid, signal.SIGKILL)
    why = "plugin exited before we could connect"
    until("it is given a longer pause", lambda: state()["restarts"] > 2 and why in state()["why"], 60)
    code, text = attest(w, s, "one")[1:]
    same("the code", code, 14)
    has("the text", text, "nodeattestor(own): ", why)
    has("/ready", page(port, "/ready"), '"trefoil.plugins":{"NodeAttestor own":"', why)
    has("the table", s.cli("debug", "tasks"), "not running for", why)
    has("metrics", page(metrics, "/metrics"), 'type="NodeAttestor"} 0', "trefoil_plugin_restarts_total")
    s.serves()
    who, id = w.attest(s, "agent")
    create_entry(s, "web", id, OWN_UID)
    has("explain", s.cli("explain", "-spiffeID", "spiffe://example.org/web"),
        'NodeAttestor "own" is not running on this server', why)
    plugin.go_wrong(None, "start")
    until("it runs again", lambda: state()["runs"], 60)
    same("an agent attests", attest(w, s, "one")[1:], (0, ""))


@test("plugin-reconfigured")
def reconfigured(w):
    """SIGUSR1 reads plugin_data_file again; a plugin that refuses the new one keeps what it had."""
    path, plugin = w.write("own.conf", "a = 1"), Plugin(w)
    plugin.block = re.sub("plugin_data {.*?}", 'plugin_data_file = "%s"' % path, plugin.block, flags=re.S)
    s = w.server(plugins=plugin.block).start()
    same("validate", run([SERVER, "validate", "-config", s.conf])[0], 0)
    for text, line in [("a = 1", "Plugin not reconfigured since the config is unchanged"), ("a = 2", "Plugin reconfigured"),
                       ("refuse = true", "Failed to reconfigure plugin")]:
        w.write("own.conf", text)
        mark = s.mark()
        s.child.send_signal(signal.SIGUSR1)
        s.wait_log(line, 10, mark)
    same("what it was configured with", [c["hcl_configuration"] for c in plugin.calls("Configure")], ["a = 1", "a = 2", "refuse = true"])
    same("it goes on", attest(w, s, "one")[1:], (0, ""))


@test("plugin-publishes")
def publishes(w):
    """A BundlePublisher and a Notifier hear of each change of the bundle, once; what they refuse they hear again."""
    publisher, notifier = Plugin(w, "BundlePublisher", "out"), Plugin(w, "Notifier", "told")
    s = w.server(plugins=publisher.block + notifier.block).start()
    until("both have the bundle", lambda: publisher.calls("PublishBundle") and notifier.calls("NotifyAndAdvise"), 20)
    own = s.call("Bundle.GetBundle")
    same("what was published", publisher.calls("PublishBundle")[0]["bundle"], own)
    same("what was told", notifier.calls("NotifyAndAdvise")[0]["bundle_loaded"]["bundle"], own)
    s.cli("localauthority", "x509", "prepare")
    own = s.call("Bundle.GetBundle")
    until("both have the new one", lambda: len(publisher.calls("PublishBundle")) > 1 and notifier.calls("Notify"), 20)
    same("what was published", [c["bundle"] for c in publisher.calls("PublishBundle")][1:], [own])
    same("what was told", [c["bundle_updated"]["bundle"] for c in notifier.calls("Notify")], [own])
    notifier.go_wrong("fail Notify")
    s.cli("localauthority", "jwt", "prepare")
    s.wait_log('msg="Notifier failed to handle event"', 20)
    has("the log", s.log(), 'error="notifier(told): it is told to fail"')


@test("plugin-composes")
def composes(w):
    """A CredentialComposer changes what is signed: the CA, an X509-SVID, the claims of a token. Without it nothing of that is signed."""
    plugin = Plugin(w, "CredentialComposer")
    s = w.server(plugins=plugin.block).start()

    def printed(path):
        return tool("openssl", "x509", "-in", path, "-noout", "-text", "-nameopt", "RFC2253")

    w.write("ca.pem", s.cli("bundle", "show"))
    has("the CA", printed(w.dir + "/ca.pem"), "Policy: 1.2.3.7")
    path, _ = w.mint(s, "web", "spiffe://example.org/web")
    has("the certificate", printed(path), "1.2.3.5=", "OU=composed", "O=SPIRE", "C=US", "1.2.3.6:", "hello", "URI:spiffe://example.org/web")
    tool("openssl", "verify", "-CAfile", w.dir + "/ca.pem", path)
    asked = plugin.calls("ComposeWorkloadX509SVID")[0]
    same("who it is for", asked["spiffe_id"], "spiffe://example.org/web")
    check(len(asked["public_key"]) > 80, "its key")

    svid = s.call("SVID.MintJWTSVID", {"id": {"trust_domain": TD, "path": "/web"}, "audience": ["x"]})["svid"]
    token = claims(svid["token"])
    same("the claim", token["team"], ["a", 1.5, {"b": True}])
    same("the others", (token["sub"], token["aud"], token["exp"], token["iat"]),
         ("spiffe://example.org/web", ["x"], int(svid["expires_at"]), int(svid["issued_at"])))
    same("the time is an integer", type(token["exp"]), int)

    plugin.go_wrong("fail ComposeWorkloadX509SVID")
    csr, _ = w.csr("two", "spiffe://example.org/two")
    link = s.link()
    _, code, text, _ = link.call("SVID.MintX509SVID", [{"csr": csr, "ttl": 600}])
    link.close()
    same("a composer that fails", (code, text), (13, "failed to sign X509-SVID: credentialcomposer(own): it is told to fail"))


@test("plugin-many-calls", slow=True)
def many_calls(w):
    """A connection has numbers for so many calls only: another one takes its place, and no call is lost."""
    plugin = Plugin(w)
    s = w.server(plugins=plugin.block, env={"TREFOIL_SET": "plugin.calls=5"}, server="ratelimit { attestation = false }").start()
    pid = plugin.pid
    for i in range(20):
        same("attestation %d" % i, attest(w, s, "one")[1:], (0, ""))
    same("the process", plugin.pid, pid)
    connections = until("the former connections are closed", lambda: (lambda n: n <= 3 and n)(len(os.listdir("/proc/%d/fd" % pid)) - 4), 10)
    check(connections >= 2, "there is one for go-plugin's streams, and one for calls")


@test("plugin-hangs", slow=True)
def hangs(w):
    """One that does not answer holds up who asks it, and nobody else; nor does it hold up the end."""
    plugin, other = Plugin(w), Plugin(w, name="other")
    s = w.server(plugins=plugin.block + other.block).start()
    plugin.go_wrong("hang Attest Deinit")

    def wait_in_vain():
        try:
            attest(w, s, "one")
        except OSError:
            pass  # the server has ended
    threading.Thread(target=wait_in_vain, daemon=True).start()
    until("it is asked", lambda: plugin.calls("Attest"), 10)
    s.serves()
    plugin.go_wrong("noise Attest")
    same("others at the same plugin", attest(w, s, "two")[1:], (0, ""))
    has("noise in the log", s.log(), 'level=warning msg="[WARN] some text"', '{\\"@message\\":7}', "xxxxxxxx")
    plugin.go_wrong("hang Deinit")
    same("exit status", s.stop(30), 0)


@test("plugin-refused", limit=240, slow=True)
def refused(w):
    """A broken plugin is reported with SPIRE's texts. The server starts without a NodeAttestor, but needs its CA."""
    with open(PLUGIN, "rb") as f:
        right = hashlib.sha256(f.read()).hexdigest()
    cases = [
        (Plugin(w, line="hello"), 'failed to load plugin "own": failed to launch plugin: Unrecognized remote plugin message: hello'),
        (Plugin(w, line="1|7|unix|/x|grpc|"), "incompatible API version with plugin. Plugin version: 7, Client versions: [1]"),
        (Plugin(w, line="1|1|unix|/nowhere|grpc|"), "dial unix /nowhere: connect: no such file or directory"),
        (Plugin(w, more='plugin_checksum = "%s"' % ("0" * 64)), 'failed to load plugin "own": failed to launch plugin: checksums did not match'),
        (Plugin(w, more='plugin_checksum = "abc"'), "checksum is not a valid hex string"),
        (Plugin(w, more='plugin_checksum = "abcd"'), "expected checksum of length 64; got 4"),
        (Plugin(w, "UpstreamAuthority", data="refuse = true"),
         'failed to configure plugin "own": plugin_data says so'),
        (Plugin(w, data="refuse = true"), '"own": rpc error: code = InvalidArgument desc = plugin_data says so'),
        (Plugin(w, name="join_token"), "the built-in join_token node attestor cannot be overridden by an external plugin"),
    ]
    absent = Plugin(w)
    absent.block = absent.block.replace(PLUGIN, "/absent")
    cases.append((absent, 'failed to load plugin "own": failed to launch plugin: fork/exec /absent: no such file or directory'))
    died = Plugin(w, name="died")
    died.go_wrong("die", "start")
    cases.append((died, 'failed to load plugin "died": failed to launch plugin: plugin exited before we could connect'))
    cases.append((Plugin(w, "UpstreamAuthority", line="hello"), "Unrecognized remote plugin message: hello"))
    for i, (plugin, text) in enumerate(cases):
        s = w.server("refused%d" % i, plugins=plugin.block, home="refused%d" % i)
        if '"join_token"' in plugin.block:
            with open(s.conf, encoding="utf-8") as f:
                config = f.read()
            w.write("refused%d.conf" % i, config.replace('NodeAttestor "join_token" { plugin_data {} }', ""))
        s.spawn()
        until("the server starts or exits", lambda: not s.alive() or "Starting Server APIs" in s.log(), 20)
        has("the log", s.log().replace('\\"', '"'), text)
        if "UpstreamAuthority" not in plugin.block and not any(x in text for x in ("join_token", "hex", "length")):
            same("exit status after a stop: " + text, s.stop(), 0)
            continue
        same("exit status: " + text, s.exit_code(), 1)
        check(not os.path.exists(s.data), "nothing is written")
    mistaken = w.server("mistaken", plugins=Plugin(w, data="refuse = true").block)
    status, out, err = run([SERVER, "validate", "-config", mistaken.conf])
    same("validate", status, 1)
    has("validate", out + err, 'failed to validate plugin "own": plugin_data says so')
    w.server("right", plugins=Plugin(w, more='plugin_checksum = "%s"' % right).block).start().serves()


def spires(w, data):
    """A CA's key and its root in two of SPIRE's own plugins -> that part of a configuration, the KeyManager's process"""
    folder = os.path.dirname(os.path.dirname(peer_tool("plugins")))
    ca = w.pop_authority()
    program = lambda kind, data: '%s "disk" { plugin_cmd = "%s/%s/disk" plugin_data { %s } }' % (kind, folder, kind, data)
    config = CONFIG.replace('KeyManager "disk" { plugin_data { keys_path = "%(data)s/keys.json" } }', "")
    return config, "%s\n  %s" % (program("KeyManager", 'keys_path = "%s"' % data),
                                 program("UpstreamAuthority", 'cert_file_path = "%s" key_file_path = "%s"' % (ca, ca.replace(".pem", ".key"))))


@test("plugin-keeps-the-keys", limit=240, needs="plugins")
def keeps_the_keys(w):
    """SPIRE's KeyManager and UpstreamAuthority as programs: SVIDs go on when the one that signs is killed, and the CA is the same after a restart."""
    config, plugins = spires(w, w.dir + "/keys.json")
    port = free_port()
    s = w.server(port=port, config=config % dict(port=port, dir=w.dir, data=w.dir + "/data", server="", plugins=plugins, top="")).start()
    show = json.loads(s.cli("localauthority", "x509", "show", "-output", "json"))["active"]
    check(show["upstream_authority_subject_key_id"], "the CA is signed from above")
    process = lambda: [p for p in json.loads(s.cli("debug", "tasks", "-output", "json"))["plugins"] if p["type"] == "KeyManager"][0]
    done = []

    def load():
        done.append(run([SERVER, "bench", "-socketPath", s.sock, "-clients", "8", "-for", "5s", "-load", "x509,jwt"], seconds=60))

    thread = threading.Thread(target=load)
    thread.start()
    for n in range(3):
        time.sleep(1)  # spreads the kills over the load
        before = process()["pid"]
        os.kill(before, signal.SIGKILL)
        until("it runs again", lambda: process()["runs"] and process()["pid"] != before, 30)
    thread.join()
    status, out, err = done[0]
    same("the load: " + out + err, status, 0)
    same("what was refused", re.findall(r"failed (\d+)", out), ["0", "0"])
    w.note = "; ".join(re.findall(r"\w+ +clients.*?a second", out))
    s.stop()
    s.start()
    with open(w.dir + "/keys.json", encoding="utf-8") as f:
        same("the keys, which have no names of SPIRE's", sorted(id[8:] for id in json.load(f)["keys"]), ["-jA", "-xA"])
    same("the CA after a restart", json.loads(s.cli("localauthority", "x509", "show", "-output", "json"))["active"], show)


@test("plugin-validate-creates-nothing")
def validate_creates_nothing(w):
    """A file that the plugin creates in Validate would belong to the caller, and stop the server's next start."""
    os.mkdir(w.dir + "/tmp")
    env, created, missing = dict(os.environ, TMPDIR=w.dir + "/tmp"), w.dir + "/identifier", w.dir + "/missing.pem"

    def validate(block):
        status, out, err = run([SERVER, "validate", "-config", w.server(plugins=block).conf], env=env)
        same("the leftovers", (os.path.exists(created), os.listdir(w.dir + "/tmp")), (False, []))
        return status, out + err
    for data in ('created_file = "%s"' % created, 'nested { created_path = "%s" }' % created,
                 'created_file = "%s/data/identifier"' % w.dir, 'read_file = "%s"' % w.write("existing", "")):
        status, text = validate(Plugin(w, data=data).block)
        same(text, status, 0)
    data_file = w.write("data.json", json.dumps({"created_file": created}))
    status, text = validate(Plugin(w, data="").block.replace("plugin_data {  }", 'plugin_data_file = "%s"' % data_file))
    same(text, status, 0)
    status, text = validate(Plugin(w, data='read_file = "%s"' % missing).block)
    same(text, status, 1)
    has("the error", text, "open %s: no such file or directory" % missing)


@test("plugin-found-by-name", limit=60, needs="plugins")
def found_by_name(w):
    """A plugin of SPIRE's that is not built in is found as a program, and the configuration stays as it is."""
    folder = os.path.dirname(os.path.dirname(peer_tool("plugins")))
    block = 'NodeAttestor "http_challenge" { plugin_data {} }'
    status, out, err = run([SERVER, "validate", "-config", w.server("without", home="without", plugins=block).conf])
    same("exit status", status, 1)
    has("why", out + err, 'NodeAttestor "http_challenge"', "install it as an external plugin")
    s = w.server("with", home="with", server='plugin_dir = "%s"' % folder, plugins=block).start()
    has("the log", s.log(), "http_challenge")
    same("plugins", [(p["name"], p["runs"]) for p in json.loads(s.cli("debug", "tasks", "-output", "json"))["plugins"]], [("http_challenge", True)])


@test("plugin-unique-id", limit=60)
def unique_id(w):
    """CredentialComposer "uniqueid": a hash of the SPIFFE ID in the subject of workloads' SVIDs, minted ones too, and of no others."""
    s = w.server(plugins='CredentialComposer "uniqueid" {}').start()
    subject = lambda who: tool("openssl", "x509", "-in", who[0], "-noout", "-subject", "-nameopt", "oneline")
    for name in "a", "b":
        uri = "spiffe://example.org/" + name
        has("the subject", subject(w.mint(s, name, uri)), "x500UniqueIdentifier = " + hashlib.sha256(uri.encode()).hexdigest()[:32])
    check("x500UniqueIdentifier" not in subject(w.attest(s, "agent")[0]), "an agent has none")
