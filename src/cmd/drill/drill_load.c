/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/drill/drill_load.h"

#include "base/clock.h"
#include "base/cond.h"
#include "base/rand.h"
#include "cli/reach.h"
#include "cmd/admin/csr.h"
#include "config/config.h"
#include "grpc/metadata.h"

#include "entry.pb-c.h"
#include "svid.pb-c.h"

#include <assert.h>
#include <inttypes.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <time.h>

enum {
	CALL_MS = 12 * 1000, /* an attempt: a node waits 10 s for a leader (V7) */
	CONNECT_MS = 1000,
	GIVE_UP_MS = 60 * 1000, /* a write */
	ABORT_MS = 1000,        /* a write, if the drill has failed */
	AGAIN_MS = 10,
	LATER_AGAIN_MS = 250, /* if there is no leader for long */
	DOWN_MS = 500,        /* a node that did not take the connection is passed over for so long */
	SVID_TTL_S = 300
};

struct worker {
	struct drill_load *load;
	unsigned number;
	pthread_t thread;
	bool runs;
	struct client *clients[DRILL_TARGETS_MAX];
	int64_t down_until_ms[DRILL_TARGETS_MAX];
	/* under the load's lock */
	int64_t waiting_since_ms; /* 0: no write is under way */
	unsigned target;          /* at which the write waits now */
	int64_t attempt_ms, waited_ms[DRILL_TARGETS_MAX]; /* the start of that attempt, and the earlier attempts */
	uint8_t *acknowledged;    /* one for each write begun */
	uint64_t n, cap;
	int64_t served_ms, pause_ms; /* the last SVID, and the longest time between two */
};

struct drill_load {
	struct drill_load_options options;
	struct buf csr;
	struct worker writers[DRILL_TARGETS_MAX], minters[DRILL_TARGETS_MAX], agents[DRILL_TARGETS_MAX];
	pthread_mutex_t lock;
	pthread_cond_t stop_wake;
	bool stop;
	atomic_bool aborted;
	struct drill_load_result result;
	struct drill_waits waits[DRILL_TARGETS_MAX];
	struct err rejection;
	int64_t began_ms, slowest_ms;
	size_t excused; /* a target, or DRILL_TARGETS_MAX */
};

/* Waits so long, or until the load stops: then false. */
static bool pause_for(struct drill_load *load, int64_t ms)
{
	int64_t until_ms = cond_in(ms);
	bool stop;

	pthread_mutex_lock(&load->lock);
	while (!load->stop && cond_wait_until(&load->stop_wake, &load->lock, until_ms) == 0)
		;
	stop = load->stop;
	pthread_mutex_unlock(&load->lock);
	return !stop;
}

static void note_failure(struct drill_load *load, enum code code, bool lost)
{
	pthread_mutex_lock(&load->lock);
	if (lost)
		load->result.lost++;
	else if ((unsigned)code < DRILL_CODES)
		load->result.failed[code]++;
	pthread_mutex_unlock(&load->lock);
}

/* Does nothing if a retry may succeed. */
static void note_rejection(struct drill_load *load, enum code code, const char *text)
{
	if (code != CODE_PERMISSION_DENIED && code != CODE_UNAUTHENTICATED && code != CODE_INVALID_ARGUMENT)
		return;
	pthread_mutex_lock(&load->lock);
	err_set_text(&load->rejection, code, "%s", text);
	pthread_mutex_unlock(&load->lock);
}

static char load_id[37];

static void choose_load_id(void)
{
	rand_uuid4(load_id);
}

void drill_label_writes(struct client *client, const char *note)
{
	static pthread_once_t once = PTHREAD_ONCE_INIT;

	pthread_once(&once, choose_load_id);
	client_metadata(client, METADATA_LOAD, load_id);
	client_metadata(client, METADATA_NOTE, note);
}

enum code drill_target_connect(const struct drill_target *target, int64_t timeout_ms, struct client **out,
			       struct err *err)
{
	const struct client_options options = { .unix_path = target->address, .connect_timeout_ms = timeout_ms };

