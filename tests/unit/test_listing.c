/* SPDX-License-Identifier: Apache-2.0 */
/* The list reader, with a scripted server. */
#include "cli/listing.h"
#include "lib/test.h"
#include "proto/field.h"
#include "proto/pb.h"

#include "agent.pb-c.h"
#include "bundle.pb-c.h"
#include "entry.pb-c.h"
#include "history.pb-c.h"
#include "trustdomain.pb-c.h"

/* SPIRE's lists. The first field of the reply has the items, and the first field of an item is its name. */
static const struct {
	struct rpc method;
	const ProtobufCMessageDescriptor *request;
} lists[] = {
	{ RPC_METHOD(ListEntries), &pb__list_entries_request__descriptor },
	{ RPC_METHOD(ListAgents), &pb__list_agents_request__descriptor },
	{ RPC_METHOD(ListFederatedBundles), &pb__list_federated_bundles_request__descriptor },
	{ RPC_METHOD(ListFederationRelationships), &pb__list_federation_relationships_request__descriptor },
};

static const struct script {
	const char *pages; /* a letter is an item, and '|' ends a page; the page "!" fails, and "=" repeats its token */
	int32_t size_max;  /* a larger page size is refused */
	enum code code;
	const char *result;
} scripts[] = {
	{ "", 1000, CODE_OK, "" },
	{ "ab||c|", 1000, CODE_OK, "abc" },
	{ "cab|dc|ac", 1000, CODE_OK, "bdac" },
	{ "a|b", 1, CODE_OK, "ab" },
	{ "a", 0, CODE_RESOURCE_EXHAUSTED },
	{ "a|!", 1000, CODE_UNAVAILABLE },
	{ "a|=", 1000, CODE_INTERNAL },
}, *script;

static void *member(const ProtobufCMessage *message, const char *name)
{
	return field_value(message, protobuf_c_message_descriptor_get_field_by_name(message->descriptor, name));
}

static const char **item_name(ProtobufCMessage *item, struct arena *arena)
{
	Pb__Agent *agent = (Pb__Agent *)item;

	if (item->descriptor != &pb__agent__descriptor)
		return field_value(item, &item->descriptor->fields[0]);
	agent->id = agent->id ?: pb_new(&pb__spiffeid__descriptor, arena);
	return &agent->id->path;
}

/* A token is the rest of the script. */
static enum code serve_script(struct cli *cli, struct rpc rpc, struct err *err)
{
	const char *token = *(const char **)member(rpc.request, "page_token");
	const char *at = token[0] != '\0' ? token + 1 : script->pages;
	const ProtobufCFieldDescriptor *field = &rpc.reply_type->fields[0];
	struct arena *arena = cli_replies(cli);
	size_t n = strcspn(at, "|=");
	void *page = pb_new(rpc.reply_type, arena), **items = arena_alloc(arena, n * sizeof *items);

	if (*(int32_t *)member(rpc.request, "page_size") > script->size_max)
		return err_set(err, CODE_RESOURCE_EXHAUSTED, "too large");
	if (at[0] == '!')
		return err_set(err, CODE_UNAVAILABLE, "down");
	for (size_t i = 0; i < n; i++) {
		items[i] = pb_new(field->descriptor, arena);
		*item_name(items[i], arena) = arena_strndup(arena, at + i, 1);
	}
	*(void ***)field_value(page, field) = items;
	*field_count(page, field) = n;
	*(const char **)member(page, "next_page_token") = arena_strdup(arena, at[0] == '=' ? token : at + n);
	rpc_set_reply(rpc, page);
	return CODE_OK;
}

static void read_script(struct rpc method, const ProtobufCMessageDescriptor *request)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct cli cli = { arena, .call = serve_script };
	OWN_BUF names = { 0 };
	struct err err = { 0 };
	void *reply = NULL, **items;
	size_t n;

	CHECK_CODE(listing_read(&cli, rpc_with(method, pb_new(request, arena), &reply), &err), script->code);
	if (script->code != CODE_OK)
		return;
	items = field_items(reply, &method.reply_type->fields[0], &n);
	for (size_t i = 0; i < n; i++)
		buf_puts(&names, *item_name(items[i], arena));
	CHECK_STR(buf_text(&names), script->result);
}

TEST(each_list_has_the_newest_occurrence_of_each_object)
{
	for (size_t i = 0; i < sizeof lists / sizeof *lists; i++)
		for (script = scripts; script < scripts + sizeof scripts / sizeof *scripts; script++)
			read_script(lists[i].method, lists[i].request);
}

/* The changes 5 to 1, one on each page. */
static enum code serve_changes(struct cli *cli, struct rpc rpc, struct err *err __attribute__((unused)))
{
	const Pb__HistoryChangesRequest *request = rpc.request;
	Pb__HistoryChanges *page = pb_new(rpc.reply_type, cli_replies(cli));
	Pb__HistoryChange *change = pb_new(&pb__history_change__descriptor, cli_replies(cli));

	change->number = request->before > 0 ? request->before - 1 : 5;
	page->changes = arena_memdup(cli_replies(cli), &change, sizeof(void *));
	page->n_changes = 1;
	page->next = change->number > 1 ? change->number : 0;
	rpc_set_reply(rpc, page);
	return CODE_OK;
}

TEST(a_limit_counts_the_items_of_all_pages)
{
	static const struct {
		uint32_t limit, n, next;
	} cases[] = { { 0, 5, 0 }, { 1, 1, 5 }, { 3, 3, 3 }, { 9, 5, 0 } };
	OWN_STRUCT(arena) arena = arena_new();
	struct cli cli = { arena, .call = serve_changes };
	struct err err = { 0 };

	for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
		Pb__HistoryChangesRequest request = PB__HISTORY_CHANGES_REQUEST__INIT;
		const Pb__HistoryChanges *all;

		request.limit = cases[i].limit;
		CHECK_CODE(listing_read(&cli, RPC(HistoryChanges, &request, &all), &err), CODE_OK);
		CHECK_NUM(all->n_changes, cases[i].n);
		CHECK_NUM(all->next, cases[i].next);
	}
}
