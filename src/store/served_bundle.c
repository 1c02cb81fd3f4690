/* SPDX-License-Identifier: Apache-2.0 */
/* Checking a CA costs far more than serving it, so each reader keeps the verdict on each bundle's current version. */
#include "store/served_bundle.h"

#include "bundle/bundle_facts.h"
#include "bundle/bundle_filter.h"
#include "ca/x509.h"
#include "proto/pb.h"
#include "store/reader.h"
#include "store/state.h"

#include <search.h>
#include <stdlib.h>
#include <string.h>

struct verdict {
	char *td;
	uint64_t version;
	struct period period;
	size_t n_expired; /* JWT keys */
	struct buf cause; /* see view_unusable_authority */
	struct buf blob;  /* empty: the stored bundle is served */
};

static int by_trust_domain(const void *a, const void *b)
{
	return strcmp(((const struct verdict *)a)->td, ((const struct verdict *)b)->td);
}

static void verdict_free(void *arg)
{
	struct verdict *verdict = arg;

	buf_done(&verdict->cause);
	buf_done(&verdict->blob);
	free(verdict->td);
	free(verdict);
}

void served_bundles_free(void *tree)
{
	tdestroy(tree, verdict_free);
}

struct issuers {
	struct span *names;
	size_t n;
};

/* The issuers of the chains of all CAs that nodes use or have prepared. */
static enum code read_issuers(struct view *view, struct arena *arena, struct issuers *out, struct err *err)
{
	Pb__Journal **journals;
	size_t n_journals;

	TRY(view_journals(view, arena, &journals, &n_journals, err));
	for (size_t k = 0; k < n_journals; k++) {
		for (size_t i = 0; i < journals[k]->n_x509; i++) {
			const Pb__Journal__X509Authority *ca = journals[k]->x509[i];
			size_t n = ca->n_upstream_chain;
			struct span name;

			if (x509_find_issuer(pb_span(n > 0 ? ca->upstream_chain[n - 1] : ca->certificate), &name,
					     NULL) == CODE_OK)
				ARENA_PUSH(arena, out->names, out->n, name);
		}
	}
	return CODE_OK;
}

static enum code remove_unusable(struct view *view, struct verdict *verdict, Pb__Bundle *bundle, struct arena *arena,
				 struct err *err)
{
	struct issuers issuers = { 0 };
	Pb__Bundle copy = *bundle;
	OWN_QUERY meta = { 0 };
	bool row, is_local;

	if (bundle_filter(&copy, false, NULL, 0, arena).n == 0)
		return CODE_OK;
	TRY(query_first(view->db, SQL_META_GET, NULL, &meta, &row, err));
	is_local = row && strcmp(verdict->td, column_text(&meta, 0)) == 0;
	if (is_local)
		TRY(read_issuers(view, arena, &issuers, err));
	buf_puts(&verdict->cause, bundle_filter(bundle, !is_local, issuers.names, issuers.n, arena).cause);
	return CODE_OK;
}

static void remove_expired_keys(struct verdict *verdict, Pb__Bundle *bundle, int64_t now_s, struct arena *arena)
{
	int64_t last_ca_s = bundle_facts(bundle, verdict->td, NULL, arena).expires_at_s;
	size_t n = 0;

	verdict->period = (struct period){ 0 };
	for (size_t i = 0; i < bundle->n_jwt_authorities; i++)
		if (!period_has_expired(&verdict->period, jwt_key_end_s(bundle->jwt_authorities[i], last_ca_s), now_s))
			bundle->jwt_authorities[n++] = bundle->jwt_authorities[i];
	verdict->n_expired = bundle->n_jwt_authorities - n;
	bundle->n_jwt_authorities = n;
}

static enum code judge(struct view *view, struct verdict *verdict, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__Bundle *bundle;

	TRY(view_bundle(view, verdict->td, arena, &bundle, err));
	verdict->version = verdict->cause.len = verdict->blob.len = 0;
	TRY(remove_unusable(view, verdict, bundle, arena, err));
	remove_expired_keys(verdict, bundle, view_now_s(view), arena);
	if (verdict->cause.len > 0 || verdict->n_expired > 0)
		pb_encode(bundle, &verdict->blob);
	return CODE_OK;
}

/* *out is valid while the view is open. */
static enum code find_verdict(struct view *view, const char *td, struct verdict **out, struct err *err)
{
	struct verdict key = { .td = (char *)td }, **found = tfind(&key, &view->reader->verdicts, by_trust_domain);
	uint64_t version;

	TRY(view_bundle_version(view, td, &version, err));
	if (version == 0)
		return err_set(err, CODE_NOT_FOUND, "bundle not found");
	if (found == NULL) {
		key.td = xstrdup(td);
		found = tsearch(xmemdup(&key, sizeof key), &view->reader->verdicts, by_trust_domain);
		if (found == NULL)
			abort(); /* out of memory */
	}
	if ((*found)->version != version || !period_is_current((*found)->period, view->reader))
		TRY(judge(view, *found, err));
	(*found)->version = version;
	view->period = period_overlap(view->period, (*found)->period);
	*out = *found;
	return CODE_OK;
}

enum code view_served_version(struct view *view, const char *td, uint64_t *out, struct err *err)
{
	struct verdict *verdict;

	TRY(view_bundle_version(view, td, out, err));
	if (*out == 0)
		return CODE_OK;
	TRY(find_verdict(view, td, &verdict, err));
	*out += (uint64_t)verdict->n_expired << 36; /* above the revision, and below the file's number */
	return CODE_OK;
}

enum code view_served_blob(struct view *view, const char *td, struct arena *arena, struct span *out, struct err *err)
{
	struct verdict *verdict;

	TRY(find_verdict(view, td, &verdict, err));
	if (verdict->blob.len == 0)
		return view_bundle_blob(view, td, arena, out, err);
	*out = (struct span){ arena_memdup(arena, verdict->blob.data, verdict->blob.len), verdict->blob.len };
	return CODE_OK;
}

enum code view_served_bundle(struct view *view, const char *td, struct arena *arena, Pb__Bundle **out, struct err *err)
{
	struct verdict *verdict;

	TRY(find_verdict(view, td, &verdict, err));
	if (verdict->blob.len == 0)
		return view_bundle(view, td, arena, out, err);
	return pb_parse(&pb__bundle__descriptor, buf_span(&verdict->blob), arena, (void **)out, err);
}

enum code view_unusable_authority(struct view *view, const char *td, struct arena *arena, const char **out,
				  struct err *err)
{
	struct verdict *verdict;

	TRY(find_verdict(view, td, &verdict, err));
	*out = arena_strdup(arena, buf_text(&verdict->cause));
	return CODE_OK;
}
