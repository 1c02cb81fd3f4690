/* SPDX-License-Identifier: Apache-2.0 */
/* NodeAttestor "k8s_psat": its keys, and each thing that can be wrong with an attestation, with code and text. With stock agents and a
 * real API server: tests/e2e/attestation/t_psat.py. */
#include "api/attest/attest_k8s_psat.c" /* first: what is in it has names that the tests have, too */

#include "agent.pb-c.h"
#include "api/call/limit.h"
#include "base/clock.h"
#include "bundle/jwk.h"
#include "lib/harness.h"
#include "lib/kube_site.h"
#include "lib/load_config.h"
#include "lib/pki.h"

#define PSAT(data) MEMORY "NodeAttestor k8s_psat { plugin_data { " data " } }"
#define LIST "service_account_allow_list = [\"spire:spire-agent\"] "
#define WRONG_DATA "failed to configure plugin \"k8s_psat\": rpc error: code = InvalidArgument desc = "

TEST(keys_are_read)
{
	const struct cluster *clusters;

	check_plugins(PSAT("clusters = { \"one\" = { " LIST "audience = [] kube_config_file = \"/k\" } two = { " LIST
			   "audience = [\"a\"] allowed_node_label_keys = [\"n\"] allowed_pod_label_keys = [\"p\"] } }"),
		      NULL);
	clusters = ((const struct keys *)config.attestors->keys)->clusters.items;
	CHECK_STR(config.attestors->type, "k8s_psat");
	CHECK_STR(clusters[0].name, "one");
	CHECK_STR(clusters[0].service_account_allow_list.items[0], "spire:spire-agent");
	CHECK(clusters[0].audience.items != NULL);
	CHECK_NUM(clusters[0].audience.n, 0);
	CHECK_STR(clusters[0].kube_config_file, "/k");
	CHECK_STR(clusters[1].audience.items[0], "a");
	CHECK_STR(clusters[1].node_label_keys.items[0], "n");
	CHECK_STR(clusters[1].pod_label_keys.items[0], "p");
	check_plugins(PSAT("clusters \"a\" { " LIST " unknown = 1 }"), NULL);
	clusters = ((const struct keys *)config.attestors->keys)->clusters.items;
	CHECK(clusters[0].audience.items == NULL);
	check_plugins(PSAT(""), NULL);
	CHECK_STR(pair_of(find_note("No clusters configured, PSAT attestation is effectively disabled"), "plugin"), "k8s_psat");
	check_plugins(PSAT("clusters = { \"a b\" = { " LIST " } }"), NULL);
	CHECK_STR(pair_of(find_note("cluster name is not valid in a SPIFFE ID"), "cluster"), "a b");
}

TEST(mistakes_are_told)
{
	check_plugins(PSAT("clusters = { a = {} }"),
		      WRONG_DATA "cluster \"a\" configuration must have at least one service account allowed");
	check_plugins(PSAT("clusters = { a = { service_account_allow_list = [] } }"),
		      WRONG_DATA "cluster \"a\" configuration must have at least one service account allowed");
	check_plugins(PSAT("clusters = { a = { " LIST " } a = { " LIST " } }"),
		      WRONG_DATA "cluster \"a\" is configured twice; give each cluster a unique name");
	check_plugins(PSAT("clusters = 5"),
		      WRONG_DATA "unable to decode configuration: At 1:140: plugins.NodeAttestor.k8s_psat.plugin_data.clusters: expected a block, got a number");
}

#define REGISTRAR(clusters) " } registrar { kubernetes { clusters = { " clusters " } }"

TEST(the_registrar_needs_agents_by_the_uid_of_their_node)
{
	check_plugins(PSAT("clusters = { a = { " LIST " use_pod_uid_for_agent_id = true } }") REGISTRAR("a = {}"),
		      WRONG_DATA "cluster \"a\" sets use_pod_uid_for_agent_id, but the registrar needs agent IDs that "
				 "contain the node UID; remove that setting, or remove the cluster from registrar {}");
	check_plugins(PSAT("clusters = { a = { " LIST " use_pod_uid_for_agent_id = true } b = { " LIST " } }") REGISTRAR("b = {}"), NULL);
	CHECK(find_note("no agent will receive") == NULL);
	check_plugins(PSAT("clusters = { a = { " LIST " } }") REGISTRAR("b = {}"), NULL);
	CHECK_STR(pair_of(find_note("Registrar cluster is not configured in k8s_psat"), "cluster"), "b");
}

