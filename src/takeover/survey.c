/* SPDX-License-Identifier: Apache-2.0 */
#include "takeover/survey.h"

#include "base/clock.h"
#include "store/codec.h"

#include <string.h>

OWNABLE_STRUCT(hasher, hasher_free)

struct counting {
	const struct config *config;
	const struct attestation_test *test;
	struct arena *arena;
	struct hasher *hasher;
	struct survey *out;
	const char *first_domain; /* a server makes its own bundle first */
};

/* Agents renew at half of a life, give or take a tenth of that. */
static int64_t least_left_s(int64_t ttl_s)
{
	return ttl_s * 45 / 100;
}

static void note_ttl(struct survey *survey, int64_t ttl_s)
{
	if (least_left_s(ttl_s) < survey->gap_s)
		survey->gap_s = least_left_s(ttl_s);
}

static bool has_attestor(const struct config *config, const char *name)
{
	for (size_t i = 0; i < config->n_plugins; i++) {
		const struct config_plugin *plugin = &config->plugins[i];

		if (plugin->enabled && strcmp(plugin->type, "NodeAttestor") == 0 && strcmp(plugin->name, name) == 0)
			return config_has_plugin(plugin);
	}
	return false;
}

static bool is_group_of(const struct stranded *group, const char *attestor, const char *cause)
{
	return strcmp(group->attestor, attestor) == 0 && (cause == NULL || strcmp(group->cause, cause) == 0);
}

static void strand(struct counting *c, const char *attestor, const char *cause, const Pb__AgentSvid *svid)
{
	int64_t due_s = (svid->not_before + svid->not_after) / 2;
	struct stranded **at = &c->out->stranded;

	while (*at != NULL && !is_group_of(*at, attestor, cause))
		at = &(*at)->next;
	if (*at == NULL) {
		*at = arena_alloc(c->arena, sizeof **at);
		**at = (struct stranded){ .attestor = arena_strdup(c->arena, attestor), .first_due_s = due_s };
		(*at)->cause = cause == NULL ? NULL : arena_strdup(c->arena, cause);
	}
	(*at)->agents++;
	if (due_s < (*at)->first_due_s)
		(*at)->first_due_s = due_s;
}

static void check_reattestation(struct counting *c, const Pb__SnapshotAgent *agent, const Pb__AgentSvid *svid,
				struct arena *arena)
{
	bool available = has_attestor(c->config, agent->attestation_type);
	const char *cause = available ? c->test->problem(c->test->ctx, agent, arena) : NULL;

	if (!available || cause != NULL)
		strand(c, agent->attestation_type, cause, svid);
}

static void count_agent(struct counting *c, const Pb__SnapshotAgent *agent, struct arena *arena)
{
	const Pb__AgentSvid *newest = agent->renewed != NULL ? agent->renewed : agent->svid;

	c->out->agents++;
	c->out->renewed += agent->renewed != NULL;
	if (newest->serial[0] == '\0')
		c->out->banned++;
	else if (newest->not_after <= c->out->now_s)
		c->out->expired++;
	else if (agent->can_reattest)
		check_reattestation(c, agent, newest, arena);
}

static void count_bundle(struct counting *c, const Pb__Bundle *bundle)
{
	if (c->first_domain == NULL)
		c->first_domain = arena_strdup(c->arena, bundle->trust_domain);
	if (strcmp(bundle->trust_domain, c->config->trust_domain) == 0)
		c->out->bundle = message_copy(bundle, c->arena);
	else
		c->out->bundles++;
}

static void count_entry(struct counting *c, const Pb__Entry *entry)
{
	c->out->entries++;
	note_ttl(c->out, entry->x509_svid_ttl > 0 ? entry->x509_svid_ttl : c->config->default_x509_svid_ttl_s);
}

static enum code count(void *ctx, enum snapshot_kind kind, void *message, struct arena *arena, struct err *err __attribute__((unused)))
{
	struct span bytes = message_pack_arena(message, arena);
	struct counting *c = ctx;

	hasher_add(c->hasher, bytes.data, bytes.len);
	if (kind == SNAPSHOT_BUNDLE)
		count_bundle(c, message);
	else if (kind == SNAPSHOT_RELATIONSHIP)
		c->out->relationships++;
	else if (kind == SNAPSHOT_ENTRY)
		count_entry(c, message);
	else if (kind == SNAPSHOT_AGENT)
		count_agent(c, message, arena);
	else if (((const Pb__JoinToken *)message)->expires_at > c->out->now_s)
		c->out->tokens++;
	else
		c->out->expired_tokens++;
	return CODE_OK;
}

enum code survey_take(const struct config *config, struct spire *spire, const char *name,
		      const struct attestation_test *test, struct arena *arena, struct survey *out, struct err *err)
{
	OWN_STRUCT(hasher) hasher = hasher_new();
	struct counting c = { .config = config, .test = test, .arena = arena, .hasher = hasher, .out = out };
	uint8_t digest[32];

	*out = (struct survey){ .now_s = clock_wall_s(), .gap_s = least_left_s(config->agent_ttl_s) };
	hasher_begin(hasher);
	TRY(spire_read(spire, config->trust_domain, &(struct record_sink){ count, &c }, &out->left_out, err));
	hasher_end(hasher, digest);
	out->digest = arena_hex(arena, digest, sizeof digest);
	if (c.first_domain == NULL)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "\"%s\" contains no bundle: no server of %s has used this datastore", name,
			       config->trust_domain);
	/* A datastore has the bundles of those that it federates with, too. */
	if (out->bundle == NULL || (out->entries + out->agents == 0 && strcmp(c.first_domain, config->trust_domain) != 0))
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "\"%s\" belongs to trust domain %s, but the configuration specifies %s; pass the "
			       "matching server's configuration file with -config",
			       name, c.first_domain, config->trust_domain);
	return CODE_OK;
}
