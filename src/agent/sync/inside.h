/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_SYNC_INSIDE_H
#define AGENT_SYNC_INSIDE_H

#include "agent/sync/agent.h"
#include "news.pb-c.h"

#define MANAGER KV("subsystem_name", "manager")
#define CACHE_MANAGER KV("subsystem_name", "cache_manager")
#define ATTESTOR KV("subsystem_name", "attestor")

/* data_dir.c */
/* Creates the directory, and restores the keys, the SVID and the bundle. An SVID without a key is ignored. DATA_LOSS:
 * the file is corrupt. */
enum code data_dir_load(struct agent *agent, struct err *err);
/* Makes one attempt to write the keys, the SVID and the bundle, and creates missing directories. Waits for the disk. */
enum code data_dir_store(const struct agent *agent, struct err *err);
/* Before a first attestation. INVALID_ARGUMENT: the agent could not store the result. */
enum code data_dir_probe(struct agent *agent, struct err *err);

/* persist.c */
void persist_later(struct agent *agent, const char *failure); /* does not wait; logs `failure` once, and retries */
/* Stores agent->own, or the SVID from a renewal or a return that is to replace it. Waits for a few seconds at most, and
 * then retries in the background. UNAVAILABLE with REASON_FILE_ACCESS: the caller must discard the new SVID. */
enum code persist_svid(struct agent *agent, const struct node_svid *svid, bool is_return, struct err *err);
void persist_watch(struct agent *agent);           /* logs a write that fails or hangs */
int64_t own_svid_due_s(const struct agent *agent); /* own.renew_at_s, or later while the disk fails */

/* key_types.c: sets the agent's two key types. agent->keys is loaded; `stored_svid` is the leaf in DER, or empty. */
enum code key_types_choose(struct agent *agent, struct span stored_svid, struct err *err);

/* svid_key.c */
enum code svid_key_load(struct agent *agent, struct err *err); /* fills agent->keys */
struct key_entry *svid_key_spare(const struct agent *agent);   /* the slot that the SVID does not use; NULL: empty */
EVP_PKEY *svid_key_pending(const struct agent *agent);         /* the key of an unfinished attempt, or NULL */
/* Returns the key for the agent's next SVID, which agent->keys owns. Returns the same key until an SVID uses it.
 * May wait for a worker thread. */
enum code svid_key_next(struct agent *agent, EVP_PKEY **out, struct err *err);

/* former_keys.c */
void former_keys_load(struct agent *agent);
/* Waits for the disk. `svid` is about to be stored. */
enum code former_keys_store(const struct agent *agent, const struct node_svid *svid, struct err *err);
void former_keys_add_current(struct agent *agent); /* the key of agent->own */
void former_keys_forget(struct agent *agent);
/* Appends the response to a RETURN_CHALLENGE, for an SVID with `key`. */
enum code former_keys_prove(const struct agent *agent, const char *challenge, EVP_PKEY *key, struct buf *out,
			    struct err *err);

/* bootstrap.c */
/* Fails if trust_bundle_path lacks the CA of this stored SVID. */
enum code bootstrap_check_stored(const struct config *config, const struct span *svid, size_t n_svid, struct err *err);
void trust_bundle(struct agent *agent, const Pb__Bundle *bundle); /* copied; NULL: anybody */
enum code bootstrap(struct agent *agent, struct err *err);        /* trusts what the configuration names */

/* pins.c */
/* Replaces the trusted bundle with the roots that the token pins. Waits. FAILED_PRECONDITION: no server has them. */
enum code trust_pinned_roots(struct agent *agent, const struct enrollment_token *token, struct err *err);
/* Follows CA handovers from the cached bundle, and stores the bundle of a server that they verify. Waits.
 * UNIMPLEMENTED: no handover can follow the cached bundle. FAILED_PRECONDITION: no server has acceptable ones. */
enum code follow_ca_handovers(struct agent *agent, struct err *err);

/* own_svid.c */
enum code own_svid_set(struct agent *agent, const struct span *chain, size_t n, bool can_reattest, struct err *err);
enum code own_svid_attest(struct agent *agent, struct err *err);
/* Like own_svid_attest, but an agent with a join token presents the one in its ID, unless it has another.
 * The servers refuse the spent token, and let the agent prove its return. */
enum code own_svid_attest_or_return(struct agent *agent, struct err *err);
enum code own_svid_renew(struct agent *agent, struct err *err);
/* A renewal as part of a sync. The connection keeps the previous SVID until agent->switch_due_ms. */
enum code own_svid_request(struct agent *agent, struct arena *arena, Pb__RenewAgentRequest **out, struct err *err);
enum code own_svid_take_later(struct agent *agent, const Pb__RenewAgentResponse *response, struct arena *arena,
			      struct err *err);
/* Reconnects if the connection still has the previous SVID, and otherwise returns false. */
bool own_svid_switch(struct agent *agent);
/* Discards all that the agent has got with its SVID. The SVID itself stays, unless the agent can attest again. */
void own_svid_deny(struct agent *agent, bool is_withdrawn);

/* entries.c */
/* Makes the cached entries equal to the server's. After a failure no entry has been removed. */
enum code sync_entries(struct agent *agent, struct err *err);
struct entry_counts {
	uint64_t added, updated, removed;
};
/* Returns the cached record, which stays as it is if it equals the entry. NULL: the entry is malformed. */
struct record *store_entry(struct agent *agent, const Pb__Entry *entry, uint32_t number, struct entry_counts *counts);
void remove_entry(struct agent *agent, struct record *record, struct entry_counts *counts); /* may wait for a turn */
void remove_unseen_entries(struct agent *agent, struct entry_counts *counts); /* whose `seen` is another sync's */
void count_entries(const struct entry_counts *counts);                        /* in the metrics, after a sync */

