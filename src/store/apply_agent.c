/* SPDX-License-Identifier: Apache-2.0 */
/* Agents and join tokens.
 *
 *   (none) --attest--> active --renew--> active with a new serial --activate--> active
 *   any --attest--> active (the old and the new serial end)      any --ban--> banned (serial "")      any --delete-->
 * (none)
 *   active --replay--> active with what a node without a leader has given out    brought back from a copy --adopt--> active
 *
 * A ban outlives attestation; only delete lifts it. */
#include "store/agent_terms.h"
#include "store/history.h"
#include "store/state.h"
#include "store/view.h"

#include <string.h>

static const char *text_at(const struct query *q, int at, struct arena *arena)
{
	return arena == NULL ? column_text(q, at) : arena_strdup(arena, column_text(q, at));
}

void agent_read(const struct query *q, struct arena *arena, struct agent_record *out)
{
	*out = (struct agent_record){
		.id = text_at(q, 0, arena),
		.seq = (uint64_t)column_int(q, 1),
		.attestation_type = text_at(q, 2, arena),
		.agent_version = text_at(q, 3, arena),
		.serial = text_at(q, 4, arena),
		.not_before = column_int(q, 5),
		.not_after = column_int(q, 6),
		.new_serial = text_at(q, 7, arena),
		.new_not_before = column_int(q, 8),
		.new_not_after = column_int(q, 9),
		.can_reattest = (column_int(q, 10) & AGENT_CAN_REATTEST) != 0,
		.brought_back = (column_int(q, 10) & AGENT_BROUGHT_BACK) != 0,
		.is_bound = (column_int(q, 10) & AGENT_IS_BOUND) != 0,
		.renewed_once = (column_int(q, 10) & AGENT_RENEWED_ONCE) != 0,
		.incarnation = (uint64_t)column_int(q, 11),
	};
}

static enum code agent_get(struct apply *a, const char *id, bool *found, struct agent_record *out, struct err *err)
{
	OWN_QUERY q = { 0 };

	TRY(query_first(a->store->db, SQL_AGENT_GET, CELLS(TEXT(id)), &q, found, err));
	if (*found)
		agent_read(&q, a->arena, out);
	return CODE_OK;
}

static enum code agent_write(struct store *store, const struct agent_record *agent, struct err *err)
{
	int flags = (agent->can_reattest ? AGENT_CAN_REATTEST : 0) | (agent->brought_back ? AGENT_BROUGHT_BACK : 0) |
		    (agent->is_bound ? AGENT_IS_BOUND : 0) | (agent->renewed_once ? AGENT_RENEWED_ONCE : 0);

	return row_replace(store, TABLE_AGENT,
			   CELLS(TEXT(agent->id), INT(agent->seq), TEXT(agent->attestation_type),
				 TEXT(agent->agent_version), TEXT(agent->serial), INT(agent->not_before),
				 INT(agent->not_after), TEXT(agent->new_serial), INT(agent->new_not_before),
				 INT(agent->new_not_after), INT(flags), INT(agent->incarnation)),
			   err);
}

static enum code agent_set(struct apply *a, const struct agent_record *agent, struct err *err)
{
	a->out->changed = true;
	return agent_write(a->store, agent, err);
}

/* *ok: it is there. Else the command has been refused. */
static enum code agent_find(struct apply *a, const char *id, bool *ok, struct agent_record *out, struct err *err)
{
	TRY(agent_get(a, id, ok, out, err));
	return *ok ? CODE_OK : outcome_refuse(a, CODE_NOT_FOUND, "agent not found");
}

/* *ok: it is there and not banned. Else the command has been refused. */
static enum code agent_in_force(struct apply *a, const char *id, bool *ok, struct agent_record *out, struct err *err)
{
	TRY(agent_find(a, id, ok, out, err));
	if (!*ok || !agent_is_banned(out))
		return CODE_OK;
	*ok = false;
	return outcome_refuse_reason(a, PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_BANNED, "agent is banned");
}

