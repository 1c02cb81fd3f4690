/* SPDX-License-Identifier: Apache-2.0 */
/* Reads a partner's file with the reader of `apply`, and recognizes the files that people pass in its place. */
#include "cmd/federation/partner_file.h"

#include "base/clock.h"
#include "base/id.h"
#include "base/span_text.h"
#include "bundle/bundle_facts.h"
#include "cli/terminal.h"
#include "cmd/input/desired.h"

#include <string.h>

/* Twice the limit of a fetched bundle. The limit applies before any certificate is parsed. */
enum { FILE_MAX = 2 << 20 };

#define CREATE NAME " federation create -trustDomain TRUST_DOMAIN -bundleEndpointURL URL -bundleEndpointProfile "
#define CREATE_WEB "`" CREATE "https_web`"
#define CREATE_SPIFFE "`" CREATE "https_spiffe -endpointSpiffeID /spire/server -trustDomainBundlePath BUNDLE`"

static enum code prepare_text(struct span *text, struct arena *arena, struct err *err)
{
	const char *start = (const char *)text->data, *notes = strstr(start, "\n" PARTNER_FIRST_NOTE);

	if (strspn(start, " \t\n") == text->len)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "the file is empty; ask the partner to run `federation export` again");
	if (strcasestr(start, "bundleEndpointURL") == NULL && strcasestr(start, "bundle_endpoint_url") == NULL)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "the file has no bundleEndpointURL, so it is not from `federation export`; if it is the "
			       "output of `bundle show`, run " CREATE_SPIFFE);
	if (notes == NULL)
		return CODE_OK;
	/* A terminal, as with `kubectl exec -it`, merges standard error into the file. */
	terminal_say("Note: ignoring the notes of `federation export` at the end of the file. Do not trust the "
		     "fingerprint in them; get the fingerprint from the partner.");
	text->len = (size_t)(notes + 1 - start);
	text->data = (const uint8_t *)arena_strndup(arena, start, text->len);
	return CODE_OK;
}

static enum code check_bundle(const struct partner *partner, const char *own_td, struct arena *arena, struct err *err)
{
	struct bundle_facts facts;

	if (partner->bundle == NULL)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "the file has no bundle, which this command needs; run %s with the file's values",
			       partner->endpoint_id == NULL ? CREATE_WEB : CREATE_SPIFFE);
	facts = bundle_facts(partner->bundle, partner->td, own_td, arena);
	if (same_text(facts.other_td, own_td))
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "the file has a CA of %s, so it is your own bundle, or both trust domains have a shared "
			       "root. With a shared root, each can issue the other's SVIDs; to federate anyway, run "
			       "`" NAME " apply -set partners -f FILE`. Otherwise, ask the partner for its file",
			       own_td);
	/* With https_web, the first fetch does not need the file's CAs, and replaces them. */
	if (partner->endpoint_id != NULL && facts.expires_at_s != 0 && facts.expires_at_s <= clock_wall_s())
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "all CAs in the file have expired; ask the partner for a new file");
	if (facts.other_td != NULL)
		terminal_say("Warning: the file has a CA of %s", facts.other_td);
	return CODE_OK;
}

/* The operator names the trust domain. Otherwise one partner's file could replace another partner's keys. */
enum code partner_file_read(struct cli *cli, const char *name, const char *path, struct partner *partner,
			    const Pb__FederationRelationship **relationship, struct err *err)
{
	const struct desired_input input = { { &path, 1 }, "partner", .file_max = FILE_MAX, .prepare = prepare_text };
	const Pb__FederationRelationship *found;
	const char *td, *own_td;
	struct partner content;
	struct desired file;
	enum code rc;

	if (id_parse_td(name, cli->arena, &td, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "the first argument must be the partner's trust domain");
	rc = desired_read(&input, cli->arena, &file, err);
	desired_print_messages(&file);
	TRY(rc);
	if (file.n_relationships != 1 || file.n_entries > 0)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "the file must have one relationship with its bundle, and nothing else; "
			       "`federation export` writes such a file");
	found = file.relationships[0].relationship;
	TRY(cli_trust_domain(cli, &own_td, err));
	if (same_text(found->trust_domain, own_td))
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "this is your own file; send it to the partner, and add the partner's file here");
	if (!same_text(found->trust_domain, td))
		return err_set(err, CODE_INVALID_ARGUMENT, "the file is for %s, and not for %s", found->trust_domain,
			       td);
	content = (struct partner){ td, found->bundle_endpoint_url, NULL, file.relationships[0].first_bundle };
	if (found->bundle_endpoint_profile_case == PB__FEDERATION_RELATIONSHIP__BUNDLE_ENDPOINT_PROFILE_HTTPS_SPIFFE)
		content.endpoint_id = found->https_spiffe->endpoint_spiffe_id;
	TRY(check_bundle(&content, own_td, cli->arena, err));
	*partner = content;
	*relationship = found;
	return CODE_OK;
}
