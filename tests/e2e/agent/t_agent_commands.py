# SPDX-License-Identifier: Apache-2.0
"""The agent's commands beside the stock ones, at either agent; and as `trefoil agent ...` (docs/operate/using-the-cli.md)."""
from lib import *
from workloads import API, admin_of, ask, create, entry, field, joined, served

AS_SPIRE = os.path.join(os.path.dirname(SERVER), "spire-agent")


def plain(text):
    """Without what differs from call to call: how long it took, the order of a map, blanks that Go strews into JSON."""
    head, *bundles = re.sub(r"after \S+s\n", "after\n", text).replace(', "', ',"').split("bundle(")
    return [head] + sorted(bundles)


def alike(status, *words, warning=""):
    stock, ours = ((code, plain(out), err) for code, out, err in (run([cli, *words]) for cli in (STOCK_AGENT, AS_SPIRE)))
    same(" ".join(words), ours, (*stock[:2], warning + stock[2]))
    same("exit code of " + " ".join(words), ours[0], status)


def written(cli, folder, sock):
    os.mkdir(folder)
    said, files = tool(cli, "api", "fetch", "-silent", "-write", folder + "/./", "-socketPath", sock), tree(folder)
    shutil.rmtree(folder)
    return said, files


def compare_at(w, binary):
    key, root = w.dir + "/root.key", w.dir + "/root.pem"  # above the server, so that SVIDs have an intermediate
    tool(*"openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=root".split(), "-keyout", key, "-out", root)
    s = w.server(plugins='UpstreamAuthority "disk" { plugin_data { cert_file_path = "%s" key_file_path = "%s" } }' % (root, key)).start()
    s.cli("bundle", "set", "-id", "spiffe://other.org", "-path", root)
    admin = admin_of(w, "agent")
    a = w.agent(s, binary=binary, agent='admin_socket_path = "%s"' % admin).start(s.cli("token", "generate").split()[1])
    at = "-socketPath", a.sock
    alike(1, "api", "fetch", *at)
    alike(1, "api", "fetch", "jwt", "-audience", "a", *at)
    ours = Process(w, "our-watch", [AS_SPIRE, "api", "watch", *at]).spawn()
    ours.wait_log("rpc error: code = PermissionDenied desc = no identity issued\n", 20)
    create_entry(s, "web", a.id(s), OWN_UID, more=["-hint", "<first>"])
    ours.wait_log("Received 1 svid after", 60)
    alike(0, "api", "fetch", "-output", "json", *at)
    create_entry(s, "db", a.id(s), OWN_UID, more=["-federatesWith", "other.org"])
    a.wait_x509("web", "db")
    stock = Process(w, "stock-watch", [STOCK_AGENT, "api", "watch", *at]).spawn()
    stock.wait_log("[other.org] CA #1", 20)
    until("both watches show the same", lambda: plain(ours.log().split("Received")[-1]) == plain(stock.log().split("Received")[-1]), 20)
    for watch in ours, stock:
        watch.child.send_signal(signal.SIGINT)
    same("Ctrl-C", ours.exit_code(), stock.exit_code())

    token = a.jwt("a,b", "web")
    for status, line in ((0, "fetch x509"), (0, "fetch -silent -timeout 0"), (0, "fetch jwt -audience a,b"),
                         (1, "fetch jwt -audience a -spiffeID spiffe://example.org/none"),
                         (0, "validate jwt -audience b -svid " + token), (1, "validate jwt -audience c -svid " + token)):
        for output in "pretty", "json":
            alike(status, "api", *line.split(), "-output", output, *at)
    alike(0, "api", "fetch", "jwt", "-audience", "a", "-format", "json", *at)
    alike(0, "api", "fetch", "jwt", "-audience", "c", "-audience", "a,b", *at,
          warning="Warning: -audience is given twice, and only its last value counts\n")
    alike(1, "api", "fetch", "-write", w.dir + "/none", *at)
    alike(0, "healthcheck", "-verbose", "-shallow", *at)
    same("-write", *(written(cli, w.dir + "/out", a.sock) for cli in (AS_SPIRE, STOCK_AGENT)))
    compare_admin_commands(admin)


def compare_admin_commands(admin):
    for output in "pretty", "json":
        at = "-output", output, "-socketPath", admin
        for status, line in ((0, "get"), (0, "set -level WARN"), (0, "get"), (0, "reset"), (0, "get"), (1, "set"),
                             (1, "set -level loud")):
            alike(status, "logger", *line.split(), *at)

        def same_info():  # the uptime and the time of the last sync can change between the calls
            return len({tool(cli, "debug", "getinfo", *at) for cli in (AS_SPIRE, STOCK_AGENT)}) == 1
        until("both programs print the same debug information as " + output, same_info, 30)
    info = json.loads(tool(STOCK_AGENT, "debug", "getinfo", *at))
    same("cached X509-SVIDs", info["cached_x509_svids_count"], 2)


