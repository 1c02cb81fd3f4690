/* SPDX-License-Identifier: Apache-2.0 */
/* Which callers may call which methods. */
#include "lib/auth_fixture.h"
#include "raft/clocks.c"

static void grant(struct harness *h, const char *path, bool admin, bool downstream)
{
	Pb__Command command = PB__COMMAND__INIT;
	Pb__EntryCreate what = PB__ENTRY_CREATE__INIT;
	Pb__Entry entry = PB__ENTRY__INIT;
	Pb__SPIFFEID id = PB__SPIFFEID__INIT, parent = PB__SPIFFEID__INIT;
	Pb__Selector selector = PB__SELECTOR__INIT, *selectors[] = { &selector };

	id.trust_domain = parent.trust_domain = "example.org";
	id.path = path;
	parent.path = "/host";
	selector.type = "a";
	selector.value = "1";
	entry.id = path + 1;
	entry.spiffe_id = &id;
	entry.parent_id = &parent;
	entry.selectors = selectors;
	entry.n_selectors = 1;
	entry.admin = admin;
	entry.downstream = downstream;
	what.entry = &entry;
	command.kind_case = PB__COMMAND__KIND_ENTRY_CREATE;
	command.entry_create = &what;
	CHECK_NUM(harness_propose(h, &command)->code, CODE_OK);
}

TEST(a_local_caller_is_local_alone)
{
	struct harness *h = harness_open();
	struct err err = { 0 };

	CHECK_CODE(call(h, harness_local(), "Entry.CountEntries", &err), CODE_OK);
	CHECK_NUM(harness_last(h)->caller->as, WHO_LOCAL);
	CHECK_STR(harness_last(h)->caller->via, "transport");
	denied(h, harness_local(), "Entry.GetAuthorizedEntries", ENTRY "GetAuthorizedEntries", 0);
	denied(h, harness_local(), "Bundle.PublishJWTAuthority", BUNDLE "PublishJWTAuthority", 0);
	CHECK_CODE(call(h, harness_local(), "Bundle.GetBundle", &err), CODE_NOT_FOUND); /* open to all: nobody */
	CHECK_NUM(harness_last(h)->caller->as, WHO_ANY);
	CHECK_STR(harness_last(h)->caller->via, "");
	harness_close(h);
}

TEST(without_a_certificate_little_is_open)
{
	struct harness *h = harness_open();
	struct err err = { 0 };

	denied(h, harness_client(NULL, NULL), "Entry.CountEntries", ENTRY "CountEntries", 0);
	denied(h, harness_client(NULL, NULL), "Entry.GetAuthorizedEntries", ENTRY "GetAuthorizedEntries", 0);
	CHECK_CODE(call(h, harness_client(NULL, NULL), "Bundle.GetBundle", &err), CODE_NOT_FOUND);
	CHECK_STR(err.text, "bundle not found");
	harness_close(h);
}

TEST(admins_by_configuration_and_by_entry)
{
	struct harness *h = harness_open();
	const char *ids[] = { "spiffe://other.test/admin" };
	struct err err = { 0 };

	h->config->admin_ids = (struct strings){ ids, 1 };
	CHECK_CODE(call(h, harness_client(ids[0], "1"), "Entry.CountEntries", &err), CODE_OK);
	CHECK_NUM(harness_last(h)->caller->as, WHO_ADMIN);
	CHECK_STR(harness_last(h)->caller->via, "config");
	denied(h, harness_client(TD "/admin", "1"), "Entry.CountEntries", ENTRY "CountEntries", 0);
	grant(h, "/admin", true, false);
	CHECK_CODE(call(h, harness_client(TD "/admin", "1"), "Entry.CountEntries", &err), CODE_OK);
	CHECK_STR(harness_last(h)->caller->via, "entries");
	denied(h, harness_client(TD "/admin", "1"), "Bundle.PublishJWTAuthority", BUNDLE "PublishJWTAuthority", 0);
	/* an agent's method asks for the agent, whoever calls */
	denied(h, harness_client(TD "/admin", "1"), "Entry.GetAuthorizedEntries", ENTRY "GetAuthorizedEntries",
	       PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_NOT_ATTESTED);
	harness_close(h);
}

