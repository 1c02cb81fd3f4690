/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AUTHORITY_ROTATION_DECIDE_H
#define AUTHORITY_ROTATION_DECIDE_H

#include "authority/anchors.h"
#include "authority/rotation/rotate.h"
#include "authority/slots.h"

/* The rules of rotation (README.md). Pure: they see only the current facts, and remember no event. So a restart, a
 * missed message and a late commit are all the same case. */

/* --- one kind of authority on this node --- */

struct slot_facts {
	enum slot_status status; /* SLOT_UNKNOWN: it has never held an authority */
	enum slot_status stored; /* in the stored journal */
	enum trust trust;
	int64_t begins_at_s, issued_at_s, not_after_s;
	bool is_propagated;  /* rule V8 */
	bool root_is_in_use; /* another member or the upstream server signs below the same root */
	bool may_fall_back;  /* no member in reach can sign, and none has an older authority that waits */
	bool may_revive;     /* it is OLD, but its key may still exist */
	bool is_revived;     /* it was OLD, and waits for its activation */
};

enum journal_state {
	JOURNAL_SAME,
	JOURNAL_UNSTORED, /* the stored journal lacks a change of this node */
	JOURNAL_NEWER,    /* the stored journal has an authority that this node does not know */
};

/* Who issues the members' CAs, judged by the newest CA of each. All false for JWT keys, and on a node that has an
 * UpstreamAuthority. Signers do not count as others, so that no signer can keep the voters from creating CAs. */
struct issuer_facts {
	bool is_self_signed; /* this node's newest CA */
	bool other_is_self_signed;
	bool other_uses_upstream; /* and has not reported that its UpstreamAuthority was removed */
	bool upstream_user_signs; /* such a member is in reach, and can sign for this node */
};

/* Whether this node must create no CA, because a self-signed root would be an accident. */
bool rotation_needs_upstream(const struct issuer_facts *issuers);

enum rotation_request { WANTS_NOTHING, WANTS_PREPARE, WANTS_ACTIVATE };

struct rotation_facts {
	struct slot_facts slots[2];
	int current;
	enum journal_state journal;
	bool has_abandoned; /* the journal calls an authority prepared that no slot holds */
	enum trust svid;    /* of the server's own SVID */
	struct issuer_facts issuers;

	int64_t now_s, steady_s, ttl_s; /* the second one ignores a recent jump */
	int64_t agents_s;               /* see rotate_agents_time; 0: unknown */
	int64_t restored_s;             /* of the last restore or recovery; 0: none, or unknown */
	bool clocks_are_split;

	bool has_leader, is_starting;
	bool is_confirmed; /* by the leader, during this reconciliation */
	bool is_due;       /* the schedule is checked only every few seconds */
	bool may_prepare;

	enum rotation_request request;
	int requested; /* the slot to activate */
};

enum rotation_verb {
	DO_NOTHING,
	DO_CONFIRM, /* a write must not rest on an outdated journal */
	DO_RELOAD,  /* both slots from the stored journal, as at a start */
	DO_DISCARD,
	DO_REVIVE,
	DO_PREPARE,
	DO_ACTIVATE,
	DO_RETIRE, /* the current authority, without a successor */
	DO_REFUSE, /* the request */
	DO_RENEW_SVID,
	DO_WITHDRAW,
	DO_STORE,
};

struct rotation_decision {
	enum rotation_verb verb;
	int slot;
	bool answers_request;
	bool can_wait; /* a failure is no failure of the rotation */
};

struct rotation_decision rotation_decide(const struct rotation_facts *facts);
/* Changes the facts that last for one reconciliation, so that no action repeats in it. */
void rotation_note_action(struct rotation_facts *facts, enum rotation_verb verb);

/* --- an operator's request --- */

struct request_facts {
	enum authority_kind kind;
	enum authority_op op;
	enum slot_status current, next;
	bool has_upstream;
	bool lacks_upstream; /* see rotation_needs_upstream */

	/* The requested authority. For an upstream CA, the second and third field say which slots it has signed. */
	bool has_id, is_current, is_next;
	bool is_orphan;    /* no present member holds it; or an upstream root that has signed only earlier CAs */
	bool is_published; /* only for a JWT key */
};

enum request_verdict {
	REQUEST_ALLOWED,
	REQUEST_FIRST_IS_PREPARED, /* the node's first authority is not active yet */
	REQUEST_INITIALIZING,
	REQUEST_LACKS_UPSTREAM,
	REQUEST_WRONG_LEVEL, /* about a local CA if there is an upstream CA, or about a missing upstream CA */
	REQUEST_NO_ID,
	REQUEST_IS_CURRENT,
	REQUEST_UNKNOWN_ID,
	REQUEST_WRONG_STATUS, /* of the next slot */
};

enum request_verdict request_decide(const struct request_facts *facts);

/* --- one authority of an upstream server --- */

struct mirror_facts {
	enum trust here, upstream; /* neither is TRUST_LEAVING */
	bool came_from_upstream;
	bool is_refused; /* an administrator of this cluster has revoked it, or it has expired */
	bool is_in_use;  /* this node still signs below it */
};

enum mirror_verb { MIRROR_NOTHING, MIRROR_ADD, MIRROR_WAIT, MIRROR_TAINT, MIRROR_REVOKE };

enum mirror_verb mirror_decide(const struct mirror_facts *facts);

/* --- one root, when an UpstreamAuthority has issued a CA --- */

struct root_facts {
	enum trust here, named; /* in the trust bundle, and among the roots that came with the CA */
	bool has_left;          /* the trust bundle had it before */
	bool is_needed;         /* by a member's active CA, or by an unfinished `ca rotate` */
};

enum mirror_verb root_decide(const struct root_facts *facts);

#endif
