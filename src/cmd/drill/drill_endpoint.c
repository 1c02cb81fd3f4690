/* SPDX-License-Identifier: Apache-2.0 */
/* Fetches the bundle as a partner would: from any voter that answers. */
#include "cmd/drill/drill_inside.h"

#include "base/clock.h"
#include "base/task.h"
#include "ca/svid.h"
#include "net/fetch.h"

#include "bundle.pb-c.h"

#include <stdlib.h>
#include <string.h>

enum { PAUSE_MS = 200, FETCH_MS = 3000, BUNDLE_MAX = 1 << 20 };

struct drill_endpoint {
	struct loop *loop;
	struct fetcher *fetcher;
	struct strings urls;
	struct svid_trust trust; /* without an ID for https_web, whose public name the drill does not know */
	uint64_t fetched, failed;
	struct err error;
};

static enum code verify(void *arg, X509 *leaf, STACK_OF(X509) * chain, struct err *err)
{
	const struct svid_trust *trust = arg;

	return trust->id != NULL ? svid_verify(trust, leaf, chain, err) : CODE_OK;
}

static enum code fetch_at(struct drill_endpoint *e, const char *url, struct err *err)
{
	const struct fetch_request request = {
		url, .direct = true, .verify = verify, .ctx = &e->trust, .max = BUNDLE_MAX, .timeout_ms = FETCH_MS
	};
	OWN_FETCH_ANSWER answer = { 0 };

	TRY(fetch(e->fetcher, &request, &answer, err));
	if (answer.status == 503)
		return err_set(err, CODE_UNAVAILABLE,
			       "HTTP status 503, because the voter cannot rule out a leader elsewhere; partners keep "
			       "their last bundle");
	return answer.status == 200 ? CODE_OK : err_set(err, CODE_UNAVAILABLE, "HTTP status %d", answer.status);
}

static void watch(void *arg)
{
	struct drill_endpoint *e = arg;
	size_t at = 0;

	do {
		struct err err = { 0 };
		size_t tried = 0;

		for (; tried < e->urls.n && fetch_at(e, e->urls.items[at], &err) != CODE_OK; tried++)
			at = (at + 1) % e->urls.n;
		if (tried < e->urls.n)
			e->fetched++;
		else if (!task_cancelled() && e->failed++ == 0)
			e->error = err;
	} while (task_sleep(PAUSE_MS) == CODE_OK);
}

void drill_watch_endpoint(struct drill *drill)
{
	Pb__ClusterFederationRequest request = PB__CLUSTER_FEDERATION_REQUEST__INIT;
	Pb__GetBundleRequest get = PB__GET_BUNDLE_REQUEST__INIT;
	struct drill_endpoint *e = arena_zalloc(drill->arena, sizeof *e);
	Pb__ClusterFederation *all;
	struct err err = { 0 };
	bool has_both = false;

	request.all = true;
	if (drill_call_any(drill, RPC(Federation, &request, &all), &err) != CODE_OK)
		return;
	for (size_t i = 0; i < all->n_endpoints; i++) {
		const Pb__ClusterMember *member = drill_find_member(drill->cluster, all->endpoints[i]->member);
		const char *colon = member != NULL && member->voter ? strrchr(member->api_address, ':') : NULL;

		has_both |= all->endpoints[i]->is_web != all->endpoints[0]->is_web;
		if (colon != NULL && all->endpoints[i]->is_web == all->endpoints[0]->is_web)
			ARENA_PUSH(drill->arena, e->urls.items, e->urls.n,
				   arena_printf(drill->arena, "https://%.*s:%u/", (int)(colon - member->api_address),
						member->api_address, all->endpoints[i]->port));
	}
	if (e->urls.n == 0 || drill_call_any(drill, RPC(GetBundle, &get, &e->trust.bundle), &err) != CODE_OK)
		return;
	if (has_both)
		drill_add_note(&drill->report,
			       arena_printf(drill->arena, "The bundle endpoint's profile %s was not tested.",
					    all->endpoints[0]->is_web ? "https_spiffe" : "https_web"));
	if (!all->endpoints[0]->is_web)
		e->trust.id = arena_printf(drill->arena, "spiffe://%s/spire/server", drill->report.td);
	e->loop = loop_new("partner");
	e->fetcher = fetcher_new(e->loop);
	task_spawn(e->loop, "partner", watch, e);
	loop_start(e->loop);
	drill->endpoint = e;
}

void drill_report_endpoint(struct drill *drill)
{
	struct drill_endpoint *e = drill->endpoint;
	struct drill_report *report = &drill->report;

	if (e == NULL)
		return;
	loop_stop(e->loop);
	loop_join(e->loop);
	loop_free(e->loop);
	fetcher_free(e->fetcher);
	report->bundles_fetched = e->fetched;
	report->bundles_failed = e->failed;
	if (e->fetched == 0)
		report->endpoint = arena_printf(drill->arena, "not reachable from this machine: %s",
						e->failed > 0 ? e->error.text : "no answer");
	else if (e->failed > 0)
		report->endpoint = arena_printf(drill->arena, "partners could not always refresh: %s", e->error.text);
	else if (e->trust.id == NULL)
		report->endpoint = "answered throughout; its web certificate was not checked";
	else
		report->endpoint = "partners could have refreshed throughout";
}