TEST(downstream_by_entry)
{
	struct harness *h = harness_open();
	struct err err = { 0 };

	grant(h, "/down", false, true);
	CHECK_CODE(call(h, harness_client(TD "/down", "1"), "Bundle.PublishJWTAuthority", &err), CODE_INVALID_ARGUMENT);
	CHECK_STR(err.text, "missing JWT authority");
	CHECK_NUM(harness_last(h)->caller->as, WHO_DOWNSTREAM);
	CHECK_STR(harness_last(h)->caller->via, "entries");
	denied(h, harness_client(TD "/down", "1"), "Entry.CountEntries", ENTRY "CountEntries", 0);
	denied(h, harness_client(TD "/w", "1"), "Bundle.PublishJWTAuthority", BUNDLE "PublishJWTAuthority", 0);
	harness_close(h);
}

TEST(agents_are_who_their_record_says)
{
	struct harness *h = harness_open();
	struct caller expired = harness_client(AGENT, "1");
	struct err err = { 0 };

	denied(h, harness_client(AGENT, "1"), "Entry.GetAuthorizedEntries", ENTRY "GetAuthorizedEntries",
	       PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_NOT_ATTESTED);
	CHECK_NUM(attest(h, "1")->code, CODE_OK);
	CHECK_CODE(call(h, harness_client(AGENT, "1"), "Entry.GetAuthorizedEntries", &err), CODE_OK);
	CHECK_NUM(harness_last(h)->caller->as, WHO_AGENT);
	CHECK_STR(harness_last(h)->caller->via, "datastore");
	CHECK_CODE(call(h, harness_client(AGENT, "1"), "Bundle.GetFederatedBundle", &err), CODE_INVALID_ARGUMENT);
	denied(h, harness_client(AGENT, "1"), "Entry.CountEntries", ENTRY "CountEntries", 0);
	denied(h, harness_client(AGENT, "2"), "Entry.GetAuthorizedEntries", ENTRY "GetAuthorizedEntries",
	       PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_NOT_ACTIVE);
	expired.not_after_s = clock_wall_s() - 1;
	denied(h, expired, "Entry.GetAuthorizedEntries", ENTRY "GetAuthorizedEntries",
	       PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_EXPIRED);
	ban(h);
	denied(h, harness_client(AGENT, "1"), "Entry.GetAuthorizedEntries", ENTRY "GetAuthorizedEntries",
	       PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_BANNED);
	harness_close(h);
}

/* V13: a certificate has expired when this node's clock and the cluster's say so. */
TEST(v13_expired_by_one_clock_alone_is_not_expired)
{
	struct harness *h = harness_open();
	struct caller caller = harness_client(AGENT, "1");
	struct err err = { 0 };

	CHECK_NUM(attest(h, "1")->code, CODE_OK);
	caller.not_after_s = clock_wall_s() - 1;
	atomic_store(&h->server->replica->clocks->median_base_ms,
		     clock_wall_ms() - clock_boot_ms() - 10 * 1000); /* this one is ahead */
	CHECK_CODE(call(h, caller, "Entry.GetAuthorizedEntries", &err), CODE_OK);
	caller.not_after_s = clock_wall_s() - 11;
	denied(h, caller, "Entry.GetAuthorizedEntries", ENTRY "GetAuthorizedEntries",
	       PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_EXPIRED);
	caller.not_after_s = clock_wall_s() + 5;
	atomic_store(&h->server->replica->clocks->median_base_ms,
		     clock_wall_ms() - clock_boot_ms() + 10 * 1000); /* this one is behind */
	CHECK_CODE(call(h, caller, "Entry.GetAuthorizedEntries", &err), CODE_OK);
	harness_close(h);
}

