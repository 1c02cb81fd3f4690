/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_REPLICA_INSIDE_H
#define RAFT_REPLICA_INSIDE_H

/* Inside of the replica: what its files share; for nobody else.
 *
 *   replica.c   the raft loop: the core, its callbacks, start and stop
 *   parcel.c    proposals -> parcels -> the leader's log entries; own and other nodes'
 *   capacity.c  the room that the log has
 *   pipeline.c  the apply thread; checkpoints.c: the checkpoint thread
 *   peers.c     the links: messages of consensus, forwarded writes
 *   disk_writes.c, log_reads.c   the core's disk callbacks; confirmed_reads.c: ReadIndex, waiting for an index
 *   cluster.c   who is a member: the table, requests to the leader, transfer; autopilot_inside.h lists the rest
 *   join.c      how a node becomes a member
 *   member_changes.c    an operator's: how they come to this loop; removal, voter to signer and back
 *   own_row.c      this node's own row: at a start, and when its key changes
 *   bootstrap_check.c  what a founder asks before: is there a cluster already?
 *   status.c    what others may know of the replica; survey.c: what members say of themselves
 *   learned_members.c   members that the state does not have yet
 *   member_reports.c    each member's last report; health_monitor.c: the health model on them
 *   await_members.c     waiting for members to hold an index
 *   second_voter.c    one voter to two; copies of the state to members
 *   install.c   copies of the state from a member, and how one takes the state's place
 *   member_service.c    requests between members that the layer above answers
 *   signer.c    what signers may have changed
 *   spawn.c     tasks of the raft loop when there are too many in the process
 *   restore.c   snapshots of the state; offline.c: a data directory that no server has open
 *
 * Three threads: the raft loop owns core, wal handle, parcels' states; the apply thread owns the store; the checkpoint
 * thread its own connection. What they share is under `lock`. */

#include "base/letter.h"
#include "base/list.h"
#include "base/loop.h"
#include "raft/capacity.h"
#include "raft/clocks.h"
#include "raft/compare_digests.h"
#include "raft/consensus/core.h"
#include "raft/health_monitor.h"
#include "raft/health_samples.h"
#include "raft/link/link.h"
#include "raft/log/member_starts.h"
#include "raft/log/record_file.h"
#include "raft/log/vote.h"
#include "raft/log/wal.h"
#include "raft/proposal.h"
#include "raft/state_files.h"
#include "store/current_file.h"
#include "store/store.h"
#include "store/view.h"

#include "peer.pb-c.h"

#include <pthread.h>
#include <stdatomic.h>

/* Commands of one or several proposals on their way. */
struct parcel {
	struct link link; /* in replica->parcels, in order of sequence */
	uint64_t sequence;
	struct buf bytes; /* an encoded Parcel */
	bool alone;       /* shares no log entry */
	struct parcel_piece {
		struct proposal *owner; /* a reference for each piece */
		struct piece *piece;
	} *pieces;
	size_t n;
	int64_t made_ms;
	bool sent;       /* to the leader there was then; the raft loop's */
	unsigned doubts; /* how often it was sent and not refused: it may be carried out */
	int64_t not_before_ms; /* not sent again before */
	unsigned held;         /* under the lock: the raft loop works on it; who lets go of it last frees it */
	bool gone;             /* out of the list, its outcomes told */
};

/* A log entry that the core has been given, until its fate is told. */
struct submission {
	struct core_submission core;
	struct link link; /* in replica->submissions */
};

/* A parcel of another node, until it is in an entry. */
struct foreign {
	struct link link; /* in replica->foreign */
	struct buf bytes;
	bool alone;
	struct link_request *request;
};

/* What this node knows of its place in the cluster before it can read it in the state (data_dir/raft/member). */
struct place {
	uint64_t id, epoch;
	char cluster_id[40];
	uint64_t joined; /* 0: a founder or a full member; 1: joined, not started; 2: joined, waits for the growth from one voter */
};

extern const struct pair_kind place_kind;

/* Requests over the links. */
enum { METHOD_PARCEL = 1, METHOD_READ, METHOD_JOIN, METHOD_SWITCH, METHOD_REMOVE, METHOD_TRANSFER, METHOD_ABOUT, METHOD_HOLDS,
       METHOD_SIGN, METHOD_AUTHORITY, METHOD_COPY, METHOD_PROMOTE, METHOD_DEMOTE, METHOD_STATE, METHOD_STEP_DOWN,
       METHOD_FEDERATION, METHOD_MEMBERS, METHOD_ADMIT, METHOD_PODS };