/* *ok: it was there and is taken. An expired one is taken and refused. */
static enum code token_take(struct apply *a, ProtobufCBinaryData hash, bool *ok, struct err *err)
{
	OWN_QUERY q = { 0 };
	bool found;
	int64_t expires_at;

	*ok = false;
	TRY(query_first(a->store->db, SQL_TOKEN_GET, CELLS(BLOB(hash)), &q, &found, err));
	if (!found)
		return outcome_refuse(a, CODE_INVALID_ARGUMENT,
				      "failed to attest: join token does not exist or has already been used");
	expires_at = column_int(&q, 1);
	query_done(&q);
	a->out->changed = true;
	TRY(row_drop(a->store, TABLE_TOKEN, CELLS(BLOB(hash)), NULL, err));
	if (expires_at * 1000 < a->store->now_ms)
		return outcome_refuse(a, CODE_INVALID_ARGUMENT, "join token expired");
	*ok = true;
	return CODE_OK;
}

enum code agent_selectors_put(struct store *store, const char *id, uint64_t seq, Pb__Selector *const *selectors,
			      size_t n, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__SelectorMatch list = PB__SELECTOR_MATCH__INIT; /* just its repeated field */
	struct span before = { 0 }, blob;
	OWN_QUERY q = { 0 };
	bool row;

	list.n_selectors = selectors_set(selectors, n, arena, &list.selectors);
	blob = message_pack_arena(&list, arena);
	TRY(query_first(store->db, SQL_AGENT_SELECTORS_GET, CELLS(INT(seq)), &q, &row, err));
	if (row)
		before = column_blob_copy(&q, 1, arena);
	query_done(&q);
	TRY(terms_update_agent(store->db, id, (int64_t)seq, before, blob, err));
	if (list.n_selectors == 0)
		return row_drop(store, TABLE_AGENT_SELECTORS, CELLS(INT(seq)), NULL, err);
	return row_replace(store, TABLE_AGENT_SELECTORS, CELLS(INT(seq), BLOB(blob)), err);
}

enum code apply_agent_attest(struct apply *a, struct err *err)
{
	const Pb__AgentAttest *in = a->command->agent_attest;
	struct agent_record agent;
	bool found, ok = true;

	if (in->svid == NULL && in->token_hash.len > 0) /* it came to nothing: the token is spent all the same */
		return token_take(a, in->token_hash, &ok, err);
	if (in->id[0] == '\0' || in->svid == NULL || in->svid->serial[0] == '\0')
		return outcome_refuse(a, CODE_INVALID_ARGUMENT,
				      "an attestation needs an agent ID and the serial number of its SVID");
	TRY(agent_get(a, in->id, &found, &agent, err));
	if (in->token_hash.len > 0)
		TRY(token_take(a, in->token_hash, &ok, err));
	if (!ok)
		return CODE_OK;
	if (found && in->must_be_new)
		return outcome_refuse(a, CODE_PERMISSION_DENIED,
				      "nodeattestor(%s): attestation data has already been used to attest an agent",
				      in->attestation_type);
	if (found && agent_is_banned(&agent))
		return outcome_refuse(a, CODE_PERMISSION_DENIED, "failed to attest: agent is banned");
	if (!found)
		agent = (struct agent_record){ .id = in->id,
					       .attestation_type = in->attestation_type,
					       .agent_version = "",
					       .seq = ++a->store->numbers[SEQ_AGENT] };
	agent_set_current(&agent, in->svid);
	agent_set_renewed(&agent, NULL);
	agent.can_reattest = in->can_reattest;
	agent.brought_back = false;
	agent.is_bound = a->command->records_trust;
	agent.incarnation++;
	if (in->agent_version[0] != '\0')
		agent.agent_version = in->agent_version;
	TRY(agent_selectors_put(a->store, in->id, agent.seq, in->selectors, in->n_selectors, err));
	return agent_set(a, &agent, err);
}

