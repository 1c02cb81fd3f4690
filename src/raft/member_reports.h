/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_MEMBER_REPORTS_H
#define RAFT_MEMBER_REPORTS_H

#include "raft/compare_digests.h"
#include "raft/health_samples.h"
#include "raft/membership/membership.h"
#include "raft/peer_rpc.h"

enum { REFUSAL_MAX = 256, KUBERNETES_NODE_MAX = 254 };

/* All that this node knows about a member beyond its row: its last report, and this node's measurements. */
struct member_report {
	uint64_t id;
	int64_t heard_ms; /* clock_mono_ms of the last report; 0: none since this node started */
	bool dead;        /* its process has exited, and it has not reported since */
	bool connected;   /* it has reported on the current connection */
	uint64_t sequence;  /* of the latest member_reports_request that it has answered */
	uint64_t applied, commit, term, leader, features, disk_free_mb;
	int64_t clock_ahead_ms, uncertain_ms;
	int64_t wall_base_ms; /* its wall clock when this node's clock_boot_ms was 0 */
	bool holds_ports, journal_pending;
	struct replica_signing x509, jwt;
	struct digest_mark marks[JUDGE_MARKS];
	unsigned n_marks;
	int64_t election_timeout_ms;
	int64_t proven_ms; /* when this node sent the latest padded request that it has answered */
	int64_t led_ms; /* when it last followed the same leader as this node */
	struct samples rtt;
	struct loss_window loss;
	struct health_report health;
	struct buf backups, settings, jobs; /* the parts that higher layers define */

	bool has_autopilot; /* it has reported the next two fields */
	char zone[CONFIG_ZONE_MAX + 1];
	struct config_autopilot autopilot;
	char kubernetes_node[KUBERNETES_NODE_MAX];
	char refusal[REFUSAL_MAX]; /* why the leader has not promoted it */

	struct member_progress { /* the leader's task uses this without the lock, and resets it in each term */
		struct member_timers timers;
		int64_t retry_ms, pause_ms; /* no action on the member before retry_ms, because of `error` */
		char error[REFUSAL_MAX];
		int64_t refused_since_ms, warning_ms; /* 0: its promotion has not been refused */
		unsigned logged;                      /* the set of failed voters that the log has named, plus 1 */
	} progress;
};

void member_reports_init(struct replica *replica);
void member_reports_close(struct replica *replica);
void member_reports_start(struct replica *replica); /* starts polling; the core must be running */
/* Returns a rising sequence number. After a probe, the member tests all its links with full packets. */
uint64_t member_reports_request(struct replica *replica, uint64_t member, bool is_probe);
/* The body of a METHOD_ABOUT request. */
struct span member_reports_padding(const struct replica *replica, uint64_t member, bool is_probe);
/* Records the response to a METHOD_ABOUT call, if the call has succeeded. */
void member_reports_receive(struct replica *replica, const struct peer_call *call, const struct link_answer *answer);
void member_reports_mark_disconnected(struct replica *replica, uint64_t member);
void member_reports_mark_dead(struct replica *replica, uint64_t member);
enum code member_reports_handle(struct replica *replica, struct peer_rpc *rpc, struct err *err); /* METHOD_ABOUT */

/* Finds or adds the member's record, which may be this node's. Write it under the lock. */
struct member_report *member_reports_slot(struct replica *replica, uint64_t member);
/* On the Raft loop, or under the lock. NULL: nothing is known about the member. */
const struct member_report *member_reports_get(const struct replica *replica, uint64_t member);

/* From any thread, under the lock: */
struct member_report *member_reports_own(const struct replica *replica); /* only what this node sets about itself */
void member_reports_note_digest(struct replica *replica);       /* records the digest at the applied index */
void member_reports_clear_digests(struct replica *replica);     /* the state was replaced */
const struct digest_mark *member_reports_digests(const struct replica *replica); /* JUDGE_HISTORY of them */

#endif
