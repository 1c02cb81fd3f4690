# SPDX-License-Identifier: Apache-2.0
"""Configurations for SPIRE 1.14 to 1.17, in one table."""
import json
import re

from config_samples import agent, plugin, server
from lib import OUR_AGENT, SERVER, check, has, run, same, test

WARNED = r'has no effect in this version.* key="?([\w.]+)'
WIT = "does not issue WIT-SVIDs"


def attestor(name, data):
    return agent(workload=plugin("WorkloadAttestor", name, data))


def tls(keys):
    return server("tls_config { %s }" % keys)


def valid(config, *ignored, says=()):
    """The file is valid, has no unknown key, and exactly the keys `ignored` have no effect."""
    return config, 0, ignored, says


def refused(config, *says):
    return config, 1, None, says


TELEMETRY = """telemetry { Prometheus { host = "127.0.0.1" port = 9988 tls { use_spire_svid = true
        authorized_spiffe_ids = ["spiffe://example.org/p"] } }
    DogStatsd = [{ address = "localhost:8125" }, { address = "unix:///run/dsd.sock" }]
    Statsd = [{ address = "[::1]:8125" }] M3 = [{ address = "localhost:9000" env = "prod" }] InMem {}
    MetricPrefix = "p" EnableTrustDomainLabel = true EnableHostnameLabel = false AllowedPrefixes = []
    BlockedPrefixes = [] AllowedLabels = [] BlockedLabels = [] }
    health_checks { listener_enabled = true bind_address = "127.0.0.1" bind_port = "8080" live_path = "/l"
        ready_path = "/r" }"""
COMMON = """log_level = "INFO" log_format = "text" log_source_location = false profiling_enabled = false
    profiling_port = 0 profiling_freq = 0 profiling_names = []
    tls_config { min_tls_version = "VersionTLS12" curve_preferences = ["X25519MLKEM768", "x25519", " secp256r1 ", "24"]
        cipher_suites = ["TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305"] }"""

EVERY_SERVER_KEY = server(COMMON + """
    admin_ids = ["spiffe://example.org/admin"] agent_ttl = "1h" audit_log_enabled = true bind_port = "8081"
    audit_log_exclude_agent_sync = true
    ca_key_type = "ec-p384" ca_ttl = "48h" ca_subject { country = ["NL"] organization = ["O"] common_name = "C" }
    default_x509_svid_ttl = "1h" default_jwt_svid_ttl = "5m" disable_jwt_svids = false jwt_issuer = "https://i.test"
    jwt_key_type = "rsa-2048" prune_attested_nodes_expired_for = "72h" prune_attested_nodes_batch_size = 10
    prune_tofu_nodes = true proxy_protocol_trusted_cidrs = ["10.0.0.0/8"] max_attested_node_info_staleness = "1m"
    ratelimit { attestation = true signing = false }
    federation { bundle_endpoint { address = "127.0.0.1" port = 8443 refresh_hint = "5m" profile "https_spiffe" {} }
        federates_with "b.test" { bundle_endpoint_url = "https://b.test" bundle_endpoint_profile "https_web" {} } }
    experimental { agent_spiffe_id_as_selector = true cache_reload_interval = "5s" full_cache_reload_interval = "24h"
        events_based_cache = true prune_events_older_than = "12h" event_timeout = "15m" require_pq_kem = false }""",
                          plugin("NodeAttestor", "x509pop", """mode = "spiffe" spiffe_prefix = "/x"
    max_intermediates = 4 max_rsa_key_size = 8192 verify_client_ip = true agent_path_template = "/{{ .PluginName }}"
    """) + plugin("NodeAttestor", "k8s_psat", """clusters = { "c" = { service_account_allow_list = ["a:b"]
    audience = ["s"] allowed_node_label_keys = [] allowed_pod_label_keys = [] use_pod_uid_for_agent_id = true } }"""),
                          TELEMETRY)

