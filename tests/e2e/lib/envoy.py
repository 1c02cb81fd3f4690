# SPDX-License-Identifier: Apache-2.0
# flake8: noqa: E501
"""A real Envoy that gets its certificates from an agent."""
import json
import socket
import urllib.error
import urllib.request

from lib import Process, free_port, peer_tool, until

SDS = {"resource_api_version": "V3", "api_config_source": {
    "api_type": "GRPC", "transport_api_version": "V3", "grpc_services": [{"envoy_grpc": {"cluster_name": "spire_agent"}}]}}
EXTENSIONS = "type.googleapis.com/envoy.extensions."


def tls(context, own, peer, **more):
    """own: the SPIFFE ID to show; peer: the one to ask for, by the bundles of all trust domains that the agent knows."""
    return {"name": "tls", "typed_config": dict({
        "@type": EXTENSIONS + "transport_sockets.tls.v3." + context,
        "common_tls_context": {
            "tls_certificate_sds_secret_configs": [{"name": own, "sds_config": SDS}],
            "combined_validation_context": {
                "default_validation_context": {"match_typed_subject_alt_names": [{"san_type": "URI", "matcher": {"exact": peer}}]},
                "validation_context_sds_secret_config": {"name": "ALL", "sds_config": SDS}}}}, **more)}


def at(**where):
    return [{"lb_endpoints": [{"endpoint": {"address": where}}]}]


def tcp(port):
    return {"socket_address": {"address": "127.0.0.1", "port_value": port}}


class Envoy(Process):
    """Answers HTTP requests on a port, or hands them on; either side of it with TLS or without."""

    def __init__(self, w, name, agent, route, downstream=None, clusters=()):
        self.port = free_port()
        chain = {"filters": [{"name": "http", "typed_config": {
            "@type": EXTENSIONS + "filters.network.http_connection_manager.v3.HttpConnectionManager", "stat_prefix": name,
            "http_filters": [{"name": "router", "typed_config": {"@type": EXTENSIONS + "filters.http.router.v3.Router"}}],
            "route_config": {"virtual_hosts": [{"name": name, "domains": ["*"], "routes": [dict({"match": {"prefix": "/"}}, **route)]}]}}}]}
        if downstream:
            chain["transport_socket"] = downstream
        to_agent = {"name": "spire_agent", "connect_timeout": "1s", "http2_protocol_options": {},
                    "load_assignment": {"cluster_name": "spire_agent", "endpoints": at(pipe={"path": agent.sock})}}
        self.admin = free_port()
        conf = {"admin": {"address": tcp(self.admin)}, "node": {"id": name, "cluster": "e2e"}, "static_resources": {
            "listeners": [{"name": name, "address": tcp(self.port), "filter_chains": [chain]}], "clusters": [to_agent] + list(clusters)}}
        path = w.write(name + "-envoy.json", json.dumps(conf, indent=1))
        super().__init__(w, name + "-envoy", [peer_tool("envoy"), "-c", path, "--disable-hot-restart", "--concurrency", "1", "-l", "warning"])

    def start(self):
        self.spawn()
        until("%s listens" % self.name, self.listens, 40, (lambda: not self.alive(), lambda: "it ended\n" + self.log()[-3000:]))
        return self

    def listens(self):
        try:
            socket.create_connection(("127.0.0.1", self.port), 1).close()
            return True
        except OSError:
            return False

    def serials(self):
        """Of the certificates that it shows."""
        chains = json.loads(status("http://127.0.0.1:%d/certs" % self.admin)[1])["certificates"]
        return [c["serial_number"].lstrip("0") for chain in chains for c in chain.get("cert_chain", [])]

    def refusals(self):
        """Certificates of others that it did not accept."""
        lines = status("http://127.0.0.1:%d/stats?filter=ssl.fail_verify" % self.admin)[1].splitlines()
        return sum(int(line.rsplit(": ", 1)[1]) for line in lines)


def status(url):
    try:
        with urllib.request.urlopen(url, timeout=10) as answer:
            return answer.status, answer.read().decode()
    except urllib.error.HTTPError as e:
        return e.code, e.read().decode()
