/* SPDX-License-Identifier: Apache-2.0 */
/* Stores a partner's relationship and bundle, and changes entries, in one atomic change. */
#include "base/clock.h"
#include "base/id.h"
#include "base/span_text.h"
#include "base/string_list.h"
#include "bundle/bundle_facts.h"
#include "cli/terminal.h"
#include "cmd/admin/entry_edit.h"
#include "cmd/changes/plan.h"
#include "cmd/commands.h"
#include "cmd/federation/partner.h"
#include "cmd/input/desired.h"
#include "federation/health.h"
#include "store/codec.h"
#include "store/object.h"

#include "bundle.pb-c.h"
#include "trustdomain.pb-c.h"

#include <strings.h>
#include <unistd.h>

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
};

static enum code check_bundle(const struct partner *partner, const char *own_td, struct arena *arena, struct err *err)
{
	const struct bundle_facts facts = bundle_facts(partner->bundle, partner->td, own_td, arena);

	if (same_text(facts.other_td, own_td))
		return err_set(err, CODE_INVALID_ARGUMENT, "this is your own bundle; ask the partner for its file");
	if (facts.expires_at_s != 0 && facts.expires_at_s <= clock_wall_s())
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "all CAs in the file have expired; ask the partner for a new file");
	if (facts.other_td != NULL)
		terminal_say("Warning: the file has a CA of %s", facts.other_td);
	return CODE_OK;
}

/* The operator names the trust domain. Otherwise one partner's file could replace another partner's keys. */
static enum code read_file(struct addition *a, const char *name, const char *path, struct err *err)
{
	const struct desired_input input = { { &path, 1 }, "partner" };
	struct arena *arena = a->cli->arena;
	const char *td, *own_td;
	struct desired file;
	enum code rc;

	if (id_parse_td(name, arena, &td, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "the first argument must be the partner's trust domain");
	rc = desired_read(&input, arena, &file, err);
	desired_print_messages(&file);
	TRY(rc);
	if (file.n_relationships != 1 || file.n_entries > 0 || file.relationships[0].first_bundle == NULL)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "the file must have one relationship with its bundle, and nothing else; "
			       "`federation export` writes such a file");
	a->relationship = file.relationships[0].relationship;
	TRY(cli_trust_domain(a->cli, &own_td, err));
	if (same_text(a->relationship->trust_domain, own_td))
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "this is your own file; send it to the partner, and add the partner's file here");
	if (!same_text(a->relationship->trust_domain, td))
		return err_set(err, CODE_INVALID_ARGUMENT, "the file is for %s, and not for %s",
			       a->relationship->trust_domain, td);
	a->partner =
		(struct partner){ td, a->relationship->bundle_endpoint_url, NULL, file.relationships[0].first_bundle };
	if (a->relationship->bundle_endpoint_profile_case ==
	    PB__FEDERATION_RELATIONSHIP__BUNDLE_ENDPOINT_PROFILE_HTTPS_SPIFFE)
		a->partner.endpoint_id = a->relationship->https_spiffe->endpoint_spiffe_id;
	return check_bundle(&a->partner, own_td, arena, err);
}

static enum code confirm(const struct addition *a, struct err *err)
{
	const struct partner *partner = &a->partner;
	const char *fingerprint = partner_fingerprint(partner, a->cli->arena);

	fprintf(cli_json(a->cli) ? stderr : stdout, "Trust domain : %s\nEndpoint     : %s (%s)\nFingerprint  : %s\n",
		partner->td, printable(partner->url), partner_profile(partner), fingerprint);
	if (a->o->fingerprint[0] != '\0' && strcasecmp(a->o->fingerprint, fingerprint) != 0)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "the file has another fingerprint, so it is another export or was "
			       "changed on the way; nothing was written");
	if (a->o->fingerprint[0] != '\0' || a->o->yes)
		return CODE_OK;
	if (!isatty(STDIN_FILENO))
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "without a terminal, pass the partner's -fingerprint, or -yes");
	return cli_confirm(
		a->cli,
		arena_printf(a->cli->arena, "Trust %s only if its operator sees the same fingerprint.", partner->td),
		err);
}

/* --- the plan --- */

static void add_step(struct plan *plan, Pb__ObjectKind kind, const char *name, const void *before, const void *after)
{
	plan_add(plan, (struct plan_step){ kind, name, object_value(kind, before, plan->arena),
					   object_value(kind, after, plan->arena) });
}

static enum code plan_entries(struct addition *a, struct err *err)
{
	struct arena *arena = a->cli->arena;