/* --- attestations --- */

#define USER(name, extra)                                                                                              \
	"201 {\"spec\":{\"token\":\"secret\"},\"status\":{\"authenticated\":true,\"audiences\":[\"spire-server\"],\"user\":{\"username\":\"" name  \
	"\",\"extra\":{" extra "}}}}"
#define AGENT "system:serviceaccount:spire:spire-agent"
#define POD "\"authentication.kubernetes.io/pod-name\":[\"agent-1\"]"
#define UID "\"authentication.kubernetes.io/pod-uid\":[\"pod-uid\"]"
#define STATUS(status) "201 {\"status\":{" status "}}"
#define POD_IS(uid, node)                                                                                              \
	"200 {\"metadata\":{\"uid\":\"" uid "\",\"labels\":{\"app\":\"x\",\"b\":\"y\"}},\"spec\":{" node "},\"status\":{}}"
#define SAYS_NO(status, message) status " {\"kind\":\"Status\",\"message\":\"" message "\"}"
#define GOOD_REVIEW USER(AGENT, POD "," UID)
#define GOOD_POD POD_IS("pod-uid", "\"nodeName\":\"node-1\"")
#define GOOD_NODE "200 {\"metadata\":{\"uid\":\"node-uid\",\"labels\":{\"zone\":\"a\",\"c\":\"d\"}}}"
#define TOKEN "{\"cluster\":\"demo\",\"token\":\"to<k>en\"}"
#define REVIEW "unable to validate token with TokenReview API: "
#define ID "spiffe://example.org/spire/agent/k8s_psat/demo/node-uid"

/* PROBES + REVIEWS, PODS or NODES: the server's own request of that kind. */
enum { REVIEWS, PODS, NODES, KEYS, PROBES };

static struct kube_site site;
static struct harness *h;

static void answer_well(void)
{
	site.places[REVIEWS].answer = GOOD_REVIEW;
	site.places[PODS].answer = GOOD_POD;
	site.places[NODES].answer = GOOD_NODE;
	site.places[PROBES + REVIEWS].answer = STATUS("\"error\":\"invalid bearer token\"");
	site.places[PROBES + PODS].answer = site.places[PROBES + NODES].answer = "404 {}";
}

/* The API server fails this kind of request for every client. */
static void fail_all(int kind, const char *answer)
{
	site.places[kind].answer = site.places[PROBES + kind].answer = answer;
}

static void open_all(const char *more)
{
	const char *kubeconfig;

	site = (struct kube_site){ .lock = PTHREAD_MUTEX_INITIALIZER,
				   .places = { [REVIEWS].path = "POST /apis/authentication.k8s.io/v1/tokenreviews HTTP/1.1\r\n",
					       [PODS].path = "GET /api/v1/namespaces/spire/pods/agent-1 HTTP/1.1\r\n",
					       [NODES].path = "GET /api/v1/nodes/node-1 HTTP/1.1\r\n",
					       [KEYS] = { "GET /openid/v1/jwks HTTP/1.1\r\n", "404 {}" } } };
	site.places[PROBES + REVIEWS].path = site.places[REVIEWS].path;
	site.places[PROBES + REVIEWS].contains = "\"token\":\"trefoil-probe\"";
	site.places[PROBES + PODS].path = "GET /api/v1/namespaces/spire/pods/trefoil-probe HTTP/1.1\r\n";
	site.places[PROBES + NODES].path = "GET /api/v1/nodes/trefoil-probe HTTP/1.1\r\n";
	answer_well();
	kube_site_open(&site);
	kubeconfig = printed("{current-context: c, contexts: [{name: c, context: {cluster: k, user: u}}], clusters: [{name: k, cluster: "
			     "{server: 'http://127.0.0.1:%d'}}], users: [{name: u, user: {token: ours}}]}", site.port);
	kubeconfig = write_file("kubeconfig", kubeconfig, strlen(kubeconfig));
	check_plugins(printed(PSAT("clusters = { demo = { " LIST " kube_config_file = \"%s\" %s } }"), kubeconfig, more), NULL);
	h = harness_open();
	harness_authorities(h);
	limiters_free(h->server->limiters);
	h->server->limiters = limiters_new(false, false);
	CHECK_CODE(attest_open(&config, config.attestors, &err), CODE_OK);
	h->config->attestors = config.attestors;
}

