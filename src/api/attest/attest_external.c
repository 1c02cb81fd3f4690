/* SPDX-License-Identifier: Apache-2.0 */
/* NodeAttestors that are external plugins: a bridge between the agent's stream and the plugin's. */
#include "api/attest/attest.h"
#include "base/clock.h"
#include "base/cond.h"
#include "plugin.pb-c.h"
#include "plugin_host/external.h"

#include <string.h>

enum { AWAIT_MS = 10 * 1000 }; /* for a plugin that is being started again */
enum { ANSWER_MS = 2 * 60 * 1000 }; /* without a limit, a hung plugin would never be noticed */

static enum code open_plugin(const struct config *config, const void *keys, void **self, struct err *err)
{
	return external_open_optional(config, keys, (struct external **)self, err);
}

static void close_plugin(void *self)
{
	external_close(self);
}

/* The host by which the agent has reached us, without its port: what plugins call untrusted, for the agent says it. */
static const char *host_of(struct call *call)
{
	const char *authority = call_metadata(call, ":authority");
	const char *colon = authority != NULL ? strrchr(authority, ':') : NULL;

	if (authority == NULL)
		return "";
	if (colon == NULL || strchr(colon, ']') != NULL)
		return authority;
	return arena_strndup(call->arena, authority, (size_t)(colon - authority));
}

static enum code open_stream(struct external *plugin, struct call *call, struct external_stream **out)
{
	const struct header ip = { NULL, "x-forwarded-client-ip", call->caller->ip != NULL ? call->caller->ip : "" };
	const struct header host = { (struct header *)&ip, "x-untrusted-forwarded-host", host_of(call) };
	int64_t until_ms = clock_mono_ms() + AWAIT_MS;

	return external_stream_open(plugin, "Attest", &host, call->deadline_ms < until_ms ? call->deadline_ms : until_ms, out, call->err);
}

static enum code take_attributes(const struct attestor *attestor, struct call *call, const Pb__PluginAgentAttributes *from, struct attested *out)
{
	const char *below = arena_printf(call->arena, "/spire/agent/%s/", attestor->type);

	if (from == NULL || from->spiffe_id[0] == '\0')
		return err_set(call->err, CODE_INTERNAL, "nodeattestor(%s): plugin response missing agent ID", attestor->type);
	if (id_parse(from->spiffe_id, call->arena, &out->id, call->err) != CODE_OK)
		return err_wrap(call->err, CODE_INTERNAL, "invalid agent ID");
	if (strcmp(out->id.td, call->server->td) != 0)
		return err_set(call->err, CODE_INTERNAL, "invalid agent ID: \"%s\" is not a member of trust domain \"%s\"", from->spiffe_id,
			       call->server->td);
	if (strncmp(out->id.path, below, strlen(below)) != 0)
		CALL_LOG(call, LOG_WARN, "The node attestor produced an invalid agent ID; future releases will enforce that agent IDs are within the reserved agent namesepace for the node attestor",
			 KV("agent_id", from->spiffe_id), KV("node_attestor_type", attestor->type));
	out->selectors = arena_alloc(call->arena, (from->n_selector_values + 1) * sizeof *out->selectors);
	for (size_t i = 0; i < from->n_selector_values; i++) {
		Pb__Selector *selector = pb_new(&pb__selector__descriptor, call->arena);

		selector->type = attestor->type;
		selector->value = from->selector_values[i];
		out->selectors[out->n_selectors++] = selector;
	}
	out->can_reattest = from->can_reattest;
	return CODE_OK;
}

static enum code relay(const struct attestor *attestor, struct call *call, struct span payload, struct attested *out)
{
	Pb__PluginAttestRequest request;
	OWN_STRUCT(external_stream) stream = NULL;

	TRY(open_stream(attestor->self, call, &stream));
	pb__plugin_attest_request__init(&request);
	request.request_case = PB__PLUGIN_ATTEST_REQUEST__REQUEST_PAYLOAD;
	request.payload = (ProtobufCBinaryData){ payload.len, (uint8_t *)payload.data };
	for (;;) {
		Pb__PluginAttestResponse *response;
		struct span answer;

		external_send(stream, &request);
		TRY(external_recv(stream, &pb__plugin_attest_response__descriptor, call->arena, (void **)&response,
				  clock_sooner(call->deadline_ms, ANSWER_MS), call->err));
		if (response == NULL)
			return err_set(call->err, CODE_INTERNAL, "nodeattestor(%s): plugin closed stream unexpectedly", attestor->type);
		if (response->response_case == PB__PLUGIN_ATTEST_RESPONSE__RESPONSE_AGENT_ATTRIBUTES)
			return take_attributes(attestor, call, response->agent_attributes, out);
		if (response->response_case != PB__PLUGIN_ATTEST_RESPONSE__RESPONSE_CHALLENGE)
			return err_set(call->err, CODE_INTERNAL, "nodeattestor(%s): plugin response missing challenge or agent attributes",
				       attestor->type);
		TRY(attest_ask(call, (struct span){ response->challenge.data, response->challenge.len }, &answer));
		request.request_case = PB__PLUGIN_ATTEST_REQUEST__REQUEST_CHALLENGE_RESPONSE;
		request.challenge_response = (ProtobufCBinaryData){ answer.len, (uint8_t *)answer.data };
	}
}

/* A plugin that trusts on first use does not name the agent that it refuses, but it has just looked up that agent. */
static enum code attest(const struct attestor *attestor, struct call *call, struct span payload, struct attested *out)
{
	uint64_t mark = found_agents_mark();
	enum code rc = relay(attestor, call, payload, out);

	if (rc == CODE_PERMISSION_DENIED)
		out->possible_ids = found_agents_since(mark, call->arena);
	return rc;
}

static enum code check(struct check *c, void *data, struct err *err)
{
	const struct config_plugin *declared = data;
	const struct attestor attestor = {
		.type = declared->name, .external = true, .keys = declared, .open = open_plugin, .close = close_plugin, .attest = attest
	};

	TRY(external_check(declared, err));
	attest_add(c, &attestor);
	return CODE_OK;
}

PLUGIN(attest_external) = { .type = "NodeAttestor", .external = true, .check = check };
