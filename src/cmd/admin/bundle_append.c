/* SPDX-License-Identifier: Apache-2.0 */
/* `bundle append`. The owner of an appended CA can issue any identity, so the command checks the whole file before it
 * adds anything. The checks are here and not in AppendBundle, which accepts what SPIRE accepts. */
#include "authority/slots.h"
#include "base/clock.h"
#include "base/gotext.h"
#include "base/gotime.h"
#include "base/id.h"
#include "base/limits.h"
#include "ca/chain.h"
#include "ca/trust_check.h"
#include "ca/x509.h"
#include "cli/cli.h"
#include "cli/listing.h"
#include "cli/print.h"
#include "cmd/commands.h"
#include "proto/pb.h"
#include "store/revocations.h"

#include "authorities.pb-c.h"
#include "bundle.pb-c.h"

#include <openssl/x509v3.h>
#include <stdio.h>
#include <string.h>

OWNABLE(X509, X509_free)

enum {
	LONG_LIST = 4,                 /* new CAs; a change of the root needs one or two */
	FILE_BYTES = 2 * LIMIT_BUNDLE, /* PEM is a third larger than DER */
};

struct append_options {
	struct cli_flags cli;
	const char *path;
	bool yes;
};

struct ca {
	Pb__X509Certificate *message;
	struct x509_facts facts;
	struct span key;
	bool is_valid_ca, is_root;
	bool is_revoked;     /* according to the list that the user has seen */
	const char *partner; /* the federated bundle that has it */
	const char *doubt;   /* why it needs a confirmation; NULL: it needs none */
};

struct ca_list {
	struct ca *items;
	size_t n;
};

/* What the cluster trusts now. */
struct trust {
	Pb__Bundle *bundle;
	struct ca_list own, partners;
	Pb__Authorities *authorities;
	Pb__Revocations revocations;
};

/* --- reading --- */

static enum code read_ca(Pb__X509Certificate *message, struct arena *arena, struct ca *out, struct err *err)
{
	struct ca ca = { message };
	OWN(X509) cert = NULL;
	const ASN1_BIT_STRING *key;

	TRY(cert_parse(pb_span(message->asn1), &cert, err));
	TRY(x509_read(pb_span(message->asn1), arena, &ca.facts, err));
	key = X509_get0_pubkey_bitstr(cert);
	ca.key.len = (size_t)ASN1_STRING_length(key);
	ca.key.data = arena_memdup(arena, ASN1_STRING_get0_data(key), ca.key.len);
	ca.is_valid_ca = X509_check_ca(cert) == 1; /* CA:TRUE, and no key usage that forbids signing certificates */
	ca.is_root = (X509_get_extension_flags(cert) & EXFLAG_SS) != 0;
	*out = ca;
	return CODE_OK;
}

/* A stored certificate that cannot be read equals none of the file's, so it is skipped. */
static void add_stored(struct ca_list *list, const Pb__Bundle *bundle, struct arena *arena)
{
	for (size_t i = 0; i < bundle->n_x509_authorities; i++) {
		struct ca ca;

		if (read_ca(bundle->x509_authorities[i], arena, &ca, &(struct err){ 0 }) != CODE_OK)
			continue;
		ca.partner = bundle->trust_domain;
		ARENA_PUSH(arena, list->items, list->n, ca);
	}
}

static enum code read_authorities(struct cli *cli, struct trust *out, struct err *err)
{
	Pb__ListAuthoritiesRequest request = PB__LIST_AUTHORITIES_REQUEST__INIT;
	enum code rc;

	request.linearizable = request.list_revoked = true;
	rc = cli_call(cli, RPC(ListAuthorities, &request, &out->authorities), err);
	if (rc == CODE_UNIMPLEMENTED) /* SPIRE */
		out->authorities = pb_new(&pb__authorities__descriptor, cli->arena);
	else if (rc != CODE_OK)
		return rc;
	for (size_t i = 0; i < out->authorities->n_revoked_keys; i++) {
		Pb__Revocations__Authority *revoked = pb_new(&pb__revocations__authority__descriptor, cli->arena);

		revoked->key_digest = out->authorities->revoked_keys[i];
		ARENA_PUSH(cli->arena, out->revocations.authorities, out->revocations.n_authorities, revoked);
	}
	return CODE_OK;
}

