/* SPDX-License-Identifier: Apache-2.0 */
/* Istio's certificate service: who gets a certificate, for what, and what the others hear. With a real API server and a real pilot-agent:
 * tests/e2e/kubernetes/t_istio.py. */
#include "api/attest/istio.h"
#include "api/auth/auth.h"
#include "base/clock.h"
#include "base/pem_text.h"
#include "ca/x509.h"
#include "grpc/header.h"
#include "istio.pb-c.h"
#include "lib/harness.h"
#include "lib/key_home.h"
#include "lib/kube_site.h"
#include "lib/load_config.h"
#include "lib/pki.h"

#define USER(name, groups, extra)                                                                                      \
	"201 {\"spec\":{\"token\":\"secret\"},\"status\":{\"authenticated\":true,\"audiences\":[\"istio-ca\"],\"user\":{\"username\":\"" name   \
	"\",\"groups\":[" groups "],\"extra\":{" extra "}}}}"
#define GROUPS "\"system:serviceaccounts\",\"system:authenticated\""
#define WEB "system:serviceaccount:production:web"
#define ID "spiffe://example.org/ns/production/sa/web"
#define GOOD USER(WEB, GROUPS, "\"authentication.kubernetes.io/node-uid\":[\"node-uid\"]")
#define NODE_AGENT "/spire/agent/k8s_psat/demo/node-uid"
#define REFUSED "request authenticate failure"

static struct kube_site site;
static struct harness *h;
static struct header cluster_header, token_header;

static void open_all(const char *clusters)
{
	const char *kubeconfig, *text;

	site = (struct kube_site){ .lock = PTHREAD_MUTEX_INITIALIZER,
				   .places = {
					   { "POST /apis/authentication.k8s.io/v1/tokenreviews HTTP/1.1\r\n", GOOD },
					   { "GET /api/v1/namespaces/production/pods/web-1 ", "404 {}" },
					   { "GET /api/v1/nodes/node-1 ", "404 {}" } } };
	kube_site_open(&site);
	kubeconfig = printed("{current-context: c, contexts: [{name: c, context: {cluster: k, user: u}}], clusters: [{name: k, cluster: "
			     "{server: 'http://127.0.0.1:%d'}}], users: [{name: u, user: {token: ours}}]}", site.port);
	kubeconfig = write_file("kubeconfig", kubeconfig, strlen(kubeconfig));
	text = printed("server { " HEAD " } plugins { " MEMORY "NodeAttestor k8s_psat { plugin_data { clusters = { demo = { "
		       "service_account_allow_list = [\"a:b\"] } } } } } istio { dns_names = [\"spire-server\"] clusters = { \"Kubernetes\" = { "
		       "namespaces = [\"production\", \"x\"] kube_config_file = \"%s\" } %s } }", kubeconfig, clusters);
	CHECK_CODE(load(text), CODE_OK);
	CHECK_CODE(config_plugins(&config, arena, &notes, &err), CODE_OK);
	h = harness_open();
	harness_authorities(h);
	h->config->istio = config.istio;
	h->config->attestors = config.attestors;
	h->server->istio = istio_open(h->config);
	cluster_header = (struct header){ NULL, "clusterid", "Kubernetes" };
	token_header = (struct header){ &cluster_header, "authorization", "Bearer to.k.en" };
	h->metadata = &token_header;
}

static void close_all(void)
{
	struct istio *istio = h->server->istio;

	harness_close(h);
	istio_close(istio);
	kube_site_close(&site);
}

static const char *new_csr(const char *san)
{
	OWN(EVP_PKEY) key = pki_key("RSA-2048");
	OWN_BUF der = { 0 }, text = { 0 };

	pki_csr(&der, key, "/O=", san, "SHA256");
	buf_puts(&text, "-----BEGIN CERTIFICATE REQUEST-----\n");
	buf_base64(&text, der.data, der.len, 0);
	buf_puts(&text, "\n-----END CERTIFICATE REQUEST-----\n");
	return printed("%s", buf_text(&text));
}