static void close_all(void)
{
	harness_close(h);
	attest_close(config.attestors);
	kube_site_close(&site);
}

static enum code attest_with(const char *payload, Pb__AttestAgentResponse__Result **result)
{
	Pb__AttestAgentRequest request = PB__ATTEST_AGENT_REQUEST__INIT;
	Pb__AttestAgentRequest__Params params = PB__ATTEST_AGENT_REQUEST__PARAMS__INIT;
	Pb__AttestationData data = PB__ATTESTATION_DATA__INIT;
	Pb__AgentX509SVIDParams csr = PB__AGENT_X509_SVIDPARAMS__INIT;
	OWN(EVP_PKEY) key = NULL;
	OWN_BUF der = { 0 };
	void *const requests[] = { &request };
	struct harness_replies replies;
	enum code rc;

	err = (struct err){ 0 };
	CHECK_CODE(key_generate(KEY_EC_P256, &key, &err), CODE_OK);
	pki_csr(&der, key, "/O=SPIRE", NULL, "SHA256");
	csr.csr = (ProtobufCBinaryData){ der.len, der.data };
	data.type = "k8s_psat";
	data.payload = (ProtobufCBinaryData){ strlen(payload), (uint8_t *)payload };
	params.data = &data;
	params.params = &csr;
	request.step_case = PB__ATTEST_AGENT_REQUEST__STEP_PARAMS;
	request.params = &params;
	rc = harness_stream(h, harness_client(NULL, NULL), "Agent.AttestAgent", requests, 1, &replies, &err);
	if (result != NULL)
		*result = rc == CODE_OK ? ((Pb__AttestAgentResponse *)replies.items[0])->result : NULL;
	return rc;
}

TEST(an_agent_is_who_the_api_server_says)
{
	static const char *const want[] = { "agent_node_ip:", "agent_node_label:zone:a", "agent_node_name:node-1", "agent_node_uid:node-uid",
					    "agent_ns:spire", "agent_pod_label:app:x", "agent_pod_name:agent-1", "agent_pod_uid:pod-uid",
					    "agent_sa:spire-agent", "cluster:demo" };
	OWN_STRUCT(view) view = NULL;
	Pb__AttestAgentResponse__Result *result;
	Pb__Selector **selectors;
	struct reader *reader;
	const char *body;
	size_t n;

	open_all("allowed_node_label_keys = [\"zone\"] allowed_pod_label_keys = [\"app\", \"none\"]");
	for (int i = 0; i < 3; i++)
		CHECK_CODE(attest_with(TOKEN, &result), CODE_OK);
	CHECK(result->reattestable);
	CHECK_STR(result->svid->id->path, "/spire/agent/k8s_psat/demo/node-uid");
	CHECK_CODE(reader_open(h->state_path, &reader, &err), CODE_OK);
	CHECK_CODE(view_open(reader, &view, &err), CODE_OK);
	CHECK_CODE(view_agent_selectors(view, ID, h->arena, &selectors, &n, &err), CODE_OK);
	CHECK_NUM(n, sizeof want / sizeof want[0]);
	for (size_t i = 0; i < n; i++) {
		CHECK_STR(selectors[i]->type, "k8s_psat");
		CHECK_STR(selectors[i]->value, want[i]);
	}
	view_close(TAKE(view));
	reader_close(reader);
	CHECK_NUM(site.requests, 9);
	CHECK_NUM(site.connections, 1);
	CHECK(strstr(kube_site_asked(&site), "\r\nAuthorization: Bearer ours\r\n") != NULL);
	body = strstr(kube_site_asked(&site), "\r\n\r\n") + 4;
	CHECK_STR(body, "{\"apiVersion\":\"authentication.k8s.io/v1\",\"kind\":\"TokenReview\",\"spec\":{\"token\":\"to\\u003ck\\u003een\","
			"\"audiences\":[\"spire-server\"]}}");
	close_all();
}

