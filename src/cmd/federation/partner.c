/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/federation/partner.h"

#include "base/string_list.h"
#include "ca/crypto.h"
#include "cli/terminal.h"

#include <inttypes.h>
#include <string.h>

enum { GROUPS = 8, GROUP_DIGITS = 4 };

enum code partner_states(struct cli *cli, bool count_entries, Pb__ClusterFederation **out, struct err *err)
{
	Pb__ClusterFederationRequest request = PB__CLUSTER_FEDERATION_REQUEST__INIT;

	request.all = true;
	request.count_entries = count_entries;
	return cli_call(cli, RPC(Federation, &request, out), err);
}

void partner_warn_of_other_ca(const char *td, const char *other_td)
{
	terminal_say("Warning: the bundle of %s has a CA of %s, so the owner of that CA can issue the partner's SVIDs.",
		     printable(td), printable(other_td));
}

void partner_warn_of_no_entry(const char *td)
{
	td = printable(td);
	terminal_say("Warning: no entry lists %s, so no workload gets its bundle. Run `" NAME
		     " federation add %s FILE -entry SPIFFE_ID`. Without a current file, run `" NAME
		     " entry edit SPIFFE_ID -federatesWith %s`, which replaces the entry's list of trust domains.",
		     td, td, td);
}

const char *partner_profile(const struct partner *partner)
{
	return partner->endpoint_id != NULL ? "https_spiffe" : "https_web";
}

static const char *key_line(const char *id, ProtobufCBinaryData key, struct arena *arena)
{
	return arena_printf(arena, "%s %s", digest_hex(DIGEST_SHA256, id, strlen(id), arena),
			    digest_hex(DIGEST_SHA256, key.data, key.len, arena));
}

/* It covers the sequence number too, because a forged high number would block all refreshes. */
const char *partner_fingerprint(const struct partner *partner, struct arena *arena)
{
	const Pb__Bundle *bundle = partner->bundle;
	const char *groups[GROUPS], *text;
	struct strings keys = { 0 };

	for (size_t i = 0; i < bundle->n_x509_authorities; i++)
		ARENA_PUSH(arena, keys.items, keys.n, key_line("", bundle->x509_authorities[i]->asn1, arena));
	for (size_t i = 0; i < bundle->n_jwt_authorities; i++)
		ARENA_PUSH(arena, keys.items, keys.n,
			   key_line(bundle->jwt_authorities[i]->key_id, bundle->jwt_authorities[i]->public_key, arena));
	keys.n = strings_sort_unique(keys.items, keys.n);
	text = arena_printf(arena, "%s\n%s\n%s\n%s\n%" PRIu64 "\n%s", partner->td, partner->url,
			    partner_profile(partner), partner->endpoint_id ?: "", bundle->sequence_number,
			    strings_join(arena, keys.items, keys.n, "\n"));
	text = digest_hex(DIGEST_SHA256, text, strlen(text), arena);
	for (size_t i = 0; i < GROUPS; i++)
		groups[i] = arena_strndup(arena, text + i * GROUP_DIGITS, GROUP_DIGITS);
	return strings_join(arena, groups, GROUPS, "-");
}
