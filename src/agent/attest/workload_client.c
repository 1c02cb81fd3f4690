/* SPDX-License-Identifier: Apache-2.0 */
/* Each function opens a connection, and reads the first response of one stream. */
#include "agent/attest/workload_client.h"

#include "base/clock.h"
#include "ca/x509.h"
#include "proto/pb.h"

#include <string.h>

enum { TIMEOUT_MS = 20 * 1000 };

/* `reply` is as for channel_stream_recv. */
static enum code first_response(const char *socket_path, const char *method, const ProtobufCMessageDescriptor *type,
				struct arena *arena, void *reply, struct err *err)
{
	static const Pb__WorkloadX509SVIDRequest empty = PB__WORKLOAD_X509_SVIDREQUEST__INIT; /* as both requests are */
	OWN_STRUCT(channel) channel = NULL;
	OWN_STRUCT(channel_stream) stream = NULL;
	void *message;

	TRY(channel_new(&(struct channel_options){ .unix_path = socket_path }, &channel, err));
	stream = workload_call(channel, method, &empty, NULL, clock_mono_ms() + TIMEOUT_MS);
	TRY(channel_stream_recv(stream, type, arena, &message, err));
	if (message == NULL)
		return err_set(err, CODE_UNAVAILABLE, "the stream ended without a response");
	memcpy(reply, &message, sizeof message);
	return CODE_OK;
}

static enum code fetch_svid(const char *socket_path, struct own_svid **out, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__WorkloadX509SVIDResponse *response;
	enum code rc;

	TRY(first_response(socket_path, "/SpiffeWorkloadAPI/FetchX509SVID", &pb__workload_x509_svidresponse__descriptor,
			   arena, &response, err));
	if (response->n_svids == 0)
		return err_set(err, CODE_UNAVAILABLE, "the response contains no SVID");
	rc = workload_svid(response->svids[0], NULL, out, err);
	workload_wipe(response);
	return rc;
}

enum code workload_client_svid(const char *socket_path, struct own_svid **out, struct err *err)
{
	if (fetch_svid(socket_path, out, err) == CODE_OK)
		return CODE_OK;
	return err_wrap(err, CODE_UNAVAILABLE, "unable to fetch SVID from workload API at %s", socket_path);
}

static enum code make_bundle(const char *trust_domain, struct span ders, struct arena *arena, Pb__Bundle **out,
			     struct err *err)
{
	Pb__Bundle *bundle = pb_new(&pb__bundle__descriptor, arena);
	struct span *roots;

	TRY(x509_split(ders, arena, &roots, &bundle->n_x509_authorities, err));
	bundle->trust_domain = trust_domain;
	bundle->x509_authorities = arena_alloc(arena, bundle->n_x509_authorities * sizeof *bundle->x509_authorities);
	for (size_t i = 0; i < bundle->n_x509_authorities; i++) {
		bundle->x509_authorities[i] = pb_new(&pb__x509_certificate__descriptor, arena);
		bundle->x509_authorities[i]->asn1 = pb_bytes(roots[i]);
	}
	*out = bundle;
	return CODE_OK;
}

static enum code fetch_bundle(const char *socket_path, const char *trust_domain, struct arena *arena, Pb__Bundle **out,
			      struct err *err)
{
	const char *id = arena_printf(arena, "spiffe://%s", trust_domain);
	Pb__WorkloadX509Bundles *response;

	TRY(first_response(socket_path, "/SpiffeWorkloadAPI/FetchX509Bundles", &pb__workload_x509_bundles__descriptor,
			   arena, &response, err));
	for (size_t i = 0; i < response->n_bundles; i++) {
		const Pb__WorkloadBundle *item = response->bundles[i];

		if (item->value.len > 0 && (strcmp(item->key, id) == 0 || strcmp(item->key, trust_domain) == 0))
			return make_bundle(trust_domain, pb_span(item->value), arena, out, err);
	}
	return err_set(err, CODE_UNAVAILABLE,
		       "it did not provide a trust bundle for trust domain \"%s\"; this agent's entry there must "
		       "federate with that trust domain",
		       trust_domain);
}

enum code workload_client_bundle(const char *socket_path, const char *trust_domain, struct arena *arena,
				 Pb__Bundle **out, struct err *err)
{
	if (fetch_bundle(socket_path, trust_domain, arena, out, err) == CODE_OK)
		return CODE_OK;
	return err_wrap(err, CODE_UNAVAILABLE, "unable to fetch trust bundle from SPIFFE Workload API %s", socket_path);
}
