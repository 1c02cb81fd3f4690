/* SPDX-License-Identifier: Apache-2.0 */
/* The state of this node: the rules (pure), and the tasks that feed them. One steps the rules every 200 ms. Others ask
 * the leader for a confirmed read every second. The budget counts from the start of the last such read, and a further
 * task saves that time. No task waits for the disk on the loop. A node without a leader asks the other members
 * whether they have one (V3; leader_poll.c). */
#include "availability/availability.h"

#include "availability/address_check.h"
#include "availability/leader_poll.h"
#include "availability/renewals.h"
#include "base/arena.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/offload.h"
#include "base/task.h"
#include "raft/log/record_file.h"
#include "server/settings_report.h"
#include "store/record.h"

#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/stat.h>

enum {
	PATIENCE_MS = 10 * 1000,   /* V1 */
	PORT_PAUSE_MS = 30 * 1000, /* out and back at most once in it */
	LOOK_MS = 200,
	CONFIRM_MS = 1000,
	CONFIRMERS = 4,        /* reads overlap, so a node that lags by seconds still gets one confirmed each second */
	SAVE_MS = 2000,        /* this write also shows a stalled disk in an idle cluster (raft/health.h) */
	STALE_MS = 8500,       /* a deleted entry is signed for less than 10 s */
	STALE_GRACE_MS = 1500, /* the next read may end the staleness, so the port stays open meanwhile */
	LEADER_GAP_MS = 5000,  /* a lossy link interrupts the contact with the leader */
	OUTDATED_MS = 3000,    /* longer than an election */
	NO_COMMIT_MS = 7500,   /* shorter than STALE_MS, so that signing does not pause */
	CUT_OFF_MS = 1000,     /* V3: others had a leader this long after this node's last contact with one */
};

OWNABLE_STRUCT(reader, reader_close)

static const char REMOVED[] = "it is no longer a member of the cluster";

/* --- the rules --- */

void availability_machine_init(struct availability_machine *m, int64_t max_staleness_ms, int64_t fresh_wall_ms)
{
	*m = (struct availability_machine){
		.max_staleness_ms = max_staleness_ms,
		.state = NODE_OUT,
		.why = "it has not had contact with a leader yet",
		.fresh_wall_ms = fresh_wall_ms,
		.stale_since_ms = -1,
		.unusable_since_ms = -1,
		.closed_ms = -1,
	};
}

void availability_machine_fresh(struct availability_machine *m, int64_t boot_ms, int64_t wall_ms)
{
	if (m->fresh_boot_ms != 0 && boot_ms <= m->fresh_boot_ms)
		return; /* an older round that came back later */
	m->fresh_boot_ms = boot_ms;
	m->fresh_wall_ms = wall_ms;
	m->cannot_commit = false;
}

int64_t availability_machine_age_ms(const struct availability_machine *m, int64_t boot_ms, int64_t wall_ms)
{
	int64_t by_wall = wall_ms - m->fresh_wall_ms, by_boot = boot_ms - m->fresh_boot_ms;

	if (m->fresh_wall_ms == 0)
		return INT64_MAX;
	if (m->fresh_boot_ms == 0)
		return by_wall < 0 ? INT64_MAX : by_wall;
	return by_boot > by_wall ? by_boot : by_wall;
}

bool availability_machine_is_stale(const struct availability_machine *m, int64_t boot_ms, int64_t wall_ms)
{
	if (!m->knows_leader)
		return false;
	if (m->fresh_boot_ms != 0) /* a wall clock that jumps makes nothing stale */
		return boot_ms - m->fresh_boot_ms >= STALE_MS;
	return availability_machine_age_ms(m, boot_ms, wall_ms) >= STALE_MS;
}

static bool has_budget(const struct availability_machine *m, const struct availability_facts *facts)
{
	return availability_machine_age_ms(m, facts->boot_ms, facts->wall_ms) < m->max_staleness_ms;
}

