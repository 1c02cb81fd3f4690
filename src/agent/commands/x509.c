/* SPDX-License-Identifier: Apache-2.0 */
/* `api fetch x509` and `api watch`. */
#include "ca/x509.h"
#include "agent/commands/ask.h"
#include "agent/commands/commands.h"
#include "base/clock.h"
#include "base/gotime.h"
#include "base/path.h"
#include "bundle/pem.h"
#include "ca/svid.h"
#include "grpc/workload.h"
#include "proto/pb.h"

#include <errno.h>
#include <signal.h>
#include <string.h>
#include <unistd.h>

enum { PAUSE_MAX_S = 30 };

static const Pb__WorkloadX509SVIDRequest request = PB__WORKLOAD_X509_SVIDREQUEST__INIT;

struct options {
	struct cli_flags cli;
	const char *folder;
	bool silent;
};

/* --- checking --- */

static enum code verify(const Pb__WorkloadX509SVID *from, size_t index, struct err *err)
{
	OWN_STRUCT(own_svid) svid = NULL;
	struct svid_trust trust;

	if (workload_svid(from, NULL, &svid, err) != CODE_OK)
		return err_wrap(err, CODE_INTERNAL, "failed to parse svid entry %zu for spiffe id \"%s\"", index, printable(from->spiffe_id));
	trust = (struct svid_trust){ .roots = svid->roots, .n_roots = svid->n_roots };
	if (svid_verify(&trust, identity_leaf(svid->identity), identity_rest(svid->identity), err) != CODE_OK)
		return err_wrap(err, CODE_INTERNAL, "\"%s\" SVID failed verification against bundle", svid->id);
	return CODE_OK;
}

/* --- printing --- */

/* Certificates are numbered behind `label`, but for a first one that is called `leaf`. */
static enum code print_times(ProtobufCBinaryData certs, const char *leaf, const char *label, struct arena *arena, struct err *err)
{
	struct span *ders;
	size_t n = 0;

	if (certs.len > 0) /* a federated bundle may have JWT keys only */
		TRY(x509_split(pb_span(certs), arena, &ders, &n, err));
	for (size_t i = 0; i < n; i++) {
		const char *name = leaf != NULL && i == 0 ? leaf : arena_printf(arena, "%s #%zu", label, i + (leaf == NULL));
		struct x509_facts facts;
		char time[GO_TIME_MAX];

		TRY(x509_read(ders[i], arena, &facts, err));
		printf("%s Valid After:\t%s\n", name, go_time_utc(facts.not_before_s, time));
		printf("%s Valid Until:\t%s\n", name, go_time_utc(facts.not_after_s, time));
	}
	return CODE_OK;
}

/* `brief`, as SPIRE's watch is: no hints, and trust domains by their names. */
static enum code print_svids(const Pb__WorkloadX509SVIDResponse *reply, int64_t took_us, bool brief, struct arena *arena, struct err *err)
{
	char took[GO_DURATION_MAX];

	printf("Received %zu %s after %s\n\n", reply->n_svids, cli_plural(reply->n_svids, "svid", "svids"), go_format_duration(took_us * 1000, took));
	for (size_t i = 0; i < reply->n_svids; i++) {
		const Pb__WorkloadX509SVID *svid = reply->svids[i];

		printf("SPIFFE ID:\t\t%s\n", printable(svid->spiffe_id));
		if (svid->hint[0] != '\0' && !brief)
			printf("Hint:\t\t\t%s\n", printable(svid->hint));
		TRY(print_times(svid->x509_svid, "SVID", "Intermediate", arena, err));
		TRY(print_times(svid->bundle, NULL, "CA", arena, err));
		for (size_t k = 0; k < reply->n_federated_bundles; k++) {
			const Pb__WorkloadBundle *bundle = reply->federated_bundles[k];
			const char *label = arena_printf(arena, "[%s] CA", printable(brief ? basename(bundle->key) : bundle->key));

			TRY(print_times(bundle->value, NULL, label, arena, err));
		}
		putchar('\n');
	}
	return CODE_OK;
}

/* --- files --- */

static enum code write_pem(const char *folder, const char *name, const char *what, ProtobufCBinaryData der, bool is_key, struct arena *arena,
			   struct err *err)
{
	const char *path = path_join(arena, folder, name);
	struct span whole = pb_span(der), *blocks = &whole;
	size_t n = is_key ? 1 : 0;
	OWN_BUF pem = { 0 };

	printf("Writing %s to file %s.\n", printable(what), path);
	if (!is_key && der.len > 0)
		TRY(x509_split(whole, arena, &blocks, &n, err));
	for (size_t i = 0; i < n; i++)
		pem_write(&pem, is_key ? "PRIVATE KEY" : "CERTIFICATE", blocks[i]);
	return cli_write_file(path, buf_span(&pem), is_key ? 0600 : 0644, err);
}

