/* SPDX-License-Identifier: Apache-2.0 */
/* Turns pins into trusted roots: those of an enrollment token, or those to which CA handovers lead.
 *
 * The certificates come from a server that cannot be verified yet. That request uses a channel of its own, so no
 * unverified connection can ever carry the join token. Of the response, only roots that match a pin are kept. */
#include "agent/sync/inside.h"

#include "base/clock.h"
#include "base/gotext.h"
#include "base/reason.h"
#include "base/task.h"
#include "bundle.pb-c.h"
#include "bundle/ca_handover.h"
#include "proto/pb.h"

#include <string.h>
#include <sys/param.h>

enum { FETCH_MS = 5000, HANDOVER_MS = 30 * 1000 /* includes the wait at the server's rate limit */ };

/* --- unverified servers --- */

/* `offered` is the bundle of the connected server. FAILED_PRECONDITION: that server is of no use. */
typedef enum code offer_fn(void *ctx, struct channel *channel, const char *address, Pb__Bundle *offered,
			   struct err *err);

static enum code ask_one(struct channel *channel, offer_fn *take, void *ctx, struct err *err)
{
	const struct channel_call call = { API "bundle.v1.Bundle/GetBundle", NULL, clock_mono_ms() + FETCH_MS };
	Pb__GetBundleRequest request = PB__GET_BUNDLE_REQUEST__INIT;
	OWN_STRUCT(arena) arena = arena_new();
	const char *address = arena_strdup(arena, channel_address(channel) ?: "an unknown address");
	Pb__Bundle *bundle;

	if (channel_unary(channel, &call, &request, &pb__bundle__descriptor, arena, &bundle, err) != CODE_OK)
		return err_because(err, CODE_UNAVAILABLE, 0, "failed to fetch the trust bundle from %s: %s", address,
				   go_quoted(arena, err->text));
	return take(ctx, channel, address, bundle, err);
}

/* An address may lead to a foreign or a broken server, so each one gets its turn. */
static enum code ask_any(struct agent *agent, struct strings addresses, offer_fn *take, void *ctx, struct err *err)
{
	static const struct svid_trust any_server = { .insecure = true };
	const struct channel_options options = { .pool = agent->pool,
						 .addresses = addresses.items,
						 .n_addresses = addresses.n,
						 .round_robin = true,
						 .server = &any_server,
						 .only_pq = agent->config->require_pq_kem };
	OWN_STRUCT(channel) channel = NULL;
	struct err transient = { 0 };
	size_t tried = 0;