TEST(whatever_is_wrong_has_its_code_and_text)
{
	static const struct {
		int place;
		const char *answer;
		enum code code;
		const char *text;
	} cases[] = {
		{ REVIEWS, SAYS_NO("403", "tokenreviews is forbidden"), CODE_INTERNAL,
		  REVIEW "unable to query token review API: tokenreviews is forbidden" },
		{ REVIEWS, "502 <p>secret", CODE_INTERNAL,
		  REVIEW "unable to query token review API: the server responded with the status code 502" },
		{ REVIEWS, "201 <p>secret", CODE_INTERNAL,
		  REVIEW "unable to query token review API: the response is not valid JSON: invalid character '<' "
			 "looking for beginning of value" },
		{ REVIEWS, STATUS("\"error\":\"[invalid bearer token]\""), CODE_INTERNAL,
		  REVIEW "token review API response contains an error: [invalid bearer token]" },
		{ REVIEWS, STATUS("\"authenticated\":true,\"audiences\":[\"b\",\"c\"]"), CODE_INTERNAL,
		  REVIEW "token review API did not validate audience: wanted one of [\"spire-server\"] but got [\"b\" "
			 "\"c\"]" },
		{ REVIEWS, STATUS("\"authenticated\":true"), CODE_INTERNAL,
		  REVIEW "token review API did not validate audience: wanted one of [\"spire-server\"] but got []" },
		{ REVIEWS, STATUS("\"user\":{}"), CODE_PERMISSION_DENIED,
		  "token not authenticated according to TokenReview API" },
		{ REVIEWS, "201 []", CODE_PERMISSION_DENIED, "token not authenticated according to TokenReview API" },
		{ REVIEWS, USER("", POD), CODE_INTERNAL,
		  "fail to parse username from token review status: empty username" },
		{ REVIEWS, USER("admin", POD), CODE_INTERNAL,
		  "fail to parse username from token review status: unexpected username format: admin" },
		{ REVIEWS, USER("a:b:c:d:e", POD), CODE_INTERNAL,
		  "fail to parse username from token review status: unexpected username format: a:b:c:d:e" },
		{ REVIEWS, USER("a:b::d", POD), CODE_INTERNAL,
		  "fail to parse username from token review status: missing namespace" },
		{ REVIEWS, USER("a:b:c:", POD), CODE_INTERNAL,
		  "fail to parse username from token review status: missing service account name" },
		{ REVIEWS, USER("system:serviceaccount:spire:other", POD "," UID), CODE_PERMISSION_DENIED,
		  "\"spire:other\" is not an allowed service account" },
		{ REVIEWS, USER(AGENT, UID), CODE_INTERNAL,
		  "fail to get pod name from token review status: missing pod name" },
		{ REVIEWS, USER(AGENT, "\"authentication.kubernetes.io/pod-name\":[\"a\",\"b\"]"), CODE_INTERNAL,
		  "fail to get pod name from token review status: expected 1 name but got: 2" },
		{ REVIEWS, USER(AGENT, "\"authentication.kubernetes.io/pod-name\":[\"\"]"), CODE_INTERNAL,
		  "fail to get pod name from token review status: pod name is empty" },
		{ REVIEWS, USER(AGENT, POD), CODE_INTERNAL,
		  "fail to get pod UID from token review status: missing pod UID" },
		{ PODS, SAYS_NO("404", "pods \\\"agent-1\\\" not found"), CODE_INTERNAL,
		  "fail to get pod from k8s API server: unable to query pods API: pods \"agent-1\" not found" },
		{ PODS, POD_IS("new-uid", "\"nodeName\":\"node-2\""), CODE_INTERNAL,
		  "the token belongs to an earlier pod named \"agent-1\": the token has pod UID pod-uid, but the "
		  "current pod has UID new-uid" },
		{ PODS, POD_IS("pod-uid", ""), CODE_INTERNAL, "fail to get node from k8s API server: empty node name" },
		{ NODES, SAYS_NO("403", "nodes is forbidden"), CODE_INTERNAL,
		  "fail to get node from k8s API server: unable to query nodes API: nodes is forbidden" },
		{ NODES, "200 {}", CODE_INTERNAL, "node UID is empty" },
	};

	open_all("");
	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		answer_well();
		site.places[cases[i].place].answer = cases[i].answer;
		CHECK_CODE(attest_with(TOKEN, NULL), cases[i].code);
		CHECK_STR(err.text, printed("nodeattestor(k8s_psat): %s", cases[i].text));
	}
	close_all();
}

