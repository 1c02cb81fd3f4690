/* SPDX-License-Identifier: Apache-2.0 */
/* Each entry with the SPIFFE ID has a chain of its own, which goes up parent by parent to an attested agent, and then
 * checks the other conditions. A chain stops at its first broken link. A role filters the server's answers, so a
 * missing entry or agent breaks a chain only if the caller's roles would show it. */
#include "cmd/explain/explain_chain.h"

#include "base/clock.h"
#include "base/gotext.h"
#include "base/gotime.h"
#include "bundle/bundle_facts.h"
#include "cli/terminal.h"
#include "cmd/agent_names.h"
#include "cmd/explain/chain_steps.h"
#include "cmd/explain/explain_certificates.h"
#include "cmd/explain/explain_history.h"
#include "cmd/explain/explain_selectors.h"
#include "cmd/explain/refusals.h"
#include "cmd/input/convert.h"
#include "cmd/input/entry_set.h"
#include "registrar/registrar.h"
#include "store/codec.h"

#include "store/object.h"

#include <ctype.h>
#include <inttypes.h>
#include <string.h>

enum { PROGRESS_STEP = 200 };

/* SPIRE lacks some calls, and a role can lack the permission. */
static bool is_unavailable(enum code rc)
{
	return rc == CODE_UNIMPLEMENTED || rc == CODE_PERMISSION_DENIED;
}

/* --- bundles of other trust domains --- */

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

/* Reports when the bundle was last refreshed, and any failure since. SPIRE lacks the call. */
static enum code look_at_refresh(struct chain *chain, const char *td, bool is_one_of_many, struct err *err)
{
	const Pb__ClusterFederation *looks;
	char time[GO_TIME_MAX];
	OWN_BUF text = { 0 };
	enum code rc = lookup_federation(chain->lookups, td, is_one_of_many, &looks, err);

	if (is_unavailable(rc))
		return CODE_OK;
	TRY(rc);
	if (!looks->related && looks->has_bundle && looks->problem[0] != '\0') {
		SAY(chain, LINK_NOTE, "the federation with %s is %s: %s", td, looks->state, looks->problem);
		ADVISE(chain, "%s", looks->remedy);
	}
	if (!looks->related)
		return CODE_OK;
	buf_printf(&text, "the bundle of %s ", td);
	put_current(&text, looks);
	buf_puts(&text, "; ");
	put_next(&text, looks);
	if (looks->failed_at != 0)
		buf_printf(&text, ". Every refresh since %s has failed: %s",
			   go_time_utc(looks->failing_since / 1000, time), looks->error);
	SAY(chain, looks->failed_at != 0 || looks->current_at == 0 || looks->problem[0] != '\0' ? LINK_NOTE : LINK_OK,
	    "%s", buf_text(&text));
	chain->steps[chain->n - 1].refresh = looks;
	if (looks->remedy[0] != '\0')
		ADVISE(chain, "The state is %s. %s", looks->state, looks->remedy);
	else if (looks->failed_at != 0)
		ADVISE(chain,
		       "After you fix the cause, run `" NAME " federation refresh -id %s` to refresh immediately", td);
	return CODE_OK;
}

/* A missing bundle does not prevent the SVID, so the steps are at most notes. */
static enum code look_at_federation(struct chain *chain, const Pb__Entry *entry, struct err *err)
{
	bool has_many = entry->n_federates_with >= LOOKUP_MANY;

	for (size_t i = 0; i < entry->n_federates_with; i++) {
		const char *td = entry->federates_with[i];
		const Pb__Bundle *bundle;
		enum code rc;

		check_part(chain, EXPLAIN_BUNDLE, td, NULL);
		if (!roles_see(chain->roles, PERMIT_FEDERATION_READ, td)) {
			SAY(chain, LINK_NOTE, "%s cannot see the bundle of %s",
			    caller_roles_text(chain->roles, chain->cli->arena), td);
			continue;
		}
		rc = lookup_bundle(chain->lookups, td, has_many, &bundle, err);
		if (rc == CODE_NOT_FOUND) {
			SAY(chain, LINK_NOTE,
			    "the bundle of %s is missing, so the workload cannot verify that trust domain", td);
			ADVISE(chain, "Add the bundle with `" NAME " bundle set` or `" NAME " federation create`");
		} else if (rc != CODE_OK) {
			return rc;
		} else if (bundle->n_x509_authorities == 0) {
			SAY(chain, LINK_NOTE, "the bundle of %s has no X.509 authority", td);
		} else if (bundle_facts(bundle, td, NULL, chain->cli->arena).expires_at_s <= clock_wall_s()) {
			SAY(chain, LINK_NOTE, "all CAs in the bundle of %s have expired", td);
		} else {
			SAY(chain, LINK_OK, "the bundle of %s is present, with %zu X.509 and %zu JWT authorities", td,
			    bundle->n_x509_authorities, bundle->n_jwt_authorities);
		}
		TRY(look_at_refresh(chain, td, has_many, err));
	}
	return CODE_OK;
}

