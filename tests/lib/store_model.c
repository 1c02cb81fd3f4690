/* SPDX-License-Identifier: Apache-2.0 */
/* The model: what it does with random commands, and that the store answers the same. See store_model.h. */
#include "lib/store_model.h"
#include "proto/pb.h"

#include "store/codec.h"

static uint64_t random_state;

void model_seed(uint64_t seed)
{
	random_state = seed;
}

uint64_t model_any(uint64_t n)
{
	random_state ^= random_state << 13;
	random_state ^= random_state >> 7;
	random_state ^= random_state << 17;
	return (random_state >> 11) % n;
}

/* --- what there is to choose from --- */

const char *model_agent_path(unsigned n)
{
	static const char *const paths[AGENTS] = { "/spire/agent/t/0",          "/spire/agent/t/1",
						   "/spire/agent/t/2",          "/spire/agent/t/3",
						   "/spire/agent/join_token/4", "/spire/agent/join_token/5" };

	return paths[n];
}

const char *model_domain(unsigned n)
{
	static const char *const names[DOMAINS] = { "d0.test", "d1.test", "d2.test", "d3.test" };

	return names[n];
}

const char *model_name_path(struct model *m)
{
	return arena_printf(m->arena, "/n%d", (int)model_any(NAMES));
}

const char *model_parent_path(struct model *m)
{
	switch (model_any(6)) {
	case 0:
		return "/spire/server";
	case 1:
	case 2:
		return model_agent_path((unsigned)model_any(AGENTS));
	default:
		return model_name_path(m);
	}
}

Pb__Selector **model_selectors(struct model *m, unsigned least, size_t *n)
{
	static const char *const all[] = {
		"t:a ", "t:b ", "t:c ", "u:a ", "u:b:c ", "spiffe_id:spiffe://example.org/spire/agent/join_token/4 "
	};
	char text[256] = "";
	unsigned count = least + (unsigned)model_any(3);

	for (unsigned i = 0; i < count; i++)
		strcat(text, all[model_any(model_any(4) == 0 ? 6 : 5)]);
	return state_selectors(&m->s, text, n);
}

static const char **some_domains(struct model *m, size_t *n)
{
	const char **out = arena_alloc(m->arena, 3 * sizeof *out);

	*n = model_any(4) == 0 ? model_any(4) : 0;
	for (size_t i = 0; i < *n; i++)
		out[i] = model_any(5) == 0 ? "none.test" : model_domain((unsigned)model_any(DOMAINS));
	return out;
}

static Pb__Entry *random_entry(struct model *m, const char *id)
{
	Pb__Entry *e = state_entry(&m->s, id, model_parent_path(m), model_name_path(m), "t:a");

	e->selectors = model_selectors(m, 1, &e->n_selectors);
	e->federates_with = some_domains(m, &e->n_federates_with);
	e->admin = model_any(8) == 0;
	e->downstream = model_any(8) == 0;
	e->hint = model_any(4) == 0 ? "h" : "";
	e->x509_svid_ttl = (int32_t)model_any(20) - 1;
	e->expires_at = model_any(4) == 0 ? (int64_t)model_any(2000000) : 0;
	e->store_svid = model_any(8) == 0;
	return e;
}

static const char *some_id(struct model *m)
{
	if (m->n_entries == 0 || model_any(20) == 0)
		return arena_printf(m->arena, "e%d", (int)model_any(50));
	return m->entries[model_any(m->n_entries)]->id;
}

/* --- the model --- */

static bool same_selector(const Pb__Selector *a, const Pb__Selector *b)
{
	return strcmp(a->type, b->type) == 0 && strcmp(a->value, b->value) == 0;
}

bool model_has_selector(Pb__Selector *const *set, size_t n, const Pb__Selector *one)
{
	for (size_t i = 0; i < n; i++)
		if (same_selector(set[i], one))
			return true;
	return false;
}