EVERY_AGENT_KEY = agent(COMMON + """
    admin_socket_path = "DIR/admin/api.sock" authorized_delegates = ["spiffe://example.org/d"]
    trust_bundle_spiffe_workload_api = "unix:///run/upper.sock" trust_bundle_format = "pem" insecure_bootstrap = false
    rebootstrap_mode = "auto" rebootstrap_delay = "10m" log_selectors = ["k8s:ns"] disable_workload_api = false
    disable_sds_api = true workload_x509_svid_key_type = "ec-p384" allow_unauthenticated_verifiers = true
    allowed_foreign_jwt_claims = ["c"] availability_target = "24h" x509_svid_cache_max_size = 1
    jwt_svid_cache_max_size = 1
    sds { default_svid_name = "a" default_bundle_name = "b" default_all_bundles_name = "c"
        disable_spiffe_cert_validation = true }
    experimental { sync_interval = "5s" jwt_svid_cache_hit_timeout = "5s" use_sync_authorized_entries = true
        require_pq_kem = false ratelimit { fetch_x509_svid = 1 fetch_jwt_svid = 2 fetch_x509_bundles = 3
        fetch_jwt_bundles = 4 stream_secrets = 5 fetch_secrets = 0 } }""",
                        plugin("NodeAttestor", "x509pop", 'spiffe_endpoint_socket = "unix:///run/upper.sock"'),
                        plugin("WorkloadAttestor", "k8s", """kubelet_read_only_port = 10255 max_poll_attempts = 5
    poll_retry_interval = "1s" disable_container_selectors = true use_new_container_locator = true
    verbose_container_locator_logs = true enable_namespace_labels = true disable_kubelet_client = false
    exclude_completed_pods = true experimental { api_server { cache { enabled = true } } }""") +
                        plugin("WorkloadAttestor", "docker", """docker_socket_path = "unix:///d" docker_version = "1.41"
    use_rootless_podman = true
    podman_socket_path = "unix:///p" podman_socket_path_template = "unix:///run/user/%d/p" docker_host = "npipe:" """),
                        TELEMETRY)

# The shapes that the Helm chart writes: JSON, lists around blocks, null for empty data, and quoted numbers.
CHART_AGENT = OUR_AGENT, json.dumps({
    "agent": {"data_dir": "DIR/agent", "server_address": "spire-server.spire", "server_port": "443",
              "socket_path": "DIR/public/api.sock", "trust_bundle_format": "spiffe", "trust_bundle_path": "DIR/bundle",
              "trust_domain": "example.org", "rebootstrap_mode": "always", "rebootstrap_delay": "10m",
              "experimental": {"sync_interval": "5s", "feature_flags": []}},
    "plugins": {"KeyManager": [{"memory": {"plugin_data": None}}],
                "NodeAttestor": [{"x509pop": {"plugin_data": {"spiffe_endpoint_socket": "unix:///run/above.sock"}}}],
                "WorkloadAttestor": [{"k8s": {"plugin_data": {
                    "kubelet_read_only_port": 10255, "sigstore": None,
                    "experimental": {"broker": {"access_policy": "enforced", "brokers": []}}}}}]},
    "telemetry": [{"DogStatsd": [{"address": "datadog-agent.kube-system.svc:8125"}]}]})

K8S, DOCKER = ("plugins.WorkloadAttestor.%s.plugin_data." % name for name in ("k8s", "docker"))
CACHE_KEYS = ["server.experimental." + key for key in ("cache_reload_interval", "full_cache_reload_interval",
                                                       "events_based_cache", "prune_events_older_than",
                                                       "event_timeout")]
POP_FILES = 'certificate_path = "DIR/cert" private_key_path = "DIR/key" '
WIT_SERVER = {"wit_key_type": '"ec-p256"', "wit_issuer": '"https://w.test"', "default_wit_svid_ttl": '"1h"'}


def assignments(values):
    return " ".join("%s = %s" % pair for pair in values.items())


def federates(keys, endpoint="b.test", profile="https_spiffe"):
    inner = 'endpoint_spiffe_id = "spiffe://%s/s"' % endpoint if profile == "https_spiffe" else ""
    return server("""federation { federates_with "b.test" { bundle_endpoint_url = "https://127.0.0.1:1"
        bundle_endpoint_profile "%s" { %s } } federates_with "b.test" { %s } }""" % (profile, inner, keys))


def azure(kind):
    return server(plugins=plugin("DataStore", "sql", 'connection_string = "c" database_type "azure_%s" '
                                 '{ auth_type = "system_managed_identity" }' % kind))


