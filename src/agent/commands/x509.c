/* SPDX-License-Identifier: Apache-2.0 */
/* `api fetch x509` and `api watch`. */
#include "ca/x509.h"
#include "agent/commands/ask.h"
#include "agent/commands/commands.h"
#include "agent/commands/svids.h"
#include "base/clock.h"
#include "base/file.h"
#include "base/gotime.h"
#include "base/path.h"
#include "ca/placeholder.h"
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
	struct svid_choice choice;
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

#define CHAIN_FILE "svid.%zu.pem"
#define KEY_FILE "svid.%zu.key"
#define BUNDLE_FILE "bundle.%zu.pem"
#define FEDERATED_FILE "federated_bundle.%zu.%zu.pem"

struct writing {
	const struct options *options;
	struct arena *arena;
	struct file_set *set;
};
#define PATH_OF(w, ...) path_join((w)->arena, (w)->options->folder, arena_printf((w)->arena, __VA_ARGS__))

static enum code add_pem(const struct writing *w, const char *path, const char *what, const ProtobufCBinaryData *key,
			 const ProtobufCBinaryData *certificates, struct err *err)
{
	if (!w->options->silent || flags_are_spires())
		printf("Writing %s to file %s.\n", printable(what), path);
	if (access(w->options->folder, F_OK) != 0) /* spire-agent fails at its first file */
		return err_errno(err, CODE_INVALID_ARGUMENT, errno, "open", path);
	return svid_add_pem(w->set, path, key != NULL ? 0600 : 0644, key, certificates, err);
}

static enum code add_svid(const struct writing *w, const Pb__WorkloadX509SVIDResponse *reply, size_t i, struct err *err)
{
	const Pb__WorkloadX509SVID *svid = reply->svids[i];
	struct arena *arena = w->arena;

	TRY(add_pem(w, PATH_OF(w, CHAIN_FILE, i), arena_printf(arena, "SVID #%zu", i), NULL, &svid->x509_svid, err));
	TRY(add_pem(w, PATH_OF(w, KEY_FILE, i), arena_printf(arena, "key #%zu", i), &svid->x509_svid_key, NULL, err));
	TRY(add_pem(w, PATH_OF(w, BUNDLE_FILE, i), arena_printf(arena, "bundle #%zu", i), NULL, &svid->bundle, err));
	for (size_t k = 0; k < reply->n_federated_bundles; k++) {
		const Pb__WorkloadBundle *bundle = reply->federated_bundles[k];
		const char *what = arena_printf(arena, "federated bundle #%zu for trust domain %s", k, bundle->key);
		struct span roots = pb_span(bundle->value);

		if (roots.len == 0)
			TRY(placeholder_ca(&roots, err));
		TRY(add_pem(w, PATH_OF(w, FEDERATED_FILE, i, k), what, NULL,
			    &(ProtobufCBinaryData){ roots.len, (uint8_t *)roots.data }, err));
	}
	return CODE_OK;
}

/* An earlier run may have written identities and bundles that have since been withdrawn. */
static void remove_surplus(const struct writing *w, const Pb__WorkloadX509SVIDResponse *reply)
{
	for (size_t i = 0; i < reply->n_svids || unlink(PATH_OF(w, KEY_FILE, i)) == 0; i++) {
		size_t k = reply->n_federated_bundles;

		if (i >= reply->n_svids) {
			unlink(PATH_OF(w, CHAIN_FILE, i));
			unlink(PATH_OF(w, BUNDLE_FILE, i));
			k = 0;
		}
		while (unlink(PATH_OF(w, FEDERATED_FILE, i, k)) == 0)
			k++;
	}
}

static enum code write_svids(const struct options *options, const Pb__WorkloadX509SVIDResponse *reply,
			     struct arena *arena, struct err *err)
{
	OWN_FILE_SET set = { 0 };
	const struct writing w = { options, arena, &set };

	if (!flags_are_spires())
		TRY(file_make_folders(options->folder, 0755, err));
	for (size_t i = 0; i < reply->n_svids; i++)
		TRY(add_svid(&w, reply, i, err));
	TRY(file_set_write(&set, err));
	if (!flags_are_spires())
		remove_surplus(&w, reply);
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
	if (o->choice.spiffe_id[0] != '\0' || o->choice.hint[0] != '\0') {
		TRY(svid_choose_x509(&o->choice, reply, err));
		reply->n_svids = 1;
	}
	if (cli_json(cli))
		return cli_print_json(reply, err);
	if (reply->n_svids == 0)
		return err_set(err, CODE_INTERNAL, "workload response contains no svids");
	for (size_t i = 0; i < reply->n_svids; i++)
		TRY(verify(reply->svids[i], i, err));
	if (!o->silent)
		TRY(print_svids(reply, took_us, false, cli->arena, err));
	return o->folder[0] == '\0' ? CODE_OK : write_svids(o, reply, cli->arena, err);
}

static const struct flag fetch_flags[] = {
	ASK_FLAGS(struct options),
	SVID_CHOICE_FLAGS(struct options),
	FLAG_BOOL(struct options, silent, "silent", "Do not print the SVIDs"),
	FLAG_STRING(struct options, folder, "write", "",
		    "Write the SVIDs, private keys and bundles to this directory; ignored with -output json"),
	FLAG_END,
};
const struct cli_command cmd_fetch_x509 = {
	{ "fetch x509", fetch_flags, .only_reads = true }, sizeof(struct options), fetch, .bare = true
};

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
		show_error("", err->text);
		ask_print_advice();
		pause_s += pause_s < PAUSE_MAX_S;
		sleep(pause_s);
	}
	return err_errno(err, CODE_INTERNAL, errno, "write", "/dev/stdout");
}

static const struct flag watch_flags[] = { ASK_SOCKET_FLAG(struct options), FLAG_END };
const struct cli_command cmd_watch = { { "watch", watch_flags }, sizeof(struct options), watch, .bare = true };
