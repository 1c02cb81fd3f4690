/* SPDX-License-Identifier: Apache-2.0 */
/* Nothing is kept between two uses. */
#include "kube/kube.h"

#include "base/clock.h"
#include "base/file.h"
#include "base/url.h"
#include "base/yaml.h"

#include <stdlib.h>
#include <string.h>

enum { ANSWER_MAX = 4 << 20, SHOWN_MAX = 512, REFUSAL_MAX = 64 << 10, REFUSAL_MS = 5 * 1000 };

#define ACCOUNT "/var/run/secrets/kubernetes.io/serviceaccount/"

struct kube {
	const char *server;  /* its URL, without a slash at the end */
	const char *token;   /* NULL: none */
	const char *address; /* the URL's own HOST:PORT, where tls-server-name stands in for it; else NULL */
	struct fetch_tls tls;
	bool any_server; /* insecure-skip-tls-verify */
};

/* --- kubeconfig --- */

struct reading {
	const char *path;
	struct arena *arena;
	const struct json *part; /* a cluster or a user... */
	const char *what;        /* ..."user \"x\"" */
	struct err *err;
};

#define WRONG(r, text, ...)                                                                                            \
	err_set((r)->err, CODE_INVALID_ARGUMENT, "kubeconfig %s: " text, (r)->path __VA_OPT__(, ) __VA_ARGS__)

const char *kube_text(const struct json *object, const char *name)
{
	const struct json *value = json_get(object, name);

	return value == NULL || value->kind != JSON_STRING || value->len == 0 ? NULL : value->text;
}

/* Of the list `lists` ("users") the `list`'s member ("user") of that name. */
static enum code find_part(struct reading *r, const struct json *root, const char *lists, const char *list,
			   const char *name)
{
	const struct json *all = json_get(root, lists);

	r->what = arena_printf(r->arena, "%s \"%s\"", list, name);
	for (const struct json *at = all == NULL ? NULL : all->first; at != NULL; at = at->next) {
		const char *its = kube_text(at, "name");

		r->part = json_get(at, list);
		if (its != NULL && strcmp(its, name) == 0 && r->part != NULL)
			return CODE_OK;
	}
	return WRONG(r, "there is no %s", r->what);
}

/* What is there would be needed, and is not done here. */
static enum code refuse(struct reading *r, const char *const *names, size_t n, const char *remedy)
{
	for (size_t i = 0; i < n; i++) {
		const struct json *value = json_get(r->part, names[i]);

		if (value != NULL && value->kind != JSON_NULL && (value->len > 0 || value->n > 0))
			return WRONG(r, "%s of %s is not supported; %s", names[i], r->what, remedy);
	}
	return CODE_OK;
}

/* Paths are relative to the kubeconfig's folder. */
static const char *path_of(const struct reading *r, const char *name)
{
	const char *slash = strrchr(r->path, '/');

	if (name[0] == '/' || slash == NULL)
		return name;
	return arena_printf(r->arena, "%.*s/%s", (int)(slash - r->path), r->path, name);
}

static enum code unpack(struct reading *r, const char *name, const char *text, struct span *out)
{
	OWN_BUF packed = { 0 }, bytes = { 0 };

	for (const char *at = text; *at != '\0'; at++)
		if (strchr(" \r\n", *at) == NULL)
			buf_put(&packed, *at);
	if (buf_unbase64(&bytes, buf_text(&packed), packed.len, 0) == 0)
		return WRONG(r, "%s of %s is not valid base64", name, r->what);
	*out = (struct span){ arena_memdup(r->arena, bytes.data, bytes.len), bytes.len };
	return CODE_OK;
}

/* PEM, in the member NAME-data or in the file that NAME names; neither: empty. */
static enum code read_pem(struct reading *r, const char *name, struct span *out)
{
	const char *data = arena_printf(r->arena, "%s-data", name);
	const char *packed = kube_text(r->part, data), *file = kube_text(r->part, name);