TEST(what_an_agent_sends_is_judged_before_anybody_is_asked)
{
	static const char *const cases[][2] = {
		{ "x", "failed to unmarshal data payload: invalid character 'x' looking for beginning of value" },
		{ "[]", "failed to unmarshal data payload: json: cannot unmarshal array into Go value of type "
			"k8s.PSATAttestationData" },
		{ "{\"cluster\":1}",
		  "failed to unmarshal data payload: json: cannot unmarshal number into Go struct field PSATAttestationData.cluster of type string" },
		{ "null", "missing cluster in attestation data" },
		{ "{\"cluster\":\"a\\u0000b\"}", "cluster in attestation data contains a NUL byte" },
		{ "{\"cluster\":\"a\",\"token\":\"a\\u0000b\"}", "token in attestation data contains a NUL byte" },
		{ "{\"cluster\":\"\",\"token\":\"x\"}", "missing cluster in attestation data" },
		{ "{\"cluster\":\"demo\"}", "missing token in attestation data" },
		{ "{\"cluster\":\"nowhere\",\"token\":\"x\"}", "not configured for cluster \"nowhere\"" },
	};

	open_all("");
	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		CHECK_CODE(attest_with(cases[i][0], NULL), CODE_INVALID_ARGUMENT);
		CHECK_STR(err.text, printed("nodeattestor(k8s_psat): %s", cases[i][1]));
	}
	CHECK_NUM(site.requests, 0);
	close_all();
}

/* --- without the API server --- */

static EVP_PKEY *signer;

/* A token with a duplicate member is refused for that alone. */
static const char *unless_in(const char *claims, const char *key, const char *value)
{
	return strstr(claims, key) != NULL ? "" : printed("%s:%s,", key, value);
}

/* As a cluster signs it; `claims` has the members that differ. */
static const char *signed_token(const char *claims, int64_t expires_s)
{
	static const char header[] = "{\"alg\":\"RS256\",\"kid\":\"k\"}";
	const char *body =
		printed("{%s%s%s\"iss\":\"i\",\"exp\":%lld%s}", unless_in(claims, "\"sub\"", "\"" AGENT "\""),
			unless_in(claims, "\"aud\"", "[\"spire-server\"]"),
			unless_in(claims, "\"kubernetes.io\"",
				  "{\"pod\":{\"uid\":\"pod-uid\"},\"node\":{\"uid\":\"node-uid\"}}"),
			(long long)expires_s, claims);
	EVP_MD_CTX *context = EVP_MD_CTX_new();
	OWN_BUF token = { 0 };
	uint8_t signature[256];
	size_t len = sizeof signature;

	buf_base64(&token, header, strlen(header), 1);
	buf_put(&token, '.');
	buf_base64(&token, body, strlen(body), 1);
	CHECK_NUM(EVP_DigestSignInit(context, NULL, EVP_sha256(), NULL, signer), 1);
	CHECK_NUM(EVP_DigestSign(context, signature, &len, token.data, token.len), 1);
	EVP_MD_CTX_free(context);
	buf_put(&token, '.');
	buf_base64(&token, signature, len, 1);
	return printed("{\"cluster\":\"demo\",\"token\":\"%s\"}", buf_text(&token));
}

