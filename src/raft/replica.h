/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_REPLICA_H
#define RAFT_REPLICA_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/err.h"
#include "command.pb-c.h"
#include "config/config.h"
#include "raft/cluster_states.h"
#include "raft/health.h"
#include "raft/link/peer_key.h"
#include "store/snapshot.h"
#include "store/view.h"

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

/* The replicated state machine of this node, and the seam under the API: every change is a command that `propose`
 * carries out. What waits when the raft loop comes round shares a log entry, one fsync of the log and one transaction of
 * the state. A server without a cluster {} block is a cluster of one voter on the same code. */
struct replica;

/* What a member sends to a joining node before it admits the node. */
struct join_offer {
	const char *member;
	const char *settings; /* the shared settings (config/settings.h) */
	struct span report;   /* the member's, as in raft/settings_reports.h */
	bool signer;          /* the token is for a signer */
};

/* The data directory's lock (raft/node.h) is held by the caller: two writers of one file would be worse than none. */
struct replica_options {
	const char *state_path; /* a file of its own, for tests; else NULL and: */
	const char *trust_domain;
	const char *data_dir; /* the state's generations, raft/ (log, vote, place), node/ (peer key) */
	const char *node_id;  /* of raft/node.h; NULL: a fixed one, for tests */

	/* The cluster {} block; NULL: a cluster of one, no peer listener. Must outlive the replica. */
	const struct config_cluster *cluster;
	bool bootstrap;         /* a node without data founds a cluster... */
	const char *join_token; /* ...or joins one by this; "" or NULL: none */
	const char *cluster_id; /* of the cluster that it founds, if somebody has judged that it may; NULL: its own affair */
	bool attended; /* whoever starts this node gets it a new token or an empty directory by himself: a join gives up soon, a directory that is refused is marked */
	_Atomic uint64_t *joining; /* the cluster's epoch while the start waits to be taken in, then 0; NULL: nobody looks */
	/* Optional. Runs in a task of the Raft loop. After an error, the node is no member and its token is unused. */
	enum code (*accept_offer)(void *ctx, const struct join_offer *offer, struct err *err);
	void *ctx;
};

/* Recovers log, vote and state, or makes them; returns when the core runs. DATA_LOSS and the like, by the name of the
 * file, when they do not fit each other. */
enum code replica_start(const struct replica_options *options, struct replica **out, struct err *err);
/* Carries out what was proposed, then ends. Later proposals answer UNAVAILABLE. Before the loops that wait are freed;
 * readers of the file may be closed before or after. NULL is fine. */
void replica_stop(struct replica *replica);

/* From a task on any loop, or from a thread without one (which then blocks). Waits for the outcome until `deadline_ms`
 * (clock_mono_ms; INT64_MAX: none); after it the command may still take effect: UNAVAILABLE "outcome unknown: ..."
 * (V7), CANCELLED with the same text when the task was cancelled. A command that had not had its turn yet is withdrawn:
 * then the text says that nothing was changed. A refusal is OK here: look at (*out)->code. A command above
 * LIMIT_COMMAND is refused so (RESOURCE_EXHAUSTED). The outcome lives in the arena. What the outcome tells is visible
 * to every view that is opened afterwards. `format` is filled in if it is 0.
 *
 * The state can change between a read and the commit. So a command that overwrites must have `expects`
 * (store/expect.h) or `unguarded_because`, or an assertion fails. Only a task can propose one with `expects`. */
enum code propose(struct replica *replica, const Pb__Command *command, int64_t deadline_ms, struct arena *arena,
		  Pb__Outcome **out, struct err *err);
/* Each item is its own command; they travel together and share log entries. */
enum code propose_all(struct replica *replica, Pb__Command *const *commands, size_t n, int64_t deadline_ms,
		      struct arena *arena, Pb__Outcome **outs, struct err *err);

struct replica_status {
	uint64_t applied;
	int64_t stamp_ms; /* of the last batch */
	uint8_t digest[32];
	uint64_t batches, commands; /* since the start */
	uint32_t wal_frames;
};
void replica_status(struct replica *replica, struct replica_status *out); /* thread-safe */

/* The state is read through readers that go over to another file when a copy has taken its place (store/current_file.h). They may
 * be closed before replica_stop or after. */
enum code replica_reader(struct replica *replica, struct reader **out, struct err *err);
const char *replica_state_path(struct replica *replica, struct arena *arena); /* of the file that is the state now */

