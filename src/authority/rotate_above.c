/* SPDX-License-Identifier: Apache-2.0 */
/* Authorities above ours (spire-operation.md 3.8). Our bundle follows their roots: what is new there is added before
 * anything that hangs on it is used; what is tainted here and gone there goes. Our own certificate is not in the
 * bundle. */
#include "authority/rotate_inside.h"

#include "authority/compose.h"
#include "authority/rotation_record.h"
#include "authority/upstream_chain.h"
#include "base/clock.h"
#include "base/fault.h"
#include "base/job.h"
#include "base/log.h"
#include "bundle/bundle_conv.h"
#include "ca/upstream.h"
#include "ca/x509.h"
#include "proto/pb.h"
#include "store/view.h"

#include <string.h>

enum { MINT_MS = 60 * 1000, PUBLISH_MS = 10 * 1000 };

bool rotate_is_below(const struct rotation *r)
{
	return r->server->config->upstream != NULL;
}

/* --- minting --- */

static enum code check(struct rotation *r, const struct key *key, const struct upstream_minted *minted, struct arena *arena,
		       struct err *err)
{
	struct span *roots = arena_alloc(arena, minted->n_roots * sizeof *roots);

	for (size_t i = 0; i < minted->n_roots; i++)
		roots[i] = (struct span){ minted->roots[i]->asn1.data, minted->roots[i]->asn1.len };
	if (upstream_check(key, minted->chain, minted->n_chain, roots, minted->n_roots, r->server->td, clock_wall_s(),
			   err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "X509 CA minted by upstream authority is invalid");
	return CODE_OK;
}

enum code rotate_mint(struct rotation *r, const char *key_name, const struct key *key, struct arena *arena,
		      struct upstream_minted *out, struct err *err)
{
	const struct x509_ca_subject subject = compose_ca_subject(r->server->config);
	const struct upstream *upstream = r->server->config->upstream;
	struct upstream_request request = {
		.ttl_s = r->server->config->ca_ttl_s,
		.now_s = replica_now_ms(r->server->replica) / 1000,
		.deadline_ms = r->running ? clock_mono_ms() + MINT_MS : INT64_MAX,
		.key_name = key_name,
		.public_key = key_public(key),
	};
	enum code rc;