/* What keeps it from answering at once; NULL: nothing. */
static const char *lack(const struct availability_machine *m, const struct availability_facts *facts)
{
	if (!facts->can_sign)
		return "its authorities have not propagated to agents yet, or a signing plugin fails";
	if (!facts->hears_leader && !has_budget(m, facts))
		return "it has no contact with the leader, and its signing budget (max_staleness) is used up";
	return NULL;
}

static void become(struct availability_machine *m, enum node_state state, const char *why)
{
	m->state = state;
	m->why = why;
}

/* V3: a leader has recently confirmed another member, after this node's last contact with a leader. That is also true
 * for a moment after a pause of this node, so the node must have had time to read the leader's messages. */
static bool is_cut_off(const struct availability_machine *m, const struct availability_facts *facts)
{
	return m->others_led && facts->others_led_ms > m->heard_ms + CUT_OFF_MS &&
	       m->steps_without_leader >= CUT_OFF_MS / LOOK_MS;
}

static void judge(struct availability_machine *m, const struct availability_facts *facts)
{
	const char *lacking = lack(m, facts);
	bool stale = m->stale_since_ms >= 0 &&
		     (m->state == NODE_OUT || facts->mono_ms - m->stale_since_ms >= STALE_GRACE_MS);

	if (lacking == NULL)
		m->unusable_since_ms = -1;
	else if (m->unusable_since_ms < 0)
		m->unusable_since_ms = facts->mono_ms;
	if (facts->removed)
		become(m, NODE_OUT, REMOVED);
	else if (facts->installing)
		become(m, NODE_OUT, "it is installing a Raft snapshot");
	else if (facts->stalled)
		become(m, NODE_OUT, "its disk has stalled");
	else if (lacking != NULL && (m->state == NODE_OUT || facts->mono_ms - m->unusable_since_ms >= PATIENCE_MS))
		become(m, NODE_OUT, lacking);
	else if (!facts->hears_leader && is_cut_off(m, facts)) /* before the lag, which it explains */
		become(m, NODE_OUT, "it is partitioned from the leader, which another member can still reach");
	else if (stale && m->fresh_boot_ms == 0)
		become(m, NODE_OUT, "the leader has not yet confirmed that it is up to date");
	else if (stale)
		become(m, NODE_OUT, "it lags behind the leader");
	else if (facts->awaits_settings && facts->hears_leader && m->state == NODE_OUT)
		become(m, NODE_OUT, "it applies the shared settings first");
	else if (facts->hears_leader)
		become(m, NODE_LED, NULL);
	else if (m->state == NODE_ALONE || !m->leaderless)
		return; /* a leader that has gone is waited for */
	else if (m->fresh_wall_ms == 0)
		become(m, NODE_OUT, "it has not had contact with a leader since it joined");
	else
		become(m, NODE_ALONE, NULL);
}

static void note_staleness(struct availability_machine *m, const struct availability_facts *facts, bool was_paused)
{
	m->knows_leader = facts->hears_leader || (m->knows_leader && facts->mono_ms - m->heard_ms < LEADER_GAP_MS);
	if (!availability_machine_is_stale(m, facts->boot_ms, facts->wall_ms))
		m->stale_since_ms = -1;
	else if (m->stale_since_ms < 0 || was_paused)
		m->stale_since_ms = facts->mono_ms;
}

/* V2: over a link that drops large packets, voters can elect a leader and yet commit nothing. Then no member is more
 * current than this node, and if all of them closed their ports, agents would have no server. */
static void note_progress(struct availability_machine *m, const struct availability_facts *facts, bool was_paused)
{
	int64_t own_ms = m->fresh_boot_ms == 0 ? 0 : m->fresh_boot_ms - facts->boot_ms + facts->mono_ms;

	m->progress_ms = was_paused || !m->begun ? facts->mono_ms : MAX(m->progress_ms, facts->others_led_ms);
	m->progress_ms = MAX(m->progress_ms, own_ms);
	if (facts->mono_ms - m->progress_ms < OUTDATED_MS)
		m->futile_since_ms = 0;
	else if (facts->hears_leader && m->futile_since_ms == 0)
		m->futile_since_ms = facts->mono_ms;
	m->cannot_commit = m->futile_since_ms != 0 && facts->mono_ms - m->futile_since_ms >= CONFIRM_MS &&
			   facts->mono_ms - m->progress_ms >= NO_COMMIT_MS;
	if (m->cannot_commit)
		m->heard_ms = MIN(m->heard_ms, m->progress_ms);
}

