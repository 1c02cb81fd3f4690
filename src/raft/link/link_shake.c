/* SPDX-License-Identifier: Apache-2.0 */
/* The first words on a connection: who is there, of which cluster, since when. Each side judges the other's by the same
 * rules before anything else is said, and says why if it will not go on: the text names both, so that it reads right in
 * either log. A peer that passes is then checked for being a clone or an old copy (link_clones.c). */
#include "proto/pb.h"
#include "raft/link/link_inside.h"

#include "base/arena.h"
#include "base/clock.h"
#include "base/pod_remedy.h"
#include "link.pb-c.h"
#include "store/codec.h"

#include <assert.h>
#include <stdio.h>
#include <string.h>

void shake_own(struct own *own, const struct link_self *self)
{
#define COPY_TEXT(field) snprintf(own->field, sizeof own->field, "%s", self->field != NULL ? self->field : "")
	COPY_TEXT(cluster_id);
	COPY_TEXT(trust_domain);
	COPY_TEXT(node_id);
	COPY_TEXT(name);
	COPY_TEXT(address);
	COPY_TEXT(api_address);
	COPY_TEXT(software);
	COPY_TEXT(upgrade_advice);
#undef COPY_TEXT
	own->epoch = self->epoch;
	own->starts = self->starts;
	own->features = self->features;
	own->required = self->required;
	memcpy(own->boot, self->boot, LINK_BOOT_LEN);
	own->set = true;
}

const char *link_refusal_name(enum link_refusal reason)
{
	static const char *const names[] = {
		[LINK_REFUSED_OTHER] = "other",
		[LINK_REFUSED_VERSION] = "version",
		[LINK_REFUSED_TRUST_DOMAIN] = "trust-domain",
		[LINK_REFUSED_CLUSTER] = "cluster",
		[LINK_REFUSED_EPOCH] = "epoch",
		[LINK_REFUSED_UNKNOWN_KEY] = "unknown-key",
		[LINK_REFUSED_REMOVED] = "removed",
		[LINK_REFUSED_ROLLED_BACK] = "rolled-back",
		[LINK_REFUSED_NAME] = "name",
		[LINK_REFUSED_NODE_ID] = "node-id",
		[LINK_REFUSED_SELF] = "self",
		[LINK_REFUSED_PROTOCOL] = "protocol",
		[LINK_REFUSED_NOT_A_MEMBER] = "not-a-member",
		[LINK_REFUSED_FEATURES] = "features",
		[LINK_REFUSED_DUPLICATE] = "duplicate",
		[LINK_REFUSED_EXCLUDED] = "epoch",
	};

	return (size_t)reason < sizeof names / sizeof names[0] ? names[reason] : "other";
}

/* --- saying --- */

static void put_words(struct buf *out, enum link_frame_type type, const struct own *own, const struct wire *wire)
{
	Pb__NodeHello hello = PB__NODE_HELLO__INIT;
	OWN_BUF bytes = { 0 };

	hello.version_min = hello.version_max = LINK_VERSION;
	hello.kind = wire->kind;
	hello.committed = clones_is_committed(wire->links);
	hello.cluster_id = own->cluster_id;
	hello.epoch = own->epoch;
	hello.trust_domain = own->trust_domain;
	hello.node_id = own->node_id;
	hello.name = own->name;
	hello.starts = own->starts;
	hello.boot = (ProtobufCBinaryData){ LINK_BOOT_LEN, (uint8_t *)own->boot };
	hello.address = own->address;
	hello.api_address = own->api_address;
	hello.software = own->software;
	hello.features = own->features;
	pb_encode(&hello, &bytes);
	link_frame_put(out, type, bytes.data, bytes.len);
}

void shake_put_refusal(struct buf *out, enum link_refusal reason, const char *text)
{
	Pb__NodeRefusal refusal = PB__NODE_REFUSAL__INIT;
	OWN_BUF bytes = { 0 };

	refusal.duplicate = reason == LINK_REFUSED_DUPLICATE;
	refusal.excluded = reason == LINK_REFUSED_EXCLUDED;
	refusal.reason = refusal.duplicate ? LINK_REFUSED_ROLLED_BACK : refusal.excluded ? LINK_REFUSED_EPOCH : reason;
	refusal.text = text;
	pb_encode(&refusal, &bytes);
	link_frame_put(out, LINK_FRAME_REFUSE, bytes.data, bytes.len);
}