/* delta.c */
struct extras { /* what a sync does besides */
	bool renews, signs;
	bool has_renewed;
};
enum { DELTA_SYNC_MS = 60 * 60 * 1000 }; /* bounds the harm of a change that a server has failed to report */
bool server_may_have_delta(const struct agent *agent);
bool is_delta_current(const struct agent *agent); /* News.Sync has completed a sync on this connection */
/* For both, UNIMPLEMENTED means that the caller must use SPIRE's calls instead. */
enum code sync_delta(struct agent *agent, struct extras *extras, struct err *err);
enum code call_delta(struct agent *agent, const Pb__AgentSyncRequest *request, struct arena *arena,
		     Pb__AgentSyncResponse **out, struct err *err);

/* sync.c */
/* Replaces the cached bundle of the agent's trust domain, and revalidates the SVIDs if it has changed. */
enum code sync_own_bundle(struct agent *agent, struct uplink *uplink, struct err *err);
enum code fetch_own_bundle(struct uplink *uplink, struct arena *arena, Pb__Bundle **out, struct err *err);
enum code store_own_bundle(struct agent *agent, Pb__Bundle *bundle, struct err *err); /* the same, without the call */
void log_missing_bundles(const struct agent *agent);
/* A server stops sending an empty federated bundle after a minute, and reports no change for that. */
bool holds_empty_bundle(const struct agent *agent);
enum code sync_once(struct agent *agent, struct extras *extras, struct err *err);

/* news.c */
enum { SPREADS_IN_A_HANDSHAKE = 4 };
void await_news(void *agent);                              /* a task */
void take_mark(struct agent *agent, const Pb__News *news); /* of a complete News.Sync; NULL: it had none */
void set_reconnect_spread(struct agent *agent, uint32_t spread_ms);
/* The time over which the fleet spreads its reconnects, limited by the remaining life of the agent's SVID. */
int64_t reconnect_spread_ms(const struct agent *agent);

/* members.c */
void members_load(struct agent *agent); /* before the loop runs */
/* `target` and `address` are those of the connection (grpc/channel.h), and NULL if it is gone. */
void members_learn(struct agent *agent, const Pb__News *news, const char *target, const char *address);
/* The learned and the configured addresses, in the order of preference. A copy, so it survives a wait. */
struct strings members_dial_list(const struct agent *agent, struct arena *arena);
/* Gives that list to the uplinks. `first`, unless it is NULL, is preferred to all others until the next call. */
void members_apply(struct agent *agent, const char *first);

/* leader_search.c */
bool leader_search_is_due(const struct agent *agent, const Pb__News *news);
/* Waits. UNAVAILABLE: another server has a leader, and the next connection goes there. */
enum code leader_search(struct agent *agent, struct err *err);

/* sign.c */
void warn_if_too_short(const struct agent *agent, const char *spiffe_id, const char *entry_id, int64_t life_s);
int64_t renewal_time_s(const struct agent *agent, int64_t from_s, int64_t not_after_s);
void tidy_svids(struct agent *agent); /* those that have ended go, and those beyond the cache's size */
enum code sign_some(struct agent *agent, struct err *err);
/* Signing as part of a sync. The caller frees *keys. sign_some requests what is left, or has failed. */
enum code add_due_keys(struct agent *agent, struct arena *arena, Pb__AgentSyncRequest *request, struct fresh_key **keys,
		       struct err *err);
void take_due_svids(struct agent *agent, const Pb__AgentSyncRequest *request, const Pb__AgentSyncResponse *response,
		    const struct fresh_key *keys);

/* validity.c */
bool is_tainted(const struct agent *agent, struct span chain);
/* Removes the SVIDs that do not verify against the cached bundle, and makes those of a tainted authority due. The
 * agent's own SVID becomes due in both cases. */
void revalidate_svids(struct agent *agent);
void watch_clock(struct agent *agent); /* after a step backward, makes the SVIDs that are not yet valid due */
/* For a server that has rejected the agent's own SVID: makes the SVID due if it is revoked or not yet valid. Waits. */
void recheck_own_svid(struct agent *agent);
/* Caches a new X509-SVID, of which chain, key and not_after_s are set. May fetch the bundle. False: the SVID does not
 * verify against the bundle. */
bool accept_x509_svid(struct agent *agent, struct record *record, struct svid svid);
/* For a new JWT-SVID, from any task. May wait for a sync. UNAVAILABLE: the bundle lacks the signing key. */
enum code await_jwt_key(struct agent *agent, const char *token, struct err *err);
bool jwt_may_be_cached(const struct agent *agent, const char *token); /* its key is in the bundle, and not tainted */

/* report.c */
void sync_within(struct agent *agent, int64_t ms); /* only on a connection that has completed a News.Sync */

/* health.c */
bool holds_valid_svid(const struct agent *agent); /* of a workload, X.509 or JWT */

/* life.c */
bool is_final(enum code rc); /* an attestation that has failed with this code is not worth repeating */
/* A file that the agent needs to attest is unusable. True for the first minute, while it may still be written. */
bool may_wait_for_file(struct agent *agent);
/* Whether a call has failed only because the other agent of a handover has attested. Callers then keep waiting. */
bool is_superseded(const struct agent *agent, enum code rc, const struct err *err);
void count_call(const struct agent *agent, const char *name, enum code rc, int64_t began_ms);
void sync_soon(struct agent *agent);
void await_sync(struct agent *agent, uint32_t number, int64_t within_ms);

#endif