	if (fault_at("rotate.mint"))
		return err_set(err, CODE_INTERNAL, "fault rotate.mint");
	TRY(x509_request_ca(key, &subject, r->server->td, arena, &request.csr, err));
	rc = upstream->mint(upstream->self, &request, arena, out, err);
	if (rc != CODE_OK)
		return err_wrap(err, rc, "upstreamauthority(%s)", upstream->name);
	return check(r, key, out, arena, err);
}

void rotate_warn_of_expiry(struct rotation *r)
{
	const Pb__Journal__X509Authority *ca = upstream_newest_ca(r->server->config, journal_message(r->journal));
	OWN_STRUCT(arena) arena = arena_new();
	struct upstream_expiry expiry;
	Pb__Bundle *bundle;

	if (ca != NULL && rotate_read_bundle(r, arena, &bundle, NULL) == CODE_OK &&
	    upstream_expires_soon(ca, bundle, rotate_now_s(r), arena, &expiry))
		log_warn("An upstream CA expires soon", KV("subsystem_name", "ca_manager"),
			 KV("subject_key_id", expiry.facts.subject_key_id),
			 KV_TIME("expiration", expiry.facts.not_after_s),
			 KV("remedy", upstream_expiry_remedy(&expiry)));
}

/* --- roots --- */

static bool has_active_ca_below(const Pb__Journal *journal, const char *root_id, int64_t now_s, struct arena *arena)
{
	for (size_t i = journal->n_x509; i-- > 0;)
		if (journal->x509[i]->status == PB__JOURNAL__STATUS__ACTIVE)
			return journal->x509[i]->not_after > now_s &&
			       strcmp(upstream_root_id(journal->x509[i], arena), root_id) == 0;
	return false;
}

static bool has_prepared_ca_elsewhere(const Pb__Journal *journal, const char *root_id, struct arena *arena)
{
	const Pb__Journal__X509Authority *newest = journal->x509[journal->n_x509 - 1];

	return newest->status == PB__JOURNAL__STATUS__PREPARED && strcmp(upstream_root_id(newest, arena), root_id) != 0;
}

enum code rotate_check_root_unused(struct rotation *r, const char *root_id, bool taint, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(view) view = NULL;
	Pb__Member **members;
	size_t n;

	TRY(view_open(r->reader, &view, err));
	TRY(view_members(view, arena, &members, &n, err));
	for (size_t i = 0; i < n; i++) {
		Pb__Journal *journal;

		if (!members[i]->removed && view_journal(view, members[i]->node_id, arena, &journal, NULL) == CODE_OK &&
		    has_active_ca_below(journal, root_id, rotate_now_s(r), arena) &&
		    !(taint && has_prepared_ca_elsewhere(journal, root_id, arena)))
			return err_set(
				err, CODE_FAILED_PRECONDITION,
				"the active CA of member '%s' still chains to this root; prepare and activate a CA "
				"below the new root on that member. If the member is down, see `" NAME " status`",
				members[i]->name);
	}
	return CODE_OK;
}

/* What our bundle and the roots above have to do with each other. A root is itself by its bytes; taints go by subject
 * key id. */
struct comparison {
	Pb__Command **commands;
	size_t n;
	const char **revoked; /* subject key ids, for the log */
	size_t n_revoked;
};

static Pb__X509Certificate *find_root(Pb__X509Certificate *const *roots, size_t n, const Pb__X509Certificate *wanted)
{
	for (size_t i = 0; i < n; i++)
		if (roots[i]->asn1.len == wanted->asn1.len &&
		    memcmp(roots[i]->asn1.data, wanted->asn1.data, wanted->asn1.len) == 0)
			return roots[i];
	return NULL;
}

static Pb__Command *add_command(struct comparison *c, Pb__Command__KindCase kind, struct arena *arena)
{
	Pb__Command *command = pb_new(&pb__command__descriptor, arena);

	command->kind_case = kind;
	return c->commands[c->n++] = command;
}

static const char *subject_key_id(const Pb__X509Certificate *root, struct arena *arena)
{
	struct x509_facts facts;

	if (x509_read((struct span){ root->asn1.data, root->asn1.len }, arena, &facts, NULL) != CODE_OK)
		return "";
	return arena_strdup(arena, facts.subject_key_id);
}

static void add_taint(struct rotation *r, struct comparison *c, const char *id, struct arena *arena)
{
	Pb__AuthorityTaint *taint = pb_new(&pb__authority_taint__descriptor, arena);

	taint->trust_domain = r->server->td;
	taint->x509_subject_key_id = id;
	add_command(c, PB__COMMAND__KIND_AUTHORITY_TAINT, arena)->authority_taint = taint;
}

static void add_revoke(struct rotation *r, struct comparison *c, const char *id, struct arena *arena)
{
	Pb__AuthorityRevoke *revoke = pb_new(&pb__authority_revoke__descriptor, arena);

	revoke->trust_domain = r->server->td;
	revoke->x509_subject_key_id = id;
	add_command(c, PB__COMMAND__KIND_AUTHORITY_REVOKE, arena)->authority_revoke = revoke;
	c->revoked[c->n_revoked++] = id;
}

/* `ca rotate` revokes the self-signed CAs from before the switch to an upstream CA, once that is safe. */
static bool is_being_rotated(struct rotation *r, const char *id)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(view) view = NULL;
	Pb__RotationRecord *record;

	return view_open(r->reader, &view, NULL) == CODE_OK &&
	       rotation_record_read(view, arena, &record, NULL) == CODE_OK && rotation_record_has(record, id);
}

