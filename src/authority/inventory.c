/* SPDX-License-Identifier: Apache-2.0 */
/* A journal says whose an authority is, and the trust bundle says whether it is still trusted. */
#include "authority/inventory.h"

#include "authority/rotation_record.h"
#include "authority/upstream_chain.h"
#include "base/fault.h"
#include "ca/serial.h"
#include "proto/pb.h"

#include <stdio.h>
#include <string.h>
#include <sys/param.h>

enum { FOREIGN_MAX = 1000 }; /* of each kind; an administrator can append many more to the bundle */
enum { PREFIX_DIGITS = 4 };

struct journal_owner {
	const char *name;
	const Pb__Journal *journal;
	bool present; /* otherwise its authorities are orphaned */
};

struct published { /* an authority of the trust bundle */
	const char *id;
	int64_t issued_at, expires_at;
	bool jwt, tainted;
};

struct inventory {
	const struct config *config;
	struct arena *arena;
	struct journal_owner *owners;
	struct published *published;
	size_t n_owners, n_published;
	bool nested;
	struct strings untrusted; /* the IDs of unexpired CAs */
	Pb__Authorities *out;
};

/* --- the sources --- */

static enum code add_owner(struct inventory *inv, struct view *view, const char *node_id, struct journal_owner owner,
			   struct err *err)
{
	struct err failure = { 0 };
	Pb__Journal *journal;
	enum code rc = view_journal(view, node_id, inv->arena, &journal, &failure);

	if (rc != CODE_OK)
		return rc == CODE_NOT_FOUND ? CODE_OK : err_set(err, rc, "%s", failure.text);
	owner.journal = journal;
	inv->owners[inv->n_owners++] = owner;
	return CODE_OK;
}

/* Present members come first, because a node that has joined again also has a row as a removed member. Of the removed
 * members, the newest comes first, so that an authority belongs to the last member that had its key. */
static enum code read_owners(struct inventory *inv, const struct server *server, struct view *view, struct err *err)
{
	bool is_member = inv->config->cluster.enabled;
	Pb__Member **members;
	size_t n;

	TRY(view_members(view, inv->arena, &members, &n, err));
	inv->owners = arena_alloc(inv->arena, (n + 2) * sizeof *inv->owners);
	if (!is_member)
		TRY(add_owner(inv, view, server->node, (struct journal_owner){ "", .present = true }, err));
	for (size_t i = 0; i < 2 * n; i++) {
		bool present = i < n;
		const Pb__Member *member = members[present ? i : 2 * n - 1 - i];

		if ((is_member && !member->removed) == present)
			TRY(add_owner(inv, view, member->node_id,
				      (struct journal_owner){ member->name, .present = present }, err));
	}
	return add_owner(inv, view, JOURNAL_OF_SPIRE, (struct journal_owner){ "" }, err);
}

static enum code read_bundle(struct inventory *inv, const struct server *server, struct view *view, struct err *err)
{
	struct err failure = { 0 };
	Pb__Bundle *bundle;
	enum code rc = view_bundle(view, server->td, inv->arena, &bundle, &failure);

	if (rc != CODE_OK)
		return rc == CODE_NOT_FOUND ? CODE_OK : err_set(err, rc, "%s", failure.text);
	inv->out->bundle_sequence = bundle->sequence_number;
	inv->published = arena_alloc(inv->arena, (bundle->n_x509_authorities + bundle->n_jwt_authorities + 1) *
							 sizeof *inv->published);
	for (size_t i = 0; i < bundle->n_x509_authorities; i++) {
		const Pb__X509Certificate *ca = bundle->x509_authorities[i];
		struct x509_facts facts;

		if (x509_read(pb_span(ca->asn1), inv->arena, &facts, NULL) == CODE_OK)
			inv->published[inv->n_published++] =
				(struct published){ arena_strdup(inv->arena, facts.subject_key_id), facts.not_before_s,
						    facts.not_after_s, false, ca->tainted };
	}
	for (size_t i = 0; i < bundle->n_jwt_authorities; i++) {
		const Pb__JWTKey *key = bundle->jwt_authorities[i];

		inv->published[inv->n_published++] =
			(struct published){ key->key_id, 0, key->expires_at, true, key->tainted };
	}
	return CODE_OK;
}