/* Checks whether this server can sign. A single server needs no leader, and SPIRE lacks the call. */
static enum code look_at_signer(struct chain *chain, const Pb__Entry *entry, struct err *err)
{
	Pb__ClusterStatusRequest request = PB__CLUSTER_STATUS_REQUEST__INIT;
	Pb__ClusterStatus *status;
	enum code rc;

	request.path = entry->spiffe_id->path;
	rc = lookup_call(chain->lookups, RPC(Status, &request, &status), err);
	if (is_unavailable(rc) || rc == CODE_FAILED_PRECONDITION)
		return CODE_OK;
	if (rc != CODE_OK)
		return rc;
	check_part(chain, EXPLAIN_SERVER, status->node, NULL);
	if (status->path_closed)
		SAY(chain, LINK_BROKEN,
		    "this server (%s) has no contact with a leader, and fail_closed covers this path", status->node);
	else if (status->quorum)
		SAY(chain, LINK_OK, "this server (%s) has contact with the leader and can sign", status->node);
	else if (status->signing_budget_s > 0)
		SAY(chain, LINK_NOTE,
		    "this server (%s) has no contact with a leader; it can sign for another %" PRId64 " s",
		    status->node, (int64_t)status->signing_budget_s);
	else
		SAY(chain, LINK_BROKEN,
		    "this server (%s) has no contact with a leader, and its signing budget (max_staleness) is used up",
		    status->node);
	if (is_broken(chain))
		ADVISE(chain, "`" NAME " status` shows which members are unreachable");
	return CODE_OK;
}

/* Notes the external plugins that do not run. SPIRE lacks the call, and a caller can lack the right to it. */
static void look_at_plugins(struct chain *chain)
{
	Pb__ClusterTasksRequest request = PB__CLUSTER_TASKS_REQUEST__INIT;
	Pb__ClusterTasks *tasks;
	struct err ignored;

	if (lookup_call(chain->lookups, RPC(Tasks, &request, &tasks), &ignored) != CODE_OK)
		return;
	check_part(chain, EXPLAIN_SERVER, tasks->node, NULL);
	for (size_t i = 0; i < tasks->n_plugins; i++)
		if (!tasks->plugins[i]->runs)
			SAY(chain, LINK_NOTE,
			    "%s \"%s\" is not running on this server, so requests that need the plugin must wait: %s",
			    tasks->plugins[i]->type, tasks->plugins[i]->name, tasks->plugins[i]->why);
}

/* The limit leaves room for the steps that decide the outcome. */
static void look_at_selectors(struct chain *chain, const Pb__Entry *entry)
{
	for (size_t i = 0; i < chain->n_needs && chain->n < STEPS_MAX / 4 && !is_broken(chain); i++) {
		struct selector_verdict verdict = explain_selector(entry, i, chain->cli->arena);

		if (verdict.state == SELECTOR_FINE)
			continue;
		add(chain, verdict.state == SELECTOR_IMPOSSIBLE ? LINK_BROKEN : LINK_NOTE, verdict.finding);
		if (explain_may_repeat(entry->selectors[i]))
			chain->steps[chain->n - 1].remedy = verdict.remedy;
		if (verdict.state != SELECTOR_CONDITIONAL)
			LABEL(chain, "invalid selector");
	}
}