static void compare(struct rotation *r, const Pb__Bundle *ours, Pb__X509Certificate *const *roots, size_t n,
		    bool waits_for_members, struct arena *arena, struct comparison *c)
{
	Pb__BundleAppend *append = pb_new(&pb__bundle_append__descriptor, arena);

	*c = (struct comparison){ 0 };
	c->commands = arena_alloc(arena, (1 + n + ours->n_x509_authorities) * sizeof *c->commands);
	c->revoked = arena_alloc(arena, (ours->n_x509_authorities + 1) * sizeof *c->revoked);
	append->trust_domain = r->server->td;
	append->x509_authorities = arena_alloc(arena, (n + 1) * sizeof *append->x509_authorities);
	for (size_t i = 0; i < n; i++)
		if (find_root(ours->x509_authorities, ours->n_x509_authorities, roots[i]) == NULL &&
		    find_root(append->x509_authorities, append->n_x509_authorities, roots[i]) == NULL)
			append->x509_authorities[append->n_x509_authorities++] = roots[i];
	if (append->n_x509_authorities > 0)
		add_command(c, PB__COMMAND__KIND_BUNDLE_APPEND, arena)->bundle_append = append;
	for (size_t i = 0; i < append->n_x509_authorities; i++)
		if (append->x509_authorities[i]->tainted)
			add_taint(r, c, subject_key_id(append->x509_authorities[i], arena), arena);
	for (size_t i = 0; i < ours->n_x509_authorities; i++) {
		const Pb__X509Certificate *root = ours->x509_authorities[i];
		const char *id;

		if (!root->tainted || find_root(roots, n, root) != NULL)
			continue;
		id = subject_key_id(root, arena);
		if (is_being_rotated(r, id))
			continue;
		if (!waits_for_members || rotate_check_root_unused(r, id, false, NULL) == CODE_OK)
			add_revoke(r, c, id, arena);
	}
}

static enum code own_bundle(struct rotation *r, struct arena *arena, Pb__Bundle **out, struct err *err)
{
	enum code rc = rotate_read_bundle(r, arena, out, err);

	if (rc == CODE_NOT_FOUND)
		*out = pb_new(&pb__bundle__descriptor, arena);
	return rc == CODE_NOT_FOUND ? CODE_OK : rc;
}

enum code rotate_take_roots(struct rotation *r, Pb__X509Certificate *const *roots, size_t n, bool waits_for_members,
			    struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct comparison c;
	Pb__Bundle *ours;

	TRY(own_bundle(r, arena, &ours, err));
	compare(r, ours, roots, n, waits_for_members, arena, &c);
	if (c.n == 0)
		return CODE_OK;
	if (fault_at("rotate.roots"))
		return err_set(err, CODE_INTERNAL, "fault rotate.roots");
	TRY(rotate_carry_out(r, c.commands, c.n, err));
	for (size_t i = 0; i < c.n_revoked; i++)
		log_info("X.509 authority revoked", KV("subsystem_name", "ca_manager"),
			 KV("subject_key_id", c.revoked[i]));
	return CODE_OK;
}

/* --- JWT keys --- */

enum code rotate_publish_above(struct rotation *r, Pb__JWTKey *key, struct arena *arena, Pb__JWTKey ***keys, size_t *n,
			       struct err *err)
{
	struct upstream *upstream = r->server->config->upstream;
	struct upstream_keys above;
	Pb__Bundle *ours;
	bool taken = false;
	enum code rc;

