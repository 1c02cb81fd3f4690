/* SPDX-License-Identifier: Apache-2.0 */
/* Requests of a compromised server to the key process. Each part of the input is one request on the same connection: a
 * letter for the operation, a digit each for the slot and the count, eight bytes of time, and the data. */
#include "fuzz/input.h"

#include "base/log.h"
#include "lib/key_process.h"

enum { HEAD = 11 };

static void send_request(struct key_session *session, struct span part)
{
	struct key_request request = { part.data[0] - 'a', part.data[1] - '0', part.data[2] - '0' };
	uint8_t *data = xmemdup(part.data, part.len); /* so that a read beyond the request is reported */
	struct err err = { 0 };
	OWN_BUF reply = { 0 };

	memcpy(&request.now_s, part.data + 3, sizeof request.now_s);
	memcpy(request.key_id, key_fixture()->key_ids[request.slot % KEY_SLOTS], KEY_ID_SIZE);
	/* The fixture's keys must stay, and RSA keys take too long. */
	if (request.op == KEY_OP_PREPARE)
		request = (struct key_request){ KEY_OP_PREPARE, request.slot | 1, request.count & ~2U };
	/* The beginning of a private P-256 key in a key file. */
	if (key_request_handle(session, &request, (struct span){ data + HEAD, part.len - HEAD }, &reply, &err) ==
		    CODE_OK &&
	    request.op > KEY_OP_BACKUP_BEGIN && memmem(buf_text(&reply), reply.len, "MIGHAgEAMBMG", 12) != NULL)
		abort();
	free(data);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct key_session session = { &key_fixture()->config };

	log_set_level(LOG_FATAL);
	for (struct span rest = { data, size }; rest.len > 0;) {
		struct span part = input_part(&rest);

		if (part.len >= HEAD)
			send_request(&session, part);
	}
	key_session_done(&session);
	return 0;
}