static const struct published *find_published(const struct inventory *inv, bool jwt, const char *id)
{
	for (size_t i = 0; i < inv->n_published; i++)
		if (inv->published[i].jwt == jwt && strcmp(inv->published[i].id, id) == 0)
			return &inv->published[i];
	return NULL;
}

/* The authority of the trust bundle that makes `a` trusted, or NULL. An intermediate CA can be a trust anchor, too. */
static const struct published *find_anchor(const struct inventory *inv, const Pb__Authority *a)
{
	if (a->upstream_id[0] == '\0')
		return find_published(inv, a->jwt, a->id);
	return find_published(inv, false, a->root_id) ?: find_published(inv, false, a->upstream_id);
}

/* --- the list --- */

static bool is_listed(const struct inventory *inv, bool jwt, const char *id)
{
	for (size_t i = 0; i < inv->out->n_authorities; i++)
		if (inv->out->authorities[i]->jwt == jwt && strcmp(inv->out->authorities[i]->id, id) == 0)
			return true;
	return false;
}

static void add(struct inventory *inv, const Pb__Authority *authority)
{
	Pb__Authorities *out = inv->out;

	out->authorities = arena_grow(inv->arena, out->authorities, out->n_authorities, sizeof *out->authorities);
	out->authorities[out->n_authorities++] = arena_memdup(inv->arena, authority, sizeof *authority);
}

static bool is_nested(const struct inventory *inv)
{
	for (size_t i = 0; inv->config->upstream != NULL && i < inv->n_owners; i++) {
		const Pb__Journal *journal = inv->owners[i].journal;

		if (inv->owners[i].present && journal->n_x509 > 0 &&
		    upstream_is_nested(journal->x509[journal->n_x509 - 1]))
			return true;
	}
	return false;
}

struct entry_state { /* the fields that both kinds of journal entries have */
	Pb__Journal__Status status;
	int64_t known_ms;
	bool ripe, is_newest;
};

static void add_entry(struct inventory *inv, const struct journal_owner *owner, Pb__Authority *a,
		      struct entry_state entry, bool *has_active)
{
	const struct config_cluster *cluster = &inv->config->cluster;
	bool has_issuer = a->upstream_id[0] != '\0';
	const struct published *trusted = find_anchor(inv, a);

	if (trusted == NULL && !a->jwt && a->expires_at > inv->out->now)
		ARENA_PUSH(inv->arena, inv->untrusted.items, inv->untrusted.n, a->id);
	a->node = owner->name;
	a->state = owner->present ? PB__AUTHORITY__STATE__OLD : PB__AUTHORITY__STATE__ORPHANED;
	/* A single server leaves the status of a prepared authority as it is when it prepares another one. */
	if (owner->present && entry.status == PB__JOURNAL__STATUS__PREPARED && entry.is_newest) {
		a->state = PB__AUTHORITY__STATE__PREPARED;
		if (cluster->enabled && !entry.ripe)
			a->may_sign_at = (entry.known_ms != 0 ? entry.known_ms / 1000 : inv->out->now) +
					 cluster->authority_spread_s + 1;
	} else if (owner->present && entry.status == PB__JOURNAL__STATUS__ACTIVE && !*has_active) {
		a->state = PB__AUTHORITY__STATE__ACTIVE;
		*has_active = true;
	} else if (trusted == NULL || (has_issuer && a->expires_at <= inv->out->now)) {
		return;
	}
	a->tainted = trusted != NULL && trusted->tainted;
	a->revocable = trusted != NULL && !has_issuer;
	if (!is_listed(inv, a->jwt, a->id))
		add(inv, a);
}

