# SPDX-License-Identifier: Apache-2.0
"""Starts each plugin of the release's archive with a sample block.

The plugins contain the real cloud SDKs, so the test runs in a network namespace that has only loopback. Each endpoint,
and the proxy for those that cannot be set, is a closed port there."""
import json
import os
import re
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from aws import CREDENTIALS, isolate
from lib import OUR_AGENT, SERVER, Fail, Process, check, free_port, has, peer_tool, run, same, test, tool, until

CLOSED = "127.0.0.1:9"
ENV = {**CREDENTIALS, "AWS_ENDPOINT_URL": "http://" + CLOSED, "AWS_EC2_METADATA_DISABLED": "true",
       "AWS_MAX_ATTEMPTS": "1", "GCE_METADATA_HOST": CLOSED, "AZURE_AUTHORITY_HOST": "https://" + CLOSED,
       "HTTP_PROXY": "http://" + CLOSED, "HTTPS_PROXY": "http://" + CLOSED}
REFUSED = CLOSED + ": connect: connection refused"

SERVER_CONFIG = '''server { trust_domain = "example.org" data_dir = "$home/data" socket_path = "$home/api.sock"
                            bind_address = "127.0.0.1" bind_port = %d log_level = "DEBUG" }'''
AGENT_CONFIG = '''agent { trust_domain = "example.org" data_dir = "$home/data" socket_path = "$home/api.sock"
                          server_address = "127.0.0.1" server_port = 9 trust_bundle_url = "https://$closed" }'''
# A sample replaces the required plugin of its type.
REQUIRED = {False: {"KeyManager": "memory"},
            True: {"KeyManager": "memory", "NodeAttestor": "join_token", "WorkloadAttestor": "unix"}}