	*out = (struct span){ 0 };
	if (packed != NULL)
		TRY(unpack(r, data, packed, out));
	else if (file != NULL && file_read(path_of(r, file), r->arena, out, r->err) != CODE_OK)
		return err_wrap(r->err, CODE_INVALID_ARGUMENT, "kubeconfig %s: %s of %s", r->path, name, r->what);
	if ((packed != NULL || file != NULL) &&
	    (out->len == 0 || memmem(out->data, out->len, "-----BEGIN ", 11) == NULL))
		return WRONG(r, "%s of %s is not in PEM format", packed != NULL ? data : name, r->what);
	return CODE_OK;
}

/* The URL gets the name that the certificate is to have, and the server is dialled where it is. */
static enum code rename_server(struct reading *r, const char *name, struct kube *out)
{
	struct url url;
	const char *colon;
	bool has_port;

	if (url_parse(out->server, r->arena, &url, r->err) != CODE_OK)
		return err_wrap(r->err, CODE_INVALID_ARGUMENT, "kubeconfig %s: server of %s", r->path, r->what);
	colon = strrchr(url.host, ':');
	has_port = colon != NULL && strchr(colon, ']') == NULL;
	out->address = url.host;
	out->tls.dial = has_port ? url.host : arena_printf(r->arena, "%s:443", url.host);
	url.host = arena_printf(r->arena, "%s%s", name, has_port ? colon : "");
	out->server = url_text(&url, r->arena);
	return CODE_OK;
}

static enum code read_cluster(struct reading *r, struct kube *out)
{
	static const char *const others[] = { "proxy-url" };
	const struct json *any = json_get(r->part, "insecure-skip-tls-verify");
	const char *server = kube_text(r->part, "server"), *name = kube_text(r->part, "tls-server-name");
	size_t len = server == NULL ? 0 : strlen(server);

	TRY(refuse(r, others, 1, "set HTTPS_PROXY in the server's environment instead"));
	while (len > 0 && server[len - 1] == '/')
		len--;
	if (len == 0)
		return WRONG(r, "%s has no server", r->what);
	out->server =
		arena_printf(r->arena, "%s%.*s", strstr(server, "://") == NULL ? "https://" : "", (int)len, server);
	out->any_server = any != NULL && any->truth;
	TRY(read_pem(r, "certificate-authority", &out->tls.roots));
	return name == NULL ? CODE_OK : rename_server(r, name, out);
}

static enum code read_user(struct reading *r, struct kube *out)
{
	static const char *const others[] = { "exec",   "auth-provider", "username",     "as",
					      "as-uid", "as-groups",     "as-user-extra" };
	const char *file = kube_text(r->part, "tokenFile"), *token = kube_text(r->part, "token");

	TRY(refuse(r, others, sizeof others / sizeof others[0],
		   "use token, tokenFile or client-certificate instead, for example with a service account"));
	if (token != NULL) /* YAML's "|" leaves a line's end, which must not get into a header */
		out->token = arena_strndup(r->arena, token, strcspn(token, "\r\n"));
	if (file != NULL && file_read_line(path_of(r, file), r->arena, &out->token, r->err) != CODE_OK)
		return err_wrap(r->err, CODE_INVALID_ARGUMENT, "kubeconfig %s: tokenFile of %s", r->path, r->what);
	TRY(read_pem(r, "client-certificate", &out->tls.cert));
	TRY(read_pem(r, "client-key", &out->tls.key));
	if ((out->tls.cert.len == 0) != (out->tls.key.len == 0))
		return WRONG(r, "%s must set client-certificate and client-key together", r->what);
	return CODE_OK;
}

static enum code read_kubeconfig(struct reading *r, struct kube *out)
{
	const struct json *root;
	const char *context, *cluster, *user;
	struct span text;