bool model_subset(Pb__Selector *const *a, size_t n_a, Pb__Selector *const *b, size_t n_b)
{
	for (size_t i = 0; i < n_a; i++)
		if (!model_has_selector(b, n_b, a[i]))
			return false;
	return true;
}

static bool same_id(const Pb__SPIFFEID *a, const Pb__SPIFFEID *b)
{
	return strcmp(a->path, b->path) == 0;
}

static size_t find(const struct model *m, const char *id)
{
	size_t i = 0;

	while (i < m->n_entries && strcmp(m->entries[i]->id, id) != 0)
		i++;
	return i;
}

static const char *bad_sets(struct model *m, const Pb__Entry *e, enum code *code, bool update)
{
	for (int turn = 0; turn < 2; turn++) {
		if ((turn == 0) != update)
			for (size_t i = 0; i < e->n_federates_with; i++) {
				bool known = false;

				for (unsigned d = 0; d < DOMAINS; d++)
					known |= m->bundles[d] != NULL &&
						 strcmp(model_domain(d), e->federates_with[i]) == 0;
				if (known)
					continue;
				*code = CODE_INTERNAL;
				return "unable to find federated bundle"; /* the first in order of names: only the
									     beginning is compared */
			}
		else
			for (size_t i = 0; i < e->n_selectors; i++)
				if (model_has_selector(e->selectors, i, e->selectors[i])) {
					*code = CODE_ALREADY_EXISTS;
					return "datastore-sql: UNIQUE constraint failed: selectors";
				}
	}
	return NULL;
}

static bool mixed_types(const Pb__Entry *e)
{
	for (size_t i = 1; i < e->n_selectors; i++)
		if (strcmp(e->selectors[i]->type, e->selectors[0]->type) != 0)
			return e->store_svid;
	return false;
}

static void keep_domains_in_order(Pb__Entry *e)
{
	size_t n = 0;

	for (size_t i = 0; i < e->n_federates_with; i++)
		for (size_t k = i + 1; k < e->n_federates_with; k++)
			if (strcmp(e->federates_with[i], e->federates_with[k]) > 0) {
				const char *swap = e->federates_with[i];

				e->federates_with[i] = e->federates_with[k];
				e->federates_with[k] = swap;
			}
	for (size_t i = 0; i < e->n_federates_with; i++)
		if (n == 0 || strcmp(e->federates_with[n - 1], e->federates_with[i]) != 0)
			e->federates_with[n++] = e->federates_with[i];
	e->n_federates_with = n;
}

static void expect(const Pb__Outcome *out, enum code code, const char *message)
{
	if (out->code != (int)code || strncmp(out->message, message, strlen(message)) != 0) {
		print_error("got %s '%s', expected %s '%s'\n", code_name(out->code), out->message, code_name(code),
			    message);
		fail();
	}
}

void model_check_same(const void *got, const void *want)
{
	OWN_BUF a = { 0 }, b = { 0 };

	pb_encode(got, &a);
	pb_encode(want, &b);
	assert_int_equal(a.len, b.len);
	assert_memory_equal(a.data, b.data, a.len);
}

static void do_create(struct model *m)
{
	Pb__Entry *e = random_entry(m, model_any(10) == 0 ? some_id(m) : arena_printf(m->arena, "e%d", (int)m->ids++));
	Pb__Outcome *out;
	const char *bad = NULL;
	enum code code = CODE_OK;

	if (m->n_entries == ENTRIES)
		return;
	out = state_create(&m->s, e);
	if (mixed_types(e))
		return expect(out, CODE_INVALID_ARGUMENT,
			      "datastore-validation: invalid registration entry: selector types");
	if (e->x509_svid_ttl < 0)
		return expect(out, CODE_INVALID_ARGUMENT,
			      "datastore-validation: invalid registration entry: X509SvidTtl");
	for (size_t i = 0; i < m->n_entries; i++) {
		const Pb__Entry *o = m->entries[i];

		if (!same_id(o->spiffe_id, e->spiffe_id) || !same_id(o->parent_id, e->parent_id) ||
		    !model_subset(o->selectors, o->n_selectors, e->selectors, e->n_selectors) ||
		    !model_subset(e->selectors, e->n_selectors, o->selectors, o->n_selectors))
			continue;
		expect(out, CODE_ALREADY_EXISTS, "similar entry already exists");
		/* several may be similar after updates: it is one of them */
		assert_true(find(m, out->entry->id) < m->n_entries);
		model_check_same(out->entry, m->entries[find(m, out->entry->id)]);
		return;
	}
	if (find(m, e->id) < m->n_entries)
		return expect(out, CODE_ALREADY_EXISTS,
			      "datastore-sql: UNIQUE constraint failed: registered_entries.entry_id");
	bad = bad_sets(m, e, &code, false);
	expect(out, code, bad != NULL ? bad : "");
	if (bad != NULL)
		return;
	e->created_at = (m->s.now_ms + 500) / 1000;
	keep_domains_in_order(e);
	m->entries[m->n_entries++] = message_copy(e, m->arena);
}

