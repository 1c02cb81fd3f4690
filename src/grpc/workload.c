/* SPDX-License-Identifier: Apache-2.0 */
/* A Workload API client: the FetchX509SVID stream, and the validation of the SVIDs that it delivers. */
#include "grpc/workload.h"

#include "base/id.h"
#include "ca/crypto.h"
#include "ca/x509.h"

#include <openssl/crypto.h>
#include <openssl/err.h>
#include <stdlib.h>
#include <string.h>

void own_svid_free(struct own_svid *svid)
{
	if (svid == NULL)
		return;
	identity_unref(svid->identity);
	EVP_PKEY_free(svid->key);
	arena_free(svid->arena);
	free(svid);
}

/* OpenSSL 3.0 is several times faster if it knows the type, so the usual one is tried first. */
static enum code parse_key(ProtobufCBinaryData der, EVP_PKEY **out, struct err *err)
{
	const uint8_t *at = der.data;

	*out = d2i_PrivateKey(EVP_PKEY_EC, NULL, &at, (long)der.len);
	ERR_clear_error();
	at = der.data;
	if (*out == NULL)
		*out = d2i_AutoPrivateKey(NULL, &at, (long)der.len);
	if (*out == NULL)
		return err_crypto(err, CODE_INVALID_ARGUMENT, "the private key is malformed");
	return CODE_OK;
}

static struct span copy_bytes(struct arena *arena, ProtobufCBinaryData bytes)
{
	return (struct span){ arena_memdup(arena, bytes.data, bytes.len), bytes.len };
}

enum code workload_svid(const Pb__WorkloadX509SVID *from, const char *td, struct own_svid **out, struct err *err)
{
	OWN_STRUCT(own_svid) svid = xcalloc(1, sizeof *svid);
	struct spiffe_id id;

	svid->arena = arena_new();
	svid->id = arena_strdup(svid->arena, from->spiffe_id);
	TRY(id_parse(svid->id, svid->arena, &id, err));
	svid->td = id.td;
	if (td != NULL && strcmp(id.td, td) != 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "the SVID belongs to trust domain '%s', expected '%s'",
			       id.td, td);
	TRY(x509_split(copy_bytes(svid->arena, from->x509_svid), svid->arena, &svid->chain, &svid->n_chain, err));
	TRY(x509_split(copy_bytes(svid->arena, from->bundle), svid->arena, &svid->roots, &svid->n_roots, err));
	TRY(parse_key(from->x509_svid_key, &svid->key, err));
	if (identity_new(svid->key, svid->chain, svid->n_chain, &svid->identity, NULL) != CODE_OK)
		return err_set(err, CODE_INVALID_ARGUMENT, "certificate and private key do not match");
	*out = TAKE(svid);
	return CODE_OK;
}

void workload_wipe(Pb__WorkloadX509SVIDResponse *response)
{
	for (size_t i = 0; i < response->n_svids; i++)
		OPENSSL_cleanse(response->svids[i]->x509_svid_key.data, response->svids[i]->x509_svid_key.len);
}

struct channel_stream *workload_call(struct channel *channel, const char *method, const void *request,
				     struct header *more, int64_t deadline_ms)
{
	const struct header metadata = { more, "workload.spiffe.io", "true" };
	const struct channel_call call = { method, &metadata, deadline_ms };
	struct channel_stream *stream = channel_stream_open(channel, &call);

	channel_stream_send(stream, request);
	channel_stream_close_send(stream);
	return stream;
}

struct channel_stream *workload_watch(struct channel *channel, int64_t deadline_ms)
{
	static const Pb__WorkloadX509SVIDRequest request = PB__WORKLOAD_X509_SVIDREQUEST__INIT;

	return workload_call(channel, "/SpiffeWorkloadAPI/FetchX509SVID", &request, NULL, deadline_ms);
}