BOOTSTRAP = 'bootstrap_bundle_path = "DIR/case.conf" '
TIMEOUTS = {"attest_timeout": '"1m"', "keepalive_time": '"5m"', "keepalive_timeout": '"20s"'}
CONNECTION = {"use_xds": "true", "server_load_balancing_config": '"[]"', "rpc_timeout": '"1m"', "max_bundle_workers": 4,
              "sync_retry_backoff": '{ max_interval = "1m" backoff_multiplier = 1.5 jitter = 0.1 }'}
WIT_RATES = {"fetch_wit_svid": 1, "fetch_wit_bundles": 1}
XDS = agent("insecure_bootstrap = true experimental { use_xds = true }")[1].replace("server_port = 8081", "")

CASES = [
    valid(EVERY_SERVER_KEY, "server.max_attested_node_info_staleness", *CACHE_KEYS, "telemetry.M3", "telemetry.InMem",
          says=["no metrics are sent to M3", "SIGUSR1"]),
    valid(EVERY_AGENT_KEY, "agent.experimental.jwt_svid_cache_hit_timeout", "telemetry.M3", "telemetry.InMem",
          K8S + "exclude_completed_pods", K8S + "experimental.api_server", DOCKER + "docker_host"),
    valid(CHART_AGENT, K8S + "experimental.broker"),
    refused(agent('insecure_bootstrap = true experimental { broker { socket_path = "/b/broker.sock" } }'),
            "does not serve the SPIFFE Broker API", "run SPIRE's agent"),

    valid(server(assignments(WIT_SERVER) + " experimental { %s }" % assignments(WIT_SERVER)),
          *("server." + key for key in WIT_SERVER),
          *("server.experimental." + key for key in WIT_SERVER), says=[WIT]),
    refused(server('experimental { feature_flags = ["wit-svid"] }'), WIT),
    refused(agent("insecure_bootstrap = true experimental { enable_wit_svids = true }"), WIT),
    valid(agent("insecure_bootstrap = true wit_svid_cache_max_size = 5 "
                "experimental { wit_svid_cache_max_size = 5 }"),
          "agent.wit_svid_cache_max_size", "agent.experimental.wit_svid_cache_max_size", says=[WIT]),
    valid(server("experimental { enable_wit_svids = false }")),
    refused(server("experimental { enable_wit_svids = [] }"), "enable_wit_svids: expected true or false"),

    valid(agent("insecure_bootstrap = true %s experimental { %s ratelimit { %s } }"
                % tuple(map(assignments, (TIMEOUTS, CONNECTION, WIT_RATES)))),
          *("agent." + key for key in TIMEOUTS), *("agent.experimental." + key for key in CONNECTION),
          *("agent.experimental.ratelimit." + key for key in WIT_RATES)),
    refused((OUR_AGENT, XDS), "no xDS client", "server_port"),
    valid((OUR_AGENT, XDS.replace("127.0.0.1", "127.0.0.1:8081")), "agent.experimental.use_xds"),
    valid(server("experimental { allow_nonconforming_agent_ids = true }")),
    valid(azure("postgres")),
    valid(azure("mysql")),
    refused((SERVER, server()[1].replace("memory", "kmip")), "kmip", "not built in"),

    valid(federates('bootstrap_bundle_path = "DIR/none"'), says=["Cannot load a bootstrap bundle", "no such file"]),
    valid(federates(BOOTSTRAP), says=["whose bootstrap_bundle_format is pem"]),
    valid(federates(BOOTSTRAP + 'bootstrap_bundle_format = "SPIFFE"'), says=["bootstrap_bundle_format is spiffe"]),
    valid(federates(BOOTSTRAP + 'bootstrap_bundle_format = "der"'), says=["must be pem or spiffe"]),
    valid(federates('bootstrap_bundle_format = "pem"'), says=["bootstrap_bundle_path is not set"]),
    valid(federates(BOOTSTRAP, profile="https_web"), says=["needs the profile https_spiffe"]),
    valid(federates(BOOTSTRAP, endpoint="c.test"), says=["is in another trust domain"]),

    valid(tls("")),
    valid(tls('min_tls_version = "VersionTLS13" cipher_suites = ["anything"]'), says=["cipher_suites is ignored"]),
    valid(tls('cipher_suites = ["TLS_AES_128_GCM_SHA256", "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA"]'),
          says=["no CBC suites", "clients need TLS 1.3"]),
    valid(agent('insecure_bootstrap = true tls_config { min_tls_version = "VersionTLS13" }'),
          says=["applies only to the metrics endpoint"]),
    refused(tls('min_tls_version = "VersionTLS11"'), "below the minimum supported version"),
    refused(tls('min_tls_version = "1.3"'), 'unknown tls version "1.3"', "VersionTLS13"),
    refused(agent('insecure_bootstrap = true tls_config { min_tls_version = "TLS13" }'), "unknown tls version"),
    refused(tls('cipher_suites = ["ECDHE-RSA-AES128-GCM-SHA256"]'), "ECDHE-RSA-AES128-GCM-SHA256 not supported"),
    refused(tls('cipher_suites = ["TLS_RSA_WITH_AES_128_CBC_SHA"]'), "no supported suite remains"),
    refused(tls('curve_preferences = ["P-256"]'), 'unknown curve "P-256"', "secp256r1"),
    refused(tls('curve_preferences = ["X25519", "29"]'), "duplicate curve preference 29"),
    refused(tls('curve_preferences = ["X25519MLKEM768"]'), "at least one classical curve"),

    valid(server(top='telemetry { Statsd = [{ address = "udp://a:1" }, { address = "a:0" }, {}] }'),
          says=["invalid address", "udp://a:1", "a:0"]),

    # SPIRE rejects these, but version 0.2.0 starts with them.
    valid(attestor("k8s", "disable_kubelet_client = true kubelet_read_only_port = 10255"),
          says=["Ignoring disable_kubelet_client", "key=kubelet_read_only_port"]),
    valid(agent("insecure_bootstrap = true experimental { ratelimit { stream_secrets = -1 } }"),
          says=["Ignoring a negative rate limit", "stream_secrets"]),
    valid(agent(node=plugin("NodeAttestor", "x509pop", POP_FILES + 'spiffe_endpoint_socket = "/run/a.sock"')),
          says=["Ignoring an invalid spiffe_endpoint_socket"]),
    valid(agent(node=plugin("NodeAttestor", "x509pop", POP_FILES + 'spiffe_endpoint_socket = "unix:///run/a.sock"')),
          says=["Ignoring the certificate and key files"]),

    refused(agent('trust_bundle_configmap { name = "b" }'), "agent.trust_bundle_configmap", "mount the ConfigMap"),
    refused(agent('trust_bundle_file = "b"'), 'the key "trust_bundle_file" (line 2) is unknown'),
    refused(agent('trust_bundle_spiffe_workload_api = "/run/a.sock"'), "trust_bundle_spiffe_workload_api", "unix:///"),
    refused(agent('trust_bundle_spiffe_workload_api = "tcp://127.0.0.1:1"'), "TCP endpoints are not supported"),
    refused(agent('trust_bundle_spiffe_workload_api = "unix:///a" trust_bundle_path = "b"'),
            "only one of trust_bundle_path or trust_bundle_spiffe_workload_api"),
    refused(agent(node=plugin("NodeAttestor", "x509pop", 'spiffe_endpoint_socket = "unix://run/a.sock"')),
            "spiffe_endpoint_socket is not a valid"),
    refused(agent(node=plugin("NodeAttestor", "x509pop", 'tpm_key_handle = "1"')),
            'the key "tpm_key_handle" (line 3) is unknown'),
    refused(attestor("docker", "sigstore {} docker_socket_path = 1"), DOCKER + "sigstore", "image signatures"),
]


def validate(binary, path):
    status, out, err = run([binary, "validate", "-config", path])
    return status, out + err


@test("config-current-spire")
def current_spire(w):
    w.server(data=w.dir + "/used").start().stop()
    for (binary, text), want, ignored, says in CASES:
        status, output = validate(binary, w.write("case.conf", text.replace("DIR", w.dir)))
        check(status == want, "exit status %d for\n%s\n%s" % (status, text, output))
        has("the output for\n" + text, output, *says)
        if ignored is not None:
            same("ignored keys of\n" + text, sorted(re.findall(WARNED, output)), sorted(ignored))
            check("is unknown" not in output, output)


@test("config-yaml")
def yaml(w):
    for binary, name in (SERVER, "server.yaml"), (OUR_AGENT, "agent.YML"):
        status, output = validate(binary, w.write(name, "%s:\n  trust_domain: example.org\n" % name.split(".")[0]))
        same(output, status, 1)
        has(name, output, "does not read YAML", "HCL or JSON")
