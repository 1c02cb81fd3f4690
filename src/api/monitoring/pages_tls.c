/* SPDX-License-Identifier: Apache-2.0 */
/* A task reads the certificate files again every second, because a handshake must not wait for the disk. */
#include "api/monitoring/pages_tls.h"

#include "api/auth/auth.h"
#include "base/clock.h"
#include "base/offload.h"
#include "base/task.h"
#include "ca/chain.h"
#include "net/webcert.h"
#include "server/server_identity.h"

#include <stdlib.h>
#include <string.h>

enum { RELOAD_MS = 1000 };

/* The content of client_ca_file, or the reason why it cannot be read. */
struct client_cas {
	const char *path;
	struct certs roots;
	struct err err;
};

struct pages_tls {
	const struct config_metrics_tls *config;
	struct api_loop api; /* as much of one as auth_verify_client needs */
	struct tls_context *context;
	struct shown shown;
	struct webcert *webcert;
	struct client_cas cas;
	struct task *reloader;
	bool closed; /* the reloader frees the struct when it returns */
};

static struct identity *identity_of_files(void *ctx)
{
	return webcert_identity(ctx);
}

static void read_cas(void *ctx)
{
	struct client_cas *cas = ctx;

	certs_load(cas->path, &cas->roots, &cas->err);
}

static void reload_cas(struct pages_tls *tls)
{
	struct client_cas cas = { .path = tls->config->client_ca_file };

	if (cas.path == NULL)
		return;
	offload_wait(read_cas, &cas);
	certs_done(&tls->cas.roots);
	tls->cas = cas;
}

static void reload_files(void *arg)
{
	struct pages_tls *tls = arg;

	while (task_sleep(RELOAD_MS) == CODE_OK) {
		if (tls->webcert != NULL)
			webcert_sync(tls->webcert);
		reload_cas(tls);
	}
	tls->reloader = NULL;
	if (tls->closed)
		pages_tls_free(tls);
}

static enum code check_by_ca(const struct pages_tls *tls, X509 *leaf, STACK_OF(X509) * chain, struct err *err)
{
	if (tls->cas.err.code != CODE_OK)
		return err_set(err, tls->cas.err.code, "%s", tls->cas.err.text);
	return chain_verify_presented(leaf, chain, &tls->cas.roots, err);
}

static enum code check_reader(void *peer, X509 *leaf, STACK_OF(X509) * chain, struct err *err)
{
	struct pages_tls *tls = peer;
	const struct strings *ids = &tls->config->authorized_ids;
	OWN_STRUCT(arena) arena = arena_new();
	struct auth_peer who;

	if (tls->config->client_ca_file != NULL)
		return check_by_ca(tls, leaf, chain, err);
	TRY(auth_verify_client(&tls->api, ids, leaf, chain, arena, &who, err));
	return strings_have(ids, who.id) ? CODE_OK : err_set(err, CODE_PERMISSION_DENIED, "unexpected ID \"%s\"", who.id);
}

OWNABLE_STRUCT(pages_tls, pages_tls_free)

enum code pages_tls_new(struct server *server, struct reader *reader, struct http_options *options, struct pages_tls **out,
			struct err *err)
{
	const struct config_metrics_tls *config = &server->config->metrics_tls;
	struct tls_options how = { .alpn = TLS_ALPN_HTTP11, .also_http11 = true, .only_pq = server->config->require_pq_kem };
	OWN_STRUCT(pages_tls) tls = xcalloc(1, sizeof *tls);

	tls->config = config;
	tls->api = (struct api_loop){ .server = server, .reader = reader, .trust = trust_cache_new() };
	tls->shown.slot = server->keyring;
	how.identity = shown_identity;
	how.ctx = &tls->shown;
	if (!config->own_svid) {
		TRY(webcert_open("metrics exporter", config->cert_file, config->key_file, &tls->webcert, err));
		how.identity = identity_of_files;
		how.ctx = tls->webcert;
	}
	if (config->client_ca_file != NULL || config->authorized_ids.n > 0) {
		how.verify = check_reader;
		how.mutual = true;
	}
	TRY(tls_context_new(&how, &tls->context, err));
	reload_cas(tls);
	if (tls->webcert != NULL || config->client_ca_file != NULL)
		tls->reloader = task_spawn(loop_self(), "reload metrics certificates", reload_files, tls);
	options->tls = tls->context;
	options->peer = tls;
	*out = TAKE(tls);
	return CODE_OK;
}

void pages_tls_free(struct pages_tls *tls)
{
	if (tls == NULL)
		return;
	if (tls->reloader != NULL) {
		tls->closed = true;
		task_cancel(tls->reloader);
		return;
	}
	certs_done(&tls->cas.roots);
	tls_context_free(tls->context);
	shown_done(&tls->shown);
	webcert_free(tls->webcert);
	trust_cache_free(tls->api.trust);
	free(tls);
}