AWS = 'region = "us-east-1" '
AZURE = 'app_id = "a" app_secret = "s" '
GOOGLE = 'service_account_file = "$dir/google.json" '
IDENTIFIER = 'key_identifier_file = "$home/data/identifier" '
VAULT = 'vault_addr = "http://$closed" token_auth { token = "t" } '
KUBE = '"$dir/kubeconfig"'
SAMPLES = {
    "AgentNodeAttestor/aws_iid": 'ec2_metadata_endpoint = "http://$closed"',
    "AgentNodeAttestor/azure_imds": 'tenant_domain = "example.org"',
    "AgentNodeAttestor/azure_msi": "",
    "AgentNodeAttestor/gcp_iit": 'identity_token_host = "$closed"',
    "AgentNodeAttestor/http_challenge": 'hostname = "localhost"',
    "AgentNodeAttestor/join_token": "",
    "AgentNodeAttestor/k8s_psat": 'cluster = "a" token_path = "$dir/token"',
    "AgentNodeAttestor/sshpop": 'host_key_path = "$dir/ssh" host_cert_path = "$dir/ssh-cert.pub"',
    "AgentNodeAttestor/tpm_devid": 'tpm_device_path = "$dir/no-tpm" devid_cert_path = "$dir/node.pem" '
                                   'devid_priv_path = "$dir/token" devid_pub_path = "$dir/token"',
    "AgentNodeAttestor/x509pop": 'certificate_path = "$dir/node.pem" private_key_path = "$dir/node.key"',
    "AgentSVIDStore/aws_secretsmanager": AWS,
    "AgentSVIDStore/gcp_secretmanager": GOOGLE,
    "AgentWorkloadAttestor/docker": 'docker_socket_path = "unix://$dir/no-docker.sock"',
    "AgentWorkloadAttestor/k8s": "kubelet_read_only_port = 9",
    "AgentWorkloadAttestor/slurm": "",
    "AgentWorkloadAttestor/systemd": "# no settings\n",
    "AgentWorkloadAttestor/unix": "",
    "AgentWorkloadAttestor/windows": "",
    "BundlePublisher/aws_rolesanywhere_trustanchor": AWS + 'trust_anchor_id = "a"',
    "BundlePublisher/aws_s3": AWS + 'bucket = "b" object_key = "o" format = "pem" endpoint = "http://$closed"',
    "BundlePublisher/azure_blob": AZURE + 'tenant_id = "t" storage_account_name = "a" service_endpoint = "invalid" '
                                          'container_name = "c" blob_name = "b" format = "pem"',
    "BundlePublisher/gcp_cloudstorage": GOOGLE + 'bucket_name = "b" object_name = "o" format = "pem"',
    "BundlePublisher/k8s_configmap": 'clusters = { "a" = { namespace = "n" configmap_name = "m" configmap_key = "k" '
                                     'format = "pem" kubeconfig_path = %s } }' % KUBE,
    "CredentialComposer/uniqueid": "",
    "KeyManager/aws_kms": AWS + IDENTIFIER,
    "KeyManager/azure_key_vault": AZURE + IDENTIFIER + 'tenant_id = "t" subscription_id = "s" '
                                                       'key_vault_uri = "https://$closed"',
    "KeyManager/disk": 'keys_path = "$home/data/keys.json"',
    "KeyManager/gcp_kms": GOOGLE + IDENTIFIER + 'key_ring = "projects/p/locations/l/keyRings/r"',
    "KeyManager/hashicorp_vault": VAULT + IDENTIFIER,
    "KeyManager/memory": "",
    "NodeAttestor/aws_iid": "",
    "NodeAttestor/azure_imds": 'tenants = { "example.org" = { secret_auth = { %s } } }' % AZURE,
    "NodeAttestor/azure_msi": 'tenants = { "t" = { subscription_id = "s" %s } }' % AZURE,
    "NodeAttestor/gcp_iit": 'projectid_allow_list = ["p"]',
    "NodeAttestor/http_challenge": "",
    "NodeAttestor/join_token": "",
    "NodeAttestor/k8s_psat": 'clusters = { "a" = { service_account_allow_list = ["n:a"] kube_config_file = %s } }'
                             % KUBE,
    "NodeAttestor/sshpop": 'cert_authorities_path = "$dir/ssh.pub"',
    "NodeAttestor/tpm_devid": 'devid_ca_path = "$dir/pop-ca.pem" endorsement_ca_path = "$dir/pop-ca.pem"',
    "NodeAttestor/x509pop": 'ca_bundle_path = "$dir/pop-ca.pem"',
    "Notifier/gcs_bundle": GOOGLE + 'bucket = "b" object_path = "o"',
    "Notifier/k8sbundle": "kube_config_file_path = " + KUBE,
    "UpstreamAuthority/aws_pca": AWS + 'certificate_authority_arn = "arn:aws:acm-pca:us-east-1:1:ca/a"',
    "UpstreamAuthority/awssecret": AWS + 'cert_file_arn = "c" key_file_arn = "k"',
    "UpstreamAuthority/cert-manager": 'issuer_name = "i" namespace = "n" kube_config_file = ' + KUBE,
    "UpstreamAuthority/disk": 'cert_file_path = "$dir/pop-ca.pem" key_file_path = "$dir/pop-ca.key"',
    "UpstreamAuthority/ejbca": 'hostname = "$closed" ca_cert_path = "$dir/pop-ca.pem" ca_name = "c" '
                               'client_cert_path = "$dir/node.pem" client_cert_key_path = "$dir/node.key" '
                               'end_entity_profile_name = "e" certificate_profile_name = "p"',
    "UpstreamAuthority/gcp_cas": 'root_cert_spec { project_name = "p" region_name = "r" ca_pool = "c" '
                                 'label_key = "k" label_value = "v" }',
    "UpstreamAuthority/spire": 'server_address = "127.0.0.1" server_port = "9" workload_api_socket = "$dir/none.sock"',
    "UpstreamAuthority/vault": VAULT,
}
OVERRIDDEN = "the built-in join_token node attestor cannot be overridden"
# These fail in `validate` and at the start.
INVALID = {"AgentNodeAttestor/join_token": OVERRIDDEN, "NodeAttestor/join_token": OVERRIDDEN,
           "NodeAttestor/azure_imds": REFUSED}