static enum code ask_for(Pb__IstioCertificateRequest *request, Pb__IstioCertificateResponse **reply)
{
	err = (struct err){ 0 };
	return harness_call(h, harness_client(NULL, NULL), "IstioCertificateService.CreateCertificate", request, (void **)reply, &err);
}

static Pb__IstioCertificateRequest usual_request(void)
{
	static const char *csr;
	Pb__IstioCertificateRequest request = PB__ISTIO_CERTIFICATE_REQUEST__INIT;

	if (csr == NULL)
		csr = new_csr("URI:spiffe://example.org/ns/admin/sa/root");
	request.csr = csr;
	request.validity_duration = 86400;
	return request;
}

static enum code ask(Pb__IstioCertificateResponse **reply)
{
	Pb__IstioCertificateRequest request = usual_request();

	return ask_for(&request, reply);
}

/* Of the last call. */
static const char *audited(const char *key)
{
	const struct call *call = harness_last(h);

	for (size_t i = 0; i < call->n_audit; i++)
		if (strcmp(call->audit[i].key, key) == 0)
			return call->audit[i].text;
	return "";
}

static size_t read_element(const char *text, struct x509_facts *out)
{
	struct pem_text pem = pem_text((struct span){ (const uint8_t *)text, strlen(text) });
	struct pem_block block;
	size_t n = 0;

	for (; pem_next(&pem, h->arena, &block); n++)
		CHECK_CODE(x509_read(block.der, h->arena, out, &err), CODE_OK);
	return n;
}

static int64_t life_of(Pb__IstioCertificateResponse *reply)
{
	struct x509_facts facts;

	CHECK_NUM(read_element(reply->cert_chain[0], &facts), 1);
	return facts.not_after_s - facts.not_before_s - 10;
}

TEST(the_identity_is_the_api_server_s_and_all_roots_are_one_element)
{
	Pb__IstioCertificateResponse *reply;
	struct x509_facts facts;

	open_all("");
	harness_authorities(h); /* another member's */
	CHECK_CODE(ask(&reply), CODE_OK);
	CHECK_NUM(reply->n_cert_chain, 2);
	CHECK_NUM(read_element(reply->cert_chain[0], &facts), 1);
	CHECK_STR(facts.uri, ID);
	CHECK_NUM(facts.n_uris, 1);
	CHECK(!facts.is_ca);
	CHECK_NUM(life_of(reply), 3600);
	CHECK_NUM(read_element(reply->cert_chain[1], &facts), 2);
	CHECK(facts.is_ca);
	CHECK(strstr(kube_site_asked(&site), "\"token\":\"to.k.en\",\"audiences\":[\"istio-ca\"]}}") != NULL);
	close_all();
}

TEST(who_is_refused_hears_no_reason)
{
	static const struct {
		const char *answer, *reason; /* as the audit log has it */
	} cases[] = {
		{ "201 {\"status\":{\"error\":\"[invalid bearer token, service account token has expired]\"}}", "has expired" },
		{ "201 {\"status\":{\"user\":{}}}", "rejected the token" },
		{ "201 {\"status\":{\"authenticated\":true,\"audiences\":[\"other\"]}}", "wanted one of" },
		{ USER(WEB, "\"system:authenticated\"", ""), "does not belong to a service account" },
		{ USER("admin", GROUPS, ""), "unexpected username format" },
		{ USER("system:serviceaccount:staging:web", GROUPS, ""), "namespace" },
		{ USER("system:serviceaccount:production:we/b", GROUPS, ""), "is not valid in a SPIFFE ID" },
		{ USER("system:serviceaccount:x:..", GROUPS, ""), "is not valid in a SPIFFE ID" },
	};

	open_all("");
	h->config->audit_log_enabled = true;
	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		site.places[0].answer = cases[i].answer;
		CHECK_CODE(ask(NULL), CODE_UNAUTHENTICATED);
		CHECK_STR(err.text, REFUSED);
		CHECK(strstr(audited("reason"), cases[i].reason) != NULL);
	}
	site.requests = 0;
	token_header.value = "Basic x";
	CHECK_CODE(ask(NULL), CODE_UNAUTHENTICATED);
	h->metadata = &cluster_header;
	CHECK_CODE(ask(NULL), CODE_UNAUTHENTICATED);
	CHECK_STR(err.text, REFUSED);
	CHECK_NUM(site.requests, 0);
	close_all();
}

