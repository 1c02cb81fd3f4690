/* SPDX-License-Identifier: Apache-2.0 */
/* The API server sends a token back in what it answers to a TokenReview: of that object nothing but `status` is looked at, and no text
 * shows it. */
#include "kube/kube_objects.h"

#include "base/clock.h"
#include "base/gotext.h"
#include "base/json_writer.h"
#include "base/url.h"

#include <string.h>

#define EXTRA "authentication.kubernetes.io/"

static enum code ask(struct kube_asking *asking, struct kube_request *request, const struct json **answer,
		     struct err *err)
{
	int64_t left_ms = asking->deadline_ms - clock_mono_ms();

	request->timeout_ms = left_ms > 0 ? left_ms : 1;
	request->keep = true;
	return kube_ask(asking->fetcher, asking->kube, request, asking->arena, answer, &asking->status, err);
}

bool kube_has_judged(const struct kube_asking *asking)
{
	return (asking->status >= 200 && asking->status <= 299) || asking->status == 404;
}

/* --- TokenReview --- */

static void write_review(const char *token, const char *const *audiences, size_t n, struct buf *out)
{
	json_write_object(out, J_STR("apiVersion", "authentication.k8s.io/v1"), J_STR("kind", "TokenReview"),
			  J_OBJECT("spec", J_STR("token", token), J_IF(n > 0, J_STRINGS("audiences", audiences, n))));
}

static bool is_in(const struct json *list, const char *text)
{
	for (const struct json *at = list == NULL ? NULL : list->first; at != NULL; at = at->next)
		if (at->kind == JSON_STRING && strcmp(at->text, text) == 0)
			return true;
	return false;
}

/* An API server that knows nothing of audiences authenticates tokens for whatever audience, and names none. */
static enum code check_audiences(const struct json *got, const char *const *audiences, size_t n, struct err *err)
{
	OWN_BUF text = { 0 };

	for (size_t i = 0; i < n; i++)
		if (is_in(got, audiences[i]))
			return CODE_OK;
	buf_puts(&text, "wanted one of [");
	for (size_t i = 0; i < n; i++) {
		buf_puts(&text, i == 0 ? "" : " ");
		go_quote(&text, audiences[i]);
	}
	buf_puts(&text, "] but got [");
	for (const struct json *at = got == NULL ? NULL : got->first; at != NULL; at = at->next) {
		buf_puts(&text, at == got->first ? "" : " ");
		go_quote(&text, at->kind == JSON_STRING ? at->text : "");
	}
	return err_set(err, CODE_INTERNAL, "token review API did not validate audience: %s]", buf_text(&text));
}

enum code kube_review_token(struct kube_asking *asking, const char *token, const char *const *audiences, size_t n,
			    struct kube_user *out, struct err *err)
{
	OWN_BUF body = { 0 };
	struct kube_request request = { .method = "POST",
					.path = "/apis/authentication.k8s.io/v1/tokenreviews",
					.type = "application/json",
					.secret = true };
	const struct json *answer, *status, *user, *authenticated;
	enum code rc;

	write_review(token, audiences, n, &body);
	request.body = (struct span){ body.data, body.len };
	if ((rc = ask(asking, &request, &answer, err)) != CODE_OK)
		return err_wrap(err, rc, "unable to query token review API");
	status = json_get(answer, "status");
	if (kube_text(status, "error") != NULL)
		return err_set(err, CODE_INTERNAL, "token review API response contains an error: %s",
			       kube_text(status, "error"));
	authenticated = json_get(status, "authenticated");
	user = json_get(status, "user");
	*out = (struct kube_user){ .authenticated = authenticated != NULL && authenticated->truth,
				   .name = kube_text(user, "username"),
				   .groups = json_get(user, "groups"),
				   .extra = json_get(user, "extra") };
	return n > 0 && out->authenticated ? check_audiences(json_get(status, "audiences"), audiences, n, err)
					   : CODE_OK;
}

bool kube_user_is_in(const struct kube_user *user, const char *group)
{
	return is_in(user->groups, group);
}

enum code kube_user_account(const struct kube_user *user, struct arena *arena, struct kube_account *out,
			    struct err *err)
{
	const char *parts[5] = { "", "", "", "", "" }, *at = user->name;
	size_t n = 0;

