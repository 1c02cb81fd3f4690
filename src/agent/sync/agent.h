/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_SYNC_AGENT_H
#define AGENT_SYNC_AGENT_H

#include "agent/attest/node.h"
#include "agent/cache/cache.h"
#include "agent/sync/fresh_key.h"
#include "agent/sync/uplink.h"
#include "base/condition.h"
#include "base/turns.h"
#include "ca/keyfile.h"
#include "config/agent.h"

/* An agent, all on one loop. ONE task (agent_live) attests, renews, syncs and has SVIDs signed, in turn: so it alone changes records and bundles,
 * and a denial that it hears is about the SVID that the agent has now. */

struct node_svid {
	struct arena *arena; /* NULL: there is none */
	const char *spiffe_id, *key_id;
	struct span *chain;
	size_t n_chain;
	int64_t not_before_s, not_after_s, renew_at_s;
	bool can_reattest;
};

/* After a failure: not before then. */
struct backoff {
	int64_t until_ms, pause_ms;
};

/* The writes of keys.json and agent-data.json (persist.c). All zero while the files are current. */
struct persist {
	int64_t since_ms; /* since when a write is pending */
	struct task *task;
	const struct node_svid *svid; /* to be stored in place of the agent's current SVID, or NULL */
	struct err error;             /* of the last attempt that failed */
	const char *failure;          /* the message that is still to be logged if the write fails */
	bool has_logged;
	bool has_changed; /* since the running attempt began */
	bool is_outdated; /* the agent uses a newer key than that of the stored SVID */
};

/* The members' API addresses that the agent has learned (members.c). */
struct members {
	struct arena *arena;
	struct strings addresses; /* sorted */
	uint64_t history_id, revision;
	int64_t learned_at_s;
	bool prefers_configured; /* the agent reaches a member at a configured address that the members do not list */
	uint64_t warned_sum;     /* of the last list that had unusable addresses */
	struct fence fence;      /* of all connections to the servers */
	bool is_unsaved, is_saving, has_logged_failure;
};

/* When an agent may act while another agent with its ID may be running (agent/serve/handover.h). Both may wait. */
struct agent;
struct handover_policy {
	bool (*may_attest)(const struct agent *agent);
	bool (*may_serve)(const struct agent *agent);
};

struct agent {
	const struct config *config;
	struct conn_pool *pool;
	struct cache *cache;
	struct node_attestor attestor;
	struct uplink *uplink, *stranger; /* with its SVID; without, for attestations */
	int64_t started_ms;
	enum log_level configured_log_level; /* a reload can change it */
	struct members members;
	int64_t leader_search_ms; /* the agent does not look for a server with a leader before then */

	struct node_svid own;
	enum key_type own_key_type, workload_key_type; /* of new keys (key_types.c) */
	struct key_table keys;
	struct key_table former_keys; /* former_keys.c; `node` is the agent ID */
	struct persist persist;
	const Pb__Bundle *trusted; /* servers are known by its roots; NULL: insecure_bootstrap */
	struct arena *trusted_arena;
	bool has_cached_bundle;
	int64_t unverified_since_ms; /* 0: the last server that answered was known */
	unsigned bootstrap_attempts;
	int64_t bootstrap_since_s;
	bool rebootstraps;
	bool must_attest;
	bool wants_return;     /* a server has refused an SVID that has not expired; syncs continue meanwhile */
	bool has_tried_return; /* see tries_return */
	bool has_fresh_key;    /* the SVID is from a return, and no earlier SVID had its key */
	bool is_denied; /* its SVID, which it cannot replace, was denied; it serves nothing until a sync succeeds */
	bool has_tried_anew;                    /* to replace such an SVID by an attestation */
	bool replaces_agent;                    /* the data directory is from an agent that ordered entries by ID */
	const struct handover_policy *handover; /* NULL without -handover */
	int64_t superseded_ms;      /* when the agent last learned that another agent has attested with its ID */
	int64_t file_wait_until_ms; /* for a bundle or credentials that it cannot read; 0: it is not waiting */

