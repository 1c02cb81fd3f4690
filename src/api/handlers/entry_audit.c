/* SPDX-License-Identifier: Apache-2.0 */
#include "api/handlers/entry_audit.h"

#include "base/id.h"
#include "base/string_list.h"
#include "proto/entry_fields.h"

static const char *selectors_text(struct arena *arena, Pb__Selector *const *selectors, size_t n)
{
	const char **texts = arena_alloc(arena, n * sizeof *texts);

	for (size_t i = 0; i < n; i++)
		texts[i] = arena_printf(arena, "%s:%s", selectors[i]->type, selectors[i]->value);
	return strings_join(arena, texts, n, ",");
}

/* NULL for what is none. */
static const char *id_text(struct arena *arena, const Pb__SPIFFEID *id)
{
	struct spiffe_id parsed;

	return id != NULL && id_from_parts(id->trust_domain, id->path, arena, &parsed, NULL) == CODE_OK ? parsed.text
													: NULL;
}

/* Like SPIRE's record, this omits an empty ID, an empty list and a malformed SPIFFE ID, but no other empty value. */
static struct log_pair audit_field(struct arena *arena, const Pb__Entry *entry, const ProtobufCFieldDescriptor *field)
{
	const char *key = entry_fields[field->id].audit_key;
	void *items;
	size_t n;

	if (field->type == PROTOBUF_C_TYPE_BOOL)
		return (struct log_pair)KV_BOOL(key, field_number(entry, field));
	if (field->type != PROTOBUF_C_TYPE_STRING && field->type != PROTOBUF_C_TYPE_MESSAGE)
		return (struct log_pair)KV_NUM(key, field_number(entry, field));
	items = field_items(entry, field, &n);
	if (field->descriptor == &pb__spiffeid__descriptor)
		return (struct log_pair)KV(key, id_text(arena, *(Pb__SPIFFEID **)items));
	if (n == 0 && (field->id == ENTRY_ID || field->label == PROTOBUF_C_LABEL_REPEATED))
		return (struct log_pair)KV(key, NULL);
	return (struct log_pair)KV(key, field->id == ENTRY_SELECTORS ? selectors_text(arena, items, n)
								     : strings_join(arena, items, n, ","));
}

void audit_entry(struct call *call, const struct batch_item *item, const Pb__Entry *entry, uint32_t set)
{
	struct pairs pairs;

	if (!call_audits(call))
		return;
	pairs = pairs_new(call, pb__entry__descriptor.n_fields);
	ENTRY_FIELDS_FOR (field)
		if (mask_has(set, field->id) && entry_fields[field->id].audit_key != NULL)
			pairs_add(&pairs, audit_field(call->arena, entry, field));
	batch_audit(call, item, pairs.items);
}

static const char *match_name(struct arena *arena, int match)
{
	static const char *const names[] = { "MATCH_EXACT", "MATCH_SUBSET", "MATCH_SUPERSET", "MATCH_ANY" };

	return match >= 0 && match <= 3 ? names[match] : arena_printf(arena, "%d", match);
}

void audit_filter(struct call *call, const Pb__ListEntriesRequest__Filter *in)
{
	struct pairs pairs = pairs_new(call, 8);

	if (in == NULL || !call_audits(call))
		return;
	if (in->by_hint != NULL)
		PAIR(&pairs, KV("hint", in->by_hint->value));
	if (id_text(call->arena, in->by_parent_id) != NULL)
		PAIR(&pairs, KV("parent_id", id_text(call->arena, in->by_parent_id)));
	if (id_text(call->arena, in->by_spiffe_id) != NULL)
		PAIR(&pairs, KV("spiffe_id", id_text(call->arena, in->by_spiffe_id)));
	if (in->by_selectors != NULL) {
		PAIR(&pairs, KV("by_selector_match", match_name(call->arena, (int)in->by_selectors->match)));
		PAIR(&pairs, KV("by_selectors", selectors_text(call->arena, in->by_selectors->selectors,
							       in->by_selectors->n_selectors)));
	}
	if (in->by_federates_with != NULL) {
		PAIR(&pairs, KV("federates_with_match", match_name(call->arena, (int)in->by_federates_with->match)));
		PAIR(&pairs, KV("federates_with", strings_join(call->arena, in->by_federates_with->trust_domains,
							       in->by_federates_with->n_trust_domains, ",")));
	}
	if (in->by_downstream != NULL)
		PAIR(&pairs, KV_BOOL("downstream", in->by_downstream->value));
	call_audit_add(call, pairs.items);
}