static enum code read_keys(struct call *call, void *self)
{
	struct lane *lane = ((struct psat *)self)->lanes;

	psat_keys_read(lane->keys, attest_fetcher(call), lane->cluster->kube_config_file, &(struct err){ 0 });
	return CODE_OK;
}

static void serve_keys(void)
{
	OWN_BUF keys = { 0 };

	signer = pki_key("RSA-2048");
	buf_puts(&keys, "200 {\"keys\":[{");
	CHECK_CODE(jwk_put(&keys, signer, "k", &err), CODE_OK);
	buf_puts(&keys, "}]}");
	site.places[KEYS].answer = printed("%s", buf_text(&keys));
	CHECK_CODE(harness_run(h, harness_local(), read_keys, config.attestors->self, &err), CODE_OK);
}

TEST(an_agent_that_is_known_goes_on_without_the_api_server)
{
	const int64_t later = clock_wall_s() + 3600;
	static const struct {
		const char *claims;
		int expires; /* from now */
	} refused[] = {
		{ "", -60 },
		{ ",\"sub\":\"system:serviceaccount:spire:other\"", 60 },
		{ ",\"aud\":\"other\",\"x\":\"spire-server\"", 60 },
		{ ",\"aud\":[\"i\"]", 60 },
		{ ",\"kubernetes.io\":{\"pod\":{\"uid\":\"pod-uid\"}}", 60 },
		{ ",\"kubernetes.io\":{\"pod\":{\"uid\":\"pod-2\"},\"node\":{\"uid\":\"node-uid\"}}", 60 },
		{ ",\"kubernetes.io\":{\"pod\":{\"uid\":\"pod-uid\"},\"node\":{\"uid\":\"node-2\"}}", 60 },
	};
	static const char *const silences[] = { "", "503 {}", "401 {}", "403 {}" };
	Pb__AttestAgentResponse__Result *result;
	const char *good;

	open_all("");
	serve_keys();
	good = signed_token("", later);
	CHECK_CODE(attest_with(good, NULL), CODE_OK);
	for (size_t i = 0; i < 3 * (sizeof silences / sizeof silences[0]); i++) {
		fail_all((int)(i % 3), silences[i / 3]); /* of tokens, pods, nodes */
		CHECK_CODE(attest_with(good, &result), CODE_OK);
		CHECK(result->reattestable);
		CHECK_STR(result->svid->id->path, "/spire/agent/k8s_psat/demo/node-uid");
		answer_well();
	}
	kube_site_close(&site);
	CHECK_CODE(attest_with(good, NULL), CODE_OK);
	CHECK_CODE(attest_with(signed_token(",\"aud\":\"spire-server\"", later), NULL), CODE_OK);
	for (size_t i = 0; i < sizeof refused / sizeof refused[0]; i++) {
		CHECK_CODE(attest_with(signed_token(refused[i].claims, clock_wall_s() + refused[i].expires), NULL), CODE_INTERNAL);
		CHECK(strstr(err.text, "connect: connection refused") != NULL);
	}
	CHECK_CODE(attest_with(TOKEN, NULL), CODE_INTERNAL);
	EVP_PKEY_free(signer);
	signer = pki_key("RSA-2048");
	CHECK_CODE(attest_with(signed_token("", later), NULL), CODE_INTERNAL);
	EVP_PKEY_free(signer);
	kube_site_open(&site);
	CHECK_CODE(attest_with(good, NULL), CODE_OK);
	site.places[REVIEWS].answer = STATUS("\"error\":\"withdrawn\""); /* a no is none of the above */
	CHECK_CODE(attest_with(good, NULL), CODE_INTERNAL);
	close_all();
}

/* Returns the payload of an agent that has attested once. */
static const char *open_with_known_agent(const char *more)
{
	const char *token;

	open_all(more);
	serve_keys();
	token = signed_token("", clock_wall_s() + 3600);
	EVP_PKEY_free(signer);
	CHECK_CODE(attest_with(token, NULL), CODE_OK);
	return token;
}

