/* SPDX-License-Identifier: Apache-2.0 */
/* A failed request to the API server neither admits a pod nor counts a pod as deleted. */
#include "kube_bootstrap/admit.c"
#include "kube_bootstrap/statefulset.h"

#include "api/attest/attest.h"
#include "lib/harness.h"
#include "lib/kube_site.h"
#include "lib/load_config.h"

#define GOOD_REVIEW                                                                                                    \
	"201 {\"status\":{\"authenticated\":true,\"audiences\":[\"" MEMBERS_AUDIENCE "\"],\"user\":{"                  \
	"\"username\":\"system:serviceaccount:spire:server\",\"extra\":{"                                              \
	"\"authentication.kubernetes.io/pod-name\":[\"t-1\"],\"authentication.kubernetes.io/pod-uid\":[\"u\"]}}}}"
#define GOOD_POD "200 {\"metadata\":{\"uid\":\"u\",\"ownerReferences\":[{\"controller\":true,\"uid\":\"set\"}]}}"

enum { REVIEWS, PODS };

static const char *const failures[] = { "", "400 {}", "401 {}", "403 {}", "413 {}", "429 {}", "500 {}", "503 {}" };
static struct kube_site site;
static struct config_kubernetes kubernetes;
static struct pod member;
static struct harness *h;

static void open_all(void)
{
	const char *kubeconfig;

	site = (struct kube_site){ .lock = PTHREAD_MUTEX_INITIALIZER,
				   .places = { [REVIEWS] = { "POST /apis/authentication.k8s.io/", GOOD_REVIEW },
					       [PODS] = { "GET /api/v1/namespaces/spire/pods/t-1 ", GOOD_POD } } };
	kube_site_open(&site);
	kubeconfig = printed("{current-context: c, contexts: [{name: c, context: {cluster: k}}], "
			     "clusters: [{name: k, cluster: {server: 'http://127.0.0.1:%d'}}]}", site.port);
	kubernetes.kube_config_file = write_file("kubeconfig", kubeconfig, strlen(kubeconfig));
	kubernetes.token_path = write_file("token", "own", 3);
	config.cluster.kubernetes = &kubernetes;
	config.cluster.name = "t-0";
	h = harness_open();
	member = (struct pod){ .config = &config, .roll = { .namespace = "spire" } };
}

static void close_all(void)
{
	harness_close(h);
	kube_site_close(&site);
}

/* `token`: a struct span, or NULL for a valid token. */
static enum code check_joiner(struct call *call, void *token)
{
	struct link_peer joiner = { .name = "t-1" };
	struct link_request request = { .body = { (const uint8_t *)"token", 5 }, .joining = &joiner };

	if (token != NULL)
		request.body = *(struct span *)token;
	member.roll.fetcher = attest_fetcher(call);
	return check_pod(&member, &request, call->arena, call->err);
}

static enum code find_pod(struct call *call, void *unused __attribute__((unused)))
{
	member.roll.fetcher = attest_fetcher(call);
	if (statefulset_pod_state(&member, "t-1", clock_mono_ms() + ASK_MS) == POD_MISSING)
		return err_set(call->err, CODE_NOT_FOUND, "deleted");
	return CODE_OK;
}

TEST(no_pod_joins_without_the_api_server)
{
	open_all();
	for (int kind = REVIEWS; kind <= PODS; kind++) {
		const char *good = site.places[kind].answer;

		CHECK_CODE(harness_run(h, harness_local(), check_joiner, NULL, &err), CODE_OK);
		for (size_t i = 0; i < sizeof failures / sizeof failures[0]; i++) {
			site.places[kind].answer = failures[i];
			CHECK(harness_run(h, harness_local(), check_joiner, NULL, &err) != CODE_OK);
		}
		site.places[kind].answer = good;
	}
	close_all();
}

TEST(a_token_that_is_followed_by_a_nul_is_rejected)
{
	struct span token = { (const uint8_t *)"token\0x", 7 };

	open_all();
	CHECK_CODE(harness_run(h, harness_local(), check_joiner, &token, &err), CODE_PERMISSION_DENIED);
	CHECK_STR(err.text, "the pod's service account token contains a NUL byte");
	close_all();
}

TEST(only_404_means_that_a_pod_was_deleted)
{
	open_all();
	for (size_t i = 0; i < sizeof failures / sizeof failures[0]; i++) {
		site.places[PODS].answer = failures[i];
		CHECK_CODE(harness_run(h, harness_local(), find_pod, NULL, &err), CODE_OK);
	}
	site.places[PODS].answer = "404 {}";
	CHECK_CODE(harness_run(h, harness_local(), find_pod, NULL, &err), CODE_NOT_FOUND);
	kube_site_close(&site);
	CHECK_CODE(harness_run(h, harness_local(), find_pod, NULL, &err), CODE_OK);
	harness_close(h);
}