TEST(first_use_of_a_renewed_certificate_makes_it_the_one)
{
	struct harness *h = harness_open();
	struct err err = { 0 };

	CHECK_NUM(attest(h, "1")->code, CODE_OK);
	renew(h, "1", "2");
	CHECK_CODE(call(h, harness_client(AGENT, "1"), "Entry.GetAuthorizedEntries", &err), CODE_OK);
	renew(h, "1", "3"); /* before "2" was used: "2" is nothing now */
	denied(h, harness_client(AGENT, "2"), "Entry.GetAuthorizedEntries", ENTRY "GetAuthorizedEntries",
	       PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_NOT_ACTIVE);
	CHECK_CODE(call(h, harness_client(AGENT, "3"), "Entry.GetAuthorizedEntries", &err), CODE_OK);
	CHECK_CODE(call(h, harness_client(AGENT, "3"), "Entry.GetAuthorizedEntries", &err), CODE_OK);
	denied(h, harness_client(AGENT, "1"), "Entry.GetAuthorizedEntries", ENTRY "GetAuthorizedEntries",
	       PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_NOT_ACTIVE);
	harness_close(h);
}

/* `by` NULL: one that has nobody above it. */
static struct caller signed_by(struct harness *h, const uint8_t *by, const char *serial, int64_t later_s)
{
	struct caller caller = harness_client(AGENT, serial);
	struct auth_peer *peer = arena_zalloc(h->arena, sizeof *peer);

	peer->bound = true;
	peer->n_signers = by != NULL;
	if (by != NULL)
		memcpy(peer->signers[0], by, AUTH_KEY_LEN);
	memcpy(peer->anchor, anchor, sizeof anchor);
	caller.peer = peer;
	caller.not_before_s = begun_s() - 10 + later_s;
	return caller;
}

static void not_active(struct harness *h, struct caller who)
{
	denied(h, who, "Entry.GetAuthorizedEntries", ENTRY "GetAuthorizedEntries",
	       PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_NOT_ACTIVE);
}

TEST(an_expiry_is_final_only_if_the_clock_has_run_for_the_whole_lifetime)
{
	struct harness *h = harness_open();
	struct err err = { 0 };
	uint8_t id[AUTH_KEY_LEN];
	struct caller caller;

	has_signed(h, id);
	CHECK_NUM(attest(h, "1")->code, CODE_OK);
	caller = signed_by(h, id, "1", 0);
	caller.not_after_s = clock_wall_s() - 1;
	caller.not_before_s = caller.not_after_s - 3600;
	CHECK_CODE(call(h, caller, "Entry.GetAuthorizedEntries", &err), CODE_UNAVAILABLE);
	h->server->replica->clocks->steady.since_ms -= 3600 * 1000;
	denied(h, caller, "Entry.GetAuthorizedEntries", ENTRY "GetAuthorizedEntries",
	       PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_EXPIRED);
	harness_close(h);
}

/* Its records are as old as its disk: what it has signed since is good, what a record knows to be over is not. */
TEST(a_server_alone_believes_what_it_has_signed_after_the_record)
{
	struct harness *h = harness_open();
	uint8_t id[AUTH_KEY_LEN], other[AUTH_KEY_LEN] = { 1, 2, 3 };
	const char *name = has_signed(h, id);
	struct err err = { 0 };

	CHECK_NUM(attest(h, "1")->code, CODE_OK);
	unknown(h, signed_by(h, other, "2", 60));
	not_active(h, signed_by(h, id, "2", 0)); /* not later */
	renew(h, "1", "3");                      /* 10 s later than "1" */
	not_active(h, signed_by(h, id, "4", 60)); /* this process would know it */
	h->server->started_ms += 600 * 1000;
	not_active(h, signed_by(h, id, "2", 5));
	CHECK_CODE(call(h, signed_by(h, id, "4", 60), "Entry.GetAuthorizedEntries", &err), CODE_OK);
	CHECK_CODE(call(h, signed_by(h, id, "4", 60), "Entry.GetAuthorizedEntries", &err), CODE_OK);
	not_active(h, signed_by(h, id, "1", 0));
	not_active(h, signed_by(h, id, "3", 10));
	harness_taint(h, name);
	not_active(h, signed_by(h, id, "5", 120));
	ban(h);
	denied(h, signed_by(h, id, "6", 180), "Entry.GetAuthorizedEntries", ENTRY "GetAuthorizedEntries",
	       PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_BANNED);
	harness_close(h);
}