static void do_update(struct model *m)
{
	Pb__EntryUpdate message = PB__ENTRY_UPDATE__INIT;
	Pb__EntryMask mask = PB__ENTRY_MASK__INIT;
	Pb__Entry *in = random_entry(m, some_id(m)), *e;
	size_t at = find(m, in->id);
	Pb__Outcome *out;
	const char *bad;
	enum code code = CODE_OK;
	bool all = model_any(4) == 0;

	mask.parent_id = model_any(2), mask.spiffe_id = model_any(2), mask.selectors = model_any(2);
	mask.federates_with = model_any(2), mask.hint = model_any(2), mask.admin = model_any(2);
	mask.downstream = model_any(2), mask.x509_svid_ttl = model_any(2), mask.store_svid = model_any(2);
	mask.expires_at = model_any(2);
	message.entry = in;
	message.mask = all ? NULL : &mask;
	out = state_do(&m->s, PB__COMMAND__KIND_ENTRY_UPDATE, &message);
	if ((all || mask.x509_svid_ttl) && in->x509_svid_ttl < 0)
		return expect(out, CODE_INVALID_ARGUMENT,
			      "datastore-validation: invalid registration entry: X509SvidTtl");
	if (at == m->n_entries)
		return expect(out, CODE_NOT_FOUND, "failed to update entry");
	e = message_copy(m->entries[at], m->arena);
#define MERGE(field)                                                                                                   \
	if (all || mask.field)                                                                                         \
	e->field = in->field
	MERGE(parent_id);
	MERGE(spiffe_id);
	MERGE(selectors);
	if (all || mask.selectors)
		e->n_selectors = in->n_selectors;
	MERGE(federates_with);
	if (all || mask.federates_with)
		e->n_federates_with = in->n_federates_with;
	MERGE(hint);
	MERGE(admin);
	MERGE(downstream);
	MERGE(x509_svid_ttl);
	MERGE(store_svid);
	MERGE(expires_at);
	if (mixed_types(e))
		return expect(out, CODE_INVALID_ARGUMENT,
			      "datastore-validation: invalid registration entry: selector types");
	bad = bad_sets(m, e, &code, true);
	expect(out, code, bad != NULL ? bad : "");
	if (bad != NULL)
		return;
	keep_domains_in_order(e);
	e->revision_number++;
	m->entries[at] = message_copy(e, m->arena);
}

static void forget(struct model *m, size_t at)
{
	memmove(&m->entries[at], &m->entries[at + 1], (--m->n_entries - at) * sizeof(void *));
}

void model_delete(struct model *m, const char *id)
{
	Pb__EntryDelete message = PB__ENTRY_DELETE__INIT;
	size_t at = find(m, id);

	message.id = id;
	expect(state_do(&m->s, PB__COMMAND__KIND_ENTRY_DELETE, &message), at < m->n_entries ? CODE_OK : CODE_NOT_FOUND,
	       "");
	if (at < m->n_entries)
		forget(m, at);
}

static void do_delete(struct model *m)
{
	model_delete(m, some_id(m));
}