/* The checks that hold for all workloads and all servers. */
static enum code check_entry(struct chain *chain, const Pb__Entry *entry, struct err *err)
{
	chain->needs = entry->selectors;
	chain->n_needs = entry->n_selectors < SELECTORS_CHECKED ? entry->n_selectors : SELECTORS_CHECKED;
	if (entry->store_svid || entry_is_for_nodes(entry) || chain_issuer_of(entry) != NULL ||
	    (entry->n_selectors == 1 && strcmp(entry->selectors[0]->type, "spiffe_id") == 0))
		chain->n_needs = 0;
	look_at_selectors(chain, entry);
	return is_broken(chain) ? CODE_OK : chain_climb_from(chain, entry, err);
}

enum code explain_entry(struct lookups *lookups, const Pb__Entry *entry, const struct explain_step **problem,
			struct err *err)
{
	struct explain_step steps[STEPS_MAX];
	struct chain chain;

	*problem = NULL;
	TRY(lookups_open(lookups, err));
	if (explain_certificate_cluster(entry) != NULL)
		return CODE_OK;
	chain = (struct chain){ lookups->cli, lookups, lookups->roles, lookups->td, .steps = steps, .is_brief = true };
	check_part(&chain, EXPLAIN_ENTRY, "", entry);
	TRY(check_entry(&chain, entry, err));
	if (lookups->has_clashes)
		chain_add_clashes(&chain, entry);
	for (size_t i = 0; i < chain.n && *problem == NULL; i++) {
		if (steps[i].label == NULL)
			continue;
		steps[i].link = is_broken(&chain) ? LINK_BROKEN : LINK_NOTE;
		*problem = arena_memdup(lookups->cli->arena, &steps[i], sizeof steps[i]);
	}
	for (size_t i = 0; i < chain.n && *problem == NULL; i++) {
		if (steps[i].link != LINK_UNKNOWN)
			continue;
		steps[i].label = "not checked";
		*problem = arena_memdup(lookups->cli->arena, &steps[i], sizeof steps[i]);
	}
	return CODE_OK;
}

static void look_at_refusals(struct chain *chain, const Pb__Entry *entry)
{
	const char *text = refusals_near_entry(chain->lookups, entry);

	if (text == NULL)
		return;
	add(chain, LINK_NOTE, text);
	LABEL(chain, "a similar workload was refused");
	ADVISE(chain, "See `" NAME " agent refusals`");
}

static enum code follow(struct chain *chain, const Pb__Entry *entry, struct err *err)
{
	const char *wanted = selectors_text(chain, entry->selectors, entry->n_selectors), *missing, *lifetime;

	chain->n = chain->n_climbs = 0;
	chain->use = NULL;
	check_part(chain, EXPLAIN_ENTRY, id_text(chain, entry->spiffe_id), entry);
	if (explain_certificate_cluster(entry) != NULL) { /* explain_add_certificates replaces the second step */
		SAY(chain, LINK_OK, "entry %s has options for Pod Certificates", entry->id);
		if (caller_may(chain->roles, PERMIT_CLUSTER_READ))
			SAY(chain, LINK_BROKEN, "no agent receives the entry");
		else
			say_hidden(chain, "the state of Pod Certificates");
		return CODE_OK;
	}
	SAY(chain, LINK_OK, "entry %s matches workloads with the selectors %s and has the parent ID %s", entry->id,
	    wanted, id_text(chain, entry->parent_id));
	TRY(check_entry(chain, entry, err));
	if (is_broken(chain))
		return CODE_OK;
	check_part(chain, EXPLAIN_WORKLOAD, "", NULL);
	missing = lacking(chain, entry->selectors, entry->n_selectors, chain->selectors, chain->n_selectors);
	if (chain->n_selectors > 0 && missing != NULL) {
		SAY(chain, LINK_BROKEN,
		    "the agent receives the entry, but the workload lacks the selectors %s (it has %s)", missing,
		    selectors_text(chain, chain->selectors, chain->n_selectors));
		ADVISE(chain, "%s", explain_edit_remedy(chain->lookups, entry, "-selector TYPE:VALUE"));
		return CODE_OK;
	}
	if (chain->n_selectors > 0)
		SAY(chain, LINK_OK, "the workload has all of the entry's selectors");
	else if (chain->n_needs > 0)
		look_at_refusals(chain, entry);
	chain_add_clashes(chain, entry);
	if (is_broken(chain))
		return CODE_OK;
	if (chain->n_needs > 0 || chain_issuer_of(entry) != NULL)
		chain->use = chain_add_use(chain, entry);
	if ((lifetime = explain_lifetime(chain->lookups, entry)) != NULL)
		SAY(chain, LINK_NOTE, "the entry gets shorter SVIDs: %s", lifetime);
	if (entry->store_svid)
		SAY(chain, LINK_NOTE,
		    "the entry has -storeSVID: the agent passes the SVID to an SVIDStore plugin, not to workloads");
	TRY(look_at_federation(chain, entry, err));
	if (chain->roles == NULL)
		look_at_plugins(chain);
	return caller_may(chain->roles, PERMIT_CLUSTER_READ) ? look_at_signer(chain, entry, err) : CODE_OK;
}

