/* SPDX-License-Identifier: Apache-2.0 */
#include "kube/kube_check.h"

#include "base/clock.h"
#include "base/gotime.h"
#include "base/json_writer.h"
#include "base/url.h"
#include "bundle/jws.h"
#include "ca/chain.h"
#include "kube/kubeconfig.h"

#include <errno.h>
#include <string.h>
#include <time.h>

#define BEARER "Bearer "

/* --- expiry --- */

/* INT64_MAX unless the token is a JWT with an expiry. */
static int64_t token_expiry(const char *authorization)
{
	OWN_STRUCT(arena) arena = arena_new();
	const struct json *claims, *exp;
	int64_t expires_s;
	struct jws jws;

	if (strncmp(authorization, BEARER, strlen(BEARER)) != 0 ||
	    jws_read(authorization + strlen(BEARER), arena, &jws, NULL) != CODE_OK ||
	    jws_claims(&jws, arena, &claims, NULL) != CODE_OK)
		return INT64_MAX;
	exp = json_get(claims, "exp");
	return exp != NULL && json_int64(exp, &expires_s) && expires_s > 0 ? expires_s : INT64_MAX;
}

static int64_t certificate_expiry(struct span pem)
{
	struct err ignored = { 0 };
	OWN_CERTS certs = { 0 };
	struct tm tm;

	if (certs_read(pem, "the client certificate", &certs, &ignored) != CODE_OK ||
	    ASN1_TIME_to_tm(X509_get0_notAfter(certs.list[0]), &tm) != 1)
		return INT64_MAX;
	return (int64_t)timegm(&tm);
}

/* The API server accepts a request if either the certificate or the token is valid. */
enum code kube_check_expiry(const struct kube *kube, struct err *err)
{
	int64_t token_s = kube->authorization != NULL ? token_expiry(kube->authorization) : INT64_MIN;
	int64_t cert_s = kube->tls.cert.len > 0 ? certificate_expiry(kube->tls.cert) : INT64_MIN;
	int64_t last_s = token_s > cert_s ? token_s : cert_s;
	char time[GO_TIME_MAX];

	if (kube->exec != NULL || last_s == INT64_MIN || last_s > clock_wall_s())
		return CODE_OK;
	return err_set(err, CODE_FAILED_PRECONDITION, "the %s of %s expired at %s; renew it",
		       last_s == token_s ? "token" : "client certificate",
		       kube->kubeconfig != NULL ? kube->kubeconfig : "the pod's service account",
		       go_time_rfc3339(last_s, time));
}

/* --- access --- */

bool kube_runs_program(const struct kube *kube)
{
	return kube->exec != NULL;
}

struct access_check {
	const struct kube *kube;
	const struct kube_trial *trial;
	struct fetcher *fetcher;
	struct arena *arena;
	int64_t deadline_ms;
	struct err err;
};

static enum code reject(struct access_check *check, const char *remedy)
{
	return err_set(&check->err, CODE_PERMISSION_DENIED, "%s; %s", arena_strdup(check->arena, check->err.text),
		       remedy);
}

/* A separate step, because the status of a request does not distinguish a failed plugin from a slow one. */
static enum code try_plugin(struct access_check *check)
{
	struct exec_credential credential;
	enum code rc = exec_cache_get(check->kube->exec, 0, check->deadline_ms, check->arena, &credential, &check->err);

	if (rc == CODE_OK || rc == CODE_DEADLINE_EXCEEDED)
		return rc;
	return reject(check, "correct the exec plugin, or run this command with the server's environment variables");
}

static enum code try_request(struct access_check *check, struct kube_request request, const char *permission)
{
	int64_t left_ms = check->deadline_ms - clock_mono_ms();
	bool untrusted = false;
	enum code rc;
	int status;

	request.timeout_ms = left_ms > 0 ? left_ms : 1;
	request.untrusted = &untrusted;
	rc = kube_ask(check->fetcher, check->kube, &request, check->arena, NULL, &status, &check->err);
	if (rc == CODE_OK || (status == 404 && request.method == NULL))
		return CODE_OK;
	if (untrusted)
		return reject(check, "correct the API server's address or CA certificate");
	if (status > 0)
		err_wrap(&check->err, rc, "%s answered with status %d", check->kube->server, status);
	if (status == 401)
		return reject(check, "renew the credentials");
	if (status == 403)
		return reject(check, arena_printf(check->arena, "allow the server to %s", permission));
	return CODE_UNAVAILABLE;
}

static enum code try_all(struct access_check *check)
{
	const char *body =
		json_object_text(check->arena, J_STR("apiVersion", "authentication.k8s.io/v1"),
				 J_STR("kind", "TokenReview"), J_OBJECT("spec", J_STR("token", NAME "-probe")));
	const struct kube_request review = { .method = "POST",
					     .path = "/apis/authentication.k8s.io/v1/tokenreviews",
					     .type = "application/json",
					     .body = { (const uint8_t *)body, strlen(body) } };
	const char *pod = kube_path(check->trial->namespace, "pods", check->trial->pod, check->arena);
	OWN_BUF node = { 0 };

	buf_puts(&node, "/api/v1/nodes/");
	url_escape(&node, check->trial->node, "");
	if (check->kube->exec != NULL)
		TRY(try_plugin(check));
	TRY(try_request(check, review, "create tokenreviews"));
	TRY(try_request(check, (struct kube_request){ .path = pod }, "get pods"));
	return try_request(check, (struct kube_request){ .path = buf_text(&node) }, "get nodes");
}

static void run_check(void *arg)
{
	struct access_check *check = arg;

	check->err.code = try_all(check);
}

enum code kube_check_access(const struct kube *kube, const struct kube_trial *trial, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct access_check check = { kube, trial, .arena = arena, .deadline_ms = clock_mono_ms() + trial->timeout_ms };
	struct loop *loop = loop_new_private("kube check");

	if (loop == NULL)
		return err_errno(err, CODE_UNAVAILABLE, errno, "cannot create an event loop", NULL);
	check.fetcher = fetcher_new(loop);
	if (!loop_run_task(loop, run_check, &check))
		err_set(&check.err, CODE_UNAVAILABLE, "cannot start a task");
	loop_free(loop);
	fetcher_free(check.fetcher);
	kube_close();
	if (check.err.code == CODE_OK)
		return CODE_OK;
	return err_set(err, check.err.code == CODE_PERMISSION_DENIED ? CODE_PERMISSION_DENIED : CODE_UNAVAILABLE, "%s",
		       check.err.text);
}
