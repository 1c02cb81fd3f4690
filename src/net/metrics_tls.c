/* SPDX-License-Identifier: Apache-2.0 */
/* A task reads the certificate files again every second, because a handshake must not wait for the disk. */
#include "net/metrics_tls.h"

#include "base/job.h"
#include "base/offload.h"
#include "base/task.h"
#include "ca/chain.h"
#include "net/webcert.h"

#include <stdlib.h>

enum { RELOAD_MS = 1000 };

/* The content of client_ca_file, or the reason why it cannot be read. */
struct client_cas {
	const char *path;
	struct certs roots;
	struct err err;
};

struct metrics_tls {
	const struct config_metrics_tls *config;
	struct metrics_tls_svids svids;
	struct tls_context *context;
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

static void reload_cas(struct metrics_tls *tls)
{
	struct client_cas cas = { .path = tls->config->client_ca_file };

	if (cas.path == NULL)
		return;
	offload_wait(read_cas, &cas);
	certs_done(&tls->cas.roots);
	tls->cas = cas;
	job_report(PROBLEM_CERTIFICATE, "in client_ca_file", cas.err.code, cas.err.text);
	certs_report(&cas.roots, CERTS_ROOTS, PROBLEM_CERTIFICATE, "in client_ca_file");
}

static enum code reload_files(void *arg, struct err *err)
{
	struct metrics_tls *tls = arg;

	reload_cas(tls);
	return tls->webcert != NULL ? webcert_sync(tls->webcert, err) : CODE_OK;
}

static void end_reloading(void *arg)
{
	struct metrics_tls *tls = arg;

	tls->reloader = NULL;
	if (tls->closed)
		metrics_tls_free(tls);
}

static enum code check_by_ca(const struct metrics_tls *tls, X509 *leaf, STACK_OF(X509) * chain, struct err *err)
{
	if (tls->cas.err.code != CODE_OK)
		return err_set(err, tls->cas.err.code, "%s", tls->cas.err.text);
	return chain_verify_presented(leaf, chain, &tls->cas.roots, err);
}

static enum code check_client(void *peer, X509 *leaf, STACK_OF(X509) * chain, struct err *err)
{
	struct metrics_tls *tls = peer;

	if (tls->config->client_ca_file != NULL)
		return check_by_ca(tls, leaf, chain, err);
	return tls->svids.verify(tls->svids.ctx, leaf, chain, err);
}

OWNABLE_STRUCT(metrics_tls, metrics_tls_free)

enum code metrics_tls_new(const struct config *config, const struct metrics_tls_svids *svids,
			  struct http_options *options, struct metrics_tls **out, struct err *err)
{
	const struct config_metrics_tls *keys = &config->metrics_tls;
	struct tls_options how = { .alpn = TLS_ALPN_HTTP11,
				   .also_http11 = true,
				   .only_pq = config->require_pq_kem,
				   .policy = &config->tls,
				   .identity = svids->own,
				   .ctx = svids->ctx };
	OWN_STRUCT(metrics_tls) tls = xcalloc(1, sizeof *tls);

	tls->config = keys;
	tls->svids = *svids;
	if (!keys->own_svid) {
		/* The preflight has judged a failure, and the job retries. */
		webcert_open("metrics exporter", NULL, keys->cert_file, keys->key_file, &tls->webcert,
			     &(struct err){ 0 });
		how.identity = identity_of_files;
		how.ctx = tls->webcert;
	}
	if (keys->client_ca_file != NULL || keys->authorized_ids.n > 0) {
		how.verify = check_client;
		how.mutual = true;
	}
	TRY(tls_context_new(&how, &tls->context, err));
	reload_cas(tls);
	if (tls->webcert != NULL || keys->client_ca_file != NULL)
		tls->reloader = job_start(loop_self(),
					  &(struct job_plan){ PROBLEM_CERTIFICATE, keys->cert_file, reload_files, tls,
							      RELOAD_MS, .waits_first = true, .done = end_reloading,
							      .message = WEBCERT_FAILED, .is_error = true,
							      .fields = { KV("of", "metrics exporter"),
									  KV("subsystem_name", "endpoints") } });
	options->tls = tls->context;
	options->peer = tls;
	*out = TAKE(tls);
	return CODE_OK;
}

void metrics_tls_free(struct metrics_tls *tls)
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
	webcert_free(tls->webcert);
	free(tls);
}
