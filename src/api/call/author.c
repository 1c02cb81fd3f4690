/* SPDX-License-Identifier: Apache-2.0 */
#include "api/call/author.h"

#include "base/little_endian.h"
#include "base/rand.h"
#include "grpc/change_note.h"
#include "grpc/frame.h"
#include "grpc/metadata.h"
#include "server/server.h"

#include <inttypes.h>
#include <openssl/sha.h>
#include <string.h>

const char *call_author_name(struct call *call)
{
	const struct config *config = call->server->config;
	const struct caller *caller = call->caller;

	if (!caller->local)
		return caller->id;
	if (config == NULL || !config->cluster.enabled)
		return arena_printf(call->arena, "uid %" PRId64, caller->uid);
	return arena_printf(call->arena, "uid %" PRId64 " on %s", caller->uid, config->cluster.name);
}

static uint64_t token_of(const char *text)
{
	uint8_t hash[SHA256_DIGEST_LENGTH];

	return le_get64(SHA256((const uint8_t *)text, strlen(text), hash)) | 1;
}

enum code call_author(struct call *call, size_t n, Pb__Author **out)
{
	const char *change = call_metadata(call, METADATA_CHANGE), *note = call_metadata(call, METADATA_NOTE);
	const char *request_id = call_metadata(call, METADATA_REQUEST_ID);
	Pb__Author *author;

	*out = NULL;
	if ((call->caller->as & ~(unsigned)(WHO_ANY | WHO_AGENT | WHO_DOWNSTREAM)) == 0)
		return CODE_OK;
	author = pb_new(&pb__author__descriptor, call->arena);
	author->by = call_author_name(call);
	author->named = change != NULL;
	if (change == NULL)
		change = call_metadata(call, METADATA_LOAD);
	if (note != NULL)
		author->note = frame_percent_decode(note, call->arena);
	if (change_note_check(author->note, call->err) != CODE_OK)
		return err_wrap(call->err, CODE_INVALID_ARGUMENT, "invalid '" METADATA_NOTE "'");
	if (change != NULL)
		author->change = token_of(change);
	else if (n > 1) /* a retry that completes a batch belongs to the same change */
		author->change = request_id != NULL ? token_of(request_id) : rand_u64() | 1;
	*out = author;
	return CODE_OK;
}