void availability_machine_step(struct availability_machine *m, const struct availability_facts *observed)
{
	struct availability_facts effective = *observed, *facts = &effective;
	bool wanted, was_paused = facts->mono_ms - m->stepped_ms >= STALE_GRACE_MS;

	note_progress(m, facts, was_paused);
	facts->hears_leader &= !m->cannot_commit;
	if (facts->hears_leader || !m->begun)
		m->heard_ms = facts->mono_ms;
	else if (was_paused) /* a node that did not run has no reason to believe that there was no leader */
		m->heard_ms += facts->mono_ms - m->stepped_ms;
	m->steps_without_leader = facts->hears_leader ? 0 : m->steps_without_leader + 1;
	m->stepped_ms = facts->mono_ms;
	m->begun = true;
	m->leaderless = facts->mono_ms - m->heard_ms >= PATIENCE_MS;
	m->others_led = facts->others_led_ms > m->heard_ms && facts->mono_ms - facts->others_led_ms < PATIENCE_MS;
	note_staleness(m, facts, was_paused);
	judge(m, facts);
	wanted = m->state != NODE_OUT;
	if (wanted) {
		m->open = true;
	} else if (m->open && (facts->removed || m->closed_ms < 0 || facts->mono_ms - m->closed_ms >= PORT_PAUSE_MS)) {
		m->open = false;
		m->closed_ms = facts->mono_ms;
	}
}

/* --- the node --- */

struct budget { /* the file's body */
	int64_t fresh_wall_ms;
};

static const struct pair_kind budget_kind = {
	.magic = "budget", .version = 1, .body_len = sizeof(struct budget), .what = "budget"
};

struct availability {
	struct server *server;
	struct loop *loop;
	bool (*can_sign)(const struct server *server);
	availability_port_fn *port;
	void *ctx;
	bool stopped;
	atomic_bool requires_leader;
	_Atomic bool port_open; /* as the callback was last told, and could */
	struct leader_poll *leader_poll;     /* NULL: set by hand */
	struct address_check *address_check; /* as well */
	struct renewals *renewals;
	struct pair *file;
	struct budget saved; /* a worker thread reads it during a save */
	bool has_saved;      /* the file says that this node has been led */
	int64_t next_confirm_ms;
	unsigned confirming;
	struct epoch epoch; /* constant once the port has opened */

	pthread_mutex_t lock; /* the machine is read by all loops */
	struct availability_machine machine;
};

static struct availability *new_availability(struct server *server)
{
	struct availability *self = xcalloc(1, sizeof *self);

	self->server = server;
	pthread_mutex_init(&self->lock, NULL);
	return self;
}

enum code availability_open(struct server *server, struct availability **out, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(availability) self = new_availability(server);
	const char *path = arena_printf(arena, "%s/node/budget", server->config->data_dir);
	struct stat st;

	TRY(pair_open(path, &budget_kind, server->node, stat(path, &st) != 0 && errno == ENOENT, &self->saved,
		      &self->file, err));
	self->has_saved = self->saved.fresh_wall_ms != 0;
	availability_machine_init(&self->machine, server->config->cluster.max_staleness_s * 1000,
				  self->saved.fresh_wall_ms);
	TRY(renewals_open(arena_printf(arena, "%s/" RENEWALS_FILE, server->config->data_dir), server->node,
			  &self->renewals, err));
	server->renewals = self->renewals;
	self->leader_poll = leader_poll_new(server);
	self->address_check = address_check_new(server);
	*out = TAKE(self);
	return CODE_OK;
}

void availability_close(struct availability *self)
{
	if (self == NULL)
		return;
	leader_poll_free(self->leader_poll);
	address_check_free(self->address_check);
	renewals_close(self->renewals);
	pair_close(self->file);
	pthread_mutex_destroy(&self->lock);
	free(self);
}

