/* SPDX-License-Identifier: Apache-2.0 */
/* Has the server check the partner's endpoint. Then stores the relationship and the bundle, and changes entries, in one
 * atomic change. */
#include "base/clock.h"
#include "base/string_list.h"
#include "bundle/bundle_facts.h"
#include "cli/terminal.h"
#include "cmd/admin/entry_edit.h"
#include "cmd/agent_names.h"
#include "cmd/changes/plan.h"
#include "cmd/commands.h"
#include "cmd/federation/partner.h"
#include "cmd/federation/partner_file.h"
#include "federation/health.h"
#include "store/codec.h"
#include "store/object.h"

#include "bundle.pb-c.h"
#include "trustdomain.pb-c.h"

#include <ctype.h>
#include <string.h>
#include <strings.h>

enum { EXIT_NOT_FETCHED = 2 };

struct add_options {
	struct cli_flags cli;
	struct strings entries;
	const char *fingerprint;
	bool yes, replace;
};

struct addition {
	struct cli *cli;
	const struct add_options *o;
	struct partner partner;
	const Pb__FederationRelationship *relationship;
	struct strings ids; /* of -entry, each once */
	struct plan plan;
	Pb__Bundle *old_bundle; /* before the plan; NULL: none was stored */
};

/* People copy a fingerprint with other separators, or with none. */
static const char *without_separators(const char *fingerprint, struct arena *arena)
{
	char *digits = arena_zalloc(arena, strlen(fingerprint) + 1), *end = digits;

	for (const char *at = fingerprint; *at != '\0'; at++)
		if (isalnum((unsigned char)*at))
			*end++ = *at;
	return digits;
}

static enum code compare_fingerprints(const char *given, const char *computed, struct arena *arena, struct err *err)
{
	given = without_separators(given, arena);
	computed = without_separators(computed, arena);
	if (strlen(given) != strlen(computed))
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "-fingerprint must have %zu hexadecimal digits, but has %zu; copy it again",
			       strlen(computed), strlen(given));
	if (strcasecmp(given, computed) != 0)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "the file has another fingerprint, so it is another export or was "
			       "changed on the way; nothing was written");
	return CODE_OK;
}

static enum code confirm(const struct addition *a, struct err *err)
{
	const struct partner *partner = &a->partner;
	const char *fingerprint = partner_fingerprint(partner, a->cli->arena);

	fprintf(cli_json(a->cli) ? stderr : stdout, "Trust domain : %s\nEndpoint     : %s (%s)\nFingerprint  : %s\n",
		partner->td, printable(partner->url), partner_profile(partner), fingerprint);
	if (a->o->fingerprint[0] != '\0')
		return compare_fingerprints(a->o->fingerprint, fingerprint, a->cli->arena, err);
	if (a->o->yes)
		return CODE_OK;
	return cli_confirm(a->cli,
			   arena_printf(a->cli->arena,
					"Trust %s only if its operator sees the same fingerprint, or pass theirs with "
					"-fingerprint.",
					partner->td),
			   err);
}

/* --- the plan --- */

static void add_step(struct plan *plan, Pb__ObjectKind kind, const char *name, const void *before, const void *after)
{
	plan_add(plan, (struct plan_step){ kind, name, object_value(kind, before, plan->arena),
					   object_value(kind, after, plan->arena) });
}

static enum code plan_entry(struct addition *a, const char *entry_id, struct err *err)
{
	struct arena *arena = a->cli->arena;
	struct strings domains = { 0 };
	Pb__Entry *before, *after;

	TRY(entry_choose(a->cli, entry_id, "", &before, err));
	for (size_t i = 0; i < before->n_federates_with; i++)
		ARENA_PUSH(arena, domains.items, domains.n, before->federates_with[i]);
	ARENA_PUSH(arena, domains.items, domains.n, a->partner.td);
	after = message_copy(before, arena);
	after->federates_with = domains.items;
	after->n_federates_with = strings_sort_unique(domains.items, domains.n);
	add_step(&a->plan, PB__OBJECT_KIND__ENTRY, before->id, before, after);
	return CODE_OK;
}

/* A workload on several hosts has one entry for each host. */
static enum code plan_entries(struct addition *a, struct err *err)
{
	for (size_t i = 0; i < a->o->entries.n; i++) {
		const char *id = a->o->entries.items[i];
		Pb__ListEntriesResponse *found;

		if (strings_have(&a->ids, id))
			continue;
		ARENA_PUSH(a->cli->arena, a->ids.items, a->ids.n, id);
		TRY(entries_with_spiffe_id(a->cli, id, &found, err));
		if (found->n_entries == 0)
			return err_set(err, CODE_NOT_FOUND, "found no entry for %s", id);
		for (size_t k = 0; k < found->n_entries; k++)
			TRY(plan_entry(a, found->entries[k]->id, err));
	}
	return CODE_OK;
}

static enum code refresh(const struct addition *a, struct err *err)
{
	Pb__RefreshBundleRequest request = PB__REFRESH_BUNDLE_REQUEST__INIT;
	Pb__Empty *reply;