enum { METHOD_REPLACE = 30 };

/* One voter to two, on the one that grows. */
struct growth {
	bool active, switched;
	uint64_t attempt, target;
	uint64_t term;
	struct position triple;
};

/* Somebody waits for the state to hold an index. */
struct waiter {
	struct link link; /* in replica->waiters */
	struct message message;
	struct wait wait;
	struct loop *home;
	uint64_t index;
	_Atomic int refs;
	enum code code;
};

struct replica {
	/* set once */
	char *trust_domain, *node_id, *raft_dir;
	int64_t began_ms; /* clock_mono_ms */
	struct seat *seat;               /* the file that is the state now */
	struct generations *generations; /* NULL: a test's single file */
	const char *join_token;
	bool bootstrap;
	const char *founds;   /* the id of the cluster that it founds; NULL: its own affair */
	bool attended;        /* likewise */
	_Atomic uint64_t *joining; /* of replica_options */
	uint64_t boot;
	struct store *store; /* the apply thread's */
	struct checkpointer *checkpointer;
	struct loop *loop;
	pthread_t apply_thread, checkpoint_thread;

	/* the raft loop's */
	uint64_t id;
	struct core *core;
	uint64_t core_number; /* how many there have been in this process */
	struct wal *wal;
	struct vote *vote;
	struct vote_state vote_state;
	struct core_recovered recovered; /* until the core has started */
	struct entry **recovered_entries;
	size_t n_recovered, cap_recovered;
	uint64_t bare_up_to; /* recovered commands up to this index are without their payload */
	struct core_role role;
	uint64_t reset_index, reset_term; /* of the last log reset */
	struct link submissions;
	int64_t last_stamp_ms;
	uint64_t next_sequence;
	struct link foreign;
	struct link late; /* tasks that wait for their turn: spawn.c */
	struct pair *place_file;
	struct place place;
	const struct config_cluster *cluster; /* NULL: alone, no links */
	char *node_dir;
	struct peer_key *key;
	struct links *links;
	struct peer_features *peer_features; /* peers.c */
	struct seen *seen; /* the members' start numbers */
	uint8_t link_boot[LINK_BOOT_LEN];
	struct reader *reader;
	struct arena *members_arena;
	Pb__Member **members;
	size_t n_members;
	struct buf hearsay; /* a MembersAnswer with rows that the state lacks; empty: none */
	struct growth growth;
	uint64_t copying_to; /* a bit for each member id below 64 that a copy is under way to */
	struct { /* a copy that has come */
		bool coming, here, taken; /* on its way; whole; it is becoming the state */
		struct position triple;
		uint64_t attempt;
	} copy;
	bool pipeline_runs;
	unsigned joins; /* under way here */
	int64_t signer_told_ms; /* that one asked for more than it may */
	bool self_busy, retiring; /* this node's row is being written; its former key waits for its end */
	struct task *reconciler;
	struct wait reconcile;
	uint64_t put_off; /* the second member that cannot be taken in yet; and when that was told */
	int64_t put_off_told_ms, silence_told_ms;
	uv_timer_t timer;
	uv_prepare_t before_poll;
	int64_t ticked_ms;