TEST(v4_a_record_that_was_brought_back_adopts_a_later_svid_of_a_member_once)
{
	struct harness *h = harness_open();
	uint8_t id[AUTH_KEY_LEN], other[AUTH_KEY_LEN] = { 1, 2, 3 };
	const char *name = has_signed(h, id);
	struct err err = { 0 };
	uint64_t n;

	join(h);
	CHECK_NUM(attest(h, "1")->code, CODE_OK);
	not_active(h, signed_by(h, id, "2", 60)); /* this record is the agent's own doing */
	CHECK_CODE(agents_bring_back(h->server->replica->store, &n, &err), CODE_OK);
	CHECK_NUM(n, 1);
	not_active(h, signed_by(h, NULL, "2", 60));
	unknown(h, signed_by(h, other, "2", 60));    /* of a downstream CA, say */
	not_active(h, signed_by(h, id, "2", -60));   /* not later */
	CHECK_CODE(call(h, signed_by(h, id, "2", 60), "Entry.GetAuthorizedEntries", &err), CODE_OK);
	CHECK_CODE(call(h, signed_by(h, id, "2", 60), "Entry.GetAuthorizedEntries", &err), CODE_OK);
	not_active(h, signed_by(h, id, "1", 0));
	not_active(h, signed_by(h, id, "3", 120)); /* once */
	CHECK_CODE(agents_bring_back(h->server->replica->store, &n, &err), CODE_OK);
	harness_taint(h, name);
	not_active(h, signed_by(h, id, "3", 120));
	harness_close(h);
}

/* The agent has given up one renewal and has made another. The first one is signed and committed last. */
TEST(v4_a_renewal_that_comes_late_does_not_end_the_one_that_was_answered)
{
	struct harness *h = harness_open();
	uint8_t id[AUTH_KEY_LEN], other[AUTH_KEY_LEN] = { 1, 2, 3 };
	struct err err = { 0 };

	has_signed(h, id);
	join(h);
	CHECK_NUM(attest(h, "1")->code, CODE_OK);
	renew(h, "1", "2");
	not_active(h, signed_by(h, id, "forged", 9)); /* the only renewal has replaced none */
	renew(h, "1", "late");                   /* 10 s later than "1" */
	not_active(h, signed_by(h, id, "2", 0)); /* not later than the current SVID */
	unknown(h, signed_by(h, other, "2", 9));
	CHECK_CODE(call(h, signed_by(h, id, "2", 9), "Entry.GetAuthorizedEntries", &err), CODE_OK);
	CHECK_CODE(call(h, signed_by(h, id, "2", 9), "Entry.GetAuthorizedEntries", &err), CODE_OK);
	not_active(h, signed_by(h, id, "late", 10));
	not_active(h, signed_by(h, id, "1", 0));
	not_active(h, signed_by(h, id, "3", 20)); /* none waits for its first use */
	harness_close(h);
}

/* Otherwise, the thief of a CA's key could take over any agent that has just renewed. */
TEST(v4_an_overtaken_svid_of_a_tainted_ca_is_not_adopted)
{
	struct harness *h = harness_open();
	uint8_t id[AUTH_KEY_LEN];
	const char *authority = has_signed(h, id);

	join(h);
	CHECK_NUM(attest(h, "1")->code, CODE_OK);
	renew(h, "1", "2");
	renew(h, "1", "late");
	harness_taint(h, authority);
	not_active(h, signed_by(h, id, "2", 9));
	harness_close(h);
}