/* --- the question --- */

/* SPIRE lacks the call. */
static void add_pods(const struct chain *chain, const Pb__SPIFFEID *id, const Pb__ListEntriesResponse *found,
		     struct explanation *result)
{
	struct cli *cli = chain->cli;
	Pb__ClusterPodsRequest request = PB__CLUSTER_PODS_REQUEST__INIT;
	Pb__ClusterPods *pods;
	struct err ignored;

	request.path = id->path;
	request.entry_ids = arena_alloc(cli->arena, result->n_chains * sizeof *request.entry_ids);
	for (size_t i = 0; i < result->n_chains && i < REGISTRAR_NAMES_MAX; i++)
		request.entry_ids[request.n_entry_ids++] = result->chains[i].entry_id ?: "";
	if (cli_call(cli, RPC(Pods, &request, &pods), &ignored) != CODE_OK)
		return;
	result->pods = pods->n_pods > 0 ? pods : NULL;
	for (size_t i = 0; i < pods->n_named && i < result->n_chains; i++)
		result->chains[i].pod = pods->named[i]->name[0] != '\0' ? pods->named[i] : NULL;
	if (chain->agent == NULL && chain->n_selectors == 0 && strcmp(id->trust_domain, chain->td) == 0)
		explain_add_certificates(pods, found->entries, found->n_entries, cli->arena, result);
}

static enum code read_question(struct chain *chain, const struct explain_question *question, Pb__SPIFFEID **id,
			       struct err *err)
{
	struct arena *arena = chain->cli->arena;
	Pb__SPIFFEID *agent;

	TRY(convert_id(question->spiffe_id, arena, id, err));
	if (question->agent[0] != '\0') {
		TRY(convert_id(question->agent, arena, &agent, err));
		chain->agent = agent;
	}
	return convert_selectors(&question->selectors, arena, &chain->selectors, &chain->n_selectors, err);
}

/* Resolves the alias that an agent got from its token. */
static enum code resolve_agent(struct chain *chain, struct err *err)
{
	const Pb__ListEntriesResponse *named;
	const Pb__Agent *agent = NULL;

	if (chain->agent == NULL)
		return CODE_OK;
	TRY(find_entries(chain, chain->agent, true, &named, err));
	for (size_t i = named->n_entries; i > 0 && agent == NULL; i--) /* the latest one */
		TRY(find_agent(chain, named->entries[i - 1]->parent_id, &agent, err));
	if (agent != NULL)
		chain->agent = agent->id;
	return CODE_OK;
}

/* A chain of one link. An agent gets its own ID by attestation, and any other ID needs an entry. */
static enum code follow_without_entry(struct chain *chain, const Pb__SPIFFEID *id, struct err *err)
{
	check_part(chain, EXPLAIN_ENTRY, id_text(chain, id), NULL);
	if (strcmp(id->trust_domain, chain->td) != 0) {
		SAY(chain, LINK_BROKEN, "this server's trust domain is %s", chain->td);
		ADVISE(chain, "run the command against a server of %s", id->trust_domain);
	} else if (is_agent(id)) {
		return chain_climb(chain, id, 0, err);
	} else if (!may_have_entries(chain, id)) {
		SAY(chain, LINK_BROKEN,
		    "a workload's SPIFFE ID must have a path, and the path must not be under /spire");
	} else if (!sees(chain, PERMIT_ENTRIES_READ, id)) {
		say_hidden(chain, "the entries of this SPIFFE ID");
	} else {
		SAY(chain, LINK_BROKEN, "no entry has this SPIFFE ID");
		MARK(chain, ABSENCE_MISSING);
		ADVISE(chain, "create one with `" NAME " entry create -spiffeID %s -parentID ID -selector TYPE:VALUE`",
		       id_text(chain, id));
	}
	return CODE_OK;
}