TEST(who_was_not_judged_may_come_again)
{
	static const char *const silences[] = { "", "503 {}", "429 {}", "403 {\"kind\":\"Status\",\"message\":\"tokenreviews is forbidden\"}" };

	open_all("");
	for (size_t i = 0; i < sizeof silences / sizeof silences[0]; i++) {
		site.places[0].answer = silences[i];
		CHECK_CODE(ask(NULL), CODE_UNAVAILABLE);
	}
	CHECK_STR(err.text, REFUSED);
	site.places[0].answer = GOOD;
	CHECK_CODE(ask(NULL), CODE_OK);
	close_all();
}

/* Unlike k8s_psat, the service has no fallback: a token that was accepted before gets nothing without a review. */
TEST(no_certificate_is_issued_without_a_token_review)
{
	static const char *const answers[] = { "", "400 {}", "401 {}", "413 {}", "429 {}", "503 {}", KUBE_SILENCE };

	open_all("");
	CHECK_CODE(ask(NULL), CODE_OK);
	for (size_t i = 0; i < sizeof answers / sizeof answers[0]; i++) {
		site.places[0].answer = answers[i];
		h->timeout_ms = strcmp(answers[i], KUBE_SILENCE) == 0 ? 1000 : 0;
		CHECK_CODE(ask(NULL), CODE_UNAVAILABLE);
	}
	close_all();
}

TEST(a_proxy_names_its_cluster_where_there_are_several)
{
	open_all("");
	cluster_header.value = "whatever";
	CHECK_CODE(ask(NULL), CODE_OK);
	token_header.next = NULL;
	CHECK_CODE(ask(NULL), CODE_OK);
	close_all();
	open_all("other = { namespaces = [\"x\"] kube_config_file = \"/nowhere\" }");
	CHECK_CODE(ask(NULL), CODE_OK);
	cluster_header.value = "other";
	CHECK_CODE(ask(NULL), CODE_UNAVAILABLE);
	cluster_header.value = "whatever";
	CHECK_CODE(ask(NULL), CODE_UNAUTHENTICATED);
	token_header.next = NULL;
	CHECK_CODE(ask(NULL), CODE_UNAUTHENTICATED);
	close_all();
}

TEST(what_is_asked_for)
{
	Pb__IstioCertificateRequest request;
	Pb__IstioCertificateResponse *reply;
	Pb__IstioMetadata metadata = PB__ISTIO_METADATA__INIT;
	Pb__IstioField field = PB__ISTIO_FIELD__INIT, *fields[] = { &field };
	Pb__IstioValue value = PB__ISTIO_VALUE__INIT;
	char *damaged;

	open_all("");
	request = usual_request();
	request.validity_duration = 30;
	CHECK_CODE(ask_for(&request, &reply), CODE_OK);
	CHECK_NUM(life_of(reply), 30);
	request.validity_duration = -1;
	CHECK_CODE(ask_for(&request, &reply), CODE_OK);
	CHECK_NUM(life_of(reply), 3600);
	metadata.n_fields = 1;
	metadata.fields = fields;
	field.key = "CertSigner";
	field.value = &value;
	request.metadata = &metadata;
	CHECK_CODE(ask_for(&request, NULL), CODE_OK);
	field.key = "ImpersonatedIdentity";
	CHECK_CODE(ask_for(&request, NULL), CODE_OK);
	value.string_value = ID;
	CHECK_CODE(ask_for(&request, NULL), CODE_UNAUTHENTICATED);
	CHECK_STR(err.text, "request impersonation authentication failure");
	request.metadata = NULL;
	damaged = arena_strdup(h->arena, request.csr);
	damaged[strlen(damaged) - 60] ^= 1; /* within the signature */
	request.csr = damaged;
	CHECK_CODE(ask_for(&request, NULL), CODE_INVALID_ARGUMENT);
	CHECK(strncmp(err.text, "CSR signing error: ", 19) == 0);
	request.csr = "x";
	CHECK_CODE(ask_for(&request, NULL), CODE_INVALID_ARGUMENT);
	CHECK_STR(err.text, "CSR signing error: certificate signing request is not properly encoded");
	close_all();
}

