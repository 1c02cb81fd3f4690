/* SPDX-License-Identifier: Apache-2.0 */
#include "lib/arena_bound.h"

#include "api/call/limit.h"
#include "api/route.h"
#include "base/clock.h"
#include "grpc/metadata.h"
#include "lib/test.h"

#include <stdlib.h>
#include <unistd.h>

#define AGENT_PATH "/spire/agent/join_token/a"
#define AGENT_ID "spiffe://example.org" AGENT_PATH
#define SERIAL "1234"

enum {
	BOUND_BASE = 64 << 10,
	/* The worst case is a batch of empty entries: 2 bytes each, with a result and an audit record each. */
	BOUND_PER_BYTE = 640,
};

static void must_apply(struct harness *h, Pb__Command *command)
{
	if (harness_propose(h, command)->code != CODE_OK)
		abort();
}

static void add_agent(struct harness *h)
{
	Pb__AgentAttest attest = PB__AGENT_ATTEST__INIT;
	Pb__AgentSvid svid = PB__AGENT_SVID__INIT;
	Pb__Command command = PB__COMMAND__INIT;

	svid.serial = SERIAL;
	svid.not_before = clock_wall_s() - 10;
	svid.not_after = clock_wall_s() + 3600;
	attest.id = AGENT_ID;
	attest.attestation_type = "join_token";
	attest.svid = &svid;
	command.kind_case = PB__COMMAND__KIND_AGENT_ATTEST;
	command.agent_attest = &attest;
	must_apply(h, &command);
}

static void add_entry(struct harness *h)
{
	Pb__Selector selector = PB__SELECTOR__INIT, *selectors[] = { &selector };
	Pb__SPIFFEID agent = PB__SPIFFEID__INIT, web = PB__SPIFFEID__INIT;
	Pb__EntryCreate create = PB__ENTRY_CREATE__INIT;
	Pb__Command command = PB__COMMAND__INIT;
	Pb__Entry entry = PB__ENTRY__INIT;

	agent.trust_domain = web.trust_domain = "example.org";
	agent.path = AGENT_PATH;
	web.path = "/web";
	selector.type = "unix";
	selector.value = "uid:0";
	entry.id = "web";
	entry.spiffe_id = &web;
	entry.parent_id = &agent;
	entry.selectors = selectors;
	entry.n_selectors = 1;
	create.entry = &entry;
	command.kind_case = PB__COMMAND__KIND_ENTRY_CREATE;
	command.entry_create = &create;
	must_apply(h, &command);
}

struct harness *arena_bound_open(void)
{
	struct harness *h;

	if (log_open(&(struct log_options){ .level = LOG_INFO, .file = "/dev/null" }, NULL) != CODE_OK)
		abort();
	h = harness_open();
	limiters_free(h->server->limiters);
	h->server->limiters = limiters_new(false, false);
	harness_authorities(h);
	add_agent(h);
	add_entry(h);
	return h;
}

void arena_bound_close(struct harness *h)
{
	char *path = xstrdup(h->state_path);
	OWN_BUF raft_dir = { 0 };

	harness_close(h);
	/* A fuzz run opens thousands of servers, and each Raft log reserves 24 MB. */
	buf_printf(&raft_dir, "%s-raft", path);
	test_remove_tree(buf_text(&raft_dir));
	unlink(path);
	free(path);
}

struct arena_use arena_bound_call(struct harness *h, const char *method, void *request, bool audit)
{
	const struct route *route = harness_route(method);
	struct caller who = route->who & WHO_LOCAL ? harness_local() : harness_client(AGENT_ID, SERIAL);
	struct header id = { NULL, METADATA_REQUEST_ID, arena_printf(h->arena, "%032zu", h->n_calls) };
	struct arena_use use = { .request = protobuf_c_message_get_packed_size(request) };

	h->config->audit_log_enabled = audit;
	h->metadata = arena_memdup(h->arena, &id, sizeof id);
	use.code = route->stream != NULL ? harness_stream(h, who, method, &request, 1, NULL, &use.err)
					 : harness_call(h, who, method, request, NULL, &use.err);
	use.used = harness_last_arena_used(h);
	use.bound = BOUND_BASE + BOUND_PER_BYTE * use.request;
	return use;
}
