/* SPDX-License-Identifier: Apache-2.0 */
/* What the key process refuses to do for a compromised server. */
#include "base/clock.h"
#include "ca/x509.h"
#include "keys/connection.h"
#include "lib/key_process.h"
#include "lib/test.h"

#define BYTES(literal) ((struct span){ (const uint8_t *)(literal), sizeof(literal) - 1 })

static struct err err;
static struct buf reply;

static struct key_request request_for(enum key_op op, uint32_t slot, uint32_t count)
{
	struct key_request request = { op, slot, count, .now_s = clock_wall_s() };

	memcpy(request.key_id, key_fixture()->key_ids[slot % KEY_SLOTS], KEY_ID_SIZE);
	return request;
}

static enum code send_request(struct key_request request, struct span data)
{
	struct key_session session = { &key_fixture()->config };
	enum code rc;

	reply.len = 0;
	rc = key_request_handle(&session, &request, data, &reply, &err);
	key_session_done(&session);
	return rc;
}

TEST(the_upstream_ca_certifies_only_held_ca_keys)
{
	struct key_request foreign = request_for(KEY_OP_CERTIFY, 0, 0);
	OWN(EVP_PKEY) key = NULL;
	OWN_BUF with_key = { 0 };

	CHECK_CODE(key_generate(KEY_EC_P256, &key, &err), CODE_OK);
	CHECK_CODE(key_subject_key_id(key, foreign.key_id, &err), CODE_OK);
	buf_append(&with_key, x509_default_subject.data, x509_default_subject.len);
	CHECK_CODE(key_public_der(key, &with_key, &err), CODE_OK);
	CHECK_CODE(send_request(foreign, x509_default_subject), CODE_UNAVAILABLE);
	CHECK_CODE(send_request(foreign, buf_span(&with_key)), CODE_UNAVAILABLE);
	CHECK_CODE(send_request(request_for(KEY_OP_CERTIFY, 0, 0), buf_span(&with_key)), CODE_INVALID_ARGUMENT);
	CHECK_CODE(send_request(request_for(KEY_OP_CERTIFY, 2, 0), x509_default_subject), CODE_INVALID_ARGUMENT);
}

TEST(the_servers_clock_cannot_extend_a_ca)
{
	const int64_t times[] = { clock_wall_s(), clock_wall_s() + 86400, INT64_MAX, INT64_MIN };
	struct key_request request = request_for(KEY_OP_CERTIFY, 1, 0);
	OWN_STRUCT(arena) arena = arena_new();

	for (size_t i = 0; i < sizeof times / sizeof *times; i++) {
		struct x509_facts facts;
		struct span rest;

		request.now_s = times[i];
		CHECK_CODE(send_request(request, x509_default_subject), CODE_OK);
		rest = buf_span(&reply);
		key_next_field(&rest);
		CHECK_CODE(x509_read(key_next_field(&rest), arena, &facts, &err), CODE_OK);
		CHECK(facts.not_after_s <= clock_wall_s() + key_fixture()->config.ca_ttl_s);
		CHECK_BYTES(facts.key_id.data, request.key_id, KEY_ID_SIZE);
	}
}

TEST(invalid_requests)
{
	const struct {
		struct key_request request;
		struct span data;
	} cases[] = {
		{ request_for(KEY_OPS, 0, 0), BYTES("") },
		{ request_for(KEY_OP_SIGN, KEY_SLOTS, 1), BYTES("12345678901234567890123456789012") },
		{ request_for(KEY_OP_SIGN, 0, 0), BYTES("") },
		{ request_for(KEY_OP_SIGN, 0, KEY_BATCH_MAX + 1), BYTES("") },
		{ request_for(KEY_OP_PREPARE, 0, 4), BYTES("") },
		{ request_for(KEY_OP_ACME_KEY, 0, 0), BYTES("x509-CA-A") },
		{ request_for(KEY_OP_ACME_KEY, 0, 0), BYTES("") },
		{ request_for(KEY_OP_CLAIM, 0, 0), BYTES("/../x/789012345678901234567890123456\0") },
		{ request_for(KEY_OP_CLAIM, 0, 0), BYTES("1234567890123456789012345678901234567") },
		{ request_for(KEY_OP_CLAIM, 0, 1), BYTES("123456789012345678901234567890123456\0") },
		{ request_for(KEY_OP_BACKUP_BEGIN, 0, 0), BYTES("") },
		{ request_for(KEY_OP_BACKUP_KEYS, 0, 0), BYTES("") },
	};

	for (size_t i = 0; i < sizeof cases / sizeof *cases; i++)
		CHECK_CODE(send_request(cases[i].request, cases[i].data), CODE_INVALID_ARGUMENT);
}