/* --- what the state has of the identity --- */

static Pb__SPIFFEID id_on(const char *path)
{
	Pb__SPIFFEID id = PB__SPIFFEID__INIT;

	id.trust_domain = "example.org";
	id.path = path;
	return id;
}

static void add_entry(const char *name, const char *parent_path, int32_t ttl_s, bool admin)
{
	Pb__EntryCreate create = PB__ENTRY_CREATE__INIT;
	Pb__Entry entry = PB__ENTRY__INIT;
	Pb__Selector selector = PB__SELECTOR__INIT, *selectors[] = { &selector };
	Pb__SPIFFEID parent = id_on(parent_path), web = id_on("/ns/production/sa/web");
	Pb__Command command = PB__COMMAND__INIT;

	selector.type = "k8s";
	selector.value = "sa:web";
	entry.id = name;
	entry.spiffe_id = &web;
	entry.parent_id = &parent;
	entry.n_selectors = 1;
	entry.selectors = selectors;
	entry.x509_svid_ttl = ttl_s;
	entry.admin = admin;
	create.entry = &entry;
	command.kind_case = PB__COMMAND__KIND_ENTRY_CREATE;
	command.entry_create = &create;
	CHECK_NUM(harness_propose(h, &command)->code, CODE_OK);
}

static void add_agent_with(const char *path, bool banned, Pb__Selector **selectors, size_t n_selectors)
{
	Pb__AgentAttest attest = PB__AGENT_ATTEST__INIT;
	Pb__AgentSvid svid = PB__AGENT_SVID__INIT;
	Pb__AgentBan ban = PB__AGENT_BAN__INIT;
	Pb__Command command = PB__COMMAND__INIT;

	svid.serial = "1234";
	svid.not_before = clock_wall_s() - 10;
	svid.not_after = clock_wall_s() + 3600;
	ban.id = attest.id = printed("spiffe://example.org%s", path);
	attest.attestation_type = "k8s_psat";
	attest.svid = &svid;
	attest.selectors = selectors;
	attest.n_selectors = n_selectors;
	command.kind_case = PB__COMMAND__KIND_AGENT_ATTEST;
	command.agent_attest = &attest;
	CHECK_NUM(harness_propose(h, &command)->code, CODE_OK);
	command.kind_case = PB__COMMAND__KIND_AGENT_BAN;
	command.agent_ban = &ban;
	if (banned)
		CHECK_NUM(harness_propose(h, &command)->code, CODE_OK);
}

static void add_agent(const char *path, bool banned)
{
	add_agent_with(path, banned, NULL, 0);
}

TEST(entries_of_the_same_id_limit_it)
{
	Pb__IstioCertificateResponse *reply;

	open_all("");
	add_entry("none", "/alias", 0, false);
	CHECK_CODE(ask(&reply), CODE_OK);
	CHECK_NUM(life_of(reply), 3600);
	add_entry("long", "/alias-2", 7200, false);
	CHECK_CODE(ask(&reply), CODE_OK);
	CHECK_NUM(life_of(reply), 3600);
	add_entry("short", "/alias-3", 60, false);
	CHECK_CODE(ask(&reply), CODE_OK);
	CHECK_NUM(life_of(reply), 60);
	close_all();
}