	if (file_read(r->path, r->arena, &text, r->err) != CODE_OK)
		return err_wrap(r->err, CODE_INVALID_ARGUMENT, "kubeconfig");
	if (yaml_parse((const char *)text.data, text.len, r->arena, &root, r->err) != CODE_OK)
		return err_wrap(r->err, CODE_INVALID_ARGUMENT, "kubeconfig %s", r->path);
	context = kube_text(root, "current-context");
	if (context == NULL)
		return WRONG(r, "current-context is not set; run `kubectl config use-context NAME`");
	TRY(find_part(r, root, "contexts", "context", context));
	cluster = kube_text(r->part, "cluster");
	user = kube_text(r->part, "user");
	if (cluster == NULL)
		return WRONG(r, "%s does not specify a cluster", r->what);
	TRY(find_part(r, root, "clusters", "cluster", cluster));
	TRY(read_cluster(r, out));
	if (user == NULL)
		return CODE_OK;
	TRY(find_part(r, root, "users", "user", user));
	return read_user(r, out);
}

/* --- the pod --- */

static enum code read_account(struct arena *arena, struct kube *out, struct err *err)
{
	const char *host = getenv("KUBERNETES_SERVICE_HOST"), *port = getenv("KUBERNETES_SERVICE_PORT");
	bool v6;

	if (host == NULL || host[0] == '\0' || port == NULL || port[0] == '\0')
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "unable to load in-cluster configuration, KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT must be defined");
	v6 = strchr(host, ':') != NULL;
	out->server = arena_printf(arena, "https://%s%s%s:%s", v6 ? "[" : "", host, v6 ? "]" : "", port);
	if (file_read_line(ACCOUNT "token", arena, &out->token, err) != CODE_OK ||
	    file_read(ACCOUNT "ca.crt", arena, &out->tls.roots, err) != CODE_OK)
		return err_wrap(err, CODE_FAILED_PRECONDITION, "cannot read the pod's service account credentials");
	return CODE_OK;
}

enum code kube_find(const char *kubeconfig, struct arena *arena, struct kube **out, struct err *err)
{
	struct kube *kube = arena_zalloc(arena, sizeof *kube);
	struct reading reading = { .path = kubeconfig, .arena = arena, .err = err };

	TRY(kubeconfig == NULL ? read_account(arena, kube, err) : read_kubeconfig(&reading, kube));
	*out = kube;
	return CODE_OK;
}

const char *kube_server(const struct kube *kube)
{
	return kube->server;
}

const char *kube_path(const char *namespace, const char *kind, const char *name, struct arena *arena)
{
	OWN_BUF path = { 0 };

	buf_puts(&path, "/api/v1/namespaces/");
	url_escape(&path, namespace, "");
	buf_printf(&path, "/%s/", kind);
	url_escape(&path, name, "");
	return arena_strdup(arena, buf_text(&path));
}

/* --- asking --- */

static enum code take_any(void *ctx __attribute__((unused)), X509 *leaf __attribute__((unused)),
			  STACK_OF(X509) * chain __attribute__((unused)), struct err *err __attribute__((unused)))
{
	return CODE_OK;
}

/* An error comes as a Status object; what stands before the API server may answer with anything. */
static enum code refused(const struct kube_request *request, struct fetch_answer *answer, struct arena *arena, struct err *err)
{
	const char *text = buf_text(&answer->body), *message = NULL;
	const struct json *status;

	if (json_parse(text, answer->body.len, arena, &status, NULL) == CODE_OK)
		message = kube_text(status, "message");
	if (message != NULL)
		return err_set(err, CODE_INTERNAL, "%.*s", SHOWN_MAX, message);
	return err_set(err, CODE_INTERNAL, "the server responded with the status code %d%s%.*s", answer->status,
		       request->secret || text[0] == '\0' ? "" : ": ", request->secret ? 0 : SHOWN_MAX, text);
}