static enum code read_trust(struct cli *cli, struct trust *out, struct err *err)
{
	const Pb__GetBundleRequest get = PB__GET_BUNDLE_REQUEST__INIT;
	Pb__ListFederatedBundlesRequest list = PB__LIST_FEDERATED_BUNDLES_REQUEST__INIT;
	Pb__ListFederatedBundlesResponse *partners;

	TRY(read_authorities(cli, out, err));
	TRY(cli_call(cli, RPC(GetBundle, &get, &out->bundle), err));
	add_stored(&out->own, out->bundle, cli->arena);
	TRY(listing_read(cli, RPC(ListFederatedBundles, &list, &partners), err));
	for (size_t i = 0; i < partners->n_bundles; i++)
		add_stored(&out->partners, partners->bundles[i], cli->arena);
	return CODE_OK;
}

/* --- the checks --- */

static bool has_same_key(const struct ca *a, const struct ca *b)
{
	return a->key.len == b->key.len && memcmp(a->key.data, b->key.data, a->key.len) == 0;
}

/* A tainted certificate does not count, so that the refusal can name it. */
static bool contains(const struct ca_list *list, const struct ca *ca)
{
	for (size_t i = 0; i < list->n; i++) {
		const Pb__X509Certificate *other = list->items[i].message;

		if (!other->tainted && other->asn1.len == ca->message->asn1.len &&
		    memcmp(other->asn1.data, ca->message->asn1.data, other->asn1.len) == 0)
			return true;
	}
	return false;
}

static bool is_revoked(const struct trust *trust, const struct ca *ca)
{
	return revocations_find(&trust->revocations, ca->message, NULL) != NULL;
}

/* A revocation names a CA by its subject key identifier. */
static const char *why_not_removable(const struct trust *trust, const struct ca *ca)
{
	const char *id = ca->facts.subject_key_id;

	if (id[0] == '\0')
		return "it has no subject key identifier, so it could never be revoked; issue it again with one";
	for (size_t i = 0; i < trust->own.n; i++) {
		const struct ca *own = &trust->own.items[i];

		if (own->message->tainted && has_same_key(own, ca))
			return "its key is tainted, and a taint cannot be undone; first finish the revocation";
		if (strcmp(own->facts.subject_key_id, id) == 0 && !has_same_key(own, ca))
			return "another CA of the trust bundle has its subject key identifier, so it could not be "
			       "revoked separately; issue it again with another identifier";
	}
	for (size_t i = 0; i < trust->authorities->n_authorities; i++) {
		const Pb__Authority *node_ca = trust->authorities->authorities[i];

		if (!node_ca->jwt && node_ca->upstream_id[0] != '\0' && strcmp(node_ca->id, id) == 0)
			return "it is a node's CA, which only its upstream root can revoke; pass that root instead";
	}
	return NULL;
}

static const char *why_refused(const struct trust *trust, const struct ca *ca, struct arena *arena)
{
	char when[GO_TIME_MAX];
	struct err why = { 0 };

	if (trust_check_cert(pb_span(ca->message->asn1), &why) != CODE_OK)
		return arena_printf(arena, "programs in Go could not use the trust bundle any more: %s", why.text);
	if (!ca->is_valid_ca)
		return "it is not a CA that may sign certificates; pass the root CA that issued it";
	if (ca->facts.not_after_s <= (trust->authorities->now ?: clock_wall_s()))
		return arena_printf(arena, "it expired at %s; remove it from the file",
				    go_time_rfc3339(ca->facts.not_after_s, when));
	return why_not_removable(trust, ca);
}

