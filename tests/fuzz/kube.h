/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_FUZZ_KUBE_H
#define TESTS_FUZZ_KUBE_H

/* A Kubernetes API server in place of fetch(). The first letter of a token decides its review: "p" is a token of the
 * pod "pod", "e" begins an outage that lasts until the next token, and "-" is rejected. Any other token is valid, but
 * has no pod. No token may break the JSON of its review. */

#include "base/gojson.h"
#include "fuzz/keys.h"
#include "fuzz/port.h"
#include "net/fetch.h"

#define KUBE_USER(extra)                                                                                               \
	"{\"status\":{\"authenticated\":true,\"audiences\":[\"spire-server\",\"istio-ca\",\"" NAME "-members\"],"      \
	"\"user\":{\"username\":\"system:serviceaccount:ns:sa\",\"groups\":[\"system:serviceaccounts\"],"              \
	"\"extra\":{" extra "}}}}"

static inline const char *kube_write_config(struct arena *arena)
{
	input_write(".", "kubeconfig",
		    input_text("{current-context: c, contexts: [{name: c, context: {cluster: k, user: u}}], "
			       "clusters: [{name: k, cluster: {server: 'http://kube.invalid'}}], "
			       "users: [{name: u, user: {token: t}}]}"));
	return arena_printf(arena, "%s/kubeconfig", test_dir());
}

/* Returns NULL during an outage. */
static inline const char *kube_review(struct span body)
{
	static atomic_bool is_down;
	OWN_STRUCT(arena) arena = arena_new();
	const struct json *review;
	const char *token;

	if (json_parse((const char *)body.data, body.len, arena, &review, NULL) != CODE_OK || review->n != 3)
		abort();
	token = json_get(json_get(review, "spec"), "token")->text;
	if (strcmp(token, NAME "-probe") != 0)
		is_down = token[0] == 'e';
	if (is_down)
		return NULL;
	if (token[0] == 'p')
		return KUBE_USER("\"authentication.kubernetes.io/pod-name\":[\"pod\"],"
				 "\"authentication.kubernetes.io/pod-uid\":[\"uid\"]");
	return token[0] == '-' ? "{\"status\":{}}" : KUBE_USER("");
}

REPLACE(fetch);
enum code __wrap_fetch(struct fetcher *fetcher, const struct fetch_request *request, struct fetch_answer *out,
		       struct err *err)
{
	const char *body = "{\"metadata\":{\"uid\":\"uid\"},\"spec\":{\"nodeName\":\"node\"}}"; /* a pod or a node */

	(void)fetcher, (void)err;
	if (strstr(request->url, "/tokenreviews") != NULL)
		body = kube_review(request->body);
	else if (strstr(request->url, "/jwks") != NULL)
		body = KUBE_JWKS;
	out->status = body != NULL ? 200 : 503;
	buf_puts(&out->body, body ?: "{}");
	return CODE_OK;
}

#endif
