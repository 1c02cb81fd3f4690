/* SPDX-License-Identifier: Apache-2.0 */
#include "availability/member_probe.h"

#include "base/clock.h"
#include "base/offload.h"
#include "grpc/channel_stream.h"
#include "net/lookup.h"

OWNABLE_STRUCT(reader, reader_close)

struct bundle_read {
	const struct server *server;
	struct arena *arena;
	Pb__Bundle **out;
};

/* Runs on a worker thread, because opening a reader blocks on a frozen file system. */
static enum code read_bundle(void *ctx, struct err *err)
{
	const struct bundle_read *read = ctx;
	OWN_STRUCT(reader) reader = NULL;
	OWN_STRUCT(view) view = NULL;

	TRY(replica_reader(read->server->replica, &reader, err));
	TRY(view_open(reader, &view, err));
	return view_bundle(view, read->server->td, read->arena, read->out, err);
}

enum code member_probe_bundle(const struct server *server, struct arena *arena, Pb__Bundle **out, struct err *err)
{
	TRY(offload_call(read_bundle, &(struct bundle_read){ server, arena, out }, err));
	if ((*out)->n_x509_authorities == 0)
		return err_set(err, CODE_NOT_FOUND, "the local trust bundle is empty");
	return CODE_OK;
}

enum code member_probe(const struct server *server, const Pb__Bundle *bundle, const char *address, int64_t timeout_ms,
		       struct arena *arena, Pb__ClusterLed **out, struct err *err)
{
	const struct svid_trust trust = { .id = server->server_id, .bundle = bundle };
	const struct channel_options options = {
		.addresses = &address,
		.n_addresses = 1,
		.server = &trust,
		.connect_timeout_ms = timeout_ms,
		.is_interactive = true,
		.small_packets = true, /* a wrong MTU may be what has cut this node off */
	};
	const Pb__ClusterLedRequest request = PB__CLUSTER_LED_REQUEST__INIT;
	struct channel_call call = { .path = "/" NAME ".cluster.v1.Cluster/Led" };
	OWN_STRUCT(channel) channel = NULL;

	lookup_remember_address(address);
	TRY(channel_new(&options, &channel, err));
	TRY(channel_connect(channel, err));
	call.deadline_ms = clock_mono_ms() + timeout_ms;
	return channel_unary(channel, &call, &request, &pb__cluster_led__descriptor, arena, out, err);
}