/* The other trust domain that the CA names, or whose federated bundle has its key. NULL: none. */
static const char *other_trust_domain(const struct trust *trust, const struct ca *ca, struct arena *arena)
{
	struct spiffe_id id;

	if (ca->facts.uri != NULL && id_parse(ca->facts.uri, arena, &id, NULL) == CODE_OK &&
	    strcmp(id.td, trust->bundle->trust_domain) != 0)
		return id.td;
	for (size_t i = 0; i < trust->partners.n; i++)
		if (has_same_key(&trust->partners.items[i], ca))
			return trust->partners.items[i].partner;
	return NULL;
}

static const char *doubt_about(const struct trust *trust, const struct ca *ca, struct arena *arena)
{
	const char *other = other_trust_domain(trust, ca, arena);

	if (ca->is_revoked)
		return "This cluster has revoked it. All certificates that it has issued become valid again.";
	if (other != NULL)
		return arena_printf(arena,
				    "It belongs to the trust domain %s. To trust only that domain's identities, "
				    "use `" NAME " federation add`.",
				    other);
	if (!ca->is_root)
		return "It is an intermediate CA. As a root, it stays trusted after its issuer is revoked.";
	return NULL;
}

static const char *subject_of(const struct ca *ca, struct arena *arena)
{
	return go_quoted(arena, x509_subject_text(pb_span(ca->message->asn1), arena));
}

/* Finds the file's CAs that the trust bundle lacks. */
static enum code check_file(const struct certs *certs, const struct trust *trust, const char *path, struct arena *arena,
			    struct ca_list *out, struct err *err)
{
	for (size_t i = 0; i < certs->n; i++) {
		Pb__X509Certificate *message = pb_new(&pb__x509_certificate__descriptor, arena);
		struct ca ca = { message };
		struct err unreadable = { 0 };
		const char *refusal;

		message->asn1 = pb_bytes(cert_der(certs->list[i], arena));
		if (read_ca(message, arena, &ca, &unreadable) != CODE_OK)
			refusal = unreadable.text;
		else if (contains(&trust->own, &ca) || contains(out, &ca))
			continue;
		else
			refusal = why_refused(trust, &ca, arena);
		if (refusal != NULL)
			return err_set(err, CODE_INVALID_ARGUMENT,
				       "cannot add certificate %zu of %s, %s: %s\nNothing was changed", i + 1, path,
				       subject_of(&ca, arena), refusal);
		ca.is_revoked = is_revoked(trust, &ca);
		ca.doubt = doubt_about(trust, &ca, arena);
		ARENA_PUSH(arena, out->items, out->n, ca);
	}
	return CODE_OK;
}

/* --- the command --- */

static void print_list(const struct ca_list *added, const char *td, FILE *out, struct arena *arena)
{
	fprintf(out, "Adding %zu %s, whose %s can then issue any identity of %s:\n", added->n,
		cli_plural(added->n, "CA", "CAs"), cli_plural(added->n, "owner", "owners"), printable(td));
	for (size_t i = 0; i < added->n; i++) {
		const struct ca *ca = &added->items[i];
		char when[GO_TIME_MAX];

		fprintf(out, "  %s  %s, until %s\n", ca->facts.subject_key_id, subject_of(ca, arena),
			go_time_rfc3339(ca->facts.not_after_s, when));
		if (ca->doubt != NULL)
			fprintf(out, "    %s\n", printable(ca->doubt));
	}
	fflush(out);
}

static enum code confirm(struct cli *cli, const struct append_options *options, const struct ca_list *added,
			 struct err *err)
{
	const char *cause = added->n >= LONG_LIST ? arena_printf(cli->arena, "has %zu new CAs", added->n) : NULL;

	for (size_t i = 0; i < added->n; i++)
		if (added->items[i].doubt != NULL)
			cause = "has a CA that is revoked, is not a root, or belongs to another trust domain";
	if (cause == NULL || options->yes)
		return CODE_OK;
	return cli_confirm(cli, arena_printf(cli->arena, "The file %s.", cause), err);
}