/* Go's url.Error: `Post "https://...": why`. */
static enum code unanswered(enum code rc, const char *method, const char *url, struct err *err)
{
	char verb[8];

	snprintf(verb, sizeof verb, "%s", method == NULL ? "GET" : method);
	for (char *at = verb + 1; *at != '\0'; at++)
		*at = (char)(*at | 0x20);
	return err_wrap(err, rc, "%s \"%s\"", verb, url);
}

/* Headers and all else that it names live in the arena. */
static struct fetch_request *new_request(const struct kube *kube, const struct kube_request *request, struct arena *arena)
{
	struct fetch_request *how = arena_zalloc(arena, sizeof *how);
	const char **headers = arena_alloc(arena, 4 * sizeof *headers);

	*how = (struct fetch_request){ .url = arena_printf(arena, "%s%s", kube->server, request->path),
				       .method = request->method,
				       .body = request->body,
				       .headers = headers,
				       .plain = true,
				       .keep = request->keep,
				       .tls = &kube->tls,
				       .verify = kube->any_server ? take_any : NULL,
				       .max = ANSWER_MAX,
				       .timeout_ms = request->timeout_ms };
	headers[how->n_headers++] = arena_printf(arena, "Accept: %s", request->accept != NULL ? request->accept
											      : "application/json, */*"); /* keys are of a type of their own */
	if (request->type != NULL)
		headers[how->n_headers++] = arena_printf(arena, "Content-Type: %s", request->type);
	if (kube->token != NULL)
		headers[how->n_headers++] = arena_printf(arena, "Authorization: Bearer %s", kube->token);
	if (kube->address != NULL)
		headers[how->n_headers++] = arena_printf(arena, "Host: %s", kube->address);
	return how;
}

enum code kube_ask(struct fetcher *fetcher, const struct kube *kube, const struct kube_request *request, struct arena *arena,
		   const struct json **answer, int *status, struct err *err)
{
	const struct fetch_request *how = new_request(kube, request, arena);
	OWN_FETCH_ANSWER came = { 0 };
	enum code rc;

	*status = 0;
	if ((rc = fetch(fetcher, how, &came, err)) != CODE_OK)
		return unanswered(rc, request->method, how->url, err);
	*status = came.status;
	if (came.status < 200 || came.status > 299)
		return refused(request, &came, arena, err);
	if (answer != NULL && json_parse(buf_text(&came.body), came.body.len, arena, answer, err) != CODE_OK)
		return err_wrap(err, CODE_INTERNAL, "the response is not valid JSON");
	return CODE_OK;
}

/* The refusal is short, or it is not looked at. */
static enum code read_refusal(const struct kube_request *request, struct fetch_stream *stream, int status, struct arena *arena,
			      struct err *err)
{
	OWN_FETCH_ANSWER came = { .status = status };
	int64_t end_ms = clock_mono_ms() + REFUSAL_MS;
	struct span line = { 0 };
	struct err ignored;

	do {
		buf_append(&came.body, line.data, line.len);
		if (fetch_line(stream, end_ms, &line, &ignored) != CODE_OK)
			break;
	} while (line.data != NULL && line.len < REFUSAL_MAX - came.body.len);
	return refused(request, &came, arena, err);
}

enum code kube_open(struct fetcher *fetcher, const struct kube *kube, const struct kube_request *request, struct arena *arena,
		    struct fetch_stream **out, int *status, struct err *err)
{
	const struct fetch_request *how = new_request(kube, request, arena);
	OWN_STRUCT(fetch_stream) stream = NULL;
	enum code rc;

	*status = 0;
	if ((rc = fetch_open(fetcher, how, &stream, status, err)) != CODE_OK)
		return unanswered(rc, request->method, how->url, err);
	if (*status < 200 || *status > 299)
		return read_refusal(request, stream, *status, arena, err);
	*out = TAKE(stream);
	return CODE_OK;
}