	for (size_t i = 0; i < a->o->entries.n; i++) {
		const char *id = a->o->entries.items[i];
		struct strings domains = { 0 };
		Pb__Entry *before, *after;

		if (strings_have(&a->ids, id))
			continue;
		ARENA_PUSH(arena, a->ids.items, a->ids.n, id);
		TRY(entry_choose(a->cli, "", id, &before, err));
		for (size_t k = 0; k <= before->n_federates_with; k++)
			ARENA_PUSH(arena, domains.items, domains.n,
				   k < before->n_federates_with ? before->federates_with[k] : a->partner.td);
		after = message_copy(before, arena);
		after->federates_with = domains.items;
		after->n_federates_with = strings_sort_unique(domains.items, domains.n);
		add_step(&a->plan, PB__OBJECT_KIND__ENTRY, before->id, before, after);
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

/* An old file must not bring a revoked CA back. */
static enum code plan_bundle(struct addition *a, const Pb__ClusterFederation *state, struct err *err)
{
	Pb__Bundle *stored = NULL;

	if (state != NULL && state->has_bundle) {
		if (!a->o->replace && state->related && refresh(a, err) == CODE_OK)
			return CODE_OK;
		a->cli->exit_code = 0;
		TRY(read_bundle(a, &stored, err));
	}
	if (stored != NULL && !a->o->replace && a->partner.bundle->sequence_number < stored->sequence_number)
		terminal_say("Note: the stored bundle stays, because the file is older. If the partner was "
			     "reinstalled or impersonated, pass -replace.");
	else
		add_step(&a->plan, PB__OBJECT_KIND__BUNDLE, a->partner.td, stored, a->partner.bundle);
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
	if (state != NULL && state->related)
		TRY(cli_call(a->cli, RPC(GetFederationRelationship, &request, &stored), err));
	add_step(&a->plan, PB__OBJECT_KIND__RELATIONSHIP, a->partner.td, stored, a->relationship);
	return CODE_OK;
}

static enum code store(struct addition *a, struct err *err)
{
	Pb__ClusterFederation *all;

	TRY(plan_begin(a->cli, &a->plan, err));
	TRY(plan_entries(a, err));
	TRY(confirm(a, err));
	TRY(partner_states(a->cli, &all, err));
	TRY(plan_bundle(a, federation_find(all, a->partner.td), err));
	TRY(plan_relationship(a, federation_find(all, a->partner.td), err));
	TRY(plan_check(a->cli, &a->plan, err));
	TRY(plan_refuse_problems(&a->plan, err));
	return plan_write(a->cli, &a->plan, err);
}

static enum code run_add(struct cli *cli, const void *options, struct err *err)
{
	struct addition a = { cli, options, .plan = { cli->arena } };
	Pb__Bundle *bundle;

	if (cli->rest.argc != 2)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "pass the partner's trust domain and its file, as in `" NAME
			       " federation add partner.example partner.json`");
	TRY(read_file(&a, cli->rest.argv[0], cli->rest.argv[1], err));
	TRY(store(&a, err));
	for (size_t i = 0; i < a.ids.n && !cli_json(cli); i++)
		printf("%s now receives this bundle.\n", printable(a.ids.items[i]));
	if (refresh(&a, err) != CODE_OK || read_bundle(&a, &bundle, err) != CODE_OK) {
		cli->exit_code = EXIT_NOT_FETCHED;
		return err_wrap(err, err->code,
				"the relationship is stored and the server keeps trying, but the first fetch failed");
	}
	if (cli_json(cli)) {
		print_object(stdout, J_STR("trust_domain", a.partner.td),
			     J_STR("fingerprint", partner_fingerprint(&a.partner, cli->arena)),
			     J_NUM("x509_authorities", bundle->n_x509_authorities),
			     J_NUM("jwt_authorities", bundle->n_jwt_authorities),
			     J_STRINGS("entries", a.ids.items, a.ids.n));
		return CODE_OK;
	}
	printf("Fetched the bundle: %zu %s and %zu JWT %s.\n", bundle->n_x509_authorities,
	       cli_plural(bundle->n_x509_authorities, "CA", "CAs"), bundle->n_jwt_authorities,
	       cli_plural(bundle->n_jwt_authorities, "key", "keys"));
	printf("This direction works. %s must add your file too.\n", a.partner.td);
	return CODE_OK;
}

static const struct flag flags[] = {
	CLI_CHANGE_FLAGS(struct add_options),
	{ "entry", FLAG_TYPE_STRINGS, offsetof(struct add_options, entries), .form = FORM_ID,
	  .help = "SPIFFE ID of an entry that also gets the partner's bundle" FORM_ID_HELP ". Can be repeated" },
	FLAG_STRING(struct add_options, fingerprint, "fingerprint", "",
		    "Fingerprint that the partner's export printed; replaces the question"),
	FLAG_BOOL(struct add_options, yes, "yes", "Trust the file without a question"),
	FLAG_BOOL(struct add_options, replace, "replace",
		  "Replace the stored bundle even if it works or is newer, for a partner "
		  "that was reinstalled or impersonated"),
	FLAG_END,
};
const struct cli_command cmd_federation_add = {
	{ "federation add", flags, "TRUST_DOMAIN FILE" }, sizeof(struct add_options), run_add, .words = true
};