@test("agent-commands-at-ours", agent=True)
def at_ours(w):
    compare_at(w, OUR_AGENT)


@test("agent-commands-at-stock", agent=True)
def at_stock(w):
    compare_at(w, None)


@test("agent-commands-alone", agent=True)
def alone(w):
    """No agent, or one that says nothing; and the flags."""
    sock = w.dir + "/mute.sock"
    for line in ("api fetch", "api fetch jwt", "api fetch jwt -audience a", "api validate jwt", "api validate jwt -audience a",
                 "api validate jwt -audience a -svid b", "healthcheck", "healthcheck -verbose"):
        alike(1, *line.split(), "-socketPath", sock)
    with socket.socket(socket.AF_UNIX) as mute:
        mute.bind(sock)
        mute.listen()
        for line in "api fetch", "healthcheck":
            same(line, run([OUR_AGENT, *line.split(), "-timeout", "50ms", "-socketPath", sock])[:2], (1, ""))
    # SPIRE 1.16 added `api fetch wit`.
    for line in ("", "--version", "api", "api fetch x509 -h", "api fetch jwt -h", "api validate jwt -no", "api watch -h", "healthcheck -h", "run -h",
                 "logger", "logger get -h", "logger set -h", "logger reset -h", "debug getinfo -h"):
        same("flags and commands of %r" % line, *((code, out, set(re.findall(r"(?m)^(?:  -|    )\w+", err)) - {"    wit"})
                                                  for code, out, err in (run([cli, *line.split()]) for cli in (AS_SPIRE, STOCK_AGENT))))


@test("agent-commands-logger")
def logger(w):
    s, admin = w.server().start(), admin_of(w, "agent")
    create(s, entry("web"))
    a = joined(w, s, agent='admin_socket_path = "%s"' % admin)
    served(a, "web")

    def levels(*words):
        got = json.loads(tool(OUR_AGENT, "logger", *words, "-output", "json", "-socketPath", admin))
        return got["current_level"], got["launch_level"]

    def logs_a_fetch():
        mark = a.mark()
        tool(OUR_AGENT, "api", "fetch", "jwt", "-audience", "a", "-socketPath", a.sock)
        return "Fetched JWT SVID" in a.log(mark)

    same("after set", (levels("set", "error"), logs_a_fetch()), (("ERROR", "DEBUG"), False))
    has("the log", a.log(), "Log level changed", "caller_uid=%d new_log_level=error" % os.getuid())
    same("after reset", (levels("reset"), logs_a_fetch()), (("DEBUG", "DEBUG"), True))
    for level, text in (0, "cannot be LogLevel_UNSPECIFIED"), (8, "unsupported log level"):
        has("a bad level", ask(a, "/spire.api.agent.logger.v1.Logger/SetLogLevel", field(1, level), path=admin)[1], text)

    with open(a.conf) as f:
        w.write("agent.conf", f.read().replace('"DEBUG"', '"INFO"'))
    a.child.send_signal(signal.SIGHUP)
    until("a reload changes the level that a reset restores", lambda: levels("get") == ("INFO", "INFO"), 20)

    for sock in a.sock, w.dir + "/none.sock":  # a workload cannot change the level
        for line in "logger set -level panic", "debug getinfo":
            code, _, err = run([OUR_AGENT, *line.split(), "-socketPath", sock])
            same(line, code, 1)
            has("its error", err, "Set admin_socket_path")
    same("the levels", levels("get"), ("INFO", "INFO"))


@test("agent-commands-instance")
def instance(w):
    s = w.server().start()
    create(s, entry("web"))
    a = joined(w, s, "blue-blue")
    served(a, "web")
    none, variable = w.dir + "/none.sock", "SPIRE_AGENT_PUBLIC_SOCKET"
    others = {variable: none, "SPIFFE_ENDPOINT_SOCKET": "unix://" + none}
    template = {**others, variable + "_TEMPLATE": w.dir + "/%i-%i.sock"}

    def outcome(line, env, *flags):
        code, _, err = run([OUR_AGENT, *line.split(), *flags], env={**os.environ, **env})
        return code, err

    for line in "healthcheck", "status", "api fetch jwt -audience a", "files -once -dir %s/files" % w.dir:
        same(line + " -instance", outcome(line, template, "-instance", "blue")[0], 0)
        same(line + " with " + variable, outcome(line, {**others, variable: a.sock})[0], 0)
    same("another instance", outcome("healthcheck", template, "-instance", "green")[0], 1)
    same("-socketPath comes first", outcome("healthcheck", template, "-instance", "green", "-socketPath", a.sock),
         (0, "Warning: -instance is ignored, because -socketPath is given\n"))
    for value, text in ("", "you must define"), (a.sock, "failed to find %i"):
        code, err = outcome("api watch", {**others, variable + "_TEMPLATE": value}, "-instance", "blue")
        same("exit code with a bad template", code, 1)
        has("its error", err, text, variable + "_TEMPLATE")


