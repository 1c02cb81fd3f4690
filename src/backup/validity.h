/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BACKUP_VALIDITY_H
#define BACKUP_VALIDITY_H

#include "ca/chain.h"
#include "ca/key_manager.h"
#include "ca/keyfile.h"
#include "store/snapshot.h"

/* Decides for how long a snapshot can rebuild a trust domain without disturbing its agents, and whether a set of keys
 * belongs to that snapshot. The scheduler and every command use these rules. */

/* The records of a snapshot file that describe its authorities. */
struct snapshot_authorities {
	const Pb__SnapshotHead *head;
	const Pb__Bundle *bundle; /* of the local trust domain; NULL: none */
	const Pb__Member **members;
	size_t n_members;
	const Pb__SnapshotJournal **journals;
	size_t n_journals;
};

/* Reads only the beginning of the file, which must have been verified. Blocks. */
enum code validity_read(const char *path, struct arena *arena, struct snapshot_authorities *out, struct err *err);

/* In Unix seconds. Both times are 0 if the node has no CA in the snapshot. */
struct validity {
	/* After this time a restored node has no CA that agents trust. They need a CA handover or a new bundle. */
	int64_t expires_s;
	/* Not later than expires_s. If the cluster runs beyond this time, it activates CAs that the snapshot lacks. A
	 * restored node rejects their SVIDs, and agents soon refuse its CA handovers. So this limits the time of the
	 * loss. A manual rotation or a new member can make this happen earlier. */
	int64_t usable_until_s;
	/* The node's CA is signed by an upstream CA. Both times are then the expiry of the root, and a restore needs
	 * the upstream CA instead of the node's keys. A nested server adopts no SVIDs from CAs that the snapshot lacks
	 * (V4), so its usable_until_s is not extended. */
	bool upstream;
	/* When the node's own CAs and JWT authorities have all expired; 0: it has none. */
	int64_t ca_expires_s, jwt_expires_s;
	int64_t begins_s; /* when the oldest of those CAs was issued */
	/* Until when one of them may sign CA handovers, which limits the time of the restore. 0: none ever may. */
	int64_t hands_over_until_s;
};

/* `node_id` is the node whose place a restore takes: head->node_id, unless the user chose another member. */
struct validity validity_of(const struct snapshot_authorities *authorities, const char *node_id);
/* The same for a restored node that has no UpstreamAuthority, and so depends on its keys. */
struct validity validity_without_upstream(const struct snapshot_authorities *authorities, const char *node_id);

/* Whether `keys` has the key of each active and prepared authority of that node. Public keys are enough.
 * NOT_FOUND: `keys` is empty. FAILED_PRECONDITION: an authority's key is missing; the text names that authority. */
enum code validity_check_keys(const struct snapshot_authorities *authorities, const char *node_id,
			      const struct key_table *keys, struct err *err);

/* How useful `keys` is for a restore. Keys that are newer than the snapshot may lack an authority whose successor they
 * have. They fail validity_check_keys, but a restored node continues with that successor. */
enum key_coverage {
	COVERS_NOTHING,
	COVERS_ONLY_JWT,
	COVERS_A_CA,
	COVERS_NEWEST, /* the node's newest CA and its newest JWT authority */
};
enum key_coverage validity_key_coverage(const struct snapshot_authorities *authorities, const char *node_id,
					const struct key_table *keys);

/* Verifies a certificate, which its intermediates follow, against the snapshot's trust bundle. */
enum code validity_verify_chain(const struct snapshot_authorities *authorities, const struct certs *chain,
				int64_t now_s, struct err *err);

/* The public keys that a KeyManager has for authorities, after key_manager_claim. Does not wait. */
struct key_table validity_public_keys(struct key_manager *manager);

const Pb__Journal *validity_journal(const struct snapshot_authorities *authorities,
				    const char *node_id); /* NULL: the node has none */

#endif
