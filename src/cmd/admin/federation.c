/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/cli.h"
#include "cli/listing.h"
#include "cli/terminal.h"
#include "cmd/admin/federation_data.h"
#include "cmd/admin/print_records.h"
#include "cmd/admin/record_tables.h"
#include "cmd/batch_message.h"
#include "cmd/changes/withdrawal.h"
#include "cmd/explain/federation_warnings.h"

#include "base/gotext.h"
#include "trustdomain.pb-c.h"

#include <stdio.h>

struct write_options {
	struct cli_flags cli;
	struct relationship_flags relationship;
	const char *data;
	bool yes;
};

/* The results of Create and Update have the same fields: a status, and the relationship as it was stored. */
static void show_results(const ProtobufCMessage *reply, Pb__FederationRelationship **asked, size_t n_asked,
			 const char *verb)
{
	size_t n;
	ProtobufCMessage **results = field_items(reply, &reply->descriptor->fields[0], &n);

	for (size_t i = 0; i < n; i++) {
		Pb__FederationRelationship **stored = field_value(results[i], &results[i]->descriptor->fields[1]);

		if (batch_status(reply, i) == NULL || batch_status(reply, i)->code != CODE_OK || *stored == NULL)
			continue;
		printf("\n");
		print_relationship(stdout, *stored);
	}
	for (size_t i = 0; i < n; i++) {
		if (batch_status(reply, i) == NULL || batch_status(reply, i)->code == CODE_OK)
			continue;
		printf("\n");
		print_failure(batch_status(reply, i), ":", "Failed to %s the following federation relationship", verb);
		if (i < n_asked)
			print_relationship(stderr, asked[i]);
	}
}

static enum code write_relationships(struct cli *cli, const struct write_options *o, struct rpc rpc,
				     const ProtobufCMessageDescriptor *request, const char *verb, struct err *err)
{
	Pb__FederationRelationship **items;
	const Pb__ClusterFederation **before;
	ProtobufCMessage *reply;
	enum code rc;
	size_t n, n_results;

	TRY(relationships_read(&o->relationship, o->data, cli->arena, &items, &n, err));
	for (size_t i = 0; i < n; i++)
		TRY(confirm_foreign_ca(cli, items[i]->trust_domain, items[i]->trust_domain_bundle, o->yes, err));
	before = arena_zalloc(cli->arena, n * sizeof(void *));
	for (size_t i = 0; i < n && (i == 0 || before[i - 1] != NULL); i++) /* a silent server is asked only once */
		before[i] = federation_state_of(cli, items[i]->trust_domain);
	rc = cli_call(cli, rpc_with(rpc, batch_request(request, (const void **)items, n, cli->arena), &reply), err);
	if (rc != CODE_OK)
		return err_wrap(err, rc, "request failed");
	field_items(reply, &reply->descriptor->fields[0], &n_results);
	for (size_t i = 0; i < n && i < n_results && before[i] != NULL && batch_status(reply, i) != NULL; i++)
		if (batch_status(reply, i)->code == CODE_OK)
			warn_of_relationship(cli, before[i], items[i]);
		else if (before[i]->related && !before[i]->configured &&
			 request == &pb__batch_create_federation_relationship_request__descriptor)
			terminal_say("Note: a relationship with %s exists; change it with `" NAME " federation update`",
				     printable(before[i]->trust_domain));
	if (cli_json(cli))
		TRY(cli_print_json(reply, err));
	else
		show_results(reply, items, n, verb);
	for (size_t i = 0; i < n_results; i++)
		if (batch_has_failed(cli, batch_status(reply, i)))
			return err_set(err, CODE_UNKNOWN, "failed to %s one or more federation relationships", verb);
	return CODE_OK;
}

static enum code run_create(struct cli *cli, const void *options, struct err *err)
{
	return write_relationships(cli, options, (struct rpc)RPC_METHOD(BatchCreateFederationRelationship),
				   &pb__batch_create_federation_relationship_request__descriptor, "create", err);
}

static enum code run_update(struct cli *cli, const void *options, struct err *err)
{
	return write_relationships(cli, options, (struct rpc)RPC_METHOD(BatchUpdateFederationRelationship),
				   &pb__batch_update_federation_relationship_request__descriptor, "update", err);
}