@test("agent-commands-wit")
def wit(w):
    refusal = "Trefoil does not support WIT-SVIDs; use X509-SVIDs or JWT-SVIDs"
    a = joined(w, w.server().start())
    for method in "FetchWITSVID", "FetchWITBundles":
        status, text = ask(a, API + method, field(1, "spiffe://%s/web" % TD))
        same(method, (int(status), text), (12, refusal))
    for program in OUR_AGENT, AS_SPIRE:
        same("api fetch wit", run([program, "api", "fetch", "wit", "-socketPath", a.sock]), (1, "", refusal + "\n"))


@test("agent-commands-handed-over")
def handed_over(w):
    """The server's program becomes the agent's, and keeps its own commands about agents."""
    s = w.server().start()
    a = w.agent(s, binary=OUR_AGENT)
    has("validate", tool(SERVER, "agent", "validate", "-config", a.conf), "is valid")
    a.argv[:1] = [SERVER, "agent"]
    a.start(s.cli("token", "generate").split()[1])
    same("healthcheck", json.loads(tool(SERVER, "agent", "healthcheck", "-output", "json", "-socketPath", a.sock)), {"healthy": True})
    create_entry(s, "web", a.id(s), OWN_UID)
    watch = Process(w, "watch", [SERVER, "agent", "api", "watch", "-socketPath", a.sock]).spawn()
    watch.wait_log("spiffe://example.org/web", 60)
    same("exit code", a.stop(), 0)
    mark = watch.mark()
    a.start()
    watch.wait_log("spiffe://example.org/web", 60, mark)

    has("help", run([SERVER, "help", "agent", "api", "fetch"])[2], "-write", "\n    jwt ")
    has("completion", tool(SERVER, "complete", "--", "trefoil", "agent", "run", "-join"), "-joinToken\t")
    os.symlink(SERVER, w.dir + "/spire-server")
    has("spire-server has no such command", run([w.dir + "/spire-server", "agent", "run", "-h"])[2], "Subcommands:")
    code, _, err = run([shutil.copy(SERVER, w.dir), "agent", "run", "-h"])
    same("exit code without the agent's program", code, 1)
    has("its error", err, "/trefoil-agent: no such file", "install trefoil-agent")


@test("agent-commands-validate", agent=True)
def validate(w):
    """Files in JSON, shaped as Helm's charts write them, get SPIRE's verdict in its words."""
    def words(**keys):
        agent = {"trust_domain": TD, "server_address": "127.0.0.1", "server_port": "443", "trust_bundle_path": "bundle.pem", "log_file": w.dir + "/log", **keys}
        plugins = {kind: [{name: {"plugin_data": None}}] for kind, name in (("KeyManager", "memory"), ("NodeAttestor", "join_token"), ("WorkloadAttestor", "unix"))}
        return "validate", "-config", w.write("agent.json", json.dumps({"agent": agent, "plugins": plugins, "health_checks": {"bind_port": "9982", "listener_enabled": True},
                                                                        "telemetry": [{"Prometheus": [{"host": "127.0.0.1", "port": 9988}]}]}))
    for keys in ({"sds": {"default_bundle_name": "null", "default_all_bundles_name": "ROOTCA"}}, {"workload_x509_svid_key_type": "RSA-2048"},
                 {"socket_path": "/api.sock", "admin_socket_path": "/run/admin.sock"}):
        alike(0, *words(**keys))
    for keys in ({"server_address": ""}, {"insecure_bootstrap": True}, {"availability_target": "1h"}, {"rebootstrap_mode": "x"},
                 {"socket_path": "/run/api.sock", "admin_socket_path": "/run/a/admin.sock"}, {"trust_bundle_path": "", "trust_bundle_url": "http://127.0.0.1"}):
        alike(1, *words(**keys))
    said = run([OUR_AGENT, *words(log_file="", retry_bootstrap=False, join_token_file=w.dir + "/none", sds={"default_all_bundles_name": "ROOTCA"})])
    same("warnings are no errors", said[0], 0)
    has("warnings", said[1] + said[2], "retry_bootstrap = false has no effect", "Cannot read join_token_file",
        "default_all_bundles_name has no effect")
