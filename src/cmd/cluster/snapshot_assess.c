/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/cluster/snapshot_assess.h"

#include "authority/slots.h"
#include "authority/upstream.h"
#include "base/clock.h"
#include "base/gotext.h"
#include "base/gotime.h"
#include "cli/terminal.h"
#include "config/settings.h"
#include "store/view.h"

#include <inttypes.h>
#include <string.h>
#include <sys/param.h>

#define NEW_CA                                                                                                         \
	"a restored server creates a new CA, so every agent needs a new bootstrap bundle, and agents that attested "   \
	"with a join token need a new token"

enum { DEFAULT_MAX_ABSENCE_S = 90 * 24 * 3600 };

/* --- assessing --- */

static int64_t max_absence_s(const struct snapshot_file *file, struct arena *arena)
{
	struct settings settings;
	int64_t ns;

	if (file->config != NULL)
		return file->config->max_absence_s;
	settings = settings_split(file->about.head->node_settings, arena);
	for (const struct shared_setting *at = settings.items; at < settings.items + settings.n; at++) {
		const char *value = at->value + (at->value[0] == '"');

		if (strcmp(at->key, "server.max_absence") == 0 &&
		    go_parse_duration(arena_strndup(arena, value, strcspn(value, "\"")), &ns, NULL) == CODE_OK)
			return ns / GO_SECOND;
	}
	return DEFAULT_MAX_ABSENCE_S;
}

static void choose_node(struct assessment *a, const struct restore_node *node)
{
	const struct snapshot_authorities *authorities = &a->file->authorities;
	int64_t now_s = clock_wall_s();

	a->node = node;
	a->validity = a->ignores_upstream ? validity_without_upstream(authorities, node->id)
					  : validity_of(authorities, node->id);
	if (a->max_absence_s == 0)
		a->validity.hands_over_until_s = 0;
	if (a->validity.expires_s == 0)
		a->ca = CA_NONE;
	else if (now_s + BEGINS_SOON_S < a->validity.begins_s)
		a->ca = CA_FUTURE;
	else if (now_s >= a->validity.expires_s)
		a->ca = now_s < a->validity.hands_over_until_s ? CA_LATE : CA_EXPIRED;
	else
		a->ca = now_s >= a->validity.usable_until_s ? CA_OUTDATED : CA_USABLE;
}

static void add_members(struct assessment *a, struct restore_node *nodes, const char *only_name)
{
	const struct snapshot_authorities *authorities = &a->file->authorities;

	for (size_t i = 0; i < authorities->n_members; i++) {
		const Pb__Member *member = authorities->members[i];
		bool skip = member->removed || (only_name != NULL && strcmp(member->name, only_name) != 0);

		for (size_t k = 0; k < a->n_candidates; k++)
			skip |= strcmp(nodes[k].id, member->node_id) == 0;
		if (!skip)
			nodes[a->n_candidates++] = (struct restore_node){ member->node_id, member->name };
	}
}

static void list_candidates(struct assessment *a, const char *as)
{
	const struct snapshot_file *file = a->file;
	struct restore_node *nodes = arena_alloc(a->arena, (file->authorities.n_members + 1) * sizeof *nodes);

	a->candidates = nodes;
	if (as[0] != '\0') {
		add_members(a, nodes, as);
		return;
	}
	nodes[a->n_candidates++] = (struct restore_node){ file->about.head->node_id, file->about.head->node };
	if (file->config != NULL && file->config->cluster.enabled)
		add_members(a, nodes, file->config->cluster.name);
	add_members(a, nodes, NULL);
}

/* Whether a KeyManager of that name has keys that outlive the node's disk. */
static bool keeps_keys(const char *key_manager)
{
	return key_manager[0] != '\0' && strcmp(key_manager, "disk") != 0 && strcmp(key_manager, "memory") != 0;
}

enum code assessment_make(const struct snapshot_file *file, const char *as, struct arena *arena, struct assessment *out,
			  struct err *err)
{
	struct assessment a = { .file = file, .arena = arena, .keys = KEYS_NOT_INCLUDED };

