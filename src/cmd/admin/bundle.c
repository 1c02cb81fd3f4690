/* SPDX-License-Identifier: Apache-2.0 */
#include "base/own.h"
#include "bundle/jwks.h"
#include "bundle/pem.h"
#include "ca/chain.h"
#include "cli/cli.h"
#include "cli/input.h"
#include "cli/listing.h"
#include "cli/terminal.h"
#include "cmd/batch_message.h"
#include "cmd/changes/withdrawal.h"
#include "cmd/commands.h"
#include "cmd/explain/federation_warnings.h"
#include "cmd/explain/write_check.h"
#include "cmd/input/convert.h"

#include "base/gotext.h"
#include "bundle.pb-c.h"
#include "proto/pb.h"

#include <openssl/err.h>
#include <openssl/x509.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

OWNABLE(X509, X509_free)

struct bundle_options {
	struct cli_flags cli;
	const char *format, *id, *path, *mode;
	bool yes;
};

/* Its address tells the default from a word that somebody typed. */
static const char pem_format[] = "pem";

#define FORMAT_FLAG                                                                                                    \
	FLAG_STRING(struct bundle_options, format, "format", pem_format, "Bundle format: pem or spiffe")

static enum code parse_format(const char *word, struct arena *arena, enum bundle_format *out, struct err *err)
{
	if (word[0] == '\0' || strcasecmp(word, "pem") == 0) {
		*out = BUNDLE_PEM;
		return CODE_OK;
	}
	if (strcasecmp(word, "spiffe") == 0) {
		*out = BUNDLE_SPIFFE;
		return CODE_OK;
	}
	return err_set(err, CODE_INVALID_ARGUMENT, "invalid format: %s", go_quoted(arena, word));
}

static enum code put_pem(struct buf *out, const Pb__Bundle *bundle, struct err *err)
{
	for (size_t i = 0; i < bundle->n_x509_authorities; i++) {
		struct span rest = pb_span(bundle->x509_authorities[i]->asn1);

		while (rest.len > 0) { /* one field may hold several */
			const struct span from = rest;
			OWN(X509) cert = cert_decode_keyless(&rest);

			ERR_clear_error();
			if (cert == NULL)
				return err_set(
					err, CODE_INTERNAL,
					"unable to parse certificates ASN.1 DER data: x509: malformed certificate");
			pem_write(out, "CERTIFICATE", (struct span){ from.data, from.len - rest.len });
		}
	}
	return CODE_OK;
}

static enum code show_bundle(const Pb__Bundle *bundle, enum bundle_format format, struct err *err)
{
	OWN_BUF out = { 0 };

	if (format == BUNDLE_PEM) {
		TRY(put_pem(&out, bundle, err));
	} else {
		TRY(jwks_write(bundle, JWKS_GO_SPIFFE, &out, err));
		buf_put(&out, '\n');
	}
	fwrite(out.data, 1, out.len, stdout);
	return CODE_OK;
}

static enum code run_show(struct cli *cli, const void *options, struct err *err)
{
	const struct bundle_options *o = options;
	Pb__GetBundleRequest request = PB__GET_BUNDLE_REQUEST__INIT;
	enum bundle_format format;
	Pb__Bundle *bundle;

	TRY(cli_call(cli, RPC(GetBundle, &request, &bundle), err));
	if (cli_json(cli))
		return cli_print_json(bundle, err);
	TRY(parse_format(o->format, cli->arena, &format, err));
	return show_bundle(bundle, format, err);
}

static enum code run_count(struct cli *cli, const void *options __attribute__((unused)), struct err *err)
{
	Pb__CountBundlesRequest request = PB__COUNT_BUNDLES_REQUEST__INIT;
	Pb__CountBundlesResponse *reply;

	TRY(cli_call(cli, RPC(CountBundles, &request, &reply), err));
	if (cli_json(cli))
		return cli_print_json(reply, err);
	printf("%d %s\n", reply->count, reply->count == 1 ? "bundle" : "bundles");
	return CODE_OK;
}

static enum code list_one(struct cli *cli, const struct bundle_options *o, struct err *err)
{
	Pb__GetFederatedBundleRequest request = PB__GET_FEDERATED_BUNDLE_REQUEST__INIT;
	enum bundle_format format;
	Pb__Bundle *bundle;

	request.trust_domain = o->id;
	TRY(cli_call(cli, RPC(GetFederatedBundle, &request, &bundle), err));
	if (cli_json(cli))
		return cli_print_json(bundle, err);
	TRY(parse_format(o->format, cli->arena, &format, err));
	return show_bundle(bundle, format, err);
}

