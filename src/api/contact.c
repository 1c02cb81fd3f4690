/* SPDX-License-Identifier: Apache-2.0 */
/* A CA rotation relies on the bundle that each agent is said to have, so this file errs on the side of an older one.
 *
 * - Only GetBundle and News.Sync deliver the local bundle. News.Await only asks an agent to call one of them.
 * - Anyone may call GetBundle. It counts only on a connection with the current SVID of an attested agent.
 * - A response can be lost, or the agent can be frozen. So a bundle counts as received only when the response has left,
 *   and the agent sends something on the same connection at least CONFIRM_MS later. The server asks for that with a
 *   PING, because an agent of a large fleet is otherwise silent for minutes.
 *
 * A call costs one atomic store. The lock of the table is taken only for the first call of a connection, and
 * for a sync or long poll. */
#include "api/contact.h"

#include "api/agents/contact_table.h"
#include "api/agents/holder_query.h"
#include "api/call/cached.h"
#include "api/handlers/svc.h"
#include "api/svc_sync.h"
#include "base/clock.h"
#include "base/fault.h"
#include "base/task.h"
#include "bundle.pb-c.h"
#include "grpc/metadata.h"
#include "proto/pb_wire.h"
#include "server/server.h"

#include <string.h>

enum { CONFIRM_MS = 1000 };
enum { FIELD_SEQUENCE = 5 }; /* of message Bundle */
enum { FIELD_FACTS = 6, FIELD_REFUSALS = 7, FIELD_PROBLEMS = 8, FIELD_HOLDINGS = 9 }; /* of message AgentSyncRequest */

uint64_t bundle_sequence_of(struct span bundle)
{
	struct pb_wire_field field;
	uint64_t sequence = 0;

	while (bundle.len > 0 && pb_wire_next(&bundle, &field))
		if (field.number == FIELD_SEQUENCE)
			sequence = field.varint;
	return sequence;
}

/* Returns 0 if the request's mask has removed the sequence number or a kind of authority. */
static uint64_t sequence_of(const struct call *call)
{
	OWN_STRUCT(arena) arena = NULL;
	Pb__GetBundleRequest *request;
	struct err ignored;

	if (call->bundle_sequence != 0)
		return call->bundle_sequence;
	if (call->request.len > 0) { /* agents send no mask */
		arena = arena_new();
		if (pb_parse(call->route->request, call->request, arena, (void **)&request, &ignored) != CODE_OK)
			return 0;
		if (request->output_mask != NULL &&
		    !(request->output_mask->x509_authorities && request->output_mask->jwt_authorities))
			return 0;
	}
	return bundle_sequence_of(buf_span(&call->reply));
}

static void note_bundle(struct conn_contact *conn, const struct call *call, int64_t now_ms)
{
	uint64_t sequence = sequence_of(call);

	if (sequence == 0)
		return;
	conn->contact->sent_sequence = sequence;
	conn->contact->sent_ms = now_ms;
	if (sequence == conn->contact->received_sequence) {
		conn->unconfirmed = 0;
	} else if (sequence != conn->unconfirmed) {
		conn->unconfirmed = sequence;
		conn->confirm_ms = now_ms + fault_number("contacts.confirm_ms", CONFIRM_MS);
		h2_probe(call->conn->grpc.h2, conn->confirm_ms);
	}
}

void conn_contact_note_data(struct conn_contact *conn, const struct h2 *h2)
{
	if (conn->unconfirmed == 0 || h2_backlog(h2) > 0 || h2_heard_ms(h2) < conn->confirm_ms)
		return;
	conn->contact->received_sequence = conn->unconfirmed;
	conn->unconfirmed = 0;
}

/* An agent that spreads its calls over several nodes may send only GetBundle on a connection. */
static bool has_current_svid(struct call *call)
{
	OWN_STRUCT(view) view = NULL;
	struct agent_record agent;

	return call_agent_record(call, &view, &agent, NULL) == CODE_OK && agent.serial[0] != '\0' &&
	       (strcmp(agent.serial, call->caller->serial) == 0 || strcmp(agent.new_serial, call->caller->serial) == 0);
}

/* A new connection removes the report, because the agent may have been replaced with a program that sends none. */
static void note_report(struct contact *contact, struct call *call, enum code rc, bool is_first_call)
{
	struct span rest = call->request, facts = { 0 }, refusals = { 0 }, problems = { 0 }, holdings = { 0 };
	struct pb_wire_field field;

	while (call->route->unary == news_sync && rest.len > 0 && pb_wire_next(&rest, &field)) {
		if (field.number == FIELD_FACTS)
			facts = field.bytes;
		else if (field.number == FIELD_REFUSALS)
			refusals = field.bytes;
		else if (field.number == FIELD_PROBLEMS)
			problems = field.bytes;
		else if (field.number == FIELD_HOLDINGS)
			holdings = field.bytes;
	}
	if (holdings.len > 0 && rc == CODE_OK) /* otherwise the agent sends them again */
		holders_receive(call, holdings);
	if (facts.len > 0 || is_first_call)
		contact_set_report(contact, facts, refusals, problems);
}

void conn_contact_note_call(struct conn_contact *conn, struct call *call, enum code rc)
{
	bool has_bundle = call->route->unary == bundle_get_own || call->bundle_sequence != 0;
	bool sends_bundle = rc == CODE_OK && has_bundle && !task_cancelled();
	bool is_first_call = conn->contact == NULL;
	int64_t now_ms;

	if (call->conn->grpc.h2 == NULL || (call->caller->as != WHO_AGENT && !sends_bundle))
		return;
	if (is_first_call) {
		if (call->caller->as != WHO_AGENT && !has_current_svid(call))
			return;
		conn->contact = contact_connect(call->caller->id, call->caller->ip);
		contact_set_servers(conn->contact, call_metadata(call, ":authority"), false);
	}
	if (call->route->unary == news_await)
		contact_set_servers(conn->contact, call_metadata(call, METADATA_SERVERS), true);
	note_report(conn->contact, call, rc, is_first_call);
	now_ms = clock_mono_ms();
	atomic_store_explicit(&conn->contact->call_ms, now_ms, memory_order_relaxed);
	if (sends_bundle)
		note_bundle(conn, call, now_ms);
}

void conn_contact_close(struct conn_contact *conn)
{
	if (conn->contact == NULL)
		return;
	conn->unconfirmed = 0;
	contact_disconnect(TAKE(conn->contact));
}