	/* shared */
	pthread_mutex_t lock;
	pthread_cond_t work; /* to the apply thread: the queue, stopping, a copy to take, a checkpoint ended */
	pthread_cond_t news; /* to the others: a proposal done, the apply thread idle, a checkpoint due, started */
	struct link proposals; /* struct proposal, waiting to be packed */
	size_t proposals_bytes;
	struct message kick;
	atomic_bool kicked;
	struct link parcels; /* struct parcel, until their outcomes are told */
	struct entry **queue; /* to be applied: a ring */
	size_t queue_at, queue_n, queue_cap;
	struct link waiters;
	struct message members_message;
	bool members_posted;
	struct message hand_over_message;
	bool handed_over;
	struct replica_view view;
	struct core_status published; /* as of the loop's last turn but a few */
	struct { uint64_t id; bool up; int64_t last_heard_ms; char why[LINK_WHY_MAX]; } published_links[CONF_MAX];
	int64_t published_ms;
	bool publish_now; /* the raft loop's: somebody leads, or a peer is connected, who did not before */
	struct capacity capacity;
	int64_t refusing_warned_ms; /* the raft loop's */
	bool started, closing /* takes nothing new */, stopping, applying, resting, apply_ended;
	bool checkpoint_due, checkpointing;
	unsigned holds; /* by whom the apply thread has to stand still for */
	struct { /* V20: restore.c */
		uint64_t wanted;  /* the apply thread stands at this index, and the file that it names is not here; 0: it does not */
		uint64_t applied; /* the last restore in the state; 0: its file is gone */
		uint8_t digest[SNAPSHOT_DIGEST]; /* its file's */
		struct message message;
		bool posted, fetching;
	} restore;
	bool abandoned; /* the apply thread has left the queue where it stood: nothing more is applied */
	struct install *install; /* the copy that takes the state's place once the queue is empty */
	uint32_t checkpointed_at; /* frames of the WAL at the last checkpoint */
	struct replica_status status;
	struct census *census;
	struct health_monitor *monitor;
	struct autopilot *autopilot; /* autopilot_inside.h */
	struct { /* of this node's digests against the others' (rebuild.c) */
		bool stopping, split;
		uint64_t index, member; /* where it differs, from whom; split */
		uint64_t agreed;        /* the highest index at which a majority had this node's state */
		int64_t split_since_ms;
	} judged;
	_Atomic int64_t median_base_ms; /* the voters' median wall clock when clock_boot_ms was 0; 0: none yet */
	pthread_mutex_t steady_lock; /* the innermost */
	struct steady steady;
	int64_t clocks_apart_ms;
	int64_t stepped_ms; /* clock_mono_ms when a stamp was applied that went back; 0: none was */
	atomic_bool removed; /* this node is no longer a member; needs no lock */
	bool holds_ports, journal_pending; /* as the layer above says */
	struct replica_signing x509_signing, jwt_signing; /* likewise */
	struct {
		replica_errand_fn *serve;
		void *ctx;
	} errands[REPLICA_ERRANDS];
	struct position triple; /* of the state as it is now */
	struct position durable; /* on its way to the core */
	struct message durable_message;
	bool durable_posted;
};

/* survey.c: on the raft loop */
void about_answer(struct replica *replica, struct link_request *request);

/* member_reports.c. What others say of themselves; the digests of this node's last indexes. */
struct census *census_new(void);
void census_free(struct census *census);
void census_start(struct replica *replica); /* on the raft loop: the core runs */
void census_ask(struct replica *replica, uint64_t member); /* on the raft loop: now, it has just been connected */
const struct census_mark *census_history(const struct replica *replica); /* under the lock: JUDGE_HISTORY of them */
void census_disconnected(struct replica *replica, uint64_t member); /* on the raft loop */
/* On the raft loop: the answer to a METHOD_ABOUT request that was sent at `asked_ms`. */
void census_take(struct replica *replica, uint64_t member, int64_t asked_ms, const struct link_answer *answer);
void census_forget(struct replica *replica); /* under the lock: the state is another one */
void census_note(struct replica *replica);  /* under the lock: status has another index and digest */
/* What this node tells of its own digests. Under the lock. */
unsigned census_marks(const struct replica *replica, struct census_mark out[JUDGE_MARKS]);
void census_died(struct replica *replica, uint64_t member); /* on the raft loop: its process is dead */
/* Under the lock: NULL if it has said nothing yet. */
struct census_words {
	uint64_t id;
	int64_t heard_ms; /* clock_mono_ms of the last answer; 0: none since this node started */
	bool dead;        /* its process has ended, and it has said nothing since */
	uint64_t applied, commit, term, leader, features, disk_free_mb;
	int64_t clock_ahead_ms, uncertain_ms;
	int64_t wall_base_ms; /* its wall clock when this node's clock_boot_ms was 0 */
	bool holds_ports, journal_pending;
	struct replica_signing x509, jwt;
	struct census_mark marks[JUDGE_MARKS];
	unsigned n_marks;
	int64_t election_timeout_ms;
	bool connected;      /* this node's connection to it is open */
	int64_t led_ms;      /* when it last followed the same leader as this node */
	struct samples rtt;
	struct loss_window loss;
	struct health_report report;
};
const struct census_words *census_of(const struct replica *replica, uint64_t member);

/* health_monitor.c */
struct member_health replica_member_health(struct replica *replica, uint64_t member); /* not under the lock */

/* learned_members.c: on the raft loop, but for hearsay_load, which is called before it runs */
enum code hearsay_keep(struct replica *replica, Pb__Member **members, size_t n, struct err *err); /* the join's: also for the next start */
void hearsay_load(struct replica *replica);
void hearsay_ask(struct replica *replica, uint64_t member, uint64_t leader); /* the member follows that leader: who is it? */
void hearsay_answer(struct replica *replica, struct link_request *request);
void hearsay_add(struct replica *replica, struct arena *arena, Pb__Member ***members, size_t *n); /* to the state's rows */