	request.trust_domain = a->partner.td;
	return cli_call(a->cli, RPC(RefreshBundle, &request, &reply), err);
}

static enum code read_bundle(const struct addition *a, Pb__Bundle **out, struct err *err)
{
	Pb__GetFederatedBundleRequest request = PB__GET_FEDERATED_BUNDLE_REQUEST__INIT;

	request.trust_domain = a->partner.td;
	return cli_call(a->cli, RPC(GetFederatedBundle, &request, out), err);
}

/* Whether the file's bundle takes the place of the stored one. An old file must not bring a revoked CA back. */
static enum code choose_bundle(struct addition *a, const Pb__ClusterFederation *state, bool *uses_file, struct err *err)
{
	bool is_current = false;

	if (state != NULL && state->has_bundle) {
		is_current = !a->o->replace && state->related && refresh(a, err) == CODE_OK;
		a->cli->exit_code = 0;
		TRY(read_bundle(a, &a->old_bundle, err));
	}
	*uses_file = !is_current;
	if (!is_current && a->old_bundle != NULL && !a->o->replace &&
	    a->partner.bundle->sequence_number < a->old_bundle->sequence_number) {
		terminal_say("Note: the stored bundle stays, because the file is older. If the partner was "
			     "reinstalled or impersonated, pass -replace.");
		*uses_file = false;
	}
	return CODE_OK;
}

/* *fetched is NULL if the endpoint does not work yet. That is no error, because later fetches get the same checks. */
static enum code check_endpoint(struct addition *a, bool uses_file, const Pb__Bundle **fetched, struct err *err)
{
	Pb__FederationRelationship planned = *a->relationship;
	Pb__EndpointCheck *check;
	const char *fault;
	enum code rc;

	planned.trust_domain_bundle = uses_file ? (Pb__Bundle *)a->partner.bundle : NULL;
	rc = cli_call(a->cli, RPC(CheckEndpoint, &planned, &check), err);
	a->cli->exit_code = 0;
	*fetched = rc == CODE_OK ? check->bundle : NULL;
	if (rc == CODE_UNIMPLEMENTED)
		return err_set(err, rc, "this command needs a server of Trefoil 0.7.0 or later; nothing was added");
	if (rc != CODE_OK)
		return rc == CODE_DEADLINE_EXCEEDED ? CODE_OK : rc;
	fault = check->bundle != NULL && !bundle_has_keys(check->bundle) ? "the endpoint serves a bundle without keys"
									 : check->fault;
	if (fault[0] == '\0')
		return CODE_OK;
	return err_set(err, CODE_FAILED_PRECONDITION,
		       "%s, so nothing was added; ask the partner to check the URL and to export a new file", fault);
}

static enum code plan_bundle(struct addition *a, const Pb__ClusterFederation *state, struct err *err)
{
	const Pb__Bundle *fetched;
	bool uses_file;

	TRY(choose_bundle(a, state, &uses_file, err));
	TRY(check_endpoint(a, uses_file, &fetched, err));
	if (uses_file)
		add_step(&a->plan, PB__OBJECT_KIND__BUNDLE, a->partner.td, a->old_bundle, fetched ?: a->partner.bundle);
	return CODE_OK;
}

static enum code plan_relationship(struct addition *a, const Pb__ClusterFederation *state, struct err *err)
{
	Pb__GetFederationRelationshipRequest request = PB__GET_FEDERATION_RELATIONSHIP_REQUEST__INIT;
	Pb__FederationRelationship *stored = NULL;

	if (state != NULL && state->configured) {
		terminal_say("Note: federates_with in the configuration defines the endpoint, "
			     "so only the bundle can change.");
		return CODE_OK;
	}
	request.trust_domain = a->partner.td;
	if (state != NULL && state->related) {
		TRY(cli_call(a->cli, RPC(GetFederationRelationship, &request, &stored), err));
		stored->trust_domain_bundle = NULL; /* the bundle has its own step */
	}
	add_step(&a->plan, PB__OBJECT_KIND__RELATIONSHIP, a->partner.td, stored, a->relationship);
	return CODE_OK;
}

static enum code store(struct addition *a, struct err *err)
{
	Pb__ClusterFederation *all;

	TRY(plan_begin(a->cli, &a->plan, err));
	TRY(plan_entries(a, err));
	TRY(confirm(a, err));
	TRY(partner_states(a->cli, false, &all, err));
	TRY(plan_bundle(a, federation_find(all, a->partner.td), err));
	TRY(plan_relationship(a, federation_find(all, a->partner.td), err));
	TRY(plan_check(a->cli, &a->plan, err));
	TRY(plan_refuse_problems(&a->plan, err));
	return plan_write(a->cli, &a->plan, err);
}

/* --- the first fetch --- */

/* The state after the fetch. NULL if the server does not answer. */
static const Pb__ClusterFederation *read_state(const struct addition *a)
{
	Pb__ClusterFederationRequest request = PB__CLUSTER_FEDERATION_REQUEST__INIT;
	Pb__ClusterFederation *state;

	request.trust_domain = a->partner.td;
	request.local = request.count_entries = true;
	return cli_call(a->cli, RPC(Federation, &request, &state), &(struct err){ 0 }) == CODE_OK ? state : NULL;
}