	if (target->reach != NULL)
		TRY(reach_connect(target->reach, target->address, timeout_ms, out, err));
	else
		TRY(client_open(&options, out, err));
	drill_label_writes(*out, NAME " drill");
	return CODE_OK;
}

/* The connection to that node, made if need be; NULL: it takes none. */
static struct client *client_to(struct worker *worker, unsigned target)
{
	struct err err = { 0 };

	if (worker->clients[target] != NULL)
		return worker->clients[target];
	if (clock_mono_ms() < worker->down_until_ms[target])
		return NULL;
	if (drill_target_connect(&worker->load->options.targets[target], CONNECT_MS, &worker->clients[target], &err) ==
	    CODE_OK) {
		client_timeout(worker->clients[target], CALL_MS);
		return worker->clients[target];
	}
	worker->clients[target] = NULL;
	worker->down_until_ms[target] = clock_mono_ms() + DOWN_MS;
	return NULL;
}

/* After a failure: did the node say so, or was the connection lost? It is given up then. */
static bool was_lost(struct worker *worker, unsigned target)
{
	if (client_trailer(worker->clients[target], "grpc-status") != NULL)
		return false;
	client_close(worker->clients[target]);
	worker->clients[target] = NULL;
	return true;
}

/* --- writes --- */

/* `again`: an earlier try of this write may have been carried out. */
static enum code try_write(struct worker *worker, unsigned target, uint64_t n, bool again)
{
	struct drill_load *load = worker->load;
	OWN_STRUCT(arena) arena = arena_new();
	const char *parent = arena_printf(arena, "/drill/%s", load->options.entries.run);
	const char *name = arena_printf(arena, "%u/%" PRIu64, worker->number, n);
	Pb__BatchCreateEntryRequest request = PB__BATCH_CREATE_ENTRY_REQUEST__INIT;
	const Pb__BatchCreateEntryResponse *reply;
	struct err err = { 0 };
	enum code rc;

	ARENA_PUSH(arena, request.entries, request.n_entries, probe_entry(&load->options.entries, parent, name, arena));
	rc = client_rpc(worker->clients[target], RPC(BatchCreateEntry, &request, &reply), arena, &err);
	if (rc != CODE_OK) {
		note_failure(load, rc, was_lost(worker, target));
		note_rejection(load, rc, err.text);
		return rc;
	}
	if (reply->n_results != 1 || reply->results[0]->status == NULL) {
		note_failure(load, CODE_INTERNAL, false);
		return CODE_INTERNAL;
	}
	rc = (enum code)reply->results[0]->status->code;
	if (rc == CODE_OK || (rc == CODE_ALREADY_EXISTS && again))
		return CODE_OK;
	note_failure(load, rc, false);
	note_rejection(load, rc, reply->results[0]->status->message);
	return rc;
}

static long again_ms(int64_t began_ms)
{
	return clock_mono_ms() - began_ms < CALL_MS ? AGAIN_MS : LATER_AGAIN_MS;
}

/* Records the time of the current attempt, and begins one at `next`. */
static void move_to(struct worker *worker, unsigned next)
{
	int64_t now_ms = clock_mono_ms();

	pthread_mutex_lock(&worker->load->lock);
	worker->waited_ms[worker->target] += now_ms - worker->attempt_ms;
	worker->target = next;
	worker->attempt_ms = now_ms;
	pthread_mutex_unlock(&worker->load->lock);
}

/* Of the pending write, under the lock. */
static int64_t stall_ms(const struct worker *worker)
{
	size_t excused = worker->load->excused;
	int64_t until_ms = worker->target == excused ? worker->attempt_ms : clock_mono_ms();

	return until_ms - worker->waiting_since_ms - (excused < DRILL_TARGETS_MAX ? worker->waited_ms[excused] : 0);
}

/* Returns whether the write was acknowledged. *slowest is the target at which it waited longest, so that the report
 * shows a hung node as slow, and not the node that took the write afterward. */