static void do_prune(struct model *m)
{
	Pb__EntryPrune message = PB__ENTRY_PRUNE__INIT;
	uint32_t n = 0;

	message.before = (int64_t)model_any(400000);
	for (size_t i = 0; i < m->n_entries;)
		if (m->entries[i]->expires_at != 0 && m->entries[i]->expires_at < message.before)
			forget(m, i), n++;
		else
			i++;
	assert_int_equal(state_do(&m->s, PB__COMMAND__KIND_ENTRY_PRUNE, &message)->count, n);
}

const char *model_id(struct model *m, const char *path)
{
	return arena_printf(m->arena, "spiffe://example.org%s", path);
}

static void do_attest(struct model *m)
{
	unsigned n = (unsigned)model_any(AGENTS);
	struct model_agent *agent = &m->agents[n];
	Pb__AgentAttest message = PB__AGENT_ATTEST__INIT;
	Pb__AgentSvid svid = PB__AGENT_SVID__INIT;
	uint8_t hash[32];
	unsigned token = (unsigned)model_any(TOKENS);
	bool with_token = model_any(3) == 0, new;
	Pb__Outcome *out;

	message.id = model_id(m, model_agent_path(n));
	message.attestation_type = n >= 4 ? "join_token" : "t";
	svid.serial = arena_printf(m->arena, "%d", (int)++m->serials);
	svid.not_after = m->s.now_ms / 2000 + (int64_t)model_any((uint64_t)m->s.now_ms / 1000);
	message.svid = &svid;
	message.can_reattest = model_any(2);
	message.must_be_new = model_any(4) == 0;
	message.selectors = model_selectors(m, 0, &message.n_selectors);
	if (with_token) {
		store_token_hash(arena_printf(m->arena, "token%u", token), hash);
		message.token_hash = (ProtobufCBinaryData){ 32, hash };
	}
	out = state_do(&m->s, PB__COMMAND__KIND_AGENT_ATTEST, &message);
	if (with_token) {
		int64_t expires_at = m->tokens[token];

		if (expires_at == 0)
			return expect(out, CODE_INVALID_ARGUMENT,
				      "failed to attest: join token does not exist or has already been used");
		m->tokens[token] = 0;
		if (expires_at * 1000 < m->s.now_ms)
			return expect(out, CODE_INVALID_ARGUMENT, "join token expired");
	}
	if (agent->there && message.must_be_new)
		return expect(out, CODE_PERMISSION_DENIED, "nodeattestor(");
	if (agent->there && agent->banned)
		return expect(out, CODE_PERMISSION_DENIED, "failed to attest: agent is banned");
	expect(out, CODE_OK, "");
	new = !agent->there;
	if (new)
		*agent = (struct model_agent){ .order = ++m->orders, .join_token = n >= 4 };
	agent->there = true;
	agent->incarnation++;
	agent->can_reattest = message.can_reattest;
	snprintf(agent->serial, sizeof agent->serial, "%s", svid.serial);
	agent->new_serial[0] = '\0';
	agent->not_after = svid.not_after;
	agent->selectors = message.selectors;
	agent->n_selectors = message.n_selectors;
}