	a.max_absence_s = max_absence_s(file, arena);
	list_candidates(&a, as);
	if (a.n_candidates == 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "the snapshot has no member named '%s'", as);
	choose_node(&a, &a.candidates[0]);
	if (keeps_keys(file->archive.key_manager)) {
		a.keys = KEYS_IN_KEY_MANAGER;
		a.key_manager = file->archive.key_manager;
	}
	for (size_t i = 0; file->archive.has_keys && i < a.n_candidates; i++) {
		const struct restore_node *node = &a.candidates[i];

		/* During a move to an HSM, the keys that the file lacks are no mismatch. */
		if (a.keys != KEYS_IN_KEY_MANAGER ||
		    validity_key_coverage(&file->authorities, node->id, &file->archive.keys) == COVERS_NEWEST)
			assessment_offer_keys(&a, node, &file->archive.keys, NULL);
	}
	*out = a;
	return CODE_OK;
}

void assessment_offer_keys(struct assessment *a, const struct restore_node *node, const struct key_table *keys,
			   const char *key_manager)
{
	enum key_coverage coverage = validity_key_coverage(&a->file->authorities, node->id, keys);
	struct err why = { 0 };

	if (a->keys >= KEYS_MISMATCH && coverage <= a->coverage)
		return;
	choose_node(a, node);
	a->coverage = coverage;
	a->key_manager = key_manager;
	a->keys = coverage == COVERS_NEWEST ? KEYS_MATCH : KEYS_MISMATCH;
	if (a->keys == KEYS_MATCH)
		return;
	if (validity_check_keys(&a->file->authorities, node->id, keys, &why) == CODE_OK)
		a->mismatch = "the CAs had expired when the snapshot was taken";
	else
		a->mismatch = arena_strdup(a->arena, printable(why.text));
}

void assessment_ignore_upstream(struct assessment *a)
{
	a->ignores_upstream = true;
	choose_node(a, a->node);
}

const char *assessment_as(const struct assessment *a)
{
	return strcmp(a->node->id, a->file->about.head->node_id) == 0 ? NULL : a->node->name;
}

/* --- agents --- */

static const Pb__AgentSvid *newest_svid(const Pb__SnapshotAgent *agent)
{
	return agent->renewed != NULL && agent->renewed->serial[0] != '\0' ? agent->renewed : agent->svid;
}

static bool depends_on_token(const Pb__SnapshotAgent *agent)
{
	return !agent->can_reattest && agent->svid != NULL && agent->svid->serial[0] != '\0';
}

/* Until when the restored node accepts the agent's return, and the agent can verify that node. 0: it cannot return. */
static int64_t return_until_s(const struct assessment *a, const Pb__SnapshotAgent *agent)
{
	const struct agent_record record = { .agent_version = agent->agent_version,
					     .serial = agent->svid->serial,
					     .not_after = newest_svid(agent)->not_after };

	return MIN(agent_return_until(&record, a->max_absence_s),
		   MAX(a->validity.expires_s, a->validity.hands_over_until_s));
}

/* An agent that had missed its renewal was already offline. It may be retired, so it sets no deadline. */
int64_t assessment_agent_deadline(const Pb__SnapshotAgent *agent, int64_t taken_at, int64_t until_s)
{
	const Pb__AgentSvid *svid = newest_svid(agent);

	if (!depends_on_token(agent) || svid->not_after <= taken_at)
		return 0;
	if (svid->not_before > 0 && taken_at > 0 &&
	    svid->not_after - taken_at < (svid->not_after - svid->not_before) / 4)
		return 0;
	return MAX(svid->not_after, until_s);
}

static void add_agent(const struct assessment *a, const Pb__SnapshotAgent *agent, bool new_ca,
		      struct restored_agents *out)
{
	int64_t until_s = new_ca ? 0 : return_until_s(a, agent);
	int64_t deadline_s = assessment_agent_deadline(agent, a->file->about.head->taken_at, until_s);

	out->cannot_return += until_s <= clock_wall_s();
	if (deadline_s != 0 && (out->deadline_s == 0 || deadline_s < out->deadline_s))
		out->deadline_s = deadline_s;
}

enum code assessment_read_agents(const struct assessment *a, bool new_ca, struct restored_agents *out, struct err *err)
{
	OWN_STRUCT(snapshot) in = NULL;
	enum snapshot_kind kind;