static enum code run_list(struct cli *cli, const void *options, struct err *err)
{
	static const char stars[] = "****************************************";
	const struct bundle_options *o = options;
	Pb__ListFederatedBundlesRequest request = PB__LIST_FEDERATED_BUNDLES_REQUEST__INIT;
	Pb__ListFederatedBundlesResponse *reply;
	enum bundle_format format;

	if (o->id[0] != '\0')
		return list_one(cli, o, err);
	TRY(listing_read(cli, RPC(ListFederatedBundles, &request, &reply), err));
	if (cli_json(cli))
		return cli_print_json(reply, err);
	for (size_t i = 0; i < reply->n_bundles; i++) {
		if (i > 0)
			printf("\n");
		TRY(parse_format(o->format, cli->arena, &format, err));
		printf("%s\n* %s\n%s\n", stars, reply->bundles[i]->trust_domain, stars);
		TRY(show_bundle(reply->bundles[i], format, err));
	}
	return CODE_OK;
}

/* Without -format the form is found from the content. */
static enum code read_bundle(const struct bundle_options *o, struct arena *arena, Pb__Bundle **out, struct err *err)
{
	const char *path = o->path[0] != '\0' ? o->path : "-";
	enum bundle_format format;
	struct span text;

	TRY(parse_format(o->format, arena, &format, err));
	if (o->format == pem_format)
		format = BUNDLE_ANY;
	if (cli_read_file(path, arena, &text, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "unable to load bundle data");
	return convert_bundle(text, input_name(path), format, o->id, arena, out, err);
}

static enum code run_set(struct cli *cli, const void *options, struct err *err)
{
	const struct bundle_options *o = options;
	Pb__BatchSetFederatedBundleRequest request = PB__BATCH_SET_FEDERATED_BUNDLE_REQUEST__INIT;
	Pb__BatchSetFederatedBundleResponse *reply;
	const Pb__ClusterFederation *before;
	Pb__Bundle *bundle;
	enum code rc;

	if (o->id[0] == '\0')
		return err_set(err, CODE_INVALID_ARGUMENT, "id flag is required");
	TRY(read_bundle(o, cli->arena, &bundle, err));
	TRY(confirm_foreign_ca(cli, bundle->trust_domain, bundle, o->yes, err));
	request.bundle = &bundle;
	request.n_bundle = 1;
	before = federation_state_of(cli, o->id);
	rc = cli_call(cli, RPC(BatchSetFederatedBundle, &request, &reply), err);
	if (rc != CODE_OK)
		return err_wrap(err, rc, "failed to set federated bundle");
	if (before != NULL && reply->n_results > 0 && reply->results[0]->bundle != NULL) {
		warn_of_stored_bundle(cli, before, bundle);
		if (!before->related)
			terminal_say("Warning: nothing refreshes this bundle, so it works only until the partner's "
				     "keys rotate. To keep it current, run `" NAME " federation create`");
	}
	if (batch_finish_one(cli, &reply->base, err) != CODE_OK)
		return err_wrap(err, CODE_UNKNOWN, "failed to set federated bundle");
	if (!cli_json(cli))
		printf("bundle set.\n");
	return CODE_OK;
}

static enum code parse_mode(const char *word, struct arena *arena, Pb__BatchDeleteFederatedBundleRequest__Mode *out,
			    struct err *err)
{
	if (word[0] == '\0' || strcmp(word, "restrict") == 0)
		*out = PB__BATCH_DELETE_FEDERATED_BUNDLE_REQUEST__MODE__RESTRICT;
	else if (strcmp(word, "dissociate") == 0)
		*out = PB__BATCH_DELETE_FEDERATED_BUNDLE_REQUEST__MODE__DISSOCIATE;
	else if (strcmp(word, "delete") == 0)
		*out = PB__BATCH_DELETE_FEDERATED_BUNDLE_REQUEST__MODE__DELETE;
	else
		return err_set(err, CODE_INVALID_ARGUMENT, "unsupported mode %s", go_quoted(arena, word));
	return CODE_OK;
}

/* The modes other than restrict also change entries. */
static enum code check_entries(struct cli *cli, const struct bundle_options *o, bool deletes, struct err *err)
{
	const Pb__ListEntriesResponse *users;
	struct write_check check = { cli };
	struct entry_write *writes;