static void keep_chain(const struct chain *chain, const char *entry_id, struct explanation *out)
{
	struct explain_chain *kept = &out->chains[out->n_chains++];

	*kept = *chain_copy_steps(chain, 0);
	kept->entry_id = entry_id;
	kept->use = chain->use;
	out->issued = out->issued || explain_verdict(kept) == LINK_OK;
	out->unknown = !out->issued && (out->unknown || explain_verdict(kept) == LINK_UNKNOWN);
}

enum code explain(struct cli *cli, const struct explain_question *question, struct explanation *out, struct err *err)
{
	OWN_LOOKUPS lookups = { cli };
	struct chain chain = { cli, &lookups, .steps = arena_alloc(cli->arena, STEPS_MAX * sizeof *chain.steps) };
	const Pb__ListEntriesResponse *found;
	struct explanation result = { 0 };
	Pb__SPIFFEID *id;

	TRY(lookups_open(&lookups, err));
	chain.td = lookups.td;
	chain.roles = lookups.roles;
	if (question->token != NULL)
		return chain_follow_token(&chain, question, out, err);
	TRY(read_question(&chain, question, &id, err));
	TRY(resolve_agent(&chain, err));
	TRY(find_entries(&chain, id, true, &found, err));
	lookups_prefetch_parents(&lookups, found->entries, found->n_entries);
	chain_prepare_use(&chain, found);
	result.spiffe_id = id_text(&chain, id);
	result.chains = arena_alloc(cli->arena, (found->n_entries + 1) * sizeof *result.chains);
	if (found->n_entries == 0) {
		TRY(follow_without_entry(&chain, id, err));
		keep_chain(&chain, NULL, &result);
	}
	for (size_t i = 0; i < found->n_entries; i++) {
		if (i % PROGRESS_STEP == PROGRESS_STEP - 1 && cli->call == NULL)
			terminal_progress("Checking entry %zu of %zu", i + 1, found->n_entries);
		TRY(follow(&chain, found->entries[i], err));
		keep_chain(&chain, found->entries[i]->id, &result);
	}
	if (caller_may(chain.roles, PERMIT_CLUSTER_READ))
		add_pods(&chain, id, found, &result);
	explain_add_causes(&lookups, &result);
	*out = result;
	return CODE_OK;
}

enum explain_link explain_verdict(const struct explain_chain *chain)
{
	if (chain->steps[chain->n_steps - 1].link == LINK_BROKEN)
		return LINK_BROKEN;
	for (size_t i = 0; i < chain->n_steps; i++)
		if (chain->steps[i].link == LINK_UNKNOWN)
			return LINK_UNKNOWN;
	return LINK_OK;
}

const char *explain_link_name(enum explain_link link)
{
	static const char *const names[] = {
		[LINK_OK] = "ok", [LINK_NOTE] = "note", [LINK_BROKEN] = "broken", [LINK_UNKNOWN] = "unknown"
	};

	return names[link];
}

static const char *cause_text(const struct explain_cause *cause, struct arena *arena)
{
	const char *note = cause->change->note;
	char time[GO_TIME_MAX];

	return arena_printf(arena, "%s at %s by %s (change %" PRIu64 "%s%s)", cause->event,
			    go_time_utc(cause->record->time_ms / 1000, time), cause->change->by, cause->change->number,
			    note[0] != '\0' ? ", note " : "", note[0] != '\0' ? go_quoted(arena, note) : "");
}

const char *explain_step_text(const struct explain_step *step, struct arena *arena)
{
	const char *text = step->finding;

	if (step->cause != NULL)
		text = arena_printf(arena, "%s: %s", text, cause_text(step->cause, arena));
	if (step->remedy == NULL)
		return text;
	return arena_printf(arena, "%s%s %s", text, isupper((unsigned char)step->remedy[0]) ? "." : ";", step->remedy);
}