static const struct own *own_of(const struct wire *wire)
{
	return wire->joining != NULL ? joining_self(wire) : &wire->links->self;
}

static void say(struct wire *wire, enum link_frame_type type)
{
	OWN_BUF out = { 0 };

	put_words(&out, type, own_of(wire), wire);
	stream_write(wire->stream, out.data, out.len);
	stream_flush(wire->stream);
}

void shake_hello(struct wire *wire)
{
	say(wire, LINK_FRAME_HELLO);
}

/* --- judging --- */

static bool plain(const char *text, size_t min, size_t max)
{
	size_t len = strlen(text);

	if (len < min || len > max)
		return false;
	for (const char *c = text; *c != '\0'; c++)
		if ((unsigned char)*c < ' ' || (unsigned char)*c >= 0x7f)
			return false;
	return true;
}

static bool is_name(const char *text)
{
	return plain(text, 1, LINK_NAME_MAX) && strspn(text, "abcdefghijklmnopqrstuvwxyz0123456789-") == strlen(text);
}

static bool is_id(const char *text)
{
	return strlen(text) == LINK_ID_LEN && strspn(text, "0123456789abcdef-") == LINK_ID_LEN;
}

bool link_texts_are_valid(const char *name, const char *address, const char *api_address, const char *software)
{
	return is_name(name) && plain(address, 0, LINK_ADDRESS_MAX) && plain(api_address, 0, LINK_ADDRESS_MAX) &&
	       plain(software, 0, 63);
}

static bool well_formed(const struct wire *wire, const Pb__NodeHello *words)
{
	bool stranger = wire->kind == LINK_KIND_JOIN || wire->kind == LINK_KIND_ASK;

	return link_texts_are_valid(words->name, words->address, words->api_address, words->software) &&
	       is_id(words->node_id) && plain(words->trust_domain, 1, 255) &&
	       (is_id(words->cluster_id) || (stranger && words->cluster_id[0] == '\0')) &&
	       words->boot.len == LINK_BOOT_LEN;
}

struct verdict {
	bool refused;
	enum link_refusal reason;
	struct err why;
};

#define REFUSE(verdict, number, ...)                                                                                   \
	((verdict)->refused = true, (verdict)->reason = (number),                                                      \
	 err_set_text(&(verdict)->why, CODE_PERMISSION_DENIED, __VA_ARGS__))

/* Of the same cluster? */
static void judge_cluster(const struct own *own, const Pb__NodeHello *words, bool stranger, struct verdict *v)
{
	bool know_both = own->cluster_id[0] != '\0' && words->cluster_id[0] != '\0';
	const char *old = words->epoch < own->epoch ? words->name : own->name;

	if (strcmp(words->trust_domain, own->trust_domain) != 0)
		REFUSE(v, LINK_REFUSED_TRUST_DOMAIN,
		       "'%s' is configured for trust domain \"%s\", but '%s' is configured for \"%s\"", words->name,
		       words->trust_domain, own->name, own->trust_domain);
	else if (know_both && strcmp(words->cluster_id, own->cluster_id) != 0)
		REFUSE(v, LINK_REFUSED_CLUSTER,
		       "'%s' belongs to cluster %s, but '%s' belongs to cluster %s: one of them uses the data "
		       "directory or the addresses of another cluster",
		       words->name, words->cluster_id, own->name, own->cluster_id);
	else if (!stranger && words->epoch != own->epoch)
		REFUSE(v, LINK_REFUSED_EPOCH,
		       "'%s' is at epoch %llu, but '%s' is at epoch %llu: the cluster was restored or recovered "
		       "without '%s'; do not remove the recovered node; on '%s', %s",
		       words->name, (unsigned long long)words->epoch, own->name, (unsigned long long)own->epoch, old,
		       old, pod_remedy(REMEDY_REJOIN, "run `" NAME " reset -force` and join again"));
}