	TRY(withdrawal_check_sets(cli, o->id, &users, err));
	writes = arena_zalloc(cli->arena, users->n_entries * sizeof *writes);
	for (size_t i = 0; i < users->n_entries; i++)
		writes[i] = (struct entry_write){ users->entries[i]->id };
	if (deletes)
		TRY(write_check_run(&check, writes, users->n_entries, CHECK_ACCESS, err));
	return write_check_confirm(&check, o->yes, err);
}

static enum code run_delete(struct cli *cli, const void *options, struct err *err)
{
	const struct bundle_options *o = options;
	Pb__BatchDeleteFederatedBundleRequest request = PB__BATCH_DELETE_FEDERATED_BUNDLE_REQUEST__INIT;
	Pb__BatchDeleteFederatedBundleResponse *reply;
	const char *ids[] = { o->id };
	enum code rc;

	if (o->id[0] == '\0')
		return err_set(err, CODE_INVALID_ARGUMENT, "id is required");
	TRY(parse_mode(o->mode, cli->arena, &request.mode, err));
	if (request.mode != PB__BATCH_DELETE_FEDERATED_BUNDLE_REQUEST__MODE__RESTRICT && !flags_are_spires())
		TRY(check_entries(cli, o, request.mode == PB__BATCH_DELETE_FEDERATED_BUNDLE_REQUEST__MODE__DELETE,
				  err));
	request.trust_domains = ids;
	request.n_trust_domains = 1;
	rc = cli_call(cli, RPC(BatchDeleteFederatedBundle, &request, &reply), err);
	if (rc != CODE_OK)
		return err_wrap(err, rc, "failed to delete federated bundle");
	if (batch_finish_one(cli, &reply->base, err) != CODE_OK)
		return err_wrap(err, CODE_UNKNOWN, "failed to delete federated bundle %s",
				go_quoted(cli->arena, reply->n_results > 0 ? reply->results[0]->trust_domain : o->id));
	if (!cli_json(cli))
		printf("bundle deleted.\n");
	return CODE_OK;
}

static const struct flag show_flags[] = { CLI_FLAGS(struct bundle_options), FORMAT_FLAG, FLAG_END };
static const struct flag count_flags[] = { CLI_FLAGS(struct bundle_options), FLAG_END };
static const struct flag list_flags[] = {
	CLI_FLAGS(struct bundle_options),
	FORMAT_FLAG,
	FLAG_STRING(struct bundle_options, id, "id", "", "Show only the bundle of this trust domain"),
	FLAG_END,
};
static const struct flag set_flags[] = {
	CLI_CHANGE_FLAGS(struct bundle_options),
	FLAG_STRING(struct bundle_options, format, "format", pem_format,
		    "Bundle format: pem or spiffe; detected from the content if omitted"),
	FLAG_STRING(struct bundle_options, id, "id", "", "SPIFFE ID of the trust domain"),
	FLAG_STRING(struct bundle_options, path, "path", "",
		    "Path to the bundle file; standard input is read if omitted"),
	CLI_YES_FLAG(struct bundle_options, FOREIGN_CA_YES_HELP),
	FLAG_END,
};
static const struct flag delete_flags[] = {
	CLI_CHANGE_FLAGS(struct bundle_options),
	FLAG_STRING(struct bundle_options, id, "id", "", "SPIFFE ID of the trust domain"),
	FLAG_STRING(struct bundle_options, mode, "mode", "restrict",
		    "How to handle entries that federate with the bundle: restrict (refuse to delete the bundle), "
		    "dissociate (remove the bundle from them) or delete (delete them too)"),
	CLI_YES_FLAG(struct bundle_options, WIDENING_YES_HELP),
	FLAG_END,
};

const struct cli_command cmd_bundle_show = { { "bundle show", show_flags, .only_reads = true },
					     sizeof(struct bundle_options),
					     run_show };
const struct cli_command cmd_bundle_count = { { "bundle count", count_flags, .only_reads = true },
					      sizeof(struct bundle_options),
					      run_count };
const struct cli_command cmd_bundle_list = { { "bundle list", list_flags, "[TRUST_DOMAIN]", .argument = "id",
					       .only_reads = true },
					     sizeof(struct bundle_options),
					     run_list };
const struct cli_command cmd_bundle_set = { { "bundle set", set_flags, "[TRUST_DOMAIN]", .argument = "id",
					      .lenient = "format path" },
					    sizeof(struct bundle_options),
					    run_set };
const struct cli_command cmd_bundle_delete = { { "bundle delete", delete_flags, "[TRUST_DOMAIN]", .argument = "id",
						 .may_be_empty = "mode" },
					       sizeof(struct bundle_options),
					       run_delete };