static struct availability_machine machine_of(const struct availability *self)
{
	struct availability *s = (struct availability *)self; /* the lock is not part of what is const */
	struct availability_machine machine;

	pthread_mutex_lock(&s->lock);
	machine = s->machine;
	pthread_mutex_unlock(&s->lock);
	/* This cannot wait for the next step: the others already acknowledge bans without this node (V6). */
	if (replica_is_removed(self->server->replica))
		become(&machine, NODE_OUT, REMOVED);
	return machine;
}

/* --- the tasks --- */

/* NULL: the leader is unknown. */
static const char *leader_name(const struct server *server, struct arena *arena)
{
	struct replica_cluster cluster;

	if (replica_cluster(server->replica, arena, &cluster, NULL) != CODE_OK)
		return NULL;
	for (size_t i = 0; i < cluster.n; i++)
		if (cluster.members[i].id == cluster.leader)
			return cluster.members[i].name;
	return NULL;
}

/* The values of `state` are released: log filters match on them. */
static void say(const struct availability *self, const struct availability_machine *before,
		const struct availability_machine *now)
{
	OWN_STRUCT(arena) arena = NULL;
	struct err err = { 0 };

	if (now->state == before->state) {
		/* The first reason can be a mere symptom: a node may lag before it learns of its partition. A node that
		 * has not served yet passes through several reasons in every start. */
		if (now->state == NODE_OUT && now->closed_ms >= 0 && strcmp(now->why, before->why) != 0)
			log_warn("Node remains out of service, for another reason", KV("subsystem_name", "raft"),
				 KV("reason", now->why));
		return;
	}
	switch (now->state) {
	case NODE_LED:
		arena = arena_new();
		log_info("Node is serving", KV("subsystem_name", "raft"), KV("state", "led"),
			 KV("leader", leader_name(self->server, arena)));
		break;
	case NODE_ALONE:
		availability_no_leader(self->server, &err);
		log_warn("Node is leaderless; it keeps signing, but writes are unavailable",
			 KV("subsystem_name", "raft"), KV("state", "alone"), KV("reason", err.text));
		break;
	case NODE_OUT:
		log_warn("Node is out of service", KV("subsystem_name", "raft"), KV("state", "out"),
			 KV("reason", now->why));
		break;
	}
}

static void write_budget(void *arg)
{
	struct availability *self = arg;

	pair_write(self->file, &self->saved);
}

static void save(struct availability *self)
{
	self->saved.fresh_wall_ms = machine_of(self).fresh_wall_ms;
	offload_wait(write_budget, self);
	self->has_saved = true;
}

static void save_regularly(void *arg)
{
	struct availability *self = arg;

	while (task_sleep(SAVE_MS) == CODE_OK)
		if (self->has_saved)
			save(self);
}

static void report_service(struct availability *self, const struct availability_machine *machine)
{
	int64_t confirmed_ms = machine->fresh_boot_ms - clock_boot_ms() + clock_mono_ms();
	const char *reason = NULL;

	if (atomic_load(&self->server->stopping))
		reason = "it is stopping";
	else if (machine->state == NODE_OUT)
		reason = machine->why;
	else if (!self->port_open)
		reason = "its API port is not open";
	replica_set_service(self->server->replica, reason, machine->fresh_boot_ms == 0 ? 0 : confirmed_ms);
}

/* On a worker thread. Only offline commands change the epoch. */
static void read_epoch(void *arg)
{
	struct availability *self = arg;
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(reader) reader = NULL;
	OWN_STRUCT(view) view = NULL;
	struct replica_cluster cluster;
	Pb__RestoreRecord *record;
	struct err err = { 0 };

	if (replica_cluster(self->server->replica, arena, &cluster, &err) != CODE_OK)
		return;
	snprintf(self->epoch.cluster_id, sizeof self->epoch.cluster_id, "%s", cluster.cluster_id);
	self->epoch.number = cluster.epoch;
	if (cluster.epoch > 1 && replica_reader(self->server->replica, &reader, &err) == CODE_OK &&
	    view_open(reader, &view, &err) == CODE_OK &&
	    view_record(view, RECORD_OF_RESTORE, &pb__restore_record__descriptor, arena, &record, &err) == CODE_OK)
		self->epoch.began_s = record->restored_at;
}

