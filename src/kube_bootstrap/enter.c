/* SPDX-License-Identifier: Apache-2.0 */
/* The way of a node without data. It asks the roll:
 *
 *   a restore is under way -> it waits for the restored pod (reserve.c)
 *   all others say "none"  -> it writes that it founds a cluster, and does if it was the first
 *   somebody has a state   -> it writes "none", shows those its token, writes "joining", joins
 *
 * Somebody may have emptied the ConfigMap. So before it founds, it waits for the rows of the other pods (siblings.c),
 * and asks known_members. */
#include "kube_bootstrap/pod_inside.h"

#include "base/clock.h"
#include "base/log.h"
#include "base/rand.h"
#include "base/task.h"
#include "base/text_file.h"
#include "raft/link/link.h"
#include "store/store.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { AGAIN_MS = 500, KNOWN_MS = 3000, KNOCK_MS = 20 * 1000, WRITES_MAX = 8, SAY_AGAIN_MS = 60 * 1000 };

struct search {
	struct message message;
	struct pod *pod;
	struct peer_key *key;
	struct links *links;
	struct way *way;
	struct err err;
	enum code code;
	int64_t empty_since_ms; /* since when the roll has named nobody with a state; 0: it names somebody */
	bool has_lost_state;    /* the roll had this pod's name as a member */
	bool done;
	pthread_cond_t over; /* with the pod's lock */
};

void pod_say_waiting(struct pod *pod, const char *why)
{
	if (strcmp(pod->waits_for, why) == 0 && clock_mono_ms() - pod->said_ms < SAY_AGAIN_MS)
		return;
	snprintf(pod->waits_for, sizeof pod->waits_for, "%s", why);
	pod->said_ms = clock_mono_ms();
	log_warn("This node has no data and is waiting for its cluster", KV("subsystem_name", "raft"),
		 KV("reason", why));
}

/* --- asking others, as one who is no member --- */

static void ignore_refusal(void *ctx, uint64_t member, bool by_us, enum link_refusal reason, const char *text)
{
	(void)ctx, (void)member, (void)by_us, (void)reason, (void)text;
}

static const struct link_events events = { .refused = ignore_refusal };

static struct link_self self_of(const struct pod *pod)
{
	const struct config_cluster *cluster = &pod->config->cluster;

	return (struct link_self){ .cluster_id = "",
				   .trust_domain = pod->config->trust_domain,
				   .node_id = pod->node_id,
				   .name = cluster->name,
				   .starts = 1,
				   .address = cluster->advertise,
				   .api_address = cluster->api_advertise,
				   .software = VERSION,
				   .features = store_features() };
}

/* One that answers for this trust domain is enough to tell. */
static enum code ask_known(struct search *search, struct err *err)
{
	const struct config_cluster *cluster = &search->pod->config->cluster;
	const struct link_self self = self_of(search->pod);

	for (size_t i = 0; i < cluster->known_members.n; i++) {
		OWN_STRUCT(arena) arena = arena_new();
		const char *address = cluster->known_members.items[i];
		struct link_peer peer;

		if (strcmp(address, cluster->advertise) != 0 &&
		    link_greet(search->links, &self, address, clock_mono_ms() + KNOWN_MS, arena, &peer, NULL) == CODE_OK)
			return err_set(
				err, CODE_UNAVAILABLE,
				"the ConfigMap lists no member with data, but the known member %s serves this trust "
				"domain in cluster %s; waiting for that member to add itself to the ConfigMap",
				address, peer.cluster_id);
	}
	return task_cancelled() ? err_set(err, CODE_CANCELLED, "this node is stopping") : CODE_OK;
}

static enum code knock(struct search *search, const struct roll *roll, const char **join_token, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct pod *pod = search->pod;
	const struct link_self self = self_of(pod);
	const char **addresses = arena_alloc(arena, (roll->n + 1) * sizeof *addresses), *token;
	struct pin *pins = arena_alloc(arena, (roll->n + 1) * sizeof *pins);
	struct link_stranger stranger = { .addresses = addresses,
					  .pins = pins,
					  .self = &self,
					  .method = REPLICA_ADMIT,
					  .deadline_ms = clock_mono_ms() + KNOCK_MS };
	struct link_answer answer;
	struct link_peer peer;

	TRY(text_file_read_token(pod->config->cluster.kubernetes->token_path, arena, &token, err));
	for (size_t i = 0; i < roll->n; i++)
		if (roll->rows[i].state != ROLL_NONE && strcmp(roll->rows[i].name, pod->config->cluster.name) != 0) {
			addresses[stranger.n_addresses++] = roll->rows[i].address;
			pins[stranger.n_pins++] = roll->rows[i].pin;
		}
	stranger.body = (struct span){ (const uint8_t *)token, strlen(token) };
	TRY(link_join(search->links, &stranger, arena, &peer, &answer, err));
	*join_token = arena_strndup(pod->arena, (const char *)answer.body.data, answer.body.len);
	return CODE_OK;
}

/* --- the roll --- */

static struct roll_row own_row(const struct search *search, enum roll_state state)
{
	const struct pod *pod = search->pod;

	return (struct roll_row){ .name = pod->config->cluster.name,
				  .address = pod->config->cluster.advertise,
				  .node_id = pod->node_id,
				  .pin = *peer_key_pin(search->key),
				  .state = state };
}

static enum code found(struct search *search, const struct roll *roll, struct err *err)
{
	const struct roll_row row = own_row(search, ROLL_HELD);
	char id[37];