/* spawn.c: on the raft loop, whose tasks these are. `name` as in task_spawn. */
bool spawn_now(struct replica *replica, const char *name, void (*run)(void *arg), void *arg); /* false: refuse what it was for */
void spawn_surely(struct replica *replica, const char *name, void (*run)(void *arg), void *arg); /* now, or once there is a task */
bool spawn_late(struct replica *replica); /* those that wait for their turn; false: there were none */

/* member_service.c: on the raft loop */
void errand_answer(struct replica *replica, struct link_request *request);

/* clocks.c */
void clocks_begin(struct replica *replica);  /* before the loops run; last_stamp_ms is there */
void clocks_update(struct replica *replica); /* on the raft loop: what the members say has changed */
int64_t clocks_next_stamp(struct replica *replica); /* on the raft loop: the leader's, for an entry */
void clocks_applied(struct replica *replica, int64_t before_ms, int64_t stamp_ms); /* under the lock: an entry's stamp, and the one before */
/* FAILED_PRECONDITION by name: a clock that is too far from the cluster's. 0: it does not say. */
enum code clocks_check_joiner(struct replica *replica, const char *name, int64_t clock_ms, struct err *err);

/* admission.c. On the raft loop: the features that all members have had, which must be known to whoever reads log or rows. */
uint64_t gate_required(const struct replica *replica);
void gate_check(const struct replica *replica); /* ends the process if this version lacks one of them */
/* Under the lock: as it says, else as its row does. */
uint64_t gate_features(const struct replica *replica, const Pb__Member *member);

/* await_members.c: on the raft loop */
void holds_answer(struct replica *replica, struct link_request *request);

/* status.c */
void status_publish(struct replica *replica, bool now); /* on the raft loop */

/* capacity.c: on the raft loop, before what waits is submitted */
enum { CAPACITY_MIN = 128 }; /* units of 64 KiB: a segment of the log */
void capacity_tell(struct replica *replica);

/* replica.c */
void replica_kick(struct replica *replica); /* from any thread: the raft loop will come round */
void replica_tick(struct replica *replica); /* first of all in every entry point of the loop (R21) */
__attribute__((noreturn)) void replica_fail(const char *msg, const struct err *err);

/* peers.c */
enum code peers_open(struct replica *replica, struct err *err); /* key, links, listener: on the raft loop, before the core */
void peers_close(struct replica *replica);
extern const struct core_io replica_io;
bool peers_forward(struct replica *replica, struct parcel *parcel); /* to the leader; false: not now */
void foreign_answer_all(struct replica *replica, const char *why);  /* not taken: try elsewhere */

/* confirmed_reads.c */
void waiters_wake(struct replica *replica); /* under the lock */

/* cluster.c */
enum code cluster_is_configured(const struct replica *replica, struct err *err); /* else there is no cluster {} block */
/* On the raft loop: */
void cluster_members_changed(struct replica *replica); /* under the lock, from the apply thread */
void cluster_reload(struct replica *replica);          /* the table, from the state */
void cluster_role_changed(struct replica *replica);
void cluster_tell_links(struct replica *replica); /* what the table says */
void cluster_take_members(struct replica *replica, struct arena *arena, Pb__Member **members, size_t n); /* as the table, with its arena */
void cluster_start(struct replica *replica); /* once the core runs */
void cluster_hand_over(struct message *message); /* hand_over_message, from replica_stop */
void cluster_answer(struct replica *replica, struct link_request *request); /* JOIN, REMOVE, TRANSFER */
void warn_if_unreached(struct replica *replica); /* while a joiner waits: a line in the log if nobody reaches it */
enum code cluster_hand_on(struct replica *replica, struct err *err); /* in a task of the leader: to the voter that is furthest */
const Pb__Member *cluster_member(const struct replica *replica, uint64_t id);
bool cluster_is_signer(const struct replica *replica, uint64_t id);
const Pb__Member *cluster_member_by_name(const struct replica *replica, const char *name); /* not removed; NULL: nobody */
/* A command from a task of this loop: a refusal is an error. */
enum code cluster_carry_out(struct replica *replica, Pb__Command *command, struct arena *arena, Pb__Outcome **out, struct err *err);
/* Asked by a joiner that has caught up: may it serve? It waits some seconds for a vote that it is meant to get. */
bool cluster_settled(struct replica *replica, const struct conf *conf);