static void do_renew(struct model *m)
{
	unsigned n = (unsigned)model_any(AGENTS);
	struct model_agent *agent = &m->agents[n];
	Pb__AgentRenew message = PB__AGENT_RENEW__INIT;
	Pb__AgentSvid svid = PB__AGENT_SVID__INIT;
	Pb__Outcome *out;

	message.id = model_id(m, model_agent_path(n));
	message.presented = model_any(3) == 0 ? agent->new_serial : model_any(5) == 0 ? "7777777" : agent->serial;
	svid.serial = arena_printf(m->arena, "%d", (int)++m->serials);
	svid.not_after = m->s.now_ms / 2000 + (int64_t)model_any((uint64_t)m->s.now_ms / 1000);
	message.svid = &svid;
	out = state_do(&m->s, PB__COMMAND__KIND_AGENT_RENEW, &message);
	if (!agent->there)
		return expect(out, CODE_NOT_FOUND, "agent not found");
	if (agent->banned)
		return expect(out, CODE_PERMISSION_DENIED, "agent is banned");
	if (agent->can_reattest)
		return expect(out, CODE_PERMISSION_DENIED, "agent must reattest instead of renew");
	if (message.presented[0] == '\0' ||
	    (strcmp(message.presented, agent->serial) != 0 && strcmp(message.presented, agent->new_serial) != 0))
		return expect(out, CODE_PERMISSION_DENIED, "agent is not active");
	if (strcmp(message.presented, agent->new_serial) == 0) {
		memcpy(agent->serial, agent->new_serial, sizeof agent->serial);
		agent->not_after = agent->new_not_after;
	}
	snprintf(agent->new_serial, sizeof agent->new_serial, "%s", svid.serial);
	agent->new_not_after = svid.not_after;
	expect(out, CODE_OK, "");
}

static void do_activate(struct model *m)
{
	unsigned n = (unsigned)model_any(AGENTS);
	struct model_agent *agent = &m->agents[n];
	Pb__AgentActivate message = PB__AGENT_ACTIVATE__INIT;
	Pb__Outcome *out;

	message.id = model_id(m, model_agent_path(n));
	message.serial = model_any(3) == 0 ? agent->serial : agent->new_serial;
	out = state_do(&m->s, PB__COMMAND__KIND_AGENT_ACTIVATE, &message);
	if (!agent->there)
		return expect(out, CODE_NOT_FOUND, "agent not found");
	if (agent->banned)
		return expect(out, CODE_PERMISSION_DENIED, "agent is banned");
	if (message.serial[0] == '\0')
		return expect(out, CODE_PERMISSION_DENIED, "agent is not active");
	expect(out, CODE_OK, "");
	if (strcmp(message.serial, agent->new_serial) == 0) {
		memcpy(agent->serial, agent->new_serial, sizeof agent->serial);
		agent->not_after = agent->new_not_after;
		agent->new_serial[0] = '\0';
	}
}

static const char *some_serial(struct model *m, const struct model_agent *agent)
{
	switch (model_any(4)) {
	case 0:
		return "7777777";
	case 1:
		return arena_printf(m->arena, "%d", (int)++m->serials);
	case 2:
		return agent->new_serial;
	default:
		return agent->serial;
	}
}

static void do_replay(struct model *m)
{
	unsigned n = (unsigned)model_any(AGENTS);
	struct model_agent *agent = &m->agents[n];
	Pb__AgentReplay message = PB__AGENT_REPLAY__INIT;
	Pb__AgentSvid current = PB__AGENT_SVID__INIT, renewed = PB__AGENT_SVID__INIT;
	Pb__Outcome *out;

	message.id = model_id(m, model_agent_path(n));
	message.incarnation = agent->incarnation + (model_any(4) == 0);
	message.parent = arena_strdup(m->arena, some_serial(m, agent));
	current.serial = arena_strdup(m->arena, some_serial(m, agent));
	current.not_after = renewed.not_after = (int64_t)model_any(300000);
	renewed.serial = arena_printf(m->arena, "%d", (int)++m->serials);
	message.current = model_any(2) && current.serial[0] != '\0' ? &current : NULL;
	message.renewed = model_any(2) ? &renewed : NULL;
	out = state_do(&m->s, PB__COMMAND__KIND_AGENT_REPLAY, &message);
	if (!agent->there)
		return expect(out, CODE_NOT_FOUND, "agent not found");
	if (agent->banned)
		return expect(out, CODE_PERMISSION_DENIED, "agent is banned");
	if (message.incarnation != agent->incarnation)
		return expect(out, CODE_FAILED_PRECONDITION, "agent has attested again");
	if (message.current != NULL && message.renewed == NULL && agent->new_serial[0] == '\0' &&
	    strcmp(current.serial, agent->serial) == 0)
		return expect(out, CODE_OK, "");
	if (message.parent[0] == '\0' ||
	    (strcmp(message.parent, agent->serial) != 0 && strcmp(message.parent, agent->new_serial) != 0))
		return expect(out, CODE_PERMISSION_DENIED, "agent has since renewed on another node");
	if (strcmp(message.parent, agent->new_serial) == 0) {
		memcpy(agent->serial, agent->new_serial, sizeof agent->serial);
		agent->not_after = agent->new_not_after;
		agent->new_serial[0] = '\0';
	}
	if (message.current != NULL) {
		snprintf(agent->serial, sizeof agent->serial, "%s", current.serial);
		agent->not_after = current.not_after;
		agent->new_serial[0] = '\0';
	}
	if (message.renewed != NULL) {
		snprintf(agent->new_serial, sizeof agent->new_serial, "%s", renewed.serial);
		agent->new_not_after = renewed.not_after;
	}
	expect(out, CODE_OK, "");
}