static void add_cas(struct inventory *inv, const struct journal_owner *owner)
{
	bool has_active = false;

	for (size_t n = owner->journal->n_x509, i = n; i-- > 0;) {
		const Pb__Journal__X509Authority *ca = owner->journal->x509[i];
		Pb__Authority a = PB__AUTHORITY__INIT;

		a.id = ca->authority_id;
		a.issued_at = ca->issued_at;
		a.expires_at = ca->not_after;
		if (ca->n_upstream_chain > 0) {
			a.upstream_id = ca->upstream_authority_id;
			a.root_id = upstream_root_id(ca, inv->arena);
		}
		add_entry(inv, owner, &a, (struct entry_state){ ca->status, ca->known_ms, ca->ripe, i + 1 == n },
			  &has_active);
	}
}

static void add_jwt_keys(struct inventory *inv, const struct journal_owner *owner)
{
	bool has_active = false;

	for (size_t n = owner->journal->n_jwt, i = n; i-- > 0;) {
		const Pb__Journal__JWTAuthority *key = owner->journal->jwt[i];
		Pb__Authority a = PB__AUTHORITY__INIT;

		a.jwt = true;
		a.id = key->authority_id;
		a.issued_at = key->issued_at;
		a.expires_at = key->not_after;
		add_entry(inv, owner, &a, (struct entry_state){ key->status, key->known_ms, key->ripe, i + 1 == n },
			  &has_active);
	}
}

static bool is_below(const Pb__Authority *ca, const char *id)
{
	return ca->upstream_id[0] != '\0' && (strcmp(ca->root_id, id) == 0 || strcmp(ca->upstream_id, id) == 0);
}

static bool is_upstream_root(const struct inventory *inv, const char *id)
{
	for (size_t i = 0; i < inv->out->n_authorities; i++)
		if (is_below(inv->out->authorities[i], id))
			return true;
	return false;
}

static void add_unowned(struct inventory *inv, bool jwt)
{
	long left = fault_number("inventory.foreign_max", FOREIGN_MAX);

	for (size_t i = 0; i < inv->n_published; i++) {
		const struct published *published = &inv->published[i];
		Pb__Authority a = PB__AUTHORITY__INIT;

		if (published->jwt != jwt || is_listed(inv, jwt, published->id))
			continue;
		if (left-- == 0) {
			inv->out->truncated = true;
			return;
		}
		a.jwt = jwt;
		a.id = published->id;
		a.issued_at = published->issued_at;
		a.expires_at = published->expires_at;
		a.tainted = published->tainted;
		a.state = inv->nested || (!jwt && is_upstream_root(inv, a.id)) ? PB__AUTHORITY__STATE__UPSTREAM
									       : PB__AUTHORITY__STATE__FOREIGN;
		a.revocable = a.state == PB__AUTHORITY__STATE__FOREIGN && a.id[0] != '\0';
		add(inv, &a);
	}
}

static bool is_in_use(const Pb__Authority *a)
{
	return a->state == PB__AUTHORITY__STATE__ACTIVE || a->state == PB__AUTHORITY__STATE__PREPARED;
}

/* Whether the rotation has replaced every CA that chains to the root. A later CA shows that it kept the root. */
static bool has_left_root(const Pb__Authorities *all, const Pb__RotationRecord *record, const char *root_id)
{
	for (size_t i = 0; i < all->n_authorities; i++) {
		const Pb__Authority *ca = all->authorities[i];

		if (is_below(ca, root_id) && (is_in_use(ca) || !rotation_record_has(record, ca->id)))
			return false;
	}
	return true;
}

