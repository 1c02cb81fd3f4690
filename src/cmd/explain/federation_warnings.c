/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/explain/federation_warnings.h"

#include "base/clock.h"
#include "bundle/bundle_facts.h"
#include "cli/terminal.h"

#include <inttypes.h>

#define UNDO "If that is a mistake, find the change in `" NAME " history`, and run `" NAME " history undo NUMBER`."

const Pb__ClusterFederation *federation_state_of(struct cli *cli, const char *td)
{
	Pb__ClusterFederationRequest request = PB__CLUSTER_FEDERATION_REQUEST__INIT;
	Pb__ClusterFederation *state;
	int exit_code = cli->exit_code;
	enum code rc;

	if (flags_are_spires())
		return NULL;
	request.trust_domain = td;
	request.local = true;
	rc = cli_call(cli, RPC(Federation, &request, &state), &(struct err){ 0 });
	cli->exit_code = exit_code;
	return rc == CODE_OK && state->state[0] != '\0' ? state : NULL;
}

const char *foreign_ca_risk(const char *td, const Pb__Bundle *bundle, struct arena *arena)
{
	const char *other = bundle_facts(bundle, td, NULL, arena).other_td;

	if (other == NULL)
		return NULL;
	return arena_printf(arena, "The bundle for %s has a CA of %s.", printable(td), printable(other));
}

enum code confirm_foreign_ca(struct cli *cli, const char *td, const Pb__Bundle *bundle, bool yes, struct err *err)
{
	const char *risk = bundle == NULL || yes || flags_are_spires() ? NULL : foreign_ca_risk(td, bundle, cli->arena);

	return risk == NULL ? CODE_OK : cli_confirm(cli, risk, err);
}

void warn_of_stored_bundle(struct cli *cli, const Pb__ClusterFederation *before, const Pb__Bundle *bundle)
{
	struct bundle_facts facts;
	const char *td;

	td = printable(before->trust_domain);
	facts = bundle_facts(bundle, before->trust_domain, NULL, cli->arena);
	if (facts.expires_at_s != 0 && facts.expires_at_s <= clock_wall_s())
		terminal_say("Warning: all CAs in the bundle for %s have expired. " UNDO, td);
	if (bundle->sequence_number != 0 && bundle->sequence_number < before->sequence_number)
		terminal_say(
			"Warning: the bundle for %s is older than the one that it replaced (sequence number %" PRIu64
			" instead of %" PRIu64 "), so it may have revoked keys. " UNDO,
			td, bundle->sequence_number, before->sequence_number);
}

void warn_of_relationship(struct cli *cli, const Pb__ClusterFederation *before,
			  const Pb__FederationRelationship *relationship)
{
	const Pb__ClusterFederation *endpoint;

	if (relationship->trust_domain_bundle != NULL)
		warn_of_stored_bundle(cli, before, relationship->trust_domain_bundle);
	if (relationship->bundle_endpoint_profile_case !=
	    PB__FEDERATION_RELATIONSHIP__BUNDLE_ENDPOINT_PROFILE_HTTPS_SPIFFE)
		return;
	endpoint = federation_state_of(cli, relationship->https_spiffe->endpoint_spiffe_id);
	if (endpoint != NULL && !endpoint->has_bundle)
		terminal_say("Warning: https_spiffe cannot work until a bundle of %s is stored; run `" NAME
			     " bundle set`",
			     printable(endpoint->trust_domain));
}
