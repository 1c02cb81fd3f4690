/* SPDX-License-Identifier: Apache-2.0 */
/* What a caller with a role learns from the history and from replayed requests, and how join tokens stay hidden. */
#include "lib/role_calls.h"

TEST(a_replayed_request_reveals_no_entry_out_of_scope)
{
	struct header request_id = { NULL, METADATA_REQUEST_ID, "0123456789abcdef" };
	Pb__Entry *large;

	begin();
	large = entry("e", "/a/x", HOST);
	large->selectors = selector("unix", arena_printf(h->arena, "%020000d", 0)); /* the outcome keeps only its ID */
	h->metadata = &request_id;
	CHECK_OK(create(a, large));
	CHECK(create_all(a, &large, 1)[0]->entry != NULL);
	h->metadata = NULL;
	CHECK_OK(update(admin, entry("e", "/secret/db", HOST), NULL));
	h->metadata = &request_id;
	CHECK_OK(create(a, large));
	CHECK(create_all(a, &large, 1)[0]->entry == NULL);
	harness_close(h);
}

static void check_no_token_in_last_reply(void)
{
	const struct call *call = harness_last(h);

	CHECK(call->reply.len == 0 || memmem(call->reply.data, call->reply.len, TOKEN, strlen(TOKEN)) == NULL);
	CHECK(strstr(call->err->text, TOKEN) == NULL);
}

TEST(unused_join_tokens_stay_hidden)
{
	struct caller reader;
	const char *alias;
	Pb__Entry *shown;

	begin();
	start_history();
	reader = set_role(h, (struct role_spec){ "reader", .allow = "read" });
	CHECK_OK(token(admin, "/a/host", TOKEN));
	alias = list(admin, by_parent(TOKEN_AGENT));
	CHECK_STR(get(admin, alias)->parent_id->path, TOKEN_AGENT);
	for (struct caller *who = (struct caller[]){ reader, a }, *end = who + 2; who < end; who++) {
		CHECK_STR(list(*who, NULL), alias);
		CHECK_STR(list(*who, by_parent(TOKEN_AGENT)), "");
		CHECK_STR(list(*who, by_selector("spiffe_id", ID(TOKEN_AGENT))), "");
		must_call(*who, "Entry.ListEntries", NEW(list_entries_request));
		check_no_token_in_last_reply();
		CHECK_NUM(
			((Pb__HistoryRecords *)must_call(*who, "Cluster.HistoryRecords", NEW(history_records_request)))
				->n_records,
			1);
		check_no_token_in_last_reply();
		shown = get(*who, alias);
		check_no_token_in_last_reply();
	}
	CHECK_OK(update(a, entry(alias, "/a/host", HOST), "hint"));
	check_no_token_in_last_reply();
	CHECK_DENIED(update(a, entry(alias, "/a/host", HOST), "parent_id"), "its parent cannot change");
	CHECK_DENIED(update(a, shown, NULL), "placeholder");
	CHECK_DENIED(compare_and_set(reader, write_of(alias, shown, NULL), false), "no role with the permission");
	set_role(h, (struct role_spec){ "ab", .allow = "entries:write", .paths = "/a/", .parents = HOST });
	CHECK_DENIED(delete (ab, alias), "current parent");
	check_no_token_in_last_reply();
	CHECK_OK(compare_and_set(a, write_of(alias, shown, NULL), false));
	CHECK_STR(list(admin, NULL), "");
	harness_close(h);
}

static const char *history_names(struct caller who)
{
	const Pb__HistoryRecords *out = must_call(who, "Cluster.HistoryRecords", NEW(history_records_request));
	const Pb__HistoryChanges *changes = must_call(who, "Cluster.HistoryChanges", NEW(history_changes_request));
	OWN_BUF names = { 0 };

	for (size_t i = 0; i < out->n_records; i++)
		buf_printf(&names, "%s%s", i > 0 ? " " : "", out->records[i]->name);
	CHECK_NUM(changes->n_changes, out->n_changes);
	return arena_strdup(h->arena, buf_text(&names));
}

TEST(the_history_shows_only_the_scope)
{
	struct caller reader, other;

	begin();
	reader = set_role(h, (struct role_spec){ "reader", .allow = "read" });
	other = set_role(h, (struct role_spec){ "other", .allow = "federation:read agents:read", .domains = "a.test",
						.agents = HOST });
	attest(ID(HOST), "x");
	attest(ID(HOST "2"), "x");
	start_history();
	CHECK_OK(create(a, entry("a1", "/a/x", HOST)));
	CHECK_OK(create(ab, entry("ab1", "/ab/x", HOST)));
	CHECK_OK(update(admin, entry("a1", "/ab/moved", HOST), NULL));
	CHECK_OK(delete (ab, "a1"));
	CHECK_OK(set_bundle(admin, "a.test"));
	CHECK_OK(set_bundle(admin, "b.test"));
	CHECK_OK(call_for_agent(admin, "Agent.BanAgent", HOST));
	CHECK_OK(call_for_agent(admin, "Agent.BanAgent", HOST "2"));
	CHECK_STR(history_names(a), "a1 a1");
	CHECK_STR(history_names(ab), "ab1 a1 a1");
	CHECK_STR(history_names(other), "a.test " ID(HOST));
	CHECK_STR(history_names(reader), "a1 ab1 a1 a1 a.test b.test " ID(HOST) " " ID(HOST "2"));
	harness_close(h);
}