/* The state as of one moment as a snapshot file (store/snapshot.h) beside it: *path, which the caller unlinks; the next
 * start does if he cannot. `by`: the software and the time; who this node is is filled in. Blocks; from a thread of its
 * own, which ends before replica_stop. */
enum code replica_snapshot(struct replica *replica, const struct snapshot_taker *by, bool (*go_on)(void *ctx), void *ctx,
			   struct arena *arena, const char **path, struct snapshot_about *out, struct err *err);

/* A restore into the running cluster, first half: the snapshot at `path` (whole, verified, synced; a name of
 * replica_snapshot_temporary) is taken over and given to every member in contact. Then the command Restore by its digest.
 * *missing: those who have not got it, "n2,n3", who will take a copy of the state instead. From a task. UNAVAILABLE: no
 * leader, or it cannot be given it. */
const char *replica_snapshot_temporary(struct replica *replica, struct arena *arena);
enum code replica_stage(struct replica *replica, const char *path, const uint8_t digest[SNAPSHOT_DIGEST],
			int64_t deadline_ms, struct arena *arena, const char **missing, struct err *err);

/* --- reading what is current --- */

/* Waits until this replica holds everything that was acknowledged anywhere before the call: a read index that the leader
 * has confirmed in a round of probes (consensus.md "Linearizable reads"), then applied here. From a task.
 * UNAVAILABLE: no leader
 * confirms it in time. */
enum code replica_barrier(struct replica *replica, int64_t deadline_ms, struct err *err);

/* Waits until this replica has applied `index`. From a task. UNAVAILABLE "node 'n3' has not reached revision 1900 (at
 * 1874)". */
enum code replica_await(struct replica *replica, uint64_t index, int64_t deadline_ms, struct err *err);

/* --- the cluster: from any thread unless it says task --- */

enum { REMOVED_MS = 2000 };
struct replica_view {
	bool alone;        /* no cluster {} block */
	bool hears_leader; /* or is it */
	bool is_leader, ready; /* ready: leader, and an entry of its term is committed */
	bool removed;      /* another member said that this one is none any more: the process ends within REMOVED_MS */
	bool installing;   /* a copy of the state is on its way here, or takes the state's place */
	int64_t leader_heard_ms; /* clock_mono_ms of the last word of a leader whose round a quorum confirmed; 0: never */
	uint64_t applied, commit, term, self, leader; /* leader 0: none */
};
void replica_view(struct replica *replica, struct replica_view *out); /* cheap: for each call, each probe */
/* Whether this node runs the leader's background work. A new leader does so once an entry of its term is committed.
 * The answer can be outdated at once, so it guards no write: see `propose`. */
bool replica_leads(struct replica *replica);
bool replica_is_removed(const struct replica *replica); /* replica_view.removed, without taking a lock */

struct replica_signing {     /* of the authorities of a kind (V8) */
	bool settled;        /* the member has set them up since it started */
	bool signs;          /* it has one that may be used, with its key */
	int64_t waits_s;     /* one that may not be used yet is published, and was issued then; Unix seconds, 0: none */
};

/* The view of the cluster, from which status, metrics, remedies and membership decisions are all derived. */
struct replica_member {
	/* from the member table and the Raft configuration */
	uint64_t id;
	const char *name, *node_id, *address, *api_address, *software;
	const char *zone; /* "": none */
	const struct pin *pins;
	size_t n_pins;
	bool self, leader, voter, signer, removed;
	bool spare; /* not meant to vote at present; `voter` is still set until its demotion */
	enum cluster_role role;

	/* from the health model */
	enum cluster_state state;
	bool slow;        /* it is up, but much slower than the others */
	int health_index; /* its place in `health` and in `membership`; -1 for a removed member */

	/* from this node's connection */
	bool up;                 /* it is connected */
	bool dead;               /* its process has exited, so it holds no port */
	const char *why;         /* it is not connected: "connection refused"; may be empty */
	int64_t last_contact_ms; /* since its last bytes; -1: never */
	uint64_t match;          /* on the leader: the last index on its disk */

