/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KEYS_CONNECTION_H
#define KEYS_CONNECTION_H

#include "keys/protocol.h"

/* The server's end of a connection to the key process (protocol.h).
 *
 * A call blocks its thread for up to KEY_BLOCK_MS, as a signature in this process would. That takes the fewest system
 * calls, and leaves it to the loop to share signatures fairly between callers. After that time a task yields, so a hung
 * key process does not stop the loop. */
enum { KEY_BLOCK_MS = 20 };

struct key_call {
	struct key_request request;
	struct span data;
	int64_t deadline_ms; /* 0: none */
	struct buf reply;
	bool was_answered; /* an error came from the key process, and the connection can be used again */
};
void key_call_done(struct key_call *call);
#define OWN_KEY_CALL __attribute__((cleanup(key_call_done))) struct key_call

/* Never waits. */
enum code key_connect(int control, int *fd, struct err *err);
void key_disconnect(int *fd); /* sets it to -1, which is also allowed as an argument */

/* Sends the request, and waits for the reply. Disconnects if there was none. */
enum code key_exchange(int *fd, struct key_call *call, struct err *err);
/* Waits a little, and longer in each round. Fails at the call's deadline, or if the task must not wait any more. */
enum code key_call_pause(const struct key_call *call, unsigned round, struct err *err);

/* Takes the next field off `rest`. The result is empty at the end. */
struct span key_next_field(struct span *rest);

#endif