static void set_port(struct availability *self, bool open)
{
	if (open) /* before the first client comes: what it reads counts (V6) */
		replica_set_ports(self->server->replica, true);
	if (self->port(self->ctx, open))
		self->port_open = open;
	replica_set_ports(self->server->replica, self->port_open);
}

static void look(struct availability *self)
{
	const struct settings_checker *settings = self->server->settings_checker;
	struct availability_machine before, now;
	struct availability_facts facts;
	struct replica_view view;

	replica_view(self->server->replica, &view);
	facts = (struct availability_facts){
		.mono_ms = clock_mono_ms(),
		.boot_ms = clock_boot_ms(),
		.wall_ms = clock_wall_ms(),
		.hears_leader = view.hears_leader,
		.removed = view.removed,
		.installing = view.installing,
		.stalled = replica_is_stalled(self->server->replica),
		.can_sign = self->can_sign(self->server),
		.others_led_ms = leader_poll_confirmed_ms(self->leader_poll),
	};
	if (settings != NULL && facts.hears_leader && availability_now(self) == NODE_OUT)
		facts.awaits_settings = settings->is_pending(settings->ctx);
	if ((!facts.hears_leader || machine_of(self).futile_since_ms != 0) && !self->stopped)
		leader_poll_request(self->leader_poll);
	if (replica_others_confirmed_ms(self->server->replica) > facts.others_led_ms)
		facts.others_led_ms = replica_others_confirmed_ms(self->server->replica);
	pthread_mutex_lock(&self->lock);
	before = self->machine;
	availability_machine_step(&self->machine, &facts);
	now = self->machine;
	pthread_mutex_unlock(&self->lock);
	if (!self->has_saved && now.fresh_wall_ms != 0) /* before the port opens: what answers agents has been led */
		save(self);
	if (now.open && self->epoch.number == 0)
		offload_wait(read_epoch, self);
	say(self, &before, &now);
	if (!self->stopped && !task_cancelled() && now.open != self->port_open)
		set_port(self, now.open);
	report_service(self, &now);
}

static void watch(void *arg)
{
	struct availability *self = arg;

	do
		look(self);
	while (task_sleep(LOOK_MS) == CODE_OK);
}

/* Several tasks run this. Whichever is free starts the next read. Without a leader, one waiting read suffices. */
static void confirm(void *arg)
{
	struct availability *self = arg;
	int64_t wait_ms;

	do {
		int64_t boot_ms = clock_boot_ms(), wall_ms = clock_wall_ms(), now_ms = clock_mono_ms();
		struct replica_view view;

		replica_view(self->server->replica, &view);
		if (now_ms >= self->next_confirm_ms && (view.hears_leader || self->confirming == 0)) {
			self->next_confirm_ms = now_ms + (availability_may_say_yes(self) ? CONFIRM_MS : LOOK_MS);
			self->confirming++;
			if (replica_barrier(self->server->replica, now_ms + STALE_MS, NULL) == CODE_OK)
				availability_fresh(self, boot_ms, wall_ms);
			self->confirming--;
		}
		wait_ms = self->next_confirm_ms - clock_mono_ms();
	} while (task_sleep(wait_ms > 0 ? wait_ms : LOOK_MS) == CODE_OK);
}

void availability_run(struct availability *self, struct loop *loop, bool (*can_sign)(const struct server *server),
		      availability_port_fn *port, void *ctx)
{
	self->loop = loop;
	self->can_sign = can_sign;
	self->port = port;
	self->ctx = ctx;
	task_spawn(loop, "track the node state", watch, self);
	for (int i = 0; i < CONFIRMERS; i++)
		task_spawn(loop, "confirm that the state is up to date", confirm, self);
	task_spawn(loop, "save the time of the last confirmation", save_regularly, self);
	address_check_run(self->address_check, loop);
}

