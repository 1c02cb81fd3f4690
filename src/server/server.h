/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SERVER_SERVER_H
#define SERVER_SERVER_H

#include "base/list.h"
#include "base/loop.h"
#include "ca/keyring.h"
#include "config/config.h"
#include "raft/replica.h"
#include "server/quota.h"
#include "store/view.h"

#include <stdatomic.h>

/* What all loops of a server share. Filled by daemon/daemon.c in order; nothing in it changes while loops run but
 * what says so. */
struct admin_ids_version;
struct backups;
struct istio;
struct pod_certificates;
struct refresher;
struct renewals;
struct registrar;
struct rotation;
struct settings_checker;
struct signer_trust;
struct availability;

struct server {
	const struct config *config;
	struct loaded_config *loaded; /* see server/loaded_config.h; NULL: there was no reload */
	const char *td;         /* the trust domain's name */
	const char *server_id;  /* spiffe://<td>/spire/server */
	const char *node;       /* this node's id: whose CA journal is ours */
	struct replica *replica;
	struct keyring_slot *keyring; /* what signs now */
	struct rotation *rotation;    /* authority/rotation/rotate.h: prepares, activates, prunes */
	struct signer_trust *signer_trust; /* authority/signer_trust.h; the rotation owns it */
	struct availability *availability; /* availability/availability.h: may it answer; NULL: no cluster {} block */
	struct renewals *renewals;    /* availability/renewals.h: SVIDs renewed without a leader; NULL: no cluster {} */
	struct refresher *refresher;  /* federation/refresh.h: fetches other trust domains' bundles; NULL in tests */
	struct registrar *registrar;  /* registrar/registrar.h: entries for pods; NULL: no registrar {} block */
	struct istio *istio;          /* api/attest/istio.h: authenticates the proxies of a mesh; NULL: off */
	struct backups *backups;      /* backup/schedule.h; NULL: no backup block */
	struct pod_certificates *pod_certificates; /* pod_certificates/pod_certificates.h; NULL: off */
	struct oidc *exchange;                     /* api/attest/oidc.h: the issuers of the token exchange; NULL: off */
	const struct settings_checker *settings_checker; /* server/settings_report.h; NULL in tests */
	struct limiters *limiters;           /* api/call/limit.h: the token buckets */
	int64_t started_ms;                  /* clock_mono_ms */
	_Atomic(enum log_level) launch_level; /* the configured level, which a reload can change */
	/* Read it through server/admin_ids.h. NULL: no reload has changed the lists in `config`. */
	_Atomic(struct admin_ids_version *) admin_ids;
	_Atomic int64_t history_keep_s; /* these two: through server/history_settings.h */
	_Atomic uint64_t history_max_records;
	_Atomic uint64_t last_signer; /* the member that signed for this one last; 0: none (authority/sign.c) */
	atomic_bool stopping; /* /ready says so first */
};

/* One of the loops that serve: what belongs to its thread alone. */
struct api_loop {
	struct server *server;
	struct loop *loop;
	struct reader *reader;
	struct trust_cache *trust; /* api/auth/auth.c: parsed bundles */
	struct conn_pool *pool;    /* net/conn.h */
	struct slab *slab;         /* net/slab.h: buffers of HTTP/2 sessions */
	struct fetcher *fetcher;   /* net/fetch.h: created on first use (api/attest/attest.h), or NULL */
	struct news *news;         /* api/handlers/news.h; NULL: no agent has asked for any */
	struct first_writes *first_writes; /* api/call/first_writes.h */
	atomic_size_t n_conns;             /* any thread may read it */
	atomic_size_t n_queued;       /* accepted, and waiting to be let in (serve.c) */
	int64_t crowded_until_ms;     /* a connection that has waited there gets as long again for its calls */
	int64_t first_crowded_until_ms;    /* the same, counting only addresses that had no other connection waiting */
	struct link quiet[QUOTA_KINDS];    /* all connections, the least recently active first (api/conn.c) */
	size_t n_anonymous, anonymous_max; /* TCP connections without a certificate so far, and this loop's limit */
	struct message relief;             /* callers take too much memory (api/conn.c) */
	bool relief_posted;
};

#endif