# Google's SDK retries until Configure times out, so the test stops at the first call.
WAITING = "Fetching keys from Cloud KMS"
# These fail only at the start.
FAILING = {"AgentWorkloadAttestor/windows": "plugin not supported in this platform", "KeyManager/gcp_kms": WAITING,
           **dict.fromkeys(("KeyManager/aws_kms", "KeyManager/azure_key_vault", "KeyManager/hashicorp_vault",
                            "UpstreamAuthority/aws_pca", "UpstreamAuthority/awssecret"), REFUSED)}


def write_files(w):
    w.pop_authority()
    w.pop_certificate("node")
    w.write("token", "token")
    tool("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", w.dir + "/ssh")
    tool("ssh-keygen", "-q", "-s", w.dir + "/ssh", "-h", "-I", "node", w.dir + "/ssh.pub")
    w.write("google.json", json.dumps({"type": "service_account", "client_email": "a@example.org",
                                       "private_key": tool("openssl", "genrsa", "2048"),
                                       "token_uri": "http://" + CLOSED}))
    w.write("kubeconfig", json.dumps({
        "current-context": "c", "contexts": [{"name": "c", "context": {"cluster": "k"}}],
        "clusters": [{"name": "k", "cluster": {"server": "http://" + CLOSED}}]}))


def write_config(w, link, plugin, home):
    is_agent, (kind, name) = plugin.startswith("Agent"), plugin.removeprefix("Agent").split("/")
    blocks = ['%s "%s" {}' % pair for pair in REQUIRED[is_agent].items() if pair[0] != kind]
    blocks.append('%s "%s" { plugin_cmd = "%s" plugin_data { %s } }' % (kind, name, link, SAMPLES[plugin]))
    text = "%s\nplugins {\n%s\n}" % (AGENT_CONFIG if is_agent else SERVER_CONFIG % free_port(), "\n".join(blocks))
    return w.write(home + "/conf", text.replace("$home", home).replace("$dir", w.dir).replace("$closed", CLOSED))


def try_plugin(w, directory, number, plugin):
    home, program = "%s/%d" % (w.dir, number), OUR_AGENT if plugin.startswith("Agent") else SERVER
    os.mkdir(home)
    conf = write_config(w, directory / plugin, plugin, home)
    env = dict(ENV, GOOGLE_APPLICATION_CREDENTIALS=w.dir + "/google.json")
    status, out, err = run([program, "validate", "-config", conf], env={**os.environ, **env})
    same("validate: " + out + err, status, int(plugin in INVALID))
    has("validate", out + err, INVALID.get(plugin, ""))
    same("the files after validate", os.listdir(home), ["conf"])

    process = Process(w, str(number), [program, "run", "-config", conf], env).spawn()
    error = INVALID.get(plugin) or FAILING.get(plugin)

    def outcome():
        is_alive, log = process.alive(), process.log()
        found = re.search(".*(Configured plugin.*external=true|failed to (configure|load) plugin|%s).*" % WAITING, log)
        return found[0] if found else None if is_alive else log
    try:
        has("the start", until("the plugin is configured", outcome, 90), error or "Configured plugin")
    finally:
        process.kill()


@test("plugins-shipped", limit=400, needs="root plugins ssh-keygen")
def shipped(w):
    """Each plugin passes `validate` without creating a file, and is configured unless it needs its service for that."""
    directory = Path(peer_tool("plugins")).parents[1]
    plugins = sorted(str(link.relative_to(directory)) for link in directory.glob("*/*"))
    same("the plugins without a sample, and the reverse", set(plugins) ^ set(SAMPLES), set())
    isolate()
    write_files(w)

    def failure(number):
        try:
            return try_plugin(w, directory, number, plugins[number])
        except Fail as error:
            return "%s: %s" % (plugins[number], error)
    with ThreadPoolExecutor(4) as pool:  # some SDKs retry for seconds
        failures = [text for text in pool.map(failure, range(len(plugins))) if text]
    check(not failures, "\n".join(failures))