static bool write_until_acknowledged(struct worker *worker, uint64_t n, unsigned *slowest)
{
	struct drill_load *load = worker->load;
	int64_t began_ms = clock_mono_ms();
	unsigned target = *slowest = worker->number;
	bool again = false;

	while (clock_mono_ms() - began_ms < (load->aborted ? ABORT_MS : GIVE_UP_MS)) {
		bool is_connected = client_to(worker, target) != NULL;
		bool is_done = is_connected && try_write(worker, target, n, again) == CODE_OK;
		unsigned next = is_done ? target : (target + 1) % load->options.n;

		move_to(worker, next);
		if (worker->waited_ms[target] + is_done > worker->waited_ms[*slowest])
			*slowest = target;
		if (is_done)
			return true;
		again |= is_connected;
		target = next;
		if (target == worker->number)
			nanosleep(&(struct timespec){ 0, again_ms(began_ms) * 1000000 }, NULL);
	}
	return false;
}

static uint64_t begin_write(struct worker *worker)
{
	struct drill_load *load = worker->load;
	uint64_t n;

	pthread_mutex_lock(&load->lock);
	n = worker->n++;
	if (n == worker->cap) {
		worker->cap = 2 * worker->cap + 1024;
		worker->acknowledged = xrealloc(worker->acknowledged, worker->cap);
	}
	worker->acknowledged[n] = 0;
	worker->waiting_since_ms = worker->attempt_ms = clock_mono_ms();
	worker->target = worker->number;
	memset(worker->waited_ms, 0, sizeof worker->waited_ms);
	pthread_mutex_unlock(&load->lock);
	return n;
}

static void end_write(struct worker *worker, uint64_t n, bool acknowledged, unsigned target)
{
	struct drill_load *load = worker->load;
	int64_t took_ms;

	pthread_mutex_lock(&load->lock);
	took_ms = clock_mono_ms() - worker->waiting_since_ms;
	if (worker->waiting_since_ms >= load->began_ms)
		drill_waits_add(&load->waits[target], worker->waiting_since_ms - load->began_ms, took_ms);
	load->slowest_ms = MAX(load->slowest_ms, stall_ms(worker));
	worker->waiting_since_ms = 0;
	worker->acknowledged[n] = acknowledged;
	load->result.writes += acknowledged;
	load->result.given_up += !acknowledged;
	pthread_mutex_unlock(&load->lock);
}

static void *write_all(void *arg)
{
	struct worker *worker = arg;
	struct drill_load *load = worker->load;
	int64_t every_ms = 1000 * (int64_t)load->options.n / load->options.rate;
	int64_t next_ms = clock_mono_ms() + every_ms * worker->number / (int64_t)load->options.n;

	for (;;) {
		int64_t now_ms = clock_mono_ms();
		bool acknowledged;
		unsigned slowest;
		uint64_t n;

		if (!pause_for(load, next_ms > now_ms ? next_ms - now_ms : 0))
			return NULL;
		now_ms = clock_mono_ms();
		next_ms = next_ms + every_ms > now_ms ? next_ms + every_ms : now_ms;
		n = begin_write(worker);
		acknowledged = write_until_acknowledged(worker, n, &slowest);
		end_write(worker, n, acknowledged, slowest);
	}
}

/* --- X509-SVIDs --- */

/* Under the lock. */
static int64_t longest_pause_ms(const struct worker *worker)
{
	return MAX(worker->pause_ms, clock_mono_ms() - worker->served_ms);
}

static void note_served(struct worker *worker)
{
	worker->pause_ms = longest_pause_ms(worker);
	worker->served_ms = clock_mono_ms();
}

static void mint_once(struct worker *worker)
{
	struct drill_load *load = worker->load;
	OWN_STRUCT(arena) arena = arena_new();
	Pb__MintX509SVIDRequest request = PB__MINT_X509_SVIDREQUEST__INIT;
	struct err err = { 0 };
	enum code rc;
	bool lost;

	request.csr = (ProtobufCBinaryData){ load->csr.len, load->csr.data };
	request.ttl = SVID_TTL_S;
	if (client_to(worker, worker->number) == NULL)
		return; /* a node that is down refuses nothing */
	rc = client_rpc(worker->clients[worker->number], RPC(MintX509SVID, &request, NULL), arena, &err);
	lost = rc != CODE_OK && was_lost(worker, worker->number);
	pthread_mutex_lock(&load->lock);
	load->result.svids += rc == CODE_OK;
	load->result.lost += lost;
	if (rc == CODE_OK)
		note_served(worker);
	if (rc != CODE_OK && !lost && !(rc == CODE_UNAVAILABLE && load->options.node_leaves)) {
		load->result.svids_refused++;
		snprintf(load->result.refusal, sizeof load->result.refusal, "%s: %.200s",
			 load->options.targets[worker->number].address, err.text);
	}
	pthread_mutex_unlock(&load->lock);
}