	*out = (struct restored_agents){ 0 };
	TRY(snapshot_open(a->file->path, &in, err));
	do {
		OWN_STRUCT(arena) arena = arena_new();
		const Pb__SnapshotAgent *agent;
		struct span bytes;

		TRY(snapshot_next(in, &kind, &bytes, err));
		agent = kind == SNAPSHOT_AGENT ? snapshot_message(kind, bytes, arena) : NULL;
		if (agent != NULL && depends_on_token(agent))
			add_agent(a, agent, new_ca, out);
	} while (kind != SNAPSHOT_END);
	return CODE_OK;
}

const char *assessment_agents_text(const struct restored_agents *agents, struct arena *arena)
{
	if (agents->cannot_return == 0)
		return "0 agents";
	return arena_printf(arena, "%" PRIu64 " %s (such an agent needs a new token once its SVID has expired)",
			    agents->cannot_return, cli_plural(agents->cannot_return, "agent", "agents"));
}

/* --- errors and warnings --- */

static const char *time_text(const struct assessment *a, int64_t time_s)
{
	return go_time_rfc3339(time_s, arena_alloc(a->arena, GO_TIME_MAX));
}

static const char *keys_subject(const struct assessment *a)
{
	if (a->key_manager == NULL)
		return "the keys";
	return arena_printf(a->arena, "the keys in KeyManager \"%s\"", printable(a->key_manager));
}

enum code assessment_check(const struct assessment *a, bool needs_keys, struct err *err)
{
	const enum code rc = CODE_FAILED_PRECONDITION;

	if (a->ca == CA_NONE)
		return err_set(err, rc, "the node had no CA when the snapshot was taken: " NEW_CA);
	if (a->ca == CA_FUTURE)
		return err_set(err, rc,
			       "this machine's clock shows %s, but the CAs in this backup are not valid before %s: "
			       "with this clock, " NEW_CA,
			       time_text(a, clock_wall_s()), time_text(a, a->validity.begins_s));
	if (a->ca == CA_EXPIRED && a->validity.upstream)
		return err_set(err, rc,
			       "the root CA in this backup expired at %s: agents that do not already trust the "
			       "upstream CA's current root need a new bootstrap bundle",
			       time_text(a, a->validity.expires_s));
	if (a->ca == CA_EXPIRED && a->validity.hands_over_until_s != 0)
		return err_set(err, rc, "the CAs in this backup expired at %s, and max_absence ended at %s: " NEW_CA,
			       time_text(a, a->validity.expires_s), time_text(a, a->validity.hands_over_until_s));
	if (a->ca == CA_EXPIRED)
		return err_set(err, rc, "the CAs in this backup expired at %s: " NEW_CA,
			       time_text(a, a->validity.expires_s));
	if (a->validity.upstream || a->keys == KEYS_MATCH)
		return CODE_OK;
	if (a->keys == KEYS_MISMATCH && a->coverage == COVERS_A_CA)
		return err_set(err, rc,
			       "%s do not match the snapshot (%s): a restored server replaces that authority, so SVIDs "
			       "that it signed may be rejected, and their agents must attest again",
			       keys_subject(a), a->mismatch);
	if (a->keys == KEYS_MISMATCH)
		return err_set(err, rc, "%s do not match the snapshot (%s): without the matching keys, " NEW_CA,
			       keys_subject(a), a->mismatch);
	if (!needs_keys)
		return CODE_OK;
	if (a->keys == KEYS_IN_KEY_MANAGER)
		return err_set(err, rc,
			       "the keys were kept by KeyManager \"%s\", but the configured KeyManager does not have "
			       "them: without the keys, " NEW_CA,
			       printable(a->key_manager));
	return err_set(err, rc,
		       "neither the backup nor the configured KeyManager has the keys: without the keys, " NEW_CA);
}

enum code assessment_check_upstream(const struct assessment *a, const struct config *config, struct err *err)
{
	const char *path = config->upstream != NULL ? config->upstream->cert_file : NULL;
	OWN_CERTS chain = { 0 };
	struct err why = { 0 };
	int64_t expires_s;