static void do_ban(struct model *m)
{
	unsigned n = (unsigned)model_any(AGENTS);
	Pb__AgentBan message = PB__AGENT_BAN__INIT;

	message.id = model_id(m, model_agent_path(n));
	expect(state_do(&m->s, PB__COMMAND__KIND_AGENT_BAN, &message), m->agents[n].there ? CODE_OK : CODE_NOT_FOUND,
	       "");
	if (m->agents[n].there) {
		m->agents[n].banned = true;
		m->agents[n].serial[0] = m->agents[n].new_serial[0] = '\0';
	}
}

static void agent_gone(struct model *m, unsigned n)
{
	m->agents[n].there = false;
	for (size_t i = 0; m->agents[n].join_token && i < m->n_entries;) {
		const Pb__Entry *e = m->entries[i];

		if (strcmp(e->parent_id->path, model_agent_path(n)) == 0 && e->n_selectors == 1 &&
		    strcmp(e->selectors[0]->type, "spiffe_id") == 0 &&
		    strcmp(e->selectors[0]->value, model_id(m, model_agent_path(n))) == 0)
			forget(m, i);
		else
			i++;
	}
	m->agents[n] = (struct model_agent){ 0 };
}

static void do_evict(struct model *m)
{
	unsigned n = (unsigned)model_any(AGENTS);
	Pb__AgentDelete message = PB__AGENT_DELETE__INIT;

	message.id = model_id(m, model_agent_path(n));
	expect(state_do(&m->s, PB__COMMAND__KIND_AGENT_DELETE, &message), m->agents[n].there ? CODE_OK : CODE_NOT_FOUND,
	       "");
	if (m->agents[n].there)
		agent_gone(m, n);
}

static bool ended_before(const struct model *m, unsigned a, unsigned b)
{
	int64_t between = m->agents[a].not_after - m->agents[b].not_after;

	return between != 0 ? between < 0 : strcmp(model_agent_path(a), model_agent_path(b)) < 0;
}

/* Who goes first; AGENTS: none. */
static unsigned next_expired(const struct model *m, const Pb__AgentPrune *message)
{
	unsigned first = AGENTS;

	for (unsigned i = 0; i < AGENTS; i++) {
		const struct model_agent *agent = &m->agents[i];

		if (agent->there && !agent->banned && agent->not_after < message->before &&
		    (agent->can_reattest || message->tofu) && (first == AGENTS || ended_before(m, i, first)))
			first = i;
	}
	return first;
}

static void do_agent_prune(struct model *m)
{
	Pb__AgentPrune message = PB__AGENT_PRUNE__INIT;
	uint32_t n = 0;

	message.before = (int64_t)model_any(300000);
	message.tofu = model_any(2);
	message.limit = model_any(2) ? 100 : 1 + (uint32_t)model_any(3);
	for (unsigned i; n < message.limit && (i = next_expired(m, &message)) < AGENTS; n++)
		agent_gone(m, i);
	assert_int_equal(state_do(&m->s, PB__COMMAND__KIND_AGENT_PRUNE, &message)->count, n);
}