/* Only a node that has joined knows the cluster's ID, so the rejecting node is usually the one that is wrong. */
static void explain_unknown_key(const char *name, const struct pin *pin, const char *rejecting, struct err *why)
{
	char hex[PIN_HEX];

	err_set(why, CODE_PERMISSION_DENIED,
		"'%s' presented a key (sha256 %.16s...) that '%s' does not recognize as a member's key: either the "
		"member list of '%s' is outdated, and that node will try to catch up, or the key file of '%s' was "
		"replaced",
		name, pin_hex(pin, hex), rejecting, rejecting, name);
}

/* The member that its key says, and no other? */
static void judge_member(struct wire *wire, const struct own *own, const Pb__NodeHello *words, struct verdict *v)
{
	struct links *links = wire->links;
	struct peer *peer = wire->peer;

	if (strcmp(words->node_id, own->node_id) == 0) {
		REFUSE(v, LINK_REFUSED_SELF,
		       "'%s' connected to itself: it advertises the address of another member, or its data directory "
		       "was copied",
		       own->name);
		return;
	}
	if (peer == NULL) {
		v->refused = true;
		v->reason = LINK_REFUSED_UNKNOWN_KEY;
		explain_unknown_key(words->name, &wire->pins[0], own->name, &v->why);
		snprintf(links->unknown_peer, sizeof links->unknown_peer, "%s", words->name);
		links->unknown_peer_ms = clock_mono_ms();
		return;
	}
	if (peer->removed) {
		REFUSE(v, LINK_REFUSED_REMOVED, "'%s' was removed from the cluster: %s", peer->name,
		       pod_remedy(REMEDY_REJOIN, "to add it again, rejoin it with an empty data directory"));
		return;
	}
	if (peer->node_id[0] != '\0' && strcmp(words->node_id, peer->node_id) != 0) {
		REFUSE(v, LINK_REFUSED_NODE_ID,
		       "'%s' has the key of member '%s', but its node ID is %s instead of %s: a peer key was copied to "
		       "another node",
		       words->name, peer->name, words->node_id, peer->node_id);
		return;
	}
	/* The state machine detects a conflict with a third member's name. This node's table may be out of date, and
	 * the peer may be the leader that would update the table. */
	if (strcmp(words->name, own->name) == 0)
		REFUSE(v, LINK_REFUSED_NAME,
		       "two nodes are named '%s' (node %s and node %s): change cluster { name } on one of them",
		       words->name, words->node_id, own->node_id);
}

/* V12: what all members know may stand in the log and in rows by now. */
static void judge_features(const struct own *own, const Pb__NodeHello *words, struct verdict *v)
{
	if ((words->features & own->required) != own->required)
		REFUSE(v, LINK_REFUSED_FEATURES, "'%s' runs version %s, which is too old for '%s' (version %s): %s",
		       words->name, words->software[0] != '\0' ? words->software : "?", own->name, own->software,
		       own->upgrade_advice);
}

static void judge(struct wire *wire, const Pb__NodeHello *words, struct verdict *v)
{
	bool stranger = wire->kind == LINK_KIND_JOIN || wire->kind == LINK_KIND_ASK;
	const struct own *own = own_of(wire);

	if (words->version_min > LINK_VERSION || words->version_max < LINK_VERSION) {
		REFUSE(v, LINK_REFUSED_VERSION,
		       "'%.63s' supports peer protocol versions %u to %u, but '%s' uses version %d: run the same "
		       "release on both nodes",
		       plain(words->name, 1, LINK_NAME_MAX) ? words->name : "?", words->version_min, words->version_max,
		       own->name, LINK_VERSION);
		return;
	}
	if (!well_formed(wire, words)) {
		REFUSE(v, LINK_REFUSED_PROTOCOL, "the peer's handshake is invalid");
		return;
	}
	if (!own->set) {
		REFUSE(v, LINK_REFUSED_NOT_A_MEMBER, "this node is not in a cluster yet: try another member");
		return;
	}
	judge_cluster(own, words, stranger, v);
	if (v->refused && v->reason == LINK_REFUSED_EPOCH && words->epoch < own->epoch)
		v->reason = LINK_REFUSED_EXCLUDED;
	if (!v->refused && wire->kind != LINK_KIND_ASK)
		judge_features(own, words, v);
	if (!v->refused && !stranger)
		judge_member(wire, own, words, v);
}

