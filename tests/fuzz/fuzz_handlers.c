/* SPDX-License-Identifier: Apache-2.0 */
/* The real RPC handlers: a call's arena stays within a bound that is linear in the size of the request.
 *
 * An input is three bytes, then the request:
 *   0  the index in `methods`
 *   1  bit 0: audit logging is on; the other bits: the repeated field to lengthen, counted depth first
 *   2  that field gets ITEMS_STEP times this many items, copied from the ones that it has
 * Mutation alone would never produce thousands of items. */
#include "api/route.h"
#include "lib/arena_bound.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum {
	HEADER = 3,
	ITEMS_STEP = 32,
	BATCH_ITEMS_STEP = 6,       /* each item of a batch is a command and some log lines */
	ADDED_BYTES_MAX = 24 << 10, /* keeps a batch of signatures well below the time limit of one input */
	CALLS_MAX = 200,            /* the harness keeps every call until it is closed */
};

/* Append only: the samples hold indexes. Left out are the methods that need a part of the server that the harness
 * lacks (CA rotation, a cluster, Istio, the federation poller), and those that no caller here may call. */
static const char *const methods[] = {
	"Agent.CountAgents",
	"Agent.ListAgents",
	"Agent.GetAgent",
	"Agent.DeleteAgent",
	"Agent.BanAgent",
	"Agent.CreateJoinToken",
	"Agent.AttestAgent",
	"Agent.RenewAgent",
	"Agent.PostStatus",
	"Bundle.GetBundle",
	"Bundle.AppendBundle",
	"Bundle.ListFederatedBundles",
	"Bundle.GetFederatedBundle",
	"Bundle.BatchCreateFederatedBundle",
	"Bundle.BatchUpdateFederatedBundle",
	"Bundle.BatchSetFederatedBundle",
	"Bundle.BatchDeleteFederatedBundle",
	"Entry.CountEntries",
	"Entry.ListEntries",
	"Entry.GetEntry",
	"Entry.BatchCreateEntry",
	"Entry.BatchUpdateEntry",
	"Entry.BatchDeleteEntry",
	"Entry.GetAuthorizedEntries",
	"Entry.SyncAuthorizedEntries",
	"SVID.MintX509SVID",
	"SVID.MintJWTSVID",
	"SVID.BatchNewX509SVID",
	"SVID.NewJWTSVID",
	"TrustDomain.ListFederationRelationships",
	"TrustDomain.GetFederationRelationship",
	"TrustDomain.BatchCreateFederationRelationship",
	"TrustDomain.BatchUpdateFederationRelationship",
	"TrustDomain.BatchDeleteFederationRelationship",
};

static struct harness *server;

static void close_server(void)
{
	if (server != NULL)
		arena_bound_close(TAKE(server));
}

static void open_server(void)
{
	static bool registered;

	server = arena_bound_open();
	if (!registered) /* after the first open, so that this runs before the directory is removed */
		registered = atexit(close_server) == 0;
}

/* Every repeated field of a request holds strings or messages, so an item is a pointer. */
static void repeat_items(ProtobufCMessage *message, void ***items, size_t *n, size_t count, struct arena *arena)
{
	size_t had = *n, with = protobuf_c_message_get_packed_size(message), each;
	void **longer;

	*n = 0;
	each = (with - protobuf_c_message_get_packed_size(message)) / had;
	if (count > ADDED_BYTES_MAX / each)
		count = ADDED_BYTES_MAX / each;
	*n = count > had ? count : had;
	longer = arena_alloc(arena, *n * sizeof *longer);
	for (size_t i = 0; i < *n; i++)
		longer[i] = (*items)[i % had];
	*items = longer;
}

/* Passes over *skip repeated fields that have items, and lengthens the next one. */
static void lengthen(ProtobufCMessage *message, int *skip, size_t count, struct arena *arena)
{
	for (unsigned i = 0; i < message->descriptor->n_fields && *skip >= 0; i++) {
		const ProtobufCFieldDescriptor *field = &message->descriptor->fields[i];
		void *value = (char *)message + field->offset, *quantifier = (char *)message + field->quantifier_offset;
		ProtobufCMessage **inner = value;

		if ((field->flags & PROTOBUF_C_FIELD_FLAG_ONEOF) && *(uint32_t *)quantifier != field->id)
			continue;
		if (field->label == PROTOBUF_C_LABEL_REPEATED) {
			if (*(size_t *)quantifier == 0)
				continue;
			if ((*skip)-- == 0)
				repeat_items(message, value, quantifier, count, arena);
			inner = *(ProtobufCMessage ***)value;
		}
		if (field->type == PROTOBUF_C_TYPE_MESSAGE && *inner != NULL)
			lengthen(*inner, skip, count, arena);
	}
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct arena_use use;
	const char *method;
	void *request;
	size_t step;
	int skip;

	if (size < HEADER)
		return 0;
	method = methods[data[0] % (sizeof methods / sizeof methods[0])];
	if (pb_parse(harness_route(method)->request, (struct span){ data + HEADER, size - HEADER }, arena, &request,
		     NULL) != CODE_OK)
		return 0; /* fuzz_message.c covers the decoder */
	skip = data[1] >> 1;
	step = skip == 0 && strstr(method, ".Batch") != NULL ? BATCH_ITEMS_STEP : ITEMS_STEP;
	lengthen(request, &skip, data[2] * step, arena);
	if (server == NULL)
		open_server();
	use = arena_bound_call(server, method, request, data[1] & 1);
	if (use.used > use.bound) {
		fprintf(stderr, "ERROR: %s: a request of %zu bytes takes %zu bytes of its arena; the bound is %zu\n",
			method, use.request, use.used, use.bound);
		abort();
	}
	/* Every input starts from the same state, so that a failure can be reproduced from that input alone. */
	if (harness_last(server)->items > 0 || server->n_calls >= CALLS_MAX)
		close_server();
	return 0;
}