static void do_token(struct model *m)
{
	unsigned n = (unsigned)model_any(TOKENS);
	Pb__TokenCreate message = PB__TOKEN_CREATE__INIT;
	uint8_t hash[32];

	store_token_hash(arena_printf(m->arena, "token%u", n), hash);
	message.hash = (ProtobufCBinaryData){ 32, hash };
	message.expires_at = 1 + (int64_t)model_any(2000000);
	expect(state_do(&m->s, PB__COMMAND__KIND_TOKEN_CREATE, &message), m->tokens[n] == 0 ? CODE_OK : CODE_INTERNAL,
	       m->tokens[n] == 0 ? "" : "datastore-sql: UNIQUE constraint failed: join_tokens.token");
	if (m->tokens[n] == 0)
		m->tokens[n] = message.expires_at;
}

static void do_bundle_set(struct model *m)
{
	unsigned n = (unsigned)model_any(DOMAINS);
	Pb__BundleSet message = PB__BUNDLE_SET__INIT;
	Pb__Bundle bundle = PB__BUNDLE__INIT;

	bundle.trust_domain = model_domain(n);
	bundle.refresh_hint = (int64_t)model_any(100);
	message.bundle = &bundle;
	expect(state_do(&m->s, PB__COMMAND__KIND_BUNDLE_SET, &message), CODE_OK, "");
	m->bundles[n] = message_copy(&bundle, m->arena);
}

bool model_federates(const Pb__Entry *e, const char *td)
{
	for (size_t i = 0; i < e->n_federates_with; i++)
		if (strcmp(e->federates_with[i], td) == 0)
			return true;
	return false;
}

static void do_bundle_delete(struct model *m)
{
	unsigned n = (unsigned)model_any(DOMAINS);
	Pb__BundleDelete message = PB__BUNDLE_DELETE__INIT;
	Pb__Outcome *out;
	unsigned count = 0;

	message.trust_domain = model_domain(n);
	message.mode = (Pb__BundleDelete__Mode)model_any(3);
	out = state_do(&m->s, PB__COMMAND__KIND_BUNDLE_DELETE, &message);
	if (m->bundles[n] == NULL)
		return expect(out, CODE_NOT_FOUND, "bundle not found");
	for (size_t i = 0; i < m->n_entries; i++)
		count += model_federates(m->entries[i], model_domain(n));
	if (count > 0 && message.mode == PB__BUNDLE_DELETE__MODE__RESTRICT)
		return expect(
			out, CODE_FAILED_PRECONDITION,
			arena_printf(m->arena,
				     "datastore-sql: cannot delete bundle; federated with %u registration entries",
				     count));
	expect(out, CODE_OK, "");
	m->bundles[n] = NULL;
	for (size_t i = 0; i < m->n_entries;) {
		Pb__Entry *e = m->entries[i];
		size_t kept = 0;

		if (model_federates(e, model_domain(n)) && message.mode == PB__BUNDLE_DELETE__MODE__DELETE) {
			forget(m, i);
			continue;
		}
		for (size_t k = 0; k < e->n_federates_with; k++)
			if (strcmp(e->federates_with[k], model_domain(n)) != 0)
				e->federates_with[kept++] = e->federates_with[k];
		e->n_federates_with = kept;
		i++;
	}
}

void model_step(struct model *m)
{
	static void (*const often[])(struct model *) = { do_create, do_create, do_create, do_create,
							 do_update, do_update, do_delete };
	static void (*const seldom[])(struct model *) = { do_attest,        do_attest,      do_renew,      do_activate,
							  do_ban,           do_evict,       do_token,      do_prune,
							  do_bundle_delete, do_agent_prune, do_bundle_set, do_attest,
							  do_activate,      do_bundle_set,  do_replay };

	m->s.now_ms += (int64_t)model_any(100000);
	if (model_any(2))
		often[model_any(sizeof often / sizeof often[0])](m);
	else
		seldom[model_any(sizeof seldom / sizeof seldom[0])](m);
}
