/* SPDX-License-Identifier: Apache-2.0 */
/* The endpoint is not verified. So the walk has a deadline, and no text of a response enters an error. */
#include "federation/handover_client.h"

#include "base/clock.h"
#include "base/task.h"
#include "base/url.h"
#include "proto/pb.h"

enum {
	WALK_MS = 10 * 60 * 1000, /* some hundred connections to another continent */
	RATE_LIMITED_MS = 1000,
	RATE_LIMITED_TRIES = 10,
};

struct client {
	struct fetcher *fetcher;
	struct fetch_request request;
	struct url endpoint;
	int64_t end_ms;
};

/* Waits at the endpoint's rate limit, because the next poll would start from the first handover again. */
static enum code get(const struct client *client, struct fetch_answer *answer, struct err *err)
{
	for (int tries = 1;; tries++) {
		if (clock_mono_ms() >= client->end_ms)
			return err_set(err, CODE_DEADLINE_EXCEEDED, "the endpoint is too slow");
		TRY(fetch(client->fetcher, &client->request, answer, err));
		if (answer->status != 429 || tries == RATE_LIMITED_TRIES)
			return CODE_OK;
		fetch_answer_done(answer);
		*answer = (struct fetch_answer){ 0 };
		if (task_sleep(RATE_LIMITED_MS) == CODE_CANCELLED)
			return err_set(err, CODE_CANCELLED, "cancelled");
	}
}

/* A server that is not Trefoil's may respond to this path with anything. */
static enum code fetch_handover(void *ctx, const uint8_t pin[CA_PIN_LEN], struct arena *arena, Pb__CaHandover **out,
				struct err *err)
{
	const char *path = arena_printf(arena, CA_HANDOVER_PATH "%s", arena_hex(arena, pin, CA_PIN_LEN));
	struct client client = *(const struct client *)ctx;
	OWN_FETCH_ANSWER answer = { 0 };
	struct url url;

	TRY(url_resolve(&client.endpoint, path, arena, &url, err));
	client.request.url = url_text(&url, arena);
	TRY(get(&client, &answer, err));
	if (answer.status == 429 || answer.status >= 500)
		return err_set(err, CODE_UNAVAILABLE, "unexpected status %d", answer.status);
	if (answer.status != 200 ||
	    pb_parse(&pb__ca_handover__descriptor, buf_span(&answer.body), arena, (void **)out, NULL) != CODE_OK)
		return CODE_NOT_FOUND;
	return CODE_OK;
}

enum code handover_client_walk(struct fetcher *fetcher, const struct fetch_request *request, struct ca_walk walk,
			       Pb__Bundle *offered, struct err *err)
{
	struct client client = { fetcher, *request, .end_ms = clock_mono_ms() + WALK_MS };

	TRY(url_parse(request->url, walk.arena, &client.endpoint, err));
	return ca_walk_to(walk, offered, fetch_handover, &client, err);
}
