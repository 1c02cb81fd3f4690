# SPDX-License-Identifier: Apache-2.0
"""A server that is filled with much data quickly, with a mock of Kubernetes that gives its agents selectors."""
import base64
import dataclasses
import json
import queue
import ssl
from collections.abc import Callable, Iterable

import lib
import psat
from crowd import NO_LIMITS, Link
from lib import TD, answer, check, same
from mock_api import Request
from pod_certificates import GROUP, SIGNER
from small_kube import Pods, Tokens

BATCH = 500
LABELS = ["label%d" % i for i in range(100)]
REQUEST = "PodCertificateRequest"


def spiffe_id(path: str) -> dict:
    return {"trust_domain": TD, "path": path}


def entry(path: str, parent: str, *selectors: str, **more: object) -> dict:
    pairs = [dict(zip(("type", "value"), selector.split(":", 1))) for selector in selectors]
    return {"spiffe_id": spiffe_id(path), "parent_id": spiffe_id(parent), "selectors": pairs, **more}


class Kubernetes(Pods):
    """Adds k8s_psat and Pod Certificates. An agent's token is the name of its pod and of its node, and each name is
    also the object's UID. Each node has the first `labels` of LABELS."""

    def __init__(self, world: lib.World, name: str):
        super().__init__(world, name)
        self.objects[REQUEST] = {}
        self.labels = 0
        self.answers: queue.Queue[dict] = queue.Queue()

    def add_node(self, name: str) -> None:
        self.put("Node", {"kind": "Node", "metadata": {"name": name, "uid": name}})

    def request_certificate(self, name: str, node: str, csr: str) -> dict:
        """Returns the status that the signer writes. The pod has the name of its node."""
        request = {"kind": REQUEST, "metadata": {"name": name, "namespace": "prod", "uid": name},
                   "spec": {"signerName": SIGNER, "podName": node, "podUID": node, "serviceAccountName": "web",
                            "nodeName": node, "nodeUID": node, "stubPKCS10Request": csr}}
        self.put(REQUEST, request)
        status = self.answers.get(timeout=30 * lib.PATIENCE)
        self.put(REQUEST, request, "DELETED")
        return status

    def respond(self, request: Request) -> tuple[int, dict] | None:
        path, _, query = request.path.partition("?")
        folder, _, name = path.rpartition("/")
        if name == "tokenreviews":
            pod = [request.json()["spec"]["token"]]
            extra = {"authentication.kubernetes.io/pod-name": pod, "authentication.kubernetes.io/pod-uid": pod}
            return 201, {"status": {"authenticated": True, "audiences": ["spire-server"],
                                    "user": {"username": Tokens.USER, "extra": extra}}}
        if folder.endswith("/pods"):
            return 200, {"metadata": {"uid": name}, "spec": {"nodeName": name, "serviceAccountName": "web"}}
        if folder.endswith("/nodes"):
            return 200, {"metadata": {"uid": name, "labels": dict.fromkeys(LABELS[:self.labels], "on")}}
        if path == GROUP + "v1":
            return 200, {"resources": [{"name": "podcertificaterequests"}]}
        if name == "podcertificaterequests":
            fields = dict(field.split("=", 1) for field in query.split("&"))
            return (self.watch if "watch" in fields else self.list)(request, REQUEST, fields)
        if request.command == "PATCH":
            self.answers.put(request.json()["status"])
            return 200, request.json()
        return super().respond(request)


class LastingLink(Link):
    """The server closes an idle or old connection while a benchmark measures other servers."""

    def call(self, *call: object) -> tuple:
        try:
            return super().call(*call)
        except (ConnectionError, ssl.SSLEOFError):
            self.reconnect()
            return super().call(*call)

    def reconnect(self) -> None:
        self.close()
        self.dial(*self.target)


@dataclasses.dataclass
class Machine:
    """An attested agent without a process."""
    path: str
    chain: list[str]


class SizedServer:
    """All of its machines share one key."""

    def __init__(self, world: lib.World, name: str, binary: str = lib.SERVER, top: str = ""):
        self.world, self.name, self.binary, self.top = world, name, binary, top
        self.kubernetes = Kubernetes(world, name)
        self.csr, self.key = world.csr(name)

    def start(self, top: str = "", server: str = "") -> lib.Server:
        cluster = "%s %s allowed_node_label_keys = %s" % (
            psat.ALLOWED, psat.reach(self.kubernetes.config), json.dumps(LABELS))
        self.server = self.world.server(self.name, NO_LIMITS + "\n" + server, psat.plugin(demo=cluster),
                                        self.top + "\n" + top, binary=self.binary, home=self.name)
        self.server.argv += ["-logLevel", "WARN"]
        self.server.start(60)
        self.anonymous = self.link(None)
        return self.server

    def link(self, machine: Machine | None) -> LastingLink:
        return LastingLink(self.server, machine and self.credentials(machine))

    def credentials(self, machine: Machine) -> tuple[str, str]:
        return self.world.save_chain("%s-%s" % (self.name, machine.path.rpartition("/")[2]), machine.chain), self.key

    def call(self, method: str, request: dict) -> dict:
        return self.server.call(method, request)

    def command(self, *words: str, codes: tuple[int, ...] = (0,)) -> Callable[[], None]:
        """Returns a function that runs the command."""
        def run() -> None:
            status, out, err = self.server.cli(*words, binary=self.binary, code=None, entry_warnings=True)
            check(status in codes, "%s: exit status %d\n%s%s" % (" ".join(words), status, out[-2000:], err[-2000:]))
        return run

    def create(self, entries: Iterable[dict]) -> None:
        entries = list(entries)
        for at in range(0, len(entries), BATCH):
            reply = self.call("Entry.BatchCreateEntry", {"entries": entries[at:at + BATCH], "output_mask": {}})
            same("rejected entries", [r for r in reply["results"] if r["status"].get("code")], [])

    def attest(self, request: dict) -> Machine:
        svid = answer(self.anonymous.call("Agent.AttestAgent", [request]), "AttestAgent")["result"]["svid"]
        return Machine(svid["id"]["path"], svid["cert_chain"])

    def attest_node(self, name: str) -> Machine:
        """The agent has the selector k8s_psat:agent_node_name:NAME, and some that all such agents share."""
        return self.attest(psat.attest_request(name, "demo", self.csr))

    def join_token(self, alias: str) -> str:
        return self.call("Agent.CreateJoinToken", {"ttl": 3600, "agent_id": spiffe_id(alias)})["value"]

    def attest_token(self, alias: str) -> Machine:
        data = {"type": "join_token", "payload": base64.b64encode(self.join_token(alias).encode()).decode()}
        return self.attest({"params": {"data": data, "params": {"csr": self.csr}}})

    def sign(self, link: Link, entry_id: str) -> None:
        reply = answer(link.call("SVID.BatchNewX509SVID", [{"params": [{"entry_id": entry_id, "csr": self.csr}]}]))
        check("svid" in reply["results"][0], lambda: "no X509-SVID for %s: %s" % (entry_id, reply))