	TRY(channel_new(&options, &channel, err));
	channel_set_handshake_timeout(channel, SPREADS_IN_A_HANDSHAKE * (int64_t)agent->reconnect_spread_ms);
	do {
		enum code rc;

		if (channel_connect(channel, err) != CODE_OK)
			return err_wrap(err, CODE_UNAVAILABLE, "cannot reach a server");
		rc = ask_one(channel, take, ctx, err);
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

/* --- an enrollment token --- */

struct enrolling {
	struct agent *agent;
	const struct enrollment_token *token;
};

static void keep_pinned(const struct enrollment_token *token, Pb__Bundle *bundle)
{
	size_t kept = 0;

	for (size_t i = 0; i < bundle->n_x509_authorities; i++)
		if (enrollment_token_pins(token, pb_span(bundle->x509_authorities[i]->asn1)))
			bundle->x509_authorities[kept++] = bundle->x509_authorities[i];
	bundle->n_x509_authorities = kept;
	bundle->n_jwt_authorities = 0;
}

static enum code trust_pinned(void *ctx, struct channel *channel __attribute__((unused)), const char *address,
			      Pb__Bundle *bundle, struct err *err)
{
	const struct enrolling *enrolling = ctx;
	const struct enrollment_token *token = enrolling->token;
	OWN_STRUCT(arena) arena = arena_new();

	keep_pinned(token, bundle);
	if (bundle->n_x509_authorities > 0) {
		trust_bundle(enrolling->agent, bundle);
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

enum code trust_pinned_roots(struct agent *agent, const struct enrollment_token *token, struct err *err)
{
	TRY(ask_any(agent, agent->config->agent->addresses, trust_pinned, &(struct enrolling){ agent, token }, err));
	agent->has_cached_bundle = false;
	channel_disconnect(uplink_channel(agent->stranger), CHANNEL_RECONNECT); /* it was verified with other roots */
	return CODE_OK;
}

/* --- CA handovers --- */

struct walking {
	struct agent *agent;
	struct ca_walk start;
};

static enum code fetch_handover(void *channel, const uint8_t pin[CA_PIN_LEN], struct arena *arena, Pb__CaHandover **out,
				struct err *err)
{
	const struct channel_call call = { "/" NAME ".agent.v1.News/GetCaHandover", NULL,
					   clock_mono_ms() + HANDOVER_MS };
	Pb__CaHandoverRequest request = PB__CA_HANDOVER_REQUEST__INIT;
	enum code rc;

	request.signer_sha256 = pb_bytes((struct span){ pin, CA_PIN_LEN });
	rc = channel_unary(channel, &call, &request, &pb__ca_handover__descriptor, arena, out, err);
	if (rc == CODE_UNIMPLEMENTED || (rc == CODE_OK && (*out)->content.len == 0))
		return CODE_NOT_FOUND;
	return rc == CODE_OK ? rc : err_because(err, rc, 0, "%s", go_quoted(arena, err->text));
}

/* The roots are trusted for this one call, so that a failure leaves the cached bundle in use. */
static enum code store_verified_bundle(struct agent *agent, const Pb__Bundle *roots, struct err *err)
{
	struct channel *channel = uplink_channel(agent->stranger);
	OWN_STRUCT(arena) arena = arena_new();
	Pb__Bundle *bundle;
	enum code rc;

	uplink_set_bundle(agent->stranger, roots);
	channel_disconnect(channel, CHANNEL_RECONNECT);
	rc = fetch_own_bundle(agent->stranger, arena, &bundle, err);
	uplink_set_bundle(agent->stranger, agent->trusted);
	if (rc != CODE_OK)
		rc = err_wrap(err, CODE_UNAVAILABLE, "the CA handovers are valid, but verify no server yet");
	else if (bundle->sequence_number <= agent->trusted->sequence_number)
		rc = err_set(err, CODE_UNAVAILABLE, "the server's bundle is not newer than the cached one");
	else
		rc = store_own_bundle(agent, bundle, err);
	if (rc != CODE_OK || clock_wall_s() < agent->own.not_after_s) /* an expired agent attests on this connection */
		channel_disconnect(channel, CHANNEL_RECONNECT);
	return rc;
}

static enum code walk_and_store(void *ctx, struct channel *channel, const char *address, Pb__Bundle *offered,
				struct err *err)
{
	const struct walking *walking = ctx;

	if (ca_walk_to(walking->start, offered, fetch_handover, channel, err) != CODE_OK)
		return err_wrap(err, err->code, "server %s", address);
	return store_verified_bundle(walking->agent, offered, err);
}

static enum code explain_no_signer(const struct agent *agent, struct err *err)
{
	int64_t until_s = 0;

	for (size_t i = 0; agent->has_cached_bundle && i < agent->trusted->n_x509_authorities; i++)
		until_s = MAX(until_s, ca_handover_until_s(pb_span(agent->trusted->x509_authorities[i]->asn1),
							   agent->config->trust_domain));
	if (until_s != 0 && until_s < clock_wall_s())
		return err_set(err, CODE_UNIMPLEMENTED,
			       "by this machine's clock, it was down for longer than max_absence");
	return err_set(err, CODE_UNIMPLEMENTED, "its cached CAs allow no CA handover, as with max_absence = \"0\"");
}

enum code follow_ca_handovers(struct agent *agent, struct err *err)
{
	int64_t contact_s = MAX(agent->own.not_before_s, agent_synced_at_s(agent));
	OWN_STRUCT(arena) arena = arena_new();
	struct walking walking = { agent };

	if (!agent->has_cached_bundle || !ca_walk_begin(&walking.start, agent->trusted, agent->config->trust_domain,
							contact_s, clock_wall_s(), arena))
		return explain_no_signer(agent, err);
	return ask_any(agent, members_dial_list(agent, arena), walk_and_store, &walking, err);
}