static enum code write_svid(const char *folder, const Pb__WorkloadX509SVIDResponse *reply, size_t i, struct arena *arena, struct err *err)
{
	const Pb__WorkloadX509SVID *svid = reply->svids[i];

	TRY(write_pem(folder, arena_printf(arena, "svid.%zu.pem", i), arena_printf(arena, "SVID #%zu", i), svid->x509_svid, false, arena, err));
	TRY(write_pem(folder, arena_printf(arena, "svid.%zu.key", i), arena_printf(arena, "key #%zu", i), svid->x509_svid_key, true, arena, err));
	TRY(write_pem(folder, arena_printf(arena, "bundle.%zu.pem", i), arena_printf(arena, "bundle #%zu", i), svid->bundle, false, arena, err));
	for (size_t k = 0; k < reply->n_federated_bundles; k++) {
		const Pb__WorkloadBundle *bundle = reply->federated_bundles[k];
		const char *what = arena_printf(arena, "federated bundle #%zu for trust domain %s", k, bundle->key);

		TRY(write_pem(folder, arena_printf(arena, "federated_bundle.%zu.%zu.pem", i, k), what, bundle->value, false, arena, err));
	}
	return CODE_OK;
}

/* --- the commands --- */

static enum code fetch(struct cli *cli, const void *options, struct err *err)
{
	const struct options *o = options;
	int64_t begin_us = clock_mono_us(), took_us;
	Pb__WorkloadX509SVIDResponse *reply;

	TRY(ask(cli, RPC(FetchX509SVID, &request, &reply), err));
	took_us = clock_mono_us() - begin_us;
	sort_bundles(reply->federated_bundles, reply->n_federated_bundles);
	if (cli_json(cli))
		return cli_print_json(reply, err);
	if (reply->n_svids == 0)
		return err_set(err, CODE_INTERNAL, "workload response contains no svids");
	for (size_t i = 0; i < reply->n_svids; i++)
		TRY(verify(reply->svids[i], i, err));
	if (!o->silent)
		TRY(print_svids(reply, took_us, false, cli->arena, err));
	for (size_t i = 0; o->folder[0] != '\0' && i < reply->n_svids; i++)
		TRY(write_svid(o->folder, reply, i, cli->arena, err));
	return CODE_OK;
}

static const struct flag fetch_flags[] = {
	ASK_FLAGS(struct options),
	FLAG_BOOL(struct options, silent, "silent", "Do not print the SVIDs"),
	FLAG_STRING(struct options, folder, "write", "",
		    "Write the SVIDs, private keys and bundles to this directory; ignored with -output json"),
	FLAG_END,
};
const struct cli_command cmd_fetch_x509 = { { "fetch x509", fetch_flags }, sizeof(struct options), fetch, .bare = true };

static enum code print_update(struct cli *cli, bool anew, int64_t *last_us, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__WorkloadX509SVIDResponse *reply;
	int64_t before_us = *last_us;

	cli->replies = arena;
	TRY(anew ? ask(cli, RPC(FetchX509SVID, &request, &reply), err)
		 : ask_next(cli, RPC(FetchX509SVID, &request, &reply), err));
	*last_us = clock_mono_us();
	workload_wipe(reply);
	sort_bundles(reply->federated_bundles, reply->n_federated_bundles);
	return print_svids(reply, *last_us - before_us, true, arena, err);
}

static void end_watch(int number __attribute__((unused)))
{
	_exit(1); /* SPIRE's code for Ctrl-C */
}

/* After an error it asks again, each time a second later. */
static enum code watch(struct cli *cli, const void *options __attribute__((unused)), struct err *err)
{
	int64_t last_us = clock_mono_us();
	unsigned pause_s = 0;

	signal(SIGINT, end_watch);
	while (fflush(stdout) == 0) {
		enum code rc = print_update(cli, !cli->sent || pause_s > 0, &last_us, err);

		if (rc == CODE_INVALID_ARGUMENT)
			return rc;
		if (rc == CODE_OK) {
			pause_s = 0;
			continue;
		}
		fprintf(stderr, "%s\n", err->text);
		ask_print_advice();
		pause_s += pause_s < PAUSE_MAX_S;
		sleep(pause_s);
	}
	return err_errno(err, CODE_INTERNAL, errno, "write", "/dev/stdout");
}

static const struct flag watch_flags[] = { ASK_SOCKET_FLAG(struct options), FLAG_END };
const struct cli_command cmd_watch = { { "watch", watch_flags }, sizeof(struct options), watch, .bare = true };
