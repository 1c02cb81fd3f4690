/* SPDX-License-Identifier: Apache-2.0 */
#include "federation/health.h"

#include "base/clock.h"
#include "base/gotime.h"
#include "base/job.h"
#include "base/metric.h"
#include "base/span_text.h"
#include "base/string_list.h"
#include "bundle/bundle_facts.h"
#include "federation/poll.h"
#include "federation/refresh.h"
#include "proto/pb.h"
#include "raft/replica.h"
#include "store/served_bundle.h"

#include <stdlib.h>
#include <string.h>

enum { EXPIRES_SOON_S = 30 * 24 * 3600, CHECK_MS = 10 * 1000, ERROR_MAX = 400 };

/* --- the state --- */

static const char *describe(Pb__ClusterFederation *d, int64_t now_s, struct arena *arena)
{
	char time[GO_TIME_MAX], error[ERROR_MAX];

	go_time_rfc3339(d->expires_at, time);
	err_shorten(error, sizeof error, d->error);
	if (d->related && d->failed_at != 0 && d->other_bundle) {
		d->state = "foreign";
		return arena_printf(arena, "the URL is probably wrong: %s", error);
	}
	if (!d->has_bundle) {
		d->state = "missing";
		return arena_printf(arena, "no bundle is stored%s%s", d->failed_at != 0 ? ": " : "", error);
	}
	if (d->x509_authorities + d->jwt_authorities == 0 && !d->related) {
		d->state = "withdrawn";
		return "";
	}
	if (d->x509_authorities + d->jwt_authorities == 0 && d->skipped[0] != '\0') {
		d->state = "incomplete";
		return arena_printf(arena, "workloads get none of the partner's keys: %s%s%s", d->skipped,
				    d->failed_at != 0 ? "; " : "", error);
	}
	if (d->x509_authorities + d->jwt_authorities == 0) { /* only a refresh shows the cause */
		d->state = "revoked";
		return arena_printf(arena, "%s%s%s",
				    d->current_at != 0 ? "the partner has revoked all its keys"
						       : "the stored bundle has no keys",
				    d->failed_at != 0 ? "; " : "", error);
	}
	if (d->expires_at != 0 && d->expires_at <= now_s) {
		d->state = "expired";
		return arena_printf(arena, "its last CA expired at %s%s%s", time, d->failed_at != 0 ? "; " : "", error);
	}
	if (d->related && d->failed_at != 0) {
		d->state = d->untrusted ? "untrusted" : "failing";
		return arena_printf(arena, "%s: %s",
				    d->untrusted ? "the endpoint failed authentication" : "the last refresh failed",
				    error);
	}
	/* With https_spiffe, the stored bundle verifies the endpoint's SPIFFE ID, so a wrong URL fails. */
	if (d->is_web && d->is_foreign) {
		d->state = "foreign";
		return arena_printf(arena, "the stored bundle has only CAs of %s, so the URL is probably wrong",
				    d->other_trust_domain);
	}
	if (d->withheld[0] != '\0' || d->skipped[0] != '\0') {
		d->state = "incomplete";
		return arena_printf(arena, "workloads do not get all of the partner's keys: %s",
				    d->withheld[0] != '\0' ? d->withheld : d->skipped);
	}
	d->state = !d->related ? "manual" : d->current_at == 0 ? "unknown" : "ok";
	if (!d->related && d->expires_at != 0 && d->expires_at - now_s < EXPIRES_SOON_S)
		return arena_printf(arena, "nothing refreshes this bundle, and its last CA expires at %s", time);
	return "";
}

static const char *url_remedy(const Pb__ClusterFederation *d, struct arena *arena)
{
	static const char reconfigure[] = "correct federates_with in the configuration, and restart the nodes";
	const char *td = d->trust_domain;

	/* The bundle from a wrong URL may have a higher sequence number than the right one, and so must be replaced. */
	if (d->configured && d->is_foreign)
		return arena_printf(arena, "%s. Then store the partner's bundle with `" NAME " bundle set -id %s`",
				    reconfigure, td);
	if (d->configured)
		return reconfigure;
	return arena_printf(arena, "get a corrected file from the partner, and run `" NAME " federation add %s FILE%s`",
			    td, d->is_foreign ? " -replace" : "");
}