	/* from its last report, which is requested four times a second */
	int64_t heard_ms;  /* clock_mono_ms; 0: none since this node started. For this node: now. */
	int64_t led_ms;    /* the same, of the last report in which it may have followed this node's leader */
	bool has_reported; /* on its current connection */
	bool answered;     /* the report is an answer to this replica_survey */
	uint64_t applied, disk_free_mb;
	uint64_t features;      /* which commands it knows (V12) */
	int64_t clock_ahead_ms; /* of this node's clock; the error is at most half a round trip */
	bool holds_ports;       /* clients reach it */
	bool journal_pending;   /* it has renewals to replay (V4) */
	struct replica_signing x509, jwt;
	enum departure departure;
	const struct config_autopilot *autopilot; /* its settings; NULL: unknown */
	const char *refusal;                      /* why the leader has not promoted it; "": no reason is known */
	const char *kubernetes_node;              /* "": unknown, or it is not a pod */
};
struct replica_cluster {
	const char *cluster_id, *name; /* name: this node's */
	const char *leader_name;       /* "" without a leader */
	const char *unknown_peer;      /* link_unknown_peer */
	uint64_t epoch, term, leader, applied, commit;
	bool quorum;                    /* there is a leader, and no stalled disk keeps it from committing */
	unsigned voters, survives;      /* membership_survives, or 0 without a quorum */
	struct replica_member *members; /* including removed members */
	size_t n;
	const struct replica_member *self; /* never NULL, but not in `members` before this node has a row */
	const struct health *health;
	struct membership_state *membership; /* the input of membership_decide */
};
/* Everything lives in the arena. FAILED_PRECONDITION: a single server. */
enum code replica_cluster(struct replica *replica, struct arena *arena, struct replica_cluster *out, struct err *err);
/* Like replica_cluster, but first asks each connected member for its status. In a task; waits at most 500 ms. */
enum code replica_survey(struct replica *replica, int64_t deadline_ms, struct arena *arena, struct replica_cluster *out,
			 struct err *err);
/* Only the members that are not removed, and their number. A single server is its own only member. */
size_t replica_members(struct replica *replica, struct arena *arena, struct replica_member **out);
/* NULL: unknown or removed. */
const struct replica_member *replica_member_named(const struct replica_cluster *cluster, const char *name);
static inline const struct replica_member *replica_member(struct replica *replica, uint64_t id, struct arena *arena)
{
	struct replica_member *members;

	for (size_t i = 0, n = replica_members(replica, arena, &members); i < n; i++)
		if (members[i].id == id)
			return &members[i];
	return NULL;
}
/* Whether all members have this feature bit, and none can go back to a release without it (V12). */
bool replica_has_feature(struct replica *replica, uint64_t feature);
bool replica_is_signer(struct replica *replica); /* cheap enough for each call, unlike replica_cluster */

/* Now, for what others are to believe: this node's clock or the median of the voters', whichever is behind; a clock that is far
 * behind is outvoted (V13). Unix time. From any thread; NULL: this node's clock. */
int64_t replica_now_ms(struct replica *replica);
int64_t replica_median_ms(const struct replica *replica); /* the median alone; as well */
bool replica_clocks_are_split(const struct replica *replica); /* half of the voters in contact have another time */
/* The same time as it was when it was last steady, counted on by a clock that nobody sets: a jump changes it only after 10 minutes.
 * A moment has passed for good when both replica_now_ms and this one are past it. Thread-safe; NULL: this node's clock. */
int64_t replica_steady_ms(struct replica *replica);
void replica_watch_clock(struct replica *replica); /* every second or so, by somebody: a jump is noticed and logged */
/* The members' states differ and no majority agrees (V15): nothing can be changed. *text: which, and what to do. */
bool replica_differs(struct replica *replica, char text[512]);
/* Nothing is thrown away because of the time while that is doubtful (V13). FAILED_PRECONDITION: clocks are apart, or time has been set
 * back; UNAVAILABLE: the clock has jumped, or this process has only just started. */
enum code replica_may_prune(struct replica *replica, struct err *err);

/* What this node says of itself. Without a cluster {} block nobody hears it. */
void replica_set_ports(struct replica *replica, bool holds);
/* `out_of_service`: why it does not serve agents, or NULL. `confirmed_at_ms`: when a leader last confirmed that its
 * state was current (clock_mono_ms; 0: never). */
void replica_set_service(struct replica *replica, const char *out_of_service, int64_t confirmed_at_ms);
void replica_add_agents(struct replica *replica, int change); /* connections of agents have been opened or closed */
/* The mean number of those connections at the healthy members that serve agents; -1 if no such member reports it. */
int64_t replica_mean_agents(struct replica *replica);
int64_t replica_others_confirmed_ms(struct replica *replica); /* the latest such time of another member */
bool replica_is_stalled(struct replica *replica);             /* health_should_withdraw, for this node */
void replica_set_journal(struct replica *replica, bool pending);
void replica_set_signing(struct replica *replica, const struct replica_signing *x509, const struct replica_signing *jwt);