	if (!a->validity.upstream || path == NULL)
		return CODE_OK;
	if (certs_load(path, &chain, &why) != CODE_OK) {
		terminal_say("Warning: cannot check that the upstream CA belongs to this backup: %s. The server needs "
			     "this file to start",
			     why.text);
		return CODE_OK;
	}
	if (validity_verify_chain(&a->file->authorities, &chain, clock_wall_s(), &why) == CODE_OK)
		return CODE_OK;
	expires_s = cert_time(X509_get0_notAfter(chain.list[0]));
	if (expires_s <= clock_wall_s())
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "the upstream CA in \"%s\" expired at %s, so the server cannot start; issue a new "
			       "intermediate CA from the same root with `" NAME " upstreamauthority renew`",
			       path, time_text(a, expires_s));
	return err_set(err, CODE_FAILED_PRECONDITION,
		       "the upstream CA in \"%s\" does not chain to a root CA of this backup (%s): agents that do not "
		       "already trust its root need a new bootstrap bundle",
		       path, why.text);
}

void assessment_warn_outdated(const struct assessment *a)
{
	if (a->ca == CA_OUTDATED)
		terminal_say("Warning: this backup was usable until %s. If the cluster ran beyond that time, it "
			     "activated CAs that the backup lacks, and agents may need a new token after a restore. In "
			     "that case, prefer a newer backup",
			     time_text(a, a->validity.usable_until_s));
	if (a->ca == CA_LATE)
		terminal_say(
			"Warning: the CAs in this backup expired at %s, so a restored server creates a new CA. If "
			"the cluster was lost before %s, " NAME "-agent and Trefoil partners follow automatically. "
			"Otherwise, use a newer backup. SPIRE's agents and all other clients need the new trust bundle",
			time_text(a, a->validity.expires_s), time_text(a, a->validity.usable_until_s));
}

void assessment_warn(const struct assessment *a)
{
	struct err why = { 0 };

	if (assessment_check(a, false, &why) != CODE_OK)
		terminal_say("Warning: %s", why.text);
	else
		assessment_warn_outdated(a);
}

/* --- printing --- */

static const char *usable_text(const struct assessment *a)
{
	const char *time = time_text(a, a->validity.usable_until_s);
	bool lacks_keys = a->keys != KEYS_MATCH || a->skips_keys;
	const char *condition = a->validity.upstream ? ", given the upstream CA"
				: lacks_keys         ? ", given the matching keys"
						     : "";

	if (a->ca == CA_NONE)
		return "never (the node had no CA)";
	if (a->ca >= CA_OUTDATED && clock_wall_s() < a->validity.hands_over_until_s)
		return arena_printf(a->arena, "%s (the cluster must have been lost by then)", time);
	if (a->ca >= CA_OUTDATED)
		return arena_printf(a->arena, "%s (this time has passed)", time);
	return arena_printf(a->arena, "%s (restores without bootstrapping agents again%s)", time, condition);
}

static const char *keys_text(const struct assessment *a)
{
	OWN_BUF text = { 0 };

	if (a->keys == KEYS_NOT_INCLUDED)
		buf_puts(&text, "not included");
	else if (a->keys == KEYS_IN_KEY_MANAGER)
		buf_printf(&text, "kept by KeyManager \"%s\"", printable(a->key_manager));
	else if (a->keys == KEYS_MISMATCH)
		buf_printf(&text, "do not match: %s", a->mismatch);
	else if (a->ca == CA_EXPIRED)
		buf_printf(&text, "match, but expired at %s", time_text(a, a->validity.expires_s));
	else
		buf_printf(&text, "match, usable until %s", time_text(a, a->validity.usable_until_s));
	if (a->keys >= KEYS_MISMATCH && a->key_manager != NULL)
		buf_printf(&text, "; kept by KeyManager \"%s\"", printable(a->key_manager));
	if (a->keys >= KEYS_MISMATCH && assessment_as(a) != NULL)
		buf_printf(&text, "; of member %s", printable(a->node->name));
	if (a->keys == KEYS_MATCH && a->skips_keys)
		buf_puts(&text, "; not restored");
	if (a->keys != KEYS_MATCH && a->validity.upstream)
		buf_puts(&text, "; not needed with the upstream CA");
	return arena_strdup(a->arena, buf_text(&text));
}