/* The partner chooses the URL, so it stays out of the remedy. It could imitate a command that the console offers. */
static const char *remedy(const Pb__ClusterFederation *d, struct arena *arena)
{
	const char *refresh = arena_printf(arena, "run `" NAME " federation refresh -id %s`", d->trust_domain);
	const char *show = arena_printf(arena, "`" NAME " federation show -trustDomain %s`", d->trust_domain);
	const char *url = arena_printf(arena, "the URL in %s", d->configured ? "federates_with" : show);
	const char *new_file = arena_printf(arena,
					    "a current file from the partner over a trusted channel, and run `" NAME
					    " federation add %s FILE`. For a plain bundle, use `bundle set`",
					    d->trust_domain);

	if (d->failed_at != 0 && d->other_server)
		return arena_printf(arena,
				    "Another server answers at %s. If a proxy terminates TLS there, make the proxy "
				    "pass TLS through, and %s. If the URL or the endpoint's SPIFFE ID is wrong, %s",
				    url, refresh, url_remedy(d, arena));
	if (strcmp(d->state, "incomplete") == 0)
		return arena_printf(arena, "Ask the partner to replace that key. Then %s",
				    d->related ? refresh : "store the new bundle with `bundle set`");
	if (d->failed_at != 0 && d->other_bundle)
		return arena_printf(arena,
				    "If %s is not the partner's endpoint, %s. If the partner uses that CA on purpose, "
				    "get its bundle over a trusted channel, and store it with `bundle set`",
				    url, url_remedy(d, arena));
	if (strcmp(d->state, "foreign") == 0)
		return arena_printf(arena,
				    "If %s is not the partner's endpoint, %s. If the partner uses that CA on purpose, "
				    "federate with the profile https_spiffe",
				    url, url_remedy(d, arena));
	if (d->is_web || strcmp(d->state, "failing") == 0)
		return arena_printf(arena, "Check the partner's endpoint at %s, and %s. If the URL is wrong, %s", url,
				    refresh, url_remedy(d, arena));
	/* Only an endpoint that answers shows whether CA handovers lead to its bundle. */
	if (strcmp(d->state, "expired") == 0 && d->related && !d->untrusted)
		return arena_printf(arena,
				    "Check the partner's endpoint at %s. Once it answers, a Trefoil partner returns "
				    "automatically, within its max_absence. For any other partner, get %s",
				    url, new_file);
	return arena_printf(arena, "Get %s", new_file);
}

void federation_assess(Pb__ClusterFederation *domain, int64_t now_s, struct arena *arena)
{
	domain->problem = describe(domain, now_s, arena);
	domain->remedy = domain->problem[0] != '\0' ? remedy(domain, arena) : "";
}

/* --- the facts --- */

struct names {
	struct arena *arena;
	struct strings *list;
};

static enum code add_bundle_name(uint64_t seq __attribute__((unused)), const char *td,
				 struct span blob __attribute__((unused)), void *ctx,
				 struct err *err __attribute__((unused)))
{
	struct names *names = ctx;

	ARENA_PUSH(names->arena, names->list->items, names->list->n, arena_strdup(names->arena, td));
	return CODE_OK;
}

static enum code add_relationship_name(uint64_t seq, const Pb__FederationRelationship *relationship, void *ctx,
				       struct err *err)
{
	return add_bundle_name(seq, relationship->trust_domain, (struct span){ 0 }, ctx, err);
}

enum code federation_add_names(const struct config *config, struct view *view, struct arena *arena,
			       struct strings *list, struct err *err)
{
	struct names names = { arena, list };