/* The call lifts the revocations of all its CAs, including one that was revoked while the question was open. */
static enum code check_no_new_revocation(struct cli *cli, const struct ca_list *added, struct err *err)
{
	struct trust now = { .revocations = PB__REVOCATIONS__INIT };

	TRY(read_authorities(cli, &now, err));
	for (size_t i = 0; i < added->n; i++)
		if (!added->items[i].is_revoked && is_revoked(&now, &added->items[i]))
			return err_set(err, CODE_ABORTED, "the CA %s was revoked meanwhile; nothing was changed",
				       added->items[i].facts.subject_key_id);
	return CODE_OK;
}

static enum code append(struct cli *cli, const struct ca_list *added, struct trust *trust, struct err *err)
{
	Pb__AppendBundleRequest request = PB__APPEND_BUNDLE_REQUEST__INIT;

	for (size_t i = 0; i < added->n; i++) {
		ARENA_PUSH(cli->arena, request.x509_authorities, request.n_x509_authorities, added->items[i].message);
		cli->reinstates |= added->items[i].is_revoked;
	}
	if (cli->reinstates)
		TRY(check_no_new_revocation(cli, added, err));
	TRY(cli_call(cli, RPC(AppendBundle, &request, &trust->bundle), err));
	for (size_t i = 0; i < added->n; i++)
		if (!publishes_cert(trust->bundle, &added->items[i].message->asn1))
			return err_set(err, CODE_FAILED_PRECONDITION,
				       "the CA %s is revoked, and was not added; run the command again on a voter",
				       added->items[i].facts.subject_key_id);
	return CODE_OK;
}

static void put_added(struct buf *out, const struct ca_list *added, struct arena *arena)
{
	json_write(out, J_BEGIN_OBJECT(NAME), J_BEGIN_ARRAY("added"));
	for (size_t i = 0; i < added->n; i++) {
		const struct ca *ca = &added->items[i];

		json_write_object(out, J_STR("subject_key_id", ca->facts.subject_key_id),
				  J_STR("subject", subject_of(ca, arena)), J_NUM("expires_at", ca->facts.not_after_s),
				  J_OPT("doubt", ca->doubt));
	}
	json_write(out, J_END_ARRAY, J_END_OBJECT);
}

static enum code run(struct cli *cli, const void *arg, struct err *err)
{
	const struct append_options *options = arg;
	struct trust trust = { .revocations = PB__REVOCATIONS__INIT };
	struct ca_list added = { 0 };
	OWN_CERTS certs = { 0 };
	OWN_BUF members = { 0 };
	size_t n;

	if (options->path[0] == '\0')
		return err_set(err, CODE_INVALID_ARGUMENT, "pass the PEM file with the root CAs as -path");
	TRY(certs_load_within(options->path, FILE_BYTES, &certs, err));
	TRY(read_trust(cli, &trust, err));
	TRY(check_file(&certs, &trust, options->path, cli->arena, &added, err));
	if (added.n > 0) {
		print_list(&added, trust.bundle->trust_domain, cli_json(cli) ? stderr : stdout, cli->arena);
		TRY(confirm(cli, options, &added, err));
		TRY(append(cli, &added, &trust, err));
	}
	put_added(&members, &added, cli->arena);
	if (cli_json(cli))
		return cli_print_json_with(trust.bundle, &members, err);
	n = trust.bundle->n_x509_authorities;
	printf("%sThe trust bundle now has %zu %s.\n", added.n == 0 ? "The file has no new CA.\n" : "", n,
	       cli_plural(n, "CA", "CAs"));
	return CODE_OK;
}

static const struct flag flags[] = {
	CLI_CHANGE_FLAGS(struct append_options),
	FLAG_STRING(struct append_options, path, "path", "", "PEM file with the root CAs"),
	FLAG_BOOL(struct append_options, yes, "yes",
		  "Confirm a revoked CA, an intermediate CA, another trust domain's CA, or more than three new CAs"),
	FLAG_END,
};

const struct cli_command cmd_bundle_append = { { "bundle append", flags, "[FILE]", .argument = "path" },
					       sizeof(struct append_options),
					       run };