	if (fault_at("rotate.publish_above"))
		return err_set(err, CODE_INTERNAL, "fault rotate.publish_above");
	rc = upstream_publish_jwt(upstream, key, clock_mono_ms() + PUBLISH_MS, arena, &above, err);
	if (rc == CODE_UNIMPLEMENTED && !r->said_no_jwt_above) {
		log_warn("UpstreamAuthority plugin does not support JWT-SVIDs. Workloads managed by this server may have trouble communicating with workloads outside this cluster when using JWT-SVIDs.",
			 KV("subsystem_name", "ca_manager"), KV("plugin_name", upstream->name));
		r->said_no_jwt_above = true;
	}
	TRY(rc);
	for (size_t i = 0; i < above.n; i++) {
		const Pb__JWTKey *there = above.items[i];

		if (strcmp(there->key_id, key->key_id) != 0)
			continue;
		taken = true;
		if (there->expires_at > 0 && there->expires_at < key->expires_at)
			key->expires_at = there->expires_at;
	}
	if (!taken)
		return err_set(err, CODE_INTERNAL, "the upstream server did not accept this server's JWT key");
	TRY(own_bundle(r, arena, &ours, err));
	*keys = jwt_keys_missing(ours, above.items, above.n, arena, n);
	return CODE_OK;
}

/* --- following what is above --- */

/* Authorities of our bundle that have become tainted above, or are gone there. */
struct lost {
	struct span *ders;
	const char **ids;
	size_t n;
};

static bool hangs_on(const struct rotation *r, const struct slot *slot, const struct span *authorities, size_t n)
{
	return slot->x509 != NULL && rotate_leads_to(r, slot->x509->upstream, slot->x509->n_upstream, authorities, n);
}

/* Gone is what was there when we looked last, or what we hang on, and is there no more: its operator has tainted and
 * revoked it between two looks. What was never its own is no business of ours. */
static void find_lost(struct rotation *r, const Pb__Bundle *ours, const Pb__Bundle *before, const Pb__Bundle *now,
		      struct arena *arena, struct lost *out)
{
	*out = (struct lost){ .ders = arena_alloc(arena, (ours->n_x509_authorities + 1) * sizeof *out->ders),
			      .ids = arena_alloc(arena, (ours->n_x509_authorities + 1) * sizeof *out->ids) };
	for (size_t i = 0; i < ours->n_x509_authorities; i++) {
		const Pb__X509Certificate *root = ours->x509_authorities[i];
		const Pb__X509Certificate *there = find_root(now->x509_authorities, now->n_x509_authorities, root);
		struct span der = { root->asn1.data, root->asn1.len };
		bool gone = there == NULL &&
			    (find_root(before->x509_authorities, before->n_x509_authorities, root) != NULL ||
			     hangs_on(r, slots_current(&r->x509), &der, 1));

		if (root->tainted || (!gone && (there == NULL || !there->tainted)))
			continue;
		out->ids[out->n] = subject_key_id(root, arena);
		if (out->ids[out->n][0] != '\0')
			out->ders[out->n++] = der;
	}
}

static void say_tainted(struct rotation *r, const struct lost *lost)
{
	for (size_t i = 0; i < lost->n; i++)
		if (strcmp(r->said_tainted, lost->ids[i]) != 0) {
			log_info("X.509 authority tainted", KV("subsystem_name", "ca_manager"),
				 KV("subject_key_id", lost->ids[i]));
			snprintf(r->said_tainted, sizeof r->said_tainted, "%s", lost->ids[i]);
		}
}

/* We leave it first, and only then say so in our bundle: those below us and our agents follow at once. */
static enum code leave(struct rotation *r, const struct lost *lost, struct arena *arena, struct err *err)
{
	struct comparison taints = { .commands = arena_alloc(arena, lost->n * sizeof *taints.commands) };

	say_tainted(r, lost);
	if (hangs_on(r, slots_current(&r->x509), lost->ders, lost->n)) {
		struct slot *next = slots_next(&r->x509);

		log_info("Current root CA is signed by a tainted upstream authority, preparing rotation",
			 KV("subsystem_name", "ca_manager"));
		if (slot_is_empty(next) || !slot_is_in_time(next, rotate_now_s(r)) ||
		    hangs_on(r, next, lost->ders, lost->n))
			TRY(rotate_prepare(r, &r->x509, next, err));
		TRY(rotate_activate(r, &r->x509, next, err));
	}
	for (size_t i = 0; i < lost->n; i++)
		add_taint(r, &taints, lost->ids[i], arena);
	TRY(rotate_carry_out(r, taints.commands, taints.n, err));
	return rotate_leave_tainted(r, lost->ders, lost->n, err);
}