/* It presents what stands here: the record is as new as the agent. */
static void activate(struct agent_record *agent)
{
	agent->brought_back = false;
	agent->serial = agent->new_serial;
	agent->not_before = agent->new_not_before;
	agent->not_after = agent->new_not_after;
	agent_set_renewed(agent, NULL);
}

enum code apply_agent_renew(struct apply *a, struct err *err)
{
	const Pb__AgentRenew *in = a->command->agent_renew;
	struct agent_record agent;
	bool ok, is_first;

	TRY(agent_in_force(a, in->id, &ok, &agent, err));
	if (!ok)
		return CODE_OK;
	if (agent.can_reattest)
		return outcome_refuse_reason(a, PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_MUST_REATTEST,
					     "agent must reattest instead of renew");
	if (in->svid == NULL || in->svid->serial[0] == '\0')
		return outcome_refuse(a, CODE_INVALID_ARGUMENT, "a renewal needs the serial number of the new SVID");
	if (agent.new_serial[0] != '\0' && strcmp(in->presented, agent.new_serial) == 0)
		activate(&agent);
	else if (strcmp(in->presented, agent.serial) != 0)
		return outcome_refuse_reason(a, PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_NOT_ACTIVE,
					     "agent is not active");
	agent.brought_back = false;
	is_first = agent.new_serial[0] == '\0';
	agent_set_renewed(&agent, in->svid);
	if (in->agent_version[0] != '\0')
		agent.agent_version = in->agent_version;
	if (a->command->records_trust) {
		agent.renewed_once = is_first;
		agent.is_bound |= in->presented_is_bound;
	}
	return agent_set(a, &agent, err);
}

enum code apply_agent_activate(struct apply *a, struct err *err)
{
	const Pb__AgentActivate *in = a->command->agent_activate;
	struct agent_record agent;
	bool ok;

	TRY(agent_in_force(a, in->id, &ok, &agent, err));
	if (!ok)
		return CODE_OK;
	if (strcmp(in->serial, agent.serial) == 0)
		return CODE_OK; /* another call of the agent was faster */
	if (in->serial[0] == '\0' || strcmp(in->serial, agent.new_serial) != 0)
		return outcome_refuse_reason(a, PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_NOT_ACTIVE,
					     "agent is not active");
	activate(&agent);
	return agent_set(a, &agent, err);
}

static bool is_serial(const Pb__AgentSvid *svid, const char *serial)
{
	return strcmp(svid == NULL ? "" : svid->serial, serial) == 0;
}

/* Only the adoption of a new key has an author, so the history lists nothing else. */
static enum code record_adoption(struct apply *a, const char *id, struct err *err)
{
	if (!a->command->records_trust)
		return CODE_OK;
	return history_event(a->store, PB__OBJECT_KIND__ADOPTION, PB__HISTORY_ACTION__CREATED, id, err);
}

enum code apply_agent_replay(struct apply *a, struct err *err)
{
	const Pb__AgentReplay *in = a->command->agent_replay;
	struct agent_record agent;
	bool ok;

	TRY(agent_in_force(a, in->id, &ok, &agent, err));
	if (!ok)
		return CODE_OK;
	if (agent.incarnation != in->incarnation)
		return outcome_refuse(a, CODE_FAILED_PRECONDITION, "agent has attested again");
	if (in->current != NULL && is_serial(in->current, agent.serial) && is_serial(in->renewed, agent.new_serial))
		return CODE_OK; /* replayed before */
	if (in->parent[0] != '\0' && strcmp(in->parent, agent.new_serial) == 0)
		activate(&agent);
	else if (in->parent[0] == '\0' || strcmp(in->parent, agent.serial) != 0)
		return outcome_refuse_reason(a, PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_NOT_ACTIVE,
					     "agent has since renewed on another node");
	agent.brought_back = false;
	if (in->current != NULL)
		agent_set_current(&agent, in->current);
	if (in->current != NULL || in->renewed != NULL)
		agent_set_renewed(&agent, in->renewed);
	TRY(record_adoption(a, in->id, err));
	return agent_set(a, &agent, err);
}