/* A rotation whose remaining authorities have all expired is over, so the next command begins a new one. */
static void mark_rotation(const struct inventory *inv, const Pb__RotationRecord *record)
{
	Pb__Authorities *out = inv->out;

	for (size_t i = 0; i < out->n_authorities; i++) {
		Pb__Authority *a = out->authorities[i];

		/* Only the revocation of its root invalidates a CA. The roots of a nested cluster are not its own. */
		if (a->state == PB__AUTHORITY__STATE__UPSTREAM && record->emergency && !inv->nested)
			a->replace = a->revocable = a->id[0] != '\0' && has_left_root(out, record, a->id);
		else
			a->replace = (is_in_use(a) || a->revocable) && rotation_record_has(record, a->id);
		if (a->replace && (a->expires_at > out->now || a->expires_at == 0))
			out->rotation_began_at = record->began_at;
	}
	out->rotation_has_x509 = out->rotation_began_at != 0 && record->x509;
	out->rotation_has_jwt = out->rotation_began_at != 0 && record->jwt;
}

static enum code read_all(struct inventory *inv, const struct server *server, struct view *view, struct err *err)
{
	inv->out->now = replica_now_ms(server->replica) / 1000;
	TRY(read_owners(inv, server, view, err));
	inv->nested = is_nested(inv);
	TRY(read_bundle(inv, server, view, err));
	for (size_t i = 0; i < inv->n_owners; i++)
		add_cas(inv, &inv->owners[i]);
	add_unowned(inv, false);
	for (size_t i = 0; i < inv->n_owners; i++)
		add_jwt_keys(inv, &inv->owners[i]);
	add_unowned(inv, true);
	return CODE_OK;
}

enum code inventory_read(const struct server *server, struct view *view, struct arena *arena, Pb__Authorities *out,
			 struct err *err)
{
	struct inventory inv = { .config = server->config, .arena = arena, .out = out };
	Pb__RotationRecord *record;

	out->node = server->config->cluster.enabled ? server->config->cluster.name : "";
	TRY(read_all(&inv, server, view, err));
	TRY(rotation_record_read(view, arena, &record, err));
	mark_rotation(&inv, record);
	return CODE_OK;
}

enum code inventory_read_revoked(const struct server *server, struct view *view, struct arena *arena,
				 struct revoked_svids *out, struct err *err)
{
	Pb__Authorities all = PB__AUTHORITIES__INIT;
	struct inventory inv = { .config = server->config, .arena = arena, .out = &all };

	TRY(read_all(&inv, server, view, err));
	*out = (struct revoked_svids){ 0 };
	for (size_t i = 0; i < inv.untrusted.n; i++) {
		bool is_ambiguous = false; /* a serial number has only the first digits of its CA's ID */

		for (size_t k = 0; k < all.n_authorities; k++)
			is_ambiguous |= strncmp(all.authorities[k]->id, inv.untrusted.items[i], PREFIX_DIGITS) == 0;
		if (!is_ambiguous)
			ARENA_PUSH(arena, out->ca_ids.items, out->ca_ids.n, inv.untrusted.items[i]);
	}
	for (size_t i = 0; i < all.n_authorities; i++)
		if (all.authorities[i]->jwt && all.authorities[i]->issued_at != 0)
			out->first_jwt_key_s = MIN(out->first_jwt_key_s ?: INT64_MAX, all.authorities[i]->issued_at);
	return CODE_OK;
}

bool revoked_svids_have(const struct revoked_svids *revoked, struct span serial, int64_t signed_s)
{
	char prefix[PREFIX_DIGITS + 1];

	if (serial.len != SERIAL_LEN)
		return signed_s != 0 && signed_s < revoked->first_jwt_key_s;
	snprintf(prefix, sizeof prefix, "%02x%02x", serial.data[0], serial.data[1]);
	for (size_t i = 0; i < revoked->ca_ids.n; i++)
		if (strncmp(revoked->ca_ids.items[i], prefix, PREFIX_DIGITS) == 0)
			return true;
	return false;
}

bool inventory_has_upstream_keys(const Pb__Authorities *all)
{
	for (size_t i = 0; i < all->n_authorities; i++)
		if (all->authorities[i]->jwt && all->authorities[i]->state == PB__AUTHORITY__STATE__UPSTREAM)
			return true;
	return false;
}