static enum code append_keys(struct rotation *r, const Pb__Bundle *ours, const Pb__Bundle *now, struct arena *arena,
			     struct err *err)
{
	Pb__BundleAppend append = PB__BUNDLE_APPEND__INIT;
	Pb__Command command = PB__COMMAND__INIT;

	append.trust_domain = r->server->td;
	append.jwt_authorities =
		jwt_keys_missing(ours, now->jwt_authorities, now->n_jwt_authorities, arena, &append.n_jwt_authorities);
	command.kind_case = PB__COMMAND__KIND_BUNDLE_APPEND;
	command.bundle_append = &append;
	return append.n_jwt_authorities == 0 ? CODE_OK : rotate_carry_out(r, (Pb__Command *[]){ &command }, 1, err);
}

static enum code parse(const struct buf *bytes, struct arena *arena, Pb__Bundle **out, struct err *err)
{
	void *parsed;

	TRY(pb_parse(&pb__bundle__descriptor, (struct span){ bytes->data, bytes->len }, arena, &parsed, err));
	*out = parsed;
	return CODE_OK;
}

static bool has_root(const Pb__Bundle *bundle, struct span der)
{
	Pb__X509Certificate root = PB__X509_CERTIFICATE__INIT;

	root.asn1 = (ProtobufCBinaryData){ der.len, (uint8_t *)der.data };
	return find_root(bundle->x509_authorities, bundle->n_x509_authorities, &root) != NULL;
}

/* *again: what is gone above has been tainted here, and goes at the next look. */
static enum code follow(struct rotation *r, const struct buf *news, bool *again, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__Bundle *before, *now, *ours;
	struct lost lost;

	TRY(parse(&r->followed, arena, &before, err));
	TRY(parse(news, arena, &now, err));
	if (now->n_x509_authorities == 0)
		return err_set(err, CODE_INTERNAL, "the upstream server's bundle has no X.509 authority");
	TRY(own_bundle(r, arena, &ours, err));
	find_lost(r, ours, before, now, arena, &lost);
	TRY(rotate_take_roots(r, now->x509_authorities, now->n_x509_authorities, false, err));
	TRY(append_keys(r, ours, now, arena, err));
	for (size_t i = 0; i < lost.n; i++)
		*again = *again || !has_root(now, lost.ders[i]);
	return lost.n == 0 ? CODE_OK : leave(r, &lost, arena, err);
}

void rotate_hear_news(void *rotation, struct span bundle)
{
	struct rotation *r = rotation;

	if (bundle.len == r->followed.len &&
	    (bundle.len == 0 || memcmp(bundle.data, r->followed.data, bundle.len) == 0))
		return;
	r->news.len = 0;
	buf_append(&r->news, bundle.data, bundle.len);
	wait_done(&r->wake);
}

void rotate_follow(struct rotation *r)
{
	OWN_BUF news = r->news; /* more may come while we wait */
	struct err err = { 0 };
	bool again = false;
	enum code rc;

	r->news = (struct buf){ 0 };
	if (news.len == 0)
		return;
	rc = follow(r, &news, &again, &err);
	job_report(JOB_MAINTENANCE, "apply the upstream bundle", rc, err.text);
	if (rc != CODE_OK) {
		log_error("Failed to apply a bundle update from the upstream server",
			  KV("subsystem_name", "ca_manager"), KV("error", err.text)); /* it comes again */
	} else if (!again) {
		buf_done(&r->followed);
		r->followed = news;
		news = (struct buf){ 0 };
	}
}