	TRY(ask_known(search, err));
	rand_uuid4(id);
	TRY(roll_write(&search->pod->roll, roll, &(struct roll_cluster){ .id = id, .epoch = 1 }, &row, err));
	search->way->cluster_id = arena_strdup(search->pod->arena, id);
	if (search->has_lost_state)
		log_warn("The only node that had the cluster's data has lost it; bootstrapping a new cluster",
			 KV("subsystem_name", "raft"), KV("former_cluster_id", roll->cluster.id));
	return CODE_OK;
}

/* Other pods wait for this pod's row just as it waits for theirs. */
static enum code found_or_wait(struct search *search, const struct roll *roll, struct err *err)
{
	const struct roll_row row = own_row(search, ROLL_NONE), *before = roll_find(roll, row.name);
	enum code rc;

	if (before != NULL && before->state == ROLL_HELD && strcmp(before->node_id, row.node_id) != 0)
		search->has_lost_state = true;
	if (search->empty_since_ms == 0)
		search->empty_since_ms = clock_mono_ms();
	rc = pod_check_siblings(search->pod, roll, clock_mono_ms() - search->empty_since_ms, err);
	if (rc == CODE_OK)
		return found(search, roll, err);
	if (rc != CODE_CANCELLED && (before == NULL || before->state != ROLL_NONE))
		TRY(roll_write(&search->pod->roll, roll, NULL, &row, err));
	return rc;
}

/* Others write theirs meanwhile. */
static enum code write_row(struct search *search, enum roll_state state, struct err *err)
{
	const struct roll_row row = own_row(search, state);
	enum code rc = CODE_ABORTED;

	for (int i = 0; rc == CODE_ABORTED && i < WRITES_MAX; i++) {
		OWN_STRUCT(arena) arena = arena_new();
		const struct roll_row *now;
		struct roll roll;

		TRY(roll_read(&search->pod->roll, arena, &roll, err));
		now = roll_find(&roll, row.name);
		if (now != NULL && now->state == state && pin_equal(&now->pin, &row.pin) && strcmp(now->address, row.address) == 0)
			return CODE_OK;
		if (roll_others(&roll, row.name) == ROLL_NONE)
			return err_set(err, CODE_UNAVAILABLE,
				       "the members lost their data while this node was joining");
		rc = roll_write(&search->pod->roll, &roll, NULL, &row, err);
	}
	return rc;
}

static enum code check_no_reservation(const struct pod *pod, const struct roll *roll, struct err *err)
{
	const char *name = roll_reserved_for(roll);

	if (name == NULL)
		return CODE_OK;
	if (strcmp(name, pod->config->cluster.name) != 0)
		return err_set(err, CODE_UNAVAILABLE, "waiting for pod %s to start with the data of a restored backup",
			       name);
	return err_set(err, CODE_UNAVAILABLE,
		       "a restore into this pod's volume was started, but the volume has no data; restore the backup "
		       "again, or clear the ConfigMap's data to bootstrap an empty cluster");
}

static enum code look(struct search *search, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct roll roll;

	TRY(roll_read(&search->pod->roll, arena, &roll, err));
	TRY(check_no_reservation(search->pod, &roll, err));
	if (roll_others(&roll, search->pod->config->cluster.name) == ROLL_NONE)
		return found_or_wait(search, &roll, err);
	search->empty_since_ms = 0;
	TRY(write_row(search, ROLL_NONE, err));
	TRY(knock(search, &roll, &search->way->join_token, err));
	return write_row(search, ROLL_JOINING, err);
}

static void run_search(void *arg)
{
	struct search *search = arg;
	struct pod *pod = search->pod;
	const struct link_options options = { .loop = pod->loop, .key = search->key, .events = &events };

	search->code = link_open(&options, &search->links, &search->err);
	while (search->code == CODE_OK) {
		enum code rc = look(search, &search->err);

		if (rc == CODE_OK)
			break;
		if (rc != CODE_ABORTED && rc != CODE_CANCELLED)
			pod_say_waiting(pod, search->err.text);
		if (task_sleep(AGAIN_MS) != CODE_OK)
			search->code = err_set(&search->err, CODE_CANCELLED, "this node is stopping");
	}
	link_close(search->links);
	pthread_mutex_lock(&pod->lock);
	search->done = true;
	pthread_cond_signal(&search->over);
	pthread_mutex_unlock(&pod->lock);
}

static void begin(struct message *message)
{
	struct search *search = LIST_ITEM(message, struct search, message);

	if (task_spawn(search->pod->loop, "find the cluster", run_search, search) == NULL)
		abort(); /* a start has all tasks to itself */
}

enum code pod_find_way(struct pod *pod, struct way *out, struct err *err)
{
	OWN_STRUCT(peer_key) key = NULL;
	struct search search = { .message = { .deliver = begin }, .pod = pod, .way = out };

	*out = (struct way){ 0 };
	TRY(peer_key_open(arena_printf(pod->arena, "%s/node/peer.key", pod->data_dir), &key, NULL, err));
	search.key = key;
	pthread_cond_init(&search.over, NULL);
	loop_post(pod->loop, &search.message);
	pthread_mutex_lock(&pod->lock);
	while (!search.done)
		pthread_cond_wait(&search.over, &pod->lock);
	pthread_mutex_unlock(&pod->lock);
	pthread_cond_destroy(&search.over);
	if (search.code != CODE_OK && err != NULL)
		*err = search.err;
	return search.code;
}
