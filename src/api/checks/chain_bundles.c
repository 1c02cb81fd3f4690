/* SPDX-License-Identifier: Apache-2.0 */
/* The steps about the bundles of other trust domains. A missing bundle does not prevent the SVID, so they are at most
 * notes. */
#include "api/checks/chain_steps.h"
#include "api/handlers/svc.h"
#include "base/clock.h"
#include "base/gotime.h"
#include "bundle/bundle_facts.h"
#include "federation/health.h"

#include <inttypes.h>

enum { MANY_DOMAINS = 5 }; /* from this number on, the members are asked once for all */

/* ", 3 h 20 min ago": in two units at most. */
static void put_age(struct buf *out, int64_t s)
{
	if (s < 60)
		buf_printf(out, ", %" PRId64 " s ago", s < 0 ? 0 : s);
	else if (s < 3600)
		buf_printf(out, ", %" PRId64 " min ago", s / 60);
	else if (s < 86400)
		buf_printf(out, ", %" PRId64 " h %" PRId64 " min ago", s / 3600, s % 3600 / 60);
	else
		buf_printf(out, ", %" PRId64 " d %" PRId64 " h ago", s / 86400, s % 86400 / 3600);
}

static void put_current(struct buf *out, const Pb__ClusterFederation *looks)
{
	char time[GO_TIME_MAX];

	if (looks->current_at != 0) {
		buf_printf(out, "was last refreshed at %s", go_time_utc(looks->current_at / 1000, time));
		put_age(out, (clock_wall_ms() - looks->current_at) / 1000);
		return;
	}
	buf_puts(out, "has not been refreshed since the servers started");
	for (size_t i = 0; i < looks->n_silent; i++)
		buf_printf(out, "%s%s",
			   i == 0 ? "; these members did not respond and may have newer information: " : ", ",
			   looks->silent[i]);
}

static void put_next(struct buf *out, const Pb__ClusterFederation *looks)
{
	const char *who = looks->looks[0] == '\0' ? "the server" : looks->looks;
	char time[GO_TIME_MAX];

	if (looks->next_at == 0)
		buf_puts(out, "no refresh is scheduled, because only the leader schedules refreshes and no leader is "
			      "reachable");
	else if (looks->next_at <= clock_wall_ms())
		buf_printf(out, "%s is refreshing it now", who);
	else
		buf_printf(out, "%s refreshes it next at %s", who, go_time_utc(looks->next_at / 1000, time));
}

/* `td` NULL: all domains. A failure leaves the message empty. */
static Pb__ClusterFederation *read_federation(struct checker *checker, const char *td)
{
	Pb__ClusterFederationRequest request = PB__CLUSTER_FEDERATION_REQUEST__INIT;
	void **known = checker_slot(checker, "federation %s", td ?: "");

	request.all = td == NULL;
	request.trust_domain = td ?: "";
	if (*known == NULL)
		cluster_federation(checker->call, &request,
				   *known = pb_new(&pb__cluster_federation__descriptor, checker->arena));
	return *known;
}

static Pb__ClusterFederation *federation_of(struct checker *checker, const char *td, bool is_one_of_many)
{
	Pb__ClusterFederation *all = is_one_of_many ? read_federation(checker, NULL) : NULL;
	Pb__ClusterFederation *found = all != NULL ? federation_find(all, td) : NULL;

	if (found == NULL)
		return read_federation(checker, td);
	found->silent = all->silent;
	found->n_silent = all->n_silent;
	return found;
}

/* Reports when the bundle was last refreshed, and any failure since. */
static void check_refresh(struct chain *chain, const char *td, Pb__ClusterFederation *looks)
{
	char time[GO_TIME_MAX];
	OWN_BUF text = { 0 };

	if (!looks->related && looks->has_bundle && looks->problem[0] != '\0') {
		SAY(chain, LINK_NOTE, "the federation with %s is %s: %s", td, looks->state, looks->problem);
		ADVISE(chain, "%s", looks->remedy);
	}
	if (!looks->related)
		return;
	buf_printf(&text, "the bundle of %s ", td);
	put_current(&text, looks);
	buf_puts(&text, "; ");
	put_next(&text, looks);
	if (looks->failed_at != 0)
		buf_printf(&text, ". Every refresh since %s has failed: %s",
			   go_time_utc(looks->failing_since / 1000, time), looks->error);
	SAY(chain, looks->failed_at != 0 || looks->current_at == 0 || looks->problem[0] != '\0' ? LINK_NOTE : LINK_OK,
	    "%s", buf_text(&text));
	LAST_STEP(chain)->refresh = looks;
	if (looks->remedy[0] != '\0')
		ADVISE(chain, "The state is %s. %s", looks->state, looks->remedy);
	else if (looks->failed_at != 0)
		ADVISE(chain,
		       "After you fix the cause, run `" NAME " federation refresh -id %s` to refresh immediately", td);
}

static enum code check_bundle(struct chain *chain, const char *td)
{
	struct call *call = chain->checker->call;
	OWN_STRUCT(arena) scratch = arena_new();
	OWN_STRUCT(view) view = NULL;
	Pb__Bundle *bundle;
	enum code rc;

	TRY(pause_if_due(call));
	TRY(call_view(call, &view));
	rc = view_bundle(view, td, scratch, &bundle, call->err);
	if (rc == CODE_NOT_FOUND) {
		SAY(chain, LINK_NOTE, "the bundle of %s is missing, so the workload cannot verify that trust domain",
		    td);
		ADVISE(chain, "Add the bundle with `" NAME " bundle set` or `" NAME " federation create`");
		return CODE_OK;
	}
	TRY(rc);
	if (bundle->n_x509_authorities == 0)
		SAY(chain, LINK_NOTE, "the bundle of %s has no X.509 authority", td);
	else if (bundle_facts(bundle, td, NULL, scratch).expires_at_s <= clock_wall_s())
		SAY(chain, LINK_NOTE, "all CAs in the bundle of %s have expired", td);
	else
		SAY(chain, LINK_OK, "the bundle of %s is present, with %zu X.509 and %zu JWT authorities", td,
		    bundle->n_x509_authorities, bundle->n_jwt_authorities);
	return CODE_OK;
}

enum code chain_check_bundles(struct chain *chain, const Pb__Entry *entry)
{
	struct checker *checker = chain->checker;

	for (size_t i = 0; i < entry->n_federates_with; i++) {
		const char *td = entry->federates_with[i];

		check_part(chain, EXPLAIN_BUNDLE, td, NULL);
		if (!roles_see(checker->roles, PERMIT_FEDERATION_READ, td)) {
			SAY(chain, LINK_NOTE, "%s cannot see the bundle of %s",
			    caller_roles_text(checker->roles, chain->arena), td);
			continue;
		}
		TRY(check_bundle(chain, td));
		check_refresh(chain, td, federation_of(checker, td, entry->n_federates_with >= MANY_DOMAINS));
	}
	return CODE_OK;
}