/* --- taking --- */

static struct link_peer peer_words(const struct wire *wire, const Pb__NodeHello *words)
{
	bool stranger = wire->kind == LINK_KIND_JOIN || wire->kind == LINK_KIND_ASK;

	return (struct link_peer){
		.member = stranger || wire->peer == NULL ? 0 : wire->peer->id,
		.pin = wire->pins[0],
		.rotated = wire->rotated,
		.epoch = words->epoch,
		.features = words->features,
		.cluster_id = words->cluster_id,
		.trust_domain = words->trust_domain,
		.node_id = words->node_id,
		.name = words->name,
		.address = words->address,
		.api_address = words->api_address,
		.software = words->software,
	};
}

static void tell_rotated(struct wire *wire)
{
	struct links *links = wire->links;
	struct peer *peer = wire->peer;

	if (!wire->rotated || links->events->rotated == NULL || pin_equal(&peer->told_pin, &wire->pins[0]))
		return;
	peer->told_pin = wire->pins[0];
	for (size_t i = 1; i < wire->n_pins; i++)
		for (size_t k = 0; k < peer->n_pins; k++)
			if (pin_equal(&wire->pins[i], &peer->pins[k])) {
				links->events->rotated(links->ctx, peer->id, &wire->pins[i], &wire->pins[0]);
				return;
			}
}

static void complete(struct wire *wire, const struct link_peer *words)
{
	if (!wire->dialled)
		say(wire, LINK_FRAME_WELCOME);
	shake_ready(wire, words);
}

void shake_release(struct wire *wire)
{
	if (links_peer_has_pin(wire->peer, wire->pins, wire->n_pins, &wire->rotated))
		complete(wire, &wire->joiner);
	else
		wire_end(wire, LINK_DOWN_CLOSED, true, "its key has changed");
}

static void take_words(struct wire *wire, const Pb__NodeHello *words)
{
	struct verdict v = { 0 };
	struct link_peer peer;

	judge(wire, words, &v);
	if (v.refused && v.reason == LINK_REFUSED_EXCLUDED && wire->peer != NULL) /* its key proves who it is */
		links_report_excluded(wire->peer);
	if (v.refused) {
		wire_refuse(wire, v.reason, v.why.text);
		return;
	}
	peer = peer_words(wire, words);
	if (peer.member != 0 && links_is_cut(wire->peer, !wire->dialled)) {
		wire_end(wire, LINK_DOWN_CLOSED, false, LINK_IS_CUT);
		return;
	}
	wire->incarnation = incarnation_of(words->starts, words->boot.data);
	wire->is_committed = words->committed;
	if (peer.member == 0 || clones_is_known(wire)) {
		complete(wire, &peer);
		return;
	}
	wire->state = WIRE_HELD;
	wire->arena = arena_new();
	wire->joiner = wire_words(&peer, wire->arena);
	links_want_flush(wire->links);
}

static void take_hello(struct wire *wire, const Pb__NodeHello *words)
{
	if (words->kind < LINK_KIND_MEMBER || words->kind > LINK_KIND_COPY) {
		wire_refuse(wire, LINK_REFUSED_PROTOCOL, "the peer requested an unknown connection type");
		return;
	}
	wire->kind = (enum link_kind)words->kind;
	if (wire->kind == LINK_KIND_MEMBER || wire->kind == LINK_KIND_COPY)
		wire->peer = links_peer_by_pins(wire->links, wire->pins, wire->n_pins, &wire->rotated);
	take_words(wire, words);
}