/* autopilot.c; autopilot_inside.h has the rest. The reports are made and taken on the raft loop. */
struct autopilot *autopilot_new(const struct config_cluster *cluster); /* `cluster` may be NULL */
void autopilot_free(struct autopilot *autopilot);
Pb__AutopilotReport *autopilot_report(struct replica *replica, struct arena *arena);
void autopilot_take_report(struct replica *replica, uint64_t member, const Pb__AutopilotReport *report); /* or NULL */

/* join.c: in tasks of the raft loop */
enum code cluster_join(struct replica *replica, const char *token, struct err *err); /* before the core */
/* The node that shows that key, with the secret that it says, becomes a member: ClusterJoinAnswer. */
enum code join_redeem(struct replica *replica, const Pb__ClusterJoinRequest *in, const struct link_peer *joining, struct arena *arena,
		      struct buf *body, struct err *err);

/* member_changes.c: in tasks of the raft loop, on the leader */
enum code cluster_remove_member(struct replica *replica, const char *name, int64_t deadline_ms, struct err *err);
enum code cluster_change_role(struct replica *replica, const char *name, bool signer, int64_t deadline_ms, struct err *err);
/* Until when an order waits for what it needs and is not so yet: a member that does not answer now, say. */
int64_t order_patience_ms(int64_t deadline_ms);
/* It answers, or did a moment ago: it may be starting again, or its machine may be busy. */
bool order_may_come(struct replica *replica, uint64_t member);

/* An order that a task of another loop has carried out by a task of the raft loop. It comes first in what it is about. */
struct order {
	struct letter letter;
	struct replica *replica;
	enum code (*carry_out)(struct replica *replica, struct order *order, struct err *err);
	enum code code;
	struct err err;
};
/* `order` is from xcalloc, with what `carry_out` needs; what that leaves there may be read after OK. Then: letter_unref. */
enum code order_wait(struct replica *replica, struct order *order,
		     enum code (*carry_out)(struct replica *replica, struct order *order, struct err *err),
		     int64_t deadline_ms, struct err *err);

/* own_row.c: on the raft loop. The row lives as long as `pin` and the replica's key. */
void self_row(struct replica *replica, Pb__Member *out, ProtobufCBinaryData *pin);
void self_introduce(struct replica *replica); /* the founder's first word; a member's at each start */

/* bootstrap_check.c: in a task of the raft loop, before the core. FAILED_PRECONDITION: a known member serves this trust domain. */
enum code founding_check(struct replica *replica, struct err *err);
void founding_seek(struct replica *replica); /* once the core runs: asks them, too, where members are while nobody leads */

/* second_voter.c: on the raft loop */
enum code growth_run(struct replica *replica, uint64_t id, struct err *err); /* in a task: A */
void growth_answer(struct replica *replica, struct link_request *request);
/* B: what the founder's answer says, when this node held `asked` as it asked, and holds `now`. */
struct growth_copy {
	bool here;
	uint64_t attempt;
};
enum growth_verdict {
	GROWTH_GO_ON,     /* asking */
	GROWTH_SWITCHED,  /* both stand on the copy that is here */
	GROWTH_ELSEWHERE, /* with another node: this one joins as any later one does */
	GROWTH_DISCARD,   /* nothing comes of the copy */
};
enum growth_verdict growth_judge(struct growth_copy asked, struct growth_copy now, const Pb__SwitchAnswer *answer);
enum code growth_await(struct replica *replica, struct err *err); /* in a task: B, until it has switched; the core runs then */
/* refill: the peer has asked for it, not the core: that is not told. */
void copy_send(struct replica *replica, uint64_t peer, bool refill);

/* In a task of the raft loop: the file goes to that member, which holds it when this is OK. */
enum code copy_send_file(struct replica *replica, uint64_t peer, const char *path, const Pb__CopyAbout *about, struct err *err);

/* restore.c */
const Pb__Restore *restore_of(const struct store_step *step); /* NULL: there is none in it */
/* The file that a restore in the step names is there and right: it is named in the step, or there is no restore in it. Else: its
 * path, where it is missing. */
const char *restore_name_file(const char *raft_dir, struct store_step *step, struct arena *arena);
/* The apply thread's, without the lock: the file that a restore in the step names is here (and named in it), or there is no restore
 * in it. False: it is not. */
