/* SPDX-License-Identifier: Apache-2.0 */
/* Turns the pins of an enrollment token into trusted roots.
 *
 * The certificates come from a server that cannot be verified yet. That request uses a channel of its own, so no
 * unverified connection can ever carry the join token. Of the response, only roots that match a pin are kept. */
#include "agent/sync/inside.h"

#include "base/clock.h"
#include "base/gotext.h"
#include "base/reason.h"
#include "base/task.h"
#include "bundle.pb-c.h"
#include "proto/pb.h"

#include <string.h>

enum { FETCH_MS = 5000 };

static void keep_pinned(const struct enrollment_token *token, Pb__Bundle *bundle)
{
	size_t kept = 0;

	for (size_t i = 0; i < bundle->n_x509_authorities; i++)
		if (enrollment_token_pins(token, pb_span(bundle->x509_authorities[i]->asn1)))
			bundle->x509_authorities[kept++] = bundle->x509_authorities[i];
	bundle->n_x509_authorities = kept;
	bundle->n_jwt_authorities = 0;
}

/* Asks the connected server. FAILED_PRECONDITION: its bundle has none of the pinned roots. */
static enum code fetch_pinned(struct channel *channel, const struct enrollment_token *token, struct arena *arena,
			      Pb__Bundle **out, struct err *err)
{
	const struct channel_call call = { API "bundle.v1.Bundle/GetBundle", NULL, clock_mono_ms() + FETCH_MS };
	const char *address = channel_address(channel);
	Pb__GetBundleRequest request = PB__GET_BUNDLE_REQUEST__INIT;
	Pb__Bundle *bundle;

	address = arena_strdup(arena, address != NULL ? address : "an unknown address");
	if (channel_unary(channel, &call, &request, &pb__bundle__descriptor, arena, &bundle, err) != CODE_OK)
		return err_because(err, CODE_UNAVAILABLE, 0, "failed to fetch the trust bundle from %s: %s", address,
				   go_quoted(arena, err->text));
	keep_pinned(token, bundle);
	if (bundle->n_x509_authorities > 0) {
		*out = bundle;
		return CODE_OK;
	}
	if (strcmp(bundle->trust_domain, token->trust_domain) != 0)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "the server at %s belongs to trust domain %s, but the enrollment token is for \"%s\": "
			       "check the address, and create a new token with `" NAME " agent token -address`",
			       address, go_quoted(arena, bundle->trust_domain), token->trust_domain);
	return err_set(err, CODE_FAILED_PRECONDITION,
		       "the server at %s has none of the CAs that the enrollment token pins; the token is from other "
		       "servers, or the CAs have been replaced: create a new token with `" NAME " agent token`",
		       address);
}

/* An address may lead to a foreign or a broken server, so each one gets its turn. */
static enum code fetch_from_any(struct channel *channel, const struct enrollment_token *token, struct arena *arena,
				Pb__Bundle **out, struct err *err)
{
	struct err transient = { 0 };
	size_t tried = 0;

	do {
		enum code rc;

		if (channel_connect(channel, err) != CODE_OK)
			return err_wrap(err, CODE_UNAVAILABLE, "cannot reach a server");
		rc = fetch_pinned(channel, token, arena, out, err);
		if (rc == CODE_OK)
			return CODE_OK;
		if (rc == CODE_UNAVAILABLE)
			transient = *err;
		channel_disconnect(channel, CHANNEL_ABORT);
	} while (++tried < channel_n_endpoints(channel) && !task_cancelled());
	if (transient.code != CODE_OK) /* that server may be the right one */
		*err = transient;
	return err->code;
}

enum code trust_pinned_roots(struct agent *agent, const struct enrollment_token *token, struct err *err)
{
	static const struct svid_trust any_server = { .insecure = true };
	const struct strings *addresses = &agent->config->agent->addresses;
	const struct channel_options options = { .pool = agent->pool,
						 .addresses = addresses->items,
						 .n_addresses = addresses->n,
						 .round_robin = true,
						 .server = &any_server,
						 .only_pq = agent->config->require_pq_kem };
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(channel) channel = NULL;
	Pb__Bundle *roots = NULL;

	TRY(channel_new(&options, &channel, err));
	TRY(fetch_from_any(channel, token, arena, &roots, err));
	trust_bundle(agent, roots);
	agent->has_cached_bundle = false;
	channel_disconnect(uplink_channel(agent->stranger), CHANNEL_RECONNECT); /* it was verified with other roots */
	return CODE_OK;
}