void availability_stop(struct availability *self)
{
	if (self == NULL)
		return;
	self->stopped = true;
}

/* --- for all loops --- */

bool has_no_cluster(const struct availability *self)
{
	return self == NULL;
}

bool availability_has_leader(const struct server *server)
{
	struct replica_view view;

	replica_view(server->replica, &view);
	return view.hears_leader && (server->availability == NULL || !machine_of(server->availability).cannot_commit);
}

bool availability_is_leaderless(const struct availability *self)
{
	if (self == NULL || !machine_of(self).leaderless)
		return false;
	if (self->loop == NULL) /* set by hand */
		return true;
	return !availability_has_leader(self->server); /* one that has come since the machine looked counts at once */
}

bool availability_is_led(const struct availability *self, int64_t *ago_ms)
{
	struct availability_machine machine;

	if (self == NULL)
		return false;
	machine = machine_of(self);
	*ago_ms = availability_machine_age_ms(&machine, clock_boot_ms(), clock_wall_ms());
	return machine.state == NODE_LED && *ago_ms != INT64_MAX;
}

struct epoch availability_epoch(const struct availability *self)
{
	return self == NULL ? (struct epoch){ 0 } : self->epoch;
}

bool availability_others_are_led(const struct availability *self)
{
	return self != NULL && machine_of(self).others_led;
}

const char *availability_asked(const struct availability *self, uint64_t member, struct arena *arena, bool *has_failed)
{
	return self == NULL || self->leader_poll == NULL
		       ? NULL
		       : leader_poll_result(self->leader_poll, member, arena, has_failed);
}

const char *availability_unreachable(const struct availability *self, uint64_t member, struct arena *arena)
{
	return self == NULL || self->address_check == NULL ? NULL
							   : address_check_failure(self->address_check, member, arena);
}

bool availability_serves(const struct availability *self)
{
	return self == NULL ||
	       (availability_now(self) != NODE_OUT && (self->port == NULL || atomic_load(&self->port_open)));
}

enum node_state availability_now(const struct availability *self)
{
	return self == NULL ? NODE_LED : machine_of(self).state;
}

void availability_fresh(struct availability *self, int64_t boot_ms, int64_t wall_ms)
{
	if (self == NULL)
		return;
	pthread_mutex_lock(&self->lock);
	availability_machine_fresh(&self->machine, boot_ms, wall_ms);
	pthread_mutex_unlock(&self->lock);
}

static int64_t age_ms(const struct availability *self, int64_t *max_ms)
{
	struct availability_machine machine = machine_of(self);

	*max_ms = machine.max_staleness_ms;
	return availability_machine_age_ms(&machine, clock_boot_ms(), clock_wall_ms());
}

int64_t availability_stale_s(const struct availability *self)
{
	int64_t max_ms, age;

	if (self == NULL)
		return 0;
	age = age_ms(self, &max_ms);
	return age == INT64_MAX ? max_ms / 1000 : age / 1000;
}

int64_t availability_budget_left_s(const struct availability *self)
{
	int64_t max_ms, age;

	if (self == NULL)
		return 0;
	age = age_ms(self, &max_ms);
	return age >= max_ms ? 0 : (max_ms - age) / 1000;
}

bool availability_may_say_yes(const struct availability *self)
{
	int64_t boot_ms, wall_ms;
	struct availability_machine machine;

	if (self == NULL)
		return true;
	machine = machine_of(self);
	boot_ms = clock_boot_ms();
	wall_ms = clock_wall_ms();
	return availability_machine_age_ms(&machine, boot_ms, wall_ms) < machine.max_staleness_ms &&
	       !availability_machine_is_stale(&machine, boot_ms, wall_ms);
}

static bool is_reachable_voter(const struct replica_member *member)
{
	return member->voter && member->up && member->state != STATE_UNREACHABLE;
}