	TRY(view_bundles(view, 0, 0, add_bundle_name, &names, err));
	TRY(view_relationships(view, 0, 0, NULL, add_relationship_name, &names, err));
	for (size_t i = 0; i < config->n_federates_with; i++)
		ARENA_PUSH(arena, list->items, list->n, config->federates_with[i].trust_domain);
	list->n = strings_sort_unique(list->items, list->n);
	return CODE_OK;
}

static enum code read_stored(const struct server *server, struct view *view, struct arena *arena,
			     Pb__ClusterFederation *d, struct err *err)
{
	OWN_STRUCT(arena) scratch = arena_new();
	struct poll_facts facts;
	struct bundle_facts cas;
	Pb__Bundle *bundle, *own = NULL;
	const char *owner;

	TRY(poll_read_facts(server->config, view, d->trust_domain, scratch, &facts, err));
	d->configured = facts.configured != NULL;
	d->related = facts.url != NULL;
	d->url = arena_strdup(arena, facts.url ?: "");
	d->source = arena_strdup(arena, facts.source);
	d->is_web = d->related && facts.endpoint_id == NULL;
	bundle = facts.bundle;
	if (bundle == NULL)
		return CODE_OK;
	d->has_bundle = true;
	d->x509_authorities = bundle->n_x509_authorities;
	d->jwt_authorities = bundle->n_jwt_authorities;
	d->sequence_number = bundle->sequence_number;
	cas = bundle_facts(bundle, d->trust_domain, server->td, scratch);
	d->expires_at = cas.expires_at_s;
	view_bundle(view, server->td, scratch, &own, &(struct err){ 0 });
	owner = bundle_other_owner(bundle, d->trust_domain, NULL, own, scratch);
	d->is_foreign = owner != NULL;
	d->other_trust_domain = arena_strdup(arena, owner ?: cas.other_td ?: "");
	return view_unusable_authority(view, d->trust_domain, arena, &d->withheld, err);
}

bool federation_is_same_source(const Pb__ClusterFederation *domain, const char *source)
{
	return domain->source[0] == '\0' || source[0] == '\0' || strcmp(domain->source, source) == 0;
}

void federation_read_fetches(const struct server *server, struct arena *arena, Pb__ClusterFederation *domain)
{
	const struct config_cluster *cluster = &server->config->cluster;
	struct refresh_status status;

	if (!refresher_status(server->refresher, domain->trust_domain, arena, &status) ||
	    !federation_is_same_source(domain, status.source))
		return;
	domain->related = true;
	domain->source = status.source;
	domain->current_at = status.current_ms;
	domain->failing_since = status.failing_ms;
	domain->failed_at = status.failed_ms;
	domain->error = status.error;
	domain->skipped = status.skipped;
	domain->other_bundle = status.distrust == DISTRUST_OTHER_BUNDLE;
	domain->untrusted = status.distrust != DISTRUST_NONE && !domain->other_bundle;
	domain->other_server = status.distrust == DISTRUST_OTHER_SERVER;
	domain->configured = poll_configured(server->config, domain->trust_domain) != NULL;
	if (!replica_leads(server->replica))
		return;
	domain->looks = cluster->enabled ? cluster->name : "";
	domain->next_at = status.next_ms ?: clock_wall_ms();
}

enum code federation_list(const struct server *server, struct view *view, const char *only, struct arena *arena,
			  Pb__ClusterFederation *all, struct err *err)
{
	struct strings names = { 0 };

	if (only != NULL)
		ARENA_PUSH(arena, names.items, names.n, only);
	else
		TRY(federation_add_names(server->config, view, arena, &names, err));
	for (size_t i = 0; i < names.n; i++) {
		Pb__ClusterFederation *domain = pb_new(&pb__cluster_federation__descriptor, arena);

		domain->trust_domain = names.items[i];
		if (only == NULL && strcmp(domain->trust_domain, server->td) == 0)
			continue;
		TRY(read_stored(server, view, arena, domain, err));
		if (domain->related)
			federation_read_fetches(server, arena, domain);
		federation_assess(domain, clock_wall_s(), arena);
		ARENA_PUSH(arena, all->domains, all->n_domains, domain);
	}
	return CODE_OK;
}