/* Prints the error here, so that the remedy can follow it. */
static enum code report_failed_fetch(const struct addition *a, const Pb__ClusterFederation *state, struct err *err)
{
	err_wrap_text(err, err->code,
		      "the relationship is stored and the server keeps trying, but the first fetch failed");
	fflush(stdout);
	show_error("Error: ", err->text);
	if (state != NULL && state->remedy[0] != '\0')
		terminal_say("%s.", printable(state->remedy));
	a->cli->exit_code = EXIT_NOT_FETCHED;
	return err_set(err, err->code, "%s", "");
}

/* Returns whether there was no warning. */
static bool warn_of_doubts(const struct addition *a, const Pb__Bundle *bundle, const Pb__ClusterFederation *state)
{
	const struct bundle_facts facts = bundle_facts(bundle, a->partner.td, NULL, a->cli->arena);
	bool has_expired = facts.expires_at_s != 0 && facts.expires_at_s <= clock_wall_s();
	bool is_unused = state != NULL && state->has_entry_count && state->entry_count == 0;

	if (facts.other_td != NULL)
		partner_warn_of_other_ca(a->partner.td, facts.other_td);
	if (has_expired)
		terminal_say("Warning: all CAs at the endpoint have expired; ask the partner to check the endpoint.");
	if (is_unused)
		partner_warn_of_no_entry(a->partner.td);
	return facts.other_td == NULL && !has_expired && !is_unused;
}

static void put_partner(struct buf *out, const struct addition *a, bool works)
{
	json_write(out, J_STR("trust_domain", a->partner.td), J_STR("url", a->partner.url),
		   J_STR("profile", partner_profile(&a->partner)), J_BOOL("works", works),
		   J_STR("fingerprint", partner_fingerprint(&a->partner, a->cli->arena)),
		   J_STRINGS("entries", a->ids.items, a->ids.n));
}

static void print_result(const struct addition *a, const Pb__Bundle *bundle, const Pb__ClusterFederation *state)
{
	bool works = warn_of_doubts(a, bundle, state);

	if (cli_json(a->cli)) {
		OWN_BUF json = { 0 };

		put_partner(&json, a, works);
		print_object(stdout, J_FROM(&json), J_NUM("x509_authorities", bundle->n_x509_authorities),
			     J_NUM("jwt_authorities", bundle->n_jwt_authorities));
		return;
	}
	printf("Fetched the bundle: %zu %s and %zu JWT %s.\n", bundle->n_x509_authorities,
	       cli_plural(bundle->n_x509_authorities, "CA", "CAs"), bundle->n_jwt_authorities,
	       cli_plural(bundle->n_jwt_authorities, "key", "keys"));
	printf("%s%s must add your file too.\n", works ? "This direction works. " : "", a->partner.td);
}

static enum code fetch_and_report(struct addition *a, struct err *err)
{
	enum code rc = refresh(a, err);
	Pb__Bundle *bundle = NULL;

	rc = rc ?: read_bundle(a, &bundle, err);
	for (size_t i = 0; i < a->ids.n && !cli_json(a->cli); i++)
		printf("%s now receives this bundle.\n", printable(a->ids.items[i]));
	if (rc != CODE_OK && cli_json(a->cli)) {
		OWN_BUF json = { 0 };

		put_partner(&json, a, false);
		print_object(stdout, J_FROM(&json), J_STR("error", err->text));
	}
	if (rc != CODE_OK)
		return report_failed_fetch(a, read_state(a), err);
	print_result(a, bundle, read_state(a));
	return CODE_OK;
}

static enum code run_add(struct cli *cli, const void *options, struct err *err)
{
	struct addition a = { cli, options, .plan = { cli->arena } };

	if (cli->rest.argc != 2)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "pass the partner's trust domain and its file, as in `" NAME
			       " federation add partner.example partner.json`");
	TRY(partner_file_read(cli, cli->rest.argv[0], cli->rest.argv[1], &a.partner, &a.relationship, err));
	TRY(store(&a, err));
	return fetch_and_report(&a, err);
}

static const struct flag flags[] = {
	CLI_CHANGE_FLAGS(struct add_options),
	{ "entry", FLAG_TYPE_STRINGS, offsetof(struct add_options, entries), .form = FORM_ID,
	  .help = "SPIFFE ID whose entries also get the partner's bundle" FORM_ID_HELP ". Can be repeated" },
	FLAG_STRING(struct add_options, fingerprint, "fingerprint", "",
		    "Fingerprint that the partner's export printed; replaces the question"),
	FLAG_BOOL(struct add_options, yes, "yes", "Trust the file without a question"),
	FLAG_BOOL(struct add_options, replace, "replace",
		  "Replace the stored bundle even if it works or is newer, for a partner "
		  "that was reinstalled or impersonated"),
	FLAG_END,
};
const struct cli_command cmd_federation_add = { { "federation add", flags, "TRUST_DOMAIN FILE" },
						sizeof(struct add_options),
						run_add };