bool availability_may_be_outdated(const struct availability *self)
{
	OWN_STRUCT(arena) arena = NULL;
	struct replica_cluster cluster;
	unsigned unknown = 0;

	if (self == NULL || self->loop == NULL || age_ms(self, &(int64_t){ 0 }) < OUTDATED_MS)
		return false;
	arena = arena_new();
	if (replica_cluster(self->server->replica, arena, &cluster, NULL) != CODE_OK || cluster.leader != 0 ||
	    cluster.self->signer || availability_others_are_led(self))
		return true;
	for (size_t i = 0; i < cluster.n; i++)
		unknown += cluster.members[i].voter && !cluster.members[i].dead &&
			   !is_reachable_voter(&cluster.members[i]);
	return 2 * unknown > cluster.voters;
}

/* The reasons share the room in one error text, so that a long one cannot push out the others. */
static void describe_members(const struct replica_cluster *cluster, int64_t up, struct buf *out)
{
	const char *separator = " (";
	char why[ERR_TEXT_MAX * 3 / 4];

	buf_printf(out, "no leader: %d of %u voters reachable from '%s'", (int)up, cluster->voters, cluster->name);
	for (size_t i = 0; i < cluster->n; i++) {
		const struct replica_member *member = &cluster->members[i];

		if (member->self || member->removed || !member->voter || is_reachable_voter(member))
			continue;
		buf_printf(out, "%s%s: ", separator, member->name);
		err_shorten(why, sizeof why / (cluster->voters - (size_t)up), member->why);
		if (why[0] != '\0')
			buf_puts(out, why);
		else if (member->last_contact_ms >= 0)
			buf_printf(out, "no answer for %.1f s", (double)member->last_contact_ms / 1000);
		else
			buf_puts(out, "no answer");
		separator = ", ";
	}
	if (separator[0] == ',')
		buf_puts(out, ")");
}

enum code availability_no_leader(const struct server *server, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct replica_cluster cluster;
	OWN_BUF text = { 0 };
	int64_t up = 0;

	if (replica_cluster(server->replica, arena, &cluster, NULL) != CODE_OK)
		return err_set(err, CODE_UNAVAILABLE, "no leader");
	for (size_t i = 0; i < cluster.n; i++)
		up += is_reachable_voter(&cluster.members[i]);
	describe_members(&cluster, up, &text);
	return err_set(err, CODE_UNAVAILABLE, "%s", buf_text(&text));
}

enum code availability_refuse(const struct server *server, struct err *err)
{
	const char *why = server->availability == NULL ? NULL : machine_of(server->availability).why;

	return err_set(err, CODE_UNAVAILABLE, "node '%s' is out of service: %s", server->config->cluster.name,
		       why == NULL ? "it is stopping" : why);
}

void availability_require_leader(struct availability *self, bool required)
{
	atomic_store(&self->requires_leader, required);
}

bool availability_awaits_leader(const struct availability *self)
{
	return self != NULL && atomic_load(&self->requires_leader) && machine_of(self).fresh_boot_ms == 0;
}

enum code availability_check(const struct server *server, struct err *err)
{
	if (atomic_load(&server->stopping))
		return err_set(err, CODE_UNAVAILABLE, "this server is stopping");
	if (availability_serves(server->availability))
		return availability_awaits_leader(server->availability)
			       ? err_set(err, CODE_UNAVAILABLE,
					 "this pod has not caught up with a leader since it started; check that it can "
					 "reach the other members")
			       : CODE_OK;
	if (availability_now(server->availability) != NODE_OUT)
		return err_set(err, CODE_UNAVAILABLE, "the API port is not open");
	return availability_refuse(server, err);
}

struct availability *availability_for_test(struct server *server, enum node_state now)
{
	struct availability *self = new_availability(server);

	availability_machine_init(&self->machine, INT64_MAX, clock_wall_ms());
	availability_force(self, now);
	return self;
}

void availability_force(struct availability *self, enum node_state now)
{
	pthread_mutex_lock(&self->lock);
	become(&self->machine, now, now == NODE_OUT ? "forced by a test" : NULL);
	self->machine.leaderless = now == NODE_ALONE;
	pthread_mutex_unlock(&self->lock);
}