enum code apply_agent_adopt(struct apply *a, struct err *err)
{
	const Pb__AgentAdopt *in = a->command->agent_adopt;
	struct agent_record agent;
	bool ok;

	TRY(agent_in_force(a, in->id, &ok, &agent, err));
	if (!ok)
		return CODE_OK;
	if (in->svid == NULL || in->svid->serial[0] == '\0')
		return outcome_refuse(a, CODE_INVALID_ARGUMENT, "cannot adopt an SVID without a serial number");
	if (is_serial(in->svid, agent.serial))
		return CODE_OK; /* another call of the agent was faster */
	if (!agent.brought_back || agent.incarnation != in->incarnation || in->svid->not_before <= agent.not_before)
		return outcome_refuse_reason(a, PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_NOT_ACTIVE,
					     "agent is not active");
	agent.brought_back = false;
	agent_set_current(&agent, in->svid);
	agent_set_renewed(&agent, NULL);
	TRY(record_adoption(a, in->id, err));
	return agent_set(a, &agent, err);
}

enum code agents_bring_back(struct store *store, uint64_t *n, struct err *err)
{
	struct agent_record agent = { 0 };
	bool row;

	for (*n = 0;; *n += agent.brought_back) {
		OWN_STRUCT(arena) arena = arena_new();
		OWN_QUERY q = { 0 };

		TRY(query_first(store->db, SQL_AGENT_ALL, CELLS(INT(agent.seq)), &q, &row, err));
		if (!row)
			return CODE_OK;
		agent_read(&q, arena, &agent);
		query_done(&q);
		agent.brought_back = !agent_is_banned(&agent);
		if (agent.brought_back)
			TRY(agent_write(store, &agent, err));
	}
}

enum code apply_agent_ban(struct apply *a, struct err *err)
{
	struct agent_record agent;
	bool ok;

	TRY(agent_find(a, a->command->agent_ban->id, &ok, &agent, err));
	if (!ok || agent_is_banned(&agent))
		return CODE_OK;
	TRY(history_event(a->store, PB__OBJECT_KIND__AGENT, PB__HISTORY_ACTION__BANNED, agent.id, err));
	agent.serial = agent.new_serial = "";
	return agent_set(a, &agent, err);
}

/* Keys of the entries under `parent` whose only selector is `spiffe_id:<parent>`: what a join token with an agent ID
 * made. */
static enum code token_entries(struct apply *a, const char *parent, struct buf *keys, struct err *err)
{
	Pb__Selector selector = PB__SELECTOR__INIT, *items[] = { &selector };
	struct selector_set set = { items, 1 };
	int64_t n;
	bool row;
	OWN_QUERY q = { 0 };

	selector.type = "spiffe_id";
	selector.value = parent;
	TRY(parent_number(a->store->db, parent, &n, err));
	if (n == 0)
		return CODE_OK;
	TRY(query_open(a->store->db, SQL_ENTRY_CHILDREN, &q, err));
	query_int(&q, 1, n);
	for (;;) {
		int64_t key;

		TRY(query_step(&q, &row, err));
		if (!row)
			return CODE_OK;
		key = column_int(&q, 1);
		if (selectors_match(column_blob(&q, 2), ENTRY_SELECTORS, &set,
				    PB__SELECTOR_MATCH__MATCH_BEHAVIOR__MATCH_EXACT))
			buf_append(keys, &key, sizeof key);
	}
}

static enum code agent_drop(struct apply *a, const struct agent_record *agent, struct err *err)
{
	OWN_BUF keys = { 0 };

	TRY(history_event(a->store, PB__OBJECT_KIND__AGENT, PB__HISTORY_ACTION__DELETED, agent->id, err));
	TRY(row_drop(a->store, TABLE_AGENT, CELLS(TEXT(agent->id)), NULL, err));
	TRY(agent_selectors_put(a->store, agent->id, agent->seq, NULL, 0, err));
	a->out->changed = true;
	if (strcmp(agent->attestation_type, "join_token") != 0)
		return CODE_OK;
	TRY(token_entries(a, agent->id, &keys, err));
	for (size_t i = 0; i < keys.len / sizeof(int64_t); i++) {
		int64_t key;

		memcpy(&key, keys.data + i * sizeof key, sizeof key);
		TRY(entry_drop_by_key(a->store, key, err));
	}
	return CODE_OK;
}

