/* SPDX-License-Identifier: Apache-2.0 */
/* The vote record: see record_file.c for how it is kept. */
#include "raft/log/vote.h"

#include "base/arena.h"
#include "base/cond.h"
#include "raft/log/damage.h"
#include "raft/log/record_file.h"

#include <assert.h>
#include <endian.h>
#include <pthread.h>
#include <stdlib.h>

struct body { /* little-endian */
	uint64_t term, voted_for, starts;
};

static const struct pair_kind kind = {
	.magic = "VOTE\r\n\x1a",
	.version = 1,
	.body_len = sizeof(struct body),
	.what = "vote record",
	.write_fault = "vote.write",
	.sync_fault = "vote.sync",
};

struct vote {
	struct pair *pair;
	struct vote_state state;

	/* The writer has its own thread, because hung lookups or snapshots can occupy a shared pool. */
	pthread_t thread;
	bool has_thread;
	pthread_mutex_t lock;
	pthread_cond_t wake;
	bool closing;
	struct loop *loop;
	struct message *done; /* not NULL: `state` is to be written */
};

static void store(struct vote *vote)
{
	struct body body = {
		.term = htole64(vote->state.term),
		.voted_for = htole64(vote->state.voted_for),
		.starts = htole64(vote->state.starts),
	};

	pair_write(vote->pair, &body);
}

enum code vote_open(const char *path, const char *owner, bool make, struct vote **out, struct vote_state *state,
		    struct err *err)
{
	struct body body = { 0 };
	struct pair *pair;
	struct vote *vote;
	enum code rc = pair_open(path, &kind, owner, make, &body, &pair, err);

	if (rc == CODE_NOT_FOUND)
		return err_set(err, CODE_DATA_LOSS,
			       "vote record \"%s\" is missing, so this node could vote twice in a term: " DAMAGE_REMEDY,
			       path);
	TRY(rc);
	vote = xcalloc(1, sizeof *vote);
	vote->pair = pair;
	pthread_mutex_init(&vote->lock, NULL);
	cond_init(&vote->wake);
	vote->state.term = le64toh(body.term);
	vote->state.voted_for = le64toh(body.voted_for);
	vote->state.starts = le64toh(body.starts) + 1;
	store(vote);
	*state = vote->state;
	*out = vote;
	return CODE_OK;
}

enum code vote_peek_term(const char *path, const char *owner, uint64_t *term, struct err *err)
{
	struct body body;

	TRY(pair_read(path, &kind, owner, &body, err));
	*term = le64toh(body.term);
	return CODE_OK;
}

void vote_close(struct vote *vote)
{
	if (vote == NULL)
		return;
	pthread_mutex_lock(&vote->lock);
	vote->closing = true;
	pthread_cond_signal(&vote->wake);
	pthread_mutex_unlock(&vote->lock);
	if (vote->has_thread)
		pthread_join(vote->thread, NULL);
	pthread_cond_destroy(&vote->wake);
	pthread_mutex_destroy(&vote->lock);
	pair_close(vote->pair);
	free(vote);
}

void vote_write(struct vote *vote, uint64_t term, uint64_t voted_for)
{
	assert(term >= vote->state.term);
	assert(term > vote->state.term || vote->state.voted_for == 0 || vote->state.voted_for == voted_for);
	vote->state.term = term;
	vote->state.voted_for = voted_for;
	store(vote);
}

static void *writer_main(void *arg)
{
	struct vote *vote = arg;

	pthread_mutex_lock(&vote->lock);
	while (vote->done != NULL || !vote->closing) {
		if (vote->done == NULL) {
			pthread_cond_wait(&vote->wake, &vote->lock);
			continue;
		}
		pthread_mutex_unlock(&vote->lock);
		store(vote);
		pthread_mutex_lock(&vote->lock);
		loop_post(vote->loop, TAKE(vote->done));
	}
	pthread_mutex_unlock(&vote->lock);
	return NULL;
}

void vote_write_async(struct vote *vote, uint64_t term, uint64_t voted_for, struct loop *loop, struct message *done)
{
	pthread_mutex_lock(&vote->lock);
	assert(vote->done == NULL && term >= vote->state.term);
	vote->state.term = term;
	vote->state.voted_for = voted_for;
	vote->loop = loop;
	vote->done = done;
	pthread_cond_signal(&vote->wake);
	pthread_mutex_unlock(&vote->lock);
	if (!vote->has_thread)
		vote->thread = xthread(writer_main, vote);
	vote->has_thread = true;
}