static int by_name(const void *td, const void *item)
{
	return strcmp(td, (*(Pb__ClusterFederation *const *)item)->trust_domain);
}

Pb__ClusterFederation *federation_find(const Pb__ClusterFederation *all, const char *td)
{
	Pb__ClusterFederation **found =
		all->n_domains == 0 ? NULL : bsearch(td, all->domains, all->n_domains, sizeof(void *), by_name);

	return found != NULL ? *found : NULL;
}

/* --- the leader's reports --- */

struct reporter {
	const struct server *server;
	struct reader *reader;
	struct arena *arena;
	Pb__ClusterFederation last;
};

static enum code report(void *arg, struct err *err)
{
	Pb__ClusterFederation all = PB__CLUSTER_FEDERATION__INIT;
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(view) view = NULL;
	struct reporter *r = arg;
	const char *unusable = "";

	if (replica_leads(r->server->replica)) {
		TRY(view_open(r->reader, &view, err));
		TRY(federation_list(r->server, view, NULL, arena, &all, err));
		view_unusable_authority(view, r->server->td, arena, &unusable, &(struct err){ 0 });
	}
	job_report(PROBLEM_UNUSABLE_CA, NULL, unusable[0] != '\0' ? CODE_FAILED_PRECONDITION : CODE_OK, unusable);
	for (size_t i = 0; i < r->last.n_domains; i++)
		if (federation_find(&all, r->last.domains[i]->trust_domain) == NULL)
			job_forget(PROBLEM_FEDERATION, r->last.domains[i]->trust_domain);
	for (size_t i = 0; i < all.n_domains; i++) {
		const Pb__ClusterFederation *d = all.domains[i];
		bool is_broken = names_have("expired foreign missing untrusted", d->state);
		enum code failure = is_broken ? JOB_CRITICAL : CODE_UNAVAILABLE;

		job_report(PROBLEM_FEDERATION, d->trust_domain, d->problem[0] != '\0' ? failure : CODE_OK,
			   arena_printf(arena, "%s: %s", d->state, d->problem));
	}
	arena_free(r->arena);
	r->arena = TAKE(arena);
	r->last = all;
	return CODE_OK;
}

static void free_reporter(void *arg)
{
	arena_free(((struct reporter *)arg)->arena);
	free(arg);
}

void federation_report_problems(const struct server *server, struct loop *loop, struct reader *reader)
{
	struct reporter *r = xmemdup(&(struct reporter){ server, reader }, sizeof *r);

	if (job_start(loop, &(struct job_plan){ PROBLEM_MAINTENANCE_FAILING, "check the federated bundles", report, r,
						job_time_ms(CHECK_MS), .done = free_reporter }) == NULL)
		free_reporter(r);
}

void federation_forget_gauges(void)
{
	metric_forget(NAME "_federation_state");
	metric_forget(NAME "_federated_bundle_expiry_timestamp_seconds");
}

void federation_fill_gauges(const struct server *server, struct view *view, struct arena *arena)
{
	Pb__ClusterFederation all = PB__CLUSTER_FEDERATION__INIT;

	federation_forget_gauges();
	if (!replica_leads(server->replica) ||
	    federation_list(server, view, NULL, arena, &all, &(struct err){ 0 }) != CODE_OK)
		return;
	for (size_t i = 0; i < all.n_domains; i++) {
		const Pb__ClusterFederation *d = all.domains[i];
		const struct metric_label td = { "trust_domain_id", d->trust_domain };

		metric_set(metric_get(METRIC_GAUGE, NAME "_federation_state", METRIC_LABELS(td, { "state", d->state })),
			   1);
		if (d->expires_at != 0)
			metric_set(metric_get(METRIC_GAUGE, NAME "_federated_bundle_expiry_timestamp_seconds",
					      METRIC_LABELS(td)),
				   (double)d->expires_at);
	}
}