static enum code run_list(struct cli *cli, const void *options __attribute__((unused)), struct err *err)
{
	Pb__ListFederationRelationshipsRequest request = PB__LIST_FEDERATION_RELATIONSHIPS_REQUEST__INIT;
	Pb__ListFederationRelationshipsResponse *reply;
	enum code rc = listing_read(cli, RPC(ListFederationRelationships, &request, &reply), err);
	size_t n;

	if (rc != CODE_OK)
		return err_wrap(err, rc, "error listing federation relationship");
	if (cli_json(cli))
		return cli_print_json(reply, err);
	n = reply->n_federation_relationships;
	if (cli_table(cli)) {
		print_relationship_table(reply->federation_relationships, n);
		return CODE_OK;
	}
	printf("Found %zu %s\n", n, cli_plural(n, "federation relationship", "federation relationships"));
	for (size_t i = 0; i < n; i++) {
		printf("\n");
		print_relationship(stdout, reply->federation_relationships[i]);
	}
	return CODE_OK;
}

struct name_options {
	struct cli_flags cli;
	const char *trust_domain; /* -trustDomain of show, -id of the others */
};

static enum code run_show(struct cli *cli, const void *options, struct err *err)
{
	const struct name_options *o = options;
	Pb__GetFederationRelationshipRequest request = PB__GET_FEDERATION_RELATIONSHIP_REQUEST__INIT;
	Pb__FederationRelationship *relationship;
	enum code rc;

	if (o->trust_domain[0] == '\0')
		return err_set(err, CODE_INVALID_ARGUMENT, "a trust domain name is required");
	request.trust_domain = o->trust_domain;
	rc = cli_call(cli, RPC(GetFederationRelationship, &request, &relationship), err);
	if (rc != CODE_OK)
		return err_wrap(err, rc, "error showing federation relationship");
	if (cli_json(cli))
		return cli_print_json(relationship, err);
	printf("Found a federation relationship with trust domain %s:\n\n", o->trust_domain);
	print_relationship(stdout, relationship);
	return CODE_OK;
}

/* Under our name, the partner is also withdrawn. The result has the form of SPIRE's. */
static enum code delete_relationship(struct cli *cli, const char *td,
				     Pb__BatchDeleteFederationRelationshipResponse **reply, struct err *err)
{
	Pb__BatchDeleteFederationRelationshipRequest request = PB__BATCH_DELETE_FEDERATION_RELATIONSHIP_REQUEST__INIT;
	Pb__BatchDeleteFederationRelationshipResponse__Result *result;
	bool exists = false;

	if (!flags_are_spires())
		TRY(withdrawal_run(cli, td, &exists, err));
	request.trust_domains = &td;
	request.n_trust_domains = 1;
	if (!exists)
		return cli_call(cli, RPC(BatchDeleteFederationRelationship, &request, reply), err);
	result = pb_new(&pb__batch_delete_federation_relationship_response__result__descriptor, cli->arena);
	result->trust_domain = td;
	result->status = pb_new(&pb__status__descriptor, cli->arena);
	result->status->message = "OK";
	*reply = pb_new(&pb__batch_delete_federation_relationship_response__descriptor, cli->arena);
	ARENA_PUSH(cli->arena, (*reply)->results, (*reply)->n_results, result);
	return CODE_OK;
}

static enum code run_delete(struct cli *cli, const void *options, struct err *err)
{
	const struct name_options *o = options;
	Pb__BatchDeleteFederationRelationshipResponse *reply;
	enum code rc;

	if (o->trust_domain[0] == '\0')
		return err_set(err, CODE_INVALID_ARGUMENT, "id is required");
	rc = delete_relationship(cli, o->trust_domain, &reply, err);
	if (rc != CODE_OK)
		return err_wrap(err, rc, "failed to delete federation relationship");
	if (batch_finish_one(cli, &reply->base, err) != CODE_OK)
		return err_wrap(err, CODE_UNKNOWN, "failed to delete federation relationship %s",
				go_quoted(cli->arena,
					  reply->n_results > 0 ? reply->results[0]->trust_domain : o->trust_domain));
	if (!cli_json(cli))
		printf("federation relationship deleted.\n");
	return CODE_OK;
}