static void *mint_all(void *arg)
{
	struct worker *worker = arg;

	while (pause_for(worker->load, DRILL_MINT_MS))
		mint_once(worker);
	return NULL;
}

/* --- agents --- */

/* Renews the agent's own SVID, or that of its workload. */
static void renew_once(struct worker *worker, bool is_own)
{
	struct drill_load *load = worker->load;
	const struct drill_target *target = &load->options.targets[worker->number];
	struct err err = { 0 };
	bool answered, refused;
	enum code rc = (is_own ? probe_agent_renew : probe_agent_sign)(target->agent, &answered, &err);

	refused = answered && rc != CODE_OK && rc != CODE_UNAVAILABLE && rc != CODE_DEADLINE_EXCEEDED;
	if (answered && rc != CODE_OK && !refused)
		note_failure(load, rc, false);
	pthread_mutex_lock(&load->lock);
	load->result.renewals += rc == CODE_OK && is_own;
	load->result.workload_svids += rc == CODE_OK && !is_own;
	if (rc == CODE_OK)
		note_served(worker);
	load->result.renewals_refused += refused;
	if (refused)
		snprintf(load->result.refusal, sizeof load->result.refusal, "%s: %.200s", target->address, err.text);
	pthread_mutex_unlock(&load->lock);
}

/* Without a leader, a node renews an agent's SVID only late in its life (V4). So an agent that has an entry renews when
 * a real one would, and tests the node with its workload's SVID. */
static void *renew_all(void *arg)
{
	struct worker *worker = arg;
	const struct probe_agent *agent = worker->load->options.targets[worker->number].agent;
	bool has_entry = probe_agent_entry(agent)[0] != '\0';

	while (pause_for(worker->load, DRILL_RENEW_MS)) {
		if (!has_entry || probe_agent_is_due(agent))
			renew_once(worker, true);
		if (has_entry)
			renew_once(worker, false);
	}
	return NULL;
}

/* --- the whole --- */

static enum code start_worker(struct drill_load *load, struct worker *worker, unsigned number, void *(*run)(void *),
			      struct err *err)
{
	int rv;

	worker->load = load;
	worker->number = number;
	rv = pthread_create(&worker->thread, NULL, run, worker);
	if (rv != 0)
		return err_set(err, CODE_INTERNAL, "cannot start a thread: %s", strerror(rv));
	worker->runs = true;
	return CODE_OK;
}

static enum code start_all(struct drill_load *load, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const struct strings none = { 0 };
	OWN_BUF key = { 0 };
	const char *id =
		arena_printf(arena, "spiffe://%s/drill/%s", load->options.entries.td, load->options.entries.run);
	enum code rc = csr_make(KEY_EC_P256, id, &none, &load->csr, &key, err);

	if (key.len > 0)
		explicit_bzero(key.data, key.len); /* nobody wants it */
	TRY(rc);
	for (unsigned i = 0; i < load->options.n; i++) {
		TRY(start_worker(load, &load->writers[i], i, write_all, err));
		TRY(start_worker(load, &load->minters[i], i, mint_all, err));
		TRY(start_worker(load, &load->agents[i], i, renew_all, err));
	}
	return CODE_OK;
}

enum code drill_load_start(const struct drill_load_options *options, struct drill_load **out, struct err *err)
{
	struct drill_load *load = xcalloc(1, sizeof *load);
	enum code rc;