static const char *sum_text(const struct assessment *a)
{
	char *hex = arena_zalloc(a->arena, 2 * ARCHIVE_DIGEST + 1);

	hex_encode(hex, a->file->archive.sum.digest, ARCHIVE_DIGEST);
	return hex;
}

static struct strings needed_files(const struct assessment *a, bool required)
{
	return settings_files(a->file->about.head->node_settings, required, a->arena);
}

static void print_files(struct strings files, const char *purpose, FILE *out)
{
	for (size_t i = 0; i < files.n; i++)
		fprintf(out, "Needs file       : %s (%s)\n", printable(files.items[i]), purpose);
}

void assessment_print(const struct assessment *a, FILE *out)
{
	fprintf(out, "File SHA-256     : %s\n", sum_text(a));
	fprintf(out, "Keys             : %s\n", keys_text(a));
	fprintf(out, "Usable until     : %s\n", usable_text(a));
	if (a->ca != CA_NONE)
		fprintf(out, "CA expiry        : %s%s\n", time_text(a, a->validity.expires_s),
			a->validity.upstream ? " (the upstream root CA)" : "");
	if (a->validity.hands_over_until_s != 0)
		fprintf(out, "Restore before   : %s\n", time_text(a, a->validity.hands_over_until_s));
	print_files(needed_files(a, true), "required", out);
	print_files(needed_files(a, false), "without it, a feature stays off", out);
	for (size_t i = 0; i < a->file->about.head->n_unshared; i++)
		fprintf(out, "Needs setting    : %s (no backup has it)\n", printable(a->file->about.head->unshared[i]));
}

void assessment_print_online(const struct assessment *a, FILE *out)
{
	fprintf(out, "File SHA-256     : %s\n", sum_text(a));
	fprintf(out, "Keys             : not restored (a running cluster keeps its own keys, CAs and agents)\n");
	if (a->keys == KEYS_NOT_RESTORED || a->ca == CA_NONE)
		return;
	fprintf(out, "Usable until     : %s (applies only to an offline restore)\n",
		time_text(a, a->validity.usable_until_s));
	fprintf(out, "CA expiry        : %s (applies only to an offline restore)\n",
		time_text(a, a->validity.expires_s));
}

const char *assessment_json(const struct assessment *a)
{
	static const char *const keys[] = { [KEYS_NOT_RESTORED] = "not_restored",
					    [KEYS_NOT_INCLUDED] = "not_included",
					    [KEYS_IN_KEY_MANAGER] = "key_manager",
					    [KEYS_MISMATCH] = "mismatch",
					    [KEYS_MATCH] = "match" };
	static const char *const states[] = {
		[CA_NONE] = "no_ca", [CA_FUTURE] = "not_yet_valid", [CA_USABLE] = "usable", [CA_OUTDATED] = "outdated",
		[CA_LATE] = "late",  [CA_EXPIRED] = "expired"
	};
	const struct strings required = needed_files(a, true), optional = needed_files(a, false);
	const Pb__SnapshotHead *head = a->file->about.head;
	int64_t before_s = MAX(a->validity.expires_s, a->validity.hands_over_until_s);
	bool has_ca = a->ca != CA_NONE;

	return json_text(
		a->arena, J_STR("sha256", sum_text(a)), J_STR("keys", keys[a->keys]),
		J_IF(a->keys == KEYS_MISMATCH, J_STR("keys_mismatch", a->mismatch)),
		J_IF(a->keys >= KEYS_MISMATCH, J_OPT("keys_member", assessment_as(a))),
		J_STR("key_manager", a->key_manager != NULL ? a->key_manager : ""), J_STR("validity", states[a->ca]),
		J_STR("usable_until", has_ca ? time_text(a, a->validity.usable_until_s) : ""),
		J_STR("expires_at", has_ca ? time_text(a, a->validity.expires_s) : ""),
		J_STR("restore_before", has_ca ? time_text(a, before_s) : ""), J_BOOL("upstream", a->validity.upstream),
		J_STRINGS("required_files", required.items, required.n),
		J_STRINGS("optional_files", optional.items, optional.n),
		J_STRINGS("unshared_settings", head->unshared, head->n_unshared));
}