enum code apply_agent_delete(struct apply *a, struct err *err)
{
	struct agent_record agent;
	bool ok;

	TRY(agent_find(a, a->command->agent_delete->id, &ok, &agent, err));
	if (!ok)
		return CODE_OK;
	return agent_drop(a, &agent, err);
}

enum code apply_agent_status(struct apply *a, struct err *err)
{
	const Pb__AgentStatus *in = a->command->agent_status;
	struct agent_record agent;
	bool ok;

	TRY(agent_find(a, in->id, &ok, &agent, err));
	if (!ok)
		return CODE_OK;
	if (in->agent_version[0] == '\0' || strcmp(agent.agent_version, in->agent_version) == 0)
		return CODE_OK;
	agent.agent_version = in->agent_version;
	return agent_set(a, &agent, err);
}

static enum code expired_agents(struct apply *a, const char **ids, uint32_t limit, uint32_t *n, struct err *err)
{
	const Pb__AgentPrune *in = a->command->agent_prune;
	OWN_QUERY q = { 0 };
	bool row;

	TRY(query_open(a->store->db, SQL_AGENT_EXPIRED, &q, err));
	query_int(&q, 1, in->before);
	query_int(&q, 2, in->tofu);
	query_int(&q, 3, limit);
	for (*n = 0;; (*n)++) {
		TRY(query_step(&q, &row, err));
		if (!row)
			return CODE_OK;
		ids[*n] = arena_strdup(a->arena, column_text(&q, 0));
	}
}

enum code apply_agent_prune(struct apply *a, struct err *err)
{
	enum { PRUNE_MAX = 10000 };
	uint32_t asked = a->command->agent_prune->limit, limit = asked == 0 || asked > PRUNE_MAX ? PRUNE_MAX : asked;
	const char **ids = arena_alloc(a->arena, limit * sizeof *ids);

	TRY(expired_agents(a, ids, limit, &a->out->count, err));
	for (uint32_t i = 0; i < a->out->count; i++) {
		struct agent_record agent;
		bool found;

		TRY(agent_get(a, ids[i], &found, &agent, err));
		if (found)
			TRY(agent_drop(a, &agent, err));
	}
	return CODE_OK;
}

enum code apply_token_create(struct apply *a, struct err *err)
{
	const Pb__TokenCreate *in = a->command->token_create;
	struct span hash = { in->hash.data, in->hash.len };
	Pb__Outcome alias = PB__OUTCOME__INIT, *out = a->out;
	OWN_QUERY q = { 0 };
	bool found;

	if (hash.len != 32)
		return outcome_refuse(a, CODE_INVALID_ARGUMENT, "a join token needs a SHA-256 of 32 bytes, not of %zu",
				      hash.len);
	TRY(query_first(a->store->db, SQL_TOKEN_GET, CELLS(BLOB(hash)), &q, &found, err));
	if (found)
		return outcome_refuse(a, CODE_INTERNAL, "datastore-sql: UNIQUE constraint failed: join_tokens.token");
	query_done(&q);
	TRY(row_put(a->store, TABLE_TOKEN, CELLS(BLOB(hash), INT(in->expires_at)), err));
	out->changed = true;
	if (in->alias == NULL)
		return CODE_OK;
	a->out = &alias;
	TRY(entry_create(a, in->alias, err));
	a->out = out;
	out->entry = alias.entry;
	if (alias.code != CODE_OK && alias.entry == NULL) /* as SPIRE: the token stays */
		return outcome_refuse(a, alias.code, "failed to create join token registration entry: %s",
				      alias.message);
	return CODE_OK;
}