	assert(options->n >= 1 && options->n <= DRILL_TARGETS_MAX && options->rate >= 1);
	load->options = *options;
	load->excused = DRILL_TARGETS_MAX;
	load->began_ms = clock_mono_ms();
	pthread_mutex_init(&load->lock, NULL);
	cond_init(&load->stop_wake);
	rc = start_all(load, err);
	if (rc != CODE_OK) {
		drill_load_free(load);
		return rc;
	}
	*out = load;
	return CODE_OK;
}

static void stop_worker(struct worker *worker)
{
	if (worker->runs)
		pthread_join(worker->thread, NULL);
	worker->runs = false;
	for (unsigned i = 0; i < DRILL_TARGETS_MAX; i++) {
		client_close(worker->clients[i]);
		worker->clients[i] = NULL;
	}
}

void drill_load_stop(struct drill_load *load)
{
	pthread_mutex_lock(&load->lock);
	load->stop = true;
	pthread_cond_broadcast(&load->stop_wake);
	pthread_mutex_unlock(&load->lock);
	for (unsigned i = 0; i < DRILL_TARGETS_MAX; i++) {
		stop_worker(&load->writers[i]);
		stop_worker(&load->minters[i]);
		stop_worker(&load->agents[i]);
	}
}

void drill_load_abort(struct drill_load *load)
{
	load->aborted = true;
	drill_load_stop(load);
}

void drill_load_free(struct drill_load *load)
{
	if (load == NULL)
		return;
	drill_load_stop(load);
	for (unsigned i = 0; i < DRILL_TARGETS_MAX; i++)
		free(load->writers[i].acknowledged);
	buf_done(&load->csr);
	pthread_cond_destroy(&load->stop_wake);
	pthread_mutex_destroy(&load->lock);
	free(load);
}

int64_t drill_load_age_ms(const struct drill_load *load)
{
	return clock_mono_ms() - load->began_ms;
}

void drill_load_end_warm_up(struct drill_load *load)
{
	pthread_mutex_lock(&load->lock);
	load->began_ms = clock_mono_ms();
	memset(load->waits, 0, sizeof load->waits);
	pthread_mutex_unlock(&load->lock);
}

void drill_load_measure(struct drill_load *load)
{
	pthread_mutex_lock(&load->lock);
	load->slowest_ms = 0;
	load->excused = DRILL_TARGETS_MAX;
	for (unsigned i = 0; i < load->options.n; i++) {
		load->minters[i].served_ms = load->agents[i].served_ms = clock_mono_ms();
		load->minters[i].pause_ms = load->agents[i].pause_ms = 0;
	}
	pthread_mutex_unlock(&load->lock);
}

void drill_load_excuse(struct drill_load *load, size_t target)
{
	pthread_mutex_lock(&load->lock);
	load->excused = target;
	pthread_mutex_unlock(&load->lock);
}

void drill_load_progress(struct drill_load *load, struct drill_load_progress *out)
{
	int64_t now_ms;

	pthread_mutex_lock(&load->lock);
	now_ms = clock_mono_ms();
	*out = (struct drill_load_progress){ load->result.writes, load->slowest_ms, 0, load->rejection };
	for (unsigned i = 0; i < load->options.n; i++) {
		int64_t since_ms = load->writers[i].waiting_since_ms;

		if (since_ms == 0)
			continue;
		out->pending_ms = MAX(out->pending_ms, now_ms - since_ms);
		out->slowest_ms = MAX(out->slowest_ms, stall_ms(&load->writers[i]));
	}
	pthread_mutex_unlock(&load->lock);
}

void drill_load_result(struct drill_load *load, struct drill_load_result *out)
{
	pthread_mutex_lock(&load->lock);
	*out = load->result;
	for (unsigned i = 0; i < load->options.n; i++) {
		out->signing_pause_ms[i] = longest_pause_ms(&load->minters[i]);
		out->agent_pause_ms[i] = longest_pause_ms(&load->agents[i]);
	}
	pthread_mutex_unlock(&load->lock);
}

bool drill_load_acknowledged(struct drill_load *load, unsigned writer, uint64_t n)
{
	const struct worker *worker = &load->writers[writer];

	return n < worker->n && worker->acknowledged[n] != 0;
}

const struct drill_waits *drill_load_waits(const struct drill_load *load, unsigned target)
{
	return &load->waits[target];
}
