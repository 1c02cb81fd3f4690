/* SPDX-License-Identifier: Apache-2.0 */
/* Unused join tokens in the entries of a snapshot: see snapshot_token.h. */
#include "store/snapshot_token.h"

#include "base/sum.h"
#include "store/codec.h"
#include "store/state.h"

#include <string.h>

#define AGENT "/spire/agent/join_token/"
#define HIDDEN "sha256-"

enum { HIDDEN_LEN = sizeof HIDDEN - 1 + 64 };

/* What stands in the place of a token; NULL: the token. */
typedef const char *swap_fn(void *ctx, const char *token, struct arena *arena);

static bool names_token(struct span entry)
{
	return memmem(entry.data, entry.len, AGENT, strlen(AGENT)) != NULL;
}

bool snapshot_may_hide_in(const char *text)
{
	return strstr(text, AGENT) != NULL;
}

static bool swap(const char **text, swap_fn *other, void *ctx, struct arena *arena)
{
	const char *at = strstr(*text, AGENT), *token = at == NULL ? NULL : at + strlen(AGENT);
	const char *with = token == NULL ? NULL : other(ctx, token, arena);

	if (with == NULL)
		return false;
	*text = arena_printf(arena, "%.*s%s", (int)(token - *text), *text, with);
	return true;
}

static struct span swap_all(struct span bytes, swap_fn *other, void *ctx, struct arena *arena)
{
	Pb__Entry *entry = names_token(bytes) ? message_unpack(&pb__entry__descriptor, bytes, arena) : NULL;
	bool changed = false;

	if (entry == NULL)
		return bytes;
	if (entry->parent_id != NULL)
		changed |= swap(&entry->parent_id->path, other, ctx, arena);
	if (entry->spiffe_id != NULL)
		changed |= swap(&entry->spiffe_id->path, other, ctx, arena);
	for (size_t i = 0; i < entry->n_selectors; i++)
		changed |= swap(&entry->selectors[i]->value, other, ctx, arena);
	return changed ? message_pack_arena(entry, arena) : bytes;
}

static const char *hidden(const char *token, struct arena *arena)
{
	char hex[65];
	uint8_t hash[32];

	store_token_hash(token, hash);
	return arena_printf(arena, HIDDEN "%s", hex_encode(hex, hash, sizeof hash));
}

/* --- hiding --- */

struct hiding {
	struct db *db;
	enum code code;
	struct err *err;
};

static const char *hide(void *ctx, const char *token, struct arena *arena)
{
	struct hiding *h = ctx;
	OWN_QUERY q = { 0 };
	uint8_t hash[32];
	bool unused = false;

	if (h->code != CODE_OK)
		return NULL;
	store_token_hash(token, hash);
	h->code = query_open(h->db, SQL_TOKEN_GET, &q, h->err);
	if (h->code == CODE_OK) {
		query_blob(&q, 1, hash, sizeof hash);
		h->code = query_step(&q, &unused, h->err);
	}
	return unused ? hidden(token, arena) : NULL;
}

enum code snapshot_hide_token(struct db *db, struct span entry, struct arena *arena, struct span *out, struct err *err)
{
	struct hiding h = { db, CODE_OK, err };

	*out = swap_all(entry, hide, &h, arena);
	return h.code;
}

enum code snapshot_hide_token_in(struct db *db, const char *text, struct arena *arena, const char **out,
				 struct err *err)
{
	struct hiding h = { db, CODE_OK, err };

	swap(&text, hide, &h, arena);
	*out = text;
	return h.code;
}

/* --- showing --- */

struct known_token {
	const char *hidden, *token;
};

/* A hash set, because each of a million entries may name the token of its agent. */
struct known_tokens {
	struct known_token *slots; /* open addressing, by `hidden`; at most half are in use */
	size_t n, capacity;
	struct arena *arena;
};

/* Returns the token's slot, or the free slot where it belongs. */
static struct known_token *slot_of(const struct known_tokens *known, const char *hidden_token)
{
	size_t i = sum_add(0, hidden_token, strlen(hidden_token)) % known->capacity;

	while (known->slots[i].hidden != NULL && strcmp(known->slots[i].hidden, hidden_token) != 0)
		i = (i + 1) % known->capacity;
	return &known->slots[i];
}

static void grow(struct known_tokens *known)
{
	const struct known_tokens old = *known;

	known->capacity = 2 * old.capacity + 63;
	known->slots = arena_zalloc(known->arena, known->capacity * sizeof *known->slots);
	for (size_t i = 0; i < old.capacity; i++)
		if (old.slots[i].hidden != NULL)
			*slot_of(known, old.slots[i].hidden) = old.slots[i];
}

static const char *note(void *ctx, const char *token, struct arena *arena)
{
	const char *hidden_token = hidden(token, arena);
	struct known_tokens *known = ctx;
	struct known_token *slot;

	if (2 * known->n >= known->capacity)
		grow(known);
	slot = slot_of(known, hidden_token);
	if (slot->hidden == NULL) {
		slot->hidden = arena_strdup(known->arena, hidden_token);
		slot->token = arena_strdup(known->arena, token);
		known->n++;
	}
	return NULL;
}

struct known_tokens *known_tokens_new(struct arena *arena)
{
	struct known_tokens *known = arena_zalloc(arena, sizeof *known);

	known->arena = arena;
	return known;
}

void known_tokens_add_agent(struct known_tokens *known, const char *id)
{
	OWN_STRUCT(arena) passing = arena_new();

	swap(&id, note, known, passing);
}

void known_tokens_add_entry(struct known_tokens *known, struct span entry)
{
	OWN_STRUCT(arena) passing = arena_new();

	swap_all(entry, note, known, passing);
}

enum code known_tokens_read(struct db *db, struct arena *arena, struct known_tokens **out, struct err *err)
{
	struct known_tokens *known = known_tokens_new(arena);
	OWN_QUERY agents = { 0 };
	OWN_QUERY entries = { 0 };
	bool row;

	TRY(query_open(db, SQL_AGENT_ALL, &agents, err));
	query_int(&agents, 1, 0);
	for (;;) {
		TRY(query_step(&agents, &row, err));
		if (!row)
			break;
		known_tokens_add_agent(known, column_text(&agents, 0));
	}
	TRY(query_open(db, SQL_ENTRY_ALL, &entries, err));
	query_int(&entries, 1, 0);
	for (;;) {
		TRY(query_step(&entries, &row, err));
		if (!row)
			break;
		known_tokens_add_entry(known, column_blob(&entries, 2));
	}
	*out = known;
	return CODE_OK;
}

bool snapshot_hides_token(struct span entry)
{
	return memmem(entry.data, entry.len, AGENT HIDDEN, strlen(AGENT HIDDEN)) != NULL;
}

static const char *show(void *ctx, const char *token, struct arena *arena __attribute__((unused)))
{
	const struct known_tokens *known = ctx;

	return known->n > 0 && strlen(token) == HIDDEN_LEN ? slot_of(known, token)->token : NULL;
}

struct span snapshot_show_token(const struct known_tokens *known, struct span entry, struct arena *arena)
{
	return swap_all(entry, show, (void *)known, arena);
}