	struct condition work;     /* agent_live waits for it */
	struct condition progress; /* a sync has ended, well or not; or the cache has changed */
	uint32_t syncs_begun, syncs_ended;
	int64_t sync_due_ms, asked_ms, synced_at_s;
	/* Connections, by uplink_connection; 0: none. */
	uint64_t synced_connection;   /* of the last entry sync, if that used SPIRE's calls and succeeded */
	uint64_t delta_connection;    /* of the last complete sync, if that used News.Sync */
	uint64_t fallback_connection; /* its server has no News.Sync, or cannot serve this agent with it */
	struct buf digest;            /* from News.Sync, while the cache has exactly what it stands for */
	bool is_digest_local;         /* it comes from a delta, and is valid only on delta_connection */
	bool offers_delta;            /* the server of delta_connection can send the changes since the digest */
	int64_t compared_ms;          /* when a server last compared all entries and bundles in News.Sync */
	struct buf mark;              /* for the long poll */
	int64_t reconnect_spread_ms;  /* as the server has asked */
	int64_t switch_due_ms;        /* when to reconnect with a renewed SVID; 0: the SVID is in use */
	bool has_news;                /* the long poll has reported a change since the last News.Sync */
	bool renews_alone;            /* a sync has failed to renew the agent's SVID, so RenewAgent does it */
	bool signs_alone;             /* a server has failed the last sync, so the next one carries no keys */
	uint64_t n_requested;         /* entries that were requested by ID, or received from News.Sync */
	bool omits_svid_fields;       /* a response with the DNS names and TTLs was too large */
	int64_t sign_due_s;
	int64_t evict_ms;          /* before then, the streams may not have marked their SVIDs as used (sign.c) */
	int64_t last_wall_s;       /* to notice a step of the clock */
	int64_t bundle_refetch_ms; /* before then, an SVID of an unknown CA causes no request for the bundle */
	struct backoff own_backoff, sync_backoff, sign_backoff;
	struct err last_error;   /* of a call to a server, or of a bootstrap */
	int64_t last_error_at_s; /* 0: there has been none */
	bool is_told;    /* the server says when something is new */
	bool is_failing; /* the last sync or signing has failed: nobody waits for the next */
	bool is_unready; /* as last logged */
	struct refusal *refusals; /* report.c */
	struct delivery_problem *delivery_problems; /* holdings.h */
	uint64_t holdings_sum;                      /* of the holdings that were last reported */
	int64_t holdings_due_ms;                    /* the next report of them waits until then */
	uint64_t problems_sum;                      /* of the problems that were last reported */
	uint64_t bootstrap_sum;                     /* of the trust_bundle_path and the SVID that last matched */
	int64_t server_boot_ms;                     /* a server's wall clock minus clock_boot_ms; 0: unknown */
	unsigned clock_failures;                    /* in a row */
	struct fresh_key *spare_keys;
	size_t batch;
	uint32_t open_rounds;   /* the latest rounds of the cache that some streams have not seen yet */
	struct turns jwt_turns; /* calls for JWT-SVIDs in flight */

	/* From agent_live: it has an SVID for the first time, and may serve; what callers are to be told may have changed. */
	enum code (*ready)(struct agent *agent, struct err *err);
	void (*changed)(struct agent *agent, bool only_touched); /* see cache_touch */
	struct sockets *sockets; /* agent/serve's */
};

/* Before the loop runs: reads what an earlier agent has left, SPIRE's or ours. `config` and `pool` are set. */
enum code agent_open(struct agent *agent, struct err *err);
/* In a task, until that is cancelled (OK) or the agent cannot go on. */
enum code agent_live(struct agent *agent, struct err *err);
void agent_close(struct agent *agent); /* after the loop */

/* For the preflight: whether agent-data.json and trust_bundle_path can be loaded. A missing agent-data.json is fine. */
enum code agent_check_data(const struct config *config, struct err *err);
enum code agent_check_trust_bundle(const struct config *config, struct err *err);
/* Fails if the stored agent can attest again, and trust_bundle_path lacks the CA of its SVID. */
enum code agent_check_trust_bundle_age(const struct config *config, struct err *err);

enum code bootstrap_check_file(void *agent, struct err *err); /* the step of PROBLEM_BOOTSTRAP_BUNDLE */

/* --- for callers --- */

/* Somebody has no identity: the server is asked, once a second at most, and its answer waited for, for a moment. */
void agent_ask_server(struct agent *agent);
/* When a server last confirmed the entries, also by answering a PING during the long poll; 0: never. */
int64_t agent_synced_at_s(const struct agent *agent);
/* UNAVAILABLE: no server has told the entries yet. Waits for the first try. */
enum code agent_check_known(struct agent *agent, struct err *err);
/* UNAVAILABLE: the agent has nothing to serve, with the reason. An agent without entries is ready. Does not wait. */
enum code agent_check_ready(const struct agent *agent, struct err *err);
/* UNAVAILABLE: a write of the agent's keys, SVID or bundle fails or hangs, with the cause. Does not wait. */
enum code agent_check_disk(const struct agent *agent, struct err *err);
/* Its SVID is in use from now on; NULL: there is none. *coming is set if it is worth waiting for. Missing SVIDs are
 * signed by their lowest rank. Each caller numbers the SVIDs that it needs, so callers take turns. */
const struct svid *agent_use_svid(struct agent *agent, struct record *record, size_t rank, bool *coming);
/* From the cache, or the server; waits, but for the renewal of a cached token only until `renew_until_ms`. Of *out, in
 * the arena: token, issued_at, expires_at. */
enum code agent_jwt(struct agent *agent, const char *entry_id, const struct strings *audiences, int64_t renew_until_ms,
		    struct arena *arena, Pb__JWTSVID **out, struct err *err);

#endif