TEST(a_ban_counts_here_too)
{
	open_all("");
	add_agent("/spire/agent/x/1", true);
	add_agent("/spire/agent/x/2", false);
	CHECK_CODE(ask(NULL), CODE_OK);
	add_entry("banned", "/spire/agent/x/1", 0, false);
	CHECK_CODE(ask(NULL), CODE_UNAUTHENTICATED);
	CHECK_STR(err.text, REFUSED);
	add_entry("good", "/spire/agent/x/2", 0, false);
	CHECK_CODE(ask(NULL), CODE_OK);
	add_agent(NODE_AGENT, true);
	CHECK_CODE(ask(NULL), CODE_UNAUTHENTICATED);
	site.places[0].answer = USER(WEB, GROUPS, "\"authentication.kubernetes.io/node-uid\":[\"other\"]");
	CHECK_CODE(ask(NULL), CODE_OK);
	close_all();
}

#define EXTRA(key, value) "\"authentication.kubernetes.io/" key "\":[\"" value "\"]"
#define IN_POD EXTRA("pod-name", "web-1") "," EXTRA("pod-uid", "pod")
#define TOKEN_ON(name, uid) USER(WEB, GROUPS, IN_POD "," EXTRA("node-name", name) "," EXTRA("node-uid", uid))
#define TOKEN_1_29 USER(WEB, GROUPS, IN_POD)
#define TOKEN_UNBOUND USER(WEB, GROUPS, "")
/* The claims are {"kubernetes.io":{}} and {"iss":"kubernetes/serviceaccount"}. */
#define REQUESTED "Bearer eyJhbGciOiJSUzI1NiJ9.eyJrdWJlcm5ldGVzLmlvIjp7fX0.c2ln"
#define LEGACY "Bearer eyJhbGciOiJSUzI1NiJ9.eyJpc3MiOiJrdWJlcm5ldGVzL3NlcnZpY2VhY2NvdW50In0.c2ln"
#define POD_ON(name, uid) "200 {\"metadata\":{\"uid\":\"" uid "\"},\"spec\":{\"nodeName\":\"" name "\"}}"
#define NODE_WITH(uid) "200 {\"metadata\":{\"uid\":\"" uid "\"}}"

TEST(a_ban_applies_to_every_token_from_the_node)
{
	static const char *const agents[] = { "/spire/agent/k8s_psat/demo/banned", "/spire/agent/k8s_psat/demo/pod/p",
					      "/spire/agent/k8s_psat/not-configured/banned" };
	static const struct {
		const char *token, *pod, *node;
		enum code code;
		int requests;       /* including the TokenReview */
		const char *bearer; /* NULL: not a JWT */
	} cases[] = {
		{ TOKEN_ON("node-1", "banned"), "500 {}", "500 {}", CODE_UNAUTHENTICATED, 1 },
		{ TOKEN_ON("node-2", "other"), "500 {}", "500 {}", CODE_OK, 1 },
		/* The token is older than the node's present registration. */
		{ TOKEN_ON("node-1", "earlier"), "500 {}", NODE_WITH("banned"), CODE_UNAUTHENTICATED, 2 },
		/* A rebuilt machine, or another cluster's node, has the same name. */
		{ TOKEN_ON("node-1", "new"), "500 {}", NODE_WITH("new"), CODE_OK, 2 },
		/* The token was issued while the node was absent. */
		{ USER(WEB, GROUPS, IN_POD "," EXTRA("node-name", "node-1")), "500 {}", "404 {}", CODE_UNAVAILABLE, 2 },
		{ TOKEN_1_29, POD_ON("node-1", "pod"), NODE_WITH("banned"), CODE_UNAUTHENTICATED, 3 },
		{ TOKEN_1_29, POD_ON("node-2", "pod"), "500 {}", CODE_OK, 2 },
		{ TOKEN_1_29, POD_ON("node-2", "later-pod"), "500 {}", CODE_UNAUTHENTICATED, 2 },
		{ TOKEN_1_29, "404 {}", "500 {}", CODE_UNAUTHENTICATED, 2 },
		{ TOKEN_1_29, "403 {}", "500 {}", CODE_UNAVAILABLE, 2 },
		{ TOKEN_UNBOUND, "500 {}", NODE_WITH("banned"), CODE_UNAUTHENTICATED, 2 },
		{ TOKEN_UNBOUND, "500 {}", NODE_WITH("new"), CODE_OK, 2 },
		{ TOKEN_UNBOUND, "500 {}", "404 {}", CODE_OK, 2 },
		{ TOKEN_UNBOUND, "500 {}", "500 {}", CODE_UNAVAILABLE, 2 },
		{ TOKEN_UNBOUND, "500 {}", NODE_WITH("banned"), CODE_UNAUTHENTICATED, 2, LEGACY },
		{ TOKEN_UNBOUND, "500 {}", NODE_WITH("banned"), CODE_OK, 1, REQUESTED }, /* a VM */
		{ TOKEN_1_29, POD_ON("node-1", "pod"), NODE_WITH("banned"), CODE_UNAUTHENTICATED, 3, REQUESTED },
	};
	Pb__Selector name = PB__SELECTOR__INIT, uid = PB__SELECTOR__INIT, *selectors[] = { &name, &uid };

	name.type = uid.type = "k8s_psat";
	name.value = "agent_node_name:node-1";
	uid.value = "agent_node_uid:banned";
	for (size_t a = 0; a < sizeof agents / sizeof agents[0]; a++) {
		open_all("");
		for (int banned = 0; banned <= 1; banned++) {
			add_agent_with(agents[a], banned, selectors, 2);
			for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
				enum code code;

				token_header.value = cases[i].bearer != NULL ? cases[i].bearer : "Bearer to.k.en";
				site.places[0].answer = cases[i].token;
				site.places[1].answer = cases[i].pod;
				site.places[2].answer = cases[i].node;
				site.requests = 0;
				code = ask(NULL);
				if (code != (banned ? cases[i].code : CODE_OK) ||
				    site.requests != (banned ? cases[i].requests : 1))
					fail_msg("%s, case %zu: code %d, %d requests", agents[a], i, code,
						 site.requests);
				if (code != CODE_OK)
					CHECK_STR(err.text, REFUSED);
			}
		}
		close_all();
	}
}

