/* SPDX-License-Identifier: Apache-2.0 */
#include "api/handlers/entry_check.h"

#include "api/handlers/convert.h"
#include "base/id.h"
#include "base/string_list.h"
#include "proto/entry_fields.h"
#include "proto/pb.h"
#include "server/server.h"

typedef enum code id_check(const struct spiffe_id *id, const char *td, struct err *err);

static enum code read_id(struct call *call, const Pb__SPIFFEID *from, id_check *check, struct spiffe_id *out,
			 struct err *err)
{
	if (from == NULL)
		return err_set(err, CODE_INVALID_ARGUMENT, "request must specify SPIFFE ID");
	TRY(id_from_parts(from->trust_domain, from->path, call->arena, out, err));
	return check(out, call->server->td, err);
}

/* Returns the names without "spiffe://", sorted and unique. */
static enum code read_tds(const char *const *from, size_t n, struct arena *arena, const char ***out, size_t *n_out,
			  struct err *err)
{
	const char **names = arena_alloc(arena, n * sizeof *names);

	for (size_t i = 0; i < n; i++)
		TRY(id_parse_td(from[i], arena, &names[i], err));
	*out = names;
	*n_out = strings_sort_unique(names, n);
	return CODE_OK;
}

/* Replaces *id by its canonical form. */
static enum code convert_id(struct call *call, Pb__SPIFFEID **id, id_check *check, const char *what, struct err *err)
{
	struct spiffe_id parsed;

	if (read_id(call, *id, check, &parsed, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "invalid %s ID", what);
	*id = pb_new(&pb__spiffeid__descriptor, call->arena);
	(*id)->trust_domain = parsed.td;
	(*id)->path = parsed.path;
	return CODE_OK;
}

static enum code convert_lists(struct call *call, const Pb__Entry *from, uint32_t set, Pb__Entry *entry,
			       struct err *err)
{
	for (size_t i = 0; mask_has(set, ENTRY_DNS_NAMES) && i < from->n_dns_names; i++)
		if (dns_check(from->dns_names[i], err) != CODE_OK)
			return err_wrap(err, CODE_INVALID_ARGUMENT, "invalid DNS name");
	if (mask_has(set, ENTRY_FEDERATES_WITH) &&
	    read_tds(from->federates_with, from->n_federates_with, call->arena, &entry->federates_with,
		     &entry->n_federates_with, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "invalid federated trust domain");
	if (mask_has(set, ENTRY_SELECTORS)) {
		if (from->n_selectors == 0)
			return err_set(err, CODE_INVALID_ARGUMENT, "selector list is empty");
		TRY(selectors_check(from->selectors, from->n_selectors, err));
	}
	return CODE_OK;
}

enum code entry_from_proto(struct call *call, const Pb__Entry *from, uint32_t set, Pb__Entry **out, struct err *err)
{
	Pb__Entry *entry;

	if (from == NULL)
		return err_set(err, CODE_INVALID_ARGUMENT, "missing entry");
	entry = arena_memdup(call->arena, from, sizeof *from);
	if (mask_has(set, ENTRY_PARENT_ID))
		TRY(convert_id(call, &entry->parent_id, id_check_member, "parent", err));
	if (mask_has(set, ENTRY_SPIFFE_ID))
		TRY(convert_id(call, &entry->spiffe_id, id_check_workload, "spiffe", err));
	TRY(convert_lists(call, from, set, entry, err));
	ENTRY_FIELDS_FOR (field)
		if (mask_has(set, field->id) && entry_fields[field->id].check != NULL)
			TRY(entry_fields[field->id].check(entry, err));
	*out = entry;
	return CODE_OK;
}

/* --- filters --- */

static enum code filter_selectors(const Pb__SelectorMatch *in, struct err *err)
{
	if (in->n_selectors == 0)
		err_set(err, CODE_INVALID_ARGUMENT, "empty selector set");
	else if (selectors_check(in->selectors, in->n_selectors, err) == CODE_OK)
		return CODE_OK;
	return err_wrap(err, CODE_INVALID_ARGUMENT, "malformed selectors filter");
}

static enum code filter_tds(struct call *call, const Pb__FederatesWithMatch *in, const Pb__FederatesWithMatch **out,
			    struct err *err)
{
	Pb__FederatesWithMatch *match = arena_memdup(call->arena, in, sizeof *in);

	if (in->n_trust_domains == 0)
		err_set(err, CODE_INVALID_ARGUMENT, "empty trust domain set");
	else if (read_tds(in->trust_domains, in->n_trust_domains, call->arena, &match->trust_domains,
			  &match->n_trust_domains, err) == CODE_OK) {
		*out = match;
		return CODE_OK;
	}
	return err_wrap(err, CODE_INVALID_ARGUMENT, "malformed federates with filter");
}

/* A filter's ID is an absent one only if its message is. */
static enum code filter_id(struct call *call, const Pb__SPIFFEID *in, id_check *check, const char *what,
			   const char **out, struct err *err)
{
	struct spiffe_id id;

	if (in == NULL)
		return CODE_OK;
	if (read_id(call, in, check, &id, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "malformed %s ID filter", what);
	*out = id.text;
	return CODE_OK;
}

enum code entry_filter_from_proto(struct call *call, const Pb__ListEntriesRequest__Filter *in, const char *what,
				  struct entry_filter *out, struct err *err)
{
	struct entry_filter filter = { .roles = call->caller->roles, .may_yield = true };

	if (in == NULL) {
		*out = filter;
		return CODE_OK;
	}
	filter.hint = in->by_hint == NULL ? NULL : in->by_hint->value;
	filter.downstream = in->by_downstream != NULL && in->by_downstream->value;
	TRY(filter_id(call, in->by_parent_id, id_check_member, "parent", &filter.parent_id, err));
	TRY(filter_id(call, in->by_spiffe_id, id_check_workload, "SPIFFE", &filter.spiffe_id, err));
	if (in->by_selectors != NULL) {
		TRY(filter_selectors(in->by_selectors, err));
		filter.selectors = in->by_selectors;
	}
	if (in->by_federates_with != NULL)
		TRY(filter_tds(call, in->by_federates_with, &filter.federates_with, err));
	if (entry_filter_check(&filter, err) != CODE_OK)
		return err_wrap(err, CODE_INTERNAL, "failed to %s entries", what);
	*out = filter;
	return CODE_OK;
}
