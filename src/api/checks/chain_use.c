/* SPDX-License-Identifier: Apache-2.0 */
/* The steps about what reaches the workload: lifetimes, and the entry's use. A failure only leaves the steps out. */
#include "api/checks/chain_steps.h"
#include "api/handlers/svc.h"
#include "authorities.pb-c.h"
#include "authority/slots.h"
#include "base/duration_text.h"
#include "holders.pb-c.h"
#include "store/entry_set.h"

#include <stdlib.h>
#include <sys/param.h>

#define NEW_ENTRY "If this workload needs its own entry, run `" NAME " entry create`"

enum { USAGE_MAX = 5000, ROUNDING_S = 1 };
enum { USUAL_TTL_S = 3600 }; /* is not worth asking all members */

/* The seconds that each SVID of this kind can get, or 0 if that is unknown. */
static int64_t assured_lifetime_s(struct checker *checker, bool jwt)
{
	const Pb__ListAuthoritiesRequest request = PB__LIST_AUTHORITIES_REQUEST__INIT;
	void **known = checker_slot(checker, "authorities");
	Pb__Authorities *all = *known;

	if (all == NULL) {
		*known = all = pb_new(&pb__authorities__descriptor, checker->arena);
		if (!caller_may(checker->roles, PERMIT_CLUSTER_READ) ||
		    cluster_list_authorities(checker->call, &request, all) != CODE_OK)
			all->n_authorities = 0;
	}
	for (size_t i = 0; i < all->n_authorities; i++) {
		const Pb__Authority *a = all->authorities[i];
		const struct slot dates = { .issued_at_s = a->issued_at, .not_after_s = a->expires_at };

		if (a->jwt == jwt && a->state == PB__AUTHORITY__STATE__ACTIVE)
			return a->expires_at - slot_activate_after_s(&dates);
	}
	return 0;
}

const char *explain_lifetime(struct checker *checker, const Pb__Entry *entry)
{
	struct arena *arena = checker->arena;

	for (int jwt = 0; jwt < 2; jwt++) {
		int64_t ttl_s = jwt ? entry->jwt_svid_ttl : entry->x509_svid_ttl;
		int64_t assured_s = ttl_s > USUAL_TTL_S ? assured_lifetime_s(checker, jwt) : 0;

		if (assured_s > 0 && ttl_s > assured_s)
			return arena_printf(arena,
					    "its %s is %s, but some SVIDs get only %s, because none outlasts its CA. "
					    "Use at most one sixth of ca_ttl, and at most 7 days",
					    jwt ? "-jwtSVIDTTL" : "-x509SVIDTTL", duration_rounded(ttl_s, arena),
					    duration_rounded(assured_s, arena));
	}
	return NULL;
}

struct known_use {
	const Pb__EntryUsage *entry;
	const Pb__Coverage *coverage;
};

static void **use_slot(struct checker *checker, const char *entry_id)
{
	return checker_slot(checker, "use %s", entry_id);
}

void explain_prepare_use(struct checker *checker, Pb__Entry *const *entries, size_t n)
{
	Pb__UsageRequest request = PB__USAGE_REQUEST__INIT;
	Pb__Usage usage = PB__USAGE__INIT;

	/* Without one member's answer no entry is unused, and each request would wait for that member. */
	for (size_t i = 0; i < MIN(n, USAGE_MAX) && checker->silent.n == 0; i++)
		if (*use_slot(checker, entries[i]->id) == NULL)
			ARENA_PUSH(checker->arena, request.entry_ids, request.n_entry_ids, entries[i]->id);
	if (request.n_entry_ids == 0 || cluster_usage(checker->call, &request, &usage) != CODE_OK)
		return;
	checker->silent = (struct strings){ usage.coverage->silent, usage.coverage->n_silent };
	for (size_t i = 0; i < usage.n_entries; i++)
		*use_slot(checker, usage.entries[i]->entry_id) =
			arena_memdup(checker->arena, &(struct known_use){ usage.entries[i], usage.coverage },
				     sizeof(struct known_use));
}

/* The state alone is not enough: it covers only a day, and a restart erases earlier fetches. */
bool explain_is_unused(struct checker *checker, const Pb__Entry *entry)
{
	const struct known_use *use = *use_slot(checker, entry->id);

	return use != NULL && strcmp(use->entry->state, "unused") == 0 && use->entry->fetched_at == 0 &&
	       use->coverage->since <= entry->created_at + ROUNDING_S;
}

const char *explain_edit_remedy(struct checker *checker, const Pb__Entry *entry, const char *flags)
{
	struct arena *arena = checker->arena;
	const char *set = set_of_id(entry->id, arena);

	if (entry_is_generated(entry))
		return "The entry was made for a pod; check the annotation of the workload's pod";
	if (!explain_is_unused(checker, entry))
		return "The entry may be in use, and a change would take the identity from its workloads. " NEW_ENTRY;
	if (flags == NULL)
		return "The entry may be meant for another workload, so check it before you change it. " NEW_ENTRY;
	if (set != NULL)
		return arena_printf(arena, "If the entry is meant for this workload, correct the files of the set '%s'",
				    set);
	return arena_printf(arena,
			    "If the entry is meant for this workload, run `" NAME " entry edit -entryID %s %s`. "
			    "Every workload with these selectors then gets the identity",
			    entry->id, flags);
}

const char *chain_add_use(struct chain *chain, const Pb__Entry *entry)
{
	const struct known_use *known = *use_slot(chain->checker, entry->id);
	const Pb__EntryUsage *use = known != NULL ? known->entry : NULL;

	if (use == NULL)
		return NULL;
	if (use->problem[0] != '\0') {
		SAY(chain, LINK_NOTE, "the entry is failing: %s", use->problem);
		LABEL(chain, "the SVID does not reach the application");
	} else if (use->workloads > 0) {
		SAY(chain, LINK_OK, "the entry is in use by %u %s", use->workloads,
		    use->workloads == 1 ? "workload" : "workloads");
	} else if (strcmp(use->state, "unknown") == 0) {
		SAY(chain, LINK_OK, "the entry's use is unknown, because a member or an agent does not report it");
	} else if (use->fetched_at != 0) {
		SAY(chain, LINK_OK, "the entry is %s; it was last fetched %s ago", use->state,
		    duration_rounded(llabs(known->coverage->now - use->fetched_at), chain->arena));
	} else {
		SAY(chain, LINK_OK, "the entry is %s; the servers began to watch %s ago", use->state,
		    duration_rounded(llabs(known->coverage->now - known->coverage->since), chain->arena));
	}
	return use->state;
}