static void fetch_keys(void)
{
	CHECK_CODE(harness_run(h, harness_local(), read_keys, config.attestors->self, &err), CODE_OK);
}

TEST(the_failure_of_one_request_is_not_an_outage)
{
	static const char *const answers[] = { "",       "400 {}", "401 {}", "403 {}", "413 {}", "422 {}",
					       "429 {}", "431 {}", "500 {}", "503 {}", "504 {}" };
	const char *token = open_with_known_agent("");

	for (int kind = REVIEWS; kind <= NODES; kind++)
		for (size_t i = 0; i < sizeof answers / sizeof answers[0]; i++) {
			answer_well();
			site.places[kind].answer = answers[i];
			CHECK_CODE(attest_with(token, NULL), CODE_INTERNAL);
		}
	close_all();
}

/* A flood of attestations can get the server's own requests throttled, too. */
TEST(throttling_is_not_an_outage)
{
	const char *token = open_with_known_agent("");

	for (int kind = REVIEWS; kind <= NODES; kind++) {
		answer_well();
		fail_all(kind, "429 {}");
		CHECK_CODE(attest_with(token, NULL), CODE_INTERNAL);
		site.places[kind].answer = "";
		CHECK_CODE(attest_with(token, NULL), CODE_INTERNAL);
	}
	close_all();
}

TEST(an_outage_counts_only_for_its_kind_of_request_and_only_while_it_lasts)
{
	const char *token = open_with_known_agent("");

	fail_all(NODES, "503 {}");
	CHECK_CODE(attest_with(token, NULL), CODE_OK);
	site.places[REVIEWS].answer = "503 {}";
	CHECK_CODE(attest_with(token, NULL), CODE_INTERNAL);
	fail_all(REVIEWS, "503 {}");
	CHECK_CODE(attest_with(token, NULL), CODE_OK);
	answer_well();
	site.places[REVIEWS].answer = "503 {}";
	CHECK_CODE(attest_with(token, NULL), CODE_INTERNAL);
	close_all();
}

/* The later steps of AttestAgent fail on an expired deadline, which would hide a wrong result of the attestor. */
static enum code run_attestor_only(struct call *call, void *payload)
{
	struct attested who = { 0 };

	return attest(config.attestors, call, (struct span){ payload, strlen(payload) }, &who);
}

static enum code attest_within(int64_t timeout_ms, const char *payload)
{
	enum code rc;

	h->timeout_ms = timeout_ms;
	rc = harness_run(h, harness_client(NULL, NULL), run_attestor_only, (void *)payload, &err);
	h->timeout_ms = 0;
	return rc;
}

TEST(a_short_deadline_is_not_an_outage)
{
	const char *token = open_with_known_agent("");
	struct lane *lane = ((struct psat *)config.attestors->self)->lanes;
	size_t turns = lane->kube.turns.queue.slots;

	for (int kind = REVIEWS; kind <= NODES; kind++) {
		answer_well();
		site.places[kind].answer = KUBE_SILENCE;
		CHECK_CODE(attest_within(100, token), CODE_INTERNAL);
	}
	lane->kube.turns.queue.slots = 0; /* the lane is full */
	CHECK_CODE(attest_within(100, token), CODE_INTERNAL);
	lane->kube.turns.queue.slots = turns;
	close_all();
}

TEST(reading_the_keys_does_not_extend_max_staleness)
{
	const char *token = open_with_known_agent("max_staleness = \"1s\"");

	for (int kind = NODES; kind >= REVIEWS; kind--) {
		enum code rc = CODE_OK;

		fail_all(kind, "403 {}");
		for (int i = 0; i < 30 && rc == CODE_OK; i++) {
			usleep(100 * 1000);
			fetch_keys();
			rc = attest_with(token, NULL);
		}
		CHECK_CODE(rc, CODE_INTERNAL);
	}
	close_all();
}