static void take_refusal(struct wire *wire, const struct link_frame *frame, struct arena *arena)
{
	const Pb__NodeRefusal *refusal = message_unpack(&pb__node_refusal__descriptor, frame->body, arena);
	const char *text = refusal != NULL && plain(refusal->text, 1, 1024) ? refusal->text : "the peer gave no reason";
	enum link_refusal reason = refusal != NULL ? (enum link_refusal)refusal->reason : LINK_REFUSED_OTHER;

	if (reason == LINK_REFUSED_ROLLED_BACK && refusal->duplicate)
		reason = LINK_REFUSED_DUPLICATE;
	/* Only the node at a member's address counts, so that a recovered copy of its data elsewhere stops nobody. */
	if (reason == LINK_REFUSED_EXCLUDED || (reason == LINK_REFUSED_EPOCH && refusal->excluded))
		reason = wire->dialled ? LINK_REFUSED_EXCLUDED : LINK_REFUSED_EPOCH;
	/* These reasons retire this node for good, and a signer may not change the members. The voters will judge. */
	if (wire->peer != NULL && wire->peer->signer &&
	    (reason == LINK_REFUSED_REMOVED || reason == LINK_REFUSED_ROLLED_BACK || reason == LINK_REFUSED_DUPLICATE ||
	     reason == LINK_REFUSED_EXCLUDED))
		reason = LINK_REFUSED_OTHER;
	/* Only a member can make this node stop. Anyone can ask to join, and a held process may be a clone. */
	if (wire->peer != NULL && wire->kind != LINK_KIND_ASK && wire->state != WIRE_HELD)
		links_refused(wire->links, wire->peer, false, reason, text);
	wire_end(wire, LINK_DOWN_CLOSED, false, text);
}

void shake_take(struct wire *wire, const struct link_frame *frame)
{
	OWN_STRUCT(arena) arena = arena_new();
	const Pb__NodeHello *words;

	if (frame->type == LINK_FRAME_REFUSE) {
		take_refusal(wire, frame, arena);
		return;
	}
	words = message_unpack(&pb__node_hello__descriptor, frame->body, arena);
	if (words == NULL)
		wire_refuse(wire, LINK_REFUSED_PROTOCOL, "cannot decode the peer's handshake");
	else if (frame->type == LINK_FRAME_HELLO)
		take_hello(wire, words);
	else
		take_words(wire, words);
}

/* --- up --- */

static void member_up(struct wire *wire, const struct link_peer *words)
{
	struct links *links = wire->links;
	struct peer *peer = wire->peer;

	assert(peer != NULL); /* judge_member refuses a key that is no member's */
	if (!wire->dialled) {
		struct wire *old = peer->in;

		peer->in = wire; /* the former one is stale: nothing of it is delivered any more, and nothing told */
		if (old != NULL)
			wire_end(old, LINK_DOWN_CLOSED, false, "the peer reconnected");
		links_moved(peer, words->address);
		if (old == NULL) /* it is back, and would campaign if the leader took its time to dial (R20) */
			peer->next_dial_ms = 0;
		tell_rotated(wire);
		return;
	}
	peer->epoch = ++links->next_epoch;
	peer->backoff_ms = 0;
	peer->bereft = peer->refused = peer->rejects_key = false;
	peer->down_since_ms = 0;
	peer->why[0] = '\0';
	peer->told = 0;
	tell_rotated(wire);
	if (wire->state == WIRE_UP)
		links->events->up(links->ctx, peer->id, peer->epoch, words);
}

void shake_ready(struct wire *wire, const struct link_peer *words)
{
	if (!wire->dialled)
		wire->links->n_strangers--;
	wire->state = WIRE_UP;
	wire->up_since_ms = clock_mono_ms();
	if (wire->peer != NULL)
		links_heard(wire->peer);
	switch (wire->kind) {
	case LINK_KIND_MEMBER:
		member_up(wire, words);
		return;
	case LINK_KIND_COPY:
		wire_copy_up(wire);
		return;
	case LINK_KIND_JOIN:
	case LINK_KIND_ASK:
		if (wire->dialled && wire->joining == NULL)
			clones_met_self(wire, words);
		else if (wire->dialled)
			joining_welcome(wire, words);
		else if (wire->kind == LINK_KIND_ASK)
			wire_end(wire, LINK_DOWN_CLOSED, true, "answered");
		else
			wire_call_joiner(wire, words);
	}
}
