/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the API server and the credentials. Each use reads the files again, because they are replaced on disk. */
#include "kube/kubeconfig.h"

#include "base/file.h"
#include "base/offload.h"
#include "base/span_text.h"
#include "base/text_file.h"
#include "base/url.h"
#include "kube/kube_pem.h"

#include <stdlib.h>
#include <string.h>

#define ACCOUNT "/var/run/secrets/kubernetes.io/serviceaccount/"

const char *kube_text(const struct json *object, const char *name)
{
	const struct json *value = json_get(object, name);

	return value == NULL || value->kind != JSON_STRING || value->len == 0 ? NULL : value->text;
}

bool kube_fits_header(const char *value)
{
	for (const char *at = value; *at != '\0'; at++)
		if (((uint8_t)*at < ' ' && *at != '\t') || *at == 0x7f)
			return false;
	return true;
}

static enum code read_account(struct arena *arena, struct kube *out, struct err *err)
{
	const char *host = getenv("KUBERNETES_SERVICE_HOST"), *port = getenv("KUBERNETES_SERVICE_PORT");
	struct kube_pem roots = { .name = ACCOUNT "ca.crt" };
	const char *token;
	bool v6;

	if (host == NULL || host[0] == '\0' || port == NULL || port[0] == '\0')
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "unable to load in-cluster configuration, KUBERNETES_SERVICE_HOST and "
			       "KUBERNETES_SERVICE_PORT must be defined");
	v6 = strchr(host, ':') != NULL;
	out->server = arena_printf(arena, "https://%s%s%s:%s", v6 ? "[" : "", host, v6 ? "]" : "", port);
	if (text_file_read_token(ACCOUNT "token", arena, &token, err) != CODE_OK ||
	    file_read(roots.name, arena, &roots.text, err) != CODE_OK ||
	    (roots.text.len > 0 && kube_pem_roots(&roots, arena, &out->tls, err) != CODE_OK))
		return err_wrap(err, CODE_FAILED_PRECONDITION, "cannot read the pod's service account credentials");
	out->authorization = arena_printf(arena, "Bearer %s", token);
	return CODE_OK;
}

struct load {
	struct arena *arena; /* not the caller's, which its loop may use meanwhile */
	struct kube kube;
	struct err err;
};

static void load_work(void *ctx)
{
	struct load *load = ctx;
	struct kube *kube = &load->kube;

	load->err.code = kube->kubeconfig == NULL ? read_account(load->arena, kube, &load->err)
						  : kubeconfig_load(kube->kubeconfig, load->arena, kube, &load->err);
}

static struct kube *copy_kube(const struct kube *from, struct arena *arena)
{
	struct kube *kube = arena_memdup(arena, from, sizeof *from);

	kube->kubeconfig = text_copy(arena, from->kubeconfig);
	kube->server = text_copy(arena, from->server);
	kube->proxy = text_copy(arena, from->proxy);
	kube->authorization = text_copy(arena, from->authorization);
	kube->headers = arena_alloc(arena, from->n_headers * sizeof *kube->headers);
	for (size_t i = 0; i < from->n_headers; i++)
		kube->headers[i] = text_copy(arena, from->headers[i]);
	kube->tls = kube_tls_copy(&from->tls, arena);
	kube->exec = from->exec != NULL ? exec_plugin_copy(from->exec, arena) : NULL;
	return kube;
}

enum code kube_find(const char *kubeconfig, struct arena *arena, struct kube **out, struct err *err)
{
	OWN_STRUCT(arena) scratch = arena_new();
	struct load load = { .arena = scratch, .kube.kubeconfig = kubeconfig };

	offload_wait(load_work, &load);
	if (load.err.code != CODE_OK) {
		if (err != NULL)
			*err = load.err;
		return load.err.code;
	}
	*out = copy_kube(&load.kube, arena);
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