TEST(max_staleness_ends_for_every_lasting_failure_of_reviews)
{
	static const char *const failures[] = { "401 {}", "429 {}", "500 {}", "503 {}" };
	const char *token = open_with_known_agent("max_staleness = \"1s\"");

	for (size_t i = 0; i < sizeof failures / sizeof failures[0]; i++) {
		enum code rc;

		answer_well();
		CHECK_CODE(rc = attest_with(token, NULL), CODE_OK);
		fail_all(REVIEWS, failures[i]);
		for (int k = 0; k < 30 && rc == CODE_OK; k++) {
			usleep(100 * 1000);
			fetch_keys();
			rc = attest_with(token, NULL);
		}
		CHECK_CODE(rc, CODE_INTERNAL);
	}
	close_all();
}

TEST(a_restart_does_not_extend_max_staleness)
{
	const char *token = open_with_known_agent("");

	fail_all(REVIEWS, "403 {}");
	CHECK_CODE(attest_with(token, NULL), CODE_OK);
	attest_close(config.attestors);
	CHECK_CODE(attest_open(&config, config.attestors, &err), CODE_OK);
	fetch_keys();
	CHECK_CODE(attest_with(token, NULL), CODE_INTERNAL);
	answer_well();
	CHECK_CODE(attest_with(token, NULL), CODE_OK);
	fail_all(REVIEWS, "403 {}");
	CHECK_CODE(attest_with(token, NULL), CODE_OK);
	close_all();
}

TEST(staleness_has_its_limit)
{
	const char *token;

	open_all("max_staleness = \"0\"");
	serve_keys();
	token = signed_token("", clock_wall_s() + 60);
	CHECK_CODE(attest_with(token, NULL), CODE_OK);
	fail_all(REVIEWS, "503 {}");
	CHECK_CODE(attest_with(token, NULL), CODE_INTERNAL);
	EVP_PKEY_free(signer);
	close_all();
	check_plugins(PSAT("clusters = { a = { " LIST " max_staleness = \"x\" } }"),
		      WRONG_DATA "max_staleness of cluster \"a\" must be a duration such as \"1h\", not \"x\"");
}

TEST(a_request_is_repeated_when_a_kept_connection_is_reset)
{
	open_all("");
	site.resets = true; /* like a load balancer that has dropped the idle connection */
	for (int i = 0; i < 10; i++)
		CHECK_CODE(attest_with(TOKEN, NULL), CODE_OK);
	CHECK_NUM(site.connections, 30);
	close_all();
}

TEST(an_api_server_that_goes_and_comes_is_found_again)
{
	open_all("use_pod_uid_for_agent_id = true audience = []");
	site.closes = true; /* as one that restarts does: a connection that was good is none any more */
	for (int i = 0; i < 3; i++) {
		Pb__AttestAgentResponse__Result *result;

		CHECK_CODE(attest_with(TOKEN, &result), CODE_OK);
		CHECK_STR(result->svid->id->path, "/spire/agent/k8s_psat/demo/pod/pod-uid");
	}
	CHECK_NUM(site.connections, 9);
	CHECK(strstr(kube_site_asked(&site), "audiences") == NULL);
	kube_site_close(&site);
	CHECK_CODE(attest_with(TOKEN, NULL), CODE_INTERNAL);
	CHECK_STR(err.text, printed("nodeattestor(k8s_psat): " REVIEW "unable to query token review API: Post \"http://127.0.0.1:%d/apis/"
				    "authentication.k8s.io/v1/tokenreviews\": dial tcp 127.0.0.1:%d: connect: connection refused",
				    site.port, site.port));
	kube_site_open(&site);
	CHECK_CODE(attest_with(TOKEN, NULL), CODE_OK);
	unlink(((const struct cluster *)((const struct keys *)config.attestors->keys)->clusters.items)->kube_config_file);
	CHECK_CODE(attest_with(TOKEN, NULL), CODE_INTERNAL);
	CHECK(strstr(err.text, REVIEW "unable to get clientset: unable to create client config: kubeconfig: open ") != NULL);
	close_all();
}