bool restore_ready(struct replica *replica, struct store_step *step, struct arena *arena);
/* Then: waits for a copy of the state in its place, and takes it. False: this node stops. */
bool restore_await(struct replica *replica, uint64_t index);
void restore_note(struct replica *replica, const struct store_step *step); /* under the lock: it is in the state now */
void restore_tidy(struct replica *replica, uint64_t durable);              /* the checkpoint thread's */
void restore_answer(struct replica *replica, struct link_request *request); /* METHOD_STATE */
/* Of link_events, for a snapshot file that comes. */
enum code restore_begin(struct replica *replica, uint64_t from, ProtobufCBinaryData digest, struct buf *path,
			struct err *err);
/* On a worker thread, once the file is complete. */
enum code restore_arrived(struct replica *replica, uint64_t from, ProtobufCBinaryData digest, struct err *err);

/* install.c: on the raft loop, but for what says else */
enum code copy_begin(void *ctx, struct link_copy_in *copy, struct buf *path, struct err *err);
enum code copy_judge(void *ctx, const struct link_copy_in *copy, struct err *err); /* on any thread */
enum code copy_end(void *ctx, struct link_copy_in *copy, enum code code, const uint8_t sha256[32], struct err *err);
/* The copy that has come takes the state's place: by whoever owns the store, the checkpoint thread idle. Durable, and read by
 * all readers, when it returns. */
enum code copy_take_over(struct replica *replica, uint64_t index, struct err *err);
/* The copy that has come takes the state's place while the core knows nothing of it: the log stays. On the raft loop. */
void copy_install_beside(struct replica *replica);
void copy_apply(struct install *install);        /* the apply thread's turn */
void copy_install_drop(struct install *install); /* at the end; NULL is fine */
bool copy_ready(void *ctx, const struct position *state);
void copy_install(void *ctx, const struct position *state);
void position_to_proto(const struct position *from, Pb__Triple *out, struct buf *conf);
enum code position_from_proto(const Pb__Triple *from, struct position *out, struct err *err);

/* replica.c */
enum code replica_start_core(struct replica *replica, struct err *err); /* from replica->recovered and the state */

/* disk_writes.c */
/* In a task of the raft loop, while no core writes the vote record: returns when the term is durable. */
enum code replica_store_term(struct replica *replica, uint64_t term, struct err *err);
void replica_log_reset(struct replica *replica, uint64_t index, uint64_t term);
void replica_after_log(struct replica *replica, struct message *message); /* delivered once the resets before are on the disk */

/* parcel.c: on the raft loop */
void parcels_pack(struct replica *replica);     /* takes the proposals that wait */
void parcels_dispatch(struct replica *replica); /* gives what is not sent to the leader, if this node is it */
void parcels_again(struct replica *replica);    /* leadership has changed: all of them are to be sent again */
void parcel_unsend(struct replica *replica, uint64_t sequence, int64_t not_before_ms, bool refused);
void parcel_refused(struct replica *replica, uint64_t sequence, const char *why); /* the leader takes no writes */
/* Under the lock: takes a proposal out of the parcels. False: some of it may be in a log. */
bool parcels_withdraw(struct replica *replica, struct proposal *proposal);
void parcels_expire(struct replica *replica);   /* what no leader was found for, for too long, has failed */
int64_t parcels_deadline(struct replica *replica);
void submission_fate(struct replica *replica, struct core_submission *submission, enum core_fate fate);
/* from the apply thread, under the lock: this parcel of ours has been carried out; `outcomes` NULL: before, unseen */
void parcel_done(struct replica *replica, uint64_t sequence, const struct store_parcel *outcomes);
void parcels_fail_all(struct replica *replica, const char *why); /* at the end */

/* checkpoints.c */
void checkpoints_note(struct replica *replica, uint32_t frames); /* under the lock: the WAL has so many now */
void *checkpoints_main(void *replica);                           /* ends after the apply thread */

/* pipeline.c */
void pipeline_start(struct replica *replica);
void pipeline_stop(struct replica *replica);
void pipeline_push(struct replica *replica, struct entry *const *entries, size_t n); /* takes references */
void pipeline_note(struct replica *replica); /* under the lock, or before the threads run */
/* What an entry asks of the state; `stamp_ms`: the state's time, for entries that carry none. */
void pipeline_step(const struct entry *entry, int64_t stamp_ms, struct store_step *out, struct arena *arena);
enum code pipeline_position(struct store *store, struct position *out, struct err *err);

#endif