TEST(rights_at_this_server_are_not_given_out)
{
	static const char *ids[] = { ID };

	open_all("");
	h->config->admin_ids = (struct strings){ ids, 1 };
	CHECK_CODE(ask(NULL), CODE_UNAUTHENTICATED);
	h->config->admin_ids = (struct strings){ 0 };
	h->config->cluster.admin_ids = (struct strings){ ids, 1 };
	CHECK_CODE(ask(NULL), CODE_UNAUTHENTICATED);
	h->config->cluster.admin_ids = (struct strings){ 0 };
	CHECK_CODE(ask(NULL), CODE_OK);
	add_entry("admin", "/alias", 0, true);
	CHECK_CODE(ask(NULL), CODE_UNAUTHENTICATED);
	CHECK_STR(err.text, REFUSED);
	close_all();
}

TEST(without_its_block_the_service_is_not_there)
{
	struct istio *istio;

	open_all("");
	istio = h->server->istio;
	h->server->istio = NULL;
	CHECK_CODE(ask(NULL), CODE_UNIMPLEMENTED);
	CHECK_STR(err.text, "unknown service istio.v1.auth.IstioCertificateService");
	h->server->istio = istio;
	CHECK_NUM(site.requests, 0);
	close_all();
}

TEST(a_ban_counts_while_the_signature_is_awaited)
{
	struct key_home *home = key_home_open();
	Pb__IstioCertificateRequest request = usual_request();
	struct call *call;

	open_all("");
	key_home_take(home, h);
	CHECK_CODE(ask(NULL), CODE_OK);
	key_home_hold(home, true);
	call = harness_begin(h, harness_client(NULL, NULL), "IstioCertificateService.CreateCertificate", &request);
	key_home_await(home, 2);
	add_agent(NODE_AGENT, true);
	usleep((AUTH_AGAIN_MS + 50) * 1000); /* what takes less is not looked at again */
	key_home_hold(home, false);
	CHECK_CODE(harness_end(call, NULL, &err), CODE_UNAUTHENTICATED);
	CHECK_STR(err.text, REFUSED);
	close_all();
	key_home_close(home);
}