static enum code run_refresh(struct cli *cli, const void *options, struct err *err)
{
	const struct name_options *o = options;
	Pb__RefreshBundleRequest request = PB__REFRESH_BUNDLE_REQUEST__INIT;
	Pb__Status ok = PB__STATUS__INIT;
	Pb__Empty *reply;
	enum code rc;

	if (o->trust_domain[0] == '\0')
		return err_set(err, CODE_INVALID_ARGUMENT, "id is required");
	request.trust_domain = o->trust_domain;
	rc = cli_call(cli, RPC(RefreshBundle, &request, &reply), err);
	if (rc == CODE_NOT_FOUND)
		return err_set(err, rc, "there is no federation relationship with trust domain %s",
			       go_quoted(cli->arena, o->trust_domain));
	if (rc != CODE_OK)
		return err_wrap(err, rc, "failed to refresh bundle");
	ok.message = "OK";
	if (cli_json(cli))
		return cli_print_json(&ok, err);
	printf("Bundle refreshed\n");
	return CODE_OK;
}

static const struct flag write_flags[] = {
	CLI_CHANGE_FLAGS(struct write_options),
	FLAG_STRING(struct write_options, relationship.trust_domain, "trustDomain", "",
		    "Name of the trust domain to federate with"),
	FLAG_STRING(struct write_options, relationship.url, "bundleEndpointURL", "",
		    "URL of the trust domain's bundle endpoint (https only)"),
	FLAG_STRING(struct write_options, relationship.profile, "bundleEndpointProfile", "",
		    "Profile of the bundle endpoint: https_web or https_spiffe"),
	FLAG_STRING(struct write_options, relationship.endpoint_id, "endpointSpiffeID", "",
		    "SPIFFE ID of the bundle endpoint server, for https_spiffe"),
	FLAG_STRING(struct write_options, relationship.bundle_path, "trustDomainBundlePath", "",
		    "Path to a file with the trust domain's current bundle"),
	FLAG_STRING(struct write_options, relationship.bundle_format, "trustDomainBundleFormat", federation_pem_format,
		    "Format of the bundle file: pem or spiffe; detected from the content if omitted"),
	FLAG_STRING(struct write_options, data, "data", "",
		    "JSON file with the relationships, or - for standard input"),
	CLI_YES_FLAG(struct write_options, FOREIGN_CA_YES_HELP),
	FLAG_END,
};
static const struct flag list_flags[] = { CLI_TABLE_FLAGS(struct name_options), FLAG_END };
static const struct flag show_flags[] = {
	CLI_FLAGS(struct name_options),
	FLAG_STRING(struct name_options, trust_domain, "trustDomain", "", "Trust domain of the relationship to show"),
	FLAG_END,
};
#define ID_FLAG FLAG_STRING(struct name_options, trust_domain, "id", "", "SPIFFE ID of the trust domain")
static const struct flag delete_flags[] = { CLI_CHANGE_FLAGS(struct name_options), ID_FLAG, FLAG_END };
static const struct flag refresh_flags[] = { CLI_FLAGS(struct name_options), ID_FLAG, FLAG_END };

#define COMMAND(name, flags, options, run, ...)                                                                        \
	const struct cli_command cmd_federation_##name = { { "federation " #name, flags, __VA_ARGS__ },                \
							   sizeof(options),                                            \
							   run }
#define WRITE_LENIENT                                                                                                  \
	"trustDomain bundleEndpointURL bundleEndpointProfile endpointSpiffeID trustDomainBundlePath "                  \
	"trustDomainBundleFormat data"
COMMAND(create, write_flags, struct write_options, run_create, .lenient = WRITE_LENIENT);
COMMAND(update, write_flags, struct write_options, run_update, .lenient = WRITE_LENIENT);
COMMAND(list, list_flags, struct name_options, run_list, .only_reads = true);
COMMAND(show, show_flags, struct name_options, run_show, "[TRUST_DOMAIN]", .argument = "trustDomain",
	.only_reads = true);
COMMAND(delete, delete_flags, struct name_options, run_delete, "[TRUST_DOMAIN]", .argument = "id");
COMMAND(refresh, refresh_flags, struct name_options, run_refresh, "[TRUST_DOMAIN]", .argument = "id", .lenient = "id");