	if (at == NULL)
		return err_set(err, CODE_INTERNAL, "empty username");
	do {
		size_t len = strcspn(at, ":");

		parts[n++] = arena_strndup(arena, at, len);
		at = at[len] == '\0' ? NULL : at + len + 1;
	} while (at != NULL && n < 5);
	if (n != 4)
		return err_set(err, CODE_INTERNAL, "unexpected username format: %s", user->name);
	if (parts[2][0] == '\0')
		return err_set(err, CODE_INTERNAL, "missing namespace");
	if (parts[3][0] == '\0')
		return err_set(err, CODE_INTERNAL, "missing service account name");
	*out = (struct kube_account){ parts[2], parts[3] };
	return CODE_OK;
}

enum code kube_user_pod(const struct kube_user *user, const char *which, const char **out, struct err *err)
{
	const struct json *list = json_get(user->extra, strcmp(which, "UID") == 0 ? EXTRA "pod-uid" : EXTRA "pod-name");

	if (list == NULL)
		return err_set(err, CODE_INTERNAL, "missing pod %s", which);
	if (list->n != 1)
		return err_set(err, CODE_INTERNAL, "expected 1 %s but got: %u", which, list->n);
	if (list->first->kind != JSON_STRING || list->first->len == 0)
		return err_set(err, CODE_INTERNAL, "pod %s is empty", which);
	*out = list->first->text;
	return CODE_OK;
}

const char *kube_user_extra(const struct kube_user *user, const char *key)
{
	OWN_BUF name = { 0 };
	const struct json *list;

	buf_printf(&name, EXTRA "%s", key);
	list = json_get(user->extra, buf_text(&name));
	return list != NULL && list->n == 1 && list->first->kind == JSON_STRING && list->first->len > 0 ? list->first->text : NULL;
}

/* --- pods and nodes --- */

static const char *controller_of(const struct json *pod)
{
	const struct json *owners = json_get(json_get(pod, "metadata"), "ownerReferences"), *is_controller;

	for (const struct json *at = owners == NULL ? NULL : owners->first; at != NULL; at = at->next)
		if ((is_controller = json_get(at, "controller")) != NULL && is_controller->truth)
			return json_text_of(at, "uid");
	return "";
}

enum code kube_get_pod(struct kube_asking *asking, const char *namespace, const char *name, struct kube_pod *out,
		       struct err *err)
{
	struct kube_request request = { .path = kube_path(namespace, "pods", name, asking->arena) };
	const struct json *pod;
	enum code rc;

	if ((rc = ask(asking, &request, &pod, err)) != CODE_OK)
		return err_wrap(err, rc, "unable to query pods API");
	*out = (struct kube_pod){ .uid = json_text_of(json_get(pod, "metadata"), "uid"),
				  .node_name = json_text_of(json_get(pod, "spec"), "nodeName"),
				  .host_ip = json_text_of(json_get(pod, "status"), "hostIP"),
				  .owner_uid = controller_of(pod),
				  .object = pod,
				  .phase = json_text_of(json_get(pod, "status"), "phase"),
				  .labels = json_get(json_get(pod, "metadata"), "labels") };
	return CODE_OK;
}

enum code kube_get_node(struct kube_asking *asking, const char *name, struct kube_node *out, struct err *err)
{
	OWN_BUF path = { 0 };
	struct kube_request request = { 0 };
	const struct json *node;
	enum code rc;

	if (name[0] == '\0')
		return err_set(err, CODE_INTERNAL, "empty node name");
	buf_puts(&path, "/api/v1/nodes/");
	url_escape(&path, name, "");
	request.path = buf_text(&path);
	if ((rc = ask(asking, &request, &node, err)) != CODE_OK)
		return err_wrap(err, rc, "unable to query nodes API");
	*out = (struct kube_node){ .uid = json_text_of(json_get(node, "metadata"), "uid"),
				   .labels = json_get(json_get(node, "metadata"), "labels") };
	return CODE_OK;
}

enum code kube_get(struct kube_asking *asking, const char *path, const struct json **out, struct err *err)
{
	struct kube_request request = { .path = path };

	return ask(asking, &request, out, err);
}

enum code kube_get_keys(struct kube_asking *asking, const struct json **out, struct err *err)
{
	return kube_get(asking, "/openid/v1/jwks", out, err);
}