static Pb__HistoryRecords *records_of(struct caller who, Pb__HistoryFilter *filter)
{
	Pb__HistoryRecordsRequest *in = NEW(history_records_request);

	in->filter = filter;
	return must_call(who, "Cluster.HistoryRecords", in);
}

TEST(an_entry_that_crosses_the_scope_is_created_or_deleted)
{
	Pb__HistoryFilter filter = PB__HISTORY_FILTER__INIT;
	const Pb__HistoryRecord *left, *came;
	const Pb__HistoryChanges *changes;

	begin();
	CHECK_OK(create(a, entry("e", "/a/x", HOST)));
	start_history();
	CHECK_OK(update(admin, entry("e", "/ab/x", HOST), NULL));
	CHECK_NUM(records_of(a, NULL)->n_records, 1);
	left = records_of(a, NULL)->records[0];
	CHECK(left->action == PB__HISTORY_ACTION__DELETED && left->after == NULL && left->after_digest.len == 0);
	CHECK_STR(left->before->entry->spiffe_id->path, "/a/x");
	came = records_of(ab, NULL)->records[0];
	CHECK(came->action == PB__HISTORY_ACTION__CREATED && came->before == NULL && came->after_digest.len > 0);
	changes = must_call(a, "Cluster.HistoryChanges", NEW(history_changes_request));
	CHECK_NUM(changes->changes[0]->counts[0]->action, PB__HISTORY_ACTION__DELETED);

	filter.path = "/ab/"; /* a match would confirm where the entry went */
	CHECK(records_of(a, &filter)->n_records == 0 && records_of(ab, &filter)->n_records == 1);
	filter.path = "";
	filter.only_deletions = true;
	CHECK(records_of(a, &filter)->n_records == 1 && records_of(admin, &filter)->n_records == 0);
	CHECK_DENIED(compare_and_set(a, write_of("e", NULL, left->before->entry), false), "outside the paths");
	harness_close(h);
}

static Pb__ObjectWrite *undo_with_claims(const char *entry_id, uint64_t record)
{
	Pb__ObjectWrite *write = write_of(entry_id, NULL, entry(entry_id, "/a/x", HOST));

	write->record = record;
	write->value->entry->created_at = 1;
	write->value->entry->revision_number = INT64_MAX / 2 - 1; /* the next undo would refuse its successor */
	return write;
}

TEST(an_undo_takes_the_creation_time_and_revision_from_the_history)
{
	Pb__Entry *first;
	uint64_t record;

	begin();
	start_history();
	CHECK_OK(create(a, entry("e", "/a/x", HOST)));
	CHECK_OK(update(a, entry("e", "/a/x", HOST), NULL));
	first = get(a, "e");
	CHECK_OK(delete (a, "e"));
	record = records_of(a, NULL)->status->last_record;
	CHECK_OK(compare_and_set(a, undo_with_claims("e", record), false));
	CHECK_NUM(get(a, "e")->created_at, first->created_at);
	CHECK_NUM(get(a, "e")->revision_number, first->revision_number + 1);
	CHECK_OK(compare_and_set(a, undo_with_claims("other", record), false));
	CHECK(get(a, "other")->created_at >= first->created_at && get(a, "other")->revision_number == 0);
	harness_close(h);
}

/* As when an administrator applies a file that a reader has exported. */
TEST(a_placeholder_never_replaces_a_join_token)
{
	Pb__Entry *real, *shown;

	begin();
	CHECK_OK(token(admin, NULL, TOKEN));
	CHECK_OK(create(admin, real = entry("e", "/a/x", TOKEN_AGENT)));
	shown = get(a, "e");
	CHECK_HAS(compare_and_set(admin, write_of("e", real, shown), true)->message, "hash of a join token");
	CHECK_HAS(compare_and_set(admin, write_of("e", real, shown), false)->message, "hash of a join token");
	CHECK_STR(get(admin, "e")->parent_id->path, TOKEN_AGENT);

	CHECK_OK(update(admin, shown, NULL)); /* an offline restore leaves such entries, and they stay writable */
	real = arena_memdup(h->arena, shown, sizeof *shown);
	real->hint = "changed";
	CHECK_OK(compare_and_set(admin, write_of("e", shown, real), false));
	harness_close(h);
}

/* The two requests have the same bytes. */
TEST(a_request_id_is_not_replayed_for_another_method)
{
	struct header request_id = { NULL, METADATA_REQUEST_ID, "0123456789abcdef" };

	begin();
	h->metadata = &request_id;
	CHECK_OK(create(a, entry("e", "/a/x", HOST)));
	CHECK_HAS(update(a, entry("e", "/a/x", HOST), NULL)->message, "already used for a different request");
	harness_close(h);
}