/* Waits until every member that answers and holds its ports has applied `index` (V6). One that has not answered for 1 s, holds
 * no port or lags 10 s is not waited for: *pending names those, "n3,n4", in the arena; NULL: none. So it is with all that have not
 * applied it by the deadline. From a task; anything but OK: CANCELLED, or this node has not applied it itself. */
enum code replica_await_all(struct replica *replica, uint64_t index, int64_t deadline_ms, struct arena *arena,
			    const char **pending, struct err *err);
/* The same for what must not happen before (V9): also those that do not answer are waited for, but for the dead and those who have
 * been gone for so long that they hold no port (max_staleness). UNAVAILABLE by name at the deadline. */
enum code replica_await_ports(struct replica *replica, uint64_t index, int64_t deadline_ms, struct err *err);

/* --- what members do for each other above the replica --- */

/* The values are method numbers of the peer protocol. */
enum replica_rpc {
	REPLICA_SIGN = 9, /* signs for another member: peer.proto SignRequest */
	REPLICA_AUTHORITY =
		10, /* an operator's command about the member's authorities: authority/members/answer_members.c */
	REPLICA_FEDERATION = 16,  /* the member's fetches of a federated bundle: api/cluster/svc_federation.c */
	REPLICA_ADMIT = 18,       /* exchanges a pod's token for a cluster token: kube_bootstrap/admit.c */
	REPLICA_PODS = 19,        /* the pods that request a SPIFFE ID and do not get it: registrar/tell.c */
	REPLICA_CONTACTS = 20,    /* the agents that have called the member: api/agents/svc_contacts.c */
	REPLICA_DIAGNOSTICS = 21, /* the facts and files for `doctor`: api/status/svc_diagnostics.c */
	REPLICA_RESTART = 22,     /* whether the member is about to restart: daemon/restart_lock.c */
	REPLICA_SETTINGS = 23,    /* checks proposed shared settings: api/cluster/svc_settings.c */
	REPLICA_HOLDERS = 24,     /* who holds which SVIDs: api/agents/holder_query.c */
	REPLICA_ISOLATE = 25,     /* checks or begins a drill: api/cluster/svc_isolate.c */
	REPLICA_REFRESH = 26,     /* the leader polls a partner now: api/cluster/svc_federation.c */
	REPLICA_RPC_END
};

/* Asks a member, from a task of any loop. Codes and texts are those of link_ask (raft/link/link.h). *answer lives in the arena. */
enum code replica_ask(struct replica *replica, uint64_t member, enum replica_rpc rpc, struct span body,
		      int64_t deadline_ms, struct arena *arena, struct span *answer, struct err *err);

/* Who answers such requests: called on the raft loop, must not wait there; link_answer from any thread, before replica_stop.
 * `ctx` must outlive the replica. NULL (the start): they are refused with UNAVAILABLE. */
struct link_request;
typedef void replica_rpc_fn(void *ctx, struct link_request *request);
void replica_serve(struct replica *replica, enum replica_rpc rpc, replica_rpc_fn *serve, void *ctx);

/* A join token for a new node (V17). From a task. */
enum join_role { JOIN_AS_VOTER, JOIN_AS_SIGNER, JOIN_AS_SPARE };
enum code replica_token(struct replica *replica, int64_t ttl_s, uint32_t uses, enum join_role role,
			const Pb__CallerRight *right, int64_t deadline_ms, struct arena *arena, const char **text,
			struct err *err);

/* A new peer key for this node (V19): made, signed by the one before, committed. The one before counts until every member has
 * applied the new one (`force`: no longer from now on). A second rotation waits for that, then is refused by name and remedy.
 * UNAVAILABLE without a leader, before anything is changed. From a task, on the member itself. */
struct replica_peer_key {
	struct pin pin;
	char pending[9 * 64]; /* members for whose sake the former key still counts: "n3,n4"; "": it is gone */
};
enum code replica_rotate_key(struct replica *replica, bool force, int64_t deadline_ms, struct replica_peer_key *out, struct err *err);

/* While the data directory lacks a file that the next start needs. From any thread. */
void replica_refuse_writes(struct replica *replica, bool refuses);

#endif
